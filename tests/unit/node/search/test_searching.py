"""The replies of FT.SEARCH, FT.INFO and FT.TAGVALS."""

import math
import shlex
from typing import Any

import pytest

from tests.support.search_indexes import answer, value_of
from trivet_node.search import finders
from trivet_node.search.definitions import LANGUAGES, parse_create
from trivet_node.search.index import Index
from trivet_node.search.parsers import parse_request
from trivet_node.search.views import View
from trivet_wire.errors import CommandError
from trivet_wire.slots import SLOT_COUNT, key_slot


class Store:
    def __init__(self, schema: str, **documents: Any) -> None:
        self.index = Index(parse_create(split(f"FT.CREATE index {schema}")), by_slot=True)
        self.values: dict[bytes, object] = {}
        self.view = View(self.values.get)
        for key, content in documents.items():
            self.put(key, content)

    def put(self, key: str, content: Any) -> None:
        if not self.index.definition.on_json:
            content = {name.encode(): value.encode() for name, value in content.items()}
        self.values[key.encode()] = value_of(self.index.definition, content)
        self.index.put(key.encode(), self.values[key.encode()])

    def run(self, command: str, text: str = "", protocol: int = 2) -> Any:
        return decoded(answer([self.index], self.view, split(f"{command} index {text}"), protocol))

    def search(self, text: str, protocol: int = 2) -> Any:
        return self.run("FT.SEARCH", text, protocol)

    def keys(self, text: str) -> list[str]:
        return list(self.search(f"{text} NOCONTENT")[1:])

    def score(self, text: str) -> float:
        return float(self.search(f"{text} NOCONTENT WITHSCORES")[2])


def split(line: str) -> list[bytes]:
    return [word.encode() for word in shlex.split(line)]


def decoded(reply: Any) -> Any:
    if isinstance(reply, dict):
        return {decoded(name): decoded(value) for name, value in reply.items()}
    if isinstance(reply, list | set):
        return [decoded(item) for item in reply]
    return reply.decode() if isinstance(reply, bytes) else reply


@pytest.fixture
def shop() -> Store:
    return Store(
        "SCHEMA name TEXT SORTABLE colors AS color TAG price NUMERIC "
        "v VECTOR FLAT 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2",
        a={"name": "Running shoes", "colors": "Red, blue", "price": "1.50", "v": "a"},
        b={"name": "a runner runs", "colors": "red", "price": "1718000000.123456", "v": "c"},
        c={"name": "Shoe", "v": "f"},
    )


def test_reply_in_both_protocols(shop: Store) -> None:
    options = "@color:{blue} WITHSCORES SCORER DOCSCORE WITHPAYLOADS WITHSORTKEYS SORTBY name RETURN 4 price AS p nope"
    assert shop.search(options) == [1, "a", "1", None, "$running shoes", ["p", "1.5"]]
    row = {"id": "a", "score": 1, "payload": None, "sortkey": "$running shoes", "extra_attributes": {"p": "1.5"}}
    assert shop.search(options, protocol=3) == {
        "attributes": [],
        "format": "STRING",
        "results": [{**row, "values": []}],
        "total_results": 1,
        "warning": [],
    }


def test_fields_of_a_reply(shop: Store) -> None:
    nearest = "'*=>[KNN 1 @v $v]' PARAMS 2 v h DIALECT 2"
    assert shop.search(nearest) == [1, "c", ["__v_score", "4", "name", "Shoe", "v", "f"]]
    assert shop.search(f"{nearest} RETURN 6 __key __v_score AS d color v") == [
        1,
        "c",
        ["__key", "c", "d", "4", "v", "f"],
    ]
    assert shop.search("runner RETURN 1 price") == [1, "b", ["price", "1718000000.123456"]]
    assert shop.search("runner RETURN 0") == [1, "b"]
    assert shop.search("* LIMIT 0 0") == shop.search("* LIMIT 3 5") == [3]


def test_order(shop: Store) -> None:
    assert shop.keys("* SORTBY price") == ["a", "b", "c"]
    assert shop.keys("* SORTBY price DESC") == ["b", "a", "c"]
    assert shop.keys("* SORTBY name") == ["b", "a", "c"]
    assert shop.keys("'*=>[KNN 2 @v $v]' PARAMS 2 v f DIALECT 2") == ["c", "b"]
    assert shop.keys("'*=>[KNN 2 @v $v]' PARAMS 2 v f DIALECT 2 SORTBY price") == ["b", "c"]


def test_stems_and_stop_words(shop: Store) -> None:
    assert sorted(shop.keys("run")) == ["a", "b"]
    assert shop.keys("run VERBATIM") == shop.keys("'\"run\"'") == shop.keys("'a runner' NOSTOPWORDS") == []
    assert shop.keys("'a runner'") == ["b"]
    german = Store("LANGUAGE german STOPWORDS 1 die SCHEMA t TEXT", a={"t": "die Kinder"}, b={"t": "the kind"})
    assert (sorted(german.keys("'die Kindern'")), german.keys("the")) == (["a", "b"], ["b"])


