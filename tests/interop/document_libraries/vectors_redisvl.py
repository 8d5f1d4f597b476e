"""An index of RedisVL, on the server that REDIS_URL names."""

import os

from redisvl.index import SearchIndex
from redisvl.query import CountQuery, FilterQuery, TextQuery, VectorQuery, VectorRangeQuery
from redisvl.query.filter import Geo, GeoRadius, Num, Tag
from redisvl.redis.utils import array_to_buffer

FIELDS = [
    {"name": "kind", "type": "tag"},
    {"name": "text", "type": "text"},
    {"name": "price", "type": "numeric"},
    {"name": "place", "type": "geo"},
    {"name": "taste", "type": "vector", "attrs": {"dims": 2, "algorithm": "hnsw", "distance_metric": "cosine"}},
]
DRINKS = [
    ("sencha", "tea", "steamed green leaves", 9, "139.7,35.7", [1, 0]),
    ("assam", "tea", "black leaves with malt", 4, "91.7,26.1", [0.7, 0.7]),
    ("mocha", "coffee", "roasted beans", 6, "43.2,13.3", [0, 1]),
]


def found(query):
    return [row["id"].removeprefix("drink:") for row in index.query(query)]


schema = {"index": {"name": "drinks", "prefix": "drink"}, "fields": FIELDS}
index = SearchIndex.from_dict(schema, redis_url=os.environ["REDIS_URL"])
index.create()
rows = [dict(zip(("name", "kind", "text", "price", "place", "taste"), drink, strict=True)) for drink in DRINKS]
index.load([row | {"taste": array_to_buffer(row["taste"], "float32")} for row in rows], id_field="name")

assert found(VectorQuery([0.1, 1], "taste", num_results=2)) == ["mocha", "assam"]
assert found(VectorQuery([0.1, 1], "taste", num_results=1, filter_expression=Tag("kind") == "tea")) == ["assam"]
assert found(VectorRangeQuery([1, 0.1], "taste", distance_threshold=0.1)) == ["sencha"]
assert found(TextQuery("green leaves", "text", stopwords=None)) == ["sencha", "assam"]
assert found(FilterQuery(Geo("place") == GeoRadius(140, 36, 100, "km"))) == ["sencha"]
assert index.query(CountQuery(Num("price") > 5)) == 2
assert SearchIndex.from_existing("drinks", redis_client=index.client).schema.field_names == index.schema.field_names
index.delete(drop=True)
assert index.client.keys("drink:*") == []
