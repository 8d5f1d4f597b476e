"""Which keys the writes have changed that are not stored yet. A read of other keys need not wait for them.

The bursts that write have numbers, and a table has the number of the last burst that has changed each key. A burst is
confirmed when this node and all members have stored its end. A write whose keys nobody names, such as FLUSHALL, counts
for all keys. So a forgotten name only makes reads wait.
"""

from collections import deque
from typing import final

from mypy_extensions import i64


@final
class RecentWrites:
    def __init__(self) -> None:
        self.is_on: bool = False
        self.has_unconfirmed: bool = False
        # The number of the present burst, and of the last ones that have written, have named no keys, are confirmed.
        self._burst: int = 1
        self._written: int = 0
        self._unnamed: int = 0
        self._confirmed: int = 0
        # The table has two parts. The older one is dropped when its last burst is confirmed.
        self._newer: dict[bytes, int] = {}
        self._older: dict[bytes, int] = {}
        self._older_end: int = 0
        # For each burst that has ended and is unconfirmed: its number, its final offset, its write to the file.
        self._ends: deque[tuple[int, int, int]] = deque()

    def switch(self, is_on: bool) -> None:
        self.is_on = is_on
        if not is_on:
            self.has_unconfirmed = False
            self._ends.clear()
            self._newer, self._older = {}, {}
            self._confirmed = self._burst
            self._burst += 1

    def note(self, keys: list[bytes] | None) -> None:
        """Record a write of the present burst. Without keys, it may have changed any key."""
        if not self.is_on:
            return
        self.has_unconfirmed = True
        self._written = self._burst
        if not keys:
            self._unnamed = self._burst
        else:
            for key in keys:
                self._newer[key] = self._burst

    def end_burst(self, offset: int, write: i64) -> None:
        """Call this when the stream and the file's buffer have all noted writes."""
        if self._written == self._burst:
            self._ends.append((self._burst, offset, int(write)))
            self._burst += 1

    def confirm(self, offset: int, write: i64) -> None:
        """Record that the members have stored `offset`, and that this node has stored `write`."""
        while self._ends and self._ends[0][1] <= offset and self._ends[0][2] <= int(write):
            self._confirmed = self._ends.popleft()[0]
        self.has_unconfirmed = self._written > self._confirmed
        if self._confirmed >= self._older_end:
            self._older = self._newer if self.has_unconfirmed else {}
            self._newer, self._older_end = {}, self._written

    def may_have_changed(self, keys: list[bytes]) -> bool:
        """Return whether an unconfirmed write may have changed one of these keys."""
        for key in keys:
            if (self._newer.get(key, 0) or self._older.get(key, 0)) > self._confirmed:
                return True
        return self._unnamed > self._confirmed
