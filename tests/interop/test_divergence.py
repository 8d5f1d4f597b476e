"""A replica stops at a write of a newer server that it cannot apply."""

import pytest
import redis

from tests.support.newer_data import start_newer_server
from tests.support.processes import start_trivet_node, wait_until
from tests.support.servers import info, replicate

pytestmark = pytest.mark.long


def has_diverged(replica):
    return "master_link_error" in info(replica)


@pytest.mark.parametrize(
    ("write", "in_transaction"),
    [("ARSET private 0 a", False), ("VADD private VALUES 1 1 a", True), ("XADD private IDMP producer 1 * a b", False)],
)
def test_a_replica_of_redis_8_names_a_write_that_it_lacks(tmp_path, write, in_transaction):
    with (
        start_newer_server("redis-8", tmp_path) as primary,
        start_trivet_node(tmp_path) as replica,
        redis.Redis(*primary.address) as client,
    ):
        replicate(replica, primary.port)
        client.set("k", "a")
        assert client.wait(1, 4000) == 1
        client.pipeline(in_transaction).execute_command(*write.split()).set("k", "b").execute()
        wait_until(lambda: has_diverged(replica), 20, "it stops")
        assert client.wait(1, 50) == 0
        assert f"'{write.split()[0]}'" in info(replica)["master_link_error"].upper()
        assert "private" not in replica.log()
        client.delete("private")
        replicate(replica, primary.port)
        assert replica.call("GET", "k") == b"b"
