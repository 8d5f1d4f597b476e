"""Shard channels: which node serves them, who may subscribe, and what happens when slots move."""

import pytest

from tests.support.cluster_machines import MachineCluster
from tests.support.cluster_node import OTHER_ID, REPLICA_ID, TestClusterNode
from tests.support.node import Connection
from trivet_node.clients.client import SUBSCRIBED
from trivet_node.cluster.effects import Received, Send
from trivet_node.cluster.nodes import REPLICA
from trivet_node.cluster.slots import ALL_SLOTS, range_of_slots
from trivet_node.server import cluster as server_cluster

# The slot of `a` is 15495, of `b` 3300.
_MINE = range_of_slots(8192, 16383)
_OTHERS = range_of_slots(0, 8191)


@pytest.fixture
def owner() -> TestClusterNode:
    """A healthy node that owns the slots from 8192 on, `a` among them. The other primary owns the rest."""
    node = TestClusterNode()
    node.assign_slots(_MINE, _OTHERS)
    return node


def subscriber(node: TestClusterNode, *channels: str) -> Connection:
    client = node.connect()
    answers = client.run_all("SSUBSCRIBE " + " ".join(channels))
    assert [answer[0] for answer in answers] == [b"ssubscribe"] * len(channels)
    return client


def become_replica(node: TestClusterNode) -> None:
    """Make the node a replica of the other primary, which then owns every slot."""
    node.state.table.assign(ALL_SLOTS, node.other)
    node.state.make_replica(node.state.myself, OTHER_ID)
    server_cluster.commit(node.server)


def test_channels_of_slots_of_others_are_moved(owner: TestClusterNode) -> None:
    for request in ("SSUBSCRIBE b", "SSUBSCRIBE b {b}c", "SPUBLISH b x", "SUNSUBSCRIBE b"):
        assert owner.run(request) == "MOVED 3300 10.0.0.2:7002"
    assert owner.run("SSUBSCRIBE a b") == "CROSSSLOT Keys in request don't hash to the same slot"
    assert owner.run("SUNSUBSCRIBE") == [b"sunsubscribe", None, 0]
    assert owner.run("SSUBSCRIBE a") == [b"ssubscribe", b"a", 1]
    assert owner.connect().run("SPUBLISH a x") == 1
    assert owner.first.read() == [[b"smessage", b"a", b"x"]]


def test_ordinary_channels_belong_to_no_slot(owner: TestClusterNode) -> None:
    assert owner.run("PUBLISH b x") == 0
    assert owner.run("SUBSCRIBE b") == [b"subscribe", b"b", 1]
    assert owner.connect().run("PUBLISH b x") == 1


def test_channels_of_unassigned_slots_are_refused(owner: TestClusterNode) -> None:
    owner.state.table.release(range_of_slots(15495, 15495))
    server_cluster.commit(owner.server)
    for request in ("SSUBSCRIBE a", "SPUBLISH a x"):
        assert owner.run(request) == "CLUSTERDOWN Hash slot not served"


def test_channels_are_served_while_the_cluster_is_down_unless_that_is_forbidden(owner: TestClusterNode) -> None:
    owner.state.table.release(range_of_slots(0, 0))
    server_cluster.commit(owner.server)
    assert owner.run("GET a") == "CLUSTERDOWN The cluster is down"
    assert owner.run("SPUBLISH a x") == 0
    assert owner.connect().run_all("MULTI\r\nSPUBLISH a x\r\nPING\r\nEXEC")[-1] == [0, b"PONG"]
    listener = subscriber(owner, "a")
    assert owner.run("CONFIG SET cluster-allow-pubsubshard-when-down no") == b"OK"
    for request in ("SPUBLISH a x", "SSUBSCRIBE a", "SUNSUBSCRIBE a"):
        assert owner.connect().run(request) == "CLUSTERDOWN The cluster is down"
    assert owner.run("PUBLISH a x") == 0
    assert listener.read() == []
    assert owner.run("CONFIG SET cluster-allow-pubsubshard-when-down yes") == b"OK"
    assert owner.run("SPUBLISH a x") == 1


def test_replicas_serve_the_channels_of_their_primary(owner: TestClusterNode) -> None:
    become_replica(owner)
    listener = subscriber(owner, "b")
    assert owner.run("GET b") == "MOVED 3300 10.0.0.2:7002"
    assert owner.run("SPUBLISH b x") == 1
    assert listener.read() == [[b"smessage", b"b", b"x"]]


def test_publishing_in_a_transaction_is_on_the_slot_of_the_channel(owner: TestClusterNode) -> None:
    owner.run("MULTI")
    assert owner.run("SPUBLISH b x") == "MOVED 3300 10.0.0.2:7002"
    assert owner.run("EXEC") == "EXECABORT Transaction discarded because of previous errors."
    owner.run("MULTI")
    assert owner.run("SPUBLISH a x") == b"QUEUED"
    owner.assign_slots(range_of_slots(8192, 8192), range_of_slots(8193, 16383))
    assert owner.run("EXEC") == "MOVED 15495 10.0.0.2:7002"
    owner.run("MULTI")
    assert owner.run("PUBLISH a x") == b"QUEUED"
    assert owner.run("EXEC") == [0]


