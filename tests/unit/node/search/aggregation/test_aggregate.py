"""FT.AGGREGATE on a node: its steps, their order, and its errors."""

import json
import shlex
import struct
from typing import Any

import pytest

from tests.support.node import TestNode

FRUITS = {
    "fruit:1": {"name": "Apple", "color": "red", "price": "3", "tags": "sweet, crisp", "note": "common"},
    "fruit:2": {"name": "Banana", "color": "yellow", "price": "1.50", "tags": "sweet"},
    "fruit:3": {"name": "cherry", "color": "red", "price": "8", "tags": "sweet,sour"},
    "fruit:4": {"name": "Lemon", "color": "yellow", "price": "3", "tags": "sour"},
    "fruit:5": {"name": "Quince", "tags": ""},
}
ORIGIN = struct.pack("<2f", 0, 0)


@pytest.fixture(scope="module")
def node() -> TestNode:
    node = TestNode()
    schema = "name TEXT SORTABLE color TAG price NUMERIC tags TAG taste VECTOR FLAT 6 TYPE FLOAT32 DIM 2"
    assert node.run(f"FT.CREATE fruits PREFIX 1 fruit: SCHEMA {schema} DISTANCE_METRIC L2") == b"OK"
    for key, fields in reversed(FRUITS.items()):
        node.call("HSET", key, *[word for pair in fields.items() for word in pair])
        node.call("HSET", key, "taste", struct.pack("<2f", 5 - int(key[-1]), 0))
    assert node.run("FT.CREATE orders ON JSON PREFIX 1 order: SCHEMA $.sum AS sum NUMERIC $.who AS who TAG") == b"OK"
    order = {"sum": 7.5, "who": "Ann", "paid": True, "coupon": None, "items": [{"n": 2}, {"n": 1}]}
    node.call("JSON.SET", "order:1", "$", json.dumps(order))
    return node


def call(node: TestNode, line: str, *more: bytes, index: str = "fruits") -> Any:
    return node.call("FT.AGGREGATE", index, *shlex.split(line), *more)


def decoded(value: Any) -> Any:
    return [decoded(member) for member in value] if isinstance(value, list) else value and value.decode("latin-1")


def rows(node: TestNode, line: str, *more: bytes, index: str = "fruits") -> list[dict[str, Any]]:
    reply = call(node, line, *more, index=index)
    assert isinstance(reply, list), reply
    return [dict(zip(row[::2], row[1::2], strict=True)) for row in decoded(reply[1:])]


def column(node: TestNode, line: str, name: str, *more: bytes) -> list[Any]:
    return [row.get(name) for row in rows(node, line, *more)]


def test_rows_come_in_the_order_of_their_keys_and_are_empty_without_load(node):
    assert call(node, "@color:{red}") == [2, [], []]
    assert column(node, "* LOAD 1 @__key", "__key") == list(FRUITS)


def test_load_names_fields_and_shows_numeric_ones_as_numbers(node):
    expected = [b"cost", b"1.5", b"name", b"Banana"]
    assert call(node, "banana LOAD 5 @price AS cost name @note") == [1, expected]
    assert list(rows(node, "apple LOAD * APPLY @price*2 AS twice")[0]) == [
        *("price", "twice", "name", "color", "tags", "note", "taste")
    ]


def test_load_takes_the_first_value_of_a_json_path(node):
    line = "* LOAD 9 @sum $.paid $.coupon $.gone $.items[*].n AS n $.items[0] who"
    assert rows(node, line, index="orders") == [
        {"sum": "7.5", "$.paid": "1", "$.coupon": None, "n": "2", "$.items[0]": '{"n":2}', "who": "Ann"}
    ]
    assert json.loads(rows(node, "* LOAD *", index="orders")[0]["$"])["who"] == "Ann"


def test_dialect_3_shows_all_values_of_a_path_and_calculates_with_the_first(node):
    line = "* LOAD 3 $.items[*].n AS n APPLY @n*10 AS tens DIALECT 3"
    assert rows(node, line, index="orders") == [{"n": "[2,1]", "tens": "20"}]


def test_a_sortable_text_is_in_lower_case_until_it_is_loaded(node):
    assert rows(node, """* FILTER '@name=="lemon"'""") == [{"name": "lemon"}]
    assert rows(node, """* FILTER '@name=="lemon"' LOAD 1 @name""") == [{"name": "Lemon"}]
    assert column(node, "* SORTBY 1 @name MAX 3", "name") == ["apple", "banana", "cherry"]
    assert column(node, "* LOAD 1 @name SORTBY 1 @name MAX 3", "name") == ["Apple", "Banana", "Lemon"]


def test_apply_replaces_a_field_in_its_place_and_is_named_by_its_text(node):
    reply = call(node, "apple LOAD 2 price color APPLY @price+1 AS price APPLY upper(@color) LOAD 1 price")
    assert reply == [1, [b"price", b"4", b"color", b"red", b"upper(@color)", b"RED"]]


