"""The parts of the application. Each uses one feature of the client, and checks what its users rely on."""

import random
import time
from collections import Counter
from contextlib import nullcontext, suppress
from functools import partial
from time import monotonic

from tests.simulation.client.applications import connect, together
from tests.simulation.client.combinations.plan import SMALL_BYTES
from tests.simulation.client.combinations.stage import (
    BEAT_S,
    BOTH,
    COLD,
    HOT,
    MAX_BULK_BYTES,
    Outcome,
    Stage,
    make_servers,
)
from tests.support.shells import Shell
from trivet_client import ClientError
from trivet_client.recipes import LockLost, LockTimeout

# The round trips of a call on a new connection: to connect, log in, open a session, and load a script.
_TRIPS = 8
# A confirmed step may also wait for the group before its own, and repeat itself after it has counted the replicas.
_CONFIRMED_TRIPS = 14
# No run is this long, so nothing that a test looks for expires.
_LONG_TTL_S = 600


def findings_of(plan, seed):
    """Run a plan. Return the sentence of each broken promise, with the details of its first case."""
    with make_servers(plan, seed) as servers:
        stage = Stage(plan, servers)
        activities = [_BY_NAME[name](stage, tasks) for name, tasks in plan.activities.items()]
        stage.shell.run(partial(stage.run, activities))
    return stage.findings


class Activity:
    def __init__(self, stage, tasks):
        self.stage, self.plan, self.tasks = stage, stage.plan, tasks

    async def run(self):
        await together(*[self.task] * self.tasks)

    async def check(self):
        pass

    def recipe(self, kind, name, **options):
        return getattr(self.stage.shell, kind)(self.stage.client, name, replicas=self.plan.replicas, **options)

    def may_have_lost_confirmed_steps(self):
        return self.stage.may_have_lost_writes and self.plan.replicas == 0


class Callers(Activity):
    """Each task appends numbers to its own list, by calls that take different connections."""

    def __init__(self, stage, tasks):
        super().__init__(stage, tasks)
        stage.own_connections += tasks
        self._outcomes, self._shards = {}, {}
        self._stale_reads = []

    async def task(self):
        stage, shard = self.stage, self.stage.any_shard()
        key = stage.name("steps", shard)
        outcomes = self._outcomes[key] = []
        self._shards[key] = shard
        for _ in range(3):
            await stage.beats(random.choice((1, 1, 2)))
            for _ in range(3):
                what, step, trips = random.choice(self._steps())
                shards = BOTH if step == self._in_pipeline else [shard]
                outcome, _ = await stage.call(what, shards, partial(step, key, len(outcomes)), trips=trips)
                outcomes.append(outcome)
                if random.random() < 0.5:
                    await self._read(key, shard, outcomes)

    def _steps(self):
        """A call that needs a connection for itself may wait for the blocking calls of others, if there is a limit."""
        own_trips = None if "max_connections_per_node" in self.plan.options else _CONFIRMED_TRIPS
        return [
            ("a command", self.stage.client.rpush, _TRIPS),
            ("a pipeline", self._in_pipeline, _TRIPS),
            ("a transaction", self._in_transaction, _TRIPS),
            ("a pipeline with WAIT", self._with_wait, own_trips),
            ("a transaction with WATCH", self._with_watch, own_trips),
            ("a fenced command", self._fenced, _CONFIRMED_TRIPS),
        ]

    async def _in_pipeline(self, key, number):
        pipeline = self.stage.client.pipeline()
        pipeline.rpush(key, number)
        for each in self._outcomes:
            pipeline.llen(each)
        await self._execute("a pipeline", BOTH, pipeline)

    async def _execute(self, what, shards, pipeline):
        """Only an error of the first command, the write, decides the outcome of the step."""
        began_at = monotonic()
        reply, *others = await pipeline.execute(raise_on_error=False)
        if isinstance(reply, ClientError):
            raise reply
        for error in others:
            if isinstance(error, ClientError):
                self.stage.judge_error(what, shards, began_at, error, may_stay_lost=True)

    async def _in_transaction(self, key, number):
        pipeline = self.stage.client.pipeline(transaction=True)
        pipeline.rpush(key, number)
        await pipeline.execute()

    async def _with_wait(self, key, number):
        pipeline = self.stage.client.pipeline()
        pipeline.rpush(key, number)
        pipeline.wait(int(self.plan.servers != "server"), 300)
        await self._execute("WAIT", [self._shards[key]], pipeline)

    async def _with_watch(self, key, number):
        async def append(transaction):
            await transaction.llen(key)
            transaction.multi().rpush(key, number)

        await self.stage.client.transaction(append, key)

    async def _fenced(self, key, number):
        await self.recipe("Fence", key).execute(1, "RPUSH", key, number)

    async def _read(self, key, shard, outcomes):
        """The near cache can keep this reply, so the next read shows whether a write has removed it."""
        read = partial(self.stage.client.lrange, key, 0, -1)
        outcome, numbers = await self.stage.call("a read", [shard], read, trips=_TRIPS)
        if outcome is Outcome.DONE and not self.plan.options.get("read_from_replicas"):
            self._stale_reads += _having(outcomes, Outcome.DONE) - set(map(int, numbers))

    async def check(self):
        stage, is_lossy = self.stage, self.stage.may_have_lost_writes
        stage.expect(is_lossy or not self._stale_reads, "a caller misses its own write")
        for key, outcomes in self._outcomes.items():
            numbers = list(map(int, await stage.observer.lrange(key, 0, -1)))
            told = f"{numbers} after {[each.name for each in outcomes]}"
            stage.expect(len(set(numbers)) == len(numbers), "a call has run twice", told)
            stage.expect(not _having(outcomes, Outcome.NOT_RUN) & set(numbers), "a failed call has run", told)
            stage.expect(is_lossy or _having(outcomes, Outcome.DONE) <= set(numbers), "a call has not run", told)
            # After ConnectionLost, nobody knows where the request is.
            ordered = [number for number in numbers if outcomes[number] is not Outcome.LOST]
            stage.expect(ordered == sorted(ordered), "the steps of a caller have changed their order", told)


