"""The files of a host. Relative paths begin at the directory of the process. Methods raise OSError.

A crash of the process loses nothing that was written. A crash of the machine can lose the contents of a file until
sync(), and a new, changed or deleted name until sync_directory().
"""

import contextlib
import fnmatch
import glob
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

# The beginning of the names of unfinished files, as in Redis.
TEMPORARY_PREFIX: Final = "temp-"


class Space(NamedTuple):
    free_bytes: int
    total_bytes: int


class Disk(ABC):
    @abstractmethod
    def enter(self, name: str) -> None:
        """Make a directory that of the process."""

    @abstractmethod
    def absolute(self, name: str | Path) -> Path: ...

    @abstractmethod
    def open(self, path: Path, mode: str) -> BinaryIO:
        """Open a named file without a buffer, with a binary mode of open(). So write() may write only a part."""

    @abstractmethod
    def open_nameless(self, *, in_memory: bool = False) -> BinaryIO:
        """Return an empty file for writing and reading, which is gone when it is closed."""

    @abstractmethod
    def duplicate(self, file: BinaryIO) -> BinaryIO:
        """Return an object that keeps the file open and locked after `file` has been closed."""

    @abstractmethod
    def sync(self, file: BinaryIO, *, only_data: bool = False) -> None:
        """Return when the contents of a file are on the disk. With `only_data`, its times and permissions may wait."""

    @abstractmethod
    def sync_directory(self, path: Path) -> None:
        """Return when the names in a directory are on the disk."""

    @abstractmethod
    def rename(self, old: Path, new: Path) -> None:
        """Give a file a new name, in place of the file that has this name."""

    @abstractmethod
    def delete(self, path: Path) -> None: ...

    @abstractmethod
    def make_directory(self, path: Path) -> None:
        """Create a directory unless it exists."""

    @abstractmethod
    def names(self, directory: Path) -> list[str]:
        """Return the names in a directory, sorted."""

    @abstractmethod
    def is_file(self, path: Path) -> bool: ...

    @abstractmethod
    def is_directory(self, path: Path) -> bool: ...

    @abstractmethod
    def size(self, file: Path | BinaryIO) -> int:
        """Return the number of bytes in a file."""

    @abstractmethod
    def is_same(self, file: Path | BinaryIO, path: Path) -> bool:
        """Return whether `path` exists and is a name of `file`."""

    @abstractmethod
    def temporary_path(self, path: Path) -> Path:
        """Return the path at which this process writes the new contents of `path`."""

    def lock(self, file: BinaryIO) -> None:  # noqa: B027 (a disk of one process needs no locks)
        """Lock a file until it is closed. Raises BlockingIOError if another process has locked it."""

    def claim_shared(self, path: Path) -> bool:
        """Claim `path`, which need not exist, until this process ends. Return whether another one claims it as well."""
        return False

    def modified_s(self, path: Path) -> float:
        """Return when a file was last written, in Unix seconds; 0 if the disk keeps no times."""
        return 0.0

    @contextlib.contextmanager
    def keeping_times(self, file: BinaryIO) -> Iterator[None]:
        """The writes in the block do not change modified_s()."""
        yield

    def keep_permissions(self, file: BinaryIO, path: Path) -> None:  # noqa: B027 (a disk need not have permissions)
        """Give a new file the permissions of the file at `path`, if there is one."""

    def freed_in_background(self, *files: Path | BinaryIO) -> contextlib.AbstractContextManager[None]:
        """Return a context that can delete, replace or close these files without waiting until they are freed."""
        return contextlib.nullcontext()

    def begin_writeback(self, file: BinaryIO, size_bytes: int) -> None:
        """Shorten the next sync by writing the first bytes of a file early. This hint neither waits nor fails."""
        return

    def space(self, directory: Path) -> Space | None:
        """Return the space of the file system with this directory; None if it has no known size."""
        return None

    def is_executable(self, path: Path) -> bool:
        return self.is_file(path)

    def matching(self, pattern: str) -> list[str]:
        """Return the paths that match a pattern of the shell, sorted. Here only the last part may have wildcards."""
        directory, name = Path(pattern).parent, Path(pattern).name
        names = self.names(directory) if self.is_directory(directory) else []
        return [str(directory / each) for each in fnmatch.filter(names, name)]

    def included(self, name: str) -> list[Path]:
        """Return the files that a configuration means by `name`: that file, or all that match if it is a pattern."""
        is_pattern = glob.has_magic(name) and not self.is_file(Path(name))
        return [Path(each) for each in (self.matching(name) if is_pattern else [name])]

    def read(self, path: Path) -> bytes:
        with self.open(path, "rb") as file:
            return file.read()

    def write_all(self, file: BinaryIO, chunks: Iterable[bytes], sync_every_bytes: int = 0) -> None:
        """Write all chunks. Sync the file after every `sync_every_bytes` bytes, unless that is 0."""
        unsynced = 0
        for chunk in chunks:
            view = memoryview(chunk)
            while view:
                view = view[file.write(view) :]
            unsynced += len(chunk)
            if 0 < sync_every_bytes <= unsynced:
                self.sync(file, only_data=True)
                unsynced = 0

    def replace_file(
        self,
        path: Path,
        chunks: Iterable[bytes],
        *,
        durably: bool = True,
        sync_every_bytes: int = 0,
        before_rename: Callable[[BinaryIO], None] | None = None,
    ) -> None:
        """Replace `path` by `chunks`. Without `durably`, nothing is synced. `before_rename` gets the new file."""
        with self.replacing(path, durably=durably) as file:
            self.write_all(file, chunks, sync_every_bytes)
            if durably:
                self.sync(file)
            if before_rename is not None:
                before_rename(file)

    @contextlib.contextmanager
    def replacing(self, path: Path, *, durably: bool = True) -> Iterator[BinaryIO]:
        """Yield a new file that replaces `path` at the end of the block, unless the block raises an exception.

        A reader finds the old contents or the new ones. That holds also after a crash if the block has synced the file.
        With `durably`, the new name is synced. The file keeps its permissions.
        """
        temporary = self.temporary_path(path)
        try:
            with self.open(temporary, "wb") as file:
                self.keep_permissions(file, path)
                yield file
            self.rename(temporary, path)
            if durably:
                self.sync_directory(path.parent)
        except BaseException:
            self.delete_in_background(temporary)
            raise

    def delete_if_possible(self, path: Path) -> None:
        """Delete a file that is of no more use. Where that fails, as on a read-only disk, it stays."""
        with contextlib.suppress(OSError):
            self.delete(path)

    def delete_in_background(self, *paths: Path) -> None:
        """Remove the names at once, and free the blocks later. A file that cannot be deleted stays."""
        with self.freed_in_background(*paths):
            for path in paths:
                self.delete_if_possible(path)


def temporary_path(path: Path, pid: int) -> Path:
    """Return the path at which the process `pid` writes the new contents of `path`."""
    return path.with_name(f"{TEMPORARY_PREFIX}{pid}.{path.name}")
