"""redis-py's classes on our client. Each test runs with the blocking classes, and with those for asyncio."""

import contextlib
import dataclasses
import os
import pickle
import ssl
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
import redis.asyncio
from redis.backoff import NoBackoff
from redis.connection import parse_url
from redis.retry import Retry

from tests.support.certificates import Certificates
from tests.support.moving_slot import MovingSlot
from tests.support.processes import HOST, free_port, wait_until
from tests.support.redis_py_classes import DEADLINE_S, KEYS, Awaited, connect, next_message, one_node  # noqa: F401
from tests.support.servers import running_servers
from tests.support.tools import install_apart
from trivet_client import ClusterUnavailable, ConnectionLost, redis_py
from trivet_client.redis_py import asyncio as async_redis_py
from trivet_client.redis_py import plans

# ruff: noqa: F811
pytestmark = pytest.mark.long


def of_sentinels(group):
    return f"redis+sentinel://{','.join(f'{host}:{port}' for host, port in group.sentinels)}/{group.service_name}/0"


@pytest.fixture(params=["server", "sentinels", "cluster"])
def url(request):
    group = request.getfixturevalue(f"trivet_{request.param}")
    return {"cluster": one_node, "sentinels": of_sentinels}.get(request.param, lambda _: group.url)(group)


def pool_of(client):
    return getattr(client, "target", client).connection_pool


def test_replies_and_errors_are_those_of_redis_py(connect, url):
    r = connect(url, decode_responses=True)
    assert r.set("a", "ä") is True
    assert r.zadd("b", {"x": 1.5}) == 1
    assert (r.get("a"), [*map(tuple, r.zrange("b", 0, -1, withscores=True))]) == ("ä", [("x", 1.5)])
    assert isinstance(r.dump("a"), bytes)
    with pytest.raises(redis.ResponseError, match="WRONGTYPE"):
        r.incr("b")
    with pytest.raises(redis.DataError):
        r.set("a", None)
    assert r.register_script("return ARGV[1]").__call__(keys=["c"], args=["x"]) == "x"
    lock = r.lock("lock", timeout=60)
    assert (lock.acquire(), r.lock("lock").acquire(blocking=False)) == (True, False)
    lock.release()
    assert not r.exists("lock")


def test_commands_cover_all_slots_and_shards(connect, url):
    r = connect(url)
    values = {b"key%d" % number: b"%d" % number for number in range(40)}
    assert connect(url, split_transactions=True).mset(values) is True
    assert r.mget(["none", *values, "key1"]) == [None, *values.values(), b"1"]
    assert (r.dbsize(), r.exists(*values, "key1"), r.touch(*values)) == (40, 41, 40)
    cursor, scanned = r.scan(0, count=7)
    while cursor:
        cursor, page = r.scan(cursor, count=7)
        scanned += page
    assert set(scanned) == set(r.keys()) == set(r.scan_iter("key*")) == set(values)
    sha = r.script_load("return 1")
    assert r.script_exists(sha, "0" * 40) == [True, False]
    other = connect(url, client_name="other")
    assert [other.evalsha(sha, 1, key) for key in KEYS] == [1, 1, 1]
    pipe = r.pipeline(transaction=False)
    pipe.delete("key1", "key2").unlink("key3", "key4", "none").mget("key4", "key5").dbsize().flushdb().dbsize()
    assert pipe.execute() == [2, 2, [None, b"5"], 36, True, 0]


def test_a_registered_script_survives_a_node_that_lacks_it(connect, trivet_cluster):
    r = connect(trivet_cluster.url)
    script = r.register_script("return redis.call('INCR', KEYS[1])")
    sha = getattr(script, "target", script).sha
    assert r.pipeline().incr("a").evalsha(sha, 1, "a").execute() == [1, 2]
    assert r.pipeline(transaction=False).evalsha(sha, 1, "b").execute() == [1]


def test_a_registered_script_has_the_encoding_of_its_client(connect, trivet_server):
    script = connect(trivet_server.url, encoding="latin-1").register_script("return 'é'")
    assert script.__call__() == "é".encode("latin-1")


