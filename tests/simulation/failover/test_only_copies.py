"""No automatic step replaces a shard's data by a copy that lacks them. A shard that waits says for what."""

from pathlib import Path

import attrs
import pytest

from tests.simulation.failover.copies import ALONE, KEYS, VOTING, WATCHED, each, fill, reported_wait, sizes
from tests.simulation.operating import KEY, Counter, demand, logged_at, pipeline, promoted_at
from trivet_deploy.internal.selftest.system import GROUP
from trivet_deploy.servers.simulated_host.servers import BUS_PORT
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

UNWATCHED = attrs.evolve(ALONE, sentinels=0)
# Longer than every delay after which a replica is promoted.
LONG_MS = 15_000


def as_cache(shape):
    return attrs.evolve(shape, appendfsync="", settings={"save": ""})


def start(system, node):
    node.start()
    system.expect(lambda: node.is_ready, "the start")


def empty(node):
    node.kill()
    node.storage.wipe()
    node.start()


def lose_primary_before_first_copy(system):
    primary, replica = system.shards[0]
    fill(system, primary)
    demand(system, primary, "CONFIG", "SET", "repl-diskless-sync", "yes", "repl-diskless-sync-delay", 60)
    replica.kill()
    kept = {path: data for path, data in replica.storage.files().items() if path.endswith(".conf")}
    replica.storage.wipe()
    for path, data in kept.items():
        replica.storage.put(path, data)
    start(system, replica)
    system.world.run(3000)
    assert system.call(replica, "DBSIZE") == 0
    primary.kill()
    return primary, replica


