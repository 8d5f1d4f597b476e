"""The target of a move is replaced and forgotten while the source is down. Its successor continues for it."""

import pytest

from tests.simulation.operating import KEY, demand, pipeline
from trivet_deploy.internal.selftest.system import Deployment
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

SLOT = key_slot(KEY.encode())


def forget_target_before_the_source_returns(system):
    """The source's shard hears of the target's successor only after CLUSTER FORGET."""
    (source, replica), (target, successor) = system.shards
    target_id = target.state.myself.id
    for node in (source, replica, target):
        node.kill()
    system.expect(lambda: successor.is_primary, "the promotion")
    demand(system, successor, "CLUSTER", "FORGET", target_id)
    heal = system.world.cut([successor], [source, replica])
    for node in (source, replica):
        node.start()
    system.expect(lambda: source.is_ready and replica.is_ready, "the starts")
    for node in (source, replica):
        demand(system, node, "CLUSTER", "FORGET", target_id)
    heal()
    system.wait_until_whole(without={target})


@pytest.mark.parametrize(
    ("step", "has_moved"),
    [
        ("slot move: the members of the source have saved its offer", False),
        ("slot move: the source has learned of the claim, and still has the slots", True),
    ],
)
def test_the_successor_tells_the_outcome_of_an_atomic_move(simulate, step, has_moved):
    system = simulate(Deployment(shards=2))
    (source, _), (target, successor) = system.shards
    demand(system, source, "SET", KEY, "kept")
    system.world.step_watchers.append(lambda machine, reached: reached == step and machine.kill())
    system.ask(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    system.expect(lambda: not source.is_up, "the step")
    system.world.step_watchers.pop()
    forget_target_before_the_source_returns(system)
    (owner,) = [node for node in system.nodes if node.is_primary and node.claims(SLOT)]
    assert (owner is successor) == has_moved
    assert system.call(owner, "GET", KEY) == b"kept"


@pytest.mark.release
@pytest.mark.parametrize("mode", ["sync", "async"])
def test_clients_still_find_the_keys_that_have_moved_one_by_one(simulate, mode):
    system = simulate(Deployment(shards=2, mode=mode))
    (source, _), (target, successor) = system.shards
    demand(system, source, "SET", KEY, "kept")
    demand(system, target, "CLUSTER", "SETSLOT", SLOT, "IMPORTING", source.state.myself.id)
    demand(system, source, "CLUSTER", "SETSLOT", SLOT, "MIGRATING", target.state.myself.id)
    demand(system, source, "MIGRATE", target.address, target.port, KEY, 0, 1000)
    system.world.run(200)
    forget_target_before_the_source_returns(system)
    (owner,) = [node for node in system.shards[0] if node.is_primary]
    assert str(system.call(owner, "GET", KEY)) == f"ASK {SLOT} {successor.address}:{successor.port}"
    assert pipeline(system, successor, ("ASKING",), ("GET", KEY)) == [b"OK", b"kept"]


@pytest.mark.release
def test_a_member_that_takes_over_from_the_source_continues_the_move(simulate):
    """Its ledger still names the target."""
    system = simulate(Deployment(shards=2))
    (source, replica), (target, successor) = system.shards
    target_id = target.state.myself.id
    demand(system, target, "CLUSTER", "SETSLOT", SLOT, "IMPORTING", source.state.myself.id)
    demand(system, source, "CLUSTER", "SETSLOT", SLOT, "MIGRATING", target_id)
    system.world.run(200)
    source.kill()
    target.kill()
    demand(system, replica, "CLUSTER", "FORGET", target_id)
    system.wait_until_whole(without={source, target})
    assert str(system.call(replica, "GET", KEY)) == f"ASK {SLOT} {successor.address}:{successor.port}"