class BlockingProvider(redis.CredentialProvider):
    def get_credentials(self):
        return "ada", "secret"


class AsyncProvider(redis.CredentialProvider):
    async def get_credentials_async(self):
        return "ada", "secret"


@dataclasses.dataclass
class UnhashableProvider(redis.CredentialProvider):
    value: str = "secret"

    def get_credentials(self):
        return "ada", self.value


class ProviderOfBothForms(redis.CredentialProvider):
    def get_credentials(self):
        return "blocking", "secret"

    async def get_credentials_async(self):
        return "asyncio", "secret"


def test_each_form_calls_its_own_method_of_a_provider(connect, trivet_server, request):
    for user in ("blocking", "asyncio"):
        assert connect(trivet_server.url).execute_command("ACL SETUSER", user, "on", ">secret", "+@all")
    r = connect(trivet_server.url, credential_provider=ProviderOfBothForms())
    assert r.acl_whoami() == request.node.callspec.params["connect"]


@pytest.mark.parametrize("provider", [BlockingProvider, AsyncProvider, UnhashableProvider])
def test_a_credential_provider_needs_only_one_of_its_methods(connect, trivet_server, provider):
    assert connect(trivet_server.url).execute_command("ACL SETUSER", "ada", "on", ">secret", "+@all")
    assert connect(trivet_server.url, credential_provider=provider()).acl_whoami() == "ada"


def test_a_transaction_across_slots_needs_the_option(connect, trivet_cluster):
    r = connect(one_node(trivet_cluster))
    for pipe in (r.pipeline().incr("a").incr("b"), r.pipeline().mset({"a": 1, "b": 1}), r.pipeline().flushdb()):
        # The async pipeline of redis-py 6.2 drops the text of an error.
        with pytest.raises(redis.ResponseError, match=r"split_transactions|\{exception.args\}"):
            pipe.execute()
    with pytest.raises(redis.ResponseError, match="slot"):
        r.msetnx({"a": 1, "b": 1})
    assert r.dbsize() == 0
    r = connect(one_node(trivet_cluster) + "?split_transactions=true")
    assert r.pipeline().incr("a").incrby("b", 5).incr("a").mget(KEYS).execute() == [1, 5, 2, [b"2", b"5", None]]
    # A refused command discards only the transaction of its slot.
    first, second = r.pipeline().incr("a").execute_command("SET", "b").execute(raise_on_error=False)
    assert (first, isinstance(second, redis.ResponseError)) == (3, True)
    with pytest.raises(redis.ResponseError, match="RENAME"):
        r.pipeline().incr("a").rename("a", "b").execute()
    assert r.get("a") == b"3"


@pytest.mark.parametrize("changed", ["a", "{a}2", "other"])
def test_watch(connect, url, changed):
    r = connect(url, split_transactions=True)
    pipe = r.pipeline()
    pipe.watch("a")
    pipe.watch("{a}2")
    assert (pipe.get("a"), pipe.get("b")) == (None, None)
    r.set(changed, 1)
    pipe.multi()
    pipe.incr("b").incr("{a}3")
    if changed == "other":
        assert pipe.execute() == [1, 1]
    else:
        with pytest.raises(redis.WatchError):
            pipe.execute()
        assert r.exists("b", "{a}3") == 0


@pytest.mark.trivet_sentinels(sync=True)
@pytest.mark.parametrize("is_changed", [False, True])
def test_a_second_watch_hides_no_change_from_a_new_connection(connect, trivet_sentinels, is_changed):
    r = connect(of_sentinels(trivet_sentinels))
    pipe = r.pipeline()
    pipe.watch("a")
    r.set("a" if is_changed else "c", 1)
    pipe.watch("b")
    r.client_kill_filter(_type="normal")
    pipe.multi()
    pipe.incr("count")
    if is_changed:
        with pytest.raises(redis.WatchError):
            pipe.execute()
    else:
        assert pipe.execute() == [1]