@pytest.mark.release
@each(WATCHED, VOTING)
@pytest.mark.parametrize("copy_ms", [100, 60_000])
def test_a_replica_that_has_moved_does_not_take_over_its_new_shard(simulate, shape, copy_ms):
    system = simulate(shape)
    (primary, replica), (other, _), _ = system.shards
    fill(system, primary)
    demand(system, other, "DEBUG", "POPULATE", 7, "{c}")
    demand(system, other, "CONFIG", "SET", "repl-diskless-sync", "yes", "repl-diskless-sync-delay", copy_ms // 1000)
    demand(system, replica, "CLUSTER", "REPLICATE", other.state.myself.id)
    system.world.run(200)
    primary.kill()
    system.world.run(LONG_MS)
    assert promoted_at(replica) == []
    assert other.is_primary and system.call(other, "DBSIZE") == 7
    start(system, primary)
    system.expect(lambda: system.call(primary, "GET", f"{{{KEY}}}first1") == b"1", "the primary's service")


def test_a_moved_replica_that_an_operator_promotes_drops_the_keys_of_its_former_shard(simulate):
    system = simulate(VOTING)
    (primary, replica), (other, _), _ = system.shards
    fill(system, primary)
    other.pause()
    demand(system, replica, "CLUSTER", "REPLICATE", other.state.myself.id)
    demand(system, replica, "CLUSTER", "FAILOVER", "TAKEOVER")
    assert [system.call(node, "DBSIZE") for node in (primary, replica)] == [KEYS, 0]


@pytest.mark.release
def test_a_promotion_that_arrives_after_the_move_is_refused(simulate):
    system = simulate(WATCHED)
    (primary, replica), (other, _), _ = system.shards
    heals = []

    def hold_the_order(machine, step):
        if step == "sentinel failover: the leader has sent the promotion" and not heals:
            heals.append(system.world.cut(system.sentinels, [replica]))

    system.world.step_watchers.append(hold_the_order)
    primary.kill()
    system.expect(lambda: heals, "the promotion")
    demand(system, replica, "CLUSTER", "REPLICATE", other.state.myself.id)
    system.world.run(200)
    heals[0]()
    system.world.run(LONG_MS)
    assert logged_at(replica, "belongs to another shard than the order names")
    assert promoted_at(replica) == [] and other.is_primary


@pytest.mark.release
def test_a_replica_whose_bus_port_is_blocked_is_the_last_choice(simulate):
    system = simulate(attrs.evolve(WATCHED, replicas=2))
    primary, blocked, other = system.shards[0]
    demand(system, blocked, "CONFIG", "SET", "replica-priority", 1)
    pairs = [(blocked.address, node.address) for node in system.nodes]
    system.world.network.block([*pairs, *(pair[::-1] for pair in pairs)], BUS_PORT)
    system.world.run(LONG_MS)
    primary.kill()
    system.expect(lambda: other.is_primary or blocked.is_primary, "a failover")
    assert other.is_primary


@pytest.mark.release
def test_a_replica_with_the_data_of_another_group_is_not_promoted(simulate):
    system = simulate(ALONE)
    primary, replica = system.nodes
    fill(system, primary)
    stranger = system.add_node(system.shards[0])
    stranger.lines.clear()
    start(system, stranger)
    demand(system, replica, "REPLICAOF", stranger.address, stranger.port)
    system.world.run(1000)
    primary.kill()
    system.world.run(LONG_MS)
    assert promoted_at(replica) == []


@pytest.mark.release
@each(ALONE, WATCHED, VOTING)
def test_a_shard_waits_for_a_primary_that_fails_before_the_first_copy(simulate, shape):
    system = simulate(shape)
    primary, replica = lose_primary_before_first_copy(system)
    system.world.run(LONG_MS)
    assert promoted_at(replica) == []
    reporter, address, command = reported_wait(system, replica)
    assert address == f"{primary.address}:{primary.port}"
    assert len(logged_at(reporter, f"To accept the loss, send {command}")) == 1
    primary.start()
    assert sizes(system, [primary, replica]) == [KEYS, KEYS]
    assert "waits_for" not in system.info(replica)
    assert not any(
        b"waits-for" in group for each in system.sentinels for group in system.call(each, "SENTINEL", "MASTERS")
    )


@pytest.mark.release
@each(ALONE, WATCHED, VOTING)
def test_the_named_command_ends_the_wait_and_the_primary_keeps_a_file(simulate, shape):
    system = simulate(shape)
    primary, replica = lose_primary_before_first_copy(system)
    system.world.run(LONG_MS)
    reporter, _, command = reported_wait(system, replica)
    demand(system, reporter, *command.split())
    system.wait_until_whole(without=frozenset([primary]))
    system.world.run(2000)
    primary.start()
    assert sizes(system, [primary, replica]) == [0, 0]
    assert any(path.endswith(system.info(primary)["replaced_file"]) for path in primary.storage.files())


@pytest.mark.release
@each(*map(as_cache, (ALONE, WATCHED, VOTING)))
def test_a_cache_heals_with_an_empty_replica(simulate, shape):
    system = simulate(shape)
    primary, replica = lose_primary_before_first_copy(system)
    system.wait_until_whole(without=frozenset([primary]))
    demand(system, replica, "SET", KEY, "new")


@each(ALONE, WATCHED)
def test_a_sentinel_that_names_no_shard_cannot_promote_an_empty_replica(simulate, shape):
    system = simulate(shape)
    _, replica = lose_primary_before_first_copy(system)
    request = ("CLUSTER", "FAILOVER", "TAKEOVER") if shape.shards else ("SLAVEOF", "NO", "ONE")
    _, refusal = pipeline(system, replica, ("CLIENT", "SETNAME", "sentinel-0123abcd-cmd"), request)
    assert "no complete copy" in str(refusal)
    demand(system, replica, *request)


@pytest.mark.release
@each(ALONE, WATCHED, VOTING)
@pytest.mark.parametrize("all_restart", [False, True])
def test_a_replica_that_was_down_waits_for_the_primary(simulate, shape, all_restart):
    system = simulate(shape)
    primary, replica = system.shards[0]
    fill(system, primary)
    replica.kill()
    fill(system, primary, "second")
    for server in system.servers if all_restart else [primary]:
        server.kill()
    for server in system.servers:
        if server is not primary:
            server.start()
    system.world.run(LONG_MS)
    primary.start()
    assert sizes(system, [primary, replica]) == [2 * KEYS] * 2


@pytest.mark.release
@each(ALONE, WATCHED)
@pytest.mark.parametrize("gap_ms", [1000, 0])
def test_two_replicas_that_were_down_do_not_vouch_for_each_other(simulate, shape, gap_ms):
    """The last INFO of the second one is from before its crash, and looks current."""
    system = simulate(attrs.evolve(shape, replicas=2))
    primary, first, second = shard = system.shards[0]
    fill(system, primary)
    system.world.run(2000)
    first.kill()
    second.kill()
    fill(system, primary, "second")
    primary.kill()
    system.world.run(4000)
    first.start()
    system.world.run(gap_ms)
    second.start()
    system.world.run(LONG_MS)
    primary.start()
    assert sizes(system, shard) == [2 * KEYS] * 3


@pytest.mark.release
@each(ALONE, WATCHED)
@pytest.mark.parametrize("way", ["kill", "pause"])
def test_a_former_primary_waits_for_its_successor(simulate, shape, way):
    system = simulate(shape)
    former, successor = system.shards[0]
    fill(system, former)
    getattr(former, way)()
    system.wait_until_whole(without=frozenset([former]))
    fill(system, successor, "second")
    successor.kill()
    former.resume()
    former.start()
    system.world.run(LONG_MS)
    successor.start()
    assert sizes(system, [former, successor]) == [2 * KEYS] * 2


def test_an_operator_can_accept_a_stale_copy_in_advance(simulate):
    system = simulate(attrs.evolve(ALONE, sentinel_lines=(f"sentinel stale-replica-delay {GROUP} 2000",)))
    primary, replica = system.nodes
    fill(system, primary)
    replica.kill()
    primary.kill()
    replica.start()
    system.wait_until_whole(without=frozenset([primary]))
    assert system.call(replica, "DBSIZE") == KEYS


@each(ALONE, WATCHED)
def test_a_replica_that_restarts_after_the_failure_is_still_promoted(simulate, shape):
    system = simulate(shape)
    primary, replica = system.shards[0]
    fill(system, primary)
    system.world.run(2000)
    primary.kill()
    system.world.run(800)
    replica.kill()
    replica.start()
    system.wait_until_whole(without=frozenset([primary]))
    assert system.call(replica, "DBSIZE") == KEYS


@pytest.mark.release
@each(WATCHED, VOTING, as_cache(WATCHED))
@pytest.mark.parametrize("index", [0, 1])
def test_a_replica_replaces_a_primary_that_restarts_with_an_empty_directory(simulate, shape, index):
    """The sentinels ask the first primary for the shards."""
    system = simulate(shape)
    primary, replica = system.shards[index]
    tag = "bc"[index]
    fill(system, primary, tag=tag)
    empty(primary)
    system.expect(lambda: system.call(replica, "GET", f"{{{tag}}}first1") == b"1", "the failover", 5000)
    if shape.sentinels:
        # They still follow the changes of the cluster.
        old, new = system.shards[2]
        demand(system, new, "CLUSTER", "FAILOVER")
        system.expect(lambda: not old.is_primary, "the handover")
    system.wait_until_whole(without=frozenset([primary]))


@pytest.mark.release
@each(WATCHED, VOTING)
@pytest.mark.parametrize("replica_restarts", [False, True])
def test_a_replica_replaces_a_primary_that_has_kept_only_its_id(simulate, shape, replica_restarts):
    system = simulate(shape)
    primary, replica = system.shards[0]
    fill(system, primary)
    ((path, data),) = [each for each in primary.storage.files().items() if each[0].endswith("nodes.conf")]
    primary.kill()
    primary.storage.wipe()
    primary.storage.put(path, data)
    if replica_restarts:
        replica.kill()
        start(system, replica)
    primary.start()
    system.world.run(1000)
    assert sizes(system, [primary, replica]) == [KEYS, KEYS]


@pytest.mark.release
@each(ALONE, UNWATCHED, as_cache(ALONE), attrs.evolve(ALONE, replicas=2), attrs.evolve(ALONE, appendfsync=""))
def test_without_a_cluster_an_emptied_primary_gets_its_data_back(simulate, shape):
    system = simulate(shape)
    fill(system, system.nodes[0])
    empty(system.nodes[0])
    system.world.run(3000)
    assert sizes(system, system.nodes) == [KEYS] * len(system.nodes)


def test_sentinels_make_an_emptied_primary_wait_for_its_replica(simulate):
    """By then the replica tries to connect only every 800 ms, and the sentinels every 100 ms."""
    system = simulate(ALONE)
    primary, _ = system.nodes
    fill(system, primary)
    system.world.run(2000)
    primary.kill()
    primary.storage.wipe()
    system.world.run(750)
    primary.start()
    system.world.run(150)
    assert system.call(primary, "INCR", f"{{{KEY}}}first7", limit_ms=5000) == 8
    assert sizes(system, system.nodes) == [KEYS, KEYS]


@each(ALONE, UNWATCHED)
def test_an_emptied_primary_keeps_its_first_writes_in_a_file(simulate, shape):
    system = simulate(shape)
    primary, replica = system.nodes
    fill(system, primary)
    replica.kill()
    empty(primary)
    system.expect(lambda: primary.is_ready, "the start")
    demand(system, primary, "SET", "early", "write")
    replica.start()
    system.world.run(3000)
    assert sizes(system, system.nodes) == [KEYS, KEYS]
    name = system.info(primary)["replaced_file"]
    (path,) = [path for path, data in primary.storage.files().items() if path.endswith(name) and b"early" in data]
    primary.host.disk.delete(Path(path))
    assert "replaced_file" not in system.info(primary)


@pytest.mark.release
@each(ALONE, UNWATCHED)
def test_a_replica_that_comes_too_late_keeps_its_data_until_an_operator_gives_them_up(simulate, shape):
    system = simulate(shape)
    primary, replica = system.nodes
    fill(system, primary)
    replica.kill()
    empty(primary)
    system.world.run(LONG_MS)
    demand(system, primary, "SET", "later", "write")
    replica.start()
    system.world.run(LONG_MS)
    assert [system.call(node, "DBSIZE") for node in system.nodes] == [1, KEYS]
    primary.kill()
    primary.start()
    system.world.run(5000)
    assert [system.call(node, "DBSIZE") for node in system.nodes] == [1, KEYS]
    command = system.info(replica)["wait_command"]
    assert len(logged_at(replica, f"To accept the loss, send {command}")) == 1
    assert system.call(replica, *command.split()).startswith(b"OK")
    assert sizes(system, system.nodes) == [1, 1]


@pytest.mark.release
@each(ALONE, UNWATCHED)
@pytest.mark.parametrize("way", ["killed", "stopped with a session", "given a snapshot"])
def test_a_replica_keeps_its_data_if_an_emptied_primary_has_restarted_with_new_keys(simulate, shape, way):
    """An operator who gives the primary a snapshot means the replica to copy it."""
    system, is_replaced = simulate(shape), way == "given a snapshot"
    primary, replica = system.nodes
    fill(system, primary)
    replica.kill()
    empty(primary)
    system.expect(lambda: primary.is_ready, "the start")
    demand(system, primary, "SET", "early", "write")
    demand(system, primary, "SAVE")
    if way == "stopped with a session":
        pipeline(system, primary, ("RECEIPTS", "OPEN"), ("SET", "early", "again"))
        primary.terminate()
        system.expect(lambda: not primary.is_up, "the shutdown")
    else:
        primary.kill()
    if is_replaced:
        ((path, data),) = [each for each in primary.storage.files().items() if each[0].endswith("dump.rdb")]
        primary.storage.wipe()
        primary.storage.put(path, data)
        start(system, primary)
        primary.kill()
    start(system, primary)
    replica.start()
    system.world.run(LONG_MS)
    if not is_replaced:
        assert [system.call(node, "DBSIZE") for node in system.nodes] == [1, KEYS]
        assert system.call(replica, *system.info(replica)["wait_command"].split()).startswith(b"OK")
    assert sizes(system, system.nodes) == [1, 1]


def test_a_restarted_first_primary_that_has_freed_its_backlog_replaces_the_data_of_its_replica(simulate):
    system = simulate(UNWATCHED)
    primary, replica = system.nodes
    fill(system, primary)
    replica.kill()
    demand(system, primary, "CONFIG", "SET", "repl-backlog-ttl", 1)
    system.expect(lambda: logged_at(primary, "Dropped the backlog"), "the end of the backlog")
    fill(system, primary, "second")
    primary.kill()
    start(system, primary)
    replica.start()
    assert sizes(system, system.nodes) == [2 * KEYS] * 2


@pytest.mark.parametrize("by_command", [False, True])
def test_a_new_primary_does_not_take_the_data_of_another_one(simulate, by_command):
    system = simulate(UNWATCHED)
    primary, replica = system.nodes
    fill(system, primary)
    new = system.add_node(system.shards[0])
    new.lines.clear()
    start(system, new)
    demand(system, new, "SET", "own", "write")
    if by_command:
        demand(system, replica, "REPLICAOF", new.address, new.port)
    else:
        replica.kill()
        replica.settings["replicaof"] = f"{new.address} {new.port}"
        replica.start()
    system.world.run(3000)
    assert [system.call(node, "DBSIZE") for node in (new, replica)] == [1, 1]


@pytest.mark.parametrize("age_ms", [0, LONG_MS])
@pytest.mark.parametrize("change", ["torn file", "new ID"])
def test_a_first_primary_knows_its_own_replica_again(simulate, age_ms, change):
    """Each new primary has started empty, too."""
    system = simulate(UNWATCHED)
    primary, replica = system.nodes
    system.world.run(age_ms)
    fill(system, primary)
    replica.kill()
    if change == "torn file":
        ((path, data),) = [each for each in replica.storage.files().items() if each[0].endswith(".incr.aof")]
        replica.storage.put(path, data + encode_request(("SET", "whole", 1)) + b"*3\r\n$3\r\nSE")
        replica.settings["replica-announce-port"] = 6380
    else:
        demand(system, primary, "DEBUG", "CHANGE-REPL-ID")
    fill(system, primary, "second")
    replica.start()
    assert sizes(system, system.nodes) == [2 * KEYS] * 2


@pytest.mark.parametrize("gap_ms", [0, 1000, 5000])
def test_an_emptied_primary_ends_with_the_data_of_its_best_replica(simulate, gap_ms):
    system = simulate(attrs.evolve(UNWATCHED, replicas=2))
    primary, stale, current = system.nodes
    fill(system, primary)
    stale.kill()
    fill(system, primary, "second")
    current.kill()
    empty(primary)
    stale.start()
    system.world.run(gap_ms)
    current.start()
    system.world.run(5000)
    assert sizes(system, system.nodes) == [2 * KEYS] * 3


def test_data_that_an_emptied_primary_has_copied_do_not_yield_to_those_of_another_history(simulate):
    system = simulate(attrs.evolve(UNWATCHED, replicas=2))
    primary, _, absent = system.nodes
    fill(system, primary)
    absent.kill()
    demand(system, primary, "DEBUG", "CHANGE-REPL-ID")
    system.call(primary, "CLIENT", "KILL", "TYPE", "replica")
    fill(system, primary, "second")
    system.world.run(2000)
    empty(primary)
    system.world.run(5000)
    absent.start()
    system.world.run(5000)
    assert sizes(system, system.nodes) == [2 * KEYS] * 3


@pytest.mark.release
@each(
    attrs.evolve(VOTING, settings={"cluster-replica-validity-factor": 0}),
    attrs.evolve(WATCHED, sentinel_lines=(f"sentinel stale-replica-delay {GROUP} 1",)),
)
def test_a_replica_that_restarts_on_its_way_to_another_shard_has_no_copy_of_that(simulate, shape):
    system = simulate(shape)
    (primary, replica), (other, others_replica), _ = system.shards
    fill(system, primary)
    others_replica.kill()
    demand(system, other, "CONFIG", "SET", "repl-diskless-sync", "yes", "repl-diskless-sync-delay", 60)
    demand(system, replica, "CLUSTER", "REPLICATE", other.state.myself.id)
    system.world.run(3000)
    replica.kill()
    other.kill()
    replica.start()
    system.world.run(LONG_MS)
    assert (system.info(replica)["copy_state"], promoted_at(replica)) == ("none", [])


def test_a_stale_replica_asks_for_no_operator_while_another_one_is_elected(simulate):
    system = simulate(attrs.evolve(VOTING, replicas=2))
    primary, stale, current = system.shards[0]
    fill(system, primary)
    stale.kill()
    primary.kill()
    stale.start()
    system.wait_until_whole(without=frozenset([primary]))
    assert current.is_primary and logged_at(stale, "To accept the loss") == []


def test_a_primary_that_is_emptied_just_after_failover_does_not_replace_its_successor(simulate):
    system = simulate(ALONE)
    former, successor = system.nodes
    fill(system, former)
    demand(system, former, "FAILOVER")
    system.expect(lambda: successor.is_primary, "the handover")
    empty(former)
    system.world.run(LONG_MS)
    assert sizes(system, system.nodes) == [KEYS, KEYS]


@pytest.mark.release
@pytest.mark.parametrize(
    ("gap_ms", "priority"),
    [(0, 200), (0, 0), (2, 200), (5, 0), (20, 200), (300, 0), (900, 200), (1100, 0), (1300, 200)],
)
def test_sentinel_failover_just_after_failover_loses_nothing(simulate, gap_ms, priority):
    system = simulate(attrs.evolve(ALONE, replicas=2), gap_ms)
    primary, _, target = system.nodes
    demand(system, target, "CONFIG", "SET", "replica-priority", priority)
    system.world.run(11_000)
    demand(system, primary, "FAILOVER", "TO", target.address, target.port)
    system.world.run(gap_ms)
    system.ask(system.sentinels[0], "SENTINEL", "FAILOVER", GROUP)
    system.expect(lambda: not primary.is_primary and any(node.is_primary for node in system.nodes), "the handover")
    system.world.network.latency_us = 20_000
    counter = Counter(system, target)
    system.world.run(12_000)
    system.wait_until_whole()
    (last,) = [node for node in system.nodes if node.is_primary]
    done = max(counter.acknowledged, default=0)
    assert counter.acknowledged == list(range(1, done + 1))
    assert int(system.call(last, "GET", KEY) or 0) >= done
