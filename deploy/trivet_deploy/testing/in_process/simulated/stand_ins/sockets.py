"""Leads connections to the simulated servers into the world, and lets the world run while a socket would block.

The descriptor of such a connection becomes one end of a real socket pair, so that poll() and event loops work with it.
"""

import _socket
import contextlib
import errno
import os
import re
import select
import socket
from collections import Counter
from collections.abc import Callable, Collection
from functools import partial
from typing import Any, Final

from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.simulated_host.errors import os_error
from trivet_deploy.testing.addresses import redirected
from trivet_deploy.testing.in_process.clients import ClientSockets
from trivet_deploy.testing.in_process.simulated import callers, real
from trivet_deploy.testing.in_process.simulated.findings import Findings
from trivet_deploy.testing.in_process.simulated.stand_ins.descriptors import Usage, addresses_of, take_error, usage_of
from trivet_deploy.testing.in_process.simulated.stand_ins.patches import replace
from trivet_deploy.testing.in_process.simulated.timeline import Timeline
from trivet_deploy.testing.in_process.simulated.turns import Ended, Turns, joined
from trivet_deploy.testing.in_process.simulated.waits import Kind, never

_REAL: Final = _socket.socket
_ACCEPT: Final = socket.socket.accept
_OWN_NAMES: Final = (LOOPBACK, "localhost", "::1")
_CONNECTING_S: Final = 0.0003
# A client that tries again without sleeping would need thousands of attempts for each second. So they get slower.
_QUICK_REFUSALS: Final = 100
_SLOW_REFUSAL_S: Final = 0.01
# What has arrived for the application and can be read at once, as in the receive buffer of TCP. Linux doubles this
# number, and by default permits no greater one. The default of a pair differs between systems: macOS has 8 KB.
_ARRIVED_BYTES: Final = 208 * 1024
_COMMAND: Final = re.compile(rb"\*\d+\r\n\$")


class _Servers:
    clients: ClientSockets
    ports: Collection[int] = ()
    # For each port, the refusals since it last took a connection.
    refusals: Counter[int]


class _WorldEnd(socket.socket):
    """The world's end of a pair. Whatever it does may end a wait of the application."""

    timeline: Timeline
    recv = _REAL.recv

    def send(self, *arguments: Any) -> int:
        self.timeline.interrupt()
        return _REAL.send(self, *arguments)

    def close(self) -> None:
        self.timeline.interrupt()
        super().close()


def install(undo: contextlib.ExitStack, clients: ClientSockets, ports: Collection[int]) -> None:
    _Servers.clients, _Servers.ports, _Servers.refusals = clients, ports, Counter()
    undo.callback(delattr, _Servers, "clients")
    undo.callback(setattr, _Servers, "ports", ())
    for name, stand_in in _METHODS.items():
        replace(undo, socket.socket, name, stand_in)


def _connect(sock: socket.socket, address: Any) -> None:
    address = redirected(address)
    turns = Turns.current
    if turns is None and _is_simulated(sock, address):
        raise ConnectionRefusedError(errno.ECONNREFUSED, "Only their own process can reach simulated servers")
    if turns is None or turns.is_inside():
        _REAL.connect(sock, address)
    elif _is_simulated(sock, address):
        _connect_to_world(turns, sock, address[1])
    else:
        if joined():
            _note_real(turns, usage_of(sock), f"connected to {address}")
            _note_address(address)
        _REAL.connect(sock, address)


def _is_simulated(sock: socket.socket, address: Any) -> bool:
    is_tcp = sock.type == socket.SOCK_STREAM and isinstance(address, tuple) and len(address) > 1
    return is_tcp and address[0] in _OWN_NAMES and address[1] in _Servers.ports


