"""Where a topology comes from: the nodes of a cluster, sentinels, or the user. And whether it is our own cluster's.

A cluster has no name, and an address proves nothing: the node in the user's URL can leave, and join another cluster.
So the client remembers the IDs of the members. One known ID proves little either, because a removed node keeps its ID.

The client takes an answer at once if it has most of the known IDs. Otherwise it asks all other servers too, and then:

    the best answer                                          the client takes it
    lacks a known node that is busy or refuses the login     never
    lacks a known node that hangs                            after SILENCE_S
    has a known ID or address, and the other nodes are gone  at once: nodes were replaced, or the whole cluster
    has neither, and no known node answers                   after SILENCE_S: the URL may name a successor

Before its first answer the client knows no IDs. Then it prefers the cluster that has most of the user's addresses.
"""

import math
from collections.abc import Generator, Mapping
from typing import Final

from attrs import field, frozen

from trivet_client.core.login import PASSING_ERRORS, NoCredentials
from trivet_client.errors import AuthenticationError, ConnectionRejected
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

# This is half of the default `retry_timeout_s`, so that a call survives the change to a successor.
SILENCE_S: Final = 5.0
_DOWN_FLAGS: Final = frozenset({b"s_down", b"o_down", b"disconnected"})
_PING_PERIOD_MS: Final = 1000


class NoAnswer(Exception):
    """The server replied, but without the information."""


@frozen
class Membership:
    """The nodes of one cluster's shards. `addresses` are those of the nodes that have not failed."""

    addresses: frozenset[Address] = frozenset()
    ids: frozenset[str] = frozenset()
    primary_ids: frozenset[str] = frozenset()

    def is_confirmed_by(self, other: "Membership", asked: Address) -> bool:
        """Return whether the server at `asked`, which has named `other`, is so clearly ours that the search can end."""
        if self.ids:
            return 2 * len(self.ids & other.ids) > len(self.ids)
        # If the user has other names for the nodes than the cluster has, the addresses cannot be compared.
        return asked not in other.addresses or 2 * len(self.addresses & other.addresses) > len(self.addresses)

    def likeness(self, other: "Membership") -> tuple[int, int, int]:
        """Of several answers, the best one has the greatest result."""
        return len(self.ids & other.ids), len(self.primary_ids & other.ids), len(self.addresses & other.addresses)

    def is_foreign(self, other: "Membership") -> bool:
        return bool(self.ids) and self.ids.isdisjoint(other.ids)

    def patience_s(self, best: "Membership", failures: Mapping[Address, Exception]) -> float:
        """Return for how long searches must end like this one, before the client takes their best answer."""
        if not self.ids:
            return 0.0
        is_foreign = self.is_foreign(best)
        lacking = self.addresses if is_foreign else self.addresses - best.addresses
        ours = [error for address, error in failures.items() if address in lacking]
        if any(map(_shows_life, ours)):
            return math.inf
        may_be_cut_off = any(isinstance(error, TimeoutError) for error in ours)
        return SILENCE_S if may_be_cut_off or (is_foreign and self.addresses.isdisjoint(best.addresses)) else 0.0


def _shows_life(failure: Exception) -> bool:
    return isinstance(failure, ConnectionRejected | NoCredentials) or str(failure).startswith(PASSING_ERRORS)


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


class Source:
    clustered = False
    # Whether its topologies name the replicas.
    knows_replicas = True
    refresh_every_s: float
    # The options for the servers that answer, if these are not the nodes.
    options: Options | None = None
    # That of the latest topology. It is kept here, so that it still holds after a fork or in another event loop.
    membership = Membership()
    # Servers that the user has not named. They are asked last, because the client may be unable to reach them.
    fallbacks: frozenset[Address] = frozenset()

    def __init__(self, *named: Address) -> None:
        self.named = frozenset(named)

    def candidates(self, known: Topology) -> frozenset[Address]:
        """Return the servers that can answer."""
        return self.named

    def question(self, address: Address, options: Options) -> Question:
        """Ask one of them. `options` are those of the client."""
        raise NotImplementedError


class FixedSource(Source):
    """A single server, which is always the primary."""

    knows_replicas = False
    refresh_every_s = 3600.0

    def question(self, address: Address, options: Options) -> Question:
        yield from ()
        return Answer(single_shard(address))


class ClusterSource(Source):
    """A cluster. Any of its known nodes or of the user's startup nodes can answer."""

    clustered = True
    refresh_every_s = 15.0

    def __init__(self, startup_nodes: tuple[Address, ...]) -> None:
        super().__init__(*startup_nodes)
        self.membership = Membership(self.named)

    def candidates(self, known: Topology) -> frozenset[Address]:
        return (self.named | self.membership.addresses | known.addresses) - {NOWHERE}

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

    refresh_every_s = 1.0

    def __init__(self, sentinels: tuple[Address, ...], name: str, options: Options) -> None:
        super().__init__(*sentinels)
        self.options = options
        self._name = name

    def question(self, address: Address, options: Options) -> Question:
        """One of the first two requests is enough, if the user lacks the permission for the others."""
        subcommands = "MASTER", "GET-MASTER-ADDR-BY-NAME", "REPLICAS", "SENTINELS"
        state, primary, replicas, peers = yield [("SENTINEL", subcommand, self._name) for subcommand in subcommands]
        if isinstance(state, ErrorReply) and isinstance(primary, ErrorReply):
            (groups,) = yield [("SENTINEL", "MASTERS")]
            if isinstance(groups, ErrorReply):
                raise _refusal(primary)
            state = next((group for group in map(as_dict, groups) if group[b"name"] == self._name.encode()), None)
        if primary is None or state is None:
            raise NoAnswer(f"it does not know {self._name!r}")
        fields = {} if isinstance(state, ErrorReply) else as_dict(state)
        host, port = (fields[b"ip"], fields[b"port"]) if isinstance(primary, ErrorReply) else primary
        leader = Address(host.decode(), int(port))
        followers = dict(readable_entries(_instance, [] if isinstance(replicas, ErrorReply) else replicas))
        followers.pop(leader, None)
        live = sorted(each for each, row in followers.items() if _DOWN_FLAGS.isdisjoint(row[b"flags"].split(b",")))
        # A node without a run ID has not answered since the last failover: it is the former primary.
        cut_off = sorted(each for each, row in followers.items() if each not in live and row.get(b"runid"))
        peers = [] if isinstance(peers, ErrorReply) else peers
        cut_off = [each for each in cut_off if not _majority_outlasts(followers[each], peers)]
        others = readable_entries(lambda entry: options.remap(_instance(entry)[0]), peers)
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
