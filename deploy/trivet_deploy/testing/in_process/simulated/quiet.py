"""Skips the time in which the servers have nothing to do but exchange heartbeats.

A skip moves the time of the world, the application's clocks and the servers' time of day. It does not move the servers'
monotonic clocks or their timers, so no link times out. Keys expire and clients time out: a skip ends
shortly before the next such moment, and the servers then reach it as usual.
"""

import math
from collections.abc import Iterator
from typing import Final

from trivet_deploy.servers.simulated_host.clock import MachineClock
from trivet_deploy.servers.simulated_host.machine import World
from trivet_deploy.servers.simulated_host.scheduler import Scheduler
from trivet_deploy.servers.simulated_host.servers import SimulatedNode, SimulatedSentinel
from trivet_deploy.testing.in_process.loopback import InProcessLinks, Loopback
from trivet_deploy.testing.in_process.machines import GroupMachine, GroupProxy
from trivet_node.clients.blocking import FOREVER, KeyWait
from trivet_node.clients.client import PRIMARY, REPLICA
from trivet_node.keyspace.keyspace import EXPIRE_DELETES
from trivet_node.server.connections.clock import shorten_waits
from trivet_node.server.state import Server
from trivet_wire.units import US_PER_MS, US_PER_S

# The servers are left this long after the last request, and before the next moment that matters. They tick in it.
MARGIN_US: Final = 150_000
# Healthy servers are quiet this long after their last line of log. Replicas try to connect once in a second.
_SETTLING_US: Final = 1_200_000
# After a fault, failovers have ended within so many of the timeouts that detect it.
_TIMEOUTS_TO_SETTLE: Final = 6
# A client that waits for idle entries of a stream has no moment that can be looked up. No skip is longer then.
_CAREFUL_SKIP_US: Final = 1_000_000
_NEVER_MS: Final = 2**62


class SkippingScheduler(Scheduler):
    skipped_us = 0

    def run(self, duration_us: float = math.inf) -> None:
        """Most steps of a waiting application have no call, and so need no greenlet."""
        next_us, until_us = self.next_us(), self.now_us + duration_us
        if next_us is not None and next_us > until_us and self._failure is None and not self.is_running:
            self.now_us = int(until_us)
        else:
            super().run(duration_us)

    def skip(self, duration_us: int) -> None:
        self.now_us += duration_us
        self.skipped_us += duration_us
        self._timers[:] = [(moment_us + duration_us, number, timer) for moment_us, number, timer in self._timers]


class SkippingClock(MachineClock):
    def __init__(self, scheduler: SkippingScheduler) -> None:
        super().__init__(scheduler)
        self._skipping = scheduler

    def monotonic_us(self) -> int:
        return super().monotonic_us() - self._skipping.skipped_us


