"""A fault interrupts a procedure, and ends. The system must become whole without an operator."""

import errno

import pytest

from tests.simulation.operating import KEY, demand
from trivet_deploy.internal.selftest.system import GROUP, Deployment

pytestmark = pytest.mark.long


def _at_step(system, step, action):
    """Call `action` with the first machine that reaches `step`."""

    def watch(machine, reached):
        if reached == step:
            system.world.step_watchers.remove(watch)
            action(machine)

    system.world.step_watchers.append(watch)


@pytest.mark.parametrize("clock_step_ms", [0, -3_600_000])
def test_a_replica_is_a_member_again_soon_after_its_disk_works(simulate, clock_step_ms):
    system = simulate(Deployment())
    primary, replica = system.nodes
    replica.storage.sync_error = errno.EIO
    system.call(primary, "SET", "k", "v")
    system.expect(lambda: any("triggered the limit" in line for line in replica.log()), "failed rewrites")
    system.expect(lambda: system.info(primary)["sync_members"] == "1", "the removal")
    assert sum("Fail to fsync" in line for line in replica.log()) == 1
    assert "Input/output error" in system.info(replica)["sync_reason"]
    replica.clock.offset_ms += clock_step_ms
    replica.storage.sync_error = 0
    system.wait_until_whole()


@pytest.mark.release
@pytest.mark.parametrize("replicas", [1, 2])
def test_sentinels_can_direct_a_primary_whose_failover_has_lost_its_target(simulate, replicas):
    system = simulate(Deployment(mode="async", replicas=replicas))
    primary, target = system.nodes[:2]
    system.world.run(3000)
    _at_step(system, "FAILOVER: the primary is a replica, and has not promoted the target", lambda _: target.kill())
    assert system.call(primary, "FAILOVER", "TO", target.address, target.port) == b"OK"
    system.expect(lambda: not target.is_up, "the step")
    assert "while failing over" in str(system.call(primary, "REPLICAOF", "NO", "ONE"))
    system.wait_until_whole(without=frozenset([target]))
    (successor,) = (node for node in system.nodes if node.is_primary)
    assert system.call(successor, "SET", "k", "v") == b"OK"


def test_a_leader_takes_part_in_the_next_failover_if_the_promoted_replica_fails_at_once(simulate):
    system = simulate(Deployment(mode="async", replicas=2))
    system.world.run(3000)
    gone = [system.nodes[0], system.sentinels[0]]
    for machine in gone:
        machine.kill()

    def kill_promoted(_):
        gone.append(next(node for node in system.nodes if node.is_primary))
        gone[-1].kill()

    _at_step(system, "sentinel failover: the leader has seen and saved the promotion", kill_promoted)
    system.expect(lambda: len(gone) == 3, "a promotion")
    system.wait_until_whole(without=frozenset(gone))
    assert all(each.state.groups[GROUP].config_epoch >= 2 for each in system.sentinels[1:])


@pytest.mark.parametrize("request_", [("FAILOVER", "TIMEOUT", 1000), ("CLIENT", "PAUSE", 1000, "WRITE")])
def test_a_pause_of_writes_ends_although_the_clock_is_set_back(simulate, request_):
    system = simulate(Deployment(mode="async", sentinels=0))
    primary, replica = system.nodes
    replica.pause()
    system.call(primary, "SET", "k", "1")
    assert system.call(primary, *request_) == b"OK"
    primary.clock.offset_ms -= 3_600_000
    assert system.call(primary, "SET", "k", "2") == b"OK"


@pytest.mark.release
@pytest.mark.parametrize("shards", [0, 1])
def test_a_member_is_promoted_although_only_the_failed_primary_knew_that_it_had_joined(simulate, shards):
    system = simulate(Deployment(shards=shards))
    primary, replica = system.nodes
    replica.kill()
    system.expect(lambda: system.info(primary)["sync_members"] == "1", "the removal")
    _at_step(system, "sync: the primary has added a member", lambda machine: machine.kill())
    replica.start()
    system.expect(lambda: not primary.is_up, "the step")
    system.wait_until_whole(without=frozenset([primary]))


