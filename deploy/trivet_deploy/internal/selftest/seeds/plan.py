"""From a seed to a plan: the shape of a system, and its faults.

A plan has a theme, which is one protocol. It starts that protocol, aims some faults at its named steps, and adds other
faults at random times. Each fault has its own seed, so it stays much the same when another one is left out.

Every third seed is an operator's day instead: a few chores and mishaps that follow each other in one shard, with fewer
faults around them. It lasts until the servers that it has stopped are back.

Two in three plans run the default: synchronous replication with `appendfsync always`. Each of their writes waits for
disks, so most of them have disks that take their time. The other plans draw another mode or another fsync policy.

In a third of the plans with synchronous replication, nodes are the voters, and some come and go. In many, the nodes
name no mode.

Two in three plans with synchronous replication also get sessions, and further faults at the steps of their receipts.
Most plans that stay in that mode get clocks that stop, jump or drift without a bound. Some set leases instead.
In some plans, work takes time during the faults, or the nodes have much data. Some end with heavy work for the healed
system. Half of the plans that fit a shipped configuration run with its settings, and not with the short timeouts of the
others.

Any change here, or in a protocol, changes what each seed does. So no test may depend on the run of a certain seed.
"""

from collections.abc import Callable, Sequence
from random import Random
from typing import Final

import attrs

from trivet_deploy.internal.selftest.load.driver import choose_workloads
from trivet_deploy.internal.selftest.seeds import actions, day, faults, much_data, stored_files, voters, wrong_starts
from trivet_deploy.internal.selftest.seeds.heavy_work import WORKS
from trivet_deploy.internal.selftest.seeds.idle_shard import ABSENCES
from trivet_deploy.internal.selftest.seeds.strike import Strike
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, Deployment
from trivet_deploy.model.settings import SHIPPED
from trivet_wire.host.steps import declared_steps

FAULTS_MS: Final = 5000
_MUCH_DATA_CHANCE: Final = 0.08
_DEFAULT_CHANCE: Final = 2 / 3
_LEASE_CHANCE: Final = 0.15
_NODE_VOTERS_CHANCE: Final = 1 / 3

Effect = Callable[[Strike], bool]

# For each kind: its weight among the faults at random times, and among those at named steps.
_WEIGHTS: Final[dict[Effect, tuple[int, int]]] = {
    faults.kill: (5, 5),
    faults.terminate: (1, 0),
    faults.pause: (4, 4),
    voters.stop_voters: (2, 2),
    faults.isolate: (3, 6),
    faults.partition: (6, 4),
    faults.abandon: (3, 8),
    faults.reset_connections: (2, 1),
    faults.close_connections: (2, 1),
    faults.refuse_connections: (3, 3),
    faults.power_failure: (4, 2),
    faults.shard_power_failure: (1, 0),
    faults.lost_files: (3, 0),
    voters.lost_votes: (1, 0),
    stored_files.zeros_at_the_end: (2, 1),
    stored_files.flipped_bit: (2, 0),
    stored_files.cut_end: (2, 0),
    stored_files.older_copy: (2, 0),
    stored_files.rolled_back_disk: (3, 0),
    stored_files.old_append_only_file: (2, 0),
    wrong_starts.second_node: (1, 0),
    wrong_starts.dropped_append_only_file: (1, 0),
    wrong_starts.misplaced_snapshot: (1, 0),
    faults.bad_disk: (2, 1),
    much_data.slow_fsyncs: (1, 1),
    faults.clock_step: (2, 0),
    actions.failover: (4, 1),
    actions.sentinel_failover: (2, 0),
    actions.sentinel_reset: (1, 0),
    actions.mode_switch: (1, 0),
    actions.rewrite: (1, 0),
    actions.client_pause: (4, 0),
    actions.slot_move: (3, 0),
    actions.key_move: (1, 0),
    actions.new_replica: (1, 0),
    actions.removed_replica: (1, 0),
}
# These last from the beginning of a run.
_CONDITIONS: Final = (faults.slow_scripts, faults.different_clocks)
_CLOCK_FAULTS: Final = (faults.freeze, faults.freeze, faults.clock_drift, faults.clock_drift, faults.clock_jump)
_SYNCHRONOUS_PROTOCOLS: Final = ("slot move:", "key move:", "sync:", "shard configuration:")
_SLOW_STEPS: Final = (much_data.slow_loads, much_data.slow_snapshots, much_data.slow_transfers, much_data.slow_fsyncs)

