"""Circles and boxes on the earth, and the search for members of a sorted set inside them.

Up to nine cells of equal size cover an area: that of the center and its neighbors. The members of a cell are a range
of scores. The search measures the distance of each member in these ranges. Unless the caller sorts them, the results
have Redis' order: by cell, and by score within a cell. (Redis: geo.c, geohash_helper.c
geohashCalculateAreasByShapeWGS84.)
"""

import math
from typing import Final, final

from mypy_extensions import i64

from trivet_node.values import geohash
from trivet_node.values.geohash import EARTH_RADIUS_M, LATITUDE_MAX, LONGITUDE_MAX, RADIANS, STEP_MAX, Bounds
from trivet_node.values.partial_sort import PartialSort
from trivet_node.values.progress import PROGRESS, sort_in_runs, with_progress
from trivet_node.values.ranked_blocks import Block
from trivet_node.values.zsets import SortedSet

OUTSIDE: Final = -1.0

# Half of the earth's circumference in the Mercator projection, in meters.
_MERCATOR_MAX: Final = 20037726.37
# From these latitudes on, cells are narrower, so a smaller step is used.
_NARROW_LATITUDE: Final = 66.0
_VERY_NARROW_LATITUDE: Final = 80.0
# The eight neighbors as (east, north), in the order of the search.
_DIRECTIONS: Final[list[tuple[int, int]]] = [(0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)]
# A margin larger than rounding errors, relative and in degrees.
_SLACK: Final = 1e-9
_RIGHT_ANGLE: Final = math.pi / 2
_EVERYWHERE: Final = 360.0
# All rows and columns of the smallest cells are below this.
_NO_ROW: Final = 1 << STEP_MAX


@final
class Area:
    """A circle or box around a center in degrees.

    Sizes are in units of `unit_m` meters. For a circle, `width` and `height` are both the radius.
    """

    def __init__(self, center: tuple[float, float], is_box: bool, width: float, height: float, unit_m: float) -> None:
        self.longitude: float = center[0]
        self.latitude: float = center[1]
        self.is_box: bool = is_box
        self.width: float = width
        self.height: float = height
        self.unit_m: float = unit_m
        self._radians: float = self.latitude * RADIANS
        self._cosine: float = math.cos(self._radians)
        # Limits for quick checks, because the exact distance is expensive to compute.
        self._surely_outside: float = 2.0
        self._low_row: i64 = 0
        self._high_row: i64 = _NO_ROW
        self._low_column: i64 = 0
        self._high_column: i64 = _NO_ROW
        self._set_reach()

    def _set_reach(self) -> None:
        angle = (self.height / 2 if self.is_box else self.height) * self.unit_m / EARTH_RADIUS_M
        reach = angle / RADIANS * (1.0 + _SLACK) + _SLACK
        if reach < _EVERYWHERE:
            self._low_row = _row(self.latitude - reach) - 1
            self._high_row = _row(self.latitude + reach) + 1
        if self.is_box or angle >= math.pi:
            return
        sine = math.sin(angle / 2)
        self._surely_outside = sine * sine * (1.0 + _SLACK)
        # A circle that contains no pole is between two meridians.
        if angle + abs(self._radians) < _RIGHT_ANGLE - _SLACK:
            half_width = math.asin(math.sin(angle) / self._cosine)
            reach = half_width / RADIANS * (1.0 + _SLACK) + _SLACK
            # Skip this check if the circle contains the meridian where longitudes begin.
            if abs(self.longitude) + reach < LONGITUDE_MAX:
                self._low_column = _column(self.longitude - reach) - 1
                self._high_column = _column(self.longitude + reach) + 1

    def distance_m(self, longitude: float, latitude: float) -> float:
        """Return the distance of a position from the center in meters, or OUTSIDE if it is not in the area."""
        if self.is_box and self._is_outside_of_box(longitude, latitude):
            return OUTSIDE
        distance_m = self._measure(longitude, latitude)
        return OUTSIDE if not self.is_box and distance_m > self.width * self.unit_m else distance_m

    def may_hold(self, column: i64, row: i64) -> bool:
        """Return whether the center of a smallest cell may be in the area. Scores without a position exceed _NO_ROW."""
        if row < self._low_row or (row > self._high_row and row < _NO_ROW):
            return False
        return self._low_column <= column <= self._high_column or column >= _NO_ROW

    def _is_outside_of_box(self, longitude: float, latitude: float) -> bool:
        along_m = geohash.meridian_m(self._radians - latitude * RADIANS)
        across_m = geohash.distance_m(longitude, latitude, self.longitude, latitude)
        return across_m > self.width * self.unit_m / 2 or along_m > self.height * self.unit_m / 2

    def _measure(self, longitude: float, latitude: float) -> float:
        """Return the distance from the center; infinity if it is clearly outside before the last step.

        Otherwise the result is that of geohash.distance_m().
        """
        radians = latitude * RADIANS
        across = math.sin((longitude * RADIANS - self.longitude * RADIANS) / 2)
        if across == 0.0:
            return geohash.meridian_m(radians - self._radians)
        along = math.sin((radians - self._radians) / 2)
        square = along * along + self._cosine * math.cos(radians) * across * across
        return math.inf if square > self._surely_outside else geohash.arc_m(square)

    def cells(self) -> list[tuple[int, int]]:
        """Return the cells to search as (bits, step). A cell may occur twice, as in Redis."""
        bounds = self._bounds()
        west, south, east, north = bounds
        step = self._first_step()
        bits = geohash.encode(self.longitude, self.latitude, step)
        if step > 1 and _is_too_small(bits, step, bounds):
            step -= 1
            bits = geohash.encode(self.longitude, self.latitude, step)
        center_west, center_south, center_east, center_north = geohash.cell_bounds(bits, step)
        cells = [(int(bits), int(step))]
        for towards_east, towards_north in _DIRECTIONS:
            # Skip a neighbor if the center's cell extends beyond the area in its direction.
            if step >= 2 and (
                (towards_north < 0 and center_south < south)
                or (towards_north > 0 and center_north > north)
                or (towards_east < 0 and center_west < west)
                or (towards_east > 0 and center_east > east)
            ):
                continue
            neighbor = geohash.neighbor(bits, step, towards_east, towards_north)
            # As in Redis, the first neighbor is searched even if it is the center's cell again.
            if len(cells) == 1 or cells[-1][0] != neighbor:
                cells.append((int(neighbor), int(step)))
        return cells

    def _bounds(self) -> Bounds:
        """Return the approximate limits of the area."""
        height_m = self.unit_m * (self.height / 2 if self.is_box else self.height)
        width_m = self.unit_m * (self.width / 2 if self.is_box else self.width)
        latitude_delta = height_m / EARTH_RADIUS_M / RADIANS
        widest = self.latitude - latitude_delta if self.latitude < 0 else self.latitude + latitude_delta
        longitude_delta = width_m / EARTH_RADIUS_M / _cosine(widest * RADIANS) / RADIANS
        return (
            self.longitude - longitude_delta,
            self.latitude - latitude_delta,
            self.longitude + longitude_delta,
            self.latitude + latitude_delta,
        )

    def _first_step(self) -> i64:
        """Return the step at which cells are about as large as the area."""
        if self.is_box:
            half_width = self.width / 2
            half_height = self.height / 2
            reach_m = math.sqrt(half_width * half_width + half_height * half_height) * self.unit_m
        else:
            reach_m = self.width * self.unit_m
        if reach_m == 0.0:
            return STEP_MAX
        step: i64 = -1
        while reach_m < _MERCATOR_MAX:
            reach_m *= 2.0
            step += 1
        latitude = abs(self.latitude)
        if latitude > _NARROW_LATITUDE:
            step -= 2 if latitude > _VERY_NARROW_LATITUDE else 1
        return min(max(step, 1), STEP_MAX)


