"""The requests that one batch has under way, and the decision that each reply or failure means for its call.

Each part is an exchange with its link and its calls. If a link with a session breaks, its parts stay until `sessions`
has found out what has run.

A signal handler can interrupt the client at any line. So a part is forgotten only after its calls have their decisions.
recover() treats the remaining parts as lost, and the usual rules decide what is sent again.
"""

import copy
import math
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final

from trivet_client.arguments import pack_command
from trivet_client.core import order, placement, sessions
from trivet_client.core.bookmarks import ask_for_busy_notices, ask_for_commands, ask_for_last_ids, ask_for_watch
from trivet_client.core.calls import REFUSAL_CODES, Call, Decision, WaitCall
from trivet_client.core.deadline import Deadline
from trivet_client.core.group_commit import ConfirmedExchange, closing_wait
from trivet_client.core.link import Exchange, Link
from trivet_client.core.machine import Machine
from trivet_client.core.nodes import AbandonedWrite, Node
from trivet_client.core.router import retry_later
from trivet_client.core.sessions import CoveredExchange, Session
from trivet_client.core.shards import NOT_PRIMARY_CODES
from trivet_client.errors import ConnectionRejected, ServerError, describe, server_error
from trivet_client.options import Options
from trivet_wire.addresses import Address
from trivet_wire.reply_reader import ErrorReply
from trivet_wire.units import MS_PER_S

_ASKING: Final = pack_command(("ASKING",))
_CALLS_PER_PART: Final = 500
_RETURN: Final = Decision.RETURN
_BREAKS_MAX: Final = 5