@pytest.mark.filterwarnings("ignore:.*[Rr]etry")
def test_a_lost_reply_doubles_no_write(connect, trivet_cluster):
    with pytest.warns(UserWarning, match="ignores the option retry"):
        r = connect(trivet_cluster.url, retry=Retry(NoBackoff(), 5))
    with trivet_cluster.reply_lost("INCRBY"), pytest.raises(redis.ConnectionError) as caught:
        r.incrby("a", 1)
    assert isinstance(caught.value, ConnectionLost)
    # redis-py would raise a WatchError, after which callers try again.
    pipe = r.pipeline()
    pipe.watch("a")
    pipe.multi()
    with trivet_cluster.reply_lost("EXEC"), pytest.raises(ConnectionLost):
        pipe.incr("a").execute()
    with trivet_cluster.reply_lost("GET"):
        assert r.get("a") == b"2"


@pytest.mark.trivet_sentinels(sync=True)
def test_with_synchronous_replication_a_lost_reply_is_no_error(connect, trivet_sentinels):
    r = connect(of_sentinels(trivet_sentinels))
    with trivet_sentinels.reply_lost("INCRBY"):
        assert r.incrby("a", 1) == 1
    with trivet_sentinels.primary_killed():
        assert r.incrby("a", 1) == 2


@pytest.mark.trivet_cluster(replicas=0, down_after_ms=60_000)
def test_an_error_tells_whether_a_part_has_run(connect, trivet_cluster):
    r, dead = connect(trivet_cluster.url, retry_timeout_s=1), trivet_cluster.primary_of("a")
    assert r.dbsize() == 0
    trivet_cluster.kill(dead)
    with pytest.raises(redis.ConnectionError) as caught:
        r.get("a")
    assert isinstance(caught.value, ClusterUnavailable)
    with pytest.raises(ConnectionLost, match="some commands have run"):
        r.pipeline(transaction=False).incr("a").incr("b").execute()
    assert r.get("b") == b"1"


@pytest.mark.trivet_cluster(sync=True)
def test_a_kill_of_the_node_in_the_url(connect, trivet_cluster):
    address = one_node(trivet_cluster)
    r = connect(address)
    assert r.set("a", 1)
    pubsub = r.pubsub()
    pubsub.subscribe("a")
    assert next_message(pubsub) == ("subscribe", b"a", 1)
    with trivet_cluster.primary_killed("a"):
        assert r.get("a") == b"1"
        assert connect(address, client_name="later").incr("a") == 2
        assert any(r.publish("a", "after") >= 0 and pubsub.get_message(timeout=0.2) for _ in range(100))


@pytest.mark.release
def test_a_subscriber_behind_sentinels_follows_a_failover(connect, trivet_sentinels):
    r = connect(of_sentinels(trivet_sentinels))
    pubsub = r.pubsub(ignore_subscribe_messages=True)
    pubsub.psubscribe("news*")
    with trivet_sentinels.primary_killed():
        assert r.set("a", 1)
        assert any(r.publish("news1", "after") and pubsub.get_message(timeout=0.2) for _ in range(10_000))


def test_confirmations_and_messages_keep_their_order(connect, url):
    r = connect(url)
    pubsub = r.pubsub()
    pubsub.subscribe("a", "b")
    assert [next_message(pubsub) for _ in range(2)] == [("subscribe", b"a", 1), ("subscribe", b"b", 2)]
    assert (pubsub.get_message(), r.pubsub_numsub("a", "c")) == (None, [(b"a", 1), (b"c", 0)])
    r.publish("a", "x")
    assert next_message(pubsub) == ("message", b"a", b"x")
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(next_message, pubsub)
        pubsub.unsubscribe("a")
        assert waiting.result() == ("unsubscribe", b"a", 1)


def test_a_tracer_sees_each_command(connect, trivet_server, monkeypatch):
    r, seen = connect(trivet_server.url), []
    assert r.incr("a") == 1
    base = type(getattr(r, "target", r)).__base__
    original = base.execute_command
    monkeypatch.setattr(
        base, "execute_command", lambda *words, **more: seen.append(words[1:]) or original(*words, **more)
    )
    assert (r.incr("a"), seen) == (2, [("INCRBY", "a", 1)])
    assert (list(r.scan_iter()), seen[1][0]) == ([b"a"], "SCAN")


