"""A program imports our module as `redis`, or lets the names of redis-py lead to our classes."""

import asyncio
import importlib
import inspect
import subprocess
import sys
import textwrap
import warnings
from types import ModuleType

import pytest
import redis
import redis.asyncio

from tests.support.manual import examples
from tests.support.processes import HOST, free_port, wait_until
from tests.support.redis_py_classes import DEADLINE_S, KEYS, one_node
from trivet_client import redis_py
from trivet_client.redis_py import asyncio as async_redis_py

pytestmark = pytest.mark.long

FORMS = [(redis, redis_py), (redis.asyncio, async_redis_py)]
both_forms = pytest.mark.parametrize(("theirs", "ours"), FORMS, ids=["blocking", "asyncio"])


@pytest.fixture
def done():
    """Return a function that gives the result of a call of either form."""
    with asyncio.Runner() as runner:

        async def awaited(result):
            return await result

        yield lambda result: runner.run(awaited(result)) if inspect.isawaitable(result) else result


def run_program(program, *arguments):
    """A patch needs a process without earlier clients of redis-py."""
    command = [sys.executable, "-c", textwrap.dedent(program), *map(str, arguments)]
    ended = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


@both_forms
def test_the_module_has_every_name_and_none_that_bypasses_the_client(theirs, ours):
    connecting = [theirs.Redis, theirs.ConnectionPool, theirs.Sentinel, theirs.RedisCluster, theirs.Connection]
    connecting += [theirs.UnixDomainSocketConnection]
    submodules = ["client", "connection", "sentinel", "cluster", "utils", "lock", "retry"]
    pairs = [(importlib.import_module(f"{theirs.__name__}.{name}"), getattr(ours, name)) for name in submodules]
    for original, module in [(theirs, ours), *pairs]:
        for name, value in vars(original).items():
            if name.startswith("_") or isinstance(value, ModuleType) or name in ("NodesManager", "ClusterPipeline"):
                continue
            is_client = isinstance(value, type) and any(base in value.__mro__ for base in connecting)
            if name == "from_url" or (is_client and name != "Pipeline"):
                assert getattr(module, name).__module__ == ours.__name__, name
            elif not isinstance(value, type) or issubclass(value, Exception):
                assert getattr(module, name) is value, name
    assert ours.StrictRedis is ours.client.Redis is ours.Redis
    assert isinstance(ours.Redis().pipeline(), ours.client.Pipeline)
    assert isinstance(ours.Redis().pipeline(), ours.Redis)
    with pytest.raises(AttributeError, match="bypass"):
        _ = ours.cluster.NodesManager
    assert not hasattr(ours, "no_such_name")


def test_the_names_that_only_the_package_has():
    assert run_program("import trivet_client.redis_py as redis; print(redis.asyncio.Redis.__module__)") == (
        "trivet_client.redis_py.asyncio\n"
    )
    assert redis_py.cache.CacheConfig is redis.cache.CacheConfig
    assert (redis_py.__version__, redis_py.VERSION) == (redis.__version__, redis.VERSION)
    assert redis_py.exceptions.LockError is redis.exceptions.LockError


@both_forms
def test_each_way_to_a_client_reaches_all_shards(theirs, ours, trivet_cluster, done):
    url, node = one_node(trivet_cluster), trivet_cluster.nodes[0]
    clients = [
        ours.from_url(url),
        ours.StrictRedis(host=node.host, port=node.port),
        ours.Redis.from_pool(ours.BlockingConnectionPool.from_url(url, timeout=5)),
        ours.Redis.from_pool(ours.ConnectionPool(theirs.Connection, host=node.host, port=node.port)),
        ours.RedisCluster(node.host, node.port),
        ours.RedisCluster.from_url(trivet_cluster.url),
        ours.RedisCluster(startup_nodes=[ours.cluster.ClusterNode(HOST, port) for port in (free_port(), node.port)]),
    ]
    for count, client in enumerate(clients, 1):
        assert [done(client.incr(key)) for key in KEYS] == [count] * 3


@both_forms
def test_a_blocking_pool_keeps_its_limit(theirs, ours, trivet_server, done):
    pool = ours.BlockingConnectionPool.from_url(trivet_server.url, max_connections=1, timeout=0.05)
    assert isinstance(pool, theirs.BlockingConnectionPool)
    assert isinstance(done(pool.get_connection()), ours.Connection)
    with pytest.raises(redis.ConnectionError, match="No connection available"):
        done(pool.get_connection())


