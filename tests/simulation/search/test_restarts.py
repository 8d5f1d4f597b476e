"""Searches succeed again after a whole shard has restarted, and has built its index anew."""

import itertools

import pytest

from tests.simulation.failover_rules import voting_cluster
from tests.simulation.operating import pipeline
from tests.simulation.search.library import Library
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long

# Many times more than a query indexes before it lets its client wait.
DOCUMENTS = 3000
COUNT = "FT.SEARCH books @shelf:{old} LIMIT 0 0"


@pytest.mark.parametrize(
    "shape", [voting_cluster(3, 1, "always"), Deployment(shards=2, appendfsync="always")], ids=["votes", "synchronous"]
)
def test_searches_succeed_after_both_nodes_of_a_shard_are_killed_under_load(simulate, shape):
    library = Library(simulate(shape)).filled()
    system, shard, coordinator = library.system, library.system.shards[0], library.primaries[1]
    pipeline(system, shard[0], *(["HSET", f"book:{{b}}old{number}", "shelf", "old"] for number in range(DOCUMENTS)))
    assert library.call(coordinator, COUNT) == [DOCUMENTS]

    async def keep_writing(node):
        for number in itertools.count():
            await system.operator.call(node, "HSET", f"book:{{b}}new{number}", "shelf", "new")
            await system.operator.sleep(20)

    for node in shard:
        system.operator.begin(keep_writing(node))
    library.world.run(100)
    for node in shard:
        node.kill()
    library.world.run(500)
    system.heal()
    searches = []
    while not any(search.value == [DOCUMENTS] for search in searches if search.is_done):
        assert len(searches) < 200, searches[0].value
        searches.append(library.ask(coordinator, COUNT))
        library.world.run(100)
    system.wait_until_whole()
    system.expect(lambda: all(search.is_done for search in searches), "the replies")
    for search in searches:
        assert search.value == [DOCUMENTS] or str(search.value).startswith("CLUSTERDOWN Search needs all shards")
    assert [library.call(node, COUNT) for node in system.nodes] == [[DOCUMENTS]] * len(system.nodes)