_ONE_SYNC: Final = Deployment()
_ONE_ASYNC: Final = Deployment(mode="async")
_SHARDS_SYNC: Final = Deployment(shards=2)
_SHARDS_ASYNC: Final = Deployment(shards=2, mode="async")
_VOTING: Final = Deployment(shards=3, sentinels=0, mode="async")
# Small systems need less time for the same faults in one shard.
_SYNC: Final = (*[_ONE_SYNC] * 6, Deployment(shards=1), _SHARDS_SYNC, _SHARDS_SYNC, Deployment(shards=3))
_MOVING: Final = (*[_SHARDS_SYNC] * 4, Deployment(shards=3), _SHARDS_ASYNC, _VOTING, _VOTING)
_ALL: Final = (_ONE_SYNC, _ONE_SYNC, _ONE_ASYNC, _SHARDS_SYNC, _SHARDS_ASYNC, _VOTING)
_COME_AND_GO: Final = (actions.new_replica, actions.removed_replica, voters.lost_votes, day.empty_replica)
_FAILURES: Final = (faults.kill, faults.isolate, faults.pause)


@attrs.frozen
class Theme:
    """`protocols` are the beginnings of the names of its steps. One of the `causes` starts them."""

    weight: int
    protocols: tuple[str, ...]
    shapes: Sequence[Deployment]
    causes: Sequence[Effect]

    def steps(self) -> list[str]:
        return [step for step in declared_steps() if step.startswith(self.protocols)]


THEMES: Final = (
    Theme(5, ("slot move:",), _MOVING, [actions.slot_move]),
    Theme(5, ("key move:",), _MOVING, [actions.key_move]),
    Theme(5, ("sync:", "shard configuration:"), _SYNC, [*_FAILURES, faults.terminate, actions.failover]),
    Theme(2, ("sync: the primary", "shard configuration:"), _SYNC, [actions.mode_switch]),
    Theme(3, ("sentinel ",), (_ONE_ASYNC, _SHARDS_ASYNC, _ONE_SYNC), [*_FAILURES, actions.sentinel_failover]),
    Theme(2, ("role:", "partial synchronization:"), _ALL, [*_FAILURES, actions.failover]),
    Theme(2, ("election:", "manual failover:"), (_VOTING,), [*_FAILURES, actions.failover, actions.failover]),
    Theme(1, ("FAILOVER:", "sync: the primary asks a member"), (_ONE_ASYNC, _ONE_SYNC), [actions.handover]),
    Theme(2, ("full synchronization:",), _ALL, [actions.new_replica, actions.new_replica, faults.power_failure]),
    Theme(1, ("rewrite:",), _ALL, [actions.rewrite]),
)
# No plan has this theme alone: the load's sessions start the protocol, and its causes make them resume.
RECEIPTS: Final = Theme(0, ("receipts:",), _SYNC, [faults.reset_connections, actions.client_pause, actions.failover])


# The least and the most time from one event of a day to the next.
_OVERLAPPING: Final = (0, 8)
_AT_ONCE: Final = (20, 700)
_SOON: Final = (500, 2500)
_AFTER_RESTART: Final = (2000, 4000)
_LATER: Final = (5000, 7000)
_ALONE: Final = Deployment(sentinels=0, mode="async")
_THREE_ASYNC: Final = Deployment(shards=3, mode="async")
_CLUSTERS: Final = (_SHARDS_ASYNC, _SHARDS_ASYNC, _THREE_ASYNC, _VOTING, _SHARDS_SYNC)
_ANY: Final = (*_CLUSTERS, _ONE_ASYNC, _ONE_ASYNC, _ONE_SYNC, _ALONE)
_MISHAPS: Final = (
    day.replica_power_failure,
    day.outage,
    day.quick_restart,
    day.empty_disk,
    day.restart_of_everything,
    day.taken_address,
    day.full_disk,
)
_CHORES: Final = (actions.new_replica, day.other_shard, actions.handover, actions.slot_move, actions.removed_replica)
# A new replica that comes just after one of these waits for it, or competes with it.
_COPIES: Final = (day.empty_replica, day.empty_replica, actions.rewrite, actions.slot_move)
_HANDOVERS: Final = (actions.handover, actions.sentinel_failover, actions.sentinel_failover)


