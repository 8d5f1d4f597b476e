"""Failing fast: after one call has waited in vain for a shard, the next ones fail at once until a probe gets through.

Only the first call in a shard's queue has its whole time. The others have `fail_fast_after_s`, or they would occupy all
threads of a web server meanwhile. The probe is that of `shards`.
"""

import math
from collections.abc import Sequence
from typing import Final

from trivet_client.core import order
from trivet_client.core.batch import Batch
from trivet_client.core.cached_batch import CachedBatch
from trivet_client.core.calls import Call, Decision
from trivet_client.core.link import TICK_S
from trivet_client.core.machine import CLOSED, Job, Machine
from trivet_client.core.shards import ShardState, State
from trivet_client.errors import ClusterUnavailable, ConnectionLost

_UNWANTED_S: Final = 60.0


class Probing(Job):
    """Lasts while calls to a shard fail fast. Without a job, the blocking shell would not serve the probe."""

    def __init__(self, shard: ShardState) -> None:
        self._shard = shard

    def start(self, machine: Machine) -> None:
        super().start(machine)
        machine.host.tick_by(machine.host.now())

    def tick(self, now: float) -> float:
        if now < self._shard.fails_fast_until and self._shard in self.machine.shards.troubled.values():
            return self._shard.fails_fast_until
        self.finish()
        return math.inf


class FailFastBatch(CachedBatch):
    """The batch of the option `fail_fast`."""

    _has_given_up = False
    _queued_s = 0.0

    def start(self, machine: Machine) -> None:
        self.machine = machine
        if machine.shards.troubled:
            self._open = self._tried = [call for call in self.calls if not self._is_refused(call)]
            if not self._open:
                self.is_done = True
                return
        self._attempted: Sequence[Call] = self._open
        super().start(machine)

    def tick(self, now: float) -> float:
        due_at = super().tick(now)
        if not self._is_waiting or self._options.fail_fast_after_s == math.inf:
            return due_at
        if self._queued_s >= self._options.fail_fast_after_s and self._waits_behind_another():
            self._give_up(f"within {self._options.fail_fast_after_s:g} s, while another call waits for its shard")
        return min(due_at, now + self._patience_s())

    def finish(self) -> None:
        # A call that was cancelled says nothing about its shard.
        if self._abort_cause != CLOSED:
            for call in self._attempted:
                if isinstance(call.outcome, (ClusterUnavailable, ConnectionLost)) and self._has_waited_in_vain(call):
                    self._start_probe(call)
        super().finish()

    def _patience_s(self) -> float:
        return max(TICK_S, self._options.fail_fast_after_s - self._queued_s)

    def _next_tick_at(self) -> float:
        return min(self._deadline, self._round_started_at + self._patience_s())

    def _count_wait(self, now: float) -> None:
        if self._is_waiting:
            since = self._round_started_at
            self._queued_s += now - since - self.machine.host.stalls.between_s(since, now)
        super()._count_wait(now)

    def _waits_behind_another(self) -> bool:
        return all(
            shard.state is not State.WELL and next(each for each in shard.queue if isinstance(each, Batch)) is not self
            for shard in self.machine.shards.awaited[self]
        )

    def _give_up(self, limit: str = "") -> None:
        self._has_given_up = True
        super()._give_up(limit)

    def _has_waited_in_vain(self, call: Call) -> bool:
        has_timed_out = call.link is not None and isinstance(call.link.failure, TimeoutError)
        return call.node is None and (self._has_given_up or has_timed_out)

    def _start_probe(self, failed: Call) -> None:
        shards, now = self.machine.shards, self.machine.host.now()
        shard = shards.state_of(shards.primary_of(failed))
        if now >= shard.fails_fast_until:
            shard.sample, shard.cause = failed, shard.cause or failed.last_cause
            shard.fails_fast_until = now + _UNWANTED_S
            self.machine.host.run_in_background(Probing(shard))

    def _is_refused(self, call: Call) -> bool:
        shards, now = self.machine.shards, self.machine.host.now()
        shard = shards.troubled.get(shards.primary_of(call))
        has_replica = self._options.read_from_replicas and self.machine.router.replicas_for(call)
        if shard is not None and now < shard.fails_fast_until and call.node is None and not has_replica:
            shard.fails_fast_until, call.last_cause = now + _UNWANTED_S, shard.cause
            order.give_up(call, "was not sent, because its shard is unavailable")
        return call.decision is Decision.RETURN
