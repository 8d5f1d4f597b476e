"""DEBUG commands that cannot be compared with redis-server."""

from signal import SIGABRT, SIGSEGV

import pytest

from tests.support.cluster_machines import MachineCluster
from tests.support.cluster_node import OTHER_ID, TestClusterNode
from tests.support.node import TestNode
from trivet_node.clients.client import CLOSE_NOW
from trivet_node.cluster import messages
from trivet_node.cluster.effects import Disconnect
from trivet_node.cluster.state import Link
from trivet_node.config.settings import Config


def node_with_debug(config: Config | None = None) -> TestNode:
    config = config or Config()
    config.enable_debug_command = "yes"
    return TestNode(config)


@pytest.fixture
def node() -> TestNode:
    return node_with_debug()


def fill(node: TestNode) -> None:
    for text in ("SET a 1", "SET b 2 PX 5000", "RPUSH l a b c", "SELECT 3", "HSET h f v", "SELECT 0"):
        node.run(text)


def test_a_reload_without_save_returns_to_the_last_snapshot(node: TestNode) -> None:
    fill(node)
    digest = node.run("DEBUG DIGEST")
    assert node.run("DEBUG RELOAD") == b"OK"
    assert node.run("DEBUG DIGEST") == digest
    assert node.run("PTTL b") == 5000
    node.run("SET c 3")
    assert node.run("DEBUG DIGEST") != digest
    assert node.run("DEBUG RELOAD NOSAVE") == b"OK"
    assert node.run("DEBUG DIGEST") == digest


def test_a_reload_skips_expired_keys(node: TestNode) -> None:
    fill(node)
    node.host.snapshots.save()
    node.advance(6000)
    assert node.run("DEBUG RELOAD NOSAVE") == b"OK"
    assert node.run("DBSIZE") == 2


def test_a_snapshot_can_be_merged_into_the_data(node: TestNode) -> None:
    fill(node)
    node.host.snapshots.save()
    for text in ("DEL a", "SET b new", "SET c 3"):
        node.run(text)
    before = node.run("DEBUG DIGEST")
    assert node.run("DEBUG RELOAD NOSAVE NOFLUSH") == "ERR Error trying to load the RDB dump"
    assert node.run("DEBUG DIGEST") == before
    assert node.run("DEBUG RELOAD NOSAVE NOFLUSH MERGE") == b"OK"
    assert node.run("MGET a b c") == [b"1", b"2", b"3"]
    assert node.run("PTTL b") == 5000


@pytest.mark.parametrize("damage", [None, b"", b"REDIS0010\xff", b"nonsense"])
def test_a_snapshot_that_cannot_be_loaded_takes_nothing_away(node: TestNode, damage: bytes | None) -> None:
    fill(node)
    before = node.run("DEBUG DIGEST")
    node.host.snapshot = damage
    assert node.run("DEBUG RELOAD NOSAVE") == "ERR Error trying to load the RDB dump"
    assert node.run("DEBUG LOADAOF") == "ERR Error trying to load the AOF files, check server logs."
    assert node.run("DEBUG DIGEST") == before


def test_a_reload_breaks_watches_and_reaches_no_replica(node: TestNode) -> None:
    fill(node)
    node.record_stream()
    for text in ("WATCH a", "DEBUG RELOAD", "MULTI", "PING"):
        node.run(text)
    assert node.run("EXEC") is None
    assert node.run("DEBUG POPULATE 10") == b"OK"
    assert node.take_stream() == []


def test_checksums_count_unless_they_are_switched_off(node: TestNode) -> None:
    fill(node)
    node.host.snapshots.save()
    assert node.host.snapshot is not None
    node.host.snapshot = node.host.snapshot[:-8] + b"12345678"
    payload = node.run("DUMP a")[:-8] + b"12345678"
    assert "checksum" in node.call("RESTORE", "x", "0", payload)
    assert node.run("DEBUG RELOAD NOSAVE") == "ERR Error trying to load the RDB dump"
    node.run("DEBUG SET-SKIP-CHECKSUM-VALIDATION 1")
    assert node.run("DEBUG RELOAD NOSAVE") == b"OK"
    assert node.call("RESTORE", "x", "0", payload) == b"OK"


