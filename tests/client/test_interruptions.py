"""Signals, finalizers and cancellations at every step: afterwards the client works, and nothing stays locked."""

import asyncio
import itertools
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress

import anyio
import pytest

from tests.support.client_checks import PATIENCE_S, blocked_clients, eventually
from tests.support.interruptions import Suspensions, each_step
from tests.support.processes import run_program, wait_until
from trivet_client import Client, ConnectionLost, NearCache, ServerError, recipes, sync
from trivet_client.sync import recipes as blocking_recipes

pytestmark = [pytest.mark.long, pytest.mark.parametrize("shared_server", ["redis"], indirect=True)]
WORDS = (b"%d" % number for number in itertools.count())
OPTIONS = {"near_cache": NearCache(prefixes=["near"]), "retry_timeout_s": PATIENCE_S}
RUNNING_LOADS = """
local count = 0
for _, key in ipairs(redis.call('KEYS', 'cache:*')) do count = count + redis.call('HEXISTS', key, 'owner') end
return count
"""


class TimeLimit(TimeoutError):
    """What the handler of a time limit may raise. It is an OSError, like the errors of sockets."""


def exceed():
    raise TimeLimit


class Blocking:
    """Each method is something that a program does with the blocking client."""

    def __init__(self, client):
        self.client = client

    def call(self):
        assert self.client.echo(word := next(WORDS)) == word

    def connect(self):
        self.client.close()
        self.call()

    def pipeline(self):
        pipeline = self.client.pipeline()
        pipeline.set("a", word := next(WORDS), ex=600)
        pipeline.get("a")
        assert pipeline.execute() == [True, word]

    def blocking_pop(self):
        self.client.rpush("jobs", 1)
        assert self.client.blpop("jobs") == (b"jobs", b"1")

    def transaction(self):
        self.client.transaction(lambda transaction: transaction.multi().incr("watched"), "watched")

    def near_cache(self):
        self.client.set("near", word := next(WORDS))
        assert self.client.get("near") == self.client.get("near") == word

    def subscription(self):
        with self.client.subscribe(word := next(WORDS)) as messages:
            self.client.publish(word, word)
            assert messages.get_message(PATIENCE_S).data == word

    def lock(self):
        with blocking_recipes.Lock(self.client, "a", ttl_s=600, replicas=0):
            pass

    def held_lock(self):
        with blocking_recipes.Lock(self.client, "a", ttl_s=600, replicas=0).hold():
            pass

    def load(self):
        cache = blocking_recipes.Cache(self.client, "c", ttl_s=0.001, lease_s=600, server_timeout_s=PATIENCE_S)
        cache.get_or_load(next(WORDS), list)

    def check(self, place):
        self.call()
        self.near_cache()
        wait_until(lambda: not self.client.eval(RUNNING_LOADS, 0), PATIENCE_S, f"no load is left after {place}")
        wait_until(lambda: not self.client.exists("lock:{a}"), PATIENCE_S, f"the lock is free after {place}")


REQUESTS = ["call", "pipeline"]
WITH_STATE = [name for name in vars(Blocking) if not name.startswith(("_", "check", *REQUESTS))]


@contextmanager
def bystanders(client, server):
    """Other threads use the client meanwhile. They get their own replies, and no increment runs twice."""
    stop = threading.Event()

    def count():
        confirmed = unknown = 0
        while not stop.wait(0.0005):
            assert client.echo(word := b"other %d" % confirmed) == word
            try:
                client.incr("counter")
                confirmed += 1
            except ConnectionLost:
                unknown += 1
        assert confirmed <= int(server.call("GET", "counter") or 0) <= confirmed + unknown

    def listen():
        with client.subscribe("end") as messages:
            assert messages.get_message(10 * PATIENCE_S).data == b"now"

    with ThreadPoolExecutor(2) as threads:
        counting, listening = threads.submit(count), threads.submit(listen)
        try:
            yield
        finally:
            stop.set()
            wait_until(lambda: server.call("PUBLISH", "end", "now") >= 0 and listening.done(), PATIENCE_S, "a message")
        counting.result(PATIENCE_S)
        listening.result()


def raise_at_each_step(server, scenario):
    program = Blocking(client := sync.Client(*server.address, **OPTIONS))
    with ExitStack() as stack:
        stack.callback(client.close)
        if scenario.endswith("beside others"):
            stack.enter_context(bystanders(client, server))
        for interruption in each_step(exceed):
            with suppress(TimeLimit), interruption.armed():
                getattr(program, scenario.split()[0])()
            program.check(interruption.place)
    wait_until(lambda: not blocked_clients(server.port), PATIENCE_S, "no call is left")


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize("scenario", [*REQUESTS, "call beside others"])
def test_a_handler_raises_in_a_request(server, scenario):
    raise_at_each_step(server, scenario)


@pytest.mark.release
@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize("scenario", [*WITH_STATE, "subscription beside others"])
def test_a_handler_raises_while_the_client_holds_state(server, scenario):
    raise_at_each_step(server, scenario)


def test_the_exception_of_a_handler_reaches_the_caller(server):
    with sync.Client(*server.address) as client:
        for interruption in each_step(exceed):
            client.ping()
            try:
                with interruption.armed():
                    client.get("a")
            except TimeLimit:
                continue
            assert interruption.place is None


@pytest.mark.release
@pytest.mark.parametrize("scenario", ["call", "blocking_pop", "transaction", "subscription", "lock"])
def test_a_handler_uses_the_client(server, scenario):
    def handle():
        assert client.incr("handled") == next(counts)

    counts = itertools.count(1)
    program = Blocking(client := sync.Client(*server.address, **OPTIONS))
    for interruption in each_step(handle):
        with interruption.armed():
            getattr(program, scenario)()
        program.check(interruption.place)
    client.close()


