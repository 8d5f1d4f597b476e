"""Key commands: SCAN returns every key, RANDOMKEY is fair, OBJECT describes values, and cluster mode has limits."""

import random
from collections import Counter

import pytest

from tests.support.node import TestNode
from trivet_node.config.settings import Config
from trivet_node.keyspace.key_table import CODE_END
from trivet_node.keyspace.scan import FIRST_CURSOR


def scan_all(node: TestNode, *options: bytes | str | int) -> list[bytes]:
    found: list[bytes] = []
    cursor = b"0"
    while True:
        cursor, keys = node.call("SCAN", cursor, *options)
        found += keys
        if cursor == b"0":
            return found


def fill(node: TestNode, count: int, form: str = "key:%d") -> list[bytes]:
    node.first.send("".join(f"SET {form % number} {number}\r\n" for number in range(count)))
    return [(form % number).encode() for number in range(count)]


@pytest.mark.parametrize("form", ["key:%d", "{tag}%d"])
@pytest.mark.parametrize("count", [0, 1, 30, pytest.param(3000, marks=pytest.mark.long)])
def test_scan_returns_every_key_once(count: int, form: str) -> None:
    node = TestNode(Config(cluster_enabled=True))
    keys = fill(node, count, form)
    assert sorted(scan_all(node)) == sorted(keys)
    assert sorted(scan_all(node, "COUNT", 1)) == sorted(keys)
    assert sorted(scan_all(node, "MATCH", "*7", "COUNT", 100)) == sorted(key for key in keys if key.endswith(b"7"))
    assert scan_all(node, "TYPE", "list") == []


@pytest.mark.long
@pytest.mark.parametrize("tag", ["", "{tag}"])
def test_scan_returns_what_stays_whatever_else_changes(tag: str) -> None:
    node = TestNode(Config(cluster_enabled=True))
    choice = random.Random(1)
    stays = fill(node, 500, tag + "key:%d")
    fill(node, 500, tag + "other:%d")
    found: list[bytes] = []
    cursor = b"0"
    while True:
        cursor, keys = node.call("SCAN", cursor)
        found += keys
        for _ in range(20):
            node.call("DEL", f"{tag}other:{choice.randrange(500)}")
            node.call("SET", f"{tag}new:{choice.randrange(3000)}", "v")
        if cursor == b"0":
            break
    counts = Counter(found)
    assert all(counts[key] == 1 for key in stays)


@pytest.mark.long
@pytest.mark.parametrize(("form", "count", "most"), [("key:%d", 1, 30), ("key:%d", 100, 130), ("{tag}%d", 500, 700)])
def test_a_call_of_scan_returns_about_as_many_keys_as_asked_for(form: str, count: int, most: int) -> None:
    node = TestNode(Config(cluster_enabled=True))
    fill(node, 5000, form)
    _, keys = node.call("SCAN", 0, "COUNT", count)
    assert count <= len(keys) < most


@pytest.mark.long
def test_keys_of_one_slot_are_scanned_in_parts_of_the_size_asked_for() -> None:
    node = TestNode(Config(cluster_enabled=True))
    fill(node, 5000, "{tag}%d")
    cursor, sizes = b"0", []
    while cursor != b"0" or not sizes:
        cursor, keys = node.call("SCAN", cursor, "COUNT", 100)
        sizes.append(len(keys))
    assert sum(sizes) == 5000
    assert max(sizes) < 110


def test_several_clients_scan_the_keys_of_one_slot_at_the_same_time() -> None:
    node = TestNode(Config(cluster_enabled=True))
    keys = fill(node, 500, "{tag}%d")
    scans = [(b"0", list[bytes]()) for _ in range(3)]
    for step in range(100):
        for number, (cursor, found) in enumerate(scans):
            if step >= 5 * number and (cursor != b"0" or not found):
                next_cursor, more = node.call("SCAN", cursor)
                scans[number] = (next_cursor, found + more)
        node.call("SET", f"{{tag}}later{step}", "v")
    for cursor, found in scans:
        assert cursor == b"0"
        assert set(keys) <= set(found)
        assert len(set(found)) == len(found)


@pytest.mark.parametrize("cursor", [str(FIRST_CURSOR + CODE_END), "99999999999999", "-1", "18446744073709551615"])
def test_a_cursor_behind_the_last_key_ends_the_scan(cursor: str) -> None:
    node = TestNode()
    fill(node, 10)
    assert node.call("SCAN", cursor) == [b"0", []]


def test_a_cursor_may_have_any_number_of_digits() -> None:
    node = TestNode()
    assert node.call("SCAN", "0" * 5000) == [b"0", []]
    assert node.call("SCAN", "9" * 5000) == "ERR invalid cursor"


@pytest.mark.long
@pytest.mark.parametrize(("count", "form"), [(7, "key:%d"), (20, "{tag}%d"), (2500, "key:%d")])
def test_random_keys_are_drawn_evenly(count: int, form: str) -> None:
    node = TestNode(Config(cluster_enabled=True))
    keys = fill(node, count, form)
    group_of = {key: number % min(count, 20) for number, key in enumerate(keys)}
    groups = len(set(group_of.values()))
    draws = groups * 250
    drawn = Counter(group_of[node.run("RANDOMKEY")] for _ in range(draws))
    # 250 draws of each group are expected. The bounds are six standard deviations away.
    assert len(drawn) == groups
    assert all(155 <= times <= 345 for times in drawn.values())


