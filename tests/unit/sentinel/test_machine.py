"""The sentinel machine: failure detection, elections, failover and TILT."""

import pytest

from tests.support.sentinel_harness import MY_ID, OTHER_ID, PRIMARY, REPLICA, SECOND_REPLICA, THIRD_ID, SentinelHarness
from trivet_sentinel.machine import groups
from trivet_sentinel.machine.events import CloseLink, Crash, LinkLost, Reach, ResetOnClose, SaveState, Tick, Transmit
from trivet_sentinel.machine.selection import select_replica
from trivet_sentinel.machine.state import FailoverState, Reconfiguration
from trivet_sentinel.machine.timeline import KEPT_MAX, STEPS_MAX, Timeline
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.pushes import HELLO_CHANNEL

PRIMARY_INFO = {"run_id": "p", "role": "master", "connected_slaves": "2"}
PRIMARY_INFO["slave0"] = "ip=10.0.0.2,port=6379,state=online,offset=1,lag=0"
PRIMARY_INFO["slave1"] = "ip=10.0.0.3,port=6379,state=online,offset=1,lag=0"


def replica_info(offset: int = 10, priority: int = 100) -> dict[str, str]:
    """Return INFO of a healthy replica."""
    return {
        "run_id": "r",
        "role": "slave",
        "master_host": PRIMARY.host,
        "master_port": "6379",
        "master_link_status": "up",
        "slave_repl_offset": str(offset),
        "slave_priority": str(priority),
    }


PEER_HOSTS = {OTHER_ID: "10.1.0.1", THIRD_ID: "10.1.0.2"}


def healthy_harness(peers: int = 2, quorum: int = 2) -> SentinelHarness:
    """Return a harness whose primary, replicas and peers have all replied."""
    harness = SentinelHarness(quorum)
    harness.info = {PRIMARY.host: PRIMARY_INFO, REPLICA.host: replica_info(), SECOND_REPLICA.host: replica_info()}
    for run_id in (OTHER_ID, THIRD_ID)[:peers]:
        harness.add_peer(run_id, PEER_HOSTS[run_id])
    harness.open_links()
    harness.reply_to_all()
    harness.run(2000)
    return harness


def lose_primary(harness: SentinelHarness) -> None:
    """Break the connection to the primary, and advance the time until it counts as down."""
    harness.dead.add(PRIMARY.host)
    harness.step(LinkLost(harness.group.primary.link.id, "reset"))
    harness.run(1000)


def agree(harness: SentinelHarness, run_id: str, leader: str = "*", epoch: int = 0) -> None:
    """Make a peer report from now on that the primary is down, and its last vote."""
    harness.verdicts[PEER_HOSTS[run_id]] = [1, leader.encode(), epoch]


def run_for_leader(harness: SentinelHarness) -> None:
    """Advance the machine until it requests votes in epoch 1. No peer has replied yet."""
    lose_primary(harness)
    agree(harness, OTHER_ID)
    agree(harness, THIRD_ID)
    while harness.group.failover is None:
        harness.run(10, step_ms=10)
        assert harness.event_count("+sdown master") < 2


def lead(harness: SentinelHarness) -> None:
    """Advance the machine until it has sent the promotion in epoch 1."""
    run_for_leader(harness)
    agree(harness, OTHER_ID, MY_ID, 1)
    while harness.group.failover is not None and harness.group.failover.promoted is None:
        harness.run(10, step_ms=10)


def test_replicas_are_found_in_the_primarys_info() -> None:
    harness = healthy_harness()
    assert list(harness.group.replicas) == [REPLICA, SECOND_REPLICA]
    assert harness.event_names().count("+slave") == 2


def test_a_connection_is_replaced_only_when_the_server_counts_as_down() -> None:
    harness = healthy_harness()
    harness.run(1000)
    first = harness.group.primary.link.id
    harness.dead.add(PRIMARY.host)
    harness.run(800)
    harness.dead.clear()
    harness.run(100)
    assert harness.group.primary.link.id == first
    assert harness.event_count("+sdown master") == 0
    harness.dead.add(PRIMARY.host)
    harness.run(1600)
    assert harness.group.primary.link.id != first
    assert harness.event_count("+sdown master") == 1


def test_a_replica_that_connects_late_to_a_new_primary_is_found_soon() -> None:
    harness = SentinelHarness()
    harness.info = {REPLICA.host: replica_info(), SECOND_REPLICA.host: replica_info()}
    harness.info[PRIMARY.host] = {name: value for name, value in PRIMARY_INFO.items() if name != "slave1"}
    harness.open_links()
    harness.run(200)
    assert list(harness.group.replicas) == [REPLICA]
    harness.info[PRIMARY.host] = PRIMARY_INFO
    harness.run(1500)
    assert list(harness.group.replicas) == [REPLICA, SECOND_REPLICA]


def test_a_lost_connection_counts_as_down_after_the_period_and_not_before() -> None:
    harness = healthy_harness()
    harness.dead.add(PRIMARY.host)
    harness.step(LinkLost(harness.group.primary.link.id, "reset"))
    harness.run(990, step_ms=10)
    assert harness.event_count("+sdown master") == 0
    harness.run(20, step_ms=10)
    assert harness.event_count("+sdown master") == 1


