"""Runs the real procedures of `trivet form` and `trivet cluster` on a simulated machine.

    tools = Tools(system.operator)
    system.operator.complete(tools.add_node(new, system.nodes[0], replica_of=primary))

Each method is one call of a command. It raises one of `FAILURES` where the command would exit with an error, and an
operator would run it again. `entry` is the member whose address the operator types.
"""

import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractContextManager
from typing import Final, cast

from trivet_client import Options
from trivet_deploy.admin.cluster import lost_shard, node_operations, operation, replication_mode, succession
from trivet_deploy.admin.cluster.formation import Member, NotReady, Roster
from trivet_deploy.admin.cluster.operation import PLAN_TIMEOUT_S, Metric, Operation
from trivet_deploy.admin.cluster.plan import Move
from trivet_deploy.admin.cluster.rebalancing import carry_out, require_receiver, shard_of
from trivet_deploy.admin.cluster.upkeep import Upkeep
from trivet_deploy.admin.cluster.view import (
    KEYS_AT_ONCE,
    MIGRATE_TIMEOUT_MS,
    ClusterConnections,
    ClusterProblem,
    ClusterView,
)
from trivet_deploy.admin.queries.connection import UNREACHABLE
from trivet_deploy.admin.queries.runtime import Link, Request, Runtime
from trivet_deploy.servers.simulated_host.clients import ClientMachine
from trivet_deploy.servers.simulated_host.servers import SimulatedNode, SimulatedSentinel, SimulatedServer
from trivet_deploy.servers.simulated_host.sockets import Socket
from trivet_deploy.servers.simulated_host.tasks import Cancelled, CancelScope, Nursery
from trivet_wire.addresses import Address
from trivet_wire.connection import Connection, ErrorReply, Reply, encode_argument, encode_request
from trivet_wire.failures import unwrap_group
from trivet_wire.host.sockets import READABLE
from trivet_wire.host.streams import Stream

FAILURES: Final = (ClusterProblem, NotReady, ErrorReply, *UNREACHABLE)
_TIMEOUT_S: Final = 60.0
# Requests that change nothing, and would fill the timeline.
_QUESTIONS: Final = (
    *("PING", "INFO", "SELECT", "CONFIG GET", "ACL LIST", "FUNCTION LIST", "SENTINEL MASTERS", "SENTINEL REPLICAS"),
    *("CLUSTER NODES", "CLUSTER INFO", "CLUSTER MYID", "CLUSTER SHARD", "CLUSTER GET", "CLUSTER COUNT"),
)


class SimulatedRuntime(Runtime):
    """The functions in `watchers` get each request, with the server's address, just before it is sent."""

    cancelled = Cancelled

    def __init__(self, machine: ClientMachine) -> None:
        self.machine = machine
        self.watchers: list[Callable[[Address, Request], object]] = []

    def now_s(self) -> float:
        return self.machine.process.monotonic_s()

    async def sleep(self, seconds: float) -> None:
        await self.machine.process.sleep(seconds)

    def move_on_after(self, seconds: float, *, shield: bool = False) -> CancelScope:
        scope = self.machine.process.cancel_scope(seconds)
        scope.shield = shield
        return scope

    def fail_after(self, seconds: float) -> AbstractContextManager[object]:
        return self.machine.process.fail_after(seconds)

    def open_nursery(self) -> Nursery:
        return self.machine.process.open_nursery()

    async def resolve(self, address: Address) -> list[Address]:
        return [address]

    async def connect(self, address: Address, options: Options) -> Link:
        stream = await self.machine.open_stream(address.host, address.port, logs_in=options.password is not None)
        return _SimulatedLink(self, address, stream)

    async def call_without_login(self, address: Address, options: Options, request: Request, timeout_s: float) -> Reply:
        with self.fail_after(timeout_s):
            link = await self.connect(address, Options())
            try:
                (reply,) = await link.exchange([request])
            finally:
                link.close_now()
        return reply


