"""Asks all primaries of a cluster for their state, and waits until they agree."""

import contextlib
import math
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final

from attrs import define, field, frozen

from trivet_client import ConnectionRejected, Options
from trivet_deploy.admin.queries.connection import UNREACHABLE, ConnectionPool, ServerConnection, describe
from trivet_deploy.admin.queries.runtime import TRIO, Runtime
from trivet_deploy.admin.queries.sampling import ask_cluster_nodes
from trivet_deploy.meter import Meter
from trivet_deploy.model import readiness
from trivet_deploy.model.cluster_nodes import NodeView, own_view, parse_ranges, slot_owners, slots_text
from trivet_deploy.model.sample import NodeSample
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply, Reply
from trivet_wire.failures import unwrap_group
from trivet_wire.reply_parsing import as_dict

_POLL_INTERVAL_S: Final = 0.1
# A command such as MIGRATE may take this long.
_TIMEOUT_S: Final = 30.0
MIGRATE_TIMEOUT_MS: Final = 20_000
KEYS_AT_ONCE: Final = 100
_OVER: Final = ("success", "failed", "cancelled")
_EFFECT_TIMEOUT_S: Final = 20.0


class ClusterProblem(Exception):
    """The cluster or the command line does not allow the operation. The message says what to do."""


class Unsettled(ClusterProblem):
    """The cluster is changing, or a node does not answer. This may pass."""


@frozen
class Export:
    """An atomic migration that runs, or has ended, on its source."""

    name: str
    source: str
    target: str
    slots: tuple[int, ...]
    state: str
    message: str

    @property
    def is_over(self) -> bool:
        return self.state in _OVER


@define
class ClusterView:
    """The nodes by ID, and the ID of each slot's owner.

    `open_slots` are half moved by CLUSTER SETSLOT. Each has the ID of the node to which its owner redirects requests by
    ASK, or "". `exports` are atomic migrations that run.
    """

    nodes: dict[str, NodeView]
    owners: list[str]
    open_slots: dict[int, str] = field(factory=dict)
    exports: list[Export] = field(factory=list)
    is_atomic: bool = True

    @property
    def primaries(self) -> list[NodeView]:
        """The usable primaries, ordered by their addresses."""
        primaries = [node for node in self.nodes.values() if node.is_usable and not node.is_replica]
        return sorted(primaries, key=lambda node: node.address)

    @property
    def shards(self) -> list[list[str]]:
        """The IDs of each primary with slots and of its usable replicas, the primary first."""
        replicas = sorted((node for node in self.nodes.values() if node.is_usable), key=lambda node: node.address)
        owners = [node.id for node in self.primaries if node.slots]
        return [[owner, *(node.id for node in replicas if node.primary_id == owner)] for owner in owners]

    def primary_of(self, node_id: str) -> str:
        """Return the ID of the primary that has the node's data: itself, or another after a failover."""
        node = self.nodes.get(node_id)
        return node.primary_id if node is not None and node.is_replica else node_id

    def name(self, node_id: str) -> str:
        """Return how to call a node in messages."""
        return self.nodes[node_id].name if node_id in self.nodes else node_id

    def find(self, name: str) -> NodeView:
        """Return the node with an address or an ID, of which the beginning suffices. Raises ClusterProblem."""
        found = [node for node in self.nodes.values() if str(node.address) == name or node.id.startswith(name)]
        if len(found) != 1:
            nodes = ", ".join(sorted(node.name for node in self.nodes.values()))
            raise ClusterProblem(f"{name!r} is not one node of this cluster; its nodes are {nodes}")
        return found[0]


