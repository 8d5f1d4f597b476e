"""`trivet bench --clients --only outages`: what callers see while a primary is dead, paused or restarted.

All libraries meet the same fault at the same time, each in its own process. Calls begin at a fixed rate, as the
requests of a web server do, so a library that stalls gets no less work. Each INCR has its own key, whose value then
shows how often it has run.
"""

import asyncio
import importlib
import itertools
import logging
import multiprocessing
import os
import shutil
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, ExitStack, asynccontextmanager, contextmanager
from functools import partial
from importlib.util import find_spec
from multiprocessing.connection import Connection
from typing import Any, Final, NamedTuple

from rich.console import Console
from rich.table import Table

from trivet_client import Address, ClusterClient, sync
from trivet_deploy.errors import LocalServerError
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.tables import figures_table
from trivet_deploy.model.info import SYNC
from trivet_deploy.model.settings import APPENDFSYNC, Shape
from trivet_deploy.testing.cluster import LocalCluster
from trivet_wire.process.portable import raise_open_files_limit

HEADINGS: Final = ("servers", "fault", "client", "failed GETs / INCRs", "doubled / lost", "median ms", "p99 ms")
_DEADLINE_S: Final = 30
_CALLS_PER_S: Final = 300
_WAITING_CALLS: Final = 10_000
_DEFAULT_NODE_TIMEOUT_MS: Final = 15_000
# Longer than libraries wait for a reply, and shorter than that timeout: the node then runs all that it was sent.
_STALL_S: Final = 8
# A hash tag for each of the three shards.
_TAGS: Final = ("{b}", "{c}", "{a}")

Connect = Callable[[Address], AbstractAsyncContextManager[Any]]
# A fault yields the tag of each shard before it disturbs that shard.
Fault = Callable[[LocalCluster], Iterator[str]]


class Call(NamedTuple):
    key: str
    is_write: bool
    due_s: float
    delay_s: float
    error: str | None


def _trivet(address: Address) -> ClusterClient[bytes]:
    return ClusterClient([address], retry_timeout_s=_DEADLINE_S)


def _redis_py(address: Address) -> Any:
    client = importlib.import_module("redis.asyncio").RedisCluster(
        address.host, address.port, max_connections=_WAITING_CALLS
    )
    # It counts attempts instead of time, and would give up long before the deadline.
    client.retry.update_retries(1000)
    return client


@asynccontextmanager
async def glide_client(address: Address) -> AsyncIterator[Any]:
    glide = importlib.import_module("glide")
    glide.Logger.set_logger_config(glide.LogLevel.OFF)
    nodes = [glide.NodeAddress(address.host, address.port)]
    limits = {"request_timeout": _DEADLINE_S * 1000, "inflight_requests_limit": _WAITING_CALLS}
    client = await glide.GlideClusterClient.create(glide.GlideClusterClientConfiguration(nodes, **limits))
    try:
        yield client
    finally:
        await client.close()


def _lose_primary(cause: Callable[[LocalCluster, int], None], cluster: LocalCluster) -> Iterator[str]:
    port = cluster.primary_of(_TAGS[-1]).port
    yield _TAGS[-1]
    cause(cluster, port)
    deadline_s = time.monotonic() + 3 * _DEADLINE_S
    while cluster.primary_of(_TAGS[-1]).port == port:
        if time.monotonic() > deadline_s:
            raise BenchError("no replica has replaced the primary")
        time.sleep(0.25)


def _stall(cluster: LocalCluster) -> Iterator[str]:
    primary = cluster.primary_of(_TAGS[-1])
    yield _TAGS[-1]
    with cluster.paused(primary):
        time.sleep(_STALL_S)


def _restart_all(cluster: LocalCluster) -> Iterator[str]:
    for tag in _TAGS:
        yield tag
        primary = cluster.primary_of(tag)
        cluster.restart(cluster.replicas_of(tag)[0])
        cluster.wait_healthy()
        cluster.failover(tag)
        cluster.restart(primary)
        cluster.wait_healthy()


FAULTS: Final[dict[str, Fault]] = {
    "kill": partial(_lose_primary, LocalCluster.kill),
    "pause": partial(_lose_primary, LocalCluster.pause),
    "stall": _stall,
    "rolling restart": _restart_all,
}
_LIBRARIES: Final[tuple[tuple[str, str, Connect], ...]] = (
    ("trivet", "trivet_client", _trivet),
    ("redis-py", "redis", _redis_py),
    ("valkey-glide", "glide", glide_client),
)


