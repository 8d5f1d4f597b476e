"""Where a topology comes from: the nodes of a cluster, sentinels, or the user."""

from collections.abc import Generator
from typing import Final, Protocol

from attrs import field, frozen

from trivet_client.core.membership import Membership
from trivet_client.errors import AuthenticationError
from trivet_client.options import Options
from trivet_client.topology import (
    NOWHERE,
    Member,
    Topology,
    may_hide_slots,
    members_from_shards,
    members_from_slots,
    single_shard,
    topology_from_shards,
    topology_from_slots,
)
from trivet_wire.addresses import Address
from trivet_wire.cluster_shards import parse_shards, readable_entries
from trivet_wire.reply_parsing import as_dict
from trivet_wire.reply_reader import ErrorReply, Reply

_DOWN_FLAGS: Final = frozenset({b"s_down", b"o_down", b"disconnected"})
_PING_PERIOD_MS: Final = 1000


class NoAnswer(Exception):
    """The server replied, but without the information."""


@frozen
class Answer:
    """A topology. One with a lower epoch is older; 0 if the server does not tell."""

    topology: Topology
    epoch: int = 0
    # Empty outside a cluster.
    membership: Membership = field(factory=Membership)
    # The sentinels of the group, as far as the server tells.
    fallbacks: frozenset[Address] = frozenset()


# Yields requests for one server, and receives their replies. Raises NoAnswer or AuthenticationError.
Question = Generator[list[tuple[str, ...]], list[Reply], Answer]


class Source(Protocol):
    clustered: bool
    # Whether its topologies name the replicas.
    knows_replicas: bool
    refresh_every_s: float
    # The options for the servers that answer, if these are not the nodes.
    options: Options | None = None
    # That of the latest topology. It is kept here, so that it still holds after a fork or in another event loop.
    membership: Membership
    # Servers that the user has not named. They are asked last, because the client may be unable to reach them.
    fallbacks: frozenset[Address] = frozenset()

    def candidates(self, known: Topology) -> set[Address]:
        """Return the servers that can answer."""

    def question(self, address: Address, options: Options) -> Question:
        """Ask one of them. `options` are those of the client."""


class FixedSource(Source):
    """A single server, which is always the primary."""

    clustered = False
    knows_replicas = False
    refresh_every_s = 3600.0

    def __init__(self, address: Address) -> None:
        self.membership = Membership()
        self._address = address

    def candidates(self, known: Topology) -> set[Address]:
        return {self._address}

    def question(self, address: Address, options: Options) -> Question:
        yield from ()
        return Answer(single_shard(address))


class ClusterSource(Source):
    """A cluster. Any of its known nodes or of the user's startup nodes can answer."""

    clustered = True
    knows_replicas = True
    refresh_every_s = 15.0

    def __init__(self, startup_nodes: tuple[Address, ...]) -> None:
        self.membership = Membership(frozenset(startup_nodes))
        self._startup_nodes = startup_nodes

    def candidates(self, known: Topology) -> set[Address]:
        return {*self._startup_nodes, *self.membership.addresses, *known.addresses} - {NOWHERE}

    def question(self, address: Address, options: Options) -> Question:
        """Ask by CLUSTER SHARDS, which names failed nodes, and by CLUSTER SLOTS if that is refused or incomplete."""
        shards = None
        # SHARDS has two ports for a node, and a remapped address does not show which of them is for TLS.
        if options.tls is None or options.address_remap is None:
            (reply,) = yield [("CLUSTER", "SHARDS")]
            shards = None if isinstance(reply, ErrorReply) else parse_shards(reply, address)
        if shards is None or may_hide_slots(shards):
            (reply,) = yield [("CLUSTER", "SLOTS")]
            if not isinstance(reply, ErrorReply):
                topology = topology_from_slots(reply, address, shards or ())
                return _answer(topology, members_from_slots(reply, address), options)
            if shards is None:
                raise _refusal(reply)
        return _answer(topology_from_shards(shards), members_from_shards(shards), options)


