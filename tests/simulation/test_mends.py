"""Without the mend of an earlier fault, ordinary seeds fail. No scenario is written for that."""

import attrs
import pytest
from click.testing import CliRunner

from tests.simulation.mends import MENDS
from trivet_deploy.cli.simulate import simulate
from trivet_deploy.internal.selftest.seeds.run import run_plan

pytestmark = [pytest.mark.interpreted, pytest.mark.long]

EMPTY_PRIMARY = MENDS["an empty primary without a cluster"]
# A search can take minutes, so it starts at a seed that has failed before. If that one passes now, the search goes on.
KNOWN_SEEDS = {
    "active too early": 103883,
    "CLIENT REPLY OFF": 701,
    "readers on a former primary": 3308,
    "expired data": 145,
    "a torn script": 245,
    "WATCH on a moved slot": 317,
    "consumer groups": 11,
    "the stream before replies": 9,
    "a replica of another shard": 14301,
    "a replica in its first copy": 3408,
    "a replica that has restarted": 1290,
    "a blocked bus port": 2946,
    "an empty primary in a cluster": 624,
    "an empty primary without a cluster": 423,
    "a slow copy after a restart": 4002,
    "SENTINEL FAILOVER during FAILOVER": 18759,
    "a full disk without sentinels": 1362,
    "a move to a distant shard": 4650,
    "a replica that has missed the successor": 960,
}


@pytest.mark.parametrize("name", MENDS)
def test_a_seed_fails_without_the_mend_and_passes_with_it(name):
    plan = MENDS[name].first_failure(KNOWN_SEEDS[name]).plan
    assert run_plan(plan).failure == ""


@pytest.mark.release
def test_a_failure_is_reported_with_its_seed_its_fewest_faults_and_a_timeline(monkeypatch):
    # The failure does not need the step of a clock.
    mend = attrs.evolve(EMPTY_PRIMARY, needs=(*EMPTY_PRIMARY.needs, "clock step"))
    plan = mend.first_failure().plan
    mend.take_out(monkeypatch)
    result = CliRunner().invoke(simulate, ["--seed", str(plan.seed)])
    assert result.exit_code == 1
    assert f"Seed {plan.seed} fails ({plan.shape}): needless loss" in result.output
    heading, *needed = result.output.partition(f"Seed {plan.seed} needs ")[2].partition("Timeline")[0].splitlines()
    assert heading == f"{len(needed)} of its {len(plan.faults)} faults"
    assert {line.strip() for line in needed} < set(map(str, plan.faults))
    fewest = tuple(fault for fault in plan.faults if str(fault) in map(str.strip, needed))
    assert run_plan(attrs.evolve(plan, faults=fewest)).failure.startswith("needless loss")
    assert "FAILURE      needless loss" in result.output
    assert result.output.endswith(f"To see it again: trivet simulate --seed {plan.seed} --timeline\n")


def test_a_search_that_goes_on_names_a_failed_seed_before_it_starts_the_next(monkeypatch):
    def run_until_killed(plan):
        if plan.seed > failure.plan.seed:
            raise SystemExit(9)
        return failure

    failure = EMPTY_PRIMARY.first_failure()
    monkeypatch.setattr("trivet_deploy.cli.simulate.run_plan", run_until_killed)
    options = ["--seed", str(failure.plan.seed), "--seeds", "2", "--jobs", "1", "--keep-going"]
    result = CliRunner().invoke(simulate, options)
    assert (result.exit_code, result.output) == (9, f"Seed {failure.plan.seed} has failed. The search goes on.\n")
