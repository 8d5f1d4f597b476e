"""The table of keys while its segments split, join and move, also under one hash tag."""

import itertools
import random
from collections import Counter
from collections.abc import Callable, Iterable

import pytest
from librt.random import Random
from librt.strings import BytesWriter

from tests.support.amount import scaled
from trivet_node.cluster.slots import slot_flags
from trivet_node.keyspace.databases import end_snapshot, new_staging_keyspace, start_snapshot
from trivet_node.keyspace.entries import key_of, new_entry, value_of
from trivet_node.keyspace.expiry import expire_cycle
from trivet_node.keyspace.key_table import KeyTable
from trivet_node.keyspace.keyspace import Database, Keyspace
from trivet_node.keyspace.prefetch import Prefetcher
from trivet_node.keyspace.sampling import Sampler
from trivet_node.keyspace.scan import FIRST_CURSOR, KeySearch
from trivet_node.keyspace.segments import NO_ROW, SEGMENT_KEYS, Segment
from trivet_node.keyspace.slot_migration import adopt_slots, drop_slots, keys_in_slot
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_wire.slots import SLOT_COUNT, key_slot

pytestmark = pytest.mark.long

MANY = 6 * SEGMENT_KEYS
# The slot of the keys with {tag}, as adopt_slots() and drop_slots() expect it.
TAG_SLOT = slot_flags(1 << int(key_slot(b"tag")))


def keyspace_with(form: bytes, count: int) -> tuple[Keyspace, Database]:
    """Return a keyspace whose first database has `count` keys."""
    keyspace = Keyspace(1, by_slot=True)
    database = keyspace.database(0)
    fill(database, form, range(count))
    return keyspace, database


def fill(database: Database, form: bytes, numbers: Iterable[int]) -> None:
    for number in numbers:
        database.put(form % number, number)


def expire_all(keyspace: Keyspace) -> None:
    for _ in range(MANY):
        if not expire_cycle(keyspace):
            return


def neighbor_of(tag: bytes) -> bytes:
    """Return another tag whose slot is near."""
    group = int(key_slot(tag)) >> 4
    tags = map(b"%d".__mod__, itertools.count())
    return next(other for other in tags if key_slot(other) >> 4 == group and key_slot(other) != key_slot(tag))


def test_no_segment_gets_large() -> None:
    _, database = keyspace_with(b"{tag}%d", MANY)
    assert max(segment.size for segment in database.table.segments) <= SEGMENT_KEYS
    assert all(database.find(b"{tag}%d" % number) == number for number in range(MANY))
    assert len(set(keys_in_slot(database, int(key_slot(b"tag")), MANY + 1))) == MANY
    for number in range(0, MANY, 2):
        assert database.delete(b"{tag}%d" % number)
    assert database.size == MANY // 2


def scan_keys(table: KeyTable, cursor: int, count: int, found: list[bytes]) -> int:
    search = KeySearch(table, b"*", 0)
    cursor = search.read_some(cursor, count)
    found += map(key_of, search.found)
    return cursor


def scan_all(database: Database, count: int, between: Callable[[], None]) -> list[list[bytes]]:
    """Return the keys that each call of SCAN returns. Call `between` after each."""
    replies: list[list[bytes]] = []
    cursor = 0
    while cursor != 0 or not replies:
        replies.append([])
        cursor = scan_keys(database.table, cursor, count, replies[-1])
        between()
    return replies


def test_a_scan_returns_every_key_once_while_its_slot_grows() -> None:
    _, database = keyspace_with(b"{tag}%d", SEGMENT_KEYS)
    added = itertools.count(SEGMENT_KEYS)
    replies = scan_all(database, 100, lambda: fill(database, b"{tag}%d", itertools.islice(added, 100)))
    counts = Counter(itertools.chain(*replies))
    assert len(database.table.segments) > 1
    assert all(counts[b"{tag}%d" % number] == 1 for number in range(SEGMENT_KEYS))


def test_calls_of_scan_return_as_many_keys_of_a_large_slot_as_asked_for() -> None:
    _, database = keyspace_with(b"{tag}%d", 2 * SEGMENT_KEYS)
    replies = scan_all(database, 50, lambda: None)
    assert max(map(len, replies)) < 60
    assert sum(map(len, replies)) == len(set(itertools.chain(*replies))) == 2 * SEGMENT_KEYS


