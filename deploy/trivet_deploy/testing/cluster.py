"""A cluster on this machine that tests can break."""

import contextlib
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from functools import partial

import attrs

from trivet_deploy.admin.cluster.handover import Handover
from trivet_deploy.admin.cluster.placement import slot_ranges
from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.slots import SlotMove
from trivet_deploy.model import readiness
from trivet_deploy.model.cluster_nodes import NodeView, own_view, owner_of, parse_nodes, roles, views_of_shards
from trivet_deploy.model.info import SENTINELS_MIN
from trivet_deploy.model.sample import NodeSample, read_role
from trivet_deploy.model.settings import Shape
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.launcher.plan import ClusterPlan, NodePlan
from trivet_deploy.testing.blocks import Block, block
from trivet_deploy.testing.breakable import BreakableGroup
from trivet_deploy.testing.group import DEFAULT_SERVER, ServerKind
from trivet_deploy.testing.servers import Node, Server, failing_as, first_problem
from trivet_wire.addresses import BUS_PORT_OFFSET, Address
from trivet_wire.cluster_shards import parse_shards
from trivet_wire.connection import ErrorReply, Reply
from trivet_wire.reply_parsing import info_fields
from trivet_wire.slots import SLOT_COUNT, key_slot

# Nodes announce the address of the relay, not the one at which they listen.
_CLIENT_ENDPOINT = f"""\
cluster-announce-ip {LOOPBACK}
cluster-announce-hostname {LOOPBACK}
cluster-preferred-endpoint-type hostname
"""
# If a test has moved more slots, new servers are ready sooner than the slots are back.
_RETURNED_SLOTS_MAX = 20


