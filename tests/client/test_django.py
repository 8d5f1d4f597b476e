"""The cache backends for Django. tests/manual/test_frameworks.py runs one in a web server, through a failover."""

import asyncio
import hashlib
import json
import ssl
from concurrent.futures import ThreadPoolExecutor

import pytest
from django.core.cache.backends.redis import RedisCache
from django.core.exceptions import ImproperlyConfigured

from trivet_client import ServerError
from trivet_client import django as backends
from trivet_client.django import Cache, ClusterCache

pytestmark = pytest.mark.long

VALUES = {"text": "grün", "digits": "12", "number": -12, "truth": True, "none": None, "list": [1.5, b"\xff"]}


def url_of(*addresses):
    return "redis://" + ",".join(f"{host}:{port}" for host, port in addresses)


@pytest.fixture(autouse=True)
def closed_clients():
    yield
    while backends._clients:
        backends._clients.pop()[1].close()


@pytest.fixture
def cache(cluster):
    return ClusterCache(url_of(*cluster.startup_nodes), {})


def test_values_of_any_slots_keep_their_types(cache):
    assert cache.set_many(VALUES) == []
    assert repr(cache.get_many([*VALUES, "missing"])) == repr(VALUES)
    assert (cache.get("none", 1), cache.get("missing", 1), "none" in cache) == (None, 1, True)
    assert (cache.add("text", 1), cache.add("new", 1), cache.get("new", version=2)) == (False, True, None)
    assert (cache.delete("new"), cache.delete("new")) == (True, False)
    cache.delete_many(["text", "digits", "number"])
    assert list(cache.get_many(VALUES)) == ["truth", "none", "list"]
    assert cache.clear() and cache.get_many(VALUES) == {}
    assert (cache.set_many({}), cache.get_many([]), cache.delete_many([])) == ([], {}, None)


def digest(key):
    return hashlib.sha256(key.encode()).hexdigest()


@pytest.mark.parametrize(
    "params",
    [
        {},
        {"KEY_PREFIX": "shop"},
        {"KEY_PREFIX": "queue"},
        {"KEY_PREFIX": "sh*"},
        {"KEY_PREFIX": "[s]h?p\\ü"},
        {"KEY_PREFIX": "shop", "VERSION": "v1.2"},
        {"KEY_PREFIX": "shop", "KEY_FUNCTION": lambda key, prefix, version: f"{prefix}/{version}/{digest(key)}"},
        {"KEY_PREFIX": "shop", "KEY_FUNCTION": lambda key, prefix, version: f"{key}@{prefix}.{version}"},
    ],
)
def test_clear_deletes_only_the_keys_of_its_cache(cluster, params):
    cache = ClusterCache(url_of(*cluster.startup_nodes), params)
    others = {b"queue:{mails}", b"shop", b"shop:eu:1:a", b"shops:1:a", b"other:1:a", b":job", b"a@shops.1", b"\xff"}
    cache.client.mset_nonatomic(dict.fromkeys(others, 1))
    cache.set_many({f"key{number}": 1 for number in range(1100)})
    cache.set("ü", 1, version=27)
    assert cache.clear()
    assert set(cache.client.keys()) == others


def test_clear_refuses_keys_that_it_cannot_recognize(server):
    cache = Cache(url_of(server.address), {"KEY_FUNCTION": lambda key, prefix, version: digest(key)})
    cache.set("a", 1)
    with pytest.raises(ImproperlyConfigured, match="KEY_FUNCTION"):
        cache.clear()
    assert cache.get("a") == 1


def test_timeouts(cache):
    cache.set_many({"a": 1, "b": 2})
    cache.set("c", 3, 100.9)
    assert 200 < cache.client.ttl(":1:a") <= 300
    assert 0 < cache.client.pttl(":1:c") <= 100_900
    assert [cache.touch("a", None), cache.touch("a", None), cache.touch("missing", None)] == [True, True, False]
    assert cache.client.ttl(":1:a") == -1
    assert (cache.add("a", 5, 0), cache.add("d", 5, 0), cache.touch("b", -1)) == (False, True, True)
    cache.set("c", 3, 0)
    assert cache.get_many("abcd") == {"a": 1}


def test_a_timeout_can_be_text_from_the_environment(cache):
    cache.set("a", 1, "600")
    assert cache.add("b", 2, "600")
    assert 500 < cache.client.ttl(":1:a") <= 600
    assert cache.touch("b", "900")
    with pytest.raises(ValueError, match="soon"):
        cache.set("b", 3, "soon")
    assert 800 < cache.client.ttl(":1:b") <= 900


def test_a_counter_is_exact_and_keeps_its_timeout(cache):
    with pytest.raises(ValueError, match="not found"):
        cache.incr("visits")
    cache.set_many({"visits": 2**62, "text": "a"}, 1000)
    assert (cache.incr("visits", 3), cache.decr("visits")) == (2**62 + 3, 2**62 + 2)
    with pytest.raises(ServerError, match="not an integer"):
        cache.incr("text")

    async def count():
        await asyncio.gather(*(cache.aincr("visits") for _ in range(10)))
        await cache.aset_many({"a": 1})
        await cache.adelete_many(["text"])
        return await cache.aget_many(["visits", "a", "text"])

    assert asyncio.run(count()) == {"visits": 2**62 + 12, "a": 1}
    assert cache.client.ttl(":1:visits") > 300


def test_it_shares_its_data_with_the_backend_of_django(server):
    ours, theirs = (kind(url_of(server.address), {"KEY_PREFIX": "shop"}) for kind in (Cache, RedisCache))
    for writer, reader in ((ours, theirs), (theirs, ours)):
        writer.clear()
        writer.set_many(VALUES)
        assert repr(reader.get_many(VALUES)) == repr(VALUES)
        assert reader.incr("number") == -11


def test_options_reach_the_client_which_all_threads_share(server):
    params = {"OPTIONS": {"serializer": json, "database": 1}}
    with ThreadPoolExecutor(4) as threads:
        caches = list(threads.map(lambda _: Cache(url_of(server.address), params), range(8)))
    assert len({id(cache.client) for cache in caches}) == 1
    caches[0].set("a", [1])
    assert caches[1].client.get(":1:a") == b"[1]"
    assert Cache(url_of(server.address), {}).get("a") is None


def test_the_options_of_djangos_own_backend_work_or_warn():
    options = {"db": "10", "socket_timeout": 2, "max_connections": None, "ssl_cert_reqs": ssl.CERT_OPTIONAL}
    with pytest.warns(UserWarning, match="ignores the option pool_class"):
        cache = Cache("rediss://localhost?db=1", {"OPTIONS": {**options, "pool_class": "redis.BlockingConnectionPool"}})
    used = cache.client.options
    assert (used.database, used.response_timeout_s, used.tls.verify_mode) == (10, 2, ssl.CERT_OPTIONAL)


@pytest.mark.parametrize(
    ("location", "options"), [(["redis://a", "redis://b"], {}), ("a:7000", {}), ("redis://a", {"no_such": "x"})]
)
def test_wrong_settings(location, options):
    with pytest.raises(ImproperlyConfigured, match="LOCATION"):
        ClusterCache(location, {"OPTIONS": options})
