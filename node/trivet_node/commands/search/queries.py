"""FT.SEARCH, FT.INFO and FT.TAGVALS. (Redis: group "search".)"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import FINDS_KEYS, READONLY, Command
from trivet_node.server.search.queries import run_query, write_result
from trivet_node.server.state import Server


def search(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.SEARCH index query [option ...]."""
    _answer(server, client, [b"FT.SEARCH", *arguments[1:]])


def info(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.INFO index."""
    _answer(server, client, [b"FT.INFO", *arguments[1:]])


def tagvals(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.TAGVALS index field."""
    _answer(server, client, [b"FT.TAGVALS", *arguments[1:]])


def _answer(server: Server, client: Client, arguments: list[bytes]) -> None:
    run_query(server, client, arguments, lambda request, result: write_result(client, request, result))


COMMANDS: Final[tuple[Command, ...]] = (
    Command("ft.search", -3, search, READONLY | FINDS_KEYS, "read search"),
    Command("ft.info", 2, info, READONLY | FINDS_KEYS, "search"),
    Command("ft.tagvals", 3, tagvals, READONLY | FINDS_KEYS, "read slow dangerous search"),
)
