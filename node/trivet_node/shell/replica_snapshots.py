"""The snapshots for full synchronizations.

With `repl-diskless-sync`, the child writes into a pipe, and the node sends the bytes to all waiting replicas while the
child writes. The slowest replica sets the pace. Otherwise the child writes a temporary file without a name, which is
then sent to each replica. (Redis: startBgsaveForReplication, rdbSaveToSlavesSockets.)
"""

from contextlib import suppress
from typing import BinaryIO, Final

from trivet_node.clients.client import CLOSE_NOW
from trivet_node.persistence.back_lengths import QUESTIONS, is_short_by_replies
from trivet_node.replication.history import new_replication_id
from trivet_node.replication.replicas import WAITS_FOR_SNAPSHOT, Replica
from trivet_node.server.replication import sync
from trivet_node.server.state import Server
from trivet_node.shell.reactor import Reactor
from trivet_node.shell.saving import BACKGROUND_SAVING, KeyspaceSaver, Saving
from trivet_node.shell.tls import NodeTls
from trivet_wire.host.host import Host
from trivet_wire.host.streams import Stream
from trivet_wire.host.tasks import Nursery, TooSlowError

_CHUNK_BYTES: Final = 256 * 1024
# The next chunk is read when a replica has fewer unsent bytes.
_UNSENT_MAX_BYTES: Final = 512 * 1024
_POLL_S: Final = 0.001
# If a snapshot cannot start, the next try is after this time.
_RETRY_S: Final = 1.0
_QUESTIONS_TIMEOUT_S: Final = 3.0
_REPLIES_MAX_BYTES: Final = 4096


class ReplicaSnapshots:
    """Writes snapshots and sends them to the replicas that wait, one snapshot after the other."""

    def __init__(self, host: Host, server: Server, reactor: Reactor, saver: KeyspaceSaver, tls: NodeTls) -> None:
        self._host = host
        self._server = server
        self._reactor = reactor
        self._saver = saver
        self._tls = tls
        self._is_writing = False
        self._next_try_s = 0.0

    def start(self, nursery: Nursery) -> bool:
        """Start a snapshot. Return False if one is written already, if it must wait, or if that failed."""
        if self._is_writing or self._host.monotonic_s() < self._next_try_s:
            return False
        for replica in self._server.replication.replicas.in_state(WAITS_FOR_SNAPSHOT):
            if replica.short_back_lengths is None:
                self._is_writing = True
                nursery.start_soon(self._ask_for_form, replica)
                return False
        try:
            started = (
                self._start_stream(nursery) if sync.can_stream_snapshot(self._server) else self._start_file(nursery)
            )
        except OSError as error:
            self._server.log.warning(f"Can't write a snapshot for replicas: {error.strerror}")
            started = False
        if started:
            self._is_writing = True
            sync.snapshot_started(self._server)
        else:
            self._next_try_s = self._host.monotonic_s() + _RETRY_S
        return started

    async def _ask_for_form(self, replica: Replica) -> None:
        """Ask a Redis 8 at its own port which form of streams it reads, because its handshake names no version."""
        host, source, replies = self._host, self._server.config.bind_source_addr, b""
        # Not the host that it announces: a client must not make this node connect to other machines.
        address = replica.client.host(), replica.listening_port
        context = self._tls.for_replica(replica.client)
        with suppress(OSError, TooSlowError), host.fail_after(_QUESTIONS_TIMEOUT_S):
            async with Stream(host, await host.connect(*address, context, source)) as stream:
                await stream.send_all(b"".join(QUESTIONS))
                while replies.count(b"\n") < len(QUESTIONS) and len(replies) < _REPLIES_MAX_BYTES:
                    if not (data := await stream.receive_some(_REPLIES_MAX_BYTES)):
                        break
                    replies += data
        if not replies.startswith(b"-ERR") and not self._server.config.rdb_short_back_lengths:
            self._server.log.warning(
                f"Cannot ask replica {replica.name()} for its version. If it runs Redis 8.8 or later, set "
                "rdb-short-back-lengths to yes and synchronize it again, or some streams can crash it."
            )
        replica.short_back_lengths = is_short_by_replies(replies.splitlines())
        self._written()

    def _start_child(self, output: BinaryIO | None) -> Saving | None:
        cpulist = self._server.config.bgsave_cpulist
        writer = self._saver.new_writer()
        if any(replica.short_back_lengths for replica in sync.next_receivers(self._server)):
            writer.sink.short_back_lengths = True
        return self._saver.start(writer, BACKGROUND_SAVING, cpulist, path=None, output=output, syncs=False)

    def _start_file(self, nursery: Nursery) -> bool:
        file = self._host.disk.open_nameless()
        saving = self._start_child(file)
        if saving is None:
            file.close()
            return False
        nursery.start_soon(self._send_file, saving, file)
        return True

    def _start_stream(self, nursery: Nursery) -> bool:
        saving = self._start_child(None)
        if saving is None:
            return False
        self._server.replication.replicas.are_streamed_to = True
        nursery.start_soon(self._send_stream, saving)
        return True

    async def _send_file(self, saving: Saving, file: BinaryIO) -> None:
        with self._host.disk.freed_in_background(file), file:
            succeeded = await self._saver.wait(saving, BACKGROUND_SAVING)
            replicas = sync.snapshot_ready(self._server)
            if not succeeded:
                sync.snapshot_failed(self._server, replicas)
            self._written()
            if succeeded:
                async with self._host.open_nursery() as nursery:
                    for replica in replicas:
                        nursery.start_soon(self._send_file_to, replica, file)

    async def _send_file_to(self, replica: Replica, file: BinaryIO) -> None:
        size = self._host.disk.size(file)
        transfer = _Transfer(self._host, self._server, self._reactor, replica)
        transfer.send(b"$%d\r\n" % size)
        for offset in range(0, size, _CHUNK_BYTES):
            if not await transfer.has_room(self._server.config.repl_timeout):
                return
            file.seek(offset)
            transfer.send(file.read(_CHUNK_BYTES))
            self._saver.background.advanced()
            await self._host.sleep(0)
        if transfer.is_open():
            sync.snapshot_sent(self._server, replica)
        self._reactor.flush_pending()

    async def _send_stream(self, saving: Saving) -> None:
        """Send the output of the child, then a mark that shows its end. If the child fails, close the connections."""
        mark = new_replication_id(self._server.random)
        transfers: list[_Transfer] = []
        succeeded = False
        try:
            async with self._host.open_nursery() as nursery:
                nursery.start_soon(self._relay, saving, mark, transfers)
                succeeded = await self._saver.wait(saving, BACKGROUND_SAVING)
        finally:
            saving.child.close_output()
            self._server.replication.replicas.are_streamed_to = False
        still_open = [transfer for transfer in transfers if transfer.is_open()]
        if succeeded:
            for transfer in still_open:
                transfer.send(mark)
                sync.streamed_snapshot_sent(self._server, transfer.replica)
        else:
            # If the child has written nothing, the replicas still wait.
            replicas = [transfer.replica for transfer in still_open] + sync.snapshot_ready(self._server)
            sync.snapshot_failed(self._server, replicas)
        self._written()

    async def _relay(self, saving: Saving, mark: bytes, transfers: list["_Transfer"]) -> None:
        """Send what the child writes to all replicas. Add them to `transfers` when the first bytes arrive."""
        while data := await saving.child.receive():
            if not transfers:
                for replica in sync.snapshot_ready(self._server):
                    transfers.append(_Transfer(self._host, self._server, self._reactor, replica))
                    transfers[-1].send(b"$EOF:%s\r\n" % mark)
            still_open = [transfer for transfer in transfers if transfer.is_open()]
            # While one replica blocks, the others receive nothing. They must not time out with it.
            timeout_s = self._server.config.repl_timeout / (1 if len(still_open) == 1 else 2)
            for transfer in still_open:
                if await transfer.has_room(timeout_s):
                    transfer.send(data)
            self._saver.background.advanced()
            if not any(transfer.is_open() for transfer in transfers):
                self._server.log.notice("No replica receives the snapshot any more: ending it")
                saving.child.kill()
                return

    def _written(self) -> None:
        """Start the next snapshot if further replicas have asked meanwhile."""
        self._is_writing = False
        sync.start_snapshot_if_needed(self._server)
        self._reactor.flush_pending()


