"""Hash commands: cases that the comparison with redis-server does not cover."""

import pytest

from tests.support.node import Connection, TestNode


def hash_of(node: TestNode, fields: int) -> None:
    node.call("HSET", "h", *[word for number in range(fields) for word in (f"f{number}", number)])


def test_fields_keep_the_order_of_their_arrival_while_they_are_packed() -> None:
    node = TestNode()
    assert node.run("HSET h b 1 a 2 c 3") == 3
    assert node.run("HSET h a 4 d 5") == 1
    assert node.run("HGETALL h") == [b"b", b"1", b"a", b"4", b"c", b"3", b"d", b"5"]
    assert node.run("HMGET h a nothing b") == [b"4", None, b"1"]
    assert node.run("HINCRBY h a 6") == 10
    assert node.run("OBJECT ENCODING h") == b"listpack"


def test_a_hash_without_fields_is_gone() -> None:
    node = TestNode()
    hash_of(node, 2)
    assert node.run("HDEL h f0 f1 f2") == 2
    assert node.run("EXISTS h") == 0


def test_settings_decide_when_a_hash_becomes_a_table() -> None:
    node = TestNode()
    node.run("CONFIG SET hash-max-listpack-entries 3 hash-max-listpack-value 5")
    hash_of(node, 3)
    assert node.run("OBJECT ENCODING h") == b"listpack"
    # A request with a long value converts the hash, even if the value is not kept.
    node.run("HSET h f0 123456 f0 1")
    assert node.run("OBJECT ENCODING h") == b"hashtable"
    node.run("DEL h")
    hash_of(node, 4)
    assert node.run("OBJECT ENCODING h") == b"hashtable"


@pytest.mark.parametrize(("distinct", "encoding"), [(512, b"listpack"), (513, b"hashtable"), (700, b"hashtable")])
def test_a_request_with_many_fields_counts_each_once(distinct: int, encoding: bytes) -> None:
    node = TestNode()
    words = [word for number in range(700) for word in (f"f{number % distinct}", number)]
    assert node.call("HSET", "h", *words) == node.run("HLEN h") == distinct
    assert node.run("OBJECT ENCODING h") == encoding
    assert node.run("HGET h f0") == b"%d" % (distinct % 700)


def events_of(listener: Connection) -> list[bytes]:
    return [message[3] for message in listener.read()]


def test_each_change_publishes_its_events() -> None:
    node = TestNode()
    node.run("CONFIG SET notify-keyspace-events KA")
    listener = node.connect()
    listener.run("PSUBSCRIBE *")
    expected = {
        "HSET h a 1 b 2": [b"hset"],
        "HMSET h a 1": [b"hset"],
        "HSETNX h a 1": [],
        "HSETNX h c 1": [b"hset"],
        "HINCRBY h a 1": [b"hincrby"],
        "HINCRBYFLOAT h a 1": [b"hincrbyfloat"],
        "HDEL h x": [],
        "HDEL h a": [b"hdel"],
        "HDEL h b c": [b"hdel", b"del"],
    }
    for request, events in expected.items():
        node.run(request)
        assert events_of(listener) == events, request


def test_the_sum_of_floats_is_propagated() -> None:
    node = TestNode()
    node.record_stream()
    assert node.run("HINCRBYFLOAT h f 0.1") == b"0.1"
    assert node.run("HINCRBYFLOAT h f 2.5e2") == b"250.10000000000000001"
    assert node.take_stream() == [
        [b"SELECT", b"0"],
        [b"HSET", b"h", b"f", b"0.1"],
        [b"HSET", b"h", b"f", b"250.10000000000000001"],
    ]


def test_drawn_fields_come_with_their_values() -> None:
    node = TestNode()
    for fields in (20, 2000):
        hash_of(node, fields)
        for count, length in ((5, 5), (-50, 50), (fields - 1, fields - 1), (9999, fields)):
            drawn = node.call("HRANDFIELD", "h", count, "WITHVALUES")
            pairs = list(zip(drawn[::2], drawn[1::2], strict=True))
            assert len(pairs) == length
            assert all(field == b"f" + value for field, value in pairs)
            assert count < 0 or len(set(drawn[::2])) == length


def test_pairs_are_nested_in_resp3() -> None:
    node = TestNode()
    node.run("HSET h a 1")
    assert node.first.send(b"HRANDFIELD h 1 WITHVALUES\r\n") == b"*2\r\n$1\r\na\r\n$1\r\n1\r\n"
    node.run("HELLO 3")
    assert node.first.send(b"HRANDFIELD h 1 WITHVALUES\r\n") == b"*1\r\n*2\r\n$1\r\na\r\n$1\r\n1\r\n"
    assert node.first.send(b"HGETALL h\r\n") == b"%1\r\n$1\r\na\r\n$1\r\n1\r\n"


def test_a_scan_meets_every_field_that_stays() -> None:
    node = TestNode()
    hash_of(node, 1000)
    found: dict[bytes, bytes] = {}
    cursor, calls = b"0", 0
    while calls == 0 or cursor != b"0":
        cursor, pairs = node.call("HSCAN", "h", cursor, "COUNT", 20, "MATCH", "f*")
        found.update(zip(pairs[::2], pairs[1::2], strict=True))
        node.call("HDEL", "h", *[f"new{calls}:{number}" for number in range(50)])
        calls += 1
        node.call("HSET", "h", *[word for number in range(50) for word in (f"new{calls}:{number}", "x")])
    assert found == {b"f%d" % number: b"%d" % number for number in range(1000)}
    assert calls > 10
