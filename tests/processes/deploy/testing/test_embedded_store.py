"""A store keeps its data when its directory is replaced or its disk fills, and writes no more than it must."""

import os
import random
import resource
import shutil
import subprocess
import sys

import psutil
import pytest
import redis

from tests.support.processes import call, wait_until
from trivet_deploy import LocalServerError, embedded
from trivet_deploy.network import free_port, release_ports

on_linux = pytest.mark.linux("a look into another process")


def run_script(text, *arguments):
    command = [sys.executable, "-W", "error", "-c", text, *map(str, arguments)]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
    assert (result.returncode, result.stderr) == (0, "")
    return result.stdout


def stored(directory, key="k"):
    with embedded(directory) as store:
        return call(store.port, "GET", key)


def helper_of(store):
    with redis.Redis.from_url(store.url) as client:
        return psutil.Process(client.info()["process_id"])


@pytest.mark.release
def test_an_earlier_store_does_not_overwrite_the_one_that_has_its_name(tmp_path):
    script = """
import shutil, sys, redis, trivet_deploy
for value in ("first", "second"):
    shutil.rmtree(sys.argv[1], ignore_errors=True)
    store = trivet_deploy.embedded(sys.argv[1])
    with redis.Redis.from_url(store.url) as client:
        assert client.set("k", value, get=True) is None
store.close()
"""
    run_script(script, tmp_path / "data")
    assert stored(tmp_path / "data") == b"second"


def test_a_store_follows_its_renamed_directory(tmp_path):
    with embedded(tmp_path / "data") as first:
        (tmp_path / "data").rename(tmp_path / "old")
        with embedded(tmp_path / "data") as second:
            call(second.port, "SET", "k", "second")
        call(first.port, "SET", "k", "first")
        assert call(first.port, "SAVE") == b"OK"
    assert (stored(tmp_path / "old"), stored(tmp_path / "data")) == (b"first", b"second")


def test_a_directory_that_was_emptied_gives_an_empty_store(tmp_path):
    with embedded(tmp_path) as first:
        call(first.port, "SET", "k", "first")
        shutil.rmtree(tmp_path / "appendonlydir")
        assert stored(tmp_path) is None
    assert stored(tmp_path) is None


def test_closing_a_store_without_its_directory_says_so(tmp_path):
    store = embedded(tmp_path / "data")
    shutil.rmtree(tmp_path / "data")
    with pytest.raises(LocalServerError, match="has been deleted"):
        store.close()
    store.close()


@on_linux
def test_a_second_close_saves_what_a_full_disk_has_refused(tmp_path):
    store = embedded(tmp_path)
    pid = helper_of(store).pid
    before = resource.prlimit(pid, resource.RLIMIT_FSIZE)
    resource.prlimit(pid, resource.RLIMIT_FSIZE, (10, before[1]))
    try:
        assert call(store.port, "SET", "k", "acknowledged") == b"OK"
        with pytest.raises(LocalServerError, match=r"(?s)may lack the last writes.*still open"):
            store.close()
    finally:
        resource.prlimit(pid, resource.RLIMIT_FSIZE, before)
    store.close()
    assert os.listdir(tmp_path) == ["dump.rdb"]
    assert stored(tmp_path) == b"acknowledged"


@on_linux
def test_a_store_that_only_reads_writes_no_data(tmp_path):
    value = random.Random(0).randbytes(1_000_000)
    with embedded(tmp_path) as store:
        call(store.port, "SET", "k", value)
        call(store.port, "SET", "small", 1)
        helper = helper_of(store)
    before, written = (tmp_path / "dump.rdb").stat(), helper.io_counters().write_chars
    assert stored(tmp_path, "small") == b"1"
    assert helper.io_counters().write_chars - written < 100_000
    assert os.listdir(tmp_path) == ["dump.rdb"]
    assert (tmp_path / "dump.rdb").stat().st_mtime_ns == before.st_mtime_ns
    assert stored(tmp_path) == value


@pytest.mark.parametrize(
    ("write", "read"),
    [
        (("FLUSHALL",), ("DBSIZE",)),
        (("PEXPIREAT", "k", 2**45), ("PEXPIRETIME", "k")),
        (("FUNCTION", "LOAD", "#!lua name=a\nredis.register_function('f', function() end)"), ("FUNCTION", "LIST")),
        (("XGROUP", "CREATECONSUMER", "s", "g", "c"), ("XINFO", "GROUPS", "s")),
    ],
    ids=lambda request: request[0],
)
def test_any_single_write_is_saved(tmp_path, write, read):
    with embedded(tmp_path) as store:
        call(store.port, "SET", "k", 1)
        call(store.port, "XGROUP", "CREATE", "s", "g", "$", "MKSTREAM")
    with embedded(tmp_path) as store:
        before = call(store.port, *read)
        call(store.port, *write)
        after = call(store.port, *read)
    with embedded(tmp_path) as store:
        assert call(store.port, *read) == after != before


