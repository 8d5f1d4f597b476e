"""`trivet configure`: writes the files of the servers on one of three hosts (docs/production.md).

Containers and systemd run the same files, each with its directory as the working directory. Servers save their roles
and votes in these files, so the command never replaces one.
"""

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import attrs
import click

from trivet_deploy.cli.directory_options import errors_shown
from trivet_deploy.model.settings import SHIPPED, Configuration
from trivet_deploy.servers.launcher.folders import write_private
from trivet_deploy.tables import echo
from trivet_node.commands.table import COMMANDS
from trivet_node.config.loading import ConfigError, load_config
from trivet_wire.addresses import Address
from trivet_wire.config_text import Line, config_lines, setting_lines

_NAME: Final = "trivet"
_NODE_PORTS: Final = (7001, 7002)
_SENTINEL_PORT: Final = 26379
_PROXY_PORT: Final = 6379
_PROXY_FILE: Final = "proxy/proxy.conf"
_SECOND_NODE_FILE: Final = f"node-{_NODE_PORTS[1]}/node.conf"


@attrs.frozen
class _Host:
    """`name` is one of `hosts`. `settings` are further lines for the nodes."""

    name: str
    hosts: Sequence[str]
    configuration: Configuration
    password: str
    cluster_secret: str
    settings: str

    def files(self) -> dict[str, str]:
        """Return the text of each file by its relative path."""
        first, second = _NODE_PORTS
        files = {f"node-{first}/node.conf": self._node(first), "sentinel/sentinel.conf": self._sentinel()}
        if self.configuration.has_proxy:
            return files | {_PROXY_FILE: self._proxy()}
        return files | {_SECOND_NODE_FILE: self._node(second)}

    def _node(self, port: int) -> str:
        shared = self.configuration.node_settings(self.password, self.cluster_secret)
        lines: list[Line] = [("port", port), ("bind", "*", "-::*"), *shared.items(), ("replica-announce-ip", self.name)]
        if self.configuration.shape.is_cluster:
            lines.append(("cluster-announce-ip", self.name))
        elif self.name != self.hosts[0]:
            lines.append(("replicaof", self.hosts[0], port))
        return config_lines(*lines) + self.settings

    def _sentinel(self) -> str:
        return config_lines(
            ("port", _SENTINEL_PORT),
            ("sentinel", "announce-hostnames", "yes"),
            ("sentinel", "announce-ip", self.name),
            *self.configuration.sentinel_lines(_NAME, Address(self.hosts[0], _NODE_PORTS[0]), self.password),
        )

    def _proxy(self) -> str:
        return config_lines(
            ("port", _PROXY_PORT),
            ("bind", "*", "-::*"),
            ("sentinels", *(str(Address(host, _SENTINEL_PORT)) for host in self.hosts)),
            ("primary-name", _NAME),
            ("sentinel-pass", self.password),
        )


@click.command()
@click.argument("hosts", nargs=3, metavar="HOST HOST HOST")
@click.option("--host", "name", required=True, metavar="HOST", help="Which of the three hosts this is.")
@click.option(
    "--dir", "directory", required=True, type=click.Path(path_type=Path), help="Gets a directory for each server."
)
@click.option("--proxy", is_flag=True, help="One primary with two replicas behind proxies, in place of a cluster.")
@click.option("--password", envvar="TRIVET_PASSWORD", default="", help="Password of all servers.")
@click.option(
    "--cluster-secret", envvar="TRIVET_CLUSTER_SECRET", default="", help="Secret of the bus, if not the password."
)
@click.option("--set", "settings", multiple=True, metavar="NAME=VALUE", help="A further setting for the nodes.")
def configure(
    *,
    hosts: tuple[str, ...],
    name: str,
    directory: Path,
    proxy: bool,
    password: str,
    cluster_secret: str,
    settings: tuple[str, ...],
) -> None:
    """Write the configuration files for one of three hosts, with synchronous replication and a password.

    Each host gets a sentinel, and either two nodes of a cluster, or a node and a proxy. Name the hosts in the same
    order on all three. The command starts nothing, and keeps files that exist.
    """
    _check_hosts(name, hosts)
    if not password:
        raise click.UsageError("other hosts can reach these servers, so set TRIVET_PASSWORD or --password")
    configuration = SHIPPED["trivet configure --proxy" if proxy else "trivet configure"]
    host = _Host(name, hosts, configuration, password, cluster_secret, "".join(map(_setting_line, settings)))
    with errors_shown():
        if (other := directory / (_SECOND_NODE_FILE if proxy else _PROXY_FILE)).exists():
            raise click.ClickException(f"this host was configured {'without' if proxy else 'with'} --proxy: {other}")
        for relative, text in host.files().items():
            path = directory / relative
            if path.exists():
                echo(f"kept {path} unchanged, because it exists")
                continue
            path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            write_private(path, text)
            echo(f"wrote {path}")


def _check_hosts(name: str, hosts: Sequence[str]) -> None:
    for host in hosts:
        if not re.fullmatch(r"[\w.-]+|([0-9a-fA-F]*:){2,}[0-9a-fA-F.]*", host, re.ASCII):
            raise click.UsageError(f"{host!r} is not a host's name or IP address without a port")
    if len({host.lower() for host in hosts}) < len(hosts):
        raise click.UsageError("name three different hosts")
    if name not in hosts:
        raise click.UsageError(f"--host must be one of {', '.join(hosts)}")


def _setting_line(setting: str) -> str:
    """Return the line of a configuration file for `NAME=VALUE`. Raises UsageError if a node would refuse it."""
    name, equals, value = setting.partition("=")
    if not equals:
        raise click.UsageError(f"--set takes NAME=VALUE, not {setting!r}")
    try:
        line = setting_lines({name: value})
        load_config([f"--{line.strip()}"], lambda _: [], [command.name for command in COMMANDS])
    except (ValueError, ConfigError) as error:
        raise click.UsageError(f"--set {name}: {error}") from error
    return line
