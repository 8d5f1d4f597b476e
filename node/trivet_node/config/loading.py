"""Read redis.conf and the command line into a Config.

    trivet node [file.conf] [-] [--option value ...] [-]

Options of the command line are treated as further lines of the file, so that they override it. `include` reads another
file in its place. The text of a ConfigError is for standard error, before the node exits with status 1.
(Redis: main, loadServerConfig.)
"""

import errno
import os.path
import re
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from trivet_node.config.in_sync import sync_conflict
from trivet_node.config.kinds import SettingError
from trivet_node.config.options import list_without_effect
from trivet_node.config.settings import SETTINGS, USERS_MARK, Config
from trivet_wire.acl.newer_names import NEWER_COMMANDS
from trivet_wire.config_text import is_utf8, lines_of, option_lines, without_secrets, words_of
from trivet_wire.newer_options import FIXED_OPTIONS, NO_EFFECT_REASONS, OLDER_NAMES, older_value, refusal
from trivet_wire.version import REDIS_VERSION

# Takes a path or a glob pattern, and returns the texts of the files. Raises OSError if a path cannot be read.
ReadFiles = Callable[[str], list[str]]

# The path that stands for the standard input.
STANDARD_INPUT: Final = "-"
_NESTED_INCLUDES_MAX: Final = 16
_BLANKS: Final = " \t\r\n"
# The files of the modules for JSON and search of Redis and Valkey, such as rejson.so, libsearch.so, or
# redisearch.Linux-x86_64.2.10.20.so. Trivet has their commands itself.
_BUILT_IN_MODULE: Final = re.compile(
    r"(lib)?(rejson|redisjson|redisearch|json|search|valkey-?json|valkey-?search)([.-].*)?\.(so|dylib)", re.IGNORECASE
)
# Settings of older versions. Redis 7.0 ignores them. (Redis: config.c deprecated_configs.)
_FORMER: Final = frozenset(["list-max-ziplist-entries", "list-max-ziplist-value", "lua-replicate-commands"])


class ConfigError(Exception):
    """The configuration is invalid. The message is the one of Redis, for standard error.

    `source` is the file that contains the line, "standard input" or "the command line", or empty.
    """

    def __init__(self, message: str, source: str = "") -> None:
        super().__init__(message)
        self.source = source


def load_config(arguments: Sequence[str], read_files: ReadFiles, commands: Iterable[str] = ()) -> Config:
    """Return the configuration for the command line `trivet node ARGUMENTS`. Raises ConfigError.

    `commands` are the names of all commands, for `rename-command`.
    """
    config = Config()
    loader = _Loader(config, read_files, set(commands))
    # Line numbers as in redis-server: standard input continues after the file, and the options after both.
    last = 1
    options = list(arguments)
    if options and not options[0].startswith("-"):
        config.config_file = os.path.abspath(options.pop(0))
        lines = loader.read(config.config_file)
        loader.load(lines, config.config_file)
        last = len(lines)
    if STANDARD_INPUT in (options[:1] + options[-1:]):
        options.remove(STANDARD_INPUT)
        lines = loader.read(STANDARD_INPUT)
        loader.load(lines, "standard input", last)
        last += len(lines) - 1
    lines = option_lines(options)
    loader.load(lines, "the command line", last + 1)
    config.user_options = [line for line in lines if line.lower().partition(" ")[0] in ("user", "requirepass")]
    loader.finish()
    return config


