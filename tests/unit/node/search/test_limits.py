"""A short request must not cause work or memory without a bound: it gets a quick error."""

import json

import pytest

from tests.support.node import TestNode
from tests.support.search_indexes import answer, value_of
from trivet_node.search import finders
from trivet_node.search.definitions import parse_create
from trivet_node.search.index import Index
from trivet_node.search.views import View
from trivet_wire.errors import CommandError

MB = 1 << 20


@pytest.fixture(scope="module")
def node() -> TestNode:
    node = TestNode()
    assert node.run("FT.CREATE i ON JSON SCHEMA $.t AS t TEXT SORTABLE") == b"OK"
    assert node.call("JSON.SET", "k", "$", json.dumps({"t": "word", "l": [["x" * MB]]})) == b"OK"
    return node


@pytest.mark.long
@pytest.mark.parametrize(("command", "option"), [("FT.SEARCH", "RETURN"), ("FT.AGGREGATE", "LOAD")])
def test_a_path_that_matches_one_value_many_times(node: TestNode, command: str, option: str) -> None:
    path = f"$.l[{','.join('0' * 130)}]"
    assert node.call(command, "i", "*", option, 1, path, "DIALECT", 3) == "ERR the reply would be larger than 128 MB"


@pytest.mark.interpreted
def test_return_of_one_value_under_many_names(node: TestNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(finders, "LOADED_BYTES_MAX", 3 * MB)
    assert len(node.run("FT.SEARCH i * RETURN 6 $.l AS a $.l AS b")[2]) == 4
    reply = node.run("FT.SEARCH i * RETURN 9 $.l AS a $.l AS b $.l AS c")
    assert reply == "ERR The fields of a search's results are limited to 3145728 bytes"


@pytest.mark.parametrize(
    "line", ["FT.SEARCH i * RETURN 1 $..n", "FT.SEARCH i * SORTBY t", "FT.AGGREGATE i * LOAD 1 $..n"]
)
def test_the_time_is_checked_after_each_path_that_searches_a_document(line: str) -> None:
    index = Index(parse_create(b"FT.CREATE i ON JSON SCHEMA $..t AS t TAG".split()))
    values = {b"%d" % number: value_of(index.definition, {"t": "a", "n": 1}) for number in range(5)}
    for key, value in values.items():
        index.put(key, value)
    reads: list[bytes] = []

    def read(key: bytes) -> object:
        reads.append(key)
        return values[key]

    def check_time() -> None:
        if reads:
            raise CommandError(b"Timeout")

    with pytest.raises(CommandError, match="Timeout"):
        answer([index], View(read, check_time=check_time), line.encode().split())
    assert len(reads) == 1


@pytest.mark.long
@pytest.mark.parametrize("query", ["." * 100_001, '"' + "b " * 100_001 + '"'], ids=["punctuation", "phrase"])
def test_all_words_and_signs_of_a_query_count(node: TestNode, query: str) -> None:
    assert node.call("FT.SEARCH", "i", query, "DIALECT", 2) == "ERR A query is limited to 100000 words and signs"


@pytest.mark.parametrize(
    ("opening", "dialect"),
    [("(", 2), ("(word ", 2), ("(x|word ", 2), ("-(", 2), ("~(x|word ", 2), ("~", 2), ("@t:(x|word ", 1), ("-x|", 1)],
)
def test_a_query_has_up_to_100_levels(node: TestNode, opening: str, dialect: int) -> None:
    def search(levels: int) -> object:
        query = opening * levels + "word" + ")" * levels * opening.count("(")
        return node.call("FT.SEARCH", "i", query, "NOCONTENT", "WITHSCORES", "SCORER", "TFIDF", "DIALECT", dialect)

    assert isinstance(search(100), list)
    assert search(101) == "ERR A query is limited to 100 levels of nesting"


def test_each_use_of_a_parameter_counts(node: TestNode) -> None:
    options = ("VERBATIM", "PARAMS", 2, "p", "x" * MB, "DIALECT", 2)
    assert node.call("FT.SEARCH", "i", "$p " * 16, *options) == [0]
    assert node.call("FT.SEARCH", "i", "$p " * 17, *options).startswith("ERR The parameters that a query uses are")


def test_groups_cannot_nest_lists_without_end(node: TestNode) -> None:
    step = " GROUPBY 0 REDUCE RANDOM_SAMPLE 2 @t 1 AS t"
    assert node.run("FT.AGGREGATE i *" + step * 2) == [1, [b"t", [[b"word"]]]]
    assert node.run("FT.AGGREGATE i *" + step * 1000) == "ERR FT.AGGREGATE exceeds the limit of 64 GROUPBY steps"


def test_a_long_wildcard_and_a_huge_tag() -> None:
    node = TestNode()
    node.run("FT.CREATE i SCHEMA t TAG")
    node.call("HSET", "k", "t", "a" * MB)
    assert node.call("FT.SEARCH", "i", "@t:{w'*a?a*'}", "NOCONTENT", "DIALECT", 2) == [1, b"k"]
    reply = node.call("FT.SEARCH", "i", "@t:{w'*" + "a?" * 100 + "b*'}", "DIALECT", 2)
    assert reply == f"ERR The wildcard is too long for a word or tag of {MB} bytes"
