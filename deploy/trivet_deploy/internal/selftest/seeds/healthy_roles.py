"""A healthy primary must not be replaced, and a healthy member must not be removed.

A change is needless if neither of its two nodes, nor any voter, is *disturbed*. These disturb a server:

- Each line of a fault in the timeline that names it.
- It does not run, works slowly, has a disk that fails or needs over a second for an fsync, or has impaired links.
- An operator sends an order to a node of its shard, or the shard has a change that was not needless.

A disturbance has consequences, such as late messages and repeated elections. So all end together, when the system has
been calm and free of faults for some time.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from trivet_deploy.internal.selftest.seeds.heavy_work import is_calm
from trivet_deploy.internal.selftest.system import System
from trivet_deploy.servers.simulated_host.machine import BrokenRule, Machine
from trivet_deploy.servers.simulated_host.servers import SimulatedNode, SimulatedServer
from trivet_node.clients.pause import NOTHING
from trivet_node.server.failover.roles import PROMOTED
from trivet_wire.connection import Argument
from trivet_wire.record.messages import Record
from trivet_wire.units import US_PER_MS

HEALTHY_FSYNC_MS: Final = 1000
_SAMPLE_MS: Final = 50
_CALM_SAMPLE_MS: Final = 500
_CALM_MS: Final = 2000
_ORDERS: Final = (
    "FAILOVER",
    "REPLICAOF",
    "CLIENT PAUSE",
    "CLIENT KILL",
    "CONFIG SET",
    "SENTINEL FAILOVER",
    "CLUSTER FAILOVER",
    "CLUSTER REPLICATE",
    "CLUSTER RESET",
)


class HealthyRoles:
    """Lets a needless change end the run, from its creation in a whole system on."""

    def __init__(self, system: System) -> None:
        self._system = system
        self._world = system.world
        self._disturbed: set[str] = set()
        self._calm_since_ms = self._calm_seen_ms = self._world.now_ms
        self._lines = len(self._world.timeline)
        self._hosts = {server: server.host for server in system.servers}
        # Of each shard: the node that was promoted last, and the latest shard configuration by its ID.
        self._leaders = {node for node in system.nodes if node.is_primary}
        self._records: dict[str, Record] = {}
        self._world.step_watchers.append(self._check_promotion)
        system.request_watchers.append(self._note_request)
        self._sample()

    def _sample(self) -> None:
        self._world.after(_SAMPLE_MS, self._sample)
        self._note_faults()
        for node in self._system.nodes:
            if node.is_ready and (record := node.server.synchronous.in_sync.configuration):
                self._check_members(record)
        now_ms = self._world.now_ms
        if self._disturbed and now_ms >= max(self._calm_seen_ms, self._calm_since_ms) + _CALM_SAMPLE_MS:
            self._calm_seen_ms = now_ms
            is_paused = any(node.is_ready and node.server.pauses.kind != NOTHING for node in self._system.nodes)
            if is_paused or not is_calm(self._system):
                self._calm_since_ms = now_ms
            elif now_ms - self._calm_since_ms >= _CALM_MS:
                self._disturbed.clear()

    def _disturb(self, names: Iterable[str]) -> None:
        for name in names:
            self._disturbed.add(name)
            self._calm_since_ms = self._world.now_ms

    def _note_faults(self) -> None:
        lines, self._lines = self._world.timeline[self._lines :], len(self._world.timeline)
        self._disturb(line.source for line in lines if line.level == "fault" and line.source)
        self._disturb(server.name for server in self._system.servers if self._has_fault(server))
        self._hosts = {server: server.host for server in self._system.servers}

    def _has_fault(self, server: SimulatedServer) -> bool:
        disk, host = server.storage, server.host
        if host is None or host.is_paused or host is not self._hosts.get(server):
            return True
        # A slow fsync can outlast the fault that has made it slow.
        rest_ms = host.syncs_until_us / US_PER_MS - self._world.now_ms if server.name in self._disturbed else 0
        if disk.write_error or disk.sync_error or disk.directory_error or max(disk.sync_ms, rest_ms) > HEALTHY_FSYNC_MS:
            return True
        if isinstance(server, SimulatedNode) and (not server.is_ready or server.script_ms or server.change_ms):
            return True
        return self._world.network.is_impaired(server.address)

    def _note_request(self, server: SimulatedServer, request: Sequence[Argument]) -> None:
        words = [word.decode(errors="replace") if isinstance(word, bytes) else str(word) for word in request[:2]]
        if " ".join(words).upper().startswith(_ORDERS):
            shard = next((each for each in self._system.shards if server in each), [])
            self._disturb(each.name for each in (server, *shard))

    def _check_promotion(self, node: Machine, step: str) -> None:
        if step == PROMOTED and isinstance(node, SimulatedNode) and node in self._system.nodes:
            shard = self._system.shard_of(node)
            replaced = [each for each in shard if each in self._leaders and each is not node]
            self._leaders = self._leaders.difference(shard) | {node}
            for each in replaced:
                self._judge(node, each, f"needless failover: {node} has replaced {each}")

    def _check_members(self, record: Record) -> None:
        """A new primary is the only member, and the end of the mode leaves none. Neither is a removal."""
        before = self._records.setdefault(record.id, record)
        if record.version <= before.version:
            return
        self._records[record.id] = record
        if not record.members or record.primary != before.primary:
            return
        nodes = {f"{node.address}:{node.port}": node for node in self._system.nodes}
        primary, kept = nodes.get(record.primary.address), {member.node for member in record.members}
        for member in before.members:
            node = nodes.get(member.address)
            if member.node not in kept and primary is not None and node is not None:
                self._judge(primary, node, f"needless removal: {primary} has removed {node}")

    def _judge(self, actor: SimulatedNode, victim: SimulatedNode, text: str) -> None:
        self._note_faults()
        system = self._system
        voters: Iterable[SimulatedServer] = system.voters or self._leaders
        if self._disturbed.isdisjoint(each.name for each in (actor, victim, *voters)):
            self._world.fail(BrokenRule(f"{text}, although both are healthy, as are their links and the voters"))
        self._disturb(each.name for each in system.shard_of(victim))