def test_after_a_crash_a_snapshot_that_is_overwritten_in_place_spoils_no_write(tmp_path):
    with embedded(tmp_path) as store:
        call(store.port, "SET", "k", 1)
    with embedded(tmp_path) as store, redis.Redis.from_url(store.url) as client:
        client.incr("k")
        client.shutdown(nosave=True)
    (tmp_path / "dump.rdb").write_bytes(b"another program's")
    with pytest.raises(LocalServerError, match=r"dump\.rdb is not the snapshot.*appendonlydir"):
        stored(tmp_path)
    (tmp_path / "dump.rdb").unlink()
    assert stored(tmp_path) == b"2"


@pytest.mark.release
def test_an_earlier_exit_handler_can_write(tmp_path):
    script = """
import atexit, sys, redis
def write():
    with redis.Redis.from_url(store.url) as client:
        client.set("k", "last")
atexit.register(write)
import trivet_deploy
store = trivet_deploy.embedded(sys.argv[1])
"""
    run_script(script, tmp_path)
    assert os.listdir(tmp_path) == ["dump.rdb"]
    assert stored(tmp_path) == b"last"


def test_a_cell_can_run_again(tmp_path):
    (tmp_path / "link").symlink_to(tmp_path / "data")
    store = embedded(tmp_path / "data")
    call(store.port, "SET", "k", 1)
    with embedded(tmp_path / "link") as again:
        assert again is store
    assert call(store.port, "INCR", "k") == 2
    with pytest.raises(LocalServerError, match="open with other arguments"):
        embedded(tmp_path / "data", settings={"maxmemory": "much"})
    assert call(store.port, "INCR", "k") == 3
    embedded(tmp_path / "data").close()
    assert os.listdir(tmp_path / "data") == ["dump.rdb"]


def test_a_cell_with_a_port_can_run_again_also_after_a_shutdown():
    release_ports([port := free_port()])
    store = embedded(port=port)
    assert (embedded(port=port), store.url) == (store, f"redis://127.0.0.1:{port}")
    with redis.Redis(port=port) as client:
        client.connection_pool.get_connection().send_command("SHUTDOWN")
        wait_until(lambda: store._server.nodes[0].state == "dead", 30, "the node has ended")
        with embedded(port=port):
            assert call(port, "PING") == b"PONG"


def test_a_store_in_memory_does_not_give_up_its_port():
    with embedded() as store:
        call(store.port, "SET", "k", 1)
        with pytest.raises(LocalServerError, match="open with other arguments"):
            embedded(port=store.port)
        assert call(store.port, "GET", "k") == b"1"


def test_only_the_owner_reads_the_files(tmp_path):
    before = os.umask(0o022)
    try:
        with embedded(tmp_path / "data"):
            modes = {path.stat().st_mode & 0o777 for path in (tmp_path / "data/appendonlydir").iterdir()}
    finally:
        os.umask(before)
    assert modes == {0o600}
    assert [(tmp_path / name).stat().st_mode & 0o777 for name in ("data", "data/dump.rdb")] == [0o700, 0o600]


@pytest.mark.release
def test_the_exit_saves_a_store_that_has_lost_its_append_only_file(tmp_path):
    script = """
import shutil, sys, redis, trivet_deploy
with redis.Redis.from_url(trivet_deploy.embedded(sys.argv[1]).url) as client:
    client.set("k", "kept")
shutil.rmtree(sys.argv[1] + "/appendonlydir")
"""
    run_script(script, tmp_path)
    assert stored(tmp_path) == b"kept"


@pytest.mark.release
def test_ctrl_c_during_the_start_or_the_end_loses_nothing(tmp_path):
    script = """
import contextlib, fcntl, os, signal, sys, redis, trivet_deploy
def interrupted(function):
    signal.signal(signal.SIGALRM, signal.default_int_handler)
    signal.setitimer(signal.ITIMER_REAL, 0.2)
    with contextlib.suppress(KeyboardInterrupt):
        function()
        sys.exit("it was not interrupted")
trivet_deploy.embedded().close()
fcntl.flock(holder := os.open(sys.argv[1], os.O_RDONLY), fcntl.LOCK_EX)
interrupted(lambda: trivet_deploy.embedded(sys.argv[1]))
os.close(holder)
store = trivet_deploy.embedded(sys.argv[1])
with redis.Redis.from_url(store.url) as client:
    client.set("k", "kept")
    os.kill(helper := client.info()["process_id"], signal.SIGSTOP)
try:
    interrupted(store.close)
finally:
    os.kill(helper, signal.SIGCONT)
"""
    run_script(script, tmp_path)
    assert os.listdir(tmp_path) == ["dump.rdb"]
    assert stored(tmp_path) == b"kept"
