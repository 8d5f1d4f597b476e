"""The ordered map, compared with a dict and its sorted keys."""

import random

import pytest

from tests.support.amount import scaled
from trivet_node.values.id_map import CHUNK_KEYS, Cursor, IdMap


def walked(entries: IdMap) -> list[tuple[int, object]]:
    cursor = Cursor(entries)
    found = []
    more = cursor.seek_first()
    while more:
        found.append((cursor.key, cursor.value()))
        more = cursor.next()
    return found


@pytest.mark.parametrize("seed", range(scaled(2)))
def test_behaves_like_a_dictionary(seed: int) -> None:
    rng = random.Random(seed)
    entries, model = IdMap(), dict[int, object]()
    for step in range(12_000):
        grows = step % 4_000 < 2_500
        key = rng.randrange(5_000) if seed % 2 else (step if grows else step - 2_500)
        if rng.random() < (0.9 if grows else 0.1):
            entries.put(key, step)
            model[key] = step
        else:
            assert entries.pop(key) == model.pop(key, None)
    assert walked(entries) == sorted(model.items()) == entries.items()
    assert len(entries) == len(model) > CHUNK_KEYS
    assert all(chunk.keys and len(chunk.keys) <= CHUNK_KEYS for chunk in entries.chunks)
    assert all(entries.get(key) == model.get(key) for key in range(5_000))


def test_cursors_find_neighbors_and_walk_both_ways() -> None:
    entries = IdMap()
    cursor = Cursor(entries)
    assert not (cursor.seek_first() or cursor.seek_last() or cursor.seek_floor(1) or cursor.seek_ceiling(1))
    keys = list(range(10, 10_000, 10))
    for key in keys:
        entries.put(key, None)
    for key in keys:
        assert cursor.seek_floor(key) and cursor.key == key
        assert cursor.seek_floor(key + 9) and cursor.key == key
        assert cursor.seek_ceiling(key - 9) and cursor.key == key
    assert not cursor.seek_floor(9)
    assert not cursor.seek_ceiling(9_991)
    backwards = []
    more = cursor.seek_last()
    while more:
        backwards.append(cursor.key)
        more = cursor.previous()
    assert backwards == keys[::-1]


def test_entries_added_at_the_end_fill_chunks() -> None:
    entries = IdMap()
    for key in range(10 * CHUNK_KEYS):
        entries.put(key, None)
    assert len(entries.chunks) == 10


def test_changes_affect_only_one_of_several_copies() -> None:
    rng = random.Random(1)
    entries = IdMap()
    for key in range(0, 20 * CHUNK_KEYS, 2):
        entries.put(key, 0)
    maps = [entries, entries.copy(), entries.copy()]
    maps.append(maps[1].copy())
    models = [dict(each.items()) for each in maps]
    for step in range(12_000):
        number, key = rng.randrange(len(maps)), rng.randrange(20 * CHUNK_KEYS)
        if rng.random() < 0.5:
            maps[number].put(key, step)
            models[number][key] = step
        elif rng.random() < 0.9:
            assert maps[number].pop(key) == models[number].pop(key, None)
        else:
            maps[number].set_last(step)
            models[number][maps[number].last_key()] = step
    assert [each.items() for each in maps] == [sorted(model.items()) for model in models]


def test_a_copy_shares_all_chunks_but_changed_ones() -> None:
    entries = IdMap()
    for key in range(10 * CHUNK_KEYS):
        entries.put(key, None)
    other = entries.copy()
    entries.pop(0)
    other.put(1, "new")
    is_shared = [one is another for one, another in zip(entries.chunks, other.chunks, strict=True)]
    assert is_shared == [False] + 9 * [True]
