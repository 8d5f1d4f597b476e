"""The command line of `trivet cluster replication`."""

from typing import Any

import click
import trio

from trivet_deploy.admin.cluster.replication_mode import save_settings, set_mode, wait_for_mode
from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem
from trivet_deploy.admin.monitoring.monitor import open_monitor
from trivet_deploy.admin.queries.connection import SERVER_ERRORS, describe
from trivet_deploy.cli.monitor_options import Target, choose_target, target_options
from trivet_deploy.model.health import obstacles
from trivet_deploy.model.info import ASYNC, MODE_SETTING, SYNC, member_addresses, promise
from trivet_deploy.model.sample import FleetSample
from trivet_deploy.model.settings import APPENDFSYNC
from trivet_deploy.tables import echo


@click.command("replication")
@click.argument("mode", type=click.Choice([SYNC, ASYNC]))
@target_options
@click.option(
    "--timeout",
    "timeout_s",
    type=click.IntRange(1),
    default=60,
    show_default=True,
    help="Seconds to wait for the switch.",
)
def replication(*, mode: str, timeout_s: int, **common: Any) -> None:
    """Switch running servers to synchronous replication, or back.

    HOST:PORT is any node or sentinel, also without a cluster. Without it, switch a cluster of `trivet up`.
    Clients continue meanwhile. The command returns when the mode holds on all shards, and the nodes save it.
    The switch to sync also replaces appendfsync everysec by always.
    """
    try:
        trio.run(_switch, choose_target(**common), mode, timeout_s)
    except (ClusterProblem, *SERVER_ERRORS) as error:
        raise click.ClickException(describe(error)) from error
    echo(promise(mode))


def _is_like_redis(sample: FleetSample) -> bool:
    """Return whether all nodes have what `--no-sync` gives them. Any other `appendfsync` is the user's choice."""
    found = {(node.settings.get(MODE_SETTING), node.settings.get("appendfsync")) for node in sample.nodes}
    return found == {(ASYNC, APPENDFSYNC[ASYNC])}


async def _switch(target: Target, mode: str, timeout_s: int) -> None:
    async with open_monitor(target.entries, target.options) as monitor:
        sample = await monitor.sample()
        if found := obstacles(sample, mode):
            raise ClusterProblem(f"nothing was changed: {'; '.join(found)}")
        nodes = [node.address for node in sample.nodes if MODE_SETTING in node.settings]
        serving = [node.address for primary in sample.owners for node in (primary, *sample.replicas_of(primary))]
        cluster = ClusterConnections(target.entries[0], target.options, echo)
        try:
            await set_mode(cluster, nodes, mode, APPENDFSYNC[SYNC] if mode == SYNC and _is_like_redis(sample) else "")
            await save_settings(cluster, nodes, mode)
            await wait_for_mode(cluster, serving, mode, timeout_s)
        finally:
            await cluster.close()
        for primary in (await monitor.sample()).owners if mode == SYNC else ():
            echo(f"members: {', '.join(member_addresses(primary.info))}")
