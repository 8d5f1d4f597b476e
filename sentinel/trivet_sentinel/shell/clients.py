"""The clients' sockets: each client has a task that reads and runs its requests.

Replies and messages are sent at once. If the kernel does not take all, a second task sends the rest. A client with too
much unsent output is closed.
"""

import contextlib
import socket
from collections.abc import Callable
from typing import Final

import attrs

from trivet_sentinel.commands.state import Client, Server
from trivet_sentinel.config.process_options import Config
from trivet_wire import errors
from trivet_wire.addresses import Address, is_loopback
from trivet_wire.failures import unwrap_group
from trivet_wire.host.host import Host
from trivet_wire.host.sockets import AF_UNIX, set_keepalive
from trivet_wire.host.streams import Stream
from trivet_wire.host.tasks import CancelScope, Event
from trivet_wire.requests import ProtocolError, RequestParser
from trivet_wire.units import MS_PER_S

_RECEIVE_BYTES: Final = 65536
_SEND_BYTES: Final = 65536
# The time that a client has to read its last replies before its socket is closed.
_CLOSE_TIMEOUT_S: Final = 1.0
_PAUSE_CHECK_MS: Final = 100
UNSENT_MAX_BYTES: Final = 32 * 1024 * 1024
# A refused sentinel shows the error to nobody, and connects again several times a second.
_REFUSAL_LOG_INTERVAL_MS: Final = 60_000


@attrs.define(eq=False)
class _Incoming:
    stream: Stream
    scope: CancelScope
    has_unsent: Event
    unsent: bytearray = attrs.field(factory=bytearray)


