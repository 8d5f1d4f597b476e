"""FT.AGGREGATE and FT.CURSOR. search/aggregation/ does their work, and is loaded at first use."""

from functools import partial
from typing import TYPE_CHECKING, Any, Final

from trivet_node.clients.client import Client
from trivet_node.command import FINDS_KEYS, LOADING, READONLY, STALE, Command, container
from trivet_node.commands.documentation import help_
from trivet_node.search.arguments import parse_integer, shown
from trivet_node.search.catalog import INDEX
from trivet_node.server.search import queries, upkeep
from trivet_node.server.search.rights import rights_of
from trivet_node.server.state import Server
from trivet_wire.errors import CommandError

if TYPE_CHECKING:
    from trivet_node.search.aggregation.cursors import Cursors, MakeRows, Unread

# Unread rows cause no evictions, so they come on top of maxmemory. They may take at most this part of it.
_PARTS_OF_MAXMEMORY: Final = 4


def aggregate(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.AGGREGATE index query [step or option ...]."""
    owner = _owner(client, arguments[1])

    def finish(request: Any, answer: Any) -> None:
        if request.cursor is None:
            client.reply.raw(answer)
            return
        make = _row_maker(server, client, answer, arguments, arguments[1])
        assert make is not None, "the aggregation has just brought its index up to date"
        _cursors(server).open(request.definition.name, owner, answer, request.cursor, make).write(client.reply)

    queries.run_query(server, client, [b"FT.AGGREGATE", *arguments[1:]], finish)


def cursor_read(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.CURSOR READ index id [COUNT rows]."""
    cursor_id, count = _parse_id(arguments[3]), _parse_count(arguments[4:])
    cursors = _cursors(server)
    unread = cursors.unread_of(cursor_id, _owner(client, arguments[2]))
    if unread.request is not None:
        from trivet_node.search.aggregation.cursors import not_found  # noqa: PLC0415 (loaded at first use)

        # A full synchronization can replace an index by another of the same name.
        entry = server.search.catalog.find(INDEX, unread.request.definition.name)
        if entry is None or not unread.request.definition.is_part_of(entry.words):
            raise not_found(cursor_id)
    make = _row_maker(server, client, unread, arguments, arguments[2])
    if make is not None:
        cursors.read(cursor_id, count, make).write(client.reply)


def cursor_del(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.CURSOR DEL index id."""
    _cursors(server).delete(_parse_id(arguments[3]), _owner(client, arguments[2]))
    client.reply.ok()


def _row_maker(
    server: Server, client: Client, unread: "Unread", arguments: list[bytes], given_name: bytes
) -> "MakeRows | None":
    """Return None if the client must wait for the index. Its handler then runs again with `arguments`."""
    from trivet_node.search.aggregation.cursors import unpack  # noqa: PLC0415 (loaded at first use)

    request = unread.request
    if request is None:
        return unpack
    live = upkeep.open_index(server, upkeep.resolve(server, b"FT.AGGREGATE", request.definition.name))
    ready = queries.ready_index(server, client, live, request, arguments)
    if ready is None:
        return None
    view = queries.view_of(server, request, ready, rights_of(client, [b"FT.AGGREGATE", given_name]))
    return partial(_make_rows, server, partial(request.rows_of, ready.index, view))


def _make_rows(server: Server, make: Any, keys: list[bytes]) -> Any:
    return queries.guarded(server, partial(make, keys))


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
