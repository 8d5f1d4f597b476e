"""The changes that CLUSTER subcommands make to the state. (Redis: clusterCommand.)

A function that refuses raises CommandError and changes nothing. After a change the caller must call
ClusterMachine.process_changes().
"""

import re
from typing import Final

from trivet_node.cluster import manual_failover
from trivet_node.cluster.claims.ownership import become_primary, become_replica
from trivet_node.cluster.effects import DeleteAllKeys
from trivet_node.cluster.epochs import EpochCause, greatest_epoch, take_epoch
from trivet_node.cluster.membership import forget, remove_node, start_handshake
from trivet_node.cluster.nodes import FAIL, MEET, MYSELF, NO_FAILOVER, PRIMARY, ClusterNode, new_id
from trivet_node.cluster.options import ClusterOptions
from trivet_node.cluster.slots import slots_in
from trivet_node.cluster.state import ANNOUNCE, SAVE, SAVE_DURABLY, SCHEDULE_CHECKS, ClusterState
from trivet_node.command import CommandError

_HOST: Final = re.compile(r"[0-9a-zA-Z.:_-]{1,255}\Z")
_PORT_MAX: Final = 65535
_IPV4_NUMBERS: Final = 4
_IPV4_NUMBER_MAX: Final = 255
_NEEDED_BY_SHARD: Final = (
    b"ERR This replica may have the only copy of acknowledged writes, or is taking over. "
    b"Try again when it follows its primary, or has replaced it. If its voters are gone for good, FAILOVER ACCEPT-LOSS "
    b"makes it the primary"
)


def apply_options(state: ClusterState, options: ClusterOptions) -> None:
    """Apply new or changed settings."""
    myself = state.myself
    before = (myself.host, myself.port, myself.bus_port, myself.hostname, int(myself.flags), myself.metadata)
    if state.options.announce_host and not options.announce_host:
        # The next message shows which address other nodes connect to.
        myself.host = ""
    state.options = options
    state.todo |= SCHEDULE_CHECKS
    myself.host = options.announce_host or myself.host
    myself.port = options.announce_port or options.port
    myself.bus_port = options.announce_bus_port or options.bus_port
    myself.hostname = options.announce_hostname
    myself.metadata = options.metadata
    myself.flags = (myself.flags & ~NO_FAILOVER) | (NO_FAILOVER if options.replica_no_failover else 0)
    if before != (myself.host, myself.port, myself.bus_port, myself.hostname, int(myself.flags), myself.metadata):
        state.todo |= SAVE | ANNOUNCE


def meet(state: ClusterState, host: str, port: int, bus_port: int) -> None:
    """CLUSTER MEET: start a handshake with the node at an address, which adds this node too."""
    if not _is_host(host) or not 0 < port <= _PORT_MAX or not 0 < bus_port <= _PORT_MAX:
        raise CommandError(f"ERR Invalid node address specified: {host}:{port}".encode())
    start_handshake(state, host, port, bus_port, MEET)


def _is_host(text: str) -> bool:
    """Return whether a text can be a host name or an address. If it has only digits and dots, it is an address."""
    if not _HOST.match(text):
        return False
    numbers = text.split(".")
    is_name = not all(number.isdecimal() for number in numbers)
    return is_name or (len(numbers) == _IPV4_NUMBERS and all(int(number) <= _IPV4_NUMBER_MAX for number in numbers))


def add_slots(state: ClusterState, sets: list[int]) -> None:
    """CLUSTER ADDSLOTS: make this node the owner of slots that have none. No two of the `sets` may overlap."""
    slots = _union(sets, state.table.assigned, b"already busy")
    state.table.assign(slots, state.myself)
    for slot in [slot for slot in state.table.importing if slots >> slot & 1]:
        del state.table.importing[slot]
    state.todo |= SAVE | ANNOUNCE


def delete_slots(state: ClusterState, sets: list[int]) -> None:
    """CLUSTER DELSLOTS: remove the owner of slots, on this node alone. No two of the `sets` may overlap."""
    state.table.release(_union(sets, ~state.table.assigned, b"already unassigned"))
    state.todo |= SAVE | ANNOUNCE


def _union(sets: list[int], refused: int, reason: bytes) -> int:
    """Return all slots of the `sets`. Raises CommandError for the first one that is `refused`, or there twice."""
    union = 0
    for slots in sets:
        wrong = slots & (refused | union)
        if wrong:
            slot = slots_in(wrong)[0]
            text = b"is " + reason if refused >> slot & 1 else b"specified multiple times"
            raise CommandError(b"ERR Slot %d %s" % (slot, text))
        union |= slots
    return union


def flush_slots(state: ClusterState) -> None:
    """CLUSTER FLUSHSLOTS: remove all slots of this node."""
    state.table.release(state.myself.slots)
    state.todo |= SAVE | ANNOUNCE


def known_node(state: ClusterState, node_id: str) -> ClusterNode:
    """Return the node with an ID. Raises CommandError if there is none."""
    node = state.nodes.get(node_id)
    if node is None:
        raise CommandError(f"ERR Unknown node {node_id}".encode())
    return node


