"""Expiry times of fields, compared with a dict, below and above the size from which they need several buckets."""

import random
from collections import Counter

import pytest
from librt.random import Random

from tests.support.draws import count_draws
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.expiry_times import NEVER_MS, NO_EXPIRY, ExpiryTimes
from trivet_node.values.hashes import Hash, from_pairs


def check(expiry_times: ExpiryTimes, model: dict[bytes, int], now_ms: int) -> None:
    assert len(expiry_times) == len(model)
    assert expiry_times.first_ms() == min(model.values(), default=NEVER_MS)
    assert expiry_times.memory_bytes() == expiry_times.recount_bytes()
    due = sorted(name for name, expires_at_ms in model.items() if expires_at_ms < now_ms)
    assert sorted(expiry_times.due(now_ms)) == due
    assert (expiry_times.has_due(now_ms), expiry_times.all_due(now_ms)) == (bool(due), len(due) == len(model))
    rest, left = expiry_times.copy(), dict(model)
    while len(left) > len(model) - len(due):
        assert left[rest.first_name()] == rest.first_ms() == min(left.values())
        wanted, first = min(50, len(left) - len(model) + len(due)), rest.first_name()
        taken = rest.take_due(now_ms, 50)
        assert (len(taken), taken[0]) == (wanted, first)
        assert all(left.pop(name) < now_ms for name in taken)
    assert rest.take_due(now_ms, 50) == []
    assert (len(rest), rest.memory_bytes()) == (len(left), rest.recount_bytes())
    assert {name: rest.get(name) for name in model} == {name: left.get(name, NO_EXPIRY) for name in model}


