"""Looks host names up for all connections of a process, and keeps their addresses while the name server fails.

Each connection asks the system's resolver, so a name that moves is followed at once. The last answer counts only if the
resolver reports a failure or is late. A late answer serves the next connection. (RFC 8767, "Serving stale data".)

Docker and Kubernetes give the address of a stopped server to the next one. So a kept address is dropped if

    the name server says that the name does not exist,
    another name has moved to the address, or
    the network says that no machine has the address.

The last two matter because Docker passes the name of a stopped container on to other name servers, which can fail.

There is no lock, which a fork could inherit. A race of two threads costs a second lookup, or keeps the older answer.
"""

import errno
import os
import socket
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, wait
from contextlib import contextmanager, suppress
from types import BuiltinFunctionType
from typing import Any, Final

import attrs

# A lookup is late if it takes this much longer than the last one. Proxies and sentinels have two seconds to connect.
_LATE_S: Final = 0.5
# While a name server is failing, each lookup gets this long to show that it is back.
_RETRY_S: Final = 0.05
# Callers share a running lookup for this long, so that a silent name server does not cost a thread for each of them.
_SHARED_S: Final = 1.0
_NAMES_MAX: Final = 4096
# From <arpa/nameser.h> and <netdb.h>.
_CLASS_IN: Final = 1
_TYPE_A: Final = 1
_HOST_NOT_FOUND: Final = 1
_NO_DATA: Final = 4

# The families and socket addresses of a server.
Targets = Sequence[tuple[int, tuple[Any, ...]]]


@attrs.define
class _Name:
    """The last answer for a name. `late_at_s` is set from the start of a lookup until any lookup gets an answer."""

    targets: Targets = ()
    asked_at_s: float = 0.0
    took_s: float = 0.0
    late_at_s: float | None = None
    is_failing: bool = False
    running: "dict[tuple[int, int], Lookup]" = attrs.field(factory=dict)

    def drop(self, ips: set[str]) -> None:
        self.targets = [(family, target) for family, target in self.targets if target[0] not in ips]


_NAMES: Final[dict[str, _Name]] = {}


class Lookup:
    """A lookup in a thread. Wait until `answer` is done, but at most for patience_s(), and then call targets()."""

    def __init__(self, host: str, port: int, name: _Name) -> None:
        self.answer: Future[Targets] = Future()
        self._port = port
        self.started_s = time.monotonic()
        self._name = name
        name.late_at_s = name.late_at_s or self.started_s + name.took_s + _LATE_S
        self._late_at_s = max(name.late_at_s, self.started_s + _RETRY_S)
        try:
            threading.Thread(target=self._run, args=(host,), name="trivet-lookup", daemon=True).start()
        except RuntimeError as error:
            self.answer.set_exception(socket.gaierror(socket.EAI_AGAIN, str(error)))

    def patience_s(self) -> float | None:
        """Return None if there is no address to fall back on."""
        return max(0.0, self._late_at_s - time.monotonic()) if self._name.targets else None

    def targets(self) -> Targets:
        """Raises OSError."""
        is_done, kept = self.answer.done(), self._name.targets
        if is_done and not (kept and self.answer.exception()):
            return self.answer.result()
        if not kept:
            raise socket.gaierror(socket.EAI_AGAIN, "The name server does not answer")
        self._name.is_failing = True
        return [(family, (target[0], self._port, *target[2:])) for family, target in kept]

    def _run(self, host: str) -> None:
        try:
            targets = _ask(host, self._port)
        except Exception as error:
            if self._is_gone(host, error):
                self._keep(())
            self.answer.set_exception(error)
        else:
            self._keep(targets)
            self.answer.set_result(targets)

    def _is_gone(self, host: str, error: Exception) -> bool:
        if not isinstance(error, socket.gaierror) or error.errno in (socket.EAI_AGAIN, socket.EAI_FAIL):
            return False
        # Under gevent this is no real thread. If the answer was a timeout, a second one would stop the whole process.
        is_green = not isinstance(threading.get_ident, BuiltinFunctionType)
        may_ask = not is_green or time.monotonic() < self.started_s + self._name.took_s + _LATE_S
        return not self._name.targets or (may_ask and _name_server_denies(host))

    def _keep(self, targets: Targets) -> None:
        name = self._name
        if self.started_s < name.asked_at_s:
            return
        if gained := {target[0] for _, target in targets} - {target[0] for _, target in name.targets}:
            for other in list(_NAMES.values()):
                # A name that is new to us can be a second name of a machine.
                if other is not name and (name.asked_at_s or other.is_failing):
                    other.drop(gained)
        name.targets, name.late_at_s, name.is_failing = targets, None, False
        name.asked_at_s, name.took_s = self.started_s, time.monotonic() - self.started_s


