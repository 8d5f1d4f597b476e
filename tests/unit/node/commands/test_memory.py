"""MEMORY: sizes of values, the overview, and the advice of MEMORY DOCTOR."""

import gc
import random
import tracemalloc
from collections.abc import Callable

import pytest

from tests.support.fake_host import MEMORY_STEPS
from tests.support.node import Connection, TestNode
from tests.support.value_samples import ALL_MAKERS, Request
from trivet_node.config.settings import Config
from trivet_node.values.sizes import memory_bytes, recount_bytes
from trivet_wire.connection import Argument

_MB = 2**20


def node_of_size(data_mb: int, resident_mb: int = 0) -> TestNode:
    """Return a node with a key for each MB of data, whose process has started with 30 MB."""
    node = TestNode()
    node.host.process_info = {"used_memory_startup": 30 * _MB, "used_memory_rss": resident_mb * _MB}
    for number in range(data_mb):
        node.call("SET", number, bytes(_MB))
    return node


def test_doctor_finds_memory_problems() -> None:
    assert b"too little data" in node_of_size(4, 80).run("MEMORY DOCTOR")
    assert b" * Resident memory:" in node_of_size(10, 80).run("MEMORY DOCTOR")
    node = node_of_size(10, 42)
    assert b"has no memory problem" in node.run("MEMORY DOCTOR")
    node.run("DEL 0 1 2 3")
    assert b" * Peak memory:" in node.run("MEMORY DOCTOR")


def test_info_shows_the_interpreter_apart() -> None:
    node = node_of_size(10, 60)
    node.tick()
    fields = node.first.info("memory")
    assert 10 * _MB < int(fields["used_memory"]) < 10.1 * _MB
    assert (fields["used_memory_interpreter"], fields["used_memory_startup"]) == (str(30 * _MB), "0")
    assert fields["mem_fragmentation_ratio"] == "1.50"
    node.run("FLUSHALL")
    assert node.first.info("memory")["used_memory_peak"] == fields["used_memory"]


def test_doctor_finds_clients_that_hold_much() -> None:
    node = node_of_size(6)
    client = node.connect()
    node.connect().client.unsent_bytes = 700 * 1024
    assert " * Client buffers:" in client.run("MEMORY DOCTOR").decode()


def test_purge_and_malloc_stats_use_the_host() -> None:
    node = TestNode()
    client = node.connect()
    assert client.run("MEMORY PURGE") == b"OK"
    assert node.host.actions == ["release_memory"]
    assert client.run("MEMORY MALLOC-STATS") == b"blocks: 5\n"


def test_memory_of_many_deleted_keys_returns_to_the_system_once_all_are_freed() -> None:
    node = TestNode(Config(enable_debug_command="yes"))
    client = node.connect()
    client.run("DEBUG POPULATE 2000")
    client.run("FLUSHDB ASYNC")
    while node.tick():
        assert node.server.keyspace.lazyfree.waiting() == 0 or node.host.actions == []
    node.tick()
    assert node.host.actions == ["release_some_memory"] * MEMORY_STEPS


@pytest.mark.parametrize(
    ("use", "free"),
    [
        (["SETRANGE", "long", 20 * _MB, "x"], "DEL long"),
        (["RPUSH", "list", *["x" * 4096] * 4000], "DEL list"),
        (["EVAL", f"return #('x'):rep({20 * _MB})", 0], "SCRIPT FLUSH"),
    ],
)
def test_memory_of_a_large_value_or_a_large_lua_state_returns_to_the_system(use: list[Argument], free: str) -> None:
    node = TestNode()
    node.call(*use)
    node.run(free)
    while node.tick():
        pass
    assert node.host.actions == ["release_some_memory"] * MEMORY_STEPS


def test_the_slow_log_is_the_same_after_a_purge() -> None:
    node = TestNode(Config(slowlog_log_slower_than=0))
    node.run("CLIENT SETNAME me")
    node.call("SET", "k", "x" * 500)
    before = node.run("SLOWLOG GET 2")
    node.run("MEMORY PURGE")
    assert node.run("SLOWLOG GET 4")[-2:] == before


def test_memory_is_either_overhead_or_data() -> None:
    node = node_of_size(1)
    client: Connection = node.connect()
    client.run("MSET " + " ".join([f"key:{number} x" for number in range(2000)]))
    fields = dict(line.split(":") for line in client.run("INFO memory").decode().splitlines() if ":" in line)
    overhead = int(fields["used_memory_overhead"])
    assert 0 < overhead < _MB
    assert int(fields["used_memory_dataset"]) == int(fields["used_memory"]) - overhead
    assert 0 < float(fields["used_memory_dataset_perc"].rstrip("%")) <= 100


@pytest.mark.long
@pytest.mark.parametrize("make", ALL_MAKERS)
def test_every_value_has_a_size(make: Callable[[random.Random, bytes], list[Request]]) -> None:
    node = TestNode()
    rng = random.Random(1)
    for number in range(30):
        key = b"k%d" % number
        for request in make(rng, key):
            node.call(*request)
        value = node.database.find_raw(key)
        assert memory_bytes(value) == recount_bytes(value)
        usage = node.call("MEMORY", "USAGE", key)
        assert usage == node.call("MEMORY", "USAGE", key, "SAMPLES", 0) > 0


@pytest.mark.long
@pytest.mark.parametrize("groups", [0, 2])
def test_the_size_of_a_small_stream_is_what_it_allocates(groups: int) -> None:
    node = TestNode()
    node.call("SET", "a", "x")
    streams = 200
    # This empties Python's free lists. tracemalloc would miss the objects that come from them.
    gc.collect()
    tracemalloc.start()
    try:
        before = tracemalloc.get_traced_memory()[0]
        for number in range(streams):
            node.call("XADD", f"k{number}", "1-1", "field", "value")
            for group in range(groups):
                node.call("XGROUP", "CREATE", f"k{number}", f"group{group}", "0")
        allocated = (tracemalloc.get_traced_memory()[0] - before) / streams
    finally:
        tracemalloc.stop()
    assert node.call("MEMORY", "USAGE", "k0") == pytest.approx(allocated, rel=0.3)
