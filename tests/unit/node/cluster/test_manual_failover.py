"""CLUSTER FAILOVER: the replica takes over from a working primary, and no acknowledged write is lost."""

import contextlib
from functools import partial

import pytest

from tests.support.amount import scaled
from tests.support.cluster_machines import NODE_TIMEOUT_MS, MachineCluster, MachineNode
from trivet_node.cluster import administration, messages, timeline
from trivet_node.cluster.effects import Effect, Event, Received
from trivet_node.cluster.nodes import NEVER
from trivet_node.cluster.state import ClusterState
from trivet_node.command import CommandError

pytestmark = pytest.mark.long

GIVES_UP_MS = 5000


class Writer:
    """Writes to a primary all the time. `acknowledged` is the offset of the last write that succeeded."""

    def __init__(self, cluster: MachineCluster, primary: MachineNode) -> None:
        self.cluster = cluster
        self.primary = primary
        self.acknowledged = 0
        self.last_ms = 0
        self._write()

    def _write(self) -> None:
        if self.primary.write():
            self.acknowledged = self.primary.offset
            self.last_ms = self.cluster.now_ms
        self.cluster.after(1, self._write)


@pytest.fixture
def cluster() -> MachineCluster:
    """Three primaries with one replica each. No replica starts an election itself."""
    return MachineCluster(3, 1)


def fail_over(replica: MachineNode) -> None:
    replica.command(administration.fail_over)


def test_the_replica_takes_over_with_every_acknowledged_write(cluster: MachineCluster) -> None:
    primary, replica = cluster.nodes[0], cluster.nodes[3]
    writer = Writer(cluster, primary)
    cluster.run(500)
    fail_over(replica)
    cluster.run_until(lambda: replica.is_serving, 1000)
    assert replica.offset >= writer.acknowledged > 400
    cluster.run_until(lambda: primary.followed == replica.host, 1000)
    assert replica.offset >= writer.acknowledged
    assert not replica.state.must_hold_writes()


def test_a_replica_with_older_data_synchronizes_first(cluster: MachineCluster) -> None:
    primary, replica = cluster.nodes[0], cluster.nodes[3]
    # A former primary has lost its last writes, and has not followed its successor yet.
    replica.can_synchronize = False
    replica.offset = 1_000_000
    writer = Writer(cluster, primary)
    cluster.run(500)
    fail_over(replica)
    cluster.run(300)
    assert replica.state.myself.is_replica()
    replica.can_synchronize = True
    cluster.run_until(lambda: replica.is_serving, 1000)
    assert 1_000_000 > replica.offset >= writer.acknowledged > 400


@pytest.mark.parametrize("kind", [messages.MANUAL_START, messages.MANUAL_PAUSED])
def test_the_replica_repeats_a_request_that_is_lost(cluster: MachineCluster, kind: str) -> None:
    primary, replica = cluster.nodes[0], cluster.nodes[3]
    receiver = primary if kind == messages.MANUAL_START else replica
    receiver.state.dropped_kind = kind
    fail_over(replica)
    cluster.run(300)
    assert replica.state.myself.is_replica()
    receiver.state.dropped_kind = ""
    cluster.run_until(lambda: replica.is_serving, 1000)
    for node in (primary, replica):
        events = [step.event for step in node.state.timeline.failovers[0].steps]
        assert events.count(timeline.WRITES_PAUSED) == 1


def test_a_new_replica_can_take_over_at_once(cluster: MachineCluster) -> None:
    primary, replica = cluster.nodes[1], cluster.nodes[3]
    for voter in cluster.nodes[:3]:
        # The news of the replica's new primary does not arrive.
        voter.state.dropped_kind = messages.PONG
    replica.command(lambda state: administration.replicate(state, primary.state.myself.id, False))
    fail_over(replica)
    cluster.run_until(lambda: replica.is_serving, 1000)


