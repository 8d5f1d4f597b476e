"""Calls for mypy and pyright to check; nothing runs them. A `type: ignore` marks a call that mypy must refuse."""

import asyncio
from datetime import datetime, timedelta
from http import HTTPStatus
from typing import Any, assert_type

from trivet_client import BaseClient, Client, ClusterClient, Promise, SentinelClient
from trivet_client.recipes import Cache
from trivet_client.results import GeoMatch, SearchResult, StreamEntry, StreamInfo
from trivet_client.search import GroupBy, Reduce, TagField, VectorField
from trivet_client.sync import ClusterClient as BlockingClient
from trivet_client.sync.recipes import Cache as BlockingCache


async def with_bytes(wanted: bool, count: int | None, scores: dict[str, float], names: dict[int, str]) -> None:
    client = ClusterClient(["localhost:7000"])
    assert_type(asyncio.create_task(client.get("k")), asyncio.Task[bytes | None])
    assert_type(await client.set("k", HTTPStatus.OK, ex=timedelta(1), nx=True), bool)
    assert_type(await client.set("k", memoryview(b""), exat=datetime.now(), get=True), bytes | None)
    assert_type(await client.set("k", 1, get=wanted), bool | bytes | None)
    assert_type(await client.mget(["a", b"b"]), list[bytes | None])
    assert_type(await client.mget("a", "b"), list[bytes | None])
    assert_type(await client.hset("k", mapping={"a": 1, b"b": "two"}), int)
    assert_type(await client.hset("k", mapping=names), int)
    assert_type(await client.lpop("k"), bytes | None)
    assert_type(await client.lpop("k", 2), list[bytes] | None)
    assert_type(await client.lpop("k", count), bytes | list[bytes] | None)
    assert_type(await client.zadd("k", scores), int)
    assert_type(await client.zadd("k", {"a": 1}, incr=True), float | None)
    assert_type(await client.zunion(scores, withscores=True), list[tuple[bytes, float]])
    assert_type(await client.sort("k", alpha=True), list[bytes])
    assert_type(await client.sort("k", store="other"), int)
    assert_type(await client.bitfield("k").get("u8", 0).execute(), list[int | None])
    await client.set("k", None)  # type: ignore[call-overload]
    await client.expire("k", datetime.now())  # type: ignore[arg-type]


async def with_text() -> None:
    client = ClusterClient(["localhost:7000"], decode_responses=True)
    assert_type(await client.hgetall("k"), dict[str, str])
    assert_type(await client.smembers("k"), set[str])
    assert_type(await client.dump("k"), bytes | None)
    assert_type(await client.keys(), list[str])
    assert_type(await client.xadd("k", {"a": 1}), str)
    assert_type(await client.xread({"k": 0}), dict[str, list[StreamEntry[str]]])
    assert_type(await client.xinfo_stream("k"), StreamInfo[str])
    assert_type(await client.geosearch("k", member="a", radius=1), list[str])
    assert_type(await client.geosearch("k", member="a", radius=1, withcoord=True), list[GeoMatch[str]])
    assert_type(client.pipeline().zrange("k", 0, -1), Promise[list[str]])
    client.pipeline().dbsize()  # type: ignore[attr-defined]


def blocking() -> None:
    client = BlockingClient(["localhost:7000"], decode_responses=True)
    assert_type(client.get("k"), str | None)
    assert_type(client.zrange("k", 0, -1, withscores=True), list[tuple[str, float]])
    assert_type(client.bitfield("k").get("u8", 0).execute(), list[int | None])
    assert_type(client.dbsize(), int)
    assert_type(client.pipeline().incr("k"), Promise[int])


def with_a_flag(flag: bool) -> None:
    assert_type(BlockingClient(["localhost:7000"], decode_responses=flag), BlockingClient[Any])
    assert_type(ClusterClient.from_url("redis://localhost", decode_responses=flag), ClusterClient[Any])
    assert_type(Client(decode_responses=flag), Client[Any])
    assert_type(Client.from_url("redis://localhost", decode_responses=flag), Client[Any])
    assert_type(SentinelClient(["localhost:26379"]).client("mine", decode_responses=flag), BaseClient[Any])


cache = Cache(Client(), "c", ttl_s=1)
blocking_cache = BlockingCache(BlockingClient(["localhost:7000"]), "c", ttl_s=1)


class Shop:
    @cache.cached(key=lambda self, item: item)
    async def price(self, item: str) -> float:
        return 1

    @blocking_cache.cached(key=lambda self, item: item)
    def stock(self, item: str) -> int:
        return 1

    @staticmethod
    @blocking_cache.cached()
    def tax(rate: int) -> int:
        return rate

    @classmethod
    @blocking_cache.cached(key=lambda cls, city: city)
    def count(cls, city: str) -> int:
        return 1


async def cached_methods(shop: Shop) -> None:
    assert_type(await shop.price("tea"), float)
    await shop.price.invalidate("tea")
    assert_type(shop.stock(item="tea"), int)
    shop.stock.invalidate("tea")
    Shop.stock.invalidate(shop, "tea")
    assert_type(Shop.tax(1), int)
    assert_type(shop.tax(1), int)
    assert_type(Shop.count("Rome"), int)
    shop.stock(1)  # type: ignore[arg-type]


async def with_documents() -> None:
    client = ClusterClient(["localhost:7000"], decode_responses=True)
    assert_type(await client.json_get("k"), Any)
    assert_type(await client.json_get("k", "$.a"), list[Any] | None)
    assert_type(await client.json_get("k", "$.a", "$.b"), dict[str, list[Any]] | None)
    assert_type(await client.json_mset({"k": {"a": 1}}), bool)
    assert_type(client.pipeline().json_arrlen("k"), Promise[list[int | None]])
    assert_type(await client.ft_create("i", TagField("user"), VectorField("$.v", "v", dimensions=3), on="JSON"), bool)
    result = await client.ft_search("i", "@user:{$u}=>[KNN 3 @v $v]", params={"u": "ada", "v": [0.5, 1, 2]})
    assert_type(result.documents[0].key, str)
    assert_type(client.pipeline().ft_search("i", fields=["user"]), Promise[SearchResult[str]])
    async for row in client.ft_aggregate_iter("i", "*", GroupBy("@user", [Reduce("n", "COUNT")])):
        assert_type(row, dict[str, Any])
    await client.ft_create("i", "user", "TAG")  # type: ignore[arg-type]