def _connect_to_world(turns: Turns, sock: socket.socket, port: int) -> None:
    clients, usage = _Servers.clients, usage_of(sock)
    if usage.addresses is not None:
        raise os_error(errno.EISCONN)
    turns.processes.connecting(turns.process())
    actor, blocks = turns.admit(), sock.gettimeout() != 0
    actor.note_use_of_servers()
    if Findings.current is not None:
        Findings.current.has_connected = True
    if actor.is_guest:
        turns.outside.touch()
    elif blocks or port not in clients.loopback.owners:
        is_slow = _Servers.refusals[port] > _QUICK_REFUSALS and port not in clients.loopback.owners
        with contextlib.suppress(Ended):
            turns.wait(Kind.SLEEP, never, _SLOW_REFUSAL_S if is_slow else _CONNECTING_S)
    else:
        turns.look()
    if sock.family != socket.AF_INET or port not in clients.loopback.owners:
        _Servers.refusals[port] += 1
        turns.processes.refused(turns.process(), port)
        if blocks:
            raise os_error(errno.ECONNREFUSED)
        # As with TCP, the caller learns of the refusal from its event loop, where the other tasks run meanwhile.
        _make_pair(sock).close()
        usage.is_pair, usage.error = True, errno.ECONNREFUSED
        raise os_error(errno.EINPROGRESS)
    del _Servers.refusals[port]
    end = _WorldEnd(fileno=_make_pair(sock).detach())
    end.timeline = turns.timeline
    _REAL.setsockopt(end, socket.SOL_SOCKET, socket.SO_SNDBUF, _ARRIVED_BYTES)
    _REAL.setsockopt(sock, socket.SOL_SOCKET, socket.SO_RCVBUF, _ARRIVED_BYTES)
    source_port = clients.loopback.source_port()
    usage.addresses = (LOOPBACK, port), (LOOPBACK, source_port)
    turns.processes.connected(turns.process(), sock, source_port)
    turns.timeline.submitted.append(partial(clients.connect, end, port, source_port))


def _make_pair(sock: socket.socket) -> _socket.socket:
    """Make a socket one end of a pair, and return the other."""
    near, far = _socket.socketpair()
    os.dup2(near.fileno(), sock.fileno(), inheritable=False)
    near.close()
    sock.settimeout(sock.gettimeout())
    return far


def _connect_ex(sock: socket.socket, address: Any) -> int:
    try:
        _connect(sock, address)
    except socket.gaierror:
        raise
    except OSError as error:
        return error.errno or errno.EAGAIN
    return 0


def _note_real(turns: Turns, usage: Usage, deed: str) -> None:
    turns.outside.touch()
    if not usage.is_noted:
        usage.is_noted = True
        turns.outside.note(f"A real socket {deed} at {{place}}. Its peer runs in real time.")


def _note_address(address: object, *, is_server: bool = False) -> None:
    if (findings := Findings.current) is not None:
        text = f"{address[0]}:{address[1]}" if isinstance(address, tuple) else str(address)
        if text not in findings.real_addresses:
            findings.real_addresses[text] = callers.place()
        if is_server:
            findings.real_servers.add(text)


def _note_request(sock: socket.socket, data: Any) -> None:
    """The application may have connected before the simulation, so its first request counts too."""
    usage = usage_of(sock)
    if usage.addresses is None and not (usage.is_pair or usage.is_accepted):
        with contextlib.suppress(OSError, TypeError):
            _note_address(_REAL.getpeername(sock), is_server=bool(_COMMAND.match(data)))


def _joined_for(sock: socket.socket) -> Turns | None:
    """A simulated server answers only while the world runs, also to a tool or a debugger."""
    return joined(also_tools=addresses_of(sock) is not None)


def _waited(sock: socket.socket, events: int, flags: int = 0, *, is_listener: bool = False) -> bool:
    """Wait until a call would not block, and return True; False if the real call is to wait. Raises TimeoutError."""
    turns = _joined_for(sock)
    if turns is None:
        if (current := Turns.current) is not None and addresses_of(sock) is not None and not current.is_inside():
            current.admit()
            current.outside.touch()
        return False
    usage, timeout_s = usage_of(sock), sock.gettimeout()
    if events == select.POLLOUT and usage.addresses is not None:
        turns.processes.sending(turns.process(), sock, usage.addresses[1][1])
    is_real = usage.addresses is None and not usage.is_pair and not is_listener
    if usage.addresses is not None and (actor := turns.actor()) is not None:
        actor.note_use_of_servers()
    if is_real:
        _note_real(turns, usage, "was used")
    elif events == select.POLLOUT and usage.addresses is not None and not callers.is_client(callers.caller()):
        turns.timeline.note_turn()
    is_ready = partial(real.is_ready, sock.fileno(), events)
    if timeout_s == 0 or flags & socket.MSG_DONTWAIT:
        turns.look()
    elif not is_ready():
        expects_answer = is_real and not usage.is_accepted
        try:
            # Another thread may close the socket meanwhile.
            if not turns.wait(
                Kind.DESCRIPTOR, lambda: sock.fileno() < 0 or is_ready(), timeout_s, lambda: expects_answer
            ):
                raise TimeoutError("timed out")
        except Ended:
            return False
    if is_real:
        turns.outside.touch()
        usage.has_sent_last = events == select.POLLOUT
    return True


