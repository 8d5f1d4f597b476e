"""Compares the work on all data of a server: to save and load them, and to back up, restore and compare them.

The figures are the CPU time of all processes that take part, with the children of servers and the start of tools. The
peers only save and load, and each row is compared with the better peer in one of these two.
"""

import base64
import json
import random
import resource
import shutil
import string
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, Final

import attrs
import psutil
from rich.console import Console
from rich.table import Table

from trivet_deploy.internal.bench.datasets import fill
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.servers import Server, running, wait_for
from trivet_deploy.network import LOOPBACK
from trivet_wire.connection import encode_request

KEYS: Final = 400_000
QUICK_KEYS: Final = KEYS // 10
_SAVE: Final = "BGSAVE"
_LOAD: Final = "load"
_BACKUP: Final = "trivet backup"
_RESTORE: Final = "trivet restore"
_CHECK: Final = "cluster check --data"
# Each work of the node, and the work of a peer with which it is compared.
_REFERENCES: Final = {_SAVE: _SAVE, _LOAD: _LOAD, _BACKUP: _SAVE, _RESTORE: _LOAD, _CHECK: _SAVE}
_TEXT_BYTES: Final = 2048


@attrs.frozen
class Cost:
    """The medians of all rounds. `ratio` is that of the node's time to the peer's for the work `reference`."""

    work: str
    node_cpu_s: float
    peer: str
    reference: str
    peer_cpu_s: float
    ratio: float


def bench_all_data(commands: Mapping[str, list[str]], keys: int, rounds: int, console: Console) -> dict[str, Any]:
    """Print a table, and return its figures. The first of `commands` is the node's, and the others are peers."""
    node, *peers = commands
    times_s: dict[tuple[str, str], list[float]] = {}
    with console.status("all data"), tempfile.TemporaryDirectory(prefix="trivet-bench-") as name, ExitStack() as stack:
        directory = Path(name)
        requests = list(application_data(keys))
        servers = [stack.enter_context(running(each, command, directory)) for each, command in commands.items()]
        for server in servers:
            fill(server, requests)
        for _ in range(rounds):
            for server in servers:
                with tempfile.TemporaryDirectory(dir=directory) as scratch:
                    for work, cpu_s in _works(server, commands[server.name], Path(scratch), server.name == node):
                        times_s.setdefault((server.name, work), []).append(cpu_s)
        file_bytes = {server.name: (_directory_of(server) / "dump.rdb").stat().st_size for server in servers}
    costs = []
    for work, reference in _REFERENCES.items():
        peer = min(peers, key=lambda each: median(times_s[each, reference]))
        own_s, peers_s = times_s[node, work], times_s[peer, reference]
        ratio = median(own / other for own, other in zip(own_s, peers_s, strict=True))
        costs.append(Cost(work, median(own_s), peer, reference, median(peers_s), ratio))
    table = Table(f"{keys:,} keys", "CPU s", "compared with", "CPU s", "ratio", box=None, pad_edge=False)
    for cost in costs:
        reference = f"{cost.reference} of {cost.peer}"
        table.add_row(cost.work, f"{cost.node_cpu_s:.2f}", reference, f"{cost.peer_cpu_s:.2f}", f"{cost.ratio:.1f}")
    console.print(table)
    console.print("bytes of the snapshot: " + ", ".join(f"{name} {size:,}" for name, size in file_bytes.items()))
    return {"all_data": [attrs.asdict(cost) for cost in costs], "keys": keys, "snapshot_bytes": file_bytes}


