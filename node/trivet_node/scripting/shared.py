"""The texts of the scripts that sessions use. Replicas and files have them too, so they outlast a failover (rule X11).

A change is the argument of a PING, which other servers ignore:

    mark      `trivet-scripts`
    kind      one byte. L: SCRIPT LOAD has brought the script. E: only EVAL has. D: drop one script. F: drop all
    rest      the text for L and E, and the SHA-1 for D

A snapshot has the changes that create all scripts in one aux field, each after its size in 8 bytes. A node compiles a
text only when a client runs it. Only the primary sees which scripts are in use, so it decides which ones to drop.
"""

import hashlib
from typing import Final, final

SCRIPTS_MARK: Final = b"trivet-scripts"
FLUSH: Final = SCRIPTS_MARK + b"F"
# Approximate memory of a script besides its text.
SCRIPT_BYTES: Final = 100
EVICTABLE_MAX: Final = 500
# The texts of evictable scripts take at most this part of lua-memory-limit. Compiled, they can be 15 times as large.
EVICTABLE_PART: Final = 32

_LOADED: Final = SCRIPTS_MARK + b"L"
_EVALUATED: Final = SCRIPTS_MARK + b"E"
_DROP: Final = SCRIPTS_MARK + b"D"
_REST_AT: Final[int] = len(FLUSH)
_SIZE_BYTES: Final = 8


def addition(text: bytes, is_evictable: bool) -> bytes:
    """Return the change that adds a script."""
    return (_EVALUATED if is_evictable else _LOADED) + text


@final
class SharedScripts:
    """The texts by their SHA-1, in lower case."""

    def __init__(self) -> None:
        self.size_bytes: int = 0
        # What has happened on a primary while its stream could not grow: SCRIPT FLUSH, and then SCRIPT LOAD of these.
        self.is_flush_unsent: bool = False
        self.unsent: dict[bytes, bytes] = {}
        self._loaded: dict[bytes, bytes] = {}
        # The least recently used one comes first.
        self._evictable: dict[bytes, bytes] = {}
        self._evictable_bytes: int = 0

    def __len__(self) -> int:
        return len(self._loaded) + len(self._evictable)

    def find(self, sha: bytes) -> bytes | None:
        """Return the text for a SHA-1 in any case, or None."""
        sha = sha.lower()
        return self._loaded.get(sha, self._evictable.get(sha))

    def is_loaded(self, sha: bytes) -> bool:
        return sha in self._loaded

    def use(self, sha: bytes, is_evictable: bool) -> bool:
        """Note that a script is in use. Return False if it must be added: it is missing, or must not be evictable."""
        if sha in self._loaded:
            return True
        if not is_evictable or sha not in self._evictable:
            return False
        self._evictable[sha] = self._evictable.pop(sha)
        return True

    def shas(self) -> list[bytes]:
        return [*self._loaded, *self._evictable]

    def next_drop(self, memory_limit_bytes: int) -> bytes | None:
        """Return the change that drops a script, if the evictable ones are too many or too large. The latest stays."""
        count = len(self._evictable)
        if count > EVICTABLE_MAX or (count > 1 and self._evictable_bytes > memory_limit_bytes // EVICTABLE_PART):
            return _DROP + next(iter(self._evictable))
        return None

    def apply(self, change: bytes) -> None:
        """Apply a change. Ignore one of an unknown kind."""
        kind, rest = change[:_REST_AT], change[_REST_AT:]
        if kind == FLUSH:
            self.clear()
        elif kind == _DROP:
            self._drop(rest)
        elif kind in (_LOADED, _EVALUATED):
            self._add(rest, kind == _EVALUATED)

    def clear(self) -> None:
        self._loaded, self._evictable, self.unsent = {}, {}, {}
        self.size_bytes = self._evictable_bytes = 0

    def changes(self) -> list[bytes]:
        """Return the changes that create all scripts."""
        loaded = [addition(text, False) for text in [*self._loaded.values(), *self.unsent.values()]]
        return loaded + [addition(text, True) for text in self._evictable.values()]

    def encode(self) -> bytes:
        """Return the aux field of a snapshot; empty if there are no scripts."""
        return b"".join([len(change).to_bytes(_SIZE_BYTES, "little") + change for change in self.changes()])

    def load(self, field: bytes) -> None:
        """Replace all scripts by those of a snapshot."""
        self.clear()
        position = 0
        while position < len(field):
            begin = position + _SIZE_BYTES
            position = begin + int.from_bytes(field[position:begin], "little")
            if position <= len(field):
                self.apply(field[begin:position])

    def _add(self, text: bytes, is_evictable: bool) -> None:
        sha = hashlib.sha1(text).hexdigest().encode()
        if sha in self._loaded:
            return
        self._drop(sha)
        self.size_bytes += len(text) + SCRIPT_BYTES
        if not is_evictable:
            self._loaded[sha] = text
            return
        self._evictable[sha] = text
        self._evictable_bytes += len(text) + SCRIPT_BYTES
        # A primary never drops the scripts that it has lost by a SCRIPT FLUSH while it was a replica.
        if len(self._evictable) > 2 * EVICTABLE_MAX:
            self._drop(next(iter(self._evictable)))

    def _drop(self, sha: bytes) -> None:
        text = self._evictable.pop(sha, None)
        if text is not None:
            self.size_bytes -= len(text) + SCRIPT_BYTES
            self._evictable_bytes -= len(text) + SCRIPT_BYTES
