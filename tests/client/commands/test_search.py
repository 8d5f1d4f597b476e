"""The typed commands on search indexes."""

import random
import string

import pytest

from trivet_client import ServerError
from trivet_client.results import Document, IndexField, IndexInfo, SearchResult
from trivet_client.search import (
    Apply,
    Filter,
    GeoField,
    GroupBy,
    Limit,
    Load,
    NumericField,
    Reduce,
    SortBy,
    TagField,
    TextField,
    VectorField,
    escape_tag,
    escape_words,
    pack_vector,
    unpack_vector,
)

pytestmark = [pytest.mark.long, pytest.mark.parametrize("shared_server", ["trivet"], indirect=True)]

ITEMS = {
    "item:1": {"title": "red shoes", "shop": "a;b", "price": 30, "place": "13.4,52.5", "v": pack_vector([1, 0])},
    "item:2": {"title": "a red hat", "shop": "a", "price": 10, "place": "2.3,48.9", "v": pack_vector([0, 2])},
    "item:3": {"title": "one blue shoe", "shop": "B", "price": 20, "v": pack_vector([3, 0])},
}
FIELDS = (
    TextField("title", weight=2),
    TagField("shop", separator=";", case_sensitive=True),
    NumericField("price", sortable=True),
    GeoField("place", index_missing=True),
    VectorField("v", dimensions=2, metric="L2"),
)


async def fill(single, check):
    await check(single.ft_create("items", *FIELDS, prefix="item:"), True)
    for key, fields in ITEMS.items():
        await check(single.hset(key, mapping=fields), len(fields))


def found(total, *numbers):
    return SearchResult(total, [Document(b"item:%d" % number, None, {}) for number in numbers])


async def test_searches(single, check):
    await fill(single, check)
    by_price = {"fields": [], "sort_by": "price"}
    await check(single.ft_search("items", "shoes", **by_price), found(2, 3, 1))
    await check(single.ft_search("items", "shoes", verbatim=True, in_fields="title", **by_price), found(1, 1))
    await check(single.ft_search("items", desc=True, offset=1, count=1, **by_price), found(3, 3))
    await check(single.ft_search("items", "@shop:{$s}", params={"s": "a"}, **by_price), found(2, 2, 1))
    await check(single.ft_search("items", "@place:[13 52 99 km] | ismissing(@place)", **by_price), found(2, 3, 1))
    await check(single.ft_search("items", in_keys=["item:2"], timeout=5000, **by_price), found(1, 2))
    await check(single.ft_search("items", count=0), found(3))
    hat = Document(b"item:2", lambda score: score > 0, {"name": b"a red hat"})
    scored = single.ft_search("items", "hat", fields={"title": "name"}, with_scores=True, scorer="BM25STD")
    await check(scored, SearchResult(1, [hat]))
    nearest = single.ft_search("items", "*=>[KNN 2 @v $v AS d]", params={"v": [3.0, 1]}, fields="d", sort_by="d")
    documents = [Document(b"item:3", None, {"d": b"1"}), Document(b"item:1", None, {"d": b"5"})]
    await check(nearest, SearchResult(2, documents))


async def test_aggregations(single, check):
    await fill(single, check)
    steps = (
        Load("@title", "t"),
        Apply("gross", "@price * 1.5"),
        Filter("@gross > 20"),
        SortBy("-@price", 5),
        Limit(1, 1),
    )
    await check(single.ft_aggregate("items", "*", *steps), [{"t": b"one blue shoe", "price": b"20", "gross": b"30"}])
    totals = GroupBy([], [Reduce("n", "COUNT"), Reduce("sum", "SUM", "@price")])
    await check(single.ft_aggregate("items", "@price:[$p inf]", totals, params={"p": 15}), [{"n": b"2", "sum": b"50"}])
    lists = GroupBy("@price", [Reduce("titles", "TOLIST", "@title")])
    await check(single.ft_aggregate("items", "hat", lists), [{"price": b"10", "titles": [b"a red hat"]}])


async def test_the_life_of_an_index(single, check):
    options = {"on": "JSON", "prefix": ["a:", "b:"], "stop_words": [], "language": "german", "score": 0.5}
    await check(single.ft_create("notes", TextField("$.text", "text", stem=False, sortable=True), **options), True)
    await check(single.ft_alter("notes", TagField("$.tags[*]", "tags")), True)
    await check(single.json_set("a:1", "$", {"text": "the end", "tags": ["x", "y"]}), True)
    await check(single.json_set("b:1", "$", {"text": 5}), True)
    await check(single.ft_aliasadd("current", "notes"), True)
    await check(single.ft_aliasupdate("latest", "notes"), True)
    await check(single.ft_aliasdel("current"), True)
    result = await check(single.ft_search("latest", "the"), SearchResult)
    assert [each.value for each in result.documents] == [{"text": "the end", "tags": ["x", "y"]}]
    fields = [IndexField("text", "$.text", "TEXT"), IndexField("tags", "$.tags[*]", "TAG")]
    await check(single.ft_info("notes"), IndexInfo(b"notes", "JSON", [b"a:", b"b:"], fields, 1, 1, False, dict))
    await check(single.ft_tagvals("notes", "tags"), {b"x", b"y"})
    await check(single.ft_list(), [b"notes"])
    await check(single.ft_dropindex("notes", delete_documents=True), True)
    await check(single.exists("a:1"), 0)


