"""Runs FT.SEARCH, FT.AGGREGATE, FT.INFO and FT.TAGVALS. `arguments[0]` must be the original name of the command.

A query reads database 0, whichever one its client has selected. It records no access to the keys that it finds.
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final, final

from trivet_node.clients.client import Client
from trivet_node.server.execution.blocking import may_block
from trivet_node.server.search import upkeep, waiting
from trivet_node.server.search.cluster.usage import needs_shards
from trivet_node.server.search.rights import key_filter, rights_of
from trivet_node.server.state import Server
from trivet_node.values.progress import PROGRESS
from trivet_wire.errors import CommandError

if TYPE_CHECKING:
    from trivet_node.search.definitions import IndexDefinition
    from trivet_node.search.requests import Request
    from trivet_node.search.turns import Turns
    from trivet_node.search.views import View
    from trivet_node.server.search.live import LiveIndex

# An aggregation takes turns only on an index with more documents than this.
_FEW_DOCUMENTS: Final = 1000
TURN_US: Final = 4000
# The second turn can be a whole tick away, so the first one is long enough for most queries.
_FIRST_TURN_US: Final = 25_000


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
            raise CommandError(waiting.TIMED_OUT)


def run_query(
    server: Server, client: Client, arguments: list[bytes], finish: "Callable[[Request[Any, Any], Any], None]"
) -> None:
    """Run a query, and call `finish` with the request and its result. Raises CommandError.

    If the index is incomplete, block the client instead. Its handler then runs again later. FT.INFO never waits.
    If other shards have a part, also block the client. `finish` is then called later.
    The result of FT.AGGREGATE, which takes turns, is its encoded reply or the rows for its cursor.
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
    ready = live if command == b"FT.INFO" else ready_index(server, client, live, request, arguments)
    if ready is None:
        return
    if waiting.turns_of(server, client) is None:
        live.uses += 1
    if command == b"FT.AGGREGATE":
        _aggregate(server, client, ready, request, arguments, finish=finish)
        return
    view = view_of(server, request, ready, rights_of(client, arguments), is_only_part=True)
    result = _merge(server, request, [run_local_part(server, request, ready, view)])
    if command == b"FT.INFO":
        result.is_indexing = not upkeep.is_complete(server, live)
        result.percent_indexed = live.built_share()
        result.uses = live.uses
        result.cursors = server.search.cursor_count(live.entry.name)
    finish(request, result)


def ready_index(
    server: Server, client: Client, live: "LiveIndex", request: "Request[Any, Any]", arguments: list[bytes]
) -> "LiveIndex | None":
    """Return the index for a request, up to date. None: the client is blocked, and its handler runs again later."""
    serving = upkeep.serving_index(server, live, request.needed_fields)
    return serving if waiting.is_ready(server, client, serving, arguments, timeout_of(server, request)) else None


def _aggregate(
    server: Server,
    client: Client,
    live: "LiveIndex",
    request: Any,
    arguments: list[bytes],
    *,
    finish: "Callable[[Request[Any, Any], Any], None]",
) -> None:
    """Run one turn of an FT.AGGREGATE for which this node has all documents."""
    # In a cluster, the documents of a cursor can move to another shard before they are read.
    if server.cluster is None:
        request.defer_rows()
    rights = rights_of(client, arguments)
    view = view_of(server, request, live, rights, is_only_part=True)
    earlier = waiting.turns_of(server, client)
    turns = new_turns(server) if earlier is None else earlier
    turn_us = TURN_US if server.search.has_waits else _FIRST_TURN_US
    if not (may_block(server) and is_large(live)):
        turn_us = 0
    protocol = int(client.reply.protocol)
    begin = partial(request.answer_alone, live.index, view, server.random, protocol)
    if take_turn(server, turns, (live, rights), begin, turn_us):
        finish(request, turns.result)
    else:
        waiting.wait_for_turn(server, client, live.entry.name, arguments, timeout_of(server, request), turns=turns)


def is_large(live: "LiveIndex") -> bool:
    return len(live.index) > _FEW_DOCUMENTS


def new_turns(server: Server) -> "Turns":
    from trivet_node.search.turns import Turns  # noqa: PLC0415 (loaded at first use)

    return Turns(partial(_lap_us, server))


def _lap_us(server: Server) -> int:
    return int(server.stopwatch.clock.lap_us())


def take_turn(server: Server, turns: "Turns", basis: object, begin: Callable[[], Any], turn_us: int) -> bool:
    """Do the same as Turns.advance(). Raises only CommandError."""
    return bool(guarded(server, partial(turns.advance, basis, begin, turn_us)))


def time_check(server: Server, request: "Request[Any, Any]") -> Callable[[], None]:
    """Return a function that raises CommandError when the time limit of a request has passed from now on."""
    return _TimeLimit(server, timeout_of(server, request)).check


def _merge(server: Server, request: "Request[Any, Any]", parts: list[Any]) -> Any:
    return guarded(server, partial(request.merge, parts, time_check(server, request), server.random))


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
    request: Request[Any, Any] = guarded(server, partial(_parse, definition, arguments, dialect))
    return request


def _parse(definition: "IndexDefinition", arguments: list[bytes], dialect: int) -> object:
    from trivet_node.search.parsers import parse_request  # noqa: PLC0415 (loaded at first use)

    return parse_request(definition, arguments, dialect)


def timeout_of(server: Server, request: "Request[Any, Any]") -> int:
    """Return the time limit of a request in milliseconds; 0 if it has none."""
    return server.config.search_timeout if request.timeout_ms is None else request.timeout_ms


def view_of(
    server: Server,
    request: "Request[Any, Any]",
    live: "LiveIndex",
    rights: list[bytes] | None,
    *,
    slots: bytes = b"",
    hidden: list[bytes] | None = None,
    is_only_part: bool = False,
) -> "View":
    """Return what a request may see. Its time limit begins now. View explains the last three arguments."""
    from trivet_node.search.views import View  # noqa: PLC0415 (loaded at first use)

    may_see = key_filter(rights, live.definition.prefixes)
    return View(live.visible_value, hidden, slots, may_see, time_check(server, request), is_only_part=is_only_part)


def run_local_part(server: Server, request: "Request[Any, Any]", live: "LiveIndex", view: "View") -> Any:
    """Return this node's part of a result. upkeep.catch_up() must just have succeeded. Raises CommandError."""
    return guarded(server, partial(request.run_part, live.index, view))
