"""What docs/recipes.md promises under failure. Each guarantee is a small application with several tasks.

It runs under chaos(), beside the others. It may return a function with further checks, for the time after the faults.
"""

import itertools
import math
import random
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from functools import partial
from time import monotonic

import anyio

from tests.simulation.client.applications import connect, pause, repeatedly, together
from trivet_client.recipes import LockLost, LockTimeout, StaleToken

# As if an earlier primary's clock had been years ahead. Then only replication keeps tokens apart.
FUTURE_TOKEN = 2**52
# No outage of chaos() is this long, so every step must succeed.
PATIENCE_S = 120
TASKS = 3
LIMITS = ("FixedWindow", "SlidingWindow", "TokenBucket")


@dataclass
class Application:
    """`clients` stand for processes. `is_exact`: no fault can undo a write, or let an old primary answer."""

    shell: object
    clients: list
    # A call that waits in vain makes all caches and limits of its client use their fallback. These have no such call.
    patient_clients: list
    replicas: int | None
    is_exact: bool
    # Known after the faults.
    failovers: int = 0
    _turns: object = field(default_factory=itertools.count)

    def recipe(self, kind, *arguments, **options):
        client = self.clients[next(self._turns) % len(self.clients)]
        return getattr(self.shell, kind)(client, *arguments, **options)

    def confirmed(self, kind, *arguments, **options):
        return self.recipe(kind, *arguments, replicas=self.replicas, **options)


async def under_chaos(shell, servers, guarantees, *, replicas=None, is_exact, **faults):
    open_client = partial(connect, shell, servers, retry_timeout_s=PATIENCE_S)
    async with AsyncExitStack() as stack:
        # The second gives up slow requests, which can then run after their repetitions.
        clients = [await stack.enter_async_context(open_client(response_timeout_s=each)) for each in (5, 1, 5, 1)]
        app = Application(shell, clients[:2], clients[2:], replicas, is_exact)
        async with servers.chaos(**faults) as chaos:
            checks = await together(*(partial(guarantee, app) for guarantee in guarantees))
        app.failovers = chaos.story.count("had become a primary")
        for client in clients:
            await client.refresh_topology()
        await together(*filter(None, checks))


# Locks.


async def take_turns(make_lock, check=lambda lease, earlier: None, times=2):
    """Some holders stay beyond the TTL, with or without a watchdog."""
    leases = []

    async def hold():
        with suppress(LockLost):
            async with make_lock(ttl_s=1.5, watchdog=random.random() < 0.7) as lease:
                assert not (lease.valid_for_s and any(each.valid_for_s for each in leases)), "two valid leases"
                check(lease, leases)
                leases.append(lease)
                await anyio.sleep(random.choice((0, 0.1, 0.5, 2)))

    await repeatedly(hold, times, TASKS)
    assert leases, "nobody has got the lock"


async def one_valid_lease_with_growing_tokens(app):
    def check(lease, earlier):
        assert all(lease.token > each.token for each in earlier), "a token has not grown"

    await app.clients[0].with_options(retry_lost="safe").set("lock:{turns}:token", FUTURE_TOKEN)
    await take_turns(partial(app.confirmed, "Lock", "turns"), check)


async def a_long_lease_outlasts_failovers(app):
    async def try_to_take():
        with suppress(LockTimeout):
            await app.confirmed("Lock", "long", ttl_s=PATIENCE_S, watchdog=False).acquire(0)
            raise AssertionError("a held lock was given away")

    async with app.confirmed("Lock", "long", ttl_s=4 * PATIENCE_S):
        await repeatedly(try_to_take, 6, tasks=1)


async def tokens_follow_the_clock_without_confirmation(app):
    tokens = [0]

    async def hold():
        greatest = max(tokens)
        with suppress(LockLost):
            async with app.recipe("Lock", "clock", ttl_s=1.5, replicas=0) as lease:
                assert lease.token > greatest, "a token has not grown"
                tokens.append(lease.token)

    await repeatedly(hold, 4, TASKS)


