"""COMMAND: describe the commands of the server. (Redis: group "server"; server.c.)"""

from collections.abc import Sequence
from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import FLAG_NAMES, LOADING, STALE, Command, CommandError, KeySpec, keys_with_flags
from trivet_node.commands.documentation import help_, load, reply_descriptions, reply_documentation
from trivet_node.server.state import Server
from trivet_wire.commands.command import reply_list, reply_words
from trivet_wire.replies import ReplyBuffer

_NO_KEYS: Final = b"ERR The command has no key arguments"
# Commands that may have no keys. (Redis: CMD_NO_MANDATORY_KEYS.)
_KEYS_OPTIONAL: Final = frozenset(["eval", "eval_ro", "evalsha", "evalsha_ro", "fcall", "fcall_ro"])
_INVALID: Final = b"ERR Invalid arguments specified for command"


def command(server: Server, client: Client, arguments: list[bytes]) -> None:
    """COMMAND."""
    commands = server.commands()
    client.reply.array(len(commands))
    reply_descriptions(client.reply, reply_info, commands)


def count(server: Server, client: Client, arguments: list[bytes]) -> None:
    """COMMAND COUNT."""
    client.reply.integer(len(server.commands()))


def info(server: Server, client: Client, arguments: list[bytes]) -> None:
    """COMMAND INFO [command-name ...]."""
    if len(arguments) == 2:
        command(server, client, arguments)
        return
    client.reply.array(len(arguments) - 2)
    for name in arguments[2:]:
        found = server.find_command(name)
        if found is None:
            client.reply.null()
        else:
            reply_descriptions(client.reply, reply_info, [found])


def docs(server: Server, client: Client, arguments: list[bytes]) -> None:
    """COMMAND DOCS [command-name ...]."""
    found = server.commands()
    if len(arguments) > 2:
        found = [command for name in arguments[2:] if (command := server.find_command(name)) is not None]
    client.reply.map(len(found))
    reply_descriptions(client.reply, reply_documentation, found)


def list_(server: Server, client: Client, arguments: list[bytes]) -> None:
    """COMMAND LIST [FILTERBY MODULE name|ACLCAT category|PATTERN pattern]."""
    reply_list(client.reply, {found.name: found.categories for found in server.commands_with_subcommands()}, arguments)


def getkeys(server: Server, client: Client, arguments: list[bytes]) -> None:
    """COMMAND GETKEYS command [argument ...]."""
    pairs = _keys_of_request(server, arguments)
    client.reply.bulk_array([key for key, _ in pairs])


def getkeysandflags(server: Server, client: Client, arguments: list[bytes]) -> None:
    """COMMAND GETKEYSANDFLAGS command [argument ...]."""
    pairs = _keys_of_request(server, arguments)
    client.reply.array(len(pairs))
    for key, flags in pairs:
        client.reply.array(2)
        client.reply.bulk(key)
        reply_words(client.reply, flags.split())


def reply_info(reply: ReplyBuffer, command: Command) -> None:
    """Append the ten fields of COMMAND INFO."""
    reply.array(10)
    reply.bulk_text(command.name)
    reply.integer(int(-command.arity if command.last_option else command.arity))
    reply_words(reply, [word for flag, word in FLAG_NAMES if command.flags & flag])
    for position in command.key_range():
        reply.integer(position)
    reply_words(reply, ["@" + category for category in command.categories])
    documentation = load()[command.name]
    tips = documentation.get("tips", [])
    reply.set(len(tips))
    for tip in tips:
        reply.bulk_text(tip)
    reply.set(len(command.key_specs))
    notes = documentation.get("key_notes", [""] * len(command.key_specs))
    for spec, note in zip(command.key_specs, notes, strict=True):
        _reply_key_spec(reply, spec, note)
    _reply_subcommands(reply, command)


def _reply_subcommands(reply: ReplyBuffer, command: Command) -> None:
    if not command.subcommands:
        reply.set(0)
        return
    reply.array(len(command.subcommands))
    for subcommand in command.subcommands.values():
        reply_info(reply, subcommand)


def _reply_key_spec(reply: ReplyBuffer, spec: KeySpec, note: str) -> None:
    reply.map(4 if note else 3)
    if note:
        reply.bulk(b"notes")
        reply.bulk_text(note)
    reply.bulk(b"flags")
    reply_words(reply, spec.flags.split())
    _reply_begin_search(reply, spec)
    _reply_find_keys(reply, spec)


def _reply_begin_search(reply: ReplyBuffer, spec: KeySpec) -> None:
    if spec.is_unknown:
        _reply_search(reply, "begin_search", "unknown", [])
    elif spec.keyword:
        _reply_search(reply, "begin_search", "keyword", [("keyword", spec.keyword), ("startfrom", spec.begin)])
    else:
        _reply_search(reply, "begin_search", "index", [("index", spec.begin)])


def _reply_find_keys(reply: ReplyBuffer, spec: KeySpec) -> None:
    if spec.is_unknown:
        _reply_search(reply, "find_keys", "unknown", [])
    elif spec.keynum >= 0:
        values = [("keynumidx", spec.keynum), ("firstkey", spec.first), ("keystep", spec.step)]
        _reply_search(reply, "find_keys", "keynum", values)
    else:
        values = [("lastkey", spec.last), ("keystep", spec.step), ("limit", spec.limit)]
        _reply_search(reply, "find_keys", "range", values)


def _reply_search(reply: ReplyBuffer, field: str, kind: str, values: Sequence[tuple[str, str | int]]) -> None:
    reply.bulk_text(field)
    reply.map(2)
    reply.bulk(b"type")
    reply.bulk_text(kind)
    reply.bulk(b"spec")
    reply.fields(values)


def _keys_of_request(server: Server, arguments: list[bytes]) -> list[tuple[bytes, str]]:
    """Return the keys of the request after COMMAND GETKEYS, with their flags."""
    found, request = _find_requested_command(server, arguments)
    pairs = keys_with_flags(found, request)
    if not pairs and found.name not in _KEYS_OPTIONAL:
        raise CommandError(_INVALID)
    return pairs


def _find_requested_command(server: Server, arguments: list[bytes]) -> tuple[Command, list[bytes]]:
    """Return the command after COMMAND GETKEYS, and its arguments."""
    request = arguments[2:]
    found = server.command_table.get(request[0].lower())
    if found is not None and found.subcommands and len(request) > 1:
        found = found.subcommands.get(request[1].lower())
    if found is None:
        raise CommandError(b"ERR Invalid command specified")
    if not found.has_keys():
        raise CommandError(_NO_KEYS)
    if not found.accepts(request):
        raise CommandError(b"ERR Invalid number of arguments specified for command")
    return found, request


COMMANDS: Final[tuple[Command, ...]] = (
    Command(
        "command",
        -1,
        command,
        LOADING | STALE,
        "connection",
        subcommands=(
            Command("command|count", 2, count, LOADING | STALE, "connection"),
            Command("command|docs", -2, docs, LOADING | STALE, "connection"),
            Command("command|getkeys", -3, getkeys, LOADING | STALE, "connection"),
            Command("command|getkeysandflags", -3, getkeysandflags, LOADING | STALE, "connection"),
            Command("command|help", 2, help_, LOADING | STALE, "connection"),
            Command("command|info", -2, info, LOADING | STALE, "connection"),
            Command("command|list", -2, list_, LOADING | STALE, "connection"),
        ),
    ),
)
