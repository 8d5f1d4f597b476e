"""The state of one client in one shell, and the jobs that its callers wait for.

A shell calls `job.start(machine)`, and lets the caller wait until `job.is_done`. If the caller is cancelled, the shell
calls `job.cancel()`. No job has a timer of its own: the machine's tick() visits all that are not parked, and a parked
one at the time that it has asked for.

A signal handler can raise an exception at any point, and leave everything half changed. The shell then closes all
sockets and calls recover(). That trusts no callback: it discards all links, and each job looks at its own state.
"""

import copy
import heapq
import itertools
import math
import random
from collections.abc import Callable, Iterable
from typing import Any, Final

from trivet_client.core.calls import Call
from trivet_client.core.deadline import Deadline
from trivet_client.core.discovery import Discovery
from trivet_client.core.link import TICK_S, Host, Link
from trivet_client.core.near_cache import ReplyCache
from trivet_client.core.nodes import Nodes
from trivet_client.core.router import Router
from trivet_client.core.shards import Shards
from trivet_client.core.sources import Source
from trivet_client.errors import ClientError, ClusterUnavailable, ConnectionRejected
from trivet_client.events import TopologyChanged
from trivet_client.options import Options
from trivet_client.topology import EMPTY, Topology, first_slots
from trivet_wire.addresses import Address

CLOSED: Final = "the client was closed"
# Jobs whose times are closer than this share a tick.
_SHORTEST_TICK_S: Final = 0.004


class Job:
    """Work that takes time. `waiter` belongs to the shell."""

    machine: "Machine"
    is_done = False
    waiter: Any = None

    def start(self, machine: "Machine") -> None:
        self.machine = machine
        machine.jobs[self] = None

    def is_endless(self) -> bool:
        """Return whether the job has no deadline, as BLPOP with the timeout 0."""
        return False

    def tick(self, now: float) -> float:
        """Do what is due. Return the time of the next tick."""
        return math.inf

    def calls_on(self, link: Link) -> Iterable[tuple[Call, bool]]:
        """Return the calls whose replies the link owes, and for each whether it is a read that the node would rerun."""
        return ()

    def search_ended(self, has_changed: bool) -> None:
        """React to the end of a search for the topology."""

    def recover(self, failure: Exception) -> None:
        """Continue after an exception at an unknown point. All links are closed, and no exchange will end."""

    def cancel(self) -> None:
        """End at once, because the caller is cancelled or the client closes."""
        self.finish()

    def finish(self) -> None:
        self.is_done = True
        if self.waiter is not None:
            self.machine.host.wake(self.waiter)
            self.waiter = None
        # This comes last, so that recover() finds a job whose caller has not been woken.
        self.machine.jobs.pop(self, None)


