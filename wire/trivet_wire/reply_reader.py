"""Reads replies from bytes, with hiredis. An error from the server is a value, because pipelines need it as one."""

from typing import Any, Final

import hiredis

PushNotification: Final[type[list[Any]]] = hiredis.PushNotification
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


def reply_reader() -> hiredis.Reader:
    """Return a reader for one connection. Its gets() raises ConnectionClosed for bytes that are not RESP."""
    return hiredis.Reader(
        protocolError=ConnectionClosed, replyError=ErrorReply, encoding=None, notEnoughData=INCOMPLETE
    )


def checked(reply: Reply) -> Reply:
    """Return a reply, or raise it if it is an ErrorReply."""
    if isinstance(reply, ErrorReply):
        raise reply
    return reply
