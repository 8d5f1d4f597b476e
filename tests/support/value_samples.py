"""Values of every type and encoding, as random commands, and the contents of a server for comparisons.

Both work with redis-server and with our nodes, except for JSON documents, which only ALL_MAKERS has.
"""

import json
import random
import socket
from collections.abc import Callable
from typing import Any

from tests.support.processes import ServerProcess, read_replies
from trivet_wire.connection import encode_request

Request = list[bytes]
# Sizes below, at and above the limits of encodings.
SIZES = (1, 2, 3, 8, 20, 127, 128, 129, 200, 511, 512, 513, 700)
SPECIAL_TEXTS = (b"", b"0", b"-0", b"01", b"127", b"128", b"-1", b"-129", b"v" * 63, b"v" * 64, b"v" * 65)


def text(rng: random.Random) -> bytes:
    """Return a short string: a number, random bytes, or an edge case."""
    kind = rng.randrange(7)
    if kind == 0:
        return b"%d" % rng.randint(-200, 200)
    if kind == 1:
        return b"%d" % rng.randint(-(2**63), 2**63 - 1)
    if kind == 2:
        return rng.randbytes(rng.randint(0, 12))
    if kind == 3:
        return rng.choice(SPECIAL_TEXTS)
    if kind == 4:
        return b"ab" * rng.randint(0, 30)
    return b"member:%d" % rng.randrange(10**6)


def long_text(rng: random.Random) -> bytes:
    """Return a string that is near or above the size limit of packed elements."""
    return rng.choice((b"v", b"long")) * rng.choice((65, 200, 4095, 4096, 9000))


def texts(rng: random.Random) -> list[bytes]:
    """Return several strings, sometimes with one long string."""
    some = [text(rng) for _ in range(rng.choice(SIZES))]
    if rng.random() < 0.2:
        some[rng.randrange(len(some))] = long_text(rng)
    return some


def integers(rng: random.Random) -> list[bytes]:
    """Return integers that need one of the widths of intsets."""
    bound = rng.choice((100, 2**15 - 1, 2**31 - 1, 2**63 - 1))
    return [b"%d" % rng.randint(-bound, bound) for _ in range(rng.choice(SIZES))]


def score(rng: random.Random) -> bytes:
    """Return a valid score."""
    kind = rng.randrange(5)
    if kind == 0:
        return rng.choice((b"inf", b"-inf", b"0", b"-0", b"1e300", b"5e-324"))
    if kind == 1:
        return repr(rng.random() * 10 ** rng.randint(-5, 20)).encode()
    return b"%d" % rng.randint(-100, 100)


def string(rng: random.Random, key: bytes) -> list[Request]:
    """Return commands that make a string."""
    value = long_text(rng) if rng.random() < 0.3 else text(rng)
    requests = [[b"SET", key, value]]
    if rng.random() < 0.2:
        requests.append([b"APPEND", key, b"more"])
    return requests


def list_(rng: random.Random, key: bytes) -> list[Request]:
    """Return commands that make a list."""
    return [[b"RPUSH", key, *texts(rng)], [b"LPUSH", key, *texts(rng)[:5]]]


def set_(rng: random.Random, key: bytes) -> list[Request]:
    """Return commands that make a set."""
    members = integers(rng) if rng.random() < 0.5 else texts(rng)
    return [[b"SADD", key, *members]]


def zset(rng: random.Random, key: bytes) -> list[Request]:
    """Return commands that make a sorted set."""
    return [[b"ZADD", key, *[word for member in texts(rng) for word in (score(rng), member)]]]


def hash_(rng: random.Random, key: bytes) -> list[Request]:
    """Return commands that make a hash."""
    return [[b"HSET", key, *[word for field in texts(rng) for word in (field, text(rng))]]]


