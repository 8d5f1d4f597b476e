"""The client keeps its promises when its features meet. `--trivet-seeds 2000` runs more seeds."""

import pytest

from tests.simulation.client.combinations.activities import findings_of
from tests.simulation.client.combinations.plan import draw_plan
from tests.support.amount import scaled

FIRST_SEEDS = scaled(12)


def check(seed):
    plan = draw_plan(seed)
    findings = findings_of(plan, seed)
    assert not findings, "\n".join([*(f"{finding}, {details}" for finding, details in findings.items()), str(plan)])


@pytest.mark.long
@pytest.mark.trivet_seeds(FIRST_SEEDS)
def test_seeds(trivet_seed):
    check(trivet_seed)


@pytest.mark.release
@pytest.mark.trivet_seeds(scaled(40))
def test_further_seeds(trivet_seed):
    check(FIRST_SEEDS + trivet_seed)