@both_forms
def test_a_class_for_tls_is_not_dropped(theirs, ours):
    sentinel = ours.Sentinel([(HOST, 1)])
    pools = [ours.ConnectionPool(connection_class=form.SSLConnection) for form in (theirs, ours)]
    pools += [ours.BlockingConnectionPool.from_url("rediss://127.0.0.1:1")]
    pools += [ours.SentinelConnectionPool("group", sentinel, ssl=True, connection_class=ours.Connection)]
    pools += [ours.SentinelConnectionPool("group", sentinel, connection_class=theirs.SentinelManagedSSLConnection)]
    for pool in pools:
        assert pool.connection_class(**pool.connection_kwargs)._settings.options.tls is not None
    # As in redis-py, the sentinels have settings of their own.
    settings = pools[-1].make_connection()._settings
    assert settings.sentinel_options.tls is None
    sentinel = ours.Sentinel([(HOST, 1)], sentinel_kwargs={"ssl": True, "password": "secret"})
    pool = sentinel.master_for("group").connection_pool
    settings = pool.make_connection()._settings
    assert (settings.options.tls, settings.options.password) == (None, None)
    assert (settings.sentinel_options.tls is not None, settings.sentinel_options.password) == (True, "secret")
    assert "secret" not in repr(pool.connection_kwargs)


@both_forms
def test_the_methods_of_a_cluster_client(theirs, ours, trivet_cluster, done):
    with pytest.warns(UserWarning, match="require_full_coverage"):
        r = ours.RedisCluster.from_url(one_node(trivet_cluster), require_full_coverage=False)
    assert isinstance(r, theirs.RedisCluster)
    assert done(r.mset_nonatomic({"a": 1, "b": 2, "{a}c": 3})) == [True, True]
    assert done(r.mget_nonatomic(["a", "b", "{a}c"])) == [b"1", b"2", b"3"]
    assert done(r.pipeline().incr("a").incr("b").execute()) == [2, 3]
    assert r.keyslot("a") == 15495
    with pytest.raises(TypeError, match="target_nodes"):
        done(r.flushall(target_nodes="replicas"))
    with pytest.raises(redis.RedisClusterException):
        ours.RedisCluster()


@both_forms
def test_a_sentinel_finds_the_servers_and_its_clients_follow_a_failover(theirs, ours, trivet_sentinels, done):
    name, addresses = trivet_sentinels.service_name, [(HOST, free_port()), *trivet_sentinels.sentinels]
    with warnings.catch_warnings(action="error"):
        sentinel = ours.Sentinel(addresses, sentinel_kwargs={"socket_timeout": 5}, retry_timeout_s=60)
        primary, replica = sentinel.master_for(name, decode_responses=True), sentinel.slave_for(name)
    old = done(sentinel.discover_master(name))
    wait_until(lambda: done(sentinel.discover_slaves(name)), DEADLINE_S, "a replica")
    assert old not in done(sentinel.discover_slaves(name))
    with pytest.raises(ours.sentinel.MasterNotFoundError):
        done(sentinel.discover_master("unknown"))
    assert done(primary.set("a", 1))

    def reads_from_a_replica():
        with redis.Redis(*old) as of_primary:
            of_primary.config_resetstat()
            return done(replica.get("a")) == b"1" and "cmdstat_get" not in of_primary.info("commandstats")

    wait_until(reads_from_a_replica, DEADLINE_S, "the value from a replica")
    with trivet_sentinels.primary_killed():
        assert (done(primary.get("a")), done(primary.incr("a"))) == ("1", 2)
        wait_until(lambda: done(sentinel.discover_master(name)) != old, DEADLINE_S, "the new primary")


def test_a_sentinel_can_force_the_host_of_the_primary(trivet_sentinels):
    name, events = trivet_sentinels.service_name, []
    sentinel = redis_py.Sentinel(trivet_sentinels.sentinels, force_master_ip="localhost", on_event=events.append)
    assert sentinel.master_for(name).set("a", 1)
    assert events[-1].address == sentinel.discover_master(name) == ("localhost", events[-1].address.port)


