"""After any writes and deletions, a search equals a plain scan, and the answer of an index that is built anew."""

import math
from random import Random
from typing import Any

import pytest

from tests.support.amount import scaled
from tests.support.plain_search import Document, PlainScan, distance
from tests.support.search_indexes import answer, value_of, view_of
from tests.support.search_samples import Samples
from trivet_node.search.definitions import IndexDefinition, parse_create
from trivet_node.search.index import Index
from trivet_node.search.query.tree import Everything, Query
from trivet_node.search.searching import parse_search

ALL = [b"NOCONTENT", b"WITHSCORES", b"LIMIT", b"0", b"1000"]


@pytest.mark.long
@pytest.mark.parametrize("seed", range(scaled(2)))
def test_search_equals_scan(seed: int) -> None:
    check(seed, rounds=3)


@pytest.mark.release
@pytest.mark.parametrize("seed", range(100, 100 + scaled(4)))
def test_search_equals_scan_for_many_seeds(seed: int) -> None:
    check(seed, rounds=6)


def check(seed: int, rounds: int) -> None:
    random = Random(seed)
    samples = Samples(random, on_json=seed % 2 == 1)
    definition = parse_create(samples.create("index"))
    index = Index(definition)
    documents: dict[bytes, Any] = {}
    for _ in range(rounds):
        deleted_share = random.choice([0.1, 0.1, 0.7])
        for _ in range(120):
            key = b"doc:%d" % random.randrange(70)
            if random.random() < deleted_share:
                documents.pop(key, None)
                index.remove(key)
            else:
                documents[key] = samples.document()
                index.put(key, value_of(definition, documents[key]))
        compare(samples, index, documents)
    for key in documents:
        index.remove(key)
    assert (index.used_bytes(), index.total_length) == (Index(definition).used_bytes(), 0)


def compare(samples: Samples, index: Index, documents: dict[bytes, Any]) -> None:
    definition, random = index.definition, samples.random
    values = {key: value_of(definition, content) for key, content in documents.items()}
    scan = PlainScan(definition, documents)
    assert sorted(index.keys()) == sorted(document.key for document in scan.documents)
    keys = random.sample(sorted(values), len(values))
    rebuilt = built(definition, {key: values[key] for key in keys})
    shards = [built(definition, {key: values[key] for key in keys[at::3]}) for at in range(3)]
    view = view_of(values)
    for _ in range(40):
        arguments = samples.search("index")
        query = parse_search(definition, arguments).query
        expected = scan.matches(query)
        total, *rows = answer([index], view, arguments + ALL)
        assert (total, sorted(rows[::2])) == (len(expected), sorted(each.key for each in expected)), arguments
        check_scores(scan, query, expected, dict(zip(rows[::2], map(float, rows[1::2]), strict=True)))
        assert answer([index], view, [*arguments, *ALL, b"LIMIT", b"1", b"3"]) == [total, *rows[2:8]], arguments

        scorer = random.choice([b"BM25STD", b"BM25STD.NORM", b"BM25", b"TFIDF", b"TFIDF.DOCNORM", b"DISMAX"])
        scored = [*arguments, b"WITHSCORES", b"SCORER", scorer]
        assert answer([index], view, scored) == answer([rebuilt], view, scored), scored

        name = random.choice([b"price", b"title", b"color", *query.distance_names * 3])
        direction = random.choice([b"ASC", b"DESC"])
        ordered = [*arguments, b"SORTBY", name, direction, b"LIMIT", b"1", b"5"]
        reply = answer([index], view, ordered)
        assert reply == answer(shards, view, ordered), ordered
        if name == b"distance" or (name == b"price" and not definition.on_json):
            assert reply[1::2] == sorted_keys(scan, query, expected, name, direction == b"DESC")[1:6], ordered


def built(definition: IndexDefinition, values: dict[bytes, object]) -> Index:
    index = Index(definition)
    for key, value in values.items():
        index.put(key, value)
    return index


def check_scores(scan: PlainScan, query: Query, expected: list[Document], scores: dict[bytes, float]) -> None:
    assert list(scores.values()) == sorted(scores.values(), reverse=True)
    for document in expected[:2]:
        is_unscored = query.nearest is not None and isinstance(query.root, Everything)
        assert scores[document.key] == pytest.approx(0 if is_unscored else scan.score(query.root, document))


def sorted_keys(scan: PlainScan, query: Query, found: list[Document], name: bytes, descending: bool) -> list[bytes]:
    if query.nearest is not None and name == query.nearest.name:
        values = {each.key: distance(query.nearest.field, query.nearest.blob, each) for each in found}
    else:
        position = scan.definition.fields_by_name[name].position
        values = {each.key: each.values.get(position, [math.inf])[0] for each in found}
    keys = sorted(values, key=lambda key: (values[key], key), reverse=descending)
    return sorted(keys, key=lambda key: values[key] == math.inf)
