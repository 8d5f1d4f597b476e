"""A node for tests: the real engine with a fake host, without sockets, on a clock that the test moves."""

import random
from functools import cached_property
from typing import Any, Final

import hiredis

from tests.support.clocks import StillClock
from tests.support.fake_host import FakeHost
from trivet_node.clients.client import Client
from trivet_node.config.settings import Config
from trivet_node.engine import Engine
from trivet_node.metrics.clock import Clock
from trivet_node.server import checks
from trivet_node.server.connections.lifecycle import add_client, remove_client
from trivet_node.server.state import Server
from trivet_node.shell.clock import MONOTONIC_START_MS
from trivet_wire.connection import Argument, encode_request
from trivet_wire.quoting import split_words

START_MS: Final = 1_700_000_000_000
_BACKLOG_BYTES: Final = 4 << 20
_NOTHING: Final = object()


def parse_replies(data: bytes) -> list[Any]:
    """Return the replies in `data` as Python values: strings as bytes, errors as str, maps as dict."""
    reader = hiredis.Reader(notEnoughData=_NOTHING)
    reader.feed(data)
    replies: list[Any] = []
    while (reply := reader.gets()) is not _NOTHING:
        replies.append(_without_exceptions(reply))
    return replies


def _without_exceptions(reply: Any) -> Any:
    """Return a reply with every error as its text, also inside arrays."""
    if isinstance(reply, hiredis.ReplyError):
        return str(reply)
    return [_without_exceptions(item) for item in reply] if isinstance(reply, list) else reply


class Connection:
    """One client of a TestNode."""

    def __init__(self, engine: Engine, client: Client) -> None:
        self.engine = engine
        self.client = client

    def send(self, data: bytes | str) -> bytes:
        """Send bytes, and return the bytes that the node has written to this client so far."""
        self.engine.feed(self.client, data.encode() if isinstance(data, str) else data)
        while self.engine.unfinished:
            self.engine.continue_turns()
        checks.check_invariants(self.engine.server)
        return self.read_bytes()

    def send_request(self, *arguments: Argument) -> bytes:
        """Send one request, and return the bytes that the node has written to this client so far."""
        return self.send(encode_request(arguments))

    def call(self, *arguments: Argument) -> Any:
        """Send one request and return its reply; see parse_replies()."""
        (reply,) = parse_replies(self.send_request(*arguments))
        return reply

    def run(self, line: str) -> Any:
        """Send one request, written as in redis-cli, and return its reply; see parse_replies()."""
        words = split_words(line.encode())
        assert words, line
        return self.call(*words)

    def run_all(self, lines: str) -> list[Any]:
        """Send inline commands, separated by newlines, and return everything that the client received."""
        return parse_replies(self.send(lines + "\r\n"))

    def info(self, section: str) -> dict[str, str]:
        """Return the fields of a section of INFO."""
        lines = self.run(f"INFO {section}").decode().splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line)

    def read(self) -> list[Any]:
        """Return the replies and pushes that the client received since the last call of any method."""
        return parse_replies(self.read_bytes())

    def read_bytes(self) -> bytes:
        return self.client.reply.take()


class TestNode:
    """One node. Tests speak to it as its `first` client, or as others from connect()."""

    __test__ = False

    def __init__(
        self,
        config: Config | None = None,
        *,
        seed: int | str = 1,
        run_id: str = "a" * 40,
        now_ms: int = START_MS,
        monotonic_ms: int = MONOTONIC_START_MS,
        clock: Clock | None = None,
    ) -> None:
        self.host = FakeHost()
        clock = clock or StillClock(now_ms * 1000 + 123_456, now_ms - monotonic_ms)
        self.server = Server(config or Config(), self.host, random.Random(seed), run_id, now_ms, clock=clock)
        self.host.server = self.server
        self.engine = Engine(self.server)
        self.keyspace = self.server.keyspace
        self.database = self.keyspace.database(0)
        self._stream_offset = 0

    @cached_property
    def first(self) -> Connection:
        """The client that call() and run() speak for."""
        return self.connect()

    def connect(self, address: str = "127.0.0.1:50000") -> Connection:
        """Return a new client with this address."""
        return Connection(self.engine, add_client(self.server, address, "127.0.0.1:6379"))

    def disconnect(self, connection: Connection) -> None:
        """Remove a client, as when its socket has closed."""
        remove_client(self.server, connection.client)

    def send_request(self, *arguments: Argument) -> bytes:
        """Send one request of the first client, and return the bytes that it has received."""
        return self.first.send_request(*arguments)

    def call(self, *arguments: Argument) -> Any:
        """Send one request of the first client and return its reply; see parse_replies()."""
        return self.first.call(*arguments)

    def run(self, line: str) -> Any:
        """Send one request of the first client, written as in redis-cli, and return its reply."""
        return self.first.run(line)

    def advance(self, milliseconds: int) -> None:
        """Move the clock without a tick of the engine."""
        self.server.set_time(self.keyspace.now_ms + milliseconds)

    def step_clock(self, milliseconds: int) -> None:
        """Set the time of day, while no time passes."""
        self.server.stopwatch.clock.lead_ms += milliseconds
        self.advance(milliseconds)

    def tick(self, milliseconds: int = 0) -> bool:
        """Move the clock and run the engine's periodic work. Return whether more of that work is left."""
        return self.engine.tick(int(self.keyspace.now_ms) + milliseconds)

    def record_stream(self, backlog_bytes: int = _BACKLOG_BYTES) -> None:
        """Keep the replication stream from now on; see take_stream()."""
        self.server.replication.no_replicas_since_ms = self.server.monotonic_ms
        self._stream_offset = self.server.replication.create_backlog(backlog_bytes).first_offset()

    def take_stream_bytes(self) -> bytes:
        """Return the replication stream since record_stream() or the last call."""
        backlog = self.server.replication.backlog
        assert backlog is not None
        data = backlog.since(self._stream_offset)
        self._stream_offset = int(backlog.next_offset)
        return data

    def take_stream(self) -> list[list[bytes]]:
        """Return the commands in the replication stream since record_stream() or the last call."""
        return parse_replies(self.take_stream_bytes())
