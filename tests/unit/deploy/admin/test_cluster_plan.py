"""The plans of `trivet cluster`: all nodes get their shares, by few moves."""

import random
from collections import Counter
from collections.abc import Sequence

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.amount import scaled
from trivet_deploy.admin.cluster.plan import THRESHOLD, Move, plan_drain, plan_rebalancing
from trivet_deploy.model.cluster_nodes import ranges_of
from trivet_wire.slots import SLOT_COUNT

EQUAL = [1] * SLOT_COUNT


def owners_of(*counts: int) -> list[str]:
    """Return the owners if the nodes a, b, c ... have this number of slots each, and the last one the rest."""
    owners = [chr(ord("a") + index) for index, count in enumerate(counts) for _ in range(count)]
    return owners + [chr(ord("a") + len(counts))] * (SLOT_COUNT - len(owners))


def apply(owners: Sequence[str], moves: Sequence[Move]) -> list[str]:
    result = list(owners)
    for move in moves:
        for slot in move.slots:
            assert result[slot] == move.source != move.target
            result[slot] = move.target
    return result


@st.composite
def clusters(draw: st.DrawFn) -> tuple[list[str], dict[str, float]]:
    """Return the owners of all slots, in some ranges, and the weights of the nodes. At least one weight is not 0."""
    nodes = "abcdefgh"[: draw(st.integers(2, 8))]
    bounds = sorted(draw(st.lists(st.integers(0, SLOT_COUNT), max_size=20)))
    owners: list[str] = []
    for bound in [*bounds, SLOT_COUNT]:
        owners += [draw(st.sampled_from(nodes))] * (bound - len(owners))
    weights = {node: float(draw(st.sampled_from([0, 1, 1, 1, 2, 5]))) for node in nodes}
    weights["a"] = weights["a"] or 1.0
    return owners, weights


@st.composite
def slot_costs(draw: st.DrawFn) -> list[int]:
    """Return costs that are equal, or random with some empty and some expensive slots."""
    if draw(st.booleans()):
        return EQUAL
    rng = random.Random(draw(st.integers(0, 1_000_000)))
    typical = draw(st.integers(0, 100))
    costs = [rng.randint(0, typical) for _ in range(SLOT_COUNT)]
    for slot in draw(st.lists(st.integers(0, SLOT_COUNT - 1), max_size=5)):
        costs[slot] = rng.randint(0, 1_000_000)
    return costs


def distance(owners: Sequence[str], costs: Sequence[int], weights: dict[str, float]) -> float:
    """Return how much cost is on the wrong nodes, twice."""
    costs = costs if any(costs) else EQUAL
    has: Counter[str] = Counter()
    for owner, cost in zip(owners, costs, strict=True):
        has[owner] += cost
    total = sum(weights.values())
    return sum(abs(has[node] - sum(costs) * weight / total) for node, weight in weights.items())


@pytest.mark.long
@settings(max_examples=scaled(7), deadline=None)
@given(clusters(), slot_costs())
def test_a_plan_improves_the_shares_and_is_complete(
    cluster: tuple[list[str], dict[str, float]], costs: list[int]
) -> None:
    owners, weights = cluster
    after = apply(owners, plan_rebalancing(owners, costs, weights))
    assert all(weights[owner] for owner in after)
    assert distance(after, costs, weights) <= distance(owners, costs, weights) + 1e-6 * sum(costs)
    assert plan_rebalancing(after, costs, weights) == []


@settings(max_examples=scaled(7), deadline=None)
@given(clusters())
def test_equal_slots_are_balanced_by_few_moves(cluster: tuple[list[str], dict[str, float]]) -> None:
    owners, weights = cluster
    moves = plan_rebalancing(owners, EQUAL, weights)
    counts = Counter(apply(owners, moves))
    for node, weight in weights.items():
        share = SLOT_COUNT * weight / sum(weights.values())
        assert abs(counts[node] - share) <= max(share * THRESHOLD, 1)
    if all(weights.values()):
        assert len(moves) < len(weights)


def test_nothing_moves_below_the_threshold() -> None:
    owners = owners_of(8192 - 100)
    weights = {"a": 1.0, "b": 1.0}
    assert plan_rebalancing(owners, EQUAL, weights) == []
    assert plan_rebalancing(owners, EQUAL, weights, threshold=0.01) == [Move("b", "a", tuple(range(8092, 8192)))]


def test_a_new_node_gets_one_range_from_each_other() -> None:
    moves = plan_rebalancing(owners_of(5461, 5461), EQUAL, dict.fromkeys("abcd", 1.0), "d")
    assert [(move.source, move.target, len(move.slots), len(ranges_of(move.slots))) for move in moves] == [
        ("a", "d", 1365, 1),
        ("b", "d", 1365, 1),
        ("c", "d", 1366, 1),
    ]


def test_other_nodes_keep_their_slots_when_one_is_added_or_removed() -> None:
    owners = owners_of(1000, 7000, 8000)
    added = plan_rebalancing(owners, EQUAL, dict.fromkeys("abcde", 1.0), "e")
    assert {move.target for move in added} == {"e"}
    removed = plan_drain(owners, EQUAL, {"a": 1, "b": 0, "c": 1, "d": 1})
    assert {move.source for move in removed} == {"b"}
    assert sum(len(move.slots) for move in removed) == 7000


def test_a_hot_slot_stays_and_others_leave_its_node() -> None:
    costs = [10] * SLOT_COUNT
    costs[5] = 1_000_000
    after = apply(owners := owners_of(8192), plan_rebalancing(owners, costs, {"a": 1, "b": 1}))
    assert [slot for slot, owner in enumerate(after) if owner == "a"] == [5]


@pytest.mark.parametrize(
    ("slots", "ranges"), [([], []), ([3], [(3, 3)]), ([1, 2, 3, 7, 9, 10], [(1, 3), (7, 7), (9, 10)])]
)
def test_ranges(slots: list[int], ranges: list[tuple[int, int]]) -> None:
    assert ranges_of(slots) == ranges
