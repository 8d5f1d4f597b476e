"""The slots of keys."""

import pytest

from trivet_wire.slots import SLOT_COUNT, common_slot, has_hash_tag, key_slot


@pytest.mark.parametrize(("one", "other"), [(b"{a}1", b"{a}2"), (b"x{a}", b"a"), (b"{}a{b}", b"{}a{b}")])
def test_a_tag_decides_alone(one: bytes, other: bytes) -> None:
    assert key_slot(one) == key_slot(other)


def test_only_a_closed_tag_with_content_counts() -> None:
    assert all(map(has_hash_tag, (b"{a}", b"}{a}", b"x{{}y", b"{a}{}")))
    assert not any(map(has_hash_tag, (b"", b"a", b"{", b"{a", b"a}", b"}{", b"{}", b"{}{a}")))


def test_keys_have_a_common_slot_only_if_all_agree() -> None:
    assert common_slot([b"a", b"{a}1", b"x{a}"]) == key_slot(b"a")
    assert common_slot([b"a", b"b", b"a"]) == common_slot([b"a", b"a", b"b"]) == common_slot([]) == -1


def test_slots_spread_over_the_whole_range() -> None:
    slots = {key_slot(b"key:%d" % number) for number in range(200_000)}
    assert min(slots) >= 0
    assert max(slots) < SLOT_COUNT
    assert len(slots) > SLOT_COUNT * 0.99
