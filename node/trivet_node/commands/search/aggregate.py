"""FT.AGGREGATE and FT.CURSOR. search/aggregation/ does their work, and is loaded at first use."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final, cast

from trivet_node.clients.client import Client
from trivet_node.command import FINDS_KEYS, LOADING, READONLY, STALE, Command, container
from trivet_node.commands.documentation import help_
from trivet_node.commands.search.queries import run_query, write_result
from trivet_node.search.arguments import parse_integer, shown
from trivet_node.search.catalog import INDEX
from trivet_node.server.execution.blocking import may_block
from trivet_node.server.search import queries, upkeep, waiting
from trivet_node.server.search.cluster.usage import needs_shards
from trivet_node.server.search.rights import rights_of
from trivet_node.server.state import Server
from trivet_wire.errors import CommandError

if TYPE_CHECKING:
    from trivet_node.search.aggregation.cursors import Batch, Cursors, Prefetch

# Unread rows cause no evictions, so they come on top of maxmemory. Their limit is this part of it.
_PARTS_OF_MAXMEMORY: Final = 4


def aggregate(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.AGGREGATE index query [step or option ...]."""
    owner = _owner(client, arguments[1])

    def open_cursor(request: Any, batch: "Batch") -> None:
        cursor_id = _cursors(server).open(request.definition.name, owner, batch, request.cursor)
        if cursor_id and request.defers_rows and server.cluster is not None:
            _prefetch_and_reply(server, client, request, batch, cursor_id)
        else:
            batch.write(client.reply, cursor_id)

    def finish(request: Any, result: Any) -> None:
        if request.cursor is None:
            write_result(client, request, result)
        elif result.encoded:
            open_cursor(request, result)
        else:
            _ask_shards(server, client, result, 0, partial(open_cursor, request, result))

    run_query(server, client, [b"FT.AGGREGATE", *arguments[1:]], finish)


