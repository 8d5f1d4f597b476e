"""Measures how long large work takes, and the longest wait of another client that sends PINGs meanwhile."""

import itertools
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

import attrs

from trivet_deploy.internal.bench.datasets import fill, numbered, send_encoded
from trivet_deploy.internal.bench.servers import Server, running, wait_for
from trivet_deploy.network import LOOPBACK
from trivet_wire.connection import encode_request
from trivet_wire.reply_parsing import info_fields
from trivet_wire.slots import SLOT_COUNT
from trivet_wire.units import MS_PER_S

_PING_PAUSE_S: Final = 0.001
_STRINGS: Final = numbered("SET", "key:%012d", "value:%026d")
# A growing server gets so many times the usual number of keys, in short pipelines.
_GROWTH: Final = 6
_PIPELINE: Final = 100

# It prepares a server for a number of keys or arguments, and yields the work. The command and the folder are for a
# second server.
Preparation = Callable[[Server, int, Sequence[str], Path], AbstractContextManager[Callable[[], object]]]


@attrs.frozen
class Work:
    """`setup` is a name in servers.py. Peers run only the works that they all have."""

    name: str
    prepare: Preparation
    setup: str = ""
    is_for_peers: bool = True


@attrs.frozen
class Delay:
    """The medians of all rounds."""

    work: str
    server: str
    duration_ms: float
    longest_wait_ms: float


def _request(words: bytes, element: bytes) -> Preparation:
    """Return the preparation of one request with many arguments. Commas separate `words`, and `%d` is a number."""

    @contextmanager
    def prepare(server: Server, count: int, _command: Sequence[str], _folder: Path) -> Iterator[Callable[[], object]]:
        parts = element.split()
        elements = [part % number for number in range(count // len(parts)) for part in parts]
        request = encode_request([*words.split(b","), *elements])
        with server.connect() as connection:
            yield partial(send_encoded, connection, request, server.name)

    return prepare


@contextmanager
def _growth(server: Server, count: int, _command: Sequence[str], _folder: Path) -> Iterator[Callable[[], object]]:
    def store() -> None:
        requests = _STRINGS(_GROWTH * count)
        while pipeline := b"".join(itertools.islice(requests, _PIPELINE)):
            send_encoded(connection, pipeline, server.name)

    with server.connect() as connection:
        yield store


@contextmanager
def _snapshot(server: Server, count: int, _command: Sequence[str], _folder: Path) -> Iterator[Callable[[], object]]:
    def save() -> None:
        server.call("BGSAVE")
        wait_for(lambda: server.info("persistence")["rdb_bgsave_in_progress"] == "0", f"{server.name} to save")

    fill(server, _STRINGS(count))
    yield save


@contextmanager
def _migration(server: Server, count: int, command: Sequence[str], folder: Path) -> Iterator[Callable[[], object]]:
    with running("target", [*command, "--cluster-enabled", "yes"], folder) as target:
        server.call("CLUSTER", "MEET", LOOPBACK, target.port)
        fill(server, _STRINGS(count))
        server.wait_until_idle()
        wait_for(lambda: info_fields(target.call("CLUSTER", "INFO"))["cluster_state"] == "ok", "the nodes to meet")
        target_id = target.call("CLUSTER", "MYID")
        assert isinstance(target_id, bytes)

        def move() -> None:
            # The source keeps a slot, or it would become a replica.
            server.call("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 1, SLOT_COUNT - 1, "NODE", target_id)
            wait_for(lambda: target.key_count() > 0, "the slots to move")

        yield move
        target.shut_down()


WORKS: Final = (
    Work("RPUSH", _request(b"RPUSH,list", b"element:%d")),
    Work("ZADD", _request(b"ZADD,zset", b"%d member:%d")),
    Work("DEL of missing keys", _request(b"DEL", b"key:%d")),
    Work("MGET of missing keys", _request(b"MGET", b"key:%d")),
    Work("EVAL", _request(b"EVAL,return #ARGV,0", b"argument:%d")),
    Work("SET of six times as many keys", _growth),
    Work("BGSAVE", _snapshot),
    Work("CLUSTER MIGRATESLOTS", _migration, "cluster", is_for_peers=False),
)


def measure_delays(work: Work, count: int, commands: Mapping[str, Sequence[str]], rounds: int) -> list[Delay]:
    """Return a result for each server. `commands` are command lines by name, the node's first. Raises BenchError."""
    names = list(commands) if work.is_for_peers else list(commands)[:1]
    samples: dict[str, list[tuple[float, float]]] = {name: [] for name in names}
    for _ in range(rounds):
        for name in names:
            with (
                tempfile.TemporaryDirectory(prefix="trivet-bench-") as folder,
                running(name, list(commands[name]), Path(folder), work.setup) as server,
                work.prepare(server, count, commands[name], Path(folder)) as run,
            ):
                samples[name].append(_beside_pings(server, run))
    return [Delay(work.name, name, *map(median, zip(*pairs, strict=True))) for name, pairs in samples.items()]


def _beside_pings(server: Server, run: Callable[[], object]) -> tuple[float, float]:
    """Return the duration of `run`, and the longest time of a PING, in milliseconds."""
    has_ended = threading.Event()

    def ping() -> float:
        longest_s = 0.0
        while True:
            sent_s = time.perf_counter()
            send_encoded(connection, b"PING\r\n", server.name, "a PING")
            longest_s = max(longest_s, time.perf_counter() - sent_s)
            if has_ended.wait(_PING_PAUSE_S):
                return longest_s

    with server.connect() as connection, ThreadPoolExecutor(1) as thread:
        pinging = thread.submit(ping)
        started_s = time.perf_counter()
        try:
            run()
            duration_s = time.perf_counter() - started_s
        finally:
            has_ended.set()
        return duration_s * MS_PER_S, pinging.result() * MS_PER_S
