"""Simulated machines. Each has an address, a disk, clocks, and at most one process."""

from collections.abc import Callable, Iterable
from random import Random
from typing import Final

import attrs

from trivet_deploy.servers.simulated_host.clock import STOPPED, MachineClock
from trivet_deploy.servers.simulated_host.disk import Storage
from trivet_deploy.servers.simulated_host.network import Network
from trivet_deploy.servers.simulated_host.process import SimulatedHost
from trivet_deploy.servers.simulated_host.scheduler import Scheduler, Timer
from trivet_deploy.servers.simulated_host.sockets import Interface
from trivet_wire.units import US_PER_MS

JOB_S: Final[tuple[float, float]] = (0.005, 0.15)
_CHECK_EVERY_MS: Final = 10


class BrokenRule(AssertionError):
    """A simulated system has done something that it must not do."""


@attrs.frozen
class Line:
    """A line of the timeline. `level` is that of a log, or `fault`, `step` or `note`."""

    time_ms: float
    source: str
    level: str
    text: str

    def __str__(self) -> str:
        return f"{self.time_ms / 1000:8.3f} {self.source:<10} {'!' if self.level == 'fault' else ' '} {self.text}"


class World:
    """All machines of one simulation. Call close() at the end.

    The functions in `step_watchers` get each named step that a process reaches. They may kill or pause it right there.
    """

    def __init__(self, seed: int, scheduler: Scheduler | None = None) -> None:
        self.seed = seed
        self.scheduler = scheduler or Scheduler()
        self.network = Network(self.scheduler, self.random_for("network"))
        self.interfaces: dict[str, Interface] = {}
        self.machines: list[Machine] = []
        self.timeline: list[Line] = []
        self.step_watchers: list[Callable[[Machine, str], object]] = []

    @property
    def now_ms(self) -> float:
        return self.scheduler.now_us / US_PER_MS

    def slow_until_ms(self) -> float:
        """Return when the last slow job, load, fsync or transfer ends that has begun."""
        ends_us = [machine.host.slow_until_us for machine in self.machines if machine.host is not None]
        return max([0, *ends_us, *self.network.arrivals_us.values()]) / US_PER_MS

    def random_for(self, purpose: str) -> Random:
        """Return a source of its own, so that one part's choices do not change when another part draws more."""
        return Random(f"{self.seed} {purpose}")

    def note(self, text: str, source: str = "", level: str = "note") -> None:
        self.timeline.append(Line(self.now_ms, source, level, text))

    def after(self, delay_ms: float, action: Callable[[], object]) -> Timer:
        return self.scheduler.call_later(int(delay_ms * US_PER_MS), action)

    def fail(self, error: BaseException) -> None:
        """End the run from inside: the method that lets the world run raises `error`."""
        self.scheduler.fail(error)

    def run(self, duration_ms: float) -> None:
        self.scheduler.run(duration_ms * US_PER_MS)

    def run_until(self, condition: Callable[[], object], limit_ms: float, every_ms: float = _CHECK_EVERY_MS) -> bool:
        """Run until a condition holds, and return whether it does."""
        end_ms = self.now_ms + limit_ms
        while not condition():
            if self.now_ms >= end_ms:
                return False
            self.run(every_ms)
        return True

    def cut(
        self, sources: Iterable["Machine"], targets: Iterable["Machine"], *, both_ways: bool = True
    ) -> Callable[[], None]:
        """Let nothing pass from `sources` to `targets`. Return a function that ends this cut, and no other."""
        far = list(targets)
        pairs = [(source.address, target.address) for source in sources for target in far]
        return self.network.cut([*pairs, *((b, a) for a, b in pairs if both_ways)])

    def is_open(self, source: "Machine", target: "Machine") -> bool:
        return self.network.is_open(source.address, target.address)

    def close(self) -> None:
        """End all processes."""
        self.step_watchers.clear()
        for machine in self.machines:
            machine.kill()
        self.scheduler.finish()


