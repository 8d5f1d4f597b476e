"""Replaces the functions with which this process connects, so that fixed addresses lead to ports of 127.0.0.1.

`socket` and uvloop get the new address. gevent and eventlet have sockets of their own, which an audit hook connects
before they can. The hook also refuses to start redis-cli and its kin, or a Python that ignores PYTHONPATH, if they
could reach another server.

Subprocesses run this module too, so it uses only the standard library.
"""

from __future__ import annotations

import _socket
import contextlib
import errno
import functools
import importlib
import json
import os
import re
import socket
import subprocess
import sys
from collections.abc import Collection, Mapping
from typing import Any

_IS_WINDOWS = sys.platform == "win32"
_IS_LINUX = sys.platform == "linux" and os.environ.get("TRIVET_PORTABLE") != "1"
_LOOPBACK = "127.0.0.1"
_OWN_NAMES = ("localhost", "localhost.", _LOOPBACK, "::1", "::ffff:127.0.0.1", "0.0.0.0", "::", "ip6-localhost", "")
_VARIABLE = "TRIVET_REDIRECTIONS"
_INHERITED = os.path.join(os.path.dirname(os.path.abspath(__file__)), "inherited")
_DEFAULT_PORT = 6379
# In a child, this target stands for a simulated server.
_SIMULATED = -1
_TOOL = r"(?:^|[\s/;&|(])(?:redis|valkey)-(?:cli|benchmark)(?:\s|$)"
_PYTHON = r"(?:\S*/)?python[\d.]*(?:\s|$)"
# With these options, Python does not run inherited/sitecustomize.py.
_ISOLATED = _PYTHON + r"(?:-[XW] \S+ |-[^cm\s]\S* )*-[bBdiOPqsuv]*[IES]"
# The helper of embedded servers and the writer of a node's snapshots connect to nothing.
_HELPERS = ("trivet_deploy.testing.in_process.embedded", "trivet_node.shell.snapshot_process")


class _State:
    # By host and port. The names of this machine are all "localhost".
    ports: Mapping[tuple[str, int], int] = {}
    # The targets that only this process can reach.
    simulated: Collection[int] = ()
    is_installed = False


def key_of(host: str, port: int) -> tuple[str, int]:
    return "localhost" if host.lower() in _OWN_NAMES else host.lower(), port


def redirect(ports: Mapping[tuple[str, int], int], simulated: Collection[int]) -> None:
    """Replace all redirections, here and for later subprocesses. The keys are those of key_of()."""
    if (inherited := sys.modules.get("_trivet_redirection")) is not None:
        inherited._State.ports = {}
    _use(ports)
    _State.simulated = simulated
    os.environ.update(_variables(os.environ))


def _variables(environment: Mapping[Any, Any]) -> dict[str, str]:
    """Return what a child must have in its environment in order to inherit the redirections."""
    paths = _text(environment.get("PYTHONPATH"))
    if _INHERITED not in paths.split(os.pathsep):
        paths = os.pathsep.join(filter(None, [_INHERITED, paths]))
    rows = [[*address, _SIMULATED if port in _State.simulated else port] for address, port in _State.ports.items()]
    return {"PYTHONPATH": paths, _VARIABLE: json.dumps(rows)}


def redirected_before() -> set[tuple[str, int]]:
    """Return the addresses that this process or its parent has redirected so far."""
    return {(host, port) for host, port, _ in json.loads(os.environ.get(_VARIABLE) or "[]")}


def inherit() -> None:
    """Use the redirections of the process that has started this one."""
    if text := os.environ.get(_VARIABLE):
        _use({(host, port): target for host, port, target in json.loads(text)})


def redirected(address: Any) -> Any:
    """Return the address to which a socket must connect in place of `address`."""
    if not isinstance(address, tuple) or len(address) < 2 or (port := _target(*address[:2])) is None:
        return address
    return f"::ffff:{_LOOPBACK}" if ":" in _text(address[0]) else _LOOPBACK, port


def for_native_code(host: str, port: int) -> tuple[str, int]:
    """Do the same as redirected() for a client that does not use Python's sockets. Raises ConnectionRefusedError."""
    if (target := _target(host.strip("[]"), port)) is None:
        return host, port
    if not target or target in _State.simulated:
        problem = f"--trivet-at leads {host}:{port} to simulated servers, which a client in native code cannot reach"
        raise ConnectionRefusedError(errno.ECONNREFUSED, problem)
    return _LOOPBACK, target


def _text(value: object) -> str:
    return os.fsdecode(value) if isinstance(value, (bytes, os.PathLike)) else "" if value is None else str(value)


def _target(host: object, port: object) -> int | None:
    if not _State.ports or not (digits := _text(port)).isdecimal():
        return None
    if (target := _State.ports.get(key_of(_text(host), int(digits)))) == _SIMULATED:
        problem = "--trivet-at leads to a simulated server, which only pytest's own process can reach"
        raise ConnectionRefusedError(errno.ECONNREFUSED, problem)
    return target


