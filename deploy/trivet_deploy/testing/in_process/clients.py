"""The connections of the application. Each joins a real socket to a simulated one, and causes the faults of clients.

Only code inside the world may call these, except for ClientSockets.ready().
"""

import contextlib
import selectors
import socket
from collections.abc import Callable
from functools import partial
from typing import Final

from trivet_deploy.faults.conversation import Conversation
from trivet_deploy.faults.rules import CLIENTS
from trivet_deploy.faults.tap import Tap
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.simulated_host.sockets import Socket
from trivet_deploy.testing.in_process.loopback import InProcessLinks, Loopback, LoopbackInterface
from trivet_wire.host.sockets import RESET_ON_CLOSE, WRITABLE
from trivet_wire.process import portable

_RECEIVE_BYTES: Final = 256 * 1024


class ClientSockets:
    """The real sockets of one world, each with the function that serves it."""

    def __init__(self, loopback: Loopback) -> None:
        self.loopback = loopback
        self._selector = portable.new_selector()
        # For each socket: the number that gives it its turn, and its events.
        self._watched: dict[socket.socket, tuple[int, int]] = {}
        self._added = 0

    def watch(self, sock: socket.socket, events: int, serve: Callable[[], None]) -> None:
        """Call `serve` when a socket has one of these events of `selectors`. With 0, forget the socket."""
        self._added += sock not in self._watched
        number, before = self._watched.pop(sock, (self._added, 0))
        if before and before != events:
            self._selector.unregister(sock)
        if events and before != events:
            self._selector.register(sock, events, (number, serve))
        if events:
            self._watched[sock] = number, events

    def ready(self, timeout_s: float | None) -> list[Callable[[], None]]:
        """Wait for sockets, and return the functions that serve them. Their order does not depend on the kernel."""
        events = self._selector.select(timeout_s)
        if len(events) == 1:
            return [events[0][0].data[1]]
        return [serve for _, serve in sorted(key.data for key, _ in events)]

    def connect(self, sock: socket.socket, port: int, source_port: int = 0) -> "ClientConnection":
        """Join `sock`, whose peer is the application, to the server that listens on a port."""
        return ClientConnection(self.loopback, sock, partial(self.watch, sock), port, source_port, reads_at_once=True)

    def close(self) -> None:
        for sock in self._watched:
            sock.close()
        self._selector.close()


class ClientConnection:
    """Moves bytes both ways. It reads from one side only when the other has taken all earlier bytes.

    `watch` is like ClientSockets.watch() for the socket `near`, whose peer is the client.
    """

    def __init__(
        self,
        loopback: Loopback,
        near: socket.socket | Socket,
        watch: Callable[[int, Callable[[], None]], None],
        port: int,
        source_port: int,
        *,
        reads_at_once: bool,
    ) -> None:
        owner = loopback.owners.get(port)
        self.port = port
        self._links: InProcessLinks | None = None if owner is None else owner.links
        self._scheduler = loopback.network.scheduler
        self._watch = watch
        self._near = near
        self._far = LoopbackInterface(loopback, CLIENTS, self._links).connect((LOOPBACK, port), source_port)
        self._conversation = Conversation(self._links.loses if self._links else lambda *_: False)
        self._tap = Tap(port, self._conversation, self.wake)
        self._tap.connection = self._far.getsockname()[1]
        self._to_server = bytearray()
        self._to_client = bytearray()
        self._has_client_ended = self._has_server_ended = self._is_closed = self._is_awake = False
        near.setblocking(False)
        self._far.waiters.append(self)
        if self._links is not None:
            self._links.watchers[self._apply_rules] = None
            self._apply_rules()
        self._move(reads_client=reads_at_once)

    def wake(self) -> None:
        """The simulated socket has changed, or the tap has released bytes."""
        if not self._is_awake:
            self._is_awake = True
            self._scheduler.call_soon(partial(self._move, reads_client=False))

    def _apply_rules(self) -> None:
        assert self._links is not None
        self._conversation.rules = rules = self._links.rules_of_clients(self.port)
        if any(rule.kind == "cut" for rule in rules):
            self.close(resets=True)

    def _move(self, *, reads_client: bool = True) -> None:
        self._is_awake = False
        if self._is_closed:
            return
        try:
            self._move_requests(reads_client)
            self._move_replies()
        except OSError:
            # A server that refuses a long request sends its reason before the reset, and a real socket keeps that.
            with contextlib.suppress(OSError):
                self._move_replies()
            self.close(resets=True)
            return
        is_over = self._tap.is_lost or (self._has_server_ended and not self._tap.holds_replies)
        if is_over and not self._to_client:
            self.close()
            return
        reads = 0 if self._to_server or self._has_client_ended else selectors.EVENT_READ
        self._watch(reads | (selectors.EVENT_WRITE if self._to_client else 0), self._move)

    def _move_requests(self, reads_client: bool) -> None:
        tap = self._tap
        tap.observer = self._links.observer if self._links else None
        if tap.holds_requests:
            self._to_server += tap.from_client(b"")
        if reads_client and not self._to_server and not self._has_client_ended:
            with contextlib.suppress(BlockingIOError):
                data = self._near.recv(_RECEIVE_BYTES)
                self._has_client_ended = not data
                self._to_server += tap.from_client(data)
                if self._has_client_ended:
                    tap.ended(by_client=True)
        if self._far.events() & WRITABLE:
            with contextlib.suppress(BlockingIOError):
                if self._to_server:
                    del self._to_server[: self._far.send(self._to_server)]
                if self._has_client_ended and not self._to_server and not tap.holds_requests:
                    # The client may still wait for replies.
                    self._far.shutdown()

    def _move_replies(self) -> None:
        if self._tap.holds_replies:
            self._to_client += self._tap.from_server(b"")
        with contextlib.suppress(BlockingIOError):
            while True:
                while self._to_client:
                    del self._to_client[: self._near.send(self._to_client)]
                if self._has_server_ended or self._tap.is_lost:
                    return
                data = self._far.recv(_RECEIVE_BYTES)
                self._to_client += self._tap.from_server(data)
                self._has_server_ended = not data or self._conversation.is_lost

    def close(self, *, resets: bool = False) -> None:
        if self._is_closed:
            return
        self._is_closed = True
        self._tap.ended(by_client=False)
        if self._links is not None:
            del self._links.watchers[self._apply_rules]
        self._watch(0, self._move)
        if resets:
            with contextlib.suppress(OSError):
                self._near.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_ON_CLOSE)
        self._near.close()
        self._far.close()
