"""The job that runs calls: one command, or a pipeline.

Calls run in rounds. A round groups the open calls by node and sends all groups at the same time. When all have ended,
`router` and `order` decide which calls stay open. The next round follows at once after a redirection. Otherwise the
batch waits in the queues of `shards`, as it does with calls for a shard that is not well.

A call can be the reason why its link breaks, as with a reply beyond the server's output limit. So its further attempts
on that node keep away from the link that all callers share, and there are only a few of them.

The batch ends `retry_timeout_s` after its start, or after the last part of a long pipeline that has succeeded. Time in
which the server rightly blocks a command does not count. The timeout of such a command runs on between the rounds.
The application's stalls do not count either, except while the shard is known to have a fault.

If a link with a session breaks, its parts stay in the round until `sessions` has found out what has run.

A signal handler can interrupt a batch at any line. So a part is forgotten only after its calls have their decisions.
recover() treats the remaining parts as lost, and the usual rules decide what is sent again.
"""

import copy
import math
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from trivet_client.arguments import pack_command
from trivet_client.core import order
from trivet_client.core.abandoned import Write
from trivet_client.core.bookmarks import ask_for_busy_notices, ask_for_commands
from trivet_client.core.calls import Call, Decision, WaitCall
from trivet_client.core.group_commit import ConfirmedExchange, closing_wait
from trivet_client.core.link import TICK_S, Exchange, Link
from trivet_client.core.machine import CLOSED, Job, Machine
from trivet_client.core.router import retry_later
from trivet_client.core.sessions import opening, receipts, resumption
from trivet_client.core.sessions.session import CoveredExchange, Session
from trivet_client.core.shards import NOT_PRIMARY_CODES, State
from trivet_client.errors import ClusterUnavailable, ConnectionRejected, ServerError, describe, server_error
from trivet_client.events import Retry
from trivet_client.options import Options
from trivet_client.topology import EMPTY
from trivet_wire.addresses import Address
from trivet_wire.reply_reader import ErrorReply
from trivet_wire.units import MS_PER_S

_ASKING: Final = pack_command(("ASKING",))
_CALLS_PER_PART: Final = 500
_TOO_LATE: Final = "no reply in time"
_RETURN: Final = Decision.RETURN
# These say that this attempt has not run. They say nothing about an earlier attempt whose reply was lost.
_REFUSAL_CODES: Final = frozenset({"OOM", "BUSY", "MISCONF", "NOREPLICAS", "NOPERM", "NOAUTH", "NOSCRIPT", "EXECABORT"})
_BREAKS_MAX: Final = 5
# A server closes the connection at a request beyond its limit, which is at least this size.
_LARGE_BYTES: Final = 1 << 20
_LONGEST_PATIENCE_S: Final = 60.0
# A recipe's server recognizes a repeated step only until ten seconds after its deadline (`repeat_window_ms`).
_LATEST_REPETITION_S: Final = 5.0


class ShardSkipped(ClusterUnavailable):
    """A call that `has_alternative` has not waited for its shard."""


