"""The link between a primary and its replicas: silence, restarts, and snapshots that are slow or fail."""

import errno
import itertools

import pytest

from tests.simulation.operating import (
    MESSAGES_MS,
    TICK_MS,
    at,
    between,
    configure,
    demand,
    logged_at,
    pipeline,
    run_until_info,
    run_until_logged,
)
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.disk import SimulatedDisk
from trivet_node.shell.received_snapshot import ReceivedSnapshot
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

TIMEOUT_MS = 5000
# Nodes check their links once in this time.
CRON_MS = 1000


@pytest.fixture
def nodes(simulate):
    """`nodes(replicas)` returns a system and its nodes. They have save points, but reach none."""

    def start(replicas=1):
        system = simulate(Deployment(replicas=replicas, sentinels=0, mode="async", appendfsync="", settings=settings))
        return system, *system.nodes

    settings = {"save": "3600 1", "rdbchecksum": "no", "repl-timeout": TIMEOUT_MS // 1000}
    return start


def stop(system, node):
    node.terminate()
    system.expect(lambda: node.exit_status == 0, "the end")


def synchronizations(system, primary):
    """Return how many were full, and how many partial."""
    fields = system.info(primary, "stats")
    return int(fields["sync_full"]), int(fields["sync_partial_ok"])


def detach(system, *replicas):
    """Let replicas become primaries that need a full synchronization."""
    for node in replicas:
        assert pipeline(system, node, ("REPLICAOF", "NO", "ONE"), ("SET", "own", 1)) == [b"OK", b"OK"]


def follow(system, node, primary):
    demand(system, node, "REPLICAOF", primary.address, primary.port)


def fill(system, primary, megabytes):
    """Write some data that a snapshot does not compress."""
    configure(system, [primary], "rdbcompression", "no")
    for number in range(10 * megabytes):
        demand(system, primary, "SET", f"large:{number}", "x" * 100_000)


def test_silence_is_noticed(nodes):
    system, primary, replica = nodes()
    assert pipeline(system, primary, ("SET", "key", 1), ("WAIT", 1, 0)) == [b"OK", 1]
    primary.pause()
    limit_ms = system.world.now_ms + TIMEOUT_MS
    assert run_until_logged(system, replica, "MASTER timeout") == between(limit_ms - MESSAGES_MS, limit_ms + CRON_MS)
    assert system.info(replica)["master_link_status"] == "down"
    primary.resume()
    system.wait_until_whole()
    assert synchronizations(system, primary) == (1, 1)


def test_silence_during_a_snapshot_is_noticed(nodes):
    system, primary, replica = nodes()
    detach(system, replica)
    fill(system, primary, 4)
    follow(system, replica, primary)
    system.world.run_until(lambda: len(logged_at(replica, "receiving")) == 2, 10_000, 0.1)
    primary.pause()
    limit_ms = system.world.now_ms + TIMEOUT_MS
    assert run_until_logged(system, replica, "Timeout receiving bulk data from MASTER...") == at(limit_ms)


def test_a_replica_that_blocks_does_not_let_others_time_out(nodes):
    system, primary, replica, *blocked = nodes(3)
    detach(system, replica, *blocked)
    # More than the buffers of a connection hold.
    fill(system, primary, 2)
    configure(system, [primary], "repl-diskless-sync-delay", 600, "repl-diskless-sync-max-replicas", 3)
    for node in blocked:
        follow(system, node, primary)
        system.world.run(MESSAGES_MS)
        node.pause()
    follow(system, replica, primary)
    run_until_info(system, replica, master_link_status="up")
    assert logged_at(replica, "Timeout") == []
    assert len(logged_at(primary, "Disconnecting timedout replica (full sync)")) == 2


def test_a_replica_that_dies_during_a_snapshot_does_not_affect_others(nodes):
    system, primary, doomed, replica = nodes(2)
    detach(system, doomed, replica)
    fill(system, primary, 4)
    configure(system, [primary], "repl-diskless-sync-delay", 600, "repl-diskless-sync-max-replicas", 2)
    for node in (doomed, replica):
        follow(system, node, primary)
    system.world.run_until(lambda: len(logged_at(doomed, "receiving")) == 2, 10_000, 0.1)
    doomed.kill()
    system.wait_until_whole(without={doomed})
    assert system.call(replica, "DBSIZE") == 40
    assert (system.info(primary)["connected_slaves"], len(logged_at(replica, "receiving"))) == ("1", 2)


def test_a_snapshot_that_cannot_be_written_is_tried_once_a_second(nodes, monkeypatch):
    def refuse(disk):
        raise OSError(errno.EMFILE, "Too many open files")

    system, primary, replica = nodes()
    detach(system, replica)
    configure(system, [primary], "repl-diskless-sync", "no")
    monkeypatch.setattr(SimulatedDisk, "open_nameless", refuse)
    follow(system, replica, primary)
    system.world.run(3900)
    times_ms = logged_at(primary, "Can't write a snapshot for replicas")
    assert [later - earlier for earlier, later in itertools.pairwise(times_ms)] == [between(1000, 1000 + TICK_MS)] * 3


def test_changing_the_primary_in_the_middle_of_an_attempt(nodes):
    system, silent, replica, other = nodes(2)
    detach(system, replica, other)
    silent.pause()
    follow(system, replica, silent)
    system.world.run(MESSAGES_MS)
    assert system.call(replica, "ROLE")[3] == b"handshake"
    follow(system, replica, other)
    system.world.run(1000)
    assert system.call(replica, "ROLE")[1:4] == [other.address.encode(), other.port, b"connected"]
    detach(system, replica)


def test_a_replica_tries_to_reach_its_primary_at_least_once_a_second(nodes):
    system, primary, replica = nodes()
    demand(system, primary, "SET", "key", 1)
    stop(system, primary)
    system.world.run(5000)
    assert system.info(replica)["master_link_down_since_seconds"] == "5"
    times_ms = logged_at(replica, "Connecting to MASTER")[1:]
    pauses_ms = [later - earlier for earlier, later in itertools.pairwise(times_ms)]
    assert pauses_ms == [at(each) for each in (200, 400, 800, 1000, 1000, 1000)]
    primary.start()
    assert run_until_logged(system, replica, "Successful partial resynchronization") == at(times_ms[-1] + 1000)
    # The snapshot of the stopped primary contains its replication ID and offset.
    assert synchronizations(system, primary) == (0, 1)
    assert pipeline(system, primary, ("INCR", "key"), ("WAIT", 1, 0)) == [2, 1]
    assert system.call(replica, "GET", "key") == b"2"


def test_keys_that_expire_while_the_primary_is_down_are_deleted_on_its_replica(nodes):
    system, primary, replica = nodes()
    demand(system, primary, "SET", "stays", 1)
    demand(system, primary, "SET", "expires", 1, "PX", 3000)
    stop(system, primary)
    system.world.run(3000)
    assert pipeline(system, replica, ("GET", "expires"), ("DBSIZE",)) == [None, 2]
    primary.start()
    system.wait_until_whole()
    # The primary changes nothing while it waits for replicas that may have newer data.
    system.world.run(primary.server.config.replica_recovery_wait)
    assert (system.call(replica, "DBSIZE"), synchronizations(system, primary)) == (1, (0, 1))


def test_a_primary_that_is_stopped_leaves_nothing_behind(nodes):
    system, primary, replica = nodes()
    replica.pause()
    fill(system, primary, 2)
    demand(system, primary, "SET", "short", "lived", "PX", 300)
    primary.terminate()
    run_until_logged(system, primary, "Waiting for replicas")
    before = int(system.info(primary)["master_repl_offset"])
    system.world.run(1500)
    # A ping is in the stream, and a key has expired. The snapshot must have the offset of both.
    assert int(system.info(primary)["master_repl_offset"]) > before
    assert system.call(primary, "GET", "short") is None
    replica.resume()
    system.expect(lambda: primary.exit_status == 0, "the end", 200)
    assert system.call(replica, "STRLEN", "large:19") == 100_000
    primary.start()
    system.wait_until_whole()
    assert synchronizations(system, primary) == (0, 1)


def test_a_primary_that_is_killed_before_its_first_save_point_gets_its_data_back(nodes):
    system, primary, _ = nodes()
    assert pipeline(system, primary, ("SET", "key", 1), ("WAIT", 1, 0)) == [b"OK", 1]
    primary.kill()
    primary.start()
    assert system.call(primary, "GET", "key") == b"1"
    assert len(logged_at(primary, "Taken the newer data of replica")) == 1


@pytest.mark.parametrize("absence", ["pause", "clock"])
def test_a_restarted_primary_counts_only_its_running_time_as_the_wait_for_replicas(simulate, absence):
    system = simulate(Deployment(mode="async", sentinels=0, appendfsync=""))
    primary, replica = system.nodes
    assert system.call(primary, "SET", "k", "v") == b"OK"
    system.expect(lambda: system.call(replica, "GET", "k") == b"v", "the copy")
    primary.kill()
    system.world.run(750)
    primary.start()
    system.world.run(20)
    if absence == "pause":
        primary.pause()
        system.world.run(2000)
        primary.resume()
    else:
        primary.clock.offset_ms += 30_000
    assert system.call(primary, "GET", "k") == b"v"


@pytest.mark.parametrize("has_copied", [True, False])
def test_a_primary_waits_again_after_it_has_tried_to_take_newer_data(simulate, has_copied):
    """It has refused the other replicas meanwhile, and they may have more."""
    system = simulate(Deployment(mode="async", sentinels=0, replicas=2, appendfsync="no"))
    primary, stale, current = system.nodes
    for replica, value in ((stale, b"1"), (current, b"2")):
        demand(system, primary, "SET", "k", value)
        system.world.run(200)
        assert system.call(replica, "GET", "k") == value
        replica.kill()
    primary.lose_power(loses_all_unsynced=True)
    primary.start()
    system.world.run(800)
    heal = system.world.network.delay(stale.address, 30)
    stale.start()
    run_until_logged(system, primary, "Taking the newer data")
    if not has_copied:
        stale.kill()
    run_until_logged(system, primary, "Taken the newer data" if has_copied else "Continuing without the data")
    heal()
    system.world.run(300)
    current.start()
    assert system.call(primary, "GET", "k", limit_ms=10_000) == b"2"


def test_a_primary_takes_newer_data_also_after_several_restarts(simulate):
    system = simulate(Deployment(mode="async", sentinels=0, appendfsync="no"))
    primary, replica = system.nodes
    assert system.call(primary, "SET", "k", "v") == b"OK"
    system.expect(lambda: system.call(replica, "GET", "k") == b"v", "the copy")
    replica.pause()
    primary.lose_power(loses_all_unsynced=True)
    for _ in range(3):
        primary.start()
        system.world.run(700)
        primary.kill()
    primary.start()
    replica.resume()
    assert system.call(primary, "GET", "k") == b"v"
    assert any("Taken the newer data" in line for line in primary.log())


@pytest.mark.parametrize("appendfsync", ["", "everysec"])
def test_a_restarted_replica_leaves_the_expiry_of_loaded_keys_to_its_primary(simulate, appendfsync):
    system = simulate(Deployment(mode="async", sentinels=0, appendfsync=appendfsync))
    primary, replica = system.nodes
    assert system.call(primary, "SET", "k", "v", "PX", 3000) == b"OK"
    system.expect(lambda: system.call(replica, "GET", "k") == b"v", "the copy")
    system.call(replica, "BGREWRITEAOF" if appendfsync else "BGSAVE")
    system.world.run(1000)
    replica.kill()
    assert system.call(primary, "PERSIST", "k") == 1
    heal = system.world.cut([replica], [primary])
    system.world.run(3000)
    replica.start()
    system.world.run(500)
    heal()
    system.wait_until_whole()
    system.world.run(100)
    assert system.call(replica, "GET", "k") == b"v"


def test_a_replica_that_continues_gets_the_writes_of_that_moment_before_their_replies_leave(nodes):
    system, primary, replica = nodes()
    history = primary.server.replication.history
    replica.kill()
    system.world.run(100)
    operator, sent_to, followers = system.operator, [], []

    async def exchange():
        async with operator.connection(primary) as writer, operator.connection(primary) as follower:
            assert (await writer.call("PING"), await follower.call("PING")) == (b"PONG", b"PONG")
            for socket in primary.interface.connections():
                socket.send_watcher = lambda fd=socket.fd: sent_to.append(fd)
            primary.pause()
            await writer.send(encode_request(["SET", "k", "v"]))
            await operator.sleep(MESSAGES_MS)
            await follower.send(encode_request(["PSYNC", history.id, history.offset + 1]))
            await operator.sleep(MESSAGES_MS)
            primary.resume()
            assert await writer.receive() == b"OK"
            followers.extend(each.client.fd for each in primary.server.replication.replicas.connected)

    operator.begin(exchange())
    system.expect(lambda: followers, "the reply")
    assert sent_to[:1] == followers


def test_a_cluster_hides_a_replica_only_when_it_reports_that_it_loads(simulate, monkeypatch):
    system = simulate(Deployment(shards=1, settings={"repl-backlog-size": 16384}))
    primary, replica = system.nodes
    monkeypatch.setattr(ReceivedSnapshot, "sync", lambda self: replica.host.sleep(3))
    demand(system, replica, "CONFIG", "SET", "key-load-delay", 1_000_000)
    writes = [("SET", f"{{a}}{number}", "x" * 100_000) for number in range(4)]
    pipeline(system, primary, ("MULTI",), ("CLIENT", "KILL", "TYPE", "replica"), *writes, ("EXEC",))
    system.expect(lambda: primary.state.nodes[replica.state.myself.id].is_loading, "the announcement")
    assert system.info(replica)["loading"] == "1"


@pytest.mark.parametrize(
    "step",
    [
        "partial synchronization: the primary has accepted it",
        "full synchronization: the primary has taken the snapshot",
    ],
)
def test_a_replica_that_waits_for_an_answer_notices_that_the_host_of_its_primary_has_restarted(simulate, step):
    system = simulate(Deployment(sentinels=0, mode="async", appendfsync="always", settings={"repl-timeout": 60}))
    primary, replica = system.nodes
    demand(system, primary, "SET", "key", 1)
    system.world.step_watchers.append(lambda _, reached: reached == step and primary.lose_power())
    if step.startswith("full"):
        detach(system, replica)
        follow(system, replica, primary)
    else:
        assert system.call(replica, "CLIENT", "KILL", "TYPE", "master") == 1
    system.expect(lambda: not primary.is_running, "the power failure")
    system.world.step_watchers.pop()
    system.world.run(3000)
    primary.start()
    system.expect(lambda: not system.defect(), "a new link", 10_000)
