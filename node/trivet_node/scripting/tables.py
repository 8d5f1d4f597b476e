"""Builds nested Lua tables from a flat sequence of entries, for the decoders of JSON and MessagePack.

A decoder adds keys and values in the order of its input, and tables.lua stores them in that order, as Redis does. The
order of pairs() and the length of an array with holes depend on it. The entries go to Lua in batches. So the hook can
interrupt a long input, the limit on memory applies to the tables, and Python never holds a second copy of them.
"""

from typing import Any, Final, final

from lupa.lua51 import LuaMemoryError
from mypy_extensions import i64

from trivet_node.scripting.errors import ScriptError
from trivet_node.scripting.memory import VALUE_BYTES, LuaMemory

# The largest number of values on the stack of a C function, with its arguments. (Lua: LUAI_MAXCSTACK)
STACK_MAX: Final = 8000
# The number of keys and values in a batch.
_BATCH: Final = 2000


@final
class TableBuilder:
    """Fills a list of tables. Call add() for each entry, and at last finish() or, after an error, discard().

    These values have a meaning for add(): `table` opens a table, which gets the next entries, and `end` closes it.
    `key_table` opens a table that is stored nowhere. As a key, it stands for the table that was closed last.
    """

    def __init__(self, lua: Any, memory: LuaMemory) -> None:
        self.table: object = lua[b"table"]
        self.key_table: object = lua[b"key_table"]
        self.end: object = lua[b"end"]
        self.null: object = lua[b"null"]
        self._store: Any = lua[b"store"]
        self._finish: Any = lua[b"finish"]
        self._discard: Any = lua[b"discard"]
        self._memory: LuaMemory = memory
        self._batch: list[object] = []
        # The number of bytes of the input that the earlier batches came from.
        self._stored_bytes: i64 = 0

    def add(self, key: object, value: object, position: i64) -> None:
        """Add an entry that ends at `position` of the input. Raises LuaMemoryError, or ScriptError after a kill."""
        batch = self._batch
        batch.append(key)
        batch.append(value)
        if len(batch) == _BATCH:
            self.flush(position)

    def flush(self, position: i64) -> None:
        """Store the entries so far, and let the hook run. Raises as add() does."""
        if self._store(*self._take(position)):
            # The sandbox replaces this error by the reason for the kill.
            raise ScriptError(b"killed")

    def finish(self, position: i64) -> Any:
        """Return the outermost tables: one as it is, several as a tuple. Raises LuaMemoryError."""
        tables = self._finish(*self._take(position))
        self._stored_bytes = 0
        if not self._memory.reserve(0):
            tables = None
            raise LuaMemoryError
        return tables

    def discard(self) -> None:
        self._batch, self._stored_bytes = [], 0
        self._memory.lift()
        self._discard()

    def _take(self, position: i64) -> list[object]:
        batch, self._batch = self._batch, []
        if not self._memory.reserve(position - self._stored_bytes + VALUE_BYTES * len(batch)):
            raise LuaMemoryError
        self._stored_bytes = position
        return batch
