"""Writes, lists and limits the files `replaced-PORT-TIME*.rdb`. server/replication/replaced_data.py says when.

Beyond `replica-replaced-files`, the file with the least at stake goes, even if it is the new one. Of two equal files,
the older one goes. If the node cannot tell which is less, it keeps one file more. Files of slots are outside the limit:
a node that loses its slots to several shards writes one for each, and each has other keys.
"""

import contextlib
import fnmatch
import re
import sys
from collections.abc import Generator
from datetime import UTC, datetime
from enum import IntEnum, auto
from pathlib import Path
from typing import Final

from trivet_node.persistence.aux_fields import snapshot_aux_fields
from trivet_node.persistence.rdb_writer import RdbWriter, WriterOptions
from trivet_node.server.drivers import ReplacedDataControl
from trivet_node.server.replication.divergence import info_text
from trivet_node.server.state import Server
from trivet_node.shell.large_files import write_in_steps
from trivet_node.values.progress import PROGRESS
from trivet_wire.host.host import Host
from trivet_wire.replaced_files import Replaced, kind_of
from trivet_wire.units import US_PER_S

# The keys of lost slots must go at once. The node waits for a file of up to this size, and writes a larger one beside
# its clients, from a snapshot in memory.
_AT_ONCE_BYTES: Final = 256 * 1024
_RETRY_FIRST_S: Final = 1.0
_RETRY_MAX_S: Final = 60.0
# The first aux field of a file has Loss.write_bytes. The unit keeps the format from storing it as a binary integer.
_LOST_FIELD: Final = b"lost-writes"
_LOST_PATTERN: Final = re.compile(_LOST_FIELD + rb".(\d+) B", re.DOTALL)
_HEAD_BYTES: Final = 64

_EVENTS: Final = {
    Replaced.UNACKNOWLEDGED: "This replica drops writes that were never acknowledged, because its primary lacks them",
    Replaced.MOVED: "This replica has moved to another shard",
    Replaced.LOADED: "This node has started with a backup or outdated files, and takes the later data of its shard",
    Replaced.SLOTS: "The keys of another shard take the place of this node's keys in some slots",
    Replaced.WRITES: "This replica may have newer data than its primary, which it must follow now",
}


class _Stake(IntEnum):
    """What a file has, from least to most. The last two cannot be compared with each other."""

    # Writes that no client has seen.
    UNACKNOWLEDGED = auto()
    # The data of a former shard, which that shard still has.
    MOVED = auto()
    # The outdated files that a primary has loaded.
    OUTDATED = auto()
    BACKUP = auto()
    # Writes that may be nowhere else. Such files rank by the bytes of these writes.
    WRITES = auto()
    # The same, but their amount is unknown, as in files of earlier releases. These rank by their size.
    UNMEASURED = auto()


