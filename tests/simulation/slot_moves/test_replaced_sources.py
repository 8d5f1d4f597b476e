"""The source of a move fails, and a node of its shard misses that the slot has left."""

from itertools import pairwise

import pytest

from tests.simulation.operating import KEY, MESSAGES_MS, configure, demand, logged_at
from trivet_deploy.internal.selftest.rules import served
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.servers import BUS_PORT
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

SLOT = key_slot(KEY.encode())


def replace_source(simulate, replicas):
    system = simulate(Deployment(shards=2, replicas=replicas))
    (source, *others), (target, _) = system.shards
    demand(system, target, "CLUSTER", "SETSLOT", SLOT, "IMPORTING", source.state.myself.id)
    demand(system, source, "CLUSTER", "SETSLOT", SLOT, "MIGRATING", target.state.myself.id)
    source.kill()
    system.wait_until_whole(without={source})
    return system, source, sorted(others, key=lambda node: node.is_primary), target


def test_it_becomes_a_replica_although_it_has_lost_its_state_file(simulate):
    system, source, (successor,), target = replace_source(simulate, 1)
    for node in (target, successor):
        demand(system, node, "CLUSTER", "SETSLOT", SLOT, "NODE", target.state.myself.id)
    source.storage.remove("appendonlydir-appendonly.aof.in-sync")
    source.start()
    system.wait_until_whole()
    assert successor.is_primary
    assert target.claims(SLOT)


@pytest.mark.release
def test_a_replica_that_knows_no_owner_of_the_slot_stays_with_the_successor(simulate):
    system, source, (replica, successor), target = replace_source(simulate, 2)
    # The ledger of the replica keeps the only claim of the target out.
    demand(system, target, "CLUSTER", "SETSLOT", SLOT, "NODE", target.state.myself.id)
    system.world.run(MESSAGES_MS)
    system.world.cut([replica], system.shards[1])
    system.world.cut([source], system.others(source, replica))
    system.expect(lambda: replica.state.table.unclaimed >> SLOT & 1, "a heartbeat of the successor")
    changes = logged_at(replica, "role: ")
    source.start()
    system.world.run(500)
    assert logged_at(replica, "role: ") == changes
    system.heal()
    system.wait_until_whole()
    assert successor.is_primary