def test_filter_lowers_the_total_and_limit_does_not(node):
    line = "* LOAD 1 price FILTER 'exists(@price) && @price>2'"
    assert call(node, line + " LIMIT 1 1") == [3, [b"price", b"8"]]
    assert call(node, line + " LIMIT 0 0") == [3]


def test_sortby_puts_missing_values_last_and_breaks_ties_by_key(node):
    def order(words: str) -> str:
        return "".join(key[-1] for key in column(node, f"* LOAD 1 __key SORTBY {words}", "__key"))

    assert order("1 @price") == "21435"
    assert order("2 @price DESC") == "34125"
    assert order("4 @color DESC @price ASC") == "24135"
    assert order("2 @price DESC MAX 2") == "34"
    assert order("2 @price DESC MAX 2 LIMIT 1 3") == "412"


def test_sortby_alone_keeps_ten_rows_and_limit_joins_it_across_a_filter(node):
    letters = """apple APPLY 'split("a,b,c,d,e,f,g,h,i,j,k,l")' AS letter GROUPBY 1 @letter"""
    assert len(rows(node, letters)) == 12
    assert "".join(column(node, f"{letters} SORTBY 2 @letter DESC", "letter")) == "lkjihgfedc"
    assert column(node, f"""{letters} SORTBY 1 @letter FILTER '@letter!="a"' LIMIT 0 3""", "letter") == ["b", "c"]


@pytest.mark.parametrize(
    ("reducer", "of_red", "of_nothing"),
    [
        ("COUNT 0", "2", "1"),
        ("SUM 1 @price", "11", "nan"),
        ("AVG 1 price", "5.5", "nan"),
        ("MIN 1 @price", "3", "inf"),
        ("MAX 1 @price", "8", "-inf"),
        ("STDDEV 1 @price", "3.53553390593", "0"),
        ("QUANTILE 2 @price 0.5", "3", "nan"),
        ("QUANTILE 2 @price 0.51", "8", "nan"),
        ("COUNT_DISTINCT 1 @color", "1", "0"),
        ("COUNT_DISTINCTISH 1 @price", "2", "0"),
        ("TOLIST 1 @price", ["3", "8"], []),
        ("FIRST_VALUE 1 @price", "3", None),
        ("FIRST_VALUE 4 @name BY @price DESC", "cherry", "quince"),
        ("RANDOM_SAMPLE 2 @price 5", ["3", "8"], []),
    ],
)
def test_reducers(node, reducer, of_red, of_nothing):
    results = {row["color"]: row["r"] for row in rows(node, f"* GROUPBY 1 @color REDUCE {reducer} AS r")}
    assert (list(results), results["red"], results[None]) == (["red", "yellow", None], of_red, of_nothing)


def test_a_sample_draws_from_the_whole_group(node):
    samples = [column(node, "* GROUPBY 0 REDUCE RANDOM_SAMPLE 2 @name 2 AS r", "r")[0] for _ in range(30)]
    assert {len(set(sample)) for sample in samples} == {2}
    assert len({name for sample in samples for name in sample}) == len(FRUITS)


def test_a_list_joins_several_groups_and_groups_can_be_grouped(node):
    line = "* LOAD 1 tags APPLY split(@tags) AS tag GROUPBY 1 @tag REDUCE COUNT 0 AS n"
    assert [tuple(row.values()) for row in rows(node, line)] == [
        ("sweet", "3"),
        ("crisp", "1"),
        ("sour", "2"),
        (None, "1"),
    ]
    assert call(node, line + " GROUPBY 0 REDUCE SUM 1 @n") == [1, [b"__generated_aliassumn", b"7"]]
    assert call(node, "nothing GROUPBY 0 REDUCE COUNT 0") == [0]


def test_steps_see_only_the_nearest_and_their_distances(node):
    def nearest(steps: str, name: str) -> list[str]:
        return column(node, f"'*=>[KNN 3 @taste $v AS far]' {steps} DIALECT 2 PARAMS 2 v", name, ORIGIN)

    assert nearest("", "far") == ["0", "1", "4"]
    assert nearest("FILTER @far>0 SORTBY 2 @name ASC", "name") == ["cherry", "lemon"]
    in_range = "'@taste:[VECTOR_RANGE 4 $v]=>{$YIELD_DISTANCE_AS: far}' DIALECT 2 PARAMS 2 v"
    assert column(node, in_range, "far", ORIGIN) == ["4", "1", "0"]


