"""Runs one scenario on a target, while workers use it, and records everything."""

import random
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial

import attrs
import trio

from trivet_client import ClientError, OptionArguments
from trivet_deploy.admin.watch.sentinel_events import subscribe_to_events
from trivet_deploy.drills.application.runner import Application, ApplicationRunner
from trivet_deploy.drills.application.watcher import LOST_REPLIES_MAX, OWN_NAME
from trivet_deploy.drills.faults import DURATION_S, RECOVERY_TIMEOUT_S, WORKER_OPTIONS, Faults, worker_client
from trivet_deploy.drills.final_state import read_final_state, remove_keys
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import NOTE, Recording
from trivet_deploy.drills.replicated_store import ReplicatedStore
from trivet_deploy.drills.rivals import watch_rivals
from trivet_deploy.drills.roles import RoleObserver
from trivet_deploy.drills.scenarios import Scenario
from trivet_deploy.drills.targets.target import GroupTarget, Target
from trivet_deploy.drills.workers.load import run_timers, run_workers
from trivet_deploy.drills.workers.store import ClientStore
from trivet_deploy.errors import LocalServerError
from trivet_wire.slots import key_slot

_STEADY_S = 1.0
_SCENARIO_TIMEOUT_S = 210.0
_READ_TIMEOUT_S = 20.0
_NAMED: OptionArguments = {"client_name": OWN_NAME}
# The application can keep the servers so busy that a login takes longer than a client allows by default.
_FINAL_OPTIONS: OptionArguments = _NAMED | {"retry_lost": "safe", "connect_timeout_s": 5.0}

# Shows the drill until it is cancelled.
Show = Callable[[Recorder], Awaitable[None]]


@attrs.frozen
class DrillOptions:
    """What all drills of one command share.

    use_wait   a write succeeds only when a replica has it
    key        the drill breaks the shard of this key; with None, one that the application uses, or any
    use_sync   the servers replicate synchronously
    duration_s how long `random` causes faults
    outage_s   how long the faults last that end by themselves; None for the usual time of each
    is_standard the user has named no scenario, so the application is judged by a budget
    is_patient the workers use the client's default options, so with `use_sync` they wait for each true reply
    """

    use_wait: bool = False
    key: bytes | None = None
    application: Application = attrs.Factory(Application)
    use_sync: bool = False
    duration_s: float = DURATION_S
    is_patient: bool = False
    outage_s: float | None = None
    is_standard: bool = False


async def run_drill(
    scenario: Scenario, target: Target, recording: Recording, show: Show, options: DrillOptions
) -> None:
    """Run a scenario on a target that has started, and bring all its processes back. Fill in the recording."""
    recording.uses_wait, recording.uses_sync = options.use_wait, options.use_sync
    recording.key_prefix, recording.has_budget = target.key_prefix, options.is_standard
    recording.ports = {process.name: process.address.port for process in target.processes}
    client_options, stop = _NAMED if options.is_patient else WORKER_OPTIONS | _NAMED, trio.Event()
    make_store = ReplicatedStore if options.use_wait else ClientStore
    recorder = Recorder(recording)
    rng = random.Random(recording.seed)
    # The standard drill judges only the application, and leaves the processors to it.
    is_frugal = options.is_standard and not (options.use_wait or options.use_sync)
    roles = RoleObserver(target, recorder, is_frugal)
    application = ApplicationRunner(options.application, target, recorder, scenario.breaks_connections)
    faults = Faults(target, recorder, roles, rng, make_store, application=application)
    faults.duration_s, faults.outage_s = options.duration_s, options.outage_s
    shard = None if options.key is None else target.shard_of(int(key_slot(options.key)))
    async with _shown(show, recorder), application.started(), trio.open_nursery() as observers:
        recorder.restart_clock()
        recorder.begin("watching the usual work")
        _observe_servers(observers, target, roles, recorder)
        async with application.probing():
            async with worker_client(target.client, client_options) as client, trio.open_nursery() as load:
                load.start_soon(
                    partial(run_timers if is_frugal else run_workers, stop=stop), make_store(client), rng, recorder
                )
                await faults.aim(shard if scenario.shard is None else scenario.shard)
                if application.watcher is None:
                    await trio.sleep(_STEADY_S)
                else:
                    load.start_soon(application.watcher.run, stop)
                recorder.begin("the outage", options.duration_s if scenario.has_duration else options.outage_s or 0)
                with trio.move_on_after(_time_limit_s(scenario, target, options)):
                    await scenario.run(faults)
                if is_served := await faults.served():
                    await application.recovered()
                await trio.sleep(_STEADY_S)
                stop.set()
                load.cancel_scope.relative_deadline = RECOVERY_TIMEOUT_S if options.is_patient else 0
            recording.ended_s = recorder.now_s()
            recorder.begin("bringing all servers back")
            await _read_state(faults, recorder)
            await application.settle(has_waited=is_served)
        if options.application.check:
            await _remove_own_keys(target)
        await application.finish()
        observers.cancel_scope.cancel()
    application.hide_secrets()


@asynccontextmanager
async def _shown(show: Show, recorder: Recorder) -> AsyncIterator[None]:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(show, recorder)
        yield
        nursery.cancel_scope.cancel()


def _observe_servers(nursery: trio.Nursery, target: Target, roles: RoleObserver, recorder: Recorder) -> None:
    nursery.start_soon(roles.run)
    for shard in range(len(target.shards)):
        nursery.start_soon(watch_rivals, target, shard, roles, recorder)
    for each in target.processes:
        if each.is_sentinel:
            nursery.start_soon(
                subscribe_to_events, each.name, each.address, recorder.add_event, target.options_of(each)
            )


def _time_limit_s(scenario: Scenario, target: Target, options: DrillOptions) -> float:
    """Return after how long a scenario must be stuck. Its waits for the application have limits of their own."""
    waits = LOST_REPLIES_MAX if scenario.breaks_connections else 1
    waits_s = waits * (options.application.timeout_s + options.application.recovery_limit_s)
    own_s = options.duration_s if scenario.has_duration else 0
    return _SCENARIO_TIMEOUT_S + 5 * target.failover_timeout_s + own_s + waits_s


async def _read_state(faults: Faults, recorder: Recorder) -> None:
    """Read the state before and after all processes are back. The returned ones can change the data."""
    recording = recorder.recording
    await _read(faults.target, recording)
    unserved = recording.unserved_slots
    try:
        await faults.restore()
    except LocalServerError as error:
        recorder.add_event("drill", NOTE, f"not all processes came back: {error}")
    await _read(faults.target, recording)
    recording.unserved_slots = sorted({*unserved, *recording.unserved_slots})


async def _read(target: Target, recording: Recording) -> None:
    # 16,384 writes take seconds. They would keep the user's own node down, and delay an application's requests.
    tries_each_slot = target.is_cluster and isinstance(target, GroupTarget) and recording.application is None
    # A new client knows no connection that a fault has broken.
    async with worker_client(target.client, _FINAL_OPTIONS) as client:
        await read_final_state(client, recording, _READ_TIMEOUT_S, tries_each_slot)


async def _remove_own_keys(target: Target) -> None:
    try:
        async with worker_client(target.client, _FINAL_OPTIONS) as client:
            await remove_keys(client, target.key_prefix)
    except ClientError as error:
        raise LocalServerError(f"cannot remove the drill's keys before the check: {error}") from error
