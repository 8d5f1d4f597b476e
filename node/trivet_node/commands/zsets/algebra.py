"""ZUNION, ZINTER, ZDIFF and their variants that store the result. values/zset_algebra.py computes the results.

(Redis: t_zset.c zunionInterDiffGenericCommand.)
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, double, integer, integer_in, option
from trivet_node.commands.zsets.lookup import reply_pairs, store_zset
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.state import Server
from trivet_node.values import zset_algebra
from trivet_node.values.progress import PROGRESS, release, with_progress
from trivet_node.values.sets import Set
from trivet_node.values.zset_algebra import COUNT, MAX, MIN, SUM, Operand
from trivet_node.values.zsets import SortedSet, from_items, in_order
from trivet_wire import errors
from trivet_wire.replies import format_double

_UNION: Final = 0
_INTERSECTION: Final = 1
_DIFFERENCE: Final = 2

_AGGREGATES: Final[dict[bytes, int]] = {b"SUM": SUM, b"MIN": MIN, b"MAX": MAX, b"COUNT": COUNT}
_MEMBERS_PER_ZADD: Final = 1024


@final
class Operation:
    """The inputs and options of a request. The number of keys is the argument at `position`."""

    def __init__(self, database: Database, arguments: list[bytes], position: int, kind: i64, name: bytes) -> None:
        self.kind: i64 = kind
        self.aggregate: int = SUM
        self.with_scores: bool = False
        # The LIMIT of ZINTERCARD, 0 if there is none.
        self.limit: int = 0
        number = integer(arguments[position])
        if number < 1:
            raise CommandError(b"ERR at least 1 input key is needed for '%s' command" % name)
        if number > len(arguments) - position - 1:
            raise CommandError(errors.SYNTAX)
        keys = arguments[position + 1 : position + 1 + number]
        self.operands: list[Operand] = [_operand(database.read(key)) for key in keys]

    def parse_options(self, arguments: list[bytes], position: int, stores: bool) -> None:
        """Parse [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX | COUNT] [WITHSCORES]. ZDIFF only has the last."""
        has_weights = self.kind != _DIFFERENCE
        number = len(self.operands)
        while position < len(arguments):
            word = option(arguments[position])
            left = len(arguments) - position - 1
            if has_weights and word == b"WEIGHTS" and left >= number:
                for operand, text in zip(self.operands, arguments[position + 1 :], strict=False):
                    operand.weight = double(text, b"ERR weight value is not a float")
                position += number
            elif has_weights and word == b"AGGREGATE" and left >= 1:
                aggregate = _AGGREGATES.get(option(arguments[position + 1]), -1)
                if aggregate < 0:
                    raise CommandError(errors.SYNTAX)
                self.aggregate = aggregate
                position += 1
            elif word == b"WITHSCORES" and not stores:
                self.with_scores = True
            else:
                raise CommandError(errors.SYNTAX)
            position += 1

    def parse_limit(self, arguments: list[bytes], position: int) -> None:
        """Parse [LIMIT limit]."""
        while position < len(arguments):
            if option(arguments[position]) != b"LIMIT" or position + 1 == len(arguments):
                raise CommandError(errors.SYNTAX)
            self.limit = integer_in(arguments[position + 1], 0, INTEGER_MAX, errors.LIMIT_NEGATIVE)
            position += 2

    def result(self) -> list[tuple[bytes, float]]:
        """Return the members of the result with their scores, unsorted."""
        if self.kind == _DIFFERENCE:
            return zset_algebra.difference(self.operands)
        if self.kind == _UNION:
            return zset_algebra.union(self.operands, self.aggregate)
        return zset_algebra.intersection(self.operands, self.aggregate)


def _operand(value: object) -> Operand:
    if isinstance(value, Set):
        return Operand(None, value)
    if value is None or isinstance(value, SortedSet):
        return Operand(value, None)
    raise CommandError(errors.WRONG_TYPE)


def zunion(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZUNION numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX | COUNT] [WITHSCORES]."""
    _reply_result(client, arguments, _UNION, b"zunion")


