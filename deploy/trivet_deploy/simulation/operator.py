"""What an operator or a tool does to a simulated system. Each procedure tries again until it has succeeded."""

from collections.abc import Callable, Coroutine
from typing import Any, Final

from trivet_deploy.simulation.servers import NODE_PORT, SimulatedNode, SimulatedSentinel, SimulatedServer
from trivet_deploy.simulation.system import GROUP, System
from trivet_wire.connection import Argument, ErrorReply
from trivet_wire.record.messages import sentinel_id
from trivet_wire.reply_parsing import info_fields

_WAIT_MS: Final = 100
_MIGRATE_TIMEOUT_MS: Final = 700


class Operator:
    """`running` has the names of the procedures that have been started and have not ended."""

    def __init__(self, system: System) -> None:
        self.system = system
        self.running: list[str] = []

    def start(self, procedure: Coroutine[Any, Any, None]) -> None:
        name = getattr(procedure, "__name__", "finish").replace("_", " ")

        async def run() -> None:
            await procedure
            self.running.remove(name)

        self.running.append(name)
        self.system.operator.begin(run())

    def needs_all(self) -> bool:
        """Return whether a procedure runs that cannot end while a server is away."""
        return any(name != "move keys" for name in self.running)

    async def _pause(self) -> None:
        await self.system.operator.sleep(_WAIT_MS)

    async def _until(self, condition: Callable[[], object]) -> None:
        while not condition():
            await self._pause()

    async def _succeeds(self, server: SimulatedServer, *request: Argument) -> bool:
        return not isinstance(await self.system.request(server, *request), ErrorReply)

    async def switch_mode(self, mode: str) -> None:
        """Change `replication-mode` on all nodes, in the order of `trivet cluster replication`."""
        system = self.system
        system.mode = mode
        for node in sorted(system.nodes, key=lambda node: node.is_primary == (mode == "sync")):
            node.settings["replication-mode"] = mode
            while not await self._succeeds(node, "CONFIG", "SET", "replication-mode", mode):
                await self._pause()

    async def wait_for_mode(self) -> None:
        """Wait until the INFO of all primaries shows the mode of the system."""
        for shard in self.system.shards:
            while not await self._has_state(shard, "active" if self.system.mode == "sync" else None):
                await self._pause()
        self.system.world.note(f"the mode is {self.system.mode}", self.system.operator.name)

    async def _has_state(self, shard: list[SimulatedNode], state: str | None) -> bool:
        primaries = [node for node in shard if node.is_primary]
        for node in primaries:
            reply = await self.system.operator.call(node, "INFO", "replication")
            info = info_fields(reply) if isinstance(reply, bytes) else {}
            if (info.get("role"), info.get("sync_state")) != ("master", state):
                return False
        return len(primaries) != 0

    async def move_keys(self, slot: int, sources: list[SimulatedNode], targets: list[SimulatedNode]) -> None:
        """Move a slot key by key. After an error, wait until the nodes agree on its owner, as `rebalance` does."""
        while True:
            # A replica that has missed an earlier move can take the slot back to a third shard.
            primaries = [primary_of(self._reachable(shard)) for shard in self.system.shards if shard is not targets]
            owners = [node for node in primaries if node is not None and node.claims(slot)]
            source = owners[0] if len(owners) == 1 else primary_of(self._reachable(sources))
            target = primary_of(self._reachable(targets))
            if source is None or target is None or not self._agree_on(slot, [source, target]):
                await self._pause()
            elif target.claims(slot) or await self._try_move(slot, source, target):
                return
            else:
                await self._pause()

    def _reachable(self, nodes: list[SimulatedNode]) -> list[SimulatedNode]:
        """An operator does not see the claim of a primary that is cut off from all."""
        return [node for node in nodes if self.system.world.is_open(self.system.operator, node)]

    def _agree_on(self, slot: int, primaries: list[SimulatedNode]) -> bool:
        owners = {node.state.myself.id for node in primaries if node.claims(slot)}
        views = [{each.id for each in node.state.nodes.values() if each.slots >> slot & 1} for node in primaries]
        return len(owners) == 1 and all(view == owners for view in views)

    async def _try_move(self, slot: int, source: SimulatedNode, target: SimulatedNode) -> bool:
        set_slot = ("CLUSTER", "SETSLOT", slot)
        source_id, target_id = source.state.myself.id, target.state.myself.id
        for node, state, other in ((target, "IMPORTING", source_id), (source, "MIGRATING", target_id)):
            if not await self._succeeds(node, *set_slot, state, other):
                return False
        migrate = ("MIGRATE", target.address, NODE_PORT, "", 0, _MIGRATE_TIMEOUT_MS, "REPLACE", "KEYS")
        while keys := await self.system.operator.call(source, "CLUSTER", "GETKEYSINSLOT", slot, 2):
            if isinstance(keys, ErrorReply) or not await self._succeeds(source, *migrate, *keys):
                return False
        for node in (target, source):
            if not await self._succeeds(node, *set_slot, "NODE", target_id):
                return False
        return True

    def end_open_moves(self) -> None:
        """Start to end the move of each slot that a primary marks as migrating. If no primary imports it, it stays."""
        primaries = [node for shard in self.system.shards if (node := primary_of(self._reachable(shard)))]
        for node in primaries:
            for slot in node.state.table.migrating:
                targets = [each for each in primaries if slot in each.state.table.importing]
                if targets:
                    self.start(self._finish_move(slot, node, targets[0]))
                else:
                    self.start(self._close_slot(node, slot))

    async def _finish_move(self, slot: int, source: SimulatedNode, target: SimulatedNode) -> None:
        await self._try_move(slot, source, target)

    async def _close_slot(self, node: SimulatedNode, slot: int) -> None:
        await self._succeeds(node, "CLUSTER", "SETSLOT", slot, "STABLE")

    async def add_replica(self, node: SimulatedNode) -> None:
        """Make a new node of a cluster a replica in its shard.

        Like the tools, wait until all nodes know it. They never learn of it if the only one that has met it is lost.
        """
        others = [other for other in self.system.shard_of(node) if other is not node]
        is_replica = False
        while not (is_replica and all(node.state.myself.id in each.state.nodes for each in self.system.nodes)):
            if (primary := primary_of(others)) is not None:
                await self._succeeds(node, "CLUSTER", "MEET", primary.address, NODE_PORT)
                await self._pause()
                is_replica = is_replica or await self._succeeds(node, "CLUSTER", "REPLICATE", primary.state.myself.id)
            await self._pause()

    async def introduce_replica(self, node: SimulatedNode) -> None:
        """Outside a cluster, keep a new replica at the primary until the sentinels know it (docs/operation.md)."""

        def is_known(sentinel: SimulatedSentinel) -> bool:
            return any(one.address.host == node.address for one in sentinel.state.groups[GROUP].nodes())

        while not all(map(is_known, self.system.sentinels)):
            groups = [each.state.groups[GROUP] for each in self.system.sentinels]
            host = max(groups, key=lambda group: group.config_epoch).primary.address.host
            link = node.server.role.link if node.is_ready else None
            if not any(map(is_known, self.system.sentinels)) and (link is None or link.host != host):
                await self._succeeds(node, "REPLICAOF", host, NODE_PORT)
                await self._succeeds(node, "CONFIG", "REWRITE")
            await self._pause()

    async def forget(self, node_id: str) -> None:
        """Let all nodes of a cluster forget one that is gone. Its replicas must follow another one first."""
        nodes = self.system.nodes
        while knowing := [node for node in nodes if not node.is_ready or node_id in node.state.nodes]:
            for node in knowing:
                await self._succeeds(node, "CLUSTER", "FORGET", node_id)
            await self._pause()

    async def add_again(self, node: SimulatedNode, former_id: str) -> None:
        """Make a node that has lost nodes.conf a replica in its shard again."""
        others = [other for other in self.system.shard_of(node) if other is not node]
        await self._until(lambda: node.is_ready and node.state.myself.id != former_id and primary_of(others))
        await self.forget(former_id)
        await self.add_replica(node)

    async def replace_voter(self, sentinel: SimulatedSentinel, former_id: str) -> None:
        """Give the vote of a sentinel that has lost its file to its successor."""
        other = next(each for each in self.system.sentinels if each is not sentinel)
        while groups := [
            name
            for name, vote in other.state.votes.items()
            if vote.decided and vote.decided.members and former_id in map(sentinel_id, vote.decided.voters)
        ]:
            await self._succeeds(other, "SENTINEL", "VOTERS", groups[0], "REPLACE", former_id, sentinel.state.my_id)
            await self._pause()


def primary_of(shard: list[SimulatedNode]) -> SimulatedNode | None:
    """Return the running node of a cluster's shard with the newest claim on slots."""
    found = [node for node in shard if node.is_running and node.is_primary and node.state.myself.slots]
    return max(found, key=lambda node: node.state.myself.config_epoch, default=None)
