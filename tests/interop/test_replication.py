"""Replication between real processes, of ours and of redis-server: broken links, load and failovers."""

import random
import shutil
import signal
import socket
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.support.processes import (
    HOST,
    ServerProcess,
    call,
    free_port,
    read_replies,
    wait_until,
)
from tests.support.servers import WITHOUT_PINGS, caught_up, info, replicate, running_servers
from tests.support.tcp_proxy import Break, TcpProxy, unchanged
from tests.support.value_samples import contents, random_changes, requests_for, send_requests, without_negative_zero
from trivet_wire.connection import ErrorReply, encode_request

pytestmark = pytest.mark.long

DATABASES = range(4)
PAIRS = [("trivet", "trivet"), ("trivet", "redis"), ("redis", "trivet")]


def random_writes(rng: random.Random, number: int) -> list[list[bytes]]:
    """Return one or several random write commands."""
    key = b"key:%d" % rng.randrange(200)
    writes: list[Callable[[], list[list[bytes]]]] = [
        lambda: [[b"SET", key, b"%d" % rng.randint(-1000, 10**12)]],
        lambda: [[b"SET", key, rng.randbytes(rng.choice((3, 100, 3000))), b"EX", b"1000"]],
        lambda: [[b"SETEX", key, b"5000", b"value"]],
        lambda: [[b"DEL", key]],
        lambda: [[b"SELECT", b"%d" % rng.randrange(4)]],
        lambda: [[b"MULTI"], [b"SET", key, b"in"], [b"INCR", b"counter"], [b"EXEC"]],
        lambda: [[b"INCRBYFLOAT", b"float:%d" % number, b"1.25"]],
        lambda: [[b"APPEND", b"long", b"x" * 10]],
        lambda: [[b"GETDEL", key]],
        lambda: [[b"RENAMENX", key, key + b"'"]],
        *[lambda: random_changes(rng)] * 2,
    ]
    return rng.choice(writes)()


def write_random(server: ServerProcess, seed: int, count: int = 500) -> None:
    """Send random writes over one connection."""
    rng = random.Random(seed)
    requests = [without_negative_zero(request) for number in range(count) for request in random_writes(rng, number)]
    with socket.create_connection(server.address, 10) as connection:
        connection.sendall(b"".join(encode_request(request) for request in requests))
        read_replies(connection, len(requests))


def stored(server: ServerProcess) -> dict[tuple[int, bytes], Any]:
    """Return the contents of a server."""
    return contents(server, DATABASES, False)


def difference(one: ServerProcess, other: ServerProcess) -> dict[tuple[int, bytes], Any]:
    """Return the keys whose contents differ between two servers, with both contents."""
    first, second = stored(one), stored(other)
    return {
        key: (first.get(key), second.get(key))
        for key in first.keys() | second.keys()
        if first.get(key) != second.get(key)
    }


def write_values(server: ServerProcess, seed: int) -> None:
    """Write values of every type and encoding."""
    rng = random.Random(seed)
    with socket.create_connection(server.address, 10) as connection:
        for number in range(300):
            send_requests(connection, requests_for(rng, b"value:%d" % number))


@pytest.mark.parametrize(("primary_kind", "replica_kind"), PAIRS)
def test_full_synchronization_then_the_stream(tmp_path: Path, primary_kind: str, replica_kind: str) -> None:
    with running_servers(tmp_path, primary_kind, replica_kind) as (primary, replica):
        write_random(primary, 1)
        write_values(primary, 1)
        replica.call("SET", "old", "data")
        replicate(replica, primary.port)
        write_random(primary, 2)
        wait_until(lambda: caught_up(primary, replica), 10, "the replica has caught up")
        assert difference(replica, primary) == {}
        assert replica.call("GET", "old") is None
        assert str(replica.call("SET", "a", "1")).startswith("READONLY")
        assert info(primary)["connected_slaves"] == "1"
        fields = dict(field.split("=") for field in info(primary)["slave0"].split(","))
        assert (fields["ip"], fields["port"], fields["state"]) == (HOST, str(replica.port), "online")
        assert info(primary)["master_replid"] == info(replica)["master_replid"]


