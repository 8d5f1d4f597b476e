"""Exactly once: after a break, the client asks the shard what has run (docs/specification/receipts.md).

A node with synchronous replication numbers the requests of a link's session, and stores the reply to each write with
the write. So a lost reply leaves no doubt. The steps, and the rules that each keeps:

open         C1. A link opens its session before its first write, and sends nothing more until it has the ID. Links that
                 only read, as those to replicas and sentinels do, never have one.
             C2. Only a server that has no sessions to offer gets writes without one. Any other refusal, such as
                 LOADING, counts as the refusal of the writes that wait.
number       C3. Each request of the link has the next number, whoever has sent it: also a heartbeat, an ASKING, and a
                 command between MULTI and EXEC.
acknowledge  C4. Before its next requests, the link acknowledges the exchanges that have all replies, and no others.
                 After a refusal, it waits with that until the rest of the pipeline is sent (X10).
resume       C5. When the link breaks, nothing is decided about a write until a primary of the shard has answered. That
                 answer also fences the link.
             C6. The client asks all likely primaries at the same time, so a silent one does not hide its successor.
settle       C7. A receipt is a reply like any other, also if it is MOVED or NOSCRIPT.
             C8. A request after the last write has not run, and is sent again as after a refusal. An administrative
                 command has no receipt, so it stays lost.
             C9. A write whose receipt or session is gone may have run, and is never sent again. A read is, unless a
                 later write on its key has run (`order`).
close        A link that closes without a fault ends its session, and does not wait for the reply.

A session belongs to one link. The link that resumes it only fetches the receipts, and closes it. So the numbers never
continue on another link, and a second RESUME gets the same answer as the first.

At `max_connections_per_node`, a question cannot wait for a place, because borrowers may block for ever. It is then the
last request of the shared link. The calls behind it are still unsent, and take the next shared link.

The callers keep their deadlines, and one that gives up withdraws its exchange. Nothing here sends a caller's request:
the batch does that in its next round.
"""

import math
from collections.abc import Sequence
from functools import partial
from typing import Final

from trivet_client.arguments import pack_command
from trivet_client.core.calls import Call, TransactionCall
from trivet_client.core.discovery import search_pause_s
from trivet_client.core.link import CLOSE_SESSION, TICK_S, Exchange, Link
from trivet_client.core.machine import Job, Machine
from trivet_client.core.nodes import wants_receipts
from trivet_client.core.order import is_repeatable
from trivet_client.options import Options
from trivet_wire.addresses import Address
from trivet_wire.reply_reader import INCOMPLETE, ConnectionClosed, ErrorReply, PushNotification, Reply, reply_reader

_ACK: Final = b"*3\r\n$8\r\nRECEIPTS\r\n$3\r\nACK\r\n$%d\r\n%b\r\n"
_OPEN: Final = pack_command(("RECEIPTS", "OPEN", "SYNC"))
# The answers of a node with asynchronous replication, and of servers and proxies that do not know the command.
_NO_SESSIONS_CODES: Final = frozenset({"NOSYNC", "ERR", "NOPERM"})
# An ID cannot be guessed. A shorter reply, such as OK, comes from a server that has not understood the request.
_SHORTEST_ID_BYTES: Final = 16
# The answers of a node in another shard, and of a server without sessions.
_STRANGER_CODES: Final = frozenset({"WRONGSHARD", "ERR"})
_STRANGER_PAUSE_S: Final = 1.0
# Stands for the reply to a request that may have run.
DROPPED: Final = ErrorReply("the node no longer has its receipt")


class Session:
    """`members` are the nodes of the shard when the session was opened. `id` is empty until the node has answered."""

    def __init__(self, members: frozenset[Address]) -> None:
        self.members = members
        self.id = b""
        # The number of the last request that the link has begun to send, and of the last acknowledged one.
        self.sent = 0
        self.acknowledged = 0
        # The job that asks for the receipts, after the link has broken.
        self.resumption: Resumption | None = None
        # The last part of a pipeline with a refused request. No acknowledgement may precede it.
        self.last_held_part: Exchange | None = None

    def number(self, exchanges: Sequence[Exchange], unanswered: int) -> bytes:
        """Number the exchanges that leave now, and return what precedes them. `unanswered` includes their requests."""
        for exchange in exchanges:
            first = self.sent + 1
            self.sent += exchange.count
            if type(exchange) is CoveredExchange:
                exchange.first = first
                exchange.session = self
        held = self.last_held_part
        if held is not None:
            if held.is_sent or held.on_end is None:
                self.last_held_part = None
            return b""
        received = self.sent - unanswered
        if received == self.acknowledged:
            return b""
        self.acknowledged = received
        digits = b"%d" % received
        return _ACK % (len(digits), digits)


