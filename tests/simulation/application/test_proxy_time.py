"""The proxy counts the idle time that a simulation skips."""

import threading
import time

import pytest
import redis

from trivet_deploy import LocalSentinels

pytestmark = pytest.mark.long


def test_a_worker_that_has_raised_its_timeout_blocks_for_long_after_a_failover():
    with (
        LocalSentinels(proxy=True, sync=True, server="simulated") as servers,
        redis.Redis.from_url(servers.proxy_url) as worker,
    ):
        # As a worker of rq does.
        worker.connection_pool.connection_kwargs["socket_timeout"] = 415
        assert worker.blpop("jobs", 20) is None
        with servers.primary_paused():
            assert worker.incr("n") == 1
        assert [worker.blpop("jobs", 20) for _ in range(2)] == [None, None]


def test_a_blocked_request_keeps_its_deadline_through_a_late_failover():
    with (
        LocalSentinels(proxy=True, sync=True, server="simulated") as servers,
        redis.Redis.from_url(servers.proxy_url, socket_timeout=500) as worker,
    ):
        failover = threading.Timer(60, servers.failover)
        failover.start()
        begin_s = time.monotonic()
        assert worker.blpop("jobs", 100) is None
        assert 100 <= time.monotonic() - begin_s < 101
        failover.join()
        assert servers.proxy_info()["total_failovers"] == "1"


@pytest.mark.release
@pytest.mark.parametrize("timeout_s", [0, 30])
def test_a_blocked_worker_waits_for_the_successor_of_a_hung_primary(timeout_s):
    with (
        LocalSentinels(proxy=True, sync=True, server="simulated", down_after_ms=8000) as servers,
        redis.Redis.from_url(servers.proxy_url) as worker,
    ):
        worker.rpush("jobs", "first")
        with servers.paused(servers.primary):
            assert worker.blpop("jobs", timeout_s) == (b"jobs", b"first")
