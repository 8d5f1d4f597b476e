"""Outside a cluster, a restarted primary takes newer data from its replicas before it serves clients.

A primary can load older data than it has sent to its replicas: an old snapshot, an append-only file whose end was not
on disk, or a copy that someone has put back. In Redis, the replicas then delete their newer data to follow it. Here:

    begin()              the old data is loaded: clients wait a moment, until the replicas have connected again
    take_newer_data()    a replica asks to continue at a later point of the history, so this node copies its data
    take_late_data()     the same after the wait, if this node has had no write since its start
    tick()               this node has the newer data and serves them. If the copy takes long, it asks for a failover
    step_down()          the sentinels' leader has a replica that can take over
    refused()            the replica does not send its data: it is a redis-server, or its data have another origin

A primary that has cut off damage of its files knows that it lacks writes, so its wait for a replica has no limit.

The copy uses the link of a replica, but this node still reports the role of a primary, like one that loads its files.
Otherwise sentinels would promote a replica, and this node would be a second primary at the end of its copy.

A primary that has lost all its files looks new, so it serves at once. Only others know better:

    note_empty_start()   this node has loaded nothing, or only what it has served since such a start
    expect_replicas()    a sentinel knows a replica with data: clients wait for it as after begin()
    mention_own_data()   a replica says in its handshake that its keys have come from this address
    save_only_copy()     this node takes them as above. If it has served other data for long, the replica keeps them

The data of an earlier primary are better than none. This node takes them too, until a replica brings its own.
"""

import contextlib
from typing import Final

from trivet_node.clients.client import Client
from trivet_node.clients.pause import BY_RECOVERY, DATA, NO_END_MS
from trivet_node.cluster import confirmation
from trivet_node.command import CommandError
from trivet_node.persistence.aux_fields import HistoryPoint
from trivet_node.replication.handshake import EARLIER_DATA, KEEP_DATA, KEEPS_DATA, OWN_DATA, TAKES_NEWER_DATA, Handshake
from trivet_node.replication.primary_link import CONNECTED, TRANSFER, PrimaryLinkState
from trivet_node.replication.recovery import INACTIVE, TAKES_DATA, WAITS_FOR_REPLICAS, EmptyStart, Offer, Recovery
from trivet_node.replication.replicas import Replica
from trivet_node.replication.role import Cause
from trivet_node.server import cluster
from trivet_node.server.connections import pause
from trivet_node.server.failover import promotion, roles
from trivet_node.server.persistence import aof
from trivet_node.server.replication.sentinels import report_change, report_handover
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_wire.promotion import STEPPED_DOWN
from trivet_wire.units import MS_PER_S

# How long a replica may be out of reach in an attempt. If it asks again, a partition may have ended, or be one-way.
_PATIENCE_MS: Final = 5000
_COPY_ATTEMPTS_MAX: Final = 2
_TICK_MAX_MS: Final = 300
# For so long after an empty start, this node gives up its own writes for the data of a replica.
_EMPTY_START_MS: Final = 10_000
# Clients wait during each attempt, and a replica that refuses this node's credentials would cause them without end.
_EMPTY_START_ATTEMPTS_MAX: Final = 3
_OWN_IDS_MAX: Final = 8


def begin(server: Server, torn_point: HistoryPoint | None = None) -> None:
    """Let clients wait until the replicas have connected again. Do nothing on a replica and in a cluster.

    `torn_point` is the last known point of data that has further writes. This node was still a replica at that point.
    """
    wait_ms = server.config.replica_recovery_wait
    if server.replication.is_damaged and server.role.is_primary:
        server.log.warning(
            "This primary has cut off damage of its append-only file, and serves only when a replica has brought the "
            f"rest. If none can, stop it, and accept the loss with `trivet aof --repair {server.config.appenddirname}`"
        )
    # No replica continues data that have diverged.
    if wait_ms == 0 or server.cluster is not None or server.role.is_replica or server.replication.divergence:
        return
    recovery = Recovery()
    recovery.state = WAITS_FOR_REPLICAS
    if torn_point is not None:
        recovery.torn_id, recovery.torn_offset = torn_point.replication_id, torn_point.offset
    recovery.counted_at_ms = server.monotonic_ms
    recovery.awaits_copy = server.replication.is_damaged
    server.replication.recovery = recovery
    server.log.notice(f"Waiting {wait_ms} ms for replicas, which may have newer data than this primary has loaded")
    pause.pause(server, BY_RECOVERY, DATA, NO_END_MS)


def note_empty_start(server: Server, is_continued: bool) -> None:
    """Call this if the files name no point of a history. `is_continued`: they come from an earlier empty start."""
    if server.role.is_replica or server.config.replica_recovery_wait == 0:
        return
    if server.keyspace.size() == 0:
        server.replication.empty_start = EmptyStart(server.stopwatch.clock.monotonic_ms() + _EMPTY_START_MS)
    elif is_continued and server.cluster is None:
        # The earlier process may have served these keys for long, so this one does not give them up.
        server.replication.empty_start = EmptyStart(None)


