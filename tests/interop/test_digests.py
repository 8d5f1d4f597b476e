"""Replicas of the other kind have the same data as their primary, byte for byte, under writes of all kinds."""

import random
import signal
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.processes import HOST, ServerProcess, wait_until
from tests.support.servers import WITHOUT_PINGS, caught_up, info, replicate, running_servers
from tests.support.value_samples import Request, random_changes, requests_for, send_requests, without_negative_zero

pytestmark = pytest.mark.long

PAIRS = [("trivet", "redis"), ("redis", "trivet"), ("trivet", "trivet")]
_SCRIPT = (
    b"for i = 1, 3 do redis.call('rpush', KEYS[1], i) redis.call('pexpire', KEYS[1], 50 * i) end "
    b"redis.call('incr', KEYS[2]) return redis.call('spop', KEYS[3])"
)


def writes(rng: random.Random, number: int) -> list[Request]:
    """Return some write commands: values of any type, changes, expiries, scripts and transactions."""
    key = b"key:%d" % rng.randrange(300)
    kinds: list[list[Request]] = [
        [[b"DEL", key], *requests_for(rng, key)],
        random_changes(rng),
        [[b"SET", key, b"short", b"PX", b"%d" % rng.randint(1, 300)]],
        [[b"EXPIRE", key, b"%d" % rng.choice((-1, 1, 1000))], [b"PERSIST", b"key:%d" % rng.randrange(300)]],
        [[b"SADD", b"members", *[b"%d" % rng.randrange(1000) for _ in range(5)]]],
        [[b"EVAL", _SCRIPT, b"3", b"list:%d" % (number % 7), b"counter", b"members"]],
        [
            [b"MULTI"],
            [b"SELECT", b"1"],
            [b"INCRBYFLOAT", b"float", b"0.1"],
            [b"SELECT", b"0"],
            [b"DEL", key],
            [b"EXEC"],
        ],
        [[b"SPOP", b"members", b"2"], [b"GETEX", b"counter", b"EX", b"100"], [b"COPY", key, b"copy", b"REPLACE"]],
    ]
    return [without_negative_zero(request) for request in rng.choice(kinds)]


@contextmanager
def writing(server: ServerProcess) -> Iterator[None]:
    """Write to a server while the body of the `with` runs."""
    stop = threading.Event()

    def write() -> None:
        rng = random.Random(5)
        with socket.create_connection(server.address, 30) as connection:
            for number in range(10**9):
                send_requests(connection, writes(rng, number))
                if stop.is_set():
                    return

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        stop.set()
        writer.join()


@pytest.mark.parametrize(("primary_kind", "replica_kind"), PAIRS)
def test_digests_are_equal(tmp_path: Path, primary_kind: str, replica_kind: str) -> None:
    options = ("--enable-debug-command", "yes", "--repl-backlog-size", "100mb", *WITHOUT_PINGS)
    with running_servers(tmp_path, primary_kind, replica_kind, options=options) as (primary, replica):
        rng = random.Random(1)
        with socket.create_connection(primary.address, 30) as connection:
            for number in range(300):
                send_requests(connection, writes(rng, number))
        with writing(primary):
            replicate(replica, primary.port)
            for _ in range(3):
                primary.call("CLIENT", "KILL", "TYPE", "replica")
                wait_until(lambda: info(primary)["connected_slaves"] == "1", 20, "the replica is back")
        # The deletion of an expired key must not reach only the primary before the roles change.
        primary.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
        wait_until(lambda: caught_up(primary, replica), 30, "the replica has caught up")
        wait_until(lambda: _digest(primary) == _digest(replica), 10, "equal data")
        stats = info(primary, "stats")
        assert (stats["sync_full"], stats["sync_partial_ok"]) == ("1", "3")
        # The roles change, and the former primary continues where it was.
        assert replica.call("REPLICAOF", "NO", "ONE") == b"OK"
        with writing(replica):
            assert primary.call("REPLICAOF", HOST, replica.port) == b"OK"
            wait_until(lambda: info(primary)["master_link_status"] == "up", 20, "the link is up")
        wait_until(lambda: caught_up(replica, primary), 30, "the former primary has caught up")
        wait_until(lambda: _digest(primary) == _digest(replica), 10, "equal data")
        assert info(replica, "stats")["sync_full"] == "0"


@pytest.mark.release
@pytest.mark.parametrize(("primary_kind", "replica_kind"), PAIRS)
def test_a_link_that_was_broken_for_longer_than_the_timeout(
    tmp_path: Path, primary_kind: str, replica_kind: str
) -> None:
    """Under load, the replica still needs only the backlog."""
    options = ("--enable-debug-command", "yes", "--repl-backlog-size", "500mb")
    with running_servers(tmp_path, primary_kind, replica_kind, options=options) as (primary, replica):
        primary.call("CONFIG", "SET", "repl-ping-replica-period", "1")
        replicate(replica, primary.port)
        for server in (primary, replica):
            assert server.call("CONFIG", "SET", "repl-timeout", "2") == b"OK"
        with writing(primary):
            replica.send_signal(signal.SIGSTOP)
            try:
                wait_until(lambda: info(primary)["connected_slaves"] == "0", 20, "the primary closes the link")
            finally:
                replica.send_signal(signal.SIGCONT)
            wait_until(lambda: info(primary)["connected_slaves"] == "1", 20, "the replica is back")
        wait_until(lambda: caught_up(primary, replica), 30, "the replica has caught up")
        wait_until(lambda: _digest(primary) == _digest(replica), 10, "equal data")
        assert info(primary, "stats")["sync_full"] == "1"


def _digest(server: ServerProcess) -> bytes:
    digest = server.call("DEBUG", "DIGEST")
    assert isinstance(digest, bytes)
    return digest
