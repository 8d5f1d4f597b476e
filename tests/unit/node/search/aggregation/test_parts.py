"""An aggregation gives the same rows however its documents are spread over shards."""

import json
import shlex
import struct
from random import Random

import pytest

from tests.support.amount import scaled
from trivet_node.search.aggregation.request import AggregateRequest, parse_aggregate
from trivet_node.search.aggregation.steps import Budget, Table
from trivet_node.search.definitions import parse_create
from trivet_node.search.index import Index
from trivet_node.search.turns import finished
from trivet_node.search.views import View
from trivet_node.values.json.documents import JsonDocument, parse_document
from trivet_wire.errors import CommandError

DEFINITION = parse_create(
    b"FT.CREATE i ON JSON SCHEMA $.n AS n NUMERIC SORTABLE $.tag AS tag TAG "
    b"$.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2".split()
)
QUERIES = ["*", "'@n:[2 inf]'", "'*=>[KNN 12 @v $v]'", "'@v:[VECTOR_RANGE 9 $v]=>{$YIELD_DISTANCE_AS: far}'"]
PIPELINES = [
    "LOAD *",
    "LOAD 1 __key LIMIT 3 5",
    "LOAD 2 __key $.any SORTBY 4 @$.any DESC @n ASC LIMIT 2 9",
    "LOAD 2 __key tag FILTER exists(@n)&&@n!=3 SORTBY 2 @n DESC MAX 7 APPLY split(@tag) AS tags FILTER @n<5",
    "SORTBY 1 @n MAX 15 GROUPBY 1 @tag REDUCE TOLIST 1 @n REDUCE FIRST_VALUE 1 @n SORTBY 1 @tag MAX 2",
    "LOAD 4 tag $.any AS any APPLY split(@tag) AS t GROUPBY 1 @t REDUCE SUM 1 @any REDUCE STDDEV 1 @any "
    "REDUCE QUANTILE 2 @n 0.5 REDUCE COUNT_DISTINCT 1 @any REDUCE RANDOM_SAMPLE 2 @n 2",
    "FILTER exists(@n) LOAD 2 n tag APPLY @n%2 AS n GROUPBY 2 @n @tag REDUCE FIRST_VALUE 4 @tag BY @n DESC",
    "FILTER exists(@n) LIMIT 0 0",
]


def documents(random: Random, count: int) -> dict[bytes, JsonDocument]:
    """Few different values, so that there are many ties."""
    made = {}
    for number in range(count):
        tree = {"tag": random.choice(["a", "b", "a,c"]), "v": [random.randrange(5)]}
        tree |= {"n": random.randrange(6)} if random.random() < 0.8 else {}
        tree |= {"any": random.choice([None, "x", "7", random.random(), [1, 2]])} if random.random() < 0.8 else {}
        made[b"key:%d" % number] = parse_document(json.dumps(tree).encode())
    return made


def shard(values: dict[bytes, JsonDocument], keys: list[bytes]) -> Index:
    index = Index(DEFINITION)
    for key in keys:
        index.put(key, values[key])
    return index


def parse(line: str, dialect: int = 2) -> AggregateRequest:
    words = [word.encode() for word in shlex.split(f"FT.AGGREGATE i {line} DIALECT {dialect} PARAMS 2 v")]
    return parse_aggregate(DEFINITION, [*words, struct.pack("<f", 1)])


def merged(request: AggregateRequest, parts: list[Table]) -> str:
    """NaN equals nothing, and dictionaries compare without their order. Their texts show both."""
    return repr(request.merge(parts, lambda: None, Random(0)))


@pytest.mark.parametrize("seed", range(scaled(2)))
def test_shards_give_the_rows_of_one_node(seed):
    random = Random(seed)
    values = documents(random, 60)
    keys, view = list(values), View(values.get)
    whole = shard(values, keys)
    random.shuffle(keys)
    shards = [shard(values, part) for part in (keys[:5], keys[5:30], [], keys[30:])]
    for line in (f"{query} {pipeline}" for query in QUERIES for pipeline in PIPELINES):
        request = parse(line, dialect=2 + seed % 2)
        parts = [request.decode_part(request.encode_part(request.run_part(index, view))) for index in shards]
        assert sum(part.total for part in parts) > 5, line
        expected, alone = merged(request, parts), View(values.get, is_only_part=True)
        assert merged(request, [request.run_part(whole, view)]) == expected, line
        assert merged(request, [request.run_part(whole, alone)]) == expected, line
        assert merged(request, [finished(request.part_in_turns(whole, alone))]) == expected, line


