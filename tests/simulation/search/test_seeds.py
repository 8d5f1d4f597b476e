"""After any commands, restarts, failovers and slot moves, a search equals a plain scan of the keys (seeded.py)."""

import pytest

from tests.simulation.search.library import Library
from tests.simulation.search.seeded import SHAPES, Run, run_seed
from tests.support.amount import scaled
from trivet_node.server.search.cluster import answers, plans

pytestmark = pytest.mark.long


@pytest.mark.parametrize("seed", range(scaled(2)))
def test_a_search_equals_a_plain_scan(seed):
    counts = run_seed(seed)
    assert counts["answered"] > 10


@pytest.fixture
def run(simulate):
    """A cluster with the indexes and documents of a seed."""
    run = Run(simulate(SHAPES[0]))
    run.begin()
    return run


def search_all(run):
    run.system.operator.complete(run.check_search(run.system.nodes[0], "h", "*"))


def test_a_target_that_hides_no_keys_is_found(run, monkeypatch):
    library = Library(run.system)
    source, target, _ = library.primaries
    library.open_slot(source, target)
    library.migrate(source, target, "h:{b}0", "COPY")
    search_all(run)
    monkeypatch.setattr(answers, "_keys_of_source", lambda *_: [])
    with pytest.raises(AssertionError, match="counts a document twice"):
        search_all(run)


def test_a_coordinator_that_skips_a_missing_shard_is_found(run, monkeypatch):
    ask_owners = plans._ask_owners

    def give_up_on_the_rest(state, shard_request, responses):
        obstacle = yield from ask_owners(state, shard_request, responses)
        if responses.answers:
            responses.wanted = 0
        return obstacle

    search_all(run)
    run.system.shards[2][0].kill()
    run.world.run(100)
    monkeypatch.setattr(plans, "_ask_owners", give_up_on_the_rest)
    with pytest.raises(AssertionError, match="is wrong about"):
        search_all(run)
