"""One set of permissions: commands, keys and channels. Every user has at least one. (Redis: aclSelector.)"""

from collections.abc import Callable, Sequence
from typing import Final

import attrs

from trivet_wire.acl.categories import CATEGORIES, MODULE_CATEGORIES, CommandCatalog
from trivet_wire.acl.newer_names import NEWER_CATEGORIES, NEWER_COMMANDS
from trivet_wire.glob import glob_match

SYNTAX_ERROR: Final = "Syntax error"
UNKNOWN_COMMAND: Final = "Unknown command or category name in ACL"
_KEYS_ALREADY_ALL: Final = (
    "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. "
    "Try 'resetkeys' to start with an empty list of patterns"
)
_CHANNELS_ALREADY_ALL: Final = (
    "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. "
    "Try 'resetchannels' to start with an empty list of channels"
)
_ARGUMENT_OF_SUBCOMMAND: Final = "Allowing first-arg of a subcommand is not supported"
_ONLY_ALL_DATABASES: Final = "Trivet cannot limit a user to some databases: only 'alldbs' is possible"


_REASONS: Final = ("command", "key", "channel")
_COMMAND, _KEY, _CHANNEL = range(3)


class RuleError(ValueError):
    """A rule is wrong. str() is Redis' reason. `rule` is empty if it is not known."""

    def __init__(self, reason: str, rule: bytes = b"") -> None:
        super().__init__(reason)
        self.rule = rule


@attrs.frozen
class KeyAccess:
    """A key of a request, and what the command does with it."""

    key: bytes
    reads: bool
    writes: bool


@attrs.frozen
class ChannelAccess:
    """A channel of a request, or a pattern of channels."""

    channel: bytes
    is_pattern: bool = False


@attrs.frozen
class AccessRequest:
    """What a request needs. `command` is the full name; `is_free`: every client may run it, as AUTH.

    `find_keys` is only called if the user may not use every key.
    """

    command: str
    arguments: Sequence[bytes]
    is_free: bool = False
    find_keys: Callable[[], Sequence[KeyAccess]] = tuple
    channels: Sequence[ChannelAccess] = ()


@attrs.frozen(order=True)
class Denial:
    """Why a request is refused. `refused` is the command, the key or the channel.

    If several selectors refuse a request, the greatest denial counts. (Redis: ACLCheckAllUserCommandPerm.)
    """

    rank: int
    place: int
    refused: bytes

    @property
    def reason(self) -> str:
        """Return `command`, `key` or `channel`."""
        return _REASONS[self.rank]


def channel_denial(channel: bytes) -> Denial:
    return Denial(_CHANNEL, 0, channel)


@attrs.define
class KeyPattern:
    """A pattern of keys, and whether commands may read or write them."""

    pattern: bytes
    reads: bool = True
    writes: bool = True

    def __bytes__(self) -> bytes:
        kind = b"" if self.reads and self.writes else b"%R" if self.reads else b"%W"
        return kind + b"~" + self.pattern


