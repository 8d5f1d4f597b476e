"""Requests that Redis refuses since 8.10. Older primaries and their append-only files can still contain them."""

from itertools import permutations

import pytest

from tests.support.node import TestNode
from tests.support.replication import ReplicationNode, synchronized
from trivet_wire.connection import encode_request

CONDITIONS = ["NX", "XX", "IFEQ old", "IFNE old", "IFDEQ 0123456789abcdef", "IFDNE 0123456789abcdef"]
BAD_OFFSET = "ERR bit offset is not an integer or out of range"


def test_two_conditions_exclude_each_other_in_any_order() -> None:
    node = TestNode()
    node.run("SET present old")
    for first, second in permutations(CONDITIONS, 2):
        for key in ("present", "missing"):
            assert node.run(f"SET {key} new {first} {second}") == "ERR syntax error"
            assert node.run(f"SET {key} new {first} GET EX 9 {second}") == "ERR syntax error"
        assert node.run(f"DELEX present {first} {second}").startswith("ERR ")
        assert node.run(f"MSETEX 1 missing new {first} {second}") == "ERR syntax error"
    assert node.run("MGET present missing") == [b"old", None]


@pytest.mark.parametrize("field", ["u8 #2305843009213693952", "i64 #288230376151711744", "u8 #-2305843009213693952"])
def test_the_offset_of_a_field_does_not_wrap(field: str) -> None:
    node = TestNode()
    for request in ("BITFIELD b SET {} 1", "BITFIELD b INCRBY {} 1", "BITFIELD b GET {}", "BITFIELD_RO b GET {}"):
        assert node.run(request.format(field)) == BAD_OFFSET
    assert node.run("EXISTS b") == 0


def test_a_replica_does_what_its_older_primary_did() -> None:
    node = ReplicationNode("b")
    link = synchronized(node, ReplicationNode("a"))
    assert link.on_replica is not None
    for request in ("SET a new IFNE old NX", "BITFIELD b SET u8 #2305843009213693952 255"):
        node.engine.feed(link.on_replica, encode_request(request.split()))
    assert node.run("MGET a b") == [b"new", b"\xff"]
