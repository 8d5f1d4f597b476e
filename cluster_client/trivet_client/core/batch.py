"""The job that runs calls: one command, or a pipeline.

Calls run in rounds. `placement` chooses their links, and the batch's `Flight` sends them all at the same time. When all
have ended, the flight and `order` have decided which calls stay open. The next round follows at once after a
redirection. Otherwise the batch waits in the queues of `shards`, as it does with calls for a shard that is not well.

A pipeline for several shards can have `stages`. The rounds of one stage end before those of the next begin.

Each further feature is a `Policy` that the batch is given: the near cache, `fail_fast`, WATCH and health checks.
"""

import math
from collections.abc import Iterator, Sequence
from typing import Final

from trivet_client.core import order, placement, stages
from trivet_client.core.calls import Call, Decision
from trivet_client.core.deadline import Deadline
from trivet_client.core.flight import Flight, handle_failure
from trivet_client.core.link import TICK_S, Link
from trivet_client.core.machine import CLOSED, Job, Machine
from trivet_client.core.nodes import AbandonedWrite
from trivet_client.core.router import retry_later
from trivet_client.core.shards import State
from trivet_client.errors import ClusterUnavailable, ConnectionRejected
from trivet_client.events import Retry
from trivet_client.options import Options
from trivet_client.topology import EMPTY

_TOO_LATE: Final = "no reply in time"
_RETURN: Final = Decision.RETURN


class ShardSkipped(ClusterUnavailable):
    """A call that `has_alternative` has not waited for its shard."""


class Policy:
    """One feature of one batch. The batch asks its policies in their order."""

    def admit(self, batch: "Batch") -> None:
        """Before the first round: change `batch.open`. If no call stays, the batch ends without a further step."""

    def tick_in_queue(self, batch: "Batch", now: float) -> float:
        """The batch is in a queue, and may give up. Return the time of the next tick."""
        return math.inf

    def after_replies(self, batch: "Batch") -> None:
        """The calls of a round have their decisions, and the flight still has its borrowed links."""

    def before_retry(self, batch: "Batch") -> None:
        """The open calls get another round, except those that this ends."""

    def before_finish(self, batch: "Batch") -> None:
        """All calls have their outcomes. After an interruption, this can run twice."""


