"""A replica takes over in a cluster, and is lost before all others know that. The shard must get one primary."""

import pytest

from tests.simulation.operating import MESSAGES_MS
from trivet_deploy.internal.selftest.system import Deployment
from trivet_wire.reply_reader import ErrorReply

pytestmark = pytest.mark.long


@pytest.mark.release
@pytest.mark.parametrize("returns_empty", [False, True])
@pytest.mark.parametrize("replicas", [1, 2])
def test_sentinels_replace_a_primary_that_they_have_never_seen_in_that_role(simulate, replicas, returns_empty):
    system = simulate(Deployment(shards=2, replicas=replicas, mode="async"))
    former, successor, *_ = system.shards[0]
    assert system.call(former, "SET", "b", "1") == b"OK"
    system.world.cut([successor], system.sentinels)
    assert system.call(successor, "CLUSTER", "FAILOVER") == b"OK"
    system.expect(lambda: not former.is_primary, "the handover")
    system.world.run(10 * MESSAGES_MS * returns_empty)
    successor.kill()
    if returns_empty:
        successor.storage.wipe()
        system.heal()
    system.wait_until_whole(without=frozenset([successor]))
    (primary,) = [node for node in system.shards[0] if node.is_primary and node is not successor]
    assert system.call(primary, "GET", "b") == b"1"


@pytest.mark.release
@pytest.mark.parametrize("returns", [False, True])
def test_a_successor_that_restarts_takes_the_slot_that_it_has_missed(simulate, returns):
    system = simulate(Deployment(shards=2, mode="async"))
    (source, _), (target, successor) = system.shards
    system.world.cut([successor], system.nodes)
    target_id = target.state.myself.id
    assert system.call(target, "CLUSTER", "SETSLOT", 0, "IMPORTING", source.state.myself.id) == b"OK"
    for node in (target, source):
        assert system.call(node, "CLUSTER", "SETSLOT", 0, "NODE", target_id) == b"OK"
    target.kill()
    system.expect(lambda: successor.is_primary, "the promotion")
    successor.kill()
    gone = frozenset([] if returns else [target])
    system.heal(without=gone)
    system.wait_until_whole(without=gone)


def test_a_replica_is_elected_although_only_the_source_knows_the_last_slot_of_its_primary(simulate):
    """For the third primary, the slot still belongs to the source, which has a newer epoch."""
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    (source, _), (target, successor), _ = system.shards
    target_id = target.state.myself.id
    system.call(source, "CLUSTER", "BUMPEPOCH")
    assert system.call(target, "CLUSTER", "SETSLOT", 0, "IMPORTING", source.state.myself.id) == b"OK"
    system.world.run(100)
    target.lose_power()
    assert system.call(source, "CLUSTER", "SETSLOT", 0, "NODE", target_id) == b"OK"
    system.wait_until_whole(without=frozenset([target]))
    assert successor.claims(0)


def test_a_step_of_its_clock_does_not_keep_a_replica_from_standing(simulate):
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    primary, replica = system.shards[0]
    primary.lose_power()
    replica.clock.offset_ms += 3_600_000
    system.wait_until_whole(without=frozenset([primary]))


def test_a_successor_that_has_adopted_staged_keys_can_start_again(simulate):
    """The command that has promoted it must not be in its append-only file."""
    system = simulate(Deployment(shards=2, mode="async"))
    (source, _), (target, successor) = system.shards
    assert system.call(source, "SET", "b", "1") == b"OK"

    def pause_after_the_claim(machine, step):
        if step == "slot move: the target has announced its claim, which its replicas lack":
            machine.pause()

    system.world.step_watchers.append(pause_after_the_claim)
    system.ask(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 3300, 3300, "NODE", target.state.myself.id)
    system.expect(lambda: successor.claims(3300), "the promotion")
    system.world.run(100)
    successor.kill()
    successor.start()
    system.wait_until_whole(without=frozenset([target]))
    assert system.call(successor, "GET", "b") == b"1"


def test_a_replica_that_was_stopped_knows_that_its_data_is_old(simulate):
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    primary, replica = system.shards[0]
    system.world.run(1000)
    system.world.cut([replica], system.others(replica))
    replica.pause()
    system.world.run(15_000)
    assert system.call(primary, "SET", "b", "newer") == b"OK"
    # A power failure would destroy the report of this write on its way to the witnesses (E5).
    system.world.run(MESSAGES_MS)
    primary.lose_power()
    replica.resume()
    system.heal(without=frozenset([primary]))
    system.world.run(6000)
    assert not replica.is_primary


@pytest.mark.release
@pytest.mark.parametrize("is_seen", [True, False])
def test_sentinels_do_not_return_to_a_dead_former_primary_when_a_later_one_loses_its_files(simulate, is_seen):
    """The cluster lists no node without an address, so the dead one is the shard's only primary there."""
    system = simulate(Deployment(shards=2, replicas=2, mode="async"))
    dead, *others = system.shards[0]
    assert system.call(dead, "SET", "b", "1") == b"OK"
    system.world.run(100)
    dead.kill()
    system.wait_until_whole(without=frozenset([dead]))
    successor, survivor = sorted(others, key=lambda node: node.is_primary)
    system.world.run(3000)
    assert system.call(successor, "CLUSTER", "FAILOVER") == b"OK"
    system.expect(lambda: not survivor.is_primary, "the handover")
    system.world.run(3000 if is_seen else 10 * MESSAGES_MS)
    successor.kill()
    successor.storage.wipe()
    successor.start()
    # The sentinels ask for the shards before they can promote the survivor.
    system.world.cut([survivor], system.sentinels)
    system.world.run(2500)
    system.heal(without=frozenset([dead]))
    system.expect(lambda: survivor.is_primary, "the failover")
    system.wait_until_whole(without=frozenset([dead, successor]))
    assert system.call(survivor, "GET", "b") == b"1"


