"""LMOVEM, BLMOVEM, SUNIONCARD, SDIFFCARD, MAXCOUNT and MAXSIZE. No Redis that the tests can start has them."""

import itertools
import random
from typing import Any

import pytest

from tests.support.node import TestNode

SYNTAX = "ERR syntax error"
WRONG_TYPE = "WRONGTYPE Operation against a key holding the wrong kind of value"
SIDES = ("LEFT", "RIGHT")


def replica_of(stream: list[list[bytes]]) -> TestNode:
    replica = TestNode()
    for request in stream:
        replica.call(*request)
    return replica


def moved_in_model(lists: dict[str, list[bytes]], target: str, sides: tuple[str, str], count: int, ordering: str):
    """Move elements of the list `a`, and return them in their new order."""
    popped = [lists["a"].pop(0 if sides[0] == "LEFT" else -1) for _ in range(min(count, len(lists["a"])))]
    is_reversed = sides[0] == "RIGHT" if ordering == "BULK" else sides[1] == "LEFT"
    moved = popped[::-1] if is_reversed else popped
    lists[target] = moved + lists[target] if sides[1] == "LEFT" else lists[target] + moved
    return moved


@pytest.mark.parametrize(("target", "length"), [("a", 4), ("b", 4), ("new", 4), ("a", 300), ("b", 300)])
def test_lmovem_moves_the_same_elements_on_a_replica_that_lacks_it(target: str, length: int) -> None:
    node, replica = TestNode(), TestNode()
    node.record_stream()
    counts = (1, 3, 4, 2**63 - 1) if length == 4 else (300,)
    for from_side, to_side, count, ordering in itertools.product(SIDES, SIDES, counts, ("OBO", "BULK")):
        lists = {"a": [b"element %30d" % number for number in range(length)], "b": [b"x", b"y"], "new": []}
        node.run("DEL a b new")
        node.call("RPUSH", "a", *lists["a"])
        node.call("RPUSH", "b", *lists["b"])
        node.run("EXPIRE a 1000")
        moved = moved_in_model(lists, target, (from_side, to_side), count, ordering)
        assert node.call("LMOVEM", "a", target, from_side, to_side, "COUNT", count, ordering) == moved
        for request in node.take_stream():
            assert request[0].upper() != b"LMOVEM"
            replica.call(*request)
        for each in (node, replica):
            assert {key: each.call("LRANGE", key, 0, -1) for key in lists} == lists
            assert each.run("TTL a") == (1000 if lists["a"] else -2)


def test_the_orderings_of_lmovem() -> None:
    node = TestNode()
    node.run("RPUSH a 1 2 3 4 5 6 7")
    assert node.run("LMOVEM a b LEFT LEFT COUNT 2 OBO") == [b"2", b"1"]
    assert node.run("LMOVEM a b right right exactly 2 bulk") == [b"6", b"7"]
    assert node.run("LMOVEM a b LEFT RIGHT") == [b"3"]
    assert node.run("LRANGE b 0 -1") == [b"2", b"1", b"6", b"7", b"3"]
    assert node.run("LMOVEM a a LEFT LEFT EXACTLY 2 OBO") == [b"5", b"4"]


@pytest.mark.parametrize(
    ("line", "reply"),
    [
        ("LMOVEM missing b LEFT RIGHT COUNT 2 BULK", None),
        ("LMOVEM a b LEFT RIGHT EXACTLY 3 BULK", None),
        ("LMOVEM a text LEFT RIGHT", WRONG_TYPE),
        ("BLMOVEM text b LEFT RIGHT 0", WRONG_TYPE),
        ("LMOVEM a b LEFT UP", SYNTAX),
        ("LMOVEM a b LEFT RIGHT COUNT 2", SYNTAX),
        ("LMOVEM a b LEFT RIGHT COUNT 2 SORTED", SYNTAX),
        ("LMOVEM a b LEFT RIGHT SOME 2 BULK", SYNTAX),
        ("LMOVEM a b LEFT RIGHT COUNT 2 BULK OBO", SYNTAX),
        ("LMOVEM a b LEFT RIGHT COUNT 0 BULK", "ERR count should be greater than 0"),
        (f"LMOVEM a b LEFT RIGHT EXACTLY {2**63} BULK", "ERR count should be greater than 0"),
        ("BLMOVEM a b LEFT RIGHT -1", "ERR timeout is negative"),
        ("EVAL \"return redis.call('BLMOVEM', 'a', 'b', 'LEFT', 'LEFT', 0, 'EXACTLY', 3, 'OBO')\" 0", None),
    ],
)
def test_a_move_that_cannot_happen_changes_nothing(line: str, reply: str | None) -> None:
    node = TestNode()
    node.run("RPUSH a 1 2")
    node.run("SET text 1")
    node.record_stream()
    assert node.run(line) == reply
    assert (node.run("LLEN a"), node.run("EXISTS b"), node.take_stream()) == (2, 0, [])