class Machine:
    """Connects the parts of the core."""

    def __init__(self, host: Host, source: Source, options: Options, rng: random.Random) -> None:
        self.host = host
        self.options = options
        self.rng = rng
        self.clustered = source.clustered
        self.knows_replicas = source.knows_replicas
        self.is_closed = False
        self.jobs: dict[Job, None] = {}
        # The jobs that wait for a shard or a signal, with the time of their next tick. `_alarms` is a heap of these.
        self.parked: dict[Job, float] = {}
        self._alarms: list[tuple[float, int, Job]] = []
        self._alarm_numbers = itertools.count()
        # The jobs with the links of the subscriptions (see `Subscriber.start`).
        self.feeds: dict[bool, Job] = {}
        self.router = Router(EMPTY, options, rng, source.clustered)
        self.cache = None if options.near_cache is None else ReplyCache(options.near_cache)
        self.nodes = Nodes(host, options, self.cache, self._request_topology, self._wants_late_replies)
        self._all_nodes = [self.nodes] if source.options is None else [self.nodes, Nodes(host, source.options)]
        self.discovery = Discovery(host, source, options, nodes=self._all_nodes[-1], rng=rng, on_end=self._search_ended)
        self.shards = Shards(host, self.router, self.nodes, self.discovery)

    def has(self, job: Job | None) -> bool:
        return job in self.jobs or job in self.parked

    def park(self, job: Job, until: float = math.inf) -> None:
        self.parked[job] = until
        self.jobs.pop(job, None)
        if until < math.inf:
            heapq.heappush(self._alarms, (until, next(self._alarm_numbers), job))
            self.host.tick_by(until)

    def unpark(self, job: Job) -> None:
        self.jobs[job] = None
        self.parked.pop(job, None)
        if not self.parked:
            self._alarms.clear()

    def tick(self) -> None:
        now = self.host.now()
        times = [nodes.tick(now) for nodes in self._all_nodes]
        times.append(self.shards.tick(now))
        for node in self.nodes.late(now, besides=self.shards.troubled):
            if node.is_primary:
                self.discovery.hurry(node.late_s(now))
            elif node.is_slow(now):
                self.discovery.request()
        times.append(self._tick_parked(now))
        times += [job.tick(now) for job in list(self.jobs) if not job.is_done]
        times.append(self.discovery.tick(now))
        self.host.tick_by(max(min(times), now + _SHORTEST_TICK_S))

    def cause_of_delay(self, usual: str) -> str:
        """Return the cause to name when a deadline has passed."""
        return next(filter(None, (nodes.login.obstacle for nodes in self._all_nodes)), usual)

    def connect_to_primaries(self) -> None:
        """Open the shared links, so that the first calls need not wait for them."""
        for address in self.router.live_primaries:
            self.nodes.at(address).shared_link()

    def recover(self, failure: Exception) -> None:
        """Start again with new links. `failure` is the cause that the jobs see."""
        for nodes in self._all_nodes:
            nodes.discard(failure)
        if self.cache is not None:
            self.cache.clear()
        self.shards.clear()
        for job in list(self.parked):
            self.unpark(job)
        self.router.use_topology(self.discovery.topology)
        self.nodes.use_topology(self.discovery.topology, self.host.now())
        self.discovery.stop()
        self.discovery.request(0)
        for job in list(self.jobs):
            if job.is_done:
                job.finish()
            else:
                job.recover(failure)

    def close(self) -> None:
        self.is_closed = True
        self.discovery.stop()
        for job in [*self.jobs, *self.parked]:
            if not job.is_done:
                job.cancel()
        for nodes in self._all_nodes:
            nodes.close()
        if self.cache is not None:
            self.cache.clear()

    def _tick_parked(self, now: float) -> float:
        """Return the time of the next alarm."""
        if len(self._alarms) > 2 * len(self.parked):
            # Most alarms belong to jobs that have left, and would keep their values in memory.
            times = ((until, job) for job, until in self.parked.items() if until < math.inf)
            self._alarms = sorted((until, next(self._alarm_numbers), job) for until, job in times)
        while self._alarms and self._alarms[0][0] <= now:
            until, _, job = heapq.heappop(self._alarms)
            if self.parked.get(job) == until:
                due_at = job.tick(now)
                if job in self.parked:
                    self.park(job, max(due_at, now + _SHORTEST_TICK_S))
        return self._alarms[0][0] if self._alarms else math.inf

    def _wants_late_replies(self, link: Link) -> bool:
        """Other calls keep their `response_timeout_s`, unless a read such as KEYS would stop the node once more."""
        owed = [each for job in self.jobs for each in job.calls_on(link)]
        reads = [call for call, would_rerun in owed if would_rerun]
        is_wanted = 0 < len(reads) == len(owed) or any(call.may_run_long for call in reads)
        return is_wanted and link.address in self.router.live_primaries

    def _request_topology(self) -> None:
        self.discovery.request()

    def _search_ended(self, is_new_cluster: bool) -> None:
        router, topology = self.router, self.discovery.topology
        former, moves, served_before = router.fetched, router.moves, router.primary_of
        has_changed = is_new_cluster or topology != former
        if self.discovery.failure is None:
            if has_changed or moves:
                router.use_topology(topology)
                if self.cache is not None and served_before != router.primary_of:
                    self.cache.clear()
            self.nodes.use_topology(topology, self.host.now())
        has_moved = not self.discovery.doubtful and router.confirm_moves()
        if has_changed:
            self.host.report(TopologyChanged(topology, is_new_cluster))
            for shard, slot in first_slots(former).items():
                if shard.primary not in topology.primaries:
                    self.shards.await_last_replies(shard.primary, slot)
                    self.nodes.at(shard.primary).stop_reconnecting()
        is_rejected = topology is EMPTY and isinstance(self.discovery.failure, ConnectionRejected)
        jobs = [*self.jobs, *(self.parked if is_rejected else ())]
        # Calls may wait for a node that only a redirection had named.
        has_lost_moves = any(router.primary_of[slot] != address for slot, address in moves.items())
        if has_changed or has_moved or has_lost_moves:
            self.shards.topology_changed(has_lost_moves or _primaries(former) != _primaries(router.fetched))
        for job in jobs:
            if not job.is_done:
                job.search_ended(has_changed or has_moved)