class _SimulatedLink:
    """Notes each request that can change something in the timeline, with its reply."""

    def __init__(self, runtime: SimulatedRuntime, address: Address, stream: Stream) -> None:
        self._runtime = runtime
        self._address = address
        self._socket = cast(Socket, stream.sock)
        self._connection = Connection(stream)

    async def exchange(self, requests: Sequence[Request]) -> list[Reply]:
        for watcher in self._runtime.watchers:
            for request in requests:
                watcher(self._address, request)
        replies: list[Reply] = []
        try:
            await self._connection.send(b"".join(map(encode_request, requests)))
            for _ in requests:
                replies.append(await self._connection.receive())
        finally:
            for index, request in enumerate(requests):
                self._note(request, repr(replies[index]) if index < len(replies) else "no reply")
        return replies

    def _note(self, request: Request, outcome: str) -> None:
        words = b" ".join(map(encode_argument, request)).decode(errors="replace")
        if not words.startswith(_QUESTIONS):
            machine = self._runtime.machine
            names = (each.name for each in machine.world.machines if each.address == self._address.host)
            machine.world.note(f"{next(names, self._address)} {words:.100}: {outcome:.120}", machine.name)

    def is_quiet(self) -> bool:
        return not self._socket.events() & READABLE

    def close_now(self) -> None:
        self._socket.close()


