"""Elections: the sentinels choose the one that runs a failover.

    start()            the sentinel becomes a candidate: it raises the epoch, votes for itself and asks for votes
    ask_for_votes()    a candidate asks all other sentinels
    give_vote()        a sentinel answers a candidate
    count_votes()      the candidate counts the answers
    check_result()     won, lost, or not decided yet

An epoch is a number that only grows. A sentinel gives one vote for each group and epoch, to the first candidate that
asks, and saves it before it answers. The winner needs a majority of all known sentinels and at least `quorum` votes.
So each group has at most one leader in an epoch.

After a lost election Redis waits for twice the failover timeout. Here a candidate tries again after a short random
delay. If the votes were split, no failover is running, so the delay is a fraction of a second. If another candidate
won, it is the time that a failover takes. The delay grows with every failure. A sentinel that cannot reach a majority
does not become a candidate.

Random delays separate the candidates only if a request for a vote is quicker than the delay. So where votes are slow,
the sentinels also take turns in the order of their IDs: with many groups, and after a split vote that took long.
(Redis Sentinel documentation, "Configuration epochs"; Raft, section 5.2, for the random delays.)
"""

from collections import Counter
from collections.abc import Iterable
from functools import partial
from typing import Final

from trivet_sentinel.machine import expiry, links, sightings
from trivet_sentinel.machine.events import Reply
from trivet_sentinel.machine.state import Failover, FailoverState, Group, Peer, Sentinel
from trivet_wire.host.steps import declare_step

FIRST_DELAY_MAX_MS: Final = 150
# Each vote rewrites a file with all groups. A turn lasts so long for each ten of them, up to a limit.
_TURN_MS_PER_TEN_GROUPS: Final = 80
_TURN_MAX_MS: Final = 500
SPLIT_DELAY_MS: Final = (30, 300)
SPLIT_DELAY_DOUBLINGS_MAX: Final = 4
# How long the failover of another leader may take before this sentinel tries one itself.
OTHER_LEADER_DELAY_MS: Final = (3000, 4000)
UNREACHABLE_MAJORITY_RECHECK_MS: Final = 500

_CANDIDACY_SAVED: Final = declare_step("sentinel election: a candidate has saved its new epoch")
_VOTE_SAVED: Final = declare_step("sentinel election: a sentinel has saved its vote for another one")


def raise_epoch(sentinel: Sentinel, epoch: int, group: Group | None = None) -> None:
    """Adopt a higher epoch, which another sentinel has sent about `group`, or which a cluster has."""
    if epoch > sentinel.current_epoch:
        sentinel.current_epoch = epoch
        sentinel.announce("+new-epoch", str(epoch), group)
        sentinel.save()


def should_start(sentinel: Sentinel, group: Group) -> bool:
    """Return whether to start an election now. If it is too early, ask for a Tick at the right time."""
    needed_since_ms = group.objectively_down_since_ms
    if needed_since_ms is None and group.wants_handover(sentinel.now_ms):
        needed_since_ms = group.handover_since_ms
    if group.failover is not None or needed_since_ms is None or sentinel.in_tilt:
        return False
    if (group.next_attempt_ms or 0) < needed_since_ms:
        delay_next_attempt(sentinel, group, _first_delay_ms(sentinel, group))
    if not sentinel.is_due(group.next_attempt_ms or 0):
        return False
    reachable = 1 + sum(1 for peer in group.peers.values() if peer.link.is_open)
    if reachable < max(group.majority(), group.settings.quorum):
        sentinel.wake_at(sentinel.now_ms + UNREACHABLE_MAJORITY_RECHECK_MS)
        return False
    return True


