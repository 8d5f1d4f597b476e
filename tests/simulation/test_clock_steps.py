"""Somebody sets the time of day while a node waits. No wait ends sooner or later for that."""

import pytest

from tests.simulation.operating import TICK_MS, between, demand, logged_at, pipeline, run_until_logged, send
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = [pytest.mark.long, pytest.mark.parametrize("step_ms", [-5000, 3_600_000, -3_600_000])]


def pair(simulate, appendfsync="everysec", **settings):
    settings = {name.replace("_", "-"): value for name, value in settings.items()}
    system = simulate(Deployment(mode="async", sentinels=0, appendfsync=appendfsync, settings=settings))
    return system, *system.nodes


@pytest.mark.parametrize("returns", [True, False])
def test_a_shutdown_waits_for_its_replica(simulate, step_ms, returns):
    system, primary, replica = pair(simulate, shutdown_timeout=10, repl_timeout=60)
    replica.pause()
    pipeline(system, primary, *[("SET", number, "v" * 5000) for number in range(1000)])
    system.ask(primary, "SHUTDOWN", limit_ms=20_000)
    began_ms = run_until_logged(system, primary, "Waiting for replicas")
    primary.clock.offset_ms += step_ms
    system.world.run(3000)
    assert primary.is_up
    if returns:
        replica.resume()
    ended_ms = run_until_logged(system, primary, f"{int(returns)} of 1 replicas have all writes")
    if returns:
        assert system.call(replica, "DBSIZE") == 1000
    else:
        assert ended_ms - began_ms == between(10_000, 10_000 + TICK_MS)


@pytest.mark.parametrize(
    "requests",
    [[("WAIT", 2, 2000)], [("BLPOP", "jobs", 2)], [("CLIENT", "PAUSE", 2000, "WRITE"), ("SET", "k", "v")]],
    ids=lambda requests: requests[0][0],
)
def test_a_timeout_keeps_its_length(simulate, step_ms, requests):
    system, primary, _ = pair(simulate)
    began_ms = system.world.now_ms
    replies = send(system, primary, *requests)
    system.world.run(500)
    primary.clock.offset_ms += step_ms
    system.world.run(2000)
    assert len(replies) == len(requests)
    assert replies[-1][1] - began_ms == between(2000, 2000 + TICK_MS)


def test_a_silent_replica_counts_until_its_lag_is_too_great(simulate, step_ms):
    system, primary, replica = pair(simulate, min_replicas_to_write=1, min_replicas_max_lag=3)
    replica.pause()
    system.world.run(100)
    primary.clock.offset_ms += step_ms
    system.world.run(1500)
    demand(system, primary, "SET", "k", "1")
    system.world.run(4000)
    assert "NOREPLICAS" in str(system.call(primary, "SET", "k", "2"))


def test_a_save_point_comes_in_time(simulate, step_ms):
    system, primary, _ = pair(simulate, appendfsync="", save="6 1")
    system.world.run(2000)
    demand(system, primary, "SAVE")
    began_ms, saved_s = system.world.now_ms, system.call(primary, "LASTSAVE")
    demand(system, primary, "SET", "k", "v")
    primary.clock.offset_ms += step_ms
    system.world.run(1000)
    assert system.call(primary, "LASTSAVE") == saved_s
    system.world.run(6000)
    assert [each - began_ms for each in logged_at(primary, "changes in 6 seconds")] == [between(5900, 6000 + TICK_MS)]
    assert system.call(primary, "LASTSAVE") - saved_s - step_ms // 1000 in (6, 7)


def test_an_endless_script_can_be_killed(simulate, step_ms):
    """The default threshold is five seconds, so one of the steps leads back to the script's start."""
    system, primary, _ = pair(simulate)
    primary.script_ms = 5
    replies = send(system, primary, ("EVAL", "while true do end", 0))
    run_until_logged(system, primary, "Slow script")
    primary.clock.offset_ms += step_ms
    assert system.call(primary, "SCRIPT", "KILL", limit_ms=1000) == b"OK"
    system.expect(lambda: replies, "the end of the script")
