"""SELECT, DBSIZE, FLUSHDB, FLUSHALL and SWAPDB. (Redis: groups "connection" and "server".)"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import FAST, LOADING, READONLY, STALE, WRITE, Command, CommandError
from trivet_node.commands.arguments import option, parse_database, require_several_databases, small_integer
from trivet_node.keyspace.databases import flush_all, flush_database, swap_databases
from trivet_node.server.persistence import snapshots
from trivet_node.server.search import sharing as search
from trivet_node.server.state import Server
from trivet_wire import errors


def select(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SELECT index."""
    index = small_integer(arguments[1])
    if index != 0:
        require_several_databases(server, b"ERR SELECT is not allowed in cluster mode")
    client.database = parse_database(server, arguments[1])
    client.reply.ok()


def dbsize(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DBSIZE."""
    client.reply.integer(client.database.size)


def flushdb(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FLUSHDB [ASYNC | SYNC]. As in Redis, it is propagated even if there are no keys."""
    _check_mode(arguments)
    flush_database(client.database)
    search.flush(server)
    server.propagation.rewrite_as([arguments])
    client.reply.ok()


def flushall(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FLUSHALL [ASYNC | SYNC]. As in Redis, it is propagated even if there are no keys."""
    _check_mode(arguments)
    flush_all(server.keyspace)
    search.flush(server)
    snapshots.schedule_replacement(server)
    # As in Redis, this counts as a change even if there are no keys, so that the next snapshot is due.
    server.keyspace.dirty += 1
    server.propagation.rewrite_as([arguments])
    client.reply.ok()


def _check_mode(arguments: list[bytes]) -> None:
    """Check the mode. Both modes do the same: the keys disappear at once, their memory is freed in small steps."""
    if len(arguments) > 2 or (len(arguments) == 2 and option(arguments[1]) not in (b"ASYNC", b"SYNC")):
        raise CommandError(errors.SYNTAX)


def swapdb(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SWAPDB index1 index2."""
    if server.config.cluster_enabled:
        raise CommandError(b"ERR SWAPDB is not allowed in cluster mode")
    first = small_integer(arguments[1], b"ERR invalid first DB index")
    second = small_integer(arguments[2], b"ERR invalid second DB index")
    count = server.keyspace.database_count()
    if not (0 <= first < count and 0 <= second < count):
        raise CommandError(errors.DB_INDEX_OUT_OF_RANGE)
    swap_databases(server.keyspace, first, second)
    client.reply.ok()


COMMANDS: Final[tuple[Command, ...]] = (
    Command("select", 2, select, LOADING | STALE | FAST, "connection"),
    Command("dbsize", 1, dbsize, READONLY | FAST, "keyspace"),
    Command("flushdb", -1, flushdb, WRITE, "dangerous keyspace"),
    Command("flushall", -1, flushall, WRITE, "dangerous keyspace"),
    Command("swapdb", 3, swapdb, WRITE | FAST, "dangerous keyspace"),
)
