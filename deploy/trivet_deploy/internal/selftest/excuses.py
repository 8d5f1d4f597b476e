"""What a check may overlook. Each reason has its number in the manual, and a test compares the two.

An excuse is granted for one event, such as a promotion. It covers only some nodes of the shard in which that happened,
some slots and a span of time. So a loss elsewhere, or at another time, still fails the run.
"""

from collections import Counter
from collections.abc import Hashable
from enum import Enum

import attrs


class Reason(Enum):
    """The value is the number and the name in docs/durability.md, or from 4 on in docs/specification/losses.md."""

    LAG = 1, "The replica lags"
    REPLACED = 2, "The primary is cut off"
    UNSAVED = 3, "No disk has the write"
    LOST_DISK = 4, "The only copy is lost"
    FORCED = 5, "An operator forces a failover"
    OLDER_PRIMARY = 6, "A primary returns with older data"
    UNHEARD = 7, "A promotion goes unheard"
    RETURNED = 8, "A replaced primary restarts"
    UNKNOWN_REPLICA = 9, "A sentinel does not know the best replica"
    EMPTY_PRIMARY = 10, "A primary restarts empty"
    KEY_MOVE = 11, "A failover interrupts a move by keys"
    OPEN_IMPORT = 12, "A successor inherits an import"
    SHARED_EPOCH = 13, "Two primaries share an epoch"

    def __str__(self) -> str:
        return "{}. {}".format(*self.value)


@attrs.define
class Excuse:
    """`nodes` are names, and `slots` are bits. `end_ms` grows while the cause lasts."""

    reason: Reason
    nodes: frozenset[str]
    slots: int
    start_ms: float
    end_ms: float

    def covers(self, node: str, slots: int, time_ms: float) -> bool:
        return node in self.nodes and slots & ~self.slots == 0 and self.start_ms <= time_ms <= self.end_ms


class Excuses:
    def __init__(self) -> None:
        self.granted: list[Excuse] = []
        self._used: dict[Hashable, Reason] = {}

    def grant(self, excuse: Excuse) -> Excuse:
        self.granted.append(excuse)
        return excuse

    def find(self, node: str, slots: int, time_ms: float, reasons: frozenset[Reason]) -> Excuse | None:
        """Return the first excuse with one of the reasons for what a node has done with some slots at a time."""
        found = (each for each in self.granted if each.reason in reasons and each.covers(node, slots, time_ms))
        return next(found, None)

    def count(self, case: Hashable, excuse: Excuse) -> None:
        """Note that an excuse was needed, for example for a lost write. Each case counts once."""
        self._used[case] = excuse.reason

    def counts(self) -> Counter[Reason]:
        return Counter(self._used.values())
