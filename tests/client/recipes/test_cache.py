"""Cache."""

import inspect
import itertools
import time
import weakref
from contextlib import asynccontextmanager
from datetime import date
from functools import partial

import anyio
import pytest

from tests.support.client_checks import eventually
from tests.support.lost_replies import LosingProxy
from tests.support.moving_slot import MovingSlot
from tests.support.processes import HOST, run_program, wait_until
from tests.support.shells import Entered
from trivet_client import WrongTypeError
from trivet_client.recipes.shared.functions import arguments_key, identify
from trivet_client.sync import Client, ClusterClient
from trivet_client.sync.recipes import Cache

# On a busy machine, no timeout must change the number of loads.
PATIENT = {"ttl_s": 600, "server_timeout_s": 20, "lease_s": 600, "early_reload": 0}


@pytest.fixture
def single(shell, server):
    return Entered(lambda: shell.Client(HOST, server.port))


@pytest.fixture
def blocking(server):
    with Client(HOST, server.port) as client:
        yield client


def returning(value):
    async def load():
        return value

    return load


async def failing():
    raise LookupError


@asynccontextmanager
async def loading(cache, value):
    """A load of "key" runs during the block."""
    started, may_end = anyio.Event(), anyio.Event()

    async def load():
        started.set()
        await may_end.wait()
        return value

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(cache.get_or_load, "key", load)
        await started.wait()
        yield tasks
        may_end.set()


async def test_one_load_and_invalidation(shell, store):
    cache = shell.Cache(store, b"}{\xff", **PATIENT)
    async with loading(cache, None) as tasks:
        for _ in range(5):
            tasks.start_soon(cache.get_or_load, "key", failing)
    assert await cache.get("key", "missing") is None
    await cache.invalidate("key")
    async with loading(cache, "outdated"):
        await cache.invalidate("key")
    assert await cache.get("key", "missing") == "missing"
    async with loading(cache, "outdated"):
        await cache.set("key", "new")
    assert await cache.get_or_load("key", failing) == "new"


async def test_stale_values_and_failed_loads(shell, single):
    cache = shell.Cache(single, "c", stale_s=600, wait_timeout_s=None, **PATIENT)
    with pytest.raises(LookupError):
        await cache.get_or_load("key", failing)
    await cache.get_or_load("key", returning("stale"), ttl_s=0.001)
    await eventually(lambda: cache.get("key"), None)
    assert await cache.get_or_load("key", failing) == "stale"
    async with loading(cache, "new"):
        assert await cache.get_or_load("key", returning("other")) == "stale"
    assert await cache.get("key") == "new"


async def test_a_slow_load_renews_its_lease(shell, single):
    cache, lease_ends = shell.Cache(single, "c", stale_s=600, **PATIENT | {"lease_s": 0.3}), set()

    async def is_renewed():
        lease_ends.add(int(await single.hget("cache:{c:key}", "lease_until_ms")))
        return len(lease_ends) > 1

    # The stale value keeps the entry, also if a renewal comes late.
    await cache.set("key", "stale", ttl_s=0.001)
    await eventually(lambda: cache.get("key"), None)
    async with loading(cache, "slow"):
        await eventually(is_renewed)
    assert await cache.get("key") == "slow"


async def test_an_impatient_caller_loads_only_for_itself(shell, single):
    async with loading(cache := shell.Cache(single, "c", **PATIENT), "slow"):
        impatient = shell.Cache(single, "c", wait_timeout_s=0.01, **PATIENT)
        assert await impatient.get_or_load("key", returning("own")) == "own"
    assert await cache.get("key") == "slow"


@pytest.mark.shells("trio", "asyncio", "uvloop")
async def test_a_cancelled_load_frees_the_key(shell, single):
    cache = shell.Cache(single, "c", wait_timeout_s=0, **PATIENT)
    async with loading(cache, "cancelled") as tasks:
        tasks.cancel_scope.cancel()
        await anyio.sleep_forever()
    assert await cache.cached(key=lambda: "key")(returning((1, 2)))() == await cache.get("key") == [1, 2]


async def test_callers_share_a_load_while_the_server_refuses(shell, single, caplog, monkeypatch):
    cache, waits = shell.Cache(single, "c", **PATIENT), []
    await single.config_set("maxmemory", 1)
    try:
        async with loading(cache, 1) as tasks:
            (load,) = cache._local_loads.values()
            wait = load.done.wait
            monkeypatch.setattr(load.done, "wait", lambda timeout_s: waits.append(timeout_s) or wait(timeout_s))
            for _ in range(3):
                tasks.start_soon(cache.get_or_load, "key", failing)
            await eventually(lambda: len(waits), 3)
            assert caplog.text.count("is unavailable") == 1
            await cache.invalidate("other")
        assert await cache.get_or_load("key", returning(2)) == 2
    finally:
        await single.config_set("maxmemory", 0)


