"""`trivet cluster give-up-shard`: the slots of a lost shard are served again, and the other shards keep their keys."""

import re

import pytest

from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.internal.selftest.tools import FAILURES, Tools
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

# One key of each of three shards.
KEYS = ("b", "c", "a")
SLOT = key_slot(b"b")
SHAPES = [
    pytest.param(Deployment(shards=3, mode="async", sentinels=0), id="votes"),
    pytest.param(Deployment(shards=3, mode="async"), id="async"),
    pytest.param(Deployment(shards=3, mode="sync"), id="sync"),
]


def filled(simulate, shape):
    system = simulate(shape)
    for key, shard in zip(KEYS, system.shards, strict=True):
        assert system.call(shard[0], "SET", key, "old") == b"OK"
    system.world.run(1100)
    return system, Tools(system.operator)


def lose(system, shard):
    for node in shard:
        node.lose_power()
    system.shards.remove(shard)


def value(system, key):
    (owner,) = (node for node in system.nodes if node.claims(key_slot(key.encode())))
    return system.call(owner, "GET", key)


def error_of(system, procedure):
    async def run():
        with pytest.raises(FAILURES) as raised:
            await procedure
        return str(raised.value)

    return system.operator.complete(run())


def assert_given_up(system):
    assert [value(system, key) for key in KEYS] == [None, b"old", b"old"]
    system.wait_until_whole()
    assert {len(node.state.nodes) for node in system.nodes} == {len(system.nodes)}
    assert all(len(sentinel.state.groups) == len(system.shards) for sentinel in system.sentinels)


@pytest.mark.release
@pytest.mark.parametrize("shape", SHAPES)
def test_the_other_primaries_take_the_slots_and_ignore_nodes_that_return(simulate, shape):
    system, tools = filled(simulate, shape)
    lost = system.shards[0]
    lose(system, lost)
    system.operator.complete(tools.give_up_shard(lost[1], system.nodes[0]))
    assert_given_up(system)
    (owner,) = (node for node in system.nodes if node.claims(SLOT))
    assert system.call(owner, "SET", "b", "new") == b"OK"
    for node in lost:
        node.start()
    system.world.run(8000)
    assert [value(system, key) for key in KEYS] == [b"new", b"old", b"old"]
    assert {len(node.state.nodes) for node in system.nodes} == {4}
    assert not system.defect()
    assert all(system.call(node, "SET", "b", "stale") != b"OK" for node in lost)


@pytest.mark.release
@pytest.mark.parametrize("shape", [SHAPES[0], pytest.param(Deployment(shards=3), id="sync")])
def test_form_names_the_command_that_rebuilds_an_emptied_shard(simulate, shape):
    system, tools = filled(simulate, shape)
    emptied, former_id = system.shards[0], system.nodes[0].state.myself.id
    for node in emptied:
        node.kill()
        node.storage.wipe()
    for node in emptied:
        node.start()
    advice = re.search("`(.*)`", error_of(system, tools.form(system.shards, system.sentinels)))[1]
    assert advice == (
        f"trivet cluster give-up-shard {former_id[:8]} 127.1.1.1:6379 --to 127.1.0.1:6379 --to 127.1.0.2:6379"
    )
    system.operator.complete(tools.give_up_shard(former_id[:8], system.shards[1][0], emptied))
    assert_given_up(system)
    assert emptied[0].claims(SLOT)
    system.operator.complete(tools.form(system.shards, system.sentinels))
    # The new shard can fail over like any other.
    assert system.call(emptied[0], "SET", "b", "new") == b"OK"
    system.world.run(100)
    emptied[0].kill()
    system.wait_until_whole(without=frozenset(emptied[:1]))
    assert system.call(emptied[1], "GET", "b") == b"new"


def test_a_shard_that_is_not_lost_is_refused(simulate):
    system, tools = filled(
        simulate, Deployment(3, sentinels=0, mode="async", settings={"cluster-replica-no-failover": "yes"})
    )
    (primary, replica), (entry, _), _ = system.shards
    assert "its primary 127.1.0.1:6379 answers" in error_of(system, tools.give_up_shard(replica, entry))
    assert "all its nodes answer" in error_of(system, tools.give_up_shard("127.9.9.9:1", entry))
    heal = system.world.cut([system.operator], [primary, replica])
    assert "still reaches" in error_of(system, tools.give_up_shard(primary, entry))
    heal()
    primary.kill()
    assert "its replica 127.1.0.2:6379 answers" in error_of(system, tools.give_up_shard(primary, entry))
    replica.kill()
    assert "belongs to another shard" in error_of(system, tools.give_up_shard(primary, entry, system.shards[1][1:]))
    system.heal()
    system.wait_until_whole()
    assert [value(system, key) for key in KEYS] == [b"old"] * 3


