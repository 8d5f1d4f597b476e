"""The hash table of large collections, compared with a dict; scans during changes; fair random keys."""

import functools
import random

import pytest
from librt.random import Random

from tests.support.amount import scaled
from tests.support.draws import count_draws
from trivet_node.keyspace.lazyfree import LazyFree
from trivet_node.keyspace.memory import MemoryUse
from trivet_node.values.buckets import Buckets
from trivet_node.values.hashing import hash_of_part, stable_hash
from trivet_wire.replies import ReplyBuffer


def table(count: int) -> Buckets:
    buckets = Buckets()
    for number in range(count):
        buckets.put(b"key:%d" % number, b"%d" % number)
    return buckets


@functools.cache
def colliding_keys() -> list[bytes]:
    """Return keys that share one bucket in every table of up to 64 buckets."""
    return [key for number in range(16_000) if stable_hash(key := b"%d" % number) % 64 == 37]


def check(buckets: Buckets, model: dict[bytes, object]) -> None:
    assert buckets.size == sum(buckets.bucket_lengths()) == len(model)
    assert sorted(buckets.keys()) == sorted(model)
    assert all(buckets.get(key) == value and buckets.has(key) for key, value in model.items())
    assert buckets.memory_bytes() == buckets.recount_bytes()


def random_value(rng: random.Random, kind: str) -> object:
    if kind == "mixed" and rng.random() < 0.4:
        return rng.choice((1.5, 7, rng.randbytes(rng.randrange(235, 260)), bytes(1000)))
    return rng.randbytes(rng.choice((0, 1, 8, 8, 20)))


@pytest.mark.long
@pytest.mark.parametrize("kind", ["short", "mixed", "colliding"])
@pytest.mark.parametrize("seed", range(scaled(1)))
def test_a_table_and_its_copies_behave_like_dicts(seed: int, kind: str) -> None:
    rng = random.Random(seed)
    keys = [b"", *(rng.randbytes(rng.choice((1, 2, 5, 16))) for _ in range(600))]
    if kind == "mixed":
        keys += [bytes(length) for length in range(200, 300)]
    elif kind == "colliding":
        keys[200:] = colliding_keys()
    buckets, model = Buckets(), dict[bytes, object]()
    copy, copied = buckets.copy(), dict(model)
    for step in range(8000):
        key = rng.choice(keys)
        assert (buckets.get(key), buckets.has(key)) == (model.get(key), key in model)
        # First it grows, then it shrinks.
        if rng.random() < (0.8 if step < 4000 else 0.1):
            value = random_value(rng, kind)
            if step % 2:
                assert buckets.put(key, value) == (key not in model)
            else:
                assert buckets.exchange(key, value) == model.get(key)
            model[key] = value
        else:
            assert buckets.pop(key) == (model.pop(key, None) is not None)
        assert not model or buckets.random_key(Random(step)) in model
        if model and step % 50 == 0:
            del model[buckets.pop_random(Random(step))]
        if step % 500 == 0:
            check(buckets, model)
            check(copy, copied)
            copy, copied = buckets.copy(), dict(model)
            if rng.random() < 0.5:
                buckets, copy = copy, buckets
    for key in list(model):
        assert buckets.pop(key)
    check(buckets, {})
    assert buckets.bucket_count() == 1


def table_of_many_pages() -> tuple[Buckets, dict[bytes, object]]:
    model: dict[bytes, object] = {b"%d" % number: bytes(230 if number % 20 else 300) for number in range(5000)}
    buckets = Buckets()
    for key, value in model.items():
        buckets.put(key, value)
    return buckets, model


@pytest.mark.long
def test_copies_share_their_pages_until_they_change() -> None:
    buckets, model = table_of_many_pages()
    copy, copied = buckets.copy(), dict(model)
    buckets.put(b"1", b"x" * 230)
    model[b"1"] = b"x" * 230
    (pages,), (copied_pages,) = buckets.part_lists(), copy.part_lists()
    assert sum(page is not other for page, other in zip(pages, copied_pages, strict=True)) == 1
    # One table gains pages, and the other loses them.
    for number in range(1000):
        value = model[b"new:%d" % number] = bytes(200 + number % 60)
        buckets.put(b"new:%d" % number, value)
    for key in list(copied)[500:]:
        assert copy.pop(key)
        del copied[key]
    check(buckets, model)
    check(copy, copied)


