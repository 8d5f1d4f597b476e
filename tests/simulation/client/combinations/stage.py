"""One run of a plan: its servers and faults, and the checks that all calls share.

The checks are strict unless a fault explains an outcome, so the stage knows when each fault began and ended, and which
shards it concerned. No fault lasts as long as `retry_timeout_s`. A failover without synchronous replication can undo
writes. That is the only fault that explains a lost or repeated step.

Names belong to one of two shards of a cluster: faults strike the shard HOT, and the shard COLD must go on meanwhile.
"""

import asyncio
import contextlib
import itertools
import math
import random
import ssl
import time
import types
from enum import Enum, auto
from functools import partial
from time import monotonic

import anyio
import trio
from attrs import define

from tests.simulation.client.applications import connect, together
from tests.simulation.client.combinations import sockets
from tests.support.shells import Shell
from trivet_client import ClientError, ClusterUnavailable, ConnectionLost, key_slot
from trivet_deploy import LocalCluster, LocalSentinels, LocalServer

HOT, COLD = "hot", "cold"
BOTH = frozenset((HOT, COLD))
_SLOTS = {HOT: range(11000, 16384), COLD: range(5000)}
CLIENT_NAME = "the-application"
MAX_BULK_BYTES = 1_200_000
RETRY_TIMEOUT_S = 10
# Tasks act at multiples of this time, so that their calls meet.
BEAT_S = 0.5
# The client probes a failed shard at least once a second.
_RECOVERY_S = 1.5
# What a socket takes at once. A task of trio can miss a turn of the event loop before it writes the next piece.
_TURN_BYTES = 200_000
# To each node: for ordinary calls, repetitions, replica reads, subscriptions, and small and large confirmed steps.
_SHARED_CONNECTIONS = 6
_LONGEST_RUN_S = 200


class Outcome(Enum):
    DONE = auto()
    NOT_RUN = auto()
    # Both of these may have run.
    LOST = auto()
    CANCELLED = auto()


@define
class Trouble:
    """The time from the start of a fault until the servers are healthy again."""

    shards: frozenset
    began_at: float
    ended_at: float = math.inf


def make_servers(plan, seed):
    settings = {"proto-max-bulk-len": MAX_BULK_BYTES, "client-output-buffer-limit": "pubsub 1mb 0 0"}
    common = {"server": "simulated", "seed": seed, "settings": settings, "down_after_ms": int(plan.down_after_s * 1000)}
    if plan.servers == "server":
        return LocalServer(**common)
    return (LocalCluster if plan.servers == "cluster" else LocalSentinels)(sync=plan.sync, **common)


