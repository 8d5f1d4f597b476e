"""Nodes that join or leave a synchronous shard."""

import pytest

from tests.simulation.operating import demand, run_until_info
from tests.simulation.sync.stage import REACTION_MS, SLOT, Stage, cluster
from trivet_deploy.internal.selftest.operator import Operator
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.servers import NODE_PORT

pytestmark = pytest.mark.long


@pytest.mark.parametrize("command", ["REPLICATE", "RESET"])
def test_a_candidate_stays_in_its_shard(simulate, command):
    """Its proposal would win after it has left, and name as the only member a node that has dropped the data."""
    system = simulate(Deployment(2))
    (_, replica), (other, _) = system.shards
    stage = Stage(system)
    system.ask(replica, "CLUSTER", "FAILOVER", "FORCE")
    stage.reach(system.sentinels[0], "shard configuration: a sentinel has saved an acceptance")
    system.world.cut([replica], system.sentinels)
    reply = system.call(replica, "CLUSTER", command, other.state.myself.id if command == "REPLICATE" else "SOFT")
    assert "is taking over" in str(reply)
    stage.check()


@pytest.mark.release
def test_a_member_leaves_only_while_it_follows_its_primary(simulate):
    system = simulate(Deployment(2))
    (primary, replica), (other, _) = system.shards
    for server in (*system.sentinels, primary):
        server.kill()
    system.world.run(500)
    assert "only copy" in str(system.call(replica, "CLUSTER", "REPLICATE", other.state.myself.id))
    system.heal()
    system.wait_until_whole()
    system.world.run(500)
    replica = next(node for node in (primary, replica) if not node.is_primary)
    demand(system, replica, "CLUSTER", "REPLICATE", other.state.myself.id)
    run_until_info(system, other, sync_members="3")


@pytest.mark.release
def test_a_lost_voter_is_replaced_after_a_new_node_had_a_shard_of_its_own(simulate):
    system = simulate(Deployment(1))
    primary, node = system.nodes[0], system.add_node(system.shards[0])
    node.start()
    system.expect(lambda: node.is_ready, "the start")
    demand(system, node, "CLUSTER", "MEET", primary.address, NODE_PORT)
    run_until_info(system, node, sync_members="1")
    demand(system, node, "CLUSTER", "REPLICATE", primary.state.myself.id)
    system.wait_until_whole()
    lost, other, _ = system.sentinels
    shards = [name for name in other.state.votes if not name.startswith("users-")]
    assert (len(shards), len(other.state.groups)) == (2, 1)
    former_id = lost.state.my_id
    lost.kill()
    lost.storage.remove("sentinel.conf")
    lost.start()
    operator = Operator(system)
    operator.start(operator.replace_voter(lost, former_id))
    system.expect(lambda: not operator.running, "the replacement")
    (name,) = other.state.groups
    assert system.call(other, "SENTINEL", "CKQUORUM", name).startswith(b"OK 3")
    assert any(voter.startswith(lost.state.my_id) for voter in other.state.votes[name].decided.voters)


@pytest.mark.release
def test_an_empty_node_at_the_address_of_the_target_does_not_decide_a_slot_move(simulate) -> None:
    """If the source took its answer for the target's, both shards would have the slot in their ledgers."""
    stage = Stage(simulate(cluster(2)))
    (source, _), (target, replica) = stage.system.shards
    stage.ask(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    stage.reach(replica, "slot move: a replica of the target has the end of the import")
    stage.cut([replica], [target], both_ways=False)
    stage.run(100)
    replica.kill()
    target.kill()
    target.storage.wipe()
    # Otherwise the bus would usually show the other ID before the source asks.
    target.settings["cluster-port"] = 17000
    target.start()
    stage.run(REACTION_MS)
    assert not stage.append(source).succeeded
    replica.start()
    stage.expect(lambda: replica.is_primary and not source.claims(SLOT), "the end of the move")
    assert replica.claims(SLOT)
    stage.write(replica)
    stage.read(replica)
    stage.load.check_histories()