def bench_outages(peers: Sequence[str], only: str, quick: bool, console: Console) -> dict[str, Any]:
    """Print and return the figures of the cases with `only` in their name, if there are any. Raises BenchError."""
    libraries = {name: connect for name, module, connect in _LIBRARIES if find_spec(module)}
    calm_s = 1 if quick else 3
    installed = [peer for peer in peers if shutil.which(os.path.expanduser(peer))]
    for peer in sorted({*peers} - {*installed}):
        console.print(f"{peer} is not installed, so its outages are left out.", markup=False)
    figures: dict[str, Any] = {}
    try:
        for server, fault in itertools.product(("trivet", *installed), FAULTS):
            if only in f"outages {os.path.basename(server)} {fault}":
                with console.status(fault), default_cluster(server) as cluster:
                    rows = measure_outage(cluster, fault, libraries, calm_s)
                figures.setdefault("outages", []).extend(rows)
                console.print(_table(rows))
        if only in "outages waiting calls":
            with default_cluster("trivet", replicas=0) as cluster:
                figures["waiting_cpu_share"] = share = asyncio.run(_waiting_cpu_share(cluster, calm_s))
            console.print(f"{_WAITING_CALLS:,} calls that wait for a dead primary use {share:.1%} of a processor.")
    except LocalServerError as error:
        raise BenchError(str(error)) from error
    return figures


def _table(rows: Sequence[Mapping[str, Any]]) -> Table:
    title = "{}: {}. Delays of healthy shards: before / in the fault".format(*cells(rows[0]))
    return figures_table(HEADINGS[2:], (cells(row)[2:] for row in rows), title, names=len(HEADINGS))


def cells(row: Mapping[str, Any]) -> tuple[str, ...]:
    return (
        row["servers"],
        f"{row['fault']}, {row['fault_s']:.0f} s",
        row["client"],
        f"{row['failed_reads']:,} / {row['failed_writes']:,}",
        f"{row['doubled']:,} / {row['lost']:,}",
        *(" / ".join("-" if ms is None else f"{ms:,.1f}" for ms in row[name]) for name in ("median_ms", "p99_ms")),
    )


def default_cluster(server: str, replicas: int = 1, is_sync: bool = False) -> LocalCluster:
    shape = Shape() if server == "trivet" else Shape(sentinels=0, down_after_ms=_DEFAULT_NODE_TIMEOUT_MS)
    settings = {"appendfsync": APPENDFSYNC[SYNC]} if is_sync else None
    cluster = LocalCluster(
        len(_TAGS), replicas, shape.sentinels, shape.down_after_ms, settings=settings, server=server, sync=is_sync
    )
    cluster.uses_links = False
    return cluster


def measure_outage(
    cluster: LocalCluster, fault: str, libraries: Mapping[str, Connect], calm_s: float
) -> list[dict[str, Any]]:
    """Return a row for each library. The load also runs for `calm_s` before and after the fault."""
    address = Address(cluster.nodes[0].host, cluster.nodes[0].port)
    with ExitStack() as stack:
        pipes = {name: stack.enter_context(started(_run_load, name, each, address)) for name, each in libraries.items()}
        for pipe in pipes.values():
            receive(pipe)
        calm_from_s = time.monotonic()
        time.sleep(calm_s)
        steps = {tag: time.monotonic() for tag in FAULTS[fault](cluster)}
        ended_s = time.monotonic()
        time.sleep(calm_s)
        for pipe in pipes.values():
            pipe.send("stop")
        calls = {name: receive(pipe) for name, pipe in pipes.items()}
    case = {"servers": cluster.backend.name, "fault": fault, "fault_s": ended_s - min(steps.values())}
    with sync.ClusterClient.from_url(cluster.url, retry_timeout_s=_DEADLINE_S) as reader:
        return [
            case | {"client": name} | outcomes(each, reader.mget) | delays(each, calm_from_s, steps, ended_s)
            for name, each in calls.items()
        ]


