"""The host and the process of a server of a group. They differ from those of `trivet simulate` where users notice."""

import contextlib
import errno
import io
import socket
import ssl
from collections.abc import Callable, Iterator
from random import Random
from typing import BinaryIO, Final, Protocol, cast

from greenlet import greenlet

from trivet_deploy.servers.simulated_host.jobs import SimulatedJob
from trivet_deploy.servers.simulated_host.process import Owner, SimulatedHost
from trivet_deploy.servers.simulated_host.tasks import Killed
from trivet_node.server.memory import eviction
from trivet_node.server.state import Server
from trivet_node.shell.other_tasks import OtherTasks
from trivet_node.shell.process import NodeProcess
from trivet_wire.host.disk import Disk
from trivet_wire.host.jobs import Program
from trivet_wire.host.sockets import ListenError, Poller
from trivet_wire.process.portable import IS_WINDOWS
from trivet_wire.units import US_PER_S

# For so long a long command or job waits between two parts of its work. Then other threads get the interpreter, too.
PAUSE_S: Final = 0.001
# A script reports a step after each thousand instructions.
_STEPS_PER_PAUSE: Final = 8
_WAY_OUT: Final = "use WSL or the container image" if IS_WINDOWS else "use server='trivet'"


class GroupOwner(Owner, Protocol):
    def can_reach(self, name: str, port: int) -> bool: ...


class GroupHost(SimulatedHost):
    """Its time is virtual, and so is its memory: it is the same on all computers."""

    system_bytes = 16 * 1024**3

    def __init__(self, owner: GroupOwner, pid: int, random: Random) -> None:
        super().__init__(owner, pid, random)
        self._can_reach = owner.can_reach
        self._steps = 0

    def give_way(self) -> None:
        """A command has done a step of its work. Time passes, so that the others run and a script can become slow."""
        self._steps += 1
        if self._steps % _STEPS_PER_PAUSE == 0:
            self.block(PAUSE_S)

    def _take_turn(self) -> None:
        self._steps = 0
        super()._take_turn()

    def other_tasks(self, poller: Poller) -> OtherTasks:
        return OtherTasks()

    def is_job_late(self) -> bool:
        """Return whether a job has to let the others run now."""
        return False

    def start_job(self, program: Program, arguments: list[str], output: BinaryIO | None) -> SimulatedJob:
        def run(disk: Disk, arguments: list[str], data: BinaryIO, result: BinaryIO) -> None:
            try:
                program(disk, arguments, cast(BinaryIO, _Input(data, before_read)), result)
            except Killed:
                raise EOFError from None

        def before_read() -> None:
            if self.is_job_late():
                self._scheduler.suspend(continue_soon)
                self._owner.job_entered()
                if job.has_ended or not self.is_alive:
                    raise EOFError

        def continue_soon(stack: greenlet) -> None:
            self._scheduler.call_later(int(PAUSE_S * US_PER_S), lambda: self._scheduler.resume(stack))

        job = super().start_job(run, arguments, output)
        return job

    def listen_on_path(self, name: str, permissions: int, backlog: int) -> socket.socket:
        raise ListenError(f"unix:{name}: an embedded or simulated server has no unix sockets; {_WAY_OUT}")

    @contextlib.contextmanager
    def _connecting(self, name: str, port: int, tls: ssl.SSLContext | None) -> Iterator[socket.socket]:
        if tls is not None:
            raise OSError(errno.EPROTONOSUPPORT, f"an embedded or simulated server has no TLS; {_WAY_OUT}")
        if self.is_alive and not self._can_reach(name, port):
            problem = f"an embedded or simulated server reaches only servers of its form, not {name}:{port}"
            self.log("warning", f"Cannot connect: {problem}; {_WAY_OUT}")
            raise OSError(errno.ENETUNREACH, problem)
        with super()._connecting(name, port, tls) as sock:
            yield sock


class _Input(io.RawIOBase):
    """The input of a job. `step` is called before each read."""

    def __init__(self, data: BinaryIO, step: Callable[[], None]) -> None:
        self._data = data
        self._step = step

    def read(self, size: int = -1) -> bytes:
        self._step()
        return self._data.read(size)


class GroupProcess(NodeProcess):
    """Set `server` before the node runs. `is_ending`: it has got what stands for SIGTERM."""

    server: Server

    def __init__(self, host: GroupHost) -> None:
        super().__init__(host)
        self.is_ending = False
        self._host = host
        self._peak_bytes = 0

    def give_way(self) -> None:
        if self.server.call_depth:
            self._host.give_way()

    def other_tasks(self, poller: Poller) -> OtherTasks:
        return self._host.other_tasks(poller)

    def is_repeatable(self) -> bool:
        return True

    def has_end_signal(self) -> bool:
        return self.is_ending

    def memory_info(self) -> dict[str, int]:
        """The memory of the real process is not the node's. So report what the node counts itself."""
        used = int(eviction.limited_bytes(self.server))
        self._peak_bytes = max(self._peak_bytes, used)
        return {
            "used_memory": used,
            "used_memory_rss": used,
            "used_memory_peak": self._peak_bytes,
            "used_memory_startup": 0,
            "total_system_memory": self._host.system_bytes,
        }
