"""XREAD and XREADGROUP. (Redis: t_stream.c xreadCommand, blocked.c serveClientsBlockedOnStreamKey.)

XREAD returns the entries after an ID. XREADGROUP has two forms. With `>` it returns entries that the group has not
read, and makes them pending for the consumer. With NOACK, nothing becomes pending. With an ID, XREADGROUP returns the
consumer's pending entries again. Each delivery of a pending entry is propagated as XCLAIM, and the new position of the
group as XGROUP SETID. Redis 7.0 propagates less, so its replicas have other counts than their primary.

With CLAIM, `>` first takes over the group's idle entries, which is also propagated as XCLAIM.

COUNT limits the entries of each stream. MAXCOUNT and MAXSIZE limit the whole reply, which the streams fill in the order
of the request. The entry that reaches MAXSIZE is the last one, so a reply can exceed that size by one entry.
"""

from typing import Final, final

from trivet_node.clients.blocking import KeyWait
from trivet_node.clients.client import Client
from trivet_node.command import BLOCKING, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, integer, integer_in, option, parse_timeout_ms
from trivet_node.commands.streams.arguments import parse_entry_id
from trivet_node.commands.streams.delivery import Delivery
from trivet_node.commands.streams.entry_reply import EntryReply, Quota
from trivet_node.commands.streams.lookup import read_stream, read_to_change
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.execution.blocking import may_block
from trivet_node.server.state import Server
from trivet_node.values.progress import PROGRESS
from trivet_node.values.stream_idle import has_idle
from trivet_node.values.stream_ids import LARGEST_ID, SMALLEST_ID, id_text
from trivet_node.values.streams import EntryCursor, Stream
from trivet_node.values.strings import parse_integer
from trivet_wire import errors
from trivet_wire.bookmarks import IDS, encode_bookmark
from trivet_wire.replies import RESP2, ReplyBuffer

# The parsed form of `>`. As in Redis, a client may also give the largest ID.
_NEW_ENTRIES: Final = LARGEST_ID
# The parsed form of `+`.
_LAST_ENTRY: Final = -1
_NO_CLAIM: Final = -1
# Without COUNT and MAXCOUNT, a client that has waited gets at most this many entries.
_COUNT_AFTER_WAIT: Final = 1000

_UNBALANCED: Final = b"ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified."
_GROUP_IN_XREAD: Final = b"ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead."
_NOACK_IN_XREAD: Final = b"ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead."
_NO_GROUP_OPTION: Final = b"ERR Missing GROUP option for XREADGROUP"
_DOLLAR_IN_GROUP: Final = (
    b"ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by "
    b"specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set."
)
_NEW_WITHOUT_GROUP: Final = (
    b"ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option."
)
_IDLE_NOT_INTEGER: Final = b"ERR min-idle-time is not an integer or out of range"
_IDLE_NEGATIVE: Final = b"ERR min-idle-time must be a positive integer"
_MAXCOUNT_BELOW_COUNT: Final = b"ERR MAXCOUNT must be greater than or equal to COUNT"
_GROUP_IS_GONE: Final = b"NOGROUP the consumer group this client was blocked on no longer exists"
_KEY_IS_GONE: Final = b"UNBLOCKED the stream key no longer exists"


