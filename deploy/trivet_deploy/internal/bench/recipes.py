"""The time of a lock and of a rate limit's hit, beside redis-py's Lock and the library `limits`."""

import importlib
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from importlib.util import find_spec
from typing import Any, Final

from rich.table import Table

from trivet_client.sync import ClusterClient
from trivet_client.sync.recipes import FixedWindow, Lock, SlidingWindow, TokenBucket
from trivet_deploy.testing.cluster import LocalCluster

RECIPES: Final = ("lock", "lock, confirmed by a replica", "fixed window", "sliding window", "token bucket")
_LOCK, _CONFIRMED_LOCK, _FIXED, _SLIDING, _BUCKET = RECIPES
_LIBRARIES: Final = ("trivet", "redis-py", "limits")
_CALLS_PER_TURN: Final = 20
_LIMIT: Final = 1_000_000

# The recipe, the library, and one operation.
Case = tuple[str, str, Callable[[], object]]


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


def recipes_table(medians: dict[str, dict[str, float]]) -> Table:
    table = Table("recipe", title="Elapsed us of one blocking operation, medians", box=None)
    for library in _LIBRARIES:
        table.add_column(library, justify="right")
    for recipe, row in medians.items():
        table.add_row(recipe, *(f"{row[library]:.0f}" if library in row else "" for library in _LIBRARIES))
    return table


def _cases(url: str, stack: ExitStack) -> Iterator[Case]:
    client = stack.enter_context(ClusterClient.from_url(url))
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
