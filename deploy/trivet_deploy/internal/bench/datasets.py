"""The data in a server before a measurement, as requests for one pipeline.

Requests of one kind differ only in numbers with a fixed width. So one template serves for all of them, and a server has
a million keys within seconds.
"""

import random
import socket
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from trivet_deploy.internal.bench.cases import (
    COUNTER_SCRIPT,
    FIELD_COUNT,
    KEY_COUNT,
    LONG_STRING,
    LONG_STRING_COUNT,
    MANY_KEYS,
    MEMBER_COUNT,
    PAGE,
    PAGE_COUNT,
    RENEWAL_SCRIPT,
    SCRIPT,
    SESSION_COUNT,
)
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.servers import Server
from trivet_wire.connection import encode_request

_CHUNK_BYTES: Final = 1 << 20
_PER_REQUEST: Final = 100
_MARK: Final = b"that was all"
_RANGE_LIST_LENGTH: Final = 1000
# Random positions are in this area: longitudes, latitudes.
_AREA: Final = ((-10.0, 30.0), (35.0, 60.0))


def fill(server: Server, requests: Iterable[bytes]) -> None:
    """Send encoded requests. Raises BenchError if the server replies with an error."""
    with server.connect() as connection:
        chunk: list[bytes] = []
        length = 0
        for request in requests:
            chunk.append(request)
            length += len(request)
            if length > _CHUNK_BYTES:
                send_encoded(connection, b"".join(chunk), server.name)
                chunk, length = [], 0
        send_encoded(connection, b"".join(chunk), server.name)


def send_encoded(connection: socket.socket, data: bytes, name: str, what: str = "a request for test data") -> int:
    """Send encoded requests to the server `name`. Return the size of the replies in bytes. Raises BenchError."""
    connection.sendall(data + encode_request([b"ECHO", _MARK]))
    end = b"$%d\r\n%s\r\n" % (len(_MARK), _MARK)
    replies = b""
    while not replies.endswith(end):
        received = connection.recv(1 << 20)
        if not received:
            raise BenchError(f"{name} closed the connection while it received {what}")
        replies += received
    if replies.startswith(b"-") or b"\n-" in replies:
        error = replies[replies.find(b"-") :].split(b"\r\n")[0]
        raise BenchError(f"{name} refuses {what}: {error.decode()}")
    return len(replies) - len(end)


def data(name: str, count: int) -> Iterator[bytes]:
    """Return the requests that replace the data `name` by `count` new elements."""
    for key in _KEYS.get(name, ()):
        yield encode_request([b"DEL", key])
    yield from _DATA[name](count)


def template(*words: str) -> bytes:
    """Return an encoded request with placeholders for numbers. They must have a fixed width, such as `%08d`."""
    parts = [b"$%d\r\n%s\r\n" % (len(word % ((0,) * word.count("%"))), word.encode()) for word in words]
    return b"*%d\r\n%s" % (len(words), b"".join(parts))


def grouped(*words: str) -> Callable[[int], Iterator[bytes]]:
    """Return a function that makes requests for `count` elements, many in each request.

    `words` are the command, the key, and the words for one element.
    """

    def make(count: int) -> Iterator[bytes]:
        request = template(*words[:2], *words[2:] * _PER_REQUEST)
        places = sum(word.count("%") for word in words)
        for first in range(0, count, _PER_REQUEST):
            numbers = range(first, first + _PER_REQUEST)
            yield request % tuple(number for number in numbers for _ in range(places))

    return make


def numbered(*words: str) -> Callable[[int], Iterator[bytes]]:
    """Return a function that makes `count` requests. Each has its own number in all placeholders of `words`."""
    request = template(*words)
    places = sum(word.count("%") for word in words)
    return lambda count: (request % ((number,) * places) for number in range(count))


expiring_strings: Final = numbered("SET", "k:%012d", "value:%026d", "EX", "3600")


def _hashes(count: int) -> Iterator[bytes]:
    for number in range(count):
        yield from grouped("HSET", f"h:{number:012d}", "field:%012d", "value:%026d")(FIELD_COUNT)