def test_replicaof_the_target_ends_a_failover_that_has_lost_it(simulate):
    system = simulate(Deployment(mode="async", sentinels=0))
    primary, target = system.nodes
    step = "FAILOVER: the primary is a replica, and has not promoted the target"
    _at_step(system, step, lambda _: system.world.cut([primary], [target]))
    assert system.call(primary, "FAILOVER") == b"OK"
    system.world.run(6000)
    assert system.call(target, "REPLICAOF", "NO", "ONE") == b"OK"
    assert system.call(primary, "REPLICAOF", target.address, target.port).startswith(b"OK")
    system.heal()
    system.wait_until_whole()
    assert (primary.is_primary, target.is_primary) == (False, True)


def test_sentinels_prefer_the_former_primary_to_a_successor_that_has_restarted_as_its_replica(simulate):
    system = simulate(Deployment(mode="async", appendfsync=""))
    former, successor = system.nodes
    assert system.call(former, "FAILOVER") == b"OK"
    system.expect(lambda: successor.is_primary, "the handover")
    assert system.call(successor, "SET", "k", "v") == b"OK"
    system.world.run(100)
    successor.kill()
    successor.start()
    system.world.run(10)
    system.wait_until_whole()
    assert [system.call(node, "GET", "k") for node in system.nodes] == [b"v", b"v"]


@pytest.mark.release
def test_a_new_replica_follows_a_successor_that_nobody_has_introduced(simulate):
    system = simulate(Deployment(shards=1))
    primary, successor = system.nodes
    successor.pause()
    system.expect(primary.state.nodes[successor.state.myself.id].is_failing, "the suspicion")
    new = system.add_node(system.shards[0])
    new.start()
    system.expect(lambda: new.is_ready, "the start")
    assert system.call(new, "CLUSTER", "MEET", primary.address, primary.port) == b"OK"
    system.world.run(100)
    assert system.call(new, "CLUSTER", "REPLICATE", primary.state.myself.id) == b"OK"
    system.world.run(100)
    system.world.cut([primary], [new])
    successor.resume()
    system.expect(lambda: new.state.myself.id in successor.state.nodes, "the gossip")
    system.expect(lambda: system.info(successor).get("sync_is_member") == "1", "the member")
    system.world.run(500)
    primary.kill()
    system.wait_until_whole(without={primary})
    assert new.state.myself.primary_id == successor.state.myself.id


@pytest.mark.release
@pytest.mark.parametrize(
    "shape",
    [
        Deployment(shards=1, sentinels=0, mode="async"),
        Deployment(shards=3, sentinels=0, mode="async"),
        Deployment(shards=1),
    ],
)
def test_a_new_replica_follows_the_successor_of_a_primary_that_it_has_never_heard(simulate, shape):
    system = simulate(shape)
    primary, successor = system.shards[0]
    demand(system, primary, "SET", KEY, "kept")
    new = system.add_node(system.shards[0])
    new.start()
    system.expect(lambda: new.is_ready, "the start")
    system.world.cut([primary], [new])
    demand(system, new, "CLUSTER", "MEET", successor.address, successor.port)
    system.expect(lambda: primary.state.myself.id in new.state.nodes, "the gossip")
    demand(system, new, "CLUSTER", "REPLICATE", primary.state.myself.id)
    assert not new.state.primary_of(new.state.myself).slots
    primary.kill()
    if not shape.sentinels:
        demand(system, successor, "CLUSTER", "FAILOVER", "TAKEOVER")
    system.expect(lambda: system.call(new, "DBSIZE") == 1, "the successor's data")
    assert new.state.myself.primary_id == successor.state.myself.id


@pytest.mark.release
@pytest.mark.parametrize("restarts", [False, True])
def test_a_replica_with_keys_stays_with_a_failed_primary_that_really_has_no_slots(simulate, restarts):
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    (source, _), (target, successor), _ = system.shards
    demand(system, source, "SET", KEY, "moved")
    heal = system.world.cut([target], system.nodes)
    system.expect(lambda: successor.is_primary, "the failover")
    # The reset node keeps the ID of its former shard.
    demand(system, target, "CLUSTER", "RESET", "SOFT")
    heal()
    replica = system.add_node(system.shards[1])
    replica.start()
    system.expect(lambda: replica.is_ready, "the start")
    for node in (target, replica):
        demand(system, node, "CLUSTER", "MEET", source.address, source.port)
    system.world.run(3000)
    demand(system, replica, "CLUSTER", "REPLICATE", target.state.myself.id)
    slot = system.call(source, "CLUSTER", "KEYSLOT", KEY)
    demand(system, target, "CLUSTER", "SETSLOT", slot, "IMPORTING", source.state.myself.id)
    demand(system, source, "CLUSTER", "SETSLOT", slot, "MIGRATING", target.state.myself.id)
    demand(system, source, "MIGRATE", target.address, target.port, KEY, 0, 1000)
    system.expect(lambda: system.call(replica, "DBSIZE") == 1, "the replication")
    target.kill()
    system.world.run(5000)
    if restarts:
        replica.kill()
        replica.start()
    system.world.run(5000)
    assert system.call(replica, "DBSIZE") == 1


