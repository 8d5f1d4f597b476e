"""Replays the files of a plan with the loader of the nodes, and writes each part as a snapshot.

Only one part is in memory at a time. Nothing expires during a replay, and no index is built: the snapshots have the
absolute expiry times and the definitions.
"""

import gc
import io
import random
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Final

import attrs

from trivet_deploy.admin.undo.files import HistoryError, OpenFile, Progress
from trivet_deploy.admin.undo.history import Cut, Part, RebuildPlan
from trivet_deploy.admin.undo.journal import CLOCK_ERROR_MS, Change
from trivet_node.cluster.slots import ALL_SLOTS, slot_flags, slots_in
from trivet_node.config.settings import Config
from trivet_node.engine import Engine
from trivet_node.keyspace.databases import flush_database
from trivet_node.keyspace.slot_migration import adopt_slots, drop_slots, keys_in_slot
from trivet_node.persistence.aof_marks import decode_aliases
from trivet_node.persistence.rdb_writer import RdbWriter, WriterOptions
from trivet_node.server.checks import set_check
from trivet_node.server.drivers import Drivers, Log
from trivet_node.server.persistence.aof_loading import AofError, AofLoader
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_wire.replies import encode_command
from trivet_wire.slots import key_slot

_STEP: Final = 1000
_RUN_ID: Final = "0" * 40

# A database and a key in it.
_Key = tuple[int, bytes]


class _NoLog(Log):
    """The lines of a replay are about events that are long over, such as a failed slot move."""

    def write(self, level: str, message: str) -> None:
        pass


@attrs.define
class Loss:
    """What some commands can have deleted: single keys, and all that `databases` had in `slots`."""

    keys: set[_Key] = attrs.Factory(set)
    databases: set[int] = attrs.Factory(set)
    slots: int = 0
    has_libraries: bool = False
    has_indexes: bool = False
    # For a burst of deletes: its end. rebuild() adds the keys that it leaves out because they were created meanwhile.
    until_ms: int | None = None
    newer_keys: set[_Key] = attrs.Factory(set)
    # The keys that were deleted apart from these commands, too. rebuild() adds those that it leaves out to `left_out`.
    ended: set[_Key] = attrs.Factory(set)
    left_out: set[_Key] = attrs.Factory(set)


def loss_by(changes: Iterable[Change]) -> Loss:
    """Flushes among `changes` must be the same command on different shards."""
    loss = Loss()
    for change in changes:
        name = change.arguments[0].upper()
        if name in (b"FLUSHALL", b"FLUSHDB", b"SWAPDB"):
            flushed = range(change.state.databases) if name == b"FLUSHALL" else [change.database]
            loss.databases.update(map(int, change.arguments[1:]) if name == b"SWAPDB" else flushed)
            loss.slots |= change.state.slots | change.state.importing if change.shard else ALL_SLOTS
            loss.has_indexes = 0 in loss.databases
        elif name == b"FUNCTION":
            loss.has_libraries = True
        else:
            keys = change.arguments[1:] if change.is_delete else change.keys()
            loss.keys.update((change.database, key) for key in keys)
    return loss


def rebuild(plan: RebuildPlan, directory: Path, progress: Progress, only: Loss | None = None) -> list[tuple[Path, int]]:
    """Write RDB files, and return each with its slots. No key is in two of them. Raises HistoryError and OSError."""
    for warning in plan.warnings:
        progress.notify(warning)
    files: list[tuple[Path, int]] = []
    # The keys of moving slots that their owners still had.
    unmoved: set[_Key] = set()
    for number, part in enumerate(plan.parts, start=1):
        name = f"part {number} of {len(plan.parts)}"
        server = _replay(part.cut, f"Replaying {name}", progress)
        if only is not None and only.until_ms is not None and part.sender is None:
            _follow_burst(server, part.cut, only, only.until_ms, progress)
        _keep_own_keys(server, part, unmoved)
        if plan.moment.changes:
            _undo_foreign_flushes(server)
        if only is not None:
            _keep_lost(server, only)
        path = directory / f"part-{number}.rdb"
        progress.begin(f"Saving {name}", None)
        try:
            _save(server, path, progress, with_libraries=only is None or only.has_libraries)
        except OSError as error:
            raise HistoryError(f"cannot write {path}: {error.strerror}; set TMPDIR to another directory") from error
        files.append((path, part.slots))
        # A server has cycles of references, so its keys would stay in memory beside those of the next one.
        del server
        gc.collect()
    return files


