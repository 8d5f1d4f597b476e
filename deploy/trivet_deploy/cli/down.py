"""The command line of `trivet down`."""

import shlex
from pathlib import Path

import click

from trivet_deploy.cli.directory_options import cluster_options, errors_shown, refuse_temporary
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.known import find
from trivet_deploy.servers.launcher.lifecycle import stop, wipe
from trivet_deploy.tables import echo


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
