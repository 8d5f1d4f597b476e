"""The host of an embedded server."""

import os
from collections.abc import Callable
from random import Random
from typing import Final, TypeVar

from trivet_deploy.testing.embedded.originals import monotonic_us
from trivet_deploy.testing.embedded.process.clock import RealClock
from trivet_deploy.testing.in_process.host import PAUSE_S, GroupHost
from trivet_deploy.testing.in_process.machines import GroupMachine, GroupNode

T = TypeVar("T")

# For so long a command or a job keeps the thread from the other servers.
_SLICE_US: Final = 5000


class EmbeddedHost(GroupHost):
    system_bytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")

    def __init__(self, machine: GroupMachine, pid: int, random: Random) -> None:
        super().__init__(machine, os.getpid(), random)
        assert isinstance(machine.clock, RealClock)
        self._real_clock = machine.clock
        self._node = machine if isinstance(machine, GroupNode) else None
        self._command_since_us = self._job_since_us = 0

    def random_bytes(self, count: int) -> bytes:
        return os.urandom(count)

    def give_way(self) -> None:
        if monotonic_us() - self._command_since_us >= _SLICE_US:
            self._real_clock.note_long_work()
            self.block(PAUSE_S)
            self._command_since_us = monotonic_us()

    def is_job_late(self) -> bool:
        if (now_us := monotonic_us()) - self._job_since_us < _SLICE_US:
            return False
        self._job_since_us = now_us
        return True

    async def wait_for_disk(self, work: Callable[[], T]) -> T:
        await self._tasks.sleep(0, is_shielded=True)
        return work()

    def _take_turn(self) -> None:
        node = self._node
        self._real_clock.begin_turn(node.server if node is not None and node.is_ready and node.host is self else None)
        self._command_since_us = monotonic_us()
        super()._take_turn()
