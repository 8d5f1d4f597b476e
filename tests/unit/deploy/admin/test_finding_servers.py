"""The search for sentinels through a node."""

from unittest.mock import AsyncMock

import pytest
import trio

from trivet_client import Options
from trivet_deploy.admin.monitoring import servers
from trivet_wire.addresses import Address


async def test_a_sentinel_is_found_although_it_skips_a_hello(autojump_clock, monkeypatch):
    async def receive():
        await trio.sleep(4.2)
        return [b"message", b"__sentinel__:hello", b"127.0.0.1,26379,id"]

    node = AsyncMock(call=AsyncMock(return_value=[b"__sentinel__:hello", 1]), receive=receive)
    monkeypatch.setattr(servers, "open_connection", AsyncMock(return_value=node))
    assert await servers._hear_sentinel(node, Options()) == [Address("127.0.0.1", 26379)]


async def test_a_sentinel_is_found_although_a_promotion_closes_the_connection(monkeypatch):
    hello = [b"message", b"__sentinel__:hello", b"127.0.0.1,26379,id"]
    receive = AsyncMock(side_effect=[ConnectionError, hello, ConnectionError, ConnectionError])
    node = AsyncMock(call=AsyncMock(return_value=[b"__sentinel__:hello", 1]), receive=receive)
    monkeypatch.setattr(servers, "open_connection", AsyncMock(return_value=node))
    assert await servers._hear_sentinel(node, Options()) == [Address("127.0.0.1", 26379)]
    with pytest.raises(ConnectionError):
        await servers._hear_sentinel(node, Options())
