"""`trivet configure`: writes the files of the servers on one of three hosts (docs/production.md).

Containers and systemd run the same files, each with its directory as the working directory. Servers save their roles
and votes in these files, so the command never replaces one. `--tls-step` changes only their lines for TLS.
"""

import os
import re
import ssl
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import attrs
import click

from trivet_deploy.cli.connecting import TLS_FILES, TLS_VARIABLE, password_in_file
from trivet_deploy.cli.directory_options import errors_shown
from trivet_deploy.model.settings import SHIPPED, Configuration
from trivet_deploy.servers.launcher.folders import edited, write_private
from trivet_deploy.tables import echo
from trivet_node.commands.table import COMMANDS
from trivet_node.config.loading import ConfigError, load_config
from trivet_wire.addresses import Address
from trivet_wire.config_text import Line, config_lines, file_text, lines_of, setting_lines, to_bytes, words_of
from trivet_wire.host.file_lock import FileInUse, FileLock
from trivet_wire.host.tls import TlsError, TlsSettings, bus_context, client_context
from trivet_wire.process.files import DISK

_NAME: Final = "trivet"
_NODE_PORTS: Final = (7001, 7002)
_SENTINEL_PORT: Final = 26379
_PROXY_PORT: Final = 6379
# A generation grows to twice the size of the data, so five fit. A node deletes them sooner if its disk runs short.
_HISTORY_FACTOR: Final = 10
_HISTORY_MIN_BYTES: Final = 10 * 2**30
_PROXY_FILE: Final = "proxy/proxy.conf"
_SECOND_NODE_FILE: Final = f"node-{_NODE_PORTS[1]}/node.conf"
_SENTINEL_FILE: Final = "sentinel/sentinel.conf"
_PORTS: Final = {
    **{f"node-{port}/node.conf": port for port in _NODE_PORTS},
    _SENTINEL_FILE: _SENTINEL_PORT,
    _PROXY_FILE: _PROXY_PORT,
}
# Hosts work together while they are at most one step apart. No address changes on the way.
_TLS_STEPS: Final = ("off", "accept", "use", "require")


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
        """Return the text of each file by its relative path, without the lines for ports and TLS."""
        first, second = _NODE_PORTS
        files = {f"node-{first}/node.conf": self._node(first), _SENTINEL_FILE: self._sentinel()}
        if self.configuration.has_proxy:
            return files | {_PROXY_FILE: self._proxy()}
        return files | {_SECOND_NODE_FILE: self._node(second)}

    def _node(self, port: int) -> str:
        shared = self.configuration.node_settings(self.password, self.cluster_secret)
        lines: list[Line] = [("bind", "*", "-::*"), *shared.items(), ("replica-announce-ip", self.name)]
        if self.configuration.shape.is_cluster:
            lines.append(("cluster-announce-ip", self.name))
        elif self.name != self.hosts[0]:
            lines.append(("replicaof", self.hosts[0], port))
        return config_lines(*lines) + self.settings

    def _sentinel(self) -> str:
        return config_lines(
            ("sentinel", "announce-hostnames", "yes"),
            ("sentinel", "announce-ip", self.name),
            *self.configuration.sentinel_lines(_NAME, Address(self.hosts[0], _NODE_PORTS[0]), self.password),
        )

    def _proxy(self) -> str:
        return config_lines(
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
@click.option("--cluster-secret", envvar="TRIVET_CLUSTER_SECRET", default="", help="A separate secret for the bus.")
@click.option("--set", "settings", multiple=True, metavar="NAME=VALUE", help="A further setting for the nodes.")
@click.option(
    "--tls-dir",
    envvar=TLS_VARIABLE,
    show_envvar=True,
    type=click.Path(path_type=Path),
    help=f"Use only TLS, with {', '.join(TLS_FILES)} of this directory.",
)
@click.option(
    "--tls-step", type=click.Choice(_TLS_STEPS), help="Take this host's stopped servers one step to or from TLS."
)
def configure(
    *,
    hosts: tuple[str, ...],
    name: str,
    directory: Path,
    proxy: bool,
    password: str,
    cluster_secret: str,
    settings: tuple[str, ...],
    tls_dir: Path | None,
    tls_step: str | None,
) -> None:
    """Write the configuration files for one of three hosts, with synchronous replication and a password.

    Each host gets a sentinel, and either two nodes of a cluster, or a node and a proxy. Name the hosts in the same
    order on all three. The command starts nothing, and keeps files that exist. The servers get their common secret
    from `trivet form`.
    """
    _check_hosts(name, hosts)
    if not (password := password or password_in_file()):
        raise click.UsageError("other hosts can reach these servers, so set TRIVET_PASSWORD or --password")
    step = tls_step or ("require" if tls_dir else "off")
    certificates = [] if step == "off" else _certificate_lines(tls_dir, name)
    configuration = SHIPPED["trivet configure --proxy" if proxy else "trivet configure"]
    host = _Host(name, hosts, configuration, password, cluster_secret, _further_lines(settings))
    with errors_shown():
        if (other := directory / (_SECOND_NODE_FILE if proxy else _PROXY_FILE)).exists():
            raise click.ClickException(f"this host was configured {'without' if proxy else 'with'} --proxy: {other}")
        files = host.files()
        existing = [relative for relative in files if (directory / relative).exists()]
        if existing and (tls_step or tls_dir):
            _check_step(directory, existing, tls_step)
        for relative, text in files.items():
            path = directory / relative
            lines = [*certificates, *_step_lines(_PORTS[relative], step, is_cluster=not proxy)]
            if relative not in existing:
                path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                write_private(path, config_lines(*lines) + text)
                echo(f"wrote {path}")
            elif tls_step:
                _replace_lines(path, lines)
                echo(f"changed {path} to the step {step}")
            else:
                echo(f"kept {path} unchanged, because it exists")


def _certificate_lines(directory: Path | None, name: str) -> list[Line]:
    """Raises UsageError unless the host `name` could connect to itself with the files in `directory`."""
    if directory is None:
        raise click.UsageError(f"--tls-step needs --tls-dir or {TLS_VARIABLE}")
    authority, certificate, key = (str(directory.absolute() / each) for each in TLS_FILES)
    settings = TlsSettings(certificate, key, ca_cert_file=authority)
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    try:
        client = client_context(settings).wrap_bio(back, there, server_hostname=name)
        server = bus_context(settings).wrap_bio(there, back, server_side=True)
        for end in (client, server) * 3:
            with suppress(ssl.SSLWantReadError):
                end.do_handshake()
    except (TlsError, ssl.SSLError) as error:
        raise click.UsageError(
            f"{directory} needs a certificate of {name} as a server and a client: {error}"
        ) from error
    return [("tls-ca-cert-file", authority), ("tls-cert-file", certificate), ("tls-key-file", key)]


def _step_lines(port: int, step: str, *, is_cluster: bool) -> list[Line]:
    lines: list[Line] = [("port", 0 if step == "require" else port)]
    if step != "off":
        # Applications log in with the password.
        lines += [("tls-port", port), ("tls-auth-clients", "optional")]
    if step in ("accept", "use"):
        lines.append(("tls-allow-plain", "yes"))
    if step in ("use", "require"):
        lines.append(("tls-replication", "yes"))
        if is_cluster and port in _NODE_PORTS:
            lines.append(("tls-cluster", "yes"))
    return lines


def _step_of(path: Path) -> str:
    lines = map(words_of, lines_of(file_text(path.read_bytes(), path).lower()))
    values = {words[0]: words[-1] for words in lines if words}
    allows_plain = values.get("tls-allow-plain") == "yes"
    if values.get("tls-replication") == "yes":
        return "use" if allows_plain else "require"
    return "accept" if allows_plain else "off"


def _check_step(directory: Path, files: Sequence[str], step: str | None) -> None:
    """Raise ClickException unless existing files can take `step`. Without one, they must require TLS already."""
    for relative in files:
        present = _step_of(directory / relative)
        distance = _TLS_STEPS.index(step or "require") - _TLS_STEPS.index(present)
        if abs(distance) > (1 if step else 0):
            following = _TLS_STEPS[_TLS_STEPS.index(present) + (1 if distance > 0 else -1)]
            raise click.ClickException(
                f"{directory / relative} is at the step {present}, and would lose the other hosts: "
                f"first take all hosts to --tls-step {following}"
            )
    if step and _SENTINEL_FILE in files:
        try:
            FileLock(DISK, directory / _SENTINEL_FILE).close()
        except FileInUse as error:
            raise click.ClickException(
                "stop the servers of this host first, because they rewrite their files"
            ) from error


def _replace_lines(path: Path, lines: Sequence[Line]) -> None:
    """Replace the lines of an earlier step. The file keeps its owner, and the user's own `tls-auth-clients` counts."""
    names = {"tls-port", "tls-allow-plain", "tls-replication", "tls-cluster", *(line[0] for line in lines)}
    names.discard("tls-auth-clients")
    rest = edited(path, lambda words: [] if words[0].lower() in names or tuple(words) in lines else words)
    owner = path.stat()
    DISK.replace_file(
        path,
        [to_bytes(config_lines(*lines) + rest)],
        before_rename=lambda file: os.fchown(file.fileno(), owner.st_uid, owner.st_gid),
    )


def _check_hosts(name: str, hosts: Sequence[str]) -> None:
    for host in hosts:
        if not re.fullmatch(r"[\w.-]+|([0-9a-fA-F]*:){2,}[0-9a-fA-F.]*", host, re.ASCII):
            raise click.UsageError(f"{host!r} is not a host's name or IP address without a port")
    if len({host.lower() for host in hosts}) < len(hosts):
        raise click.UsageError("name three different hosts")
    if name not in hosts:
        raise click.UsageError(f"--host must be one of {', '.join(hosts)}")


def _further_lines(settings: Sequence[str]) -> str:
    """Return the user's settings, after a limit for the history that suits their `maxmemory`."""
    lines = [_setting_line(setting) for setting in settings]
    config = load_config([f"--{line.strip()}" for line in lines if line.lower().startswith("maxmemory ")], lambda _: [])
    limit = max(_HISTORY_FACTOR * config.maxmemory, _HISTORY_MIN_BYTES)
    return config_lines(("aof-history-max-size", limit)) + "".join(lines)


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
