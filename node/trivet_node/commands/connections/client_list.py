"""CLIENT LIST, CLIENT INFO and CLIENT KILL. (Redis: networking.c.)"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.clients.limits import client_class
from trivet_node.command import ADMIN, LOADING, NOSCRIPT, STALE, Command
from trivet_node.server.connections.acl import close_clients
from trivet_node.server.monitoring.client_lines import describe_all
from trivet_node.server.state import Server
from trivet_wire.commands.client_list import KillFilter, listed


def info(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLIENT INFO."""
    client.reply.verbatim(describe_all(server, [client], client, arguments))


def list_(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLIENT LIST [TYPE type] [ID client-id ...]."""
    found = listed(server.clients, client_class, arguments)
    client.reply.verbatim(describe_all(server, found, client, arguments))


def kill(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLIENT KILL address, or CLIENT KILL filter value [filter value ...]."""
    filters = KillFilter(server.users, server.monotonic_ms, arguments)
    close_clients(server, filters.select(server.clients, client_class, client), client)


SUBCOMMANDS: Final[tuple[Command, ...]] = (
    Command("client|info", 2, info, NOSCRIPT | LOADING | STALE, "connection"),
    Command("client|kill", -3, kill, ADMIN | NOSCRIPT | LOADING | STALE, "connection"),
    Command("client|list", -2, list_, ADMIN | NOSCRIPT | LOADING | STALE, "connection"),
)
