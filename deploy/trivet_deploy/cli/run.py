"""`trivet run`: servers that last as long as one command."""

import os
from typing import Any, Final

import click

from trivet_deploy.cli.directory_options import errors_shown
from trivet_deploy.cli.setting_option import parse_setting
from trivet_deploy.errors import LocalServerError
from trivet_deploy.local.foreground import run_in_foreground
from trivet_deploy.testing.cluster import LocalCluster
from trivet_deploy.testing.group import ServerGroup
from trivet_deploy.testing.standalone import LocalSentinels, LocalServer, sentinel_variables

# The statuses of a shell for a command that it cannot run.
_NOT_EXECUTABLE: Final = 126
_NOT_FOUND: Final = 127


@click.command("run", context_settings={"allow_interspersed_args": False})
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    help="Port of the first node. The other nodes, the sentinels and the proxy follow.  [default: free ports]",
)
@click.option("--cluster", is_flag=True, help="Start a cluster.")
@click.option("--primaries", type=int, help="Start a cluster with so many primaries.  [default: 3]")
@click.option("--replicas", type=int, help="Replicas of each primary.  [default: 1]")
@click.option("--sentinels", type=int, help="Number of sentinels.  [default: 3, or none in a cluster without --sync]")
@click.option("--proxy", is_flag=True, help="Without a cluster: also start a proxy, and put its URL into REDIS_URL.")
@click.option("--sync", is_flag=True, help="Replicate synchronously: no failover loses a write.")
@click.option("--password", default="", help="Password of the nodes. REDIS_URL contains it.")
@click.option("--set", "settings", multiple=True, metavar="NAME=VALUE", help="A setting of all nodes. Repeatable.")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
@click.pass_context
def run(context: click.Context, /, *, command: tuple[str, ...], **options: Any) -> None:
    """Start servers, run COMMAND with their address in REDIS_URL, and remove the servers with their data.

    By default there is one node. Without a cluster, any of --replicas, --sentinels, --proxy and --sync gives a primary
    with replicas and sentinels, and also sets REDIS_SENTINELS and REDIS_SENTINEL_SERVICE.
    COMMAND gets the signals of this process, which ends with the exit status of COMMAND.
    """
    try:
        with errors_shown(), _group(**options) as group:
            status = _run_command(command, _variables(group, options["proxy"]))
    except LocalServerError as error:
        raise click.ClickException(str(error)) from error
    context.exit(status)


def _group(
    *, port: int | None, password: str, settings: tuple[str, ...], cluster: bool, **topology: Any
) -> ServerGroup:
    common: dict[str, Any] = {"port": port or None, "password": password, "settings": _settings(settings)}
    given = {name: value for name, value in topology.items() if value is not None and value is not False}
    group: ServerGroup
    if cluster or "primaries" in given:
        if "proxy" in given:
            raise click.UsageError("--proxy stands before one primary, and cannot serve a cluster")
        group = LocalCluster(**given, **common)
    else:
        group = LocalSentinels(**given, **common) if any(given.values()) else LocalServer(**common)
    # Nobody causes faults, so clients need not pass the relay.
    group.uses_links = False
    return group


def _settings(texts: tuple[str, ...]) -> dict[str, str]:
    settings: dict[str, str] = {}
    for name, value in map(parse_setting, texts):
        # A setting such as `user` can have several lines. Spaces keep their keys apart, and mean nothing in a line.
        settings[name + " " * len(settings) if name in settings else name] = value
    return settings


def _variables(group: ServerGroup, has_proxy: bool) -> dict[str, str]:
    if not isinstance(group, LocalSentinels):
        return {"REDIS_URL": group.url}
    url = group.proxy_url if has_proxy else group.url
    return {"REDIS_URL": url, **sentinel_variables(each.address for each in group.servers if each.is_sentinel)}


def _run_command(command: tuple[str, ...], variables: dict[str, str]) -> int:
    # Inherited addresses of sentinels would lead the command to other servers.
    inherited = {name: value for name, value in os.environ.items() if name not in sentinel_variables(())}
    try:
        return run_in_foreground(command, inherited | variables)
    except OSError as error:
        click.echo(f"Error: cannot run {command[0]!r}: {error.strerror}", err=True)
        return _NOT_FOUND if isinstance(error, FileNotFoundError) else _NOT_EXECUTABLE
