"""Confirms this primary's claim on its slots after a time in which a replica could have taken them over.

The claim is unconfirmed after a restart, after an absence, and after a time without a majority. An absence means that
the process was stopped, or that a command took long. Until the claim is confirmed, this node runs no writes: they would
be lost if it is no longer the owner. Messages that arrived meanwhile prove nothing, because their senders may not have
known the claim. So the node asks all others with CLAIM-REQ, which contains the time of the request. They answer in one
of these ways:

    UPDATE       another node has a newer claim on some of the slots
    no answer    the receiver has voted for a replica of this node, which may still win the election
    CLAIM-ACK    the receiver knows no newer claim. It no longer regards this node as failed, so it votes for no replica

The claim is confirmed when a majority of the voters and all replicas of this node have sent CLAIM-ACK. A former primary
of the shard counts as a replica. The voters exclude an election. The replicas matter because CLUSTER FAILOVER TAKEOVER
needs no votes: the new primary is the first to know. This node does not wait forever for a replica that is down. But
then the voters must confirm once more, because by now they know if that replica took over.

This node stops waiting for a replica that does not answer. That replica may have taken over without being heard, and
would win the slots when it returns. So the confirmed claim gets a new epoch, which outdates the replica's.
That epoch waits until a manual failover has ended. So a replica may not begin one while another replica is silent.
The last requests tell the others of that epoch in advance, as the current epoch. Otherwise this node could save it and
fail before anyone has heard of it, and would win against its successor when it returns.

A primary that restarts may have loaded older data than a replica has, for example after a power failure. It still asks
for confirmation. But then it hands its slots over to that replica (manual_failover.py) instead of serving them.
If it has cut off damage of its files, it knows that it lacks writes, and waits for a replica however long that takes.

A replica that sentinels promote has no votes, and may be cut off from the other nodes. They could then outdate its
claim, or own a slot whose move it has missed. So it runs no writes until a majority of the voters has answered a PING.
"""

from typing import Final

from trivet_node.cluster import messages, sending, versions
from trivet_node.cluster.claims import missed_moves, successors
from trivet_node.cluster.epochs import EpochCause, greatest_epoch, may_take_epoch, observe_epoch, take_epoch
from trivet_node.cluster.failure import mark_returned
from trivet_node.cluster.nodes import FAIL, NEVER, ClusterNode, earliest, same_shard
from trivet_node.cluster.state import ClusterState, Link

# The least time between two rounds of requests. It grows with the cluster, because all primaries ask at once after a
# pause of their machine. If their requests overloaded it, they would be absent again, and never stop asking.
_REPEAT_MS: Final = 100
_REPEAT_MS_PER_NODE: Final = 10
# How long to wait for a replica that refuses connections or has failed. Others get the node timeout.
_DOWN_REPLICA_PATIENCE_MS: Final = 500
# How far a renewed claim is above all known epochs. A replica that sentinels promote gets their epoch. That one is
# ahead of the cluster's by the number of elections that the sentinels have held for other primaries, or in vain.
_RENEWAL_STEP: Final = 1000


def require_confirmation(state: ClusterState) -> None:
    """Mark the claim as unconfirmed from now on. Requests that were sent earlier no longer count."""
    state.unconfirmed_since_ms = state.now_ms
    state.renewal_epoch = 0
    state.claim_request_at_ms = max(state.claim_request_at_ms, state.now_ms)


def tick(state: ClusterState) -> None:
    """Ask again if it is time. End the wait if the claim is confirmed or this node has no slots any more."""
    if is_under_way(state):
        _check_answers(state)
    if state.unheard_since_ms != NEVER:
        _check_hearers(state)
    missed_moves.ask_replicas(state)
    if state.renews_claim and state.unconfirmed_since_ms == NEVER and not _lets_another_claim(state):
        state.renews_claim = False
        if state.myself.is_voter() and may_take_epoch(state, EpochCause.RENEWAL):
            # Only the announced epoch is sure to lose against a later promotion, also if others have risen meanwhile.
            is_announced = state.renewal_epoch > state.myself.config_epoch
            epoch = state.renewal_epoch if is_announced else greatest_epoch(state) + _RENEWAL_STEP
            take_epoch(state, EpochCause.RENEWAL, epoch)


