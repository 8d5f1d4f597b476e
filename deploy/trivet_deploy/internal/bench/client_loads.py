"""The same work for each client library: SET and GET in turn, on keys of all shards."""

import asyncio
import importlib
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial
from typing import Any, Final

import trio
from attrs import frozen

from trivet_client import Address, ClusterClient, sync

_VALUE: Final = b"v" * 32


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


@asynccontextmanager
async def _glide(address: Address) -> AsyncIterator[Any]:
    glide = importlib.import_module("glide")
    nodes = [glide.NodeAddress(address.host, address.port)]
    client = await glide.GlideClusterClient.create(glide.GlideClusterClientConfiguration(nodes, request_timeout=10_000))
    try:
        yield client
    finally:
        await client.close()


LOADS: Final = (Load("one caller", 1, 2000), Load("100 callers", 100, 6000), Load("pipeline of 10,000", 0, 10_000))
LIBRARIES: Final = (
    Library("trivet, asyncio", "trivet_client", partial(_asyncio_cpu_s, lambda address: ClusterClient([address]))),
    Library("trivet, trio", "trivet_client", _trio_cpu_s),
    Library(
        "trivet, blocking", "trivet_client", partial(_blocking_cpu_s, lambda address: sync.ClusterClient([address]))
    ),
    Library("redis-py, asyncio", "redis", partial(_asyncio_cpu_s, partial(_redis_py, "redis.asyncio"))),
    Library("redis-py, blocking", "redis", partial(_blocking_cpu_s, partial(_redis_py, "redis"))),
    Library("valkey-glide, asyncio", "glide", partial(_asyncio_cpu_s, _glide)),
)
