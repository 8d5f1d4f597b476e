"""The options `key_prefix` and `db_as_prefix` of the classes for redis-py. The differential test draws them too."""

import re

import hiredis
import pytest
import redis

from tests.support.clusters import steady_cluster
from tests.support.moving_slot import MovingSlot
from tests.support.processes import HOST
from tests.support.redis_py_classes import DEADLINE_S, connect, next_message, one_node  # noqa: F401
from tests.support.samples import DATA_SAMPLES, commands_of
from tests.support.tools import newer_server
from trivet_client import redis_py
from trivet_client.arguments import pack_command

# ruff: noqa: F811
pytestmark = pytest.mark.long

# On three primaries, these are on different shards.
KEYS = [b"{a}", b"{b}", b"{c}"]


@pytest.fixture
def cluster(shared_cluster):
    running = shared_cluster("trivet")
    for port in running.primary_ports():
        running.call(port, "FLUSHALL")
    return running


@pytest.fixture
def url(cluster):
    return f"redis://{HOST}:{cluster.ports[0]}"


def stored(cluster):
    return {key for port in cluster.primary_ports() for key in cluster.call(port, "KEYS", "*")}


def scanned(r, **options):
    cursor, keys = r.scan(0, **options)
    while cursor:
        cursor, page = r.scan(cursor, **options)
        keys += page
    return set(keys)


@pytest.mark.parametrize(
    ("arguments", "error", "text"),
    [
        ({"key_prefix": "app1"}, ValueError, "must end with a separator"),
        ({"key_prefix": "café"}, ValueError, "must end with a separator"),
        *(({"key_prefix": each}, ValueError, "whole hash tag") for each in ("{app:", "{}:", "{}{app}:")),
        ({"key_prefix": 7}, TypeError, "str or bytes"),
        ({"db_as_prefix": "perhaps"}, ValueError, "true or false"),
        ({"db_as_prefix": True, "db": -1}, ValueError, "database|DB index"),
    ],
)
def test_a_bad_prefix_is_refused_at_once(arguments, error, text):
    with pytest.raises(error, match=text):
        redis_py.Redis(**arguments)


def test_a_tag_puts_all_keys_into_one_slot(connect, cluster, url):
    r = connect(f"{url}?key_prefix={{app}}:")
    assert r.pipeline().set("a", 1).set("b", 2).rename("a", "c").dbsize().keys("c*").execute()[3:] == [2, [b"c"]]
    assert r.mset({"{x}": 1, "{y}": 2})
    assert stored(cluster) == {b"{app}:b", b"{app}:c", b"{app}:{x}", b"{app}:{y}"}
    assert r.execute_command("CLUSTER", "KEYSLOT", "b") == cluster.call(cluster.ports[0], "CLUSTER", "KEYSLOT", "app")
    r.rpush("ids", 1, 2)
    r.mset({"weight1": 9, "weight2": 3})
    assert r.sort("ids", by="weight*", get=["#", "weight*"], store="by") == 4
    assert r.lrange("by", 0, -1) == [b"2", b"3", b"1", b"9"]
    assert r.sort("ids", by="nosort") == [b"1", b"2"]


@pytest.mark.parametrize("prefix", ["app:", "{app}:"])
def test_a_cluster_client_computes_slots_with_the_prefix(cluster, url, prefix):
    with redis_py.RedisCluster.from_url(url, key_prefix=prefix) as r:
        assert r.keyslot("a") == cluster.call(cluster.ports[0], "CLUSTER", "KEYSLOT", f"{prefix}a")
        # These keys share a slot only without a prefix, or with a tag in it.
        assert all(r.mset_nonatomic({"a": 1, "{a}b": 2}))
        assert r.mget("a", "{a}b") == [b"1", b"2"]


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("transaction", [False, True], ids=["pipeline", "transaction"])
def test_replies_name_keys_without_the_prefix(connect, url, protocol, transaction):
    def replies(r):
        pipe = r.pipeline(transaction)
        # A value that looks like a key with the prefix must stay as it is.
        pipe.rpush("{t}l", *["p:{t}l"] * 4).zadd("{t}z", dict.fromkeys("abcd", 1)).xadd("{t}s", {"p:f": "p:v"}, "1-1")
        pipe.blpop(["{t}none", "{t}l"]).brpop("{t}l").lmpop(1, "{t}l", direction="LEFT").lmpop(
            1, "x{t}", direction="LEFT"
        )
        pipe.blmpop(1, 1, "{t}l", direction="LEFT").bzpopmin("{t}z").bzpopmax("{t}z").zmpop(1, ["{t}z"], min=True)
        pipe.bzmpop(1, 1, ["{t}z"], min=True).xread({"{t}s": 0, "{t}none": 0}).xread({"{t}none": 0})
        pipe.xgroup_create("{t}s", "streams", 0).xreadgroup("streams", "streams", {"{t}s": ">"})
        pipe.eval("return {KEYS[1], {KEYS[2]}, ARGV[1]}", 2, "{t}a", "{t}b", "p:{t}c")
        return pipe.execute()

    assert replies(connect(url, protocol=protocol, key_prefix="p:")) == replies(connect(url, protocol=protocol))


