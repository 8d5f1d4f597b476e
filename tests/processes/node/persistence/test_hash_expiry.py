"""redis-server 7.0 loads hashes whose fields no longer expire."""

from pathlib import Path

import pytest

from tests.support.node import TestNode
from tests.support.processes import require_redis_server, start_redis_server
from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.persistence.rdb_writer import RdbWriter, WriterOptions
from trivet_node.values.encoding_limits import EncodingLimits

pytestmark = pytest.mark.long

LIMITS = EncodingLimits()


def written(keyspace: Keyspace) -> bytes:
    return b"".join(RdbWriter(keyspace, [], LIMITS, WriterOptions()).chunks())


def test_redis_loads_a_snapshot_once_the_expiry_times_are_gone(tmp_path: Path) -> None:
    require_redis_server()
    node = TestNode()
    node.run("HSET h a 1 b 2")
    node.run("HEXPIRE h 10 FIELDS 1 a")
    node.run("HPERSIST h FIELDS 1 a")
    (tmp_path / "dump.rdb").write_bytes(written(node.keyspace))
    with start_redis_server(tmp_path, "--dir", str(tmp_path)) as redis:
        assert redis.call("HGETALL", "h") == [b"a", b"1", b"b", b"2"]