def cursor_read(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.CURSOR READ index id [COUNT rows]."""
    cursor_id, count = _parse_id(arguments[3]), _parse_count(arguments[4:])
    batch = _cursors(server).begin_read(cursor_id, _owner(client, arguments[2]), count)

    def finish(complete: "Batch") -> None:
        complete.write(client.reply, _cursors(server).end_read(cursor_id, _owner(client, arguments[2]), complete))

    if batch.unread.request is not None and batch.unread.prefetched is None and needs_shards(server, client, False):
        _ask_shards(server, client, batch, cursor_id, partial(finish, batch))
    elif complete := _read_here(server, client, batch, cursor_id, arguments):
        finish(complete)


def cursor_del(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.CURSOR DEL index id."""
    _cursors(server).delete(_parse_id(arguments[3]), _owner(client, arguments[2]))
    client.reply.ok()


def _prefetch_and_reply(server: Server, client: Client, request: Any, first: "Batch", cursor_id: int) -> None:
    """An error only ends the prefetch. If it lasts, the read that needs those rows reports it."""
    prefetch = _cursors(server).begin_prefetch(cursor_id, first)

    def reply() -> None:
        server.search.expire_cursors(server.keyspace.now_ms)
        prefetch.end()
        first.write(client.reply, cursor_id)

    if not prefetch.next_items():
        reply()
    elif may_block(server):
        _ask_shards(server, client, prefetch, cursor_id, reply, is_optional=True)
    else:
        # This node has all slots and has just run the query, but a slot can begin to move before the next read.
        live = upkeep.open_index(server, upkeep.resolve(server, b"FT.AGGREGATE", request.definition.name))
        ready = upkeep.serving_index(server, live, request.needed_fields)
        view = queries.view_of(server, request, ready, rights_of(client, request.arguments))
        with suppress(CommandError):
            while keys := prefetch.next_items():
                prefetch.add(keys, queries.guarded(server, partial(request.rows_of, ready.index, view, keys)))
        reply()


def _ask_shards(
    server: Server,
    client: Client,
    batch: "Batch | Prefetch",
    cursor_id: int,
    finish: Callable[[], None],
    *,
    is_optional: bool = False,
) -> None:
    from trivet_node.server.search.cluster.commands import start_read  # noqa: PLC0415 (loaded at first use)

    start_read(server, client, batch, cursor_id, finish, is_optional=is_optional)


def _read_here(
    server: Server, client: Client, batch: "Batch", cursor_id: int, arguments: list[bytes]
) -> "Batch | None":
    """Return the complete batch, or None if the client must wait. Its handler then runs again with `arguments`."""
    from trivet_node.search.aggregation import cursors  # noqa: PLC0415 (loaded at first use)
    from trivet_node.search.turns import finished  # noqa: PLC0415 (loaded at first use)

    request, rights = batch.unread.request, rights_of(client, [b"FT.AGGREGATE", arguments[2]])
    make: cursors.MakeRows = cursors.unpack
    ready = None
    is_large = min(batch.count, batch.before) > cursors.READ_AT_ONCE and may_block(server)
    turns = (waiting.turns_of(server, client) or queries.new_turns(server)) if is_large else None
    if batch.unread.prefetched is not None:
        make = partial(cursors.look_up, batch.unread.prefetched)
    elif request is not None:
        # A full synchronization can replace an index by another of the same name.
        entry = server.search.catalog.find(INDEX, request.definition.name)
        if entry is None or not request.definition.is_part_of(entry.words):
            raise cursors.not_found(cursor_id)
        ready = queries.ready_index(server, client, upkeep.open_index(server, entry), request, arguments)
        if ready is None:
            return None
        make = partial(request.rows_of, ready.index, queries.view_of(server, request, ready, rights, turns=turns))
    begin = partial(batch.complete, make, client.reply.protocol)
    if turns is None:
        queries.guarded(server, lambda: finished(begin()))
        return batch
    if queries.take_turn(server, turns, (ready, batch.before), begin):
        return cast("Batch", turns.result)
    waiting.wait_for_turn(server, client, arguments[2], arguments, turns)
    return None


def _parse_id(text: bytes) -> int:
    cursor_id = parse_integer(text)
    if cursor_id is None:
        raise CommandError(b"Bad cursor ID")
    return cursor_id


def _parse_count(options: list[bytes]) -> int:
    """Return 0 without COUNT."""
    if not options:
        return 0
    if len(options) != 2 or options[0].upper() != b"COUNT":
        raise CommandError(b"Unknown argument `%b`" % shown(options[2] if len(options) > 2 else options[0]))
    count = parse_integer(options[1])
    if count is None or count < 0:
        raise CommandError(b"Bad value for COUNT: `%b`" % shown(options[1]))
    return count


def _owner(client: Client, index: bytes) -> object:
    """Return the user and its key patterns. After a change of those, a cursor might show keys that are hidden."""
    return None if client.user is None else client.user.name, rights_of(client, [b"FT.AGGREGATE", index])


def _cursors(server: Server) -> "Cursors":
    """Return the cursors as they are now, with the current limit on their memory."""
    from trivet_node.search.aggregation.cursors import Cursors  # noqa: PLC0415 (loaded at first use)

    state = server.search
    cursors = state.cursors
    if cursors is None:
        cursors = state.cursors = Cursors(server.random, state.has_index)
    state.expire_cursors(server.keyspace.now_ms)
    cursors.limit_memory(-(-server.config.maxmemory // _PARTS_OF_MAXMEMORY))
    return cursors


COMMANDS: Final[tuple[Command, ...]] = (
    Command("ft.aggregate", -3, aggregate, READONLY | FINDS_KEYS, "read search"),
    container(
        "ft.cursor",
        Command("ft.cursor|del", 4, cursor_del, READONLY, "read search"),
        Command("ft.cursor|help", 2, help_, LOADING | STALE, "search"),
        Command("ft.cursor|read", -4, cursor_read, READONLY | FINDS_KEYS, "read search"),
    ),
)
