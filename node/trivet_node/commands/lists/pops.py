"""LPOP, RPOP and LMPOP. (Redis: group "list"; t_list.c.)"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.clients.client import Client
from trivet_node.command import FAST, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, MultiPopRequest, integer_in, option
from trivet_node.commands.key_changes import finish_removal
from trivet_node.commands.lists.lists import find_list
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.connections.notifications import LIST, notify
from trivet_node.server.state import Server
from trivet_node.values.lists import List
from trivet_wire import errors

# The two ends of a list.
ENDS: Final = (b"LEFT", b"RIGHT")


def lpop(server: Server, client: Client, arguments: list[bytes]) -> None:
    """LPOP key [count]."""
    _pop(server, client, arguments, True)


def rpop(server: Server, client: Client, arguments: list[bytes]) -> None:
    """RPOP key [count]."""
    _pop(server, client, arguments, False)


def _pop(server: Server, client: Client, arguments: list[bytes], at_head: bool) -> None:
    if len(arguments) == 2:
        value = find_list(client.database, arguments[1])
        if value is None:
            client.reply.null()
        else:
            client.reply.bulk(pop_one(server, client.database, arguments[1], value, at_head))
    elif len(arguments) == 3:
        _pop_many(server, client, arguments, at_head)
    else:
        raise CommandError(errors.wrong_arity("lpop" if at_head else "rpop"))


def _pop_many(server: Server, client: Client, arguments: list[bytes], at_head: bool) -> None:
    count = integer_in(arguments[2], 0, INTEGER_MAX, errors.NOT_POSITIVE)
    value = find_list(client.database, arguments[1])
    if value is None:
        client.reply.null_array()
    elif count == 0:
        client.reply.array(0)
    else:
        pop_range(server, client, arguments[1], value, Pop(count, at_head))


def lmpop(server: Server, client: Client, arguments: list[bytes]) -> None:
    """LMPOP numkeys key [key ...] LEFT | RIGHT [COUNT count]."""
    request = MultiPopRequest(arguments, 1, ENDS)
    if not pop_first_list(server, client, request.keys, pop_from(request)):
        client.reply.null_array()


@final
class Pop:
    """The number of elements to pop, and the end. `count` may exceed the length of the list."""

    def __init__(self, count: int, at_head: bool) -> None:
        self.count: int = count
        self.at_head: bool = at_head


def pop_one(server: Server, database: Database, key: bytes, value: List, at_head: bool) -> bytes:
    """Pop one element of the list at `key` and return it."""
    element = value.pop(at_head)
    notify(server, LIST, b"lpop" if at_head else b"rpop", key, database)
    finish_removal(server, database, key, value.length() == 0, 1)
    return element


def pop_range(server: Server, client: Client, key: bytes, value: List, pop: Pop) -> i64:
    """Pop elements and reply with them in the order of popping. Return their number."""
    length = value.length()
    count: i64 = min(pop.count, length)
    elements = value.values(0, count) if pop.at_head else value.values(length - count, length)
    if not pop.at_head:
        elements.reverse()
    client.reply.bulk_array(elements)
    value.drop(count, pop.at_head)
    notify(server, LIST, b"lpop" if pop.at_head else b"rpop", key, client.database)
    finish_removal(server, client.database, key, value.length() == 0, count)
    return count


def pop_from(request: MultiPopRequest) -> Pop:
    return Pop(request.count, request.word == b"LEFT")


def pop_first_list(server: Server, client: Client, keys: list[bytes], pop: Pop) -> bool:
    """Pop from the first list that exists. Return False if there is none."""
    for key in keys:
        value = find_list(client.database, key)
        if value is not None:
            pop_many(server, client, key, value, pop)
            return True
    return False


def pop_many(server: Server, client: Client, key: bytes, value: List, pop: Pop) -> None:
    """Pop from the list at `key`, reply with key and elements, and propagate an LPOP or RPOP."""
    client.reply.array(2)
    client.reply.bulk(key)
    count = pop_range(server, client, key, value, pop)
    server.propagation.rewrite_as([[b"LPOP" if pop.at_head else b"RPOP", key, b"%d" % count]])


def parse_is_left(text: bytes) -> bool:
    """Return whether `text` is LEFT. Only LEFT and RIGHT are valid."""
    word = option(text)
    if word not in ENDS:
        raise CommandError(errors.SYNTAX)
    return word == b"LEFT"


COMMANDS: Final[tuple[Command, ...]] = (
    Command("lpop", -2, lpop, WRITE | FAST, "list", KeySpec("RW access delete")),
    Command("rpop", -2, rpop, WRITE | FAST, "list", KeySpec("RW access delete")),
    Command("lmpop", -4, lmpop, WRITE, "list", KeySpec("RW access delete", keynum=0)),
)