@attrs.define(eq=False)
class Selector:
    """The permissions that `apply()` has collected. `commands` are the full names of the allowed ones.

    With `future_commands`, commands that the server gets later are allowed as well. `first_arguments` allow a refused
    command if its first argument is one of them. `given_rules` are the rules about commands since the last one about
    all commands, without those that a later one repeats or reverses. `described` keeps the result of
    command_rules() until the next rule, because finding it visits all commands many times.
    """

    catalog: CommandCatalog
    commands: set[str] = attrs.field(factory=set)
    all_commands: bool = False
    future_commands: bool = False
    first_arguments: dict[str, list[bytes]] = attrs.field(factory=dict)
    given_rules: list[bytes] = attrs.field(factory=list)
    all_keys: bool = False
    keys: list[KeyPattern] = attrs.field(factory=list)
    all_channels: bool = False
    channels: list[bytes] = attrs.field(factory=list)
    described: bytes | None = None

    def copy(self) -> "Selector":
        return attrs.evolve(
            self,
            commands=set(self.commands),
            first_arguments={name: list(words) for name, words in self.first_arguments.items()},
            given_rules=list(self.given_rules),
            keys=[attrs.evolve(pattern) for pattern in self.keys],
            channels=list(self.channels),
        )

    def apply(self, rule: bytes) -> None:
        """Apply one rule about commands, keys or channels. Raises RuleError."""
        self.described = None
        word = rule.lower()
        if word == b"alldbs" or self._names_missing_command(word):
            return
        if word == b"resetdbs" or word.startswith(b"db="):
            raise RuleError(_ONLY_ALL_DATABASES)
        if word in _SIMPLE_RULES:
            _SIMPLE_RULES[word](self)
        elif rule[:1] in (b"~", b"%"):
            self._add_keys(rule)
        elif rule[:1] == b"&":
            self._add_channel(rule[1:])
        elif rule[:1] in (b"+", b"-"):
            self._apply_to_commands(rule, word)
        else:
            raise RuleError(SYNTAX_ERROR)

    def _apply_to_commands(self, rule: bytes, word: bytes) -> None:
        """Apply a rule with a sign. `word` is the rule in lower case."""
        if word[1:2] == b"@":
            category = word[2:].decode(errors="replace")
            self._set_category(category, allowed=word[:1] == b"+")
            if category in NEWER_CATEGORIES:
                return
        elif word[:1] == b"+":
            self._allow(rule[1:])
        else:
            self.set_command(self._find(word[1:]), allowed=False)
        self.given_rules = [*(known for known in self.given_rules if known[1:] != word[1:]), word]

    def _names_missing_command(self, word: bytes) -> bool:
        name = word[1:].decode(errors="replace")
        return word[:1] in (b"+", b"-") and name in NEWER_COMMANDS and name not in self.catalog

    def _find(self, name: bytes) -> str:
        """Return the full name of a command. Raises RuleError."""
        found = name.decode(errors="replace")
        if found not in self.catalog:
            raise RuleError(UNKNOWN_COMMAND)
        return found

    def set_command(self, name: str, *, allowed: bool) -> None:
        """Allow or refuse a command with all its subcommands."""
        names = (name, *self.catalog.subcommands(name))
        if allowed:
            self.commands.update(names)
        else:
            self.commands.difference_update(names)
            self.all_commands = False
        self.first_arguments.pop(name, None)

    def _set_category(self, category: str, *, allowed: bool) -> None:
        if category not in (*CATEGORIES, *MODULE_CATEGORIES, *NEWER_CATEGORIES):
            raise RuleError(UNKNOWN_COMMAND)
        # Redis 8 has FT.CREATE only in @search. `+@write` does not allow it, but a read-only user must not run it.
        writers = self.catalog.writers if category == "write" and not allowed else ()
        for name in (*self.catalog.in_category(category), *writers):
            self.set_command(name, allowed=allowed)

    def _allow(self, name: bytes) -> None:
        """Allow a command, a subcommand, or a command with one first argument: `+select|0`."""
        container, bar, argument = name.rpartition(b"|")
        if not bar:
            self.set_command(self._find(name.lower()), allowed=True)
            return
        command = self._find(container.lower())
        if "|" in command:
            raise RuleError(_ARGUMENT_OF_SUBCOMMAND)
        if not argument or _has_spaces(argument):
            raise RuleError(SYNTAX_ERROR)
        if self.catalog.subcommands(command):
            self.set_command(self._find(name.lower()), allowed=True)
            return
        allowed = self.first_arguments.setdefault(command, [])
        if argument.lower() not in (known.lower() for known in allowed):
            allowed.append(argument)

    def _add_keys(self, rule: bytes) -> None:
        if self.all_keys:
            raise RuleError(_KEYS_ALREADY_ALL)
        access, _, pattern = rule.partition(b"~")
        letters = access[1:].upper()
        if (access and (len(set(letters)) != len(letters) or letters.strip(b"RW"))) or _has_spaces(pattern):
            raise RuleError(SYNTAX_ERROR)
        reads, writes = not access or b"R" in letters, not access or b"W" in letters
        if not reads and not writes:
            raise RuleError(SYNTAX_ERROR)
        for known in self.keys:
            if known.pattern == pattern:
                known.reads, known.writes = known.reads or reads, known.writes or writes
                return
        self.keys.append(KeyPattern(pattern, reads, writes))

    def _add_channel(self, pattern: bytes) -> None:
        if self.all_channels:
            raise RuleError(_CHANNELS_ALREADY_ALL)
        if _has_spaces(pattern):
            raise RuleError(SYNTAX_ERROR)
        if pattern not in self.channels:
            self.channels.append(pattern)

    def check(self, request: AccessRequest) -> Denial | None:
        """Return why the request is refused, or None if it is allowed."""
        if not request.is_free and not self.all_commands and not self._allows_command(request):
            return Denial(_COMMAND, 0, request.command.encode())
        if not self.all_keys:
            for place, key in enumerate(request.find_keys()):
                if not self.allows_key(key.key, reads=key.reads, writes=key.writes):
                    return Denial(_KEY, place, key.key)
        for place, channel in enumerate(request.channels):
            if not self.allows_channel(channel.channel, is_pattern=channel.is_pattern):
                return Denial(_CHANNEL, place, channel.channel)
        return None

    def may_read_any_key(self) -> bool:
        return self.all_keys or any(known.reads and known.pattern == b"*" for known in self.keys)

    def _allows_command(self, request: AccessRequest) -> bool:
        if request.command in self.commands:
            return True
        allowed = self.first_arguments.get(request.command, ())
        return len(request.arguments) > 1 and request.arguments[1].lower() in (word.lower() for word in allowed)

    def allows_key(self, key: bytes, *, reads: bool, writes: bool) -> bool:
        return self.all_keys or any(
            (known.reads or not reads) and (known.writes or not writes) and glob_match(known.pattern, key)
            for known in self.keys
        )

    def allows_channel(self, channel: bytes, *, is_pattern: bool) -> bool:
        """Return whether the user may use a channel. A pattern of PSUBSCRIBE must itself be one of the rules."""
        if self.all_channels:
            return True
        return channel in self.channels if is_pattern else any(glob_match(known, channel) for known in self.channels)


