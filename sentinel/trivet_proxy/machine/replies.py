"""Cuts the primary's bytes into whole frames: replies, pushes and messages. It makes no objects of their content.

A client gets only whole frames. So after a break in the middle of a reply, the proxy can still deliver that reply.
(Redis serialization protocol specification. No server sends the streamed types.)
"""

from typing import Final, final

from mypy_extensions import i64

PUSH: Final = 62
ERROR: Final = 45
NULLS: Final = (b"_", b"$-")
_LF: Final = 10
_ZERO: Final = 48
_NINE: Final = 57
# What follows the first line of an element, by its marker. 0: the marker is not RESP.
_NOTHING: Final = 1
_BYTES: Final = 2
_ELEMENTS: Final = 3
_PAIRS: Final = 4
_ATTRIBUTES: Final = 5
_MARKERS: Final = [b"+-:_,#(", b"$=!", b"*~>", b"%", b"|"]
_SHAPES: Final = bytes([sum([i + 1 for i, some in enumerate(_MARKERS) if byte in some]) for byte in range(256)])
_LENGTH_MAX: Final = 2**40


class NotResp(Exception):
    """The server has sent bytes that are not RESP."""


@final
class ReplyScanner:
    """The frames of one connection."""

    def __init__(self) -> None:
        # Of the latest result of whole(): the number of frames, and whether a push or an error may be among them.
        self.count: i64 = 0
        self.has_push_or_error: bool = False
        # The incomplete frame: its size, its scanned parts, and the start of a line that is not scanned yet.
        self.partial_bytes: i64 = 0
        self._parts: list[bytes] = []
        self._line: bytes = b""
        # What that frame lacks: bytes of a string, and then elements.
        self._missing_bytes: i64 = 0
        self._missing: i64 = 0
        # The number of elements that the latest line of _element() announces.
        self._children: i64 = 0

    def whole(self, data: bytes) -> bytes:
        """Return the frames that `data` completes, and keep the rest. Raises NotResp."""
        if self.partial_bytes == 0:
            self.has_push_or_error = False
        elif self._line:
            self.partial_bytes -= len(self._line)
            data, self._line = self._line + data, b""
        end: i64 = len(data)
        position = self._missing_bytes
        missing = self._missing
        count: i64 = 0
        done: i64 = 0
        while position <= end:
            if missing == 0 and position > 0:
                count += 1
                done = position
            stop = self._element(data, position, end)
            if stop < 0:
                break
            if missing == 0:
                missing = 1
                marker: i64 = data[position]
                if marker == PUSH or marker == ERROR:  # noqa: PLR1714, SIM109 (a tuple is slower)
                    self.has_push_or_error = True
            missing += self._children - 1
            position = stop
        self.count, self._missing = count, missing
        if done == end and self.partial_bytes == 0:
            return data
        return self._cut(data, done, position)

    def _cut(self, data: bytes, done: i64, scanned: i64) -> bytes:
        """Return the frames that end at `done`, and keep the rest of `data`. `scanned` can be beyond its end."""
        frames = b""
        if done > 0:
            self._parts.append(data[:done])
            frames = b"".join(self._parts)
            self._parts, self.partial_bytes = [], 0
        self._missing_bytes = max(0, scanned - len(data))
        if scanned > done:
            self._parts.append(data[done:scanned])
        if scanned < len(data):
            self._line = data[scanned:]
        self.partial_bytes += len(data) - done
        return frames

    def end_of(self, frames: bytes, position: i64, count: i64) -> i64:
        """Return the end of `count` frames or elements from `position` on. Raises NotResp if they are not whole."""
        end: i64 = len(frames)
        missing = count
        while missing > 0:
            position = self._element(frames, position, end)
            if position < 0 or position > end:
                raise NotResp
            missing += self._children - 1
        return position

    def elements(self, frame: bytes) -> list[bytes]:
        """Return the encoded elements of a whole array."""
        position = self._element(frame, 0, len(frame))
        found: list[bytes] = []
        for _ in range(self._children):
            stop = self.end_of(frame, position, 1)
            found.append(frame[position:stop])
            position = stop
        return found

    def _element(self, data: bytes, position: i64, end: i64) -> i64:
        """Return the end of the line at `position`, or of its string, and set _children. -1: the line is incomplete."""
        if position >= end:
            return -1
        shape: i64 = _SHAPES[data[position]]
        if shape == 0:
            raise NotResp
        first = position + 1
        while position < end and data[position] != _LF:
            position += 1
        if position == end:
            return -1
        self._children = 0
        if shape == _NOTHING or data[first] == ERROR:
            return position + 1
        length = _length(data, first, position - 1)
        if shape == _BYTES:
            return position + length + 3
        if shape == _ELEMENTS:
            self._children = length
        elif shape == _PAIRS:
            self._children = 2 * length
        else:
            # Attributes precede the element that they describe.
            self._children = 2 * length + 1
        return position + 1


def _length(data: bytes, position: i64, end: i64) -> i64:
    length: i64 = 0
    while position < end:
        byte: i64 = data[position]
        if byte < _ZERO or byte > _NINE or length > _LENGTH_MAX:
            raise NotResp
        length = length * 10 + (byte - _ZERO)
        position += 1
    return length


def text_of(element: bytes) -> bytes | None:
    """Return the content of an encoded string or number, or None for a null."""
    if element.startswith(NULLS):
        return None
    return element[element.index(b"\n") + 1 : -2] if element.startswith(b"$") else element[1:-2]
