"""Outside a cluster, an operator changes roles and replicas without the sentinels. These must follow soon."""

import attrs
import pytest

from tests.simulation.operating import KEY, MESSAGES_MS, demand, logged_at, promoted_at, run_until_logged
from trivet_deploy.internal.selftest.system import GROUP, Deployment, System

pytestmark = pytest.mark.long

# No failure is detected during a test.
PATIENT = Deployment(mode="async", sentinel_lines=(f"sentinel down-after-milliseconds {GROUP} 120000",))
SNAPSHOTS = attrs.evolve(PATIENT, appendfsync="")
NO_FILES = attrs.evolve(SNAPSHOTS, settings={"save": ""})
# By then, the sentinels ask a primary for INFO only every ten seconds.
QUIET_MS = 11_000
# Longer than the sentinels need to demote a second primary.
CORRECTION_MS = 20_000
TOOK_OVER = "FAILOVER: the target is the primary, and has not replied"


def named(system):
    return {each.state.groups[GROUP].current_primary().address.host for each in system.sentinels}


def hand_over(system):
    old, successor, *_ = system.nodes
    system.world.run(QUIET_MS)
    demand(system, old, "SET", KEY, "old")
    demand(system, old, "FAILOVER", "TO", successor.address, successor.port)
    run_until_logged(system, old, "Successful partial resynchronization")
    return old, successor


def assert_whole(system, primary, value):
    system.world.run(CORRECTION_MS)
    system.wait_until_whole()
    assert named(system) == {primary.address}
    assert {system.call(node, "GET", KEY) for node in system.nodes} == {value}


@pytest.mark.parametrize("replicas", [1, 2])
def test_sentinels_name_the_target_of_failover_after_a_second(simulate, replicas):
    system = simulate(attrs.evolve(PATIENT, replicas=replicas))
    _, successor = hand_over(system)
    system.expect(lambda: named(system) == {successor.address}, "the new address", 1500)
    assert_whole(system, successor, b"old")
    assert [node for node in system.nodes if promoted_at(node)] == [successor]


@pytest.mark.release
def test_after_that_both_nodes_restart_in_their_new_roles(simulate):
    system = simulate(NO_FILES)
    old, successor = hand_over(system)
    system.world.run(2000)
    old.kill()
    old.start()
    system.expect(lambda: old.is_ready, "the start")
    assert not old.is_primary
    assert_whole(system, successor, b"old")
    successor.kill()
    successor.start()
    system.expect(lambda: successor.is_ready, "the start")
    assert_whole(system, successor, b"old")


@pytest.mark.release
def test_sentinel_failover_needs_no_second_failover(simulate):
    system = simulate(PATIENT)
    demand(system, system.nodes[0], "SET", KEY, "kept")
    system.world.run(MESSAGES_MS)
    demand(system, system.sentinels[0], "SENTINEL", "FAILOVER", GROUP)
    assert_whole(system, system.nodes[1], b"kept")
    assert [len(logged_at(each, "+try-failover master")) for each in system.sentinels] == [1, 0, 0]


@pytest.mark.release
@pytest.mark.parametrize(
    ("shape", "replicas", "end"),
    [
        (PATIENT, 1, "kill"),
        (PATIENT, 2, "lose_power"),
        (PATIENT, 1, "terminate"),
        (SNAPSHOTS, 2, "kill"),
        (SNAPSHOTS, 1, "lose_power"),
        (SNAPSHOTS, 2, "terminate"),
    ],
    ids=str,
)
def test_the_old_primary_restarts_right_after_failover(simulate, shape, replicas, end):
    system = simulate(attrs.evolve(shape, replicas=replicas))
    old, successor = hand_over(system)
    getattr(old, end)()
    system.expect(lambda: not old.is_up, "the end of the process")
    demand(system, successor, "SET", KEY, "new")
    old.start()
    # The old primary holds this write until it is a replica.
    write = system.ask(old, "SET", KEY, "stray")
    assert_whole(system, successor, b"new")
    assert write.value != b"OK"


def test_a_restarted_primary_stays_if_a_promoted_replica_lacks_its_writes(simulate):
    system = simulate(PATIENT)
    primary, replica = system.nodes
    demand(system, replica, "REPLICAOF", "NO", "ONE")
    demand(system, primary, "SET", KEY, "kept")
    # The replica has the greater offset, but not this write.
    demand(system, replica, "SET", KEY, "stray" * 1000)
    primary.kill()
    primary.start()
    assert_whole(system, primary, b"kept")


@pytest.mark.release
@pytest.mark.parametrize("end", ["kill", "terminate"])
def test_a_detached_replica_does_not_replace_a_restarted_primary(simulate, end):
    system = simulate(attrs.evolve(PATIENT, settings={"repl-ping-replica-period": 10, "repl-timeout": 60}))
    primary, replica = system.nodes
    demand(system, primary, "SET", KEY, "kept")
    system.world.run(QUIET_MS)
    demand(system, replica, "REPLICAOF", "NO", "ONE")
    demand(system, replica, "FLUSHALL")
    getattr(primary, end)()
    system.expect(lambda: not primary.is_up, "the end of the process")
    primary.start()
    assert_whole(system, primary, b"kept")