class Flight:
    """Sends one round at a time, and calls `on_end` when it has no part left. `tried` has that round's calls."""

    # Some call of the round may need another one.
    needs_decisions = False
    borrowed: tuple[Link, ...] = ()
    on_end: Callable[[], None] | None = None

    def __init__(self, machine: Machine, options: Options, deadline: Deadline, calls: Sequence[Call]) -> None:
        self.tried = calls
        self.machine, self.options, self.deadline = machine, options, deadline
        self._parts: dict[Exchange, tuple[Link, Sequence[Call]]] = {}

    @property
    def has_sent(self) -> bool:
        return any(exchange.is_sent for exchange in self._parts)

    def calls_on(self, link: Link) -> Iterator[tuple[Call, bool]]:
        repeats = self.options.retry_timeout_s > 0 and self.options.retry_lost != "never"
        for exchange, (its_link, calls) in self._parts.items():
            for call in calls if its_link is link and exchange.is_sent else ():
                is_read = call.info.reads_only and call.may_be_retried and not exchange.block_s
                yield call, repeats and is_read and self.machine.router.leads_to(call, link.address)

    # Sending.

    def send(self, calls: Sequence[Call], is_first_round: bool, pin: placement.Pin | None) -> bool:
        """Start a round. Return False, and do nothing, if all calls must wait for their shards."""
        machine, self._is_first_round = self.machine, is_first_round
        if len(calls) > 1:
            self.tried = placement.in_order(machine, calls, is_first_round)
            self.needs_decisions, calls = len(self.tried) < len(calls), self.tried
        if self.options.read_from_replicas:
            calls = self._send_to_replicas(calls)
        if pin is not None and (pin.held is None or pin.held.is_closed):
            self._refuse(calls, calls[0].last_cause or "the connection is closed")
            calls = ()
        elif machine.shards.troubled and self.options.retry_timeout_s:
            held = placement.held_back(machine, calls)
            if len(held) == len(self.tried):
                return False
            self.needs_decisions |= bool(held)
            self.tried = [call for call in self.tried if call not in held]
            calls = [call for call in calls if call not in held]
        if pin is not None and pin.held is not None and calls:
            self._submit(pin.held, calls)
        elif len(calls) == 1:
            self._send_to(machine.router.target(calls[0]), calls)
        else:
            groups: dict[Address | None, list[Call]] = {}
            for call in calls:
                groups.setdefault(machine.router.target(call), []).append(call)
            for address, group in groups.items():
                self._send_to(address, group)
        if not self._parts and self.on_end is not None:
            self.on_end()
        return True

    def _send_to_replicas(self, calls: Sequence[Call]) -> Sequence[Call]:
        """Return the calls that are left for the primaries."""
        groups = placement.by_replica(self.machine, calls, self._is_first_round)
        for address, group in groups.items():
            if address is not None:
                self._submit(placement.link_to_replica(self.machine.nodes.at(address), group, self._borrow), group)
        return groups.get(None, ())

    def _send_to(self, address: Address | None, calls: Sequence[Call]) -> None:
        if address is None:
            self._refuse(calls, "no live node is known to serve its slot")
            for call in calls:
                self.machine.shards.note_unreachable(call, None)
        elif (link := placement.usual_link(self.machine, address, calls)) is not None:
            self._submit_part(link, calls, 0.0, Exchange)
        else:
            self._submit(placement.link_for(self.machine.nodes.at(address), calls, self.options, self._borrow), calls)

    def _refuse(self, calls: Sequence[Call], cause: str) -> None:
        self.needs_decisions = True
        for call in calls:
            call.decision = retry_later(call, cause)

    def _borrow(self, node: Node, replica_reads: bool = False) -> Link:
        link = node.borrow(replica_reads, self._move)
        self.borrowed += (link,)
        return link

    def _move(self, waiting: Link, spare: Link) -> None:
        self.borrowed = tuple(spare if link is waiting else link for link in self.borrowed)
        for exchange, (link, calls) in list(self._parts.items()):
            if link is waiting:
                waiting.withdraw(exchange)
                self._submit_part(spare, calls, exchange.block_s, type(exchange))
                del self._parts[exchange]

    def _submit(self, link: Link, calls: Sequence[Call]) -> None:
        block_s = calls[0].block_s if len(calls) == 1 else sum([call.block_s for call in calls])
        if block_s and len(calls) > 1 and isinstance(calls[-1], WaitCall):
            # WAIT is a part of its own, so that the batch sees a refusal of the commands at once.
            self._submit(link, calls[:-1])
            calls = calls[-1:]
        self._submit_part(link, calls, block_s, Exchange if calls[0].confirmation is None else ConfirmedExchange)

    def _submit_part(self, link: Link, calls: Sequence[Call], block_s: float, kind: type[Exchange]) -> None:
        if not self._is_first_round and not (calls := without_endless(calls, link.address)):
            return
        may_write = len(calls) > 1 or not calls[0].info.reads_only
        if may_write and link.offers_sessions and sessions.cover(self.machine, link, calls, self.options):
            kind = CoveredExchange
        if len(calls) > _CALLS_PER_PART:
            # A part that only reads needs its receipts too, if a later one writes.
            for first in range(0, len(calls), _CALLS_PER_PART):
                self._submit_part(link, calls[first : first + _CALLS_PER_PART], block_s, kind)
            return
        requests = []
        count = 0
        for call in calls:
            if call.asking_at is not None:
                requests.append(_ASKING)
                count += 1
            requests.append(call.request)
            count += call.reply_count
            call.link = link
            if not call.info.has_only_first_key and not link.wants_busy_notices:
                ask_for_busy_notices(self.machine, link, call)
        if block_s or calls[0].borrows:
            self.deadline.expect_block(block_s)
            self._ask_for_bookmarks(link, calls)
        exchange = kind(b"".join(requests), count, self._part_ended, block_s)
        if calls[0].wants_text and link.intercept is None:
            exchange.wants_text = all(call.wants_text for call in calls)
        if type(exchange) is ConfirmedExchange and (confirmation := calls[0].confirmation) is not None:
            exchange.confirmation = confirmation
            self.deadline.expect_block(confirmation.timeout_ms / MS_PER_S)
            link.send_in_groups(closing_wait)
        self._parts[exchange] = (link, calls)
        link.submit(exchange)

    def _ask_for_bookmarks(self, link: Link, calls: Sequence[Call]) -> None:
        if calls[0].borrows:
            ask_for_watch(self.machine, link, calls[0], self.options)
        elif any(call.wait is not None and call.wait.reads_from_end() for call in calls):
            bookmarks = ask_for_commands(self.machine, link, self.options)
            if bookmarks is not None:
                bookmarks.on_ids = partial(self._fix_ids, link)
                if not bookmarks.process:
                    ask_for_last_ids(link, bookmarks, calls)

    # Receiving.

    def _fix_ids(self, link: Link, bookmark: bytes) -> None:
        """The blocked XREAD is the link's first call without a reply."""
        for exchange, (its_link, calls) in self._parts.items():
            end = 0
            for call in calls if its_link is link else ():
                end += call.reply_count + (call.asking_at is not None)
                if end > len(exchange.replies):
                    call.fix_ids(bookmark)
                    return

    def _part_ended(self, exchange: Exchange) -> None:
        link, calls = self._parts[exchange]
        replies = exchange.replies
        if type(exchange) is ConfirmedExchange and exchange.await_confirmation():
            return
        if exchange.count == 1 and replies and type(replies[0]) is not ErrorReply:
            calls[0].outcome, calls[0].decision = replies[0], _RETURN
        elif len(replies) == len(calls) == exchange.count and ErrorReply not in map(type, replies):
            for index, call in enumerate(calls):
                call.outcome = replies[index]
                call.decision = _RETURN
        elif isinstance(exchange, CoveredExchange) and sessions.resume(self.machine, exchange, calls[0]):
            self._end_block(exchange, link, calls)
            return
        else:
            _read(self, link, exchange, calls)
            self.needs_decisions |= any(call.decision is not _RETURN or call.is_lost for call in calls)
            if isinstance(exchange, CoveredExchange) and any(call.decision is not _RETURN for call in calls):
                self._hold_acknowledgement(exchange.session, link)
        del self._parts[exchange]
        if exchange.block_s:
            self._end_block(exchange, link, calls)
        if self._parts:
            # Reads after a refused call succeed again in each round, which is no progress.
            is_progress = calls[-1].decision is _RETURN and (self._is_first_round or not self.needs_decisions)
            if is_progress and len(calls) == _CALLS_PER_PART:
                self.deadline.credit_progress(link.heard_at)
            if self.needs_decisions and len(self._parts) == 1 and not link.is_closed:
                self._withdraw_wait()
        if not self._parts and self.on_end is not None:
            self.on_end()

    def _hold_acknowledgement(self, session: Session | None, link: Link) -> None:
        """Send the rest of the pipeline before the acknowledgement, which would let it overtake a refused call."""
        if session is not None and session.last_held_part is None and not link.is_closed:
            last = next(part for part, (its_link, _) in reversed(self._parts.items()) if its_link is link)
            session.last_held_part = None if last.is_sent else last

    def _withdraw_wait(self) -> None:
        """End the round if only WAIT is unanswered. Its reply cannot count after a refusal."""
        ((exchange, (link, calls)),) = self._parts.items()
        if isinstance(calls[0], WaitCall):
            link.withdraw(exchange)
            self._refuse(calls, "a command before it was refused")
            self._parts.clear()

    # What does not count towards the deadline.

    def _end_block(self, exchange: Exchange, link: Link, calls: Sequence[Call]) -> None:
        # WAIT is repeated only if the commands before it have no replies. Then it has not rightly blocked.
        has_blocked = (exchange.is_sent or not link.was_opened) and not isinstance(calls[0], WaitCall)
        block_s, exchange.block_s = exchange.block_s, 0.0
        if block_s:
            is_last = not any(part.block_s for part in self._parts)
            self.deadline.end_block(self.machine.host.now(), block_s if has_blocked else 0.0, is_last)
            self.machine.host.tick_by(self.deadline.at)

    def credit_congestion(self) -> None:
        if len(self._parts) == 1:
            ((exchange, (link, calls)),) = self._parts.items()
            if link.is_congested and not exchange.is_sent and not any(call.may_have_written for call in calls):
                self.deadline.credit_congestion(link.heard_at, self.options.response_timeout_s)

    def credit_wait_for_link(self, now: float) -> None:
        """Count the time in which a blocking command waits for the limit of connections as a part of its timeout."""
        for exchange, (link, (call,)) in list(self._parts.items()) if len(self.tried) == 1 else ():
            if link.was_opened or not 0 < call.block_s < math.inf:
                return
            prefix, waited_s = exchange.data.removesuffix(call.request), self.deadline.next_lap(now)
            if call.is_pause and waited_s >= call.block_s:
                link.end_unsent([exchange], [None] * exchange.count)
                return
            call.shorten_block(waited_s)
            self.deadline.shorten_block(call.block_s)
            exchange.block_s, exchange.data = call.block_s, prefix + call.request

    # Ending.

    def give_back(self) -> None:
        borrowed, self.borrowed = self.borrowed, ()
        for link in borrowed:
            if link.bookmarks is not None:
                link.bookmarks.on_ids = None
            self.machine.nodes.give_back(link)

    def recover(self, failure: Exception) -> None:
        self.needs_decisions = True
        if not self._parts and self.on_end is not None:
            self.on_end()
            return
        for exchange in list(self._parts):
            exchange.failure = exchange.failure or failure
            self._part_ended(exchange)

    def abort(self, cause: str) -> None:
        """Stop waiting for replies, and give the calls their decisions. This does not call `on_end`."""
        parts = list(self._parts.items())
        for exchange, (link, calls) in parts:
            link.withdraw(exchange)
            placement.note_abandoned(self.machine, AbandonedWrite(link, exchange), calls)
            if isinstance(exchange, CoveredExchange):
                sessions.withdraw(exchange)
            earlier = calls[0].last_cause if exchange.failure is None else describe(exchange.failure)
            current = cause if link.was_opened else "no connection became free (see max_connections_per_node)"
            exchange.failure = TimeoutError(f"{current}, before: {earlier}" if earlier else current)
            _read(self, link, exchange, calls)
            del self._parts[exchange]
        if parts:
            order.decide(self.tried, self.options.retry_lost)
        self.give_back()


