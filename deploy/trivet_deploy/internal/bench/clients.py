"""`trivet bench --clients`: the CPU time that client libraries need for one operation, on three primaries.

Each library does the same work: SET and GET in turn, on keys of all shards.
"""

import asyncio
import gc
import importlib
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager
from functools import partial
from importlib.util import find_spec
from statistics import median
from typing import Any, Final

import trio
from attrs import frozen
from rich.console import Console

from trivet_client import Address, ClusterClient, sync
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.outages import bench_outages, glide_client
from trivet_deploy.internal.bench.tables import figures_table
from trivet_deploy.testing.cluster import LocalCluster

_VALUE: Final = b"v" * 32
_CALLERS: Final = 100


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


LOADS: Final = (Load("one caller", 1, 2000), Load("100 callers", 100, 6000), Load("pipeline of 10,000", 0, 10_000))
LIBRARIES: Final = (
    Library("trivet, asyncio", "trivet_client", partial(_asyncio_cpu_s, lambda address: ClusterClient([address]))),
    Library("trivet, trio", "trivet_client", _trio_cpu_s),
    Library(
        "trivet, blocking", "trivet_client", partial(_blocking_cpu_s, lambda address: sync.ClusterClient([address]))
    ),
    Library("redis-py, asyncio", "redis", partial(_asyncio_cpu_s, partial(_redis_py, "redis.asyncio"))),
    Library("redis-py, blocking", "redis", partial(_blocking_cpu_s, partial(_redis_py, "redis"))),
    Library("valkey-glide, asyncio", "glide", partial(_asyncio_cpu_s, glide_client)),
)


def bench_clients(rounds: int, only: str, quick: bool, console: Console, peers: Sequence[str] = ()) -> dict[str, Any]:
    """Print and return the medians of interleaved rounds, how the client's memory grows, and outages."""
    libraries = [library for library in LIBRARIES if find_spec(library.module)]
    cases = [(library, load) for load in LOADS for library in libraries if only in f"{library.name} {load.name}"]
    figures = _bench_commands(cases, rounds, quick, console) if cases else {}
    figures |= bench_outages(peers, only, quick, console)
    if not figures:
        raise BenchError(f"no case has {only!r} in its name")
    if len(libraries) < len(LIBRARIES):
        console.print("For all peers: pip install redis valkey-glide")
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
    loads = list(dict.fromkeys(load.name for _, load in cases))
    medians = {name: {load: f"{median(each):.1f}" for load, each in row.items()} for name, row in samples.items()}
    rows = ((name, *(row.get(load, "") for load in loads)) for name, row in medians.items())
    console.print(figures_table(("client", *loads), rows, f"CPU us of the client for one operation, {rounds} rounds"))
    console.print(f"After {calls:,} more calls, Python holds {growth:+} blocks of memory.")
    return {"client_cpu_us": samples, "client_growth": {"calls": calls, "blocks": growth}}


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
