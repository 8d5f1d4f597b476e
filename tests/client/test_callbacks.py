"""Each function of the user is awaited or refused. test_subscriptions.py has `on_gap`."""

from types import SimpleNamespace

import pytest

from trivet_client import sync
from trivet_client.sync import recipes


async def never(*arguments):
    raise AssertionError("an async function has run in the blocking client")


class AsyncCallable:
    __call__ = never


def work(client, function):
    queue = recipes.WorkQueue(client, "a")
    queue.enqueue("job")
    queue.work(function)


USES = {
    "transaction": lambda client, function: client.transaction(function, "a"),
    "work": work,
    "loader": lambda client, function: recipes.Cache(client, "a", ttl_s=9).get_or_load("a", function),
    "cached": lambda client, function: recipes.Cache(client, "a", ttl_s=9).cached()(function)(),
    "hold": lambda client, function: recipes.Lock(client, "a").hold()(function)(),
}


@pytest.mark.parametrize("function", [never, AsyncCallable(), lambda *_: never()], ids=["def", "object", "lambda"])
@pytest.mark.parametrize("use", USES)
def test_the_blocking_client_refuses_an_async_function(server, use, function):
    with sync.Client(*server.address) as client, pytest.raises(TypeError, match="cannot await"):
        USES[use](client, function)


@pytest.mark.shells("asyncio", "trio")
async def test_the_async_client_runs_a_plain_function_once(shell, server):
    async with shell.Client(*server.address) as client:
        queue = shell.WorkQueue(client, "a")
        await queue.enqueue("job")
        await queue.work(lambda job: queue.stop())
        assert await client.xlen("queue:{a}") == 0
        assert await shell.Cache(client, "a", ttl_s=9).get_or_load("a", lambda: 1) == 1
        assert await client.transaction(lambda _: 2, "a") == 2
        assert await shell.Lock(client, "a").hold()(lambda: 3)() == 3


async def test_no_client_takes_an_async_hook_key_or_serializer(shell, server, caplog):
    with pytest.raises(TypeError, match="on_event"):
        shell.Client(*server.address, on_event=AsyncCallable())
    async with shell.Client(*server.address, on_event=lambda _: never()) as client:
        assert await client.ping()
        assert "cannot await on_event" in caplog.text
        with pytest.raises(TypeError, match="key"):
            shell.Cache(client, "a", ttl_s=9).cached(key=AsyncCallable())
        with pytest.raises(TypeError, match=r"serializer\.loads"):
            shell.SessionStore(client, "a", serializer=SimpleNamespace(dumps=str, loads=never))
