"""Watches the other end of a replication link: a primary its silent members, and a member its silent primary."""

from functools import partial

from trivet_node.cluster.nodes import NEVER
from trivet_node.server.persistence import full_disk
from trivet_node.server.state import Server
from trivet_node.server.synchronous import bus
from trivet_node.server.synchronous.machine.in_sync_set import State
from trivet_node.server.synchronous.machine.suspicion import Suspicion
from trivet_wire.silence import derived_limit_ms


def probe_silent_members(server: Server) -> None:
    acknowledgements, now_ms = server.held_replies.acknowledgements, server.monotonic_ms
    for name in acknowledgements.awaited:
        progress = acknowledgements.progress[name]
        replica, limit_ms = progress.replica, progress.probe_limit_ms(now_ms)
        if replica is not None and limit_ms != 0 and server.synchronous.voting.derives_limits():
            answered = partial(progress.note_life, now_ms)
            # An announced name would need a lookup, which can fail while the host works.
            server.drivers.host_probes.start(replica.client.host(), replica.listening_port, limit_ms, answered)


def alert_sentinels(server: Server) -> bool:
    """Return whether a heartbeat is overdue. Sentinels ask an idle primary too seldom to notice its silence soon."""
    link, member, voting = server.role.link, server.local_member, server.synchronous.voting
    if link is None or link.client is None or not member.name:
        return False
    is_due = server.monotonic_ms >= member.alert_due_ms(link.contact_ms())
    if is_due:
        member.note_alert(server.monotonic_ms)
        if voting.derives_limits():
            voting.alert()
    if member.is_primary_in_use():
        server.drivers.cron.tick_by(member.alert_due_ms(link.contact_ms()))
    return is_due


def alert_nodes(server: Server) -> bool:
    """Do the same if the voters are nodes. Return whether they must get an alert now."""
    machine, now_ms = server.synchronous, server.monotonic_ms
    record = machine.in_sync.configuration
    if record is None or not _misses_primary(server):
        machine.suspect(None)
        return False
    if machine.suspicion is None or machine.suspicion.record != record:
        machine.suspect(Suspicion(record, now_ms))
    suspicion = machine.suspicion
    assert suspicion is not None and server.cluster is not None
    is_due = now_ms >= suspicion.due_ms
    if is_due:
        suspicion.note_alert(now_ms)
        machine.voting.alert()
        primary, limit_ms = server.cluster.state.primary_of(server.cluster.state.myself), _derived_limit_ms(server)
        if primary is not None and primary.host and suspicion.needs_probe(limit_ms, now_ms):
            server.drivers.host_probes.start(primary.host, primary.port, limit_ms, partial(suspicion.note_host, now_ms))
    server.drivers.cron.tick_by(suspicion.due_ms)
    return is_due


def has_primary_failed(server: Server, now_ms: int) -> bool:
    """Return whether the nodes that vote have confirmed this member's suspicion, so that it must take over."""
    suspicion, link, (down_after_ms, _) = server.synchronous.suspicion, server.role.link, bus.limits(server)
    if suspicion is None or link is None or not _misses_primary(server):
        return False
    # When a whole cluster starts, some primaries are a little later than their replicas.
    may_be_starting = not link.has_had_stream() and suspicion.lasts_ms(now_ms) < down_after_ms
    # A node that has only its files cannot know whether they are an older copy: the watermark lacks the last writes.
    may_be_outdated = not link.has_had_stream() and server.synchronous.voting.best_offer() > offered_offset(server) >= 0
    may_take_over = not (may_be_starting or may_be_outdated or full_disk.disk_error(server))
    return may_take_over and suspicion.has_failed(_derived_limit_ms(server), down_after_ms, now_ms)


def offered_offset(server: Server) -> int:
    """Return the offset of this member's data if it would take over from a primary that has failed; otherwise -1."""
    machine = server.synchronous
    is_waiting = machine.suspicion is not None and server.role.is_replica
    is_ready = is_waiting and machine.in_sync.is_member() and not full_disk.disk_error(server)
    return server.replication.history.offset if is_ready else -1


def _misses_primary(server: Server) -> bool:
    """Return whether a question of the primary is overdue, and this node could take over."""
    machine, member, link, config = server.synchronous, server.local_member, server.role.link, server.config
    if link is None or machine.in_sync.state is not State.FOLLOWS or server.shutdown.is_waiting():
        return False
    if config.cluster_replica_no_failover or config.replica_priority == 0 or not machine.may_be_member():
        return False
    if link.client is None:
        return True
    due_ms = member.question_due_ms(link.contact_ms())
    if member.is_primary_in_use() and server.monotonic_ms < due_ms:
        server.drivers.cron.tick_by(due_ms)
    return server.monotonic_ms >= due_ms


def _derived_limit_ms(server: Server) -> int:
    assert server.cluster is not None
    primary = server.cluster.state.primary_of(server.cluster.state.myself)
    down_after_ms, derives_limits = bus.limits(server)
    if primary is None or primary.answered_ping_ms == NEVER or not derives_limits:
        return down_after_ms
    return min(down_after_ms, derived_limit_ms(max(0, primary.pong_received_ms - primary.answered_ping_ms)))
