"""The keyspace, compared with a simple model, and its guarantees one by one."""

import random

import pytest

from tests.support.amount import scaled
from trivet_node.keyspace.databases import flush_all, flush_database, swap_databases
from trivet_node.keyspace.keyspace import EXPIRE_HIDES, EXPIRE_WAITS, Database, Keyspace
from trivet_node.keyspace.slot_migration import keys_in_slot
from trivet_node.keyspace.watches import Watch
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.hashes import Hash, from_pairs
from trivet_wire.slots import SLOT_COUNT, key_slot

NOW_MS = 1_000_000


def make() -> tuple[Keyspace, Database]:
    keyspace = Keyspace(16)
    keyspace.now_ms = NOW_MS
    return keyspace, keyspace.database(0)


class Model:
    """A database as values and expiry times. Expired keys are dropped on access."""

    def __init__(self) -> None:
        self.now_ms = NOW_MS
        self.values: dict[bytes, object] = {}
        self.expiry_times: dict[bytes, int] = {}

    def find(self, key: bytes) -> object:
        if self.expiry_times.get(key, self.now_ms) < self.now_ms:
            self.delete(key)
        return self.values.get(key)

    def put(self, key: bytes, value: object) -> None:
        self.values[key] = value
        self.expiry_times.pop(key, None)

    def delete(self, key: bytes) -> bool:
        self.expiry_times.pop(key, None)
        return self.values.pop(key, None) is not None


@pytest.mark.parametrize("seed", range(scaled(1)))
def test_behaves_as_a_dictionary_with_expiry_times(seed: int) -> None:
    rng = random.Random(seed)
    keyspace, database = make()
    model = Model()
    for step in range(4000):
        key = b"k%d" % rng.randrange(40)
        action = rng.randrange(6)
        if action == 0:
            database.put(key, step)
            model.put(key, step)
        elif action == 1:
            assert database.find(key) == model.find(key)
        elif action == 2:
            alive = model.find(key) is not None
            assert database.delete(key) == alive
            model.delete(key)
        elif action == 3 and model.find(key) is not None:
            expires_at_ms = model.now_ms + rng.randrange(50)
            database.set_expiry(key, expires_at_ms)
            model.expiry_times[key] = expires_at_ms
        elif action == 4 and model.find(key) is not None:
            assert database.clear_expiry(key) == (model.expiry_times.pop(key, None) is not None)
        elif action == 5:
            model.now_ms += rng.randrange(5)
            keyspace.now_ms = model.now_ms
        if step % 100 == 0:
            keyspace.check_invariants()
    assert {key for key in (b"k%d" % n for n in range(40)) if database.find(key) is not None} == {
        key for key in list(model.values) if model.find(key) is not None
    }
    assert {key: database.expires_at_ms(key) for key in model.values} == {
        key: model.expiry_times.get(key, NO_EXPIRY) for key in model.values
    }


def test_a_key_lives_in_the_millisecond_of_its_expiry_time() -> None:
    keyspace, database = make()
    database.put(b"k", 1)
    database.set_expiry(b"k", NOW_MS)
    assert database.find(b"k") == 1
    keyspace.now_ms = NOW_MS + 1
    assert database.find(b"k") is None
    assert database.size == 0
    assert keyspace.expired_total == 1


def test_a_new_value_over_an_expired_key_is_reported_as_two_changes() -> None:
    keyspace, database = make()
    keyspace.report_expired = True
    database.put(b"k", 1)
    database.set_expiry(b"k", NOW_MS)
    keyspace.now_ms = NOW_MS + 1
    database.put(b"k", 2)
    assert keyspace.expired == [(0, b"k", [])]
    assert database.find(b"k") == 2
    assert database.expires_at_ms(b"k") == NO_EXPIRY


def test_a_replica_hides_expired_keys() -> None:
    keyspace, database = make()
    database.put(b"k", 1)
    database.set_expiry(b"k", NOW_MS)
    keyspace.now_ms = NOW_MS + 1
    keyspace.expire_mode = EXPIRE_HIDES
    assert database.find(b"k") is None
    assert database.size == 1
    keyspace.expire_mode = EXPIRE_WAITS
    assert database.find(b"k") == 1
    assert keyspace.expired_total == 0


def test_only_reads_of_clients_count_as_hits_and_misses() -> None:
    keyspace, database = make()
    database.put(b"k", 1)
    database.find(b"k")
    database.find(b"none")
    assert (keyspace.hits, keyspace.misses) == (0, 0)
    database.read(b"k")
    database.read_without_touch(b"k")
    database.read(b"none")
    assert (keyspace.hits, keyspace.misses) == (2, 1)


@pytest.mark.long
def test_keys_are_found_and_counted_by_slot() -> None:
    keyspace = Keyspace(16, by_slot=True)
    database = keyspace.database(0)
    keys = [b"%d" % number for number in range(5000)]
    for key in keys:
        database.put(key, 1)
        database.put(key, 2)
    for key in keys[::3]:
        database.delete(key)
    expected: dict[int, set[bytes]] = {}
    for number, key in enumerate(keys):
        if number % 3 != 0:
            expected.setdefault(int(key_slot(key)), set()).add(key)
    for slot in range(SLOT_COUNT):
        assert set(keys_in_slot(database, slot, len(keys))) == expected.get(slot, set())
        assert database.table.slot_sizes[slot] == len(expected.get(slot, set()))
    swap_databases(keyspace, 0, 1)
    assert sum(database.table.slot_sizes) == 0
    assert sum(keyspace.database(1).table.slot_sizes) == database.size + keyspace.size()
    flush_all(keyspace)
    assert sum(keyspace.database(1).table.slot_sizes) == 0