def test_a_command_takes_a_connection_of_the_pool(connect, trivet_server, monkeypatch):
    r, seen = connect(trivet_server.url), []
    assert r.incr("a") == 1
    pool = pool_of(r)
    original = pool.release
    monkeypatch.setattr(pool, "release", lambda connection: seen.append(connection) or original(connection))
    assert (r.incr("a"), len(seen)) == (2, 1)


def test_commands_that_change_the_connection(connect, trivet_server):
    r = connect(trivet_server.url)
    assert (r.set("a", 1), r.client_setname("worker"), r.client_getname()) in [
        (True, True, n) for n in ("worker", b"worker")
    ]
    assert (r.select(1), r.get("a")) == (True, None)
    with pytest.raises(redis.ResponseError, match="out of range"):
        r.select(999)
    with pytest.raises(redis.AuthenticationError):
        r.auth("wrong", "nobody")
    with pytest.raises(redis.ResponseError, match="cannot run WAIT"):
        r.wait(0, 1)
    assert (r.select(0), r.get("a")) == (True, b"1")


@pytest.mark.parametrize("module", [redis_py, async_redis_py])
def test_no_argument_is_ignored_in_silence(module):
    for arguments in ({"redis_connect_func": print}, {"ssl": True, "ssl_validate_ocsp": True}, {"unknown": 1}):
        with pytest.raises(TypeError, match=[*arguments][-1]):
            module.Redis(**arguments)
    with pytest.raises(TypeError, match="bypass"):
        module.Redis(connection_pool=redis.ConnectionPool())
    for address in ("redis://one/?split_transactions=maybe", "redis+sentinel://one", "redis://one/x", "one:1"):
        with pytest.raises(ValueError, match=r"URL|split_transactions"):
            module.Redis.from_url(address)
    assert "secret" not in repr(module.Redis.from_url("redis+sentinel://:secret@one/group?sentinel_password=secret"))
    with pytest.warns(UserWarning, match="socket_read_size"):
        module.Redis(socket_read_size=1)
    with pytest.warns(UserWarning, match="retry"):
        module.Redis().set_retry(Retry(NoBackoff(), 1))


@pytest.mark.unix("fork")
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_child_process_and_a_pool_of_redis_py(trivet_cluster):
    node = trivet_cluster.nodes[0]
    r = redis_py.Redis(node.host, node.port)
    assert isinstance(r, redis.Redis)
    assert r.incr("a") == 1
    if (pid := os.fork()) == 0:
        try:
            r.pipeline(transaction=False).set("b", r.incr("a")).set("c", 3).execute()
            r.close()
        finally:
            os._exit(0)
    os.waitpid(pid, 0)
    # rq hands its client to another process in this way.
    kind, host = pickle.loads(pickle.dumps((r.connection_pool.connection_class, r.get_connection_kwargs()["host"])))
    pool = redis.BlockingConnectionPool(connection_class=kind, host=host, port=node.port, ssl=False)
    plain = redis.Redis(connection_pool=pool)
    assert r.mget(KEYS) == plain.mget(KEYS) == [b"2", b"2", b"3"]


@pytest.mark.release
@pytest.mark.whole_path
@pytest.mark.parametrize("version", ["6.2.0", "8.1.0"])
def test_an_older_redis_py(version):
    path = os.pathsep.join([str(install_apart(f"redis=={version}")), os.environ.get("PYTHONPATH", "")])
    code = f"import sys, pytest, redis; assert redis.__version__ == {version!r}; sys.exit(pytest.main(sys.argv[1:]))"
    command = [sys.executable, "-c", code, "-q", "--up-to", "long", __file__]
    done = subprocess.run(command, env=os.environ | {"PYTHONPATH": path}, capture_output=True, text=True, check=False)
    assert (done.returncode, " passed" in done.stdout) == (0, True), done.stdout + done.stderr


