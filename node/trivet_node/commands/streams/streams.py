"""XADD, XTRIM, XDEL, XLEN, XRANGE and XSETID: streams without consumer groups. (Redis: group "stream"; t_stream.c.)

XADD is propagated with the ID of the new entry. Approximate trimming is propagated as exact trimming, because it
depends on the settings of the node. For the policies KEEPREF, DELREF and ACKED, see deletion.py.
"""

from typing import Final, final

from trivet_node.clients.client import PRIMARY, Client
from trivet_node.command import DENYOOM, FAST, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import integer, option
from trivet_node.commands.streams.arguments import parse_entry_id, parse_range_end, parse_range_start
from trivet_node.commands.streams.deletion import ACKED, DELREF, KEEPREF, Deletion
from trivet_node.commands.streams.entry_reply import reply_range
from trivet_node.commands.streams.lookup import find_stream, read_stream
from trivet_node.server.connections.notifications import STREAM, notify
from trivet_node.server.state import Server
from trivet_node.values.progress import with_progress
from trivet_node.values.stream_ids import (
    HALF_MAX,
    SMALLEST_ID,
    halves_text,
    id_text,
    milliseconds_of,
    sequence_of,
)
from trivet_node.values.streams import NODE_BYTES_MAX, Stream, TrimOptions, content_bytes
from trivet_wire import errors

_AUTO: Final = b"*"
_AUTO_SEQUENCE: Final = b"-*"
_NO_SEQUENCE: Final = -1
# Approximate trimming without LIMIT deletes at most the entries of this many nodes.
_NODES_AT_ONCE: Final = 100
_LIMIT_OF_UNLIMITED: Final = 10_000
_LIMIT_MAX: Final = 1_000_000

_TWO_STRATEGIES: Final = b"ERR syntax error, MAXLEN and MINID options at the same time are not compatible"
_NEGATIVE_MAXLEN: Final = b"ERR The MAXLEN argument must be >= 0."
_NEGATIVE_LIMIT: Final = b"ERR The LIMIT argument must be >= 0."
_LIMIT_ALONE: Final = b"ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"
_LIMIT_EXACT: Final = b"ERR syntax error, LIMIT cannot be used without the special ~ option"
_NO_STRATEGY: Final = b"ERR syntax error, XTRIM must be called with a trimming strategy"
_ZERO_ID: Final = b"ERR The ID specified in XADD must be greater than 0-0"
_EXHAUSTED: Final = b"ERR The stream has exhausted the last possible ID, unable to add more items"
_SMALL_ID: Final = b"ERR The ID specified in XADD is equal or smaller than the target stream top item"
_TOO_LARGE: Final = b"ERR Elements are too large to be stored"
_NEGATIVE_ADDED: Final = b"ERR entries_added must be positive"
_BELOW_DELETED: Final = b"ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id"
_BELOW_TOP: Final = b"ERR The ID specified in XSETID is smaller than the target stream top item"
_BELOW_LENGTH: Final = b"ERR The entries_added specified in XSETID is smaller than the target stream length"