def test_a_shard_loads_and_sends_only_the_rows_that_may_survive():
    values, read = documents(Random(1), 60), []
    view = View(lambda key: read.append(key) or values[key])
    part = parse("* LOAD * LIMIT 1 2").run_part(shard(values, list(values)), view)
    assert (part.total, [key for key, _ in part.rows], read) == (60, read, [b"key:0", b"key:1", b"key:10"])


def test_numbers_and_sortable_fields_come_from_the_index_unless_it_lacks_their_form():
    definition = parse_create(b"FT.CREATE i ON JSON SCHEMA $.n AS n NUMERIC $.t AS t TAG SORTABLE".split())
    numbers = {b"array": "[null,3]", b"negative zero": "-0", b"null": "null", b"plain": "2", b"zero": "0"}
    values = {key: parse_document(b'{"t":"A","n":%b}' % text.encode()) for key, text in numbers.items()}
    index, read = Index(definition), []
    for key, value in values.items():
        index.put(key, value)
    request = parse_aggregate(definition, b"FT.AGGREGATE i * GROUPBY 1 @t REDUCE RANDOM_SAMPLE 2 @n 9 AS n".split())
    part = request.run_part(index, View(lambda key: read.append(key) or values[key]))
    assert "{b't': b'A', b'n': (b'[null,3]', -0.0, None, 2.0, 0.0)}" in merged(request, [part])
    assert read == [b"array", b"negative zero", b"null"]


@pytest.mark.long
def test_empty_cells_count_as_memory():
    values = dict.fromkeys((b"%d" % number for number in range(23_000)), parse_document(b"{}"))
    names = [f"@f{number}" for number in range(3000)]
    request = parse(f"* LOAD 3000 {' '.join(names)} GROUPBY 3000 {' '.join(names)}")
    with pytest.raises(CommandError, match="exceed the limit of 536870912 bytes"):
        request.run_part(shard(values, list(values)), View(values.get, is_only_part=True))
    with pytest.raises(CommandError, match="exceed the limit of 536870912 bytes"):
        request.merge([Table([(key, {}) for key in values], len(values))], lambda: None, Random(0))


def test_a_sort_in_turns_begins_again_if_writes_take_away_all_its_first_rows():
    values = {b"%04d" % number: parse_document(b'{"n":%d}' % number) for number in range(1500)}
    keys, view, request = list(values), View(values.get), parse("* SORTBY 2 @n DESC MAX 3")
    index = shard(values, keys)
    work = request.part_in_turns(index, view)
    with pytest.raises(StopIteration) as end:
        while True:
            next(work)
            for _ in range(150):
                index.remove(keys.pop())
    assert [key for key, _ in end.value.value.rows] == keys[:-4:-1] != []


def test_a_damaged_part_is_an_error():
    request = parse("*")
    data = request.encode_part(Table([(b"key", {b"n": 1.0})], 1))
    for damaged in (b"", b"\x02" + data[1:], data[:-1], data + b"\0", request.encode_part(Table([(b"key", {})], 0))):
        with pytest.raises(CommandError, match="cannot read"):
            request.decode_part(damaged)


@pytest.mark.parametrize("steps", ["APPLY 1+1+1+1+1", "FILTER 1+1+1+1+1", "GROUPBY 0 REDUCE COUNT 0"])
def test_steps_of_the_merge_check_the_time(steps):
    def time_is_up() -> None:
        raise CommandError(b"Timeout limit was reached")

    part = Table([(b"%d" % number, {}) for number in range(1000)], 1000)
    with pytest.raises(CommandError, match="Timeout"):
        parse(f"* LIMIT 0 1000 {steps}").merge([part], time_is_up, Random(0))


def test_a_budget_limits_memory():
    budget = Budget(lambda: None, memory_bytes=100)
    budget.spend(1, 100)
    with pytest.raises(CommandError, match="exceed the limit of 100 bytes"):
        budget.spend(1, 1)


def test_a_cursor_gets_its_rows_also_from_a_shard_that_ignores_their_keys():
    values, line = documents(Random(1), 60), "* LOAD 1 n SORTBY 1 @n MAX 50 APPLY 7 AS seven"
    index, view = shard(values, list(values)), View(values.get)
    whole = parse(line).run_part(index, view)
    keys = [key for key, _ in whole.rows[20:25]]
    limited = parse(line)
    limited.limit_to(keys)
    parts = [whole, limited.run_part(index, view), finished(limited.part_in_turns(index, view))]
    assert [len(part.rows) for part in parts] == [50, 5, 5]
    for part in parts:
        assert parse(line).rows_from([part], keys, view.check_time) == parse(line).rows_of(index, view, keys)
