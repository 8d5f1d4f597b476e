"""The best copy leads, whoever has slept through the failure: a replica, some sentinels, or all of them."""

import attrs
import pytest

from tests.simulation.failover.copies import ALONE, KEYS, VOTING, WATCHED, each, fill, reported_wait, sizes
from tests.simulation.operating import KEY, demand, promoted_at
from trivet_deploy.internal.selftest.system import GROUP

pytestmark = pytest.mark.long

# Longer than a replica may lag, and than the delay of any promotion.
AWAY_MS = 25_000
WAIT_MS = 8000


def with_defaults(shape, **changes):
    return attrs.evolve(shape, settings={"repl-timeout": 60, "repl-ping-replica-period": 10}, **changes)


def kill(*servers):
    for server in servers:
        server.kill()


def start(*servers):
    for server in servers:
        server.start()


def write_without(system, primary, replica, duration_ms=AWAY_MS):
    """One write still reaches the replica's socket. Then the primary fails."""
    demand(system, primary, "SET", f"{{{KEY}}}first0", "again")
    system.world.run(100)
    heal = system.world.cut([primary], [replica])
    fill(system, primary, "second")
    system.world.run(duration_ms)
    primary.lose_power()
    heal()


def expect_wait(system, primary, replica):
    system.world.run(WAIT_MS)
    assert promoted_at(replica) == []
    assert reported_wait(system, replica)[1] == f"{primary.address}:{primary.port}"
    primary.start()
    assert sizes(system, [primary, replica]) == [2 * KEYS] * 2


@pytest.mark.release
@pytest.mark.parametrize(
    ("shape", "pause_ms"), [(ALONE, 40_000), (WATCHED, 40_000), (VOTING, 40_000), (ALONE, 4000)], ids=str
)
def test_a_replica_that_was_paused_waits_for_the_primary(simulate, shape, pause_ms):
    system = simulate(with_defaults(shape))
    primary, replica = system.shards[0]
    fill(system, primary)
    replica.pause()
    write_without(system, primary, replica, pause_ms)
    replica.resume()
    expect_wait(system, primary, replica)


@pytest.mark.release
@each(ALONE, WATCHED)
def test_a_paused_replica_that_finds_all_writes_in_its_socket_is_promoted(simulate, shape):
    system = simulate(with_defaults(shape))
    primary, replica = system.shards[0]
    replica.pause()
    fill(system, primary)
    system.world.run(AWAY_MS)
    primary.lose_power()
    replica.resume()
    system.wait_until_whole(without=frozenset([primary]))
    assert system.call(replica, "DBSIZE") == KEYS


@pytest.mark.release
@each(ALONE, WATCHED)
@pytest.mark.parametrize("sentinels", ["run", "restart", "one is away"])
def test_a_replica_whose_link_was_silent_waits_for_the_primary(simulate, shape, sentinels):
    system = simulate(with_defaults(shape))
    primary, replica = system.shards[0]
    fill(system, primary)
    system.world.run(3000)
    if sentinels == "one is away":
        system.sentinels[0].kill()
    write_without(system, primary, replica, 35_000)
    if sentinels == "restart":
        kill(*system.sentinels)
    start(*system.sentinels)
    expect_wait(system, primary, replica)


@pytest.mark.release
def test_a_cluster_tells_returning_sentinels_what_a_replica_lacks(simulate):
    system = simulate(with_defaults(WATCHED))
    primary, replica = system.shards[0]
    fill(system, primary)
    system.world.run(3000)
    kill(*system.sentinels)
    write_without(system, primary, replica)
    start(*system.sentinels)
    expect_wait(system, primary, replica)


@each(ALONE, WATCHED)
def test_a_replica_that_lags_for_a_moment_is_promoted_at_once(simulate, shape):
    system = simulate(with_defaults(shape))
    primary, replica = system.shards[0]
    write_without(system, primary, replica, 2500)
    system.expect(lambda: replica.is_primary, "the failover", 2200)


@pytest.mark.release
@pytest.mark.parametrize(("shape", "away_ms"), [(ALONE, 3000), (WATCHED, 28_000)], ids=["alone", "cluster"])
@pytest.mark.parametrize("way", ["kill", "lose_power"])
def test_sentinels_that_have_failed_with_the_primary_promote_its_replica(simulate, shape, away_ms, way):
    system = simulate(shape)
    primary, replica = system.shards[0]
    system.world.run(3000)
    fill(system, primary)
    for server in (primary, *system.sentinels):
        getattr(server, way)()
    system.world.run(away_ms)
    start(*system.sentinels)
    system.wait_until_whole(without=frozenset([primary]))
    assert system.call(replica, "DBSIZE") == KEYS


@pytest.mark.release
def test_returning_sentinels_wait_if_the_only_witness_has_lost_its_link_long_ago(simulate):
    system = simulate(with_defaults(ALONE))
    primary, replica = system.nodes
    fill(system, primary)
    system.world.run(3000)
    kill(*system.sentinels)
    write_without(system, primary, replica, 60_000 + AWAY_MS)
    start(*system.sentinels)
    expect_wait(system, primary, replica)


