"""BZPOPMIN, BZPOPMAX and BZMPOP: pop, or wait until one of the keys holds a sorted set.

The pop is propagated as ZPOPMIN or ZPOPMAX.
(Redis: t_zset.c blockingGenericZpopCommand, blocked.c serveClientsBlockedOnSortedSetKey.)
"""

from typing import Final, final

from trivet_node.clients.blocking import KeyWait
from trivet_node.clients.client import Client
from trivet_node.command import BLOCKING, FAST, WRITE, Command, KeySpec
from trivet_node.commands.arguments import MultiPopRequest, parse_timeout_seconds
from trivet_node.commands.zsets.pops import ENDS, Pop, pop_first_zset, pop_from
from trivet_node.server.execution.blocking import may_block
from trivet_node.server.state import Server
from trivet_node.values.zsets import SortedSet


def bzpopmin(server: Server, client: Client, arguments: list[bytes]) -> None:
    """BZPOPMIN key [key ...] timeout."""
    _pop_or_wait(server, client, arguments[1:-1], Pop(False), arguments[-1])


def bzpopmax(server: Server, client: Client, arguments: list[bytes]) -> None:
    """BZPOPMAX key [key ...] timeout."""
    _pop_or_wait(server, client, arguments[1:-1], Pop(True), arguments[-1])


def bzmpop(server: Server, client: Client, arguments: list[bytes]) -> None:
    """BZMPOP timeout numkeys key [key ...] MIN|MAX [COUNT count]."""
    request = MultiPopRequest(arguments, 2, ENDS)
    _pop_or_wait(server, client, request.keys, pop_from(request), arguments[1])


def _pop_or_wait(server: Server, client: Client, keys: list[bytes], pop: Pop, timeout: bytes) -> None:
    timeout_at_ms = parse_timeout_seconds(server, timeout)
    if pop_first_zset(server, client, keys, pop):
        return
    if may_block(server):
        server.blocking.block_on_keys(PopWait(client, timeout_at_ms, keys, pop))
    else:
        client.reply.null_array()


@final
class PopWait(KeyWait):
    """A client that waits until one of the keys holds a sorted set."""

    def __init__(self, client: Client, timeout_at_ms: int, keys: list[bytes], pop: Pop) -> None:
        super().__init__(client, timeout_at_ms, client.database, keys)
        self.pop: Pop = pop

    def serve(self, server: Server, key: bytes, value: object) -> bool:
        if not isinstance(value, SortedSet):
            return False
        self.pop.take(server, self.database, key, value)
        self.pop.propagate(server, key)
        self.pop.reply(self.client, key)
        return True

    def time_out(self) -> None:
        self.client.reply.null_array()


COMMANDS: Final[tuple[Command, ...]] = (
    Command("bzpopmin", -3, bzpopmin, WRITE | BLOCKING | FAST, "sortedset", KeySpec("RW access delete", last=-2)),
    Command("bzpopmax", -3, bzpopmax, WRITE | BLOCKING | FAST, "sortedset", KeySpec("RW access delete", last=-2)),
    Command("bzmpop", -5, bzmpop, WRITE | BLOCKING, "sortedset", KeySpec("RW access delete", begin=2, keynum=0)),
)
