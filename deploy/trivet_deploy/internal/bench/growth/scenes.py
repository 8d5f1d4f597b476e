"""The data and the clients that the cases of the growth benchmark run on."""

import hashlib
import json
import random
from collections.abc import Callable, Iterator, Sequence
from typing import Final

import attrs

from trivet_deploy.internal.bench.growth.case import Words, encode
from trivet_wire.connection import Argument, encode_request

# The most operations in one pipeline. Each has a key or a member of its own.
PIPELINE_MAX: Final = 100
_SCRIPT: Final = "return redis.call('GET', KEYS[1])"
_SHA: Final = hashlib.sha1(_SCRIPT.encode(), usedforsecurity=False).hexdigest()
_LIBRARY: Final = (
    "#!lua name=bench\nredis.register_function{function_name='get', flags={'no-writes'},"
    " callback=function(keys) return redis.call('GET', keys[1]) end}"
)
_PER_REQUEST: Final = 500
# A served client blocks again with its next request.
_WAITS_PER_CLIENT: Final = 20


@attrs.frozen
class Style:
    """Makes the member and the score with a number. Scores rise with the number."""

    member: Callable[[int], str] = "member:{:06d}".format
    score: Callable[[int], str] = str


_TEXT: Final = Style()
_INTEGERS: Final = Style(lambda number: str(number * 7919 - 40_000), lambda number: str(number * 3 - 20))
_FRACTIONS: Final = Style(lambda number: f"{number * 1.37 - 9.5:.2f}", lambda number: repr(number / 7 - 1.1))
_LONG: Final = Style(lambda number: f"https://example.org/{'path/' * 15}{number:06d}", lambda n: f"{1.7e9 + n / 8:.3f}")


def _nothing(size: int) -> Iterator[bytes]:
    return iter(())