class LocalCluster(BreakableGroup):
    """A cluster on this machine. When a primary fails, the other primaries vote for one of its replicas.

    primaries      the number of shards
    replicas       the number of replicas of each primary
    sentinels      the number of sentinels, which then vote in place of the primaries; by default none, or three
                   with `sync`
    down_after_ms  a node counts as failed after this time without an answer
    settings       settings of redis.conf for all nodes, such as `{"maxmemory": "50mb"}`
    password       the password that clients need; `url` contains it
    server         "trivet" for a process for each server, "embedded", "simulated", or the name or path of
                   redis-server or valkey-server. The default is "trivet", and on Windows "embedded".
    sync           replicate synchronously, so that no failover loses an acknowledged write
    seed           the seed of simulated servers, and of chaos()
    port           the port of the first node; the other nodes and then the sentinels take the next ones. By default,
                   all take free ports.
    """

    def __init__(
        self,
        primaries: int = 3,
        replicas: int = 1,
        sentinels: int | None = None,
        down_after_ms: int = 1000,
        *,
        settings: Mapping[str, str | int] | None = None,
        password: str = "",
        server: ServerKind = DEFAULT_SERVER,
        sync: bool = False,
        seed: int | None = None,
        port: int | None = None,
    ) -> None:
        if sentinels is None:
            sentinels = SENTINELS_MIN if sync else 0
        super().__init__(Shape(primaries, replicas, sentinels, down_after_ms), settings, password, server, seed)
        self._use_ports_from(port)
        if sync:
            self._use_sync(settings)
        if sentinels and not self.backend.is_trivet:
            raise LocalServerError(f"the sentinels of {self.backend.name} cannot watch a cluster; use sentinels=0")
        self._settings = _CLIENT_ENDPOINT + self._settings

    @property
    def nodes(self) -> list[Node]:
        primaries = {node.address.port for node in self._known() if not node.is_replica}
        return [
            server.describe("primary" if server.address.port in primaries else "replica") for server in self._nodes()
        ]

    def primary_of(self, key: str | bytes) -> Node:
        """Return the primary that serves `key`. After a crash, that is a dead node until a replica has replaced it."""
        return self._shard_of(key)[0]

    def replicas_of(self, key: str | bytes) -> list[Node]:
        """Return the replicas of the primary that serves `key`."""
        return self._shard_of(key)[1:]

    def primary_killed(self, key: str | bytes) -> Block[Node]:
        """Kill the primary of `key` for the time of a `with` block."""
        return self._killed(lambda: self.primary_of(key))

    def primary_paused(self, key: str | bytes) -> Block[Node]:
        """Pause the primary of `key` for the time of a `with` block."""
        return self._paused(lambda: self.primary_of(key))

    def move_slot(self, key: str | bytes, to: Node | int | None = None) -> Node:
        """Move the slot of `key` with its keys to the primary `to`, by default any other. Return that primary."""
        with failing_as("cannot move the slot"):
            self._planned_move(key, to).move()
        return self.primary_of(key)

    @block
    def slot_half_moved(self, key: str | bytes, to: Node | int | None = None) -> Iterator[SlotMove]:
        """Begin move_slot(), and move only `key`: clients get ASK for it. The end of the block finishes the move."""
        move = self._planned_move(key, to)
        with failing_as("cannot move the slot"):
            move.begin()
            move.move_keys(key)
        try:
            yield move
        finally:
            with failing_as("cannot finish the move of the slot"):
                ends = self._present_primary(move.source), self._present_primary(move.target)
                rest = self._move(move.slot, *ends)
                if self.primary_of(key).port == rest.source:
                    # After a failover, the new primary may not know of the move.
                    rest.move()

    def add_primary(self) -> Node:
        """Add a primary with as many replicas as the others. It has no slot until move_slot() gives it one."""
        if self.backend.has_own_network:
            raise LocalServerError(f"{self.backend.name} cannot add a node")
        self.wait_healthy()
        with self.environment.uninterrupted():
            ports = self.environment.reserve_ports(1 + self._shape.replicas)
            nodes = tuple(NodePlan(f"node-{port}", port) for port in ports)
            self._add_servers(ClusterPlan(self._shape, nodes, ()), nodes)
        primary, *replicas = added = [self._server(port) for port in ports]
        for server in added:
            # Gossip would take longer than a MEET for each earlier node.
            for other in self._nodes()[: self._nodes().index(server)]:
                self._wait_until(partial(_refusal, server, "CLUSTER", "MEET", LOOPBACK, other.address.port), added)
        with failing_as("cannot add a primary"):
            primary_id = primary.call("CLUSTER", "MYID")
        for replica in replicas:
            self._wait_until(partial(_refusal, replica, "CLUSTER", "REPLICATE", primary_id), added)
        self.wait_healthy()
        return primary.describe("primary")

    def failover(self, key: str | bytes) -> Node:
        """Let a replica take the place of the primary of `key`, as before maintenance. Return the new primary."""
        replica = next((node for node in self.replicas_of(key) if node.state == "running"), None)
        if replica is None:
            raise LocalServerError("the primary of this key has no running replica; restore() starts dead nodes again")
        server = self._server(replica)

        async def ask(_: Address, *request: str) -> Reply:
            with failing_as(f"{replica.name} cannot replace its primary"):
                return server.call(*request)

        handover = Handover(server.address, ask, self.environment.monotonic_s)
        self._wait_until(lambda: _result_of(handover.pursue()), [server])
        self._wait_until(
            lambda: "" if self.primary_of(key).port == replica.port else f"{replica.name} is still a replica", [server]
        )
        # During another fault, the cluster cannot become healthy.
        if None not in self._delays.values() and all(each.state == "running" for each in self.servers):
            self.wait_healthy()
        return self.primary_of(key)

    def clean(self) -> bool:
        # After CLUSTER DELSLOTS, FORGET or RESET, restore() would wait in vain.
        with contextlib.suppress(LocalServerError, OSError, ErrorReply):
            for server in self._running(None):
                if server.ask("view", _known_slots_and_nodes) != (SLOT_COUNT, self._shape.node_count):
                    return False
        return super().clean()

    def _node_files(self, plan: ClusterPlan) -> Mapping[str, Mapping[str, str]]:
        states = saved_states(plan, self.backend.has_shard_ids(), self.environment.new_id)
        return {name: {"nodes.conf": text} for name, text in states.items()}

    def _problem(self) -> str:
        samples = (NodeSample(node.address, known=node.ask("view", _read_view)) for node in self._nodes())
        try:
            return (
                first_problem(self._nodes(), lambda node: node.ask("health", _own_problem))
                or readiness.views_problem(samples, needs_replicas=self._shape.replicas > 0)
                or self._sentinel_problem(min(self._shape.replicas, 1))
            )
        except (OSError, ErrorReply) as error:
            return f"a node does not list its cluster: {error}"

    def _planned_move(self, key: str | bytes, to: Node | int | None) -> SlotMove:
        if self.backend.has_own_network:
            raise LocalServerError(f"{self.backend.name} cannot move a single slot; use `trivet cluster`")
        source = self.primary_of(key).port
        running = [node.port for node in self.nodes if node.role == "primary" and node.state == "running"]
        targets = [port for port in self._ports(to) if port in running and port != source]
        if not targets:
            raise LocalServerError("a slot can only move to another running primary; add_primary() adds one")
        return self._move(_slot_of(key), source, targets[0])

    def _move(self, slot: int, source: int, target: int) -> SlotMove:
        self._server(source).require_running()
        reached = [port for port in self._ports(None) if self._delays.get((target, port), 0) is not None]
        return SlotMove(
            slot,
            source,
            target,
            lambda port, requests: self._server(port).call_all(*requests, timeout_s=self.backend.timeout_s),
            lambda: [port for port in reached if self._server(port).state == "running"],
            self._server(target).direct_address,
            self.environment,
            self._password,
        )

    def _present_primary(self, port: int) -> int:
        """Return the port of the node that has replaced this primary, or its own."""
        known = self._known()
        followed = [node.primary_id for node in known if node.address.port == port]
        return next((node.address.port for node in known if node.id in followed), port)

    def _reset_slots(self) -> None:
        ranges = slot_ranges(self._shape.primaries)
        views = [each.ask("slots", _own_line) for each in self._nodes()]
        # The nodes were started shard by shard, in turns.
        shards = [[view for view in views[index :: len(ranges)] if not view.is_replica] for index in range(len(ranges))]
        if any(len(primaries) != 1 for primaries in shards):
            raise LocalServerError("nodes have changed their shards")
        moved: list[tuple[int, int]] = []
        for (view,), (first, last) in zip(shards, ranges, strict=True):
            for slot in view.open_slots():
                self._server(view.address.port).call("CLUSTER", "SETSLOT", slot, "STABLE")
            if view.slots != (f"{first}-{last}",):
                moved += [(slot, view.address.port) for slot in view.owned_slots() if not first <= slot <= last]
        if len(moved) > _RETURNED_SLOTS_MAX:
            raise LocalServerError("many slots have moved")
        for slot, port in moved:
            home = next(view for (view,), (_, last) in zip(shards, ranges, strict=True) if slot <= last)
            self._move(slot, port, home.address.port).move()

    def _shard_of(self, key: str | bytes) -> list[Node]:
        """Return the nodes of the shard that serves `key`, the primary first."""
        slot, known = _slot_of(key), self._known()
        if (owner := owner_of(slot, known)) is None:
            raise LocalServerError(f"no primary serves the slot of {key!r}; restore() starts dead nodes again")
        others = [self._server(node.address.port).describe("replica") for node in known if node.primary_id == owner.id]
        return [self._server(owner.address.port).describe("primary"), *others]

    def _known(self) -> Sequence[NodeView]:
        """Return the cluster as most of the running nodes see it."""
        views: dict[frozenset[object], list[Sequence[NodeView]]] = {}
        for server in self._nodes():
            if server.state == "running":
                with contextlib.suppress(OSError, ErrorReply):
                    known = server.ask("view", _read_view)
                    views.setdefault(roles(known), []).append(known)
        if not views:
            raise LocalServerError("no node of the cluster answers; restore() starts dead nodes again")
        return max(views.values(), key=len)[0]


