"""The commands `trivet rdb` and `trivet aof`."""

import json
import os
import random
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

import click
from rich.progress import BarColumn, DownloadColumn, Progress, TaskProgressColumn, TextColumn, TimeRemainingColumn
from rich.table import Table

from trivet_deploy.admin.files.summary import Summary, Totals
from trivet_deploy.admin.undo.files import is_unfinished_manifest
from trivet_deploy.cli.history import local_directory, show_history
from trivet_deploy.tables import Terminal, echo, key_text, print_table, printable
from trivet_node.config.settings import Config
from trivet_node.engine import Engine
from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.persistence.aof_manifest import DAMAGED, EDITED, REPAIRED, Manifest, ManifestError, decode_manifest
from trivet_node.persistence.rdb_format import RdbError
from trivet_node.persistence.rdb_reader import RdbReader
from trivet_node.server.drivers import Drivers, Log
from trivet_node.server.persistence.aof_loading import AofError
from trivet_node.server.state import Server
from trivet_node.shell.aof_loading import FileLoading, Repair
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_wire.process.host import SystemHost
from trivet_wire.units import MS_PER_S

_KEYS_PER_STEP: Final = 10_000
_DATABASES: Final = 1 << 14
_NO_PREFIX: Final = "(none)"
_SUFFIX: Final = ".manifest"

# Reads some keys, and returns how many bytes were read so far.
Steps = Iterator[int]


class _QuietLog(Log):
    """Shows only warnings."""

    def write(self, level: str, message: str) -> None:
        if level == "warning":
            echo(message, err=True)


