"""Someone puts an older copy of a node's directory back."""

import attrs
import pytest

from tests.simulation.operating import demand
from tests.simulation.persistence.stored_files import SHAPES, check_copies, check_unserved, run_tool, start, stop, write
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.servers import NODE_PORT

pytestmark = pytest.mark.long

SYNC = ["sync", "sync cluster"]
INCREMENT = "appendonlydir/appendonly.aof.1.incr.aof"


def put_back(node, copy, way):
    """`cp` overwrites the files, `rsync` skips those that are the same, and `replace` makes new directories."""
    if way == "replace":
        node.storage.wipe()
    present = node.storage.files()
    for path, data in copy.items():
        is_skipped = {"rsync": present.get(path) == data, "cp of the data": "/" not in path}.get(way)
        if not is_skipped:
            node.storage.put(path, data)


def with_older_copy(simulate, shape, index, way="cp", *, is_running=False, how="terminate"):
    """Return a stopped system in which one node has the files from before the latest write."""
    system = simulate(attrs.evolve(SHAPES[shape] if isinstance(shape, str) else shape, appendfsync="always"))
    write(system, "SET {b}old 1")
    if not is_running:
        stop(system)
    copy = system.nodes[index].storage.files()
    start(system)
    check_copies(system, b"1", None)
    write(system, "SET {b}new 2")
    stop(system, how)
    put_back(system.nodes[index], copy, way)
    return system


@pytest.mark.release
@pytest.mark.parametrize(
    ("shape", "way"),
    [("no sentinels", "cp"), ("plain", "replace"), ("cluster", "cp"), ("sync", "cp"), ("sync cluster", "replace")],
)
def test_the_replica_wins_against_an_older_copy_of_its_primary(simulate, shape, way):
    system = with_older_copy(simulate, shape, 0, way)
    start(system)
    check_copies(system, b"1", b"2")


@pytest.mark.release
@pytest.mark.parametrize("shape", ["no sentinels", "plain", "cluster"])
@pytest.mark.parametrize("is_written", [False, True])
def test_a_late_replica_wins_unless_the_asynchronous_primary_has_had_a_write(simulate, shape, is_written):
    system = with_older_copy(simulate, shape, 0)
    for server in (system.nodes[0], *system.sentinels):
        server.start()
    system.world.run(6000)
    if is_written:
        write(system, "SET {b}old 3")
    start(system)
    check_copies(system, *((b"3", None) if is_written else (b"1", b"2")))


def test_a_node_that_was_reset_does_not_hand_over_to_the_successor_of_its_loaded_data(simulate):
    system = simulate(Deployment(shards=2, sentinels=0, mode="async", appendfsync="always"))
    old, successor = system.shards[0]
    write(system, "SET {b}old 1")
    old.terminate()
    system.expect(lambda: not old.is_ready, "the stop")
    demand(system, successor, "CLUSTER", "FAILOVER", "TAKEOVER")
    system.wait_until_whole(without=frozenset([old]))
    demand(system, successor, "SET", "{b}new", 2)
    successor.kill()
    old.start()
    system.expect(lambda: old.is_ready and not old.is_primary, "the news of the failover")
    demand(system, old, "CLUSTER", "RESET", "HARD")
    successor.start()
    system.world.run(5000)
    for words in (["FLUSHALL"], ["CLUSTER", "RESET", "HARD"], ["CLUSTER", "MEET", old.address, NODE_PORT]):
        demand(system, successor, *words)
    demand(system, old, "CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    system.world.run(5000)
    demand(system, successor, "CLUSTER", "REPLICATE", old.state.myself.id)
    system.world.run(5000)
    assert (old.is_primary, successor.is_primary) == (True, False)


@pytest.mark.release
@pytest.mark.parametrize(("shape", "index"), [("sync", 0), ("sync cluster", 1)], ids=["primary", "replica"])
@pytest.mark.parametrize(
    ("way", "is_running", "how"),
    [
        ("cp", False, "terminate"),
        ("cp", True, "kill"),
        ("cp of the data", False, "kill"),
        ("rsync", False, "kill"),
        ("rsync", True, "terminate"),
        ("replace", False, "terminate"),
    ],
)
def test_a_synchronous_shard_waits_for_the_node_with_the_later_data(simulate, shape, index, *, way, is_running, how):
    system = with_older_copy(simulate, shape, index, way, is_running=is_running, how=how)
    check_unserved(system, without=system.nodes[1 - index])
    start(system)
    check_copies(system, b"1", b"2")


@pytest.mark.release
def test_an_older_copy_of_the_only_member_waits_for_an_operator(simulate):
    system = with_older_copy(simulate, Deployment(replicas=0), 0)
    (node,) = system.nodes
    node.start()
    system.world.run(1000)
    node.terminate()
    system.expect(lambda: not node.is_up, "the end")
    check_unserved(system, without=None)
    assert system.call(node, "FAILOVER", "ACCEPT-LOSS") == b"OK"
    check_copies(system, b"1", None)


@pytest.mark.release
@pytest.mark.parametrize("replicas", [0, 1])
def test_a_shard_serves_if_the_files_were_only_touched(simulate, replicas):
    """`chown -R` has this effect."""
    system = simulate(Deployment(replicas=replicas))
    write(system, "SET {b}old 1")
    stop(system)
    for node in system.nodes:
        put_back(node, node.storage.files(), "cp")
    start(system)
    check_copies(system, b"1", None)
    members = [node.server.synchronous.in_sync.myself for node in system.nodes]
    stop(system, "kill")
    start(system)
    assert [node.server.synchronous.in_sync.myself for node in system.nodes] == members


@pytest.mark.release
@pytest.mark.parametrize("replicas", [0, 1])
def test_a_primary_with_touched_files_may_crash_before_it_saves_its_state(simulate, replicas):
    """Its append-only file then has a new replication ID, which must not count as a replacement."""
    system = simulate(Deployment(replicas=replicas, appendfsync="always"))
    primary = system.nodes[0]
    write(system, "SET {b}old 1")
    stop(system)
    for node in system.nodes:
        put_back(node, node.storage.files(), "cp")
    primary.storage.sync_ms = 10
    size_bytes = len(primary.storage.files()[INCREMENT])
    primary.start()
    assert system.world.run_until(lambda: len(primary.storage.files()[INCREMENT]) > size_bytes, 1000, 1)
    primary.kill()
    start(system)
    check_copies(system, b"1", None)


@pytest.mark.release
@pytest.mark.parametrize(
    ("shape", "way"),
    [("no sentinels", "replace"), ("plain", "cp"), ("cluster", "replace"), ("sync", "replace"), ("sync cluster", "cp")],
)
def test_a_declared_rollback_wins(simulate, shape, way):
    system = with_older_copy(simulate, shape, 0, way)
    run_tool(system.nodes[0], "--accept-edit")
    start(system)
    check_copies(system, b"1", None)
    assert any(path.startswith("replaced-") for path in system.nodes[1].storage.files())
