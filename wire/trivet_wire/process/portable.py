"""What Windows does differently from Linux and macOS, for the client, the tools and embedded servers.

    on Windows                                          so this module
    there is no fork(), flock() or limit of open files  does nothing, or raises OSError
    time.monotonic() has steps of 16 ms before 3.13     takes the performance counter
    there is no poll(); select() takes 1 to 512 sockets asks for them in batches
    Ctrl-C interrupts neither select() nor a lock       lets the main thread wait in short parts
    a closed port refuses only after several attempts   asks for one attempt, if the port is on this machine

Each client imports this module, so it must stay small.
"""

import errno
import importlib.machinery
import importlib.util
import math
import os
import select
import selectors
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable, Sequence
from functools import partial
from types import ModuleType
from typing import Final

IS_WINDOWS: Final = sys.platform == "win32"
# The same number on all systems. On Windows, Python lacks the name.
AF_UNIX: Final = 1
# The fields of SO_LINGER, for `struct`.
LINGER_FORMAT: Final = "HH" if IS_WINDOWS else "ii"
_SELECT_MAX: Final = 512
_BATCH_WAIT_S: Final = 0.001
_CTRL_C_DELAY_S: Final = 0.1


def unpatched(name: str) -> ModuleType:
    """Return a new instance of a built-in module, whose functions no test or library has replaced."""
    spec = importlib.machinery.BuiltinImporter.find_spec(name)
    assert spec is not None
    module = importlib.util.module_from_spec(spec)
    importlib.machinery.BuiltinImporter.exec_module(module)
    return module


def alarm_pair() -> tuple[socket.socket, socket.socket]:
    """Return two sockets. A byte that the second one sends wakes a reader of the first at once."""
    alarm, sender = socket.socketpair()
    if IS_WINDOWS:
        # The pair is a TCP connection, on which a byte would wait for the delayed acknowledgment of the one before.
        sender.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return alarm, sender


_time: Final = unpatched("time")
# These clocks are the same in all processes. Neither freezegun nor time-machine stops them.
monotonic_s: Callable[[], float]
monotonic_ns: Callable[[], int]

if sys.platform == "win32":
    import ctypes

    monotonic_s, monotonic_ns = partial(_time.perf_counter), partial(_time.perf_counter_ns)
    _WINSOCK: Final = ctypes.WinDLL("ws2_32")
    _SIO_TCP_INITIAL_RTO: Final = ctypes.c_uint32(0x98000011)
    # TCP_INITIAL_RTO_PARAMETERS: the usual round-trip time, and no retransmission of SYN.
    _ONE_ATTEMPT: Final = struct.pack("HBx", 0xFFFF, 0xFE)

    def register_at_fork(**_functions: Callable[[], object]) -> None:
        pass

    def select_sockets(readers: Sequence[int], writers: Sequence[int], timeout_s: float) -> tuple[list[int], list[int]]:
        timeout_s = _interruptible_s(timeout_s)
        batches = range(0, max(len(readers), len(writers)), _SELECT_MAX)
        if not batches:
            time.sleep(timeout_s)
        elif len(batches) > 1:
            timeout_s = min(timeout_s, _BATCH_WAIT_S)
        readable: list[int] = []
        writable: list[int] = []
        for first in batches:
            batch = slice(first, first + _SELECT_MAX)
            waits = first == batches[-1] and not readable and not writable
            found = select.select(readers[batch], writers[batch], [], timeout_s if waits else 0)
            readable += found[0]
            writable += found[1]
        return readable, writable

    class _Selector(selectors.SelectSelector):
        def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
            keys, kinds = self.get_map(), (selectors.EVENT_READ, selectors.EVENT_WRITE)
            readers, writers = ([key.fd for key in keys.values() if key.events & kind] for kind in kinds)
            # As for epoll, round up to milliseconds. Otherwise each of several close timers would need its own wait.
            timeout_s = math.inf if timeout is None else math.ceil(max(timeout, 0) * 1000) / 1000
            found = select_sockets(readers, writers, timeout_s)
            return [(keys[fd], kind) for kind, ready in zip(kinds, found, strict=True) for fd in ready]

    def new_selector() -> selectors.BaseSelector:
        return _Selector()

    def is_readable(fd: int, timeout_s: float = 0) -> bool:
        return bool(select.select([fd], [], [], timeout_s)[0])

    def acquire(lock: threading.Lock, timeout_s: float) -> None:
        end_s = monotonic_s() + timeout_s
        while (left_s := end_s - monotonic_s()) > 0 and not lock.acquire(timeout=_interruptible_s(left_s)):
            pass

    def _interruptible_s(timeout_s: float) -> float:
        is_main = threading.get_ident() == threading.main_thread().ident
        return min(timeout_s, _CTRL_C_DELAY_S if is_main else 3600)

    def expect_quick_refusal(sock: socket.socket) -> None:
        # If the system does not know the option, a refusal only takes longer.
        handle, size = ctypes.c_size_t(sock.fileno()), ctypes.byref(ctypes.c_uint32())
        _WINSOCK.WSAIoctl(handle, _SIO_TCP_INITIAL_RTO, _ONE_ATTEMPT, len(_ONE_ATTEMPT), None, 0, size, None, None)

    def lock_file(fd: int, *, waits: bool) -> None:
        raise OSError(errno.ENOSYS, "this needs Linux or macOS")

    def raise_open_files_limit(wanted: int) -> int:
        return wanted

else:
    import fcntl
    import resource

    monotonic_s = partial(_time.clock_gettime, time.CLOCK_MONOTONIC)
    monotonic_ns = partial(_time.clock_gettime_ns, time.CLOCK_MONOTONIC)
    register_at_fork = os.register_at_fork

    def select_sockets(readers: Sequence[int], writers: Sequence[int], timeout_s: float) -> tuple[list[int], list[int]]:
        """Return the connected or listening sockets that are ready. It can return early. Raises OSError."""
        return select.select(readers, writers, [], timeout_s)[:2]

    def new_selector() -> selectors.BaseSelector:
        """Return a selector for any number of sockets. It can report reading and writing separately."""
        return selectors.DefaultSelector()

    def is_readable(fd: int, timeout_s: float = 0) -> bool:
        poll = select.poll()
        poll.register(fd, select.POLLIN)
        return bool(poll.poll(timeout_s * 1000))

    def acquire(lock: threading.Lock, timeout_s: float) -> None:
        """Wait for a lock so that Ctrl-C interrupts the wait. The timeout can be infinite."""
        lock.acquire(timeout=-1 if timeout_s >= threading.TIMEOUT_MAX else max(0, timeout_s))

    def expect_quick_refusal(sock: socket.socket) -> None:
        """Call this before a socket connects to a loopback address."""

    def lock_file(fd: int, *, waits: bool) -> None:
        """Lock a file or directory until `fd` is closed. Raises OSError."""
        fcntl.flock(fd, fcntl.LOCK_EX if waits else fcntl.LOCK_EX | fcntl.LOCK_NB)

    def raise_open_files_limit(wanted: int) -> int:
        """Raise the limit to `wanted`, as far as the system allows. Return how many of these files may be open."""
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        if soft == resource.RLIM_INFINITY or soft >= wanted:
            return wanted
        possible = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
        while possible > soft:
            try:
                resource.setrlimit(resource.RLIMIT_NOFILE, (possible, hard))
                break
            except (OSError, ValueError):
                # macOS reports no hard limit, but has one.
                possible = max(soft, possible // 2)
        return possible
