"""The lock that keeps two processes from using a file with the identity of one: nodes.conf, sentinel.conf."""

import errno
import os
from collections.abc import Iterable
from pathlib import Path
from typing import BinaryIO, Final

from trivet_wire.host.disk import Disk

_BLOCK_BYTES: Final = 4096


class FileInUse(OSError):
    """Another process holds the lock."""


class FileLock:
    """Keeps the file at `path` for this process until close(), or until the process ends.

    A lock belongs to the file and not to its name. So a file that gets new contents by a rename must be locked before
    the rename, as replace() does it.
    """

    def __init__(self, disk: Disk, path: Path, *, create: bool = False) -> None:
        """Lock the file. If it does not exist, `create` makes an empty one.

        Raises FileInUse if another process has locked it, or another OSError.
        """
        self.path = path
        self._disk = disk
        if create:
            disk.open(path, "ab").close()
        self._file = self._open()
        while not disk.is_same(self._file, path):
            # The former owner has replaced the file in the meantime.
            self._file.close()
            self._file = self._open()

    def _open(self) -> BinaryIO:
        file = self._disk.open(self.path, "r+b")
        try:
            self._disk.lock(file)
        except OSError as error:
            file.close()
            if isinstance(error, BlockingIOError):
                raise FileInUse(error.errno, "Another process uses this file", str(self.path)) from error
            raise
        return file

    def replace(self, chunks: Iterable[bytes]) -> None:
        """Replace the contents of the file, which stays locked all the time; see Disk.replace_file()."""
        disk = self._disk
        locked: list[BinaryIO] = []

        def lock_new_file(file: BinaryIO) -> None:
            locked.append(disk.duplicate(file))
            disk.lock(file)

        try:
            disk.replace_file(self.path, chunks, before_rename=lock_new_file)
        finally:
            for file in locked:
                # After an error the old file may still be there.
                unused, self._file = (self._file, file) if disk.is_same(file, self.path) else (file, self._file)
                unused.close()

    def overwrite_lines(self, text: bytes) -> bool:
        """Write a text of one block over that of replace_lines(). Return False if that is impossible. Raises OSError.

        A crash of the machine can bring back earlier contents until sync(). If the power fails, a disk that writes less
        than a block at once can mix both contents.
        """
        if not (len(text) <= self._disk.size(self._file) == _BLOCK_BYTES and self._disk.is_same(self._file, self.path)):
            return False
        self._file.seek(0)
        return self._file.write(text.ljust(_BLOCK_BYTES, b"\n")) == _BLOCK_BYTES

    def sync(self) -> None:
        """Return when the text of overwrite_lines() is on the disk. Raises OSError."""
        self._disk.sync(self._file, only_data=True)

    def replace_lines(self, text: bytes) -> None:
        """Do what replace() does for a text file in which empty lines mean nothing. Raises OSError.

        Empty lines fill the first block, so that a longer text can overwrite it without changing the file's size.
        A full disk has no block for a new file. Then a text of one block overwrites the old one.
        """
        try:
            self.replace([text.ljust(_BLOCK_BYTES, b"\n")])
        except OSError as error:
            size = max(len(text), self._disk.size(self._file))
            if error.errno not in (errno.ENOSPC, errno.EDQUOT) or size > _BLOCK_BYTES:
                raise
            if not self._disk.is_same(self._file, self.path):
                raise
            # Empty lines come first, so that a file that cannot grow keeps its meaning.
            self._disk.write_all(self._file, [b"\n" * (size - self._file.seek(0, os.SEEK_END))])
            self._file.seek(0)
            self._disk.write_all(self._file, [text.ljust(size, b"\n")])
            self._disk.sync(self._file)
            self._disk.sync_directory(self.path.parent)

    def close(self) -> None:
        self._file.close()
