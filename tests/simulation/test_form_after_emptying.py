"""`trivet form` lets an emptied primary rejoin. It promotes a replica only if no failover does."""

import pytest

from trivet_deploy.admin.cluster.formation import NotReady
from trivet_deploy.internal.selftest.operator import Operator
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.internal.selftest.tools import Tools

pytestmark = pytest.mark.long


def start(simulate, shape):
    """Return the system, its tools, and a list that gets each CLUSTER FAILOVER of these."""
    system = simulate(shape)
    tools, promotions = Tools(system.operator), []
    tools.runtime.watchers.append(lambda address, request: "FAILOVER" in request and promotions.append(address.host))
    assert system.call(system.nodes[0], "SET", "b", "1") == b"OK"
    system.world.run(1100)
    return system, tools, promotions


def empty(node):
    node.kill()
    node.storage.wipe()
    node.start()


def assert_whole(system):
    system.wait_until_whole()
    assert not system.nodes[0].is_primary
    assert [system.call(node, "GET", "b") for node in system.shards[0] if node.is_primary] == [b"1"]
    assert system.call(system.nodes[0], "DBSIZE") == 1


@pytest.mark.parametrize(
    "shape",
    [
        pytest.param(Deployment(shards=2, mode="async"), id="sentinels"),
        pytest.param(Deployment(shards=3, mode="async", sentinels=0), id="votes"),
        pytest.param(Deployment(shards=2), id="sync"),
    ],
)
def test_form_leaves_the_promotion_to_the_failover(simulate, shape):
    system, tools, promotions = start(simulate, shape)
    empty(system.nodes[0])
    system.operator.complete(tools.form(system.shards, system.sentinels))
    assert promotions == []
    assert_whole(system)


def test_form_continues_if_its_time_has_ended_after_half_a_handshake(simulate):
    system = simulate(Deployment(shards=2, mode="async", sentinels=0), is_formed=False)
    (first, _), (second, _) = system.shards
    for node in system.nodes:
        node.start()
    system.world.run(1000)
    system.call(first, "CLUSTER", "ADDSLOTSRANGE", 0, 8191)
    system.call(second, "CLUSTER", "ADDSLOTSRANGE", 8192, 16383)
    system.call(second, "CLUSTER", "MEET", first.address, first.port)
    system.world.run(3000)
    # Only the second node knows the other, as after a handshake that has timed out in one direction.
    system.call(first, "CLUSTER", "RESET")
    system.call(first, "CLUSTER", "ADDSLOTSRANGE", 0, 8191)
    system.operator.complete(Tools(system.operator).form(system.shards))
    system.wait_until_whole()
    assert [node.is_primary for node in system.nodes] == [True, False, True, False]


def test_form_promotes_if_the_vote_has_no_majority(simulate):
    system, tools, promotions = start(simulate, Deployment(shards=2, mode="async", sentinels=0))
    empty(system.nodes[0])
    system.operator.complete(tools.form(system.shards))
    assert promotions == [system.nodes[1].address]
    assert_whole(system)


@pytest.mark.release
@pytest.mark.parametrize("mode", ["async", "sync"])
def test_a_restarted_replica_takes_over_from_a_primary_that_has_returned_empty(simulate, mode):
    system, tools, _ = start(simulate, Deployment(shards=2, mode=mode))
    for server in system.servers:
        server.kill()
    system.nodes[0].storage.wipe()
    system.heal()
    system.operator.complete(tools.form(system.shards, system.sentinels))
    assert_whole(system)


def test_an_old_copy_waits_for_a_primary_that_has_only_lost_its_address(simulate):
    system, tools, promotions = start(simulate, Deployment(shards=2, mode="async", sentinels=0))
    (primary, replica), (other, emptied) = system.shards
    for node in (replica, primary):
        node.kill()
    # The primary's files are safe elsewhere. A stranger has its address, and another shard has an empty node.
    empty(primary)
    empty(emptied)
    replica.start()
    system.world.run(3000)

    async def form():
        with pytest.raises(NotReady, match="slots 0-8191 wait for node"):
            await tools.form([[replica], [other, emptied]])

    system.operator.complete(form())
    assert promotions == []


