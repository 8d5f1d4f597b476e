"""Runs the usual workers on every shard.

The rate is moderate, because a drill measures the failover. With a higher load, the servers would compete for the
cores. Each shard has its own workers, so that those of healthy shards continue during a failover.
"""

import random
from collections.abc import Iterator, Sequence
from itertools import islice

import trio

from trivet_deploy.drills.keys import keys_between
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.workers.appends import ListAppender
from trivet_deploy.drills.workers.counters import CounterUser
from trivet_deploy.drills.workers.locks import LockUser
from trivet_deploy.drills.workers.registers import RegisterUser
from trivet_deploy.drills.workers.store import Store
from trivet_deploy.drills.workers.unique import UniqueWriter
from trivet_deploy.drills.workers.worker import Worker

_REGISTERS = 2
_REGISTER_USERS = 3
# The number of workers of each other kind.
_USERS = 2
# Beside the user's application, the workers only time the outage, unless a lost write fails the drill. Longer pauses
# leave the cores to the application. A shard still gets about ten writes in the time of the shortest outage.
_SLOWDOWN_BESIDE_APPLICATION = 5
# Well below the shortest outage that a drill counts.
_TIMER_INTERVAL_S = 0.08


async def run_workers(
    store: Store,
    rng: random.Random,
    recorder: Recorder,
    group: str = "client",
    shards: Sequence[int] | None = None,
    *,
    stop: trio.Event | None = None,
) -> None:
    """Run 11 workers on each shard until cancelled. `shards` are indexes of `Recording.shards`, or None for all.

    Several groups of workers can run at once, such as one on each side of a partition. They share all keys but those of
    unique writes. `group` begins the names of the workers. After `stop`, each ends when its operation has ended.
    """
    recording = recorder.recording
    runs_application = recording.application is not None and recording.application.run is not None
    async with trio.open_nursery() as nursery:
        for shard in range(len(recording.shards)) if shards is None else shards:
            for worker in _workers_of_shard(shard, store, rng, recorder, group):
                if runs_application and not (recording.uses_wait or recording.uses_sync):
                    worker.interval_s *= _SLOWDOWN_BESIDE_APPLICATION
                nursery.start_soon(worker.run, stop)


async def run_timers(store: Store, rng: random.Random, recorder: Recorder, *, stop: trio.Event) -> None:
    """Run only one slow writer on each shard. That is enough to time its outages."""
    async with trio.open_nursery() as nursery:
        for shard, slots in enumerate(recorder.recording.shards):
            writer = UniqueWriter(f"client-unique-{shard}", store, random.Random(rng.random()), recorder, slots)
            writer.interval_s, writer.read_share = _TIMER_INTERVAL_S, 0
            nursery.start_soon(writer.run, stop)


def _workers_of_shard(shard: int, store: Store, rng: random.Random, recorder: Recorder, group: str) -> Iterator[Worker]:
    shards, prefix = recorder.recording.shards, recorder.recording.key_prefix
    slots, other_slots = shards[shard], shards[(shard + 1) % len(shards)]

    def new_rng() -> random.Random:
        return random.Random(rng.random())

    registers = list(islice(keys_between(f"{prefix}register:{shard}", slots), _REGISTERS))
    for number in range(_REGISTER_USERS):
        yield RegisterUser(f"{group}-register-{shard}-{number}", store, new_rng(), recorder, registers)
    counter = next(keys_between(f"{prefix}counter:{shard}", slots))
    appended = next(keys_between(f"{prefix}list:{shard}", slots))
    lock = next(keys_between(f"{prefix}lock:{shard}", slots))
    resource = next(keys_between(f"{prefix}resource:{shard}", other_slots))
    for number in range(_USERS):
        yield UniqueWriter(f"{group}-unique-{shard}-{number}", store, new_rng(), recorder, slots)
        yield CounterUser(f"{group}-counter-{shard}-{number}", store, new_rng(), recorder, counter)
        yield ListAppender(f"{group}-append-{shard}-{number}", store, new_rng(), recorder, appended)
        yield LockUser(f"{group}-lock-{shard}-{number}", store, new_rng(), recorder, lock=lock, resource=resource)
