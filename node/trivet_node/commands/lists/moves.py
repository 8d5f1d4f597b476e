"""LMOVE and RPOPLPUSH: move an element from one list to another. (Redis: group "list"; t_list.c.)"""

from typing import Final, final

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, WRITE, Command, KeySpec
from trivet_node.commands.key_changes import finish_removal
from trivet_node.commands.lists.lists import find_list, new_list
from trivet_node.commands.lists.pops import parse_is_left
from trivet_node.server.connections.notifications import LIST, notify
from trivet_node.server.state import Server
from trivet_node.values.lists import List


def lmove(server: Server, client: Client, arguments: list[bytes]) -> None:
    """LMOVE source destination LEFT | RIGHT LEFT | RIGHT."""
    from_head = parse_is_left(arguments[3])
    _move_or_null(server, client, Move(arguments[1], arguments[2], from_head, parse_is_left(arguments[4])))


def rpoplpush(server: Server, client: Client, arguments: list[bytes]) -> None:
    """RPOPLPUSH source destination."""
    _move_or_null(server, client, Move(arguments[1], arguments[2], False, True))


@final
class Move:
    """The two lists, and the end of each."""

    def __init__(self, source: bytes, target: bytes, from_head: bool, to_head: bool) -> None:
        self.source: bytes = source
        self.target: bytes = target
        self.from_head: bool = from_head
        self.to_head: bool = to_head


def _move_or_null(server: Server, client: Client, move: Move) -> None:
    source = find_list(client.database, move.source)
    if source is None:
        client.reply.null()
    else:
        move_element(server, client, source, move)


def move_element(server: Server, client: Client, source: List, move: Move) -> None:
    """Move one element of the list `source`, and reply with it."""
    database = client.database
    target = find_list(database, move.target)
    element = source.pop(move.from_head)
    # The whole move counts as one change. Storing a new list already counts it.
    uncounted = 1
    if target is None:
        target = new_list(database, move.target)
        uncounted = 0
    target.push(element, move.to_head, server.encoding_limits.list_max_listpack_size)
    database.modified(move.target, 0)
    notify(server, LIST, b"lpush" if move.to_head else b"rpush", move.target, database)
    client.reply.bulk(element)
    notify(server, LIST, b"lpop" if move.from_head else b"rpop", move.source, database)
    finish_removal(server, database, move.source, source.length() == 0, uncounted)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("lmove", 5, lmove, WRITE | DENYOOM, "list", KeySpec("RW access delete"), KeySpec("RW insert", begin=2)),
    Command(
        "rpoplpush", 3, rpoplpush, WRITE | DENYOOM, "list", KeySpec("RW access delete"), KeySpec("RW insert", begin=2)
    ),
)
