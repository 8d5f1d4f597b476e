"""The cost of embedded servers: their start, the clean start between tests, and a command, beside fakeredis.

Other work on the machine lengthens the elapsed time, and hardly the processor time of this process and of the
helper that runs the servers. So both are shown.
"""

import importlib
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from importlib.metadata import version
from importlib.util import find_spec
from typing import Any, Final

import attrs
from rich.console import Console
from rich.table import Table

from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.testing.breakable import BreakableGroup
from trivet_deploy.testing.cluster import LocalCluster
from trivet_deploy.testing.in_process.embedded.helper import Helper
from trivet_deploy.testing.standalone import LocalServer
from trivet_wire.units import MS_PER_S

_EMBEDDED: Final = "embedded"
_PEER: Final = "fakeredis"
_TURNS_PER_ROUND: Final = 4
_COMMANDS_PER_TURN: Final = 100
_KEYS: Final = [f"key:{number}" for number in range(10)]

# Elapsed and processor time, in milliseconds.
Cost = tuple[float, float]


@attrs.frozen
class _Case:
    """`measure` does the work once."""

    name: str
    store: str
    measure: Callable[[], Cost]


def bench_embedded(rounds: int, only: str, console: Console) -> dict[str, Any]:
    """Print the medians, and return them by case and store. The stores take turns. Raises BenchError."""
    if find_spec("redis") is None:
        raise BenchError("this measurement needs redis-py: pip install 'trivet[bench]'")
    samples: dict[str, dict[str, list[Cost]]] = {}
    with console.status("embedded servers"):
        # Each part has its own servers, so that idle ones do not add their work.
        for part in (_starts, _single_server, _cluster):
            with ExitStack() as stack:
                cases = [case for case in part(stack) if only in case.name]
                for case in cases:
                    # The first call imports modules and connects.
                    case.measure()
                for turn in range(rounds * _TURNS_PER_ROUND):
                    for case in reversed(cases) if turn % 2 else cases:
                        samples.setdefault(case.name, {}).setdefault(case.store, []).append(case.measure())
    if not samples:
        raise BenchError(f"no case has {only!r} in its name")
    medians = {name: {store: _medians(costs) for store, costs in row.items()} for name, row in samples.items()}
    console.print(_table(medians, rounds * _TURNS_PER_ROUND))
    return {"embedded": medians}


def _starts(_stack: ExitStack) -> Iterator[_Case]:
    yield _Case("start of a server", _EMBEDDED, partial(_start, LocalServer))
    if find_spec(_PEER):
        fakeredis = importlib.import_module(_PEER)
        yield _Case(
            "start of a server",
            _PEER,
            partial(_cost, _PEER, lambda: fakeredis.FakeRedis(server=fakeredis.FakeServer()).ping()),
        )
    yield _Case("start of a cluster", _EMBEDDED, partial(_start, LocalCluster))


def _single_server(stack: ExitStack) -> Iterator[_Case]:
    server = stack.enter_context(LocalServer(server=_EMBEDDED))
    clients = {_EMBEDDED: stack.enter_context(importlib.import_module("redis").Redis.from_url(server.url))}
    if find_spec(_PEER):
        clients[_PEER] = importlib.import_module(_PEER).FakeRedis()
    for store, client in clients.items():
        clean = partial(_clean, server) if store == _EMBEDDED else client.flushall
        yield _Case("clean start of a server", store, partial(_after_a_test, store, client, clean))
        yield _Case("SET", store, partial(_commands, store, partial(client.set, "key", "value")))
        yield _Case("GET", store, partial(_commands, store, partial(client.get, "key")))
        yield _Case("SET in a pipeline", store, partial(_pipelined, store, client))


def _cluster(stack: ExitStack) -> Iterator[_Case]:
    cluster = stack.enter_context(LocalCluster(server=_EMBEDDED))
    client = stack.enter_context(importlib.import_module("redis").RedisCluster.from_url(cluster.url))
    clean = partial(_clean, cluster)
    yield _Case("clean start of a cluster", _EMBEDDED, partial(_after_a_test, _EMBEDDED, client, clean))


def _start(kind: type[LocalServer | LocalCluster]) -> Cost:
    with ExitStack() as stack:
        return _cost(_EMBEDDED, lambda: stack.enter_context(kind(server=_EMBEDDED)))


def _clean(group: BreakableGroup) -> None:
    if not group.clean():
        raise BenchError("the clean start has failed")


def _after_a_test(store: str, client: Any, clean: Callable[[], object]) -> Cost:
    for key in _KEYS:
        client.set(key, "value")
    return _cost(store, clean)


def _commands(store: str, send: Callable[[], object]) -> Cost:
    return _cost(store, lambda: [send() for _ in range(_COMMANDS_PER_TURN)], _COMMANDS_PER_TURN)


def _pipelined(store: str, client: Any) -> Cost:
    pipeline = client.pipeline(transaction=False)
    for _ in range(_COMMANDS_PER_TURN):
        pipeline.set("key", "value")
    return _cost(store, pipeline.execute, _COMMANDS_PER_TURN)


def _cost(store: str, work: Callable[[], object], count: int = 1) -> Cost:
    helper = Helper.running()
    helper_s = helper.processor_time_s()
    started_s, used_s = time.perf_counter(), time.process_time()
    work()
    elapsed_s, used_s = time.perf_counter() - started_s, time.process_time() - used_s
    if store == _EMBEDDED:
        used_s += helper.processor_time_s() - helper_s
    return elapsed_s * MS_PER_S / count, used_s * MS_PER_S / count


def _medians(costs: list[Cost]) -> dict[str, float]:
    elapsed_ms, cpu_ms = map(statistics.median, zip(*costs, strict=True))
    return {"elapsed_ms": elapsed_ms, "cpu_ms": cpu_ms}


def _table(medians: dict[str, dict[str, dict[str, float]]], turns: int) -> Table:
    peer = f"{_PEER} {version(_PEER)}" if find_spec(_PEER) else f"{_PEER} (not installed)"
    table = Table(caption=f"milliseconds, elapsed / processor: medians of {turns} turns", box=None, pad_edge=False)
    table.add_column("case", no_wrap=True)
    for heading in (_EMBEDDED, peer):
        table.add_column(heading, justify="right", no_wrap=True)
    for name, row in medians.items():
        costs = (row.get(store) for store in (_EMBEDDED, _PEER))
        table.add_row(name, *(f"{cost['elapsed_ms']:.3g} / {cost['cpu_ms']:.3g}" if cost else "" for cost in costs))
    return table