def _first_delay_ms(sentinel: Sentinel, group: Group) -> int:
    turn_ms = min(len(sentinel.groups) // 10 * _TURN_MS_PER_TEN_GROUPS, _TURN_MAX_MS)
    rivals = (peer.run_id for peer in group.peers.values() if peer.down_since_ms is None and peer.link.is_open)
    return sentinel.random.randint(0, FIRST_DELAY_MAX_MS) + _rank(sentinel, rivals) * turn_ms


def _rank(sentinel: Sentinel, rivals: Iterable[str]) -> int:
    """Return how many of these sentinels have their turn before this one."""
    return sum(rival < sentinel.my_id for rival in rivals)


def delay_next_attempt(sentinel: Sentinel, group: Group, delay_ms: int) -> None:
    """Start no election for this group before `delay_ms` from now."""
    group.next_attempt_ms = max(group.next_attempt_ms or 0, sentinel.now_ms + delay_ms)


def start(sentinel: Sentinel, group: Group, is_forced: bool = False) -> None:
    """Begin a failover in a new epoch. A forced one (SENTINEL FAILOVER) needs no votes."""
    assert group.failover is None
    sentinel.current_epoch += 1
    now = sentinel.now_ms
    failover = Failover(sentinel.current_epoch, now, FailoverState.WAIT_START, group.primary.run_id, is_forced)
    failover.is_invited = group.objectively_down_since_ms is None and group.wants_handover(now)
    group.failover = failover
    sentinel.announce("+new-epoch", str(failover.epoch), group)
    sentinel.announce_instance("+try-failover", group, group.primary)
    vote = give_vote(sentinel, group, failover.epoch, sentinel.my_id)
    assert vote == (sentinel.my_id, failover.epoch), "the new epoch is not the latest"
    sentinel.reach(_CANDIDACY_SAVED)
    if not is_forced:
        ask_for_votes(sentinel, group)


def is_candidate(group: Group) -> bool:
    """Return whether this sentinel waits for votes of the group's other sentinels."""
    return group.failover is not None and group.failover.state is FailoverState.WAIT_START


def ask_for_votes(sentinel: Sentinel, group: Group) -> None:
    """Ask all other sentinels of the group for their votes; count_votes() counts the answers."""
    for peer in group.peers.values():
        ask_peer(sentinel, group, peer)


def ask_peer(sentinel: Sentinel, group: Group, peer: Peer) -> None:
    """Ask a peer whether the primary is down. A candidate also asks for the peer's vote."""
    epoch, candidate = sentinel.current_epoch, "*"
    if is_candidate(group) and group.failover is not None:
        epoch, candidate = group.failover.epoch, sentinel.my_id
        sightings.ask_peer(sentinel, group, peer)
    address = sentinel.announced_address(group.primary.address)
    request = ("SENTINEL", "is-master-down-by-addr", address.host, str(address.port), str(epoch), candidate)
    # A candidate counts its own vote, so that one must be on disk, too.
    on_reply = partial(_handle_answer, sentinel, group, peer)
    if links.send(sentinel, peer.link, request, on_reply, is_vote=candidate != "*"):
        peer.asked_ms = sentinel.now_ms


def _handle_answer(sentinel: Sentinel, group: Group, peer: Peer, reply: Reply) -> None:
    """Keep what a peer says about the primary, and its vote. The review of the group follows."""
    if not isinstance(reply, list) or len(reply) != 3 or not isinstance(reply[0], int):
        return
    peer.answered_ms = sentinel.now_ms
    peer.says_down = reply[0] == 1
    leader, epoch = reply[1], reply[2]
    if isinstance(leader, bytes) and leader != b"*" and isinstance(epoch, int):
        if epoch > peer.leader_epoch:
            sentinel.log(f"{peer.run_id} voted for {leader.decode()} {epoch}")
            sentinel.record_step(group, "vote", f"{peer.run_id} for {leader.decode()} {epoch}")
        peer.leader, peer.leader_epoch = leader.decode(), epoch
    sentinel.request_review(group)


def give_vote(sentinel: Sentinel, group: Group, epoch: int, candidate: str) -> tuple[str, int]:
    """Vote for `candidate` in `epoch`, unless this sentinel has voted in that epoch or a later one.

    Return the candidate and the epoch of the latest vote. Redis also refuses every epoch below the highest that it has
    seen for any group. Here only the epochs of this group count, so that simultaneous failovers of several groups do
    not take votes from each other.
    """
    raise_epoch(sentinel, epoch, group)
    is_allowed = candidate == sentinel.my_id or expiry.may_vote_for(group, candidate)
    if epoch > group.leader_epoch and epoch > group.config_epoch and is_allowed:
        group.leader, group.leader_epoch = candidate, epoch
        sentinel.announce("+vote-for-leader", f"{candidate} {epoch}", group)
        sentinel.save()
        if candidate != sentinel.my_id:
            sentinel.reach(_VOTE_SAVED)
            delay_next_attempt(sentinel, group, sentinel.random.randint(*OTHER_LEADER_DELAY_MS))
    return group.leader, group.leader_epoch


def count_votes(group: Group, epoch: int) -> Counter[str]:
    """Return the votes that each candidate has got in `epoch`: the answers to ask_for_votes(), and our own vote."""
    votes = Counter(peer.leader for peer in group.peers.values() if peer.leader_epoch == epoch)
    if group.leader_epoch == epoch:
        votes[group.leader] += 1
    return votes


def check_result(sentinel: Sentinel, group: Group, failover: Failover) -> bool:
    """Return whether this sentinel has won the election. If it has lost, end its failover."""
    if failover.is_forced:
        return True
    votes = count_votes(group, failover.epoch)
    assert votes.total() <= group.voters(), "a sentinel has more than one vote"
    needed = max(group.majority(), group.settings.quorum)
    if votes[sentinel.my_id] >= needed:
        return True
    deadline = failover.started_ms + min(sentinel.timing.election_timeout_ms, group.settings.failover_timeout_ms)
    cannot_win = votes[sentinel.my_id] + _missing_votes(group, failover.epoch) < needed
    if max(votes.values(), default=0) >= needed:
        _lose(sentinel, group, sentinel.random.randint(*OTHER_LEADER_DELAY_MS))
    elif cannot_win or sentinel.now_ms >= deadline:
        turn_ms = min(2 * (sentinel.now_ms - failover.started_ms), sentinel.timing.election_timeout_ms)
        _lose(sentinel, group, _split_delay_ms(sentinel, group) + _rank(sentinel, votes) * turn_ms)
    else:
        sentinel.wake_at(deadline)
    return False


def _missing_votes(group: Group, epoch: int) -> int:
    """Return how many reachable peers can still vote in `epoch`. A peer that voted in a later epoch cannot."""
    return sum(1 for peer in group.peers.values() if peer.link.is_open and peer.leader_epoch < epoch)


def _split_delay_ms(sentinel: Sentinel, group: Group) -> int:
    low, high = SPLIT_DELAY_MS
    doublings = min(group.failed_attempts, SPLIT_DELAY_DOUBLINGS_MAX)
    return sentinel.random.randint(low, high * 2**doublings)


def _lose(sentinel: Sentinel, group: Group, delay_ms: int) -> None:
    sentinel.announce_instance("-failover-abort-not-elected", group, group.primary)
    abort_failover(sentinel, group, delay_ms)


def abort_failover(sentinel: Sentinel, group: Group, delay_ms: int) -> None:
    """End this sentinel's failover without a result. The next attempt, in a new epoch, is `delay_ms` from now."""
    assert group.failover is not None and not group.failover.is_promoted(), "clients have the new address already"
    if group.failover.is_manual and group.primary.down_since_ms is None:
        group.timeline.end()
    group.failover = None
    group.failed_attempts += 1
    delay_next_attempt(sentinel, group, delay_ms)
    sentinel.wake_at(group.next_attempt_ms or 0)


def usable_voters(sentinel: Sentinel, group: Group) -> int:
    """Return how many sentinels could vote now, this one included (SENTINEL CKQUORUM)."""
    return sentinel.can_save + sum(peer.can_vote() for peer in group.peers.values())


def majority_problem(group: Group, usable: int) -> str:
    """Return Redis' text about too few `usable` sentinels; empty if they are enough."""
    problems = []
    if usable < group.settings.quorum:
        problems.append("Not enough available Sentinels to reach the specified quorum for this master")
    if usable < group.majority():
        problems.append("Not enough available Sentinels to reach the majority and authorize a failover")
    return ". ".join(problems)
