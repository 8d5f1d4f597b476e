"""The files of the append-only file: loading at the start, writing, syncing, and the switch to new files.

A rewrite first opens a new file for commands, and then writes the new base file beside the clients. At its end, the
manifest names the new files, and the old ones are deleted, unless aof_history.py keeps them. The manifest is replaced
as a whole, so that a restart always finds complete files. (Redis 7.0: aof.c.)
"""

import contextlib
import errno
import fnmatch
import glob
import math
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final

import attrs

from trivet_node.persistence.aof import WAITS_FOR_BASE, time_annotation
from trivet_node.persistence.aof_history import LoadedTimes
from trivet_node.persistence.aof_manifest import DAMAGED, EDITED, Manifest, ManifestError, decode_manifest
from trivet_node.persistence.aof_writer import AofWriter
from trivet_node.server.drivers import AofControl
from trivet_node.server.persistence import aof
from trivet_node.server.persistence.aof_loading import AofError
from trivet_node.server.shutdown_state import FINISHED
from trivet_node.server.state import Server
from trivet_node.server.synchronous.machine.identity import SavedState, Start
from trivet_node.shell.aof_checksums import Checksums, file_checksum, snapshot_checksum
from trivet_node.shell.aof_history import HistoryFiles
from trivet_node.shell.aof_loading import FileLoading, Repair
from trivet_node.shell.disk_worker import DiskWorker, Work
from trivet_node.shell.large_files import overwrite_in_steps, write_in_steps
from trivet_node.shell.reactor import Reactor
from trivet_node.shell.saving import KeyspaceSaver, KeyspaceWriter, Saving, delay_s
from trivet_wire.host.disk import TEMPORARY_PREFIX, temporary_path
from trivet_wire.host.host import Host
from trivet_wire.host.tasks import Nursery
from trivet_wire.record.messages import member_nodes

_COPY_BYTES: Final = 1024 * 1024
_WRITEBACK_STEP_BYTES: Final = 4 * 1024 * 1024
_SHORT_CHUNK_BYTES: Final = 8 * 1024
# Keys or commands that are loaded before clients are served again.
_COUNT_PER_STEP: Final = 1000
_SLOW_COUNT_PER_STEP: Final = 10
# The beginning of log lines.
_NAME: Final = "Background AOF rewrite"


