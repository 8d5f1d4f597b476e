"""ZRANGE, ZCOUNT, ZREMRANGEBYSCORE and other commands about ranges. range_arguments.py parses the ranges.

(Redis: t_zset.c zrangeGenericCommand, zremrangeGenericCommand.)
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, FAST, READONLY, WRITE, Command, KeySpec
from trivet_node.commands.arguments import integer
from trivet_node.commands.key_changes import finish_removal
from trivet_node.commands.zsets.lookup import find_zset, read_zset, reply_pairs, store_zset
from trivet_node.commands.zsets.range_arguments import (
    AUTO,
    BY_LEX,
    BY_RANK,
    BY_SCORE,
    FORWARD,
    REVERSE,
    RangeOptions,
    RangeSpec,
    existing_ranks,
)
from trivet_node.server.connections.notifications import ZSET, notify
from trivet_node.server.state import Server
from trivet_node.values import listpack
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.progress import release, with_progress
from trivet_node.values.zsets import SortedSet, all_fit, fits, from_items


@final
class Selection:
    """The ranks that a command of the ZRANGE family selects. `zset` is None if the key is missing."""

    def __init__(self, zset: SortedSet | None, options: RangeOptions) -> None:
        self.zset: SortedSet | None = zset
        self.options: RangeOptions = options
        self.start: i64 = 0
        self.stop: i64 = 0

    def members(self, scores: list[float] | None) -> list[bytes]:
        """Return the members in the order of the reply. An empty list `scores` receives their scores."""
        members: list[bytes] = []
        if self.zset is not None:
            self.zset.collect(self.start, self.stop, members, scores)
        if self.options.from_highest:
            members.reverse()
            if scores is not None:
                scores.reverse()
        return members


def _select(client: Client, arguments: list[bytes], source: int, kind: i64, direction: i64) -> Selection:
    """Return the members that a request selects. `source` is the index of its key. The range follows the key."""
    options = RangeOptions(arguments, source + 3, kind, direction, source == 2)
    low, high = arguments[source + 1], arguments[source + 2]
    if options.from_highest and options.kind != BY_RANK:
        low, high = high, low
    spec = RangeSpec(options.kind, low, high)
    zset = read_zset(client.database, arguments[source])
    selection = Selection(zset, options)
    if zset is not None:
        start, stop = spec.ranks(zset, options.from_highest)
        start, stop = options.apply_limit(start, stop)
        if start < stop:
            selection.start = start
            selection.stop = stop
    return selection


def _reply_range(client: Client, arguments: list[bytes], kind: i64, direction: i64) -> None:
    selection = _select(client, arguments, 1, kind, direction)
    zset = selection.zset
    options = selection.options
    if zset is not None and zset.order is not None:
        zset.order.reply(client.reply, selection.start, selection.stop, options.from_highest, options.with_scores)
    elif not options.with_scores:
        client.reply.bulk_array(selection.members(None))
    else:
        scores: list[float] = []
        reply_pairs(client.reply, selection.members(scores), scores)


def zrange(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZRANGE key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]."""
    if len(arguments) == 4:
        _reply_ranks(client, arguments, False)
    else:
        _reply_range(client, arguments, AUTO, AUTO)


