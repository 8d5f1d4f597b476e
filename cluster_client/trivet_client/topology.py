"""The topology: an immutable map from slots to shards, made of CLUSTER SHARDS or CLUSTER SLOTS.

A failed primary stays in the map until another node serves its slots. `failed` contains its address, so that callers
wait for the next topology and do not try to connect. A primary that has lost its address counts as failed, at NOWHERE.
Without it, its slots would seem unassigned, and DBSIZE or a scan would silently leave them out.
(Redis commands CLUSTER SHARDS, CLUSTER SLOTS; Redis Cluster specification, "MOVED Redirection".)
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cached_property, lru_cache
from itertools import compress
from operator import is_not
from typing import Final

from attrs import field, frozen

from trivet_client.slots import SLOT_COUNT
from trivet_wire.addresses import Address
from trivet_wire.cluster_shards import Shard as ListedShard
from trivet_wire.cluster_shards import readable_entries, slot_range
from trivet_wire.reply_reader import Reply

NOWHERE: Final = Address("", 0)


@frozen
class Shard:
    """One primary and its replicas."""

    primary: Address
    # The replicas that are up.
    replicas: tuple[Address, ...] = ()
    # The replicas that a sentinel cannot reach while it also lacks a majority of the sentinels. The other sentinels
    # may promote one of them.
    cut_off: tuple[Address, ...] = ()


@frozen
class Topology:
    """The map from slots to shards."""

    # For each slot, the shard that serves it, or None.
    owners: tuple[Shard | None, ...] = field(repr=False, eq=False)
    # The nodes that count as failed. A failed primary stays in the map until another node serves its slots. If it has
    # lost its address to a new node, its host is empty and its port is 0.
    failed: frozenset[Address] = frozenset()
    # (first slot, owner) of each range of slots with one owner. Two topologies compare these, for speed.
    ranges: tuple[tuple[int, Shard | None], ...] = field(init=False)

    @ranges.default
    def _ranges(self) -> tuple[tuple[int, Shard | None], ...]:
        owners = self.owners
        first_slots = compress(range(len(owners)), map(is_not, owners, (object(), *owners)))
        return tuple((slot, owners[slot]) for slot in first_slots)

    @cached_property
    def shards(self) -> tuple[Shard, ...]:
        """The shards that serve at least one slot, in the order of their slots."""
        return tuple(dict.fromkeys(shard for _, shard in self.ranges if shard is not None))

    @cached_property
    def primaries(self) -> tuple[Address, ...]:
        """The primaries that serve at least one slot, in the order of their slots."""
        return tuple(dict.fromkeys(shard.primary for shard in self.shards))

    @cached_property
    def addresses(self) -> frozenset[Address]:
        """All nodes of the map."""
        return frozenset(address for shard in self.shards for address in (shard.primary, *shard.replicas))

    def moved(self, slot: int, address: Address) -> "Topology":
        """Return the topology after a MOVED error: the primary at `address` serves `slot`."""
        return self.with_moves({slot: address})

    def with_moves(self, primaries: Mapping[int, Address]) -> "Topology":
        """Return the topology in which these slots have these primaries."""
        addresses = set(primaries.values())
        shards = {address: Shard(address) for address in addresses} | {shard.primary: shard for shard in self.shards}
        owners = list(self.owners)
        for slot, address in primaries.items():
            owners[slot] = shards[address]
        return Topology(tuple(owners), self.failed - addresses)

    def remapped(self, remap: Callable[[Address], Address]) -> "Topology":
        """Return the topology with `remap(address)` in the place of each address."""
        new = {each: each if each == NOWHERE else remap(each) for each in sorted(self.addresses | self.failed)}
        owners: list[Shard | None] = []
        for (first, shard), (end, _) in zip(self.ranges, [*self.ranges[1:], (SLOT_COUNT, None)], strict=True):
            owners += [shard and Shard(new[shard.primary], tuple(new[each] for each in shard.replicas))] * (end - first)
        return Topology(tuple(owners), frozenset(new[each] for each in self.failed))


EMPTY: Final = Topology((None,) * SLOT_COUNT)


def first_slots(topology: Topology) -> dict[Shard, int]:
    """Return the lowest slot of each shard."""
    return {shard: slot for slot, shard in reversed(topology.ranges) if shard is not None}


def single_shard(primary: Address, replicas: Iterable[Address] = (), cut_off: Iterable[Address] = ()) -> Topology:
    """Return the topology of servers outside cluster mode: one primary serves all slots."""
    return _of_one_shard(Shard(primary, tuple(replicas), tuple(cut_off)))


@lru_cache(maxsize=8)
def _of_one_shard(shard: Shard) -> Topology:
    return Topology((shard,) * SLOT_COUNT)


class NoSlots(ValueError):
    """The node knows no slot that is served: it has not joined the cluster, or has been reset."""


@frozen
class Member:
    """A node of a shard that serves slots. Unlike a topology, the members include replicas that load or have failed."""

    id: str
    address: Address


def topology_from_shards(shards: Sequence[ListedShard]) -> Topology:
    """Return the topology in a parsed reply to CLUSTER SHARDS. Raises NoSlots."""
    owners: list[Shard | None] = [None] * SLOT_COUNT
    for shard in shards:
        replicas = tuple(sorted(node.endpoint for node in shard.nodes if node.is_online and not node.is_primary))
        owner = Shard(NOWHERE if shard.primary is None else shard.primary.endpoint, replicas)
        for first, last in shard.slots:
            owners[first : last + 1] = [owner] * (last + 1 - first)
    return _topology(owners, _failed(shards))


def members_from_shards(shards: Sequence[ListedShard]) -> list[Member]:
    return [Member(node.id, node.endpoint) for shard in shards if shard.slots for node in shard.nodes]


def may_hide_slots(shards: Sequence[ListedShard]) -> bool:
    """After a failover, Redis 7.2.4 lists a shard with the slots of its former primary, which has none."""
    listed = sum(last + 1 - first for shard in shards for first, last in shard.slots)
    return listed < SLOT_COUNT and any(shard.primary is not None and not shard.slots for shard in shards)


def _failed(shards: Sequence[ListedShard]) -> set[Address]:
    failed = {node.endpoint for shard in shards for node in shard.nodes if node.has_failed}
    # The cluster can still list a failed node at the address that its successor has now.
    return failed - {node.endpoint for shard in shards if shard.slots for node in shard.nodes if node.is_online}


def topology_from_slots(reply: Reply, asked: Address, shards: Sequence[ListedShard] = ()) -> Topology:
    """Return the topology in a reply to CLUSTER SLOTS from the node at `asked`. Raises NoSlots.

    Only the `shards` of CLUSTER SHARDS can tell which nodes have failed.
    """
    owners: list[Shard | None] = [None] * SLOT_COUNT
    for (first, last), (primary, *replicas) in _ranges_with_members(reply, asked):
        owner = Shard(primary.address, tuple(sorted({replica.address for replica in replicas} - {NOWHERE})))
        owners[first : last + 1] = [owner] * (last + 1 - first)
    return _topology(owners, _failed(shards))


def members_from_slots(reply: Reply, asked: Address) -> list[Member]:
    return [member for _, members in _ranges_with_members(reply, asked) for member in members]


def _ranges_with_members(reply: Reply, asked: Address) -> list[tuple[tuple[int, int], list[Member]]]:
    """Return the readable rows of CLUSTER SLOTS. The primary is the first of the members."""

    def member(node: Reply) -> Member:
        host, port, *further = node
        # A node that does not know its own host has the host that we asked.
        address = Address((host or b"").decode().strip("?") or asked.host, int(port)) if port else NOWHERE
        # Some proxies send no IDs.
        return Member(further[0].decode() if further and further[0] else str(address), address)

    return readable_entries(
        lambda row: (slot_range(row[:2]), [member(row[2]), *readable_entries(member, row[3:])]), reply
    )


def _topology(owners: list[Shard | None], failed: set[Address]) -> Topology:
    if not any(owners):
        raise NoSlots("the node knows of no served slot")
    topology = Topology(tuple(owners), frozenset(failed))
    return Topology(topology.owners, topology.failed | {NOWHERE}) if NOWHERE in topology.primaries else topology
