"""A real directory as the disk of an embedded node.

The disk holds the directory open, and enters it before each use of a path. So it follows a directory that is renamed,
and never writes into another one that has got the name.
"""

import contextlib
import errno
import os
import tempfile
import time
import weakref
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Final, cast

from trivet_deploy.errors import LocalServerError
from trivet_deploy.servers.simulated_host.errors import os_error
from trivet_deploy.testing.in_process.runner import RUNNING
from trivet_wire.process import portable
from trivet_wire.process.files import SystemDisk

# The helper of a program that has been killed holds the lock for a moment longer.
_LOCK_WAIT_S: Final = 2.0
_LOCK_POLL_S: Final = 0.01


class DirectoryDisk(SystemDisk):
    """Relative paths begin at `path`, which no other embedded node can use until close(). Raises LocalServerError."""

    def __init__(self, path: Path, umask: int) -> None:
        self.path = path.resolve()
        self._umask = umask
        self._files: weakref.WeakSet[BinaryIO] = weakref.WeakSet()
        self._held: list[int] = []
        self._claimed: set[Path] = set()
        self._is_closed = False
        # A second name of the snapshot that is_same() does not reveal, because the node would replace it by a copy.
        self.shared_base: Path | None = None
        try:
            with RUNNING:
                os.umask(umask)
                self.path.mkdir(0o700, parents=True, exist_ok=True)
            self._held.append(super().hold(self.path, os.O_DIRECTORY))
            self._lock()
        except OSError as error:
            self.close()
            if isinstance(error, BlockingIOError):
                raise LocalServerError(f"another store uses the directory {path}; close() that one first") from None
            raise LocalServerError(f"cannot use {path} as a directory: {error.strerror}") from error

    def _lock(self) -> None:
        deadline_s = time.monotonic() + _LOCK_WAIT_S
        while time.monotonic() < deadline_s:
            with contextlib.suppress(BlockingIOError):
                portable.lock_file(self._held[0], waits=False)
                return
            time.sleep(_LOCK_POLL_S)
        raise BlockingIOError

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Make it the current directory for a block, also after close_files(). No other node may run meanwhile."""
        self._enter()
        try:
            yield
        finally:
            os.chdir("/")

    def _enter(self) -> None:
        os.fchdir(self._held[0])
        os.umask(self._umask)

    def is_deleted(self) -> bool:
        with self.entered():
            try:
                return not os.path.samefile(os.getcwd(), ".")
            except FileNotFoundError:
                return True

    def close(self) -> None:
        """Do what close_files() does, and end all locks."""
        self.close_files()
        while self._held:
            os.close(self._held.pop())

    def close_files(self) -> None:
        """The node has ended. Its tasks still unwind, so all later calls raise OSError."""
        self._is_closed = True
        for file in list(self._files):
            with contextlib.suppress(OSError):
                file.close()

    def _at(self, path: str | Path) -> Path:
        if self._is_closed:
            raise os_error(errno.EBADF, path)
        self._enter()
        path = Path(path)
        return path.relative_to(self.path) if path.is_relative_to(self.path) else path

    def _found(self, file: Path | BinaryIO) -> Path | BinaryIO:
        return self._at(file) if isinstance(file, Path) else file

    def _kept(self, file: BinaryIO) -> BinaryIO:
        self._files.add(file)
        return file

    def enter(self, name: str) -> None:
        if (self.path / name).resolve() != self.path:
            raise OSError(errno.EPERM, "an embedded store cannot change its directory")

    def absolute(self, name: str | Path) -> Path:
        return self.path / name

    def open(self, path: Path, mode: str) -> BinaryIO:
        return self._kept(super().open(self._at(path), mode))

    def open_nameless(self, *, in_memory: bool = False) -> BinaryIO:
        return self._kept(cast(BinaryIO, tempfile.TemporaryFile(dir=self._at("."), buffering=0)))

    def duplicate(self, file: BinaryIO) -> BinaryIO:
        return self._kept(super().duplicate(file))

    def hold(self, path: Path, flags: int) -> int:
        self._held.append(super().hold(self._at(path), flags))
        return self._held[-1]

    def claim_shared(self, path: Path) -> bool:
        """A second claim would take the first one for that of another node."""
        if (path := self._at(path)) in self._claimed:
            return False
        self._claimed.add(path)
        return super().claim_shared(path)

    def _claim_by_file(self, path: Path) -> bool:
        """A store leaves no files but its data. The lock of its directory keeps other stores out."""
        return False

    def sync_directory(self, path: Path) -> None:
        super().sync_directory(self._at(path))

    def rename(self, old: Path, new: Path) -> None:
        super().rename(self._at(old), self._at(new))

    def delete(self, path: Path) -> None:
        super().delete(self._at(path))

    def make_directory(self, path: Path) -> None:
        super().make_directory(self._at(path))

    def names(self, directory: Path) -> list[str]:
        return super().names(self._at(directory))

    def is_file(self, path: Path) -> bool:
        return super().is_file(self._at(path))

    def is_directory(self, path: Path) -> bool:
        return super().is_directory(self._at(path))

    def size(self, file: Path | BinaryIO) -> int:
        return super().size(self._found(file))

    def modified_s(self, path: Path) -> float:
        return super().modified_s(self._at(path))

    def is_same(self, file: Path | BinaryIO, path: Path) -> bool:
        if isinstance(file, Path) and self._at(file) == self.shared_base:
            return False
        return super().is_same(self._found(file), self._at(path))

    def is_executable(self, path: Path) -> bool:
        return super().is_executable(self._at(path))

    def matching(self, pattern: str) -> list[str]:
        return super().matching(str(self._at(pattern)))

    def keep_permissions(self, file: BinaryIO, path: Path) -> None:
        super().keep_permissions(file, self._at(path))

    @contextlib.contextmanager
    def freed_in_background(self, *files: Path | BinaryIO) -> Iterator[None]:
        """There is no further thread."""
        yield
