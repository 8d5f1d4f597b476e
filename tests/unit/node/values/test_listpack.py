"""Listpacks, compared with a Python list."""

import random

import pytest

from tests.support.amount import scaled
from tests.support.string_samples import SAMPLES
from trivet_node.values import listpack


def test_holds_every_kind_of_entry() -> None:
    pack = listpack.build(SAMPLES)
    assert listpack.texts(pack) == SAMPLES
    assert listpack.count(pack) == len(SAMPLES)
    assert listpack.is_valid(pack)
    for index, sample in enumerate(SAMPLES):
        at = listpack.seek(pack, index)
        assert listpack.text(pack, at) == sample
        assert listpack.seek(pack, index - len(SAMPLES)) == at
        assert listpack.find(pack, sample) == at
        assert listpack.before(pack, listpack.after(pack, at)) == at
    assert listpack.seek(pack, len(SAMPLES)) == -1
    assert listpack.seek(pack, -len(SAMPLES) - 1) == -1


@pytest.mark.parametrize("seed", range(scaled(1)))
def test_random_changes_are_those_of_a_list(seed: int) -> None:
    rng = random.Random(seed)
    pack = listpack.EMPTY
    model: list[bytes] = []
    for _ in range(1000):
        value = rng.choice(SAMPLES[:30]) if rng.random() < 0.5 else b"%d" % rng.randrange(-(2**40), 2**40)
        index = rng.randrange(len(model) + 1)
        at = listpack.seek(pack, index) if index < len(model) else listpack.end(pack)
        if rng.random() < 0.55 or index == len(model):
            pack = listpack.splice(pack, at, at, listpack.encoded(value), 1)
            model.insert(index, value)
        elif rng.random() < 0.5:
            pack = listpack.splice(pack, at, listpack.after(pack, at), listpack.encoded(value), 0)
            model[index] = value
        else:
            pack = listpack.splice(pack, at, listpack.after(pack, at), b"", -1)
            del model[index]
    assert listpack.texts(pack) == model
    assert pack == listpack.build(model)
    assert listpack.prepend(listpack.append(pack, b"tail"), b"head") == listpack.build([b"head", *model, b"tail"])


def test_find_respects_its_start_and_step() -> None:
    pack = listpack.build([b"a", b"b", b"b", b"c", b"c", b"a"])
    assert listpack.find(pack, b"b", listpack.FIRST, 1) == listpack.seek(pack, 2)
    assert listpack.find(pack, b"b", listpack.seek(pack, 3), 1) == -1
    assert listpack.find(pack, b"missing") == -1


@pytest.mark.parametrize("seed", range(4))
def test_find_ignores_values_and_entries_inside_entries(seed: int) -> None:
    rng = random.Random(seed)
    plain = [b"", b"a", b"ab", b"cd", b"xab", b"yab", b"xcd", b"1", b"2", b"-7", b"-8", b"70000", b"x" * 64, b"y" * 200]
    words = plain + [listpack.encoded(word) * copies for word in plain for copies in (1, 2)]
    for _ in range(400):
        alike = [rng.choice(words), rng.choice(words)] * rng.randrange(6)
        model = alike + rng.choices(words, k=rng.randrange(1, 8))
        pack, wanted = listpack.build(model), rng.choice(plain + model)
        for skip in range(3):
            first = rng.randrange(min(3, len(model)))
            found = [index for index in range(first, len(model), skip + 1) if model[index] == wanted]
            expected = listpack.seek(pack, found[0]) if found else -1
            assert listpack.find(pack, wanted, listpack.seek(pack, first), skip) == expected


def test_numbers() -> None:
    pack = listpack.build([b"-5", b"five", b"-9223372036854775808", b"-8388608"])
    assert [listpack.integer(pack, listpack.seek(pack, index)) for index in range(4)] == [
        -5,
        None,
        -(2**63),
        -(2**23),
    ]


@pytest.mark.parametrize(
    "entry",
    [
        "c07f 02",
        "f1ff0f 03",
        "f20080ff 04",
        "f3ffff7f00 05",
        "f400000080ffffffff 09",
        "822d35 03",
        "e00161 03",
        "f00100000061 06",
        "8161 03",
    ],
)
def test_an_entry_is_invalid_unless_it_has_the_shortest_form_and_its_own_length(entry: str) -> None:
    assert not listpack.is_valid(listpack.splice(listpack.EMPTY, 6, 6, bytes.fromhex(entry), 1))


def test_more_entries_than_the_header_counts() -> None:
    pack = listpack.build([b"1"] * 70_000)
    assert listpack.count(pack) == 70_000
    assert listpack.is_valid(pack)
    pack = listpack.splice(pack, listpack.FIRST, listpack.FIRST + 2 * 10_000, b"", -10_000)
    assert listpack.count(pack) == 60_000
    assert listpack.is_valid(pack)


@pytest.mark.parametrize("seed", range(scaled(2)))
def test_valid_listpacks_can_be_iterated(seed: int) -> None:
    rng = random.Random(seed)
    valid = listpack.build(SAMPLES[:35])
    found = 0
    for _ in range(500):
        damaged = bytearray(valid)
        for _ in range(rng.choice((1, 1, 2, 8))):
            damaged[rng.randrange(len(damaged))] = rng.choice((rng.randrange(256), 0xFF, 0xF0, 0xF4))
        if rng.random() < 0.2:
            del damaged[rng.randrange(len(damaged)) :]
        pack = bytes(damaged)
        if listpack.is_valid(pack):
            found += 1
            assert len(listpack.texts(pack)) == listpack.count(pack)
    assert found < 500


@pytest.mark.parametrize("skip", [0, 1])
def test_find_tells_apart_entries_that_differ_in_one_byte(skip: int) -> None:
    rng = random.Random(skip)
    similar = [b"x" * at + b"y" + b"x" * (size - at) for size in (3, 17, 70) for at in range(size + 1)]
    for _ in range(10):
        entries = rng.sample(similar + SAMPLES, 61)
        pack = listpack.build(entries)
        for wanted in similar + SAMPLES:
            expected = listpack.seek(pack, entries.index(wanted)) if wanted in entries[:: skip + 1] else -1
            assert listpack.find(pack, wanted, listpack.FIRST, skip) == expected