def test_random_keys_are_alive() -> None:
    node = TestNode()
    fill(node, 20)
    for number in range(19):
        node.call("PEXPIRE", f"key:{number}", 1)
    node.advance(2)
    assert {node.call("RANDOMKEY") for _ in range(50)} == {b"key:19"}
    node.call("DEL", "key:19")
    assert node.call("RANDOMKEY") is None


def test_idle_times_are_kept_without_an_eviction_policy() -> None:
    node = TestNode()
    node.run("SET k v")
    node.run("SET other v")
    node.advance(50_000)
    assert node.run("OBJECT IDLETIME k") == 50
    node.run("TOUCH k")
    node.advance(10_000)
    assert (node.run("OBJECT IDLETIME k"), node.run("OBJECT IDLETIME none")) == (10, None)
    node.run("GET k")
    for request in ("GET k", "TOUCH k", "SET k w", "APPEND k x", "SETRANGE k 0 y"):
        node.advance(10_000)
        assert node.run("OBJECT IDLETIME k") == 10
        node.run(request)
        assert node.run("OBJECT IDLETIME k") == 0, request
    for request in ("TTL k", "TYPE k", "EXISTS k", "OBJECT ENCODING k"):
        node.run(request)
    node.advance(10_000)
    assert node.run("OBJECT IDLETIME k") == 10
    assert node.run("OBJECT IDLETIME other") == 120


def test_frequencies_under_an_lfu_policy() -> None:
    node = TestNode(Config(maxmemory_policy="allkeys-lfu"))
    node.run("SET k v")
    assert str(node.run("OBJECT IDLETIME k")).startswith("ERR An LFU maxmemory policy is selected")
    assert node.run("OBJECT FREQ k") == 5
    for _ in range(200):
        node.run("GET k")
    used = node.run("OBJECT FREQ k")
    assert 8 < used < 60
    node.advance(3 * 60_000)
    assert node.run("OBJECT FREQ k") == used - 3


def test_references_of_shared_integers() -> None:
    node = TestNode()
    shared = 2**31 - 1
    for value, references in (("0", shared), ("9999", shared), ("10000", 1), ("-1", 1), ("text", 1)):
        node.call("SET", "k", value)
        assert node.run("OBJECT REFCOUNT k") == references


@pytest.mark.parametrize(
    ("request_text", "error"),
    [
        ("SELECT 1", "ERR SELECT is not allowed in cluster mode"),
        ("MOVE k 1", "ERR MOVE is not allowed in cluster mode"),
        ("SWAPDB 0 1", "ERR SWAPDB is not allowed in cluster mode"),
        ("COPY k other DB 1", "ERR Copying to another database is not allowed in cluster mode"),
    ],
)
def test_cluster_mode_has_one_database(request_text: str, error: str) -> None:
    node = TestNode(Config(cluster_enabled=True))
    assert node.run(request_text) == error
    assert node.run("SELECT 0") == b"OK"


def test_select_is_for_one_client() -> None:
    node = TestNode()
    other = node.connect()
    node.run("SELECT 3")
    node.run("SET k v")
    assert other.run("GET k") is None
    assert node.run("DBSIZE") == 1
    assert node.run("MOVE k 0") == 1
    assert other.run("GET k") == b"v"


@pytest.mark.long
@pytest.mark.parametrize("state", ["PING", "REPLICAOF primary 6379", "CLIENT PAUSE 100000 WRITE"])
def test_randomkey_finds_the_few_keys_among_many_expired_ones(state: str) -> None:
    node = TestNode()
    for number in range(5000):
        node.call("SET", f"key:{number}", 1, "PX", 1)
    node.run("SET lasting 1")
    node.run("SET later 1 PX 1000")
    node.advance(2)
    node.run(state)
    assert {node.run("RANDOMKEY") for _ in range(30)} == {b"lasting", b"later"}


@pytest.mark.long
def test_hrandfield_finds_the_field_among_many_expired_ones() -> None:
    node = TestNode()
    fields = [f"f{number}" for number in range(5000)]
    node.call("HSET", "h", "lasting", 1, *[word for field in fields for word in (field, 1)])
    node.call("HPEXPIRE", "h", 1, "FIELDS", len(fields), *fields)
    node.advance(2)
    assert [node.run(f"HRANDFIELD h {count}") for count in ("", 3, -2)] == [b"lasting", [b"lasting"], [b"lasting"] * 2]


@pytest.mark.parametrize("request_", ["SCAN 0", "RANDOMKEY"])
@pytest.mark.parametrize("is_in_transaction", [False, True])
def test_keys_that_a_search_finds_expired_are_deleted_one_by_one(request_: str, is_in_transaction: bool) -> None:
    node = TestNode()
    node.run("SET a 1 PX 1")
    node.run("SET b 1 PX 1")
    node.advance(2)
    node.record_stream()
    node.first.run_all(f"MULTI\r\n{request_}\r\nEXEC" if is_in_transaction else request_)
    names = [command[0] for command in node.take_stream()[1:]]
    assert names == ([b"MULTI", b"DEL", b"DEL", b"EXEC"] if is_in_transaction else [b"DEL", b"DEL"])


def test_a_pattern_does_not_match_the_value_behind_a_key() -> None:
    node = TestNode()
    node.run("MSET a bc abd 1")
    assert node.run("KEYS ab*") == node.run("SCAN 0 MATCH ab*")[1] == [b"abd"]
