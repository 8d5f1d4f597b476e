"""All nodes lose power, and the primary loads the oldest data. It must take the newest before it serves."""

import attrs
import pytest

from tests.simulation.operating import KEY, TICK_MS, between, demand, logged_at, pipeline, run_until_logged
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long

UNSYNCED = Deployment(mode="async", sentinels=0, appendfsync="no", settings={"repl-ping-replica-period": 60})
COUNT = f"{{{KEY}}}count"


def write(system, node, value):
    demand(system, node, "SET", KEY, value)
    system.world.run(50)


def last_file(node):
    ((path, data),) = [(path, data) for path, data in node.storage.files().items() if path.endswith(".incr.aof")]
    return path, data


def crash(node, is_torn=False):
    """A torn append-only file ends with its last command, and lacks the offset that follows."""
    node.kill()
    path, data = last_file(node)
    if is_torn:
        node.storage.put(path, data[: data.index(b"#", data.rindex(b"\r\n$"))])


def check_all_have(system, value):
    system.world.run(2000)
    system.wait_until_whole()
    system.world.run(100)
    assert [system.call(node, "GET", KEY) for node in system.nodes] == [value] * len(system.nodes)


@pytest.mark.parametrize("is_primary_in_its_file", [False, True])
def test_a_restarted_replica_remembers_the_history_from_before_a_failover(simulate, is_primary_in_its_file):
    system = simulate(UNSYNCED)
    first, second = system.nodes
    write(system, first, "old")
    first.storage.sync_all()
    demand(system, first, "FAILOVER")
    system.expect(lambda: second.is_primary, "the failover")
    write(system, second, "new")
    assert system.call(second, "WAIT", 1, 0) == 1
    if not is_primary_in_its_file:
        demand(system, second, "FAILOVER")
        system.expect(lambda: first.is_primary, "the failover")
        system.world.run(50)
    crash(second)
    first.lose_power(loses_all_unsynced=True)
    for node in system.nodes:
        node.start()
    check_all_have(system, b"new")


def test_a_replica_whose_last_write_is_torn_gives_its_data_back(simulate):
    system = simulate(UNSYNCED)
    primary, replica = system.nodes
    write(system, primary, "old")
    write(system, primary, "new")
    crash(replica, is_torn=True)
    primary.lose_power(loses_all_unsynced=True)
    for node in system.nodes:
        node.start()
    check_all_have(system, b"new")


def crash_just_after_a_promotion(system, shard):
    """The file of the new primary ends in the last write that it got as a replica. Its replica has a further one."""
    former, promoted = shard
    write(system, former, "old")
    assert system.call(former, "INCR", COUNT) == 1
    system.world.run(50)
    path, data = last_file(promoted)
    if system.shape.shards:
        demand(system, promoted, "CLUSTER", "FAILOVER")
    else:
        demand(system, former, "FAILOVER")
    system.expect(lambda: promoted.is_primary, "the failover")
    system.wait_until_whole()
    demand(system, promoted, "CONFIG", "REWRITE")
    write(system, promoted, "new")
    promoted.kill()
    promoted.storage.put(path, data[: data.index(b"#", data.rindex(COUNT.encode())) + 5])
    promoted.start()


@pytest.mark.parametrize("shards", [0, 2])
def test_a_primary_whose_file_ends_torn_before_its_promotion_loses_nothing(simulate, shards):
    system = simulate(attrs.evolve(UNSYNCED, shards=shards))
    shard = system.shards[0]
    crash_just_after_a_promotion(system, shard)
    system.world.run(2000)
    system.wait_until_whole()
    system.world.run(100)
    assert [pipeline(system, node, ("READONLY",), ("MGET", KEY, COUNT))[1] for node in shard] == [[b"new", b"1"]] * 2


@pytest.mark.parametrize("has_copied_it", [False, True])
def test_in_a_cluster_a_restarted_replica_takes_over_from_a_primary_whose_file_ends_torn(simulate, has_copied_it):
    """The replica continues either the history in which the file ends, or the one that begins with the torn data."""
    system = simulate(attrs.evolve(UNSYNCED, shards=2))
    former, promoted = shard = system.shards[0]
    write(system, former, "old")
    assert system.call(former, "INCR", COUNT) == 1
    system.world.run(50)
    path, data = last_file(promoted)
    if not has_copied_it:
        write(system, former, "new")
    demand(system, promoted, "CLUSTER", "FAILOVER")
    system.expect(lambda: promoted.is_primary, "the failover")
    for node in shard:
        node.kill()
    promoted.storage.put(path, data[: data.index(b"#", data.rindex(COUNT.encode())) + 5])
    if has_copied_it:
        former.storage.remove("appendonlydir")
        for node in shard:
            node.start()
        system.wait_until_whole()
        promoted.storage.sync_all()
        write(system, promoted, "new")
        former.kill()
        promoted.lose_power(loses_all_unsynced=True)
    for node in shard:
        node.start()
    system.world.run(2000)
    system.wait_until_whole()
    assert [pipeline(system, node, ("READONLY",), ("MGET", KEY, COUNT))[1] for node in shard] == [[b"new", b"1"]] * 2


def test_without_a_replica_it_holds_its_clients_and_then_serves_its_own_data(simulate):
    """It may have been replaced, so the sentinels need this time."""
    system = simulate(UNSYNCED)
    former, promoted = system.nodes
    crash_just_after_a_promotion(system, system.nodes)
    former.kill()
    started_ms = system.world.now_ms
    assert system.call(promoted, "MGET", KEY, COUNT, limit_ms=5000) == [b"old", b"1"]
    assert system.world.now_ms == between(started_ms + 1500, started_ms + 1500 + TICK_MS)


