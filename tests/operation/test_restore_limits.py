"""A restore refuses before any change what would fail halfway, and accepts what fits."""

import sys

import pytest
import redis
from click.testing import CliRunner

from tests.support.commands import run_trivet
from tests.support.processes import HOST, start_redis_server, start_trivet_node
from tests.support.tcp_proxy import TcpProxy
from tests.support.verdicts import server_of
from trivet_deploy import LocalCluster
from trivet_deploy.cli.group import trivet
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long

# The body of a loop in Lua, and its number of turns.
DATA = {
    "compressible": ("redis.call('SET', 'key:' .. i, string.rep('a', 2100))", 1000),
    "tiny": ("redis.call('SET', 'key:' .. i, 'v' .. i, 'EX', 9999)", 17_000),
    "small hashes": ("redis.call('HSET', 'key:' .. i, 'name', 'ann' .. i, 'age', i)", 9000),
    "large hashes": ("redis.call('HSET', 'key:' .. i % 30, 'field:' .. i, 'value:' .. i)", 33_000),
    "large sorted sets": ("redis.call('ZADD', 'key:' .. i % 30, i, 'member:' .. i)", 17_000),
    "sorted sets of one long member": ("redis.call('ZADD', 'key:' .. i, i, string.rep('a', 70))", 2000),
    "large sets": ("redis.call('SADD', 'key:' .. i % 30, 'member:' .. i)", 33_000),
    "sorted sets of numbers": ("redis.call('ZADD', 'key:' .. i % 30, i, i)", 17_000),
}


def restore(server, *options):
    """Restore the server's own snapshot."""
    return CliRunner().invoke(
        trivet, ["restore", str(server.directory / "dump.rdb"), f"{HOST}:{server.port}", *options]
    )


def used_bytes(server):
    return int(info_fields(server.call("INFO", "memory"))["used_memory"])


@pytest.mark.release
@pytest.mark.parametrize(
    ("start", "room", "data"),
    [
        (start_trivet_node, 1.3, "compressible"),
        (start_trivet_node, 1.3, "small hashes"),
        (start_trivet_node, 1.3, "large sets"),
        (start_trivet_node, 1.3, "sorted sets of numbers"),
        (start_redis_server, 1.6, "tiny"),
        (start_redis_server, 1.6, "large hashes"),
        (start_redis_server, 1.6, "large sorted sets"),
        (start_redis_server, 1.6, "sorted sets of one long member"),
    ],
)
def test_the_estimate_is_near_the_real_need(tmp_path, start, room, data):
    with start(tmp_path) as server:
        server.call("EVAL", "for i = 1, {1} do {0} end".format(*DATA[data]), 0)
        server.call("SAVE")
        assert restore(server, "--flush").exit_code == 0
        keys, need = server.call("DBSIZE"), used_bytes(server)
        server.call("CONFIG", "SET", "maxmemory", int(need * 0.97))
        assert "does not fit" in restore(server, "--flush").output
        assert server.call("DBSIZE") == keys
        server.call("CONFIG", "SET", "maxmemory", int(need * room))
        for option in ("--flush", "--replace"):
            assert f"Restored {keys:,} keys" in restore(server, option).output


@pytest.mark.parametrize("start", [start_trivet_node, pytest.param(start_redis_server, marks=pytest.mark.release)])
def test_the_estimate_uses_the_encodings_of_the_target(tmp_path, start):
    with start(tmp_path) as server:
        server.call("EVAL", "for i = 1, 2000 do redis.call('ZADD', 'key:' .. i, i, 'member') end", 0)
        server.call("SAVE")
        server.call("CONFIG", "SET", "maxmemory", used_bytes(server) + 1_000_000)
        assert restore(server, "--flush", "--dry-run").exit_code == 0
        server.call("CONFIG", "SET", "zset-max-listpack-entries", 0)
        assert "does not fit" in restore(server, "--flush").output
        assert server.call("DBSIZE") == 2000
        server.call("CONFIG", "SET", "maxmemory", "10mb")
        assert "Restored 2,000 keys" in restore(server, "--flush").output


@pytest.mark.parametrize("start", [start_trivet_node, start_redis_server])
def test_no_flush_begins_without_the_settings_that_decide(tmp_path, start):
    with start(tmp_path) as server:
        server.call("ZADD", "key", 1, "member")
        server.call("SAVE")
        server.call("CONFIG", "SET", "maxmemory", "10mb")
        assert "may not fit" not in restore(server, "--flush", "--dry-run").output
        server.call("ACL", "SETUSER", "default", "-config")
        server.call("SET", "today", "a" * 2**20)
        assert "may not fit" in restore(server, "--flush").output
        assert server.call("EXISTS", "today") == 1
        replaced = restore(server, "--replace")
        assert "may not fit" in replaced.output and replaced.exit_code == 0
        assert "Restored 1 key" in restore(server, "--flush", "--ignore-limits").output
        for size, expected in ((2**20, "such as proto-max-bulk-len"), (1, "Restored 1 key")):
            server.call("SET", "key", "a" * size)
            server.call("SAVE")
            assert expected in restore(server, "--flush").output


def assert_flush_needs_consent(server, port, doubt):
    """The server has one key, and answers at `port`."""
    server.call("SAVE")
    server.call("SET", "today", 1)
    command = ("restore", server.directory / "dump.rdb", f"{HOST}:{port}")
    refused = run_trivet(*command, "--flush")
    assert (refused.returncode, server.call("DBSIZE")) == (1, 2)
    assert doubt in refused.stderr and "--ignore-limits" in refused.stderr
    warned = run_trivet(*command, "--replace")
    assert warned.returncode == 0 and doubt in warned.stdout + warned.stderr
    assert "Restored 1 key" in run_trivet(*command, "--flush", "--ignore-limits").stdout
    assert server.call("EXISTS", "today") == 0


