"""Carries out a plan: forms the system, lets the faults strike under load, ends them, and checks everything."""

import hashlib
import math
import re
import traceback
from collections import Counter
from collections.abc import Sequence
from functools import partial
from random import Random
from typing import Final, cast

import attrs

from trivet_deploy.histories import shrinking
from trivet_deploy.internal.selftest.excuses import Reason
from trivet_deploy.internal.selftest.load import Load
from trivet_deploy.internal.selftest.load.users import UserChanges
from trivet_deploy.internal.selftest.operator import Operator
from trivet_deploy.internal.selftest.rules import watch_rules
from trivet_deploy.internal.selftest.seeds.healthy_roles import HealthyRoles
from trivet_deploy.internal.selftest.seeds.heavy_work import check_heavy_work
from trivet_deploy.internal.selftest.seeds.idle_shard import check_idle_shard
from trivet_deploy.internal.selftest.seeds.plan import Fault, SeedPlan
from trivet_deploy.internal.selftest.seeds.strike import Imposition, Promise, Scene, Strike
from trivet_deploy.internal.selftest.system import HEALED_LIMIT_MS, System
from trivet_deploy.servers.simulated_host.machine import BrokenRule, Line, Machine
from trivet_deploy.servers.simulated_host.servers import SimulatedNode, SimulatedServer
from trivet_wire.units import MS_PER_S

_WARM_UP_MS: Final = 200
# The load goes on for this time after the faults, while late bytes arrive.
_AFTER_FAULTS_MS: Final = 500
# The faults go on for this time after a slow step, so that its consequences meet the load.
_AFTER_SLOW_STEP_MS: Final = 2000
# Longer than any delay after which an outdated replica could be promoted.
_WAIT_MS: Final = 8000
# A move that cannot end fails within this time.
_MOVE_LIMIT_MS: Final = 120_000


@attrs.define
class Outcome:
    """`failure` is empty if all checks have passed. `details` has the traceback of an exception behind it."""

    plan: SeedPlan
    failure: str = ""
    details: str = ""
    timeline: list[Line] = attrs.field(factory=list)
    # How often each kind of fault has struck, how often each step was struck, and which requests have succeeded.
    faults: Counter[str] = attrs.field(factory=Counter)
    steps: Counter[str] = attrs.field(factory=Counter)
    requests: Counter[str] = attrs.field(factory=Counter)
    # How the requests of sessions have ended whose replies were lost.
    resumed: Counter[str] = attrs.field(factory=Counter)
    # How often each kind of fault was impossible at its moment, and how many cases each reason has excused.
    declined: Counter[str] = attrs.field(factory=Counter)
    excused: Counter[Reason] = attrs.field(factory=Counter)

    @property
    def kind(self) -> str:
        """The beginning of the failure, without the numbers and names that differ between two runs with one fault."""
        return re.sub(r"\b([a-z]|sentinel)?\d+\b", "_", self.failure.partition(":")[0])

    def digest(self) -> str:
        """Return a text that is equal for equal runs."""
        lines = [f"{line.time_ms} {line.source} {line.text}" for line in self.timeline]
        return hashlib.sha256(repr((lines, sorted(self.requests.items()))).encode()).hexdigest()[:16]


def run_plan(plan: SeedPlan) -> Outcome:
    outcome = Outcome(plan)
    with System(plan.seed, plan.shape) as system:
        outcome.timeline = system.world.timeline
        try:
            _Run(system, outcome).play()
        except Exception as error:
            outcome.failure = str(error) if isinstance(error, BrokenRule) else f"{type(error).__name__}: {error}"
            cause = error.__cause__ if isinstance(error, BrokenRule) else error
            outcome.details = "".join(traceback.format_exception(cause)) if cause else ""
            system.world.note(outcome.failure, "FAILURE")
        outcome.excused = system.excuses.counts()
    return outcome


