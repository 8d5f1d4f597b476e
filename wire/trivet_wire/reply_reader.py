"""Reads replies from bytes, with hiredis. An error from the server is a value, because pipelines need it as one."""

from typing import Any, Final

import hiredis

from trivet_wire import old_hiredis

PushNotification: Final[type[list[Any]]] = getattr(hiredis, "PushNotification", old_hiredis.PushNotification)
# A reply as hiredis parses it: bytes, int, float, bool, None, list, dict, ErrorReply or PushNotification.
Reply = Any
# What a reader's gets() returns until it has a whole reply.
INCOMPLETE: Final = object()


class ErrorReply(Exception):
    """An error from the server. str() is its text."""

    @property
    def code(self) -> str:
        """The first word of the error, such as `MOVED`."""
        return str(self).partition(" ")[0]


class ConnectionClosed(OSError):
    """The server closed the connection, or sent bytes that are not RESP."""


def reply_reader() -> old_hiredis.Reader:
    """Return a reader for one connection. Its gets() raises ConnectionClosed for bytes that are not RESP."""
    reader = hiredis.Reader(
        protocolError=ConnectionClosed, replyError=ErrorReply, encoding=None, notEnoughData=INCOMPLETE
    )
    is_old = PushNotification is old_hiredis.PushNotification
    return old_hiredis.MarkingReader(reader, INCOMPLETE) if is_old else reader


def checked(reply: Reply) -> Reply:
    """Return a reply, or raise it if it is an ErrorReply."""
    if isinstance(reply, ErrorReply):
        raise reply
    return reply