class ReplacedFiles(ReplacedDataControl):
    def __init__(self, host: Host, server: Server) -> None:
        self._host = host
        self._disk = host.disk
        self._server = server
        self._paths: list[Path] = []
        # The state of the data in the latest file. A synchronization that fails again and again writes only one.
        self._latest: tuple[bytes, int, int] | None = None
        # The unwritten files of lost slots: the chunks that are encoded, and the rest.
        self._waiting: list[tuple[list[bytes], Generator[bytes]]] = []
        self._has_work = host.event()

    async def run(self) -> None:
        """Find the files of earlier processes. Then write those that keep_slots() has left, until cancelled."""
        self._disk.delete_in_background(*self._find(f"temp-*.{self._prefix()}*.rdb"))
        self._list()
        while True:
            await self._has_work.wait()
            self._has_work = self._host.event()
            while self._waiting:
                await self._finish(*self._waiting[0])
                del self._waiting[0]

    def has_unwritten_slots(self) -> bool:
        return bool(self._waiting)

    def names(self) -> list[str]:
        with contextlib.suppress(OSError):
            self._paths = [path for path in self._paths if self._disk.is_file(path)]
        return [path.name for path in self._paths]

    async def keep_all(self, kind: Replaced, write_bytes: int = -1) -> bool:
        """Write all data to a new file. Return whether they may be replaced now."""
        server = self._server
        state = server.replication.history.id, server.replication.history.offset, int(server.keyspace.dirty)
        if state == self._latest:
            return True
        path = self._new_path(kind)
        try:
            with contextlib.closing(self._chunks(write_bytes=write_bytes)) as chunks:
                await write_in_steps(self._host, path, chunks)
        except OSError as error:
            self._failed(path, error)
            # Otherwise a primary would go on with older data than its replica has, and lose the later writes.
            return kind is Replaced.LOADED
        self._latest = state
        self._written(path)
        return True

    def keep_backup(self, backup: Path) -> None:
        """Rename a snapshot that the node has not loaded, so that its next one does not overwrite it."""
        path = self._new_path(Replaced.LOADED)
        try:
            self._disk.rename(backup, path)
        except OSError as error:
            self._server.log.warning(f"Cannot rename {backup} to {path.name}: {error}. Move it to a safe place")
        else:
            self._written(path)

    def keep_slots(self, slots: bytes) -> None:
        rest = self._chunks(slots)
        encoded = _first_chunks(rest)
        if sum(map(len, encoded)) > _AT_ONCE_BYTES or not self._write_slots(encoded):
            self._waiting.append((encoded, rest))
            self._has_work.set()

    def write_before_exit(self) -> None:
        while self._waiting and self._server.config.replica_replaced_files > 0:
            encoded, rest = self._waiting.pop(0)
            self._write_slots([*encoded, *rest])

    def _write_slots(self, chunks: list[bytes]) -> bool:
        """Write a file while all other tasks wait. Return whether that has succeeded."""
        path = self._new_path(Replaced.SLOTS)
        try:
            self._disk.replace_file(path, chunks)
        except OSError as error:
            self._failed(path, error)
            return False
        self._written(path)
        return True

    async def _finish(self, encoded: list[bytes], rest: Generator[bytes]) -> None:
        """The keys are deleted already, so the chunks stay in memory until the disk has them."""
        for chunk in rest:
            encoded.append(chunk)
            await self._host.sleep(0)
        retry_s = _RETRY_FIRST_S
        while self._server.config.replica_replaced_files > 0:
            path = self._new_path(Replaced.SLOTS)
            try:
                await write_in_steps(self._host, path, encoded)
            except OSError as error:
                self._failed(path, error)
            else:
                self._written(path)
                return
            await self._host.sleep(retry_s)
            retry_s = min(2 * retry_s, _RETRY_MAX_S)
        self._server.replication.set_aside_error = ""

    def _chunks(self, slots: bytes = b"", write_bytes: int = -1) -> Generator[bytes]:
        """Yield a snapshot of the moment of its first chunk.

        It names no history. So a node that starts with it does not take later data from a replica again.
        """
        server = self._server
        memory_bytes = server.drivers.process.memory_info()["used_memory"]
        fields = snapshot_aux_fields(server.replication, -1, int(server.keyspace.now_ms), memory_bytes)
        fields = [field for field in fields if not field[0].startswith(b"repl-")]
        if write_bytes >= 0:
            fields.insert(0, (_LOST_FIELD, b"%d B" % write_bytes))
        fields += [] if slots else server.search.aux_fields()
        options = WriterOptions(server.config.rdbchecksum, server.config.rdbcompression, slots=slots)
        libraries = [] if slots else server.scripts.libraries.codes()
        writer = RdbWriter(server.keyspace, fields, server.encoding_limits, options, libraries)
        with contextlib.closing(writer):
            yield from writer.chunks()

    def _prefix(self) -> str:
        """Nodes with different ports can share a directory."""
        return f"replaced-{self._server.config.port or self._server.config.tls_port}-"

    def _new_path(self, kind: Replaced) -> Path:
        now_us = self._host.unix_us()
        while True:
            moment = datetime.fromtimestamp(now_us / US_PER_S, UTC).strftime("%Y%m%d-%H%M%S-%f")
            path = self._disk.absolute(f"{self._prefix()}{moment}{kind.value}")
            if path not in self._paths:
                return path
            now_us += 1

    def _failed(self, path: Path, error: OSError) -> None:
        # The file is there if only the fsync of its directory has failed.
        self._disk.delete_in_background(path)
        self._server.replication.set_aside_error = info_text(error.strerror or str(error))
        self._server.log.warning(
            f"{_EVENTS[kind_of(path.name)]}. It cannot keep its old data in {path}: {error}. Repair or free the disk, "
            "or give these data up with CONFIG SET replica-replaced-files 0"
        )

    def _written(self, path: Path) -> None:
        server = self._server
        server.replication.set_aside_error = ""
        event, surplus = _EVENTS[kind_of(path.name)], self._surplus(path)
        if path in surplus:
            server.log.warning(
                f"{event}. Its old data is not kept, because replica-replaced-files permits no more files, and the "
                "others have more at stake. Restore and delete them, or raise the limit"
            )
        else:
            server.log.warning(f"{event}. Its old data is kept in {path.name}, which `trivet restore` reads")
        for each in surplus:
            server.log.warning(f"Deleting {each.name}, because replica-replaced-files permits no more files")
            self._disk.delete_in_background(each)
        self._list()

    def _surplus(self, new: Path) -> list[Path]:
        """Return the files to delete now that `new` is there. None of them is worth more than `new`."""
        limit = self._server.config.replica_replaced_files
        found = self._find(f"{self._prefix()}*.rdb")
        others = sorted(each for each in found if each.name != new.name and kind_of(each.name) is not Replaced.SLOTS)
        if kind_of(new.name) is Replaced.SLOTS or not 0 < limit <= len(others):
            return []
        worth = {each: self._worth(each) for each in (*others, new)}
        stake = worth[new][0]
        comparable = [each for each in others if {worth[each][0], stake} != {_Stake.WRITES, _Stake.UNMEASURED}]
        lesser = sorted((each for each in comparable if worth[each] <= worth[new]), key=worth.__getitem__)
        if lesser:
            return lesser[: len(others) + 1 - limit]
        # An operator has just brought a backup here, and must find it.
        may_exceed = stake is _Stake.BACKUP or not comparable or len(comparable) < len(others) == limit
        return [] if may_exceed else [new]

    def _worth(self, path: Path) -> tuple[_Stake, int]:
        """Return what a file has, and the bytes by which it ranks among such files."""
        kind = kind_of(path.name)
        if kind is Replaced.UNACKNOWLEDGED:
            return _Stake.UNACKNOWLEDGED, 0
        if kind is Replaced.MOVED:
            return _Stake.MOVED, 0
        try:
            with self._disk.open(path, "rb") as file:
                found = _LOST_PATTERN.search(file.read(_HEAD_BYTES))
            lost_bytes = int(found[1]) if found else self._disk.size(path)
        except OSError:
            # A file that cannot be judged now may be the best one.
            return _Stake.UNMEASURED, sys.maxsize
        if kind is Replaced.LOADED:
            return _Stake.BACKUP if lost_bytes else _Stake.OUTDATED, 0
        return _Stake.WRITES if found else _Stake.UNMEASURED, lost_bytes

    def _list(self) -> None:
        """The files of shell/foreign_keys.py need an operator's attention in the same way."""
        self._paths = self._find(f"foreign-{self._server.config.port}-*.rdb") + self._find(f"{self._prefix()}*.rdb")

    def _find(self, pattern: str) -> list[Path]:
        try:
            names = fnmatch.filter(self._disk.names(self._disk.absolute(".")), pattern)
        except OSError:
            return []
        # Only an operator gives a file a name that INFO cannot show.
        return [self._disk.absolute(name) for name in names if name == info_text(name) and " " not in name]


def _first_chunks(chunks: Generator[bytes]) -> list[bytes]:
    """Take chunks until they exceed _AT_ONCE_BYTES.

    Slots are just changing their owner. A report of progress would handle messages of the cluster bus in the middle of
    that change, for example between the check of a claim and the claim.
    """
    listener, PROGRESS.listener = PROGRESS.listener, None
    taken: list[bytes] = []
    try:
        for chunk in chunks:
            taken.append(chunk)
            if sum(map(len, taken)) > _AT_ONCE_BYTES:
                break
    finally:
        PROGRESS.listener = listener
    return taken
