"""The source's side of slot migrations. cluster/slot_export.py decides; the shell sends the requests.

start()              CLUSTER MIGRATESLOTS
next_request()       the shell can send a request
handle_reply()       the target has replied
snapshot_started()   the shell has begun to send the keys of this moment
resume()             this node has become a primary, and its shard may have offered slots
tick()               time passes: pauses end, and lost claims are looked for
"""

from typing import Final

from trivet_node.cluster import slot_migration
from trivet_node.cluster.nodes import NEVER
from trivet_node.cluster.slot_export import GRANTED, PAUSED, REPLICATING, Export
from trivet_node.cluster.slot_ledger import saved_ledger
from trivet_node.cluster.slot_migration import DOUBT_MS, FAILED, SUCCESS, Migration
from trivet_node.cluster.slots import slot_flags, slot_ranges
from trivet_node.cluster.state import ClusterState
from trivet_node.config.settings import logins_of
from trivet_node.server.connections import pause
from trivet_node.server.slot_migration import fencing, slot_ledger
from trivet_node.server.state import Server
from trivet_wire.host.steps import declare_step
from trivet_wire.units import MS_PER_S

# How long the source waits for the outcome of a claim, before it asks on a new connection.
_INQUIRY_MS: Final = 1000

_SNAPSHOT_TAKEN: Final = declare_step("slot move: the source begins to send the keys")
_KEYS_SENT: Final = declare_step("slot move: the source has sent the keys")
_REQUESTS_HELD: Final = declare_step("slot move: the source holds the requests on the slots")
_OFFER_SAVED: Final = declare_step("slot move: the members of the source have saved its offer")
_CLAIM_PERMITTED: Final = declare_step("slot move: the source permits the claim")
_CLAIM_REPORTED: Final = declare_step("slot move: the source has learned of the claim, and still has the slots")


def start(server: Server, migration: Migration) -> None:
    """Start to move slots of this node to another."""
    export = Export(migration, logins_of(server.config), server.propagated_commands)
    server.slot_migrations.insert(0, migration)
    server.set_slot_exports([*server.slot_exports, export])
    server.log.notice(f"Slot migration {migration.name}: moving {migration.ranges_text()} to {migration.target_id}")
    server.drivers.slot_migration.start(export)


def resume(server: Server, state: ClusterState) -> None:
    """Hold the slots that an earlier primary has offered, and doubt the keys that it may have sent.

    tick() asks the targets of the offers for the outcome.
    """
    now_ms = server.monotonic_ms
    fencing.doubt_all(server, state)
    offers = state.table.offers
    for export in server.slot_exports:
        export.fail("This node has become a replica", now_ms)
    for offer, slots in offers.items():
        name, _, target_id = offer.partition("@")
        if slots & state.myself.slots:
            migration = Migration(name, slot_ranges(slots), state.myself.id, target_id, now_ms)
            server.slot_migrations.insert(0, migration)
            server.set_slot_exports([*server.slot_exports, _new_inquiry(server, migration, now_ms - _INQUIRY_MS)])
    _apply_changes(server)


def _new_inquiry(server: Server, migration: Migration, now_ms: int) -> Export:
    inquiry = Export(migration, logins_of(server.config), server.propagated_commands)
    inquiry.become_inquiry(now_ms)
    return inquiry


def next_request(server: Server, export: Export) -> bytes:
    """Return the next request to the target, encoded; empty if there is none now."""
    if server.key_discard is not None and server.key_discard.export is export and server.cluster is not None:
        return fencing.next_request(server, server.cluster.state, server.key_discard)
    if not export.is_over():
        _check(server, export)
        if server.cluster is not None:
            export.drop_outdated_epoch(server.cluster.state.myself.config_epoch)
    state_before, has_waited = export.state, export.waits_for_members
    export.waits_for_members = server.held_replies.is_on and (
        export.state != PAUSED or not slot_ledger.is_replicated(server)
    )
    # A replica may have newer data, which it would delete if the slots left now.
    may_lack_writes = server.cluster is not None and server.cluster.state.must_keep_replicas()
    # A crash would lose the offer. If the mode has begun by then, the first ledger would keep the moved slots.
    begins_mode = not server.held_replies.is_on and server.synchronous.in_sync.proposal is not None
    may_pause = not (may_lack_writes or begins_mode or server.debug.prevents_slot_pause)
    request = export.next_request(server.monotonic_ms, may_pause)
    _apply_changes(server)
    if export.state == REPLICATING:
        server.reach(_KEYS_SENT)
    elif export.state == PAUSED and state_before != PAUSED:
        server.reach(_REQUESTS_HELD)
    elif export.state == GRANTED and state_before != GRANTED:
        assert not server.held_replies.is_on or _is_offer_saved(server, export), "no claim without a saved offer"
        server.reach(_CLAIM_PERMITTED)
    elif export.state == PAUSED and has_waited and not export.waits_for_members:
        server.reach(_OFFER_SAVED)
    return request


