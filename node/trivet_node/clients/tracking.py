"""CLIENT TRACKING: which clients may hold copies of which keys. server/execution/tracking.py sends the invalidations.

By default, the table records each client with every key that it reads. When the key changes, its entry is removed and
these clients must be told. In broadcasting mode a client registers prefixes instead. It is told of every change to a
key with such a prefix, once for each batch of requests.

When a client disconnects or stops tracking, its entries stay until their keys change: a search would cost more.
(Redis: "Client-side caching in Redis", tracking.c.)
"""

from typing import Final, final

from librt.random import Random
from mypy_extensions import i64

from trivet_node.clients.client import Client
from trivet_node.values.allocation import NUMBER_BYTES
from trivet_node.values.buckets import Buckets

# A set of two readers, and what each further reader adds on average.
_SET_BYTES: Final = 224
_READER_BYTES: Final = 64


@final
class BroadcastPrefix:
    """The clients that registered one prefix, and the changes that they have not been told yet.

    `keys` maps each changed key to the ID of the client that changed it last.
    """

    def __init__(self) -> None:
        self.client_ids: set[int] = set()
        self.keys: dict[bytes, int] = {}


@final
class TrackingTable:
    """The clients of each key, and of each prefix in broadcasting mode."""

    def __init__(self) -> None:
        # The number of clients that track, in either mode.
        self.clients: i64 = 0
        # The number of recorded pairs of a key and a client.
        self.items: i64 = 0
        self.prefixes: dict[bytes, BroadcastPrefix] = {}
        # Whether any prefix has changes that its clients have not been told yet.
        self.has_changes: bool = False
        # Invalidations that must follow the reply to the caller: a client that tracks, and the key (None: all keys).
        self.deferred: list[tuple[Client, bytes | None]] = []
        # Maps each key to the ID of its reader, or to a set of IDs if there are several, which is rare.
        self._readers: Buckets = Buckets()
        self._set_count: i64 = 0

    def memory_bytes(self) -> i64:
        """Return the memory of the recorded keys and their readers."""
        if self.items == 0:
            return 0
        further_readers = self.items - self._readers.size - self._set_count
        # The table counts a number for each key, but the IDs are shared.
        table_bytes = self._readers.memory_bytes() - NUMBER_BYTES * self._readers.size
        return table_bytes + _SET_BYTES * self._set_count + _READER_BYTES * further_readers

    def key_count(self) -> int:
        return int(self._readers.size)

    def is_empty(self) -> bool:
        """Return whether no client tracks and no key is recorded."""
        return self.clients == 0 and self._readers.size == 0

    def add_reader(self, key: bytes, client_id: object) -> None:
        """Record that a client may hold a copy of `key`."""
        readers = self._readers.get(key)
        if readers is None:
            self._readers.put(key, client_id)
        elif isinstance(readers, set):
            if client_id in readers:
                return
            readers.add(client_id)
        elif readers == client_id:
            return
        else:
            self._readers.put(key, {readers, client_id})
            self._set_count += 1
        self.items += 1

    def remove_readers(self, key: bytes) -> list[int]:
        """Remove `key`, and return the IDs of the clients that may hold a copy of it."""
        readers = self._readers.get(key)
        if readers is None:
            return []
        self._readers.pop(key)
        found = sorted(readers) if isinstance(readers, set) else [readers] if isinstance(readers, int) else []
        self.items -= len(found)
        if len(found) > 1:
            self._set_count -= 1
        return found

    def clear(self) -> None:
        """Remove all keys, but no prefix."""
        self._readers = Buckets()
        self.items = 0
        self._set_count = 0

    def random_key(self, random: Random) -> bytes:
        """Return a random recorded key. The table must not be empty."""
        return self._readers.random_key(random)

    def add_prefix(self, prefix: bytes, client_id: int) -> None:
        """Tell a client of every change to a key that begins with `prefix`."""
        self.prefixes.setdefault(prefix, BroadcastPrefix()).client_ids.add(client_id)

    def remove_prefix(self, prefix: bytes, client_id: int) -> None:
        """Undo add_prefix()."""
        client_ids = self.prefixes[prefix].client_ids
        client_ids.discard(client_id)
        if not client_ids:
            del self.prefixes[prefix]

    def record_change(self, key: bytes, client_id: int) -> None:
        """Record for every prefix of `key` that a client, or NO_CLIENT, has changed it."""
        for prefix, registered in self.prefixes.items():
            if key.startswith(prefix):
                registered.keys[key] = client_id
                self.has_changes = True
