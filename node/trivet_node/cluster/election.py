"""Elections without sentinels: a replica of a failed primary requests votes from the other primaries.

Only a replica that trivet_wire/promotion.py permits becomes a candidate.
It first waits until the other nodes know of the failure. It waits longer if other replicas have more data.
Then it requests votes in a new epoch. A primary votes once in an epoch, and within the node timeout for only one
replica of each primary. With a majority the replica becomes the primary in that epoch. Without one it tries again.
If other replicas may stand at the same time, each adds a random delay, so that they do not split the votes.

With synchronous replication, the replica asks its shard's voters for the record instead (server/synchronous/).
`cluster-replica-no-failover yes` leaves failovers to sentinels. (Redis Cluster specification, "Replica election and
promotion". Redis always waits 500 ms to 1 s, and four node timeouts before the next attempt.)
"""

from typing import Final

from trivet_node.cluster import messages, sending, timeline
from trivet_node.cluster.claims.ownership import become_primary
from trivet_node.cluster.effects import RequestPromotion
from trivet_node.cluster.epochs import greatest_epoch
from trivet_node.cluster.messages import Message
from trivet_node.cluster.nodes import FAIL, NEVER, NO_FAILOVER, ClusterNode, earliest, same_shard
from trivet_node.cluster.options import DEFAULT_VALIDITY_FACTOR, IN_SYNC, NO_FILES
from trivet_node.cluster.state import SAVE, SAVE_DURABLY, Candidacy, ClusterState, Link
from trivet_wire.host.steps import declare_step
from trivet_wire.promotion import Copy, Wait, describe_copy, promotion_delay_ms

# The voters get FAIL at about the same time as the candidate. One that has not read it yet would refuse its vote.
_NEWS_MS: Final = 50
_DELAY_MAX_MS: Final = 500
_DELAY_DIVISOR: Final = 8
_FORCED: Final = b"forced"

_VOTES_REQUESTED: Final = declare_step("election: a replica has requested votes")
_VOTE_SAVED: Final = declare_step("election: a primary has saved its vote, and has not sent it")


def tick(state: ClusterState) -> None:
    """Schedule, start, repeat or cancel this replica's election."""
    candidacy = state.candidacy
    if not _can_be_elected(state):
        if candidacy.request_at_ms != NEVER or candidacy.forced:
            state.candidacy = Candidacy()
        return
    if candidacy.request_at_ms == NEVER:
        _schedule_request(state)
    if candidacy.timeout_at_ms != NEVER and state.now_ms >= candidacy.timeout_at_ms:
        state.log("notice", f"Election in epoch {candidacy.epoch} failed: no majority")
        _record(state, timeline.NOT_ELECTED, f"epoch {candidacy.epoch}, {len(candidacy.votes)} votes")
        _schedule_request(state)
    if state.now_ms >= candidacy.request_at_ms:
        candidacy.request_at_ms = state.now_ms + _unit_ms(state)
        if candidacy.timeout_at_ms == NEVER:
            _request_votes(state)
        elif candidacy.forced or rank(state) == 0:
            # A replica with less data must not take a vote that becomes free before the best one asks again.
            _repeat_request(state)


def due_ms(state: ClusterState) -> int:
    """Return when to call tick(), or NEVER."""
    return earliest(state.candidacy.request_at_ms, state.candidacy.timeout_at_ms)


def start_forced(state: ClusterState) -> None:
    """Start an election for a manual failover. The primary need not have failed."""
    state.candidacy = Candidacy()
    state.candidacy.forced = True
    state.candidacy.request_at_ms = state.now_ms


def _can_be_elected(state: ClusterState) -> bool:
    """Apply the rule for promotions, and update what the shard waits for."""
    primary = state.primary_of(state.myself)
    former_wait, state.standing.wait = state.standing.wait, None
    if primary is None or primary.slots == 0:
        return False
    if state.candidacy.forced:
        return True
    if primary.flags & FAIL == 0 or state.standing.is_unsettled:
        return False
    # Sentinels say what their shards wait for, but they cannot watch a primary that has no address.
    if state.options.replica_no_failover and primary.host:
        return False
    copy = judge_copy(state)
    stale_delay_ms = 0 if state.options.replica_validity_factor == 0 else None
    delay_ms = promotion_delay_ms(copy, NO_FILES not in primary.metadata, stale_delay_ms=stale_delay_ms)
    failed_ms = state.now_ms - max(primary.failed_since_ms, state.started_ms)
    if delay_ms is not None:
        return failed_ms >= delay_ms and not state.options.replica_no_failover
    if not state.follows_record and failed_ms >= state.options.node_timeout_ms and _is_best_replica(state, primary):
        address = f"{primary.host}:{primary.port}" if primary.host else primary.id
        reason = f"the primary has failed and this replica {describe_copy(copy)}"
        state.standing.wait = Wait(address, reason, "CLUSTER FAILOVER FORCE")
        if former_wait is None:
            state.log("warning", str(state.standing.wait))
    return False


