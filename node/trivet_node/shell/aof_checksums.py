"""Notices that someone has edited the append-only file, for example to remove a FLUSHALL.

The files name a point of the replication history, and two nodes at the same point count as equal. After an edit they
are not, so the point must not count. A node with a history therefore leaves three kinds of evidence, which Redis and
earlier releases ignore:

    #crc:CRC                     ends each write: the CRC-32 of all bytes before this line in the same file
    #after:BASE:CRC              stands for the files before this one, as long as the base file has the number BASE
    # ended BASE:CRC SIZE CRC    in the manifest, from a shutdown until the next start: the same, and the last file

Only the last kind reveals that the end of the file was cut away. Without it, such a file looks like one that a power
failure has left, and the point at its new end is true.

An edited primary replaces the data of its replicas, so damage must not pass for an edit. A power failure can leave
sectors of zeros, and inside a large value they still give valid commands: see find_hole().
"""

import zlib
from collections.abc import Generator
from pathlib import Path
from typing import Final

from trivet_node.persistence.aof_manifest import Ending
from trivet_node.persistence.aof_reader import CHECKSUM_MARK, EARLIER_FILES_MARK, AofReader
from trivet_node.persistence.aux_fields import is_final_annotation
from trivet_wire.host.disk import Disk

_PIECE_BYTES: Final = 1024 * 1024
# A snapshot begins with its time and ends with its own checksum, which the loader verifies.
_SNAPSHOT_END_BYTES: Final = 4096
_CHECKSUM_LINE: Final = CHECKSUM_MARK + b"%08x\r\n"
_EMPTY_SECTOR: Final = bytes(512)
# With this last line, an operator accepts a file that seems to have a hole.
EDITED_LINE: Final = CHECKSUM_MARK + b"edited"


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

    def lines_after(self, chunks: list[bytes], *, has_history: bool) -> tuple[bytes, int]:
        """Return the annotations that end a write of `chunks`, and the checksum of the file after them."""
        checksum = self.last
        for chunk in chunks:
            checksum = zlib.crc32(chunk, checksum)
        if not has_history:
            return b"", checksum
        lines = b"" if self._is_summary_written or not self._summary else EARLIER_FILES_MARK + self._summary + b"\r\n"
        lines += _CHECKSUM_LINE % zlib.crc32(lines, checksum)
        return lines, zlib.crc32(lines, checksum)

    def written(self, lines: bytes, checksum: int) -> None:
        """Note that the result of lines_after() is in the file."""
        self.last = checksum
        self._is_summary_written = bool(lines)

    def ending(self, size_bytes: int) -> Ending:
        return Ending(self._summary, size_bytes, self.last)


def file_checksum(disk: Disk, path: Path) -> Generator[None, None, int]:
    """Return a checksum that stands for a whole file. Yields between steps. Raises OSError."""
    if path.suffix == ".rdb":
        return snapshot_checksum(disk, path)
    size = disk.size(path)
    return (yield from prefix_checksums(disk, path, [size]))[size]


def snapshot_checksum(disk: Disk, path: Path) -> int:
    with disk.open(path, "rb") as file:
        head = file.read(_SNAPSHOT_END_BYTES)
        file.seek(max(0, disk.size(file) - _SNAPSHOT_END_BYTES))
        return zlib.crc32(head + file.read(_SNAPSHOT_END_BYTES))


def prefix_checksums(disk: Disk, path: Path, sizes: list[int]) -> Generator[None, None, dict[int, int]]:
    """Return the CRC-32 of the file's first bytes, for each of the sizes that it reaches. Yields between steps."""
    found: dict[int, int] = {}
    offset = checksum = 0
    with disk.open(path, "rb") as file:
        for size in sorted(sizes):
            while offset < size and (piece := file.read(min(_PIECE_BYTES, size - offset))):
                offset += len(piece)
                checksum = zlib.crc32(piece, checksum)
                if len(piece) == _PIECE_BYTES:
                    yield None
            found[offset] = checksum
    return found


def find_edit(commands: AofReader, prefixes: dict[int, int], summary: bytes, ending: Ending | None) -> str | None:
    """Return what shows that the files were edited; None if nothing does.

    `commands` has read the last file, `prefixes` has its prefix_checksums(), and `summary` stands for the other files.
    """
    if commands.checksum and commands.checksum != b"%08x" % prefixes.get(commands.checked_bytes, 0):
        return "its commands do not match their checksum"
    # A crash just after a rewrite leaves the line for the previous base file.
    has_same_base = commands.earlier_files.partition(b":")[0] == summary.partition(b":")[0]
    if (has_same_base and commands.earlier_files != summary) or (ending is not None and ending.summary != summary):
        return "a file before the last one has changed"
    has_additions = commands.bytes_since_point != 0 and is_final_annotation(commands.point)
    if ending is not None and (has_additions or prefixes.get(ending.size_bytes) != ending.checksum):
        return "it does not end as it did at the shutdown"
    return "its commands do not match their replication offsets" if commands.has_wrong_offsets() else None


def find_hole(disk: Disk, path: Path) -> Generator[None, None, int | None]:
    """Return the offset of the write from which all checksums are wrong, if it has a sector of zeros; else None.

    The file must have only valid commands. Yields between steps.
    """
    hole: int | None = None
    offset = checksum = 0
    is_intact = has_more = True
    with disk.open(path, "rb") as parsed, disk.open(path, "rb") as file:
        commands = AofReader(parsed.read)
        while has_more:
            has_more = commands.next() is not None
            if commands.checked_bytes == offset:
                continue
            written = file.read(commands.checked_bytes - offset)
            checksum = zlib.crc32(written, checksum)
            was_intact, is_intact = is_intact, commands.checksum == b"%08x" % checksum
            if was_intact != is_intact:
                hole = offset if was_intact and _EMPTY_SECTOR in written else None
            if offset // _PIECE_BYTES != commands.checked_bytes // _PIECE_BYTES:
                yield None
            offset = commands.checked_bytes
    return None if CHECKSUM_MARK + commands.checksum == EDITED_LINE else hole