def _having(outcomes, outcome):
    return {number for number, each in enumerate(outcomes) if each is outcome}


class _GaveUp(Exception):
    """An error of the application inside the block of a lock."""


class Lockers(Activity):
    """Each task takes locks that nobody else wants, so that a forgotten one stays visible."""

    def __init__(self, stage, tasks):
        super().__init__(stage, tasks)
        # For each lock, how its last block has ended.
        self._endings = {}
        self._leases = {}
        self._overlaps, self._losses = [], []

    async def task(self):
        for _ in range(2):
            await self.stage.beats(random.choice((1, 1, 2)))
            shard, ttl_s = self.stage.any_shard(), random.choice((_LONG_TTL_S, _LONG_TTL_S, 9))
            # The holder of a short lease stays until the lease has been renewed.
            beats = 7 if ttl_s < _LONG_TTL_S and random.random() < 0.3 else random.choice((0, 1, 2))
            await self._hold(self.stage.name("lock", shard), shard, beats, ttl_s=ttl_s, timeout_s=0)
            # The connections are open now, so a cancellation finds the request under way.
            for _ in range(2 if self.plan.cancel_share else 0):
                await self._hold(self.stage.name("lock", shard), shard, 0, ttl_s=_LONG_TTL_S, timeout_s=0)

    async def _hold(self, name, shard, beats, **options):
        async def block():
            async with self.recipe("Lock", name, **options) as lease:
                others = self._leases.setdefault(name, [])
                if lease.valid_for_s and any(each.valid_for_s for each in others):
                    self._overlaps.append(name)
                others.append(lease)
                if beats:
                    await self.stage.beats(beats)
                if random.random() < 0.1:
                    raise _GaveUp

        async def hold():
            began_at = monotonic()
            try:
                with suppress(_GaveUp):
                    await block()
            except (LockLost, LockTimeout) as error:
                # A renewal is due when two thirds of the TTL are left.
                if self.stage.troubled_s(began_at, [shard]) < options["ttl_s"] * 2 / 3:
                    self._losses.append(error)

        outcome, _ = await self.stage.call("a lock", [shard], hold)
        self._endings[name] = {Outcome.DONE: "its release", Outcome.CANCELLED: "a cancellation"}.get(
            outcome, "an error"
        )

    async def check(self):
        stage = self.stage
        stage.expect(
            not self._overlaps or self.may_have_lost_confirmed_steps(), "a lock has two holders", self._overlaps
        )
        # No replica confirms a release. If a failover undoes one, the lock stays until it expires.
        for error in self._losses:
            if isinstance(error, LockLost):
                stage.expect(self.may_have_lost_confirmed_steps(), "a lease is lost without a cause", repr(error))
            else:
                stage.expect(stage.may_have_lost_writes, "a waiter does not get a lock", repr(error))
        for name, ending in self._endings.items():
            is_held = await stage.shell.Lock(stage.observer, name).locked()
            stage.expect(stage.may_have_lost_writes or not is_held, f"a lock is held by nobody after {ending}", name)


