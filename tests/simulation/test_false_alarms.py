"""Stories in which the servers keep their promises, and which the checks of the seeds must therefore accept.

Each one needs a special case of a check, which its docstring names. test_excuses.py has the converse.
"""

import errno

import attrs
import pytest

from tests.simulation.checking import check, loaded
from tests.simulation.operating import run_until_logged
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


def test_a_primary_fails_while_its_new_replica_loads_the_snapshot(simulate):
    """The replica has followed, although its link ends before `Conditions` can see it. It lags by the stream."""
    system = simulate(VOTING)
    load, (primary, replica) = loaded(system), system.shards[0]
    replica.kill()
    replica.storage.remove("appendonlydir")
    replica.load_ms = 2000
    replica.start()
    run_until_logged(system, replica, "the replica has received the snapshot")
    system.world.cut([primary], [replica])
    system.world.run(500)
    primary.kill()
    system.world.network.heal()
    for connection in replica.interface.connections():
        connection.reset()
    system.expect(lambda: replica.is_primary, "the failover")
    assert check(load, primary) == {Reason.LAG}


def test_a_primary_that_waits_for_its_disk_serves_nothing(simulate):
    """`Machine.is_running` is false meanwhile, as in a pause, so its slots are not served twice."""
    system = simulate(attrs.evolve(VOTING, appendfsync="always"))
    load, (primary, replica) = loaded(system), system.shards[0]
    primary.storage.sync_ms = 7000
    system.expect(lambda: replica.is_primary, "the failover")
    load.stop()
    check(load)


def test_a_shard_need_not_go_on_with_a_replica_whose_data_have_expired_before_its_election(simulate):
    """`Conditions.can_lead()` counts the time since the primary's failure, as the cluster's vote does."""
    system = simulate(VOTING)
    load, (primary, replica) = loaded(system), system.shards[0]
    load.stop()
    heal = system.world.cut([replica], system.shards[1] + system.shards[2])
    primary.kill()
    assert load.conditions.can_lead(replica)
    system.world.run(13_000)
    heal()
    assert not load.conditions.can_lead(replica)
    run_until_logged(system, replica, "To accept the loss")
