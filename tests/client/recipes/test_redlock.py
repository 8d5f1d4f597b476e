"""Redlock on three servers."""

from contextlib import AsyncExitStack, asynccontextmanager

import anyio
import pytest

from tests.support.servers import running_servers
from tests.support.shells import Entered
from trivet_client import AuthenticationError, sync
from trivet_client.sync.recipes import LockLost, LockTimeout, Redlock

pytestmark = pytest.mark.long

KEY = "redlock:{a}"


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    with running_servers(tmp_path_factory.mktemp("redlock"), "trivet", "redis", "trivet") as running:
        yield running


@pytest.fixture
def clients(shell, servers):
    @asynccontextmanager
    async def opened():
        async with AsyncExitStack() as stack:
            clients = [await stack.enter_async_context(shell.Client(*server.address)) for server in servers]
            for client in clients:
                await client.flushall()
            yield [getattr(client, "blocking", client) for client in clients]

    return Entered(opened)


async def test_a_majority_holds_and_a_minority_is_given_back(shell, clients, servers):
    lock = shell.Redlock(clients, "a", ttl_s=100, drift=0.1, server_timeout_s=5)
    servers[0].call("SET", KEY, "other")
    with pytest.raises(LockLost):
        async with lock as lease:
            await lease.renew()
            assert 0 < lease.valid_for_s < 90
            servers[1].call("SET", KEY, "other")
            await lease.renew()
    with pytest.raises(LockTimeout):
        await lock.acquire(0.05)
    assert [server.call("GET", KEY) for server in servers] == [b"other", b"other", None]


async def test_contenders_take_turns(shell, clients):
    lock, steps = shell.Redlock(clients, "a", server_timeout_s=5), []

    async def hold():
        async with lock:
            steps.append("in")
            await anyio.sleep(0.02)
            steps.append("out")

    async with anyio.create_task_group() as group:
        for _ in range(3):
            group.start_soon(hold)
    assert steps == ["in", "out"] * 3


@pytest.mark.one_form
def test_wrong_sets_of_servers(servers):
    with sync.Client(*servers[0].address) as one, sync.Client(*servers[0].address) as same:
        for clients in ([], [one, one]):
            with pytest.raises(ValueError, match="one client for each"):
                Redlock(clients, "b")
        with pytest.raises(LockTimeout):
            Redlock([one, same], "b").acquire(0)
    strangers = [sync.Client(*server.address, username="nobody", password="wrong") for server in servers]
    with pytest.raises(AuthenticationError):
        Redlock(strangers, "b").acquire(10)
