"""When nodes and sentinels close the connections of idle and of slow clients."""

import contextlib

import pytest

from tests.simulation.operating import MESSAGES_MS, TICK_MS, between, configure
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long

# A node checks its clients at every tenth tick.
CHECK_MS = 10 * TICK_MS


async def time_of_closing(system, server, *request):
    async with system.operator.connection(server) as connection:
        await connection.call(*request)
        with contextlib.suppress(OSError):
            while True:
                await connection.receive()
    return system.world.now_ms


@pytest.mark.parametrize(("index", "late_ms"), [(0, CHECK_MS), (-1, 1000)], ids=["node", "sentinel"])
def test_idle_clients_are_closed_after_the_timeout_but_subscribers_are_not(simulate, index, late_ms):
    shape = Deployment(replicas=0, sentinels=1, mode="async", settings={"timeout": 5}, sentinel_lines=("timeout 5",))
    system = simulate(shape)
    server, limit_ms = system.servers[index], system.world.now_ms + 5000
    idle = system.operator.begin(time_of_closing(system, server, "PING"))
    subscriber = system.operator.begin(time_of_closing(system, server, "SUBSCRIBE", "news"))
    system.world.run(12_000)
    assert idle.value == between(limit_ms, limit_ms + late_ms)
    assert not subscriber.is_done


def test_a_soft_limit_disconnects_a_subscriber_that_stays_above_it(simulate):
    system = simulate(Deployment(replicas=0, sentinels=0, mode="async"))
    (node,) = system.nodes
    configure(system, [node], "client-output-buffer-limit", "pubsub 0 1mb 5")

    async def subscribe_and_read_nothing():
        async with system.operator.connection(node) as connection:
            await connection.call("SUBSCRIBE", "news")
            await system.operator.sleep(60_000)

    system.operator.begin(subscribe_and_read_nothing())
    system.world.run(MESSAGES_MS)
    for _ in range(4):
        assert system.call(node, "PUBLISH", "news", b"x" * 500_000) == 1
    # The node writes nothing more to it from here on.
    system.world.run(4900)
    assert system.call(node, "PUBSUB", "NUMSUB", "news") == [b"news", 1]
    system.world.run(1000 + CHECK_MS)
    assert system.call(node, "PUBSUB", "NUMSUB", "news") == [b"news", 0]
