"""maxmemory: delete keys, or refuse commands, while the node uses too much memory.

    apply_settings()    maxmemory and the settings beside it have changed
    free_memory()       evict keys until the node is within the limit; called before each command while it may not be
    measure(), tick()   measure clients and scripts
    update_limit()      tell the keyspace how much of maxmemory is left for the data

The limit is for the data, which the keyspace counts, and for clients, tracked keys, backlog, receipts, scripts and
search indexes. It is not for the interpreter, nor for the output to replicas, which evictions would only enlarge.

While the data fit, commands pay nothing: the keyspace sets CHECK_MEMORY when they outgrow their share. That only makes
free_memory() look. It decides with the figures of that moment. Commands with the flag DENYOOM are refused only if no
key can be evicted. (Redis: evict.c performEvictions, server.c processCommand.)
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.clients.memory import CONNECTION_BYTES
from trivet_node.keyspace.keyspace import Database
from trivet_node.keyspace.listener import KeyspaceListener
from trivet_node.keyspace.memory import NO_LIMIT, SLACK_BYTES
from trivet_node.metrics import latency
from trivet_node.server.checks import set_check
from trivet_node.server.connections.notifications import EVICTED, notify
from trivet_node.server.memory import client_eviction
from trivet_node.server.propagation import propagate
from trivet_node.server.state import CHECK_MEMORY, Server
from trivet_node.values.progress import PROGRESS

# How often scripts are measured and the limit is updated, with a limit and without: then only the peak needs them.
_MEASURE_MS: Final = 100
_MEASURE_UNLIMITED_MS: Final = 1000
# How many keys are evicted before the clock is read again.
_EVICTIONS_PER_CLOCK_READ: Final = 16
# maxmemory-eviction-tenacity: up to 10 each step is worth this time, then each one adds 15 percent.
_STEP_US: Final = 50
_LINEAR_STEPS: Final = 10
_GROWTH: Final = 1.15
_UNLIMITED: Final = 100


@final
class LimitListener(KeyspaceListener):
    """Makes the next command free memory when the data outgrow their limit."""

    def __init__(self, server: Server) -> None:
        self._server: Server = server

    def memory_exceeded(self) -> None:
        set_check(self._server, CHECK_MEMORY, True)


def apply_settings(server: Server) -> None:
    """Apply maxmemory, maxmemory-policy and maxmemory-samples."""
    config = server.config
    server.memory.pool.set_policy(config.maxmemory_policy)
    server.memory.pool.samples = config.maxmemory_samples
    server.memory.maximum_bytes = min(config.maxmemory, NO_LIMIT)
    server.memory.eviction_time_us = _time_limit_us(config.maxmemory_eviction_tenacity)
    server.keyspace.memory.listener = LimitListener(server)
    _end_shortage(server)
    measure(server)
    if free_bytes(server) < 0:
        server.log.warning(
            f"The node uses {limited_bytes(server)} bytes, but maxmemory is {config.maxmemory}. Keys will be evicted, "
            "or writes refused, as maxmemory-policy says."
        )


def tick(server: Server) -> bool:
    """Update the limit, and evict keys if the data exceed it. Return whether more must be evicted."""
    memory = server.memory
    memory.clients.drop_idle()
    interval_ms = _MEASURE_UNLIMITED_MS if memory.maximum_bytes == 0 else _MEASURE_MS
    # The interval becomes shorter when a limit is set.
    if not 0 < memory.measure_at_ms - server.monotonic_ms <= interval_ms:
        memory.measure_at_ms = server.monotonic_ms + interval_ms
        measure(server)
    memory.peak_bytes = max(memory.peak_bytes, limited_bytes(server))
    if server.checks & CHECK_MEMORY == 0 or not _may_evict(server):
        return False
    free_memory(server)
    return free_bytes(server) < 0 and not server.memory.is_exhausted


def limited_bytes(server: Server) -> i64:
    """Return the memory that maxmemory limits."""
    backlog = server.replication.backlog
    size = server.keyspace.memory.data_bytes + client_bytes(server) + server.tracking.memory_bytes()
    size += server.sessions.memory_bytes() + server.search.memory_bytes()
    return size + server.memory.script_bytes + (0 if backlog is None else int(backlog.length))


def client_bytes(server: Server) -> i64:
    """Return the memory of all connections, without the buffers of replication."""
    return server.memory.clients.held_bytes + CONNECTION_BYTES * len(server.clients)


def free_bytes(server: Server) -> i64:
    """Return how much more memory the node may use. The result is negative above the limit."""
    maximum = server.memory.maximum_bytes
    if maximum == 0 or _is_exempt(server):
        maximum = NO_LIMIT
    return maximum - limited_bytes(server)


def measure(server: Server) -> None:
    """Measure clients and scripts, and update the limit of the data."""
    server.memory.clients.measure_active()
    _measure_scripts(server)
    update_limit(server)


def update_limit(server: Server) -> None:
    """Set the size of the data above which commands must call free_memory()."""
    room = free_bytes(server)
    backlog = server.replication.backlog
    if backlog is not None and server.memory.maximum_bytes != 0:
        # The backlog grows with each write, and tells nobody.
        room -= min(backlog.size - backlog.length, server.memory.maximum_bytes)
    memory = server.keyspace.memory
    memory.limit_bytes = memory.data_bytes + room
    if room < 0:
        set_check(server, CHECK_MEMORY, True)


def free_memory(server: Server) -> None:
    """Evict keys until the rest fits, or for a limited time. Set `server.memory.is_exhausted` if that is impossible."""
    if not _may_evict(server):
        return
    _release_other_memory(server)
    _update_indexes(server)
    if free_bytes(server) >= 0 or _evict_keys(server):
        _end_shortage(server)
        update_limit(server)


def _may_evict(server: Server) -> bool:
    return server.call_depth == 0 and not server.is_stream_stopped()


def _release_other_memory(server: Server) -> None:
    """Stop counting what clients and scripts have released, and close the clients that hold too much."""
    clients = server.memory.clients
    clients.measure_holders(server.monotonic_ms)
    if clients.held_bytes != 0 and 0 < client_eviction.limit_bytes(server) < int(clients.held_bytes):
        client_eviction.evict_clients(server)
        clients.measure_active()
    if server.memory.script_count != 0 and _script_count(server) < server.memory.script_count:
        _measure_scripts(server)
    if server.monitoring.monitors and free_bytes(server) < 0:
        client_eviction.evict_lagging_monitors(server)


def _update_indexes(server: Server) -> None:
    """A deleted key frees its part of an index, too. If that counted only later, too many keys would be evicted."""
    if server.search.indexes is not None:
        server.search.indexes.take_changes()


def _script_count(server: Server) -> i64:
    return len(server.scripts.scripts) + len(server.scripts.shared) + len(server.scripts.libraries.libraries)


def _measure_scripts(server: Server) -> None:
    server.memory.script_count = _script_count(server)
    server.memory.script_bytes = server.scripts.script_bytes() + server.scripts.library_bytes()


def _evict_keys(server: Server) -> bool:
    """Evict keys for a limited time, or longer if writes outrun it. Return whether the node is within the limit."""
    clock = server.stopwatch.clock
    begin_us = clock.now_us()
    if server.stats.memory_exceeded_since_us == 0:
        server.stats.memory_exceeded_since_us = begin_us
    until_us = begin_us + server.memory.eviction_time_us
    evicted: i64 = 0
    fits = False
    found = server.memory.pool.take()
    while found is not None:
        _evict(server, found[0], found[1])
        _update_indexes(server)
        evicted += 1
        fits = free_bytes(server) >= 0
        if fits or (evicted % _EVICTIONS_PER_CLOCK_READ == 0 and _must_pause(server, until_us)):
            break
        found = server.memory.pool.take()
    server.memory.is_exhausted = found is None
    ceiling_bytes = server.keyspace.memory.data_bytes + SLACK_BYTES
    server.memory.eviction_ceiling_bytes = min(server.memory.eviction_ceiling_bytes, ceiling_bytes)
    if evicted != 0 and server.stopwatch.events.threshold_ms != 0:
        server.stopwatch.record_event_since(latency.EVICTION_CYCLE, begin_us)
    return fits


def _must_pause(server: Server, until_us: i64) -> bool:
    """Return whether eviction stops for now, although the node is still above its limit."""
    is_outrun = server.keyspace.memory.data_bytes > server.memory.eviction_ceiling_bytes
    if not is_outrun and server.stopwatch.clock.now_us() > until_us:
        return True
    PROGRESS.step()
    # A message on the cluster bus may have paused the node meanwhile.
    return not _may_evict(server)


def _evict(server: Server, database: Database, key: bytes) -> None:
    """Delete a key, and propagate that on its own."""
    stopwatch = server.stopwatch
    is_monitored = stopwatch.events.threshold_ms != 0
    begin_us = stopwatch.clock.now_us() if is_monitored else 0
    database.remove_quietly(key)
    if is_monitored:
        stopwatch.record_event_since(latency.EVICTION_DELETION, begin_us)
    server.stats.keys_evicted += 1
    database.report_expiry(key)
    notify(server, EVICTED, b"evicted", key, database)
    if server.propagation.enabled:
        server.propagation.add_deletion(database.index, key, [])
        propagate(server)


def _is_exempt(server: Server) -> bool:
    """Return whether this node is a replica that leaves evictions to its primary."""
    return server.role.is_replica and server.config.replica_ignore_maxmemory


def _end_shortage(server: Server) -> None:
    set_check(server, CHECK_MEMORY, False)
    server.memory.is_exhausted = False
    server.memory.eviction_ceiling_bytes = NO_LIMIT
    stats = server.stats
    if stats.memory_exceeded_since_us != 0:
        stats.memory_exceeded_us += max(0, int(server.stopwatch.clock.now_us()) - int(stats.memory_exceeded_since_us))
        stats.memory_exceeded_since_us = 0


def _time_limit_us(tenacity: int) -> int:
    """Return for how long one call may evict keys, in microseconds. (Redis: evictionTimeLimitUs.)"""
    if tenacity >= _UNLIMITED:
        return 2**62
    if tenacity <= _LINEAR_STEPS:
        return _STEP_US * tenacity
    return int(_STEP_US * _LINEAR_STEPS * _GROWTH ** (tenacity - _LINEAR_STEPS))