def expect_replicas(server: Server) -> None:
    """Let clients wait if this primary has just started empty. A sentinel usually connects sooner than a replica."""
    start = server.replication.empty_start
    is_new = start is not None and start.attempts == 0 and _is_young(server, start)
    if is_new and not is_under_way(server) and not _is_known_by_id(server):
        begin(server)


def mention_own_data(server: Server, handshake: Handshake) -> None:
    """Tell the primary in the handshake whose data this replica has."""
    link = server.role.link
    if link is None or _is_known_by_id(server) or server.replication.divergence or _is_empty(server):
        return
    if server.replication.source == link.name():
        history = server.replication.history
        earlier = [name for name, _ in history.earlier_ids()[-_OWN_IDS_MAX:]]
        handshake.add_capability(OWN_DATA + b",".join([history.id, *earlier]))
        if link.keeps_only_copy:
            handshake.add_capability(KEEPS_DATA)
    elif server.role.cause is Cause.REPLICAOF and not server.replication.is_given_up:
        handshake.add_capability(EARLIER_DATA)


def save_only_copy(server: Server, replica: Replica, offer: Offer) -> None:
    """Raise CommandError if the replica has data that this primary had before it started empty."""
    take_late_data(server, replica, offer)
    history, start = server.replication.history, server.replication.empty_start
    has_substitute = start is not None and start.has_substitute
    is_follower = not has_substitute and any(history.can_continue(name, offer.next_offset) for name in replica.own_ids)
    if _is_known_by_id(server) or is_follower:
        return
    if start is not None and offer.name() not in start.served and server.config.replica_recovery_wait != 0:
        if replica.own_ids:
            is_wanted = _may_give_up_data(server, start, offer)
        else:
            is_wanted = replica.has_earlier_data and start.attempts == 0 and _is_young(server, start)
        if offer.port != 0 and server.role.is_primary and is_wanted:
            start.attempts += 1
            if has_substitute:
                start.dirty_after_copy = -1
            start.has_substitute = not replica.own_ids
            server.log.warning(f"This primary has started without data, and replica {offer.name()} has its former data")
            # As with torn data, only a full synchronization helps.
            begin(server, HistoryPoint(offer.replication_id, 0, 0))
            _take(server, server.replication.recovery, offer)
            raise CommandError(TAKES_NEWER_DATA)
        if replica.own_ids and promotion.keeps_files(server) and not start.has_own_data():
            _refuse(server, offer)
    # This node may have restarted since it has first given that answer.
    if replica.keeps_data and not any(history.can_continue(name, 0) for name in replica.own_ids):
        _refuse(server, offer)


def _refuse(server: Server, offer: Offer) -> None:
    """Let a replica keep its data. INFO names it, because tools find only connected replicas otherwise."""
    server.replication.waiting_replica = (offer, server.monotonic_ms)
    raise CommandError(KEEP_DATA)


def _may_give_up_data(server: Server, start: EmptyStart, offer: Offer) -> bool:
    """After a copy, only a later point of the same history replaces it, and only as long as nothing was written."""
    if start.attempts >= _EMPTY_START_ATTEMPTS_MAX:
        return False
    if start.has_own_data():
        history = server.replication.history
        is_later = offer.replication_id == history.previous_id and offer.next_offset > history.previous_end
        return is_later and start.dirty_after_copy == int(server.keyspace.dirty)
    return _is_young(server, start) or _is_empty(server)


def _is_known_by_id(server: Server) -> bool:
    """A cluster knows an emptied primary by its ID, and an in-sync set by its data ID."""
    return server.cluster is not None or len(server.synchronous.in_sync.members()) != 0


def _is_empty(server: Server) -> bool:
    return server.keyspace.size() == 0 and not server.search.catalog.has_indexes()


def _is_young(server: Server, start: EmptyStart) -> bool:
    return start.young_until_ms is not None and server.stopwatch.clock.monotonic_ms() < start.young_until_ms


def keep_only_copy(server: Server) -> None:
    """Note that the primary has answered KEEP_DATA."""
    link = server.role.link
    if link is not None and not link.keeps_only_copy and not server.replication.is_given_up:
        link.keeps_only_copy = True
        server.log.warning(str(promotion.wait(server)))


def may_keep_torn_point(server: Server) -> bool:
    """Others need the offset of torn data to find the newest. A primary outside a cluster finds those itself."""
    return (server.role.is_replica or server.cluster is not None) and server.config.replication_mode != "sync"


