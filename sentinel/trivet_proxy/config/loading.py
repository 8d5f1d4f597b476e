"""Reads the settings: those of a file in the syntax of redis.conf, then the options of the command line."""

from collections.abc import Sequence
from pathlib import Path

from trivet_proxy.config.settings import Config, ConfigError, apply_setting
from trivet_wire.config_text import file_text, lines_of, option_lines, words_of
from trivet_wire.host.disk import Disk


def load(disk: Disk, arguments: Sequence[str]) -> Config:
    """Return the settings in `[FILE] [--name value ...]`, and enter the directory `dir`. Raises ConfigError."""
    config = Config()
    if arguments and not arguments[0].startswith("--"):
        path, arguments = Path(arguments[0]), arguments[1:]
        try:
            lines = lines_of(file_text(disk.read(path)))
        except OSError as error:
            raise ConfigError(f"{path}: can't open config file: {error.strerror}") from error
        for number, line in enumerate(lines, start=1):
            _apply_line(disk, config, f"{path}, line {number}", line)
    for line in option_lines(arguments):
        _apply_line(disk, config, "command line", line)
    if not config.sentinels:
        raise ConfigError('no sentinel is known. Name them all: --sentinels "host:port host:port host:port"')
    if not config.bind or not (config.port or config.tls_port):
        raise ConfigError("the proxy listens nowhere. Set bind, and port or tls-port")
    return config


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