def _is_offer_saved(server: Server, export: Export) -> bool:
    ledger = None if server.cluster is None else saved_ledger(server.cluster.state)
    return ledger is not None and export.migration.slots in ledger.offers.values()


def handle_reply(server: Server, export: Export, reply: bytes) -> bool:
    """Handle the target's reply. Return whether the owner of the slots has changed."""
    machine = server.cluster
    if server.key_discard is not None and server.key_discard.export is export and machine is not None:
        fencing.handle_reply(server, machine.state, server.key_discard, reply)
        return False
    if export not in server.slot_exports and not export.is_over():
        # An inquiry has replaced it.
        return False
    export.handle_reply(reply, server.monotonic_ms)
    has_moved = export.state == SUCCESS and export in server.slot_exports
    if has_moved and machine is not None:
        server.reach(_CLAIM_REPORTED)
        slot_migration.accept_target(machine.state, export.migration, export.epoch)
    if export.is_inquiry and export.state == FAILED and machine is not None:
        # Other nodes may have heard a claim that the target's shard has not kept. claims.py outdates it.
        table = machine.state.table
        table.contested_epoch = max(table.contested_epoch, machine.state.myself.config_epoch)
    _apply_changes(server)
    return has_moved


def snapshot_started(server: Server, export: Export) -> None:
    """Record all writes from now on. Call this when the snapshot of the keys is taken."""
    export.snapshot_started(server.monotonic_ms)
    server.reach(_SNAPSHOT_TAKEN)
    # The recorded stream must begin with SELECT.
    server.propagation.selected = -1


def connection_lost(server: Server, export: Export, reason: str) -> None:
    """Handle the end of the connection to the target."""
    if server.key_discard is not None and server.key_discard.export is export:
        fencing.end(server)
    export.connection_lost(reason, server.monotonic_ms)
    _apply_changes(server)


def cancel(server: Server) -> int:
    """CLUSTER CANCELSLOTMIGRATIONS. Return how many exports were cancelled."""
    count = len([export for export in server.slot_exports if export.cancel(server.monotonic_ms)])
    machine = server.cluster
    for export in server.slot_exports:
        if export.is_inquiry and machine is not None and export.migration.target_id not in machine.state.nodes:
            export.fail("Cancelled after CLUSTER FORGET of the target", server.monotonic_ms)
            count += 1
    _apply_changes(server)
    return count


def end_for_failover(server: Server) -> bool:
    """End all exports, because a replica takes over. Return False if a target may be claiming its slots just now."""
    for export in server.slot_exports:
        if export.state != GRANTED:
            export.fail("A replica of this node takes over", server.monotonic_ms)
    _apply_changes(server)
    return len(server.slot_exports) == 0


def tick(server: Server, state: ClusterState) -> bool:
    """Do what is due for all exports. Return whether the owner of slots may have changed."""
    now_ms = server.monotonic_ms
    changed = False
    for export in server.slot_exports:
        if export.state == GRANTED and (export.is_inquiry or state.table.ledger):
            _inquire(server, export, state)
        elif export.state == GRANTED:
            changed = _find_outcome(server, export, state, now_ms) or changed
        else:
            export.check_pause(now_ms)
            _check(server, export)
    _apply_changes(server)
    return changed