def test_writes_that_nobody_has_seen_a_replica_miss_are_set_aside(simulate):
    system = simulate(with_defaults(ALONE))
    primary, replica = system.nodes
    fill(system, primary)
    system.world.run(3000)
    kill(*system.sentinels)
    write_without(system, primary, replica)
    start(*system.sentinels)
    system.wait_until_whole(without=frozenset([primary]))
    primary.start()
    assert sizes(system, system.nodes) == [KEYS] * 2
    assert primary.storage.files()[system.info(primary)["replaced_file"]].count(b"second") == KEYS


def test_returning_sentinels_pass_over_a_preferred_replica_with_less_data(simulate):
    system = simulate(attrs.evolve(ALONE, replicas=2, has_priorities=True))
    primary, preferred, other = system.nodes
    system.world.run(3000)
    fill(system, primary)
    kill(*system.sentinels)
    write_without(system, primary, preferred, 2000)
    start(*system.sentinels)
    system.wait_until_whole(without=frozenset([primary]))
    assert system.call(other, "DBSIZE") == 2 * KEYS


@pytest.mark.release
@each(ALONE, WATCHED)
def test_a_replica_that_loads_a_whole_snapshot_is_awaited_and_promoted(simulate, shape):
    system = simulate(attrs.evolve(shape, settings={"repl-backlog-size": 16384}))
    primary, replica = system.shards[0]
    fill(system, primary)
    replica.kill()
    for number in range(9):
        fill(system, primary, f"later{number}-")
    system.world.run(4000)
    heal = system.world.cut([primary], [replica])
    replica.start()
    system.expect(lambda: replica.is_ready, "the start")
    demand(system, replica, "CONFIG", "SET", "key-load-delay", 4000)
    heal()
    system.expect(lambda: "master_sync_arrived_offset" in system.info(replica), "the snapshot")
    primary.kill()
    system.world.run(2000)
    assert reported_wait(system, replica)[1:] == (f"{replica.address}:{replica.port}", "")
    system.wait_until_whole(without=frozenset([primary]))
    assert system.call(replica, "DBSIZE") == 10 * KEYS


def fail_over(system):
    first = system.nodes[0]
    system.world.run(AWAY_MS)
    fill(system, first)
    first.kill()
    system.wait_until_whole(without=frozenset([first]))
    (successor,) = [node for node in system.nodes[1:] if node.is_primary]
    fill(system, successor, "second")
    return first, successor


def restart_with_first_files(*sentinels):
    kill(*sentinels)
    for sentinel in sentinels:
        sentinel.storage.wipe()
    start(*sentinels)


@pytest.mark.release
@each(ALONE, attrs.evolve(ALONE, replicas=2))
@pytest.mark.parametrize("then", ["nothing", "the primary fails", "the first node fails"])
def test_sentinels_with_their_first_files_find_the_primary(simulate, shape, then):
    system = simulate(shape)
    first, successor = fail_over(system)
    first.start()
    system.wait_until_whole()
    restart_with_first_files(*system.sentinels)
    system.world.run(WAIT_MS)
    assert (system.defect(), successor.is_primary, promoted_at(first)) == ("", True, [])
    if then == "the primary fails":
        successor.kill()
    elif then == "the first node fails":
        first.kill()
        restart_with_first_files(system.sentinels[0])
    system.wait_until_whole(without=frozenset(node for node in system.nodes if not node.is_up))
    start(*system.nodes)
    assert set(sizes(system, system.nodes)) == {2 * KEYS}


@pytest.mark.release
def test_sentinels_with_their_first_files_ask_the_cluster(simulate):
    system = simulate(WATCHED)
    first, successor = system.shards[0]
    fill(system, first)
    first.kill()
    system.wait_until_whole(without=frozenset([first]))
    fill(system, successor, "second")
    restart_with_first_files(*system.sentinels)
    first.start()
    system.world.run(WAIT_MS)
    assert (sizes(system, [first, successor]), successor.is_primary) == ([2 * KEYS] * 2, True)


@pytest.mark.release
def test_sentinels_with_their_first_files_wait_for_a_primary_that_they_have_never_seen(simulate):
    system = simulate(ALONE)
    first, successor = fail_over(system)
    first.start()
    system.wait_until_whole()
    assert system.call(successor, "DEL", f"{{{KEY}}}first0") == 1
    system.world.run(100)
    first.kill()
    fill(system, successor)
    successor.kill()
    first.start()
    restart_with_first_files(*system.sentinels)
    expect_wait(system, successor, first)


@pytest.mark.release
@pytest.mark.parametrize("gap_ms", [0, WAIT_MS])
def test_first_files_that_list_all_nodes_need_no_help_from_the_first_node(simulate, gap_ms):
    system = simulate(attrs.evolve(ALONE, sentinel_lines=(f"sentinel known-replica {GROUP} 127.1.0.2 6379",)))
    first, successor = fail_over(system)
    restart_with_first_files(*system.sentinels)
    system.world.run(gap_ms)
    first.start()
    assert sizes(system, [first, successor]) == [2 * KEYS] * 2
