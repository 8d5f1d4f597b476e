"""The speed and memory of JSON documents and of search, each beside a reference.

    text, tags and numbers   RediSearch 1.2, which Debian has. It needs older commands to create and fill an index
    aggregation              the same, on half as many documents
    nearest vectors          a product of matrices in bare numpy, on one thread
    JSON                     the node's own GET, the document's text, and a document of a tenth of the size

Times are CPU times of the servers. The node and its reference take turns, and a row has the median of each.
"""

import json
import os
import random
import subprocess
import sys
import tempfile
from array import array
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import accumulate, product
from pathlib import Path
from statistics import median
from typing import Any, Final

import attrs
from rich.console import Console
from rich.table import Table

from trivet_deploy.calls import exchange
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.servers import Server, running
from trivet_wire.connection import Argument, Reply

# Where Debian's package redis-redisearch puts it.
REDISEARCH: Final = Path("/usr/lib/redis/modules/redisearch.so")
SIZES: Final = (10_000, 100_000)
QUICK_SIZES: Final = (1_000,)
_PIPELINE: Final = 100
_QUERIES: Final = 200
_VECTOR_QUERIES: Final = 10
_DIMENSIONS: Final = 384
_WORDS_IN_DOCUMENT: Final = 30
_TAGS: Final = 1000
_SYLLABLES: Final = [consonant + vowel for consonant, vowel in product("bdfkmnp", "aiou")]
_WORDS: Final = ["".join(parts) for parts in product(_SYLLABLES, repeat=3)]
# As in a language, the nth word occurs 1/n as often as the first.
_CUMULATIVE_WEIGHTS: Final = list(accumulate(1 / rank for rank in range(1, len(_WORDS) + 1)))
_SCHEMA: Final = ("SCHEMA", "body", "TEXT", "tag", "TAG", "number", "NUMERIC", "SORTABLE")
# The arguments of the nth search after the name of the index. With 100,000 documents, each finds up to some hundreds.
_SEARCHES: Final[dict[str, Callable[[int], list[Argument]]]] = {
    "a tag": lambda n: [f"@tag:{{t{n}}}"],
    "a tag, sorted": lambda n: [f"@tag:{{t{n}}}", "SORTBY", "number", "DESC"],
    "a tag and a common word": lambda n: [f"@tag:{{t{n}}} {_WORDS[n % 20]}"],
    "a rare word": lambda n: [_WORDS[2000 + n]],
    "a phrase": lambda n: [f'"{_WORDS[100 + n]} {_WORDS[50 + n % 50]}"'],
    "a range of numbers": lambda n: [f"@number:[{n * 4} {n * 4 + 99}]"],
}
_AGGREGATED_SCHEMA: Final = "SCHEMA tag TAG SORTABLE number NUMERIC SORTABLE"
_AGGREGATION: Final = "FT.AGGREGATE index * GROUPBY 1 @tag REDUCE AVG 1 @number AS mean REDUCE MAX 1 @number AS most"
_GROUPS: Final = 50
_AGGREGATIONS: Final = 5
# BLAS reads its number of threads when numpy is imported, so this needs a process of its own.
_BARE_NUMPY: Final = """
import sys, time, numpy
count, dimensions, queries = map(int, sys.argv[1:])
vectors = numpy.random.default_rng(1).random((count, dimensions), dtype="float32")
started_s = time.process_time()
for number in range(queries):
    numpy.argpartition(vectors @ vectors[number], -10)[-10:]
print((time.process_time() - started_s) / queries * 1e6)
"""

Requests = Sequence[Sequence[Argument]]


@attrs.frozen
class Row:
    """A cost of the node beside that of its reference, both in `unit`."""

    case: str
    unit: str
    node: float
    reference: float
    reference_name: str