def _slot_of(key: str | bytes) -> int:
    if not isinstance(key, str | bytes | bytearray):
        raise LocalServerError(f"a key is str or bytes, not {key!r}")
    return key_slot(key.encode() if isinstance(key, str) else key)


def _refusal(server: Server, *request: str | bytes | int) -> str:
    """Send a request. Return why it has failed, or an empty text."""
    try:
        server.call(*request)
    except (OSError, ErrorReply) as error:
        return f"{server.name}: {error}"
    return ""


def _result_of(work: Coroutine[None, None, str]) -> str:
    """Run a coroutine whose calls block instead of waiting."""
    try:
        work.send(None)
    except StopIteration as end:
        return str(end.value)
    raise AssertionError("the coroutine needs an event loop")


def _read_view(server: Server) -> Sequence[NodeView]:
    shards = parse_shards(server.call("CLUSTER", "SHARDS"), server.address)
    if not server.backend.is_trivet and not all(shard.slots for shard in shards):
        # After a failover, Redis 7.2.4 lists a shard with the slots of its former primary, which has none.
        ranges = {node.id: node.ranges for node in parse_nodes(server.call("CLUSTER", "NODES"), server.address)}
        shards = [
            attrs.evolve(each, slots=sum((ranges.get(node.id, ()) for node in each.nodes), ())) for each in shards
        ]
    # Redis and Valkey list a replica as loading until something is written.
    return views_of_shards(shards, tells_loading=server.backend.is_trivet)


