"""PINGs, hellos and expiries are no writes: a replica that lacks only these takes over, and no file is set aside."""

from random import Random

import attrs
import pytest

from tests.simulation.failover.copies import ALONE, KEYS, VOTING, WATCHED, each, fill, reported_wait, sizes
from tests.simulation.operating import KEY, demand, promoted_at
from trivet_deploy.internal.selftest.seeds.idle_shard import ABSENCES, check_idle_shard
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.machine import BrokenRule
from trivet_deploy.servers.simulated_host.network import Pipe
from trivet_wire.pushes import HELLO_CHANNEL, WRITE_PREFIX

pytestmark = pytest.mark.long

DEFAULTS = {"repl-timeout": 60, "repl-ping-replica-period": 10}


def leave_alone(simulate, shape, absence, away_ms):
    """While the replica is away, a key and a field expire, and a client publishes."""
    system = simulate(shape)
    primary, replica = system.shards[0]
    demand(system, primary, "SET", f"{{{KEY}}}brief", 1, "PX", 1000)
    assert system.call(primary, "HSETEX", f"{{{KEY}}}fields", "PX", 1000, "FIELDS", 1, "brief", 1) == 1
    fill(system, primary)
    ABSENCES[absence](system, primary, replica)
    assert system.call(primary, "PUBLISH", "news", "none") == 0
    system.world.run(away_ms)
    return system, primary, replica


def expect_failover(system, primary, replica):
    system.heal(without=frozenset([primary]))
    system.wait_until_whole(without=frozenset([primary]))
    fill(system, replica, "second")
    system.heal()
    assert sizes(system, [primary, replica]) == [2 * KEYS] * 2
    assert "replaced_files" not in system.info(primary)


@pytest.mark.parametrize(
    ("shape", "away_ms"),
    [(attrs.evolve(ALONE, settings=DEFAULTS), 4000), (WATCHED, 14_000), (VOTING, 14_000)],
    ids=["alone", "watched", "voting"],
)
def test_a_replica_that_was_cut_off_from_an_idle_primary_takes_over(simulate, shape, away_ms):
    system, primary, replica = leave_alone(simulate, shape, "is cut off", away_ms)
    primary.kill()
    expect_failover(system, primary, replica)


@pytest.mark.release
@pytest.mark.parametrize(
    ("shape", "absence", "away_ms"),
    [
        (ALONE, "is cut off", 14_000),
        (ALONE, "loses its primary", 4000),
        (ALONE, "is paused", 14_000),
        (ALONE, "is killed", 4000),
        (WATCHED, "is cut off", 4000),
        (WATCHED, "loses its primary", 14_000),
        (WATCHED, "is paused", 4000),
        (WATCHED, "is killed", 14_000),
        (VOTING, "is cut off", 4000),
        (VOTING, "loses its primary", 14_000),
        (VOTING, "is paused", 14_000),
        (VOTING, "is killed", 4000),
    ],
    ids=str,
)
def test_a_replica_takes_over_where_it_would_in_redis(simulate, shape, absence, away_ms):
    system, primary, replica = leave_alone(simulate, attrs.evolve(shape, settings=DEFAULTS), absence, away_ms)
    primary.lose_power()
    if shape is VOTING and absence == "is killed":
        replica.start()
        system.world.run(6000)
        assert reported_wait(system, replica)[2] == "CLUSTER FAILOVER FORCE"
    else:
        expect_failover(system, primary, replica)


@pytest.mark.release
@pytest.mark.parametrize("absence", ABSENCES)
def test_a_lowered_validity_factor_also_limits_the_absence_from_an_idle_primary(simulate, absence):
    shape = attrs.evolve(VOTING, settings={"cluster-replica-validity-factor": 2})
    system, primary, replica = leave_alone(simulate, shape, absence, 14_000)
    primary.kill()
    system.world.run(10)
    system.heal(without=frozenset([primary]))
    system.world.run(6000)
    assert promoted_at(replica) == []
    assert reported_wait(system, replica)[2] == "CLUSTER FAILOVER FORCE"
    demand(system, replica, "CLUSTER", "FAILOVER", "FORCE")
    expect_failover(system, primary, replica)


@pytest.mark.release
@pytest.mark.parametrize(
    ("shape", "absence"),
    [
        (ALONE, "is cut off"),
        (ALONE, "is killed"),
        (WATCHED, "loses its primary"),
        (VOTING, "is cut off"),
        (VOTING, "is paused"),
    ],
    ids=str,
)
def test_one_write_just_before_the_failure_makes_the_shard_wait(simulate, shape, absence):
    system, primary, replica = leave_alone(simulate, shape, absence, 18_000)
    demand(system, primary, "SET", f"{{{KEY}}}last", 1)
    primary.kill()
    system.world.run(10)
    system.heal(without=frozenset([primary]))
    system.world.run(6000)
    assert promoted_at(replica) == []
    assert reported_wait(system, replica)[1] == f"{primary.address}:{primary.port}"
    system.heal()
    assert sizes(system, [primary, replica]) == [KEYS + 1] * 2


@pytest.mark.release
@each(ALONE, VOTING)
def test_a_witness_that_has_missed_the_last_write_does_not_prevail(simulate, shape):
    system, primary, replica = leave_alone(simulate, shape, "is killed", 4000)
    system.world.cut([primary], system.sentinels[:1] or system.shards[1][:1])
    fill(system, primary, "second")
    primary.kill()
    replica.start()
    system.world.run(8000)
    assert promoted_at(replica) == []