def test_a_patch_covers_what_a_library_has_imported_and_derived(trivet_cluster):
    program = """
        import asyncio, inspect, sys, warnings
        import redis
        from redis import BlockingConnectionPool, RedisCluster, StrictRedis, from_url
        from redis.asyncio import Redis as AsyncRedis

        class Database(StrictRedis):
            def __init__(self, **arguments):
                super().__init__(**arguments)
                self.is_ready = True

        class Explicit(StrictRedis):
            def __init__(self, host, port):
                StrictRedis.__init__(self, host, port)

        from trivet_client import redis_py

        url, host, port = sys.argv[1], sys.argv[2], int(sys.argv[3])
        parameters = list(inspect.signature(StrictRedis).parameters)
        with redis_py.patch_redis_py(split_transactions=True, client_name="patched"):
            with warnings.catch_warnings(action="error"):
                clients = [from_url(url), StrictRedis(host, port, client_name=None), Database.from_url(url)]
                clients += [Database(host=host, port=port), RedisCluster(host, port), RedisCluster.from_url(url)]
                clients += [StrictRedis(connection_pool=BlockingConnectionPool.from_url(url)), redis_py.from_url(url)]
            clients.append(Explicit(host, port))
            assert from_url(url, client_name="own").connection_pool.connection_kwargs["client_name"] == "own"
            assert asyncio.run(AsyncRedis.from_url(url).pipeline().incr("a").incr("b").execute()) == [1, 1]
            assert list(inspect.signature(StrictRedis).parameters) == parameters
            assert isinstance(clients[0].pipeline(), redis.Redis)
        for count, client in enumerate(clients, 2):
            assert isinstance(client, redis.Redis)
            assert client.pipeline(True).incr("a").incr("b").execute() == [count, count]
            assert sorted(client.scan_iter()) == [b"a", b"b"]
        assert isinstance(clients[2], Database) and clients[2].is_ready and isinstance(clients[4], RedisCluster)

        plain = from_url(f"redis://{host}:{port}")
        assert (type(plain), type(plain.connection_pool), plain.ping()) == (StrictRedis, redis.ConnectionPool, True)
        assert type(Database()) is Database
        assert "client_name" not in redis_py.from_url(url).connection_pool.connection_kwargs
    """
    node = trivet_cluster.nodes[0]
    run_program(program, trivet_cluster.url, node.host, node.port)


@pytest.mark.release
def test_the_defaults_of_a_patch_are_not_for_the_sentinels(trivet_sentinels):
    program = """
        import sys
        from redis.sentinel import Sentinel
        from trivet_client import redis_py

        redis_py.patch_redis_py(client_name="patched")
        sentinel = Sentinel([(sys.argv[2], int(sys.argv[3]))], decode_responses=True)
        primary = sentinel.master_for(sys.argv[1])
        assert sentinel.discover_master(sys.argv[1]) and isinstance(primary, redis_py.Redis)
        print(primary.client_getname(), sentinel.sentinels[0].client_getname())
    """
    assert run_program(program, trivet_sentinels.service_name, *trivet_sentinels.sentinels[0]) == "patched None\n"


def test_the_patch_of_the_guide(trivet_cluster):
    (example,) = examples("docs/to-a-cluster.md", "python", "Libraries that take only a URL")
    library = "import sys, redis; print(redis.from_url(sys.argv[1]).pipeline().incr('a').incr('b').execute())"
    assert run_program(example + library, trivet_cluster.url) == "[1, 1]\n"


@pytest.mark.release
def test_a_patch_gives_each_client_the_key_prefix(trivet_cluster):
    program = """
        import sys, redis
        from trivet_client.redis_py import patch_redis_py

        with patch_redis_py(key_prefix="{app}:"):
            r = redis.from_url(sys.argv[1])
        assert r.pipeline().set("a", 1).rename("a", "b").execute() == [True, True]
        print(r.keys(), redis.RedisCluster.from_url(sys.argv[1]).get("{app}:b"))
    """
    assert run_program(program, one_node(trivet_cluster)) == "[b'b'] b'1'\n"


@pytest.mark.release
def test_a_patch_refuses_what_would_bypass_it():
    program = """
        import pytest, redis
        from trivet_client.redis_py import patch_redis_py

        for make in (redis.Redis, redis.asyncio.Redis, redis.asyncio.RedisCluster):
            early = make(host="127.0.0.1", port=1, password="secret")
            with pytest.raises(RuntimeError, match="exists already") as raised:
                patch_redis_py()
            assert "secret" not in str(raised.value)
            del early, raised
        for wrong in ({"split_transaction": True}, {"db": 1}):
            with pytest.raises(TypeError, match=next(iter(wrong))):
                patch_redis_py(**wrong)
        assert type(redis.Redis()) is redis.Redis

        first = patch_redis_py()
        kept = redis.Redis()
        with pytest.raises(RuntimeError, match="called already"):
            patch_redis_py()
        first.undo()
        patch_redis_py()
        first.undo()

        class Own(redis.Connection): ...
        class OwnCluster(redis.RedisCluster): ...

        for make in (redis.Connection, Own, OwnCluster, lambda: redis.ConnectionPool(connection_class=Own)):
            with pytest.raises(TypeError, match="bypass"):
                make()
    """
    run_program(program)
