"""The command line of `trivet watch`."""

from pathlib import Path
from typing import Any

import click
import trio

from trivet_client import Options
from trivet_deploy.admin.monitoring.servers import Servers, find_servers
from trivet_deploy.admin.queries.connection import SERVER_ERRORS, describe, server_connections
from trivet_deploy.admin.watch.event_writer import EventWriter
from trivet_deploy.admin.watch.observers import Watched, observe
from trivet_deploy.cli.monitor_options import choose_target, find_cluster, target_options
from trivet_deploy.servers.launcher.watching import watched_of
from trivet_deploy.signals import until_signal
from trivet_deploy.tables import echo
from trivet_wire.addresses import Address
from trivet_wire.reply_parsing import info_fields


@click.command("watch")
@target_options
def watch(server: str | None, port: int | None, folder: Path | None, **connection: Any) -> None:
    """Show the failovers of a cluster while they happen, until Ctrl-C.

    HOST:PORT is any of its nodes or sentinels. Without it, watch a cluster of `trivet up`.
    """
    if server is None:
        cluster = find_cluster(port, folder, connection["tls"])
        if not cluster.running_names:
            raise click.ClickException(f"the cluster in {cluster.folder} is not running: {cluster.start_advice}")
        watched = watched_of(cluster.state.plan)
        if not watched.sentinels and not cluster.state.plan.shape.is_cluster:
            raise click.ClickException("there are no failovers to watch without a cluster or sentinels")
    else:
        target = choose_target(server=server, port=port, folder=folder, **connection)
        options = target.options
        try:
            servers = trio.run(_find_watchable, target.entries[0], options)
        except SERVER_ERRORS as error:
            raise click.ClickException(f"cannot watch {server}: {describe(error)}") from error
        nodes, sentinels = ([(str(each), each) for each in found] for found in (servers.nodes, servers.sentinels))
        watched = Watched(nodes, sentinels, options)
    trio.run(_run_until_signal, watched)


async def _find_watchable(entry: Address, options: Options) -> Servers:
    servers = await find_servers(entry, options)
    if not servers.sentinels:
        async with server_connections([(str(entry), entry)], options) as [node]:
            if info_fields(await node.call("INFO", "cluster")).get("cluster_enabled") != "1":
                raise click.ClickException(
                    f"cannot watch {entry}: it is in no cluster, and no sentinel was heard there. Name a sentinel"
                )
    return servers


async def _run_until_signal(watched: Watched) -> None:
    writer = EventWriter(echo)
    async with until_signal(), trio.open_nursery() as nursery:
        sources = watched.sentinels or watched.nodes
        names = ", ".join(name for name, _ in sources)
        echo(f"watching {len(watched.nodes)} nodes through {names}")
        nursery.start_soon(writer.run)
        nursery.start_soon(observe, watched, writer)
