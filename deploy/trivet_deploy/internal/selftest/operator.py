"""What an operator does to a simulated system: the real commands (tools.py), each repeated until it has succeeded."""

import itertools
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final

from trivet_deploy.admin.queries.runtime import Request
from trivet_deploy.internal.selftest.excuses import Reason
from trivet_deploy.internal.selftest.system import GROUP, System
from trivet_deploy.internal.selftest.tools import FAILURES, Tools
from trivet_deploy.servers.simulated_host.servers import NODE_PORT, SimulatedNode, SimulatedSentinel, SimulatedServer
from trivet_node.server.failover import promotion
from trivet_wire.addresses import Address
from trivet_wire.connection import Argument, ErrorReply, encode_argument
from trivet_wire.promotion import Wait
from trivet_wire.record.messages import voter_id

_WAIT_MS: Final = 100
_RETRY_MS: Final = 500
_ACCEPTED_MS: Final = 3000
# Faults must be able to outlast it.
_MIGRATE_TIMEOUT_MS: Final = 700
# A slot has only a few keys, and faults must meet it half moved.
_KEYS_AT_ONCE: Final = 2
# After this time the operator interrupts a command, and runs it again.
_PATIENCE_S: Final = 8


class Operator:
    """`running` has the names of the procedures that have been started and have not ended."""

    def __init__(self, system: System) -> None:
        self.system = system
        self.running: list[str] = []
        # Why the last command has failed.
        self.problem = ""
        self._tools = Tools(system.operator, migrate_timeout_ms=_MIGRATE_TIMEOUT_MS, keys_at_once=_KEYS_AT_ONCE)
        self._tools.runtime.watchers.append(self._note_request)

    def _note_request(self, address: Address, request: Request) -> None:
        for node in (each for each in self.system.nodes if each.address == address.host):
            self.system.note_request(node, request)
            if tuple(request[:3]) == ("CONFIG", "SET", "replication-mode"):
                node.settings["replication-mode"] = encode_argument(request[3]).decode()

    def start(self, procedure: Coroutine[Any, Any, None]) -> None:
        name = getattr(procedure, "__name__", "finish").replace("_", " ")

        async def run() -> None:
            await procedure
            self.running.remove(name)

        self.running.append(name)
        self.system.operator.begin(run())

    def needs_all(self) -> bool:
        """Return whether a procedure runs that cannot end while a server is away."""
        return any(name != "move slot" for name in self.running)

    async def _pause(self) -> None:
        await self.system.operator.sleep(_WAIT_MS)

    async def _succeeds(self, server: SimulatedServer, *request: Argument) -> bool:
        return not isinstance(await self.system.request(server, *request), ErrorReply)

    async def _attempt(self, command: Awaitable[object]) -> bool:
        """Run a command once, and return whether it has succeeded."""
        problem = "it takes too long"
        with self._tools.runtime.move_on_after(_PATIENCE_S):
            try:
                await command
            except FAILURES as error:
                problem = str(error) or type(error).__name__
            else:
                return True
        self.problem = problem
        self._tools.note(f"the command has failed: {problem}")
        await self.system.operator.sleep(_RETRY_MS)
        return False

    async def _repeat(self, command: Callable[[SimulatedNode], Awaitable[object]], but: object = None) -> None:
        """Run a command until it succeeds. It gets the node whose address the operator types: another one each time."""
        for turn in itertools.count():
            nodes = [node for node in self._reachable(self.system.nodes) if node is not but and node.is_ready]
            members = [node for node in nodes if node.server.cluster is None or len(node.state.nodes) > 1] or nodes
            if not members:
                await self._pause()
            elif await self._attempt(command(members[turn % len(members)])):
                return

    def _reachable(self, nodes: list[SimulatedNode]) -> list[SimulatedNode]:
        return [node for node in nodes if node.is_running and self.system.world.is_open(self.system.operator, node)]

    def _head_of(self, shard: list[SimulatedNode]) -> SimulatedNode:
        """Return the node by which an operator names a shard."""
        return primary_of(self._reachable(shard)) or shard[0]

    async def switch_mode(self, mode: str) -> None:
        """`trivet cluster replication`, without its wait."""
        self.system.change_mode(mode)
        await self._repeat(lambda _: self._tools.switch_mode(self.system.nodes, mode))

    async def wait_for_mode(self) -> None:
        await self._repeat(lambda _: self._tools.wait_for_mode(self.system.nodes, self.system.mode))
        self._tools.note(f"the mode is {self.system.mode}")

    async def move_slot(self, slot: int, targets: list[SimulatedNode], *, is_atomic: bool) -> None:
        """Move a slot to a shard, as `trivet cluster rebalance` does."""
        move = self._tools.move_slots
        await self._repeat(lambda entry: move([slot], self._head_of(targets), entry, is_atomic=is_atomic))

    def has_inherited_move(self) -> bool:
        """Return whether a primary marks a slot as migrating, and a failover during its move explains that."""
        find, now_ms = self.system.excuses.find, self.system.world.now_ms
        primaries = [node for node in self._reachable(self.system.nodes) if node.is_primary]
        marks = [(node.name, 1 << slot) for node in primaries for slot in node.state.table.migrating]
        return any(find(name, slots, now_ms, frozenset([Reason.OPEN_IMPORT])) for name, slots in marks)

    async def finish_moves(self) -> None:
        await self._repeat(self._tools.finish_moves)

    async def add_replica(self, node: SimulatedNode, shard: list[SimulatedNode]) -> None:
        """`trivet cluster add-node --replica-of`, for a new node or a replica of another shard."""

        async def add(entry: SimulatedNode) -> None:
            # A failover can have given the node slots meanwhile.
            if not (node.is_primary and node.state.myself.slots):
                primary = self._head_of([each for each in shard if each is not node])
                await self._tools.add_node(node, entry, replica_of=primary)

        await self._repeat(add, but=node)

    async def form(self) -> None:
        """`trivet form`, which takes back a node that has lost its disk.

        If old files were put into that node, `form` does not delete their keys, and the operator follows its advice.
        """

        async def advised_form(_: SimulatedNode) -> None:
            for node in self._reachable(self.system.nodes):
                if self.problem.endswith(f" {node.address}:{NODE_PORT} has keys. Empty it first, by FLUSHALL"):
                    self.problem = ""
                    await self._succeeds(node, "FLUSHALL")
            await self._tools.form([[node] for node in self.system.nodes], timeout_s=_PATIENCE_S - 1)

        await self._repeat(advised_form)

    async def forget(self, node_id: str) -> None:
        """`trivet cluster remove-node` for a node that is gone. A node that has missed it is told when it is back."""
        for turn in itertools.count():
            knowing = [node for node in self.system.nodes if not node.is_ready or node_id in node.state.nodes]
            if not knowing:
                return
            await self._attempt(self._tools.remove_node(node_id, knowing[turn % len(knowing)]))

    async def introduce_replica(self, node: SimulatedNode) -> None:
        """Outside a cluster, keep a new replica at the primary until the sentinels know it (docs/operation.md)."""

        def is_known(sentinel: SimulatedSentinel) -> bool:
            groups = sentinel.state.groups.values()
            return any(one.address.host == node.address for group in groups for one in group.nodes())

        while not all(map(is_known, self.system.sentinels)):
            groups = [each.state.groups[GROUP] for each in self.system.sentinels]
            host = max(groups, key=lambda group: group.config_epoch).primary.address.host
            link = node.server.role.link if node.is_ready else None
            if not any(map(is_known, self.system.sentinels)) and (link is None or link.host != host):
                await self._succeeds(node, "REPLICAOF", host, NODE_PORT)
                await self._succeeds(node, "CONFIG", "REWRITE")
            await self._pause()

    def reported_wait(self, shard: list[SimulatedNode]) -> tuple[SimulatedServer, list[str]] | None:
        """Return a server that says that a shard waits, and the command that it names to accept the loss."""
        addresses = {node.address for node in shard}
        waits: list[tuple[SimulatedServer, Wait | None]] = [
            (node, promotion.wait(node.server)) for node in self._reachable(shard) if node.is_ready
        ]
        for sentinel in (each for each in self.system.sentinels if each.is_running):
            groups = sentinel.state.groups.values()
            waits += [(sentinel, group.wait) for group in groups if group.primary.address.host in addresses]
        return next(((server, wait.command.split()) for server, wait in waits if wait and wait.command), None)

    async def accept_loss(self, shard: list[SimulatedNode]) -> None:
        """Send the command that ends the wait of a shard, until nobody reports one."""
        while found := self.reported_wait(shard):
            self.system.forced_ms |= dict.fromkeys(shard, self.system.world.now_ms)
            await self.system.request(found[0], *found[1])
            await self.system.operator.sleep(_ACCEPTED_MS)

    async def replace_voter(self, sentinel: SimulatedSentinel, former_id: str) -> None:
        """Give the vote of a sentinel that has lost its file to its successor."""
        other = next(each for each in self.system.sentinels if each is not sentinel)
        while groups := [
            name
            for name, vote in other.state.votes.items()
            # A vote outlasts its group, such as the shard that a new node had before it became a replica.
            if name in other.state.groups
            if vote.decided and vote.decided.members and former_id in map(voter_id, vote.decided.voters)
        ]:
            await self._succeeds(other, "SENTINEL", "VOTERS", groups[0], "REPLACE", former_id, sentinel.state.my_id)
            await self._pause()


def primary_of(shard: list[SimulatedNode]) -> SimulatedNode | None:
    """Return the running node of a cluster's shard with the newest claim on slots."""
    found = [node for node in shard if node.is_running and node.is_primary and node.state.myself.slots]
    return max(found, key=lambda node: node.state.myself.config_epoch, default=None)