def test_a_vote_request_that_arrives_late_does_not_demote_the_winner(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = MachineCluster(3, 2)
    voter, winner, sibling = cluster.nodes[1], cluster.nodes[3], cluster.nodes[6]
    late: list[tuple[MachineNode, Event]] = []

    def hold_requests(process: MachineNode) -> None:
        handle = process.handle_event

        def handle_or_hold(event: Event) -> None:
            if isinstance(event, Received) and event.arguments[0] == b"AUTH-REQ":
                late.append((process, event))
            else:
                handle(event)

        monkeypatch.setattr(process, "handle_event", handle_or_hold)

    hold_requests(sibling)
    hold_requests(voter)
    winner.command(administration.force_election)
    cluster.run_until(lambda: sibling.followed == winner.host and winner.is_serving, 2000)
    monkeypatch.undo()
    assert {process for process, _ in late} == {sibling, voter}
    slots = winner.state.myself.slots
    for process, event in late:
        process.handle_event(event)
        assert process.state.nodes[winner.state.myself.id].slots == slots
    cluster.run(2 * NODE_TIMEOUT_MS)
    assert sibling.followed == winner.host


def test_a_silent_primary_is_not_replaced(cluster: MachineCluster) -> None:
    primary, replica = cluster.nodes[0], cluster.nodes[3]
    primary.pause()
    fail_over(replica)
    cluster.run(GIVES_UP_MS + 2 * NODE_TIMEOUT_MS)
    assert replica.state.myself.is_replica()
    assert replica.state.candidacy.votes == set()


def test_the_primary_continues_if_the_replica_gets_no_votes(cluster: MachineCluster) -> None:
    primary, replica = cluster.nodes[0], cluster.nodes[3]
    writer = Writer(cluster, primary)
    for voter in cluster.nodes[1:3]:
        voter.state.dropped_kind = "auth-req"
    fail_over(replica)
    cluster.run(GIVES_UP_MS - 100)
    assert writer.last_ms < cluster.now_ms - GIVES_UP_MS + 200, "the primary still runs writes"
    cluster.run(NODE_TIMEOUT_MS)
    assert writer.last_ms >= cluster.now_ms - 1
    cluster.run(GIVES_UP_MS)
    assert replica.state.myself.is_replica()


def test_a_primary_that_hears_nothing_of_its_successor_runs_no_writes(cluster: MachineCluster) -> None:
    primary, replica = cluster.nodes[0], cluster.nodes[3]
    writer = Writer(cluster, primary)
    cluster.run(500)
    fail_over(replica)
    cluster.run_until(lambda: replica.state.manual_failover.offset != NEVER, 1000)
    # The stream has arrived just before the primary is cut off.
    replica.offset = primary.offset
    cluster.isolate(primary)
    cluster.run_until(lambda: replica.is_serving, 1000)
    cluster.run(GIVES_UP_MS + 2 * NODE_TIMEOUT_MS)
    cluster.heal()
    cluster.run_until(lambda: primary.followed == replica.host, 5000)
    assert replica.offset >= writer.acknowledged


def test_a_successor_that_was_cut_off_at_once_does_not_return(
    cluster: MachineCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    primary, replica = cluster.nodes[0], cluster.nodes[3]
    writer = Writer(cluster, primary)
    perform = replica.perform

    def perform_alone(effects: list[Effect]) -> None:
        if replica.state.myself.slots:
            cluster.isolate(replica)
        perform(effects)

    monkeypatch.setattr(replica, "perform", perform_alone)
    fail_over(replica)
    cluster.run(GIVES_UP_MS + 5 * NODE_TIMEOUT_MS)
    assert replica.state.myself.slots
    assert writer.last_ms >= cluster.now_ms - 1, "the primary has given up and continues"
    monkeypatch.undo()
    cluster.heal()
    cluster.run_until(lambda: replica.followed == primary.host, 5 * NODE_TIMEOUT_MS)
    cluster.run(1)
    assert writer.last_ms >= cluster.now_ms - 1


def test_a_forced_failover_ends_after_a_while(cluster: MachineCluster) -> None:
    replica = cluster.nodes[3]
    for voter in cluster.nodes[1:3]:
        voter.state.dropped_kind = "auth-req"
    replica.command(administration.force_election)
    cluster.run(GIVES_UP_MS + 100)
    for voter in cluster.nodes[1:3]:
        voter.state.dropped_kind = ""
    cluster.run(GIVES_UP_MS)
    assert replica.state.myself.is_replica()


def test_an_election_ends_when_another_replica_takes_over() -> None:
    cluster = MachineCluster(3, 2)
    loser, winner = cluster.nodes[3], cluster.nodes[6]
    for voter in cluster.nodes[1:3]:
        voter.state.dropped_kind = "auth-req"
    loser.command(administration.force_election)
    cluster.run(10)
    winner.command(lambda state: administration.take_over_shard(state, None))
    cluster.run(100)
    assert loser.followed == winner.host
    epoch = loser.state.current_epoch
    # Without its manual failover, the election would start again all the time.
    cluster.run(2 * GIVES_UP_MS)
    assert loser.state.current_epoch == epoch


@pytest.mark.parametrize("seed", range(scaled(2)))
def test_no_write_is_lost_whatever_is_paused_or_cut_off(seed: int) -> None:
    """Nodes are paused and cut off at random, and only CLUSTER FAILOVER promotes replicas."""
    cluster = MachineCluster(3, 1, seed=seed)
    random = cluster.random
    cluster.delays_ms = (0, random.choice((1, 20, 100, 300)))
    primary, replica = cluster.nodes[0], cluster.nodes[3]
    writer = Writer(cluster, primary)
    promoted: list[int] = []
    perform = replica.perform

    def note_promotion(effects: list[Effect]) -> None:
        if replica.state.myself.slots and not promoted:
            promoted.append(replica.offset)
        perform(effects)

    replica.perform = note_promotion  # type: ignore[method-assign]
    cluster.run(500)
    for _ in range(3):
        cluster.after(random.randint(0, 3000), lambda: fail_over_if_possible(replica))
        disturbed = random.choice((primary, replica, replica, cluster.nodes[1]))
        begin_ms = random.randint(0, 3000)
        end_ms = begin_ms + random.choice((200, 2000, 12_000))
        if random.random() < 0.7:
            cluster.after(begin_ms, disturbed.pause)
            cluster.after(end_ms, disturbed.resume)
        else:
            cluster.after(begin_ms, partial(cluster.isolate, disturbed))
            cluster.after(end_ms, cluster.heal)
        cluster.run(16_000)
    cluster.run_until(cluster.all_healthy, 30_000)
    cluster.run(3 * NODE_TIMEOUT_MS)
    owner = replica if replica.state.myself.slots else primary
    assert owner.is_serving
    if owner is replica:
        assert promoted[0] >= writer.acknowledged, f"seed {seed}: {writer.acknowledged - promoted[0]} writes are lost"


def fail_over_if_possible(replica: MachineNode) -> None:
    if replica.is_running:
        with contextlib.suppress(CommandError):
            replica.command(check_and_fail_over)


def check_and_fail_over(state: ClusterState) -> None:
    administration.check_may_fail_over(state, needs_primary=True)
    administration.fail_over(state)
