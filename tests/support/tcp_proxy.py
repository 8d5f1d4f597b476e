"""A TCP proxy in the process of a test, for faults that the test kit lacks, such as a link that breaks at one byte."""

import socket
import socketserver
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Self

from tests.support.processes import HOST

# Gets the bytes that one side has sent, and returns those for the other side.
Filter = Callable[[bytes], bytes]


class Break(Exception):
    """A filter raises this to close its connection. The other side still gets `last_bytes`."""

    def __init__(self, last_bytes: bytes = b"") -> None:
        self.last_bytes = last_bytes


def unchanged(data: bytes) -> bytes:
    return data


class TcpProxy(socketserver.ThreadingTCPServer):
    """Forwards connections from `port` to a server during a `with` block.

    For each connection, `filters` gets the client's host, and returns the filters of requests and of replies. The two
    never run at the same time.
    """

    daemon_threads = True
    allow_reuse_address = True
    request_queue_size = 128

    def __init__(self, server_port: int, filters: Callable[[str], tuple[Filter, Filter]], port: int = 0) -> None:
        super().__init__((HOST, port), socketserver.BaseRequestHandler)
        self.port = self.server_address[1]
        self._server_port = server_port
        self._filters = filters

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def finish_request(self, client: socket.socket, address: tuple[str, int]) -> None:
        requests, replies = self._filters(address[0])
        lock = threading.Lock()

        def copy(source: socket.socket, target: socket.socket, convert: Filter) -> None:
            with suppress(OSError):
                target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                try:
                    while data := source.recv(65536):
                        with lock:
                            passed = convert(data)
                        target.sendall(passed)
                except Break as ending:
                    target.sendall(ending.last_bytes)
            for end in (source, target):
                with suppress(OSError):
                    end.shutdown(socket.SHUT_RDWR)

        with suppress(OSError), socket.create_connection((HOST, self._server_port)) as server:
            back = threading.Thread(target=copy, args=(server, client, replies), daemon=True)
            back.start()
            copy(client, server, requests)
            back.join()
