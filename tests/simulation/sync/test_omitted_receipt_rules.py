"""Without a rule of receipts (docs/specification/receipts.md), an ordinary seed with sessions fails.

The unit tests of receipts have the other rules.
"""

import pytest

from tests.simulation.mends import Mend, returning
from trivet_deploy.internal.selftest.seeds.run import run_plan
from trivet_node.receipts.sessions import Session
from trivet_node.server.execution import receipts

pytestmark = [pytest.mark.interpreted, pytest.mark.long]

UNKNOWN = "unknown outcome"
HAS_RUN = "refused write has run"


def apply_only_openings(server, encoded, apply=receipts.apply_record):
    if not receipts.decode(encoded).count:
        apply(server, encoded)


def only_the_last(session, received, receipts_after=Session.receipts_after):
    return receipts_after(session, received)[-1:]


RULES = {
    "X2 in the stream": Mend(receipts, "apply_record", apply_only_openings, HAS_RUN, ("sessions",)),
    "X2 in snapshots": Mend(
        receipts,
        "load",
        lambda server, _: server.sessions.clear(),
        UNKNOWN,
        ("sessions", "plain", "empty replica", "outage"),
    ),
    "X3": Mend(receipts, "_shard_prefix", returning(b""), UNKNOWN, ("sessions", "shards")),
    "X5": Mend(Session, "receipts_after", only_the_last, UNKNOWN, ("sessions",)),
}


@pytest.mark.release(but_first=1)
@pytest.mark.parametrize("rule", RULES)
def test_a_seed_fails_without_the_rule_and_passes_with_it(rule):
    assert run_plan(RULES[rule].first_failure().plan).failure == ""