@pytest.mark.parametrize("form", [(redis, redis_py), (redis.asyncio, async_redis_py)], ids=["blocking", "asyncio"])
def test_a_pool_of_redis_py_cannot_drop_tls_silently(form):
    theirs, ours = form
    url = "rediss://:secret@127.0.0.1:1"
    # This is what the from_url of redis-py does. Only its asyncio form of 6.2 keeps the URL's class instead.
    arguments = parse_url(url) | {"connection_class": ours.Connection}
    with pytest.raises(TypeError, match="ssl=True"):
        theirs.ConnectionPool(**arguments).make_connection()
    connection = theirs.ConnectionPool(**arguments, ssl=True).make_connection()
    assert connection._settings.options.tls is not None


def test_a_transaction_refuses_a_command_that_must_reach_the_replicas(connect, trivet_cluster):
    r = connect(trivet_cluster.url, split_transactions=True)
    # The async pipeline of redis-py 6.2 drops the text of an error.
    with pytest.raises(redis.ResponseError, match=r"outside a transaction|\{exception.args\}"):
        r.pipeline().incr("a").acl_deluser("nobody").execute()
    assert r.get("a") is None


def test_a_password_that_is_no_text_is_refused():
    with pytest.raises(ValueError, match="utf-8"):
        redis_py.Redis(password=b"\xff\xfe")


def test_a_script_is_forgotten_with_its_object():
    sha = redis_py.Redis().register_script("return 'forgotten'").sha.encode()
    assert sha not in plans.SCRIPTS


def test_a_script_is_known_as_long_as_any_of_its_objects_exists(trivet_server):
    with redis_py.Redis.from_url(trivet_server.url) as r:
        scripts = [r.register_script("return 'twice'") for _ in range(2)]
        del scripts[0]
        assert r.evalsha(scripts[0].sha, 0) == b"twice"


def test_scan_iter_reads_the_selected_database(trivet_server, connect):
    r = connect(trivet_server.url)
    r.set("in0", 1)
    r.select(1)
    r.set("in1", 1)
    assert list(r.scan_iter()) == r.keys() == [b"in1"]


def test_a_split_transaction_is_not_called_discarded_if_a_part_has_run(trivet_cluster, connect):
    r = connect(trivet_cluster.url, split_transactions=True)
    pipeline = r.pipeline()
    pipeline.incr("a")
    pipeline.execute_command("INCRBY", "b")
    count, error = pipeline.execute(raise_on_error=False)
    assert (count, type(error), "other parts have run" in str(error)) == (1, redis.ResponseError, True)


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("cause", ["value", "callback"])
def test_an_error_in_a_pipeline_leaves_no_reply_behind(connect, trivet_server, protocol, cause):
    r = connect(trivet_server.url, protocol=protocol, decode_responses=True)
    assert r.mset({"bad": b"\xff", "alice": "of Alice", "bob": "of Bob"})
    r.set_response_callback("STRLEN", lambda _reply: int("no number"))
    pipe = r.pipeline(transaction=False)
    pipe.get("bad") if cause == "value" else pipe.strlen("bad")
    with pytest.raises(ValueError, match=r"decode|no number"):
        pipe.get("alice").execute()
    assert r.pipeline(transaction=False).get("bob").execute() == ["of Bob"]


def test_an_undecodable_value_drops_the_unread_replies_of_a_connection(trivet_server):
    connection = redis_py.ConnectionPool.from_url(trivet_server.url, decode_responses=True).get_connection()
    connection.send_packed_command(connection.pack_commands([("ECHO", b"\xff"), ("ECHO", "earlier")]))
    with pytest.raises(UnicodeDecodeError):
        connection.read_response()
    connection.send_command("ECHO", "later")
    assert connection.read_response() == "later"
    connection.disconnect()


def test_an_undecodable_value_ends_no_watch(connect, trivet_server):
    r = connect(trivet_server.url, decode_responses=True)
    assert r.set("a", b"\xff")
    pipe = r.pipeline()
    pipe.watch("a")
    with pytest.raises(UnicodeDecodeError):
        pipe.get("a")
    assert r.set("a", "changed")
    pipe.multi()
    with pytest.raises(redis.WatchError):
        pipe.set("a", "stale").execute()


