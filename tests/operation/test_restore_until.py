"""`trivet restore --until` and `trivet aof --history` on the directories of running nodes."""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time

import pytest

from tests.support.commands import run_trivet
from tests.support.processes import HOST, call, start_redis_server, start_trivet_node, wait_until
from tests.support.undo import covered_now, entry_names
from trivet_client.sync import ClusterClient
from trivet_deploy import LocalCluster
from trivet_deploy.admin.backup.loading import Loader
from trivet_deploy.admin.backup.reporting import BackupError
from trivet_deploy.cli import history as history_commands
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long

# getrusage() would also count the memory of the test, from which the process is forked.
MEASURED = """
import atexit
from trivet_deploy.cli import main
atexit.register(lambda: print(open("/proc/self/status").read()))
main()
"""


@pytest.fixture
def node(tmp_path):
    options = ("--appendonly", "yes", "--appendfsync", "always", "--aof-history-seconds", "3600")
    with start_trivet_node(tmp_path / "node", *options) as running:
        yield running


@pytest.fixture
def temporary(tmp_path, monkeypatch):
    (tmp_path / "temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "temporary"))
    return tmp_path / "temporary"


def trivet(*arguments, status=0):
    done = run_trivet(*arguments)
    assert done.returncode == status, done.stderr
    return done.stdout + done.stderr


def restore(node, until, *options, target=None, status=0):
    address = f"{HOST}:{(target or node).port}"
    return trivet("restore", "--until", until, node.directory, address, *options, status=status)


def noted_ms():
    """Return a moment after all earlier writes, and before all later ones."""
    at_ms = time.time_ns() // 10**6 + 1
    wait_until(lambda: time.time_ns() // 10**6 > at_ms + 1, 60, "the clock has moved on")
    return at_ms


def test_a_moment_before_a_rewrite_is_restored_into_redis(node, tmp_path, temporary):
    node.call("SET", "key", "then")
    node.call("FUNCTION", "LOAD", "#!lua name=one\nredis.register_function('one', function() return 1 end)")
    then_ms = noted_ms()
    node.call("MSET", "key", "now", "new", 1)
    node.call("BGREWRITEAOF")
    wait_until(lambda: b"aof_history_generations:1" in node.call("INFO"), 60, "the rewrite has ended")
    with start_redis_server(tmp_path / "redis") as target:
        output = restore(node, then_ms, target=target)
        assert output.startswith(f"Read '{then_ms}' as 20") and "Restoring: " in output
        assert (target.call("MGET", "key", "new"), target.call("FCALL", "one", 0)) == ([b"then", None], 1)
    for until in ("1d ago", then_ms + 10**8, f"flush-{then_ms}-abcdef"):
        assert "You can restore from" in restore(node, until, "--flush", status=1)
    assert "is no time" in restore(node, "yesterday", "--flush", status=2)
    assert node.call("MGET", "key", "new") == [b"now", b"1"]
    assert list(temporary.iterdir()) == []


def test_keys_whose_time_has_passed_are_left_out_and_counted(node):
    def note_short_lives():
        node.call("SET", "brief", "then", "PX", 300)
        node.call("SET", "extended", "then", "PX", 300)
        node.call("SET", "rescued", "then", "PX", 300)
        is_rescued = node.call("PERSIST", "rescued")
        at_ms = noted_ms()
        # After a stall, the keys may have expired before the moment.
        return is_rescued and node.call("PERSIST", "extended") and node.call("EXISTS", "brief") and at_ms

    end_ms = noted_ms() + 10**7
    node.call("SET", "lasting", "then", "PXAT", end_ms)
    then_ms = wait_until(note_short_lives, 60, "the keys exist at a moment")
    node.call("FLUSHALL")
    node.call("SET", "extended", "now")
    wait_until(lambda: noted_ms() > then_ms + 300, 60, "the short lives are over")
    assert "Would leave out 2 expired keys." in restore(node, then_ms, "--replace", "--dry-run")
    assert "Restored 2 keys and 0 function libraries. Left out 2 expired keys." in restore(node, then_ms, "--replace")
    assert node.call("MGET", "lasting", "rescued", "brief", "extended") == [b"then", b"then", None, b"now"]
    assert (node.call("PEXPIRETIME", "lasting"), node.call("PEXPIRETIME", "rescued")) == (end_ms, -1)
    assert "Left out 1 expired keys." in restore(node, then_ms, "--missing", "--match", "brief")
    assert "expired" not in restore(node, then_ms, "--missing", "--match", "lasting")


def test_a_directory_too_far_above_the_files_is_not_blamed_on_the_settings(tmp_path):
    files = tmp_path / "trivet" / "cluster-7000" / "node-7000" / "appendonlydir"
    files.mkdir(parents=True)
    (files / "appendonly.aof.manifest").touch()
    assert "or up to 3 levels below; give the nodes' directories" in trivet("aof", "--history", tmp_path, status=1)


def test_a_burst_of_deletes_is_undone_by_its_name(node):
    keys = [f"\x1b[2J:{number}" for number in range(150)]
    node.call("MSET", *(word for key in keys for word in (key, 1)))
    node.call("DEL", *keys)
    output = trivet("aof", "--history", node.directory)
    assert r"150 keys were deleted in 0.0 s, such as \x1b[2J:0" in output
    [name] = entry_names(output)
    node.call("FLUSHDB")
    burst, flush = json.loads(run_trivet("aof", "--history", "--json", node.directory).stdout)["entries"]
    assert (burst["name"], burst["error"], flush["deleted"]) == (name, None, 0)
    restore(node, name, "--missing")
    assert node.call("EXISTS", *keys) == 150


def test_a_stored_geo_search_counts_as_a_delete_only_without_a_result(node):
    node.call("GEOADD", "places", 15, 37, "here")
    store = "for n = 1, 150 do redis.call('GEORADIUS', 'places', ARGV[1], 37, 1, 'km', 'STORE', 'near' .. n) end"
    node.call("EVAL", store, 0, 15)
    assert entry_names(trivet("aof", "--history", node.directory)) == []
    node.call("EVAL", f"{store} redis.call('ZADD', 'near1500', 1, 'other')", 0, 16)
    output = trivet("aof", "--history", node.directory)
    assert "150 keys were deleted" in output
    restore(node, *entry_names(output), "--missing")
    assert node.call("DBSIZE") == 152


def test_an_interrupted_restore_can_be_completed(node, temporary, monkeypatch):
    async def fail(*_):
        raise BackupError("the target is gone")

    def rebuild_until_interrupted(_plan, _directory, reporter, _only):
        os.kill(os.getpid(), signal.SIGTERM)
        wait_until(lambda: reporter.advance(1), 60, "the signal ends this thread")

    node.call("SET", "key", "then")
    then_ms = noted_ms()
    node.call("FLUSHALL")
    with monkeypatch.context() as patch:
        patch.setattr(Loader, "send", fail)
        assert "*.rdb instead" in restore(node, then_ms, "--flush", status=1)
        [until] = re.findall(r"again with --until (\S+)", restore(node, then_ms, status=1))
        patch.setattr(history_commands, "rebuild", rebuild_until_interrupted)
        restore(node, then_ms, "--flush", status=130)
    assert "Restored 1 keys" in restore(node, until)
    [kept] = temporary.iterdir()
    trivet("restore", *kept.glob("*.rdb"), f"{HOST}:{node.port}", "--flush")
    assert (node.call("GET", "key"), node.call("DBSIZE")) == (b"then", 1)


def test_a_node_without_a_history_names_the_setting(tmp_path):
    with start_trivet_node(tmp_path, "--appendonly", "yes") as plain:
        plain.call("SET", "key", 1)
        assert "aof-history-seconds" in trivet("aof", "--history", plain.directory, status=1)
        assert "aof-history-seconds" in restore(plain, "now", "--flush", status=1)
        assert plain.call("GET", "key") == b"1"


@pytest.mark.release
@pytest.mark.linux("/proc")
def test_a_restore_needs_the_memory_of_one_shard():
    """A benchmark with three shards of 80 MB. `pytest -s` shows its figures."""
    settings = {"appendonly": "yes", "aof-history-seconds": 3600}
    with LocalCluster(3, 0, down_after_ms=60_000, settings=settings) as cluster:
        ports = [each.port for each in cluster.nodes]
        directories = [call(port, "CONFIG", "GET", "dir")[1].decode() for port in ports]

        def peak_bytes(keys):
            arguments = [
                "restore",
                "--until",
                covered_now(*directories),
                "--missing",
                *directories,
                f"{HOST}:{ports[0]}",
            ]
            output = subprocess.check_output([sys.executable, "-c", MEASURED, *arguments], text=True, timeout=600)
            assert f"Kept {keys:,} keys" in output
            return int(re.search(r"VmHWM:\s*(\d+) kB", output)[1]) * 1024

        with ClusterClient([(HOST, ports[0])], retry_timeout_s=60) as client:
            client.set("first", 1)
            idle_bytes = peak_bytes(1)
            for batch in range(300):
                client.mset({f"{{{batch}}}:{number}": os.urandom(8000) for number in range(100)})
        infos = [info_fields(call(port, "INFO", "memory")) for port in ports]
        data_bytes, node_bytes = (max(int(info[name]) for info in infos) for name in ("used_memory", "used_memory_rss"))
        full_bytes = peak_bytes(30_001)
    sys.stdout.write(f"{idle_bytes=:,} {full_bytes=:,} {data_bytes=:,} {node_bytes=:,}\n")
    assert full_bytes - idle_bytes < 1.2 * data_bytes
