"""CLUSTER commands, compared with redis-server."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.cluster_node import OTHER_ID, TestClusterNode
from tests.support.processes import ServerProcess, call, require_redis_server, start_redis_server, wait_until
from trivet_deploy import LocalCluster
from trivet_node.cluster.slots import range_of_slots

pytestmark = pytest.mark.long


@pytest.fixture
def node() -> TestClusterNode:
    return TestClusterNode()


def as_map(flat: list[Any]) -> dict[bytes, Any]:
    return dict(zip(flat[::2], flat[1::2], strict=True))


@pytest.fixture(scope="module")
def redis(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A real primary with some slots."""
    require_redis_server()
    with start_redis_server(tmp_path_factory.mktemp("redis"), "--cluster-enabled", "yes") as server:
        server.call("CLUSTER", "ADDSLOTSRANGE", 0, 99)
        yield server


def ours() -> TestClusterNode:
    node = TestClusterNode()
    del node.state.nodes[OTHER_ID]
    node.assign_slots(range_of_slots(0, 99), 0)
    return node


@pytest.mark.parametrize(
    "line",
    [
        "CLUSTER",
        "CLUSTER NONSENSE",
        "CLUSTER MEET",
        "CLUSTER MEET 127.0.0.1 x",
        "CLUSTER MEET 127.0.0.1 7000 x",
        "CLUSTER MEET 127.0.0.1 0",
        "CLUSTER MEET 127.0.0.1 70000",
        "CLUSTER MEET no/where 7000",
        "CLUSTER ADDSLOTS",
        "CLUSTER ADDSLOTS 5",
        "CLUSTER ADDSLOTS 16384",
        "CLUSTER ADDSLOTS x",
        "CLUSTER ADDSLOTS 200 200",
        "CLUSTER ADDSLOTSRANGE 5 1",
        "CLUSTER ADDSLOTSRANGE 1 2 3",
        "CLUSTER ADDSLOTSRANGE 90 110",
        "CLUSTER DELSLOTS 100",
        "CLUSTER DELSLOTS -1",
        "CLUSTER DELSLOTS 1 1",
        "CLUSTER DELSLOTSRANGE 90 110",
        "CLUSTER DELSLOTSRANGE 9 1",
        "CLUSTER COUNTKEYSINSLOT 16384",
        "CLUSTER COUNTKEYSINSLOT x",
        "CLUSTER COUNTKEYSINSLOT 5",
        "CLUSTER GETKEYSINSLOT 5 -1",
        "CLUSTER GETKEYSINSLOT 5 3",
        "CLUSTER GETKEYSINSLOT -5 1",
        "CLUSTER KEYSLOT {a}b",
        "CLUSTER KEYSLOT",
        f"CLUSTER FORGET {OTHER_ID}",
        f"CLUSTER REPLICATE {OTHER_ID}",
        f"CLUSTER REPLICAS {OTHER_ID}",
        f"CLUSTER COUNT-FAILURE-REPORTS {OTHER_ID}",
        "CLUSTER FAILOVER",
        "CLUSTER FAILOVER NOW",
        "CLUSTER FAILOVER FORCE",
        "CLUSTER FAILOVER TAKEOVER",
        "CLUSTER FAILOVER FORCE 1",
        "CLUSTER FAILOVER NOW 1",
        "CLUSTER FAILOVER TAKEOVER 1 2",
        "CLUSTER SET-CONFIG-EPOCH x",
        "CLUSTER SET-CONFIG-EPOCH -1",
        "CLUSTER RESET SOMEHOW",
        "CLUSTER RESET HARD SOFT",
        "CLUSTER SLOTS 1",
        "CLUSTER SAVECONFIG",
        "CLUSTER LINKS",
        "SELECT 1",
        "SELECT 0",
        "READONLY x",
        "REPLICAOF 127.0.0.1 1",
    ],
)
def test_replies_are_those_of_redis(redis: ServerProcess, line: str) -> None:
    expected = redis.call(*line.split())
    assert ours().run(line) == (str(expected) if isinstance(expected, Exception) else expected)


def test_epochs_are_bumped_as_redis_does(redis: ServerProcess) -> None:
    node = ours()
    for line in ("CLUSTER BUMPEPOCH", "CLUSTER BUMPEPOCH", "CLUSTER SET-CONFIG-EPOCH 5"):
        expected = redis.call(*line.split())
        assert node.run(line) == (str(expected) if isinstance(expected, Exception) else expected)


def test_help_is_that_of_redis_but_for_our_own(redis: ServerProcess) -> None:
    theirs = [line for line in redis.call("CLUSTER", "HELP") if not line.startswith(b" ")]
    mine = ours().run("CLUSTER HELP")
    assert [line for line in theirs if line not in mine] == [b"FAILOVER [FORCE|TAKEOVER]"]


def test_info_has_the_fields_of_redis(redis: ServerProcess) -> None:
    theirs = redis.call("CLUSTER", "INFO").decode()
    mine = ours().run("CLUSTER INFO").decode()
    assert [line.partition(":")[0] for line in mine.splitlines()] == [
        line.partition(":")[0] for line in theirs.splitlines()
    ]


def test_two_real_nodes_describe_a_failure_as_we_do() -> None:
    """CLUSTER SHARDS of redis-server 7.0 says `fail`. Its documentation says otherwise."""
    require_redis_server()
    with LocalCluster(replicas=0, down_after_ms=300, server="redis-server") as cluster:
        servers = cluster.nodes
        cluster.kill(servers[2])

        def healths() -> set[bytes]:
            shards = [as_map(shard) for shard in call(servers[0].port, "CLUSTER", "SHARDS")]
            return {as_map(each)[b"health"] for shard in shards for each in shard[b"nodes"]}

        assert wait_until(lambda: healths() - {b"online"}, 10, "the failure to be seen") == {b"fail"}
