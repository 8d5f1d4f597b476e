"""What a node without any settings does with its directory."""

import functools
import os
import shutil
import sys
import time

import pytest

from tests.support.processes import HOST, ForkedServer, ServerProcess, free_port, wait_until
from tests.support.without_linux import WITHOUT_LINUX


def node_of_kind(kind, directory, *options):
    port = free_port()
    command = [sys.executable, "-m", "trivet_node", "--port", str(port), "--bind", HOST, *options]
    return kind(command, port, directory)


plain_node = functools.partial(node_of_kind, ForkedServer)


def test_a_killed_node_has_all_its_writes(tmp_path):
    with plain_node(tmp_path) as node:
        node.start()
        assert node.call("CONFIG", "GET", "appendfsync") == [b"appendfsync", b"always"]
        assert node.call("SET", "k", "v") == b"OK"
        node.kill()
        node.start()
        assert node.call("GET", "k") == b"v"


@pytest.mark.long
def test_a_directory_with_only_a_snapshot_opens_whole(tmp_path):
    with plain_node(tmp_path, "--appendonly", "no") as node:
        node.start()
        assert node.call("SET", "old", "1") == b"OK"
        assert node.stop() == 0
    with plain_node(tmp_path) as node:
        node.start()
        assert node.call("SET", "new", "2") == b"OK"
        node.kill()
        node.start()
        assert node.call("MGET", "old", "new") == [b"1", b"2"]


def crash_after_a_mistake(directory, is_rewritten=False):
    with plain_node(directory) as node:
        node.start()
        assert [node.call("SET", "k", "saved"), node.call("SAVE")] == [b"OK", b"OK"]
        if is_rewritten:
            node.call("BGREWRITEAOF")
            wait_until(lambda: b"aof_rewrite_in_progress:0" in node.call("INFO"), 30, "the rewrite has ended")
        assert node.call("SET", "k", "mistake") == b"OK"
        node.kill()


@pytest.mark.long
@pytest.mark.parametrize("is_rewritten", [False, True])
def test_a_backup_of_the_latest_snapshot_is_not_ignored(tmp_path, is_rewritten):
    crash_after_a_mistake(tmp_path, is_rewritten)
    snapshot = tmp_path / "dump.rdb"
    snapshot.write_bytes(snapshot.read_bytes())
    with pytest.raises(RuntimeError, match="To load the snapshot, move appendonlydir away"):
        plain_node(tmp_path).start()
    shutil.rmtree(tmp_path / "appendonlydir")
    with plain_node(tmp_path) as node:
        node.start()
        assert node.call("GET", "k") == b"saved"


@pytest.mark.long
@pytest.mark.parametrize("copy", [shutil.copy, shutil.copy2])
def test_the_snapshot_in_a_copy_of_the_whole_directory_is_no_backup(tmp_path, copy):
    (tmp_path / "original").mkdir()
    crash_after_a_mistake(tmp_path / "original")
    with plain_node(shutil.copytree(tmp_path / "original", tmp_path / "copy", copy_function=copy)) as node:
        node.start()
        assert node.call("GET", "k") == b"mistake"


def age_as_of_redis(directory):
    """Let the append-only file look as Redis or an earlier release would have left it an hour ago."""
    (directory / "appendonlydir/appendonly.aof.snapshot").unlink()
    for path in (directory / "appendonlydir").iterdir():
        os.utime(path, (time.time() - 3600,) * 2)


@pytest.mark.long
def test_an_old_append_only_file_of_redis_does_not_hide_the_snapshot(tmp_path):
    for options, value in (((), "old"), (("--appendonly", "no"), "new")):
        with plain_node(tmp_path, *options) as node:
            node.start()
            assert node.call("SET", "k", value) == b"OK"
            assert node.stop() == 0
    age_as_of_redis(tmp_path)
    with plain_node(tmp_path) as node:
        node.start()
        assert node.call("GET", "k") == b"new"


