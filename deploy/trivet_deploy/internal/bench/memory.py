"""Compares the memory for each key or member with that of the peers.

The memory is the growth of the resident set. Each kind of data gets a new server, because a server may keep freed
memory.
"""

import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

import attrs

from trivet_deploy.internal.bench.datasets import expiring_strings, fill, grouped, numbered, template
from trivet_deploy.internal.bench.servers import Server, running

COUNT: Final = 1_000_000
# With fewer keys, the growth would be small compared to the changes in an idle server.
QUICK_COUNT: Final = 100_000
_ELEMENTS: Final = 8
_PAUSE_S: Final = 0.2
_STABLE_TIMEOUT_S: Final = 20.0
_STABLE_BYTES: Final = 64 * 1024


@attrs.frozen
class Kind:
    """One kind of data. `make(count)` returns the requests for that many keys or members. running() gets `setup`."""

    name: str
    make: Callable[[int], Iterator[bytes]]
    setup: str = ""


@attrs.frozen
class Growth:
    """Bytes of resident memory for each key or member. `redis_bytes` is the smallest of `peer_bytes`."""

    kind: str
    count: int
    node_bytes: float
    redis_bytes: float
    peer_bytes: tuple[float, ...] = ()

    @property
    def ratio(self) -> float:
        return self.node_bytes / self.redis_bytes


def _small(*words: str) -> Callable[[int], Iterator[bytes]]:
    """Return a function that makes requests for collections of eight elements. `words` are as in grouped()."""
    request = template(words[0], "key:%012d", *words[1:] * _ELEMENTS)
    places = sum(word.count("%") for word in words)

    def make(count: int) -> Iterator[bytes]:
        for number in range(count):
            first = number * _ELEMENTS
            elements = [element for element in range(first, first + _ELEMENTS) for _ in range(places)]
            yield request % (number, *elements)

    return make


CACHED_STRING: Final = Kind("string with TTL and LRU", expiring_strings, "lru")
# Elements, fields, members and values of the small collections have 8 bytes, those of the large ones 16.
KINDS: Final = (
    CACHED_STRING,
    Kind("string of 32 bytes", numbered("SET", "k:%012d", "value:%026d")),
    Kind("hash of 8 fields", _small("HSET", "f%07d", "v%07d")),
    Kind("list of 8 elements", _small("RPUSH", "e%07d")),
    Kind("set of 8 members", _small("SADD", "m%07d")),
    Kind("set of 8 integers", _small("SADD", "1%07d")),
    Kind("sorted set of 8 members", _small("ZADD", "%07d", "m%07d")),
    Kind("field of one hash", grouped("HSET", "hash", "field:%010d", "value:%010d")),
    Kind("member of one set", grouped("SADD", "set", "member:%09d")),
    Kind("member of one sorted set", grouped("ZADD", "zset", "%09d", "member:%09d")),
)
# Only peers that have HSETEX can store it.
EXPIRING_FIELD: Final = Kind(
    "field with a TTL of one hash",
    numbered("HSETEX", "hash", "EX", "9000", "FIELDS", "1", "field:%010d", "value:%010d"),
)


def measure_growth(
    kind: Kind, count: int, node_command: Sequence[str], redis_command: Sequence[str], *other_peers: Sequence[str]
) -> Growth:
    """Store `count` keys or members in one server after the other."""
    node_bytes = _growth("node", list(node_command), kind, count) / count
    peer_bytes = tuple(
        _growth(Path(command[0]).name, list(command), kind, count) / count for command in (redis_command, *other_peers)
    )
    return Growth(kind.name, count, node_bytes, min(peer_bytes), peer_bytes)


def _growth(name: str, command: list[str], kind: Kind, count: int) -> int:
    with (
        tempfile.TemporaryDirectory(prefix="trivet-bench-") as folder,
        running(name, command, Path(folder), kind.setup) as server,
    ):
        before = _stable_resident_bytes(server)
        fill(server, kind.make(count))
        return _stable_resident_bytes(server) - before


def _stable_resident_bytes(server: Server) -> int:
    """Return the resident memory when it no longer changes: the server may still resize its hash tables."""
    deadline = time.monotonic() + _STABLE_TIMEOUT_S
    resident = server.resident_bytes()
    while True:
        time.sleep(_PAUSE_S)
        before, resident = resident, server.resident_bytes()
        if abs(resident - before) < _STABLE_BYTES or time.monotonic() > deadline:
            return resident
