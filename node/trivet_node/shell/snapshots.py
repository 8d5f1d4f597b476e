"""Snapshots of the running node: SAVE and BGSAVE. Those for replicas are in replica_snapshots.py.

A background save and a snapshot for replicas can be written at the same time.
"""

import math
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import BinaryIO, Final

from trivet_node.metrics import latency
from trivet_node.server.drivers import SnapshotControl
from trivet_node.server.persistence.snapshots import background_save_ended
from trivet_node.server.shutdown_state import FINISHED
from trivet_node.server.state import Server
from trivet_node.shell import backups
from trivet_node.shell.disk_worker import DiskWorker
from trivet_node.shell.newer_file import NewerFile
from trivet_node.shell.reactor import Reactor
from trivet_node.shell.replica_snapshots import ReplicaSnapshots
from trivet_node.shell.saving import BACKGROUND_SAVING, SYNC_EVERY_BYTES, KeyspaceSaver, Saving
from trivet_node.shell.tls import NodeTls
from trivet_wire.host.disk import temporary_path
from trivet_wire.host.host import Host
from trivet_wire.host.tasks import Nursery

_REPORT_EVERY_S: Final = 5.0
_EXTEND_TIMEOUT: Final = "EXTEND_TIMEOUT_USEC=120000000"


class Snapshots(SnapshotControl):
    """Writes snapshots of the keyspace. Child processes can start only while run() runs."""

    def __init__(self, host: Host, server: Server, reactor: Reactor, saver: KeyspaceSaver, tls: NodeTls) -> None:
        self._host = host
        self._disk = host.disk
        self.server = server
        self.reactor = reactor
        self._saver = saver
        self._for_replicas = ReplicaSnapshots(host, server, reactor, saver, tls)
        self.newer_file = NewerFile(host, server, DiskWorker(host, reactor))
        # Whether the latest save() has succeeded.
        self._has_saved = False
        self._background_save: Saving | None = None
        self._nursery: Nursery | None = None

    async def run(self) -> None:
        """Wait for child processes until cancelled, then kill them."""
        try:
            async with self._host.open_nursery() as self._nursery:
                await self._host.sleep(math.inf)
        finally:
            if self.server.shutdown.state == FINISHED:
                backups.remember_snapshot(self._disk, self.server, self.path())
                if self._has_saved and self.server.shutdown.saves(bool(self.server.config.save)):
                    self.newer_file.stopped_with_snapshot()

    def follow_aof(self) -> None:
        self.newer_file.follow_state()

    def path(self) -> Path:
        return Path(self.server.config.dbfilename)

    def open(self) -> BinaryIO:
        return self._disk.open(self.path(), "rb")

    def save(self) -> bool:
        self._has_saved = False
        self.newer_file.save_begins()
        backups.forget_snapshot(self._disk, self.path())
        try:
            sync_every_bytes = SYNC_EVERY_BYTES if self.server.config.rdb_save_incremental_fsync else 0
            with (
                closing(self._saver.new_writer(in_frames=False)) as writer,
                self._disk.freed_in_background(self.path()),
            ):
                self._disk.replace_file(self.path(), self._reported(writer.chunks()), sync_every_bytes=sync_every_bytes)
        except OSError as error:
            self.server.log.warning(f"Error trying to save the DB: {error.strerror}")
            return False
        finally:
            backups.remember_while_running(self._disk, self.server, self.path())
        self.newer_file.saved()
        self._has_saved = True
        self.server.log.notice("DB saved on disk")
        return True

    def _reported(self, chunks: Iterator[bytes]) -> Iterator[bytes]:
        """Yield the chunks, and report the progress. Otherwise systemd would kill the node during a long final save."""
        size_bytes, reported_s = 0, self._host.monotonic_s()
        for chunk in chunks:
            yield chunk
            size_bytes += len(chunk)
            if (now_s := self._host.monotonic_s()) - reported_s >= _REPORT_EVERY_S:
                reported_s = now_s
                self.server.log.notice(f"Saving the snapshot: {size_bytes >> 20} MB written")
                self.server.drivers.process.notify_supervisor(_EXTEND_TIMEOUT)

    def start_background_save(self) -> bool:
        if self._nursery is None or self._background_save is not None:
            return False
        self.newer_file.save_begins()
        path = self.path()
        backups.forget_snapshot(self._disk, path)
        config = self.server.config
        self._background_save = self._saver.start(
            self._saver.new_writer(),
            BACKGROUND_SAVING,
            config.bgsave_cpulist,
            path=path,
            syncs=config.rdb_save_incremental_fsync,
        )
        if self._background_save is None:
            return False
        self._nursery.start_soon(self._finish_background_save, self._background_save, path)
        return True

    def stop_background_save(self) -> None:
        if self._background_save is not None:
            self.server.log.warning("Stopping the background save. The previous snapshot stays.")
            self._background_save.child.kill()

    def start_replica_snapshot(self) -> bool:
        return self._nursery is not None and self._for_replicas.start(self._nursery)

    async def _finish_background_save(self, saving: Saving, path: Path) -> None:
        try:
            succeeded = await self._saver.wait(saving, BACKGROUND_SAVING)
        finally:
            self.server.snapshots.last_copied_bytes = saving.copied_bytes
            started_us = self.server.stopwatch.clock.now_us()
            self._disk.delete_in_background(temporary_path(path, saving.child.pid))
            self.server.stopwatch.record_event_since(latency.UNLINK, started_us)
        self._background_save = None
        backups.remember_while_running(self._disk, self.server, path)
        if succeeded:
            self.newer_file.saved()
        background_save_ended(self.server, succeeded)
        self.reactor.flush_pending()
