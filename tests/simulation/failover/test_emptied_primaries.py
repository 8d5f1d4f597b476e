"""Outside a cluster, a primary has lost its files. The limits within which it takes the data of a replica (R4)."""

import attrs
import pytest

from tests.simulation.failover.copies import ALONE, KEYS, fill, sizes
from tests.simulation.operating import demand, logged_at, pipeline, promoted_at, run_until_logged

pytestmark = pytest.mark.long

UNWATCHED = attrs.evolve(ALONE, sentinels=0)
SNAPSHOTS = attrs.evolve(UNWATCHED, appendfsync="")
# Longer than an emptied primary gives up its own writes.
OLD_MS = 11_000
TAKES = "This primary has started without data"


def emptied(simulate, shape, running_ms=OLD_MS):
    """Return a system whose primary has run for a while without its data. The replicas have them, and are down."""
    system = simulate(shape)
    primary, *replicas = system.nodes
    fill(system, primary)
    for replica in replicas:
        demand(system, replica, "SAVE")
        replica.kill()
    primary.kill()
    primary.storage.wipe()
    primary.start()
    system.world.run(running_ms)
    return system


def counts(system):
    system.world.run(4000)
    return [system.call(node, "DBSIZE") for node in system.nodes]


def snapshot_of(node):
    ((path, data),) = [each for each in node.storage.files().items() if each[0].endswith("dump.rdb")]
    return path, data


@pytest.mark.parametrize("has_index", [False, True])
def test_an_old_primary_takes_the_data_only_if_it_has_nothing(simulate, has_index):
    system = emptied(simulate, UNWATCHED)
    primary, replica = system.nodes
    if has_index:
        demand(system, primary, "FT.CREATE", "index", "SCHEMA", "name", "TEXT")
    replica.start()
    assert counts(system) == [0 if has_index else KEYS, KEYS]


@pytest.mark.parametrize("setting", [("save", ""), ("replica-recovery-wait", 0)])
def test_a_replica_follows_a_cache_and_a_primary_that_keeps_its_own_data(simulate, setting):
    system = emptied(simulate, SNAPSHOTS)
    primary, replica = system.nodes
    demand(system, primary, "CONFIG", "SET", *setting)
    demand(system, primary, "SET", "later", "write")
    replica.start()
    assert sizes(system, system.nodes) == [1, 1]


@pytest.mark.parametrize("gets_replicas_data", [False, True])
def test_a_replica_goes_on_waiting_after_a_restart_of_the_primary_unless_that_has_its_data(
    simulate, gets_replicas_data
):
    """A snapshot has no mark of the empty start, so only the replica remembers it."""
    system = emptied(simulate, SNAPSHOTS)
    primary, replica = system.nodes
    demand(system, primary, "SET", "later", "write")
    demand(system, primary, "SAVE")
    replica.start()
    assert counts(system) == [1, KEYS]
    assert system.info(primary)["waiting_replica"] == f"ip={replica.address},port={replica.port}"
    primary.kill()
    if gets_replicas_data:
        primary.storage.put(*snapshot_of(replica))
    primary.start()
    assert counts(system) == [KEYS if gets_replicas_data else 1, KEYS]
    assert ("waits_for" in system.info(replica)) is not gets_replicas_data
    replica.kill()
    system.world.run(6000)
    assert "waiting_replica" not in system.info(primary)


@pytest.mark.release
def test_sentinels_do_not_promote_a_replica_that_waits_with_other_data(simulate):
    system = simulate(ALONE)
    primary, replica = system.nodes
    fill(system, primary)
    heal = system.world.cut([primary], [replica])
    for connection in replica.interface.connections():
        connection.reset()
    primary.kill()
    primary.storage.wipe()
    primary.start()
    system.world.run(OLD_MS)
    demand(system, primary, "SET", "later", "write")
    heal()
    system.expect(lambda: logged_at(replica, "To accept the loss"), "the wait")
    assert system.info(replica)["copy_state"] == "stale"
    primary.kill()
    system.world.run(7000)
    assert promoted_at(replica) == []


def test_clients_wait_only_three_times_for_a_replica_that_refuses_the_primary(simulate):
    system = emptied(simulate, UNWATCHED, 100)
    primary, replica = system.nodes
    replica.settings["requirepass"] = "unknown-to-the-primary"
    replica.start()
    system.world.run(40_000)
    assert len(logged_at(primary, TAKES)) == 3
    demand(system, primary, "SET", "later", "write")
    assert pipeline(system, replica, ("AUTH", "unknown-to-the-primary"), ("DBSIZE",))[1] == KEYS


def test_a_primary_that_has_written_since_its_copy_takes_no_later_one(simulate):
    system = simulate(attrs.evolve(UNWATCHED, replicas=2))
    primary, stale, current = system.nodes
    fill(system, primary)
    stale.kill()
    fill(system, primary, "second")
    current.kill()
    primary.kill()
    primary.storage.wipe()
    primary.start()
    stale.start()
    system.world.run(4000)
    demand(system, primary, "SET", "acknowledged", "write")
    current.start()
    assert sizes(system, system.nodes) == [KEYS + 1] * 3
    assert "replaced_file" in system.info(current)


@pytest.mark.parametrize("can_copy", [True, False])
def test_the_data_of_an_earlier_primary_never_replace_those_of_the_emptied_one(simulate, can_copy):
    system = simulate(attrs.evolve(UNWATCHED, replicas=2))
    earlier, primary, replica = system.nodes
    fill(system, earlier)
    demand(system, primary, "REPLICAOF", "NO", "ONE")
    demand(system, replica, "REPLICAOF", primary.address, primary.port)
    fill(system, primary, "second")
    heal = system.world.cut([primary], [replica])
    for connection in replica.interface.connections():
        connection.reset()
    primary.kill()
    primary.storage.wipe()
    primary.lines.clear()
    primary.start()
    order = (("CLIENT", "SETNAME", "sentinel-0123abcd-cmd"), ("REPLICAOF", primary.address, primary.port))
    assert pipeline(system, earlier, *order) == [b"OK"] * 2
    assert counts(system) == [KEYS, KEYS, 2 * KEYS]
    if not can_copy:
        demand(system, replica, "ACL", "SETUSER", "default", "-psync")
    heal()
    system.world.run(OLD_MS)
    assert counts(system) == [2 * KEYS if can_copy else KEYS] * 2 + [2 * KEYS]


@pytest.mark.parametrize("shape", [UNWATCHED, SNAPSHOTS], ids=["append-only file", "snapshots"])
@pytest.mark.parametrize("end", ["kill", "shutdown"])
def test_a_primary_that_ends_during_its_copy_takes_the_data_at_its_next_start(simulate, shape, end):
    system = emptied(simulate, shape, running_ms=100)
    primary, replica = system.nodes
    replica.job_s = (2, 2)
    replica.start()
    run_until_logged(system, primary, "Full resync from master")
    if end == "shutdown":
        system.call(primary, "SHUTDOWN", "SAVE")
    primary.kill()
    primary.start()
    assert sizes(system, system.nodes) == [KEYS] * 2
