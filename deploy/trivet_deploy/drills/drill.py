"""Runs one scenario on a target, while workers use it, and records everything."""

import random
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import takewhile

import attrs
import trio

from trivet_client import Options
from trivet_deploy.admin.watch.sentinel_events import subscribe_to_events
from trivet_deploy.drills.application.runner import Application, ApplicationRunner
from trivet_deploy.drills.faults import DURATION_S, WORKER_OPTIONS, Faults, worker_client
from trivet_deploy.drills.final_state import read_final_state
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import NOTE, Recording, shard_of
from trivet_deploy.drills.replicated_store import ReplicatedStore
from trivet_deploy.drills.rivals import watch_rivals
from trivet_deploy.drills.roles import RoleObserver
from trivet_deploy.drills.scenarios import Scenario
from trivet_deploy.drills.targets.target import Target
from trivet_deploy.drills.workers.load import run_workers
from trivet_deploy.drills.workers.store import ClientStore
from trivet_deploy.errors import LocalServerError
from trivet_deploy.histories.operations import Kind
from trivet_wire.slots import key_slot

_STEADY_S = 1.0
_SCENARIO_TIMEOUT_S = 90.0
_RECOVERY_TIMEOUT_S = 30.0
_READ_TIMEOUT_S = 20.0
_POLL_INTERVAL_S = 0.05

# Shows the drill until it is cancelled.
Show = Callable[[Recorder], Awaitable[None]]


@attrs.frozen
class DrillOptions:
    """What all drills of one command share.

    use_wait   a write succeeds only when a replica has it
    key        the drill breaks the shard of this key; with None, the seed chooses one
    use_sync   the servers replicate synchronously
    duration_s how long `random` causes faults
    is_patient the workers use the client's default options, so with `use_sync` they wait for each true reply
    """

    use_wait: bool = False
    key: bytes | None = None
    application: Application = attrs.Factory(Application)
    use_sync: bool = False
    duration_s: float = DURATION_S
    is_patient: bool = False


async def run_drill(
    scenario: Scenario, target: Target, recording: Recording, show: Show, options: DrillOptions
) -> None:
    """Run a scenario on a target that has started, and bring all its processes back. Fill in the recording."""
    use_wait = recording.uses_wait = options.use_wait
    recording.uses_sync = options.use_sync
    client_options, stop = {} if options.is_patient else WORKER_OPTIONS, trio.Event()
    make_store = ReplicatedStore if use_wait else ClientStore
    recording.ports = {process.name: process.address.port for process in target.processes}
    recorder = Recorder(recording)
    rng = random.Random(recording.seed)
    roles = RoleObserver(target, recorder)
    faults = Faults(target, recorder, roles, rng, make_store)
    faults.duration_s = options.duration_s
    if options.key is not None:
        faults.shard = shard_of(int(key_slot(options.key)), target.shards)
    application = ApplicationRunner(options.application, target, recorder)
    async with application.started(), trio.open_nursery() as observers:
        recorder.restart_clock()
        observers.start_soon(roles.run)
        for shard in range(len(target.shards)):
            observers.start_soon(watch_rivals, target, shard, roles, recorder)
        observers.start_soon(show, recorder)
        for sentinel in faults.sentinels:
            observers.start_soon(subscribe_to_events, sentinel.name, sentinel.address, recorder.add_event, Options())
        async with application.probing():
            async with worker_client(target.client, client_options) as client, trio.open_nursery() as load:
                load.start_soon(partial(run_workers, stop=stop), make_store(client), rng, recorder)
                await trio.sleep(_STEADY_S)
                with trio.move_on_after(_SCENARIO_TIMEOUT_S + (options.duration_s if scenario.has_duration else 0)):
                    await scenario.run(faults)
                # With WAIT, writes succeed only after the end of the load, when the replicas are back.
                await _wait_until_served(recorder, Kind.REGISTER_READ if use_wait else Kind.WRITE)
                await trio.sleep(_STEADY_S)
                stop.set()
                load.cancel_scope.relative_deadline = _RECOVERY_TIMEOUT_S if options.is_patient else 0
            recording.ended_s = recorder.now_s()
            await _read_state(target, recorder)
            if options.application.probe:
                # A node that has returned can disturb the application a little later.
                await trio.sleep(_STEADY_S)
        await application.finish()
        observers.cancel_scope.cancel()


async def _wait_until_served(recorder: Recorder, kind: Kind) -> None:
    """Wait until an operation of this kind has succeeded on each shard, or for 30 seconds."""
    since_s = recorder.now_s()
    recording = recorder.recording
    with trio.move_on_after(_RECOVERY_TIMEOUT_S):
        while True:
            latest = takewhile(lambda operation: operation.started_s > since_s, reversed(recording.operations))
            slots = {operation.slot for operation in latest if operation.kind is kind and operation.succeeded}
            if len({shard_of(slot, recording.shards) for slot in slots}) == len(recording.shards):
                return
            await trio.sleep(_POLL_INTERVAL_S)


async def _read_state(target: Target, recorder: Recorder) -> None:
    """Read the state before and after all processes are back. The returned ones can change the data."""
    recording = recorder.recording
    await _read(target, recording)
    unserved = recording.unserved_slots
    try:
        await trio.to_thread.run_sync(target.restore)
    except LocalServerError as error:
        recorder.add_event("drill", NOTE, f"not all processes came back: {error}")
    await _read(target, recording)
    recording.unserved_slots = sorted({*unserved, *recording.unserved_slots})


async def _read(target: Target, recording: Recording) -> None:
    # A new client knows no connection that a fault has broken.
    async with target.client({}) as client:
        await read_final_state(client, recording, _READ_TIMEOUT_S)
