"""The append-only file of real processes: crashes, damage, full disks, and redis-server with the same folder."""

import random
import resource
import shutil
import socket
import subprocess
import threading
import time
from pathlib import Path
from typing import Any

import hiredis
import pytest

from tests.support.processes import (
    ServerProcess,
    require_redis_server,
    start_redis_server,
    start_trivet_node,
    wait_until,
)
from tests.support.servers import caught_up, replicate
from tests.support.value_samples import requests_for, send_requests, without_negative_zero

pytestmark = pytest.mark.long

OPTIONS = ("--appendonly", "yes", "--enable-debug-command", "yes")
INCREMENT = "appendonlydir/appendonly.aof.1.incr.aof"


def info(server: ServerProcess, name: str) -> str:
    lines = server.call("INFO", "persistence").decode().splitlines()
    return dict(line.split(":", 1) for line in lines if ":" in line)[name]


def rewrite(server: ServerProcess) -> None:
    """Write a new base file, and wait until it is in use."""
    before = int(info(server, "aof_rewrites"))
    server.call("BGREWRITEAOF")
    wait_until(
        lambda: int(info(server, "aof_rewrites")) > before and info(server, "aof_rewrite_in_progress") == "0",
        10,
        "a rewrite",
    )
    assert info(server, "aof_last_bgrewrite_status") == "ok"


def write_values(server: ServerProcess, seed: int) -> None:
    rng = random.Random(seed)
    requests = [[b"SELECT", b"%d" % (seed % 3)]]
    for number in range(100):
        requests += [without_negative_zero(each) for each in requests_for(rng, b"key:%d:%d" % (seed, number))]
    with socket.create_connection(server.address, 10) as connection:
        send_requests(connection, requests)


def check_folder(server: ServerProcess) -> None:
    """Check the files with redis-check-aof."""
    manifest = server.directory / "appendonlydir/appendonly.aof.manifest"
    checked = subprocess.run(["redis-check-aof", manifest], capture_output=True, text=True, check=False)
    assert "All AOF files and manifest are valid" in checked.stdout, checked.stdout[-2000:]


@pytest.mark.parametrize("preamble", ["yes", "no"])
def test_redis_server_and_a_node_use_the_same_folder(tmp_path: Path, preamble: str) -> None:
    require_redis_server()
    with start_trivet_node(tmp_path, *OPTIONS, "--aof-use-rdb-preamble", preamble) as node:
        write_values(node, 1)
        rewrite(node)
        write_values(node, 2)
        digest = node.call("DEBUG", "DIGEST")
        node.stop()
        check_folder(node)
        with start_redis_server(tmp_path, *OPTIONS, "--dir", str(node.directory)) as redis:
            assert redis.call("DEBUG", "DIGEST") == digest
            redis.call("CONFIG", "SET", "aof-use-rdb-preamble", preamble)
            rewrite(redis)
            write_values(redis, 3)
            digest = redis.call("DEBUG", "DIGEST")
            redis.stop()
        node.start()
        assert node.call("DEBUG", "DIGEST") == digest


def test_redis_server_reads_each_generation_of_a_history(tmp_path: Path) -> None:
    require_redis_server()
    with start_trivet_node(tmp_path, *OPTIONS, "--aof-history-seconds", "3600") as node:
        write_values(node, 1)
        earlier = node.call("DEBUG", "DIGEST")
        rewrite(node)
        with socket.create_connection(node.address, 10) as connection:
            # The name needs an annotation of several lines.
            send_requests(connection, [[b"CLIENT", b"SETNAME", b"\"'*" * 500], [b"FLUSHALL"]])
        write_values(node, 2)
        current = node.call("DEBUG", "DIGEST")
        node.stop()
        check_folder(node)
        files = node.directory / "appendonlydir"
        for digest in (current, earlier):
            with start_redis_server(tmp_path, *OPTIONS, "--dir", str(node.directory)) as redis:
                assert redis.call("DEBUG", "DIGEST") == digest
            shutil.copy(files / "appendonly.aof.1.history", files / "appendonly.aof.manifest")
        node.start()
        assert node.call("DEBUG", "DIGEST") == earlier


