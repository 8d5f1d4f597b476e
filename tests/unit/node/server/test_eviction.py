"""maxmemory on a whole engine: evictions, refusals, propagation, and what a replica does."""

import pytest

from tests.support.node import START_MS, TestNode
from trivet_node.config.settings import Config
from trivet_node.metrics.clock import Clock
from trivet_node.server.state import CHECK_MEMORY

pytestmark = pytest.mark.long

_LIMIT = 2_000_000
_OUT_OF_MEMORY = "OOM command not allowed when used memory > 'maxmemory'."


def used_memory(node: TestNode) -> int:
    fields = dict(line.split(":", 1) for line in node.run("INFO memory").decode().splitlines() if ":" in line)
    return int(fields["used_memory"])


def node_with(policy: str, limit: int = _LIMIT, clock: Clock | None = None) -> TestNode:
    return TestNode(Config(maxmemory=limit, maxmemory_policy=policy), clock=clock)


def fill(node: TestNode, count: int, first: int = 0) -> list[object]:
    return [node.call("SET", f"key:{number}", "v" * 100) for number in range(first, first + count)]


def test_data_stay_below_the_limit() -> None:
    node = node_with("allkeys-lru")
    for first in range(0, 15000, 100):
        assert fill(node, 100, first) == [b"OK"] * 100
        assert used_memory(node) <= _LIMIT
        node.tick(100)
    assert 5000 < node.database.size < 12000
    assert node.server.stats.keys_evicted == 15000 - node.database.size
    assert node.run("GET key:14999") == b"v" * 100


def test_large_collections_count_too() -> None:
    node = node_with("allkeys-lru")
    for number in range(60):
        node.call("RPUSH", f"list:{number // 10}", *["x" * 1000 for _ in range(100)])
        node.tick(100)
        assert used_memory(node) <= _LIMIT, number
    assert node.server.stats.keys_evicted >= 3


def test_collections_that_grow_are_measured_before_the_next_tick() -> None:
    node = node_with("noeviction", 20_000_000)
    replies = [node.call("HSET", f"hash:{number % 2000}", f"field:{number}", "x" * 3000) for number in range(8000)]
    assert 5000 < replies.index(_OUT_OF_MEMORY) < 6800
    node = node_with("noeviction")
    replies = [node.call("RPUSH", "list", "x" * 10_000) for _ in range(300)]
    assert 150 < replies.index(_OUT_OF_MEMORY) <= 207


def test_used_memory_falls_when_data_are_flushed_in_the_background() -> None:
    node = node_with("noeviction")
    empty = used_memory(node)
    fill(node, 3000)
    assert used_memory(node) > empty + 3000 * 150
    node.run("FLUSHDB ASYNC")
    assert used_memory(node) == empty


def test_writes_are_refused_if_nothing_can_be_evicted() -> None:
    node = node_with("noeviction")
    replies = fill(node, 15000)
    stored = replies.index(_OUT_OF_MEMORY)
    assert stored == node.database.size
    assert set(replies[stored:]) == {_OUT_OF_MEMORY}
    assert node.run("GET key:1") == b"v" * 100
    # The last write may have enlarged the table.
    assert node.call("DEL", *[f"key:{number}" for number in range(300)]) == 300
    assert node.run("SET key:1 v") == b"OK"


def test_without_a_limit_all_commands_take_the_fast_path_again() -> None:
    node = node_with("noeviction", 1)
    assert fill(node, 2)[1] == _OUT_OF_MEMORY
    assert node.run("CONFIG SET maxmemory 0") == b"OK"
    assert node.run("SET k v") == b"OK"
    assert node.server.checks == 0


def test_each_eviction_is_propagated_alone() -> None:
    node = node_with("allkeys-random", 0)
    node.record_stream()
    node.run("MSET a 1 b 2")
    node.run("CONFIG SET maxmemory 1")
    node.take_stream()
    assert node.run("GET a") is None
    assert sorted(node.take_stream()) == [[b"DEL", b"a"], [b"DEL", b"b"]]