@final
class Found:
    """A member in the area, with its position in degrees and its distance from the center in meters."""

    def __init__(self, member: bytes, score: float, longitude: float, latitude: float, distance_m: float) -> None:
        self.member: bytes = member
        self.score: float = score
        self.longitude: float = longitude
        self.latitude: float = latitude
        self.distance_m: float = distance_m


def search(members: SortedSet, area: Area, limit: int) -> list[Found]:
    """Return the members in an area. If `limit` is not 0, stop after that many."""
    found: list[Found] = []
    # A packed set is decoded once for all cells.
    whole = members.block_at(0)[0] if members.order is None else None
    for bits, step in area.cells():
        shift = 2 * (STEP_MAX - step)
        low, high = float(bits << shift), float((bits + 1) << shift)
        start = members.rank_of_score(low, False) if whole is None else whole.position(low, b"")
        stop = members.rank_of_score(high, False) if whole is None else whole.position(high, b"")
        while start < stop:
            block, position = members.block_at(start) if whole is None else (whole, start)
            end = min(position + stop - start, len(block.scores))
            _append_members(block, position, end, area, found)
            PROGRESS.step_items(end - position)
            if limit != 0 and len(found) >= limit:
                return found[:limit]
            start += end - position
    return found


def first_by_distance(found: list[Found], wanted: int, descending: bool) -> list[Found]:
    """Return the `wanted` nearest members or, if `descending`, the farthest. All of them are sorted stably."""
    if len(found) < 2:
        return found
    if wanted >= len(found):
        return sort_in_runs(found, _distance_m, descending)
    sign = -1.0 if descending else 1.0
    sorting = PartialSort([sign * item.distance_m for item in with_progress(found)], 0, wanted)
    sorting.sort(0, len(found))
    return [found[position] for position in with_progress(sorting.positions[:wanted])]


def _distance_m(item: Found) -> float:
    return item.distance_m


def _append_members(block: Block, position: i64, end: i64, area: Area, found: list[Found]) -> None:
    """Append the members of block[position:end] that are in the area."""
    scores = block.scores
    while position < end:
        score = scores[position]
        bits = geohash.score_bits(score)
        column = geohash.column_of(bits)
        row = geohash.row_of(bits)
        if area.may_hold(column, row):
            longitude, latitude = geohash.middle(column, row)
            distance_m = area.distance_m(longitude, latitude)
            if distance_m != OUTSIDE:
                found.append(Found(block.member(position), score, longitude, latitude, distance_m))
        position += 1


def _is_too_small(bits: i64, step: i64, area: Bounds) -> bool:
    """Return whether the cells around one do not cover an area."""
    west, south, east, north = area
    northern = geohash.cell_bounds(geohash.neighbor(bits, step, 0, 1), step)
    southern = geohash.cell_bounds(geohash.neighbor(bits, step, 0, -1), step)
    eastern = geohash.cell_bounds(geohash.neighbor(bits, step, 1, 0), step)
    western = geohash.cell_bounds(geohash.neighbor(bits, step, -1, 0), step)
    return northern[3] < north or southern[1] > south or eastern[2] < east or western[0] > west


def _row(latitude: float) -> i64:
    return int((latitude + LATITUDE_MAX) / (2.0 * LATITUDE_MAX) * float(_NO_ROW))


def _column(longitude: float) -> i64:
    return int((longitude + LONGITUDE_MAX) / (2.0 * LONGITUDE_MAX) * float(_NO_ROW))


def _cosine(angle: float) -> float:
    """Return the cosine. For an infinite angle return NaN as C does; Python would raise an error."""
    return math.nan if math.isinf(angle) else math.cos(angle)