@pytest.mark.parametrize(("primary_kind", "replica_kind"), PAIRS)
def test_wait_and_role(tmp_path: Path, primary_kind: str, replica_kind: str) -> None:
    with running_servers(tmp_path, primary_kind, replica_kind) as (primary, replica):
        replicate(replica, primary.port)
        with socket.create_connection(primary.address, 5) as connection:
            connection.sendall(encode_request([b"SET", b"a", b"1"]) + encode_request([b"WAIT", b"1", b"30000"]))
            assert read_replies(connection, 2) == [b"OK", 1]
        assert replica.call("GET", "a") == b"1"
        role = primary.call("ROLE")
        assert role[0] == b"master"
        assert [entry[:2] for entry in role[2]] == [[HOST.encode(), str(replica.port).encode()]]
        assert replica.call("ROLE")[:4] == [b"slave", HOST.encode(), primary.port, b"connected"]


@pytest.mark.parametrize("compressed_diskless", ["yes", "no"])
def test_both_ways_in_which_redis_sends_a_snapshot(tmp_path: Path, compressed_diskless: str) -> None:
    options = ("--repl-diskless-sync", compressed_diskless)
    with running_servers(tmp_path, "redis", "trivet", options=options) as (primary, replica):
        write_random(primary, 3, 5000)
        replicate(replica, primary.port)
        wait_until(lambda: caught_up(primary, replica), 10, "the replica has caught up")
        assert difference(replica, primary) == {}
        expected = "streamed EOF" if compressed_diskless == "yes" else "bytes from master to disk"
        assert expected in replica.log()


@pytest.mark.parametrize(
    ("kind", "load", "sync"),
    [
        ("redis", "on-empty-db", "yes"),
        ("trivet", "disabled", "no"),
        ("trivet", "on-empty-db", "no"),
        ("trivet", "swapdb", "yes"),
    ],
)
def test_each_way_of_sending_and_loading_a_snapshot(tmp_path: Path, kind: str, load: str, sync: str) -> None:
    options = ("--repl-diskless-load", load, "--repl-diskless-sync", sync)
    with running_servers(tmp_path, "trivet", kind, options=options) as (primary, replica):
        write_random(primary, 3, 1000)
        replicate(replica, primary.port)
        wait_until(lambda: caught_up(primary, replica), 10, "the replica has caught up")
        assert difference(replica, primary) == {}
        write_random(primary, 4, 100)
        wait_until(lambda: caught_up(primary, replica), 10, "the replica has caught up")
        assert difference(replica, primary) == {}


def test_a_streamed_snapshot_needs_no_disk(tmp_path: Path) -> None:
    options = ("--repl-diskless-load", "swapdb", "--save", "", "--appendonly", "no")
    with running_servers(tmp_path, "trivet", "trivet", options=options) as (primary, replica):
        primary.call("SET", "key", "value")
        for server in (primary, replica):
            # Nothing can be created in a deleted folder.
            shutil.rmtree(server.directory)
        replicate(replica, primary.port)
        wait_until(lambda: replica.call("GET", "key") == b"value", 10, "the replica has the data")


def test_replicas_that_come_within_the_delay_share_a_snapshot(tmp_path: Path) -> None:
    with running_servers(tmp_path, "trivet", "trivet", "redis", "trivet") as (primary, *replicas):
        primary.call("CONFIG", "SET", "repl-diskless-sync-delay", "600", "repl-diskless-sync-max-replicas", "3")
        for replica in replicas:
            assert info(primary, "persistence")["rdb_bgsave_in_progress"] == "0"
            replica.call("REPLICAOF", HOST, primary.port)
            asked = str(replicas.index(replica) + 1)
            wait_until(lambda asked=asked: info(primary)["connected_slaves"] == asked, 10, "the replica has asked")
        wait_until(lambda: "state=wait" not in str(info(primary)), 10, "the snapshot is sent")
        wait_until(lambda: caught_up(primary, *replicas), 10, "the replicas have caught up")
        assert primary.log().count("Background saving started") == 1


