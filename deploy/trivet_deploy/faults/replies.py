"""Finds the ends of a server's replies, without decoding them. No I/O."""


class Replies:
    """Splits a stream of RESP2 or RESP3 into replies."""

    def __init__(self) -> None:
        self.buffer = bytearray()
        # How far the first reply has been read, and how many of its values are missing.
        self._position = 0
        self._missing = 1

    def take(self) -> bytes:
        """Return the first reply, or nothing if it is incomplete."""
        buffer = self.buffer
        while self._missing:
            if not (end := buffer.find(b"\n", self._position) + 1):
                return b""
            kind = buffer[self._position]
            number = int(buffer[self._position + 1 : end]) if kind in b"$=!*~>%|" else -1
            if number >= 0 and kind in b"$=!":
                end += number + 2
                if end > len(buffer):
                    return b""
            elif number >= 0:
                # An attribute is a map that comes before its value.
                self._missing += number * (2 if kind in b"%|" else 1) + (kind in b"|")
            self._position = end
            self._missing -= 1
        return self._cut(self._position)

    def take_all(self) -> bytes:
        return self._cut(len(self.buffer))

    def take_until(self, marker: bytes) -> tuple[bytes, bool]:
        """Return the whole lines before the one with the marker, and whether that one is still to come. Drop it."""
        lines_end = self.buffer.rfind(b"\n") + 1
        if (found := self.buffer.find(marker, 0, lines_end)) < 0:
            return self._cut(lines_end), True
        earlier = self._cut(self.buffer.rfind(b"\n", 0, found) + 1)
        self._cut(self.buffer.find(b"\n") + 1)
        return earlier, False

    def _cut(self, size: int) -> bytes:
        data = bytes(self.buffer[:size])
        del self.buffer[:size]
        self._position, self._missing = 0, 1
        return data