async def the_fence_stops_former_holders(app):
    written = []

    async def increment():
        fence = app.confirmed("Fence", "stock")
        with suppress(LockLost, StaleToken):
            async with app.confirmed("Lock", "stock", ttl_s=1, watchdog=False) as lease:
                stock = int(await fence.execute(lease.token, "GET", "stock") or 0)
                await anyio.sleep(random.choice((0, 0, 1.5)))
                await fence.execute(lease.token, "SET", "stock", stock + 1)
                written.append(stock + 1)

    async def afterwards():
        assert len(set(written)) == len(written), "an update was lost"
        assert int(await app.clients[0].get("stock") or 0) >= max(written, default=0), "an update was lost"

    await repeatedly(increment, 2, TASKS)
    return afterwards


async def a_fenced_command_runs_once(app):
    counts = []

    async def increment():
        counts.append(await app.confirmed("Fence", "orders").execute(1, "INCR", "orders"))

    await repeatedly(increment, 4, TASKS)
    assert sorted(counts) == list(range(1, 4 * TASKS + 1)), "a fenced command has not run once"


# Rate limits.


async def limits_admit_their_limit(app):
    """Each failover can add one limit, unless the servers are exact."""
    admitted = dict.fromkeys(LIMITS, 0)

    async def hit(kind):
        if await app.recipe(kind, "total", limit=8, period_s=10**7).hit():
            admitted[kind] += 1

    async def afterwards():
        most = 8 if app.is_exact else 8 * (1 + app.failovers)
        assert all(8 <= count <= most for count in admitted.values()), f"a limit is not kept: {admitted}"

    await together(*(partial(repeatedly, partial(hit, kind), 5, tasks=2) for kind in LIMITS))
    return afterwards


async def limits_keep_their_rate(app):
    most_in = {
        "FixedWindow": lambda span_s: 2 * (math.floor(span_s / 2) + 2),
        "SlidingWindow": lambda span_s: 2 * (math.floor(span_s / 2) + 1),
        "TokenBucket": lambda span_s: 2 + span_s + 0.01,
    }
    kind = random.choice(LIMITS)
    admitted = []

    async def hit():
        sent_at = monotonic()
        if await app.recipe(kind, "rate", limit=2, period_s=2).hit():
            admitted.append((sent_at, monotonic()))

    await repeatedly(hit, 4, TASKS)
    for (start, _), (_, end) in itertools.product(admitted, repeat=2):
        count = sum(start <= sent_at and answered_at <= end for sent_at, answered_at in admitted)
        assert not count or count <= most_in[kind](end - start), f"{kind} exceeds its rate"


async def a_limit_with_a_fallback_decides_in_time(app):
    on_failure = random.choice(("allow", "deny"))
    limit = app.recipe("FixedWindow", "fallback", limit=1000, period_s=10**7, on_failure=on_failure)

    async def hit():
        sent_at = monotonic()
        decision = await limit.hit()
        assert monotonic() - sent_at < 1.01, "a hit has waited beyond its timeout"
        assert decision.allowed == (decision.error is None or on_failure == "allow"), "the wrong fallback"

    await repeatedly(hit, 8, tasks=1)


# The work queue.