@pytest.mark.release
def test_sentinels_learn_the_last_write_when_synchronous_replication_ends(simulate):
    system = simulate(attrs.evolve(ALONE, mode="sync"))
    primary, replica = system.nodes
    fill(system, primary)
    system.world.run(3000)
    demand(system, primary, "SAVE")
    system.world.run(2000)
    system.change_mode("async")
    for node in system.nodes:
        node.settings["replication-mode"] = "async"
        demand(system, node, "CONFIG", "SET", "replication-mode", "async")
    system.wait_until_whole()
    replica.kill()
    system.world.run(4000)
    primary.kill()
    expect_failover(system, primary, replica)


@pytest.mark.release
def test_voters_tell_sentinels_that_have_never_seen_the_primary(simulate):
    system, primary, replica = leave_alone(simulate, WATCHED, "is cut off", 14_000)
    for server in (primary, *system.sentinels):
        server.kill()
    expect_failover(system, primary, replica)


@pytest.mark.release
@pytest.mark.interpreted
@pytest.mark.parametrize("writes", [False, True])
def test_counters_show_the_writes_of_a_primary_that_does_not_tell_its_last_one(simulate, monkeypatch, writes):
    monkeypatch.setattr("trivet_node.server.replication.witnesses.info_fields", lambda _: [])
    system = simulate(attrs.evolve(ALONE, settings=DEFAULTS))
    primary, replica = system.nodes
    fill(system, primary)
    system.world.run(2000)
    system.world.cut([replica], system.others(replica))
    if writes:
        fill(system, primary, "second")
        demand(system, primary, "SAVE")
    system.world.run(4000)
    primary.kill()
    system.heal(without=frozenset([primary]))
    system.world.run(6000)
    assert replica.is_primary != writes


@each(ALONE, VOTING)
def test_seeds_notice_a_needless_wait(simulate, shape):
    system = simulate(shape)
    _, replica = system.shards[0]
    setting = ("replica-priority", 0) if shape.sentinels else ("cluster-replica-no-failover", "yes")
    demand(system, replica, "CONFIG", "SET", *setting)
    with pytest.raises(BrokenRule, match=r"^needless wait: a2"):
        check_idle_shard(system, "is cut off", Random(1))


@pytest.mark.interpreted
def test_seeds_notice_if_hellos_count_as_writes(simulate, monkeypatch):
    check_idle_shard(simulate(ALONE), "is cut off", Random(1))
    monkeypatch.setattr("trivet_node.server.replication.witnesses.info_fields", lambda _: [])
    monkeypatch.setattr("trivet_sentinel.machine.sightings._COUNTERS", ())
    with pytest.raises(BrokenRule, match=r"^needless wait: a2"):
        check_idle_shard(simulate(ALONE), "is cut off", Random(1))


def test_sentinels_get_the_report_of_a_write_before_the_client_gets_its_reply(simulate, monkeypatch):
    system, primary, _ = leave_alone(simulate, ALONE, "is killed", 2000)
    sent, send = [], Pipe.send
    monkeypatch.setattr(Pipe, "send", lambda pipe, piece: (sent.append(piece), send(pipe, piece)))
    assert system.call(primary, "INCRBY", "count", 777) == 777
    earlier = [piece for piece in sent[: sent.index(b":777\r\n")] if isinstance(piece, bytes)]
    assert sum(WRITE_PREFIX in piece for piece in earlier) == len(system.sentinels)


@pytest.mark.release
@each(ALONE, WATCHED, VOTING)
def test_after_a_longer_absence_the_shard_waits_and_keeps_writes_that_no_witness_knows(simulate, shape):
    settings = {"repl-timeout": 5, "repl-ping-replica-period": 1, "cluster-node-timeout": 1000}
    system, primary, replica = leave_alone(simulate, attrs.evolve(shape, settings=settings), "is cut off", 28_000)
    system.world.network.heal()
    system.world.cut([primary], system.others(primary))
    assert system.call(primary, "SET", f"{{{KEY}}}unheard", 1, limit_ms=50) == b"OK"
    system.world.run(10_000)
    assert promoted_at(replica) == []
    assert reported_wait(system, replica)[1] == f"{primary.address}:{primary.port}"
    system.heal()
    assert sizes(system, [primary, replica]) == [KEYS + 1] * 2


@pytest.mark.release
def test_sentinels_of_a_cluster_permit_the_absence_that_its_vote_would(simulate):
    shape = attrs.evolve(WATCHED, settings={"repl-timeout": 5, "repl-ping-replica-period": 1})
    system, primary, replica = leave_alone(simulate, shape, "is cut off", 28_000)
    primary.kill()
    expect_failover(system, primary, replica)


@pytest.mark.release
@each(ALONE, WATCHED)
def test_no_write_waits_for_sentinels(simulate, shape):
    system, primary, _ = leave_alone(simulate, shape, "is killed", 12_000)
    for sentinel in system.sentinels[:2]:
        sentinel.pause()
    system.world.run(4000)
    for sentinel in system.sentinels[:2]:
        sentinel.kill()
    assert system.call(primary, "SET", KEY, 1, limit_ms=50) == b"OK"


def test_a_witness_that_subscribes_after_its_info_hears_of_the_next_write(simulate):
    system = simulate(Deployment(sentinels=0, mode="async"))
    primary = system.nodes[0]
    assert "last_write_offset" in system.info(primary, "replication")

    async def listen():
        async with system.operator.connection(primary) as connection:
            await connection.call("SUBSCRIBE", HELLO_CHANNEL)
            await system.operator.call(primary, "SET", "key", "new")
            return await connection.receive()

    assert system.operator.complete(listen())[2].startswith(WRITE_PREFIX)
