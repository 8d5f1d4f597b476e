"""A query in turns gives the reply that it would give at once at its end, whatever is written between the turns."""

from random import Random

import pytest

from tests.support.amount import scaled
from tests.support.node import parse_replies
from tests.support.search_indexes import answer, value_of
from tests.support.search_samples import Samples
from trivet_node.search import answering, scans
from trivet_node.search.definitions import parse_create
from trivet_node.search.index import Index
from trivet_node.search.parsers import parse_request
from trivet_node.search.turns import finished
from trivet_node.search.views import View
from trivet_wire.errors import CommandError

SCORERS = [b"BM25STD", b"BM25STD.NORM", b"BM25", b"TFIDF", b"DISMAX"]
# FT.HYBRID leaves its duration to the caller.
DURATION = b":0\r\n"


@pytest.fixture(autouse=True)
def small_pieces(monkeypatch):
    for name, size in {
        "_BLOCK_MAX": 8,
        "_DOCUMENTS_FOR_A_NODE": 0,
        "_TAKEN_AT_ONCE": 9,
        "_MEASURED_AT_ONCE": 3,
    }.items():
        monkeypatch.setattr(scans, name, size)


class Shop:
    def __init__(self, seed):
        self.random = Random(seed)
        self.samples = Samples(self.random, on_json=seed % 2 == 1)
        self.index = Index(parse_create(self.samples.create("index")))
        self.values = {}
        for _ in range(150):
            self.write()

    def write(self):
        key = b"doc:%d" % self.random.randrange(70)
        if self.random.random() < 0.3:
            self.values.pop(key, None)
        else:
            self.values[key] = value_of(self.index.definition, self.samples.document())
        self.index.put(key, self.values.get(key))

    def view(self):
        return View(self.values.get, may_see=lambda key: key != b"doc:7", is_only_part=True)

    def request(self, scorer):
        """Return a random query. Its reply has scores only if there is a scorer."""
        choice, search = self.random.choice, self.samples.search("index")
        query, blob = search[2], search[-1]
        order = choice([b"price", b"title", b"color", *[b"distance"] * 3 * (b"KNN" in query)])
        direction, limit = choice([b"ASC", b"DESC"]), choice([b"0 0", b"0 3", b"4 9", b"0 100", b"80 5"])
        scoring = b"SCORER " + (scorer or b"DOCSCORE")
        kind = self.random.randrange(8)
        if kind == 0:
            return [b"FT.TAGVALS", b"index", b"color"]
        if kind == 1 and b"$blob" not in query and b"DIALECT 2" in b" ".join(search[3:]):
            vectors = choice([b"KNN 2 K 4", b"KNN 2 K 50", b"RANGE 2 RADIUS 9"])
            rest = b"%b VSIM @vector $blob %b COMBINE RRF 2 WINDOW 12 LOAD 2 @__key @price" % (scoring, vectors)
            return [b"FT.HYBRID", b"index", b"SEARCH", query, *rest.split(), b"PARAMS", b"2", b"blob", blob]
        if kind == 2:
            steps = choice([b"SORTBY 2 @%b %b MAX 5" % (order, direction), b"GROUPBY 1 @price REDUCE COUNT 0", b""])
            rest = b"%b ADDSCORES LOAD 2 @__key @price %b" % (scoring, steps)
            return [b"FT.AGGREGATE", b"index", query, *search[-6:], *rest.split()]
        sorting = choice([b"", b"SORTBY %b %b WITHSORTKEYS" % (order, direction)])
        return [*search, *(b"%b WITHSCORES %b LIMIT %b" % (scoring, sorting, limit)).split()]

    def parse(self, arguments):
        return parse_request(self.index.definition, arguments)

    def at_once(self, arguments):
        return answer([self.index], self.view(), arguments)


@pytest.mark.parametrize("seed", range(scaled(2)))
def test_without_writes_even_the_scores_are_the_same(seed):
    shop = Shop(seed)
    for _ in range(30):
        arguments = shop.request(shop.random.choice(SCORERS))
        work = answering.answer_alone(shop.parse(arguments), shop.index, shop.view(), Random(0), 2)
        assert parse_replies(finished(work) + DURATION)[0] == shop.at_once(arguments), arguments


@pytest.mark.parametrize("seed", range(scaled(2)))
def test_a_part_shows_the_documents_at_the_end_of_its_scan(seed):
    shop = Shop(seed)
    for _ in range(20):
        arguments = shop.request(None)
        work = answering.answer_alone(shop.parse(arguments), shop.index, shop.view(), Random(0), 2)
        assert with_writes(work, shop.index, shop.write) == shop.at_once(arguments), arguments
        assert not shop.index.watchers


