"""Rules whose omission need not lose a write, mostly because another rule covers it. These tests observe them directly.

test_omitted_rules.py has the other rules.
"""

import pytest

from tests.simulation.sync.stage import REACTION_MS, REPLY_MS, Stage, cluster, leads
from trivet_deploy.internal.selftest.system import Deployment
from trivet_node.cluster import election
from trivet_node.cluster.epochs import EpochCause, take_epoch
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long


@pytest.mark.release
def test_a_member_neither_requests_nor_counts_votes_of_the_cluster(simulate) -> None:
    stage = Stage(simulate(cluster(3)))
    replica = stage.replica
    stage.cut([replica], stage.sentinels)
    stage.call(replica, "CLUSTER", "FAILOVER")
    stage.run(10 * REPLY_MS)
    assert stage.info(replica)["sync_state"] == "promoting"
    assert not stage.has_logged("Requesting votes")
    for voter in replica.state.voters():
        election.count_vote(replica.state, voter, replica.state.candidacy.epoch)
    assert replica.state.myself.is_replica()


def test_the_cluster_elects_no_replica_that_is_unaware_of_the_record(simulate) -> None:
    stage = Stage(simulate(cluster(3, mode="async")))
    primary, replica = stage.primary, stage.replica
    stage.cut([replica], [primary, *stage.sentinels])
    stage.expect(lambda: stage.call(primary, "CONFIG", "SET", "replication-mode", "sync") == b"OK", "the sentinels")
    stage.expect(lambda: leads(primary), "the record")
    stage.write(primary)
    stage.call(replica, "CLUSTER", "FAILOVER", "FORCE")
    stage.run(10 * REPLY_MS)
    assert stage.has_logged("Requesting votes")
    assert not replica.is_primary


@pytest.mark.release
def test_the_primary_of_the_record_outdates_a_claim_with_a_greater_epoch(simulate) -> None:
    stage = Stage(simulate(cluster(2)))
    former, successor = stage.primary, stage.replica
    stage.isolate(former)
    stage.promote(successor)
    stage.write(successor)
    take_epoch(former.state, EpochCause.OPERATOR, 100)
    stage.check()
    assert leads(successor)
    assert successor.state.myself.config_epoch > 100


def test_a_restarted_primary_keeps_its_epoch_until_the_record_confirms_it(simulate) -> None:
    stage = Stage(simulate(cluster(1)))
    epoch = stage.primary.state.myself.config_epoch
    for server in stage.system.servers:
        server.kill()
    stage.primary.start()
    stage.run(3 * REACTION_MS)
    assert stage.primary.state.myself.config_epoch == epoch


def test_an_old_server_follows_but_is_no_member(simulate) -> None:
    stage = Stage(simulate(Deployment()))
    primary, operator = stage.primary, stage.system.operator
    history = primary.server.replication.history

    async def follow() -> None:
        async with operator.connection(primary) as link:
            await link.send(encode_request(["PSYNC", history.id, history.offset + 1]))
            while await link.receive_bytes():
                await link.send(encode_request(["REPLCONF", "ACK", history.offset]))

    operator.begin(follow())
    stage.cut([primary], [stage.replica])
    held = stage.append(primary)
    stage.run(10 * REPLY_MS)
    assert f"state=online,offset={history.offset}," in stage.info(primary, "replication")["slave1"]
    assert not held.succeeded
    assert len(primary.server.held_replies.acknowledgements.progress) == 1
    stage.expect(lambda: held.succeeded, "the removal of the replica")
    assert stage.info(primary)["sync_members"] == "1"


@pytest.fixture
def with_a_mere_follower(simulate) -> Stage:
    stage = Stage(simulate(Deployment()))
    repair = stage.remove_replica()
    stage.call(stage.replica, "CONFIG", "SET", "replication-mode", "async")
    repair()
    stage.run(REACTION_MS)
    info = stage.info(stage.primary)
    assert "state=online" in info["slave0"]
    assert info["sync_members"] == "1"
    return stage


@pytest.mark.release
def test_sentinels_select_no_replica_that_is_no_member(with_a_mere_follower: Stage) -> None:
    """An old server would obey them."""
    stage = with_a_mere_follower
    stage.primary.kill()
    stage.run(3 * REACTION_MS)
    assert stage.has_logged("+odown")
    assert not stage.has_logged("+selected-slave")


def test_min_replicas_to_write_counts_only_members(with_a_mere_follower: Stage) -> None:
    stage = with_a_mere_follower
    stage.call(stage.primary, "CONFIG", "SET", "min-replicas-to-write", 1)
    assert "NOREPLICAS" in str(stage.call(stage.primary, "SET", "key", "value"))
    stage.call(stage.replica, "CONFIG", "SET", "replication-mode", "sync")
    stage.write(stage.primary)


def test_a_held_write_gets_no_reply_with_fewer_copies_than_min_replicas_to_write(simulate) -> None:
    system = simulate(Deployment(settings={"min-replicas-to-write": 1}))
    primary, replica = system.nodes
    system.world.cut([primary], [replica])
    assert "closed" in str(system.call(primary, "SET", "key", "value"))
    assert system.info(primary)["sync_members"] == "1"


@pytest.mark.release
@pytest.mark.parametrize("shards", [0, 1])
def test_a_planned_handover_logs_no_loss(simulate, shards: int) -> None:
    stage = Stage(simulate(Deployment(shards, replicas=2, settings={"shutdown-on-sigterm": "failover"})))
    stage.primary.terminate()
    stage.expect(lambda: stage.has_logged("A replica has taken over"), "the handover")
    stage.run(REACTION_MS)
    assert not stage.has_logged("may lack")


@pytest.mark.parametrize(
    "step", ["rewrite: commands go to a new file, and the new base is incomplete", "rewrite: the new base is in use"]
)
def test_the_only_member_serves_after_a_power_failure_in_a_rewrite(simulate, step):
    system = simulate(Deployment(appendfsync="always"))
    node, replica = system.nodes
    assert system.call(node, "INCR", "b") == 1
    replica.kill()
    assert system.call(node, "INCR", "b") == 2
    system.world.run(1000)
    system.world.step_watchers.append(lambda _, reached: reached == step and node.kill())
    system.ask(node, "BGREWRITEAOF")
    system.expect(lambda: not node.is_running, "the step")
    system.world.step_watchers.pop()
    files = node.storage.files()
    # The file system has kept nothing of the new file, unless the node has synced it.
    node.lose_power()
    last = max(name for name in files if name.endswith("incr.aof"))
    if "incomplete" in step:
        node.storage.put(last, b"")
    system.heal()
    system.wait_until_whole()
    assert system.call(node, "INCR", "b") == 3
