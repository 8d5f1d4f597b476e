"""The host of an embedded server."""

import os
from random import Random
from typing import Final

import psutil

from trivet_deploy.testing.in_process.clients import ClientSockets
from trivet_deploy.testing.in_process.embedded.originals import monotonic_us
from trivet_deploy.testing.in_process.embedded.process.clock import OWNER_CLOCK, RealClock, RealScheduler
from trivet_deploy.testing.in_process.embedded.process.direct import OtherServers, WaitingPoller
from trivet_deploy.testing.in_process.host import PAUSE_S, GroupHost
from trivet_deploy.testing.in_process.machines import GroupMachine, GroupNode
from trivet_node.persistence.crc64 import slow_checksums_notice
from trivet_wire import fallbacks
from trivet_wire.host.sockets import Poller

# For so long a command or a job keeps the thread from the other servers.
_SLICE_US: Final = 5000


class EmbeddedHost(GroupHost):
    _scheduler: RealScheduler
    system_bytes = psutil.virtual_memory().total

    def __init__(self, clients: ClientSockets, machine: GroupMachine, pid: int, random: Random) -> None:
        super().__init__(machine, os.getpid(), random)
        assert isinstance(machine.clock, RealClock)
        self._real_clock = machine.clock
        self._node = machine if isinstance(machine, GroupNode) else None
        self._command_since_us = self._job_since_us = 0
        self._clients = clients
        # Whether the clock was real when the turn began. A node follows a mocked clock only from turn to turn.
        self._began_real = False
        # A command reads the time several times, and no simulated work has to pass meanwhile.
        self.unix_us = machine.clock.unix_us  # type: ignore[method-assign]
        self.monotonic_ms = machine.clock.monotonic_ms  # type: ignore[method-assign]
        # An embedded node uses none of the other parts that have fallbacks.
        if self._node is not None and (notice := slow_checksums_notice()):
            machine.logged("warning", fallbacks.record("checksums", notice))

    def open_poller(self) -> WaitingPoller:
        return WaitingPoller(self._owner.interface, self._clients, self._begin_work)

    def other_tasks(self, poller: Poller) -> OtherServers:
        assert isinstance(poller, WaitingPoller)
        return OtherServers(poller, self._idle_s)

    def _idle_s(self) -> float:
        is_real = self._began_real and OWNER_CLOCK.is_real and not OWNER_CLOCK.is_mocked
        return self._scheduler.idle_s() if is_real and not self._tasks.awake else 0.0

    def _begin_work(self) -> None:
        self._scheduler.catch_up()
        self._readings, self._command_since_us = 0, self._scheduler.now_us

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

    def _disk_work_s(self) -> float:
        return self._wait_for_sync_s(self._owner.storage.sync_ms)

    def _take_turn(self) -> None:
        node = self._node
        self._real_clock.begin_turn(node.server if node is not None and node.is_ready and node.host is self else None)
        self._began_real, self._command_since_us = OWNER_CLOCK.is_real, monotonic_us()
        super()._take_turn()
