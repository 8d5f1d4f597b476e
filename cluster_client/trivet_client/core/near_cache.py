"""Replies that the client keeps until the server invalidates them (CLIENT TRACKING).

An entry is reserved before its request is sent, and filled when the reply arrives. An invalidation in between removes
the reservation, so that an old reply is never stored. The server invalidates only over the link that has read the key,
and only while it serves the slot. So the cache is emptied when a link closes or a slot moves.

A primary that a partition has cut off still answers PING. So the heartbeat of a link asks for a cached key, and the
cache is also emptied when the node refuses that, as it would refuse a plain read.
"""

import sys
from collections import OrderedDict
from collections.abc import Iterable, Sequence
from typing import Final

from attrs import define, frozen

from trivet_client.arguments import pack_command
from trivet_client.core.link import Link
from trivet_client.options import NearCache
from trivet_wire.reply_reader import PushNotification, Reply

# The memory of an entry and its places in the tables.
_ENTRY_BYTES: Final = 500


@frozen
class CacheStatistics:
    """How many reads a near cache has answered and missed, and how much it holds now."""

    hits: int = 0
    misses: int = 0
    entries: int = 0
    size_bytes: int = 0


@define(eq=False)
class Entry:
    """The reply to `request`. `link` is None while the entry is only reserved."""

    request: bytes
    keys: Sequence[bytes]
    size_bytes: int = 0
    link: Link | None = None
    reply: Reply = None
    requested_at: float = 0.0
    expires_at: float = 0.0


class ReplyCache:
    """Entries by their encoded request, the least recently used one first."""

    def __init__(self, limits: NearCache) -> None:
        self.limits = limits
        self._hits = 0
        self._misses = 0
        self.clear()

    def clear(self) -> None:
        self.entries: OrderedDict[bytes, Entry] = OrderedDict()
        # For each link that has filled an entry, the request that shows whether its server still serves reads.
        self.heartbeats: dict[Link, bytes] = {}
        self._requests_of_key: dict[bytes, set[bytes]] = {}
        self._size_bytes = 0

    @property
    def statistics(self) -> CacheStatistics:
        return CacheStatistics(self._hits, self._misses, len(self.entries), self._size_bytes)

    def track(self, link: Link) -> None:
        link.pass_replies_to(self._take_push)
        link.call_at_close(self._link_closed)

    def use(self, entry: Entry) -> Reply:
        """Return the reply as a copy that the caller may change."""
        self._hits += 1
        self.entries.move_to_end(entry.request)
        return _copy(entry.reply)

    def reserve(self, request: bytes, keys: Sequence[bytes]) -> Entry:
        self._misses += 1
        entry = self.entries.get(request)
        if entry is not None:
            if entry.link is None:
                return entry
            self.remove(entry)
        entry = self.entries[request] = Entry(request, keys)
        for key in keys:
            self._requests_of_key.setdefault(key, set()).add(request)
        self._evict()
        return entry

    def fill(self, entry: Entry, link: Link, reply: Reply, requested_at: float, lifetime_s: float) -> None:
        if self.entries.get(entry.request) is not entry or entry.link is not None:
            return
        size_bytes = _ENTRY_BYTES + 2 * len(entry.request) + _size_bytes(reply)
        if size_bytes > self.limits.max_bytes:
            self.remove(entry)
            return
        entry.link, entry.reply, entry.size_bytes = link, _copy(reply), size_bytes
        entry.requested_at, entry.expires_at = requested_at, requested_at + lifetime_s
        self.heartbeats[link] = pack_command(("PTTL", entry.keys[0]))
        self._size_bytes += size_bytes
        self._evict()

    def remove(self, entry: Entry) -> None:
        if self.entries.get(entry.request) is entry:
            del self.entries[entry.request]
            self._size_bytes -= entry.size_bytes
            for key in set(entry.keys):
                self._requests_of_key[key].remove(entry.request)
                if not self._requests_of_key[key]:
                    del self._requests_of_key[key]

    def invalidate(self, keys: Iterable[bytes] | None) -> None:
        """Remove the replies that depend on these keys. None means all keys."""
        if keys is None:
            self.clear()
        for key in keys or ():
            for request in list(self._requests_of_key.get(key, ())):
                self.remove(self.entries[request])

    def _evict(self) -> None:
        while len(self.entries) > self.limits.max_entries or self._size_bytes > self.limits.max_bytes:
            self.remove(next(iter(self.entries.values())))

    def _take_push(self, reply: Reply) -> bool:
        if type(reply) is not PushNotification:
            return False
        if len(reply) == 2 and reply[0] == b"invalidate":
            self.invalidate(reply[1])
        return True

    def _link_closed(self, link: Link) -> None:
        if self.heartbeats.pop(link, None) and any(entry.link is link for entry in self.entries.values()):
            self.clear()


def _copy(reply: Reply) -> Reply:
    if isinstance(reply, list):
        return [_copy(each) for each in reply]
    if isinstance(reply, dict):
        return {name: _copy(value) for name, value in reply.items()}
    return reply


def _size_bytes(reply: Reply) -> int:
    parts = [*reply, *reply.values()] if isinstance(reply, dict) else reply if isinstance(reply, list) else ()
    return sys.getsizeof(reply) + sum(map(_size_bytes, parts))
