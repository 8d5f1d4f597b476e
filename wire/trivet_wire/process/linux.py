"""Everything that only Linux has, with fallbacks for other systems. No other module uses it directly.

    on Linux                                   elsewhere
    epoll                                      `selectors`; see poller.py
    sizes in /proc                             psutil
    fdatasync                                  fsync; on macOS also F_FULLFSYNC
    memfd_create                               a temporary file
    CPU time of a thread                       that of the process
    CPU clock of another process               psutil, which may count in ticks
    CPU affinity, OOM score, prlimit           an error for the user who asks for them
    processors of a process, and its quota     all processors of the machine
    boot ID, creation time of a file           unknown
    the sender of a signal                     the terminal, if the process is in its foreground
    huge pages, madvise, pipe size, OFD locks  not used
    sync_file_range, socket filters            not used
    the sockets of another process             out of reach

Each child process of a node imports this module, so large modules are imported only by the fallbacks that need them.
"""

import contextlib
import ctypes
import errno
import functools
import mmap
import os
import re
import select
import signal
import socket
import struct
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, BinaryIO, Final

# TRIVET_PORTABLE=1 forces the fallbacks, to try them on Linux.
IS_PORTABLE: Final = sys.platform != "linux" or os.environ.get("TRIVET_PORTABLE") == "1"

# On Windows, only the tools and embedded servers import this module, and they need none of these.
if sys.platform != "win32":
    import fcntl
    import resource

    # The clock that also runs while the machine is suspended. On macOS, the monotonic one does.
    BOOT_CLOCK: Final[int] = getattr(time, "CLOCK_MONOTONIC" if IS_PORTABLE else "CLOCK_BOOTTIME")
    # For getrusage(): the calling thread.
    THREAD_USAGE: Final[int] = getattr(resource, "RUSAGE_SELF" if IS_PORTABLE else "RUSAGE_THREAD")
    # For open(): only keep the file from being freed.
    HOLD_FILE: Final[int] = getattr(os, "O_NONBLOCK" if IS_PORTABLE else "O_PATH") | os.O_RDONLY
    # The C library of this process. Each object of this class belongs to a cycle, so there is only one.
    _LIBC: Final = ctypes.CDLL(None, use_errno=True)
    # The same, for calls so short that other threads need not run meanwhile.
    _QUICK_LIBC: Final = ctypes.PyDLL(None)

# The TCP option for the idle seconds before the first keepalive probe.
KEEPALIVE_IDLE: Final[int] = getattr(socket, "TCP_KEEPALIVE", None) or vars(socket)["TCP_KEEPIDLE"]
# With this event, epoll reports a descriptor only once.
REPORT_ONCE: Final[int] = getattr(select, "EPOLLONESHOT", 0)
# Only for commands that run inside a container, which has Linux on every host.
CONTAINER_PROC: Final = "/proc"

_SYNC_FILE_RANGE_WRITE: Final = 2
HAS_GLIBC: Final = not IS_PORTABLE and hasattr(_QUICK_LIBC, "malloc_trim")
_M_TRIM_THRESHOLD: Final = -1
_M_MMAP_THRESHOLD: Final = -3
_MMAP_THRESHOLD_MAX: Final = 32 * 1024 * 1024

_SO_ATTACH_FILTER: Final = 26
_SO_DETACH_FILTER: Final = 27
_PIDFD_GETFD: Final = 438
# A socket filter of one instruction: accept no byte.
_NO_PACKETS: Final = ((0x06, 0, 0, 0),)
# Classic BPF for a TCP segment. Each instruction has its code, its jumps if true and if false, and a constant.
_ONLY_DATA_AND_ENDS: Final = (
    (0x30, 0, 0, 13),  # Load the flags,
    (0x45, 6, 0, 0x05),  # and accept FIN and RST.
    (0x30, 0, 0, 12),  # Load the length of the header,
    (0x54, 0, 0, 0xF0),
    (0x74, 0, 0, 2),
    (0x07, 0, 0, 0),
    (0x80, 0, 0, 0),  # and accept a segment that is longer.
    (0x2D, 0, 1, 0),
    (0x06, 0, 0, 0xFFFFFFFF),  # Accept.
    (0x06, 0, 0, 0),  # Drop.
)
_MFD_CLOEXEC: Final = 1
_MADV_COLLAPSE: Final = 25
_PR_SET_PDEATHSIG: Final = 1
_PR_SET_NAME: Final = 15
_PR_SET_THP_DISABLE: Final = 41
# struct flock of fcntl(2): type, whence, start, length, process ID.
_FLOCK: Final = "hhqqi0q"
# The `si_code` of a signal that no process has sent.
_SI_KERNEL: Final = 0x80
_KIB: Final = 1024
# The sizes come after the groups of the user, who can have thousands.
_STATUS_MAX_BYTES: Final = 1 << 16
_MEMORY_SIZES: Final = re.compile(rb"\n(VmHWM|VmRSS|RssAnon):\s+(\d+) kB")


