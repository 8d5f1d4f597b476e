"""Synchronous replication with real nodes and sentinels. tests/simulation/failover has the rarer failures."""

import shutil

import attrs
import pytest

from tests.support.processes import attempt, saved_watermark, wait_until
from trivet_deploy import LocalCluster, LocalSentinels, LocalServer
from trivet_node.server.synchronous.machine.identity import encode_state, parse_state
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long

PATIENCE_S = 60


class Shard:
    """Two nodes, and a counter that must never go back."""

    def __init__(self, group):
        self.group = group
        self.nodes = [server for server in group.servers if not server.is_sentinel]
        self.sentinels = [server for server in group.servers if server.is_sentinel]
        self.count = 0

    def settle(self):
        """Return the primary and the replica, when both are members."""
        self.group.restore()
        for node in self.nodes:
            expect(node, sync_state="active", sync_members="2", sync_is_member="1")
            # A full synchronization starts a rewrite, which replaces the files that tests copy.
            expect(node, aof_rewrite_in_progress="0", aof_rewrite_scheduled="0")
        primary, replica = sorted(self.nodes, key=lambda node: info(node)["role"])
        self.write(primary)
        return primary, replica

    def write(self, node):
        count = wait_until(lambda: attempt(node, "INCR", "counter"), PATIENCE_S, f"a write on {node.name}")
        assert count > self.count
        self.count = count

    def write_and_report(self, node):
        """Write, and wait until the sentinels have saved that the shard has come so far."""
        offset = int(info(node)["master_repl_offset"])
        self.write(node)
        folders = [each.folder for each in self.sentinels]
        wait_until(lambda: min(map(saved_watermark, folders)) > offset, PATIENCE_S, "the watermarks")

    def kill(self, *nodes):
        # No node may react to the end of another one.
        for act in (self.group.pause, self.group.kill):
            for node in nodes:
                act(node.address.port)


def info(node):
    return info_fields(wait_until(lambda: attempt(node, "INFO", "replication", "persistence"), PATIENCE_S, "INFO"))


def expect(node, **fields):
    wait_until(lambda: all(info(node).get(name) == text for name, text in fields.items()), PATIENCE_S, str(fields))


def state_file(node):
    (path,) = node.folder.glob("*.in-sync")
    return path


def reboot(node):
    saved = parse_state(state_file(node).read_text())
    state_file(node).write_text(encode_state(attrs.evolve(saved, boot_id="an earlier boot")))


@pytest.fixture(scope="module", params=["sentinels", "cluster"])
def running(request):
    options = {"sync": True, "down_after_ms": 2000}
    group = LocalCluster(primaries=1, **options) if request.param == "cluster" else LocalSentinels(**options)
    with group:
        yield Shard(group)


@pytest.fixture
def shard(running, request):
    yield running
    for name, text in running.group.new_logs().items():
        request.node.add_report_section("teardown", name, text)


def test_either_node_serves_alone(shard):
    primary, replica = shard.settle()
    shard.kill(primary)
    shard.write(replica)
    expect(replica, sync_members="1")
    primary, replica = shard.settle()
    shard.kill(replica)
    shard.write(primary)


def test_a_member_takes_over_from_a_primary_whose_files_are_an_old_copy(shard, tmp_path):
    primary, replica = shard.settle()
    shutil.copytree(primary.folder / "appendonlydir", tmp_path / "copy")
    shard.write_and_report(primary)
    shard.kill(primary, replica)
    shutil.rmtree(primary.folder / "appendonlydir")
    shutil.copytree(tmp_path / "copy", primary.folder / "appendonlydir")
    shard.group.restart(primary.address.port)
    expect(primary, sync_state="waiting", sync_is_member="0")
    shard.group.restart(replica.address.port)
    shard.write(replica)


def test_a_replica_whose_folder_is_overwritten_by_an_old_copy_waits_for_its_primary(shard, tmp_path):
    primary, replica = shard.settle()
    shutil.copytree(replica.folder, tmp_path / "copy")
    shard.write_and_report(primary)
    shard.kill(primary, replica)
    shutil.copytree(tmp_path / "copy", replica.folder, dirs_exist_ok=True)
    shard.group.restart(replica.address.port)
    expect(replica, sync_state="waiting", sync_is_member="0")
    shard.group.restart(primary.address.port)
    shard.write(primary)


def test_a_shard_serves_without_sentinels_and_survives_a_restart_of_everything(shard):
    primary, _ = shard.settle()
    data_ids = [info(node)["sync_data_id"] for node in shard.nodes]
    shard.kill(*shard.sentinels)
    shard.write(primary)
    for node in shard.nodes:
        attempt(node, "SHUTDOWN", "NOW")
        wait_until(lambda node=node: not node.process.is_running(), PATIENCE_S, "the end")
        reboot(node)
    shard.settle()
    assert [info(node)["sync_data_id"] for node in shard.nodes] == data_ids


@pytest.mark.needs("redis-server")
def test_a_redis_server_follows_but_is_never_promoted():
    with (
        LocalSentinels(replicas=1, sync=True, password="secret") as group,
        LocalServer(server="redis-server", password="secret") as other,
    ):
        shard, (follower,) = Shard(group), other.servers
        primary, replica = shard.settle()
        follower.call("CONFIG", "SET", "masterauth", "secret", "replica-priority", 1)
        follower.call("REPLICAOF", primary.address.host, primary.address.port)
        expect(follower, master_link_status="up")
        expect(primary, sync_members="2", connected_slaves="2")
        request = ("SENTINEL", "REPLICAS", group.service_name)
        wait_until(lambda: all(len(attempt(one, *request) or []) == 2 for one in shard.sentinels), PATIENCE_S, "both")
        shard.kill(primary)
        shard.write(replica)
        assert info(follower)["role"] == "slave"


def test_a_setup_that_cannot_keep_the_promise_is_refused():
    with LocalServer(settings={"appendonly": "no"}) as group:
        (node,) = group.servers
        with pytest.raises(ErrorReply, match="needs 'appendonly yes'"):
            node.call("CONFIG", "SET", "replication-mode", "sync")
        with pytest.raises(ErrorReply, match="needs 3 sentinels"):
            node.call("CONFIG", "SET", "replication-mode", "sync", "appendonly", "yes")
        for text in ("", "[]", "{}", "[" * 5000):
            with pytest.raises(ErrorReply, match="Invalid greeting"):
                node.call("REPLCONF", "in-sync", text)
        assert info(node)["replication_mode"] == "async"
        assert node.call("INCR", "counter") == 1
