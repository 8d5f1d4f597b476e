"""When sentinels replace a primary, and when they do not."""

import errno

import pytest

from tests.simulation.operating import Counter, at, between, configure, demand, logged_at, promoted_at, run_until_logged
from tests.support.documented_rules import documented_rules
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, GROUP, Deployment
from trivet_deploy.model.info import pairs
from trivet_sentinel.machine.election import FIRST_DELAY_MAX_MS
from trivet_sentinel.machine.failover import RETURN_DELAY_MS
from trivet_sentinel.machine.nodes import INFO_PERIOD_RECONFIGURATION_MS

pytestmark = pytest.mark.long

TWO_REPLICAS = Deployment(replicas=2, mode="async")
LOGIN = (f"sentinel auth-user {GROUP} guard", f"sentinel auth-pass {GROUP} secret")
SENTINEL_RULES = documented_rules("`sentinel auth-user`")


def settled(simulate, shape, seed=0):
    """Return a system whose sentinels know each other and all replicas."""
    system = simulate(shape, seed)
    system.world.run(100)
    return system


def named(system, sentinel):
    """Return the address of each group's primary."""
    return {fields["name"]: fields["ip"] for fields in map(pairs, system.call(sentinel, "SENTINEL", "MASTERS"))}


def add_user(system, name, rules):
    for node in system.nodes:
        demand(system, node, "ACL", "SETUSER", name, "on", ">secret", *rules)


@pytest.mark.parametrize("seed", range(3))
def test_a_replica_is_promoted_directly_after_down_after(simulate, seed):
    system = settled(simulate, TWO_REPLICAS, seed)
    old, *replicas = system.nodes
    down_ms = system.world.now_ms + DOWN_AFTER_MS
    old.kill()
    system.wait_until_whole(without={old})
    assert [logged_at(sentinel, "+sdown master") for sentinel in system.sentinels] == [[at(down_ms)]] * 3
    assert [time_ms for node in replicas for time_ms in promoted_at(node)] == [
        between(down_ms, down_ms + FIRST_DELAY_MAX_MS)
    ]


def test_the_old_primary_is_demoted_when_it_returns(simulate):
    system = settled(simulate, TWO_REPLICAS)
    old = system.nodes[0]
    old.kill()
    system.wait_until_whole(without={old})
    system.world.run(1000)
    old.start()
    returned_ms = system.world.now_ms
    # The sentinels try to connect every 100 ms.
    demoted_ms = run_until_logged(system, old, "role: a primary has become a replica")
    earliest_ms = returned_ms + INFO_PERIOD_RECONFIGURATION_MS
    assert demoted_ms == between(earliest_ms, earliest_ms + 100)
    system.wait_until_whole()


@pytest.mark.release
@pytest.mark.parametrize("keys", [300, 700, 1100])
def test_an_old_primary_that_loads_for_seconds_is_demoted_before_it_accepts_a_write(simulate, keys):
    """It refuses REPLICAOF while it loads, and holds its clients for only 1.5 s afterwards."""
    system = settled(simulate, Deployment(mode="async", appendfsync=""))
    old, _ = system.nodes
    demand(system, old, "DEBUG", "POPULATE", keys)
    demand(system, old, "SAVE")
    old.kill()
    system.wait_until_whole(without={old})
    old.settings |= {"key-load-delay": 5000, "loading-process-events-interval-bytes": 1024}
    old.start()
    system.expect(lambda: old.is_ready, "the end of loading")
    loaded_ms = system.world.now_ms
    assert system.call(old, "SET", "lost", 1) != b"OK"
    assert not old.is_primary
    assert min(ms for sentinel in system.sentinels for ms in logged_at(sentinel, "+convert-to-slave")) > loaded_ms - 10


def test_a_demotion_that_was_refused_is_repeated_within_a_second(simulate):
    system = settled(simulate, Deployment(mode="async"))
    old, _ = system.nodes
    demand(system, old, "ACL", "SETUSER", "default", "-slaveof")
    old.pause()
    system.wait_until_whole(without={old})
    old.resume()
    for sentinel in system.sentinels:
        run_until_logged(system, sentinel, "+convert-to-slave")
    system.world.run(100)
    assert old.is_primary
    demand(system, old, "ACL", "SETUSER", "default", "+slaveof")
    system.world.run(1100)
    assert not old.is_primary


