"""LMOVE, LMOVEM and RPOPLPUSH: move elements from one list to another. (Redis: group "list"; t_list.c.)

LMOVEM is propagated as a push and a pop in one transaction, so that replicas that lack the command can follow.
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, integer_in, option
from trivet_node.commands.key_changes import finish_removal
from trivet_node.commands.lists.lists import find_list, new_list
from trivet_node.commands.lists.pops import parse_is_left
from trivet_node.server.connections.notifications import LIST, notify
from trivet_node.server.state import Server
from trivet_node.values.lists import List
from trivet_wire import errors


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


def lmovem(server: Server, client: Client, arguments: list[bytes]) -> None:
    """LMOVEM source destination LEFT | RIGHT LEFT | RIGHT [COUNT | EXACTLY count OBO | BULK]."""
    batch = BatchMove(arguments, 5)
    if not move_batch(server, client, find_list(client.database, batch.move.source), batch):
        client.reply.null_array()


@final
class BatchMove:
    """The arguments of LMOVEM or BLMOVEM, whose options begin at `options_at`.

    The command moves up to `most` elements, and none if the source has fewer than `fewest`.
    """

    def __init__(self, arguments: list[bytes], options_at: int) -> None:
        from_head = parse_is_left(arguments[3])
        self.move: Move = Move(arguments[1], arguments[2], from_head, parse_is_left(arguments[4]))
        self.fewest: int = 1
        self.most: int = 1
        self.keeps_order: bool = True
        if len(arguments) == options_at:
            return
        if len(arguments) != options_at + 3:
            raise CommandError(errors.SYNTAX)
        selector = option(arguments[options_at])
        if selector not in (b"COUNT", b"EXACTLY"):
            raise CommandError(errors.SYNTAX)
        self.most = integer_in(arguments[options_at + 1], 1, INTEGER_MAX, errors.COUNT_NOT_POSITIVE)
        if selector == b"EXACTLY":
            self.fewest = self.most
        ordering = option(arguments[options_at + 2])
        if ordering not in (b"OBO", b"BULK"):
            raise CommandError(errors.SYNTAX)
        # Elements that move one by one end up reversed if they leave and enter on the same side.
        self.keeps_order = ordering == b"BULK" or from_head != self.move.to_head


def move_batch(server: Server, client: Client, source: List | None, batch: BatchMove) -> bool:
    """Move elements, and reply with them in their new order. Return False, without a reply, if there are too few."""
    if source is None or source.length() < batch.fewest:
        return False
    database = client.database
    move = batch.move
    target = find_list(database, move.target)
    length = source.length()
    count: i64 = min(batch.most, length)
    elements = source.values(0, count) if move.from_head else source.values(length - count, length)
    if not batch.keeps_order:
        elements.reverse()
    client.reply.bulk_array(elements)
    push = _push_request(move.target, elements, move.to_head)
    source.drop(count, move.from_head)
    # Each element counts as one change. Storing a new list already counts one.
    uncounted = count
    if target is None:
        target = new_list(database, move.target)
        uncounted -= 1
    target.extend(push, 2, move.to_head, server.encoding_limits.list_max_listpack_size)
    database.modified(move.target, 0)
    notify(server, LIST, b"lpush" if move.to_head else b"rpush", move.target, database)
    notify(server, LIST, b"lpop" if move.from_head else b"rpop", move.source, database)
    finish_removal(server, database, move.source, source.length() == 0, uncounted)
    if move.source == move.target and count == length:
        # If the pop came first, a replica would delete the empty list, and with it the key's time to live.
        commands = [push, _pop_request(move.source, count, not move.to_head)]
    else:
        commands = [_pop_request(move.source, count, move.from_head), push]
    server.propagation.rewrite_as(commands)
    return True


def _push_request(key: bytes, elements: list[bytes], at_head: bool) -> list[bytes]:
    """Return the request after which the list has `elements` in this order at one end."""
    return [b"LPUSH", key, *elements[::-1]] if at_head else [b"RPUSH", key, *elements]


def _pop_request(key: bytes, count: i64, at_head: bool) -> list[bytes]:
    return [b"LPOP" if at_head else b"RPOP", key, b"%d" % count]


COMMANDS: Final[tuple[Command, ...]] = (
    Command("lmove", 5, lmove, WRITE | DENYOOM, "list", KeySpec("RW access delete"), KeySpec("RW insert", begin=2)),
    Command("lmovem", -5, lmovem, WRITE | DENYOOM, "list", KeySpec("RW access delete"), KeySpec("RW insert", begin=2)),
    Command(
        "rpoplpush", 3, rpoplpush, WRITE | DENYOOM, "list", KeySpec("RW access delete"), KeySpec("RW insert", begin=2)
    ),
)
