"""Keys in chosen slots."""

from itertools import islice

from trivet_deploy.drills.keys import keys_between, one_key_per_range
from trivet_wire.slots import key_slot


def test_keys_for_a_range_of_slots_stay_inside_it_and_differ() -> None:
    keys = list(islice(keys_between("x", (100, 200)), 50))
    assert len(set(keys)) == 50
    assert all(100 <= key_slot(key.encode()) <= 200 for key in keys)


def test_there_is_one_key_for_each_slot() -> None:
    assert [key_slot(key.encode()) for key in one_key_per_range("", tuple(range(16384)))] == list(range(16384))
