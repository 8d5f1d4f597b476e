"""ZPOPMIN, ZPOPMAX and ZMPOP. ZMPOP is propagated as ZPOPMIN or ZPOPMAX. (Redis: t_zset.c genericZpopCommand.)"""

from typing import Final, final

from mypy_extensions import i64, mypyc_attr

from trivet_node.clients.client import Client
from trivet_node.command import FAST, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, MultiPopRequest, integer_in
from trivet_node.commands.key_changes import finish_removal
from trivet_node.commands.zsets.lookup import find_zset, reply_pairs
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.connections.notifications import ZSET, notify
from trivet_node.server.state import Server
from trivet_node.values.progress import PROGRESS
from trivet_node.values.zsets import SortedSet
from trivet_wire import errors

# BZPOPMIN and BZPOPMAX pop one member. Their reply is flat, that of the other commands is nested.
_SINGLE: Final = -1
# The two ends of a sorted set.
ENDS: Final = (b"MIN", b"MAX")


@final
@mypyc_attr(acyclic=True)
class Pop:
    """One pop: the end, the number of members, and the members after take()."""

    def __init__(self, from_highest: bool, count: int = _SINGLE) -> None:
        self.from_highest: bool = from_highest
        self.count: int = count
        self.members: list[bytes] = []
        self.scores: list[float] = []

    def take(self, server: Server, database: Database, key: bytes, zset: SortedSet) -> None:
        """Remove members from the sorted set at `key`, which is not empty."""
        size: i64 = len(zset)
        taken: i64 = min(max(self.count, 1), len(zset))
        if taken == 1:
            member, score = zset.pop_end(self.from_highest)
            self.members.append(member)
            self.scores.append(score)
        else:
            start: i64 = size - taken if self.from_highest else 0
            zset.collect(start, start + taken, self.members, self.scores)
            zset.remove_ranks(start, start + taken)
            if self.from_highest:
                self.members.reverse()
                self.scores.reverse()
        notify(server, ZSET, b"zpopmax" if self.from_highest else b"zpopmin", key, database)
        finish_removal(server, database, key, len(zset) == 0, taken)

    def propagate(self, server: Server, key: bytes) -> None:
        """Propagate ZPOPMIN or ZPOPMAX instead of the request."""
        request = [b"ZPOPMAX" if self.from_highest else b"ZPOPMIN", key]
        if self.count != _SINGLE:
            request.append(b"%d" % len(self.members))
        server.propagation.rewrite_as([request])

    def reply(self, client: Client, key: bytes) -> None:
        """Append the key and the popped members."""
        reply = client.reply
        if self.count == _SINGLE:
            reply.array(3)
            reply.bulk(key)
            reply.bulk(self.members[0])
            reply.double(self.scores[0])
            return
        reply.array(2)
        reply.bulk(key)
        reply.array(len(self.members))
        for member, score in zip(self.members, self.scores, strict=True):
            PROGRESS.step()
            reply.array(2)
            reply.bulk(member)
            reply.double(score)


def zpopmin(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZPOPMIN key [count]."""
    _pop_ends(server, client, arguments, False)


def zpopmax(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZPOPMAX key [count]."""
    _pop_ends(server, client, arguments, True)


def _pop_ends(server: Server, client: Client, arguments: list[bytes], from_highest: bool) -> None:
    if len(arguments) > 3:
        raise CommandError(errors.SYNTAX)
    count = integer_in(arguments[2], 0, INTEGER_MAX, errors.NOT_POSITIVE) if len(arguments) == 3 else _SINGLE
    zset = find_zset(client.database, arguments[1])
    pop = Pop(from_highest, count)
    if zset is not None and count != 0:
        pop.take(server, client.database, arguments[1], zset)
    reply = client.reply
    if count != _SINGLE or not pop.members:
        reply_pairs(reply, pop.members, pop.scores)
    else:
        # Without a count the reply is flat, even in RESP3.
        reply.array(2)
        reply.bulk(pop.members[0])
        reply.double(pop.scores[0])


def zmpop(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZMPOP numkeys key [key ...] MIN|MAX [COUNT count]."""
    request = MultiPopRequest(arguments, 1, ENDS)
    if not pop_first_zset(server, client, request.keys, pop_from(request)):
        client.reply.null_array()


def pop_from(request: MultiPopRequest) -> Pop:
    return Pop(request.word == b"MAX", request.count)


def pop_first_zset(server: Server, client: Client, keys: list[bytes], pop: Pop) -> bool:
    """Pop from the first sorted set that exists, and reply. Return False if there is none."""
    for key in keys:
        zset = find_zset(client.database, key)
        if zset is not None:
            pop.take(server, client.database, key, zset)
            pop.propagate(server, key)
            pop.reply(client, key)
            return True
    return False


COMMANDS: Final[tuple[Command, ...]] = (
    Command("zpopmin", -2, zpopmin, WRITE | FAST, "sortedset", KeySpec("RW access delete")),
    Command("zpopmax", -2, zpopmax, WRITE | FAST, "sortedset", KeySpec("RW access delete")),
    Command("zmpop", -4, zmpop, WRITE, "sortedset", KeySpec("RW access delete", keynum=0)),
)
