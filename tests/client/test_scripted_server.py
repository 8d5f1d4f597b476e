"""The fake server of the other tests must not itself cause the errors that they look for."""

import socket

import anyio
import pytest

from tests.support.scripted_server import scripted


@pytest.mark.shells("asyncio")
async def test_a_connection_can_arrive_while_the_server_ends(shell, background_errors):
    for turns in range(8):
        with socket.socket() as late:
            async with scripted(None) as server:
                await anyio.wait_all_tasks_blocked()
                late.connect(server.address)
                for _ in range(turns):
                    await anyio.lowlevel.checkpoint()
    assert not background_errors
