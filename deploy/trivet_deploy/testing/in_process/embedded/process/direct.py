"""The short way between a client and an embedded server, while no fault is active.

The simulated network and a turn of the scheduler cost three times as much as a command. So a connection hands bytes
directly from the real socket to the server's simulated one and back, and a node that expects further requests waits
for them in its poller, as a real node does. Bytes take the short way only if no earlier ones are on the long way.
"""

import socket
from collections.abc import Callable
from functools import partial
from typing import Final

from trivet_deploy.servers.simulated_host.sockets import Interface, Poller, Socket
from trivet_deploy.testing.in_process.clients import ClientConnection, ClientSockets
from trivet_deploy.testing.in_process.embedded.process.clock import OWNER_CLOCK, RealScheduler
from trivet_node.shell.other_tasks import OtherTasks

# A larger buffer would cost system calls of the allocator.
_RECEIVE_BYTES: Final = 64 * 1024


class DirectConnection(ClientConnection):
    _scheduler: RealScheduler

    def __init__(self, clients: ClientSockets, sock: socket.socket, port: int, source_port: int) -> None:
        self._has_faults = self._is_clear = False
        super().__init__(clients.loopback, sock, partial(clients.watch, sock), port, source_port, reads_at_once=False)
        self._far.other.send = self._send_reply  # type: ignore[method-assign]

    def _apply_rules(self) -> None:
        assert self._links is not None
        self._has_faults = bool(self._links.rules or self._links.delays or self._links.observer)
        self._is_clear = False
        super()._apply_rules()

    def _move(self, *, reads_client: bool = True) -> None:
        if reads_client and self._is_clear and self._take_request():
            return
        super()._move(reads_client=reads_client)
        is_ending = self._is_closed or self._has_client_ended or self._has_server_ended
        has_rest = self._to_server or self._to_client or self._far.input
        self._is_clear = not (self._has_faults or is_ending or has_rest) and self._tap.passes_all

    def _take_request(self) -> bool:
        """Return False if the long way must read the socket."""
        end = self._far.other
        # A request to a replica must not overtake the write that the client has made before.
        if end.fd < 0 or end.input or self._far.output.size_bytes or self._scheduler.has_late_timer():
            return False
        try:
            data = self._near.recv(_RECEIVE_BYTES)
        except BlockingIOError:
            return True
        except OSError:
            self.close(resets=True)
            return True
        if not data:
            return False
        if not self._conversation.skim(data):
            data = self._tap.from_client(data)
            self._is_clear = self._tap.passes_all
        end.input += data
        end.changed()
        return True

    def _send_reply(self, data: bytes | bytearray | memoryview) -> int:
        end = self._far.other
        if self._is_clear and end.fd >= 0 and not end.output.size_bytes and not self._far.input:
            try:
                sent = self._near.send(data)
            except OSError:
                # The long way waits for a client that reads slowly, and tells the server of one that has left.
                pass
            else:
                self._conversation.note_reply()
                return sent
        return Socket.send(end, data)


class WaitingPoller(Poller):
    """If `may_wait` is set, the next poll() waits for real sockets and serves them. That runs no other server."""

    def __init__(self, interface: Interface, clients: ClientSockets, waited: Callable[[], None]) -> None:
        super().__init__(interface)
        self.may_wait = False
        self._clients = clients
        self._waited = waited

    def poll(self, timeout_s: float) -> list[tuple[int, int]]:
        may_wait, self.may_wait = self.may_wait, False
        if may_wait:
            for fd, watched in self._changed.items():
                if watched.events() & self._wanted[fd]:
                    timeout_s = 0
            ready = self._clients.ready(timeout_s)
            self._waited()
            # Otherwise the scheduler serves the sockets, when the owner has told the time.
            if not OWNER_CLOCK.is_mocked:
                for serve in ready:
                    serve()
        return Poller.poll(self, 0)


class OtherServers(OtherTasks):
    """Lets the reactor wait in its poller. `idle_s` tells for how long no other task or server has work."""

    def __init__(self, poller: WaitingPoller, idle_s: Callable[[], float]) -> None:
        super().__init__()
        self._poller = poller
        self._idle_s = idle_s

    def idle_s(self) -> float:
        seconds = self._idle_s()
        self._poller.may_wait = seconds > 0
        return seconds