@pytest.mark.parametrize(("primary_kind", "replica_kind"), PAIRS)
def test_a_broken_link_continues_by_partial_resynchronization(
    tmp_path: Path, primary_kind: str, replica_kind: str
) -> None:
    with running_servers(tmp_path, primary_kind, replica_kind) as (primary, replica):
        replicate(replica, primary.port)
        for seed in range(5):
            write_random(primary, seed, 100)
            assert primary.call("CLIENT", "KILL", "TYPE", "replica") == 1
            write_random(primary, 100 + seed, 100)
            wait_until(lambda: info(primary)["connected_slaves"] == "1", 10, "the replica is back")
        wait_until(lambda: caught_up(primary, replica), 10, "the replica has caught up")
        assert difference(replica, primary) == {}
        stats = primary.call("INFO", "stats").decode()
        assert "sync_full:1" in stats
        assert "sync_partial_ok:5" in stats


@pytest.mark.release
@pytest.mark.parametrize(("primary_kind", "replica_kind"), PAIRS)
def test_a_link_that_breaks_in_the_middle_of_a_snapshot(tmp_path: Path, primary_kind: str, replica_kind: str) -> None:
    allowed_bytes = 20_000
    is_mended = False

    def limited(data: bytes) -> bytes:
        nonlocal allowed_bytes
        if is_mended:
            return data
        passed = data[:allowed_bytes]
        allowed_bytes -= len(passed)
        if not allowed_bytes:
            raise Break(passed)
        return passed

    with (
        running_servers(tmp_path, primary_kind, replica_kind) as (primary, replica),
        TcpProxy(primary.port, lambda _: (unchanged, limited)) as proxy,
    ):
        replica.call("SET", "old", "data")
        write_random(primary, 4, 3000)
        expected = stored(primary)
        assert replica.call("REPLICAOF", HOST, proxy.port) == b"OK"
        wait_until(lambda: allowed_bytes == 0, 10, "the link has broken")
        if replica_kind == "trivet":
            # The old data stay until the new snapshot is complete.
            assert replica.call("GET", "old") == b"data"
        is_mended = True
        wait_until(lambda: info(replica)["master_link_status"] == "up", 20, "the link is up")
        assert stored(replica) == expected


@pytest.mark.release
@pytest.mark.parametrize(("primary_kind", "replica_kind"), PAIRS)
def test_under_load_nothing_is_missed(tmp_path: Path, primary_kind: str, replica_kind: str) -> None:
    with running_servers(tmp_path, primary_kind, replica_kind) as (primary, replica):
        write_random(primary, 6, 3000)
        stop = threading.Event()

        def write() -> None:
            seed = 1000
            while not stop.is_set():
                write_random(primary, seed, 200)
                seed += 1

        writer = threading.Thread(target=write)
        writer.start()
        try:
            replicate(replica, primary.port)
            for _ in range(3):
                primary.call("CLIENT", "KILL", "TYPE", "replica")
                wait_until(lambda: info(primary)["connected_slaves"] == "1", 10, "the replica is back")
        finally:
            stop.set()
            writer.join()
        wait_until(lambda: caught_up(primary, replica), 20, "the replica has caught up")
        assert difference(replica, primary) == {}


@pytest.mark.release
@pytest.mark.parametrize("middle_kind", ["trivet", "redis"])
def test_a_chain(tmp_path: Path, middle_kind: str) -> None:
    with running_servers(tmp_path, "trivet", middle_kind, "trivet", "redis") as (primary, middle, *lasts):
        write_random(primary, 7)
        replicate(middle, primary.port)
        for last in lasts:
            replicate(last, middle.port)
        write_random(primary, 8)
        wait_until(lambda: caught_up(primary, middle, *lasts), 10, "the replicas have caught up")
        assert all(difference(server, primary) == {} for server in (middle, *lasts))
        # The links of the chain break one after the other. No replica needs another snapshot.
        middle.call("CLIENT", "KILL", "TYPE", "master")
        write_random(primary, 9)
        wait_until(lambda: caught_up(primary, middle, *lasts), 10, "the replicas have caught up again")
        assert all(difference(server, primary) == {} for server in (middle, *lasts))
        assert "sync_full:1" in primary.call("INFO", "stats").decode()
        assert "sync_full:2" in middle.call("INFO", "stats").decode()


