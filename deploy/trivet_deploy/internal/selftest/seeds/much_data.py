"""The steps whose time grows with the data: a load, a snapshot, a transfer and an fsync.

A full synchronization consists of all four, and a slot move of the last two. A seed has only a few keys, so each fault
here draws the time of its step instead. That time can exceed every timeout of nodes and sentinels, and steps add up: a
node writes one snapshot for replicas at a time, and a disk does one fsync at a time. The faults of a run go on until
the last slow step has ended, and clients keep their connections for as long.

Each function returns whether it was possible.
"""

import contextlib
import itertools
import math
from collections.abc import Callable
from functools import partial
from typing import Final

from trivet_deploy.internal.selftest.load.driver import Load, key_in
from trivet_deploy.internal.selftest.seeds.healthy_roles import HEALTHY_FSYNC_MS
from trivet_deploy.internal.selftest.seeds.strike import Strike
from trivet_deploy.servers.simulated_host.machine import JOB_S
from trivet_wire.connection import encode_request
from trivet_wire.units import MS_PER_S, US_PER_MS

# Each span has its weight. Most timeouts lie below 16 s. Beyond are `busy-failover-timeout`, the `repl-timeout` of
# production and the sentinels' `failover-timeout`. A run lasts as long as its steps, so those spans are rare.
STEPS_MS: Final = {
    (300, 1600): 50,
    (1600, 5000): 60,
    (5000, 9000): 60,
    (9000, 16_000): 25,
    (16_000, 70_000): 4,
    (180_000, 190_000): 1,
}
# An fsync of a fast SSD, of a network volume, and of a spinning disk.
_ORDINARY_FSYNCS_MS: Final = (1, 2, 5, 10, 20)
_BUSY_FSYNCS_MS: Final = (5, 50, 120, 300, 500, 800, HEALTHY_FSYNC_MS)
_BUSY_MS: Final = (3000, 6000)
# On a quick disk, the writers of a slot send about 4 MB/s.
_WRITERS: Final = 8
_PIPELINED_WRITES: Final = 8
_PIPELINED_BYTES: Final = 16 * 1024
_WRITER_PAUSE_MS: Final = 250
# A slot move sends each such value in a request of its own. Together they exceed the usual replication backlog.
_VALUE_BYTES: Final = 256 * 1024
_VALUES: Final = 5


def large_values(strike: Strike) -> bool:
    """Each slot of the load gets over a megabyte. A node that misses these writes needs a full synchronization."""
    load = strike.scene.load
    for slot in load.slots:
        values = [strike.random.randbytes(_VALUE_BYTES) for _ in range(_VALUES)]
        for node in load.primaries(slot):
            for number, value in enumerate(values):
                load.machine.begin(load.machine.call(node, "SET", key_in(slot, f"large:{number}"), value))
    strike.system.world.note("clients write large values", level="fault")
    return True


def slow_loads(strike: Strike) -> bool:
    """This concerns the files at a start, and the snapshot of a primary."""

    def impose(load_ms: int) -> None:
        for node in strike.system.nodes:
            node.load_ms = load_ms

    return _slow_down(strike, "a load", impose)


def slow_snapshots(strike: Strike) -> bool:
    """This concerns the snapshots for replicas, for the disk, and for a rewrite of the append-only file."""

    def impose(job_ms: int) -> None:
        for node in strike.system.nodes:
            node.job_s = (0.8 * job_ms / MS_PER_S, job_ms / MS_PER_S) if job_ms else JOB_S

    return _slow_down(strike, "a snapshot", impose)


def slow_transfers(strike: Strike) -> bool:
    """Large values arrive bit by bit: in a snapshot, in the replication stream, and in both kinds of slot moves."""

    def impose(transfer_ms: int) -> None:
        strike.system.world.network.byte_us = transfer_ms * US_PER_MS / (_VALUES * _VALUE_BYTES)

    return _slow_down(strike, "the transfer of a slot's large values", impose)


def ordinary_disks(strike: Strike) -> bool:
    """Each fsync of each server takes some milliseconds, so that other faults strike in the middle of one."""
    for server in strike.system.servers:
        server.storage.sync_ms = strike.random.choice(_ORDINARY_FSYNCS_MS)
        strike.system.world.note(f"{server} needs {server.storage.sync_ms} ms for each fsync", level="fault")
    return True


def busy_disks(strike: Strike) -> bool:
    """All disks are slow, but healthy, while clients write as much as they can. That must change no role."""
    scene, system = strike.scene, strike.system
    sync_ms = strike.random.choice(_BUSY_FSYNCS_MS)
    duration_ms = strike.random.randint(*_BUSY_MS) * system.shape.time_scale
    end_ms = system.world.now_ms + duration_ms
    scene.end_ms = max(scene.end_ms, end_ms)
    scene.load.patience_ms = max(scene.load.patience_ms, 4 * sync_ms)
    for server in system.servers:
        server.storage.sync_ms = sync_ms
        strike.later(duration_ms, partial(setattr, server.storage, "sync_ms", 0))
    for slot, number in itertools.product(scene.load.slots, range(_WRITERS)):
        scene.load.machine.begin(_write_much(scene.load, slot, number, end_ms))
    system.world.note(f"each fsync takes {sync_ms} ms under a large load, for {duration_ms} ms", level="fault")
    return True


async def _write_much(load: Load, slot: int, number: int, end_ms: float) -> None:
    """Send one pipeline after the other. The ordinary load checks the guarantees meanwhile."""
    machine = load.machine
    pipeline = encode_request(["SET", key_in(slot, f"much:{number}"), bytes(_PIPELINED_BYTES)]) * _PIPELINED_WRITES
    while (rest_s := (end_ms - load.world.now_ms) / MS_PER_S) > 0:
        for node in load.primaries(slot)[:1]:
            with contextlib.suppress(OSError), machine.process.cancel_scope(rest_s):
                async with machine.connection(node) as connection:
                    await connection.send(pipeline)
                    for _ in range(_PIPELINED_WRITES):
                        await connection.receive()
        await machine.sleep(_WRITER_PAUSE_MS)


def slow_fsyncs(strike: Strike) -> bool:
    victim = strike.victim
    return _slow_down(strike, f"an fsync of {victim}", partial(setattr, victim.storage, "sync_ms"))


def _slow_down(strike: Strike, step: str, impose: Callable[[int], None]) -> bool:
    """Draw the time of a step, and call `impose` with it. Call it with 0 when no further step may be slow."""
    scene, world = strike.scene, strike.system.world
    [span_ms] = strike.random.choices(list(STEPS_MS), list(STEPS_MS.values()))
    step_ms = strike.random.randint(*span_ms)

    def end_if_due() -> None:
        # A step that begins with the last fault must have time to hold up the others, and one more of its kind.
        rest_ms = math.ceil(scene.end_ms + scene.slow_steps_ms - world.now_ms)
        if rest_ms > 0:
            strike.later(rest_ms, end_if_due)
        else:
            impose(0)

    world.note(f"{step} takes {step_ms} ms", level="fault")
    impose(step_ms)
    scene.slow_steps_ms += step_ms
    scene.load.patience_ms = 2 * scene.slow_steps_ms
    end_if_due()
    return True