class ClusterConnections:
    """Connections to the nodes of a cluster, which is found through any of them."""

    def __init__(
        self, entry: Address, options: Options, notify: Callable[[str], None] = lambda _: None, runtime: Runtime = TRIO
    ) -> None:
        self.runtime = runtime
        self.options = options
        self.notify = notify
        self.meter = Meter()
        self.entry = entry
        # The node that is being added. After an interrupted attempt, it can be a member that knows no other.
        self.newcomer: Address | None = None
        self.migrate_timeout_ms = MIGRATE_TIMEOUT_MS
        # The most keys of one MIGRATE.
        self.keys_at_once = KEYS_AT_ONCE
        self._entries = [entry]
        self._connections = ConnectionPool(self.options, _TIMEOUT_S, runtime)
        self._warnings: set[str] = set()

    def warn(self, text: str) -> None:
        """Tell the user about a risk, once."""
        if text not in self._warnings:
            self._warnings.add(text)
            self.notify(f"warning: {text}")

    def connection(self, address: Address) -> ServerConnection:
        """Return the connection to a node. Only one task at a time can use it."""
        return self._connections.get(address)

    async def close(self) -> None:
        await self._connections.close()

    async def settled_view(self, timeout_s: float) -> ClusterView:
        """Return the state in which all primaries agree. Raises ClusterProblem if they do not within `timeout_s`."""
        deadline = self.runtime.now_s() + timeout_s
        notified = ""
        while True:
            try:
                with unwrap_group(ClusterProblem):
                    return await self._ask_all()
            except Unsettled as error:
                if self.runtime.now_s() > deadline:
                    raise
                if self.runtime.now_s() > deadline - timeout_s + 1 and str(error) != notified:
                    notified = str(error)
                    self.notify(f"waiting: {notified}")
                await self._correct_owners()
            await self.runtime.sleep(_POLL_INTERVAL_S)

    async def _correct_owners(self) -> None:
        """Help nodes that have missed a failover while they imported slots."""
        with contextlib.suppress(*UNREACHABLE, ErrorReply, ConnectionRejected, ClusterProblem):
            primaries = [node for node in await self._ask_any() if node.is_usable and not node.is_replica]
            for text in await correct_owners([self.connection(node.address) for node in primaries]):
                self.notify(text)

    async def _ask_all(self) -> ClusterView:
        nodes = await self._ask_any()
        if problem := readiness.owner_problem(nodes):
            raise Unsettled(problem)
        view = ClusterView({node.id: node for node in nodes}, slot_owners(nodes))
        self._entries = [node.address for node in nodes if node.is_usable]
        samples: list[NodeSample] = []
        async with self.runtime.open_nursery() as nursery:
            for primary in view.primaries:
                nursery.start_soon(self._add_view_of, primary, view, samples)
        if problem := readiness.slots_problem(nodes, samples):
            raise Unsettled(problem)
        return view

    async def _ask_any(self) -> list[NodeView]:
        """Return the view of the first node that answers."""
        failures = []
        for address in self._entries:
            try:
                return await ask_cluster_nodes(self.connection(address))
            except (*UNREACHABLE, ErrorReply, ConnectionRejected) as error:
                failures.append(connection_problem(address, error))
        raise failures[0]

    async def _add_view_of(self, primary: NodeView, view: ClusterView, samples: list[NodeSample]) -> None:
        """Add what only the primary itself knows to `view`, and its sample to `samples`."""
        server = self.connection(primary.address)
        try:
            nodes = await ask_cluster_nodes(server)
            (migrations,) = await server.call_all([("CLUSTER", "GETSLOTMIGRATIONS")])
        except (*UNREACHABLE, ErrorReply, ConnectionRejected) as error:
            raise connection_problem(primary.address, error) from error
        if primary.address == self.newcomer and not primary.slots and len(nodes) == 1:
            return
        samples.append(NodeSample(primary.address, known=nodes))
        for slot, target in own_view(nodes).open_slots().items():
            if view.owners[slot] == primary.id:
                view.open_slots[slot] = target
            else:
                view.open_slots.setdefault(slot, "")
        if isinstance(migrations, ErrorReply):
            view.is_atomic = False
        else:
            view.exports += [export for export in parse_exports(migrations) if not export.is_over]