@pytest.mark.parametrize("replicas", [1, 2])
def test_in_a_cluster_a_replica_whose_last_write_is_torn_takes_over(simulate, replicas):
    system = simulate(Deployment(2, replicas, mode="async", sentinels=0, appendfsync="no", settings=UNSYNCED.settings))
    primary, replica, *lagging = system.shards[0]
    write(system, primary, "oldest")
    primary.storage.sync_all()
    write(system, primary, "old")
    for node in lagging:
        demand(system, node, "CONFIG", "SET", "masteruser", "nobody", "masterauth", "wrong")
        assert system.call(node, "CLIENT", "KILL", "TYPE", "master") == 1
    write(system, primary, "new")
    crash(replica, is_torn=True)
    primary.lose_power(loses_all_unsynced=True)
    for node in (primary, replica):
        node.start()
    system.world.run(500)
    assert system.call(replica, "GET", KEY) == b"new"


def test_a_replica_whose_last_write_is_torn_does_not_apply_it_again(simulate):
    system = simulate(UNSYNCED)
    primary, replica = system.nodes
    for count in (1, 2):
        assert system.call(primary, "INCR", KEY) == count
        system.world.run(50)
    crash(replica, is_torn=True)
    replica.start()
    check_all_have(system, b"2")


@pytest.mark.parametrize("torn_is_newer", [False, True])
def test_the_newer_replica_wins_although_the_other_connects_first(simulate, torn_is_newer):
    system = simulate(Deployment(replicas=2, mode="async", sentinels=0, appendfsync="no", settings=UNSYNCED.settings))
    primary, older, newer = system.nodes
    write(system, primary, "oldest")
    write(system, primary, "old")
    crash(older, is_torn=not torn_is_newer)
    write(system, primary, "newer")
    write(system, primary, "new")
    crash(newer, is_torn=torn_is_newer)
    primary.lose_power(loses_all_unsynced=True)
    primary.start()
    older.start()
    system.world.run(700)
    newer.start()
    check_all_have(system, b"new")
    assert logged_at(primary, "Continuing without") == []


@pytest.mark.parametrize("name, value", [("sentinel-0123abcd-cmd", b"new"), ("operator", b"old")])
def test_only_an_operator_can_promote_a_primary_before_it_has_taken_the_newer_data(simulate, name, value):
    """A sentinel repeats its promotion if the promoted node restarts, and reports the role of a replica."""
    system = simulate(UNSYNCED)
    primary, _ = system.nodes
    write(system, primary, "old")
    primary.storage.sync_all()
    write(system, primary, "new")
    primary.lose_power(loses_all_unsynced=True)
    heals = []

    def delay_the_data(machine, step):
        if step == "role: a primary has become a replica" and not heals:
            heals.append(system.world.cut([primary], system.nodes))

    system.world.step_watchers.append(delay_the_data)
    primary.start()
    system.expect(lambda: heals, "the recovery")
    requests = (["CLIENT", "SETNAME", name], ["SLAVEOF", "NO", "ONE"], ["CONFIG", "REWRITE"])
    assert pipeline(system, primary, *requests) == [b"OK"] * 3
    assert not any(b"replicaof" in data for data in primary.storage.files().values())
    heals[0]()
    check_all_have(system, value)


def test_failover_works_while_a_restarted_primary_waits_for_replicas(simulate):
    system = simulate(UNSYNCED)
    first, second = system.nodes
    write(system, first, "kept")
    first.kill()
    first.start()
    system.expect(lambda: first.is_ready and first.server.replication.replicas.connected, "the replica", 1000)
    system.world.run(20)
    demand(system, first, "FAILOVER")
    system.expect(lambda: second.is_primary, "the failover", 2000)
    check_all_have(system, b"kept")


@pytest.mark.parametrize("index", [1, 2])
def test_in_a_cluster_the_replica_with_the_newest_data_takes_over(simulate, index):
    system = simulate(Deployment(2, 2, mode="async", sentinels=0, appendfsync="no", settings=UNSYNCED.settings))
    primary, newest, other = (system.shards[0][each] for each in (0, index, 3 - index))
    primary.storage.sync_all()
    write(system, primary, "old")
    demand(system, other, "CONFIG", "SET", "masteruser", "nobody", "masterauth", "wrong")
    assert system.call(other, "CLIENT", "KILL", "TYPE", "master") == 1
    write(system, primary, "new")
    primary.lose_power(loses_all_unsynced=True)
    primary.start()
    system.world.run(500)
    assert system.call(newest, "GET", KEY) == b"new"


@pytest.mark.parametrize("is_for_good", [False, True])
def test_a_replica_that_was_out_of_reach_and_asks_again_gets_one_more_attempt(simulate, is_for_good):
    """A firewall can stop only the primary's connections. Then clients must not wait without end."""
    system = simulate(UNSYNCED)
    primary, replica = system.nodes
    write(system, primary, "old")
    primary.storage.sync_all()
    write(system, primary, "new")
    primary.lose_power(loses_all_unsynced=True)
    unblock = system.world.network.block([(primary.address, replica.address)], replica.port)
    primary.start()
    run_until_logged(system, primary, "it cannot be reached")
    if not is_for_good:
        unblock()
    assert system.call(primary, "GET", KEY, limit_ms=15_000) == (b"old" if is_for_good else b"new")
    assert len(logged_at(primary, "Taking the newer data")) == 2
