"""LSET, LTRIM, LREM and LINSERT: change the middle of a list. (Redis: group "list"; t_list.c.)"""

from typing import Final

from mypy_extensions import i64

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, index_range, integer, option
from trivet_node.commands.key_changes import finish_removal
from trivet_node.commands.lists.lists import find_list, parse_index
from trivet_node.server.connections.notifications import LIST, notify
from trivet_node.server.state import Server
from trivet_wire import errors

_INDEX_OUT_OF_RANGE: Final = b"ERR index out of range"


def lset(server: Server, client: Client, arguments: list[bytes]) -> None:
    """LSET key index element."""
    database = client.database
    key = arguments[1]
    value = find_list(database, key)
    if value is None:
        raise CommandError(errors.NO_SUCH_KEY)
    index = parse_index(arguments[2], value)
    if index < 0:
        raise CommandError(_INDEX_OUT_OF_RANGE)
    value.replace(index, arguments[3], server.encoding_limits.list_max_listpack_size)
    client.reply.ok()
    database.modified(key)
    notify(server, LIST, b"lset", key, database)


def ltrim(server: Server, client: Client, arguments: list[bytes]) -> None:
    """LTRIM key start stop."""
    start = integer(arguments[2])
    last = integer(arguments[3])
    database = client.database
    key = arguments[1]
    value = find_list(database, key)
    if value is not None:
        length = value.length()
        first, stop = index_range(start, last, int(length))
        value.drop(length - stop, False)
        value.drop(first, True)
        notify(server, LIST, b"ltrim", key, database)
        finish_removal(server, database, key, value.length() == 0, length - stop + first)
    client.reply.ok()


def lrem(server: Server, client: Client, arguments: list[bytes]) -> None:
    """LREM key count element."""
    count = integer(arguments[2])
    database = client.database
    key = arguments[1]
    value = find_list(database, key)
    if value is None:
        client.reply.integer(0)
        return
    most: i64 = min(abs(count), INTEGER_MAX) if count != 0 else INTEGER_MAX
    number = value.remove(arguments[3], most, count < 0, server.encoding_limits.list_max_listpack_size)
    if number != 0:
        notify(server, LIST, b"lrem", key, database)
        finish_removal(server, database, key, value.length() == 0, number)
    client.reply.integer(number)


def linsert(server: Server, client: Client, arguments: list[bytes]) -> None:
    """LINSERT key BEFORE | AFTER pivot element."""
    place = option(arguments[2])
    if place not in (b"AFTER", b"BEFORE"):
        raise CommandError(errors.SYNTAX)
    database = client.database
    key = arguments[1]
    value = find_list(database, key)
    if value is None:
        client.reply.integer(0)
    elif value.insert(arguments[3], arguments[4], place == b"AFTER", server.encoding_limits.list_max_listpack_size):
        database.modified(key)
        notify(server, LIST, b"linsert", key, database)
        client.reply.integer(value.length())
    else:
        client.reply.integer(-1)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("lset", 4, lset, WRITE | DENYOOM, "list", KeySpec("RW update")),
    Command("ltrim", 4, ltrim, WRITE, "list", KeySpec("RW delete")),
    Command("lrem", 4, lrem, WRITE, "list", KeySpec("RW delete")),
    Command("linsert", 5, linsert, WRITE | DENYOOM, "list", KeySpec("RW insert")),
)