def _require_linux() -> None:
    if IS_PORTABLE:
        raise OSError(errno.ENOTSUP, "this needs Linux")


# Sockets and files.


def open_epoll() -> Any:
    if IS_PORTABLE:
        return None
    return select.epoll()


def ignore_keepalives(connection: socket.socket) -> None:
    """Let the peer's TCP keepalives go unanswered, if the system can. The connection can no longer send reliably."""
    if not IS_PORTABLE:
        with contextlib.suppress(OSError):
            _attach_filter(connection, _ONLY_DATA_AND_ENDS)


@contextlib.contextmanager
def dropping_packets(pid: int, descriptor: int) -> Iterator[None]:
    """Let a socket of a child process drop all that arrives. Raises OSError. See can_borrow_sockets()."""
    with socket.socket(fileno=_borrow(pid, descriptor)) as borrowed:
        _attach_filter(borrowed, _NO_PACKETS)
        try:
            yield
        finally:
            borrowed.setsockopt(socket.SOL_SOCKET, _SO_DETACH_FILTER, 0)


def can_borrow_sockets() -> bool:
    if not IS_PORTABLE:
        with contextlib.suppress(OSError), socket.socket() as own:
            os.close(_borrow(os.getpid(), own.fileno()))
            return True
    return False


def _borrow(pid: int, descriptor: int) -> int:
    """Return a copy of a process's descriptor."""
    process = getattr(os, "pidfd_open")(pid)  # noqa: B009 (only Linux has it)
    try:
        copy: int = _LIBC.syscall(_PIDFD_GETFD, process, descriptor, 0)
        if copy < 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        return copy
    finally:
        os.close(process)


def _attach_filter(sock: socket.socket, instructions: Sequence[tuple[int, int, int, int]]) -> None:
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *each) for each in instructions))
    sock.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("HP", len(instructions), ctypes.addressof(code)))


def default_gateway() -> str:
    """Return the IPv4 address of the gateway of this machine or container, or an empty text."""
    if IS_PORTABLE:
        return ""
    for line in Path("/proc/net/route").read_text().splitlines()[1:]:
        _, destination, gateway, *_rest = line.split()
        if int(destination, 16) == 0:
            return socket.inet_ntoa(int(gateway, 16).to_bytes(4, sys.byteorder))
    return ""


def mount_points() -> set[str]:
    """Return the directories and single files that are mounted in this process's view; none on other systems."""
    lines = [] if IS_PORTABLE else Path("/proc/self/mountinfo").read_bytes().splitlines()
    return {os.fsdecode(line.split(b" ")[4]) for line in lines}


def sync_file(fd: int, *, only_data: bool = False) -> None:
    """Write a file or directory to disk. Raises OSError."""
    if only_data and not IS_PORTABLE:
        os.fdatasync(fd)
        return
    os.fsync(fd)
    if sys.platform == "darwin":
        # There, fsync leaves the data in the drive's cache.
        try:
            fcntl.fcntl(fd, fcntl.F_FULLFSYNC)
        except OSError as error:
            # Network shares and some external drives cannot do more than fsync.
            if error.errno not in (errno.ENOTSUP, errno.EINVAL, errno.ENOTTY):
                raise


def begin_writeback(fd: int, size_bytes: int) -> bool:
    """Let the kernel begin to write the first bytes of a file to disk. Return whether it does.

    This does not wait for the result, which would take a disk's error away from the next sync.
    """
    begin = None if IS_PORTABLE else getattr(_LIBC, "sync_file_range", None)
    return begin is not None and begin(fd, ctypes.c_int64(0), ctypes.c_int64(size_bytes), _SYNC_FILE_RANGE_WRITE) == 0


def memory_file(name: str) -> BinaryIO:
    """Return an empty file in memory, which has a descriptor and no path. Raises OSError."""
    # The C library has the call even if Python was built without it, as that of conda-forge is.
    create = None if IS_PORTABLE else getattr(_LIBC, "memfd_create", None)
    descriptor = -1 if create is None else create(name.encode(), _MFD_CLOEXEC)
    if descriptor >= 0:
        return os.fdopen(descriptor, "w+b")
    import tempfile  # noqa: PLC0415

    return tempfile.TemporaryFile(prefix=name)


def set_pipe_size(fd: int, size_bytes: int) -> None:
    """Let a pipe hold so many bytes, if the system allows that."""
    if not IS_PORTABLE:
        with contextlib.suppress(OSError):
            fcntl.fcntl(fd, fcntl.F_SETPIPE_SZ, size_bytes)


