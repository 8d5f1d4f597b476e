"""Cyclic garbage is deleted, and many new objects cause no long pause."""

import gc
import weakref
from collections import deque
from collections.abc import Callable, Iterator

import pytest
from librt.strings import BytesWriter

from trivet_node.keyspace.entries import new_entry
from trivet_node.keyspace.key_table import KeyTable
from trivet_node.keyspace.memory import MemoryUse
from trivet_node.system.garbage import GarbageCollector, empty_free_lists
from trivet_node.values.expiry_times import NO_EXPIRY


class _Member:
    pass


class _Cycle:
    def __init__(self) -> None:
        self.itself = self


@pytest.fixture(autouse=True)
def _manual_collection() -> Iterator[None]:
    gc.collect()
    gc.disable()
    yield
    gc.unfreeze()
    gc.enable()


@pytest.fixture
def followed() -> Iterator[list[int]]:
    """The number of references that each collection from now on follows."""
    counts: list[int] = []

    def count(phase: str, info: dict[str, int]) -> None:
        if phase == "start":
            examined = [each for generation in range(info["generation"] + 1) for each in gc.get_objects(generation)]
            counts.append(len(gc.get_referents(*examined)))

    gc.freeze()
    gc.callbacks.append(count)
    yield counts
    gc.callbacks.remove(count)


def test_cycles_are_deleted() -> None:
    garbage = GarbageCollector()
    new = weakref.ref(_Cycle())
    kept = _Cycle()
    older = weakref.ref(kept)
    garbage.collect_new()
    assert new() is None
    del kept
    garbage.collect_older()
    assert older() is None


@pytest.mark.release
@pytest.mark.parametrize("per_second", [1_000, 100_000])
def test_many_new_objects_are_not_examined(per_second: int) -> None:
    garbage = GarbageCollector()
    values = []
    for _ in range(10):
        values += [[number] for number in range(per_second)]
        garbage.collect_new()
        assert len(gc.get_objects(0)) + len(gc.get_objects(1)) < 5_000
    assert len(values) == 10 * per_second


@pytest.mark.long
def test_cycles_are_deleted_among_many_older_objects() -> None:
    garbage = GarbageCollector()
    values = []
    for _ in range(10):
        values += [[number] for number in range(1_000)]
        cycle = weakref.ref(_Cycle())
        garbage.collect_new()
        assert cycle() is None
    assert len(values) == 10_000


@pytest.mark.long
def test_the_new_segments_of_a_growing_key_table_are_not_examined(followed: list[int]) -> None:
    """They are few objects with many references. Cycles of the same second are deleted nevertheless."""
    table = KeyTable(False, MemoryUse())
    for number in range(60_000):
        key = b"%d" % number
        table.seek(key)
        table.add(new_entry(key, b"value", BytesWriter()), NO_EXPIRY, 0)
    cycle = weakref.ref(_Cycle())
    GarbageCollector().collect_new()
    assert cycle() is None
    assert len(followed) == 1 and followed[0] < 35_000
    assert sum(1 for _ in table.items()) == 60_000


@pytest.mark.release
@pytest.mark.parametrize("kind", [list, tuple, set, deque, dict.fromkeys])
@pytest.mark.parametrize("collect", [GarbageCollector().collect_new, empty_free_lists])
def test_a_large_container_is_not_examined_and_still_frees_its_members(
    followed: list[int], kind: Callable[[list[object]], object], collect: Callable[[], None]
) -> None:
    member = _Member()
    alive = weakref.ref(member)
    container = kind([member, *range(100_000)])
    del member
    collect()
    assert max(followed) < 5_000
    assert alive() is not None
    del container
    assert alive() is None


@pytest.mark.long
def test_a_container_that_grows_after_its_first_collection_is_not_examined(followed: list[int]) -> None:
    garbage = GarbageCollector()
    members = {0}
    garbage.collect_new()
    members.update(range(100_000))
    garbage.collect_older()
    assert len(followed) == 2 and max(followed) < 5_000


@pytest.mark.long
def test_many_new_objects_are_not_examined_if_as_many_old_ones_were_deleted(followed: list[int]) -> None:
    values = [_Member() for _ in range(50_000)]
    gc.freeze()
    for place in range(len(values)):
        values[place] = _Member()
    assert gc.get_count()[0] < 1_000
    GarbageCollector().collect_new()
    assert followed == []
    assert len(gc.get_objects(0)) < 1_000
