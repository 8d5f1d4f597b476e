"""The command lines of `trivet backup` and `trivet restore`."""

import os
import re
import shlex
import shutil
import tempfile
from collections.abc import Awaitable, Callable, Iterator
from contextlib import aclosing
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import attrs
import click
import trio
from click.core import ParameterSource
from rich.filesize import decimal

from trivet_client import Options
from trivet_deploy.admin.backup import users
from trivet_deploy.admin.backup.contents import WILDCARD, Choice, Contents, Existing, verify
from trivet_deploy.admin.backup.layout import Servers
from trivet_deploy.admin.backup.manifest import read_users
from trivet_deploy.admin.backup.outcomes import Outcomes, State
from trivet_deploy.admin.backup.reporting import BackupError, Reporter, Tally, errors_of
from trivet_deploy.admin.backup.restoring import Restore, Restored, verify_sources
from trivet_deploy.admin.backup.saving import back_up
from trivet_deploy.admin.monitoring.servers import find_nodes
from trivet_deploy.admin.queries.connection import SERVER_ERRORS, ConnectionPool, describe
from trivet_deploy.admin.queries.sampling import ask_info
from trivet_deploy.cli.connecting import address_of, client_options, connection_options
from trivet_deploy.cli.monitor_options import Target, behind_proxy, target_at
from trivet_deploy.cli.progress import run_blocking, shown_progress
from trivet_deploy.model.info import shares_users
from trivet_deploy.signals import until_signal
from trivet_deploy.tables import echo
from trivet_wire.addresses import Address
from trivet_wire.failures import unwrap_group

if TYPE_CHECKING:
    from trivet_deploy.cli.history import Until

# The exit status of shells after SIGINT.
_INTERRUPTED: Final = 130
# A change of shared users can take three seconds.
_USERS_TIMEOUT_S: Final = 10.0
_PATTERN_MAX_BYTES: Final = 256
# It means the same in a regular expression and in a pattern of KEYS.
_UNPRINTABLE: Final = b"[^ -~]"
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
@click.option(
    "--consistent/--no-consistent",
    default=True,
    show_default=True,
    help="Save all shards at one moment, for which their writes pause briefly.",
)
@_timeout_option
@connection_options
def backup(*, address: str, folder: Path, consistent: bool, timeout: float, **connection: Any) -> None:
    """Save all data and users of a cluster or of a single server in the new FOLDER.

    ADDRESS is HOST:PORT of any node.
    """

    async def work(servers: Servers, reporter: Reporter) -> str:
        shards = await back_up(servers, folder, reporter, consistent=consistent, timeout_s=timeout)
        return f"Saved {_summary(shards)} in {folder}."

    _run(work, Servers(address_of(address), client_options(**connection)))