def test_scores_and_options_are_those_of_a_search(node):
    for scorer in ("BM25STD", "TFIDF"):
        found = node.run(f"FT.SEARCH fruits apple|lemon WITHSCORES NOCONTENT SCORER {scorer}")
        scores = column(node, f"apple|lemon ADDSCORES SCORER {scorer}", "__score")
        assert sorted(map(float, scores)) == pytest.approx(sorted(map(float, found[2::2])))
    assert (call(node, "apples TIMEOUT 1000")[0], call(node, "apples VERBATIM")[0]) == (1, 0)


def test_resp3(node):
    connection = node.connect()
    connection.run("HELLO 3")
    assert connection.run("FT.AGGREGATE fruits apple LOAD 1 price") == {
        b"attributes": [],
        b"format": b"STRING",
        b"results": [{b"extra_attributes": {b"price": b"3"}, b"values": []}],
        b"total_results": 1,
        b"warning": [],
    }


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("* NONSENSE", "Unknown argument `NONSENSE` at position 1 for <main>"),
        ("* LOAD 2 a", "Bad arguments for LOAD: Expected an argument, but none provided"),
        ("* LOAD a", "Bad arguments for LOAD: Expected number of fields or `*`"),
        ("* LOAD 2 a AS", "LOAD path AS name - must be accompanied with NAME"),
        ("* GROUPBY 0 LOAD 1 a", "LOAD cannot be applied after projectors or reducers"),
        ("* APPLY @price", "Property `price` not loaded nor in pipeline"),
        ("* GROUPBY 1 @color FILTER @name", "Property `name` not loaded nor in pipeline"),
        ("* LOAD 1 price APPLY @price", "Could not find the value for a parameter name, consider using EXISTS"),
        ("* SORTBY 1 @note", "Property `note` not loaded nor in schema"),
        ("* SORTBY 1 price", "MISSING ASC or DESC after sort field (price)"),
        ("* SORTBY 1 @price SORTBY 1 @name", "Multiple SORTBY steps are not allowed"),
        ("* GROUPBY 1 color", "Bad arguments for GROUPBY: Unknown property `color`. Did you mean `@color`?"),
        ("* GROUPBY 1 @note", "No such property `note`"),
        ("* GROUPBY 1 @color REDUCE COUNT 0 AS color", "Property `color` specified more than once"),
        ("* GROUPBY 0 REDUCE MEDIAN 1 @price", "No such reducer: MEDIAN"),
        ("* GROUPBY 0 REDUCE SUM 0", "Missing arguments for SUM"),
        ("* GROUPBY 0 REDUCE FIRST_VALUE 2 @price @name", "Unknown argument `@name` at position 1 for FIRST_VALUE"),
        ("* GROUPBY 0 REDUCE QUANTILE 2 @price 2", "Percentage must be between 0.0 and 1.0"),
        ("* LIMIT 0 -1", "LIMIT needs two numeric arguments"),
        ("* WITHCURSOR COUNT 0", "Bad arguments for COUNT: Value is outside acceptable bounds"),
        ("* GROUPBY 0 REDUCE HLL 1 @price", "ERR Trivet does not support the reducer HLL"),
        ("* WITHSCORES", "ERR Trivet does not support WITHSCORES in FT.AGGREGATE"),
        ("* FORMAT EXPAND", "ERR Trivet does not support FORMAT EXPAND"),
    ],
)
def test_errors(node, line, expected):
    assert call(node, line).startswith(expected)


def test_limits_stop_results_that_multiply(node):
    start, doubling = """apple APPLY '"xx"' AS a""", """ APPLY 'format("%s%s",@a,@a)' AS a"""
    assert call(node, start + doubling * 40) == "The result of format exceeds the limit of 1048576 bytes"
    copies = start + doubling * 19 + f""" FILTER 'format(""{",upper(@a)" * 1000})'"""
    assert call(node, copies) == "ERR An expression would read more than 67108864 bytes of one row"
    numbers = ",".join(map(str, range(101)))
    product = f"""apple APPLY 'split("{numbers}")' AS a APPLY @a AS b APPLY @a AS c GROUPBY 3 @a @b @c"""
    assert call(node, product) == "Aggregate GROUPBY exceeded MAX_AGGREGATE_GROUPS limit of 1000000 groups"
    assert call(node, "*", *[b"VERBATIM"] * 10_000) == "ERR FT.AGGREGATE exceeds the limit of 10000 arguments"


@pytest.mark.parametrize("option", ["", "SORTABLE"])
@pytest.mark.parametrize(("kind", "text"), [("GEO", "13.4,52.5"), ("NUMERIC", "1.5"), ("TAG", "a,b"), ("TEXT", "a b")])
def test_a_field_of_each_kind_loads_as_its_document_has_it(kind: str, text: str, option: str) -> None:
    node = TestNode()
    node.run(f"FT.CREATE index SCHEMA field {kind} {option}")
    node.call("HSET", "key", "field", text)
    assert node.run("FT.AGGREGATE index * LOAD 1 field")[1:] == [[b"field", text.encode()]]
