"""cmsgpack.unpack() and its variants. (Redis: deps/lua/src/lua_cmsgpack.c, version 0.4.0.)

msgspec cannot do this: its strings must be UTF-8, it reads only one value, and it merges keys such as 1 and true.
"""

import math
import struct
from typing import Final, final

from mypy_extensions import i64

from trivet_node.scripting.errors import PLAIN, ScriptError
from trivet_node.scripting.tables import STACK_MAX, TableBuilder

# What a first byte begins.
_VALUE: Final = 0
_STRING: Final = 1
_ARRAY: Final = 2
_MAP: Final = 3
# The first bytes that a number follows, with its meaning and format. Redis reads unsigned 64 bits as signed.
_FOLLOWED: Final[dict[int, tuple[int, struct.Struct]]] = {
    mark: (kind, struct.Struct(">" + letter))
    for first, kind, letters in (
        (0xCA, _VALUE, "fdBHIqbhiq"),
        (0xD9, _STRING, "BHI"),
        (0xDC, _ARRAY, "HI"),
        (0xDE, _MAP, "HI"),
    )
    for mark, letter in enumerate(letters, first)
}
_CONSTANTS: Final[dict[int, object]] = {0xC0: None, 0xC2: False, 0xC3: True}


@final
class _Table:
    """An open table. The keys of a map count as elements."""

    def __init__(self, outer: "_Table | None", is_map: bool, length: i64, stack_size: i64) -> None:
        self.outer: _Table | None = outer
        self.is_map: bool = is_map
        self.length: i64 = 2 * length if is_map else length
        self.count: i64 = 0
        self.stack_size: i64 = stack_size
        # The key of the next value, and its error. Redis raises that only after it has read the value.
        self.key: object = None
        self.key_error: bytes = b""

    def set_key(self, key: object) -> None:
        if key is None or (isinstance(key, float) and math.isnan(key)):
            self.key_error = b"table index is nil" if key is None else b"table index is NaN"
            key = False
        self.key = key


@final
class MessagePackDecoder:
    """Decodes the values in `data` from `position` on."""

    def __init__(self, data: bytes, position: i64, builder: TableBuilder) -> None:
        self._data: bytes = data
        self._position: i64 = position
        self._builder: TableBuilder = builder
        # The number of values that Redis would have on its stack, which limits the depth and the number of results.
        self._stack_size: i64 = 1
        # The last result of _read_head(): a value, or the length of a table.
        self._value: object = None
        self._length: i64 = 0

    def decode(self, limit: int, with_position: bool) -> tuple[object, ...]:
        """Return up to `limit` values. `with_position`: first return where the next begins, or -1 at the end.

        Raises ScriptError or LuaMemoryError.
        """
        results: list[object] = []
        # The places of the tables among the results.
        places: list[int] = []
        while self._position < len(self._data) and len(results) < limit:
            kind = self._read_head()
            results.append(self._value)
            if kind != _VALUE:
                places.append(len(results) - 1)
                self._builder.add(len(places), self._builder.table, self._position)
                self._read_elements(self._open(None, kind))
        if with_position:
            self._check_room(b"in function mp_unpack_full")
        if places:
            tables = self._builder.finish(self._position)
            for index, place in enumerate(places):
                results[place] = tables if len(places) == 1 else tables[index]
        if with_position:
            results.insert(0, self._position if self._position < len(self._data) else -1)
        return tuple(results)

    def _read_elements(self, table: _Table | None) -> None:
        """Read a table, and all tables in it."""
        builder = self._builder
        while table is not None:
            is_key = table.is_map and table.count & 1 == 0
            if is_key and table.key_error:
                raise ScriptError(table.key_error, PLAIN)
            if table.count == table.length:
                builder.add(None, builder.end, self._position)
                self._stack_size = table.stack_size
                table = table.outer
                continue
            # An index or a key lies below each value.
            self._stack_size = table.stack_size + (0 if is_key else 1)
            table.count += 1
            kind = self._read_head()
            if not is_key:
                key = table.key if table.is_map else table.count
                builder.add(key, self._value if kind == _VALUE else builder.table, self._position)
            elif kind == _VALUE:
                table.set_key(self._value)
            else:
                builder.add(None, builder.key_table, self._position)
                table.key = builder.key_table
            if kind != _VALUE:
                table = self._open(table, kind)

    def _open(self, outer: _Table | None, kind: i64) -> _Table:
        if kind == _ARRAY:
            self._check_room(b"in function mp_decode_to_lua_array")
        return _Table(outer, kind == _MAP, self._length, self._stack_size)

    def _read_head(self) -> i64:
        """Read a whole value, or the head of a table. Return _VALUE, _ARRAY or _MAP."""
        mark: i64 = self._data[self._skip(1)]
        self._check_room(b"too many return values at once; use unpack_one or unpack_limit instead.")
        self._stack_size += 1
        kind: i64 = _VALUE
        if mark < 0x80 or mark >= 0xE0:
            self._value = mark if mark < 0x80 else mark - 256
        elif mark < 0xA0:
            kind = _MAP if mark < 0x90 else _ARRAY
            self._length = mark & 15
        elif mark < 0xC0:
            kind = _STRING
            self._length = mark & 31
        elif mark in _CONSTANTS:
            self._value = _CONSTANTS[mark]
        elif mark in _FOLLOWED:
            kind, number = _FOLLOWED[mark]
            self._value = value = number.unpack_from(self._data, self._skip(number.size))[0]
            self._length = 0 if kind == _VALUE else value
        else:
            raise ScriptError(b"Bad data format in input.")
        if kind != _STRING:
            return kind
        begin = self._skip(self._length)
        self._value = self._data[begin : self._position]
        return _VALUE

    def _skip(self, count: i64) -> i64:
        """Skip bytes, and return where they begin."""
        begin = self._position
        if begin + count > len(self._data):
            raise ScriptError(b"Missing bytes in input.")
        self._position = begin + count
        return begin

    def _check_room(self, purpose: bytes) -> None:
        if self._stack_size >= STACK_MAX:
            raise ScriptError(b"stack overflow (%s)" % purpose)
