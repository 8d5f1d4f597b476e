"""Everything that happens because time passes: expiry, lazy freeing, timeouts, snapshots, replication.

The shell calls Engine.tick() about ten times a second, and again at once while work is left. (Redis: serverCron.)
"""

from typing import Final

from mypy_extensions import i64

from trivet_node.keyspace.expiry import cycle_keys, expire_cycle
from trivet_node.keyspace.memory import NO_LIMIT, SLACK_BYTES
from trivet_node.metrics import latency
from trivet_node.server import shutdown
from trivet_node.server.cluster import continue_slot_migrations
from trivet_node.server.connections import first_replicas, pause
from trivet_node.server.execution import receipts, tracking
from trivet_node.server.execution.blocking import redirect_blocked_clients, serve_due_keys, serve_ready_keys
from trivet_node.server.execution.execute import propagate_expired
from trivet_node.server.failover import handover
from trivet_node.server.memory import eviction
from trivet_node.server.memory.client_eviction import evict_clients
from trivet_node.server.persistence import aof
from trivet_node.server.persistence.snapshots import save_if_due
from trivet_node.server.replication import cron as replication_cron
from trivet_node.server.scripting import sharing
from trivet_node.server.search import waiting as search
from trivet_node.server.state import CHECK_PAUSED, Server
from trivet_node.server.synchronous import driver as synchronous
from trivet_node.server.users import driver as shared_users

# For how long one tick frees deleted values, and how many values and elements it frees between two looks at the clock.
# The last values of a database leave many arenas empty. Returning each of these to the system takes 0.1 ms.
_FREE_US: Final = 1000
_FREED_EACH_STEP: Final = 100


def tick(server: Server, now_ms: int) -> bool:
    """Do all work that is due at `now_ms`. Return whether work is left: then the next tick should follow at once."""
    keyspace = server.keyspace
    server.set_time(now_ms)
    if server.debug.cron_paused:
        server.blocking.tick(server.monotonic_ms)
        return False
    if server.checks & CHECK_PAUSED != 0:
        pause.end_due_pauses(server)
    more = _expire_keys(server)
    if _free_values(server):
        more = True
    elif keyspace.lazyfree.memory_is_due(keyspace.size):
        if not keyspace.lazyfree.returns_memory:
            server.stopwatch.slow_log.renew()
        keyspace.lazyfree.returns_memory = server.drivers.process.release_some_memory()
        more = more or keyspace.lazyfree.returns_memory
    if keyspace.expired:
        propagate_expired(server)
    if server.search.catalog.generation != 0:
        more = search.tick(server) or more
    if keyspace.ready:
        serve_ready_keys(server)
    continue_slot_migrations(server)
    redirect_blocked_clients(server)
    serve_due_keys(server)
    server.blocking.tick(server.monotonic_ms)
    if server.tracking.clients != 0:
        tracking.enforce_table_limit(server)
    save_if_due(server)
    aof.tick(server)
    if server.config.maxmemory_clients != 0:
        evict_clients(server)
    more = eviction.tick(server) or more
    more = receipts.tick(server) or more
    sharing.tick(server)
    server.stats.sample(server.monotonic_ms)
    replication_cron.tick(server)
    synchronous.tick(server)
    shared_users.tick(server)
    if first_replicas.tick(server):
        pause.release_clients(server)
    handover.leave_failed_disk(server)
    shutdown.tick(server)
    return more


def _expire_keys(server: Server) -> bool:
    """Delete some expired keys. Return whether the cycle reached its limit: then more may be left."""
    clock = server.stopwatch.clock
    begin_us = clock.now_us()
    more = _run_expiry_cycles(server)
    duration_us: i64 = max(0, int(clock.now_us()) - int(begin_us))
    server.stats.expire_cycle_us += duration_us
    if more:
        server.stats.expire_cycles_timed_out += 1
    server.stopwatch.record_event(latency.EXPIRE_CYCLE, duration_us)
    return more


def _run_expiry_cycles(server: Server) -> bool:
    """Run one cycle. If the data have grown while expiry was behind, also expire as much as the writes have added."""
    keyspace, memory = server.keyspace, server.memory
    budget = cycle_keys(server.config.active_expire_effort)
    # One large write must not cause millions of deletions at once.
    enough = keyspace.expired_total + keyspace.expired_fields_total + 2 * (keyspace.dirty - memory.expiry_dirty)
    more = expire_cycle(keyspace, budget)
    while (
        more
        and keyspace.memory.data_bytes > memory.expiry_ceiling_bytes
        and keyspace.expired_total + keyspace.expired_fields_total < enough
    ):
        propagate_expired(server)
        server.stay_alive()
        more = expire_cycle(keyspace, budget)
    memory.expiry_dirty = keyspace.dirty
    if more:
        memory.expiry_ceiling_bytes = min(memory.expiry_ceiling_bytes, keyspace.memory.data_bytes + SLACK_BYTES)
    else:
        memory.expiry_ceiling_bytes = NO_LIMIT
    return more


def _free_values(server: Server) -> bool:
    """Free deleted values for about a millisecond. Return whether more are left."""
    keyspace = server.keyspace
    clock = server.stopwatch.clock
    until_us = clock.now_us() + _FREE_US
    while keyspace.lazyfree.free_some(_FREED_EACH_STEP):
        if clock.now_us() >= until_us:
            # Otherwise hundreds of megabytes would become free at the end, in one long step.
            server.drivers.process.empty_free_lists()
            return True
    return False