@final
class _Request:
    """The options of XADD and XTRIM.

    `place` is the index of XADD's ID. The ID is `milliseconds`-`sequence` unless `is_automatic` is set. The sequence
    may be missing.
    """

    def __init__(self, server: Server, client: Client, arguments: list[bytes], adds: bool) -> None:
        self.trims: bool = False
        self.trimming: TrimOptions = TrimOptions()
        self.creates: bool = True
        self.place: int = 2
        self.is_automatic: bool = False
        self.milliseconds: int = 0
        self.sequence: int = _NO_SEQUENCE
        self._arguments: list[bytes] = arguments
        # The index of the threshold of MAXLEN or MINID, and whether LIMIT is given.
        self._threshold: int = 0
        self._has_limit: bool = False
        # The index of the policy, or 0. After trimming with DELREF or ACKED, `_deletion` has the changes.
        self._policy_place: int = 0
        self._deletion: Deletion | None = None
        while self.place < len(arguments) and not self._parse_until_id(adds):
            self.place += 1
        if self.trimming.limit and not self.trims:
            raise CommandError(_LIMIT_ALONE)
        if not adds and not self.trims:
            raise CommandError(_NO_STRATEGY)
        self._set_limit(server, client.flags & PRIMARY != 0)

    def trim(self, stream: Stream) -> int:
        """Trim the stream. Return the number of deleted entries."""
        if self._policy_place != 0:
            policy = option(self._arguments[self._policy_place])
            if policy != KEEPREF:
                deletion = Deletion(self._arguments[1], stream, policy)
                self._deletion = deletion
                return deletion.trim(self.trimming)
        return stream.trim(self.trimming)

    def is_rewritten(self) -> bool:
        """Return whether the trimming must be propagated in another form."""
        return self.trimming.approximate or self._policy_place != 0

    def commands(self, stream: Stream, new_id: bytes) -> list[list[bytes]]:
        """Return the commands that propagate the request. `new_id` is empty for XTRIM."""
        arguments = self._arguments[:]
        if new_id:
            arguments[self.place] = new_id
        deletion = self._deletion
        if deletion is not None:
            addition = [arguments[:2] + arguments[self.place :]] if new_id else []
            return addition + deletion.commands()
        if self.trimming.approximate:
            self._rewrite_trimming(arguments, stream)
        if self._policy_place != 0:
            del arguments[self._policy_place]
        return [arguments]

    def _rewrite_trimming(self, arguments: list[bytes], stream: Stream) -> None:
        """Replace the trimming in `arguments` by exact trimming to the present size. (streamRewriteTrimArgument)"""
        arguments[self._threshold - 1] = b"="
        if self.trimming.by_length:
            arguments[self._threshold] = b"%d" % stream.length
        else:
            arguments[self._threshold] = id_text(stream.edge_id(first=True, includes_deleted=True))

    def _parse_until_id(self, adds: bool) -> bool:
        """Parse the option at `place` and move `place` to its last argument. Return True at XADD's ID."""
        text = self._arguments[self.place]
        if adds and errors.c_string(text) == _AUTO:
            self.is_automatic = True
            return True
        word = option(text)
        has_more = self.place + 1 < len(self._arguments)
        if word in (b"MAXLEN", b"MINID") and has_more:
            self._parse_strategy(word == b"MAXLEN")
        elif word == b"LIMIT" and has_more:
            self.place += 1
            self.trimming.limit = integer(self._arguments[self.place])
            if self.trimming.limit < 0:
                raise CommandError(_NEGATIVE_LIMIT)
            self._has_limit = True
        elif adds and word == b"NOMKSTREAM":
            self.creates = False
        elif word in (KEEPREF, DELREF, ACKED) and self._policy_place == 0:
            self._policy_place = self.place
        elif adds:
            self._parse_id(text)
            return True
        else:
            raise CommandError(errors.SYNTAX)
        return False

    def _parse_strategy(self, by_length: bool) -> None:
        if self.trims:
            raise CommandError(_TWO_STRATEGIES)
        arguments = self._arguments
        operator = errors.c_string(arguments[self.place + 1])
        self.place += 1
        if operator in (b"~", b"=") and self.place + 1 < len(arguments):
            self.trimming.approximate = operator == b"~"
            self.place += 1
        if by_length:
            self.trimming.maximum = integer(arguments[self.place])
            if self.trimming.maximum < 0:
                raise CommandError(_NEGATIVE_MAXLEN)
        else:
            self.trimming.smallest_id = parse_entry_id(arguments[self.place])
        self.trims = True
        self.trimming.by_length = by_length
        self._threshold = self.place

    def _parse_id(self, text: bytes) -> None:
        word = errors.c_string(text)
        if word.endswith(_AUTO_SEQUENCE) and word.count(b"-") == 1:
            # A zero replaces the missing sequence.
            self.milliseconds = milliseconds_of(parse_entry_id(word[:-1] + b"0"))
        else:
            given = parse_entry_id(text)
            self.milliseconds = milliseconds_of(given)
            self.sequence = sequence_of(given)

    def _set_limit(self, server: Server, from_primary: bool) -> None:
        trimming = self.trimming
        if from_primary:
            # The primary has already trimmed. Replicas must delete the same entries.
            trimming.limit = 0
        elif self._has_limit:
            if not trimming.approximate:
                raise CommandError(_LIMIT_EXACT)
        elif trimming.approximate:
            limit = _NODES_AT_ONCE * server.encoding_limits.stream_node_max_entries
            trimming.limit = min(limit, _LIMIT_MAX) if limit > 0 else _LIMIT_OF_UNLIMITED


