"""The command lines of `trivet kill`, `pause`, `resume` and `restart`."""

from pathlib import Path

import click
import trio

from trivet_deploy.cli.directory_options import cluster_options, errors_shown
from trivet_deploy.servers.launcher import control
from trivet_deploy.servers.launcher.known import find


def _command(verb: str, explanation: str) -> click.Command:
    """Return a command that does something to one server."""

    @click.command(verb, help=f"{explanation}\n\nNODE is a name or port that `trivet status` shows.")
    @click.argument("node", required=False)
    @click.option("--primary-of", "key", help="Choose the primary that serves this key.")
    @cluster_options
    def command(node: str | None, key: str | None, port: int | None, folder: Path | None) -> None:
        if (node is None) == (key is None):
            raise click.UsageError("name either a node or --primary-of KEY")
        with errors_shown():
            cluster = find(port, folder, node)
            plan = cluster.state.plan
            server = control.find_server(plan, node) if node else trio.run(control.find_primary, plan, key or "")
            control.act(verb, cluster, server)

    return command


kill = _command("kill", "End a node or sentinel at once, as in a crash (SIGKILL).")
pause = _command("pause", "Stop a node or sentinel. Its connections stay open, but it does not answer (SIGSTOP).")
resume = _command("resume", "Let a paused node or sentinel continue (SIGCONT).")
restart = _command("restart", "Start a node or sentinel with its data. If it runs, end it first.")