@pytest.mark.parametrize("language", sorted(LANGUAGES))
def test_every_language_has_a_stemmer_and_takes_any_bytes(language: bytes) -> None:
    index = Store(f"LANGUAGE {language.decode()} SCHEMA t TEXT").index
    index.put(b"k", value_of(index.definition, {b"t": b"caf\xe9s \xff\xfeING line\nbreak\0behind"}))
    totals = [
        answer([index], View({}.get), [b"FT.SEARCH", b"index", word])[0]
        for word in (b"caf\xe9s", b"\xff\xfeing", b"linebreak", b"line", b"behind")
    ]
    assert totals == [1, 1, 0, 1, 1]


@pytest.mark.parametrize(
    ("scorer", "score"),
    [("TFIDF", 1.0), ("TFIDF.DOCNORM", 1 / 7), ("BM25", 0.22471909420069797), ("DISMAX", 2.0), ("DOCSCORE", 1.0)],
)
def test_scores_that_redis_py_expects_of_redisearch(scorer: str, score: float) -> None:
    store = Store(
        "SCHEMA t TEXT",
        a={"t": "The quick brown fox jumps over the lazy dog"},
        b={"t": "quick quick " + " ".join(f"w{at}" for at in range(12))},
    )
    assert store.score(f"quick SCORER {scorer}") == pytest.approx(score)


def test_bm25_and_its_normalized_forms() -> None:
    store = Store("SCORE_FIELD s SCHEMA t TEXT", a={"t": "x x y", "s": "0.5"}, b={"t": "z"})
    expected = 0.5 * math.log(2) * 2 * 2.2 / (2 + 1.2 * (0.25 + 0.75 * 3 / 2))
    assert store.score("x") == pytest.approx(expected)
    assert store.score("x SCORER BM25STD.TANH") == pytest.approx(math.tanh(expected / 4))
    assert store.score("x SCORER BM25STD.NORM") == 1


@pytest.mark.parametrize(
    "text",
    [
        f"'run shoe' SLOP {2**63 - 1} LIMIT 0 1000000",
        f"'*=>[KNN {2**63 - 1} @v $v]' PARAMS 2 v a DIALECT 2 FILTER price -inf 2",
        "'@v:[VECTOR_RANGE 1e999 $v] @price:[-1e999 2]' PARAMS 2 v a DIALECT 2",
        "'" + "(" * 50 + "running" + ")=>{$weight: 1e9}" * 50 + " @color:{blue}' SCORER BM25STD.NORM",
    ],
    ids=["slop", "nearest", "ranges", "weights"],
)
def test_extreme_numbers(shop: Store, text: str) -> None:
    assert shop.search(f"{text} WITHSCORES")[:2] == [1, "a"]


def test_json() -> None:
    store = Store(
        "ON JSON SCHEMA $.tags[*] AS tag TAG $.on AS on TAG $.lines AS line TEXT",
        a={"tags": ["x,y", "z"], "on": True, "lines": ["new", "york"], "no": None, "o": {"n": 2**60}},
        b={"tags": [5]},
    )
    assert store.keys("*") == store.keys(r"'@tag:{x\,y} @on:{true} new york'") == ["a"]
    assert store.keys("'\"new york\"'") == store.keys("'new york' SLOP 98") == []
    fields = ["tag", "x,y", "on", "1", "$.no", None, "$.o", '{"n":1152921504606846976}']
    assert store.search("* RETURN 5 tag on $.no $.o $.nope") == [1, "a", fields]
    assert store.search("* RETURN 1 tag DIALECT 3") == [1, "a", ["tag", '["x,y","z"]']]
    assert store.search("*")[2][1].startswith('{"tags"')
    assert store.search("* DIALECT 3")[2][1].startswith('[{"tags"')


def test_filter_of_a_definition() -> None:
    store = Store(
        "FILTER '@n > 9 && @t == \"X\"' SCHEMA n NUMERIC t TAG SORTABLE", a={"n": "10", "t": "X"}, b={"n": "8"}
    )
    assert store.keys("*") == ["a"]
    store.put("a", {"n": "9", "t": "X"})
    assert (store.keys("*"), store.index.failures) == ([], 0)