class _Loader:
    """Applies lines to `config`."""

    def __init__(self, config: Config, read_files: ReadFiles, commands: set[str]) -> None:
        self.config = config
        self.read_files = read_files
        # The present names of all commands.
        self.commands = commands
        self.nesting = 0
        # Where each user is defined. All included files count as one source, the empty text.
        self.user_sources: dict[str, str] = {}
        # The names of the settings that were given.
        self.given: set[str] = set()
        # Options and values of newer servers that have no effect, with the reasons.
        self.ignored: dict[str, str] = {}

    def read(self, path: str) -> list[str]:
        """Return the lines of the file `path`, or of all files that match it if it is a pattern."""
        try:
            texts = self.read_files(path)
        except OSError as error:
            if error.errno == errno.EILSEQ:
                raise ConfigError(f"Cannot read the configuration '{error.filename}': {error.strerror}.") from error
            raise ConfigError(f"Cannot read the configuration '{path}': {error.strerror}. Check the path.") from error
        return [line for text in texts for line in lines_of(text)]

    def load(self, lines: list[str], source: str, first: int = 1) -> None:
        """Apply lines of redis.conf. The first line has the number `first`."""
        for number, line in enumerate(lines, first):
            stripped = line.strip(_BLANKS)
            if stripped.startswith(USERS_MARK) and not self.nesting:
                self.config.saved_users_version = stripped.removeprefix(USERS_MARK)
            if not stripped or stripped.startswith("#"):
                continue
            if not is_utf8(stripped):
                # Values can be any bytes, and a rewrite may have stored them.
                self.config.warnings.append(
                    f"WARNING: line {number} of {source} is not text in UTF-8, so its bytes count as they are. "
                    "If it has a password or a name with accents, save the file as UTF-8."
                )
            try:
                self._apply(stripped, source)
            except SettingError as error:
                place = f"Reading the configuration file, at line {number}\n>>> '{without_secrets(stripped)}'\n"
                raise ConfigError(_fatal(place + str(error)), source) from error

    def finish(self) -> None:
        """Complete and check the configuration as a whole."""
        config = self.config
        if self.given.isdisjoint(("save", "appendonly")):
            config.appendonly = True
        config.has_history_setting = "aof-history-seconds" in self.given
        if config.cluster_enabled and config.replicaof is not None:
            raise ConfigError(_fatal("replicaof directive not allowed in cluster mode"))
        if config.replication_mode == "sync" and sync_conflict(config):
            raise ConfigError(_fatal(sync_conflict(config)))
        without_effect = list_without_effect([SETTINGS[name] for name in self.given], config, self.ignored.items())
        if without_effect:
            config.warnings.append(f"WARNING: options without effect here: {without_effect}")

    def _apply(self, line: str, source: str) -> None:
        words = words_of(line)
        if words is None:
            raise SettingError("Unbalanced quotes in configuration line")
        if not words:
            return
        name, values = words[0].lower(), words[1:]
        name = OLDER_NAMES.get(name, name)
        if name in SETTINGS:
            self._set(name, values)
        elif name == "user" and values:
            self._add_user(values, "" if self.nesting else source)
        elif name == "include" and len(values) == 1:
            self._include(values[0])
        elif name == "rename-command" and len(values) == 2:
            self._rename(values[0], values[1])
        elif name == "loadmodule" and values:
            self._skip_module(os.path.basename(values[0]))
        else:
            self._ignore(name, values)

    def _skip_module(self, file_name: str) -> None:
        """Accept a module whose commands Trivet has. Raises SettingError for others, which clients would miss."""
        if _BUILT_IN_MODULE.fullmatch(file_name) is None:
            raise SettingError(
                "Trivet loads no modules, and has only JSON and search built in. "
                f"Remove this line if no client needs {file_name}"
            )
        self.ignored[f"loadmodule {file_name}"] = "JSON and search are built in"

    def _ignore(self, name: str, values: list[str]) -> None:
        """Accept an option of an older or a newer server. Raises SettingError for all others."""
        if name in FIXED_OPTIONS:
            if reason := refusal(name, values):
                raise SettingError(reason)
        elif name in NO_EFFECT_REASONS and values:
            self.ignored[name] = NO_EFFECT_REASONS[name]
        elif name not in _FORMER or len(values) != 1:
            raise SettingError(_directive_error(name, 1 + len(values)))

    def _add_user(self, words: list[str], source: str) -> None:
        """CONFIG REWRITE copies all users to the main file. It overrides included files, and options override it."""
        name, config = words[0], self.config
        earlier = self.user_sources.get(name)
        if earlier == source:
            message = f"Error in user declaration '{name}': Duplicate user found."
            raise SettingError(f"{message} A user can only be defined once in config files")
        if not source:
            config.included_users.append(name)
        if earlier is not None and "" in (earlier, source):
            self.ignored[f"user {name} of an included file"] = "the main file or an option defines it, too"
        if source or earlier is None:
            self.user_sources[name] = source
            config.users = [user for user in config.users if user[0] != name] + [words]

    def _set(self, name: str, values: list[str]) -> None:
        row = SETTINGS[name]
        older = older_value(name, values)
        if older is not None:
            self.ignored[" ".join([name, *values])] = f"Trivet uses '{older}'"
            values = [older]
        if row.kind.many_words and len(values) == 1:
            # All arguments may be in one pair of quotes: save "3600 1".
            values = words_of(values[0]) or []
        current = getattr(self.config, row.attribute)
        value = row.parse(values, current)
        if row.name in self.given:
            value = row.kind.merge(current, value)
        if row.name == "dir":
            # A relative directory starts at the one that an earlier line names.
            value = os.path.join(current, value)
        self.given.add(row.name)
        setattr(self.config, row.attribute, value)
        if self.nesting:
            self.config.included_values[row.name] = value

    def _rename(self, name: str, new_name: str) -> None:
        if name.lower() not in self.commands:
            if name.lower() in NEWER_COMMANDS:
                self.ignored[f"rename-command {name}"] = "there is no such command"
                return
            raise SettingError("No such command in rename-command")
        self.commands.remove(name.lower())
        if new_name.lower() in self.commands:
            raise SettingError("Target command name already exists")
        if new_name:
            self.commands.add(new_name.lower())
        self.config.renamed_commands.append((name, new_name))

    def _include(self, path: str) -> None:
        if self.nesting >= _NESTED_INCLUDES_MAX:
            raise SettingError("too many nested includes")
        self.nesting += 1
        included = os.path.join(self.config.dir, path)
        self.load(self.read(included), included)
        self.nesting -= 1


def _directive_error(name: str, word_count: int) -> str:
    if name == "sentinel" and word_count > 1:
        return "sentinel directive while not in sentinel mode"
    return "Bad directive or wrong number of arguments"


def _fatal(text: str) -> str:
    return f"\n*** FATAL CONFIG FILE ERROR (Redis {REDIS_VERSION}) ***\n{text}"