def _next_round_ms(state: ClusterState) -> int:
    return state.now_ms + max(_REPEAT_MS, min(_REPEAT_MS_PER_NODE * len(state.nodes), _validity_ms(state)))


def _validity_ms(state: ClusterState) -> int:
    """Return for how long after a request its confirmation counts."""
    return state.options.node_timeout_ms // 2


def _check_hearers(state: ClusterState) -> None:
    voters = state.voters()
    others = [node for node in voters if node is not state.myself]
    silent = [node for node in others if max(node.answered_ping_ms, node.claim_confirmed_ms) < state.unheard_since_ms]
    if not state.myself.is_voter() or len(voters) - len(silent) >= state.quorum():
        state.unheard_since_ms = NEVER
        return
    sending.ping_idle(state, silent)
    if state.unconfirmed_since_ms == NEVER and state.now_ms >= state.claim_request_at_ms:
        state.claim_request_at_ms = _next_round_ms(state)
        _ask_over_incoming_links(state)


def _ask_over_incoming_links(state: ClusterState) -> None:
    """A firewall may stop only the connections that this node opens."""
    for link in state.links.values():
        if link.node is not None and not link.node.link_is_up and messages.CLAIM_REQUEST in link.kinds:
            sending.send_message(state, link.number, messages.CLAIM_REQUEST, [str(state.now_ms).encode()])


def _lets_another_claim(state: ClusterState) -> bool:
    """Return whether this node hands slots over. It runs no writes on them, so a newer claim of another may win."""
    return state.is_handing_over or state.manual_failover.replica_id != ""


def _check_answers(state: ClusterState) -> None:
    silent = _silent_replicas(state)
    valid_from_ms = _valid_from_ms(state, silent)
    is_confirmed = _is_confirmed(state, silent, valid_from_ms) and _newest_replica(state) is None
    is_confirmed = is_confirmed and not (state.has_damaged_files and not _copies(state))
    if not state.myself.is_voter() or (is_confirmed and not successors.awaits_successor(state)):
        state.unconfirmed_since_ms = NEVER
        state.has_lost_data = state.has_damaged_files = False
        state.has_served = True
        if any(replica.claim_confirmed_ms < valid_from_ms for replica in expected_replicas(state)):
            state.renews_claim = True
    elif state.now_ms >= state.claim_request_at_ms:
        state.claim_request_at_ms = _next_round_ms(state)
        will_renew = state.renews_claim or any(_wait_ends_ms(state, each) <= state.now_ms for each in silent)
        if will_renew and not state.renewal_epoch:
            state.renewal_epoch = greatest_epoch(state) + _RENEWAL_STEP
            observe_epoch(state, state.renewal_epoch)
        # An answer that expires before the next round could never count together with the missing ones.
        lasting_from_ms = max(valid_from_ms, state.claim_request_at_ms - _validity_ms(state))
        for node in state.other_nodes():
            if node.link_is_up and node.claim_confirmed_ms < lasting_from_ms:
                send_request(state, node)
        _ask_over_incoming_links(state)


def successor(state: ClusterState) -> ClusterNode | None:
    """Return the replica that must take over, because this primary has loaded older data; None if there is none."""
    if not is_under_way(state) or not state.myself.is_voter():
        return None
    newest = _newest_replica(state)
    if newest is None:
        return None
    silent = _silent_replicas(state)
    return newest if _is_confirmed(state, silent, _valid_from_ms(state, silent)) else None


def _newest_replica(state: ClusterState) -> ClusterNode | None:
    """Return the replica with the newest data of those that have answered; None if no data is newer than this node's.

    As with CLUSTER FAILOVER, cluster-replica-no-failover does not matter: sentinels cannot know which data is newer.
    """
    if not state.loaded_history_id or state.follows_record:
        return None
    newest: ClusterNode | None = None
    for replica in _copies(state):
        if replica.offset > state.myself.offset and (newest is None or replica.has_more_data(newest)):
            newest = replica
    return newest


