"""After a synchronous failover, a caller is served almost as soon as the new primary serves anybody."""

from functools import partial
from time import monotonic

import pytest

from tests.simulation.client.applications import after, ask, connect, primary_and_replica, time_of_first_write, together
from trivet_client import ConnectionLost
from trivet_client.core.link import Link
from trivet_deploy import LocalCluster
from trivet_deploy.servers.simulated_host.sockets import Socket

pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1)]
# One pause between searches, and the round trips to the new primary.
LAG_MAX_S = 0.035
# The call begins this long after the fault, so that its timers meet the end of the failover in different phases.
DELAYS_S = (0.0, 0.03)
faults = pytest.mark.parametrize("fault", ["kill", "kill and silence", "handover"])


@pytest.fixture
def silent_ports(monkeypatch):
    """Nothing answers an attempt to connect to these ports, as after `docker kill`."""

    def accept(sock, real=Socket._accept):
        if sock.getsockname()[1] not in ports:
            real(sock)

    ports = set()
    monkeypatch.setattr(Socket, "_accept", accept)
    return ports


async def check_lag(servers, client, fault, silent_ports):
    async def time_of_increment(count):
        assert await client.incr("a") == count + 1
        return monotonic()

    lags_s = []
    for delay_s in DELAYS_S:
        primary, replica = primary_and_replica(servers)
        count = await client.incr("a")
        if fault != "handover":
            silent_ports.update([primary.port] if fault == "kill and silence" else [])
            servers.kill(primary)
        elif isinstance(servers, LocalCluster):
            await ask(replica, b"CLUSTER FAILOVER")
        else:
            await ask(primary, b"FAILOVER")
        due_at = monotonic() + delay_s
        ready_at, served_at = await together(
            partial(time_of_first_write, replica), partial(after, delay_s, time_of_increment, count)
        )
        lags_s.append(served_at - max(ready_at, due_at))
        silent_ports.clear()
        servers.restore()
    assert max(lags_s) < LAG_MAX_S


@pytest.mark.release
@faults
@pytest.mark.trivet_cluster(sync=True, down_after_ms=200)
async def test_in_a_cluster(shell, trivet_cluster, fault, silent_ports):
    async with connect(shell, trivet_cluster) as client:
        await check_lag(trivet_cluster, client, fault, silent_ports)


@pytest.mark.release
@faults
@pytest.mark.trivet_sentinels(sync=True, down_after_ms=200)
async def test_behind_sentinels(shell, trivet_sentinels, fault, silent_ports):
    async with connect(shell, trivet_sentinels) as client:
        await check_lag(trivet_sentinels, client, fault, silent_ports)


@pytest.mark.release
@faults
@pytest.mark.trivet_sentinels(sync=True, down_after_ms=200, proxy=True)
async def test_through_the_proxy(shell, trivet_sentinels, fault, silent_ports):
    async with shell.Client.from_url(trivet_sentinels.proxy_url) as client:
        await check_lag(trivet_sentinels, client, fault, silent_ports)


@pytest.mark.trivet_sentinels(sync=True)
async def test_a_long_outage_costs_few_requests_and_connections(shell, trivet_sentinels, monkeypatch):
    def count(name):
        real = getattr(Link, name)
        monkeypatch.setattr(Link, name, lambda *arguments: (steps.append(name), real(*arguments))[1])

    async def kill_all():
        for node in nodes:
            trivet_sentinels.kill(node)

    steps, nodes = [], primary_and_replica(trivet_sentinels)
    async with connect(shell, trivet_sentinels, retry_timeout_s=10) as client:
        await client.incr("a")
        trivet_sentinels.pause(nodes[0])
        count("open")
        count("submit")
        error, _ = await together(partial(after, 0, client.incr, "a"), partial(after, 0.01, kill_all))
    assert isinstance(error, ConnectionLost)
    assert steps.count("open") < 110 and steps.count("submit") < 200
