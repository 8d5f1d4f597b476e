"""The typed commands on JSON documents."""

import pytest

from tests.client.commands.samples import KEYS_OF_ALL_SHARDS, A, B, C
from trivet_client import CrossSlotError, NearCache, ServerError

pytestmark = pytest.mark.parametrize("cluster", ["trivet"], indirect=True)

DOCUMENT = {"name": "Zoë", "age": 7, "on": True, "tags": ["a", None], "pet": {"name": "Rex", "age": 1.5, "tags": 0}}


def exactly(expected):
    """The checker would take str for bytes, and a float for one near it."""
    return lambda result: repr(result) == repr(expected)


async def test_documents_and_their_parts(c, check):
    await check(c.json_set(A, "$", DOCUMENT, xx=True), False)
    await check(c.json_set(A, "$", DOCUMENT, nx=True), True)
    await check(c.json_get(A), exactly(DOCUMENT))
    await check(c.json_get(A, "$..age"), exactly([7, 1.5]))
    await check(c.json_get(A, "$.none"), [])
    await check(c.json_get(A, "$.age", "$..name"), {"$.age": [7], "$..name": ["Zoë", "Rex"]})
    await check(c.json_get(B), None)
    await check(c.json_get(B, "$"), None)
    await check(c.json_merge(A, "$.pet", {"age": None, "toy": "ball"}), True)
    await check(c.json_objkeys(A, "$.*"), [None, None, None, None, ["name", "tags", "toy"]])
    await check(c.json_objlen(A), [5])
    await check(c.json_type(A, "$.*"), ["string", "integer", "boolean", "array", "object"])
    await check(c.json_type(B), [])
    await check(c.json_clear(A, "$.tags"), 1)
    await check(c.json_del(A, "$..name"), 2)
    await check(c.json_del(A), 1)
    await check(c.json_mset({A: [1], B: "text"}), True)
    await check(c.json_mset([(A, "$[0]", {"x": 2}), (B, "$", {})]), True)
    await check(c.json_mget([A, C, B]), [[{"x": 2}], None, {}])
    await check(c.json_mget([A, C, B], "$..x"), [[2], None, []])


async def test_each_match_has_a_result(c, check):
    await check(c.json_set(A, "$", DOCUMENT), True)
    await check(c.json_numincrby(A, "$..age", 2), exactly([9, 3.5]))
    await check(c.json_nummultby(A, "$.pet.*", 2), exactly([None, 7.0, 0]))
    await check(c.json_toggle(A, "$['on','age']"), [False, None])
    await check(c.json_strappend(A, "$.pet.name", '"'), [4])
    await check(c.json_strlen(A, "$.pet.*"), [4, None, None])
    await check(c.json_arrappend(A, "$..tags", {"k": 1}, "b"), [4, None])
    await check(c.json_arrinsert(A, "$.tags", 0, "null"), [5])
    await check(c.json_arrindex(A, "$..tags", None), [2, None])
    await check(c.json_arrindex(A, "$.tags", "a", 2), [-1])
    await check(c.json_arrpop(A, "$..tags", 3), [{"k": 1}, None])
    await check(c.json_arrtrim(A, "$.tags", 0, 1), [2])
    await check(c.json_arrlen(A, "$..tags"), [2, None])
    await check(c.json_get(A, "$.tags"), [["null", "a"]])


async def test_an_older_path_gives_a_list_too(c, check):
    await check(c.json_set(A, ".", DOCUMENT), True)
    await check(c.json_get(A, ".tags"), [["a", None]])
    await check(c.json_get(A, ".tags", "age"), {".tags": [["a", None]], "age": [7]})
    await check(c.json_get(A, ".tags", "$.age"), {".tags": [["a", None]], "$.age": [7]})
    await check(c.json_mget([A, B], ".age"), [[7], None])
    await check(c.json_numincrby(A, ".age", 1), [8])
    await check(c.json_toggle(A, ".on"), [False])
    await check(c.json_toggle(A, ".on"), [True])
    await check(c.json_type(A, ".tags"), ["array"])
    await check(c.json_objkeys(A, ".pet"), [["name", "age", "tags"]])
    await check(c.json_arrappend(A, ".tags", [1]), [3])
    await check(c.json_arrpop(A, ".tags"), [[1]])
    await check(c.json_arrlen(B, ".tags"), [])


async def test_keys_of_several_slots(client, check):
    documents = {key: {"n": number} for number, key in enumerate(KEYS_OF_ALL_SHARDS)}
    with pytest.raises(CrossSlotError):
        await client.json_mset(documents)
    await client.json_mset_nonatomic(documents)
    assert await client.json_mget([b"c", "none", b"a", b"b"]) == [{"n": 2}, None, {"n": 0}, {"n": 1}]
    assert await client.json_mget(KEYS_OF_ALL_SHARDS, "$.n") == [[0], [1], [2]]


async def test_the_near_cache_and_transactions(shell, cluster):
    async with shell.ClusterClient(cluster.startup_nodes, near_cache=NearCache()) as client:
        await client.json_set(A, "$", {"cart": []})
        for _ in range(3):
            # The caller's change must not reach the cache.
            assert (await client.json_get(A)).pop("cart") == []
        assert client.cache_statistics.hits == 2
        async with client.watch(A) as transaction:
            assert await transaction.json_arrlen(A, "$.cart") == [0]
            added = transaction.multi().json_arrappend(A, "$.cart", "tea")
        assert (await added, await client.json_get(A)) == ([1], {"cart": ["tea"]})


async def test_wrong_values_and_paths_change_nothing(shell, cluster):
    async with shell.ClusterClient(cluster.startup_nodes) as client:
        for value, error in [(float("nan"), ValueError), ({1, 2}, TypeError), (b"bytes", TypeError)]:
            with pytest.raises(error):
                await client.json_mset({A: 1, B: [value]})
        with pytest.raises(ServerError):
            await client.json_set(A, "$.member", 1)
        assert await client.exists(A, B) == 0
