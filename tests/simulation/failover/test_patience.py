"""The patience with a busy primary ends after `busy-failover-timeout`, or at an operator's order."""

import attrs
import pytest

from tests.simulation.operating import KEY, between, configure, demand, logged_at, promoted_at
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, Deployment
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

PLAIN = Deployment(mode="async")
SYNC = Deployment()
WATCHED = Deployment(shards=2, mode="async")
WATCHED_SYNC = Deployment(shards=2)
VOTING = Deployment(shards=3, sentinels=0, mode="async")
WRITE_MS = 50


def begin_work(system, duration_ms, *before):
    """Give the first primary a long transaction. Return a list that gets its reply, or the connection's error."""
    primary = system.nodes[0]
    demand(system, primary, "SET", KEY, "acknowledged")
    primary.slow_down(WRITE_MS)
    # Outside a cluster, PUBLISH is in the primary's stream, but cannot leave before the transaction has ended.
    writes = [("INCR", "{b}n")] * (duration_ms // WRITE_MS)
    requests = [("CLIENT", "SETNAME", "report"), *before, ("PUBLISH", "news", "x"), ("MULTI",), *writes, ("EXEC",)]
    ending = []

    async def work():
        try:
            async with system.operator.connection(primary) as connection:
                await connection.send(b"".join(map(encode_request, requests)))
                ending.append([await connection.receive() for _ in requests][-1])
        except OSError as error:
            ending.append(error)

    system.operator.begin(work())
    return ending


def check_replaced(system, ending):
    """The replica serves while the work goes on, and the former primary follows it afterwards."""
    primary, replica, *_ = system.nodes
    assert system.call(replica, "APPEND", KEY, "!") == len("acknowledged!")
    assert not ending
    primary.slow_down(0)
    system.expect(lambda: ending, "the end of the work")
    # Outside a cluster, nothing but `sync` tells a primary in time that it has been replaced.
    if system.shape.shards or system.mode == "sync":
        assert isinstance(ending[0], OSError)
    system.wait_until_whole()
    assert system.call(replica, "MGET", KEY, "{b}n") == [b"acknowledged!", None]


@pytest.mark.release
@pytest.mark.parametrize("shape", [PLAIN, SYNC, WATCHED, WATCHED_SYNC, VOTING], ids=str)
def test_a_busy_primary_is_replaced_after_twenty_seconds(simulate, shape):
    system = simulate(shape)
    primary, replica, *_ = system.nodes
    ending = begin_work(system, 30_000)
    due_ms = system.world.now_ms + 20_000
    system.expect(lambda: replica.is_primary, "a failover", 26_000)
    assert promoted_at(replica) == [between(due_ms, due_ms + 4 * DOWN_AFTER_MS)]
    assert len(logged_at(primary, "with 'exec' (600 commands, most often 'incr') of the client id=")) == 2
    assert logged_at(primary, 'name="report" user="default". That exceeds busy-failover-timeout')
    check_replaced(system, ending)
    assert logged_at(primary, "No longer busy")


@pytest.mark.release
@pytest.mark.parametrize("shape", [PLAIN, SYNC, WATCHED, WATCHED_SYNC], ids=str)
def test_sentinel_failover_does_not_wait_for_the_work(simulate, shape):
    system = simulate(shape)
    primary, replica, *_ = system.nodes
    sentinel = system.sentinels[0]
    (name,) = [name for name, group in sentinel.state.groups.items() if group.primary.address.host == primary.address]
    ending = begin_work(system, 15_000)
    system.world.run(1000)
    demand(system, sentinel, "SENTINEL", "FAILOVER", name)
    system.expect(lambda: replica.is_primary, "a failover", 5000)
    check_replaced(system, ending)


@pytest.mark.release
@pytest.mark.parametrize("options", [(), ("FORCE",), ("TAKEOVER",)], ids=str)
@pytest.mark.parametrize("shape", [VOTING, WATCHED_SYNC], ids=str)
def test_cluster_failover_does_not_wait_for_the_work(simulate, shape, options):
    system = simulate(shape)
    replica = system.nodes[1]
    ending = begin_work(system, 15_000)
    system.world.run(500)
    demand(system, replica, "CLUSTER", "FAILOVER", *options)
    system.expect(lambda: replica.is_primary, "a failover", 5000)
    check_replaced(system, ending)


@pytest.mark.parametrize("shape", [PLAIN, VOTING], ids=str)
def test_an_order_keeps_the_writes_of_work_that_ends_soon(simulate, shape):
    system = simulate(shape)
    replica = system.nodes[1]
    ending = begin_work(system, 2000)
    system.world.run(100)
    if shape.shards:
        demand(system, replica, "CLUSTER", "FAILOVER")
    else:
        demand(system, system.sentinels[0], "SENTINEL", "FAILOVER", "group")
    system.expect(lambda: replica.is_primary, "a failover", 5000)
    assert ending[0][-1] == int(system.call(replica, "GET", "{b}n")) == 40


def test_sentinel_failover_ends_elections_that_nobody_wins(simulate):
    system = simulate(PLAIN)
    primary, replica = system.nodes
    sentinel, *others = system.sentinels
    group = sentinel.state.groups["group"]
    system.expect(lambda: len(group.peers) == 2, "the sentinels to meet")
    demand(system, sentinel, "SENTINEL", "SET", "group", "quorum", 1)
    for each in others:
        each.pause()
    primary.kill()
    system.expect(lambda: group.failover, "the first election")
    assert str(system.call(sentinel, "SENTINEL", "FAILOVER", "group")).startswith("INPROG")
    system.expect(lambda: group.failed_attempts and group.failover, "the second election")
    demand(system, sentinel, "SENTINEL", "FAILOVER", "group")
    system.expect(lambda: replica.is_primary, "a failover", 1000)


def test_work_that_begins_outside_a_burst_has_the_same_limit(simulate):
    system = simulate(attrs.evolve(VOTING, settings={"busy-failover-timeout": 1000}))
    ending = begin_work(system, 15_000, ("BLPOP", "{b}list", "0.1"))
    system.expect(lambda: system.nodes[1].is_primary, "a failover", 6000)
    check_replaced(system, ending)


def test_a_replica_whose_link_has_just_broken_replaces_a_busy_primary(simulate):
    system = simulate(attrs.evolve(PLAIN, settings={"busy-failover-timeout": 1000}))
    ending = begin_work(system, 15_000, ("CLIENT", "KILL", "TYPE", "replica"), ("BLPOP", "{b}list", "0.001"))
    system.expect(lambda: system.nodes[1].is_primary, "a failover", 10_000)
    check_replaced(system, ending)


def test_a_silent_primary_still_lets_its_script_be_killed(simulate):
    system = simulate(attrs.evolve(VOTING, settings={"busy-failover-timeout": 1000, "busy-reply-threshold": 2000}))
    primary, replica, *_ = system.nodes
    primary.script_ms = 20
    system.ask(primary, "EVAL", "while true do end", 0, limit_ms=30_000)
    system.expect(lambda: replica.is_primary, "a failover", 6000)
    demand(system, primary, "SCRIPT", "KILL")
    system.wait_until_whole()


@pytest.mark.release
@pytest.mark.parametrize(
    ("shape", "timeout_ms", "durations_ms"),
    [
        (PLAIN, 0, [24_000]),
        (PLAIN, 3000, [2500] * 3),
        (attrs.evolve(VOTING, replicas=0), 1000, [5000]),
        (attrs.evolve(PLAIN, replicas=0), 1000, [5000]),
    ],
    ids=["no limit", "each command has its own time", "no replica", "no replica and no cluster"],
)
def test_a_busy_primary_stays(simulate, shape, timeout_ms, durations_ms):
    system = simulate(shape)
    configure(system, system.nodes, "busy-failover-timeout", timeout_ms)
    for duration_ms in durations_ms:
        ending = begin_work(system, duration_ms)
        system.expect(ending.copy, "the end of the work")
        assert len(ending[0]) == duration_ms // WRITE_MS
    assert not [line for line in system.world.timeline if "+sdown" in line.text or "marked FAIL" in line.text]
