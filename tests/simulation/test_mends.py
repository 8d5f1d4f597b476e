"""Without the mend of an earlier fault, ordinary seeds fail. No scenario is written for that."""

import itertools

import attrs
import pytest
from click.testing import CliRunner

from tests.simulation.mends import MENDS
from trivet_deploy.cli.simulate import simulate
from trivet_deploy.internal.selftest.seeds.plan import plan_without_sessions
from trivet_deploy.internal.selftest.seeds.run import run_plan

pytestmark = [pytest.mark.interpreted, pytest.mark.long]

# Any change of the protocols can change what a seed does. Then the search goes on from there, and takes longer.
FOUND_AT = {
    "the claim of a dead target": 2965,
    "a slot without an owner": 2012,
    "a late RESTORE": 14_297,
    "CLIENT REPLY OFF": 188,
    "active too early": 125_107,
    "readers on a former primary": 110,
    "expired data": 76,
    "a torn script": 202,
    "WATCH on a moved slot": 59,
    "a replica of another shard": 144,
    "a replica in its first copy": 63,
    "a replica that has restarted": 660,
    "a blocked bus port": 54,
    "an empty primary in a cluster": 360,
    "an empty primary without a cluster": 27,
    "SENTINEL FAILOVER during FAILOVER": 939,
    "a full disk without sentinels": 2502,
    "a move to a distant shard": 864,
    "a slot that a replaced primary has left": 41_099_627,
    "a replica that has missed the successor": 555,
}
TRIES = 250


def first_failure(monkeypatch, name):
    mend = MENDS[name]
    plans = filter(mend.concerns, map(plan_without_sessions, itertools.count(FOUND_AT.get(name, 0))))
    with monkeypatch.context() as patch:
        mend.take_out(patch)
        for outcome in map(run_plan, itertools.islice(plans, TRIES)):
            if outcome.failure.startswith(mend.damage):
                return outcome
    pytest.fail(f"{TRIES} seeds pass without the mend")


@pytest.mark.nightly(but_every=7)
@pytest.mark.release
@pytest.mark.parametrize("name", MENDS)
def test_a_seed_fails_without_the_mend_and_passes_with_it(monkeypatch, name):
    plan = first_failure(monkeypatch, name).plan
    assert run_plan(plan).failure == ""


@pytest.mark.release
def test_a_failure_is_reported_with_its_seed_its_fewest_faults_and_a_timeline(monkeypatch):
    name = "readers on a former primary"
    plan = first_failure(monkeypatch, name).plan
    MENDS[name].take_out(monkeypatch)
    monkeypatch.setattr("trivet_deploy.cli.simulate.plan_of", plan_without_sessions)
    result = CliRunner().invoke(simulate, ["--seed", str(plan.seed)])
    assert result.exit_code == 1
    assert f"Seed {plan.seed} fails ({plan.shape}): reader on a replica" in result.output
    heading, *needed = result.output.partition(f"Seed {plan.seed} needs ")[2].partition("Timeline")[0].splitlines()
    assert heading == f"{len(needed)} of its {len(plan.faults)} faults"
    assert {line.strip() for line in needed} < set(map(str, plan.faults))
    fewest = tuple(fault for fault in plan.faults if str(fault) in map(str.strip, needed))
    assert run_plan(attrs.evolve(plan, faults=fewest)).failure.startswith("reader on a replica")
    assert "FAILURE      reader on a replica" in result.output
    assert result.output.endswith(f"To see it again: trivet simulate --seed {plan.seed} --timeline\n")


def test_a_search_that_goes_on_names_a_failed_seed_before_it_starts_the_next(monkeypatch):
    def run_until_killed(plan):
        if plan.seed > failure.plan.seed:
            raise SystemExit(9)
        return failure

    failure = first_failure(monkeypatch, "readers on a former primary")
    monkeypatch.setattr("trivet_deploy.cli.simulate.run_plan", run_until_killed)
    options = ["--seed", str(failure.plan.seed), "--seeds", "2", "--jobs", "1", "--keep-going"]
    result = CliRunner().invoke(simulate, options)
    assert (result.exit_code, result.output) == (9, f"Seed {failure.plan.seed} has failed. The search goes on.\n")
