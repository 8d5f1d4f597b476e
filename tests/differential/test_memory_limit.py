"""maxmemory beside redis-server: refused commands, evictions, and their events, messages and counters."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import pytest

from tests.differential.harness.conversations import converse_with_each
from tests.support.processes import ServerProcess, wait_until
from tests.support.servers import caught_up, info, replicate, trivet_and_redis

pytestmark = pytest.mark.long

Pair = tuple[ServerProcess, ServerProcess]
_SCRIPTS: Final = (
    "return 1",
    "return redis.call('set', 'a', 'b')",
    "return redis.call('get', 'a')",
    "redis.call('del', 'a') return redis.call('set', 'a', 'b')",
    "return redis.pcall('rpush', 'a', 'b').err",
    "#!lua\nreturn 1",
    "#!lua flags=allow-oom\nreturn redis.call('set', 'x', 'b')",
    "#!lua flags=no-writes\nreturn redis.call('get', 'x')",
    "#!lua flags=no-writes\nreturn redis.call('set', 'x', 'y')",
)
_LIBRARY: Final = """#!lua name=lib
redis.register_function('plain', function() return redis.call('set', 'a', 'b') end)
redis.register_function{function_name='reads', callback=function() return 1 end, flags={'no-writes'}}
redis.register_function{function_name='grows', callback=function() return redis.call('set', 'a', 'b') end,
                        flags={'allow-oom'}}
"""


@pytest.fixture
def limited(pair: Pair) -> Iterator[Pair]:
    """Two servers with a few keys, whose memory is already above maxmemory."""
    for server in pair:
        server.call("FLUSHALL")
        server.call("MSET", "k", "v", "l", "v")
        server.call("FUNCTION", "LOAD", "REPLACE", _LIBRARY)
        assert server.call("CONFIG", "SET", "maxmemory", 1) == b"OK"
    yield pair
    for server in pair:
        server.call("CONFIG", "SET", "maxmemory", 0, "maxmemory-policy", "noeviction", "notify-keyspace-events", "")


def _compare(pair: Pair, *arguments: str | int) -> Any:
    ours, real = (server.call(*arguments) for server in pair)
    assert repr(ours) == repr(real), arguments
    return ours


def test_every_command_that_may_grow_is_refused(limited: Pair) -> None:
    refused = 0
    for row in limited[1].call("COMMAND"):
        if {b"write", b"denyoom"} & set(row[2]):
            reply = _compare(limited, row[0].decode(), *["1"] * (abs(row[1]) - 1))
            refused += str(reply).startswith("OOM command not allowed")
    assert refused > 50


def test_scripts_and_functions_are_refused_unless_they_allow_it(limited: Pair) -> None:
    for command in ("EVAL", "EVAL_RO"):
        for script in _SCRIPTS:
            _compare(limited, command, script, 0)
    for function in ("plain", "reads", "grows"):
        for command in ("FCALL", "FCALL_RO"):
            _compare(limited, command, function, 0)
    _compare(limited, "FUNCTION", "LOAD", "REPLACE", _LIBRARY)
    _compare(limited, "SCRIPT", "LOAD", "return 1")


@pytest.mark.parametrize(
    "policy",
    [
        *("allkeys-lru", "allkeys-lfu", "allkeys-random"),
        *("volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"),
    ],
)
def test_evictions_are_counted(pair: Pair, limited: Pair, policy: str) -> None:
    for server in pair:
        server.call("CONFIG", "SET", "maxmemory", 0)
        server.call("CONFIG", "RESETSTAT")
    _compare(pair, "SET", "soon", "v", "EX", 1000)
    _compare(pair, "SET", "later", "v", "EX", 2000)
    _compare(pair, "CONFIG", "SET", "maxmemory", 1, "maxmemory-policy", policy)
    _compare(pair, "SET", "new", "v")
    _compare(pair, "DBSIZE")
    _compare(pair, "KEYS", "soon")
    ours, real = (info(server, "stats") for server in pair)
    assert ours["evicted_keys"] == real["evicted_keys"] != "0"
    assert ours["expired_keys"] == real["expired_keys"] == "0"


def test_a_limit_in_the_configuration(tmp_path: Path) -> None:
    with trivet_and_redis(tmp_path, "--maxmemory", "60mb", "--maxmemory-policy", "allkeys-lru") as servers:
        for server in servers:
            for number in range(100):
                assert server.call("SET", f"key:{number}", "v" * 1_000_000) == b"OK"
            fields = info(server, "memory", "stats")
            assert int(fields["used_memory"]) <= int(fields["maxmemory"]) == 60 << 20
            assert 38 <= int(fields["evicted_keys"]) < 50
            # Evicted keys are chosen from samples, so that the oldest key may survive.
            assert server.call("EXISTS", "key:99") == 1


def test_replicas_lose_evicted_keys(tmp_path: Path) -> None:
    with trivet_and_redis(tmp_path) as servers:
        for primary, replica in (servers, servers[::-1]):
            replicate(replica, primary.port)
            # The replica leaves evictions to its primary.
            replica.call("CONFIG", "SET", "maxmemory", 1, "maxmemory-policy", "allkeys-lru")
            primary.call("CONFIG", "SET", "maxmemory", "60mb", "maxmemory-policy", "allkeys-lru")
            for number in range(100):
                assert primary.call("SET", f"key:{number}", "v" * 1_000_000) == b"OK"
            assert 10 < primary.call("DBSIZE") <= 62
            wait_until(lambda pair=(primary, replica): caught_up(*pair), 20, "the replica has the whole stream")
            assert sorted(replica.call("KEYS", "*")) == sorted(primary.call("KEYS", "*"))
            replica.call("REPLICAOF", "NO", "ONE")
            for server in servers:
                server.call("CONFIG", "SET", "maxmemory", 0)
                server.call("FLUSHALL")


def test_events_and_invalidations(pair: Pair) -> None:
    lines = [
        "a: HELLO 3",
        "a: CLIENT TRACKING on",
        "w: SET k v",
        "a: GET k",
        "e: PSUBSCRIBE __key*",
        "w: CONFIG SET notify-keyspace-events KEe maxmemory-policy allkeys-lru maxmemory 1",
        "w: GET k",
        "w: CONFIG SET maxmemory 0 maxmemory-policy noeviction notify-keyspace-events ''",
    ]
    ours, real = converse_with_each(pair, lines)
    assert ours == real


def test_used_memory_falls_after_a_flush_in_the_background(tmp_path: Path) -> None:
    with trivet_and_redis(tmp_path) as servers:
        for server in servers:
            empty = int(info(server, "memory")["used_memory"])
            server.call("EVAL", "for i = 1, 10000 do redis.call('SET', i, ARGV[1] .. i) end", 0, "v" * 7100)
            full = int(info(server, "memory")["used_memory"])
            assert full - empty > 70_000_000
            server.call("FLUSHDB", "ASYNC")
            limit = empty + (full - empty) // 5
            wait_until(
                lambda server=server, limit=limit: int(info(server, "memory")["used_memory"]) < limit,
                10,
                "the memory is free",
            )
