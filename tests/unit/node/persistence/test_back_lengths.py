"""The two forms of a listpack's back lengths. tests/interop/test_boundary_sizes.py has the servers that need them."""

import pytest

from tests.support.node import TestNode
from trivet_node.persistence.back_lengths import is_short_by_version
from trivet_node.values import listpack

DISPUTED = b"v" * 16378


@pytest.mark.parametrize("groups", [2, 3, pytest.param(4, marks=pytest.mark.release)])
@pytest.mark.parametrize("step", [-1, 0, 1])
def test_only_three_sizes_have_two_forms(groups, step):
    pack = listpack.build([b"a"] * 70 + [bytes(2 ** (7 * groups) - 6 + step)])
    short = listpack.with_back_lengths(pack, short=True)
    assert listpack.has_disputed(pack) == (step == 0) == (short != pack)
    if step == 0:
        assert short[-groups - 2 :] == b"\0\x7f" + b"\xff" * groups
        assert int.from_bytes(short[:4], "little") == len(short) == len(pack) - 1
    assert listpack.with_back_lengths(short, short=False) == pack


def test_the_conversion_repairs_no_damage():
    short = listpack.with_back_lengths(listpack.build([DISPUTED]), short=True)
    damaged = [short[:at] + bytes([short[at] ^ 1]) + short[at:][1:] for at in range(-3, 11)]
    damaged += [(len(short) - cut).to_bytes(4, "little") + short[4:-cut] for cut in (1, 2, 3)]
    assert not any(listpack.is_valid(listpack.with_back_lengths(pack, short=False)) for pack in damaged)


@pytest.mark.parametrize(
    ("valkey", "redis", "is_short"),
    [("9.0.3", "7.2.4", False), ("9.1.0", "7.2.4", True), ("", "8.6.2", False), ("", "8.10.0", True), ("x", "", False)],
)
def test_versions_are_compared_as_numbers(valkey, redis, is_short):
    assert is_short_by_version(valkey, redis) == is_short


def test_older_replicas_get_a_short_payload_in_the_long_form():
    node = TestNode()
    node.call("XADD", "s", 1, "f", DISPUTED)
    node.run("CONFIG SET rdb-short-back-lengths yes")
    short = node.run("DUMP s")
    node.run("CONFIG SET rdb-short-back-lengths no")
    node.record_stream()
    assert node.call("RESTORE", "t", 0, short) == b"OK"
    assert node.take_stream()[-1][3] == node.run("DUMP s") != short


def test_migrate_sends_no_stream_to_a_target_that_has_not_answered():
    node = TestNode()
    node.call("XADD", "s", 1, "f", DISPUTED)
    assert node.run("MIGRATE host 1 s 0 10").startswith("IOERR")
    assert b"RESTORE" not in b"".join(node.host.sent_requests)
    assert node.run("XLEN s") == 1
