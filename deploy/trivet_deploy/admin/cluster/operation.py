"""A command of `trivet cluster` as a value: its plan, and how to carry that out. Also `rebalance`, the simplest one."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final

import attrs

from trivet_deploy.admin.cluster.costs import SLOTS, measure
from trivet_deploy.admin.cluster.display import Proposal
from trivet_deploy.admin.cluster.plan import THRESHOLD, Move, plan_rebalancing
from trivet_deploy.admin.cluster.rebalancing import Progress, carry_out, finish_in_view, shard_of, unfinished_moves
from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem, ClusterView
from trivet_wire.addresses import Address

# How long to wait for a cluster that is changing, before there is a plan.
PLAN_TIMEOUT_S: Final = 10.0


@attrs.frozen
class Metric:
    """What the primaries get equal shares of: one of costs.METRICS. The load is measured for `seconds`."""

    by: str = SLOTS
    seconds: float = 0


@attrs.frozen
class Operation:
    """A command: `propose` makes its plan without changes, `run` carries it out."""

    entry: Address
    propose: Callable[[ClusterConnections], Awaitable[Proposal]]
    run: Callable[[ClusterConnections, Sequence[int], Progress], Awaitable[None]]


def rebalance(entry: Address, metric: Metric, weights: Sequence[str] = (), threshold: float = THRESHOLD) -> Operation:
    """Give all primaries their shares. `weights` are texts `NODE=W`, and `threshold` is a fraction of a share."""
    given: dict[str, float] = {}
    new_shards: list[list[str]] = []

    def plan(view: ClusterView, costs: Sequence[int]) -> list[Move]:
        return plan_rebalancing(view.owners, costs, weights_of(view, given), threshold=threshold)

    async def propose(cluster: ClusterConnections) -> Proposal:
        view = await cluster.settled_view(PLAN_TIMEOUT_S)
        given.update(_parse_weights(view, weights))
        proposal = await propose_moves(cluster, metric, view, plan)
        new_shards.extend(shard_of(view, move.target) for move in proposal.moves if move.target not in view.owners)
        return proposal

    async def run(cluster: ClusterConnections, costs: Sequence[int], progress: Progress) -> None:
        await carry_out(cluster, lambda view: plan(view, costs), progress, new_shards)

    return Operation(entry, propose, run)


async def propose_moves(
    cluster: ClusterConnections,
    metric: Metric,
    view: ClusterView,
    plan: Callable[[ClusterView, Sequence[int]], list[Move]],
) -> Proposal:
    """Measure the slots, and plan for the owners after the moves that have begun already."""
    unfinished = await unfinished_moves(cluster, view)
    costs = await measure(cluster, view, metric.by, metric.seconds)
    finish_in_view(view, unfinished)
    return Proposal(view, metric.by, costs, plan(view, costs), unfinished)


def weights_of(view: ClusterView, given: Mapping[str, float]) -> dict[str, float]:
    """Return the weights of all primaries: 1, except the given ones. Raises ClusterProblem."""
    weights = {node.id: given.get(node.id, 1.0) for node in view.primaries}
    if not any(weights.values()):
        raise ClusterProblem("no other primary can take the slots")
    return weights


def _parse_weights(view: ClusterView, texts: Sequence[str]) -> dict[str, float]:
    """Return the weights in the texts `NODE=W`, for each node of the named shards. Raises ClusterProblem.

    Replicas have the weight too, in case of a failover. Call this once, before slots move: a primary that loses its
    last slot joins another shard, which must not get its weight.
    """
    weights: dict[str, float] = {}
    for text in texts:
        name, _, number = text.rpartition("=")
        try:
            weight = float(number)
        except ValueError:
            weight = -1
        if not 0 <= weight < float("inf"):
            raise ClusterProblem(f"{text!r} is not NODE=W, with a number W from 0")
        node = view.find(name)
        shard = shard_of(view, node.id)
        if node.is_replica and weight == 0:
            raise ClusterProblem(f"{name} is a replica and has no slots. Its primary is {view.name(shard[0])}")
        weights |= dict.fromkeys(shard, weight)
    return weights
