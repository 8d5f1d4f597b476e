"""The command lines of `trivet backup` and `trivet restore`."""

import os
import time
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from pathlib import Path
from typing import Any, Final

import click
import trio
from rich.filesize import decimal
from rich.progress import BarColumn, DownloadColumn, Progress, TimeRemainingColumn

from trivet_deploy.admin.backup.contents import Contents, Existing
from trivet_deploy.admin.backup.layout import Servers
from trivet_deploy.admin.backup.reporting import BackupError, Reporter
from trivet_deploy.admin.backup.restoring import Restore, Restored, verify_sources
from trivet_deploy.admin.backup.saving import back_up
from trivet_deploy.cli.connecting import address_of, client_options, connection_options
from trivet_deploy.signals import until_signal
from trivet_deploy.tables import Terminal, echo
from trivet_wire.failures import unwrap_group

# The exit status of shells after SIGINT.
_INTERRUPTED: Final = 130
_LINE_EVERY_S: Final = 5.0
_timeout_option: Final = click.option(
    "--timeout",
    default=60.0,
    show_default=True,
    type=click.FloatRange(min=0),
    help="Seconds to retry while slots move or a primary is down.",
)


@click.command()
@click.argument("address")
@click.argument("folder", type=click.Path(path_type=Path, file_okay=False))
@click.option("--consistent", is_flag=True, help="Save all shards at one moment. This pauses writes briefly.")
@_timeout_option
@connection_options
def backup(*, address: str, folder: Path, consistent: bool, timeout: float, **connection: Any) -> None:
    """Save all data of a cluster or of a single server in the new FOLDER.

    ADDRESS is HOST:PORT of any node.
    """

    async def work(servers: Servers, reporter: Reporter) -> str:
        shards = await back_up(servers, folder, reporter, consistent=consistent, timeout_s=timeout)
        return f"Saved {_summary(shards)} in {folder}."

    _run(work, Servers(address_of(address), client_options(**connection)))


@click.command()
@click.argument("sources", metavar="SOURCE...", nargs=-1, required=True, type=click.Path(path_type=Path, exists=True))
@click.argument("address")
@click.option("--match", multiple=True, metavar="PATTERN", help="Restore only such keys, as in KEYS. Repeatable.")
@click.option("--missing", is_flag=True, help="Add only what the target lacks. Applications may write meanwhile.")
@click.option("--flush", is_flag=True, help="Delete all keys and functions of the target first.")
@click.option("--replace", is_flag=True, help="Overwrite the keys and functions that the backup has. Keep the others.")
@click.option("--ignore-limits", is_flag=True, help="Begin even if the data seem too large for the target.")
@click.option("--dry-run", is_flag=True, help="Make all checks, and show what would change.")
@_timeout_option
@connection_options
def restore(
    *,
    sources: tuple[Path, ...],
    address: str,
    match: tuple[str, ...],
    missing: bool,
    flush: bool,
    replace: bool,
    ignore_limits: bool,
    dry_run: bool,
    timeout: float,
    **connection: Any,
) -> None:
    """Write a backup into an empty cluster of any size, or into a single server.

    SOURCE is a folder of `trivet backup`, or RDB files. ADDRESS is HOST:PORT of any node. After an interruption, run
    the same command again.
    """
    if flush + replace + missing > 1:
        raise click.UsageError("give only one of --flush, --replace and --missing")
    if flush and match:
        raise click.UsageError("--flush would also delete the keys that --match leaves out; use --replace or --missing")
    existing: Existing = "flush" if flush else "replace" if replace else "missing" if missing else "refuse"
    patterns = [os.fsencode(pattern) for pattern in match]

    async def work(servers: Servers, reporter: Reporter) -> str:
        files = await verify_sources(sources, reporter, patterns)
        job = Restore(servers, files, reporter, existing, checks_limits=not ignore_limits)
        if dry_run:
            changes = await servers.retry(job.preview, timeout, reporter)
            return "\n".join([*changes, f"Verified {_summary(files)}. The target was not changed."])
        try:
            done = await servers.retry(job.attempt, timeout, reporter)
        except BaseException:
            if job.has_begun:
                reporter.notify("The target has only a part of the data. Run the command again to complete it.")
            raise
        return _result(done)

    _run(work, Servers(address_of(address), client_options(**connection)))


def _result(done: Restored) -> str:
    indexes = f" Created {done.indexes} search indexes." if done.indexes else ""
    kept = f" Kept {done.kept_keys:,} keys that the target had already." if done.kept_keys else ""
    expired = f" Left out {done.expired_keys:,} expired keys." if done.expired_keys else ""
    return f"Restored {done.keys:,} keys and {done.libraries} function libraries.{indexes}{kept}{expired}"


def _summary(files: list[Contents]) -> str:
    keys = sum(contents.keys.total() for contents in files)
    return f"{keys:,} keys ({decimal(sum(contents.size_bytes for contents in files))})"


def _run(work: Callable[[Servers, Reporter], Awaitable[str]], servers: Servers) -> None:
    """Run a command until it ends or a signal arrives, and print its result."""

    async def interruptible(reporter: Reporter) -> str:
        result = ""
        async with until_signal(), aclosing(servers):
            result = await work(servers, reporter)
        return result  # noqa: RET504 (a late signal would cancel a return inside the block)

    console = Terminal(stderr=True, highlight=False, soft_wrap=True)
    columns = ("{task.description}", BarColumn(), DownloadColumn(), TimeRemainingColumn())
    progress = Progress(*columns, console=console, transient=True, disable=not console.is_terminal)
    try:
        with progress, unwrap_group(BackupError, OSError):
            result = trio.run(interruptible, _Display(progress))
    except (BackupError, OSError) as error:
        raise click.ClickException(str(error)) from error
    if not result:
        echo("Interrupted.", err=True)
        raise SystemExit(_INTERRUPTED)
    echo(result)


class _Display:
    """A progress bar on a terminal. Elsewhere, a line every few seconds."""

    def __init__(self, progress: Progress) -> None:
        self._progress = progress
        self._task = progress.add_task("Connecting", total=None)
        self._next_line_s = 0.0

    def begin(self, step: str, total_bytes: int | None) -> None:
        self._progress.remove_task(self._task)
        self._task = self._progress.add_task(step, total=total_bytes)
        self._next_line_s = 0.0

    def advance(self, size_bytes: int) -> None:
        self._progress.advance(self._task, size_bytes)
        if self._progress.disable and time.monotonic() >= self._next_line_s:
            self._next_line_s = time.monotonic() + _LINE_EVERY_S
            (task,) = self._progress.tasks
            total = f" of {decimal(int(task.total))}" if task.total else ""
            self.notify(f"{task.description}: {decimal(int(task.completed))}{total}")

    def notify(self, text: str) -> None:
        self._progress.console.print(text)
