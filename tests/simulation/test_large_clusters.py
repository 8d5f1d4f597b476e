"""Whole nodes and sentinels in a cluster that counts as large, and the benchmark that simulates such clusters."""

import contextlib
import math

import pytest

from trivet_deploy.internal.bench.large import simulated
from trivet_deploy.internal.bench.large.simulated import LargeSystem, measure_simulated
from trivet_deploy.servers.simulated_host.disk import HOME
from trivet_sentinel.machine.events import Received, SaveState, Tick
from trivet_sentinel.machine.machine import SentinelMachine

pytestmark = pytest.mark.long

NODES = 16


@pytest.fixture
def steps(monkeypatch):
    """The events of all sentinels, each with its effects."""
    seen = []
    step = SentinelMachine.step

    def recording(machine, event, now_ms):
        seen.append((event, step(machine, event, now_ms)))
        return seen[-1][1]

    monkeypatch.setattr(SentinelMachine, "step", recording)
    return seen


def file_of(server, name):
    return server.host.disk.read(HOME / name).decode()


def test_the_work_of_sentinels_grows_only_with_the_nodes(steps):
    with contextlib.closing(LargeSystem(NODES, math.inf)) as system:
        system.form_cluster()
        system.run(2000)
        sentinels = len(system.sentinels)
        assert sum(SaveState() in effects for _, effects in steps) < sentinels * NODES
        for sentinel in system.sentinels:
            assert file_of(sentinel, "sentinel.conf").count("known-sentinel") == NODES // 2 * (sentinels - 1)
        steps.clear()
        system.run(2000)
        assert sum(isinstance(event, Tick) for event, _ in steps) <= sentinels * 5
        replies = [event.reply for event, _ in steps if isinstance(event, Received)]
        hellos = [reply for reply in replies if isinstance(reply, list) and reply[:1] == [b"message"]]
        # Each hello message reaches all sentinels over both nodes of its shard.
        assert len(hellos) == sentinels * NODES * 2 * sentinels
        assert system.fail_over(system.shards()[:2]) < system.shape.down_after_ms / 1000 + 1


@pytest.mark.release
@pytest.mark.parametrize(
    ("groups", "delay_ms", "elections_max"), [(5, 200, 2), pytest.param(40, 70, 1, marks=pytest.mark.release)]
)
def test_slow_sentinels_take_turns_instead_of_splitting_their_votes(groups, delay_ms, elections_max):
    with contextlib.closing(LargeSystem(2 * groups, math.inf)) as system:
        system.form_groups()
        for sentinel in system.sentinels:
            system.world.network.delay(sentinel.address, delay_ms)
        for shard in system.shards()[:4]:
            epoch = max(each.state.current_epoch for each in system.sentinels)
            system.fail_over([shard])
            assert max(each.state.current_epoch for each in system.sentinels) - epoch <= elections_max


@pytest.mark.release
def test_a_node_that_ends_saves_the_changes_that_wait():
    with contextlib.closing(LargeSystem(NODES, math.inf)) as system:
        system.form_cluster()
        system.run(1000)
        node, other = system.nodes[-1], system.nodes[1]
        system.operator.complete(system.operator.call(other, "CONFIG", "SET", "cluster-announce-hostname", "renamed"))
        system.run(10)
        assert "renamed" not in file_of(node, "nodes.conf")
        node.terminate()
        system.wait(lambda: not node.is_up, "the end")
        node.start()
        assert "renamed" in file_of(node, "nodes.conf")


@pytest.mark.release
def test_a_size_is_measured_whole_or_in_two_parts(monkeypatch):
    (whole,) = measure_simulated(6, math.inf)
    monkeypatch.setattr(simulated, "WHOLE_NODES_MAX", 0)
    bus, sentinels = measure_simulated(6, math.inf)
    assert 0 < bus.node.bytes_per_s < whole.node.bytes_per_s
    assert 2 <= whole.failover_s < 3
    assert 2 <= sentinels.third_lost_s < 3


def test_a_simulation_ends_with_its_budget():
    (figures,) = measure_simulated(6, -1)
    assert (figures.ready_s, figures.remark) == (None, "the budget ended in the wait for the nodes to start")