def resume_point(server: Server) -> tuple[bytes, int]:
    """Return the ID and the offset for PSYNC. Torn data needs a full synchronization: no backlog has offset 0."""
    torn_id = server.replication.recovery.torn_id
    return (torn_id, 0) if torn_id else server.replication.resume_point()


def is_under_way(server: Server) -> bool:
    return server.replication.recovery.state != INACTIVE


def is_copying(server: Server) -> bool:
    """Return whether this node takes the newer data of a replica. It may have stepped down meanwhile."""
    recovery, link = server.replication.recovery, server.role.link
    return recovery.state == TAKES_DATA and link is not None and link.name() == recovery.source.name()


def take_newer_data(server: Server, offer: Offer, is_torn: bool) -> bool:
    """Start to take the data of a replica that has sent PSYNC, if they are newer. Return whether it must wait.

    Torn data waits until all replicas can have asked, because a replica with newer data could not continue it.
    """
    recovery = server.replication.recovery
    if server.role.is_recovering():
        # The sentinels may choose this replica, and it may have more than the one that this node copies.
        if offer.port != 0:
            recovery.offers[offer.name()] = offer
        return True
    # After an empty start, there is no history to continue, and save_only_copy() decides.
    is_waiting = recovery.state == WAITS_FOR_REPLICAS and server.role.is_primary
    if not is_waiting or offer.port == 0 or server.replication.is_empty_since_start():
        return False
    recovery.offers.pop(offer.name(), None)
    if not _is_newer(server, offer):
        history = server.replication.history
        if offer.next_offset >= history.previous_end and history.can_continue(offer.replication_id, offer.next_offset):
            recovery.awaits_copy = False
        return False
    recovery.offers[offer.name()] = offer
    if not is_torn:
        _take(server, recovery, offer)
    return not is_torn


def take_late_data(server: Server, replica: Replica, offer: Offer) -> None:
    """Begin the recovery again for a replica that has missed it, if that costs no write. Raises CommandError then.

    Each replica gets one attempt, because clients wait during it. In a cluster, the confirmation hands over to it.
    """
    replication = server.replication
    history, loaded = replication.history, replication.loaded_point
    if loaded is None or not history.is_loaded or history.last_write > loaded.offset or replication.has_loaded_backup:
        return
    if offer.next_offset <= loaded.offset + 1 or history.can_continue(offer.replication_id, offer.next_offset):
        return
    in_sync = server.synchronous.in_sync
    if in_sync.members() or in_sync.proposal or server.config.replica_recovery_wait == 0 or offer.port == 0:
        return
    if server.role.is_replica or is_under_way(server) or offer.name() in replication.late_replicas:
        return
    replication.late_replicas.add(offer.name())
    shared_ids = [name for name, end in history.earlier_ids() if end == loaded.offset + 1 and name in replica.own_ids]
    if shared_ids:
        # PINGs may have lengthened the stream, so only a full synchronization helps, as with torn data.
        begin(server, HistoryPoint(shared_ids[0], loaded.offset, 0))
        _take(server, replication.recovery, offer)
        raise CommandError(TAKES_NEWER_DATA)
    if server.cluster is not None and not server.cluster.state.must_keep_replicas():
        confirmation.require_confirmation(server.cluster.state)
        cluster.commit(server)


def _is_newer(server: Server, offer: Offer) -> bool:
    """The replica alone knows whether its data descend from those of this node. If not, it refuses."""
    history, recovery = server.replication.history, server.replication.recovery
    end = recovery.torn_offset + 1 if recovery.torn_id else history.previous_end
    if recovery.attempts.get(offer.name(), 0) >= _COPY_ATTEMPTS_MAX or offer.next_offset <= end:
        return False
    return not history.can_continue(offer.replication_id, offer.next_offset)


def _take_best_offer(server: Server, recovery: Recovery) -> bool:
    """Start to take the newest of the data that has waited. Return False if there is none."""
    offers = [offer for offer in recovery.offers.values() if _is_newer(server, offer)]
    if offers:
        _take(server, recovery, max(offers, key=lambda offer: offer.next_offset))
    return len(offers) != 0


def _take(server: Server, recovery: Recovery, offer: Offer) -> None:
    history = server.replication.history
    _count_time(server, recovery)
    recovery.state, recovery.source, recovery.unreached_ms = TAKES_DATA, offer, 0
    recovery.offers[offer.name()] = offer
    server.log.warning(
        f"Replica {offer.name()} is at offset {offer.next_offset - 1}, but this primary has loaded data of offset "
        f"{history.offset}. Taking the newer data before clients are served"
    )
    if not recovery.torn_id:
        # Nothing was written since the start, so the data is still at this point of the old history.
        history.undo_branch(offer.replication_id)
    roles.become_replica(server, offer.host, offer.port, Cause.RECOVERY)