class Batch(Job):
    """Runs calls until each has its outcome. If it `is_patient`, it also joins a queue that is full."""

    rounds = 0
    is_waiting = False
    # The time that it has spent in queues, without stalls.
    queued_s = 0.0
    has_given_up = False
    abort_cause: str | None = None
    # The calls use only this holder's link.
    pin: placement.Pin | None = None
    _earlier_writes: Sequence[AbandonedWrite] = ()
    _stages: stages.Stages | None = None

    def __init__(
        self, calls: Sequence[Call], options: Options, policies: Sequence[Policy] = (), is_patient: bool = False
    ) -> None:
        # `open` has the calls without an outcome, except those of later stages.
        self.calls = self.open = calls
        self.options = options
        self._policies = policies
        self._is_patient = is_patient

    def start(self, machine: Machine) -> None:
        self.machine = machine
        for policy in self._policies:
            policy.admit(self)
            if not self.open:
                self.is_done = True
                return
        self.started_at = now = machine.host.now()
        timeout_s = self.options.retry_timeout_s
        self.deadline = Deadline(now, timeout_s)
        self.flight = Flight(machine, self.options, self.deadline, self.open)
        self.flight.on_end = self._end_round
        machine.jobs[self] = None
        if 0 < timeout_s < 2 * TICK_S:
            # Only a tick that is due before the deadline shows a stall in time. The links ask for the usual ticks.
            machine.host.tick_by(now + timeout_s / 2)
        if machine.nodes.abandoned:
            self._earlier_writes = placement.earlier_writes(machine, self.open, self.pin)
        if machine.router.fetched is EMPTY:
            machine.host.tick_by(now + TICK_S)
            machine.discovery.request()
        else:
            self._send_round()

    def tick(self, now: float) -> float:
        if self.is_waiting:
            self._end_lap(now)
        else:
            self.flight.credit_congestion()
        if now >= self.deadline.at:
            if now < (later := self._after_stalls(now)):
                return later
            self._abort(_TOO_LATE if self.flight.has_sent else self.machine.cause_of_delay(_TOO_LATE))
        elif self.is_waiting:
            return self._tick_in_queue(now)
        elif self.flight.borrowed:
            self.flight.credit_wait_for_link(now)
        return self.deadline.at

    def is_endless(self) -> bool:
        return self.deadline.block_s == math.inf

    def calls_on(self, link: Link) -> Iterator[tuple[Call, bool]]:
        return self.flight.calls_on(link)

    def search_ended(self, has_changed: bool) -> None:
        failure = self.machine.discovery.failure
        if has_changed and not self.rounds:
            self.deadline.next_lap(self.machine.host.now())
            self._start_round()
        elif failure is not None and not self.rounds:
            for call in self.open:
                handle_failure(call, failure, str(failure), False)
            if isinstance(failure, ConnectionRejected) or not self.options.retry_timeout_s:
                self.give_up()
            else:
                self.machine.shards.note_unreachable(self.open[0], None)
                self._wait()

    def recover(self, failure: Exception) -> None:
        if self.abort_cause is not None:
            self._abort(self.abort_cause)
        elif self.is_waiting or not self.rounds:
            self.is_waiting = self.machine.router.fetched is not EMPTY
            if self.is_waiting:
                self._wait()
        else:
            self.flight.on_end = self._end_round
            self.flight.recover(failure)

    def cancel(self) -> None:
        self._abort(CLOSED)

    def finish(self) -> None:
        for policy in self._policies:
            policy.before_finish(self)
        # Without this circle of references, the calls' values are freed at once.
        self.flight.on_end = None
        super().finish()

    # Waiting.

    def resume(self) -> None:
        self._end_lap(self.machine.host.now())
        self._stop_waiting()
        self.machine.host.tick_by(self.deadline.at)
        self._start_round()

    def _wait(self) -> None:
        self.is_waiting = True
        machine, first = self.machine, self.open[0]
        limit = math.inf if self._is_patient else self.options.max_waiting_calls
        reads = filter(machine.router.replicas_for, self.open if self.options.read_from_replicas else ())
        due_at = self._tick_in_queue(self.deadline.lap_started_at)
        if first.has_alternative and not first.may_have_written and machine.shards.obstacle(first):
            first.decision, first.outcome = _RETURN, ShardSkipped(first.last_cause)
            self.finish()
        elif machine.shards.join(self, self.open, reads, limit):
            machine.park(self, due_at)
        else:
            self.give_up(f"now, because max_waiting_calls ({limit}) wait for its shard")

    def _tick_in_queue(self, now: float) -> float:
        return min([self.deadline.at, *(policy.tick_in_queue(self, now) for policy in self._policies)])

    def _stop_waiting(self) -> None:
        self.machine.unpark(self)
        self.machine.shards.leave(self)
        self.is_waiting = False

    def _end_lap(self, now: float) -> None:
        """A suspect node may only be busy. Then a blocking command would rightly have spent this time there."""
        waited_s = self.deadline.next_lap(now)
        if self.is_waiting:
            self.queued_s += waited_s - self.machine.host.stalls.between_s(now - waited_s, now)
        if any(shard.state is State.SUSPECT for shard in self.machine.shards.awaited.get(self, ())):
            self.deadline.credit_block(min(waited_s, next((call.block_s for call in self.open if call.wait), 0.0)))
        # The first open call that blocks has begun to wait only after the answered calls of its link.
        blocking = next((call for call in self.open if call.block_s), None)
        if blocking is not None:
            answered = (call for call in self.flight.tried if call.link is blocking.link and call.decision is _RETURN)
            blocking.shorten_block(max(0.0, waited_s - sum(call.block_s for call in answered)))

    def _after_stalls(self, now: float) -> float:
        """Stalls earn no credit while a shard is known to have a fault."""
        faults = (each for each in map(self.machine.shards.obstacle, self.open) if each and each.state != State.WELL)
        until = min((shard.since for shard in faults), default=now)
        may_have_written = any(call.may_have_written for call in self.open)
        return self.deadline.after_stalls(self.machine.host.stalls, until, may_have_written)

    # Rounds.

    def _start_round(self) -> None:
        now = self.machine.host.now()
        if now >= self.deadline.at and now >= self._after_stalls(now):
            self._abort(_TOO_LATE)
            return
        self.flight.tried, self.flight.needs_decisions = self.open, False
        for call in self.open:
            call.is_lost = False
        self._send_round()

    def _send_round(self) -> None:
        if len(self.open) > 1 and not self.rounds and self._stages is None:
            self._divide_into_stages()
        if self._earlier_writes and any(write.is_pending for write in self._earlier_writes):
            for call in self.open:
                retry_later(call, "an earlier write to its key has no reply yet")
            self._wait()
            return
        self.rounds += 1
        if not self.flight.send(self.open, self.rounds == 1, self.pin):
            self.rounds -= 1
            self._wait()

    def _end_round(self) -> None:
        flight = self.flight
        for policy in self._policies:
            policy.after_replies(self)
        if flight.borrowed:
            flight.give_back()
        if flight.needs_decisions:
            self._decide(flight.tried)
        if flight.needs_decisions and self.open:
            self._plan_round()
        elif self._stages is not None and (ready := self._stages.advance()):
            self._start_stage(ready)
        else:
            self.finish()

    def _divide_into_stages(self) -> None:
        if len(self.machine.router.fetched.shards) > 1 and stages.are_needed(self.open):
            self._stages = stages.Stages(self.open)
            self.flight.tried = self.open = self._stages.advance()

    def _start_stage(self, calls: Sequence[Call]) -> None:
        self.open = calls
        self.deadline.end_round()
        self.deadline.next_lap(self.machine.host.now())
        # The first round of a stage is no retry.
        self.rounds -= 1
        self._start_round()

    def _decide(self, tried: Sequence[Call]) -> None:
        order.decide(tried, self.options.retry_lost)
        if not all(call.asking_at for call in tried if call.decision is not _RETURN or call.is_lost):
            self.machine.discovery.request()
        for call in tried:
            if call.decision is Decision.RETRY_LATER and not call.may_be_retried:
                order.give_up(call, "could not be done")
        self.open = [call for call in self.open if call.decision is not _RETURN]
        if any(call.decision is _RETURN for call in tried):
            # A pipeline that advances between its breaks will get through.
            for call in self.open:
                call.breaks = min(call.breaks, 2)
        for policy in self._policies if self.open else ():
            policy.before_retry(self)
            self.open = [call for call in self.open if call.decision is not _RETURN]

    def _plan_round(self) -> None:
        self.deadline.end_round()
        must_wait = any(call.decision is Decision.RETRY_LATER for call in self.open)
        if must_wait and not self.options.retry_timeout_s:
            self.give_up()
            return
        self.machine.host.report(Retry(self.open[0].name, len(self.open), self.open[0].last_cause))
        self._end_lap(self.machine.host.now())
        if must_wait:
            self._wait()
        else:
            self._start_round()

    # Ending without replies.

    def _abort(self, cause: str) -> None:
        self.abort_cause = cause
        self.flight.abort(cause)
        for call in self.open:
            if not call.last_cause or (self.is_waiting and cause not in (_TOO_LATE, CLOSED)):
                call.last_cause = cause
        self.give_up()

    def give_up(self, limit: str = "") -> None:
        """End the open calls, of which none may be under way. `limit` completes "could not be done" in their errors."""
        self.has_given_up = True
        if not limit:
            limit = f"before {CLOSED}" if self.machine.is_closed else f"within {self.options.retry_timeout_s:g} s"
        for call in self.open:
            if call.decision is not _RETURN:
                shard = self.machine.shards.obstacle(call) if self.is_waiting else None
                if shard is not None and shard.cause != call.last_cause:
                    call.last_cause = f"{shard.cause}, before: {call.last_cause}"
                order.give_up(call, f"could not be done {limit}")
        if self._stages is not None:
            self._stages.give_up(f"could not be done {limit}")
        self._stop_waiting()
        self.finish()
