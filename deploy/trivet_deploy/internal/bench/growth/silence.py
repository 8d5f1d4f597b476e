"""`trivet bench --silence`: for how long each command keeps a node from answering a sentinel, on very large data.

The cases are those of the growth benchmark, and some in which a count or the arguments cover a whole value. Each runs
once, while a connection with a sentinel's name sends one PING after another.
"""

import socket
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from pathlib import Path
from typing import Any, Final

import attrs
from rich.console import Console

from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.growth import scenes
from trivet_deploy.internal.bench.growth.case import Case, Operation, Words, encode
from trivet_deploy.internal.bench.growth.run import Part, all_parts
from trivet_deploy.internal.bench.growth.stage import Player, Script
from trivet_deploy.internal.bench.servers import Server, running
from trivet_wire.reply_reader import ErrorReply
from trivet_wire.units import MS_PER_S

MEMBERS: Final = 1_000_000
QUICK_MEMBERS: Final = 100_000
# A quarter of the time after which the sentinels of `trivet up --proxy` regard a node as down.
LIMIT_MS: Final = 250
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

    def __str__(self) -> str:
        return f"{self.elapsed_ms:7.0f} ms {self.cpu_ms:7.0f} ms of CPU  {self.case} ({self.scene})"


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


def bench_silence(command: list[str], members: int, only: str, console: Console) -> dict[str, Any]:
    """Print the longest silence in each scene, and all that exceed LIMIT_MS. Return all. Raises BenchError."""
    if not (parts := large_parts(only)):
        raise BenchError(f"no case has {only!r} in its name")
    console.print(f"The longest silence toward a sentinel, with {members:,} members or keys:")
    results: list[Silence] = []
    for part in parts:
        found = sorted(measure_silences(part, command, members), key=lambda each: -each.elapsed_ms)
        for each in [each for each in found if each.elapsed_ms > LIMIT_MS] or found[:1]:
            console.print(str(each), markup=False, soft_wrap=True)
        results += found
    too_long = sum(each.elapsed_ms > LIMIT_MS for each in results)
    console.print(f"{too_long} of {len(results)} cases exceed {LIMIT_MS} ms.")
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
                yield Silence(case.name, part.name, *_watch(player, Script(case, [words], members, data)))


def _words(values: scenes.Values) -> Words:
    numbers = range(values.size)
    members = [values.style.member(number) for number in numbers]
    pairs = [word for number in numbers for word in (values.style.score(number), members[number])]
    return {**values.words(0), "all": members, "pairs": pairs, "ids": [f"{number}-1" for number in numbers]}


def _watch(player: Player, script: Script) -> tuple[float, float]:
    """Run a case with the steps around it, and return both times of its Silence."""
    has_ended = threading.Event()
    with player.server.connect() as link, ThreadPoolExecutor(1) as pool:
        waits = pool.submit(_ping_until, has_ended, player.server, link)
        try:
            script.cost_us(player)
        finally:
            has_ended.set()
        return waits.result()


def _ping_until(has_ended: threading.Event, server: Server, link: socket.socket) -> tuple[float, float]:
    elapsed_s = cpu_s = 0.0
    request = encode("CLIENT SETNAME sentinel-00000000-cmd", {})
    with link.makefile("rb") as replies:
        while True:
            began_s, began_cpu_s = time.monotonic(), server.cpu_s()
            link.sendall(request)
            if not (reply := replies.readline()).startswith(b"+"):
                raise BenchError(f"{server.name} answers a sentinel with {reply!r}")
            elapsed_s, cpu_s = max(elapsed_s, time.monotonic() - began_s), max(cpu_s, server.cpu_s() - began_cpu_s)
            if has_ended.wait(_PING_PAUSE_S):
                return elapsed_s * MS_PER_S, cpu_s * MS_PER_S
            request = encode("PING", {})
