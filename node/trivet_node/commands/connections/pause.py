"""CLIENT PAUSE and CLIENT UNPAUSE. (Redis: networking.c.)"""

from typing import Final

from trivet_node.clients.blocking import FOREVER
from trivet_node.clients.client import Client
from trivet_node.clients.pause import BY_COMMAND, EVERYTHING, WRITES
from trivet_node.command import ADMIN, LOADING, NOSCRIPT, STALE, Command
from trivet_node.commands.arguments import timeout_at_ms
from trivet_node.server.connections import pause as server_pause
from trivet_node.server.state import Server
from trivet_wire.commands.client import parse_pause


def pause(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLIENT PAUSE timeout-ms [WRITE|ALL]."""
    timeout_ms, pauses_everything = parse_pause(arguments)
    until_ms = timeout_at_ms(server, timeout_ms)
    if until_ms != FOREVER:
        server_pause.pause(server, BY_COMMAND, EVERYTHING if pauses_everything else WRITES, until_ms)
    client.reply.ok()


def unpause(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLIENT UNPAUSE."""
    server_pause.unpause(server, BY_COMMAND)
    client.reply.ok()


SUBCOMMANDS: Final[tuple[Command, ...]] = (
    Command("client|pause", -3, pause, ADMIN | NOSCRIPT | LOADING | STALE, "connection"),
    Command("client|unpause", 2, unpause, ADMIN | NOSCRIPT | LOADING | STALE, "connection"),
)
