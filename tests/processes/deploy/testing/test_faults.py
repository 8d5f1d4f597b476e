"""What the clients of local servers see of each fault, on Trivet and on redis-server, and the clean start after it."""

import asyncio
import contextlib
import socket
import sys
import time
from collections.abc import Callable, Iterator
from datetime import timedelta

import pytest
import redis
import trio
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.support.processes import call, start_server, wait_until
from tests.support.programs import require
from trivet_deploy import LocalCluster, LocalSentinels, LocalServer, LocalServerError, Node
from trivet_deploy.faults import disk
from trivet_deploy.servers.backends.backend import ProcessBackend

pytestmark = pytest.mark.long

PASSWORD = "two words"
# No test here needs a failover, and a loaded machine must not cause one.
PATIENT = {"down_after_ms": 10_000, "password": PASSWORD}
KINDS = {
    "server": (LocalServer, {"password": PASSWORD}),
    "sentinels": (LocalSentinels, PATIENT),
    "cluster": (LocalCluster, {"primaries": 2, **PATIENT}),
    "watched": (LocalCluster, {"primaries": 2, "sentinels": 1, **PATIENT}),
    "redis": (LocalCluster, {"primaries": 2, "down_after_ms": 4000, "password": PASSWORD}),
}


def on(*groups: str) -> pytest.MarkDecorator:
    """Run a test on these groups. Each is a kind and a form, as in "cluster-embedded"."""
    return pytest.mark.parametrize("group", groups, indirect=True)


REDIS = "redis-redis-server"
on_a_server = on("server-embedded", "server-simulated", "server-trivet")
# Each kind and each form occurs.
everywhere = on("server-trivet", "sentinels-simulated", "cluster-embedded", REDIS)


@pytest.fixture
def group(request, clean_group):
    name, _, form = request.param.partition("-")
    if name == "redis":
        require("redis-server")
    kind, arguments = KINDS[name]
    return clean_group(kind, server=form, **arguments)


@pytest.fixture
def connect(group) -> Iterator[Callable[..., redis.Redis]]:
    """Returns clients that are connected already, and never repeat a request."""
    with contextlib.ExitStack() as stack:

        def connected(node: Node, socket_timeout: float = 30) -> redis.Redis:
            options = {"password": PASSWORD, "retry": Retry(NoBackoff(), 0), "socket_timeout": socket_timeout}
            client = stack.enter_context(redis.Redis(node.host, node.port, **options))
            client.ping()
            return client

        yield connected


@pytest.fixture
def client(group, connect) -> redis.Redis:
    return connect(node_of(group, "primary"))


def node_of(group, role: str) -> Node:
    """Return a node that has the key `k`."""
    nodes = [group.primary_of("k"), *group.replicas_of("k")] if isinstance(group, LocalCluster) else group.nodes
    return next(node for node in nodes if node.role == role)


@everywhere
def test_a_command_whose_reply_is_lost_has_run(group, client):
    with group.reply_lost("INCR", times=2):
        assert client.set("k", 0)
        with pytest.raises(redis.ConnectionError):
            client.incr("k")
        with pytest.raises(redis.ConnectionError):
            client.pipeline().incr("k").incr("k").execute()
        assert client.incr("k") == 4


@on("cluster-embedded", "cluster-simulated", REDIS)
def test_a_command_that_does_not_run_keeps_its_reply(group, client, connect):
    script = client.register_script("return redis.call('INCR', KEYS[1])")
    with group.reply_lost("EVALSHA"):
        with pytest.raises(redis.exceptions.MovedError):
            connect(node_of(group, "replica")).evalsha(script.sha, 1, "k")
        with pytest.raises(redis.ConnectionError):
            script(["k"])
    assert client.get("k") == b"1"


@on_a_server
def test_a_block_that_loses_no_reply_fails_without_hiding_another_error(group):
    with pytest.raises(LocalServerError, match="no client has run ICNR"), group.reply_lost("ICNR"):
        pass
    with pytest.raises(KeyError), group.reply_lost("INCR"):
        raise KeyError


@everywhere
def test_slow_silent_and_cut_links(group, client):
    with group.clients_slow(30):
        start = time.monotonic()
        client.set("k", "v")
        assert time.monotonic() - start >= 0.059
    with client.client() as single:
        with group.clients_silenced():
            single.connection.send_command("GET", "k")
            assert not single.connection.can_read(0.1)
        assert single.connection.read_response() == b"v"
    with group.clients_cut():
        for _ in range(2):
            with pytest.raises(redis.ConnectionError):
                client.get("k")
        group.wait_healthy()
    assert client.get("k") == b"v"


@on("sentinels-embedded", "sentinels-simulated")
def test_faults_apply_to_the_named_nodes_and_end_with_their_own_block(group, client, connect):
    replica = node_of(group, "replica")
    with group.clients_cut(replica):
        with group.clients_slow(1):
            group.restore()
        assert client.pipeline(transaction=False).set("k", 1).wait(1, 20_000).execute() == [True, 1]
        with pytest.raises(redis.ConnectionError):
            connect(replica)