def test_a_key_evicted_for_a_client_that_caches_it_is_invalidated() -> None:
    node = node_with("allkeys-lru", 0)
    node.run("SET k v")
    caching = node.connect()
    caching.run("HELLO 3")
    caching.run("CLIENT TRACKING on NOLOOP")
    caching.run("GET k")
    node.run("CONFIG SET maxmemory 1")
    node.tick()
    assert caching.read_bytes() == b">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n"


class SlowClock(Clock):
    """A clock on which every look takes a millisecond."""

    def now_us(self) -> int:
        self.time_us += 1000
        return self.time_us


def test_many_evictions_are_spread_over_ticks() -> None:
    node = node_with("allkeys-random", 0, SlowClock(START_MS * 1000))
    fill(node, 1000)
    node.run("CONFIG SET maxmemory 1 latency-monitor-threshold 1")
    # Meanwhile, writes are not refused.
    assert node.run("SET new v") == b"OK"
    assert 900 < node.database.size < 1000
    ticks = 0
    while node.tick():
        ticks += 1
    assert ticks > 20
    assert {b"eviction-cycle", b"eviction-del"} <= {event[0] for event in node.run("LATENCY LATEST")}
    assert node.database.size == 0
    assert node.run("SET new v") == _OUT_OF_MEMORY


@pytest.mark.parametrize("ignores", [True, False])
def test_a_replica_leaves_evictions_to_its_primary(ignores: bool) -> None:
    config = Config(maxmemory_policy="allkeys-lru", replica_ignore_maxmemory=ignores, replica_read_only=False)
    node = TestNode(config)
    node.run("SET k v")
    node.run("REPLICAOF 127.0.0.1 1")
    node.run("CONFIG SET maxmemory 1")
    node.tick()
    assert node.run("EXISTS k") == (1 if ignores else 0)
    assert node.run("SET l v") == (b"OK" if ignores else _OUT_OF_MEMORY)
    assert (node.server.checks & CHECK_MEMORY != 0) == (not ignores)


def test_a_script_that_began_in_time_may_finish() -> None:
    node = node_with("noeviction")
    body = "for i = 1, 15000 do redis.call('SET', 'key:' .. i, string.rep('v', 100)) end return 'done'"
    assert node.call("EVAL", body, 0) == b"done"
    assert node.database.size == 15000
    assert node.call("EVAL", body, 0).startswith(_OUT_OF_MEMORY)
    assert node.call("EVAL", "#!lua flags=allow-oom\n" + body, 0) == b"done"


def test_a_lower_limit_evicts_only_as_many_keys_as_necessary() -> None:
    """The tables of the evicted keys shrink, too."""
    node = node_with("allkeys-lru", 10_000_000)
    fill(node, 20_000)
    node.run(f"CONFIG SET maxmemory {used_memory(node) // 4}")
    while node.tick(100):
        pass
    assert 2500 < node.database.size <= 5000
    assert fill(node, 100) == [b"OK"] * 100


def test_tables_stay_small_while_new_keys_replace_old_ones() -> None:
    """Python would enlarge dicts in which many keys were deleted."""
    node = node_with("allkeys-lru", 5_000_000)
    for first in range(0, 60_000, 1000):
        fill(node, 1000, first)
        node.tick(100)
    assert node.database.table.overhead_bytes() < 75 * node.database.size


@pytest.mark.release
def test_pending_entries_of_consumer_groups_count() -> None:
    node = node_with("noeviction", 20_000_000)
    for _ in range(20):
        node.run("MULTI")
        for _ in range(500):
            node.run("XADD s * f v")
        node.run("EXEC")
    before = used_memory(node)
    for number in range(10):
        node.run(f"XGROUP CREATE s {number} 0")
        node.run(f"XREADGROUP GROUP {number} c COUNT 10000 STREAMS s >")
        node.tick(100)
    assert used_memory(node) > before + 10 * 10_000 * 50