@attrs.frozen
class Values:
    """Keys of one kind, with `size` members each. A compact encoding has a bounded size, and is searched linearly."""

    kind: str
    size: int
    style: Style = _TEXT
    is_compact: bool = False

    @property
    def _copies(self) -> int:
        """Return the number of keys. Operations on a small value need a key each, or they would use it up."""
        return PIPELINE_MAX if self.is_compact or self.size < PIPELINE_MAX else 1

    def requests(self, pipeline: int) -> Iterator[bytes]:
        """Yield the requests that create the keys, or replace them."""
        yield encode_request(["DEL", *(f"{self.kind}:{name}" for name in (*range(self._copies), "other"))])
        for number in range(min(self._copies, pipeline)):
            yield from MAKERS[self.kind](f"{self.kind}:{number}", range(self.size), self.style)
        yield from MAKERS[self.kind](f"{self.kind}:other", range(self.size // 2, self.size * 3 // 2), self.style)

    def words(self, number: int) -> Words:
        """Return the placeholders of an operation. Those of one pipeline are spread over the whole value."""
        size, member, score = self.size, self.style.member, self.style.score
        position = (number * 37 + 50) % PIPELINE_MAX * size // PIPELINE_MAX
        return {
            "k": f"{self.kind}:{number % self._copies}",
            "k2": f"{self.kind}:other",
            "new": f"new:{number}",
            "m": member(position),
            "ms": [member((position + step * size // 5) % size) for step in range(5)],
            "x": member(2 * size + number),
            "xs": [member(2 * size + number * 5 + step) for step in range(5)],
            "p": str(position),
            "s": score(position),
            "v": "v" * size if self.kind == "string" else member(position),
            "first": member(0),
            "last": member(size - 1),
            "low": score(0),
            "high": score(size - 1),
            "n": str(size),
            "i": str(number),
            "script": _SCRIPT,
            "sha": _SHA,
        }


@attrs.frozen
class Scene:
    """What servers hold while cases run. The functions get the size, which is `size` or ten times that.

    If the scene has a `kind`, it has such values of that size. `clients` yields what each further connection sends.
    With `spare_bytes`, the server gets a memory limit that far above its data, and keys with a TTL up to the limit.
    """

    name: str
    size: int
    kind: str = ""
    style: Style = _TEXT
    is_compact: bool = False
    fill: Callable[[int], Iterator[bytes]] = _nothing
    clients: Callable[[int], Iterator[bytes]] = _nothing
    setup: str = ""
    databases: Callable[[int], int] = lambda size: 16
    spare_bytes: int = 0


def _in_parts(start: Sequence[Argument], numbers: range, words: Callable[[int], Sequence[Argument]]) -> Iterator[bytes]:
    for first in range(0, len(numbers), _PER_REQUEST):
        yield encode_request(
            [*start, *(word for each in numbers[first : first + _PER_REQUEST] for word in words(each))]
        )


_Maker = Callable[[str, range, Style], Iterator[bytes]]


def _adding(command: str, words: Callable[[Style, int], Sequence[Argument]]) -> _Maker:
    return lambda key, numbers, style: _in_parts([command, key], numbers, lambda number: words(style, number))


def _setting(value: Callable[[range], Argument]) -> _Maker:
    return lambda key, numbers, style: iter([encode_request(["SET", key, value(numbers)])])


def _expiring_hash(key: str, numbers: range, style: Style) -> Iterator[bytes]:
    for number in numbers:
        yield encode_request(["HSETEX", key, "EX", 9000 + number, "FIELDS", 1, style.member(number), "value"])


def _stream(key: str, numbers: range, style: Style) -> Iterator[bytes]:
    """The entry at position P has the ID `P-1`. All are pending in the group `busy`, and none in `fresh`."""
    for number in numbers:
        yield encode_request(["XADD", key, f"{number}-1", "event", style.member(number), "amount", style.score(number)])
    yield encode("XGROUP CREATE $k busy 0 ; XGROUP CREATE $k fresh 0", {"k": key})
    yield encode("XREADGROUP GROUP busy worker STREAMS $k >", {"k": key})


def _place(style: Style, number: int) -> Sequence[Argument]:
    """Return a place within about 60 km of longitude -3.7 and latitude 40.4."""
    return f"{number * 0.618034 % 1 - 4.2:.6f}", f"{number * 0.414214 % 1 + 39.9:.6f}", style.member(number)


def _document(key: str, numbers: range, style: Style) -> Iterator[bytes]:
    scores = {style.member(number): json.loads(style.score(number)) for number in numbers}
    document = {"count": 5, "flag": True, "name": "text", "list": list(scores), "scores": scores}
    yield encode_request(["JSON.SET", key, "$", json.dumps(document)])


MAKERS: Final[dict[str, _Maker]] = {
    "string": _setting(lambda numbers: "v" * len(numbers)),
    "text": _setting(lambda numbers: bytes(random.Random(numbers.start).choices(b"acgt", k=len(numbers)))),
    "bitmap": _setting(lambda numbers: random.Random(numbers.start).randbytes(len(numbers))),
    "hyperloglog": _adding("PFADD", lambda style, number: [style.member(number)]),
    "list": _adding("RPUSH", lambda style, number: [style.member(number)]),
    "queue": _adding("RPUSH", lambda style, number: [style.member(number)]),
    "set": _adding("SADD", lambda style, number: [style.member(number)]),
    "hash": _adding("HSET", lambda style, number: [style.member(number)] * 2),
    "expiring": _expiring_hash,
    "zset": _adding("ZADD", lambda style, number: [style.score(number), style.member(number)]),
    "lex": _adding("ZADD", lambda style, number: [0, style.member(number)]),
    "geo": _adding("GEOADD", _place),
    "stream": _stream,
    "json": _document,
}
KINDS: Final = tuple(MAKERS)
# The kinds for commands that work on a key of any type.
TYPES: Final = ("string", "list", "set", "hash", "expiring", "zset", "stream", "json")


def _small(kind: str, name: str, style: Style = _TEXT) -> Scene:
    return Scene(f"small {name}", 10, kind, style, is_compact=True)


def _large(kind: str, name: str, style: Style = _TEXT) -> Scene:
    return Scene(f"large {name}", 1000, kind, style)


VALUE_SCENES: Final = (
    _small("string", "string"),
    _large("string", "string"),
    Scene("two texts", 30, "text"),
    _small("bitmap", "bitmap"),
    Scene("large bitmap", 10_000, "bitmap"),
    Scene("sparse HyperLogLog", 50, "hyperloglog", is_compact=True),
    Scene("dense HyperLogLog", 5000, "hyperloglog"),
    _small("list", "list"),
    _small("list", "list of integers", _INTEGERS),
    _large("list", "list"),
    _large("list", "list of fractions", _FRACTIONS),
    _large("list", "list, long members", _LONG),
    Scene("queue", 30_000, "queue"),
    _small("set", "set"),
    _small("set", "set of integers", _INTEGERS),
    _large("set", "set of integers", _INTEGERS),
    _large("set", "set, long members", _LONG),
    _small("hash", "hash"),
    _small("hash", "hash of integers", _INTEGERS),
    _large("hash", "hash of fractions", _FRACTIONS),
    _large("hash", "hash, long members", _LONG),
    _small("expiring", "hash with TTLs"),
    _large("expiring", "hash with TTLs"),
    _small("zset", "zset of integers", _INTEGERS),
    _small("zset", "zset of fractions", _FRACTIONS),
    _large("zset", "zset"),
    _large("zset", "zset of fractions", _FRACTIONS),
    _large("zset", "zset, long members", _LONG),
    _small("lex", "zset of one score"),
    _large("lex", "zset of one score"),
    _small("geo", "geo index"),
    _large("geo", "geo index"),
    _small("stream", "stream"),
    _large("stream", "stream of fractions", _FRACTIONS),
    _large("stream", "stream, long members", _LONG),
    _small("json", "document"),
    _large("json", "document"),
)


def _keys(count: int) -> Iterator[bytes]:
    """Yield requests for `count` strings, and for 30 more with a TTL."""
    yield from _in_parts(["MSET"], range(count), lambda number: [f"key:{number}", "value"])
    for number in range(30):
        yield encode_request(["SET", f"session:{number}", "value", "EX", 9000])


def _crowd_data(size: int) -> Iterator[bytes]:
    yield from _keys(size * 100)
    yield encode_request(["SCRIPT", "LOAD", _SCRIPT])
    yield encode_request(["FUNCTION", "LOAD", "REPLACE", _LIBRARY])


def _crowd_clients(size: int) -> Iterator[bytes]:
    """Most clients are idle. The others wait, subscribe, watch or track, each with a name of its own."""
    busy = ("BLPOP idle:$i 0", "SUBSCRIBE idle:$i", "SSUBSCRIBE idle:$i", "WATCH idle:$i")
    texts = (*busy, "HELLO 3 ; CLIENT TRACKING ON ; GET idle:$i", *["PING"] * 5)
    return (encode(texts[number % len(texts)], {"i": str(number)}) for number in range(size))


def _cluster_keys(size: int) -> Iterator[bytes]:
    yield encode("CONFIG SET appendonly no", {})
    for number in range(size // 2):
        yield b"SET key:%d value\r\n" % number
    yield from _in_parts(["MSET"], range(size // 2), lambda number: [f"{{large}}:{number}", "value"])
    yield from _in_parts(["MSET"], range(10), lambda number: [f"{{tag}}:{number}", "value"])


def _each_sends(text: str, times: int = 1) -> Callable[[int], Iterator[bytes]]:
    return lambda size: (encode(text, {"i": str(number)}) * times for number in range(size))


def _waiting(command: str, text: str, fill: Callable[[int], Iterator[bytes]] = _nothing) -> Scene:
    return Scene(f"clients in {command}", 300, fill=fill, clients=_each_sends(text, _WAITS_PER_CLIENT))


def _expiring_keys(size: int) -> Iterator[bytes]:
    return (b"SET key:%d value PX 1\r\n" % number for number in range(size))


def _expiring_fields(size: int) -> Iterator[bytes]:
    for first in range(0, size, 100):
        fields = [word for number in range(100) for word in (f"field:{number}", "value")]
        yield encode_request(["HSETEX", f"hash:{first}", "PX", 20, "FIELDS", 100, *fields])


def _indexed_hashes(size: int) -> Iterator[bytes]:
    """Yield requests for the index `docs` and its hashes. Each has a word, a tag and a number that no other has."""
    yield encode(
        "FT.CREATE docs ON HASH PREFIX 1 doc: SCHEMA title TEXT tag TAG number NUMERIC SORTABLE place GEO"
        " vector VECTOR FLAT 6 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2",
        {},
    )
    for number in range(size):
        place = ",".join(map(str, _place(_TEXT, number)[:2]))
        vector = bytes(random.Random(number).choices(b"abcd", k=16))
        fields: list[Argument] = ["title", f"word{number} common", "tag", f"tag{number}", "number", number]
        yield encode_request(["HSET", f"doc:{number}", *fields, "place", place, "vector", vector])


def _few_evictable(size: int) -> Iterator[bytes]:
    yield encode("CONFIG SET maxmemory-policy volatile-lfu", {})
    yield from _keys(size)


CROWD: Final = Scene("crowd", 200, fill=_crowd_data, clients=_crowd_clients, databases=lambda size: max(size, 2))
CLUSTER: Final = Scene("keys of a cluster node", 20_000, fill=_cluster_keys, setup="cluster")
EVICTION: Final = Scene("full, few keys with a TTL", 20_000, fill=_few_evictable, spare_bytes=3_000_000)
EXPIRING_KEYS: Final = Scene("expired keys", 3000, fill=_expiring_keys)
EXPIRING_FIELDS: Final = Scene("expired fields", 5000, fill=_expiring_fields)
SEARCH: Final = Scene("indexed hashes", 1000, fill=_indexed_hashes)
# The scenes without a kind of value, by the names that samples use.
NAMED_SCENES: Final = {
    "list-waiters": _waiting("BRPOP", "BRPOP jobs 0"),
    "zset-waiters": _waiting("BZPOPMIN", "BZPOPMIN jobs 0"),
    "stream-waiters": _waiting(
        "XREADGROUP",
        "XREADGROUP GROUP workers worker:$i BLOCK 0 NOACK STREAMS jobs >",
        lambda size: iter([encode("XGROUP CREATE jobs workers 0 MKSTREAM", {})]),
    ),
    "subscribers": Scene("subscribers", 20, clients=_each_sends("SUBSCRIBE news ; SSUBSCRIBE news")),
    "patterns": Scene("patterns", 100, clients=_each_sends("PSUBSCRIBE user:$i:*")),
    "expired-keys": EXPIRING_KEYS,
    "expired-fields": EXPIRING_FIELDS,
    "eviction": EVICTION,
    "search": SEARCH,
    "cluster": CLUSTER,
    "crowd": CROWD,
}