class _Run:
    def __init__(self, system: System, outcome: Outcome) -> None:
        self._system = system
        self._world = system.world
        self._outcome = outcome
        self._reached: Counter[str] = Counter()
        watch_rules(system)
        system.form()
        HealthyRoles(system)
        load = Load(system, outcome.plan.workloads, has_sessions=outcome.plan.has_sessions)
        outcome.requests, outcome.resumed = load.counts, load.sessions.counts
        load.start()
        self._users = None if system.was_async else UserChanges(system, load.conditions)
        system.world.run(_WARM_UP_MS)
        backups = {node: node.storage.files() for node in system.nodes}
        self._scene = Scene(system, load, Operator(system), Promise(system, load.conditions), backups)

    def play(self) -> None:
        plan, world, scene = self._outcome.plan, self._world, self._scene
        calm_us, world.network.latency_us = world.network.latency_us, plan.latency_us
        world.network.split_chance = plan.split_chance
        world.note("the faults begin", level="fault")
        scene.timers += [
            world.after(fault.time_ms, partial(self._strike, fault, None)) for fault in plan.faults if not fault.step
        ]
        world.step_watchers.append(self._aim)
        scene.end_ms = world.now_ms + plan.duration_ms
        while (rest_ms := max(scene.end_ms, world.slow_until_ms() + _AFTER_SLOW_STEP_MS) - world.now_ms) > 0:
            world.run(math.ceil(rest_ms))
        scene.load.patience_ms = 0
        world.step_watchers.remove(self._aim)
        for timer in scene.timers:
            timer.cancel()
        world.network.latency_us = calm_us
        for node, impose in scene.handicaps:
            self._check_service(node, impose)
        self._let_machines_stay_away()
        if scene.promise.gone:
            self._heal_and_check(frozenset(scene.promise.gone))
            scene.load.start()
        self._heal_and_check(frozenset())
        if plan.heavy_work is not None:
            check_heavy_work(self._system, plan.heavy_work, world.random_for("heavy work"))
        if plan.idle_absence is not None and not self._system.was_sync:
            # A client of the stopped load may still be in the middle of a conversation that ends with a write.
            world.cut([scene.load.machine], self._system.nodes)
            world.run(_AFTER_FAULTS_MS)
            check_idle_shard(self._system, plan.idle_absence, world.random_for("idle shard"))

    def _let_machines_stay_away(self) -> None:
        world, scene = self._world, self._scene
        awaited: list[Machine] = []
        for machine in () if scene.handicaps else scene.unhealed:
            is_away = not machine.is_running or not all(world.is_open(machine, each) for each in self._system.servers)
            if not is_away or scene.operator.needs_all():
                continue
            if scene.promise.must_wait_for(machine):
                awaited.append(machine)
            elif not scene.promise.may_lose(machine):
                continue
            scene.promise.gone.add(machine)
            world.note("stays away", machine.name, "fault")
        for machine in awaited:
            self._check_wait(cast(SimulatedNode, machine))

    def _check_wait(self, primary: SimulatedNode) -> None:
        """A shard waits for its only current copy, and says so. Then that returns, or the operator accepts the loss."""
        system, scene = self._system, self._scene
        shard = system.shard_of(primary)
        system.heal(without=frozenset(scene.promise.gone))
        self._world.run(_WAIT_MS)

        def is_replaced() -> bool:
            # A replica may prove that its restart has lost nothing. The check of losses judges that.
            return any(node.is_primary and node is not primary for node in shard)

        def is_reported() -> object:
            self._supervise(frozenset(scene.promise.gone))
            return is_replaced() or scene.operator.reported_wait(shard)

        system.expect(is_reported, f"a report that its shard waits for {primary}")
        if is_replaced():
            return
        if self._world.random_for("wait").random() < 0.5:
            scene.operator.start(scene.operator.accept_loss(shard))
        else:
            scene.promise.gone.remove(primary)

    def _aim(self, machine: Machine, step: str) -> None:
        self._reached[step] += 1
        for fault in self._outcome.plan.faults:
            if fault.step == step and fault.occurrence + 1 == self._reached[step]:
                assert isinstance(machine, SimulatedServer)
                self._outcome.steps[step] += self._strike(fault, machine)

    def _strike(self, fault: Fault, actor: SimulatedServer | None) -> bool:
        """Let a fault strike. At a step, the victim is mostly the `actor` that has reached it."""
        system, random = self._system, Random(fault.seed)
        shard = random.choice(system.shards[:1] + system.shards[: 0 if fault.is_chore else 2])
        primaries = [node for node in shard if node.is_primary]
        node = random.choice((primaries or shard) if fault.is_cause and random.random() < 0.8 else shard + primaries)
        victim: SimulatedServer = node
        if actor is not None and actor in system.servers and random.random() < 0.8:
            victim = actor
        elif system.sentinels and not fault.is_cause and random.random() < 0.1:
            victim = random.choice(system.sentinels)
        node = victim if isinstance(victim, SimulatedNode) else node
        has_struck = fault.effect(Strike(self._scene, random, victim, node, fault.is_permanent))
        if has_struck:
            self._scene.struck.add(fault.kind)
        (self._outcome.faults if has_struck else self._outcome.declined)[fault.kind] += 1
        return has_struck

    def _supervise(self, but: frozenset[Machine]) -> None:
        """Start each server again that has ended, for example after SIGTERM."""
        for server in self._system.servers:
            if server not in but:
                server.start()

    def _check_service(self, node: SimulatedNode, impose: Imposition) -> None:
        """End all faults but one. If the system can do without its node, it must serve all slots and end all moves."""
        system, scene = self._system, self._scene
        is_spare = not scene.operator.running and scene.promise.may_lose(node)
        system.heal()
        end = impose()
        if is_spare:
            self._world.note("keeps its fault", node.name, "fault")
            self._world.run(_AFTER_FAULTS_MS)
            scene.load.stop()
            scene.load.wait_until_served(frozenset([node]), partial(self._supervise, frozenset([node])))
            others = [each for each in system.nodes if each is not node]
            what = "the end of the slot moves"
            system.expect(lambda: not any(each.server.slot_exports for each in others), what, _MOVE_LIMIT_MS)
            scene.load.start()
        end()

    def _choose_between_copies(self) -> None:
        """If a primary has started empty and has served for long, an operator must give up its replica's data."""
        system, scene = self._system, self._scene
        for node in system.nodes:
            link = node.server.role.link if node.is_ready else None
            if link is not None and link.keeps_only_copy and scene.load.losses.may_give_up(node):
                scene.operator.start(scene.operator.accept_loss([node]))
                return

    def _heal_and_check(self, gone: frozenset[Machine]) -> None:
        system, scene = self._system, self._scene
        system.heal(without=gone)
        self._world.run(_AFTER_FAULTS_MS)
        scene.load.stop()

        def has_settled() -> bool:
            self._supervise(gone)
            if not scene.operator.running:
                self._choose_between_copies()
            if scene.operator.running or system.defect(gone):
                return False
            if system.shape.shards and scene.operator.has_inherited_move():
                # A replica that has missed the end of a move takes the slot back with its mark (loss 12).
                scene.operator.start(scene.operator.finish_moves())
            return not scene.operator.running

        def has_waiting_move() -> bool:
            """A source whose target has gone waits for `repl-timeout`, but must not hold requests meanwhile."""
            servers = [node.server for node in system.nodes if node.is_ready and node not in gone]
            return any(each.slot_exports for each in servers) and all(
                1 not in each.pauses.held_slots for each in servers
            )

        is_settled = self._world.run_until(has_settled, HEALED_LIMIT_MS, 100)
        rest_ms = system.nodes[0].server.config.repl_timeout * MS_PER_S - HEALED_LIMIT_MS
        if not is_settled and gone and rest_ms > 0 and has_waiting_move():
            self._world.run_until(lambda: not has_waiting_move(), rest_ms, 100)
            is_settled = self._world.run_until(has_settled, _WAIT_MS, 100)
        if not is_settled:
            operator = scene.operator
            stuck = [f"the operator cannot {name}: {operator.problem}" for name in operator.running]
            raise BrokenRule(f"not healed: {'; '.join(filter(None, [system.defect(gone), *stuck]))}")
        scene.load.check(gone)
        if self._users is not None:
            self._users.check(gone)


def shrink(failed: Outcome) -> Outcome:
    """Return a run with the same kind of failure, in whose plan each fault is needed."""
    smallest, plan = failed, failed.plan

    def fails_with(indexes: Sequence[int]) -> Sequence[int] | None:
        nonlocal smallest
        smaller = run_plan(attrs.evolve(plan, faults=tuple(plan.faults[index] for index in indexes)))
        if not smaller.failure or smaller.kind != failed.kind:
            return None
        smallest = smaller
        return indexes

    shrinking.shrink(range(len(plan.faults)), fails_with, math.inf)
    return smallest
