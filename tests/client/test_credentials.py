"""The function `credentials` on each shell. tests/unit/client/test_login.py checks when the client calls it."""

import asyncio
import time

import anyio
import pytest

from tests.support.client_checks import PATIENCE_S, blocked_clients, eventually
from trivet_client import ClusterUnavailable, sync

pytestmark = [pytest.mark.long, pytest.mark.usefixtures("users")]


@pytest.fixture
def users(server):
    for name in ("first", "second"):
        assert server.call("ACL", "SETUSER", name, "on", ">s3cr3t", "+@all", "~*", "&*") == b"OK"


async def fetch():
    await anyio.sleep(0.001)
    return "first", "s3cr3t"


async def test_a_function_that_is_slower_than_the_time_to_connect(shell, server):
    calls = []

    def slow():
        calls.append(time.sleep(1.3))
        return "first", "s3cr3t"

    async with shell.Client(*server.address, credentials=slow) as client:
        assert await client.blpop(["none"], 0.01) is None
    assert len(calls) == 1


@pytest.mark.parametrize("function", [fetch, lambda: fetch()], ids=["async", "lambda"])  # noqa: PLW0108
async def test_an_async_function(shell, server, function):
    async with shell.Client(*server.address, credentials=function) as client:
        assert await client.execute("ACL", "WHOAMI") == b"first"


def test_the_blocking_client_runs_an_async_function_on_asyncio(server):
    async def on_asyncio():
        return await asyncio.create_task(fetch())

    with sync.Client(*server.address, credentials=on_asyncio) as client:
        assert client.execute("ACL", "WHOAMI") == b"first"


async def fail():
    raise PermissionError("s3cr3t")


@pytest.mark.parametrize(
    ("function", "cause"),
    [(fail, "raised PermissionError"), (lambda: "s3cr3t", "but str"), (lambda: ("first", ["s3cr3t"]), "but tuple")],
)
async def test_errors_name_the_cause_and_no_secret(shell, steady_clock, server, *, function, cause, caplog):
    with pytest.raises(ClusterUnavailable, match=rf"credentials\(\).*{cause}") as caught:
        async with shell.Client(*server.address, credentials=function, retry_timeout_s=0):
            pass
    assert "s3cr3t" not in f"{caught.value} {caplog.text}"


@pytest.mark.shells("trio", "asyncio", "uvloop")
async def test_the_end_of_the_client_cancels_an_async_function(shell, server):
    ended = anyio.Event()

    async def hang():
        scope.cancel()
        try:
            await anyio.sleep_forever()
        finally:
            ended.set()

    with anyio.CancelScope() as scope:
        async with shell.Client(*server.address, credentials=hang):
            pass
    await eventually(ended.is_set)


async def test_open_connections_log_in_again_without_disturbing_their_callers(shell, server):
    names = ["first"]

    async def pop():
        assert await client.blpop(["jobs"], 0) == (b"jobs", b"job")

    options = {"credentials": lambda: (names[-1], "s3cr3t"), "credentials_refresh_s": 0.02}
    async with (
        shell.Client(*server.address, **options) as client,
        client.subscribe("news") as messages,
        client.watch("watched") as transaction,
        client.connection() as raw,
    ):
        shared_id = await client.execute("CLIENT", "ID")
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(pop)
            await eventually(lambda: blocked_clients(server.port), 1)
            names.append("second")
            await eventually(lambda: server.call("CLIENT", "LIST").count(b"user=second"), 3)
            await client.rpush("jobs", "job")
        assert await raw.call("ACL", "WHOAMI") == b"first"
        # This closes all connections that still have the former login.
        assert server.call("ACL", "DELUSER", "first") == 1
        assert await client.execute("CLIENT", "ID") == shared_id
        assert await client.publish("news", "m") == 1
        assert ((await messages.get_message(PATIENCE_S)).data, messages.gaps) == (b"m", 0)
        queued = transaction.multi()
        queued.incr("watched")
        assert await queued.execute() == [1]