class Waiters(Lockers):
    """All tasks want the same lock. They share one wait, and so one connection."""

    def __init__(self, stage, tasks):
        super().__init__(stage, tasks)
        stage.own_connections += 1
        self._name = stage.name("wanted")

    async def run(self):
        await together(partial(self.task, beats=2), *[self.task] * (self.tasks - 1))

    async def task(self, beats=0):
        await self.stage.beats(random.choice((1, 1, 2)))
        # A waiter asks again after two seconds if its wake-up is lost.
        faults_s = sum(each.duration_s + 4 for each in self.plan.faults)
        timeout_s = 5 + faults_s + self.tasks * self.stage.limit_s(_TRIPS)
        await self._hold(self._name, HOT, beats, ttl_s=_LONG_TTL_S, timeout_s=timeout_s)


class Workers(Activity):
    """Some handlers fail, and some workers are cancelled. Nothing else may make a job run twice."""

    def __init__(self, stage, tasks):
        super().__init__(stage, tasks)
        stage.own_connections += tasks
        self._name = stage.name("jobs")
        self._outcomes = {}
        self._runs, self._causes = Counter(), Counter()

    async def run(self):
        self._queue = self.recipe("WorkQueue", self._name, visibility_s=30, retry_delay_s=0.1, max_attempts=100)
        self._is_stopped = False
        await together(self._produce, *[self.task] * self.tasks)

    async def _produce(self):
        async def enqueue(data):
            call = partial(self._queue.enqueue, data)
            self._outcomes[data], _ = await self.stage.call("enqueue", [HOT], call, trips=_CONFIRMED_TRIPS)

        for wave in range(2):
            await together(*(partial(enqueue, b"%d.%d" % (wave, number)) for number in range(self.tasks)))
            await self.stage.beats(2)
        await self.stage.beats(2)
        self._is_stopped = True
        self._queue.stop()

    async def task(self):
        latest = None

        async def handle(job):
            nonlocal latest
            self._runs[latest := job.data] += 1
            await self.stage.beats(random.choice((1, 2)))
            if random.random() < 0.1:
                self._causes[job.data] += 1
                raise _GaveUp

        while not self._is_stopped:
            outcome, _ = await self.stage.call("a worker", [HOT], partial(self._queue.work, handle))
            self._causes[latest] += outcome is Outcome.CANCELLED
            latest = None

    async def check(self):
        stage = self.stage
        queue = stage.shell.WorkQueue(stage.observer, self._name, visibility_s=30, max_attempts=100)
        counts = await queue.counts()
        if counts.taken:
            stage.servers.advance_time(30)
        for _ in range(counts.waiting + counts.taken):
            self._runs[(await queue.take(1)).data] += 1
        for data, outcome in self._outcomes.items():
            runs = self._runs[data]
            # No replica confirms an acknowledgement, so a failover can undo one.
            is_explained = runs <= 1 + self._causes[data] or stage.may_have_lost_writes
            stage.expect(is_explained, "a job runs twice without a cause", data)
            stage.expect(
                runs or outcome is not Outcome.DONE or self.may_have_lost_confirmed_steps(), "a job is lost", data
            )
            stage.expect(not runs or outcome is not Outcome.NOT_RUN, "a refused job has run", data)


class Producers(Activity):
    """A crowd adds jobs at once. One of them can be too large for the server, which must not delay the others."""

    _LARGE_BYTES = 1_100_000

    def __init__(self, stage, tasks):
        super().__init__(stage, tasks)
        stage.bulk_bytes += tasks * self.plan.job_bytes + self.plan.has_large_job * self._LARGE_BYTES
        stage.bulk_bytes += (self.plan.oversized_at is not None) * MAX_BULK_BYTES
        self._name = stage.name("crowd")
        self._outcomes = {}

    async def run(self):
        self._queue = self.recipe("WorkQueue", self._name)
        for wave in range(2):
            await self.stage.beats(1)
            calls = [partial(self._enqueue, b"%d.%d " % (wave, number)) for number in range(self.tasks)]
            if wave and self.plan.has_large_job:
                calls.append(partial(self._enqueue, b"large", self._LARGE_BYTES))
            if wave and self.plan.oversized_at is not None:
                calls.insert(round(self.plan.oversized_at * self.tasks), self._enqueue_oversized)
            await together(*calls)

    async def _enqueue(self, label, size_bytes=None):
        call = partial(self._queue.enqueue, label.ljust(size_bytes or self.plan.job_bytes))
        self._outcomes[label.strip()], _ = await self.stage.call("enqueue", [HOT], call, trips=_CONFIRMED_TRIPS)

    async def _enqueue_oversized(self):
        # At the limit of connections, the specification lets this job break one that other callers use.
        is_at_limit = self.stage.may_reach_limit(further=1 + self.plan.has_large_job)
        with self.stage.trouble([HOT]) if is_at_limit else nullcontext(), suppress(ClientError):
            await self._queue.enqueue(bytes(MAX_BULK_BYTES + 1))
            raise AssertionError("the server has taken an oversized job")

    async def check(self):
        stage = self.stage
        stored = Counter(
            fields[b"data"].strip() for _, fields in await stage.observer.xrange(f"queue:{{{self._name}}}")
        )
        for label, outcome in self._outcomes.items():
            stage.expect(stored[label] <= 1, "a job is stored twice", label)
            is_kept = stored[label] or outcome is not Outcome.DONE or self.may_have_lost_confirmed_steps()
            stage.expect(is_kept, "a job is lost", label)
            stage.expect(not stored[label] or outcome is not Outcome.NOT_RUN, "a refused job has run", label)


