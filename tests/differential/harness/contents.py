"""Compare the contents of two peers: type, encoding, value, digest and expiry time of every key, and its DUMP.

Order counts if Redis defines one, which includes packed hashes and sets. Dumps may differ in their bytes, but each peer
must restore the same value from the dump of the other.
"""

from collections.abc import Callable
from typing import Final

from tests.differential.harness.difference import Difference, short, text_of
from tests.differential.harness.generator import DATABASES, RANDOM_PREFIX, Arguments
from tests.differential.harness.peers import Peer
from tests.differential.harness.replies import Reply, items_of_7_0
from tests.differential.harness.rules import TOLERANCE_MS, near, pairs, unordered

Same = Callable[[Arguments, Reply, Reply], bool]

# The database for restored dumps.
_RESTORED: Final = DATABASES
_HASH_TABLE: Final = b"hashtable"
# Fields with times of consumers.
_NEAR_FIELDS: Final = (b"seen-time",)


def _questions(kind: bytes, key: bytes) -> Arguments:
    """Return the command that reads the whole value of a key of this type."""
    return {
        b"string": (b"GET", key),
        b"list": (b"LRANGE", key, b"0", b"-1"),
        b"set": (b"SMEMBERS", key),
        b"zset": (b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"),
        b"hash": (b"HGETALL", key),
        b"stream": (b"XINFO", b"STREAM", key, b"FULL", b"COUNT", b"0"),
    }[kind]


def compare_contents(one: Peer, other: Peer, client: int, replies_match: Same) -> None:
    """Compare every key in every database. Raise Difference if one differs."""
    for database in range(DATABASES):
        keys = _compare_keys(one, other, client, database)
        _compare_values(one, other, client, keys, f"in the end, database {database}: ")
        requests = [(b"PEXPIRETIME", key) for key in keys]
        requests += [(b"DEBUG", b"DIGEST-VALUE", key) for key in keys if not key.startswith(RANDOM_PREFIX)]
        for request, first, second in _ask_both(one, other, client, requests):
            if not replies_match(request, first, second):
                raise Difference(
                    f"in the end, database {database}: {text_of(request)}\n  {short(first)}\n  {short(second)}"
                )
        _compare_dumps(one, other, client, keys, database)


def _compare_keys(one: Peer, other: Peer, client: int, database: int) -> list[bytes]:
    requests = [(b"SELECT", b"%d" % database), (b"KEYS", b"*"), (b"DBSIZE",)]
    first, second = [peer.run(client, requests) for peer in (one, other)]
    if first[2] != second[2] or not unordered(requests[1], first[1], second[1]):
        raise Difference(f"keys of database {database} in the end:\n  {short(first)}\n  {short(second)}")
    return sorted(first[1].words())


def _compare_values(one: Peer, other: Peer, client: int, keys: list[bytes], where: str) -> None:
    """Compare type, encoding and value of keys in the selected database."""
    requests = [request for key in keys for request in ((b"TYPE", key), (b"OBJECT", b"ENCODING", key))]
    answers = _ask_both(one, other, client, requests)
    for request, first, second in answers:
        if first != second:
            raise Difference(f"{where}{text_of(request)}\n  {short(first)}\n  {short(second)}")
    words = [first.value for _, first, _ in answers if isinstance(first.value, bytes)]
    questions = [_questions(kind, key) for kind, key in zip(words[::2], keys, strict=True)]
    for encoding, answer in zip(words[1::2], _ask_both(one, other, client, questions), strict=True):
        request, first, second = answer
        if not _same_contents(request, encoding, first, second):
            raise Difference(f"{where}{text_of(request)} ({encoding.decode()})\n  {short(first)}\n  {short(second)}")


def _same_contents(request: Arguments, encoding: bytes, one: Reply, other: Reply) -> bool:
    if one == other:
        return True
    # A listpack that was restored from a hash table has the order of that table.
    if request[0] == b"HGETALL" and (encoding == _HASH_TABLE or request[1].startswith(RANDOM_PREFIX)):
        return pairs(one) == pairs(other)
    if encoding == _HASH_TABLE:
        return unordered(request, one, other)
    return request[0] == b"XINFO" and same_stream(one, other)


def same_stream(one: Reply, other: Reply) -> bool:
    """Return whether two replies to XINFO STREAM FULL are equal except for times."""
    left, right = items_of_7_0(one), items_of_7_0(other)
    if len(left) != len(right):
        return False
    for index, (first, second) in enumerate(zip(left, right, strict=True)):
        name = left[index - 1].value if index % 2 else None
        if first == second:
            continue
        is_time = name in _NEAR_FIELDS or _is_delivery(left, index)
        if is_time and near(first, second, TOLERANCE_MS):
            continue
        if not first.items() or not same_stream(first, second):
            return False
    return True


def _is_delivery(items: list[Reply], index: int) -> bool:
    """Return whether this item is the delivery time in a pending entry: ID, consumer (if any), time, count."""
    return items[index].kind == b":" and len(items) in (3, 4) and index == len(items) - 2


def _compare_dumps(one: Peer, other: Peer, client: int, keys: list[bytes], database: int) -> None:
    """Restore the dumps of each peer on the other one, in another database, and compare the results."""
    requests = [(b"DUMP", key) for key in keys]
    dumps = _ask_both(one, other, client, requests)
    for peer, column in ((one, 2), (other, 1)):
        restored: list[Arguments] = [(b"SELECT", b"%d" % _RESTORED), (b"FLUSHDB",)]
        for answer in dumps:
            payload = answer[column].value
            assert isinstance(payload, bytes), answer
            restored.append((b"RESTORE", RANDOM_PREFIX + answer[0][1], b"0", payload))
        replies = peer.run(client, restored)
        for request, reply in zip(restored, replies, strict=True):
            if reply.value != b"OK":
                raise Difference(
                    f"the other's dump is refused, database {database}: {text_of(request)}\n  {short(reply)}"
                )
    _compare_values(
        one, other, client, [RANDOM_PREFIX + key for key in keys], f"restored from dumps of database {database}: "
    )


def _ask_both(one: Peer, other: Peer, client: int, requests: list[Arguments]) -> list[tuple[Arguments, Reply, Reply]]:
    if not requests:
        return []
    return list(zip(requests, one.run(client, requests), other.run(client, requests), strict=True))
