"""What a primary does from time to time about claims on slots that no reply or command has settled."""

from trivet_node.cluster import confirmation, slot_ledger
from trivet_node.cluster.claims import abandoned_slots
from trivet_node.cluster.claims.ownership import give_up
from trivet_node.cluster.epochs import greatest_epoch
from trivet_node.cluster.slots import slots_in
from trivet_node.cluster.state import ClusterState
from trivet_node.server.slot_migration import imports
from trivet_node.server.state import CHECK_LOADING, Server


def tick(server: Server, state: ClusterState) -> bool:
    """Return whether the cluster's state has changed, or has messages to send."""
    has_changed = _answer_claims(server, state)
    has_changed = _ask_for_agreements(server, state) or has_changed
    is_busy = server.checks & CHECK_LOADING != 0 or bool(server.deferred_effects)
    if is_busy or not abandoned_slots.may_claim(state) or (state.table.ledger and not server.held_replies.is_serving):
        abandoned_slots.has_asked_all(state, 0)
        return has_changed
    return _take_abandoned(server, state) or has_changed


def _may_decide(server: Server, state: ClusterState, topic: str, is_due: bool) -> bool:
    """Return whether a decision is due, and the members have confirmed this primary since it knows of all epochs.

    A replaced primary would otherwise outdate its successor.
    """
    if not is_due or not server.held_replies.is_on:
        server.held_replies.withdraw(topic)
        return False
    return server.held_replies.is_confirmed(topic, greatest_epoch(state))


def _ask_for_agreements(server: Server, state: ClusterState) -> bool:
    """Return whether this node has asked others to confirm its claim, so that synchronous replication can begin."""
    missing = slot_ledger.missing_agreements(state) if server.config.replication_mode == "sync" else []
    for node in missing:
        if node.link_is_up:
            confirmation.send_request(state, node)
    return len(missing) != 0


def _answer_claims(server: Server, state: ClusterState) -> bool:
    """Follow or outdate the claims that the ledger has kept out. Return whether there were any."""
    has_claims = state.table.claimed_by_target != 0 or slot_ledger.is_contested(state)
    if not _may_decide(server, state, "claims", has_claims):
        return False
    claimed, state.table.claimed_by_target = state.table.claimed_by_target, 0
    for slot in slots_in(claimed & state.myself.slots):
        is_empty = all(database.table.slot_sizes[slot] == 0 for database in server.keyspace.used_databases())
        if is_empty and slot in state.table.migrating:
            target = state.table.migrating.pop(slot)
            give_up(state, slot_ledger.present_primary(state, target.id) or target, 1 << slot)
    return slot_ledger.defend(state) or claimed != 0


def _take_abandoned(server: Server, state: ClusterState) -> bool:
    """Claim abandoned slots, and end the imports that have outlasted a promotion. Return whether there are any."""
    staged = imports.followed_slots(server)
    slots = abandoned_slots.abandoned(state, staged)
    has_asked = abandoned_slots.has_asked_all(state, slots | staged)
    if _may_decide(server, state, "abandoned", has_asked) if state.table.ledger else has_asked:
        if slots:
            abandoned_slots.claim(state, slots)
        imports.end_followed(server, state, may_wait=abandoned_slots.awaits_predecessor(state))
    return slots | staged != 0
