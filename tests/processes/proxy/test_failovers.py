"""`trivet proxy` before real nodes and sentinels: a client that never retries notices no fault."""

import contextlib
import signal
import threading

import pytest
import redis

from tests.support.certificates import Certificates
from tests.support.processes import (
    HOST,
    free_port,
    require_redis_server,
    start_redis_sentinel,
    start_redis_server,
    start_trivet_node,
    wait_until,
)
from tests.support.proxies import Line, start_proxy, start_sentinel_of
from tests.support.tunnels import UNKNOWN
from trivet_deploy import LocalSentinels

pytestmark = pytest.mark.long


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def proxied(tmp_path):
    with (
        LocalSentinels(sync=True) as servers,
        start_proxy(tmp_path, [port for _, port in servers.sentinels]) as proxy,
    ):
        yield servers, proxy


def test_each_write_runs_once_through_kills_pauses_and_handovers(proxied, stack):
    servers, proxy = proxied
    client = stack.enter_context(proxy.client())
    replies, is_over = [], threading.Event()

    def count():
        try:
            while not is_over.wait(0.002):
                replies.extend(client.pipeline(transaction=False).incr("count").incr("count").execute())
        except redis.RedisError as error:
            replies.append(error)

    def continues():
        before = len(replies)
        wait_until(lambda: len(replies) > before + 10 or not counter.is_alive(), 60, "the client continues")

    counter = threading.Thread(target=count)
    counter.start()
    try:
        for fault in (servers.primary_killed, servers.primary_paused):
            continues()
            with fault():
                continues()
        for _ in range(2):
            servers.failover()
            continues()
    finally:
        is_over.set()
        counter.join()
    assert replies == list(range(1, len(replies) + 1))
    assert client.get("count") == b"%d" % len(replies)


def test_connections_keep_their_state_through_a_handover_and_a_kill(proxied, stack):
    servers, proxy = proxied
    worker, subscriber, tracker, watcher, conflicting, queuer, caller = (
        stack.enter_context(proxy.connect()) for _ in range(7)
    )
    subscriber.send("SUBSCRIBE news")
    tracker.send("HELLO 3;CLIENT TRACKING ON")
    worker.send("SELECT 3")
    _, sha = caller.send("SELECT 3;SCRIPT LOAD \"return redis.call('RPUSH', 'jobs', ARGV[1])\"")
    for number, fault in enumerate([lambda: contextlib.nullcontext(servers.failover()), servers.primary_killed], 1):
        worker.write("BLPOP jobs 0")
        watcher.send("WATCH untouched")
        conflicting.send("WATCH n")
        queuer.send("MULTI;INCR n")
        with fault():
            assert caller.send(f"MULTI;EVALSHA {sha.decode()} 0 {number};EXEC")[-1] == [1]
            assert next(worker.replies) == [b"jobs", b"%d" % number]
            assert watcher.send("MULTI;INCR m;EXEC")[-1] == [number]
            assert queuer.send("INCR n;EXEC")[-1] == [2 * number - 1, 2 * number]
            assert conflicting.send("MULTI;INCR n;EXEC")[-1] is None
            assert list(next(tracker.replies)) == [b"invalidate", None]
            wait_until(lambda: proxy.info()["held_clients"] == "0", 30, "all links are restored")
            assert caller.send(f"PUBLISH news {number}") == [1]
            assert next(subscriber.replies) == [b"message", b"news", b"%d" % number]
    assert proxy.info()["total_unknown_outcomes"] == "0"


def test_tls_and_logins_on_both_sides_last_through_a_failover(tmp_path, stack):
    certificates = Certificates(tmp_path / "tls")
    first, second, of_sentinel, of_proxy = (free_port() for _ in range(4))

    def options(port):
        return [*certificates.options(port), "--tls-replication", "yes"]

    def start_node(port, *more):
        logins = ["--requirepass", "pw", "--masterauth", "pw", "--user", "ann", "on", ">a", "~a*", "+@all"]
        more = [*logins, "--repl-diskless-sync-delay", "0", *more]
        return stack.enter_context(start_trivet_node(tmp_path, *options(port), *more))

    primary = start_node(first)
    start_node(second, "--replicaof", HOST, str(first))
    words = options(of_sentinel)
    lines = [f"{name[2:]} {value}" for name, value in zip(words[::2], words[1::2], strict=True)]
    lines += ["sentinel auth-pass mymaster pw", "sentinel down-after-milliseconds mymaster 500"]
    lines += ["user default off", "user sam on >s &* +@all"]
    sentinel = stack.enter_context(start_sentinel_of(tmp_path, first, *lines))
    login = ["--sentinel-user", "sam", "--sentinel-pass", "s"]
    proxy = stack.enter_context(start_proxy(tmp_path, [of_sentinel], *options(of_proxy), *login))
    tls = {"host": HOST, "port": of_proxy, "ssl": True, "ssl_ca_certs": certificates.authority}
    known = {"ssl_certfile": certificates.certificate, "ssl_keyfile": certificates.key, **tls}
    # With RESP3, redis-py logs in by HELLO.
    ann = stack.enter_context(proxy.client(username="ann", password="a", db=2, protocol=3, client_name="x", **known))
    default = stack.enter_context(proxy.client(password="pw", protocol=2, **known))

    large = bytes(range(256)) * 20_000
    assert ann.set("a", large)
    assert default.ping()
    with pytest.raises(redis.AuthenticationError):
        proxy.client(password="wrong", **known).ping()
    with pytest.raises(redis.ConnectionError):
        proxy.client(password="pw", **tls).ping()
    wait_until(lambda: "TLS has failed" in proxy.log(), 10, "the proxy logs the client without a certificate")
    wait_until(lambda: ann.wait(1, 100) and "+slave" in sentinel.log(), 30, "the replica has the data")
    primary.kill()
    assert (ann.get("a") == large, ann.acl_whoami(), ann.client_getname()) == (True, b"ann", b"x")
    with pytest.raises(redis.exceptions.NoPermissionError):
        ann.get("b")
    assert (default.get("a"), default.acl_whoami()) == (None, "default")
    assert proxy.info()["primary_address"] == f"{HOST}:{second}"


