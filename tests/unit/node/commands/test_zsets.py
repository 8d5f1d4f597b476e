"""Sorted set commands: cases that the comparison with redis-server does not cover."""

import pytest

from tests.support.node import TestNode


def large_and_small() -> list[TestNode]:
    """Return a node that stores every sorted set as a listpack, and one that stores none so."""
    nodes = [TestNode(), TestNode()]
    nodes[0].run("CONFIG SET zset-max-listpack-entries 100000")
    nodes[1].run("CONFIG SET zset-max-listpack-entries 0")
    return nodes


@pytest.mark.parametrize("options", ["", "CH", "NX", "XX", "GT CH"])
@pytest.mark.parametrize(("count", "distinct"), [(40, 40), (40, 39), (129, 129), (200, 128), (1100, 1050)])
def test_many_members_at_once_make_the_same_set_as_one_at_a_time(options: str, count: int, distinct: int) -> None:
    node = TestNode()
    pairs = [(number * 7 % 19 / 2, f"m{number % distinct}") for number in range(count)]
    changes = sum(node.call("ZADD", "single", *options.split(), *pair) for pair in pairs)
    assert node.call("ZADD", "z", *options.split(), *(word for pair in pairs for word in pair)) == changes
    for request in ("ZRANGE {} 0 -1 WITHSCORES", "ZSCORE {} m3", "OBJECT ENCODING {}"):
        assert node.run(request.format("z")) == node.run(request.format("single"))


