"""Commands about the connection and the process: PING, HELLO, AUTH, QUIT, RESET, SHUTDOWN."""

from typing import Final

from trivet_sentinel.commands.acl import log_in
from trivet_sentinel.commands.state import Client, Command, Server
from trivet_wire import errors
from trivet_wire.commands.connection import accept_hello, parse_auth, parse_hello
from trivet_wire.errors import CommandError
from trivet_wire.replies import RESP2
from trivet_wire.version import REDIS_VERSION


def _ping(_server: Server, client: Client, arguments: list[bytes]) -> None:
    if len(arguments) > 2:
        client.reply.error(errors.wrong_arity("ping"))
    elif client.subscriptions and client.reply.protocol == RESP2:
        client.reply.bulk_array([b"pong", arguments[1] if len(arguments) == 2 else b""])
    elif len(arguments) == 2:
        client.reply.bulk(arguments[1])
    else:
        client.reply.simple(b"PONG")


def _auth(server: Server, client: Client, arguments: list[bytes]) -> None:
    log_in(server, client, arguments[0], *parse_auth(server.users, arguments))
    client.reply.ok()


def _hello(server: Server, client: Client, arguments: list[bytes]) -> None:
    hello = parse_hello(client, arguments)
    if hello.credentials is not None:
        log_in(server, client, arguments[0], *hello.credentials)
    if not client.is_authenticated and server.users.needs_login():
        raise CommandError(errors.HELLO_WITHOUT_AUTH)
    accept_hello(client, hello, REDIS_VERSION, "sentinel")


def _quit(_server: Server, client: Client, _arguments: list[bytes]) -> None:
    client.reply.ok()
    client.must_close = True


def _reset(server: Server, client: Client, _arguments: list[bytes]) -> None:
    client.channels.clear()
    client.patterns.clear()
    client.name = b""
    client.user = server.users.default
    client.is_authenticated = not server.users.needs_login()
    client.wants_no_replies = client.skips_next_reply = False
    client.reply.unmute()
    client.reply.protocol = RESP2
    client.reply.simple(b"RESET")


def _shutdown(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Stop the process. The options make no difference, because the state is always on disk."""
    if any(option.lower() not in (b"save", b"nosave", b"now", b"force", b"abort") for option in arguments[1:]):
        client.reply.error(errors.SYNTAX)
    elif any(option.lower() == b"abort" for option in arguments[1:]):
        client.reply.error(b"ERR No shutdown in progress.")
    else:
        server.shutdown_requested = True


_FLAGS: Final = "noscript loading stale fast no_auth allow_busy"
_TO_ALL: Final = ("request_policy:all_shards", "response_policy:all_succeeded")

COMMANDS: Final = (
    Command("ping", -1, _ping, "Check that the sentinel replies", "fast", "connection", _TO_ALL),
    Command("auth", -2, _auth, "Log in to the sentinel", _FLAGS, "connection"),
    Command("hello", -1, _hello, "Choose the protocol and describe the sentinel", _FLAGS, "connection"),
    # Redis handles QUIT before it looks for the command.
    Command("quit", -1, _quit, "Close this connection", _FLAGS, "connection", is_own=True),
    Command("reset", 1, _reset, "Return this connection to the state of a new one", _FLAGS, "connection", is_own=True),
    Command("shutdown", -1, _shutdown, "Stop the sentinel", "admin noscript loading stale no_multi allow_busy"),
)
