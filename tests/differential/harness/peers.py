"""The two peers of a comparison: an engine in this process, and a server in a process of its own."""

import contextlib
import select
import socket
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final, Protocol

from tests.differential.harness.difference import Difference
from tests.differential.harness.replies import Reply, ReplyReader
from tests.support.node import Connection, TestNode
from tests.support.processes import ServerProcess, start_redis_server
from trivet_node.config.settings import Config
from trivet_wire.connection import encode_argument, encode_request

Arguments = tuple[bytes, ...]
_TIMEOUT_S: Final = 20.0
_BACKLOG_BYTES: Final = 64 * 1024 * 1024
# How long to wait for a reply before CLIENT LIST is asked whether the client is blocked.
_PATIENCE_S: Final = 0.001
_MARK: Final = b"the-last-one"


class Peer(Protocol):
    """A server with several clients, which have numbers."""

    def connect(self, count: int) -> None:
        """Close all clients and open `count` new ones."""

    def run(self, client: int, requests: list[Arguments]) -> list[Reply]:
        """Send requests of one client at once and return their replies, one fewer if the last request blocks."""

    def call(self, *arguments: bytes | str | int) -> Reply:
        """Send one request of the first client and return its reply."""

    def unblocked(self, observer: int, clients: list[int]) -> dict[int, Reply]:
        """Return the replies to those of these blocked clients that have been served."""

    def read_pushes(self, client: int) -> list[Reply]:
        """Return what a subscriber received since it subscribed or since the last call."""


class EnginePeer:
    """An engine in this process, on the real clock. An exception in the engine counts as a difference."""

    def __init__(self) -> None:
        self._connections: list[Connection] = []
        self._readers: list[ReplyReader] = []
        self._start()

    def _start(self) -> None:
        self.node = TestNode(Config(enable_debug_command="yes"), now_ms=_now_ms())

    def connect(self, count: int) -> None:
        if self.node.host.exceptions:
            # The engine did not finish its work then.
            self._start()
            self._connections = []
        for connection in self._connections:
            self.node.disconnect(connection)
        self._connections = [self.node.connect() for _ in range(count)]
        self._readers = [ReplyReader() for _ in range(count)]

    def run(self, client: int, requests: list[Arguments]) -> list[Reply]:
        return self._send(client, b"".join(map(encode_request, requests)))

    def call(self, *arguments: bytes | str | int) -> Reply:
        (reply,) = self._send(0, encode_request(arguments))
        return reply

    def send_line(self, client: int, line: bytes) -> list[Reply]:
        """Send an inline command, and return what the client received at once."""
        return self._send(client, line + b"\r\n")

    def _send(self, client: int, data: bytes) -> list[Reply]:
        self.node.server.set_time(_now_ms())
        try:
            self.node.engine.feed(self._connections[client].client, data)
        except AssertionError as failure:
            raise Difference(str(failure)) from failure
        return self.read_pushes(client)

    def unblocked(self, observer: int, clients: list[int]) -> dict[int, Reply]:
        replies = {client: self.read_pushes(client) for client in clients}
        return {client: found[0] for client, found in replies.items() if found}

    def read_pushes(self, client: int) -> list[Reply]:
        self._readers[client].feed(self._connections[client].read_bytes())
        return self._readers[client].replies()

    def record_stream(self) -> None:
        """Keep the replication stream from now on."""
        self.node.record_stream(_BACKLOG_BYTES)

    def take_stream(self) -> list[Reply]:
        """Return the commands in the replication stream since record_stream() or the last call."""
        reader = ReplyReader()
        reader.feed(self.node.take_stream_bytes())
        return reader.replies()


