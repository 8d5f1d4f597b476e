"""The requests of a connection that has a session: their numbers, and the replies that no record has yet.

A reply is only needed after a break if a write follows it (rule X5). So replies wait here until the next write takes
them into its record, or the client acknowledges them. To keep the cost of a request low, it only notes the length of
its reply. copy_replies() then copies those of many requests at once, before the output leaves.
"""

from collections import deque
from typing import Final, final

from librt.strings import BytesWriter, read_i32_le, write_i32_le
from mypy_extensions import i32, i64

from trivet_node.receipts.records import LENGTH_BYTES, OMITTED, Record, new_record
from trivet_node.receipts.references import SOURCES_MAX, Source
from trivet_node.receipts.refusals import Refusals
from trivet_wire.replies import ReplyBuffer

# The memory of a _Replies beside its bytes.
_OVERHEAD_BYTES: Final = 200
_LENGTH_MAX: Final = 2**31 - 1


@final
class _Replies:
    """The replies to consecutive requests up to the number `last`, in the form of a record."""

    def __init__(self, last: i64, lengths: bytes, replies: bytes) -> None:
        self.last: i64 = last
        self.lengths: bytes = lengths
        self.replies: bytes = replies

    def memory_bytes(self) -> i64:
        return _OVERHEAD_BYTES + len(self.lengths) + len(self.replies)


@final
class Numbering:
    """The state of one connection in its session. The next request has the number `number` + 1."""

    def __init__(self, session_id: bytes, user: bytes, number: i64, is_ordered: bool) -> None:
        self.session_id: bytes = session_id
        self.user: bytes = user
        self.number: i64 = number
        # The option ORDERED.
        self.is_ordered: bool = is_ordered
        # A write was refused because the session has ended. The client gets the rest of its replies first.
        self.must_close: bool = False
        # The most bytes of replies that may wait here. The server keeps this current.
        self.max_bytes: i64 = 0
        self.kept_bytes: i64 = 0
        # The next request is blocked: its reply comes later.
        self.is_waiting: bool = False
        # The number of the last write that is in no record; 0 if there is none.
        self.written: i64 = 0
        self.refusals: Refusals = Refusals()
        # The keys whose large values may be in the replies that wait here.
        self.sources: deque[Source] = deque(maxlen=SOURCES_MAX)
        self._acknowledged: i64 = number
        self._kept: deque[_Replies] = deque()
        # The replies that are not copied yet: their lengths, and their positions in the client's output.
        self._lengths: BytesWriter = BytesWriter()
        self._begin: i64 = 0
        self._end: i64 = 0
        self._written_end: i64 = 0

    def begin_request(self, position: i64) -> None:
        """Note that the next reply begins at this position of the client's output."""
        if len(self._lengths) == 0:
            self._begin = self._end = position

    def end_request(self, position: i64, is_write: bool) -> None:
        """Count a request whose reply ends at this position."""
        length = position - self._end
        write_i32_le(self._lengths, i32(length if length < _LENGTH_MAX else _LENGTH_MAX))
        self._end = position
        self.number += 1
        if is_write:
            self.written = self.number
            self._written_end = position

    def end_wait(self, output: ReplyBuffer, size: i64) -> None:
        """Count the blocked request. Its reply follows the first `size` bytes of `output`."""
        self.is_waiting = False
        self.begin_request(output.position() - (len(output) - size))
        self.end_request(output.position(), False)
        self.copy_replies(output)

    def end_without_reply(self, output: ReplyBuffer) -> None:
        """Count a request that may have written, and has no complete reply."""
        self.copy_replies(output)
        self.number += 1
        self.written = self.number
        self._keep(_Replies(self.number, OMITTED.to_bytes(LENGTH_BYTES, "little", signed=True), b""))

    def acknowledge(self, received: i64) -> None:
        """Drop the replies that the client has."""
        if self._acknowledged < received <= self.number:
            self._acknowledged = received
            if len(self.refusals) != 0:
                self.refusals.acknowledge(received)
            while self.sources and self.sources[0].number <= int(received):
                self.sources.popleft()
            while self._kept and self._kept[0].last <= received:
                self.kept_bytes -= self._kept.popleft().memory_bytes()

    def is_acknowledged(self, number: i64) -> bool:
        return number <= self._acknowledged

    def copy_replies(self, output: ReplyBuffer) -> None:
        """Copy the replies that are only in the client's output."""
        if len(self._lengths) == 0:
            return
        lengths = self._lengths.getvalue()
        self._lengths = BytesWriter()
        # The replies after the last write need no record yet.
        cut: i64 = len(lengths) - (self.number - self.written) * LENGTH_BYTES
        if 0 < cut < len(lengths):
            self._keep(self._copy(output, self.written, lengths[:cut], self._written_end))
            lengths = lengths[cut:]
        self._keep(self._copy(output, self.number, lengths, self._end))

    def take_record(self) -> Record:
        """Return the record for the replies up to the last write. Call copy_replies() first."""
        lengths: list[bytes] = []
        replies: list[bytes] = []
        count: i64 = 0
        while self._kept and self._kept[0].last <= self.written:
            kept = self._kept.popleft()
            self.kept_bytes -= kept.memory_bytes()
            lengths.append(kept.lengths)
            replies.append(kept.replies)
            count += len(kept.lengths) // LENGTH_BYTES
        numbers = (self._acknowledged, self.written, count)
        self.written = 0
        return new_record(self.session_id, self.user, numbers, lengths + replies)

    def _copy(self, output: ReplyBuffer, last: i64, lengths: bytes, end: i64) -> _Replies:
        """Copy the next replies, which end at the position `end`."""
        begin = self._begin
        self._begin = end
        replies = output.copy(begin, end) if end - begin <= self.max_bytes // 2 else None
        if replies is not None:
            return _Replies(last, lengths, replies)
        # Keep those that fit and are still there.
        kept_lengths = BytesWriter()
        kept = BytesWriter()
        for index in range(len(lengths) // LENGTH_BYTES):
            length = i64(read_i32_le(lengths, index * LENGTH_BYTES))
            fits = length <= self.max_bytes // 2 and len(kept) + length <= self.max_bytes
            reply = output.copy(begin, begin + length) if fits else None
            write_i32_le(kept_lengths, i32(OMITTED if reply is None else length))
            kept.write(reply or b"")
            # After a reply whose true length is unknown, no position is right.
            begin = -_LENGTH_MAX * 2**20 if length == _LENGTH_MAX else begin + length
        return _Replies(last, kept_lengths.getvalue(), kept.getvalue())

    def _keep(self, replies: _Replies) -> None:
        self._kept.append(replies)
        self.kept_bytes += replies.memory_bytes()
        while self.kept_bytes > self.max_bytes and len(self._kept) > 1:
            self.kept_bytes -= self._kept.popleft().memory_bytes()
