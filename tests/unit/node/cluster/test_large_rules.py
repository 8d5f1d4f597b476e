"""A large cluster leaves out repetitions. These tests count its messages and saves, and check that all news arrives."""

import math

import pytest

from tests.support.cluster_machines import NODE_TIMEOUT_MS, MachineCluster, MachineNode
from trivet_node.cluster import administration, effects, membership, messages, sending
from trivet_node.cluster.config_file import decode_config, encode_config
from trivet_node.cluster.nodes import FAIL, REPLICA, ClusterNode
from trivet_wire.pushes import HELLO_CHANNEL

pytestmark = pytest.mark.long

SHARDS = 9


@pytest.fixture
def cluster():
    cluster = MachineCluster(SHARDS, 1, no_failover=False)
    cluster.delays_ms = (1, 3)
    cluster.run(600)
    assert cluster.all_healthy()
    return cluster


def sent(cluster, kind):
    return sum(node.state.message_counts.sent.get(kind, 0) for node in cluster.nodes)


def saved(node):
    return decode_config(node.disk, node.options, node.cluster.random)


def receivers(node, channel):
    node.machine.publish(channel, b"text")
    return [node.state.links[effect.link].node.id for effect in node.machine.take_effects()]


def test_only_hello_messages_stay_in_their_shard(cluster):
    primary, replica = cluster.nodes[1], cluster.nodes[SHARDS + 1]
    assert receivers(primary, HELLO_CHANNEL.encode()) == [replica.state.myself.id]
    assert receivers(replica, HELLO_CHANNEL.encode()) == [primary.state.myself.id]
    assert len(receivers(primary, b"news")) == 2 * SHARDS - 1


def test_a_new_node_costs_each_other_node_a_few_messages_and_one_save(cluster, monkeypatch):
    saves = []
    perform = MachineNode.perform

    def counting(node, wanted):
        saves.extend(node for effect in wanted if isinstance(effect, effects.SaveConfig))
        perform(node, wanted)

    others = cluster.nodes[1:]
    new = cluster.add()
    new.command(lambda state: administration.set_config_epoch(state, 1000))
    monkeypatch.setattr(MachineNode, "perform", counting)
    unasked = sent(cluster, messages.PONG) - sent(cluster, messages.PING)
    cluster.meet(new, cluster.nodes[0])
    cluster.run(700)
    assert sent(cluster, messages.PONG) - sent(cluster, messages.PING) - unasked < 5 * len(others)
    assert [saves.count(node) for node in others] == [1] * len(others)
    assert all(len(saved(node).nodes) == 2 * SHARDS + 1 for node in cluster.nodes)
    assert not any(node.machine.has_unsaved_changes() for node in cluster.nodes)


def test_two_large_clusters_merge_after_one_meet():
    cluster = MachineCluster(0)
    halves = [[cluster.add() for _ in range(13)] for _ in range(2)]
    for first, *others in halves:
        for epoch, node in enumerate([first, *others], 1 + cluster.nodes.index(first)):
            node.command(lambda state, epoch=epoch: administration.set_config_epoch(state, epoch))
        for node in others:
            cluster.meet(node, first)
    cluster.run(100)
    cluster.meet(halves[0][3], halves[1][5])
    cluster.run_until(lambda: all(len(node.state.other_nodes()) == 25 for node in cluster.nodes), 3000, 50)


def test_few_nodes_announce_failures_and_a_third_of_the_primaries_is_replaced(cluster):
    lost, successors = cluster.nodes[:3], cluster.nodes[SHARDS : SHARDS + 3]
    for node in lost:
        node.crash()
    alive = cluster.nodes[3:]
    cluster.run_until(lambda: all(cluster.view(one, each).flags & FAIL for one in alive for each in lost), 1200)
    # A majority lacks at most one of the six reports. So up to four primaries announce, and the rest tell the replica.
    assert sent(cluster, messages.FAIL) <= len(lost) * (4 + 1) * len(alive)
    cluster.run_until(lambda: all(node.is_serving for node in successors), 5 * NODE_TIMEOUT_MS)


def test_voters_learn_of_a_failure_without_any_announcement(cluster):
    failed = cluster.nodes[0]
    cluster.options.replica_no_failover = True
    for node in cluster.nodes:
        node.state.dropped_kind = messages.FAIL
    # This voter suspects the node only when the others have long agreed.
    late = cluster.nodes[1]
    cluster.cut(failed, late)
    failed.crash()
    cluster.run_until(lambda: cluster.view(late, failed).flags & FAIL, 2 * NODE_TIMEOUT_MS)
    assert all(cluster.view(late, failed) in sending.sample_nodes(late.state) for _ in range(10))


def test_a_new_owner_of_slots_and_the_own_shard_are_saved_at_once(cluster):
    former, successor, voter = cluster.nodes[0], cluster.nodes[SHARDS], cluster.nodes[1]
    cluster.take_over(successor)
    cluster.run_until(lambda: cluster.view(voter, successor).slots, 100)
    assert saved(voter).nodes[successor.state.myself.id].slots == successor.state.myself.slots
    cluster.run_until(lambda: cluster.view(successor, former).is_replica(), 100)
    assert successor.disk == encode_config(successor.state)
    assert saved(former).myself.is_replica()


def test_a_replica_that_gossip_introduces_is_saved_at_once_by_its_primary(cluster):
    """After a crash, the primary would not ask it whether it has newer data or has taken over."""
    primary, replica = cluster.nodes[0], ClusterNode("f" * 40, REPLICA)
    replica.host, replica.port, replica.bus_port = "10.9.9.9", 7000, 17000
    replica.primary_id, replica.shard_id = primary.state.myself.id, primary.state.myself.shard_id
    membership.add_gossiped_node(primary.state, messages.decode_record(messages.encode_gossip(replica)), "10.0.0.9")
    assert isinstance(primary.machine.take_effects()[0], effects.SaveConfig)


def test_each_pair_has_one_ping_in_half_a_node_timeout_and_they_leave_together(cluster):
    cluster.run(NODE_TIMEOUT_MS)
    counts = [sent(cluster, messages.PING)]
    for _ in range(NODE_TIMEOUT_MS):
        cluster.run(1)
        counts.append(sent(cluster, messages.PING))
    # Each node also pings a random one every second.
    assert counts[-1] - counts[0] <= 2 * math.comb(len(cluster.nodes), 2) + len(cluster.nodes)
    assert len(set(counts)) - 1 <= 8 + 1