class Quiet:
    """Watches the servers while the application waits."""

    def __init__(self, world: World, loopback: Loopback) -> None:
        self._world = world
        self._loopback = loopback
        self._faults: object = None
        self._logged_bytes = 0
        self._settled_at_us = 0

    def is_settled(self, for_us: int = 0) -> bool:
        """Return whether the servers had dealt with all events `for_us` ago. Call it ten times in a second."""
        servers, now_us = self._servers(), self._world.scheduler.now_us
        links = self._links()
        stopped = self.stopped()
        broken = [(each.rules, each.delays) for each in links if each.rules or each.delays]
        faults = stopped, broken
        logged_bytes = sum(server.logged_bytes for server in servers)
        if faults != self._faults:
            self._settled_at_us = now_us + (self._failover_us() if stopped or broken else _SETTLING_US)
        elif logged_bytes != self._logged_bytes and not stopped and not broken:
            # While a fault lasts, servers log each attempt to connect.
            self._settled_at_us = now_us + _SETTLING_US
        self._faults, self._logged_bytes = faults, logged_bytes
        return now_us >= self._settled_at_us + for_us

    def skip(self, scheduler: SkippingScheduler, duration_us: int) -> None:
        """Skip time, and let it count for the nodes' clients."""
        skipped_ms = (scheduler.skipped_us % US_PER_MS + duration_us) // US_PER_MS
        scheduler.skip(duration_us)
        for node in self._servers():
            if isinstance(node, SimulatedNode) and node.is_ready:
                _count_skip(node.server, skipped_ms)

    def is_busy(self) -> bool:
        """Return whether a server is in the middle of a command, a proxy holds one, or a link is about to deliver."""
        # The timers of a proxy do not fire in a skip.
        if any(isinstance(each, GroupProxy) and each.holds_clients for each in self._servers()):
            return True
        is_blocked = any(each.host and each.is_running and each.host.is_blocked for each in self._servers())
        return is_blocked or any(links.is_delaying() for links in self._links())

    def round_trip_us(self) -> int:
        """Return for how long slow links can hold up a request and its reply."""
        delays_ms = [rule.delay_ms for links in self._links() for rule in links.rules]
        delays_ms += [max(filter(None, links.delays.values()), default=0) for links in self._links()]
        return 2 * sum(filter(None, delays_ms)) * US_PER_MS

    def stopped(self) -> list[str]:
        """Return a sentence for each server that does not run."""
        servers = (server for server in self._servers() if not server.is_running)
        return [f"{server.name} is {'paused' if server.is_up else 'dead'}." for server in servers]

    def next_us(self) -> float:
        """Return the next moment at which a client could hear from a server without asking."""
        now_us = self._world.scheduler.now_us
        found = math.inf
        for node in self._servers():
            if isinstance(node, SimulatedNode) and node.is_running and node.is_ready:
                unix_us = node.clock.unix_us()
                for moment_ms in _moments_ms(node.server, unix_us // US_PER_MS):
                    if 0 < moment_ms < _NEVER_MS:
                        found = min(found, now_us + moment_ms * US_PER_MS - unix_us)
        return found

    def _servers(self) -> list[GroupMachine]:
        return [machine for machine in self._world.machines if isinstance(machine, GroupMachine)]

    def _links(self) -> list[InProcessLinks]:
        owners = self._loopback.owners.values()
        return list({owner.links: None for owner in owners if owner.links is not None})

    def _failover_us(self) -> int:
        timeouts_ms = [0]
        for server in self._servers():
            if isinstance(server, SimulatedSentinel) and server.is_running:
                timeouts_ms += [group.settings.down_after_ms for group in server.state.groups.values()]
            elif isinstance(server, SimulatedNode) and server.is_ready and server.server.cluster is not None:
                timeouts_ms.append(server.server.config.cluster_node_timeout)
        return _SETTLING_US + _TIMEOUTS_TO_SETTLE * max(timeouts_ms) * US_PER_MS


def _count_skip(server: Server, skipped_ms: int) -> None:
    shorten_waits(server, skipped_ms)
    for client in server.clients.values():
        if client.flags & (PRIMARY | REPLICA) == 0:
            client.created_ms -= skipped_ms
            client.last_active_ms -= skipped_ms
            if client.over_soft_limit_since_ms != 0:
                client.over_soft_limit_since_ms -= skipped_ms
    for replica in server.replication.replicas.connected:
        # A working replica reports in each second. One that has not would have stayed silent.
        if replica.acknowledged_ms and replica.lag_s(server.monotonic_ms) > 1:
            replica.acknowledged_ms -= skipped_ms
            server.changes.report()


def _moments_ms(server: Server, now_ms: int) -> Iterator[int]:
    """Yield times of day at which a node acts by itself. Some mean `never`."""
    soon_ms = now_ms + _CAREFUL_SKIP_US // US_PER_MS
    lead_ms = now_ms - server.stopwatch.clock.monotonic_ms()
    for wait in server.blocking.waits():
        if isinstance(wait, KeyWait) and wait.depends_on_time:
            yield soon_ms
        elif wait.timeout_at_ms != FOREVER:
            yield wait.timeout_at_ms + lead_ms
    if server.pauses.until_ms + lead_ms >= now_ms:
        yield server.pauses.until_ms + lead_ms
    if timeout_ms := server.config.timeout * US_PER_S // US_PER_MS:
        idle = (client for client in server.clients.values() if client.may_time_out())
        yield from (client.last_active_ms + timeout_ms + lead_ms for client in idle)
    keyspace = server.keyspace
    # Otherwise nobody can tell when a key has expired.
    is_heard = server.config.notify_keyspace_events or server.tracking.clients or len(server.blocking)
    if is_heard and keyspace.active_expiry and keyspace.expire_mode == EXPIRE_DELETES:
        for database in keyspace.used_databases():
            yield database.field_expiry_times.first_ms()
            if database.table.expiring:
                yield database.table.check_at_ms