@pytest.mark.parametrize(
    "kinds", [("trivet", "trivet", "trivet"), ("trivet", "redis", "trivet"), ("redis", "trivet", "trivet")]
)
def test_failover_without_a_second_snapshot(tmp_path: Path, kinds: tuple[str, ...]) -> None:
    with running_servers(tmp_path, *kinds, options=WITHOUT_PINGS) as (primary, heir, other):
        write_random(primary, 10)
        replicate(heir, primary.port)
        replicate(other, primary.port)
        write_random(primary, 11)
        wait_until(lambda: caught_up(primary, heir, other), 10, "the replicas have caught up")
        old_id = info(primary)["master_replid"]
        primary.kill()
        assert heir.call("REPLICAOF", "NO", "ONE") == b"OK"
        assert heir.call("SET", "new", "history") == b"OK"
        assert info(heir)["master_replid2"] == old_id
        replicate(other, heir.port)
        wait_until(lambda: caught_up(heir, other), 10, "the other replica has caught up")
        assert difference(other, heir) == {}
        assert "sync_full:0" in heir.call("INFO", "stats").decode()


def test_writes_during_a_pending_shutdown_are_in_the_snapshot(tmp_path: Path) -> None:
    options = ("--save", "3600 1", "--repl-ping-replica-period", "1")
    with running_servers(tmp_path, "trivet", "redis", options=options) as (primary, replica):
        replicate(replica, primary.port)
        replica.send_signal(signal.SIGSTOP)
        try:
            primary.call("SET", "short", "lived", "PX", "300")
            primary.send_signal(signal.SIGTERM)
            wait_until(lambda: "Waiting for replicas" in primary.log(), 5, "the primary is about to end")
            before = int(info(primary)["master_repl_offset"])
            wait_until(lambda: int(info(primary)["master_repl_offset"]) > before, 5, "a ping is in the stream")
            wait_until(lambda: primary.call("GET", "short") is None, 5, "a key has expired")
        finally:
            replica.send_signal(signal.SIGCONT)
        assert primary.process is not None
        assert primary.process.wait(10) == 0
        primary.start()
        wait_until(lambda: info(replica)["master_link_status"] == "up", 10, "the replica is back")
        assert "sync_full:0" in primary.call("INFO", "stats").decode()


def test_a_restarted_replica_continues_from_its_snapshot(tmp_path: Path) -> None:
    with running_servers(tmp_path, "redis", "trivet", options=("--save", "3600 1")) as (primary, replica):
        write_random(primary, 14)
        replica.command += ["--replicaof", f"{HOST} {primary.port}"]
        replicate(replica, primary.port)
        wait_until(lambda: caught_up(primary, replica), 10, "the replica has caught up")
        assert replica.call("SAVE") == b"OK"
        write_random(primary, 15)
        replica.kill()
        replica.start()
        wait_until(lambda: info(replica)["master_link_status"] == "up", 5, "the replica is back")
        wait_until(lambda: caught_up(primary, replica), 10, "the replica has caught up")
        assert difference(replica, primary) == {}
        assert "sync_full:1" in primary.call("INFO", "stats").decode()


