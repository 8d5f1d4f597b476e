"""Runs the queries, such as FT.SEARCH and FT.INFO. `arguments[0]` must be the original name of the command.

A query reads database 0, whichever one its client has selected. It records no access to the keys that it finds.

Nobody can tell in advance how long a query takes, and working in turns costs up to several times as much. So each query
first runs at once. If that proves long, its work is dropped, and it begins again in turns.

The time limit counts only a query's own turns. Otherwise queries that are each within it would time out together.
"""

import weakref
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final, cast, final

from trivet_node.clients.client import Client
from trivet_node.server.execution.blocking import may_block
from trivet_node.server.search import upkeep, waiting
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

TURN_US: Final = 4000
_AT_ONCE_US: Final = 60_000


@final
class TooLong(CommandError):
    """A query that runs at once should take turns instead."""


@final
class _TimeLimit:
    """The time limit of a request that runs at once from now on, or in `turns`. Its checks also count as progress."""

    def __init__(self, server: Server, timeout_ms: int, is_attempt: bool, turns: "Turns | None") -> None:
        self._server: Server = server
        # The work of `turns` refers to this object. A circle would keep an abandoned query's rows and scans alive.
        self._turns: Callable[[], Turns | None] | None = None if turns is None else weakref.ref(turns)
        self._timeout_ms: int = timeout_ms
        self._begin_ms: int = server.stopwatch.clock.monotonic_ms()
        self._is_attempt: bool = is_attempt
        self._begin_us: int = _lap_us(server) if is_attempt else 0

    def check(self) -> None:
        PROGRESS.report()
        turns = None if self._turns is None else self._turns()
        worked_ms = self._server.stopwatch.clock.monotonic_ms() - self._begin_ms if turns is None else turns.worked_ms()
        if 0 < self._timeout_ms < worked_ms:
            raise CommandError(waiting.TIMED_OUT)
        self.expect(0)

    def expect(self, duration_us: int) -> None:
        if self._is_attempt and _lap_us(self._server) - self._begin_us + duration_us > _AT_ONCE_US:
            raise TooLong(waiting.TIMED_OUT)


def run_local_query(
    server: Server, client: Client, arguments: list[bytes], finish: "Callable[[Request[Any, Any], Any], None]"
) -> None:
    """Run a query that needs no other shard, and call `finish` with the request and its result. Raises CommandError.

    If the index is incomplete, block the client instead. Its handler then runs again later. FT.INFO never waits.
    """
    command = arguments[0].upper()
    live = upkeep.open_index(server, upkeep.resolve(server, command, arguments[1]))
    request = parse_query(server, live.definition, arguments, server.config.search_default_dialect)
    if command == b"FT.INFO":
        upkeep.catch_up(server, live)
        ready: LiveIndex | None = upkeep.serving_index(server, live, request.needed_fields)
    else:
        ready = ready_index(server, client, live, request, arguments)
    if ready is None:
        return
    if command == b"FT.AGGREGATE":
        cast(Any, request).defer_rows()
    rights, turns = rights_of(client, arguments), waiting.turns_of(server, client)
    result: Any = None
    if turns is None:
        live.uses += 1
        begin_us = _lap_us(server)
        is_attempt = command != b"FT.INFO" and may_block(server)
        view = view_of(server, request, ready, rights, is_only_part=True, is_attempt=is_attempt)
        try:
            result = guarded(server, partial(_run_alone, server, client, request, ready, view))
        except TooLong:
            turns = new_turns(server)
            turns.is_long, turns.begin_us = True, begin_us
    elif _take_turn_alone(server, client, ready, request, rights, turns=turns):
        result = turns.result
    if turns is not None and result is None:
        waiting.wait_for_turn(server, client, live.entry.name, arguments, turns)
        return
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


def _run_alone(server: Server, client: Client, request: "Request[Any, Any]", live: "LiveIndex", view: "View") -> object:
    result = request.merge([request.run_part(live.index, view)], view.check_time, server.random)
    if request.cursor is None:
        return result
    from trivet_node.search.answering import first_batch_alone  # noqa: PLC0415 (loaded at first use)
    from trivet_node.search.turns import finished  # noqa: PLC0415 (loaded at first use)

    return finished(first_batch_alone(cast(Any, request), result, live.index, view, int(client.reply.protocol)))


def _take_turn_alone(
    server: Server,
    client: Client,
    live: "LiveIndex",
    request: "Request[Any, Any]",
    rights: list[bytes] | None,
    *,
    turns: "Turns",
) -> bool:
    """Run one turn of a query for which this node has all documents. Return whether it has ended."""
    from trivet_node.search.answering import answer_alone  # noqa: PLC0415 (loaded at first use)

    view = view_of(server, request, live, rights, is_only_part=True, turns=turns)
    begin = partial(answer_alone, request, live.index, view, server.random, int(client.reply.protocol))
    return take_turn(server, turns, (live, rights), begin)


def new_turns(server: Server) -> "Turns":
    from trivet_node.search.turns import Turns  # noqa: PLC0415 (loaded at first use)

    return Turns(server.stopwatch.clock)


def _lap_us(server: Server) -> int:
    return int(server.stopwatch.clock.lap_us())


def take_turn(server: Server, turns: "Turns", basis: object, begin: Callable[[], Any]) -> bool:
    """Do the same as Turns.advance(). Raises only CommandError."""
    return bool(guarded(server, partial(turns.advance, basis, begin, TURN_US)))


def time_check(server: Server, request: "Request[Any, Any]", turns: "Turns | None" = None) -> Callable[[], None]:
    """Return a function that raises CommandError when a request has used up its time, from now on or in `turns`."""
    return _TimeLimit(server, timeout_of(server, request), False, turns).check


def merge_parts(server: Server, request: "Request[Any, Any]", parts: list[Any]) -> Any:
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
    is_attempt: bool = False,
    turns: "Turns | None" = None,
) -> "View":
    """Return what a request may see, with the limit of time_check(). The view of an attempt can raise TooLong."""
    from trivet_node.search.views import View  # noqa: PLC0415 (loaded at first use)

    may_see = key_filter(rights, live.definition.prefixes)
    limit = _TimeLimit(server, timeout_of(server, request), is_attempt, turns)
    return View(
        live.visible_value, hidden, slots, may_see, limit.check, is_only_part=is_only_part, expect_work=limit.expect
    )


def run_local_part(server: Server, request: "Request[Any, Any]", live: "LiveIndex", view: "View") -> Any:
    """Return this node's part of a result. upkeep.catch_up() must just have succeeded. Raises CommandError."""
    return guarded(server, partial(request.run_part, live.index, view))
