"""Stores for drills without servers: the engine of a node behind a simulated network, with planted faults."""

import random
from collections.abc import Callable
from typing import Any

import trio

from tests.support.node import TestNode
from trivet_deploy.drills.checkers.findings import Findings, evaluate
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import Recording
from trivet_deploy.drills.workers.load import run_workers
from trivet_deploy.drills.workers.store import CallFailed
from trivet_deploy.histories.operations import Kind
from trivet_wire.connection import Argument

SHARDS = [(0, 8191), (8192, 16383)]
_DELAY_MAX_S = 0.02


class EngineStore:
    """One node without faults. Each message needs up to 20 ms, so that operations overlap."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.node = TestNode()
        self._start_s = trio.current_time()
        self._start_ms = int(self.node.keyspace.now_ms)

    async def call(self, *arguments: Argument) -> Any:
        await trio.sleep(self.rng.uniform(0, _DELAY_MAX_S))
        reply = self.run(*arguments)
        await trio.sleep(self.rng.uniform(0, _DELAY_MAX_S))
        return reply

    def run(self, *arguments: Argument) -> Any:
        """Run a command now. Subclasses plant their faults here."""
        self.node.server.set_time(self._start_ms + round((trio.current_time() - self._start_s) * 1000))
        reply = self.node.call(*arguments)
        assert not isinstance(reply, str), reply
        return reply


async def drill(new_store: Callable[[random.Random], EngineStore], seconds: float = 6) -> tuple[Recording, Findings]:
    """Let all workers use a store, then check everything. Run this on trio's autojump clock."""
    rng = random.Random(7)
    store = new_store(rng)
    recording = Recording("test", "engine", 7, SHARDS)
    recorder = Recorder(recording)
    with trio.move_on_after(seconds):
        await run_workers(store, rng, recorder)
    recording.ended_s = recorder.now_s()
    for operation in recording.operations_of(Kind.WRITE, Kind.REGISTER_WRITE, Kind.INCREMENT):
        value = store.node.call("GET", operation.key)
        recording.final_values[operation.key] = None if value is None else value.decode()
    for key in {operation.key for operation in recording.operations_of(Kind.APPEND)}:
        recording.final_values[key] = [value.decode() for value in store.node.call("LRANGE", key, 0, -1)]
    return recording, evaluate(recording)


class FailingStore(EngineStore):
    """Has no fault that matters: one call of ten fails, and half of those have run."""

    async def call(self, *arguments: Argument) -> Any:
        if self.rng.random() < 0.1:
            await trio.sleep(self.rng.uniform(0, _DELAY_MAX_S))
            if self.rng.random() < 0.5:
                self.run(*arguments)
            raise CallFailed("ConnectionLost: test")
        return await super().call(*arguments)
