"""The target has ended a move key by key. The source has missed that, and claims the slot in a newer epoch."""

import pytest

from tests.simulation.operating import KEY, demand, pipeline
from trivet_deploy.simulation.servers import NODE_PORT
from trivet_deploy.simulation.system import Shape
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

SLOT = key_slot(KEY.encode())
SET_SLOT = ("CLUSTER", "SETSLOT", SLOT)


def take_back(simulate, cause, messenger="source"):
    """Return the system, the primary that has taken the slot back, and the target."""
    system = simulate(Shape(shards=3, sentinels=0, mode="async"))
    (source, replica), thirds, targets = system.shards
    target = targets[0]
    demand(system, source, "SET", KEY, "moved", "EX", 1000)
    system.world.run(50)
    if cause == "a replica that has missed the move":
        system.world.cut([replica], system.nodes)
    demand(system, target, *SET_SLOT, "IMPORTING", source.state.myself.id)
    demand(system, source, *SET_SLOT, "MIGRATING", target.state.myself.id)
    demand(system, source, "MIGRATE", target.address, NODE_PORT, KEY, 0, 1000)
    system.world.run(50)
    heal_thirds = system.world.cut([source, replica], thirds)
    heal_targets = system.world.cut([source, replica], targets)
    demand(system, target, *SET_SLOT, "NODE", target.state.myself.id)
    owner = source if cause == "a new epoch" else replica
    if owner is source:
        source.state.current_epoch += 10
        assert system.call(source, "CLUSTER", "BUMPEPOCH").startswith(b"BUMPED")
    else:
        demand(system, replica, "CLUSTER", "FAILOVER", "TAKEOVER", 100)
    {"source": heal_targets, "third shard": heal_thirds, "all": system.heal}[messenger]()
    system.expect(lambda: not target.claims(SLOT), "the newer claim")
    system.heal()
    system.wait_until_whole()
    assert owner.claims(SLOT)
    return system, owner, target


@pytest.mark.parametrize("messenger", ["source", "third shard"])
@pytest.mark.parametrize("cause", ["a new epoch", "a promotion"])
def test_the_keys_stay_within_reach_and_the_last_command_ends_the_move(simulate, cause, messenger):
    system, owner, target = take_back(simulate, cause, messenger)
    assert str(system.call(owner, "GET", KEY)) == f"ASK {SLOT} {target.address}:{NODE_PORT}"
    assert pipeline(system, target, ["ASKING"], ["GET", KEY]) == [b"OK", b"moved"]
    demand(system, owner, *SET_SLOT, "NODE", target.state.myself.id)
    system.expect(lambda: target.claims(SLOT), "the end of the move")
    system.wait_until_whole()
    assert system.call(target, "GET", KEY) == b"moved"
    assert 900 < system.call(target, "TTL", KEY) <= 1000
    assert b"[" not in system.call(target, "CLUSTER", "NODES")


def test_the_keys_survive_a_restart_of_the_target(simulate):
    system, _, target = take_back(simulate, "a new epoch")
    target.kill()
    target.start()
    system.wait_until_whole()
    assert pipeline(system, target, ["ASKING"], ["GET", KEY]) == [b"OK", b"moved"]


def test_no_second_copy_stays_if_the_new_owner_knows_nothing_of_the_move(simulate):
    system, owner, target = take_back(simulate, "a replica that has missed the move", "all")
    system.world.run(2000)
    assert system.call(owner, "GET", KEY) == b"moved"
    assert system.call(target, "CLUSTER", "COUNTKEYSINSLOT", SLOT) == 0
    assert b"[" not in system.call(target, "CLUSTER", "NODES")
