"""Servers that are joined as those of Redis are, and name no replication mode, lose no acknowledged write."""

import contextlib
import time

import pytest

from tests.support.cluster_processes import cli, is_ok
from tests.support.processes import (
    HOST,
    start_redis_sentinel,
    start_redis_server,
    start_sentinel,
    start_trivet_node,
    wait_until,
)
from tests.support.servers import info, paused, replicate
from tests.support.writer import Writer
from trivet_wire.reply_parsing import as_dict

pytestmark = [pytest.mark.long, pytest.mark.needs("redis-server")]

TIMEOUT_S = 30
# The default of `cluster-node-timeout`.
NODE_TIMEOUT_S = 15
# It belongs to the first of three primaries.
KEY = "b"


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def start_node(stack, tmp_path):
    return lambda *options: stack.enter_context(start_trivet_node(tmp_path, "--appendonly", "yes", *options))


@pytest.fixture
def watch(stack, tmp_path):
    def watch(primary, count=3, start=start_sentinel, down_after_ms=20_000):
        lines = (
            f"sentinel monitor mymaster {HOST} {primary.port} 2",
            f"sentinel down-after-milliseconds mymaster {down_after_ms}",
        )
        return [stack.enter_context(start(tmp_path, *lines)) for _ in range(count)]

    return watch


@pytest.fixture
def cluster(start_node):
    nodes = [start_node("--cluster-enabled", "yes") for _ in range(6)]
    manage("create", *map(address_of, nodes), "--cluster-replicas", 1, expected="All 16384 slots covered")
    wait_until(lambda: all(map(is_ok, nodes)), TIMEOUT_S, "the cluster is up")
    wait_for_members(*nodes)
    return nodes


def address_of(server):
    return f"{HOST}:{server.port}"


def id_of(node):
    return node.call("CLUSTER", "MYID").decode()


def manage(*arguments, expected):
    output = cli("--cluster", *arguments, "--cluster-yes")
    assert expected in output, output
    assert "ERR" not in output, output


def wait_for_members(*nodes):
    wanted = {"sync_state": "active", "sync_members": "2", "sync_is_member": "1"}.items()
    wait_until(lambda: all(wanted <= info(node).items() for node in nodes), TIMEOUT_S, "the shards are synchronous")


def wait_for_reason(primary, reason):
    wait_until(lambda: reason in info(primary).get("sync_reason", ""), TIMEOUT_S, f"the primary says: {reason}")
    assert info(primary)["replication_mode"] == "async"


def replica_of(primary, nodes):
    [replica] = [node for node in nodes if info(node).get("master_port") == str(primary.port)]
    return replica


def write_without(replica, primary):
    """Cut the replica off, write, and kill the primary."""
    with paused(replica):
        # Otherwise the replica's socket would take the writes.
        assert primary.call("CLIENT", "KILL", "TYPE", "replica") == 1
        assert [primary.call("INCR", KEY) for _ in range(100)][-1] == 100
        primary.kill()


def restart_and_read(primary, replica):
    primary.start()
    wait_until(lambda: "up" in [info(one).get("master_link_status") for one in (primary, replica)], TIMEOUT_S, "a link")
    [leader] = [node for node in (primary, replica) if info(node)["role"] == "master"]
    wait_until(lambda: not isinstance(leader.call("GET", KEY), Exception), TIMEOUT_S, "the shard serves")
    return leader.call("GET", KEY)


def test_sentinels_do_not_promote_a_replica_that_was_cut_off(start_node, watch):
    primary = start_node()
    replica = start_node("--replicaof", HOST, str(primary.port))
    sentinels = watch(primary, down_after_ms=2000)
    wait_for_members(primary, replica)
    write_without(replica, primary)

    def has_decided():
        return info(replica)["role"] == "master" or any("ACCEPT-LOSS" in each.log() for each in sentinels)

    wait_until(has_decided, TIMEOUT_S, "the sentinels promote the replica, or wait for the primary")
    assert restart_and_read(primary, replica) == b"100"


