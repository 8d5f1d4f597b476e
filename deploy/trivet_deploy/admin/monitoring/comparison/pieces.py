"""Divides values into pieces that a node can read without delaying its clients.

A piece has an address that other writes do not move: a range of bytes or of stream IDs, or the names of members. So
each piece can be compared at a moment of its own. Only the elements of a list have no such address, since LPOP moves
them all. A list is therefore one piece with many requests.

A piece leaves out what may differ between correct copies: encodings, the order of members, the spelling of scores,
and the idle times and delivery counts of consumers, which Redis does not replicate exactly.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Sequence
from typing import Final, TypeVar

import attrs

from trivet_deploy.admin.queries.runtime import Request
from trivet_wire.connection import ErrorReply, Reply
from trivet_wire.reply_parsing import as_dict

# About the most that a node reads for one exchange.
STEP_BYTES: Final = 256 * 1024
# A node needs about as long for an element or a request as for this many bytes of a string.
_ELEMENT_BYTES: Final = 128
_REQUEST_BYTES: Final = 512
# JSON documents and the values of modules can only be read whole.
_WHOLE_MAX_BYTES: Final = 16_000_000
# A scan also returns what is added meanwhile, so it may never end if writers are quicker than the comparison.
_GROWTH_FACTOR: Final = 4
_GROWTH_MARGIN: Final = 20_000
_LENGTH_COMMANDS: Final = {
    b"string": "STRLEN",
    b"list": "LLEN",
    b"set": "SCARD",
    b"zset": "ZCARD",
    b"hash": "HLEN",
    b"stream": "XLEN",
}
_SCAN_COMMANDS: Final = {b"set": "SSCAN", b"zset": "ZSCAN", b"hash": "HSCAN"}
_LOOKUP_COMMANDS: Final = {b"set": "SMISMEMBER", b"zset": "ZMSCORE", b"hash": "HMGET"}

# Sends requests to one node, and returns the replies, errors included.
Ask = Callable[[Sequence[Request]], Awaitable[list[Reply]]]
T = TypeVar("T")


def _unchanged(reply: Reply) -> Reply:
    return reply


@attrs.frozen(eq=False)
class Piece:
    """A part of a key. `subject` names it for users, and `cost_bytes` is the cost of each of its requests.

    `essence` reduces a reply to what must be equal. With `members`, there is one request, which gets them as further
    arguments and returns a value for each. A piece without requests compares only the key's existence and expiry.
    """

    # None for data outside the keys, such as functions.
    key: bytes | None
    requests: Sequence[Request] = ()
    cost_bytes: int = _REQUEST_BYTES
    essence: Callable[[Reply], Reply] = _unchanged
    members: Sequence[bytes] = ()
    subject: str = "value"
    # Whether WATCH notices each change of it.
    is_watchable: bool = True
    # For a list, the measurement from which its ranges were made.
    measured_list: "_Value | None" = None

    def uses(self, command: str) -> bool:
        return bool(self.requests) and self.requests[0][0] == command

    def extended(self, length: int) -> "Piece | None":
        """Return a piece with more ranges if a list of this length has outgrown those of this one."""
        value = self.measured_list
        if value is None or length < len(self.requests) * value.count_per_step:
            return None
        # The list will probably grow further.
        size_bytes = 2 * length * (value.element_bytes - _ELEMENT_BYTES)
        return _list_piece(attrs.evolve(value, length=2 * length, size_bytes=size_bytes))


@attrs.frozen
class Unreadable:
    """A key that could not be compared. `reason` can be the error of a node."""

    key: bytes | None
    reason: str


@attrs.frozen
class _Value:
    key: bytes
    type: bytes
    length: int
    size_bytes: int

    @property
    def element_bytes(self) -> int:
        return _ELEMENT_BYTES + self.size_bytes // max(self.length, 1)

    @property
    def count_per_step(self) -> int:
        return max(1, STEP_BYTES // self.element_bytes)

    @property
    def count(self) -> int:
        """How many elements one request reads. One beyond the length reveals a copy that is longer."""
        return min(self.length + 1, self.count_per_step)

    @property
    def cost_bytes(self) -> int:
        return _REQUEST_BYTES + self.count * self.element_bytes


class Scan:
    """The cursor of a scan through keys or members, of which there were `length` at its start."""

    def __init__(self, length: int) -> None:
        self.cursor = b"0"
        self.is_complete = False
        self._names_left = _GROWTH_FACTOR * length + _GROWTH_MARGIN

    def advance(self, cursor: bytes, names: int) -> None:
        self.cursor, self.is_complete = cursor, cursor == b"0"
        self._names_left -= names

    @property
    def is_outpaced(self) -> bool:
        """Whether so much was added that the caller must give the scan up."""
        return not self.is_complete and self._names_left < 0


def in_steps(items: Sequence[T], cost_bytes: Callable[[T], int], step_bytes: int = STEP_BYTES) -> Iterator[list[T]]:
    """Yield the items in groups that cost at most `step_bytes`, or have only one item."""
    step: list[T] = []
    total = 0
    for item in items:
        if step and total + cost_bytes(item) > step_bytes:
            yield step
            step, total = [], 0
        step.append(item)
        total += cost_bytes(item)
    if step:
        yield step


def is_absence(reply: Reply) -> bool:
    """Return whether a reply is an error that only says that the node has no such data."""
    beginnings = ("ASK ", "WRONGTYPE", "NOGROUP", "ERR no such key", "Existing key has wrong")
    return isinstance(reply, ErrorReply) and str(reply).startswith(beginnings)


def is_refusal(reply: Reply) -> bool:
    return isinstance(reply, ErrorReply) and not is_absence(reply)


def keyless_pieces() -> list[Piece]:
    return [
        Piece(None, [("FUNCTION", "LIST", "WITHCODE")], essence=_libraries, subject="functions", is_watchable=False),
        Piece(None, [("FT._LIST",)], essence=sorted, subject="search indexes", is_watchable=False),
    ]


async def pieces_of(keys: Sequence[bytes], primary: Ask, replica: Ask) -> AsyncGenerator[Piece | Unreadable, None]:
    """Yield pieces that cover all that these keys contain from now until the last piece."""
    collections = []
    for value in await _measure(keys, primary):
        if not isinstance(value, _Value):
            yield value
        elif value.type in _SCAN_COMMANDS:
            collections.append(value)
        elif value.type == b"stream":
            for piece in await _stream_pieces(value, primary):
                yield piece
        else:
            for piece in _plain_pieces(value):
                yield piece
    for values in in_steps(collections, lambda value: value.cost_bytes):
        # Both nodes name their members, because either can have some that the other lacks.
        scans = {ask: {value: Scan(value.length) for value in values} for ask in (primary, replica)}
        while any(scans.values()):
            for piece in await _next_members(scans):
                yield piece


async def _measure(keys: Sequence[bytes], primary: Ask) -> list[_Value | Piece | Unreadable]:
    """Return the type and size of each key. A key that the primary lacks needs only one piece."""
    types = await primary([("TYPE", key) for key in keys])
    questions = [_size_requests(key, kind) for key, kind in zip(keys, types, strict=True)]
    replies = iter(await primary([request for requests in questions for request in requests]))
    found: list[_Value | Piece | Unreadable] = []
    for key, kind, requests in zip(keys, types, questions, strict=True):
        sizes = [next(replies) for _ in requests]
        if refusal := next(filter(is_refusal, (kind, *sizes)), None):
            found.append(Unreadable(key, str(refusal)))
        elif sizes and all(isinstance(size, int) for size in sizes):
            found.append(_Value(key, kind, sizes[0], sizes[-1]))
        else:
            found.append(Piece(key))
    return found


def _size_requests(key: bytes, kind: Reply) -> list[Request]:
    if isinstance(kind, ErrorReply) or kind == b"none":
        return []
    length: list[Request] = [(_LENGTH_COMMANDS[kind], key)] if kind in _LENGTH_COMMANDS else []
    return length if kind == b"string" else [*length, ("MEMORY", "USAGE", key)]


def _plain_pieces(value: _Value) -> Iterator[Piece | Unreadable]:
    key = value.key
    if value.type == b"string":
        # The margin reveals a copy that is longer, and covers a counter that has gained digits since STRLEN.
        end = value.length + _ELEMENT_BYTES
        for first in range(0, end, STEP_BYTES):
            size = min(STEP_BYTES, end - first)
            essence = _unchanged if first else _without_cached_count
            yield Piece(key, [("GETRANGE", key, first, first + size - 1)], _REQUEST_BYTES + size, essence)
    elif value.type == b"list":
        yield _list_piece(value)
    elif value.size_bytes > _WHOLE_MAX_BYTES:
        yield Unreadable(key, "the value is too large for one step, and its type cannot be read in parts")
    else:
        yield Piece(key, [("JSON.GET" if value.type == b"ReJSON-RL" else "DUMP", key)], value.size_bytes)


def _list_piece(value: _Value) -> Piece:
    # The list can grow before it is read. Ranges beyond its end cost next to nothing, and reveal a longer copy.
    count = value.count_per_step
    ranges = [("LRANGE", value.key, first, first + count - 1) for first in range(0, value.length * 5 // 4 + 1, count)]
    return Piece(value.key, ranges, value.cost_bytes, measured_list=value)


async def _next_members(scans_by_node: dict[Ask, dict[_Value, Scan]]) -> list[Piece | Unreadable]:
    """Advance the scans of collections on each node by one step, and remove those that have ended."""
    found: list[Piece | Unreadable] = []
    members: dict[_Value, list[bytes]] = {}
    for ask, scans in scans_by_node.items():
        requests: list[Request] = []
        for value, scan in scans.items():
            # A collection that was small may have grown, so each gets at least its share of a step.
            count = max(value.count + 1, value.count_per_step // len(scans))
            requests.append((_SCAN_COMMANDS[value.type], value.key, scan.cursor, "COUNT", count))
        for (value, scan), reply in zip(list(scans.items()), await ask(requests), strict=True):
            if is_refusal(reply):
                found.append(Unreadable(value.key, str(reply)))
            cursor, page = (b"0", []) if isinstance(reply, ErrorReply) else reply
            names = page if value.type == b"set" else page[::2]
            members.setdefault(value, []).extend(names)
            scan.advance(cursor, len(names))
            if scan.is_outpaced:
                found.append(Unreadable(value.key, "the value grows faster than it can be compared"))
            if scan.is_complete or scan.is_outpaced:
                del scans[value]
    for value, names in members.items():
        if distinct := list(dict.fromkeys(names)):
            request, cost = (_LOOKUP_COMMANDS[value.type], value.key), len(distinct) * value.element_bytes
            essence = _scores if value.type == b"zset" else _unchanged
            found.append(Piece(value.key, [request], _REQUEST_BYTES + cost, essence, distinct))
    return found


async def _stream_pieces(value: _Value, primary: Ask) -> list[Piece | Unreadable]:
    key = value.key
    of_groups = Piece(key, [("XINFO", "GROUPS", key)], essence=_groups, subject="consumer groups", is_watchable=False)
    of_stream = Piece(key, [("XINFO", "STREAM", key)], 2 * value.element_bytes, _stream_head, is_watchable=False)
    found: list[Piece | Unreadable] = [of_stream, of_groups]

    async def ask(*request: bytes | str | int) -> Reply:
        (reply,) = await primary([request])
        if is_refusal(reply):
            found.append(Unreadable(key, str(reply)))
        return [] if isinstance(reply, ErrorReply) else reply

    # Without a fixed end, a quick writer could keep the reader busy for ever.
    last = as_dict(await ask("XINFO", "STREAM", key)).get(b"last-generated-id", b"0-0")

    async def add_ranges(model: Piece, command: Sequence[bytes | str], *limit: str | int) -> None:
        """`model` has the cost of one entry."""
        start, end = b"-", b""
        while end != last:
            entries = await ask(*command, start, last, *limit)
            end = entries[-1][0] if len(entries) == limit[-1] else last
            cost_bytes = _REQUEST_BYTES + len(entries) * model.cost_bytes
            found.append(attrs.evolve(model, requests=[(*command, start, end, *limit)], cost_bytes=cost_bytes))
            start = b"(" + end

    await add_ranges(Piece(key, cost_bytes=value.element_bytes), ("XRANGE", key), "COUNT", value.count_per_step)
    of_pending = attrs.evolve(of_groups, essence=_owners)
    for name, _, _ in _groups(await ask("XINFO", "GROUPS", key)):
        await add_ranges(of_pending, ("XPENDING", key, name), STEP_BYTES // of_pending.cost_bytes)
    return found


def _without_cached_count(text: bytes) -> bytes:
    """PFCOUNT stores its result in the header of a HyperLogLog, even on a replica."""
    return text[:8] + text[16:] if text.startswith((b"HYLL\0\0\0\0", b"HYLL\1\0\0\0")) else text


def _scores(reply: Reply) -> list[float | None]:
    return [None if score is None else float(score) for score in reply]


def _stream_head(reply: Reply) -> tuple[int, bytes]:
    fields = as_dict(reply)
    return fields[b"length"], fields[b"last-generated-id"]


def _groups(reply: Reply) -> list[tuple[bytes, int, bytes]]:
    return sorted((group[b"name"], group[b"pending"], group[b"last-delivered-id"]) for group in map(as_dict, reply))


def _owners(reply: Reply) -> list[Reply]:
    return [entry[:2] for entry in reply]


def _libraries(reply: Reply) -> list[bytes]:
    return sorted(as_dict(library)[b"library_code"] for library in reply)
