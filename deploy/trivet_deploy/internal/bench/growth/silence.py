"""`trivet bench --silence`: for how long each command keeps a node from answering a sentinel, on very large data.

The cases are those of the growth benchmark, and some in which a count or the arguments cover a whole value. Each runs
once, while a connection with a sentinel's name sends one PING after another. During the operations on
whole values (whole_values.py), an ordinary client does so too, on each node that promises to serve it meanwhile.
"""

import socket
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import chain, islice
from pathlib import Path
from typing import Any, Final

import attrs
from rich.console import Console

from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.growth import scenes
from trivet_deploy.internal.bench.growth.case import Case, Operation, Words, encode
from trivet_deploy.internal.bench.growth.run import Part, all_parts
from trivet_deploy.internal.bench.growth.stage import Player, Script
from trivet_deploy.internal.bench.growth.whole_values import Choice, chosen_operations, scene_name, staged
from trivet_deploy.internal.bench.servers import Server, running
from trivet_wire.reply_reader import ErrorReply
from trivet_wire.units import MS_PER_S

MEMBERS: Final = 1_000_000
QUICK_MEMBERS: Final = 100_000
# A quarter of the time after which the sentinels of `trivet up --proxy` regard a node as down.
LIMIT_MS: Final = 250
CLIENT_LIMIT_MS: Final = 100
_PING_PAUSE_S: Final = 0.005
_COMMAND_TIMEOUT_S: Final = 600.0
_REQUESTS_AT_ONCE: Final = 200


def _on_copy(*texts: str) -> list[Case]:
    return [Case(text, "DEL $new", "COPY $k $new") for text in texts]


def _creating(*texts: str) -> list[Case]:
    return [Case(text, "DEL $new") for text in texts]


# $all stands for all members, $pairs for their scores and them in turn, and $ids for the IDs of a stream.
_WHOLE_VALUE: Final[dict[str, list[Case]]] = {
    "hyperloglog": _creating("PFADD $new $all"),
    "list": [
        *_on_copy("LPOP $new $n", "LMOVEM $new $new LEFT LEFT COUNT $n OBO", "LTRIM $new 0 0", "DEL $new"),
        *_creating("LPUSH $new $all"),
    ],
    "set": [
        *_on_copy("SPOP $new $p", "SREM $new $all", "DEL $new"),
        *_creating("SADD $new $all"),
        *map(Case, ("SMISMEMBER $k $all", "SRANDMEMBER $k $p", "SRANDMEMBER $k -$n", "SSCAN $k 0 MATCH *1 COUNT $n")),
    ],
    "hash": [
        *_on_copy("HDEL $new $all", "HEXPIRE $new 9000 FIELDS $n $all", "HGETDEL $new FIELDS $n $all", "DEL $new"),
        *_creating("HSET $new $pairs"),
        *map(Case, ("HMGET $k $all", "HRANDFIELD $k $p WITHVALUES", "HSCAN $k 0 COUNT $n")),
    ],
    "expiring": [*_on_copy("HPERSIST $new FIELDS $n $all"), Case("HTTL $k FIELDS $n $all")],
    "zset": [
        *_on_copy("ZPOPMIN $new $n", "ZREM $new $all", "ZREMRANGEBYRANK $new 1 -1", "DEL $new"),
        *_creating("ZADD $new $pairs", "ZRANGESTORE $new $k 0 -1"),
        *map(Case, ("ZMSCORE $k $all", "ZRANDMEMBER $k $p WITHSCORES", "ZSCAN $k 0 COUNT $n")),
    ],
    "geo": [
        *_creating("GEOSEARCHSTORE $new $k FROMMEMBER $m BYRADIUS 500 km"),
        *map(Case, ("GEOSEARCH $k FROMMEMBER $m BYRADIUS 500 km ASC WITHDIST WITHCOORD", "GEOPOS $k $all")),
    ],
    "stream": [
        *_on_copy("XTRIM $new MAXLEN 1", "XREADGROUP GROUP fresh reader STREAMS $new >", "XGROUP DESTROY $new busy"),
        *_on_copy("XAUTOCLAIM $new busy helper 0 0 COUNT $n", "XGROUP DELCONSUMER $new busy worker", "DEL $new"),
        *_on_copy("XACK $new busy $ids", "XDEL $new $ids", "XCLAIM $new busy helper 0 $ids"),
        *map(Case, ("XPENDING $k busy - + $n", "XREADGROUP GROUP busy worker STREAMS $k 0")),
    ],
}
_ALL_KEYS: Final = [
    *map(Case, ("KEYS *", "SCAN 0 COUNT $n", "MGET $all", "EXISTS $all", "DEBUG RELOAD")),
    *map(Case, ("MSET $pairs", "DEL $pairs", "FLUSHALL SYNC")),
]
# The scenes that grow by keys or fields, with the number of these for each unit of their size.
_KEYS_PER_UNIT: Final = {
    scenes.CROWD: 100,
    # Each document has five indexed fields.
    scenes.SEARCH: 5,
    **dict.fromkeys((scenes.CLUSTER, scenes.EVICTION, scenes.EXPIRING_KEYS, scenes.EXPIRING_FIELDS), 1),
}


