"""The options that say which servers to start, for `trivet up`, `run` and `drill`.

An option means the same in each command. Only the defaults differ, so each command names its own for the help.
"""

import re
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final, TypeVar

import attrs
import click

from trivet_deploy.model.info import MODE_SETTING, SENTINELS_MIN
from trivet_deploy.model.settings import PlanError, Shape
from trivet_deploy.servers.launcher.plan import PLANNED_SETTINGS, setting_options
from trivet_node.config.loading import ConfigError, load_config
from trivet_wire.process.portable import IS_WINDOWS

if TYPE_CHECKING:
    # The test kit would delay the start of `trivet up`.
    from trivet_deploy.testing.group_spec import GroupSpec

F = TypeVar("F", bound=Callable[..., Any])

# By the name of the parameter: the flag, the help, and further arguments of click.option().
_OPTIONS: Final[Mapping[str, tuple[str, str, Mapping[str, Any]]]] = {
    "cluster": (
        "--cluster/--no-cluster",
        "Start a cluster, or one primary with replicas and sentinels for clients without support for clusters.",
        {"default": None},
    ),
    "primaries": ("--primaries", "Number of primaries of a cluster.", {"type": int}),
    "replicas": ("--replicas", "Replicas of each primary.", {"type": int}),
    "sentinels": ("--sentinels", "Number of sentinels.", {"type": int}),
    "proxy": ("--proxy", "Without a cluster: also start a proxy, whose URL outlasts failovers.", {"is_flag": True}),
    "sync": (
        "--sync/--no-sync",
        "Replicate synchronously, so that no failover loses a write, or asynchronously as Redis does.",
        {"default": None},
    ),
    "port": ("--port", "Port of the first node; the others follow. 0: free ports.", {"type": int}),
    "password": ("--password", "Password that clients need.", {"default": ""}),
    "settings": (
        "--set",
        "A setting of redis.conf for all nodes. Repeatable.",
        {"multiple": True, "metavar": "NAME=VALUE"},
    ),
    "down_after_ms": (
        "--down-after-ms",
        "Milliseconds without an answer after which a node counts as down.",
        {"type": int},
    ),
}
_USUAL_DEFAULTS: Final = {"primaries": Shape().primaries, "replicas": Shape().replicas}
_PROGRAMS: Final = {"redis": "redis-server", "valkey": "valkey-server"}


def server_options(**defaults: object) -> Callable[[F], F]:
    """Add the options that all three commands have. The help shows `defaults`, but the command has to apply them."""
    shown = {**_USUAL_DEFAULTS, **defaults}

    def add(command: F) -> F:
        for name, (flag, text, arguments) in reversed(list(_OPTIONS.items())):
            default = f"  [default: {shown[name]}]" if name in shown else ""
            command = click.option(flag, name, help=text + default, **arguments)(command)
        return command

    return add


def server_option(command: F) -> F:
    text = "The program of the servers: trivet, redis, valkey, or the path of redis-server or valkey-server."
    text += "  [default: trivet, on Windows embedded]"
    return click.option("--server", metavar="PROGRAM", callback=_program, help=text)(command)


def program_option(command: F) -> F:
    """Add --server, --endpoint and --tls, for the commands whose servers are temporary."""
    options: tuple[Callable[[F], F], ...] = (
        server_option,
        click.option(
            "--endpoint",
            is_flag=True,
            help="Without a cluster: one address that follows the primary, and resets its connections at a failover.",
        ),
        click.option(
            "--endpoint-port",
            type=click.IntRange(0, 65535),
            metavar="PORT",
            help="The same as --endpoint, on this port.",
        ),
        click.option("--tls", is_flag=True, help="Connect by TLS. Temporary servers get new certificates."),
    )
    for option in reversed(options):
        command = option(command)
    return command


def _program(_ctx: click.Context, _parameter: click.Parameter, value: str | None) -> str | None:
    if value in ("", "embedded", "simulated") and not (IS_WINDOWS and value == "embedded"):
        raise click.BadParameter("expected trivet, redis, valkey, or the path of redis-server or valkey-server")
    return value and _PROGRAMS.get(value, value)


