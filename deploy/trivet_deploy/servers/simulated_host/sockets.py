"""The sockets of a simulated machine, and their poller. They have the methods of real ones that drivers use."""

import errno
import itertools
import os
import socket
from collections import deque
from collections.abc import Callable, Iterable
from typing import Final, Protocol, Self

from trivet_deploy.servers.simulated_host.errors import os_error
from trivet_deploy.servers.simulated_host.network import Network, Pipe, Signal
from trivet_wire.host.sockets import BROKEN, READABLE, RESET_ON_CLOSE, WRITABLE, ListenError

# What the buffers of both kernels hold together.
_WINDOW_BYTES: Final = 512 * 1024
_FIRST_PORT: Final = 32768
_PORTS: Final = 28000

Endpoint = tuple[str, int]


class Waiter(Protocol):
    def wake(self) -> None: ...


class Interface:
    """The network side of one machine. `interfaces` has those of all machines, by address."""

    def __init__(self, network: Network, interfaces: dict[str, "Interface"], address: str) -> None:
        self.network = network
        self.interfaces = interfaces
        self.address = address
        self.listeners: dict[int, Listener] = {}
        # The open sockets, by descriptor.
        self.sockets: dict[int, _Base] = {}
        self.descriptors = itertools.count(10)
        interfaces[address] = self

    def listen(self, port: int) -> "Listener":
        if port in self.listeners:
            raise ListenError(f"{self.address}:{port}: bind: {os.strerror(errno.EADDRINUSE)}", port)
        self.listeners[port] = Listener(self, port)
        return self.listeners[port]

    def stop_listening(self, port: int) -> None:
        del self.listeners[port]

    def connect(self, peer: Endpoint) -> "Socket":
        """Begin to connect. The socket becomes writable when that has ended; see Socket.check_connected()."""
        if peer[0] not in self.interfaces:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        source = (self.address, _FIRST_PORT + next(self.descriptors) % _PORTS)
        return self.connect_to(self.interfaces[peer[0]], source, peer)

    def connect_to(self, far: "Interface", source: Endpoint, peer: Endpoint) -> "Socket":
        own, other = Socket(self, source, peer), Socket(far, peer, source)
        own.attach(other)
        other.attach(own)
        own.output.route = other.output.route = source[0], *peer
        own.open()
        own.output.send(Signal.CONNECT)
        return own

    def connections(self) -> list["Socket"]:
        return [each for each in self.sockets.values() if isinstance(each, Socket)]

    def close_all(self) -> None:
        """Do what the kernel does when the process has ended."""
        for each in list(self.sockets.values()):
            each.close()

    def lose_all(self) -> None:
        """Forget all connections without telling their peers."""
        connections = self.connections()
        self.close_all()
        for each in connections:
            each.output.break_off()


class _Base:
    family = socket.AF_INET

    def __init__(self, interface: Interface, address: Endpoint) -> None:
        self.waiters: list[Waiter] = []
        self.poller: Poller | None = None
        self.fd = -1
        self._interface = interface
        self._address = address

    def events(self) -> int:
        raise NotImplementedError

    def close(self) -> None:
        if self.poller is not None:
            self.poller.unregister(self.fd)
        self._interface.sockets.pop(self.fd, None)
        self.fd = -1

    def changed(self) -> None:
        for waiter in self.waiters:
            waiter.wake()
        if self.poller is not None:
            self.poller.examine(self)

    def fileno(self) -> int:
        return self.fd

    def getsockname(self) -> Endpoint:
        return self._address

    def setblocking(self, blocks: bool) -> None:
        assert not blocks

    def setsockopt(self, level: int, option: int, value: int | bytes) -> None:
        pass

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Flag(_Base):
    """A descriptor that is readable while it is set, as a pipe from another thread is."""

    def __init__(self, interface: Interface) -> None:
        super().__init__(interface, (interface.address, 0))
        self.is_set = False
        self.fd = next(interface.descriptors)
        interface.sockets[self.fd] = self

    def events(self) -> int:
        return READABLE if self.is_set else 0


class Listener(_Base):
    def __init__(self, interface: Interface, port: int) -> None:
        super().__init__(interface, (interface.address, port))
        self.backlog: deque[Socket] = deque()
        self.fd = next(interface.descriptors)
        interface.sockets[self.fd] = self

    def events(self) -> int:
        return READABLE if self.backlog else 0

    def accept(self) -> tuple["Socket", Endpoint]:
        if not self.backlog:
            raise BlockingIOError
        accepted = self.backlog.popleft()
        return accepted, accepted.getpeername()

    def close(self) -> None:
        if self.fd >= 0:
            self._interface.stop_listening(self._address[1])
            while self.backlog:
                self.backlog.popleft().close()
        super().close()


