"""A node stops together with its clocks, is replaced, and goes on as if no time had passed."""

import pytest

from tests.simulation.mends import returning
from tests.simulation.operating import demand
from tests.simulation.sync import scenarios
from tests.simulation.sync.stage import REACTION_MS, REPLY_MS, SLOT, WITH_LEASES, Stage, cluster, leads
from trivet_deploy.internal.selftest.load.workloads import WORKLOADS
from trivet_deploy.internal.selftest.rules import watch_rules
from trivet_deploy.internal.selftest.seeds import faults
from trivet_deploy.internal.selftest.seeds.plan import Fault, SeedPlan
from trivet_deploy.internal.selftest.seeds.run import run_plan
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.servers import NODE_PORT
from trivet_node.server.slot_migration import fencing

pytestmark = pytest.mark.long

SOURCE, TARGET = 0, 1


@pytest.mark.parametrize("shards", [0, 2])
def test_a_replaced_primary_returns_no_old_value(simulate, shards):
    stage = Stage(simulate(Deployment(shards, appendfsync="always")))
    scenarios.read_on_a_frozen_primary(stage)
    stage.check()


def test_with_leases_it_returns_one_and_the_checks_find_that(simulate):
    stage = Stage(simulate(WITH_LEASES))
    scenarios.read_on_a_frozen_primary(stage)
    with pytest.raises(AssertionError, match=r"lost write|old data"):
        stage.check()


def test_with_leases_the_fault_of_the_seeds_finds_one_too():
    freezes = (Fault(faults.freeze, seed, 300, is_cause=True) for seed in range(1, 10))
    outcomes = (
        run_plan(SeedPlan(0, WITH_LEASES, ["log", "register"], (each,), 500, 0, duration_ms=500)) for each in freezes
    )
    assert any(each.kind in ("old data", "lost write", "not linearizable") for each in outcomes)


@pytest.mark.parametrize(("jump_ms", "is_known"), [(3000, True), (86_400_000, False)])
def test_only_a_jump_past_the_age_of_sessions_leaves_an_outcome_unknown(simulate, jump_ms, is_known):
    stage = Stage(simulate(Deployment()))
    replica = stage.replica
    stage.load.send(stage.primary, WORKLOADS["log"], SLOT, is_write=True, in_session=True)
    stage.run(REPLY_MS)
    repair = stage.cut([stage.load.machine], stage.system.nodes)
    write = stage.load.send(stage.primary, WORKLOADS["log"], SLOT, is_write=True, in_session=True)
    stage.primary.lose_power()
    stage.expect(lambda: leads(replica), "the failover")
    stage.run(REACTION_MS / 4)
    replica.clock.jump(jump_ms)
    stage.run(REACTION_MS / 4)
    repair()
    stage.expect(lambda: write.error, "the end of the request")
    assert ("has not run" in write.error) == is_known
    stage.check()


def freeze_at(stage, step, node):
    """The node loses its packets too, so that it hears of nothing when it goes on. Return what ends that loss."""
    world, repairs = stage.system.world, []

    def watch(_, reached):
        if reached == step and not repairs:
            node.freeze()
            repairs.append(stage.cut([node], stage.system.servers))

    world.step_watchers.append(watch)
    return lambda: repairs[0]()  # noqa: PLW0108 (the list is still empty)


def use_all_primaries(stage):
    """Write and read wherever a node regards itself as a primary."""
    nodes = [node for node in stage.system.nodes if node.is_running and node.is_primary]
    for send in (stage.read, stage.append, stage.read):
        for node in nodes:
            send(node)


def go_on_after_failover(stage, frozen, repair):
    """Write a new value, and thaw the node. It reaches the other shard, but not its own or the sentinels."""
    stage.expect(lambda: any(stage.append(node).succeeded for node in stage.system.nodes if node.is_running), "a write")
    stage.cut([frozen], [*stage.system.shard_of(frozen), *stage.sentinels])
    repair()
    frozen.thaw()
    stage.read(frozen)
    for _ in range(4):
        use_all_primaries(stage)
        stage.run(REACTION_MS / 4)
    stage.check()