class Machine:
    """A subclass has the program, main(). `name` is for the timeline.

    `address` is in 127.0.0.0/8, so that a connection which escapes to a real socket reaches no other computer.
    """

    def __init__(self, world: World, name: str, address: str) -> None:
        assert address.startswith("127.")
        self.world = world
        self.name = name
        self.address = address
        self.interface = Interface(world.network, world.interfaces, address)
        self.storage = Storage()
        self.clock = MachineClock(world.scheduler)
        self.boot_id = ""
        self.has_power = False
        # A job takes so long for each piece of its input. Meanwhile, clients can change the keys of a snapshot.
        self.job_piece_ms = 0.0
        # The least and the most time that a job takes after the end of its input.
        self.job_s = JOB_S
        # A load of files or of a primary's snapshot takes this time, in which the process answers requests.
        self.load_ms = 0.0
        # The host of the running process; None if there is none.
        self.host: SimulatedHost | None = None
        # Of the last process that has ended by itself.
        self.exit_status: int | None = None
        self._random = world.random_for(name)
        self._starts = 0
        world.machines.append(self)
        self.power_on()

    def __repr__(self) -> str:
        return self.name

    async def main(self, host: SimulatedHost) -> int | None:
        """Run the program, and return the exit status. After None the process stays, for further tasks."""
        return None

    def new_host(self, pid: int, random: Random) -> SimulatedHost:
        return SimulatedHost(self, pid, random)

    @property
    def is_up(self) -> bool:
        """Whether there is a process, which may be paused."""
        return self.host is not None

    @property
    def is_running(self) -> bool:
        return self.host is not None and not (self.host.is_paused or self.host.is_stalled)

    def log(self) -> list[str]:
        """Return the lines that all processes of this machine have logged."""
        lines = self.world.timeline
        return [line.text for line in lines if line.source == self.name and line.level not in ("fault", "step", "note")]

    # Each of these does nothing if it does not apply.

    def power_on(self) -> None:
        if not self.has_power:
            self.has_power = True
            self.boot_id = self._random.randbytes(8).hex()
            self.clock.boot()
            self.world.network.set_power(self.address, True)

    def start(self) -> None:
        """Start the process, and the machine if need be."""
        self.power_on()
        if self.host is None:
            self._starts += 1
            self.exit_status = None
            self.host = host = self.new_host(self._starts, Random(self._random.getrandbits(64)))
            host.start_task(self.main(host))

    def kill(self) -> None:
        """End the process as SIGKILL does. The machine keeps all that was written, and closes the connections."""
        host, self.host = self.host, None
        if host is not None:
            host.kill()
            self.interface.close_all()

    def lose_power(self, *, loses_all_unsynced: bool = False) -> None:
        """Stop the machine. Nobody learns that its connections have ended. The disk loses unsynced data."""
        self.interface.lose_all()
        self.kill()
        self.has_power = False
        self.world.network.set_power(self.address, False)
        self.storage.lose_unsynced(None if loses_all_unsynced else self._random)

    def exchange_addresses(self, other: "Machine") -> None:
        """End the processes of two machines, and give each the address of the other."""
        for machine in (self, other):
            machine.kill()
            machine.power_on()
        self.address, other.address = other.address, self.address
        self.interface, other.interface = other.interface, self.interface

    def pause(self) -> None:
        """Stop the process as SIGSTOP does. The machine still accepts connections and bytes for it."""
        if self.host is not None:
            self.host.is_paused = True

    def resume(self) -> None:
        if self.host is not None:
            self.host.resume()

    def freeze(self) -> None:
        """Stop the process together with its clocks, as a hypervisor can. It will not see that time has passed."""
        self.pause()
        self.clock.set_rate(STOPPED)

    def thaw(self) -> None:
        """Resume the process, and end any fault of its clocks. They keep the time that they show."""
        if self.clock.has_fault:
            self.clock.set_rate(1)
        self.resume()

    # What the process tells its machine: see process.Owner.

    def logged(self, level: str, message: str) -> None:
        if level != "debug":
            self.world.note(message, self.name, level)

    def failed(self, message: str, error: BaseException | None) -> None:
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        failure = error if isinstance(error, BrokenRule) else BrokenRule(f"{self.name}: {message}: {error!r}")
        if failure is not error:
            failure.__cause__ = error
        self.world.fail(failure)

    def crashed(self, error: BaseException) -> None:
        self.failed("An exception has ended the process", error)

    def reached(self, step: str) -> None:
        self.world.note(step, self.name, "step")
        for watcher in list(self.world.step_watchers):
            watcher(self, step)

    def entered(self) -> None:
        pass

    def job_entered(self) -> None:
        pass

    def rested(self) -> None:
        pass

    def working_ms(self) -> float:
        return 0

    def load_started_ms(self) -> int | None:
        return None

    def exited(self, status: int) -> None:
        self.world.note(f"exits with status {status}", self.name)
        self.kill()
        self.exit_status = status
