"""Bookmarks let a watch or a subscription continue on another connection, also at another primary.

A bookmark names a position in the replication stream: `replication ID:offset:selected database:state`. Up to there, the
client has all its messages, or its watch has the given state. To continue, the node reads in its backlog what has
happened since (replication/digest.py). docs/specification/bookmarks.md has the protocol, and the rules B1 to B7.

    push_watch() push_messages()         before the reply to WATCH, and to each change of the subscriptions
    end_burst()                          after messages, and before the backlog forgets a client's bookmark
    tick()                               whenever the stream has grown, so that a new replica's backlog has it, too
    continue_watch() missed_messages()   RECEIPTS SINCE
    step_down() end_mode()               this primary becomes a replica; synchronous replication ends
    refuse_stray_message()               PUBLISH on a replica
"""

from typing import Final, final

from trivet_node.clients.client import BLOCKED, CLOSE_AFTER_REPLY, CLOSING, GATED, PRIMARY, SUBSCRIBED, Client
from trivet_node.command import CommandError
from trivet_node.replication.digest import CHANGED, UNKNOWN, Digest
from trivet_node.server.connections.notifications import KEY_MISS, may_receive_events
from trivet_node.server.replication.offsets import count_offsets
from trivet_node.server.state import Server
from trivet_node.values.progress import PROGRESS
from trivet_node.values.strings import parse_integer
from trivet_wire import errors
from trivet_wire.bookmarks import DELAY, MESSAGES, WATCH, encode_bookmark
from trivet_wire.glob import glob_match
from trivet_wire.replies import encoded_size

_INVALID: Final = b"ERR This is no bookmark of the connection's watched keys or subscriptions"
_OTHER_HISTORY: Final = b"NOHISTORY This node lacks writes that precede the bookmark"
_TOO_OLD: Final = b"NOHISTORY The replication backlog does not reach back to the bookmark (repl-backlog-size)"
_UNKNOWN_CHANGES: Final = b"NOHISTORY The replication stream does not tell what has happened since the bookmark"
_TOO_LARGE: Final = b"NOHISTORY The messages since the bookmark exceed client-output-buffer-limit"
_EVENTS: Final = b"NOHISTORY Keyspace events since the bookmark are lost, or are switched off on this node"

# The state of a watch is this, or one digit for each key: whether it exists.
_BROKEN: Final = b"broken"
_EXISTS: Final = 49
_OFFSET_MAX: Final = 2**60
_RENEWED_EACH_TICK: Final = 200
# A bookmark is renewed between two ticks when the stream has grown by this part of the backlog.
_BACKLOG_SHARE: Final = 8
_UNREAD_MAX_BYTES: Final = 64 * 1024
# Room for the bookmarks before and after the missed messages.
_REPLY_START_BYTES: Final = 1024
_DIGEST_KEPT_MS: Final = 2000
_STRAY_MESSAGES_MS: Final = 30_000
_DELAY_MS: Final = 50
_DELAY_NOTICE_PERIOD_MS: Final = 500


@final
class _Bookmark:
    """A bookmark from a client. Raises CommandError."""

    def __init__(self, text: bytes) -> None:
        parts = text.split(b":")
        offset = parse_integer(parts[1]) if len(parts) == 4 else None
        database = parse_integer(parts[2]) if len(parts) == 4 else None
        if offset is None or database is None or not 0 <= offset < _OFFSET_MAX:
            raise CommandError(_INVALID)
        self.history_id: bytes = parts[0]
        self.offset: int = offset
        self.database: int = database
        self.state: bytes = parts[3]


def push_watch(server: Server, client: Client) -> None:
    if client.wants_bookmarks and server.role.is_primary:
        client.reply.push_encoded(encode_bookmark(WATCH, watch_bookmark(server, client)))


def push_messages(server: Server, client: Client) -> None:
    """Do nothing in a cluster, whose stream has no messages, and inside EXEC, where a push would split the reply."""
    if client.wants_bookmarks and server.role.is_primary and server.cluster is None and server.call_depth <= 1:
        client.reply.push_encoded(encode_bookmark(MESSAGES, messages_bookmark(server, client)))
        client.bookmarked_output = client.reply.position()


def watch_bookmark(server: Server, client: Client) -> bytes:
    if client.watch.broken:
        return _bookmark(server, client, _BROKEN)
    digits: list[bytes] = []
    for (index, key), was_expired in client.watch.keys.items():
        digits.append(b"0" if was_expired or not server.keyspace.database(index).table.seek(key) else b"1")
    return _bookmark(server, client, b"".join(digits))


