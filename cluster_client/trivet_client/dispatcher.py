"""Hands the calls of a client, its pipelines and its iterators to the shell, and waits for their outcomes."""

import random
from collections.abc import Awaitable, Sequence
from functools import partial
from typing import Any, Self, TypeVar

from trivet_client.clock import monotonic
from trivet_client.core.batch import Batch, Policy
from trivet_client.core.caching import Caching
from trivet_client.core.calls import Call, CallMaker, TransactionCall
from trivet_client.core.fail_fast import FailFast
from trivet_client.core.machine import Machine, Refresh
from trivet_client.core.sources import Source
from trivet_client.core.watch import Watch, Watched
from trivet_client.errors import ClientError, ClusterUnavailable, ConnectionLost, ServerError
from trivet_client.events import CallEnded, report
from trivet_client.options import Options
from trivet_client.runtime import Runtime
from trivet_client.topology import EMPTY, Topology

T = TypeVar("T")


class Dispatcher:
    """The options of calls, and the connections that they use."""

    # The value of `CallEnded.recipe`.
    recipe: str | None = None
    # The calls wait for their shard in spite of `fail_fast` and `max_waiting_calls`.
    is_patient = False
    # The transaction whose link the calls use.
    watch: Watch | None = None
    _policies: tuple[Policy, ...] = ()

    def __init__(self, source: Source, options: Options, rng: random.Random) -> None:
        self.options = options
        self.rng = rng
        self.clustered = source.clustered
        self.knows_replicas = source.knows_replicas
        self.calls = CallMaker(source.clustered)
        self.runtime = Runtime(partial(Machine, source=source, options=options, rng=rng))
        # The link that has answered the latest step of a scan, and the mark of its process (scan_marks.py).
        self.latest_mark: tuple[object, int] = None, 1
        # A view without the near cache must still invalidate what it writes.
        self._has_cache = options.near_cache is not None

    def with_options(self, options: Options) -> Self:
        """Return a dispatcher with the same connections."""
        other = shallow_copy(self)
        other.options = options
        return other

    def with_policy(self, policy: Policy) -> Self:
        """Return a dispatcher with the same connections, whose batches ask `policy` before all others."""
        other = shallow_copy(self)
        other._policies = policy, *self._policies
        return other

    def run(self, calls: Sequence[Call]) -> Awaitable[None]:
        """Give each call its outcome."""
        policies: tuple[Policy, ...] = (Caching(),) if self._has_cache else ()
        if self.watch is not None:
            policies = Watched(self.watch, calls), *policies
        elif self.options.fail_fast and not self.is_patient:
            policies = FailFast(), *policies
        batch = Batch(calls, self.options, self._policies + policies, self.is_patient)
        return self.runtime.shell().run(batch) if self.options.on_event is None else self._run_and_report(batch)

    async def reply(self, call: Call) -> Any:
        """Run one call. Return its reply, or raise its error."""
        await self.run([call])
        return call.reply()

    async def topology(self) -> Topology:
        """Return the known topology. Fetch it if there is none."""
        router = self.runtime.shell().machine.router
        return await self.refresh() if router.fetched is EMPTY else router.topology

    async def refresh(self) -> Topology:
        """Fetch the topology. Raises ClusterUnavailable or ConnectionRejected."""
        job = Refresh(self.options.retry_timeout_s)
        await self.runtime.shell().run(job)
        if job.failure is not None:
            raise job.failure
        return job.machine.router.topology

    async def learn(self, name: bytes) -> None:
        """Ask a server for the keys and flags of a command, unless they are known."""
        if self.calls.table.describes(name):
            return
        call = self.calls.call(("COMMAND", "INFO", name))
        await self.runtime.shell().run(Batch([call], self.options))
        if isinstance(call.outcome, ConnectionLost):
            raise ClusterUnavailable(f"the keys of the command are unknown; last: {call.last_cause}")
        is_refused = isinstance(call.outcome, ServerError) and call.outcome.code in ("ERR", "NOPERM")
        self.calls.table.learn(name, () if is_refused else call.reply())

    async def _run_and_report(self, batch: Batch) -> None:
        started_at = monotonic()
        calls = batch.calls
        error: BaseException | None = None
        try:
            await self.runtime.shell().run(batch)
            error = next((call.outcome for call in calls if isinstance(call.outcome, ClientError)), None)
        except BaseException as interruption:
            error = interruption
            raise
        finally:
            addresses = {call.sent_to for call in calls}
            commands = calls[0].calls if isinstance(calls[0], TransactionCall) else calls
            names = {call.name for call in commands}
            event = CallEnded(
                command=calls[0].name if len(calls) == 1 else "PIPELINE",
                size=len(commands),
                address=addresses.pop() if len(addresses) == 1 else None,
                duration_s=monotonic() - started_at,
                retries=max(0, batch.rounds - 1),
                error=error,
                database=self.options.database,
                common_command=names.pop() if len(names) == 1 else None,
                recipe=self.recipe,
            )
            report(event, self.options.on_event)


def shallow_copy(original: T) -> T:
    """A quicker copy.copy(). A recipe makes several views of its client, perhaps for each request."""
    other = object.__new__(type(original))
    other.__dict__ = original.__dict__.copy()
    return other
