"""`trivet bench --clients`: the CPU time that client libraries need for one operation, on three primaries.

Each library does the same work: SET and GET in turn, on keys of all shards.
"""

import asyncio
import gc
import importlib
import statistics
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, AbstractContextManager, ExitStack
from functools import partial
from importlib.util import find_spec
from typing import Any, Final

import trio
from attrs import frozen
from rich.console import Console
from rich.table import Table

from trivet_client import Address, ClusterClient, sync
from trivet_client.recipes import WorkQueue
from trivet_client.sync.recipes import FixedWindow, Lock, SlidingWindow, TokenBucket
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.outages import bench_outages, glide_client
from trivet_deploy.servers.launcher.certificates import client_context
from trivet_deploy.testing.cluster import LocalCluster
from trivet_deploy.testing.standalone import LocalServer

_VALUE: Final = b"v" * 32
_CALLERS: Final = 100
RECIPES: Final = ("lock", "lock, confirmed by a replica", "fixed window", "sliding window", "token bucket")
_LOCK, _CONFIRMED_LOCK, _FIXED, _SLIDING, _BUCKET = RECIPES
_LIBRARIES: Final = ("trivet", "redis-py", "limits")
_CALLS_PER_TURN: Final = 20
_LIMIT: Final = 1_000_000
_CROWD: Final = 1000

# The recipe, the library, and one operation.
Case = tuple[str, str, Callable[[], object]]


