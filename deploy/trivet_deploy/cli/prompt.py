"""The command line of `trivet cli`: a prompt for a cluster, by redis-cli or iredis."""

import os
import shlex
import shutil
import sys
from pathlib import Path
from urllib.parse import quote

import click

from trivet_deploy.cli.directory_options import cluster_options, errors_shown
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.launcher.known import KnownCluster, find

_MISSING = (
    "there is neither redis-cli nor iredis. Install one: `apt install redis-tools` on Debian and Ubuntu, or "
    "`pipx install iredis`. iredis needs an old redis-py, so keep it out of your project's environment"
)


@click.command("cli", context_settings={"ignore_unknown_options": True})
@click.argument("command", nargs=-1, type=click.UNPROCESSED, metavar="[COMMAND]...")
@cluster_options
def prompt(command: tuple[str, ...], port: int | None, folder: Path | None) -> None:
    """Open a prompt for a cluster, or run one command of Redis.

    It follows redirections, and shows them. It uses redis-cli if that is installed, else iredis.
    """
    with errors_shown():
        cluster = find(port, folder)
        plan = cluster.state.plan
        running = [server.port for server in (*plan.proxies, *plan.nodes) if server.name in cluster.running_names]
        if not running:
            raise click.ClickException(f"no node runs: {cluster.start_advice}")
    port = port if port in running else running[0]
    program = _program(cluster, port)
    if program is None:
        raise click.ClickException(_MISSING)
    if command and program[0] == "redis-cli":
        program += command
    elif command:
        # iredis ignores a command in its arguments unless its input is a terminal.
        _replace_input(shlex.join(command) + "\n")
    os.execvpe(program[0], program, os.environ | _login(cluster, port))


def _replace_input(text: str) -> None:
    """Let the next program read `text` as its standard input."""
    reading, writing = os.pipe()
    os.write(writing, text.encode())
    os.close(writing)
    os.dup2(reading, sys.stdin.fileno())


def _program(cluster: KnownCluster, port: int) -> list[str] | None:
    """Return the command line of the first client that is installed."""
    if shutil.which("redis-cli"):
        return ["redis-cli", *["-c"] * cluster.state.plan.shape.is_cluster, "-p", str(port)]
    # A virtual environment need not be active.
    iredis = shutil.which("iredis", path=f"{Path(sys.executable).parent}:{os.environ.get('PATH', '')}")
    return None if iredis is None else [iredis]


def _login(cluster: KnownCluster, port: int) -> dict[str, str]:
    """Return the variables with the password, for either client. Other users could read it in a command line."""
    password = cluster.state.plan.options.password
    login = f":{quote(password, safe='')}@" if password else ""
    url = {"IREDIS_URL": f"redis://{login}{LOOPBACK}:{port}"}
    return url | ({"REDISCLI_AUTH": password} if password else {})