def test_active_expiry_can_be_switched_off(node: TestNode) -> None:
    node.run("DEBUG SET-ACTIVE-EXPIRE 0")
    node.run("SET a 1 PX 1")
    node.tick(100)
    assert node.run("DBSIZE") == 1
    node.run("DEBUG SET-ACTIVE-EXPIRE 1")
    node.tick(100)
    assert node.run("DBSIZE") == 0


def test_nothing_happens_by_itself_while_cron_is_paused_but_waits_end(node: TestNode) -> None:
    node.run("DEBUG PAUSE-CRON 1")
    node.run("SET a 1 PX 1")
    waiting = node.connect()
    assert waiting.send_request("BLPOP", "none", "1") == b""
    node.tick(2000)
    assert node.run("DBSIZE") == 1
    assert waiting.read_bytes() == b"*-1\r\n"
    node.run("DEBUG PAUSE-CRON 0")
    node.tick(1)
    assert node.run("DBSIZE") == 0


def test_tables_are_the_dicts_of_databases_and_of_large_collections(node: TestNode) -> None:
    node.run("DEBUG POPULATE 5000")
    node.run("EXPIRE key:1 1000")
    stats = node.run("DEBUG HTSTATS 0").decode()
    keys, _, expiry_times = stats.partition("[Expires HT]")
    assert f" table size: {len(node.database.table.segments)}\n number of elements: 5000\n" in keys
    assert " different slots: 1\n max chain length: 1\n" in expiry_times
    node.call("SADD", "s", *range(1000), "x")
    assert " number of elements: 1001\n" in node.run("DEBUG HTSTATS-KEY s").decode()
    node.call("SADD", "small", "x")
    assert " table size: 1\n number of elements: 1\n" in node.run("DEBUG HTSTATS-KEY small").decode()


def test_sizes_are_those_of_the_objects(node: TestNode) -> None:
    node.run("SET a hello")
    node.run("APPEND a world")
    words = node.run("DEBUG SDSLEN a").replace(b",", b"").split()
    assert words[0] == b"key_sds_len:1"
    assert b"val_sds_len:10" in words
    assert node.run("DEBUG STRUCTSIZE").startswith(b"bits:64 bytes:33 ")


def test_debug_replicate_sends_any_command_to_replicas(node: TestNode) -> None:
    node.record_stream()
    history = node.server.replication.history
    before = history.id
    node.call("DEBUG", "REPLICATE", "SET", "a", "b")
    assert node.take_stream() == [[b"SET", b"a", b"b"]]
    assert node.run("GET a") is None
    history.previous_end = 7
    assert node.run("DEBUG CHANGE-REPL-ID") == b"OK"
    assert history.id != before
    assert history.previous_end == -1


@pytest.mark.long
def test_patterns_are_tried(node: TestNode) -> None:
    assert node.run("DEBUG STRINGMATCH-TEST") == b"Apparently Redis did not crash: test passed"


@pytest.mark.long
def test_a_large_digest_is_quick(node: TestNode, time_limit) -> None:
    node.run("DEBUG POPULATE 50000")
    with time_limit(5):
        assert node.run("DEBUG DIGEST") != b"0" * 40


def test_the_client_with_the_largest_buffers_is_evicted_first() -> None:
    node = node_with_debug(Config(maxmemory_clients=100_000))
    greedy, modest, kept = node.connect(), node.connect(), node.connect()
    kept.send_request("CLIENT", "NO-EVICT", "on")
    for client, size in ((greedy, 80_000), (modest, 40_000), (kept, 10_000)):
        client.send(b"*2\r\n$4\r\nECHO\r\n$1000000\r\n" + b"x" * size)
    described = node.run("DEBUG CLIENT-EVICTION").decode().splitlines()
    assert described[1].startswith("bucket      32768 -      65535: tot-mem:      4")
    assert [line.rpartition(" ")[2] for line in described] == ["1", "1", "1", *["0"] * 16]
    node.tick(100)
    assert [client.client.flags & CLOSE_NOW for client in (greedy, modest, kept)] == [CLOSE_NOW, 0, 0]
    assert node.server.stats.clients_evicted == 1
    # Clients that are never evicted count, too.
    kept.send("x" * 200_000)
    node.tick(100)
    assert [client.client.flags & CLOSE_NOW for client in (modest, kept)] == [CLOSE_NOW, 0]


