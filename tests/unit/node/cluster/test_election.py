"""Elections by votes of the primaries: which replicas ask for votes, and which of them get one."""

from functools import partial

import pytest

from tests.support.cluster_machines import NODE_TIMEOUT_MS, MachineCluster, MachineNode
from trivet_node.cluster import administration, messages
from trivet_node.cluster.effects import Received, SaveConfig, Send
from trivet_node.cluster.messages import decode_message
from trivet_node.cluster.nodes import FAIL, NEVER
from trivet_node.cluster.options import IN_SYNC
from trivet_node.cluster.timeline import VOTE_REFUSED
from trivet_wire.requests import RequestParser


def ask(
    cluster: MachineCluster, voter: MachineNode, candidate: MachineNode, epoch: int, *, forced: bool = False
) -> bool:
    """Let `candidate` ask `voter` for its vote over a separate link. Return whether it got the vote."""
    state = candidate.state
    primary = state.primary_of(state.myself)
    assert primary is not None
    header = messages.encode_header(state.myself, "", primary, epoch)
    arguments = [b"AUTH-REQ", header] + ([b"forced"] if forced else [])
    effects = voter.machine.step(Received(-999, arguments, candidate.host, voter.host), cluster.now_ms)
    kinds = []
    for effect in effects:
        if isinstance(effect, Send) and effect.link == -999:
            parser = RequestParser()
            parser.feed(effect.data)
            message = decode_message(parser.next() or [], {})
            kinds.append(message.kind)
    return kinds == ["auth-ack"]


@pytest.fixture
def failed() -> MachineCluster:
    """A cluster of three shards with two replicas each, whose first primary has failed. No replica starts an election
    itself.
    """
    cluster = MachineCluster(3, 2)
    cluster.nodes[0].crash()
    cluster.run(2 * NODE_TIMEOUT_MS)
    assert all(cluster.view(node, cluster.nodes[0]).flags & FAIL for node in cluster.nodes[1:])
    return cluster


def test_a_replica_of_a_failed_primary_is_elected() -> None:
    cluster = MachineCluster(3, 1, no_failover=False)
    dead, replica = cluster.nodes[0], cluster.nodes[3]
    before = replica.state.current_epoch
    dead.crash()
    took_ms = cluster.run_until(lambda: cluster.all_healthy(dead) and replica.is_serving, 10_000)
    assert took_ms <= 2 * NODE_TIMEOUT_MS
    assert replica.state.myself.config_epoch > before


