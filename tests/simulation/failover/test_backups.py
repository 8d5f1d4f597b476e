"""A snapshot that someone has put into the directory of a stopped node is served, or kept and named."""

import attrs
import pytest

from tests.simulation.operating import KEY, demand
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long

BOTH_FILES = Deployment(mode="async", settings={"save": "3600 1"})
SNAPSHOTS = attrs.evolve(BOTH_FILES, appendfsync="")
VALUE = b"only in the backup"


def back_up_and_flush(system, primary):
    demand(system, primary, "SET", KEY, VALUE)
    demand(system, primary, "SAVE")
    backup = primary.storage.files()["dump.rdb"]
    demand(system, primary, "FLUSHALL")
    demand(system, primary, "SET", f"{{{KEY}}}later", 1)
    system.world.run(1500)
    return backup


def stop(system, *servers):
    for server in servers:
        server.terminate()
    system.expect(lambda: not any(server.is_up for server in servers), "the shutdown")


def start(system):
    system.heal()
    system.world.run(3000)
    system.wait_until_whole()


def named_files(system, node):
    return [node.storage.files()[name] for name in system.info(node).get("replaced_files", "").split()]


@pytest.mark.release
@pytest.mark.parametrize("shape", [SNAPSHOTS, BOTH_FILES], ids=["snapshots", "both files"])
@pytest.mark.parametrize("place", ["primary", "replaced primary", "replica", "nowhere"])
def test_a_backup_is_kept_and_named(simulate, shape, place):
    system = simulate(shape)
    primary, replica = system.nodes
    backup = back_up_and_flush(system, primary)
    if place == "replaced primary":
        stop(system, primary)
        system.wait_until_whole(without=frozenset([primary]))
    else:
        stop(system, *system.servers)
    holder = {"replica": replica, "nowhere": None}.get(place, primary)
    if holder is not None:
        holder.storage.put("dump.rdb", backup)
    start(system)
    stop(system, *system.servers)
    start(system)
    for node in system.nodes:
        assert [VALUE in data for data in named_files(system, node)] == [True] * (node is holder)


@pytest.mark.release
@pytest.mark.parametrize("last", ["", "SAVE", "BGSAVE", "restart"])
@pytest.mark.parametrize("is_replaced", [True, False])
def test_a_backup_is_kept_after_a_crash_without_an_append_only_file(simulate, last, is_replaced):
    system = simulate(SNAPSHOTS)
    primary, replica = system.nodes
    backup = back_up_and_flush(system, primary)
    if last == "restart":
        stop(system, replica)
        start(system)
    elif last:
        assert system.call(replica, last) in (b"OK", b"Background saving started")
        system.world.run(1000)
    replica.kill()
    if is_replaced:
        replica.storage.put("dump.rdb", backup)
    start(system)
    assert [VALUE in data for data in named_files(system, replica)] == [True] * is_replaced


def test_a_primary_that_has_served_its_backup_keeps_no_file_at_a_later_failover(simulate):
    system = simulate(attrs.evolve(SNAPSHOTS, sentinels=0))
    primary, replica = system.nodes
    backup = back_up_and_flush(system, primary)
    stop(system, primary, replica)
    for node in system.nodes:
        node.storage.put("dump.rdb", backup)
    start(system)
    demand(system, primary, "FAILOVER")
    system.world.run(3000)
    assert (replica.is_primary, system.call(replica, "GET", KEY), named_files(system, primary)) == (True, VALUE, [])


def test_a_node_that_writes_no_snapshots_leaves_the_backup_in_its_place(simulate):
    system = simulate(attrs.evolve(BOTH_FILES, sentinels=0, settings={"save": ""}))
    primary, _ = system.nodes
    backup = back_up_and_flush(system, primary)
    stop(system, primary)
    start(system)
    assert primary.storage.files()["dump.rdb"] == backup
    assert any("dump.rdb was not loaded" in line for line in primary.log())


def test_flushall_in_the_append_only_file_writes_no_snapshot_at_a_start(simulate):
    """A request during the load would cause that snapshot before the node has looked for a backup."""
    system = simulate(attrs.evolve(BOTH_FILES, sentinels=0))
    primary, _ = system.nodes
    back_up_and_flush(system, primary)
    stop(system, primary)
    snapshot = primary.storage.files()["dump.rdb"]
    start(system)
    assert primary.storage.files()["dump.rdb"] == snapshot
