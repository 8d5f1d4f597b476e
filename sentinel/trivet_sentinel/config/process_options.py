"""The options of the process itself: those of redis.conf, and the `sentinel` directives without a group's name."""

from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import attrs

from trivet_sentinel.config.options import BadOption, natural_number, port_number, positive_number, yes_or_no
from trivet_sentinel.config.redis_options import DEFAULT_LINES, UNUSED, WITHOUT_EFFECT
from trivet_sentinel.machine.state import Options
from trivet_wire.addresses import Address, fits_in_address
from trivet_wire.config_text import without_secrets
from trivet_wire.host.disk import Disk
from trivet_wire.host.tls import TlsSettings
from trivet_wire.newer_options import FIXED_OPTIONS, OLDER_NAMES, refusal

WRONG_ARITY: Final = "Bad directive or wrong number of arguments"
_SUPERVISORS: Final = ("no", "upstart", "systemd", "auto")
_SYSLOG_FACILITIES: Final = ("user", *(f"local{number}" for number in range(8)))


class ConfigError(Exception):
    """The configuration is wrong. str() contains the file, the line, the directive and the reason."""


@attrs.frozen
class Directive:
    """One directive. `place` is the file and line, or the command line. `is_included`: it is not in the main file."""

    place: str
    words: list[str]
    is_included: bool = False

    def error(self, reason: str) -> ConfigError:
        return ConfigError(f"{self.place}: '{without_secrets(' '.join(self.words))}': {reason}")


@attrs.define
class Config:
    """The options of the process, and the directives for state_file.restore()."""

    disk: Disk
    path: Path
    port: int = 26379
    external_port: int = 0
    bind: list[str] = attrs.field(factory=lambda: ["*", "-::*"])
    # The address from which links to nodes and other sentinels come. If it is empty, the system chooses.
    bind_source_addr: str = ""
    tls_port: int = 0
    # Whether links to nodes and other sentinels use TLS.
    tls_links: bool = False
    tls: TlsSettings = attrs.field(factory=TlsSettings)
    unix_socket: str = ""
    unix_socket_mode: int = 0
    tcp_backlog: int = 511
    tcp_keepalive_s: int = 300
    idle_timeout_s: int = 0
    protected_mode: bool = True
    max_clients: int = 10_000
    logfile: str = ""
    syslog_enabled: bool = False
    syslog_ident: str = "redis"
    syslog_facility: str = "local0"
    pidfile: str = ""
    daemonize: bool = False
    supervised: str = "no"
    my_id: str = ""
    options: Options = attrs.field(factory=Options)
    lines: list[str] = attrs.field(factory=list)
    sentinel_directives: list[Directive] = attrs.field(factory=list)
    # The words after `sentinel` of the directives in included files.
    included_words: list[list[str]] = attrs.field(factory=list)
    # Lines `user NAME RULES`, for load_users().
    user_directives: list[Directive] = attrs.field(factory=list)
    acl_file: str = ""
    acl_file_auto_save: str = "aclfile"
    acl_log_max: int = 128
    acl_pubsub_default: str = "resetchannels"
    # The names of options that have no effect here, although they have one in Redis.
    without_effect: set[str] = attrs.field(factory=set)

    def included_users(self) -> list[str]:
        return [one.words[1] for one in self.user_directives if one.is_included]


def apply_option(config: Config, name: str, values: list[str]) -> None:
    """Apply one option of redis.conf. Raises BadOption."""
    if name in _OPTIONS:
        _OPTIONS[name](config, values)
    elif name in _FIELDS:
        field, parse = _FIELDS[name]
        setattr(config, field, parse(_single(values)))
    elif name in _TLS_FIELDS:
        change: dict[str, Any] = {name.removeprefix("tls-").replace("-", "_"): _TLS_FIELDS[name](_single(values))}
        config.tls = attrs.evolve(config.tls, **change)
    elif name in WITHOUT_EFFECT:
        if any(values) and not " ".join([name, *values]).startswith(DEFAULT_LINES):
            config.without_effect.add(name)
    elif name in FIXED_OPTIONS:
        if reason := refusal(name, values):
            raise BadOption(reason)
    elif OLDER_NAMES.get(name, name) not in UNUSED:
        raise BadOption(WRONG_ARITY)


def apply_sentinel_directive(config: Config, directive: Directive, values: list[str]) -> None:
    """Apply a global directive, and keep any other for state_file.restore(). Raises BadOption."""
    if not values:
        raise BadOption(WRONG_ARITY)
    name, arguments = values[0].lower(), values[1:]
    if directive.is_included:
        config.included_words.append(values)
    if name in GLOBAL_DIRECTIVES:
        GLOBAL_DIRECTIVES[name](config, [_single(arguments)])
    else:
        config.sentinel_directives.append(directive)


def _single(values: list[str]) -> str:
    if len(values) != 1:
        raise BadOption(WRONG_ARITY)
    return values[0]


def _one_of(*choices: str) -> Callable[[str], str]:
    def parse(text: str) -> str:
        if text.lower() not in choices:
            raise BadOption(f"argument(s) must be one of the following: {', '.join(choices)}")
        return text.lower()

    return parse


log_level: Final = _one_of("debug", "verbose", "notice", "warning", "nothing")


def _permissions(text: str) -> int:
    try:
        return int(text, 8)
    except ValueError as error:
        raise BadOption("argument couldn't be parsed into an octal number") from error