def _use(ports: Mapping[tuple[str, int], int]) -> None:
    _State.ports = dict(ports)
    if _State.is_installed:
        return
    _State.is_installed = True
    for name in ("connect", "connect_ex"):
        setattr(socket.socket, name, _connecting(getattr(socket.socket, name)))
    socket.getaddrinfo = _resolving(socket.getaddrinfo)
    subprocess.Popen.__init__ = _starting(subprocess.Popen.__init__)  # type: ignore[method-assign]
    with contextlib.suppress(ImportError):
        loop = importlib.import_module("uvloop").Loop
        loop.create_connection = _creating(loop.create_connection)
    if _IS_WINDOWS:
        # The default loop of asyncio connects with ConnectEx(), which passes neither `socket` nor the audit hook.
        proactor = importlib.import_module("asyncio").IocpProactor
        proactor.connect = _connecting_overlapped(proactor.connect)
    sys.addaudithook(_audit)


def _connecting(original: Any) -> Any:
    def connect(sock: socket.socket, address: Any) -> Any:
        return original(sock, _target_for(sock, address))

    return connect


def _connecting_overlapped(original: Any) -> Any:
    def connect(proactor: Any, sock: socket.socket, address: Any) -> Any:
        target = _target_for(sock, address)
        # The length of the address tells ConnectEx() its family.
        return original(proactor, sock, (*target[:2], *address[2:]))

    return connect


def _target_for(sock: _socket.socket, address: Any) -> Any:
    target = redirected(address) if sock.type == socket.SOCK_STREAM else address
    if _IS_WINDOWS and target is not address and sock.family == socket.AF_INET6:
        # By default, such a socket reaches no address of IPv4 there.
        with contextlib.suppress(OSError):
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
    return target


def _resolving(original: Any) -> Any:
    def getaddrinfo(host: Any, port: Any, family: int = 0, type: int = 0, proto: int = 0, flags: int = 0) -> Any:  # noqa: PLR0917
        target = _target(host, port)
        if target is None or flags & socket.AI_PASSIVE or type not in (0, socket.SOCK_STREAM):
            return original(host, port, family, type, proto, flags)
        # A client may keep the result, and the target can change.
        address = _LOOPBACK, int(port) if _State.ports.get(("localhost", int(port))) == target else target
        return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", address)]

    return getaddrinfo


def _starting(original: Any) -> Any:
    """Tests often give a child its own environment, or change PYTHONPATH."""

    @functools.wraps(original)
    def start(*arguments: Any, **options: Any) -> None:
        if _State.ports and not _inherits(given := options.get("env")):
            environment = {_text(name): value for name, value in (os.environ if given is None else given).items()}
            options["env"] = environment | _variables(environment)
        original(*arguments, **options)

    return start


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
    elif event in ("subprocess.Popen", "os.posix_spawn", "os.exec"):
        _check_command(arguments[1], arguments[-1])
    elif event == "os.system":
        _check_command(arguments[0], None)


def _connect_first(sock: _socket.socket, address: Any) -> None:
    """The caller's own attempt then ends with EISCONN, which gevent and eventlet take for success."""
    if sock.type != socket.SOCK_STREAM or (target := _target_for(sock, address))[:2] == address[:2]:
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


def _check_command(command: Any, environment: Mapping[Any, Any] | None) -> None:
    """Refuse a program that would reach another server than the test's."""
    words = list(map(_text, command)) if isinstance(command, (list, tuple)) else [_text(command)]
    text = " ".join(words)
    if _IS_WINDOWS:
        # There, a command is one line, such as `"C:\Program Files\Redis\redis-cli.exe" ping`.
        text = re.sub(r'(?i)^"[^"]*/|\.exe\b|"', "", text.replace("\\", "/"))
    is_tool = re.search(_TOOL, text) and not re.search(r"\b(which|whereis|type|command -v)\s", text)
    has_address = re.search(r"\s(-p|-u|-s|-v|--version|--help|--cluster)(\s|$)", text)
    is_python = re.match(_PYTHON, text) and not any(name in text for name in _HELPERS)
    escapes = is_python and (re.match(_ISOLATED, text) or not _inherits(environment))
    for (host, port), target in _State.ports.items():
        is_meant = is_tool and (re.search(rf"[\s:]{port}\b", text) or (port == _DEFAULT_PORT and not has_address))
        if (host, port) != ("localhost", target) and (is_meant or (escapes and _may_listen(host, port))):
            problem = f"--trivet-at cannot lead this program from {host}:{port} to port {target}"
            raise OSError(errno.EPERM, f"{problem}, and another server may listen there")


def _inherits(environment: Mapping[Any, Any] | None) -> bool:
    given = {_text(name): _text(value) for name, value in (os.environ if environment is None else environment).items()}
    return _VARIABLE in given and _INHERITED in given.get("PYTHONPATH", "").split(os.pathsep)


def _may_listen(host: str, port: int) -> bool:
    """Find out without a connection."""
    if host != "localhost":
        return True
    # can_listen() of network.py explains what differs between the systems.
    for address in (_LOOPBACK, "::1") if _IS_LINUX else (_LOOPBACK, "::1", "", "::"):
        try:
            with contextlib.closing(_socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)) as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, not _IS_WINDOWS)
                probe.bind((address, port))
        except OSError as error:
            if ":" not in address or error.errno == errno.EADDRINUSE:
                return True
    return False