class SocketPeer:
    """A server in a process of its own."""

    def __init__(self, process: ServerProcess) -> None:
        self.process = process
        self._connections: list[tuple[socket.socket, ReplyReader]] = []
        self._ids: list[bytes] = []

    def connect(self, count: int) -> None:
        self.close()
        self._ids = []
        for _ in range(count):
            connection = socket.create_connection(self.process.address, _TIMEOUT_S)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._connections.append((connection, ReplyReader()))
        ids = [self.run(client, [(b"CLIENT", b"ID")])[0].value for client in range(count)]
        self._ids = [identity for identity in ids if isinstance(identity, bytes)]

    def run(self, client: int, requests: list[Arguments]) -> list[Reply]:
        connection = self._connections[client][0]
        connection.sendall(b"".join(map(encode_request, requests)))
        replies: list[Reply] = []
        while len(replies) < len(requests):
            # A command that blocks can only be the last one.
            waits = len(replies) + 1 == len(requests) and client < len(self._ids) - 2
            if waits and not _is_readable(connection, _PATIENCE_S) and self._is_blocked(client):
                # The reply may have arrived since the last check.
                return replies + self._received(client) if _is_readable(connection, 0) else replies
            replies += self._received(client)
        return replies

    def call(self, *arguments: bytes | str | int) -> Reply:
        (reply,) = self.run(0, [tuple(map(encode_argument, arguments))])
        return reply

    def send_line(self, client: int, line: bytes, is_answered: bool) -> None:
        """Send an inline command, and wait until its reply begins to arrive, or until the server has run it."""
        connection = self._connections[client][0]
        connection.sendall(line + b"\r\n")
        if is_answered and not _is_readable(connection, _TIMEOUT_S):
            raise TimeoutError(f"no reply to {line!r}")
        if not is_answered:
            self.finish_round()

    def finish_round(self) -> None:
        """Wait until the server has run every request that was sent before, if it has no reply.

        Redis may read this PING before earlier requests, and write its reply first. Both happen in one round of its
        event loop, so the next PING comes after everything else of that round.
        """
        self.run(len(self._connections) - 1, [(b"PING",)])

    def read_available(self, client: int) -> list[Reply]:
        """Return what has arrived at a client, without waiting."""
        return self._received(client) if _is_readable(self._connections[client][0], 0) else []

    def _is_blocked(self, client: int) -> bool:
        """Wait until a client has its reply or is blocked. The last client but one sends CLIENT LIST."""
        while not _is_readable(self._connections[client][0], 0):
            line = self.run(len(self._connections) - 2, [(b"CLIENT", b"LIST", b"ID", self._ids[client])])[0].value
            assert isinstance(line, bytes), line
            if b"b" in line.partition(b" flags=")[2].partition(b" ")[0]:
                return True
        return False

    def unblocked(self, observer: int, clients: list[int]) -> dict[int, Reply]:
        # The server writes to the clients it has served in the round of the request that served them. PING comes later.
        self.run(observer, [(b"PING",)])
        waiting = [client for client in clients if _is_readable(self._connections[client][0], 0)]
        return {client: self._next(client) for client in waiting}

    def read_pushes(self, client: int) -> list[Reply]:
        self._connections[client][0].sendall(encode_request([b"PING", _MARK]))
        found: list[Reply] = []
        while not found or found[-1].words()[1:] != [_MARK]:
            found += self._received(client)
        return found[:-1]

    def _next(self, client: int) -> Reply:
        while not (found := self._received(client)):
            pass
        return found[0]

    def _received(self, client: int) -> list[Reply]:
        """Return the replies that have arrived, after waiting for at least a part of one."""
        connection, reader = self._connections[client]
        data = connection.recv(1 << 20)
        if not data:
            raise ConnectionError("closed by the server")
        reader.feed(data)
        return reader.replies()

    def close(self) -> None:
        for connection, _ in self._connections:
            connection.close()
        self._connections = []


@contextlib.contextmanager
def lazy_redis_server(directory: Path) -> Iterator[SocketPeer]:
    """Run a redis-server that deletes expired keys only on access, as engines without ticks do."""
    # A RealReplica sends no acknowledgements.
    with start_redis_server(directory, "--enable-debug-command", "yes", "--repl-timeout", "3600") as process:
        process.call("DEBUG", "SET-ACTIVE-EXPIRE", "0")
        peer = SocketPeer(process)
        yield peer
        peer.close()


@contextlib.contextmanager
def connected_peers(process: ServerProcess) -> Iterator[tuple[EnginePeer, SocketPeer]]:
    """Return a new engine and a running server, with one new client each."""
    engine, server = EnginePeer(), SocketPeer(process)
    for peer in (engine, server):
        peer.connect(1)
    yield engine, server
    server.close()


class RealReplica:
    """A replica of a real server that only records the replication stream."""

    def __init__(self, process: ServerProcess) -> None:
        self._connection = socket.create_connection(process.address, _TIMEOUT_S)
        self._reader = ReplyReader()
        self._connection.sendall(encode_request([b"PSYNC", b"?", b"-1"]))
        self._skip_snapshot(self._connection.makefile("rb", buffering=0))

    def _skip_snapshot(self, stream: socket.SocketIO) -> None:
        assert _line(stream).startswith(b"+FULLRESYNC ")
        left = int(_line(stream)[1:])
        while left > 0:
            left -= len(stream.read(left) or b"")

    def read_until(self, mark: Arguments) -> list[Reply]:
        """Return what arrives before the command `mark`."""
        commands: list[Reply] = []
        while True:
            # The primary sends a PING at intervals to keep the link alive.
            commands += [command for command in self._reader.replies() if command.words() != [b"ping"]]
            if commands and commands[-1].words() == list(mark):
                return commands[:-1]
            data = self._connection.recv(1 << 20)
            if not data:
                raise ConnectionError("the server has dropped its replica")
            self._reader.feed(data)

    def close(self) -> None:
        self._connection.close()


def _is_readable(connection: socket.socket, timeout_s: float) -> bool:
    return bool(select.select([connection], [], [], timeout_s)[0])


def _line(stream: socket.SocketIO) -> bytes:
    """Return a line that is not empty, without its end; empty ones keep the connection alive."""
    line = b""
    while not line.endswith(b"\n") or not line.strip():
        line = (b"" if line.endswith(b"\n") else line) + (stream.read(1) or b"")
    return line.strip()


def _now_ms() -> int:
    return int(time.time() * 1000)
