"""The option `database`: SELECT on every connection, to one server and to a cluster with several databases."""

from collections.abc import Iterator

import pytest

from tests.support.clusters import form_cluster
from tests.support.processes import ServerProcess, start_trivet_node
from trivet_client import DatabaseRefused

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def cluster_node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A cluster of one node with four databases."""
    options = ["--cluster-enabled", "yes", "--cluster-databases", "4", "--cluster-node-timeout", "1000"]
    with start_trivet_node(tmp_path_factory.mktemp("databases"), *options) as node:
        form_cluster([node])
        yield node


async def test_every_connection_to_a_cluster_selects(shell, cluster_node):
    nodes = [cluster_node.address]
    async with shell.ClusterClient(nodes, database=2) as client, shell.ClusterClient(nodes) as of_zero:
        await client.set("k", "two")
        async with client.connection("k") as connection:
            assert await connection.call("GET", "k") == b"two"
        assert await client.dbsize() == 1
        assert await of_zero.get("k") is None


async def test_a_snapshot_of_a_cluster_holds_all_its_databases(shell, cluster_node):
    async with shell.ClusterClient([cluster_node.address], database=3) as client:
        await client.set("kept", "three")
        cluster_node.call("SAVE")
        cluster_node.kill()
        cluster_node.start()
        assert await client.get("kept") == b"three"


async def test_a_database_that_there_is_not_is_refused(shell, cluster_node, own_redis_server):
    with pytest.raises(DatabaseRefused, match="DB index is out of range"):
        async with shell.ClusterClient([cluster_node.address], database=4):
            pass
    with pytest.raises(DatabaseRefused, match="DB index is out of range"):
        async with shell.Client(*own_redis_server.address, database=16):
            pass
    async with shell.Client(*own_redis_server.address, database=15) as client:
        await client.set("k", "fifteen")
    assert own_redis_server.call("DBSIZE") == 0
    with pytest.raises(ValueError, match="database"):
        shell.Client("h", 1, database=-1)


async def test_a_cluster_of_redis_refuses_databases(shell, redis_cluster_node):
    with pytest.raises(DatabaseRefused, match="SELECT is not allowed in cluster mode"):
        async with shell.ClusterClient([redis_cluster_node.address], database=1):
            pass
