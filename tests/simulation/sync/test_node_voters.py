"""A cluster without sentinels, whose nodes name no mode: some of them are the voters of each shard."""

import errno

import attrs
import pytest

from tests.simulation.operating import KEY, Counter, demand, logged_at, run_until_info
from tests.simulation.sync.stage import leads
from trivet_deploy.internal.selftest.system import Deployment, System
from trivet_deploy.model.settings import Configuration, Purpose, Shape
from trivet_deploy.servers.simulated_host.servers import NODE_PORT, SimulatedSentinel
from trivet_node.server.synchronous.watch import offered_offset
from trivet_wire.record.messages import voter_id

pytestmark = pytest.mark.long

# The node timeout of most Compose files for Redis.
SIX_NODES = Deployment(3, sentinels=0, names_mode=False, appendfsync="always", settings={"cluster-node-timeout": 5000})


def increment(system, node, count=1):
    return [system.call(node, "INCR", KEY, limit_ms=10_000) for _ in range(count)][-1]


def voters_of(node):
    return node.server.synchronous.voting.decided().voters


def voting_nodes(system, node):
    return {system.node_with_id(voter_id(name)) for name in voters_of(node)}


def fail_over(system, shard=0):
    primary, replica = sorted(system.shards[shard], key=leads, reverse=True)[:2]
    primary.kill()
    system.expect(lambda: leads(replica), "a failover", 500)
    return replica


def remove(system, node):
    """Do what `redis-cli --cluster del-node` does."""
    system.shard_of(node).remove(node)
    for other in system.nodes:
        demand(system, other, "CLUSTER", "FORGET", node.state.myself.id)
    demand(system, node, "CLUSTER", "RESET", "SOFT")


@pytest.fixture
def system(simulate) -> System:
    system = simulate(SIX_NODES)
    system.world.run(1500)
    return system


def test_a_replica_that_was_cut_off_is_not_promoted(system):
    primary, replica = system.shards[0]
    repair = system.world.cut([replica], system.servers)
    assert increment(system, primary, 100) == 100
    primary.kill()
    repair()
    system.world.run(15_000)
    assert not replica.is_primary
    assert "FAILOVER ACCEPT-LOSS" in str(system.call(replica, "CLUSTER", "FAILOVER", "TAKEOVER"))
    primary.start()
    system.wait_until_whole()
    assert increment(system, primary) == 101


def test_the_voters_are_the_primaries_and_two_replicas(system):
    for primary, replica in system.shards:
        voters = voting_nodes(system, primary)
        assert len(voters) == 5
        assert voters > {replica, *(shard[0] for shard in system.shards)}


@pytest.mark.parametrize(("fault", "limit_ms"), [("kill", 100), ("lose_power", 500), ("pause", 2400)])
def test_a_failover_does_not_wait_for_the_node_timeout(system, fault, limit_ms):
    primary, replica = system.shards[0]
    counter = Counter(system, primary)
    system.world.run(500)
    getattr(primary, fault)()
    if fault == "lose_power":
        system.world.cut([primary], system.world.machines)
    system.expect(lambda: leads(replica), "a failover", limit_ms)
    assert increment(system, replica) > counter.acknowledged[-1]


def test_a_process_that_stops_briefly_keeps_its_role(system):
    primary = system.nodes[0]
    counter = Counter(system, primary)
    system.world.run(500)
    primary.pause()
    system.world.run(1500)
    primary.resume()
    system.world.run(2000)
    assert (leads(primary), counter.errors) == (True, [])


def chosen_for_trivet_up(down_after_ms):
    shape = Shape(sentinels=0, down_after_ms=down_after_ms)
    return Configuration(shape, Purpose.LOCAL, is_sync=True).failover_settings()