async def a_job_is_done_or_becomes_a_dead_letter(app):
    """One job always fails, one is delayed, and a worker dies with one."""
    make_queue = partial(app.confirmed, "WorkQueue", "mails", visibility_s=1.5, max_attempts=3, retry_delay_s=0.1)
    workers, waiting = [make_queue(), make_queue()], [b"poison", b"delayed", *(b"%d" % each for each in range(6))]
    due_at, deliveries, done, dead = {}, [], set(), []

    async def enqueue():
        data = waiting.pop(random.randrange(len(waiting)))
        delay_s = 2 if data == b"delayed" else None
        due_at[data] = monotonic() + (delay_s or 0)
        await make_queue().enqueue(data, delay_s=delay_s)

    async def handle(job):
        deliveries.append((job, monotonic()))
        await anyio.sleep(random.choice((0, 0, 0, 2)))
        if job.data == b"poison":
            raise ValueError("this job always fails")
        done.add(job.data)

    async def produce():
        await repeatedly(enqueue, 4, tasks=2)
        deadline = monotonic() + PATIENCE_S / 2
        while (missing := due_at.keys() - done - {letter.data for letter in dead}) and monotonic() < deadline:
            await anyio.sleep(1)
            dead[:] = await make_queue().dead_letters()
        for worker in workers:
            worker.stop()
        assert not missing, "a job is lost"

    await together(produce, partial(make_queue().take, 5), *(partial(worker.work, handle) for worker in workers))
    assert all(at >= due_at[job.data] - 0.002 for job, at in deliveries), "a job has come early"
    assert {letter.attempts for letter in dead} == {3}, "a dead letter has not had its attempts"
    if app.is_exact:
        attempts = [(job.data, job.attempt) for job, _ in deliveries]
        assert len(set(attempts)) == len(attempts), "an attempt was delivered twice"


# Sessions.


async def logins_and_logouts_last(app):
    live, ended, users = {}, [], itertools.count()

    async def visit():
        sessions, user = app.confirmed("SessionStore", "web"), f"user {next(users)}"
        first, other = await sessions.create(user, "new"), await sessions.create(user, "other")
        await pause()
        assert await sessions.save(first, "saved"), "a login is undone"
        token = await sessions.rotate(first)
        await pause()
        # The save races with the logout, and must not restore the session.
        logout = random.choice((partial(sessions.logout, other), partial(sessions.logout_all, user, keep=token)))
        count, _ = await together(logout, partial(app.confirmed("SessionStore", "web").save, other, "late"))
        assert count == 1, "a logout has not counted its session"
        live[token] = user
        ended.extend((first, other))
        if app.is_exact:
            assert await sessions.get(other) is None, "a logout is undone"

    async def afterwards():
        sessions = app.recipe("SessionStore", "web")
        for token, user in live.items():
            session = await sessions.get(token)
            assert session and (session.user, session.data) == (user, "saved"), "a login is undone"
        assert not any([await sessions.get(token) for token in ended]), "a logout is undone"

    await repeatedly(visit, 2, tasks=2)
    return afterwards


# The cache.


async def one_loader_runs_for_a_key(app):
    """Each failover can add one load, unless the servers are exact."""
    loads, clients = [], itertools.cycle(app.patient_clients)
    options = {"early_reload": 0, "lease_s": 30, "wait_timeout_s": None, "server_timeout_s": PATIENCE_S}

    async def ask(key):
        async def load():
            loads.append(key)
            await anyio.sleep(0.3)
            return key

        assert await app.shell.Cache(next(clients), "pages", ttl_s=3600, **options).get_or_load(key, load) == key

    async def afterwards():
        assert max(map(loads.count, loads)) <= 1 + (0 if app.is_exact else app.failovers), "too many loads"

    for key in range(2):
        await repeatedly(partial(ask, key), 1, TASKS)
    return afterwards


async def no_load_outlasts_an_invalidation(app):
    cache = app.confirmed("Cache", "prices", ttl_s=3600, lease_s=1)
    price = invalidated = 0

    async def load():
        loaded = price
        await anyio.sleep(random.choice((0, 0.5, 1.5)))
        return loaded

    async def change():
        nonlocal price, invalidated
        price += 1
        await (cache.invalidate("tea") if random.random() < 0.7 else cache.set("tea", price))
        invalidated = price

    async def read():
        least = invalidated if app.is_exact else 0
        assert await cache.get_or_load("tea", load) >= least, "an old value has survived"

    async def afterwards():
        assert await cache.get_or_load("tea", load) == price, "an old value has survived"

    await together(partial(repeatedly, change, 4, tasks=1), partial(repeatedly, read, 4, tasks=2))
    return afterwards


# Hot keys and leaderboards.


