"""Failing fast: after one call has waited in vain for a shard, the next ones fail at once until a probe gets through.

Only the first call in a shard's queue has its whole time. The others have `fail_fast_after_s`, or they would occupy all
threads of a web server meanwhile. The probe is that of `shards`.
"""

import math
from collections.abc import Sequence
from typing import Final

from trivet_client.core import order
from trivet_client.core.batch import Batch, Policy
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


class FailFast(Policy):
    _admitted: Sequence[Call] = ()

    def admit(self, batch: Batch) -> None:
        if batch.machine.shards.troubled:
            batch.open = [call for call in batch.open if not _is_refused(batch, call)]
        self._admitted = batch.open

    def tick_in_queue(self, batch: Batch, now: float) -> float:
        limit_s = batch.options.fail_fast_after_s
        if batch.queued_s >= limit_s and _waits_behind_another(batch):
            batch.give_up(f"within {limit_s:g} s, while another call waits for its shard")
        return now + max(TICK_S, limit_s - batch.queued_s)

    def before_finish(self, batch: Batch) -> None:
        # A call that was cancelled says nothing about its shard.
        for call in self._admitted if batch.abort_cause != CLOSED else ():
            if isinstance(call.outcome, (ClusterUnavailable, ConnectionLost)) and _has_waited_in_vain(batch, call):
                _start_probe(batch.machine, call)


def _is_refused(batch: Batch, call: Call) -> bool:
    machine, now = batch.machine, batch.machine.host.now()
    shard = machine.shards.troubled.get(machine.shards.primary_of(call))
    has_replica = batch.options.read_from_replicas and machine.router.replicas_for(call)
    if shard is not None and now < shard.fails_fast_until and call.node is None and not has_replica:
        shard.fails_fast_until, call.last_cause = now + _UNWANTED_S, shard.cause
        order.give_up(call, "was not sent, because its shard is unavailable")
    return call.decision is Decision.RETURN


def _waits_behind_another(batch: Batch) -> bool:
    shards = batch.machine.shards.awaited.get(batch, ())
    return bool(shards) and all(
        shard.state is not State.WELL and next(each for each in shard.queue if isinstance(each, Batch)) is not batch
        for shard in shards
    )


def _has_waited_in_vain(batch: Batch, call: Call) -> bool:
    """A call that has found no free connection says nothing about its shard."""
    link = call.link
    if call.node is not None or (link is not None and not link.was_opened and link.failure is None):
        return False
    return batch.has_given_up or (link is not None and isinstance(link.failure, TimeoutError))


def _start_probe(machine: Machine, failed: Call) -> None:
    shard, now = machine.shards.state_of(machine.shards.primary_of(failed)), machine.host.now()
    if now >= shard.fails_fast_until:
        shard.sample, shard.cause = failed, shard.cause or failed.last_cause
        shard.fails_fast_until = now + _UNWANTED_S
        machine.host.run_in_background(Probing(shard))