def messages_bookmark(server: Server, client: Client) -> bytes:
    return _bookmark(server, client, b"%d" % server.event_classes)


def end_burst(server: Server) -> None:
    bookmarks = server.bookmarks
    for client in server.pending:
        gets_bookmarks = client.wants_bookmarks and client.flags & SUBSCRIBED != 0
        if gets_bookmarks and client.reply.position() != client.bookmarked_output:
            bookmarks.overdue.append(client)
    if not _is_stream_complete(server):
        bookmarks.overdue = list(dict.fromkeys(bookmarks.overdue))
        return
    for client in bookmarks.overdue:
        _renew(server, client)
    bookmarks.overdue.clear()
    _renew_older(server, server.replication.history.offset - server.config.repl_backlog_size // _BACKLOG_SHARE)


def tick(server: Server) -> None:
    replication = server.replication
    if server.monotonic_ms - replication.digest_used_ms > _DIGEST_KEPT_MS:
        replication.digest = None
    server.bookmarks.budget = _RENEWED_EACH_TICK
    if _is_stream_complete(server):
        _renew_older(server, replication.history.offset)
    if server.held_replies.is_on and server.call_depth == 0:
        _push_delays(server)


def _push_delays(server: Server) -> None:
    """Tell the clients with the option DELAYS that their replies wait for a member (rule B7).

    A proxy cannot tell a BLPOP that still blocks from one whose reply is held. If its client gave up on the second, the
    element would be lost. The notice shows no data, so it overtakes the held output, which consists of whole replies.
    """
    held = server.held_replies
    now_ms = int(server.stopwatch.clock.monotonic_ms())
    is_late = not held.is_drained() and held.waiting_ms() + now_ms - held.now_ms >= _DELAY_MS
    # Then a blocked client learns of the delay in advance. It could get an element just before it gives up.
    is_member_silent = held.is_serving and not held.may_read and held.longest_late_ms() >= _DELAY_MS
    if not is_late and not is_member_silent:
        return
    notice = encode_bookmark(DELAY, b"")
    for client in server.session_clients.values():
        due_ms = client.delay_notice_at_ms
        is_concerned = client.held_chunks != 0 or (is_member_silent and client.flags & BLOCKED != 0)
        if is_concerned and client.wants_bookmarks and due_ms is not None and now_ms >= due_ms:
            client.delay_notice_at_ms = now_ms + _DELAY_NOTICE_PERIOD_MS
            client.released.append(notice)
            client.flags |= GATED
            server.mark_pending(client)


def step_down(server: Server) -> None:
    """Close the clients that get bookmarks. A replica would let them wait for the next one in vain."""
    server.replication.digest = None
    server.bookmarks.incomplete_until = -1
    if server.role.is_primary and server.cluster is None and server.config.replication_mode == "sync":
        server.bookmarks.stray_until_ms = server.monotonic_ms + _STRAY_MESSAGES_MS
    for client in server.clients.values():
        if client.takes_refusals and not _depends_on_primary(server, client):
            continue
        if client.wants_bookmarks and client is not server.caller:
            server.close_client(client, CLOSE_AFTER_REPLY)
        client.wants_bookmarks = False
    server.bookmarks.clients.clear()
    server.bookmarks.overdue.clear()


def end_mode(server: Server) -> None:
    """Close the watchers and subscribers, who rely on synchronous replication. They continue, and learn of its end."""
    for client in server.bookmarks.clients.values():
        if (client.watch.keys or client.flags & SUBSCRIBED != 0) and client is not server.caller:
            server.close_client(client, CLOSE_AFTER_REPLY)


def refuse_stray_message(server: Server, client: Client) -> None:
    """Raise CommandError if the publisher of a message may still take this replica for the primary.

    The subscribers have continued at the new primary, and would never learn that they lack this message.
    """
    is_recent = server.monotonic_ms < server.bookmarks.stray_until_ms
    if is_recent and client.flags & PRIMARY == 0 and server.call_depth <= 1:
        raise CommandError(errors.READ_ONLY)


def continue_watch(server: Server, client: Client, text: bytes) -> None:
    """Break the client's watch if one of its keys has changed since the bookmark. Raises CommandError."""
    bookmark, watch = _Bookmark(text), client.watch
    if bookmark.state == _BROKEN or watch.broken:
        watch.broken = True
        return
    if len(bookmark.state) < len(watch.keys):
        raise CommandError(_INVALID)
    digest = _digest_since(server, bookmark, needs_keys=True)
    changes: set[int] = set()
    for place, digit in zip(list(watch.keys), bookmark.state, strict=False):
        changes.add(digest.change_of(place[0], place[1], digit == _EXISTS, bookmark.offset))
        if digit == _EXISTS:
            # If the key has expired meanwhile, EXEC must notice that.
            watch.keys[place] = False
    if CHANGED in changes:
        watch.broken = True
    elif UNKNOWN in changes:
        raise CommandError(_UNKNOWN_CHANGES)


def missed_messages(server: Server, client: Client, text: bytes) -> list[list[bytes]]:
    """Return the messages that the client's subscriptions would have got since the bookmark. Raises CommandError."""
    bookmark = _Bookmark(text)
    former_events = parse_integer(bookmark.state)
    if former_events is None or server.cluster is not None:
        raise CommandError(_INVALID)
    digest = _digest_since(server, bookmark, needs_keys=False)
    events = int(server.event_classes)
    if former_events | events != 0 and may_receive_events(client):
        has_happened = digest.written_at > bookmark.offset or (former_events | events) & KEY_MISS != 0
        if has_happened or former_events & ~events != 0:
            raise CommandError(_EVENTS)
    found: list[list[bytes]] = []
    for command, channel, message in digest.messages_after(bookmark.offset):
        if command.lower() == b"spublish":
            if channel in client.shard_channels:
                found.append([b"smessage", channel, message])
        else:
            if channel in client.channels:
                found.append([b"message", channel, message])
            found += [[b"pmessage", each, channel, message] for each in client.patterns if glob_match(each, channel)]
        PROGRESS.step()
    # To close the client instead would make it ask again and again.
    limit_bytes = server.config.client_output_buffer_limit.pubsub.hard_bytes
    reply_bytes = _REPLY_START_BYTES + sum([encoded_size(message) for message in found])
    if limit_bytes != 0 and int(client.unsent_bytes) + len(client.reply) + reply_bytes >= limit_bytes:
        raise CommandError(_TOO_LARGE)
    return found


def _depends_on_primary(server: Server, client: Client) -> bool:
    """A watcher could read a write here that the members lack, and then continue at a primary without that write."""
    return client.flags & SUBSCRIBED != 0 or (len(client.watch.keys) != 0 and server.config.replication_mode == "sync")


def _bookmark(server: Server, client: Client, state: bytes) -> bytes:
    history = server.replication.history
    if count_offsets(server):
        server.replication.has_backlog_without_replica = True
    server.bookmarks.note(client, history.offset)
    return b"%b:%d:%d:%b" % (history.resume_id(), history.offset, server.propagation.selected, state)


def _is_stream_complete(server: Server) -> bool:
    """Return whether the stream has all that has happened. A long command lets output leave before it does."""
    return server.call_depth == 0 and not server.propagation.has_effects()


def _renew_older(server: Server, offset: int) -> None:
    bookmarks = server.bookmarks
    while bookmarks.clients and bookmarks.budget > 0 and bookmarks.oldest().bookmark_offset < offset:
        bookmarks.budget -= 1
        client = bookmarks.oldest()
        if client.unsent_bytes < _UNREAD_MAX_BYTES:
            _renew(server, client)
        else:
            # Otherwise bookmarks alone could fill its output buffer.
            bookmarks.note(client, server.replication.history.offset)


def _renew(server: Server, client: Client) -> None:
    """Send the client its bookmarks. Without a watch and subscriptions, it gets no further ones."""
    server.bookmarks.forget(client)
    if client.flags & CLOSING != 0 or client.id not in server.clients:
        return
    if client.watch.keys:
        push_watch(server, client)
    if client.flags & SUBSCRIBED != 0:
        push_messages(server, client)
    if len(client.reply) != 0:
        server.mark_pending(client)


def _digest_since(server: Server, bookmark: _Bookmark, needs_keys: bool) -> Digest:
    """Return a digest of all that follows the bookmark, and perhaps more. Raises CommandError."""
    replication = server.replication
    backlog, offset = replication.backlog, bookmark.offset
    if not replication.history.can_continue(bookmark.history_id, offset + 1):
        raise CommandError(_OTHER_HISTORY)
    if backlog is None or not backlog.has(offset + 1):
        raise CommandError(_TOO_OLD)
    if offset <= server.bookmarks.incomplete_until:
        raise CommandError(_UNKNOWN_CHANGES)
    digest = replication.digest
    if (
        digest is None
        or not digest.can_serve(offset, bookmark.database, needs_keys)
        or not backlog.has(digest.begin + 1)
    ):
        digest = Digest(offset, bookmark.database, needs_keys)
    if not digest.extend(backlog.since(digest.end + 1), server.propagated_commands):
        raise CommandError(_INVALID)
    replication.digest, replication.digest_used_ms = digest, server.monotonic_ms
    return digest
