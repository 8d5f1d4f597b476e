"""Two nodes of a host return with each other's IP addresses, and DNS gives the old ones for a while."""

import pytest

from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.sockets import Interface

pytestmark = pytest.mark.long

# One key of each shard.
KEYS = ("b", "c", "a")


def increment(system):
    shards = zip(KEYS, system.shards, strict=True)
    return [
        system.call(node, "INCR", key) for key, shard in shards for node in shard if node.is_running and node.is_primary
    ]


@pytest.mark.release
@pytest.mark.parametrize(
    ("roles", "down_ms"),
    [
        pytest.param((0, 1), 5000, id="after-a-failover"),
        pytest.param((0, 0), 100, id="two-primaries-at-once"),
    ],
)
def test_both_nodes_can_take_over_once_their_names_are_right(simulate, monkeypatch, roles, down_ms):
    system = simulate(Deployment(shards=3))
    one, other = (shard[role] for shard, role in zip(system.shards, roles, strict=False))
    assert increment(system) == [1, 1, 1]
    # The simulation has no DNS, so the addresses stand for the names.
    stale, connect = {one.address: other.address, other.address: one.address}, Interface.connect
    monkeypatch.setattr(Interface, "connect", lambda self, peer: connect(self, (stale.get(peer[0], peer[0]), peer[1])))
    one.kill()
    other.kill()
    system.world.run(down_ms)
    system.heal()
    system.world.run(5000)
    stale.clear()
    system.wait_until_whole()
    system.world.run(5000)
    assert increment(system) == [2, 2, 2]

    partners = frozenset(node for shard in system.shards[:2] for node in shard) - {one, other}
    for node in system.nodes:
        if node in partners:
            node.kill()
    system.wait_until_whole(without=partners)
    assert increment(system) == [3, 3, 3]


@pytest.mark.parametrize("mode", ["async", "sync"])
def test_a_former_primary_returns_although_its_name_has_led_to_its_successor(simulate, monkeypatch, mode):
    """A proxy that has taken the node's IP address has this effect, because it passes the requests on."""
    system = simulate(Deployment(mode=mode))
    former, successor = system.nodes
    assert system.call(former, "INCR", "a") == 1
    system.world.run(2000)
    former.kill()
    system.wait_until_whole(without=frozenset([former]))
    stale, connect = {former.address: successor.address}, Interface.connect
    monkeypatch.setattr(Interface, "connect", lambda self, peer: connect(self, (stale.get(peer[0], peer[0]), peer[1])))
    system.world.run(15_000)
    assert system.call(successor, "INCR", "a") == 2
    former.start()
    stale.clear()
    system.wait_until_whole()
    system.world.run(1000)
    assert not former.is_primary
    assert system.call(former, "GET", "a") == b"2"
