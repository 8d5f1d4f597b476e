"""The server as a member of its cluster: connects the cluster machine to data, roles and subscribers.

    join()                        cluster mode starts, after the shell has read nodes.conf
    handle_event()                the shell reports an event of the cluster bus
    report_link()                 the link to the primary is up
    check_absence()               the shell is about to run commands
    continue_slot_migrations()    time passes
    finish_loading()              the data is loaded
    carry_out_deferred()          no command runs any more: carry out the effects that had to wait
    commit()                      a CLUSTER subcommand has changed the machine's state
    apply_settings()              settings have changed

The machine returns effects. This module carries out those on data, roles and subscribers, in their order. They wait
while a command runs or a snapshot is loaded. The host carries out the others at once: files, links and messages.
"""

from collections.abc import Callable
from random import Random
from typing import Final

from trivet_node.clients.client import SUBSCRIBED
from trivet_node.clients.pause import BY_CLUSTER, NO_END_MS, WRITES
from trivet_node.cluster import confirmation, invariants, manual_failover, search_transport
from trivet_node.cluster.administration import apply_options
from trivet_node.cluster.claims.ownership import outdated_slots
from trivet_node.cluster.config_file import decode_config
from trivet_node.cluster.effects import (
    BecomePrimary,
    BecomeReplica,
    DeleteAllKeys,
    DeleteSlotKeys,
    DeliverToShardSubscribers,
    DeliverToSubscribers,
    Effect,
    Event,
    LeaveSlots,
    Log,
    PauseWrites,
    Reach,
    RequestPromotion,
    ResetTimer,
    ServerEffect,
    Tick,
)
from trivet_node.cluster.endpoint import EXTERNAL_ENDPOINT, PLAIN_PORT, TLS_PORT
from trivet_node.cluster.machine import ClusterMachine
from trivet_node.cluster.nodes import NEVER, NO_FAILOVER, new_id, same_shard
from trivet_node.cluster.options import IN_SYNC, NO_FILES, ClusterOptions
from trivet_node.cluster.sending import announce
from trivet_node.cluster.slot_export import GRANTED
from trivet_node.cluster.slots import ALL_SLOTS, slot_flags, slot_ranges, slots_in
from trivet_node.cluster.state import ANNOUNCE, SAVE_DURABLY, ClusterState, new_state
from trivet_node.config.settings import Config
from trivet_node.keyspace.databases import flush_all
from trivet_node.keyspace.slot_migration import break_watches, drop_slots
from trivet_node.replication.history import NO_ID
from trivet_node.replication.primary_link import CONNECTED
from trivet_node.replication.role import Cause
from trivet_node.server.checks import has_failed_disk, update_expire_mode
from trivet_node.server.connections import pause
from trivet_node.server.connections.pubsub import close_shard_channel, deliver, deliver_to_shard
from trivet_node.server.failover import promotion, roles
from trivet_node.server.monitoring import metrics
from trivet_node.server.persistence import aof_history
from trivet_node.server.propagation import propagate
from trivet_node.server.replication import replaced_data
from trivet_node.server.slot_migration import claims, exports, fencing, imports
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_node.server.synchronous.machine.held_replies import Publication
from trivet_wire.addresses import BUS_PORT_OFFSET
from trivet_wire.places import HOST_ID, ZONE, published_name
from trivet_wire.pushes import HELLO_CHANNEL
from trivet_wire.replies import encode_command
from trivet_wire.slots import key_slot
from trivet_wire.units import MS_PER_S

# With a shorter timeout, nodes that work would be marked as failing. Redis checks only ten times a second.
_NODE_TIMEOUT_MIN_MS: Final = 200
_LONG_MS: Final = 2**62
# Each message of a replica has these IDs until it is synchronized. A failover or a restart of a primary adds one.
_EARLIER_IDS_MAX: Final = 8


