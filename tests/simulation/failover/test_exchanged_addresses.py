"""A primary and its replica restart, each at the address of the other, as containers can."""

import attrs
import pytest

from tests.simulation.failover.copies import KEYS, WATCHED, fill, sizes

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
