"""The only writer of Server.checks, and of what else follows from the role, the settings, pauses and the replicas.

Most checks are a function of the server's state: _derived_checks(). Each input has one owner, such as Role, Pauses or
AofMachine, whose methods report a change to Server.changes. So the derived state is current when they return, and a
command that changes no input pays nothing. The number of good replicas also depends on time: replication/cron.py
reports that. Three checks have no other state: they are set with set_check().
"""

from typing import Final

from mypy_extensions import i64

from trivet_node.clients.pause import NOTHING
from trivet_node.keyspace.keyspace import EXPIRE_DELETES, EXPIRE_HIDES, EXPIRE_WAITS
from trivet_node.persistence.aof import ALWAYS, OFF, ON
from trivet_node.replication.primary_link import CONNECTED
from trivet_node.server.state import (
    CHECK_AOF,
    CHECK_BUSY,
    CHECK_CLUSTER,
    CHECK_DISK,
    CHECK_GOOD_REPLICAS,
    CHECK_LOADING,
    CHECK_MEMORY,
    CHECK_METRICS,
    CHECK_MONITORED,
    CHECK_PAUSED,
    CHECK_READ_ONLY,
    CHECK_SLOTS_HELD,
    CHECK_STALE,
    CHECK_SUSPENDED,
    CHECK_USERS,
    Server,
)

_NOT_DERIVED: Final = CHECK_LOADING | CHECK_BUSY | CHECK_MEMORY


def has_failed_disk(server: Server) -> bool:
    """Return whether this node would refuse writes as a primary, because it cannot write its files."""
    return server.checks & (CHECK_DISK | CHECK_AOF) != 0


def set_check(server: Server, check: i64, is_on: bool) -> None:
    """Set or clear CHECK_LOADING, CHECK_BUSY or CHECK_MEMORY."""
    assert check & ~_NOT_DERIVED == 0
    server.checks = server.checks | check if is_on else server.checks & ~check


def follow_changes(server: Server) -> None:
    """Keep the derived state of a new server current from now on."""
    server.changes.listener = lambda: _derive(server)
    _derive(server)


def _derive(server: Server) -> None:
    """Update which checks commands must pass, whether commands are propagated, and how keys expire."""
    server.checks = server.checks & _NOT_DERIVED | _derived_checks(server)
    if server.first_replicas_until_ms != 0 and _has_first_replicas(server):
        server.first_replicas_until_ms = 0
    has_receivers = _has_receivers(server)
    server.propagation.set_needed(has_receivers)
    server.keyspace.report_expired = has_receivers
    update_expire_mode(server)
    _replicate_expiry(server)
    # Reads from a replica can show unacknowledged writes anyway.
    takes_writes = server.role.is_primary or not server.config.replica_read_only
    server.held_replies.wait_for_disk(takes_writes and server.aof.state == ON and server.config.appendfsync == ALWAYS)
    server.aof.history.may_have_new_state = True


def _replicate_expiry(server: Server) -> None:
    """With synchronous replication, make expiry a write like any other: a successor may have another time."""
    server.keyspace.replicates_expiry = server.held_replies.is_on


def _has_receivers(server: Server) -> bool:
    has_stream = server.role.is_primary and (server.replication.backlog is not None or len(server.slot_exports) != 0)
    return has_stream or server.aof.state != OFF


def end_frozen_view(server: Server) -> None:
    """Let commands see what the node has learned during the last one. Call this when no command runs."""
    server.frozen_view = None
    update_expire_mode(server)


def update_expire_mode(server: Server) -> None:
    """Decide whether expired keys are deleted or only hidden. Call this also after each step of the cluster."""
    if server.keyspace.expire_mode == EXPIRE_WAITS:
        # The primary's stream or a file is being applied.
        return
    # A replica deletes an expired key only when its primary does. A pause must not change any data.
    is_paused = server.checks & (CHECK_PAUSED | CHECK_SUSPENDED) != 0
    keeps_expired = server.role.is_replica or is_paused or server.must_keep_offset()
    server.keyspace.expire_mode = EXPIRE_HIDES if keeps_expired else EXPIRE_DELETES


def check_invariants(server: Server) -> None:
    # The lag of replicas grows with time. That check follows a little later.
    differences = (server.checks ^ _derived_checks(server)) & ~(_NOT_DERIVED | CHECK_GOOD_REPLICAS)
    assert differences == 0, f"a change of the checks {differences} was not reported"
    assert server.keyspace.report_expired == _has_receivers(server), "a change of the receivers was not reported"
    assert server.call_depth > 0 or not server.propagation.has_substitute(), "the next write would not be propagated"


def _derived_checks(server: Server) -> i64:
    config = server.config
    replication = server.replication
    link = replication.primary_link
    held = server.held_replies
    # A restarted primary that takes newer data from a replica lets its clients wait, and refuses nothing.
    is_replica = server.role.is_replica and not server.role.is_recovering()
    is_stale = is_replica and link is not None and link.state != CONNECTED
    has_failed_save = not server.snapshots.last_succeeded and len(config.save) != 0
    return (
        _bit(CHECK_CLUSTER, server.cluster is not None)
        | _bit(CHECK_READ_ONLY, is_replica and config.replica_read_only)
        | _bit(CHECK_STALE, is_stale and not config.replica_serve_stale_data)
        | _bit(CHECK_USERS, is_replica and bool(server.shared_users.is_behind))
        | _bit(CHECK_GOOD_REPLICAS, server.role.is_primary and _lacks_good_replicas(server))
        | _bit(CHECK_DISK, has_failed_save and config.stop_writes_on_bgsave_error)
        | _bit(CHECK_AOF, server.aof.refusal() != "")
        | _bit(CHECK_METRICS, server.monitoring.measures_commands())
        | _bit(CHECK_MONITORED, len(server.monitoring.monitors) != 0 or server.monitoring.witness is not None)
        | _bit(CHECK_PAUSED, server.pauses.kind != NOTHING)
        | _bit(CHECK_SLOTS_HELD, len(server.pauses.held_slots) != 0)
        | _bit(CHECK_SUSPENDED, held.is_on and (held.is_stalled or not held.is_serving))
    )


def count_good_replicas(server: Server) -> int:
    """Return the number of replicas that are online and lag at most min-replicas-max-lag seconds.

    With synchronous replication, return the number of the other members.
    """
    if server.synchronous.in_sync.members():
        return len(server.synchronous.in_sync.members()) - 1
    return server.replication.replicas.count_good(server.config.min_replicas_max_lag, server.monotonic_ms)


def _lacks_good_replicas(server: Server) -> bool:
    config = server.config
    if config.min_replicas_to_write == 0 or config.min_replicas_max_lag == 0:
        return False
    return count_good_replicas(server) < config.min_replicas_to_write


def _has_first_replicas(server: Server) -> bool:
    """Return whether a new primary serves with enough replicas. Its in-sync set may still name nodes that are gone."""
    config = server.config
    connected = server.replication.replicas.count_good(config.min_replicas_max_lag, server.monotonic_ms)
    is_serving = server.checks & (CHECK_GOOD_REPLICAS | CHECK_PAUSED | CHECK_SUSPENDED) == 0
    return is_serving and connected >= config.min_replicas_to_write


def _bit(check: i64, is_on: bool) -> i64:
    return check if is_on else 0
