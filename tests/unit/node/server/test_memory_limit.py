"""What counts for maxmemory, and when: uneven values, clients, tracked keys, scripts and the backlog."""

import pytest

from tests.support.node import TestNode
from trivet_node.clients.client import CLOSE_NOW
from trivet_node.config.settings import Config
from trivet_node.server.connections.limits import exceeds_output_limit
from trivet_node.server.memory.eviction import limited_bytes

pytestmark = pytest.mark.long

_MB = 2**20
_OUT_OF_MEMORY = "OOM command not allowed when used memory > 'maxmemory'."
# Requests that add an element, which follows as the last argument.
_ADDITIONS = ["LPUSH k", "RPUSH k", "SADD k", "ZADD k {}", "HSET k {}", "HSETEX k EX 100 FIELDS 1 {}", "XADD k * f"]


def add(node, addition, numbers, size):
    return [node.call(*addition.format(number).split(), str(number).ljust(size)) for number in numbers]


def stall(connection, request):
    """Send a request whose reply the socket does not accept."""
    connection.client.unsent_bytes += len(connection.send(request + "\r\n"))


@pytest.mark.parametrize("addition", _ADDITIONS)
def test_one_large_element_among_small_ones_evicts_nothing(addition):
    node = TestNode(Config(maxmemory=4 * _MB, maxmemory_policy="allkeys-lru"))
    add(node, addition, range(1000), 200)
    add(node, addition, [1000], 2 * _MB)
    for first in range(1001, 1200, 20):
        add(node, addition, range(first, first + 20), 1)
        node.tick(100)
    assert node.server.stats.keys_evicted == 0
    assert 2.19 * _MB < node.run("MEMORY USAGE k") < 2.7 * _MB