def share_byte(fd: int, byte: int) -> bool:
    """Lock a byte until `fd` is closed, unless somebody else has. Return whether somebody has. Raises OSError."""
    _require_linux()
    fcntl.fcntl(fd, fcntl.F_OFD_SETLK, struct.pack(_FLOCK, fcntl.F_RDLCK, os.SEEK_SET, byte, 1, 0))
    # The kernel answers with a lock of another process that would prevent an exclusive one, or with F_UNLCK.
    obstacle = fcntl.fcntl(fd, fcntl.F_OFD_GETLK, struct.pack(_FLOCK, fcntl.F_WRLCK, os.SEEK_SET, byte, 1, 0))
    is_taken = int(struct.unpack(_FLOCK, obstacle)[0]) != fcntl.F_UNLCK
    if is_taken:
        # A claim that has failed must not refuse the owner at its next start.
        fcntl.fcntl(fd, fcntl.F_OFD_SETLK, struct.pack(_FLOCK, fcntl.F_UNLCK, os.SEEK_SET, byte, 1, 0))
    return is_taken


# Memory.


def memory_sizes() -> tuple[int, int, int]:
    """Return the private, the resident and the highest resident memory of this process, in bytes."""
    if IS_PORTABLE:
        resident = private_bytes(os.getpid())
        peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else _KIB)
        return resident, resident, max(resident, peak)
    sizes = dict(_MEMORY_SIZES.findall(os.pread(_own_status(os.getpid()), _STATUS_MAX_BYTES, 0)))
    return int(sizes.get(b"RssAnon", 0)) * _KIB, int(sizes.get(b"VmRSS", 0)) * _KIB, int(sizes.get(b"VmHWM", 0)) * _KIB


@functools.cache
def _own_status(pid: int) -> int:
    """Return a descriptor that stays open, so that it also works at the limit of open files. A fork gets its own."""
    return os.open("/proc/self/status", os.O_RDONLY)


def peak_resident_bytes(pid: int) -> int:
    """Return the highest resident memory of a process; 0 on other systems. Raises OSError."""
    status = b"" if IS_PORTABLE else Path(f"/proc/{pid}/status").read_bytes()
    return int(dict(_MEMORY_SIZES.findall(status)).get(b"VmHWM", 0)) * _KIB


def private_bytes(pid: int) -> int:
    """Return the memory that a process shares with no other, or 0 if it has ended. The fallback counts all of it."""
    if IS_PORTABLE:
        import psutil  # noqa: PLC0415

        with contextlib.suppress(psutil.Error):
            return int(psutil.Process(pid).memory_info().rss)
        return 0
    with contextlib.suppress(OSError):
        _, resident, shared = map(int, Path(f"/proc/{pid}/statm").read_bytes().split()[:3])
        return (resident - shared) * mmap.PAGESIZE
    return 0


@contextlib.contextmanager
def mapped_pages() -> Iterator[Callable[[], int]]:
    """Yield a function that returns the size of this process's address space. Raises OSError."""
    _require_linux()
    with open("/proc/self/statm", "rb", buffering=0) as statm:
        yield lambda: int(os.pread(statm.fileno(), 32, 0).partition(b" ")[0])