@attrs.frozen
class Day:
    """Each of its `events` is a time after the previous one, and a choice of faults. `replicas` is a choice, too.

    With `has_much_data`, some of the steps that grow with the data are always slow.
    """

    weight: int
    shapes: Sequence[Deployment]
    events: Sequence[tuple[tuple[int, int], Sequence[Effect]]]
    replicas: Sequence[int] = (1, 1, 2)
    has_much_data: bool = False


DAYS: Final = (
    Day(2, _CLUSTERS, [(_AT_ONCE, [much_data.slow_snapshots]), (_SOON, [day.other_shard]), (_AT_ONCE, [day.outage])]),
    Day(
        2,
        _ANY,
        [(_AT_ONCE, [much_data.slow_snapshots]), (_SOON, [actions.new_replica]), (_SOON, [day.outage])],
        (0, 0, 1),
    ),
    Day(1, _ANY, [(_AT_ONCE, [much_data.slow_snapshots]), (_SOON, [day.empty_replica]), (_SOON, [day.outage])]),
    Day(3, _ANY, [(_AT_ONCE, [day.absent_replica, actions.handover]), (_SOON, [day.restart_of_everything])]),
    Day(3, _ANY, [(_SOON, [day.empty_disk])]),
    Day(2, (*_CLUSTERS, _THREE_ASYNC, Deployment(shards=3)), [(_SOON, [day.blocked_bus_port])]),
    Day(1, (*_ANY, *[_VOTING] * 4), [(_SOON, [day.full_disk])]),
    Day(2, _ANY, [(_SOON, [day.failed_fsyncs]), (_AFTER_RESTART, [faults.shard_power_failure])]),
    Day(3, _ANY, [(_AT_ONCE, [much_data.busy_disks])]),
    Day(2, _ANY, [(_AT_ONCE, [much_data.busy_disks]), (_SOON, (*_CHORES, actions.rewrite, day.outage))]),
    Day(2, _ANY, [(_SOON, [day.taken_address])], (1, 2)),
    Day(1, (*_CLUSTERS, *[_SHARDS_SYNC] * 3), [(_AT_ONCE, [day.distant_replica]), *[(_SOON, [actions.slot_move])] * 2]),
    Day(
        2,
        (*_CLUSTERS, _ONE_SYNC, *[Deployment(mode="async", has_priorities=True)] * 6),
        [(_SOON, [actions.handover]), (_OVERLAPPING, _HANDOVERS), (_AT_ONCE, _HANDOVERS)],
        (2,),
    ),
    Day(
        1,
        (Deployment(shards=1), Deployment(shards=1, mode="async"), _ONE_ASYNC),
        [(_AT_ONCE, [day.absent_replica]), (_AT_ONCE, [actions.new_replica]), (_LATER, [day.outage])],
    ),
    Day(1, (_ONE_ASYNC, _ALONE, _SHARDS_ASYNC), [(_SOON, [day.replica_power_failure])] * 2),
    Day(2, _ANY, [(_SOON, _CHORES + _MISHAPS)] * 3),
    Day(1, (*_ANY, _ALONE, _ALONE), [(_SOON, [stored_files.restart_during_backup])]),
    Day(3, (*_ANY, *[_ONE_ASYNC] * 5), [(_AT_ONCE, [day.quick_restart, day.empty_disk])], has_much_data=True),
    Day(
        1,
        _ANY,
        [(_AT_ONCE, _COPIES), (_AT_ONCE, [actions.new_replica]), (_SOON, _CHORES + _MISHAPS)],
        has_much_data=True,
    ),
)


