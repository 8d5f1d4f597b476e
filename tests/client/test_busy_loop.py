"""An event loop whose turns are long still reads all that arrives, and a fast server does not keep the loop."""

import ssl
import time
from contextlib import asynccontextmanager

import anyio
import pytest

from tests.simulation.client.applications import together
from tests.support.certificates import Certificates
from tests.support.processes import HOST, free_port
from tests.support.servers import running_servers
from trivet_client.core.link import Link
from trivet_client.shells import shell as shells

pytestmark = [pytest.mark.long, pytest.mark.shells("asyncio", "trio", "uvloop"), pytest.mark.unix("a server with TLS")]
VALUE = b"x" * 50_000


@pytest.fixture(scope="module")
def redis(tmp_path_factory):
    """A server, and the arguments of a client for each of its two ports."""
    directory, port = tmp_path_factory.mktemp("busy"), free_port()
    files = Certificates(directory)
    context = ssl.create_default_context(cafile=files.authority)
    context.load_cert_chain(files.certificate, files.key)
    with running_servers(directory, "redis", options=files.options(port)) as (server,):
        server.call("SET", "a", VALUE)
        yield server, {"plain": {"port": server.port}, "tls": {"port": port, "tls": context}}


@asynccontextmanager
async def in_each_turn(function):
    async def repeat():
        while True:
            function()
            await anyio.lowlevel.checkpoint()

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(repeat)
        yield
        tasks.cancel_scope.cancel()


@pytest.mark.parametrize("port", ["plain", "tls"])
async def test_subscriptions_keep_up_with_250_kb_in_each_turn(shell, redis, port):
    def publish():
        if len(published) < 150:
            published.extend(server.call("PUBLISH", "news", VALUE) for _ in range(5))
            time.sleep(0.01)

    (server, ports), published = redis, []
    server.call("CONFIG", "SET", "client-output-buffer-limit", "pubsub 2mb 0 0")
    async with (
        shell.Client(HOST, **ports[port]) as client,
        client.subscribe("news") as messages,
        in_each_turn(publish),
    ):
        unread = []
        for count in range(150):
            unread.append(len(published) - count)
            message = await messages.get_message(5)
            assert message is not None and not message.after_gap
    assert max(unread) <= 50


@pytest.mark.parametrize("port", ["plain", "tls"])
async def test_the_replies_to_a_crowd_take_few_turns(shell, redis, port):
    turns = []
    async with shell.Client(HOST, **redis[1][port]) as client, in_each_turn(lambda: turns.append(time.sleep(0.02))):
        assert await together(*[lambda: client.get("a")] * 100) == [VALUE] * 100
    # A piece has 64 KB, and 16 KB with TLS. So one in each turn would need more than 60 turns.
    assert len(turns) < 50


async def test_other_tasks_run_while_a_server_never_pauses(shell, redis, monkeypatch):
    def received(link, data, receive=Link.received):
        sizes[-1] += len(data)
        # The server refills the socket meanwhile.
        time.sleep(0.002)
        receive(link, data)

    sizes = [0]
    monkeypatch.setattr(shells, "_TURN_BYTES", 200_000, raising=False)
    monkeypatch.setattr(Link, "received", received)
    async with shell.Client(HOST, **redis[1]["plain"]) as client, in_each_turn(lambda: sizes.append(0)):
        assert await client.mget(["a"] * 100) == [VALUE] * 100
    # A tick can read too, and trio runs the tasks of a turn in any order.
    assert max(sizes) < 1_200_000


async def test_other_tasks_run_while_the_replies_take_long_to_process(shell, redis, monkeypatch):
    def received(link, data, receive=Link.received):
        pieces[-1] += 1
        # A piece with thousands of small messages takes this long.
        time.sleep(0.03)
        receive(link, data)

    pieces = [0]
    monkeypatch.setattr(Link, "received", received)
    async with shell.Client(HOST, **redis[1]["plain"]) as client, in_each_turn(lambda: pieces.append(0)):
        assert await client.mget(["a"] * 40) == [VALUE] * 40
    assert max(pieces) <= 12