@pytest.mark.release
@pytest.mark.parametrize("absent_ms", [0, 130, 470])
def test_the_target_of_an_aborted_failover_does_not_win_against_newer_data(simulate, absent_ms):
    system = simulate(attrs.evolve(NO_FILES, replicas=2))
    primary, target, _ = system.nodes
    system.world.run(QUIET_MS)
    demand(system, primary, "SET", KEY, "old")
    demand(system, primary, "SAVE")
    system.world.step_watchers.append(lambda _, step: step == TOOK_OVER and system.world.cut([primary], [target]))
    demand(system, primary, "FAILOVER", "TO", target.address, target.port)
    run_until_logged(system, target, TOOK_OVER)
    demand(system, primary, "FAILOVER", "ABORT")
    demand(system, primary, "SET", KEY, "kept")
    system.world.run(300)
    primary.kill()
    system.world.run(absent_ms)
    system.world.network.heal()
    primary.start()
    assert_whole(system, primary, b"kept")


@pytest.mark.release
@pytest.mark.parametrize("running_ms", [3000, 15_000])
def test_a_primary_that_has_restarted_before_an_aborted_failover_stays(simulate, running_ms):
    system = simulate(attrs.evolve(PATIENT, replicas=2))
    primary, target, _ = system.nodes
    system.world.run(QUIET_MS)
    primary.kill()
    primary.start()
    system.world.run(running_ms)
    system.world.step_watchers.append(lambda _, step: step == TOOK_OVER and system.world.cut([primary], [target]))
    demand(system, primary, "FAILOVER", "TO", target.address, target.port)
    run_until_logged(system, target, TOOK_OVER)
    demand(system, primary, "FAILOVER", "ABORT")
    system.world.run(20)
    demand(system, primary, "SET", KEY, "kept")
    system.world.run(2000)
    system.world.network.heal()
    assert_whole(system, primary, b"kept")


@pytest.mark.release
def test_an_earlier_failover_does_not_make_a_replaced_primary_the_successor(simulate):
    system = simulate(Deployment(mode="async"))
    new, replaced = hand_over(system)
    system.world.run(QUIET_MS)
    system.world.network.latency_us = 30_000
    heal_replaced = system.world.cut([replaced], system.others(replaced))

    def leaders():
        return [each for each in system.sentinels if logged_at(each, f"+promoted-slave slave {new.address}")]

    system.expect(leaders, "a promotion")
    heal_new = system.world.cut([new], [*system.sentinels, replaced])
    demand(system, new, "SET", KEY, "kept")
    system.world.run(100)
    leaders()[0].kill()
    heal_replaced()
    system.world.run(3000)
    heal_new()
    system.world.run(3000)
    leaders()[0].start()
    assert_whole(system, new, b"kept")


def test_a_primary_that_an_order_has_promoted_again_is_not_taken_for_a_restarted_one(simulate):
    """A sentinel that starts sees only the node's short uptime, and a second replication ID as after a restart."""
    system = simulate(PATIENT)
    primary, other = system.nodes
    # The sentinels save the replica's address in this time.
    system.world.run(2000)
    for sentinel in system.sentinels:
        sentinel.kill()
    demand(system, primary, "FAILOVER", "TO", other.address, other.port)
    run_until_logged(system, primary, "Successful partial resynchronization")
    demand(system, primary, "REPLICAOF", "NO", "ONE")
    demand(system, primary, "SET", KEY, "new")
    # As the sentinels' hellos do, this gives the other node the greater offset without any write.
    system.call(other, "PUBLISH", "channel", "x" * 5000)
    for sentinel in system.sentinels:
        sentinel.start()
    assert_whole(system, primary, b"new")


def test_the_successor_has_saved_its_role_before_a_sentinel_names_it(simulate):
    system = simulate(PATIENT)
    _, successor = hand_over(system)
    saved = []

    def watch(_, step):
        if step == "sentinel failover: the leader has seen and saved the promotion":
            saved.append(bool(logged_at(successor, "CONFIG REWRITE executed")))

    system.world.step_watchers.append(watch)
    system.world.run(2000)
    assert saved == [True]


@pytest.mark.release
@pytest.mark.parametrize("replicas", [1, 2])
def test_no_other_node_is_promoted_while_the_successor_is_briefly_silent(simulate, replicas):
    system = simulate(attrs.evolve(PATIENT, replicas=replicas))
    _, successor = hand_over(system)
    system.world.run(200)
    heal = system.world.cut(system.sentinels, [successor])
    system.world.run(9000)
    demand(system, successor, "SET", KEY, "kept")
    heal()
    assert_whole(system, successor, b"kept")
    assert [node for node in system.nodes if promoted_at(node)] == [successor]


