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
from weakref import WeakKeyDictionary

import attrs
import trio

from trivet_wire.addresses import Address
from trivet_wire.client_tls import server_names
from trivet_wire.process import log
from trivet_wire.resolving import Lookup, Targets, resolving, start_lookup
from trivet_wire.tcp import attempts, open_tcp
from trivet_wire.units import MS_PER_S

_WAIT_MS: Final = 50
# OpenSSL's X509_V_ERR_HOSTNAME_MISMATCH and X509_V_ERR_IP_ADDRESS_MISMATCH.
_NAME_MISMATCHES: Final = (62, 64)
_LOG_INTERVAL_S: Final = 10
_next_log_s: Final[WeakKeyDictionary[ssl.SSLContext, float]] = WeakKeyDictionary()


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
    while True:
        sock = await _connect(host, port, source_address)
        if tls is None:
            return sock
        name = _expected_name(tls, Address(host, port))
        try:
            return await _begin_tls(sock, tls, name)
        except ssl.SSLCertVerificationError as error:
            _expect_other_name(tls, Address(host, port), name, error)


async def _connect(host: str, port: int, source_address: str) -> socket.socket:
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
    return sock


def _expected_name(tls: ssl.SSLContext, address: Address) -> str | None:
    return server_names(tls).expected.get(address, address.host) if tls.check_hostname else None


def _expect_other_name(
    tls: ssl.SSLContext, address: Address, refused: str | None, error: ssl.SSLCertVerificationError
) -> None:
    """After the address, try the host name that a node has announced for it. Raise if there is none, or both failed."""
    if refused is None or error.verify_code not in _NAME_MISMATCHES:
        raise error
    if server_names(tls).expect_other(address, refused) and refused == address.host:
        return
    problem = (
        f"The certificate of {address} is not valid for '{refused}'. Add that name to the certificate, or let the "
        "server announce a name that it has. If your servers share a certificate, set tls-check-hostname no"
    )
    # The bus, sentinels and MIGRATE only learn that the connection has failed, and try again and again.
    if time.monotonic() >= _next_log_s.get(tls, 0):
        _next_log_s[tls] = time.monotonic() + _LOG_INTERVAL_S
        log.log("warning", problem)
    raise ssl.SSLCertVerificationError(error.errno, problem) from error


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


async def _begin_tls(sock: socket.socket, tls: ssl.SSLContext, name: str | None) -> ssl.SSLSocket:
    """Do the handshake of TLS. Raises OSError, and then closes the socket."""
    secured = tls.wrap_socket(sock, server_hostname=name, do_handshake_on_connect=False)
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
    while True:
        sock = _connect_to_any(_resolve(address, patience), patience)
        if tls is None:
            return sock
        name = _expected_name(tls, Address(*address))
        try:
            return _shake_hands(sock, tls, name, patience)
        except ssl.SSLCertVerificationError as error:
            _expect_other_name(tls, Address(*address), name, error)


def _connect_to_any(targets: Targets, patience: Patience) -> socket.socket:
    *others, last = targets
    for found in others:
        with contextlib.suppress(OSError):
            return _connect_to(found, patience)
    return _connect_to(last, patience)


def _resolve(address: tuple[str, int], patience: Patience) -> Targets:
    """Look a host up in a thread: a name server can be silent for so long that other nodes replace this one."""
    found = start_lookup(*address)
    if not isinstance(found, Lookup):
        return found
    patience.wait_until(lambda: found.patience_s() == 0 or wait([found.answer], _WAIT_MS / MS_PER_S).done)
    return found.targets()


def _connect_to(found: tuple[int, Any], patience: Patience) -> socket.socket:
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
    except OSError:
        connection.close()
        raise
    return connection


def _shake_hands(sock: socket.socket, tls: ssl.SSLContext, name: str | None, patience: Patience) -> ssl.SSLSocket:
    """Do the same as _begin_tls(), but block."""
    secured = tls.wrap_socket(sock, server_hostname=name, do_handshake_on_connect=False)
    try:
        while True:
            try:
                secured.do_handshake()
                return secured
            except ssl.SSLWantReadError:
                patience.wait_for(secured, select.POLLIN)
            except ssl.SSLWantWriteError:
                patience.wait_for(secured, select.POLLOUT)
    except BaseException:
        secured.close()
        raise