def test_pages_are_freed_in_steps_and_stay_valid_for_other_users() -> None:
    buckets, model = table_of_many_pages()
    assert sum(map(len, buckets.part_lists())) < buckets.bucket_count() / 50
    lazyfree = LazyFree(MemoryUse())
    lazyfree.discard_parts(buckets.part_lists(), buckets.memory_bytes())
    steps = 0
    while lazyfree.free_some(1000):
        steps += 1
    assert steps > 50
    assert lazyfree.freed_total >= buckets.bucket_count()
    check(buckets, model)


def test_keys_come_with_their_values() -> None:
    model = {b"%d" % number: b"v" * number for number in range(400)}
    buckets = Buckets()
    for key, value in model.items():
        buckets.put(key, value)
    pairs = buckets.pairs()
    assert pairs[::2] == buckets.keys()
    assert dict(zip(pairs[::2], pairs[1::2], strict=True)) == model


def test_a_long_value_is_never_copied() -> None:
    buckets, value = Buckets(), bytes(100_000)
    buckets.put(b"long", value)
    for number in range(500):
        buckets.put(b"%d" % number, b"short")
    for number in range(500):
        buckets.pop(b"%d" % number)
    assert buckets.get(b"long") is value


def test_a_member_that_is_added_again_changes_no_memory() -> None:
    """SADD does not tell the keyspace about it."""
    keys = [*colliding_keys(), *(bytes(length) for length in range(300, 400))]
    buckets = Buckets()
    for key in keys:
        buckets.put(key, b"")
    for key in keys[:220]:
        buckets.pop(key)
    before = buckets.copy().memory_bytes()
    assert not any(buckets.put(key, b"") for key in keys[220:])
    assert buckets.memory_bytes() == before


@pytest.mark.parametrize(("value_bytes", "overhead_bytes"), [(0, 8), (16, 10), (200, 24)])
def test_short_keys_need_little_memory_beyond_their_text(value_bytes: int, overhead_bytes: int) -> None:
    buckets = Buckets()
    for number in range(3000):
        buckets.put(b"%016d" % number, bytes(value_bytes))
    assert buckets.memory_bytes() / 3000 < 16 + value_bytes + overhead_bytes


@pytest.mark.long
def test_buckets_stay_small_and_disappear_again() -> None:
    buckets = table(20_000)
    assert max(buckets.bucket_lengths()) < 64
    for number in range(20_000):
        buckets.pop(b"key:%d" % number)
    assert buckets.bucket_count() == 1


@pytest.mark.long
@pytest.mark.parametrize("seed", range(scaled(1)))
def test_every_key_can_be_drawn_in_a_few_attempts_while_the_table_changes(seed: int) -> None:
    rng = random.Random(seed)
    buckets = table(8000)
    # Remove most keys, and add some again.
    for number in range(30_000):
        key = b"key:%d" % rng.randrange(8000)
        if number % 3:
            buckets.pop(key)
        else:
            buckets.put(key, b"")
    missing = set(buckets.keys())
    draws = 20 * len(missing)
    source = Random(seed)
    for _ in range(draws):
        missing.discard(buckets.random_key(source))
    assert not missing
    assert count_draws(source, seed) < 4 * draws