class CoveredExchange(Exchange):
    """An exchange whose owner wants the receipts after a break. Defaults are in the class, so that it is cheap."""

    # The session in which it was sent, and the number of its first request.
    session: Session | None = None
    first = 0
    # The shard has answered. Requests that still have no reply have changed nothing, and never will.
    is_settled = False

    @property
    def received(self) -> int:
        """The number of its last request with a reply, or of the request before it."""
        return self.first + len(self.replies) - 1


# Opening (C1, C2).


def cover(machine: Machine, link: Link, calls: Sequence[Call], options: Options) -> bool:
    """Return whether a session covers these calls, which the caller submits next. Open it if the link has none."""
    if not wants_receipts(options) or not any(map(is_recorded_write, calls)):
        return False
    if link.session is None:
        if machine.nodes.at(link.address).sessions.are_refused:
            link.drop_session(for_good=True)
            return False
        shards = (shard for shard in machine.router.fetched.shards if link.address in (shard.primary, *shard.replicas))
        session = Session(frozenset([link.address]).union(*([each.primary, *each.replicas] for each in shards)))
        link.open_session(session, Exchange(_OPEN, 1, partial(_answered, machine, link, session)))
    return True


def _answered(machine: Machine, link: Link, session: Session, exchange: Exchange) -> None:
    offer = machine.nodes.at(link.address).sessions
    if not exchange.replies:
        offer.note_no_answer(link, exchange, machine.knows_replicas)
        return
    (reply,) = exchange.replies
    offer.hang_ups = 0
    if isinstance(reply, bytes) and len(reply) >= _SHORTEST_ID_BYTES:
        session.id, offer.was_accepted = reply, True
        return
    has_none = not isinstance(reply, ErrorReply) or reply.code in _NO_SESSIONS_CODES
    link.drop_session(for_good=has_none)
    if has_none:
        offer.are_refused = True
    elif reply.code != "READONLY" or machine.knows_replicas:
        # The exception is a client of one replica, which may well run its scripts or its PUBLISH.
        _refuse_waiting(link, reply)


def _refuse_waiting(link: Link, refusal: ErrorReply) -> None:
    waiting = [exchange for exchange in link.queued if isinstance(exchange, CoveredExchange)]
    for exchange in waiting:
        exchange.failure = refusal
    link.end_unsent(waiting)


# Resuming (C5, C6).


def resume(machine: Machine, exchange: CoveredExchange, first: Call) -> bool:
    """Let an exchange that has failed end once more, when it is settled. Return False if there is nothing to ask."""
    session = exchange.session
    if session is None or exchange.is_settled or exchange.is_read or len(exchange.replies) == exchange.count:
        return False
    job = session.resumption
    if job is None or job.is_done or not machine.has(job):
        job = session.resumption = Resumption(session, machine.host.now())
        job.start(machine)
        # The other exchanges of the link join before this tick.
        machine.host.tick_by(machine.host.now())
    job.waiting[exchange] = None
    slot = first.slot if machine.clustered else 0
    if slot is not None and not exchange.block_s and not first.asking_at:
        machine.shards.note_unsettled(job, slot)
    return True


def withdraw(exchange: CoveredExchange) -> None:
    """Do not settle an exchange. The job ends with its last one."""
    job = None if exchange.session is None else exchange.session.resumption
    if job is not None and not job.is_done:
        job.waiting.pop(exchange, None)
        if not job.waiting:
            job.finish()