def _counters(count: int) -> Iterator[bytes]:
    yield from numbered("SET", "c:%012d", "1", "EX", "600")(count)
    yield encode_request(["SCRIPT", "LOAD", COUNTER_SCRIPT])


def _leases(count: int) -> Iterator[bytes]:
    yield from numbered("SET", "lease:%012d", "owner", "EX", "3600")(count)
    yield encode_request(["SCRIPT", "LOAD", RENEWAL_SCRIPT])


def _sessions(count: int) -> Iterator[bytes]:
    fields = [word for number in range(9) for word in (f"field{number}", "value:%012d")]
    return numbered("HSET", "session:%012d", *fields, "visits", "1")(count)


def _nothing(count: int) -> Iterator[bytes]:
    return iter(())


def _strings(count: int) -> Iterator[bytes]:
    request = template("SET", "key:%012d", "xxx")
    return (request % number for number in range(count))


def _many_strings(count: int) -> Iterator[bytes]:
    yield encode_request([b"SELECT", b"1"])
    yield from _strings(count)


def _script(count: int) -> Iterator[bytes]:
    yield from _strings(count)
    yield encode_request(["SCRIPT", "LOAD", SCRIPT])


def _stream(count: int) -> Iterator[bytes]:
    for number in range(1, count + 1):
        yield encode_request([b"XADD", b"stream", b"%d-0" % number, b"field", b"xxx"])


def _positions(count: int) -> Iterator[bytes]:
    rng = random.Random(1)
    for number in range(count):
        position = [b"%.6f" % rng.uniform(*bounds) for bounds in _AREA]
        yield encode_request([b"GEOADD", b"geo", *position, b"place:%012d" % number])


_KEYS: Final[dict[str, tuple[bytes, ...]]] = {
    "empty-list": (b"list",),
    "list": (b"list",),
    "range-list": (b"range-list",),
    "pop-set": (b"pop-set",),
    "hash": (b"hash",),
    "zset": (b"zset",),
    "empty-stream": (b"log",),
    "stream": (b"stream",),
    "geo": (b"geo",),
}
_DATA: Final[dict[str, Callable[[int], Iterator[bytes]]]] = {
    "nothing": _nothing,
    "strings": _strings,
    "many-strings": _many_strings,
    "values": numbered("SET", "k:%012d", "value:%026d"),
    "expiring": expiring_strings,
    "too-many": expiring_strings,
    "long-strings": numbered("SET", "k:%012d", LONG_STRING),
    "hashes": _hashes,
    "counters": _counters,
    "pages": numbered("SETEX", "page:%012d", "3600", PAGE),
    "sessions": _sessions,
    "leases": _leases,
    "script": _script,
    "empty-list": _nothing,
    "empty-stream": _nothing,
    "list": grouped("RPUSH", "list", "xxx"),
    "range-list": grouped("RPUSH", "range-list", "element:%08d"),
    "pop-set": grouped("SADD", "pop-set", "member:%012d"),
    "hash": grouped("HSET", "hash", "field:%012d", "xxx"),
    "zset": grouped("ZADD", "zset", "%012d", "member:%012d"),
    "stream": _stream,
    "geo": _positions,
}
_SIZES: Final = {
    "strings": KEY_COUNT,
    "many-strings": MANY_KEYS,
    "script": KEY_COUNT,
    "range-list": _RANGE_LIST_LENGTH,
    "values": KEY_COUNT,
    "expiring": KEY_COUNT,
    # More than any server holds in 50 MB.
    "too-many": 600_000,
    "long-strings": LONG_STRING_COUNT,
    "hashes": FIELD_COUNT,
    "counters": KEY_COUNT,
    "pages": PAGE_COUNT,
    "sessions": SESSION_COUNT,
    "leases": KEY_COUNT,
}


def standard_size(name: str) -> int:
    """Return the number of elements for cases that only read the data."""
    return _SIZES.get(name, MEMBER_COUNT)
