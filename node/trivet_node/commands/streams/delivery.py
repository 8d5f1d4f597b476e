"""Deliver new, idle or pending entries to a consumer, for XREADGROUP. (Redis: t_stream.c streamReplyWithRange.)"""

from typing import final

from trivet_node.clients.client import Client
from trivet_node.commands.streams.entry_reply import EntryReply, Quota
from trivet_node.commands.streams.groups import GroupEffects, active_consumer
from trivet_node.server.state import Server
from trivet_node.values.progress import PROGRESS
from trivet_node.values.stream_groups import UNKNOWN_READ, Consumer, Group, Pending, PendingCursor
from trivet_node.values.stream_idle import take_idle
from trivet_node.values.stream_ids import id_text, signed
from trivet_node.values.streams import EntryCursor, EntryFinder, Stream


@final
class Delivery:
    """Delivers entries of one stream to one consumer. finish() returns the commands that propagate the changes."""

    def __init__(
        self,
        server: Server,
        client: Client,
        key: bytes,
        stream: Stream,
        *,
        group: bytes,
        consumer: bytes,
        acknowledges: bool,
    ) -> None:
        self.entries: EntryReply = EntryReply(client.reply.protocol)
        self._stream: Stream = stream
        self._group: Group = stream.groups[group]
        self._acknowledges: bool = acknowledges
        self._shows_deliveries: bool = False
        self._now_ms: int = int(server.keyspace.now_ms)
        self._effects: GroupEffects = GroupEffects(server, key, group, self._group)
        # The name of the consumer if it is new, until an XCLAIM creates it on replicas.
        self._new_consumer: bytes | None = None if consumer in self._group.consumers else consumer
        self._consumer: Consumer = active_consumer(server, client, key, self._group, consumer)
        self._has_advanced: bool = False

    def finish(self) -> list[list[bytes]]:
        """Return the commands that give replicas and the append-only file the same group."""
        if self._new_consumer is not None:
            self._effects.create_consumer(self._new_consumer)
        if self._has_advanced:
            # XCLAIM has the last ID, too, but not the number of entries read.
            self._effects.set_last_id()
        return self._effects.commands

    def deliver_idle(self, min_idle_ms: int, quota: Quota) -> None:
        """Claim and deliver idle entries of the whole group, while the quota has room.

        They stay pending even with NOACK. New entries that follow get the same form in the reply.
        """
        self._shows_deliveries = True
        group = self._group
        finder = EntryFinder(self._stream)
        taken: list[int] = []
        while quota.has_room(self.entries):
            PROGRESS.step()
            entry_id = take_idle(self._stream, group, self._now_ms - min_idle_ms)
            if entry_id is None:
                break
            pending = group.find(entry_id)
            assert pending is not None
            finder.find(entry_id)
            idle_ms = signed(self._now_ms - pending.delivered_ms)
            self.entries.add_with_deliveries(finder.node, idle_ms, signed(pending.deliveries))
            taken.append(entry_id)
        # With CLAIM 0, an entry is idle again as soon as it is assigned. So the search above must have ended.
        for taken_id in taken:
            PROGRESS.step()
            pending = group.find(taken_id)
            assert pending is not None
            self._consumer.active_ms = self._now_ms
            self._assign(taken_id, pending, pending.deliveries + 1)

    def deliver_new(self, walk: EntryCursor, more: bool, quota: Quota) -> None:
        """Deliver entries that the group has not read, while the quota has room.

        `walk` is at the first one. `more` is False if there is none.
        """
        group = self._group
        more = more and quota.has_room(self.entries)
        while more:
            PROGRESS.step()
            entry_id = walk.entry_id()
            self._advance_group(entry_id)
            if self._shows_deliveries:
                self.entries.add_with_deliveries(walk.node, 0, 0)
            else:
                self.entries.add(walk.node)
            if not self._acknowledges:
                self._consumer.active_ms = self._now_ms
                # It may be pending already: XGROUP SETID can send a group back.
                self._assign(entry_id, group.find(entry_id), 1)
            more = quota.has_room(self.entries) and walk.next()

    def deliver_pending(self, start: int, quota: Quota) -> None:
        """Deliver the consumer's pending entries from `start` on again, while the quota has room."""
        entries = self.entries
        finder = EntryFinder(self._stream)
        cursor = PendingCursor(self._consumer.pending)
        more = cursor.seek(start)
        while more and quota.has_room(entries):
            PROGRESS.step()
            entry_id = cursor.entry_id()
            if finder.find(entry_id):
                entries.add(finder.node)
                pending = cursor.pending()
                self._assign(entry_id, pending, pending.deliveries + 1)
            else:
                # The entry was deleted from the stream but not acknowledged.
                entries.number += 1
                entries.elements.array(2)
                entries.elements.bulk(id_text(entry_id))
                entries.elements.null_array()
            more = cursor.next()

    def _assign(self, entry_id: int, pending: Pending | None, deliveries: int) -> None:
        """Make an entry pending for the consumer. `pending` is its present record."""
        self._effects.claim(entry_id, self._group.assign(entry_id, pending, self._consumer, self._now_ms, deliveries))
        self._new_consumer = None

    def _advance_group(self, entry_id: int) -> None:
        """Record that the group has read up to this ID."""
        group = self._group
        stream = self._stream
        # If the group has missed trimmed or deleted entries, counting on would leave it with a lag for ever.
        has_missed = group.last_id < stream.first_id or stream.has_deleted_from(group.last_id)
        if group.entries_read != UNKNOWN_READ and not has_missed:
            group.entries_read = signed(group.entries_read + 1)
        elif stream.entries_added:
            group.entries_read = stream.entries_until(entry_id)
        group.last_id = entry_id
        self._has_advanced = True
