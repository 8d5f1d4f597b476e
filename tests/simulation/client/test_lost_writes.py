"""Without receipts, the client repeats a write only if the user asks for that."""

from functools import partial

import anyio
import pytest

from tests.simulation.client.applications import after, connect, together
from trivet_client import ConnectionLost

pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(3)]


@pytest.mark.parametrize("line", ["SET a 1", "SETEX a 99 1", "MSET a 1", "HMSET a f 1", "JSON.SET a $ 1"])
@pytest.mark.parametrize("options", [{}, {"retry_lost": "safe"}], ids=["default", "safe"])
async def test_a_lost_write_does_not_revive_a_deleted_key(shell, trivet_server, line, options):
    async def log_out():
        while not trivet_server.servers[0].call("DEL", "a"):  # noqa: ASYNC110
            await anyio.sleep(0.01)

    async with connect(shell, trivet_server, **options) as client:
        async with trivet_server.clients_slow(100):
            with trivet_server.reply_lost(line.split()[0]):
                outcome, _ = await together(partial(after, 0, client.execute, *line.split()), log_out)
        await anyio.sleep(1)
        assert (type(outcome), await client.exists("a")) == ((bytes, 1) if options else (ConnectionLost, 0))


@pytest.mark.parametrize("line", ["GET a", "ECHO x", "SCRIPT LOAD return"])
async def test_a_command_that_changes_no_data_is_repeated(shell, trivet_server, line):
    async with connect(shell, trivet_server) as client:
        expected = await client.execute(*line.split())
        with trivet_server.reply_lost(line.split()[0]):
            assert await client.execute(*line.split()) == expected


async def test_recipes_repeat_no_deletion(shell, trivet_server):
    async with connect(shell, trivet_server) as client:
        with trivet_server.reply_lost("DEL"), pytest.raises(ConnectionLost):
            await shell.Fence(client, "a").forget()
        with trivet_server.reply_lost("UNLINK"), pytest.raises(ConnectionLost):
            await shell.FixedWindow(client, "a", limit=1, period_s=9).reset("ada")