def test_info_and_an_unfit_document(shop: Store) -> None:
    shop.put("a", {"name": "boots", "price": "cheap"})
    assert shop.keys("boots") == shop.keys("@color:{blue}") == []
    info = shop.run("FT.INFO", protocol=3)
    assert [info[name] for name in ("num_docs", "num_terms", "num_records", "hash_indexing_failures")] == [2, 3, 5, 1]
    assert list(info["Index Errors"].values())[:3] == [1, "Invalid numeric value: 'cheap'", "a"]
    name = {"identifier": "name", "attribute": "name", "type": "TEXT", "WEIGHT": 1, "flags": ["SORTABLE"]}
    assert info["attributes"][0] == name
    assert shop.run("FT.INFO")[7][0] == [
        "identifier",
        "name",
        "attribute",
        "name",
        "type",
        "TEXT",
        "WEIGHT",
        "1",
        "SORTABLE",
    ]
    both = decoded(answer([shop.index, shop.index], shop.view, [b"FT.INFO", b"index"], 3))
    assert (both["num_docs"], both["total_index_memory_sz_mb"]) == (4, 2 * info["total_index_memory_sz_mb"])
    shop.view.may_see = lambda key: key != b"a"
    assert list(shop.run("FT.INFO", protocol=3)["Index Errors"].values())[1:3] == ["N/A", "N/A"]


@pytest.mark.parametrize("way", ["hidden", "slots", "rights"])
def test_what_a_view_hides_counts_nowhere(shop: Store, way: str) -> None:
    assert shop.run("FT.TAGVALS", "color") == ["blue", "red"]
    if way == "hidden":
        shop.view.hidden = [b"a"]
    elif way == "slots":
        shop.view.slots = bytes(slot != key_slot(b"a") for slot in range(SLOT_COUNT))
        # The index remembers that it has no document outside of these slots, until it gets one.
        shop.index.remove(b"a")
        shop.keys("*")
        shop.index.put(b"a", shop.values[b"a"])
    else:
        shop.view.may_see = lambda key: key != b"a"
    assert shop.search("'*=>[KNN 1 @v $v]' PARAMS 2 v a DIALECT 2 NOCONTENT") == [1, "b"]
    assert shop.search("-runner NOCONTENT") == [1, "c"]
    assert shop.run("FT.TAGVALS", "color") == ["red"]
    assert shop.run("FT.INFO", protocol=3)["num_docs"] == 2


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("FAST", "Unknown argument `FAST`"),
        ("LIMIT 0", "LIMIT requires two arguments"),
        ("LIMIT 0 1000001", "LIMIT exceeds maximum of 1000000"),
        ("SORTBY nope", "Property `nope` not loaded nor in schema"),
        ("RETURN 2 name AS", "RETURN path AS name"),
        ("PARAMS 4 a 1 a 2", "Duplicate parameter `a`"),
        ("DIALECT 5", "DIALECT requires"),
        ("SCORER BEST", "No such scorer BEST"),
        ("FILTER price low 5", "Bad lower range: low"),
        *((name, f"ERR Trivet does not support {name}") for name in ("HIGHLIGHT", "SUMMARIZE", "EXPLAINSCORE")),
        *((name, f"ERR Trivet does not support {name}") for name in ("SCORER HAMMING", "FORMAT EXPAND")),
    ],
)
def test_errors(shop: Store, options: str, error: str) -> None:
    with pytest.raises(CommandError) as raised:
        shop.search(f"* {options}")
    assert raised.value.text.decode().startswith(error)


@pytest.mark.parametrize("data", [b"", b"\x02\x90", b"\x01\x93\x01", b"\x01\x93\x01\x91\x01\x00"])
def test_a_damaged_part_is_an_error(shop: Store, data: bytes) -> None:
    with pytest.raises(CommandError, match="cannot read"):
        parse_request(shop.index.definition, [b"FT.SEARCH", b"index", b"*"]).decode_part(data)


@pytest.mark.long
def test_patterns_are_complete_or_an_error() -> None:
    store = Store("SCHEMA t TEXT", **{f"k{at}": {"t": f"word{at}"} for at in range(1000)})
    assert store.search("wo* LIMIT 0 0") == [1000]
    with pytest.raises(CommandError, match="limited to 100000 words"):
        store.search("'@t:(" + "|".join(["wo*"] * (finders.EXPANSIONS_MAX // 1000 + 1)) + ")'")


@pytest.mark.parametrize("query", ["*", "x", "'x y' SLOP 0", "*or*", "'@p:[0 0 9 km]' LIMIT 0 0", "* SORTBY t"])
def test_long_loops_look_at_the_time(query: str) -> None:
    def check_time() -> None:
        raise CommandError(b"Timeout")

    store = Store("SCHEMA t TEXT p GEO")
    store.put("k", {"t": "x y word", "p": "0,0"})
    for at in range(1100):
        store.values[b"%d" % at] = store.values[b"k"]
        store.index.put(b"%d" % at, store.values[b"k"])
    store.view.check_time = check_time
    with pytest.raises(CommandError, match="Timeout"):
        store.search(query)


def test_a_field_cannot_stand_in_for_the_key_in_the_filter_of_an_index() -> None:
    store = Store("FILTER 'startswith(@__key,\"a\")' SCHEMA t TAG", a={"__key": "b"}, b={"__key": "a"})
    assert store.keys("*") == ["a"]