def bench_documents(
    commands: Sequence[list[str]], sizes: Sequence[int], rounds: int, only: str, console: Console
) -> dict[str, Any]:
    """Measure the parts "text", "aggregation", "vectors" and "JSON", if `only` is in their name. Raises BenchError.

    `commands` start the node and a redis-server.
    """
    rows: list[Row] = []
    with tempfile.TemporaryDirectory(prefix="trivet-bench-") as path:
        for size in sizes if only in "text" else ():
            rows += _measure_text(commands, size, rounds, Path(path))
        for size in sizes if only in "aggregation" else ():
            rows.append(_measure_aggregation(commands, size // 2, rounds, Path(path)))
        for size in sizes if only in "vectors" else ():
            rows.append(_measure_vectors(commands[0], size, rounds, Path(path)))
        if only in "JSON":
            rows += _measure_json(commands[0], sizes[-1], rounds, Path(path))
    if not rows:
        raise BenchError(f"no case has {only!r} in its name")
    console.print(_table(rows, rounds))
    return {"documents": [attrs.asdict(row) for row in rows]}


def send_typical_work(node: Server, size: int) -> None:
    """Write, search, change and delete `size` hashes and as many JSON documents. Raises ErrorReply."""
    draws, text = random.Random(1), _json_text(1000)
    node.call("FT.CREATE", "index", *_SCHEMA)
    node.call("FT.CREATE", "items", "ON", "JSON", "SCHEMA", "$.items[*].name", "AS", "name", "TAG")
    for _ in range(2):
        _cpu_us(node, [["HSET", f"document:{number}", *_fields(number, draws)] for number in range(size)])
        for arguments in _SEARCHES.values():
            _cpu_us(node, [["FT.SEARCH", "index", *arguments(number)] for number in range(min(size, _QUERIES))])
    _cpu_us(node, [_AGGREGATION.split()] * _AGGREGATIONS)
    steps: Requests = (
        ("JSON.SET", "$", text),
        ("JSON.GET",),
        ("JSON.GET", "$.items[?(@.price > 5)].name"),
        ("JSON.NUMINCRBY", "$.items[3].count", 1),
        ("JSON.SET", "$.items[5].name", '"changed"'),
    )
    for command, *rest in steps:
        _cpu_us(node, [[command, f"json:{number}", *rest] for number in range(size)])
    _cpu_us(node, [["FT.SEARCH", "items", "@name:{changed}"]] * min(size, _QUERIES))
    _cpu_us(node, [["DEL", f"document:{number}", f"json:{number}"] for number in range(size)])


@contextmanager
def _with_index(commands: Sequence[list[str]], schema: Sequence[str], folder: Path) -> Iterator[tuple[Server, Server]]:
    """Run the node and RediSearch, each with an empty index."""
    if not REDISEARCH.exists():
        raise BenchError(f"{REDISEARCH} is missing: install Debian's redis-redisearch, or pass --only vectors or JSON")
    with (
        running("node", commands[0], folder) as node,
        running("peer", [*commands[1], "--loadmodule", str(REDISEARCH)], folder) as peer,
    ):
        for server in node, peer:
            server.call("FT.CREATE", "index", *schema)
        yield node, peer


def _measure_text(commands: Sequence[list[str]], size: int, rounds: int, folder: Path) -> list[Row]:
    with _with_index(commands, _SCHEMA, folder) as (node, peer):
        before = node.resident_bytes(), peer.resident_bytes()
        costs = {"indexed write": _fill_indexes(node, peer, size, _fields)}
        grown = (node.resident_bytes() - before[0]) / size, (peer.resident_bytes() - before[1]) / size
        for name, arguments in _SEARCHES.items():
            searches = [["FT.SEARCH", "index", *arguments(number)] for number in range(_QUERIES)]
            if _total(node, searches[7]) != _total(peer, searches[7]):
                raise BenchError(f"the node and RediSearch find different numbers of documents for {searches[7]}")
            costs[f"search for {name}"] = _medians(
                [(_cpu_us(node, searches), _cpu_us(peer, searches)) for _ in range(rounds)]
            )
    rows = [Row(f"{name}, {size:,} documents", "µs", *cost, "RediSearch") for name, cost in costs.items()]
    return [*rows, Row(f"a document and its index, {size:,} documents", "bytes", *grown, "RediSearch")]


def _measure_aggregation(commands: Sequence[list[str]], size: int, rounds: int, folder: Path) -> Row:
    requests = [_AGGREGATION.split()] * _AGGREGATIONS
    with _with_index(commands, _AGGREGATED_SCHEMA.split(), folder) as (node, peer):
        _fill_indexes(
            node, peer, size, lambda _, draws: ["tag", f"t{draws.randrange(_GROUPS)}", "number", draws.randrange(size)]
        )
        if _total(node, requests[0]) != _total(peer, requests[0]):
            raise BenchError("the node and RediSearch find different numbers of groups")
        cost = _medians([(_cpu_us(node, requests), _cpu_us(peer, requests)) for _ in range(rounds)])
    return Row(f"GROUPBY with AVG and MAX, {size:,} documents", "µs", *cost, "RediSearch")


def _fill_indexes(
    node: Server, peer: Server, size: int, fields_of: Callable[[int, random.Random], list[Argument]]
) -> tuple[float, float]:
    """Return the CPU microseconds of a write on both. A search ends each turn, so that no work is left for later."""
    draws = random.Random(1)
    costs = []
    for first in range(0, size, size // 10):
        documents = {f"document:{number}": fields_of(number, draws) for number in range(first, first + size // 10)}
        ours: Requests = [["HSET", key, *fields] for key, fields in documents.items()]
        theirs: Requests = [["FT.ADD", "index", key, 1, "FIELDS", *fields] for key, fields in documents.items()]
        search = ["FT.SEARCH", "index", "@tag:{none}"]
        costs.append((_cpu_us(node, [*ours, search]), _cpu_us(peer, [*theirs, search])))
    return _medians(costs)


def _fields(number: int, draws: random.Random) -> list[Argument]:
    body = " ".join(draws.choices(_WORDS, cum_weights=_CUMULATIVE_WEIGHTS, k=_WORDS_IN_DOCUMENT))
    return ["body", body, "tag", f"t{number % _TAGS}", "number", number]


def _total(server: Server, search: Sequence[Argument]) -> Reply:
    reply = server.call(*search)
    assert isinstance(reply, list)
    return reply[0]


def _measure_vectors(command: list[str], size: int, rounds: int, folder: Path) -> Row:
    draws = random.Random(1)
    pool = array("f", [draws.random() for _ in range(size + _DIMENSIONS)])
    vectors = (pool[number : number + _DIMENSIONS].tobytes() for number in range(size))
    field = ("vector", "VECTOR", "FLAT", 6, "TYPE", "FLOAT32", "DIM", _DIMENSIONS, "DISTANCE_METRIC", "COSINE")
    query = ("FT.SEARCH", "index", "*=>[KNN 10 @vector $near]", "NOCONTENT", "DIALECT", "2", "PARAMS", "2", "near")
    searches: Requests = [[*query, pool[number : number + _DIMENSIONS].tobytes()] for number in range(_VECTOR_QUERIES)]
    with running("node", command, folder) as node:
        node.call("FT.CREATE", "index", "SCHEMA", *field)
        _cpu_us(node, [["HSET", f"vector:{number}", "vector", vector] for number, vector in enumerate(vectors)])
        _cpu_us(node, searches[:1])
        cost = _medians([(_cpu_us(node, searches), _bare_numpy_us(size)) for _ in range(rounds)])
    return Row(f"the 10 nearest of {size:,} vectors", "µs", *cost, "numpy")


def _bare_numpy_us(size: int) -> float:
    command = [sys.executable, "-c", _BARE_NUMPY, str(size), str(_DIMENSIONS), str(_VECTOR_QUERIES)]
    one_thread = os.environ | {"OPENBLAS_NUM_THREADS": "1", "OMP_NUM_THREADS": "1"}
    done = subprocess.run(command, env=one_thread, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise BenchError(f"numpy has failed; it comes with the extra trivet[search]:\n{done.stderr}")
    return float(done.stdout)


def _measure_json(command: list[str], count: int, rounds: int, folder: Path) -> Iterator[Row]:
    text = _json_text(1000)
    with running("node", command, folder) as node:
        node.call("JSON.SET", "first", "$", text)
        before = node.resident_bytes()
        _cpu_us(node, [["JSON.SET", f"document:{number}", "$", text] for number in range(count)])
        yield Row("a JSON document of 1 KB", "bytes", (node.resident_bytes() - before) / count, len(text), "its text")
        _cpu_us(node, [["SET", f"string:{number}", text] for number in range(count)])
        documents = [["JSON.GET", f"document:{number}"] for number in range(count)]
        strings = [["GET", f"string:{number}"] for number in range(count)]
        cost = _medians([(_cpu_us(node, documents), _cpu_us(node, strings)) for _ in range(rounds)])
        yield Row("JSON.GET of 1 KB", "µs", *cost, "GET")
        node.call("JSON.SET", "large", "$", _json_text(1_000_000))
        node.call("JSON.SET", "small", "$", _json_text(100_000))
        large, small = ([["JSON.NUMINCRBY", key, "$.items[500].count", 1]] * 1000 for key in ("large", "small"))
        cost = _medians([(_cpu_us(node, large), _cpu_us(node, small)) for _ in range(rounds)])
        yield Row("JSON.NUMINCRBY in 1 MB", "µs", *cost, "the same in 100 KB")


def _json_text(size_bytes: int) -> str:
    """Return a document of about this size."""
    items = [
        {"id": 100_000 + number, "name": _WORDS[number % len(_WORDS)], "count": 1, "price": 9.95, "tags": ["a", "b"]}
        for number in range(size_bytes // 70)
    ]
    return json.dumps({"items": items}, separators=(",", ":"))


def _cpu_us(server: Server, requests: Requests) -> float:
    """Return the server's CPU microseconds for each of these requests, which it gets in pipelines."""
    with server.connect() as connection:
        before_s = server.cpu_s()
        for first in range(0, len(requests), _PIPELINE):
            exchange(connection, requests[first : first + _PIPELINE], server.name)
        return (server.cpu_s() - before_s) * 1e6 / len(requests)


def _medians(pairs: Sequence[tuple[float, float]]) -> tuple[float, float]:
    return median(ours for ours, _ in pairs), median(theirs for _, theirs in pairs)


def _table(rows: Sequence[Row], rounds: int) -> Table:
    table = Table(title=f"JSON and search: CPU time and resident memory, {rounds} rounds", box=None)
    table.add_column("case")
    for heading in ("node", "reference", "node / reference"):
        table.add_column(heading, justify="right", no_wrap=True)
    table.add_column("the reference is")
    for row in rows:
        figures = (f"{row.node:,.1f} {row.unit}", f"{row.reference:,.1f}", f"{row.node / row.reference:.2f}")
        table.add_row(row.case, *figures, row.reference_name)
    return table
