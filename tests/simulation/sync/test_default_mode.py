"""A node that names no `replication-mode` follows its shard."""

import pytest

from tests.simulation.operating import KEY, configure, demand, run_until_info
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.model.health import no_member
from trivet_deploy.model.info import sync_state
from trivet_deploy.model.sample import FleetSample, NodeSample
from trivet_deploy.servers.simulated_host.servers import NODE_FILE, NODE_PORT
from trivet_wire.addresses import Address

pytestmark = pytest.mark.long
both_kinds = pytest.mark.parametrize("shards", [0, 1], ids=["sentinels", "cluster"])


def start_unnamed(system, shard, **settings):
    node = system.add_node(shard)
    del node.settings["replication-mode"]
    node.settings |= settings
    node.start()
    system.expect(lambda: node.is_ready, "the start")
    if system.shape.shards:
        demand(system, node, "CLUSTER", "MEET", system.nodes[0].address, NODE_PORT)
        system.expect(lambda: system.nodes[0].state.myself.id in node.state.nodes, "the meeting")
    return node


def add_replica(system, **settings):
    """Do what `redis-cli --cluster add-node --cluster-slave` does, or start a node with `replicaof`."""
    node = start_unnamed(system, system.shards[0], **settings)
    if system.shape.shards:
        demand(system, node, "CLUSTER", "REPLICATE", system.nodes[0].state.myself.id)
    run_until_info(system, node, master_link_status="up")
    return node


def restart(system, node):
    node.kill()
    node.start()
    system.expect(lambda: node.is_ready, "the restart")


def stored_modes(system, node):
    demand(system, node, "CONFIG", "REWRITE")
    return [line for line in node.storage.files()[NODE_FILE].decode().splitlines() if "replication-mode" in line]


@both_kinds
def test_a_replica_becomes_a_member_and_takes_over_also_after_restarts(simulate, shards):
    system = simulate(Deployment(shards, replicas=0))
    primary, replica = system.nodes[0], add_replica(system)
    system.wait_until_whole()
    restart(system, replica)
    system.wait_until_whole()
    system.world.run(3000)
    assert system.call(primary, "INCR", KEY) == 1
    primary.kill()
    system.wait_until_whole(without=frozenset([primary]))
    assert system.call(replica, "INCR", KEY) == 2
    restart(system, replica)
    system.heal()
    system.wait_until_whole()
    assert system.call(replica, "INCR", KEY) == 3
    assert system.call(replica, "CONFIG", "GET", "replication-mode") == [b"replication-mode", b"sync"]


@both_kinds
def test_it_follows_each_switch_of_its_primary(simulate, shards):
    system = simulate(Deployment(shards, replicas=0, mode="async"))
    primary, replica = system.nodes[0], add_replica(system)
    system.wait_until_whole()
    assert (system.info(replica)["replication_mode"], stored_modes(system, replica)) == ("async", [])
    for mode, lines in (("sync", ["replication-mode sync"]), ("async", [])):
        system.change_mode(mode)
        configure(system, [primary], "replication-mode", mode)
        system.wait_until_whole()
        assert (system.info(replica)["replication_mode"], stored_modes(system, replica)) == (mode, lines)


def test_an_explicit_async_is_stored_and_holds(simulate):
    system = simulate(Deployment(replicas=0, mode="async"))
    primary, replica = system.nodes[0], add_replica(system)
    configure(system, [replica], "replication-mode", "async")
    assert stored_modes(system, replica) == ["replication-mode async"]
    configure(system, [primary], "replication-mode", "sync")
    restart(system, replica)
    system.world.run(5000)
    assert sync_state(system.info(replica)) == "no member: it has replication-mode async"


def test_a_replica_without_an_append_only_file_says_why_it_is_no_member(simulate):
    system = simulate(Deployment(1, replicas=0))
    replica = add_replica(system, appendonly="no")
    system.world.run(2000)
    assert sync_state(system.info(replica)).startswith("no member: synchronous replication needs 'appendonly yes'")
    nodes = [NodeSample(Address(node.address, NODE_PORT), system.info(node)) for node in system.nodes]
    (finding,) = no_member(FleetSample(0, nodes, []))
    assert "needs 'appendonly yes'" in finding
    configure(system, [replica], "appendonly", "yes")
    system.wait_until_whole()


@pytest.mark.release
@pytest.mark.parametrize("mode", ["sync", "async"])
def test_a_new_shard_follows_its_cluster(simulate, mode):
    system = simulate(Deployment(1, mode=mode))
    system.shards.append([])
    node = start_unnamed(system, system.shards[1])
    system.world.run(8000)
    fields = system.info(node)
    assert (fields["replication_mode"], fields.get("sync_members")) == (mode, "1" if mode == "sync" else None)
