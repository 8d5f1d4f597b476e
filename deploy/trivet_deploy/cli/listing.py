"""The command line of `trivet list`."""

from contextlib import suppress
from pathlib import Path

import click
from rich import box
from rich.table import Table

from trivet_deploy.cli.directory_options import errors_shown
from trivet_deploy.servers.launcher.known import NotFound, find_temporary, read_clusters
from trivet_deploy.tables import Terminal, echo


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
