"""CLUSTER FAILOVER: a replica takes over from its working primary, and no acknowledged write is lost.

    1. The replica sends MFSTART to its primary, and repeats it until an answer comes.
    2. The primary pauses writes, and answers with MFPAUSED: the end of its stream.
    3. When the replica has applied the stream up to there, it requests votes. The voters need not regard the primary as
       failed.
    4. The replica wins and claims the slots. The primary becomes its replica, and redirects the waiting clients.

After five seconds both give up. The replica then ignores late votes. The primary continues only when the other nodes
have confirmed its slots (confirmation.py), because it may not have heard of the new primary yet. It claims them with a
new epoch, in case no other node has heard of it either.

A primary that runs a long command waits for its end, but only for half of that time. Then it answers with the end of
what it has sent. It has acknowledged no later write, and withholds those replies (server/output.py).

CLUSTER FAILOVER FORCE begins with step 3. The primary does not pause, but gives up in the same way. A primary that has
restarted with older data than a replica has begins with step 2: it sends MFPAUSED without a request. (Redis: "CLUSTER
manual failover" in cluster.c.)

A primary that shuts down, or whose disk has failed, invites a replica to begin with step 1: it sends MFSTART itself.
"""

from typing import Final

from trivet_node.cluster import confirmation, election, messages, sending, timeline, versions
from trivet_node.cluster.effects import PauseWrites
from trivet_node.cluster.messages import Message
from trivet_node.cluster.nodes import FAIL, NEVER, NO_FAILOVER, PFAIL, ClusterNode, earliest
from trivet_node.cluster.state import Candidacy, ClusterState, Link, ManualFailover
from trivet_wire.host.steps import declare_step

_TIMEOUT_MS: Final = 5000
# How often the replica compares its offset with that of the primary.
_POLL_MS: Final = 5
# How often the replica repeats its request to the primary: a message is lost when its connection is replaced.
_REPEAT_MS: Final = 100
# The request in the MFSTART or MFPAUSED of a primary that hands over by itself.
_UNREQUESTED: Final = b"0"

_PAUSED: Final = declare_step("manual failover: the primary has paused writes, and has not told its replica")
_CAUGHT_UP: Final = declare_step("manual failover: the replica has all writes")


def start(state: ClusterState, primary: ClusterNode) -> None:
    """Ask the primary to pause writes, and take over when this replica has all of them."""
    state.manual_failover = ManualFailover(state.now_ms + _TIMEOUT_MS)
    state.manual_failover.request = b"%d" % state.now_ms
    state.record(primary, timeline.REQUESTED, state.myself)
    _send_request(state, primary)


def _send_request(state: ClusterState, primary: ClusterNode) -> None:
    manual = state.manual_failover
    manual.repeat_at_ms = state.now_ms + _REPEAT_MS
    if not _is_unlinked(state) and versions.understands(primary, messages.MANUAL_START):
        sending.send_message(state, primary.link, messages.MANUAL_START, [manual.request])


def start_forced(state: ClusterState) -> None:
    """Request votes at once, without asking the primary."""
    state.manual_failover = ManualFailover(state.now_ms + _TIMEOUT_MS)
    state.record(state.primary_of(state.myself), timeline.REQUESTED, state.myself, "forced")
    election.start_forced(state)


def note_vote_request(state: ClusterState, candidate: ClusterNode, request: Message) -> None:
    """If a replica of this primary forces an election, it can win and fail before anyone has heard of that."""
    is_own = state.myself.is_primary() and candidate.primary_id == state.myself.id
    if is_own and election.is_forced(request) and state.manual_failover.until_ms == NEVER:
        state.manual_failover = ManualFailover(state.now_ms + _TIMEOUT_MS)


def handover_obstacle(state: ClusterState, has_replication_link: bool) -> str:
    """Return why no replica can take over from this primary; empty if one may."""
    if not state.myself.is_voter():
        return "this node has no slots"
    # A replica that has just restarted can synchronize before the bus reaches it again.
    if not has_replication_link and not any(replica.link_is_up for replica in _successors(state)):
        return "no replica is reachable"
    voters = [node for node in state.voters() if node is state.myself or _is_reachable(node)]
    return "" if len(voters) >= state.quorum() else "most primaries are not reachable"