def join(server: Server, config_text: str, lacks_address: Callable[[str], bool] = lambda _: False) -> None:
    """Start cluster mode. `config_text` is the content of nodes.conf, empty without a file. Raises ConfigFileError."""
    options = _present_options(server)
    state = _first_state(options, server.random, config_text)
    if state.myself.host and not options.announce_host and lacks_address(state.myself.host):
        # A new container has another address. The next message shows which one other nodes connect to.
        state.myself.host = ""
    apply_options(state, options)
    # The last process may have ended before the fsync of an epoch that this one announces.
    state.todo |= SAVE_DURABLY
    server.cluster = ClusterMachine(state)
    server.changes.report()
    metrics.apply_settings(server)


def _first_state(options: ClusterOptions, random: Random, config_text: str) -> ClusterState:
    if config_text:
        return decode_config(config_text, options, random)
    state = new_state(options, random, new_id(random), new_id(random))
    state.log("notice", f"No cluster configuration found, I'm {state.myself.id}")
    return state


def options_of(config: Config) -> ClusterOptions:
    """Return the settings of the cluster machine."""
    options = ClusterOptions()
    options.port = config.tls_port if config.tls_cluster else config.port
    options.bus_port = config.cluster_port or options.port + BUS_PORT_OFFSET
    options.node_timeout_ms = max(config.cluster_node_timeout, _NODE_TIMEOUT_MIN_MS)
    if config.cluster_isolation_timeout:
        options.isolation_timeout_ms = max(config.cluster_isolation_timeout, _NODE_TIMEOUT_MIN_MS)
    options.announce_host = config.cluster_announce_ip
    options.announce_port = config.cluster_announce_port
    options.tls_port = config.tls_port
    if config.tls_cluster:
        plain_port = config.port
        if config.cluster_announce_tls_port:
            options.announce_port = config.cluster_announce_tls_port
            plain_port = config.cluster_announce_port
        options.metadata[PLAIN_PORT] = str(plain_port)
    elif config.tls_port and (config.cluster_announce_tls_port or not config.cluster_announce_port):
        # A single announced port is meant for all clients.
        options.metadata[TLS_PORT] = str(config.cluster_announce_tls_port or config.tls_port)
    options.announce_bus_port = config.cluster_announce_bus_port
    options.announce_hostname = config.cluster_announce_hostname
    options.preferred_endpoint = config.cluster_preferred_endpoint_type
    options.external_port = config.external_port
    options.nat_gateway = config.nat_gateway
    if config.external_endpoint:
        options.metadata[EXTERNAL_ENDPOINT] = config.external_endpoint
    if config.host_id:
        options.metadata[HOST_ID] = published_name(config.host_id)
    if config.availability_zone:
        options.metadata[ZONE] = published_name(config.availability_zone)
    options.require_full_coverage = config.cluster_require_full_coverage
    options.allow_reads_when_down = config.cluster_allow_reads_when_down
    options.allow_pubsubshard_when_down = config.cluster_allow_pubsubshard_when_down
    options.allow_replica_migration = config.cluster_allow_replica_migration
    options.migration_barrier = config.cluster_migration_barrier
    options.forget_failed_after_ms = config.cluster_forget_failed_after * MS_PER_S
    options.replica_no_failover = config.cluster_replica_no_failover
    options.replica_validity_factor = config.cluster_replica_validity_factor
    options.replica_ping_period_ms = config.repl_ping_replica_period * MS_PER_S
    return options


def _present_options(server: Server) -> ClusterOptions:
    options = options_of(server.config)
    if server.cluster is not None:
        # The bus goes on listening where it has begun, even if the port from which that was derived changes.
        options.bus_port = server.cluster.state.options.bus_port
    options.replica_no_failover = _stays_replica(server)
    if server.synchronous.in_sync.members():
        options.metadata[IN_SYNC] = "1"
    if not promotion.keeps_files(server):
        options.metadata[NO_FILES] = "1"
    return options


def _stays_replica(server: Server) -> bool:
    return server.config.cluster_replica_no_failover or server.replication.divergence != ""


def apply_settings(server: Server) -> None:
    if server.cluster is not None:
        apply_options(server.cluster.state, _present_options(server))
        # Deferred effects must wait for the end of the transaction. The next step of the machine saves the options.
        if server.call_depth <= 1 or not server.deferred_effects:
            commit(server, waits=False)


