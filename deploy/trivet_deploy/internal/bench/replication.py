"""The cost of synchronous replication. Each primary has one replica.

All have `appendfsync everysec`, except the synchronous nodes in default_cases(), and all in durable_cases().
"""

import shutil
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from pathlib import Path
from typing import Final

import attrs

from trivet_deploy.internal.bench.cases import Case
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.measure import Measurement, background_load, measure
from trivet_deploy.internal.bench.servers import Server, node_command, running, running_command, wait_for
from trivet_deploy.network import free_port

SYNC: Final = "node, sync"
ASYNC: Final = "node, async"
_SET: Final = ("SET", "key:__rand_int__", "x" * 32)
_GET: Final = ("GET", "key:__rand_int__")
_SENTINELS: Final = 3
_CLIENTS: Final = 50
_DEFAULTS: Final = "SET, appendfsync always"
_READERS: Final = "40 readers of other keys, beside 10 writers"
_WRITERS_BESIDE: Final = Case("10 writers", ("SET", "other:__rand_int__", "x" * 32), 10, 1, 10_000_000, "")
# strace delays the return of each fsync by 2 ms, and stops a server at no other call. With -D, the server keeps its
# process ID, and strace ends with it.
_SLOW_DISK: Final = (
    *("strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", "/dev/null"),
    *("-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:delay_exit=2000"),
)


def replication_cases(scale: float) -> list[Case]:
    """Return the cases. Peers run those with `after`, and the asynchronous node the others."""
    many, few = int(600_000 * scale), int(60_000 * scale)
    return [
        Case("SET", _SET, _CLIENTS, 16, many, ""),
        Case("GET", _GET, _CLIENTS, 16, 2 * many, ""),
        Case("SET", _SET, _CLIENTS, 1, few, ""),
        Case("GET", _GET, _CLIENTS, 1, few, ""),
        Case("SET, WAIT", _SET, _CLIENTS, 1, few, "", after=("WAIT", "1", "0")),
    ]


def default_cases(scale: float) -> list[Case]:
    """Return the cases that compare the defaults of `trivet up` with those of `--no-sync`."""
    return [
        Case(_DEFAULTS, _SET, _CLIENTS, 16, int(200_000 * scale), ""),
        Case(_DEFAULTS, _SET, _CLIENTS, 1, int(20_000 * scale), ""),
    ]


def durable_cases(scale: float) -> list[Case]:
    """Return the cases of measure_durable(). The figure of the last one is that of the readers."""
    return [
        Case("one writer", _SET, 1, 1, int(800 * scale), ""),
        Case("50 writers", _SET, _CLIENTS, 1, int(25_000 * scale), ""),
        Case(_READERS, _GET, 40, 1, int(40_000 * scale), "", range=1000),
    ]


def measure_durable(cases: list[Case], python: str, peers: dict[str, list[str]], rounds: int) -> list[Measurement]:
    """Measure as measure_replication() does, with `appendfsync always` on a disk that is as slow as a network disk."""
    if not shutil.which(_SLOW_DISK[0]):
        raise BenchError("strace is not installed: the benchmark slows each fsync with it, which needs Linux")
    samples = []
    with tempfile.TemporaryDirectory(prefix="trivet-bench-") as path, ExitStack() as stack:
        folder = Path(path)
        servers = [stack.enter_context(synchronous_primary(python, folder, _SLOW_DISK))]
        servers += [stack.enter_context(_pair(name, [*_SLOW_DISK, *each], folder)) for name, each in peers.items()]
        for server in servers:
            # This creates the keys that GET reads.
            measure(Case("SET", _SET, _CLIENTS, 16, 10_000, "", range=1000), server, 0)
            for node in filter(None, (server, server.replica)):
                node.call("CONFIG", "SET", "appendfsync", "always")
        for round_number in range(rounds):
            first = round_number % len(servers)
            for case in cases:
                for server in servers[first:] + servers[:first]:
                    with background_load(_WRITERS_BESIDE, server) if case.label == _READERS else nullcontext():
                        samples.append(measure(case, server, round_number))
    return samples


def measure_replication(cases: list[Case], python: str, peers: dict[str, list[str]], rounds: int) -> list[Measurement]:
    """Measure the cases in interleaved rounds. `peers` are command lines by name. Raises BenchError."""
    samples = []
    with tempfile.TemporaryDirectory(prefix="trivet-bench-") as path, ExitStack() as stack:
        folder = Path(path)
        sync = stack.enter_context(synchronous_primary(python, folder))
        commands = {ASYNC: node_command(python), **peers}
        plain, *others = (stack.enter_context(_pair(name, command, folder)) for name, command in commands.items())
        for server in (sync, plain):
            # This creates the keys that GET reads.
            measure(attrs.evolve(cases[0], words=_SET, pipeline=16, after=None), server, 0)
        for round_number in range(rounds):
            for case in cases:
                for node in filter(None, (sync, sync.replica)):
                    node.call(
                        "CONFIG", "SET", "appendfsync", "always" if case.name.startswith(_DEFAULTS) else "everysec"
                    )
                runs = [(case, sync), (case, plain)]
                if case.after:
                    runs = [(attrs.evolve(case, after=()), sync), *[(case, peer) for peer in others]]
                first = round_number % len(runs)
                samples += [measure(each, server, round_number) for each, server in runs[first:] + runs[:first]]
    return samples


@contextmanager
def synchronous_primary(python: str, folder: Path, wrapper: Sequence[str] = ()) -> Iterator[Server]:
    """Run a primary with a replica in its in-sync set, and their sentinels. Raises BenchError.

    `wrapper` precedes the command line of each node.
    """
    command = [*wrapper, *node_command(python), "--replication-mode", "sync"]
    with ExitStack() as stack:
        primary = stack.enter_context(_pair(SYNC, command, folder))
        for _ in range(_SENTINELS):
            stack.enter_context(_sentinel(python, primary, folder))
        wait_for(lambda: primary.info("replication").get("sync_members") == "2", "synchronous replication")
        yield primary


@contextmanager
def _pair(name: str, command: list[str], folder: Path) -> Iterator[Server]:
    command = [*command, "--repl-diskless-sync-delay", "0", "--auto-aof-rewrite-percentage", "0"]
    with (
        running(name, command, folder, "everysec") as primary,
        running(f"replica of {name}", command, folder, "everysec") as replica,
    ):
        replica.call("REPLICAOF", "127.0.0.1", primary.port)
        yield attrs.evolve(primary, replica=replica)


def _sentinel(python: str, primary: Server, folder: Path) -> AbstractContextManager[Server]:
    port = free_port()
    path = folder / f"sentinel-{port}.conf"
    path.write_text(f"port {port}\nbind 127.0.0.1\nsentinel monitor bench 127.0.0.1 {primary.port} 2\n")
    return running_command("sentinel", [python, "-m", "trivet_sentinel", str(path)], port, folder)
