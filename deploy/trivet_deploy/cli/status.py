"""The command line of `trivet status`."""

import json
from pathlib import Path

import attrs
import click
import trio

from trivet_deploy.cli.directory_options import cluster_options, errors_shown
from trivet_deploy.model.info import SET_ASIDE_ADVICE, distinct
from trivet_deploy.servers.launcher.known import find
from trivet_deploy.servers.launcher.status import OK, gather, status_table
from trivet_deploy.tables import Terminal, echo


@click.command("status")
@cluster_options
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def status(port: int | None, folder: Path | None, as_json: bool) -> None:
    """Show the roles and states of a cluster's servers. The exit status is 1 unless all are ok."""
    with errors_shown():
        cluster = find(port, folder)
    rows = trio.run(gather, cluster.state.plan, cluster.running, cluster.running_names)
    if as_json:
        document = {"folder": str(cluster.folder), "servers": [attrs.asdict(row) for row in rows]}
        click.echo(json.dumps(document, indent=2))
    else:
        Terminal().print(status_table(rows, str(cluster.folder)))
        for wait in distinct(wait for row in rows for wait in row.waits):
            echo(str(wait) if wait.command else f"{wait}. `trivet cluster check` says what to do")
        if sentences := [sentence for row in rows for sentence in row.set_aside]:
            for sentence in (*sentences, SET_ASIDE_ADVICE):
                echo(sentence)
    if any(row.state != OK for row in rows):
        raise SystemExit(1)
