"""BLPOP, BRPOP, BLMPOP, BLMOVE, BLMOVEM and BRPOPLPUSH. (Redis: group "list"; t_list.c, blocked.c.)

If a list has elements, these commands act as LPOP, LMOVE and so on. Otherwise the client waits for the keys. A pushed
element goes to the client that has waited longest. The pop is propagated as LPOP, RPOP, LMOVE or RPOPLPUSH.
BLMOVEM is propagated like LMOVEM. While it waits for EXACTLY more elements than the list has, later clients go first.

Inside EXEC a client must not wait. It then gets the timeout reply at once, except for BLMOVE and BRPOPLPUSH.
"""

from typing import Final, final

from trivet_node.clients.blocking import KeyWait
from trivet_node.clients.client import Client
from trivet_node.command import BLOCKING, DENYOOM, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import MultiPopRequest, parse_timeout_seconds
from trivet_node.commands.lists.lists import find_list
from trivet_node.commands.lists.moves import BatchMove, Move, move_batch, move_element
from trivet_node.commands.lists.pops import ENDS, Pop, parse_is_left, pop_first_list, pop_from, pop_many, pop_one
from trivet_node.server.execution.blocking import may_block
from trivet_node.server.state import Server
from trivet_node.values.lists import List


def blpop(server: Server, client: Client, arguments: list[bytes]) -> None:
    """BLPOP key [key ...] timeout."""
    _blocking_pop(server, client, arguments, True)


def brpop(server: Server, client: Client, arguments: list[bytes]) -> None:
    """BRPOP key [key ...] timeout."""
    _blocking_pop(server, client, arguments, False)


def _blocking_pop(server: Server, client: Client, arguments: list[bytes], from_head: bool) -> None:
    timeout_at_ms = parse_timeout_seconds(server, arguments[-1])
    keys = arguments[1:-1]
    for key in keys:
        value = find_list(client.database, key)
        if value is not None:
            _pop_and_reply(server, client, key, value, from_head)
            return
    _wait_for_pop(server, PopWait(client, timeout_at_ms, keys, Pop(1, from_head), False))


def _pop_and_reply(server: Server, client: Client, key: bytes, value: List, from_head: bool) -> None:
    element = pop_one(server, client.database, key, value, from_head)
    client.reply.bulk_array([key, element])
    server.propagation.rewrite_as([[b"LPOP" if from_head else b"RPOP", key]])


def blmpop(server: Server, client: Client, arguments: list[bytes]) -> None:
    """BLMPOP timeout numkeys key [key ...] LEFT | RIGHT [COUNT count]."""
    request = MultiPopRequest(arguments, 2, ENDS)
    pop = pop_from(request)
    timeout_at_ms = parse_timeout_seconds(server, arguments[1])
    if not pop_first_list(server, client, request.keys, pop):
        _wait_for_pop(server, PopWait(client, timeout_at_ms, request.keys, pop, True))


@final
class PopWait(KeyWait):
    """A client that waits to pop. If `many` is set, the reply has the form of LMPOP."""

    def __init__(self, client: Client, timeout_at_ms: int, keys: list[bytes], pop: Pop, many: bool) -> None:
        super().__init__(client, timeout_at_ms, client.database, keys)
        self.pop: Pop = pop
        self.many: bool = many

    def serve(self, server: Server, key: bytes, value: object) -> bool:
        if not isinstance(value, List):
            return False
        if self.many:
            pop_many(server, self.client, key, value, self.pop)
        else:
            _pop_and_reply(server, self.client, key, value, self.pop.at_head)
        return True

    def time_out(self) -> None:
        self.client.reply.null_array()


def _wait_for_pop(server: Server, wait: KeyWait) -> None:
    if may_block(server):
        server.blocking.block_on_keys(wait)
    else:
        wait.time_out()


def blmove(server: Server, client: Client, arguments: list[bytes]) -> None:
    """BLMOVE source destination LEFT | RIGHT LEFT | RIGHT timeout."""
    from_head = parse_is_left(arguments[3])
    move = Move(arguments[1], arguments[2], from_head, parse_is_left(arguments[4]))
    timeout_at_ms = parse_timeout_seconds(server, arguments[5])
    sides = [b"left" if move.from_head else b"right", b"left" if move.to_head else b"right"]
    request = [b"LMOVE", move.source, move.target]
    if not _move(server, client, move, request + arguments[3:5]):
        _wait_for_move(server, MoveWait(client, timeout_at_ms, move, request + sides))