@on_a_server
def test_a_refusal_also_ends_for_a_paused_node(group, client):
    with group.refusing("OOM"):
        group.pause(group.port)
    group.restore()
    assert client.set("k", 1)


@on_a_server
def test_blocks_in_event_loops(group, client):
    async def refused() -> None:
        async with group.refusing("OOM"):
            client.set("k", 1)

    async def cancelled() -> None:
        with trio.CancelScope() as scope:
            async with group.clients_cut():
                scope.cancel()
                await trio.sleep_forever()

    with pytest.raises(redis.OutOfMemoryError):
        asyncio.run(refused())
    trio.run(cancelled)
    assert client.set("k", 1)


@on_a_server
def test_the_relay_passes_large_values_half_closed_connections_and_the_death_of_a_server(group, client):
    value = bytes(range(256)) * 20_000
    assert client.set("k", value)
    assert client.getdel("k") == value
    with socket.create_connection(("127.0.0.1", group.port), 30) as raw, raw.makefile("rb") as replies:
        raw.sendall(b"PING\r\n")
        raw.shutdown(socket.SHUT_WR)
        assert replies.read().startswith(b"-NOAUTH")
    with group.killed(group.port), pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", group.port))
    assert client.ping()


@everywhere
@pytest.mark.parametrize(
    ("error", "text", "reads"),
    [
        ("LOADING", "is loading", False),
        ("BUSY", "is busy", False),
        ("OOM", "maxmemory", True),
        ("READONLY", "read only", True),
    ],
)
def test_refusals(group, client, error, text, reads):
    value = b"\r\n-NOREPLICAS Not enough good replicas to write.\r\n"
    client.config_set("maxmemory-policy", "allkeys-lru")
    client.set("k", value)
    with group.refusing(error):
        for write in (
            lambda: client.set("k", 2),
            lambda: client.eval("return redis.call('SET', KEYS[1], 2)", 1, "k"),
            lambda: client.pipeline().set("k", 2).execute(),
        ):
            with pytest.raises(redis.RedisError, match=text):
                write()
        with contextlib.nullcontext() if reads else pytest.raises(redis.RedisError, match=text):
            assert client.get("k") == value
    assert client.getset("k", 3) == value
    assert client.config_get("maxmemory-policy") == {"maxmemory-policy": "allkeys-lru"}


@on("cluster-embedded", "cluster-simulated", REDIS)
def test_a_cluster_that_is_down_refuses_only_keys(group, client):
    with group.refusing("CLUSTERDOWN"):
        first, refusal, last = client.pipeline(transaction=False).echo("a").get("k").eval("return 1", 0).execute(False)
    assert (first, type(refusal), last) == (b"a", redis.exceptions.ClusterDownError, 1)


@on("server-embedded", "server-simulated", "server-trivet", REDIS)
def test_a_full_disk(group, client):
    def is_refused() -> bool:
        return "MISCONF" in str(client.pipeline(transaction=False).set("k", 1).execute(False)[0])

    if isinstance(group.backend, ProcessBackend) and not disk.is_available():
        pytest.skip("needs Linux, for the full disk of a process")
    with group.disk_full(node_of(group, "primary")):
        wait_until(is_refused, 20, "the node refuses writes")
    assert client.set("k", 2)


@on("sentinels-simulated", "cluster-embedded", REDIS)
def test_a_lagging_replica_has_old_values(group, client, connect):
    replica = connect(node_of(group, "replica"))
    if isinstance(group, LocalCluster):
        replica.readonly()
    client.set("k", "old")
    with group.replicas_lagging():
        client.set("k", "new")
        assert (client.wait(1, 50), replica.get("k")) == (0, b"old")
    assert replica.get("k") == b"new"
    with group.replicas_lagging(50):
        start = time.monotonic()
        client.set("k", "newer")
        assert client.wait(1, 20_000) == 1
        assert time.monotonic() - start >= 0.049


@on("server-trivet", "sentinels-embedded", "cluster-embedded", "watched-simulated")
def test_data_age_and_links_do_not(group, client, connect):
    client.set("k", 1, ex=3600)
    client.set("{k}later", 1, ex=7200)
    client.hset("{k}hash", mapping={"short": 1, "long": 1})
    client.execute_command("HEXPIRE", "{k}hash", 600, "FIELDS", 1, "short")
    client.xadd("{k}stream", {"a": 1})
    client.xgroup_create("{k}stream", "g", 0)
    client.xreadgroup("g", "c", {"{k}stream": ">"})
    nodes, links = group.nodes, [each["id"] for each in client.client_list("replica")]
    group.advance_time(1801)
    group.advance_time(timedelta(minutes=30))
    assert (client.get("k"), client.hkeys("{k}hash")) == (None, [b"long"])
    assert 3500 < client.ttl("{k}later") < 3600
    assert client.xpending_range("{k}stream", "g", "-", "+", 1)[0]["time_since_delivered"] >= 3_601_000
    assert all(3500 < connect(node).time()[0] - time.time() < 3602 for node in nodes)
    # The periodic work has run when this times out.
    assert client.blpop("{k}none", 0.3) is None
    assert (group.nodes, [each["id"] for each in client.client_list("replica")]) == (nodes, links)
    assert all(entry["duration"] < 1e9 for entry in client.slowlog_get())


