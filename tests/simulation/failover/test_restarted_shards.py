"""A primary of a cluster restarts with an old snapshot. The replica with the newest data takes over."""

import attrs
import pytest

from tests.simulation.operating import KEY, MESSAGES_MS, configure, demand, logged_at, pipeline
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long


def with_snapshots(simulate, replicas=1):
    settings = {"save": "3600 1", "cluster-replica-no-failover": "yes"}
    return simulate(Deployment(2, replicas, sentinels=0, mode="async", appendfsync="", settings=settings))


def write(system, primary, value):
    assert pipeline(system, primary, ("SET", KEY, value), ("WAIT", 1, 0)) == [b"OK", 1]


def hand_over(system, old, new):
    demand(system, new, "CLUSTER", "FAILOVER")
    system.expect(lambda: not old.is_primary, "the manual failover")
    system.wait_until_whole()


def restart(*nodes):
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start()


def value_in(system, shard):
    system.wait_until_whole()
    (primary,) = [node for node in shard if node.is_primary]
    return system.call(primary, "GET", KEY)


def test_both_restart_before_the_first_save_point_of_the_primary(simulate):
    system = with_snapshots(simulate)
    primary, replica = shard = system.shards[0]
    write(system, primary, "new")
    demand(system, replica, "SAVE")
    restart(primary, replica)
    assert value_in(system, shard) == b"new"


def test_both_restart_and_the_snapshot_of_the_primary_is_from_before_its_promotion(simulate):
    system = with_snapshots(simulate)
    former, primary = shard = system.shards[0]
    write(system, former, "old")
    demand(system, primary, "SAVE")
    hand_over(system, former, primary)
    write(system, primary, "new")
    demand(system, former, "SAVE")
    restart(primary, former)
    assert value_in(system, shard) == b"new"


def test_a_replaced_primary_with_more_writes_does_not_win_against_a_synchronized_replica(simulate):
    system = with_snapshots(simulate, replicas=2)
    former, primary, _ = shard = system.shards[0]
    write(system, former, "old")
    demand(system, primary, "SAVE")
    # With a wrong password, a replica gets no stream.
    for node in shard:
        demand(system, node, "CONFIG", "SET", "masterauth", "wrong", "masteruser", "nobody")
    assert system.call(former, "CLIENT", "KILL", "TYPE", "replica") == 2
    demand(system, former, "SET", KEY, "lost" * 100)
    demand(system, primary, "CLUSTER", "FAILOVER", "TAKEOVER")
    system.expect(lambda: not former.is_primary, "the takeover")
    demand(system, shard[2], "CONFIG", "SET", "masterauth", "", "masteruser", "")
    write(system, primary, "new")
    restart(primary)
    system.expect(lambda: primary.is_ready and not primary.is_primary, "a failover")
    demand(system, former, "CONFIG", "SET", "masterauth", "", "masteruser", "")
    assert value_in(system, shard) == b"new"


def test_a_voter_that_the_candidate_reaches_late_is_asked_too(simulate):
    system = with_snapshots(simulate)
    (primary, replica), (voter, _) = system.shards
    voter.kill()
    system.world.run(50)
    demand(system, replica, "CLUSTER", "FAILOVER")
    system.expect(lambda: replica.state.candidacy.epoch, "the request for votes")
    epoch = replica.state.candidacy.epoch
    voter.start()
    system.expect(lambda: not primary.is_primary, "the manual failover")
    assert replica.state.myself.config_epoch == epoch


def test_synchronous_replication_does_not_begin_before_the_replica_has_answered(simulate):
    system = simulate(Deployment(2, mode="async", appendfsync="no"))
    primary, replica = shard = system.shards[0]
    write(system, primary, "new")
    system.world.run(100)
    replica.pause()
    primary.lose_power(loses_all_unsynced=True)
    primary.start()
    system.expect(lambda: primary.is_ready, "the start")
    system.expect(lambda: system.call(primary, "CONFIG", "SET", "replication-mode", "sync") == b"OK", "the sentinels")
    system.world.run(500)
    replica.resume()
    configure(system, system.nodes, "replication-mode", "sync")
    system.mode = "sync"
    assert value_in(system, shard) == b"new"


@pytest.mark.release
@pytest.mark.parametrize("has_priorities", [False, True], ids=["equal", "preferred"])
@pytest.mark.parametrize("shards", [0, 2])
def test_sentinels_prefer_newer_data_to_a_replica_that_has_just_followed_the_older_ones(
    simulate, shards, has_priorities
):
    shape = Deployment(shards, 2, mode="async", appendfsync="", settings={"save": "3600 1"})
    system = simulate(attrs.evolve(shape, has_priorities=has_priorities))
    primary, older, newer = shard = system.shards[0]
    write(system, primary, "old")
    system.world.run(3000)
    for node in (primary, older):
        demand(system, node, "SAVE")
    write(system, primary, "new")
    system.world.run(MESSAGES_MS)
    demand(system, newer, "SAVE")
    primary.kill()
    restart(older, newer)
    for sentinel in system.sentinels:
        system.expect(lambda each=sentinel: logged_at(each, f"Waiting for {primary.address}"), "the wait")
    # The primary returns, but `older` is the first to notice.
    heal = system.world.cut([primary], [newer, *system.sentinels])
    primary.start()
    system.expect(lambda: older.is_primary or newer.is_primary, "the failover")
    heal()
    assert value_in(system, shard) == b"new"