class Tools:
    """The commands of an operator who works on `machine`. What they print becomes lines of the timeline."""

    def __init__(
        self, machine: ClientMachine, migrate_timeout_ms: int = MIGRATE_TIMEOUT_MS, keys_at_once: int = KEYS_AT_ONCE
    ) -> None:
        self.runtime = SimulatedRuntime(machine)
        self._migrate_timeout_ms = migrate_timeout_ms
        self._keys_at_once = keys_at_once
        self._machine = machine
        self._options = Options(password=machine.password or None)

    async def form(
        self,
        shards: Sequence[Sequence[SimulatedNode]],
        sentinels: Sequence[SimulatedSentinel] = (),
        timeout_s: float = _TIMEOUT_S,
    ) -> None:
        """`trivet form`. In a new cluster, the first node of each shard becomes its primary."""
        primaries = [Member(shard[0].name, address_of(shard[0])) for shard in shards]
        replicas = [Member(node.name, address_of(node), shard[0].name) for shard in shards for node in shard[1:]]
        named = tuple((each.name, address_of(each)) for each in sentinels)
        layout = Roster((*primaries, *replicas), named, options=self._options, runtime=self.runtime)
        await Upkeep(layout, None, False, self.note).run_once(timeout_s)

    async def add_node(
        self, node: SimulatedNode, entry: SimulatedNode, *, replica_of: SimulatedNode | None = None
    ) -> None:
        """`trivet cluster add-node`. Without `replica_of`, the node gets its share of the slots."""
        primary = None if replica_of is None else str(address_of(replica_of))
        addresses = address_of(entry), address_of(node)
        await self.execute(node_operations.add_node(*addresses, Metric(), self._find_sentinels, replica_of=primary))

    async def remove_node(self, node: SimulatedNode | str, entry: SimulatedNode) -> None:
        """`trivet cluster remove-node`, of a node or an ID."""
        await self.execute(node_operations.remove_node(address_of(entry), _name(node), Metric(), self._find_sentinels))

    async def replace_node(self, node: SimulatedNode | str, new: SimulatedNode, entry: SimulatedNode) -> None:
        """`trivet cluster replace-node`, of a node or an ID."""
        find = self._find_sentinels
        await self.execute(node_operations.replace_node(address_of(entry), _name(node), address_of(new), find))

    async def give_up_shard(
        self, node: SimulatedNode | str, entry: SimulatedNode, heirs: Sequence[SimulatedNode] = ()
    ) -> None:
        """`trivet cluster give-up-shard`, of a node or an ID."""
        addresses = [address_of(each) for each in heirs]
        await self.execute(lost_shard.give_up_shard(address_of(entry), _name(node), addresses, self._find_sentinels))

    async def rebalance(self, entry: SimulatedNode) -> None:
        """`trivet cluster rebalance`, which first finishes the moves that have begun."""
        await self.execute(operation.rebalance(address_of(entry), Metric()))

    async def move_slots(
        self, slots: Sequence[int], target: SimulatedNode, entry: SimulatedNode, *, is_atomic: bool = True
    ) -> None:
        """Move slots to the shard of `target` as `rebalance` would, if that were its plan.

        Without `is_atomic` they move key by key, as in a cluster that has a node of Redis.
        """
        async with self.cluster(entry) as cluster:
            view = await cluster.settled_view(PLAN_TIMEOUT_S)
            shard = shard_of(view, view.find(_name(target)).id)

            def plan(view: ClusterView) -> list[Move]:
                view.is_atomic = view.is_atomic and is_atomic
                receiver = require_receiver(view, shard)
                sources = [each for each in dict.fromkeys(view.owners[slot] for slot in slots) if each != receiver]
                owned = {each: tuple(slot for slot in sorted(slots) if view.owners[slot] == each) for each in sources}
                return [Move(source, receiver, moving) for source, moving in owned.items()]

            await carry_out(cluster, plan, self)

    async def finish_moves(self, entry: SimulatedNode) -> None:
        """Do only the first step of `rebalance`: finish the moves that have begun."""
        async with self.cluster(entry) as cluster:
            await carry_out(cluster, lambda _: [], self)

    async def hand_over(self, successor: SimulatedNode) -> None:
        """Let a replica take over, as `replace-node` and `form --spread` do. Do nothing if it is a primary."""
        async with self.cluster(successor) as cluster:
            view = await cluster.settled_view(PLAN_TIMEOUT_S)
            node = view.find(_name(successor))
            if node.primary_id in view.nodes:
                await succession.hand_over(cluster, view.nodes[node.primary_id], node)

    async def switch_mode(self, nodes: Sequence[SimulatedNode], mode: str) -> None:
        """The first half of `trivet cluster replication`, also without a cluster: set the mode, and save it."""
        addresses = [address_of(node) for node in nodes]
        async with self.cluster(nodes[0]) as cluster:
            await replication_mode.set_mode(cluster, addresses, mode)
            await replication_mode.save_settings(cluster, addresses, mode)

    async def wait_for_mode(self, nodes: Sequence[SimulatedNode], mode: str, timeout_s: float = _TIMEOUT_S) -> None:
        """Its second half: wait until the mode holds."""
        async with self.cluster(nodes[0]) as cluster:
            await replication_mode.wait_for_mode(cluster, [address_of(node) for node in nodes], mode, timeout_s)

    async def execute(self, command: Operation) -> None:
        """Run a command as with `--yes`."""
        async with self._cluster_at(command.entry) as cluster:
            proposal = await command.propose(cluster)
            if not proposal.is_empty:
                await command.run(cluster, proposal.costs, self)

    def cluster(self, entry: SimulatedNode) -> contextlib.AbstractAsyncContextManager[ClusterConnections]:
        """Provide the first argument of the procedures in admin/cluster."""
        return self._cluster_at(address_of(entry))

    @contextlib.asynccontextmanager
    async def _cluster_at(self, entry: Address) -> AsyncIterator[ClusterConnections]:
        cluster = ClusterConnections(entry, self._options, self.note, self.runtime)
        cluster.migrate_timeout_ms = self._migrate_timeout_ms
        cluster.keys_at_once = self._keys_at_once
        try:
            with unwrap_group(*FAILURES):
                yield cluster
        finally:
            await cluster.close()

    async def _find_sentinels(self, _node: Address, options: Options) -> tuple[Sequence[Address], Options]:
        """The real command finds those that are connected to the node."""
        sentinels = [each for each in self._machine.world.machines if isinstance(each, SimulatedSentinel)]
        return [address_of(each) for each in sentinels if each.is_up], options

    # The methods of rebalancing.Progress.

    def note(self, text: str) -> None:
        self._machine.world.note(text, self._machine.name)

    def finish_step(self, text: str, slots: int) -> None:
        self.note(f"{slots} slots have moved {text}")

    def expect(self, slots: int) -> None:
        pass

    def advance(self, fraction: float) -> None:
        pass


def address_of(server: SimulatedServer) -> Address:
    return Address(server.address, server.port)


def _name(node: SimulatedNode | str) -> str:
    return node if isinstance(node, str) else str(address_of(node))