def application_data(keys: int) -> Iterator[bytes]:
    """Yield requests for sessions with a TTL, small hashes and texts: 30, 9 and 1 of every 40 keys.

    Half of the sessions are JSON. The others look encrypted, so they cannot be compressed.
    """
    rng = random.Random(1)
    words = ["".join(rng.choices(string.ascii_lowercase, k=rng.randint(2, 10))) for _ in range(2000)]
    for number in range(keys):
        name, place = rng.choices(words, k=2)
        key = f"session:{rng.randbytes(16).hex()}"
        if number % 40 < 15:
            yield encode_request(["SET", key, base64.urlsafe_b64encode(rng.randbytes(150)), "EX", 86_400])
        elif number % 40 < 30:
            session = {
                "user_id": number,
                "name": name,
                "csrf_token": rng.randbytes(16).hex(),
                "locale": "en-US",
                "roles": ["user", "customer"],
                "cart": [{"item": rng.randrange(100_000), "count": rng.randint(1, 5)} for _ in range(3)],
            }
            yield encode_request(["SET", key, json.dumps(session), "EX", 86_400])
        elif number % 40 < 39:
            fields = ("name", name, "email", f"{name}{number}@example.com", "city", place, "visits", number % 1000)
            yield encode_request(["HSET", f"user:{number}", *fields])
        else:
            text = " ".join(rng.choices(words, k=_TEXT_BYTES // 3))
            yield encode_request(["SET", f"page:{number}", text[:_TEXT_BYTES]])


def _works(server: Server, command: list[str], scratch: Path, with_tools: bool) -> Iterator[tuple[str, float]]:
    """Yield the name and the CPU time of each work."""
    keys = server.key_count()
    yield _SAVE, _cpu_s_of(partial(_save, server), [server])
    # A start also costs something without data.
    with running("empty", command, scratch) as empty:
        start_s = empty.cpu_s()
    # Two nodes cannot share a directory.
    copy = shutil.copytree(_directory_of(server), scratch / f"copy-{server.port}", dirs_exist_ok=True)
    with running("loaded", command, scratch, place=copy) as loaded:
        yield _LOAD, loaded.cpu_s() - start_s
        _require_keys(loaded.key_count(), keys, _LOAD)
    if not with_tools:
        return
    yield _BACKUP, _cpu_s_of(partial(_run_tool, "backup", _address(server), str(scratch / "backup")), [server])
    with running("target", [*command, "--repl-diskless-sync-delay", "0"], scratch) as target:
        yield _RESTORE, _cpu_s_of(partial(_run_tool, "restore", str(scratch / "backup"), _address(target)), [target])
        _require_keys(target.key_count(), keys, _RESTORE)
        with running("replica", command, scratch) as replica:
            replica.call("REPLICAOF", LOOPBACK, target.port)
            attrs.evolve(target, replica=replica).wait_until_idle()
            yield _CHECK, _cpu_s_of(partial(_check_data, target, keys), [target, replica])


def _save(server: Server) -> None:
    server.call("BGSAVE")
    # The node answers INFO in the interpreter, so frequent questions would count as a part of its work.
    wait_for(lambda: server.info("persistence")["rdb_bgsave_in_progress"] == "0", f"{server.name} to save", 0.25)


def _check_data(primary: Server, keys: int) -> None:
    # The status also says that these servers have no append-only file.
    report = json.loads(_run_tool("cluster", "check", _address(primary), "--data", "--json", statuses=(0, 1, 2)))
    compared = [each["keys"] for each in report["data"] if not (each["differences"] or each["error"])]
    _require_keys(sum(compared), keys, _CHECK)


def _run_tool(*arguments: str, statuses: Sequence[int] = (0,)) -> str:
    command = [sys.executable, "-m", "trivet_deploy.cli", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode not in statuses:
        raise BenchError(f"trivet {arguments[0]} has failed:\n{done.stdout}{done.stderr}")
    return done.stdout


def _require_keys(found: int, wanted: int, work: str) -> None:
    if found != wanted:
        raise BenchError(f"{work} has ended with {found:,} of {wanted:,} keys")


def _cpu_s_of(work: Callable[[], object], servers: Sequence[Server]) -> float:
    """Return the CPU time that the servers, their children and the children of this process need for a work."""

    def total_s() -> float:
        tools = resource.getrusage(resource.RUSAGE_CHILDREN)
        times = [psutil.Process(server.pid).cpu_times() for server in servers]
        children_s = sum(each.children_user + each.children_system for each in times)
        return tools.ru_utime + tools.ru_stime + children_s + sum(server.cpu_s() for server in servers)

    before_s = total_s()
    work()
    return total_s() - before_s


def _address(server: Server) -> str:
    return f"{LOOPBACK}:{server.port}"


def _directory_of(server: Server) -> Path:
    return Path(server.call("CONFIG", "GET", "dir")[1].decode())
