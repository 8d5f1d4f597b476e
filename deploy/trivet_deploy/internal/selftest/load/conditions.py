"""What has happened to each server: its faults, its changes of role, and whose data it has.

A server has a fault while it does not run, is cut off from another, is far away, or has a bad disk or slow scripts. A
node is settled when it has had neither a fault nor a new role for some time. Outside a cluster only sentinels tell a
primary that it was replaced, so such a primary does not settle while a sentinel has a fault or is in TILT mode.
"""

import math
from collections.abc import Iterable
from typing import Final

from trivet_deploy.internal.selftest.system import System
from trivet_deploy.servers.simulated_host.machine import Machine
from trivet_deploy.servers.simulated_host.servers import SimulatedNode, SimulatedServer
from trivet_node.clients.pause import NOTHING
from trivet_node.replication.role import Cause
from trivet_node.server.failover.roles import PROMOTED
from trivet_node.server.state import Server

SETTLED_MS: Final = 2000
_SAMPLE_MS: Final = 50
# With the timeouts of the simulation, `cluster-replica-validity-factor` refuses data that is some seconds older.
_VALID_MS: Final = 8000
# Sentinels ask a primary for its offset each second while a replica is down.
_SIGHTING_MS: Final = 1500
_NEVER: Final = -math.inf