def zrevrange(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZREVRANGE key start stop [WITHSCORES]."""
    if len(arguments) == 4:
        _reply_ranks(client, arguments, True)
    else:
        _reply_range(client, arguments, BY_RANK, REVERSE)


def _reply_ranks(client: Client, arguments: list[bytes], from_highest: bool) -> None:
    """Append the members of a range by rank: a fast path for requests without options."""
    first = integer(arguments[2])
    last = integer(arguments[3])
    members: list[bytes] = []
    zset = read_zset(client.database, arguments[1])
    if zset is not None:
        start, stop = existing_ranks(first, last, len(zset), from_highest)
        if zset.order is not None:
            zset.order.reply(client.reply, start, stop, from_highest, False)
            return
        zset.collect(start, stop, members, None)
        if from_highest:
            members.reverse()
    client.reply.bulk_array(members)


def zrangebyscore(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]."""
    _reply_range(client, arguments, BY_SCORE, FORWARD)


def zrevrangebyscore(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]."""
    _reply_range(client, arguments, BY_SCORE, REVERSE)


def zrangebylex(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZRANGEBYLEX key min max [LIMIT offset count]."""
    _reply_range(client, arguments, BY_LEX, FORWARD)


def zrevrangebylex(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZREVRANGEBYLEX key max min [LIMIT offset count]."""
    _reply_range(client, arguments, BY_LEX, REVERSE)


def zrangestore(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZRANGESTORE destination source min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]."""
    selection = _select(client, arguments, 2, AUTO, AUTO)
    zset = _to_zset(selection, server.encoding_limits)
    store_zset(server, client.database, arguments[1], zset, b"zrangestore")
    client.reply.integer(len(zset))


def _to_zset(selection: Selection, limits: EncodingLimits) -> SortedSet:
    """Return the selected members as a sorted set.

    As in Redis, only a range by rank gets its encoding from its size. All others begin as a listpack. This matters for
    a score of -0: in a listpack it becomes 0.
    """
    scores: list[float] = []
    items = list(zip(with_progress(selection.members(scores)), scores, strict=True))
    if (selection.options.kind == BY_RANK and len(items) > limits.zset_max_listpack_entries) or all_fit(items, limits):
        zset = from_items(items, limits)
    else:
        zset = SortedSet(listpack.EMPTY)
        for member, score in with_progress(items):
            if not fits(len(zset) + 1, len(member), limits):
                break
            zset.add(member, score, limits)
        items[: len(zset)] = zset.items()
        zset = from_items(items, limits)
    release(items)
    return zset


def zcount(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZCOUNT key min max."""
    _reply_count(client, arguments, BY_SCORE)


def zlexcount(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZLEXCOUNT key min max."""
    _reply_count(client, arguments, BY_LEX)


def _reply_count(client: Client, arguments: list[bytes], kind: i64) -> None:
    spec = RangeSpec(kind, arguments[2], arguments[3])
    zset = read_zset(client.database, arguments[1])
    if zset is None:
        client.reply.integer(0)
        return
    start, stop = spec.ranks(zset, False)
    client.reply.integer(stop - start)


def zremrangebyrank(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZREMRANGEBYRANK key start stop."""
    _remove_range(server, client, arguments, BY_RANK, b"zremrangebyrank")


def zremrangebyscore(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZREMRANGEBYSCORE key min max."""
    _remove_range(server, client, arguments, BY_SCORE, b"zremrangebyscore")


def zremrangebylex(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZREMRANGEBYLEX key min max."""
    _remove_range(server, client, arguments, BY_LEX, b"zremrangebylex")


def _remove_range(server: Server, client: Client, arguments: list[bytes], kind: i64, event: bytes) -> None:
    key = arguments[1]
    spec = RangeSpec(kind, arguments[2], arguments[3])
    zset = find_zset(client.database, key)
    start: i64 = 0
    stop: i64 = 0
    if zset is not None:
        start, stop = spec.ranks(zset, False)
        if start < stop:
            zset.remove_ranks(start, stop)
            notify(server, ZSET, event, key, client.database)
            finish_removal(server, client.database, key, len(zset) == 0, stop - start)
    client.reply.integer(stop - start)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("zrange", -4, zrange, READONLY, "sortedset", KeySpec("RO access")),
    Command("zrevrange", -4, zrevrange, READONLY, "sortedset", KeySpec("RO access")),
    Command("zrangebyscore", -4, zrangebyscore, READONLY, "sortedset", KeySpec("RO access")),
    Command("zrevrangebyscore", -4, zrevrangebyscore, READONLY, "sortedset", KeySpec("RO access")),
    Command("zrangebylex", -4, zrangebylex, READONLY, "sortedset", KeySpec("RO access")),
    Command("zrevrangebylex", -4, zrevrangebylex, READONLY, "sortedset", KeySpec("RO access")),
    Command(
        "zrangestore",
        -5,
        zrangestore,
        WRITE | DENYOOM,
        "sortedset",
        KeySpec("OW update"),
        KeySpec("RO access", begin=2),
    ),
    Command("zcount", 4, zcount, READONLY | FAST, "sortedset", KeySpec("RO access")),
    Command("zlexcount", 4, zlexcount, READONLY | FAST, "sortedset", KeySpec("RO access")),
    Command("zremrangebyrank", 4, zremrangebyrank, WRITE, "sortedset", KeySpec("RW delete")),
    Command("zremrangebyscore", 4, zremrangebyscore, WRITE, "sortedset", KeySpec("RW delete")),
    Command("zremrangebylex", 4, zremrangebylex, WRITE, "sortedset", KeySpec("RW delete")),
)