@pytest.mark.parametrize("prefix", ["app:", "{app}:", "[a]pp*:", "a?p\\:", b"\xff:"])
def test_commands_for_all_keys_see_only_the_prefix(connect, cluster, url, prefix):
    neighbours = {b"a", b"app2:a", b"{app}2:a", b"apps:a"}
    for key in neighbours:
        connect(url).set(key, 1)
    r = connect(url, key_prefix=prefix)
    assert (r.keys(), r.dbsize(), r.randomkey()) == ([], 0, None)
    for flush in (r.flushdb, r.flushall):
        for key in KEYS:
            r.set(key, 1)
        assert set(r.keys()) == set(r.scan_iter()) == scanned(r, count=1) == set(KEYS)
        assert set(r.keys("?[ab]*")) == set(r.scan_iter("?[ab]*")) == scanned(r, match="?[ab]*") == set(KEYS[:2])
        assert (r.dbsize(), r.randomkey() in KEYS) == (3, True)
        with pytest.raises(redis.ResponseError, match="syntax"):
            r.execute_command("FLUSHDB", "LATER")
        assert flush() is True
        assert stored(cluster) == neighbours
    assert r.pipeline(False).set("a", 1).dbsize().flushdb().set("b", 1).keys().execute()[1::3] == [1, [b"b"]]


def test_a_tag_asks_only_its_shard(cluster, url):
    for port in cluster.ports:
        cluster.call(port, "CONFIG", "RESETSTAT")
    with redis_py.Redis.from_url(url, key_prefix="{app}:") as r:
        r.set("a", 1)
        assert [r.keys(), [*r.scan_iter()], [*scanned(r)], r.pipeline().keys().execute()[0]] == [[b"a"]] * 4
        assert (r.dbsize(), r.randomkey(), r.flushdb()) == (1, b"a", True)
    statistics = {port: cluster.call(port, "INFO", "commandstats") for port in cluster.ports}
    asked = [port for port, text in statistics.items() if b"cmdstat_scan:" in text or b"cmdstat_keys:" in text]
    assert asked == [cluster.primary_port(b"app")]


@pytest.mark.parametrize("read", [scanned, lambda r: set(r.pipeline().keys().execute()[0]), lambda r: set(r.keys())])
def test_a_tag_follows_its_slot(cluster, url, read):
    with redis_py.Redis.from_url(url, key_prefix="{app}:") as r, MovingSlot(cluster, b"app") as slot:
        r.mset(dict.fromkeys(KEYS, 1))
        slot.move()
        assert read(r) == set(KEYS)


def test_a_tag_finds_its_keys_in_a_half_moved_slot(cluster, url):
    r = redis_py.Redis.from_url(url, key_prefix="{app}:", retry_timeout_s=1)
    with r, MovingSlot(cluster, b"app") as slot:
        r.mset(dict.fromkeys(KEYS, 1))
        slot.begin()
        slot.move_keys(b"{app}:" + KEYS[0])
        assert (set(r.keys()), r.dbsize()) == (set(KEYS), 3)
        # One node cannot answer for both halves.
        with pytest.raises(redis.ConnectionError, match="could not be done within 1 s"):
            r.scan()
        r.flushdb()
        assert stored(cluster) == set()


