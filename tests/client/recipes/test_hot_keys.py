"""CopiedValue and ShardedCounter."""

import pytest

from tests.support.client_checks import calls_of
from tests.support.lost_replies import LosingProxy
from tests.support.moving_slot import MovingSlot
from tests.support.processes import HOST, wait_until
from trivet_client import NearCache
from trivet_client.recipes.shared.hot_keys import key_on_each_shard, spread_keys
from trivet_client.slots import SLOT_COUNT, key_slot
from trivet_client.sync import Client, ClusterClient
from trivet_client.sync.recipes import CopiedValue, ShardedCounter
from trivet_client.topology import single_shard
from trivet_wire.addresses import Address

pytestmark = pytest.mark.long


async def test_value_and_counter(shell, store):
    value, counter = shell.CopiedValue(store, b"}{\xff"), shell.ShardedCounter(store, b"}{\xff", parts=4)
    assert await value.get("missing") == "missing"
    for each in (None, {"sale": True}):
        await value.set(each)
        assert [await value.get("missing") for _ in range(4)] == [each] * 4
    await store.delete(*await value.keys())
    assert await value.get() == {"sale": True}
    await value.delete()
    assert await value.get("missing") == "missing"
    for amount in (2**60, 5, -2):
        await counter.incr(amount)
    assert await counter.get() == 2**60 + 3
    await counter.reset()
    assert await counter.get() == 0


def test_all_shards_and_their_replicas_share_the_load(cluster):
    with ClusterClient(cluster.startup_nodes) as client:
        value = CopiedValue(client, "{tag}", read_from_replicas=True)
        value.set(1)
        assert sorted(map(cluster.primary_port, value.keys())) == cluster.primary_ports()
        assert sorted(set(map(cluster.primary_port, ShardedCounter(client, "{tag}").keys))) == cluster.primary_ports()
        before = {port: calls_of(port, "hmget") for port in map(cluster.replica_port, value.keys())}
        assert [value.get() for _ in range(100)] == [1] * 100
        assert all(calls_of(port, "hmget") > calls for port, calls in before.items())


@pytest.mark.one_form
def test_a_shard_with_one_slot_gets_a_copy():
    topology = single_shard(Address("a", 1)).moved(77, Address("b", 1))
    assert sorted(key_slot(key) == 77 for key in key_on_each_shard("copied", b"x", topology)) == [False, True]


@pytest.mark.one_form
def test_parts_are_evenly_spread_and_can_be_added():
    keys = spread_keys("counter", b"x", 16)
    assert sorted(key_slot(key) * 16 // SLOT_COUNT for key in keys) == list(range(16))
    assert spread_keys("counter", b"x", 256)[:16] == keys


def test_the_near_cache_follows_another_writer(cluster):
    nodes = cluster.startup_nodes
    with ClusterClient(nodes, near_cache=NearCache(prefixes=["copied:"])) as reader, ClusterClient(nodes) as writer:
        value = CopiedValue(reader, "flags", use_near_cache=True, copy_ttl_s=60)
        value.set(1)
        wait_until(lambda: value.get() == 1 and reader.cache_statistics.hits > 0, 10, "a hit")
        CopiedValue(writer, "flags").set(2)
        wait_until(lambda: {value.get() for _ in range(20)} == {2}, 10, "the new value")


def test_copies_expire(server):
    with Client(HOST, server.port) as client:
        value = CopiedValue(client, "flags", copy_ttl_s=60)
        value.set(1, ttl_s=0.02)
        wait_until(lambda: value.get() is None, 10, "the copy ends with the original")
        CopiedValue(client, "flags", copy_ttl_s=0.02).set(2)
        client.hset("copied:{flags}", "value", 3)
        wait_until(lambda: value.get() == 3, 10, "a copy that a writer has missed is replaced")


def test_lost_replies_neither_count_twice_nor_undo_a_later_write(server):
    with LosingProxy(server.port) as proxy, Client(HOST, proxy.port) as client, Client(HOST, server.port) as direct:
        counter = ShardedCounter(client, "views")
        counter.incr(3)
        assert proxy.lost
        assert counter.get() == 3
        proxy.meanwhile = lambda: CopiedValue(direct, "flags").set("later")
        CopiedValue(client, "flags").set("earlier")
        assert CopiedValue(direct, "flags").get() == "later"


@pytest.mark.parametrize(
    ("recipe", "option", "value"),
    [(CopiedValue, "copy_ttl_s", 0), (CopiedValue, "use_near_cache", True), (ShardedCounter, "parts", 257)],
)
@pytest.mark.one_form
def test_bad_arguments(recipe, option, value):
    with pytest.raises(ValueError, match=option):
        recipe(Client(), "name", **{option: value})


def test_a_value_is_set_while_the_slot_of_a_copy_is_half_moved(cluster):
    with ClusterClient(cluster.startup_nodes) as client:
        value = CopiedValue(client, "a")
        value.set(0)
        key = next(key for key in value.keys() if key_slot(key) != key_slot("copied:{a}"))  # noqa: SIM118
        with MovingSlot(cluster, key) as slot:
            slot.begin()
            value.set(1)
            assert client.hget(key, "value") == b"1"
            value.delete()
            assert client.hget(key, "value") is None
