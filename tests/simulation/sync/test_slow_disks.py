"""A slow disk delays the writes that wait for it, and nothing else. Only a disk that hangs counts as failed."""

import errno
import zlib

import pytest

from tests.simulation.operating import send
from tests.simulation.sync.stage import REACTION_MS, REPLY_MS, Stage, leads
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, Deployment
from trivet_deploy.servers.simulated_host.disk import SimulatedDisk
from trivet_deploy.servers.simulated_host.errors import os_error
from trivet_deploy.servers.simulated_host.process import SimulatedHost
from trivet_node.persistence.aof import HANG_MS
from trivet_node.server.synchronous.machine.held_replies import HELD_MAX_BYTES

pytestmark = pytest.mark.long

DURABLE = Deployment(appendfsync="always")
SHAPES = {
    "group": DURABLE,
    "cluster": Deployment(3, appendfsync="always"),
    "asynchronous group": Deployment(mode="async", appendfsync="always"),
    "asynchronous cluster": Deployment(3, sentinels=0, mode="async", appendfsync="always"),
    "single node": Deployment(replicas=0, sentinels=0, mode="async", appendfsync="always"),
}
UPHEAVALS = ("+sdown", "role: ", "has removed a member", "Closing the")
MB = 1 << 20


class Caller:
    """Sends one request after the other, and has the time that each has taken."""

    def __init__(self, system, node, *request, pause_ms=0):
        self.times_ms, self.replies = [], []
        self.is_stopping = False
        system.operator.begin(self._call(system, node, request, pause_ms))

    async def _call(self, system, node, request, pause_ms):
        async with system.operator.connection(node) as connection:
            while not self.is_stopping:
                began_ms = system.world.now_ms
                self.replies.append(await connection.call(*request))
                self.times_ms.append(system.world.now_ms - began_ms)
                await system.operator.sleep(pause_ms)


def slow_down(system, sync_ms):
    for server in system.servers:
        server.storage.sync_ms = sync_ms


def logged_since(system, since_ms, *texts):
    return [
        line for line in system.world.timeline if line.time_ms > since_ms and any(map(line.text.__contains__, texts))
    ]


def test_a_replica_stores_the_writes_of_many_clients_with_few_fsyncs(simulate):
    stage = Stage(simulate(DURABLE))
    system, world = stage.system, stage.system.world
    for node in system.nodes:
        node.storage.sync_ms = 20
    # An fsync for each 16 KB would take the replica almost two seconds.
    pipelines = [[("SET", f"{client}:{number}", "x" * 1000) for number in range(15)] for client in range(100)]
    replies = [send(system, stage.primary, *each) for each in pipelines]
    started_ms = world.now_ms
    stage.expect(lambda: sum(map(len, replies)) == 1500, "all replies")
    assert {reply for each in replies for reply, _ in each} == {b"OK"}
    assert world.now_ms - started_ms < 500
    assert stage.info(stage.primary)["sync_members"] == "2"
    stage.primary.kill()
    stage.expect(lambda: leads(stage.replica), "a failover")
    assert stage.call(stage.replica, "DBSIZE") == 1 + 1500


@pytest.mark.parametrize(
    ("shape", "sync_ms"), [*[(shape, 800) for shape in SHAPES], ("group", 120), ("group", 2000), ("single node", 120)]
)
def test_writes_wait_for_two_fsyncs_and_reads_for_none_and_no_role_changes(simulate, shape, sync_ms):
    system = simulate(SHAPES[shape])
    # The sentinels find each other meanwhile.
    system.world.run(3000)
    primary, since_ms = system.shards[0][0], system.world.now_ms
    slow_down(system, sync_ms)
    writers = [Caller(system, primary, "INCR", f"{{b}}{pause_ms}", pause_ms=pause_ms) for pause_ms in (0, 70)]
    readers = [Caller(system, node, *request, pause_ms=30) for node, request in reads_of(system)]
    system.world.run(12_000)
    assert not logged_since(system, since_ms, *UPHEAVALS)
    for writer in writers:
        assert writer.replies == list(range(1, len(writer.replies) + 1))
        assert len(writer.replies) >= 2
        # The primary and the member can begin their fsyncs at different times.
        assert sync_ms <= min(writer.times_ms) <= max(writer.times_ms) < 2 * sync_ms + REPLY_MS
    for reader in readers:
        assert len(reader.replies) > 300
        assert max(reader.times_ms) < REPLY_MS


def reads_of(system):
    primary = system.shards[0][0]
    return [(primary, ("GET", "{b}other")), *[(node, ("PING",)) for node in system.shards[0]]]


@pytest.mark.parametrize("shape", ["group", "cluster"])
def test_an_idle_shard_keeps_its_roles(simulate, shape):
    system = simulate(SHAPES[shape])
    since_ms = system.world.now_ms
    slow_down(system, 800)
    system.world.run(30_000)
    assert not logged_since(system, since_ms, *UPHEAVALS)


