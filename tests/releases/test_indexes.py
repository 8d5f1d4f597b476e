"""A replica of an earlier release follows a primary that has search indexes."""

import pytest

from tests.releases.servers import running, server_of, upgrade, wait_until_follows
from tests.releases.versions import CHECKOUT, install
from tests.support.indexed_node import COUNT, CREATE
from tests.support.processes import HOST, wait_until
from tests.support.servers import caught_up, info

pytestmark = pytest.mark.long


@pytest.mark.release
def test_an_old_replica_has_the_same_keys_and_gets_the_indexes_after_its_upgrade(tmp_path):
    primary = server_of(CHECKOUT, "node", tmp_path)
    old = server_of(install("0.5"), "node", tmp_path, "appendonly yes", f"replicaof {HOST} {primary.port}")
    with running(primary, old):
        primary.call("FT.CREATE", "early", "PREFIX", 1, "doc:1", "SCHEMA", "tag", "TAG")
        wait_until_follows(old, primary)
        for key in ("doc:1", "doc:2"):
            primary.call("HSET", key, "tag", "red")
        primary.call(*CREATE.split())
        primary.call("FT.DROPINDEX", "early", "DD")
        wait_until(lambda: caught_up(primary, old), 30, "the replica follows")
        assert old.call("KEYS", "*") == [b"doc:2"]
        assert "unknown command 'FT.SEARCH'" in str(old.call(*COUNT.split()))
        upgrade(old)
        wait_until(lambda: old.call("FT._LIST") == [b"docs"], 30, "the replica has the current indexes")
        assert (old.call(*COUNT.split()), info(primary, "stats")["sync_full"]) == ([1], "1")
