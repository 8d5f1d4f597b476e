"""The batch of a client with a near cache.

A single read is answered from the cache if it can be. Else it asks for the keys' TTLs too, because a server invalidates
an expired key only when it notices it. A write invalidates its keys at its start and its end, so that the client reads
its own writes without waiting for the server's message.
"""

from typing import Final

from trivet_client.core.batch import Batch
from trivet_client.core.calls import Call
from trivet_client.core.handshake import Purpose
from trivet_client.core.known_commands import KNOWN_COMMANDS
from trivet_client.core.machine import Machine
from trivet_client.core.near_cache import Entry, ReplyCache

# If a link is silent for longer, in spite of its heartbeats, invalidations may be missing.
_TRUSTED_SILENCE_S: Final = 2.0
# While a node's replies are in use, heartbeats go out this often.
_BUSY_HEARTBEAT_S: Final = 0.1
_MISSING_KEY: Final = -2
# Commands whose reply depends only on the values of their keys.
_CACHEABLE: Final = frozenset(
    {"GET", "MGET", "STRLEN", "GETRANGE", "GETBIT", "BITCOUNT", "BITPOS", "BITFIELD_RO", "EXISTS", "TYPE"}
    | {"HGET", "HMGET", "HGETALL", "HEXISTS", "HKEYS", "HVALS", "HLEN", "HSTRLEN", "LINDEX", "LLEN", "LPOS", "LRANGE"}
    | {"SCARD", "SISMEMBER", "SMISMEMBER", "SMEMBERS", "SDIFF", "SINTER", "SUNION", "XLEN", "XRANGE", "XREVRANGE"}
    | {"ZCARD", "ZCOUNT", "ZLEXCOUNT", "ZSCORE", "ZMSCORE", "ZRANK", "ZREVRANK", "ZRANGE", "ZREVRANGE", "ZRANGEBYLEX"}
    | {"ZRANGEBYSCORE", "ZREVRANGEBYLEX", "ZREVRANGEBYSCORE", "GEODIST", "GEOHASH", "GEOPOS", "GEOSEARCH"}
    | {"JSON.GET", "JSON.MGET", "JSON.TYPE", "JSON.STRLEN", "JSON.ARRLEN", "JSON.ARRINDEX"}
    | {"JSON.OBJKEYS", "JSON.OBJLEN"}
)


class CachedBatch(Batch):
    """Reads use the cache only if the batch's own options have `near_cache`."""

    _reserved: Entry | None = None

    def start(self, machine: Machine) -> None:
        self.machine = machine
        cache = machine.cache
        if cache is not None:
            if len(self.calls) == 1 and self._options.near_cache is not None and self.calls[0].node is None:
                if self._answer(cache, self.calls[0]):
                    self.is_done = True
                    return
                self._reserve(cache, self.calls[0])
            self._invalidate_written(cache)
        super().start(machine)

    def finish(self) -> None:
        cache = self.machine.cache
        if cache is not None:
            if self._reserved is not None:
                self._fill(cache, self._reserved)
            self._invalidate_written(cache)
        super().finish()

    def _answer(self, cache: ReplyCache, call: Call) -> bool:
        entry = cache.entries.get(call.request)
        if entry is None or entry.link is None:
            return False
        host = self.machine.host
        host.read_now(entry.link)
        if self.machine.router.target(call) != entry.link.address:
            cache.clear()
        confirmed_at = max(entry.requested_at, self.machine.nodes.confirmed_at(entry.link.address))
        valid_until = min(entry.expires_at, confirmed_at + _TRUSTED_SILENCE_S)
        now = host.now()
        if cache.entries.get(call.request) is not entry or now >= valid_until:
            return False
        call.outcome = cache.use(entry)
        # This comes last, because a heartbeat can replace an idle link, which empties the cache.
        if now - confirmed_at >= _BUSY_HEARTBEAT_S:
            self.machine.nodes.send_heartbeat(entry.link.address, now, _BUSY_HEARTBEAT_S)
        return True

    def _reserve(self, cache: ReplyCache, call: Call) -> None:
        keys = call.keys if call.name in _CACHEABLE else None
        if not keys or not all(key.startswith(cache.limits.prefixes or b"") for key in keys):
            return
        self._reserved = cache.reserve(call.request, keys)
        self._ttls = [Call(("PTTL", key), call.slot, KNOWN_COMMANDS[b"pttl"]) for key in keys]
        self._open = self._tried = [call, *self._ttls]
        call.primary_only = True

    def _fill(self, cache: ReplyCache, entry: Entry) -> None:
        call = self.calls[0]
        link = call.link
        ttls_ms = [each.outcome for each in self._ttls]
        has_failed = any(isinstance(outcome, Exception) for outcome in (call.outcome, *ttls_ms))
        # If its slot moves, nothing invalidates a key that does not exist.
        is_untracked = self.rounds > 1 or (self.machine.clustered and _MISSING_KEY in ttls_ms)
        if has_failed or is_untracked or link is None or link.purpose is not Purpose.TRACKING:
            cache.remove(entry)
            return
        age_s = min([cache.limits.max_age_s, *(ttl_ms / 1000 for ttl_ms in ttls_ms if ttl_ms >= 0)])
        cache.fill(entry, link, call.outcome, self._round_started_at, age_s)

    def _invalidate_written(self, cache: ReplyCache) -> None:
        for call in self.calls:
            if not call.info.reads_only:
                cache.invalidate(call.keys)
