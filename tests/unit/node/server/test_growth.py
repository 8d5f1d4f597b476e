"""The work of a request or a tick does not grow with the clients, keys, elements and databases beside it."""

import pytest

from tests.support.cluster_node import SLOT_OF_A, TestClusterNode
from tests.support.node import TestNode
from tests.support.work import assert_constant, lines_run
from trivet_node.cluster.slots import ALL_SLOTS
from trivet_node.config.settings import Config
from trivet_node.server.connections.limits import close_idle_clients
from trivet_wire.glob import glob_match

pytestmark = [pytest.mark.long, pytest.mark.interpreted]


def cluster_node(config=None):
    node = TestClusterNode(config)
    node.assign_slots(ALL_SLOTS, 0)
    return node


def block(node, count, request):
    clients = [node.connect() for _ in range(count)]
    for client in clients:
        assert client.run_all(request) == []
    return clients


@pytest.mark.parametrize(
    ("wait", "write"),
    [
        ("BRPOP k 100", "LPUSH k x"),
        ("BLMPOP 0 1 k LEFT", "LPUSH k x"),
        ("BLMOVE k other LEFT RIGHT 0", "LPUSH k x"),
        ("BZPOPMIN k 0", "ZADD k 1 x"),
        ("XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "XADD s * f v"),
        ("XREADGROUP GROUP g c BLOCK 0 CLAIM 1000 STREAMS s >", "XADD s * f v"),
    ],
)
def test_a_write_visits_only_the_waiting_client_that_it_serves(wait, write):
    def prepare(count):
        node = TestNode()
        node.run("XGROUP CREATE s g $ MKSTREAM")
        block(node, count, "BZPOPMAX s2 k 0" if write.startswith("LPUSH") else "BLPOP k 0")
        oldest = block(node, count, wait)[0]

        def serve():
            node.run(write)
            assert len(oldest.read()) == 1
            assert len(node.server.blocking) == 2 * count - 1

        return serve

    assert_constant(prepare, 5, 100)


@pytest.mark.parametrize("create", [TestNode, cluster_node])
@pytest.mark.parametrize("wait", ["BRPOP k 100", "XREADGROUP GROUP g c BLOCK 0 CLAIM 1000 STREAMS s >"])
def test_a_tick_visits_only_the_waits_that_end(create, wait):
    def prepare(count):
        node = create()
        node.run("XGROUP CREATE s g $ MKSTREAM")
        block(node, count, wait)
        (short,) = block(node, 1, "BRPOP k 0.05")
        node.tick(1)

        def time_out():
            node.tick(60)
            assert short.read() == [None]
            assert len(node.server.blocking) == count

        return time_out

    assert_constant(prepare, 5, 100)


def test_clients_with_different_demands_are_served_in_the_order_of_their_arrival():
    node = TestNode()
    for group in "ab":
        node.run(f"XGROUP CREATE s {group} $ MKSTREAM")
    requests = [f"XREADGROUP GROUP {group} c COUNT 1 BLOCK 0 STREAMS s >" for group in "abbaab"]
    clients = [block(node, 1, request)[0] for request in requests]
    node.record_stream()
    node.first.run_all("MULTI\r\nXADD s * f 1\r\nXADD s * f 2\r\nEXEC")
    assert [len(client.read()) for client in clients] == [1, 1, 1, 1, 0, 0]
    assert [words[2] for words in node.take_stream() if words[0] == b"XCLAIM"] == [b"a", b"b", b"b", b"a"]


@pytest.mark.release
@pytest.mark.parametrize(
    "request_",
    [
        "LREM l -1 {last}",
        "LREM l -1 {near_last}",
        "LREM l 1 0",
        "LREM l 1 100",
        "LINSERT l BEFORE 0 x",
        "LINSERT l AFTER 100 x",
        "LPOS l 100",
        "LPOS l {near_last} RANK -1",
        "LPOS l missing MAXLEN 50",
    ],
)
def test_a_search_near_an_end_of_a_list_does_not_visit_the_rest(request_):
    def prepare(length):
        node = TestNode()
        node.run("CONFIG SET list-max-listpack-size 32")
        node.call("RPUSH", "l", *range(length))
        # This splits the large first node, which was the short list.
        node.run("LINSERT l AFTER 1 y")
        node.run("LINSERT l AFTER 100 y")
        line = request_.format(last=length - 1, near_last=length - 100)
        return lambda: node.run(line)

    assert_constant(prepare, 1280, 19_200)


def idle_second(node):
    node.tick(1000)
    node.engine.needs_ticks()
    close_idle_clients(node.server)


@pytest.mark.parametrize("action", [lambda node: node.run("INFO"), idle_second], ids=["INFO", "idle"])
def test_idle_connections_cost_no_work(action):
    def prepare(count):
        node = TestNode()
        node.run("CONFIG SET maxmemory 1gb maxmemory-clients 100mb")
        for number in range(count):
            node.connect().run_all(["PING", "SUBSCRIBE c", "BLPOP k 100"][number % 3])
        node.tick(1)
        return lambda: action(node)

    assert_constant(prepare, 3, 300)


def test_an_idle_connection_is_measured_again_when_it_sends_or_receives():
    node = TestNode()
    sender, subscriber = node.connect(), node.connect()
    subscriber.run("SUBSCRIBE c")
    node.run("PING")
    node.tick(1)
    idle_bytes = int(node.first.info("memory")["mem_clients_normal"])
    sender.send(b"*2\r\n$4\r\nECHO\r\n$9000\r\n" + b"x" * 5000)
    node.call("PUBLISH", "c", "x" * 7000)
    subscriber.client.unsent_bytes = len(subscriber.read_bytes())
    node.tick(1)
    fields = node.first.info("clients")
    assert 5000 <= int(fields["client_recent_max_input_buffer"]) < 5100
    assert 7000 <= int(fields["client_recent_max_output_buffer"]) < 7100
    assert 12_000 <= int(node.first.info("memory")["mem_clients_normal"]) - idle_bytes < 12_200
    node.disconnect(sender)
    node.disconnect(subscriber)
    assert node.server.memory.clients.held_bytes == 0


def test_databases_without_expiry_times_cost_an_idle_node_no_work():
    def prepare(count):
        node = TestNode(Config(databases=count))
        for index in range(count):
            node.first.run_all(f"SELECT {index}\r\nSET kept v\r\nSET gone v PX 1")
        node.tick(2)
        node.tick(1)
        assert node.keyspace.size() == count
        return lambda: idle_second(node)

    assert_constant(prepare, 2, 200)


@pytest.fixture(scope="module")
def tagged():
    """A cluster node with many keys, 30 of them with the tag `t`."""
    node = cluster_node()
    for key in [*(b"key:%d" % number for number in range(5000)), *(b"a{t}%d" % number for number in range(30))]:
        node.database.put(key, b"v")
    for key in (b"{}x", b"{}y", b"{{t}", b"a}{t}", b"b{u}", b"b{v}", b"b\\{u}"):
        node.database.put(key, b"v")
    return node


def scan_all(node, pattern, count):
    """Return the keys that SCAN finds, and the number of its calls."""
    cursor, found, calls = b"0", [], 0
    while cursor != b"0" or calls == 0:
        cursor, keys = node.call("SCAN", cursor, "MATCH", pattern, "COUNT", count)
        found += keys
        calls += 1
    return sorted(found), calls


def test_a_search_for_a_hash_tag_reads_only_its_slot(tagged):
    wanted = sorted(b"a{t}%d" % number for number in range(30))
    assert scan_all(tagged, "a{t}*", 100) == (wanted, 1)
    assert scan_all(tagged, "a{t}*", 10) == (wanted, 4)
    assert scan_all(tagged, "key:77", 100) == ([b"key:77"], 1)
    assert lines_run(lambda: tagged.run("KEYS a{t}*")) < 10_000


@pytest.mark.parametrize(
    "pattern", [b"{}*", b"*{t}", b"?{t}1", b"{{t}*", b"a}{t}*", b"b{[uv]}", b"b{?}", b"b{*", b"b\\{u}", b"b{\\u}*"]
)
def test_a_pattern_with_braces_finds_all_its_keys(tagged, pattern):
    wanted = sorted(key for key, _ in tagged.database.table.items() if glob_match(pattern, key))
    assert wanted
    assert scan_all(tagged, pattern, 20_000)[0] == sorted(tagged.call("KEYS", pattern)) == wanted


def test_the_first_keys_of_a_slot_cost_no_more_in_a_large_slot():
    def prepare(count):
        node = cluster_node()
        for number in range(count):
            node.database.put(b"{a}%d" % number, b"v")

        def get_keys():
            assert len(set(node.run(f"CLUSTER GETKEYSINSLOT {SLOT_OF_A} 10"))) == 10

        return get_keys

    assert_constant(prepare, 20, 700)


def with_few_expiring(kept, expiring):
    node = TestNode()
    for number in range(kept):
        node.database.put(b"kept:%d" % number, b"v")
    for number in range(expiring):
        node.run(f"SET expiring:{number} v EX {100 + number}")
    return node


def test_info_does_not_read_the_keys_without_an_expiry_time():
    def prepare(count):
        node = with_few_expiring(count, 30)
        assert node.first.info("keyspace")["db0"] == f"keys={count + 30},expires=30,avg_ttl=114500,subexpiry=0"
        return lambda: node.run("INFO")

    assert_constant(prepare, 2500, 7500)


@pytest.mark.release
@pytest.mark.parametrize("expiring", [20, 60])
@pytest.mark.parametrize("policy", ["volatile-lru", "volatile-ttl", "volatile-random"])
def test_eviction_does_not_read_the_keys_without_an_expiry_time(policy, expiring):
    def prepare(count):
        node = with_few_expiring(count, expiring)
        node.run(f"CONFIG SET maxmemory-policy {policy}")

        def choose():
            for _ in range(10):
                database, key = node.server.memory.pool.take()
                assert key.startswith(b"expiring:")
                database.remove_quietly(key)

        return choose

    assert_constant(prepare, 2500, 7500)


@pytest.mark.parametrize("request_", ["CLIENT KILL ID 2", "CLIENT LIST ID 2", "UNWATCH", "INFO memory"])
def test_a_request_does_not_read_other_clients_and_scripts(request_):
    def prepare(count):
        node = TestNode()
        node.run("WATCH k")
        for number in range(count):
            node.connect().run_all(f"WATCH k\r\nSCRIPT LOAD 'return {number}'")
        node.tick(1)
        return lambda: node.run(request_)

    assert_constant(prepare, 2, 300)


def test_an_expiry_time_among_many_keys_without_needs_little_memory_and_returns_it():
    node = with_few_expiring(3000, 0)
    before = node.keyspace.memory.data_bytes
    for number in range(10):
        node.run(f"EXPIRE kept:{number} 100")
    assert 0 < node.keyspace.memory.data_bytes - before <= 10 * 16
    for change in ("EXPIRE kept:{} 100", "PERSIST kept:{}"):
        for number in range(300):
            node.run(change.format(number))
        node.keyspace.check_invariants()
    assert node.keyspace.memory.data_bytes == before
