"""With `replication-mode sync`: every way to a new primary, and every way to lose files."""

import pytest

from tests.simulation.operating import KEY, configure, demand, logged_at, run_until_info
from tests.simulation.persistence.stored_files import voters_know
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.disk import HOME
from trivet_node.server.state import CHECK_LOADING

pytestmark = pytest.mark.long


class Shard:
    """Two members, and a counter that must never go back."""

    def __init__(self, system):
        self.system = system
        self.count = 0

    def settle(self):
        """Start all servers. Return the primary and the replica, when both are members."""
        self.system.heal()
        self.system.wait_until_whole()
        for node in self.system.nodes:
            # A full synchronization starts a rewrite, which replaces the files that tests copy and cut.
            run_until_info(self.system, node, aof_rewrite_in_progress="0", aof_rewrite_scheduled="0")
        replica, primary = sorted(self.system.nodes, key=lambda node: node.is_primary)
        self.write(primary)
        return primary, replica

    def is_written(self, node):
        count = self.system.call(node, "INCR", KEY)
        if isinstance(count, int):
            assert count > self.count
            self.count = count
        return isinstance(count, int)

    def write(self, node):
        self.system.expect(lambda: self.is_written(node), f"a write on {node.name}")

    def promote(self, node):
        request = ("CLUSTER", "FAILOVER", "TAKEOVER") if self.system.shape.shards else ("REPLICAOF", "NO", "ONE")
        return self.system.call(node, *request)


@pytest.fixture(params=[Deployment(), Deployment(shards=1)], ids=["sentinels", "cluster"])
def system(simulate, request):
    return simulate(request.param)


@pytest.fixture
def shard(system):
    return Shard(system)


def kill(*servers):
    for server in servers:
        server.kill()


def data_files(node):
    return {path: data for path, data in node.storage.files().items() if path.startswith("appendonlydir/")}


def put_back(node, files):
    node.storage.remove("appendonlydir")
    for path, data in files.items():
        node.storage.put(path, data)


def state_file(node):
    (path,) = [path for path in node.storage.files() if path.endswith(".in-sync")]
    return path


def test_commands_change_the_primary_through_the_sentinels(system, shard):
    primary, replica = shard.settle()
    assert shard.promote(replica) == b"OK"
    shard.write(replica)
    assert not shard.is_written(primary)
    primary, replica = shard.settle()
    if system.shape.shards:
        demand(system, replica, "CLUSTER", "FAILOVER")
    else:
        assert "primary of an in-sync set" in str(system.call(primary, "REPLICAOF", replica.address, replica.port))
        demand(system, primary, "FAILOVER")
    shard.write(replica)


@pytest.mark.release
def test_a_primary_hands_over_before_it_ends(system, shard):
    primary, replica = shard.settle()
    configure(system, [primary], "shutdown-on-sigterm", "failover")
    primary.terminate()
    system.expect(lambda: primary.exit_status == 0, "the end")
    assert len(logged_at(primary, "A replica has taken over")) == 1
    assert shard.is_written(replica)


@pytest.mark.release
def test_only_an_operator_promotes_a_node_that_is_no_member(system, shard):
    primary, replica = shard.settle()
    replica.kill()
    shard.write(primary)
    primary.kill()
    replica.start()
    system.world.run(5000)
    fields = system.info(replica)
    assert (fields["sync_state"], fields["sync_is_member"]) == ("waiting", "0")
    assert f"{primary.address}:{primary.port}" in fields["sync_reason"]
    assert "no member" in str(shard.promote(replica))
    demand(system, replica, "FAILOVER", "ACCEPT-LOSS")
    shard.count -= 1
    shard.write(replica)
    assert len(logged_at(replica, "are lost, if there were any")) == 1


