"""Without a rule of receipts (docs/specification/receipts.md), an ordinary seed with sessions fails.

The unit tests of receipts have the other rules.
"""

import pytest

from tests.simulation.mends import Mend, returning
from tests.simulation.operating import KEY, pipeline
from trivet_deploy.internal.selftest.seeds.run import run_plan
from trivet_deploy.internal.selftest.system import Deployment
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
    "X2 in the stream": Mend(
        receipts, "apply_record", apply_only_openings, HAS_RUN, ("sessions", "plain", "one primary")
    ),
    "X3": Mend(receipts, "_shard_prefix", returning(b""), UNKNOWN, ("sessions", "shards")),
    "X5": Mend(Session, "receipts_after", only_the_last, UNKNOWN, ("sessions",)),
}


@pytest.mark.parametrize("rule", RULES)
def test_a_seed_fails_without_the_rule_and_passes_with_it(rule):
    assert run_plan(RULES[rule].first_failure().plan).failure == ""


@pytest.mark.parametrize("is_omitted", [False, True])
def test_a_replica_gets_the_receipts_with_its_snapshot(simulate, monkeypatch, is_omitted):
    """This is the other half of X2. Too few seeds resume a session on a node that has it from a snapshot."""
    if is_omitted:
        monkeypatch.setattr(receipts, "load", lambda server, _: server.sessions.clear())
    system = simulate(Deployment())
    primary, replica = system.nodes
    session, _ = pipeline(system, primary, ("RECEIPTS", "OPEN"), ("INCR", KEY))
    replica.kill()
    replica.storage.wipe()
    replica.start()
    system.wait_until_whole()
    primary.kill()
    system.wait_until_whole(without=frozenset([primary]))
    reply = system.call(replica, "RECEIPTS", "RESUME", session, 0, 1)
    assert reply.code == "NOSESSION" if is_omitted else reply == [1, [b":1\r\n"]]
