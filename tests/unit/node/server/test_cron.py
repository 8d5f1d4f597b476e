"""Periodic work that must not block the clients."""

import pytest

from tests.support.clocks import TickingClock
from tests.support.node import TestNode

pytestmark = pytest.mark.long

_ELEMENTS = 20_000
_MIB = 1024 * 1024
_DELETIONS = ["UNLINK big", "DEL big", "SET big v", "RENAME small big", "SUNIONSTORE big small"]


def node_with_large_value(kind: str) -> TestNode:
    """Return a node with a large value at `big`, on a clock that goes forward by a millisecond at each reading."""
    node = TestNode(clock=TickingClock(1000))
    numbers = [str(number) for number in range(_ELEMENTS)]
    if kind == "set":
        node.call("SADD", "big", *[f"m{number}" for number in numbers])
    elif kind == "list":
        node.call("RPUSH", "big", *["v" * 1000 for _ in numbers])
    elif kind == "hash":
        node.call("HSET", "big", *[text for number in numbers for text in (number, number)])
    elif kind == "zset":
        node.call("ZADD", "big", *[text for number in numbers for text in (number, f"m{number}")])
    else:
        for number in numbers:
            node.call("XADD", "big", f"{number}-1", "field", "v" * 1000)
    return node


@pytest.mark.release
@pytest.mark.parametrize("kind", ["set", "list", "hash", "zset", "stream"])
@pytest.mark.parametrize("command", _DELETIONS)
def test_a_tick_frees_only_some_parts_of_a_large_value(kind: str, command: str) -> None:
    node = node_with_large_value(kind)
    node.run("SADD small member")
    lazyfree = node.server.keyspace.lazyfree
    node.run(command)
    waiting = lazyfree.waiting()
    assert waiting > 8
    while node.tick():
        # A part has at least 16 elements, and a step frees about a thousand elements.
        assert waiting - lazyfree.waiting() <= 100
        waiting = lazyfree.waiting()
    assert lazyfree.waiting() == 0


def test_a_string_that_is_still_in_use_keeps_its_bytes() -> None:
    node = TestNode()
    node.call("SET", "big", b"x" * 20 * _MIB)
    value = node.database.find(b"big")
    node.run("UNLINK big")
    while node.tick():
        pass
    assert node.server.keyspace.lazyfree.waiting() == 0
    assert value == b"x" * 20 * _MIB


def test_a_renamed_value_is_not_freed() -> None:
    node = node_with_large_value("set")
    node.run("RENAME big other")
    node.run("MOVE other 1")
    assert node.server.keyspace.lazyfree.waiting() == 0
    node.run("SELECT 1")
    assert node.run("SCARD other") == _ELEMENTS
