"""The index of a VECTOR field: a matrix, which every search multiplies with its vector. FLAT and HNSW are both exact.

The rounding of a matrix product depends on where a row lies, and so on the order of the writes. Therefore the product
only gives estimates. Every row whose estimate is within the rounding error of the wanted ones is measured again, alone
and in double precision. A replica thus has the same distances to the last bit.

The matrix consists of blocks, so that growing copies little. It has no holes: the last row replaces a removed one.
FLOAT64 is stored as it is, and every other type as FLOAT32, which the processor multiplies fastest.
"""

import math
from array import array
from collections.abc import Callable, Iterator
from typing import Any, Final, TypeAlias, cast, final

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

from trivet_node.search.definitions import COSINE, L2, FieldDefinition, VectorDefinition
from trivet_node.search.indexes.base import DistanceIndex, Products, UnfitValue

Numbers: TypeAlias = NDArray[Any]

# Large enough that numpy asks the system for huge pages.
_BLOCK_BYTES: Final = 8 * 1024 * 1024
# So many rows are copied one by one, which needs fewer calls of numpy than a copy from each block.
_FEW_ROWS: Final = 32
# Measuring makes several copies in double precision, so it takes fewer rows at a time than a block has.
_MEASURED_BYTES: Final = 512 * 1024
_FIRST_ROWS: Final = 8
_NO_ROW: Final = -1
# To copy a row costs about as much as to multiply so many.
_COPY_COST: Final = 4
# Outside of these lengths an estimate could overflow or vanish. Such a row has the length NaN, and is always measured.
_LENGTH_MIN: Final = 1e-12
_LENGTH_MAX: Final = 1e12
_ROW_OVERHEAD_BYTES: Final = 12
_ELEMENTS: Final = {b"FLOAT32": "<f4", b"FLOAT64": "<f8", b"FLOAT16": "<f2", b"INT8": "i1", b"UINT8": "u1"}