class Subscribers(Activity):
    """Another process publishes numbered messages. Subscriptions share channels, and begin and end at any time."""

    _ROUNDS = 25

    def __init__(self, stage, tasks):
        super().__init__(stage, tasks)
        self._channels = {stage.name("news", shard): shard for shard in (HOT, HOT, COLD)}
        # For each channel and message: when publish() began and ended, and whether it has succeeded.
        self._published = {channel: [] for channel in self._channels}
        self._is_sharded = self.plan.servers == "cluster"
        self._listens = []
        self._have_all_left = False
        stage.connections_beyond_limit += 1

    async def run(self):
        await together(partial(self.stage.in_thread, self._publish_all), self._subscribe_all)

    async def _subscribe_all(self):
        try:
            await super().run()
        finally:
            # Nothing cancels a thread, so the publisher would otherwise outlast a run that has raised an exception.
            self._have_all_left = True

    def _publish_all(self):
        """It runs in a thread, so that a busy event loop does not slow it down."""
        with connect(Shell("sync"), self.stage.servers, retry_timeout_s=60).blocking as repeating:
            client = repeating.with_options(retry_lost="never")
            time.sleep(BEAT_S)
            for _ in range(self._ROUNDS):
                began_at = monotonic()
                self._publish(client, b"", self.plan.message_bytes)
                time.sleep(max(0, began_at + 0.08 - monotonic()))
            while not self.stage.are_faults_over or len(self._listens) < self.tasks:
                if self._have_all_left:
                    return
                time.sleep(BEAT_S)
            client.refresh_topology()
            while not self._publish(client, b"last", SMALL_BYTES):
                pass

    def _publish(self, client, text, size_bytes):
        pipeline, began_at = client.pipeline(), monotonic()
        for channel, messages in self._published.items():
            data = (b"%d %b " % (len(messages), text)).ljust(size_bytes)
            pipeline.command("SPUBLISH" if self._is_sharded else "PUBLISH", channel, data)
        successes = [not isinstance(each, ClientError) for each in pipeline.execute(raise_on_error=False)]
        for messages, is_done in zip(self._published.values(), successes, strict=True):
            messages.append((began_at, monotonic(), is_done))
        return all(successes)

    async def task(self):
        stage, channel = self.stage, random.choice(list(self._channels))
        shards = [self._channels[channel]]
        await stage.beats(random.choice((1, 1, 2)))
        topics = {"shard_channels": [channel]} if self._is_sharded else random.choice(({}, {"patterns": [channel]}))
        subscription = stage.client.subscribe(*([] if topics else [channel]), **topics)
        while (await stage.call("subscribe", shards, subscription.__aenter__, trips=_TRIPS))[0] is not Outcome.DONE:
            await stage.beats(1)
        # Each message with the time of its arrival and the gaps before it.
        self._listens.append((channel, monotonic(), received := []))
        try:
            await self._listen(subscription, shards, received, random.choice((5, 1000, 1000)))
        finally:
            await subscription.__aexit__(None, None, None)

    async def _listen(self, subscription, shards, received, count):
        while len(received) < count:
            read = partial(subscription.get_message, 60)
            outcome, message = await self.stage.call("a subscriber", shards, read, may_cancel=random.random() < 0.3)
            if outcome is not Outcome.DONE:
                continue
            self.stage.expect(message is not None, "a subscription has stopped")
            if message is None:
                return
            number, *text = message.data[:SMALL_BYTES].split()
            received.append((int(number), monotonic(), subscription.gaps))
            self._check_arrival(message.channel.decode(), int(number), shards, received)
            if text:
                return

    def _check_arrival(self, channel, number, shards, received):
        stage, published = self.stage, self._published[channel]
        earlier, _, gaps = received[-2] if len(received) > 1 else (0, 0, 0)
        if received[-1][2] > gaps:
            since = published[earlier][0] if earlier < len(published) else monotonic()
            stage.expect(stage.troubled_s(since, shards), "a subscription has a gap on a healthy shard")
        if number < len(published) and not stage.troubled_s(published[number][0], shards):
            late_s, limit_s = monotonic() - published[number][1], 4 * stage.trip_s
            stage.expect(
                late_s <= limit_s, "a message is late on a healthy shard", f"{late_s:.3f} s, not {limit_s:.3f} s"
            )

    def _is_in_asynchronous_failover(self, at):
        return self.stage.has_changed_primary and not self.plan.sync and self.stage.troubled_s(at, until=at)

    async def check(self):
        for channel, subscribed_at, received in self._listens:
            published = self._published[channel]
            owed = {number for number, (at, _, is_done) in enumerate(published) if is_done and at > subscribed_at}
            if received and self._is_in_asynchronous_failover(subscribed_at):
                # The publisher can still reach the former primary. This subscription has had no break to report.
                owed -= {n for n in range(received[0][0]) if self._is_in_asynchronous_failover(published[n][0])}
            latest, latest_gaps = -1, 0
            for number, _, gaps in received:
                told = f"{number} after {latest} in {channel}"
                self.stage.expect(number > latest, "a message comes twice or out of order", told)
                is_explained = gaps > latest_gaps or owed.isdisjoint(range(latest + 1, number))
                self.stage.expect(is_explained, "a message is missed without a gap", told)
                latest, latest_gaps = number, gaps