def handle_event(server: Server, event: Event, now_ms: int, *, is_busy: bool = False) -> None:
    """Pass an event to the cluster machine and carry out its effects. `now_ms` is the monotonic time.

    `is_busy`: a command still runs. The effects that could disturb it wait for carry_out_deferred().
    """
    machine = server.cluster
    if machine is not None:
        if not is_busy:
            # The clock of the keyspace stands still while a command runs.
            machine.state.unix_offset_ms = int(server.stopwatch.clock.updated_ms(server.keyspace.now_ms)) - now_ms
        _report_replication(server, machine.state)
        _carry_out(server, machine.step(event, now_ms), is_busy)
        _apply_state(server, machine.state)


def report_link(server: Server) -> None:
    """Tell the machine that this replica is synchronized. The link may be lost again before the next event."""
    if server.cluster is not None:
        state = server.cluster.state
        _report_replication(server, state)
        if state.todo & ANNOUNCE != 0:
            # Until the other nodes hear of it, they hide this replica from clients.
            server.drivers.cluster_bus.perform(ResetTimer())


def check_absence(server: Server, now_ms: int) -> bool:
    """Hold writes if this process was stopped or busy for so long that a replica may have replaced it.

    The shell calls this before and after commands run, and at least every 250 ms. `now_ms` is the monotonic time.
    Return whether writes are held because of an absence that has just ended.
    """
    machine = server.cluster
    if machine is None or not machine.was_absent(now_ms):
        return False
    handle_event(server, Tick(), now_ms)
    return holds_writes(server)


def begin_silence(server: Server, now_ms: int) -> None:
    """Hold writes and their replies, because this busy primary stops serving the bus, and may be replaced unawares."""
    if server.cluster is not None:
        confirmation.require_confirmation(server.cluster.state)
        handle_event(server, Tick(), now_ms, is_busy=True)


def hand_over_while_busy(server: Server) -> None:
    """Let a manual failover go on without the running command, if it has waited long enough for its end."""
    machine = server.cluster
    # While slots move, only _pause_writes() can tell the replica who owns them.
    if machine is not None and manual_failover.is_pause_overdue(machine.state) and not server.slot_exports:
        server.log.warning("The manual failover goes on without the writes that this busy node has not acknowledged")
        _report_replication(server, machine.state)
        machine.writes_paused()
        _carry_out(server, machine.take_effects(), True)


def may_be_replaced(server: Server) -> bool:
    """Return whether a replica may take over, or has done so, without the writes of the work that has just ended."""
    if server.cluster is None:
        return False
    state = server.cluster.state
    is_in_doubt = state.manual_failover.has_paused or state.unconfirmed_since_ms != NEVER
    return lost_slots(server) or (is_in_doubt and holds_writes(server))


def continue_slot_migrations(server: Server) -> None:
    """Do what is due for the slot migrations from and to this node. Call this about ten times a second."""
    machine = server.cluster
    if machine is not None:
        fencing.tick(server, machine.state)
        if claims.tick(server, machine.state):
            commit(server)
    if not server.slot_migrations:
        return
    _shorten_log(server)
    if not (server.slot_exports or server.slot_imports):
        return
    if machine is None:
        imports.tick(server, None)
        return
    update_clock(server, machine.state)
    imports.tick(server, machine.state)
    if exports.tick(server, machine.state):
        commit(server)


def _shorten_log(server: Server) -> None:
    """Remove the oldest records of slot migrations that are over."""
    excess = len(server.slot_migrations) - server.config.cluster_slot_migration_log_max_len
    if excess > 0:
        removed = [migration for migration in server.slot_migrations if migration.is_over()][-excess:]
        server.slot_migrations = [migration for migration in server.slot_migrations if migration not in removed]


