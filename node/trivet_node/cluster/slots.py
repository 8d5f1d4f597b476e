"""Sets of hash slots, and the table of their owners.

A set of slots is an int whose bit n stands for slot n. Union, intersection and difference are then single operations
on 2 KB, without a loop over 16384 slots. As text a set is its ranges: `0-5460,5462`.
"""

from functools import lru_cache
from typing import Final, final

from trivet_node.cluster.nodes import MYSELF, ClusterNode
from trivet_wire.slots import SLOT_COUNT

# Every heartbeat contains the slots of its sender, and they seldom change.
_CACHED_TEXTS: Final = 256


def slot_ranges(slots: int) -> list[tuple[int, int]]:
    """Return the ranges (first, last) of a set, in ascending order."""
    lowest = slots & -slots
    if slots and slots & (slots + lowest) == 0:
        # Most sets are a single range.
        return [(lowest.bit_length() - 1, slots.bit_length() - 1)]
    # The binary digits, the lowest first. Searching a text is faster than shifting an int of 2 KB for each range.
    digits = f"{slots:b}"[::-1]
    ranges: list[tuple[int, int]] = []
    first = digits.find("1")
    while first >= 0:
        end = digits.find("0", first)
        if end < 0:
            end = len(digits)
        ranges.append((first, end - 1))
        first = digits.find("1", end)
    return ranges


def range_of_slots(first: int, last: int) -> int:
    """Return the set of the slots from `first` to `last`."""
    return ((1 << (last - first + 1)) - 1) << first


def slots_of_ranges(ranges: list[tuple[int, int]]) -> int:
    """Return the set of all slots in some ranges (first, last)."""
    slots = 0
    for first, last in ranges:
        slots |= range_of_slots(first, last)
    return slots


# Computed at import, because mypyc cannot compile an int literal of 2 KB.
ALL_SLOTS: Final[int] = range_of_slots(0, SLOT_COUNT - 1)


def slots_in(slots: int) -> list[int]:
    """Return the slots of a set, in ascending order."""
    return [slot for first, last in slot_ranges(slots) for slot in range(first, last + 1)]


def slot_flags(slots: int) -> bytes:
    """Return one byte for each slot: 1 if it is in the set, else 0."""
    flags = bytearray(SLOT_COUNT)
    for first, last in slot_ranges(slots):
        flags[first : last + 1] = b"\x01" * (last + 1 - first)
    return bytes(flags)


@lru_cache(maxsize=_CACHED_TEXTS)
def format_slots(slots: int, separator: str = ",") -> str:
    return separator.join([str(first) if first == last else f"{first}-{last}" for first, last in slot_ranges(slots)])


@lru_cache(maxsize=_CACHED_TEXTS)
def parse_slots(text: str) -> int:
    """Parse the output of format_slots(). Raises ValueError."""
    slots = 0
    for part in text.split(",") if text else []:
        slots |= parse_range(part)
    return slots


def parse_range(text: str) -> int:
    """Parse one slot or range, such as `5` or `0-5460`. Raises ValueError."""
    first_text, dash, last_text = text.partition("-")
    if first_text.isdecimal() and (last_text.isdecimal() or not dash):
        first = int(first_text)
        last = int(last_text) if dash else first
        if first <= last < SLOT_COUNT:
            return range_of_slots(first, last)
    raise ValueError(f"{text!r} is not a range of slots")


def slots_by_node(moves: dict[int, ClusterNode]) -> dict[str, int]:
    """Return the set of slots for the ID of each node."""
    slots: dict[str, int] = {}
    for slot, node in moves.items():
        slots[node.id] = slots.get(node.id, 0) | 1 << slot
    return slots


@final
class SlotTable:
    """The owner of each slot. The table also updates the `slots` of every node."""

    def __init__(self) -> None:
        self.owners: list[ClusterNode | None] = [None] * SLOT_COUNT
        self.assigned: int = 0
        # Slots whose owner no longer claims them. Any primary may claim them, and no UPDATE mentions them.
        self.unclaimed: int = 0
        # Slots that others have taken over from this node. It has deleted their keys, but older files have them still.
        # On a replica: slots that its shard has lost. It has their keys until its primary tells it to delete them.
        self.lost: int = 0
        # Slots that have had no owner since a primary of this node's shard became a replica.
        self.vacated: int = 0
        # The open slots of this node (open_slots.py): those that it exports, each with the node that gets it,
        # and those that it imports, each with the node that has had it.
        self.migrating: dict[int, ClusterNode] = {}
        self.importing: dict[int, ClusterNode] = {}
        # The slots whose last import has begun by a command to this primary, and not before its promotion or restart.
        self.own_imports: int = 0
        # Lost slots whose keys this primary keeps until it hears from their owner (reopened_imports.py).
        self.spared: int = 0
        # Incremented by every change, so that callers notice when their derived data is out of date.
        self.version: int = 0
        # See slot_ledger.py: the saved text, and the version of this table that it describes.
        self.ledger: str = ""
        self.ledger_version: int = -1
        # A ledger that is not saved yet: its text, the write of the append-only file that it waits for, and since when.
        self.next_ledger: str = ""
        self.next_ledger_write: int = 0
        self.next_ledger_ms: int = 0
        # The slots that targets may claim, by `migration@target`, and the last migrations to this shard.
        self.offers: dict[str, int] = {}
        self.imports: list[str] = []
        # The greatest epoch with which another shard claims slots that this one keeps.
        self.contested_epoch: int = -1
        # Migrating slots that their target claims already.
        self.claimed_by_target: int = 0
        # The slots about which this node asks all primaries, and since when (abandoned_slots.py).
        self.inquired: int = 0
        self.inquired_ms: int = 0

    def assign(self, slots: int, node: ClusterNode) -> None:
        """Make `node` the owner of `slots`, and take them from their present owners."""
        self.release(slots & self.assigned & ~node.slots)
        node.slots |= slots
        self.unclaimed &= ~slots
        self.vacated &= ~slots
        if node.flags & MYSELF != 0:
            self.spared &= ~slots
        self.assigned |= slots
        for first, last in slot_ranges(slots):
            self.owners[first : last + 1] = [node] * (last + 1 - first)
        self.version += 1

    def close_slots(self) -> None:
        """Forget that slots were moving."""
        self.migrating.clear()
        self.importing.clear()
        self.own_imports = self.spared = 0
        self.version += 1

    def forget_node(self, node: ClusterNode, heir: ClusterNode | None) -> None:
        """Remove the node's slots. Open slots move to or from `heir` in its place; without one, they are closed."""
        self.release(node.slots)
        for moves in (self.migrating, self.importing):
            for slot in [slot for slot, other in moves.items() if other is node]:
                if heir is None:
                    del moves[slot]
                else:
                    moves[slot] = heir
                self.version += 1

    def release(self, slots: int) -> None:
        """Remove the owner of each of `slots`."""
        released = slots & self.assigned
        for first, last in slot_ranges(released):
            for owner in set(self.owners[first : last + 1]):
                if owner is not None and owner.slots & released:
                    owner.slots &= ~released
            self.owners[first : last + 1] = [None] * (last + 1 - first)
        self.assigned &= ~released
        self.unclaimed &= ~released
        self.version += 1