def test_the_growth_of_a_slot_does_not_affect_a_snapshot() -> None:
    keyspace, database = keyspace_with(b"{tag}%d", SEGMENT_KEYS)
    snapshot = start_snapshot(keyspace)
    fill(database, b"{tag}%d", range(SEGMENT_KEYS, MANY))
    for number in range(0, MANY, 3):
        database.delete(b"{tag}%d" % number)
    for number in range(1, MANY, 3):
        database.put(b"{tag}%d" % number, b"new")
    saved = snapshot.databases[0]
    found: dict[bytes, object] = {}
    while saved.next_segment():
        for position, key in enumerate(saved.keys):
            value = saved.value(position)
            if value is not None:
                assert key not in found
                found[key] = value
    assert found == {b"{tag}%d" % number: number for number in range(SEGMENT_KEYS)}


@pytest.mark.parametrize("present", [100, MANY])
def test_a_large_slot_moves_beside_keys_of_a_near_slot(present: int) -> None:
    other = neighbor_of(b"tag")
    keyspace, database = keyspace_with(b"{%s}%%d" % other, present)
    fill(database, b"{tag}%d", range(MANY, MANY + 50))
    staged = new_staging_keyspace(keyspace)
    fill(staged.database(0), b"{tag}%d", range(2 * SEGMENT_KEYS))
    assert adopt_slots(keyspace, staged, TAG_SLOT) == 2 * SEGMENT_KEYS
    assert all(database.find(b"{tag}%d" % number) == number for number in range(2 * SEGMENT_KEYS))
    assert all(database.find(b"{%s}%d" % (other, number)) == number for number in range(present))
    assert database.size == present + 2 * SEGMENT_KEYS
    keyspace.check_invariants()
    assert drop_slots(keyspace, TAG_SLOT) == 2 * SEGMENT_KEYS
    assert database.size == present


def test_a_large_slot_expires_and_moves_with_its_expiry_times() -> None:
    keyspace = Keyspace(1, by_slot=True)
    database = keyspace.database(0)
    staged = new_staging_keyspace(keyspace)
    for number in range(MANY):
        staged.database(0).put(b"{tag}%d" % number, number)
        staged.database(0).set_expiry(b"{tag}%d" % number, 100 * (1 + number % 4))
    adopt_slots(keyspace, staged, TAG_SLOT)
    snapshot = start_snapshot(keyspace)
    for now_ms in range(1, 6):
        keyspace.now_ms = 100 * now_ms
        expire_all(keyspace)
        assert database.size == database.table.expiring == (5 - now_ms) * MANY // 4
    saved = snapshot.databases[0]
    expected = {b"{tag}%d" % number: 100 * (1 + number % 4) for number in range(MANY)}
    while saved.next_segment():
        for position, key in enumerate(saved.keys):
            assert saved.expires_at_ms(position) == expected.pop(key)
    assert not expected


def test_the_expiry_times_of_a_slot_are_split_while_they_are_checked() -> None:
    keyspace = Keyspace(1, by_slot=True)
    database = keyspace.database(0)
    for number in range(MANY):
        database.put(b"{tag}%d" % number, number)
        database.set_expiry(b"{tag}%d" % number, 0 if number == 0 else 10)
        if number == SEGMENT_KEYS - 1:
            keyspace.now_ms = 1
            assert expire_cycle(keyspace, 1)
    keyspace.now_ms = 11
    expire_all(keyspace)
    assert database.size == 0


