"""FT.HYBRID fuses a ranking by text with a ranking by vectors."""

import shlex
import struct
from random import Random

import pytest

from tests.support.indexed_node import MANY, fill, settle
from tests.support.node import TestNode

SCHEMA = "SCHEMA t TEXT color TAG n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC"
# By the word "tea" the order is a, b. By the distance from (1, 0) it is c, b, a, d.
DOCUMENTS = {
    "a": ("tea tea", "red", 0, 1),
    "b": ("tea cup", "red", 1, 1),
    "c": ("pot", "blue", 1, 0),
    "d": ("", "blue", -1, 0),
}
BOTH = "SEARCH tea VSIM @v $v"


def vector(*numbers):
    return struct.pack("<2f", *numbers)


def filled(metric="L2"):
    node = TestNode()
    assert node.run(f"FT.CREATE docs {SCHEMA} {metric}") == b"OK"
    for number, (key, (text, color, *place)) in enumerate(DOCUMENTS.items()):
        node.call("HSET", key, "t", text, "color", color, "n", number, "v", vector(*place))
    return node


@pytest.fixture(scope="module")
def node():
    return filled()


def hybrid(client, line, index="docs"):
    return client.call("FT.HYBRID", index, *shlex.split(line), "PARAMS", 2, "v", vector(1, 0))


def rows(client, line):
    reply = hybrid(client, line)
    assert isinstance(reply, list), reply
    return [
        {name.decode(): value.decode() for name, value in zip(row[::2], row[1::2], strict=True)} for row in reply[3]
    ]


def scores(client, line, name="__score"):
    return {row["__key"]: float(row[name]) for row in rows(client, line) if name in row}


def test_the_reply_has_redis_form(node):
    *reply, duration = hybrid(node, BOTH + " LIMIT 0 1")
    row = [b"__key", b"a", b"__score", b"0.032266458496"]
    assert reply == [b"total_results", 4, b"results", [row], b"warnings", [], b"execution_time"]
    assert float(duration) >= 0


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (BOTH, {"a": 1 / 61 + 1 / 63, "b": 2 / 62, "c": 1 / 61, "d": 1 / 64}),
        (BOTH + " KNN 4 K 2 EF_RUNTIME 5", {"b": 2 / 62, "a": 1 / 61, "c": 1 / 61}),
        (BOTH + " RANGE 2 RADIUS 1", {"b": 2 / 62, "a": 1 / 61, "c": 1 / 61}),
        (BOTH + " COMBINE RRF 4 WINDOW 1 CONSTANT 1", {"a": 0.5, "c": 0.5}),
        (BOTH + " LIMIT 1 1 COMBINE RRF 2 WINDOW 1", {"c": 1 / 61}),
        ("SEARCH none VSIM @v $v KNN 2 K 1 FILTER @color:{red}", {"b": 1 / 61}),
        ("SEARCH none VSIM @v $v RANGE 2 RADIUS 2 FILTER 3 @color:{red} POLICY ADHOC", {"b": 1 / 61, "a": 1 / 62}),
        ("SEARCH none VSIM @v $v FILTER @color:{none}", {}),
        ("SEARCH tea SCORER DOCSCORE VSIM @v $v KNN 2 K 2 COMBINE LINEAR 4 ALPHA 2 BETA 4", {"b": 4, "c": 4, "a": 2}),
        ("SEARCH @color:{red} VSIM @v $v KNN 2 K 1 COMBINE LINEAR 0", {"c": 0.7, "a": 0, "b": 0}),
    ],
)
def test_the_rankings_are_fused(node, line, expected):
    found = scores(node, line)
    assert (list(found), found) == (list(expected), pytest.approx(expected))


@pytest.mark.parametrize(
    ("metric", "expected"), [("L2", [1 / 3, 0.5, 1, 0.2]), ("COSINE", [0.5, 0.8535534, 1, 0]), ("IP", [0.5, 1, 1, 0])]
)
def test_a_nearer_vector_has_a_higher_score(metric, expected):
    found = scores(filled(metric), BOTH + " YIELD_SCORE_AS near", "near")
    assert [found[key] for key in "abcd"] == pytest.approx(expected, abs=1e-6)