class Loaders(Activity):
    """All tasks ask a cache for the same key. If the one that loads is cancelled, it gives its lease to the next."""

    def __init__(self, stage, tasks):
        super().__init__(stage, tasks)
        self._name = stage.name("pages")

    async def run(self):
        self._cache = self.recipe(
            "Cache",
            self._name,
            ttl_s=_LONG_TTL_S,
            lease_s=_LONG_TTL_S,
            early_reload=0,
            wait_timeout_s=20,
            server_timeout_s=5,
        )
        for key in range(2):
            began_at, loads = monotonic(), []
            await together(*[partial(self.task, key, loads)] * self.tasks)
            # In an outage, a cache goes on without its servers.
            if not self.stage.troubled_s(began_at):
                self.stage.expect(len(loads) <= 1, "a value is loaded twice")
                self.stage.expect(monotonic() - began_at < 20, "a cache waits for a load that nobody runs")

    async def task(self, key, loads):
        async def load():
            await self.stage.beats(1)
            loads.append(key)
            return key

        await self.stage.beats(1)
        _, value = await self.stage.call("a cache", BOTH, partial(self._cache.get_or_load, key, load))
        self.stage.expect(value in (None, key), "a caller gets a wrong reply", value)


class Readers(Activity):
    """Many large replies are due at once. Each must reach its own caller."""

    _VALUE_BYTES = 50_000

    def __init__(self, stage, tasks):
        super().__init__(stage, tasks)
        stage.bulk_bytes += (tasks + 2) * self._VALUE_BYTES
        self._keys = {stage.name("value", shard): shard for shard in (HOT, COLD)}

    async def run(self):
        for key in self._keys:
            await self.stage.observer.set(key, key.ljust(self._VALUE_BYTES))
        await super().run()

    async def task(self):
        for _ in range(2):
            await self.stage.beats(random.choice((1, 2)))
            key, shard = random.choice(list(self._keys.items()))
            _, value = await self.stage.call("a large read", [shard], partial(self.stage.client.get, key), trips=_TRIPS)
            self.stage.expect(value in (None, key.ljust(self._VALUE_BYTES).encode()), "a caller gets a wrong reply")


class Blockers(Activity):
    """Blocking calls occupy connections."""

    def __init__(self, stage, tasks):
        super().__init__(stage, tasks)
        stage.own_connections += tasks

    async def task(self):
        shard = self.stage.any_shard()
        key = self.stage.name("empty", shard)
        for _ in range(2):
            await self.stage.beats(1)
            pop = partial(self.stage.client.blpop, [key], random.choice((0.1, 0.6)))
            _, reply = await self.stage.call("a blocking call", [shard], pop)
            self.stage.expect(reply is None, "a caller gets a wrong reply", reply)


_BY_NAME = {
    kind.__name__.lower(): kind
    for kind in (Callers, Lockers, Waiters, Workers, Producers, Subscribers, Loaders, Readers, Blockers)
}