class Conditions:
    """Also keeps `system.shards` true when a replica changes its shard."""

    def __init__(self, system: System) -> None:
        self._system = system
        self._world = system.world
        self._down_after_ms = system.shape.configuration.shape.down_after_ms
        self._fault_ms: dict[SimulatedServer, float] = {}
        self._disturbed_ms: dict[SimulatedNode, float] = {}
        self._hosts: dict[SimulatedServer, object] = {each: each.host for each in system.servers}
        self._roles = {node: node.is_primary for node in system.nodes}
        # The replaced primaries that a sentinel may have been unable to correct.
        self._uncorrected: set[SimulatedNode] = set()
        # For a replica: the process that has had the stream of its shard, and when it had that last.
        self._followers: dict[SimulatedNode, tuple[Server, float]] = {}
        self._reached_ms: dict[SimulatedNode, float] = {}
        self._in_step_ms: dict[SimulatedNode, float] = {}
        # When each node last had no fault, and when it last ran.
        self._sound_ms: dict[SimulatedNode, float] = {}
        self._running_ms: dict[SimulatedNode, float] = {}
        # The replication ID and offset of a replica's primary, when sentinels could last regard the replica as down.
        self._missed: dict[SimulatedNode, tuple[bytes, int]] = {}
        self._witnessed_ms: dict[SimulatedNode, float] = {}
        self._led_ms: dict[SimulatedNode, float] = {}
        # Of each shard, the node that was promoted last.
        self._leaders = {node for node in system.nodes if node.is_primary}
        self._copies = set(self._leaders)
        self._world.step_watchers.append(self._note_step)
        self._sample()

    def is_settled(self, node: SimulatedNode) -> bool:
        if self._has_fault(node) or self._hosts.get(node) is not node.host:
            return False
        return self._world.now_ms - self._disturbed_ms.get(node, _NEVER) >= SETTLED_MS

    def is_stalled(self, server: SimulatedServer) -> bool:
        """Return whether a server's process exists, but is paused or waits for its disk."""
        host = server.host
        return host is not None and (not server.is_running or host.syncs_until_us > self._world.scheduler.now_us)

    def has_had_fault(self, servers: Iterable[SimulatedServer], since_ms: float) -> bool:
        return any(self._has_fault(each) or self._fault_ms.get(each, _NEVER) >= since_ms for each in servers)

    def has_followed(self, node: SimulatedNode) -> bool:
        """Return whether a node has had the stream of its shard since it has started, or has last been a primary."""
        return node in self._followers and node.is_up and self._followers[node][0] is node.server

    def has_kept_up(self, node: SimulatedNode) -> bool:
        """Return whether a node has followed its shard, and has what was written while sentinels saw it down."""
        if not self.has_followed(node):
            return False
        history, (history_id, offset) = node.server.replication.history, self._missed.get(node, (b"", 0))
        return history.id != history_id or history.offset >= offset

    def witnessed_ms(self, node: SimulatedNode) -> float:
        """Return the time up to which the sentinels must have seen the writes that a stopped replica has missed."""
        return self._witnessed_ms.get(node, _NEVER)

    def last_follower(self, node: SimulatedNode) -> Server | None:
        """Return the last process of a replica that has had the stream of its shard. It may have ended."""
        return self._followers[node][0] if node in self._followers else None

    def reached_ms(self, node: SimulatedNode) -> float:
        """Return when the stream could last reach a replica. A silent link stays open for `repl-timeout`."""
        return self._reached_ms.get(node, _NEVER) if node in self._followers else _NEVER

    def has_led(self, node: SimulatedNode) -> bool:
        """Return whether a node has been a primary that ran, no longer ago than a replica's data stay valid."""
        return self._led_ms.get(node, _NEVER) > self._world.now_ms - _VALID_MS

    def in_step_ms(self, node: SimulatedNode) -> float:
        """Return when a replica last applied the stream of its primary while both were settled."""
        return self._in_step_ms.get(node, _NEVER)

    def has_copy(self, node: SimulatedNode) -> bool:
        """Return whether a node has ever got the data of its shard, and has not lost its disk since."""
        return node in self._copies

    def is_leader(self, node: SimulatedNode) -> bool:
        """Return whether a node is the last one of its shard that was promoted, and still has its data."""
        return node in self._leaders and node in self._copies

    def can_lead(self, node: SimulatedNode) -> bool:
        """Return whether a shard must go on with this node. Any other could destroy the only copy of its data."""
        if node.is_primary:
            # If nobody has heard of its promotion, the former primary may have renewed its claim and taken writes.
            rivals = [each for each in self._system.shard_of(node) if self._system.shape.shards and each.is_primary]
            is_outdated = any(each.state.myself.config_epoch > node.state.myself.config_epoch for each in rivals)
            return self.is_leader(node) and not is_outdated
        if not self._system.shape.has_files:
            # A cache heals by itself, with any replica that its shard has had.
            return node.has_run and node.server.role.is_replica and node in self._copies
        led_ms = max(self._led_ms.get(each, _NEVER) for each in self._system.shard_of(node))
        # As in Redis, the cluster's vote also counts the time since the failure, in which faults prevented an election.
        age_ms = self._world.now_ms - min(led_ms, self.reached_ms(node))
        has_expired = age_ms > _VALID_MS * self._system.shape.time_scale
        if has_expired and not self._system.sentinels:
            return False
        return self.has_kept_up(node) and self._followers[node][1] > led_ms - _VALID_MS

    def note_lost_files(self, node: SimulatedNode) -> None:
        self._copies.discard(node)

    def _note_step(self, node: Machine, step: str) -> None:
        if not isinstance(node, SimulatedNode) or node not in self._system.nodes:
            return
        if step == PROMOTED and node.server.role.cause is not Cause.RECOVERY:
            self._leaders = self._leaders.difference(self._system.shard_of(node)) | {node}
        elif step == "role: a primary has become a replica":
            self._followers.pop(node, None)
            if self._system.shape.shards and not node.server.replication.history.offset:
                # It has restarted without any write of its shard.
                self._copies.discard(node)
        elif step == "full synchronization: the replica has replaced its data":
            # The link may have ended during the load, and the snapshot can have any age.
            self._followers[node] = node.server, _NEVER
        if step.startswith(("role:", "full synchronization:", "partial synchronization:")):
            self._look_at_link(node)

    def _sample(self) -> None:
        self._world.after(_SAMPLE_MS, self._sample)
        now_ms, nodes = self._world.now_ms, self._system.nodes
        for server in self._system.servers:
            if self._has_fault(server) or self._hosts.get(server) is not server.host:
                self._fault_ms[server], self._hosts[server] = now_ms, server.host
        self._note_uncorrected(nodes)
        for node in nodes:
            is_primary = node.is_primary
            if self._fault_ms.get(node) == now_ms or self._roles.get(node) != is_primary or node in self._uncorrected:
                self._disturbed_ms[node], self._roles[node] = now_ms, is_primary
            if is_primary and node.is_running:
                self._led_ms[node] = now_ms
            self._look_at_link(node)
            self._note_absence(node)

    def _note_absence(self, node: SimulatedNode) -> None:
        system, now_ms = self._system, self._world.now_ms
        if self._fault_ms.get(node) != now_ms:
            self._sound_ms[node] = now_ms
        if node.is_running:
            self._running_ms[node] = now_ms
        if (
            now_ms - self._sound_ms.get(node, now_ms) < self._down_after_ms
            or not system.sentinels
            or not self.has_followed(node)
        ):
            return
        is_down = now_ms - self._running_ms.get(node, now_ms) > 2 * self._down_after_ms + _SIGHTING_MS
        for primary in filter(self.is_leader, system.shard_of(node)):
            if primary.is_running and primary.is_primary:
                self._missed[node] = node.server.replication.history.id, primary.server.replication.history.offset
                if (
                    is_down
                    and self.is_settled(primary)
                    and not self.has_had_fault(system.sentinels, now_ms - _VALID_MS)
                ):
                    self._witnessed_ms[node] = now_ms - _SIGHTING_MS

    def _look_at_link(self, node: SimulatedNode) -> None:
        link = node.server.role.link if node.is_ready else None
        if link is None:
            return
        if self._system.regroup(node):
            self._followers.pop(node, None)
            self._in_step_ms.pop(node, None)
            self._witnessed_ms.pop(node, None)
            self._copies.discard(node)
        if link.client is not None:
            primary = next((each for each in self._system.shard_of(node) if each.address == link.host), None)
            if primary is not None:
                self._followers[node] = node.server, self._world.now_ms
                if primary.is_running and node.is_running and self._world.is_open(primary, node):
                    self._reached_ms[node] = self._world.now_ms
                # A replica that is paused or cut off may not know yet that its primary has lost everything.
                if primary.is_ready and primary.server.replication.history.id == node.server.replication.history.id:
                    self._copies |= {node, primary}
                if self.is_settled(node) and self.is_settled(primary) and node.server.pauses.kind == NOTHING:
                    self._in_step_ms[node] = self._world.now_ms

    def _note_uncorrected(self, nodes: list[SimulatedNode]) -> None:
        sentinels = self._system.sentinels
        groups = [group for each in sentinels for group in each.state.groups.values()]
        if self._system.shape.shards or not groups:
            return
        named = max(groups, key=lambda group: group.config_epoch).current_primary().address.host
        disturbed = [node for node in nodes if node.has_run and not self.is_settled(node)]
        primaries = [node for node in disturbed if node.server.role.is_primary]
        replaced = {node for node in primaries if node.address != named or node not in self._leaders}
        are_hindered = any(self._has_fault(each) or each.state.in_tilt for each in sentinels)
        self._uncorrected = replaced if are_hindered else replaced & self._uncorrected

    def _has_fault(self, server: SimulatedServer) -> bool:
        disk = server.storage
        if not server.is_running or disk.write_error or disk.sync_error or disk.sync_ms > _SAMPLE_MS:
            return True
        if self.is_stalled(server):
            return True
        if isinstance(server, SimulatedNode) and (server.script_ms or not server.is_ready):
            return True
        return self._world.network.is_impaired(server.address)
