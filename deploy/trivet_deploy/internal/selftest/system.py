"""A whole simulated system: nodes, sentinels and an operator. Callers add the load and the faults.

with System(seed, Deployment(shards=2)) as system:
    system.form()
    system.nodes[0].kill()
    system.expect(lambda: system.nodes[1].is_primary, "a failover")
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final, Self

import attrs

from trivet_deploy.internal.selftest.excuses import Excuses
from trivet_deploy.model.settings import SHIPPED, Configuration, Purpose, Shape
from trivet_deploy.servers.simulated_host.clients import REPLY_LIMIT_MS, Activity, ClientMachine
from trivet_deploy.servers.simulated_host.machine import JOB_S, BrokenRule, Machine, World
from trivet_deploy.servers.simulated_host.servers import NODE_PORT, SimulatedNode, SimulatedSentinel, SimulatedServer
from trivet_node.server.shutdown_state import NOT_REQUESTED
from trivet_node.server.synchronous.info import in_sync_fields
from trivet_node.values.progress import PROGRESS
from trivet_wire.addresses import Address
from trivet_wire.config_text import config_line
from trivet_wire.connection import Argument, Reply
from trivet_wire.reply_parsing import info_fields
from trivet_wire.slots import SLOT_COUNT

DOWN_AFTER_MS: Final = 1000
HEALED_LIMIT_MS: Final = 30_000
GROUP: Final = "group"


@attrs.frozen
class Deployment:
    """Without `shards`, there is one primary and no cluster mode. `mode` is the `replication-mode` at the start.

    `replicas` is for the first shard; the others have one. Without `appendfsync`, nodes have no append-only file.
    `settings` go to all nodes, and `sentinel_lines` to all sentinels. With `has_priorities`, `replica-priority` prefers
    the earlier nodes of a shard. Without `names_mode`, the nodes must find `mode` themselves.
    `shipped` names the configuration in SHIPPED whose settings and timeouts apply.
    """

    shards: int = 0
    replicas: int = 1
    sentinels: int = 3
    mode: str = "sync"
    appendfsync: str = "everysec"
    settings: Mapping[str, object] = attrs.field(factory=dict)
    sentinel_lines: tuple[str, ...] = ()
    has_priorities: bool = False
    shipped: str | None = None
    names_mode: bool = True

    @property
    def configuration(self) -> Configuration:
        if self.shipped is not None:
            return SHIPPED[self.shipped]
        shape = Shape(self.shards or 1, self.replicas, self.sentinels, DOWN_AFTER_MS, is_cluster=self.shards > 0)
        return Configuration(shape, Purpose.SIMULATION)

    @property
    def time_scale(self) -> int:
        """How many times longer than DOWN_AFTER_MS the servers wait. Faults last longer by the same factor."""
        return self.configuration.shape.down_after_ms // DOWN_AFTER_MS

    @property
    def is_default(self) -> bool:
        """Whether the nodes replicate and fsync as they do for a user who chooses nothing."""
        return (self.mode, self.appendfsync) == ("sync", "always")

    @property
    def has_files(self) -> bool:
        return bool(self.appendfsync or self.settings.get("save", True))

    def __str__(self) -> str:
        nodes = f"a cluster of {self.shards}" if self.shards else "one primary"
        storage = f"appendfsync {self.appendfsync}" if self.appendfsync else "snapshots only"
        storage = storage if self.has_files else "no files"
        replicas = f"{self.replicas} replicas{' with priorities' * self.has_priorities}"
        origin = f", the settings of `{self.shipped}`" if self.shipped else ""
        mode = self.mode if self.names_mode else f"{self.mode} by itself"
        return f"{nodes}, {replicas}, {self.sentinels} sentinels, {mode}, {storage}{origin}"


class System:
    """Nodes are named by shard and number: a1 is the first primary, a2 its replica, b1 the second primary."""

    def __init__(self, seed: int, shape: Deployment) -> None:
        self.shape = shape
        self.mode = shape.mode
        self.password = "simulated" if shape.configuration.spans_hosts else ""
        # Whether each mode has been in use at some time.
        self.was_sync, self.was_async = shape.mode == "sync", shape.mode == "async"
        self.excuses = Excuses()
        # When an operator has last told each node to take over without waiting for its primary.
        self.forced_ms: dict[SimulatedServer, float] = {}
        self.request_watchers: list[Callable[[SimulatedServer, Sequence[Argument]], object]] = []
        self.world = World(seed)
        self.shards: list[list[SimulatedNode]] = [[] for _ in range(shape.shards or 1)]
        for index, shard in enumerate(self.shards):
            for _ in range(1 + (min(1, shape.replicas) if index else shape.replicas)):
                self.add_node(shard)
        shared = shape.configuration.sentinel_lines(GROUP, Address(self.nodes[0].address, NODE_PORT), self.password)
        lines = [*(config_line(*line) for line in shared), *shape.sentinel_lines]
        self.sentinels = [
            SimulatedSentinel(self.world, f"sentinel{number}", f"127.2.0.{number}", lines)
            for number in range(1, shape.sentinels + 1)
        ]
        self.operator = ClientMachine(self.world, "operator", "127.3.0.1", self.password)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.world.close()
        PROGRESS.attach(None)

    def add_node(self, shard: list[SimulatedNode]) -> SimulatedNode:
        """Return a new machine in a shard. Its process has not started."""
        shape = self.shape
        index = next(index for index, each in enumerate(self.shards) if each is shard)
        letter = chr(ord("a") + index)
        number = 1 + sum(machine.address.startswith(f"127.1.{index}.") for machine in self.world.machines)
        settings: dict[str, object] = {
            **shape.configuration.node_settings(self.password),
            "replication-mode": self.mode,
            "appendfsync": shape.appendfsync or "everysec",
            "enable-debug-command": "yes",
        }
        if not shape.names_mode and not (self.was_sync and self.was_async):
            del settings["replication-mode"]
        if not shape.appendfsync:
            settings |= {"appendonly": "no", "save": "2 1"}
        if shape.has_priorities:
            settings["replica-priority"] = number
        settings |= shape.settings
        shard.append(SimulatedNode(self.world, f"{letter}{number}", f"127.1.{index}.{number}", settings))
        if not shape.shards and len(shard) > 1:
            shard[-1].lines.append(f"replicaof {shard[0].address} {NODE_PORT}")
        return shard[-1]

    @property
    def nodes(self) -> list[SimulatedNode]:
        return [node for shard in self.shards for node in shard]

    @property
    def servers(self) -> list[SimulatedServer]:
        return [*self.nodes, *self.sentinels]

    @property
    def has_node_voters(self) -> bool:
        return self.was_sync and not self.sentinels

    @property
    def voters(self) -> list[SimulatedServer]:
        """The servers that may vote on shard configurations, or fail over an asynchronous shard as sentinels."""
        return [*self.nodes] if self.has_node_voters else [*self.sentinels]

    def shard_of(self, node: SimulatedNode) -> list[SimulatedNode]:
        return next(shard for shard in self.shards if node in shard)

    def node_with_id(self, node_id: str) -> SimulatedNode | None:
        return next((node for node in self.nodes if node.has_run and node.state.myself.id == node_id), None)

    def regroup(self, node: SimulatedNode) -> bool:
        """Put a replica into the shard of its primary. Return whether that is another one."""
        primary = self.node_with_id(node.state.myself.primary_id) if len(self.shards) > 1 else None
        shard = self.shard_of(node)
        if primary is None or primary in shard or len(shard) == 1:
            return False
        shard.remove(node)
        self.shard_of(primary).append(node)
        return True

    def change_mode(self, mode: str) -> None:
        """Note that an operator begins to switch `replication-mode`."""
        self.mode = mode
        self.was_sync = self.was_async = True

    def note_request(self, server: SimulatedServer, request: Sequence[Argument]) -> None:
        """Note that an operator sends a request."""
        for watcher in self.request_watchers:
            watcher(server, request)
        if tuple(request) in (("CLUSTER", "FAILOVER", "FORCE"), ("CLUSTER", "FAILOVER", "TAKEOVER")):
            self.forced_ms[server] = self.world.now_ms
        elif isinstance(server, SimulatedSentinel) and tuple(request[:2]) == ("SENTINEL", "FAILOVER"):
            group = server.state.groups.get(str(request[2]))
            # While the primary is down, the command accepts the loss (E3).
            nodes = group.nodes() if group and group.primary.down_since_ms is not None else []
            hosts = {node.address.host for node in nodes}
            self.forced_ms |= {node: self.world.now_ms for node in self.nodes if node.address in hosts}

    def others(self, *machines: Machine) -> list[Machine]:
        """Return all machines but these and the operator's."""
        return [each for each in self.world.machines if each not in machines and each is not self.operator]

    def expect(self, condition: Callable[[], object], what: str, limit_ms: float = HEALED_LIMIT_MS) -> None:
        """Run until a condition holds. Raises BrokenRule."""
        if not self.world.run_until(condition, limit_ms):
            raise BrokenRule(f"waited {limit_ms / 1000:g} s in vain for {what}")

    def ask(self, server: SimulatedServer, *request: Argument, limit_ms: float = REPLY_LIMIT_MS) -> Activity:
        """Let the operator send a request. The reply becomes the value of the result, and a line of the timeline."""
        return self.operator.begin(self.request(server, *request, limit_ms=limit_ms))

    def call(self, server: SimulatedServer, *request: Argument, limit_ms: float = REPLY_LIMIT_MS) -> Reply:
        """Do the same as ask(), but run until the reply is there, and return it."""
        return self.operator.complete(self.request(server, *request, limit_ms=limit_ms))

    async def request(self, server: SimulatedServer, *request: Argument, limit_ms: float = REPLY_LIMIT_MS) -> Reply:
        """Do the same as ask() in a coroutine of the operator, and return the reply."""
        self.note_request(server, request)
        reply = await self.operator.call(server, *request, limit_ms=limit_ms)
        words = " ".join(word.decode(errors="replace") if isinstance(word, bytes) else str(word) for word in request)
        self.world.note(f"{server.name} {words:.100}: {reply!r:.120}", self.operator.name)
        return reply

    def info(self, server: SimulatedServer, section: str = "everything") -> dict[str, str]:
        """Return the fields of INFO; none if the server does not answer."""
        reply = self.operator.complete(self.operator.call(server, "INFO", section))
        return info_fields(reply) if isinstance(reply, bytes) else {}

    def form(self) -> None:
        """Start all servers, and wait until the system is whole."""
        for node in self.nodes:
            node.start()
        self.expect(lambda: all(node.is_ready for node in self.nodes), "the nodes to start")
        if self.shape.shards:
            self._form_cluster()
        self.expect(lambda: not self._defect_of_nodes(self.nodes), "the replicas to follow")
        for sentinel in self.sentinels:
            sentinel.start()
        self.world.run(1)
        self.wait_until_whole()
        if self.sentinels:
            self.expect(
                lambda: not any(node.server.synchronous.voting.has_node_voters() for node in self.nodes),
                "the sentinels to vote",
            )
        for server in self.servers:
            server.storage.sync_all()

    def _form_cluster(self) -> None:
        count, nodes = self.shape.shards, self.nodes
        for number, (primary, *_) in enumerate(self.shards):
            first, last = number * SLOT_COUNT // count, (number + 1) * SLOT_COUNT // count - 1
            self._demand(primary, "CLUSTER", "SET-CONFIG-EPOCH", number + 1)
            self._demand(primary, "CLUSTER", "ADDSLOTSRANGE", first, last)
        for node in nodes[1:]:
            self._demand(node, "CLUSTER", "MEET", nodes[0].address, NODE_PORT)
        ids = {node.state.myself.id for node in nodes}
        self.expect(lambda: all(node.state.nodes.keys() == ids for node in nodes), "the nodes to meet")
        for primary, *replicas in self.shards:
            for node in replicas:
                self._demand(node, "CLUSTER", "REPLICATE", primary.state.myself.id)

    def _demand(self, server: SimulatedServer, *request: Argument) -> None:
        reply = self.operator.complete(self.operator.call(server, *request))
        if reply != b"OK":
            raise BrokenRule(f"{server.name} has answered {request} with {reply!r}")

    def heal(self, *, without: frozenset[Machine] = frozenset()) -> None:
        """End all faults of the network, disks, clocks and processes. The machines `without` stay cut off."""
        self.world.note("the faults end", level="fault")
        self.world.network.heal()
        self.world.cut(without, self.world.machines)
        for server in (each for each in self.servers if each not in without):
            storage = server.storage
            storage.sync_ms = storage.write_error = storage.sync_error = storage.directory_error = 0
            server.thaw()
            server.start()
        for node in self.nodes:
            node.script_ms, node.load_ms, node.job_s = 0, 0, JOB_S
            node.slow_down(0)

    def wait_until_whole(self, *, without: frozenset[Machine] = frozenset()) -> None:
        """Run until there is no defect(). Raises BrokenRule."""
        if not self.world.run_until(lambda: not self.defect(without), HEALED_LIMIT_MS, 100):
            raise BrokenRule(f"not healed: {self.defect(without)}")

    def defect(self, without: frozenset[Machine] = frozenset()) -> str:
        """Return why the servers do not work together as they should; empty if they do. Some may be gone for good."""
        nodes = [node for node in self.nodes if node not in without]
        if defect := self._defect_of_nodes(nodes):
            return defect
        primaries = {node.address for node in nodes if node.is_primary}
        for each in self.sentinels:
            named = _named_primaries(each, without) if each.is_running else None
            if each not in without and named != primaries:
                return f"{each.name} names other primaries"
        wanted = ("active", "1") if self.mode == "sync" else (None, None)
        for node in nodes:
            fields = dict(in_sync_fields(node.server))
            if (found := (fields.get("sync_state"), fields.get("sync_is_member"))) != wanted:
                return f"{node.name} has sync_state:{found[0]} and sync_is_member:{found[1]}"
            if self.mode == "sync" and not without and not node.server.synchronous.voting.has_majority():
                return f"{node.name} could not take over, because it lacks the reports of most voters"
        return ""

    def _defect_of_nodes(self, nodes: list[SimulatedNode]) -> str:
        if stopped := [node for node in nodes if not (node.is_running and node.is_ready)]:
            return f"{stopped[0].name} does not run"
        if ending := [node for node in nodes if node.server.shutdown.state != NOT_REQUESTED]:
            return f"{ending[0].name} shuts down"
        primaries = {node.address: node for node in nodes if node.is_primary}
        if len(primaries) != len(self.shards):
            return f"the primaries are {list(primaries.values())}"
        for node in nodes:
            link = node.server.replication.primary_link
            if link is not None and (link.client is None or link.host not in primaries):
                return f"{node.name} follows no primary"
            primary = node if link is None else primaries[link.host]
            if node.server.replication.history.id != primary.server.replication.history.id:
                return f"{node.name} has not noticed that its primary has restarted"
        return _defect_of_cluster(nodes, list(primaries.values())) if self.shape.shards else ""


