"""SCANDIGESTS covers each key once, in steps of a given size, and its digests tell any two values apart."""

import pytest

from tests.support.node import TestNode
from trivet_node.config.settings import Config


def digests(node, size=10**9, start=0, end=0):
    cursor, keys, values = node.call("SCANDIGESTS", start, end, size)
    return cursor, dict(zip(keys, values, strict=True))


def steps(node, size):
    cursor = 0
    while cursor != b"0":
        start, (cursor, found) = cursor, digests(node, size, cursor)
        yield start, cursor, found


@pytest.mark.parametrize("form", ["key:%d", "{tag}%d"])
def test_steps_cover_each_key_once_and_another_node_finds_the_same_ranges(form):
    one, other = (TestNode(Config(cluster_enabled=True)) for _ in range(2))
    for node, numbers in ((one, range(1500)), (other, reversed(range(1500)))):
        node.first.send("".join(f"SET {form % number} {number}\r\n" for number in numbers))
    taken = list(steps(one, 50_000))
    assert sorted(key for _, _, found in taken for key in found) == sorted(one.run("KEYS *"))
    assert max(len(found) for _, _, found in taken) <= 50_000 // 256 + 1
    assert [digests(other, 10**9, start, end) for start, end, _ in taken] == [(end, found) for _, end, found in taken]


def test_a_step_of_long_values_has_few_keys_and_a_giant_has_no_digest():
    node = TestNode()
    for number in range(30):
        node.call("SET", number, b"x" * 100_000)
    node.call("SET", "giant", b"x" * 300_000)
    taken = [found for _, _, found in steps(node, 250_000)]
    assert max(map(len, taken)) == 3
    assert [key for found in taken for key, digest in found.items() if digest is None] == [b"giant"]


def test_any_change_gives_another_digest():
    node, seen = TestNode(), []
    for line in [
        "SET k 1",
        "INCR k",
        "PEXPIREAT k 4000000000000",
        "PEXPIREAT k 4000000000001",
        "DEL k; RPUSH k 1 2",
        "DEL k; SADD k 1 2",
        "DEL k; ZADD k 2 1",
        "DEL k; HSET k 1 2",
        "HPEXPIREAT k 4000000000000 FIELDS 1 1",
        "HPEXPIREAT k 4000000000001 FIELDS 1 1",
        "DEL k; XADD k 1-1 1 2",
        "XGROUP CREATE k g 0",
        "XREADGROUP GROUP g c STREAMS k >",
        "DEL k; JSON.SET k . 1",
    ]:
        for command in line.split("; "):
            node.run(command)
        seen.append(digests(node)[1][b"k"])
    assert len(set(seen)) == len(seen)


@pytest.mark.parametrize(("command", "change"), [("SADD", "SREM k m7"), ("HSET", "HSET k m7 m8")])
def test_the_order_of_a_table_does_not_count_but_each_member_does(command, change):
    nodes, pairs = [TestNode(), TestNode()], [(f"m{number}", f"v{number}") for number in range(600)]
    for node, ordered in zip(nodes, (pairs, pairs[::-1]), strict=True):
        node.call(command, "k", *(word for pair in ordered for word in pair))
    assert digests(nodes[0]) == digests(nodes[1])
    nodes[1].run(change)
    assert digests(nodes[0]) != digests(nodes[1])


def test_it_leaves_out_expired_keys_and_changes_nothing():
    node = TestNode()
    node.run("MSET old 1 kept 1")
    node.run("PEXPIRE old 10")
    node.advance(2000)
    assert list(digests(node)[1]) == [b"kept"]
    assert (node.run("DBSIZE"), node.run("OBJECT IDLETIME kept")) == (2, 2)


@pytest.mark.parametrize(("rules", "is_allowed"), [("~a*", False), ("%W~*", False), ("%R~*", True)])
def test_only_a_user_who_may_read_all_keys_gets_digests(rules, is_allowed):
    node = TestNode()
    node.run("SET secret 1")
    node.run(f"ACL SETUSER reader on nopass +@read {rules}")
    node.run("AUTH reader any")
    assert node.send_request("SCANDIGESTS", 0, 0, 1000).startswith(b"*3" if is_allowed else b"-NOPERM")


@pytest.mark.parametrize("arguments", ["x 0 1", "0 x 1", "0 0 x", "0 0 0", "0 0 -1", f"0 0 {2**64}"])
def test_bad_arguments_are_refused(arguments):
    assert TestNode().send_request("SCANDIGESTS", *arguments.split()).startswith(b"-ERR")


def test_cursors_at_the_limits_end_the_scan():
    node = TestNode()
    node.run("SET k 1")
    assert digests(node, 2**63 - 1, 2**64 - 1, 2**64 - 1) == (b"0", {})
    assert list(digests(node, 2**63 - 1, 1, 2**64 - 1)[1]) == [b"k"]
