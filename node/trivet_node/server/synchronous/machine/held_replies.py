"""Output commit: a node holds its output until no crash and no failover can contradict it.

Output has the position of the burst that made it. A position is a write to this node's append-only file, and an offset
of the replication stream. Without synchronous replication there are no members, and only the file counts.

    stored      Output leaves when this node has stored that write, and all members have stored that offset.
    read        A read of keys whose writes are all stored in this way needs no position: see recent_writes.py.
    confirmed   Output leaves when all members have answered a question that was asked after it was made, or have
                acknowledged a later write. So no other primary had served at that time: see acknowledgements.py.
    order       The output of one client leaves in order. A command without a reply counts as output of no bytes.
    suspended   Output that is made while the node does not serve leaves only if it serves again.
    unknown     Output that cannot leave is never replaced by an error. The caller closes its client.

Times are monotonic milliseconds.
"""

from collections import deque
from typing import Final, final

from mypy_extensions import i64

from trivet_node.changes import Changes
from trivet_node.clients.client import GATED, Client
from trivet_node.replication.recent_writes import RecentWrites
from trivet_node.server.synchronous.machine.acknowledgements import Acknowledgements

# With more held output or unstored writes than this, the node reads no requests that would add much.
HELD_MAX_BYTES: Final = 8 * 1024 * 1024
# The memory that one held reply needs beside its bytes.
_REPLY_OVERHEAD_BYTES: Final = 128
# While the node waits for a member, it calls advance() more often than this, unless it is stopped or runs a command.
_ABSENCE_MS: Final = 150
_TIMEOUT_MS: Final = 10_000
# More than a round trip within a region, and an fsync of a spinning disk.
_LONG_WAIT_MS: Final = 30
_ANY_OFFSET: Final = 1 << 61
# The write that will have the effects of a command that still runs.
_LATER_WRITE: Final = 1 << 61


@final
class Publication:
    """A message for the subscribers of other nodes. With a `link` of the bus, it is an answer about search instead."""

    def __init__(self, channel: bytes, message: bytes, is_for_shard: bool, link: int | None = None) -> None:
        self.channel: bytes = channel
        self.message: bytes = message
        self.is_for_shard: bool = is_for_shard
        self.link: int | None = link

    def size_bytes(self) -> int:
        return len(self.channel) + len(self.message) + _REPLY_OVERHEAD_BYTES


@final
class _Batch:
    """The held output of one burst: `chunks[i]` is for `clients[i]`."""

    def __init__(self, write: i64, offset: int, question: int, later_offset: int, held: "HeldReplies") -> None:
        self.write: i64 = write
        self.offset: int = offset
        # The first question and the first offset that the members get after this output was made.
        self.question: int = question
        self.later_offset: int = later_offset
        self.made_ms: int = held.now_ms
        self.absent_ms: int = held.absent_ms
        self.was_serving: bool = held.is_serving or not held.is_on
        # Since when this node's own files have the write; -1 before. Only a wait after that is due to a member.
        self.stored_ms: int = -1
        self.clients: list[Client] = []
        self.chunks: list[bytes] = []
        self.publications: list[Publication] = []