def brpoplpush(server: Server, client: Client, arguments: list[bytes]) -> None:
    """BRPOPLPUSH source destination timeout."""
    timeout_at_ms = parse_timeout_seconds(server, arguments[3])
    move = Move(arguments[1], arguments[2], False, True)
    request = [b"RPOPLPUSH", move.source, move.target]
    if not _move(server, client, move, request):
        _wait_for_move(server, MoveWait(client, timeout_at_ms, move, request))


def _move(server: Server, client: Client, move: Move, request: list[bytes]) -> bool:
    """Move an element and propagate `request`. Return False if there is no element."""
    source = find_list(client.database, move.source)
    if source is None:
        return False
    move_element(server, client, source, move)
    server.propagation.rewrite_as([request])
    return True


@final
class MoveWait(KeyWait):
    """A client that waits to move an element. `request` is propagated then."""

    def __init__(self, client: Client, timeout_at_ms: int, move: Move, request: list[bytes]) -> None:
        super().__init__(client, timeout_at_ms, client.database, [move.source])
        self.move: Move = move
        self.request: list[bytes] = request

    def serve(self, server: Server, key: bytes, value: object) -> bool:
        """Move an element. If the target is not a list, the wait ends with an error."""
        if not isinstance(value, List):
            return False
        try:
            move_element(server, self.client, value, self.move)
            server.propagation.rewrite_as([self.request])
        except CommandError as error:
            self.client.reply.error(error.text)
        return True

    def time_out(self) -> None:
        self.client.reply.null_array()


def _wait_for_move(server: Server, wait: MoveWait) -> None:
    if may_block(server):
        server.blocking.block_on_keys(wait)
    else:
        # Redis' reply differs from the timeout reply here.
        wait.client.reply.null()


def blmovem(server: Server, client: Client, arguments: list[bytes]) -> None:
    """BLMOVEM source destination LEFT | RIGHT LEFT | RIGHT timeout [COUNT | EXACTLY count OBO | BULK]."""
    batch = BatchMove(arguments, 6)
    timeout_at_ms = parse_timeout_seconds(server, arguments[5])
    if not move_batch(server, client, find_list(client.database, batch.move.source), batch):
        _wait_for_pop(server, BatchMoveWait(client, timeout_at_ms, batch))


@final
class BatchMoveWait(KeyWait):
    """A client that waits until a list has enough elements to move."""

    def __init__(self, client: Client, timeout_at_ms: int, batch: BatchMove) -> None:
        super().__init__(client, timeout_at_ms, client.database, [batch.move.source])
        self.batch: BatchMove = batch

    def demand(self, key: bytes) -> object:
        return self.batch.fewest

    def serve(self, server: Server, key: bytes, value: object) -> bool:
        """Move the elements if there are enough. If the target is not a list, the wait then ends with an error."""
        if not isinstance(value, List):
            return False
        try:
            return move_batch(server, self.client, value, self.batch)
        except CommandError as error:
            self.client.reply.error(error.text)
            return True

    def time_out(self) -> None:
        self.client.reply.null_array()


COMMANDS: Final[tuple[Command, ...]] = (
    Command("blpop", -3, blpop, WRITE | BLOCKING, "list", KeySpec("RW access delete", last=-2)),
    Command("brpop", -3, brpop, WRITE | BLOCKING, "list", KeySpec("RW access delete", last=-2)),
    Command(
        "blmove",
        6,
        blmove,
        WRITE | DENYOOM | BLOCKING,
        "list",
        KeySpec("RW access delete"),
        KeySpec("RW insert", begin=2),
    ),
    Command(
        "blmovem",
        -6,
        blmovem,
        WRITE | DENYOOM | BLOCKING,
        "list",
        KeySpec("RW access delete"),
        KeySpec("RW insert", begin=2),
    ),
    Command(
        "brpoplpush",
        4,
        brpoplpush,
        WRITE | DENYOOM | BLOCKING,
        "list",
        KeySpec("RW access delete"),
        KeySpec("RW insert", begin=2),
    ),
    Command("blmpop", -5, blmpop, WRITE | BLOCKING, "list", KeySpec("RW access delete", begin=2, keynum=0)),
)