@pytest.mark.release
@pytest.mark.parametrize("loss", ["data", "everything", "copy"])
def test_a_member_takes_over_from_a_primary_that_has_lost_files(system, shard, loss):
    primary, replica = shard.settle()
    copy = data_files(primary)
    shard.write(primary)
    system.expect(lambda: voters_know(system, primary), "the report to the voters", 200)
    kill(primary, replica)
    put_back(primary, copy if loss == "copy" else {})
    if loss == "everything":
        primary.storage.remove(state_file(primary))
    primary.start()
    run_until_info(system, primary, sync_state="waiting", sync_is_member="0")
    replica.start()
    shard.write(replica)


@pytest.mark.release
def test_a_member_takes_over_from_a_primary_whose_file_was_cut_unnoticed(system, shard):
    primary, replica = shard.settle()
    earlier = data_files(primary)
    shard.write(primary)
    kill(*system.sentinels, primary)
    cut(primary, earlier)
    primary.start()
    run_until_info(system, replica, sync_state="promoting")
    system.heal()
    shard.write(replica)


def cut(node, earlier):
    """Shorten the files in place, so that they keep their identities."""
    for path, data in earlier.items():
        del node.storage.find(HOME / path).data[len(data) :]


@pytest.mark.release
def test_the_longest_history_wins_after_a_power_failure(system, shard):
    primary, replica = shard.settle()
    primary.storage.sync_all()
    shard.write(primary)
    replica.storage.sync_all()
    for node in (primary, replica):
        node.lose_power(loses_all_unsynced=True)
    primary.start()
    reason = f"waiting for the data of {replica.address}:{replica.port}"
    run_until_info(system, primary, sync_state="waiting", sync_reason=reason)
    replica.start()
    shard.write(replica)


@pytest.mark.release
def test_a_refused_start_leaves_the_only_member_a_member(system, shard):
    primary, replica = shard.settle()
    replica.kill()
    shard.write(primary)
    primary.terminate()
    system.expect(lambda: primary.exit_status == 0, "the end")
    path = state_file(primary)
    saved = primary.storage.files()[path]
    primary.storage.put(path, b"damaged")
    primary.start()
    system.expect(lambda: primary.exit_status == 1, "a refusal")
    # Requests that arrive in its last moment must not run.
    assert primary.server.checks & CHECK_LOADING
    primary.storage.put(path, saved)
    primary.start()
    shard.write(primary)


@pytest.mark.release
def test_min_replicas_to_write_counts_members(system, shard):
    primary, replica = shard.settle()
    configure(system, [primary], "min-replicas-to-write", 1)
    replica.pause()
    assert not shard.is_written(primary)
    run_until_info(system, primary, sync_members="1")
    assert str(system.call(primary, "INCR", KEY)).startswith("NOREPLICAS")


@pytest.mark.release
def test_the_mode_switches_both_ways(system, shard):
    primary, replica = shard.settle()
    assert "appendonly yes" in str(
        system.call(primary, "CONFIG", "SET", "replication-mode", "async", "appendonly", "no")
    )
    for node in (primary, replica):
        configure(system, [node], "replication-mode", "async")
        run_until_info(system, node, sync_state=None)
    shard.write(primary)
    configure(system, (primary, replica), "replication-mode", "sync")
    shard.settle()


def test_a_member_that_has_just_connected_takes_over(simulate):
    """Its failed attempts have made it wait longer between connections than the primary waits for a member."""
    system = simulate(Deployment())
    primary, replica = system.nodes
    demand(system, primary, "ACL", "SETUSER", "default", "-psync")
    system.call(primary, "CLIENT", "KILL", "TYPE", "replica")
    system.world.run(3000)
    demand(system, primary, "ACL", "SETUSER", "default", "+psync")
    system.expect(lambda: len(primary.server.synchronous.in_sync.members()) == 2, "the replica to be a member")
    demand(system, primary, "FAILOVER")
    system.world.run(2000)
    assert logged_at(primary, "aborted") == []
    assert replica.is_primary
