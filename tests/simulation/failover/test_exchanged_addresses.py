"""Two nodes restart, each at the address of the other, as containers can."""

import attrs
import pytest

from tests.simulation.failover.copies import KEYS, VOTING, WATCHED, fill, sizes

pytestmark = pytest.mark.long


def test_a_primary_with_older_data_finds_its_replica_before_it_serves(simulate):
    system = simulate(attrs.evolve(WATCHED, appendfsync="", settings={"save": "3600 1"}))
    primary, replica = system.shards[0]
    fill(system, primary)
    assert system.call(replica, "SAVE") == b"OK"
    primary.exchange_addresses(replica)
    primary.start()
    system.world.run(500)
    replica.start()
    assert sizes(system, [primary, replica]) == [KEYS] * 2


def test_primaries_of_two_shards_name_their_new_addresses(simulate):
    """A sentinel that asked only such a node would look for it at the old address for good."""
    system = simulate(VOTING)
    (one, _), (other, _), _ = system.shards
    one.exchange_addresses(other)
    for node in (one, other):
        node.start()
    system.wait_until_whole()
    for node in (one, other):
        (own,) = [line for line in system.call(node, "CLUSTER", "NODES").decode().splitlines() if "myself" in line]
        assert own.split()[1].startswith(f"{node.address}:")


def test_a_node_keeps_an_announced_address_that_its_machine_does_not_have(simulate):
    system = simulate(attrs.evolve(VOTING, shards=1, replicas=0, settings={"cluster-announce-ip": "127.9.0.1"}))
    (node,) = system.nodes
    node.kill()
    node.start()
    system.wait_until_whole()
    assert b" 127.9.0.1:" in system.call(node, "CLUSTER", "NODES")
