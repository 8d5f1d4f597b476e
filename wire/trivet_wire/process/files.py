"""The files of the operating system."""

import contextlib
import errno
import glob
import os
import stat
import threading
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Final, cast

from trivet_wire.host.disk import Disk, Space, temporary_path
from trivet_wire.process import linux, portable
from trivet_wire.process.imports import enter_data_directory

# Data files have the values of all users, and configurations have passwords.
_NEW_FILE_MODE: Final = 0o600
# The answers of file systems that have no fsync for directories, such as the shared folders of virtual machines.
_CANNOT_SYNC_DIRECTORIES: Final = (errno.EINVAL, errno.EBADF, errno.ENOTSUP)


class SystemDisk(Disk):
    _writeback: threading.Thread | None = None

    def enter(self, name: str) -> None:
        enter_data_directory(name)

    def absolute(self, name: str | Path) -> Path:
        return Path(name).absolute()

    def open(self, path: Path, mode: str) -> BinaryIO:
        return cast(BinaryIO, open(path, mode, 0, opener=lambda name, flags: os.open(name, flags, _NEW_FILE_MODE)))

    def open_nameless(self, *, in_memory: bool = False) -> BinaryIO:
        if in_memory:
            return linux.memory_file("snapshot")
        import tempfile  # noqa: PLC0415 (it would slow down the start of each child process)

        return cast(BinaryIO, tempfile.TemporaryFile(dir=".", buffering=0))

    def duplicate(self, file: BinaryIO) -> BinaryIO:
        return cast(BinaryIO, open(os.dup(file.fileno()), file.mode, 0))

    def sync(self, file: BinaryIO, *, only_data: bool = False) -> None:
        linux.sync_file(file.fileno(), only_data=only_data)

    def begin_writeback(self, file: BinaryIO, size_bytes: int) -> None:
        """The call blocks while the disk's queue is full. So it gets a thread, but only one at a time."""
        if self._writeback is not None and self._writeback.is_alive():
            return
        with contextlib.suppress(OSError):
            fd = os.dup(file.fileno())
            self._writeback = threading.Thread(target=_write_back_and_close, args=(fd, size_bytes), daemon=True)
            try:
                self._writeback.start()
            except RuntimeError:
                os.close(fd)

    def sync_directory(self, path: Path) -> None:
        fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            linux.sync_file(fd)
        except OSError as error:
            if error.errno not in _CANNOT_SYNC_DIRECTORIES:
                raise
        finally:
            os.close(fd)

    def rename(self, old: Path, new: Path) -> None:
        os.replace(old, new)

    def delete(self, path: Path) -> None:
        path.unlink()

    def make_directory(self, path: Path) -> None:
        path.mkdir(exist_ok=True)

    def names(self, directory: Path) -> list[str]:
        return sorted(os.listdir(directory))

    def is_file(self, path: Path) -> bool:
        return path.is_file()

    def is_directory(self, path: Path) -> bool:
        return path.is_dir()

    def size(self, file: Path | BinaryIO) -> int:
        return _status(file).st_size

    def modified_s(self, path: Path) -> float:
        return path.stat().st_mtime

    def is_same(self, file: Path | BinaryIO, path: Path) -> bool:
        try:
            return os.path.samestat(_status(file), path.stat())
        except FileNotFoundError:
            return False

    def space(self, directory: Path) -> Space | None:
        status = os.statvfs(directory)
        return Space(status.f_bavail * status.f_frsize, status.f_blocks * status.f_frsize) if status.f_blocks else None

    def is_executable(self, path: Path) -> bool:
        return os.access(path, os.X_OK)

    def matching(self, pattern: str) -> list[str]:
        return sorted(glob.glob(pattern))

    def temporary_path(self, path: Path) -> Path:
        return temporary_path(path, os.getpid())

    def lock(self, file: BinaryIO) -> None:
        """A new program (exec) does not inherit the lock. A forked child does, so it must close its inherited files."""
        portable.lock_file(file.fileno(), waits=False)

    def claim_shared(self, path: Path) -> bool:
        """The claim is a shared lock on one byte of the directory, chosen by the file's name. It leaves no file."""
        with contextlib.suppress(OSError):
            return linux.share_byte(self.hold(path.parent, os.O_DIRECTORY), zlib.crc32(os.fsencode(path.name)))
        return self._claim_by_file(path)

    def _claim_by_file(self, path: Path) -> bool:
        """Lock a hidden file. Only Linux can lock the bytes of a directory, and not on all file systems."""
        try:
            portable.lock_file(self.hold(path.with_name(f".{path.name}.lock"), os.O_RDWR | os.O_CREAT), waits=False)
        except OSError as error:
            # A directory can also be missing or read-only, and then no other node writes to it.
            return isinstance(error, BlockingIOError)
        return False

    def hold(self, path: Path, flags: int) -> int:
        """Open a file or directory with os.open(). Return a descriptor that stays open until this process ends."""
        return os.open(path, flags, _NEW_FILE_MODE)

    @contextlib.contextmanager
    def keeping_times(self, file: BinaryIO) -> Iterator[None]:
        before = os.fstat(file.fileno())
        try:
            yield
        finally:
            # Only the owner may set them.
            with contextlib.suppress(PermissionError):
                os.utime(file.fileno(), ns=(before.st_atime_ns, before.st_mtime_ns))

    def keep_permissions(self, file: BinaryIO, path: Path) -> None:
        if path.exists():
            os.fchmod(file.fileno(), stat.S_IMODE(path.stat().st_mode))

    @contextlib.contextmanager
    def freed_in_background(self, *files: Path | BinaryIO) -> Iterator[None]:
        """The kernel frees a file when it has no name and no descriptor left, in half a second for each gigabyte.

        So this holds a descriptor during the block, and a thread closes it.
        """
        held: list[int] = []
        for file in files:
            with contextlib.suppress(OSError):
                held.append(os.open(file, linux.HOLD_FILE) if isinstance(file, Path) else os.dup(file.fileno()))
        try:
            yield
        finally:
            if held:
                try:
                    threading.Thread(target=_close, args=(held,), daemon=True).start()
                except RuntimeError:
                    # The system allows no further thread.
                    _close(held)


def _status(file: Path | BinaryIO) -> os.stat_result:
    return file.stat() if isinstance(file, Path) else os.fstat(file.fileno())


def _write_back_and_close(fd: int, size_bytes: int) -> None:
    linux.begin_writeback(fd, size_bytes)
    _close([fd])


def _close(descriptors: list[int]) -> None:
    for fd in descriptors:
        with contextlib.suppress(OSError):
            os.close(fd)


DISK: Final = SystemDisk()
# For the tools, which have no other disk.
replace_file: Final = DISK.replace_file
sync_directory: Final = DISK.sync_directory
delete_if_possible: Final = DISK.delete_if_possible

__all__ = ["DISK", "SystemDisk", "delete_if_possible", "replace_file", "sync_directory", "temporary_path"]
