"""Beside an application, the workers save processor time, unless their own writes decide the verdict."""

import random

import pytest
import trio

from tests.support.drill_stores import SHARDS, EngineStore
from trivet_deploy.drills.checkers.availability import find_outages
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import ApplicationRecord, CommandRecord, Recording
from trivet_deploy.drills.workers.load import run_workers

pytestmark = pytest.mark.long


async def count_operations(**fields):
    rng, recording = random.Random(7), Recording("test", "engine", 7, SHARDS, ended_s=1, **fields)
    with trio.move_on_after(recording.ended_s):
        await run_workers(EngineStore(rng), rng, Recorder(recording))
    assert not find_outages(recording)
    return len(recording.operations)


async def test_workers_slow_down_only_if_they_just_time_the_outage(autojump_clock):
    application = ApplicationRecord(run=CommandRecord("serve"))
    half = await count_operations() / 2
    assert await count_operations(application=application) < half
    assert await count_operations(application=application, uses_wait=True) > half
    assert await count_operations(application=application, uses_sync=True) > half