def replaced_primary_and_successor(simulate, lines=()):
    """Return a system whose first node is dead, and whose second one has replaced it and has a newer key."""
    system = settled(simulate, Deployment(mode="async", sentinel_lines=lines))
    old, new = system.nodes
    old.kill()
    system.wait_until_whole(without={old})
    demand(system, new, "SET", "newer", "1")
    system.world.run(500)
    return system


def test_the_old_primary_accepts_no_write_while_its_successor_is_silent(simulate):
    system = replaced_primary_and_successor(simulate)
    old, new = system.nodes
    new.pause()
    old.start()
    counter = Counter(system, old)
    system.world.run(4000)
    assert counter.acknowledged == []
    assert counter.has_ended
    new.resume()
    system.wait_until_whole()
    assert system.call(old, "GET", "newer") == b"1"


@pytest.mark.release
@pytest.mark.parametrize("absent_ms", [0, 4200, 4800, 5500, 8000])
def test_the_old_primary_is_promoted_once_if_its_successor_stays_away(simulate, absent_ms):
    system = replaced_primary_and_successor(simulate, (f"sentinel stale-replica-delay {GROUP} 5000",))
    old, new = system.nodes
    new.kill()
    due_ms = system.world.now_ms + max(DOWN_AFTER_MS + 5000, absent_ms + RETURN_DELAY_MS + 100)
    system.world.run(absent_ms)
    old.start()
    system.world.run(due_ms + 1000 - system.world.now_ms)
    assert [named(system, sentinel) for sentinel in system.sentinels] == [{GROUP: old.address}] * 3
    demand(system, old, "SET", "newest", "1")


@pytest.mark.release
def test_an_operator_promotes_a_former_primary_if_all_newer_nodes_are_lost(simulate):
    system = settled(simulate, TWO_REPLICAS)
    old, *replicas = system.nodes
    old.kill()
    system.wait_until_whole(without={old})
    demand(system, next(node for node in replicas if node.is_primary), "SET", "newer", "1")
    for node in replicas:
        node.kill()
    old.start()
    system.world.run(10_000)
    assert promoted_at(old) == []
    demand(system, system.sentinels[0], "SENTINEL", "FAILOVER", GROUP)
    system.wait_until_whole(without=set(replicas))
    assert [named(system, sentinel) for sentinel in system.sentinels] == [{GROUP: old.address}] * 3


def test_a_primary_that_restarts_and_loads_for_too_long_is_replaced(simulate):
    """It answers LOADING all the time, and only `master-reboot-down-after-period` says that this is too long."""
    lines = (
        f"sentinel down-after-milliseconds {GROUP} 60000",
        f"sentinel master-reboot-down-after-period {GROUP} 500",
    )
    system = settled(simulate, Deployment(mode="async", appendfsync="", sentinel_lines=lines))
    old, new = system.nodes
    demand(system, old, "DEBUG", "POPULATE", 1000)
    demand(system, old, "SAVE")
    old.kill()
    old.settings |= {"key-load-delay": 5000, "loading-process-events-interval-bytes": 1024}
    old.start()
    system.expect(lambda: new.is_primary, "a failover")
    assert not old.is_ready
    system.world.run(100)
    for sentinel in system.sentinels:
        (noticed_ms,) = logged_at(sentinel, "+reboot master")
        assert logged_at(sentinel, "+sdown master") == [at(noticed_ms + 500)]
        assert named(system, sentinel) == {GROUP: new.address}


def test_a_shard_keeps_its_name_through_a_failover(simulate):
    system = settled(simulate, Deployment(shards=3, mode="async"))
    old, new = system.shards[0]
    before = named(system, system.sentinels[0])
    assert sorted(before.values()) == [primary.address for primary, _ in system.shards]
    old.kill()
    system.wait_until_whole(without={old})
    after = {name: new.address if address == old.address else address for name, address in before.items()}
    assert [named(system, sentinel) for sentinel in system.sentinels] == [after] * 3


def start_with_few_rights(simulate, shape):
    """Return a system whose sentinel has just been started with a user that may only send PING."""
    system = simulate(shape)
    (sentinel,) = system.sentinels
    sentinel.kill()
    sentinel.storage.wipe()
    sentinel.lines += LOGIN
    add_user(system, "guard", ["+ping"])
    sentinel.start()
    return system, sentinel


