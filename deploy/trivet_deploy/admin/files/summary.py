"""What a file contains: its keys by type and by prefix, and the largest ones."""

import heapq
from collections import defaultdict
from typing import Any

import attrs

from trivet_deploy.tables import key_text
from trivet_node.keyspace.databases import flush_all
from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.types import type_name, value_length


@attrs.define
class Totals:
    """The number of some keys, and their approximate memory in bytes in a node."""

    keys: int = 0
    memory: int = 0

    def add(self, memory: int) -> None:
        self.keys += 1
        self.memory += memory


@attrs.frozen(order=True)
class LargeKey:
    """A key. `size` is its number of elements or, for a string, of bytes. A JSON document is one element."""

    memory: int
    database: int
    key: bytes
    type: str
    size: int


class Summary:
    """A summary of keys. `count` is the number of large keys to keep. A prefix ends before the first `separator`."""

    def __init__(self, count: int, separator: bytes) -> None:
        self.all = Totals()
        self.expiring = 0
        self.types: defaultdict[str, Totals] = defaultdict(Totals)
        self.prefixes: defaultdict[bytes, Totals] = defaultdict(Totals)
        self._count = count
        self._separator = separator
        # A heap with the smallest of them first.
        self._largest: list[LargeKey] = []

    def take(self, keyspace: Keyspace) -> None:
        """Add all keys of a keyspace, and delete them there."""
        for database in keyspace.used_databases():
            for key, value in database.table.items():
                self._add(database.index, key, value, database.table.key_bytes(key))
                self.expiring += database.expires_at_ms(key) != NO_EXPIRY
        flush_all(keyspace)
        while keyspace.lazyfree.free_some(1_000_000):
            pass

    def largest(self) -> list[LargeKey]:
        """Return the keys that need most memory."""
        return sorted(self._largest, reverse=True)

    def largest_prefixes(self) -> list[tuple[bytes, Totals]]:
        """Return the prefixes whose keys need most memory."""
        return heapq.nlargest(self._count, self.prefixes.items(), key=lambda item: item[1].memory)

    def document(self) -> dict[str, Any]:
        """Return everything for JSON."""
        return {
            "keys": self.all.keys,
            "keys_with_expiry": self.expiring,
            "memory": self.all.memory,
            "types": {name: attrs.asdict(totals) for name, totals in sorted(self.types.items())},
            "prefixes": [
                {"prefix": key_text(prefix), **attrs.asdict(totals)} for prefix, totals in self.largest_prefixes()
            ],
            "largest_keys": [{**attrs.asdict(large), "key": key_text(large.key)} for large in self.largest()],
        }

    def _add(self, database: int, key: bytes, value: object, memory: int) -> None:
        name = type_name(value).decode()
        self.all.add(memory)
        self.types[name].add(memory)
        prefix, separator, _ = key.partition(self._separator)
        self.prefixes[prefix + separator if separator else b""].add(memory)
        if len(self._largest) < self._count or memory > self._largest[0].memory:
            large = LargeKey(memory, database, key, name, value_length(value))
            if len(self._largest) < self._count:
                heapq.heappush(self._largest, large)
            else:
                heapq.heapreplace(self._largest, large)