@pytest.mark.long
@pytest.mark.parametrize(("names", "seed"), [(5, 1), (33, 2), (400, 3), (3000, 4)])
def test_names_are_due_in_the_order_of_their_expiry_times(names: int, seed: int) -> None:
    rng = random.Random(seed)
    expiry_times, model = ExpiryTimes(), dict[bytes, int]()
    for step in range(4 * names):
        number = rng.randrange(names)
        # From 255 bytes on, the length has its own field.
        name = b"" if number == 0 else (b"name:%d" % number).ljust(252 + number % 7 if number % 5 == 1 else 0)
        if rng.random() < 0.7:
            # There are few different times, so that many fields share one.
            model[name] = rng.randrange(names)
            expiry_times.put(name, model[name])
        else:
            assert expiry_times.drop(name) == (model.pop(name, None) is not None)
        assert expiry_times.get(name) == model.get(name, NO_EXPIRY)
        if step % names == 0:
            check(expiry_times, model, rng.randrange(names))
    copy = expiry_times.copy()
    for name in list(model):
        expiry_times.drop(name)
    check(expiry_times, {}, names)
    check(copy, model, names // 2)


def test_an_expiry_time_needs_few_bytes_beside_its_name() -> None:
    expiry_times = ExpiryTimes()
    for number in range(2000):
        expiry_times.put(b"field:%04d" % number, 1_700_000_000_000 + number)
    assert expiry_times.memory_bytes() / 2000 < len(b"field:0000") + 14


def test_the_latest_expiry_times_keep_their_order() -> None:
    expiry_times = ExpiryTimes()
    for number in range(100):
        expiry_times.put(b"%d" % number, 2**48 - 2 - number % 2)
    assert expiry_times.first_ms() == 2**48 - 3
    assert len(expiry_times.due(2**48 - 2)) == 50
    assert expiry_times.get(b"0") == 2**48 - 2


@pytest.mark.parametrize("fields", [10, 600])
def test_expired_fields_are_invisible(fields: int) -> None:
    names = [b"f%d" % number for number in range(fields)]
    hashed = ExpiringHash(from_pairs([word for name in names for word in (name, b"v" + name)], EncodingLimits()))
    assert hashed.encoding() == (b"listpackex" if fields == 10 else b"hashtable")
    for number in range(fields // 2):
        hashed.expiry_times.put(names[number], number)
    copy = hashed.copy()
    now_ms = fields // 4
    hidden = hashed.expired_fields(now_ms)
    assert hidden == frozenset(names[:now_ms])
    visible = hashed.hash.fields(hidden)
    assert sorted(visible) == sorted(names[now_ms:])
    assert hashed.hash.values(hidden) == [b"v" + name for name in visible]
    assert hashed.hash.pairs(hidden) == [word for name in visible for word in (name, b"v" + name)]
    assert hashed.expired_fields(0) == frozenset()
    assert len(hashed.hash.fields(hashed.expired_fields(0))) == fields
    named = hashed.without_expired([names[0], names[-1], b"missing"], now_ms)
    assert (named.get(names[0]), named.get(names[-1]), named.get(b"missing")) == (None, b"v" + names[-1], None)
    assert hashed.without_expired([names[-1], b"missing"], now_ms) is hashed.hash
    assert hashed.expired_among([names[0], names[-1], names[0]], now_ms) == [names[0]]
    assert len(hashed) == fields
    assert hashed.remove(names[0])
    assert not hashed.remove(names[0])
    assert (len(copy), len(copy.expiry_times), copy.hash.get(names[0])) == (fields, fields // 2, b"v" + names[0])


@pytest.mark.long
@pytest.mark.parametrize("fields", [12, 900])
@pytest.mark.parametrize("past_share", [0.1, 0.5, 0.99])
def test_every_field_that_is_not_expired_is_drawn_as_often_as_another(fields: int, past_share: float) -> None:
    names = [b"f%d" % number for number in range(fields)]
    hashed = ExpiringHash(from_pairs([word for name in names for word in (name, b"v")], EncodingLimits()))
    past = int(fields * past_share)
    for number, name in enumerate(names):
        hashed.expiry_times.put(name, 1 if number < past else 100)
    visible = names[past:]
    rng = Random(1)
    rounds = 60
    draws = Counter(hashed.sample_with_repeats(rounds * len(visible), 50, rng))
    single = Counter(hashed.sample_with_repeats(1, 50, rng)[0] for _ in range(rounds * len(visible)))
    different = Counter(name for _ in range(rounds * 2) for name in hashed.random_fields(len(visible) // 2, 50, rng))
    for counted, each in (
        (draws, rounds),
        (single, rounds),
        (different, rounds * 2 * (len(visible) // 2) / len(visible)),
    ):
        assert set(counted) <= set(visible)
        # The mean of chi-squared plus five standard deviations.
        deviation = sum((counted[name] - each) ** 2 / each for name in visible) if each else 0
        assert deviation < len(visible) - 1 + 5 * (2 * len(visible)) ** 0.5
    for count in (1, 2, len(visible) - 1, len(visible), len(visible) + 1, fields * 2):
        drawn = hashed.random_fields(count, 50, rng)
        assert len(drawn) == len(set(drawn)) == min(count, len(visible))
        assert set(drawn) <= set(visible)
    assert sorted(hashed.random_fields(fields, 0, rng)) == sorted(names)
    assert [hashed.all_expired(now_ms) for now_ms in (0, 50, 100, 101)] == [False, False, False, True]


def test_a_few_random_fields_are_found_without_a_full_scan() -> None:
    names = [b"f%d" % number for number in range(5000)]
    hashed = ExpiringHash(from_pairs([word for name in names for word in (name, b"v")], EncodingLimits()))
    hashed.expiry_times.put(names[0], 1)
    looked_up = Random(1)
    assert len(hashed.sample_with_repeats(10, 50, looked_up)) == len(hashed.random_fields(10, 50, looked_up)) == 10
    # The largest bucket decides how often a random place is empty. A draw takes a few attempts, not one for each of
    # 5000 fields.
    assert 20 <= count_draws(looked_up, 1) < 1000


def test_a_field_is_expired_when_the_clock_is() -> None:
    hashed = ExpiringHash(Hash())
    hashed.expiry_times.put(b"f", 5)
    assert [hashed.is_expired(b"f", now_ms) for now_ms in (4, 5, 6)] == [False, False, True]
    assert not hashed.is_expired(b"other", 6)
