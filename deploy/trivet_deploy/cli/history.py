"""What `trivet aof --history` and `trivet restore --until` do with the history in the nodes' directories."""

import json
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import takewhile
from pathlib import Path
from typing import Any, Final

import click

from trivet_deploy.admin.backup.reporting import Reporter, Tally
from trivet_deploy.admin.files.entries import (
    Entry,
    Kind,
    changes_of_key,
    find_entry,
    flushes_and_bursts,
    keys_ended_apart,
    senders_of_burst,
    time_in_name,
)
from trivet_deploy.admin.files.times import describe_time, parse_time
from trivet_deploy.admin.undo.files import HistoryError, format_time
from trivet_deploy.admin.undo.history import History, Moment, open_history
from trivet_deploy.admin.undo.journal import Wanted
from trivet_deploy.admin.undo.rebuilding import Loss, loss_by, rebuild
from trivet_deploy.cli.directory_options import errors_shown
from trivet_deploy.cli.progress import shown_progress
from trivet_deploy.servers.launcher.known import NotFound, find
from trivet_deploy.tables import echo, printable
from trivet_wire.addresses import Address, is_loopback
from trivet_wire.units import MS_PER_S

# A database belongs to a burst if it has lost at least this part of what the worst hit one has lost.
_BURST_SHARE_MIN: Final = 0.1
# A pause of the deleting program ends a burst, and its other deletes can be too few for an entry of their own.
_NEARBY_MS: Final = 60_000


def local_directory(target: Address | None = None) -> Path:
    """Return the directory of the running cluster of `trivet up` at `target`, or of the only one. Raises UsageError.

    If a user forgets the directories, the data of a local cluster must not be restored into another one.
    """
    with errors_shown():
        try:
            cluster = find(None if target is None else target.port, None)
        except NotFound:
            cluster = None
    is_local = target is None or target.host.lower() == "localhost" or is_loopback(target.host)
    if cluster is None or (target is not None and not (is_local and cluster.running_names)):
        raise click.UsageError("give the directories of the nodes, or that of a cluster, which `trivet list` shows")
    return cluster.folder


class Until:
    """The TIME of a restore. `exact_text` means the same moment at any later time. Raises BadParameter."""

    def __init__(self, text: str, *, only_adds: bool, databases: Sequence[int] = (), all_deletes: bool = False) -> None:
        self._all_deletes = all_deletes
        self._databases = databases
        self._only_adds = only_adds
        self._text = text
        entry_ms = time_in_name(text)
        self._is_entry = entry_ms is not None
        try:
            self._at_ms = parse_time(text, _now_ms()) if entry_ms is None else entry_ms
        except ValueError as error:
            raise click.BadParameter(str(error), param_hint="--until") from error
        self.exact_text = text if self._is_entry else format_time(self._at_ms)

    def reading(self) -> str:
        meaning = "just before the entry of " if self._is_entry else ""
        return f"Read {self._text!r} as {meaning}{describe_time(self._at_ms, _now_ms())}."

    def rebuild(self, sources: Sequence[Path], directory: Path, reporter: Reporter) -> list[tuple[Path, int]]:
        """Write the data of the moment as RDB files. Return them with their slots. Raises HistoryError and OSError."""
        # What --missing brings back of an entry also depends on the deletes since then.
        needed_ms = _now_ms() if self._is_entry and self._only_adds else self._at_ms
        with open_history(list(sources), reporter, until_ms=needed_ms) as history:
            try:
                entry = self._entry(history, reporter) if self._is_entry else None
                plan = history.plan(self._moment(entry))
            except HistoryError as error:
                lines = [str(error), *_coverage_lines(history), "Nothing was changed."]
                raise HistoryError("\n".join(lines)) from error
            only = self._loss(entry, history, reporter) if entry and self._only_adds else None
            files = rebuild(plan, directory, reporter, only)
        if only and only.newer_keys:
            newer = Tally.of(only.newer_keys)
            reporter.notify(
                f"Warning: {newer.count:,} keys are left out, because they were both created and deleted during the "
                f"burst{newer.examples()}. To undo the delete of one, find it with `trivet aof --history --key`."
            )
        if only and only.left_out:
            ended = Tally.of(only.left_out)
            reporter.notify(
                f"{ended.count:,} keys do not come back, because another connection has deleted them, or they were "
                f"deleted again later{ended.examples()}. To get some back, add --all-deletes and --match."
            )
        return files

    def _loss(self, entry: Entry, history: History, reporter: Reporter) -> Loss:
        is_burst = entry.kind is Kind.DELETES
        loss = self._burst(entry, history, reporter) if is_burst else loss_by(entry.firsts.values())
        if self._all_deletes or entry.kind is Kind.CHANGE:
            return loss
        senders = senders_of_burst(entry, history.changes(reporter, Wanted())) if is_burst else set()
        if is_burst and not senders:
            raise HistoryError(
                "many connections have deleted a few keys each, so the history does not tell the mistake from other "
                "deletes. Add --all-deletes, and choose the keys with --match. Nothing was changed."
            )
        if any(client == 0 for _, client in senders):
            reporter.notify(
                "Warning: the files name no client for deletes of this burst, as for evictions, or in the files of a "
                "replica or an earlier release. All such deletes are undone."
            )
        loss.ended = keys_ended_apart(entry, senders, history.changes(reporter, Wanted(absent_keys=True)))
        return loss

    def _burst(self, entry: Entry, history: History, reporter: Reporter) -> Loss:
        """A burst is read again, because the keys of all bursts of a history might not fit into the memory."""
        keys: set[tuple[int, bytes]] = set()
        nearby: dict[tuple[int, bytes], int] = {}
        changes = history.changes(reporter, Wanted())
        for change in takewhile(lambda each: each.at_ms <= entry.last_ms + _NEARBY_MS, changes):
            if change.is_delete and change.at_ms >= entry.first.at_ms - _NEARBY_MS:
                names = [(change.database, key) for key in change.arguments[1:]]
                if entry.first.at_ms <= change.at_ms <= entry.last_ms:
                    keys.update(names)
                else:
                    nearby.update(dict.fromkeys(names, change.at_ms))
        counts = Counter(database for database, _ in keys)
        hit = self._databases or [each for each in counts if counts[each] >= _BURST_SHARE_MIN * max(counts.values())]
        for each in sorted(counts.keys() - hit):
            reporter.notify(f"The {counts[each]:,} deletes in database {each} are not undone. They need --db {each}.")
        if left := {name: at_ms for name, at_ms in nearby.items() if name[0] in hit and name not in keys}:
            reporter.notify(
                f"{len(left):,} further keys were deleted or have expired within a minute of the burst, and do not "
                f"come back{Tally.of(left).examples()}. If they belong to the mistake, restore them afterwards with "
                f"--until {format_time(min(left.values()) - 1)} --missing, and choose them with --db and --match."
            )
        return Loss({name for name in keys if name[0] in hit}, until_ms=entry.last_ms)

    def _entry(self, history: History, reporter: Reporter) -> Entry:
        entry = find_entry(history.changes(reporter, Wanted(at_ms=self._at_ms)), self._text)
        if entry is None:
            reason = history.why_uncovered(self._at_ms) or "`trivet aof --history` lists the entries"
            raise HistoryError(f"these directories have no entry {self._text}: {reason}")
        reporter.notify(f"The entry: {printable(entry.text())}")
        return entry

    def _moment(self, entry: Entry | None) -> Moment:
        if entry is None:
            return Moment(self._at_ms)
        if self._only_adds:
            # The result mixes old and new data anyway. So even a shard that was hit much later gets all that it had.
            return Moment(self._at_ms, tuple(entry.firsts.values()))
        return _before(entry)


