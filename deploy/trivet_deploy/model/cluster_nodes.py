"""A cluster as one of its nodes sees it: members, roles and slots."""

import re
from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import Final

import attrs

from trivet_wire.addresses import Address, parse_address
from trivet_wire.cluster_shards import Shard
from trivet_wire.slots import SLOT_COUNT

_SHOWN_RANGES: Final = 3


@attrs.frozen
class NodeView:
    """One node as another node sees it. `primary_id` is empty for a primary.

    Of two claims on a slot, the one with the greater `epoch` is newer. `slots` are ranges such as `0-99`. In a node's
    view of itself, `[93->-ID]` is a slot that migrates to another node, and `[93-<-ID]` one that it imports.
    """

    id: str
    address: Address
    bus_port: int
    flags: frozenset[str]
    primary_id: str
    epoch: int
    slots: tuple[str, ...]
    # Whether the link to it is open, and it has answered since the start of the viewing node.
    is_connected: bool = attrs.field(default=True, eq=False)
    # The Unix time of the oldest PING that it has not answered, or 0.
    ping_sent_ms: int = attrs.field(default=0, eq=False)

    @property
    def name(self) -> str:
        """The address for messages; the beginning of the ID if another node has taken the address."""
        return str(self.address) if self.address.port else self.id[:8]

    @property
    def is_myself(self) -> bool:
        return "myself" in self.flags

    @property
    def is_replica(self) -> bool:
        return "slave" in self.flags

    @property
    def is_member(self) -> bool:
        """False while the node joins, and after another node has taken its address."""
        return self.flags.isdisjoint(("noaddr", "handshake"))

    @property
    def is_usable(self) -> bool:
        return self.is_member and "fail" not in self.flags

    @cached_property
    def ranges(self) -> tuple[tuple[int, int], ...]:
        """The first and the last slot of each range that the node owns."""
        bounds = [text.split("-") for text in self.slots if not text.startswith("[")]
        return tuple((int(each[0]), int(each[-1])) for each in bounds)

    def owned_slots(self) -> list[int]:
        return [slot for first, last in self.ranges for slot in range(first, last + 1)]

    def open_slots(self) -> dict[int, str]:
        """Return the slots that migrate from this node, with the target's ID, and those that it imports, with ""."""
        entries = [text.strip("[]").split("-", 2) for text in self.slots if text.startswith("[")]
        return {int(slot): node_id if arrow == ">" else "" for slot, arrow, node_id in entries}


def own_view(nodes: Iterable[NodeView]) -> NodeView:
    """Return the node that was asked, from the nodes that it knows."""
    return next(node for node in nodes if node.is_myself)


def parse_nodes(reply: bytes, asked: Address) -> list[NodeView]:
    """Parse the reply of the node at `asked` to CLUSTER NODES."""
    return [parse_line(line, asked) for line in reply.decode().splitlines()]


def announced_names(reply: bytes, asked: Address) -> dict[Address, str]:
    """Return the `cluster-announce-hostname` of each node that has one, from a reply to CLUSTER NODES."""
    found = re.findall(r"^\w+ (\S+)@\d+,([^\s,]+)", reply.decode(), re.MULTILINE)
    return {parse_address(address, default_host=asked.host): name for address, name in found}


def parse_line(line: str, asked: Address) -> NodeView:
    """Parse one line that the node at `asked` sent. An empty host in it stands for that node's host."""
    node_id, addresses, flags, primary_id, ping_sent, pong_received, epoch, link_state, *slots = line.split()
    # This is host:port@bus-port, and in Redis 7 can have `,hostname` behind it.
    address, _, bus_port = addresses.partition(",")[0].partition("@")
    return NodeView(
        id=node_id,
        address=parse_address(address, default_host=asked.host),
        bus_port=int(bus_port or 0),
        flags=frozenset(flags.split(",")),
        primary_id="" if primary_id == "-" else primary_id,
        epoch=int(epoch),
        slots=tuple(slots),
        is_connected=link_state == "connected" and pong_received != "0",
        ping_sent_ms=int(ping_sent),
    )


def views_of_shards(shards: Iterable[Shard], *, tells_loading: bool = False) -> list[NodeView]:
    """Return the nodes in a reply to CLUSTER SHARDS, which has no epochs, bus ports and open slots.

    Only this reply tells to which shard a failed primary has belonged. Its `primary_id` is that of its successor.
    With `tells_loading`, a node that is listed as loading has the flag `loading`.
    """
    views = []
    for shard in shards:
        primary = shard.primary
        slots = tuple(f"{first}-{last}" for first, last in shard.slots)
        for node in shard.nodes:
            states = ["fail"] * node.has_failed + ["loading"] * (tells_loading and node.health == "loading")
            flags = frozenset(["master" if node.is_primary else "slave", *states])
            followed = "" if primary is None or node is primary else primary.id
            views.append(NodeView(node.id, node.endpoint, 0, flags, followed, 0, slots if node is primary else ()))
    return views


def roles(known: Iterable[NodeView]) -> frozenset[object]:
    """Return what the views of all nodes have in common once a cluster has settled."""
    return frozenset((node.id, node.is_replica, node.primary_id, node.ranges) for node in known if node.is_member)


def owner_of(slot: int, known: Iterable[NodeView]) -> NodeView | None:
    return next((node for node in known if any(first <= slot <= last for first, last in node.ranges)), None)


def slot_owners(known: Iterable[NodeView]) -> list[str]:
    """Return the ID of each slot's owner, or an empty text for a slot that has none."""
    owners = [""] * SLOT_COUNT
    for node in known:
        for first, last in node.ranges:
            owners[first : last + 1] = [node.id] * (last + 1 - first)
    return owners


def parse_ranges(texts: Iterable[str]) -> list[int]:
    """Return the numbers in ranges such as `0-99` or `5`."""
    bounds = [text.partition("-") for text in texts]
    return [number for first, _, last in bounds for number in range(int(first), int(last or first) + 1)]


def ranges_of(slots: Sequence[int]) -> list[tuple[int, int]]:
    """Return ascending slots as ranges, each with its first and last slot."""
    ranges: list[tuple[int, int]] = []
    for slot in slots:
        if ranges and ranges[-1][1] == slot - 1:
            ranges[-1] = (ranges[-1][0], slot)
        else:
            ranges.append((slot, slot))
    return ranges


def range_texts(slots: Sequence[int]) -> list[str]:
    """Return ascending slots as texts, such as `0-99` or `5`."""
    return [f"{first}-{last}" if last > first else str(first) for first, last in ranges_of(slots)]


def slots_text(slots: Sequence[int]) -> str:
    """Return ascending slots as one short text."""
    ranges = range_texts(slots)
    further = len(ranges) - _SHOWN_RANGES
    return ", ".join(ranges[:_SHOWN_RANGES]) + (f" and {further} more ranges" if further > 0 else "")
