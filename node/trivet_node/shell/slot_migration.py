"""The connections to the targets of slot migrations.

A task for each migration sends one request after the other; server/slot_migration/exports.py chooses them. In
between, it sends the keys of one moment. Only one migration does that at a time.
"""

import math
from typing import Final

from trivet_node.cluster.slot_export import WAITS_FOR_SNAPSHOT, Export
from trivet_node.keyspace.slot_migration import count_keys
from trivet_node.persistence.slot_migration import SlotWriter
from trivet_node.server import cluster
from trivet_node.server.drivers import SlotMigrationControl
from trivet_node.server.slot_migration import exports
from trivet_node.server.state import Server
from trivet_node.shell.background import BackgroundWork
from trivet_node.shell.reactor import Reactor
from trivet_node.shell.saving import delay_s
from trivet_node.shell.tls import NodeTls
from trivet_wire.host.host import Host
from trivet_wire.host.streams import Stream
from trivet_wire.host.tasks import CancelScope, Nursery, TooSlowError

_RECEIVE_BYTES: Final = 4096
# How soon to ask again if there is no request.
_IDLE_S: Final = 0.005
# Further keys are sent while less than this number of replies is missing.
_UNANSWERED_MAX: Final = 16
# How long the node sends keys before it serves clients again.
_STEP_S: Final = 0.003
_PROBE_S: Final = 1.0


class SlotMigrations(SlotMigrationControl):
    """Runs the exports of this node, while run() runs."""

    def __init__(self, host: Host, server: Server, reactor: Reactor, tls: NodeTls, background: BackgroundWork) -> None:
        self._background = background
        self._host = host
        self._server = server
        self._reactor = reactor
        self._tls = tls
        self._nursery: Nursery | None = None
        self._scopes: dict[str, CancelScope] = {}
        self._sends_keys = False

    async def run(self) -> None:
        """Run the exports until cancelled."""
        async with self._host.open_nursery() as self._nursery:
            await self._host.sleep(math.inf)

    def start(self, export: Export) -> None:
        if self._nursery is not None:
            scope = self._scopes[export.migration.name] = self._host.cancel_scope()
            self._nursery.start_soon(self._run, export, scope)

    def stop(self, export: Export) -> None:
        scope = self._scopes.pop(export.migration.name, None)
        if scope is not None:
            scope.cancel()

    async def _run(self, export: Export, scope: CancelScope) -> None:
        # stop() may have been called already.
        with scope:
            try:
                await self._connect(export)
            except _RefusedError as error:
                self._lose_connection(export, f"The target replied: {error}")
            except OSError as error:
                self._lose_connection(export, f"The connection to the target is lost: {error}")
            except TooSlowError:
                self._lose_connection(export, "The target does not answer")
            except Exception as error:
                self._host.log_exception("Closing the connection of a slot migration")
                self._lose_connection(export, f"The connection to the target has failed: {error!r}")

    def _lose_connection(self, export: Export, reason: str) -> None:
        self._server.update_time()
        exports.connection_lost(self._server, export, reason)
        self._reactor.serve_released()

    async def _connect(self, export: Export) -> None:
        machine = self._server.cluster
        target = machine.state.nodes.get(export.migration.target_id) if machine is not None else None
        if target is None:
            raise OSError("the node is unknown")
        config = self._server.config
        with self._host.fail_after(config.repl_timeout):
            sock = await self._host.connect(target.host, target.port, self._tls.for_cluster(), config.bind_source_addr)
        async with Stream(self._host, sock) as stream:
            export.connected(self._server.stopwatch.clock.monotonic_ms())
            while not export.is_over():
                if export.state == WAITS_FOR_SNAPSHOT and not self._sends_keys:
                    await self._send_keys(export, stream)
                else:
                    await self._exchange(export, stream)

    async def _exchange(self, export: Export, stream: Stream) -> None:
        """Send the next requests and handle their replies, or wait a little if there are none."""
        server = self._server
        server.update_time()
        request = exports.next_request(server, export)
        self._reactor.serve_released()
        if not request:
            await self._host.sleep(_IDLE_S)
            return
        await stream.send_all(request)
        rest = b""
        with self._host.fail_after(server.config.repl_timeout):
            while export.unanswered():
                *replies, rest = (rest + await self._receive(stream)).split(b"\r\n")
                self._handle_replies(export, replies)

    def _handle_replies(self, export: Export, replies: list[bytes]) -> None:
        self._server.update_time()
        for reply in replies:
            if exports.handle_reply(self._server, export, reply):
                cluster.commit(self._server)
        self._reactor.serve_released()

    async def _send_keys(self, export: Export, stream: Stream) -> None:
        """Send the present keys, while clients go on changing them. Raises OSError."""
        server = self._server
        writer = SlotWriter(server.keyspace, export.flags, server.encoding_limits, export.migration.name)
        exports.snapshot_started(server, export)
        self._sends_keys = True
        try:
            await self._send_requests(export, stream, writer)
        finally:
            writer.close()
            self._sends_keys = False
        export.snapshot_sent(self._server.stopwatch.clock.monotonic_ms())

    async def _send_requests(self, export: Export, stream: Stream, writer: SlotWriter) -> None:
        """Send the requests with the keys, and receive a line in reply to each. Raises OSError, also for an error."""
        migration = export.migration
        config = self._server.config
        count = count_keys(self._server.keyspace, export.flags)
        unanswered = written = 0
        step_ends_s = self._host.monotonic_s() + _STEP_S
        for request in writer.chunks():
            if config.rdb_key_save_delay:
                await self._host.sleep(delay_s(config.rdb_key_save_delay, writer.keys_written - written))
            written = writer.keys_written
            with self._host.fail_after(config.repl_timeout):
                await stream.send_at_once(request)
                unanswered += 1
                while unanswered >= _UNANSWERED_MAX:
                    unanswered -= _count_replies(await self._receive(stream))
            migration.acknowledged_ms = self._server.stopwatch.clock.monotonic_ms()
            migration.copied_bytes = writer.preserved_bytes()
            migration.message = f"{written} of {count} keys sent"
            self._background.advanced()
            if self._host.monotonic_s() >= step_ends_s:
                await self._host.sleep(0)
                step_ends_s = self._host.monotonic_s() + _STEP_S
        with self._host.fail_after(config.repl_timeout):
            while unanswered:
                unanswered -= _count_replies(await self._receive(stream))

    async def _receive(self, stream: Stream) -> bytes:
        """Wait for bytes, and send an empty line each second: only then does a restarted machine reset the link."""
        while True:
            with self._host.cancel_scope(_PROBE_S):
                if data := await stream.receive_some(_RECEIVE_BYTES):
                    return data
                raise ConnectionError("closed by the target")
            await stream.send_all(b"\r\n")


class _RefusedError(OSError):
    """The target has replied to keys with an error."""


def _count_replies(data: bytes) -> int:
    """Raises _RefusedError if one of them is an error."""
    if b"-" in data:
        raise _RefusedError(data.partition(b"-")[2].partition(b"\r")[0].decode(errors="replace"))
    return data.count(b"\n")
