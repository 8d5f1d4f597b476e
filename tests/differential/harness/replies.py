"""Replies with their types, so that RESP2 and RESP3 forms can be distinguished."""

from typing import Final, NamedTuple

from trivet_wire.version import REDIS_VERSION

_AGGREGATES: Final = b"*%~>"
_BLOBS: Final = b"$=!"
_OLD_VERSION: Final = b"7.0.15"
# Fields of COMMAND DOCS and COMMAND INFO whose values are sentences.
_SENTENCES: Final = (b"summary", b"complexity", b"replaced_by", b"notes")
# Fields that Redis 7.2 has added to XINFO and COMMAND DOCS, and two that Redis 7.4 has corrected.
_NEWER_FIELDS: Final = (b"inactive", b"active-time", b"display_text", b"entries-read", b"lag")


class Reply(NamedTuple):
    """One reply. `kind` is its first byte. `value` holds bytes, a list of replies, or None for null."""

    kind: bytes
    value: "bytes | list[Reply] | None"

    def items(self) -> "list[Reply]":
        """Return the elements of an array or set, or the flattened pairs of a map. Other replies have none."""
        return self.value if isinstance(self.value, list) else []

    def words(self) -> list[bytes]:
        """Return the elements that are strings."""
        return [item.value for item in self.items() if isinstance(item.value, bytes)]

    def integer(self) -> int | None:
        """Return the number of an integer reply, or None."""
        return int(self.value) if self.kind == b":" and isinstance(self.value, bytes) else None


def without_client_ids(reply: Reply) -> Reply:
    """Return a reply with 0 after every word "id", because HELLO returns client IDs."""
    items = reply.items()
    if not items:
        return reply
    shown = [without_client_ids(item) for item in items]
    for place, item in enumerate(items[:-1]):
        if item.value == b"id" and items[place + 1].kind == b":":
            shown[place + 1] = Reply(b":", b"0")
    return Reply(reply.kind, shown)


def items_of_7_0(reply: Reply) -> list[Reply]:
    """Return the items of a reply, without the fields that are newer than Redis 7.0."""
    items = reply.items()
    return [item for place, item in enumerate(items) if items[place - place % 2].value not in _NEWER_FIELDS]


def with_sorted_rules(reply: Reply) -> Reply:
    """Sort the rules of ACL users: Redis lists single commands in the order of its hash table, which is random."""
    if isinstance(reply.value, list):
        return Reply(reply.kind, [with_sorted_rules(item) for item in reply.value])
    if reply.value is None or b"@all" not in reply.value:
        return reply
    return Reply(reply.kind, b" ".join(sorted(reply.value.split(b" "))))


def without_sentences(reply: Reply) -> Reply:
    """Return a reply without the sentences that Trivet writes in its own words.

    HELP keeps the syntax of subcommands, COMMAND DOCS and COMMAND INFO keep their structure, as in Redis 7.0.
    """
    items = items_of_7_0(reply)
    if not items:
        return reply
    if isinstance(items[0].value, bytes) and items[0].value.endswith(b"Subcommands are:"):
        lines = [line for line in reply.words() if not line.startswith(b" ")]
        # Redis breaks the line of CLIENT TRACKING here.
        return Reply(reply.kind, [Reply(b"+", line.partition(b" [OPTIN]")[0]) for line in lines])
    shown = [without_sentences(item) for item in items]
    for place, item in enumerate(items[:-1]):
        if item.value in _SENTENCES:
            shown[place + 1] = Reply(b"$", b"")
        elif item.value == b"history":
            shown[place + 1] = Reply(b"~", [Reply(b"*", change.items()[:1]) for change in items[place + 1].items()])
    return Reply(reply.kind, shown)


class ReplyReader:
    """Splits bytes into complete replies."""

    def __init__(self) -> None:
        self._buffer = b""

    def feed(self, data: bytes) -> None:
        self._buffer += data

    def replies(self) -> list[Reply]:
        """Return all complete replies."""
        found: list[Reply] = []
        position = 0
        while (parsed := _parse(self._buffer, position)) is not None:
            reply, position = parsed
            found.append(reply)
        self._buffer = self._buffer[position:]
        return found


def _parse(data: bytes, position: int) -> tuple[Reply, int] | None:
    end = data.find(b"\r\n", position)
    if end < 0:
        return None
    kind = data[position : position + 1]
    line = data[position + 1 : end]
    position = end + 2
    if kind in _AGGREGATES:
        return _parse_items(data, position, kind, int(line))
    if kind not in _BLOBS:
        return Reply(kind, line), position
    if int(line) < 0:
        return Reply(kind, None), position
    end = position + int(line)
    return None if len(data) < end + 2 else (Reply(kind, _with_our_version(data[position:end])), end + 2)


def _with_our_version(text: bytes) -> bytes:
    """Replace the version of Redis 7.0 in the replies of HELLO and LOLWUT by the one that Trivet reports."""
    if text == _OLD_VERSION or text.endswith(b"Redis ver. %s\n" % _OLD_VERSION):
        return text.replace(_OLD_VERSION, REDIS_VERSION.encode())
    return text


def _parse_items(data: bytes, position: int, kind: bytes, length: int) -> tuple[Reply, int] | None:
    if length < 0:
        return Reply(kind, None), position
    items: list[Reply] = []
    for _ in range(length * 2 if kind == b"%" else length):
        parsed = _parse(data, position)
        if parsed is None:
            return None
        item, position = parsed
        # Only Trivet names modules in the reply to HELLO.
        items.append(Reply(item.kind, []) if items and items[-1].value == b"modules" and item.items() else item)
    return Reply(kind, items), position