def has_automatic_successor(state: ClusterState) -> bool:
    return any(replica.flags & NO_FAILOVER == 0 for replica in _successors(state))


def invite(state: ClusterState, turn: int, is_automatic: bool = False) -> None:
    """Invite a replica to take over, unless one is doing so. Each `turn` has another replica, turn 0 the best one.

    If no operator has asked for it, the failover `is_automatic`, and obeys `cluster-replica-no-failover`.
    """
    replicas = [each for each in _successors(state) if not is_automatic or each.flags & NO_FAILOVER == 0]
    if replicas and state.manual_failover.until_ms == NEVER:
        replica = replicas[turn % len(replicas)]
        if replica.link_is_up and replica.is_synced and versions.understands(replica, messages.MANUAL_START):
            sending.send_message(state, replica.link, messages.MANUAL_START, [_UNREQUESTED])


def _successors(state: ClusterState) -> list[ClusterNode]:
    """Return the replicas that may take over, the best first."""
    replicas = [node for node in state.replicas_of(state.myself) if _is_reachable(node)]
    return sorted(replicas, key=_rank)


def _rank(replica: ClusterNode) -> tuple[bool, bool, str]:
    # The offsets in gossip have different ages. The order must also stay the same from turn to turn.
    return not replica.is_synced, replica.flags & NO_FAILOVER != 0, replica.id


def _is_reachable(node: ClusterNode) -> bool:
    return not node.refuses_connections and node.flags & (FAIL | PFAIL) == 0


def _handle_invitation(state: ClusterState, primary: ClusterNode) -> None:
    if state.accepts_handover and state.primary_link_down_ms == 0 and state.manual_failover.until_ms == NEVER:
        state.log("notice", f"Primary {primary.id} asks to be replaced: starting a manual failover")
        start(state, primary)


def tick(state: ClusterState) -> None:
    """Request votes if this replica has all writes. Hand over to a replica with newer data. Give up if it is time."""
    manual = state.manual_failover
    if manual.until_ms == NEVER:
        replica = confirmation.successor(state)
        if replica is not None and replica.kinds is not None:
            state.log("warning", f"Replica {replica.id} has newer data than this node has loaded: it must take over")
            _pause_for(state, replica.link, replica, _UNREQUESTED)
        return
    if state.now_ms >= manual.until_ms:
        _give_up(state)
    elif manual.repeat_at_ms != NEVER and state.now_ms >= manual.repeat_at_ms:
        primary = state.primary_of(state.myself)
        assert primary is not None, "a change of the role ends the manual failover"
        _send_request(state, primary)
    elif manual.offset == NEVER or state.candidacy.forced:
        return
    elif _is_unlinked(state):
        manual.offset, manual.repeat_at_ms = NEVER, state.now_ms + _REPEAT_MS
    elif state.myself.offset >= manual.offset and state.shard_slots() != 0:
        state.log("notice", "This replica has all writes of its paused primary, so the manual failover can start.")
        state.reach(_CAUGHT_UP)
        election.start_forced(state)


def _is_unlinked(state: ClusterState) -> bool:
    """Return whether this replica must wait for its replication link, and only then ask for the end of the stream.

    Its offset can belong to another history, or the primary has restarted and forgotten its pause. The primary hands
    over without a request only to a replica that continues its history.
    """
    return state.manual_failover.request != _UNREQUESTED and state.primary_link_down_ms != 0


def due_ms(state: ClusterState) -> int:
    """Return when to call tick(), or NEVER."""
    manual = state.manual_failover
    if manual.offset != NEVER and not state.candidacy.forced:
        return min(manual.until_ms, state.now_ms + _POLL_MS)
    return earliest(manual.until_ms, manual.repeat_at_ms)


