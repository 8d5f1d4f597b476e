"""An edited primary leads even if it is ready long after its replica."""

import pytest

from tests.simulation.operating import KEY, demand
from tests.simulation.persistence.stored_files import run_tool
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, Deployment
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

SHAPES = [
    Deployment(),
    Deployment(shards=3),
    Deployment(mode="async"),
    Deployment(shards=3, mode="async"),
    Deployment(shards=3, sentinels=0, mode="async"),
]


@pytest.mark.parametrize("shape", SHAPES, ids=str)
def test_the_keys_return_when_a_flushall_is_removed(simulate, shape):
    system = simulate(shape)
    primary, replica = system.shards[0]
    demand(system, primary, "SET", KEY, "back")
    demand(system, primary, "FLUSHALL")
    system.world.run(100)
    for servers in (system.sentinels, system.nodes):
        for server in servers:
            server.terminate()
        system.expect(lambda servers=servers: not any(each.is_up for each in servers), "the end")
    ((path, data),) = [each for each in primary.storage.files().items() if ".incr." in each[0]]
    primary.storage.put(path, data.replace(encode_request(["FLUSHALL"]), b""))
    run_tool(primary, "--accept-edit")
    # Sentinels may replace a synchronous primary that is late, so `trivet up` starts them after the nodes.
    for server in system.nodes if shape.mode == "sync" else system.servers:
        if server is not primary:
            server.start()
    system.world.run(7 * DOWN_AFTER_MS)
    primary.start()
    system.expect(lambda: primary.is_ready, "the load")
    system.heal()
    system.world.run(3000)
    system.wait_until_whole()
    assert [system.call(node, "DBSIZE") for node in (primary, replica)] == [1, 1]
