"""XCLAIM and XAUTOCLAIM: give pending entries to another consumer. (Redis: group "stream"; t_stream.c.)

Both depend on the idle time of the entries. They are propagated as one XCLAIM for each changed entry, with its
consumer, delivery time and count. Pending entries that were deleted from the stream are removed in the same way.
"""

from typing import Final, final

from trivet_node.clients.client import PRIMARY, Client
from trivet_node.command import FAST, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, integer_in, option
from trivet_node.commands.streams.arguments import parse_entry_id, parse_range_start
from trivet_node.commands.streams.entry_reply import EntryReply
from trivet_node.commands.streams.groups import GroupEffects, active_consumer
from trivet_node.commands.streams.lookup import group_of, read_to_change
from trivet_node.server.state import Server
from trivet_node.values.progress import PROGRESS
from trivet_node.values.stream_groups import PendingCursor
from trivet_node.values.stream_ids import SMALLEST_ID, id_text, parse_id
from trivet_node.values.streams import EntryFinder, Stream
from trivet_node.values.strings import parse_integer
from trivet_wire import errors

_COUNT_TOO_HIGH: Final = b"ERR Insufficient memory, failed allocating transient memory, COUNT too high."
_NOT_GIVEN: Final = -1
_DEFAULT_CLAIMS: Final = 100
# XAUTOCLAIM checks at most this many entries for each one of COUNT.
_ATTEMPTS: Final = 10
_ID_BYTES: Final = 16
_MOST_CLAIMS: Final = (2**63 - 1) // _ID_BYTES
# No machine has memory for more IDs. Redis then replies with an error.
_ADDRESSABLE_IDS: Final = 2**47 // _ID_BYTES


@final
class _ClaimOptions:
    """The options of XCLAIM. Numbers that are not given are _NOT_GIVEN.

    A delivery time after `latest_ms` is replaced by the present time. The clock of our primary may be ahead of ours, so
    its times are not limited.
    """

    def __init__(self, arguments: list[bytes], now_ms: int, latest_ms: int) -> None:
        self.min_idle_ms: int = max(_parse_number(arguments[4], b"min-idle-time"), 0)
        self.ids: list[int] = []
        self.delivered_ms: int = _NOT_GIVEN
        self.deliveries: int = _NOT_GIVEN
        self.forces: bool = False
        self.just_ids: bool = False
        self.last_id: int = SMALLEST_ID
        self._now_ms: int = now_ms
        place = 5
        while place < len(arguments):
            PROGRESS.step()
            entry_id = parse_id(arguments[place], 0)
            if entry_id is None:
                break
            self.ids.append(entry_id)
            place += 1
        while place < len(arguments):
            place = self._parse_option(arguments, place)
        if self.delivered_ms == _NOT_GIVEN or not 0 <= self.delivered_ms <= latest_ms:
            self.delivered_ms = now_ms

    def _parse_option(self, arguments: list[bytes], place: int) -> int:
        """Parse the option at `place`. Return the index of the next one."""
        word = option(arguments[place])
        if word == b"FORCE":
            self.forces = True
            return place + 1
        if word == b"JUSTID":
            self.just_ids = True
            return place + 1
        if word not in (b"IDLE", b"TIME", b"RETRYCOUNT", b"LASTID") or place + 1 == len(arguments):
            raise CommandError(b"ERR Unrecognized XCLAIM option '%s'" % errors.c_string(arguments[place]))
        value = arguments[place + 1]
        if word == b"IDLE":
            self.delivered_ms = self._now_ms - _parse_number(value, b"IDLE option")
        elif word == b"TIME":
            self.delivered_ms = _parse_number(value, b"TIME option")
        elif word == b"RETRYCOUNT":
            self.deliveries = _parse_number(value, b"RETRYCOUNT option")
        else:
            self.last_id = parse_entry_id(value)
        return place + 2


def _parse_number(text: bytes, what: bytes, command: bytes = b"XCLAIM") -> int:
    value = parse_integer(text)
    if value is None:
        raise CommandError(b"ERR Invalid %s argument for %s" % (what, command))
    return value


