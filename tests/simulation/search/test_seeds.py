"""After any commands, restarts, failovers and slot moves, a search equals a plain scan of the keys (seeded.py)."""

import pytest

from tests.simulation.search.seeded import run_seed
from trivet_node.server.search.cluster import answers, plans

pytestmark = pytest.mark.long


@pytest.mark.nightly(but_every=9)
@pytest.mark.release(but_first=1)
@pytest.mark.parametrize("seed", range(40))
def test_a_search_equals_a_plain_scan(seed):
    counts = run_seed(seed)
    assert counts["answered"] > 10


def test_a_target_that_hides_no_keys_is_found(monkeypatch):
    monkeypatch.setattr(answers, "_keys_of_source", lambda *_: [])
    with pytest.raises(AssertionError, match="counts a document twice"):
        # Not every seed has a search in the right moment, and a change of the protocols changes which ones do.
        for seed in range(10):
            run_seed(seed, faults=["none"], moves=["by_keys"])


@pytest.mark.release
def test_a_coordinator_that_skips_a_missing_shard_is_found(monkeypatch):
    ask_owners = plans._ask_owners

    def give_up_on_the_rest(state, shard_request, responses):
        obstacle = yield from ask_owners(state, shard_request, responses)
        if responses.answers:
            responses.wanted = 0
        return obstacle

    monkeypatch.setattr(plans, "_ask_owners", give_up_on_the_rest)
    with pytest.raises(AssertionError, match="is wrong about"):
        run_seed(1, faults=["failover"], moves=["none"])
