"""`lua-memory-limit`: a script that needs too much memory fails, and the next one runs."""

import hashlib
import io

import pytest

from tests.support.node import TestNode
from tests.support.snapshots import snapshot_of
from trivet_node.persistence.rdb_reader import RdbReader
from trivet_node.server.scripting.libraries import load_libraries
from trivet_node.values.encoding_limits import EncodingLimits

pytestmark = pytest.mark.long

LIMIT = 8 * 2**20
START = "local t, s = {}, string.rep('x', 1e6) "
LARGE_LIBRARY = """#!lua name=large
local s = 'x' for i = 1, 25 do s = s .. s end
redis.register_function('size', function() return #s end)
"""


@pytest.fixture
def node():
    node = TestNode()
    assert node.call("CONFIG", "SET", "lua-memory-limit", LIMIT) == b"OK"
    return node


@pytest.mark.parametrize("as_function", [False, True])
@pytest.mark.parametrize(
    "body",
    [
        "for i = 1, 8 do s = s .. s end",
        "return #s:rep(200)",
        "for i = 1, 1e7 do t[i] = {} end",
        "for i = 1, 200 do redis.call('SET', 'k', i .. s) t[i] = redis.call('GET', 'k') end",
        "for i = 1, 40 do redis.call('RPUSH', 'l', i .. s) collectgarbage() end redis.pcall('LRANGE', 'l', 0, -1)",
        "for i = 1, 200 do t[i] = struct.pack('ic0', i, s) end",
        "for i = 1, 200 do t[i] = cmsgpack.unpack(cmsgpack.pack({i .. s, 0.5})) end",
        "return #cjson.decode('[' .. ('[],'):rep(4e5) .. '1]')",
        "return #cmsgpack.unpack('\\221\\0\\16\\0\\0' .. ('\\144'):rep(2^20))",
        "for i = 1, 10 do t[i] = s end return #cjson.encode(t)",
        "for i = 1, 200 do t[i] = s end return t",
        "s = s:rep(7) local a = s:sub(1e6) redis.error_reply(s) return #(s .. s .. a)",
        "coroutine.wrap(function() return s:rep(200) end)()",
        "pcall(redis.call, 'nosuch') return #(s" + " .. s" * 50 + ")",
        "for i = 1, 1e5 do pcall(function() t[i] = i .. s end) pcall(redis.sha1hex, i) end",
    ],
)
def test_a_script_that_needs_too_much_fails_and_its_memory_is_freed(node, body, as_function):
    if as_function:
        node.call("FUNCTION", "LOAD", f"#!lua name=a\nredis.register_function('f', function() {START}{body} end)")
    for _ in range(2):
        reply = node.send_request("FCALL", "f", 0) if as_function else node.send_request("EVAL", START + body, 0)
        assert reply.startswith(b"-ERR")
        assert b"not enough memory" in reply
        assert sum(node.server.scripts.lua_memory_bytes()) < LIMIT / 4
    assert node.call("EVAL", "return {redis.call('PING').ok}", 0) == [b"PONG"]


@pytest.mark.release
@pytest.mark.parametrize("setting", ["'count'", "'stop'", "'setpause', 1e5", "'setstepmul', 1"])
@pytest.mark.parametrize(("count", "garbage"), [(500_000, "{i}"), (20_000, "('x'):rep(1000) .. i"), (300, "s .. i")])
def test_garbage_does_not_count(node, setting, count, garbage):
    """The last kind of garbage exceeds the limit many times between two calls of the hook."""
    script = f"{START} collectgarbage({setting}) for i = 1, {count} do t = {garbage} end return 1"
    assert node.call("EVAL", script, 0) == 1


def test_a_script_reads_its_own_settings_of_the_collector(node):
    script = "return {collectgarbage('setpause', ARGV[1]), collectgarbage('setstepmul', ARGV[1])}"
    assert [node.call("EVAL", script, 0, value) for value in (300, 400)] == [[200, 200], [300, 300]]


def test_later_scripts_free_what_a_large_one_has_left(node):
    node.call("EVAL", START + "for i = 1, 6 do t[i] = s .. i end collectgarbage()", 0)
    for _ in range(50):
        node.call("EVAL", "return 1", 0)
    assert sum(node.server.scripts.lua_memory_bytes()) < LIMIT / 4


def test_arguments_and_sources_count_until_the_limit_is_raised(node):
    large = b"x" * 3 * LIMIT
    assert b"lua-memory-limit" in node.send_request("EVAL", "return #ARGV[1]", 0, large)
    assert b"lua-memory-limit" in node.send_request("SCRIPT", "LOAD", b"--" + large)
    node.run("CONFIG SET lua-memory-limit 100mb")
    assert node.call("EVAL", "return #ARGV[1]", 0, large) == len(large)


def test_earlier_writes_of_the_script_are_kept_and_propagated(node):
    node.record_stream()
    assert b"lua-memory-limit" in node.send_request("EVAL", START + "redis.call('SET', 'k', 1) s:rep(200)", 0)
    assert node.run("GET k") == b"1"
    assert [b"SET", b"k", b"1"] in node.take_stream()


def test_libraries_of_a_snapshot_have_no_limit(node):
    assert b"lua-memory-limit" in node.send_request("FUNCTION", "LOAD", LARGE_LIBRARY)
    reader = RdbReader(io.BytesIO(snapshot_of(node.server)).read, node.server.keyspace, EncodingLimits())
    reader.libraries.append((0, LARGE_LIBRARY.encode()))
    node.server.scripts.libraries = load_libraries(node.server, reader)
    node.run("CONFIG SET lua-memory-limit 100mb")
    assert node.run("FCALL size 0") == 2**25


def cached(node, *texts):
    return node.call("SCRIPT", "EXISTS", *[hashlib.sha1(text.encode()).hexdigest() for text in texts])


def test_the_least_recently_used_texts_of_eval_are_evicted(node):
    texts = [f"return {number}" for number in range(503)]
    for text in texts[:500]:
        node.call("EVAL", text, 0)
    node.call("EVALSHA", hashlib.sha1(texts[0].encode()).hexdigest(), 0)
    node.call("SCRIPT", "LOAD", texts[1])
    node.call("EVAL", texts[2], 0)
    for text in texts[500:]:
        node.call("EVAL", text, 0)
    # As in Valkey 9.1.
    assert cached(node, *texts[:6]) == [1, 1, 1, 0, 0, 1]
    assert node.first.info("stats")["evicted_scripts"] == "2"


def test_ever_new_texts_do_not_fill_the_memory(node):
    loaded = node.call("SCRIPT", "LOAD", "return 'loaded'")
    for number in range(300):
        assert node.call("EVAL", f"return #'{number:0100000}'", 0) == 100_000
    assert node.call("EVALSHA", loaded, 0) == b"loaded"


@pytest.mark.parametrize("request_words", [("EVAL", "return 1", 0), ("SCRIPT", "LOAD", "return 1")])
def test_old_texts_make_room_after_the_limit_is_lowered(node, request_words):
    node.run("CONFIG SET lua-memory-limit 1gb")
    for number in range(250):
        node.call("EVAL", f"return #'{number:0100000}'", 0)
    node.run("CONFIG SET lua-memory-limit 8mb")
    assert node.call(*request_words) in (1, hashlib.sha1(b"return 1").hexdigest().encode())
