"""Gives hiredis before 3.2 the results of later versions, because other projects pin those versions.

It returns a push as a plain list, and before 3.0 a set as a Python set. So `MarkingReader` reads the head of each value
before hiredis does.
"""

from collections import deque
from typing import Any, Final, Protocol

_STRINGS: Final = b"$=!"
_LISTS: Final = b"*~>"
_KINDS: Final = _STRINGS + _LISTS + b"%+-:,_#("
_DIGITS_MAX: Final = 19


class Reader(Protocol):
    def feed(self, data: bytes, /) -> None: ...

    def gets(self) -> Any: ...


class PushNotification(list[Any]):
    """A message that is no reply to a request."""


class MarkingReader:
    """`incomplete` is what `reader` returns until it has a whole reply."""

    def __init__(self, reader: Reader, incomplete: object) -> None:
        self._reader = reader
        self._incomplete = incomplete
        self._unread = bytearray()
        # What the current reply lacks: values, and bytes of a string.
        self._values = self._string_bytes = 0
        # One for each reply that has begun, and that gets() has not returned.
        self._are_pushes: deque[bool] = deque()

    def feed(self, data: bytes, /) -> None:
        unread, at = self._unread, 0
        unread += data
        while at < len(unread):
            if self._string_bytes:
                count = min(self._string_bytes, len(unread) - at)
                self._string_bytes -= count
                at += count
            elif unread[at] not in _KINDS:
                # hiredis raises the error.
                at = len(unread)
            elif (end := unread.find(b"\r\n", at)) >= 0:
                self._read_head(at, end)
                at = end + 2
            else:
                break
        self._reader.feed(bytes(unread[:at]))
        del unread[:at]

    def _read_head(self, at: int, end: int) -> None:
        kind, digits = self._unread[at], self._unread[at + 1 : end]
        if not self._values:
            self._values = 1
            self._are_pushes.append(kind == ord(">"))
        self._values -= 1
        if not digits.isdigit() or len(digits) > _DIGITS_MAX:
            return
        if kind in _STRINGS:
            self._string_bytes = int(digits) + 2
        elif kind in _LISTS:
            self._unread[at] = ord("*")
            self._values += int(digits)
        elif kind == ord("%"):
            self._values += 2 * int(digits)

    def gets(self) -> Any:
        reply = self._reader.gets()
        if reply is self._incomplete:
            return reply
        return PushNotification(reply) if self._are_pushes and self._are_pushes.popleft() else reply
