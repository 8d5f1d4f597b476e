"""What has become of each key of a restore with `--missing`, over all its attempts. No I/O.

After a failover or a lost reply, keys are sent again, and the target refuses those that the restore itself has written.
So a refusal alone does not tell that the target had a key before. A key with an answer is sent again only if its
primary may have lost it, because an application can have deleted it since. To remember the earlier replies in little
memory, a key is noted as its hash, which only needs to be unique within a batch.
"""

from array import array
from collections import Counter, defaultdict
from collections.abc import Mapping
from enum import IntEnum, auto
from operator import itemgetter
from typing import Final

from trivet_node.persistence.rdb_reader import Record

_NAMES_MAX: Final = 100
_NAME: Final = itemgetter(0, 1)


class State(IntEnum):
    UNSENT = auto()
    # Either the restore has written it, or the target had it.
    UNANSWERED = auto()
    WRITTEN = auto()
    KEPT = auto()
    # Kept, with another value than that of the files.
    DIFFERENT = auto()
    # Written, but a later attempt has found another value. A failover may have lost the write.
    CHANGED = auto()


# What an event does to the state of a key. Other states stay.
Event = Mapping[State, State]
ACCEPTED: Final[Event] = dict.fromkeys(State, State.WRITTEN)
REFUSED: Final[Event] = {State.UNSENT: State.KEPT}
REPLY_LOST: Final[Event] = {State.UNSENT: State.UNANSWERED}
DIFFERS: Final[Event] = {State.KEPT: State.DIFFERENT, State.UNANSWERED: State.DIFFERENT, State.WRITTEN: State.CHANGED}


class Outcomes:
    """`differing` has the databases and the names of the first keys that differ."""

    def __init__(self) -> None:
        self.counts: Counter[State] = Counter()
        self.differing: set[tuple[int, bytes]] = set()
        # For each batch, oldest first: the slots of a primary, a state, and the keys that have got that state.
        self._notes: defaultdict[int, list[tuple[int, State, array[int]]]] = defaultdict(list)
        # The slots of primaries that may have lost acknowledged writes.
        self.doubted_slots = 0

    def sort_out(self, batch: int, slots: int, records: list[Record]) -> tuple[list[Record], list[Record]]:
        """Return the keys of a batch that must be written, and those that the target has kept, to compare them."""
        states: dict[int, State] = {}
        for earlier_slots, state, hashes in self._notes[batch]:
            if earlier_slots & slots:
                states |= dict.fromkeys(hashes, State.UNANSWERED if earlier_slots & self.doubted_slots else state)
        if not states:
            return records, []
        found = [(record, states.get(hash(_NAME(record)), State.UNANSWERED)) for record in records]
        unanswered = [record for record, state in found if state is State.UNANSWERED]
        return unanswered, [record for record, state in found if state is State.KEPT]

    def note(self, event: Event, batch: int, slots: int, records: list[Record]) -> None:
        """Note an event for some keys of a batch, at the primary that has `slots`."""
        rest = set(map(hash, map(_NAME, records)))
        groups = []
        for earlier_slots, state, hashes in reversed(self._notes[batch]):
            if rest and earlier_slots & slots:
                found = rest.intersection(hashes)
                groups.append((state, found))
                rest -= found
        self.counts[State.UNSENT] += len(rest)
        for before, keys in [*groups, (State.UNSENT, rest)]:
            if keys and (after := event.get(before, before)) is not before:
                self._notes[batch].append((slots, after, array("q", keys)))
                self.counts[before] -= len(keys)
                self.counts[after] += len(keys)
                if before in (State.DIFFERENT, State.CHANGED):
                    self.differing.difference_update(map(_NAME, records))
        if event is DIFFERS:
            self.differing.update(map(_NAME, records[: _NAMES_MAX - len(self.differing)]))