def test_no_more_keys_of_a_slot_than_asked_for() -> None:
    database = Keyspace(16, by_slot=True).database(0)
    for number in range(10):
        database.put(b"{tag}%d" % number, number)
    assert [len(keys_in_slot(database, int(key_slot(b"tag")), limit)) for limit in (0, 1, 9, 11)] == [0, 1, 9, 10]


def test_equal_keys_of_different_identity_share_a_slot() -> None:
    _, database = make()
    database.put(b"some-key", 1)
    assert database.find(bytes(bytearray(b"some-key"))) == 1
    assert database.find(b"other") is None
    assert database.find(bytes(bytearray(b"some-key"))) == 1


@pytest.mark.parametrize("change", ["put", "replace", "modified", "delete", "set_expiry", "flush", "swap"])
def test_a_change_breaks_watches_on_the_key_only(change: str) -> None:
    keyspace, database = make()
    database.put(b"k", 1)
    database.put(b"other", 1)
    watch, bystander = Watch(), Watch()
    database.watch(b"k", watch)
    database.watch(b"missing", bystander)
    if change == "flush":
        flush_all(keyspace)
    elif change == "swap":
        swap_databases(keyspace, 0, 3)
    elif change == "set_expiry":
        database.set_expiry(b"k", NOW_MS + 1)
    elif change in ("put", "replace"):
        getattr(database, change)(b"k", 2)
    else:
        getattr(database, change)(b"k")
    assert watch.broken
    assert not bystander.broken


def test_an_expired_key_that_was_watched_so_may_vanish() -> None:
    keyspace, database = make()
    watches = [Watch() for _ in range(3)]
    for number, watch in enumerate(watches):
        key = b"k%d" % number
        database.put(key, 1)
        database.set_expiry(key, NOW_MS)
        keyspace.now_ms = NOW_MS + 1
        database.watch(key, watch)
        keyspace.now_ms = NOW_MS
    keyspace.now_ms = NOW_MS + 1
    assert database.find(b"k0") is None
    database.put(b"k1", 2)
    flush_all(keyspace)
    assert [watch.broken for watch in watches] == [False, True, False]


def test_swapped_databases_exchange_everything() -> None:
    keyspace, database = make()
    database.put(b"k", 1)
    database.set_expiry(b"k", NOW_MS + 5)
    swap_databases(keyspace, 0, 1)
    assert (database.size, database.table.expiring) == (0, 0)
    other = keyspace.database(1)
    assert (other.size, other.find(b"k"), other.expires_at_ms(b"k")) == (1, 1, NOW_MS + 5)


def calls_to_free(keyspace: Keyspace) -> int:
    """Free all deleted values. Return how many steps that takes."""
    calls = 1
    while keyspace.lazyfree.free_some(1000):
        calls += 1
    return calls


@pytest.mark.long
def test_flushed_values_are_freed_in_bounded_pieces() -> None:
    keyspace, database = make()
    for number in range(10_000):
        database.put(b"%d" % number, number)
    for number in range(5_000):
        database.put(b"{crowd}%d" % number, number)
    flush_all(keyspace)
    assert database.size == 0
    assert 15 <= calls_to_free(keyspace) <= 40
    assert not keyspace.lazyfree.free_some(1000)


def huge_hash(count: int) -> Hash:
    return from_pairs([b"%d" % number for number in range(2 * count)], EncodingLimits())


@pytest.mark.long
@pytest.mark.parametrize("lose", ["delete", "expire", "put", "flush"])
def test_huge_values_are_freed_in_bounded_pieces(lose: str) -> None:
    keyspace, database = make()
    database.put(b"small", huge_hash(10))
    database.put(b"k", huge_hash(20_000))
    if lose == "delete":
        database.delete(b"small")
        assert not keyspace.lazyfree.free_some(1000)
        database.delete(b"k")
    elif lose == "expire":
        database.expire(b"k")
    elif lose == "put":
        database.put(b"k", b"another")
    else:
        flush_database(database)
    assert 15 <= calls_to_free(keyspace) <= 60


@pytest.mark.long
def test_flushed_values_of_medium_size_are_freed_in_bounded_pieces() -> None:
    keyspace, database = make()
    for number in range(100):
        database.put(b"%d" % number, huge_hash(600))
    flush_all(keyspace)
    assert calls_to_free(keyspace) >= 15


def test_a_discarded_value_that_is_still_used_stays_whole() -> None:
    keyspace, database = make()
    value = huge_hash(5_000)
    database.put(b"k", value)
    database.delete(b"k")
    database.put(b"renamed", value)
    while keyspace.lazyfree.free_some(100):
        pass
    assert len(value.fields()) == len(value) == 5_000
    # Storing the same object again does not discard the old value.
    database.put(b"renamed", value)
    assert not keyspace.lazyfree.free_some(100)
