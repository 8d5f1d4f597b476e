"""The network of `trivet proxy` inside this process.

The proxy belongs to the application's side. So the connections to it have no faults, and each connection from it to a
server passes through a `ClientConnection`, like one of the application.
"""

import selectors
from collections.abc import Callable

from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.simulated_host.scheduler import Scheduler
from trivet_deploy.servers.simulated_host.sockets import Endpoint, Interface, Listener, Socket
from trivet_deploy.testing.in_process.clients import ClientConnection
from trivet_deploy.testing.in_process.loopback import Loopback, LoopbackInterface
from trivet_wire.host.sockets import READABLE, WRITABLE


class ProxyInterface(LoopbackInterface):
    def __init__(self, loopback: Loopback, port: int) -> None:
        super().__init__(loopback, port)
        # It listens on the ports of the servers, in their place.
        self._relay = Interface(loopback.network, {}, LOOPBACK)

    def connect(self, peer: Endpoint, source_port: int = 0) -> Socket:
        port = peer[1]
        if port not in self._loopback.owners:
            return super().connect(peer, source_port)
        if port not in self._relay.listeners:
            listener = self._relay.listen(port)
            listener.waiters.append(_Acceptor(self._loopback, listener))
        return self.connect_to(self._relay, (LOOPBACK, source_port or self._loopback.source_port()), (LOOPBACK, port))


class _Acceptor:
    def __init__(self, loopback: Loopback, listener: Listener) -> None:
        self._loopback = loopback
        self._listener = listener

    def wake(self) -> None:
        while self._listener.backlog:
            sock, (_, source_port) = self._listener.accept()
            watcher = _Watcher(sock, self._loopback.network.scheduler)
            ClientConnection(
                self._loopback, sock, watcher.watch, sock.getsockname()[1], source_port, reads_at_once=False
            )


class _Watcher:
    """Does for one simulated socket what a selector does for real ones."""

    def __init__(self, sock: Socket, scheduler: Scheduler) -> None:
        self._sock = sock
        self._scheduler = scheduler
        self._events = 0
        self._serve: Callable[[], None] | None = None
        self._is_awake = False
        sock.waiters.append(self)

    def watch(self, events: int, serve: Callable[[], None]) -> None:
        reads, writes = events & selectors.EVENT_READ, events & selectors.EVENT_WRITE
        self._events, self._serve = (READABLE if reads else 0) | (WRITABLE if writes else 0), serve
        self.wake()

    def wake(self) -> None:
        if not self._is_awake and self._sock.events() & self._events:
            self._is_awake = True
            self._scheduler.call_soon(self._run)

    def _run(self) -> None:
        self._is_awake = False
        if self._serve is not None and self._events:
            self._serve()
