"""The target of a move fails, and its replica has missed the claim."""

import pytest

from tests.simulation.operating import KEY, demand
from trivet_deploy.internal.selftest.excuses import Reason
from trivet_deploy.internal.selftest.rules import served, watch_rules
from trivet_deploy.internal.selftest.system import Deployment
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

SLOT = key_slot(KEY.encode())


def test_the_replica_keeps_the_shard_if_it_is_elected_in_the_epoch_of_the_claim(simulate):
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    watch_rules(system)
    source = next(shard[0] for shard in system.shards if shard[0].claims(SLOT))
    target, replica = next(shard for shard in system.shards if source not in shard)
    step = "slot move: the target has the keys on disk, and is about to save its claim"

    def cut_off(_, reached):
        if reached == step:
            system.world.cut([target], system.others(target))
            source.pause()

    system.world.step_watchers.append(cut_off)
    demand(system, source, "SET", KEY, "kept")
    system.ask(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    system.expect(lambda: target.claims(SLOT), "the claim")
    system.world.run(3000)
    source.resume()
    system.expect(lambda: replica.is_primary, "the election")
    assert replica.state.myself.config_epoch == target.state.myself.config_epoch
    system.heal()
    system.wait_until_whole()
    assert replica.is_primary


def test_the_replica_keeps_its_writes_if_it_is_elected_in_the_epoch_of_setslot(simulate):
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    watch_rules(system)
    (target, replica), (source, _), _ = system.shards
    slot = source.state.myself.slots.bit_length() - 1
    demand(system, target, "CLUSTER", "SETSLOT", slot, "IMPORTING", source.state.myself.id)
    system.world.run(500)
    system.world.cut([target], system.others(target))
    demand(system, target, "CLUSTER", "SETSLOT", slot, "NODE", target.state.myself.id)
    system.expect(lambda: served(replica), "the election")
    assert replica.state.myself.config_epoch == target.state.myself.config_epoch
    assert set(system.excuses.counts()) == {Reason.SHARED_EPOCH}
    demand(system, replica, "SET", KEY, "kept")
    system.heal()
    system.world.run(3000)
    assert system.call(replica, "GET", KEY) == b"kept"
    assert not target.is_primary


@pytest.mark.release
@pytest.mark.parametrize("choose", [min, max], ids=["smaller ID", "greater ID"])
def test_a_replaced_primary_does_not_win_with_the_epoch_of_its_last_import(simulate, choose):
    """Both claims are unconfirmed, because the only other primary is paused. The IDs must not decide."""
    system = simulate(Deployment(shards=2, mode="async"))
    (source, _), shard = system.shards
    target = choose(shard, key=lambda node: node.state.myself.id)
    (replica,) = [node for node in shard if node is not target]
    if not target.is_primary:
        demand(system, target, "CLUSTER", "FAILOVER")
        system.expect(lambda: served(target), "the handover")
        system.wait_until_whole()

    def cut_off(_, reached):
        if reached == "slot move: the target has announced its claim, which its replicas lack":
            system.world.cut([target], system.others(target))

    system.world.step_watchers.append(cut_off)
    system.ask(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    system.expect(lambda: served(replica), "the failover")
    assert replica.state.myself.config_epoch == target.state.myself.config_epoch
    demand(system, replica, "SET", "a", "kept")
    for node in system.shards[0]:
        node.pause()
    system.expect(lambda: not served(replica), "the successor to miss the majority")
    # Their messages from before that must not decide.
    for connection in replica.interface.connections() + target.interface.connections():
        connection.reset()
    system.world.network.heal()
    system.world.run(2500)
    system.heal()
    system.wait_until_whole()
    assert system.call(replica, "GET", "a") == b"kept"


def test_a_second_successor_takes_the_slots_of_the_first(simulate):
    """The first one has missed an import. The second replaces the old primary, which has kept only that slot."""
    system = simulate(Deployment(shards=2, replicas=2, sentinels=0, mode="async"))
    (old, first, second), (source, _) = system.shards
    slot = source.state.myself.slots.bit_length() - 1
    heal = system.world.cut([first], [old])
    system.world.cut([first], [second, *system.shards[1]])
    for node in (old, source):
        demand(system, node, "CLUSTER", "SETSLOT", slot, "NODE", old.state.myself.id)
    demand(system, first, "CLUSTER", "FAILOVER", "TAKEOVER", 100)
    heal()
    system.expect(lambda: second.state.nodes[old.state.myself.id].slots == 1 << slot, "news of the first failover")
    demand(system, second, "CLUSTER", "FAILOVER", "TAKEOVER")
    system.heal()
    system.wait_until_whole()
    assert second.claims(slot)
    assert second.claims(SLOT)


def test_a_replaced_primary_runs_no_write_on_the_slot_that_its_successor_is_about_to_take(simulate):
    """The successor has missed the claim. It takes the slot with its own keys, once it can ask the source."""
    system = simulate(Deployment(shards=2, mode="async", appendfsync="always"))
    (source, _), (target, replica) = system.shards
    demand(system, source, "SET", KEY, "moved")

    def cut_off(_, reached):
        if reached == "slot move: the target has reserved an epoch":
            system.world.cut([replica], system.nodes)

    system.world.step_watchers.append(cut_off)
    demand(system, source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    system.expect(lambda: not source.claims(SLOT), "the move")
    target.kill()
    system.expect(lambda: replica.is_primary, "the failover")
    system.world.network.heal()
    system.world.cut([replica], system.shards[0])
    target.start()
    system.expect(lambda: target.is_ready and target.state.myself.slots == 1 << SLOT, "news of the failover")
    assert system.call(target, "SET", KEY, "doomed", limit_ms=5000) != b"OK"
    system.heal()
    system.wait_until_whole()
    assert replica.claims(SLOT)


def test_the_target_keeps_its_writes_if_the_source_is_replaced_by_force_in_the_epoch_of_the_claim(simulate):
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    # The smaller ID wins the tie.
    source, successor = min(system.shards, key=lambda shard: shard[1].state.myself.id)
    target, _ = max((each for each in system.shards if source not in each), key=lambda s: s[0].state.myself.id)
    assert successor.state.myself.id < target.state.myself.id
    key, slot = next((key, key_slot(key)) for key in (b"a", b"b", b"c") if source.claims(key_slot(key)))
    # So the successor asks for votes after the target has reserved its epoch, and before the target claims the slot.
    system.world.network.latency_us = 5000

    def interfere(_, reached):
        if reached == "slot move: the source holds the requests on the slots":
            system.ask(successor, "CLUSTER", "FAILOVER", "FORCE")
        elif reached == "slot move: the target has the keys on disk, and is about to save its claim":
            system.world.cut([target], system.nodes)

    system.world.step_watchers.append(interfere)
    demand(system, source, "SET", key, "moved")
    system.ask(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", target.state.myself.id)
    system.world.run(300)
    is_acknowledged = system.call(target, "SET", key, "new") == b"OK"
    system.heal()
    system.wait_until_whole()
    (owner,) = [node for node in system.nodes if node.claims(slot)]
    assert system.call(owner, "GET", key) == (b"new" if is_acknowledged else b"moved")


@pytest.mark.release
@pytest.mark.parametrize("source_stays", [False, True], ids=["source replaced", "source stays"])
def test_a_successor_that_was_down_during_a_move_key_by_key_takes_the_slot(simulate, source_stays):
    """The target has the greatest epoch, so its claim brings no new one. Only the source's shard has heard it."""
    system = simulate(Deployment(shards=2, mode="async"))
    (source, heir), (target, replica) = system.shards
    system.call(target, "CLUSTER", "BUMPEPOCH")
    system.world.run(500)
    slot, epoch = source.state.myself.slots.bit_length() - 1, target.state.myself.config_epoch
    replica.kill()
    demand(system, target, "CLUSTER", "SETSLOT", slot, "IMPORTING", source.state.myself.id)
    for node in (target, source):
        demand(system, node, "CLUSTER", "SETSLOT", slot, "NODE", target.state.myself.id)
    system.world.run(500)
    assert target.state.myself.config_epoch == epoch
    target.kill()
    if not source_stays:
        source.kill()
        system.expect(lambda: heir.is_primary, "the failover of the source")
        source.start()
    replica.start()
    system.world.run(3000)
    demand(system, replica, "CLUSTER", "FAILOVER", "TAKEOVER")
    system.wait_until_whole(without=frozenset([target]))
    assert replica.claims(slot)


def test_a_restarted_source_loses_its_writes_if_the_target_was_cut_off_with_its_claim(simulate):
    """Without a ledger, it has forgotten that it permitted the claim. Valkey 9.1 loses the same writes."""
    system = simulate(Deployment(shards=3, sentinels=0, mode="async", appendfsync="always"))
    (source, _), (target, _), _ = system.shards

    def interfere(_, reached):
        if reached == "slot move: the target has the keys on disk, and is about to save its claim":
            system.world.cut([target], system.others(target))
            source.kill()

    system.world.step_watchers.append(interfere)
    system.ask(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    system.expect(lambda: not source.is_up, "the claim")
    source.start()
    system.world.run(300)
    demand(system, source, "SET", KEY, "set aside")
    system.heal()
    system.wait_until_whole()
    assert system.call(target, "GET", KEY) is None
    assert any(b"set aside" in data for name, data in source.storage.files().items() if name.startswith("replaced-"))


@pytest.mark.parametrize(
    ("appendfsync", "replicas", "restarts"), [("", 1, False), ("", 2, False), ("", 1, True), ("always", 1, True)]
)
def test_a_replaced_target_does_not_take_its_shard_back_without_the_keys(simulate, appendfsync, replicas, restarts):
    """It has deleted the keys of the slots that its successor has. That must not make its data the newer ones."""
    system = simulate(Deployment(shards=2, replicas=replicas, mode="async", appendfsync=appendfsync))
    (target, *others), (source, *_) = system.shards
    slot, repairs = source.state.myself.slots.bit_length() - 1, []
    demand(system, target, "SET", "{b}own", "kept")

    def cut_off(_, reached):
        if reached == "slot move: the target has announced its claim, which its replicas lack" and not repairs:
            repairs.append(system.world.cut([target], system.others(target)))

    system.world.step_watchers.append(cut_off)
    system.ask(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", target.state.myself.id)
    system.expect(lambda: any(node.is_primary for node in others), "the failover")
    (replica,) = [node for node in others if node.is_primary]
    demand(system, replica, "SAVE")
    # The former primary becomes a replica, but its full synchronization does not end.
    replica.job_s = (6.0, 6.0)
    repairs[0]()
    system.expect(lambda: not target.is_primary, "the return of the former primary")
    for node in (target, replica) if restarts else (replica,):
        node.kill()
        node.start()
    system.world.run(20_000)
    system.wait_until_whole()
    owner = next(node for node in system.shards[0] if node.is_primary)
    assert system.call(owner, "GET", "{b}own") == b"kept"
