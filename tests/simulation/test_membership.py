"""What nodes know and report about each other after they join, leave or are replaced."""

import itertools

import pytest

from tests.simulation.operating import KEY, demand, send
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.internal.selftest.tools import Tools
from trivet_node.cluster import messages
from trivet_wire.addresses import Address
from trivet_wire.cluster_shards import parse_shards
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long


def join(system, primary):
    new = system.add_node(system.shard_of(primary))
    new.start()
    system.expect(lambda: new.is_ready, "the start")
    demand(system, new, "CLUSTER", "MEET", primary.address, primary.port)
    system.expect(lambda: primary.state.myself.id in new.state.nodes, "the handshake")
    demand(system, new, "CLUSTER", "REPLICATE", primary.state.myself.id)
    return new


@pytest.mark.release
@pytest.mark.parametrize("successor_restarts", [False, True])
@pytest.mark.parametrize("mode", ["async", "sync"])
def test_a_replica_that_was_down_while_the_successor_joined_follows_it(simulate, mode, successor_restarts):
    system = simulate(Deployment(shards=1, mode=mode))
    primary, absent = system.nodes
    absent.kill()
    system.world.run(4000)
    demand(system, primary, "SET", KEY, "new")
    successor = join(system, primary)
    system.wait_until_whole(without={absent})
    system.world.run(2500)
    primary.kill()
    system.wait_until_whole(without={absent, primary})
    if successor_restarts:
        successor.kill()
        successor.start()
    absent.start()
    system.wait_until_whole(without={primary})
    assert absent.state.myself.primary_id == successor.state.myself.id
    assert [system.call(successor, "GET", KEY), system.call(absent, "DBSIZE")] == [b"new", 1]


def test_a_forgotten_node_does_not_introduce_itself_to_a_new_replica(simulate):
    system = simulate(Deployment(shards=1, sentinels=0, mode="async"))
    primary, forgotten = system.nodes
    demand(system, primary, "CLUSTER", "FORGET", forgotten.state.myself.id)
    new = join(system, primary)
    system.expect(lambda: new.state.myself.id in forgotten.state.nodes, "the gossip")
    system.world.run(5000)
    assert forgotten.state.myself.id not in new.state.nodes


def test_cluster_shards_lists_one_primary_as_online_during_a_failover(simulate):
    system = simulate(Deployment(shards=2, mode="async"))
    (primary, replica), others = system.shards

    def online_primaries(node):
        shard = parse_shards(system.call(node, "CLUSTER", "SHARDS"), Address(node.address, node.port))[0]
        return [each.address.host for each in shard.nodes if each.is_primary and each.is_online]

    primary.kill()
    system.expect(lambda: replica.is_primary, "the failover")
    system.world.run(10)
    assert [online_primaries(node) for node in (replica, *others)] == [[replica.address]] * 3
    primary.start()
    system.wait_until_whole()
    demand(system, primary, "CLUSTER", "FAILOVER")
    system.expect(lambda: primary.is_primary, "the handover")
    system.wait_until_whole()
    assert [online_primaries(node) for node in system.nodes] == [[primary.address]] * 4


@pytest.mark.release
def test_nodes_of_a_large_cluster_list_both_links_to_each_other_at_once(simulate):
    system = simulate(
        Deployment(shards=10, sentinels=0, mode="async", settings={"cluster-node-timeout": 60_000}), is_formed=False
    )
    nodes = system.nodes
    for node in nodes:
        node.start()
    system.expect(lambda: all(node.is_ready for node in nodes), "the start")
    for node, following in itertools.pairwise(nodes):
        demand(system, node, "CLUSTER", "MEET", following.address, following.port)
    system.expect(lambda: all(len(node.state.other_nodes()) == 19 for node in nodes), "the meeting")
    system.world.run(100)
    assert [len(system.call(node, "CLUSTER", "LINKS")) for node in nodes] == [38] * 20