def xclaim(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XCLAIM key group consumer min-idle-time id ... [IDLE|TIME ms] [RETRYCOUNT n] [FORCE] [JUSTID] [LASTID id]."""
    key = arguments[1]
    stream = read_to_change(client.database, key)
    group = group_of(stream, key, arguments[2])
    assert stream is not None
    now_ms = int(server.keyspace.now_ms)
    claim = _ClaimOptions(arguments, now_ms, INTEGER_MAX if client.flags & PRIMARY != 0 else now_ms)
    effects = GroupEffects(server, key, arguments[2], group)
    moves = claim.last_id > group.last_id
    if moves:
        group.last_id = claim.last_id
    claimed = EntryReply(client.reply.protocol)
    entries = EntryFinder(stream)
    for place, entry_id in enumerate(claim.ids, 5):
        PROGRESS.step()
        pending = group.find(entry_id)
        if not entries.find(entry_id):
            if pending is not None:
                effects.claim(entry_id, pending, arguments[place])
                group.drop(entry_id, pending)
            continue
        if pending is None and not claim.forces:
            continue
        if pending is not None and claim.min_idle_ms and now_ms - pending.delivered_ms < claim.min_idle_ms:
            continue
        deliveries = claim.deliveries
        if deliveries < 0:
            deliveries = (1 if pending is None else pending.deliveries) + (0 if claim.just_ids else 1)
        consumer = active_consumer(server, client, key, group, arguments[3])
        consumer.active_ms = now_ms
        pending = group.assign(entry_id, pending, consumer, claim.delivered_ms, deliveries)
        _add_claimed(claimed, entries, entry_id, claim.just_ids)
        effects.claim(entry_id, pending, arguments[place])
    if moves and not effects.changes:
        effects.set_last_id()
    client.database.count_changes(key, effects.changes)
    server.propagation.rewrite_as(effects.commands)
    claimed.append_to(client.reply)


def _add_claimed(claimed: EntryReply, entries: EntryFinder, entry_id: int, just_id: bool) -> None:
    """Add the entry that `entries` has just found."""
    if just_id:
        claimed.add_text(id_text(entry_id))
    else:
        claimed.add(entries.node)


def xautoclaim(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]."""
    key = arguments[1]
    client.database.preserve(key)
    value = client.database.read(key)
    min_idle_ms = max(_parse_number(arguments[4], b"min-idle-time", b"XAUTOCLAIM"), 0)
    start = parse_range_start(arguments[5])
    count, just_ids = _parse_autoclaim_options(arguments)
    if value is not None and not isinstance(value, Stream):
        raise CommandError(errors.WRONG_TYPE)
    group = group_of(value, key, arguments[2])
    assert value is not None
    if count > _ADDRESSABLE_IDS:
        raise CommandError(_COUNT_TOO_HIGH)
    now_ms = int(server.keyspace.now_ms)
    effects = GroupEffects(server, key, arguments[2], group)
    claimed = EntryReply(client.reply.protocol)
    gone: list[bytes] = []
    attempts = count * _ATTEMPTS
    entries = EntryFinder(value)
    cursor = PendingCursor(group.pending)
    more = cursor.seek(start)
    while attempts > 0 and count > 0 and more:
        PROGRESS.step()
        attempts -= 1
        entry_id = cursor.entry_id()
        pending = cursor.pending()
        if not entries.find(entry_id):
            effects.claim(entry_id, pending)
            group.drop(entry_id, pending)
            gone.append(id_text(entry_id))
            count -= 1
            more = cursor.seek(entry_id)
            continue
        if not min_idle_ms or now_ms - pending.delivered_ms >= min_idle_ms:
            consumer = active_consumer(server, client, key, group, arguments[3])
            consumer.active_ms = now_ms
            deliveries = pending.deliveries + (0 if just_ids else 1)
            pending = group.assign(entry_id, pending, consumer, now_ms, deliveries)
            _add_claimed(claimed, entries, entry_id, just_ids)
            effects.claim(entry_id, pending)
            count -= 1
        more = cursor.next()
    client.database.count_changes(key, effects.changes)
    server.propagation.rewrite_as(effects.commands)
    client.reply.array(3)
    client.reply.bulk(id_text(cursor.entry_id() if more else SMALLEST_ID))
    claimed.append_to(client.reply)
    client.reply.bulk_array(gone)


def _parse_autoclaim_options(arguments: list[bytes]) -> tuple[int, bool]:
    count = _DEFAULT_CLAIMS
    just_ids = False
    place = 6
    while place < len(arguments):
        word = option(arguments[place])
        if word == b"COUNT" and place + 1 < len(arguments):
            place += 1
            count = integer_in(arguments[place], 1, _MOST_CLAIMS, errors.COUNT_OPTION_NOT_POSITIVE)
        elif word == b"JUSTID":
            just_ids = True
        else:
            raise CommandError(errors.SYNTAX)
        place += 1
    return count, just_ids


COMMANDS: Final[tuple[Command, ...]] = (
    Command("xautoclaim", -6, xautoclaim, WRITE | FAST, "stream", KeySpec("RW delete")),
    Command("xclaim", -6, xclaim, WRITE | FAST, "stream", KeySpec("RW update")),
)
