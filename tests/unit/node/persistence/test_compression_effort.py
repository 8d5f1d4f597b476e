"""An interpreted node spends little work on strings that do not shrink, and still compresses the others."""

import base64
import random

import pytest

from tests.support.amount import scaled
from tests.support.string_samples import sample
from trivet_node.persistence import lzf
from trivet_node.persistence.rdb_sink import RdbSink

pytestmark = pytest.mark.interpreted
MEGABYTE = 1024 * 1024


@pytest.fixture
def scanned(monkeypatch):
    """The sizes of the strings that the slow loop has got."""

    def counting(self, data, size, output):
        sizes.append(size)
        loop(self, data, size, output)

    sizes, loop = [], lzf.Compressor._compress
    monkeypatch.setattr(lzf.Compressor, "_compress", counting)
    return sizes


@pytest.mark.parametrize("size", [100, 4000, 200_000])
def test_random_bytes_never_reach_the_slow_loop(scanned, size):
    assert lzf.Compressor().compress(random.Random(size).randbytes(size), size - 4) == b""
    assert scanned == []


@pytest.mark.long
@pytest.mark.parametrize("encode", [bytes, base64.b64encode, base64.b16encode])
@pytest.mark.parametrize("size", [64, 8000])
def test_a_snapshot_skips_most_random_values(scanned, encode, size):
    rng, sink = random.Random(size), RdbSink(True)
    while len(sink) < 2 * MEGABYTE:
        sink.string(encode(rng.randbytes(size)))
    assert sum(scanned) < MEGABYTE / 2


@pytest.mark.long
def test_values_that_shrink_are_compressed_again_after_random_ones():
    rng, sink = random.Random(0), RdbSink(True)
    for _ in range(500):
        sink.string(rng.randbytes(1000))
    sink.take()
    for _ in range(1000):
        sink.string(b"one and the same line\n" * 50)
    assert len(sink) < 200_000


@pytest.mark.parametrize("seed", range(scaled(5)))
def test_no_output_is_below_the_least_size(seed):
    rng, compressor = random.Random(seed), lzf.Compressor()
    for _ in range(200):
        text = bytearray(rng.randbytes(rng.randrange(1, 300)))
        piece = sample(rng)[: rng.randrange(12)]
        for _ in range(rng.randrange(8)):
            at = rng.randrange(len(text))
            text[at:at] = piece
        assert lzf._least_size(bytes(text)) <= len(compressor.compress(bytes(text), 2 * len(text) + 8))