@on_a_server
def test_the_time_stays_after_a_restart_until_the_next_test(group, client):
    group.advance_time(3600)
    client.config_rewrite()
    group.restart(group.port)
    assert client.time()[0] > time.time() + 3000
    assert group.clean()
    group.restart(group.port)
    assert client.time()[0] <= time.time()


@pytest.mark.release
@on(REDIS)
def test_other_servers_refuse_to_move_their_clock(group, tmp_path):
    with pytest.raises(LocalServerError, match="redis-server cannot move its clock"):
        group.advance_time(1)
    with start_server([sys.executable, "-m", "trivet_node"], tmp_path) as node:
        assert "test kit" in str(call(node.port, "CONFIG", "SET", "test-clock-offset-ms", 3_600_000))
        assert "immutable" in str(call(node.port, "CONFIG", "SET", "enable-test-clock", "yes"))
        assert int(call(node.port, "TIME")[0]) <= time.time()


@on("cluster-embedded", "watched-simulated", REDIS)
def test_a_half_moved_slot(group, client, connect):
    source = group.primary_of("k")
    client.mset({"k": 1, "{k}other": 2})
    with group.slot_half_moved("k"):
        with pytest.raises(redis.exceptions.AskError) as redirection:
            client.get("k")
        assert client.get("{k}other") == b"2"
    target = group.primary_of("k")
    assert redirection.value.node_addr == (target.host, target.port)
    assert connect(target).mget("k", "{k}other") == [b"1", b"2"]
    assert group.clean()
    assert group.primary_of("k") == source


@everywhere
def test_the_next_test_begins_clean(group, client):
    settings, users = client.config_get("*"), client.acl_list()
    digest = client.script_load("return 1")
    client.function_load("#!lua name=library\nredis.register_function('f', function() return 1 end)")
    client.set("k", 1)
    client.execute_command("ACL", "SETUSER", "ada", "on", "nopass")
    client.execute_command("ACL", "SETUSER", "default", "-set")
    client.config_set("maxmemory", 1, "notify-keyspace-events", "KEA", "min-replicas-to-write", 5)
    client.client_pause(100_000, all=False)
    unfinished = group.refusing("LOADING")
    unfinished.__enter__()
    assert group.clean()
    assert client.config_get("*") == settings
    # Redis 7.0 lists this default only after `reset`.
    assert str(client.acl_list()).replace(" sanitize-payload", "") == str(users).replace(" sanitize-payload", "")
    assert (client.script_exists(digest), client.function_list(), client.dbsize()) == ([False], [], 0)
    assert client.set("k", 1)


@on_a_server
@pytest.mark.parametrize(
    ("misuse", "text"),
    [
        (lambda group: group.advance_time(-1), "time moves forward"),
        (lambda group: group.advance_time(float("nan")), "time moves forward"),
        (lambda group: group.clients_slow("1"), "milliseconds"),
        (lambda group: group.clients_cut("cart:1"), "not 'cart:1'"),
        (lambda group: group.clients_cut([]), "list of nodes is empty"),
        (lambda group: group.clients_slow(1, iter([])), "list of nodes is empty"),
        (lambda group: group.clients_silenced([]), "list of nodes is empty"),
        (lambda group: group.reply_lost("GET", []), "list of nodes is empty"),
        (lambda group: group.refusing("OOM", []), "list of nodes is empty"),
        (lambda group: group.disk_full([]), "list of nodes is empty"),
        (lambda group: group.reply_lost(""), "name one command"),
        (lambda group: group.reply_lost("GET", times=0), "times"),
        (lambda group: group.refusing("NOPE"), "one of LOADING"),
        (lambda group: group.refusing("CLUSTERDOWN"), "only a cluster"),
        (lambda group: group.replicas_lagging(), "is a replica"),
        (lambda group: group.partitioned(group.port), "single server"),
    ],
)
def test_what_is_not_possible_says_so(group, misuse, text):
    with pytest.raises(LocalServerError, match=text), misuse(group):
        pass


@on_a_server
def test_a_changed_password_needs_new_servers(group, client):
    client.config_set("requirepass", "another")
    assert not group.clean()


@on("cluster-embedded", "watched-simulated", REDIS)
def test_a_new_primary_takes_a_slot(group, client, connect):
    client.set("k", 1)
    with pytest.raises(LocalServerError, match="another running primary"):
        group.move_slot("k", to=node_of(group, "replica"))
    added = group.add_primary()
    assert group.move_slot("k", to=added) == added
    assert (connect(added).get("k"), len(group.replicas_of("k"))) == (b"1", 1)
    assert not group.clean()
