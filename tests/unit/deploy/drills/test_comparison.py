"""Whole drills of synthetic applications in virtual time: the real relay logic, watcher and verdict."""

import hashlib
import itertools
import pickle
import random
import string
import uuid
from contextlib import suppress

import pytest
import trio

from tests.support.amount import scaled
from trivet_deploy.drills.application.watcher import LEARN_S, OWN_NAME, Watcher
from trivet_deploy.drills.checkers.application import judge
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import ApplicationRecord, Recording
from trivet_deploy.faults.activities import Patterns
from trivet_deploy.faults.traffic import Traffic, Watch, WatchedServers
from trivet_wire.replies import encode_command

OLD, NEW = 7001, 7002
LAYOUT = WatchedServers([16383], own_name=OWN_NAME)
TIMEOUT_S = 8


class Connection:
    """As in a pool, a connection that has broken while it was idle is replaced without an error."""

    def __init__(self, world):
        self.world = world
        self.watch = None

    async def __call__(self, request, reply="+OK", until=lambda: True):
        world = self.world
        if self.watch not in world.traffic.watches:
            if world.primary is None:
                raise ConnectionError
            self.watch = Watch(world.traffic, world.primary)
        self.watch.from_client(encode_command(request.encode().split()))
        await self.wait(until)
        self.watch.from_server(f"{reply() if callable(reply) else reply}\r\n".encode())

    async def wait(self, until=lambda: False):
        while self.watch in self.world.traffic.watches:
            if until():
                return
            await self.world.sleep(0.1)
        raise ConnectionError

    async def listen(self, channel, until=lambda: False):
        await self(f"SUBSCRIBE {channel}", f"*3\r\n$9\r\nsubscribe\r\n${len(channel)}\r\n{channel}\r\n:1")
        await self.wait(until)

    def close(self):
        self.watch.ended(by_client=True)


class World:
    """A shard whose failover takes a second. With an odd seed, the application stalls once before the fault."""

    def __init__(self, nursery, seed):
        self.rng = random.Random(seed)
        self.traffic = Traffic(LAYOUT, trio.current_time)
        self.primary = OLD
        self.fault_s = None
        self._nursery = nursery
        self._stall_s = self.rng.uniform(0, 6) if seed % 2 else -9

    def summary(self):
        return pickle.loads(pickle.dumps(self.traffic.summary()))

    def keep_out(self, ports):
        self.traffic.keep_out(ports)
        return self.summary()

    def heal(self):
        self.traffic.heal()
        return self.summary()

    def word(self):
        return "".join(self.rng.choices(string.ascii_lowercase, k=7))

    async def sleep(self, seconds):
        await trio.sleep(seconds + self.rng.uniform(0, 0.01))
        if 0 < trio.current_time() - self._stall_s < 1:
            await trio.sleep_until(self._stall_s + 1)

    def thread(self, step, pause_s=0.2, dies=False, after_s=0):
        async def run():
            connection = Connection(self)
            await self.sleep(after_s)
            while True:
                try:
                    await (connection(step) if isinstance(step, str) else step(connection))
                except ConnectionError:
                    if dies:
                        return
                await self.sleep(pause_s() if callable(pause_s) else pause_s)

        self._nursery.start_soon(run)

    async def drill(self, may_end=()):
        recording = Recording("kill-primary", "processes", 1, [(0, 16383)])
        watcher = Watcher(self, LAYOUT, Recorder(recording), 60, lambda: False)
        watcher.record.may_end = list(may_end)
        recording.application = ApplicationRecord(traffic=watcher.record)
        await watcher.choose_shard([OLD], None, self.rng)
        self.primary, self.fault_s = None, trio.current_time()
        for watch in list(self.traffic.watches):
            watch.ended(by_client=False)
        watcher.changed([OLD], [OLD])
        async with trio.open_nursery() as failover:
            failover.start_soon(watcher.hold_outage, [OLD, NEW])
            await trio.sleep(1)
            self.primary = NEW
        limit_s = TIMEOUT_S + round(2 * watcher.slowest_pause_s)
        for _ in range(5 * limit_s + 2):
            if await watcher.has_recovered(limit_s):
                break
            await trio.sleep(0.2)
        await trio.sleep(1)
        watcher.record.final = self.summary()
        return judge(recording, [])


@pytest.fixture(params=range(scaled(1)))
def seed(request, monkeypatch):
    """The tasks of a world share its random numbers, so the seed must also decide the order in which trio runs them."""
    monkeypatch.setattr("trio._core._run._ALLOW_DETERMINISTIC_SCHEDULING", True)
    monkeypatch.setattr("trio._core._run._r", random.Random(request.param))
    return request.param


@pytest.fixture
async def world(seed, nursery, monkeypatch):
    async def without_thread(function):
        return function()

    monkeypatch.setattr(trio.to_thread, "run_sync", without_thread)
    world = World(nursery, seed)
    world.thread("SET health 1")
    world.thread("GET health")
    return world


def poller(world, dies):
    world.thread("GET settings", 1, dies)