class Stage:
    """`client` is under test. `observer` is a plain client, which prepares data and looks at them after the run."""

    def __init__(self, plan, servers):
        self.plan, self.servers, self.shell = plan, servers, Shell(plan.shell)
        # The sentence of each broken promise, with the details of its first case.
        self.findings = {}
        self.has_changed_primary = self.may_have_lost_writes = False
        # One request and its reply. The event loop needs a turn each to write, to read, and to wake the caller.
        self.trip_s = 2 * plan.delay_s + 3 * plan.turn_s + 0.003
        # The activities add how many bytes they can have under way, and how many connections they need for themselves.
        self.bulk_bytes = self.own_connections = 0
        # The specification lets these open even at `max_connections_per_node`.
        self.connections_beyond_limit = 0
        self.are_faults_over = False
        self._troubles = []
        self._has_moved_slot = False
        self._numbers, self._names = itertools.count(), []
        self._probes = [next(self._names_in("key", shard)) for shard in (HOT, COLD)]
        self._connections = sockets.Connections(CLIENT_NAME)

    # For activities.

    def expect(self, condition, finding, details=""):
        if not condition:
            self.findings.setdefault(finding, f"at {monotonic() - self._began_at:.3f} s: {details}")

    def name(self, prefix, shard=HOT):
        """Return a new name, whose keys are in that shard."""
        self._names.append(next(self._names_in(prefix, shard)))
        return self._names[-1]

    def _names_in(self, prefix, shard):
        return (name for number in self._numbers if key_slot(name := f"{prefix}-{number}") in _SLOTS[shard])

    def any_shard(self):
        return random.choice((HOT, HOT, COLD))

    async def in_thread(self, function):
        """anyio keeps its threads for asyncio beyond a run, and a later simulation could not use them."""
        await (asyncio.to_thread if self.plan.shell == "asyncio" else trio.to_thread.run_sync)(function)

    async def beats(self, count):
        """Sleep until the next beat, or a later one. Some tasks are a little late."""
        left_s = count * BEAT_S - (monotonic() - self._began_at) % BEAT_S
        await anyio.sleep(left_s + random.choice((0, 0, random.uniform(0, self.trip_s))))

    def troubled_s(self, since, shards=BOTH, until=None):
        """Return for how long faults have concerned these shards since a moment, with the client's time to recover."""
        until, total_s = until or monotonic(), 0
        for each in self._troubles:
            ended_at = each.ended_at + self._recovery_s()
            if each.shards & set(shards) and since <= ended_at and each.began_at <= until:
                total_s += min(until, ended_at) - max(since, each.began_at) + 1e-9
        return total_s

    @contextlib.contextmanager
    def trouble(self, shards):
        """The block is a fault of these shards."""
        self._troubles.append(trouble := Trouble(frozenset(shards), monotonic()))
        yield
        trouble.ended_at = monotonic()

    def may_reach_limit(self, further):
        """Return whether the activities can leave no room for this many further connections to a node."""
        # One place is kept for ordinary calls, and one for confirmed steps.
        needed = 2 + self.own_connections + self.connections_beyond_limit + further
        return needed > self.plan.options.get("max_connections_per_node", math.inf)

    def limit_s(self, trips):
        """Return the time for this many round trips, behind all the data that the application has under way."""
        return trips * self.trip_s + self.bulk_bytes / _TURN_BYTES * (2 * self.plan.turn_s + 0.002)

    async def call(self, what, shards, function, *, trips=None, may_cancel=True):
        """Await `function()`, and perhaps cancel it. Return its outcome and its result.

        While its shards are healthy, it must succeed, and within so many round trips unless `trips` is None.
        """
        began_at, outcome, result = monotonic(), Outcome.CANCELLED, None
        try:
            async with self.cancelling(may_cancel) as awaited:
                result = await awaited(function())
                outcome = Outcome.DONE
        except ClientError as error:
            self.judge_error(what, shards, began_at, error)
            outcome = Outcome.NOT_RUN if isinstance(error, ClusterUnavailable) else Outcome.LOST
        if trips is not None and outcome is Outcome.DONE and not self.troubled_s(began_at, shards):
            took_s, limit_s = monotonic() - began_at, self.limit_s(trips)
            self.expect(took_s <= limit_s, f"{what} is slow on a healthy shard", f"{took_s:.3f} s, not {limit_s:.3f} s")
        return outcome, result

    def judge_error(self, what, shards, began_at, error, *, may_stay_lost=False):
        """With `sync`, the client fetches a lost reply, unless it `may_stay_lost` like that of WAIT."""
        self.expect(self.troubled_s(began_at, shards), f"{what} gets an error from a healthy shard", repr(error))
        is_of_outage = isinstance(error, ClusterUnavailable | ConnectionLost)
        self.expect(is_of_outage, f"{what} gets an error that no outage explains", repr(error))
        is_patient = self.plan.options.keys().isdisjoint(("fail_fast", "max_waiting_calls"))
        is_early = is_patient and monotonic() - began_at < RETRY_TIMEOUT_S
        may_be_lost = isinstance(error, ConnectionLost) and (may_stay_lost or not self.plan.sync)
        self.expect(may_be_lost or not is_early, f"{what} gives up before its timeout", repr(error))

    @contextlib.asynccontextmanager
    async def cancelling(self, may_cancel=True):
        """Give a function that awaits a coroutine. For the plan's share of blocks, it cancels at a random await."""
        if not may_cancel or random.random() >= self.plan.cancel_share:
            yield lambda coroutine: coroutine
            return
        awaits = random.choice((1, 1, 1, 2, 2, 3, 5))
        delay_s = random.choice((0, 0, random.uniform(0, self.trip_s), random.uniform(0, 2 * BEAT_S)))
        # A cancel scope of anyio would cancel an asyncio task again in each turn, which no program of asyncio does.
        if self.plan.shell == "trio":
            with trio.CancelScope() as scope:
                yield partial(_calling_at, awaits, lambda: setattr(scope, "deadline", trio.current_time() + delay_s))
            return
        try:
            async with asyncio.timeout(None) as scope:
                yield partial(_calling_at, awaits, lambda: scope.reschedule(monotonic() + delay_s))
        except TimeoutError as error:
            if isinstance(error, ClientError) or not scope.expired():
                raise

    # The run.

    async def run(self, activities):
        """Each activity has a method run(), and a method check() for the time when all have ended."""
        plan, servers = self.plan, self.servers
        options = plan.options | {"tls": sockets.TlsRecords(ssl.PROTOCOL_TLS_CLIENT) if plan.has_tls_records else None}
        sockets.split_writes(servers, plan.split_share)
        with self._connections.counting():
            async with (
                connect(self.shell, servers, client_name=CLIENT_NAME, **options) as self.client,
                connect(self.shell, servers, retry_lost="safe") as self.observer,
            ):
                await self.client.refresh_topology()
                async with servers.clients_slow(int(plan.delay_s * 1000)) if plan.delay_s else contextlib.nullcontext():
                    self._began_at = monotonic()
                    await self._play(activities)
                for activity in activities:
                    await activity.check()
            await anyio.sleep(0.01)
            self._check_connections()

    async def _play(self, activities):
        async with anyio.create_task_group() as background:
            if self.plan.turn_s:
                background.start_soon(self._keep_loop_busy)
            with anyio.move_on_after(_LONGEST_RUN_S) as scope:
                await together(self._have_faults, *(activity.run for activity in activities))
            self.expect(not scope.cancelled_caught, "the application hangs")
            background.cancel_scope.cancel()
        # The release of a cancelled caller can go on in the background.
        await anyio.sleep(self.limit_s(10) if self.plan.cancel_share else 0)

    async def _keep_loop_busy(self):
        while True:
            time.sleep(self.plan.turn_s)  # noqa: ASYNC251
            await anyio.lowlevel.checkpoint()

    def _check_connections(self):
        limit = self.plan.options.get("max_connections_per_node", math.inf) + self.connections_beyond_limit
        # A call that has lost two connections is repeated on one of its own, as far as the limit allows.
        needed = math.inf if len(self.plan.faults) > 1 else _SHARED_CONNECTIONS + self.own_connections
        allowed, peak = min(limit, needed), self._connections.peak
        self.expect(max(peak.values()) <= allowed, "a node has too many connections", f"{peak}, not {allowed}")
        self.expect(not self._connections.open(), "a connection outlasts its client")

    # Faults.

    def _recovery_s(self):
        return _RECOVERY_S + self.limit_s(8)

    async def _have_faults(self):
        if self.plan.faults:
            # In a thread, a fault takes its time whatever the event loop does.
            await self.in_thread(self._cause_faults)
            await anyio.sleep(self._recovery_s())
        self.are_faults_over = True

    def _cause_faults(self):
        hot, cold = self._probes
        for fault in self.plan.faults:
            time.sleep(fault.after_s)
            primary = self._primary_of(hot)
            is_local = fault.kind in ("silence", "cut") and not self._has_moved_slot
            spares_cold = is_local and primary != self._primary_of(cold)
            with self.trouble([HOT] if spares_cold else BOTH):
                self._cause(fault, primary, hot)
            has_changed = self._primary_of(hot).port != primary.port
            self.has_changed_primary |= has_changed
            # A handover loses no write.
            has_failed_over = has_changed and fault.kind != "handover"
            self.may_have_lost_writes |= not self.plan.sync and (has_failed_over or fault.kind == "kill")

    def _cause(self, fault, primary, key):
        servers = self.servers
        if fault.kind == "handover":
            servers.failover(*[key] * isinstance(servers, LocalCluster))
            servers.wait_healthy()
        elif fault.kind == "slot_move":
            self._has_moved_slot = True
            servers.move_slot(random.choice(self._names))
        else:
            block = {
                "stall": servers.paused,
                "kill": servers.killed,
                "silence": servers.clients_silenced,
                "cut": servers.clients_cut,
                "lag": partial(servers.replicas_lagging, None),
            }[fault.kind]
            with block(*[primary] * (fault.kind != "lag")):
                time.sleep(fault.duration_s)

    def _primary_of(self, key):
        if isinstance(self.servers, LocalCluster):
            return self.servers.primary_of(key)
        return self.servers.primary if isinstance(self.servers, LocalSentinels) else self.servers.nodes[0]


@types.coroutine
def _calling_at(awaits, function, coroutine):
    """Await a coroutine, and call a function when the coroutine has waited this many times."""
    steps = coroutine.__await__()
    resume = partial(steps.send, None)
    for count in itertools.count(1):
        try:
            request = resume()
        except StopIteration as end:
            return end.value
        if count == awaits:
            function()
        try:
            resume = partial(steps.send, (yield request))
        except BaseException as error:
            resume = partial(steps.throw, error)
