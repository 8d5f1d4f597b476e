"""Receipts and scripts survive a restart, and redis-server ignores them in the stream and in files (X8, X11)."""

import socket

import pytest

from tests.support.cluster_processes import is_ok, start_node
from tests.support.processes import read_replies, start_redis_server, start_trivet_node, wait_until
from tests.support.receipts import load_in_session, write_in_session
from tests.support.servers import caught_up, info, replicate

pytestmark = pytest.mark.long


@pytest.mark.parametrize("store", ["snapshot", "commands", "rewritten", "rewritten as commands"])
def test_files_keep_receipts_and_redis_loads_them(tmp_path, store):
    options = ("--dir", str(tmp_path), "--appendonly", "no" if store == "snapshot" else "yes")
    options += ("--aof-use-rdb-preamble", "no" if store == "rewritten as commands" else "yes")
    # With `everysec`, a write waits for a running fsync, and the kill could lose it.
    options += ("--appendfsync", "always")
    with start_trivet_node(tmp_path, *options) as node:
        session = write_in_session(node)
        sha = load_in_session(node)
        node.call("BGREWRITEAOF" if store.startswith("rewritten") else "SAVE")
        wait_until(lambda: info(node, "persistence")["aof_rewrite_in_progress"] == "0", 30, "the rewrite ends")
        node.call("INCR", "b")
        node.kill()
    with start_trivet_node(tmp_path, *options) as node:
        assert node.call("RECEIPTS", "RESUME", session, 0, 3) == [2, [b":1\r\n", b":2\r\n"]]
        assert node.call("EVALSHA", sha, 0) == 7
    with start_redis_server(tmp_path, *options) as other:
        assert other.call("GET", "a") == b"2"


def test_a_deleted_token_leaves_the_files_while_its_session_is_connected(tmp_path):
    options = ("--dir", str(tmp_path), "--appendonly", "yes", "--rdbcompression", "no", "--receipts-max-age", "1")
    with start_trivet_node(tmp_path, *options) as node, socket.create_connection(node.address, 30) as connection:
        connection.sendall(b"RECEIPTS OPEN\r\nSET token s3cret\r\nGETDEL token\r\n")
        session = read_replies(connection, 3)[0]
        node.call("FLUSHALL")

        def is_gone():
            node.call("SAVE")
            return b"s3cret" not in (tmp_path / "dump.rdb").read_bytes()

        wait_until(is_gone, 30, "the snapshot lacks the token")
        node.call("BGREWRITEAOF")
        wait_until(lambda: info(node, "persistence")["aof_rewrite_in_progress"] == "0", 30, "the rewrite ends")
        node.kill()
        node.start()
        assert not any(b"s3cret" in file.read_bytes() for file in tmp_path.glob("appendonlydir/*"))
        assert node.call("RECEIPTS", "RESUME", session, 2, 3) == [2, []]


def test_redis_takes_a_run_of_writes_across_the_slots_of_a_cluster(tmp_path):
    options = ("--dir", str(tmp_path), "--appendonly", "yes", "--repl-diskless-sync-delay", "0")
    with start_node(tmp_path, *options) as node, start_redis_server(tmp_path) as replica:
        node.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        replicate(replica, node.port)
        wait_until(lambda: is_ok(node), 30, "the node serves")
        write_in_session(node, "b")
        wait_until(lambda: caught_up(node, replica), 30, "the replica has all writes")
        assert replica.call("MGET", "a", "b") == [b"1", b"1"]
    with start_redis_server(
        tmp_path, *options, "--cluster-enabled", "yes", "--cluster-config-file", "other.conf"
    ) as other:
        slots = [other.call("CLUSTER", "KEYSLOT", key) for key in "ab"]
        assert [other.call("CLUSTER", "GETKEYSINSLOT", slot, 9) for slot in slots] == [[b"a"], [b"b"]]


def test_a_full_synchronization_has_the_receipts_and_redis_follows(tmp_path):
    for name in "abc":
        (tmp_path / name).mkdir()
    with (
        start_trivet_node(tmp_path / "a", "--repl-diskless-sync-delay", "0") as primary,
        start_trivet_node(tmp_path / "b") as replica,
        start_redis_server(tmp_path / "c") as other,
    ):
        session = write_in_session(primary)
        shas = [load_in_session(primary)]
        for each in (replica, other):
            replicate(each, primary.port)
        write_in_session(primary)
        shas.append(load_in_session(primary, 8))
        wait_until(lambda: caught_up(primary, replica, other), 30, "the replicas have all writes")
        assert other.call("GET", "a") == b"4"
        assert info(other, "stats")["unexpected_error_replies"] == "0"
        replica.call("REPLICAOF", "NO", "ONE")
        assert replica.call("RECEIPTS", "RESUME", session, 1, 2) == [2, [b":2\r\n"]]
        assert [replica.call("EVALSHA", sha, 0) for sha in shas] == [7, 8]
