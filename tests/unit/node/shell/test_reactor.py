"""The reactor with real sockets: order of replies, slow readers, closed connections, limits."""

import random
import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing
from typing import Any

import pytest

from tests.support.cluster_node import TestClusterNode
from tests.support.fake_host import FakeAof, FakeHost
from tests.support.node import TestNode
from trivet_node.cluster.effects import Tick
from trivet_node.cluster.slot_export import Export
from trivet_node.cluster.slot_migration import Migration
from trivet_node.cluster.slots import ALL_SLOTS
from trivet_node.config.settings import Config
from trivet_node.engine import Engine
from trivet_node.replication.replicas import ONLINE
from trivet_node.server.cluster import handle_event, holds_writes
from trivet_node.server.connections.lifecycle import add_client
from trivet_node.server.drivers import SocketControl
from trivet_node.server.state import Server
from trivet_node.server.synchronous import output_commit
from trivet_node.server.synchronous.machine.held_replies import HELD_MAX_BYTES
from trivet_node.shell.reactor import Reactor
from trivet_wire.host.sockets import BROKEN, READABLE, set_reset_on_close
from trivet_wire.process import linux
from trivet_wire.process.host import SystemHost
from trivet_wire.process.listeners import open_tcp
from trivet_wire.replies import encode_command

LARGE = b"x" * 3_000_000


class ReactorNode:
    """An engine and its reactor on a free port. Tests run each burst themselves."""

    def __init__(self, engine: Engine | None = None) -> None:
        if engine is None:
            engine = Engine(Server(Config(), FakeHost(), random.Random(1), "a" * 40, 1000))
        self.server = engine.server
        self.config = self.server.config
        self.reactor = Reactor(SystemHost(), engine)
        (listener,) = open_tcp(["127.0.0.1"], _any_port(), 128)
        self.port = listener.getsockname()[1]
        self.reactor.listen(listener)

    def connect(self) -> socket.socket:
        sock = socket.create_connection(("127.0.0.1", self.port))
        sock.setblocking(False)
        return sock

    def work_until_received(self, sock: socket.socket, lines: int) -> bytes:
        """Do what a long command does, until so many lines have arrived."""
        received = b""
        self.server.stopwatch.clock.time_us += 100_000
        while received.count(b"\n") < lines:
            self.reactor.answer_sentinels()
            received += _receive(sock)
        return received

    def serve_until_received(self, sock: socket.socket, size: int) -> bytes:
        """Run bursts until `size` bytes have arrived. The time limit of the test ends an endless wait."""
        received = b""
        while len(received) < size:
            self.reactor.burst(0.01)
            received += _receive(sock)
        return received


def _any_port() -> int:
    with closing(socket.socket()) as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def _receive(sock: socket.socket) -> bytes:
    try:
        return sock.recv(65536)
    except BlockingIOError:
        return b""


def _is_closed(node: ReactorNode, sock: socket.socket) -> bool:
    """Run bursts until the node has closed the connection."""
    while True:
        node.reactor.burst(0.01)
        try:
            if not sock.recv(65536):
                return True
        except BlockingIOError:
            continue
        except ConnectionError:
            return True


@pytest.fixture
def node() -> Iterator[ReactorNode]:
    node = ReactorNode()
    yield node
    node.reactor.close_all()


def test_pipelined_requests_are_answered_in_order(node: ReactorNode) -> None:
    with closing(node.connect()) as sock:
        sock.sendall(b"".join(encode_command([b"ECHO", b"%d" % number]) for number in range(1000)))
        expected = b"".join(b"$%d\r\n%d\r\n" % (len(str(number)), number) for number in range(1000))
        assert node.serve_until_received(sock, len(expected)) == expected


@pytest.mark.long
def test_a_slow_reader_receives_everything_and_does_not_delay_others(node: ReactorNode) -> None:
    with closing(node.connect()) as slow, closing(node.connect()) as other:
        node.server.keyspace.database(0).put(b"large", LARGE)
        slow.sendall(encode_command([b"GET", b"large"]) * 5 + encode_command([b"PING"]))
        other.sendall(encode_command([b"PING"]))
        assert node.serve_until_received(other, 7) == b"+PONG\r\n"
        expected = b"$%d\r\n%s\r\n" % (len(LARGE), LARGE) * 5 + b"+PONG\r\n"
        assert node.serve_until_received(slow, len(expected)) == expected


