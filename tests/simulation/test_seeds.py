"""Ordinary seeds, and the command that runs them. `trivet simulate` runs more."""

import functools
import itertools
import os
import re
import signal
import subprocess
import sys
from collections import Counter

import psutil
import pytest
from click.testing import CliRunner

from tests.support.amount import scaled
from tests.support.processes import wait_until
from trivet_deploy.cli.simulate import simulate
from trivet_deploy.internal.selftest.excuses import Reason
from trivet_deploy.internal.selftest.load.receipts import NOT_RUN, RECOVERED
from trivet_deploy.internal.selftest.seeds import much_data, wrong_starts
from trivet_deploy.internal.selftest.seeds.actions import slot_move
from trivet_deploy.internal.selftest.seeds.plan import RECEIPTS, THEMES, Fault, SeedPlan, plan_of
from trivet_deploy.internal.selftest.seeds.run import run_plan
from trivet_deploy.internal.selftest.system import HEALED_LIMIT_MS, Deployment, System
from trivet_deploy.model.settings import SHIPPED
from trivet_wire.build import BUILD
from trivet_wire.host.steps import declared_steps

KINDS = [
    "one primary, sentinels, sync",
    "one primary, sentinels, async",
    "one primary, no sentinels, async",
    "cluster, sentinels, sync",
    "cluster, sentinels, async",
    "cluster, no sentinels, sync",
    "cluster, no sentinels, async",
]


def kind_of(seed):
    shape = plan_of(seed).shape
    topology = "cluster" if shape.shards else "one primary"
    return f"{topology}, {'sentinels' if shape.sentinels else 'no sentinels'}, {shape.mode}"


@functools.cache
def first_seed_of(kind):
    """Return the first seed of a kind without slow steps, which can make a run long."""
    seeds = (seed for seed in itertools.count() if kind_of(seed) == kind)
    return next(seed for seed in seeds if not has_slow_steps(plan_of(seed)))


def has_slow_steps(plan):
    effects = {fault.effect for fault in plan.faults} - {much_data.ordinary_disks}
    return any(effect.__module__ == much_data.__name__ for effect in effects)


@functools.cache
def outcome_of(seed):
    """Several tests examine the same runs."""
    return run_plan(plan_of(seed))


def check(outcome):
    seed = outcome.plan.seed
    assert not outcome.failure, f"trivet simulate --seed {seed}\n{outcome.details}"
    assert outcome.requests.total() > 0


@pytest.mark.long
@pytest.mark.parametrize("kind", KINDS)
def test_a_system_keeps_its_promises(kind):
    check(outcome_of(first_seed_of(kind)))


@pytest.mark.release
@pytest.mark.parametrize("seed", sorted(set(range(scaled(8))) - {first_seed_of(kind) for kind in KINDS}))
def test_more_systems_keep_their_promises(seed):
    check(run_plan(plan_of(seed)))


@pytest.mark.release
@pytest.mark.parametrize("flaw", [None, "waits for longer", "holds requests"])
def test_a_move_may_wait_for_a_lost_target_only_until_its_timeout_and_without_holding_requests(flaw):
    def lose_target(strike):
        (target, _), (source, _) = strike.system.shards
        (export,) = source.server.slot_exports
        if flaw == "waits for longer":
            source.server.config.repl_timeout = 60
        elif flaw == "holds requests":
            export._pause_limit_ms = 60_000
        target.lose_power()
        strike.scene.unhealed.append(target)
        return True

    step = "holds the requests on the slots" if flaw == "holds requests" else "begins to send the keys"
    faults = (Fault(slot_move, 0, time_ms=100), Fault(lose_target, 0, step=f"slot move: the source {step}"))
    shape = Deployment(shards=2, mode="sync", settings={"repl-timeout": 35})
    outcome = run_plan(SeedPlan(0, shape, ["log"], faults, latency_us=100, split_chance=0, duration_ms=500))
    assert outcome.failure == ("not healed: b1 still moves slots" if flaw else "")
    assert outcome.timeline[-1].time_ms > HEALED_LIMIT_MS


@pytest.mark.release
@pytest.mark.parametrize("can_claim", [True, False])
def test_a_second_node_in_one_directory_must_be_refused(can_claim):
    def start_second_node(strike):
        if not can_claim:
            strike.node.storage.claims.clear()
        return wrong_starts.second_node(strike)

    faults = (Fault(start_second_node, 0, time_ms=100),)
    outcome = run_plan(SeedPlan(0, Deployment(), ["log"], faults, latency_us=100, split_chance=0, duration_ms=500))
    assert outcome.faults.total() == 1
    assert outcome.failure == "" if can_claim else "a second node has started" in outcome.failure


def test_the_seeds_have_each_topology_in_each_mode():
    assert set(map(kind_of, range(1000))) == set(KINDS)


def test_two_thirds_of_the_seeds_run_the_default_and_the_others_each_other_policy():
    counts = Counter((plan.shape.mode, plan.shape.appendfsync) for plan in map(plan_of, range(1000)))
    assert 620 < counts["sync", "always"] < 710
    assert set(counts) == set(itertools.product(("sync", "async"), ("always", "everysec", "no"))) | {("async", "")}