# What the replies to calls, or the failure of their link, mean for each call.


def _read(flight: Flight, link: Link, exchange: Exchange, calls: Sequence[Call]) -> None:
    # Decisions change `asking_at`, so a second reading would give the replies to the wrong calls.
    # The list itself must stay: the link counts the replies of a withdrawn exchange.
    replies = [] if exchange.is_read else exchange.replies
    is_settled = isinstance(exchange, CoveredExchange) and exchange.is_settled and not exchange.is_read
    failure, exchange.is_read = exchange.failure, True
    cause = "" if failure is None else f"{link.address}: {describe(failure)}"
    end = 0
    for call in calls:
        end += call.reply_count + (call.asking_at is not None)
        own = replies[end - call.reply_count : end]
        if isinstance(failure, ErrorReply):
            # The node has refused the session for which the exchange has waited (C2).
            handle_error(flight, link, call, failure)
        elif end > len(replies):
            assert failure is not None
            may_have_run = exchange.is_sent and not (is_settled and sessions.has_not_run(call, own))
            handle_failure(call, failure, cause, may_have_run)
            if failure is link.failure and call.decision is not _RETURN:
                flight.machine.shards.note_unreachable(call, link.address)
                call.breaks += exchange.is_sent and call.wait is None
            if exchange.is_sent and link.has_kept_node_busy and call.may_run_long:
                call.busy_node = link.address
        elif is_settled and sessions.is_dropped(own):
            _handle_dropped(call, f"{cause}, and {sessions.DROPPED}")
        elif isinstance(reply := call.reply_from(own), ErrorReply):
            handle_error(flight, link, call, reply)
        else:
            call.decision, call.outcome = _RETURN, reply