def test_sentinels_are_answered_while_a_command_runs(node: ReactorNode) -> None:
    with closing(node.connect()) as sentinel, closing(node.connect()) as other:
        sentinel.sendall(b"CLIENT SETNAME sentinel-01234567-cmd\r\nPING\r\n")
        assert node.serve_until_received(sentinel, 12) == b"+OK\r\n+PONG\r\n"
        other.sendall(b"PING\r\n")
        sentinel.sendall(b"PING\r\nPUBLISH __sentinel__:hello text\r\nCLIENT GETNAME\r\nPING\r\n")
        assert node.work_until_received(sentinel, 2) == b"+PONG\r\n-BUSY a command has been running for long\r\n"
        # The other requests run when the command has ended.
        assert node.serve_until_received(other, 7) == b"+PONG\r\n"
        name = b"$21\r\nsentinel-01234567-cmd\r\n+PONG\r\n"
        assert node.serve_until_received(sentinel, len(name)) == name


HANDSHAKE = b"CLIENT SETNAME sentinel-01234567-cmd\r\nPING\r\n"


def test_a_new_sentinel_needs_the_password_while_a_command_runs(node: ReactorNode) -> None:
    node.server.users.set_password(b"secret")
    with closing(node.connect()) as stranger, closing(node.connect()) as sentinel:
        stranger.sendall(b"AUTH wrong\r\n" + HANDSHAKE)
        sentinel.sendall(b"AUTH secret\r\n" + HANDSHAKE)
        assert node.work_until_received(sentinel, 3) == b"+OK\r\n+OK\r\n+PONG\r\n"
        errors = node.work_until_received(stranger, 2).splitlines()
        assert [line.split()[0] for line in errors] == [b"-WRONGPASS", b"-NOAUTH"]


def test_a_new_client_is_served_after_the_running_command(node: ReactorNode) -> None:
    with closing(node.connect()) as client, closing(node.connect()) as sentinel:
        client.sendall(b"INCR a\r\nINCR a\r\n")
        sentinel.sendall(HANDSHAKE)
        node.work_until_received(sentinel, 2)
        assert node.server.keyspace.dirty == 0
        assert node.serve_until_received(client, 8) == b":1\r\n:2\r\n"


def test_a_promotion_does_not_lose_its_conditions_while_a_command_runs(node: ReactorNode) -> None:
    with closing(node.connect()) as sentinel:
        sentinel.sendall(HANDSHAKE + b"REPLCONF ORDER malformed\r\n")
        assert node.work_until_received(sentinel, 2) == b"+OK\r\n+PONG\r\n"
        assert node.serve_until_received(sentinel, 12).startswith(b"-ERR Invalid")


def test_bad_bytes_get_their_error_while_a_command_runs(node: ReactorNode) -> None:
    with closing(node.connect()) as sock:
        sock.sendall(b"*1\r\n:3\r\n")
        assert node.work_until_received(sock, 1).startswith(b"-ERR Protocol error")
        assert _is_closed(node, sock)


@pytest.mark.skipif(linux.IS_PORTABLE, reason="only epoll reports a reset before the data are read")
@pytest.mark.parametrize("is_busy", [False, True])
def test_the_waiting_requests_of_a_sentinel_do_not_run_after_its_reset(node: ReactorNode, is_busy: bool) -> None:
    with closing(node.connect()) as sentinel:
        sentinel.sendall(b"CLIENT SETNAME sentinel-01234567-cmd\r\nPING\r\n")
        assert node.serve_until_received(sentinel, 12) == b"+OK\r\n+PONG\r\n"
        sentinel.sendall(b"SET late 1\r\n")
        node.server.stopwatch.clock.time_us += 100_000
        while is_busy and not node.reactor.engine.unfinished:
            node.reactor.answer_sentinels()
        set_reset_on_close(sentinel, True)
    while not any(events & BROKEN for _, events in node.reactor.poller.poll(0.01)):
        pass
    if is_busy:
        node.reactor.answer_sentinels()
    node.reactor.serve_released()
    node.reactor.burst(0)
    with closing(node.connect()) as other:
        other.sendall(b"EXISTS late\r\n")
        assert node.serve_until_received(other, 4) == b":0\r\n"


def test_the_io_of_another_task_is_noted_during_a_long_command(node: ReactorNode) -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        node.reactor.other_tasks.fd = ours.fileno()
        node.reactor.poller.register(ours.fileno(), READABLE)
        theirs.send(b"x")
        node.server.stopwatch.clock.time_us += 100_000
        node.reactor.answer_sentinels()
        assert node.reactor.other_tasks.have_io


