"""Large values are written, loaded and freed in small steps. Work is counted in calls of functions."""

import functools
import io
import json
import random
import sys
from collections.abc import Callable, Iterator

import pytest

from tests.support.amount import scaled
from tests.support.node import TestNode
from tests.support.value_samples import ALL_MAKERS, QUESTIONS, requests_for
from trivet_deploy.internal.bench.growth.shapes import SHAPES
from trivet_node.persistence import lzf
from trivet_node.persistence.dump import dump_value, is_intact, restore_value
from trivet_node.persistence.rdb_format import RdbError
from trivet_node.persistence.rdb_reader import RdbReader
from trivet_node.persistence.rdb_writer import RdbWriter, WriterOptions
from trivet_node.persistence.slot_migration import PartLoader
from trivet_node.values.json.pieces import PieceParser, PieceWriter
from trivet_node.values.json.sizes import tree_bytes
from trivet_node.values.json.text import copy_tree, json_text, parse_json
from trivet_node.values.progress import PROGRESS
from trivet_node.values.types import mix_value


def filled(shape: str, size: int) -> TestNode:
    node = TestNode()
    assert b"\r\n-" not in node.first.send(b"".join(SHAPES[shape]("key", size)))
    return node


def calls_between_reports(action: Callable[[], object]) -> list[int]:
    counts = [0]

    def count(frame: object, event: str, argument: object) -> None:
        counts[-1] += event in ("call", "c_call")

    PROGRESS.attach(lambda: counts.append(0))
    sys.setprofile(count)
    try:
        action()
    finally:
        sys.setprofile(None)
        PROGRESS.attach(None)
    return counts


def file_of(node: TestNode) -> bytes:
    options = WriterOptions(checksum=False, compress=False)
    return b"".join(RdbWriter(node.keyspace, [], node.server.encoding_limits, options).chunks())


def contents(node: TestNode) -> dict[bytes, object]:
    found = {}
    for key in node.run("KEYS *"):
        answer = node.call(*QUESTIONS[node.call("TYPE", key)](key)) if node.call("TYPE", key) == b"stream" else None
        found[key] = answer, mix_value(0, node.database.find(key)), node.call("OBJECT", "ENCODING", key)
    return found


@pytest.mark.release
@pytest.mark.interpreted
@pytest.mark.parametrize(
    "shape",
    ["stream, entries", "stream, pending entries", "stream, consumers", "stream, groups", "hash, fields with a TTL"],
)
def test_reading_reports_progress(shape: str) -> None:
    node = filled(shape, 2500)
    payload = dump_value(node.database.find(b"key"), node.server.encoding_limits, False)
    counts = calls_between_reports(lambda: restore_value(payload, node.server.encoding_limits))
    assert max(counts) < sum(counts) / 10


def reports_of(action: Callable[[], object]) -> int:
    return len(calls_between_reports(action)) - 1


@pytest.mark.long
def test_work_on_one_long_string_reports_progress() -> None:
    # Each three bytes repeat 264 earlier ones.
    compressed, size = b"\x00a" + b"\xe0\xff\x00" * 16_000, 1 + 264 * 16_000
    assert reports_of(functools.partial(lzf.decompress, compressed, size)) >= 4
    assert reports_of(functools.partial(is_intact, bytes(size))) >= 4


@pytest.mark.long
def test_compressing_one_long_string_reports_progress() -> None:
    assert reports_of(functools.partial(lzf.Compressor().compress, bytes(2 << 20), 2 << 20)) >= 2


def test_a_string_stays_whole_if_its_compressor_is_used_during_a_report() -> None:
    compressor, text = lzf.Compressor(), b"0123456789" * 30_000
    PROGRESS.listener = lambda: compressor.compress(text[3:5000], 5000)
    try:
        compressed = compressor.compress(text, len(text))
    finally:
        PROGRESS.listener = None
    assert lzf.decompress(compressed, len(text)) == text


@pytest.mark.release
@pytest.mark.interpreted
@pytest.mark.parametrize("shape", ["stream, consumers", "stream, groups"])
def test_the_work_of_writing_groups_is_linear(shape: str) -> None:
    def work(size: int) -> int:
        node = filled(shape, size)
        return sum(calls_between_reports(functools.partial(file_of, node)))

    assert work(50_000) < 5.5 * work(10_000)


@pytest.mark.long
@pytest.mark.parametrize("shape", ["stream, consumers", "stream, groups"])
def test_groups_that_change_while_they_are_written_keep_their_old_state(shape: str) -> None:
    node = filled(shape, 15_000)
    before = file_of(node)
    options = WriterOptions(checksum=False, compress=False)
    chunks = []
    for number, chunk in enumerate(RdbWriter(node.keyspace, [], node.server.encoding_limits, options).chunks()):
        chunks.append(chunk)
        if number >= 3:
            node.run("XGROUP DESTROY key busy")
            node.run(f"XGROUP DESTROY key name:{number}")
    assert len(chunks) > 4
    assert b"".join(chunks) == before != file_of(node)