@attrs.frozen
class ServerChoice:
    """What a command line says about temporary servers. None leaves the choice to the command."""

    cluster: bool | None = None
    primaries: int | None = None
    replicas: int | None = None
    sentinels: int | None = None
    proxy: bool = False
    sync: bool | None = None
    port: int | None = None
    password: str = attrs.field(default="", repr=False)
    settings: tuple[str, ...] = ()
    down_after_ms: int | None = None
    server: str | None = None
    endpoint: bool = False
    endpoint_port: int | None = None
    tls: bool = False

    @classmethod
    def take(cls, options: dict[str, Any]) -> "ServerChoice":
        """Remove the values of server_options() and program_option() from the arguments of a command."""
        return cls(**{name: options.pop(name) for name in attrs.fields_dict(cls)})

    @property
    def flags(self) -> list[str]:
        """The options that were given."""
        flags = {"cluster": "--cluster" if self.cluster else "--no-cluster", "settings": "--set"}
        given = [field.name for field in attrs.fields(ServerChoice) if getattr(self, field.name) != field.default]
        return [flags.get(name, f"--{name.replace('_', '-')}") for name in given]

    @property
    def _has_endpoint(self) -> bool:
        return self.endpoint or self.endpoint_port is not None

    def applied_to(self, usual: "GroupSpec") -> "GroupSpec":
        """Return the usual servers of a command, changed by the options. Raises UsageError or PlanError."""
        layout = attrs.evolve(usual, server=self.server or usual.server)
        if self.sync and not layout.is_trivet:
            raise click.UsageError(f"--sync cannot run on {layout.server}: only Trivet replicates synchronously")
        return attrs.evolve(
            layout,
            shape=self._shape(layout),
            proxy=self.proxy,
            endpoint=self._has_endpoint,
            endpoint_port=self.endpoint_port or None,
            tls=self.tls,
            sync=bool(self.sync),
            password=self.password,
            port=self.port or None,
            settings=self._settings(layout.is_trivet),
        )

    def _shape(self, usual: "GroupSpec") -> Shape:
        is_cluster = self.cluster
        front = "--proxy" if self.proxy else "--endpoint" if self._has_endpoint else None
        if is_cluster is None:
            is_cluster = self.primaries is not None or (usual.shape.is_cluster and not front)
        if is_cluster and front:
            raise click.UsageError(f"{front} stands before one primary, and cannot serve a cluster")
        if self.down_after_ms is not None and self.down_after_ms < 1:
            raise click.UsageError("--down-after-ms must be at least 1")
        if is_cluster:
            # The sentinels of Redis cannot watch a cluster.
            has_sentinels = self.sync or (usual.shape.sentinels and usual.is_trivet)
            shape = Shape(sentinels=SENTINELS_MIN if has_sentinels else 0)
        else:
            shape = Shape(1, 0, 0, is_cluster=False) if self._is_one_node(usual) else Shape(1, is_cluster=False)
        counts = {name: getattr(self, name) for name in ("primaries", "replicas", "sentinels")}
        given = {name: count for name, count in counts.items() if count is not None}
        return attrs.evolve(shape, down_after_ms=self.down_after_ms or usual.shape.down_after_ms, **given)

    def _is_one_node(self, usual: "GroupSpec") -> bool:
        if self.replicas or self.sentinels or self.proxy or self._has_endpoint or self.sync:
            return False
        # Replicas without sentinels would never take over, and sentinels without replicas could do nothing.
        return 0 in (self.replicas, self.sentinels) or (self.cluster is None and not usual.shape.replicas)

    def _settings(self, is_trivet: bool) -> dict[str, str]:
        settings: dict[str, str] = {}
        for name, value in (parse_setting(text, is_trivet) for text in self.settings):
            # A setting such as `user` can have several lines. Spaces keep their keys apart, and mean nothing in a line.
            settings[name + " " * len(settings) if name in settings else name] = value
        return settings


def parse_setting(text: str, is_trivet: bool = True) -> tuple[str, str]:
    """Return the name and value in `NAME=VALUE`. Raises PlanError if nodes would not accept them.

    Redis and Valkey have settings that Trivet does not know, so they check theirs when they start.
    """
    name, _, value = text.partition("=")
    if not re.fullmatch(r"[\w-]+", name):
        raise PlanError(f"--set {text}: write it as NAME=VALUE")
    if option := {**PLANNED_SETTINGS, MODE_SETTING: "--sync"}.get(name.lower()):
        raise PlanError(f"--set cannot change {name}: {_advice(option)}")
    if not is_trivet:
        return name, value
    commands = _command_names() if name.lower() == "rename-command" else []
    try:
        load_config(setting_options([(name, value)]), lambda _: [], commands)
    except ConfigError as error:
        raise PlanError(f"--set {text}: {str(error).splitlines()[-1]}") from error
    return name, value


def _advice(option: str) -> str:
    """Recommend an option of `trivet up`, if the current command has it."""
    parameters = click.get_current_context().command.params
    known = {name for each in parameters for name in (*each.opts, *each.secondary_opts)}
    if option == "--no-cluster":
        return "use --no-cluster or --cluster"
    return f"use {option}" if option in known else f"only `trivet up` has {option}"


def _command_names() -> list[str]:
    from trivet_node.commands.table import COMMANDS  # noqa: PLC0415 (all commands of a node: that takes long)

    return [command.name for command in COMMANDS]
