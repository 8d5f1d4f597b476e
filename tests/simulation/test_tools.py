"""The real procedures of `trivet form` and `trivet cluster`, on simulated systems."""

import os
import subprocess
import sys

import pytest

from trivet_deploy.admin.cluster.view import ClusterProblem
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.internal.selftest.tools import Tools
from trivet_wire.slots import key_slot

SLOT = key_slot(b"b")


def started(system, shard):
    node = system.add_node(shard)
    node.start()
    system.expect(lambda: node.is_ready, "the start")
    return node


@pytest.mark.parametrize("is_atomic", [True, False])
def test_a_slot_moves_there_and_back(simulate, is_atomic):
    system = simulate(Deployment(shards=2, sentinels=0, mode="async"))
    tools, (first, _), (second, replica) = Tools(system.operator), *system.shards
    sent = set()
    tools.runtime.watchers.append(lambda _, request: sent.update(request[:2]))
    system.call(first, "SET", "b", "1")
    for named, owner in ((replica, second), (first, first)):
        system.operator.complete(tools.move_slots([SLOT], named, first, is_atomic=is_atomic))
        assert system.call(owner, "GET", "b") == b"1"
    assert ("MIGRATESLOTS" in sent, "MIGRATE" in sent) == (is_atomic, not is_atomic)


def test_a_move_waits_only_ten_seconds_for_a_target_that_reports_the_cluster_as_down(simulate, monkeypatch):
    system = simulate(Deployment(shards=2, sentinels=0, mode="async"))
    tools, (first, _), (second, _) = Tools(system.operator), *system.shards
    system.call(first, "SET", "b", "1")
    monkeypatch.setattr("trivet_deploy.model.sample.NodeSample.is_cluster_down", True)
    began_s = tools.runtime.now_s()
    system.operator.complete(tools.move_slots([SLOT], second, first, is_atomic=False))
    assert 10 <= tools.runtime.now_s() - began_s < 15
    assert system.call(second, "GET", "b") == b"1"


@pytest.mark.parametrize("mode", ["async", "sync"])
@pytest.mark.long
def test_a_new_replica_takes_over_and_the_old_primary_leaves(simulate, mode):
    system = simulate(Deployment(shards=2, mode=mode))
    tools, shard = Tools(system.operator), system.shards[0]
    primary, entry = shard[0], system.shards[1][0]
    system.call(primary, "SET", "b", "1")
    new = started(system, shard)
    system.operator.complete(tools.add_node(new, entry, replica_of=primary))
    system.operator.complete(tools.hand_over(new))
    system.operator.complete(tools.remove_node(primary, entry))
    assert system.call(new, "GET", "b") == b"1"
    assert [len(node.state.nodes) for node in (primary, new, entry)] == [1, 4, 4]


@pytest.mark.parametrize("shards", [0, 2])
def test_the_mode_switches_both_ways(simulate, shards):
    system = simulate(Deployment(shards=shards, mode="async"))
    tools = Tools(system.operator)
    for mode, state in (("sync", "active"), ("async", None)):
        system.operator.complete(tools.switch_mode(system.nodes, mode))
        system.operator.complete(tools.wait_for_mode(system.nodes, mode))
        assert {system.info(node, "replication").get("sync_state") for node in system.nodes} == {state}


def test_the_switch_waits_for_a_sentinel_that_connects_again_but_not_for_a_dead_one(simulate):
    system = simulate(Deployment(mode="async"))
    tools, sentinel = Tools(system.operator), system.sentinels[0]
    sentinel.kill()
    system.world.run(3000)

    async def refused():
        with pytest.raises(ClusterProblem, match="and 2 monitor this node"):
            await tools.switch_mode(system.nodes, "sync")

    system.operator.complete(refused())
    system.world.scheduler.call_later(1_000_000, sentinel.start)
    system.operator.complete(tools.switch_mode(system.nodes, "sync"))
    system.operator.complete(tools.wait_for_mode(system.nodes, "sync"))
    assert system.info(system.nodes[0], "replication")["sync_state"] == "active"


def test_form_makes_a_cluster_of_new_nodes(simulate):
    system = simulate(Deployment(shards=2, sentinels=0, mode="async"), is_formed=False)
    for node in system.nodes:
        node.start()
    system.operator.complete(Tools(system.operator).form(system.shards))
    system.wait_until_whole()
    assert [node.is_primary for node in system.nodes] == [True, False, True, False]


def test_a_silent_node_ends_a_command_with_its_error(simulate):
    system = simulate(Deployment(shards=1, sentinels=0, mode="async"))
    system.nodes[0].pause()

    async def rebalance():
        with pytest.raises(ClusterProblem, match="does not answer: no reply in time"):
            await Tools(system.operator).rebalance(system.nodes[0])

    system.operator.complete(rebalance())


def test_an_interrupted_command_cancels_its_move(simulate):
    system = simulate(Deployment(shards=2, sentinels=0, mode="async"))
    tools, (source, _), (target, _) = Tools(system.operator), *system.shards
    tools.runtime.watchers.append(lambda _, request: "MIGRATESLOTS" in request and target.pause())

    async def interrupt():
        with tools.runtime.move_on_after(0.3):
            await tools.move_slots([SLOT], target, source)

    system.operator.complete(interrupt())
    (export,) = system.call(source, "CLUSTER", "GETSLOTMIGRATIONS")
    assert b"cancelled" in export


DAY = """
from trivet_deploy.internal.selftest.system import Deployment, System
from trivet_deploy.internal.selftest.tools import Tools

with System(3, Deployment(shards=2, mode="async")) as system:
    system.form()
    tools, (a1, a2), (b1, b2) = Tools(system.operator), *system.shards
    new = system.add_node(system.shards[0])
    new.start()
    system.world.run(200)
    for step in (
        tools.move_slots([1, 2, 9000], b1, a1, is_atomic=False),
        tools.replace_node(a1, new, b2),
        tools.switch_mode([new, a2, b1, b2], "sync"),
        tools.form([[new, a2], [b1, b2]], system.sentinels),
    ):
        system.operator.complete(step)
    print(*system.world.timeline, sep="\\n")
"""


@pytest.mark.release
def test_the_procedures_give_the_same_run_in_each_process():
    first, second = (
        subprocess.check_output([sys.executable, "-c", DAY], env=os.environ | {"PYTHONHASHSEED": seed}, text=True)
        for seed in "12"
    )
    assert "has handed over its slots" in first
    assert first == second


@pytest.mark.parametrize("is_repeated", [False, True])
def test_a_node_joins_although_it_has_forgotten_its_first_handshake(simulate, is_repeated):
    """A node that restarts before it has saved its new peers is a member that knows no other."""
    system = simulate(Deployment(shards=2, sentinels=0, mode="async"))
    tools, primary = Tools(system.operator), system.nodes[0]
    node = started(system, system.shards[0])
    if is_repeated:
        system.call(node, "CLUSTER", "MEET", primary.address, primary.port)
        system.world.run(2000)
        assert system.call(node, "CLUSTER", "RESET", "SOFT") == b"OK"
    else:
        heal = system.world.cut([node], system.nodes)
        for delay_ms, action in ((300, node.lose_power), (400, node.start), (500, heal)):
            system.world.after(delay_ms, action)
    system.operator.complete(tools.add_node(node, primary, replica_of=primary))
    system.wait_until_whole()
    assert node.state.myself.primary_id == primary.state.myself.id
