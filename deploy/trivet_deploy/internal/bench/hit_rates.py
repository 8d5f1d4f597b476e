"""Compares how often a node and redis-server still have the wanted key when maxmemory is set.

An application reads keys through the cache: it stores a key that the server does not have. Few keys are wanted often
and most of them rarely (Zipf's law). Both servers receive the same requests at the same time. Their maxmemory is
adjusted until both hold the same number of keys.
"""

import random
import tempfile
import time
from collections.abc import Sequence
from itertools import accumulate
from pathlib import Path
from typing import Any, Final

import attrs

from trivet_deploy.calls import exchange
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.servers import Server, running
from trivet_wire.connection import Argument, ConnectionClosed, ErrorReply

POLICIES: Final = ("allkeys-lru", "allkeys-lfu")
REQUESTS: Final = 400_000
QUICK_REQUESTS: Final = 100_000
_KEYS: Final = 200_000
_HELD: Final = 20_000
_EXPONENT: Final = 1.0
_VALUE: Final = b"v" * 100
_BATCH: Final = 100
# Redis records accesses by the second. Faster requests would replace all keys within one.
_REQUESTS_PER_S: Final = 10_000
_ADJUSTMENTS: Final = 20
_NEAR_LIMIT: Final = 1.02


@attrs.frozen
class HitRates:
    """The shares of requests whose key was there, and the numbers of keys that the servers held."""

    policy: str
    node_rate: float
    redis_rate: float
    node_keys: int
    redis_keys: int


class _Cache:
    """A server that holds about _HELD keys. `hits` counts the keys that it had."""

    def __init__(self, server: Server, policy: str, first_keys: Sequence[int]) -> None:
        self.hits = 0
        self._server = server
        self._socket = server.connect()
        self._call(["CONFIG", "SET", "maxmemory", "100gb", "maxmemory-policy", policy])
        empty_bytes = self._used_bytes()
        self._call(*[_store(key) for key in first_keys])
        self._limit_bytes = self._used_bytes()
        self._key_bytes = (self._limit_bytes - empty_bytes) // len(first_keys)

    def request(self, keys: Sequence[int]) -> None:
        """Read some keys, and store those that are missing."""
        values = self._call(*[["GET", f"key:{key}"] for key in keys])
        missing = [key for key, value in zip(keys, values, strict=True) if value is None]
        self.hits += len(keys) - len(missing)
        if missing:
            self._call(*[_store(key) for key in missing])

    def held(self) -> int:
        return int(self._call(["DBSIZE"])[0])

    def adjust_limit(self) -> None:
        """Change maxmemory so that the server will hold _HELD keys."""
        # A limit far above the used memory has no effect yet.
        present_bytes = min(self._limit_bytes, int(self._used_bytes() * _NEAR_LIMIT))
        self._limit_bytes = present_bytes + (_HELD - self.held()) * self._key_bytes
        self._call(["CONFIG", "SET", "maxmemory", self._limit_bytes])

    def close(self) -> None:
        self._socket.close()

    def _used_bytes(self) -> int:
        return int(self._server.info("memory")["used_memory"])

    def _call(self, *requests: Sequence[Argument]) -> list[Any]:
        """Send some requests at once, and return their replies. Raises BenchError."""
        try:
            return exchange(self._socket, requests, "the server")
        except (ErrorReply, ConnectionClosed) as error:
            raise BenchError(f"{self._server.name}: {error}") from error


def _store(key: int) -> Sequence[Argument]:
    return ("SET", f"key:{key}", _VALUE)


def measure_hit_rates(
    policy: str, requests: int, node_command: Sequence[str], redis_command: Sequence[str]
) -> HitRates:
    """Send `requests` requests to both servers. The first half fills the caches, and the second half counts."""
    rng = random.Random(1)
    keys = list(range(_KEYS))
    rng.shuffle(keys)
    weights = list(accumulate(1 / rank**_EXPONENT for rank in range(1, _KEYS + 1)))
    with (
        tempfile.TemporaryDirectory(prefix="trivet-bench-") as folder,
        running("node", list(node_command), Path(folder)) as node,
        running("redis-server", list(redis_command), Path(folder)) as redis,
    ):
        caches = [_Cache(server, policy, range(_HELD)) for server in (node, redis)]
        half = requests // 2
        for step in range(2 * _ADJUSTMENTS):
            for cache in caches:
                cache.adjust_limit()
                cache.hits = 0 if step == _ADJUSTMENTS else cache.hits
            _send(caches, rng, keys, weights, half // _ADJUSTMENTS)
        rates = [cache.hits / half for cache in caches]
        held = [cache.held() for cache in caches]
        for cache in caches:
            cache.close()
    return HitRates(policy, rates[0], rates[1], held[0], held[1])


def _send(caches: list[_Cache], rng: random.Random, keys: list[int], weights: list[float], count: int) -> None:
    begin_s = time.monotonic()
    for sent in range(0, count, _BATCH):
        wanted = rng.choices(keys, cum_weights=weights, k=min(_BATCH, count - sent))
        for cache in caches:
            cache.request(wanted)
        time.sleep(max(0.0, begin_s + sent / _REQUESTS_PER_S - time.monotonic()))