@final
class _Request:
    """The arguments of XREAD or XREADGROUP.

    `texts` are the IDs as given, one for each of `keys`. `after` are the parsed IDs.
    """

    def __init__(self, server: Server, arguments: list[bytes], for_group: bool) -> None:
        self.for_group: bool = for_group
        self.waits: bool = False
        self.timeout_at_ms: int = 0
        self.count: int = 0
        self.max_count: int = 0
        self.max_size_bytes: int = 0
        self.group: bytes = b""
        self.consumer: bytes = b""
        self.acknowledges: bool = False
        self.min_idle_ms: int = _NO_CLAIM
        self.keys: list[bytes] = []
        self.texts: list[bytes] = []
        self.after: list[int] = []
        self._has_group: bool = False
        place = 1
        while place < len(arguments) and not self.keys:
            place = self._parse_option(server, arguments, place)
        if not self.keys:
            raise CommandError(errors.SYNTAX)
        if for_group and not self._has_group:
            raise CommandError(_NO_GROUP_OPTION)
        if 0 < self.max_count < self.count:
            raise CommandError(_MAXCOUNT_BELOW_COUNT)

    def can_claim(self, database: Database, key: bytes, stream: Stream) -> bool:
        """Return whether CLAIM is given and finds an entry."""
        if self.min_idle_ms == _NO_CLAIM:
            return False
        group = stream.groups.get(self.group)
        found = group is not None and has_idle(stream, group, int(database.keyspace.now_ms) - self.min_idle_ms)
        database.count_changes(key, 0)
        return found

    def delivery(self, server: Server, client: Client, key: bytes, stream: Stream) -> Delivery:
        return Delivery(
            server, client, key, stream, group=self.group, consumer=self.consumer, acknowledges=self.acknowledges
        )

    def _parse_option(self, server: Server, arguments: list[bytes], place: int) -> int:
        """Parse the option at `place`. Return the index of the next one."""
        word = option(arguments[place])
        left = len(arguments) - place - 1
        if word == b"BLOCK" and left:
            self.timeout_at_ms = parse_timeout_ms(server, arguments[place + 1])
            self.waits = True
        elif word == b"COUNT" and left:
            self.count = max(integer(arguments[place + 1]), 0)
        elif word == b"MAXCOUNT" and left:
            self.max_count = _parse_maximum(word, arguments[place + 1])
        elif word == b"MAXSIZE" and left:
            self.max_size_bytes = _parse_maximum(word, arguments[place + 1])
        elif word == b"STREAMS" and left:
            if left % 2 == 1:
                raise CommandError(_UNBALANCED)
            middle = place + 1 + left // 2
            self.keys = arguments[place + 1 : middle]
            self.texts = arguments[middle:]
        else:
            return self._parse_group_option(word, arguments, place)
        return place + 2

    def _parse_group_option(self, word: bytes, arguments: list[bytes], place: int) -> int:
        left = len(arguments) - place - 1
        if word == b"GROUP" and left >= 2:
            if not self.for_group:
                raise CommandError(_GROUP_IN_XREAD)
            self.group, self.consumer = arguments[place + 1 : place + 3]
            self._has_group = True
            return place + 3
        if word == b"NOACK":
            if not self.for_group:
                raise CommandError(_NOACK_IN_XREAD)
            self.acknowledges = True
            return place + 1
        if word != b"CLAIM" or not left or not self.for_group:
            raise CommandError(errors.SYNTAX)
        min_idle_ms = parse_integer(arguments[place + 1])
        if min_idle_ms is None:
            raise CommandError(_IDLE_NOT_INTEGER)
        if min_idle_ms < 0:
            raise CommandError(_IDLE_NEGATIVE)
        self.min_idle_ms = min_idle_ms
        return place + 2


def _parse_maximum(name: bytes, text: bytes) -> int:
    return integer_in(text, 1, INTEGER_MAX, b"ERR %s must be a positive integer" % name)


@final
class _StreamsReply:
    """The reply: the names and entries of all streams that have entries."""

    def __init__(self, reply: ReplyBuffer) -> None:
        self.streams: int = 0
        self._entries: int = 0
        self._reply: ReplyBuffer = reply
        self._body: ReplyBuffer = ReplyBuffer()
        self._body.protocol = reply.protocol

    def is_full(self, request: _Request) -> bool:
        """Return whether the reply has reached MAXCOUNT or MAXSIZE. A reply without entries never has."""
        if self._entries == 0:
            return False
        return self._entries == request.max_count or 0 < request.max_size_bytes <= len(self._body)

    def quota(self, request: _Request, key: bytes, count: int) -> Quota:
        """Return what the next stream may add to a reply that is not full. `count` is its own limit, 0 for none."""
        if request.max_count != 0:
            entries_left = request.max_count - self._entries
            count = entries_left if count == 0 else min(count, entries_left)
        if request.max_size_bytes == 0:
            return Quota(count, 0)
        return Quota(count, max(1, request.max_size_bytes - len(self._body) - len(key)))

    def add(self, key: bytes, entries: EntryReply) -> None:
        self.streams += 1
        self._entries += int(entries.number)
        if self._body.protocol == RESP2:
            self._body.array(2)
        self._body.bulk(key)
        entries.append_to(self._body)
        PROGRESS.step_items(entries.number)

    def finish(self) -> None:
        if self._reply.protocol == RESP2:
            self._reply.array(self.streams)
        else:
            self._reply.map(self.streams)
        for part in self._body.take_parts():
            self._reply.raw(part)


