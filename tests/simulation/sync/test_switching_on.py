"""The mode is switched on shard by shard, as in an upgrade, while slots move and nodes fail."""

import pytest

from tests.simulation.operating import KEY, configure, demand, logged_at, run_until_info
from tests.simulation.sync.stage import SLOT, leads
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, Deployment

pytestmark = pytest.mark.long

SAVES_CLAIM = "slot move: the target has the keys on disk, and is about to save its claim"
ACCEPTED = "shard configuration: a sentinel has saved an acceptance"


def switch_on(system, nodes):
    for node in nodes:
        node.settings["replication-mode"] = "sync"
    configure(system, [node for node in nodes if node.is_ready], "replication-mode", "sync")


def move(system, source, target):
    system.ask(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)


def at_step(system, step, action):
    """Call `action` once, when a server reaches `step`. Return a list that is not empty from then on."""
    calls = []
    system.world.step_watchers.append(lambda _, reached: reached == step and not calls and calls.append(action()))
    return calls


def with_synchronous_target(simulate):
    system = simulate(Deployment(shards=3, mode="async", appendfsync="always"))
    (source, _), (target, _), _ = system.shards
    demand(system, source, "SET", KEY, "old")
    switch_on(system, system.shards[1][::-1])
    run_until_info(system, target, sync_members="2")
    return system, source, target


def check_one_owner(system):
    system.mode = "sync"
    system.heal()
    system.expect(lambda: all(node.is_ready for node in system.nodes), "the start")
    system.world.run(1000)
    switch_on(system, system.nodes)
    system.wait_until_whole()
    (owner,) = [node for node in system.nodes if node.claims(SLOT)]
    assert system.call(owner, "GET", KEY) == b"old"


@pytest.mark.release
@pytest.mark.parametrize("restarts", [False, True], ids=["takes the slot back", "restarts"])
def test_a_source_waits_for_a_failed_target_that_has_the_slot_in_its_ledger(simulate, restarts):
    """Otherwise both shards would keep the slot against each other for ever, and acknowledge writes to it."""
    system, source, target = with_synchronous_target(simulate)

    def interfere():
        system.world.cut(system.shards[1], system.others(*system.shards[1]))
        if restarts:
            source.kill()
            source.settings["replication-mode"] = "sync"
            system.world.after(10, source.start)

    calls = at_step(system, SAVES_CLAIM, interfere)
    move(system, source, target)
    system.expect(lambda: calls, "the claim")
    system.world.run(5 * DOWN_AFTER_MS)
    switch_on(system, system.shards[0][::-1])
    system.world.run(3 * DOWN_AFTER_MS)
    reasons = [system.info(node)["sync_reason"] for node in system.shards[0] if node.is_primary]
    check_one_owner(system)
    assert f"{target.address}:{target.port} has not confirmed the slots" in reasons[0]


def test_a_source_waits_for_a_failed_target_that_had_no_slots_until_it_is_forgotten(simulate):
    system = simulate(Deployment(shards=1, mode="async"))
    source = system.nodes[0]
    system.shards.append([])
    target = system.add_node(system.shards[1])
    target.settings["replication-mode"] = "sync"
    target.start()
    system.expect(lambda: target.is_ready, "the start")
    demand(system, target, "CLUSTER", "MEET", source.address, source.port)
    system.world.run(1000)
    at_step(system, SAVES_CLAIM, lambda: system.world.cut([target], system.others(target)))
    move(system, source, target)
    system.world.run(5 * DOWN_AFTER_MS)
    switch_on(system, system.shards[0][::-1])
    system.world.run(DOWN_AFTER_MS)
    assert target.claims(SLOT)
    assert "CLUSTER FORGET" in system.info(source)["sync_reason"]
    for node in system.shards[0]:
        demand(system, node, "CLUSTER", "FORGET", target.state.myself.id)
    run_until_info(system, source, sync_members="2")


@pytest.mark.release
def test_no_slot_is_handed_over_while_the_sentinels_vote_on_the_first_configuration(simulate):
    """After a crash, the source would find that configuration decided, and begin a ledger with the moved slot."""
    system, source, target = with_synchronous_target(simulate)
    repairs = at_step(system, ACCEPTED, lambda: system.world.cut(system.sentinels, [source], both_ways=False))
    switch_on(system, [source])
    system.expect(lambda: repairs, "the vote")
    others = system.shards[1] + system.shards[2]
    at_step(system, SAVES_CLAIM, lambda: (source.kill(), system.world.cut([source], others)))
    move(system, source, target)
    system.world.run(300)
    has_moved = target.claims(SLOT)
    source.start()
    repairs[0]()
    system.world.run(3 * DOWN_AFTER_MS)
    check_one_owner(system)
    assert not has_moved
    assert not any(logged_at(node, "Another node may claim slots") for node in system.nodes)


@pytest.mark.release
@pytest.mark.parametrize("is_named", [False, True], ids=["replica without a mode", "replica with async"])
def test_the_primary_fails_when_the_first_configuration_may_be_decided(simulate, is_named):
    """A later vote finds that version, and goes back to the data of the former primary."""
    system = simulate(Deployment(mode="async", appendfsync="always"))
    primary, replica = system.nodes
    if not is_named:
        del replica.settings["replication-mode"]
        replica.kill()
        replica.start()
        system.world.run(1000)
    demand(system, primary, "SET", KEY, "old")
    at_step(system, ACCEPTED, primary.kill)
    system.ask(primary, "CONFIG", "SET", "replication-mode", "sync")
    system.world.run(4 * DOWN_AFTER_MS)
    assert (system.call(replica, "SET", KEY, "new", limit_ms=5000) == b"OK") == is_named
    system.mode = "sync"
    switch_on(system, system.nodes)
    system.world.run(1000)
    system.heal()
    system.wait_until_whole()
    assert system.call(primary, "GET", KEY) == b"old"
    assert any(path.startswith("replaced-") for path in replica.storage.files()) or not is_named


def test_the_end_of_the_mode_does_not_bring_back_a_primary_whose_successor_is_cut_off(simulate):
    system = simulate(Deployment(2, appendfsync="always"))
    former, successor = system.shards[0]
    system.world.cut([successor], system.nodes)
    former.kill()
    system.expect(lambda: leads(successor), "the failover")
    assert system.call(successor, "SET", "b", 1) == b"OK"
    former.start()
    system.world.run(500)
    for node in system.nodes:
        demand(system, node, "CONFIG", "SET", "replication-mode", "async")
        node.settings["replication-mode"] = "async"
    system.world.run(500)
    successor.kill()
    system.world.run(5000)
    assert system.call(former, "SET", "{b}other", 2, limit_ms=5000) != b"OK"
    system.heal()
    system.world.run(5000)
    (primary,) = [node for node in system.shards[0] if node.is_primary]
    assert system.call(primary, "GET", "b") == b"1"
    assert system.info(primary).get("sync_state") != "active"
