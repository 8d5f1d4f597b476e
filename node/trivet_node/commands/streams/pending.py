"""XACK and XPENDING: the entries that consumers have not acknowledged. (Redis: group "stream"; t_stream.c.)"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import FAST, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import integer, option
from trivet_node.commands.streams.arguments import parse_entry_id, parse_range_end, parse_range_start
from trivet_node.commands.streams.entry_reply import EntryReply
from trivet_node.commands.streams.lookup import group_of, read_stream, read_to_change
from trivet_node.server.state import Server
from trivet_node.values.progress import PROGRESS, with_progress
from trivet_node.values.stream_groups import Group, Pending, PendingCursor
from trivet_node.values.stream_ids import id_text, signed
from trivet_wire import errors
from trivet_wire.replies import ReplyBuffer


def xack(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XACK key group id [id ...]."""
    stream = read_to_change(client.database, arguments[1])
    group = None if stream is None else stream.groups.get(arguments[2])
    acknowledged = 0
    if group is not None:
        for entry_id in [parse_entry_id(text) for text in with_progress(arguments[3:])]:
            PROGRESS.step()
            pending = group.find(entry_id)
            if pending is not None:
                group.drop(entry_id, pending)
                acknowledged += 1
        client.database.count_changes(arguments[1], acknowledged)
    client.reply.integer(acknowledged)


def xpending(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XPENDING key group [[IDLE min-idle-time] start end count [consumer]]."""
    if len(arguments) != 3 and not 6 <= len(arguments) <= 9:
        raise CommandError(errors.SYNTAX)
    if len(arguments) == 3:
        group = group_of(read_stream(client.database, arguments[1]), arguments[1], arguments[2])
        _reply_summary(client.reply, group)
        return
    place = 3
    min_idle_ms = 0
    if option(arguments[3]) == b"IDLE":
        min_idle_ms = integer(arguments[4])
        if len(arguments) < 8:
            raise CommandError(errors.SYNTAX)
        place = 5
    count = integer(arguments[place + 2])
    start = parse_range_start(arguments[place])
    end = parse_range_end(arguments[place + 1])
    group = group_of(read_stream(client.database, arguments[1]), arguments[1], arguments[2])
    entries = group.pending
    if place + 3 < len(arguments):
        consumer = group.consumers.get(arguments[place + 3])
        if consumer is None:
            client.reply.array(0)
            return
        entries = consumer.pending
    cursor = PendingCursor(entries)
    more = cursor.seek(start)
    found = EntryReply(client.reply.protocol)
    now_ms = int(server.keyspace.now_ms)
    while found.number < count and more and cursor.entry_id() <= end:
        PROGRESS.step()
        pending = cursor.pending()
        idle_ms = now_ms - pending.delivered_ms
        if min_idle_ms == 0 or idle_ms >= min_idle_ms:
            _add_pending(found, cursor.entry_id(), pending, max(idle_ms, 0))
        more = cursor.next()
    found.append_to(client.reply)


def _add_pending(found: EntryReply, entry_id: int, pending: Pending, idle_ms: int) -> None:
    found.number += 1
    reply = found.elements
    reply.array(4)
    reply.bulk(id_text(entry_id))
    reply.bulk(pending.consumer)
    reply.integer(idle_ms)
    reply.integer(signed(pending.deliveries))


def _reply_summary(reply: ReplyBuffer, group: Group) -> None:
    reply.array(4)
    reply.integer(len(group.pending))
    if len(group.pending) == 0:
        reply.null()
        reply.null()
        reply.null_array()
        return
    reply.bulk(id_text(group.pending.first_key()))
    reply.bulk(id_text(group.pending.last_key()))
    waiting = [consumer for consumer in group.consumers_by_name() if len(consumer.pending) > 0]
    reply.array(len(waiting))
    for consumer in waiting:
        reply.bulk_array([consumer.name, b"%d" % len(consumer.pending)])


COMMANDS: Final[tuple[Command, ...]] = (
    Command("xack", -4, xack, WRITE | FAST, "stream", KeySpec("RW update")),
    Command("xpending", -3, xpending, READONLY, "stream", KeySpec("RO access")),
)