def _answer(topology: Topology, members: list[Member], options: Options) -> Answer:
    primaries = set(topology.primaries)
    membership = Membership(
        addresses=frozenset(map(options.remap, {each.address for each in members} - topology.failed - {NOWHERE})),
        ids=frozenset(each.id for each in members),
        primary_ids=frozenset(each.id for each in members if each.address in primaries),
    )
    return Answer(topology if options.address_remap is None else topology.remapped(options.remap), 0, membership)


class SentinelSource(Source):
    """A group that sentinels watch. A former primary does not redirect, so the client asks often."""

    clustered = False
    knows_replicas = True
    refresh_every_s = 1.0

    def __init__(self, sentinels: tuple[Address, ...], name: str, options: Options) -> None:
        self.options = options
        self._sentinels = sentinels
        self._name = name
        self.membership = Membership()

    def candidates(self, known: Topology) -> set[Address]:
        return set(self._sentinels)

    def question(self, address: Address, options: Options) -> Question:
        """One of the first two requests is enough, if the user lacks the permission for the others."""
        subcommands = "MASTER", "GET-MASTER-ADDR-BY-NAME", "REPLICAS", "SENTINELS"
        state, primary, replicas, peers = yield [("SENTINEL", subcommand, self._name) for subcommand in subcommands]
        if primary is None:
            raise NoAnswer(f"it does not know {self._name!r}")
        if isinstance(state, ErrorReply) and isinstance(primary, ErrorReply):
            (groups,) = yield [("SENTINEL", "MASTERS")]
            if isinstance(groups, ErrorReply):
                raise _refusal(primary)
            state = next((group for group in map(as_dict, groups) if group[b"name"] == self._name.encode()), None)
            if state is None:
                raise NoAnswer(f"it does not know {self._name!r}")
        fields = {} if isinstance(state, ErrorReply) else as_dict(state)
        host, port = (fields[b"ip"], fields[b"port"]) if isinstance(primary, ErrorReply) else primary
        leader = Address(host.decode(), int(port))
        followers = dict(readable_entries(_instance, [] if isinstance(replicas, ErrorReply) else replicas))
        followers.pop(leader, None)
        live = sorted(each for each, row in followers.items() if _DOWN_FLAGS.isdisjoint(row[b"flags"].split(b",")))
        # A node without a run ID has not answered since the last failover: it is the former primary.
        cut_off = sorted(each for each, row in followers.items() if each not in live and row.get(b"runid"))
        is_refused = isinstance(peers, ErrorReply)
        cut_off = [each for each in cut_off if not is_refused and not _majority_outlasts(followers[each], peers)]
        others = () if is_refused else readable_entries(lambda entry: options.remap(_instance(entry)[0]), peers)
        topology = single_shard(options.remap(leader), map(options.remap, live), map(options.remap, cut_off))
        return Answer(topology, int(fields.get(b"config-epoch", 0)), fallbacks=frozenset([address, *others]))


def _instance(entry: Reply) -> tuple[Address, dict[bytes, Reply]]:
    row = {b"flags": b"", **as_dict(entry)}
    return Address(row[b"ip"].decode(), int(row[b"port"])), row


def _refusal(error: ErrorReply) -> Exception:
    advice = ", so use Client in place of ClusterClient" if "cluster support disabled" in str(error) else ""
    return (AuthenticationError if error.code == "NOPERM" else NoAnswer)(f"{error}{advice}")


def _majority_outlasts(replica: dict[bytes, bytes], peers: Reply) -> bool:
    """Return whether a majority of the sentinels has still reached the answering one after the replica fell silent.

    A sentinel pings each instance once in a period. So one partition explains a difference of up to a period.
    """
    period_ms = min(_PING_PERIOD_MS, int(replica[b"down-after-milliseconds"]))
    limit_ms = int(replica[b"last-ok-ping-reply"]) - 2 * period_ms
    reached = 1 + sum(int(as_dict(peer)[b"last-ok-ping-reply"]) < limit_ms for peer in peers)
    return 2 * reached > 1 + len(peers)
