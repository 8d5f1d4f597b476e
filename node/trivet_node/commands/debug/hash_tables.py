"""DEBUG HTSTATS and HTSTATS-KEY: the distribution of keys over hash tables. (Redis: dict.c dictGetStats.)

Trivet has no hash tables with chains. In their place, the reply describes the segments of a database, or the buckets of
a large collection. The length of a chain is the number of keys in one of them.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import CommandError
from trivet_node.commands.arguments import integer
from trivet_node.server.state import Server
from trivet_node.values.buckets import Buckets
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.hashes import Hash
from trivet_node.values.sets import Set
from trivet_node.values.zsets import SortedSet
from trivet_wire import errors

# Longer chains form one group.
_LENGTHS: Final = 50
_TITLE: Final = b"Hash table 0 stats (main hash table):\n"


def table_stats(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEBUG HTSTATS database."""
    index = integer(arguments[2])
    if not 0 <= index < server.keyspace.database_count():
        raise CommandError(b"ERR Out of range database")
    database = server.keyspace.database(index)
    keys = _describe([int(segment.size) for segment in database.table.segments])
    expiry_times = _describe([int(segment.expiring) for segment in database.table.segments])
    client.reply.verbatim(b"[Dictionary HT]\n" + keys + b"[Expires HT]\n" + expiry_times)


def table_stats_of_key(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEBUG HTSTATS-KEY key."""
    value = client.database.find_without_touch(arguments[2])
    if value is None:
        raise CommandError(errors.NO_SUCH_KEY)
    lengths = _bucket_lengths(value)
    if not lengths:
        raise CommandError(b"ERR The value stored at the specified key is not represented using an hash table")
    client.reply.verbatim(_describe(lengths))


def _bucket_lengths(value: object) -> list[int]:
    """Return the sizes of a collection's buckets, none if its encoding is not a hash table."""
    buckets: Buckets | None = None
    if isinstance(value, (Hash, Set)):
        buckets = value.buckets
    elif isinstance(value, ExpiringHash):
        buckets = value.hash.buckets
    elif isinstance(value, SortedSet):
        buckets = value.scores
    if buckets is not None:
        return buckets.bucket_lengths()
    # A small set has the encoding `hashtable`, but is packed.
    return [len(value)] if isinstance(value, Set) and not value.is_intset else []


def _describe(lengths: list[int]) -> bytes:
    """Return the statistics of tables with these sizes."""
    elements = sum(lengths)
    if elements == 0:
        return _TITLE + b"No stats available for empty dictionaries\n"
    used = sum([1 for length in lengths if length > 0])
    lines = [
        f" table size: {len(lengths)}",
        f" number of elements: {elements}",
        f" different slots: {used}",
        f" max chain length: {max(lengths)}",
        f" avg chain length (counted): {elements / used:.02f}",
        f" avg chain length (computed): {elements / used:.02f}",
        " Chain length distribution:",
        *_distribution(lengths),
    ]
    return _TITLE + "\n".join([*lines, ""]).encode()


def _distribution(lengths: Iterable[int]) -> list[str]:
    counts = Counter([min(length, _LENGTHS - 1) for length in lengths])
    total = sum(counts.values())
    return [
        f"   {'>= ' if length == _LENGTHS - 1 else ''}{length}: {counts[length]} ({counts[length] * 100 / total:.02f}%)"
        for length in sorted(counts)
    ]
