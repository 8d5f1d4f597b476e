"""Which acknowledged writes may be lost without the promise of `replication-mode sync`: see docs/failures.md.

A node is disturbed while it does not run, is cut off from a server, or has a bad disk or slow scripts, and for some
time after that or after a change of its role. Outside a cluster only sentinels tell a primary that it was replaced, so
such a primary stays disturbed if a sentinel fails meanwhile. A write to the plain log must not be lost in two cases:

- No node has been disturbed since the write began.
- A node began to serve the slot without the write, although an undisturbed node of its shard had had it for some time.
  An operator who names the new primary may cause that, and so may a move of the slot. A node that only goes on after a
  pause is not judged again for older writes, nor one that restarts for those that it lacked at its promotion.
"""

from typing import Final

import attrs

from trivet_deploy.histories.operations import Kind, Operation
from trivet_deploy.simulation.host.machine import BrokenRule, Machine
from trivet_deploy.simulation.load.copies import log_of
from trivet_deploy.simulation.load.history import History, describe, entries
from trivet_deploy.simulation.rules import has_noted, served
from trivet_deploy.simulation.servers import SimulatedNode
from trivet_deploy.simulation.system import System
from trivet_node.replication.role import Cause
from trivet_node.server.failover.roles import PROMOTED
from trivet_wire.units import MS_PER_S

_SAMPLE_MS: Final = 50
_SETTLED_MS: Final = 2000
_REPLICATION_LAG_MS: Final = 500


@attrs.frozen
class _PassedOver:
    """At `time_ms`, `primary` began to serve without a value that `holder` had. `earlier_ms` is its previous start.

    `never_had` says that the primary has restarted since its promotion, at which it did not have the value.
    """

    value: str
    primary: SimulatedNode
    holder: SimulatedNode
    time_ms: float
    earlier_ms: float
    never_had: bool

    def was_needless(self, write: Operation) -> bool:
        if self.value != str(write.argument) or (self.never_had and write.worker != self.primary.name):
            return False
        return self.earlier_ms <= write.acknowledged_s * MS_PER_S < self.time_ms - _REPLICATION_LAG_MS


