"""The proxy holds the requests that a synchronous primary refuses because its disk has failed."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

from trivet_deploy import LocalSentinels
from trivet_node.persistence.aof import HANG_MS

pytestmark = pytest.mark.long


def proxied():
    return LocalSentinels(proxy=True, sync=True, server="simulated", settings={"appendfsync": "always"})


def connect(servers):
    return redis.Redis.from_url(servers.proxy_url, socket_timeout=60)


def fill(servers):
    """Return the seconds until the primary refuses requests."""
    servers.fill_disk(servers.primary)
    return 0.05


def hang(servers):
    servers._server(servers.primary).process.machine.storage.sync_ms = 4 * HANG_MS
    return HANG_MS / 1000 + 0.2


@pytest.mark.parametrize("fault", [fill, hang])
def test_no_client_gets_an_error_until_the_successor_serves(fault):
    def after(delay_s, request, client):
        time.sleep(delay_s)
        with client:
            return request(client)

    requests = (
        lambda client: client.incr("n") > 0,
        lambda client: client.pipeline().incr("n").get("other").execute()[1] is None,
        lambda client: client.eval("return redis.call('INCR', KEYS[1])", 1, "n") > 0,
        lambda client: int(client.get("n")) > 0,
        lambda client: client.ping(),
    )
    with proxied() as servers, ThreadPoolExecutor(11) as pool:
        with_sessions = [connect(servers) for _ in range(len(requests) + 1)]
        for client in with_sessions:
            client.incr("n")
        refuses_after_s = fault(servers)
        calls = [pool.submit(after, 0, requests[0], with_sessions.pop())]
        for request, client in zip(requests, with_sessions, strict=True):
            calls += [pool.submit(after, refuses_after_s, request, each) for each in (client, connect(servers))]
        assert [call.result() for call in calls] == [True] * 11
        assert after(0, lambda client: client.get("n"), connect(servers)) == b"13"
        assert servers.proxy_info()["total_failovers"] == "1"


def test_without_a_successor_reads_go_on_and_a_write_waits_for_room():
    with (
        proxied() as servers,
        connect(servers) as writer,
        connect(servers) as reader,
    ):
        writer.mset({"n": 1, "other": 1})
        for node in servers.nodes:
            servers.fill_disk(node)
        reads = []
        timers = [threading.Timer(1, lambda: reads.append((reader.get("other"), time.monotonic())))]
        timers += [threading.Timer(3, servers.free_disk, [node]) for node in servers.nodes]
        began_s = time.monotonic()
        for timer in timers:
            timer.start()
        assert writer.incr("n") == 2
        for timer in timers:
            timer.join()
        assert [(value, round(at_s - began_s)) for value, at_s in reads] == [(b"1", 1)]
