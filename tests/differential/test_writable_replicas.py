"""A writable replica deletes the expired keys that its own clients have written."""

from pathlib import Path

import pytest

from tests.support.processes import ServerProcess, start_trivet_node, wait_until
from tests.support.servers import info, replicate, trivet_and_redis

pytestmark = pytest.mark.long


def test_own_keys_expire(tmp_path: Path) -> None:
    with start_trivet_node(tmp_path) as primary, trivet_and_redis(tmp_path, "--replica-read-only", "no") as replicas:
        for replica in replicas:
            replicate(replica, primary.port)
            replica.call("SET", "short", "v", "EX", 100)
            replica.call("SET", "long", "v", "EX", 100)
            assert info(replica, "stats")["slave_expires_tracked_keys"] == "2"
            replica.call("SET", "short", "v", "PX", 50)
        for replica in replicas:
            wait_until(lambda replica=replica: _has_expired(replica), 10, "the key is deleted")
            assert replica.call("GET", "long") == b"v"


def _has_expired(replica: ServerProcess) -> bool:
    return bool(replica.call("DBSIZE") == 1 and info(replica, "stats")["slave_expires_tracked_keys"] == "1")
