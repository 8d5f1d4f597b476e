"""Names of keys in chosen slots."""

from collections.abc import Iterator, Sequence
from functools import cache
from itertools import count

from trivet_wire.slots import SLOT_COUNT, key_slot


def keys_between(prefix: str, slots: tuple[int, int]) -> Iterator[str]:
    """Yield an endless number of different keys whose slots are from the first to the last one of `slots`."""
    first, last = slots
    for number in count():
        key = f"{prefix}:{number}"
        if first <= key_slot(key.encode()) <= last:
            yield key


@cache
def one_key_per_slot(prefix: str = "") -> Sequence[str]:
    """Return a key for each slot, in the order of the slots. The first call takes almost a second."""
    keys: dict[int, str] = {}
    numbers = count()
    while len(keys) < SLOT_COUNT:
        key = f"{prefix}slot:{next(numbers)}"
        keys.setdefault(int(key_slot(key.encode())), key)
    return tuple(keys[slot] for slot in range(SLOT_COUNT))
