"""FT.AGGREGATE and FT.CURSOR. search/aggregation/ does their work, and is loaded at first use."""

from typing import TYPE_CHECKING, Any, Final

from trivet_node.clients.client import Client
from trivet_node.command import FINDS_KEYS, LOADING, READONLY, STALE, Command, container
from trivet_node.commands.documentation import help_
from trivet_node.search.arguments import parse_integer, shown
from trivet_node.server.search.queries import run_query
from trivet_node.server.search.rights import rights_of
from trivet_node.server.state import Server
from trivet_wire.errors import CommandError

if TYPE_CHECKING:
    from trivet_node.search.aggregation.cursors import Cursors

# Unread rows count as used memory. They may take at most this part of maxmemory, so that they cannot evict all keys.
_PARTS_OF_MAXMEMORY: Final = 4


def aggregate(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.AGGREGATE index query [step or option ...]."""
    owner = _owner(client, arguments[1])

    def finish(request: Any, table: Any) -> None:
        if request.cursor is None:
            request.write_reply(client.reply, table)
        else:
            _cursors(server).open(request.index_name, owner, table, request.cursor).write(client.reply)

    run_query(server, client, [b"FT.AGGREGATE", *arguments[1:]], finish)


def cursor_read(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.CURSOR READ index id [COUNT rows]."""
    cursor_id, count = _parse_id(arguments[3]), _parse_count(arguments[4:])
    _cursors(server).read(cursor_id, _owner(client, arguments[2]), count).write(client.reply)


def cursor_del(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.CURSOR DEL index id."""
    _cursors(server).delete(_parse_id(arguments[3]), _owner(client, arguments[2]))
    client.reply.ok()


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
        Command("ft.cursor|read", -4, cursor_read, READONLY, "read search"),
    ),
)
