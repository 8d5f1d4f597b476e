"""Several databases in cluster mode, as in Valkey 9 (its tests/unit/cluster/multidb.tcl)."""

import pytest

from tests.support.cluster_node import SLOT_OF_A, TestClusterNode
from trivet_node.cluster.claims.ownership import accept_claim
from trivet_node.cluster.slots import ALL_SLOTS, range_of_slots
from trivet_node.config.settings import Config
from trivet_node.server import cluster


@pytest.fixture
def node() -> TestClusterNode:
    node = TestClusterNode(Config(cluster_databases=4))
    node.assign_slots(ALL_SLOTS, 0)
    return node


def fill(node: TestClusterNode) -> None:
    """Store keys of one slot: one in database 0, two in database 1, and so on."""
    for index in range(4):
        node.call("SELECT", index)
        for number in range(index + 1):
            node.call("SET", f"{{a}}{number}", f"{index}")


def test_one_database_is_exactly_that_of_redis() -> None:
    node = TestClusterNode()
    node.assign_slots(ALL_SLOTS, 0)
    # The replies of redis-server 7.0 in cluster mode.
    for request, error in (
        ("SELECT 1", "ERR SELECT is not allowed in cluster mode"),
        ("SELECT 99", "ERR SELECT is not allowed in cluster mode"),
        ("SELECT x", "ERR value is not an integer or out of range"),
        ("MOVE k x", "ERR MOVE is not allowed in cluster mode"),
        ("COPY k{a} l{a} DB 1", "ERR Copying to another database is not allowed in cluster mode"),
        ("COPY k{a} l{a} DB 99", "ERR DB index is out of range"),
        ("COPY k{a} l{a} DB x", "ERR value is not an integer or out of range"),
    ):
        assert node.run(request) == error
    assert node.run("CONFIG GET databases") == [b"databases", b"16"]


def test_databases_below_the_setting_may_be_selected(node: TestClusterNode) -> None:
    fill(node)
    assert node.run("SELECT 4") == "ERR DB index is out of range"
    assert node.run("SWAPDB 0 1") == "ERR SWAPDB is not allowed in cluster mode"
    assert node.run("DBSIZE") == 4
    assert b"db1:keys=2,expires=0,avg_ttl=0,subexpiry=0\r\n" in node.run("INFO keyspace")
    assert node.run("FLUSHDB") == b"OK"
    assert [database.size for database in node.keyspace.used_databases()] == [1, 2, 3, 0]
    assert node.run("CLUSTER FLUSHSLOTS") == "ERR DB must be empty to perform CLUSTER FLUSHSLOTS."
    assert node.run("CLUSTER RESET") == "ERR CLUSTER RESET can't be called with master nodes containing keys"
    assert node.run("FLUSHALL") == b"OK"
    assert node.keyspace.size() == 0


def test_keys_go_from_one_database_to_another(node: TestClusterNode) -> None:
    node.run("SET {a}k v")
    assert node.run("COPY {a}k {a}copy DB 3") == 1
    assert node.run("COPY {a}k {b}copy DB 3") == "CROSSSLOT Keys in request don't hash to the same slot"
    assert node.run("COPY {a}k {a}copy DB 4") == "ERR DB index is out of range"
    assert node.run("MOVE {a}k 3") == 1
    node.run("SELECT 3")
    assert node.run("MGET {a}k {a}copy") == [b"v", b"v"]
    node.assign_slots(0, ALL_SLOTS)
    assert node.run("MOVE {a}k 1") == "MOVED 15495 10.0.0.2:7002"


def test_keys_of_a_slot_are_those_of_the_selected_database(node: TestClusterNode) -> None:
    fill(node)
    for index in range(4):
        node.call("SELECT", index)
        assert node.call("CLUSTER", "COUNTKEYSINSLOT", SLOT_OF_A) == index + 1
        assert len(node.call("CLUSTER", "GETKEYSINSLOT", SLOT_OF_A, 10)) == index + 1


def test_watches_and_waits_are_of_one_database(node: TestClusterNode) -> None:
    other = node.connect()
    other.call("SELECT", 2)
    node.run("WATCH a")
    node.run("MULTI")
    node.run("SET a v")
    other.run("SET a of-two")
    assert node.run("EXEC") == [b"OK"]
    waiting = node.connect()
    assert waiting.send(b"SELECT 2\r\nBLPOP l 0\r\n") == b"+OK\r\n"
    node.run("RPUSH l in-zero")
    assert waiting.read_bytes() == b""
    other.run("RPUSH l in-two")
    assert waiting.read() == [[b"l", b"in-two"]]