def _options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the options that both commands have."""
    for option in (
        click.option("--json", "as_json", is_flag=True, help="Print JSON instead of tables."),
        click.option("--separator", default=":", show_default=True, help="The end of a key's prefix."),
        click.option(
            "--count", default=10, show_default=True, type=click.IntRange(1), help="Keys and prefixes to show."
        ),
    ):
        command = option(command)
    return command


@click.command("rdb")
@click.argument("file", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@_options
def rdb(*, file: Path, count: int, separator: str, as_json: bool) -> None:
    """Check a snapshot, and show which keys need most memory.

    FILE is a snapshot of Trivet, Redis or Valkey. It is not changed. The exit status is 1 if it is damaged.
    """
    summary = Summary(count, separator.encode())
    _show(summary, _read_snapshot(file, summary), file.stat().st_size, as_json)


@click.command("aof")
@click.argument(
    "folders", metavar="[FOLDER]...", nargs=-1, type=click.Path(exists=True, file_okay=False, path_type=Path)
)
@click.option("--history", is_flag=True, help="Show how far back one can go, the flushes, and bursts of deletes.")
@click.option("--key", help="With --history: show each change of this key instead.")
@click.option("--repair", is_flag=True, help="Copy the files to FOLDER.damaged-N, and cut them off at the damage.")
@click.option("--accept-edit", is_flag=True, help="Declare an edit or an older copy: the shard takes these data.")
@_options
def aof(
    *,
    folders: tuple[Path, ...],
    history: bool,
    key: str | None,
    repair: bool,
    accept_edit: bool,
    count: int,
    separator: str,
    as_json: bool,
) -> None:
    """Check or repair an append-only file, and show its largest keys or its history.

    FOLDER is the folder `appendonlydir`. Only --repair and --accept-edit change its files, and their node must not run
    then. The command needs as much memory as a node with these data. The exit status is 1 if the files remain damaged,
    or if the last command is incomplete.

    A node takes files that are not as it has written them for damaged or outdated. After you have edited the files of a
    primary, or put an older copy back, use --accept-edit. Its replicas then set their data aside, and copy these.

    With --history, give the directories of all nodes, which may run, or a directory above them. The default is that of
    the cluster of `trivet up`. The exit status is 1 if `trivet restore --until` can restore no moment.
    """
    if history + repair + accept_edit > 1:
        raise click.UsageError("give either --history or --repair or --accept-edit")
    if history:
        show_history(folders or [local_directory()], None if key is None else os.fsencode(key), as_json=as_json)
        return
    if key is not None:
        raise click.UsageError("--key needs --history")
    if len(folders) != 1:
        raise click.UsageError("give one FOLDER, or --history")
    summary = Summary(count, separator.encode())
    folder = folders[0].resolve()
    manifest = _manifest_in(folder)
    host = SystemHost()
    mode = Repair.ACCEPT_EDIT if accept_edit else Repair.COMMANDS if repair else Repair.NONE
    if mode is not Repair.NONE and host.disk.claim_shared(folder / f"{manifest.name}{_SUFFIX}"):
        raise click.ClickException(f"a node uses {folder}: stop it first, or let it write new files with BGREWRITEAOF")
    size = sum((folder / each.name).stat().st_size for each in manifest.files() if (folder / each.name).exists())
    _show(summary, _read_aof(host, folder, manifest, summary, mode), size, as_json)


def _read_snapshot(path: Path, summary: Summary) -> Steps:
    """Summarize a snapshot in steps, so that it need not fit into the memory. Raises RdbError."""
    keyspace = Keyspace(_DATABASES)
    with path.open("rb", buffering=0) as file:
        reader = RdbReader(file.read, keyspace, EncodingLimits())
        more = True
        while more:
            more = reader.step(_KEYS_PER_STEP)
            summary.take(keyspace)
            yield reader.source.offset()
    for warning in reader.warnings:
        _QuietLog().warning(warning)


def _manifest_in(folder: Path) -> Manifest:
    """Return the manifest in a folder. Raises ClickException."""
    found = sorted(each for each in folder.glob(f"*{_SUFFIX}") if not is_unfinished_manifest(each))
    if len(found) != 1:
        raise click.ClickException(f"{folder} has {len(found)} files *{_SUFFIX} instead of one")
    try:
        return decode_manifest(found[0].name.removesuffix(_SUFFIX), found[0].read_bytes())
    except ManifestError as error:
        raise click.ClickException(f"{found[0]}: {error}") from None


def _read_aof(host: SystemHost, folder: Path, manifest: Manifest, summary: Summary, mode: Repair) -> Steps:
    """Run all commands of an append-only file, and summarize the keys at its end. Raises AofError."""
    # With aof-load-truncated, an incomplete command would be removed from the file.
    config = Config(aof_load_truncated=mode is Repair.ACCEPT_EDIT, databases=_DATABASES)
    now_ms = int(time.time() * MS_PER_S)
    server = Server(config, Drivers(_QuietLog()), random.Random(), os.urandom(20).hex(), now_ms)
    # The engine knows the commands.
    Engine(server)
    loading = FileLoading(host, server, folder, manifest, mode)
    for _ in loading.steps(_KEYS_PER_STEP):
        yield server.snapshots.loaded_bytes
    if mode is Repair.ACCEPT_EDIT:
        loading.declare_edit()
    elif mode is Repair.COMMANDS and loading.manifest.change == DAMAGED:
        loading.note_change(REPAIRED)
        echo("the node has cut off the damage before. It now starts without the data of a replica", err=True)
    elif mode is Repair.COMMANDS and loading.originals is None:
        echo("the files need no repair", err=True)
    if loading.manifest.change == EDITED:
        echo("the edit is accepted. If their node is a primary, its replicas will copy these data", err=True)
    summary.take(server.keyspace)


def _show(summary: Summary, steps: Steps, size: int, as_json: bool) -> None:
    """Run the steps with a progress bar, and print the summary. Exit with status 1 if the file is damaged."""
    columns = (TextColumn("checking"), BarColumn(), TaskProgressColumn(), DownloadColumn(), TimeRemainingColumn())
    error = ""
    problem = "damaged"
    with Progress(*columns, console=Terminal(stderr=True), transient=True) as progress:
        task = progress.add_task("", total=size)
        try:
            for done in steps:
                progress.update(task, completed=done)
        except (RdbError, AofError, OSError) as failure:
            error = str(failure)
            if not isinstance(failure, OSError) and failure.is_unsupported:
                problem = "not supported"
    if as_json:
        click.echo(json.dumps({"error": error or None, **summary.document()}, indent=2))
    elif summary.all.keys or not error:
        _print_tables(summary)
    if error:
        echo(f"{problem}: {error}", err=True)
        raise SystemExit(1)


def _print_tables(summary: Summary) -> None:
    console = Terminal()
    types = [(name, totals) for name, totals in sorted(summary.types.items())]
    title = f"{summary.all.keys:,} keys, {summary.expiring:,} of them expire"
    print_table(console, _table(title, "type", [*types, ("all", summary.all)]))
    prefixes = [(key_text(prefix) or _NO_PREFIX, totals) for prefix, totals in summary.largest_prefixes()]
    print_table(console, _table("largest prefixes", "prefix", prefixes))
    largest = Table(title="largest keys", title_justify="left")
    for heading in ("key", "database", "type", "size", "memory"):
        largest.add_column(heading, justify="left" if heading in {"key", "type"} else "right", overflow="fold")
    for large in summary.largest():
        cells: tuple[Any, ...] = (large.database, large.type, f"{large.size:,}", _megabytes(large.memory))
        largest.add_row(printable(key_text(large.key)), *map(str, cells))
    print_table(console, largest)


def _table(title: str, heading: str, rows: list[tuple[str, Totals]]) -> Table:
    table = Table(title=title, title_justify="left")
    table.add_column(heading, overflow="fold")
    table.add_column("keys", justify="right")
    table.add_column("memory", justify="right")
    for name, totals in rows:
        table.add_row(printable(name), f"{totals.keys:,}", _megabytes(totals.memory))
    return table


def _megabytes(count: int) -> str:
    return f"{count / 2**20:,.2f} MB"
