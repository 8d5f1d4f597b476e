"""Steps wait for replicas that the client's topology does not show."""

import pytest

from tests.support.processes import call, wait_until
from trivet_client.sync import Client, ClusterClient
from trivet_client.sync.recipes import Lock, NotReplicated, WorkQueue
from trivet_deploy import LocalCluster, LocalSentinels

pytestmark = pytest.mark.long


def confirmations(client):
    with Lock(client, "a") as lease:
        return lease.replicas, WorkQueue(client, "a").enqueue("job").replicas


def wait_for_replica(primary):
    wait_until(lambda: any(int(offset) for *_, offset in call(primary.port, "ROLE")[2]), 20, "the replica reports")


def test_the_first_step_after_a_replica_rejoins_waits_for_it():
    with LocalCluster() as servers, ClusterClient.from_url(servers.url, retry_timeout_s=30) as client:
        with servers.primary_killed("a"):
            assert confirmations(client) == (0, 0)
        wait_for_replica(servers.primary_of("a"))
        assert confirmations(client) == (1, 1)
        assert client.xlen("queue:{a}") == 2


@pytest.mark.release
def test_an_unknown_replica_counts_also_when_it_is_silent():
    with LocalSentinels(down_after_ms=60_000) as servers, Client(servers.primary.host, servers.primary.port) as client:
        client.set("key", "moves the offset")
        wait_for_replica(servers.primary)
        assert confirmations(client) == (1, 1)
        replica = next(node for node in servers.nodes if node != servers.primary)
        with servers.paused(replica), pytest.raises(NotReplicated):
            WorkQueue(client.with_options(retry_timeout_s=4), "b").enqueue("job")
        assert confirmations(client) == (1, 1)
        assert client.xlen("queue:{a}") == 2


def test_steps_work_without_the_permission_for_info(server):
    assert server.call("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", "-info") == b"OK"
    try:
        with Client(*server.address, username="app", password="secret") as client:
            assert confirmations(client) == (0, 0)
    finally:
        server.call("ACL", "DELUSER", "app")