def _named_primaries(sentinel: SimulatedSentinel, without: frozenset[Machine]) -> set[str]:
    """A new node that is lost before all know it as a replica stays a shard of its own, until it is forgotten."""
    gone = {machine.address for machine in without}
    groups = sentinel.state.groups.values()
    return {each.primary.address.host for each in groups if each.replicas or each.primary.address.host not in gone}


def _defect_of_cluster(nodes: list[SimulatedNode], primaries: list[SimulatedNode]) -> str:
    claims = {me.id: (me.slots, me.config_epoch) for me in (node.state.myself for node in primaries)}
    union = 0
    for slots, _ in claims.values():
        union |= slots
    if not union.bit_count() == sum(slots.bit_count() for slots, _ in claims.values()) == SLOT_COUNT:
        return "a slot has no owner, or two"
    roles = {node.state.myself.id: node.state.myself.primary_id for node in nodes}
    for node in nodes:
        known = node.state.nodes
        if not node.state.healthy:
            return f"{node.name} regards the cluster as down"
        if node.server.slot_exports or node.state.table.spared or 1 in node.server.pauses.held_slots:
            return f"{node.name} still moves slots"
        if any(
            each not in known or known[each].is_failing() or known[each].primary_id != roles[each] for each in roles
        ):
            return f"{node.name} has an old view of the roles"
        if any((known[each].slots, known[each].config_epoch) != claim for each, claim in claims.items()):
            return f"{node.name} has an old view of the slots"
    return ""