def test_a_voter_that_learns_of_the_failure_after_the_request_is_asked_again() -> None:
    cluster = MachineCluster(3, 1, no_failover=False)
    dead, replica = cluster.nodes[0], cluster.nodes[3]
    dead.crash()
    cluster.run(NODE_TIMEOUT_MS - 100)
    late = cluster.nodes[2]
    for node in cluster.nodes:
        if node is not replica:
            cluster.held[node, late] = []
    handle = late.handle_event
    late.handle_event = lambda event: getattr(event, "arguments", [b""])[0] == b"FAIL" or handle(event)
    cluster.run_until(lambda: replica.state.candidacy.votes, NODE_TIMEOUT_MS)
    cluster.run(NODE_TIMEOUT_MS // 5)
    assert [step.event for step in late.state.timeline.failovers[0].steps].count(VOTE_REFUSED) == 1
    cluster.heal()
    cluster.run_until(replica.state.myself.is_primary, NODE_TIMEOUT_MS // 8 + 10)


def delay_ms(cluster: MachineCluster, replica: MachineNode) -> int:
    """Return how long after its primary's FAIL a replica plans to ask for votes."""
    state = replica.state
    cluster.run_until(lambda: state.candidacy.request_at_ms != NEVER, 10_000)
    return state.candidacy.request_at_ms - state.primary_of(state.myself).failed_since_ms


@pytest.mark.release
@pytest.mark.parametrize(("shards", "replicas", "dead"), [(3, 1, 1), (3, 2, 1), (5, 1, 2)])
def test_only_a_replica_with_a_rival_waits_for_a_random_time(shards: int, replicas: int, dead: int) -> None:
    delays_ms = set()
    for seed in range(4):
        cluster = MachineCluster(shards, replicas, no_failover=False, seed=seed)
        for node in cluster.nodes[:dead]:
            node.crash()
        delays_ms.add(delay_ms(cluster, cluster.nodes[shards]))
        cluster.run_until(partial(cluster.all_healthy, *cluster.nodes[:dead]), NODE_TIMEOUT_MS // 2)
    assert delays_ms == {50} if replicas == dead == 1 else len(delays_ms) > 1


@pytest.mark.long
@pytest.mark.parametrize("is_requested", [False, True])
def test_the_replica_with_more_data_goes_first(is_requested: bool) -> None:
    cluster = MachineCluster(3, 2, no_failover=False)
    dead, poorer, richer = cluster.nodes[0], cluster.nodes[3], cluster.nodes[6]
    cluster.run(NODE_TIMEOUT_MS)
    if is_requested:
        # The primary does not answer any more, so this gives no precedence.
        poorer.command(administration.fail_over)
    dead.crash()
    richer.offset += 1000
    cluster.run_until(lambda: richer.is_serving or poorer.is_serving, 10_000)
    assert richer.is_serving
    assert cluster.run_until(lambda: poorer.followed == richer.host, 1000) <= 50


@pytest.mark.long
@pytest.mark.parametrize("has_same_history", [True, False])
def test_a_replica_with_another_history_goes_last(has_same_history: bool) -> None:
    cluster = MachineCluster(3, 2, no_failover=False)
    dead, synchronized, returned = cluster.nodes[0], cluster.nodes[3], cluster.nodes[6]
    synchronized.state.myself.is_synced = True
    synchronized.state.myself.history_id = "a" * 40
    # A replica has restarted with its data; or a former primary has, with writes that its successor did not get.
    returned.state.myself.history_id = "a" * 40 if has_same_history else "b" * 40
    returned.can_synchronize = False
    returned.offset = 1000
    cluster.run(NODE_TIMEOUT_MS)
    dead.crash()
    cluster.run_until(lambda: synchronized.is_serving or returned.is_serving, 10_000)
    assert returned.is_serving == has_same_history


@pytest.mark.long
def test_no_failover_leaves_it_to_others() -> None:
    cluster = MachineCluster(3, 1, no_failover=True)
    cluster.nodes[0].crash()
    cluster.run(20 * NODE_TIMEOUT_MS)
    assert not cluster.nodes[3].is_serving


def test_a_minority_elects_no_replica() -> None:
    cluster = MachineCluster(3, 1, no_failover=False)
    cluster.isolate(cluster.nodes[1], cluster.nodes[3])
    cluster.run(20 * NODE_TIMEOUT_MS)
    assert not cluster.nodes[3].state.myself.is_primary()
    assert cluster.nodes[3].state.last_vote_epoch == 0


@pytest.mark.long
@pytest.mark.parametrize(("factor", "stands"), [(1, False), (0, True)])
def test_a_replica_without_recent_data_does_not_stand(factor: int, stands: bool) -> None:
    cluster = MachineCluster(3, 1, no_failover=False)
    primary, replica = cluster.nodes[0], cluster.nodes[3]
    cluster.options.replica_ping_period_ms = 0
    cluster.options.replica_validity_factor = factor
    cluster.cut(primary, replica)
    cluster.run(5 * NODE_TIMEOUT_MS)
    primary.crash()
    cluster.run(10 * NODE_TIMEOUT_MS)
    assert cluster.view(replica, primary).flags & FAIL
    assert replica.state.myself.is_primary() == stands


def test_forced_elections_need_no_failure() -> None:
    cluster = MachineCluster(3, 1)
    primary, replica = cluster.nodes[0], cluster.nodes[3]
    replica.command(administration.force_election)
    assert cluster.run_until(lambda: replica.is_serving, 1000) <= 20
    assert cluster.run_until(lambda: primary.followed == replica.host, 1000) <= 20


@pytest.mark.long
def test_a_primary_votes_once_in_an_epoch(failed: MachineCluster) -> None:
    voter, first, second = failed.nodes[1], failed.nodes[3], failed.nodes[6]
    epoch = voter.state.current_epoch + 1
    assert ask(failed, voter, first, epoch)
    assert (voter.state.last_vote_epoch, voter.state.current_epoch) == (epoch, epoch)
    assert not ask(failed, voter, first, epoch)
    assert not ask(failed, voter, second, epoch)


@pytest.mark.long
def test_a_primary_votes_for_one_replica_of_a_shard_within_the_node_timeout(failed: MachineCluster) -> None:
    voter, first, second = failed.nodes[1], failed.nodes[3], failed.nodes[6]
    epoch = voter.state.current_epoch + 1
    assert ask(failed, voter, first, epoch)
    assert not ask(failed, voter, second, epoch + 1)
    failed.run(NODE_TIMEOUT_MS)
    assert ask(failed, voter, second, epoch + 2)


@pytest.mark.parametrize("first", ["forced", "automatic"])
def test_an_operator_who_forces_a_running_election_does_not_delay_it(first: str) -> None:
    cluster = MachineCluster(3, 1, no_failover=False)
    replica = cluster.nodes[3]
    cluster.nodes[0].crash()
    replica.state.dropped_kind = "auth-ack"
    if first == "forced":
        replica.command(administration.force_election)
    voters = [node.state for node in cluster.nodes[1:3]]
    cluster.run_until(lambda: all(each.last_vote_epoch for each in voters), 2 * NODE_TIMEOUT_MS)
    replica.command(administration.force_election)
    replica.state.dropped_kind = ""
    cluster.run_until(replica.state.myself.is_primary, NODE_TIMEOUT_MS // 8)


def test_a_vote_is_durable_before_it_is_sent(failed: MachineCluster) -> None:
    voter, candidate = failed.nodes[1], failed.nodes[3]
    header = _header(failed, 3, voter.state.current_epoch + 1)
    event = Received(-5, [b"AUTH-REQ", header], candidate.host, voter.host)
    effects = voter.machine.step(event, failed.now_ms)
    assert isinstance(effects[0], SaveConfig)
    assert effects[0].durably
    assert any(isinstance(effect, Send) and b"AUTH-ACK" in effect.data for effect in effects[1:])


def _header(cluster: MachineCluster, index: int, epoch: int) -> bytes:
    state = cluster.nodes[index].state
    primary = state.primary_of(state.myself)
    assert primary is not None
    return messages.encode_header(state.myself, "", primary, epoch)


def test_old_epochs_get_no_vote(failed: MachineCluster) -> None:
    voter = failed.nodes[1]
    assert not ask(failed, voter, failed.nodes[3], voter.state.current_epoch - 1)


def test_no_vote_against_a_primary_that_is_up(failed: MachineCluster) -> None:
    voter = failed.nodes[1]
    epoch = voter.state.current_epoch + 1
    assert not ask(failed, voter, failed.nodes[5], epoch)
    assert ask(failed, voter, failed.nodes[5], epoch + 1, forced=True)


def test_no_vote_for_claims_that_are_out_of_date(failed: MachineCluster) -> None:
    voter, candidate = failed.nodes[1], failed.nodes[3]
    failed.take_over(failed.nodes[6], 50)
    failed.run(10)
    # A node without the news still reports the old primary as the owner.
    old = candidate.state.nodes[failed.nodes[0].state.myself.id]
    header = messages.encode_header(candidate.state.myself, "", old, 60).replace(b"epoch=50", b"epoch=1")
    effects = voter.machine.step(
        Received(-7, [b"AUTH-REQ", header + b" slots=0-10"], candidate.host, voter.host), failed.now_ms
    )
    assert not any(isinstance(effect, Send) and b"AUTH-ACK" in effect.data for effect in effects)


def test_replicas_have_no_vote(failed: MachineCluster) -> None:
    voter = failed.nodes[4]
    assert not ask(failed, voter, failed.nodes[3], voter.state.current_epoch + 1)


def test_no_replica_of_a_shard_with_an_in_sync_set_gets_a_vote(failed: MachineCluster) -> None:
    voter, candidate = failed.nodes[1], failed.nodes[3]
    primary = voter.state.nodes[candidate.state.myself.primary_id]
    primary.metadata = {IN_SYNC: "1"}
    assert not ask(failed, voter, candidate, 100, forced=True)
    primary.metadata = {}
    assert ask(failed, voter, candidate, 101, forced=True)


def test_a_late_heartbeat_from_before_the_promotion_leaves_the_slots_with_the_winner() -> None:
    cluster = MachineCluster(3, 1)
    old, winner = cluster.nodes[0], cluster.nodes[3]
    slots = old.state.myself.slots
    header = messages.encode_header(winner.state.myself, "", cluster.view(winner, old), winner.state.current_epoch)
    cluster.take_over(winner)
    cluster.run(100)
    old.handle_event(Received(-999, [b"PONG", header], winner.host, old.host))
    assert cluster.view(old, winner).is_primary()
    assert cluster.view(old, winner).slots == slots
