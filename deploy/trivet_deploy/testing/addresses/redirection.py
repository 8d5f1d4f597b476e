"""Replaces the functions with which this process connects, so that fixed addresses lead to ports of 127.0.0.1.

`socket` and uvloop get the new address. gevent and eventlet have sockets of their own, which an audit hook connects
before they can. The hook also keeps redis-cli and its kin from an address at which another server may listen.

Subprocesses run this module too, so it uses only the standard library.
"""

from __future__ import annotations

import _socket
import contextlib
import errno
import importlib
import json
import os
import re
import socket
import sys
from collections.abc import Mapping
from typing import Any

_LOOPBACK = "127.0.0.1"
_OWN_NAMES = ("localhost", "localhost.", _LOOPBACK, "::1", "::ffff:127.0.0.1", "0.0.0.0", "::", "ip6-localhost", "")
_VARIABLE = "TRIVET_REDIRECTIONS"
_INHERITED = os.path.join(os.path.dirname(os.path.abspath(__file__)), "inherited")
_DEFAULT_PORT = 6379
_TOOL = r"(?:^|[\s/;&|(])(?:redis|valkey)-(?:cli|benchmark)(?:\s|$)"
# The events that start a program, and which of their arguments is the command.
_STARTS = {"subprocess.Popen": 1, "os.posix_spawn": 1, "os.exec": 1, "os.system": 0}


class _State:
    # By host and port. The names of this machine are all "localhost".
    ports: Mapping[tuple[str, int], int] = {}
    is_installed = False


def key_of(host: str, port: int) -> tuple[str, int]:
    return "localhost" if host.lower() in _OWN_NAMES else host.lower(), port


def redirect(ports: Mapping[tuple[str, int], int]) -> None:
    """Replace all redirections, here and for later subprocesses. The keys are those of key_of()."""
    if (inherited := sys.modules.get("_trivet_redirection")) is not None:
        inherited._State.ports = {}
    _use(ports)
    os.environ[_VARIABLE] = json.dumps([[*address, port] for address, port in ports.items()])
    if _INHERITED not in (paths := os.environ.get("PYTHONPATH", "")).split(os.pathsep):
        os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [_INHERITED, paths]))


def inherit() -> None:
    """Use the redirections of the process that has started this one."""
    if text := os.environ.get(_VARIABLE):
        _use({(host, port): target for host, port, target in json.loads(text)})


def redirected(address: Any) -> Any:
    """Return the address to which a socket must connect in place of `address`."""
    if not isinstance(address, tuple) or len(address) < 2 or (port := _target(*address[:2])) is None:
        return address
    return f"::ffff:{_LOOPBACK}" if ":" in _text(address[0]) else _LOOPBACK, port


def _text(value: object) -> str:
    return os.fsdecode(value) if isinstance(value, (bytes, os.PathLike)) else "" if value is None else str(value)


def _target(host: object, port: object) -> int | None:
    if not _State.ports or not (digits := _text(port)).isdecimal():
        return None
    return _State.ports.get(key_of(_text(host), int(digits)))


def _use(ports: Mapping[tuple[str, int], int]) -> None:
    _State.ports = dict(ports)
    if _State.is_installed:
        return
    _State.is_installed = True
    for name in ("connect", "connect_ex"):
        setattr(socket.socket, name, _connecting(getattr(socket.socket, name)))
    socket.getaddrinfo = _resolving(socket.getaddrinfo)
    with contextlib.suppress(ImportError):
        loop = importlib.import_module("uvloop").Loop
        loop.create_connection = _creating(loop.create_connection)
    sys.addaudithook(_audit)


def _connecting(original: Any) -> Any:
    def connect(sock: socket.socket, address: Any) -> Any:
        return original(sock, redirected(address) if sock.type == socket.SOCK_STREAM else address)

    return connect


def _resolving(original: Any) -> Any:
    def getaddrinfo(host: Any, port: Any, family: int = 0, type: int = 0, proto: int = 0, flags: int = 0) -> Any:  # noqa: PLR0917
        target = _target(host, port)
        if target is None or flags & socket.AI_PASSIVE or type not in (0, socket.SOCK_STREAM):
            return original(host, port, family, type, proto, flags)
        # A client may keep the result, and the target can change.
        address = _LOOPBACK, int(port) if _target(_LOOPBACK, port) == target else target
        return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", address)]

    return getaddrinfo


def _creating(original: Any) -> Any:
    async def create_connection(
        loop: Any, protocol_factory: Any, host: Any = None, port: Any = None, **rest: Any
    ) -> Any:
        if (target := _target(host, port)) is not None:
            host, port = _LOOPBACK, target
        return await original(loop, protocol_factory, host, port, **rest)

    return create_connection


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "socket.connect":
        _connect_first(*arguments)
    elif event in _STARTS:
        _check_command(arguments[_STARTS[event]])
    elif event == "socket.getaddrinfo" and _is_foreign(*arguments[:2]):
        # Its result would be the address of the real server.
        raise socket.gaierror(socket.EAI_FAIL, f"--trivet-at cannot redirect this look-up of {_text(arguments[0])}")


def _is_foreign(host: object, port: object) -> bool:
    return _target(host, port) is not None and _text(host).lower() not in _OWN_NAMES


def _connect_first(sock: _socket.socket, address: Any) -> None:
    """The caller's own attempt then ends with EISCONN, which gevent and eventlet take for success."""
    if sock.type != socket.SOCK_STREAM or (target := redirected(address))[:2] == address[:2]:
        return
    with contextlib.suppress(OSError):
        _socket.socket.getpeername(sock)
        return
    timeout_s = _socket.socket.gettimeout(sock)
    _socket.socket.settimeout(sock, None)
    try:
        _socket.socket.connect(sock, target)
    finally:
        _socket.socket.settimeout(sock, timeout_s)


def _check_command(command: Any) -> None:
    text = " ".join(map(_text, command)) if isinstance(command, (list, tuple)) else _text(command)
    if not re.search(_TOOL, text):
        return
    has_address = re.search(r"\s(-p|-u|-s|-v|--version|--help|--cluster)(\s|$)", text)
    for (host, port), target in _State.ports.items():
        is_meant = re.search(rf"[\s:]{port}\b", text) or (port == _DEFAULT_PORT and not has_address)
        if is_meant and (host, port) != ("localhost", target):
            raise OSError(errno.EPERM, f"--trivet-at cannot lead this program from {host}:{port} to port {target}")