@click.command()
@click.argument("sources", metavar="[SOURCE]...", nargs=-1, type=click.Path(path_type=Path, exists=True))
@click.argument("address")
@click.option("--until", metavar="TIME", help="Restore the data of this moment, from the history of nodes.")
@click.option("--match", multiple=True, metavar="PATTERN", help="Restore only such keys, as in KEYS. Repeatable.")
@click.option(
    "--db",
    multiple=True,
    type=click.IntRange(min=0),
    metavar="NUMBER",
    help="Restore only the keys of this database. Repeatable.",
)
@click.option("--prefix", default="", metavar="TEXT", help="Put this text before the name of each restored key.")
@click.option("--missing", is_flag=True, help="Add only what the target lacks. Applications may write meanwhile.")
@click.option(
    "--all-deletes",
    is_flag=True,
    help="With an entry and --missing, also undo what other clients have deleted during it, or again after it.",
)
@click.option("--flush", is_flag=True, help="Delete all keys and functions of the target first.")
@click.option("--replace", is_flag=True, help="Overwrite the keys and functions that the backup has. Keep the others.")
@click.option("--only-users", is_flag=True, help="Create the users of the backup that the target lacks. Write no data.")
@click.option("--ignore-limits", is_flag=True, help="Begin even if the data may be too large for the target.")
@click.option("--dry-run", is_flag=True, help="Make all checks, and show what would change.")
@_timeout_option
@connection_options
def restore(
    *,
    sources: tuple[Path, ...],
    address: str,
    until: str | None,
    match: tuple[str, ...],
    db: tuple[int, ...],
    prefix: str,
    missing: bool,
    all_deletes: bool,
    flush: bool,
    replace: bool,
    only_users: bool,
    ignore_limits: bool,
    dry_run: bool,
    timeout: float,
    **connection: Any,
) -> None:
    """Write a backup, or the data of an earlier moment, into a cluster of any size or a single server.

    SOURCE is a folder of `trivet backup`, or RDB files. ADDRESS is HOST:PORT of any node. Without --missing, --replace
    or --flush, the target must be empty. After an interruption, run the same command again.

    With --until, SOURCE is the directories of the nodes, which may run, or a directory above them. The default is that
    of the cluster of `trivet up` at ADDRESS. TIME is ISO 8601, a Unix time, "10m ago", or an entry of
    `trivet aof --history`, which means just before it. With an entry, --missing adds only what that entry has deleted.
    """
    if not sources and until is None:
        raise click.UsageError("give SOURCE and ADDRESS")
    if only_users:
        if until or match or db or prefix or missing or all_deletes or flush or replace or ignore_limits:
            raise click.UsageError("--only-users writes no data, so it excludes the options for data")
        _restore_users(sources, address_of(address), client_options(**connection), is_dry_run=dry_run)
        return
    if flush + replace + missing > 1:
        raise click.UsageError("give only one of --flush, --replace and --missing")
    if all_deletes and not (missing and until):
        raise click.UsageError("--all-deletes needs --until and --missing")
    if flush and (match or db or prefix):
        option = "--match" if match else "--db" if db else "--prefix"
        raise click.UsageError(f"--flush would also delete what {option} leaves out; use --replace or --missing")
    existing: Existing = "flush" if flush else "replace" if replace else "missing" if missing else "refuse"
    choice = Choice(tuple(map(os.fsencode, match)), db, os.fsencode(prefix))
    places = shlex.join([*(str(each.absolute()) for each in sources), address]) + _connection_text(connection)
    command = _RestoreCommand(existing, choice, places, not ignore_limits, dry_run, timeout)
    target = address_of(address)
    servers = Servers(target, client_options(**connection))
    if until is None:
        _run(partial(command.from_files, sources), servers)
    else:
        # These modules include a whole node, and would double the time of the start.
        from trivet_deploy.admin.undo.files import HistoryError  # noqa: PLC0415
        from trivet_deploy.cli.history import Until, local_directory  # noqa: PLC0415

        # A copy under another name undoes no delete.
        moment = Until(until, only_adds=missing, databases=db, all_deletes=all_deletes or bool(prefix))
        echo(moment.reading())
        _run(partial(command.from_history, sources or (local_directory(target),), moment), servers, HistoryError)