@pytest.mark.release
@pytest.mark.parametrize("absence", ["kill", "pause"])
def test_form_names_the_better_replica_that_is_down(simulate, absence):
    system, tools, promotions = start(simulate, Deployment(shards=2, replicas=2, mode="async", sentinels=0))
    (primary, outdated, better), others = system.shards
    getattr(outdated, absence)()
    system.world.run(8000)
    assert system.call(primary, "SET", "b", "2") == b"OK"
    system.world.run(2000)
    better.kill()
    empty(primary)
    outdated.resume()
    outdated.start()
    system.world.run(3000)

    async def form():
        with pytest.raises(NotReady, match=f"its replica {better.address}:6379, which is down"):
            await tools.form([[primary, outdated], others])

    system.operator.complete(form())
    assert promotions == []
    better.start()
    system.world.run(3000)
    system.operator.complete(tools.form(system.shards))
    system.wait_until_whole()
    assert [system.call(node, "GET", "b") for node in system.shards[0] if node.is_primary] == [b"2"]


def test_form_does_not_promote_a_replica_without_a_complete_copy(simulate):
    system, tools, promotions = start(simulate, Deployment(shards=2, mode="async"))
    (primary, replica), (_, newcomer) = system.shards
    replica.kill()
    system.shards[0].remove(replica)
    primary.job_s = (30, 30)
    system.call(newcomer, "CLUSTER", "REPLICATE", primary.state.myself.id)
    system.world.run(1000)
    empty(primary)

    async def form():
        with pytest.raises(NotReady, match=f"no complete copy.* `CLUSTER FAILOVER TAKEOVER` to {newcomer.address}"):
            await tools.form(system.shards)

    system.operator.complete(form())
    assert promotions == []


@pytest.mark.release
@pytest.mark.parametrize("sentinels", [3, 0])
@pytest.mark.parametrize("remedy", ["form", "the named command"])
def test_a_replaced_primary_has_an_old_copy_if_its_successor_has_returned_empty(simulate, sentinels, remedy):
    system, tools, promotions = start(simulate, Deployment(shards=3, mode="async", sentinels=sentinels))
    former, successor = system.shards[0]
    former.kill()
    system.wait_until_whole(without=frozenset([former]))
    successor_id = successor.state.myself.id
    empty(successor)
    # At its second start, the node is the replica of a node without an address. So INFO calls it a master, as in Redis.
    for _ in range(2):
        former.kill()
        former.start()
        system.world.run(10_000)
        fields = system.info(former)
        assert (fields["copy_state"], fields["waits_for"]) == ("stale", successor_id)
    assert fields["role"] == "master"
    if remedy != "form":
        assert system.call(former, *fields["wait_command"].split()) == b"OK"
        system.expect(lambda: system.call(former, "GET", "b") == b"1", "the service")
    system.operator.complete(tools.form(system.shards, system.sentinels))
    assert promotions == ([former.address] if remedy == "form" else [])
    system.wait_until_whole()
    assert [system.call(node, "DBSIZE") for node in (former, successor)] == [1, 1]


@pytest.mark.release
def test_an_emptied_node_with_old_keys_rejoins_if_the_operator_follows_the_advice(simulate):
    system, _, _ = start(simulate, Deployment(shards=2, appendfsync="always"))
    node = system.nodes[0]
    old_files = {path: data for path, data in node.storage.files().items() if path.startswith("appendonlydir")}
    empty(node)
    system.expect(lambda: node.is_ready, "the start")
    node.kill()
    for path, data in old_files.items():
        node.storage.put(path, data)
    node.start()
    system.wait_until_whole(without=frozenset([node]))
    system.expect(lambda: system.call(node, "DBSIZE") == 1, "the load of the old key")
    system.operator.complete(Operator(system).form())
    assert_whole(system)