@attrs.frozen
class Fault:
    """It strikes at `time_ms`, or when a process reaches `step` for the time that `occurrence` counts from 0."""

    effect: Effect
    seed: int
    time_ms: int = 0
    step: str = ""
    occurrence: int = 0
    is_permanent: bool = False
    # Whether it prefers a primary.
    is_cause: bool = False
    # Whether it belongs to the events of a day, which all concern the first shard.
    is_chore: bool = False

    @property
    def kind(self) -> str:
        return self.effect.__name__.replace("_", " ")

    def __str__(self) -> str:
        moment = f'at "{self.step}" ({self.occurrence + 1}. time)' if self.step else f"after {self.time_ms} ms"
        return f"{self.kind} {moment}"


@attrs.frozen
class SeedPlan:
    """A piece of the network takes up to `latency_us`, and is divided with the probability `split_chance`."""

    seed: int
    shape: Deployment
    workloads: Sequence[str]
    faults: tuple[Fault, ...]
    latency_us: int
    split_chance: float
    duration_ms: int = FAULTS_MS
    # Whether most requests use sessions. That needs synchronous replication.
    has_sessions: bool = False
    # A name in WORKS, or None.
    heavy_work: str | None = None
    # A name in ABSENCES, or None.
    idle_absence: str | None = None


def plan_of(seed: int) -> SeedPlan:
    random = Random(f"{seed} plan")
    draw, is_default = _plan_protocol if seed % 3 else _plan_day, random.random() < _DEFAULT_CHANCE
    plan = draw(seed, random)
    while not (plan.shape.sentinels if is_default else not plan.shape.is_default):
        plan = draw(seed, random)
    if is_default:
        plan = attrs.evolve(plan, shape=attrs.evolve(plan.shape, mode="sync", appendfsync="always", settings={}))
    plan = _add_voters(plan, Random(f"{seed} voters"))
    for add in (_add_fsyncs, _add_sessions, _add_work, _add_absence, _add_clocks, _add_configuration):
        plan = add(plan, random)
    return attrs.evolve(plan, faults=tuple(sorted(plan.faults, key=lambda fault: (fault.step, fault.time_ms))))


def _add_voters(plan: SeedPlan, random: Random) -> SeedPlan:
    shape = plan.shape
    if shape.mode != "sync":
        return plan
    has_node_voters = random.random() < _NODE_VOTERS_CHANCE
    shape = attrs.evolve(shape, names_mode=not shape.replicas or random.random() < (0.3 if has_node_voters else 0.7))
    if not has_node_voters:
        loss = Fault(voters.new_voters, random.getrandbits(32), random.randrange(plan.duration_ms))
        return attrs.evolve(plan, shape=shape, faults=(*plan.faults, loss) if random.random() < 0.1 else plan.faults)
    shards = shape.shards if shape.shards > 1 else random.choice((1, 1, 2, 3))
    shape = attrs.evolve(shape, shards=shards, sentinels=0, replicas=max(shape.replicas, 2 if shards == 1 else 1))
    changes = random.choices(_COME_AND_GO, k=random.choice((0, 1, 2, 3)))
    chosen = [Fault(effect, random.getrandbits(32), random.randrange(plan.duration_ms)) for effect in changes]
    return attrs.evolve(plan, shape=shape, workloads=choose_workloads(random, shape), faults=(*plan.faults, *chosen))


def _add_configuration(plan: SeedPlan, random: Random) -> SeedPlan:
    shape = plan.shape
    kind = (shape.shards > 0, shape.sentinels, shape.mode == "sync")
    names = [
        name for name, each in SHIPPED.items() if (each.shape.is_cluster, each.shape.sentinels, each.is_sync) == kind
    ]
    if not names or shape.appendfsync not in ("everysec", "always") or random.random() < 0.5:
        return plan
    shape = attrs.evolve(shape, shipped=random.choice(names))
    later = tuple(attrs.evolve(fault, time_ms=fault.time_ms * shape.time_scale) for fault in plan.faults)
    return attrs.evolve(plan, shape=shape, faults=later, duration_ms=plan.duration_ms * shape.time_scale)