def test_keys_of_small_and_large_segments_are_drawn_equally_often() -> None:
    _, database = keyspace_with(b"{tag}%d", 1000)
    fill(database, b"key:%d", range(1000, 4000))
    sampler, choice = Sampler(False), Random(1)
    segments = [sampler.draw_segment(database.table, choice) for _ in range(4000)]
    quarters = Counter(value_of(one.entries[sampler.draw_row(one, choice)]) // 1000 for one in segments)
    assert all(880 < quarters[quarter] < 1120 for quarter in range(4))


def test_a_scan_continues_on_a_node_with_other_segments() -> None:
    nodes = [keyspace_with(b"key:%d", count)[1] for count in (2000, MANY)]
    found, cursor = [], 0
    for database in itertools.cycle(nodes):
        if (cursor := scan_keys(database.table, cursor, 30, found)) == 0:
            break
    assert len(found) == len(set(found))
    assert set(found) >= {b"key:%d" % number for number in range(2000)}


@pytest.mark.parametrize("count", [1, 10, 700])
def test_each_call_of_scan_returns_the_lowest_codes_that_are_left(count: int) -> None:
    _, database = keyspace_with(b"key:%d", 500)
    fill(database, b"{tag}%d", range(SEGMENT_KEYS))
    codes = sorted(database.table.code_of(key) for key, _ in database.table.items())
    replies = [sorted(map(database.table.code_of, keys)) for keys in scan_all(database, count, lambda: None) if keys]
    assert replies == [codes[start : start + count] for start in range(0, len(codes), count)]


def test_a_cursor_of_an_earlier_release_misses_no_key() -> None:
    found = []
    assert scan_keys(keyspace_with(b"key:%d", 100)[1].table, FIRST_CURSOR - 1, 100, found) == 0
    assert len(found) == 100


def test_a_snapshot_counts_each_string_that_it_keeps_once() -> None:
    keyspace, database = keyspace_with(b"%d", 0)
    for turn in range(3):
        for number in range(100):
            database.put(b"%d" % number, bytes(1000))
        if turn == 0:
            snapshot = start_snapshot(keyspace)
    assert 100_000 < snapshot.preserved_bytes() < 120_000


def test_keys_with_the_same_code() -> None:
    segment, rng, present = Segment(0, 4), random.Random(1), set()
    for step in range(5000):
        number = rng.randrange(600)
        row = segment.find(number % 4, b"%d" % number)
        assert (row != NO_ROW) == (number in present)
        if row == NO_ROW:
            segment.add(number % 4, new_entry(b"%d" % number, number, BytesWriter()), NO_EXPIRY, 0)
        else:
            assert value_of(segment.entries[row]) == number
            segment.remove(row)
        present ^= {number}
        if step % 500 == 0:
            segment = segment.copy()
            segment.check_invariants()


def test_more_keys_with_the_same_code_than_a_cell_can_number() -> None:
    segment, writer = Segment(0, 1 << 20), BytesWriter()
    codes = [7] * 32_760 + list(range(100, 130))
    for number, code in enumerate(codes):
        segment.add(code, new_entry(b"%d" % number, number, writer), NO_EXPIRY, 0)
    for number in range(0, 40, 2):
        segment.remove(segment.find(7, b"%d" % number))
    for number, code in list(enumerate(codes))[32_700:]:
        assert value_of(segment.entries[segment.find(code, b"%d" % number)]) == number
    assert segment.size == len(codes) - 20


def test_only_segments_with_many_expiring_keys_have_a_column_for_the_times() -> None:
    keyspace, database = keyspace_with(b"%d", 500)
    without_times = database.table.overhead_bytes()
    for number in range(50):
        database.set_expiry(b"%d" % number, 2**62)
    assert 500 * 8 <= database.table.overhead_bytes() - without_times < 600 * 8
    keyspace.check_invariants()
    for number in range(50):
        database.clear_expiry(b"%d" % number)
    for number in range(500, 560):
        database.put(b"%d" % number, b"")
    assert database.table.overhead_bytes() - without_times < 500 * 8
    keyspace.check_invariants()


@pytest.mark.parametrize("seed", range(3))
def test_rows_keep_their_usage_for_years(seed: int) -> None:
    rng, now_ms, day_ms = random.Random(seed), 1_700_000_000_000, 86_400_000
    segment, expected = Segment(0, 64), {}
    for _ in range(300):
        now_ms += rng.choice([1, 999, day_ms, 20 * day_ms])
        code, counter = rng.randrange(64), rng.randrange(256)
        used_ms = now_ms - rng.choice([0, 0, rng.randrange(1000 * day_ms)])
        expected[code] = used_ms, counter
        if (row := segment.find(code, b"%d" % code)) != NO_ROW:
            segment.set_usage(row, used_ms << 8 | counter)
        else:
            other = Segment(0, 64)
            other.add(code, new_entry(b"%d" % code, b"", BytesWriter()), NO_EXPIRY, used_ms << 8 | counter)
            segment.add_rows(other, [0])
        for row in range(segment.size):
            used_ms, counter = expected[segment.code(row)]
            assert segment.usage(row) & 255 == counter
            assert 0 <= used_ms - (segment.usage(row) >> 8) < (1 if now_ms - used_ms < 11 * day_ms else 1000)


@pytest.mark.parametrize("key", [b"", b"k" * 127, b"k" * 128])
def test_values_keep_their_type(key: bytes) -> None:
    keyspace, database = keyspace_with(b"%d", 3)
    for value in (b"", b"12", 12, -113, -(2**63), 2**63 - 1, b"v" * 1024, b"v" * 1025, bytearray(b"v")):
        database.put(key, value, 2**63 - 1)
        Prefetcher().load(database.table, [key, b"missing", b"1"])
        assert (database.find(key), type(database.find(key))) == (value, type(value))
        assert database.expires_at_ms(key) == 2**63 - 1
        keyspace.check_invariants()


@pytest.mark.parametrize("seed", range(scaled(1)))
def test_the_table_equals_a_model_while_it_grows_shrinks_and_is_saved(seed: int) -> None:
    rng = random.Random(seed)
    keyspace, database = keyspace_with(b"%d", 0)
    model, readers = {}, []

    def store(target, slots):
        for _ in range(3000):
            key = rng.choice((b"%d", b"{tag}%d")) % rng.randrange(6000)
            if slots[key_slot(key)]:
                model[key] = (bytes(rng.choice((1, 40, 1100))), rng.choice((NO_EXPIRY, keyspace.now_ms + 150)))
                target.put(key, *model[key])

    def read_some():
        for reader in readers[:]:
            snapshot, expected = reader
            saved = snapshot.databases[0]
            if not saved.next_segment():
                assert not expected
                end_snapshot(keyspace, snapshot)
                readers.remove(reader)
            for position, key in enumerate(saved.keys):
                assert (saved.value(position), saved.expires_at_ms(position)) == expected.pop(key)

    for action in rng.choices(("store", "delete", "move", "expire"), (3, 1, 2, 1), k=14):
        if action == "store":
            store(database, b"\1" * SLOT_COUNT)
        elif action == "delete":
            for key in rng.sample(list(model), len(model) * 9 // 10):
                assert database.delete(key)
                del model[key]
        elif action == "move":
            width = rng.choice((1, 5000, 13000))
            slots = bytes(slot // width % 2 == 0 for slot in range(SLOT_COUNT))
            model = {key: held for key, held in model.items() if not slots[key_slot(key)]}
            staged = new_staging_keyspace(keyspace)
            store(staged.database(0), slots)
            adopt_slots(keyspace, staged, slots)
        else:
            keyspace.now_ms += 100
            expire_all(keyspace)
            model = {key: held for key, held in model.items() if not 0 <= held[1] < keyspace.now_ms}
        keyspace.check_invariants()
        assert {key: (value, database.expires_at_ms(key)) for key, value in database.table.items()} == model
        if model and len(readers) < 2:
            readers.append((start_snapshot(keyspace), dict(model)))
        read_some()
    while readers:
        read_some()


def test_codes_are_the_same_in_all_builds_and_releases() -> None:
    keys = (b"\xff" * 7, b"\xff" * 8, b"user:{1234567}:profile")
    codes = [Keyspace(1, by_slot).database(0).table.code_of(key) for by_slot in (False, True) for key in keys]
    assert codes == [50890284944643, 13995470689306, 16406655222457, 55726418119939, 42750276736026, 7520367887033]


@pytest.mark.parametrize("seed", range(2))
def test_expiry_times_survive_the_moves_between_list_and_column(seed: int) -> None:
    rng = random.Random(seed)
    keyspace, database = keyspace_with(b"key:%d", 0)
    model: dict[bytes, int] = {}
    for share in (0.01, 0.06, 0.0, 0.5, 0.0, 0.02):
        snapshot = start_snapshot(keyspace)
        for number in rng.sample(range(1600), 1600):
            key = b"key:%d" % number
            if rng.random() < (0.7 if share == 0.5 else 0.2):
                assert database.delete(key) == (model.pop(key, None) is not None)
            else:
                model[key] = 10**13 + rng.randrange(10**6) if rng.random() < share else NO_EXPIRY
                database.put(key, b"v", model[key])
        end_snapshot(keyspace, snapshot)
        keyspace.check_invariants()
        assert {key: database.expires_at_ms(key) for key in model} == model
        assert sorted(database.table.some_expiry_times(1600)) == sorted(ms for ms in model.values() if ms != NO_EXPIRY)


@pytest.mark.parametrize("expiring", [0, 1, 200])
def test_prefetching_leaves_keys_with_and_without_expiry_times_as_they_are(expiring: int) -> None:
    keyspace, database = keyspace_with(b"%d", 200)
    for number in range(expiring):
        database.set_expiry(b"%d" % number, 1000)
    Prefetcher().load(database.table, [b"0", b"199", b"missing"], True)
    assert (database.size, database.table.expiring) == (200, expiring)
    keyspace.check_invariants()