def _replay(cut: Cut, step: str, progress: Progress) -> Server:
    databases = max(span.state.databases for span in cut.journal.spans)
    config = Config(
        cluster_enabled=bool(cut.span.state.node_id),
        databases=databases,
        cluster_databases=databases,
    )
    server = Server(config, Drivers(_NoLog()), random.Random(0), _RUN_ID, cut.at_ms)
    # The engine knows the commands.
    Engine(server)
    table, originals = server.command_table, decode_aliases(cut.span.state.aliases)
    server.propagated_commands |= {new: table[old] for new, old in originals.items() if old in table}
    set_check(server, CHECK_LOADING, True)
    sizes: dict[OpenFile, int] = {file: file.size_bytes for file in cut.span.file.earlier} | {cut.span.file: cut.end()}
    progress.begin(step, sum(sizes.values()))
    has_omissions = False
    for file, size_bytes in sizes.items():
        has_omissions = _load(server, file.path, file.reader(0, size_bytes, progress), has_omissions=has_omissions)
    if has_omissions:
        progress.notify(f"A script has kept writes out of {cut.journal.directory} with set_repl(). They are missing.")
    return server


def _load(server: Server, path: Path, read: Callable[[int], bytes], *, has_omissions: bool = False) -> bool:
    """Return whether a script has kept writes out of the files so far."""
    try:
        loader = AofLoader(server, str(path), read, has_omissions)
        while loader.step(_STEP):
            while server.keyspace.lazyfree.free_some(_STEP):
                pass
    except AofError as error:
        raise HistoryError(str(error)) from None
    if loader.is_cut_off():
        raise HistoryError(f"{path} is damaged: it ends inside a command or a transaction")
    return loader.has_omissions()


def _apply(server: Server, change: Change) -> None:
    commands = encode_command([b"SELECT", b"%d" % change.database]) + encode_command(change.arguments)
    _load(server, change.position.path, io.BytesIO(commands).read)


def _follow_burst(server: Server, cut: Cut, loss: Loss, until_ms: int, progress: Progress) -> None:
    """Give each lost key the value that it had at its first delete. A burst can take minutes, while clients write.

    Keys that were created meanwhile stay away. Most are locks and jobs, which their owners have deleted.
    """
    database = server.keyspace.database
    older = {name for name in loss.keys if database(name[0]).table.seek(name[1])}
    for span in cut.journal.spans[cut.journal.spans.index(cut.span) :]:
        is_same = (span.slots, span.state.replication_id) == (cut.span.slots, cut.span.state.replication_id)
        if not is_same and span.from_ms <= until_ms:
            until_ms = span.from_ms - 1
    if min(until_ms, cut.journal.until_ms) != loss.until_ms:
        progress.notify(
            f"Warning: the node in {cut.journal.directory} has stopped, or changed its role or its slots, during the "
            "burst. Its keys lack the writes since then."
        )
    saved: dict[_Key, tuple[object, int]] = {}
    for change in _changes_after(cut, until_ms - cut.at_ms):
        if not change.is_delete:
            _apply(server, change)
            continue
        keys = database(change.database)
        for key in change.arguments[1:]:
            if (name := (change.database, key)) in loss.keys and (value := keys.find_raw(key)) is not None:
                saved.setdefault(name, (value, keys.expires_at_ms(key)))
            keys.delete_even_expired(key, True)
    for index, key in loss.keys - older:
        database(index).delete_even_expired(key)
    for name, (value, expires_at_ms) in saved.items():
        if name in older:
            database(name[0]).put(name[1], value, expires_at_ms)
        elif expires_at_ms == NO_EXPIRY or expires_at_ms > until_ms:
            loss.newer_keys.add(name)


