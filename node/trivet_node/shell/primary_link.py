"""The link of a replica to its primary.

    1. connect, and do the handshake (replication/handshake.py)
    2. full synchronization: receive a snapshot (replication/snapshot_parser.py), load it, and replace the data
    3. pass the socket to the reactor, which receives the replication stream

Once the whole snapshot has arrived, steps 2 and 3 end even if the primary fails: no other copy may be left.
One task does this, and starts again when the link is lost. It sleeps while the link works, and on a primary.

TCP doubles its wait after each lost packet, so a connection can stay silent for as long as a cut has lasted. A
synchronous replica therefore probes the host of a silent primary, and connects anew as soon as that host answers again.
"""

import contextlib
import math
import os
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import IO, Final, TypeVar

from trivet_node.clients.client import CLOSE_NOW, Client
from trivet_node.engine import Engine
from trivet_node.keyspace.databases import new_staging_keyspace
from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.persistence.aux_fields import earlier_ids, last_write
from trivet_node.persistence.rdb_format import RdbError
from trivet_node.persistence.rdb_reader import KEEP_EXPIRED, RdbReader
from trivet_node.replication import member_messages
from trivet_node.replication.handshake import (
    FULL_RESYNC,
    KEEP_DATA,
    NOT_ANSWERED,
    TAKES_NEWER_DATA,
    Handshake,
    HandshakeError,
)
from trivet_node.replication.history import History
from trivet_node.replication.primary_link import CONNECT, CONNECTED, CONNECTING, HANDSHAKE, TRANSFER, PrimaryLinkState
from trivet_node.replication.snapshot_parser import SnapshotError, SnapshotParser
from trivet_node.server.connections.lifecycle import add_client
from trivet_node.server.drivers import PrimaryLinkControl
from trivet_node.server.failover import failover, recovery, roles
from trivet_node.server.replication import divergence, replaced_data, replica
from trivet_node.server.replication.replaced_data import Loss
from trivet_node.server.synchronous.handshake import new_handshake
from trivet_node.shell.host_probes import host_answers
from trivet_node.shell.reactor import Reactor
from trivet_node.shell.received_snapshot import ReceivedSnapshot
from trivet_node.shell.replaced_data import ReplacedFiles
from trivet_node.shell.snapshot_loading import load_keys
from trivet_node.shell.tls import NodeTls
from trivet_wire.addresses import Address
from trivet_wire.failures import unwrap_group
from trivet_wire.host.host import Host
from trivet_wire.host.sockets import set_keepalive
from trivet_wire.host.steps import declare_step
from trivet_wire.host.streams import Stream
from trivet_wire.host.tasks import TooSlowError
from trivet_wire.units import MS_PER_S

_Result = TypeVar("_Result")

_RETRY_FIRST_S: Final = 0.1
_RETRY_MAX_S: Final = 1.0
# The next snapshot is probably invalid, too.
_RETRY_AFTER_BAD_SNAPSHOT_S: Final = 5.0
# A primary that starts again in a new container has a new address. Then its name must be looked up again.
_CONNECT_MAX_S: Final = 10.0
_RECEIVE_BYTES: Final = 256 * 1024
# So much of the stream waits here during a load. It is applied in one step.
_EARLY_STREAM_BYTES: Final = 1024 * 1024
_LINE_MAX: Final = 64 * 1024
_KEEPALIVE_S: Final = 1.0
# A living primary sends a line each second, and must get no probe: Redis would begin repl-diskless-sync-delay again.
_PROBE_AFTER_S: Final = 3
# If a link breaks within this time, the next one waits before it connects.
_EARLY_FAILURE_S: Final = 1.0
# The primary probably repeats a command that failed here, and each time that costs it a snapshot. So the wait before a
# full synchronization begins with repl-timeout, and doubles up to this time.
_RESYNC_WAIT_MAX_S: Final = 3600
# Each attempt to set data aside costs the primary a snapshot, too.
_DISK_WAIT_MAX_S: Final = 60.0

_CUT_PROBE_S: Final = 0.5

_ARRIVED: Final = declare_step("full synchronization: the replica has received the snapshot, and has not loaded it")


class LinkBroken(Exception):
    """The link has failed. The message is for the log."""


