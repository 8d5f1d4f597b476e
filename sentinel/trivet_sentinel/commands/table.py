"""The table of all commands, and the way of one request through it.

Each family of commands has its own file with its rows.
"""

from typing import Final

import attrs

from trivet_sentinel.commands import acl, client, command, connection, info, pubsub, sentinel
from trivet_sentinel.commands.state import Client, Command, Server, text
from trivet_sentinel.machine.events import Effect
from trivet_wire import errors
from trivet_wire.acl.categories import CommandCatalog
from trivet_wire.errors import CommandError
from trivet_wire.help import reply_help
from trivet_wire.http_requests import HTTP_WARNING, HTTP_WORDS
from trivet_wire.replies import RESP2

_WHILE_SUBSCRIBED: Final = ("subscribe", "psubscribe", "unsubscribe", "punsubscribe", "ping", "quit", "reset")


def execute(server: Server, caller: Client, request: list[bytes], now_ms: int) -> list[Effect]:
    """Run one request and append the reply to `caller.reply`.

    Carry out the effects and call Server.confirm_save() before you send the reply.
    """
    return server.machine.run(lambda: _run_with_replies(server, caller, request), now_ms)


def _run_with_replies(server: Server, caller: Client, request: list[bytes]) -> None:
    """Run one request, without a reply if the client does not want one (CLIENT REPLY)."""
    is_muted = caller.wants_no_replies or caller.skips_next_reply
    if is_muted:
        caller.reply.mute()
        caller.skips_next_reply = False
    _dispatch(server, caller, request)
    if is_muted:
        server.reply_after_save = None
    if not caller.wants_no_replies:
        caller.reply.unmute()


def _dispatch(server: Server, caller: Client, request: list[bytes]) -> None:
    server.stats.totals.commands += 1
    caller.last_command_ms = server.sentinel.now_ms
    row = TABLE.get(text(request[0]).lower())
    if row is not None and row.subcommands and len(request) > 1:
        row = row.find_subcommand(request[1]) or row
    caller.last_command = "NULL" if row is None else row.name
    if row is None:
        _refuse_unknown(server, caller, request)
        return
    try:
        _admit(server, caller, row, request)
        row.handler(server, caller, request)
    except CommandError as error:
        caller.reply.error(error.text)


def _refuse_unknown(server: Server, caller: Client, request: list[bytes]) -> None:
    if request[0].lower() in HTTP_WORDS:
        server.sentinel.log(HTTP_WARNING)
        caller.must_close = True
    else:
        caller.reply.error(errors.unknown_command(request))


def _admit(server: Server, caller: Client, row: Command, request: list[bytes]) -> None:
    """Raise CommandError if the client may not run the request now."""
    if row.subcommands and len(request) > 1:
        raise CommandError(errors.unknown_subcommand(row.name, request[1]))
    if not row.accepts(request):
        raise CommandError(errors.wrong_arity(row.name))
    if not caller.is_authenticated and server.users.needs_login() and "no_auth" not in row.flags:
        raise CommandError(errors.NO_AUTH)
    acl.check(server, caller, row, request)
    if caller.subscriptions and caller.reply.protocol == RESP2 and row.name not in _WHILE_SUBSCRIBED:
        raise CommandError(errors.not_while_subscribed(row.name))


def _help(server: Server, caller: Client, arguments: list[bytes]) -> None:
    container = server.commands[text(arguments[0]).lower()]
    lines: list[str] = []
    for row in container.subcommands:
        if row.handler is not _help:
            name = row.name.partition("|")[2].upper()
            lines += [f"{name} {row.usage}".rstrip(), f"    {row.summary}"]
    reply_help(caller.reply, container.name.upper(), lines)


def _with_help(row: Command) -> Command:
    """Add the subcommand HELP to a container. It has the categories of the others."""
    if not row.subcommands:
        return row
    name, categories = f"{row.name}|help", row.subcommands[0].given_categories
    added = Command(name, 2, _help, "Show the subcommands", "loading stale", categories)
    return attrs.evolve(row, subcommands=(*row.subcommands, added))


TABLE: Final[dict[str, Command]] = {
    row.name: _with_help(row)
    for row in (
        *acl.COMMANDS,
        *client.COMMANDS,
        *command.COMMANDS,
        *connection.COMMANDS,
        *info.COMMANDS,
        *pubsub.COMMANDS,
        *sentinel.COMMANDS,
    )
}
# Own commands have no categories, so that the rules of users are as in Redis. Own subcommands follow their container.
CATALOG: Final = CommandCatalog(
    {
        found.name: [] if found.is_own else found.categories
        for row in TABLE.values()
        for found in (row, *row.subcommands)
    }
)
