"""ZRANDMEMBER. (Redis: group "sorted-set"; t_zset.c.)"""

from typing import Final

from librt.random import Random

from trivet_node.clients.client import Client
from trivet_node.command import READONLY, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, integer_in, option
from trivet_node.commands.repeats import batch_sizes, begin_sample
from trivet_node.commands.zsets.lookup import append_pairs, read_zset
from trivet_node.server.state import Server
from trivet_node.values.draws import draw_positions
from trivet_node.values.progress import PROGRESS, with_progress
from trivet_node.values.zsets import SortedSet
from trivet_wire import errors
from trivet_wire.replies import ReplyBuffer

_SEARCHED_MAX: Final = 16


def zrandmember(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZRANDMEMBER key [count [WITHSCORES]]."""
    if len(arguments) > 2:
        _reply_some(server, client, arguments)
        return
    zset = read_zset(client.database, arguments[1])
    if zset is None:
        client.reply.null()
        return
    members: list[bytes] = []
    _collect_ranks(zset, [server.draws().randrange(len(zset))], members, [])
    client.reply.bulk(members[0])


def _reply_some(server: Server, client: Client, arguments: list[bytes]) -> None:
    count = integer_in(arguments[2], -INTEGER_MAX, INTEGER_MAX)
    with_scores = len(arguments) > 3
    if len(arguments) > 4 or (with_scores and option(arguments[3]) != b"WITHSCORES"):
        raise CommandError(errors.SYNTAX)
    if with_scores and abs(count) > INTEGER_MAX // 2:
        raise CommandError(errors.OUT_OF_RANGE)
    zset = read_zset(client.database, arguments[1])
    reply = client.reply
    if zset is None:
        reply.array(0)
    elif count < 0:
        begin_sample(reply, -count, with_scores)
        for size in batch_sizes(server, client, -count):
            _append_ranks(reply, zset, _random_ranks(server.draws(), len(zset), -size), with_scores)
    else:
        ranks = _random_ranks(server.draws(), len(zset), count)
        begin_sample(reply, len(ranks), with_scores)
        _append_ranks(reply, zset, ranks, with_scores)


def _append_ranks(reply: ReplyBuffer, zset: SortedSet, ranks: list[int], with_scores: bool) -> None:
    members: list[bytes] = []
    scores: list[float] = []
    _collect_ranks(zset, ranks, members, scores)
    if with_scores:
        append_pairs(reply, members, scores)
        return
    for member in members:
        PROGRESS.step()
        reply.bulk(member)


def _random_ranks(random: Random, size: int, count: int) -> list[int]:
    """Return `count` different random ranks. If `count` is negative, return -count ranks that may repeat."""
    if count < 0:
        return [random.randrange(size) for _ in with_progress(range(-count))]
    if count < size:
        ranks: list[int] = []
        for rank in draw_positions(random, size, count):
            PROGRESS.step()
            ranks.append(rank)
        return ranks
    return list(range(size - 1, -1, -1))


def _collect_ranks(zset: SortedSet, ranks: list[int], members: list[bytes], scores: list[float]) -> None:
    """Append the members at the given ranks, in this order, and their scores."""
    if len(ranks) == 1:
        zset.collect(ranks[0], ranks[0] + 1, members, scores)
        return
    # A listpack is searched from one end for each rank.
    if len(ranks) * 3 < len(zset) and (zset.order is not None or len(ranks) <= _SEARCHED_MAX):
        for rank in ranks:
            PROGRESS.step()
            zset.collect(rank, rank + 1, members, scores)
        return
    all_members: list[bytes] = []
    all_scores: list[float] = []
    zset.collect(0, len(zset), all_members, all_scores)
    for rank in ranks:
        PROGRESS.step()
        members.append(all_members[rank])
        scores.append(all_scores[rank])


COMMANDS: Final[tuple[Command, ...]] = (
    Command("zrandmember", -2, zrandmember, READONLY, "sortedset", KeySpec("RO access")),
)
