"""Discovery and health rules on systems that an operator has put together by hand."""

import signal
import subprocess
from contextlib import ExitStack

import attrs
import pytest
import trio

from tests.support.processes import HOST, TRIVET, start_redis_sentinel, start_redis_server, wait_until
from trivet_client import Options
from trivet_deploy import LocalCluster
from trivet_deploy.admin.monitoring.monitor import Monitor, open_monitor
from trivet_deploy.model.health import check
from trivet_wire.addresses import Address

pytestmark = pytest.mark.release


@pytest.fixture(autouse=True)
def search_with_each_sample(monkeypatch):
    monkeypatch.setattr("trivet_deploy.admin.monitoring.monitor._SEARCH_INTERVAL_S", 0)


@pytest.fixture
def chain(tmp_path):
    """A primary, its replica, and a replica of that replica, with rising ports."""
    with ExitStack() as stack:
        nodes = [stack.enter_context(start_redis_server(tmp_path, "--repl-diskless-sync", "no")) for _ in range(3)]
        nodes.sort(key=lambda node: node.port)
        follow(nodes[1], nodes[0])
        follow(nodes[2], nodes[1])
        yield nodes


def follow(replica, primary):
    replica.call("REPLICAOF", HOST, primary.port)
    wait_until(lambda: replica.call("ROLE")[3] == b"connected", 30, "the replica has its link")


def start_watching(directory, primary):
    return start_redis_sentinel(directory, f"sentinel monitor shard {HOST} {primary.port} 1")


def seen_through(server, host=HOST, change=None):
    """Return the ports of all servers that a monitor finds, and the rules that they break.

    With `change`, that function runs after the first search, and the result is that of the third.
    """

    async def take():
        async with open_monitor([Address(host, server.port)], Options(protocol=2)) as monitor:
            if change:
                await monitor.sample()
                await trio.to_thread.run_sync(change)
                await monitor.sample()
            return await monitor.sample()

    sample = trio.run(take)
    findings = check(sample, ("one-host", "no-persistence", "no-failover"))
    return ports(*(each.address for _, each in sample.servers)), {finding.rule.name for finding in findings}


def nothing():
    pass


def ports(*servers):
    return sorted(server.port for server in servers)


def test_each_node_of_a_chain_leads_to_all_nodes_once(chain):
    for node in chain:
        assert seen_through(node) == seen_through(node, "localhost") == (ports(*chain), set())


def test_replicas_that_follow_each_other_have_no_primary(chain):
    chain[0].call("REPLICAOF", HOST, chain[2].port)
    assert "no-primary" in seen_through(chain[1])[1]


def test_the_named_replica_is_checked_although_no_other_server_knows_it(chain, tmp_path):
    primary, replica, refused = chain
    refused.call("CONFIG", "SET", "masterauth", "wrong")
    refused.call("REPLICAOF", HOST, primary.port)
    assert seen_through(refused) == seen_through(refused, change=nothing) == (ports(*chain), {"not-in-sync"})
    with start_watching(tmp_path, primary) as sentinel:
        wait_until(lambda: b"sub=1" in replica.call("CLIENT", "LIST"), 30, "the sentinel watches the replica")
        for change in (None, nothing):
            assert seen_through(refused, change=change) == (ports(*chain, sentinel), {"not-in-sync"})


@pytest.mark.parametrize("named", range(3))
def test_a_monitor_does_not_follow_a_replica_that_leaves(chain, named):
    def leave():
        leaver.call("REPLICAOF", "NO", "ONE")
        wait_until(lambda: len(primary.call("ROLE")[2]) == 1, 30, "the primary has one replica")

    leaver, primary, replica = chain
    primary.call("REPLICAOF", "NO", "ONE")
    follow(leaver, primary)
    wait_until(lambda: len(primary.call("ROLE")[2]) == 2, 30, "the primary has both replicas")
    wait_until(lambda: replica.call("ROLE")[3] == b"connected", 30, "the other replica has its link again")
    assert seen_through(chain[named], change=leave)[0] == ports(primary, replica)


async def problems(monitor):
    return {node.address.port: node.problem for node in (await monitor.sample()).nodes}


@pytest.mark.parametrize("end", ["replaced", "detached"])
async def test_a_killed_replica_is_down_until_it_leaves_on_purpose(chain, tmp_path, end):
    primary, replica, killed = chain
    working = {primary.port: "", replica.port: ""}
    async with open_monitor([Address(HOST, primary.port)], Options(protocol=2)) as monitor:
        await monitor.sample()
        killed.kill()
        for _ in range(3):
            assert await problems(monitor) == {**working, killed.port: "no answer"}
        with start_redis_server(tmp_path, port=killed.port if end == "detached" else None) as new:
            if end == "replaced":
                follow(new, primary)
                working[new.port] = ""
            assert await problems(monitor) == working


