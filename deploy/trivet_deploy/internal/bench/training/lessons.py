"""The lessons of the training. Each starts its servers, gives them one kind of work, and shuts them down.

The lessons send the cases of the benchmarks without redis-benchmark. A case always has the same requests.
"""

import math
import random
import socket
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from itertools import islice
from pathlib import Path
from typing import Final

import attrs

from trivet_deploy.calls import exchange, replies_from
from trivet_deploy.internal.bench import sandbox
from trivet_deploy.internal.bench.cases import FULL_CACHE, Case, leading_cases, standard_cases
from trivet_deploy.internal.bench.datasets import data, fill, standard_size, template
from trivet_deploy.internal.bench.delays import WORKS
from trivet_deploy.internal.bench.documents import send_typical_work
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.growth.run import all_parts
from trivet_deploy.internal.bench.growth.scenes import PIPELINE_MAX, SEARCH
from trivet_deploy.internal.bench.growth.stage import raise_errors
from trivet_deploy.internal.bench.libraries.loads import HANDSHAKES, LIBRARIES, require_libraries
from trivet_deploy.internal.bench.libraries.process import started
from trivet_deploy.internal.bench.proxy import running_proxy
from trivet_deploy.internal.bench.receipts import WITH, increment
from trivet_deploy.internal.bench.replication import replication_cases, synchronous_primary
from trivet_deploy.internal.bench.servers import Server, node_command, running
from trivet_deploy.internal.bench.subscribers import Subscribers
from trivet_deploy.internal.bench.training.samples import send_samples, store_values
from trivet_deploy.network import LOOPBACK
from trivet_wire.connection import Argument, encode_request

_RANDOM: Final = "__rand_int__"
_CLIENTS_MAX: Final = 16
_SUBSCRIBERS_MAX: Final = 50
_ELEMENTS_MIN: Final = 100
# The shares of the benchmarks' requests and data that the training uses.
_LEADING_SHARE: Final = 0.1
_OTHER_SHARE: Final = 0.01
_DATA_SHARE: Final = 0.2
_OPERATIONS: Final = 40
_SCRIPT_CALLS: Final = 1000
_ARGUMENTS: Final = 20_000
_DOCUMENTS: Final = 2000
_SESSION_REQUESTS: Final = 30_000
_CACHE_BYTES: Final = 8_000_000
_NODE: Final = (*node_command(sys.executable), "--enable-debug-command", "local")
# These need certificates, wait for the disk, or only repeat another setup with more keys.
_SKIPPED_SETUPS: Final = ("tls", "always", "evicting")
_GREETINGS: Final[dict[str, Sequence[Argument]]] = {"acl": ("AUTH", "bench", "secret")}


