"""The changes of a node's role, and what follows for its data."""

import pytest

from tests.support.cluster_node import OTHER_ID, TestClusterNode
from trivet_node.changes import Changes
from trivet_node.cluster.nodes import PRIMARY
from trivet_node.replication.primary_link import PrimaryLinkState
from trivet_node.replication.role import Cause, Role
from trivet_node.server.connections.lifecycle import add_client
from trivet_node.server.replication import replica

THIRD_ID = "d" * 40


def link() -> PrimaryLinkState:
    return PrimaryLinkState("127.0.0.1", 7000)


@pytest.mark.parametrize(
    ("in_cluster", "changes"),
    [
        (False, [(None, Cause.REPLICAOF)]),
        (False, [(link(), Cause.CLUSTER)]),
        (True, [(link(), Cause.REPLICAOF)]),
        (False, [(link(), Cause.REPLICAOF), (link(), Cause.START)]),
        (False, [(link(), Cause.REPLICAOF), (link(), Cause.RECOVERY)]),
        (False, [(link(), Cause.RECOVERY), (link(), Cause.RECORD), (None, Cause.RECOVERY)]),
    ],
)
def test_invalid_changes(in_cluster: bool, changes: list[tuple[PrimaryLinkState | None, Cause]]) -> None:
    role = Role(in_cluster, Changes())
    for change in changes[:-1]:
        role.change(*change)
    with pytest.raises(AssertionError):
        role.change(*changes[-1])


def synchronized_replica() -> TestClusterNode:
    node = TestClusterNode()
    node.add_node(THIRD_ID, PRIMARY, 7003)
    node.call("CLUSTER", "REPLICATE", OTHER_ID)
    synchronize(node)
    return node


def synchronize(node: TestClusterNode) -> None:
    replica.link_connected(node.server, add_client(node.server, "127.0.0.1:1", "127.0.0.1:2"))


def test_data_is_foreign_until_the_new_shard_is_copied() -> None:
    node = synchronized_replica()
    role = node.server.role
    node.call("CLUSTER", "REPLICATE", THIRD_ID)
    assert role.has_foreign_data()
    assert role.link.down_since_ms == 0
    synchronize(node)
    assert not role.has_foreign_data()


def test_psync_does_not_promote_a_replica_behind_the_cluster() -> None:
    node = synchronized_replica()
    reply = node.call("PSYNC", node.server.replication.history.id, "1", "FAILOVER")
    assert "not allowed in cluster mode" in str(reply)
    assert node.server.role.is_replica
