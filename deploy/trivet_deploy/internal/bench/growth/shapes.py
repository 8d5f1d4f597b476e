"""Values of each type that are large in one dimension, such as members, their size, or consumers."""

import json
import random
from collections.abc import Callable, Iterator
from typing import Final

from trivet_deploy.internal.bench.growth.scenes import MAKERS, Style
from trivet_wire.connection import encode_request

# Yields the requests that create a key of a size.
Shape = Callable[[str, int], Iterator[bytes]]

# A value with long members has a thousandth as many, and about 100 bytes for each unit of its size.
_LONG_MEMBER: Final = random.Random(0).randbytes(50_000).hex()
_UNITS_PER_LONG_MEMBER: Final = 1000
_LONG: Final = Style(lambda number: f"{number}:{_LONG_MEMBER}")
# A consumer or a group needs several times the memory of a member.
_UNITS_PER_NAME: Final = 5


def _members(kind: str) -> Shape:
    return lambda key, size: MAKERS[kind](key, range(size), Style())


def _long_members(kind: str) -> Shape:
    def requests(key: str, size: int) -> Iterator[bytes]:
        for number in range(1 + size // _UNITS_PER_LONG_MEMBER):
            yield from MAKERS[kind](key, range(number, number + 1), _LONG)

    return requests


def _string(key: str, size: int) -> Iterator[bytes]:
    yield encode_request(["SET", key, _LONG_MEMBER * (1 + size // _UNITS_PER_LONG_MEMBER)])


def _entries(key: str, count: int, style: Style) -> Iterator[bytes]:
    return (encode_request(["XADD", key, f"{number}-1", "event", style.member(number)]) for number in range(count))


def _consumers(key: str, size: int) -> Iterator[bytes]:
    """Each has one pending entry. The order of their names is not that of their creation."""
    count = 1 + size // _UNITS_PER_NAME
    yield from _entries(key, count, Style())
    yield encode_request(["XGROUP", "CREATE", key, "busy", 0])
    for name in _shuffled_names(count):
        yield encode_request(["XREADGROUP", "GROUP", "busy", name, "COUNT", 1, "STREAMS", key, ">"])


def _groups(key: str, size: int) -> Iterator[bytes]:
    for name in _shuffled_names(1 + size // _UNITS_PER_NAME):
        yield encode_request(["XGROUP", "CREATE", key, name, 0, "MKSTREAM"])


def _shuffled_names(count: int) -> list[str]:
    return [f"name:{number}" for number in random.Random(0).sample(range(count), count)]


def _document(tree: Callable[[int], object]) -> Shape:
    return lambda key, size: iter([encode_request(["JSON.SET", key, "$", json.dumps(tree(size))])])


SHAPES: Final[dict[str, Shape]] = {
    "string, bytes": _string,
    **{f"{kind}, members": _members(kind) for kind in ("list", "set", "hash", "zset")},
    **{f"{kind}, size of members": _long_members(kind) for kind in ("list", "set", "hash", "zset")},
    "hash, fields with a TTL": _members("expiring"),
    "stream, entries": lambda key, size: _entries(key, size, Style()),
    "stream, size of entries": lambda key, size: _entries(key, 1 + size // _UNITS_PER_LONG_MEMBER, _LONG),
    "stream, pending entries": _members("stream"),
    "stream, consumers": _consumers,
    "stream, groups": _groups,
    "document, members": _document(lambda size: {f"member:{number}": number for number in range(size)}),
    "document, records": _document(lambda size: [{"id": number, "tags": ["a", 0.5]} for number in range(size // 4)]),
    # A command may have 64 MB of JSON.
    "document, size of strings": _document(lambda size: [_LONG_MEMBER] * (1 + size // _UNITS_PER_LONG_MEMBER // 4)),
}