class Socket(_Base):
    def __init__(self, interface: Interface, address: Endpoint, peer: Endpoint) -> None:
        super().__init__(interface, address)
        self.output: Pipe
        self.other: Socket
        # Called before each send(), in the middle of the sender's work.
        self.send_watcher: Callable[[], object] | None = None
        self._peer = peer
        # What has arrived and has not been read.
        self.input = bytearray()
        self._is_connected = False
        self._has_ended = False
        self._is_shut_down = False
        self._is_full = False
        self._resets_on_close = False
        # The errno of a refused or reset connection.
        self._failure = 0

    def attach(self, other: "Socket") -> None:
        self.other = other
        self.output = Pipe(self._interface.network, self._address[0], self._peer[0], other._arrive)

    def open(self) -> None:
        self.fd = next(self._interface.descriptors)
        self._interface.sockets[self.fd] = self

    def events(self) -> int:
        if self._failure:
            return READABLE | WRITABLE | BROKEN
        readable = READABLE if self.input or self._has_ended else 0
        return readable | (WRITABLE if self._is_connected and not self._is_full else 0)

    def check_connected(self) -> None:
        if self._failure:
            raise os_error(self._failure)

    def getpeername(self) -> Endpoint:
        return self._peer

    def setsockopt(self, level: int, option: int, value: int | bytes) -> None:
        if (level, option) == (socket.SOL_SOCKET, socket.SO_LINGER):
            self._resets_on_close = value == RESET_ON_CLOSE

    def recv(self, size: int) -> bytes:
        if self.fd < 0:
            raise os_error(errno.EBADF)
        if self.input:
            data = bytes(self.input[:size])
            del self.input[:size]
            self.other.offer_room()
            return data
        self.check_connected()
        if not self._has_ended:
            raise BlockingIOError
        return b""

    def send(self, data: bytes | bytearray | memoryview) -> int:
        if self.fd < 0 or self._failure:
            raise os_error(self._failure or errno.EBADF)
        if self.send_watcher is not None:
            self.send_watcher()
        room = _WINDOW_BYTES - self.output.size_bytes - len(self.other.input)
        self._is_full = len(data) >= room
        if room <= 0:
            raise BlockingIOError
        piece = bytes(data[:room])
        self.output.send(piece)
        return len(piece)

    def offer_room(self) -> None:
        """Bytes have left the window. Wake the sender if it has filled that."""
        if self._is_full:
            self._is_full = False
            self.changed()

    def sendmsg(self, buffers: Iterable[bytes | memoryview]) -> int:
        return self.send(b"".join(buffers))

    def shutdown(self) -> None:
        """End the stream to the peer, and go on receiving."""
        if not self._is_shut_down:
            self._is_shut_down = True
            self.output.send(Signal.END)

    def close(self) -> None:
        if self.fd < 0:
            return
        super().close()
        if self._failure:
            return
        if not self._is_connected:
            self.output.clear()
        elif self.input or self._resets_on_close:
            # As Linux does, which also drops what it has not sent yet.
            if not self._interface.network.lets_pass(self.output):
                self.output.clear()
            self.output.send(Signal.RESET)
        else:
            self.output.send(Signal.END)

    def reset(self) -> None:
        """Break the connection at a random byte, as a router might. Both ends get an error."""
        for end in (self, self.other):
            end.output.break_off()
            end.output.send(Signal.RESET)

    def _arrive(self, piece: bytes | Signal) -> None:
        if piece is Signal.CONNECT:
            self._accept()
        elif self.fd < 0:
            if piece is not Signal.RESET and piece is not Signal.END:
                self.output.send(Signal.RESET)
        elif isinstance(piece, bytes):
            # The sender may not know of a reset yet. Its later bytes would follow a gap.
            self.input += b"" if self._failure else piece
        elif piece is Signal.RESET:
            self._failure = self._failure or (errno.ECONNRESET if self._is_connected else errno.ECONNREFUSED)
        else:
            self._is_connected = True
            self._has_ended = piece is Signal.END
        self.changed()

    def _accept(self) -> None:
        listener = self._interface.listeners.get(self._address[1])
        self.output.send(Signal.RESET if listener is None else Signal.ACCEPT)
        if listener is not None:
            self.open()
            self._is_connected = True
            listener.backlog.append(self)
            listener.changed()


class Poller:
    """It never waits in poll(): tasks wait until it is readable."""

    def __init__(self, interface: Interface) -> None:
        self.waiters: list[Waiter] = []
        self._sockets = interface.sockets
        self._fd = next(interface.descriptors)
        self._wanted: dict[int, int] = {}
        # The sockets that may be ready.
        self._changed: dict[int, _Base] = {}

    def register(self, fd: int, events: int) -> None:
        watched = self._sockets[fd]
        watched.poller = self
        self._wanted[fd] = events | BROKEN
        self.examine(watched)

    modify = register

    def unregister(self, fd: int) -> None:
        self._sockets[fd].poller = None
        del self._wanted[fd]
        self._changed.pop(fd, None)

    def examine(self, watched: _Base) -> None:
        if watched.events() & self._wanted[watched.fd]:
            self._changed[watched.fd] = watched
            for waiter in self.waiters:
                waiter.wake()

    def poll(self, timeout_s: float) -> list[tuple[int, int]]:
        ready = []
        for fd, watched in list(self._changed.items()):
            if events := watched.events() & self._wanted[fd]:
                ready.append((fd, events))
            else:
                del self._changed[fd]
        return ready

    def events(self) -> int:
        return READABLE if self._changed and self.poll(0) else 0

    def fileno(self) -> int:
        return self._fd

    def close(self) -> None:
        for fd in list(self._wanted):
            self.unregister(fd)
