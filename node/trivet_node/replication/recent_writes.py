"""Which keys the unconfirmed writes of a synchronous primary have changed. A read of other keys need not wait for them.

The bursts that write have numbers, and a table has the number of the last burst that has changed a key of each hash
slot. A burst is confirmed when this node and all members have stored the offset at which it has ended. A write whose
keys nobody names, such as FLUSHALL, counts for all keys. So a forgotten name only makes reads wait.
"""

from collections import deque
from typing import final

from librt.vecs import vec
from mypy_extensions import i64

from trivet_wire.slots import SLOT_COUNT, key_slot


@final
class RecentWrites:
    def __init__(self) -> None:
        self.is_on: bool = False
        self.has_unconfirmed: bool = False
        # The number of the present burst, and of the last ones that have written, have named no keys, are confirmed.
        self._burst: i64 = 1
        self._written: i64 = 0
        self._unnamed: i64 = 0
        self._confirmed: i64 = 0
        self._by_slot: vec[i64] = vec[i64]()
        # The number and the final offset of each burst that has ended, and is unconfirmed.
        self._ends: deque[tuple[int, int]] = deque()

    def restart(self) -> None:
        """Take all keys for changed: the members may lack what this node had before it began to serve."""
        if len(self._by_slot) == 0:
            self._by_slot = vec[i64]([0] * SLOT_COUNT)
        self.is_on = True
        self._ends.clear()
        self.note(None)

    def switch_off(self) -> None:
        self.is_on = self.has_unconfirmed = False

    def note(self, keys: list[bytes] | None) -> None:
        """Record a write of the present burst. None: it may have changed any key."""
        if not self.is_on:
            return
        self.has_unconfirmed = True
        self._written = self._burst
        if keys is None:
            self._unnamed = self._burst
        else:
            for key in keys:
                self._by_slot[key_slot(key)] = self._burst

    def end_burst(self, offset: int) -> None:
        """Call this when the stream has all noted writes, and ends at `offset`."""
        if self._written == self._burst:
            self._ends.append((int(self._burst), offset))
            self._burst += 1

    def confirm(self, offset: int) -> None:
        while self._ends and self._ends[0][1] <= offset:
            self._confirmed = self._ends.popleft()[0]
        self.has_unconfirmed = self.is_on and self._written > self._confirmed

    def may_have_changed(self, keys: list[bytes]) -> bool:
        """Return whether an unconfirmed write may have changed one of these keys."""
        for key in keys:
            if self._by_slot[key_slot(key)] > self._confirmed:
                return True
        return self._unnamed > self._confirmed
