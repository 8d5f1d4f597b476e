"""Without a rule of receipts (docs/specification/receipts.md), an ordinary seed with sessions fails.

The unit tests of receipts have the other rules.
"""

import itertools

import pytest

from tests.simulation.mends import Mend, returning
from trivet_deploy.internal.selftest.seeds.plan import plan_without_work
from trivet_deploy.internal.selftest.seeds.run import run_plan
from trivet_node.receipts.sessions import Session
from trivet_node.server.execution import receipts

pytestmark = [pytest.mark.interpreted, pytest.mark.long]

TRIES = 100
UNKNOWN = "unknown outcome"
HAS_RUN = "refused write has run"


def apply_only_openings(server, encoded, apply=receipts.apply_record):
    if not receipts.decode(encoded).count:
        apply(server, encoded)


def only_the_last(session, received, receipts_after=Session.receipts_after):
    return receipts_after(session, received)[-1:]


# For each rule: a seed that has failed without it, where the search begins, and how to omit the rule.
RULES = {
    "X2 in the stream": (62, Mend(receipts, "apply_record", apply_only_openings, HAS_RUN)),
    "X2 in snapshots": (110, Mend(receipts, "load", lambda server, _: server.sessions.clear(), UNKNOWN)),
    "X3": (6, Mend(receipts, "_shard_prefix", returning(b""), UNKNOWN, ("shards",))),
    "X5": (10, Mend(Session, "receipts_after", only_the_last, UNKNOWN)),
}


@pytest.mark.release(but_first=1)
@pytest.mark.parametrize("rule", RULES)
def test_a_seed_fails_without_the_rule_and_passes_with_it(monkeypatch, rule):
    first, omission = RULES[rule]
    plans = (
        plan for plan in map(plan_without_work, itertools.count(first)) if plan.has_sessions and omission.concerns(plan)
    )
    with monkeypatch.context() as patch:
        omission.take_out(patch)
        outcomes = map(run_plan, itertools.islice(plans, TRIES))
        failed = next((each for each in outcomes if each.failure.startswith(omission.damage)), None)
    assert failed, f"{TRIES} seeds pass without {rule}"
    assert run_plan(failed.plan).failure == ""
