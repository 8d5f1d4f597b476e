"""Runs servers in virtual time, without a thread. Time passes only while the application waits."""

import contextlib
import itertools
import math
from collections.abc import Awaitable, Callable
from typing import ClassVar, Final, TypeVar

from greenlet import greenlet

from trivet_deploy.errors import LocalServerError
from trivet_deploy.servers.simulated_host.clock import MachineClock
from trivet_deploy.servers.simulated_host.machine import Machine, World
from trivet_deploy.servers.simulated_host.process import SimulatedHost
from trivet_deploy.testing.chaos.story import Story
from trivet_deploy.testing.ending import Ending
from trivet_deploy.testing.in_process.backend import InProcessBackend
from trivet_deploy.testing.in_process.machines import GroupProxy
from trivet_deploy.testing.in_process.runner import RUNNING, Runner
from trivet_deploy.testing.in_process.simulated import awaiting
from trivet_deploy.testing.in_process.simulated.endless import TimeLimit
from trivet_deploy.testing.in_process.simulated.findings import Findings
from trivet_deploy.testing.in_process.simulated.quiet import SkippingClock
from trivet_deploy.testing.in_process.simulated.stand_ins.installation import installed
from trivet_deploy.testing.in_process.simulated.timeline import ThreadBoundScheduler, Timeline
from trivet_deploy.testing.in_process.simulated.tracing import unmeasured
from trivet_deploy.testing.in_process.simulated.turns import Ended, Turns
from trivet_deploy.testing.in_process.simulated.waits import Kind
from trivet_wire.units import US_PER_S

T = TypeVar("T")

# No service has the default ports, so a connection to them that escapes the simulation is refused.
_FIRST_PORT: Final = 914
# A thread gets Dismissed at so many waits, some of which may be in its `finally` blocks.
_DISMISSALS: Final = 20
_DISMISSAL_S: Final = 0.001


class SimulatedRunner(Runner):
    """Groups that run at the same time share it. The first one gives the seed.

    `unrepeatable` has a sentence for each reason why the same seed may give another run.
    """

    current: ClassVar["SimulatedRunner | None"] = None

    @classmethod
    def join(cls, backend: "SimulatedBackend") -> "SimulatedRunner":
        cls.current = cls.current or cls(backend.seed)
        cls.current._groups += 1
        cls.current._backends.append(backend)
        return cls.current

    def __init__(self, seed: int) -> None:
        self._scheduler = ThreadBoundScheduler()
        super().__init__(World(seed, self._scheduler))
        self._groups = 0
        self._backends: list[SimulatedBackend] = []
        # All ports that servers have had, and those that a group still has.
        self._ports: set[int] = set()
        self._taken_ports: set[int] = set()
        self._timeline = Timeline(self.world, self._scheduler, self.clients)
        self._turns = Turns(self._timeline, self.world.random_for("turns"), TimeLimit(self._limit_s))
        self.unrepeatable: list[str] = self._turns.outside.unrepeatable
        with contextlib.ExitStack() as undo:
            undo.callback(unmeasured, self._close_world)
            undo.enter_context(installed(self._turns, self.world, self.clients, self._ports))
            self._undo = undo.pop_all()

    def wait(self, begin: Callable[[Callable[[], None]], object]) -> None:
        """Inside the world, only the calling function waits. Outside, the caller lets the others run."""
        timeline = self._timeline
        is_done = False

        def submit(wake: Callable[[], object]) -> None:
            def done() -> None:
                nonlocal is_done
                is_done = True
                timeline.interrupt()
                wake()

            timeline.submitted.append(lambda: begin(done))

        with contextlib.suppress(Ended):
            if timeline.has_ended:
                pass
            elif self._turns.is_inside() and self._scheduler.is_running:
                self._wait_inside(begin)
                return
            elif awaiting.is_awaited():
                awaiting.wait_in_task(submit)
            else:
                submit(lambda: None)
                self._turns.wait(Kind.GROUP, lambda: is_done, None)
        if not is_done:
            raise LocalServerError("the simulation has ended")

    def _wait_inside(self, begin: Callable[[Callable[[], None]], object]) -> None:
        is_done = False
        suspended: list[greenlet] = []

        def done() -> None:
            nonlocal is_done
            is_done = True
            if suspended:
                self._scheduler.resume(suspended.pop())

        begin(done)
        if not is_done:
            self._scheduler.suspend(suspended.append)

    def call(self, function: Callable[[], T]) -> T:
        """As with real servers, the application's sockets show the effect of a fault when its method returns."""
        result = super().call(function)
        if not self._turns.is_inside():
            self.sleep((self.world.network.least_latency_us + self.world.network.latency_us) / US_PER_S)
        return result

    def complete(self, work: Callable[[SimulatedHost], Awaitable[T]]) -> T:
        self._timeline.open_requests += 1
        try:
            return super().complete(work)
        finally:
            self._timeline.open_requests -= 1

    def sleep(self, seconds: float) -> None:
        self.wait(lambda done: self._timeline.appoint(int(seconds * US_PER_S), done))

    def adopt(self, machine: Machine) -> None:
        # A proxy counts for how long a request has blocked, and no link of it times out by its clock.
        machine.clock = (MachineClock if isinstance(machine, GroupProxy) else SkippingClock)(self._scheduler)

    def reserve_ports(self, count: int) -> list[int]:
        ports = list(
            itertools.islice((port for port in itertools.count(_FIRST_PORT) if port not in self._ports), count)
        )
        self.claim_ports(ports)
        return ports

    def claim_ports(self, ports: list[int]) -> None:
        if taken := self._taken_ports.intersection(ports):
            raise LocalServerError(f"port {min(taken)} is in use by other simulated servers")
        self._ports.update(ports)
        self._taken_ports.update(ports)

    def release_ports(self, ports: list[int]) -> None:
        self._taken_ports.difference_update(ports)

    def monotonic_s(self) -> float:
        return self._scheduler.now_us / US_PER_S

    def leave(self) -> None:
        self._groups -= 1
        if not self._groups:
            with self._undo:
                SimulatedRunner.current = None
                if Findings.current is not None:
                    self._dismiss_threads()

    def _dismiss_threads(self) -> None:
        for _ in range(_DISMISSALS):
            if not self._turns.dismiss():
                return
            self.sleep(_DISMISSAL_S)
        self._turns.dismiss(for_good=True)

    def _limit_s(self) -> float:
        share = 1.0 if Story.current is None else Story.current.limit_share
        return share * max((backend.time_limit_s for backend in self._backends), default=math.inf)

    def _close_world(self) -> None:
        try:
            with RUNNING:
                # Connections that the world has not taken yet are closed with the others.
                for call in self._timeline.submitted:
                    self._scheduler.call_soon(call)
                self.world.close()
        finally:
            self.clients.close()


class SimulatedBackend(InProcessBackend):
    name = "simulated"
    poll_interval_s = 0.01

    def __init__(self, seed: int) -> None:
        super().__init__()
        self.seed = seed

    def join(self) -> Runner:
        return SimulatedRunner.join(self)

    async def call_async(self, function: Callable[[], T]) -> T:
        return await awaiting.call(function)

    def run_beside(self, function: Callable[[], object]) -> Callable[[], None]:
        """The function runs inside the world. While it waits, the others go on."""
        runner = self.runner
        ending: Ending[object] = Ending()
        waiting: list[Callable[[], None]] = []

        def run() -> None:
            ending.take(function)
            for done in waiting:
                done()

        def wait() -> None:
            runner.wait(lambda done: done() if ending.is_known else waiting.append(done))
            ending.result()

        runner.world.scheduler.call_soon(run)
        return wait
