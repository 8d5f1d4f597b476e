"""The job of a client's health(), and its result. It asks each shard, because an idle client notices no failure."""

import itertools
from functools import lru_cache
from typing import Literal

from attrs import evolve, frozen

from trivet_client.core.batch import Batch, Policy
from trivet_client.core.calls import Call, CallMaker
from trivet_client.core.machine import Job, Machine
from trivet_client.core.shards import State
from trivet_client.errors import ServerError
from trivet_client.options import Options
from trivet_client.slots import key_slot
from trivet_client.topology import EMPTY, NOWHERE, Shard, Topology
from trivet_wire.addresses import Address


@frozen
class ShardHealth:
    """The state of one shard. A single server, or a primary that sentinels watch, counts as one shard."""

    # None stands for the slots whose primary the client does not know.
    primary: Address | None
    # A suspect primary owes a reply, and may only be busy.
    state: Literal["well", "suspect", "down"]
    # The calls that wait unsent for this shard. A pipeline counts as one.
    waiting_calls: int
    # Why the shard is not well.
    cause: str | None


@frozen
class Health:
    """The result of a client's health(). As a truth value, it is `is_ready`."""

    # Whether all shards are well.
    is_ready: bool
    shards: tuple[ShardHealth, ...]

    def __bool__(self) -> bool:
        return self.is_ready


class HealthCheck(Job, Policy):
    """Checks the shards of the known topology at the same time. `health` is its result.

    Each shard has a batch of its own. In one batch, a silent shard would keep the others from their second round.
    """

    health = Health(False, ())

    def __init__(self, maker: CallMaker, options: Options, timeout_s: float) -> None:
        self._maker = maker
        self._options = evolve(options, retry_timeout_s=timeout_s, retry_lost="safe")

    def start(self, machine: Machine) -> None:
        self.machine = machine
        shards = machine.router.fetched.shards
        self._checks = [Batch(self._calls(shard), self._options, [self]) for shard in shards]
        super().start(machine)
        for check in self._checks:
            check.start(machine)
        self.before_finish(None)

    def recover(self, failure: Exception) -> None:
        self.before_finish(None)

    def _calls(self, shard: Shard) -> list[Call]:
        """PING succeeds in a cluster that is down. EXISTS does not, but an ACL can refuse its key first."""
        key = _key_on(shard, self.machine.router.fetched)
        commands = [("EXISTS", key), ("PING",), *[("CLUSTER", "INFO")] * self.machine.clustered]
        calls = [self._maker.call(words) for words in commands]
        for call in calls:
            call.slot, call.primary_only, call.is_broadcast = key_slot(key), True, True
        return calls

    def before_finish(self, batch: Batch | None) -> None:
        """Conclude if no other batch still runs."""
        if self.is_done or not all(check.is_done or check is batch for check in self._checks):
            return
        machine = self.machine
        faults = {
            machine.shards.primary_of(check.calls[0]): next(filter(None, map(_fault_in, check.calls)), None)
            for check in self._checks
        }
        if machine.router.fetched is EMPTY:
            faults[NOWHERE] = str(machine.discovery.failure or "no server has answered in time")
        elif any(owner is None for _, owner in machine.router.fetched.ranges):
            faults[NOWHERE] = "some slots have no primary"
        shards = tuple(itertools.starmap(self._health_of, faults.items()))
        self.health = Health(all(shard.state == "well" for shard in shards), shards)
        self.finish()

    def _health_of(self, primary: Address, fault: str | None) -> ShardHealth:
        """Calls that wait for the shard can have found more than the check, such as that the primary refuses writes."""
        known = None if primary == NOWHERE else primary
        shard = self.machine.shards.troubled.get(primary)
        waiting_calls = 0 if shard is None else len(shard.queue)
        if shard is None or shard.state is State.WELL or not (fault or shard.is_awaited(self.machine.host.now())):
            return ShardHealth(known, "well" if fault is None else "down", waiting_calls, fault)
        return ShardHealth(known, "suspect" if shard.state is State.SUSPECT else "down", waiting_calls, shard.cause)


@lru_cache
def _key_on(shard: Shard, topology: Topology) -> str:
    keys = (f"trivet-health:{number}" for number in itertools.count())
    return next(key for key in keys if topology.owners[key_slot(key)] == shard)


def _fault_in(call: Call) -> str | None:
    outcome = call.outcome
    if isinstance(outcome, bytes):
        return "the cluster is down" if b"cluster_state:fail" in outcome else None
    is_logged_in = call.link is not None and call.link.was_ready
    is_forbidden = is_logged_in and isinstance(outcome, ServerError) and outcome.code in ("NOPERM", "ERR")
    return str(outcome) if isinstance(outcome, Exception) and not is_forbidden else None
