"""Names of keys in chosen slots."""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from functools import cache
from itertools import count

from trivet_wire.slots import key_slot


def keys_between(prefix: str, slots: tuple[int, int]) -> Iterator[str]:
    """Yield an endless number of different keys whose slots are from the first to the last one of `slots`."""
    first, last = slots
    for number in count():
        key = f"{prefix}:{number}"
        if first <= key_slot(key.encode()) <= last:
            yield key


@cache
def one_key_per_range(prefix: str, first_slots: tuple[int, ...]) -> Sequence[str]:
    """Return a key for each range of slots. `first_slots` ascend from 0. With all slots, this takes a second."""
    keys: dict[int, str] = {}
    numbers = count()
    while len(keys) < len(first_slots):
        key = f"{prefix}slot:{next(numbers)}"
        keys.setdefault(bisect_right(first_slots, key_slot(key.encode())), key)
    return tuple(key for _, key in sorted(keys.items()))