@pytest.mark.long
@pytest.mark.parametrize("stored", [20_000, 100, 0])
def test_reserved_buckets_are_used_or_removed(stored: int) -> None:
    buckets = table(10)
    copy = buckets.copy()
    buckets.reserve(20_000)
    reserved = buckets.bucket_count()
    assert reserved >= 20_000 // 32
    for number in range(stored):
        buckets.put(b"new:%d" % number, b"")
    assert buckets.bucket_count() < 1.2 * reserved
    buckets.trim()
    assert buckets.bucket_count() <= max(1, buckets.size // 4)
    assert sorted(buckets.keys()) == sorted([*copy.keys(), *(b"new:%d" % number for number in range(stored))])
    assert copy.size == 10


def test_a_table_is_filled_with_keys_of_all_kinds() -> None:
    model = {**dict.fromkeys(colliding_keys(), b"7"), b"": b"", b"long" * 70: b"x", b"number": 1.5, b"short": b"y"}
    buckets = Buckets()
    buckets.fill([*model] * 2, [*model.values()] * 2)
    assert sorted(buckets.keys()) == sorted(model)
    assert {key: buckets.get(key) for key in model} == model
    assert buckets.size == sum(buckets.bucket_lengths()) == len(model)
    assert buckets.memory_bytes() == buckets.recount_bytes()
    assert all(buckets.pop(key) for key in model)


def test_a_copy_is_its_own() -> None:
    buckets = table(1000)
    copy = buckets.copy()
    copy.pop(b"key:1")
    copy.put(b"new", 1)
    assert buckets.has(b"key:1")
    assert not buckets.has(b"new")
    assert copy.size == buckets.size == 1000


@pytest.mark.parametrize("seed", range(scaled(2)))
def test_a_scan_returns_every_key_that_stays(seed: int) -> None:
    rng = random.Random(seed)
    buckets = table(rng.choice((10, 500, 2000)))
    steady = set(buckets.keys())
    found: list[bytes] = []
    cursor = buckets.scan(0, found)
    extra = 0
    growing = True
    while cursor != 0:
        if rng.random() < 0.1:
            growing = not growing
        for _ in range(rng.randrange(100)):
            if growing:
                buckets.put(b"extra:%d" % extra, b"")
                extra += 1
            elif extra:
                extra -= 1
                buckets.pop(b"extra:%d" % extra)
        cursor = buckets.scan(cursor, found)
    assert steady <= set(found)


@pytest.mark.parametrize("count", [1, 40, 2**63 - 1])
def test_a_written_scan_has_the_keys_and_cursors_of_a_collected_one(count: int) -> None:
    buckets = table(300)
    for number in range(0, 300, 7):
        buckets.put(b"key:%d" % number, bytes(300))
    cursor = 2**64 - 2**32
    while cursor != 0:
        written, expected, pairs = ReplyBuffer(), ReplyBuffer(), list[bytes]()
        buckets.write_scan(cursor, count, written, True)
        while (cursor := buckets.scan(cursor, pairs, True)) != 0 and len(pairs) < 2 * count:
            pass
        expected.array(2)
        expected.bulk(b"%d" % cursor)
        expected.bulk_array(pairs)
        assert written.take() == expected.take()


def test_a_scan_of_a_resting_table_returns_each_key_once() -> None:
    buckets = table(1234)
    found: list[bytes] = []
    cursor = buckets.scan(0, found)
    while cursor != 0:
        cursor = buckets.scan(cursor, found)
    assert sorted(found) == sorted(buckets.keys())


@pytest.mark.parametrize(
    ("key", "expected"),
    [
        (b"", 0),
        (b"key", 695349047854730923),
        (b"key:1", 3571382412385556942),
        (b"\xff" * 8, 3122411493253385307),
        (b"user:1000:name", 1933120006991223758),
    ],
)
def test_the_hash_is_the_same_compiled_and_interpreted(key: bytes, expected: int) -> None:
    assert stable_hash(key) == hash_of_part(b"before" + key + b"behind", 6, 6 + len(key)) == expected


@pytest.mark.parametrize("form", [b"%d", b"%05d", b"user:%d", b"{tag}:item:%09d", b"%d:a key with a long name"])
def test_numbered_keys_have_evenly_distributed_hashes(form: bytes) -> None:
    counts = [0] * 1024
    for number in range(20_000):
        counts[stable_hash(form % number) % len(counts)] += 1
    mean = 20_000 / len(counts)
    assert sum((count - mean) ** 2 / mean for count in counts) < 1.2 * len(counts)


@pytest.mark.long
def test_draws_are_fair() -> None:
    # 200 keys leave the table half divided: the sizes of the buckets differ by a factor of two.
    buckets = table(200)
    for number in range(0, 200, 7):
        buckets.put(b"key:%d" % number, bytes(300))
    rng = Random(7)
    counts: dict[bytes, int] = {}
    for _ in range(100_000):
        key = buckets.random_key(rng)
        counts[key] = counts.get(key, 0) + 1
    assert len(counts) == 200
    chi_squared = sum((count - 500) ** 2 / 500 for count in counts.values())
    # With 199 degrees of freedom, chance exceeds 290 once in 25,000 runs.
    assert chi_squared < 290
