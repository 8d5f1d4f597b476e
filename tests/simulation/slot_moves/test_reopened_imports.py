"""The target has ended a move key by key. The source has missed that, and claims the slot in a newer epoch."""

import pytest

from tests.simulation.operating import KEY, TICK_MS, configure, demand, logged_at, pipeline
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.servers import NODE_PORT
from trivet_wire.slots import SLOT_COUNT, key_slot

pytestmark = pytest.mark.long

SLOT = key_slot(KEY.encode())
SET_SLOT = ("CLUSTER", "SETSLOT", SLOT)
TAKEOVER = ("CLUSTER", "FAILOVER", "TAKEOVER", 100)
REOPENED = "has missed the end of a move"


@pytest.fixture
def system(simulate):
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    demand(system, system.shards[0][0], "SET", KEY, "moved", "EX", 1000)
    system.world.run(50)
    return system


def move_keys(system, source, target):
    demand(system, target, *SET_SLOT, "IMPORTING", source.state.myself.id)
    demand(system, source, *SET_SLOT, "MIGRATING", target.state.myself.id)
    assert system.call(source, "MIGRATE", target.address, NODE_PORT, KEY, 0, 1000) in (b"OK", b"NOKEY")
    system.world.run(50)


def end_move(system, target, *others):
    for node in (target, *others):
        demand(system, node, *SET_SLOT, "NODE", target.state.myself.id)


