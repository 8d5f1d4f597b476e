"""LocalSentinels(proxy=True): a client that never retries notices no fault behind the proxy."""

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.support.amount import scaled
from trivet_deploy import LocalSentinels, LocalServerError

FORMS = [pytest.param("trivet", marks=pytest.mark.long), pytest.param("embedded", marks=pytest.mark.long), "simulated"]


def client_of(servers):
    return redis.Redis.from_url(servers.proxy_url, socket_timeout=60, retry=Retry(NoBackoff(), 0))


@pytest.mark.parametrize("server", FORMS)
def test_each_write_counts_once_through_all_faults(server):
    with LocalSentinels(proxy=True, sync=True, server=server, password="a b") as servers, client_of(servers) as client:
        url = servers.proxy_url
        assert client.incr("count") == 1
        with servers.reply_lost("INCR"):
            assert client.incr("count") == 2
        assert servers.proxy_info()["total_receipts_used"] == "1"
        faults = (servers.primary_killed, servers.primary_paused, lambda: servers.partitioned(servers.primary))
        for count, fault in enumerate(faults, 3):
            with fault():
                assert client.incr("count") == count
        servers.restart_proxy()
        assert servers.proxy_info()["total_failovers"] == "0"
        with client_of(servers) as newcomer:
            assert newcomer.get("count") == b"5"
        assert servers.clean()
        assert (servers.proxy_url, client.get("count")) == (url, None)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(scaled(2)))
def test_chaos_strikes_behind_the_proxy(seed):
    with LocalSentinels(proxy=True, sync=True, server="simulated", seed=seed) as servers, client_of(servers) as client:
        with servers.chaos(rate=0.3) as chaos:
            counts = [client.incr("count") for _ in range(30)]
        assert chaos.faults
        assert counts == list(range(1, 31)), chaos.story


@pytest.mark.long
def test_the_proxy_gives_up_in_virtual_time():
    with LocalSentinels(proxy=True, server="simulated") as servers, client_of(servers) as client:
        client.ping()
        for node in servers.nodes:
            servers.kill(node)
        with pytest.raises(redis.RedisError) as raised:
            client.get("count")
        assert not isinstance(raised.value, redis.TimeoutError)
        assert servers.proxy_info()["total_hold_timeouts"] == "1"


@pytest.mark.long
@pytest.mark.trivet_sentinels(proxy=True, sync=True, server="simulated")
@pytest.mark.unix("the simulation")
def test_the_marker_starts_a_proxy(trivet_sentinels):
    with client_of(trivet_sentinels) as client, trivet_sentinels.primary_killed():
        assert client.incr("count") == 1


def test_the_url_needs_a_proxy_that_has_started():
    with pytest.raises(LocalServerError, match="proxy=True"):
        _ = LocalSentinels().proxy_url
    with pytest.raises(LocalServerError, match="start"):
        _ = LocalSentinels(proxy=True).proxy_url
