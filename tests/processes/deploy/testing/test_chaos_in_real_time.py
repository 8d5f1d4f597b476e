"""chaos() also works where time is real: on embedded servers, and through the relay."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from redis import Redis, RedisCluster
from redis.backoff import ConstantBackoff
from redis.retry import Retry

from tests.support.processes import require_redis_server, wait_until
from trivet_deploy import LocalCluster, LocalServer, LocalServerError

pytestmark = pytest.mark.long
each_server = pytest.mark.parametrize("server", ["embedded", "trivet", "redis-server"])


@pytest.fixture(autouse=True)
def _program(server):
    if server == "redis-server":
        require_redis_server()


@each_server
def test_requests_and_replies_are_lost_only_inside_the_block(server):
    with LocalServer(server=server, password="secret") as node:
        client = Redis.from_url(node.url, retry=Retry(ConstantBackoff(0.01), 5))
        with contextlib.closing(client), client.pubsub() as listener:
            listener.subscribe("news")
            assert listener.get_message(timeout=30)["type"] == "subscribe"
            assert client.incr("charges") == 1
            with node.chaos(kinds=["lost_reply"], rate=1):
                assert client.incr("charges") == 3
            with node.chaos(kinds=["lost_request"], rate=1) as chaos:
                assert client.incr("charges") == 4
                assert client.publish("news", b"x" * 10**6) == 1
                assert len(listener.get_message(timeout=30)["data"]) == 10**6
            assert client.incr("charges") == 5
    assert chaos.faults == [1, 2, 3]
    assert "and returned 2; its reply was lost" in chaos.story
    assert "secret" not in chaos.story


@pytest.mark.parametrize("server", ["embedded", "redis-server"])
def test_a_killed_primary_is_replaced_before_it_returns(server):
    with LocalCluster(server=server, seed=1, settings={"appendonly": "no"}) as cluster:
        client = RedisCluster.from_url(cluster.url, retry=Retry(ConstantBackoff(0.1), 600))
        with contextlib.closing(client):
            client.set("kept", 1)
            first = cluster.primary_of("kept")
            with cluster.replicas_lagging(0), cluster.chaos(kinds=["kill"], rate=1, only=[1]) as chaos:
                wait_until(lambda: client.get("kept") and "was killed" in chaos.story, 120, "a node is killed")
            assert f"{first.name} was killed" in chaos.story
            assert cluster.primary_of("kept").port != first.port
            assert client.get("kept") == b"1"
        cluster.wait_healthy()


@each_server
def test_a_command_that_waited_before_the_block_is_told(server):
    with LocalServer(server=server) as node, Redis.from_url(node.url, socket_timeout=None) as client:
        with ThreadPoolExecutor() as pool:
            popped = pool.submit(client.blpop, "jobs", 60)
            wait_until(lambda: client.info()["blocked_clients"], 30, "BLPOP waits")
            with node.chaos(rate=0) as chaos:
                client.rpush("jobs", "mail")
                assert popped.result() == (b"jobs", b"mail")
                wait_until(lambda: "BLPOP" in chaos.story, 30, "the story has BLPOP")
        assert "after a wait that began before chaos() and returned [jobs, mail]" in chaos.story


@each_server
def test_keys_are_evicted_and_expire(server):
    with LocalServer(server=server) as node, Redis.from_url(node.url) as client:
        for kind, sign in [("eviction", "evicted the key session"), ("expiry", "past the expiry of session")]:
            client.set("session", 1, ex=3600)
            if (server, kind) == ("redis-server", "expiry"):
                with pytest.raises(LocalServerError, match="expiry needs Trivet's servers"):
                    node.chaos(kinds=[kind]).__enter__()
                continue
            with node.chaos(kinds=[kind], rate=1) as chaos:
                wait_until(lambda: client.get("session") is None, 30, "the key is gone")
            assert sign in chaos.story