def _primaries(topology: Topology) -> list[tuple[int, Address | None]]:
    return [(first, None if shard is None else shard.primary) for first, shard in topology.ranges]


class Refresh(Job):
    """Waits for a topology that is fetched after its start. It searches once if `timeout_s` is 0."""

    def __init__(self, timeout_s: float) -> None:
        self.failure: ClientError | None = ClusterUnavailable("no server has answered in time")
        self._timeout_s = timeout_s

    def start(self, machine: Machine) -> None:
        self._deadline = Deadline(machine.host.now(), self._timeout_s)
        self._earlier_searches = machine.discovery.searches_started
        super().start(machine)
        machine.discovery.request(0)
        machine.host.tick_by(self._deadline.at)

    def tick(self, now: float) -> float:
        deadline = self._deadline.after_stalls(self.machine.host.stalls, now)
        if now >= deadline:
            self.failure = ClusterUnavailable(self.machine.cause_of_delay(str(self.failure)))
            self.finish()
        return deadline

    def search_ended(self, has_changed: bool) -> None:
        discovery = self.machine.discovery
        if discovery.searches_ended > self._earlier_searches:
            self.failure = copy.copy(discovery.failure)
            if self.failure is None or isinstance(self.failure, ConnectionRejected) or not self._timeout_s:
                self.finish()
            else:
                discovery.request()


class Signal:
    """Tells the jobs that wait for an object that it has changed."""

    def __init__(self) -> None:
        self.waiting: dict[Until, None] = {}

    def notify(self) -> None:
        for job in list(self.waiting):
            if job.condition():
                job.finish()


class Until(Job):
    """Waits until `condition()` holds after a signal, or until `timeout_s` is over."""

    def __init__(self, signal: Signal, condition: Callable[[], object], timeout_s: float = math.inf) -> None:
        self.condition = condition
        self._signal = signal
        self._timeout_s = timeout_s

    def start(self, machine: Machine) -> None:
        now = machine.host.now()
        self._deadline = now + self._timeout_s
        super().start(machine)
        self._signal.waiting[self] = None
        if self.condition():
            self.finish()
        else:
            machine.park(self, self._deadline)
            machine.host.tick_by(now + TICK_S)

    def tick(self, now: float) -> float:
        # An interruption may have swallowed the signal.
        if now >= self._deadline or self.condition():
            self.finish()
        return self._deadline

    def is_endless(self) -> bool:
        return self._timeout_s == math.inf

    def finish(self) -> None:
        self.machine.unpark(self)
        self._signal.waiting.pop(self, None)
        super().finish()
