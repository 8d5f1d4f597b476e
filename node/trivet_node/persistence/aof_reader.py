"""Reads the commands in a file of the append-only file.

A crash can cut off the last command. Then next() returns None, and `is_cut_off` is True. Other bytes that are not RESP
raise MalformedAof. Lines that begin with `#` are annotations, such as the time.
"""

from collections.abc import Callable
from typing import Final, final

from trivet_node.persistence.aof_marks import MARK_PREFIXES, MarkDecoder
from trivet_node.persistence.aux_fields import (
    NO_POINT,
    is_history_annotation,
    is_offset_annotation,
    joined_annotation,
)
from trivet_node.values.strings import parse_integer
from trivet_wire.requests import ANY_BULK_LEN, ProtocolError, RequestParser

_PIECE_BYTES: Final = 256 * 1024
_STAR: Final = ord("*")
_HASH: Final = ord("#")
_NEWLINE: Final = ord("\n")
# The annotation with the size of the next entry: see aof_tail.py.
SIZE_MARK: Final = b"#bytes:"
# A script has kept writes out of the file with redis.set_repl(). Later commands may need them.
OMISSION_MARK: Final = b"#omitted-writes"
# Until the next line that names a history, each write of a session has its receipt. An older release, as a replica,
# writes such lines without this mark, and the writes without their receipts.
RECEIPTS_MARK: Final = b"#receipts"
# See shell/aof_checksums.py.
CHECKSUM_MARK: Final = b"#crc:"
EARLIER_FILES_MARK: Final = b"#after:"


class MalformedAof(Exception):
    """The bytes are no commands. The message names the offset."""


@final
class AofReader:
    """Reads a file from `offset` on. `read(count)` returns its bytes, after those of `head`."""

    def __init__(self, read: Callable[[int], bytes], offset: int = 0, head: bytes = b"") -> None:
        # The offset after the last complete command.
        self.offset: int = offset
        self.is_cut_off: bool = False
        # The offset at which the last entry with an announced size ends.
        self.announced_end: int = 0
        # The last annotation with a point of the replication history, and the bytes of the commands after it.
        self.point: bytes = b""
        self.bytes_since_point: int = 0
        # Whether any annotation other than NO_POINT has named a point.
        self.has_had_point: bool = False
        self.has_omissions: bool = False
        self.has_receipts: bool = False
        # The size of the last command.
        self.command_bytes: int = 0
        # The texts after the last CHECKSUM_MARK and EARLIER_FILES_MARK.
        self.checksum: bytes = b""
        self.earlier_files: bytes = b""
        # Whether NO_POINT follows the last checksum. Up to release 0.10, nodes accepted edits in this way.
        self.is_checksum_withdrawn: bool = False
        # The times of aof_marks.py, and the offset of the last mark.
        self.times: MarkDecoder = MarkDecoder()
        self.marked_bytes: int = 0
        # If the caller sets a list, next() appends each mark that it passes, with the offset of its last line.
        self.marks: list[tuple[int, object]] | None = None
        # The bytes that the parser has got last, and their offset.
        self._piece: bytes = head
        self._piece_offset: int = offset
        # The last annotation that names a history.
        self._history: bytes = b""
        self._read: Callable[[int], bytes] = read
        self._begin: int = offset
        self._parser: RequestParser = RequestParser(bulk_max=ANY_BULK_LEN)
        if head:
            self._parser.feed(head)

    def next(self) -> list[bytes] | None:
        """Return the arguments of the next command, or None at the end of the file. Raises MalformedAof."""
        parser = self._parser
        while True:
            first = parser.next_byte()
            if first not in (-1, _STAR, _HASH):
                raise MalformedAof(f"at offset {self.offset}: expected '*', got {chr(int(first))!r}")
            try:
                arguments = parser.next()
            except ProtocolError as error:
                raise MalformedAof(f"in the command at offset {self.offset}: {error}") from None
            if arguments is None:
                data = self._read(_PIECE_BYTES)
                if not data:
                    self.is_cut_off = parser.buffered() > 0
                    return None
                self._piece_offset += len(self._piece)
                self._piece = data
                parser.feed(data)
                continue
            begin = self.offset
            end: int = self._begin + parser.consumed()
            # The parser skips the line break after a value unseen. Zeros that begin in the value would become data.
            if self._piece[end - 1 - self._piece_offset] != _NEWLINE:
                raise MalformedAof(f"in the command at offset {begin}: it does not end with a line break")
            self.offset = end
            if first == _STAR or not arguments[0].startswith(b"#"):
                self.command_bytes = end - begin
                self.bytes_since_point += self.command_bytes
                return arguments
            self._note_annotation(arguments, begin)

    def _note_annotation(self, words: list[bytes], begin: int) -> None:
        mark = words[0]
        if mark.startswith(CHECKSUM_MARK):
            self.checksum = mark.removeprefix(CHECKSUM_MARK)
            self.is_checksum_withdrawn = False
        elif is_history_annotation(mark):
            self._note_point(b" ".join(words))
        elif mark.startswith(MARK_PREFIXES):
            self.marked_bytes = begin
            decoded = self.times.decode(mark)
            if decoded is not None and self.marks is not None:
                self.marks.append((begin, decoded))
        elif mark.startswith(SIZE_MARK):
            self.announced_end = self.offset + (parse_integer(mark.removeprefix(SIZE_MARK)) or 0)
        elif mark.startswith(EARLIER_FILES_MARK):
            self.earlier_files = mark.removeprefix(EARLIER_FILES_MARK)
        elif mark == OMISSION_MARK:
            self.has_omissions = True
        elif mark == RECEIPTS_MARK:
            self.has_receipts = True

    def _note_point(self, line: bytes) -> None:
        point = joined_annotation(self._history, line)
        if not is_offset_annotation(line):
            self._history = point
            self.has_receipts = False
        self.point = point
        self.is_checksum_withdrawn = line == NO_POINT.rstrip()
        self.has_had_point = self.has_had_point or not self.is_checksum_withdrawn
        self.bytes_since_point = 0