def test_lmovem_publishes_the_events_of_lmove() -> None:
    node = TestNode()
    node.run("RPUSH a 1 2")
    node.run("CONFIG SET notify-keyspace-events EA")
    listener = node.connect()
    listener.run("PSUBSCRIBE *")
    node.run("LMOVEM a b LEFT RIGHT COUNT 2 BULK")
    events = [(message[2].split(b":")[1], message[3]) for message in listener.read()]
    assert events == [(b"rpush", b"b"), (b"lpop", b"a"), (b"del", b"a")]


def test_a_client_that_waits_for_more_elements_lets_later_ones_pass() -> None:
    node = TestNode()
    node.record_stream()
    three, any_number, next_in_line = node.connect(), node.connect(), node.connect()
    assert three.run_all("BLMOVEM a b LEFT RIGHT 0 EXACTLY 3 BULK") == []
    assert any_number.run_all("BLMOVEM a c LEFT RIGHT 0 COUNT 5 BULK") == []
    assert next_in_line.run_all("BLMOVEM b c LEFT RIGHT 0") == []
    node.run("RPUSH a 1 2")
    assert (three.read(), any_number.read()) == ([], [[b"1", b"2"]])
    node.run("RPUSH a 3 5")
    assert three.read() == []
    node.run("LINSERT a BEFORE 5 4")
    assert (three.read(), next_in_line.read()) == ([[b"3", b"4", b"5"]], [[b"3"]])
    for each in (node, replica_of(node.take_stream())):
        assert [each.call("LRANGE", key, 0, -1) for key in "abc"] == [[], [b"4", b"5"], [b"1", b"2", b"3"]]


def test_blmovem_notices_a_longer_list_that_replaces_its_source() -> None:
    node = TestNode()
    node.first.run_all("RPUSH a 1\r\nRPUSH other 3 2")
    client = node.connect()
    assert client.run_all("BLMOVEM a b LEFT RIGHT 0 EXACTLY 2 BULK") == []
    assert node.run("SORT other STORE a") == 2
    assert client.read() == [[b"2", b"3"]]


def test_blmovem_ends_at_its_timeout_or_at_a_target_of_another_type() -> None:
    node = TestNode()
    node.run("RPUSH a 1")
    node.run("SET text 1")
    client = node.connect()
    assert client.run_all("BLMOVEM a b LEFT RIGHT 0.25 EXACTLY 2 OBO") == []
    node.tick(250)
    assert client.read_bytes() == b"*-1\r\n"
    assert client.run_all("BLMOVEM a text LEFT RIGHT 0 EXACTLY 2 OBO") == []
    node.run("RPUSH a 2")
    assert (client.read(), node.run("LLEN a")) == ([WRONG_TYPE], 2)


def test_counts_of_unions_and_differences() -> None:
    node = TestNode()
    sets = {"numbers": {str(n) for n in range(30)}, "mixed": {"x", *map(str, range(20, 60))}, "missing": set()}
    sets |= {"one": {"3"}, "two": {"x", "y"}}
    for key, members in sets.items():
        if members:
            node.call("SADD", key, *sorted(members))
    chance = random.Random(1)
    for _ in range(100):
        keys = chance.choices(list(sets), k=chance.randint(1, 6))
        limit = chance.choice([0, 1, 2, 29, 41, 42, 2**63 - 1])
        first, *rest = [sets[key] for key in keys]
        for name, result in (("SUNIONCARD", first.union(*rest)), ("SDIFFCARD", first.difference(*rest))):
            assert node.call(name, len(keys), *keys, "LIMIT", limit) == min(len(result), limit or len(result))
    assert node.run("SUNIONCARD 2 one two APPROX") == 3
    assert node.run("SUNIONCARD 2 one two LIMIT 2 approx") == 2


@pytest.mark.parametrize("name", ["SUNIONCARD", "SDIFFCARD"])
def test_counts_refuse_what_sintercard_refuses(name: str) -> None:
    node = TestNode()
    node.run("SADD a 1 2")
    node.run("SET text 1")
    for words in ("0 a", "2 a", "1 a LIMIT", "1 a LIMIT -1", "1 a b", "2 a text LIMIT 1", "2 missing text"):
        error = node.run(f"{name} {words}")
        assert isinstance(error, str)
        assert error == node.run(f"SINTERCARD {words}")
    assert node.run("SDIFFCARD 1 a APPROX") == node.run("SINTERCARD 1 a APPROX") == SYNTAX


