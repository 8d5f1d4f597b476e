"""What a part of the replication stream has done: which keys it has changed, and which messages it has published.

After a failover, many clients ask that about nearly the same part. So they share one digest, which grows at its end.
Each fact has the offset of the last byte of its command.

The stream has only commands that have changed something, but such a command need not change each key that it names.
`DEL a b` changes `a` only if `a` has existed. So the caller says whether the key has existed.
"""

from bisect import bisect_right
from typing import Final, final

from trivet_node.command import Command, keys_with_flags, look_up
from trivet_node.values.progress import PROGRESS
from trivet_node.values.strings import parse_integer
from trivet_wire.requests import ANY_BULK_LEN, ProtocolError, RequestParser

# The results of Digest.change_of().
UNCHANGED: Final = 0
CHANGED: Final = 1
UNKNOWN: Final = 2

# A change of a search index is a PING, too. It changes no key and causes no event.
_WITHOUT_KEYS: Final = frozenset(["ping", "multi", "exec", "replconf", "function", "script"])
_DELETING: Final = frozenset(["del", "unlink"])
# As in Redis, these break no watch on a key that exists. XGROUP CREATE can create its key.
_QUIET: Final = frozenset(["xack", "xclaim", "xautoclaim", "xgroup", "xsetid", "pfdebug"])
_NEVER: Final = -1
_ALL_DATABASES: Final = -1


@final
class Digest:
    """The stream after the offset `begin`, up to and including `end`. At `begin` it has selected `database`.

    Only change_of() needs `has_keys`, which costs most of the time and memory.
    """

    def __init__(self, begin: int, database: int, has_keys: bool) -> None:
        self._has_keys: bool = has_keys
        self.begin: int = begin
        self.end: int = begin
        # The latest command that has changed data, or may have.
        self.written_at: int = _NEVER
        self._database: int = database
        # The selected database after each command.
        self._boundaries: dict[int, int] = {begin: database}
        self._messages: list[list[bytes]] = []
        self._message_offsets: list[int] = []
        # By database and key: the latest command that changes it if it exists, and the latest that does if not.
        self._if_existing: dict[tuple[int, bytes], int] = {}
        self._if_missing: dict[tuple[int, bytes], int] = {}
        # By database.
        self._flushed_at: dict[int, int] = {}
        self._swapped_at: dict[int, int] = {}
        # The latest command whose keys are unknown.
        self._unknown_at: int = _NEVER

    def can_serve(self, offset: int, database: int, needs_keys: bool) -> bool:
        """Return whether a command ends at `offset`, with this database selected (-1: a SELECT follows).

        If not, another client may have invented the bookmark at which this digest begins.
        """
        is_boundary = offset in self._boundaries and database in (-1, self._boundaries[offset])
        return is_boundary and (self._has_keys or not needs_keys)

    def extend(self, data: bytes, table: dict[bytes, Command]) -> bool:
        """Add the next bytes of the stream. Return whether they are whole commands."""
        parser = RequestParser(bulk_max=ANY_BULK_LEN)
        parser.feed(data)
        start = self.end
        try:
            while (arguments := parser.next()) is not None:
                self.end = start + parser.consumed()
                command = look_up(table, arguments)
                self._add(command if command is not None and command.accepts(arguments) else None, arguments)
                self._boundaries[self.end] = self._database
                PROGRESS.step()
        except ProtocolError:
            return False
        return self.end == start + len(data)

    def messages_after(self, offset: int) -> list[list[bytes]]:
        """Return the requests PUBLISH and SPUBLISH."""
        return self._messages[bisect_right(self._message_offsets, offset) :]

    def change_of(self, database: int, key: bytes, has_existed: bool, offset: int) -> int:
        """Return whether the stream has changed a key after `offset`. `has_existed` is the key's state there."""
        changes = self._if_existing if has_existed else self._if_missing
        if changes.get((database, key), _NEVER) > offset:
            return CHANGED
        flushed_at = max(self._flushed_at.get(database, _NEVER), self._flushed_at.get(_ALL_DATABASES, _NEVER))
        swapped_at = self._swapped_at.get(database, _NEVER)
        if has_existed and max(flushed_at, swapped_at) > offset:
            return CHANGED
        return UNKNOWN if max(swapped_at, self._unknown_at) > offset else UNCHANGED

    def _add(self, command: Command | None, arguments: list[bytes]) -> None:
        name = "" if command is None else command.name.partition("|")[0]
        if name == "select":
            self._database = _index(arguments[1])
        elif name in ("publish", "spublish"):
            self._messages.append(arguments)
            self._message_offsets.append(self.end)
        elif name not in _WITHOUT_KEYS:
            self.written_at = self.end
            if command is None or not command.has_keys():
                self._add_keyless(name, arguments)
            elif self._has_keys:
                self._add_keys(command, name, arguments)

    def _add_keyless(self, name: str, arguments: list[bytes]) -> None:
        if name in ("flushdb", "flushall"):
            self._flushed_at[self._database if name == "flushdb" else _ALL_DATABASES] = self.end
        elif name == "swapdb":
            self._swapped_at[_index(arguments[1])] = self._swapped_at[_index(arguments[2])] = self.end
        else:
            self._unknown_at = self.end

    def _add_keys(self, command: Command, name: str, arguments: list[bytes]) -> None:
        keys = [key for key, flags in keys_with_flags(command, arguments) if not flags.startswith("RO")]
        places = [(self._database, key) for key in keys]
        if name == "move":
            places.append((_index(arguments[2]), arguments[1]))
        elif name == "copy":
            places = [(self._database_of_copy(arguments), arguments[2])]
        for place in places:
            if name not in _QUIET:
                self._if_existing[place] = self.end
            if name not in _DELETING:
                self._if_missing[place] = self.end

    def _database_of_copy(self, arguments: list[bytes]) -> int:
        named = [arguments[at + 1] for at in range(3, len(arguments) - 1) if arguments[at].upper() == b"DB"]
        return _index(named[-1]) if named else self._database


def _index(word: bytes) -> int:
    return parse_integer(word) or 0
