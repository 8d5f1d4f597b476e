"""WAITAOF replies as in Redis 8, and each server understands the FACK of the other."""

import socket
import sys

import pytest

from tests.support.processes import call, read_replies, start_server, wait_until
from tests.support.tools import newer_server

pytestmark = pytest.mark.long

OPTIONS = ("--appendonly", "yes", "--repl-diskless-sync-delay", "0")


@pytest.fixture
def servers(tmp_path):
    with (
        start_server([sys.executable, "-m", "trivet_node"], tmp_path, *OPTIONS) as node,
        start_server([str(newer_server("redis-8"))], tmp_path, *OPTIONS) as redis,
    ):
        yield node, redis


def run(server, *lines):
    with socket.create_connection(server.address, 60) as connection:
        connection.sendall("".join(f"{line}\r\n" for line in lines).encode())
        return [str(reply) for reply in read_replies(connection, len(lines))]


def test_replies_and_errors(servers):
    invalid = ["", "x 0 0", "0 x 0", "0 -1 0", "0 0 x", "0 0 -1"]
    lines = [
        *[f"WAITAOF {arguments}" for arguments in invalid],
        *["SET k 1", "WAITAOF 1 0 0", "WAITAOF 1 1 10", "MULTI", "WAITAOF 1 1 0", "EXEC"],
        *["CONFIG SET appendfsync always", "SET k 2", "WAITAOF 1 0 0"],
        *["CONFIG SET appendfsync no", "SET k 3", "WAITAOF 1 0 50"],
        *["CONFIG SET appendonly no", "WAITAOF 1 0 0", "WAITAOF 0 0 0", "WAITAOF 2 0 0"],
        *["CONFIG SET appendfsync everysec appendonly yes", "SET k 4", "WAITAOF 1 0 0"],
    ]
    node, redis = servers
    assert run(node, *lines) == run(redis, *lines)


@pytest.mark.parametrize("order", [1, -1], ids=["Redis follows", "Trivet follows"])
def test_replicas_report_what_is_on_disk(servers, order):
    primary, replica = servers[::order]
    call(replica.port, "REPLICAOF", *primary.address)
    wait_until(lambda: b"master_link_status:up" in call(replica.port, "INFO"), 60, "the link")
    assert run(primary, "SET k 1", "WAITAOF 1 1 0")[1] == "[1, 1]"
    assert run(replica, "WAITAOF 0 0 0")[0].startswith("ERR WAITAOF cannot be used with replica instances. Please")
    call(replica.port, "CONFIG", "SET", "appendfsync", "no")
    assert run(primary, "SET k 2", "WAIT 1 0", "WAITAOF 1 0 0", "WAITAOF 0 1 50")[1:] == ["1", "[1, 0]", "[1, 0]"]


@pytest.mark.release
@pytest.mark.parametrize("load", ["disabled", "swapdb"])
@pytest.mark.parametrize("order", [1, -1], ids=["Redis follows", "Trivet follows"])
def test_a_full_synchronization_counts_without_fsync(servers, order, load):
    primary, replica = servers[::order]
    call(replica.port, "CONFIG", "SET", "appendfsync", "no", "repl-diskless-load", load)
    with socket.create_connection(primary.address, 60) as writer:
        # From this request on, the primary counts the bytes of its stream.
        with socket.create_connection(primary.address, 60) as earlier:
            earlier.sendall(b"PSYNC ? -1\r\n")
            assert earlier.recv(1)
        writer.sendall(b"SET k 1\r\n")
        assert read_replies(writer, 1) == [b"OK"]
        call(replica.port, "REPLICAOF", *primary.address)
        writer.sendall(b"WAITAOF 0 1 15000\r\n")
        assert read_replies(writer, 1)[0][1] == 1