def outcomes(calls: Sequence[Call], mget: Callable[..., Sequence[Any]]) -> dict[str, Any]:
    writes = [call for call in calls if call.is_write]
    runs = [int(value or 0) for value in mget(*(call.key for call in writes))]
    return {
        "calls": len(calls),
        "errors": Counter(call.error for call in calls if call.error),
        "failed_reads": sum(not call.is_write for call in calls if call.error),
        "failed_writes": sum(call.is_write for call in calls if call.error),
        "doubled": sum(count > 1 for count in runs),
        "lost": sum(not count and not call.error for call, count in zip(writes, runs, strict=True)),
    }


def delays(calls: Sequence[Call], calm_from_s: float, steps: Mapping[str, float], ended_s: float) -> dict[str, Any]:
    """Return the delays of healthy shards before and in a fault. `steps` has the time at which it reached each tag."""
    times_s = [*steps.values(), ended_s]
    before = [call.delay_s for call in calls if calm_from_s <= call.due_s <= times_s[0] - call.delay_s]
    during = [
        call.delay_s
        for tag, (from_s, to_s) in zip(steps, itertools.pairwise(times_s), strict=True)
        for call in calls
        if from_s <= call.due_s < to_s and not call.key.startswith(tag)
    ]
    # A library that is overloaded may have no call in a period.
    return {
        name: [1000 * sorted(each)[int(share * len(each))] if each else None for each in (before, during)]
        for name, share in (("median_ms", 0.5), ("p99_ms", 0.99))
    }


@contextmanager
def started(load: Callable[..., None], *arguments: object) -> Iterator[Connection]:
    """Run `load(*arguments, pipe)` in a process of its own, and yield the other end of the pipe."""
    ours, theirs = multiprocessing.Pipe()
    process = multiprocessing.get_context("spawn").Process(target=load, args=(*arguments, theirs))
    with ours:
        with theirs:
            process.start()
        try:
            yield ours
        finally:
            process.kill()
            process.join()


def receive(pipe: Connection) -> Any:
    try:
        if pipe.poll(4 * _DEADLINE_S):
            return pipe.recv()
    except EOFError:
        pass
    raise BenchError("the process of a client library has ended or hangs")


def _run_load(name: str, connect: Connect, address: Address, pipe: Connection) -> None:
    calls = []

    async def call(client: Any, number: int, due_s: float) -> None:
        key, is_write, failure = f"{_TAGS[number % len(_TAGS)]}{name}:{number}", number % 2 == 1, None
        try:
            async with asyncio.timeout(_DEADLINE_S):
                await (client.incr(key) if is_write else client.get(key))
        except Exception as error:
            failure = type(error).__name__
        calls.append(Call(key, is_write, due_s, time.monotonic() - due_s, failure))

    async def load() -> None:
        stop = asyncio.Event()
        async with connect(address) as client:
            await asyncio.gather(*map(client.get, _TAGS))
            asyncio.get_running_loop().add_reader(pipe, stop.set)
            started_s, begun = time.monotonic(), 0
            pipe.send("ready")
            async with asyncio.TaskGroup() as tasks:
                while not stop.is_set():
                    await asyncio.sleep(started_s + begun / _CALLS_PER_S - time.monotonic())
                    while (due_s := started_s + begun / _CALLS_PER_S) <= time.monotonic():
                        tasks.create_task(call(client, begun, due_s))
                        begun += 1
                asyncio.get_running_loop().remove_reader(pipe)
            pipe.send(calls)

    # redis-py opens a connection for each call that waits.
    raise_open_files_limit(_WAITING_CALLS)
    logging.disable()
    asyncio.run(load())


async def _waiting_cpu_share(cluster: LocalCluster, calm_s: float) -> float:
    async with _trivet(Address(cluster.nodes[0].host, cluster.nodes[0].port)) as client:
        await client.get(_TAGS[-1])
        cluster.kill(cluster.primary_of(_TAGS[-1]))
        calls = [asyncio.ensure_future(client.get(_TAGS[-1])) for _ in range(_WAITING_CALLS)]
        await asyncio.sleep(calm_s)
        started_s, cpu_s = time.monotonic(), time.process_time()
        await asyncio.sleep(2 * calm_s)
        share = (time.process_time() - cpu_s) / (time.monotonic() - started_s)
        waiting = sum(call.cancel() for call in calls)
        await asyncio.gather(*calls, return_exceptions=True)
    if waiting < len(calls):
        raise BenchError(f"only {waiting:,} of {len(calls):,} calls have waited for the dead primary")
    return share