def send_cases(
    cases: Sequence[Case], server: Server, share: float, data_share: float, greeting: Sequence[Argument] = ("PING",)
) -> None:
    """Send a share of each case's requests, to a share of its data. Each connection begins with `greeting`."""

    def scaled(count: int) -> int:
        return max(_ELEMENTS_MIN, int(count * data_share))

    for name in dict.fromkeys(case.data for case in cases if case.data and not case.consumes):
        fill(server, data(name, scaled(standard_size(name))))
    for case in cases:
        clients = min(case.clients, _CLIENTS_MAX)
        turns = max(1, int(case.requests * share) // (clients * case.pipeline))
        if case.consumes:
            fill(server, data(case.data, turns * clients * case.pipeline))
        with Subscribers(server, min(case.subscribers, _SUBSCRIBERS_MAX)) as subscribers, ExitStack() as stack:
            connections = [stack.enter_context(server.connect()) for _ in range(clients)]
            for connection in connections:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                exchange(connection, [greeting], server.name)
            _take_turns(case, connections, _operations(case, scaled(case.range)), turns)
            subscribers.wait_for_all()


def _operations(case: Case, numbers: int) -> Iterator[bytes]:
    """Yield the requests of one operation after the other, with random numbers below `numbers`."""
    text = template(*(word.replace(_RANDOM, "%012d") for word in case.words))
    if case.commands_per_transaction:
        text = encode_request(["MULTI"]) + text * case.commands_per_transaction + encode_request(["EXEC"])
    if case.after:
        text += encode_request(case.after)
    places = range(text.count(b"%"))
    rng = random.Random(case.name)
    while True:
        yield text % tuple([int(rng.random() * numbers) for _ in places])


def _take_turns(case: Case, connections: Sequence[socket.socket], operations: Iterator[bytes], turns: int) -> None:
    """In each turn all connections send a pipeline, and then read its replies."""
    each = case.commands_per_transaction + 2 if case.commands_per_transaction else 1
    count = (each + bool(case.after)) * case.pipeline
    streams = [replies_from(connection) for connection in connections]
    for _ in range(turns):
        pipelines = [b"".join(islice(operations, case.pipeline)) for _ in connections]
        for connection, pipeline in zip(connections, pipelines, strict=True):
            connection.sendall(pipeline)
        for stream in streams:
            replies = list(islice(stream, count))
            raise_errors(replies)
            if len(replies) < count:
                raise BenchError(f"the server has closed a connection during {case.name}")


@attrs.frozen
class School:
    """The folder for the servers of a lesson, and the factor for all amounts."""

    folder: Path
    scale: float

    def amount(self, usual: int) -> int:
        return math.ceil(usual * self.scale)

    @contextmanager
    def node(self, setup: str = "", *options: str, place: Path | None = None) -> Iterator[Server]:
        with running("node", [*_NODE, *options], self.folder, setup, place) as server:
            yield server
            server.wait_until_idle()
            server.shut_down()

    def send(self, cases: Sequence[Case], server: Server, share: float, greeting: Sequence[Argument] = ()) -> None:
        send_cases(cases, server, share * self.scale, _DATA_SHARE * self.scale, greeting or ("PING",))


def _by_setup(cases: Sequence[Case]) -> dict[str, list[Case]]:
    setups = dict.fromkeys(case.setup for case in cases if case.setup not in _SKIPPED_SETUPS)
    return {setup: [case for case in cases if case.setup == setup and case.database == 0] for setup in setups}


def _caches(school: School) -> None:
    """The leading cases: alone, in a cluster, with a replica, and at the memory limit."""
    for setup, cases in _by_setup(leading_cases(1)).items():
        with school.node(setup) as server:
            if setup == FULL_CACHE:
                limit = int(server.info("memory")["used_memory"]) + school.amount(_CACHE_BYTES)
                server.call("CONFIG", "SET", "maxmemory", limit)
            server.wait_until_idle()
            for case in cases:
                server.call("FLUSHALL")
                school.send([case], server, _LEADING_SHARE)


def _commands(school: School) -> None:
    """Frequent commands with and without pipelines, transactions, and subscribers. In RESP3 only pipelines."""
    for setup, cases in _by_setup(standard_cases(1)).items():
        with school.node(setup) as server:
            school.send(cases, server, _OTHER_SHARE, _GREETINGS.get(setup, ()))
            if not setup:
                school.send([case for case in cases if case.pipeline > 1], server, _OTHER_SHARE / 4, ("HELLO", 3))


def _samples(school: School) -> None:
    """Every command, on all types in each encoding."""
    parts = all_parts()
    for setup in dict.fromkeys(part.scene.setup for part in parts):
        with school.node(setup) as server:
            chosen = [part for part in parts if part.scene.setup == setup]
            send_samples(chosen, server, min(PIPELINE_MAX, school.amount(_OPERATIONS)))


def _copies(school: School) -> None:
    """All types and their commands reach a replica and the append-only file, and are saved, rewritten and loaded."""
    place = school.folder / "files"
    parts = [part for part in all_parts() if part.scene.kind or part.scene is SEARCH]
    with school.node("everysec", "--repl-diskless-sync-delay", "0", place=place) as primary, school.node() as replica:
        replica.call("REPLICAOF", LOOPBACK, primary.port)
        pair = attrs.evolve(primary, replica=replica)
        pair.wait_until_idle()

        def reload() -> None:
            pair.wait_until_idle()
            primary.call("DEBUG", "RELOAD")

        send_samples(parts, primary, min(PIPELINE_MAX, school.amount(_OPERATIONS // 4)), reload)
    # This node repeats all those commands. The next one loads what it has rewritten, and sends it to a new replica.
    with school.node("everysec", place=place) as server:
        store_values(parts, server)
        school.send([case for case in leading_cases(1) if case.label == "SET EX"], server, _LEADING_SHARE)
        server.wait_until_idle()
        server.call("BGREWRITEAOF")
    with school.node("always", "--repl-diskless-sync-delay", "0", place=place) as primary, school.node() as replica:
        replica.call("REPLICAOF", LOOPBACK, primary.port)
        attrs.evolve(primary, replica=replica).wait_until_idle()
        school.send([case for case in standard_cases(1) if case.setup == "always"], primary, _OTHER_SHARE)


def _documents(school: School) -> None:
    """JSON documents of a usual size, and searches in texts whose words are as frequent as in a language."""
    with school.node() as server:
        send_typical_work(server, school.amount(_DOCUMENTS))


def _large_work(school: School) -> None:
    """Requests with very many arguments, a snapshot in the background, and slots that move to another node."""
    for setup in dict.fromkeys(work.setup for work in WORKS):
        with school.node(setup) as server:
            for work in WORKS:
                if work.setup == setup:
                    with work.prepare(server, school.amount(_ARGUMENTS), _NODE, school.folder) as run:
                        run()


def _scripts(school: School) -> None:
    """Every function that scripts can call."""
    with school.node() as server:
        server.call("HSET", "hash", "at", 1, "count", 2, "tokens", 3)
        for name in sandbox.CALLS:
            server.call("EVAL", sandbox.script_for(name), 0, school.amount(_SCRIPT_CALLS))


def _libraries(school: School) -> None:
    """Real libraries with their workers, and new connections."""
    loads = [load for load in (*LIBRARIES, *HANDSHAKES) if not load.is_held_out]
    require_libraries(loads)
    for load in loads:
        with school.node() as server, started(load, server, school.folder) as work:
            work(school.amount(load.count))


def _synchronous(school: School) -> None:
    """Synchronous replication, and sessions with receipts."""
    with synchronous_primary(sys.executable, school.folder) as primary:
        school.send(replication_cases(1), primary, 3 * _OTHER_SHARE)
        increment(primary, WITH, school.amount(_SESSION_REQUESTS), 0)
        primary.shut_down()


def _proxy(school: School) -> None:
    """Frequent commands, transactions, scripts, subscribers and new connections, through a proxy."""
    with school.node() as node, running_proxy(sys.executable, node, school.folder) as proxy:
        school.send(_by_setup(standard_cases(1))[""], proxy, _OTHER_SHARE / 4)
        with started(HANDSHAKES[1], proxy, school.folder) as work:
            work(school.amount(HANDSHAKES[1].count))
        proxy.shut_down()


LESSONS: Final[dict[str, Callable[[School], None]]] = {
    "caches": _caches,
    "commands": _commands,
    "samples": _samples,
    "copies": _copies,
    "documents": _documents,
    "large-work": _large_work,
    "scripts": _scripts,
    "libraries": _libraries,
    "synchronous": _synchronous,
    "proxy": _proxy,
}