def _keep_own_keys(server: Server, part: Part, unmoved: set[_Key]) -> None:
    keyspace = server.keyspace
    for importing in server.slot_imports:
        # A claim can come before the end of its import: on a replica, and after a crash of the target.
        if importing.migration.slots & ~part.cut.span.slots == 0:
            adopt_slots(keyspace, importing.staged, importing.flags)
    if part.slots != ALL_SLOTS:
        drop_slots(keyspace, slot_flags(ALL_SLOTS & ~part.slots))
    if part.sender is None:
        for slot in slots_in(part.slots & part.cut.span.state.migrating):
            for database in keyspace.used_databases():
                unmoved.update((database.index, key) for key in keys_in_slot(database, slot, database.size))
        return
    for change in _in_transit(part, part.sender):
        keyspace.database(change.database).delete_even_expired(change.arguments[1])
        _apply(server, change)
    for index, key in unmoved:
        keyspace.database(index).delete_even_expired(key)


def _keep_lost(server: Server, loss: Loss) -> None:
    """Drop all else. If the target lacks it, it was deleted on purpose, such as a finished job."""
    if loss.slots not in (0, ALL_SLOTS):
        drop_slots(server.keyspace, slot_flags(ALL_SLOTS & ~loss.slots))
    for database in server.keyspace.used_databases():
        if loss.keys:
            for key in [key for key, _ in database.table.items() if (database.index, key) not in loss.keys]:
                database.delete_even_expired(key)
        elif database.index not in loss.databases:
            flush_database(database)
        for key in [key for key, _ in database.table.items() if (database.index, key) in loss.ended]:
            database.delete_even_expired(key)
            loss.left_out.add((database.index, key))
    if not loss.has_indexes:
        server.search.catalog.replace([])


def _in_transit(part: Part, sender: Cut) -> list[Change]:
    """Return the arrivals of keys that have left the sender before its cut, and reach the target after its own.

    That happens if the target's clock is ahead, or if a replica stands in. Neither part would have these keys.
    A key that has left later is in a later command of the sender, at least in the DEL of its MIGRATE.
    """
    arrivals: dict[_Key, Change] = {}
    for change in _changes_after(part.cut, CLOCK_ERROR_MS):
        if change.arguments[0].upper() == b"RESTORE-ASKING" and part.slots >> key_slot(change.arguments[1]) & 1:
            arrivals.setdefault((change.database, change.arguments[1]), change)
    for change in _changes_after(sender, 2 * CLOCK_ERROR_MS) if arrivals else ():
        for key in change.keys():  # noqa: SIM118
            arrivals.pop((change.database, key), None)
    return list(arrivals.values())


def _changes_after(cut: Cut, duration_ms: int) -> Iterator[Change]:
    end, until_ms = cut.end(), cut.at_ms + duration_ms
    for span in cut.journal.spans[cut.journal.spans.index(cut.span) :]:
        if span.from_ms > until_ms:
            return
        for change in span.changes(cut.at_ms, until_ms):
            if span is not cut.span or change.position.offset >= end:
                yield change


def _undo_foreign_flushes(server: Server) -> None:
    """Forget that flushes have dropped indexes, so that an index comes back if any shard still has it.

    The first shard that runs FLUSHALL drops the indexes of all shards. So the files of the others can have that change
    before their own FLUSHALL. The node's server/search/sharing.py marks such tombstones with a final `-`.
    """
    catalog = server.search.catalog
    catalog.replace([entry for entry in catalog.entries() if entry.words or not entry.origin.endswith(b"-")])


def _save(server: Server, path: Path, progress: Progress, *, with_libraries: bool) -> None:
    # The file is read at once, and then deleted. Compression would only take time.
    options = WriterOptions(compress=False)
    libraries = server.scripts.libraries.codes() if with_libraries else []
    writer = RdbWriter(server.keyspace, server.search.aux_fields(), server.encoding_limits, options, libraries)
    with path.open("wb") as file:
        for chunk in writer.chunks():
            progress.advance(file.write(chunk))
