"""A replica whose primary has data that Trivet cannot store."""

import socket
import threading
from pathlib import Path

import pytest

from tests.support.processes import HOST, start_trivet_node, wait_until

pytestmark = pytest.mark.long

_DATA = b"\xfe\x00" + b"\x17\x03odd" + b"\xff" + bytes(8)


@pytest.mark.parametrize(
    ("snapshot", "reason"),
    [
        # A value of type 23, which only newer servers have.
        (b"REDIS0011" + _DATA, "key 'odd': unknown value type 23"),
        (b"VALKEY081" + _DATA, "key 'odd': a path hash cannot be loaded"),
        (b"REDIS0080" + _DATA, "can't handle RDB format version 80"),
    ],
)
def test_it_says_so_once(snapshot: bytes, reason: str, tmp_path: Path) -> None:
    with socket.create_server((HOST, 0)) as listener, start_trivet_node(tmp_path) as replica:
        syncs: list[bytes] = []
        threading.Thread(target=_serve, args=(listener, snapshot, syncs), daemon=True).start()
        replica.call("REPLICAOF", HOST, listener.getsockname()[1])
        wait_until(lambda: "does not try again" in replica.log(), 20, "the replica gives up")
        assert replica.log().count(reason) == 1
        assert b"slave_priority:0" in replica.call("INFO", "replication")
        # A changed primary starts a new attempt.
        replica.call("REPLICAOF", "NO", "ONE")
        assert len(syncs) == 1
        replica.call("REPLICAOF", HOST, listener.getsockname()[1])
        wait_until(lambda: len(syncs) == 2, 20, "the replica tries again")


def _serve(listener: socket.socket, snapshot: bytes, syncs: list[bytes]) -> None:
    """Answer as a primary: +OK to each request, and the snapshot to PSYNC."""
    while True:
        try:
            connection, _ = listener.accept()
        except OSError:
            return
        with connection:
            while data := connection.recv(65536):
                if b"PSYNC" in data:
                    syncs.append(data)
                    connection.sendall(b"+FULLRESYNC " + b"a" * 40 + b" 1\r\n$%d\r\n" % len(snapshot) + snapshot)
                else:
                    connection.sendall(b"+PONG\r\n" if b"PING" in data else b"+OK\r\n")