def _check(server: Server, export: Export) -> None:
    """End an export that cannot succeed any more."""
    machine = server.cluster
    now_ms = server.monotonic_ms
    if export.state == GRANTED or machine is None:
        return
    limit = server.config.client_output_buffer_limit.replica.hard_bytes
    if server.role.is_replica:
        export.fail("This node has become a replica", now_ms)
    elif slot_migration.has_lost_slots(machine.state, export.migration):
        export.fail("This node no longer owns the slots", now_ms)
    elif export.stream.changed_all:
        export.fail(f"{export.stream.changed_all.upper()} has changed the keys of all slots", now_ms)
    elif limit and export.stream.waiting_bytes > limit:
        export.fail("The target is too slow for the writes to the slots", now_ms)
    elif now_ms - export.migration.acknowledged_ms > server.config.repl_timeout * MS_PER_S:
        export.fail("The target does not answer", now_ms)


def _inquire(server: Server, export: Export, state: ClusterState) -> None:
    """Ask the present primary of the target's shard whether it has the slots. Nobody else can know that."""
    now_ms = server.monotonic_ms
    if server.role.is_replica:
        export.fail("This node has become a replica. Its primary finds out who has the slots", now_ms)
        return
    target = slot_migration.present_target(state, export.migration)
    if target is None or now_ms - export.granted_ms < _INQUIRY_MS:
        return
    server.drivers.slot_migration.stop(export)
    export.migration.target_id = target.id
    inquiry = _new_inquiry(server, export.migration, now_ms)
    inquiry.paused_ms = export.paused_ms
    server.set_slot_exports([inquiry if other is export else other for other in server.slot_exports])
    server.drivers.slot_migration.start(inquiry)


def _find_outcome(server: Server, export: Export, state: ClusterState, now_ms: int) -> bool:
    """Find out whether the target has claimed the slots, if its answer does not come.

    Return whether the cluster's state has changed. (DOUBT_MS explains the wait.)
    """
    migration = export.migration
    if slot_migration.has_lost_slots(state, migration):
        migration.change_state(SUCCESS, now_ms)
        return False
    if export.asked_ms == NEVER:
        if now_ms - export.granted_ms < DOUBT_MS and not slot_migration.has_ended(state, migration):
            return False
        export.asked_ms = state.now_ms
        slot_migration.ask_about_claim(state)
        return True
    # A new epoch claims all slots again, so it must wait for the outcome of every permitted claim.
    for each in server.slot_exports:
        is_settled = each.state != GRANTED or slot_migration.has_lost_slots(state, each.migration)
        if not is_settled and (
            each.asked_ms == NEVER or not slot_migration.has_no_claim(state, each.migration, each.asked_ms)
        ):
            return True
    slot_migration.take_back(state, export.epoch)
    migration.change_state(FAILED, now_ms, "The target has not taken over the slots in time")
    return True


def _apply_changes(server: Server) -> None:
    """Update which slots are held. Remove the exports that are over."""
    held = 0
    ended = False
    offers: dict[str, int] = {}
    for export in server.slot_exports:
        if export.holds_slots():
            held |= export.migration.slots
            offers[f"{export.migration.name}@{export.migration.target_id}"] = export.migration.slots
        ended = ended or export.is_over()
        warning = export.take_warning()
        if warning:
            advice = "CLUSTER CANCELSLOTMIGRATIONS ends the move"
            server.log.write("warning", f"Slot migration {export.migration.name}: {warning}. {advice}")
    if ended:
        for export in server.slot_exports:
            if export.is_over():
                _log_end(server, export)
                server.drivers.slot_migration.stop(export)
        server.set_slot_exports([export for export in server.slot_exports if not export.is_over()])
    if server.cluster is not None:
        table = server.cluster.state.table
        if offers != table.offers:
            table.offers = offers
            table.version += 1
        is_handing_over = any(export.state == GRANTED for export in server.slot_exports)
        slot_migration.set_handing_over(server.cluster.state, is_handing_over)
    pause.hold_slots(server, slot_flags(held) if held else b"")


def _log_end(server: Server, export: Export) -> None:
    migration = export.migration
    level = "notice"
    detail = f": {migration.message}" if migration.message else ""
    if migration.state == SUCCESS:
        detail = f", clients waited for {server.monotonic_ms - export.paused_ms} ms"
    elif migration.state == FAILED:
        level = "warning"
    server.log.write(level, f"Slot migration {migration.name} of {migration.ranges_text()}: {migration.state}{detail}")