@pytest.mark.parametrize("shape", ["group", "asynchronous cluster", "single node"])
def test_an_automatic_rewrite_delays_no_read_and_changes_no_role(simulate, monkeypatch, shape):
    # The snapshot's note names the time of each new base file.
    monkeypatch.setattr(SimulatedDisk, "modified_s", lambda _, path: float(zlib.crc32(path.name.encode())))
    system = simulate(SHAPES[shape])
    primary, since_ms = system.shards[0][0], system.world.now_ms
    for node in system.shards[0]:
        system.call(node, "CONFIG", "SET", "auto-aof-rewrite-min-size", 10_000, "aof-history-seconds", 3600)
    slow_down(system, 800)
    writer = Caller(system, primary, "APPEND", "{b}text", "x" * 6000)
    readers = [Caller(system, node, *request, pause_ms=30) for node, request in reads_of(system)]
    system.expect(
        lambda: (
            {line.source for line in logged_since(system, since_ms, "the new base is in use")}
            == {node.name for node in system.shards[0]}
        ),
        "the rewrites",
    )
    system.world.run(3000)
    assert not logged_since(system, since_ms, *UPHEAVALS)
    assert max(max(reader.times_ms) for reader in readers) < REPLY_MS
    for caller in (writer, *readers):
        caller.is_stopping = True
    slow_down(system, 0)
    system.world.run(3000)
    for node in system.shards[0]:
        node.lose_power(loses_all_unsynced=True)
    system.heal()
    system.wait_until_whole()
    (primary,) = [node for node in system.shards[0] if node.is_primary]
    assert system.call(primary, "STRLEN", "{b}text") == writer.replies[-1]


@pytest.mark.parametrize("command", ["BGREWRITEAOF", "BGSAVE", "CONFIG REWRITE"])
@pytest.mark.parametrize(
    ("shape", "role"), [("group", "primary"), ("group", "replica"), ("asynchronous cluster", "primary")]
)
def test_a_command_that_waits_for_the_disk_changes_no_role(simulate, shape, role, command):
    stage = Stage(simulate(SHAPES[shape]))
    since_ms = stage.system.world.now_ms
    slow_down(stage.system, 800)
    writer = Caller(stage.system, stage.primary, "INCR", "{b}n")
    stage.call(getattr(stage, role), *command.split(), limit_ms=10_000)
    stage.run(12_000)
    assert not logged_since(stage.system, since_ms, *UPHEAVALS)
    assert writer.replies == list(range(1, len(writer.replies) + 1))


@pytest.mark.parametrize("sync_ms", [5, 100])
@pytest.mark.parametrize("shape", ["cluster", "asynchronous cluster"])
def test_the_writes_that_wait_for_the_disk_get_their_replies_in_a_handover(simulate, shape, sync_ms):
    system = simulate(SHAPES[shape])
    primary, replica = system.shards[0]
    slow_down(system, sync_ms)
    writers = [Caller(system, primary, "INCR", "b", pause_ms=pause_ms) for pause_ms in range(6)]
    system.world.run(1000)
    system.call(replica, "CLUSTER", "FAILOVER")
    system.expect(lambda: all(str(each.replies[-1]).startswith("MOVED") for each in writers), "the redirections")
    counts = sorted(reply for each in writers for reply in each.replies if isinstance(reply, int))
    assert counts == list(range(1, int(system.call(replica, "GET", "b")) + 1))


@pytest.mark.parametrize("fault", ["full", "hanging"])
def test_a_replica_with_a_failed_disk_answers_reads(simulate, fault):
    system = simulate(SHAPES["asynchronous group"])
    primary, replica = system.nodes
    if fault == "full":
        replica.storage.write_error = errno.ENOSPC
    else:
        replica.storage.sync_ms = 4 * HANG_MS
    system.call(primary, "SET", "k", "v" * 200)
    system.world.run(REPLY_MS)
    assert [system.call(replica, *each, limit_ms=REPLY_MS) for each in (("STRLEN", "k"), ("DBSIZE",))] == [200, 1]


def test_a_subscriber_on_another_node_hears_of_no_write_that_the_disk_lacks(simulate):
    system = simulate(SHAPES["asynchronous cluster"])
    primary, other = system.shards[0][0], system.shards[1][0]
    heard = []

    async def listen():
        async with system.operator.connection(other) as connection:
            await connection.call("SUBSCRIBE", "news")
            heard.append(await connection.receive())

    system.operator.begin(listen())
    system.world.run(REPLY_MS)
    primary.storage.sync_ms = 10 * REPLY_MS
    send(system, primary, ("SET", "b", 1), ("PUBLISH", "news", "written"))
    system.world.run(9 * REPLY_MS)
    assert not heard
    system.expect(lambda: heard, "the message")


