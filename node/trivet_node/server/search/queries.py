"""Runs FT.SEARCH, FT.AGGREGATE, FT.INFO and FT.TAGVALS. `arguments[0]` must be the original name of the command.

A query reads database 0, whichever one its client has selected. It records no access to the keys that it finds.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, final

from trivet_node.clients.client import Client
from trivet_node.server.search import upkeep, waiting
from trivet_node.server.search.cluster.usage import needs_shards
from trivet_node.server.search.rights import key_filter, rights_of
from trivet_node.server.state import Server
from trivet_node.values.progress import PROGRESS
from trivet_wire.errors import CommandError

if TYPE_CHECKING:
    from trivet_node.search.definitions import IndexDefinition
    from trivet_node.search.requests import Request
    from trivet_node.server.search.live import LiveIndex

TIMED_OUT: Final = b"Timeout limit was reached"


@final
class _TimeLimit:
    """The time limit of a request that begins to run now. Its checks also count as progress."""

    def __init__(self, server: Server, timeout_ms: int) -> None:
        self._server: Server = server
        self._timeout_ms: int = timeout_ms
        self._begin_ms: int = server.stopwatch.clock.monotonic_ms()

    def check(self) -> None:
        PROGRESS.report()
        if 0 < self._timeout_ms < self._server.stopwatch.clock.monotonic_ms() - self._begin_ms:
            raise CommandError(TIMED_OUT)


def run_query(
    server: Server, client: Client, arguments: list[bytes], finish: "Callable[[Request[Any, Any], Any], None]"
) -> None:
    """Run a query, and call `finish` with the request and its result. Raises CommandError.

    If the index is incomplete, block the client instead. Its handler then runs again later. FT.INFO never waits.
    If other shards have a part, also block the client. `finish` is then called later.
    """
    if needs_shards(server, client, False):
        from trivet_node.server.search.cluster.commands import start_query  # noqa: PLC0415 (loaded at first use)

        start_query(server, client, arguments, lambda request, parts: _merge(server, request, parts), finish)
        return
    command = arguments[0].upper()
    live = upkeep.open_index(server, upkeep.resolve(server, command, arguments[1]))
    request = parse_query(server, live.definition, arguments, server.config.search_default_dialect)
    if command == b"FT.INFO":
        upkeep.catch_up(server, live)
    elif not waiting.is_ready(server, client, live, arguments, timeout_of(server, request)):
        return
    live.uses += 1
    part = run_local_part(server, request, live, rights_of(client, arguments), is_only_part=True)
    result = _merge(server, request, [part])
    if command == b"FT.INFO":
        result.is_indexing = not upkeep.is_complete(server, live)
        result.percent_indexed = live.built_share()
        result.uses = live.uses
        result.cursors = server.search.cursor_count(live.entry.name)
    finish(request, result)


def _merge(server: Server, request: "Request[Any, Any]", parts: list[Any]) -> Any:
    limit = _TimeLimit(server, timeout_of(server, request))
    return guarded(server, lambda: request.merge(parts, limit.check, server.random))


def guarded(server: Server, compute: Callable[[], Any]) -> Any:
    """Return the result of a computation that changes nothing. Raises only CommandError.

    Libraries get the user's vectors and words, and may raise anything for them. The connection can stay open then.
    """
    try:
        return compute()
    except CommandError:
        raise
    except Exception as error:
        server.log.exception("A search has failed")
        raise CommandError(b"ERR The search has failed with " + upkeep.describe(error)) from None


def parse_query(
    server: Server, definition: "IndexDefinition", arguments: list[bytes], dialect: int
) -> "Request[Any, Any]":
    """The extra must have been loaded. Raises CommandError."""
    request: Request[Any, Any] = guarded(server, lambda: _parse(definition, arguments, dialect))
    return request


def _parse(definition: "IndexDefinition", arguments: list[bytes], dialect: int) -> object:
    from trivet_node.search.parsers import parse_request  # noqa: PLC0415 (loaded at first use)

    return parse_request(definition, arguments, dialect)


def timeout_of(server: Server, request: "Request[Any, Any]") -> int:
    """Return the time limit of a request in milliseconds; 0 if it has none."""
    return server.config.search_timeout if request.timeout_ms is None else request.timeout_ms


def run_local_part(
    server: Server,
    request: "Request[Any, Any]",
    live: "LiveIndex",
    rights: list[bytes] | None,
    *,
    slots: bytes = b"",
    hidden: list[bytes] | None = None,
    is_only_part: bool = False,
) -> Any:
    """Return this node's part of a result. upkeep.catch_up() must just have succeeded. Raises CommandError.

    View explains the last three arguments.
    """
    from trivet_node.search.views import View  # noqa: PLC0415 (loaded at first use)

    may_see = key_filter(rights, live.definition.prefixes)
    limit = _TimeLimit(server, timeout_of(server, request))
    view = View(live.visible_value, hidden, slots, may_see, limit.check, is_only_part=is_only_part)
    return guarded(server, lambda: request.run_part(live.index, view))