class Clients:
    """The sockets of all clients of `server`. `execute` runs one request; flush() then sends the reply."""

    def __init__(
        self,
        host: Host,
        server: Server,
        config: Config,
        execute: Callable[[Client, list[bytes]], None],
    ) -> None:
        self._host = host
        self._server = server
        self._config = config
        self._execute = execute
        self._sockets: dict[int, _Incoming] = {}
        self._next_refusal_log_ms = 0

    async def serve(self, stream: Stream) -> None:
        """Serve one client until its connection ends. Its connection errors do not affect other clients."""
        async with stream:
            with contextlib.suppress(OSError), unwrap_group(OSError):
                refusal = self._refusal(stream)
                if refusal:
                    self._server.stats.connections_rejected += 1
                    await stream.send_all(b"-%s\r\n" % refusal)
                else:
                    await self._serve(stream)

    def _refusal(self, stream: Stream) -> bytes:
        """Return the error for a new connection, empty if it is accepted."""
        if len(self._sockets) >= self._config.max_clients:
            return errors.TOO_MANY_CLIENTS
        if not self._config.protected_mode or self._server.users.needs_login() or stream.sock.family == AF_UNIX:
            return b""
        peer = stream.sock.getpeername()[0]
        if is_loopback(peer):
            return b""
        if self._host.monotonic_ms() >= self._next_refusal_log_ms:
            self._next_refusal_log_ms = self._host.monotonic_ms() + _REFUSAL_LOG_INTERVAL_MS
            advice = "Give all sentinels the same requirepass, or set protected-mode no"
            self._host.log("warning", f"Refused {peer}, because this sentinel is in protected mode. {advice}")
        return errors.PROTECTED_MODE

    async def _serve(self, stream: Stream) -> None:
        if stream.sock.family == AF_UNIX:
            # As in Redis: the client's end has no address.
            address = local_address = f"{stream.sock.getsockname()}:0"
        else:
            address = str(Address(*stream.sock.getpeername()[:2]))
            local_address = str(Address(*stream.sock.getsockname()[:2]))
            stream.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            set_keepalive(stream.sock, self._config.tcp_keepalive_s)
        client = self._server.connect(address, local_address, self._host.monotonic_ms(), stream.sock.fileno())
        incoming = _Incoming(stream, self._host.cancel_scope(), self._host.event())
        self._sockets[client.id] = incoming
        try:
            await self._serve_requests(client, incoming)
        finally:
            del self._sockets[client.id]
            self._server.disconnect(client)

    async def _serve_requests(self, client: Client, incoming: _Incoming) -> None:
        with incoming.scope:
            async with self._host.open_nursery() as nursery:
                nursery.start_soon(self._write, client, incoming)
                await self._read(client, incoming.stream)
                nursery.cancel_scope.cancel()
        with self._host.cancel_scope(_CLOSE_TIMEOUT_S):
            await _send_unsent(self._host, incoming)

    async def _read(self, client: Client, stream: Stream) -> None:
        parser = RequestParser(authenticated=client.is_authenticated)
        while data := await self._receive(client, stream):
            self._server.stats.reads += 1
            self._server.stats.totals.input_bytes += len(data)
            parser.feed(data)
            try:
                while (request := parser.next()) is not None:
                    await self._wait_for_pause(client, request)
                    self._execute(client, request)
                    parser.authenticated = client.is_authenticated
                    if client.must_close:
                        break
            except ProtocolError as error:
                client.reply.error(errors.protocol(str(error)))
                client.must_close = True
            client.unparsed_bytes = parser.unparsed()
            self.flush(client)
            if client.must_close:
                return

    async def _wait_for_pause(self, client: Client, request: list[bytes]) -> None:
        """Wait as long as CLIENT PAUSE demands. The earlier replies are sent before."""
        while (left_ms := self._server.pause_left_ms(request, self._host.monotonic_ms())) > 0:
            self.flush(client)
            # CLIENT UNPAUSE can end the pause earlier.
            await self._host.sleep(min(left_ms, _PAUSE_CHECK_MS) / MS_PER_S)

    async def _receive(self, client: Client, stream: Stream) -> bytes:
        """Return the next bytes, or none if the connection ends or is idle for too long. Subscribers may be idle."""
        while self._config.idle_timeout_s:
            with self._host.cancel_scope(self._config.idle_timeout_s):
                return await stream.receive_some(_RECEIVE_BYTES)
            if not client.subscriptions:
                return b""
        return await stream.receive_some(_RECEIVE_BYTES)

    async def _write(self, client: Client, incoming: _Incoming) -> None:
        while True:
            await incoming.has_unsent.wait()
            await _send_unsent(self._host, incoming)
            client.unsent_bytes = 0
            incoming.has_unsent = self._host.event()

    def flush_others(self) -> None:
        """Send messages to subscribers, and close the clients that CLIENT KILL has selected."""
        clients, self._server.to_flush = self._server.to_flush, {}
        for client in clients:
            self.flush(client)
            incoming = self._sockets.get(client.id)
            if incoming is not None and client.must_close:
                incoming.scope.cancel()

    def flush(self, client: Client) -> None:
        incoming = self._sockets.get(client.id)
        data = client.reply.take()
        if incoming is None or not data:
            return
        self._server.stats.writes += 1
        self._server.stats.totals.output_bytes += len(data)
        try:
            sent = 0 if incoming.unsent else _send_now(incoming.stream.sock, data)
        except OSError:
            incoming.scope.cancel()
            return
        if sent < len(data):
            incoming.unsent += data[sent:]
            incoming.has_unsent.set()
        client.unsent_bytes = len(incoming.unsent)
        if len(incoming.unsent) > UNSENT_MAX_BYTES and not client.must_close:
            self._server.stats.output_limit_disconnections += 1
        if len(incoming.unsent) > UNSENT_MAX_BYTES:
            client.must_close = True
            incoming.scope.cancel()


async def _send_unsent(host: Host, incoming: _Incoming) -> None:
    """Send the rest of a client's output, and wait until the client takes it."""
    while incoming.unsent:
        await host.wait_writable(incoming.stream.sock)
        del incoming.unsent[: _send_now(incoming.stream.sock, bytes(incoming.unsent[:_SEND_BYTES]))]


def _send_now(sock: socket.socket, data: bytes) -> int:
    """Send as much of `data` as the kernel takes now, and return that number of bytes. Raises OSError."""
    try:
        return sock.send(data)
    except BlockingIOError:
        return 0