@pytest.mark.parametrize("addition", _ADDITIONS)
def test_large_elements_after_small_ones_reach_the_limit(addition):
    node = TestNode(Config(maxmemory=4 * _MB))
    add(node, addition, range(1000), 10)
    assert add(node, addition, range(1000, 1012), _MB // 2).index(_OUT_OF_MEMORY) == 8


@pytest.mark.parametrize("ending", ["", "\r\nQUIT"])
@pytest.mark.parametrize("noticed_by", ["tick", "INFO"])
def test_a_client_above_its_limit_is_closed_before_keys_are_evicted(noticed_by, ending):
    node = TestNode(Config(maxmemory=10 * _MB, maxmemory_policy="allkeys-lru", maxmemory_clients=_MB))
    add(node, "SET {}", range(50), 100_000)
    slow = node.connect()
    stall(slow, "MGET" + " 0" * 110 + ending)
    if noticed_by == "tick":
        node.tick(100)
    else:
        node.run("INFO")
    assert node.run("DBSIZE") == 50
    assert slow.client.flags & CLOSE_NOW


def test_tracked_names_count():
    node = TestNode(Config(maxmemory=_MB))
    reader = node.connect()
    reader.run("CLIENT TRACKING on")
    reader.call("MGET", *[f"{number:0200}" for number in range(5000)])
    assert node.run("SET k v") == _OUT_OF_MEMORY
    assert int(node.first.info("memory")["mem_tracking_table"]) > 5000 * 200
    node.run("FLUSHALL")
    assert node.run("SET k v") == b"OK"


def test_each_reader_of_a_tracked_name_counts_until_it_is_told():
    node = TestNode()
    sizes = []
    for _ in range(3):
        node.connect().run_all("CLIENT TRACKING on\nGET shared")
        sizes.append(node.server.tracking.memory_bytes())
    assert 0 < sizes[0] < sizes[1] < sizes[2]
    node.run("SET shared v")
    node.connect().run_all("CLIENT TRACKING on\nGET shared")
    assert node.server.tracking.memory_bytes() == sizes[0]


@pytest.mark.parametrize(("room", "reply"), [(0, b"OK"), (-1, _OUT_OF_MEMORY)])
def test_refusals_begin_one_byte_above_the_limit(room, reply):
    node = TestNode(Config(maxmemory=10 * _MB))
    node.call("SET", "large", bytes(_MB))
    node.call("CONFIG", "SET", "maxmemory", int(node.first.info("memory")["used_memory"]) + room)
    assert node.run("SET k v") == reply


def test_a_growing_backlog_counts_at_once():
    node = TestNode(Config(maxmemory=_MB))
    node.record_stream(4 * _MB)
    node.tick(100)
    for number in range(80):
        is_full = limited_bytes(node.server) > _MB
        assert node.call("SET", number, bytes(10_000)) == (_OUT_OF_MEMORY if is_full else b"OK")
    assert 45 < node.run("DBSIZE") < 55


@pytest.mark.parametrize("end", ["reads", "disconnects", "is killed"])
def test_refusals_end_with_the_output_that_caused_them(end):
    node = TestNode(Config(maxmemory=_MB))
    node.call("SET", "large", bytes(_MB // 2))
    slow = node.connect()
    stall(slow, "MGET large large")
    node.tick(100)
    assert node.run("SET k v") == _OUT_OF_MEMORY
    if end == "reads":
        slow.client.unsent_bytes = 0
    elif end == "disconnects":
        node.disconnect(slow)
    else:
        node.call("CLIENT", "KILL", "ID", slow.client.id)
    assert node.run("SET k v") == b"OK"


@pytest.mark.parametrize(("cause", "end"), [("MULTI\nSET k {}", "DISCARD"), ("SCRIPT LOAD --{}", "SCRIPT FLUSH")])
def test_refusals_end_with_the_request_that_frees_memory(cause, end):
    node = TestNode(Config(maxmemory=50_000))
    other = node.connect()
    other.run_all(cause.format("x" * 60_000))
    node.tick(100)
    assert node.run("SET k v") == _OUT_OF_MEMORY
    other.run(end)
    assert node.run("SET k v") == b"OK"


@pytest.mark.parametrize("databases", [1, 16])
def test_a_limit_below_the_size_of_the_interpreter_leaves_room_for_keys(databases):
    node = TestNode()
    node.host.process_info = {"used_memory_startup": 40 * _MB, "used_memory": 40 * _MB, "used_memory_rss": 40 * _MB}
    node.run("CONFIG SET maxmemory 1mb")
    for number in range(1000):
        assert node.first.run_all(f"SELECT {number % databases}\nSET {number} v") == [b"OK", b"OK"]


def test_a_transaction_above_the_limit_cannot_grow_without_bound():
    node = TestNode(Config(client_query_buffer_limit=_MB))
    node.first.run_all("SET k v\nCONFIG SET maxmemory 1")
    node.tick(100)
    assert node.run("SET k v") == _OUT_OF_MEMORY
    node.run("MULTI")
    assert [node.call("GET", "k" * 600_000) for _ in range(3)] == [b"QUEUED", b"QUEUED", _OUT_OF_MEMORY]
    assert node.run("DISCARD") == b"OK"


def test_a_transaction_above_the_limit_counts_the_memory_of_short_commands():
    node = TestNode(Config(client_query_buffer_limit=_MB))
    node.first.run_all("SET k v\nCONFIG SET maxmemory 1")
    node.tick(100)
    node.run("MULTI")
    replies = [node.call("GET", "k") for _ in range(10_000)]
    assert (replies[1000], replies[-1]) == (b"QUEUED", _OUT_OF_MEMORY)


def lagging_monitor(node, unsent_bytes):
    monitor = node.connect()
    monitor.run("MONITOR")
    monitor.client.unsent_bytes = unsent_bytes
    node.server.memory.clients.activate(monitor.client)
    return monitor.client


@pytest.mark.parametrize("policy", ["allkeys-lru", "noeviction"])
def test_a_monitor_that_does_not_read_costs_no_keys_and_no_writes(policy):
    node = TestNode(Config(maxmemory=10 * _MB, maxmemory_policy=policy))
    add(node, "SET {}", range(50), 100_000)
    monitor = lagging_monitor(node, 4 * _MB)
    node.tick(100)
    assert not monitor.flags & CLOSE_NOW
    monitor.unsent_bytes += 4 * _MB
    node.tick(100)
    assert (node.run("SET k v"), node.run("DBSIZE")) == (b"OK", 51)
    assert monitor.flags & CLOSE_NOW


def test_a_monitor_that_keeps_up_can_watch_a_full_cache():
    node = TestNode(Config(maxmemory=_MB, maxmemory_policy="allkeys-lru"))
    monitor = lagging_monitor(node, 10_000)
    node.tick(100)
    for number in range(20):
        assert node.call("SETRANGE", number, 100_000, "x") == 100_001
    assert node.server.stats.keys_evicted != 0
    assert not monitor.flags & CLOSE_NOW


@pytest.mark.parametrize(("unsent_bytes", "is_closed"), [(31 * _MB, False), (32 * _MB, True)])
def test_a_monitor_has_the_output_limit_of_a_subscriber(unsent_bytes, is_closed):
    node = TestNode()
    monitor = lagging_monitor(node, unsent_bytes)
    assert exceeds_output_limit(node.server, monitor) == is_closed


def test_a_monitor_can_ask_to_keep_all_lines():
    node = TestNode(Config(maxmemory=_MB))
    monitor = node.connect()
    monitor.run_all("CLIENT NO-EVICT ON\nMONITOR")
    monitor.client.unsent_bytes = 40 * _MB
    node.tick(100)
    assert node.run("SET k v") == _OUT_OF_MEMORY
    assert not exceeds_output_limit(node.server, monitor.client)
    assert not monitor.client.flags & CLOSE_NOW