def _has_spaces(text: bytes) -> bool:
    """Return whether a pattern or name has a character that would break a configuration file."""
    return any(byte in b" \t\n\v\f\r\0" for byte in text)


def is_valid_name(name: bytes) -> bool:
    return not _has_spaces(name)


def _allow_all_commands(selector: Selector) -> None:
    selector.commands = set(selector.catalog.names())
    selector.all_commands = selector.future_commands = True
    selector.first_arguments.clear()
    selector.given_rules.clear()


def _refuse_all_commands(selector: Selector) -> None:
    selector.commands.clear()
    selector.all_commands = selector.future_commands = False
    selector.first_arguments.clear()
    selector.given_rules.clear()


def _set_all_keys(selector: Selector, value: bool) -> None:
    selector.all_keys = value
    selector.keys.clear()


def _set_all_channels(selector: Selector, value: bool) -> None:
    selector.all_channels = value
    selector.channels.clear()


_SIMPLE_RULES: Final[dict[bytes, Callable[[Selector], None]]] = {
    b"allcommands": _allow_all_commands,
    b"+@all": _allow_all_commands,
    b"nocommands": _refuse_all_commands,
    b"-@all": _refuse_all_commands,
    b"allkeys": lambda selector: _set_all_keys(selector, True),
    b"~*": lambda selector: _set_all_keys(selector, True),
    b"resetkeys": lambda selector: _set_all_keys(selector, False),
    b"allchannels": lambda selector: _set_all_channels(selector, True),
    b"&*": lambda selector: _set_all_channels(selector, True),
    b"resetchannels": lambda selector: _set_all_channels(selector, False),
}