def release_pages(begin: int, end: int) -> None:
    """Return the pages that are completely between two addresses to the system. Their contents are lost."""
    if not IS_PORTABLE:
        first = -(-begin // mmap.PAGESIZE) * mmap.PAGESIZE
        length = end // mmap.PAGESIZE * mmap.PAGESIZE - first
        _QUICK_LIBC.madvise(ctypes.c_void_p(first), ctypes.c_size_t(length), mmap.MADV_DONTNEED)


def keep_free_memory() -> None:
    """Let malloc() keep its free memory until trim_heap(), except for huge blocks.

    Otherwise it returns large buffers to the system when they are freed, and the next ones cost a page fault for each
    4 KB. That takes several times as long as to copy the bytes.
    """
    if HAS_GLIBC:
        _QUICK_LIBC.mallopt(_M_MMAP_THRESHOLD, _MMAP_THRESHOLD_MAX)
        _QUICK_LIBC.mallopt(_M_TRIM_THRESHOLD, -1)


def trim_heap() -> None:
    """Return the free memory of malloc() to the system."""
    if HAS_GLIBC:
        _QUICK_LIBC.malloc_trim(0)


def memory_regions() -> bytes:
    """Return the regions of this process's memory, in the format of smaps in proc(5)."""
    return b"" if IS_PORTABLE else Path("/proc/self/smaps").read_bytes()


def move_to_huge_pages(begin: int, length: int) -> bool:
    """Return False if a part of the region cannot be moved. The other parts are moved nevertheless."""
    return not IS_PORTABLE and not _LIBC.madvise(ctypes.c_void_p(begin), ctypes.c_size_t(length), _MADV_COLLAPSE)


def has_huge_pages_always() -> bool:
    """Return whether the kernel uses huge pages for all processes."""
    try:
        return not IS_PORTABLE and b"[always]" in Path("/sys/kernel/mm/transparent_hugepage/enabled").read_bytes()
    except OSError:
        return False


def disable_huge_pages() -> None:
    """Raises OSError."""
    _require_linux()
    if _LIBC.prctl(_PR_SET_THP_DISABLE, 1, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


# Processes. The ID 0 means this one.


def has_children() -> bool:
    """Return whether this process has child processes. Raises OSError on other systems."""
    _require_linux()
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)  # type: ignore[attr-defined, unused-ignore]
    except ChildProcessError:
        return False
    return True


def cpu_time_ns(pid: int) -> int:
    """Return the CPU time of all threads of a process, user and system."""
    clock = ctypes.c_int()
    if not IS_PORTABLE and not _LIBC.clock_getcpuclockid(pid, ctypes.byref(clock)):
        return time.clock_gettime_ns(clock.value)
    import psutil  # noqa: PLC0415

    times = psutil.Process(pid or None).cpu_times()
    return round(float(times.user + times.system) * 1e9)


def set_affinity(pid: int, processors: set[int]) -> None:
    """Raises OSError."""
    _require_linux()
    os.sched_setaffinity(pid, processors)  # type: ignore[attr-defined, unused-ignore]


def usable_processors() -> float:
    """Return how many processors this process can keep busy, given its CPU affinity and the quota of a container."""
    if IS_PORTABLE:
        return os.cpu_count() or 1
    return min([len(os.sched_getaffinity(0)), *cpu_quotas(Path("/proc/self/cgroup"), Path("/sys/fs/cgroup"))])


def cpu_quotas(membership_file: Path, mount: Path) -> list[float]:
    """Return the quotas, in processors, of a process's control group and of the groups above it."""
    try:
        lines = membership_file.read_text(errors="surrogateescape").splitlines()
    except OSError:
        return []
    quotas: list[float] = []
    for line in lines:
        controllers, _, path = line.partition(":")[2].partition(":")
        # Version 2 names no controllers. Version 1 has a directory for each set of them.
        if controllers and "cpu" not in controllers.split(","):
            continue
        names = ("cpu.cfs_quota_us", "cpu.cfs_period_us") if controllers else ("cpu.max",)
        group = Path(path.lstrip("/"))
        for each in (group, *group.parents):
            # A container may have only its own group, at the top. No quota is `max` or -1.
            with contextlib.suppress(OSError, ValueError):
                texts = [(mount / controllers / each / name).read_text() for name in names]
                quota_us, period_us = map(int, " ".join(texts).split())
                if quota_us > 0 and period_us > 0:
                    quotas.append(quota_us / period_us)
    return quotas


def oom_score_file(pid: int = 0) -> Path:
    """Raises OSError on other systems."""
    _require_linux()
    return Path(f"/proc/{pid or 'self'}/oom_score_adj")


def limit_file_size(pid: int, limit_bytes: int | None) -> bool:
    """Let a process write no file beyond this size, or with None our own limit. Return whether the system can."""
    if IS_PORTABLE:
        return False
    if limit_bytes is None:
        limit_bytes, _ = resource.getrlimit(resource.RLIMIT_FSIZE)
    _, highest = resource.prlimit(pid, resource.RLIMIT_FSIZE)
    resource.prlimit(pid, resource.RLIMIT_FSIZE, (limit_bytes, highest))
    return True


def set_process_name(name: str) -> None:
    """Set the short name of this process, which top shows."""
    if not IS_PORTABLE:
        _LIBC.prctl(_PR_SET_NAME, name.encode()[:15], 0, 0, 0)


def end_with_parent(number: signal.Signals) -> bool:
    """Ask for a signal when the parent process ends. Return whether the system can send it."""
    return not IS_PORTABLE and not _LIBC.prctl(_PR_SET_PDEATHSIG, number, 0, 0, 0)


def wait_for_signal(blocked: Iterable[int]) -> tuple[int, bool]:
    """Return the next of these signals, and whether the terminal has sent it."""
    if not IS_PORTABLE:
        info = signal.sigwaitinfo(blocked)
        return info.si_signo, info.si_code == _SI_KERNEL
    number = signal.sigwait(blocked)
    with contextlib.suppress(OSError), open(os.ctermid(), "rb", buffering=0) as terminal:
        return number, os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    return number, False


def uptime_s() -> float | None:
    """Return the time since the boot, or None on other systems."""
    return None if IS_PORTABLE else time.clock_gettime(BOOT_CLOCK)


def boot_id() -> str:
    """Return a text that changes at each boot; empty on other systems."""
    try:
        with open("/proc/sys/kernel/random/boot_id") as file:
            return file.read().strip()
    except OSError:
        return ""