def stream(rng: random.Random, key: bytes) -> list[Request]:
    """Return commands that make a stream, some with deleted entries, groups, consumers and pending entries."""
    fields = [text(rng) for _ in range(rng.randint(1, 3))]
    requests = []
    milliseconds = rng.choice((1, 1_700_000_000_000))
    ids = []
    for number in range(rng.choice((1, 2, 20, 150))):
        milliseconds += rng.choice((0, 1, 5000))
        ids.append(b"%d-%d" % (milliseconds, number + 1))
        names = fields if rng.random() < 0.8 else [text(rng)]
        pairs = [word for name in names for word in (name, text(rng))]
        requests.append([b"XADD", key, ids[-1], *pairs])
    for group in [b"g%d" % number for number in range(rng.randint(0, 3))]:
        requests.append([b"XGROUP", b"CREATE", key, group, rng.choice((b"0", b"$", rng.choice(ids)))])
        for consumer in (b"alice", b"bob")[: rng.randint(0, 2)]:
            requests.append([b"XGROUP", b"CREATECONSUMER", key, group, consumer])
            count = b"%d" % rng.randint(1, 12)
            requests.append([b"XREADGROUP", b"GROUP", group, consumer, b"COUNT", count, b"STREAMS", key, b">"])
            requests.append([b"XACK", key, group, rng.choice(ids)])
    if rng.random() < 0.5:
        requests.append([b"XDEL", key, *rng.choices(ids, k=rng.randint(1, 8))])
    if rng.random() < 0.2:
        requests.append([b"XTRIM", key, b"MAXLEN", b"%d" % rng.randint(0, len(ids))])
    return requests


def json_tree(rng: random.Random, depth: int = 2) -> object:
    """Return any JSON value."""
    kind = rng.randrange(7 if depth else 5)
    if kind == 5:
        return [json_tree(rng, depth - 1) for _ in range(rng.randrange(4))]
    if kind == 6:
        return {rng.choice("anxyé"): json_tree(rng, depth - 1) for _ in range(rng.randrange(4))}
    numbers = (rng.randint(-300, 300), rng.choice((2**64 - 1, -(2**63), 1.0, -0.0, 1e300, rng.random())))
    return (*numbers, rng.choice((None, True, False)), text(rng).decode("latin-1"), "\U0001f600")[kind]


def document(rng: random.Random, key: bytes) -> list[Request]:
    """Return commands that make a JSON document: a scalar, a text, a tree, or one near the limit between these."""
    if rng.random() < 0.15:
        return [[b"JSON.SET", key, b"$", json.dumps(json_tree(rng)).encode()]]
    members = {"n": 1, "on": True, "s": "x" * rng.choice((0, 0, 8100, 9000)), "o": {}}
    members["a"] = [json_tree(rng) for _ in range(rng.choice(SIZES[:9]))]
    return [[b"JSON.SET", key, b"$", json.dumps(members).encode()], *(document_change(rng, key) for _ in range(3))]


def document_change(rng: random.Random, key: bytes) -> Request:
    """Return a command that changes a document of document(). It may fail, or find nothing to change."""
    name, *words = rng.choice(_DOCUMENT_CHANGES).split()
    values = {b"V": json.dumps(json_tree(rng)).encode(), b"LONG": b'"%s"' % long_text(rng)}
    return [b"JSON." + name, key, *[values.get(word, word) for word in words]]


_DOCUMENT_CHANGES = (
    *(b"SET $.o.x V", b"SET $.s LONG", b'SET $.s ""', b"SET $..x V", b"MSET $.o.y V", b"MERGE $.o V", b"DEL $..y"),
    *(
        b"ARRAPPEND $.a V V",
        b"ARRINSERT $.a 0 V",
        b"ARRPOP $.a",
        b"ARRTRIM $.a 1 50",
        b"CLEAR $.a[*]",
        b"FORGET $.a[0]",
    ),
    *(b"NUMINCRBY $..n 0.1", b"NUMMULTBY $.n 3", b"TOGGLE $.on", b'STRAPPEND $.s "more"'),
)