def test_before_redis_no_write_is_repeated(tmp_path, stack):
    require_redis_server()
    common = ["--repl-diskless-sync-delay", "0", "--requirepass", "pw", "--masterauth", "pw"]
    primary = stack.enter_context(start_redis_server(tmp_path, *common))
    stack.enter_context(start_redis_server(tmp_path, *common, "--replicaof", HOST, str(primary.port)))
    with redis.Redis(port=primary.port, password="pw") as direct:
        wait_until(lambda: direct.incr("x") and direct.wait(1, 100), 30, "the replica follows")
    lines = ["auth-pass mymaster pw", "down-after-milliseconds mymaster 1200"]
    lines = [f"sentinel {line}" for line in (f"monitor mymaster {HOST} {primary.port} 1", *lines)]
    sentinel = stack.enter_context(start_redis_sentinel(tmp_path, *lines))
    proxy = stack.enter_context(start_proxy(tmp_path, [sentinel.port]))
    writer, reader, idle, newcomer = (stack.enter_context(proxy.connect()) for _ in range(4))
    assert str(newcomer.send("GET n")[0]).startswith("NOAUTH")
    for number, line in enumerate((writer, reader, idle), 1):
        assert line.send("AUTH pw;SELECT 1;INCR n;WAIT 1 0")[2:] == [number, 1]
    wait_until(lambda: "+slave" in sentinel.log(), 30, "the sentinel knows the replica")

    primary.send_signal(signal.SIGSTOP)
    writer.write("INCR n")
    reader.write("GET n")
    assert ([str(reply) for reply in writer.replies], next(reader.replies)) == ([UNKNOWN], b"3")
    assert idle.send("INCR n") == [4]
    assert newcomer.send("AUTH pw;SELECT 1;GET n")[-1] == b"4"
    assert proxy.info()["total_unknown_outcomes"] == "1"


def test_the_sentinel_with_the_newest_configuration_counts(tmp_path, stack):
    old, new = (stack.enter_context(start_trivet_node(tmp_path)) for _ in range(2))
    new.call("SET", "which", "new")
    stale = stack.enter_context(start_sentinel_of(tmp_path, old.port))
    current = stack.enter_context(start_sentinel_of(tmp_path, new.port, "sentinel config-epoch mymaster 5"))
    current.kill()
    proxy = stack.enter_context(start_proxy(tmp_path, [stale.port, current.port]))
    line = stack.enter_context(proxy.connect())
    assert line.send("GET which") == [None]
    current.start()
    wait_until(lambda: line.send("GET which") == [b"new"], 30, "the proxy follows the newer epoch")


def test_a_blocked_client_is_told_to_wait_while_only_a_replica_hangs(tmp_path, stack):
    servers = stack.enter_context(LocalSentinels(sync=True, down_after_ms=60_000))
    proxy = stack.enter_context(start_proxy(tmp_path, [port for _, port in servers.sentinels]))
    worker, producer = stack.enter_context(proxy.connect()), stack.enter_context(Line(servers.primary.port))
    worker.send("HELLO 3;PING")
    worker.send("CLIENT MAINT_NOTIFICATIONS ON")
    with servers.paused(next(node for node in servers.nodes if node.role == "replica")):
        worker.write("BLPOP jobs 0")
        producer.write("RPUSH jobs first")
        assert next(worker.replies)[0] == b"FAILING_OVER"
    assert next(reply for reply in worker.replies if not reply[0].startswith(b"FAIL")) == [b"jobs", b"first"]
