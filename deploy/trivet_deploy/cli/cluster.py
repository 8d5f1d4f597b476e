"""The group `trivet cluster`, and the command line of `rebalance`."""

from typing import Any, Final

import click

from trivet_deploy.admin.cluster import operation
from trivet_deploy.admin.cluster.plan import THRESHOLD
from trivet_deploy.cli.call import call
from trivet_deploy.cli.check import check
from trivet_deploy.cli.cluster_nodes import add_node, give_up_shard, remove_node, replace_node
from trivet_deploy.cli.cluster_operation import common_options, execute, options_of
from trivet_deploy.cli.connecting import address_of
from trivet_deploy.cli.replication_mode import replication

_PERCENT: Final = 100


@click.group("cluster", commands=[add_node, call, check, give_up_shard, remove_node, replace_node, replication])
def cluster() -> None:
    """Check a running cluster, send its nodes a command, move slots, and add, replace and remove nodes.

    Clients can use all keys meanwhile. If a change of slots or nodes is interrupted, run it again: it continues.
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
    execute(operation.rebalance(address_of(server), options.metric, weights, threshold / _PERCENT), options)
