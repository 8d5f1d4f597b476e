"""The shard configuration changes while a replica connects, or while it is away."""

import pytest

from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long


def test_a_replica_joins_if_the_mode_begins_between_its_handshake_and_its_psync(simulate):
    system = simulate(Deployment(mode="async"))
    primary, replica = system.nodes
    assert system.call(replica, "CONFIG", "SET", "replication-mode", "sync") == b"OK"
    link = replica.server.role.link
    system.call(primary, "CLIENT", "KILL", "TYPE", "replica")
    system.expect(lambda: link.client is None, "the loss of the link")

    def is_answered():
        found = map(primary.server.replication.replicas.find, primary.server.clients.values())
        return any(each is not None and each.knows_who_leads for each in found)

    assert system.world.run_until(is_answered, 3000, 0.01)
    replica.pause()
    system.mode = "sync"
    assert system.call(primary, "CONFIG", "SET", "replication-mode", "sync") == b"OK"
    system.expect(lambda: system.info(primary).get("sync_state") == "active", "the mode")
    heal = system.world.cut([replica], system.sentinels)
    replica.resume()
    system.world.run(100)
    heal()
    system.wait_until_whole()


def _fail_over_without(system, absent):
    first, second = system.nodes[:2]
    absent.kill()
    system.expect(lambda: system.info(first)["sync_members"] == "2", "the removal")
    for sentinel in system.sentinels:
        system.call(sentinel, "SENTINEL", "RESET", "*")
    system.world.run(3000)
    assert system.call(second, "REPLICAOF", "NO", "ONE") == b"OK"
    system.expect(lambda: second.is_primary, "the promotion")
    system.wait_until_whole(without=frozenset([absent]))
    absent.start()


@pytest.mark.release
def test_a_replica_that_no_sentinel_knows_learns_the_new_primary_from_the_former_one(simulate):
    system = simulate(Deployment(replicas=2))
    _fail_over_without(system, system.nodes[2])
    system.wait_until_whole()


def test_a_replica_of_a_replica_stays_there_after_a_failover(simulate):
    system = simulate(Deployment(replicas=2))
    first, second, third = system.nodes
    chained = system.add_node(system.shards[0])
    chained.lines = [f"replicaof {third.address} {third.port}"]
    chained.start()
    system.expect(lambda: system.info(chained).get("master_link_status") == "up", "the chain")
    first.kill()
    system.ask(second, "REPLICAOF", "NO", "ONE")
    system.expect(lambda: system.call(second, "SET", "k", "v") == b"OK", "a write")
    system.expect(lambda: system.call(chained, "GET", "k") == b"v", "the write at the end of the chain")
    assert system.info(chained)["master_host"] == third.address
