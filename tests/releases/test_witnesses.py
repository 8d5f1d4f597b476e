"""In release 0.7, an idle primary without replicas lets a write wait for sentinels. That ends with either's upgrade."""

import signal

import pytest

from tests.releases.servers import TIMEOUT_S, running, server_of, upgrade, wait_until_follows
from tests.releases.versions import install
from tests.support.processes import HOST, wait_until
from tests.support.servers import info

pytestmark = pytest.mark.release


@pytest.mark.parametrize("upgraded", ["sentinel", "nodes"])
def test_a_mixed_group_writes_without_its_sentinel_and_fails_over(upgraded, tmp_path):
    old = install("0.7")
    primary = server_of(old, "node", tmp_path, "appendonly yes")
    replica = server_of(old, "node", tmp_path, "appendonly yes", f"replicaof {HOST} {primary.port}")
    lines = (f"sentinel monitor m {HOST} {primary.port} 1", "sentinel down-after-milliseconds m 1000")
    sentinel = server_of(old, "sentinel", tmp_path, *lines)

    def sees_replica(word):
        return any(word in fields for fields in sentinel.call("SENTINEL", "REPLICAS", "m"))

    with running(primary, replica, sentinel):
        wait_until(lambda: sees_replica(b"ok"), TIMEOUT_S, "the sentinel knows the replica")
        replica.stop()
        wait_until(lambda: "witnesses" in info(primary), TIMEOUT_S, "the sentinel registers")
        upgrade(sentinel if upgraded == "sentinel" else primary)
        wait_until(lambda: "witnesses" not in info(primary), TIMEOUT_S, "the registration ends")
        sentinel.send_signal(signal.SIGSTOP)
        assert primary.call("SET", "key", "kept") == b"OK"
        sentinel.send_signal(signal.SIGCONT)
        assert primary.call("REPLCONF", "WITNESS", "id 1 1", "NO-WITNESS", "id") == b"OK"
        if upgraded == "nodes":
            upgrade(replica)
        else:
            replica.start()
        wait_until_follows(replica, primary)
        wait_until(lambda: replica.call("GET", "key") == b"kept", TIMEOUT_S, "the replica has the write")
        primary.kill()
        wait_until(lambda: info(replica)["role"] == "master", TIMEOUT_S, "the replica takes over")