@final
class HeldReplies:
    def __init__(self, changes: Changes, recent: RecentWrites) -> None:
        self.acknowledgements: Acknowledgements = Acknowledgements()
        self.recent: RecentWrites = recent
        # Whether output may have to wait at all; whether this is a synchronous primary; whether that one serves.
        self.is_active: bool = False
        self.is_on: bool = False
        self.is_serving: bool = False
        self._waits_for_disk: bool = False
        # Whether the output of this burst must wait, and whether that is so only if it can show an unconfirmed write.
        self.must_hold: bool = False
        self.may_read: bool = False
        # Whether output has waited for longer than the timeout, and the members are still behind.
        self.is_stalled: bool = False
        # Why a suspended node refuses commands; empty if they wait.
        self.reason: str = ""
        self.held_bytes: i64 = 0
        # The time of the last advance(), and the sum of the times in which this node did not run.
        self.now_ms: int = 0
        self.absent_ms: int = 0
        # Statistics: for how long all bursts have waited, their number, and the clients that got no reply.
        self.waited_ms: int = 0
        self.waits: int = 0
        self.closed_clients: int = 0
        # Reads that wait for no disk have their own queue, so that they do not wait behind writes.
        self._batches: deque[_Batch] = deque()
        self._reads: deque[_Batch] = deque()
        # The batches of the current burst.
        self._newest: _Batch | None = None
        self._newest_reads: _Batch | None = None
        # Messages that commands have published since the last advance(), and those that may be sent.
        self._publications: list[Publication] = []
        self.released_publications: list[Publication] = []
        self._timeout_ms: int = _TIMEOUT_MS
        # The position that new output needs; what this node has stored; the end of what clients may have seen.
        self._write: i64 = 0
        self._offset: int = 0
        self._stored_write: i64 = -1
        self._shown_offset: int = 0
        # What confirms new output: see _Batch.
        self._question: int = 0
        self._later_offset: int = 0
        self._sent_offset: int = 0
        # For each topic of is_confirmed(): the facts, and the first question after them.
        self._decisions: dict[str, tuple[object, int]] = {}
        # The position for which stored_write_end() waits.
        self._mark: tuple[int, int] = (_LATER_WRITE, -1)
        # The clients from which the shell reads nothing, because too much is held.
        self.throttled: dict[Client, None] = {}
        self._lookups: i64 = 0
        self._changes: Changes = changes

    def wait_for_disk(self, is_on: bool) -> None:
        """Hold output for this node's own disk also without synchronous replication, or cease to."""
        self._waits_for_disk = is_on
        self._follow_settings()

    def switch_on(self, offset: int, now_ms: int) -> None:
        """Begin suspended. Clients may have seen everything up to `offset`."""
        self.is_on = self.must_hold = True
        self.may_read = False
        self.now_ms = now_ms
        self._offset = self._shown_offset = self._sent_offset = offset
        self._question, self._later_offset = self.acknowledgements.asked + 1, offset + 1
        self._changes.report()
        self._follow_settings()

    def serve(self, awaited: list[str], timeout_ms: int, now_ms: int) -> None:
        assert self.is_on
        if not self.is_serving:
            self.is_serving = True
            self._mark = (_LATER_WRITE, -1)
            self.acknowledgements.begin_anew()
            for batch in (*self._reads, *self._batches):
                batch.was_serving = True
            # The members may lack what this node had before it began to serve.
            self.recent.note(None)
            self._changes.report()
        self.acknowledgements.wait_for(awaited, now_ms)
        self._timeout_ms = timeout_ms

    def is_confirmed(self, topic: str, facts: object) -> bool:
        """Return whether this node was still the primary after it had learned `facts`. Call again for the answer.

        This is for decisions that are no output to a client. New facts of a topic replace the earlier ones.
        """
        acknowledgements = self.acknowledgements
        if topic not in self._decisions or self._decisions[topic][0] != facts:
            self._decisions[topic] = (facts, acknowledgements.asked + 1)
        question = self._decisions[topic][1]
        acknowledgements.want_answers(question)
        return self.is_serving and acknowledgements.have_answered(question)

    def withdraw(self, topic: str) -> None:
        """Let the next is_confirmed() ask again, whatever its facts are."""
        self._decisions.pop(topic, None)

    def note_use(self) -> None:
        self.acknowledgements.note_use(self.now_ms)

    def note_lookups(self, lookups: i64) -> None:
        """Take the number of keys that commands have looked up. While it grows, clients use the shard."""
        if lookups != self._lookups:
            self._lookups = lookups
            self.note_use()

    def suspend(self, reason: str) -> None:
        self.is_serving = self.may_read = False
        self.must_hold = True
        self.reason = reason
        self._newest = self._newest_reads = None
        self._changes.report()

    def switch_off(self) -> None:
        """Forget all acknowledgements. From the next advance() on, output waits only for this node's disk."""
        self.is_on = self.is_serving = self.is_stalled = False
        self.acknowledgements.clear()
        self._changes.report()

    def advance(self, write: i64, offset: int, stored_write: i64, is_unfinished: bool, now_ms: int) -> list[Client]:
        """End a burst at a position, and release what may leave. Return the clients that have output now.

        This node has stored `stored_write`; -1 after an error. `is_unfinished`: a command that still runs has changed
        data, and its effects will be the next bytes of the stream. The caller reads `now_ms` afterwards.
        """
        self._set_time(now_ms)
        self._set_position(write, offset, is_unfinished)
        stored_before, self._stored_write = self._stored_write, stored_write
        if stored_write > stored_before:
            self._note_stored()
        if self._publications:
            self._open_batch().publications = self._publications
            self.held_bytes += sum([each.size_bytes() for each in self._publications])
            self._publications = []
        if not self.is_drained():
            self.note_use()
        acknowledgements = self.acknowledgements
        stored = acknowledgements.stored_offset(offset) if self.is_on else _ANY_OFFSET
        is_suspended = self.is_on and not self.is_serving
        if self.is_on:
            self._shown_offset = max(self._shown_offset, stored)
        clients: list[Client] = []
        for queue in (self._reads, self._batches):
            while queue:
                batch = queue[0]
                is_stored = batch.write <= stored_write and batch.offset <= stored
                if not is_stored or (is_suspended and not batch.was_serving):
                    break
                if not acknowledgements.confirm(batch.question, batch.later_offset, batch.made_ms):
                    break
                if 0 <= batch.stored_ms <= now_ms - _LONG_WAIT_MS:
                    self._blame_latest_member()
                self._release(queue.popleft(), queue is self._reads, clients)
        has_leases = acknowledgements.confirm(self._question, _ANY_OFFSET, now_ms)
        self.may_read = stored_write >= 0 and not is_suspended and has_leases
        self.must_hold = not self.may_read or self._write > stored_write or self._offset > stored
        if self.recent.has_unconfirmed and not is_suspended:
            if not is_unfinished:
                self.recent.end_burst(offset, write)
            self.recent.confirm(stored, stored_write)
        self._follow_settings()
        return clients

    def show_only_stored(self) -> None:
        """Call this after advance(), if no output shows a write that is not stored. Then it needs no position."""
        self._write, self._offset = 0, -1
        self.must_hold = not self.may_read

    def hold(self, client: Client, chunk: bytes, shows_only_stored: bool = False) -> None:
        """Hold output that was made before the last advance()."""
        assert self.is_active
        if shows_only_stored and client.held_chunks == client.held_reads:
            batch = self._open_read_batch()
            client.held_reads += 1
        else:
            batch = self._open_batch()
        batch.clients.append(client)
        batch.chunks.append(chunk)
        client.flags |= GATED
        client.held_chunks += 1
        client.unsent_bytes += len(chunk)
        self.held_bytes += len(chunk) + _REPLY_OVERHEAD_BYTES

    def hold_publication(self, publication: Publication) -> None:
        self._publications.append(publication)

    def take_publications(self) -> list[Publication]:
        publications = self.released_publications
        self.released_publications = []
        return publications

    def set_stalled(self, is_stalled: bool) -> None:
        self.is_stalled = is_stalled
        self._changes.report()

    def count_closed_client(self) -> None:
        self.closed_clients += 1

    def drop_held(self) -> list[Client]:
        """Drop all held output. Return its clients, which the caller must close."""
        clients = self.held_clients()
        self._batches.clear()
        self._reads.clear()
        self._newest = self._newest_reads = None
        self.held_bytes = 0
        return clients

    def longest_late_ms(self) -> int:
        """Return for how long a member has owed an answer. Times in which this node did not run do not count."""
        longest_ms = 0
        for progress in self.acknowledgements.progress.values():
            longest_ms = max(longest_ms, progress.late_ms(self.now_ms))
        return longest_ms

    def has_all_acknowledged(self, member: str) -> bool:
        """Return whether a replica answers questions, and has stored every write that a client may have seen."""
        acknowledgements = self.acknowledgements
        return acknowledgements.has_ledger(member) and acknowledgements.progress[member].offset >= self._shown_offset

    def stored_write_end(self, last_write: int) -> int:
        """Take the offset at which the latest write ends. Return it if this node and all members have stored it.

        Otherwise return that of an earlier call if they have stored that since, or else -1.
        """
        marks = [self._mark, (int(self._write), last_write)] if last_write <= self._offset else [self._mark]
        stored = self.acknowledgements.stored_offset(last_write)
        ends = [offset for write, offset in marks if write <= self._stored_write and offset <= stored]
        if ends or self._mark[0] == _LATER_WRITE:
            self._mark = marks[-1]
        return max(ends, default=-1)

    def waiting_ms(self) -> int:
        """Return for how long the oldest output has been held."""
        waiting_ms = 0
        for queue in (self._reads, self._batches):
            if queue:
                waiting_ms = max(waiting_ms, self.now_ms - queue[0].made_ms - (self.absent_ms - queue[0].absent_ms))
        return waiting_ms

    def has_timed_out(self) -> bool:
        """A slow disk alone causes no timeout: each node has a limit for its own."""
        return self.waiting_ms() > self._timeout_ms and self._write != _LATER_WRITE and not self.makes_progress()

    def makes_progress(self) -> bool:
        """Return whether this node serves, can store writes, and hears from its members."""
        progress, awaited = self.acknowledgements.progress, self.acknowledgements.awaited
        is_late = any(progress[member].late_ms(self.now_ms) > self._timeout_ms // 2 for member in awaited)
        return self.is_serving and self._stored_write >= 0 and not is_late

    def held_clients(self) -> list[Client]:
        return list(
            {client.id: client for batch in (*self._reads, *self._batches) for client in batch.clients}.values()
        )

    def is_drained(self) -> bool:
        return not self._batches and not self._reads

    def is_full(self, buffer_bytes: i64, offset: int) -> bool:
        """Return whether too much waits: here, in the buffer of the file, or in the stream that ends at `offset`."""
        is_behind = self.is_serving and offset - self._shown_offset > HELD_MAX_BYTES
        return is_behind or self.held_bytes > HELD_MAX_BYTES or buffer_bytes > HELD_MAX_BYTES

    def throttle(self, client: Client) -> None:
        self.throttled[client] = None

    def take_throttled(self) -> list[Client]:
        clients, self.throttled = list(self.throttled), {}
        return clients

    def check_invariants(self) -> None:
        batches = [*self._reads, *self._batches]
        assert self.is_active or not (batches or self.is_on or self.must_hold), "nothing is held without a reason"
        assert self.is_on or not self.is_serving, "only a synchronous primary serves"
        assert self.is_serving or self.must_hold or not self.is_on, "suspended: new output waits"
        size = 0
        for batch in batches:
            assert all(client.held_chunks > 0 for client in batch.clients), "order: later output waits too"
            size += sum([len(chunk) + _REPLY_OVERHEAD_BYTES for chunk in batch.chunks])
            size += sum([one.size_bytes() for one in batch.publications])
        assert self.held_bytes == size

    def _follow_settings(self) -> None:
        is_active = self.is_on or self._waits_for_disk or not self.is_drained() or self.must_hold
        if is_active != self.is_active:
            self.is_active = is_active
            self.recent.switch(is_active)

    def _set_position(self, write: i64, offset: int, is_unfinished: bool) -> None:
        if self._write == _LATER_WRITE and not is_unfinished:
            for batch in self._batches:
                batch.write = min(batch.write, write)
        self._write, self._offset = (_LATER_WRITE, offset + 1) if is_unfinished else (write, offset)
        # The stream leaves only after advance(), so the members have nothing of this burst yet.
        self._question, self._later_offset = self.acknowledgements.asked + 1, self._sent_offset + 1
        self._sent_offset = offset
        self._newest = self._newest_reads = None

    def _open_batch(self) -> _Batch:
        if self._newest is None:
            self._newest = self._add_batch(self._batches, self._write, self._offset)
        return self._newest

    def _open_read_batch(self) -> _Batch:
        if self._newest_reads is None:
            self._newest_reads = self._add_batch(self._reads, 0, -1)
        return self._newest_reads

    def _add_batch(self, queue: deque[_Batch], write: i64, offset: int) -> _Batch:
        batch = _Batch(write, offset, self._question, self._later_offset, self)
        if write <= self._stored_write:
            batch.stored_ms = self.now_ms
        if offset < batch.later_offset:
            self.acknowledgements.want_answers(batch.question)
        self.note_use()
        queue.append(batch)
        return batch

    def _note_stored(self) -> None:
        for batch in reversed(self._batches):
            if batch.stored_ms >= 0:
                break
            if batch.write <= self._stored_write:
                batch.stored_ms = self.now_ms

    def _set_time(self, now_ms: int) -> None:
        absent_ms = now_ms - self.now_ms - _ABSENCE_MS
        self.now_ms = now_ms
        if absent_ms > 0:
            self.absent_ms += absent_ms
            self.acknowledgements.excuse(absent_ms, now_ms)

    def _blame_latest_member(self) -> None:
        member = self.acknowledgements.latest
        if member is not None:
            member.count_delay(self.waiting_ms(), self.now_ms)

    def _release(self, batch: _Batch, has_reads: bool, clients: list[Client]) -> None:
        self.waited_ms += self.now_ms - batch.made_ms
        self.waits += 1
        for index, client in enumerate(batch.clients):
            chunk = batch.chunks[index]
            self.held_bytes -= len(chunk) + _REPLY_OVERHEAD_BYTES
            client.held_chunks -= 1
            if has_reads:
                client.held_reads -= 1
            client.unsent_bytes -= len(chunk)
            if len(chunk) != 0:
                client.released.append(chunk)
        clients.extend(batch.clients)
        for publication in batch.publications:
            self.held_bytes -= publication.size_bytes()
            self.released_publications.append(publication)
