"""Each step whose time grows with the data can outlast the timeouts in the simulation, and clients wait across it."""

import attrs
import pytest

from tests.simulation.operating import KEY, demand, run_until_logged, send
from trivet_deploy.internal.selftest.seeds import actions, faults, much_data
from trivet_deploy.internal.selftest.seeds.plan import Fault, SeedPlan
from trivet_deploy.internal.selftest.seeds.run import run_plan
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long

ALONE = Deployment(sentinels=0, mode="async")
SHARDS = Deployment(shards=2, sentinels=0, mode="async")
# Longer than `repl-timeout`, and than an impatient client waits.
STEP_MS = 7000


def play(monkeypatch, shape, *effects):
    """Run a plan that would end long before one step. Its faults are 300 ms apart."""
    monkeypatch.setattr(much_data, "STEPS_MS", {(STEP_MS, STEP_MS): 1})
    planned = [Fault(each, 0, 300 * number, is_cause=True, is_chore=True) for number, each in enumerate(effects)]
    outcome = run_plan(SeedPlan(0, shape, ["log"], tuple(planned), 500, 0, duration_ms=300 * len(planned)))
    assert (outcome.failure, outcome.declined) == ("", {})
    return outcome


def time_of(outcome, text, source=""):
    """Return the time from the start of the faults to the first line with this text."""
    start = next(number for number, line in enumerate(outcome.timeline) if line.text == "the faults begin")
    lines = outcome.timeline[start:]
    return (
        next(line.time_ms for line in lines if text in line.text and line.source.startswith(source)) - lines[0].time_ms
    )


@pytest.mark.parametrize(
    "steps",
    [
        [much_data.slow_loads],
        [much_data.slow_snapshots],
        [much_data.slow_transfers],
        [much_data.slow_transfers, much_data.slow_loads],
    ],
    ids=lambda steps: " and ".join(each.__name__ for each in steps),
)
def test_a_run_lasts_until_a_slow_copy_has_ended(monkeypatch, steps):
    outcome = play(monkeypatch, ALONE, much_data.large_values, *steps, actions.new_replica)
    copied_ms = time_of(outcome, "the replica has replaced its data")
    assert 0.8 * STEP_MS * len(steps) < copied_ms < time_of(outcome, "the faults end")


def test_the_snapshot_for_a_replica_waits_for_that_of_another(monkeypatch):
    def empty_replica(strike):
        faults.wipe(strike, strike.system.nodes[1])
        strike.system.nodes[1].start()
        return True

    def wait(_):
        return True

    outcome = play(monkeypatch, ALONE, much_data.slow_snapshots, empty_replica, wait, actions.new_replica)
    assert time_of(outcome, "the replica has replaced its data", "a3") > 1.6 * STEP_MS


@pytest.mark.release
def test_a_slot_move_outlasts_the_timeout_of_its_link(monkeypatch):
    outcome = play(monkeypatch, SHARDS, much_data.large_values, much_data.slow_transfers, actions.slot_move)
    assert STEP_MS < time_of(outcome, "the source permits the claim") < time_of(outcome, "the faults end")


def test_clients_keep_their_connections_across_a_slow_step(monkeypatch):
    histories = []

    def slow_primary(strike):
        histories.append(strike.scene.load.history)
        return much_data.slow_fsyncs(attrs.evolve(strike, victim=strike.system.nodes[0]))

    play(monkeypatch, attrs.evolve(ALONE, replicas=0, appendfsync="always"), slow_primary)
    waits_s = [each.ended_s - each.started_s for each in histories[0].operations["{b}log:0"] if each.succeeded]
    assert max(waits_s) * 1000 >= STEP_MS


@pytest.mark.parametrize("appendfsync", ["everysec", ""])
def test_a_node_answers_during_a_slow_load_of_its_files(simulate, appendfsync):
    system = simulate(attrs.evolve(ALONE, replicas=0, appendfsync=appendfsync))
    (node,) = system.nodes
    demand(system, node, "SET", KEY, 1)
    demand(system, node, "SAVE")
    node.kill()
    node.load_ms, start_ms = STEP_MS, system.world.now_ms
    node.start()
    system.world.run(STEP_MS / 2)
    assert system.call(node, "GET", KEY).code == "LOADING"
    assert run_until_logged(system, node, "Ready to accept") == pytest.approx(start_ms + STEP_MS, abs=400)


def test_an_fsync_waits_for_the_one_before(simulate):
    system = simulate(attrs.evolve(ALONE, replicas=0))
    (node,) = system.nodes
    node.storage.sync_ms = STEP_MS
    demand(system, node, "SET", KEY, 1)
    system.expect(lambda: system.world.slow_until_ms() > system.world.now_ms, "the fsync of the append-only file")
    end_ms = system.world.slow_until_ms()
    send(system, node, ("CONFIG", "REWRITE"))
    system.world.run(100)
    assert node.host.is_blocked
    assert system.world.slow_until_ms() == pytest.approx(end_ms + STEP_MS)