def give_away(system, node, heir, *ranges):
    before = node.state.myself.slots
    demand(system, node, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", *ranges, "NODE", heir.state.myself.id)
    system.expect(lambda: node.state.myself.slots != before, "the atomic move")
    system.world.run(1000)


def take_back(system, cause, messenger="source"):
    """Return the primary that has taken the slot back, and the target, once that one imports the slot again."""
    (source, replica), thirds, targets = system.shards
    target = targets[0]
    move_keys(system, source, target)
    heal_thirds = system.world.cut([source, replica], thirds)
    heal_targets = system.world.cut([source, replica], targets)
    end_move(system, target)
    owner = source if cause == "a new epoch" else replica
    if owner is source:
        source.state.current_epoch += 10
        assert system.call(source, "CLUSTER", "BUMPEPOCH").startswith(b"BUMPED")
    else:
        demand(system, replica, *TAKEOVER)
    (heal_targets if messenger == "source" else heal_thirds)()
    system.expect(lambda: not target.claims(SLOT), "the newer claim")
    system.heal()
    system.expect(lambda: SLOT in target.state.table.importing, "a heartbeat of the owner")
    system.wait_until_whole()
    assert owner.claims(SLOT)
    return owner, target


@pytest.mark.parametrize("messenger", ["source", "third shard"])
@pytest.mark.parametrize("cause", ["a new epoch", "a promotion"])
def test_the_keys_stay_within_reach_and_the_last_command_ends_the_move(system, cause, messenger):
    owner, target = take_back(system, cause, messenger)
    assert str(system.call(owner, "GET", KEY)) == f"ASK {SLOT} {target.address}:{NODE_PORT}"
    assert pipeline(system, target, ["ASKING"], ["GET", KEY]) == [b"OK", b"moved"]
    demand(system, owner, *SET_SLOT, "NODE", target.state.myself.id)
    system.expect(lambda: target.claims(SLOT), "the end of the move", 2 * TICK_MS)
    system.wait_until_whole()
    assert system.call(target, "GET", KEY) == b"moved"
    assert 900 < system.call(target, "TTL", KEY) <= 1000
    assert b"[" not in system.call(target, "CLUSTER", "NODES")


def test_the_keys_survive_a_restart_of_the_target(system):
    _, target = take_back(system, "a new epoch")
    target.kill()
    target.start()
    system.wait_until_whole()
    assert pipeline(system, target, ["ASKING"], ["GET", KEY]) == [b"OK", b"moved"]


def test_the_keys_survive_if_only_the_replaced_source_has_given_the_slot_up(system):
    (source, replica), thirds, targets = system.shards
    move_keys(system, source, targets[0])
    system.world.cut([source, replica], [*targets, *thirds])
    end_move(system, targets[0], source)
    system.expect(lambda: replica.state.table.unclaimed >> SLOT & 1, "a heartbeat without the slot")
    source.kill()
    demand(system, replica, *TAKEOVER)
    system.heal()
    system.wait_until_whole()
    system.world.run(1000)
    assert pipeline(system, targets[0], ["ASKING"], ["GET", KEY]) == [b"OK", b"moved"]


def promote_an_unaware_replica(system):
    """The target hears of the claim only from the third shard. Return what lets it hear the source's shard again."""
    (source, owner), _, targets = system.shards[:3]
    heal = system.world.cut([owner], system.nodes)
    move_keys(system, source, targets[0])
    end_move(system, targets[0])
    demand(system, owner, *TAKEOVER)
    heal_owner = system.world.cut([source, owner], targets)
    heal()
    system.expect(lambda: not targets[0].claims(SLOT), "an UPDATE from the third shard")
    system.world.run(100)
    return heal_owner


def drop_heartbeats(node):
    for connection in node.interface.connections():
        connection.reset()


@pytest.mark.release
@pytest.mark.parametrize("fails", [False, True])
def test_no_deleted_key_returns_if_the_slot_moves_on_to_a_third_shard(system, fails):
    (_, owner), thirds, targets = system.shards
    heal_owner = promote_an_unaware_replica(system)
    assert system.call(owner, "DEL", KEY) == 1
    heal_thirds = system.world.cut(thirds, targets)
    move_keys(system, owner, thirds[0])
    end_move(system, thirds[0], owner)
    owner.kill()
    owner.start()
    system.world.run(6000)
    drop_heartbeats(targets[0])
    heal_owner()
    system.world.run(3000)
    assert targets[0].state.table.spared >> SLOT & 1
    if fails:
        thirds[0].kill()
    heal_thirds()
    system.wait_until_whole(without={thirds[0]} if fails else set())
    assert any(node.claims(SLOT) for node in thirds[fails:])
    assert system.call(targets[0], "CLUSTER", "COUNTKEYSINSLOT", SLOT) == 0


def test_the_target_takes_no_spared_slot_from_a_successor_that_it_cannot_ask(simulate):
    system = simulate(Deployment(shards=3, replicas=2, sentinels=0, mode="async"))
    (source, owner, heir), _, targets = system.shards
    demand(system, source, "SET", KEY, "moved")
    system.world.run(50)
    heal = system.world.cut([owner], system.nodes)
    move_keys(system, source, targets[0])
    end_move(system, targets[0])
    demand(system, owner, *TAKEOVER)
    heal_owner = system.world.cut([source, owner], targets)
    system.world.cut([heir], targets)
    heal()
    system.expect(lambda: not targets[0].claims(SLOT), "an UPDATE from the third shard")
    system.world.run(3000)
    demand(system, owner, "SET", KEY, "new")
    system.world.run(200)
    demand(system, heir, "CLUSTER", "FAILOVER")
    system.expect(lambda: heir.is_primary, "the handover")
    system.world.run(500)
    drop_heartbeats(targets[0])
    heal_owner()
    system.world.run(4000)
    system.heal()
    system.wait_until_whole()
    assert system.call(heir, "GET", KEY) == b"new"


def test_a_new_move_does_not_inherit_the_spared_keys(system):
    (_, owner), _, (target, _) = system.shards
    promote_an_unaware_replica(system)
    assert str(system.call(target, *SET_SLOT, "IMPORTING", owner.state.myself.id)).startswith("TRYAGAIN")


def add_a_shard(system):
    shard, known = [], system.nodes[0]
    system.shards.append(shard)
    for node in [system.add_node(shard), system.add_node(shard)]:
        node.start()
        system.expect(lambda node=node: node.is_ready, "the start")
        demand(system, node, "CLUSTER", "MEET", known.address, known.port)
    system.world.run(3000)
    demand(system, shard[1], "CLUSTER", "REPLICATE", shard[0].state.myself.id)
    system.world.run(3000)
    return shard


@pytest.mark.release
def test_the_target_takes_no_spared_slot_that_a_failed_shard_has_got_unheard(system):
    (_, owner), _, targets = system.shards
    primary, replica = add_a_shard(system)
    heal_owner = promote_an_unaware_replica(system)
    system.world.run(3000)
    heal_new = system.world.cut([primary, replica], targets)
    move_keys(system, owner, primary)
    end_move(system, primary, owner)
    system.world.run(6000)
    demand(system, primary, "SET", KEY, "new")
    system.world.run(500)
    assert targets[0].state.table.spared >> SLOT & 1
    primary.kill()
    drop_heartbeats(targets[0])
    heal_owner()
    heal_new()
    system.wait_until_whole(without={primary})
    assert system.call(replica, "GET", KEY) == b"new"
    assert system.call(targets[0], "CLUSTER", "COUNTKEYSINSLOT", SLOT) == 0


def give_up_a_spared_slot(system):
    """The source wins the slot back and ends the move. The target hears no heartbeat from in between."""
    (source, replica), thirds, targets = system.shards[:3]
    move_keys(system, source, targets[0])
    heal_thirds = system.world.cut([source, replica], thirds)
    heal_targets = system.world.cut([source, replica], targets)
    end_move(system, targets[0])
    source.state.current_epoch += 10
    assert system.call(source, "CLUSTER", "BUMPEPOCH").startswith(b"BUMPED")
    heal_thirds()
    system.expect(lambda: not targets[0].claims(SLOT), "an UPDATE from the third shard")
    demand(system, source, *SET_SLOT, "NODE", targets[0].state.myself.id)
    drop_heartbeats(targets[0])
    heal_targets()
    return targets[0]


def test_the_target_takes_a_spared_slot_that_the_source_has_given_up(system):
    target = give_up_a_spared_slot(system)
    system.wait_until_whole()
    assert system.call(target, "GET", KEY) == b"moved"
    assert not logged_at(target, REOPENED)


@pytest.mark.release
@pytest.mark.parametrize("remedy", ["the shard returns", "SETSLOT"])
def test_a_spared_slot_waits_for_a_failed_shard_or_the_operator(system, remedy):
    failed, _ = add_a_shard(system)
    failed.kill()
    system.world.run(5000)
    target = give_up_a_spared_slot(system)
    system.world.run(5000)
    assert not target.claims(SLOT)
    if remedy == "SETSLOT":
        end_move(system, target)
    else:
        failed.start()
    system.expect(lambda: target.claims(SLOT), "the claim")
    system.world.run(3000)
    assert system.call(target, "GET", KEY) == b"moved"
    assert str(system.call(system.shards[1][0], "GET", KEY)) == f"MOVED {SLOT} {target.address}:{NODE_PORT}"


@pytest.mark.release
@pytest.mark.parametrize("event", ["nothing", "a restart", "a failover"])
def test_no_deleted_key_returns_if_the_new_owner_knows_nothing_of_the_move(system, event):
    (_, owner), _, targets = system.shards
    target = targets[0]
    promote_an_unaware_replica(system)
    if event == "a restart":
        target.kill()
        target.start()
    elif event == "a failover":
        target = targets[1]
        demand(system, target, "CLUSTER", "FAILOVER", "TAKEOVER")
    system.heal()
    system.wait_until_whole()
    system.world.run(3000)
    assert system.call(owner, "DEL", KEY) == 1
    move_keys(system, owner, target)
    end_move(system, target, owner)
    assert system.call(target, "GET", KEY) is None


@pytest.mark.parametrize("is_atomic", [False, True])
def test_a_slot_can_move_back_at_once(system, is_atomic):
    (source, _), _, (target, _) = system.shards
    move_keys(system, source, target)
    end_move(system, target, source)
    if is_atomic:
        give_away(system, target, source, SLOT, SLOT)
    else:
        move_keys(system, target, source)
        end_move(system, source)
    system.wait_until_whole()
    assert system.call(source, "GET", KEY) == b"moved"
    assert system.call(target, "CLUSTER", "COUNTKEYSINSLOT", SLOT) == 0
    assert not logged_at(target, REOPENED)


def test_a_source_that_has_become_a_replica_of_the_target_can_replace_it(system):
    (source, _), (third, _), (target, _) = system.shards
    give_away(system, source, third, 0, SLOT - 1, SLOT + 1, SLOT_COUNT // 3 - 1)
    give_away(system, target, third, 2 * SLOT_COUNT // 3, SLOT_COUNT - 1)
    configure(system, [source], "cluster-allow-replica-migration", "yes")
    move_keys(system, source, target)
    end_move(system, target)
    system.world.run(8000)
    assert source.state.myself.primary_id == target.state.myself.id
    system.world.cut([source], [target])
    demand(system, source, "CLUSTER", "FAILOVER", "TAKEOVER")
    system.expect(lambda: not target.is_primary, "the demotion")
    assert system.call(source, "GET", KEY) == b"moved"
