"""The target of a move stalls, is cut off, or has a bad disk at the worst moment."""

import errno

import pytest

from tests.simulation.operating import KEY, demand, logged_at, pipeline
from trivet_deploy.internal.selftest.rules import served
from trivet_deploy.internal.selftest.system import Deployment
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

SLOT = key_slot(KEY.encode())
ABOUT_TO_CLAIM = "slot move: the target has the keys on disk, and is about to save its claim"


def move_atomically(system, source, target, step, fault):
    """Move the slot of KEY, which has the value "moved". Run until `fault` has been called at a named step."""

    def watch(_, reached):
        if reached == step:
            system.world.step_watchers.remove(watch)
            fault()

    demand(system, source, "SET", KEY, "moved")
    system.world.step_watchers.append(watch)
    system.ask(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    system.expect(lambda: watch not in system.world.step_watchers, step)


def final_value(system, *gone):
    system.heal(without=frozenset(gone))
    system.wait_until_whole(without=frozenset(gone))
    (owner,) = [node for node in system.nodes if node not in gone and node.claims(SLOT)]
    return system.call(owner, "GET", KEY)


@pytest.mark.parametrize("stall_ms", [2000, 3200, 5000])
def test_the_keys_survive_if_the_target_is_replaced_while_it_saves_its_claim(simulate, stall_ms):
    """The source follows the late claim and deletes its keys, so the successor must still have its staged ones."""
    system = simulate(Deployment(shards=2, mode="async"))
    (source, _), (target, successor) = system.shards
    move_atomically(system, source, target, ABOUT_TO_CLAIM, target.pause)
    system.world.after(stall_ms, target.resume)
    system.expect(lambda: successor.is_primary, "the failover")
    system.world.run(8000)
    assert final_value(system) == b"moved"
    assert not successor.server.slot_imports


def test_the_successor_drops_its_staged_keys_once_the_stalled_target_has_failed(simulate):
    system = simulate(Deployment(shards=2, mode="async"))
    (source, _), (target, successor) = system.shards
    move_atomically(system, source, target, ABOUT_TO_CLAIM, target.pause)
    system.expect(lambda: successor.is_primary and not successor.server.slot_imports, "the end of the import", 6000)
    assert not source.server.slot_exports, "the source would still follow a claim of the target"
    assert final_value(system) == b"moved"


def test_a_target_that_is_cut_off_with_its_claim_acknowledges_no_write(simulate):
    """The source takes the slot back, and nothing need replace the target."""
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    (source, _), (target, _), _ = system.shards
    move_atomically(system, source, target, ABOUT_TO_CLAIM, lambda: system.world.cut([target], system.nodes))
    system.expect(lambda: target.claims(SLOT), "the claim")
    assert system.call(target, "SET", KEY, "doomed", limit_ms=3000) != b"OK"
    assert final_value(system) == b"moved"


@pytest.mark.release
def test_a_replica_that_has_missed_the_claim_and_restarts_from_a_snapshot_lacks_the_moved_keys(simulate):
    """The shard waits for its target. A forced failover loses the keys, as it does in Valkey 9.1."""
    system = simulate(Deployment(shards=2, mode="async", appendfsync=""))
    (source, _), (target, successor) = system.shards
    step = "slot move: the target has reserved an epoch"
    move_atomically(system, source, target, step, lambda: system.world.cut([successor], [target]))
    system.expect(lambda: not source.claims(SLOT), "the move")
    target.kill()
    successor.terminate()
    system.expect(lambda: not successor.is_up, "the shutdown")
    successor.start()
    system.world.run(10_000)
    assert not successor.is_primary
    assert any(logged_at(each, "To accept the loss") for each in system.sentinels)
    demand(system, successor, "CLUSTER", "FAILOVER", "TAKEOVER")
    assert final_value(system, target) is None


def test_a_target_that_cannot_set_a_newer_value_aside_does_not_let_migrate_overwrite_it(simulate):
    """A successor of the source has missed the first MIGRATE, and sends the older value again."""
    settings = {"stop-writes-on-bgsave-error": "no"}
    system = simulate(Deployment(shards=3, sentinels=0, mode="async", appendfsync="", settings=settings))
    (source, successor), (target, _), _ = system.shards
    migrate = ("MIGRATE", target.address, 6379, "", 0, 700, "REPLACE", "KEYS", KEY)

    def open_slot(owner):
        demand(system, target, "CLUSTER", "SETSLOT", SLOT, "IMPORTING", owner.state.myself.id)
        demand(system, owner, "CLUSTER", "SETSLOT", SLOT, "MIGRATING", target.state.myself.id)

    demand(system, source, "SET", KEY, "older")
    open_slot(source)
    system.world.run(500)
    system.world.cut([source], [successor])
    demand(system, source, *migrate)
    assert pipeline(system, target, ("ASKING",), ("SET", KEY, "newer")) == [b"OK", b"OK"]
    source.kill()
    system.expect(lambda: served(successor), "the failover")
    open_slot(successor)
    target.storage.write_error = errno.ENOSPC
    assert "replica-replaced-files 0" in str(system.call(successor, *migrate))
    system.world.run(500)
    assert pipeline(system, target, ("ASKING",), ("GET", KEY)) == [b"OK", b"newer"]
    target.storage.write_error = 0
    system.expect(lambda: not target.server.drivers.replaced_data.has_unwritten_slots(), "the file")
    demand(system, successor, *migrate)
    assert any(b"newer" in data for name, data in target.storage.files().items() if name.startswith("replaced-"))


@pytest.mark.parametrize("fault", [("write_error", errno.ENOSPC), ("sync_ms", 4000)], ids=["full", "slow"])
def test_a_target_that_steps_down_does_not_report_a_claim_that_its_successor_lacks(simulate, fault):
    """The target hears of its successor on the cluster bus first, while its reply to the source is held."""
    system = simulate(Deployment(shards=2, mode="sync", appendfsync="no"))
    (source, _), (target, successor) = system.shards

    def break_disk():
        setattr(target.storage, *fault)
        system.world.cut([target], system.sentinels)

    before = getattr(target.storage, fault[0])
    move_atomically(system, source, target, "slot move: the target has reserved an epoch", break_disk)
    system.expect(lambda: successor.is_primary and not target.is_primary, "the failover")
    system.world.run(1000)
    setattr(target.storage, fault[0], before)
    assert final_value(system) == b"moved"