@pytest.mark.release
@pytest.mark.parametrize(("shards", "replica_is"), [(1, "old"), (1, "restarted"), (3, "old")])
def test_a_replica_does_not_take_a_forgotten_node_for_a_successor(simulate, shards, replica_is):
    system = simulate(Deployment(shards=shards, replicas=2, sentinels=0, mode="async"))
    primary, forgotten, replica = system.shards[0]
    for node in system.others(forgotten):
        demand(system, node, "CLUSTER", "FORGET", forgotten.state.myself.id)
    demand(system, forgotten, "CLUSTER", "FAILOVER", "TAKEOVER")
    system.world.run(62_000 if replica_is == "old" else 100)
    if replica_is == "restarted":
        replica.kill()
        replica.start()
    system.world.run(2000)
    demand(system, primary, "SET", KEY, "new")
    system.world.cut([primary], [replica])
    system.world.run(3 * primary.state.options.node_timeout_ms)
    system.heal()
    system.world.run(5000)
    assert not any(forgotten.state.myself.id in node.state.nodes for node in system.nodes if node is not forgotten)
    assert system.call(primary, "GET", KEY) == b"new"


@pytest.mark.release
@pytest.mark.parametrize("voter_restarts", [False, True])
def test_a_primary_is_replaced_if_a_stranger_answers_at_its_address(simulate, voter_restarts):
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    (primary, replica), (voter, _), _ = system.shards
    demand(system, primary, "SET", KEY, "kept")
    system.world.run(100)
    lost_id = primary.state.myself.id
    primary.kill()
    primary.storage.wipe()
    primary.start()
    system.expect(lambda: not voter.state.nodes[lost_id].host, "the stranger's answer")
    if voter_restarts:
        system.world.run(150)
        voter.kill()
        voter.start()
    system.expect(lambda: replica.is_primary, "the failover")
    system.world.run(5000)
    assert system.call(replica, "GET", KEY) == b"kept"
    assert len(primary.state.nodes) == 1


def test_a_replaced_primary_does_not_win_its_slots_back_by_a_collision_with_another_shard(simulate):
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    (primary, successor), _, (other, _) = sorted(system.shards, key=lambda shard: shard[0].state.myself.id)
    keys = (f"key{number}" for number in range(100))
    key = next(each for each in keys if system.call(primary, "SET", each, "old") == b"OK")
    system.world.run(100)
    system.world.cut([primary], system.others(primary, other))
    system.world.cut([primary], [other], both_ways=False)
    heal = system.world.cut([other], [primary], both_ways=False)
    # As after claims that the two have made without hearing each other.
    for node in (primary, other):
        node.state.myself.config_epoch = node.state.current_epoch = 50
    system.expect(lambda: successor.is_primary, "the failover")
    system.world.run(500)
    demand(system, successor, "SET", key, "new")
    # As if the first heartbeat that gets through were newer than the election.
    primary.state.current_epoch = successor.state.myself.config_epoch
    heal()
    system.expect(lambda: primary.state.nodes[other.state.myself.id].config_epoch == 50, "a heartbeat")
    system.world.run(1000)
    system.heal()
    system.wait_until_whole()
    assert system.call(successor, "GET", key) == b"new"


@pytest.mark.release
def test_a_shard_that_has_lost_power_waits_for_a_lost_member_until_the_operator_accepts_the_loss(simulate):
    system = simulate(Deployment(replicas=2, appendfsync="everysec"))
    primary, replica, lost = system.nodes
    demand(system, primary, "SET", KEY, "kept")
    system.world.run(2000)
    demand(system, primary, "SET", "unsynced", "1")
    for node in system.nodes:
        node.lose_power()
    primary.start()
    replica.start()
    system.world.run(10_000)
    assert system.defect(frozenset([lost]))
    assert lost.address in system.info(primary)["sync_reason"]
    demand(system, primary, "FAILOVER", "ACCEPT-LOSS")
    system.wait_until_whole(without={lost})
    assert system.call(replica, "GET", KEY) == b"kept"
