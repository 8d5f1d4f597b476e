"""With synchronous replication, the target of a move key by key fails at the worst moment."""

import errno

import pytest

from tests.simulation.operating import KEY, demand, pipeline
from tests.simulation.sync.stage import leads
from trivet_deploy.internal.selftest.rules import watch_rules
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.servers import NODE_PORT
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

SLOT = key_slot(KEY.encode())
RESTORED = "key move: the target has run RESTORE-ASKING, and has not replied"


def open_slot(system, source, target):
    demand(system, target, "CLUSTER", "SETSLOT", SLOT, "IMPORTING", source.state.myself.id)
    demand(system, source, "CLUSTER", "SETSLOT", SLOT, "MIGRATING", target.state.myself.id)


def at_step(system, step, fault):
    def watch(_, reached):
        if reached == step:
            system.world.step_watchers.remove(watch)
            fault()

    system.world.step_watchers.append(watch)


def migrate(system, source, target, *options):
    return system.call(source, "MIGRATE", target.address, NODE_PORT, KEY, 0, 700, *options)


def is_deleted(system, node):
    return system.call(node, "DEL", KEY) == 1


def test_a_key_stays_deleted_if_the_target_has_run_restore_and_refuses_its_repetition(simulate):
    """The target closes the connection, because it cannot store the key. MIGRATE tries again, and gets MISCONF."""
    system = simulate(Deployment(shards=2, appendfsync="always"))
    (source, _), (target, _) = system.shards
    demand(system, source, "SET", KEY, "deleted")
    open_slot(system, source, target)
    at_step(system, RESTORED, lambda: setattr(target.storage, "write_error", errno.EIO))
    assert "MISCONF" in str(migrate(system, source, target, "REPLACE"))
    target.storage.write_error = 0
    system.expect(lambda: is_deleted(system, source), "the deletion")
    system.expect(lambda: system.call(target, "PING") == b"PONG", "the target to write again")
    assert pipeline(system, target, ("ASKING",), ("GET", KEY)) == [b"OK", None]


def test_a_key_stays_deleted_if_the_repetition_of_restore_finds_the_first_copy(simulate):
    system = simulate(Deployment(shards=2, appendfsync="always"))
    (source, _), (target, _) = system.shards
    demand(system, source, "SET", KEY, "deleted")
    open_slot(system, source, target)

    def reset():
        for each in source.interface.connections():
            if each.getpeername() == (target.address, NODE_PORT):
                each.reset()

    at_step(system, RESTORED, reset)
    assert "BUSYKEY" in str(migrate(system, source, target))
    system.expect(lambda: is_deleted(system, source), "the deletion")
    assert pipeline(system, target, ("ASKING",), ("GET", KEY)) == [b"OK", None]


def test_a_target_that_cannot_store_the_deletion_of_its_copy_does_not_confirm_it(simulate):
    system = simulate(Deployment(shards=2, appendfsync="always"))
    (source, _), (target, replica) = system.shards
    demand(system, source, "SET", KEY, "deleted")
    open_slot(system, source, target)
    repairs = []
    at_step(system, RESTORED, lambda: repairs.append(system.world.cut([source], [target])))
    assert "IOERR" in str(migrate(system, source, target))
    for node in (target, replica):
        node.storage.write_error = errno.EIO
    assert system.call(target, "SET", "a", "unsaved") != b"OK"
    repairs[0]()
    was_deleted = system.world.run_until(lambda: is_deleted(system, source), 5000, 100)
    for node in (target, replica):
        node.kill()
    system.heal()
    system.wait_until_whole()
    system.expect(lambda: was_deleted or is_deleted(system, source), "the deletion")
    (primary,) = [node for node in (target, replica) if node.is_primary]
    assert pipeline(system, primary, ("ASKING",), ("GET", KEY)) == [b"OK", None]


@pytest.mark.parametrize("has_smaller_id", [False, True])
def test_a_successor_takes_the_slot_that_the_lost_target_has_claimed_in_the_same_epoch(simulate, has_smaller_id):
    """The claim arrives after the promotion. Then the target says no more, so it cannot settle the tie."""
    system = simulate(Deployment(shards=2, appendfsync="always"))
    (source, _), (target, successor) = system.shards
    if (successor.state.myself.id < target.state.myself.id) != has_smaller_id:
        demand(system, successor, "CLUSTER", "FAILOVER")
        system.expect(lambda: successor.is_primary and not system.defect(), "the handover")
        target, successor = successor, target
    watch_rules(system)
    system.call(source, "CLUSTER", "BUMPEPOCH")
    demand(system, source, "SET", KEY, "moved")
    open_slot(system, source, target)
    assert migrate(system, source, target) == b"OK"
    system.world.run(500)
    repair = system.world.cut([target], system.servers)
    at_step(system, "key move: the target has run SETSLOT NODE", target.pause)
    system.ask(target, "CLUSTER", "SETSLOT", SLOT, "NODE", target.state.myself.id)
    system.expect(lambda: successor.is_primary, "the failover")
    assert successor.state.myself.config_epoch == target.state.myself.config_epoch
    repair()
    system.expect(lambda: not source.claims(SLOT), "the late claim")
    system.wait_until_whole(without=frozenset([target]))
    assert system.call(successor, "GET", KEY) == b"moved"


def test_a_source_that_leads_again_does_not_discard_a_key_that_its_successor_has_moved(simulate):
    """It has doubted the key, because its own MIGRATE had failed."""
    system = simulate(Deployment(shards=2, appendfsync="always"))
    (source, successor), (target, _) = system.shards
    demand(system, source, "SET", KEY, "value")
    open_slot(system, source, target)
    repairs = []

    def cut():
        repairs.append(system.world.cut([source], system.servers))

    at_step(system, "key move: MIGRATE is about to send the keys", cut)
    system.operator.begin(system.operator.call(source, "MIGRATE", target.address, NODE_PORT, KEY, 0, 700))
    system.expect(lambda: leads(successor) and source.server.key_discard, "the failover, and the request to discard")
    repairs.pop()()
    system.expect(lambda: not source.is_primary and source.server.synchronous.in_sync.is_member(), "its return")
    open_slot(system, successor, target)
    assert migrate(system, successor, target) == b"OK"
    successor.kill()
    system.expect(lambda: leads(source), "the second failover")
    system.world.run(3000)
    assert pipeline(system, target, ("ASKING",), ("GET", KEY)) == [b"OK", b"value"]
