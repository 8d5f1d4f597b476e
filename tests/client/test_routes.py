"""Commands without keys and with keys of several slots reach the nodes that they need, or raise a clear error."""

import subprocess
import sys

import pytest
import redis
from redis.commands.search.aggregation import AggregateRequest
from redis.commands.search.field import NumericField

from docs.tools.routes_page import PAGE, routes_page
from tests.support.client_checks import PATIENCE_S
from tests.support.clusters import steady_cluster
from tests.support.processes import wait_until
from tests.support.tools import newer_server
from trivet_client import redis_py, routes, sync
from trivet_client.core.command_table import KNOWN_COMMANDS
from trivet_deploy import LocalCluster

pytestmark = pytest.mark.long

# On three primaries, these are on different shards.
KEYS = ["a", "b", "c"]


@pytest.fixture
def cluster(shared_cluster):
    running = shared_cluster("trivet")
    for port in running.primary_ports():
        running.call(port, "FLUSHALL")
    return running


@pytest.fixture(scope="module", params=["redis-8", "valkey"])
def newer_cluster(request):
    with steady_cluster("redis", str(newer_server(request.param))) as running:
        yield running


def connect(cluster, **options):
    return redis_py.Redis("127.0.0.1", cluster.ports[0], **options)


def on_each_node(cluster, *words):
    return [cluster.call(port, *words) for port in cluster.ports]


def without_row(cluster):
    """Return the commands without keys that the server or the client knows, and that have no row."""
    entries = [each for entry in cluster.call(cluster.ports[0], "COMMAND") for each in entry[9] or [entry]]
    names = {entry[0] for entry in entries if not entry[8] and not entry[3]}
    containers = {name.partition(b"|")[0].lower() for name in names if b"|" in name}
    names |= {name for name, info in KNOWN_COMMANDS.items() if not info.key_specs and name not in containers}
    assert len(names) > 150
    lacking = {name for name in names if routes.name_and_route(name.split(b"|")) is None}
    # Only Trivet has these containers. Its own reply names their subcommands.
    return lacking - ({b"ft.config", b"json.debug"} if cluster.kind != "trivet" else set())


def test_each_command_of_trivet_has_a_row(cluster):
    assert without_row(cluster) == set()


def test_each_command_of_newer_servers_has_a_row(newer_cluster):
    assert without_row(newer_cluster) == set()


def test_the_page_is_current():
    assert PAGE.read_text() == routes_page()


def test_the_table_needs_no_redis_py():
    subprocess.run(
        [sys.executable, "-c", "import sys; sys.modules['redis'] = None; import trivet_client.routes"], check=True
    )


def test_users_and_settings_change_on_all_nodes(cluster):
    with connect(cluster) as r:
        assert r.acl_setuser("ada", enabled=True, nopass=True)
        assert all(b"ada" in users for users in on_each_node(cluster, "ACL", "USERS"))
        assert r.pipeline(transaction=False).set("a", 1).acl_deluser("ada").get("a").execute() == [True, 1, b"1"]
        assert on_each_node(cluster, "ACL", "USERS") == [[b"default"]] * 6
        for length in (b"77", b"128"):
            assert r.config_set("slowlog-max-len", length)
            assert on_each_node(cluster, "CONFIG", "GET", "slowlog-max-len") == [[b"slowlog-max-len", length]] * 6


def test_a_transaction_refuses_a_command_for_replicas(cluster):
    with connect(cluster, split_transactions=True) as r, pytest.raises(redis.ResponseError, match="outside a trans"):
        r.pipeline().acl_deluser("ada").execute()


@pytest.mark.parametrize("protocol", [2, 3])
def test_reports_cover_all_nodes(cluster, protocol):
    with connect(cluster, protocol=protocol) as r:
        r.config_resetstat()
        assert r.info("keyspace") == {}
        r.set("a", 1, ex=1000)
        r.set("c", 1)
        assert r.mget(KEYS) == [b"1", None, b"1"]
        info = r.info()
        assert (info["db0"]["keys"], info["db0"]["expires"], info["keyspace_hits"]) == (2, 1, 2)
        assert info["redis_version"] == r.info("server")["redis_version"]
        assert {int(each["laddr"].rpartition(":")[2]) for each in r.client_list("normal")} == set(cluster.ports)
        r.acl_log_reset()
        on_each_node(cluster, "AUTH", "nobody", "wrong")
        assert (len(r.acl_log()), len(r.acl_log(4))) == (6, 4)


@pytest.mark.parametrize("decode_responses", [False, True])
def test_the_typed_methods_cover_all_nodes(cluster, decode_responses):
    with sync.ClusterClient(cluster.startup_nodes, decode_responses=decode_responses) as client:
        # Other tests share the cluster, and their commands can have words that are no text.
        client.slowlog_reset()
        assert client.config_set("slowlog-log-slower-than", 0) is True
        on_each_node(cluster, "PING")
        client.config_set({"slowlog-log-slower-than": -1})
        lengths = on_each_node(cluster, "SLOWLOG", "LEN")
        assert min(lengths) > 0
        assert client.slowlog_len() == len(client.slowlog_get(-1)) == sum(lengths)
        assert len(client.slowlog_get(2)) == 2
        client.config_set("slowlog-log-slower-than", 10_000)
        client.acl_log_reset()
        on_each_node(cluster, "AUTH", "nobody", "wrong")
        assert [entry["count"] for entry in client.acl_log()] == [1] * 6
        assert client.lastsave().timestamp() == min(cluster.call(port, "LASTSAVE") for port in cluster.primary_ports())


