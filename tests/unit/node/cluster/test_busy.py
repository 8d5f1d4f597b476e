"""A node in a cluster while it runs a long command: it serves the bus, but its role and data stay."""

from collections.abc import Callable

import pytest

from tests.support.cluster_node import OTHER_ID, SLOT_OF_A, SLOT_OF_B, TestClusterNode
from trivet_node.clients.pause import BY_CLUSTER, NO_END_MS, WRITES
from trivet_node.cluster.effects import DeliverToSubscribers, Tick
from trivet_node.cluster.slots import ALL_SLOTS
from trivet_node.server import cluster
from trivet_node.server.connections import pause
from trivet_node.values.progress import PROGRESS

# The loop takes several milliseconds. A script is interrupted no more often than that.
LONG_WRITE = "local reply = redis.call('SET', KEYS[1], 'x') for i = 1, 1e7 do end return reply"


def demote(node: TestClusterNode) -> None:
    """Let the other node take over all slots, as the bus reports it while a command runs."""
    node.state.table.assign(ALL_SLOTS, node.other)
    node.state.make_replica(node.state.myself, OTHER_ID)
    cluster.handle_event(node.server, Tick(), 1001, is_busy=True)


def test_the_role_changes_after_a_command() -> None:
    node = TestClusterNode()
    node.assign_slots(ALL_SLOTS, 0)
    node.host.while_busy = lambda: demote(node)
    assert node.call("EVAL", LONG_WRITE, 1, "a") == b"OK"
    assert cluster.lost_slots(node.server), "the shell must not send this reply"
    assert node.server.replication.primary_link is None
    assert node.run("SET a 1") == f"MOVED {SLOT_OF_A} 10.0.0.2:7002"
    cluster.carry_out_deferred(node.server)
    assert node.server.replication.primary_link is not None
    assert not cluster.lost_slots(node.server)


@pytest.mark.parametrize("is_transaction", [False, True])
def test_the_bus_is_served_while_many_keys_are_checked(is_transaction: bool) -> None:
    node = TestClusterNode()
    node.assign_slots(ALL_SLOTS, 0)
    for line in ["MULTI", *["DEL a"] * 1000] if is_transaction else []:
        node.run(line)

    def demote_once() -> None:
        PROGRESS.attach(None)
        demote(node)

    PROGRESS.attach(demote_once)
    try:
        assert node.run("EXEC" if is_transaction else "DEL" + " a" * 1000) == f"MOVED {SLOT_OF_A} 10.0.0.2:7002"
    finally:
        PROGRESS.attach(None)


def test_a_node_without_its_new_primary_is_not_synchronized() -> None:
    node = TestClusterNode()
    node.assign_slots(ALL_SLOTS, 0)

    def demote_and_go_on() -> None:
        demote(node)
        node.state.myself.is_synced = False
        cluster.handle_event(node.server, Tick(), 1002, is_busy=True)

    node.host.while_busy = demote_and_go_on
    node.call("EVAL", LONG_WRITE, 1, "a")
    assert not node.state.myself.is_synced


def deliver(node: TestClusterNode) -> None:
    """Receive a published message from another node while a command runs."""
    node.host.while_busy = lambda: None
    node.state.effects.append(DeliverToSubscribers(b"news", b"text"))
    cluster.handle_event(node.server, Tick(), 1001, is_busy=True)


def test_subscribers_get_messages_while_a_command_runs() -> None:
    node = TestClusterNode()
    node.assign_slots(ALL_SLOTS, 0)
    subscriber = node.connect()
    subscriber.run("SUBSCRIBE news")
    node.host.while_busy = lambda: deliver(node)
    assert node.call("EVAL", LONG_WRITE, 1, "a") == b"OK"
    assert subscriber.read() == [[b"message", b"news", b"text"]]


def test_a_message_does_not_get_into_a_reply() -> None:
    node = TestClusterNode()
    node.assign_slots(ALL_SLOTS, 0)
    node.run("HELLO 3")
    node.run("SUBSCRIBE news")
    node.run("MULTI")
    node.call("EVAL", LONG_WRITE, 1, "a")
    node.host.while_busy = lambda: deliver(node)
    assert node.run("EXEC") == [b"OK"]
    cluster.carry_out_deferred(node.server)
    assert node.first.read() == [[b"message", b"news", b"text"]]


TWO_WRITES = "redis.call('INCR', KEYS[1]) for i = 1, 1e7 do end return redis.call('INCR', KEYS[1])"


def lose_other_shard(node: TestClusterNode) -> None:
    """Let the slot of `b` lose its owner, so that the cluster is down."""
    node.state.table.release(1 << SLOT_OF_B)
    cluster.handle_event(node.server, Tick(), 1001, is_busy=True)


@pytest.mark.parametrize("event", [lose_other_shard, demote])
def test_a_script_that_has_begun_ends_whole(event: Callable[[TestClusterNode], None]) -> None:
    node = TestClusterNode()
    node.assign_slots(ALL_SLOTS, 0)
    node.host.while_busy = lambda: event(node)
    assert node.call("EVAL", TWO_WRITES, 1, "a") == 2
    # The next script sees the present state, also for a key that it has not declared.
    assert node.call("EVAL", "return redis.call('GET', 'a')", 0).startswith("ERR Script attempted")


def test_all_scripts_of_a_transaction_end_whole() -> None:
    node = TestClusterNode()
    node.assign_slots(ALL_SLOTS, 0)
    node.run("MULTI")
    node.call("EVAL", TWO_WRITES, 1, "a")
    node.call("EVAL", TWO_WRITES, 1, "a")
    node.host.while_busy = lambda: lose_other_shard(node)
    assert node.run("EXEC") == [2, 4]


def test_the_reply_leaves_if_only_another_shard_has_failed() -> None:
    node = TestClusterNode()
    node.assign_slots(ALL_SLOTS, 0)
    lose_other_shard(node)
    assert not node.state.healthy
    assert not cluster.lost_slots(node.server)


def test_keys_expire_until_the_end_of_a_script_during_which_a_pause_begins() -> None:
    node = TestClusterNode()
    node.assign_slots(ALL_SLOTS, 0)
    node.run("SET a 5 PX 1")
    node.run("SET b 5 PX 1")
    node.advance(2)
    node.record_stream()
    node.host.while_busy = lambda: pause.pause(node.server, BY_CLUSTER, WRITES, NO_END_MS)
    assert node.call("EVAL", "for i = 1, 1e7 do end return redis.call('INCR', KEYS[1])", 1, "a") == 1
    # Without the DEL, a replica would count to 6.
    assert node.take_stream()[1:] == [[b"MULTI"], [b"DEL", b"a"], [b"INCR", b"a"], [b"EXEC"]]
    assert node.run("GET b") is None
    assert node.take_stream() == []