@pytest.mark.parametrize("stalled", [0, 2])
async def test_a_stall_does_not_hide_the_named_replica_without_a_link(chain, tmp_path, stalled):
    primary, replica, refused = chain
    refused.call("CONFIG", "SET", "masterauth", "wrong")
    refused.call("REPLICAOF", HOST, primary.port)
    with start_watching(tmp_path, primary):
        wait_until(lambda: b"sub=1" in replica.call("CLIENT", "LIST"), 30, "the sentinel watches the replica")
        async with open_monitor([Address(HOST, refused.port)], Options(protocol=2)) as monitor:
            await monitor.sample()
            chain[stalled].process.send_signal(signal.SIGSTOP)
            try:
                await monitor.sample()
            finally:
                chain[stalled].process.send_signal(signal.SIGCONT)
            assert sorted(await problems(monitor)) == ports(*chain)


async def test_a_node_that_dies_during_a_sample_is_not_out_of_reach(chain, monkeypatch):
    async def sample_around_the_death(self):
        before = await self._sample_known()
        chain[2].kill()
        after = await self._sample_known()
        return attrs.evolve(after, nodes=(*before.nodes[:2], after.nodes[2]))

    async with open_monitor([Address(HOST, chain[0].port)], Options(protocol=2)) as monitor:
        await monitor.sample()
        monkeypatch.setattr(Monitor, "_sample_and_search", sample_around_the_death)
        assert (await problems(monitor))[chain[2].port] == "no answer"


def test_a_sentinel_is_found_before_it_has_subscribed_again(chain, tmp_path):
    """A promotion closes the subscriptions of all sentinels. Here the ACL keeps this one from returning."""
    primary = chain[0]
    primary.call("ACL", "SETUSER", "guard", "on", ">secret", "+@all", "allchannels", "-subscribe")
    lines = f"monitor shard {HOST} {primary.port} 1", "auth-user shard guard", "auth-pass shard secret"
    with start_redis_sentinel(tmp_path, *(f"sentinel {line}" for line in lines)) as sentinel:
        wait_until(lambda: b"-cmd " in primary.call("CLIENT", "LIST"), 30, "the sentinel has connected")
        primary.call("CLIENT", "KILL", "TYPE", "pubsub")
        assert sentinel.port in seen_through(primary)[0]


def test_a_monitor_does_not_follow_a_node_that_is_removed_from_its_cluster():
    def remove():
        addresses = [f"{HOST}:{node.port}" for node in (leaver, others[0])]
        subprocess.run([*TRIVET, "cluster", "remove-node", *addresses, "--yes"], check=True, timeout=120)

    with LocalCluster(primaries=2, replicas=1, sentinels=0, down_after_ms=10_000) as cluster:
        leaver, *others = sorted(cluster.nodes, key=lambda node: node.port)
        # The first node of the sample leaves, and as a replica it has no slots to move.
        for key in ("a", "b"):
            if cluster.primary_of(key).port == leaver.port:
                cluster.failover(key)
        assert seen_through(leaver, change=remove)[0] == ports(*others)


def test_a_monitor_keeps_all_groups_of_the_named_sentinel_also_after_its_death(tmp_path):
    def have_met():
        return all(each.call("SENTINEL", "SENTINELS", "a") for each in (named, other))

    with start_redis_server(tmp_path) as a, start_redis_server(tmp_path) as b:
        lines = f"sentinel monitor a {HOST} {a.port} 2", f"sentinel monitor b {HOST} {b.port} 2"
        with start_redis_sentinel(tmp_path, *lines) as named, start_redis_sentinel(tmp_path, *lines) as other:
            wait_until(have_met, 30, "the sentinels have met")
            assert seen_through(a, change=nothing)[0] == ports(a, named, other)
            for change in (nothing, named.kill):
                assert seen_through(named, "localhost", change)[0] == ports(a, b, named, other)


def test_a_primary_that_refuses_writes(chain):
    for needed, rules in ((1, set()), (2, {"writes-refused"})):
        for node in chain:
            node.call("CONFIG", "SET", "min-replicas-to-write", needed)
        assert seen_through(chain[0])[1] == rules


def test_a_sentinel_that_has_lost_its_group_has_no_vote(chain, tmp_path):
    with start_watching(tmp_path, chain[0]) as first, start_watching(tmp_path, chain[0]) as second:
        wait_until(lambda: first.call("SENTINEL", "SENTINELS", "shard"), 30, "the sentinels have met")
        assert "no-quorum" not in seen_through(first)[1]
        second.call("SENTINEL", "REMOVE", "shard")
        assert "no-quorum" in seen_through(first)[1]
