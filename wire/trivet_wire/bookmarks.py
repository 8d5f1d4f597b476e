"""Bookmarks: what a node pushes so that a client can continue on another connection. (Specification: Bookmarks.)

Each is the push `[bookmark, kind, text]`, also in RESP2. Only nodes read the text of a WATCH or MESSAGES bookmark.
"""

from typing import Final

from trivet_wire.pushes import as_push
from trivet_wire.replies import encode_command

BOOKMARK: Final = b"bookmark"
# The kinds. The text of IDS has the ID after which a blocked XREAD reads each stream, with spaces between them.
WATCH: Final = b"watch"
MESSAGES: Final = b"messages"
IDS: Final = b"ids"
# It has no text, and says that the node holds replies because a member of synchronous replication is late.
DELAY: Final = b"delay"
# It has no text, and says that the requests of this connection have kept the node busy for seconds.
BUSY: Final = b"busy"
# How each encoded bookmark begins.
PREFIX: Final = b">3\r\n$8\r\nbookmark\r\n"


def encode_bookmark(kind: bytes, text: bytes) -> bytes:
    return as_push(encode_command([BOOKMARK, kind, text]))
