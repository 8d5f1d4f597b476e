"""The command lines of `trivet down`, `trivet status` and `trivet list`."""

import json
import shlex
from contextlib import suppress
from pathlib import Path

import attrs
import click
import trio
from rich import box
from rich.table import Table

from trivet_deploy.cli.directory_options import cluster_options, errors_shown, refuse_temporary
from trivet_deploy.model.info import (
    SET_ASIDE_ADVICE,
    distinct,
)
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.known import NotFound, find, find_temporary, read_clusters
from trivet_deploy.servers.launcher.lifecycle import stop, wipe
from trivet_deploy.servers.launcher.status import OK, gather, status_table
from trivet_deploy.tables import Terminal, echo


@click.command("down")
@cluster_options
@click.option("--wipe", "delete", is_flag=True, help="Delete the data, logs and configuration, too.")
def down(port: int | None, folder: Path | None, delete: bool) -> None:
    """Stop a cluster that `trivet up` started. Its data stays, and `trivet up --dir FOLDER` starts it again.

    The command waits while servers save their data. The exit status is 1 if a server cannot save them and still runs,
    or if it was killed because it made no progress.
    """
    with errors_shown():
        refuse_temporary(port, folder, "`trivet kill NODE` ends one of them")
        cluster = find(port, folder)
        with state_file.locked(cluster.folder):
            running = cluster.running
            if delete:
                wipe(cluster.folder, cluster.state.plan, running.values())
            else:
                stop(cluster.folder, cluster.state.plan, running)
    deleted = f"deleted its files in {cluster.folder}" if cluster.folder.exists() else f"deleted {cluster.folder}"
    stopped = f"stopped {len(running)} processes" if running else f"the cluster in {cluster.folder} is not running"
    restart = f"`trivet up --dir {shlex.quote(str(cluster.folder))}` starts the cluster again with its data"
    echo(f"{stopped}; " + (deleted if delete else restart))
    if added := ", ".join(node.name for node in cluster.state.plan.added):
        echo(f"not stopped, because `trivet up` has not started them: {added}")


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


@click.command("list")
def list_command() -> None:
    """Show all clusters of this user on this machine that `trivet up` started."""
    with suppress(NotFound):
        if (around := find_temporary(None, None)) is not None:
            echo(f"here, commands mean the temporary servers of `{around.servers.owner}` on port {around.port}")
    table = Table(box=box.SIMPLE_HEAD, pad_edge=False)
    for heading in ("port", "nodes", "sentinels", "running", "folder"):
        table.add_column(heading, overflow="fold")
    with errors_shown():
        clusters, problems = read_clusters()
    for cluster in clusters:
        plan = cluster.state.plan
        running = f"{len(cluster.running.keys() - {node.name for node in plan.removed})} of {len(plan.servers)}"
        row = (cluster.port, len(plan.nodes) + len(plan.added), len(plan.sentinels), running, _short(cluster.folder))
        table.add_row(*map(str, row))
    if clusters:
        Terminal().print(table)
    elif not problems:
        echo("there are no clusters: `trivet up` starts one")
    for problem in problems:
        echo(problem, err=True)


def _short(folder: Path) -> str:
    """Return a folder as shells accept it, with `~` for the home directory, so that the table fits 80 columns."""
    home = Path.home()
    return f"~/{folder.relative_to(home)}" if folder.is_relative_to(home) else str(folder)