def test_no_flush_begins_if_the_server_hides_its_maxmemory(tmp_path):
    def hide(replies):
        return replies.replace(b"\nmaxmemory:", b"\nsomething:")

    with start_redis_server(tmp_path) as server, TcpProxy(server.port, lambda _: (bytes, hide)) as proxy:
        server.call("SET", "key", 1)
        assert_flush_needs_consent(server, proxy.port, "does not tell its maxmemory")


def test_no_flush_begins_if_the_indexes_cannot_be_measured(tmp_path, monkeypatch):
    with start_trivet_node(tmp_path, "--maxmemory", "100mb") as node:
        node.call("HSET", "page", "text", "word")
        node.call("FT.CREATE", "pages", "SCHEMA", "text", "TEXT")
        node.call("SAVE")
        assert restore(node, "--flush", "--dry-run").exit_code == 0
        # Without the extra "search", this import fails.
        monkeypatch.setitem(sys.modules, "trivet_node.search.index", None)
        assert_flush_needs_consent(node, node.port, "install trivet[search]")
        node.call("CONFIG", "SET", "maxmemory", 0)
        assert "Restored 1 key" in restore(node, "--flush").output
        assert node.call("FT.SEARCH", "pages", "word", "NOCONTENT") == [1, b"page"]


def test_search_indexes_count(tmp_path):
    with start_trivet_node(tmp_path) as node, redis.Redis(HOST, node.port) as client:
        for number in range(100):
            client.hset(f"page:{number}", "text", " ".join(f"w{number}x{word}" for word in range(100)))
        without_index = used_bytes(node)
        node.call("FT.CREATE", "pages", "SCHEMA", "text", "TEXT")
        assert node.call("FT.SEARCH", "pages", "*", "LIMIT", 0, 0) == [100]
        node.call("SAVE")
        node.call("CONFIG", "SET", "maxmemory", (without_index + used_bytes(node)) // 2)
        assert "does not fit" in restore(node, "--flush").output


@pytest.mark.parametrize("start", [start_trivet_node, start_redis_server])
def test_other_limits_and_missing_rights_change_nothing(tmp_path, start):
    with start(tmp_path) as server:
        server.call("RPUSH", "list", "a" * 2**20, "b")
        server.call("SAVE")
        server.call("SET", "today", 1)
        server.call("FUNCTION", "LOAD", "#!lua name=today\nredis.register_function('one', function() return 1 end)")
        for command in ("restore", "function", "set", "del", "flushall"):
            server.call("ACL", "SETUSER", "default", f"-{command}")
            assert f"a restore needs {command.upper()}" in restore(server, "--flush").output
            server.call("ACL", "SETUSER", "default", "+@all")
        server.call("CONFIG", "SET", "proto-max-bulk-len", "1mb")
        assert "the key 'list' has 1,048," in restore(server, "--flush").output
        assert sorted(server.call("KEYS", "*")) == [b"list", b"today"]
        assert server.call("FCALL", "one", 0) == 1


@pytest.mark.parametrize("start", [start_trivet_node, start_redis_server])
def test_each_key_needs_a_pattern(tmp_path, start):
    def restore_as(rules, *options):
        server.call("ACL", "SETUSER", "user", "reset", "on", ">secret", "+@all", *rules.split())
        return restore(server, "--flush", "--user", "user", "--password", "secret", *options).output

    with start(tmp_path) as server:
        server.call("MSET", "app:1", 1, "other", 1)
        server.call("RPUSH", "list", "a")
        server.call("SAVE")
        server.call("SET", "today", 1)
        for rules, need in {
            "~app:* ~other ~list": "SET for the key 'trivet:restoring:",
            "~trivet:* ~app:* ~list": "SET for the key 'other'",
            "~[^o]* %R~other -acl": "SET for the key 'other'",
            "~* -restore (+restore ~trivet:*)": "RESTORE for the key 'list'",
        }.items():
            assert f"a restore needs {need}" in restore_as(rules)
        enough = "~trivet:restoring:* ~app:* %W~other ~list -acl"
        assert "needs" not in restore_as(enough, "--dry-run")
        assert info_fields(server.call("INFO", "persistence"))["rdb_changes_since_last_save"] == "1"
        assert "Restored 3 keys" in restore_as(enough)
        assert sorted(server.call("KEYS", "*")) == [b"app:1", b"list", b"other"]


def test_no_shard_is_flushed_if_the_last_one_would_refuse(tmp_path):
    with LocalCluster(replicas=0) as cluster:
        # In the order of their slots.
        owners = {key: server_of(cluster, cluster.primary_of(key)) for key in "bca"}
        first, _, last = owners.values()
        for key, server in owners.items():
            server.call("SET", key, "old")
        assert run_trivet("backup", first.address, tmp_path / "backup").returncode == 0
        first.call("SET", "b", "today")
        command = ("restore", tmp_path / "backup", first.address, "--flush")
        for change, error in {
            "CONFIG SET min-replicas-to-write 1": "NOREPLICAS",
            "ACL SETUSER default -flushall": "needs FLUSHALL",
            "ACL SETUSER default +flushall resetkeys ~trivet:*": "needs SET for the key 'a'",
        }.items():
            last.call(*change.split())
            assert error in run_trivet(*command).stderr
            assert first.call("GET", "b") == b"today"
            last.call("CONFIG", "SET", "min-replicas-to-write", 0)
        last.call("ACL", "SETUSER", "default", "~a")
        assert run_trivet(*command).returncode == 0
        assert [server.call("GET", key) for key, server in owners.items()] == [b"old"] * 3