def test_a_change_tells_of_a_replica_that_it_has_missed():
    with LocalCluster(sentinels=0, down_after_ms=60_000) as servers, redis_py.Redis.from_url(servers.url) as r:
        (replica,) = servers.replicas_of("a")
        wait_until(
            lambda: len({each["laddr"] for each in r.client_list("normal")}) == 6, PATIENCE_S, "all nodes are known"
        )
        servers.kill(replica)
        with pytest.raises(redis.ConnectionError):
            r.acl_deluser("ada")
        assert r.pubsub_numsub("news") == [(b"news", 0)]


@pytest.mark.parametrize(
    ("command", "remedy"),
    [
        ("CLIENT KILL ID 999999", "ADDR or USER"),
        ("CLIENT UNBLOCK 999999", "ADDR or USER"),
        ("MEMORY STATS", "execute_on"),
        ("CLUSTER MYID", "execute_on"),
        ("WAIT 1 1", "synchronous replication"),
    ],
)
def test_a_command_for_one_node_names_the_remedy(cluster, command, remedy):
    with connect(cluster) as r, pytest.raises(redis.ResponseError, match=remedy):
        r.execute_command(*command.split())


def test_a_dead_shard_does_not_fail_the_subscription_to_another():
    servers = LocalCluster(replicas=0, sentinels=0, down_after_ms=60_000)
    with servers, redis_py.Redis.from_url(servers.url, retry_timeout_s=2) as r, r.pubsub() as rooms:
        rooms.ssubscribe("a")
        servers.kill(servers.primary_of("a"))
        with pytest.raises(redis.ConnectionError):
            r.get("a")
        rooms.ssubscribe("b")
        assert r.spublish("b", 1) == 1


def test_a_command_without_a_row_is_refused_only_in_a_cluster(cluster, trivet_server, monkeypatch):
    monkeypatch.delitem(routes.ROUTES, (b"DBSIZE",))
    with connect(cluster) as r, pytest.raises(redis.ResponseError, match="does not know its nodes"):
        r.dbsize()
    with redis_py.Redis.from_url(trivet_server.url) as r:
        assert (r.dbsize(), bool(r.memory_stats())) == (0, True)


@pytest.mark.parametrize("read_from_replicas", [False, True])
def test_a_cursor_stays_on_its_node(cluster, read_from_replicas):
    with connect(cluster, protocol=2, read_from_replicas=read_from_replicas) as r:
        index = r.ft("numbers")
        index.create_index([NumericField("n")])
        for number in range(40):
            r.hset(f"number:{number}", "n", number)
        page = index.aggregate(AggregateRequest("*").load("@n").cursor(count=2))
        rows = list(page.rows)
        while page.cursor.cid:
            page = index.aggregate(page.cursor)
            rows += page.rows
        assert sorted(int(row[1]) for row in rows) == list(range(40))
    with sync.ClusterClient(cluster.startup_nodes, read_from_replicas=read_from_replicas) as client:
        page, cursor = client.execute("FT.AGGREGATE", "numbers", "*", "LOAD", 1, "@n", "WITHCURSOR", "COUNT", 2)
        for _ in range(15):
            page, cursor = client.execute("FT.CURSOR", "READ", "numbers", cursor)
            assert cursor


def test_a_write_of_several_slots_needs_consent(cluster):
    documents = [(key, "$", {"n": number}) for number, key in enumerate(KEYS)]
    with connect(cluster) as r, connect(cluster, split_transactions=True) as splitting:
        for write in (lambda: r.mset(dict.fromkeys(KEYS, 1)), lambda: r.json().mset(documents)):
            with pytest.raises(redis.ResponseError, match="split_transactions"):
                write()
        assert r.dbsize() == 0
        assert r.mset({"{a}1": 1, "{a}2": 2})
        assert splitting.mset(dict.fromkeys(KEYS, 1))
        assert (r.mget(KEYS), r.delete(*KEYS)) == ([b"1"] * 3, 3)
        assert splitting.json().mset(documents)
        assert r.json().mget(["c", "none", "a", "b"], "$.n") == [[2], None, [0], [1]]


def test_a_push_does_not_announce_a_write_that_the_client_has_refused(cluster):
    with connect(cluster) as r:
        pipe = r.pipeline(transaction=False).mset(dict.fromkeys(KEYS, 1)).set("other", 1).rpush("queue", "a")
        refusal, other, push = pipe.execute(raise_on_error=False)
        assert ("must share a slot" in str(refusal), other, "earlier MSET" in str(push)) == (True, True, True)
        assert r.keys() == [b"other"]
        # A refused read holds nothing back.
        assert r.pipeline(transaction=False).sunion(KEYS).rpush("queue", "a").execute(raise_on_error=False)[1] == 1


@pytest.mark.parametrize("newer_cluster", ["redis-8"], indirect=True)
@pytest.mark.parametrize("kind", ["subkeyspace", "subkeyevent", "subkeyspaceitem", "subkeyspaceevent"])
def test_the_events_of_fields_come_from_all_shards(newer_cluster, kind):
    on_each_node(newer_cluster, "CONFIG", "SET", "notify-keyspace-events", "hSTIV")
    with (
        sync.ClusterClient(newer_cluster.startup_nodes) as client,
        client.subscribe(patterns=f"__{kind}@0__:*") as events,
    ):
        for number in range(60):
            client.hset(f"hash:{number}", "field", number)
        assert all(events.get_message(PATIENCE_S) for _ in range(60))
