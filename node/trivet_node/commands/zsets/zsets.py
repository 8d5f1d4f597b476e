"""ZADD, ZREM, ZSCORE, ZRANK, ZSCAN and other commands about members. (Redis: group "sorted-set"; t_zset.c.)"""

from typing import Final, final

from mypy_extensions import i64, mypyc_attr

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, FAST, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import double, option
from trivet_node.commands.key_changes import finish_removal
from trivet_node.commands.keys.scan import ScanOptions, parse_cursor, reply_scan, scan_buckets
from trivet_node.commands.zsets.lookup import find_zset, read_zset
from trivet_node.server.connections.notifications import ZSET, notify
from trivet_node.server.state import Server
from trivet_node.values import listpack
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.progress import PROGRESS
from trivet_node.values.zsets import ADDED, UNCHANGED, UPDATED, SortedSet, from_items
from trivet_wire import errors
from trivet_wire.replies import ReplyBuffer, format_double

# Options of ZADD.
_NX: Final = 1 << 0
_XX: Final = 1 << 1
_GT: Final = 1 << 2
_LT: Final = 1 << 3
_CH: Final = 1 << 4
_INCR: Final = 1 << 5
_CONDITIONS: Final = _NX | _XX | _GT | _LT
_OPTIONS: Final[dict[bytes, int]] = {b"NX": _NX, b"XX": _XX, b"GT": _GT, b"LT": _LT, b"CH": _CH, b"INCR": _INCR}
_FIRST_LETTER: Final = 65
# With more members, nearly every sorted set is large.
_FEW_MEMBERS: Final = 1000
_SORTED_MIN: Final = 32


def zadd(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]."""
    if len(arguments) == 4 and not _starts_with_letter(arguments[2]):
        _add_one(server, client, arguments[1], double(arguments[2]), arguments[3])
        return
    flags = 0
    position: i64 = 2
    while position < len(arguments) and _starts_with_letter(arguments[position]):
        flag = _OPTIONS.get(option(arguments[position]), 0)
        if flag == 0:
            break
        flags |= flag
        position += 1
    _check_options(flags, len(arguments) - position)
    _add(server, client, arguments, position, flags)


def zincrby(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZINCRBY key increment member."""
    _add(server, client, arguments, 2, _INCR)


def _starts_with_letter(text: bytes) -> bool:
    return len(text) != 0 and text[0] >= _FIRST_LETTER


def _check_options(flags: int, left: i64) -> None:
    """Raise an error if options exclude each other. `left` arguments follow the options."""
    if left % 2 != 0 or left == 0:
        raise CommandError(errors.SYNTAX)
    if flags & (_NX | _XX) == _NX | _XX:
        raise CommandError(b"ERR XX and NX options at the same time are not compatible")
    if flags & (_NX | _GT | _LT) not in (0, _NX, _GT, _LT):
        raise CommandError(b"ERR GT, LT, and/or NX options at the same time are not compatible")
    if flags & _INCR != 0 and left > 2:
        raise CommandError(b"ERR INCR option supports a single increment-element pair")


@final
@mypyc_attr(acyclic=True)
class Addition:
    """The result of adding members: the numbers of new members and new scores, and the last score."""

    def __init__(self) -> None:
        self.added: i64 = 0
        self.updated: i64 = 0
        # None if the options forbade the last change.
        self.score: float | None = None

    def add(self, zset: SortedSet, member: bytes, score: float | None, limits: EncodingLimits) -> None:
        """Set the score of a member. None leaves the member as it is."""
        self.score = score
        if score is not None:
            outcome = zset.add(member, score, limits)
            if outcome == ADDED:
                self.added += 1
            elif outcome == UPDATED:
                self.updated += 1

    def reply(self, client: Client, flags: int) -> None:
        """Append the reply of ZADD. `flags` are its options."""
        if flags & _INCR == 0:
            client.reply.integer(self.added + self.updated if flags & _CH != 0 else self.added)
        else:
            _reply_score(client.reply, self.score)


def _add_one(server: Server, client: Client, key: bytes, score: float, member: bytes) -> None:
    """The same as _add(), but faster, for one member without options."""
    database = client.database
    found = find_zset(database, key)
    zset = SortedSet(listpack.EMPTY) if found is None else found
    outcome = zset.add(member, score, server.encoding_limits)
    client.reply.integer(1 if outcome == ADDED else 0)
    if outcome == UNCHANGED:
        return
    if found is None:
        database.put(key, zset)
    else:
        database.modified(key)
    notify(server, ZSET, b"zadd", key, database)


def _add(server: Server, client: Client, arguments: list[bytes], start: i64, flags: int) -> None:
    """Add the pairs of score and member that begin at `start`. (Redis: zaddGenericCommand.)"""
    key = arguments[1]
    scores: list[float] = []
    position = start
    while position < len(arguments):
        PROGRESS.step()
        scores.append(double(arguments[position]))
        position += 2
    database = client.database
    found = find_zset(database, key)
    addition = Addition()
    if found is None:
        zset = _new_zset(arguments, start, scores, flags, server.encoding_limits)
        addition.added = len(zset)
    else:
        zset = found
    for number in range(addition.added, len(scores)):
        PROGRESS.step()
        member, score = arguments[start + 2 * number + 1], scores[number]
        wanted = score if flags & (_CONDITIONS | _INCR) == 0 else _new_score(zset.score(member), score, flags)
        addition.add(zset, member, wanted, server.encoding_limits)
        if number == _FEW_MEMBERS:
            zset.reserve(len(scores))
    if len(scores) > _FEW_MEMBERS:
        zset.trim()
        # The table may have another size now, even if no member has changed.
        database.count_changes(key, 0)
    addition.reply(client, flags)
    changes = addition.added + addition.updated
    if changes == 0:
        return
    if found is None:
        database.put(key, zset)
        changes -= 1
    if changes != 0:
        database.modified(key, changes)
    notify(server, ZSET, b"zincr" if flags & _INCR != 0 else b"zadd", key, database)