def _is_best_replica(state: ClusterState, primary: ClusterNode) -> bool:
    """Only the best one asks for an operator. Another replica may be about to win its election."""
    working = [node for node in state.replicas_of(primary) if node.flags & (FAIL | NO_FAILOVER) == 0]
    return rank(state) == 0 and (state.myself.is_synced or not any(node.is_synced for node in working))


def judge_copy(state: ClusterState) -> Copy:
    """Return what this replica has of its primary's data. Without a stream since its start, any age is possible."""
    copy = state.standing.copy
    if state.has_foreign_data() or copy is Copy.NONE:
        return Copy.NONE
    # An operator who lowers the factor gets a strict limit, which neither witnesses nor later heartbeats extend.
    is_limit_strict = 0 < state.options.replica_validity_factor < DEFAULT_VALIDITY_FACTOR
    if is_limit_strict and state.primary_link_down_ms > _age_max_ms(state):
        return Copy.STALE
    if state.standing.has_last_write and not is_limit_strict:
        return Copy.CURRENT
    primary, woken_ms = state.primary_of(state.myself), state.standing.woken_ms
    if primary is not None and woken_ms != NEVER and primary.answered_ping_ms < woken_ms:
        return Copy.STALE
    age_ms = max(state.primary_link_down_ms, state.primary_silent_ms)
    if primary is not None and primary.answered_ping_ms != NEVER and primary.offset == state.myself.offset:
        # A primary in a long command sends no stream, but its heartbeats show that this replica lacks nothing.
        age_ms = min(age_ms, state.now_ms - primary.answered_ping_ms)
    return copy if age_ms <= _age_max_ms(state) else Copy.STALE


def has_recent_link(state: ClusterState) -> bool:
    """Return whether Redis would let this replica stand. It counts from the end of a link, however silent that was."""
    return (state.primary_link_down_ms or state.primary_silent_ms) <= _age_max_ms(state)


def note_absence(state: ClusterState, absence_ms: int) -> None:
    """After a long pause, old bytes in the socket look like a working stream. Only a new PONG proves one."""
    if absence_ms > _age_max_ms(state):
        state.standing.woken_ms = state.now_ms


def _age_max_ms(state: ClusterState) -> int:
    options = state.options
    # One more node timeout: it takes that long to mark the primary as failed.
    return options.replica_ping_period_ms + options.node_timeout_ms * (options.replica_validity_factor + 1)