@final
class VectorIndex(DistanceIndex):
    def __init__(self, field: FieldDefinition) -> None:
        super().__init__(field)
        assert field.vector is not None
        self._vector: VectorDefinition = field.vector
        is_double = field.vector.element_type == b"FLOAT64"
        self._type: Any = np.float64 if is_double else np.float32
        self._row_bytes: int = field.vector.dimensions * (8 if is_double else 4)
        self._block_rows: int = _BLOCK_BYTES // self._row_bytes
        # The relative error of an estimate is below this.
        self._error: float = (field.vector.dimensions + 16) * float(np.finfo(self._type).eps)
        self._blocks: list[Numbers] = []
        # The document and the Euclidean length of each row.
        self._documents: array[int] = array("I")
        self._lengths: array[float] = array("d" if is_double else "f")
        # The first row of each document, and the further rows of those that have several vectors.
        self._first_rows: array[int] = array("i")
        self._more_rows: dict[int, list[int]] = {}
        # Those of the queries that take turns.
        self.prepared: list[_Products] = []

    def parse(self, values: list[object]) -> object:
        with np.errstate(all="ignore"):
            return [self._parse_one(value) for value in values if value is not None]

    def add_document(self) -> None:
        self._first_rows.append(_NO_ROW)

    def put(self, document: int, parsed: object) -> None:
        if self._first_rows[document] != _NO_ROW:
            for row in sorted([self._first_rows[document], *self._more_rows.pop(document, [])], reverse=True):
                self._remove_row(row)
        rows = [self._add_row(document, *each) for each in cast(list[tuple[Numbers, float]], parsed or [])]
        self._first_rows[document] = rows[0] if rows else _NO_ROW
        if len(rows) > 1:
            self._more_rows[document] = rows[1:]

    def used_bytes(self) -> int:
        return len(self._documents) * (self._row_bytes + _ROW_OVERHEAD_BYTES)

    def free_some(self, count: int) -> bool:
        del self._blocks[-1:]
        return len(self._blocks) > 0

    def prepare(self, blob: bytes) -> Products:
        with np.errstate(all="ignore"):
            target = self._from_blob(blob)
            products = _Products(self, target * self._factor(self._length(target)))
        self.prepared.append(products)
        return products

    def row_count(self) -> int:
        return len(self._documents)

    def rows_from(self, start: int) -> Numbers:
        """Return the vectors from a row to the end of its block, without a copy."""
        at, place = divmod(start, self._block_rows)
        return self._blocks[at][place : place + len(self._documents) - start]

    def nearest(
        self, blob: bytes, count: int, within: BitMap | None, check_time: Callable[[], None]
    ) -> dict[int, float]:
        if count == 0:
            return {}
        with np.errstate(all="ignore"):
            target = self._from_blob(blob)
            rows = self._rows_of(within)
            if count < (len(self._documents) if rows is None else len(rows)):
                estimates, error = self._estimates(target, rows, check_time)
                rows = _not_above(estimates, self._kth(estimates, rows, count) + 2 * error, rows)
            return self._measure(target, rows, check_time)

    def in_range(
        self, blob: bytes, radius: float, within: BitMap | None, check_time: Callable[[], None]
    ) -> dict[int, float]:
        with np.errstate(all="ignore"):
            target = self._from_blob(blob)
            radius = float(self._type(radius))
            rows = self._rows_of(within)
            estimates, error = self._estimates(target, rows, check_time)
            omitted = float(np.square(target, dtype=np.float64).sum()) if self._vector.metric == L2 else 1.0
            found = self._measure(target, _not_above(estimates, radius - omitted + 2 * error, rows), check_time)
        return {document: distance for document, distance in found.items() if distance <= radius}

    def _parse_one(self, value: object) -> tuple[Numbers, float]:
        if isinstance(value, bytes):
            if len(value) != self._vector.blob_bytes():
                problem = b"Could not add vector with blob size %d (expected size %d)"
                raise UnfitValue(problem % (len(value), self._vector.blob_bytes()))
            vector = self._from_blob(value)
        else:
            vector = self._from_array(value)
        return vector, self._length(vector)

    def _from_blob(self, blob: bytes) -> Numbers:
        if self._vector.element_type == b"BFLOAT16":
            return (np.frombuffer(blob, "<u2").astype(np.uint32) << 16).view(np.float32)
        return np.frombuffer(blob, _ELEMENTS[self._vector.element_type]).astype(self._type)

    def _from_array(self, value: object) -> Numbers:
        element_type = self._vector.element_type
        if not isinstance(value, list) or len(value) != self._vector.dimensions:
            raise UnfitValue(b"Invalid vector length. Expected an array of %d numbers" % self._vector.dimensions)
        is_whole = element_type.endswith(b"INT8")
        if not set(map(type, value)) <= ({int} if is_whole else {int, float}):
            raise UnfitValue(b"Invalid vector element. Expected numbers of the type " + element_type)
        exact = np.array(value, np.float64)
        if element_type == b"BFLOAT16":
            # Round to the nearest, and to an even one of two.
            bits = exact.astype(np.float32).view(np.uint32)
            rounded: Numbers = ((bits + 0x7FFF + (bits >> 16 & 1)) & 0xFFFF0000).view(np.float32)
            return rounded
        vector = exact.astype(_ELEMENTS[element_type]).astype(self._type)
        if is_whole and not np.array_equal(vector, exact):
            raise UnfitValue(b"Invalid vector element. Expected numbers of the type " + element_type)
        return vector

    def _length(self, vector: Numbers) -> float:
        exact = vector.astype(np.float64)
        length = math.sqrt(exact.dot(exact))
        is_usual = _LENGTH_MIN <= length <= _LENGTH_MAX or (self._vector.metric != COSINE and not vector.any())
        return length if is_usual else math.nan

    def _add_row(self, document: int, vector: Numbers, length: float) -> int:
        row = len(self._documents)
        at, place = divmod(row, self._block_rows)
        if at == len(self._blocks):
            self._blocks.append(np.empty((self._block_rows if at else _FIRST_ROWS, len(vector)), self._type))
        elif place == len(self._blocks[at]):
            larger = np.empty((min(2 * place, self._block_rows), len(vector)), self._type)
            larger[:place] = self._blocks[at]
            self._blocks[at] = larger
        self._blocks[at][place] = vector
        self._documents.append(document)
        self._lengths.append(length)
        self._note_change(row)
        return row

    def _note_change(self, row: int) -> None:
        for products in self.prepared:
            products.stale_rows.add(row)

    def _remove_row(self, row: int) -> None:
        document, length = self._documents.pop(), self._lengths.pop()
        last, size = len(self._documents), self._block_rows
        if row != last:
            self._blocks[row // size][row % size] = self._blocks[last // size][last % size]
            self._documents[row], self._lengths[row] = document, length
            self._note_change(row)
            if self._first_rows[document] == last:
                self._first_rows[document] = row
            else:
                more = self._more_rows[document]
                more[more.index(last)] = row
        # Keep half a block in reserve, so that a size around the end of a block does not allocate again and again.
        del self._blocks[(last + size // 2) // size + 1 :]

    def _rows_of(self, within: BitMap | None) -> Numbers | None:
        """Return the rows of documents in ascending order. None stands for all."""
        if within is None:
            return None
        rows = _picked(self._first_rows, np.asarray(within.to_array(), np.intp))
        rows = rows[rows != _NO_ROW]
        if self._more_rows:
            more = [row for document in within for row in self._more_rows.get(document, ())]
            rows = np.concatenate([rows, np.array(more, rows.dtype)])
        return np.sort(rows).astype(np.intp)

    def copies(self, rows: Numbers) -> Iterator[Numbers]:
        """Yield the vectors of rows that are in ascending order, at most a block at a time."""
        if 0 < len(rows) <= _FEW_ROWS:
            yield np.array([self._blocks[row // self._block_rows][row % self._block_rows] for row in rows.tolist()])
            return
        ends = np.searchsorted(rows, np.arange(1, len(self._blocks) + 1) * self._block_rows).tolist()
        for at, (start, end) in enumerate(zip([0, *ends], ends, strict=False)):
            if start < end:
                yield self._blocks[at].take(rows[start:end] - at * self._block_rows, axis=0)

    def _products(self, target: Numbers, rows: Numbers | None, check_time: Callable[[], None]) -> Numbers:
        for prepared in self.prepared:
            if prepared.is_complete and prepared.target.tobytes() == target.tobytes():
                return prepared.copy_of(rows)
        count = len(self._documents)
        if rows is not None and len(rows) * _COPY_COST > count:
            chosen: Numbers = self._products(target, None, check_time)[rows]
            return chosen
        size = self._block_rows
        whole = (self._blocks[start // size][: count - start] for start in range(0, count, size))
        products = np.empty(count if rows is None else len(rows), self._type)
        done = 0
        for vectors in whole if rows is None else self.copies(rows):
            check_time()
            np.matmul(vectors, target, out=products[done : done + len(vectors)])
            done += len(vectors)
        return products

    def _estimates(
        self, target: Numbers, rows: Numbers | None, check_time: Callable[[], None]
    ) -> tuple[Numbers, float]:
        """Return the distances without their constant term, and a bound for their error. Either may be NaN."""
        length = self._length(target)
        metric = self._vector.metric
        estimates = self._products(target * self._factor(length), rows, check_time)
        lengths = np.frombuffer(self._lengths.tobytes(), self._type) if rows is None else _picked(self._lengths, rows)
        if metric == COSINE:
            estimates /= lengths
            return estimates, 2 * self._error
        longest = float(np.fmax.reduce(lengths, initial=0.0))
        estimates += lengths * (lengths if metric == L2 else 0.0)
        return estimates, self._error * ((longest + length) ** 2 if metric == L2 else longest * length + 1.0)

    def _factor(self, target_length: float) -> float:
        metric = self._vector.metric
        return -2.0 if metric == L2 else -1.0 / target_length if metric == COSINE else -1.0

    def _kth(self, estimates: Numbers, rows: Numbers | None, count: int) -> float:
        """Return the estimate of the `count`th nearest document, or NaN."""
        if self._more_rows:
            best = np.full(len(self._first_rows), np.nan, self._type)
            np.fmin.at(best, np.array(self._documents) if rows is None else _picked(self._documents, rows), estimates)
            estimates = best
        return float(np.partition(estimates, count - 1)[count - 1]) if count <= len(estimates) else math.nan

    def _measure(self, target: Numbers, rows: Numbers | None, check_time: Callable[[], None]) -> dict[int, float]:
        if rows is None:
            rows = np.arange(len(self._documents))
        distances: list[float] = []
        size = max(1, _MEASURED_BYTES // self._row_bytes)
        for start in range(0, len(rows), size):
            check_time()
            for vectors in self.copies(rows[start : start + size]):
                distances += self._distances(vectors.astype(np.float64), target.astype(np.float64)).tolist()
        pairs = zip(_picked(self._documents, rows).tolist(), distances, strict=True)
        if not self._more_rows:
            return dict(pairs)
        found: dict[int, float] = {}
        for document, distance in pairs:
            known = found.get(document, math.nan)
            if distance < known or math.isnan(known):
                found[document] = distance
        return found

    def _distances(self, vectors: Numbers, target: Numbers) -> Numbers:
        """The sum of a row does not depend on the other rows. L2 is the square of the distance, as in RediSearch."""
        distances: Numbers
        if self._vector.metric == L2:
            distances = np.square(vectors - target).sum(axis=1).astype(self._type)
            return distances
        products = (vectors * target).sum(axis=1)
        if self._vector.metric == COSINE:
            products /= np.sqrt((vectors * vectors).sum(axis=1) * (target * target).sum())
        distances = 1 - products.astype(self._type)
        return distances


@final
class _Products(Products):
    def __init__(self, index: VectorIndex, target: Numbers) -> None:
        self._index: VectorIndex = index
        self.target: Numbers = target
        self.is_complete: bool = False
        # The rows that have got another vector since the first product. copy_of() multiplies them again.
        self.stale_rows: set[int] = set()
        self._values: Numbers = np.empty(index.row_count(), target.dtype)
        self._done: int = 0

    def advance(self) -> bool:
        end = min(len(self._values), self._index.row_count())
        if self._done >= end:
            self.is_complete = True
            return False
        vectors = self._index.rows_from(self._done)[: end - self._done]
        with np.errstate(all="ignore"):
            self._values[self._done : self._done + len(vectors)] = vectors @ self.target
        self._done += len(vectors)
        return True

    def close(self) -> None:
        self._index.prepared.remove(self)

    def copy_of(self, rows: Numbers | None) -> Numbers:
        count = self._index.row_count()
        if count > len(self._values):
            self._values = np.concatenate([self._values, np.empty(count - len(self._values), self.target.dtype)])
        stale = np.array(sorted([row for row in self.stale_rows if row < count]), np.intp)
        self.stale_rows.clear()
        if len(stale) > 0:
            self._values[stale] = np.concatenate([vectors @ self.target for vectors in self._index.copies(stale)])
        chosen: Numbers = self._values[:count].copy() if rows is None else self._values[rows]
        return chosen


def _picked(items: "array[Any]", places: Numbers) -> Numbers:
    """No view of the array outlives this call. It would keep the array from growing."""
    picked: Numbers = np.asarray(items)[places]
    return picked


def _not_above(estimates: Numbers, limit: float, rows: Numbers | None) -> Numbers:
    """Return the rows whose estimate is not known to exceed `limit`."""
    places = (~(estimates > limit)).nonzero()[0]
    return places if rows is None else rows[places]
