"""Values of documents as replies."""

from typing import Final

from trivet_node.values.json.text import Layout
from trivet_node.values.progress import PROGRESS
from trivet_wire.replies import ReplyBuffer

# The formats of RESP3 that turn a value into a reply of its own type: at all levels, or only at the first.
EXPAND: Final = b"EXPAND"
EXPAND1: Final = b"EXPAND1"
NO_FORMAT_IN_RESP2: Final = b"ERR FORMAT argument is not supported on RESP2"
WRONG_REPLY_FORMAT: Final = b"ERR wrong reply format"

_INTEGER_MAX: Final = 2**63 - 1


def reply_counts(reply: ReplyBuffer, counts: list[int | None]) -> None:
    """Append an array of integers and nulls."""
    reply.array(len(counts))
    for count in counts:
        PROGRESS.step()
        if count is None:
            reply.null()
        else:
            reply.integer(count)


def reply_scalar(reply: ReplyBuffer, value: object) -> None:
    """Append null, a boolean, a number or a string as that type of RESP."""
    if isinstance(value, str):
        reply.bulk_text(value)
    elif isinstance(value, bool):
        reply.boolean(value)
    elif isinstance(value, int) and value <= _INTEGER_MAX:
        reply.integer(value)
    elif isinstance(value, (int, float)):
        # Redis 8 writes the fewest digits that identify a double.
        reply.number(repr(float(value)).removesuffix(".0").encode())
    else:
        reply.null()


def reply_formatted(reply: ReplyBuffer, value: object, kind: bytes, layout: Layout) -> None:
    """Append a value in the format EXPAND or EXPAND1."""
    PROGRESS.step()
    if kind == EXPAND1 and isinstance(value, (str, list, dict)):
        reply.bulk(layout.text(value))
    elif isinstance(value, list):
        reply.array(len(value))
        for element in value:
            reply_formatted(reply, element, kind, layout)
    elif isinstance(value, dict):
        reply.map(len(value))
        for name, member in value.items():
            reply.bulk_text(name)
            reply_formatted(reply, member, kind, layout)
    else:
        reply_scalar(reply, value)


def reply_resp(reply: ReplyBuffer, value: object) -> None:
    """Append a value for JSON.RESP: a container is an array that begins with its opening bracket."""
    PROGRESS.step()
    if isinstance(value, list):
        reply.array(1 + len(value))
        reply.simple(b"[")
        for element in value:
            reply_resp(reply, element)
    elif isinstance(value, dict):
        reply.array(1 + 2 * len(value))
        reply.simple(b"{")
        for name, member in value.items():
            reply.bulk_text(name)
            reply_resp(reply, member)
    elif isinstance(value, bool):
        reply.simple(b"true" if value else b"false")
    else:
        reply_scalar(reply, value)