def test_protocol_errors_are_answered_before_the_connection_closes(node: ReactorNode) -> None:
    with closing(node.connect()) as sock:
        sock.sendall(b"*1\r\n:3\r\n")
        expected = b"-ERR Protocol error: expected '$', got ':'\r\n"
        assert node.serve_until_received(sock, len(expected)) == expected
        assert _is_closed(node, sock)


def test_a_client_that_goes_away_is_forgotten(node: ReactorNode) -> None:
    sock = node.connect()
    sock.sendall(encode_command([b"PING"]))
    node.serve_until_received(sock, 7)
    assert len(node.server.clients) == 1
    sock.close()
    while node.server.clients:
        node.reactor.burst(0.01)


def test_maxclients_refuses_the_next_connection(node: ReactorNode) -> None:
    node.config.maxclients = 1
    with closing(node.connect()) as first, closing(node.connect()) as second:
        first.sendall(encode_command([b"PING"]))
        assert node.serve_until_received(first, 7) == b"+PONG\r\n"
        expected = b"-ERR max number of clients reached\r\n"
        assert node.serve_until_received(second, len(expected)) == expected
        assert _is_closed(node, second)
        assert node.server.stats.connections_rejected == 1


def test_a_turn_that_ends_outside_a_burst_wakes_the_poller(node: ReactorNode) -> None:
    with closing(node.connect()):
        while not node.server.clients:
            node.reactor.burst(0.01)
        node.reactor.engine.unfinished.extend(node.server.clients.values())
        node.reactor.flush_pending()
        assert node.reactor.poller.poll(0)
        node.reactor.burst(0)
        assert not node.reactor.poller.poll(0)


def test_a_client_with_too_much_held_output_is_read_again_after_its_release(node: ReactorNode) -> None:
    output_commit.serve(node.server, ["silent"], 1000)
    with closing(node.connect()) as sock:
        sock.sendall(b"SETRANGE k %d x\r\nGET k\r\n" % HELD_MAX_BYTES)
        while not node.server.held_replies.is_full(0, 0):
            node.reactor.burst(0.01)
        sock.sendall(b"DEL k\r\n")
        assert node.reactor.burst(0.01) == 0
        assert _receive(sock) == b""
        output_commit.switch_off(node.server)
        node.reactor.flush_pending()
        while node.server.keyspace.size():
            node.reactor.burst(0.01)
        assert _receive(sock).startswith(b":%d" % (HELD_MAX_BYTES + 1))


def test_a_hundred_clients_at_once(node: ReactorNode) -> None:
    sockets = [node.connect() for _ in range(100)]
    for number, sock in enumerate(sockets):
        sock.sendall(encode_command([b"SET", b"key:%d" % number, b"v"]))
    for sock in sockets:
        assert node.serve_until_received(sock, 5) == b"+OK\r\n"
        sock.close()
    assert node.server.keyspace.size() == 100


def test_many_new_connections_do_not_delay_others(node: ReactorNode) -> None:
    with ExitStack() as stack:
        old = stack.enter_context(node.connect())
        node.reactor.burst(0.01)
        for _ in range(100):
            stack.enter_context(node.connect())
        old.sendall(b"PING\r\n")
        node.reactor.burst(0.01)
        assert _receive(old) == b"+PONG\r\n"
        assert len(node.server.clients) < 100
        while len(node.server.clients) < 101:
            node.reactor.burst(0.01)


@pytest.mark.parametrize("is_exporting", [False, True])
def test_a_burst_waits_for_more_requests_unless_slots_move(node: ReactorNode, is_exporting: bool) -> None:
    waits: list[float] = []
    epoll = node.reactor.poller

    class RecordingEpoll:
        def poll(self, timeout: float) -> list[tuple[int, int]]:
            waits.append(timeout)
            events: list[tuple[int, int]] = epoll.poll(timeout)
            return events

        def __getattr__(self, name: str) -> object:
            return getattr(epoll, name)

    if is_exporting:
        migration = Migration("name", [(0, 0)], "a" * 40, "b" * 40, 0)
        node.server.slot_exports.append(Export(migration, [], {}))
    with closing(node.connect()) as sock:
        node.reactor.poller = RecordingEpoll()
        # On a busy machine, the time of a burst can be over before it waits.
        while len(waits) < 2:
            sock.sendall(b"PING\r\n")
            node.reactor.run()
    assert any(waits) is not is_exporting


class PausingAof(FakeAof):
    """The process is stopped for five seconds during each write."""

    def write(self, data: bytes) -> None:
        super().write(data)
        self.host.server.stopwatch.clock.time_us += 5_000_000


