"""A node finishes a snapshot that has arrived, and sets aside all data that the new history may not contain."""

import contextlib
import errno
import io

import attrs
import pytest

from tests.simulation.operating import KEY, demand, pipeline
from trivet_deploy.internal.selftest.load import Load
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.machine import BrokenRule
from trivet_node.keyspace.databases import new_staging_keyspace
from trivet_node.persistence.rdb_reader import KEEP_EXPIRED, RdbReader
from trivet_wire.connection import encode_request
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

ALONE = Deployment(mode="async", settings={"repl-backlog-size": 16384})
WATCHED = attrs.evolve(ALONE, shards=3)
VOTING = attrs.evolve(WATCHED, sentinels=0)
UNWATCHED = attrs.evolve(ALONE, sentinels=0)


def each(*shapes):
    return pytest.mark.parametrize("shape", shapes, ids=str)


def with_snapshots(shape):
    return attrs.evolve(shape, appendfsync="")


def fill(system, node, name, count, size=100):
    requests = [("SET", f"{{{KEY}}}{name}{n}", "x" * size) for n in range(count)]
    assert set(pipeline(system, node, *requests)) == {b"OK"}
    system.world.run(50)


def kept(system, node):
    """Return the number of keys in each file that a node has set aside. INFO must name these files."""
    files = {name: data for name, data in sorted(node.storage.files().items()) if name.startswith("replaced-")}
    assert system.info(node).get("replaced_files", "").split() == list(files)
    sizes = []
    for data in files.values():
        keyspace = new_staging_keyspace(node.server.keyspace)
        assert not RdbReader(io.BytesIO(data).read, keyspace, node.server.encoding_limits, KEEP_EXPIRED).step(10_000)
        sizes.append(keyspace.size())
    return sizes


def fall_behind(system, primary, replica):
    """The replica has 100 of 400 keys, and needs a full synchronization."""
    fill(system, primary, "old", 100)
    replica.pause()
    system.call(primary, "CLIENT", "KILL", "TYPE", "replica")
    fill(system, primary, "new", 300)
    replica.resume()