def xread(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XREAD [COUNT count] [MAXCOUNT count] [MAXSIZE bytes] [BLOCK ms] STREAMS key [...] id|$|+ [...]."""
    request = _Request(server, arguments, False)
    for key, text in zip(request.keys, request.texts, strict=True):
        stream = read_stream(client.database, key)
        word = errors.c_string(text)
        if word == b"$":
            request.after.append(SMALLEST_ID if stream is None else stream.last_id())
        elif word == b"+":
            request.after.append(_LAST_ENTRY)
        elif word == b">":
            raise CommandError(_NEW_WITHOUT_GROUP)
        else:
            request.after.append(parse_entry_id(text))
    found = _StreamsReply(client.reply)
    for key, last_read in zip(request.keys, request.after, strict=True):
        if found.is_full(request):
            break
        stream = read_stream(client.database, key)
        if stream is None:
            continue
        entries = _entries_after(client, stream, last_read, found.quota(request, key, request.count))
        if entries.number > 0:
            found.add(key, entries)
    _finish(server, client, found, request)


def xreadgroup(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XREADGROUP GROUP group consumer [the options of XREAD] [CLAIM ms] [NOACK] STREAMS key [...] id|> [...]."""
    request = _Request(server, arguments, True)
    for key, text in zip(request.keys, request.texts, strict=True):
        stream = read_stream(client.database, key)
        if stream is None or request.group not in stream.groups:
            raise CommandError(
                b"NOGROUP No such key '%s' or consumer group '%s' in XREADGROUP with GROUP option"
                % (errors.c_string(key), errors.c_string(request.group))
            )
        word = errors.c_string(text)
        if word == b"$":
            raise CommandError(_DOLLAR_IN_GROUP)
        request.after.append(_NEW_ENTRIES if word == b">" else parse_entry_id(text))
    found = _StreamsReply(client.reply)
    commands: list[list[bytes]] = []
    for key, last_read in zip(request.keys, request.after, strict=True):
        if found.is_full(request):
            break
        # As in Redis, the second look-up counts as another hit.
        stream = read_to_change(client.database, key)
        if stream is None:
            continue
        quota = found.quota(request, key, request.count)
        if last_read == _NEW_ENTRIES:
            walk = _walk_after(stream, stream.groups[request.group].last_id)
            has_new = walk.next()
            if not has_new and not request.can_claim(client.database, key, stream):
                continue
            delivery = request.delivery(server, client, key, stream)
            if request.min_idle_ms != _NO_CLAIM:
                delivery.deliver_idle(request.min_idle_ms, quota)
            delivery.deliver_new(walk, has_new, quota)
        else:
            delivery = request.delivery(server, client, key, stream)
            delivery.deliver_pending(last_read + 1, quota)
        found.add(key, delivery.entries)
        commands += delivery.finish()
        client.database.count_changes(key)
    server.propagation.rewrite_as(commands)
    _finish(server, client, found, request)


def _walk_after(stream: Stream, last_read: int) -> EntryCursor:
    """Return a walk through the entries after `last_read`."""
    return EntryCursor(stream, last_read + 1, LARGEST_ID, backwards=False)


def _entries_after(client: Client, stream: Stream, last_read: int, quota: Quota) -> EntryReply:
    entries = EntryReply(client.reply.protocol)
    if last_read == _LAST_ENTRY:
        walk = EntryCursor(stream, SMALLEST_ID, LARGEST_ID, backwards=True)
        if walk.next():
            entries.add(walk.node)
    elif last_read < stream.last_id():
        walk = _walk_after(stream, last_read)
        while quota.has_room(entries) and walk.next():
            PROGRESS.step()
            entries.add(walk.node)
    return entries


def _finish(server: Server, client: Client, found: _StreamsReply, request: _Request) -> None:
    """Reply with the entries found. If there are none, wait or reply with null."""
    if found.streams:
        found.finish()
    elif request.waits and may_block(server):
        server.blocking.block_on_keys(_StreamWait(client, request))
        if client.wants_bookmarks and b"$" in request.texts:
            ids = [b"+" if last_read == _LAST_ENTRY else id_text(last_read) for last_read in request.after]
            client.reply.push_encoded(encode_bookmark(IDS, b" ".join(ids)))
    else:
        client.reply.null_array()


@final
class _StreamWait(KeyWait):
    """A client that waits for entries after an ID, or for entries that its group has not read."""

    def __init__(self, client: Client, request: _Request) -> None:
        super().__init__(client, request.timeout_at_ms, client.database, request.keys)
        self.unblocks_on_deletion = request.for_group
        self.depends_on_time = request.min_idle_ms != _NO_CLAIM
        self._request: _Request = request
        # For each stream: the last ID read, and the stream's last ID when the wait began.
        self._after: dict[bytes, int] = {}
        self._had: dict[bytes, int] = {}
        for key, last_read in zip(request.keys, request.after, strict=True):
            # If a key is given twice, the first ID counts.
            self._after.setdefault(key, last_read)
            value = self.database.find(key)
            self._had[key] = value.last_id() if isinstance(value, Stream) else SMALLEST_ID

    def time_out(self) -> None:
        self.client.reply.null_array()

    def demand(self, key: bytes) -> object:
        request = self._request
        if request.for_group:
            return request.group, request.min_idle_ms
        return self._after[key], self._had[key]

    def is_due(self, key: bytes) -> bool:
        value = self.database.find_raw(key)
        return isinstance(value, Stream) and self._request.can_claim(self.database, key, value)

    def serve(self, server: Server, key: bytes, value: object) -> bool:
        """Reply with the new entries of one stream. If the stream or the group was deleted, reply with an error."""
        request = self._request
        if not isinstance(value, Stream):
            return request.for_group and self._refuse(_KEY_IS_GONE)
        last_read = self._after[key]
        if request.for_group:
            group = value.groups.get(request.group)
            if group is None:
                return self._refuse(_GROUP_IS_GONE)
            last_read = group.last_id
        if not self._has_new_entry(key, value, last_read) and not request.can_claim(self.database, key, value):
            return False
        found = _StreamsReply(self.client.reply)
        quota = found.quota(request, key, request.count or request.max_count or _COUNT_AFTER_WAIT)
        if request.for_group:
            walk = _walk_after(value, last_read)
            delivery = request.delivery(server, self.client, key, value)
            if request.min_idle_ms != _NO_CLAIM:
                delivery.deliver_idle(request.min_idle_ms, quota)
            delivery.deliver_new(walk, walk.next(), quota)
            self.database.count_changes(key, 1 if self.depends_on_time else 0)
            found.add(key, delivery.entries)
            server.propagation.rewrite_as(delivery.finish())
        else:
            found.add(key, _entries_after(self.client, value, last_read, quota))
        found.finish()
        return True

    def _refuse(self, error: bytes) -> bool:
        self.client.reply.error(error)
        return True

    def _has_new_entry(self, key: bytes, stream: Stream, last_read: int) -> bool:
        """Return whether an entry was added since the wait began. As in Redis, it may already be deleted.

        The last ID alone does not show that: it may have been larger than `last_read` from the beginning, if the
        entries were deleted. With `+` or CLAIM, only an entry that exists counts, as in the versions that have them.
        """
        if last_read == _LAST_ENTRY or self.depends_on_time:
            return last_read < stream.last_id() and _walk_after(stream, last_read).next()
        last_id = stream.last_id()
        return last_id > last_read and (last_id != self._had[key] or _walk_after(stream, last_read).next())


COMMANDS: Final[tuple[Command, ...]] = (
    Command(
        "xread", -4, xread, READONLY | BLOCKING, "stream", KeySpec("RO access", keyword="STREAMS", last=-1, limit=2)
    ),
    Command(
        "xreadgroup",
        -7,
        xreadgroup,
        WRITE | BLOCKING,
        "stream",
        KeySpec("RO access", keyword="STREAMS", begin=4, last=-1, limit=2),
    ),
)