def _copies(state: ClusterState) -> list[ClusterNode]:
    """Return the working replicas that have answered, and have at least the data that this node has loaded."""
    found = []
    names = [state.loaded_history_id, state.torn_history_id] if state.torn_history_id else [state.loaded_history_id]
    for replica in state.replicas_of(state.myself):
        has_answered = replica.claim_confirmed_ms >= state.unconfirmed_since_ms and replica.flags & FAIL == 0
        # A replica that has restarted, too, has not synchronized since. But its data can be the continuation.
        has_same_history = replica.is_synced or any(replica.continues(name, state.loaded_offset) for name in names)
        if has_answered and (has_same_history or state.has_lost_data) and replica.offset >= state.myself.offset:
            found.append(replica)
    return found


def awaits_other_replica(state: ClusterState, replica: ClusterNode) -> bool:
    """Return whether a replica other than this one may have taken over, and is not outdated yet."""
    # The renewal of a confirmed claim comes with the next tick at the earliest, and a request can arrive before that.
    is_renewal_due = state.renews_claim and (_lets_another_claim(state) or state.unconfirmed_since_ms == NEVER)
    if is_renewal_due and state.manual_failover.replica_id != replica.id:
        return True
    return state.unconfirmed_since_ms != NEVER and any(other is not replica for other in _silent_replicas(state))


def due_ms(state: ClusterState) -> int:
    """Return when to call tick(), or NEVER."""
    return earliest(state.claim_request_at_ms if is_under_way(state) else NEVER, missed_moves.due_ms(state))


def is_under_way(state: ClusterState) -> bool:
    """Return whether this node asks the others now. Without a majority that is useless."""
    return state.unconfirmed_since_ms != NEVER and not state.in_minority


def send_request(state: ClusterState, node: ClusterNode) -> None:
    """Ask a connected node to confirm the claim."""
    if versions.understands(node, messages.CLAIM_REQUEST):
        sending.send_message(state, node.link, messages.CLAIM_REQUEST, [str(state.now_ms).encode()])


def answer_request(state: ClusterState, link: Link, sender: ClusterNode, claimed: int, request: bytes) -> None:
    """Send CLAIM-ACK if the sender owns all `claimed` slots as far as this node knows, and that cannot change soon."""
    if claimed & ~sender.slots:
        return
    if sender.last_vote_ms != NEVER and state.now_ms - sender.last_vote_ms <= state.options.node_timeout_ms:
        state.log("verbose", f"Claim of {sender.id} not confirmed: a replica got this node's vote a moment ago")
        return
    mark_returned(state, sender)
    sending.send_message(state, link.number, messages.CLAIM_ACK, [request])


def count_answer(sender: ClusterNode, request: bytes) -> None:
    """Record the CLAIM-ACK for a request."""
    sender.claim_confirmed_ms = max(sender.claim_confirmed_ms, int(request))


def _is_confirmed(state: ClusterState, silent: list[ClusterNode], valid_from_ms: int) -> bool:
    if any(state.now_ms < _wait_ends_ms(state, replica) for replica in silent):
        return False
    voters = [node for node in state.voters() if node.claim_confirmed_ms >= valid_from_ms]
    # This node confirms its own claim.
    return len(voters) + 1 >= state.quorum()


def expected_replicas(state: ClusterState) -> list[ClusterNode]:
    """Return the replicas, and the nodes that will be: this node may have stopped just after it took over."""
    myself = state.myself
    return [
        node
        for node in state.other_nodes()
        if node.primary_id == myself.id or (same_shard(node, myself) and not node.is_voter())
    ]


def _silent_replicas(state: ClusterState) -> list[ClusterNode]:
    """Return the replicas that have not answered yet."""
    return [replica for replica in expected_replicas(state) if replica.claim_confirmed_ms < state.unconfirmed_since_ms]


def _valid_from_ms(state: ClusterState, silent: list[ClusterNode]) -> int:
    """Return when the oldest request was sent whose confirmation still counts."""
    valid_from_ms = max(state.unconfirmed_since_ms, state.now_ms - _validity_ms(state))
    ended_ms = [_wait_ends_ms(state, replica) for replica in silent]
    return max([valid_from_ms, *[end_ms for end_ms in ended_ms if end_ms <= state.now_ms]])


def _wait_ends_ms(state: ClusterState, replica: ClusterNode) -> int:
    is_down = replica.refuses_connections or replica.flags & FAIL != 0
    patience_ms = min(_DOWN_REPLICA_PATIENCE_MS, state.options.node_timeout_ms)
    return state.unconfirmed_since_ms + (patience_ms if is_down else state.options.node_timeout_ms)