def _new_zset(arguments: list[bytes], start: i64, scores: list[float], flags: int, limits: EncodingLimits) -> SortedSet:
    """Return a set with the first members if they are many, because sorting them is faster than inserting each."""
    if len(scores) >= _SORTED_MIN and flags & _XX == 0:
        members = arguments[start + 1 : start + 2 * _FEW_MEMBERS : 2]
        if len(set(members)) == len(members):
            return from_items(list(zip(members, scores, strict=False)), limits)
    return SortedSet(listpack.EMPTY)


def _new_score(current: float | None, score: float, flags: int) -> float | None:
    """Return the new score of a member whose score is `current`, or None if the options forbid the change."""
    if current is None:
        return None if flags & _XX != 0 else score
    if flags & _NX != 0:
        return None
    if flags & _INCR != 0:
        score += current
        if score != score:  # noqa: PLR0124 (only NaN differs from itself)
            raise CommandError(b"ERR resulting score is not a number (NaN)")
    if (flags & _GT != 0 and score <= current) or (flags & _LT != 0 and score >= current):
        return None
    return score


def zrem(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZREM key member [member ...]."""
    database = client.database
    zset = find_zset(database, arguments[1])
    removed: i64 = 0
    if zset is not None:
        for member in arguments[2:]:
            PROGRESS.step()
            if zset.remove(member):
                removed += 1
        if removed != 0:
            notify(server, ZSET, b"zrem", arguments[1], database)
            finish_removal(server, database, arguments[1], len(zset) == 0, removed)
    client.reply.integer(removed)


def zcard(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZCARD key."""
    zset = read_zset(client.database, arguments[1])
    client.reply.integer(0 if zset is None else len(zset))


def zscore(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZSCORE key member."""
    zset = read_zset(client.database, arguments[1])
    _reply_score(client.reply, None if zset is None else zset.score(arguments[2]))


def zmscore(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZMSCORE key member [member ...]."""
    zset = read_zset(client.database, arguments[1])
    client.reply.array(len(arguments) - 2)
    for member in arguments[2:]:
        PROGRESS.step()
        _reply_score(client.reply, None if zset is None else zset.score(member))


def _reply_score(reply: ReplyBuffer, score: float | None) -> None:
    if score is None:
        reply.null()
    else:
        reply.double(score)


def zrank(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZRANK key member [WITHSCORE]."""
    _reply_rank(client, arguments, False)


def zrevrank(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZREVRANK key member [WITHSCORE]."""
    _reply_rank(client, arguments, True)


def _reply_rank(client: Client, arguments: list[bytes], from_highest: bool) -> None:
    if len(arguments) > 3:
        _reply_rank_and_score(client, arguments, from_highest)
        return
    zset = read_zset(client.database, arguments[1])
    rank: i64 = -1 if zset is None else zset.rank(arguments[2])
    if zset is None or rank < 0:
        client.reply.null()
    else:
        client.reply.integer(len(zset) - 1 - rank if from_highest else rank)


def _reply_rank_and_score(client: Client, arguments: list[bytes], from_highest: bool) -> None:
    zset = read_zset(client.database, arguments[1])
    rank: i64 = -1 if zset is None else zset.rank(arguments[2])
    if zset is None or rank < 0:
        client.reply.null_array()
        return
    client.reply.array(2)
    client.reply.integer(len(zset) - 1 - rank if from_highest else rank)
    _reply_score(client.reply, zset.score(arguments[2]))


def zscan(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ZSCAN key cursor [MATCH pattern] [COUNT count] [NOSCORES]."""
    cursor = parse_cursor(arguments[2])
    zset = read_zset(client.database, arguments[1])
    if zset is None:
        reply_scan(client, 0, [])
        return
    options = ScanOptions(arguments, 3, names_only_word=b"NOSCORES")
    found: list[bytes] = []
    if zset.scores is None:
        texts = listpack.texts(zset.pack)
        for index in range(0, len(texts), 2):
            if options.matches(texts[index]):
                found += texts[index : index + 2]
        reply_scan(client, 0, found[::2] if options.names_only else found)
        return
    seen: list[bytes] = []
    cursor = scan_buckets(zset.scores, cursor, options, seen)
    for member in seen:
        PROGRESS.step()
        score = zset.score(member)
        if score is not None and options.matches(member):
            found += (member, format_double(score))
    reply_scan(client, cursor, found[::2] if options.names_only else found)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("zadd", -4, zadd, WRITE | DENYOOM | FAST, "sortedset", KeySpec("RW update")),
    Command("zincrby", 4, zincrby, WRITE | DENYOOM | FAST, "sortedset", KeySpec("RW access update")),
    Command("zrem", -3, zrem, WRITE | FAST, "sortedset", KeySpec("RW delete")),
    Command("zcard", 2, zcard, READONLY | FAST, "sortedset", KeySpec("RO")),
    Command("zscore", 3, zscore, READONLY | FAST, "sortedset", KeySpec("RO access")),
    Command("zmscore", -3, zmscore, READONLY | FAST, "sortedset", KeySpec("RO access")),
    Command("zrank", 3, zrank, READONLY | FAST, "sortedset", KeySpec("RO access"), last_option=b"WITHSCORE"),
    Command("zrevrank", 3, zrevrank, READONLY | FAST, "sortedset", KeySpec("RO access"), last_option=b"WITHSCORE"),
    Command("zscan", -3, zscan, READONLY, "sortedset", KeySpec("RO access")),
)
