"""The settings of a proxy, and how their values are read. Those that a node has, too, mean the same here."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

import attrs

from trivet_wire.addresses import Address, parse_address
from trivet_wire.config_text import config_line, file_text, lines_of, option_lines, to_bytes, words_of
from trivet_wire.host.disk import Disk
from trivet_wire.host.tls import TlsSettings
from trivet_wire.memory_sizes import parse_memory
from trivet_wire.server_secret import SERVER_SECRET

_PORT_MAX: Final = 65535
_NUMBER_MAX: Final = 2**62


class ConfigError(Exception):
    """The configuration is wrong. str() contains the place, the setting and the reason."""


@attrs.define
class Config:
    """Each field is the setting with that name. `hold_timeout` is in milliseconds, and the other times in seconds."""

    port: int = 6379
    bind: list[str] = attrs.field(factory=lambda: ["127.0.0.1", "-::1"])
    protected_mode: bool = True
    sentinels: list[Address] = attrs.field(factory=list)
    primary_name: str = "mymaster"
    sentinel_user: str = ""
    sentinel_pass: str = ""
    server_secret: str = ""
    hold_timeout: int = 30_000
    shutdown_timeout: int = 10
    maxclients: int = 10_000
    client_query_buffer_limit: int = 2**30
    reply_buffer_limit: int = 2**30
    subscriber_buffer_limit: int = 32 * 2**20
    tcp_backlog: int = 511
    tcp_keepalive: int = 300
    tls_port: int = 0
    tls_replication: bool = False
    tls: TlsSettings = attrs.field(factory=TlsSettings)
    logfile: str = ""
    loglevel: str = "notice"
    pidfile: str = ""
    daemonize: bool = False
    supervised: str = "no"
    # No setting: the configuration file, if there is one.
    path: Path | None = None


def _number(lowest: int, highest: int = _NUMBER_MAX) -> Callable[[str], int]:
    def parse(text: str) -> int:
        if not (text.isascii() and text.isdigit() and lowest <= int(text) <= highest):
            raise ValueError(f"argument must be a number between {lowest} and {highest}")
        return int(text)

    return parse


def _one_of(*choices: str) -> Callable[[str], str]:
    def parse(text: str) -> str:
        if text.lower() not in choices:
            raise ValueError(f"argument must be one of the following: {', '.join(choices)}")
        return text.lower()

    return parse


def _yes_or_no(text: str) -> bool:
    return _one_of("yes", "no")(text) == "yes"


def _size(text: str) -> int:
    size = parse_memory(text)
    if size is None or not 2**20 <= size <= _NUMBER_MAX:
        raise ValueError("argument must be a memory value of at least 1mb")
    return size


def _addresses(words: list[str]) -> list[Address]:
    addresses = [parse_address(word) for word in words]
    if not all(0 < address.port <= _PORT_MAX for address in addresses):
        raise ValueError("Invalid port number.")
    return list(dict.fromkeys(addresses))


# The settings with one value.
SETTINGS: Final[dict[str, Callable[[str], object]]] = {
    **dict.fromkeys(["port", "tls-port"], _number(0, _PORT_MAX)),
    **dict.fromkeys(["primary-name", "sentinel-user", "sentinel-pass", SERVER_SECRET, "logfile", "pidfile"], str),
    **dict.fromkeys(["protected-mode", "tls-replication", "daemonize"], _yes_or_no),
    **dict.fromkeys(["hold-timeout", "maxclients"], _number(1)),
    **dict.fromkeys(["shutdown-timeout", "tcp-backlog", "tcp-keepalive"], _number(0, 2**31 - 1)),
    **dict.fromkeys(["client-query-buffer-limit", "reply-buffer-limit", "subscriber-buffer-limit"], _size),
    "loglevel": _one_of("debug", "verbose", "notice", "warning", "nothing"),
    "supervised": _one_of("no", "upstart", "systemd", "auto"),
}
# The settings with a list, which may also be written as one value with spaces.
LISTS: Final[dict[str, Callable[[list[str]], object]]] = {"bind": list, "sentinels": _addresses}
# Each sets the field of TlsSettings with its name.
TLS_SETTINGS: Final[dict[str, Callable[[str], object]]] = {
    **{f"tls-{field.name.replace('_', '-')}": str for field in attrs.fields(TlsSettings)},
    "tls-auth-clients": _one_of("no", "yes", "optional"),
    "tls-allow-plain": _yes_or_no,
    "tls-check-hostname": _yes_or_no,
    "tls-prefer-server-ciphers": _yes_or_no,
    "tls-auto-reload-interval": _number(0),
}


def defaults() -> dict[str, str]:
    """Return the default of each setting, as a configuration file would have it."""
    config = Config()
    values = {name: getattr(config, name.replace("-", "_")) for name in [*LISTS, *SETTINGS]}
    values |= {name: getattr(config.tls, name.removeprefix("tls-").replace("-", "_")) for name in TLS_SETTINGS}
    return {name: _written(value) for name, value in sorted(values.items())}


def _written(value: object) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    return " ".join(map(str, value)) if isinstance(value, list) else str(value)


def apply_setting(config: Config, name: str, values: list[str]) -> None:
    """Raises ValueError with the reason."""
    field = name.replace("-", "_")
    if name in LISTS and values:
        setattr(config, field, LISTS[name](" ".join(values).split()))
    elif name in SETTINGS and len(values) == 1:
        setattr(config, field, SETTINGS[name](values[0]))
    elif name in TLS_SETTINGS and len(values) == 1:
        change: dict[str, Any] = {field.removeprefix("tls_"): TLS_SETTINGS[name](values[0])}
        config.tls = attrs.evolve(config.tls, **change)
    else:
        raise ValueError("Bad directive or wrong number of arguments")


def load(disk: Disk, arguments: Sequence[str]) -> Config:
    """Return the settings in `[FILE] [--name value ...]`, and enter the directory `dir`. Raises ConfigError."""
    config = Config()
    if arguments and not arguments[0].startswith("--"):
        path, arguments = Path(arguments[0]), arguments[1:]
        try:
            lines = lines_of(file_text(disk.read(path), path))
        except OSError as error:
            raise ConfigError(f"{path}: can't open config file: {error.strerror}") from error
        config.path = disk.absolute(path) if disk.is_file(path) else None
        for number, line in enumerate(lines, start=1):
            _apply_line(disk, config, f"{path}, line {number}", line)
    for line in option_lines(arguments):
        _apply_line(disk, config, "command line", line)
    if not config.sentinels:
        raise ConfigError('no sentinel is known. Name them all: --sentinels "host:port host:port host:port"')
    if not config.bind or not (config.port or config.tls_port):
        raise ConfigError("the proxy listens nowhere. Set bind, and port or tls-port")
    return config


def save_secret(disk: Disk, path: Path, secret: str) -> None:
    """Replace the secret in a configuration file. Raises OSError."""
    lines = lines_of(file_text(disk.read(path), path).rstrip())
    kept = [line for line in lines if line.lower().split()[:1] != [SERVER_SECRET]]
    disk.replace_file(path, [to_bytes(f"{line}\n") for line in (*kept, config_line(SERVER_SECRET, secret))])


def _apply_line(disk: Disk, config: Config, place: str, line: str) -> None:
    if line.lstrip()[:1] in ("", "#"):
        return
    words = words_of(line)
    if not words:
        raise ConfigError(f"{place}: Unbalanced quotes in configuration line")
    name, values = words[0].lower(), words[1:]
    try:
        if name == "dir" and len(values) == 1:
            disk.enter(values[0])
        else:
            apply_setting(config, name, values)
    except (ValueError, OSError) as error:
        # The values may be a password.
        raise ConfigError(f"{place}: '{name}': {error}") from error
