"""Compares the memory after heavy overwriting, while a server also writes files or feeds a replica."""

import tempfile
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import attrs
from rich.console import Console

from trivet_deploy.internal.bench.cases import Case
from trivet_deploy.internal.bench.measure import measure
from trivet_deploy.internal.bench.servers import Server, running
from trivet_deploy.internal.bench.tables import figures_table
from trivet_wire.process import linux

NAME: Final = "overwrites"
# They write 2 GB, and leave 160 MB of data.
LOADS: Final = tuple(
    Case(f"SET of {size} bytes", ("SET", f"{size}:__rand_int__", "x" * size), 50, 4, requests, "", range=keys)
    for keys, size, requests in ((20_000, 2000, 150_000), (3000, 20_000, 40_000), (600, 100_000, 10_000))
)
# The name of the setup, and the requests before each load. A new replication ID forces a full synchronization.
_SCENES: Final[dict[str, tuple[str, tuple[str, ...]]]] = {
    "append-only file": ("everysec", ()),
    "snapshots": ("", ("CONFIG,SET,save,1 1",)),
    "full synchronizations": ("replica", ("DEBUG,CHANGE-REPL-ID", "CLIENT,KILL,TYPE,replica")),
}
_IDLE_S: Final = 20.0
_MB: Final = 1024 * 1024


@attrs.frozen
class Usage:
    """`growth_mb` is that of the resident set, after the idle time. Child processes do not count."""

    scene: str
    server: str
    counted_mb: int
    growth_mb: int
    peak_mb: int
    cpu_s: float


def bench_overwrites(commands: Mapping[str, list[str]], console: Console) -> dict[str, Any]:
    """Measure each scene on new servers, print a table, and return the figures."""
    with console.status(NAME):
        rows = [row for scene in _SCENES for name in commands for row in _measure(scene, name, commands[name])]
    headings = ("with", "server", "counted MB", "growth at rest", "peak", "CPU s")
    console.print(figures_table(headings, ([*map(str, attrs.astuple(row))] for row in rows), names=2))
    return {NAME: [attrs.asdict(row) for row in rows]}


def _measure(scene: str, name: str, command: list[str]) -> list[Usage]:
    setup, requests = _SCENES[scene]
    with (
        tempfile.TemporaryDirectory(prefix="trivet-bench-") as directory,
        running(name, [*command, "--enable-debug-command", "local"], Path(directory), setup) as server,
    ):
        server.wait_until_idle()
        before = [(each, each.resident_bytes(), each.cpu_s()) for each in (server, server.replica) if each]
        for load in LOADS:
            for request in requests:
                server.call(*request.split(","))
            measure(load, server, 0)
        time.sleep(_IDLE_S)
        return [_usage(scene, *each) for each in before]


def _usage(scene: str, server: Server, resident_before_bytes: int, cpu_before_s: float) -> Usage:
    return Usage(
        scene,
        server.name,
        counted_mb=int(server.info("memory")["used_memory"]) // _MB,
        growth_mb=(server.resident_bytes() - resident_before_bytes) // _MB,
        peak_mb=linux.peak_resident_bytes(server.pid) // _MB,
        cpu_s=round(server.cpu_s() - cpu_before_s, 1),
    )
