"""Compare the replication streams of two servers. They are equal except for times from two clocks."""

import itertools
from collections import deque
from typing import Final

from tests.differential.harness.generator import RANDOM_PREFIX
from tests.differential.harness.peers import Peer
from tests.differential.harness.replies import Reply
from tests.differential.harness.rules import TOLERANCE_MS

_COUNTERS: Final = (b"keyspace_hits", b"keyspace_misses", b"expired_keys", b"total_error_replies")

# Commands whose third word is an expiry time.
_EXPIRY_THIRD: Final = (b"PEXPIREAT", b"RESTORE", b"RESTORE-ASKING")
_GEO_SEARCHES: Final = (b"GEOSEARCHSTORE", b"GEORADIUS", b"GEORADIUSBYMEMBER")


def counters(peer: Peer, client: int) -> dict[bytes, int]:
    """Return counters of a peer that both peers must count alike."""
    reply = peer.run(client, [(b"INFO", b"stats")])[0]
    assert isinstance(reply.value, bytes), reply
    fields = dict(line.split(b":", 1) for line in reply.value.split(b"\r\n") if b":" in line)
    return {name: int(fields[name]) for name in _COUNTERS}


def difference(ours: list[Reply], real: list[Reply]) -> str:
    """Return the first difference between two streams as text, or an empty string. Times may differ by TOLERANCE_MS."""
    ours, real = _with_single_pops(ours), _with_single_pops(real)
    ours = _with_geo_searches(ours, real)
    if any(_changes_group(command) for command in ours) and _adds_only_group_changes(ours, real):
        return ""
    for number, (one, other) in enumerate(itertools.zip_longest(ours, real)):
        if one is None or other is None or not _same_command(one, other):
            context = "\n".join(f"  {_words(left)}   {_words(right)}" for left, right in zip(ours, real, strict=False))
            shown = context.split("\n")[max(0, number - 3) : number + 3]
            return "\n".join([f"command {number}: {_words(one)} instead of {_words(other)}", *shown])
    return ""


def _with_single_pops(stream: list[Reply]) -> list[Reply]:
    """Return a stream with an SREM for each popped member, and without transactions that have nothing else.

    For one SPOP, Redis 7.0 sends such a transaction. Trivet sends one SREM with all members, as Redis 7.4 does.
    """
    result: list[Reply] = []
    multi_at = 0
    for command in stream:
        name, items = command.words()[0], command.items()
        if name == b"MULTI":
            multi_at = len(result)
        if _is_pop(command):
            result += [Reply(command.kind, [*items[:2], member]) for member in items[2:]]
        elif name == b"EXEC" and {_is_pop(each) for _, each in _with_databases(result[multi_at:])} == {True}:
            del result[multi_at]
        else:
            result.append(command)
    return result


def _with_geo_searches(ours: list[Reply], real: list[Reply]) -> list[Reply]:
    """Return our stream with each geo search of the real one in the place of its result: DEL, and ZADD unless empty.

    test_other_machines.py checks that these results give a replica the same data.
    """
    deleting = (pair for pair in itertools.pairwise([*real, None]) if _name(pair[0]) in (b"DEL", *_GEO_SEARCHES))
    result, rest = [], deque(ours)
    while rest:
        command = rest.popleft()
        search, following = next(deleting, (None, None)) if _name(command) == b"DEL" else (None, None)
        if _name(search) in _GEO_SEARCHES and (key := command.words()[1]) in search.words():
            command = search
            if rest and rest[0].words()[:2] == [b"ZADD", key] and rest[0] != following:
                rest.popleft()
                if result and rest and (_name(result[-1]), _name(rest[0])) == (b"MULTI", b"EXEC"):
                    del result[-1], rest[0]
        result.append(command)
    return result


def _name(command: Reply | None) -> bytes:
    return b"" if command is None else command.words()[0].upper()


def _is_pop(command: Reply) -> bool:
    words = command.words()
    return words[0] == b"SREM" and words[1].startswith(RANDOM_PREFIX)


def _changes_group(command: Reply) -> bool:
    words = command.words()
    return words[0] == b"XCLAIM" or words[:2] in ([b"XGROUP", b"SETID"], [b"XGROUP", b"CREATECONSUMER"])


def _adds_only_group_changes(ours: list[Reply], real: list[Reply]) -> bool:
    """Return whether our stream is the real one plus changes of consumer groups, which Redis 7.0 leaves out.

    They bring SELECT, MULTI and EXEC with them. test_stream_groups.py checks that they give a replica the same groups.
    """
    expected = _with_databases(real)
    for database, command in _with_databases(ours):
        if expected and database == expected[0][0] and _same_command(command, expected[0][1]):
            del expected[0]
        elif not _changes_group(command):
            return False
    return not expected


def _with_databases(stream: list[Reply]) -> list[tuple[bytes, Reply]]:
    """Return the writes of a stream, each with its database."""
    database = b""
    writes = []
    for command in stream:
        words = command.words()
        if words[0] == b"SELECT":
            database = words[1]
        elif words[0] not in (b"MULTI", b"EXEC"):
            writes.append((database, command))
    return writes


def _same_command(one: Reply, other: Reply) -> bool:
    """Return whether two propagated commands are equal except for random parts and times."""
    words, others = _words(one), _words(other)
    if len(words) != len(others):
        return False
    if len(words) > 1 and words[1].startswith(RANDOM_PREFIX):
        return words[:2] == others[:2]
    if words[:1] and words[0].upper() != others[0].upper():
        return False
    return all(
        left == right or (left.isdigit() and right.isdigit() and _is_time(words[:index], int(left) - int(right)))
        for index, (left, right) in enumerate(zip(words[1:], others[1:], strict=True), 1)
    )


def _is_time(before: list[bytes], distance: int) -> bool:
    """Return whether the word after `before` is a computed time that may differ by this distance."""
    is_third = len(before) == 2 and before[0].upper() in _EXPIRY_THIRD
    is_expiry = before[-1] == b"PXAT" or is_third
    is_delivery = before[-1] == b"TIME" and before[0] == b"XCLAIM"
    return (is_expiry or is_delivery) and abs(distance) <= TOLERANCE_MS


def _words(command: Reply | None) -> list[bytes]:
    return [] if command is None else command.words()