@pytest.mark.parametrize(("primary_kind", "replica_kind"), PAIRS)
def test_passwords(tmp_path: Path, primary_kind: str, replica_kind: str) -> None:
    options = ("--requirepass", "secret")
    with (
        running_servers(tmp_path, primary_kind, options=options) as (primary,),
        running_servers(tmp_path, replica_kind) as (replica,),
    ):
        replica.call("REPLICAOF", HOST, primary.port)
        wait_until(lambda: "NOAUTH" in replica.log(), 10, "the primary refuses")
        assert info(replica)["master_link_status"] == "down"
        replica.call("CONFIG", "SET", "masterauth", "secret")
        wait_until(lambda: info(replica)["master_link_status"] == "up", 20, "the link is up")


def test_redis_notices_silence_during_a_snapshot(tmp_path: Path) -> None:
    with running_servers(tmp_path, "trivet", "redis", options=("--repl-timeout", "2")) as (primary, replica):
        fill(primary, 10)
        primary.call("CONFIG", "SET", "rdb-key-save-delay", "500000")
        replica.call("REPLICAOF", HOST, primary.port)
        wait_until(lambda: "receiving" in replica.log(), 20, "the snapshot is on its way")
        primary.send_signal(signal.SIGSTOP)
        try:
            wait_until(lambda: "Timeout receiving bulk data from MASTER..." in replica.log(), 20, "the log says it")
        finally:
            primary.send_signal(signal.SIGCONT)


def fill(primary: ServerProcess, megabytes: int) -> None:
    """Write some data that a snapshot does not compress."""
    primary.call("CONFIG", "SET", "rdbcompression", "no")
    for number in range(megabytes):
        primary.call("SET", f"large:{number}", "x" * 1_000_000)


def test_info_has_the_fields_of_redis_in_its_order(tmp_path: Path) -> None:
    with running_servers(tmp_path, "redis", "redis", "trivet", "trivet") as servers:
        redis_primary, redis_replica, primary, replica = servers
        replicate(redis_replica, redis_primary.port)
        replicate(replica, primary.port)
        of_replicas = ["keeps_files", "copy_state", "replication_mode", "replication_mode_named", "sync_reason"]
        assert list(info(primary)) == [
            *info(redis_primary),
            "keeps_files",
            "started_empty",
            "last_write_offset",
            "replication_mode",
            "replication_mode_named",
            "sync_reason",
        ]
        assert list(info(replica)) == [*info(redis_replica), *of_replicas]
        for ours, theirs in ((primary, redis_primary), (replica, redis_replica)):
            ours.call("REPLICAOF", HOST, free_port())
            theirs.call("REPLICAOF", HOST, free_port())
            wait_until(lambda: info(ours)["master_link_status"] == "down", 5, "the link is down")  # noqa: B023
            assert list(info(ours)) == [*info(theirs), *of_replicas]


def test_what_is_refused(tmp_path: Path) -> None:
    with running_servers(tmp_path, "redis", "trivet") as (redis, node):
        for request in (
            ["REPLICAOF", "host", "port"],
            ["REPLICAOF", "host", "70000"],
            ["REPLCONF", "one"],
            ["REPLCONF", "what", "ever"],
            ["REPLCONF", "listening-port", "x"],
            ["WAIT", "x", "0"],
            ["WAIT", "0", "x"],
            ["WAIT", "0", "-1"],
            ["PSYNC", "?", "x"],
        ):
            expected = redis.call(*request)
            assert isinstance(expected, ErrorReply), request
            assert str(node.call(*request)) == str(expected), request


@pytest.mark.release
def test_links_that_come_and_go_do_not_leak(tmp_path: Path) -> None:
    with running_servers(tmp_path, "trivet") as (primary,):
        for _ in range(50):
            with socket.create_connection(primary.address, 5) as connection:
                connection.sendall(encode_request([b"PSYNC", b"?", b"-1"]))
                connection.recv(10)
        wait_until(lambda: info(primary)["connected_slaves"] == "0", 20, "all are forgotten")
        assert call(primary.port, "PING") == b"PONG"