def test_a_cluster_does_not_promote_a_replica_that_was_cut_off(cluster):
    primary, replica = cluster[0], replica_of(cluster[0], cluster)
    write_without(replica, primary)
    wait_until(lambda: info(replica)["master_link_status"] == "down", TIMEOUT_S, "the replica misses its primary")
    # The node timeout would only lead to the same question.
    assert "FAILOVER ACCEPT-LOSS" in str(replica.call("CLUSTER", "FAILOVER", "FORCE"))
    assert restart_and_read(primary, replica) == b"100"


def test_a_cluster_that_redis_cli_has_changed_fails_over_at_once(cluster, start_node):
    primary, leaver, entry = cluster[0], replica_of(cluster[0], cluster), address_of(cluster[1])
    new = start_node("--cluster-enabled", "yes")
    with Writer(cluster[1].port) as writer:
        follow = ("--cluster-slave", "--cluster-master-id", id_of(primary))
        manage("add-node", address_of(new), entry, *follow, expected="New node added correctly")
        wait_until(lambda: info(new).get("sync_members") == "3", TIMEOUT_S, "the new node is a member")
        wait_until(lambda: "[OK] All nodes agree" in cli("--cluster", "check", entry), TIMEOUT_S, "gossip")
        move = ("--cluster-from", id_of(cluster[1]), "--cluster-to", id_of(primary), "--cluster-slots", 50)
        manage("reshard", entry, *move, expected="Moving slot")
        manage("del-node", entry, id_of(leaver), expected="CLUSTER RESET SOFT")
        wait_for_members(primary, new)
        wait_until(lambda: writer.failure or len(writer.expected) > 200, TIMEOUT_S, "enough writes")
        writer.stop()
        primary.kill()
        killed_s = time.monotonic()
        wait_until(lambda: new.call("SET", KEY, 1) == b"OK", TIMEOUT_S, "the new node takes over")
        assert time.monotonic() - killed_s < NODE_TIMEOUT_S / 2
        writer.check()


def test_a_shard_moves_to_redis_and_back(start_node, watch, stack, tmp_path):
    """The servers follow docs/migrating.md."""
    node = start_node()
    replica = start_node("--replicaof", HOST, str(node.port), "--replica-priority", "0")
    sentinels = watch(node)
    wait_for_members(node, replica)
    real = stack.enter_context(start_redis_server(tmp_path, "--repl-diskless-sync-delay", "0"))
    replicate(real, node.port)
    for count, (old, new) in enumerate([(node, real), (real, node)], start=1):

        def can_take_over(sentinel, new=new):
            replicas = map(as_dict, sentinel.call("SENTINEL", "REPLICAS", "mymaster"))
            wanted = {b"port": b"%d" % new.port, b"flags": b"slave", b"master-link-status": b"ok"}.items()
            return any(wanted <= each.items() for each in replicas)

        assert old.call("INCR", KEY) == count
        wait_until(lambda: all(map(can_take_over, sentinels)), TIMEOUT_S, "the sentinels know the new server")
        wait_until(lambda: sentinels[0].call("SENTINEL", "FAILOVER", "mymaster") == b"OK", TIMEOUT_S, "a failover")
        for follower in (old, replica):
            wanted = {"master_port": str(new.port), "master_link_status": "up"}.items()
            wait_until(lambda: wanted <= info(follower).items(), TIMEOUT_S, "the others follow")  # noqa: B023
    wait_for_reason(node, "is Redis")
    real.kill()
    wait_for_members(node, replica)
    assert node.call("INCR", KEY) == 3


def test_a_sentinel_of_redis_keeps_a_shard_asynchronous(start_node, watch):
    primary = start_node()
    [real] = watch(primary, 1, start_redis_sentinel)
    replica = start_node("--replicaof", HOST, str(primary.port))
    watch(primary)
    wait_for_reason(primary, "1 of its sentinels are those of Redis")
    real.kill()
    wait_for_members(primary, replica)
