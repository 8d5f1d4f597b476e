"""ZUNION, ZINTER, ZDIFF and their variants that store the result.

The inputs may also be sets. Their members have the score 1. If a result is NaN, it becomes 0: for example inf - inf.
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
from trivet_node.values.progress import PROGRESS, release, with_progress
from trivet_node.values.sets import Set
from trivet_node.values.zsets import SortedSet, from_items, in_order
from trivet_wire import errors
from trivet_wire.replies import format_double

_UNION: Final = 0
_INTERSECTION: Final = 1
_DIFFERENCE: Final = 2

_SUM: Final = 0
_MIN: Final = 1
_MAX: Final = 2
# The sum of the weights of the inputs that have the member. (Redis 8.8.)
_COUNT: Final = 3
_AGGREGATES: Final[dict[bytes, int]] = {b"SUM": _SUM, b"MIN": _MIN, b"MAX": _MAX, b"COUNT": _COUNT}
_SET_SCORE: Final = 1.0
_MEMBERS_PER_ZADD: Final = 1024
_ITEMS_AT_ONCE: Final = 10_000


@final
class Operand:
    """One input: a sorted set, a set, or neither if the key is missing."""

    def __init__(self, value: object) -> None:
        self.weight: float = 1.0
        self.zset: SortedSet | None = None
        self.set: Set | None = None
        if isinstance(value, SortedSet):
            self.zset = value
        elif isinstance(value, Set):
            self.set = value
        elif value is not None:
            raise CommandError(errors.WRONG_TYPE)

    def size(self) -> int:
        if self.zset is not None:
            return len(self.zset)
        return 0 if self.set is None else len(self.set)

    def items(self) -> list[tuple[bytes, float]]:
        """Return the members with their scores, without the weight."""
        if self.zset is not None:
            return self.zset.items()
        return [] if self.set is None else [(member, _SET_SCORE) for member in with_progress(self.set.members())]

    def score(self, member: bytes) -> float | None:
        """Return the score of a member without the weight, or None if it is missing."""
        if self.zset is not None:
            return self.zset.score(member)
        return _SET_SCORE if self.set is not None and self.set.has(member) else None


@final
class Operation:
    """The inputs and options of a request. The number of keys is the argument at `position`."""

    def __init__(self, database: Database, arguments: list[bytes], position: int, kind: i64, name: bytes) -> None:
        self.kind: i64 = kind
        self.aggregate: int = _SUM
        self.with_scores: bool = False
        # The LIMIT of ZINTERCARD, 0 if there is none.
        self.limit: int = 0
        number = integer(arguments[position])
        if number < 1:
            raise CommandError(b"ERR at least 1 input key is needed for '%s' command" % name)
        if number > len(arguments) - position - 1:
            raise CommandError(errors.SYNTAX)
        keys = arguments[position + 1 : position + 1 + number]
        self.operands: list[Operand] = [Operand(database.read(key)) for key in keys]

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
            return self._difference()
        # Smaller operands come first, as in Redis: sums of floating-point numbers depend on the order.
        self.operands.sort(key=Operand.size)
        return self._union() if self.kind == _UNION else self._intersection()

    def cardinality(self) -> int:
        """Return the size of an intersection, at most the limit."""
        self.operands.sort(key=Operand.size)
        others = self.operands[1:]
        found = 0
        items = self.operands[0].items()
        for member, _ in items:
            if _is_in_all(others, member):
                found += 1
                if found == self.limit:
                    break
        release(items)
        return found

    def _union(self) -> list[tuple[bytes, float]]:
        if len(self.operands) == 1:
            return self._weighted_items(self.operands[0])
        scores: dict[bytes, float] = {}
        for operand in self.operands:
            PROGRESS.step_items(operand.size())
            items = self._weighted_items(operand)
            for member, score in with_progress(items):
                known = scores.get(member)
                scores[member] = score if known is None else self._combine(known, score)
            release(items)
        return _take_items(scores)

    def _intersection(self) -> list[tuple[bytes, float]]:
        found: list[tuple[bytes, float]] = []
        items = self._weighted_items(self.operands[0])
        for member, score in items:
            PROGRESS.step()
            total = self._total(member, score)
            if total is not None:
                found.append((member, total))
        release(items)
        return found

    def _weighted_items(self, operand: Operand) -> list[tuple[bytes, float]]:
        items = operand.items()
        if operand.weight != 1.0 or self.aggregate == _COUNT:
            for index, (member, score) in enumerate(with_progress(items)):
                items[index] = (member, _zero_if_nan(self._weighted(operand, score)))
        return items

    def _total(self, member: bytes, total: float) -> float | None:
        """Return the aggregated score of a member, or None if an operand does not have it.

        `total` is its weighted score in the first operand.
        """
        for operand in self.operands[1:]:
            score = operand.score(member)
            if score is None:
                return None
            total = self._combine(total, self._weighted(operand, score))
        return total

    def _difference(self) -> list[tuple[bytes, float]]:
        items = self.operands[0].items()
        left = dict(with_progress(items))
        release(items)
        for operand in self.operands[1:]:
            if operand.size() < len(left):
                items = operand.items()
                for member, _ in items:
                    PROGRESS.step()
                    left.pop(member, None)
                release(items)
            else:
                left = {member: score for member, score in with_progress(left.items()) if operand.score(member) is None}
        return _take_items(left)

    def _weighted(self, operand: Operand, score: float) -> float:
        return operand.weight if self.aggregate == _COUNT else score * operand.weight

    def _combine(self, one: float, other: float) -> float:
        if self.aggregate in (_SUM, _COUNT):
            return _zero_if_nan(one + other)
        if self.aggregate == _MIN:
            return other if other < one else one
        return other if other > one else one


def _take_items(scores: dict[bytes, float]) -> list[tuple[bytes, float]]:
    """Return the items of a dict that nobody needs any more. A large one is emptied step by step."""
    if len(scores) <= _ITEMS_AT_ONCE:
        return list(scores.items())
    items = [scores.popitem() for _ in with_progress(range(len(scores)))]
    items.reverse()
    return items


def _zero_if_nan(value: float) -> float:
    """Return `value`, or 0 for NaN."""
    return value if value == value else 0.0  # noqa: PLR0124 (only NaN differs from itself)


def _is_in_all(operands: list[Operand], member: bytes) -> bool:
    PROGRESS.step()
    return all(operand.score(member) is not None for operand in operands)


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
    client.reply.integer(operation.cardinality())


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
        server.propagation.rewrite_as(_storing_commands(arguments[1], items))
    release(items)


def _storing_commands(key: bytes, items: list[tuple[bytes, float]]) -> list[list[bytes]]:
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
