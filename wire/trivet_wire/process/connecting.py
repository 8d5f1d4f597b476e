"""Connects to other servers, with or without TLS: in a trio task, or blocking."""

import contextlib
import errno
import os
import select
import socket
import ssl
import time
from collections.abc import Callable
from concurrent.futures import wait
from typing import Any, Final

import attrs
import trio

from trivet_wire.addresses import Address
from trivet_wire.resolving import Lookup, Targets, resolving, start_lookup
from trivet_wire.tcp import attempts, open_tcp
from trivet_wire.units import MS_PER_S

_WAIT_MS: Final = 50


@attrs.frozen
class Patience:
    """How long each blocking wait may take, and what to call 20 times a second in it. Waits raise TimeoutError."""

    timeout_s: float
    meanwhile: Callable[[], None]

    def wait_for(self, sock: socket.socket, events: int) -> None:
        poll = select.poll()
        poll.register(sock, events)
        self.wait_until(lambda: poll.poll(_WAIT_MS))

    def wait_until(self, wait_briefly: Callable[[], object]) -> None:
        """Repeat a short wait until its result is true."""
        end_s = time.monotonic() + self.timeout_s
        while not wait_briefly():
            self.meanwhile()
            if time.monotonic() >= end_s:
                raise TimeoutError


async def connect(host: str, port: int, tls: ssl.SSLContext | None, source_address: str) -> socket.socket:
    """See Host.connect()."""
    with resolving(host):
        try:
            stream = await _open_tcp(host, port, source_address)
        except OSError as error:
            if all(isinstance(each, ConnectionRefusedError) for each in attempts(error)):
                raise ConnectionRefusedError(*error.args) from error
            raise
    sock = socket.socket(fileno=stream.socket.detach())
    sock.setblocking(False)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock if tls is None else await _begin_tls(sock, tls)


async def _open_tcp(host: str, port: int, source_address: str) -> trio.SocketStream:
    try:
        return await open_tcp(Address(host, port), source_address)
    except OSError as error:
        # Then no attempt has left this host. Trio's error has no number if the source is no address of this host, or of
        # another family than the server's. EINVAL means that a loopback address cannot reach the server.
        is_unusable = all(isinstance(each, OSError) and each.errno in (None, errno.EINVAL) for each in attempts(error))
        if not source_address or not is_unusable:
            raise
    return await open_tcp(Address(host, port))


async def _begin_tls(sock: socket.socket, tls: ssl.SSLContext) -> ssl.SSLSocket:
    """Do the handshake of TLS. Raises OSError, and then closes the socket."""
    secured = tls.wrap_socket(sock, do_handshake_on_connect=False)
    try:
        while True:
            try:
                secured.do_handshake()
                return secured
            except ssl.SSLWantReadError:
                await trio.lowlevel.wait_readable(secured)
            except ssl.SSLWantWriteError:
                await trio.lowlevel.wait_writable(secured)
    except BaseException:
        secured.close()
        raise


def connect_blocking(address: tuple[str, int], tls: ssl.SSLContext | None, patience: Patience) -> socket.socket:
    """Return a connection without blocking mode. Raises OSError."""
    *others, last = _resolve(address, patience)
    for found in others:
        with contextlib.suppress(OSError):
            return _connect_to(found, patience, tls)
    return _connect_to(last, patience, tls)


def _resolve(address: tuple[str, int], patience: Patience) -> Targets:
    """Look a host up in a thread: a name server can be silent for so long that other nodes replace this one."""
    found = start_lookup(*address)
    if not isinstance(found, Lookup):
        return found
    patience.wait_until(lambda: found.patience_s() == 0 or wait([found.answer], _WAIT_MS / MS_PER_S).done)
    return found.targets()


def _connect_to(found: tuple[int, Any], patience: Patience, tls: ssl.SSLContext | None) -> socket.socket:
    family, target = found
    connection = socket.socket(family, socket.SOCK_STREAM)
    try:
        connection.setblocking(False)
        error = connection.connect_ex(target)
        if error == errno.EINPROGRESS:
            patience.wait_for(connection, select.POLLOUT)
            error = connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if error:
            raise OSError(error, os.strerror(error))
        if tls is not None:
            connection = tls.wrap_socket(connection, do_handshake_on_connect=False)
            _shake_hands(connection, patience)
    except OSError:
        connection.close()
        raise
    return connection


def _shake_hands(connection: ssl.SSLSocket, patience: Patience) -> None:
    while True:
        try:
            connection.do_handshake()
            return
        except ssl.SSLWantReadError:
            patience.wait_for(connection, select.POLLIN)
        except ssl.SSLWantWriteError:
            patience.wait_for(connection, select.POLLOUT)
