"""Expiry of hash fields. Redis 7.0 has no such commands, so there is nothing to compare with."""

import pytest

from tests.support.node import START_MS, TestNode
from trivet_node.keyspace.expiry import CYCLE_FIELDS
from trivet_node.keyspace.keyspace import EXPIRE_HIDES, EXPIRE_WAITS

WRONG_TYPE = "WRONGTYPE Operation against a key holding the wrong kind of value"
NO_FIELDS = "ERR Mandatory argument FIELDS is missing or not at the right position"
MISMATCH = "ERR The `numfields` parameter must match the number of arguments"
NOT_POSITIVE = "ERR Number of fields must be a positive integer"
NOT_AN_INTEGER = "ERR value is not an integer or out of range"
ONE_TIME = "ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified"
ONE_CONDITION = "ERR Only one of FXX or FNX arguments can be specified"
# The latest expiry time that a field can have. (Redis: HFE_MAX_ABS_TIME_MSEC.)
LAST_MS = 2**46 - 1


def node_with_hash(fields: str = "a 1 b 2 c 3") -> TestNode:
    node = TestNode()
    node.run("HSET h " + fields)
    return node


def tick(node: TestNode, milliseconds: int) -> bool:
    return node.tick(milliseconds)


@pytest.mark.parametrize(
    ("name", "time", "left_ms"),
    [
        ("HEXPIRE", 10, 10_000),
        ("HPEXPIRE", 10, 10),
        ("HEXPIREAT", START_MS // 1000 + 7, 7000),
        ("HPEXPIREAT", START_MS + 7, 7),
        ("HPEXPIREAT", LAST_MS, LAST_MS - START_MS),
    ],
)
def test_fields_are_given_expiry_times(name: str, time: int, left_ms: int) -> None:
    node = node_with_hash()
    assert node.run(f"{name} h {time} FIELDS 3 a missing c") == [1, -2, 1]
    assert node.run("HPTTL h FIELDS 4 a b c missing") == [left_ms, -1, left_ms, -2]
    assert node.run("HPEXPIRETIME h FIELDS 2 a b") == [START_MS + left_ms, -1]
    # Seconds are rounded up.
    assert node.run("HTTL h FIELDS 1 a") == [(left_ms + 999) // 1000]
    assert node.run("HEXPIRETIME h FIELDS 1 a") == [(START_MS + left_ms + 999) // 1000]


def test_a_missing_key_has_no_fields() -> None:
    node = TestNode()
    for line in ("HEXPIRE k 10 FIELDS 2 a b", "HPERSIST k FIELDS 2 a b", "HTTL k FIELDS 2 a b"):
        assert node.run(line) == [-2, -2]
    assert node.run("HGETDEL k FIELDS 2 a b") == node.run("HGETEX k PERSIST FIELDS 2 a b") == [None, None]
    assert node.run("EXISTS k") == 0


@pytest.mark.parametrize(
    ("condition", "earlier", "same", "later", "without"),
    [("NX", 0, 0, 0, 1), ("XX", 1, 1, 1, 0), ("GT", 0, 0, 1, 0), ("LT", 1, 0, 0, 1), ("lt", 1, 0, 0, 1)],
)
def test_conditions(condition: str, earlier: int, same: int, later: int, without: int) -> None:
    for time, expected in ((5, earlier), (10, same), (20, later)):
        node = node_with_hash()
        node.run("HEXPIRE h 10 FIELDS 1 a")
        assert node.run(f"HEXPIRE h {time} {condition} FIELDS 2 a b") == [expected, without]
        assert node.run("HTTL h FIELDS 2 a b") == [time if expected else 10, time if without else -1]


def test_a_field_named_twice_is_changed_twice() -> None:
    node = node_with_hash()
    assert node.run("HEXPIRE h 10 NX FIELDS 2 a a") == [1, 0]
    assert node.run("HEXPIRE h 0 FIELDS 2 a a") == [2, -2]
    assert node.run("HGETDEL h FIELDS 2 b b") == [b"2", None]


def test_a_time_that_has_passed_deletes_fields() -> None:
    node = node_with_hash()
    node.run("HEXPIRE h 10 FIELDS 1 a")
    assert node.run(f"HPEXPIREAT h {START_MS} GT FIELDS 1 a") == [0]
    assert node.run(f"HPEXPIREAT h {START_MS} FIELDS 2 a b") == [2, 2]
    assert node.run("HGETALL h") == [b"c", b"3"]
    assert node.run("OBJECT ENCODING h") == b"listpack"
    assert node.run("HEXPIRE h 0 FIELDS 1 c") == [2]
    assert node.run("EXISTS h") == 0
    assert not node.keyspace.has_expiry_times()


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("HEXPIRE h 10 FIELDS 1", "ERR wrong number of arguments for 'hexpire' command"),
        ("HEXPIRE s x FIELDS 1 a", WRONG_TYPE),
        ("HTTL s FIELDS 1 a", WRONG_TYPE),
        ("HPERSIST s FIELDS 1 a", WRONG_TYPE),
        ("HGETDEL s FIELDS 1 a", WRONG_TYPE),
        ("HGETEX s FIELDS 1 a", WRONG_TYPE),
        ("HSETEX s FIELDS 1 a 1", WRONG_TYPE),
        ("HEXPIRE h x FIELDS 1 a", NOT_AN_INTEGER),
        ("HEXPIRE h -1 FIELDS 1 a", "ERR invalid expire time, must be >= 0"),
        (f"HEXPIRE h {2**63 - 1} FIELDS 1 a", "ERR invalid expire time in 'hexpire' command"),
        (f"HPEXPIREAT h {LAST_MS + 1} FIELDS 1 a", "ERR invalid expire time in 'hpexpireat' command"),
        (f"HPEXPIRE h {LAST_MS} FIELDS 1 a", "ERR invalid expire time in 'hpexpire' command"),
        (f"HEXPIREAT h {LAST_MS // 1000 + 1} FIELDS 1 a", "ERR invalid expire time in 'hexpireat' command"),
        ("HEXPIRE h 10 ZZ FIELDS 1 a", NO_FIELDS),
        ("HEXPIRE h 10 NX GT FIELDS 1 a", NO_FIELDS),
        ("HTTL h FIELD 1 a", NO_FIELDS),
        ("HGETDEL h FIELD 1 a", NO_FIELDS),
        ("HGETEX h EX 10 FIELD 1 a", NO_FIELDS),
        ("HGETEX h EX 10 FIELDS", NOT_POSITIVE),
        ("HEXPIRE h 10 FIELDS 0 a", "ERR Parameter `numFields` should be greater than 0"),
        ("HEXPIRE h 10 FIELDS x a", "ERR Parameter `numFields` should be greater than 0"),
        ("HTTL h FIELDS 0 a", NOT_POSITIVE),
        ("HPERSIST h FIELDS x a", NOT_POSITIVE),
        (f"HGETEX h FIELDS {2**63} a", NOT_POSITIVE),
        ("HEXPIRE h 10 FIELDS 2 a", MISMATCH),
        ("HEXPIRE h 10 NX FIELDS 1", MISMATCH),
        ("HTTL h FIELDS 1 a b", MISMATCH),
        ("HPERSIST h FIELDS 3 a b", MISMATCH),
        (f"HGETDEL h FIELDS {2**63 - 1} a", MISMATCH),
        ("HGETEX h PX -5 FIELDS 1 a", "ERR invalid expire time, must be >= 0"),
        (f"HGETEX h PXAT {LAST_MS + 1} FIELDS 1 a", "ERR invalid expire time in 'hgetex' command"),
        ("HSETEX h FIELDS 1 a", "ERR wrong number of arguments for 'hsetex' command"),
        ("HSETEX h FNX KEEPTTL FIELDS 1 a", "ERR wrong number of arguments for 'hsetex' command"),
        ("HSETEX h FIELDS 2 a 1", "ERR wrong number of arguments for 'hsetex' command"),
        ("HSETEX h FIELDS 1 a 1 b", "ERR unknown argument: b"),
        ("HSETEX h NX FNX EX 10", "ERR wrong number of arguments for 'hsetex' command"),
        ("HSETEX h FIELDS 0 a 1", "ERR invalid number of fields"),
        (f"HSETEX h FIELDS {2**31} a 1", "ERR invalid number of fields"),
        ("HSETEX h NX XX FIELDS 1 a 1", "ERR syntax error"),
        ("HSETEX h EX 1 PX 1 FIELDS 1 a 1", ONE_TIME),
        ("HSETEX h KEEPTTL PXAT 1 FIELDS 1 a 1", ONE_TIME),
        ("HSETEX h FNX FXX FIELDS 1 a 1", ONE_CONDITION),
        ("HSETEX h FNX FNX FIELDS 1 a 1", ONE_CONDITION),
        ("HSETEX h FNX KEEPTTL EX 10", ONE_TIME),
        ("HSETEX h EX x FIELDS 1 a 1", NOT_AN_INTEGER),
        (f"HSETEX h EX {LAST_MS} FIELDS 1 a 1", "ERR invalid expire time in 'hsetex' command"),
    ],
)
def test_errors_change_nothing(line: str, error: str) -> None:
    node = node_with_hash("a 1")
    node.run("SET s text")
    dirty = node.keyspace.dirty
    assert node.run(line) == error
    assert node.run("HGETALL h") == [b"a", b"1"]
    assert (node.run("HTTL h FIELDS 1 a"), node.keyspace.dirty) == ([-1], dirty)


def test_expiry_times_are_taken_away() -> None:
    node = node_with_hash()
    node.run("HEXPIRE h 10 FIELDS 2 a b")
    assert node.run("OBJECT ENCODING h") == b"listpackex"
    assert node.run("HPERSIST h FIELDS 3 a c missing") == [1, -1, -2]
    assert node.run("HGETEX h PERSIST FIELDS 2 b c") == [b"2", b"3"]
    assert node.run("HTTL h FIELDS 3 a b c") == [-1, -1, -1]
    assert node.run("OBJECT ENCODING h") == b"listpack"
    assert not node.keyspace.has_expiry_times()


def test_hgetex_reads_and_gives_expiry_times() -> None:
    node = node_with_hash()
    assert node.run("HGETEX h FIELDS 2 a missing") == [b"1", None]
    assert node.run("HGETEX h EX 5 FIELDS 2 a missing") == [b"1", None]
    assert node.run(f"HGETEX h PXAT {START_MS + 6} FIELDS 1 b") == [b"2"]
    assert node.run("HPTTL h FIELDS 3 a b c") == [5000, 6, -1]
    assert node.run("HGETEX h EXAT 1 FIELDS 3 a b c") == [b"1", b"2", b"3"]
    assert node.run("EXISTS h") == 0


def test_hgetdel_deletes_the_fields_that_it_returns() -> None:
    node = node_with_hash()
    node.run("HEXPIRE h 5 FIELDS 2 a b")
    assert node.run("HGETDEL h FIELDS 3 a missing c") == [b"1", None, b"3"]
    assert node.run("HGETALL h") == [b"b", b"2"]
    assert node.run("HGETDEL h FIELDS 1 b") == [b"2"]
    assert node.run("EXISTS h") == 0
    assert not node.keyspace.has_expiry_times()


def test_hsetex_sets_all_fields_or_none() -> None:
    node = TestNode()
    assert node.run("HSETEX h FXX FIELDS 1 a 1") == 0
    assert node.run("EXISTS h") == 0
    assert node.run("HSETEX h FNX EX 10 FIELDS 2 a 1 b 2") == 1
    assert node.run("HTTL h FIELDS 2 a b") == [10, 10]
    assert node.run("HSETEX h FNX FIELDS 2 c 3 b 3") == 0
    assert node.run("HSETEX h FXX FIELDS 2 a 3 c 3") == 0
    assert node.run("HSETEX h KEEPTTL FXX FIELDS 2 a 3 b 4") == 1
    assert node.run("HTTL h FIELDS 2 a b") == [10, 10]
    assert node.run("HSETEX h FIELDS 1 a 5") == 1
    assert node.run("HTTL h FIELDS 2 a b") == [-1, 10]
    assert node.run("HSETEX h PX 0 FIELDS 2 a 6 d 6") == 1
    assert node.run("HGETALL h") == [b"b", b"4"]
    assert node.run("HSETEX new PXAT 1 FIELDS 1 a 1") == 1
    assert node.run("EXISTS new") == 0


def test_every_field_counts_as_a_change() -> None:
    node = TestNode()
    for line, changes in (("HSETEX h FIELDS 2 a 1 b 2", 2), ("HSETEX h EX 5 FIELDS 2 a 1 c 3", 2), ("HDEL h a b c", 3)):
        dirty = node.keyspace.dirty
        node.run(line)
        assert node.keyspace.dirty - dirty == changes
    dirty = node.keyspace.dirty
    node.run("HSETEX new PX 0 FIELDS 2 a 1 b 2")
    assert node.keyspace.dirty - dirty == 2


def test_ordinary_commands_keep_or_clear_expiry_times() -> None:
    node = node_with_hash("a 1 b 2 c 3 d 4 e 5")
    node.run("HEXPIRE h 10 FIELDS 5 a b c d e")
    node.run("HSET h a 2")
    node.run("HMSET h b 2")
    node.run("HINCRBY h c 1")
    node.run("HINCRBYFLOAT h d 0.5")
    node.run("HSETNX h e 6")
    assert node.run("HTTL h FIELDS 5 a b c d e") == [-1, -1, 10, 10, 10]
    assert node.run("HDEL h c") == 1
    node.run("HSET h c 3")
    assert node.run("HTTL h FIELDS 1 c") == [-1]
    # This sets a value that equals the name of a field.
    node.run("HSET h a d")
    assert node.run("HTTL h FIELDS 1 d") == [10]


@pytest.mark.parametrize("filler", [0, 600])
@pytest.mark.parametrize("mode", ["primary", "replica"])
def test_expired_fields_are_invisible_to_commands(filler: int, mode: str) -> None:
    node = node_with_hash("a 1 b 2 c 3")
    if filler:
        node.call("HSET", "h", *[word for number in range(filler) for word in (f"f{number}", number)])
        node.call("HPEXPIRE", "h", 5, "FIELDS", filler, *[f"f{number}" for number in range(filler)])
    node.run("HPEXPIRE h 5 FIELDS 1 a")
    node.run("HPEXPIRE h 9 FIELDS 1 b")
    node.run("RPUSH l h missing")
    if mode == "replica":
        node.keyspace.expire_mode = EXPIRE_HIDES
    node.advance(5)
    assert node.run("HGET h a") == b"1"
    node.advance(1)
    assert (node.run("HGET h a"), node.run("HGET h b")) == (None, b"2")
    assert node.run("HMGET h a b missing") == [None, b"2", None]
    assert (node.run("HEXISTS h a"), node.run("HSTRLEN h a")) == (0, 0)
    assert (node.run("HEXISTS h b"), node.run("HSTRLEN h b")) == (1, 1)
    assert sorted(node.run("HGETALL h")) == [b"2", b"3", b"b", b"c"]
    assert sorted(node.run("HKEYS h")) == [b"b", b"c"]
    assert sorted(node.run("HVALS h")) == [b"2", b"3"]
    assert sorted(node.run("HSCAN h 0 COUNT 10000")[1]) == [b"2", b"3", b"b", b"c"]
    assert node.run("HRANDFIELD h") in (b"b", b"c")
    assert sorted(node.run("HRANDFIELD h 10")) == [b"b", b"c"]
    assert len(node.run("HRANDFIELD h -10 WITHVALUES")) == 20
    assert node.run("HPTTL h FIELDS 3 a b c") == [-2, 3, -1]
    assert node.run("SORT l BY *->b GET *->a GET *->b GET *->c") == [None, None, None, None, b"2", b"3"]
    # HLEN counts expired fields until they are deleted, as in Redis.
    assert node.run("HLEN h") == 3 + filler


def test_a_hash_with_only_expired_fields_looks_empty() -> None:
    node = node_with_hash("a 1 b 2")
    node.run("HPEXPIRE h 5 FIELDS 2 a b")
    node.advance(6)
    assert node.run("HGETALL h") == node.run("HRANDFIELD h 5") == []
    assert node.run("HRANDFIELD h") is None
    assert node.run("HSCAN h 0") == [b"0", []]
    assert (node.run("EXISTS h"), node.run("TYPE h")) == (1, b"hash")
    tick(node, 0)
    assert (node.run("EXISTS h"), node.run("DBSIZE")) == (0, 0)


@pytest.mark.parametrize(
    ("condition", "with_some_fields", "with_all_fields"),
    [("", 1, 1), ("FNX", 1, 1), ("FXX", 0, 0), ("NX", 0, 1), ("XX", 1, 0)],
)
def test_hsetex_on_a_hash_with_only_expired_fields(condition: str, with_some_fields: int, with_all_fields: int) -> None:
    for fields, is_set in (("1 a new", with_some_fields), ("2 a new b new", with_all_fields)):
        node = TestNode()
        node.run("HSETEX h PX 5 FIELDS 2 a 1 b 2")
        node.advance(6)
        assert node.run(f"HSETEX h {condition} KEEPTTL FIELDS {fields}") == is_set
        assert node.run("HGET h a") == (b"new" if is_set else None)


def test_writes_find_fields_expired_missing() -> None:
    node = node_with_hash("a 5 b 5 c 5 d 5 e 5 f 5 g 5 h 5 i 5")
    node.run("HPEXPIRE h 5 FIELDS 8 a b c d e f g h")
    node.advance(6)
    assert node.run("HINCRBY h a 1") == 1
    assert node.run("HINCRBYFLOAT h b 1.5") == b"1.5"
    assert node.run("HSETNX h c 1") == 1
    assert node.run("HSET h d 1") == 1
    assert node.run("HDEL h e") == 0
    assert node.run("HEXPIRE h 5 FIELDS 1 f") == [-2]
    assert node.run("HPERSIST h FIELDS 1 g") == [-2]
    assert node.run("HSETEX h FNX KEEPTTL FIELDS 1 h 1") == 1
    assert node.run("HGETDEL h FIELDS 2 e i") == [None, b"5"]
    assert node.run("HTTL h FIELDS 4 a b c h") == [-1, -1, -1, -1]
    assert node.run("HLEN h") == 5


def test_the_expire_cycle_deletes_a_limited_number_of_fields() -> None:
    node = TestNode()
    node.record_stream()
    count = 3 * CYCLE_FIELDS + 10
    node.call("HSET", "big", *[word for number in range(count) for word in (number, number)])
    node.call("HPEXPIRE", "big", 5, "FIELDS", count, *range(count))
    node.run("HSET big stays 1")
    node.run("HSETEX small PX 5 FIELDS 1 a 1")
    node.run("HSETEX later PX 50 FIELDS 1 a 1")
    node.take_stream()
    assert not tick(node, 5)
    assert node.take_stream() == []
    assert tick(node, 1)
    assert node.keyspace.expired_fields_total == CYCLE_FIELDS
    while tick(node, 0):
        pass
    assert node.keyspace.expired_fields_total == count + 1
    assert (node.run("HKEYS big"), node.run("EXISTS small later")) == ([b"stays"], 1)
    assert node.run("OBJECT ENCODING big") == b"hashtable"
    removed = [words for words in node.take_stream() if words[0] != b"SELECT"]
    assert {words[0] for words in removed} == {b"HDEL"}
    assert sum(len(words) - 2 for words in removed) == count + 1
    assert len(removed) <= count // CYCLE_FIELDS + 2
    tick(node, 44)
    assert (node.run("EXISTS later"), node.keyspace.has_expiry_times()) == (1, True)
    tick(node, 1)
    assert (node.run("EXISTS later"), node.keyspace.has_expiry_times()) == (0, False)


def test_a_replica_deletes_nothing_and_the_link_to_its_primary_hides_nothing() -> None:
    node = node_with_hash("a 1")
    node.run("HPEXPIRE h 5 FIELDS 1 a")
    node.keyspace.expire_mode = EXPIRE_HIDES
    tick(node, 6)
    assert (node.run("HGET h a"), node.run("HLEN h")) == (None, 1)
    node.keyspace.expire_mode = EXPIRE_WAITS
    assert (node.run("HGET h a"), node.run("HSETNX h a 2"), node.run("HTTL h FIELDS 1 a")) == (b"1", 0, [0])
    assert node.run("HINCRBY h a 1") == 2
    # On this link, expiry times in the past are accepted.
    assert node.run("HPEXPIREAT h 7 FIELDS 1 a") == [1]
    assert node.run("HDEL h a") == 1
    assert node.run("EXISTS h") == 0


def test_a_client_that_writes_on_a_replica_does_not_meet_them_either() -> None:
    node = node_with_hash("a 1 b 2")
    node.record_stream()
    node.run("HPEXPIRE h 5 FIELDS 1 a")
    node.take_stream()
    node.keyspace.expire_mode = EXPIRE_HIDES
    node.advance(6)
    assert node.run("HINCRBY h a 5") == 5
    assert node.run("HGETALL h") == [b"b", b"2", b"a", b"5"]
    assert [words[0] for words in node.take_stream()] == [b"HINCRBY"]


def test_what_is_propagated() -> None:
    node = node_with_hash("a 1 b 2 c 3 d 4")
    node.record_stream()
    at = b"%d" % (START_MS + 10_000)
    expected: dict[str, list[list[bytes]]] = {
        "HEXPIRE h 10 NX FIELDS 3 a b x": [[b"SELECT", b"0"], [b"HPEXPIREAT", b"h", at, b"FIELDS", b"2", b"a", b"b"]],
        "HEXPIRE h 20 NX FIELDS 1 a": [],
        "HINCRBYFLOAT h a 1": [[b"HSETEX", b"h", b"KEEPTTL", b"FIELDS", b"1", b"a", b"2"]],
        "HINCRBYFLOAT h d 1": [[b"HSET", b"h", b"d", b"5"]],
        "HINCRBY h a 1": [[b"HINCRBY", b"h", b"a", b"1"]],
        "HGETEX h FIELDS 1 a": [],
        "HGETEX h EX 10 FIELDS 2 c x": [[b"HPEXPIREAT", b"h", at, b"FIELDS", b"1", b"c"]],
        "HGETEX h PERSIST FIELDS 2 c d": [[b"HPERSIST", b"h", b"FIELDS", b"1", b"c"]],
        "HPERSIST h FIELDS 2 d x": [],
        "HPERSIST h FIELDS 2 a d": [[b"HPERSIST", b"h", b"FIELDS", b"2", b"a", b"d"]],
        "HTTL h FIELDS 1 b": [],
        "HSETEX h XX FNX FIELDS 1 e 1 EX 10": [
            [b"HSETEX", b"h", b"PXAT", at, b"FIELDS", b"1", b"e", b"1"],
        ],
        "HSETEX h FNX EX 10 FIELDS 1 e 2": [],
        "HSETEX h KEEPTTL FIELDS 1 e 3": [[b"HSETEX", b"h", b"KEEPTTL", b"FIELDS", b"1", b"e", b"3"]],
        "HSETEX h PX 0 FIELDS 2 e 4 f 5": [[b"HDEL", b"h", b"e", b"f"]],
        "HGETEX h PXAT 1 FIELDS 2 d x": [[b"HDEL", b"h", b"d"]],
        "HGETDEL h FIELDS 2 c x": [[b"HDEL", b"h", b"c"]],
        "HGETDEL h FIELDS 1 x": [],
        "HEXPIREAT h 1 FIELDS 2 a x": [[b"HDEL", b"h", b"a"]],
        "HDEL h b": [[b"HDEL", b"h", b"b"]],
    }
    for line, commands in expected.items():
        node.run(line)
        assert node.take_stream() == commands, line
    assert node.run("EXISTS h") == 0


def test_expired_fields_are_deleted_on_replicas_before_a_write() -> None:
    node = node_with_hash("a 1 b 2")
    node.run("HPEXPIRE h 5 FIELDS 2 a b")
    node.record_stream()
    node.advance(6)
    # Reads do not delete fields.
    assert node.run("HGETALL h") == []
    assert node.take_stream() == []
    assert node.run("HSETNX h a 3") == 1
    assert node.take_stream() == [
        *([b"SELECT", b"0"], [b"MULTI"], [b"HDEL", b"h", b"a"], [b"HSETNX", b"h", b"a", b"3"], [b"EXEC"]),
    ]
    assert node.run("HDEL h b") == 0
    assert node.take_stream() == [[b"HDEL", b"h", b"b"]]
    node.run("HPEXPIRE h 5 FIELDS 1 a")
    node.take_stream()
    node.advance(6)
    # The key is deleted with its last field, and created again.
    assert node.run("HINCRBY h a 1") == 1
    assert node.take_stream()[1:3] == [[b"HDEL", b"h", b"a"], [b"HINCRBY", b"h", b"a", b"1"]]
    assert node.run("HTTL h FIELDS 1 a") == [-1]


def events_of(node: TestNode, line: str) -> list[bytes]:
    """Return the events that a request publishes, or a tick if `line` is empty."""
    listener = node.connect()
    listener.run("PSUBSCRIBE __keyspace*")
    if line:
        node.run(line)
    else:
        tick(node, 0)
    events = [message[3] for message in listener.read()]
    listener.run("PUNSUBSCRIBE")
    return events


def test_events() -> None:
    node = node_with_hash("a 1 b 2 c 3")
    node.run("CONFIG SET notify-keyspace-events Kgh")
    expected = {
        "HEXPIRE h 10 FIELDS 2 a x": [b"hexpire"],
        "HEXPIRE h 10 NX FIELDS 2 a x": [],
        "HPERSIST h FIELDS 2 a b": [b"hpersist"],
        "HPERSIST h FIELDS 2 a b ": [],
        "HGETEX h FIELDS 1 a": [],
        "HGETEX h EX 10 FIELDS 1 a": [b"hexpire"],
        "HGETEX h PERSIST FIELDS 1 a": [b"hpersist"],
        "HSETEX h FIELDS 1 d 1": [b"hset"],
        "HSETEX h EX 10 FIELDS 1 d 1": [b"hset", b"hexpire"],
        "HSETEX h PXAT 1 FIELDS 1 d 1": [b"hset", b"hdel"],
        "HSETEX n PXAT 1 FIELDS 1 d 1": [b"hset", b"hdel", b"del"],
        "HGETDEL h FIELDS 1 c": [b"hdel"],
        "HEXPIREAT h 1 FIELDS 1 b": [b"hdel"],
        "HGETDEL h FIELDS 1 a": [b"hdel", b"del"],
        "HSETEX h PX 5 FIELDS 3 a 1 b 1 c 1": [b"hset", b"hexpire"],
    }
    for line, events in expected.items():
        assert events_of(node, line) == events, line
    node.advance(6)
    assert events_of(node, "HGET h a") == []
    assert events_of(node, "HSET h a 1") == [b"hexpired", b"hset"]
    assert events_of(node, "HDEL h a") == [b"hdel"]
    assert events_of(node, "HSETNX h b 1") == [b"hexpired", b"hset"]
    assert events_of(node, "HDEL h b") == [b"hdel"]
    assert events_of(node, "") == [b"hexpired", b"del"]


def test_watches_break() -> None:
    node = node_with_hash("a 1 b 2")
    for change in ("HEXPIRE h 10 FIELDS 1 a", "HPERSIST h FIELDS 1 a", "HSETEX h PX 5 FIELDS 1 a 1", ""):
        node.run("WATCH h")
        if change:
            node.connect().run(change)
        else:
            tick(node, 6)
        node.run("MULTI")
        assert node.run("EXEC") is None, change


def test_info_counts_hashes_with_expiry_times_and_expired_fields() -> None:
    node = node_with_hash()
    node.run("HPEXPIRE h 5 FIELDS 2 a b")
    assert node.run("INFO keyspace").endswith(b"keys=1,expires=0,avg_ttl=0,subexpiry=1\r\n")
    tick(node, 6)
    assert node.run("INFO keyspace").endswith(b"keys=1,expires=0,avg_ttl=0,subexpiry=0\r\n")
    assert node.keyspace.expired_fields_total == 2


def test_tracking_clients_are_notified_of_expired_fields() -> None:
    node = node_with_hash("a 1 b 2")
    reader = node.connect()
    reader.run("HELLO 3")
    reader.run("CLIENT TRACKING ON")
    node.run("HSETEX h PX 5 FIELDS 1 a 1")
    reader.run("HGETALL h")
    tick(node, 6)
    assert b"invalidate" in reader.read_bytes()


def test_values_move_with_their_expiry_times() -> None:
    node = node_with_hash("a 1 b 2")
    node.run("HPEXPIRE h 50 FIELDS 1 a")
    assert node.run("COPY h copy") == 1
    assert node.run("COPY h copy DB 3") == 1
    payload = node.run("DUMP h")
    assert node.call("RESTORE", "restored", 0, payload) == b"OK"
    node.run("RENAME h renamed")
    node.run("HPERSIST copy FIELDS 1 a")
    assert node.run("HPTTL renamed FIELDS 2 a b") == node.run("HPTTL restored FIELDS 2 a b") == [50, -1]
    tick(node, 51)
    for key in ("renamed", "restored"):
        assert (node.run(f"HLEN {key}"), node.run(f"OBJECT ENCODING {key}")) == (1, b"listpack")
    assert node.run("HLEN copy") == 2
    node.run("SELECT 3")
    assert node.run("HLEN copy") == 1
    assert not node.keyspace.has_expiry_times()


@pytest.mark.parametrize(
    "line", ["DEL h", "SET h text", "FLUSHDB", "RENAME other h", "SORT l ALPHA STORE h", "EXPIRE h 0"]
)
def test_a_hash_that_is_gone_is_not_followed(line: str) -> None:
    node = node_with_hash()
    node.run("HSET other a 1")
    node.run("RPUSH l a")
    node.run("HEXPIRE h 10 FIELDS 1 a")
    node.run(line)
    assert not node.keyspace.has_field_expiry_times()


def test_databases_are_exchanged_with_their_expiry_times() -> None:
    node = node_with_hash()
    node.run("HPEXPIRE h 10 FIELDS 3 a b c")
    node.run("SWAPDB 0 1")
    node.run("SELECT 1")
    assert node.run("HPTTL h FIELDS 1 a") == [10]
    tick(node, 11)
    assert node.run("DBSIZE") == 0


def test_a_small_hash_that_grows_keeps_its_expiry_times() -> None:
    node = node_with_hash()
    node.run("HEXPIRE h 10 FIELDS 1 a")
    node.call("HSET", "h", "long", "x" * 65)
    assert node.run("OBJECT ENCODING h") == b"hashtable"
    assert node.run("HTTL h FIELDS 2 a long") == [10, -1]


@pytest.mark.parametrize(
    ("name", "arity", "flags"),
    [
        *[(name, -6, {"write", "denyoom", "fast"}) for name in ("hexpire", "hpexpire", "hexpireat", "hpexpireat")],
        *[(name, -5, {"readonly", "fast"}) for name in ("httl", "hpttl", "hexpiretime", "hpexpiretime")],
        *[(name, -5, {"write", "fast"}) for name in ("hpersist", "hgetdel", "hgetex")],
        ("hsetex", -6, {"write", "denyoom", "fast"}),
    ],
)
def test_rows(name: str, arity: int, flags: set[str]) -> None:
    """The same rows as in COMMAND INFO of Redis 8.0."""
    row = TestNode().run(f"COMMAND INFO {name}")[0]
    assert row[1] == arity
    assert {flag.decode() for flag in row[2]} == flags
    assert row[3:6] == [1, 1, 1]
    kind = b"@write" if "write" in flags else b"@read"
    assert {category if isinstance(category, bytes) else category.encode() for category in row[6]} == {
        *(b"@hash", b"@fast", kind)
    }