def _receiver(name: str, flags_at: int) -> Callable[..., Any]:
    method = getattr(_REAL, name)

    def receive(sock: socket.socket, *arguments: Any, **keywords: Any) -> Any:
        _waited(sock, select.POLLIN, arguments[flags_at] if len(arguments) > flags_at else keywords.get("flags", 0))
        return method(sock, *arguments, **keywords)

    return receive


def _send(sock: socket.socket, data: Any, flags: int = 0, /) -> int:
    if not _waited(sock, select.POLLOUT, flags):
        return _REAL.send(sock, data, flags)
    _note_request(sock, data)
    if sock.gettimeout() is not None or flags & socket.MSG_DONTWAIT:
        return _REAL.send(sock, data, flags)
    # Without a timeout, the real call returns only when it has sent all.
    view = memoryview(data).cast("B")
    sent = _REAL.send(sock, view, flags | socket.MSG_DONTWAIT)
    while sent < len(view):
        sent += _REAL.send(sock, view[sent:], flags | (socket.MSG_DONTWAIT if _waited(sock, select.POLLOUT) else 0))
    return sent


def _sendall(sock: socket.socket, data: Any, flags: int = 0, /) -> None:
    if _joined_for(sock) is None:
        _waited(sock, select.POLLOUT)
        _REAL.sendall(sock, data, flags)
        return
    view = memoryview(data).cast("B")
    sent = _send(sock, view, flags)
    while sent < len(view):
        sent += _send(sock, view[sent:], flags)


def _sendmsg(sock: socket.socket, buffers: Any, *arguments: Any) -> int:
    if not arguments and (addresses_of(sock) is not None or (sock.type == socket.SOCK_STREAM and joined())):
        return _send(sock, b"".join(buffers))
    _waited(sock, select.POLLOUT)
    return _REAL.sendmsg(sock, buffers, *arguments)


def _accept(listener: socket.socket) -> tuple[socket.socket, Any]:
    has_waited = _waited(listener, select.POLLIN, is_listener=True)
    sock, address = _ACCEPT(listener)
    if has_waited:
        usage_of(sock).is_accepted = True
    return sock, address


def _setsockopt(sock: socket.socket, level: int, *arguments: Any) -> None:
    if level == socket.SOL_SOCKET or addresses_of(sock) is None:
        _REAL.setsockopt(sock, level, *arguments)


def _getsockopt(sock: socket.socket, level: int, option: int, *size: int) -> Any:
    if (level, option, size) == (socket.SOL_SOCKET, socket.SO_ERROR, ()) and (error := take_error(sock)):
        return error
    return _REAL.getsockopt(sock, level, option, *size)


def _getpeername(sock: socket.socket) -> Any:
    name, addresses = _REAL.getpeername(sock), addresses_of(sock)
    return name if addresses is None else addresses[0]


def _getsockname(sock: socket.socket) -> Any:
    name, addresses = _REAL.getsockname(sock), addresses_of(sock)
    return name if addresses is None else addresses[1]


_METHODS: Final[dict[str, Callable[..., Any]]] = {
    "connect": _connect,
    "connect_ex": _connect_ex,
    "accept": _accept,
    "recv": _receiver("recv", 1),
    "recv_into": _receiver("recv_into", 2),
    "recvfrom": _receiver("recvfrom", 1),
    "send": _send,
    "sendall": _sendall,
    "sendmsg": _sendmsg,
    "setsockopt": _setsockopt,
    "getsockopt": _getsockopt,
    "getpeername": _getpeername,
    "getsockname": _getsockname,
}