@attrs.frozen
class Silence:
    """The longest wait for a PONG during a case, and the most CPU time that the node has used within one wait."""

    case: str
    scene: str
    elapsed_ms: float
    cpu_ms: float
    is_of_client: bool = False

    @property
    def is_too_long(self) -> bool:
        return self.elapsed_ms > (CLIENT_LIMIT_MS if self.is_of_client else LIMIT_MS)

    def __str__(self) -> str:
        who = ", for a client" if self.is_of_client else ""
        return f"{self.elapsed_ms:7.0f} ms {self.cpu_ms:7.0f} ms of CPU  {self.case} ({self.scene}){who}"


def large_parts(only: str = "") -> list[Part]:
    """Return the cases whose data can be large, if they have `only` in their name or in that of their scene."""
    parts = []
    for part in all_parts():
        scene = part.scene
        if part.values is None and ((scene.kind and not scene.is_compact) or scene in _KEYS_PER_UNIT):
            cases = [*_WHOLE_VALUE.get(scene.kind, []), *part.cases, *(_ALL_KEYS if scene is scenes.CROWD else [])]
            parts.append(Part(scene, [case for case in cases if only in case.name or only in part.name]))
    return [part for part in parts if part.cases]


def measure_silences(part: Part, command: list[str], members: int) -> Iterator[Silence]:
    """Yield a result for each case. `command` starts the node. Raises BenchError."""
    with (
        tempfile.TemporaryDirectory(prefix="trivet-bench-") as folder,
        running("Trivet", [*command, "--enable-debug-command", "local"], Path(folder), part.scene.setup) as server,
        server.connect() as connection,
    ):
        connection.settimeout(_COMMAND_TIMEOUT_S)
        try:
            _start_stream(server)
            yield from _measure_part(part, Player(server, 1, connection), members)
        except (ErrorReply, OSError) as error:
            raise BenchError(f"the node fails in the scene '{part.name}': {error}") from error


def measure_whole_silences(choice: Choice, command: list[str], members: int) -> Iterator[list[Silence]]:
    """Yield the results for each shape. `command` starts a node. Raises BenchError."""
    if not choice:
        return
    with staged(command) as stage:
        for shape, operations in choice.items():
            stage.fill(shape, members)
            found = []
            for operation in operations:
                servers = stage.prepare(operation)
                serving = [servers[position] for position in operation.serving]
                waits = _watch(partial(operation.run, stage), servers, serving)
                found += [Silence(operation.name, scene_name(shape), *waits[who], who) for who in waits]
            yield found


def bench_silence(command: list[str], members: int, only: str, console: Console) -> dict[str, Any]:
    """Print the longest silence in each scene, and all that exceed their limit. Return all. Raises BenchError."""
    parts, choice = large_parts(only), chosen_operations(only)
    if not parts and not choice:
        raise BenchError(f"no case has {only!r} in its name")
    console.print(f"The longest silence toward a sentinel, with {members:,} members or keys:")
    results: list[Silence] = []
    of_commands = (list(measure_silences(part, command, members)) for part in parts)
    for found in chain(of_commands, measure_whole_silences(choice, command, members)):
        found.sort(key=lambda each: -each.elapsed_ms)
        for each in [each for each in found if each.is_too_long] or found[:1]:
            console.print(str(each), markup=False, soft_wrap=True)
        results += found
    too_long = sum(each.is_too_long for each in results)
    console.print(f"{too_long} of {len(results)} cases exceed {LIMIT_MS} ms, or {CLIENT_LIMIT_MS} ms for a client.")
    return {"members": members, "silences": [attrs.asdict(each) for each in results]}