@pytest.mark.release
@pytest.mark.parametrize("shape", SHAPES)
def test_another_shard_that_is_down_keeps_its_slots(simulate, shape):
    system, tools = filled(simulate, shape)
    lost, down, (entry, _) = system.shards
    former_id = lost[0].state.myself.id
    lose(system, lost)
    for node in down:
        node.kill()
    system.operator.complete(tools.give_up_shard(former_id, entry))
    system.heal()
    system.wait_until_whole()
    system.operator.complete(tools.give_up_shard(former_id, entry))
    assert_given_up(system)


@pytest.mark.release
@pytest.mark.parametrize("step", ["BUMPEPOCH", "FORGET", "ADDSLOTSRANGE"])
def test_an_interrupted_call_is_continued(simulate, step):
    system, tools = filled(simulate, Deployment(shards=3, mode="async", sentinels=0))
    lost = system.shards[0]
    lose(system, lost)
    scope = tools.runtime.move_on_after(60)
    tools.runtime.watchers.append(lambda _, request: step in request and scope.cancel())

    async def interrupted():
        with scope:
            await tools.give_up_shard(lost[0], system.nodes[0])

    system.operator.complete(interrupted())
    assert scope.cancelled_caught
    tools, entry = Tools(system.operator), system.nodes[0]
    if step != "FORGET":
        assert "write `forgotten` in its place" in error_of(system, tools.give_up_shard("mistyped", entry))
    system.operator.complete(tools.give_up_shard(lost[0] if step == "FORGET" else "forgotten", entry))
    assert_given_up(system)


@pytest.mark.release
@pytest.mark.parametrize("shape", SHAPES)
def test_keys_that_have_left_the_shard_before_its_loss_stay(simulate, shape):
    system, tools = filled(simulate, shape)
    lost, _, (target, _) = system.shards
    system.call(target, "CLUSTER", "SETSLOT", SLOT, "IMPORTING", lost[0].state.myself.id)
    system.call(lost[0], "CLUSTER", "SETSLOT", SLOT, "MIGRATING", target.state.myself.id)
    assert system.call(lost[0], "MIGRATE", target.address, target.port, "b", 0, 1000) == b"OK"
    lose(system, lost)
    system.operator.complete(tools.give_up_shard(lost[0], target))
    assert [value(system, key) for key in KEYS] == [b"old"] * 3
    system.wait_until_whole()


@pytest.mark.release
@pytest.mark.parametrize("shape", SHAPES)
def test_slots_that_were_moving_to_the_lost_shard_stay_with_their_source(simulate, shape):
    system, tools = filled(simulate, shape)
    lost, (source, _), _ = system.shards
    slot = key_slot(b"c")

    def strike(_, step):
        if step == "slot move: the source permits the claim" and lost in system.shards:
            lose(system, lost)

    system.world.step_watchers.append(strike)
    system.call(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", lost[0].state.myself.id)
    system.expect(lambda: lost not in system.shards, "the loss")
    system.operator.complete(tools.give_up_shard(lost[0], source))
    assert_given_up(system)


@pytest.mark.release
def test_a_node_that_returns_keeps_its_keys_however_many_shards_have_taken_its_slots(simulate):
    system = simulate(Deployment(shards=5, mode="async", sentinels=0))
    lost = system.shards[0]
    primary = lost[0]
    keys = [key for key in (b"key:%03d:" % number for number in range(300)) if primary.claims(key_slot(key))]
    for key in keys:
        assert system.call(primary, "SET", key, "old") == b"OK"
    system.world.run(1100)
    lose(system, lost)
    system.operator.complete(Tools(system.operator).give_up_shard(primary, system.nodes[0]))
    primary.start()
    system.world.run(8000)
    files = [data for name, data in primary.storage.files().items() if name.startswith("replaced-")]
    assert [key for key in keys if not any(key in data for data in files)] == []
    assert len(files) > primary.server.config.replica_replaced_files
