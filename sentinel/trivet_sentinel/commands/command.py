"""COMMAND: describes the commands of a sentinel, which have no keys. (Redis: server.c.)"""

from typing import Final

from trivet_sentinel.commands.acl import find_command
from trivet_sentinel.commands.state import Client, Command, Server
from trivet_wire.commands.command import reply_list, reply_words


def _listed(server: Server) -> list[Command]:
    return [row for row in server.commands.values() if not row.is_own]


def _listed_subcommands(command: Command) -> list[Command]:
    return [row for row in command.subcommands if not row.is_own]


def _command(server: Server, client: Client, _arguments: list[bytes]) -> None:
    rows = _listed(server)
    client.reply.array(len(rows))
    for row in rows:
        _reply_row(client, row)


def _reply_row(client: Client, row: Command) -> None:
    """Append the reply to COMMAND INFO for one command."""
    reply = client.reply
    reply.array(10)
    reply.bulk_text(row.name)
    reply.integer(row.arity)
    reply_words(reply, row.flags.split())
    # The first key, the last key and the step.
    for _position in range(3):
        reply.integer(0)
    reply_words(reply, ["@" + category for category in row.categories])
    reply.set(len(row.tips))
    for tip in row.tips:
        reply.bulk_text(tip)
    reply.set(0)
    subcommands = _listed_subcommands(row)
    if not subcommands:
        reply.set(0)
        return
    reply.array(len(subcommands))
    for subcommand in subcommands:
        _reply_row(client, subcommand)


def _count(server: Server, client: Client, _arguments: list[bytes]) -> None:
    client.reply.integer(len(_listed(server)))


def _list(server: Server, client: Client, arguments: list[bytes]) -> None:
    """COMMAND LIST [FILTERBY MODULE name|ACLCAT category|PATTERN pattern]."""
    rows = [found for row in _listed(server) for found in (row, *_listed_subcommands(row))]
    reply_list(client.reply, {row.name: row.categories for row in rows}, arguments)


def _named(server: Server, names: list[bytes]) -> list[Command | None]:
    """Return the rows of commands by their full names (`config|get`), or all rows without names."""
    if not names:
        return list(_listed(server))
    return [find_command(server.commands, name.split(b"|", 1)) for name in names]


def _info(server: Server, client: Client, arguments: list[bytes]) -> None:
    rows = _named(server, arguments[2:])
    client.reply.array(len(rows))
    for row in rows:
        if row is None:
            client.reply.null()
        else:
            _reply_row(client, row)


def _docs(server: Server, client: Client, arguments: list[bytes]) -> None:
    rows = [row for row in _named(server, arguments[2:]) if row is not None]
    client.reply.map(len(rows))
    for row in rows:
        _reply_documentation(client, row)


def _reply_documentation(client: Client, row: Command) -> None:
    subcommands = _listed_subcommands(row)
    client.reply.bulk_text(row.name)
    client.reply.map(2 if subcommands else 1)
    client.reply.bulk(b"summary")
    client.reply.bulk_text(row.summary)
    if subcommands:
        client.reply.bulk(b"subcommands")
        client.reply.map(len(subcommands))
        for subcommand in subcommands:
            _reply_documentation(client, subcommand)


def _get_keys(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Handle COMMAND GETKEYS and GETKEYSANDFLAGS."""
    if find_command(server.commands, arguments[2:]) is None:
        client.reply.error(b"ERR Invalid command specified")
    else:
        client.reply.error(b"ERR The command has no key arguments")


_FLAGS: Final = "loading stale"
_GROUP: Final = "connection"
_VARIES: Final = ("nondeterministic_output_order",)
_REQUEST: Final = "<full-command>"
_NAMES: Final = "[<command-name> ...]"

COMMANDS: Final = (
    Command(
        "command",
        -1,
        _command,
        "Describe all commands to client libraries",
        _FLAGS,
        _GROUP,
        _VARIES,
        subcommands=(
            Command("command|count", 2, _count, "Count the commands", _FLAGS, _GROUP),
            Command("command|docs", -2, _docs, "Return summaries of commands", _FLAGS, _GROUP, _VARIES, _NAMES),
            Command("command|getkeys", -3, _get_keys, "Find the keys of a request", _FLAGS, _GROUP, (), _REQUEST),
            Command(
                "command|getkeysandflags",
                -3,
                _get_keys,
                "Find the keys of a request, and their use",
                _FLAGS,
                _GROUP,
                usage=_REQUEST,
            ),
            Command("command|info", -2, _info, "Describe commands", _FLAGS, _GROUP, _VARIES, _NAMES),
            Command("command|list", -2, _list, "Return the names of all commands", _FLAGS, _GROUP, _VARIES),
        ),
    ),
)
