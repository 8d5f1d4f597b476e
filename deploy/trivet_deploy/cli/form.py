"""The command line of `trivet form`."""

from collections.abc import Sequence
from functools import partial
from typing import Any

import attrs
import click
import trio

from trivet_client import Options
from trivet_deploy.admin.cluster.formation import Member, Progress, Roster
from trivet_deploy.admin.cluster.upkeep import Upkeep
from trivet_deploy.admin.monitoring.servers import find_servers
from trivet_deploy.cli.connecting import address_of, client_options, connection_options
from trivet_deploy.cli.directory_options import errors_shown
from trivet_deploy.meter import Meter
from trivet_deploy.signals import until_signal
from trivet_deploy.tables import Terminal, echo
from trivet_wire.addresses import Address


@click.command("form")
@click.argument("nodes", nargs=-1, required=True, metavar="HOST:PORT...")
@click.option("--replicas", default=1, show_default=True, help="Replicas of each primary. Name the replicas last.")
@click.option(
    "--sentinel", "sentinels", multiple=True, metavar="HOST:PORT", help="Also wait until this sentinel is ready."
)
@click.option(
    "--timeout", "timeout_s", default=60.0, show_default=True, help="Seconds to wait for the cluster without progress."
)
@click.option(
    "--discover",
    metavar="NAME:PORT",
    help="A name for the IP addresses of all nodes. Also take back nodes that were added later.",
)
@click.option("--spread", is_flag=True, help="Change roles in an existing cluster, if that puts copies further apart.")
@click.option(
    "--no-cluster",
    is_flag=True,
    help="The nodes are one synchronous primary and its replicas. Give new ones the users and settings of the others.",
)
@click.option("--no-sync", is_flag=True, help="Give all nodes asynchronous replication and appendfsync everysec.")
@click.option("--watch", is_flag=True, help="Do not end: repeat this every few seconds.")
@connection_options
def form_command(
    *,
    nodes: tuple[str, ...],
    replicas: int,
    sentinels: tuple[str, ...],
    timeout_s: float,
    discover: str | None,
    spread: bool,
    no_cluster: bool,
    no_sync: bool,
    watch: bool,
    **connection: Any,
) -> None:
    """Form a cluster of running nodes on any hosts, and wait until it is ready.

    Replicas get primaries on other hosts and in other zones. If nodes have a host-id or an availability-zone, the
    primaries are chosen by them, too.

    Nodes that name no replication-mode get synchronous replication, and save that. It needs three sentinels, or three
    nodes with cluster-replica-no-failover no.

    If the nodes are a cluster already, keep their roles and data. Nodes with new addresses find each other again, and
    those that have lost their data become replicas.

    All nodes and sentinels get the same server-secret, with which they log in at each other.
    """
    if no_cluster and (spread or discover or no_sync):
        raise click.UsageError("--no-sync, --spread and --discover need a cluster")
    layout = _layout(nodes, len(nodes) - 1 if no_cluster else replicas, sentinels)
    layout = attrs.evolve(layout, is_cluster=not no_cluster, options=client_options(**connection))
    if not watch:
        layout = attrs.evolve(layout, progress=Progress(partial(echo, err=True), meter=Meter(Terminal(stderr=True))))
    upkeep = Upkeep(
        layout, None if discover is None else address_of(discover), spread, echo, not no_sync, _find_sentinels
    )
    with errors_shown():
        trio.run(partial(_watch_until_signal, upkeep) if watch else upkeep.run_once, timeout_s)


async def _find_sentinels(node: Address, options: Options) -> tuple[Sequence[Address], Options]:
    return (await find_servers(node, options)).sentinels, options


async def _watch_until_signal(upkeep: Upkeep, timeout_s: float) -> None:
    async with until_signal():
        await upkeep.run_for_ever(timeout_s)


def _layout(nodes: tuple[str, ...], replicas: int, sentinels: tuple[str, ...]) -> Roster:
    """Return the layout for the nodes at these addresses. Primaries come first, as with `trivet up`."""
    if replicas < 0 or len(nodes) % (1 + replicas):
        raise click.UsageError(f"{len(nodes)} nodes cannot be split into primaries with {replicas} replicas each")
    primaries = len(nodes) // (1 + replicas)
    members = tuple(
        Member(name, address_of(name), "" if index < primaries else nodes[index % primaries])
        for index, name in enumerate(nodes)
    )
    return Roster(members, tuple((name, address_of(name)) for name in sentinels))
