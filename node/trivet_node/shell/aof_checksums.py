"""Notices that the append-only file is not as its node has written it.

A flipped bit, or a sector of zeros inside a value, still gives valid commands, and so does a file without its end. Such
data must not be served, and must not replace those of a replica. So a node leaves three kinds of evidence, which Redis
ignores:

    #crc:CRC                     ends each write: the CRC-32 of all bytes before this line in the same file
    #after:BASE:CRC              stands for the files before this one, as long as the base file has the number BASE
    # ended BASE:CRC SIZE CRC    in the manifest, from a shutdown until the next start: the same, and the last file

Only the last kind reveals that the end of the file was cut away. Without it, such a file looks like one that a power
failure has left, and the point of the replication history at its new end is true.

Each mismatch is damage. One right checksum vouches for all bytes before it, so an edit is declared by appending one.
"""

import re
import zlib
from collections.abc import Generator
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from trivet_node.persistence.aof_manifest import Ending
from trivet_node.persistence.aof_reader import CHECKSUM_MARK, EARLIER_FILES_MARK, AofReader, MalformedAof
from trivet_wire.host.disk import Disk

_PIECE_BYTES: Final = 1024 * 1024
# A snapshot begins with its time and ends with its own checksum, which the loader verifies.
_SNAPSHOT_END_BYTES: Final = 4096
_CHECKSUM_LINE: Final = CHECKSUM_MARK + b"%08x\r\n"
_LINE_BYTES: Final = len(_CHECKSUM_LINE % 0)
# A value can contain such text, too.
_LINE_PATTERN: Final = re.compile(re.escape(CHECKSUM_MARK) + rb"[0-9a-f]{8}\r\n")


class Inspection(NamedTuple):
    """What inspect() has found in a file of commands."""

    # The size without zeros at the end, which a power failure can leave in place of writes that were not synced.
    size_bytes: int
    # The end of the last right checksum, or 0.
    verified_bytes: int = 0
    has_wrong_checksum: bool = False


class Checksums:
    """The checksums of the files that a node appends to."""

    def __init__(self) -> None:
        # Of the last file, and of the files before it by name.
        self.last = 0
        self.earlier: dict[str, int] = {}
        self._summary = b""
        self._is_summary_written = False

    def summarize(self, base_number: int, names: list[str]) -> bytes:
        """Note which files come before the last one, and return the text that stands for them."""
        joined = b"".join(b"%08x" % self.earlier.get(name, 0) for name in names)
        self._summary = b"%d:%08x" % (base_number, zlib.crc32(joined))
        self._is_summary_written = False
        return self._summary

    def forget_summary(self) -> None:
        """Call this when the last file is new, and the files before it are not known yet."""
        self._summary = b""

    def lines_after(self, chunks: list[bytes]) -> tuple[bytes, int]:
        """Return the annotations that end a write of `chunks`, and the checksum of the file after them."""
        checksum = self.last
        for chunk in chunks:
            checksum = zlib.crc32(chunk, checksum)
        lines = b"" if self._is_summary_written or not self._summary else EARLIER_FILES_MARK + self._summary + b"\r\n"
        lines += _CHECKSUM_LINE % zlib.crc32(lines, checksum)
        return lines, zlib.crc32(lines, checksum)

    def written(self, checksum: int) -> None:
        """Note that the result of lines_after() is in the file."""
        self.last = checksum
        self._is_summary_written = True

    def ending(self, size_bytes: int) -> Ending:
        return Ending(self._summary, size_bytes, self.last)


def file_checksum(disk: Disk, path: Path) -> Generator[None, None, int]:
    """Return a checksum that stands for a whole file. Yields between steps. Raises OSError."""
    if path.suffix == ".rdb":
        return snapshot_checksum(disk, path)
    return (yield from prefix_checksum(disk, path, disk.size(path)))


def snapshot_checksum(disk: Disk, path: Path) -> int:
    with disk.open(path, "rb") as file:
        head = file.read(_SNAPSHOT_END_BYTES)
        file.seek(max(0, disk.size(file) - _SNAPSHOT_END_BYTES))
        return zlib.crc32(head + file.read(_SNAPSHOT_END_BYTES))


def prefix_checksum(disk: Disk, path: Path, size_bytes: int) -> Generator[None, None, int]:
    """Return the CRC-32 of the file's first bytes. Yields between steps."""
    checksum = 0
    with disk.open(path, "rb") as file:
        while piece := file.read(min(_PIECE_BYTES, size_bytes)):
            size_bytes -= len(piece)
            checksum = zlib.crc32(piece, checksum)
            if len(piece) == _PIECE_BYTES:
                yield None
    return checksum


def inspect(disk: Disk, path: Path) -> Generator[None, None, Inspection]:
    """Verify the checksums of a file of commands, before any of these runs. Yields between steps. Raises OSError."""
    size = verified = last_line_end = 0
    # `window` begins at `offset`, and `checksum` stands for the bytes before it. It repeats the end of the previous
    # piece, in which a line can begin.
    window, offset, checksum = b"", 0, 0
    with disk.open(path, "rb") as file:
        while piece := file.read(_PIECE_BYTES):
            done = max(0, len(window) - _LINE_BYTES)
            offset, checksum = offset + done, zlib.crc32(window[:done], checksum)
            window = window[done:] + piece
            if filled := len(window.rstrip(b"\0")):
                size = offset + filled
            right_end, end = _find_lines(window, checksum)
            verified = offset + right_end if right_end else verified
            last_line_end = offset + end if end else last_line_end
            if len(piece) == _PIECE_BYTES:
                yield None
        if last_line_end == verified:
            return Inspection(size, verified)
        return Inspection(size, verified, (yield from _has_checksum(file, verified, last_line_end == size)))


def _find_lines(window: bytes, checksum: int) -> tuple[int, int]:
    """Return where the last right checksum ends, and where the last text that looks like one ends; 0 for none."""
    last = window.rfind(CHECKSUM_MARK, 0, len(window) - _LINE_BYTES + len(CHECKSUM_MARK))
    if last >= 0 and window.startswith(_CHECKSUM_LINE % zlib.crc32(window[:last], checksum), last):
        return last + _LINE_BYTES, last + _LINE_BYTES
    right_end = end = counted = 0
    for line in _LINE_PATTERN.finditer(window):
        checksum = zlib.crc32(window[counted : line.start()], checksum)
        counted, end = line.span()
        if line[0] == _CHECKSUM_LINE % checksum:
            right_end = end
    return right_end, end


def _has_checksum(file: BinaryIO, offset: int, ends_like_one: bool) -> Generator[None, None, bool]:
    """Return whether text that looks like a checksum after `offset` is one, and not the part of a value."""
    file.seek(offset)
    commands = AofReader(file.read, offset)
    try:
        while commands.next() is not None:
            if commands.offset - offset >= _PIECE_BYTES:
                offset = commands.offset
                yield None
    except MalformedAof:
        return True
    # A damaged length can make a command reach over the last checksum.
    return (bool(commands.checksum) and not commands.is_checksum_withdrawn) or (commands.is_cut_off and ends_like_one)


def have_earlier_files_changed(commands: AofReader, summary: bytes, ending: Ending | None) -> bool:
    """`commands` has read the last file, and `summary` stands for the other files as they are now."""
    if ending is not None:
        return ending.summary != summary
    # A crash just after a rewrite leaves the line for the previous base file.
    has_same_base = commands.earlier_files.partition(b":")[0] == summary.partition(b":")[0]
    return has_same_base and commands.earlier_files != summary and not commands.is_checksum_withdrawn
