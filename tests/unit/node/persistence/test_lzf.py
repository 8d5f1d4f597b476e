"""LZF compression: round trips and invalid input."""

import random

import pytest

from tests.support.amount import scaled
from tests.support.string_samples import sample
from trivet_node.persistence.lzf import Compressor, LzfError, decompress


@pytest.mark.long
@pytest.mark.parametrize("seed", range(scaled(2)))
def test_compressed_data_can_be_decompressed(seed: int) -> None:
    rng = random.Random(seed)
    compressor = Compressor()
    for _ in range(30):
        text = sample(rng)[: rng.randrange(1, 20_000)]
        compressed = compressor.compress(text, len(text) + len(text) // 32 + 4)
        assert decompress(compressed, len(text)) == text
        assert compressor.compress(text, len(compressed) - 1) == b""


def test_nothing_comes_of_nothing() -> None:
    assert Compressor().compress(b"", 100) == b""
    assert Compressor().compress(b"abc", 0) == b""


@pytest.mark.parametrize("data", [b"\x05ab", b"\x20", b"\xe0\x00", b"\x20\x00", b"\x00a\x20\x05", b"\x02abc"])
def test_refuses(data: bytes) -> None:
    with pytest.raises(LzfError):
        decompress(data, 4)


def test_makes_no_more_than_announced() -> None:
    with pytest.raises(LzfError):
        decompress(b"\x00a" + b"\xe0\xff\x00" * 100_000, 1000)


@pytest.mark.parametrize("seed", range(scaled(2)))
def test_broken_bytes_are_refused_or_decompressed(seed: int) -> None:
    rng = random.Random(seed)
    text = sample(rng)
    intact = Compressor().compress(text, len(text) * 2)
    for _ in range(200):
        data = bytearray(intact)
        for _ in range(rng.randint(1, 4)):
            data[rng.randrange(len(data))] = rng.randrange(256)
        try:
            assert len(decompress(bytes(data), len(text))) == len(text)
        except LzfError:
            continue


def test_a_part_is_compressed_like_its_copy() -> None:
    rng, compressor = random.Random(1), Compressor()
    for _ in range(300):
        text = bytes(rng.choices(range(rng.choice([1, 2, 8, 256])), k=rng.randrange(130)))
        before, limit = text[: rng.randrange(9)], rng.randrange(len(text) + 12)
        part = compressor.compress(before + text + text, limit, len(before), len(before) + len(text))
        assert part == compressor.compress(text, limit)