def handle_error(flight: Flight, link: Link, call: Call, error: ErrorReply) -> None:
    machine, options = flight.machine, flight.options
    if error.code == "NOSCRIPT" and call.script is not None:
        _load_script(machine.nodes.at(link.address), link, call, flight.deadline.lap_started_at)
        return
    call.decision = machine.router.handle_error(call, error, link.address, options.retry_timeout_s > 0)
    if call.decision is not _RETURN:
        call.breaks = 0
        machine.shards.note_refusal(call, link.address, error)
        if error.code in NOT_PRIMARY_CODES and call.node is None and machine.router.leads_to(call, link.address):
            machine.nodes.retire(link)
    elif error.code == "NOAUTH" and options.credentials is not None and "NOAUTH" not in call.last_cause:
        # The link's token has expired. A new link fetches another one.
        machine.nodes.retire(link)
        call.decision = retry_later(call, f"{link.address} answered {str(error)!r}")
    elif error.code in REFUSAL_CODES:
        _reject(call, server_error(error))
    elif error.code in ("MOVED", "ASK") and not machine.clustered and call.node is None:
        advice = "the command has not run, because this server is a node of a cluster: use ClusterClient"
        call.outcome = ServerError(f"{error} ({advice})")
    else:
        call.outcome = server_error(error)


