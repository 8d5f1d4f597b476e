"""The first example of docs/operation.md. tests/operation runs the others, under writes."""

import pytest

from tests.support.manual import Shell, examples
from tests.support.processes import HOST, call, require_redis_server, wait_until
from trivet_client.sync import ClusterClient

pytestmark = pytest.mark.long


@pytest.fixture
def shell(tmp_path):
    require_redis_server()
    with Shell(tmp_path) as shell:
        yield shell
        shell.run("redis-cli -p 7006 shutdown now force; redis-cli -p 7007 shutdown now force", check=False)


def test_a_fourth_shard_is_added_and_removed(shell):
    add, remove = examples("docs/operation.md", "sh", "Add, remove and balance nodes")
    # With this timeout, a busy machine causes no failover.
    output = shell.run(add.replace("trivet up", "trivet up --down-after-ms 20000"))
    assert "warning" not in output.lower()
    first, primary, replica = (shell.first_port + offset for offset in (0, 6, 7))
    assert call(replica, "ROLE")[:3] == [b"slave", HOST.encode(), primary]
    slots = [last - start + 1 for start, last, owner, *_ in call(primary, "CLUSTER", "SLOTS") if owner[1] == primary]
    assert sum(slots) == 4096

    values = {f"key:{number}": b"%d" % number for number in range(200)}
    with ClusterClient([(HOST, first)], retry_timeout_s=60) as client:
        client.mset_nonatomic(values)
        removal, stop = remove.split("redis-cli", 1)
        shell.run(removal)
        assert str(call(primary, "GET", "key:0")).startswith("MOVED ")
        shell.run(f"redis-cli{stop}")
        assert client.mget(*values) == list(values.values())
    wait_until(lambda: b"cluster_known_nodes:6" in call(first, "CLUSTER", "INFO"), 60, "six nodes are left")
