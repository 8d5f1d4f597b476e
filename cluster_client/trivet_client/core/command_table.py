"""Finds the keys and flags of commands: of the known ones, and of those in the server's reply to COMMAND.

Redis 7 sends key specifications: the begin (an index, or the argument after a keyword), and the keys there (a range, or
a count with this many keys). Older servers send first key, last key and step. If the server does not describe a
command, its first argument counts as its only key. (Redis documentation, "Command key specifications"; COMMAND reply,
fields 3 to 5, 8 and 9.)
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from attrs import Factory, evolve, field, frozen

from trivet_wire.command_facts import GROUPS, SCRIPTS
from trivet_wire.key_specs import KeySpec
from trivet_wire.option_keys import KEY_FINDERS
from trivet_wire.reply_parsing import as_dict
from trivet_wire.reply_reader import Reply

_FIRST_ARGUMENT: Final = (KeySpec(keyword=None, begin=1),)


@frozen
class CommandInfo:
    """The keys and flags of one command."""

    key_specs: tuple[KeySpec, ...]
    flags: frozenset[str] = frozenset()
    subcommands: dict[bytes, "CommandInfo"] = field(factory=dict)
    # Calls need these, so they are computed once. A replica can run a command that only reads.
    reads_only: bool = field(init=False, default=Factory(lambda it: "readonly" in it.flags, True))
    has_only_first_key: bool = field(init=False, default=Factory(lambda it: it.key_specs == _FIRST_ARGUMENT, True))
    # Whether the command can wait for another client, as BLPOP does.
    blocks: bool = field(init=False, default=Factory(lambda it: "blocking" in it.flags, True))

    def key_positions(self, arguments: Sequence[bytes]) -> list[int]:
        """Return the indices of the keys in `arguments`, the command's name included."""
        if (find_keys := KEY_FINDERS.get(arguments[0].lower())) is not None:
            return find_keys(arguments)
        return [position for spec in self.key_specs for position in spec.positions(arguments)]


def _known_commands() -> dict[bytes, CommandInfo]:
    commands: dict[bytes, CommandInfo] = {}
    for places, words, names in GROUPS:
        key_specs, flags = tuple(KeySpec(*place) for place in places), frozenset(words.split())
        commands |= {name: CommandInfo(key_specs, flags) for name in names.encode().split()}
    for name in [name for name in commands if b"|" in name]:
        commands[name.partition(b"|")[0]].subcommands[name] = commands.pop(name)
    # Servers describe the target of SORT as unknown.
    commands[b"sort"] = CommandInfo((KeySpec(None, 1), KeySpec(b"STORE", 2)))
    # Only sentinels have it.
    commands[b"sentinel"] = CommandInfo(())
    # Servers call it a read. But each one moves the cursor, so the client must not repeat it.
    commands[b"ft.cursor"] = CommandInfo(())
    return commands


# Trivet's commands, which include all of Redis 7.0. With them a client routes commands before it has connected, and
# needs no permission for COMMAND.
KNOWN_COMMANDS: Final = _known_commands()


class CommandTable:
    """The commands of a server. `reply` is its reply to COMMAND, which adds to the `known` ones."""

    def __init__(self, reply: Reply = (), known: Mapping[bytes, CommandInfo] | None = None) -> None:
        self._commands = {**(known or {}), **_parse_commands(reply)}

    def describes(self, name: bytes) -> bool:
        return name.lower() in self._commands

    def learn(self, name: bytes, reply: Reply) -> None:
        """Add a command from the reply to COMMAND INFO. The reply need not describe it."""
        name = name.lower()
        self._commands[name] = _parse_commands(reply).get(name) or _undescribed(name)

    def info(self, arguments: Sequence[bytes]) -> CommandInfo:
        """Return the description of the command or subcommand in `arguments`."""
        name = arguments[0].lower()
        info = self._commands.get(name)
        if info is None:
            return _undescribed(name)
        if info.subcommands and len(arguments) > 1:
            return info.subcommands.get(name + b"|" + arguments[1].lower(), info)
        return info


def _undescribed(name: bytes) -> CommandInfo:
    # Servers before Redis 7 only say that the commands for scripts have `movablekeys`.
    return CommandInfo(KNOWN_COMMANDS[name].key_specs if name in SCRIPTS else _FIRST_ARGUMENT)


def _parse_commands(reply: Reply) -> dict[bytes, CommandInfo]:
    return {bytes(entry[0]).lower(): _parse_command(entry) for entry in reply if entry}


def _parse_command(entry: list[Any]) -> CommandInfo:
    flags = frozenset(flag.decode() for flag in entry[2])
    subcommands = _parse_commands(entry[9]) if len(entry) > 9 else {}
    return CommandInfo(_key_specs(entry, flags), flags, subcommands)


def _key_specs(entry: list[Any], flags: frozenset[str]) -> tuple[KeySpec, ...]:
    if len(entry) > 8 and entry[8]:
        specs = (_parse_key_spec(as_dict(each)) for each in entry[8])
        return tuple(spec for spec in specs if spec is not None)
    if "movablekeys" in flags:
        return _undescribed(bytes(entry[0]).lower()).key_specs
    first, last, step = entry[3:6]
    if first == 0:
        return ()
    return (KeySpec(keyword=None, begin=first, last=last - first if last >= 0 else last, step=step),)


def _parse_key_spec(fields: dict[bytes, Any]) -> KeySpec | None:
    """Return the key specification, or None if the server marks the keys as unknown."""
    begin, find = (as_dict(as_dict(fields[step])[b"spec"]) for step in (b"begin_search", b"find_keys"))
    keyword, start = begin.get(b"keyword"), begin.get(b"index", begin.get(b"startfrom"))
    if start is None or b"keystep" not in find:
        return None
    spec = KeySpec(keyword and keyword.upper(), start, step=find[b"keystep"])
    if b"keynumidx" in find:
        return evolve(spec, count_index=find[b"keynumidx"], first=find[b"firstkey"])
    return evolve(spec, last=find[b"lastkey"], limit=find[b"limit"])