def scheduler(world, dies):
    async def step(call):
        await call("MULTI")
        await call("SET health 1", "+QUEUED")
        await call(f"HSET job:{uuid.UUID(int=world.rng.getrandbits(128))} a 1", "+QUEUED")
        await call("EXEC", "*2\r\n+OK\r\n:1")

    world.thread(step, 0.5, dies)


def script(world, dies):
    digest = hashlib.sha1(b"x").hexdigest()
    world.thread("EVAL y 1 k")
    world.thread(lambda call: call("EVAL x 1 k" if world.fault_s else f"EVALSHA {digest} 1 k"), dies=dies)


def random_words(world, dies):
    world.thread(lambda call: call(f"SET user:{world.word()} 1"), 0.1, dies)


def slow_job(world, dies):
    world.thread("SET report 1", 5, dies, after_s=world.rng.uniform(0, 5))


def heartbeats(world, dies):
    for number in range(5):
        world.thread(f"SET beat:worker{number} 1", 0.5, dies and number < 3)


def workers(world, dies, wait_s=2.0, work_s=0.1):
    async def step(call):
        end_s = trio.current_time() + world.rng.uniform(0, wait_s)
        await call("BLPOP jobs 0", "*1\r\n:1", lambda: trio.current_time() >= end_s)

    for number in range(5):
        world.thread(step, work_s, dies and number < 3)


def busy_workers(world, dies):
    workers(world, dies, wait_s=0, work_s=0.3)


def workers_that_keep_up(world, dies):
    async def step(call):
        await call("BLPOP jobs 0", "*1\r\n:1", lambda: next(turns) % (2 if dies and world.fault_s else 4) == 0)

    turns = itertools.count()
    for number in range(5):
        world.thread(step, 0, dies and number < 3)


def idle_worker(world, dies):
    world.thread(lambda call: call("BLPOP jobs 0", until=lambda: False))
    world.thread("INCR done", dies=dies)


def listeners(world, dies):
    for number in range(4):
        world.thread(lambda call: call.listen("news"), dies=dies and number == 0)


def listeners_of_which_one_leaves(world, dies):
    async def step(call):
        await call.listen("news", lambda: world.primary == NEW)
        await call("UNSUBSCRIBE news", "*3\r\n$11\r\nunsubscribe\r\n$4\r\nnews\r\n:0")
        await call.wait()

    listeners(world, dies)
    world.thread(step, pause_s=2)


def rooms(world, dies):
    async def step(call):
        for number in range(1 if dies and world.fault_s else 3):
            await call.listen(f"room:{number}", lambda: True)
        await call.wait()

    world.thread(step)


def tracking(world, dies, setting="CLIENT TRACKING ON"):
    async def step(call):
        if not (dies and world.fault_s):
            await call(setting)
        await call("GET price")

    world.thread(step)


def protocol(world, dies):
    tracking(world, dies, "HELLO 3")


def cache_writer(world, dies):
    async def step(call):
        key, is_hit = f"page:{world.rng.randrange(1000)}", world.rng.random() < 0.5
        await call(f"GET {key}", "+page" if is_hit else "_")
        if not is_hit and not (dies and world.fault_s):
            await call(f"SET {key} 1")

    world.thread(step, 0.08)


@pytest.mark.parametrize("dies", [True, False])
@pytest.mark.parametrize(
    ("application", "missing"),
    [
        (poller, ["GET settings"]),
        (scheduler, ["HSET job:*"]),
        (script, ["script 11f6ad8 k"]),
        (random_words, ["SET user:*"]),
        (slow_job, ["SET report"]),
        (heartbeats, ["SET beat:worker* (3 of 5 keys)"]),
        (workers, ["BLPOP jobs (3 of 5 connections)"]),
        (busy_workers, ["BLPOP jobs (3 of 5 connections)"]),
        (workers_that_keep_up, ["BLPOP jobs (3 of 5 connections)"]),
        (idle_worker, ["INCR done"]),
        (listeners, ["subscription to news (1 of 4 connections)"]),
        (listeners_of_which_one_leaves, ["subscription to news (1 of 4 connections)"]),
        (rooms, ["subscription to room:* (2 of 3 keys)"]),
        (tracking, ["GET price (without CLIENT TRACKING)", "CLIENT TRACKING"]),
        (protocol, ["GET price (without HELLO 3)"]),
        (cache_writer, ["SET page:*"]),
    ],
)
async def test_a_part_that_dies_is_named_and_its_twin_passes(autojump_clock, world, application, missing, dies):
    application(world, dies)
    judgement = await world.drill()
    assert [each.name for each in judgement.missing] == (missing if dies else []), judgement.remarks
    assert judgement.result == ("failed" if dies else "passed")


def cache_that_fills(world):
    async def step(call):
        key = f"page:{world.rng.randrange(1000)}"
        await call(f"GET {key}", "+page" if world.fault_s else "_")
        for request in () if world.fault_s else (f"SET lock:{key} 1 NX", f"SET {key} 1", "INCR misses"):
            await call(request)

    world.thread(step)