class Writer(threading.Thread):
    """Writes numbered keys, and records the last number that the node has acknowledged."""

    def __init__(self, server: ServerProcess, prefix: str) -> None:
        super().__init__()
        self.server = server
        self.prefix = prefix
        self.acknowledged = 0

    def run(self) -> None:
        reader = hiredis.Reader()
        with socket.create_connection(self.server.address) as connection:
            for number in range(1, 1_000_000):
                try:
                    connection.sendall(b"SET %s:%d %d\r\n" % (self.prefix.encode(), number, number))
                    data = connection.recv(100)
                except OSError:
                    return
                reader.feed(data)
                if reader.gets() != b"OK":
                    return
                self.acknowledged = number


def start_writers(server: ServerProcess, number: int) -> list[Writer]:
    """Start some writers, and wait until each has written something."""
    writers = [Writer(server, f"{number}:{each}") for each in range(4)]
    for writer in writers:
        writer.start()
    wait_until(lambda: all(writer.acknowledged for writer in writers), 10, "writes")
    return writers


def test_no_acknowledged_write_is_lost_by_a_crash(tmp_path: Path) -> None:
    """Kill the node at random moments, also during rewrites."""
    rng = random.Random(3)
    writers: list[Writer] = []
    with start_trivet_node(tmp_path, *OPTIONS, "--appendfsync", "always") as node:
        for crash in range(3):
            current = start_writers(node, crash)
            writers += current
            node.call("BGREWRITEAOF")
            time.sleep(rng.random() / 20)
            node.kill()
            for writer in current:
                writer.join()
            node.start()
            for writer in writers:
                count = writer.acknowledged
                last = node.call("MGET", *[f"{writer.prefix}:{number}" for number in range(1, count + 1)])
                assert last == [b"%d" % number for number in range(1, count + 1)]


def test_a_cut_off_command_is_removed(tmp_path: Path) -> None:
    with start_trivet_node(tmp_path, *OPTIONS, "--appendfsync", "always") as node:
        node.call("SET", "a", "1")
        node.kill()
        path = node.directory / INCREMENT
        complete = path.read_bytes()
        path.write_bytes(complete + b"*1\r\n$5\r\nMULTI\r\n*2\r\n$4\r\nINCR\r\n$1\r\na\r\n*2\r\n$4\r\nIN")
        node.start()
        assert node.call("GET", "a") == b"1"
        assert f"at offset {len(complete)}" in node.log()
        node.kill()
        assert path.read_bytes() == complete
        path.write_bytes(complete[:-1])
        node.command += ["--aof-load-truncated", "no"]
        with pytest.raises(RuntimeError, match="Unexpected end of file reading the append only file"):
            node.start()
        assert path.read_bytes() == complete[:-1]


@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        (b"$1\r\na", b"?1\r\na", "Bad file format reading the append only file"),
        (b"$1\r\na", b"$999\r\na", "Bad file format reading the append only file"),
        (b"SET", b"SAT", "the write at offset 0 has a wrong checksum"),
    ],
)
def test_a_damaged_file_stops_the_start_and_is_not_changed(tmp_path: Path, old: bytes, new: bytes, reason: str) -> None:
    with start_trivet_node(tmp_path, *OPTIONS, "--appendfsync", "always") as node:
        for name in "abc":
            node.call("SET", name, "1")
        node.kill()
        path = node.directory / INCREMENT
        damaged = path.read_bytes().replace(old, new, 1)
        path.write_bytes(damaged)
        with pytest.raises(RuntimeError, match=reason):
            node.start()
        assert path.read_bytes() == damaged


def test_a_missing_manifest_stops_the_start(tmp_path: Path) -> None:
    """Otherwise the node would start empty, and write over its files."""
    with start_trivet_node(tmp_path, *OPTIONS) as node:
        node.call("SET", "kept", "1")
        node.kill()
        manifest = node.directory / "appendonlydir/appendonly.aof.manifest"
        away = manifest.rename(node.directory / "away")
        with pytest.raises(
            RuntimeError, match=r"The AOF manifest \S+ is missing, but appendonly.aof.1.incr.aof is there"
        ):
            node.start()
        away.rename(manifest)
        node.start()
        assert node.call("GET", "kept") == b"1"