def test_other_errors_are_not_hidden(blocking):
    blocking.set("cache:{c:key}", 1)
    with pytest.raises(WrongTypeError):
        Cache(blocking, "c", **PATIENT).get_or_load("key", list)


def test_jitter_only_shortens(blocking):
    for key in range(20):
        Cache(blocking, "c", jitter=0.5, **PATIENT).get_or_load(key, list)
    ttls = sorted(map(blocking.ttl, blocking.keys("*")))
    assert 280 < ttls[0] < ttls[-1] - 60 <= 540


def test_early_reload(blocking):
    Cache(blocking, "c", **PATIENT).get_or_load("key", lambda: time.sleep(0.01))
    assert Cache(blocking, "c", **PATIENT | {"early_reload": 1}).get_or_load("key", list) is None
    assert Cache(blocking, "c", **PATIENT | {"early_reload": 1e12}).get_or_load("key", list) == []


def test_decorator(blocking):
    loads = itertools.count()

    @Cache(blocking, "c", **PATIENT).cached()
    def price(item, currency="EUR"):
        return next(loads)

    assert [price(1), price(currency="EUR", item=1), price("1"), price(1, "USD")] == [0, 0, 1, 2]
    price.invalidate(item=1)
    assert (price(1), price("1"), price.__name__) == (3, 1, "price")
    with pytest.raises(TypeError, match="key="):
        price(object())


@pytest.mark.one_form
def test_different_arguments_have_different_keys():
    values = [1, True, "1", b"1", [1], {1}, {1: 1}, {"1": 1}, ["a,b"], ["a", "b"], date.min, str(date.min), None]
    assert len({arguments_key({"x": value}) for value in values}) == len(values)
    assert arguments_key({"x": {1: 2, "a": 3}}) == arguments_key({"x": {"a": 3, 1: 2}})


def test_lost_replies(server, blocking):
    direct = Cache(blocking, "c", **PATIENT)
    with LosingProxy(server.port) as proxy, Client(HOST, proxy.port) as client:
        cache = Cache(client, "c", wait_timeout_s=0, **PATIENT)
        assert cache.get_or_load("key", itertools.count().__next__) == direct.get("key") == 0
        proxy.meanwhile = lambda: direct.invalidate("key")
        cache.set("key", "outdated")
    assert direct.get("key") is None


@pytest.mark.parametrize("option", [*PATIENT, "jitter", "stale_s", "wait_timeout_s", "serializer"])
@pytest.mark.one_form
def test_bad_arguments(option):
    for value in (-1, float("nan"), "1"):
        with pytest.raises((TypeError, ValueError), match=option):
            Cache(Client(), "c", **PATIENT | {option: value})


def test_functions_with_one_key_keep_their_own_results(blocking):
    cache, stocks = Cache(blocking, "c", **PATIENT), itertools.count(100)
    price = cache.cached(key=lambda item: item)(lambda item: 4)
    stock = cache.cached(key=lambda item: item, ttl_s=60)(lambda item: next(stocks))
    assert [price("tea"), stock("tea"), price("tea"), stock("tea"), cache.get("tea")] == [4, 100, 4, 100, 100]
    assert blocking.ttl("cache:{c:tea}") > 400
    cache.invalidate("tea")
    assert stock("tea") == 101
    cache.set("tea", "written through")
    assert stock("tea") == "written through"


@pytest.mark.parametrize("key", [None, lambda item: item])
def test_closures_keep_their_own_results(blocking, key):
    cache, loads = Cache(blocking, "c", **PATIENT), blocking.register_script("return redis.call('INCR', 'loads')")

    def scaled(factor):
        return cache.cached(key=key)(lambda item: item * factor)

    def rebound(number):
        factor = None
        function = cache.cached(key=key)(lambda item: item * factor)
        factor = number
        return function

    def looking_up(table, name=None):
        return cache.cached(key=key, name=name)(lambda item: [table[item], loads()])

    assert [scaled(2)(5), scaled(3)(5), scaled(2)(5)] == [10, 15, 10]
    assert [rebound(2)(5), rebound(3)(5)] == [10, 15]
    assert [cache.cached(key=key)(partial(lambda base, item: base**item, base))(2) for base in (2, 3)] == [4, 9]
    prices, stocks = looking_up({"tea": 4}), looking_up({"tea": 100})
    assert [prices("tea"), stocks("tea"), prices("tea"), stocks("tea")] == [[4, 1], [100, 2]] * 2
    assert looking_up({"tea": 5}, "shared")("tea") == looking_up({"tea": 6}, "shared")("tea") == [5, 3]


