"""The job that asks the shard of a broken session what has run (C5, C6).

RESUME is safe at any node: only a primary of that shard answers it with receipts or NOSESSION. The job asks the
primaries of the shards that have one of the session's members. If the topology has no such shard, or it turns out to be
another one, the job asks all primaries, and the members too: a shard without slots is in no topology.
"""

import math
from collections.abc import Sequence
from functools import partial
from typing import Final

from trivet_client.arguments import pack_command
from trivet_client.core.calls import Call
from trivet_client.core.discovery import search_pause_s
from trivet_client.core.link import TICK_S, Exchange, Link
from trivet_client.core.machine import Job, Machine
from trivet_client.core.sessions.receipts import settle
from trivet_client.core.sessions.session import CLOSE, CoveredExchange, Session
from trivet_wire.addresses import Address
from trivet_wire.reply_reader import ErrorReply, Reply

# The answers of a node in another shard, and of a server without sessions.
_STRANGER_CODES: Final = frozenset({"WRONGSHARD", "ERR"})
_STRANGER_PAUSE_S: Final = 1.0


def resume(machine: Machine, exchange: CoveredExchange, first: Call) -> bool:
    """Let an exchange that has failed end once more, when it is settled. Return False if there is nothing to ask."""
    session = exchange.session
    if session is None or exchange.is_settled or exchange.is_read or len(exchange.replies) == exchange.count:
        return False
    job = session.resumption
    if not isinstance(job, Resumption) or job.is_done or job not in machine.jobs:
        job = session.resumption = Resumption(session)
        job.start(machine)
    job.waiting[exchange] = None
    slot = first.slot if machine.clustered else 0
    if slot is not None and not exchange.block_s and not first.asking_at:
        machine.shards.note_unsettled(job, slot)
    return True


def withdraw(exchange: CoveredExchange) -> None:
    """Do not settle an exchange. The job ends with its last one."""
    job = None if exchange.session is None else exchange.session.resumption
    if isinstance(job, Resumption) and not job.is_done:
        job.waiting.pop(exchange, None)
        if not job.waiting:
            job.finish()


class Resumption(Job):
    """It has no deadline of its own: the owners of the `waiting` exchanges have."""

    def __init__(self, session: Session) -> None:
        self.waiting: dict[CoveredExchange, None] = {}
        self._session = session
        self._asked: dict[Address, tuple[Link, Exchange]] = {}
        self._failures: dict[Address, int] = {}
        self._next_at: dict[Address, float] = {}
        self._strangers: set[Address] = set()

    def start(self, machine: Machine) -> None:
        self._started_at = machine.host.now()
        super().start(machine)
        # The other exchanges of the link join before this tick.
        machine.host.tick_by(machine.host.now())

    def tick(self, now: float) -> float:
        machine = self.machine
        candidates = self._candidates()
        if not self.waiting or self._strangers.issuperset(candidates):
            self._settle(self._session.sent, ())
            return math.inf
        machine.discovery.request(search_pause_s(now - self._started_at))
        due_at = now + TICK_S
        for address in candidates:
            if address not in self._asked and address not in machine.router.fetched.failed:
                if now >= self._next_at.get(address, now):
                    self._ask(address)
                else:
                    due_at = min(due_at, self._next_at[address])
        return due_at

    def search_ended(self, has_changed: bool) -> None:
        if has_changed:
            self._next_at.clear()
            self.machine.host.tick_by(self.machine.host.now())

    def recover(self, failure: Exception) -> None:
        self._asked.clear()
        # The batches end the other exchanges themselves.
        self.waiting = {each: None for each in self.waiting if not (each.is_settled or each.is_read)}

    def finish(self) -> None:
        asked, self._asked = self._asked, {}
        for link, exchange in asked.values():
            link.withdraw(exchange)
            link.close()
        self.machine.shards.note_settled(self)
        super().finish()

    def _candidates(self) -> list[Address]:
        topology, members = self.machine.router.fetched, self._session.members
        likely = [each.primary for each in topology.shards if not members.isdisjoint((each.primary, *each.replicas))]
        if likely and self._strangers.isdisjoint(likely):
            return likely
        return list(dict.fromkeys([*topology.primaries, *sorted(members)]))

    def _ask(self, address: Address) -> None:
        session = self._session
        received = min(exchange.received for exchange in self.waiting)
        request = pack_command(("RECEIPTS", "RESUME", session.id, received, session.sent))
        link = self.machine.nodes.at(address).dedicated_link()
        exchange = Exchange(request, 1, partial(self._answered, link))
        self._asked[address] = link, exchange
        link.submit(exchange)

    def _answered(self, link: Link, exchange: Exchange) -> None:
        address = link.address
        reply: Reply = exchange.replies[0] if exchange.replies else None
        del self._asked[address]
        if _has_receipts(reply):
            self._settle(*reply)
            link.send_at_close(CLOSE)
        elif isinstance(reply, ErrorReply) and reply.code == "NOSESSION":
            self._settle(self._session.sent, ())
        else:
            self._pause(address, isinstance(reply, ErrorReply) and reply.code in _STRANGER_CODES)
        link.close()

    def _pause(self, address: Address, is_stranger: bool) -> None:
        host = self.machine.host
        failures = self._failures[address] = self._failures.get(address, 0) + 1
        pause_s = _STRANGER_PAUSE_S if is_stranger else self.machine.router.backoff_s(failures)
        self._next_at[address] = host.now() + pause_s
        (self._strangers.add if is_stranger else self._strangers.discard)(address)
        host.tick_by(host.now() if is_stranger else self._next_at[address])

    def _settle(self, last: int, receipts: Sequence[bytes | None]) -> None:
        for exchange in self.waiting:
            settle(exchange, last, receipts)
        self.finish()
        for exchange in self.waiting:
            if exchange.on_end is not None:
                exchange.on_end(exchange)


def _has_receipts(reply: Reply) -> bool:
    return isinstance(reply, list) and len(reply) == 2 and isinstance(reply[0], int) and isinstance(reply[1], list)