def test_a_snapshot_that_cannot_be_loaded_is_refused_and_named(tmp_path: Path) -> None:
    with running_servers(tmp_path, "redis", "trivet") as (primary, replica):
        replica.kill()
        replica.command += ["--databases", "1"]
        replica.start()
        replica.call("SET", "mine", "stays")
        primary.call("SET", "theirs", "out of reach")
        assert primary.call("MOVE", "theirs", 5) == 1
        assert replica.call("REPLICAOF", HOST, primary.port) == b"OK"
        wait_until(lambda: "database 5 is out of range" in replica.log(), 10, "the log says why")
        assert replica.call("GET", "mine") == b"stays"
        assert primary.call("FLUSHALL") == b"OK"
        wait_until(lambda: caught_up(primary, replica), 20, "it tries again")


def test_a_replica_logs_commands_that_fail_and_continues(tmp_path: Path) -> None:
    with (
        running_servers(tmp_path, "redis", options=WITHOUT_PINGS) as (primary,),
        running_servers(
            tmp_path, "trivet", "redis", options=("--databases", "4", "--replica-read-only", "no")
        ) as replicas,
    ):
        for replica in replicas:
            replicate(replica, primary.port)
            replica.call("CONFIG", "SET", "propagation-error-behavior", "ignore")
            replica.call("MSET", "list", "x", "stream", "x", "hash", "x")
        words = [
            "RPUSH list 1",
            *("XGROUP CREATE stream g $ MKSTREAM", "SELECT 9", "SET far 1", "SELECT 3", "SET near 1", "SELECT 0"),
            *("MULTI", "SET k 1", "HSET hash f v", "SET k 2", "EXEC", "SET last 1"),
        ]
        with socket.create_connection(primary.address, 20) as connection:
            for line in words:
                connection.sendall(encode_request(line.split()))
                (reply,) = read_replies(connection, 1)
                assert not isinstance(reply, Exception), (line, reply)
        wait_until(lambda: caught_up(primary, *replicas), 20, "both have everything")
        ours, real = replicas
        assert _complaints(ours) == _complaints(real)
        assert len(_complaints(real)) == 4
        for database in range(4):
            assert sorted(_keys(ours, database)) == sorted(_keys(real, database))
        for field in ("unexpected_error_replies", "errorstat_ERR", "errorstat_WRONGTYPE"):
            assert _statistic(ours, field) == _statistic(real, field), field


def _complaints(server: ServerProcess) -> list[str]:
    """Return the log lines of a replica about failed commands of its primary, from their first quote on."""
    lines = [line.partition(" # ")[2] for line in server.log().splitlines()]
    return [line.partition("'")[2] for line in lines if line.startswith("== CRITICAL ==")]


def _keys(server: ServerProcess, database: int) -> list[bytes]:
    with socket.create_connection(server.address, 20) as connection:
        connection.sendall(encode_request(["SELECT", str(database)]) + encode_request(["KEYS", "*"]))
        found: list[bytes] = read_replies(connection, 2)[1]
        return found


def _statistic(server: ServerProcess, field: str) -> str:
    lines = server.call("INFO", "everything").decode().splitlines()
    (value,) = [line.partition(":")[2] for line in lines if line.startswith(f"{field}:")]
    return str(value)


def test_a_replica_of_redis_has_the_same_consumer_groups(tmp_path: Path) -> None:
    with running_servers(tmp_path, "trivet", "redis") as (primary, replica):
        replicate(replica, primary.port)
        primary.call("XGROUP", "CREATE", "s", "g", 0, "MKSTREAM")
        for number in (1, 2, 3):
            primary.call("XADD", "s", number, "f", "v")
        for consumer, start in (("anna", ">"), ("anna", 0), ("anna", 0), ("bert", 0)):
            primary.call("XREADGROUP", "GROUP", "g", consumer, "COUNT", 2, "STREAMS", "s", start)
        wait_until(lambda: caught_up(primary, replica), 20, "the replica has all writes")
        assert replica.call("XINFO", "GROUPS", "s") == primary.call("XINFO", "GROUPS", "s")
        assert [entry[3] for entry in replica.call("XPENDING", "s", "g", "-", "+", 9)] == [3, 3]
