"""The index of a GEO field: an index of numbers, which are geohashes of 52 bits as in a sorted set."""

import math
import re
from collections.abc import Callable
from typing import Final, final

from pyroaring import BitMap

from trivet_node.search.arguments import shown
from trivet_node.search.indexes.base import UnfitValue, texts_of
from trivet_node.search.indexes.numbers import NumberIndex
from trivet_node.search.query.tree import Circle
from trivet_node.values import geohash
from trivet_node.values.doubles import parse_double
from trivet_node.values.geo_area import Area

_PLACE: Final = re.compile(rb"\s*+([^\s,]++)[\s,]\s*+([^\s,]++)\s*+")
# A circle with this radius covers the earth.
_RADIUS_MAX_M: Final = 2.0 * math.pi * geohash.EARTH_RADIUS_M


@final
class PlaceIndex(NumberIndex):
    def parse(self, values: list[object]) -> object:
        return list(dict.fromkeys([_geohash(text) for text in texts_of(values)]))

    def estimate_around(self, circle: Circle) -> int:
        return sum([self.estimate(low, high) for low, high in _cells(circle)])

    def around(self, circle: Circle, check_time: Callable[[], None]) -> BitMap:
        """Return the documents in the cells that cover a circle. Some are outside of it."""
        found = BitMap()
        for low, high in _cells(circle):
            found |= self.between(low, high, check_time)
        return found

    def is_inside(self, document: int, circle: Circle) -> bool:
        return any(_is_inside(number, circle) for number in self.numbers_of(document))


def _geohash(text: bytes) -> float:
    found = _PLACE.fullmatch(text)
    longitude = None if found is None else parse_double(found.group(1))
    latitude = None if found is None else parse_double(found.group(2))
    if longitude is None or latitude is None:
        raise UnfitValue(b"Invalid geo string: '%s'" % shown(text))
    if abs(longitude) > geohash.LONGITUDE_MAX or abs(latitude) > geohash.LATITUDE_MAX:
        raise UnfitValue(b"Invalid geo coordinates: %f, %f" % (longitude, latitude))
    return float(geohash.encode(_below(longitude, geohash.LONGITUDE_MAX), _below(latitude, geohash.LATITUDE_MAX)))


def _below(degrees: float, limit: float) -> float:
    """The eastern and northern limits lie in no cell, so take the cell next to them."""
    return min(degrees, limit - 1e-9)


def _cells(circle: Circle) -> list[tuple[float, float]]:
    """Return ranges of geohashes that cover a circle."""
    radius_m = min(circle.radius_m, _RADIUS_MAX_M)
    if abs(circle.latitude) + 2.0 * radius_m / geohash.EARTH_RADIUS_M / geohash.RADIANS >= geohash.LATITUDE_MAX:
        # Near a pole, the neighbors of a cell may not cover it.
        return [(0.0, math.inf)]
    center = (_below(circle.longitude, geohash.LONGITUDE_MAX), circle.latitude)
    ranges: list[tuple[float, float]] = []
    for bits, step in Area(center, False, radius_m, radius_m, 1.0).cells():
        shift = 2 * (geohash.STEP_MAX - step)
        ranges.append((float(bits << shift), float(((bits + 1) << shift) - 1)))
    return ranges


def _is_inside(number: float, circle: Circle) -> bool:
    longitude, latitude = geohash.decode(number)
    return geohash.distance_m(circle.longitude, circle.latitude, longitude, latitude) <= circle.radius_m
