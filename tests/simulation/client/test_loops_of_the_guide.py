"""The guide's consumer and subscriber outlast a failover that takes longer than the default `retry_timeout_s`."""

import re
from functools import partial

import anyio
import pytest

from tests.simulation.client.applications import after, connect, kill_primary, together
from tests.support.manual import examples

pytestmark = pytest.mark.long


class Handled(Exception):
    """Ends a loop."""


def stop(item):
    raise Handled(item)


async def first_item(client, name, *arguments):
    """Run a loop of the guide: as it is for a blocking client, and otherwise with `async` and `await`."""
    (source,) = examples("docs/client.md", "python", "Loops that outlast a failover")
    names = {"client": getattr(client, "blocking", client), "anyio": anyio}
    if names["client"] is client:
        source = re.sub(r"(?m)^( *)(def|with|for message) ", r"\1async \2 ", source).replace(
            "time.sleep", "await anyio.sleep"
        )
        source = re.sub(r"(client\.x)", r"await \1", source)
    exec(source, names)
    loop = partial(names[name], *arguments)
    with pytest.raises(Handled) as raised:
        await (loop() if names["client"] is client else anyio.to_thread.run_sync(loop))
    return raised.value.args[0]


@pytest.mark.trivet_seeds(2)
@pytest.mark.shells("asyncio", "sync")
@pytest.mark.trivet_cluster(down_after_ms=15_000)
async def test_the_loops_outlast_a_slow_failover(shell, trivet_cluster):
    async def interfere():
        await anyio.sleep(1)
        await kill_primary(trivet_cluster)
        await client.with_options(retry_timeout_s=60).xlen("a")
        await anyio.sleep(1)
        await client.xadd("a", {"order": 1})
        await client.spublish("a", "hello")

    gaps = []
    async with connect(shell, trivet_cluster) as client:
        await client.xgroup_create("a", "mail", mkstream=True)
        consume = partial(first_item, client, "consume", "a", "mail", "worker", stop)
        listen = partial(first_item, client, "listen", "a", stop, gaps.append)
        fields, message, late, _ = await together(consume, listen, partial(after, 2, listen), interfere)
        assert late.data == b"hello"
        assert (fields, message.data, len(gaps)) == ({b"order": b"1"}, b"hello", 1)
        # The entry was not acknowledged, like one whose reply is lost.
        assert await consume() == fields