@pytest.mark.parametrize("request_text", ["MULTI", "SUBSCRIBE {}", "PSUBSCRIBE {}", "WATCH {}"])
def test_many_small_things_evict_a_client(request_text: str) -> None:
    node = node_with_debug(Config(maxmemory_clients=100_000))
    greedy, modest = node.connect(), node.connect()
    modest.run("WATCH k")
    for number in range(1_000):
        # MULTI queues the commands that follow it.
        greedy.run(request_text.format(number) if number == 0 or "{}" in request_text else "PING")
    node.tick(100)
    assert [client.client.flags & CLOSE_NOW for client in (greedy, modest)] == [CLOSE_NOW, 0]


def test_messages_of_the_bus_can_be_dropped() -> None:
    cluster = MachineCluster(1)
    old, new = cluster.nodes[0], cluster.add()
    old.state.dropped_kind = messages.MEET
    cluster.meet(new, old)
    cluster.run(3000)
    assert list(old.state.nodes) == [old.state.myself.id]
    assert old.state.message_counts.received[messages.MEET] > 0
    old.state.dropped_kind = ""
    cluster.meet(new, old)
    cluster.run_until(lambda: new.state.myself.id in old.state.nodes, 5000)


def test_a_type_is_dropped_by_number_and_links_are_broken() -> None:
    clustered = TestClusterNode()
    clustered.server.config.enable_debug_command = "yes"
    clustered.run("DEBUG DROP-CLUSTER-PACKET-FILTER 2")
    assert clustered.state.dropped_kind == messages.MEET
    clustered.run("DEBUG DROP-CLUSTER-PACKET-FILTER -1")
    assert clustered.state.dropped_kind == ""
    clustered.other.link = 5
    clustered.state.links[5] = Link(5, clustered.other, 1000)
    clustered.state.links[-3] = Link(-3, clustered.other, 1000)
    assert clustered.run("DEBUG CLUSTERLINK KILL sideways " + OTHER_ID) == "ERR Unknown direction sideways"
    assert clustered.run("DEBUG CLUSTERLINK KILL to x") == "ERR Unknown node x"
    assert clustered.run("DEBUG CLUSTERLINK KILL to " + OTHER_ID) == b"OK"
    assert list(clustered.state.links) == [-3]
    assert clustered.run("DEBUG CLUSTERLINK KILL all " + OTHER_ID) == b"OK"
    assert not clustered.state.links
    closed = [effect.link for effect in clustered.host.effects if isinstance(effect, Disconnect)]
    assert closed == [5, -3]


def test_crash_commands_reach_the_host(node: TestNode) -> None:
    for word in ("SEGFAULT", "PANIC", "ASSERT", "OOM"):
        node.first.send_request("DEBUG", word)
    assert [number for number, _ in node.host.crashes] == [SIGSEGV, SIGABRT, SIGABRT, SIGABRT]


def test_scripts_that_may_do_more_still_run_no_scripts(node: TestNode) -> None:
    node.run("DEBUG SET-DISABLE-DENY-SCRIPTS 1")
    assert node.call("EVAL", "return redis.call('DEBUG', 'PROTOCOL', 'string')", 0) == b"Hello World"
    for request in ("'EVAL', 'return 1', '0'", "'SCRIPT', 'FLUSH'", "'FUNCTION', 'FLUSH'", "'FCALL', 'f', '0'"):
        refused = node.call("EVAL", f"return redis.call({request})", 0)
        assert refused.startswith("ERR This Redis command is not allowed from script"), request
    assert node.call("EVAL", "return redis.call('INCR', 'n')", 0) == 1


@pytest.mark.parametrize(
    ("setting", "address", "allowed"),
    [
        ("no", "127.0.0.1:5", False),
        ("yes", "10.0.0.1:5", True),
        ("local", "127.0.0.1:5", True),
        ("local", "[::1]:5", True),
        ("local", "10.0.0.1:5", False),
    ],
)
def test_debug_needs_permission(setting: str, address: str, allowed: bool) -> None:
    node = TestNode(Config(enable_debug_command=setting))
    reply = node.connect(address).run("DEBUG SLEEP 0.5")
    assert (reply == b"OK") == allowed
    assert node.host.actions == (["sleep 0.5"] if allowed else [])