def check_invariants(server: Server) -> None:
    """Check the cluster machine, and that the server has followed it. Call this when no command runs."""
    if server.cluster is None:
        return
    state = server.cluster.state
    invariants.check_invariants(state)
    if not server.deferred_effects and not state.effects:
        assert server.role.is_primary or state.myself.is_replica(), "a promotion was not carried out"
        assert holds_writes(server) or not state.manual_failover.has_paused, "a primary that hands over runs writes"


def holds_writes(server: Server) -> bool:
    """Return whether writes wait until the other nodes confirm that this node still owns its slots."""
    return server.pauses.includes(BY_CLUSTER)


def is_claim_in_doubt(server: Server) -> bool:
    """Return whether writes wait because a replica may have replaced this node unawares. A handover is no such case."""
    return server.cluster is not None and server.cluster.state.unconfirmed_since_ms != NEVER and holds_writes(server)


def owns_slots(server: Server) -> bool:
    """Return whether this node is a primary that serves slots."""
    machine = server.cluster
    return machine is not None and machine.state.healthy and machine.state.myself.is_voter()


def lost_slots(server: Server) -> bool:
    """Return whether this node was replaced or lost the majority while a command ran. Its writes may be lost."""
    machine = server.cluster
    if machine is None or server.role.is_replica:
        return False
    state = machine.state
    # If the cluster is down only because another shard has failed, the claim of this node stays confirmed.
    is_in_doubt = not state.healthy and state.unconfirmed_since_ms != NEVER
    return not state.myself.is_primary() or (state.myself.slots != 0 and is_in_doubt)


def may_serve_while_loading(server: Server) -> bool:
    """Return whether this node may talk to the other nodes before it has loaded its snapshot.

    A replica can have newer data than the snapshot of its primary. If loading takes long, it should take over.
    """
    machine = server.cluster
    return machine is not None and not (
        machine.state.myself.is_primary() and confirmation.expected_replicas(machine.state)
    )


def finish_loading(server: Server) -> None:
    """End slot migrations that were under way before a restart. Then do what had to wait for the data."""
    machine = server.cluster
    if machine is not None:
        history = server.replication.history
        # After several restarts without writes, the data has several IDs. A replica may know only the first.
        same_data = [name for name, end in history.earlier_ids() if end == history.offset + 1]
        history_id = (same_data[0] if same_data else history.resume_id()).decode()
        machine.state.loaded_history_id = history_id if _has_loaded_offset(server) else ""
        machine.state.loaded_offset = history.offset
        machine.state.torn_history_id = history.torn_id().decode()
        machine.state.has_damaged_files = server.replication.is_damaged
        machine.state.has_lost_data = machine.state.restored and server.replication.empty_start is not None
    if machine is not None and server.role.is_primary:
        imports.end_followed(server, machine.state)
        exports.resume(server, machine.state)
        # shell/foreign_keys.py has set these keys aside.
        _drop_slots(server, outdated_slots(machine.state), ALL_SLOTS)
    carry_out_deferred(server)


def _has_loaded_offset(server: Server) -> bool:
    """Return whether the replication offset belongs to the loaded data. Then a replica with newer data can take over.

    Files that redis-server has written may lack the offset.
    """
    if server.config.replica_recovery_wait == 0:
        return False
    return server.replication.history.previous_id != NO_ID or server.keyspace.size() == 0


def carry_out_deferred(server: Server) -> None:
    """Carry out the effects that have waited for the end of a command or of loading."""
    while server.deferred_effects and server.checks & CHECK_LOADING == 0:
        _apply(server, server.deferred_effects.pop(0))


def commit(server: Server, *, waits: bool = True) -> None:
    """Carry out the effects of a change that a command made to the machine's state.

    With `waits`, return only when nodes.conf has the change, so that the caller may tell clients and replicas of it.
    """
    machine = server.cluster
    if machine is not None:
        carry_out_deferred(server)
        machine.process_changes()
        _carry_out(server, machine.take_effects(), False)
        if waits and machine.state.is_saving:
            server.drivers.cluster_bus.wait_for_save()
        _apply_state(server, machine.state)
        server.drivers.cluster_bus.perform(ResetTimer())