@pytest.fixture
def numbers(server):
    server.call("FT.CREATE", "numbers", "SCHEMA", "n", "NUMERIC", "SORTABLE")
    for number in range(25):
        server.call("HSET", number, "n", number)
    return "numbers", "*", SortBy("@n", 100)


@pytest.mark.parametrize("protocol", [2, 3])
async def test_a_cursor_gives_each_row_once(shell, server, numbers, protocol):
    async with shell.Client(*server.address, protocol=protocol, decode_responses=True) as client:
        rows = [row async for row in client.ft_aggregate_iter(*numbers, count=4, max_idle=60_000)]
        assert rows == [{"n": str(number)} for number in range(25)]
        # An index has at most 128 cursors.
        for _ in range(130):
            async with client.ft_aggregate_iter(*numbers, count=1) as rows:
                assert await anext(rows) == {"n": "0"}


@pytest.mark.parametrize("protocol", [2, 3])
async def test_hybrid_searches(shell, server, protocol):
    async with shell.Client(*server.address, decode_responses=True, protocol=protocol) as client:
        fields = TextField("$.t", "t"), TagField("$.c", "c"), VectorField("$.v", "v", dimensions=1, metric="L2")
        await client.ft_create("both", *fields, on="JSON")
        for place, (key, text) in enumerate({"a": "tea", "b": "pot", "c": "cup"}.items()):
            await client.json_set(key, "$", {"t": text, "c": key, "v": [place]})

        async def found(*steps, **options):
            rows = await client.ft_hybrid("both", "$word", "v", [2], *steps, params={"word": "tea"}, **options)
            return {row["__key"]: pytest.approx(float(row["__score"])) for row in rows}

        assert await found() == {"a": 1 / 61 + 1 / 63, "c": 1 / 61, "b": 1 / 62}
        assert await found(nearest=1, vector_filter="@c:{b}", timeout=60_000) == {"a": 1 / 61, "b": 1 / 61}
        assert await found(radius=1, weights=(3, 1), scorer="DOCSCORE") == {"a": 3, "c": 1, "b": 0.5}
        assert await found(Filter("@__key == 'c'"), window=1) == {"c": 1 / 61}
        assert await client.ft_hybrid("both", "tea", "@v", pack_vector([2]), Load("t"), Limit(1)) == [{"t": "tea"}]


async def test_users_text_stays_text(shell, server):
    rng = random.Random(1)
    pieces = [*string.punctuation, " ", "\t", "é", "語", "AS", "KNN", "inf", "7", "1e5", "w", "=>", "ismissing", "shoe"]
    texts = sorted({"".join(rng.choices(pieces, k=rng.randint(1, 5))).strip() for _ in range(120)} - {""})
    async with shell.Client(*server.address, decode_responses=True) as client:
        fields = TagField("$.t", "tag", case_sensitive=True, index_empty=True), TextField("$.w", "words")
        await client.ft_create("texts", *fields, on="JSON", stop_words=[])
        await client.json_mset({text: {"t": text, "w": "first " + text.replace("\\", "/")} for text in ["", *texts]})

        async def keys(query):
            return {each.key for each in (await client.ft_search("texts", query, fields=[], count=999)).documents}

        for text in ["", *texts]:
            assert await keys(f"@tag:{{{escape_tag(text)}}}") == {text}
            phrase, every, some = [await keys(f"@words:{escape_words(text, how)}") for how in ("phrase", "all", "any")]
            assert phrase <= every <= some
            assert text in phrase if any(each.isalnum() or each == "_" for each in text) else not some, text
        await client.json_mset({text: {"t": text} for text in ("ada", "ada\x01", 'a"\x7fb')})
        for text in ("ada", "ada\x01", 'a"\x7fb'):
            assert await keys(f"@tag:{{{escape_tag(text)}}}") == {text}


async def test_mistakes_are_named(shell, server):
    assert unpack_vector(pack_vector([1.5, -2], "FLOAT16"), "FLOAT16") == [1.5, -2]
    with pytest.raises(ValueError, match="not a vector of FLOAT32"):
        unpack_vector(b"12345")
    async with shell.Client(*server.address) as client:
        with pytest.raises(ValueError, match="not a vector of FLOAT32"):
            await client.ft_search("items", params={"v": ["a"]})
        with pytest.raises(TypeError, match="no option 'limit'"):
            await client.ft_search("items", limit=3)
        with pytest.raises(ServerError, match="items"):
            await client.ft_search("items")
