"""Reads the configuration: sentinel.conf, the files that it includes, then the options of the command line.

The options of the process become a `Config`. state_file.py makes groups and clusters of the other `sentinel ...`
directives. (The sentinel.conf of Redis 7.0 describes the syntax.)
"""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from trivet_sentinel.config.options import BadOption
from trivet_sentinel.config.process_options import (
    WRONG_ARITY,
    Config,
    ConfigError,
    Directive,
    apply_option,
    apply_sentinel_directive,
)
from trivet_sentinel.config.redis_options import WITHOUT_EFFECT
from trivet_wire.config_text import file_text, is_utf8, lines_of, option_lines, words_of
from trivet_wire.host.disk import Disk
from trivet_wire.host.file_lock import FileInUse, FileLock

_NESTED_INCLUDES_MAX: Final = 16


def lock(disk: Disk, path: Path) -> FileLock | None:
    """Lock the configuration file, because it holds the sentinel's ID and votes. Raises ConfigError.

    Return None if another sentinel uses the file.
    """
    try:
        return FileLock(disk, disk.absolute(path))
    except FileInUse:
        return None
    except FileNotFoundError as error:
        raise ConfigError(f"{path}: there is no such config file") from error
    except OSError as error:
        raise ConfigError(f"{path}: can't open config file for writing: {error.strerror}") from error


def load(disk: Disk, path: Path, arguments: Sequence[str] = ()) -> Config:
    """Return the configuration in the file at `path`. `arguments` (`--option value ...`) take precedence.

    Raises ConfigError, also if the file cannot be read.
    """
    config = Config(disk, disk.absolute(path))
    config.lines = _read_lines(disk, path)
    _apply_lines(config, _numbered(path, config.lines))
    _apply_lines(config, [("command line", line) for line in option_lines(arguments)])
    return config


def warning(config: Config) -> str:
    """Return the text about all options without effect, with the reasons. It is empty if there are none."""
    reasons: dict[str, list[str]] = {}
    for name in sorted(config.without_effect):
        reasons.setdefault(WITHOUT_EFFECT[name], []).append(name)
    found = "; ".join(f"{', '.join(names)} ({reason})" for reason, names in reasons.items())
    return found and f"WARNING: options without effect here: {found}"


def _read_lines(disk: Disk, path: Path) -> list[str]:
    try:
        lines = lines_of(file_text(disk.read(path), path))
    except OSError as error:
        raise ConfigError(f"{path}: can't open config file: {error}") from error
    for place, line in _numbered(path, lines):
        # Comments can be in any encoding.
        if _is_directive(line) and not is_utf8(line):
            raise ConfigError(f"{place}: this is not text in UTF-8")
    return lines if lines[-1] else lines[:-1]


def _is_directive(line: str) -> bool:
    return line.lstrip()[:1] not in ("", "#", "\0")


def _numbered(path: Path, lines: list[str]) -> list[tuple[str, str]]:
    """Return (place, line) pairs."""
    return [(f"{path}, line {number}", line) for number, line in enumerate(lines, start=1)]


def _apply_lines(config: Config, lines: Iterable[tuple[str, str]], nesting: int = 0) -> None:
    """Apply (place, line) pairs. `nesting` counts the files that include these lines."""
    for place, line in lines:
        if not _is_directive(line):
            continue
        words = words_of(line)
        if words is None:
            raise Directive(place, [line]).error("Unbalanced quotes in configuration line")
        directive = Directive(place, words, is_included=nesting > 0)
        try:
            _apply(config, directive, nesting)
        except BadOption as error:
            raise directive.error(str(error)) from error


def _apply(config: Config, directive: Directive, nesting: int) -> None:
    name, *values = directive.words
    name = name.lower()
    if name == "sentinel":
        apply_sentinel_directive(config, directive, values)
    elif name == "user":
        config.user_directives.append(directive)
    elif name == "include":
        _include(config, values, nesting + 1)
    else:
        apply_option(config, name, values)


def _include(config: Config, values: list[str], nesting: int) -> None:
    """Apply the lines of the file, or of all files that match the pattern. A pattern may match no file."""
    if len(values) != 1:
        raise BadOption(WRONG_ARITY)
    if nesting > _NESTED_INCLUDES_MAX:
        raise BadOption("too many nested includes")
    for path in config.disk.included(values[0]):
        _apply_lines(config, _numbered(path, _read_lines(config.disk, path)), nesting)