def publish(server: Server, channel: bytes, message: bytes, is_for_shard: bool = False) -> None:
    """Send a published message to the subscribers of all other nodes, or of those of this shard."""
    publication = Publication(channel, message, is_for_shard)
    if server.held_replies.is_active and channel != HELLO_CHANNEL.encode():
        server.held_replies.hold_publication(publication)
    else:
        send_publication(server, publication)


def enqueue_answer(server: Server, link: int, message: bytes) -> None:
    """Queue a message that shows data. It first waits until these are stored."""
    publication = Publication(b"", message, False, link)
    if server.held_replies.is_active:
        server.held_replies.hold_publication(publication)
    else:
        send_publication(server, publication)


def send_heartbeats(server: Server) -> None:
    """Send this node's record to all nodes now. Unlike commit(), this is safe while a long command runs."""
    if server.cluster is not None:
        _report_replication(server, server.cluster.state)
        announce(server.cluster.state)
        send_now(server)


def send_search_messages(server: Server, limit_bytes: int) -> None:
    """Send about `limit_bytes` of the queued messages over each link that accepts more."""
    if server.cluster is not None:
        search_transport.send_chunks(server.cluster.state, limit_bytes)
        send_now(server)


def send_now(server: Server) -> None:
    """Carry out the effects that a caller has added to the machine's state. This is safe while a command runs."""
    if server.cluster is not None:
        _carry_out(server, server.cluster.take_effects(), True)


def send_publication(server: Server, publication: Publication) -> None:
    machine = server.cluster
    if machine is None:
        return
    if publication.link is not None:
        search_transport.enqueue(machine.state, publication.link, publication.message)
        server.drivers.cluster_bus.perform(ResetTimer())
    elif publication.is_for_shard:
        machine.publish_to_shard(publication.channel, publication.message)
    else:
        machine.publish(publication.channel, publication.message)
    _carry_out(server, machine.take_effects(), True)


def update_clock(server: Server, state: ClusterState) -> None:
    """Set the machine's clock to the present time, for a command that reads it."""
    state.now_ms = max(state.now_ms, server.monotonic_ms)


def _report_replication(server: Server, state: ClusterState) -> None:
    """Tell the machine the replication offset, and for how long the link to the primary has been silent or down."""
    replication = server.replication
    primary_link = replication.primary_link
    reported_offset, state.myself.offset = state.myself.offset, replication.applied_offset()
    if server.busy is not None and server.busy.is_long() and server.role.is_primary:
        # A replica that has come this far lacks no acknowledged write.
        state.myself.offset = min(state.myself.offset, server.flushed_offset)
    state.stream_id = replication.history.id
    if state.has_served and replication.history.last_write > state.loaded_offset:
        # A replica that continues the loaded data would lack this write.
        state.loaded_history_id = ""
    state.data_shard_id = server.role.data_shard_id
    state.primary_silent_ms = 0 if primary_link is None else server.monotonic_ms - primary_link.contact_ms()
    state.accepts_handover = server.config.replica_priority != 0 and not server.shutdown.is_waiting()
    if has_failed_disk(server) or (state.follows_record and not server.synchronous.in_sync.is_member()):
        state.accepts_handover = False
    state.standing.copy = promotion.copy_of(server)
    state.standing.is_unsettled = server.checks & CHECK_LOADING != 0 or len(server.deferred_effects) != 0
    if replication.has_arrived_snapshot() and not server.synchronous.in_sync.is_member():
        state.standing.is_unsettled = True
    announces_files = NO_FILES not in state.options.metadata
    if state.options.replica_no_failover != _stays_replica(server) or announces_files != promotion.keeps_files(server):
        apply_options(state, _present_options(server))
    if replication.divergence:
        # It counts as a replica without data: clients do not read from it, and no primary hands over to it.
        state.myself.offset = 0
        state.myself.is_synced = False
        state.primary_link_down_ms = _LONG_MS
    elif state.standing.is_unsettled:
        state.primary_link_down_ms = _LONG_MS
    elif primary_link is None or primary_link.state == CONNECTED:
        state.primary_link_down_ms = 0
        if not state.myself.is_synced:
            # Clients may read from this replica now: announce it to the other nodes.
            state.myself.is_synced = True
            state.myself.history_id = replication.history.id.decode()
            state.myself.earlier_ids = {}
            state.todo |= ANNOUNCE
    else:
        state.primary_link_down_ms = max(1, server.monotonic_ms - primary_link.down_since_ms)
        if not state.myself.is_synced:
            state.myself.history_id = replication.resume_point()[0].decode()
            earlier = replication.history.earlier_ids()[-_EARLIER_IDS_MAX:] if replication.can_resume else []
            state.myself.earlier_ids = {name.decode(): end for name, end in earlier}
        if state.has_foreign_data():
            state.myself.offset = 0
    _report_snapshots(server, state, reported_offset)