# Options that only set a field of Config.
_FIELDS: Final[dict[str, tuple[str, Callable[[str], object]]]] = {
    "tls-port": ("tls_port", lambda text: port_number(text, lowest=0)),
    "tls-replication": ("tls_links", yes_or_no),
    "bind-source-addr": ("bind_source_addr", str),
    "unixsocket": ("unix_socket", str),
    "unixsocketperm": ("unix_socket_mode", _permissions),
    "tcp-backlog": ("tcp_backlog", natural_number),
    "tcp-keepalive": ("tcp_keepalive_s", natural_number),
    "timeout": ("idle_timeout_s", natural_number),
    "protected-mode": ("protected_mode", yes_or_no),
    "aclfile": ("acl_file", str),
    "aclfile-auto-save": ("acl_file_auto_save", _one_of("aclfile", "yes", "no")),
    "acllog-max-len": ("acl_log_max", natural_number),
    "acl-pubsub-default": ("acl_pubsub_default", _one_of("allchannels", "resetchannels")),
    "maxclients": ("max_clients", positive_number),
    "logfile": ("logfile", str),
    "syslog-enabled": ("syslog_enabled", yes_or_no),
    "syslog-ident": ("syslog_ident", str),
    "syslog-facility": ("syslog_facility", _one_of(*_SYSLOG_FACILITIES)),
    "pidfile": ("pidfile", str),
    "daemonize": ("daemonize", yes_or_no),
    "supervised": ("supervised", _one_of(*_SUPERVISORS)),
}

# Options that set the field of TlsSettings with the same name.
_TLS_FIELDS: Final[dict[str, Callable[[str], object]]] = {
    **dict.fromkeys(["tls-cert-file", "tls-key-file", "tls-key-file-pass"], str),
    **dict.fromkeys(["tls-client-cert-file", "tls-client-key-file", "tls-client-key-file-pass"], str),
    **dict.fromkeys(["tls-ca-cert-file", "tls-ca-cert-dir", "tls-dh-params-file", "tls-protocols", "tls-ciphers"], str),
    "tls-auth-clients": _one_of("no", "yes", "optional"),
    "tls-allow-plain": yes_or_no,
    "tls-check-hostname": yes_or_no,
    "tls-prefer-server-ciphers": yes_or_no,
    "tls-auto-reload-interval": natural_number,
}


def _set_port(config: Config, values: list[str]) -> None:
    config.port = config.options.port = port_number(_single(values), lowest=0)


def _set_external_port(config: Config, values: list[str]) -> None:
    config.external_port = config.options.external_port = port_number(_single(values), lowest=0)


def _set_external_endpoint(config: Config, values: list[str]) -> None:
    text = _single(values)
    host, _, port = text.rpartition(":")
    if text and not (host.strip("[]") and fits_in_address(host)):
        raise BadOption("external-endpoint must be of the form host:port")
    config.options.external_endpoint = Address(host.strip("[]"), port_number(port)) if text else None


def _set_nat_gateway(config: Config, values: list[str]) -> None:
    config.options.nat_gateway = _single(values)


def _set_bind(config: Config, values: list[str]) -> None:
    config.bind = values


def _set_directory(config: Config, values: list[str]) -> None:
    try:
        config.disk.enter(_single(values))
    except OSError as error:
        raise BadOption(f"Can't chdir to '{values[0]}': {error.strerror}") from error


def _set_loglevel(config: Config, values: list[str]) -> None:
    config.options.loglevel = log_level(_single(values))


def _set_password(config: Config, values: list[str]) -> None:
    config.options.requirepass = _single(values)


def _set_server_secret(config: Config, values: list[str]) -> None:
    config.options.server_secret = _single(values)


_OPTIONS: Final[dict[str, Callable[[Config, list[str]], None]]] = {
    "port": _set_port,
    "external-port": _set_external_port,
    "external-endpoint": _set_external_endpoint,
    "nat-gateway": _set_nat_gateway,
    "bind": _set_bind,
    "dir": _set_directory,
    "loglevel": _set_loglevel,
    "requirepass": _set_password,
    "server-secret": _set_server_secret,
}


def _set_my_id(config: Config, values: list[str]) -> None:
    if len(values[0]) != 40:
        raise BadOption("Malformed Sentinel id in myid option.")
    config.my_id = values[0]


def _set_announce_ip(config: Config, values: list[str]) -> None:
    config.options.announce_ip = values[0]


def _set_announce_port(config: Config, values: list[str]) -> None:
    config.options.announce_port = port_number(values[0], lowest=0)


def _set_resolve_hostnames(config: Config, values: list[str]) -> None:
    config.options.resolve_hostnames = yes_or_no(values[0])


def _set_announce_hostnames(config: Config, values: list[str]) -> None:
    config.options.announce_hostnames = yes_or_no(values[0])


def _set_deny_scripts(config: Config, values: list[str]) -> None:
    config.options.deny_scripts_reconfig = yes_or_no(values[0])


def _set_sentinel_user(config: Config, values: list[str]) -> None:
    config.options.sentinel_user = values[0]


def _set_sentinel_pass(config: Config, values: list[str]) -> None:
    config.options.sentinel_pass = values[0]


GLOBAL_DIRECTIVES: Final[dict[str, Callable[[Config, list[str]], None]]] = {
    "myid": _set_my_id,
    "announce-ip": _set_announce_ip,
    "announce-port": _set_announce_port,
    "resolve-hostnames": _set_resolve_hostnames,
    "announce-hostnames": _set_announce_hostnames,
    "deny-scripts-reconfig": _set_deny_scripts,
    "sentinel-user": _set_sentinel_user,
    "sentinel-pass": _set_sentinel_pass,
}
