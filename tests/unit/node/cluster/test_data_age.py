"""`cluster-replica-validity-factor`: the age of a replica's data counts from the last contact with its primary."""

import pytest

from tests.support.cluster_node import OTHER_ID, TestClusterNode
from trivet_node.cluster.effects import Tick
from trivet_node.cluster.election import has_recent_link, judge_copy
from trivet_node.cluster.nodes import FAIL, NEVER, PRIMARY
from trivet_node.cluster.options import DEFAULT_VALIDITY_FACTOR
from trivet_node.cluster.slots import ALL_SLOTS
from trivet_node.config.settings import Config
from trivet_node.server import cluster
from trivet_node.server.replication import replica
from trivet_wire.promotion import Copy


def connected_replica() -> TestClusterNode:
    """Return a replica whose data are valid for 13 seconds."""
    node = TestClusterNode(Config(cluster_node_timeout=1000, cluster_replica_validity_factor=2))
    node.assign_slots(0, ALL_SLOTS)
    assert node.run(f"CLUSTER REPLICATE {OTHER_ID}") == b"OK"
    replica.link_connected(node.server, node.connect().client)
    return node


@pytest.mark.parametrize("is_link_lost", [True, False])
@pytest.mark.parametrize(("silent_ms", "stands"), [(12_000, True), (20_000, False)])
def test_a_replica_that_has_heard_nothing_for_long_does_not_stand(
    is_link_lost: bool, silent_ms: int, stands: bool
) -> None:
    node = connected_replica()
    node.advance(silent_ms)
    if is_link_lost:
        replica.link_lost(node.server)
    node.other.flags |= FAIL
    cluster.handle_event(node.server, Tick(), node.state.now_ms + silent_ms)
    assert (node.state.candidacy.request_at_ms != NEVER) == stands


@pytest.mark.parametrize("witness", ["voters", "primary"])
@pytest.mark.parametrize(("factor", "is_current"), [(0, True), (1, False), (9, False), (10, True), (11, True)])
def test_no_witness_overrides_a_lowered_factor(witness, factor, is_current):
    node = connected_replica()
    assert node.run(f"CONFIG SET cluster-replica-validity-factor {factor}") == b"OK"
    replica.link_lost(node.server)
    node.advance(60_000)
    cluster.handle_event(node.server, Tick(), node.state.now_ms + 60_000)
    assert judge_copy(node.state) is Copy.STALE
    if witness == "voters":
        node.state.standing.has_last_write = True
    else:
        node.other.answered_ping_ms, node.other.offset = node.state.now_ms, node.state.myself.offset
    assert (judge_copy(node.state) is Copy.CURRENT) == is_current


def test_witnesses_count_for_as_long_as_redis_lets_a_replica_stand():
    node = connected_replica()
    for _ in ("silent", "closed"):
        for passed_ms, is_recent in ((12_000, True), (2000, False)):
            node.advance(passed_ms)
            cluster.handle_event(node.server, Tick(), node.state.now_ms + passed_ms)
            assert has_recent_link(node.state) == is_recent
        replica.link_lost(node.server)


def test_the_default_factor_is_not_a_lowered_one():
    assert Config().cluster_replica_validity_factor == DEFAULT_VALIDITY_FACTOR


def test_heartbeats_of_a_busy_primary_count_with_a_lowered_factor():
    node = connected_replica()
    node.advance(20_000)
    cluster.handle_event(node.server, Tick(), node.state.now_ms + 20_000)
    assert judge_copy(node.state) is Copy.STALE
    node.other.answered_ping_ms, node.other.offset = node.state.now_ms, node.state.myself.offset
    assert judge_copy(node.state) is Copy.CURRENT


def test_sentinels_see_a_killed_link_as_down_since_the_kill() -> None:
    node = connected_replica()
    assert node.run("CLIENT KILL TYPE master") == 1
    # A long command follows, before the shell closes the socket.
    node.advance(20_000)
    replica.link_lost(node.server)
    assert node.first.info("replication")["master_link_down_since_seconds"] == "20"


@pytest.mark.parametrize("has_copied", [False, True])
def test_a_replica_from_another_shard_stands_only_with_the_new_data(has_copied: bool) -> None:
    node = connected_replica()
    cluster.handle_event(node.server, Tick(), 1001)
    third = node.add_node("d" * 40, PRIMARY, 7003)
    node.state.table.assign(1, third)
    assert node.run(f"CLUSTER REPLICATE {third.id}") == b"OK"
    cluster.handle_event(node.server, Tick(), 1002)
    assert node.first.info("replication")["master_link_down_since_seconds"] == "-1"
    if has_copied:
        replica.link_connected(node.server, node.connect().client)
        replica.link_lost(node.server)
    third.flags |= FAIL
    cluster.handle_event(node.server, Tick(), 1003)
    assert (node.state.candidacy.request_at_ms != NEVER) == has_copied