def node_with_streams() -> TestNode:
    """The streams `a`, `b` and `c` have the group `g`, and three entries of about 130 bytes in a reply."""
    node = TestNode()
    node.record_stream()
    for key in "abc":
        node.run(f"XGROUP CREATE {key} g 0 MKSTREAM")
        for number in (1, 2, 3):
            node.call("XADD", key, number, "f", "v" * 100)
    return node


def entries_of(reply: Any) -> str:
    """Return the entries of a reply in a form such as "a1 a2 b1"."""
    return " ".join(key.decode() + entry[0].decode().removesuffix("-0") for key, found in reply for entry in found)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("MAXCOUNT 3", "a1 a2 a3"),
        ("MAXCOUNT 4", "a1 a2 a3 b1"),
        ("COUNT 2 MAXCOUNT 5", "a1 a2 b1 b2 c1"),
        ("MAXSIZE 1", "a1"),
        ("MAXSIZE 200", "a1 a2"),
        ("MAXSIZE 600", "a1 a2 a3 b1 b2"),
        ("MAXSIZE 600 MAXCOUNT 2", "a1 a2"),
        ("MAXSIZE 200 COUNT 1 MAXCOUNT 9", "a1 b1"),
        (f"MAXSIZE {2**63 - 1} MAXCOUNT {2**63 - 1}", "a1 a2 a3 b1 b2 b3 c1 c2 c3"),
    ],
)
def test_the_limits_apply_to_all_streams_together(options: str, expected: str) -> None:
    node = node_with_streams()
    assert entries_of(node.run(f"XREAD {options} STREAMS missing a b c 0 0 0 0")) == expected
    assert entries_of(node.run(f"XREADGROUP GROUP g ann {options} STREAMS a b c > > >")) == expected
    # Only the entries of the reply have become pending.
    for each in (node, replica_of(node.take_stream())):
        assert entries_of(each.run("XREADGROUP GROUP g ann STREAMS a b c 0 0 0")) == expected
    node.run("XREADGROUP GROUP g ann STREAMS a b c > > >")
    assert entries_of(node.run(f"XREADGROUP GROUP g ann {options} STREAMS a b c 0 0 0")) == expected
    assert entries_of(node.run(f"XREADGROUP GROUP g bob CLAIM 0 {options} STREAMS a b c > > >")) == expected
    assert entries_of(node.run("XREADGROUP GROUP g bob STREAMS a b c 0 0 0")) == expected


def test_a_stream_without_entries_does_not_fill_the_reply() -> None:
    node = node_with_streams()
    node.run("XREADGROUP GROUP g ann STREAMS b >")
    assert entries_of(node.run("XREADGROUP GROUP g ann MAXSIZE 1 STREAMS a b 0 0")) == "b1"
    assert entries_of(node.run("XREAD MAXCOUNT 2 STREAMS a b c + + +")) == "a3 b3"


@pytest.mark.parametrize("limit", ["MAXCOUNT 2", "MAXSIZE 200"])
def test_the_limits_apply_after_a_wait(limit: str) -> None:
    node = TestNode()
    node.run("XGROUP CREATE a g 0 MKSTREAM")
    reader, consumer = node.connect(), node.connect()
    assert reader.run_all(f"XREAD {limit} BLOCK 0 STREAMS a $") == []
    assert consumer.run_all(f"XREADGROUP GROUP g ann {limit} BLOCK 0 STREAMS a >") == []
    node.first.run_all("\n".join(["MULTI", *[f"XADD a {number} f {'v' * 100}" for number in (1, 2, 3)], "EXEC"]))
    assert entries_of(reader.read()[0]) == entries_of(consumer.read()[0]) == "a1 a2"
    assert node.run("XPENDING a g")[0] == 2


@pytest.mark.parametrize("command", ["XREAD", "XREADGROUP GROUP g ann"])
def test_invalid_limits_are_refused(command: str) -> None:
    node = node_with_streams()
    for name, value in itertools.product(("MAXCOUNT", "MAXSIZE"), (0, -1, 2**63)):
        assert node.run(f"{command} {name} {value} STREAMS a 0") == f"ERR {name} must be a positive integer"
    assert (
        node.run(f"{command} MAXCOUNT 2 COUNT 3 STREAMS a 0") == "ERR MAXCOUNT must be greater than or equal to COUNT"
    )
