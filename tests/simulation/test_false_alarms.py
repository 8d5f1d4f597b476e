"""Stories in which the servers keep their promises, and which the checks of the seeds must therefore accept.

Each one needs a special case of a check, which its docstring names. test_excuses.py has the converse.
"""

import errno

import pytest

from tests.simulation.checking import check, loaded
from trivet_deploy.internal.selftest.excuses import Reason
from trivet_deploy.internal.selftest.operator import Operator
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long

VOTING = Deployment(shards=3, sentinels=0, mode="async")


def test_a_node_ends_before_it_has_read_its_cluster_state(simulate):
    """`SimulatedNode.state` is then that of the process before."""
    system = simulate(VOTING)
    load, (primary, replica) = loaded(system), system.shards[0]
    primary.kill()
    primary.storage.wipe()
    primary.storage.write_error = errno.ENOSPC
    primary.start()
    system.expect(lambda: replica.is_primary, "the failover")
    assert primary.exit_status == 1
    check(load, primary)


def test_a_replica_misses_a_move_by_keys_long_before_its_link_times_out(simulate):
    """`Conditions.reached_ms()` does not count the time in which a link is open and silent."""
    settings = {"repl-timeout": 60, "cluster-node-timeout": 9000}
    system = simulate(Deployment(shards=3, sentinels=0, mode="async", settings=settings))
    load, (primary, replica) = loaded(system), system.shards[0]
    system.world.cut([primary], [replica])
    system.operator.complete(Operator(system).move_slot(load.slots[1], system.shards[0], is_atomic=False))
    load.stop()
    primary.kill()
    system.expect(lambda: replica.is_primary, "the failover")
    assert Reason.KEY_MOVE in check(load, primary)
