"""Push, read and search: LPUSH, RPUSH, LLEN, LINDEX, LRANGE, LPOS and their variants. (Redis: group "list"; t_list.c.)

Pops are in pops.py, changes in the middle of a list in edits.py.
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, FAST, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, INTEGER_MIN, index_range, integer, integer_in, option
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.connections.notifications import LIST, notify
from trivet_node.server.state import Server
from trivet_node.values.lists import List
from trivet_node.values.long_lists import Search
from trivet_node.values.progress import PROGRESS
from trivet_wire import errors

_ZERO_RANK: Final = (
    b"ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... "
    b"or use negative to start from the end of the list"
)


def find_list(database: Database, key: bytes) -> List | None:
    """Return the list at `key` for a writing command, or None if there is none."""
    return _as_list(database.find(key))


def read_list(database: Database, key: bytes) -> List | None:
    """Return the list at `key` for a reading command, or None if there is none."""
    return _as_list(database.read(key))


def _as_list(value: object) -> List | None:
    if value is None:
        return None
    if not isinstance(value, List):
        raise CommandError(errors.WRONG_TYPE)
    return value


def new_list(database: Database, key: bytes) -> List:
    """Store an empty list at `key` and return it. The caller must add an element."""
    value = List()
    database.put(key, value)
    return value


def lpush(server: Server, client: Client, arguments: list[bytes]) -> None:
    """LPUSH key element [element ...]."""
    _push(server, client, arguments, True, find_list(client.database, arguments[1]))


def rpush(server: Server, client: Client, arguments: list[bytes]) -> None:
    """RPUSH key element [element ...]."""
    _push(server, client, arguments, False, find_list(client.database, arguments[1]))


def lpushx(server: Server, client: Client, arguments: list[bytes]) -> None:
    """LPUSHX key element [element ...]."""
    _push_if_exists(server, client, arguments, True)


def rpushx(server: Server, client: Client, arguments: list[bytes]) -> None:
    """RPUSHX key element [element ...]."""
    _push_if_exists(server, client, arguments, False)


def _push_if_exists(server: Server, client: Client, arguments: list[bytes], at_head: bool) -> None:
    value = find_list(client.database, arguments[1])
    if value is None:
        client.reply.integer(0)
    else:
        _push(server, client, arguments, at_head, value)


def _push(server: Server, client: Client, arguments: list[bytes], at_head: bool, value: List | None) -> None:
    database = client.database
    key = arguments[1]
    changes: i64 = len(arguments) - 2
    if value is None:
        value = new_list(database, key)
        changes -= 1
    limit = server.encoding_limits.list_max_listpack_size
    if len(arguments) == 3:
        value.push(arguments[2], at_head, limit)
    else:
        value.extend(arguments, 2, at_head, limit)
    client.reply.integer(value.length())
    database.modified(key, changes)
    notify(server, LIST, b"lpush" if at_head else b"rpush", key, database)


def llen(server: Server, client: Client, arguments: list[bytes]) -> None:
    """LLEN key."""
    value = read_list(client.database, arguments[1])
    client.reply.integer(0 if value is None else value.length())


def lindex(server: Server, client: Client, arguments: list[bytes]) -> None:
    """LINDEX key index."""
    value = read_list(client.database, arguments[1])
    if value is None:
        client.reply.null()
        return
    index = parse_index(arguments[2], value)
    if index < 0:
        client.reply.null()
    else:
        client.reply.bulk(value.value(index))


def parse_index(text: bytes, value: List) -> i64:
    """Return `text` as an index counted from the head, or -1 if the list has no such element."""
    index = integer(text)
    length = value.length()
    if index < 0:
        index += length
    return index if 0 <= index < length else -1


def lrange(server: Server, client: Client, arguments: list[bytes]) -> None:
    """LRANGE key start stop."""
    start = integer(arguments[2])
    last = integer(arguments[3])
    value = read_list(client.database, arguments[1])
    if value is None:
        client.reply.array(0)
        return
    first, stop = index_range(start, last, int(value.length()))
    client.reply.bulk_array(value.values(first, stop))


def lpos(server: Server, client: Client, arguments: list[bytes]) -> None:
    """LPOS key element [RANK rank] [COUNT num-matches] [MAXLEN len]."""
    options = SearchOptions(arguments)
    count = options.count
    value = read_list(client.database, arguments[1])
    found: list[int] = []
    if value is not None:
        found = value.positions(options.search(arguments[2]))
    if count is not None:
        client.reply.array(len(found))
        for index in found:
            PROGRESS.step()
            client.reply.integer(index)
    elif found:
        client.reply.integer(found[0])
    else:
        client.reply.null()


@final
class SearchOptions:
    """The options of LPOS. `count` is None if COUNT is not given."""

    def __init__(self, arguments: list[bytes]) -> None:
        self.rank: int = 1
        self.count: int | None = None
        self.max_length: int = 0
        for position in range(3, len(arguments), 2):
            word = option(arguments[position])
            if position + 1 == len(arguments):
                raise CommandError(errors.SYNTAX)
            text = arguments[position + 1]
            if word == b"RANK":
                self.rank = _parse_rank(text)
            elif word == b"COUNT":
                self.count = integer_in(text, 0, INTEGER_MAX, b"ERR COUNT can't be negative")
            elif word == b"MAXLEN":
                self.max_length = integer_in(text, 0, INTEGER_MAX, b"ERR MAXLEN can't be negative")
            else:
                raise CommandError(errors.SYNTAX)

    def search(self, element: bytes) -> Search:
        skip = abs(self.rank) - 1
        most = 1 if self.count is None else self.count or INTEGER_MAX
        if self.rank == INTEGER_MIN:
            # Redis cannot negate this number. It then returns all matches and ignores COUNT.
            skip = 0
            most = 1 if self.count is None else INTEGER_MAX
        return Search(element, skip, most, self.max_length or INTEGER_MAX, self.rank < 0)


def _parse_rank(text: bytes) -> int:
    rank = integer(text)
    if rank == 0:
        raise CommandError(_ZERO_RANK)
    return rank


COMMANDS: Final[tuple[Command, ...]] = (
    Command("lpush", -3, lpush, WRITE | DENYOOM | FAST, "list", KeySpec("RW insert")),
    Command("rpush", -3, rpush, WRITE | DENYOOM | FAST, "list", KeySpec("RW insert")),
    Command("lpushx", -3, lpushx, WRITE | DENYOOM | FAST, "list", KeySpec("RW insert")),
    Command("rpushx", -3, rpushx, WRITE | DENYOOM | FAST, "list", KeySpec("RW insert")),
    Command("llen", 2, llen, READONLY | FAST, "list", KeySpec("RO")),
    Command("lindex", 3, lindex, READONLY, "list", KeySpec("RO access")),
    Command("lrange", 4, lrange, READONLY, "list", KeySpec("RO access")),
    Command("lpos", -3, lpos, READONLY, "list", KeySpec("RO access")),
)
