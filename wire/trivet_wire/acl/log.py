"""ACL LOG: refused commands and logins, the latest first."""

from collections import deque
from typing import Final

import attrs

_GROUPING_MS: Final = 60_000
_COMPARED: Final = 10


@attrs.define
class LogEntry:
    """Equal refusals within a minute share an entry. `object` is the command, key or channel; of a login, AUTH."""

    reason: str
    context: str
    object: bytes
    user: bytes
    time_ms: int
    client_info: bytes
    count: int = 1
    # AclLog.add() sets these two. `time_ms` is that of the latest refusal, and `created_ms` that of the first.
    id: int = 0
    created_ms: int = 0

    def is_like(self, other: "LogEntry") -> bool:
        mine = (self.reason, self.context, self.object, self.user)
        return mine == (other.reason, other.context, other.object, other.user) and (
            abs(self.time_ms - other.time_ms) <= _GROUPING_MS
        )


class AclLog:
    """The latest refusals, at most `size` (acllog-max-len)."""

    def __init__(self, size: int = 128) -> None:
        self.size = size
        self._entries: deque[LogEntry] = deque()
        self._next_id = 0

    def add(self, entry: LogEntry) -> None:
        for index, known in enumerate(list(self._entries)[:_COMPARED]):
            if known.is_like(entry):
                del self._entries[index]
                entry.count += known.count
                entry.id, entry.created_ms = known.id, known.created_ms
                break
        else:
            entry.id, entry.created_ms = self._next_id, entry.time_ms
            self._next_id += 1
        self._entries.appendleft(entry)
        while len(self._entries) > self.size:
            self._entries.pop()

    def latest(self, count: int) -> list[LogEntry]:
        return list(self._entries)[: max(count, 0)]

    def clear(self) -> None:
        self._entries.clear()