class _Transfer:
    """Sends a snapshot to one replica."""

    def __init__(self, host: Host, server: Server, reactor: Reactor, replica: Replica) -> None:
        self._host = host
        self.replica = replica
        self._server = server
        self._reactor = reactor
        self._unsent_bytes = 0
        self._last_progress_s = self._host.monotonic_s()

    def is_open(self) -> bool:
        """Return whether the replica is still connected."""
        return not self.replica.client.is_closing()

    def send(self, data: bytes) -> None:
        """Send some bytes. Call has_room() first."""
        self.replica.client.reply.raw(data)
        self._flush()
        self._unsent_bytes = self._reactor.unsent_bytes(self.replica.client)
        self._last_progress_s = self._host.monotonic_s()

    def _flush(self) -> None:
        self._server.mark_pending(self.replica.client)
        self._reactor.flush_pending()

    async def has_room(self, timeout_s: float) -> bool:
        """Wait until the replica can take more. Return False if it is gone.

        Close it if it reads nothing for `timeout_s`.
        """
        while self.is_open():
            previous_bytes, self._unsent_bytes = self._unsent_bytes, self._reactor.unsent_bytes(self.replica.client)
            if self._unsent_bytes < _UNSENT_MAX_BYTES:
                return True
            if self._unsent_bytes < previous_bytes:
                self._last_progress_s = self._host.monotonic_s()
            elif self._host.monotonic_s() - self._last_progress_s > timeout_s:
                self._server.log.warning(f"Disconnecting timedout replica (full sync): {self.replica.name()}")
                self._server.close_client(self.replica.client, CLOSE_NOW)
                self._reactor.flush_pending()
            await self._host.sleep(_POLL_S)
            # The next burst, which would send more, may wait for this snapshot.
            self._flush()
        return False
