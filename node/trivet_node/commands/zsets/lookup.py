"""Functions that all commands of sorted sets share: find a sorted set, store one, reply with members."""

from typing import Final

from mypy_extensions import i64

from trivet_node.command import CommandError
from trivet_node.commands.key_changes import store_result
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.connections.notifications import ZSET
from trivet_node.server.state import Server
from trivet_node.values.progress import PROGRESS
from trivet_node.values.zsets import SortedSet
from trivet_wire import errors
from trivet_wire.replies import RESP2, ReplyBuffer

# Progress is reported after each 1024 members.
_REPORT_MASK: Final = 1023


def find_zset(database: Database, key: bytes) -> SortedSet | None:
    """Return the sorted set at `key` for a writing command, or None if there is none."""
    return _as_zset(database.find(key))


def read_zset(database: Database, key: bytes) -> SortedSet | None:
    """Return the sorted set at `key` for a reading command, or None if there is none."""
    return _as_zset(database.read(key))


def _as_zset(value: object) -> SortedSet | None:
    if value is None or isinstance(value, SortedSet):
        return value
    raise CommandError(errors.WRONG_TYPE)


def reply_pairs(reply: ReplyBuffer, members: list[bytes], scores: list[float]) -> None:
    """Append members with their scores: a flat array in RESP2, an array of pairs in RESP3."""
    length: i64 = len(members)
    reply.array(length * 2 if reply.protocol == RESP2 else length)
    append_pairs(reply, members, scores)


def append_pairs(reply: ReplyBuffer, members: list[bytes], scores: list[float]) -> None:
    """Append the elements of reply_pairs() to an array that has begun."""
    length: i64 = len(members)
    is_flat = reply.protocol == RESP2
    index: i64 = 0
    while index < length:
        if index & _REPORT_MASK == _REPORT_MASK:
            PROGRESS.report()
        if not is_flat:
            reply.array(2)
        reply.bulk(members[index])
        reply.double(scores[index])
        index += 1


def store_zset(server: Server, database: Database, key: bytes, zset: SortedSet, event: bytes) -> None:
    """Store the result of a command at `key`. An empty result deletes the key."""
    store_result(server, database, key, None if len(zset) == 0 else zset, event_class=ZSET, event=event)
