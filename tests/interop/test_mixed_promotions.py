"""Sentinels and nodes of different versions, or of Redis, agree on who may be promoted."""

import pytest

from tests.releases.servers import TIMEOUT_S, cluster_of, running, server_of, wait_until_follows
from tests.releases.versions import CHECKOUT, RELEASES, install
from tests.support.processes import HOST, require_redis_server, start_redis_server, start_sentinel, wait_until
from tests.support.servers import info
from trivet_wire.reply_parsing import as_dict

pytestmark = pytest.mark.long


def group_of(sentinel):
    return next(map(as_dict, sentinel.call("SENTINEL", "MASTERS")), {})


def write(primary, replica, value):
    wait_until(lambda: primary.call("SET", "key", value) == b"OK", TIMEOUT_S, "the primary takes writes")
    offset = int(info(primary)["master_repl_offset"])
    wait_until(lambda: int(info(replica)["slave_repl_offset"]) >= offset, TIMEOUT_S, "the replica has the write")


def wait_for_replica(sentinel):
    def knows_it():
        name = group_of(sentinel).get(b"name")
        replicas = sentinel.call("SENTINEL", "REPLICAS", name) if name else []
        return [as_dict(each)[b"master-link-status"] for each in replicas] == [b"ok"]

    wait_until(knows_it, TIMEOUT_S, "the sentinel knows the replica")


@pytest.mark.release
@pytest.mark.parametrize("old_part", ["nodes", "sentinel"])
def test_a_shard_fails_over(old_part, tmp_path):
    release = install(RELEASES[-1])
    of_nodes, of_sentinel = (release, CHECKOUT) if old_part == "nodes" else (CHECKOUT, release)
    with cluster_of(of_nodes, tmp_path, 1, 1, "cluster-replica-no-failover yes") as nodes:
        primary, replica = nodes
        wait_until_follows(replica, primary)
        write(primary, replica, "kept")
        lines = (f"sentinel monitor-cluster c {HOST} {primary.port} 1", "sentinel down-after-milliseconds c 2000")
        with running(server_of(of_sentinel, "sentinel", tmp_path, *lines)) as (sentinel,):
            wait_for_replica(sentinel)
            primary.kill()
            wait_until(lambda: replica.call("GET", "key") == b"kept", TIMEOUT_S, "the replica serves")


def test_a_restarted_replica_of_redis_waits_for_its_primary(tmp_path):
    require_redis_server()
    files = ("--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0")
    with (
        start_redis_server(tmp_path, *files) as primary,
        start_redis_server(tmp_path, *files, "--replicaof", HOST, str(primary.port)) as replica,
    ):
        wait_until_follows(replica, primary)
        write(primary, replica, "old")
        lines = (f"monitor m {HOST} {primary.port} 1", "down-after-milliseconds m 2000", "outdated-replica-delay m 1")
        with start_sentinel(tmp_path, *(f"sentinel {line}" for line in lines)) as sentinel:
            wait_for_replica(sentinel)
            replica.kill()
            assert primary.call("SET", "key", "new") == b"OK"
            primary.kill()
            replica.start()
            wait_until(lambda: group_of(sentinel).get(b"wait-command"), TIMEOUT_S, "the sentinel waits")
            primary.start()
            wait_until(lambda: replica.call("GET", "key") == b"new", TIMEOUT_S, "the replica has the last write")