class PrimaryLink(PrimaryLinkControl):
    """Keeps this node connected to its primary, Server.replication.primary_link."""

    def __init__(self, host: Host, engine: Engine, reactor: Reactor, tls: NodeTls) -> None:
        self._host = host
        self.engine = engine
        self.server = engine.server
        self.reactor = reactor
        self._tls = tls
        self._changed = self._host.event()
        self._attempt = self._host.cancel_scope()
        self._retry_s = _RETRY_FIRST_S
        # Of the latest connection to the current primary. A name would need a lookup, which a cut delays too.
        self._primary_ip = ""
        self._established_s = 0.0
        self._failed_early = False
        self._resync_wait_s = 0
        self._has_just_diverged = False
        self._disk_wait_s = _RETRY_MAX_S
        self.server.drivers.replaced_data = self._replaced = ReplacedFiles(host, self.server)
        self._load_divergence()

    def _divergence_path(self) -> Path:
        return self._host.disk.absolute(f"{self.server.config.dbfilename}.diverged")

    def _load_divergence(self) -> None:
        try:
            reason = self._host.disk.read(self._divergence_path()).decode(errors="replace")
        except OSError as error:
            if not self._divergence_exists():
                return
            reason = str(error)
        self.server.replication.divergence = divergence.info_text(reason)

    def _divergence_exists(self) -> bool:
        path = self._divergence_path()
        with contextlib.suppress(OSError):
            return self._host.disk.is_file(path) or self._host.disk.is_directory(path)
        return False

    def store_divergence(self, reason: str) -> None:
        path = self._divergence_path()
        try:
            if reason:
                self._host.disk.replace_file(path, [f"{reason}\n".encode()])
            elif self._divergence_exists():
                self._host.disk.delete(path)
        except OSError as error:
            self.server.log.warning(f"Failed to update {path}, which tells the next start of missing writes: {error}")

    def primary_changed(self) -> None:
        if not self._replaced.has_unwritten_slots():
            self.server.replication.set_aside_error = ""
        self._primary_ip = ""
        self._resync_wait_s = 0
        self._has_just_diverged = False
        self._retry_s = _RETRY_FIRST_S
        self._failed_early = False
        self._attempt.cancel()
        self._changed.set()

    def link_lost(self) -> None:
        replica.link_lost(self.server)
        if self.server.synchronous.voting.has_node_voters():
            self.server.tick_soon()
        self._has_just_diverged = self.server.replication.divergence != ""
        self._failed_early = self._host.monotonic_s() - self._established_s < _EARLY_FAILURE_S
        # The primary soon removes a member that stays away, also one whose link it has closed to hand over to it.
        if not self._failed_early or self.server.synchronous.in_sync.is_member():
            self._retry_s = _RETRY_FIRST_S
        self._changed.set()

    async def run(self) -> None:
        """Follow the primary. Call it when the data is loaded."""
        roles.accept_divergence(self.server)
        replaced_data.note_start(self.server)
        async with self._host.open_nursery() as nursery:
            nursery.start_soon(self._replaced.run)
            await self._follow()

    async def _follow(self) -> None:
        while True:
            self._changed = self._host.event()
            link = self.server.replication.primary_link
            if link is None:
                await self._changed.wait()
                continue
            with self._host.cancel_scope() as self._attempt:
                async with self._host.open_nursery() as nursery:
                    if self._primary_ip and self.server.config.replication_mode == "sync":
                        nursery.start_soon(self._restart_after_cut, link)
                    await self._wait_or_connect(link)
                    nursery.cancel_scope.cancel()

    async def _wait_or_connect(self, link: PrimaryLinkState) -> None:
        if link.state == CONNECTED:
            await self._changed.wait()
            return
        if self._has_just_diverged:
            self._has_just_diverged = False
            await self._wait_before_resync()
        if self._failed_early:
            self._failed_early = False
            await self._wait_before_retry()
        await self._connect(link)

    async def _restart_after_cut(self, link: PrimaryLinkState) -> None:
        """Give up a silent connection, or an attempt to connect, when the primary's host answers again."""
        was_cut = False
        await self._host.sleep(_CUT_PROBE_S)
        while True:
            if (rest_s := self._rest_of_patience_s(link)) > 0:
                was_cut = False
                await self._host.sleep(rest_s)
                continue
            next_s = self._host.monotonic_s() + _CUT_PROBE_S
            is_cut = not await host_answers(self._host, self.server.config, self._primary_ip, link.port, _CUT_PROBE_S)
            if was_cut and not is_cut and self._rest_of_patience_s(link) <= 0:
                break
            was_cut = is_cut
            await self._host.sleep(max(0.0, next_s - self._host.monotonic_s()))
        self.server.log.notice(f"MASTER {link.name()} can be reached again: replacing the silent connection")
        if link.client is None:
            self._attempt.cancel()
        else:
            self.server.close_client(link.client, CLOSE_NOW)
            self.reactor.flush_pending()

    def _rest_of_patience_s(self, link: PrimaryLinkState) -> float:
        """Return after how long the link may count as silent.

        A primary removes a member whose connection closes. So wait until it has removed this one for its silence.
        """
        if link.state != CONNECTED:
            return 0.0 if link.state in (CONNECTING, HANDSHAKE) else _CUT_PROBE_S
        chosen_ms = [each.down_after_ms for each in self.server.synchronous.voting.reports() if not each.derives_limits]
        end_ms = link.contact_ms() + member_messages.IDLE_MS + max([member_messages.IDLE_MS, *chosen_ms])
        return (end_ms - self.server.stopwatch.clock.monotonic_ms()) / MS_PER_S

    async def _connect(self, link: PrimaryLinkState) -> None:
        """Try once to connect and synchronize. Wait after a failure; forever if the data can't be stored here."""
        is_hopeless = False
        try:
            await self._synchronize(link)
            self._established_s = self._host.monotonic_s()
            return
        except OSError as error:
            self.server.log.warning(f"Error condition on socket for SYNC: {error}")
        except TooSlowError:
            # Tools look for these lines of Redis.
            action = "receiving bulk data from MASTER" if link.state == TRANSFER else "connecting to the MASTER"
            self.server.log.warning(f"Timeout {action}...")
        except (HandshakeError, SnapshotError, LinkBroken) as error:
            self.server.log.warning(str(error))
        except RdbError as error:
            self.server.log.warning(f"Cannot load the primary's snapshot: {error}. Check its version and its log.")
            self._retry_s = _RETRY_AFTER_BAD_SNAPSHOT_S
            is_hopeless = error.is_unsupported
            if is_hopeless:
                divergence.begin(self.server, "the snapshot has data that Trivet cannot store (see the log)")
        except Exception:
            self.server.log.exception(f"The link to MASTER {link.name()} failed")
        finally:
            link.arrived_offset = -1
            if link.state != CONNECTED:
                link.state = CONNECT
        if is_hopeless:
            # Each further try would cost the primary a whole snapshot.
            self.server.log.warning("This replica does not try again before REPLICAOF names a primary anew.")
            await self._host.sleep(math.inf)
        await self._wait_before_retry()

    async def _wait_before_resync(self) -> None:
        if self._host.monotonic_s() - self._established_s > _RESYNC_WAIT_MAX_S:
            self._resync_wait_s = 0
        self._resync_wait_s = min(2 * self._resync_wait_s or self.server.config.repl_timeout, _RESYNC_WAIT_MAX_S)
        self.server.log.warning(f"Requesting a full synchronization in {self._resync_wait_s} seconds")
        await self._host.sleep(self._resync_wait_s)

    async def _wait_before_retry(self) -> None:
        await self._host.sleep(self._retry_s)
        self._retry_s = min(self._retry_s * 2, _RETRY_MAX_S)

    async def _synchronize(self, link: PrimaryLinkState) -> None:
        link.state = CONNECTING
        self.server.log.notice(f"Connecting to MASTER {link.name()}")
        timeout_s = self.server.config.repl_timeout
        with self._host.fail_after(min(timeout_s, _CONNECT_MAX_S)):
            sock = await self._host.connect(
                link.host, link.port, self._tls.for_replication(), self.server.config.bind_source_addr
            )
        async with Stream(self._host, sock) as stream:
            self.server.log.notice("MASTER <-> REPLICA sync started")
            # A socket has no peer any more when that has reset the connection.
            ends = str(Address(*sock.getpeername()[:2])), str(Address(*sock.getsockname()[:2]))
            self._primary_ip = sock.getpeername()[0]
            set_keepalive(sock, self.server.config.tcp_keepalive)
            receiver = _Receiver(self._host, stream, timeout_s)
            handshake = await self._do_handshake(link, receiver)
            if handshake.outcome == FULL_RESYNC:
                rest = await self._load_snapshot(link, receiver, handshake)
            else:
                await self._set_aside(link, receiver, replaced_data.before_stream(self.server))
                replica.continue_stream(self.server, handshake.replication_id)
                rest = b""
            self._pass_to_reactor(link, stream, ends, rest + receiver.take_rest())

    async def _set_aside(self, link: PrimaryLinkState, receiver: "_Receiver", loss: Loss | None) -> None:
        """Write the data to a file if there is a loss. Raises LinkBroken if they must stay."""
        if loss is None:
            return
        link.state = TRANSFER
        if not await receiver.keep_alive_during(lambda: self._replaced.keep_all(*loss)):
            self._retry_s, self._disk_wait_s = self._disk_wait_s, min(2 * self._disk_wait_s, _DISK_WAIT_MAX_S)
            raise LinkBroken(f"This replica keeps its data, and synchronizes again in {self._retry_s:.0f} seconds")
        self._disk_wait_s = _RETRY_MAX_S

    async def _do_handshake(self, link: PrimaryLinkState, receiver: "_Receiver") -> Handshake:
        """Return the finished handshake."""
        link.state = HANDSHAKE
        handshake = new_handshake(self.server)
        while handshake.outcome == NOT_ANSWERED:
            await receiver.stream.send_all(handshake.next_request())
            line = await receiver.line(lambda: recovery.note_keepalive(self.server))
            try:
                handshake.handle_reply(line)
            except HandshakeError:
                if handshake.has_sent_psync():
                    if line[1:] != TAKES_NEWER_DATA:
                        failover.target_refused(self.server)
                    if line[1:] == KEEP_DATA:
                        recovery.keep_only_copy(self.server)
                    recovery.refused(self.server)
                raise
        failover.target_accepted(self.server)
        return handshake

    async def _load_snapshot(self, link: PrimaryLinkState, receiver: "_Receiver", handshake: Handshake) -> bytes:
        """Replace the data by a snapshot of the primary. Return the part of the stream that came after the snapshot."""
        self.server.log.notice(f"Full resync from master: {handshake.replication_id.decode()}:{handshake.offset}")
        link.state = TRANSFER
        with ReceivedSnapshot(self._host, self.server) as snapshot:
            rest = await self._receive_snapshot(link, receiver, snapshot)
            link.arrived_offset = handshake.offset
            self.server.reach(_ARRIVED)
            # A slow disk can need longer than the primary's repl-timeout.
            await receiver.keep_alive_during(snapshot.sync)
            keyspace, reader = await self._read_snapshot(link, receiver, snapshot.file)
            replication_id, offset = handshake.replication_id, handshake.offset
            history = History(replication_id)
            history.reset(replication_id, offset, earlier_ids(reader.aux_fields))
            history.last_write = last_write(reader.aux_fields, offset)
            await self._set_aside(link, receiver, replaced_data.before_snapshot(self.server, history))
            replica.replace_dataset(
                self.server, keyspace, reader, replication_id, offset, snapshot=snapshot.synced_path
            )
            snapshot.replace_saved()
            link.arrived_offset = -1
        return rest

    async def _read_snapshot(
        self, link: PrimaryLinkState, receiver: "_Receiver", file: IO[bytes]
    ) -> tuple[Keyspace, RdbReader]:
        """Load a snapshot beside the present data. Raises RdbError."""
        keyspace = new_staging_keyspace(self.server.keyspace)
        verify_checksum = not self.server.debug.skips_checksums
        size_bytes = file.seek(0, os.SEEK_END)
        file.seek(0)
        reader = RdbReader(file.read, keyspace, self.server.encoding_limits, KEEP_EXPIRED, verify_checksum)
        self.server.snapshots.load_began(size_bytes, self.server.stopwatch.clock.now_ms())
        link.is_loading = True
        try:
            await receiver.keep_alive_during(lambda: load_keys(self._host, self.server, reader))
        finally:
            link.is_loading = False
            self.server.snapshots.load_ended()
        return keyspace, reader

    async def _receive_snapshot(
        self, link: PrimaryLinkState, receiver: "_Receiver", snapshot: ReceivedSnapshot
    ) -> bytes:
        """Write the snapshot to its file. Return the bytes that came after it."""
        parser = SnapshotParser()
        link.transfer_bytes = 0
        data = receiver.take_rest()
        announced = False
        while True:
            self._host.disk.write_all(snapshot.file, [parser.feed(data)])
            link.transferred_bytes = parser.received
            link.last_io_ms = self.server.monotonic_ms
            if parser.is_announced and not announced:
                announced = True
                link.transfer_bytes = max(0, parser.length)
                size = f"{parser.length} bytes" if parser.length >= 0 else "streamed EOF"
                target = "memory" if snapshot.is_in_memory else "disk"
                self.server.log.notice(f"MASTER <-> REPLICA sync: receiving {size} from master to {target}")
            if parser.is_complete:
                return parser.rest
            data = await receiver.receive()
            self.server.stats.replication_input_bytes += len(data)

    def _pass_to_reactor(self, link: PrimaryLinkState, stream: Stream, ends: tuple[str, str], rest: bytes) -> None:
        """Serve the link as a client. `ends` are its remote and local address. `rest` begins the stream."""
        sock = stream.release()
        client: Client = add_client(self.server, *ends)
        client.last_active_ms = self.server.stopwatch.clock.monotonic_ms()
        replica.link_connected(self.server, client)
        self.reactor.add(sock, client)
        replica.send_acknowledgement(self.server, link)
        if rest:
            self.server.update_time()
            self.engine.feed(client, rest)
        self.reactor.flush_pending()


