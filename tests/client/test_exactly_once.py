"""With synchronous replication, each call runs exactly once on real processes. One group serves all shells."""

from functools import partial
from itertools import count

import anyio
import pytest

from tests.simulation.client.applications import connect, together
from tests.support.client_checks import PATIENCE_S, blocked_clients, calls_of, eventually
from tests.support.exactly_once import STEPS, new_key
from tests.support.processes import call
from trivet_client import ConnectionLost
from trivet_deploy import LocalCluster, LocalSentinels

pytestmark = pytest.mark.long


@pytest.fixture(scope="module", params=[LocalSentinels, LocalCluster], ids=["sentinels", "cluster"])
def servers(request):
    with request.param(sync=True) as running:
        yield running


@pytest.fixture(scope="module")
def proxied():
    with LocalSentinels(sync=True, proxy=True) as running:
        yield running


async def test_a_lost_reply_comes_from_its_receipt(shell, servers):
    protocol = 2 if shell.name == "sync" else 3
    async with connect(shell, servers, protocol=protocol, retry_timeout_s=PATIENCE_S) as client:
        for step, command in STEPS.items():
            async with servers.reply_lost(command, times=2):
                await step(client, "a")


async def test_a_new_token_keeps_the_numbers_of_a_session(shell, servers):
    key, tokens = new_key("a"), count()
    port = (servers.primary_of("a") if isinstance(servers, LocalCluster) else servers.primary).port
    # A user without a password accepts any.
    options = {"credentials": lambda: ("app", str(next(tokens))), "credentials_refresh_s": 0.02}
    for node in servers.nodes:
        call(node.port, "ACL", "SETUSER", "app", "on", "nopass", "+@all", "~*")

    async def has_new_token():
        assert await client.get(key) == b"1"
        return calls_of(port, "auth") > logins

    async with connect(shell, servers, retry_timeout_s=PATIENCE_S, **options) as client:
        assert await client.incr(key) == 1
        logins = calls_of(port, "auth")
        await eventually(has_new_token)
        async with servers.reply_lost("INCR"):
            assert await client.incr(key) == 2


async def test_an_explicit_retry_lost_keeps_its_meaning(shell, servers):
    key = new_key("a")
    async with connect(shell, servers, retry_timeout_s=PATIENCE_S) as client:
        assert await client.incr(key) == 1
        async with servers.reply_lost("INCR"):
            with pytest.raises(ConnectionLost):
                await client.with_options(retry_lost="safe").incr(key)
        async with servers.reply_lost("INCR"):
            assert await client.with_options(retry_lost="always").incr(key) == 4


async def test_a_watch_a_subscription_and_xread_continue_through_a_failover(shell, servers):
    key, stream, is_cluster = new_key("a"), new_key("a"), isinstance(servers, LocalCluster)

    async def fail_over_and_write():
        primary = servers.primary_of("a") if is_cluster else servers.primary
        await eventually(lambda: blocked_clients(primary.port), 1)
        await anyio.to_thread.run_sync(servers.failover, *["a"] * is_cluster)
        async with connect(shell, servers, retry_timeout_s=PATIENCE_S) as other:
            await other.xadd(stream, {"f": "v"}, id="1-1")
            await other.publish(key, "m")

    async with (
        connect(shell, servers, retry_timeout_s=PATIENCE_S) as client,
        client.subscribe(key) as messages,
        client.watch(key) as transaction,
    ):
        found, _ = await together(partial(client.xread, {stream: "$"}, block=0), fail_over_and_write)
        assert list(found.values()) == [[(b"1-1", {b"f": b"v"})]]
        transaction.multi().incr(key)
        assert await transaction.execute() == [1]
        if not is_cluster:
            assert ((await messages.get_message(PATIENCE_S)).data, messages.gaps) == (b"m", 0)


async def test_no_increment_is_lost_or_doubled_when_the_primary_dies(shell, servers):
    key, replies = new_key("a"), []
    is_over = False

    async def count():
        while not is_over:
            replies.append(await client.incr(key))

    async def fifty_more():
        wanted = len(replies) + 50
        await eventually(lambda: len(replies) >= wanted)

    async def kill():
        nonlocal is_over
        await fifty_more()
        killed = servers.primary_killed if isinstance(servers, LocalSentinels) else partial(servers.primary_killed, key)
        async with killed():
            await fifty_more()
            is_over = True

    async with connect(shell, servers, retry_timeout_s=PATIENCE_S) as client:
        await together(kill, *[count] * 8)
        assert sorted(replies) == list(range(1, 1 + int(await client.get(key))))


@pytest.mark.shells("asyncio")
@pytest.mark.parametrize("protocol", [2, 3])
async def test_a_proxy_that_refuses_bookmarks_serves_a_watch_a_subscription_and_xread(shell, proxied, protocol):
    key = new_key("a")
    async with shell.Client.from_url(proxied.proxy_url, protocol=protocol) as client, client.subscribe(key) as messages:
        async with client.watch(key) as transaction:
            assert await transaction.xread({key: "$"}, block=10) == {}
            transaction.multi().publish(key, "m")
        assert ((await messages.get_message(PATIENCE_S)).data, messages.gaps) == (b"m", 0)