@pytest.mark.parametrize("common", ["", "{app}:"])
def test_databases_as_prefixes(connect, cluster, url, common):
    zero, one, ten = (connect(f"{url}/{db}?db_as_prefix=true", key_prefix=common) for db in (0, 1, 10))
    connect(url).set("dbx:a", 1)
    zero.set("db1:a", 0), one.set("a", 1), ten.set("a", 10)
    assert stored(cluster) == {b"dbx:a", *(f"{common}{key}".encode() for key in ("db0:db1:a", "db1:a", "db10:a"))}
    assert [r.keys() for r in (zero, one, ten)] == [[b"db1:a"], [b"a"], [b"a"]]
    single = connect(url, key_prefix=common, db_as_prefix=True, single_connection_client=True)
    assert (single.get("a"), single.select(10), single.get("a")) == (None, True, b"10")
    for move in (lambda: one.move("a", 2), lambda: one.copy("a", "a", destination_db=2), lambda: one.swapdb(0, 1)):
        with pytest.raises(redis.ResponseError, match="with a prefix"):
            move()
    one.flushdb()
    assert [r.dbsize() for r in (zero, one, ten)] == [1, 0, 1]
    zero.flushdb()
    assert ten.get("a") == b"10"
    one.flushall()
    assert stored(cluster) == {b"dbx:a"}


def test_flushall_covers_the_prefix_in_each_database_of_a_server(connect, trivet_server):
    plain = [connect(trivet_server.url, db=db) for db in (0, 3)]
    for r in plain:
        r.mset({"p:a": 1, "a": 1})
    connect(trivet_server.url, key_prefix="p:").flushall()
    assert [r.keys() for r in plain] == [[b"a"], [b"a"]]


def test_prefixes_share_their_sockets(trivet_server):
    clients = [
        redis_py.Redis.from_url(trivet_server.url, key_prefix=f"{n}:", db=n, db_as_prefix=True) for n in range(3)
    ]
    assert len({r.client_id() for r in clients}) == 1
    for r in clients:
        r.close()


def test_what_would_leave_the_prefix_is_refused(connect, cluster, url):
    r = connect(url, key_prefix="{a*}:")
    r.set("a", 1)
    for command in ("FT.SEARCH index *", "CLUSTER GETKEYSINSLOT 1 1", "SORT a BY b*", "MODULE.UNKNOWN a", "SWAPDB 0 1"):
        with pytest.raises(redis.ResponseError, match=r"cannot run .* with a prefix"):
            r.execute_command(*command.split())
    with pytest.raises(redis.ResponseError, match="outside a transaction"):
        r.pipeline().set("b", 1).flushdb().execute()
    assert stored(cluster) == {b"{a*}:a"}


def test_channels_have_no_prefix(connect, url):
    r, plain = connect(url, key_prefix="p:"), connect(url)
    pubsub = r.pubsub()
    pubsub.subscribe("news")
    assert next_message(pubsub) == ("subscribe", b"news", 1)
    plain.publish("news", "one")
    assert next_message(pubsub) == ("message", b"news", b"one")
    r.eval("redis.call('PUBLISH', ARGV[1], 'two')", 0, "news")
    assert next_message(pubsub) == ("message", b"news", b"two")
    with redis_py.Redis.from_url(url, key_prefix="p:") as blocking, blocking.pubsub() as sharded:
        sharded.ssubscribe("news")
        assert next_message(sharded) == ("ssubscribe", b"news", 1)
        r.spublish("news", "three")
        assert next_message(sharded) == ("smessage", b"news", b"three")


@pytest.mark.parametrize("db_as_prefix", [False, True])
def test_notifications_are_those_of_the_prefix(connect, trivet_server, db_as_prefix):
    """The server's own databases give the expected messages. Another prefix and a key without one must add none."""

    def messages(**options):
        zero, one = (connect(trivet_server.url, db=db, **options) for db in (0, 1))
        others = [connect(trivet_server.url, key_prefix=prefix) for prefix in ("q:", "") if options]
        pubsub = zero.pubsub()
        pubsub.subscribe("end", "__keyspace@0__:a", "__keyevent@0__:set", "__keyevent@1__:set")
        pubsub.psubscribe("__keyspace@1__:a*", "__key*__:a", "__key*:set", "__keyevent@*", "*")
        found = [pubsub.get_message(timeout=DEADLINE_S) for _ in range(9)]
        for _ in range(2):
            for r in (*others, zero, one):
                r.set("a", 1), r.set("b", 1)
            zero.publish("end", "")
            while (message := pubsub.get_message(timeout=DEADLINE_S))["pattern"] != b"*" or message["data"]:
                found.append(message)
            # With a prefix, these share their subscriptions at the server with topics that remain.
            pubsub.unsubscribe("__keyevent@0__:set"), pubsub.punsubscribe("__key*__:a")
        return sorted(map(str, found))

    connect(trivet_server.url).config_set("notify-keyspace-events", "KEA")
    expected = messages()
    assert len(expected) > 50
    assert messages(key_prefix="[p]:", db_as_prefix=db_as_prefix) == expected