def begin_load(system, load_ms):
    primary, replica, *_ = system.shards[0]
    demand(system, replica, "CONFIG", "SET", "key-load-delay", load_ms * 1000 // 400)
    fall_behind(system, primary, replica)
    system.expect(lambda: replica.server.role.link.is_loading, "the load")
    return primary, replica


def split(system, count=1):
    """Let the replica write alone, but less than its primary."""
    primary, replica = system.nodes
    demand(system, replica, "REPLICAOF", "NO", "ONE")
    fill(system, replica, "own", count)
    fill(system, primary, "other", 10)
    return primary, replica


def leave_keys(system, source, target, size):
    """Give the target 30 keys of a slot that it imports. Return the slot."""
    slot = key_slot(KEY.encode())
    demand(system, target, "CLUSTER", "SETSLOT", slot, "IMPORTING", source.state.myself.id)
    for number in range(30):
        assert pipeline(system, target, ("ASKING",), ("SET", f"{{{KEY}}}left{number}", "x" * size)) == [b"OK"] * 2
    return slot


def rejoin(system):
    primary, replica = system.nodes
    demand(system, replica, "REPLICAOF", primary.address, primary.port)
    system.world.run(3000)


@pytest.mark.release
@pytest.mark.parametrize(
    ("shape", "load_ms", "failure"),
    [
        (ALONE, 4000, "kill"),
        (ALONE, 25_000, "lose_power"),
        (WATCHED, 25_000, "kill"),
        (VOTING, 4000, "lose_power"),
        (VOTING, 25_000, "kill"),
    ],
    ids=str,
)
def test_a_replica_takes_over_with_the_snapshot_that_has_arrived(simulate, shape, load_ms, failure):
    system = simulate(shape)
    primary, replica = begin_load(system, load_ms)
    getattr(primary, failure)()
    system.expect(lambda: replica.is_primary, "the failover", load_ms + 5000)
    assert system.call(replica, "DBSIZE") == 400


@pytest.mark.release
@each(ALONE, WATCHED, VOTING)
def test_a_replica_with_less_data_does_not_overtake_one_that_loads(simulate, shape):
    system = simulate(attrs.evolve(shape, replicas=2))
    primary, _, other = system.shards[0]
    system.world.cut([primary], [other])
    _, replica = begin_load(system, 6000)
    primary.kill()
    system.wait_until_whole(without=frozenset([primary]))
    assert [system.call(node, "DBSIZE") for node in (replica, other)] == [400, 400]


@pytest.mark.parametrize(
    ("shape", "command"),
    [(UNWATCHED, "REPLICAOF NO ONE"), (VOTING, "CLUSTER FAILOVER TAKEOVER"), (VOTING, "CLUSTER FAILOVER FORCE")],
)
def test_an_operators_promotion_does_not_discard_that_snapshot(simulate, shape, command):
    system = simulate(shape)
    primary, replica = begin_load(system, 4000)
    primary.kill()
    assert str(system.call(replica, *command.split())).startswith("LOADING")
    system.world.run(5000)
    assert system.call(replica, "DBSIZE") == 400


def test_the_writes_that_have_arrived_behind_the_snapshot_are_applied(simulate):
    system = simulate(attrs.evolve(ALONE, settings={**ALONE.settings, "repl-diskless-sync": "no"}))
    primary, replica = begin_load(system, 4000)
    fill(system, primary, "late", 5)
    primary.kill()
    system.expect(lambda: replica.is_primary, "the failover")
    assert system.call(replica, "DBSIZE") == 405


@pytest.mark.release
@each(*map(with_snapshots, (UNWATCHED, ALONE, VOTING)), UNWATCHED, WATCHED)
@pytest.mark.parametrize("all_stop", [True, False])
def test_a_backup_on_the_primary_is_kept_and_named(simulate, shape, all_stop):
    system = simulate(shape)
    primary, _ = system.shards[0]
    fill(system, primary, "old", 20)
    demand(system, primary, "SAVE")
    backup = primary.storage.files()["dump.rdb"]
    demand(system, primary, "FLUSHALL")
    system.world.run(1500)
    for server in system.servers if all_stop else [primary]:
        server.kill()
    primary.storage.remove("appendonlydir")
    primary.storage.put("dump.rdb", backup)
    system.heal()
    system.world.run(3000)
    system.wait_until_whole()
    assert kept(system, primary) == [20]


@each(with_snapshots(UNWATCHED), with_snapshots(ALONE))
def test_a_primary_serves_a_file_that_was_set_aside(simulate, shape):
    system = simulate(shape)
    primary, replica = split(system, 3)
    system.call(replica, "REPLICAOF", primary.address, primary.port)
    system.world.run(3000)
    data = replica.storage.files()[system.info(replica)["replaced_file"]]
    for server in system.servers:
        server.kill()
    primary.storage.put("dump.rdb", data)
    system.heal()
    system.world.run(3000)
    system.wait_until_whole()
    assert [system.call(node, "DBSIZE") for node in system.nodes] == [3, 3]
    assert kept(system, replica) == [3, 10]


@pytest.mark.release
@each(ALONE, WATCHED, VOTING)
@pytest.mark.parametrize("lost", [2, 0])
def test_a_replaced_primary_keeps_a_file_only_for_writes_that_its_successor_lacks(simulate, shape, lost):
    """Without such writes, it is ahead only by its PINGs."""
    system = simulate(shape)
    primary, replica = system.shards[0]
    fill(system, primary, "old", 5)
    system.world.cut([primary], system.others(primary))
    if lost:
        fill(system, primary, "lost", lost)
    system.wait_until_whole(without=frozenset([primary]))
    fill(system, replica, "new", 300)
    system.heal()
    system.wait_until_whole()
    assert kept(system, primary) == ([5 + lost] if lost else [])


@each(ALONE, VOTING)
def test_a_replica_that_lags_and_a_primary_that_crashes_keep_no_file(simulate, shape):
    system = simulate(shape)
    primary, replica = system.shards[0]
    fall_behind(system, primary, replica)
    system.expect(lambda: replica.server.keyspace.size() == 400, "the synchronization")
    system.world.run(2000)
    primary.kill()
    system.wait_until_whole(without=frozenset([primary]))
    fill(system, replica, "later", 300)
    primary.start()
    system.wait_until_whole()
    assert kept(system, primary) == kept(system, replica) == []


@pytest.mark.parametrize("change", ["expiry", "eviction", "message", "script"])
@pytest.mark.parametrize("restarts", [False, True])
def test_a_change_that_no_client_can_miss_causes_no_file(simulate, change, restarts):
    system = simulate(UNWATCHED)
    primary, replica = system.nodes
    demand(system, primary, "SET", "brief", 1, "PX", 300 if change == "expiry" else 100_000)
    fill(system, primary, "old", 5)
    demand(system, replica, "REPLICAOF", "NO", "ONE")
    if change == "eviction":
        demand(system, replica, "CONFIG", "SET", "maxmemory-policy", "volatile-ttl", "maxmemory", 1)
        demand(system, replica, "CONFIG", "SET", "maxmemory", 0)
        assert system.call(replica, "DBSIZE") == 5
    elif change == "message":
        # It is longer than the backlog.
        assert system.call(replica, "PUBLISH", "news", "x" * 20_000) == 0
    elif change == "script":
        assert system.call(replica, "EVAL", "redis.call('PUBLISH', 1, 1) return redis.call('PUBLISH', 2, 2)", 0) == 0
    fill(system, primary, "other", 10)
    system.world.run(600)
    if restarts:
        replica.terminate()
        system.expect(lambda: not replica.is_up, "the shutdown")
        replica.start()
    else:
        rejoin(system)
    system.wait_until_whole()
    assert kept(system, replica) == []


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_replica_tells_an_expiry_from_a_deletion(simulate, is_deleted):
    system = simulate(attrs.evolve(UNWATCHED, replicas=2))
    primary, successor, replica = system.nodes
    demand(system, primary, "SET", "brief", 1, "PX", 300)
    fill(system, primary, "old", 5)
    demand(system, successor, "REPLICAOF", "NO", "ONE")
    if is_deleted:
        assert system.call(primary, "DEL", "brief") == 1
    system.world.run(600)
    fill(system, successor, "new", 1)
    demand(system, replica, "REPLICAOF", successor.address, successor.port)
    system.expect(lambda: replica.server.keyspace.size() == 6, "the synchronization")
    assert kept(system, replica) == ([5] if is_deleted else [])


def test_a_file_with_many_lost_writes_outlasts_later_ones_with_few(simulate):
    system = simulate(UNWATCHED)
    for count in (5, 1, 2, 1):
        _, replica = split(system, count)
        if count == 1:
            assert system.call(replica, "PUBLISH", "news", "x" * 20_000) == 0
            fill(system, replica, "own", 1, size=1)
        rejoin(system)
    assert kept(system, replica) == [5, 12]


def test_a_cache_keeps_no_file(simulate):
    system = simulate(attrs.evolve(UNWATCHED, appendfsync="", settings={"save": ""}))
    _, replica = split(system, 30)
    rejoin(system)
    assert (system.call(replica, "DBSIZE"), kept(system, replica)) == (10, [])


def test_functions_are_data_too(simulate):
    system = simulate(UNWATCHED)
    _, replica = system.nodes
    demand(system, replica, "REPLICAOF", "NO", "ONE")
    system.call(replica, "FUNCTION", "LOAD", "#!lua name=own\nredis.register_function('f', function() end)")
    rejoin(system)
    assert b"name=own" in replica.storage.files()[system.info(replica)["replaced_file"]]


def test_the_latest_files_stay_and_a_restart_finds_them(simulate):
    system = simulate(UNWATCHED)
    for count in (1, 2, 3):
        _, replica = split(system, count)
        rejoin(system)
    replica.kill()
    replica.storage.put("temp-7.replaced-6379-1.rdb", b"unfinished")
    replica.start()
    system.wait_until_whole()
    assert kept(system, replica) == [12, 13]
    assert not [name for name in replica.storage.files() if name.startswith("temp-")]


@pytest.mark.parametrize("gives_up", [False, True])
def test_data_stay_while_they_cannot_be_set_aside(simulate, gives_up):
    system = simulate(attrs.evolve(UNWATCHED, settings={"repl-diskless-load": "swapdb"}))
    _, replica = split(system)
    replica.storage.directory_error = errno.ENOSPC
    rejoin(system)
    assert (system.call(replica, "DBSIZE"), kept(system, replica)) == (1, [])
    assert "No space" in system.info(replica)["replaced_file_error"]
    if gives_up:
        demand(system, replica, "CONFIG", "SET", "replica-replaced-files", 0)
    else:
        replica.storage.directory_error = 0
    system.wait_until_whole()
    assert (system.call(replica, "DBSIZE"), kept(system, replica)) == (10, [] if gives_up else [1])
    assert "replaced_file_error" not in system.info(replica)


def test_a_replica_that_moves_keeps_the_data_of_its_former_shard(simulate):
    system = simulate(VOTING)
    (primary, replica), (other, _), _ = system.shards
    fill(system, primary, "old", 5)
    demand(system, replica, "CLUSTER", "REPLICATE", other.state.myself.id)
    system.world.run(2000)
    assert kept(system, replica) == [5]
    assert system.info(replica)["replaced_file"].endswith("-moved.rdb")


@pytest.mark.parametrize(("size", "disk_fails"), [(10, False), (20_000, False), (10, True)])
def test_a_primary_keeps_the_keys_of_a_slot_that_another_one_claims(simulate, monkeypatch, size, disk_fails):
    system = simulate(attrs.evolve(VOTING, settings={"rdbcompression": "no"}))
    (primary, _), _, (other, _) = system.shards
    fill(system, primary, "old", 30, size)
    demand(system, primary, "SET", "f", "of another slot")
    if disk_fails:
        # With a disk that also refuses nodes.conf, the node would exit.
        usual = primary.host.disk.temporary_path
        monkeypatch.setattr(
            primary.host.disk, "temporary_path", lambda path: path / "none" if path.suffix == ".rdb" else usual(path)
        )
    demand(system, other, "CLUSTER", "SETSLOT", key_slot(KEY.encode()), "NODE", other.state.myself.id)
    system.expect(lambda: primary.server.keyspace.size() == 1, "the loss of the slot")
    system.world.run(100)
    assert ("replaced_file_error" in system.info(primary)) == disk_fails
    monkeypatch.undo()
    system.world.run(1500)
    assert kept(system, primary) == [30]


@pytest.mark.parametrize("size", [10, 20_000])
def test_a_shutdown_finishes_the_file_of_a_lost_slot(simulate, size):
    system = simulate(attrs.evolve(VOTING, replicas=0, settings={"rdbcompression": "no"}))
    source, target, _ = system.nodes
    myself = source.state.myself
    leave_keys(system, source, target, size)
    fence = ("CLUSTER", "SYNCSLOTS", "FENCE", myself.id, myself.config_epoch, 1, 0, f"{{{KEY}}}left0")

    async def discard_and_shut_down():
        async with system.operator.connection(target) as connection:
            await connection.send(encode_request(fence) + encode_request(["SHUTDOWN"]))
            with contextlib.suppress(OSError):
                await connection.receive()

    system.operator.begin(discard_and_shut_down())
    system.expect(lambda: not target.is_up, "the shutdown")
    target.start()
    system.expect(lambda: target.is_ready, "the start")
    assert (system.call(target, "DBSIZE"), kept(system, target)) == (29, [30])


@pytest.mark.parametrize("size", [10, 20_000])
def test_a_target_keeps_the_leftover_keys_that_an_atomic_move_replaces(simulate, size):
    system = simulate(attrs.evolve(VOTING, settings={"rdbcompression": "no"}))
    (source, _), (target, replica), _ = system.shards
    fill(system, source, "old", 5)
    slot = leave_keys(system, source, target, size)
    demand(system, target, "CLUSTER", "SETSLOT", slot, "STABLE")
    demand(system, source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", target.state.myself.id)
    system.expect(lambda: source.server.keyspace.size() == 0, "the move")
    system.world.run(100)
    assert (system.call(target, "DBSIZE"), kept(system, target), kept(system, replica)) == (5, [30], [])


@pytest.mark.parametrize(("way", "files"), [("older values", [3]), ("equal values", []), ("discard", [3])])
def test_a_target_keeps_the_keys_that_their_source_still_has(simulate, way, files):
    system = simulate(VOTING)
    (source, _), (target, _), _ = system.shards
    fill(system, source, "old", 3)
    keys, myself = [f"{{{KEY}}}old{n}" for n in range(3)], source.state.myself
    migrate = ("MIGRATE", target.address, target.port, "", 0, 1000)
    demand(system, target, "CLUSTER", "SETSLOT", key_slot(KEY.encode()), "IMPORTING", myself.id)
    demand(system, source, *migrate, "COPY", "KEYS", *keys)
    for key in keys if files else ():
        pipeline(system, target, ("ASKING",), ("SET", key, "newer"))
    if way == "discard":
        demand(system, target, "CLUSTER", "SYNCSLOTS", "FENCE", myself.id, myself.config_epoch, 1, 0, keys[0])
    else:
        demand(system, source, *migrate, "REPLACE", "KEYS", *keys)
    assert kept(system, target) == files
    assert not files or target.storage.files()[system.info(target)["replaced_file"]].count(b"newer") == 3


@pytest.mark.release
@each(VOTING, attrs.evolve(WATCHED, mode="sync"))
def test_a_slot_that_moves_leaves_no_file(simulate, shape):
    system = simulate(shape)
    (primary, _), (other, _), _ = system.shards
    fill(system, primary, "old", 5)
    slot = key_slot(KEY.encode())
    demand(system, primary, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", other.state.myself.id)
    system.expect(lambda: primary.server.keyspace.size() == 0, "the move")
    assert not any(kept(system, node) for node in system.nodes)


@pytest.mark.release
@pytest.mark.parametrize("fault", ["no guard", "deleted file", ""])
def test_seeds_demand_the_file_even_for_an_excused_loss(simulate, fault):
    system = simulate(attrs.evolve(ALONE, settings={"replica-replaced-files": 0 if fault == "no guard" else 2}))
    load, (primary, replica) = Load(system, ["log"]), system.nodes
    load.start()
    system.world.run(500)
    system.world.cut([primary], [replica, *system.sentinels])
    system.wait_until_whole(without=frozenset([primary]))
    system.heal()
    system.wait_until_whole()
    if fault == "deleted file":
        primary.storage.remove(system.info(primary)["replaced_file"])
    if fault:
        with pytest.raises(BrokenRule, match=r"^not set aside: a1"):
            load.check()
    else:
        load.check()
    assert system.excuses.counts()
