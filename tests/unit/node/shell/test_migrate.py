"""Requests to other instances over real sockets: reused connections, second attempts, timeouts."""

import socket
import threading
from collections.abc import Callable, Iterator

import pytest

from tests.support.processes import HOST, free_port
from trivet_node.config.settings import Config
from trivet_node.server.drivers import ANSWERED, NOT_CONNECTED, NOT_READ, NOT_WRITTEN
from trivet_node.shell.migrate import MigrateConnections
from trivet_node.shell.tls import NodeTls
from trivet_node.values.progress import PROGRESS
from trivet_wire.process.host import SystemHost

TIMEOUT_MS = 30_000


class Listener:
    """Serves one connection after the other, each with the next of `behaviors`."""

    def __init__(self, *behaviors: Callable[[socket.socket], None]) -> None:
        self.accepted = 0
        self._socket = socket.create_server((HOST, 0))
        self.port: int = self._socket.getsockname()[1]
        self._behaviors = behaviors
        self._thread = threading.Thread(target=self._serve)
        self._thread.start()

    def _serve(self) -> None:
        for behave in self._behaviors:
            connection, _ = self._socket.accept()
            self.accepted += 1
            with connection:
                behave(connection)

    def stop(self) -> None:
        self._thread.join()
        self._socket.close()


@pytest.fixture
def connections() -> Iterator[MigrateConnections]:
    made = MigrateConnections(SystemHost(), NodeTls(Config()))
    yield made
    made.close_all()


def answer_once(connection: socket.socket) -> None:
    connection.recv(1000)
    connection.sendall(b"+OK\r\n-E")
    connection.sendall(b"RR no\r\n")


def hang_up(connection: socket.socket) -> None:
    connection.recv(1000)


def answer_half(connection: socket.socket) -> None:
    connection.recv(1000)
    connection.sendall(b"+OK\r\n")


def answer_twice(connection: socket.socket) -> None:
    answer_once(connection)
    answer_once(connection)


def test_connections_are_kept(connections: MigrateConnections) -> None:
    listener = Listener(answer_twice, answer_once)
    results = [connections.send(HOST, listener.port, b"PING\r\n", 2, TIMEOUT_MS) for _ in range(4)]
    # The third exchange finds that the target has closed the reused connection.
    assert results.pop(2).was_closed
    assert [(each.outcome, each.lines) for each in results] == [(ANSWERED, [b"+OK", b"-ERR no"])] * 3
    assert listener.accepted == 2
    listener.stop()


@pytest.mark.parametrize(("answer", "lines"), [(hang_up, []), (answer_half, [b"+OK"])])
def test_only_an_end_before_the_first_reply_permits_another_attempt(connections, answer, lines) -> None:
    listener = Listener(answer)
    result = connections.send(HOST, listener.port, b"PING\r\n", 2, TIMEOUT_MS)
    assert (result.outcome, result.lines, result.was_closed) == (NOT_READ, lines, not lines)
    listener.stop()


def test_silence(connections: MigrateConnections) -> None:
    # The listener does not accept, but the kernel connects.
    with socket.create_server((HOST, 0)) as silent:
        port = silent.getsockname()[1]
        result = connections.send(HOST, port, b"PING\r\n", 1, 50)
    assert (result.outcome, result.was_closed) == (NOT_READ, False)


def test_an_unreachable_target_is_an_error(connections: MigrateConnections) -> None:
    assert connections.send(HOST, free_port(), b"PING\r\n", 1, TIMEOUT_MS).outcome == NOT_WRITTEN
    for name in ("\xff" * 70, ""):
        assert connections.send(name, 1, b"PING\r\n", 1, TIMEOUT_MS).outcome in (NOT_CONNECTED, NOT_WRITTEN)


def resolve_names_with(monkeypatch, look_up):
    real = socket.getaddrinfo

    def getaddrinfo(host, port, **options):
        if options.get("flags") == socket.AI_NUMERICHOST:
            raise socket.gaierror
        return [found for each in look_up() for found in real(HOST, each, **options)]

    monkeypatch.setattr("trivet_wire.resolving._NAMES", {})
    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)


def test_an_unknown_name_is_an_error(connections, monkeypatch):
    def unknown():
        raise socket.gaierror

    resolve_names_with(monkeypatch, unknown)
    assert connections.send("target", 1, b"PING\r\n", 1, TIMEOUT_MS).outcome == NOT_CONNECTED


def test_a_silent_name_server_takes_only_the_timeout(connections, monkeypatch):
    over = threading.Event()
    reports = []
    resolve_names_with(monkeypatch, lambda: over.wait(20) * [])
    PROGRESS.listener = lambda: reports.append("alive")
    try:
        assert connections.send("target", 1, b"PING\r\n", 1, 100).outcome == NOT_CONNECTED
    finally:
        PROGRESS.listener = None
        over.set()
    assert reports


def test_each_address_of_a_name_is_tried(connections, monkeypatch):
    listener = Listener(answer_once)
    resolve_names_with(monkeypatch, lambda: [free_port(), listener.port])
    assert connections.send("target", 1, b"PING\r\n", 2, TIMEOUT_MS).outcome == ANSWERED
    listener.stop()
