"""A primary that returns asks the others whether it still owns its slots, before it runs a write."""

import pytest

from tests.support.cluster_machines import NODE_TIMEOUT_MS, MachineCluster, MachineNode, cluster_options
from trivet_node.cluster import messages
from trivet_node.cluster.administration import apply_options
from trivet_node.cluster.effects import Received, Tick
from trivet_node.cluster.nodes import FAIL
from trivet_node.cluster.slot_migration import ask_about_claim

PAUSE_MS = 600


def confirmations(node: MachineNode) -> int:
    return node.state.message_counts.received.get("claim-ack", 0)


def test_a_paused_primary_runs_writes_as_soon_as_the_others_confirm() -> None:
    cluster = MachineCluster(3, 1)
    primary = cluster.nodes[0]
    primary.pause()
    cluster.run(PAUSE_MS)
    primary.resume()
    assert not primary.write()
    assert primary.state.healthy, "reads continue"
    assert cluster.run_until(primary.write, 1000) <= 5
    assert confirmations(primary) == 5


def test_a_short_pause_needs_no_confirmation() -> None:
    cluster = MachineCluster(3, 1)
    primary = cluster.nodes[0]
    primary.pause()
    cluster.run(200)
    primary.resume()
    assert primary.write()


def test_a_primary_that_nobody_could_replace_does_not_wait() -> None:
    cluster = MachineCluster(1)
    primary = cluster.nodes[0]
    primary.pause()
    cluster.run(10 * NODE_TIMEOUT_MS)
    primary.resume()
    assert primary.write()


@pytest.mark.parametrize("shards", [1, 3])
def test_a_primary_that_was_replaced_while_it_was_paused_runs_no_write(shards: int) -> None:
    cluster = MachineCluster(shards, 1)
    old, new = cluster.nodes[0], cluster.nodes[shards]
    old.pause()
    cluster.run(PAUSE_MS)
    cluster.take_over(new)
    # The node has not even received the news when it continues.
    old.resume()
    assert not old.write()
    cluster.run_until(lambda: old.write() or old.followed == new.host, 1000)
    assert old.followed == new.host


@pytest.mark.parametrize("shards", [1, 3])
def test_heartbeats_that_waited_while_a_primary_loaded_prove_nothing(shards: int) -> None:
    cluster = MachineCluster(shards, 1)
    old, new = cluster.nodes[0], cluster.nodes[shards]
    old.crash()
    old.restart(loading_ms=3 * NODE_TIMEOUT_MS)
    cluster.run(3 * NODE_TIMEOUT_MS - 1)
    cluster.take_over(new)
    cluster.run_until(lambda: old.write() or old.followed == new.host, 1000)
    assert old.followed == new.host


def test_a_restarted_primary_waits_half_a_second_for_a_replica_that_is_down() -> None:
    cluster = MachineCluster(3, 1)
    primary, replica = cluster.nodes[0], cluster.nodes[3]
    replica.crash()
    primary.crash()
    primary.restart()
    assert 500 <= cluster.run_until(primary.write, 5000) <= 510


def test_a_returned_primary_waits_a_node_timeout_for_a_replica_that_hangs() -> None:
    cluster = MachineCluster(3, 1)
    primary, replica = cluster.nodes[0], cluster.nodes[3]
    primary.pause()
    cluster.run(PAUSE_MS)
    replica.pause()
    primary.resume()
    before = confirmations(primary)
    assert NODE_TIMEOUT_MS <= cluster.run_until(primary.write, 5000) <= NODE_TIMEOUT_MS + 10
    # The others have confirmed the claim again at the end: by then they would know of a takeover.
    assert confirmations(primary) >= before + 2 * 4


def test_a_primary_whose_replica_may_win_an_election_is_not_confirmed() -> None:
    cluster = MachineCluster(3, 1)
    primary, voter = cluster.nodes[0], cluster.nodes[1]
    cluster.view(voter, primary).last_vote_ms = cluster.now_ms + PAUSE_MS
    primary.pause()
    cluster.run(PAUSE_MS)
    cluster.nodes[2].pause()
    primary.resume()
    assert NODE_TIMEOUT_MS <= cluster.run_until(primary.write, 5000) <= NODE_TIMEOUT_MS + 110


def test_a_primary_that_confirmed_a_claim_ignores_older_news_of_a_failure() -> None:
    cluster = MachineCluster(3, 1)
    primary, voter, reporter = cluster.nodes[:3]
    primary.pause()
    cluster.run_until(lambda: cluster.view(voter, primary).flags & FAIL != 0, 5000)
    primary.resume()
    cluster.run_until(primary.write, 1000)
    assert not cluster.view(voter, primary).is_failing()
    header = messages.encode_header(reporter.state.myself, "", reporter.state.myself, 0)
    late = Received(-999, [b"FAIL", header, primary.state.myself.id.encode()], reporter.host, voter.host)
    voter.handle_event(late)
    assert not cluster.view(voter, primary).is_failing()
    cluster.run(NODE_TIMEOUT_MS + 1)
    voter.handle_event(late)
    assert cluster.view(voter, primary).flags & FAIL


