"""The base class of workers."""

import random
from abc import ABC, abstractmethod

import trio

from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.workers.store import CallFailed, Store
from trivet_deploy.histories.operations import Kind, Operation
from trivet_wire.connection import Argument


class Worker(ABC):
    """An application that runs one operation after the other. `interval_s` is the average pause between two steps."""

    interval_s = 0.05

    def __init__(self, name: str, store: Store, rng: random.Random, recorder: Recorder) -> None:
        self.name = name
        self.rng = rng
        self._store = store
        self._recorder = recorder

    async def run(self, stop: trio.Event | None = None) -> None:
        """Work until cancelled, or until the step in which `stop` is set has ended."""
        while stop is None or not stop.is_set():
            await self.step()
            await trio.sleep(self.interval_s * self.rng.uniform(0.5, 1.5))

    @abstractmethod
    async def step(self) -> None:
        """Run one operation, or a few that belong together."""

    async def perform(self, kind: Kind, key: str, argument: str | int | None, *command: Argument) -> Operation:
        """Run a command and record it as an operation. An error is recorded, too, and not raised."""
        operation = self._recorder.start_operation(self.name, kind, key, argument)
        try:
            reply = await self._store.call(*command)
            operation.result = reply.decode() if isinstance(reply, bytes) else reply
        except CallFailed as error:
            operation.error = str(error)
        operation.ended_s = self._recorder.now_s()
        return operation
