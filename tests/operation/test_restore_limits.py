"""A restore refuses before any change what would fail halfway, and accepts what fits."""

import pytest
import redis
from click.testing import CliRunner

from tests.support.processes import HOST, start_redis_server, start_trivet_node
from trivet_deploy.cli.group import trivet
from trivet_wire.reply_parsing import info_fields

# The body of a loop in Lua, and its number of turns.
DATA = {
    "compressible": ("redis.call('SET', 'key:' .. i, string.rep('a', 2100))", 1000),
    "tiny": ("redis.call('SET', 'key:' .. i, 'v' .. i, 'EX', 9999)", 17_000),
    "small hashes": ("redis.call('HSET', 'key:' .. i, 'name', 'ann' .. i, 'age', i)", 9000),
    "large hashes": ("redis.call('HSET', 'key:' .. i % 30, 'field:' .. i, 'value:' .. i)", 33_000),
    "large sorted sets": ("redis.call('ZADD', 'key:' .. i % 30, i, 'member:' .. i)", 17_000),
}


def restore(server, *options):
    """Restore the server's own snapshot."""
    return CliRunner().invoke(
        trivet, ["restore", str(server.directory / "dump.rdb"), f"{HOST}:{server.port}", *options]
    )


def used_bytes(server):
    return int(info_fields(server.call("INFO", "memory"))["used_memory"])


@pytest.mark.sample(5)
@pytest.mark.parametrize("data", DATA)
@pytest.mark.parametrize(("start", "room"), [(start_trivet_node, 1.3), (start_redis_server, 1.6)])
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
        for command in ("restore", "function", "set"):
            server.call("ACL", "SETUSER", "default", f"-{command}")
            assert f"a restore needs {command.upper()}" in restore(server, "--flush").output
            server.call("ACL", "SETUSER", "default", "+@all")
        server.call("CONFIG", "SET", "proto-max-bulk-len", "1mb")
        assert "the key 'list' has 1,048," in restore(server, "--flush").output
        assert sorted(server.call("KEYS", "*")) == [b"list", b"today"]
        assert server.call("FCALL", "one", 0) == 1
