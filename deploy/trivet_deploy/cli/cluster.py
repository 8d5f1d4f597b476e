"""The group `trivet cluster`, and the command line of `rebalance`."""

from collections.abc import Sequence
from typing import Any, Final

import click

from trivet_deploy.admin.cluster.display import ProgressDisplay, Proposal
from trivet_deploy.admin.cluster.plan import THRESHOLD, Move, plan_rebalancing
from trivet_deploy.admin.cluster.rebalancing import carry_out, shard_of
from trivet_deploy.admin.cluster.view import Cluster, ClusterProblem, ClusterView
from trivet_deploy.cli.check import check
from trivet_deploy.cli.cluster_nodes import add_node, remove_node, replace_node
from trivet_deploy.cli.cluster_operation import (
    PLAN_TIMEOUT_S,
    Operation,
    common_options,
    execute,
    options_of,
    propose_moves,
    weights_of,
)
from trivet_deploy.cli.connecting import address_of
from trivet_deploy.cli.replication_mode import replication

_PERCENT: Final = 100


@click.group("cluster", commands=[add_node, check, remove_node, replace_node, replication])
def cluster() -> None:
    """Check a running cluster, move slots between its nodes, and add, replace and remove nodes.

    Clients can use all keys meanwhile. If a command is interrupted, run it again: it continues.
    """


@cluster.command("rebalance")
@click.argument("server", metavar="HOST:PORT")
@click.option(
    "--weight",
    "weights",
    multiple=True,
    metavar="NODE=W",
    help="Give a node W times the share of others. NODE is its address or ID. 0 takes all its slots away.",
)
@click.option(
    "--threshold",
    default=_PERCENT * THRESHOLD,
    show_default=True,
    type=click.FloatRange(0),
    help="Move nothing if all nodes are within this percentage of their shares.",
)
@common_options
def rebalance(*, server: str, weights: tuple[str, ...], threshold: float, **common: Any) -> None:
    """Move slots so that all primaries have their share."""
    options = options_of(**common)
    given: dict[str, float] = {}
    new_shards: list[list[str]] = []

    def plan(view: ClusterView, costs: Sequence[int]) -> list[Move]:
        return plan_rebalancing(view.owners, costs, weights_of(view, given), threshold=threshold / _PERCENT)

    async def propose(cluster: Cluster) -> Proposal:
        view = await cluster.settled_view(PLAN_TIMEOUT_S)
        given.update(_parse_weights(view, weights))
        proposal = await propose_moves(cluster, options, view, plan)
        new_shards.extend(shard_of(view, move.target) for move in proposal.moves if move.target not in view.owners)
        return proposal

    async def run(cluster: Cluster, costs: Sequence[int], progress: ProgressDisplay) -> None:
        await carry_out(cluster, lambda view: plan(view, costs), progress, new_shards)

    execute(Operation(address_of(server), propose, run), options)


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