def test_a_handler_closes_a_subscription_or_the_client(server):
    client = sync.Client(*server.address, **OPTIONS)
    for close in (lambda: messages.close(), client.close):  # noqa: PLW0108
        for interruption in each_step(close):
            with client.subscribe("news") as messages, suppress(sync.ClusterUnavailable), interruption.armed():
                assert messages.get_message(0.001) is None
            assert client.echo(word := next(WORDS)) == word
    client.close()


@pytest.mark.parametrize("in_thread", [False, True], ids=["itself", "by another thread"])
@pytest.mark.unix("signals")
def test_a_real_handler_calls_the_client_while_its_thread_waits(server, in_thread):
    def handle(*_):
        if in_thread and client._dispatcher.runtime.latest.is_entered():
            # The thread does not wait yet, or serves a tick. It holds the client's lock, so no other thread can help.
            threads.submit(terminate)
        elif in_thread:
            threads.submit(client.rpush, "jobs", "stop").result(PATIENCE_S)
        else:
            client.rpush("jobs", "stop")

    def terminate():
        wait_until(lambda: blocked_clients(server.port), PATIENCE_S, "the caller waits")
        signal.pthread_kill(threading.main_thread().ident, signal.SIGTERM)

    previous = signal.signal(signal.SIGTERM, handle)
    try:
        with sync.Client(*server.address) as client, ThreadPoolExecutor(2) as threads:
            threads.submit(terminate)
            assert client.blpop("jobs", PATIENCE_S) == (b"jobs", b"stop")
    finally:
        signal.signal(signal.SIGTERM, previous)


@pytest.mark.unix("signals")
def test_real_signals_while_numbers_are_encoded(server):
    program = """
        import random, signal, sys
        from trivet_client import sync

        def interrupt(*_):
            handled.add(turn)
            raise KeyboardInterrupt

        handled = set()
        signal.signal(signal.SIGALRM, interrupt)
        pipeline = sync.Client(sys.argv[1], int(sys.argv[2])).pipeline()
        numbers = [*range(2000), *map(float, range(2000))]
        # The first call of a command takes another path.
        pipeline.rpush("a", 1)
        pipeline.set("a", 1)
        for turn in range(100):
            try:
                signal.setitimer(signal.ITIMER_REAL, random.uniform(0.0001, 0.002))
                while turn not in handled:
                    pipeline.rpush("a", *numbers)
                    pipeline.reset()
            except KeyboardInterrupt:
                pass
        try:
            pipeline.set("a", 10**5000)
        except ValueError:
            print("refused")
    """
    assert run_program(program, *server.address) == "refused"


async def test_an_unreadable_reply_fails_its_own_caller(shell, server):
    async with shell.Client(*server.address) as client:
        with pytest.raises(ServerError, match="cannot read its reply"):
            await client.eval_ro("return {map={[{1}]=2}}", 0)
        assert await client.echo("next") == b"next"


class Awaited:
    """The same for the async client."""

    def __init__(self, client):
        self.client = client

    async def call(self):
        assert await self.client.echo(word := next(WORDS)) == word

    async def two_callers(self):
        pipeline = self.client.pipeline()
        pipeline.set("a", word := next(WORDS))
        pipeline.get("a")
        other = asyncio.ensure_future(self.call())
        try:
            assert await pipeline.execute() == [True, word]
        finally:
            with suppress(TimeLimit):
                await other

    async def transaction(self):
        async with self.client.watch("watched") as transaction:
            await transaction.get("watched")
            transaction.multi().set("watched", 1)

    async def subscription(self):
        async with self.client.subscribe(word := next(WORDS)) as messages:
            await self.client.publish(word, word)
            await messages.get_message(0.001)

    async def lock(self):
        async with recipes.Lock(self.client, "a", ttl_s=600):
            await self.call()

    async def load(self):
        cache = recipes.Cache(self.client, "c", ttl_s=0.001, lease_s=600, server_timeout_s=PATIENCE_S)
        await cache.get_or_load(next(WORDS), lambda: self.client.incr("loads"))


@pytest.mark.release
@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize("scenario", ["call", "two_callers", "transaction"])
def test_a_handler_raises_in_a_callback_of_asyncio(server, scenario, background_errors):
    async def main():
        async with Client(*server.address, **OPTIONS) as client, asyncio.timeout(10 * PATIENCE_S):
            program = Awaited(client)
            for interruption in each_step(exceed):
                with suppress(TimeLimit, ConnectionLost, sync.WatchError), interruption.armed():
                    await getattr(program, scenario)()
                await program.call()

    asyncio.run(main())
    assert all(text.endswith("TimeLimit") for text in background_errors)
    background_errors.clear()


@pytest.mark.shells("trio", "asyncio", "uvloop")
@pytest.mark.parametrize("scenario", ["call", "transaction", "subscription", "lock", "load"])
async def test_a_cancellation(shell, server, scenario):
    async with shell.Client(*server.address, **OPTIONS) as client:
        program = Awaited(client)
        for number in itertools.count():
            with anyio.CancelScope() as scope:
                await Suspensions(getattr(program, scenario)(), number, scope.cancel)
            await program.call()
            await eventually(lambda: client.exists("lock:{a}"), 0)
            await eventually(lambda: server.call("PUBSUB", "CHANNELS"), [])
            await eventually(lambda: server.call("EVAL", RUNNING_LOADS, 0), 0)
            if not scope.cancel_called:
                break
    assert number > 0