@pytest.mark.parametrize(
    ("settings", "limit_ms"), [({"cluster-node-timeout": 20_000}, 20_000), (chosen_for_trivet_up(4000), 4000)]
)
def test_a_time_that_a_user_has_chosen_replaces_both_limits(simulate, settings, limit_ms):
    system = simulate(attrs.evolve(SIX_NODES, settings=settings))
    primary, replica = system.shards[0]
    system.world.cut([primary], system.world.machines)
    system.world.run(limit_ms * 3 // 4)
    assert not replica.is_primary
    system.expect(lambda: leads(replica), "a failover", 8000)


def test_the_voters_tell_a_time_that_is_chosen_later(system):
    for node in system.nodes:
        demand(system, node, "CONFIG", "SET", "cluster-isolation-timeout", 4000)
    system.world.run(2000)
    assert {report.down_after_ms for report in system.nodes[0].server.synchronous.voting.reports()} == {4000}


def test_a_replica_that_alone_misses_its_primary_does_not_take_over(system):
    primary, replica = system.shards[0]
    system.world.cut([primary], [replica])
    system.world.run(8000)
    assert (leads(primary), replica.is_primary) == (True, False)


def test_a_primary_with_a_full_disk_is_replaced(system):
    primary, replica = system.shards[0]
    assert increment(system, primary) == 1
    primary.storage.write_error = errno.ENOSPC
    system.ask(primary, "SET", "{b}other", "1")
    system.expect(lambda: leads(replica), "a failover", 4000)
    assert increment(system, replica) == 2


def test_voters_that_run_a_long_command_let_the_primary_remove_them(simulate):
    system = simulate(attrs.evolve(SIX_NODES, shards=1, replicas=2))
    primary, *replicas = system.nodes
    for replica in replicas:
        replica.slow_down(200)
    script = "for i = 1, 50 do redis.call('SETRANGE', KEYS[1], 0, 'x') end return 1"
    assert system.call(primary, "EVAL", script, 1, KEY, limit_ms=3500) == 1


def test_the_replica_of_a_source_soon_names_the_new_owner_of_a_slot(system):
    """`redis-cli --cluster` checks that right after a move."""
    (source, replica), (target, _), _ = system.shards
    source_id, target_id = source.state.myself.id, target.state.myself.id
    for slot in range(5):
        demand(system, target, "CLUSTER", "SETSLOT", slot, "IMPORTING", source_id)
        demand(system, source, "CLUSTER", "SETSLOT", slot, "MIGRATING", target_id)
        for node in (target, source):
            demand(system, node, "CLUSTER", "SETSLOT", slot, "NODE", target_id)
        system.world.run(50)
        assert replica.state.nodes[target_id].slots >> slot & 1


def test_the_cluster_serves_without_all_its_replicas(system):
    for _, replica in system.shards:
        replica.lose_power()
    assert increment(system, system.nodes[0]) == 1


def test_two_of_three_primaries_can_fail_at_once(system):
    system.shards[1][0].kill()
    replica = fail_over(system)
    system.expect(lambda: leads(system.shards[1][1]), "the other failover", 500)
    assert increment(system, replica) == 1


def test_voters_are_spread_over_the_hosts(simulate):
    system = simulate(SIX_NODES, is_formed=False)
    for node, host in zip(system.nodes, "xyxzxx", strict=True):
        node.settings["host-id"] = host
    system.form()
    system.world.run(3000)
    for primary, _ in system.shards:
        assert sorted(node.settings["host-id"] for node in voting_nodes(system, primary)) == ["x", "y", "z"]


def test_a_node_that_has_asked_for_votes_as_an_empty_primary_can_take_over_as_a_replica(system):
    """Its first shard never begins the mode, because one node does not answer."""
    primary, late = system.nodes[0], system.shards[2][1]
    node = system.add_node(system.shards[0])
    node.start()
    system.expect(lambda: node.is_ready, "its start")
    late.pause()
    demand(system, node, "CONFIG", "SET", "replication-mode", "sync")
    demand(system, node, "CLUSTER", "MEET", primary.address, NODE_PORT)
    system.expect(lambda: len(node.server.synchronous.voting.links()) >= 6, "the reports on its first shard")
    demand(system, node, "CLUSTER", "REPLICATE", primary.state.myself.id)
    late.resume()
    run_until_info(system, node, sync_is_member="1")
    demand(system, node, "CLUSTER", "FAILOVER", "FORCE")


def test_removed_nodes_are_replaced_as_voters(system):
    replicas = [replica for _, replica in system.shards]
    for replica in replicas[1:]:
        remove(system, replica)
    system.world.run(1000)
    assert voting_nodes(system, system.nodes[0]) == {shard[0] for shard in system.shards}
    assert increment(system, fail_over(system)) == 1


@pytest.mark.parametrize("loss", ["reset", "votes", "damaged votes", "disk"])
def test_a_voter_that_has_lost_its_votes_is_replaced(system, loss):
    primary = system.nodes[0]
    [voter] = [node for node in voting_nodes(system, primary) - {system.nodes[1]} if not node.is_primary]
    [name] = [each for each in voters_of(primary) if voter_id(each) == voter.state.myself.id]
    if loss == "reset":
        demand(system, voter, "CLUSTER", "RESET", "SOFT")
    else:
        voter.kill()
        if loss == "damaged votes":
            voter.storage.put("nodes.conf.votes", voter.storage.files()["nodes.conf.votes"].replace(b"[", b"[ 1", 1))
        else:
            voter.storage.wipe() if loss == "disk" else voter.storage.remove("nodes.conf.votes")
        voter.start()
    system.expect(lambda: name not in voters_of(primary), "another voter", 6000)
    assert len(voters_of(primary)) == 5


def test_the_members_replace_a_lost_majority_of_the_voters(system):
    others = system.nodes[2:]
    for node in others:
        node.kill()
        node.storage.remove("nodes.conf.votes")
        node.start()
    system.world.run(4000)
    system.wait_until_whole()
    assert increment(system, fail_over(system)) == 1


def test_a_primary_that_has_lost_its_data_files_does_not_serve(system):
    primary, replica = system.shards[0]
    assert increment(system, primary) == 1
    replica.kill()
    primary.kill()
    for name in ("appendonlydir", "appendonlydir-appendonly.aof.in-sync", "nodes.conf.votes"):
        primary.storage.remove(name)
    primary.start()
    system.world.run(8000)
    assert "waiting for the data" in str(system.call(primary, "GET", KEY))
    replica.start()
    system.wait_until_whole()
    assert increment(system, replica) == 2


def test_a_crashed_voter_is_replaced_long_before_the_node_timeout(simulate):
    system = simulate(attrs.evolve(SIX_NODES, settings={"cluster-node-timeout": 15_000}))
    system.world.run(1500)
    primary = system.nodes[0]
    [voter] = [node for node in voting_nodes(system, primary) - {system.nodes[1]} if not node.is_primary]
    voter.kill()
    system.expect(lambda: voter not in voting_nodes(system, primary), "another voter", 5000)


def test_a_restart_of_a_replica_that_cannot_be_a_member_does_not_begin_the_mode(simulate):
    system = simulate(attrs.evolve(SIX_NODES, mode="async"), is_formed=False)
    primary, replica = system.shards[0]
    replica.settings["appendonly"] = "no"
    system.defect = lambda _: ""
    system.form()
    run_until_info(system, system.shards[1][0], sync_members="2")
    replica.kill()
    system.world.run(8000)
    assert system.info(primary)["replication_mode"] == "async"


def test_a_primary_without_its_files_does_not_begin_a_second_configuration_without_its_sentinels(simulate):
    system = simulate(attrs.evolve(SIX_NODES, sentinels=3, settings={"cluster-replica-no-failover": "no"}))
    primary, replica = system.shards[0]
    assert increment(system, primary) == 1
    for server in system.servers:
        server.kill()
    for node in system.nodes:
        node.storage.remove("nodes.conf.votes")
    for name in ("appendonlydir", "appendonlydir-appendonly.aof.in-sync"):
        primary.storage.remove(name)
    for node in (primary, *system.nodes[2:]):
        node.start()
    system.world.run(10_000)
    assert "may have the data of this shard" in system.info(primary)["sync_reason"]
    system.heal()
    system.wait_until_whole()
    assert increment(system, replica) == 2


@pytest.mark.parametrize("sentinels", [0, 3])
def test_restored_members_do_not_replace_voters_that_are_only_late(simulate, sentinels):
    settings = {"cluster-replica-no-failover": "no"}
    system = simulate(attrs.evolve(SIX_NODES, sentinels=sentinels, settings=settings))
    system.world.run(1500)
    shard = system.shards[0]
    voters = voting_nodes(system, shard[0])
    roll_backs = [node.storage.snapshot() for node in shard]
    assert increment(system, shard[0]) == 1
    system.world.run(1500)
    for server in system.servers:
        server.kill()
    for roll_back in roll_backs:
        roll_back()
    for node in system.nodes:
        if node in shard or node not in voters:
            node.start()
    system.world.run(10_000)
    assert not any(map(leads, shard))


def test_all_nodes_lose_power_and_keep_their_roles(system):
    assert increment(system, system.nodes[0]) == 1
    for node in system.nodes:
        node.lose_power()
    for node in system.nodes[::-1]:
        node.start()
        system.world.run(200)
    system.wait_until_whole()
    assert increment(system, system.nodes[0]) == 2


def test_a_cluster_is_formed_again_from_reset_nodes(system):
    for node in system.nodes[1::2] + system.nodes[::2]:
        demand(system, node, "CLUSTER", "RESET", "SOFT")
    for node in system.nodes:
        demand(system, node, "CLUSTER", "MEET", system.nodes[0].address, NODE_PORT)
    system.expect(lambda: all(len(node.state.nodes) == 6 for node in system.nodes), "the meeting")
    for index, (primary, replica) in enumerate(system.shards):
        demand(system, primary, "CLUSTER", "ADDSLOTSRANGE", index * 16384 // 3, (index + 1) * 16384 // 3 - 1)
        system.expect(
            lambda primary=primary, replica=replica: not replica.state.nodes[primary.state.myself.id].is_handshaking(),
            "an ID",
        )
        demand(system, replica, "CLUSTER", "REPLICATE", primary.state.myself.id)
    system.wait_until_whole()
    assert increment(system, fail_over(system)) == 1


def test_an_empty_replica_can_be_reset_after_its_primary_and_its_voters(system):
    *others, replica = [node for node in system.nodes if node is not system.nodes[1]] + [system.nodes[1]]
    for node in others[::-1]:
        demand(system, node, "CLUSTER", "RESET", "HARD")
    system.expect(lambda: replica.state.is_record_candidate, "its candidacy")
    demand(system, replica, "CLUSTER", "RESET", "HARD")


def test_the_mode_ends_when_fewer_than_three_nodes_are_left(simulate):
    system = simulate(attrs.evolve(SIX_NODES, shards=1, replicas=2))
    primary = system.nodes[0]
    remove(system, system.nodes[2])
    system.change_mode("async")
    system.wait_until_whole()
    system.world.run(6000)
    assert logged_at(primary, "the cluster has fewer than 3 nodes")
    system.nodes[1].kill()
    assert increment(system, primary) == 1


def test_without_a_majority_takeover_names_the_command_that_needs_none(system):
    assert increment(system, system.nodes[0]) == 1
    replicas = [replica for _, replica in system.shards]
    for primary, _ in system.shards:
        primary.kill()
    assert "FAILOVER ACCEPT-LOSS" in str(system.call(replicas[0], "CLUSTER", "FAILOVER", "TAKEOVER", limit_ms=5000))
    for replica in replicas:
        demand(system, replica, "FAILOVER", "ACCEPT-LOSS")
    system.expect(lambda: replicas[0].state.healthy, "the cluster to be up")
    assert increment(system, replicas[0]) == 2
    system.heal()
    system.wait_until_whole()
    assert increment(system, replicas[0]) == 3


@pytest.mark.parametrize("option", ["FORCE", "TAKEOVER"])
def test_a_forced_failover_replies_when_the_node_serves(system, option):
    primary, replica = system.shards[0]
    assert increment(system, primary) == 1
    demand(system, replica, "CLUSTER", "FAILOVER", option)
    assert increment(system, replica) == 2


@pytest.mark.release
def test_the_nodes_of_a_large_cluster_share_the_votes(simulate):
    system = simulate(attrs.evolve(SIX_NODES, shards=10))
    system.world.run(1500)
    voters = [node for primary, _ in system.shards for node in voting_nodes(system, primary)]
    assert (len(voters), len(set(voters))) == (50, 10)
    assert increment(system, fail_over(system, 2)) == 1


def test_sentinels_take_the_votes_over_and_the_nodes_take_them_back(system):
    primary = system.nodes[0]
    lines = [f"sentinel monitor-cluster group {primary.address} {NODE_PORT} 2"]
    system.sentinels += [SimulatedSentinel(system.world, f"sentinel{n}", f"127.2.0.{n}", lines) for n in (1, 2, 3)]
    system.heal()
    for node in system.nodes:
        run_until_info(system, node, sync_voter_kind="sentinels", sync_voters="3")
    for sentinel in system.sentinels:
        sentinel.kill()
    for node in system.nodes:
        run_until_info(system, node, sync_voter_kind="nodes")
    assert increment(system, fail_over(system)) == 1


@pytest.mark.parametrize("replicas_begin", [False, True])
def test_all_nodes_can_switch_their_files_off(system, replicas_begin):
    primaries = list(filter(leads, system.nodes))
    system.change_mode("async")
    for node in sorted(system.nodes, key=lambda node: node not in primaries, reverse=replicas_begin):
        assert system.call(node, "CONFIG", "SET", "appendonly", "no") == b"OK"
    system.world.run(10_000)
    system.wait_until_whole()
    assert all("appendonly" in system.info(node)["sync_reason"] for node in primaries)


def with_older_copy(system, outdated):
    """Kill all nodes, and take the second of two writes from the files of one. The voters know only the first."""
    primary = system.nodes[0]
    system.world.run(1500)
    increment(system, primary)
    older = {path: data for path, data in outdated.storage.files().items() if path.startswith("appendonlydir")}
    assert increment(system, primary) == 2
    for node in system.nodes:
        node.kill()
    for path, data in older.items():
        outdated.storage.put(path, data)


@pytest.mark.parametrize("position", [1, 2])
@pytest.mark.parametrize("delay_ms", [0, 500])
@pytest.mark.parametrize(("sentinels", "shards"), [(0, 1), (3, 1), (3, 0)])
def test_an_older_copy_does_not_win_against_a_running_member(simulate, position, delay_ms, sentinels, shards):
    system = simulate(attrs.evolve(SIX_NODES, shards=shards, replicas=2, sentinels=sentinels, settings={}))
    replicas, outdated, current = system.nodes[1:], system.nodes[position], system.nodes[3 - position]
    with_older_copy(system, outdated)
    outdated.start()
    system.world.run(delay_ms)
    current.start()
    system.expect(lambda: any(map(leads, replicas)), "a failover", 20_000)
    system.world.run(3000)
    assert increment(system, next(filter(leads, replicas))) == 3


def test_a_member_that_has_taken_over_offers_no_offset(system):
    """Each of its writes would otherwise cause a report to all nodes."""
    assert offered_offset(fail_over(system).server) == -1


def test_a_restarted_member_does_not_wait_for_one_with_more_data_that_would_never_take_over(simulate):
    system = simulate(attrs.evolve(SIX_NODES, shards=1, replicas=2))
    _, outdated, current = system.nodes
    with_older_copy(system, outdated)
    current.settings["replica-priority"] = 0
    outdated.start()
    current.start()
    system.expect(lambda: leads(outdated), "a failover", 5000)