def test_the_score_of_the_text_is_that_of_a_search(node):
    for scorer in ("BM25STD", "BM25STD.NORM", "TFIDF"):
        _, *hits = node.run(f"FT.SEARCH docs tea NOCONTENT WITHSCORES SCORER {scorer}")
        expected = {key.decode(): float(score) for key, score in zip(hits[::2], hits[1::2], strict=True)}
        assert scores(node, f"SEARCH tea SCORER {scorer} YIELD_SCORE_AS s VSIM @v $v", "s") == pytest.approx(expected)


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ("LOAD 1 @t LIMIT 0 1", [{"t": "tea tea"}]),
        ("LOAD 4 @__key AS id @none LIMIT 0 1", [{"id": "a"}]),
        ("COMBINE RRF 4 CONSTANT 0 YIELD_SCORE_AS s LIMIT 1 1", [{"__key": "b", "s": "1"}]),
        ("COMBINE RRF 2 CONSTANT 0 LOAD 4 @__score AS s @__key LIMIT 1 1", [{"__key": "b", "s": "1"}]),
        ("LOAD 1 @n SORTBY 2 @__score ASC LIMIT 0 1", [{"n": "3"}]),
        ("LOAD 1 @n APPLY @n*2 AS m FILTER @m>4", [{"n": "3", "m": "6"}]),
        ("GROUPBY 1 @color REDUCE SUM 1 @n AS s", [{"color": "red", "s": "1"}, {"color": "blue", "s": "5"}]),
    ],
)
def test_the_fused_rows_pass_through_the_steps(node, steps, expected):
    assert rows(node, f"{BOTH} {steps}") == expected


def test_the_defaults_and_the_order_of_ties():
    node = TestNode()
    node.run(f"FT.CREATE docs {SCHEMA} L2")
    for number in Random(1).sample(range(30), 30):
        node.call("HSET", number, "t", "tea", "v", vector(0, 0))
    for line, count in [(BOTH, 10), (BOTH + " NOSORT", 20), ("SEARCH none VSIM @v $v LIMIT 0 99", 10)]:
        assert list(scores(node, line)) == [str(number) for number in range(count)]


def test_the_old_fields_can_be_searched_during_ft_alter():
    node = filled()
    fill(node, MANY)
    settle(node)
    node.run("FT.ALTER docs SCHEMA ADD tag TAG")
    assert list(scores(node, BOTH)) == ["a", "b", "c", "d"]


def test_a_user_finds_only_permitted_keys():
    node = filled()
    node.run("ACL SETUSER someone on nopass +ft.hybrid ~b ~d")
    client = node.connect()
    client.run("AUTH someone x")
    assert scores(client, BOTH) == pytest.approx({"b": 2 / 61, "d": 1 / 62})


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("tea VSIM @v $v", "SEARCH argument is required"),
        ("SEARCH tea LIMIT 0 1", "Unknown argument `LIMIT` in SEARCH"),
        ("SEARCH tea VSIM v $v", "Missing @ prefix"),
        ("SEARCH tea VSIM @none $v", "Unknown field `none`"),
        ("SEARCH tea VSIM @t $v", "Expected a VECTOR field"),
        ("SEARCH tea VSIM @v $w", "No such parameter `w`"),
        ("SEARCH tea VSIM @v abc", "blob size (3)"),
        ("SEARCH '*=>[KNN 1 @v $v]' VSIM @v $v", "not allowed in FT.HYBRID SEARCH"),
        ("SEARCH tea SCORER HAMMING VSIM @v $v", "does not support SCORER HAMMING"),
        (BOTH + " FILTER '-@v:[VECTOR_RANGE 1 $v]'", "not allowed in FT.HYBRID VSIM FILTER"),
        (BOTH + " KNN 2 K 0", "Bad arguments for K"),
        (BOTH + " KNN 2 EF_RUNTIME 1", "Missing required argument K"),
        (BOTH + " KNN 4 K 1 RADIUS 1", "Unknown argument `RADIUS` in KNN"),
        (BOTH + " KNN 4 K 1 K 2", "Duplicate K"),
        (BOTH + " RANGE 2 RADIUS -1", "Bad arguments for RADIUS"),
        (BOTH + " COMBINE SUM 0", "Unknown COMBINE method"),
        (BOTH + " COMBINE RRF 0 COMBINE RRF 0", "multiple times"),
        (BOTH + " COMBINE RRF 2 CONSTANT -1", "Bad arguments for CONSTANT"),
        (BOTH + " COMBINE RRF 2 ALPHA 1", "Unknown argument `ALPHA` in RRF"),
        (BOTH + " COMBINE LINEAR 2 ALPHA 1", "Missing value for BETA"),
        (BOTH + " YIELD_SCORE_AS n", "already exists in schema"),
        (BOTH + " YIELD_SCORE_AS s COMBINE RRF 2 YIELD_SCORE_AS s", "more than once"),
        (BOTH + " APPLY @n AS m", "not loaded nor in pipeline"),
        (BOTH + " WITHCURSOR", "does not support WITHCURSOR in FT.HYBRID"),
        (BOTH + " DIALECT 1", "does not support DIALECT 1"),
    ],
)
def test_a_mistake_is_named(node, line, error):
    assert error in hybrid(node, line)


def test_the_largest_counts_are_no_burden(node):
    most = 2**63 - 1
    assert len(rows(node, f"{BOTH} KNN 2 K {most} COMBINE RRF 2 WINDOW {most} LIMIT 0 {most}")) == 4
