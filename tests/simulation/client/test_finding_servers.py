"""The client uses sentinels that its URL lacks, and does not take a distant server for a slow one."""

from functools import partial
from time import monotonic

import anyio
import pytest

from tests.simulation.client.applications import after, connect, kill_primary, together
from trivet_client.core.link import Link
from trivet_client.errors import AuthenticationError

# Each seed runs another form of the client.
pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1)]


@pytest.mark.parametrize("fault", ["kill", "pause"])
async def test_the_only_named_sentinel_fails_with_the_primary(shell, trivet_sentinels, fault):
    servers, (host, port) = trivet_sentinels, trivet_sentinels.sentinels[0]
    url, former = f"redis+sentinel://{host}:{port}/{servers.service_name}", servers.primary
    sentinels = shell.SentinelClient.from_url(url)
    async with shell.Client.from_url(url, retry_timeout_s=30) as client:
        assert (await sentinels.primary_address(servers.service_name)).port == former.port
        getattr(servers, fault)(port)
        await kill_primary(servers)
        assert await client.set("a", 1)
        await anyio.sleep(2)
        assert await sentinels.primary_address(servers.service_name) == client.topology.primaries[0]


async def test_other_sentinels_need_no_address_and_no_connection(shell, trivet_sentinels):
    servers, (host, port) = trivet_sentinels, trivet_sentinels.sentinels[0]
    url = f"redis+sentinel://{host}:{port}/{servers.service_name}"
    only_nodes = {node.port: (node.host, node.port) for node in servers.nodes}
    async with shell.Client.from_url(url, address_remap=lambda address: only_nodes[address.port]) as client:
        assert await client.set("a", 1)


@pytest.mark.parametrize("has_named_one_too", [False, True])
async def test_only_a_named_sentinel_can_reject_the_client(shell, trivet_sentinels, has_named_one_too):
    servers, (host, port) = trivet_sentinels, trivet_sentinels.sentinels[0]
    url = f"redis+sentinel://{host}:{port}/{servers.service_name}"
    async with shell.Client.from_url(url, retry_timeout_s=30) as client:
        assert await client.set("a", 1)
        for address in servers.sentinels[0 if has_named_one_too else 1 :]:
            async with shell.Client(*address) as sentinel:
                await sentinel.execute("ACL", "SETUSER", "default", "resetpass", ">another")
                await sentinel.execute("CLIENT", "KILL", "TYPE", "normal")
        if has_named_one_too:
            with pytest.raises(AuthenticationError):
                await client.refresh_topology()
            return

        async def restart():
            servers.restart(port)

        servers.kill(port)
        await together(client.refresh_topology, partial(after, 2, restart))


@pytest.fixture
def searches(monkeypatch):
    """A list with an entry for each request for the topology."""

    def submit(link, exchange, real=Link.submit):
        found.extend([link.address] * exchange.data.count(b"SHARDS"))
        real(link, exchange)

    found = []
    monkeypatch.setattr(Link, "submit", submit)
    return found


@pytest.mark.release
@pytest.mark.parametrize("round_trip_ms", [320, 700])
async def test_a_distant_cluster_is_not_searched(shell, trivet_cluster, searches, round_trip_ms):
    async with (
        trivet_cluster.clients_slow(round_trip_ms // 2),
        connect(shell, trivet_cluster, connect_timeout_s=3) as client,
    ):
        await client.mget("a", "b", "c")
        await anyio.sleep(2)
        searches.clear()
        started_at = monotonic()
        for number in range(30):
            await client.get(str(number))
        # The client also asks every 15 seconds.
        assert len(searches) <= 2 and monotonic() - started_at < 30.5 * round_trip_ms / 1000


async def test_a_distant_primary_that_hangs_is_still_noticed(shell, trivet_cluster, searches):
    async with trivet_cluster.clients_slow(160), connect(shell, trivet_cluster) as client:
        for _ in range(3):
            await client.get("a")
        searches.clear()
        trivet_cluster.pause(trivet_cluster.primary_of("a"))

        async def has_searched():
            return bool(searches)

        assert await together(partial(client.get, "a"), partial(after, 0.7, has_searched)) == [None, True]
