"""A client connects to the former primary with an answer that a sentinel gave just before its switch."""

import pytest

from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long


def test_a_client_that_connects_just_after_the_switch_is_closed(simulate):
    system = simulate(Deployment())
    former, successor = system.nodes
    assert system.call(successor, "REPLICAOF", "NO", "ONE") == b"OK"
    system.expect(lambda: all(any("+switch-master" in line for line in one.log()) for one in system.sentinels), "it")

    async def read(count):
        async with system.operator.connection(former) as connection:
            for _ in range(count):
                await connection.call("GET", "k")
                await system.operator.sleep(100)

    async def read_late():
        await system.operator.sleep(400)
        with pytest.raises(OSError):
            await read(20)

    system.operator.complete(read_late())
    # Those who come later want a replica.
    system.world.run(500)
    system.operator.complete(read(120))
