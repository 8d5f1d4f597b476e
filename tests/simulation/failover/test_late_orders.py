"""An order that a sentinel has given up has no later effect."""

from functools import partial

import pytest

from tests.simulation.operating import KEY, demand, logged_at, promoted_at, run_until_logged
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, Deployment

pytestmark = pytest.mark.long

CLUSTER = Deployment(shards=3, mode="async")
SHAPES = [CLUSTER, Deployment(mode="async"), Deployment(mode="sync")]
SENT = "sentinel failover: the leader has sent the promotion"
# The network repeats lost data within this time after a cut.
LATE_MS = 3000


def settled(simulate, shape):
    system = simulate(shape)
    system.world.run(100)
    return system


def before_order(system, node, action):
    """Run until a sentinel is about to send `node` an order. Call `action` with that sentinel then, and return it."""
    word = b"TAKEOVER" if system.shape.shards else b"SLAVEOF"
    senders = []

    def watched(sentinel, send, data):
        if word in data and not senders:
            senders.append(sentinel)
            action(sentinel)
        return send(data)

    def is_sent():
        for sentinel in system.sentinels:
            for connection in sentinel.interface.connections():
                if connection.getpeername()[0] == node.address and not isinstance(connection.send, partial):
                    connection.send = partial(watched, sentinel, connection.send)
        return senders

    assert system.world.run_until(is_sent, 30_000, 1)
    return senders[0]


def assert_primary_stays(system):
    primary, replica = system.shards[0]
    system.world.run(LATE_MS)
    assert promoted_at(replica) == []
    system.wait_until_whole()
    assert primary.is_primary


def test_a_replica_that_has_not_answered_since_the_primary_is_down_gets_no_promotion(simulate):
    """The PINGs to two nodes leave at different times, so one cut lets them seem to fail one after the other."""
    system = settled(simulate, CLUSTER)
    system.world.cut(system.sentinels[1:], system.nodes[:1])
    system.world.run(DOWN_AFTER_MS * 0.9)
    system.world.cut(system.sentinels[1:], system.nodes)
    system.world.run(4000)
    assert any(logged_at(sentinel, "+selected-slave") for sentinel in system.sentinels)
    assert not any(logged_at(sentinel, SENT) for sentinel in system.sentinels)
    system.world.network.heal()
    assert_primary_stays(system)


@pytest.mark.release
@pytest.mark.parametrize("shape", SHAPES, ids=str)
@pytest.mark.parametrize("is_killed", [False, True])
def test_a_promotion_that_waits_in_a_partition_is_not_delivered_after_it(simulate, shape, is_killed):
    system = settled(simulate, shape)
    primary, replica = system.shards[0]
    system.world.cut(system.sentinels[1:], [primary])
    sender = before_order(system, replica, lambda _: system.world.cut(system.sentinels[1:], system.nodes))
    if is_killed:
        sender.kill()
    system.world.run(4000)
    system.heal()
    assert_primary_stays(system)


@pytest.mark.release
@pytest.mark.parametrize("shape", SHAPES[:2], ids=str)
def test_a_stopped_replica_does_not_run_an_abandoned_promotion_when_it_continues(simulate, shape):
    system = settled(simulate, shape)
    primary, replica = system.shards[0]
    end_cut = system.world.cut(system.sentinels, [primary])
    leader = before_order(system, replica, lambda _: replica.pause())
    run_until_logged(system, leader, "-failover-abort-slave-timeout")
    end_cut()
    system.world.run(LATE_MS)
    replica.resume()
    assert_primary_stays(system)


@pytest.mark.release
@pytest.mark.parametrize("is_old_primary", [False, True])
def test_a_node_that_was_stopped_during_the_order_to_follow_gets_it_again(simulate, is_old_primary):
    """The reset discards that order too. The usual correction would come only after eight seconds."""
    system = settled(simulate, Deployment(mode="async", replicas=2, sentinels=1 if is_old_primary else 3))
    primary, successor, other = system.nodes
    demand(system, successor, "CONFIG", "SET", "replica-priority", "1")
    system.world.run(11_000)
    node = primary if is_old_primary else other
    end_cut = system.world.cut(system.others(primary), [primary])
    if is_old_primary:
        run_until_logged(system, system.sentinels[0], "+switch-master")
        end_cut()
    before_order(system, node, lambda _: node.pause())
    system.world.run(2 * DOWN_AFTER_MS)
    node.resume()
    system.world.run(4500)
    assert system.info(node, "replication").get("master_host") == successor.address


def test_a_promotion_ends_with_its_failover_although_the_replica_is_not_down_yet(simulate):
    lines = ("sentinel failover-timeout group 200",)
    system = settled(simulate, Deployment(mode="async", sentinels=1, sentinel_lines=lines))
    primary, replica = system.nodes
    system.world.cut(system.sentinels, [primary])
    leader = before_order(system, replica, lambda sentinel: system.world.cut([sentinel], [replica]))
    run_until_logged(system, leader, "-failover-abort-slave-timeout")
    leader.pause()
    system.world.network.heal()
    system.world.run(LATE_MS)
    assert promoted_at(replica) == []


@pytest.mark.release
@pytest.mark.parametrize("shape", SHAPES[:2], ids=str)
def test_a_replica_that_diverges_after_it_was_chosen_is_not_promoted(simulate, shape):
    system = simulate(shape, is_formed=False)
    primary, replica = system.shards[0]
    primary.lines.append("rename-command APPEND NEWER")
    system.form()
    system.world.run(100)
    system.world.cut(system.sentinels, [primary])
    ends = []
    before_order(system, replica, lambda sender: ends.append(system.world.cut([sender], [replica])))
    system.ask(primary, "NEWER", KEY, "x")
    run_until_logged(system, replica, "This replica lacks writes")
    primary.kill()
    ends[0]()
    system.world.run(10 * DOWN_AFTER_MS)
    assert promoted_at(replica) == []
    primary.start()
    system.wait_until_whole()
    assert system.call(primary, "GET", KEY) == b"x"
