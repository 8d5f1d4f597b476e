"""An interpreted node spends a limited amount of work on compression, whatever the data."""

import io
import json
import random

import pytest

from tests.support.amount import scaled
from tests.support.node import TestNode
from tests.support.string_samples import sample
from trivet_node.commands.debug.digest import keyspace_digest
from trivet_node.persistence import lzf
from trivet_node.persistence.rdb_sink import RdbSink, end_frame
from trivet_node.persistence.rdb_writer import RdbWriter, WriterOptions
from trivet_node.persistence.slot_migration import load_file
from trivet_node.shell.snapshot_process import CRC64, complete_chunks

pytestmark = pytest.mark.interpreted


@pytest.fixture
def scanned(monkeypatch):
    """The sizes of the strings that the slow loop has got."""

    def counting(self, data, start, stop, *rest):
        sizes.append(stop - start)
        return loop(self, data, start, stop, *rest)

    sizes, loop = [], lzf.Compressor._compress
    monkeypatch.setattr(lzf.Compressor, "_compress", counting)
    return sizes


@pytest.mark.parametrize("size", [100, 4000, 200_000])
def test_random_bytes_never_reach_the_slow_loop(scanned, size):
    assert lzf.Compressor().compress(random.Random(size).randbytes(size), size - 4) == b""
    assert scanned == []


def embedding(rng, size):
    return json.dumps([rng.random() for _ in range(size // 20)]).encode()


def snapshot(node, in_frames):
    """Return the file that a node writes by itself, or through its child process."""
    writer = RdbWriter(node.keyspace, [], node.server.encoding_limits, WriterOptions(in_frames=in_frames))
    if not in_frames:
        return b"".join(writer.chunks())
    frames = b"".join(piece for pieces in writer.frames() for piece in pieces) + end_frame()
    return b"".join(complete_chunks(io.BytesIO(frames), CRC64))


@pytest.mark.parametrize("in_frames", [False, True])
@pytest.mark.parametrize("size", [1000, 100_000])
@pytest.mark.parametrize("command", ["JSON.SET {} $", "SET {}"])
def test_a_snapshot_compresses_only_its_first_strings(scanned, command, size, in_frames):
    node, text = TestNode(), embedding(random.Random(size), size)
    keys = range(1 + 30_000 // size)
    for key in keys:
        node.call(*command.format(key).split(), text)
    file = snapshot(node, in_frames)
    assert sum(scanned) <= 8 * 1024
    assert bool(scanned) == (size == 1000)
    loaded = TestNode()
    load_file(file, loaded.keyspace, loaded.server.encoding_limits)
    assert (loaded.run("DBSIZE"), keyspace_digest(loaded.keyspace)) == (len(keys), keyspace_digest(node.keyspace))


def test_strings_that_shrink_earn_no_further_compression(monkeypatch):
    sizes = []
    monkeypatch.setattr(lzf.Compressor, "compress", lambda self, data, *_: sizes.append(len(data)) or b"short")
    sink = RdbSink(True)
    for _ in range(1000):
        sink.string(b"x" * 1024)
    assert sum(sizes) == 256 * 1024


@pytest.mark.parametrize("seed", range(scaled(1)))
def test_no_output_is_below_the_least_size(seed):
    rng, compressor = random.Random(seed), lzf.Compressor()
    for _ in range(200):
        text = bytearray(rng.randbytes(rng.randrange(1, 300)))
        piece = sample(rng)[: rng.randrange(12)]
        for _ in range(rng.randrange(8)):
            at = rng.randrange(len(text))
            text[at:at] = piece
        assert lzf._least_size(bytes(text)) <= len(compressor.compress(bytes(text), 2 * len(text) + 8))


def test_strings_that_do_not_shrink_are_not_copied_again_for_each_later_one():
    class Frame(bytes):
        def __getitem__(self, index):
            part = super().__getitem__(index)
            copied.append(len(part) if isinstance(index, slice) else 1)
            return part

    copied, rng, source = [], random.Random(1), RdbSink(True, in_frames=True)
    for _ in range(500):
        source.string(rng.randbytes(100))
    [frame] = source.take_frames()
    marks, data = frame[8 : 8 + 4 * 500], frame[8 + 4 * 500 :]
    sink = RdbSink(True)
    sink.write_marked(marks, Frame(data))
    assert sink.take() == data
    assert sum(copied) < 3 * len(data)