@pytest.mark.parametrize("seed", range(scaled(2)))
def test_the_parts_of_shards_merge_to_the_same_reply(seed):
    shop = Shop(seed)
    shards = [Index(shop.index.definition) for _ in range(3)]
    for key, value in shop.values.items():
        shop.random.choice(shards).put(key, value)
    for _ in range(20):
        arguments = shop.request(shop.random.choice(SCORERS))
        request, view = shop.parse(arguments), View(shop.values.get)
        parts = [finished(answering.encoded_part(request, index, view)) for index in shards]
        encoded = finished(answering.answer_from(request, parts, view.check_time, Random(0), 3))
        assert parse_replies(encoded + DURATION)[0] == answer(shards, view, arguments, 3), arguments


def with_writes(work, index, write):
    """Return the reply. Call `write` twice in each pause during which a scan follows the index."""
    while True:
        try:
            next(work)
        except StopIteration as end:
            return parse_replies(end.value + DURATION)[0]
        for _ in range(2 if index.watchers else 0):
            write()


def texts(count, text):
    index = Index(parse_create(b"FT.CREATE index SCHEMA t TEXT".split()))
    values = {b"%04d" % at: value_of(index.definition, {b"t": text(at)}) for at in range(count)}
    for key, value in values.items():
        index.put(key, value)
    return index, View(values.get)


def search_in_turns(index, view, line):
    request = parse_request(index.definition, [b"FT.SEARCH", b"index", *line.split()])
    return answering.answer_alone(request, index, view, Random(0), 2)


def test_writes_do_not_tell_equal_documents_apart():
    index, view = texts(40, lambda at: b"tea")
    work, other = search_in_turns(index, view, b"tea NOCONTENT LIMIT 0 2"), value_of(index.definition, {b"t": b"a pot"})
    assert with_writes(work, index, lambda: index.put(b"new%d" % len(index), other)) == [40, b"0000", b"0001"]


@pytest.mark.long
@pytest.mark.parametrize(
    "line",
    [
        "FT.AGGREGATE index * LOAD 1 body GROUPBY 0 REDUCE COUNT_DISTINCT 1 @body",
        "FT.AGGREGATE index * LOAD 1 body FILTER !exists(@body)",
        "FT.AGGREGATE index *=>[KNN\t400\t@v\t$v] LOAD 1 body DIALECT 2",
        "FT.SEARCH index * LIMIT 0 400",
        "FT.HYBRID index SEARCH * VSIM @v $v COMBINE RRF 2 WINDOW 400 LOAD 1 @body",
    ],
    ids=["aggregate", "filter", "nearest", "search", "hybrid"],
)
def test_documents_that_keep_changing_count_once_against_the_limit_of_memory(line):
    index = Index(parse_create(b"FT.CREATE index SCHEMA v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2".split()))
    # All documents share one value, so only the count of their memory is large: 380 MB.
    value = value_of(index.definition, {b"v": b"a", b"body": b"x" * 1_000_000})
    values = {b"%03d" % at: value for at in range(380)}
    for key in values:
        index.put(key, value)
    request = parse_request(index.definition, f"{line} PARAMS 2 v a".encode().split(b" "))
    random = Random(1)
    for piece, _ in enumerate(request.part_in_turns(index, View(values.get))):
        assert piece < 1000, "the writes keep the query from ending"
        for key in random.sample(sorted(values), 20):
            index.put(key, value)


def test_the_read_of_a_cursor_visits_only_the_blocks_of_its_keys():
    index, view = texts(400, lambda at: b"tea")
    request = parse_request(index.definition, b"FT.AGGREGATE index * WITHCURSOR".split())
    request.limit_to([b"0001", b"0300"])
    assert len(list(request.part_in_turns(index, view))) == 2


@pytest.mark.long
def test_a_pattern_is_expanded_across_blocks_of_words_and_has_its_limit():
    index, view = texts(1500, lambda at: b"w%d" % at)
    assert parse_replies(finished(search_in_turns(index, view, b"w1*|%w900% LIMIT 0 0"))) == [
        answer([index], view, b"FT.SEARCH index w1*|%w900% LIMIT 0 0".split())
    ]
    with pytest.raises(CommandError, match="limited to 100000 words"):
        finished(search_in_turns(index, view, b"|".join([b"w1*"] * 200)))