@pytest.mark.release
@pytest.mark.parametrize("is_on_at_promotion", [False, True])
def test_a_successor_that_has_missed_a_move_begins_the_mode_after_it_has_heard_the_target(simulate, is_on_at_promotion):
    """Otherwise both shards would have the slot in their ledgers, and keep it against each other for ever."""
    system = simulate(Deployment(shards=2, mode="async"))
    (source, successor), (target, _) = system.shards
    heal = system.world.cut([successor], system.nodes)
    demand(system, source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    system.expect(lambda: target.claims(SLOT), "the move")
    source.kill()
    configure(system, [successor] if is_on_at_promotion else [], "replication-mode", "sync")
    system.expect(lambda: successor.is_primary, "the promotion")
    system.mode = "sync"
    configure(system, [successor, *system.shards[1]], "replication-mode", "sync")
    system.world.run(500)
    fields = system.info(successor)
    assert fields["sync_state"] == "starting"
    assert "has not confirmed the slots" in fields["sync_reason"]
    heal()
    system.wait_until_whole(without={source})


def test_a_source_that_restarts_with_the_mode_follows_the_claim_that_it_has_missed(simulate):
    system = simulate(Deployment(shards=2, mode="async"))
    (source, _), (target, _) = system.shards
    step = "slot move: the source has learned of the claim, and still has the slots"
    system.world.step_watchers.append(lambda machine, reached: reached == step and machine.kill())
    demand(system, source, "SET", KEY, "old")
    system.ask(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    system.expect(lambda: not source.is_up, "the step")
    system.mode = source.settings["replication-mode"] = "sync"
    configure(system, system.nodes[1:], "replication-mode", "sync")
    heal = system.world.cut([source], system.nodes)
    source.start()
    system.world.run(300)
    heal()
    system.wait_until_whole()
    assert system.call(target, "GET", KEY) == b"old"
    assert not source.claims(SLOT)


def test_a_former_primary_that_takes_over_again_deletes_the_keys_of_a_slot_that_has_left(simulate):
    system = simulate(Deployment(shards=2, mode="async"))
    (source, successor), (target, _) = system.shards
    demand(system, source, "SET", KEY, "old")
    system.world.run(100)
    source.kill()
    system.wait_until_whole(without={source})
    demand(system, successor, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    system.expect(lambda: not successor.claims(SLOT), "the move")
    system.wait_until_whole(without={source})
    # The source hears the claim of its successor first, and then that of the target.
    heal = system.world.cut([source], system.shards[1])
    step = "role: a primary has become a replica"
    system.world.step_watchers.append(lambda _, reached: reached == step and successor.kill())
    source.start()
    system.expect(lambda: not successor.is_up, "the demotion")
    heal()
    demand(system, source, "CLUSTER", "FAILOVER", "TAKEOVER")
    system.wait_until_whole(without={successor})
    assert system.call(source, "CLUSTER", "COUNTKEYSINSLOT", SLOT) == 0


def test_a_replica_that_has_missed_a_move_and_a_failover_deletes_the_keys_when_it_takes_over(simulate):
    system = simulate(Deployment(shards=2, replicas=2, mode="async"))
    (source, successor, replica), targets = system.shards
    demand(system, source, "SET", KEY, "old")
    system.world.run(100)
    system.world.cut([replica], [*targets, successor])
    heal_source = system.world.cut([replica], [source])
    demand(system, source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", targets[0].state.myself.id)
    system.expect(lambda: not source.claims(SLOT), "the move")
    source.kill()
    demand(system, successor, "CLUSTER", "FAILOVER", "TAKEOVER")
    source.start()
    system.expect(lambda: source.is_ready and not source.is_primary, "the demotion")
    heal_source()
    system.expect(lambda: replica.state.myself.primary_id == successor.state.myself.id, "the news of the failover")
    successor.kill()
    source.kill()
    system.heal(without={source, successor})
    system.expect(lambda: replica.state.table.assigned >> SLOT & 1, "the claim of the target")
    demand(system, replica, "CLUSTER", "FAILOVER", "TAKEOVER")
    assert system.call(replica, "CLUSTER", "COUNTKEYSINSLOT", SLOT) == 0


@pytest.mark.release
@pytest.mark.parametrize("late", ["reply", "heartbeat"])
@pytest.mark.parametrize("shards", [2, 3])
def test_the_target_keeps_its_writes_against_a_successor_that_has_missed_the_move(simulate, shards, late):
    """The source learns of the claim from the target's reply or from its heartbeat, whichever comes first."""

    def delay(_, step):
        if step == "slot move: the target has the keys on disk, and is about to save its claim":
            client, server, port = (source, target, target.port) if late == "reply" else (target, source, BUS_PORT)
            system.world.after(5, system.world.network.block([(client.address, server.address)], port))

    system = simulate(Deployment(shards=shards, mode="async"))
    source, successor = next(shard for shard in system.shards if shard[0].claims(SLOT))
    target = next(shard[0] for shard in system.shards if source not in shard)
    demand(system, source, "SET", KEY, "old")
    system.world.run(100)
    system.world.step_watchers.append(delay)
    heal = system.world.cut([successor], system.nodes)
    demand(system, source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    system.expect(lambda: not source.claims(SLOT), "the move")
    demand(system, target, "SET", KEY, "new")
    system.world.run(MESSAGES_MS)
    source.kill()
    system.expect(lambda: successor.is_primary, "the promotion")
    assert successor.claims(SLOT)
    heal()
    system.wait_until_whole(without={source})
    assert system.call(target, "GET", KEY) == b"new"
    assert system.call(successor, "CLUSTER", "COUNTKEYSINSLOT", SLOT) == 0


def test_a_successor_that_is_cut_off_acknowledges_no_write_to_a_slot_whose_move_it_has_missed(simulate):
    system = simulate(Deployment(shards=2, mode="async"))
    (source, successor), (target, _) = system.shards
    heal = system.world.cut([successor], system.nodes)
    demand(system, source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    system.expect(lambda: not source.claims(SLOT), "the move")
    source.kill()
    system.expect(lambda: successor.is_primary, "the promotion")
    assert system.call(successor, "SET", KEY, "doomed") != b"OK"
    heal()
    system.wait_until_whole(without={source})
    assert target.claims(SLOT)


def drain_unheard(simulate, ends):
    """Move all slots of a shard, in ranges with these ends and a last one, while its replica is cut off."""
    system = simulate(Deployment(shards=3, mode="async"))
    (source, replica), (target, _), _ = system.shards
    configure(system, system.nodes, "cluster-allow-replica-migration", "yes")
    demand(system, source, "SET", KEY, "old")
    system.world.run(500)
    system.world.cut([replica], system.nodes)
    for before, last in pairwise([-1, *ends, source.state.myself.slots.bit_length() - 1]):
        slots = ("SLOTSRANGE", before + 1, last)
        demand(system, source, "CLUSTER", "MIGRATESLOTS", *slots, "NODE", target.state.myself.id)
        system.expect(lambda: not source.server.slot_exports, "the move")
    demand(system, target, "SET", KEY, "new")
    system.world.run(MESSAGES_MS)
    return system, source, replica, target


@pytest.mark.release
def test_the_target_also_keeps_the_last_slots_of_a_source(simulate):
    system, source, successor, target = drain_unheard(simulate, [])
    source.kill()
    # Sentinels send this if they know the epoch of the move.
    demand(system, successor, "CLUSTER", "FAILOVER", "TAKEOVER", target.state.current_epoch + 1)
    system.heal(without={source})
    system.world.run(3000)
    assert system.call(target, "GET", KEY) == b"new"
    assert not successor.claims(SLOT)


@pytest.mark.release
@pytest.mark.parametrize("ends", [[], [SLOT]])
def test_a_replica_that_has_followed_the_slots_can_replace_the_target(simulate, ends):
    system, source, replica, target = drain_unheard(simulate, ends)
    # Each of its heartbeats names the moved slots: first as those of the source, and then as those of the target.
    source.lose_power()
    system.heal(without={source})
    system.world.run(3000)
    demand(system, replica, "CLUSTER", "FAILOVER")
    system.world.run(1000)
    assert system.call(replica, "GET", KEY) == b"new"
    assert not target.is_primary


@pytest.mark.release
def test_a_target_that_was_replaced_does_not_outdate_its_successor(simulate):
    system = simulate(Deployment(shards=3, mode="async"))
    source, successor = next(shard for shard in system.shards if shard[0].claims(SLOT))
    target, heir = next(shard for shard in system.shards if source not in shard)
    system.world.run(500)
    heal = system.world.cut([successor], system.nodes)
    demand(system, source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    system.expect(lambda: not source.claims(SLOT), "the move")
    system.expect(lambda: target.state.nodes[successor.state.myself.id].missed_slots, "the source's heartbeat")
    target.pause()
    system.world.cut([target], [node for node in system.nodes if node not in (target, successor)])
    system.expect(lambda: heir.is_primary, "the promotion in the target's shard")
    source.kill()
    system.expect(lambda: successor.is_primary, "the promotion in the source's shard")
    # The target hears only the successor, which has the newest epoch, and knows nothing of the heir.
    system.world.cut([successor], [node for node in system.nodes if node not in (target, successor)])
    heal()
    epoch = target.state.myself.config_epoch
    target.resume()
    system.expect(target.state.nodes[successor.state.myself.id].is_voter, "the claim of the successor")
    assert target.state.myself.config_epoch == epoch
    system.heal(without={source})
    system.wait_until_whole(without={source})
    assert heir.is_primary and not target.is_primary


@pytest.mark.release
def test_a_promoted_node_that_cannot_open_connections_to_other_shards_serves(simulate):
    system = simulate(Deployment(shards=3, mode="async"))
    primary, replica = next(shard for shard in system.shards if shard[0].claims(SLOT))
    system.world.run(500)
    others = [node for node in system.nodes if node not in (primary, replica)]
    system.world.network.block([(replica.address, node.address) for node in others], BUS_PORT)
    system.world.run(10_000)
    primary.kill()
    system.expect(lambda: served(replica) >> SLOT & 1, "the service of the replica")


@pytest.mark.release
def test_a_member_that_has_missed_a_move_does_not_take_the_slot_when_it_is_about_to_return(simulate):
    """It still sees the slot in its own shard, and must not mistake that for a claim at the end of the new import."""
    system = simulate(Deployment(shards=2))
    (source, member), (target, _) = system.shards
    source_id, target_id = source.state.myself.id, target.state.myself.id
    system.world.cut([member], system.shards[1])
    demand(system, target, "CLUSTER", "SETSLOT", SLOT, "IMPORTING", source_id)
    demand(system, source, "CLUSTER", "SETSLOT", SLOT, "MIGRATING", target_id)
    for node in (target, source):
        demand(system, node, "CLUSTER", "SETSLOT", SLOT, "NODE", target_id)
    demand(system, target, "SET", KEY, "kept")
    demand(system, source, "CLUSTER", "SETSLOT", SLOT, "IMPORTING", target_id)
    source.kill()
    system.expect(lambda: member.is_primary, "the failover")
    assert not member.claims(SLOT)
    system.heal()
    system.wait_until_whole()
    assert system.call(target, "GET", KEY) == b"kept"