class Batch(Job):
    """Runs calls until each has its outcome."""

    rounds = 0
    _needs_decisions = False
    _abort_cause: str | None = None
    _is_waiting = False
    # For how long the server may block the present round, and for how long it has done so.
    _block_s = 0.0
    _blocked_s = 0.0
    _borrowed: tuple[Link, ...] = ()
    _may_share = True
    _earlier: Sequence[Write] = ()

    def __init__(self, calls: Sequence[Call], options: Options) -> None:
        self.calls = calls
        self._options = options
        # The calls without an outcome, and those of them that the present round has tried.
        self._open = self._tried = calls
        self._parts: dict[Exchange, tuple[Link, Sequence[Call]]] = {}

    def start(self, machine: Machine) -> None:
        self.machine = machine
        self.started_at = self._round_started_at = now = machine.host.now()
        timeout_s = self._options.retry_timeout_s or math.inf
        self._deadline = now + timeout_s
        machine.jobs[self] = None
        # Only a tick that is due before the deadline shows a stall in time.
        machine.host.tick_by(now + (TICK_S if timeout_s > 2 * TICK_S else timeout_s / 2))
        if machine.nodes.abandoned.links:
            shares = self._may_share and not any(call.block_s or call.confirmation for call in self._open)
            shares = shares and not _has_large(self._open)
            writes = machine.nodes.abandoned.before(self._open)
            self._earlier = [each for each in writes if not (shares and machine.nodes.is_shared(each.link))]
        if machine.router.fetched is EMPTY:
            machine.discovery.request()
        else:
            self._send_round()

    def tick(self, now: float) -> float:
        if self._is_waiting:
            self._count_wait(now)
        elif len(self._parts) == 1:
            self._credit_congestion()
        if now >= self._deadline + self._block_s:
            if now < (later := self._deadline + self._block_s + self._stalled_s(now)):
                return later
            is_sent = any(exchange.is_sent for exchange in self._parts)
            self._abort(_TOO_LATE if is_sent else self.machine.cause_of_delay(_TOO_LATE))
        elif self._block_s and len(self._tried) == 1:
            self._credit_waiting(now)
        return self._deadline + self._block_s

    def _stalled_s(self, now: float) -> float:
        """Return by how much the application's stalls postpone the deadline."""
        faults = (each for each in map(self.machine.shards.obstacle, self._open) if each and each.state != State.WELL)
        until = min((shard.since for shard in faults), default=now)
        stalled_s = self.machine.host.stalls.between_s(self._deadline - self._options.retry_timeout_s, until)
        return min(stalled_s, _LATEST_REPETITION_S) if any(call.may_have_written for call in self._open) else stalled_s

    def is_endless(self) -> bool:
        return self._block_s == math.inf

    def calls_on(self, link: Link) -> Iterator[tuple[Call, bool]]:
        repeats = self._options.retry_timeout_s > 0 and self._options.retry_lost != "never"
        for exchange, (its_link, calls) in self._parts.items():
            for call in calls if its_link is link and exchange.is_sent else ():
                is_read = call.info.reads_only and call.may_be_retried and not exchange.block_s
                yield call, repeats and is_read and self._is_sent_again_over(call, link)

    def search_ended(self, has_changed: bool) -> None:
        discovery = self.machine.discovery
        if has_changed and not self.rounds:
            self._start_round()
        elif discovery.failure is not None and not self.rounds:
            for call in self._open:
                self._handle_failure(call, discovery.failure, str(discovery.failure), False)
            if isinstance(discovery.failure, ConnectionRejected) or not self._options.retry_timeout_s:
                self._give_up()
            else:
                self.machine.shards.note_unreachable(self._open[0], None)
                self._wait()

    def recover(self, failure: Exception) -> None:
        if self._abort_cause is not None:
            self._abort(self._abort_cause)
        elif self._is_waiting or not self.rounds:
            self._is_waiting = self.machine.router.fetched is not EMPTY
            if self._is_waiting:
                self._wait()
        else:
            self._needs_decisions = True
            exchanges = list(self._parts)
            for exchange in exchanges:
                exchange.failure = exchange.failure or failure
                self._part_ended(exchange)
            if not exchanges:
                self._end_round()

    def cancel(self) -> None:
        self._abort(CLOSED)

    # Waiting.

    def resume(self) -> None:
        self._count_wait(self.machine.host.now())
        self._stop_waiting()
        self.machine.host.tick_by(self._deadline)
        self._start_round()

    def _wait(self) -> None:
        self._is_waiting = True
        machine, first = self.machine, self._open[0]
        reads = filter(machine.router.replicas_for, self._open if self._options.read_from_replicas else ())
        if first.has_alternative and not first.may_have_written and machine.shards.obstacle(first):
            first.decision, first.outcome = _RETURN, ShardSkipped(first.last_cause)
            self.finish()
        elif machine.shards.join(self, self._open, self._next_tick_at(), reads):
            machine.park(self)
        else:
            self._give_up(f"now, because max_waiting_calls ({self._options.max_waiting_calls}) wait for its shard")

    def _next_tick_at(self) -> float:
        return self._deadline

    def _stop_waiting(self) -> None:
        self.machine.unpark(self)
        self.machine.shards.leave(self)
        self._is_waiting = False

    def _count_wait(self, now: float) -> None:
        """A suspect node may only be busy. Then a blocking command would rightly have spent this time there."""
        waited_s, self._round_started_at = now - self._round_started_at, now
        if any(shard.state is State.SUSPECT for shard in self.machine.shards.awaited.get(self, ())):
            self._deadline += min(waited_s, next((call.block_s for call in self._open if call.wait), 0.0))
        self._shorten_block(waited_s)

    def _held(self, calls: Sequence[Call]) -> set[Call]:
        """Return the calls that must wait. All calls for a shard wait together, so that none overtakes another."""
        shards = self.machine.shards
        causes = {shard.primary: shard.cause for shard in map(shards.obstacle, calls) if shard is not None}
        if not causes or not self._options.retry_timeout_s:
            return set()
        held = {call for call in calls if shards.primary_of(call) in causes}
        if any(call.block_s for call in calls if call not in held):
            # The next round would begin only after that block.
            return set()
        for call in held:
            call.last_cause = call.last_cause or causes[shards.primary_of(call)]
        return held

    # Sending.

    def _start_round(self) -> None:
        now = self.machine.host.now()
        if self.rounds:
            self._shorten_block(now - self._round_started_at)
        self._round_started_at = now
        if now >= self._deadline and now >= self._deadline + self._stalled_s(now):
            self._abort(_TOO_LATE)
            return
        self._tried = self._open
        self._needs_decisions = False
        for call in self._open:
            call.is_lost = False
        self._send_round()

    def _waits_for_earlier(self) -> bool:
        self._earlier = [write for write in self._earlier if write.is_pending]
        if self._earlier:
            for call in self._open:
                retry_later(call, "an earlier write to its key has no reply yet")
            self._wait()
        return bool(self._earlier)

    def _send_round(self) -> None:
        if self._earlier and self._waits_for_earlier():
            return
        self.rounds += 1
        calls = self._open
        if len(calls) > 1:
            calls = self._tried = self._prepare_pipeline(calls)
        if self._options.read_from_replicas:
            calls = self._send_to_replicas(calls)
        if self.machine.shards.troubled and (held := self._held(calls)):
            if len(held) == len(self._tried):
                self.rounds -= 1
                self._wait()
                return
            self._needs_decisions = True
            self._tried = [call for call in self._tried if call not in held]
            calls = [call for call in calls if call not in held]
        target = self.machine.router.target
        if len(calls) == 1:
            self._send(target(calls[0]), calls, calls[0].block_s)
        else:
            groups: dict[Address | None, list[Call]] = {}
            for call in calls:
                groups.setdefault(target(call), []).append(call)
            for address, group in groups.items():
                self._send(address, group, sum([call.block_s for call in group]))
        if not self._parts:
            self._end_round()

    def _prepare_pipeline(self, calls: Sequence[Call]) -> Sequence[Call]:
        """Return the calls that can be sent at the same time without overtaking each other."""
        for call in calls:
            if call.script is not None:
                # After NOSCRIPT it would be too late: the following commands would have run.
                call.send_source()
        if self.rounds == 1 or not any(call.asking_at for call in calls):
            return calls
        target = self.machine.router.target
        held: set[Call] = set()
        for group in order.related(calls):
            others = (index for index, call in enumerate(group) if index and target(call) != target(group[0]))
            held.update(group[next(others, len(group)) :])
        if isinstance(calls[-1], WaitCall) and len({target(call) for call in calls}) > 1:
            order.give_up_wait(calls[-1])
            held.add(calls[-1])
        self._needs_decisions = bool(held)
        return [call for call in calls if call not in held]

    def _send_to_replicas(self, calls: Sequence[Call]) -> Sequence[Call]:
        """Send the calls in slots that the batch only reads, to one replica of each shard. Return the others."""
        machine = self.machine
        candidates = [machine.router.replicas_for(call) for call in calls]
        on_primary = {call.slot for call, replicas in zip(calls, candidates, strict=True) if not replicas}
        needs_primary = None in on_primary or bool(on_primary and not machine.clustered)
        chosen: dict[tuple[Address, ...], Address | None] = {}
        groups: dict[Address | None, list[Call]] = {}
        for call, replicas in zip(calls, candidates, strict=True):
            # The call keeps this mark, because the write that it must see can be missing from a later round.
            call.primary_only = needs_primary or call.slot in on_primary
            if not call.primary_only and replicas not in chosen:
                chosen[replicas] = self._choose_replica(call, replicas)
            groups.setdefault(None if call.primary_only else chosen[replicas], []).append(call)
        for address, group in groups.items():
            if address is None:
                continue
            if block_s := sum([call.block_s for call in group]):
                self._submit(self._borrow(address, replica_reads=True), group, block_s)
            else:
                self._submit(machine.nodes.shared(address, replica_reads=True), group, 0.0)
        return groups.get(None, ())

    def _choose_replica(self, call: Call, replicas: Sequence[Address]) -> Address | None:
        """A repeated read goes to the primary, unless it would have to wait there."""
        machine, now = self.machine, self._round_started_at
        usable = [each for each in replicas if self.rounds == 1 and not machine.nodes.is_suspect(each, now)]
        if not usable and machine.shards.obstacle(call):
            usable = [each for each in replicas if machine.nodes.serves_reads(each, now)]
        return machine.rng.choice(usable) if usable else None

    def _send(self, address: Address | None, calls: Sequence[Call], block_s: float) -> None:
        if address is None:
            self._refuse(calls, "no live node is known to serve its slot")
            for call in calls:
                self.machine.shards.note_unreachable(call, None)
        elif block_s:
            link = self._borrow(address)
            if len(calls) > 1 and isinstance(calls[-1], WaitCall):
                # WAIT is a part of its own, so that the batch sees a refusal of the commands at once.
                self._submit(link, calls[:-1], sum(call.block_s for call in calls[:-1]))
                calls = calls[-1:]
            self._submit(link, calls, block_s)
        elif (confirmation := calls[0].confirmation) is not None:
            self._block_s = confirmation.timeout_ms / MS_PER_S
            nodes = self.machine.nodes
            is_apart = _has_large(calls) and nodes.has_room(address, 1)
            link = self._borrow(address) if is_apart else nodes.committing(address, confirmation.replicas)
            self._submit(link, calls, 0.0, ConfirmedExchange)
        elif _has_large(calls) and self.machine.nodes.has_room(address, 1):
            self._submit(self._borrow(address), calls, 0.0)
        elif self.rounds > 1:
            self._submit(self._link_for_repetition(address, calls), calls, 0.0)
        else:
            self._submit(self.machine.nodes.shared(address), calls, 0.0)

    def _link_for_repetition(self, address: Address, calls: Sequence[Call]) -> Link:
        """After one break, the lost reads of all callers share a second link. After two, each batch gets its own."""
        nodes = self.machine.nodes
        broken = [call for call in calls if call.breaks and call.sent_to == address]
        if any(call.breaks > 1 for call in broken) and nodes.has_room(address, 2):
            link = self._borrow(address)
            link.is_retired = True
        elif any(call.breaks > 1 or call.info.reads_only for call in broken):
            link = nodes.for_repetitions(address)
            if nodes.is_shared(link):
                return link
        else:
            return nodes.shared(address)
        if any(call.has_timed_out for call in broken):
            # The node has answered the probe, so it was only slow. The same timeout would strike again.
            patience_s = min(self._options.retry_timeout_s / 2, _LONGEST_PATIENCE_S)
            link.response_timeout_s = max(link.response_timeout_s, patience_s)
        return link

    def _refuse(self, calls: Sequence[Call], cause: str) -> None:
        self._needs_decisions = True
        for call in calls:
            call.decision = retry_later(call, cause)

    def _borrow(self, address: Address, replica_reads: bool = False) -> Link:
        link = self.machine.nodes.borrow(address, replica_reads, self._move)
        self._borrowed += (link,)
        # The link may wait for the limit of connections, and then nothing else causes a tick.
        self.machine.host.tick_by(self._round_started_at + TICK_S)
        return link

    def _move(self, waiting: Link, spare: Link) -> None:
        self._borrowed = tuple(spare if link is waiting else link for link in self._borrowed)
        for exchange, (link, calls) in list(self._parts.items()):
            if link is waiting:
                waiting.withdraw(exchange)
                self._submit(spare, calls, exchange.block_s, type(exchange))
                del self._parts[exchange]

    def _submit(self, link: Link, calls: Sequence[Call], block_s: float, kind: type[Exchange] = Exchange) -> None:
        if self.rounds > 1 and not (calls := self._without_endless(calls, link.address)):
            return
        if link.offers_sessions and opening.cover(self.machine, link, calls, self._options):
            kind = CoveredExchange
        if len(calls) > _CALLS_PER_PART:
            # A part that only reads needs its receipts too, if a later one writes.
            for first in range(0, len(calls), _CALLS_PER_PART):
                self._submit(link, calls[first : first + _CALLS_PER_PART], block_s, kind)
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
                self._watch_duration(link, call)
        if block_s:
            self._block_s = max(self._block_s, block_s)
            self._ask_for_ids(link, calls)
        exchange = kind(b"".join(requests), count, self._part_ended, block_s)
        if kind is ConfirmedExchange:
            assert isinstance(exchange, ConfirmedExchange) and calls[0].confirmation is not None
            exchange.confirmation = calls[0].confirmation
            link.send_in_groups(closing_wait)
        self._parts[exchange] = (link, calls)
        link.submit(exchange)

    def _watch_duration(self, link: Link, call: Call) -> None:
        """A fixed address has no other node to protect, and may be a proxy that hangs up at unknown commands."""
        if self.machine.knows_replicas and call.may_run_long:
            ask_for_busy_notices(link)

    def _without_endless(self, calls: Sequence[Call], address: Address | None) -> Sequence[Call]:
        """End the calls that would stop each node of the shard in turn, or harm the same node again."""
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

    def _ask_for_ids(self, link: Link, calls: Sequence[Call]) -> None:
        if any(call.wait is not None and call.wait.reads_from_end() for call in calls):
            bookmarks = ask_for_commands(self.machine, link, self._options)
            if bookmarks is not None:
                bookmarks.on_ids = partial(self._fix_ids, link)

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
        if len(replies) == len(calls) == exchange.count and ErrorReply not in map(type, replies):
            for index, call in enumerate(calls):
                call.outcome = replies[index]
                call.decision = _RETURN
        elif isinstance(exchange, CoveredExchange) and resumption.resume(self.machine, exchange):
            slot = calls[0].slot if self.machine.clustered else 0
            if exchange.block_s:
                self._block_ended(exchange, link, calls)
            elif slot is not None and exchange.session is not None and not calls[0].asking_at:
                self.machine.shards.note_unsettled(exchange.session.resumption, slot)
            return
        else:
            self._read_part(exchange, link, calls)
            if isinstance(exchange, CoveredExchange) and any(call.decision is not _RETURN for call in calls):
                self._hold_acknowledgement(exchange.session, link)
        del self._parts[exchange]
        if exchange.block_s:
            self._block_ended(exchange, link, calls)
        if not self._parts:
            self._end_round()
            return
        if len(calls) == _CALLS_PER_PART:
            self._credit_progress(link, calls)
        if self._needs_decisions and len(self._parts) == 1 and exchange.failure is None:
            self._withdraw_wait()

    def _hold_acknowledgement(self, session: Session | None, link: Link) -> None:
        """Send the rest of the pipeline before the acknowledgement, which would let it overtake a refused call."""
        if session is None or session.last_held_part is not None or link.is_closed:
            return
        last = next(part for part, (its_link, _) in reversed(self._parts.items()) if its_link is link)
        if not last.is_sent:
            session.last_held_part = last

    def _credit_progress(self, link: Link, calls: Sequence[Call]) -> None:
        # Reads after a refused call succeed again in each round, which is no progress.
        if calls[-1].decision is _RETURN and (self.rounds == 1 or not self._needs_decisions):
            self._deadline = max(self._deadline, link.heard_at + self._options.retry_timeout_s)

    def _credit_congestion(self) -> None:
        """A server that answers a burst is not silent towards the calls that the client has not sent yet.

        The credit is limited, because a lasting overload would otherwise let the queue grow without an error.
        """
        ((exchange, (link, calls)),) = self._parts.items()
        if link.is_congested and not exchange.is_sent and not any(call.may_have_written for call in calls):
            counted_from = min(link.heard_at, self.started_at + self._options.response_timeout_s)
            self._deadline = max(self._deadline, counted_from + self._options.retry_timeout_s)

    def _block_ended(self, exchange: Exchange, link: Link, calls: Sequence[Call]) -> None:
        # WAIT is repeated only if the commands before it have no replies. Then it has not rightly blocked.
        if (exchange.is_sent or not link.is_opened) and not isinstance(calls[0], WaitCall):
            elapsed_s = self.machine.host.now() - self._round_started_at
            self._blocked_s = max(self._blocked_s, min(elapsed_s, exchange.block_s))
        exchange.block_s = 0.0
        if self._blocked_s > self._options.retry_timeout_s:
            # The trouble before such a long wait is over, so the new one gets the whole time.
            self._deadline = max(self._deadline, self._round_started_at + self._options.retry_timeout_s)
        if not any(part.block_s for part in self._parts):
            self._block_s = self._blocked_s
            self.machine.host.tick_by(self._deadline + self._block_s)

    def _withdraw_wait(self) -> None:
        """End the round if only WAIT is unanswered. Its reply cannot count after a refusal."""
        ((exchange, (link, calls)),) = self._parts.items()
        if isinstance(calls[0], WaitCall):
            link.withdraw(exchange)
            self._refuse(calls, "a command before it was refused")
            self._parts.clear()
            self._end_round()

    def _read_part(self, exchange: Exchange, link: Link, calls: Sequence[Call]) -> None:
        # Decisions change `asking_at`, so a second reading would give the replies to the wrong calls.
        # The list itself must stay: the link counts the replies of a withdrawn exchange.
        replies = [] if exchange.is_read else exchange.replies
        covered = exchange if isinstance(exchange, CoveredExchange) and not exchange.is_read else None
        exchange.is_read = True
        if covered is not None and covered.refusal is not None:
            for call in calls:
                self._handle_error(call, covered.refusal, link)
            return
        is_settled = covered is not None and covered.is_settled
        failure = exchange.failure
        cause = "" if failure is None else f"{link.address}: {describe(failure)}"
        end = 0
        for call in calls:
            end += call.reply_count + (call.asking_at is not None)
            own = replies[end - call.reply_count : end]
            if end > len(replies):
                assert failure is not None
                may_have_run = exchange.is_sent and not (is_settled and receipts.has_not_run(call, own))
                self._handle_failure(call, failure, cause, may_have_run)
                if failure is link.failure and call.decision is not _RETURN:
                    self.machine.shards.note_unreachable(call, link.address)
                    call.breaks += exchange.is_sent and call.wait is None
                if exchange.is_sent:
                    call.has_timed_out = isinstance(failure, TimeoutError)
                    if link.has_kept_node_busy and call.may_run_long:
                        call.busy_node = link.address
            elif is_settled and receipts.is_dropped(own):
                self._handle_dropped(call, f"{cause}, and {receipts.DROPPED}")
            elif isinstance(reply := call.reply_from(own), ErrorReply):
                self._handle_error(call, reply, link)
            else:
                call.decision, call.outcome = _RETURN, reply

    def _follows_source(self, call: Call, link: Link) -> bool:
        """If a node lacks the script of a crowd, one caller sends its source, and the others repeat their EVALSHA."""
        script, sent_at = link.loading
        if script != call.script or sent_at <= self._round_started_at or call.last_cause == "NOSCRIPT":
            link.loading = call.script, link.heard_at
            return False
        return True

    def _handle_error(self, call: Call, error: ErrorReply, link: Link) -> None:
        if error.code == "NOSCRIPT" and call.script is not None and self._follows_source(call, link):
            call.decision, call.last_cause, self._needs_decisions = Decision.RETRY_NOW, error.code, True
            return
        call.decision = self.machine.router.handle_error(call, error, link.address, self._options.retry_timeout_s > 0)
        if call.decision is not _RETURN:
            self._needs_decisions = True
            call.breaks = 0
            self.machine.shards.note_refusal(call, link.address, error)
            if error.code in NOT_PRIMARY_CODES and call.node is None and self._is_sent_again_over(call, link):
                self.machine.nodes.retire(link)
        elif error.code == "NOAUTH" and self._options.credentials is not None and "NOAUTH" not in call.last_cause:
            # The link's token has expired. A new link fetches another one.
            self.machine.nodes.retire(link)
            self._refuse([call], f"{link.address} answered {str(error)!r}")
        elif error.code in _REFUSAL_CODES:
            _reject(call, server_error(error))
        elif error.code in ("MOVED", "ASK") and not self.machine.clustered and call.node is None:
            advice = "the command has not run, because this server is a node of a cluster: use ClusterClient"
            call.outcome = ServerError(f"{error} ({advice})")
        else:
            call.outcome = server_error(error)

    def _is_sent_again_over(self, call: Call, link: Link) -> bool:
        return call.slot is None or self.machine.router.primary_of[call.slot] == link.address

    def _handle_failure(self, call: Call, failure: Exception, cause: str, was_sent: bool) -> None:
        self._needs_decisions = True
        if isinstance(failure, ConnectionRejected):
            _reject(call, copy.copy(failure))
            return
        call.decision = retry_later(call, cause)
        if was_sent:
            call.is_lost = call.may_have_run = True

    def _handle_dropped(self, call: Call, cause: str) -> None:
        """A read counts as refused, so `order` repeats it unless a later write on its key has run."""
        self._needs_decisions = True
        call.decision = retry_later(call, cause)
        if not call.info.reads_only:
            call.is_lost = call.may_have_run = True
            order.give_up(call, "was lost")

    # Ending.

    def _end_round(self) -> None:
        if self._borrowed:
            self._give_back()
        if not self._needs_decisions:
            self.finish()
            return
        order.decide(self._tried, self._options.retry_lost)
        if not all(call.asking_at for call in self._tried if call.decision is not _RETURN or call.is_lost):
            self.machine.discovery.request()
        for call in self._tried:
            if call.decision is Decision.RETRY_LATER and not call.may_be_retried:
                order.give_up(call, "could not be done")
        self._open = [call for call in self._open if call.decision is not _RETURN]
        if any(call.decision is _RETURN for call in self._tried):
            # A pipeline that advances between its breaks will get through.
            for call in self._open:
                call.breaks = min(call.breaks, 2)
        if self._open:
            self._plan_round()
        else:
            self.finish()

    def _plan_round(self) -> None:
        self._deadline += self._blocked_s
        self._block_s = self._blocked_s = 0.0
        must_wait = any(call.decision is Decision.RETRY_LATER for call in self._open)
        if must_wait and not self._options.retry_timeout_s:
            self._give_up()
            return
        self.machine.host.report(Retry(self._open[0].name, len(self._open), self._open[0].last_cause))
        if must_wait:
            self._count_wait(self.machine.host.now())
            self._wait()
        else:
            self._start_round()

    def _shorten_block(self, waited_s: float) -> None:
        """The first open call that blocks has begun to wait only after the answered calls of its link."""
        blocking = next((call for call in self._open if call.block_s), None)
        if blocking is not None:
            answered = (call for call in self._tried if call.link is blocking.link and call.decision is _RETURN)
            blocking.shorten_block(max(0.0, waited_s - sum(call.block_s for call in answered)))

    def _credit_waiting(self, now: float) -> None:
        """Count the time in which a blocking command waits for the limit of connections as a part of its timeout."""
        for exchange, (link, (call,)) in self._parts.items():
            if not link.is_opened and call.is_pause and now - self._round_started_at >= call.block_s:
                link.withdraw(exchange)
                call.decision = _RETURN
                self._parts.clear()
                self._end_round()
                return
            if not link.is_opened and call.block_s < math.inf:
                prefix = exchange.data.removesuffix(call.request)
                call.shorten_block(now - self._round_started_at)
                self._deadline += self._block_s - call.block_s
                self._round_started_at = now
                self._block_s = exchange.block_s = call.block_s
                exchange.data = prefix + call.request

    def _give_back(self) -> None:
        borrowed, self._borrowed = self._borrowed, ()
        for link in borrowed:
            if link.bookmarks is not None:
                link.bookmarks.on_ids = None
            self.machine.nodes.give_back(link)

    def _abort(self, cause: str) -> None:
        self._abort_cause = cause
        parts = list(self._parts.items())
        for exchange, (link, calls) in parts:
            link.withdraw(exchange)
            self.machine.nodes.abandoned.add(link, exchange, calls)
            if isinstance(exchange, CoveredExchange):
                resumption.withdraw(exchange)
            earlier_cause = f", before: {calls[0].last_cause}" if calls[0].last_cause else ""
            present_cause = cause if link.is_opened else "no connection became free (see max_connections_per_node)"
            if exchange.failure is not None:
                earlier_cause = f", before: {describe(exchange.failure)}"
            exchange.failure = TimeoutError(present_cause + earlier_cause)
            self._read_part(exchange, link, calls)
            del self._parts[exchange]
        if parts:
            order.decide(self._tried, self._options.retry_lost)
        for call in self._open:
            if not call.last_cause or (self._is_waiting and cause not in (_TOO_LATE, CLOSED)):
                call.last_cause = cause
        self._give_back()
        self._give_up()

    def _give_up(self, limit: str = "") -> None:
        if not limit:
            limit = f"before {CLOSED}" if self.machine.is_closed else f"within {self._options.retry_timeout_s:g} s"
        for call in self._open:
            if call.decision is not _RETURN:
                shard = self.machine.shards.obstacle(call) if self._is_waiting else None
                if shard is not None and shard.cause != call.last_cause:
                    call.last_cause = f"{shard.cause}, before: {call.last_cause}"
                order.give_up(call, f"could not be done {limit}")
        self._stop_waiting()
        self.finish()


def _has_large(calls: Sequence[Call]) -> bool:
    return any(len(call.request) > _LARGE_BYTES for call in calls)


def _reject(call: Call, error: Exception) -> None:
    if call.may_have_written:
        call.last_cause = f"{call.last_cause}, then {error}"
        order.give_up(call, "was refused")
    else:
        call.decision, call.outcome = _RETURN, error
