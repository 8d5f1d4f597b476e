"""What only many documents show: blocks that split and vanish, the cost of a search, and memory."""

import gc
import struct
import tracemalloc
from collections.abc import Callable
from functools import cache
from random import Random

import numpy as np
import pytest

from tests.support.search_indexes import answer, value_of
from tests.support.work import assert_constant
from trivet_node.search.definitions import parse_create
from trivet_node.search.index import Index
from trivet_node.search.indexes.tables import SortedTexts, Table
from trivet_node.search.views import View


def new_index(schema: str) -> Index:
    return Index(parse_create(f"FT.CREATE index SCHEMA {schema}".encode().split()))


def put(index: Index, key: bytes, **fields: bytes) -> None:
    index.put(key, value_of(index.definition, {name.encode(): value for name, value in fields.items()}))


def search(index: Index, query: str, *options: bytes) -> list[object]:
    return list(answer([index], View({}.get), [b"FT.SEARCH", b"index", query.encode(), b"DIALECT", b"2", *options]))


def test_tables_beyond_one_dict_and_one_block() -> None:
    keys = [b"%d" % number for number in Random(1).sample(range(10**6), 21_000)]
    table, texts = Table(), SortedTexts()
    for key in keys:
        table.add(key, key)
        texts.add(key)
    kept = {key for key in keys if key.startswith((b"2", b"77"))}
    for key in keys:
        if key not in kept:
            table.remove(key)
            texts.remove(key)
    assert {table.get(key) for key in keys} == {*kept, None}
    for start in (b"", b"25", b"3", b"7", b"9"):
        found = [text for block in texts.starting_with(start) for text in block]
        assert found == sorted(key for key in kept if key.startswith(start))


@pytest.mark.long
@pytest.mark.parametrize("spread", [3, 10**6])
def test_numbers_in_many_blocks(spread: int) -> None:
    random = Random(spread)
    index = new_index("n NUMERIC")
    numbers = {b"%d" % at: random.randrange(spread) for at in range(2500)}
    for key, number in numbers.items():
        put(index, key, n=b"%d" % number)
    for kept_share in (1, 0.6, 0):
        for key in [key for key, number in numbers.items() if number >= kept_share * spread]:
            index.remove(key)
            del numbers[key]
        for low, high in [(0, spread), *(sorted(random.choices(range(spread), k=2)) for _ in range(4))]:
            expected = [key for number, key in sorted((n, key) for key, n in numbers.items()) if low <= number <= high]
            for direction, keys in ((b"ASC", expected), (b"DESC", expected[::-1])):
                options = [b"NOCONTENT", b"SORTBY", b"n", direction, b"LIMIT", b"400", b"9"]
                assert search(index, f"@n:[{low} {high}]", *options) == [len(keys), *keys[400:409]]


@pytest.mark.release
@pytest.mark.parametrize(("metric", "offset"), [("L2", 0), ("L2", 1000), ("IP", 0), ("COSINE", 0), ("COSINE", 1000)])
def test_vectors_in_many_blocks_are_exact_even_if_the_estimates_are_not(metric: str, offset: int) -> None:
    """A block has 256 of these vectors. With an offset, they differ by less than the rounding of a product."""
    vectors = (np.random.default_rng(1).normal(size=(301, 8192)) + offset).astype(np.float32)
    index = new_index(f"n NUMERIC v VECTOR HNSW 6 TYPE FLOAT32 DIM 8192 DISTANCE_METRIC {metric}")
    for at in range(300):
        put(index, b"%03d" % at, n=b"%d" % (at % 10), v=vectors[at].tobytes())
    for at in range(0, 300, 7):
        index.remove(b"%03d" % at)
    rows, target = vectors[:300].astype(np.float64), vectors[300].astype(np.float64)
    lengths = np.linalg.norm(rows, axis=1) * np.linalg.norm(target) if metric == "COSINE" else 1
    distances = np.square(rows - target).sum(axis=1) if metric == "L2" else 1 - np.float32(rows @ target / lengths)
    for high in (0, 5, 9):
        expected = sorted((np.float32(distances[at]), b"%03d" % at) for at in range(300) if at % 7 and at % 10 <= high)
        reply = search(
            index, f"@n:[0 {high}]=>[KNN 5 @v $v]", b"NOCONTENT", b"PARAMS", b"2", b"v", vectors[300].tobytes()
        )
        assert reply == [5, *(key for _, key in expected[:5])]


@pytest.mark.filterwarnings("error")
def test_extreme_vectors_hide_no_others() -> None:
    index = new_index("v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE")
    vectors = {b"huge": (3e38, 0), b"tiny": (1e-40, 1e-40), b"far": (-1, 0), b"zero": (0, 0), b"nan": (np.nan, 1)}
    for key, vector in vectors.items():
        put(index, key, v=struct.pack("<2f", *vector))
    options = [b"PARAMS", b"2", b"v", struct.pack("<2f", 1, 0), b"SORTBY", b"d"]
    assert search(index, "*=>[KNN 2 @v $v AS d]", *options, b"NOCONTENT") == [2, b"huge", b"tiny"]
    assert search(index, "*=>[KNN 4 @v $v AS d]", *options)[5:] == [b"far", [b"d", b"2"], b"nan", [b"d", b"nan"]]


@cache
def index_with_five_rare(size: int) -> Index:
    index = new_index("t TEXT g TAG n NUMERIC p GEO")
    for at in range(size):
        text = b"common rare" if at < 5 else b"common word%d" % at
        put(index, b"%d" % at, t=text, g=b"all,few" if at < 5 else b"all", n=b"%d" % at, p=b"1,%f" % (at / 100))
    return index


@pytest.mark.long
@pytest.mark.interpreted
@pytest.mark.parametrize(
    "query",
    ["rare common", '"common rare"', "rar* -word7", "@g:{few} @n:[0 inf]", "@g:{all} @n<5", "rare @p:[1 0 90 km]"],
)
@pytest.mark.parametrize("options", [[], [b"SORTBY", b"n", b"DESC"]])
def test_a_selective_search_costs_the_same_in_a_larger_index(query: str, options: list[bytes]) -> None:
    def prepare(size: int) -> Callable[[], object]:
        index = index_with_five_rare(size)
        assert search(index, query, *options)[0] == 5
        return lambda: search(index, query, *options)

    assert_constant(prepare, 200, 2000)


@pytest.mark.long
def test_used_bytes_is_close_to_the_allocated_memory() -> None:
    """tracemalloc sees neither the rounding of the allocator nor the inside of bitmaps, which both add a little."""
    random = Random(1)
    index = new_index("t TEXT g TAG SORTABLE n NUMERIC")
    texts = [b" ".join(b"word%ds" % random.randrange(4000) for _ in range(20)) for _ in range(500)]
    values = [value_of(index.definition, {b"t": text, b"g": text[:5], b"n": text[4:5]}) for text in texts]
    gc.collect()
    tracemalloc.start()
    for at, value in enumerate(values):
        index.put(b"doc:%d" % at, value)
    gc.collect()
    allocated = tracemalloc.get_traced_memory()[0]
    while index.free_some(100):
        pass
    gc.collect()
    left = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    assert left < allocated / 3
    again = Index(index.definition)
    for at, value in enumerate(values):
        again.put(b"doc:%d" % at, value)
    assert 0.95 < again.used_bytes() / allocated < 1.35