class Resumption(Job):
    """Asks the shard what has run. It has no deadline of its own: the owners of the `waiting` exchanges have.

    RESUME is safe at any node: only a primary of that shard answers it with receipts or NOSESSION. The job asks the
    primaries of the shards that have one of the session's members. If the topology has no such shard, or it turns out
    to be another one, the job asks all primaries, and the members too: a shard without slots is in no topology.
    """

    def __init__(self, session: Session, now: float) -> None:
        self.waiting: dict[CoveredExchange, None] = {}
        self._session, self._started_at = session, now
        self._asked: set[Address] = set()
        self._next_at: dict[Address, float] = {}
        self._strangers: set[Address] = set()

    def tick(self, now: float) -> float:
        machine = self.machine
        candidates = self._candidates()
        if not self.waiting or self._strangers.issuperset(candidates):
            self._settle(self._session.sent, ())
            return math.inf
        machine.discovery.hurry(now - self._started_at)
        for address in candidates:
            is_due = address not in self._asked and now >= self._next_at.get(address, now)
            if is_due and address not in machine.router.fetched.failed:
                self._ask(address)
        return min([now + TICK_S, *(due_at for due_at in self._next_at.values() if due_at > now)])

    def search_ended(self, has_changed: bool) -> None:
        if has_changed:
            self._next_at.clear()
            self.machine.host.tick_by(self.machine.host.now())

    def recover(self, failure: Exception) -> None:
        self._asked.clear()
        # The batches end the other exchanges themselves.
        self.waiting = {each: None for each in self.waiting if not (each.is_settled or each.is_read)}

    def finish(self) -> None:
        self.machine.shards.note_settled(self)
        super().finish()

    def _candidates(self) -> list[Address]:
        topology, members = self.machine.router.fetched, self._session.members
        likely = [each.primary for each in topology.shards if not members.isdisjoint((each.primary, *each.replicas))]
        if likely and self._strangers.isdisjoint(likely):
            return likely
        return list(dict.fromkeys([*topology.primaries, *sorted(members)]))

    def _ask(self, address: Address) -> None:
        session, node = self._session, self.machine.nodes.at(address)
        link = node.dedicated_link() if node.has_room(1) else node.shared_link()
        if link.session is not None and not link.session.id:
            # Another question, or RECEIPTS OPEN, has the link until its answer.
            return
        received = min(exchange.received for exchange in self.waiting)
        requests = [] if link.session is None else [CLOSE_SESSION]
        requests.append(pack_command(("RECEIPTS", "RESUME", session.id, received, session.sent)))
        question = Exchange(b"".join(requests), len(requests), partial(self._answered, link))
        self._asked.add(address)
        link.open_session(Session(session.members), question)

    def _answered(self, link: Link, question: Exchange) -> None:
        answer = question.replies[-1] if question.failure is None else None
        if isinstance(answer, list) and link.session is not None:
            # The link has the session now, and so ends it.
            link.session.id = self._session.id
        link.close()
        self._asked.remove(link.address)
        match answer:
            case _ if self.is_done:
                pass
            case [int(last), list(receipts)]:
                self._settle(last, receipts)
            case ErrorReply(code="NOSESSION"):
                self._settle(self._session.sent, ())
            case ErrorReply(code=code) if code in _STRANGER_CODES:
                self._strangers.add(link.address)
                self._next_at[link.address] = self.machine.host.now() + _STRANGER_PAUSE_S
            case _:
                self._strangers.discard(link.address)
                now = self.machine.host.now()
                self._next_at[link.address] = now + search_pause_s(now - self._started_at)
                self.machine.host.tick_by(self._next_at[link.address])

    def _settle(self, last: int, receipts: Sequence[bytes | None]) -> None:
        for exchange in self.waiting:
            settle(exchange, last, receipts)
        self.finish()
        for exchange in self.waiting:
            if exchange.on_end is not None:
                exchange.on_end(exchange)


# What the answer to RESUME means for an exchange (C7), and for each of its calls (C8, C9).


def is_recorded_write(call: Call) -> bool:
    """Return whether the call can change data, and then leaves a receipt."""
    info = call.info
    if info.reads_only or call.node is not None:
        return False
    if info.key_specs or isinstance(call, TransactionCall):
        return True
    return "write" in info.flags or call.name == "PUBLISH"


def settle(exchange: CoveredExchange, last: int, receipts: Sequence[bytes | None]) -> None:
    """Add the replies up to the number `last`. `receipts` ends with that of `last`."""
    before_list = last - len(receipts)
    for number in range(exchange.received + 1, min(last + 1, exchange.first + exchange.count)):
        exchange.replies.append(_reply_in(receipts[number - before_list - 1]) if number > before_list else DROPPED)
    exchange.is_settled = True


def has_not_run(call: Call, replies: Sequence[Reply]) -> bool:
    """Return that about a call of a settled exchange, which has only these first of its replies."""
    # If the server has refused MULTI, the commands of a transaction have run one by one.
    has_refusal = any(isinstance(reply, ErrorReply) and reply is not DROPPED for reply in replies[:1])
    return not has_refusal and not _can_act_unrecorded(call)


def is_dropped(replies: Sequence[Reply]) -> bool:
    """Return whether a call with these replies has an unknown outcome. Of a transaction, a good EXEC is enough."""
    return isinstance(replies[-1], ErrorReply) and DROPPED in replies


def _can_act_unrecorded(call: Call) -> bool:
    if isinstance(call, TransactionCall):
        return any(map(_can_act_unrecorded, call.calls))
    # MIGRATE changes another server first.
    is_recorded = is_recorded_write(call) and call.name != "MIGRATE"
    return not (is_recorded or call.info.reads_only or is_repeatable(call.arguments))


def _reply_in(receipt: bytes | None) -> Reply:
    """Pushes are for the broken link, and the near cache has forgotten all that it has read there."""
    reader = reply_reader()
    reader.feed(receipt or b"")
    try:
        while type(reply := reader.gets()) is PushNotification:
            pass
    except (ConnectionClosed, TypeError, MemoryError) as error:
        return ErrorReply(f"ERR the command has run, but the client cannot read its reply: {error}")
    return DROPPED if reply is INCOMPLETE else reply