class AofFiles(AofControl):
    """The files in the folder appenddirname. Children can start only while run() runs."""

    def __init__(self, host: Host, server: Server, reactor: Reactor, saver: KeyspaceSaver) -> None:
        self._host = host
        self._disk = host.disk
        self._server = server
        self._reactor = reactor
        self._saver = saver
        # See FileLoading. An operator's edit ends that.
        self.continues_empty_start = False
        self._checksums = Checksums()
        # The folder stays the same if `dir` changes later.
        self._directory = Path()
        self._manifest = Manifest("")
        self._generations = HistoryFiles(host, server, self._directory, "")
        self._loaded_times = LoadedTimes()
        # The file for commands, its name and its size. None: it is not open.
        self._file: BinaryIO | None = None
        self._file_name = ""
        self._size = 0
        # A failed write has left a part of its data behind that size.
        self._is_torn = False
        # One syncs the file for commands. The other changes the manifest and the set of files.
        self._syncer = DiskWorker(host, reactor)
        self._organizer = DiskWorker(host, reactor)
        self._rewrite: Saving | None = None
        self._switched = host.event()
        self._nursery: Nursery | None = None

    async def run(self) -> None:
        """Wait for child processes until cancelled."""
        try:
            async with self._host.open_nursery() as self._nursery:
                await self._host.sleep(math.inf)
        finally:
            self._nursery = None
            if self._server.shutdown.state == FINISHED:
                self._record_ending()

    async def load(self, start: Start) -> Start:
        """Load all files, if there are any, and add what they show to `start`. Raises AofError and OSError."""
        self._open_folder()
        self._take_over_old_file()
        if not self._manifest.files():
            return start
        await self._store_unsynced()
        delay = self._server.config.key_load_delay
        count = _SLOW_COUNT_PER_STEP if delay else _COUNT_PER_STEP
        server = self._server
        loading = FileLoading(self._host, server, self._directory, self._manifest, self._permitted_repair(start.saved))
        for _ in loading.steps(count):
            await self._host.sleep(delay_s(delay, count))
        self._manifest, self._checksums, self._loaded_times = loading.manifest, loading.checksums, loading.times
        change = loading.manifest.change
        was_edited, was_repaired = change == EDITED, change not in (EDITED, b"")
        server.replication.is_damaged = change == DAMAGED
        self.continues_empty_start = loading.continues_empty_start and not was_edited
        loading.times.is_changed |= was_edited or was_repaired
        if was_edited:
            result = "This replica copies its primary" if server.role.is_replica else "Replicas copy these data"
            server.log.warning(f"The append-only file was edited, so its offset does not count. {result} anew.")
        start = attrs.evolve(start, has_files=True, point=loading.point, was_torn=loading.was_torn)
        return attrs.evolve(start, was_edited=was_edited, was_repaired=was_repaired)

    async def _store_unsynced(self) -> None:
        """Write all commands to disk again that no clean stop has covered. Raises AofError.

        An fsync of the last process may have failed. Its bytes are then only in the cache, and no later fsync writes
        them, so a power failure would leave a hole before all later writes. This comes before the loading, so that
        whatever is loaded is on disk.
        """
        increments, ending = self._manifest.increments, self._manifest.ending
        covered_bytes = 0 if ending is None else ending.size_bytes
        for each in increments if ending is None else increments[-1:]:
            if self._size_of(each.name) > covered_bytes:
                self._server.log.notice(f"Writing {each.name} to disk again, because the last stop was not clean")
                await self._store_again(self._directory / each.name, covered_bytes)

    async def _store_again(self, path: Path, start: int) -> None:
        while True:
            try:
                await overwrite_in_steps(self._host, path, start)
                # The failed fsync can have been that of the directory.
                self._disk.sync_directory(self._directory)
                return
            except OSError as error:
                # On some file systems, overwriting needs new blocks.
                if not self._has_made_room(error):
                    reason = f"Cannot write {path.name} to disk: {error.strerror}"
                    raise AofError(f"{reason}. Correct that, and start the node again.") from error

    def _has_made_room(self, error: OSError) -> bool:
        """If the disk is full, try to delete some of the history."""
        return error.errno in (errno.ENOSPC, errno.EDQUOT) and self._generations.make_room()

    def _permitted_repair(self, saved: SavedState) -> Repair:
        """A node cuts off damage by itself only if another node can have the rest."""
        server, cluster = self._server, self._server.cluster
        # The only member can start as a replica, if `replicaof` is on its command line.
        if not server.config.aof_load_truncated or member_nodes(saved.record) == {saved.node_id}:
            return Repair.NONE
        if server.role.is_replica or member_nodes(saved.record):
            return Repair.ALL
        has_no_replica = cluster is not None and not cluster.state.replicas_of(cluster.state.myself)
        return Repair.NONE if has_no_replica or not server.config.replica_recovery_wait else Repair.TO_POINT

    def finish_start(self, start: Start) -> None:
        """Remove the manifest's comments, which have served their purpose, and resume the history. Raises OSError."""
        aof.record_point(self._server)
        manifest = self._manifest.copy()
        manifest.change = DAMAGED if self._server.replication.is_damaged else b""
        if manifest.encode() != self._manifest.encode():
            try:
                self._save(manifest)
            except OSError:
                # An ending that was true stays true while the file grows, so a full disk need not fail the start.
                if start.was_edited or start.was_repaired:
                    raise
        self._generations.resume(self._loaded_times)
        aof.record_alive(self._server)

    def forget_damage(self) -> None:
        self._organizer.finish()
        manifest = self._manifest.copy()
        manifest.change = b""
        self._save(manifest)

    def reload(self) -> bool:
        try:
            if self._file is None and self._disk.is_directory(Path(self._server.config.appenddirname)):
                self._open_folder()
            if not self._manifest.files():
                raise AofError("There is no append-only file to load")
            for _ in FileLoading(self._host, self._server, self._directory, self._manifest).steps(_COUNT_PER_STEP):
                pass
        except (AofError, OSError) as error:
            self._server.log.warning(str(error))
            return False
        return True

    async def open(self, snapshot: Path) -> None:
        """Open the last file for commands. Without any files, write the loaded data as the base. Raises OSError.

        `snapshot` is the path of the node's snapshots.
        """
        self._server.aof.history.is_starting = True
        # With `appendfilename temp-a.aof`, the names of the finished files have that beginning too.
        names = [name for name in self._disk.names(self._directory) if not name.startswith(f"{self._manifest.name}.")]
        unfinished = [name for name in names if name.startswith(TEMPORARY_PREFIX)]
        self._disk.delete_in_background(*[self._directory / name for name in unfinished])
        if self._manifest.base is not None:
            await self._separate(self._directory / self._manifest.base.name, snapshot)
        if not self._manifest.files():
            await self._create_base()
        manifest = self._manifest.copy()
        if not manifest.increments:
            self._open_increment(manifest.add_increment(), is_new=True)
            self._save(manifest)
        else:
            self._open_increment(manifest.increments[-1].name, is_new=False)
        base_bytes = self._size_of(manifest.base.name) if manifest.base is not None else 0
        aof.started(self._server, self._total_bytes(), base_bytes)
        self.delete_history()

    def write(self, chunks: list[bytes]) -> None:
        server = self._server
        size = sum(map(len, chunks))
        # Each chunk costs a system call. But to join long ones would cost more, in page faults.
        if size < _COPY_BYTES + len(chunks) * _SHORT_CHUNK_BYTES:
            chunks = [b"".join(chunks)]
        lines, checksum = self._checksums.lines_after(chunks)
        while True:
            try:
                if self._is_torn:
                    self._remove_torn_write()
                self._disk.write_all(self._open_file(), [chunks[0] + lines] if size < _COPY_BYTES else [*chunks, lines])
                break
            except OSError as error:
                self._is_torn = True
                with contextlib.suppress(OSError):
                    self._remove_torn_write()
                if not self._has_made_room(error):
                    raise
        steps = self._size // _WRITEBACK_STEP_BYTES
        self._size += size + len(lines)
        if self._size // _WRITEBACK_STEP_BYTES > steps:
            # Clients wait for the sync before each rewrite. Otherwise it could have hundreds of megabytes to write.
            self._disk.begin_writeback(self._open_file(), self._size - self._size % _WRITEBACK_STEP_BYTES)
        self._checksums.written(checksum)
        server.aof.count_annotations(len(lines))

    def start_sync(self) -> None:
        sync = partial(self._disk.sync, self._open_file(), only_data=True)
        self._syncer.start_call(sync, lambda error: aof.sync_ended(self._server, _reason(error)))

    def finish_sync(self) -> None:
        if self._syncer.is_busy():
            self._syncer.finish()
        else:
            self._organizer.finish()

    def finish_rewrite(self) -> None:
        self._organizer.finish()

    def switch_file(self) -> None:
        self._organizer.start(self._switching())

    def give_up(self) -> None:
        self._reactor.close_clients()
        raise SystemExit(1)

    def start_rewrite(self) -> bool:
        server = self._server
        if self._nursery is None or self._rewrite is not None:
            return False
        if self._file is None:
            try:
                self._open_folder()
            except AofError as error:
                raise OSError(str(error)) from None
        else:
            server.aof.history.file_closed()
        if server.aof.state == WAITS_FOR_BASE:
            self._open_increment(self._waiting_name(), is_new=True)
        name = self._manifest.next_base_name(self._base_extension())
        # If this node is killed, the child may still end later. Then it must not replace a base file of the next node.
        path = self._directory / f"{TEMPORARY_PREFIX}{server.run_id[:8]}-{server.aof.rewrites.number}.{name}"
        config = server.config
        self._rewrite = self._saver.start(
            self._new_writer(in_frames=True),
            _NAME,
            config.aof_rewrite_cpulist,
            path=path,
            syncs=config.aof_rewrite_incremental_fsync,
        )
        if self._rewrite is None:
            return False
        self._nursery.start_soon(self._finish_rewrite, self._rewrite, path, name)
        return True

    def stop_rewrite(self) -> None:
        if self._rewrite is not None:
            self._server.log.notice(f"Killing running AOF rewrite child: {self._rewrite.child.pid}")
            self._rewrite.child.kill()
            self._rewrite = None

    def close(self) -> None:
        if self._file is None:
            return
        self._syncer.finish()
        file, self._file = self._file, None
        self._server.aof.history.file_closed()
        waiting = self._directory / self._waiting_name()
        with self._disk.freed_in_background(file):
            file.close()
            if self._disk.is_file(waiting):
                self._server.log.notice(f"Removing the temp incr aof file {waiting.name}")
                self._disk.delete_if_possible(waiting)

    def replace_files(self, snapshot: str) -> None:
        if not self._manifest.name:
            raise OSError("the folder is not open yet")
        manifest = self._manifest.copy()
        name = manifest.next_base_name("rdb")
        self._disk.rename(Path(snapshot), self._directory / name)
        self._checksums.earlier[name] = snapshot_checksum(self._disk, self._directory / name)
        self._organizer.run(self._creating_manifest(name))
        self._open_increment(manifest.add_increment(), is_new=True)
        self._organizer.run(self._saving_with_base(manifest, name, kept_increments=1))
        aof.started(self._server, self._total_bytes(), self._size_of(name))
        self.delete_history()

    def limit_generations(self) -> None:
        self._generations.limit()

    def write_alive(self) -> None:
        for file in self._manifest.increments:
            if file.name == self._file_name:
                self._generations.write_alive(file.number, self._size)

    def delete_history(self) -> None:
        self._generations.limit()
        self._organizer.run(self._deleting_history())

    def _deleting_history(self) -> Work:
        history = self._manifest.history
        if not history or self._server.config.aof_disable_auto_gc:
            return
        manifest = self._manifest.copy()
        manifest.history = []
        # The sync of the manifest would wait while the kernel frees the files.
        with self._disk.freed_in_background(*[self._directory / file.name for file in history]):
            for file in history:
                self._server.log.notice(f"Removing the history file {file.name}")
                self._disk.delete_if_possible(self._directory / file.name)
                self._checksums.earlier.pop(file.name, None)
            try:
                yield from self._saving(manifest)
            except OSError as error:
                # The next start tries again.
                self._server.log.warning(f"Can't write the AOF manifest: {error.strerror}")

    def _open_folder(self) -> None:
        """Create the folder if it is missing, and read its manifest. Raises OSError and AofError."""
        config = self._server.config
        directory = self._disk.absolute(config.appenddirname)
        if not self._disk.is_directory(directory):
            self._disk.make_directory(directory)
            self._disk.sync_directory(directory.parent)
        path = directory / f"{config.appendfilename}.manifest"
        if directory != self._directory and self._disk.claim_shared(path):
            raise AofError(f"Another node uses the append-only file {path}. Set another dir or appenddirname.")
        self._directory = directory
        self._generations = HistoryFiles(self._host, self._server, directory, config.appendfilename)
        self._server.aof.history.generations = []
        self._manifest = Manifest(config.appendfilename)
        if self._disk.is_file(path):
            try:
                self._manifest = decode_manifest(config.appendfilename, self._disk.read(path))
            except ManifestError as error:
                raise AofError(f"The AOF manifest {path} cannot be used: {error}") from None
        elif orphans := fnmatch.filter(self._disk.names(directory), f"{glob.escape(config.appendfilename)}.*.incr.aof"):
            raise AofError(
                f"The AOF manifest {path} is missing, but {orphans[0]} is there. Restore the manifest, or move "
                "the files away to start without them."
            )
        self._generations.find(self._manifest)

    def _take_over_old_file(self) -> None:
        """Move the single file of Redis before 7.0 into the folder, as its base. Raises OSError.

        A crash can have interrupted that: then the manifest names the file already. (Redis: aofUpgradePrepare.)
        """
        name = self._manifest.name
        old, new = Path(name), self._directory / name
        names = [file.name for file in self._manifest.files()]
        if not self._disk.is_file(old) or not (not names or (names == [name] and not self._disk.is_file(new))):
            return
        manifest = Manifest(name)
        manifest.adopt_old_file()
        self._save(manifest)
        self._disk.rename(old, new)
        self._disk.sync_directory(self._directory)
        self._server.log.notice(f"Moved the old append-only file {name} into the folder {self._directory.name}")

    def _base_extension(self) -> str:
        return "rdb" if self._server.config.aof_use_rdb_preamble else "aof"

    def _new_writer(self, *, in_frames: bool, is_empty_start: bool = False) -> KeyspaceWriter:
        """Return a writer for a new base file."""
        server = self._server
        if server.config.aof_use_rdb_preamble:
            return self._saver.new_writer(is_aof_base=True, in_frames=in_frames, is_empty_start=is_empty_start)
        annotation = time_annotation(int(server.keyspace.now_ms)) if server.config.aof_timestamp_enabled else b""
        pings = [record.encoded for record in server.sessions.records()] + server.scripts.shared.changes()
        pings += server.search.catalog.changes() + server.replication.shared_events.changes()
        return AofWriter(server.keyspace, server.scripts.libraries.codes(), annotation, pings)

    async def _separate(self, base: Path, snapshot: Path) -> None:
        """Replace a base that is a hard link to the snapshot by a copy: other programs overwrite snapshots in place.

        Earlier versions made such links.
        """
        try:
            if self._disk.is_same(base, snapshot):
                with self._disk.open(base, "rb") as file:
                    await write_in_steps(self._host, base, iter(lambda: file.read(_COPY_BYTES), b""))
        except OSError as error:
            self._server.log.warning(
                f"Can't separate {base.name} from {snapshot}: {error.strerror}. Rewriting the AOF."
            )
            self._server.aof.request_rewrite()

    async def _create_base(self) -> None:
        name = self._manifest.next_base_name(self._base_extension())
        is_empty = self._server.keyspace.size() == 0
        with contextlib.closing(self._new_writer(in_frames=False, is_empty_start=is_empty)) as writer:
            await write_in_steps(self._host, self._directory / name, writer.chunks())
        self._checksums.earlier[name] = await self._checksum_of(self._directory / name)
        self._organizer.run(self._creating_manifest(name))
        self._server.log.notice(f"Creating AOF base file {name} on server start")

    async def _checksum_of(self, path: Path) -> int:
        steps = file_checksum(self._disk, path)
        try:
            while True:
                next(steps)
                await self._host.sleep(0)
        except StopIteration as end:
            return int(end.value)

    def _record_ending(self) -> None:
        """Write into the manifest how the files end, so that the next start notices if someone cuts the end away."""
        # After a rewrite that could not start, the manifest can name a later file than the open one.
        is_last = [file.name for file in self._manifest.increments[-1:]] == [self._file_name]
        if is_last and self._server.aof.has_everything(True):
            manifest = self._manifest.copy()
            manifest.ending = self._checksums.ending(self._size)
            with contextlib.suppress(OSError):
                self._save(manifest)

    def _creating_manifest(self, base: str) -> Work:
        """Write a manifest with only a base, unless there is one. _open_folder() refuses commands without it."""
        if not self._manifest.files():
            manifest = self._manifest.copy()
            manifest.replace_base(base, kept_increments=0)
            yield partial(self._disk.sync_directory, self._directory)
            yield from self._saving(manifest)

    def _open_increment(self, name: str, *, is_new: bool) -> None:
        """Open a file for commands in place of the present one."""
        file = self._disk.open(self._directory / name, "ab")
        if is_new and self._disk.size(file) != 0:
            file.truncate(0)
        if self._file is not None:
            # The file was synced before, so this error tells nothing new.
            with contextlib.suppress(OSError):
                self._file.close()
        self._file, self._file_name = file, name
        self._size = self._disk.size(file)
        if self._size == 0:
            self._checksums.last = 0
        self._summarize_earlier_files()
        self._is_torn = False

    def _summarize_earlier_files(self) -> None:
        """Call this when the manifest or the file for commands has changed."""
        names = [file.name for file in self._manifest.files()]
        if self._file_name in names:
            self._checksums.summarize(self._manifest.base_number(), names[: names.index(self._file_name)])
        else:
            self._checksums.forget_summary()

    def _switching(self) -> Work:
        """Open the next file for commands, and name it in the manifest. After an error the old one stays."""
        manifest = self._manifest.copy()
        name = manifest.add_increment()
        failure = ""
        try:
            # Create the file before the manifest names it.
            self._disk.open(self._directory / name, "wb").close()
            yield from self._saving(manifest)
            self._checksums.earlier[self._file_name] = self._checksums.last
            self._open_increment(name, is_new=False)
        except OSError as error:
            failure = _reason(error)
        aof.file_switched(self._server, failure)
        self._switched.set()

    def _waiting_name(self) -> str:
        """Return the name of the file for commands until the first base is complete. The manifest does not name it."""
        return f"{TEMPORARY_PREFIX}{self._manifest.name}.incr"

    async def _finish_rewrite(self, rewrite: Saving, path: Path, name: str) -> None:
        try:
            succeeded = await self._saver.wait(rewrite, _NAME)
        finally:
            self._disk.delete_in_background(temporary_path(path, rewrite.child.pid))
        checksum = 0
        if succeeded:
            try:
                checksum = await self._checksum_of(path)
            except OSError as error:
                self._server.log.warning(f"Can't read the new AOF base file {name}: {error.strerror}")
                succeeded = False
        if self._rewrite is rewrite and self._server.aof.is_switching:
            self._switched = self._host.event()
            await self._switched.wait()
        if self._rewrite is not rewrite:
            # stop_rewrite() has killed it.
            self._disk.delete_in_background(path)
            return
        self._rewrite = None
        self._organizer.start(self._ending_rewrite(rewrite, path, name, checksum if succeeded else None))
        self._reactor.flush_pending()

    def _ending_rewrite(self, rewrite: Saving, path: Path, name: str, checksum: int | None) -> Work:
        """`checksum` is that of the new base file, or None if the child has failed."""
        succeeded = False
        if checksum is not None:
            self._checksums.earlier[name] = checksum
            try:
                yield from self._using_base(path, name)
            except OSError as error:
                self._server.log.warning(f"Can't use the new AOF base file {name}: {error.strerror}")
            else:
                succeeded = True
                yield from self._deleting_history()
                self._server.log.notice("Background AOF rewrite finished successfully")
        self._disk.delete_in_background(path)
        aof.rewrite_ended(self._server, succeeded, self._total_bytes(), rewrite.copied_bytes)
        self._generations.limit()

    def _using_base(self, path: Path, name: str) -> Work:
        """Replace the files before the rewrite by the new base file `path`, which gets its final name.

        Raises OSError; the manifest still names complete files then.
        """
        with self._disk.freed_in_background(self._directory / name):
            self._disk.rename(path, self._directory / name)
        manifest = self._manifest.copy()
        if self._server.aof.state == WAITS_FOR_BASE:
            yield from self._creating_manifest(name)
            self._file_name = manifest.add_increment()
            self._disk.rename(self._directory / self._waiting_name(), self._directory / self._file_name)
        yield from self._saving_with_base(manifest, name, kept_increments=0 if self._file is None else 1)

    def _saving_with_base(self, manifest: Manifest, name: str, *, kept_increments: int) -> Work:
        """Save the manifest with a new base. The history keeps the replaced files, or delete_history() gets them."""
        # The manifest must not name a file before it is there.
        yield partial(self._disk.sync_directory, self._directory)
        replaced = manifest.copy()
        del replaced.increments[len(replaced.increments) - kept_increments :]
        manifest.replace_base(name, kept_increments)
        if (yield from self._generations.keeping(replaced)):
            manifest.history = replaced.history
        yield from self._saving(manifest)
        # Only now can no restart need the replaced files, so that the limits of the history may delete them.
        self._server.aof.history.from_ms = 0
        self._generations.find(manifest)
        for file in replaced.files():
            self._checksums.earlier.pop(file.name, None)

    def _open_file(self) -> BinaryIO:
        """Return the file for commands. Raises OSError if none is open."""
        if self._file is None:
            raise OSError(errno.EBADF, "Bad file descriptor")
        return self._file

    def _remove_torn_write(self) -> None:
        self._open_file().truncate(self._size)
        self._is_torn = False

    def _save(self, manifest: Manifest) -> None:
        self._organizer.run(self._saving(manifest))

    def _saving(self, manifest: Manifest) -> Work:
        """Write the manifest to disk and use it from now on. Raises OSError."""
        path, disk = self._directory / f"{manifest.name}.manifest", self._disk
        yield partial(disk.replace_file, path, [manifest.encode()], durably=False, before_rename=disk.sync)
        # A restart can find the new manifest even if the next step fails. So its names must not be used again.
        self._manifest = manifest
        self._summarize_earlier_files()
        yield partial(disk.sync_directory, self._directory)

    def _size_of(self, name: str) -> int:
        try:
            return self._disk.size(self._directory / name)
        except OSError:
            return 0

    def _total_bytes(self) -> int:
        return sum(self._size_of(file.name) for file in self._manifest.files())


def _reason(error: OSError | None) -> str:
    return "" if error is None else error.strerror or str(error)
