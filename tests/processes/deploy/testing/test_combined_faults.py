"""Faults inside the blocks of other faults, and fixtures that a test chooses while it runs."""

import pytest
import redis
from attrs import evolve

from tests.support.pytest_project import PytestProject
from trivet_deploy import LocalCluster, LocalServer, LocalServerError
from trivet_wire.cluster_shards import parse_shards

pytestmark = pytest.mark.long

CHOSEN_BY_NAME = """
import pytest, redis

@pytest.fixture
def client(request):
    return redis.Redis.from_url(request.getfixturevalue("trivet_server").url)

@pytest.mark.trivet_server(settings={"databases": 3})
@pytest.mark.parametrize("turn", range(3))
def test_it(client, turn):
    assert client.incr("k") == 1
    assert client.config_get("databases") == {"databases": "3"}
"""


@pytest.fixture
def cluster(clean_group, form) -> LocalCluster:
    return clean_group(LocalCluster, server=form, primaries=2, down_after_ms=10_000)


@pytest.mark.release
def test_a_fixture_from_getfixturevalue_begins_clean_and_follows_its_marker(tmp_path):
    assert "3 passed" in PytestProject(tmp_path).run(CHOSEN_BY_NAME)


def test_a_refusal_also_ends_on_a_paused_node(form):
    with LocalServer(server=form) as server, redis.Redis.from_url(server.url) as client:
        with server.refusing("OOM"):
            server.pause(server.port)
        assert server.nodes[0].state == "paused"
        server.resume(server.port)
        assert client.set("k", 1)


def test_a_half_moved_slot_arrives_after_a_failover(cluster):
    with redis.Redis(port=cluster.primary_of("k").port) as source:
        source.mset({"k": 1, "{k}other": 2})
    with cluster.slot_half_moved("k") as move:
        cluster.failover("k")
    with redis.Redis(port=move.target) as target:
        assert target.mget("k", "{k}other") == [b"1", b"2"]


def test_a_failover_while_a_node_of_another_shard_is_dead(cluster):
    (replica,) = cluster.replicas_of("b")
    with cluster.killed(cluster.replicas_of("a")[0]):
        assert cluster.failover("b").port == replica.port


def test_the_majority_names_the_primary_in_whatever_order_it_replies(cluster, monkeypatch):
    primary, server = cluster.primary_of("a"), cluster.servers[0]
    shards = parse_shards(server.call("CLUSTER", "SHARDS"), server.address)
    outdated = [evolve(shard, slots=other.slots) for shard, other in zip(shards, shards[::-1], strict=True)]
    views = iter([outdated, shards, shards[::-1], [evolve(shard, nodes=shard.nodes[::-1]) for shard in shards]])
    monkeypatch.setattr("trivet_deploy.testing.cluster.parse_shards", lambda *_: next(views))
    monkeypatch.setattr(cluster.environment, "recall", lambda _folder, _aspect, _question, ask: ask())
    assert cluster.primary_of("a") == primary


def test_arguments_that_name_no_key_node_or_link(cluster):
    with pytest.raises(LocalServerError, match="a key is"):
        cluster.move_slot(5)
    with pytest.raises(LocalServerError, match="a node is"):
        cluster.clients_cut(1.5)
    with pytest.raises(LocalServerError, match="no link"):
        cluster.partition(cluster.nodes)


def test_an_inner_block_ends_only_its_own_fault(cluster):
    (outer,), (inner,) = cluster.replicas_of("a"), cluster.replicas_of("b")
    primary = cluster.primary_of("b")
    with cluster.killed(outer), redis.Redis(port=primary.port) as client:
        with cluster.partitioned(inner, primary):
            for fault in (cluster.killed(outer), cluster.paused(inner), cluster.partitioned(inner)):
                with fault:
                    pass
            client.set("b", 1)
            assert client.wait(1, 200) == 0
        assert client.wait(1, 30_000) == 1
        with cluster.killed(inner):
            pass
        assert [node.port for node in cluster.nodes if node.state != "running"] == [outer.port]
    assert {node.state for node in cluster.nodes} == {"running"}