def start_lookup(host: str, port: int) -> Lookup | Targets:
    """Return the targets at once if `host` is an IP address. Raises OSError."""
    with suppress(socket.gaierror):
        return _ask(host, port, socket.AI_NUMERICHOST)
    if host not in _NAMES and len(_NAMES) >= _NAMES_MAX:
        _NAMES.pop(min(_NAMES.copy().items(), key=lambda item: item[1].asked_at_s)[0], None)
    name = _NAMES.setdefault(host, _Name())
    # A fork has none of its parent's threads.
    key = os.getpid(), port
    lookup = name.running.get(key)
    if lookup is None or lookup.answer.done() or time.monotonic() - lookup.started_s > _SHARED_S:
        lookup = name.running[key] = Lookup(host, port, name)
    return lookup


def look_up_blocking(host: str, port: int) -> Targets:
    """Raises OSError."""
    found = _ask(host, port) if host == "localhost" else start_lookup(host, port)
    if not isinstance(found, Lookup):
        return found
    wait([found.answer], found.patience_s())
    return found.targets()


def note_failure(host: str, ip: str, error: BaseException) -> None:
    """Report a failed attempt to connect. A refusal keeps the address, because the machine is still there."""
    if isinstance(error, OSError) and error.errno == errno.EHOSTUNREACH and (name := _NAMES.get(host)):
        name.drop({ip})


def _ask(host: str, port: int, flags: int = 0) -> Targets:
    with resolving(host):
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=flags)
    return [(family, target) for family, _, _, _, target in found]


def _name_server_denies(host: str) -> bool:
    """Check a "no such name" of getaddrinfo() with the name server alone. Without glibc, believe it.

    glibc reports only the result of its last source. So with `hosts: files dns myhostname` in nsswitch.conf, as RHEL
    has, it also says "no such name" if the name server fails.
    """
    try:
        import ctypes  # noqa: PLC0415 (a Python can be built without it)

        glibc = ctypes.CDLL("libresolv.so.2")
        # The second name is that of glibc before 2.34.
        search, h_errno = getattr(glibc, "res_search", None) or glibc["__res_search"], glibc["__h_errno_location"]
    except (ImportError, OSError, AttributeError):
        return True
    h_errno.restype = ctypes.POINTER(ctypes.c_int)
    reply = ctypes.create_string_buffer(1024)
    size: int = search(host.encode("idna"), _CLASS_IN, _TYPE_A, reply, len(reply))
    return size < 0 and h_errno()[0] in (_HOST_NOT_FOUND, _NO_DATA)


@contextmanager
def resolving(host: str) -> Iterator[None]:
    """Raise socket.gaierror, as for an unknown name, if the block finds that `host` or its port is malformed.

    Python and trio raise other errors than OSError for a name that they cannot encode, such as `localhost”` or `a..b`.
    """
    try:
        if "\0" in host:
            # The resolver would take the part before it for the name.
            raise ValueError("it contains a null character")
        yield
    except OSError:
        # Some errors of TLS are ValueErrors, too.
        raise
    except (ValueError, OverflowError) as error:
        raise socket.gaierror(socket.EAI_NONAME, f"Invalid address {host!a}") from error