def test_a_third_of_the_synchronous_seeds_have_nodes_as_voters():
    shapes = [plan.shape for plan in map(plan_of, range(1000)) if plan.shape.mode == "sync"]
    assert 0.3 < sum(not shape.sentinels for shape in shapes) / len(shapes) < 0.37


def test_seeds_draw_each_shipped_configuration():
    assert {plan_of(seed).shape.shipped for seed in range(2000)} == {None, *SHIPPED}


def test_synchronous_seeds_run_with_derived_and_with_chosen_limits():
    shapes = [plan.shape for plan in map(plan_of, range(300)) if plan.shape.mode == "sync" and plan.shape.sentinels]
    assert 0.3 < sum(shape.configuration.shape.derives_limits for shape in shapes) / len(shapes) < 0.7


@pytest.mark.long
def test_simulated_servers_run_with_the_settings_of_production():
    wanted = {
        b"shutdown-on-sigterm": b"failover",
        b"aof-history-seconds": b"3600",
        b"cluster-require-full-coverage": b"yes",
        b"cluster-secret-required": b"yes",
        b"cluster-node-timeout": b"5000",
        b"repl-timeout": b"60",
    }
    with System(0, Deployment(shards=1, shipped="trivet configure")) as system:
        system.form()
        assert dict(system.call(system.nodes[0], "CONFIG", "GET", name) for name in wanted) == wanted
        assert all(group.settings.replaces_lost_voters for group in system.sentinels[0].state.groups.values())
        system.operator.password = ""
        assert {system.call(server, "PING").code for server in system.servers} == {"NOAUTH"}


def test_plans_aim_at_every_named_step():
    assert {step for theme in (*THEMES, RECEIPTS) for step in theme.steps()} == set(declared_steps())


def check_equal_runs(seeds, python, build):
    """Run the seeds here, and in the opposite order with another Python, which has this `build` of Trivet."""
    program = (
        "from trivet_deploy.internal.selftest.seeds.plan import plan_of\n"
        "from trivet_deploy.internal.selftest.seeds.run import run_plan\n"
        "from trivet_wire.build import BUILD\n"
        "print(BUILD)\n"
        f"for seed in {seeds[::-1]}: print(run_plan(plan_of(seed)).digest())"
    )
    other = subprocess.check_output([python, "-c", program], env={**os.environ, "PYTHONHASHSEED": "1"}, text=True)
    other_build, *other_digests = other.splitlines()
    digests = {seed: outcome_of(seed).digest() for seed in seeds}
    assert other_build == build
    assert digests == dict(zip(seeds[::-1], other_digests, strict=True))
    assert len(set(digests.values())) == len(seeds)


@pytest.mark.release
def test_a_seed_gives_the_same_run_in_another_process():
    check_equal_runs([0, 1, 2], sys.executable, BUILD)


@pytest.mark.long
def test_a_seed_gives_the_same_run_interpreted_and_compiled():
    python = os.environ.get("TRIVET_INTERPRETED_PYTHON")
    if BUILD == "interpreted" or python is None:
        pytest.skip("needs the compiled build, and TRIVET_INTERPRETED_PYTHON as tests/run.py sets it")
    check_equal_runs([first_seed_of(kind) for kind in KINDS], python, "interpreted")


@pytest.mark.long
def test_the_command_counts_faults_steps_and_excuses():
    result = CliRunner().invoke(simulate, ["--seed", "0", "--seeds", "2", "--jobs", "2"])
    assert result.exit_code == 0, result.output
    outcomes = [outcome_of(seed) for seed in (0, 1)]
    rows = re.findall(r"^ +(\d+(?: +\d+)?)  (\S.*)$", result.output, re.MULTILINE)

    def total(field):
        return sum((getattr(each, field) for each in outcomes), Counter())

    faults, declined = total("faults"), total("declined")
    expected = {kind: [faults[kind], declined[kind]] for kind in faults + declined}
    expected |= {step: [total("steps")[step]] for step in declared_steps()}
    expected |= {str(reason): [total("excused")[reason]] for reason in Reason}
    expected |= {ending: [total("resumed")[ending]] for ending in (RECOVERED, NOT_RUN)}
    assert {name: list(map(int, numbers.split())) for numbers, name in rows} == expected
    assert "2 seeds, 0 failed" in result.output


@pytest.mark.release
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_no_worker_outlives_the_command(number):
    # A shell starts its background jobs with SIGINT ignored, and children inherit that.
    program = (
        "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)\n"
        "from trivet_deploy.cli.simulate import simulate; simulate()"
    )
    command = [sys.executable, "-c", program, "--seed", "0", "--jobs", "2", "--seconds", "500", "--keep-going"]
    with psutil.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as parent:
        try:
            # A worker has a second thread as soon as it has started.
            wait_until(lambda: sum(each.num_threads() > 1 for each in parent.children()) == 2, 120, "the workers run")
            children = parent.children()
        finally:
            parent.send_signal(number)
    wait_until(lambda: all(map(has_ended, children)), 60, "the workers have ended")


def has_ended(process):
    try:
        return process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True