@attrs.define
class _RestoreCommand:
    """One run of `trivet restore`. The methods return the text of the result."""

    existing: Existing
    choice: Choice
    # The sources, the address and how to connect, for a shell.
    places: str
    checks_limits: bool
    is_dry_run: bool
    timeout_s: float
    _is_half_done: bool = attrs.field(default=False, init=False)

    async def from_files(self, sources: tuple[Path, ...], servers: Servers, reporter: Reporter) -> str:
        result = await self._write(await verify_sources(sources, reporter, self.choice), None, servers, reporter)
        return "\n".join([result, *await self._missing_users(sources[0], servers)]) if sources[0].is_dir() else result

    async def _missing_users(self, directory: Path, servers: Servers) -> list[str]:
        try:
            missing = await users.missing_on_primaries(servers, read_users(directory) or {})
        except (BackupError, OSError) as error:
            return [f"Warning: the users of the backup were not compared with those of the target: {error}"]
        if not missing:
            return []
        return [
            f"The target lacks these users of the backup: {users.listed(missing)}.",
            "This creates them, with their rights and passwords of that time:",
            f"    trivet restore --only-users {self.places}",
        ]

    async def from_history(
        self, sources: tuple[Path, ...], until: "Until", servers: Servers, reporter: Reporter
    ) -> str:
        # Rebuilding can take minutes, after which nobody wants to learn of a wrong address or password.
        await servers.retry(servers.confirm, self.timeout_s, reporter)
        directory = Path(tempfile.mkdtemp(prefix="trivet-restore-"))
        try:
            rebuilt = await run_blocking(partial(until.rebuild, sources, directory), reporter)
            files = await verify(rebuilt, reporter, self.choice)
            return await self._write(files, until.exact_text, servers, reporter)
        finally:
            # If the target is the source, the writes of the restore can have pushed the moment out of its history.
            if self._is_half_done and self.existing != "refuse":
                reporter.notify(
                    f"If the history no longer has that moment, restore {shlex.quote(str(directory))}/*.rdb instead. "
                    "Delete that directory afterwards."
                )
            else:
                shutil.rmtree(directory, ignore_errors=True)

    async def _write(self, files: list[Contents], until: str | None, servers: Servers, reporter: Reporter) -> str:
        job = Restore(servers, files, reporter, self.existing, checks_limits=self.checks_limits, origin=until)
        if self.is_dry_run:
            changes = await servers.retry(job.preview, self.timeout_s, reporter)
            return "\n".join([*changes, f"Verified {_summary(files)}. The target was not changed."])
        try:
            done = await servers.retry(job.attempt, self.timeout_s, reporter)
        except BaseException:
            if job.has_begun:
                self._is_half_done = True
                how = f" with --until {until}" if until else ""
                reporter.notify(f"The target has only a part of the data. Run the command again{how} to complete it.")
            raise
        return "\n".join([_result(done), *self._warnings(job.outcomes, until)])

    def _warnings(self, outcomes: Outcomes, until: str | None) -> Iterator[str]:
        counts, names, choice = outcomes.counts, sorted(outcomes.differing), self.choice
        if unanswered := counts[State.UNANSWERED]:
            yield f"Replies were lost, so the target may already have had up to {unanswered:,} of the restored keys."
        tally = Tally.of(names)
        tally.count = counts[State.DIFFERENT] + counts[State.CHANGED]
        if not tally.count:
            return
        yield f"Warning: {tally.count:,} keys stay as they are, but differ from their old values{tally.examples()}."
        if changed := counts[State.CHANGED]:
            yield f"{changed:,} of them were restored before a retry, so they may contain their old values already."
        subject = "all old keys (choose fewer with --match)"
        if len(names) == tally.count:
            subject = "their old values"
            patterns = dict.fromkeys(_pattern_for(key.removeprefix(choice.prefix)) for _, key in names)
            choice = Choice(tuple(patterns), tuple({database for database, _ in names}), choice.prefix)
        prefix = f"old:{os.fsdecode(choice.prefix)}"
        words = [*(["--until", until] if until else []), "--missing", "--prefix", prefix]
        words += [word for each in choice.databases for word in ("--db", str(each))]
        words += [word for each in choice.patterns for word in ("--match", os.fsdecode(each))]
        yield f"A queue may lack its jobs, and a counter may repeat numbers. This restores {subject} as {prefix}NAME:"
        yield f"    trivet restore {shlex.join(words)} {self.places}"