def handle_failure(call: Call, failure: Exception, cause: str, was_sent: bool) -> None:
    if isinstance(failure, ConnectionRejected):
        _reject(call, copy.copy(failure))
        return
    call.decision = retry_later(call, cause)
    if was_sent:
        call.is_lost = call.may_have_run = True


def without_endless(calls: Sequence[Call], address: Address | None) -> Sequence[Call]:
    """End the calls that would stop each node of the shard in turn, or harm the same node again. Return the others."""
    others = []
    for call in calls:
        has_broken_here = call.breaks and call.sent_to == address and (call.may_have_run or call.info.reads_only)
        if call.busy_node not in (None, address):
            reason = f"it or another command of its connection has kept {call.busy_node} busy"
            _reject(call, ServerError(f"ERR {call.name} is not repeated, because {reason}"))
        elif has_broken_here and call.breaks >= _BREAKS_MAX:
            advice = "its reply may exceed the server's client-output-buffer-limit"
            order.give_up(call, f"is not repeated, because its connection has broken {call.breaks} times: {advice}")
        else:
            others.append(call)
            if call.sent_to != address:
                call.breaks = 0
    return others


def _load_script(node: Node, link: Link, call: Call, started_at: float) -> None:
    """If a node lacks the script of a crowd, one caller sends its source, and the others repeat their EVALSHA once."""
    script, sent_at = node.loading
    if script != call.script or sent_at <= started_at or call.last_cause == "NOSCRIPT":
        node.loading, call.breaks = (call.script, link.heard_at), 0
        call.send_source()
    call.decision, call.last_cause = Decision.RETRY_NOW, "NOSCRIPT"


def _handle_dropped(call: Call, cause: str) -> None:
    """A read counts as refused, so `order` repeats it unless a later write on its key has run."""
    call.decision = retry_later(call, cause)
    if not call.info.reads_only:
        call.is_lost = call.may_have_run = True
        order.give_up(call, "was lost")


def _reject(call: Call, error: Exception) -> None:
    if call.may_have_written:
        call.last_cause = f"{call.last_cause}, then {error}"
        order.give_up(call, "was refused")
    else:
        call.decision, call.outcome = _RETURN, error