@pytest.mark.long
@pytest.mark.parametrize("shape", ["stream, consumers", "stream, groups"])
def test_many_names_are_freed_in_steps(shape: str) -> None:
    node = filled(shape, 5000)
    assert len(node.database.find(b"key").part_lists()) <= 3
    node.run("UNLINK key")
    steps = 1
    while node.keyspace.lazyfree.free_some(50):
        steps += 1
    assert steps >= 10
    assert node.keyspace.lazyfree.pending_bytes() == 0


def cuts(rng: random.Random, data: bytes, most: int) -> Iterator[tuple[bytes, bool]]:
    start = 0
    while start < len(data):
        stop = start + rng.randint(0, most)
        yield data[start:stop], stop >= len(data)
        start = stop


def load_in_parts(data: bytes, rng: random.Random, most: int) -> TestNode:
    node = TestNode()
    loader = PartLoader(node.keyspace, node.server.encoding_limits)
    for part, is_last in cuts(rng, data, most):
        loader.add(part, is_last)
    return node


@pytest.mark.parametrize("seed", range(scaled(1)))
def test_a_part_may_end_anywhere(seed: int) -> None:
    rng = random.Random(seed)
    source = TestNode()
    for number in range(25):
        for request in requests_for(rng, b"%d" % number, ALL_MAKERS):
            source.call(*request)
    data = file_of(source)
    loaded = load_in_parts(data, rng, rng.choice([3, 40, 1000]))
    # A load chooses encodings anew, and loses what a file does not keep.
    for key in source.run("KEYS *"):
        assert source.call("RESTORE", key, 0, source.call("DUMP", key), "REPLACE") == b"OK"
    assert contents(loaded) == contents(source)
    for key in loaded.run("KEYS *"):
        value = loaded.database.find(key)
        assert not hasattr(value, "recount_bytes") or value.recount_bytes() == value.memory_bytes()
    with pytest.raises(RdbError, match="end of"):
        load_in_parts(data[: rng.randrange(1, len(data))], rng, 1000)


def test_members_out_of_order_get_their_ranks() -> None:
    scores = random.Random(1).choices(range(100), k=300)
    members = b"".join(b"\x04m%03d" % number + bytes(6) + bytes([score, 0x40]) for number, score in enumerate(scores))
    head = b"REDIS0010\x05\x01z\x41\x2c"
    node = load_in_parts(head + members + b"\xff" + bytes(8), random.Random(1), 50)
    assert node.run("ZRANGE z 0 -1") == [b"m%03d" % number for number in sorted(range(300), key=scores.__getitem__)]
    with pytest.raises(RdbError, match="twice"):
        load_in_parts(head + members[:13] + members, random.Random(1), 50)


def random_tree(rng: random.Random, depth: int) -> object:
    if depth == 0 or rng.random() < 0.3:
        return rng.choice([None, 1, 2**40, 0.5, "", 'a,"\\]', "é" * 100])
    values = [random_tree(rng, depth - 1) for _ in range(rng.choice([0, 1, 3, 3, 40] if depth > 2 else [0, 1, 3]))]
    return values if rng.random() < 0.5 else {f"{rng.choice('aé,')}{at}": each for at, each in enumerate(values)}


@pytest.mark.parametrize("seed", range(scaled(5)))
def test_a_document_in_pieces_has_its_text_and_its_memory(seed: int) -> None:
    rng = random.Random(seed)
    tree = random_tree(rng, 4)
    writer = PieceWriter(json_text, rng.choice([1, 5, 100]))
    text = b"".join(iter(lambda: writer.next_piece(tree), b""))
    assert text == json_text(tree)
    parser = PieceParser(parse_json, True, piece_bytes=rng.choice([1, 30, 1000]))
    for part, is_last in cuts(rng, text, 100):
        parser.feed(part, is_last)
    assert json_text(parser.root) == text
    assert parser.size_bytes() == tree_bytes(tree)


def test_a_repeated_name_counts_once() -> None:
    parser = PieceParser(parse_json, True, piece_bytes=1)
    parser.feed(b'{"a":[1000,2000],"b":1,"a":"x"}', True)
    assert (parser.root, parser.size_bytes()) == ({"a": "x", "b": 1}, tree_bytes({"a": "x", "b": 1}))


@pytest.mark.long
def test_a_document_that_changes_while_it_is_written_keeps_its_old_state() -> None:
    node = filled("document, records", 60_000)
    before = copy_tree(node.database.find(b"key").root())
    chunks = []
    for chunk in RdbWriter(node.keyspace, [], node.server.encoding_limits, WriterOptions(False, False)).chunks():
        chunks.append(chunk)
        node.run("JSON.ARRPOP key $ 0")
    assert len(chunks) > 10
    assert json.loads(load_in_parts(b"".join(chunks), random.Random(1), 100_000).run("JSON.GET key")) == before


def test_a_step_of_a_load_ends_after_a_large_key() -> None:
    """Between two steps, a node tells how far it is."""
    node = TestNode()
    for key in "abc":
        node.call("SETRANGE", key, 2_000_000, "x")
    empty = TestNode()
    reader = RdbReader(io.BytesIO(file_of(node)).read, empty.keyspace, empty.server.encoding_limits)
    loaded = []
    while reader.step(1000):
        loaded.append(reader.keys_loaded)
    assert loaded == [1, 2, 3]
