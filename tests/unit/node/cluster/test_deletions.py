"""The append-only file of a cluster node whose keys are deleted by a CLUSTER command."""

from tests.support.cluster_node import OTHER_ID, TestClusterNode
from tests.support.node import parse_replies
from trivet_node.config.settings import Config
from trivet_node.server.persistence import aof
from trivet_node.server.replication.replica import link_connected
from trivet_wire.replies import encode_command


def written(node: TestClusterNode) -> list[list[bytes]]:
    """Return the commands in the append-only file."""
    aof.write_now(node.server)
    lines = b"".join(node.host.aof_files).splitlines(keepends=True)
    return parse_replies(b"".join([line for line in lines if not line.startswith(b"#")]))


def test_a_reset_replica_writes_the_deletion_but_not_the_reset() -> None:
    """The file is replayed at the next start. A reset would then give the node another ID."""
    node = TestClusterNode(Config(appendonly=True))
    aof.started(node.server, 0, 0)
    assert node.run(f"CLUSTER REPLICATE {OTHER_ID}") == b"OK"
    primary = node.connect()
    link_connected(node.server, primary.client)
    primary.send(encode_command([b"SELECT", b"0"]) + encode_command([b"SET", b"a", b"1"]))
    assert node.run("CLUSTER RESET HARD") == b"OK"
    assert node.run("DBSIZE") == 0
    assert written(node) == [[b"SELECT", b"0"], [b"SET", b"a", b"1"], [b"FLUSHALL"]]
