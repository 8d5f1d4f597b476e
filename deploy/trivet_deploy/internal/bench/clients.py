"""`trivet bench --clients`: the CPU time that client libraries need for one operation, on three primaries."""

import asyncio
import gc
import statistics
import sys
from importlib.util import find_spec
from typing import Any, Final

from rich.console import Console
from rich.table import Table

from trivet_client import Address, ClusterClient
from trivet_deploy.internal.bench.client_loads import LIBRARIES, LOADS, Library, Load
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.recipes import RECIPES, measure_recipes, recipes_table
from trivet_deploy.testing.cluster import LocalCluster

_CALLERS: Final = 100


def bench_clients(rounds: int, only: str, quick: bool, console: Console) -> dict[str, Any]:
    """Print and return the medians of interleaved rounds, how the client's memory grows, and the recipes' times."""
    libraries = [library for library in LIBRARIES if find_spec(library.module)]
    cases = [(library, load) for load in LOADS for library in libraries if only in f"{library.name} {load.name}"]
    recipes = [recipe for recipe in RECIPES if only in f"recipes {recipe}"]
    if not cases and not recipes:
        raise BenchError(f"no case has {only!r} in its name")
    figures = _bench_commands(cases, rounds, quick, console) if cases else {}
    if recipes:
        figures["recipe_us"] = measure_recipes(recipes, rounds * (100 if quick else 400))
        console.print(recipes_table(figures["recipe_us"]))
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
