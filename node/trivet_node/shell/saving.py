"""Writes the whole keyspace to a file: for snapshots, for replicas and for the append-only file.

The node writes the keys of one moment in small steps, and serves its clients in between. A child process completes the
data and writes the file (snapshot_process.py). So neither a fork nor the disk stops the node.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Final, Protocol

from trivet_node.keyspace.snapshots import KeyspaceSnapshot
from trivet_node.metrics import latency
from trivet_node.persistence.aux_fields import EMPTY_START, snapshot_aux_fields
from trivet_node.persistence.rdb_sink import end_frame
from trivet_node.persistence.rdb_writer import RdbWriter, WriterOptions
from trivet_node.receipts.records import MARK
from trivet_node.scripting.shared import SCRIPTS_MARK
from trivet_node.server.state import Server
from trivet_node.shell import snapshot_process
from trivet_node.shell.background import BackgroundWork
from trivet_node.shell.process import NodeProcess
from trivet_wire.host.jobs import Job, JobFailed
from trivet_wire.units import US_PER_S

# The size after which a file is synced to the disk, so that the last sync is short. (Redis: REDIS_AUTOSYNC_BYTES.)
SYNC_EVERY_BYTES: Final = 4 * 1024 * 1024
# The beginning of log lines about a snapshot.
BACKGROUND_SAVING: Final = "Background saving"
# For so long the node writes keys before it serves clients again.
_STEP_S: Final = 0.003


class KeyspaceWriter(Protocol):
    """Writes the keys of one moment in some format."""

    keys_written: int
    snapshot: KeyspaceSnapshot

    def chunks(self) -> Iterator[bytes]:
        """Yield the file in chunks."""

    def frames(self) -> Iterator[list[bytes]]:
        """Yield the file as frames for the child process."""

    def close(self) -> None:
        """End the snapshot."""


class Saving:
    """A file that is being written."""

    def __init__(self, child: Job, writer: KeyspaceWriter, started_s: float) -> None:
        self.child = child
        self.writer = writer
        # The memory that the snapshot needs: the child, and the old values of keys that clients have changed.
        self.copied_bytes = 0
        self.started_s = started_s


class KeyspaceSaver:
    """Starts the writing of files and reports their progress. Log lines begin with `name`."""

    def __init__(self, process: NodeProcess, server: Server, background: BackgroundWork) -> None:
        self.background = background
        self._process = process
        self._host = process.host
        self._server = server

    def new_writer(
        self, *, is_aof_base: bool = False, in_frames: bool = True, is_empty_start: bool = False
    ) -> RdbWriter:
        """Return a writer for a snapshot of the present keyspace."""
        server = self._server
        aux_fields = snapshot_aux_fields(
            server.replication,
            server.propagation.selected,
            int(server.keyspace.now_ms),
            self._process.memory_info()["used_memory"],
            is_aof_base=is_aof_base,
        )
        if is_empty_start:
            aux_fields.append((EMPTY_START, b"1"))
        if len(server.sessions) != 0:
            aux_fields.append((MARK, server.sessions.encode()))
        if scripts := server.scripts.shared.encode():
            aux_fields.append((SCRIPTS_MARK, scripts))
        aux_fields += server.search.aux_fields() + server.replication.shared_events.aux_fields()
        config = server.config
        keeps_usage = config.maxmemory_policy.endswith(("-lru", "-lfu"))
        options = WriterOptions(config.rdbchecksum, config.rdbcompression, keeps_usage, in_frames)
        libraries = server.scripts.libraries.codes()
        writer = RdbWriter(server.keyspace, aux_fields, server.encoding_limits, options, libraries)
        writer.sink.short_back_lengths = config.rdb_short_back_lengths
        return writer

    def start(
        self,
        writer: KeyspaceWriter,
        name: str,
        cpulist: str,
        *,
        path: Path | None,
        output: BinaryIO | None = None,
        syncs: bool,
    ) -> Saving | None:
        """Start a child that replaces the file `path` or, without one, has the snapshot as its output.

        Return None if that failed. `syncs`: sync the file regularly, not only at its end.
        """
        server = self._server
        checksum = snapshot_process.NO_CHECKSUM
        if isinstance(writer, RdbWriter):
            checksum = snapshot_process.CRC64 if server.config.rdbchecksum else snapshot_process.ZERO
        target = snapshot_process.STANDARD_OUTPUT if path is None else str(path)
        clock = server.stopwatch.clock
        started_us = clock.now_us()
        try:
            child = self._host.start_job(
                snapshot_process.write_snapshot, [target, str(SYNC_EVERY_BYTES if syncs else 0), checksum], output
            )
        except OSError as error:
            writer.close()
            server.log.warning(f"{name} cannot start: {error.strerror}")
            return None
        duration_us = max(0, clock.now_us() - started_us)
        self._process.job_started(child.pid, cpulist)
        server.stats.count_fork(duration_us)
        server.stopwatch.record_event(latency.FORK, duration_us)
        server.snapshots.child.begin(writer.snapshot.size())
        server.log.notice(f"{name} started by pid {child.pid}")
        if path is not None:
            child.close_output()
        return Saving(child, writer, self._host.monotonic_s())

    async def wait(self, saving: Saving, name: str) -> bool:
        """Write the file, and wait for the end of the child. Return whether it succeeded."""
        server = self._server
        failure: JobFailed | None = None
        try:
            async with self._host.open_nursery() as nursery:
                nursery.start_soon(self._feed, saving, name)
                try:
                    await saving.child.wait()
                except JobFailed as error:
                    failure = error
                nursery.cancel_scope.cancel()
        finally:
            saving.writer.close()
            saving.child.close_input()
            server.snapshots.child.begin(0)
        if failure is None:
            duration_s = self._host.monotonic_s() - saving.started_s
            server.log.notice(
                f"{saving.writer.keys_written} keys written in {duration_s:.3f} seconds, with "
                f"{saving.copied_bytes >> 20} MB of additional memory"
            )
            server.log.notice(f"{name} terminated with success")
        elif failure.signal_number:
            server.log.warning(f"{name} terminated by signal {failure.signal_number}")
        else:
            server.log.warning(f"{name} error: {failure}")
        return failure is None

    async def _feed(self, saving: Saving, name: str) -> None:
        """Send the whole keyspace to the child."""
        try:
            await self._send_frames(saving)
            await saving.child.send(end_frame())
            saving.child.close_input()
        except BrokenPipeError:
            # The child has ended, and its exit status says why.
            pass
        except Exception:
            self._server.log.exception(f"{name} failed")
            saving.child.kill()

    async def _send_frames(self, saving: Saving) -> None:
        server = self._server
        writer = saving.writer
        delay = server.config.rdb_key_save_delay
        written = 0
        step_ends_s = self._host.monotonic_s() + _STEP_S
        for frames in writer.frames():
            if delay:
                await self._host.sleep(delay_s(delay, writer.keys_written - written))
                written = writer.keys_written
            for frame in frames:
                await saving.child.send(frame)
            self.background.advanced()
            if self._host.monotonic_s() >= step_ends_s:
                self._report(saving)
                await self._host.sleep(0)
                step_ends_s = self._host.monotonic_s() + _STEP_S
        self._report(saving)

    def _report(self, saving: Saving) -> None:
        """Record the progress for INFO."""
        saving.copied_bytes = saving.writer.snapshot.preserved_bytes() + saving.child.memory_bytes()
        now_ms = self._server.stopwatch.clock.monotonic_ms()
        self._server.snapshots.child.report(saving.writer.keys_written, saving.copied_bytes, now_ms)


def delay_s(setting: int, keys: int) -> float:
    """Return the seconds by which key-load-delay or rdb-key-save-delay slows down a number of keys."""
    return keys * (setting if setting >= 0 else -1 / setting) / US_PER_S