def test_the_file_begins_with_the_snapshot(tmp_path: Path) -> None:
    """redis-server ignores the snapshot, and starts empty."""
    with start_trivet_node(tmp_path) as node:
        node.call("SET", "a", "1")
        node.call("SAVE")
        node.stop()
        node.command += [*OPTIONS, "--appendfsync", "always"]
        node.start()
        node.call("INCR", "a")
        node.kill()
        (node.directory / "dump.rdb").unlink()
        node.start()
        assert node.call("GET", "a") == b"2"


def test_a_base_that_is_a_link_to_the_snapshot_becomes_a_copy(tmp_path: Path) -> None:
    with start_trivet_node(tmp_path, *OPTIONS) as node:
        node.call("INCRBY", "balance", 100)
        node.stop()
        snapshot = node.directory / "dump.rdb"
        snapshot.hardlink_to(node.directory / "appendonlydir/appendonly.aof.1.base.rdb")
        # The releases that made such links kept no note of their snapshot.
        (node.directory / "appendonlydir/appendonly.aof.snapshot").unlink()
        node.start()
        snapshot.write_bytes(b"overwritten in place")
        node.kill()
        snapshot.unlink()
        node.start()
        assert node.call("GET", "balance") == b"100"


def test_the_file_of_an_old_redis_is_taken_over(tmp_path: Path) -> None:
    with start_trivet_node(tmp_path) as node:
        node.call("SET", "a", "1")
        node.call("SAVE")
        node.stop()
        snapshot = (node.directory / "dump.rdb").read_bytes()
        (node.directory / "appendonly.aof").write_bytes(snapshot + b"*2\r\n$4\r\nINCR\r\n$1\r\na\r\n")
        node.command += [*OPTIONS, "--appendfsync", "always"]
        for value in (b"2", b"3"):
            node.start()
            assert node.call("GET", "a") == value
            node.call("INCR", "a")
            node.kill()
        assert not (node.directory / "appendonly.aof").exists()


@pytest.mark.linux("a full disk")
def test_a_full_disk_refuses_writes_until_there_is_room(tmp_path: Path) -> None:
    with start_trivet_node(tmp_path, *OPTIONS, "--appendfsync", "no") as node:
        node.call("SET", "a", "1")
        limits = resource.prlimit(node.pid, resource.RLIMIT_FSIZE)
        resource.prlimit(node.pid, resource.RLIMIT_FSIZE, (200, limits[1]))
        assert node.call("SET", "b", "x" * 1000) == b"OK"
        refused = node.call("SET", "c", "1")
        assert str(refused) == "MISCONF Errors writing to the AOF file: File too large"
        resource.prlimit(node.pid, resource.RLIMIT_FSIZE, limits)
        wait_until(lambda: node.call("SET", "c", "1") == b"OK", 5, "writes")
        node.kill()
        node.start()
        assert node.call("MGET", "a", "b", "c") == [b"1", b"x" * 1000, b"1"]


def test_a_replica_writes_its_file_anew_after_a_synchronization(tmp_path: Path) -> None:
    with start_trivet_node(tmp_path) as primary, start_trivet_node(tmp_path, *OPTIONS) as replica:
        replica.call("SET", "old", "1")
        primary.call("SET", "a", "1")
        replica.call("REPLICAOF", "127.0.0.1", str(primary.port))
        wait_until(lambda: replica.call("GET", "a") == b"1", 10, "the synchronization")
        primary.call("INCR", "a")
        wait_until(lambda: replica.call("GET", "a") == b"2" and _is_written(replica), 10, "the stream")
        replica.kill()
        replica.start()
        assert replica.call("MGET", "a", "old") == [b"2", None]


@pytest.mark.parametrize(
    ("kind", "options"),
    [("kill", OPTIONS), ("stop", (*OPTIONS, "--aof-use-rdb-preamble", "no")), ("kill", ("--save", "3600 1"))],
)
def test_a_replica_has_its_data_on_disk_when_it_is_synchronized(
    tmp_path: Path, options: tuple[str, ...], kind: str
) -> None:
    with start_trivet_node(tmp_path) as primary, start_trivet_node(tmp_path, *options) as replica:
        primary.call("SET", "a", "1")
        replica.call("REPLICAOF", "127.0.0.1", str(primary.port))
        wait_until(lambda: replica.call("GET", "a") == b"1", 10, "the synchronization")
        getattr(replica, kind)()
        primary.kill()
        replica.start()
        assert replica.call("GET", "a") == b"1"
        assert not list(replica.directory.glob("temp-*"))


