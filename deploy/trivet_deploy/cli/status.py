"""The command line of `trivet status`."""

import json
from pathlib import Path
from typing import Any

import attrs
import click
import trio

from trivet_deploy.admin.monitoring.monitor import open_monitor
from trivet_deploy.admin.queries.connection import SERVER_ERRORS, UNREACHABLE, ConnectionPool, describe
from trivet_deploy.admin.queries.sampling import take_sample
from trivet_deploy.cli.monitor_options import (
    Target,
    behind_proxy,
    choose_target,
    find_cluster,
    means_container,
    target_options,
)
from trivet_deploy.model.info import SET_ASIDE_ADVICE, distinct
from trivet_deploy.model.sample import FleetSample
from trivet_deploy.servers.launcher.status import OK, gather, status_table, statuses_in
from trivet_deploy.tables import Terminal, echo
from trivet_wire.failures import unwrap_group


@click.command("status")
@target_options
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def status(*, server: str | None, port: int | None, folder: Path | None, as_json: bool, **connection: Any) -> None:
    """Show the roles and states of a cluster's servers. The exit status is 1 unless all are ok.

    HOST:PORT is any node, sentinel or proxy. Without it, show a cluster of `trivet up`, or in a container of Trivet's
    image the cluster to which that belongs.
    """
    if server is not None and (port is not None or folder is not None):
        raise click.UsageError("HOST:PORT excludes --port and --dir")
    directory = None
    if server is None and not means_container(port, folder):
        cluster = find_cluster(port, folder, connection["tls"])
        directory = str(cluster.folder)
        rows = trio.run(gather, cluster.state.plan, cluster.running, cluster.running_names)
    else:
        target = choose_target(server=server, port=None, folder=None, **connection)
        try:
            rows = statuses_in(trio.run(_sample, behind_proxy(target) if server else target))
        except SERVER_ERRORS as error:
            raise click.ClickException(f"{server or target.entries[-1]}: {describe(error)}") from error
    if as_json:
        click.echo(json.dumps({"folder": directory, "servers": [attrs.asdict(row) for row in rows]}, indent=2))
    else:
        Terminal().print(status_table(rows, directory or "", are_local=directory is not None))
        for wait in distinct(wait for row in rows for wait in row.waits):
            echo(str(wait) if wait.command else f"{wait}. `trivet cluster check` says what to do")
        if sentences := [sentence for row in rows for sentence in row.set_aside]:
            for sentence in (*sentences, SET_ASIDE_ADVICE):
                echo(sentence)
    if any(row.state != OK for row in rows):
        raise SystemExit(1)


async def _sample(target: Target) -> FleetSample:
    """Raises one of SERVER_ERRORS if no server answers."""
    try:
        with unwrap_group(*SERVER_ERRORS):
            async with open_monitor(target.entries, target.options, target.proxies) as monitor:
                return await monitor.sample()
    except UNREACHABLE as error:
        if not target.proxies:
            raise
        # Often only the proxy has a published port.
        echo(f"No server behind the proxy answers here ({describe(error)}). Run this in their network.", err=True)
    async with ConnectionPool(target.options) as pool:
        return await take_sample(pool, (), (), target.proxies)