def test_a_node_that_was_stopped_before_its_replies_does_not_acknowledge_writes() -> None:
    cluster_node = TestClusterNode()
    cluster_node.assign_slots(ALL_SLOTS - 1, 1)
    cluster_node.host.aof = PausingAof(cluster_node.host)
    assert cluster_node.run("CONFIG SET appendonly yes") == b"OK"
    node = ReactorNode(cluster_node.engine)
    with closing(node.connect()) as sock:
        node.server.stopwatch.clock.time_us = int(node.server.keyspace.now_ms) * 1000
        sock.sendall(encode_command([b"SET", b"a", b"1"]))
        while not node.server.keyspace.database(0).size:
            node.reactor.burst(0.01)
        node.reactor.burst(0)
        assert holds_writes(node.server)
        assert _receive(sock) == b""
    node.reactor.close_all()


class RecordingSocket(socket.socket):
    """Records what is sent through all such sockets, in `sent`."""

    sent: list[bytes]

    def send(self, data: Any, flags: int = 0) -> int:
        self.sent.append(bytes(data))
        return super().send(data, flags)


def recorded_peers(node, stack, sent, client_count):
    """Connect a replica and clients, and return the clients' ends. What the node sends is added to `sent`."""
    replicas = node.server.replication.replicas
    peers = []
    for number in range(client_count + 1):
        near, far = (stack.enter_context(end) for end in socket.socketpair())
        recording = RecordingSocket(fileno=near.detach())
        recording.sent = sent
        recording.setblocking(False)
        client = add_client(node.server, "127.0.0.1:1", "")
        node.reactor.add(recording, client)
        if number == client_count:
            replicas.add(replicas.get_or_create(client), ONLINE)
        peers.append(far)
    node.server.replication.create_backlog(16 * 1024)
    return peers[:client_count]


def test_replicas_receive_a_write_before_the_client_is_answered(node: ReactorNode) -> None:
    sent: list[bytes] = []
    with ExitStack() as stack:
        (writer,) = recorded_peers(node, stack, sent, 1)
        writer.sendall(encode_command([b"SET", b"a", b"1"]))
        while len(sent) < 2:
            node.reactor.burst(0.01)
    assert b"SET" in sent[0]
    assert sent[1] == b"+OK\r\n"


def burst_with_endless_script(test_node, meanwhile):
    """Run a write and an endless script in one burst. Return what the node has written until the script is killed."""
    sent, sent_while_busy = [], []

    class RecordingAof(FakeAof):
        def write(self, chunks):
            super().write(chunks)
            sent.append(b"file " + b"".join(chunks))

    class BusySockets(SocketControl):
        def answer_sentinels(self):
            clock.time_us += 6_000_000

        def serve_other_clients(self, busy):
            meanwhile()
            node.reactor.serve_other_clients(busy)
            sent_while_busy[:] = sent
            node.server.scripts.gateway.is_killed = True

    test_node.host.aof = RecordingAof(test_node.host)
    test_node.host.sockets = BusySockets()
    assert test_node.run("CONFIG SET appendonly yes appendfsync always") == b"OK"
    node = ReactorNode(test_node.engine)
    clock = node.server.stopwatch.clock
    clock.time_us = int(node.server.keyspace.now_ms) * 1000
    with ExitStack() as stack:
        stack.callback(node.reactor.close_all)
        writer, scripter = recorded_peers(node, stack, sent, 2)
        writer.sendall(b"SET a 1\r\nPING\r\n")
        scripter.sendall(encode_command([b"EVAL", b"while true do end", b"0"]))
        node.reactor.burst(0)
    return sent_while_busy


def test_requests_before_an_endless_script_are_answered_after_file_and_stream():
    file, stream, replies = burst_with_endless_script(TestNode(), lambda: None)
    assert file.startswith(b"file ")
    assert b"SET" in file
    assert b"SET" in stream
    assert replies == b"+OK\r\n+PONG\r\n"


def test_a_node_that_was_stopped_during_a_script_does_not_acknowledge_earlier_writes():
    cluster_node = TestClusterNode()
    cluster_node.assign_slots(ALL_SLOTS - 1, 1)
    server = cluster_node.server
    monotonic_ms = server.stopwatch.clock.monotonic_ms
    sent = burst_with_endless_script(cluster_node, lambda: handle_event(server, Tick(), monotonic_ms(), is_busy=True))
    assert holds_writes(server)
    assert [b"SET" in each for each in sent] == [True, True]