def test_silence_on_an_open_connection_counts_as_down_from_the_first_unanswered_ping() -> None:
    harness = healthy_harness()
    harness.dead.add(PRIMARY.host)
    harness.run(1600)
    assert harness.event_count("+sdown master") == 1


@pytest.mark.parametrize("reply", [b"PONG", ErrorReply("LOADING x"), ErrorReply("MASTERDOWN x")])
def test_a_server_that_loads_or_has_lost_its_primary_is_alive(reply: object) -> None:
    harness = healthy_harness()
    link = harness.group.primary.link
    harness.advance(600)
    assert link.waiting_since_ms is not None
    while link.pending:
        harness.answer(link, reply)
    assert link.waiting_since_ms is None


def test_an_error_that_is_no_answer_does_not_count_as_life() -> None:
    harness = healthy_harness()
    link = harness.group.primary.link
    harness.advance(600)
    while link.pending:
        harness.answer(link, ErrorReply("NOAUTH Authentication required."))
    assert link.waiting_since_ms is not None


@pytest.mark.parametrize(("period_ms", "is_down"), [(0, False), (2000, True)])
def test_a_restarted_primary_may_load_its_data_for_a_while(period_ms: int, is_down: bool) -> None:
    harness = healthy_harness()
    harness.group.settings.reboot_down_after_ms = period_ms
    harness.step(LinkLost(harness.group.primary.link.id, "reset"))
    harness.info[PRIMARY.host] = {**PRIMARY_INFO, "run_id": "next"}
    harness.loading.add(PRIMARY.host)
    harness.run(1800)
    assert harness.group.primary.down_since_ms is None
    harness.run(1500)
    assert (harness.group.primary.down_since_ms is not None) is is_down
    harness.loading.clear()
    harness.run(1200)
    assert harness.group.primary.down_since_ms is None


def test_objectively_down_takes_the_quorum() -> None:
    harness = healthy_harness()
    lose_primary(harness)
    assert "+odown" not in harness.event_names()
    agree(harness, OTHER_ID)
    harness.run(200)
    assert "+odown" in harness.event_names()


def test_agreement_that_is_old_is_no_agreement() -> None:
    harness = healthy_harness(quorum=3)
    lose_primary(harness)
    agree(harness, OTHER_ID)
    harness.run(200)
    assert harness.group.peers[OTHER_ID].says_down
    harness.dead.add(PEER_HOSTS[OTHER_ID])
    harness.run(6000)
    agree(harness, THIRD_ID)
    harness.run(1200)
    assert harness.group.peers[THIRD_ID].says_down
    assert "+odown" not in harness.event_names()


def test_a_candidate_saves_its_vote_before_it_asks_for_others() -> None:
    harness = healthy_harness()
    run_for_leader(harness)
    asked = next(
        index
        for index, effect in enumerate(harness.effects)
        if isinstance(effect, Transmit) and effect.arguments[-1] == MY_ID and effect.arguments[0] == "SENTINEL"
    )
    voted = harness.effects.index(
        next(effect for effect in harness.effects if getattr(effect, "name", "") == "+vote-for-leader")
    )
    saves = [index for index, effect in enumerate(harness.effects) if isinstance(effect, SaveState)]
    assert any(index < asked and index > voted - 5 for index in saves)


def test_a_majority_elects_a_leader_that_promotes_at_once() -> None:
    harness = healthy_harness()
    lead(harness)
    promoted = harness.group.replicas[REPLICA]
    assert harness.sent(promoted.link, "SLAVEOF") == [("SLAVEOF", "NO", "ONE")]
    assert harness.sent(promoted.link, "CLIENT")[1:] == [
        ("CLIENT", "KILL", "TYPE", "normal"),
        ("CLIENT", "KILL", "TYPE", "pubsub"),
    ]
    assert harness.group.failover is not None
    assert harness.group.failover.state is FailoverState.WAIT_PROMOTION


def test_split_votes_are_retried_soon_in_a_new_epoch() -> None:
    harness = healthy_harness()
    run_for_leader(harness)
    agree(harness, OTHER_ID, OTHER_ID, 1)
    agree(harness, THIRD_ID, THIRD_ID, 1)
    harness.run(200)
    assert harness.event_count("-failover-abort-not-elected") == 1
    harness.run(700)
    assert harness.sentinel.current_epoch >= 2


def test_a_sentinel_that_lost_the_election_gives_the_leader_time() -> None:
    harness = healthy_harness()
    run_for_leader(harness)
    agree(harness, OTHER_ID, OTHER_ID, 1)
    agree(harness, THIRD_ID, OTHER_ID, 1)
    harness.run(2500)
    assert harness.event_count("-failover-abort-not-elected") == 1
    assert harness.group.failover is None
    assert harness.sentinel.current_epoch == 1


def test_a_sentinel_without_a_reachable_majority_is_no_candidate() -> None:
    harness = healthy_harness(quorum=1)
    for peer in harness.group.peers.values():
        harness.dead.add(peer.address.host)
        harness.step(LinkLost(peer.link.id, "gone"))
    lose_primary(harness)
    harness.run(5000)
    assert "+odown" in harness.event_names()
    assert harness.sentinel.current_epoch == 0