@pytest.mark.long
def test_a_node_that_was_paused_suspects_no_other_because_of_it() -> None:
    cluster = MachineCluster(3, 1)
    node = cluster.nodes[0]
    for _ in range(20):
        node.pause()
        cluster.run(NODE_TIMEOUT_MS - 300)
        node.resume()
        cluster.run(300)
        assert not any(other.is_failing() for other in node.state.other_nodes())


def requests(node: MachineNode) -> int:
    return node.state.message_counts.sent.get("claim-req", 0)


def set_node_timeout(cluster: MachineCluster, timeout_ms: int) -> None:
    for node in cluster.nodes:
        node.command(lambda state: apply_options(state, cluster_options(timeout_ms, replica_no_failover=True)))


@pytest.fixture
def large():
    """Primaries whose machine is overloaded, so that each message waits."""
    cluster = MachineCluster(30)
    cluster.delays_ms = (120, 120)
    return cluster


@pytest.mark.release
def test_slow_answers_do_not_multiply_the_requests_of_a_large_cluster(large) -> None:
    for node in large.nodes:
        node.pause()
    large.run(PAUSE_MS)
    for node in large.nodes:
        node.resume()
    assert not any(node.write() for node in large.nodes)
    large.run_until(lambda: all(node.write() for node in large.nodes), 300, every_ms=10)
    assert {requests(node) for node in large.nodes} == {29}


@pytest.mark.long
def test_a_new_doubt_waits_for_the_next_round_and_needs_new_answers(large) -> None:
    primary = large.nodes[0]
    for _ in range(5):
        primary.command(ask_about_claim)
        large.run(10)
    assert requests(primary) == 29
    large.run(250)
    assert (confirmations(primary), primary.write()) == (29, False)
    large.run_until(primary.write, 300, every_ms=10)


@pytest.mark.long
def test_answers_of_different_rounds_add_up_if_a_round_lasts_as_long_as_an_answer(large) -> None:
    primary, *others = large.nodes
    large.delays_ms = (10, 10)
    set_node_timeout(large, 600)
    for node in others[10:]:
        node.state.dropped_kind = messages.CLAIM_REQUEST
    primary.command(ask_about_claim)
    large.run(100)
    assert not primary.write()
    for node in others[10:20]:
        node.state.dropped_kind = ""
    large.run_until(primary.write, 300, every_ms=10)


@pytest.mark.long
def test_between_rounds_a_primary_that_may_have_to_defend_a_slot_hears_its_replica() -> None:
    cluster = MachineCluster(16, 1)
    set_node_timeout(cluster, 60_000)
    primary, replica, claimant = cluster.nodes[0], cluster.nodes[16], cluster.nodes[-1]
    claimant.pause()
    for node in cluster.nodes[1:]:
        node.state.dropped_kind = messages.CLAIM_REQUEST
    cluster.view(primary, claimant).missed_slots = 1
    primary.command(ask_about_claim)
    for _ in range(100):
        cluster.run(10)
        assert cluster.now_ms - cluster.view(primary, replica).answered_ping_ms <= 200


def promoted_by_sentinels(cluster: MachineCluster, unreachable: list[MachineNode]) -> MachineNode:
    old, new = cluster.nodes[0], cluster.nodes[len(cluster.nodes) // 2]
    old.crash()
    for node in unreachable:
        cluster.cut(new, node)
    cluster.take_over(new, epoch=100)
    return new


@pytest.mark.parametrize(("unreachable", "may_write"), [(0, True), (2, True), (3, False)])
def test_a_replica_that_sentinels_promote_writes_once_most_primaries_have_heard_it(unreachable, may_write) -> None:
    cluster = MachineCluster(5, 1)
    cluster.delays_ms = (10, 10)
    new = promoted_by_sentinels(cluster, cluster.nodes[1 : 1 + unreachable])
    assert not new.write()
    cluster.run(300)
    assert new.write() is may_write
    cluster.heal()
    cluster.run_until(new.write, 100)


def test_a_promoted_replica_that_nobody_hears_asks_in_rounds_over_the_links_of_the_others() -> None:
    """A firewall can stop only the connections that it opens itself."""
    cluster = MachineCluster(3, 1)
    new = promoted_by_sentinels(cluster, cluster.nodes[1:3])
    for voter in cluster.nodes[1:3]:
        cluster.view(new, voter).link_is_up = False
    for _ in range(25):
        cluster.run(10)
        new.handle_event(Tick())
    # Two voters in two rounds. The round at the promotion found their links up.
    assert requests(new) == 2 * 2


def test_a_primary_that_has_just_taken_over_waits_for_the_former_one_as_for_a_replica() -> None:
    """It has not heard yet that the former primary follows it, and that node may have taken the slots back."""
    cluster = MachineCluster(3, 1)
    old, new = cluster.nodes[0], cluster.nodes[3]
    old.pause()
    cluster.take_over(new)
    cluster.run(50)
    new.command(ask_about_claim)
    assert cluster.run_until(new.write, 5000) >= 500


def test_the_end_of_the_wait_for_a_silent_replica_outdates_only_earlier_answers() -> None:
    """Until then, the primary does not ask the voters again while their answers last."""
    cluster = MachineCluster(3, 1)
    primary, replica = cluster.nodes[0], cluster.nodes[3]
    replica.pause()
    primary.command(ask_about_claim)
    cluster.run(NODE_TIMEOUT_MS // 4)
    assert (confirmations(primary), primary.write()) == (4, False)