class Losses:
    """`logs` has the slot of each plain log that is written without the promise."""

    def __init__(self, system: System) -> None:
        self.logs: dict[str, int] = {}
        self._system = system
        self._world = system.world
        self._disturbed_ms: dict[SimulatedNode, float] = {}
        self._lives = {node: (node.host, node.is_primary) for node in system.nodes}
        self._servers: dict[tuple[SimulatedNode, str], bool] = {}
        # When each process has last begun to serve each log.
        self._began_ms: dict[tuple[object, str], float] = {}
        # For the node of each shard that was promoted last: its process and its logs at that time.
        self._promotions: dict[SimulatedNode, tuple[object, dict[str, str]]] = {}
        # A promotion outdates the earlier ones only if it lasts: a node that is killed at once restarts as a replica.
        self._just_promoted: list[SimulatedNode] = []
        self._passed_over: list[_PassedOver] = []
        # The replaced primaries that a sentinel may have been unable to correct.
        self._uncorrected: set[SimulatedNode] = set()
        self._world.step_watchers.append(self._note_promotion)
        self._sample()

    def _note_promotion(self, node: Machine, step: str) -> None:
        if step == PROMOTED and isinstance(node, SimulatedNode) and node.server.role.cause is not Cause.RECOVERY:
            self._promotions[node] = node.host, {key: log_of(node, key) for key in self.logs}
            self._just_promoted.append(node)

    def _forget_earlier_promotions(self) -> None:
        for node in [each for each in self._just_promoted if each.is_ready]:
            self._just_promoted.remove(node)
            for other in self._system.shard_of(node) if node.is_primary else ():
                if other is not node and other not in self._just_promoted:
                    self._promotions.pop(other, None)

    def _sample(self) -> None:
        self._world.after(_SAMPLE_MS, self._sample)
        nodes = self._system.nodes if self.logs else []
        self._forget_earlier_promotions()
        self._note_uncorrected(nodes)
        for node in nodes:
            life, self._lives[node] = self._lives.get(node), (node.host, node.is_primary)
            if life != self._lives[node] or self._has_fault(node) or node in self._uncorrected:
                self._disturbed_ms[node] = self._world.now_ms
        for node in nodes:
            for key, slot in self.logs.items():
                serves = served(node) >> slot & 1 != 0
                if serves and not self._servers.get((node, key), True):
                    self._compare(node, key)
                elif self._passed_over and node.is_ready and not node.is_primary:
                    self._excuse(node, key)
                self._servers[node, key] = serves

    def _note_uncorrected(self, nodes: list[SimulatedNode]) -> None:
        sentinels = self._system.sentinels
        if self._system.shape.shards or not nodes:
            return
        groups = [group for each in sentinels for group in each.state.groups.values()]
        latest = max(groups, key=lambda group: group.config_epoch, default=None)
        if latest is None:
            return
        named = latest.current_primary().address.host
        disturbed = [node for node in nodes if node.has_run and not self._is_settled(node)]
        replaced = {node for node in disturbed if node.server.role.is_primary and node.address != named}
        has_fault = any(not each.is_running or self._world.network.has_cut(each.address) for each in sentinels)
        self._uncorrected = replaced if has_fault else replaced & self._uncorrected

    def _is_settled(self, node: SimulatedNode) -> bool:
        return self._world.now_ms - self._disturbed_ms.get(node, -_SETTLED_MS) >= _SETTLED_MS

    def _has_fault(self, node: SimulatedNode) -> bool:
        disk = node.storage
        if not (node.is_running and node.is_ready) or node.script_ms or disk.write_error or disk.sync_error:
            return True
        return disk.sync_ms > _SAMPLE_MS or self._world.network.has_cut(node.address)

    def _compare(self, node: SimulatedNode, key: str) -> None:
        now_ms, own = self._world.now_ms, log_of(node, key)
        earlier_ms, self._began_ms[node.host, key] = self._began_ms.get((node.host, key), 0), now_ms
        process, logs = self._promotions.get(node, (node.host, {}))
        for other in self._system.shard_of(node):
            if self._is_settled(other) and not self._is_unannounced(other) and not self._is_unknown(other):
                for value in entries(log_of(other, key)):
                    if value not in own:
                        never_had = process is not node.host and key in logs and value not in logs[key]
                        self._passed_over.append(_PassedOver(value, node, other, now_ms, earlier_ms, never_had))

    def _is_unannounced(self, node: SimulatedNode) -> bool:
        """Return whether a sentinel's promotion has arrived after its failover had ended: see docs/failures.md."""
        if not (node.is_primary and node.server.role.cause is Cause.REPLICAOF and self._system.sentinels):
            return False
        groups = [group for each in self._system.sentinels for group in each.state.groups.values()]
        return all(group.current_primary().address.host != node.address for group in groups)

    def _is_unknown(self, node: SimulatedNode) -> bool:
        """Return whether the primary has failed before a sentinel has learned of this replica: see docs/failures.md."""
        groups = [group for each in self._system.sentinels for group in each.state.groups.values()]
        hosts = [{each.address.host for each in group.nodes()} for group in groups if not group.cluster]
        return any(node.address not in known for known in hosts)

    def _excuse(self, node: SimulatedNode, key: str) -> None:
        """A replaced primary that has returned and is a replica now has not lost what the other node still has."""
        for each in list(self._passed_over):
            if each.primary is node and each.holder.is_primary and each.value in entries(log_of(each.holder, key)):
                self._passed_over.remove(each)

    def check(self, histories: list[History], nodes: list[SimulatedNode]) -> None:
        """Raises BrokenRule."""
        calm_ms = max(self._disturbed_ms.values(), default=-_SETTLED_MS) + _SETTLED_MS
        has_excuse = has_noted(self._world, " FAILOVER FORCE", " FAILOVER TAKEOVER:", "MIGRATE", "loses its")
        for key, slot in self.logs.items():
            kept = "".join(log_of(node, key) for node in nodes if node.claims(slot))
            for write in (each for history in histories for each in history.operations.get(key, ())):
                if write.kind != Kind.APPEND or not write.succeeded or f"{write.argument}," in kept:
                    continue
                if write.started_s * MS_PER_S > calm_ms:
                    raise BrokenRule(f"needless loss: no node was disturbed after {describe(write)}")
                for each in () if has_excuse else self._passed_over:
                    if each.was_needless(write):
                        text = f"{each.primary} began to serve without it, and {each.holder} had it"
                        raise BrokenRule(f"needless loss: {describe(write)}; {text}")