def test_commands_and_notifications_that_only_a_newer_server_has():
    with steady_cluster("redis", str(newer_server("redis-8"))) as running:
        plain, r = (redis_py.Redis(HOST, running.ports[0], key_prefix=prefix) for prefix in ("", "p|:"))
        with plain, r, r.pubsub() as pubsub:
            r.execute_command("ARSET", "array", 0, "x")
            assert (r.execute_command("ARGET", "array", 0), plain.keys()) == (b"x", [b"p|:array"])
            plain.config_set("notify-keyspace-events", "hSTIV")
            expected = {
                b"__subkeyspace@0__:{a}": b"hset|1:f",
                b"__subkeyevent@0__:hset": b"3:{a}|1:f",
                b"__subkeyspaceitem@0__:{a}\nf": b"hset",
                b"__subkeyspaceevent@0__:hset|{a}": b"1:f",
            }
            pubsub.subscribe(*expected)
            assert [next_message(pubsub)[1] for _ in expected] == list(expected)
            plain.hset("{a}", "g", 1), r.hset("{a}", "f", 1)
            assert dict(next_message(pubsub)[1:] for _ in expected) == expected


class _Sender:
    """Sends the requests of a sample through one of our connections, and returns the replies as they came."""

    def __init__(self, url, **options):
        self.client = redis_py.Redis.from_url(url, protocol=2, **options)
        self.connection = self.client.connection_pool.get_connection()

    def __call__(self, requests):
        reader = hiredis.Reader()
        reader.feed(requests)
        commands = list(iter(reader.gets, False))
        self.connection.send_packed_command([pack_command(tuple(words)) for words in commands])
        return [self._reply() for _ in commands]

    def _reply(self):
        try:
            return self.connection.read_response()
        except redis.ResponseError as error:
            return error


# Chance, the time or the order of keys decides their replies.
_VARYING = re.compile(r".*(rand.*|ttl|expiretime)|spop|keys|scan|xadd|xpending|xinfo.*|memory.usage|object.idletime")
_REFUSED = re.compile(r"ft\..*|swapdb|scandigests|hotkeys.*")


def test_the_sample_of_each_command_keeps_inside_the_prefix(trivet_server):
    """The server judges, and not the client's table: the user with the prefix may touch no other keys."""
    plain = _Sender(trivet_server.url)
    plain.client.execute_command("ACL", "SETUSER", "inside", "on", "nopass", "+@all", "&*", "~p:*")
    restricted = _Sender(trivet_server.url, key_prefix="p:", username="inside", password="any")
    # A server allows the patterns of SORT only to a user who may read all keys.
    sorting = _Sender(trivet_server.url, key_prefix="p:")

    def outcome(send, sample, prepare=None):
        plain.client.pipeline(False).flushall().function_flush().execute()
        # A sample may have selected another database.
        plain.connection.disconnect(), send.connection.disconnect()
        return send(sample.prepare(prepare or send)), sorted(plain.client.keys())

    samples = {each.case.name: each for of_command in DATA_SAMPLES.values() for each in of_command}
    assert len(samples) > 250
    with plain.client, restricted.client, sorting.client:
        for sample in samples.values():
            names = commands_of(sample.case)
            if any(map(_REFUSED.fullmatch, names)):
                assert any("with a prefix" in str(each) for each in outcome(restricted, sample, plain)[0]), sample
                continue
            expected, keys = outcome(plain, sample)
            replies, prefixed_keys = outcome(sorting if "sort" in names[0] else restricted, sample)
            assert prefixed_keys == [b"p:" + key for key in keys], sample
            assert not any(isinstance(reply, Exception) for reply in replies), sample
            assert replies == expected or any(map(_VARYING.fullmatch, names)), sample
