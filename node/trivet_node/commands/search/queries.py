"""FT.SEARCH, FT.INFO and FT.TAGVALS, and the start and the reply of every query. (Redis: group "search".)"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from trivet_node.clients.client import Client
from trivet_node.command import FINDS_KEYS, READONLY, Command
from trivet_node.server.search.cluster.usage import needs_shards
from trivet_node.server.search.queries import run_local_query
from trivet_node.server.state import Server

if TYPE_CHECKING:
    from trivet_node.search.requests import Request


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


def run_query(
    server: Server, client: Client, arguments: list[bytes], finish: "Callable[[Request[Any, Any], Any], None]"
) -> None:
    """Run a query here or on all shards, and call `finish` with the request and its result. Raises CommandError.

    `arguments[0]` must be the original name of the command. If the client has to wait, `finish` is called later.
    The result of a query that has taken turns is its encoded reply. That of a cursor is always its first batch.
    """
    if needs_shards(server, client, False):
        from trivet_node.server.search.cluster.commands import start_query  # noqa: PLC0415 (loaded at first use)

        start_query(server, client, arguments, finish)
    else:
        run_local_query(server, client, arguments, finish)


def write_result(client: Client, request: "Request[Any, Any]", result: object) -> None:
    """Append the reply for a result of run_query()."""
    if isinstance(result, bytes):
        client.reply.raw(result)
    else:
        request.write_reply(client.reply, result)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("ft.search", -3, search, READONLY | FINDS_KEYS, "read search"),
    Command("ft.info", 2, info, READONLY | FINDS_KEYS, "search"),
    Command("ft.tagvals", 3, tagvals, READONLY | FINDS_KEYS, "read slow dangerous search"),
)
