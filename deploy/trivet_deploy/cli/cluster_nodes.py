"""The command lines of `trivet cluster add-node`, `replace-node`, `remove-node` and `give-up-shard`."""

from collections.abc import Sequence
from typing import Any

import click

from trivet_client import Options
from trivet_deploy.admin.cluster import lost_shard, node_operations
from trivet_deploy.admin.monitoring.servers import find_servers
from trivet_deploy.cli.cluster_operation import common_options, execute, options_of, plan_options
from trivet_deploy.cli.connecting import address_of
from trivet_deploy.cli.monitor_options import target_at
from trivet_wire.addresses import Address


@click.command("add-node")
@click.argument("new", metavar="NEW_HOST:PORT")
@click.argument("existing", metavar="EXISTING_HOST:PORT")
@click.option("--replica-of", metavar="NODE", help="Make it a replica of this node, given by its address or ID.")
@click.option("--replica", is_flag=True, help="Make it a replica of a primary with few replicas, on another host.")
@common_options
def add_node(*, new: str, existing: str, replica_of: str | None, replica: bool, **common: Any) -> None:
    """Join an empty node to a cluster, and give it its share of the slots.

    First it gets the functions, users and shared settings of the cluster.
    """
    if replica and replica_of is not None:
        raise click.UsageError("--replica chooses the primary itself, so it excludes --replica-of")
    options, address = options_of(**common), address_of(new)
    operation = node_operations.add_node(
        address_of(existing), address, options.metric, _find_sentinels, replica_of=replica_of, replica=replica
    )
    execute(operation, options)


@click.command("replace-node")
@click.argument("node")
@click.argument("new", metavar="NEW_HOST:PORT")
@click.argument("existing", metavar="EXISTING_HOST:PORT")
@plan_options
def replace_node(*, node: str, new: str, existing: str, **common: Any) -> None:
    """Let an empty node take the place of a primary, a replica or a failed node.

    NODE is the address or ID of the old node. It leaves when the new one has all data. No slot changes its shard.
    """
    options, address = options_of(**common), address_of(new)
    operation = node_operations.replace_node(address_of(existing), node, address, _find_sentinels)
    execute(operation, options)


@click.command("remove-node")
@click.argument("node")
@click.argument("existing", metavar="EXISTING_HOST:PORT")
@common_options
def remove_node(*, node: str, existing: str, **common: Any) -> None:
    """Let a node leave its cluster, and keep all keys.

    NODE is its address or ID. A primary's slots and replicas go to the other shards; replace-node keeps the shard.
    At the end it is empty, and knows no other node. It answers MOVED until it restarts or joins a cluster.
    """
    options = options_of(**common)
    operation = node_operations.remove_node(address_of(existing), node, options.metric, _find_sentinels)
    execute(operation, options)


@click.command("give-up-shard")
@click.argument("node")
@click.argument("existing", metavar="EXISTING_HOST:PORT")
@click.option(
    "--to",
    "heirs",
    multiple=True,
    metavar="NEW_HOST:PORT",
    help="An empty node that gets the slots. Repeat this to name its replicas.  [default: the other primaries]",
)
@plan_options
def give_up_shard(*, node: str, existing: str, heirs: tuple[str, ...], **common: Any) -> None:
    """Accept that all keys of one shard are lost, and serve its slots again, empty.

    NODE is the address or ID of any node of that shard. The other shards keep their keys, also those of slots
    that were moving. A lost node can join again by add-node, with an empty directory.
    The command refuses a shard of which a node still answers.
    If it was interrupted after the nodes have forgotten the shard, write `forgotten` for NODE.
    """
    addresses = [address_of(each) for each in heirs]
    execute(lost_shard.give_up_shard(address_of(existing), node, addresses, _find_sentinels), options_of(**common))


async def _find_sentinels(node: Address, options: Options) -> tuple[Sequence[Address], Options]:
    sentinels = (await find_servers(node, options)).sentinels
    own_options = target_at(sentinels[0], options).options if sentinels else options
    if own_options is not options:
        sentinels = (await find_servers(sentinels[0], own_options)).sentinels
    return sentinels, own_options