def replicate(state: ClusterState, node_id: str, has_keys: bool) -> None:
    """CLUSTER REPLICATE: become a replica of a primary."""
    primary = known_node(state, node_id)
    if primary is state.myself:
        raise CommandError(b"ERR Can't replicate myself")
    if not primary.is_primary():
        raise CommandError(b"ERR I can only replicate a master, not a replica.")
    if state.myself.is_primary() and (state.myself.slots or has_keys):
        raise CommandError(b"ERR To set a master the node must be empty and without assigned slots.")
    if primary.shard_id != state.myself.shard_id and state.may_be_only_copy():
        raise CommandError(_NEEDED_BY_SHARD)
    become_replica(state, primary)
    # After a power failure, the node must not have the new primary's data in its old role.
    state.todo |= SAVE_DURABLY


def forget_node(state: ClusterState, node_id: str) -> None:
    """CLUSTER FORGET: remove a node, and ignore gossip about it for a minute."""
    node = known_node(state, node_id)
    if node is state.myself:
        raise CommandError(b"ERR I tried hard but I can't forget myself...")
    if state.primary_of(state.myself) is node:
        raise CommandError(b"ERR Can't forget my master!")
    forget(state, node)


def set_config_epoch(state: ClusterState, epoch: int) -> None:
    """CLUSTER SET-CONFIG-EPOCH: set the config epoch of a new node, to avoid collisions."""
    if epoch < 0:
        raise CommandError(b"ERR Invalid config epoch specified: %d" % epoch)
    if len(state.nodes) > 1:
        raise CommandError(b"ERR The user can assign a config epoch only when the node does not know any other node.")
    if state.myself.config_epoch != 0:
        raise CommandError(b"ERR Node config epoch is already non-zero")
    take_epoch(state, EpochCause.FIRST, epoch)


def check_may_fail_over(state: ClusterState, needs_primary: bool) -> None:
    """Raise CommandError if this node cannot fail over. `needs_primary` requires a primary that answers."""
    if state.myself.is_primary():
        raise CommandError(b"ERR You should send CLUSTER FAILOVER to a replica")
    primary = state.primary_of(state.myself)
    if primary is None:
        raise CommandError(b"ERR I'm a replica but my master is unknown to me")
    if needs_primary and (primary.flags & FAIL != 0 or not primary.link_is_up):
        raise CommandError(b"ERR Master is down or failed, please use CLUSTER FAILOVER FORCE")


def take_over_shard(state: ClusterState, epoch: int | None, *, is_by_sentinel: bool = False) -> None:
    """CLUSTER FAILOVER TAKEOVER [epoch]: become the primary without a vote.

    A caller that gives an epoch was elected in it. The epoch must be greater than all that this node knows.
    """
    greatest = greatest_epoch(state)
    if epoch is not None and epoch <= greatest:
        raise CommandError(b"ERR stale epoch, current is %d" % greatest)
    if is_by_sentinel:
        state.unheard_since_ms = state.now_ms
    epoch = greatest + 1 if epoch is None else epoch
    state.log("warning", f"CLUSTER FAILOVER TAKEOVER: becoming the primary in epoch {epoch}")
    state.takeover_epoch = epoch
    become_primary(state, epoch)


def fail_over(state: ClusterState) -> None:
    """CLUSTER FAILOVER: take over when the primary has paused writes and this replica has all of them."""
    primary = state.primary_of(state.myself)
    assert primary is not None, "check_may_fail_over() comes first"
    state.log("warning", "Manual failover user request accepted.")
    manual_failover.start(state, primary)


def force_election(state: ClusterState) -> None:
    """CLUSTER FAILOVER FORCE: start an election, even if the primary has not failed."""
    state.log("warning", "Forced failover user request accepted.")
    manual_failover.start_forced(state)


def reset(state: ClusterState, hard: bool, redirects: bool = False, *, has_keys: bool = True) -> None:
    """CLUSTER RESET: leave the cluster. If `hard`, also take a new ID and set all epochs to 0.

    If it `redirects`, the node goes on sending clients to the last owners of the slots.
    """
    myself = state.myself
    if has_keys and state.is_record_candidate and state.may_be_only_copy():
        raise CommandError(_NEEDED_BY_SHARD)
    if not redirects:
        state.former_owners = []
    elif state.table.assigned:
        state.former_owners = [None if owner is myself else owner for owner in state.table.owners]
    if myself.is_replica():
        state.effects.append(DeleteAllKeys())
        state.make_primary(myself)
        myself.shard_id = new_id(state.random)
    state.table.release(state.table.assigned)
    state.table.close_slots()
    for node in list(state.nodes.values()):
        if node is not myself:
            remove_node(state, node)
    state.end_failovers()
    state.predecessor_id = ""
    # The loaded data are gone, so no replica can have a newer version of them.
    state.loaded_history_id = ""
    if hard:
        _reset_identity(state)
    state.todo |= SAVE | SAVE_DURABLY


def _reset_identity(state: ClusterState) -> None:
    myself = state.myself
    del state.nodes[myself.id]
    old_id = myself.id
    myself.id = new_id(state.random)
    myself.shard_id = new_id(state.random)
    myself.flags = (myself.flags & NO_FAILOVER) | MYSELF | PRIMARY
    myself.config_epoch = 0
    state.nodes[myself.id] = myself
    state.current_epoch = 0
    state.last_vote_epoch = 0
    state.log("notice", f"CLUSTER RESET HARD: node id changed from {old_id} to {myself.id}")