def _add_clocks(plan: SeedPlan, random: Random) -> SeedPlan:
    """Leases and asynchronous replication assume that monotonic clocks run at about the same rate."""
    effects = [fault.effect for fault in plan.faults]
    if plan.shape.mode != "sync" or actions.mode_switch in effects:
        return plan
    if random.random() < _LEASE_CHANCE:
        settings = {**plan.shape.settings, "replica-lease-milliseconds": 200}
        return attrs.evolve(plan, shape=attrs.evolve(plan.shape, settings=settings))
    # A fault that strikes at a step of a protocol, or just after another one, meets a move or a failover.
    themes = [theme for theme in THEMES if any(cause in effects for cause in theme.causes)]
    steps = [step for theme in themes for step in theme.steps() if step.startswith(_SYNCHRONOUS_PROTOCOLS)]
    steps = [fault.step for fault in plan.faults if fault.step] + random.sample(steps, min(2, len(steps)))
    times_ms = [random.randrange(plan.duration_ms), *(fault.time_ms for fault in plan.faults if fault.time_ms)]
    chosen = list(plan.faults)
    for effect in random.choices(_CLOCK_FAULTS, k=random.choice((0, 1, 2, 3, 4))):
        if steps and random.random() < 0.5:
            chosen.append(Fault(effect, random.getrandbits(32), 0, random.choice(steps), random.choice((0, 0, 1))))
        else:
            time_ms = random.choice(times_ms) + int(random.expovariate(1 / 200))
            chosen.append(Fault(effect, random.getrandbits(32), time_ms, is_cause=random.random() < 0.5))
    return attrs.evolve(plan, faults=tuple(chosen))


def _add_fsyncs(plan: SeedPlan, random: Random) -> SeedPlan:
    chosen = list(plan.faults)
    if random.random() < (0.7 if plan.shape.is_default else 0.1):
        chosen.insert(0, Fault(much_data.ordinary_disks, random.getrandbits(32)))
    if plan.shape.is_default and random.random() < 0.1:
        chosen.append(Fault(much_data.slow_fsyncs, random.getrandbits(32), random.randrange(plan.duration_ms)))
    return attrs.evolve(plan, faults=tuple(chosen))


def _add_work(plan: SeedPlan, random: Random) -> SeedPlan:
    if random.random() < 0.15:
        plan = attrs.evolve(plan, faults=(Fault(faults.slow_work, random.getrandbits(32)), *plan.faults))
    return attrs.evolve(plan, heavy_work=random.choice(list(WORKS))) if random.random() < 0.2 else plan


def _draw_much_data(random: Random) -> list[Fault]:
    """The large values come first, so that they mostly reach the replicas at full speed."""
    effects = random.sample(_SLOW_STEPS, random.choice((1, 1, 2, 3)))
    slow = [Fault(effect, random.getrandbits(32), 200, is_cause=True, is_chore=True) for effect in effects]
    return [Fault(much_data.large_values, random.getrandbits(32), random.choice((0, 0, 0, 300))), *slow]


def _add_absence(plan: SeedPlan, random: Random) -> SeedPlan:
    """With synchronous replication, an absent replica is no member any more, and must not be promoted."""
    may_fail_over = plan.shape.mode == "async" and (plan.shape.sentinels or plan.shape.shards)
    if may_fail_over and random.random() < 1 / 3:
        return attrs.evolve(plan, idle_absence=random.choice(list(ABSENCES)))
    return plan