@pytest.mark.long
def test_a_newer_append_only_file_of_redis_is_not_dropped(tmp_path):
    with plain_node(tmp_path) as node:
        node.start()
        assert [node.call("SAVE"), node.call("SET", "k", "new")] == [b"OK", b"OK"]
    age_as_of_redis(tmp_path)
    os.utime(tmp_path / "dump.rdb", (1, 1))
    with pytest.raises(RuntimeError, match=r"appendonlydir may have writes that .*dump.rdb lacks"):
        plain_node(tmp_path, "--appendonly", "no").start()
    with plain_node(tmp_path) as node:
        node.start()
        assert node.call("GET", "k") == b"new"


@pytest.mark.long
@pytest.mark.parametrize("variables", [{}, WITHOUT_LINUX], ids=["as it is", "without Linux"])
def test_nodes_share_a_directory_only_with_files_of_their_own(tmp_path, monkeypatch, variables):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    # A fork would not notice the variables.
    plain_node = functools.partial(node_of_kind, ServerProcess if variables else ForkedServer)
    protected = ("--enable-protected-configs", "yes")
    with plain_node(tmp_path) as first:
        first.start()
        for options, file in (((), "dump.rdb"), (("--save", ""), "dump.rdb"), (("--dbfilename", "b.rdb"), "manifest")):
            first.log_path.write_text("")
            with pytest.raises(RuntimeError, match=f"nother node uses .*{file}"):
                plain_node(tmp_path, *options).start()
        with plain_node(tmp_path, "--dbfilename", "b.rdb", "--appendfilename", "b.aof", *protected) as second:
            second.start()
            assert "another node uses" in str(second.call("CONFIG", "SET", "dbfilename", "dump.rdb"))
            first.kill()
            first.start()


@pytest.mark.long
def test_a_failed_start_after_a_kill_keeps_the_time_of_the_append_only_file(tmp_path):
    """A later start compares that time with the snapshot's."""
    with plain_node(tmp_path) as node:
        node.start()
        assert node.call("SET", "k", "value") == node.call("SET", "later", "v") == b"OK"
        node.kill()
        [path] = tmp_path.glob("appendonlydir/*.incr.aof")
        path.write_bytes(path.read_bytes().replace(b"value", b"wrong"))
        before = path.stat().st_mtime_ns
        with pytest.raises(RuntimeError, match=r"(?s)to disk again.*wrong checksum"):
            node.start()
        assert path.stat().st_mtime_ns == before


REFUSING_DIRECTORIES = """
import errno, os, runpy, stat

def fsync(fd, real=os.fsync):
    if stat.S_ISDIR(os.fstat(fd).st_mode):
        raise OSError(errno.{code}, os.strerror(errno.{code}))
    real(fd)

os.fsync = fsync
runpy.run_module("trivet_node", run_name="__main__")
"""


def node_that_cannot_fsync_directories(directory, code):
    node = node_of_kind(ServerProcess, directory, "--cluster-enabled", "yes")
    node.command[1:3] = ["-c", REFUSING_DIRECTORIES.format(code=code)]
    return node


@pytest.mark.long
def test_a_node_runs_where_directories_have_no_fsync(tmp_path):
    """The shared folders of virtual machines are like that."""
    with node_that_cannot_fsync_directories(tmp_path, "EINVAL") as node:
        node.start()
        node.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        wait_until(lambda: node.call("SET", "k", "v") == b"OK", 30, "the node serves")
        assert node.call("SAVE") == b"OK"
        node.kill()
        node.start()
        wait_until(lambda: node.call("GET", "k") == b"v", 30, "the node serves its key")


@pytest.mark.long
def test_a_disk_error_in_the_fsync_of_a_directory_stops_the_start(tmp_path):
    with node_that_cannot_fsync_directories(tmp_path, "EIO") as node, pytest.raises(RuntimeError, match="put/output"):
        node.start()


@pytest.mark.long
def test_only_the_owner_reads_the_data(tmp_path):
    with plain_node(tmp_path, "--cluster-enabled", "yes") as node:
        node.start()
        assert node.call("BGSAVE") == b"Background saving started"
        wait_until((tmp_path / "dump.rdb").exists, 30, "the snapshot is there")
        assert node.stop() == 0
    modes = {path.name: path.stat().st_mode & 0o777 for path in tmp_path.rglob("*") if path.is_file()}
    assert {"dump.rdb", "nodes.conf", "appendonly.aof.1.incr.aof"} < set(modes)
    assert {name for name, mode in modes.items() if mode != 0o600} <= {node.log_path.name}