def zinter(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZINTER numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX | COUNT] [WITHSCORES]."""
    _reply_result(client, arguments, _INTERSECTION, b"zinter")


def zdiff(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZDIFF numkeys key [key ...] [WITHSCORES]."""
    _reply_result(client, arguments, _DIFFERENCE, b"zdiff")


def _reply_result(client: Client, arguments: list[bytes], kind: i64, name: bytes) -> None:
    operation = Operation(client.database, arguments, 1, kind, name)
    operation.parse_options(arguments, 2 + len(operation.operands), False)
    items = operation.result()
    pairs = in_order(items)
    members = [member for member, _ in with_progress(pairs)]
    if operation.with_scores:
        reply_pairs(client.reply, members, [score for _, score in with_progress(pairs)])
    else:
        client.reply.bulk_array(members)
    release(members)
    release(pairs)
    release(items)


def zintercard(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZINTERCARD numkeys key [key ...] [LIMIT limit]."""
    operation = Operation(client.database, arguments, 1, _INTERSECTION, b"zintercard")
    operation.parse_limit(arguments, 2 + len(operation.operands))
    client.reply.integer(zset_algebra.intersection_size(operation.operands, operation.limit))


def zunionstore(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZUNIONSTORE destination numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX | COUNT]."""
    _store_result(server, client, arguments, _UNION, b"zunionstore")


def zinterstore(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZINTERSTORE destination numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX | COUNT]."""
    _store_result(server, client, arguments, _INTERSECTION, b"zinterstore")


def zdiffstore(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZDIFFSTORE destination numkeys key [key ...]."""
    _store_result(server, client, arguments, _DIFFERENCE, b"zdiffstore")


def _store_result(server: Server, client: Client, arguments: list[bytes], kind: i64, name: bytes) -> None:
    operation = Operation(client.database, arguments, 2, kind, name)
    operation.parse_options(arguments, 3 + len(operation.operands), True)
    items = operation.result()
    store_zset(server, client.database, arguments[1], from_items(items, server.encoding_limits), name)
    client.reply.integer(len(items))
    # Redis 7.0 also refuses a COUNT that a later AGGREGATE overrides.
    if server.propagation.enabled and any(
        option(word) == b"COUNT" for word in arguments[3 + len(operation.operands) :]
    ):
        server.propagation.rewrite_as(storing_commands(arguments[1], items))
    release(items)


def storing_commands(key: bytes, items: list[tuple[bytes, float]]) -> list[list[bytes]]:
    """Return commands of Redis 7.0 that replace the value of `key` by a sorted set."""
    commands = [[b"DEL", key]]
    for start in range(0, len(items), _MEMBERS_PER_ZADD):
        command = [b"ZADD", key]
        for member, score in items[start : start + _MEMBERS_PER_ZADD]:
            PROGRESS.step()
            command += [format_double(score), member]
        commands.append(command)
    return commands


COMMANDS: Final[tuple[Command, ...]] = (
    Command("zunion", -3, zunion, READONLY, "sortedset", KeySpec("RO access", keynum=0)),
    Command("zinter", -3, zinter, READONLY, "sortedset", KeySpec("RO access", keynum=0)),
    Command("zdiff", -3, zdiff, READONLY, "sortedset", KeySpec("RO access", keynum=0)),
    Command("zintercard", -3, zintercard, READONLY, "sortedset", KeySpec("RO access", keynum=0)),
    Command(
        "zunionstore",
        -4,
        zunionstore,
        WRITE | DENYOOM,
        "sortedset",
        KeySpec("OW update"),
        KeySpec("RO access", begin=2, keynum=0),
    ),
    Command(
        "zinterstore",
        -4,
        zinterstore,
        WRITE | DENYOOM,
        "sortedset",
        KeySpec("OW update"),
        KeySpec("RO access", begin=2, keynum=0),
    ),
    Command(
        "zdiffstore",
        -4,
        zdiffstore,
        WRITE | DENYOOM,
        "sortedset",
        KeySpec("OW update"),
        KeySpec("RO access", begin=2, keynum=0),
    ),
)
