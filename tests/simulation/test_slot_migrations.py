"""Slots move between two nodes in both directions at the same time."""

import pytest

from tests.simulation.failover_rules import NODE_TIMEOUT_MS, Witness, voting_cluster

pytestmark = pytest.mark.long


def move_slots(system, source, target, first):
    request = ("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", first, first + 4000, "NODE", target.state.myself.id)
    return system.ask(source, *request)


def start(simulate, seed=0):
    system = simulate(voting_cluster(), seed)
    system.world.network.latency_us = 60_000
    return system, Witness(system), system.shards[0][0], system.shards[1][0]


@pytest.mark.release
@pytest.mark.parametrize("offset_ms", range(0, 90, 10))
def test_two_nodes_exchange_slots(simulate, offset_ms):
    system, witness, one, two = start(simulate, offset_ms)
    move_slots(system, one, two, 0)
    system.world.run(offset_ms)
    move_slots(system, two, one, 6000)
    system.expect(lambda: one.claims(6000) and two.claims(0), "both migrations")
    witness.settle()


def test_a_source_gets_no_new_epoch_while_it_hands_over_slots(simulate):
    system, witness, source, target = start(simulate)
    move_slots(system, source, target, 0)
    assert system.world.run_until(lambda: source.state.is_handing_over, 10_000, 1)
    epoch = source.state.myself.config_epoch
    end_cut = system.world.cut([source], system.others(source))
    system.world.network.latency_us = 500
    assert str(system.call(source, "CLUSTER", "BUMPEPOCH")).startswith("TRYAGAIN ")
    assert source.state.myself.config_epoch == epoch
    end_cut()
    system.expect(lambda: target.claims(0), "the migration", NODE_TIMEOUT_MS)
    witness.settle()
    assert system.call(source, "CLUSTER", "BUMPEPOCH").startswith(b"BUMPED ")
