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


def test_an_old_sentinel_does_not_vouch_for_a_replica_that_has_left_a_new_primary_long_ago(tmp_path):
    """To the sentinel, the paused primary looks like one that is cut off and takes writes."""
    old = install("0.7")
    primary = server_of(old, "node", tmp_path, "appendonly yes")
    replica = server_of(old, "node", tmp_path, "appendonly yes", f"replicaof {HOST} {primary.port}")
    lines = (f"sentinel monitor m {HOST} {primary.port} 1", "sentinel down-after-milliseconds m 500")
    sentinel = server_of(old, "sentinel", tmp_path, *lines)

    def sees_link():
        return any(b"ok" in fields for fields in sentinel.call("SENTINEL", "REPLICAS", "m"))

    def has_decided():
        return info(replica)["role"] == "master" or b"wait-command" in sentinel.call("SENTINEL", "MASTER", "m")

    with running(primary, replica):
        upgrade(replica)
        upgrade(primary)
        wait_until_follows(replica, primary)
        assert info(primary)["last_write_offset"].isdecimal()
        with running(sentinel):
            wait_until(sees_link, TIMEOUT_S, "the sentinel knows the replica")
            assert replica.call("CONFIG", "SET", "masteruser", "nobody", "masterauth", "wrong") == b"OK"
            assert replica.call("CLIENT", "KILL", "TYPE", "master") == 1
            wait_until(lambda: int(info(replica)["master_link_down_since_seconds"]) >= 8, TIMEOUT_S, "a long absence")
            primary.send_signal(signal.SIGSTOP)
            try:
                wait_until(has_decided, TIMEOUT_S, "the sentinel decides")
            finally:
                primary.send_signal(signal.SIGCONT)
            assert info(replica)["role"] == "slave"