def test_a_removed_node_redirects_until_it_joins_a_cluster(simulate):
    system = simulate(Deployment(shards=2, sentinels=0, mode="async"))
    primary, removed = system.shards[0]
    moved = f"MOVED {key_slot(KEY.encode())} {primary.address}:{primary.port}"
    waiting = send(system, removed, ("READONLY",), ("XREAD", "BLOCK", 0, "STREAMS", KEY, "$"))
    system.world.run(10)
    old_id = removed.state.myself.id
    for node in system.others(removed):
        demand(system, node, "CLUSTER", "FORGET", old_id)
    demand(system, removed, "CLUSTER", "RESET", "REDIRECT")
    system.expect(lambda: len(waiting) == 2, "the end of the wait")
    assert str(waiting[1][0]) == moved
    for request in (("GET", KEY), ("SET", KEY, 1), ("SPUBLISH", KEY, 1)):
        assert str(system.call(removed, *request)) == moved
    assert list(removed.state.nodes) == [removed.state.myself.id] != [old_id]
    demand(system, removed, "CLUSTER", "ADDSLOTS", 0)
    assert str(system.call(removed, "GET", KEY)) == "CLUSTERDOWN Hash slot not served"


def test_a_new_node_repeats_its_meet_if_the_handshake_of_the_other_side_has_timed_out(simulate):
    system = simulate(Deployment(shards=1, replicas=0, sentinels=0, mode="async"))
    (member,) = system.nodes
    new = system.add_node(system.shards[0])
    new.start()
    system.expect(lambda: new.is_ready, "the start")
    system.world.network.latency_us = 20_000
    assert system.call(new, "CLUSTER", "MEET", member.address, member.port) == b"OK"
    assert system.world.run_until(lambda: member.state.myself.id in new.state.nodes, 1000, 0.01)
    new.pause()
    system.world.run(3000)
    assert list(member.state.nodes) == [member.state.myself.id]
    new.resume()
    system.expect(lambda: new.state.myself.id in member.state.nodes, "the second MEET")
    system.world.run(2000)
    demand(system, member, "CLUSTER", "FORGET", new.state.myself.id)
    meets = new.state.message_counts.sent[messages.MEET]
    system.world.run(5000)
    assert new.state.message_counts.sent[messages.MEET] == meets


def stall_after_meet(system, emptied, member):
    """Let a node that has lost its disk learn the cluster from a member, which never completes its own handshake."""
    emptied.kill()
    emptied.storage.wipe()
    end_cut = system.world.cut([each for each in system.servers if each is not emptied], [emptied])
    emptied.start()
    system.expect(lambda: emptied.is_ready, "the start")
    system.world.network.latency_us = 20_000
    end_cut()
    assert system.call(emptied, "CLUSTER", "MEET", member.address, member.port) == b"OK"
    assert system.world.run_until(lambda: member.state.myself.id in emptied.state.nodes, 1000, 0.01)
    emptied.pause()
    system.world.run(5000)
    assert emptied.state.myself.id not in member.state.nodes
    emptied.resume()


def test_links_to_a_former_node_at_its_address_do_not_end_the_meets_of_a_new_one(simulate):
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    member, emptied = system.shards[0]
    stall_after_meet(system, emptied, member)
    system.expect(lambda: emptied.state.myself.id in member.state.nodes, "the second MEET")


def test_form_does_not_take_a_node_for_a_member_because_it_knows_the_cluster(simulate):
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    emptied, member = system.shards[0]
    former_id = emptied.state.myself.id
    demand(system, member, "CLUSTER", "FAILOVER")
    system.expect(lambda: member.is_primary, "the handover")
    system.wait_until_whole()
    stall_after_meet(system, emptied, member)
    system.world.network.latency_us = 200
    system.world.run(100)
    system.operator.complete(Tools(system.operator).form([[node] for node in system.nodes], timeout_s=20))
    for node in system.nodes:
        assert emptied.state.myself.id in node.state.nodes
        assert former_id not in node.state.nodes


@pytest.mark.release
def test_a_replica_that_was_down_while_another_one_was_replaced_follows_the_new_node_at_its_address(simulate):
    system = simulate(Deployment(shards=1, replicas=2))
    primary, absent, emptied = system.nodes
    absent.kill()
    emptied.kill()
    emptied.storage.wipe()
    system.world.run(4000)
    emptied.start()
    system.expect(lambda: emptied.is_ready, "the start")
    demand(system, emptied, "CLUSTER", "MEET", primary.address, primary.port)
    system.expect(lambda: primary.state.myself.id in emptied.state.nodes, "the handshake")
    demand(system, emptied, "CLUSTER", "REPLICATE", primary.state.myself.id)
    system.wait_until_whole(without={absent})
    system.world.run(2500)
    primary.kill()
    system.wait_until_whole(without={absent, primary})
    absent.start()
    system.wait_until_whole(without={primary})
    assert absent.state.myself.primary_id == emptied.state.myself.id
