"""The advice of `trivet cluster check` ends the problems that need faults of networks, clocks and disks."""

import time

import pytest

from tests.support.advice import address, advice_of, advised
from tests.support.commands import run_trivet
from tests.support.verdicts import pair_of, run, server_of
from trivet_deploy import LocalCluster, LocalSentinels, LocalServer

pytestmark = pytest.mark.release


def sentinels_of(group):
    return [server.address for server in group.servers if server.is_sentinel]


@pytest.fixture
def group():
    servers = LocalSentinels(server="simulated")
    servers.uses_clocks = True
    with servers:
        yield servers


def test_clocks_and_the_disk_of_a_sentinel(group):
    entry, replica = sentinels_of(group)[0], pair_of(group)[1].address
    group.set_clock(replica.port, 30)
    with advised(entry, "clocks", "Synchronize the clocks"):
        group.set_clock(replica.port, 0)
    group.fill_disk(entry.port)
    with advised(entry, "sentinel-disk", "Free or repair its disk"):
        group.free_disk(entry.port)


def test_links(group):
    entry, (primary, replica) = sentinels_of(group)[0], pair_of(group)
    group.partition(replica.address.port, primary.address.port)
    with advised(entry, "no-link", "network"), advised(entry, "lag", "network"):
        group.heal()
    run(primary, "ACL SETUSER copier on >right +@all")
    run(replica, "CONFIG SET masteruser copier masterauth wrong; CLIENT KILL TYPE master")
    with advised(entry, "not-in-sync", "masterauth") as setting:
        replica.call("CONFIG", "SET", *setting, "right")


def test_permissions(group):
    entry, replica = sentinels_of(group)[0], pair_of(group)[1]
    run(pair_of(group)[0], "SET key 1")
    run(replica, "ACL SETUSER default -config|get -scan -scandigests")
    with advised(entry, "unchecked", "Permit refused commands"):
        run(replica, "ACL SETUSER default +config|get")
    with advised(entry, "not-compared", "Remove the cause", options=["--data"]):
        run(replica, "ACL SETUSER default +scan")


def test_members():
    with LocalSentinels(server="simulated", sync=True) as group:
        (entry, *voters), (primary, replica) = sentinels_of(group), pair_of(group)
        group.kill(replica.address.port)
        with advised(entry, "one-copy", "Start or add a replica"):
            for voter in voters:
                group.kill(voter.port)
            group.restart(replica.address.port)
            with advised(entry, "no-member", "most voters run"):
                group.restart(voters[0].port)
        group.kill(voters[0].port)
        for returning in (replica.address, voters[0]):
            group.kill(replica.address.port)
            with pytest.raises(TimeoutError):
                primary.call("SET", "key", 0)
            with advised(entry, "sync-waiting", "Start the missing member or voters"):
                group.restart(returning.port)
            assert primary.call("SET", "key", 1) == b"OK"


def test_a_missing_right_and_a_slow_member():
    with LocalSentinels(server="simulated", sync=True) as group:
        entry, (primary, replica) = sentinels_of(group)[0], pair_of(group)
        run(replica, "ACL SETUSER default -replconf")
        with advised(entry, "cannot-vote", "+replconf") as right:
            replica.call("ACL", "SETUSER", "default", *right)
        group.slow_down(replica.address.port, 35)
        for _ in range(100):
            run(primary, "INCR key")
        with advised(entry, "slow-member", "network"):
            group.heal()


@pytest.mark.parametrize(("setting", "value"), [("aof-history-max-size", "1gb"), ("aof-history-seconds", 1)])
def test_a_short_history(setting, value):
    settings = {"appendonly": "yes", "aof-history-seconds": 10, "aof-history-max-size": 100}
    with LocalServer(server="simulated", settings=settings) as node:

        def rewrite_for(seconds):
            for _ in range(seconds):
                run(node.servers[0], "INCR key; BGREWRITEAOF")
                time.sleep(1)

        rewrite_for(12)
        with advised(node, "short-history", setting):
            run(node.servers[0], f"CONFIG SET {setting} {value}")
            # Without rewrites, the history would grow whatever the settings are.
            rewrite_for(12)
            assert advice_of(node, "short-history") is None


def test_a_split_cluster():
    with LocalCluster(server="simulated") as cluster:
        primary, (replica,), entry = cluster.primary_of("a"), cluster.replicas_of("a"), cluster.primary_of("b")
        cluster.partition(primary)
        with advised(entry, "slot-conflict", "Restore the network"), advised(entry, "cluster-down", "bus ports"):
            cluster.heal()
        assert server_of(cluster, replica).call("SET", "a", 1) == b"OK"


@pytest.mark.parametrize("sentinels", [0, 3])
def test_a_shard_is_given_up_only_after_the_other_data_are_saved(sentinels):
    with LocalCluster(server="simulated", sentinels=sentinels) as cluster:
        entry, primary, (replica,) = cluster.primary_of("a"), cluster.primary_of("b"), cluster.replicas_of("b")
        run(server_of(cluster, primary), "SET b saved; WAIT 1 0")
        run(server_of(cluster, replica), "CONFIG SET replica-priority 0")
        time.sleep(11)
        for node in (primary, cluster.primary_of("c"), *cluster.replicas_of("c")):
            cluster.kill(node)
        time.sleep(8)
        assert "give-up-shard" not in run_trivet("cluster", "check", address(entry)).stdout
        if not sentinels:
            assert "CLUSTER FAILOVER TAKEOVER" in advice_of(entry, "no-primary")
        run(server_of(cluster, replica), "CLUSTER FAILOVER TAKEOVER")
        time.sleep(3)
        advice = advice_of(entry, "waits-for-data" if sentinels else "no-primary")
        (command,) = (each for each in advice.split("`") if "give-up-shard" in each)
        with advised(entry, "no-primary"):
            run_trivet(*command.split()[1:], "--yes").check_returncode()
        assert server_of(cluster, replica).call("GET", "b") == b"saved"


def test_zones_and_the_hosts_of_voters():
    with LocalCluster(server="simulated") as cluster:
        shards = [(cluster.primary_of(key), *cluster.replicas_of(key)) for key in "abc"]
        entry = shards[0][0]
        for zone, shard in enumerate(shards):
            for node in shard:
                run(server_of(cluster, node), f"CONFIG SET availability-zone {zone} host-id {node.name}")
        with advised(entry, "one-zone", "trivet form --spread") as command:
            run_trivet(*command[1:], *map(address, cluster.nodes)).check_returncode()
        for key in "ab":
            run(server_of(cluster, cluster.primary_of(key)), "CONFIG SET host-id shared")
        with advised(entry, "voters-on-one-host", "three hosts"):
            cluster.failover("a")


def test_an_open_bus(monkeypatch):
    monkeypatch.setenv("TRIVET_PASSWORD", "word")
    with LocalCluster(2, 0, server="simulated", password="word", settings={"cluster-secret": ""}) as cluster:
        assert advice_of(cluster.nodes[0], "open-bus") is None
        run(cluster.servers[0], "CONFIG SET cluster-secret-required no")
        with advised(cluster.nodes[0], "open-bus", "cluster-secret-required yes"):
            run(cluster.servers[0], "CONFIG SET cluster-secret-required yes")
        time.sleep(5)
        assert advice_of(cluster.nodes[0], "no-link") is None