def _start_stream(server: Server) -> None:
    """Be a replica for a moment. From then on the node encodes its writes, which can take longer than the commands."""
    with server.connect() as link, link.makefile("rb") as replies:
        link.sendall(encode("PSYNC ? -1", {}))
        for line in replies:
            if line.startswith(b"-"):
                raise BenchError(f"{server.name} answers a replica with {line!r}")
            if line.startswith(b"$"):
                return


def _measure_part(part: Part, player: Player, members: int) -> Iterator[Silence]:
    scene = part.scene
    # LCS compares each character of one text with each of the other.
    values = scenes.Values(scene.kind, round(members**0.5) if scene.kind == "text" else members, scene.style)
    data = list(scene.fill(members // _KEYS_PER_UNIT.get(scene, 1)))
    words = _words(values)
    with player.holding(scene, data, ()):
        requests = values.requests(1) if scene.kind else iter(())
        while batch := list(islice(requests, _REQUESTS_AT_ONCE)):
            player.fill(batch)
        for case in part.cases:
            if case.operation is not Operation.IDLE_SECOND:
                run = partial(Script(case, [words], members, data).cost_us, player)
                yield Silence(case.name, part.name, *_watch(run, [player.server], [])[False])


def _words(values: scenes.Values) -> Words:
    numbers = range(values.size)
    members = [values.style.member(number) for number in numbers]
    pairs = [word for number in numbers for word in (values.style.score(number), members[number])]
    return {**values.words(0), "all": members, "pairs": pairs, "ids": [f"{number}-1" for number in numbers]}


def _watch(
    run: Callable[[], object], servers: Sequence[Server], serving: Sequence[Server]
) -> dict[bool, tuple[float, float]]:
    """Call `run`, while a sentinel watches `servers` and a client `serving`. The keys are Silence.is_of_client."""
    has_ended = threading.Event()
    watched = [(server, False) for server in servers] + [(server, True) for server in serving]
    with ExitStack() as stack, ThreadPoolExecutor(len(watched)) as pool:
        links = [stack.enter_context(_watcher(server, who)) for server, who in watched]
        waits = [pool.submit(_ping_until, has_ended, each[0], link) for each, link in zip(watched, links, strict=True)]
        try:
            run()
        finally:
            has_ended.set()
        longest: dict[bool, tuple[float, float]] = {}
        for (_, who), wait in zip(watched, waits, strict=True):
            (elapsed_ms, cpu_ms), known = wait.result(), longest.get(who, (0.0, 0.0))
            longest[who] = max(elapsed_ms, known[0]), max(cpu_ms, known[1])
        return longest


@contextmanager
def _watcher(server: Server, is_client: bool) -> Iterator[socket.socket]:
    with server.connect() as link:
        link.settimeout(_COMMAND_TIMEOUT_S)
        name = "client" if is_client else "sentinel-00000000-cmd"
        Player(server, 1, link).fill([encode(f"CLIENT SETNAME {name}", {})])
        yield link


def _ping_until(has_ended: threading.Event, server: Server, link: socket.socket) -> tuple[float, float]:
    elapsed_s = cpu_s = 0.0
    request = encode("PING", {})
    with link.makefile("rb") as replies:
        while True:
            began_s, began_cpu_s = time.monotonic(), server.cpu_s()
            link.sendall(request)
            # A sentinel accepts LOADING as an answer.
            if not (reply := replies.readline()).startswith((b"+", b"-LOADING")):
                raise BenchError(f"{server.name} answers PING with {reply!r}")
            elapsed_s, cpu_s = max(elapsed_s, time.monotonic() - began_s), max(cpu_s, server.cpu_s() - began_cpu_s)
            if has_ended.wait(_PING_PAUSE_S):
                return elapsed_s * MS_PER_S, cpu_s * MS_PER_S