def _restore_users(sources: tuple[Path, ...], address: Address, options: Options, *, is_dry_run: bool) -> None:
    if len(sources) != 1 or not sources[0].is_dir():
        raise click.UsageError("--only-users needs one folder of `trivet backup`")
    target = behind_proxy(target_at(address, options))

    async def work(_: Servers, reporter: Reporter) -> str:
        if (saved := read_users(sources[0])) is None:
            raise BackupError(f"{sources[0]} has no users: it is older than Trivet 0.12, or ACL LIST had failed")
        async with ConnectionPool(attrs.evolve(target.options, protocol=2), _USERS_TIMEOUT_S) as pool:
            nodes = [pool.get(each) for each in await _nodes_for_users(target, pool)]
            done = await users.bring_back(nodes, saved, reporter, is_dry_run=is_dry_run)
        if done.differing:
            reporter.notify(
                f"Warning: some nodes lack the users {users.listed(done.differing)}. Others have them with other rules "
                "than the backup, so they stay as they are. `trivet cluster check` names the nodes."
            )
        verb = "Would create" if is_dry_run else "Created"
        result = f"{verb} these users: {users.listed(done.created)}." if done.created else f"{verb} no user."
        if done.failures:
            for line in (result, *done.failures):
                reporter.notify(line)
            raise BackupError("some nodes may still lack users. Remove the cause, and run the command again")
        return result

    _run(work, Servers(address, options))


async def _nodes_for_users(target: Target, pool: ConnectionPool) -> list[Address]:
    for proxy in target.proxies[:1]:
        # Often only the proxy has a published port.
        with errors_of(proxy):
            if shares_users((await ask_info(pool.get(proxy), "server")).info):
                return [proxy]
    entry, *sentinels = target.entries
    try:
        nodes = await find_nodes(entry, attrs.evolve(target.options, protocol=2), sentinels)
    except SERVER_ERRORS as error:
        raise BackupError(f"{entry}: {describe(error)}") from error
    if nodes is None:
        raise BackupError(f"{entry} is a sentinel; give the address of a node")
    return nodes


def _pattern_for(key: bytes) -> bytes:
    """Return a pattern that matches the key, and that can be copied from a terminal."""
    pattern = WILDCARD.sub(rb"\\\g<0>", key[:_PATTERN_MAX_BYTES]) + b"*" * (len(key) > _PATTERN_MAX_BYTES)
    return pattern if os.fsdecode(pattern).isprintable() else re.sub(_UNPRINTABLE, _UNPRINTABLE, pattern)


def _connection_text(connection: dict[str, Any]) -> str:
    """Return the options for a shell. In place of a password, the shell asks for a variable."""
    text = "".join(
        f" --{name}" if value is True else f" --{name} {shlex.quote(str(value))}"
        for name, value in connection.items()
        if value and name != "password"
    )
    is_typed = click.get_current_context().get_parameter_source("password") is ParameterSource.COMMANDLINE
    return text + ' --password "${PASSWORD?set it to the password}"' * is_typed


def _result(done: Restored) -> str:
    indexes = f" Created {done.indexes} search indexes." if done.indexes else ""
    kept = f" Kept {done.kept_keys:,} keys that the target had already." if done.kept_keys else ""
    expired = f" Left out {done.expired_keys:,} expired keys." if done.expired_keys else ""
    return f"Restored {done.keys:,} keys and {done.libraries} function libraries.{indexes}{kept}{expired}"


def _summary(files: list[Contents]) -> str:
    keys = sum(contents.keys.total() for contents in files)
    return f"{keys:,} keys ({decimal(sum(contents.size_bytes for contents in files))})"


def _run(
    work: Callable[[Servers, Reporter], Awaitable[str]], servers: Servers, *further_errors: type[Exception]
) -> None:
    """Run a command until it ends or a signal arrives, and print its result."""
    errors: tuple[type[Exception], ...] = (BackupError, OSError, *further_errors)

    async def interruptible(reporter: Reporter) -> str:
        result = ""
        async with until_signal(), aclosing(servers):
            result = await work(servers, reporter)
        return result  # noqa: RET504 (a late signal would cancel a return inside the block)

    try:
        with shown_progress() as reporter, unwrap_group(*errors):
            result = trio.run(interruptible, reporter)
    except errors as error:
        raise click.ClickException(str(error)) from error
    if not result:
        echo("Interrupted.", err=True)
        raise SystemExit(_INTERRUPTED)
    echo(result)