@pytest.mark.parametrize("node", large_and_small(), ids=["listpack", "skiplist"])
def test_ranges_of_both_forms(node: TestNode) -> None:
    node.call("ZADD", "z", *[word for number in range(300) for word in (number // 2, f"m{number:03}")])
    assert node.run("ZRANGE z 100 101 WITHSCORES") == [b"m100", b"50", b"m101", b"50"]
    assert node.run("ZREVRANGE z 0 1") == [b"m299", b"m298"]
    assert node.run("ZRANGEBYSCORE z (70 +inf LIMIT 3 2") == [b"m145", b"m146"]
    assert node.run("ZRANGE z +inf (70 BYSCORE REV LIMIT 0 1") == [b"m299"]
    assert (node.run("ZRANK z m250"), node.run("ZREVRANK z m250")) == (250, 49)
    assert node.run("ZCOUNT z 10 19.5") == 20
    assert node.run("ZREMRANGEBYSCORE z (0 (149") == 296
    assert node.run("ZRANGE z 0 -1") == [b"m000", b"m001", b"m298", b"m299"]
    assert node.run("ZINCRBY z -1e9 m299") == b"-999999851"
    assert node.run("ZPOPMIN z") == [b"m299", b"-999999851"]


def test_one_score_for_ranges_by_member() -> None:
    node = TestNode()
    node.run("ZADD z 0 a 0 b 0 c 0 d")
    assert node.run("ZRANGE z [b (d BYLEX") == [b"b", b"c"]
    assert node.run("ZREVRANGEBYLEX z + (a LIMIT 1 1") == [b"c"]
    assert node.run("ZRANGESTORE other z - + BYLEX LIMIT 0 2") == 2
    assert node.run("ZREMRANGEBYLEX z [b [c") == 2
    assert (node.run("ZLEXCOUNT z - +"), node.run("ZCARD other")) == (2, 2)


def test_scores_that_are_no_numbers() -> None:
    node = TestNode()
    node.run("ZADD z inf a")
    assert node.run("ZINCRBY z -inf a") == "ERR resulting score is not a number (NaN)"
    node.run("ZADD y -inf a")
    assert node.run("ZUNION 2 z y WITHSCORES") == [b"a", b"0"]
    assert node.run("ZUNION 1 z WEIGHTS 0 WITHSCORES") == [b"a", b"0"]
    assert node.run("ZADD z nan b") == "ERR value is not a valid float"


def test_sets_are_operands_with_score_one() -> None:
    node = TestNode()
    node.run("SADD s a b c")
    node.run("ZADD z 5 b 7 c 9 d")
    assert node.run("ZINTER 2 s z WEIGHTS 10 1 WITHSCORES") == [b"b", b"15", b"c", b"17"]
    assert node.run("ZDIFF 2 z s") == [b"d"]
    assert node.run("ZINTERCARD 2 z s LIMIT 1") == 1
    assert node.run("ZUNIONSTORE s 2 s z AGGREGATE MAX") == 4
    assert node.run("TYPE s") == b"zset"


def test_a_set_without_members_is_gone() -> None:
    node = TestNode()
    for emptied_by in ("ZREM z a", "ZPOPMAX z 9", "ZREMRANGEBYRANK z 0 -1", "ZMPOP 1 z MIN", "ZDIFFSTORE z 2 z z"):
        node.run("ZADD z 1 a")
        node.run(emptied_by)
        assert node.run("EXISTS z") == 0, emptied_by


def test_random_members_are_fair_and_differ() -> None:
    for node in large_and_small():
        node.call("ZADD", "z", *[word for number in range(40) for word in (number, f"m{number}")])
        drawn = [node.run("ZRANDMEMBER z") for _ in range(1000)]
        assert min(drawn.count(b"m%d" % number) for number in range(40)) > 5
        assert len(set(node.run("ZRANDMEMBER z 7"))) == 7
        assert sorted(node.run("ZRANDMEMBER z 99")) == sorted(b"m%d" % number for number in range(40))
        assert len(node.run("ZRANDMEMBER z -99 WITHSCORES")) == 198
        pairs = node.run("ZRANDMEMBER z -9 WITHSCORES")
        assert pairs[::2] == [b"m" + score for score in pairs[1::2]]


def test_zscan_returns_every_member_that_stays() -> None:
    node = TestNode()
    node.call("ZADD", "z", *[word for number in range(800) for word in (number, f"stays{number}")])
    seen: set[bytes] = set()
    cursor = b"0"
    step = 0
    while step == 0 or cursor != b"0":
        cursor, found = node.call("ZSCAN", "z", cursor, "COUNT", "60")
        seen.update(found[::2])
        node.call("ZADD", "z", *[word for number in range(100) for word in (number, f"comes{step}:{number}")])
        node.call("ZREM", "z", *[f"comes{step - 1}:{number}" for number in range(100)])
        step += 1
    assert {b"stays%d" % number for number in range(800)} <= seen


def test_blocked_clients_are_served_in_order_and_propagated() -> None:
    node = TestNode()
    node.record_stream()
    one, other = node.connect(), node.connect()
    assert one.send_request(b"BZPOPMIN", b"x", b"z", b"0") == b""
    assert other.send_request(b"BZMPOP", b"0", b"1", b"z", b"MAX", b"COUNT", b"2") == b""
    assert node.run("ZADD z 1 a 2 b 3 c 4 d") == 4
    assert one.read() == [[b"z", b"a", b"1"]]
    assert other.read() == [[b"z", [[b"d", b"4"], [b"c", b"3"]]]]
    assert node.take_stream() == [
        *[[b"SELECT", b"0"], [b"ZADD", b"z", b"1", b"a", b"2", b"b", b"3", b"c", b"4", b"d"]],
        *[[b"ZPOPMIN", b"z"], [b"ZPOPMAX", b"z", b"2"]],
    ]


def test_waiting_for_a_sorted_set_goes_on_while_the_key_is_something_else() -> None:
    node = TestNode()
    waiting = node.connect()
    waiting.send_request(b"BZPOPMAX", b"z", b"1.5")
    node.run("SADD z a")
    assert waiting.read_bytes() == b""
    node.advance(1501)
    node.tick()
    assert waiting.read() == [None]


@pytest.mark.long
def test_many_members_at_once() -> None:
    node = TestNode()
    numbers = [number % 12_000 for number in range(20_000)]
    assert node.call("ZADD", "k", *(part for number in numbers for part in (number, f"member:{number}"))) == 12_000
    assert node.run("ZCARD k") == 12_000
    assert node.run("ZRANGE k 0 -1") == [b"member:%d" % number for number in range(12_000)]
    assert node.run("ZSCORE k member:11999") == b"11999"


@pytest.mark.parametrize("protocol", [2, 3])
def test_ranges_with_scores_across_blocks_equal_those_of_a_listpack(protocol: int) -> None:
    small, large = large_and_small()
    for node in (small, large):
        node.run(f"HELLO {protocol}")
        node.call("ZADD", "z", *[word for number in range(600) for word in (str(50 - number / 4), f"m{number}")])
    for words in ("0 -1", "0 -1 REV", "100 450", "100 450 REV", "9 3", "40 -90 BYSCORE REV LIMIT 7 300"):
        expected = small.run(f"ZRANGE z {words} WITHSCORES")
        assert large.run(f"ZRANGE z {words} WITHSCORES") == expected
        assert len(expected) >= 300 or words == "9 3"


@pytest.mark.parametrize("name", ["zrank", "zrevrank"])
@pytest.mark.parametrize("surplus", [[""], ["WITHSCORES"], ["WITHSCORE", "WITHSCORE"]])
def test_surplus_arguments_of_a_rank_abort_a_transaction(name: str, surplus: list[str]) -> None:
    node = TestNode()
    node.first.run_all("MULTI\nZADD z 1 a")
    assert node.call(name, "z", "a", *surplus) == f"ERR wrong number of arguments for '{name}' command"
    assert node.run("EXEC").startswith("EXECABORT")
    assert node.first.run_all(f"MULTI\nZADD z 1 a\n{name} z a WithScore\nEXEC")[-1] == [1, [0, b"1"]]