def _unit_ms(state: ClusterState) -> int:
    return max(1, min(_DELAY_MAX_MS, state.options.node_timeout_ms // _DELAY_DIVISOR))


def _schedule_request(state: ClusterState) -> None:
    """Set the time of the next vote request."""
    candidacy = state.candidacy
    unit_ms = _unit_ms(state)
    spread_ms = state.random.randint(0, unit_ms) if _has_rival(state) else 0
    # A manual failover whose primary has failed is none: another replica may have more data.
    delay_ms = 0 if candidacy.forced else min(_NEWS_MS, unit_ms) + spread_ms + 2 * unit_ms * rank(state)
    candidacy.request_at_ms = state.now_ms + delay_ms
    candidacy.timeout_at_ms = NEVER
    state.log("notice", f"Election scheduled: requesting votes in {delay_ms} ms (replica rank {rank(state)})")
    _record(state, timeline.SCHEDULED, f"delay {delay_ms} ms, rank {rank(state)}, offset {state.myself.offset}")


def _has_rival(state: ClusterState) -> bool:
    """Return whether another replica may request votes in the same epoch, because its primary is silent too."""
    primaries = [state.primary_of(node) for node in state.other_nodes()]
    return any(each is not None and (each.is_failing() or each.ping_sent_ms != NEVER) for each in primaries)


def _record(state: ClusterState, event: str, detail: str) -> None:
    """Add a step of this replica's election to CLUSTER TIMELINE."""
    state.record(state.primary_of(state.myself), event, state.myself, detail)


def rank(state: ClusterState) -> int:
    """Return how many working replicas of the same primary have more data than this one."""
    primary = state.primary_of(state.myself)
    replicas = state.replicas_of(primary) if primary is not None else []
    working = [node for node in replicas if node.flags & (FAIL | NO_FAILOVER) == 0]
    return len([node for node in working if node.has_more_data(state.myself)])


def _request_votes(state: ClusterState) -> None:
    candidacy = state.candidacy
    assert state.myself.is_replica()
    assert not candidacy.forced or state.manual_failover.until_ms != NEVER, "a forced election ends with its failover"
    candidacy.epoch = greatest_epoch(state) + 1
    candidacy.votes = set()
    candidacy.timeout_at_ms = state.now_ms + state.options.node_timeout_ms
    if candidacy.forced:
        # Later, the primary may run writes again.
        candidacy.timeout_at_ms = min(candidacy.timeout_at_ms, state.manual_failover.until_ms)
    if state.follows_record:
        state.effects.append(RequestPromotion())
        return
    state.current_epoch = candidacy.epoch
    state.todo |= SAVE | SAVE_DURABLY
    state.log("notice", f"Requesting votes for epoch {candidacy.epoch}")
    _record(state, timeline.VOTES_REQUESTED, f"epoch {candidacy.epoch}")
    sending.broadcast(state, messages.AUTH_REQUEST, [_FORCED] if candidacy.forced else [])
    state.reach(_VOTES_REQUESTED)


def _repeat_request(state: ClusterState) -> None:
    """Ask the missing voters again. Their links may have been down, or they did not know of the failure yet."""
    candidacy = state.candidacy
    if candidacy.epoch == state.current_epoch and not state.follows_record:
        for node in state.voters():
            if node.link_is_up and node.id not in candidacy.votes:
                sending.send_message(state, node.link, messages.AUTH_REQUEST, [_FORCED] if candidacy.forced else [])


def count_vote(state: ClusterState, voter: ClusterNode, epoch: int) -> None:
    """Count a vote for this node, and become the primary if it has a majority."""
    candidacy = state.candidacy
    if state.now_ms >= candidacy.timeout_at_ms or not voter.is_voter() or epoch < candidacy.epoch:
        # A vote that comes after the timeout may no longer be valid: the voter may have confirmed the primary's claim.
        return
    candidacy.votes.add(voter.id)
    if len(candidacy.votes) >= state.quorum() and not state.follows_record:
        state.log("notice", f"Election won: becoming the primary in epoch {candidacy.epoch}")
        _record(state, timeline.ELECTED, f"epoch {candidacy.epoch}, {len(candidacy.votes)} votes")
        become_primary(state, candidacy.epoch)


def answer_vote_request(state: ClusterState, link: Link, candidate: ClusterNode, message: Message) -> None:
    """Vote for a replica that requests it, or log the reason for the refusal."""
    reason = _refusal_reason(state, candidate, message)
    if reason:
        state.log("verbose", f"Vote refused to {candidate.id}: {reason}")
        if state.myself.is_voter():
            state.record(state.primary_of(candidate), timeline.VOTE_REFUSED, candidate, reason)
        return
    primary = state.primary_of(candidate)
    assert primary is not None
    assert state.myself.is_voter() and state.last_vote_epoch != state.current_epoch, "one vote in an epoch"
    state.last_vote_epoch = state.current_epoch
    primary.last_vote_ms, primary.last_vote_id = state.now_ms, candidate.id
    state.todo |= SAVE | SAVE_DURABLY
    state.reach(_VOTE_SAVED)
    sending.send_message(state, link.number, messages.AUTH_ACK, [])
    state.log("notice", f"Voted for {candidate.id} in epoch {state.current_epoch}")
    state.record(primary, timeline.VOTED, candidate, f"epoch {state.current_epoch}")


def is_forced(request: Message) -> bool:
    return _FORCED in request.payload


def _refusal_reason(state: ClusterState, candidate: ClusterNode, message: Message) -> str:
    """Return why this node does not vote for a candidate; empty if it does."""
    request = message.sender
    if not state.myself.is_voter():
        return "this node has no vote"
    if request.current_epoch < state.current_epoch:
        return f"requested epoch {request.current_epoch} < current epoch {state.current_epoch}"
    if state.last_vote_epoch == state.current_epoch:
        return f"already voted for epoch {state.current_epoch}"
    return _claim_refusal_reason(state, candidate, message)


def _claim_refusal_reason(state: ClusterState, candidate: ClusterNode, message: Message) -> str:
    request = message.sender
    primary = state.primary_of(candidate)
    if primary is None:
        return "its primary is unknown"
    if IN_SYNC in primary.metadata:
        return "the record of its shard names the primary"
    if primary.flags & FAIL == 0 and not is_forced(message):
        return "its primary is up"
    has_voted = primary.last_vote_ms != NEVER and state.now_ms - primary.last_vote_ms < state.options.node_timeout_ms
    if has_voted and primary.last_vote_id != candidate.id:
        return "another replica got this vote recently"
    for owner in state.voters():
        # Another shard may have given slots to the failed primary, whose claim this node has missed.
        given_up = 0 if same_shard(owner, primary) else state.table.unclaimed
        if owner.slots & request.slots & ~given_up and owner.config_epoch > request.config_epoch:
            return f"node {owner.id} has a newer claim on its slots"
    return ""