@frozen
class Load:
    """`callers` share `operations`. No callers means one pipeline."""

    name: str
    callers: int
    operations: int

    @property
    def shares(self) -> list[list[str]]:
        """The keys of each caller."""
        keys = [f"key:{number}" for number in range(self.operations // 2)]
        return [keys[first :: self.callers or 1] for first in range(self.callers or 1)]


@frozen
class Library:
    """`module` must be installed. `cpu_s` runs a load twice, and returns the CPU time of the second run."""

    name: str
    module: str
    cpu_s: Callable[[Address, Load], float]


def _queue(pipeline: Any, keys: Sequence[str]) -> Any:
    for key in keys:
        pipeline.set(key, _VALUE)
        pipeline.get(key)
    return pipeline


def _blocking_cpu_s(connect: Callable[[Address], Any], address: Address, load: Load) -> float:
    def call(keys: Sequence[str]) -> None:
        if load.callers:
            _queue(client, keys)
        else:
            _queue(client.pipeline(), keys).execute()

    shares = load.shares
    with connect(address) as client, ThreadPoolExecutor(len(shares)) as threads:
        list(threads.map(call, shares))
        started_s = time.process_time()
        list(threads.map(call, shares))
        return time.process_time() - started_s


async def _async_cpu_s(opened: AbstractAsyncContextManager[Any], load: Load, together: Callable[..., Any]) -> float:
    async def call(keys: Sequence[str]) -> None:
        if load.callers:
            for key in keys:
                await client.set(key, _VALUE)
                await client.get(key)
        elif hasattr(client, "pipeline"):
            await _queue(client.pipeline(), keys).execute()
        else:
            await client.exec(_queue(importlib.import_module("glide").ClusterBatch(False), keys), True)

    shares = load.shares
    async with opened as client:
        await together(call, shares)
        started_s = time.process_time()
        await together(call, shares)
        return time.process_time() - started_s


def _asyncio_cpu_s(connect: Callable[[Address], Any], address: Address, load: Load) -> float:
    return asyncio.run(_async_cpu_s(connect(address), load, lambda call, shares: asyncio.gather(*map(call, shares))))


def _trio_cpu_s(address: Address, load: Load) -> float:
    async def together(call: Callable[[list[str]], Awaitable[None]], shares: list[list[str]]) -> None:
        async with trio.open_nursery() as nursery:
            for keys in shares:
                nursery.start_soon(call, keys)

    return trio.run(_async_cpu_s, ClusterClient([address]), load, together)


def _redis_py(module: str, address: Address) -> Any:
    return importlib.import_module(module).RedisCluster(host=address.host, port=address.port)


def _classes(form: str, address: Address) -> Any:
    """The pipelines of redis-py's cluster client are no transactions, so these are none either."""
    client = importlib.import_module(f"trivet_client.redis_py{form}").Redis(host=address.host, port=address.port)
    client.pipeline = partial(client.pipeline, transaction=False)
    return client


LOADS: Final = (Load("one caller", 1, 2000), Load("100 callers", 100, 6000), Load("pipeline of 10,000", 0, 10_000))
LIBRARIES: Final = (
    Library("trivet, asyncio", "trivet_client", partial(_asyncio_cpu_s, lambda address: ClusterClient([address]))),
    Library("trivet, trio", "trivet_client", _trio_cpu_s),
    Library(
        "trivet, blocking", "trivet_client", partial(_blocking_cpu_s, lambda address: sync.ClusterClient([address]))
    ),
    Library("trivet as redis-py, asyncio", "redis", partial(_asyncio_cpu_s, partial(_classes, ".asyncio"))),
    Library("trivet as redis-py, blocking", "redis", partial(_blocking_cpu_s, partial(_classes, ""))),
    Library("redis-py, asyncio", "redis", partial(_asyncio_cpu_s, partial(_redis_py, "redis.asyncio"))),
    Library("redis-py, blocking", "redis", partial(_blocking_cpu_s, partial(_redis_py, "redis"))),
    Library("valkey-glide, asyncio", "glide", partial(_asyncio_cpu_s, glide_client)),
)


def bench_clients(rounds: int, only: str, quick: bool, console: Console, peers: Sequence[str] = ()) -> dict[str, Any]:
    """Print and return the medians of interleaved rounds, how the client's memory grows, recipes and outages."""
    libraries = [library for library in LIBRARIES if find_spec(library.module)]
    cases = [(library, load) for load in LOADS for library in libraries if only in f"{library.name} {load.name}"]
    recipes = [recipe for recipe in RECIPES if only in f"recipes {recipe}"]
    figures = _bench_commands(cases, rounds, quick, console) if cases else {}
    if recipes:
        figures["recipe_us"] = measure_recipes(recipes, rounds * (100 if quick else 400))
        console.print(recipes_table(figures["recipe_us"]))
    if uses := [name for name in USES if only in f"classes {name}" and find_spec("redis")]:
        figures["classes_cpu_us"] = measure_classes(uses, rounds * (4 if quick else 20))
        console.print(_classes_table(figures["classes_cpu_us"]))
    if only in "crowd":
        figures["crowd_ms"] = crowd_ms = measure_crowd(rounds * (1 if quick else 5))
        times = ", ".join(f"{ms:.0f} ms with {name}" for name, ms in crowd_ms.items())
        console.print(f"{_CROWD:,} concurrent enqueue calls with TLS take {times}.")
    figures |= bench_outages(peers, only, quick, console)
    if not figures:
        raise BenchError(f"no case has {only!r} in its name")
    if len(libraries) < len(LIBRARIES) or not find_spec("limits"):
        console.print("For all peers: pip install redis valkey-glide limits")
    return figures


def _bench_commands(cases: list[tuple[Library, Load]], rounds: int, quick: bool, console: Console) -> dict[str, Any]:
    samples: dict[str, dict[str, list[float]]] = {}
    calls = 10_000 if quick else 1_000_000
    cluster = LocalCluster(replicas=0, down_after_ms=30_000)
    cluster.uses_links = False
    with cluster:
        address = Address(cluster.nodes[0].host, cluster.nodes[0].port)
        for number in range(rounds):
            for library, load in reversed(cases) if number % 2 else cases:
                gc.collect()
                cpu_us = library.cpu_s(address, load) * 1e6 / load.operations
                samples.setdefault(library.name, {}).setdefault(load.name, []).append(cpu_us)
        growth = asyncio.run(_growth_in_blocks(address, calls))
    console.print(_table(samples, rounds))
    console.print(f"After {calls:,} more calls, Python holds {growth:+} blocks of memory.")
    return {"client_cpu_us": samples, "client_growth": {"calls": calls, "blocks": growth}}


def _table(samples: dict[str, dict[str, list[float]]], rounds: int) -> Table:
    table = Table("client", title=f"CPU us of the client for one operation, medians of {rounds}", box=None)
    for load in LOADS:
        table.add_column(load.name, justify="right")
    for name, row in samples.items():
        table.add_row(name, *(f"{statistics.median(row[load.name]):.1f}" if load.name in row else "" for load in LOADS))
    return table


async def _growth_in_blocks(address: Address, calls: int) -> int:
    async def read(numbers: range) -> None:
        for number in numbers:
            await client.get(f"key:{number}")

    async def blocks_after(count: int) -> int:
        await asyncio.gather(*(read(range(first, count, _CALLERS)) for first in range(_CALLERS)))
        gc.collect()
        return sys.getallocatedblocks()

    async with ClusterClient([address]) as client:
        before = await blocks_after(10_000)
        return await blocks_after(calls) - before


# The CPU time of our blocking classes for redis-py, beside that of redis-py, on one server.

# Each use gets a function that makes a client, and returns one operation.
Use = Callable[[Callable[..., Any]], Callable[[], object]]


def _three_commands(connect: Callable[..., Any]) -> Callable[[], object]:
    client = connect()
    return lambda: client.pipeline().incr("count").set("key", _VALUE).get("key").execute()


def _with_watch(connect: Callable[..., Any]) -> Callable[[], object]:
    def change(pipeline: Any) -> None:
        pipeline.get("key")
        pipeline.multi()
        pipeline.set("key", _VALUE)

    return partial(connect().transaction, change, "key")


def _empty_get_message(connect: Callable[..., Any]) -> Callable[[], object]:
    client = connect()
    pubsub = client.pubsub()
    pubsub.subscribe("quiet")
    pubsub.get_message(timeout=None)
    # The pool closes with its client, so the operation must keep that.
    return lambda: (client, pubsub.get_message())


def _new_client(connect: Callable[..., Any]) -> Callable[[], object]:
    def request() -> None:
        # No other use has this database, so that each client must connect.
        with connect(db=1) as client:
            client.get("key")

    return request


USES: Final[dict[str, Use]] = {
    "GET": lambda connect: partial(connect().get, "key"),
    "a registered script": lambda connect: partial(connect().register_script("return ARGV[1]"), ["key"], [_VALUE]),
    "a transaction of three commands": _three_commands,
    "a transaction with WATCH": _with_watch,
    "an empty get_message": _empty_get_message,
    "a new client for each request": _new_client,
}
_CLASSES: Final = {"trivet": "trivet_client.redis_py", "redis-py": "redis"}


def measure_classes(uses: list[str], turns: int) -> dict[str, dict[str, float]]:
    """Return the median CPU microseconds of an operation, by use and library. The libraries take short turns."""
    medians = {}
    server = LocalServer()
    server.uses_links = False
    with server:
        for use in uses:
            operations = [
                (
                    library,
                    USES[use](
                        partial(importlib.import_module(module).Redis, server.nodes[0].host, server.nodes[0].port)
                    ),
                )
                for library, module in _CLASSES.items()
            ]
            samples: dict[str, list[float]] = {library: [] for library in _CLASSES}
            for turn in range(turns):
                for library, operation in reversed(operations) if turn % 2 else operations:
                    samples[library].append(_cpu_us(operation))
            medians[use] = {library: statistics.median(row) for library, row in samples.items()}
    return medians


def _cpu_us(operation: Callable[[], object]) -> float:
    operation()
    started_s = time.process_time()
    for _ in range(_CALLS_PER_TURN):
        operation()
    return (time.process_time() - started_s) * 1e6 / _CALLS_PER_TURN


def _classes_table(medians: dict[str, dict[str, float]]) -> Table:
    table = Table("classes for redis-py", title="CPU us of one blocking operation on one server, medians", box=None)
    for column in (*_CLASSES, "ratio"):
        table.add_column(column, justify="right")
    for use, row in medians.items():
        table.add_row(use, *(f"{row[library]:.1f}" for library in _CLASSES), f"{row['trivet'] / row['redis-py']:.2f}")
    return table


# The time of a lock and of a rate limit's hit, beside redis-py's Lock and the library `limits`.


def measure_recipes(recipes: list[str], calls: int) -> dict[str, dict[str, float]]:
    """Return the median microseconds of an operation, by recipe and library. The cases take short turns."""
    samples: dict[str, dict[str, list[float]]] = {recipe: {} for recipe in recipes}
    cluster = LocalCluster(down_after_ms=30_000)
    cluster.uses_links = False
    with cluster, ExitStack() as stack:
        cases = [case for case in _cases(cluster.url, stack) if case[0] in recipes]
        for turn in range(calls // _CALLS_PER_TURN):
            for recipe, library, operation in reversed(cases) if turn % 2 else cases:
                samples[recipe].setdefault(library, []).extend(_time_us(operation) for _ in range(_CALLS_PER_TURN))
    return {recipe: {library: statistics.median(row[library]) for library in row} for recipe, row in samples.items()}


def measure_crowd(rounds: int) -> dict[str, float]:
    """Return the median milliseconds of concurrent `enqueue` calls. Each round has a new client, and its handshakes."""

    async def time_ms(replicas: int) -> float:
        async with ClusterClient.from_url(cluster.url, tls=client_context(cluster.environment.folder())) as client:
            queue = WorkQueue(client, "bench", replicas=replicas and None)
            started_s = time.perf_counter()
            receipts = await asyncio.gather(*(queue.enqueue(_VALUE) for _ in range(_CROWD)))
            # A new replica confirms nothing until it has reported its first write.
            is_valid = all(receipt.replicas == replicas for receipt in receipts)
            return (time.perf_counter() - started_s) * 1000 if is_valid else await time_ms(replicas)

    cluster = LocalCluster(down_after_ms=30_000)
    cluster.uses_tls = True
    with cluster:
        without, confirmed = zip(*([asyncio.run(time_ms(each)) for each in (0, 1)] for _ in range(rounds)), strict=True)
    return {"replicas=0": statistics.median(without), "a confirming replica": statistics.median(confirmed)}


def recipes_table(medians: dict[str, dict[str, float]]) -> Table:
    table = Table("recipe", title="Elapsed us of one blocking operation, medians", box=None)
    for library in _LIBRARIES:
        table.add_column(library, justify="right")
    for recipe, row in medians.items():
        table.add_row(recipe, *(f"{row[library]:.0f}" if library in row else "" for library in _LIBRARIES))
    return table


def _cases(url: str, stack: ExitStack) -> Iterator[Case]:
    client = stack.enter_context(sync.ClusterClient.from_url(url))
    yield _LOCK, "trivet", partial(_hold, Lock(client, "bench", replicas=0))
    yield _CONFIRMED_LOCK, "trivet", partial(_hold, Lock(client, "bench"))
    for recipe, kind in ((_FIXED, FixedWindow), (_SLIDING, SlidingWindow), (_BUCKET, TokenBucket)):
        yield recipe, "trivet", partial(kind(client, "bench", limit=_LIMIT, period_s=3600).hit, "user")
    if not find_spec("redis"):
        return
    peer = stack.enter_context(importlib.import_module("redis").RedisCluster.from_url(url))
    lock = peer.lock("{bench}", timeout=30)
    yield _LOCK, "redis-py", partial(_hold, lock)
    yield _CONFIRMED_LOCK, "redis-py", partial(_hold_and_wait, lock, peer, peer.get_node_from_key(lock.name))
    if find_spec("limits"):
        limits = importlib.import_module("limits")
        storage = limits.storage.storage_from_string(url.replace("redis:", "redis+cluster:"))
        for recipe, strategy in ((_FIXED, "fixed-window"), (_SLIDING, "moving-window")):
            limiter = limits.strategies.STRATEGIES[strategy](storage)
            yield recipe, "limits", partial(limiter.hit, limits.RateLimitItemPerHour(_LIMIT), strategy)


def _hold(lock: AbstractContextManager[Any]) -> None:
    with lock:
        pass


def _hold_and_wait(lock: AbstractContextManager[Any], peer: Any, node: object) -> None:
    with lock:
        peer.wait(1, 1000, target_nodes=node)


def _time_us(operation: Callable[[], object]) -> float:
    started_s = time.perf_counter()
    operation()
    return (time.perf_counter() - started_s) * 1e6
