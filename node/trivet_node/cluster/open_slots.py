"""Slots that move to another primary key by key, as CLUSTER SETSLOT directs.

The old owner marks the slot as migrating, the new one as importing. MIGRATE moves the keys. Meanwhile redirect.py sends
clients to the node that has their keys. At last SETSLOT NODE makes the new node the owner, with a new config epoch.
(Redis Cluster specification, "Live reconfiguration"; Redis: clusterCommand.)
"""

from typing import Final

from trivet_node.cluster.claims.ownership import become_replica
from trivet_node.cluster.claims.reopened_imports import note_import
from trivet_node.cluster.epochs import bump_epoch
from trivet_node.cluster.nodes import ClusterNode, is_id
from trivet_node.cluster.slots import parse_range, slots_by_node, slots_in
from trivet_node.cluster.state import ANNOUNCE, SAVE, ClusterState
from trivet_node.command import CommandError
from trivet_wire import errors

_TO: Final = "->-"
_FROM: Final = "-<-"


def require_primary(state: ClusterState) -> None:
    """Raise CommandError if this node is a replica. All other functions here need a primary."""
    if state.myself.is_replica():
        raise CommandError(b"ERR Please use SETSLOT only with masters.")


def start_migrating(state: ClusterState, slot: int, node_id: str) -> None:
    """CLUSTER SETSLOT MIGRATING: begin to move a slot of this node to another."""
    if state.table.owners[slot] is not state.myself:
        raise CommandError(b"ERR I'm not the owner of hash slot %d" % slot)
    if state.must_keep_replicas() and not state.healthy and state.replicas_of(state.myself):
        # A replica may have keys that this node lacks. They would stay behind if the slot moved as an empty one.
        raise CommandError(errors.CLUSTER_DOWN)
    state.table.migrating[slot] = _other_primary(state, node_id)
    state.announce_open_slots()


def start_importing(state: ClusterState, slot: int, node_id: str) -> None:
    """CLUSTER SETSLOT IMPORTING: begin to take over a slot of another node."""
    if state.table.owners[slot] is state.myself:
        raise CommandError(b"ERR I'm already the owner of hash slot %d" % slot)
    source = _other_primary(state, node_id)
    if state.table.spared >> slot & 1:
        # The new move would inherit keys that may be out of date.
        raise CommandError(b"TRYAGAIN An earlier move of hash slot %d waits for a message of its owner" % slot)
    if slot not in state.table.importing:
        state.table.own_imports |= 1 << slot
    state.table.importing[slot] = source
    state.announce_open_slots()


def close_slot(state: ClusterState, slot: int) -> None:
    """CLUSTER SETSLOT STABLE: end the move of a slot. Its owner stays the same."""
    state.table.migrating.pop(slot, None)
    state.table.importing.pop(slot, None)
    state.announce_open_slots()


def assign_slot(state: ClusterState, slot: int, node_id: str, has_keys: bool) -> None:
    """CLUSTER SETSLOT NODE: make a primary the owner of a slot. `has_keys`: this node has keys in it."""
    node = state.nodes.get(node_id)
    if node is None or node.is_handshaking():
        raise CommandError(f"ERR Unknown node {node_id}".encode())
    _require_primary_target(node)
    myself = state.myself
    was_mine = state.table.owners[slot] is myself
    if was_mine and node is not myself and has_keys:
        raise CommandError(
            b"ERR Can't assign hashslot %d to a different node while I still hold keys for this hash slot." % slot
        )
    if not has_keys:
        state.table.migrating.pop(slot, None)
    state.table.assign(1 << slot, node)
    if was_mine and node is not myself:
        state.table.lost |= 1 << slot
        # A target that has opened its import again waits for this (reopened_imports.py).
        state.todo |= ANNOUNCE
    state.todo |= SAVE
    if node is myself and slot in state.table.importing:
        note_import(state, slot, state.table.importing.pop(slot))
        state.todo |= ANNOUNCE
        # With a new epoch, all nodes accept the claim, even if the old owner still claims the slot.
        if bump_epoch(state):
            state.log("notice", f"Slot {slot} imported: changed the config epoch to {myself.config_epoch}")
    elif node is not myself and was_mine and not myself.slots and state.options.allow_replica_migration:
        state.log("notice", f"The last slot went to node {node.id}: becoming its replica")
        become_replica(state, node)


def copy_from_primary(state: ClusterState, migrating: dict[str, int], importing: dict[str, int]) -> None:
    """Remember the open slots of this replica's primary. After a failover, this node continues to move them.

    Redis 7.0 forgets them, so clients would miss the keys that have already moved. The mark of a slot that the primary
    has given up stays until the target's claim arrives: before that, a promotion would take the slot back.
    """
    table = state.table
    given_up = {slot: node for slot, node in table.migrating.items() if table.unclaimed >> slot & 1}
    marked = given_up | _slots_with_nodes(state, migrating)
    if marked != table.migrating or importing != slots_by_node(table.importing):
        table.migrating = marked
        table.importing = _slots_with_nodes(state, importing)
        table.version += 1


def _slots_with_nodes(state: ClusterState, moves: dict[str, int]) -> dict[int, ClusterNode]:
    return {
        slot: state.nodes[node_id]
        for node_id, slots in moves.items()
        if node_id in state.nodes
        for slot in slots_in(slots)
    }


def _other_primary(state: ClusterState, node_id: str) -> ClusterNode:
    node = state.nodes.get(node_id)
    if node is None or node.is_handshaking():
        raise CommandError(f"ERR I don't know about node {node_id}".encode())
    _require_primary_target(node)
    return node


def _require_primary_target(node: ClusterNode) -> None:
    if node.is_replica():
        raise CommandError(b"ERR Target node is not a master")


def format_marks(state: ClusterState) -> list[str]:
    """Return the marks of a primary's open slots, as in CLUSTER NODES and nodes.conf: `[slot->-id]`, `[slot-<-id]`."""
    if not state.myself.is_primary():
        return []
    marks = [(slot, f"[{slot}{_TO}{node.id}]") for slot, node in state.table.migrating.items()]
    marks += [
        (slot, f"[{slot}{_FROM}{node.id}]")
        for slot, node in state.table.importing.items()
        if slot not in state.table.migrating
    ]
    return [mark for _, mark in sorted(marks)]


def parse_mark(text: str) -> tuple[int, bool, str]:
    """Parse a mark. Return the slot, whether it is migrating, and the ID of the other node. Raises ValueError."""
    direction = _TO if _TO in text else _FROM
    slot, _, node_id = text.removeprefix("[").removesuffix("]").partition(direction)
    if "-" in slot or not is_id(node_id):
        raise ValueError(f"{text!r} is not the mark of an open slot")
    return parse_range(slot).bit_length() - 1, direction == _TO, node_id
