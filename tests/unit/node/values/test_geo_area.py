"""Searches in areas, compared with the distance of every member."""

import math
import random

import pytest

from trivet_node.values import geohash
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.geo_area import OUTSIDE, Area, Found, first_by_distance, search
from trivet_node.values.zsets import SortedSet, from_items


def _members(rng: random.Random, count: int, spread: float) -> SortedSet:
    """Return members around (10, 50); a spread of 180 covers the whole world."""
    items = []
    for number in range(count):
        longitude = (10 + rng.uniform(-spread, spread) + 180) % 360 - 180
        latitude = max(-85.0, min(85.0, 50 + rng.uniform(-spread, spread)))
        items.append((b"%d" % number, float(geohash.encode(longitude, latitude))))
    return from_items(items, EncodingLimits())


@pytest.mark.long
@pytest.mark.parametrize(("count", "spread"), [(50, 0.5), (2000, 0.5), (2000, 20.0), (500, 180.0)])
def test_everything_inside_is_found_once(count: int, spread: float) -> None:
    rng = random.Random(count)
    members = _members(rng, count, spread)
    found_any = False
    for _ in range(30):
        center = (10 + rng.uniform(-spread, spread) / 2, 50 + rng.uniform(-spread, spread) / 10)
        width = rng.uniform(0.1, 2.0) * spread * 50
        is_box = rng.random() < 0.5
        area = Area(center, is_box, width, rng.uniform(0.5, 1.5) * width if is_box else width, 1000.0)
        inside = {}
        for member, score in members.items():
            distance_m = area.distance_m(*geohash.decode(score))
            if distance_m != OUTSIDE:
                inside[member] = distance_m
        found = search(members, area, 0)
        # The cells that Redis searches do not always cover huge areas.
        assert len({item.member for item in found}) == len(found)
        if spread < 100:
            assert {item.member: item.distance_m for item in found} == inside
        found_any = found_any or len(found) > 3
    assert found_any


def test_a_limit_ends_the_search() -> None:
    members = _members(random.Random(1), 2000, 0.5)
    area = Area((10.0, 50.0), False, 100.0, 100.0, 1000.0)
    everything = search(members, area, 0)
    assert len(everything) > 100
    assert [item.member for item in search(members, area, 7)] == [item.member for item in everything[:7]]


def test_areas_without_end_or_without_size() -> None:
    members = _members(random.Random(2), 100, 180.0)
    assert len(search(members, Area((0.0, 0.0), False, math.inf, math.inf, 1.0), 0)) == 100
    middle = geohash.decode(float(geohash.encode(3.0, 4.0)))
    one = from_items([(b"one", float(geohash.encode(3.0, 4.0)))], EncodingLimits())
    assert len(search(one, Area(middle, False, 0.0, 0.0, 1.0), 0)) == 1
    assert len(search(one, Area((3.0, 4.0), False, 0.0, 0.0, 1.0), 0)) == 0


def test_a_whole_sort_is_stable_in_both_directions() -> None:
    found = [Found(b"%d" % number, 0.0, 0.0, 0.0, float(number % 3)) for number in range(9)]
    assert [item.member for item in first_by_distance(found, 9, False)] == [
        b"%d" % n for n in (0, 3, 6, 1, 4, 7, 2, 5, 8)
    ]
    assert [item.member for item in first_by_distance(found, 9, True)] == [
        b"%d" % n for n in (2, 5, 8, 1, 4, 7, 0, 3, 6)
    ]