def test_a_replica_keeps_data_that_its_primary_has_lost(tmp_path: Path) -> None:
    # By default, a primary that restarts empty takes its data back from the replica.
    forgetful = ("--replica-recovery-wait", "0")
    with start_trivet_node(tmp_path, *forgetful) as primary, start_trivet_node(tmp_path, *OPTIONS) as replica:
        for number in range(4):
            primary.call("SET", f"key:{number}", "x" * 100)
            replica.call("REPLICAOF", "127.0.0.1", str(primary.port))
            wait_until(lambda number=number: replica.call("EXISTS", f"key:{number}") == 1, 10, "the synchronization")
            # Without a file, it restarts empty.
            primary.kill()
            primary.start()
            wait_until(lambda: replica.call("DBSIZE") == 0, 10, "the replica follows the empty primary")
        kept = sorted(replica.directory.glob("replaced-*.rdb"))
        assert len(kept) == 2
        assert kept[1].name in replica.log()
        replica.kill()
        with start_trivet_node(tmp_path, "--dir", str(replica.directory), "--dbfilename", kept[1].name) as node:
            assert node.call("KEYS", "*") == [b"key:3"]


def _is_written(server: ServerProcess) -> Any:
    return info(server, "aof_rewrite_in_progress") == "0" and info(server, "aof_buffer_length") == "0"


def test_replication_continues_after_a_restart(tmp_path: Path) -> None:
    with start_trivet_node(tmp_path, *OPTIONS) as primary, start_trivet_node(tmp_path, *OPTIONS) as replica:
        replica.call("REPLICAOF", "127.0.0.1", str(primary.port))
        replica.command += ["--replicaof", f"127.0.0.1 {primary.port}"]
        primary.call("SET", "a", "1")
        wait_until(lambda: replica.call("GET", "a") == b"1" and _is_written(replica), 10, "the stream")
        for restarted in (replica, primary):
            assert restarted.stop() == 0
            check_folder(restarted)
            restarted.start()
            value = primary.call("INCR", "a")
            wait_until(lambda value=value: replica.call("GET", "a") == b"%d" % value, 10, "the stream")
            assert b"sync_full:0" in primary.call("INFO", "stats") or restarted is replica
        primary.kill()
        primary.start()
        wait_until(lambda: b"master_link_status:up" in replica.call("INFO", "replication"), 10, "the link is up")
        assert replica.log().count("Full resync from master") == 1


def test_a_replica_that_is_killed_under_load_needs_no_snapshot(tmp_path: Path) -> None:
    backlog = ("--repl-backlog-size", "100mb")
    with start_trivet_node(tmp_path, *OPTIONS, *backlog) as primary, start_trivet_node(tmp_path, *OPTIONS) as replica:
        replicate(replica, primary.port)
        replica.command += ["--replicaof", f"127.0.0.1 {primary.port}"]
        writers = start_writers(primary, 0)
        for _ in range(3):
            replica.kill()
            replica.start()
            wait_until(lambda: b"master_link_status:up" in replica.call("INFO", "replication"), 10, "the link is up")
        assert b"sync_full:1\r\nsync_partial_ok:3" in primary.call("INFO", "stats")
        primary.call("CLIENT", "KILL", "TYPE", "normal")
        for writer in writers:
            writer.join()
        wait_until(lambda: caught_up(primary, replica), 10, "the stream")
        assert primary.call("DEBUG", "DIGEST") == replica.call("DEBUG", "DIGEST")


def test_two_nodes_do_not_write_the_same_file(tmp_path: Path) -> None:
    with start_trivet_node(tmp_path, *OPTIONS) as node:
        with pytest.raises(RuntimeError, match="Another node uses the append-only file"):
            start_trivet_node(tmp_path, *OPTIONS, "--dir", str(node.directory), "--dbfilename", "other.rdb")
        shutil.rmtree(node.directory / "appendonlydir")