def _report_snapshots(server: Server, state: ClusterState, reported_offset: int) -> None:
    """After its primary has failed, a replica announces the offset that it loads. Replicas with less wait for it."""
    myself, link = state.myself, server.replication.primary_link
    primary = state.primary_of(myself)
    is_loading = link is not None and link.is_loading
    is_automatic = not state.follows_record and state.manual_failover.until_ms == NEVER
    if link is not None and primary is not None and primary.is_failing() and is_automatic:
        if server.replication.has_arrived_snapshot():
            is_loading = True
            myself.offset = link.arrived_offset
            state.todo |= ANNOUNCE if myself.offset != reported_offset else 0
        for other in state.replicas_of(primary):
            may_take_over = not other.is_failing() and other.flags & NO_FAILOVER == 0
            if may_take_over and other.is_loading and other.offset > myself.offset:
                state.standing.is_unsettled = True
    if is_loading != state.myself.is_loading:
        state.myself.is_loading = is_loading
        state.todo |= ANNOUNCE


def _carry_out(server: Server, effects: list[Effect], is_busy: bool) -> None:
    """Carry out effects in their order, but defer those that must wait."""
    for effect in effects:
        if isinstance(effect, Log):
            server.log.write(effect.level, effect.text)
        elif isinstance(effect, Reach):
            server.reach(effect.step)
        elif not isinstance(effect, ServerEffect):
            server.drivers.cluster_bus.perform(effect)
        elif _must_wait(server, effect, is_busy):
            server.deferred_effects.append(effect)
        else:
            _apply(server, effect)


def _must_wait(server: Server, effect: ServerEffect, is_busy: bool) -> bool:
    if server.deferred_effects or server.checks & CHECK_LOADING != 0:
        return True
    if isinstance(effect, (DeliverToSubscribers, DeliverToShardSubscribers)):
        # A message must not get into the middle of the running command's reply.
        return is_busy and server.caller is not None and server.caller.flags & SUBSCRIBED != 0
    return is_busy


def _apply(server: Server, effect: ServerEffect) -> None:
    if isinstance(effect, DeliverToSubscribers):
        deliver(server, effect.channel, effect.message)
    elif isinstance(effect, DeliverToShardSubscribers):
        deliver_to_shard(server, effect.channel, effect.message)
    elif isinstance(effect, LeaveSlots):
        _close_shard_channels(server, effect.slots)
        break_watches(server.keyspace, slot_flags(effect.slots))
    elif isinstance(effect, BecomeReplica):
        roles.become_replica(server, effect.host, effect.port, Cause.CLUSTER, effect.shard_id)
        imports.end_after_demotion(server)
        if server.cluster is not None:
            fencing.drop_doubts(server, server.cluster.state)
    elif isinstance(effect, BecomePrimary):
        has_foreign_data = server.role.has_foreign_data()
        roles.become_primary(server, Cause.CLUSTER)
        if server.cluster is not None:
            if has_foreign_data:
                # They would come back to life if their slots moved here.
                _drop_slots(server, ALL_SLOTS & ~server.cluster.state.myself.slots)
            imports.end_followed(server, server.cluster.state, may_wait=True)
            exports.resume(server, server.cluster.state)
            _drop_slots(server, outdated_slots(server.cluster.state))
    elif isinstance(effect, RequestPromotion):
        server.synchronous.in_sync.request_promotion()
        server.tick_soon()
    elif isinstance(effect, PauseWrites):
        _pause_writes(server)
    elif isinstance(effect, DeleteSlotKeys):
        _drop_slots(server, effect.slots, effect.moved)
    elif isinstance(effect, DeleteAllKeys):
        flush_all(server.keyspace)
        _propagate_deletion(server, [b"FLUSHALL"])