@pytest.mark.release
def test_a_replica_that_is_promoted_during_client_pause_loses_the_writes_that_it_has_postponed(simulate):
    """Valkey 9.1 loses the same writes."""
    system = simulate(Deployment(shards=2, mode="async"))
    primary, replica = system.shards[0]
    assert system.call(primary, "SET", "{b}earlier", "1") == b"OK"
    system.world.run(MESSAGES_MS)
    assert system.call(replica, "CLIENT", "PAUSE", 5000, "WRITE") == b"OK"
    assert system.call(primary, "SET", "b", "1") == b"OK"
    system.world.run(500)
    primary.kill()
    system.wait_until_whole(without=frozenset([primary]))
    system.world.run(5000)
    assert system.call(replica, "MGET", "{b}earlier", "b") == [b"1", None]


def test_a_successor_with_an_old_snapshot_asks_the_former_primary_after_a_long_load(simulate):
    """Its nodes.conf lists no replica yet. If it confirmed its claim during the load, it would serve the old data."""
    system = simulate(Deployment(shards=3, sentinels=0, mode="async", appendfsync=""))
    former, successor = system.shards[0]
    assert system.call(successor, "SAVE") == b"OK"
    assert system.call(former, "SET", "b", "1") == b"OK"
    system.world.run(MESSAGES_MS)
    former.pause()
    system.expect(lambda: successor.is_primary, "the promotion")
    system.world.run(MESSAGES_MS)
    successor.kill()
    successor.load_ms = 8000
    successor.start()
    system.world.run(3000)
    former.resume()
    system.expect(lambda: successor.is_ready, "the end of the load", 10_000)
    successor.load_ms = 0
    system.ask(successor, "SET", "{b}later", "1")
    system.wait_until_whole()
    (primary,) = [node for node in system.shards[0] if node.is_primary]
    assert system.call(primary, "GET", "b") == b"1"


def primary_after_a_command_without_a_majority(simulate, command):
    """The primary restarts without the key b, which its replica has, and runs `command` while the cluster is down."""
    system = simulate(Deployment(shards=2, sentinels=0, mode="async", appendfsync=""))
    (primary, _), others = system.shards
    for number in range(10):
        assert system.call(primary, "SET", f"{{b}}{number}", "1", "PX", 3000) == b"OK"
    assert system.call(primary, "SAVE") == b"OK"
    assert system.call(primary, "SET", "b", "1") == b"OK"
    system.world.run(MESSAGES_MS)
    for node in (*others, primary):
        node.kill()
    primary.start()
    system.world.run(5000)
    assert not isinstance(system.call(primary, *command), ErrorReply)
    system.heal()
    system.wait_until_whole()
    (successor,) = [node for node in system.shards[0] if node.is_primary]
    return system, successor


@pytest.mark.release
@pytest.mark.parametrize(
    "command",
    [("PING",), ("SCAN", 0, "COUNT", 1000), ("RANDOMKEY",), ("WAIT", 1, 10), ("WAITAOF", 0, 1, 10)],
    ids=lambda command: command[0],
)
def test_a_restarted_primary_without_a_majority_does_not_hide_the_newer_data_of_a_replica(simulate, command):
    """The deletions of expired keys, or a request for acknowledgements, would raise its offset above the replica's."""
    system, primary = primary_after_a_command_without_a_majority(simulate, command)
    assert system.call(primary, "GET", "b") == b"1"
    system.expect(lambda: system.call(primary, "DBSIZE") == 1, "the deletion of the expired keys")


@pytest.mark.release
def test_a_write_without_keys_lets_the_older_data_of_a_restarted_primary_win(simulate):
    """Valkey 9.1 also runs that write while the cluster is down, and loses the replica's newer data."""
    library = "#!lua name=library\nredis.register_function('one', function() return 1 end)"
    system, primary = primary_after_a_command_without_a_majority(simulate, ("FUNCTION", "LOAD", library))
    assert system.call(primary, "GET", "b") is None
    assert system.call(primary, "FCALL", "one", 0) == 1
    assert any(name.startswith("replaced-") for name in system.shards[0][1].storage.files())


def test_an_empty_primary_serves_again_if_the_replica_that_it_copies_restarts_with_older_data(simulate):
    """The primary must not wait for the offset that the replica has offered before its restart."""
    system = simulate(Deployment(sentinels=0, mode="async", appendfsync=""))
    primary, replica = system.nodes
    assert system.call(primary, "SET", "saved", "1") == b"OK"
    system.world.run(MESSAGES_MS)
    assert system.call(replica, "SAVE") == b"OK"
    assert system.call(primary, "SET", "unsaved", "1") == b"OK"
    system.world.run(MESSAGES_MS)
    primary.kill()
    primary.storage.wipe()
    primary.start()
    system.world.run_until(lambda: primary.is_ready and primary.server.role.is_recovering(), 5000, every_ms=1)
    replica.lose_power()
    replica.start()
    system.wait_until_whole()
    assert system.call(primary, "GET", "saved") == b"1"