@pytest.mark.release
@pytest.mark.parametrize("lead_ms", [2, 4, 6, 8])
def test_a_second_failover_during_the_election_loses_nothing(simulate, lead_ms):
    with System(0, PATIENT) as rehearsal:
        rehearsal.form()
        hand_over(rehearsal)
        rehearsal.world.run(2000)
        elected_ms = min(time_ms for each in rehearsal.sentinels for time_ms in logged_at(each, "+elected-leader m"))
    system = simulate(PATIENT)
    old, successor = hand_over(system)
    system.world.run(elected_ms - lead_ms - system.world.now_ms)
    demand(system, successor, "FAILOVER", "TO", old.address, old.port)
    count = 0
    for _ in range(60):
        count += isinstance(system.call(old, "INCR", "count"), int)
        system.world.run(50)
    system.wait_until_whole()
    system.world.run(100)
    assert {int(system.call(node, "GET", "count") or 0) for node in system.nodes} == {count}


@pytest.mark.release
@pytest.mark.parametrize("delay_ms", range(1100, 1700, 150))
def test_a_second_failover_while_the_sentinels_switch_is_not_undone(simulate, delay_ms):
    system = simulate(attrs.evolve(PATIENT, replicas=2))
    old, successor = hand_over(system)
    system.world.network.latency_us = 30_000
    system.world.run(delay_ms)
    demand(system, successor, "FAILOVER", "TO", old.address, old.port)
    system.expect(lambda: old.is_primary, "the second failover")
    demand(system, old, "SET", KEY, "new")
    system.world.run(3000)
    assert named(system) == {old.address}
    assert (len(promoted_at(old)), len(promoted_at(successor))) == (1, 1)
    assert {system.call(node, "GET", KEY) for node in system.nodes} == {b"new"}


@pytest.mark.release
def test_a_replica_that_is_promoted_after_a_restart_of_the_primary_is_demoted(simulate):
    system = simulate(PATIENT)
    primary, replica = system.nodes
    demand(system, primary, "SET", KEY, "kept")
    primary.kill()
    primary.start()
    system.world.run(QUIET_MS)
    demand(system, replica, "REPLICAOF", "NO", "ONE")
    assert_whole(system, primary, b"kept")
    assert not any(logged_at(each, "+sdown") for each in system.sentinels)


@pytest.mark.release
def test_a_replica_that_has_just_joined_takes_over(simulate):
    system = simulate(Deployment(mode="async"))
    primary, lagging = system.nodes
    system.world.run(QUIET_MS)
    system.world.cut([primary], [lagging])
    demand(system, primary, "SET", KEY, "kept")
    joined = system.add_node(system.shards[0])
    joined.start()
    run_until_logged(system, joined, "Finished with success")
    system.world.run(MESSAGES_MS)
    primary.kill()
    system.wait_until_whole(without={primary})
    assert joined.is_primary
    assert system.call(joined, "GET", KEY) == b"kept"


def test_a_new_sentinel_that_has_met_a_brief_successor_agrees_with_the_others(simulate):
    """The role has returned before the others have followed, so all still have the first config epoch."""
    system = simulate(Deployment(mode="async"))
    (old, successor), (*others, new) = system.nodes, system.sentinels
    new.kill()
    new.storage.wipe()
    demand(system, old, "FAILOVER")
    system.expect(lambda: successor.is_primary, "the handover")
    new.start()
    run_until_logged(system, new, "monitoring its primary")
    system.world.run(100)
    demand(system, successor, "FAILOVER")
    system.expect(lambda: old.is_primary, "the second handover")
    assert [each.state.groups[GROUP].config_epoch for each in others] == [0, 0]
    system.wait_until_whole()
    assert named(system) == {old.address}


def test_a_new_sentinel_names_no_other_primary_in_an_epoch_that_it_has_learned(simulate):
    """It starts during a handover, and learns the epoch while the primary of that epoch is a replica already."""
    system = simulate(Deployment(replicas=2, mode="async"))
    *others, new = system.sentinels
    system.world.run(3000)
    demand(system, others[0], "SENTINEL", "FAILOVER", GROUP)
    system.expect(lambda: not system.nodes[0].is_primary, "the first failover")
    system.wait_until_whole()
    (primary,), (target,) = ([each for each in system.nodes[1:] if each.is_primary == role] for role in (True, False))
    new.kill()
    new.storage.wipe()
    system.world.step_watchers.append(lambda _, step: "has not promoted the target" in step and target.pause())
    demand(system, primary, "FAILOVER", "TO", target.address, target.port)
    system.expect(lambda: not primary.is_primary, "the start of the handover")
    repair = system.world.cut(others, [primary, target])
    new.start()
    run_until_logged(system, new, "+config-update-from")
    target.resume()
    system.world.run(500)
    assert named(system) == {primary.address}
    repair()
    system.wait_until_whole()
    assert named(system) == {each.address for each in system.nodes if each.is_primary}