@pytest.mark.parametrize(
    ("shard", "step"),
    [
        (SOURCE, "the source has sent the keys"),
        (SOURCE, "the members of the source have saved its offer"),
        (SOURCE, "the source permits the claim"),
        (SOURCE, "the source has learned of the claim, and still has the slots"),
        (TARGET, "the source permits the claim"),
        (TARGET, "the target has the keys on disk, and is about to save its claim"),
        (TARGET, "the target has announced its claim, which its replicas lack"),
    ],
)
def test_an_atomic_move_with_a_frozen_primary(simulate, shard, step):
    stage = Stage(simulate(cluster(2)))
    watch_rules(stage.system)
    frozen, successor = stage.system.shards[shard]
    repair = freeze_at(stage, f"slot move: {step}", frozen)
    target_id = stage.system.shards[TARGET][0].state.myself.id
    stage.ask(stage.primary, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target_id)
    stage.expect(lambda: leads(successor), "the failover")
    go_on_after_failover(stage, frozen, repair)


def open_slot(stage):
    (source, _), (target, _) = stage.system.shards
    demand(stage.system, target, "CLUSTER", "SETSLOT", SLOT, "IMPORTING", source.state.myself.id)
    demand(stage.system, source, "CLUSTER", "SETSLOT", SLOT, "MIGRATING", target.state.myself.id)


def migrate(stage, source, target, *options):
    return stage.ask(source, "MIGRATE", target.address, NODE_PORT, stage.key, 0, 700, "REPLACE", *options)


def finish_move(stage, source, target):
    def has_moved():
        migrate(stage, source, target)
        return stage.call(source, "CLUSTER", "COUNTKEYSINSLOT", SLOT) == 0

    assert stage.system.world.run_until(has_moved, 5 * REACTION_MS, 100)
    for node in (target, source):
        demand(stage.system, node, "CLUSTER", "SETSLOT", SLOT, "NODE", target.state.myself.id)


@pytest.mark.parametrize(
    ("shard", "step"),
    [
        (SOURCE, "MIGRATE is about to send the keys"),
        (SOURCE, "MIGRATE has the replies, and has not deleted the keys"),
        (TARGET, "MIGRATE is about to send the keys"),
        (TARGET, "the target has run RESTORE-ASKING, and has not replied"),
    ],
)
def test_a_move_key_by_key_with_a_frozen_primary(simulate, shard, step):
    stage = Stage(simulate(cluster(2)))
    watch_rules(stage.system)
    primaries = [nodes[0] for nodes in stage.system.shards]
    frozen, successor = stage.system.shards[shard]
    open_slot(stage)
    repair = freeze_at(stage, f"key move: {step}", frozen)
    migrate(stage, *primaries)
    stage.expect(lambda: leads(successor), "the failover")
    primaries[shard] = successor
    stage.run(REACTION_MS / 4)
    finish_move(stage, *primaries)
    go_on_after_failover(stage, frozen, repair)


def deliver_a_late_key(stage):
    """The source restarts while its MIGRATE is under way, and its time of day is set back meanwhile."""
    (source, _), (target, _) = stage.system.shards
    open_slot(stage)
    # COPY sends no FENCE, so the target does not know whose connection this is.
    migrate(stage, source, target, "COPY")
    stage.run(100)
    (pipe,) = [
        each.output for each in source.interface.connections() if each.getpeername() == (target.address, NODE_PORT)
    ]
    deliver, late = pipe.receive, []
    pipe.receive = late.append
    migrate(stage, source, target)
    stage.run(100)
    source.clock.offset_ms -= 86_400_000
    stage.restart(source)
    stage.expect(lambda: leads(source), "the source to serve again")
    stage.write(source)
    finish_move(stage, source, target)
    deliver(b"".join(piece for piece in late if isinstance(piece, bytes)))
    stage.run(100)
    stage.check()


def test_a_late_key_of_an_earlier_process_overwrites_nothing(simulate):
    deliver_a_late_key(Stage(simulate(Deployment(shards=2, appendfsync="always"))))


@pytest.mark.interpreted
def test_without_a_fence_it_overwrites_a_write_and_the_checks_find_that(simulate, monkeypatch):
    stage = Stage(simulate(Deployment(shards=2, appendfsync="always")))
    monkeypatch.setattr(fencing, "request", returning(b""))
    with pytest.raises(AssertionError, match="lost write"):
        deliver_a_late_key(stage)