def test_subscribers_are_unsubscribed_when_their_slot_moves(owner: TestClusterNode) -> None:
    listener, both = subscriber(owner, "a", "{a}b"), subscriber(owner, "a")
    both.send_request("SUBSCRIBE", "a")
    both.send_request("SSUBSCRIBE", "{e}stays")
    owner.assign_slots(
        range_of_slots(8192, 15494) | range_of_slots(15496, 16383), _OTHERS | range_of_slots(15495, 15495)
    )
    assert listener.read() == [[b"sunsubscribe", b"a", 1], [b"sunsubscribe", b"{a}b", 0]]
    assert listener.client.flags & SUBSCRIBED == 0
    assert both.read() == [[b"sunsubscribe", b"a", 1]]
    assert both.client.flags & SUBSCRIBED != 0
    assert owner.run("PUBSUB SHARDCHANNELS") == [b"{e}stays"]
    assert owner.run("PUBSUB NUMSUB a") == [b"a", 1]


@pytest.mark.parametrize("way", ["CLUSTER DELSLOTS 15495", "CLUSTER FLUSHSLOTS", "CLUSTER RESET"])
def test_subscribers_are_unsubscribed_when_their_slot_is_deleted(owner: TestClusterNode, way: str) -> None:
    listener = subscriber(owner, "a")
    assert owner.run(way) == b"OK"
    assert listener.read() == [[b"sunsubscribe", b"a", 0]]


def test_a_demoted_primary_ends_subscriptions_and_accepts_new_ones(owner: TestClusterNode) -> None:
    listener = subscriber(owner, "a")
    become_replica(owner)
    assert listener.read() == [[b"sunsubscribe", b"a", 0]]
    again = subscriber(owner, "a")
    assert owner.run("SPUBLISH a x") == 1
    assert again.read() == [[b"smessage", b"a", b"x"]]


def test_a_failover_ends_subscriptions_except_on_the_new_primary(owner: TestClusterNode) -> None:
    become_replica(owner)
    sibling = owner.add_node(REPLICA_ID, REPLICA, 7003)
    sibling.primary_id = OTHER_ID
    listener = subscriber(owner, "a")
    assert owner.run("CLUSTER FAILOVER TAKEOVER") == b"OK"
    assert listener.read() == []
    become_replica(owner)
    assert listener.read() == [[b"sunsubscribe", b"a", 0]]
    listener = subscriber(owner, "a")
    owner.state.make_primary(sibling)
    owner.state.table.assign(ALL_SLOTS, sibling)
    owner.state.make_replica(owner.state.myself, REPLICA_ID)
    server_cluster.commit(owner.server)
    assert listener.read() == [[b"sunsubscribe", b"a", 0]]


def test_a_replica_that_changes_its_primary_tells_subscribers_of_the_old_one(owner: TestClusterNode) -> None:
    third = owner.add_node("d" * 40, owner.other.flags, 7004)
    owner.state.table.assign(_MINE, third)
    owner.state.make_replica(owner.state.myself, OTHER_ID)
    server_cluster.commit(owner.server)
    listener = subscriber(owner, "b")
    owner.state.make_replica(owner.state.myself, third.id)
    server_cluster.commit(owner.server)
    assert listener.read() == [[b"sunsubscribe", b"b", 0]]


def test_messages_of_a_shard_go_to_the_nodes_of_the_shard_only(owner: TestClusterNode) -> None:
    replica = owner.add_node(REPLICA_ID, REPLICA, 7003)
    replica.primary_id = owner.state.myself.id
    replica.link, owner.other.link = 5, 6
    owner.host.effects.clear()
    owner.run("SPUBLISH a hello")
    owner.run("PUBLISH a hello")
    sent = [(effect.link, effect.data.split(b"\r\n")[2]) for effect in owner.host.effects if isinstance(effect, Send)]
    assert sent == [(5, b"PUBLISHSHARD"), (6, b"PUBLISH"), (5, b"PUBLISH")]
    assert owner.run("CLUSTER INFO").decode().count("cluster_stats_messages_publishshard_sent:1\r\n") == 1


def test_a_message_of_the_bus_reaches_the_subscribers_of_the_shard(owner: TestClusterNode) -> None:
    listener = subscriber(owner, "a")
    ordinary = owner.connect()
    ordinary.send_request("SUBSCRIBE", "a")
    header = f"id={OTHER_ID} flags=master port=7002 bus=17002 epoch=1 current=1 offset=0".encode()
    event = Received(-1, [b"PUBLISHSHARD", header, b"a", b"hello"], "10.0.0.2", "10.0.0.1")
    server_cluster.handle_event(owner.server, event, 1000)
    assert listener.read() == [[b"smessage", b"a", b"hello"]]
    assert ordinary.read() == []


def test_machines_of_a_shard_hear_each_other_once() -> None:
    cluster = MachineCluster(2, 2)
    primary, _, *replicas = cluster.nodes
    for sender in (primary, replicas[0]):
        sender.machine.publish_to_shard(b"channel", b"message")
        sender.command(lambda state: None)
    cluster.run(10)
    # The nodes of the second shard are those with odd positions.
    counts = [node.state.message_counts.received.get("publishshard", 0) for node in cluster.nodes]
    assert counts == [1, 0, 1, 0, 2, 0]
    assert [node.state.message_counts.sent.get("publishshard", 0) for node in cluster.nodes] == [2, 0, 2, 0, 0, 0]
