"""A restarted primary needs longer to copy its replica's data than any timeout of the sentinels. They alone decide."""

import attrs
import pytest

from tests.simulation.failover.copies import each
from tests.simulation.operating import KEY, Counter, demand, logged_at, pipeline, promoted_at, run_until_logged
from trivet_deploy.internal.selftest.system import GROUP, Deployment
from trivet_deploy.servers.simulated_host.clients import NoReply

pytestmark = pytest.mark.long

# The backlog does not reach back to the snapshot, so the primary needs a full synchronization.
SETTINGS = {"save": "3600 1", "repl-backlog-size": 16384}
SNAPSHOTS = Deployment(mode="async", appendfsync="", settings=SETTINGS)
APPEND_ONLY = Deployment(mode="async", settings=SETTINGS)
KEYS = 100
COPY_MS = 15_000
COPIES = "Taking the newer data"
STEPS_DOWN = "The sentinels replace this primary"


def write(system, name):
    requests = [("SET", f"{name}{number}", "x" * 500) for number in range(KEYS)]
    assert set(pipeline(system, system.nodes[0], *requests)) == {b"OK"}
    system.world.run(100)


def restart_with_slow_copy(system):
    """Restart the primary with an old snapshot, or without its append-only file. Run until it copies."""
    primary = system.nodes[0]
    primary.kill()
    if system.shape.appendfsync:
        primary.storage.wipe()
    primary.start()
    system.expect(lambda: primary.is_ready, "the start")
    demand(system, primary, "CONFIG", "SET", "key-load-delay", COPY_MS * 1000 // KEYS)
    system.expect(lambda: logged_at(primary, COPIES), "the copy")


def prepared(simulate, shape):
    system = simulate(shape)
    demand(system, system.nodes[0], "SAVE")
    write(system, "first")
    system.world.run(2000)
    return system


def check_nothing_is_lost(system, counters, keys=KEYS):
    """Return the primary. It was the only one that has acknowledged writes."""
    system.world.run(3 * COPY_MS)
    system.wait_until_whole()
    (primary,) = [node for node in system.nodes if node.is_primary]
    assert [node for node, counter in counters.items() if counter.acknowledged and node is not primary] == []
    acknowledged = max((value for counter in counters.values() for value in counter.acknowledged), default=0)
    assert int(system.call(primary, "GET", KEY) or 0) >= acknowledged
    assert system.call(primary, "DBSIZE") == keys + (acknowledged > 0)
    return primary


def counting(system):
    """A client that has asked the sentinels just after the restart, and keeps its connection."""
    system.world.network.latency_us = 20_000
    return {system.nodes[0]: Counter(system, system.nodes[0])}


@pytest.mark.release
@each(SNAPSHOTS, APPEND_ONLY, attrs.evolve(SNAPSHOTS, replicas=2))
def test_the_sentinels_let_a_replica_take_over_and_no_write_is_lost(simulate, shape):
    system = prepared(simulate, shape)
    former = system.nodes[0]
    restart_with_slow_copy(system)
    began_ms, counters = system.world.now_ms, counting(system)
    primary = check_nothing_is_lost(system, counters)
    assert promoted_at(former) == []
    assert 1000 < promoted_at(primary)[0] - began_ms < 3000, "clients wait as after each restart, not for the copy"


@pytest.mark.release
def test_the_sentinels_may_prefer_another_replica_with_the_same_data(simulate):
    system = prepared(simulate, attrs.evolve(SNAPSHOTS, replicas=2))
    former, *replicas = system.nodes
    restart_with_slow_copy(system)
    (other,) = [node for node in replicas if node.address not in system.info(former)["recovery_source"]]
    demand(system, other, "CONFIG", "SET", "replica-priority", 1)
    assert check_nothing_is_lost(system, counting(system)) is other
    assert logged_at(former, STEPS_DOWN)


@pytest.mark.release
def test_a_read_gets_no_old_data_while_the_primary_steps_down(simulate):
    system = prepared(simulate, SNAPSHOTS)
    former, replica = system.nodes
    restart_with_slow_copy(system)
    early = system.ask(former, "GET", "first1", limit_ms=COPY_MS)
    run_until_logged(system, former, STEPS_DOWN)
    late = system.ask(former, "GET", "first1", limit_ms=COPY_MS)
    assert check_nothing_is_lost(system, {}) is replica
    assert [type(read.value) for read in (early, late)] == [NoReply] * 2


@pytest.mark.release
@pytest.mark.parametrize("obstacle", ["no sentinels", "no majority", "priority 0", "restarted replica"])
def test_the_primary_keeps_its_role_and_copies_if_nobody_can_promote(simulate, obstacle):
    system = prepared(simulate, attrs.evolve(SNAPSHOTS, sentinels=0 if obstacle == "no sentinels" else 3))
    primary, replica = system.nodes
    if obstacle == "no majority":
        for sentinel in system.sentinels[1:]:
            sentinel.kill()
            system.world.after(COPY_MS + 5000, sentinel.start)
    elif obstacle == "priority 0":
        demand(system, replica, "CONFIG", "SET", "replica-priority", 0)
        system.world.run(11_000)
    elif obstacle == "restarted replica":
        demand(system, replica, "SAVE")
        replica.kill()
        system.world.after(1, replica.start)
    restart_with_slow_copy(system)
    counters = counting(system)
    system.world.run(COPY_MS // 2)
    assert (system.info(primary)["role"], system.call(primary, "ROLE")[0]) == ("master", b"master")
    assert system.info(primary)["recovery_source"] == f"{replica.address}:{replica.port}"
    assert "copies newer data" in str(system.call(primary, "FAILOVER"))
    run_until_logged(system, primary, "Taken the newer data")
    assert promoted_at(replica) == []
    check_nothing_is_lost(system, counters)


def serve_backup(system, replica):
    """Let a replica write a slow snapshot for a client, as for `trivet backup`."""
    demand(system, replica, "CONFIG", "SET", "rdb-key-save-delay", COPY_MS * 1000 // KEYS)

    async def back_up():
        stream = await system.operator.open_stream(replica.address, replica.port)
        await stream.send_all(b"REPLCONF rdb-only 1\r\nSYNC\r\n")
        while await stream.receive_some(65536):
            pass

    system.operator.begin(back_up())
    system.world.run(500)


@pytest.mark.release
@pytest.mark.parametrize("sentinels", [0, 3])
def test_the_primary_waits_for_a_replica_that_serves_a_long_backup(simulate, sentinels):
    system = prepared(simulate, attrs.evolve(SNAPSHOTS, sentinels=sentinels))
    primary, replica = system.nodes
    demand(system, replica, "CONFIG", "SET", "replica-priority", 0)
    serve_backup(system, replica)
    primary.kill()
    primary.start()
    assert check_nothing_is_lost(system, {}) is primary


def test_the_primary_gives_up_a_replica_that_falls_silent_behind_a_backup(simulate):
    system = prepared(simulate, attrs.evolve(SNAPSHOTS, sentinels=0))
    primary, replica = system.nodes
    serve_backup(system, replica)
    primary.kill()
    primary.start()
    system.world.run(3000)
    replica.pause()
    system.expect(lambda: logged_at(primary, "cannot be reached"), "the end of the wait", 6000)


@pytest.mark.release
def test_a_quick_copy_causes_no_failover(simulate):
    system = prepared(simulate, SNAPSHOTS)
    primary, replica = system.nodes
    primary.kill()
    primary.start()
    assert check_nothing_is_lost(system, {}) is primary
    assert logged_at(primary, COPIES) and promoted_at(replica) == []


@pytest.mark.release
def test_the_primary_does_not_step_down_for_a_preferred_replica_with_less_data(simulate):
    system = prepared(simulate, attrs.evolve(SNAPSHOTS, replicas=2, has_priorities=True))
    primary, preferred, _ = system.nodes
    heal = system.world.cut([primary], [preferred])
    write(system, "second")
    for connection in preferred.interface.connections():
        connection.reset()
    restart_with_slow_copy(system)
    heal()
    check_nothing_is_lost(system, counting(system), 2 * KEYS)
    assert logged_at(primary, STEPS_DOWN) == []


@pytest.mark.release
@pytest.mark.parametrize("fault", ["the leader", "the replica"])
def test_a_primary_that_has_stepped_down_waits_for_the_sentinels(simulate, fault):
    """The next leader promotes the replica. If that is gone, it promotes the former primary."""
    system = prepared(simulate, SNAPSHOTS)
    former, replica = system.nodes
    restart_with_slow_copy(system)
    run_until_logged(system, former, STEPS_DOWN)
    (leader,) = [each for each in system.sentinels if logged_at(each, "+elected-leader")]
    gone = leader if fault == "the leader" else replica
    gone.kill()
    system.wait_until_whole(without=frozenset([gone]))
    if gone is leader:
        assert promoted_at(former) == [] and system.call(replica, "DBSIZE") == KEYS
    else:
        ordered_ms = max(time_ms for each in system.sentinels for time_ms in logged_at(each, "+selected-slave master"))
        assert [time_ms > ordered_ms for time_ms in promoted_at(former)] == [True]


@pytest.mark.release
def test_a_primary_that_sentinels_promote_again_finishes_its_copy(simulate):
    """The replica restarts before a sentinel has seen its promotion. So it is stale, but has the newest data."""
    system = prepared(simulate, SNAPSHOTS)
    former, replica = system.nodes
    demand(system, replica, "SAVE")
    # Sentinels would wait for a node that has received a whole snapshot.
    demand(system, replica, "CONFIG", "SET", "rdb-key-save-delay", 300_000)
    demand(system, replica, "CONFIG", "REWRITE")
    restart_with_slow_copy(system)
    run_until_logged(system, former, STEPS_DOWN)
    replica.kill()
    system.world.after(1200, replica.start)
    system.expect(lambda: system.info(former)["role"] == "master", "the promotion")
    assert "recovery_source" in system.info(former)
    assert not any(b"replicaof" in data for data in former.storage.files().values())
    system.expect(lambda: logged_at(former, "Taken the newer data"), "the end of the copy", 60_000)
    check_nothing_is_lost(system, {})


@pytest.mark.release
def test_the_time_of_a_long_load_does_not_make_the_replica_stale_for_the_next_leader(simulate):
    system = simulate(SNAPSHOTS)
    former, replica = system.nodes
    write(system, "old")
    demand(system, former, "SAVE")
    write(system, "first")
    system.world.run(2000)
    former.settings["key-load-delay"] = COPY_MS * 1000 // KEYS
    former.kill()
    former.start()
    run_until_logged(system, former, STEPS_DOWN)
    (leader,) = [each for each in system.sentinels if logged_at(each, "+elected-leader")]
    leader.kill()
    system.expect(lambda: replica.is_primary, "the promotion", 7000)
    leader.start()
    assert check_nothing_is_lost(system, {}, 2 * KEYS) is replica


def test_the_primary_does_not_step_down_for_a_replica_that_has_lost_its_data(simulate):
    system = prepared(simulate, attrs.evolve(SNAPSHOTS, sentinels=0))
    primary, replica = system.nodes
    restart_with_slow_copy(system)
    copied_id = system.info(primary)["recovery_replid"]
    as_replica = ("REPLCONF", "listening-port", replica.port, "ip-address", replica.address)
    assert "taking newer data" in str(pipeline(system, primary, as_replica, ("PSYNC", "?", -1))[1])
    assert system.info(primary)["recovery_replid"] == copied_id
    order = (("CLIENT", "SETNAME", "sentinel-0123abcd-cmd"), ("FAILOVER", "TO", replica.address, replica.port))
    assert "copies newer data" in str(pipeline(system, primary, *order)[1])


@pytest.mark.release
def test_sentinel_failover_during_the_copy_loses_nothing(simulate):
    system = prepared(simulate, attrs.evolve(SNAPSHOTS, settings={**SETTINGS, "replica-recovery-wait": 60_000}))
    _, replica = system.nodes
    restart_with_slow_copy(system)
    counters = counting(system)
    system.world.run(11_000)
    assert promoted_at(replica) == []
    demand(system, system.sentinels[0], "SENTINEL", "FAILOVER", GROUP)
    assert check_nothing_is_lost(system, counters) is replica


@pytest.mark.release
def test_the_target_of_failover_stays_the_primary_while_the_former_one_copies_from_a_third_node(simulate):
    system = prepared(simulate, attrs.evolve(SNAPSHOTS, replicas=2))
    former, target, _ = system.nodes
    heal = system.world.cut(system.sentinels, [former])
    demand(system, former, "FAILOVER", "TO", target.address, target.port)
    system.expect(lambda: target.is_primary, "the handover")
    restart_with_slow_copy(system)
    heal()
    system.world.network.latency_us = 20_000
    assert check_nothing_is_lost(system, {target: Counter(system, target)}) is target


@pytest.mark.release
def test_the_successor_crashes_while_the_former_primary_loads_the_only_other_copy(simulate):
    system = prepared(simulate, SNAPSHOTS)
    former, successor = system.nodes
    restart_with_slow_copy(system)
    system.expect(lambda: logged_at(former, "CONFIG REWRITE executed"), "the failover")
    system.world.run(1000)
    successor.kill()
    successor.start()
    check_nothing_is_lost(system, {})
