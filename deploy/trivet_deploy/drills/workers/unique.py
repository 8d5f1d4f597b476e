"""Unique writes show which acknowledged writes are lost."""

import random
from collections import deque

from trivet_deploy.drills.keys import keys_between
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.workers.store import Store
from trivet_deploy.drills.workers.worker import Worker
from trivet_deploy.histories.operations import Kind

# Only the latest writes are read, because a failover can lose those.
_RECENT_WRITES = 100


class UniqueWriter(Worker):
    """Writes each value to a new key, and sometimes reads one of its last acknowledged writes."""

    interval_s = 0.01
    read_share = 1 / 3

    def __init__(self, name: str, store: Store, rng: random.Random, recorder: Recorder, slots: tuple[int, int]) -> None:
        super().__init__(name, store, rng, recorder)
        self._keys = keys_between(recorder.recording.key_prefix + name, slots)
        self._recent: deque[tuple[str, str]] = deque(maxlen=_RECENT_WRITES)

    async def step(self) -> None:
        if self._recent and self.rng.random() < self.read_share:
            key, value = self.rng.choice(self._recent)
            await self.perform(Kind.READ, key, value, "GET", key)
            return
        key = next(self._keys)
        value = f"value of {key}"
        if (await self.perform(Kind.WRITE, key, value, "SET", key, value)).succeeded:
            self._recent.append((key, value))
