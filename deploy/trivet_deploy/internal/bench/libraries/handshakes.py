"""A client connects, introduces itself, reads one key and closes. Like libraries, it waits for each reply."""

import socket
from collections.abc import Iterator
from typing import Final

from trivet_deploy.calls import call_all, replies_from
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.libraries.loads import Work, expect
from trivet_deploy.network import LOOPBACK
from trivet_wire.addresses import Address
from trivet_wire.connection import encode_request

_TIMEOUT_S: Final = 60.0
_SETUP: Final = ("ACL SETUSER web on >secret ~* &* +@all", "SELECT 1", "SET key value")
_LAST_REQUESTS: Final = ("CLIENT SETINFO LIB-NAME redis-py", "CLIENT SETINFO LIB-VER 8.2.1", "SELECT 1", "GET key")


def resp2(port: int) -> Iterator[Work]:
    return _connections(port, "HELLO 2")


def resp3(port: int) -> Iterator[Work]:
    return _connections(port, "HELLO 3")


def auth_and_setname(port: int) -> Iterator[Work]:
    return _connections(port, "AUTH web secret", "CLIENT SETNAME shop")


def all_in_hello(port: int) -> Iterator[Work]:
    return _connections(port, "HELLO 3 AUTH web secret SETNAME shop")


def _connections(port: int, *first_requests: str) -> Iterator[Work]:
    call_all(Address(LOOPBACK, port), [line.split() for line in _SETUP], _TIMEOUT_S)
    requests = [encode_request(line.split()) for line in (*first_requests, *_LAST_REQUESTS)]

    def work(count: int) -> None:
        for _ in range(count):
            with socket.create_connection((LOOPBACK, port), _TIMEOUT_S) as sock:
                replies = [_call(sock, request) for request in requests]
            expect("the value", replies[-1], b"value")

    yield work


def _call(sock: socket.socket, request: bytes) -> object:
    sock.sendall(request)
    if (reply := next(replies_from(sock), None)) is None:
        raise BenchError("the server has closed the connection")
    # Redis 7.0 does not have CLIENT SETINFO. Libraries ignore that error.
    if isinstance(reply, Exception) and b"SETINFO" not in request:
        raise reply
    return reply
