"""Decides which nodes a scan of a cluster must still visit, so that it misses no key while slots move.

A pass is a whole SCAN of one node. With each step the node also says which slots it holds. A slot is done after a pass
in which the node has owned it all the time, and has moved none of its keys away. If the node is moving keys, each key
was either seen or is on the target now. So a later pass of the target completes the slot. Any other slot starts again.
"""

import re
from functools import lru_cache
from typing import Final

from attrs import field, frozen

from trivet_client.slots import SLOT_COUNT
from trivet_client.topology import Topology
from trivet_wire.addresses import Address, parse_address

_MYSELF: Final = re.compile(r"^\S+ \S+ \S*myself\S* \S+ \S+ \S+ (\d+) \S+(.*)$", re.MULTILINE)


@frozen
class Holdings:
    """The slots of one node. `migrating` has the target of each slot whose keys are leaving."""

    owned: frozenset[int]
    importing: frozenset[int] = frozenset()
    migrating: dict[int, Address] = field(factory=dict)
    epoch: int = 0


def holdings_from_nodes(reply: bytes, asked: Address) -> Holdings | None:
    """Return what the reply to CLUSTER NODES says about the node itself, or None if it says nothing."""
    text = reply.decode(errors="replace")
    myself = _MYSELF.search(text)
    if myself is None:
        return None
    epoch, slots = myself.groups()
    migrating = {}
    for slot, target_id in re.findall(r"\[(\d+)->-(\w+)\]", slots):
        target = re.search(rf"^{target_id} ([^@ ]*:\d+)", text, re.MULTILINE)
        if target is not None:
            migrating[int(slot)] = parse_address(target[1], asked.host)
    importing = frozenset(map(int, re.findall(r"\[(\d+)-<-", slots)))
    return Holdings(_parse_ranges(slots.partition("[")[0]), importing, migrating, int(epoch))


def holdings_from_topology(topology: Topology, address: Address) -> Holdings:
    owners = enumerate(topology.owners)
    return Holdings(frozenset(slot for slot, shard in owners if shard is not None and shard.primary == address))


@lru_cache(maxsize=2)
def _parse_ranges(text: str) -> frozenset[int]:
    bounds = [each.split("-") for each in text.split()]
    return frozenset(slot for each in bounds for slot in range(int(each[0]), int(each[-1]) + 1))


class ScanPlan:
    """The state of one scan. With `only_slot`, it needs no other slot."""

    def __init__(self, only_slot: int | None = None) -> None:
        # Slots that need a pass of their owner, and slots that only need a pass of the target of their migration.
        self._unscanned = set(range(SLOT_COUNT)) if only_slot is None else {only_slot}
        self._forwarded: dict[int, Address] = {}
        # The slots that the current pass can still complete.
        self.covered: set[int] = set()
        self._arriving: set[int] = set()
        self._has_started = False
        self._holdings: Holdings | None = None

    @property
    def is_done(self) -> bool:
        return not self._unscanned and not self._forwarded

    def start_pass(self, topology: Topology) -> int | Address:
        """Return the node to scan: its address as other nodes name it, or a slot that it owns."""
        if not self._has_started and not topology.failed:
            # Slots that were never assigned have no keys. Those of a failed node can look the same.
            self._unscanned = {slot for slot in self._unscanned if topology.owners[slot] is not None} or self._unscanned
        self._has_started, self._holdings = True, None
        target = next(iter(self._forwarded.values()), None)
        self._arriving = {slot for slot, address in self._forwarded.items() if address == target}
        # If the pass does not complete these slots, they start again.
        self._unscanned |= self._arriving
        self._forwarded = {slot: address for slot, address in self._forwarded.items() if address != target}
        return min(self._unscanned) if target is None else target

    def observe(self, holdings: Holdings) -> None:
        before, self._holdings = self._holdings, holdings
        if before is None:
            self.covered = set(self._unscanned)
        elif before.epoch != holdings.epoch and holdings.owned <= before.owned:
            # The node has claimed a slot, but has no new one. So a slot may have left and returned between two steps.
            self.covered.clear()
        elif before.owned is holdings.owned and before.importing == holdings.importing:
            return
        self.covered &= holdings.owned | (holdings.importing & self._arriving)

    def end_pass(self) -> None:
        assert self._holdings is not None
        self._unscanned -= self.covered
        self._forwarded |= {slot: target for slot, target in self._holdings.migrating.items() if slot in self.covered}