def test_the_documented_rights_suffice_for_sentinels_and_replicas(simulate):
    system, sentinel = start_with_few_rights(simulate, Deployment(replicas=2, sentinels=1, mode="async"))
    add_user(system, "guard", SENTINEL_RULES)
    add_user(system, "follower", documented_rules("`masteruser`"))
    configure(system, system.nodes, "masteruser", "follower", "masterauth", "secret")
    system.expect(lambda: len(logged_at(sentinel, "+slave ")) >= 2, "the replicas to be known")
    system.world.run(10_000)
    system.nodes[0].kill()
    run_until_logged(system, sentinel, "+failover-end")
    system.wait_until_whole(without={system.nodes[0]})


def test_the_documented_rights_suffice_for_a_sentinel_of_a_cluster(simulate):
    system, sentinel = start_with_few_rights(simulate, Deployment(shards=2, sentinels=1, mode="async"))
    run_until_logged(system, sentinel, f"refuses CLUSTER SHARDS for cluster {GROUP}: NOPERM")
    add_user(system, "guard", SENTINEL_RULES + documented_rules("`sentinel auth-user` of `sentinel monitor-cluster`"))
    system.wait_until_whole()
    system.world.run(100)
    system.nodes[0].kill()
    system.wait_until_whole(without={system.nodes[0]})


def primary_without_disk_and_empty_replica(simulate):
    """Return a system whose primary has a key and answers MISCONF, and whose killed replica has not saved that key."""
    system = settled(simulate, Deployment(mode="async", appendfsync=""))
    primary, replica = system.nodes
    demand(system, primary, "SET", "kept", "1")
    replica.kill()
    primary.storage.write_error = errno.ENOSPC
    system.call(primary, "BGSAVE")
    run_until_logged(system, primary, "Background saving error")
    return system


def test_a_replica_copies_a_primary_that_cannot_save_before_it_takes_over(simulate):
    system = primary_without_disk_and_empty_replica(simulate)
    replica = system.nodes[1]
    replica.start()
    run_until_logged(system, replica, "role: a replica has become a primary")
    assert system.call(replica, "GET", "kept") == b"1"


@pytest.mark.release
def test_a_primary_that_cannot_save_is_not_replaced_by_a_replica_that_cannot_copy_it(simulate):
    system = primary_without_disk_and_empty_replica(simulate)
    primary, replica = system.nodes
    demand(system, primary, "ACL", "SETUSER", "default", "-psync", "-sync")
    replica.start()
    system.world.run(20_000)
    assert promoted_at(replica) == []
    assert system.call(primary, "GET", "kept") == b"1"
    # An operator can accept the loss.
    demand(system, system.sentinels[0], "SENTINEL", "FAILOVER", GROUP)
    system.expect(lambda: promoted_at(replica), "the promotion")


def test_sentinels_agree_again_after_two_failovers_in_one_epoch(simulate):
    """SENTINEL FAILOVER asks for no votes, so the others can use its epoch again."""
    system = settled(simulate, Deployment(mode="async"))
    old, new = system.nodes
    lonely, *others = system.sentinels
    system.world.cut([lonely], others)
    heal = system.world.cut(others, system.nodes)
    demand(system, lonely, "SENTINEL", "FAILOVER", GROUP)
    run_until_logged(system, lonely, "+switch-master")
    system.world.run(100)
    system.world.cut([lonely], system.nodes)
    new.kill()
    for connection in old.interface.connections():
        connection.reset()
    heal()
    system.wait_until_whole(without={lonely, new})
    new.start()
    system.wait_until_whole(without={lonely})
    assert {each.state.groups[GROUP].config_epoch for each in system.sentinels} == {1}
    system.world.network.heal()
    system.wait_until_whole()
    assert named(system, lonely) == {GROUP: old.address}


def test_a_new_sentinel_keeps_asking_after_the_only_node_that_it_knows_has_stalled(simulate):
    """Its unanswered questions fill the link. Without any shard, nothing else wakes the sentinel."""
    system = simulate(Deployment(shards=2, sentinels=1, mode="async", settings={"cluster-node-timeout": 60_000}))
    (sentinel,), (seed, replica) = system.sentinels, system.shards[0]
    sentinel.kill()
    sentinel.storage.wipe()
    seed.kill()
    seed.storage.wipe()
    seed.start()
    system.expect(lambda: seed.is_ready, "the start")
    seed.pause()
    sentinel.start()
    system.world.run(8000)
    seed.resume()
    system.world.run(1000)
    assert system.call(seed, "CLUSTER", "MEET", replica.address, replica.port) == b"OK"
    system.expect(lambda: sentinel.state.groups, "the discovery of a shard")
