"""A primary that returns after its replica took over must acknowledge no write: the write would be lost."""

import contextlib
import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.processes import (
    HOST,
    call,
    read_reply,
    wait_until,
)
from trivet_deploy import LocalCluster
from trivet_wire.connection import ErrorReply, encode_request

pytestmark = pytest.mark.long

KEY = b"{a}"
WRITERS = 10


@pytest.fixture
def cluster() -> Iterator[LocalCluster]:
    cluster = LocalCluster()
    # The writes must wait in the sockets of the paused node itself.
    cluster.uses_links = False
    with cluster:
        yield cluster


def write_until_redirected(port: int) -> int:
    """Write over and over, also while the node is down or loads. Return how many writes it acknowledged."""
    acknowledged = 0
    while True:
        with contextlib.suppress(OSError), socket.create_connection((HOST, port), 30) as connection:
            while True:
                connection.sendall(encode_request((b"INCR", KEY)))
                reply = read_reply(connection)
                if not isinstance(reply, ErrorReply):
                    acknowledged += 1
                elif str(reply).startswith("MOVED"):
                    return acknowledged
        # The port is closed until the node starts again.
        time.sleep(0.01)


@contextlib.contextmanager
def writers(port: int) -> Iterator[None]:
    """Write to a node from several connections. At the end, wait for its redirections: it must have run no write."""
    with ThreadPoolExecutor(WRITERS) as pool:
        counts = [pool.submit(write_until_redirected, port) for _ in range(WRITERS)]
        yield
        assert [count.result() for count in counts] == [0] * WRITERS


def wait_for_takeover(replica_port: int) -> None:
    wait_until(lambda: isinstance(call(replica_port, "INCR", KEY), int), 20, "the replica takes over")


def test_a_paused_primary_runs_no_write_that_is_lost(cluster: LocalCluster) -> None:
    old, [new] = cluster.primary_of(KEY), cluster.replicas_of(KEY)
    cluster.pause(old)
    with writers(old.port):
        wait_for_takeover(new.port)
        cluster.resume(old)
    cluster.wait_healthy(60)
    wait_until(lambda: call(old.port, "ROLE")[3] == b"connected", 60, "the old primary is a connected replica")