def xadd(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XADD key [NOMKSTREAM] [policy] [MAXLEN|MINID [=|~] threshold [LIMIT count]] *|id field value [...]."""
    request = _Request(server, client, arguments, True)
    first = request.place + 1
    if len(arguments) - first < 2 or (len(arguments) - first) % 2 == 1:
        raise CommandError(errors.wrong_arity("xadd"))
    if not request.is_automatic and request.milliseconds == 0 and request.sequence == 0:
        raise CommandError(_ZERO_ID)
    database = client.database
    key = arguments[1]
    stream = find_stream(database, key)
    is_new = stream is None
    if stream is None:
        if not request.creates:
            client.reply.null()
            return
        stream = Stream()
    milliseconds, sequence = _id_to_add(server, stream, request)
    if content_bytes(arguments, first) > NODE_BYTES_MAX:
        raise CommandError(_TOO_LARGE)
    stream.append(milliseconds, sequence, arguments, first, server.encoding_limits)
    text = halves_text(milliseconds, sequence)
    client.reply.bulk(text)
    is_trimmed = request.trims and request.trim(stream) != 0
    if is_new:
        database.put(key, stream)
    else:
        database.modified(key)
    notify(server, STREAM, b"xadd", key, database)
    if is_trimmed:
        notify(server, STREAM, b"xtrim", key, database)
    if server.propagation.enabled:
        _propagate_addition(server, stream, request, arguments, text)


def _id_to_add(server: Server, stream: Stream, request: _Request) -> tuple[int, int]:
    """Return milliseconds and sequence of the new entry."""
    last_milliseconds = stream.last_milliseconds
    last_sequence = stream.last_sequence
    if last_milliseconds == HALF_MAX and last_sequence == HALF_MAX:
        raise CommandError(_EXHAUSTED)
    if request.is_automatic:
        return stream.next_id(server.keyspace.now_ms)
    milliseconds = request.milliseconds
    sequence = request.sequence
    if sequence == _NO_SEQUENCE:
        sequence = last_sequence + 1 if milliseconds == last_milliseconds else 0
    if sequence > HALF_MAX or milliseconds < last_milliseconds:
        raise CommandError(_SMALL_ID)
    if milliseconds == last_milliseconds and sequence <= last_sequence:
        raise CommandError(_SMALL_ID)
    return milliseconds, sequence


def _propagate_addition(server: Server, stream: Stream, request: _Request, arguments: list[bytes], text: bytes) -> None:
    is_complete = not request.is_automatic and request.sequence != _NO_SEQUENCE
    if is_complete and not request.is_rewritten():
        return
    server.propagation.rewrite_as(request.commands(stream, arguments[request.place] if is_complete else text))


def xtrim(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XTRIM key MAXLEN|MINID [=|~] threshold [LIMIT count] [policy]."""
    request = _Request(server, client, arguments, False)
    key = arguments[1]
    stream = find_stream(client.database, key)
    deleted = 0 if stream is None else request.trim(stream)
    if stream is not None and deleted:
        notify(server, STREAM, b"xtrim", key, client.database)
        if server.propagation.enabled and request.is_rewritten():
            server.propagation.rewrite_as(request.commands(stream, b""))
        client.database.modified(key, deleted)
    client.reply.integer(deleted)


def xdel(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XDEL key id [id ...]."""
    key = arguments[1]
    stream = find_stream(client.database, key)
    deleted = 0
    if stream is not None:
        deleted = stream.delete([parse_entry_id(text) for text in with_progress(arguments[2:])])
    if deleted:
        client.database.modified(key, deleted)
        notify(server, STREAM, b"xdel", key, client.database)
    client.reply.integer(deleted)


def xlen(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XLEN key."""
    stream = read_stream(client.database, arguments[1])
    client.reply.integer(0 if stream is None else stream.length)


def xrange(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XRANGE key start end [COUNT count]."""
    _range(client, arguments, arguments[2], arguments[3], False)


def xrevrange(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XREVRANGE key end start [COUNT count]."""
    _range(client, arguments, arguments[3], arguments[2], True)


def _range(client: Client, arguments: list[bytes], first: bytes, last: bytes, backwards: bool) -> None:
    start = parse_range_start(first)
    end = parse_range_end(last)
    count = -1
    for place in range(4, len(arguments), 2):
        if option(arguments[place]) != b"COUNT" or place + 1 == len(arguments):
            raise CommandError(errors.SYNTAX)
        count = max(integer(arguments[place + 1]), 0)
    stream = read_stream(client.database, arguments[1])
    if stream is None:
        client.reply.array(0)
    elif count == 0:
        client.reply.null_array()
    else:
        reply_range(client.reply, stream, start, end, max(count, 0), backwards=backwards)


def xsetid(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XSETID key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]."""
    last_id = parse_entry_id(arguments[2])
    entries_added = -1
    max_deleted_id = SMALLEST_ID
    for place in range(3, len(arguments), 2):
        word = option(arguments[place])
        if word not in (b"ENTRIESADDED", b"MAXDELETEDID") or place + 1 == len(arguments):
            raise CommandError(errors.SYNTAX)
        if word == b"ENTRIESADDED":
            entries_added = integer(arguments[place + 1])
            if entries_added < 0:
                raise CommandError(_NEGATIVE_ADDED)
        else:
            max_deleted_id = parse_entry_id(arguments[place + 1])
            # An XSETID without this option can leave a stream so, and the append-only file must restore it.
            if last_id < max_deleted_id and client.flags & PRIMARY == 0:
                raise CommandError(_BELOW_DELETED)
    key = arguments[1]
    stream = find_stream(client.database, key)
    if stream is None:
        raise CommandError(errors.NO_SUCH_KEY)
    if stream.length > 0:
        if last_id < stream.edge_id(first=False, includes_deleted=False):
            raise CommandError(_BELOW_TOP)
        if -1 < entries_added < stream.length:
            raise CommandError(_BELOW_LENGTH)
    stream.set_last_id(last_id)
    if entries_added != -1:
        stream.entries_added = entries_added
    if max_deleted_id != SMALLEST_ID:
        stream.max_deleted_id = max_deleted_id
    client.reply.ok()
    server.keyspace.dirty += 1
    notify(server, STREAM, b"xsetid", key, client.database)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("xadd", -5, xadd, WRITE | DENYOOM | FAST, "stream", KeySpec("RW update")),
    Command("xdel", -3, xdel, WRITE | FAST, "stream", KeySpec("RW delete")),
    Command("xlen", 2, xlen, READONLY | FAST, "stream", KeySpec("RO")),
    Command("xrange", -4, xrange, READONLY, "stream", KeySpec("RO access")),
    Command("xrevrange", -4, xrevrange, READONLY, "stream", KeySpec("RO access")),
    Command("xsetid", -3, xsetid, WRITE | DENYOOM | FAST, "stream", KeySpec("RW update")),
    Command("xtrim", -4, xtrim, WRITE, "stream", KeySpec("RW delete")),
)