class _Receiver:
    """Receives lines, and then other data. Raises LinkBroken at the end of the connection."""

    def __init__(self, host: Host, stream: Stream, timeout_s: float) -> None:
        self._host = host
        self.stream = stream
        self._timeout_s = timeout_s
        self._buffer = b""

    async def line(self, note_keepalive: Callable[[], None]) -> bytes:
        """Return the next line without its end. Skip empty lines, which only keep the link alive."""
        while True:
            if self._buffer.startswith(b"\n"):
                note_keepalive()
            self._buffer = self._buffer.lstrip(b"\n")
            line, found, rest = self._buffer.partition(b"\r\n")
            if found:
                self._buffer = rest
                return line
            if len(self._buffer) > _LINE_MAX:
                raise LinkBroken("The master's answer does not end")
            self._buffer += await self.receive()

    async def receive(self) -> bytes:
        with self._host.fail_after(self._timeout_s):
            data = await self._receive_or_probe()
        if not data:
            raise LinkBroken("I/O error trying to sync with MASTER: connection lost")
        return data

    async def _receive_or_probe(self) -> bytes:
        """Send empty lines while the primary is silent. If its host has restarted, nothing else resets the link."""
        while True:
            with self._host.cancel_scope(_PROBE_AFTER_S):
                return await self.stream.receive_some(_RECEIVE_BYTES)
            # If this process was paused, data may have arrived, which a reset would discard.
            with contextlib.suppress(BlockingIOError):
                return self.stream.sock.recv(_RECEIVE_BYTES)
            await self.stream.send_all(b"\n")

    def take_rest(self) -> bytes:
        """Return the data that was received after the last line."""
        rest, self._buffer = self._buffer, b""
        return rest

    async def keep_alive_during(self, work: Callable[[], Awaitable[_Result]]) -> _Result:
        """Do some work, and send empty lines meanwhile, so that the primary does not close the link.

        The work goes on if the link breaks.
        """
        with unwrap_group(RdbError, OSError):
            async with self._host.open_nursery() as nursery:
                nursery.start_soon(self._keep_alive)
                result = await work()
                nursery.cancel_scope.cancel()
        self._receive_arrived()
        return result

    async def _keep_alive(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                await self._host.sleep(_KEEPALIVE_S)
                self._receive_arrived()
                await self.stream.send_all(b"\n")

    def _receive_arrived(self) -> None:
        """Take the writes that the kernel has received. A line to a dead primary resets the link, and can lose them."""
        with contextlib.suppress(OSError):
            while len(self._buffer) < _EARLY_STREAM_BYTES and (data := self.stream.sock.recv(_RECEIVE_BYTES)):
                self._buffer += data