@pytest.mark.parametrize("shape", ["group", "cluster"])
def test_a_failover_takes_at_most_eight_fsyncs_in_a_row(simulate, monkeypatch, shape):
    """Each fsync takes the same time here, even if another one runs."""
    system, sync_ms = simulate(SHAPES[shape]), 100
    primary, replica = system.shards[0]
    system.world.run(3000)
    monkeypatch.setattr(SimulatedHost, "_wait_for_sync_s", lambda _, duration_ms: duration_ms / 1000)
    slow_down(system, sync_ms)
    killed_ms = system.world.now_ms
    primary.kill()
    assert system.world.run_until(lambda: system.call(replica, "SET", "b", 1) == b"OK", 30 * sync_ms, 5)
    assert system.world.now_ms - killed_ms < 8 * sync_ms + REPLY_MS


def hang(stage, node):
    """Let the next fsync of a node take long, and no later one."""
    node.storage.sync_ms = 4 * HANG_MS
    write = stage.append(stage.primary)
    node.storage.sync_ms = 0
    return write


@pytest.mark.parametrize("shape", ["group", "asynchronous group", "asynchronous cluster"])
def test_a_primary_whose_disk_hangs_is_replaced(simulate, shape):
    stage = Stage(simulate(SHAPES[shape]))
    _, replica = stage.system.shards[0]
    write = hang(stage, stage.primary)
    stage.append(stage.primary)
    stage.run(HANG_MS - DOWN_AFTER_MS / 2)
    assert not replica.is_primary
    assert stage.system.world.run_until(lambda: replica.is_primary, 3 * REACTION_MS)
    assert not write.succeeded
    stage.write(replica)
    stage.check()


def test_a_member_whose_disk_hangs_is_removed_and_returns(simulate):
    stage = Stage(simulate(DURABLE))
    hang(stage, stage.replica)
    stage.run(HANG_MS - DOWN_AFTER_MS / 2)
    assert stage.info(stage.primary)["sync_members"] == "2"
    assert stage.system.world.run_until(lambda: stage.has_logged("has removed a member"), REACTION_MS)
    stage.write(stage.primary)
    stage.check()


def test_a_node_that_nobody_can_replace_waits_for_its_disk(simulate):
    system = simulate(SHAPES["single node"])
    (node,) = system.nodes
    node.storage.sync_ms = 2 * HANG_MS
    assert system.call(node, "SET", "k", "v", limit_ms=5 * HANG_MS) == b"OK"


def test_a_pause_of_the_process_is_no_hanging_disk(simulate):
    stage = Stage(simulate(SHAPES["asynchronous group"]))
    stage.primary.storage.sync_ms = 2 * HANG_MS + 1000
    stage.append(stage.primary)
    for server in stage.system.servers:
        server.pause()
    stage.run(2 * HANG_MS)
    for server in stage.system.servers:
        server.resume()
    stage.run(900)
    assert not stage.has_logged("counts as failed")


@pytest.mark.parametrize("shape", ["group", "single node"])
def test_many_large_writes_wait_in_their_sockets(simulate, shape):
    system = simulate(SHAPES[shape])
    primary, since_ms, count = system.nodes[0], system.world.now_ms, 40
    slow_down(system, 200)
    replies = [send(system, primary, ("SET", "k", bytes([65 + number]) * MB)) for number in range(count)]
    waiting = []

    def has_all_replies():
        waiting.append(primary.server.keyspace.dirty - sum(map(len, replies)))
        return all(replies)

    dirty = primary.server.keyspace.dirty
    assert system.world.run_until(has_all_replies, 30_000, 5)
    assert {reply for ((reply, _),) in replies} == {b"OK"}
    # One fsync runs, and the writes for the next one wait.
    assert max(waiting) - dirty <= 2 * (HELD_MAX_BYTES // MB + 1)
    assert not logged_since(system, since_ms, *UPHEAVALS)


def test_a_node_that_gets_no_thread_syncs_without_one_until_it_gets_one(simulate, monkeypatch):
    def refuse(_):
        raise os_error(errno.EAGAIN)

    with monkeypatch.context() as patch:
        patch.setattr(SimulatedHost, "open_disk_thread", refuse)
        stage = Stage(simulate(DURABLE))
        assert stage.append(stage.primary).succeeded
        stage.primary.lose_power(loses_all_unsynced=True)
        stage.replica.kill()
        stage.check()
    (primary,) = [node for node in stage.system.nodes if leads(node)]
    primary.storage.sync_ms = 10 * REPLY_MS
    stage.append(primary)
    assert stage.call(primary, "EXISTS", "other", limit_ms=REPLY_MS) == 0