def show_history(sources: Sequence[Path], key: bytes | None, *, as_json: bool) -> None:
    """Print the entries, and how far back one can go. Raises ClickException, also if no moment can be restored."""
    try:
        with (
            errors_shown(),
            shown_progress(is_brief=True) as reporter,
            open_history(list(sources), reporter, until_ms=_now_ms()) as history,
        ):
            changes = history.changes(reporter, Wanted(key))
            entries = flushes_and_bursts(changes) if key is None else changes_of_key(changes, key)
            rows = [_row(entry, history) for entry in entries]
            spans = [{"from": format_time(first), "until": format_time(last)} for first, last in history.coverage()]
            lines, problem = _coverage_lines(history), None if spans else history.why_uncovered()
    except HistoryError as error:
        raise click.ClickException(str(error)) from error
    if as_json:
        click.echo(json.dumps({"error": problem, "coverage": spans, "entries": rows}, indent=2))
    else:
        nothing = "no flush and no burst of deletes" if key is None else "no change of this key"
        for line in [*lines, *(_entry_lines(rows) if rows else [f"The history has {nothing}."])]:
            echo(printable(line))
    if not spans:
        raise click.ClickException(f"no moment can be restored: {problem}")


def _row(entry: Entry, history: History) -> dict[str, Any]:
    problem = None
    try:
        history.plan(_before(entry))
    except HistoryError as error:
        problem = str(error)
    at_ms = entry.first.at_ms
    return {"name": entry.name, "time_ms": at_ms, "deleted": entry.deleted, "text": entry.text(), "error": problem}


def _entry_lines(rows: list[dict[str, Any]]) -> Iterable[str]:
    """A table would fold the names in a narrow terminal, so that nobody could copy them."""
    yield ""
    for row in rows:
        yield f"{row['name']}  {describe_time(row['time_ms'], _now_ms())}"
        yield f"    {row['text']}"
        if row["error"]:
            yield f"    Cannot be undone: {row['error']}"
    yield ""
    yield "To go back to just before an entry, give its name to `trivet restore --until`."


def _coverage_lines(history: History) -> list[str]:
    now_ms = _now_ms()
    return [
        f"You can restore from {describe_time(first_ms, now_ms)} to {describe_time(last_ms, now_ms)}."
        for first_ms, last_ms in history.coverage()
    ]


def _before(entry: Entry) -> Moment:
    return Moment.before(list(entry.firsts.values()))


def _now_ms() -> int:
    return int(time.time() * MS_PER_S)
