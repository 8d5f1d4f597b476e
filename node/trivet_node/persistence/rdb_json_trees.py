"""The two encodings in which RedisJSON saves a document as a tree, and not as text. Trivet only reads them.

Encoding 0 has an item with the kind of each value, followed by its contents. Encoding 4 is CBOR (RFC 8949)
with definite lengths, in which an array of numbers can be a tag and their bytes (RFC 8746).
Malformed data raises ValueError. A tree that outgrows its allowance raises JsonError before it is complete.
"""

import math
import struct
from collections.abc import Iterator
from typing import Final, TypeVar, final

from trivet_node.persistence.rdb_modules import Item
from trivet_node.values.allocation import LIST_BYTES
from trivet_node.values.json.numbers import narrow_arrays
from trivet_node.values.json.sizes import Allowance, table_bytes
from trivet_node.values.json.trees import MAX_LOADED_DEPTH
from trivet_node.values.progress import PROGRESS, with_progress

# The kinds of encoding 0.
_NULL, _STRING, _DOUBLE, _INTEGER, _BOOLEAN, _OBJECT, _ARRAY, _MEMBER = (1 << bit for bit in range(8))
# The major types of CBOR.
_UNSIGNED, _NEGATIVE, _BYTES, _TEXT, _LIST, _MAP, _TAG, _SIMPLE = range(8)
_CONSTANTS: Final[dict[int, object]] = {20: False, 21: True, 22: None}
_FLOATS: Final = {25: ">e", 26: ">f", 27: ">d"}
# From this value on, the low bits of a first byte give the size of the argument that follows.
_LONG_ARGUMENT: Final = 24
# RedisJSON's own tag for bfloat16, which is the upper half of a float.
_BFLOAT16: Final = 0x10000
# The formats of `struct` for the tags of arrays.
_ELEMENTS: Final = dict(zip((64, 69, 70, 71, 72, 77, 78, 79, 84, 85, 86, _BFLOAT16), "BHIQbhiqefdH", strict=True))
_NARROW: Final = {84: b"FP16", 85: b"FP32", _BFLOAT16: b"BF16"}

T = TypeVar("T")


@final
class _Growth:
    """Counts the least memory of the arrays and objects so far. One byte of data can be such a value of 64 bytes."""

    def __init__(self, allowance: Allowance) -> None:
        self._allowance = allowance
        self._size_bytes = 0

    def add(self, is_object: bool, count: int) -> None:
        self._size_bytes += table_bytes(min(count, 1)) if is_object else LIST_BYTES
        self._allowance.require(self._size_bytes)


def tree_from_items(items: list[Item], allowance: Allowance) -> object:
    """Return the tree of encoding 0."""
    rest = iter(items)
    tree = _value(rest, 0, _Growth(allowance))
    if next(rest, None) is not None:
        raise ValueError("data follows its end")
    return tree


def _value(items: Iterator[Item], depth: int, growth: _Growth) -> object:
    PROGRESS.step()
    kind = _next(items, int)
    if kind in (_OBJECT, _ARRAY):
        return _container(items, kind, _deeper(depth), growth)
    if kind == _STRING:
        return _next(items, bytes).decode()
    if kind == _DOUBLE:
        return _finite(_next(items, float))
    if kind == _INTEGER:
        return (_next(items, int) ^ 1 << 63) - (1 << 63)
    if kind == _BOOLEAN:
        return _next(items, bytes) == b"1"
    if kind != _NULL:
        raise ValueError(f"a value has the unknown kind {kind}")
    return None


def _container(items: Iterator[Item], kind: int, depth: int, growth: _Growth) -> object:
    count = _next(items, int)
    growth.add(kind == _OBJECT, count)
    if kind == _ARRAY:
        return [_value(items, depth, growth) for _ in range(count)]
    members: dict[str, object] = {}
    for _ in range(count):
        if _next(items, int) != _MEMBER:
            raise ValueError("an object lacks a member")
        name = _next(items, bytes).decode()
        members[name] = _value(items, depth, growth)
    return members


def _next(items: Iterator[Item], kind: type[T]) -> T:
    item = next(items, None)
    if not isinstance(item, kind):
        raise ValueError("an item is missing")
    return item


def tree_from_cbor(data: bytes, allowance: Allowance) -> object:
    """Return the tree of encoding 4."""
    reader = _CborReader(data, _Growth(allowance))
    tree = reader.value(0)
    if reader.position != len(data):
        raise ValueError("data follows its end")
    return tree


@final
class _CborReader:
    def __init__(self, data: bytes, growth: _Growth) -> None:
        self._data = data
        self._growth = growth
        self.position = 0

    def value(self, depth: int) -> object:
        PROGRESS.step()
        major, low = divmod(self._take(1)[0], 32)
        if major == _SIMPLE:
            return self._simple(low)
        argument = self._argument(low)
        if major == _UNSIGNED:
            return argument
        if major == _NEGATIVE and argument < 1 << 63:
            return -1 - argument
        if major == _TEXT:
            return self._take(argument).decode()
        return self._container(major, argument, _deeper(depth))

    def _container(self, major: int, argument: int, depth: int) -> object:
        self._growth.add(major == _MAP, argument)
        if major == _TAG:
            return _numbers(argument, self._string(_BYTES))
        if major == _LIST:
            return [self.value(depth) for _ in range(argument)]
        if major == _MAP:
            return {self._string(_TEXT).decode(): self.value(depth) for _ in range(argument)}
        raise ValueError("a value has no counterpart in JSON")

    def _simple(self, low: int) -> object:
        if low in _FLOATS:
            return _finite(struct.unpack(_FLOATS[low], self._take(1 << low - _LONG_ARGUMENT))[0])
        if low not in _CONSTANTS:
            raise ValueError("a value has no counterpart in JSON")
        return _CONSTANTS[low]

    def _string(self, wanted: int) -> bytes:
        major, low = divmod(self._take(1)[0], 32)
        if major != wanted:
            raise ValueError("a string is missing")
        return self._take(self._argument(low))

    def _argument(self, low: int) -> int:
        if low > _LONG_ARGUMENT + 3:
            raise ValueError("a length is indefinite")
        return low if low < _LONG_ARGUMENT else int.from_bytes(self._take(1 << low - _LONG_ARGUMENT), "big")

    def _take(self, count: int) -> bytes:
        if count > len(self._data) - self.position:
            raise ValueError("it ends too early")
        self.position += count
        return self._data[self.position - count : self.position]


def _numbers(tag: int, data: bytes) -> list[object]:
    """Return the elements of a typed array. Narrow floats get the few digits with which RedisJSON shows them."""
    letter = _ELEMENTS.get(tag, "")
    if not letter or len(data) % struct.calcsize("<" + letter) != 0:
        raise ValueError(f"an array with the tag {tag} is invalid")
    numbers = struct.unpack(f"<{len(data) // struct.calcsize('<' + letter)}{letter}", data)
    if tag == _BFLOAT16:
        numbers = struct.unpack(f"<{len(numbers)}f", b"".join([struct.pack("<xxH", half) for half in numbers]))
    elements: list[object] = [_finite(number) for number in with_progress(numbers)]
    if tag in _NARROW:
        narrow_arrays(elements, _NARROW[tag])
    return elements


def _finite(number: float) -> float:
    if not math.isfinite(number):
        raise ValueError("a number is not finite")
    return number


def _deeper(depth: int) -> int:
    if depth >= MAX_LOADED_DEPTH:
        raise ValueError(f"it has more than {MAX_LOADED_DEPTH} levels")
    return depth + 1