def test_changed_arguments_of_a_pool_count_for_all_commands(connect, trivet_server):
    first, second = connect(trivet_server.url), connect(trivet_server.url)
    assert first.set("a", "in 0")
    pool_of(second).connection_kwargs.update(db=1, decode_responses=True)
    assert second.set("a", "in 1")
    assert (first.get("a"), second.get("a"), second.pipeline().get("a").execute()) == (b"in 0", "in 1", ["in 1"])


def test_a_changed_attribute_of_a_connection_counts_when_it_connects(trivet_server):
    with redis_py.Redis.from_url(trivet_server.url, single_connection_client=True) as r:
        assert r.set("a", "in 0")
        r.connection.db = 1
        r.connection.disconnect()
        assert r.get("a") is None


def begin_scan(r, command, key):
    """Return the members of a new key, and a function that ends a scan which has seen half of them."""
    members = dict.fromkeys((b"member%d" % number for number in range(3000)), 1)
    fill = {"sscan": lambda: r.sadd(key, *members), "hscan": lambda: r.hset(key, mapping=members)}
    assert fill.get(command, lambda: r.zadd(key, members))() == len(members)
    names = (each if command == "sscan" else each[0] for each in getattr(r, f"{command}_iter")(key, count=100))
    found = {next(names) for _ in range(1500)}
    return set(members), lambda: found | set(names)


# In redis-server, each process has its own order of the members.
@pytest.mark.release
@pytest.mark.parametrize("event", ["move", "failover"])
def test_the_scans_of_a_key_miss_nothing_on_another_node(own_cluster, event):
    pool = redis_py.ConnectionPool(host=HOST, port=own_cluster.ports[0])
    # The iterators of redis-py itself need only our pool.
    r = redis.Redis.from_pool(pool)
    scans = [begin_scan(r, command, f"{{a}}{command}") for command in ("sscan", "hscan", "zscan")]
    if event == "move":
        MovingSlot(own_cluster, b"a").move()
    else:
        former, heir = own_cluster.primary_port(b"a"), own_cluster.replica_port(b"a")
        wait_until(lambda: own_cluster.call(heir, "DBSIZE") == 3, DEADLINE_S, "the replica has the keys")
        assert own_cluster.call(heir, "CLUSTER", "FAILOVER") == b"OK"
        wait_until(lambda: own_cluster.call(former, "ROLE")[0] == b"slave", DEADLINE_S, "the failover has ended")
    assert [len(members - end()) for members, end in scans] == [0, 0, 0]
    r.close()


@pytest.mark.release
def test_scan_iter_repeats_no_key_after_a_failover(own_cluster):
    keys = [b"{a}%d" % number for number in range(300)]
    with redis_py.Redis(host=HOST, port=own_cluster.ports[0]) as r:
        assert r.mset(dict.fromkeys(keys, 1))
        iterator = r.scan_iter(count=20)
        found = [next(iterator) for _ in range(100)]
        former, heir = own_cluster.primary_port(b"a"), own_cluster.replica_port(b"a")
        wait_until(lambda: own_cluster.call(heir, "DBSIZE") == len(keys), DEADLINE_S, "the replica has the keys")
        assert own_cluster.call(heir, "CLUSTER", "FAILOVER") == b"OK"
        wait_until(lambda: own_cluster.call(former, "ROLE")[0] == b"slave", DEADLINE_S, "the failover has ended")
        assert sorted([*found, *iterator]) == sorted(keys)


