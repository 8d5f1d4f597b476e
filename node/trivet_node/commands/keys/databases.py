"""SELECT, DBSIZE, FLUSHDB, FLUSHALL and SWAPDB. (Redis: groups "connection" and "server".)"""

from typing import Final

from trivet_node.clients.client import PRIMARY, Client
from trivet_node.command import FAST, LOADING, READONLY, STALE, WRITE, Command, CommandError
from trivet_node.commands.arguments import option, parse_database, require_several_databases, small_integer
from trivet_node.keyspace.databases import flush_all, flush_database, swap_databases
from trivet_node.persistence.aof_marks import ABSENT_KEY_MAX_BYTES, ABSENT_MARK, DELETE_MARK, Flush, encode_flush
from trivet_node.server.persistence import snapshots
from trivet_node.server.scripting.running import gateway_of
from trivet_node.server.search import sharing as search
from trivet_node.server.state import Server
from trivet_node.values.progress import PROGRESS
from trivet_wire import errors
from trivet_wire.config_text import quoted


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
    report_flush(server, client, "FLUSHDB", int(client.database.size))
    flush_database(client.database)
    if client.database.index == 0:
        search.flush(server)
    server.propagation.rewrite_as([arguments])
    client.reply.ok()


def flushall(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FLUSHALL [ASYNC | SYNC]. As in Redis, it is propagated even if there are no keys."""
    _check_mode(arguments)
    report_flush(server, client, "FLUSHALL", int(server.keyspace.size()))
    flush_all(server.keyspace)
    search.flush(server)
    snapshots.schedule_replacement(server)
    # As in Redis, this counts as a change even if there are no keys, so that the next snapshot is due.
    server.keyspace.dirty += 1
    server.propagation.rewrite_as([arguments])
    client.reply.ok()


def report_delete(server: Server, client: Client, arguments: list[bytes], has_deleted: bool) -> None:
    """Name the sender in the history, so that the undo of a mass delete can leave the deletes of others alone.

    A DEL that finds nothing is not propagated. It can still be a logout, whose session an undo must not bring back.
    """
    sender = _script_caller(server) or client
    if sender.id == 0 or sender.flags & PRIMARY != 0:
        return
    if has_deleted:
        server.aof.append(DELETE_MARK + b"%d\r\n" % int(sender.id))
        return
    head = ABSENT_MARK + b"%d,%d," % (int(sender.id), int(client.database.index))
    for index in range(1, len(arguments)):
        if len(arguments[index]) <= ABSENT_KEY_MAX_BYTES:
            server.aof.append_note(head + arguments[index].hex().encode() + b"\r\n")
        PROGRESS.step()


def _script_caller(server: Server) -> Client | None:
    return gateway_of(server).caller if server.scripts.is_running() else None


def report_flush(server: Server, client: Client, command: str, deleted: int, unit: str = "keys") -> None:
    """Name the sender of a flush in the log, and in the history of the append-only file."""
    script_caller = _script_caller(server)
    sender = client if script_caller is None else script_caller
    if sender.id == 0:
        # The node replays a file, or the writes of a slot migration.
        return
    via = "script" if script_caller is not None else "transaction" if server.call_depth > 1 else ""
    if sender.flags & PRIMARY != 0:
        via = "primary"
    name = sender.name.decode(errors="replace")
    user = "" if sender.user is None else sender.user.name.decode(errors="replace")
    database = int(client.database.index)
    if server.aof.is_timed:
        server.aof.append(encode_flush(Flush(command, database, deleted, sender.id, sender.address, name, user, via)))
    names = "" if server.config.hide_user_data_from_log else f" name={quoted(name)} user={quoted(user)}"
    origin = f"id={sender.id} addr={sender.address}{names} db={database}" + (f" via={via}" if via else "")
    server.log.notice(f"{command} deletes {deleted} {unit} (request from {origin})")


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