def tick(server: Server) -> None:
    """End the copy when this node has the newer data. Serve clients when the wait is over."""
    recovery = server.replication.recovery
    if recovery.state == INACTIVE:
        _forget_damage(server)
        return
    _count_time(server, recovery)
    link = server.role.link
    has_waited = recovery.waited_ms >= server.config.replica_recovery_wait
    if link is not None and is_copying(server) and not _is_over(server, recovery, link):
        if has_waited and server.role.is_recovering():
            report_handover(server)
    elif server.role.is_recovering():
        _wait_again(server, recovery)
    elif server.role.is_replica:
        end(server)
    elif has_waited and not _take_best_offer(server, recovery):
        if recovery.awaits_copy:
            recovery.attempts.clear()
        else:
            end(server)


def _forget_damage(server: Server) -> None:
    """Let the next start serve the files, if this node no longer waits as a damaged primary."""
    if not server.replication.is_damaged or server.checks & CHECK_LOADING != 0:
        return
    if server.cluster is None or not server.cluster.state.must_keep_replicas():
        aof.flush_and_sync(server)
        with contextlib.suppress(OSError):
            server.drivers.aof.forget_damage()
            server.replication.is_damaged = False


def note_keepalive(server: Server) -> None:
    """Note that the source of a copy works. Its snapshot can wait for long, for example behind that of a backup."""
    server.replication.recovery.unreached_ms = 0


def step_down(server: Server, client: Client, target: str) -> None:
    """Answer FAILOVER during a copy. Always raises CommandError, because this node cannot promote the target itself.

    The copy would replace its data anyway, so any replica with the newest data may take over. The copy goes on, and
    clients wait until the sentinel disconnects them, because they would read old data.
    """
    offers, source = server.replication.recovery.offers, server.replication.recovery.source
    newest_offset = max(offer.next_offset for offer in [source, *offers.values()])
    if not client.is_sentinel() or target not in offers or offers[target].next_offset < newest_offset:
        raise CommandError(b"ERR This master copies newer data. Only sentinels can promote a replica that has them.")
    server.log.warning(f"The sentinels replace this primary by replica {target}, so that no client waits for the copy")
    server.replication.has_newer_replica = True
    roles.keep_primary(server, Cause.REPLICAOF)
    report_change(server)
    raise CommandError(STEPPED_DOWN.encode())


def refused(server: Server) -> None:
    """Continue with the old data, because the replica has refused PSYNC. Do nothing without a recovery."""
    recovery = server.replication.recovery
    if server.role.is_recovering():
        server.replication.late_replicas.add(recovery.source.name())
        _note_failure(server, recovery, "it does not send them", _COPY_ATTEMPTS_MAX)
        _wait_again(server, recovery)


def _wait_again(server: Server, recovery: Recovery) -> None:
    """End an attempt to copy. The other replicas were refused meanwhile, and may have more."""
    recovery.state, recovery.waited_ms = WAITS_FOR_REPLICAS, 0
    del recovery.offers[recovery.source.name()]
    roles.become_primary(server, Cause.RECOVERY)


def _count_time(server: Server, recovery: Recovery) -> None:
    """A stall counts as one slow tick at most, because no replica could connect in it."""
    now_ms = server.monotonic_ms
    gap_ms, recovery.counted_at_ms = now_ms - recovery.counted_at_ms, now_ms
    passed_ms = min(gap_ms, max(_TICK_MAX_MS, MS_PER_S // server.config.hz))
    recovery.waited_ms += passed_ms
    recovery.unreached_ms += passed_ms


def _is_over(server: Server, recovery: Recovery, link: PrimaryLinkState) -> bool:
    """Return whether this node has the newer data, or gives up."""
    name = recovery.source.name()
    # The latest offer counts, because the replica can have restarted with older data.
    offset = recovery.offers[name].next_offset - 1
    if link.state == CONNECTED and server.replication.applied_offset() >= offset:
        server.log.warning(f"Taken the newer data of replica {name}, up to offset {offset}")
        recovery.torn_id, recovery.awaits_copy = b"", False
        return True
    if link.state >= TRANSFER:
        recovery.unreached_ms = 0
    elif recovery.unreached_ms >= _PATIENCE_MS:
        _note_failure(server, recovery, f"it cannot be reached for {_PATIENCE_MS} ms", 1)
        return True
    return False


def _note_failure(server: Server, recovery: Recovery, reason: str, used_attempts: int) -> None:
    name = recovery.source.name()
    server.log.warning(f"Continuing without the data of replica {name}: {reason}")
    recovery.attempts[name] = recovery.attempts.get(name, 0) + used_attempts


def end(server: Server) -> None:
    """Serve clients in the present role. Do nothing without a recovery."""
    if is_under_way(server):
        server.replication.recovery = Recovery()
        pause.unpause(server, BY_RECOVERY)
