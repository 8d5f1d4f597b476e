"""What one fault works with."""

from collections.abc import Callable
from random import Random
from typing import Final

import attrs

from trivet_deploy.internal.selftest.load import Load
from trivet_deploy.internal.selftest.operator import Operator
from trivet_deploy.internal.selftest.seeds.promise import Promise
from trivet_deploy.internal.selftest.system import System
from trivet_deploy.servers.simulated_host.machine import Machine
from trivet_deploy.servers.simulated_host.scheduler import Timer
from trivet_deploy.servers.simulated_host.servers import SimulatedNode, SimulatedServer

# A fault ends soon, at about the time when others react to it, or late.
_DURATIONS_MS: Final = ((5, 400), (900, 1600), (1600, 4000))
# A server that stays away can also outlast the time for which others wait for it.
_LONG_DURATIONS_MS: Final = ((1600, 4000), (7000, 9000), (9000, 16_000))

# It begins a fault, and returns a function that ends it.
Imposition = Callable[[], Callable[[], object]]


@attrs.define
class Scene:
    """What the faults of a run share. `timers` are cancelled when the faults end."""

    system: System
    load: Load
    operator: Operator
    promise: Promise
    # The files of each node when the load had begun.
    backups: dict[SimulatedNode, dict[str, bytes]]
    timers: list[Timer] = attrs.field(factory=list)
    # The kinds of faults that have struck.
    struck: set[str] = attrs.field(factory=set)
    # The machines of faults that need not end.
    unhealed: list[Machine] = attrs.field(factory=list)
    # The faults that leave a node running, and that no operator ends before all slots are served.
    handicaps: list[tuple[SimulatedNode, Imposition]] = attrs.field(factory=list)
    # When the faults end.
    end_ms: float = 0


@attrs.frozen
class Strike:
    """`victim` is a node or a sentinel. `node` is the victim, or some node if that is a sentinel."""

    scene: Scene
    random: Random
    victim: SimulatedServer
    node: SimulatedNode
    is_permanent: bool

    @property
    def system(self) -> System:
        return self.scene.system

    @property
    def peers(self) -> list[SimulatedNode]:
        """The other nodes in the shard of `node`."""
        return [each for each in self.system.shard_of(self.node) if each is not self.node]

    def tell(self, text: str, machine: Machine | None = None) -> None:
        self.system.world.note(text, (machine or self.victim).name, "fault")

    def later(self, delay_ms: float, action: Callable[[], object]) -> None:
        self.scene.timers.append(self.system.world.after(delay_ms, action))

    def duration_ms(self) -> int:
        return self.random.randint(*self.random.choice(_DURATIONS_MS)) * self.system.shape.time_scale

    def lasts(self, text: str, end: Callable[[], object], machine: Machine | None = None, duration_ms: int = 0) -> bool:
        """Record a fault, and call `end` after some time. Return True."""
        duration_ms = duration_ms or self.duration_ms()
        self.tell(f"{text}, for {duration_ms} ms", machine)
        self.later(duration_ms, end)
        return True

    def lasts_long(self, text: str, end: Callable[[], object], machine: Machine) -> bool:
        """Do the same for a fault that may need more time than the plan has."""
        duration_ms = self.random.randint(*self.random.choice(_LONG_DURATIONS_MS))
        self.scene.end_ms = max(self.scene.end_ms, self.system.world.now_ms + duration_ms)
        return self.lasts(text, end, machine, duration_ms)

    def stays(self, node: SimulatedNode, impose: Imposition) -> None:
        self.scene.handicaps.append((node, impose))

    def handicap(self, text: str, node: SimulatedNode, impose: Imposition) -> bool:
        """Begin a fault that leaves a node running. The system must serve all slots in spite of a permanent one."""
        end = impose()
        if not self.is_permanent:
            return self.lasts_long(text, end, node)
        self.tell(f"{text}, for good", node)
        self.stays(node, impose)
        return True

    def may_last_for_ever(self, text: str, end: Callable[[], object]) -> bool:
        """Do the same for a fault that takes the victim away. A permanent one ends only if the others need it."""
        if not self.is_permanent:
            return self.lasts(text, end)
        self.tell(f"{text}, for good")
        self.scene.unhealed.append(self.victim)
        return True