def parse_exports(reply: Reply) -> list[Export]:
    """Return the exports in a reply to CLUSTER GETSLOTMIGRATIONS, latest first."""
    records = [as_dict(record) for record in reply]
    return [
        Export(
            record[b"name"].decode(),
            record[b"source_node"].decode(),
            record[b"target_node"].decode(),
            tuple(parse_ranges(record[b"slot_ranges"].decode().split())),
            record[b"state"].decode(),
            record[b"message"].decode(),
        )
        for record in records
        if record[b"operation"] == b"EXPORT"
    ]


def connection_problem(address: Address, error: Exception) -> ClusterProblem:
    """Return the problem behind an error of a connection."""
    if isinstance(error, ConnectionRejected):
        return ClusterProblem(f"{address} refuses the connection: {str(error).rstrip('.')}. Use --user and --password")
    if isinstance(error, ErrorReply):
        if "cluster support disabled" in str(error):
            return ClusterProblem(f"{address} is not in cluster mode. Start it with `cluster-enabled yes`")
        return Unsettled(f"{address}: {error}")
    return Unsettled(f"{address} does not answer: {describe(error)}")


# Corrects the owners of slots on nodes that have missed a failover.
#
# A redis-server ignores all news about slots that it imports. If their owner fails, it names the failed node forever,
# or no node. That blocks the rest of the move, and all requests for these slots at this node.


async def correct_owners(primaries: Sequence[ServerConnection]) -> list[str]:
    """Tell each of these primaries who owns the slots that it imports, if it does not know. Return what was done.

    Raises what ServerConnection.call() raises.
    """
    views = [(server, await ask_cluster_nodes(server)) for server in primaries]
    owners = newest_owners([own_view(nodes) for _, nodes in views])
    corrected = []
    for server, nodes in views:
        slots = outdated_slots(nodes, owners)
        replies = await server.call_all([("CLUSTER", "SETSLOT", slot, "NODE", owners[slot]) for slot in slots])
        # The node refuses an owner that it does not know as a primary yet.
        done = [slot for slot, reply in zip(slots, replies, strict=True) if not isinstance(reply, ErrorReply)]
        if done:
            corrected.append(f"{server.address} has learned the owner of slots {slots_text(done)}")
    return corrected


def newest_owners(primaries: Sequence[NodeView]) -> dict[int, str]:
    """Return the ID of the primary with the newest claim on each slot.

    A primary that has just returned can still claim slots that it has lost.
    """
    oldest_first = sorted(primaries, key=lambda node: node.epoch)
    return {slot: node.id for node in oldest_first for slot in node.owned_slots()}


def outdated_slots(nodes: Sequence[NodeView], owners: Mapping[int, str]) -> list[int]:
    """Return the slots that a node imports from a node that cannot own them any more.

    `nodes` are those that it knows. `owners` has the ID of the primary that claims each slot.
    """
    working = {slot for node in nodes if node.is_usable and not node.is_replica for slot in node.owned_slots()}
    return [slot for slot in own_view(nodes).open_slots() if slot not in working and slot in owners]


async def wait_until_none(
    find_problem: Callable[[], Awaitable[str]],
    timeout_s: float = _EFFECT_TIMEOUT_S,
    runtime: Runtime = TRIO,
    advanced_at_s: Callable[[], float] = lambda: -math.inf,
) -> None:
    """Wait until there is no problem. Raises ClusterProblem `timeout_s` after the start and after the last progress."""
    deadline = runtime.now_s() + timeout_s
    while True:
        try:
            problem = await find_problem()
        except (*UNREACHABLE, ErrorReply) as error:
            problem = describe(error)
        if not problem:
            return
        if runtime.now_s() > max(deadline, advanced_at_s() + timeout_s):
            raise ClusterProblem(problem)
        await runtime.sleep(_POLL_INTERVAL_S)
