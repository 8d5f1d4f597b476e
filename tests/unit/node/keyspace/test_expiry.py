"""A cycle of active expiry does a limited amount of work, however many keys have expired."""

import pytest

from tests.support.amount import scaled
from trivet_node.keyspace.databases import flush_database, swap_databases
from trivet_node.keyspace.expiry import CYCLE_KEYS, expire_cycle
from trivet_node.keyspace.keyspace import EXPIRE_HIDES, Database, Keyspace

pytestmark = pytest.mark.long

NOW_MS = 1_000_000


def make() -> tuple[Keyspace, Database]:
    # By slot, so that a hash tag puts many keys into one.
    keyspace = Keyspace(16, by_slot=True)
    keyspace.now_ms = NOW_MS
    return keyspace, keyspace.database(0)


def fill(database: Database, count: int, expires_at_ms: int, form: bytes = b"key:%d") -> None:
    for number in range(count):
        key = form % number
        database.put(key, number)
        database.set_expiry(key, expires_at_ms)


def cycles_until_done(keyspace: Keyspace) -> int:
    """Run cycles until no expired key is left, and check that none has deleted more keys than allowed."""
    cycles = 0
    while True:
        before = keyspace.expired_total
        more = expire_cycle(keyspace)
        cycles += 1
        assert keyspace.expired_total - before <= CYCLE_KEYS
        if not more:
            return cycles


def test_many_keys_of_one_second_go_in_small_pieces() -> None:
    keyspace, database = make()
    count = scaled(50 * CYCLE_KEYS)
    fill(database, count, NOW_MS + 500)
    assert not expire_cycle(keyspace)
    assert database.size == count
    keyspace.now_ms = NOW_MS + 501
    cycles = cycles_until_done(keyspace)
    assert cycles > count // (2 * CYCLE_KEYS)
    assert (database.size, database.table.expiring, keyspace.expired_total) == (0, 0, count)


def test_a_slot_crowded_by_a_hash_tag_is_worked_off_as_well() -> None:
    keyspace, database = make()
    count = scaled(12 * CYCLE_KEYS)
    fill(database, count, NOW_MS + 500, b"{tag}%d")
    fill(database, count, NOW_MS + 900, b"{tag}later:%d")
    fill(database, count, NOW_MS + 500, b"{other}%d")
    keyspace.now_ms = NOW_MS + 501
    cycles = cycles_until_done(keyspace)
    assert cycles >= 2 * count // CYCLE_KEYS
    assert database.size == count
    keyspace.now_ms = NOW_MS + 901
    cycles_until_done(keyspace)
    assert (database.size, database.table.expiring) == (0, 0)


def test_expiry_times_set_while_a_crowd_is_worked_off_are_not_forgotten() -> None:
    keyspace, database = make()
    fill(database, 3 * CYCLE_KEYS, NOW_MS + 10, b"{tag}%d")
    keyspace.now_ms = NOW_MS + 11
    assert expire_cycle(keyspace)
    fill(database, 10, NOW_MS + 20, b"{tag}new:%d")
    cycles_until_done(keyspace)
    assert database.size == 10
    keyspace.now_ms = NOW_MS + 21
    cycles_until_done(keyspace)
    assert database.size == 0


def test_a_crowd_that_is_flushed_or_swapped_meanwhile() -> None:
    keyspace, database = make()
    fill(database, 3 * CYCLE_KEYS, NOW_MS + 10, b"{tag}%d")
    keyspace.now_ms = NOW_MS + 11
    assert expire_cycle(keyspace)
    swap_databases(keyspace, 0, 1)
    other = keyspace.database(1)
    assert expire_cycle(keyspace)
    assert CYCLE_KEYS <= other.size < 2 * CYCLE_KEYS
    flush_database(other)
    assert not expire_cycle(keyspace)
    assert keyspace.size() == 0


def test_only_expired_keys_are_deleted_in_every_database() -> None:
    keyspace, database = make()
    other = keyspace.database(5)
    fill(database, 500, NOW_MS + 10)
    fill(other, 500, NOW_MS + 20)
    for number in range(500):
        database.put(b"stays:%d" % number, number)
    keyspace.now_ms = NOW_MS + 11
    cycles_until_done(keyspace)
    assert (database.size, other.size) == (500, 500)
    keyspace.now_ms = NOW_MS + 21
    cycles_until_done(keyspace)
    assert (database.size, other.size) == (500, 0)


def test_an_expiry_time_brought_forward_is_noticed() -> None:
    keyspace, database = make()
    fill(database, 100, NOW_MS + 1000)
    assert not expire_cycle(keyspace)
    database.set_expiry(b"key:7", NOW_MS + 1)
    keyspace.now_ms = NOW_MS + 2
    assert not expire_cycle(keyspace)
    assert database.size == 99


@pytest.mark.parametrize("later_ms", [1, 10_000])
def test_a_replica_deletes_nothing(later_ms: int) -> None:
    keyspace, database = make()
    fill(database, 100, NOW_MS)
    keyspace.expire_mode = EXPIRE_HIDES
    keyspace.now_ms = NOW_MS + later_ms
    assert not expire_cycle(keyspace)
    assert database.size == 100