def receive(state: ClusterState, link: Link, sender: ClusterNode, message: Message) -> None:
    """Handle MFSTART on the primary, and MFPAUSED or an invitation on its replica."""
    if message.kind == messages.MANUAL_START and message.payload[0] == _UNREQUESTED:
        if state.myself.primary_id == sender.id:
            _handle_invitation(state, sender)
    elif message.kind == messages.MANUAL_START:
        _handle_request(state, link, sender, message.payload[0])
    elif message.payload[0] == _UNREQUESTED or message.sender.stream_id == state.stream_id:
        # With another ID, the replication link leads to an earlier process of the primary. The replica asks again.
        _primary_paused(state, sender, message.payload[0], int(message.payload[1]))


def _handle_request(state: ClusterState, link: Link, sender: ClusterNode, request: bytes) -> None:
    if not state.myself.is_primary() or sender.primary_id != state.myself.id:
        return
    manual = state.manual_failover
    if manual.replica_id != sender.id or manual.request != request:
        if confirmation.awaits_other_replica(state, sender):
            # The sender repeats its request.
            state.log("verbose", f"Manual failover to {sender.id} must wait: another replica may have taken over")
            return
        state.log("warning", f"Manual failover requested by replica {sender.id}.")
        _pause_for(state, link.number, sender, request)
        return
    manual.link = link.number
    if manual.has_paused:
        _send_answer(state)


def _pause_for(state: ClusterState, link: int, replica: ClusterNode, request: bytes) -> None:
    """Pause writes for a replica of this node. The answer follows when no command runs any more."""
    state.record(state.myself, timeline.REQUESTED, replica)
    manual = ManualFailover(state.now_ms + _TIMEOUT_MS)
    manual.replica_id = replica.id
    manual.link = link
    manual.request = request
    state.manual_failover = manual
    state.effects.append(PauseWrites())


def is_pause_overdue(state: ClusterState) -> bool:
    """Return whether this primary must answer its replica now, although a command still runs."""
    manual = state.manual_failover
    return manual.replica_id != "" and not manual.has_paused and state.now_ms >= manual.until_ms - _TIMEOUT_MS // 2


def report_paused(state: ClusterState) -> None:
    """Tell the replica the end of this primary's stream. No later write may be acknowledged."""
    manual = state.manual_failover
    if manual.replica_id:
        assert state.myself.is_primary(), "a change of the role ends the manual failover"
        manual.has_paused = True
        state.reach(_PAUSED)
        state.record(state.myself, timeline.WRITES_PAUSED, detail=f"offset {state.myself.offset}")
        _send_answer(state)


def _send_answer(state: ClusterState) -> None:
    manual = state.manual_failover
    assert manual.has_paused and state.must_hold_writes(), "the offset is final only while writes wait"
    parts = [manual.request, b"%d" % state.myself.offset]
    sending.send_message(state, manual.link, messages.MANUAL_PAUSED, parts)


def _primary_paused(state: ClusterState, sender: ClusterNode, request: bytes, offset: int) -> None:
    """Wait from now on until this replica has applied the stream up to `offset`."""
    if request == _UNREQUESTED and state.manual_failover.until_ms == NEVER and state.myself.primary_id == sender.id:
        # This node must give up before its primary does.
        state.manual_failover = ManualFailover(state.now_ms + _TIMEOUT_MS // 2)
        state.manual_failover.request = request
    manual = state.manual_failover
    if manual.request == request and state.myself.primary_id == sender.id and manual.offset == NEVER:
        state.log("notice", f"The primary has paused writes at offset {offset}")
        state.record(sender, timeline.WRITES_PAUSED, detail=f"offset {offset}")
        manual.offset = offset
        manual.repeat_at_ms = NEVER


def _give_up(state: ClusterState) -> None:
    state.log("warning", "Manual failover timed out.")
    state.record(state.shard_primary(state.myself), timeline.GAVE_UP, state.myself)
    state.manual_failover = ManualFailover(NEVER)
    if state.myself.is_primary():
        state.renews_claim = True
        confirmation.require_confirmation(state)
    elif state.candidacy.forced:
        state.candidacy = Candidacy()
