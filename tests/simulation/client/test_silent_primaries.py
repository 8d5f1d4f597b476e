"""The client leaves a silent primary as soon as other servers name a new one, and not before."""

from functools import partial
from time import monotonic, sleep

import anyio
import pytest

from tests.simulation.client.applications import (
    after,
    ask,
    connect,
    lasting,
    machine_of,
    primary_and_replica,
    time_of_first_write,
    together,
)
from trivet_client import Address, Retry, redis_py
from trivet_client.core.link import TICK_S
from trivet_client.core.nodes import SUSPECT_AFTER_S
from trivet_deploy import LocalCluster
from trivet_wire.reply_parsing import as_dict
from trivet_wire.silence import down_after_text

pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1)]
# A pause between searches, as much for a vanished server that is asked, and the round trips to the new primary.
LAG_MAX_S = 0.06


def hosts_of_primary(servers):
    """Yield three sets of ports that can share a host: the primary, a sentinel, and a replica of another shard."""
    nodes = {node.port for node in servers.nodes}
    for sentinel in (server.address.port for server in servers.servers if server.address.port not in nodes):
        others = servers.replicas_of("b") if isinstance(servers, LocalCluster) else []
        yield [primary_and_replica(servers)[0].port, sentinel, *(node.port for node in others)]


def derive_limits(servers):
    """The kit sets a fixed time. With derived limits, sentinels list the silent primary as a replica that is up."""
    for sentinel in (server for server in servers.servers if server.is_sentinel):
        for group in map(as_dict, sentinel.call("SENTINEL", "MASTERS")):
            sentinel.call("SENTINEL", "SET", group[b"name"], "down-after-milliseconds", down_after_text(2000, True))


async def check_lag(servers, client, command="incr", delay_s=0):
    async def time_of_reply(count):
        await anyio.sleep(delay_s)
        assert int(await getattr(client, command)("a")) == count + (command == "incr")
        return monotonic()

    derive_limits(servers)
    await anyio.sleep(1)
    lags_s = []
    for ports in hosts_of_primary(servers):
        _, replica = primary_and_replica(servers)
        count = int((await ask(primary_and_replica(servers)[0], b"INCR a"))[1:])
        await client.get("a")
        async with servers.partitioned(ports), servers.clients_silenced(ports):
            late_at = monotonic() + delay_s + SUSPECT_AFTER_S + TICK_S
            ready_at, served_at = await together(partial(time_of_first_write, replica), partial(time_of_reply, count))
        lags_s.append(served_at - max(ready_at, late_at))
        servers.restore()
        await anyio.sleep(1)
    assert max(lags_s) < LAG_MAX_S


@pytest.mark.trivet_cluster(sync=True, down_after_ms=2000)
async def test_a_host_of_a_cluster_vanishes(shell, trivet_cluster):
    async with connect(shell, trivet_cluster) as client:
        await check_lag(trivet_cluster, client)


@pytest.mark.parametrize(("command", "delay_s"), [("incr", 0), ("get", 0), ("incr", 0.2)])
@pytest.mark.trivet_sentinels(sync=True, down_after_ms=2000)
async def test_a_host_with_a_sentinel_vanishes(shell, trivet_sentinels, command, delay_s):
    async with connect(shell, trivet_sentinels) as client:
        await check_lag(trivet_sentinels, client, command, delay_s)


@pytest.mark.trivet_sentinels(sync=True, down_after_ms=2000, proxy=True)
async def test_a_host_behind_the_proxy_vanishes(shell, trivet_sentinels):
    async with shell.Client.from_url(trivet_sentinels.proxy_url) as client:
        await check_lag(trivet_sentinels, client)


@pytest.mark.trivet_cluster(sync=True, down_after_ms=2000)
def test_the_class_for_redis_py_does_not_wait_for_its_socket_timeout(trivet_cluster):
    derive_limits(trivet_cluster)
    with redis_py.RedisCluster.from_url(trivet_cluster.url, socket_timeout=5) as client:
        for count in range(1, 51):
            assert client.incr("a") == count
            sleep(0.04)
        ports = next(hosts_of_primary(trivet_cluster))
        with trivet_cluster.partitioned(ports), trivet_cluster.clients_silenced(ports):
            began_at = monotonic()
            assert client.incr("a") == 51
            assert SUSPECT_AFTER_S < monotonic() - began_at < 0.6


@pytest.mark.parametrize(("late_s", "searches_max"), [(0.2, 0), (0.5, 12), (2, 40)])
@pytest.mark.trivet_cluster(sync=True)
async def test_a_primary_that_is_only_slow_keeps_its_client(shell, trivet_cluster, late_s, searches_max):
    events = []
    async with connect(shell, trivet_cluster, on_event=events.append) as client:
        await client.incr("a")
        discovery, primary = machine_of(client).discovery, trivet_cluster.primary_of("a")
        links = set(machine_of(client).nodes.at(Address(primary.host, primary.port)).links)
        searches = discovery.searches_started
        events.clear()
        silence = partial(lasting, trivet_cluster.clients_silenced(primary), late_s)
        assert await together(silence, partial(after, 0.001, client.incr, "a")) == [None, 2]
        await anyio.sleep(1)
        assert discovery.searches_started - searches <= searches_max
        assert links and not any(link.is_closed for link in links)
    assert not any(isinstance(event, Retry) for event in events)
