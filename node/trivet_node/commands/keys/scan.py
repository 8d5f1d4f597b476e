"""SCAN, KEYS and RANDOMKEY, and the options and replies of SSCAN, HSCAN and ZSCAN. (Redis: db.c scanGenericCommand.)

A key that exists from the first call of SCAN to the last is returned exactly once, whatever else changes meanwhile:
see keyspace/scan.py.

SSCAN, HSCAN and ZSCAN return a packed collection at once. The cursor of a large one comes from Buckets, with the same
guarantee.
"""

import re
from typing import Final, final

from librt.random import Random
from mypy_extensions import mypyc_attr

from trivet_node.clients.client import Client
from trivet_node.command import FINDS_KEYS, READONLY, Command, CommandError
from trivet_node.commands.arguments import integer, option
from trivet_node.keyspace.keyspace import Database
from trivet_node.keyspace.sampling import draw_live_key
from trivet_node.keyspace.scan import KeySearch
from trivet_node.server.execution.execute import propagate_expired
from trivet_node.server.state import Server
from trivet_node.values.buckets import Buckets
from trivet_node.values.progress import PROGRESS, release
from trivet_node.values.strings import parse_integer
from trivet_node.values.types import type_named
from trivet_wire import errors
from trivet_wire.glob import glob_match

_DEFAULT_COUNT: Final = 10
# After so many expired keys, RANDOMKEY stops drawing and reads all expiry times.
_EXPIRED_MAX: Final = 100
_CURSOR: Final = re.compile(rb"([+-]?)0*(\d{1,20})")
_CURSOR_MAX: Final = 2**64 - 1


def keys(server: Server, client: Client, arguments: list[bytes]) -> None:
    """KEYS pattern."""
    database = client.database
    search = KeySearch(database.table, arguments[1], server.keyspace.now_ms)
    search.read_all()
    if server.keyspace.deletes_before_showing():
        for key in search.expired:
            PROGRESS.report()
            database.expire(key)
        _end_search(server)
    search.write_found(client.reply)
    release(search.found)


@final
@mypyc_attr(acyclic=True)
class ScanOptions:
    """The options of the SCAN family. TYPE is only valid in SCAN. `names_only_word` is NOVALUES or NOSCORES."""

    def __init__(
        self, arguments: list[bytes], start: int, allows_type: bool = False, names_only_word: bytes | None = None
    ) -> None:
        self.count: int = _DEFAULT_COUNT
        self.pattern: bytes = b"*"
        self.type: bytes | None = None
        self.names_only: bool = False
        position = start
        while position < len(arguments):
            word = option(arguments[position])
            if word == names_only_word:
                self.names_only = True
                position += 1
                continue
            if position + 1 == len(arguments):
                raise CommandError(errors.SYNTAX)
            value = arguments[position + 1]
            if word == b"COUNT":
                self.count = integer(value)
                if self.count < 1:
                    raise CommandError(errors.SYNTAX)
            elif word == b"MATCH":
                self.pattern = value
            elif word == b"TYPE" and allows_type:
                self.type = type_named(option(value))
            else:
                raise CommandError(errors.SYNTAX)
            position += 2
        self.matches_all: bool = self.pattern == b"*"

    def matches(self, text: bytes) -> bool:
        """Return whether a key or an element matches the pattern."""
        return self.matches_all or glob_match(self.pattern, text)


def parse_cursor(text: bytes) -> int:
    """Return `text` as a cursor. As in Redis, an empty text is 0, and a negative number wraps at 64 bits."""
    usual = parse_integer(text)
    if usual is not None and usual >= 0:
        return usual
    text = errors.c_string(text)
    if not text:
        return 0
    found = _CURSOR.fullmatch(text)
    number = _CURSOR_MAX + 1 if found is None else int(found.group(2))
    if found is None or number > _CURSOR_MAX:
        raise CommandError(b"ERR invalid cursor")
    return _CURSOR_MAX + 1 - number if found.group(1) == b"-" and number != 0 else number


def scan_buckets(
    buckets: Buckets, cursor: int, options: ScanOptions, found: list[bytes], with_values: bool = False
) -> int:
    """Append about COUNT elements to `found`, whether they match or not. Return the next cursor."""
    wanted = 2 * options.count if with_values else options.count
    cursor = buckets.scan(cursor, found, with_values)
    while cursor != 0 and len(found) < wanted:
        PROGRESS.step()
        cursor = buckets.scan(cursor, found, with_values)
    return cursor


def reply_scan(client: Client, cursor: int, found: list[bytes]) -> None:
    """Append the reply of the SCAN family: the next cursor, and the elements found."""
    client.reply.array(2)
    client.reply.bulk_integer(cursor)
    client.reply.bulk_array(found)


def begin_whole_scan(client: Client, count: int) -> None:
    """Begin the reply for a packed collection. The caller appends its `count` elements."""
    client.reply.array(2)
    client.reply.bulk(b"0")
    client.reply.array(count)


def scan(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SCAN cursor [MATCH pattern] [COUNT count] [TYPE type].

    As in Redis, TYPE counts a hit or a miss for each key that matches the pattern.
    """
    cursor = parse_cursor(arguments[1])
    options = ScanOptions(arguments, 2, allows_type=True)
    database = client.database
    search = KeySearch(database.table, options.pattern, server.keyspace.expired_before_ms(), options.type)
    cursor = search.read_some(cursor, options.count)
    # On a primary, the look-up deletes an expired key.
    for key in search.expired:
        PROGRESS.step()
        if options.type is None:
            database.find_without_touch(key)
        else:
            database.read_without_touch(key)
    if options.type is not None:
        server.keyspace.hits += len(search.found) + search.of_other_types
    _end_search(server)
    client.reply.array(2)
    client.reply.bulk_integer(cursor)
    search.write_found(client.reply)


def _end_search(server: Server) -> None:
    """Propagate the deletions of the expired keys that a search has met. Only in EXEC or a script are they one unit.

    They can be in different slots, which a transaction on a replica of Redis must not be.
    """
    if server.call_depth == 1:
        propagate_expired(server)


def randomkey(server: Server, client: Client, arguments: list[bytes]) -> None:
    """RANDOMKEY."""
    key = _random_key(client.database, server.draws())
    _end_search(server)
    if key is None:
        client.reply.null()
    else:
        client.reply.bulk(key)


def _random_key(database: Database, random: Random) -> bytes | None:
    """Return a random key that has not expired; None only if there is none."""
    # On a primary, each draw of an expired key deletes it.
    for _ in range(int(database.size) + 1 if database.keyspace.deletes_before_showing() else _EXPIRED_MAX):
        if database.size == 0:
            return None
        segment = database.sampler.draw_segment(database.table, random)
        key = database.table.seek_row(segment, database.sampler.draw_row(segment, random))
        if database.find_without_touch(key) is not None:
            return key
    return draw_live_key(database.table, database.keyspace.expired_before_ms(), random)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("keys", 2, keys, READONLY | FINDS_KEYS, "dangerous keyspace"),
    Command("scan", -2, scan, READONLY | FINDS_KEYS, "keyspace"),
    Command("randomkey", 1, randomkey, READONLY | FINDS_KEYS, "keyspace"),
)