def test_the_stream_selects_and_slots_are_lost_in_all_databases(node: TestClusterNode) -> None:
    node.record_stream()
    node.run("SELECT 2")
    node.run("SET a v")
    assert node.take_stream() == [[b"SELECT", b"2"], [b"SET", b"a", b"v"]]
    node.run("SET b v")
    node.run("SELECT 1")
    node.run("SET a v")
    node.take_stream()
    accept_claim(node.state, node.other, 9, range_of_slots(SLOT_OF_A, SLOT_OF_A))
    cluster.commit(node.server)
    slot = b"%d" % SLOT_OF_A
    assert node.take_stream() == [[b"SELECT", b"0"], [b"CLUSTER", b"SYNCSLOTS", b"DROP", slot, slot]]
    assert [database.size for database in node.keyspace.used_databases()] == [0, 0, 1]


def test_setslot_refuses_slots_whose_keys_redis_cli_would_not_move(node: TestClusterNode) -> None:
    request = f"CLUSTER SETSLOT {SLOT_OF_A} MIGRATING {node.other.id}"
    node.run("SET a v")
    assert node.run(request) == b"OK"
    node.run(f"CLUSTER SETSLOT {SLOT_OF_A} STABLE")
    node.run("SELECT 2")
    node.run("SET a v")
    assert str(node.run(request)).startswith(f"ERR Slot {SLOT_OF_A} has keys in other databases than 0")


CROSSINGS = [
    "MOVE {a}k 1",
    "COPY {a}k {a}k DB 1",
    "copy {a}k {a}k replace db 1",
    "MULTI\r\nMOVE {a}k 1\r\nEXEC",
    "MULTI\r\nSELECT 1\r\nSET {a}k other\r\nEXEC",
]


@pytest.mark.parametrize("lines", CROSSINGS)
def test_no_key_enters_another_database_of_a_slot_that_moves_key_by_key(node: TestClusterNode, lines: str) -> None:
    """The mover may have emptied that database already, so the key would vanish with the slot."""
    node.run("SET {a}k v")
    assert node.run(f"CLUSTER SETSLOT {SLOT_OF_A} MIGRATING {node.other.id}") == b"OK"
    assert any(str(reply).startswith("TRYAGAIN") for reply in node.first.run_all(lines))
    assert [database.size for database in node.keyspace.used_databases() if database.size] == [1]
    assert node.keyspace.database(0).size == 1

    assert node.run(f"CLUSTER SETSLOT {SLOT_OF_A} STABLE") == b"OK"
    node.run("SELECT 0")
    node.first.run_all(lines)
    assert node.keyspace.database(1).size == 1


def test_a_script_takes_no_key_to_another_database_of_a_moving_slot(node: TestClusterNode) -> None:
    node.run("SET {a}k v")
    node.run(f"CLUSTER SETSLOT {SLOT_OF_A} MIGRATING {node.other.id}")
    assert node.call("EVAL", "return redis.call('MOVE', KEYS[1], 1)", 1, "{a}k").startswith("TRYAGAIN")
    assert node.run("GET {a}k") == b"v"


def test_an_importing_node_takes_no_key_to_another_database() -> None:
    """The source may still have a key of that name there, whose move would then fail or overwrite it."""
    node = TestClusterNode(Config(cluster_databases=4))
    node.assign_slots(0, ALL_SLOTS)
    node.run(f"CLUSTER SETSLOT {SLOT_OF_A} IMPORTING {node.other.id}")
    replies = node.first.run_all("ASKING\r\nSET {a}k v\r\nASKING\r\nMOVE {a}k 1")
    assert replies[:3] == [b"OK"] * 3
    assert replies[3].startswith("TRYAGAIN")


def test_a_copy_within_one_database_runs_while_its_slot_moves(node: TestClusterNode) -> None:
    node.first.run_all("SET {a}k v\r\nSET {a}db old")
    node.run(f"CLUSTER SETSLOT {SLOT_OF_A} MIGRATING {node.other.id}")
    assert node.run("COPY {a}db {a}k DB 0 REPLACE") == 1