def _pause_writes(server: Server) -> None:
    """Pause writes for a manual failover. Tell the cluster machine the offset that the replica must reach."""
    machine = server.cluster
    assert machine is not None, "only the cluster machine has such effects"
    _apply_state(server, machine.state)
    if not exports.end_for_failover(server):
        # The replica does not know yet whether these slots still belong to its shard. It gives up after some time.
        return
    _report_replication(server, machine.state)
    myself = machine.state.myself
    server.replication.has_newer_replica = any(
        each.offset > myself.offset for each in machine.state.replicas_of(myself)
    )
    machine.writes_paused()
    _carry_out(server, machine.take_effects(), False)


def _apply_state(server: Server, state: ClusterState) -> None:
    """Update which slots are served and whether writes must wait. Remove the statistics of the slots that are lost."""
    server.served_slots = state.served_slots
    _hold_writes(server, state.must_hold_writes())
    update_expire_mode(server)
    aof_history.record_state(server)
    stats = server.monitoring.slot_stats
    if stats is not None:
        slots = state.shard_slots()
        if stats.slots & ~slots:
            stats.reset_slots(slots_in(stats.slots & ~slots))
        stats.slots = slots


def _hold_writes(server: Server, hold: bool) -> None:
    """Start or end the pause of writes for the cluster."""
    if hold == holds_writes(server):
        return
    if hold:
        is_handover = server.cluster is not None and server.cluster.state.manual_failover.replica_id != ""
        pause.pause(server, BY_CLUSTER, pause.kind_for_handover(server) if is_handover else WRITES, NO_END_MS)
    else:
        pause.unpause(server, BY_CLUSTER)


def _close_shard_channels(server: Server, slots: int) -> None:
    """End the subscriptions to the shard channels of `slots`."""
    for slot, channel in sorted([(int(key_slot(name)), name) for name in server.pubsub.shard_channels.subscribers]):
        if slots >> slot & 1:
            close_shard_channel(server, channel)


def _drop_slots(server: Server, slots: int, copied: int = 0) -> None:
    """Delete the keys of slots that this primary has lost, here and on its replicas.

    Set them aside first, except in the slots that are `copied`, and in those that a move has brought to its target.
    """
    for export in server.slot_exports:
        if export.state == GRANTED:
            copied |= export.migration.slots
    replaced_data.keep_slots(server, slots & ~copied)
    if drop_slots(server.keyspace, slot_flags(slots)):
        if _has_successor_for(server, slots):
            # The deletion would make these data look newer than those of the successor, which still needs the keys.
            roles.leave_history(server)
        ranges = [b"%d" % slot for each in slot_ranges(slots) for slot in each]
        _propagate_deletion(server, [b"CLUSTER", b"SYNCSLOTS", b"DROP", *ranges])


def _has_successor_for(server: Server, slots: int) -> bool:
    """Return whether another primary of this node's shard has some of the slots, and offsets decide who is newer."""
    state = None if server.cluster is None else server.cluster.state
    if state is None or state.follows_record:
        return False
    return any(node.slots & slots != 0 and same_shard(node, state.myself) for node in state.other_nodes())


def _propagate_deletion(server: Server, command: list[bytes]) -> None:
    """Propagate a deletion that the cluster machine asked for.

    It may be the effect of a CLUSTER command. That command concerns only this node, and must not be propagated for it:
    a node that replayed its own CLUSTER RESET from the append-only file would get a new ID.
    """
    if server.propagation.enabled:
        if server.call_depth != 0:
            server.propagation.rewrite_as([])
        server.propagation.add(0, encode_command(command))
    propagate(server)
