"""The servers of the growth benchmark, while they hold a scene."""

import socket
import struct
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Final

import psutil

from trivet_deploy.calls import replies_from
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.growth.case import encode
from trivet_deploy.internal.bench.growth.scenes import Scene
from trivet_deploy.internal.bench.servers import Server, wait_for
from trivet_wire.connection import encode_request
from trivet_wire.process import linux
from trivet_wire.reply_reader import ErrorReply, Reply

_MARK: Final = b"end of the pipeline"
_END: Final = encode_request([b"ECHO", _MARK])
_REQUESTS_AT_ONCE: Final = 1000
_CONNECTIONS_AT_ONCE: Final = 200
_BALLAST: Final = b"v" * 2000
_BALLAST_AT_ONCE: Final = 20
_SETTLE_TIMEOUT_S: Final = 0.05
_SETTLE_POLL_S: Final = 0.00002
# Closing with this option leaves no port in TIME_WAIT.
_NO_LINGER: Final = struct.pack("ii", 1, 0)
_RESET: Final = "CONFIG SET maxmemory 0 maxmemory-policy noeviction ; FLUSHALL SYNC"


class Player:
    """One server, and the connection that cases use. `factor` is 1 for the usual size, or 10."""

    def __init__(self, server: Server, factor: int, connection: socket.socket) -> None:
        self.server = server
        self.factor = factor
        self._connection = connection
        self._connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._replies = replies_from(connection)
        self._process = psutil.Process(server.pid)
        # The CPU time that was read last, and the one that was read last before an answer.
        self._last_ns = 0
        self._before_answer_ns = 0

    def send(self, requests: bytes) -> list[Reply]:
        """Return all replies, also errors. Raises BenchError if the server does not answer."""
        replies: list[Reply] = []
        self._before_answer_ns = self._last_ns
        try:
            self._connection.sendall(requests + _END)
            for reply in self._replies:
                if reply == _MARK:
                    return replies
                replies.append(reply)
        except OSError as error:
            raise BenchError(f"{self.server.name} did not answer {requests[:80]!r}: {error}") from error
        raise BenchError(f"{self.server.name} closed the connection after {requests[:80]!r}")

    def fill(self, requests: Sequence[bytes]) -> None:
        """Raises the first ErrorReply."""
        for first in range(0, len(requests), _REQUESTS_AT_ONCE):
            raise_errors(self.send(b"".join(requests[first : first + _REQUESTS_AT_ONCE])))

    def cpu_ns(self) -> int:
        """Return the CPU time of the server, once it sleeps.

        The system adds up the time when a process stops. If the server has answered, its time must have grown.
        """
        deadline = time.monotonic() + _SETTLE_TIMEOUT_S
        while True:
            is_asleep = self._process.status() != psutil.STATUS_RUNNING
            now_ns = linux.cpu_time_ns(self.server.pid)
            if (is_asleep and now_ns > self._before_answer_ns) or time.monotonic() > deadline:
                self._last_ns = now_ns
                return now_ns
            time.sleep(_SETTLE_POLL_S)

    @contextmanager
    def holding(self, scene: Scene, data: Sequence[bytes], clients: Sequence[bytes]) -> Iterator[None]:
        """Replace the server's data, and connect further clients. Raises ErrorReply if the server refuses the data."""
        self.fill([encode(_RESET, {}), *data])
        if scene.spare_bytes:
            limit = int(self.server.info("memory")["used_memory"]) + scene.spare_bytes
            self.fill([encode_request(["CONFIG", "SET", "maxmemory", limit])])
            for first in range(0, scene.spare_bytes // len(_BALLAST), _BALLAST_AT_ONCE):
                keys = range(first, first + _BALLAST_AT_ONCE)
                self.fill([encode_request(["SET", key, _BALLAST, "EX", 9000]) for key in keys])
        with ExitStack() as stack:
            if clients:
                stack.callback(self._wait_for_clients, 0)
            for number, requests in enumerate(clients, 1):
                self._connect(stack).sendall(requests)
                if number % _CONNECTIONS_AT_ONCE == 0 or number == len(clients):
                    self._wait_for_clients(number)
            yield

    def _connect(self, stack: ExitStack) -> socket.socket:
        try:
            connection = stack.enter_context(self.server.connect())
        except OSError as error:
            raise BenchError(f"no further connection to {self.server.name} (see `ulimit -n`): {error}") from error
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _NO_LINGER)
        return connection

    def _wait_for_clients(self, count: int) -> None:
        """Wait until the server has `count` clients beside the two that ask."""
        wait_for(
            lambda: int(self.server.info("clients")["connected_clients"]) == count + 2,
            f"{count} clients of {self.server.name}",
        )


def raise_errors(replies: Iterable[Reply]) -> None:
    for reply in replies:
        if isinstance(reply, ErrorReply):
            raise reply