def pool_that_shrinks(world):
    pool = itertools.cycle([Connection(world) for _ in range(8)])
    world.thread(lambda call: (call if world.fault_s else next(pool))("BLPOP jobs 1", "*1\r\n:1"), 0.1)


def workers_with_a_backlog(world):
    for _ in range(5):
        world.thread(lambda call: call("BLPOP jobs 0", "*1\r\n:1", lambda: world.fault_s))


def name_that_is_set_once(world):
    tracking(world, dies=True, setting="CLIENT SETNAME worker")


def random_traffic(world):
    requests = [f"{command} {key}" for key in ("a", "b:1", "b:2", "c", "d") for command in ("GET", "INCR", "DEL")]
    weights = [0.7**rank for rank in range(len(requests))]
    world.thread(lambda call: call(*world.rng.choices(requests, weights)), lambda: world.rng.expovariate(10))


def phases(world):
    length_s = world.rng.uniform(1, 7)
    world.thread(lambda call: call(f"SET {string.ascii_letters[int(trio.current_time() / length_s)]}:1 1"), 0.1)


def phase_that_ends_with_the_fault(world):
    world.thread(lambda call: call("GET row:1" if world.fault_s else "SET row:1 1"))


def processes_that_start_in_turn(world):
    for number in range(3):
        world.thread("SADD members 1", 1000, after_s=2 * number)


def random_channels(world):
    async def step(call):
        end_s = trio.current_time() + world.rng.uniform(0, 0.5)
        with suppress(ConnectionError):
            await call.listen(f"result-{world.rng.getrandbits(64):x}", lambda: trio.current_time() > end_s)
        call.close()

    world.thread(step)
    world.thread(lambda call: call.listen(f"inbox.{world.word()}"))


@pytest.mark.parametrize(
    "application",
    [
        cache_that_fills,
        pool_that_shrinks,
        workers_with_a_backlog,
        name_that_is_set_once,
        random_traffic,
        phases,
        phase_that_ends_with_the_fault,
        processes_that_start_in_turn,
        random_channels,
    ],
)
async def test_work_that_changes_by_itself_passes(autojump_clock, world, application):
    application(world)
    assert (await world.drill()).failures == []


@pytest.mark.parametrize("application", [random_traffic, phase_that_ends_with_the_fault])
async def test_other_work_does_not_hide_a_dead_poller(autojump_clock, world, application):
    application(world)
    poller(world, dies=True)
    assert [each.name for each in (await world.drill()).missing] == ["GET settings"]


@pytest.mark.parametrize(("pattern", "result"), [("get", "passed"), ("sett*", "passed"), ("SET *", "failed")])
async def test_an_option_excuses_work_that_ends(autojump_clock, world, pattern, result):
    poller(world, dies=True)
    assert (await world.drill([pattern])).result == result


async def test_fast_work_is_learned_soon_and_later_work_is_named(autojump_clock, world):
    world.thread(lambda call: call("GET old" if world.fault_s else "PING"))
    remark = (
        "Not tested, because first seen after the fault: GET old. If that also runs without a fault, raise --learn."
    )
    assert (await world.drill()).remarks == [remark]
    assert world.fault_s < LEARN_S + 2


@pytest.mark.parametrize(
    ("key", "pattern"),
    [
        ("rq:scheduler-lock:default", "rq:scheduler-lock:default"),
        ("celery-task-meta-deadbeef-12ab-cdef", "celery-task-meta-*"),
        ("{user:17}:cart", "{user:*}:cart"),
        (":1:views.abc123", ":*:views.*"),
        ("session/xKqPzRRtw", "session/*"),
        ("lastSeenAt", "lastSeenAt"),
        ("user.tmL_x7Qpa2c", "user.*"),
        ("user.Pk-aZqRwUmd", "user.*"),
        ("reply_tmL-x7Qpa2c", "reply_*"),
        ("mailQueue_17", "mailQueue_*"),
    ],
)
def test_ids_in_keys_become_stars(key, pattern):
    assert Patterns().of("GET", key) == pattern


@pytest.mark.parametrize(
    ("jobs_s", "dies", "result"),
    [
        ([2.6, 3.7, 3.1], True, "failed"),
        ([2.6, 3.7, 3.1], False, "passed"),
        # The job at the kill is longer than the drill expects.
        ([2, 2, 2, 9], True, "failed"),
        ([2, 2, 2, 9], False, "passed"),
        ([2, 2, 2, 22], False, "not reached"),
    ],
)
async def test_a_kill_meets_a_busy_worker(autojump_clock, nursery, monkeypatch, *, jobs_s, dies, result):
    async def without_thread(function):
        return function()

    monkeypatch.setattr(trio.to_thread, "run_sync", without_thread)
    world, lengths_s = World(nursery, 0), itertools.chain(jobs_s, itertools.repeat(jobs_s[0]))
    world.thread(lambda call: call("BLPOP jobs 1", "*1\r\n:1"), lambda: next(lengths_s), dies)
    assert (await world.drill()).result == result