def test_a_cursor_works_in_pipelines_and_other_clients(connect, url):
    r, other = connect(url), connect(url, client_name="other")
    members = {b"member%d" % number for number in range(1000)}
    assert r.sadd("a", *members) == len(members)
    cursor, found = r.sscan("a", count=50)
    while cursor:
        client = other if len(found) % 3 else r
        ((cursor, page),) = client.pipeline(transaction=len(found) // 50 % 2).sscan("a", cursor, count=50).execute()
        found += page
        assert len(found) <= len(members)
    assert set(found) == members


@pytest.mark.parametrize("in_pipeline", [False, True])
def test_close_ends_a_blocking_command(connect, trivet_server, in_pipeline):
    r, other = connect(trivet_server.url), connect(trivet_server.url)
    assert other.ping()
    pop = r.pipeline(transaction=False).blpop("jobs", 10).execute if in_pipeline else lambda: r.blpop("jobs", 10)
    with ThreadPoolExecutor(1) as pool:
        popping = pool.submit(pop)
        wait_until(lambda: other.info("clients")["blocked_clients"] == 1, DEADLINE_S, "BLPOP waits")
        r.aclose() if isinstance(r, Awaited) else r.close()
        with pytest.raises(redis.ConnectionError):
            popping.result()
    wait_until(lambda: other.info("clients")["blocked_clients"] == 0, DEADLINE_S, "BLPOP has ended")
    assert (other.rpush("jobs", "next"), other.llen("jobs"), r.lpop("jobs")) == (1, 1, b"next")


def test_close_ends_a_command_that_is_still_connecting(connect, trivet_server):
    is_asked, may_answer = threading.Event(), threading.Event()

    class SlowProvider(redis.CredentialProvider):
        def get_credentials(self):
            is_asked.set()
            assert may_answer.wait(DEADLINE_S)
            return "ada", "secret"

    r, other = connect(trivet_server.url, credential_provider=SlowProvider()), connect(trivet_server.url)
    assert other.execute_command("ACL SETUSER", "ada", "on", ">secret", "+@all", "~*")
    assert other.rpush("jobs", "next") == 1
    with ThreadPoolExecutor(1) as pool:
        popping = pool.submit(r.blpop, "jobs", 10)
        assert is_asked.wait(DEADLINE_S)
        r.aclose() if isinstance(r, Awaited) else r.close()
        may_answer.set()
        with pytest.raises(ClusterUnavailable, match="closed"):
            popping.result()
    assert other.llen("jobs") == 1


def test_get_message_without_a_timeout_finds_a_message(connect, url):
    r = connect(url)
    pubsub = r.pubsub(ignore_subscribe_messages=True)
    pubsub.subscribe("a")
    assert (pubsub.get_message(), pubsub.get_message()) == (None, None)
    r.publish("a", "x")
    wait_until(pubsub.get_message, DEADLINE_S, "the message has arrived")


@pytest.mark.release
def test_a_subscriber_that_only_polls_follows_a_failover(connect, trivet_sentinels):
    r = connect(of_sentinels(trivet_sentinels), client_name="publisher")
    pubsub = connect(of_sentinels(trivet_sentinels)).pubsub(ignore_subscribe_messages=True)
    pubsub.subscribe("a")
    with trivet_sentinels.primary_killed():
        assert r.set("a", 1)
        wait_until(lambda: r.publish("a", "x") >= 0 and pubsub.get_message(), DEADLINE_S, "a message has arrived")


@contextlib.contextmanager
def server_with_tls(directory):
    port, files = free_port(), Certificates(directory)
    with running_servers(directory, "trivet", options=files.options(port)):
        yield f"rediss://{HOST}:{port}?ssl_certfile={files.certificate}&ssl_keyfile={files.key}", files.authority


@pytest.mark.unix("a server with TLS")
def test_the_authorities_for_tls_are_those_of_redis_py(connect, tmp_path, monkeypatch):
    (tmp_path / "other").mkdir()
    unrelated = str(Certificates(tmp_path / "other").authority)
    with server_with_tls(tmp_path) as (address, authority):
        for refusing in ({"ssl_ca_certs": unrelated}, {"ssl_cert_reqs": True}):
            with pytest.raises(redis.ConnectionError, match="certificate"):
                connect(address, retry_timeout_s=0, **refusing).ping()
        assert connect(address, ssl_cert_reqs=False).ping()
        monkeypatch.setenv(ssl.get_default_verify_paths().openssl_cafile_env, str(authority))
        assert connect(address, ssl_ca_certs=unrelated).ping()


@pytest.mark.release
def test_a_redis_py_that_is_too_old_is_named():
    code = "import redis; redis.VERSION, redis.__version__ = (4, 6, 0), '4.6.0'; import trivet_client.redis_py.asyncio"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert "ImportError: trivet_client.redis_py needs redis-py 6.2 or newer, but 4.6.0 is installed" in done.stderr
