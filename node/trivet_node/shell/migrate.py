"""Connections to the target instances of MIGRATE. As in Redis, the whole node waits for their replies.

A connection is kept for some time, because a client often migrates many keys in a row. The target may close it in the
meantime, which only the next request shows. (Redis: cluster.c migrateGetSocket, migrateCommand.)
"""

import contextlib
import socket
from typing import Final

from trivet_node.server.drivers import ANSWERED, NOT_CONNECTED, NOT_READ, NOT_WRITTEN, MigrateControl, MigrateResult
from trivet_node.shell.tls import NodeTls
from trivet_node.values.progress import PROGRESS
from trivet_wire.host.host import Host
from trivet_wire.host.sockets import READABLE, WRITABLE
from trivet_wire.units import MS_PER_S

_KEPT_S: Final = 10.0
_KEPT_MAX: Final = 64
_CHUNK_BYTES: Final = 64 * 1024


class MigrateConnections(MigrateControl):
    def __init__(self, host: Host, tls: NodeTls) -> None:
        self._host = host
        self._tls = tls
        self._kept: dict[tuple[str, int], tuple[socket.socket, float]] = {}

    def connection_count(self) -> int:
        return len(self._kept)

    def send(self, host: str, port: int, requests: bytes, reply_count: int, timeout_ms: int) -> MigrateResult:
        address = (host, port)
        timeout_s = timeout_ms / MS_PER_S
        kept = self._kept.pop(address, None)
        try:
            connection = kept[0] if kept else self._connect(address, timeout_s)
        except ConnectionRefusedError:
            # Redis connects without blocking, so that the write fails.
            return MigrateResult(NOT_WRITTEN, [])
        except OSError:
            return MigrateResult(NOT_CONNECTED, [])
        result = _exchange(self._host, connection, requests, reply_count, timeout_s)
        if result.outcome == ANSWERED:
            self._keep(address, connection)
        else:
            connection.close()
        return result

    def close_unused(self) -> None:
        """Close connections that were not used for some time."""
        used_since = self._host.monotonic_s() - _KEPT_S
        for address, (connection, used) in list(self._kept.items()):
            if used < used_since:
                connection.close()
                del self._kept[address]

    def close_all(self) -> None:
        for connection, _ in self._kept.values():
            connection.close()
        self._kept.clear()

    def _connect(self, address: tuple[str, int], timeout_s: float) -> socket.socket:
        return self._host.connect_blocking(*address, self._tls.for_cluster(), timeout_s, PROGRESS.report)

    def _keep(self, address: tuple[str, int], connection: socket.socket) -> None:
        if len(self._kept) >= _KEPT_MAX:
            oldest = next(iter(self._kept))
            self._kept.pop(oldest)[0].close()
        self._kept[address] = (connection, self._host.monotonic_s())


def _exchange(
    host: Host, connection: socket.socket, requests: bytes, reply_count: int, timeout_s: float
) -> MigrateResult:
    """Send the requests and receive the replies."""
    lines: list[bytes] = []
    outcome = NOT_WRITTEN
    try:
        view = memoryview(requests)
        while view:
            host.block_until_ready(connection, WRITABLE, timeout_s, PROGRESS.report)
            with contextlib.suppress(BlockingIOError):
                view = view[connection.send(view[:_CHUNK_BYTES]) :]
        outcome = NOT_READ
        rest = b""
        while len(lines) < reply_count:
            host.block_until_ready(connection, READABLE, timeout_s, PROGRESS.report)
            try:
                data = connection.recv(_CHUNK_BYTES)
            except BlockingIOError:
                # Only a part of a TLS record has arrived.
                continue
            if not data:
                return MigrateResult(outcome, lines, was_closed=not lines)
            *complete, rest = (rest + data).split(b"\r\n")
            lines += complete
    except TimeoutError:
        return MigrateResult(outcome, lines)
    except OSError:
        return MigrateResult(outcome, lines, was_closed=not lines)
    return MigrateResult(ANSWERED, lines)