def _own_problem(server: Server) -> str:
    info, role = server.call_all(("CLUSTER", "INFO"), ("ROLE",))
    return readiness.node_problem(attrs.evolve(read_role(server.address, role), cluster=info_fields(info)))


def _own_line(server: Server) -> NodeView:
    return own_view(parse_nodes(server.call("CLUSTER", "NODES"), server.address))


def _known_slots_and_nodes(server: Server) -> tuple[int, int]:
    info = info_fields(server.call("CLUSTER", "INFO"))
    return int(info["cluster_slots_assigned"]), int(info["cluster_known_nodes"])


# The saved state (nodes.conf) of nodes that have formed a cluster.
#
# Nodes that start with it form the cluster at once, without CLUSTER MEET and gossip. (Format: Redis 7, nodes.conf.)


def saved_states(plan: ClusterPlan, has_shard_ids: bool, new_id: Callable[[], str]) -> dict[str, str]:
    """Return the contents of nodes.conf for each node, by name."""
    ids = {node.name: new_id() for node in plan.nodes}
    ranges = slot_ranges(plan.shape.primaries)
    # The parts of each line before and after `myself,`.
    lines: dict[str, tuple[str, str]] = {}
    for number, node in enumerate(plan.nodes):
        shard = number % plan.shape.primaries
        shard_id = ids[plan.nodes[shard].name]
        address = f"{node.address}@{node.port + BUS_PORT_OFFSET},{node.address.host}"
        if has_shard_ids:
            address += f",shard-id={shard_id}"
        role = f"slave {ids[node.primary]}" if node.primary else "master -"
        slots = "" if node.primary else " {}-{}".format(*ranges[shard])
        lines[node.name] = f"{ids[node.name]} {address} ", f"{role} 0 0 {shard + 1} connected{slots}\n"
    variables = f"vars currentEpoch {plan.shape.primaries} lastVoteEpoch 0\n"
    return {
        name: "".join(f"{start}{'myself,' * (other == name)}{end}" for other, (start, end) in lines.items()) + variables
        for name in lines
    }
