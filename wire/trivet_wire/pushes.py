"""Encodes messages to subscribers, and confirmations of subscriptions. (Redis: "Redis Pub/Sub".)

Both are pushes in RESP3 and arrays in RESP2. A message is encoded once for all its receivers. Pushes also reach clients
that have switched off replies (CLIENT REPLY).
"""

from typing import Final

from trivet_wire.replies import RESP2, ReplyBuffer, encode_command

# Each sentinel publishes here on all nodes that it watches. (Redis: SENTINEL_HELLO_CHANNEL.)
HELLO_CHANNEL: Final = "__sentinel__:hello"
# A primary that shuts down sends this and its run ID on that channel. Redis' sentinels ignore it.
HANDOVER_PREFIX: Final = b"handover "
# A busy node answers a sentinel's PING with this, and the milliseconds for which it has served no client. The sentinels
# of Redis read only the first word.
BUSY_PONG_PREFIX: Final = b"PONG busy="
# A node sends this and its run ID when a replica has connected or has taken over. Sentinels then ask for INFO.
CHANGE_PREFIX: Final = b"changed "
# After the first write since an INFO, a primary sends this, its run ID, a space, and the lineage of that write.
WRITE_PREFIX: Final = b"written "


def encode_message(parts: list[bytes]) -> bytes:
    """Return a message in RESP2: its kind (message, pmessage or smessage), pattern (pmessage), channel and text."""
    return encode_command(parts)


def as_push(encoded: bytes) -> bytes:
    """Return the RESP3 form of a push that is encoded for RESP2."""
    return b">" + encoded[1:]


def push(reply: ReplyBuffer, encoded: bytes) -> None:
    """Append a push that is encoded for RESP2, in the form for the client's protocol."""
    reply.push_encoded(encoded if reply.protocol == RESP2 else as_push(encoded))


def push_confirmation(reply: ReplyBuffer, kind: bytes, name: bytes | None, subscriptions: int) -> None:
    """Append the confirmation of `kind` (subscribe, punsubscribe ...) for a channel or pattern (None: for none).

    `subscriptions` is the client's number of channels and patterns now.
    """
    null = b"$-1\r\n" if reply.protocol == RESP2 else b"_\r\n"
    shown = null if name is None else b"$%d\r\n%s\r\n" % (len(name), name)
    push(reply, b"*3\r\n$%d\r\n%s\r\n%s:%d\r\n" % (len(kind), kind, shown, subscriptions))
