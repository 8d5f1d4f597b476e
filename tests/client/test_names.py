"""Servers behind host names. The resolver is the real one, except that the test answers for its own name."""

import socket
import time

import pytest

from tests.support.processes import HOST
from tests.support.servers import replicate, running_servers

pytestmark = pytest.mark.long

NAME = "store.test"


@pytest.fixture
def name(monkeypatch):
    """A dict with the `port` that NAME leads to on this machine, and the `delay_s` of its lookup."""
    record, resolve = {"delay_s": 0}, socket.getaddrinfo

    def look_up(host, port, *arguments, **options):
        if host == NAME and not options.get("flags"):
            time.sleep(record["delay_s"])
            host, port = HOST, record["port"]
        return resolve(host, port, *arguments, **options)

    monkeypatch.setattr("trivet_wire.resolving._NAMES", {})
    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    return record


async def test_writes_follow_the_name_to_a_new_primary(shell, name, tmp_path):
    with running_servers(tmp_path, "redis", "redis") as (old, new):
        name["port"] = old.port
        async with shell.Client(NAME) as client:
            await client.rpush("jobs", 1)
            await client.blpop("jobs")
            replicate(old, new.port)
            name["port"] = new.port
            assert await client.rpush("jobs", 2, 3) == 2
            assert await client.blpop("jobs") == (b"jobs", b"2")
            async with client.watch("n") as transaction:
                transaction.multi().incr("n")
        assert new.call("GET", "n") == b"1"


@pytest.mark.shells("asyncio", "sync")
@pytest.mark.parametrize("cluster", ["redis"], indirect=True)
async def test_a_slow_lookup_is_not_a_failure_to_connect(shell, name, cluster):
    name.update(port=cluster.ports[0], delay_s=2.2)
    async with shell.ClusterClient([(NAME, 1)], retry_timeout_s=0) as client:
        assert await client.incr("n") == 1
