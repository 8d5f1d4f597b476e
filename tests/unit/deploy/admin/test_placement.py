"""The choice of shards and roles. The name of a node begins with its host."""

from itertools import permutations

import pytest

from trivet_deploy.admin.cluster import placement
from trivet_wire.places import Place


def places_of(*nodes: str, **zones: str) -> dict[str, Place]:
    return {node: Place(node[0], zones.get(node[0], "")) for node in nodes}


SIX = ("a1", "a2", "b1", "b2", "c1", "c2")


UNEVEN = ("a1", "a2", "a3", "b1", "b2", "c1")


@pytest.mark.release
@pytest.mark.parametrize("nodes", [SIX, UNEVEN])
def test_each_order_of_six_nodes_on_three_hosts_ends_apart(nodes: tuple[str, ...]) -> None:
    for order in permutations(nodes):
        shards = placement.arranged([order[index::3] for index in range(3)], places_of(*nodes), keeps_primaries=False)
        assert sorted(node for shard in shards for node in shard) == list(nodes)
        assert all(primary[0] != replica[0] for primary, replica in shards), order
        assert sorted(primary[0] for primary, _ in shards) == ["a", "b", "c"], order


@pytest.mark.long
@pytest.mark.parametrize("nodes", [SIX, UNEVEN])
def test_the_steps_for_a_running_cluster_end_apart(nodes: tuple[str, ...]) -> None:
    places = places_of(*nodes)
    for order in permutations(nodes):
        shards = [order[index::3] for index in range(3)]
        while pair := placement.replicas_to_exchange(shards, places) or placement.failover_to_make(
            shards, places, nodes
        ):
            shards = placement.exchanged(shards, *pair)
        assert all(primary[0] != replica[0] for primary, replica in shards), order
        assert sorted(primary[0] for primary, _ in shards) == ["a", "b", "c"], order


def test_zones_count_after_hosts() -> None:
    places = places_of("a1", "b1", "c1", "d1", a="west", b="west", c="east", d="east")
    shards = placement.arranged([["a1", "b1"], ["c1", "d1"]], places, keeps_primaries=True)
    assert shards == [["a1", "d1"], ["c1", "b1"]]


@pytest.mark.parametrize("places", [{}, dict.fromkeys(SIX, Place("one"))], ids=["unknown", "one host"])
def test_nothing_changes_without_a_gain(places: dict[str, Place]) -> None:
    shards = [SIX[index::3] for index in range(3)]
    assert placement.arranged(shards, places, keeps_primaries=False) == shards
    assert placement.shared_place(SIX[:2], places) == ""


def test_a_new_replica_goes_where_copies_are_few_and_far() -> None:
    places = places_of(*SIX)
    assert placement.primary_for([["a1"], ["b1"]], places, "a2") == "b1"
    assert placement.primary_for([["a1"], ["b1", "c1"]], places, "a2") == "a1"


def test_a_primary_without_replicas_gets_a_spare_one() -> None:
    places = places_of(*SIX)
    assert placement.replica_to_move([["a1"], ["b1", "a2", "c1"]], places) == ("c1", "a1")
    assert placement.replica_to_move([["a1"], ["b1", "c1"]], places) is None


def test_a_replica_that_may_not_take_over_is_left_alone() -> None:
    shards = [["a1", "b1"], ["a2", "c1"]]
    assert placement.failover_to_make(shards, places_of(*SIX), ["c1"]) == ("a2", "c1")
    assert placement.failover_to_make(shards, places_of(*SIX), []) is None