def without_negative_zero(request: Request) -> Request:
    """Return a request without the score -0: a small sorted set stores 0 instead, a large one does not."""
    return [b"0" if word == b"-0" else word for word in request]


Maker = Callable[[random.Random, bytes], list[Request]]
MAKERS: tuple[Maker, ...] = (string, list_, set_, zset, hash_, stream)
ALL_MAKERS: tuple[Maker, ...] = (*MAKERS, document)


def requests_for(rng: random.Random, key: bytes, makers: tuple[Maker, ...] = MAKERS) -> list[Request]:
    """Return commands that make a value of any type under a key that is free."""
    return rng.choice(makers)(rng, key)


# The command that reads the whole value of each type.
QUESTIONS: dict[bytes, Callable[[bytes], Request]] = {
    b"string": lambda key: [b"GET", key],
    b"list": lambda key: [b"LRANGE", key, b"0", b"-1"],
    b"set": lambda key: [b"SMEMBERS", key],
    b"zset": lambda key: [b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"],
    b"hash": lambda key: [b"HGETALL", key],
    b"stream": lambda key: [b"XINFO", b"STREAM", key, b"FULL", b"COUNT", b"0"],
    b"ReJSON-RL": lambda key: [b"JSON.GET", key],
}

# For comparisons without encodings, each type stands for the encoding with the weakest guarantee of order.
ENCODINGS_WITHOUT_ORDER = {b"string": b"raw", b"set": b"hashtable", b"hash": b"hashtable"}


def send_requests(connection: socket.socket, requests: list[Request]) -> list[Any]:
    """Send requests and return their replies."""
    connection.sendall(b"".join([encode_request(request) for request in requests]))
    return read_replies(connection, len(requests))


def contents(server: ServerProcess, databases: range, encodings: bool = True) -> dict[tuple[int, bytes], Any]:
    """Return every key of these databases with its type, encoding, value and expiry time.

    Without `encodings`, these are left out, and with them the order of elements. A set or hash that was large once
    becomes packed when another server loads it. The result of INCRBYFLOAT is sent to replicas as text, which may be an
    integer.
    """
    found: dict[tuple[int, bytes], Any] = {}
    with socket.create_connection(server.address, 10) as connection:
        for database in databases:
            keys = send_requests(connection, [[b"SELECT", b"%d" % database], [b"KEYS", b"*"]])[1]
            facts = send_requests(
                connection,
                [
                    request
                    for key in keys
                    for request in ([b"TYPE", key], [b"OBJECT", b"ENCODING", key], [b"PEXPIRETIME", key])
                ],
            )
            kinds = facts[::3]
            answers = send_requests(connection, [QUESTIONS[kind](key) for kind, key in zip(kinds, keys, strict=True)])
            for index, (key, answer) in enumerate(zip(keys, answers, strict=True)):
                kind, encoding, expires_at_ms = facts[3 * index : 3 * index + 3]
                if not encodings:
                    encoding = ENCODINGS_WITHOUT_ORDER.get(kind, b"any")
                found[database, key] = (kind, *_comparable(kind, encoding, answer), expires_at_ms)
    return found


def _comparable(kind: bytes, encoding: bytes, answer: Any) -> tuple[bytes, Any]:
    """Return encoding and value without differences that are allowed: the encoding of texts, and the order of hash
    tables.
    """
    if encoding in (b"embstr", b"raw"):
        return b"text", answer
    if kind == b"stream":
        return encoding, _shared(answer, encoding == b"any")
    items = list(zip(answer[::2], answer[1::2], strict=True)) if kind == b"hash" else answer
    return encoding, sorted(items) if encoding == b"hashtable" else items


def _shared(answer: Any, of_replicas: bool) -> Any:
    """Return a reply to XINFO STREAM FULL without the times at which consumers were seen.

    The lag is left out, because Redis 7.0 counts trimmed entries for it.

    With `of_replicas`, the read counters of groups are left out as well, because XCLAIM does not propagate them.
    """
    if not isinstance(answer, list):
        return answer
    names = (b"seen-time", b"entries-read", b"lag") if of_replicas else (b"seen-time", b"lag")
    if answer[4:5] == [b"active-time"]:
        # Redis 7.0 lacks this field, and so do its snapshots.
        answer = answer[:4] + answer[6:]
    return [
        None if index > 0 and answer[index - 1] in names else _shared(item, of_replicas)
        for index, item in enumerate(answer)
    ]


def random_changes(rng: random.Random) -> list[Request]:
    """Return random commands that change collections. Some of them are propagated as other commands.

    Only the chosen commands are built.
    """
    number = b"%d" % rng.randrange(20)
    word = text(rng)
    items, members, scores, fields, entries = (name + number for name in (b"l:", b"s:", b"z:", b"h:", b"x:"))
    changes: list[Callable[[], list[Request]]] = [
        lambda: [[b"RPUSH", items, *texts(rng)[:9]]],
        lambda: [[b"LPUSH", items, word], [b"RPOPLPUSH", items, b"l:0"], [b"LPOP", items, b"2"]],
        lambda: [
            [b"LINSERT", items, b"BEFORE", b"0", word],
            [b"LSET", items, b"0", word],
            [b"LTRIM", items, b"0", b"300"],
        ],
        lambda: [[b"LREM", items, b"0", b"0"], [b"LMPOP", b"1", items, b"RIGHT", b"COUNT", b"3"]],
        lambda: [[b"SADD", members, *texts(rng)[:9]], [b"SPOP", members], [b"SREM", members, word]],
        lambda: [
            [b"SADD", members, *integers(rng)[:9]],
            [b"SPOP", members, b"5"],
            [b"SMOVE", members, b"s:0", word],
        ],
        lambda: [[b"SUNIONSTORE", members, b"s:1", b"s:2"], [b"SINTERSTORE", b"s:9", b"s:1", members]],
        lambda: [[b"ZADD", scores, score(rng), word], [b"ZINCRBY", scores, b"1.5", word], [b"ZPOPMIN", scores]],
        lambda: [
            [b"ZADD", scores, b"1", b"a", b"2", b"b", b"0.1", b"c"],
            [b"ZUNIONSTORE", b"z:9", b"2", scores, b"z:1"],
        ],
        lambda: [[b"ZREMRANGEBYRANK", scores, b"0", b"1"], [b"ZRANGESTORE", b"z:8", scores, b"0", b"5"]],
        lambda: [[b"HSET", fields, word, word, b"n", b"1"], [b"HINCRBY", fields, b"n", b"7"], [b"HDEL", fields, word]],
        lambda: [[b"HSET", fields, *texts(rng)[:8] * 2], [b"HINCRBYFLOAT", fields, b"float", b"0.1"]],
        lambda: [[b"XADD", entries, b"*", b"f", word], [b"XADD", entries, b"MAXLEN", b"~", b"50", b"*", word, word]],
        lambda: [
            [b"XGROUP", b"CREATE", entries, b"g", b"0", b"MKSTREAM"],
            [b"XREADGROUP", b"GROUP", b"g", b"c" + number, b"COUNT", b"3", b"STREAMS", entries, b">"],
            [b"XAUTOCLAIM", entries, b"g", b"other", b"0", b"0", b"COUNT", b"1"],
            [b"XTRIM", entries, b"MAXLEN", b"20"],
        ],
        lambda: [
            [b"SETBIT", b"bits:" + number, b"%d" % rng.randrange(1000), b"1"],
            [b"PFADD", b"p:" + number, word],
        ],
        lambda: [
            [b"GEOADD", b"geo:" + number, b"13.36", b"38.11", word],
            [b"SORT", members, b"ALPHA", b"STORE", b"l:1"],
        ],
        lambda: [
            [b"COPY", items, b"l:9", b"REPLACE"],
            [b"RENAME", members, b"s:5"],
            [b"DEL", scores],
            [b"UNLINK", fields],
        ],
    ]
    return rng.choice(changes)()