async def increments_count_once(app):
    """Without confirmation, a failover can lose some."""
    make_counter = partial(app.confirmed, "ShardedCounter", "views", parts=4)

    async def afterwards():
        total = await make_counter().get()
        assert total <= 4 * TASKS, "an increment has counted twice"
        assert total == 4 * TASKS or (app.replicas == 0 and app.failovers), "an increment is lost"

    await repeatedly(lambda: make_counter().incr(), 4, TASKS)
    return afterwards


async def a_copy_is_old_for_at_most_its_ttl(app):
    make_value = partial(app.confirmed, "CopiedValue", "banner", copy_ttl_s=1)
    set_at = [-math.inf]

    async def write():
        await make_value().set(len(set_at))
        set_at.append(monotonic())

    async def read():
        least = sum(at < monotonic() - 1.002 for at in set_at) - 1 if app.is_exact else 0
        assert least <= await make_value().get(0) <= len(set_at), "a copy is too old"

    async def afterwards():
        await anyio.sleep(1.002)
        assert {await make_value().get() for _ in range(6)} == {len(set_at) - 1}, "a copy is too old"

    await together(partial(repeatedly, write, 4, tasks=1), partial(repeatedly, read, 6, tasks=1))
    return afterwards


async def scores_change_once_and_reads_are_consistent(app):
    sums, submitted = [], []

    async def play():
        board = app.confirmed("Leaderboard", "season")
        sums.append(await board.incr("ada"))
        submitted.append(score := random.randrange(10))
        assert await board.submit("bob", score) >= score, "a better score is lost"
        top = await board.top()
        ranks = [1 + sum(other.score > each.score for other in top) for each in top]
        assert [each.rank for each in top] == ranks, "ranks and scores disagree"

    async def afterwards():
        assert sorted(sums) == list(range(1, 2 * TASKS + 1)), "a score has not changed once"
        scores = {each.member: each.score for each in await app.recipe("Leaderboard", "season").top()}
        assert scores == {b"ada": len(sums), b"bob": max(submitted)}, "a score is lost"

    await repeatedly(play, 2, TASKS)
    return afterwards


async def a_crowds_confirmed_jobs_last(shell, servers):
    """The primary dies while its replica lags, and while callers join and leave the groups of one link."""
    confirmed = set()

    async def enqueue(data):
        await anyio.sleep(random.uniform(0, 0.5))
        await queue.enqueue(data)
        confirmed.add(data)

    async def crash():
        servers.slow_down([servers.primary], 40)
        await anyio.sleep(random.uniform(0.2, 0.5))
        servers.partition([primary := servers.primary])
        await anyio.sleep(0.1)
        servers.kill(primary)

    async with connect(shell, servers, retry_timeout_s=PATIENCE_S) as client:
        queue = shell.WorkQueue(client, "crowd")
        assert (await queue.enqueue("first")).replicas == 1
        await together(crash, *(partial(enqueue, b"%d" % number) for number in range(40)))
        stored = {fields[b"data"] for _, fields in await client.xrange("queue:{crowd}")}
    assert len(confirmed) == 40 and confirmed <= stored, "a confirmed job is lost"


# These hold even if no step waits for a replica.
UNCONFIRMED = (
    tokens_follow_the_clock_without_confirmation,
    limits_admit_their_limit,
    a_limit_with_a_fallback_decides_in_time,
    one_loader_runs_for_a_key,
    increments_count_once,
)
# These hold if replicas confirm the steps.
CONFIRMED = (
    one_valid_lease_with_growing_tokens,
    a_long_lease_outlasts_failovers,
    the_fence_stops_former_holders,
    a_fenced_command_runs_once,
    a_job_is_done_or_becomes_a_dead_letter,
    logins_and_logouts_last,
    no_load_outlasts_an_invalidation,
    increments_count_once,
    a_copy_is_old_for_at_most_its_ttl,
    scores_change_once_and_reads_are_consistent,
)
ALL = (*dict.fromkeys(UNCONFIRMED + CONFIRMED), limits_keep_their_rate)
