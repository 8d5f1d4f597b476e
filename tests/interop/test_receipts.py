"""Receipts survive a restart, and redis-server ignores them in the stream and in files (rule X8)."""

import socket

import pytest

from tests.support.processes import read_replies, start_redis_server, start_trivet_node, wait_until
from tests.support.servers import caught_up, info, replicate


def write_in_session(node):
    with socket.create_connection(node.address, 30) as connection:
        connection.sendall(b"RECEIPTS OPEN\r\nINCR a\r\nINCR a\r\n")
        return read_replies(connection, 3)[0]


@pytest.mark.parametrize("store", ["snapshot", "commands", "rewritten"])
def test_files_keep_receipts_and_redis_loads_them(tmp_path, store):
    options = ("--dir", str(tmp_path), "--appendonly", "no" if store == "snapshot" else "yes")
    with start_trivet_node(tmp_path, *options) as node:
        session = write_in_session(node)
        node.call("BGREWRITEAOF" if store == "rewritten" else "SAVE")
        wait_until(lambda: info(node, "persistence")["aof_rewrite_in_progress"] == "0", 30, "the rewrite ends")
        node.call("INCR", "b")
        node.kill()
    with start_trivet_node(tmp_path, *options) as node:
        assert node.call("RECEIPTS", "RESUME", session, 0, 3) == [2, [b":1\r\n", b":2\r\n"]]
    with start_redis_server(tmp_path, *options) as other:
        assert other.call("GET", "a") == b"2"


def test_a_full_synchronization_has_the_receipts_and_redis_follows(tmp_path):
    for name in "abc":
        (tmp_path / name).mkdir()
    with (
        start_trivet_node(tmp_path / "a", "--repl-diskless-sync-delay", "0") as primary,
        start_trivet_node(tmp_path / "b") as replica,
        start_redis_server(tmp_path / "c") as other,
    ):
        session = write_in_session(primary)
        for each in (replica, other):
            replicate(each, primary.port)
        write_in_session(primary)
        wait_until(lambda: caught_up(primary, replica, other), 30, "the replicas have all writes")
        assert other.call("GET", "a") == b"4"
        assert info(other, "stats")["unexpected_error_replies"] == "0"
        replica.call("REPLICAOF", "NO", "ONE")
        assert replica.call("RECEIPTS", "RESUME", session, 1, 2) == [2, [b":2\r\n"]]
