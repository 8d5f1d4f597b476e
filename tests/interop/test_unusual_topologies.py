"""Discovery and health rules on systems that an operator has put together by hand."""

from contextlib import ExitStack

import pytest
import trio

from tests.support.processes import HOST, start_redis_sentinel, start_redis_server, wait_until
from trivet_client import Options
from trivet_deploy.admin.monitoring.monitor import open_monitor
from trivet_deploy.model.health import check
from trivet_wire.addresses import Address

pytestmark = pytest.mark.long


@pytest.fixture
def chain(tmp_path):
    """A primary, its replica, and a replica of that replica."""
    with ExitStack() as stack:
        nodes = [stack.enter_context(start_redis_server(tmp_path, "--repl-diskless-sync", "no")) for _ in range(3)]
        follow(nodes[1], nodes[0])
        follow(nodes[2], nodes[1])
        yield nodes


def follow(replica, primary):
    replica.call("REPLICAOF", HOST, primary.port)
    wait_until(lambda: replica.call("ROLE")[3] == b"connected", 30, "the replica has its link")


def start_watching(directory, primary):
    return start_redis_sentinel(directory, f"sentinel monitor shard {HOST} {primary.port} 1")


def seen_through(server, host=HOST):
    """Return the ports of all servers that a check finds, and the rules that they break."""

    async def take():
        async with open_monitor([Address(host, server.port)], Options(protocol=2)) as monitor:
            return await monitor.sample()

    sample = trio.run(take)
    findings = check(sample, ("one-host", "no-persistence", "no-failover"))
    return ports(*(each.address for _, each in sample.servers)), {finding.rule.name for finding in findings}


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
    assert seen_through(refused) == (ports(*chain), {"not-in-sync"})
    with start_watching(tmp_path, primary) as sentinel:
        wait_until(lambda: b"sub=1" in replica.call("CLIENT", "LIST"), 30, "the sentinel watches the replica")
        assert seen_through(refused) == (ports(*chain, sentinel), {"not-in-sync"})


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
