"""The policy of each batch of a client with a near cache.

A single read is answered from the cache if it can be. Else it asks for the keys' TTLs too, because a server invalidates
an expired key only when it notices it. A write invalidates its keys at its start and its end, so that the client reads
its own writes without waiting for the server's message.
"""

from typing import Final

from trivet_client.core.batch import Batch, Policy
from trivet_client.core.calls import Call
from trivet_client.core.command_table import KNOWN_COMMANDS
from trivet_client.core.link import Purpose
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


class Caching(Policy):
    """Reads use the cache only if the batch's own options have `near_cache`."""

    _reserved: Entry | None = None

    def admit(self, batch: Batch) -> None:
        cache, call = batch.machine.cache, batch.calls[0]
        assert cache is not None
        if len(batch.calls) == 1 and batch.options.near_cache is not None and call.node is None:
            if _answer(batch.machine, cache, call):
                batch.open = ()
                return
            keys = call.keys if call.name in _CACHEABLE else None
            if keys and all(key.startswith(cache.limits.prefixes or b"") for key in keys):
                self._reserved = cache.reserve(call.request, keys)
                self._ttls = [Call(("PTTL", key), call.slot, KNOWN_COMMANDS[b"pttl"]) for key in keys]
                batch.open, call.primary_only = [call, *self._ttls], True
        _invalidate_written(batch, cache)

    def before_finish(self, batch: Batch) -> None:
        cache = batch.machine.cache
        assert cache is not None
        if self._reserved is not None:
            self._fill(batch, cache, self._reserved)
        _invalidate_written(batch, cache)

    def _fill(self, batch: Batch, cache: ReplyCache, entry: Entry) -> None:
        call, link = batch.calls[0], batch.calls[0].link
        ttls_ms = [each.outcome for each in self._ttls]
        has_failed = any(isinstance(outcome, Exception) for outcome in (call.outcome, *ttls_ms))
        # If its slot moves, nothing invalidates a key that does not exist.
        is_untracked = batch.rounds > 1 or (batch.machine.clustered and _MISSING_KEY in ttls_ms)
        if has_failed or is_untracked or link is None or link.purpose is not Purpose.TRACKING:
            cache.remove(entry)
            return
        age_s = min([cache.limits.max_age_s, *(ttl_ms / 1000 for ttl_ms in ttls_ms if ttl_ms >= 0)])
        cache.fill(entry, link, call.outcome, batch.deadline.lap_started_at, age_s)


def _answer(machine: Machine, cache: ReplyCache, call: Call) -> bool:
    entry = cache.entries.get(call.request)
    if entry is None or entry.link is None:
        return False
    machine.host.read_now(entry.link)
    node, now = machine.nodes.at(entry.link.address), machine.host.now()
    if machine.router.target(call) != node.address:
        cache.clear()
    confirmed_at = max(entry.requested_at, node.confirmed_at)
    if cache.entries.get(call.request) is not entry or now >= min(entry.expires_at, confirmed_at + _TRUSTED_SILENCE_S):
        return False
    call.outcome = cache.use(entry)
    # This comes last, because a heartbeat can replace an idle link, which empties the cache.
    if now - confirmed_at >= _BUSY_HEARTBEAT_S:
        node.send_heartbeat(now, _BUSY_HEARTBEAT_S)
    return True


def _invalidate_written(batch: Batch, cache: ReplyCache) -> None:
    for call in batch.calls:
        if not call.info.reads_only:
            cache.invalidate(call.keys)