def test_one_vote_an_epoch_and_it_is_saved_before_the_answer() -> None:
    harness = healthy_harness()
    question = ("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", PRIMARY.host, "6379", "5")
    saves = harness.save_count()
    assert harness.command(*question, OTHER_ID) == [0, OTHER_ID, 5]
    assert harness.save_count() == saves + 1
    assert harness.command(*question, THIRD_ID) == [0, OTHER_ID, 5]
    assert harness.command(*question[:-1], "4", THIRD_ID) == [0, OTHER_ID, 5]
    assert harness.command(*question[:-1], "6", THIRD_ID) == [0, THIRD_ID, 6]
    assert harness.sentinel.current_epoch == 6


def test_the_epoch_of_another_group_does_not_cost_a_vote() -> None:
    harness = healthy_harness()
    harness.sentinel.current_epoch = 9
    reply = harness.command("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", PRIMARY.host, "6379", "8", OTHER_ID)
    assert reply == [0, OTHER_ID, 8]


def test_questions_without_a_candidate_are_no_votes() -> None:
    harness = healthy_harness()
    assert harness.command("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", PRIMARY.host, "6379", "5", "*") == [0, "*", 0]
    assert harness.group.leader_epoch == 0
    assert harness.command("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "10.7.7.7", "6379", "5", OTHER_ID) == [0, "*", 0]


@pytest.mark.parametrize(
    ("first", "second", "chosen"),
    [
        (replica_info(offset=10), replica_info(offset=11), SECOND_REPLICA),
        (replica_info(offset=99, priority=100), replica_info(offset=1, priority=10), SECOND_REPLICA),
        (replica_info(priority=0), replica_info(), SECOND_REPLICA),
        (replica_info(offset=10), replica_info(offset=10), REPLICA),
    ],
)
def test_the_best_replica_is_chosen(first: dict[str, str], second: dict[str, str], chosen: object) -> None:
    harness = healthy_harness()
    harness.info[REPLICA.host] = {**first, "run_id": "1"}
    harness.info[SECOND_REPLICA.host] = {**second, "run_id": "2"}
    lead(harness)
    assert harness.group.failover is not None and harness.group.failover.promoted is not None
    assert harness.group.failover.promoted.address == chosen


def test_without_a_good_replica_there_is_no_election() -> None:
    harness = healthy_harness()
    harness.info[REPLICA.host] = harness.info[SECOND_REPLICA.host] = replica_info(priority=0)
    agree(harness, OTHER_ID)
    lose_primary(harness)
    harness.run(3000)
    assert harness.event_count("+odown") == 1
    assert harness.event_names().count("-failover-abort-no-good-slave") == 1
    assert harness.sentinel.current_epoch == 0


def end_partition(harness: SentinelHarness, *hosts: str) -> None:
    """Let `hosts` reply again, and advance the time until their connections work."""
    harness.dead -= set(hosts)
    harness.run(200, step_ms=10)


def return_and_vote(harness: SentinelHarness) -> None:
    """Let the primary reply again, and only then give the candidate a majority."""
    end_partition(harness, PRIMARY.host)
    agree(harness, OTHER_ID, MY_ID, 1)
    harness.run(1000)


def partitioned_harness() -> SentinelHarness:
    """Return a harness whose sentinels have reached no node for some seconds, but each other."""
    harness = healthy_harness()
    for run_id in PEER_HOSTS:
        agree(harness, run_id, MY_ID, 1)
    harness.dead |= {PRIMARY.host, REPLICA.host, SECOND_REPLICA.host}
    for node in harness.group.nodes():
        harness.step(LinkLost(node.link.id, "reset"))
    harness.run(4000)
    assert harness.event_count("+odown") == 1
    return harness


def test_the_primary_stays_if_it_answers_shortly_after_its_replicas() -> None:
    harness = partitioned_harness()
    end_partition(harness, REPLICA.host, SECOND_REPLICA.host)
    end_partition(harness, PRIMARY.host)
    harness.run(5000)
    assert harness.event_count("-sdown master") == 1
    assert harness.event_count("+try-failover") == 0


def test_a_replica_that_returns_replaces_a_primary_that_does_not() -> None:
    harness = partitioned_harness()
    end_partition(harness, REPLICA.host)
    harness.run(1200)
    assert harness.event_count("+selected-slave") == 1


def test_the_primary_is_tried_at_once_when_a_replica_returns() -> None:
    harness = partitioned_harness()
    harness.run(12_000)
    # After such a time, the next attempt would come after a second.
    harness.step(LinkLost(harness.group.primary.link.id, "no route"))
    end_partition(harness, REPLICA.host, PRIMARY.host)
    assert harness.event_count("-sdown master") == 1


def test_an_election_ends_if_the_primary_answers_again() -> None:
    harness = healthy_harness()
    run_for_leader(harness)
    return_and_vote(harness)
    assert harness.event_names().count("-failover-abort-master-is-back") == 1
    assert harness.event_count("+elected-leader") == 0
    assert harness.group.failover is None


def test_an_election_continues_if_another_leader_has_promoted_a_replica() -> None:
    harness = healthy_harness()
    run_for_leader(harness)
    harness.info[REPLICA.host] = {"run_id": "r", "role": "master"}
    harness.run(1500)
    return_and_vote(harness)
    assert harness.event_count("+selected-slave slave 10.0.0.2:6379") == 1


def test_an_election_continues_if_the_primary_has_restarted() -> None:
    """It may have lost what it had not saved."""
    harness = healthy_harness()
    run_for_leader(harness)
    harness.info[PRIMARY.host] = {**PRIMARY_INFO, "run_id": "restarted"}
    return_and_vote(harness)
    assert harness.event_count("+elected-leader") == 1


def failed_over_harness() -> SentinelHarness:
    """Return a harness whose first primary has died and returned, and whose new one, `REPLICA`, has then died."""
    harness = healthy_harness()
    lose_primary(harness)
    harness.command("PUBLISH", "__sentinel__:hello", hello(OTHER_ID, PEER_HOSTS[OTHER_ID], REPLICA.host, 1))
    harness.info[REPLICA.host] = {"role": "master", "master_replid": "2", "master_replid2": "1"}
    harness.run(500)
    harness.info[PRIMARY.host] = {"role": "master", "master_replid": "3", "master_repl_offset": "999"}
    harness.dead = {REPLICA.host}
    harness.step(LinkLost(harness.group.primary.link.id, "reset"))
    for run_id in PEER_HOSTS:
        agree(harness, run_id)
    return harness


def following(primary: Address, history_id: str, **further: str) -> dict[str, str]:
    """INFO of a replica of `primary` with a broken link, and with the data that `history_id` names."""
    info = {**replica_info(), "master_host": primary.host, "master_link_status": "down", "master_replid": history_id}
    return {**info, **further}


def test_a_former_primary_is_promoted_if_the_newer_one_does_not_return() -> None:
    harness = failed_over_harness()
    harness.info[SECOND_REPLICA.host] = following(REPLICA, "2", slave_priority="0")
    harness.run(5000)
    assert harness.group.primary.down_since_ms is not None
    assert select_replica(harness.sentinel, harness.group) is None
    assert harness.event_count("+try-failover") == 0
    harness.run(1300)
    assert select_replica(harness.sentinel, harness.group) is harness.group.replicas[PRIMARY]
    assert harness.event_count("+try-failover") == 1


def test_an_operator_can_promote_a_former_primary_at_once() -> None:
    harness = failed_over_harness()
    harness.info[SECOND_REPLICA.host] = following(REPLICA, "2", slave_priority="0")
    harness.run(1300)
    assert harness.command("SENTINEL", "FAILOVER", "m") == "OK"
    assert harness.event_count("+selected-slave slave 10.0.0.1:6379") == 1


def test_a_replica_of_the_failed_primary_comes_before_a_former_primary() -> None:
    """The former one has a higher offset, but of its own data."""
    harness = failed_over_harness()
    harness.info[SECOND_REPLICA.host] = following(REPLICA, "2")
    harness.run(1300)
    assert select_replica(harness.sentinel, harness.group) is harness.group.replicas[SECOND_REPLICA]


def outdated_harness(down_s: int) -> SentinelHarness:
    """Return a harness whose replicas lack the data of their working primary since `down_s` seconds."""
    harness = healthy_harness()
    harness.info[PRIMARY.host] = {**PRIMARY_INFO, "master_replid": "2"}
    info = following(PRIMARY, "1", master_link_down_since_seconds=str(down_s))
    harness.info[REPLICA.host] = harness.info[SECOND_REPLICA.host] = info
    harness.run(12_000)
    return harness


def test_a_replica_without_the_latest_data_does_not_replace_a_living_primary() -> None:
    harness = outdated_harness(60)
    assert str(harness.command("SENTINEL", "FAILOVER", "m")).startswith("NOGOODSLAVE")


@pytest.mark.parametrize("synchronizes", [False, True])
def test_a_requested_failover_waits_for_new_replicas(synchronizes: bool) -> None:
    harness = outdated_harness(2)
    assert harness.command("SENTINEL", "FAILOVER", "m") == "OK"
    harness.run(7000)
    assert harness.event_count("+selected-slave") == 0
    if synchronizes:
        harness.info[REPLICA.host] = {**replica_info(), "master_replid": "2"}
        harness.run(1500)
        assert harness.event_count("+selected-slave slave 10.0.0.2:6379") == 1
        harness.info[REPLICA.host] = {"role": "master"}
        harness.run(500)
        assert harness.event_count("+promoted-slave") == 1
    else:
        harness.run(10_000)
        assert harness.event_count("-failover-abort-no-good-slave") == 1


def test_a_requested_failover_does_not_promote_new_replicas_if_the_primary_fails() -> None:
    harness = outdated_harness(2)
    assert harness.command("SENTINEL", "FAILOVER", "m") == "OK"
    lose_primary(harness)
    harness.run(2000)
    assert harness.event_count("+selected-slave") == 0
    assert harness.event_count("-failover-abort-no-good-slave") == 1


def test_a_primary_that_returns_as_a_replica_is_promoted_again_if_it_is_alone() -> None:
    harness = healthy_harness()
    harness.dead = {REPLICA.host, SECOND_REPLICA.host}
    for replica in harness.group.replicas.values():
        harness.step(LinkLost(replica.link.id, "reset"))
    harness.info[PRIMARY.host] = following(REPLICA, "1")
    harness.run(17_000)
    assert harness.group.primary.down_since_ms is not None
    assert harness.command("SENTINEL", "FAILOVER", "m") == "OK"
    assert harness.sent(harness.group.primary.link, "SLAVEOF") == [("SLAVEOF", "NO", "ONE")]
    harness.info[PRIMARY.host] = PRIMARY_INFO
    harness.run(2000)
    assert (harness.group.failover, harness.group.primary.address) == (None, PRIMARY)
    assert set(harness.group.replicas) == {REPLICA, SECOND_REPLICA}
    assert harness.group.primary.down_since_ms is None


def test_a_working_primary_stays_if_its_replica_does_not_catch_up() -> None:
    harness = healthy_harness()
    assert harness.command("SENTINEL", "FAILOVER", "m") == "OK"
    harness.run(6000)
    assert [request[1] for request in harness.sent(harness.group.primary.link, "FAILOVER")] == ["TO", "ABORT"]
    assert not any(harness.sent(node.link, "SLAVEOF") for node in harness.group.nodes())
    assert (harness.group.failover, harness.group.primary.address) == (None, PRIMARY)


def test_a_requested_failover_goes_on_if_the_primary_stops_answering() -> None:
    harness = healthy_harness()
    harness.group.settings.down_after_ms = 30_000
    harness.dead = {PRIMARY.host}
    assert harness.command("SENTINEL", "FAILOVER", "m") == "OK"
    harness.run(4000)
    assert ("SLAVEOF", "NO", "ONE") in harness.sent(harness.group.replicas[REPLICA].link, "SLAVEOF")


def test_a_whole_failover_in_order() -> None:
    harness = healthy_harness()
    lead(harness)
    promoted, other = harness.group.replicas[REPLICA], harness.group.replicas[SECOND_REPLICA]
    asked = len(harness.sent(promoted.link, "INFO"))
    harness.run(300, step_ms=10)
    assert len(harness.sent(promoted.link, "INFO")) >= asked + 5
    harness.info[REPLICA.host] = {"role": "master"}
    harness.run(60, step_ms=10)
    assert harness.group.current_primary() is promoted
    assert harness.group.config_epoch == 1
    assert harness.sent(other.link, "PUBLISH")[-1][2].endswith(",m,10.0.0.2,6379,1")
    assert harness.sent(other.link, "SLAVEOF") == [("SLAVEOF", "10.0.0.2", "6379")]
    assert other.reconfiguration is Reconfiguration.SENT
    harness.info[SECOND_REPLICA.host] = {**replica_info(), "master_host": "10.0.0.2"}
    harness.run(300)
    assert harness.group.failover is None
    assert harness.group.primary is promoted
    assert set(harness.group.replicas) == {PRIMARY, SECOND_REPLICA}
    steps = [name for name in harness.event_names() if name in TOLD_STEPS]
    assert steps == TOLD_STEPS


TOLD_STEPS = [
    "+try-failover",
    "+elected-leader",
    "+selected-slave",
    "+failover-state-send-slaveof-noone",
    "+failover-state-wait-promotion",
    "+promoted-slave",
    "+failover-state-reconf-slaves",
    "+slave-reconf-sent",
    "+slave-reconf-inprog",
    "+slave-reconf-done",
    "+failover-end",
    "+switch-master",
]


def test_a_promoted_node_that_an_older_leader_demotes_is_promoted_again() -> None:
    harness = healthy_harness()
    lead(harness)
    promoted = harness.group.replicas[REPLICA]
    harness.info[REPLICA.host] = {"role": "master"}
    harness.run(60, step_ms=10)
    harness.info[REPLICA.host] = replica_info()
    harness.run(1200)
    assert harness.sent(promoted.link, "SLAVEOF")[-1] == ("SLAVEOF", "NO", "ONE")
    assert len(harness.sent(promoted.link, "SLAVEOF")) >= 2


def test_only_so_many_replicas_as_parallel_syncs_allows_are_moved_at_once() -> None:
    harness = healthy_harness()
    third = groups.add_replica(harness.sentinel, harness.group, Address("10.0.0.4", 6379))
    harness.info["10.0.0.4"] = replica_info(offset=1)
    harness.run(200)
    lead(harness)
    harness.info[REPLICA.host] = {"role": "master"}
    harness.run(500)
    second = harness.group.replicas[SECOND_REPLICA]
    assert len(harness.sent(second.link, "SLAVEOF")) + len(harness.sent(third.link, "SLAVEOF")) == 1


def test_a_replica_that_dies_during_its_promotion_is_given_up_for_another() -> None:
    harness = healthy_harness()
    harness.info[SECOND_REPLICA.host] = replica_info(offset=5)
    lead(harness)
    harness.dead.add(REPLICA.host)
    harness.step(LinkLost(harness.group.replicas[REPLICA].link.id, "reset"))
    harness.run(1000)
    assert "-failover-abort-slave-timeout" in harness.event_names()
    agree(harness, OTHER_ID, MY_ID, 2)
    harness.run(1000)
    second = harness.group.replicas[SECOND_REPLICA]
    assert harness.sent(second.link, "SLAVEOF")[0] == ("SLAVEOF", "NO", "ONE")


def hello(run_id: str, host: str, primary: str, config_epoch: int, current_epoch: int = 0) -> str:
    """Return a hello message of another sentinel about the group."""
    return f"{host},26379,{run_id},{current_epoch},m,{primary},6379,{config_epoch}"


def test_a_hello_introduces_a_sentinel_and_moves_it() -> None:
    harness = healthy_harness(peers=0)
    publish = ("PUBLISH", "__sentinel__:hello")
    assert harness.command(*publish, hello(OTHER_ID, "10.1.0.9", PRIMARY.host, 0)) == 1
    assert harness.group.peers[OTHER_ID].address.host == "10.1.0.9"
    harness.command(*publish, hello(OTHER_ID, "10.1.0.8", PRIMARY.host, 0))
    assert harness.group.peers[OTHER_ID].address.host == "10.1.0.8"
    assert "+sentinel-address-switch" in harness.event_names()
    harness.command(*publish, hello(THIRD_ID, "10.1.0.8", PRIMARY.host, 0))
    assert list(harness.group.peers) == [THIRD_ID]


def test_a_hello_with_a_later_configuration_moves_the_primary() -> None:
    harness = healthy_harness()
    message = hello(OTHER_ID, "10.1.0.0", REPLICA.host, 4, current_epoch=7)
    harness.command("PUBLISH", "__sentinel__:hello", message)
    assert harness.group.primary.address == REPLICA
    assert harness.group.config_epoch == 4
    assert harness.sentinel.current_epoch == 7
    assert set(harness.group.replicas) == {PRIMARY, SECOND_REPLICA}
    harness.command("PUBLISH", "__sentinel__:hello", hello(THIRD_ID, "10.1.0.1", PRIMARY.host, 3))
    assert harness.group.primary.address == REPLICA


@pytest.mark.parametrize("payload", ["", "a,b", "1,2,3,4,5,6,7,8", "h,x,r,0,m,10.0.0.2,6379,4", "h,1,r,0,other,h,1,4"])
def test_invalid_hello_messages_change_nothing(payload: str) -> None:
    harness = healthy_harness(peers=0)
    harness.command("PUBLISH", "__sentinel__:hello", payload)
    assert not harness.group.peers
    assert harness.group.primary.address == PRIMARY


def test_an_old_primary_that_comes_back_is_demoted_once_a_majority_confirms() -> None:
    harness = healthy_harness()
    lose_primary(harness)
    message = hello(OTHER_ID, PEER_HOSTS[OTHER_ID], REPLICA.host, 1)
    harness.command("PUBLISH", "__sentinel__:hello", message)
    old = harness.group.replicas[PRIMARY]
    harness.info[REPLICA.host] = {"role": "master"}
    harness.dead.clear()
    harness.run(3000)
    assert old.role == "master"
    assert harness.sent(old.link, "SLAVEOF") == []
    harness.command("PUBLISH", "__sentinel__:hello", message)
    harness.run(1200)
    assert harness.sent(old.link, "SLAVEOF") == [("SLAVEOF", "10.0.0.2", "6379")]
    assert "+convert-to-slave" in harness.event_names()


@pytest.mark.parametrize(("fields", "is_demoted"), [({}, True), ({"last_switch": "failover"}, False)])
def test_a_restarted_replica_that_is_a_primary_is_demoted_at_once_unless_by_failover(
    fields: dict[str, str], is_demoted: bool
) -> None:
    """One INFO shows the restart and the new role, before the old primary or the leader has reported the failover."""
    harness = healthy_harness()
    harness.run(1000)
    for run_id, host in PEER_HOSTS.items():
        harness.command("PUBLISH", "__sentinel__:hello", hello(run_id, host, PRIMARY.host, 0))
    harness.run(11_000)
    harness.info[REPLICA.host] = {"run_id": "restarted", "role": "master", **fields}
    while harness.group.replicas[REPLICA].role != "master":
        harness.run(100)
    assert ("+convert-to-slave" in harness.event_names()) == is_demoted


@pytest.mark.parametrize(
    ("refusal", "aborts"), [("ERR REPLICAOF not allowed while failing over.", 1), ("ERR something else", 0)]
)
def test_an_old_primary_that_runs_failover_is_told_to_abort_it(refusal: str, aborts: int) -> None:
    """Redis refuses REPLICAOF during FAILOVER, and would accept writes again when that times out."""
    harness = healthy_harness()
    lose_primary(harness)
    harness.command("PUBLISH", "__sentinel__:hello", hello(OTHER_ID, PEER_HOSTS[OTHER_ID], REPLICA.host, 1))
    link = harness.group.replicas[PRIMARY].link
    harness.info[REPLICA.host] = {"role": "master"}
    harness.dead.clear()
    while not harness.sent(link, "SLAVEOF"):
        harness.run(50)
    harness.exec_reply = [ErrorReply(refusal), b"OK", 0, 0]
    harness.reply_to_all()
    harness.exec_reply = [b"OK", b"OK", b"OK", 0, 0]
    harness.reply_to_all()
    sent = [each.arguments for each in harness.effects if isinstance(each, Transmit) and each.link_id == link.id]
    first = [("MULTI",), ("SLAVEOF", "10.0.0.2", "6379"), ("EXEC",)]
    second = [first[0], ("FAILOVER", "ABORT"), *first[1:]]
    assert [request for request in sent if request in second] == first + second * aborts


def test_an_unanswered_demotion_is_withdrawn_when_another_leader_has_promoted_the_node() -> None:
    harness = healthy_harness()
    node = harness.group.replicas[REPLICA]
    harness.info[REPLICA.host] = {"role": "master"}
    while not harness.sent(node.link, "SLAVEOF"):
        harness.run(50)
    assert node.link.pending
    link_id = node.link.id
    harness.command("PUBLISH", "__sentinel__:hello", hello(OTHER_ID, PEER_HOSTS[OTHER_ID], REPLICA.host, 1))
    ends = [each for each in harness.effects if isinstance(each, CloseLink | ResetOnClose) and each.link_id == link_id]
    assert ends == [ResetOnClose(link_id, True), CloseLink(link_id)]


def test_a_replica_that_was_too_busy_for_info_is_promoted_soon_after_its_command() -> None:
    """A node that runs a long command answers PING as usual, but gives no INFO."""
    harness = healthy_harness(peers=0, quorum=1)
    harness.dead.add(PRIMARY.host)
    harness.step(LinkLost(harness.group.primary.link.id, "reset"))
    harness.run(900)
    idle, harness.info = harness.info, {}
    while harness.group.failover is None:
        harness.run(10, step_ms=10)
    link = harness.group.failover.replica.link
    assert not harness.sent(link, "SLAVEOF")
    harness.info = idle
    harness.run(200, step_ms=10)
    assert harness.sent(link, "SLAVEOF") == [("SLAVEOF", "NO", "ONE")]


def test_a_connection_whose_orders_are_answered_stays_and_closes_as_usual() -> None:
    harness = healthy_harness()
    lead(harness)
    link = harness.group.failover.replica.link
    link_id = link.id
    harness.run(100)
    harness.command("PUBLISH", "__sentinel__:hello", hello(OTHER_ID, PEER_HOSTS[OTHER_ID], PRIMARY.host, 2))
    assert harness.group.failover is None
    assert link.id == link_id
    assert [each.is_on for each in harness.effects if isinstance(each, ResetOnClose)] == [True, False]


def test_an_old_primary_is_demoted_in_the_end_without_confirmation() -> None:
    harness = healthy_harness()
    lose_primary(harness)
    harness.command("PUBLISH", "__sentinel__:hello", hello(OTHER_ID, PEER_HOSTS[OTHER_ID], REPLICA.host, 1))
    harness.info[REPLICA.host] = {"role": "master"}
    harness.dead.clear()
    harness.run(10_000)
    assert harness.sent(harness.group.replicas[PRIMARY].link, "SLAVEOF") == [("SLAVEOF", "10.0.0.2", "6379")]


def test_a_process_that_was_stopped_enters_tilt_first() -> None:
    harness = healthy_harness()
    harness.now_ms += 30_000
    harness.step(Tick())
    assert harness.event_names()[-1] == "+tilt"
    harness.advance(4000)
    assert harness.event_count("+sdown") == 0
    harness.advance(1100)
    assert harness.event_count("-tilt") == 1
    assert harness.event_count("+sdown") == 0
    harness.advance(1500)
    assert harness.event_count("+sdown master") == 1


def test_the_next_deadline_is_always_ahead() -> None:
    harness = healthy_harness()
    for _ in range(50):
        harness.now_ms = max(harness.now_ms, harness.machine.next_tick_ms())
        harness.step(Tick())
        assert harness.machine.next_tick_ms() > harness.now_ms
        harness.open_links()
        harness.reply_to_all()


def test_a_simulated_crash_follows_the_election() -> None:
    harness = healthy_harness()
    assert harness.command("SENTINEL", "SIMULATE-FAILURE", "crash-after-election") == "OK"
    assert "sentinel_simulate_failure_flags:1\r\n" in harness.command("INFO", "sentinel")
    run_for_leader(harness)
    assert Crash() not in harness.effects
    for run_id in PEER_HOSTS:
        agree(harness, run_id, MY_ID, 1)
    harness.run(300)
    assert Crash() in harness.effects


def test_a_node_that_refuses_our_password_counts_as_disconnected() -> None:
    harness = healthy_harness()
    node = harness.group.primary
    assert node.is_connected() and node.subscription is not None
    harness.command("SENTINEL", "SET", "m", "auth-pass", "wrong")
    harness.advance(1)
    harness.open_links()
    subscription = node.subscription
    refusal = ErrorReply("WRONGPASS invalid username-password pair or user is disabled.")
    harness.answer(subscription, refusal, ErrorReply("NOAUTH"), ErrorReply("NOAUTH Authentication required."))
    assert node.link.is_open and not subscription.is_open
    assert "disconnected" in harness.command("SENTINEL", "MASTER", "m")[9]
    harness.run(300)
    assert node.is_connected()


def test_a_moved_sentinel_moves_in_all_groups() -> None:
    harness = healthy_harness()
    other = groups.add_group(harness.sentinel, "n", Address("10.0.0.9", 1), harness.group.settings)
    groups.add_peer(harness.sentinel, other, OTHER_ID, Address(PEER_HOSTS[OTHER_ID], 26379))
    harness.command("PUBLISH", "__sentinel__:hello", f"10.1.0.9,26379,{OTHER_ID},0,m,10.0.0.1,6379,0")
    assert other.peers[OTHER_ID].address.host == "10.1.0.9"
    moved = "+sentinel-address-switch master m 10.0.0.1 6379 ip 10.1.0.9 port 26379 for " + OTHER_ID
    assert harness.event_count(moved) == 1
    assert harness.event_count("+sentinel-address-update sentinel") == 1
    harness.command("PUBLISH", "__sentinel__:hello", f"10.1.0.9,26379,{'d' * 40},0,m,10.0.0.1,6379,0")
    assert harness.event_count("+sentinel-invalid-addr sentinel " + OTHER_ID) == 1
    assert set(harness.group.peers) == {THIRD_ID, "d" * 40} and OTHER_ID not in other.peers


def timeline(harness: SentinelHarness) -> tuple[str | None, list[str]]:
    """Return the new primary and the steps of the latest failover."""
    reply = harness.command("SENTINEL", "TIMELINE", "m")
    assert reply[0][:2] == ["primary", "10.0.0.1:6379"]
    return reply[0][3], [step[3] for step in reply[0][9]]


def test_the_timeline_shows_a_failover_step_by_step() -> None:
    harness = healthy_harness()
    assert harness.command("SENTINEL", "TIMELINE", "m") == []
    run_for_leader(harness)
    assert timeline(harness) == (None, ["+sdown", "+odown", "+try-failover", "+vote-for-leader"])
    for run_id in PEER_HOSTS:
        agree(harness, run_id, MY_ID, 1)
    harness.run(300)
    promoted = harness.group.failover.promoted.address.host
    harness.info[promoted] = {"run_id": "r", "role": "master"}
    other = ({REPLICA.host, SECOND_REPLICA.host} - {promoted}).pop()
    harness.run(300)
    harness.info[other] = replica_info() | {"master_host": promoted}
    harness.run(2000)
    assert harness.group.primary.address.host == promoted
    successor, steps = timeline(harness)
    assert successor == f"{promoted}:6379"
    assert steps.count("vote") == 2 and steps[4] == "vote"
    assert [step for step in steps[4:] if step != "vote"] == [
        *("+elected-leader", "+selected-slave", "+promoted-slave"),
        *("+slave-reconf-sent", "+slave-reconf-inprog", "+slave-reconf-done", "+failover-end", "+switch-master"),
    ]


def test_a_short_outage_leaves_no_timeline() -> None:
    harness = healthy_harness(peers=0)
    lose_primary(harness)
    assert timeline(harness) == (None, ["+sdown"])
    harness.dead.clear()
    harness.run(500)
    assert harness.command("SENTINEL", "TIMELINE", "m") == []


def test_the_timeline_is_bounded() -> None:
    timeline = Timeline()
    for failover in range(KEPT_MAX + 3):
        for step in range(STEPS_MAX + 5):
            timeline.record("+try-failover", f"{failover}", "a:1", step)
        timeline.end("b:1")
    assert [one.steps[0].text for one in timeline.failovers] == [str(number) for number in range(KEPT_MAX + 2, 2, -1)]
    steps = timeline.failovers[0].steps
    assert (len(steps), steps[0].time_ms, steps[-1].time_ms) == (STEPS_MAX, 0, STEPS_MAX + 4)


def test_a_failover_without_an_end_is_closed_by_the_next_one() -> None:
    timeline = Timeline()
    timeline.record("+vote-for-leader", "", "a:1", 0)
    timeline.record("+sdown", "master m", "a:1", 70_000)
    assert [len(one.steps) for one in timeline.failovers] == [1, 1]
    timeline.record("-sdown", "master m", "a:1", 70_100)
    assert [one.steps[0].name for one in timeline.failovers] == ["+vote-for-leader"]


@pytest.mark.parametrize(
    ("field", "value", "is_saved", "rule"),
    [
        ("leader_epoch", 0, False, "without SaveState"),
        ("leader_epoch", 0, True, "vote for another one"),
        ("leader_epoch", 2, True, "not be the latest"),
        ("config_epoch", 1, True, "ends a failover"),
    ],
)
def test_a_broken_rule_is_found(field: str, value: int, is_saved: bool, rule: str) -> None:
    harness = healthy_harness()
    lead(harness)
    setattr(harness.group, field, value)
    if is_saved:
        harness.sentinel.save()
    with pytest.raises(AssertionError, match=rule):
        harness.command("PING")


def test_a_failover_follows_a_hello_whose_configuration_is_ahead_of_its_epoch() -> None:
    harness = healthy_harness()
    harness.command("PUBLISH", HELLO_CHANNEL, f"10.1.0.1,26379,{OTHER_ID},0,m,{PRIMARY.host},6379,7")
    assert harness.command("SENTINEL", "FAILOVER", "m") == "OK"
    assert (harness.group.leader, harness.group.leader_epoch) == (MY_ID, 8)


def test_the_steps_of_a_failover() -> None:
    harness = healthy_harness()
    lead(harness)
    harness.info[REPLICA.host] = {"run_id": "r", "role": "master"}
    harness.dead.update(node.address.host for node in harness.group.replicas.values() if node.address != REPLICA)
    harness.run(3000)
    assert [effect.step.partition(": ")[2] for effect in harness.effects if isinstance(effect, Reach)] == [
        "a candidate has saved its new epoch",
        "the leader is elected",
        "the leader has selected a replica",
        "the leader has sent the promotion",
        "the leader has seen and saved the promotion",
        "a sentinel has announced the new primary",
    ]