@pytest.mark.one_form
def test_methods(blocking):
    cache, loads = Cache(blocking, "c", **PATIENT), itertools.count()

    class Shop:
        @cache.cached(key=lambda self, item: item)
        def price(self, item):
            return next(loads)

        @staticmethod
        @cache.cached(key=lambda item: item)
        def tax(item):
            return "tax"

    shop = Shop()
    assert shop.price == weakref.WeakMethod(shop.price)() != Shop().price
    assert list(inspect.signature(shop.price).parameters) == ["item"]
    assert (shop.price("tea"), shop.tax("tea"), Shop().price(item="tea")) == (0, "tax", 0)
    for count, invalidate in enumerate(
        (shop.price.invalidate, partial(shop.price.invalidate, shop), partial(Shop.price.invalidate, shop)), 1
    ):
        invalidate("tea")
        assert shop.price("tea") == count


@pytest.mark.shells("trio", "asyncio")
async def test_async_methods_stay_coroutine_functions(shell, single):
    class Shop:
        @shell.Cache(single, "c", **PATIENT).cached(key=lambda self, item: item)
        async def visits(self, item):
            return await single.incr(item)

    assert all(map(inspect.iscoroutinefunction, (Shop.visits, Shop().visits, vars(Shop)["visits"])))
    assert await Shop().visits("a") == await Shop().visits("a") == 1
    await Shop().visits.invalidate("a")
    assert await Shop().visits("a") == 2


@pytest.mark.release
@pytest.mark.one_form
def test_the_identity_of_a_function_is_the_same_in_each_process():
    program = """
        from trivet_client.recipes.shared.functions import identify
        def make(rate, table):
            return lambda item: table[item] * rate if item in {"a", "b", "c", "d"} else None
        print(identify(make(2, {}), True, None, "").text, identify(make, False, None, "").text == "")
    """
    assert len({run_program(program) for _ in range(3)}) == 1


def test_expired_results_leave_a_key_that_others_keep_alive(blocking):
    cache = Cache(blocking, "c", **PATIENT)
    cache.get_or_load("key", lambda: "lasting")
    for number in range(20):
        cache.cached(key=lambda: "key", name=str(number), ttl_s=0.001)(lambda: 1)()
        time.sleep(0.002)
    assert blocking.hlen("cache:{c:key}") <= 9


def test_loads_work_in_a_half_moved_slot(cluster):
    with ClusterClient(cluster.startup_nodes) as client, MovingSlot(cluster, b"cache:{c:key}") as slot:
        cache = Cache(client, "c", **PATIENT)
        cache.get_or_load("key", lambda: 1, ttl_s=600)
        slot.begin()
        assert cache.cached(key=lambda: "key")(lambda: 2)() == 2
        slot.move_keys(b"cache:{c:key}")
        assert (cache.get_or_load("key", list), cache.cached(key=lambda: "key")(lambda: 3)()) == (1, 3)


@pytest.mark.one_form
def test_functions_with_one_name_have_different_identities():
    class Settings(dict):
        __getattr__ = dict.__getitem__

    def assigned_later(number):
        identity = identify(lambda: factor, True, None, str(number))
        factor = number
        return identity

    def capturing(value):
        return lambda: value

    def branch(is_first):
        if is_first:

            def function():
                return 1
        else:

            def function():
                return 2

        return function

    functions = [*eval("[lambda f=f: f for f in (2, 3)]"), branch(True), branch(False), capturing(Settings())]
    functions += [returning, failing]
    for number in range(2):
        exec(f"def twice(): return {number}", module := {"__name__": "one"})
        functions.append(module["twice"])
    identities = [identify(returning, False, None, ""), assigned_later(2), assigned_later(3)]
    identities += [identify(function, True, None, repr(function)) for function in functions]
    assert len({identity.text for identity in identities}) == len(identities)


def test_a_value_of_set_is_stale_for_functions_too(blocking):
    cache = Cache(blocking, "c", stale_s=600, **PATIENT)
    cache.set("key", "previous", ttl_s=0.001)
    wait_until(lambda: cache.get("key") is None, 20, "the value is stale")
    assert cache.cached(key=lambda: "key")(lambda: 1 / 0)() == "previous"