def _add_sessions(plan: SeedPlan, random: Random) -> SeedPlan:
    if plan.shape.mode != "sync" or random.random() < 1 / 3:
        return plan
    chosen = list(plan.faults)
    for effect in random.choices(list(_WEIGHTS), [each for _, each in _WEIGHTS.values()], k=random.randint(0, 2)):
        # The load reaches these steps up to a hundred times.
        step, occurrence = random.choice(RECEIPTS.steps()), random.randrange(random.choice((3, 10, 40)))
        is_permanent = random.random() < 0.3
        chosen.append(Fault(effect, random.getrandbits(32), 0, step, occurrence, is_permanent))
    for effect in random.choices(RECEIPTS.causes, k=random.randint(0, 1)):
        chosen.append(Fault(effect, random.getrandbits(32), random.randrange(plan.duration_ms // 2), is_cause=True))
    return attrs.evolve(plan, faults=tuple(chosen), has_sessions=True)


def _plan_day(seed: int, random: Random) -> SeedPlan:
    (theme,) = random.choices(DAYS, [each.weight for each in DAYS])
    shape = random.choice(theme.shapes)
    storage = random.choice(("everysec", "everysec", "always", *([""] * (shape.mode == "async"))))
    settings = {"save": ""} if not storage and random.random() < 0.5 else {}
    shape = attrs.evolve(shape, replicas=random.choice(theme.replicas), appendfsync=storage, settings=settings)
    chosen = _draw_much_data(random) if theme.has_much_data or random.random() < _MUCH_DATA_CHANCE else []
    time_ms = 500
    for pause_ms, effects in theme.events:
        time_ms += random.randint(*pause_ms)
        fault = Fault(random.choice(effects), random.getrandbits(32), time_ms, is_permanent=random.random() < 0.6)
        chosen.append(attrs.evolve(fault, is_cause=True, is_chore=True))
    duration_ms = time_ms + 2 * DOWN_AFTER_MS
    for effect in random.choices(
        list(_WEIGHTS), [each for each, _ in _WEIGHTS.values()], k=random.choice((0, 0, 1, 2))
    ):
        chosen.append(Fault(effect, random.getrandbits(32), random.randrange(duration_ms)))
    latency_us = random.choice((500, 2000, 10_000))
    return SeedPlan(seed, shape, choose_workloads(random, shape), tuple(chosen), latency_us, 0, duration_ms)


def _plan_protocol(seed: int, random: Random) -> SeedPlan:
    (theme,) = random.choices(THEMES, [each.weight for each in THEMES])
    shape = random.choice(theme.shapes)
    storage = ("everysec", "everysec", "always", "no", *([""] * 2 if shape.mode == "async" else []))
    shape = attrs.evolve(shape, replicas=random.choice((1, 1, 2)), appendfsync=random.choice(storage))
    kinds = list(_WEIGHTS)
    timed_weights, aimed_weights = zip(*_WEIGHTS.values(), strict=True)
    heals = random.random() < 0.4

    def draw(effect: Effect) -> Fault:
        return Fault(effect, random.getrandbits(32), is_permanent=not heals and random.random() < 0.7)

    chosen = [draw(effect) for effect in _CONDITIONS if random.random() < 0.3]
    chosen += _draw_much_data(random) if random.random() < _MUCH_DATA_CHANCE else []
    for effect in random.choices(kinds, aimed_weights, k=random.randint(1, 3)):
        step, occurrence = random.choice(theme.steps()), random.choice((0, 0, 0, 1, 2))
        chosen.append(attrs.evolve(draw(effect), step=step, occurrence=occurrence))
    for number, effect in enumerate(random.choices(theme.causes, k=random.randint(1, 3))):
        time_ms = random.randint(300, 600 + number * 1500)
        chosen.append(attrs.evolve(draw(effect), time_ms=time_ms, is_permanent=False, is_cause=True))
    time_ms = 0
    for effect in random.choices(kinds, timed_weights, k=random.randint(0, 6)):
        # Many faults hit while the system reacts to the previous one.
        time_ms += random.choice((0, DOWN_AFTER_MS, random.randint(0, 2000))) + int(random.expovariate(1 / 80))
        chosen.append(attrs.evolve(draw(effect), time_ms=time_ms % (FAULTS_MS - DOWN_AFTER_MS)))
    latency_us, split_chance = random.choice((500, 2000, 10_000, 30_000)), random.choice((0, 0, 0.05))
    return SeedPlan(seed, shape, choose_workloads(random, shape), tuple(chosen), latency_us, split_chance)
