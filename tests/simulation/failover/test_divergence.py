"""No failover promotes a replica that could not apply a write, also after its restart."""

import pytest

from tests.simulation.operating import KEY, MESSAGES_MS, demand, logged_at, promoted_at, run_until_logged
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, GROUP, Deployment
from trivet_wire.reply_parsing import as_dict

pytestmark = pytest.mark.long


def diverged_system(simulate, shape):
    """The first primary has sent its replica a command that only the primary has."""
    system = simulate(shape, is_formed=False)
    primary, replica = system.shards[0]
    primary.lines.append("rename-command APPEND NEWER")
    system.form()
    system.ask(primary, "NEWER", KEY, "x")
    run_until_logged(system, replica, "A write of the primary has failed here")
    assert has_diverged(system, replica)
    return system


def has_diverged(system, replica):
    return "master_link_error" in system.info(replica)


def test_it_synchronizes_again_by_itself(simulate):
    system = diverged_system(simulate, Deployment(sentinels=0, mode="async"))
    _, replica = system.nodes
    system.expect(lambda: system.call(replica, "GET", KEY) == b"x", "the write")
    system.wait_until_whole()
    assert not has_diverged(system, replica)
    assert [path for path in replica.storage.files() if str(path).endswith(".diverged")] == []


def test_sentinels_do_not_promote_it_after_a_restart(simulate):
    lines = (f"sentinel outdated-replica-delay {GROUP} 1",)
    system = diverged_system(simulate, Deployment(sentinels=1, mode="async", sentinel_lines=lines))
    primary, replica, sentinel = system.servers
    primary.kill()
    replica.kill()
    replica.start()
    system.world.run(10 * DOWN_AFTER_MS)
    assert logged_at(sentinel, "-failover-abort-no-good-slave")
    [fields] = system.call(sentinel, "SENTINEL", "REPLICAS", GROUP)
    assert as_dict(fields)[b"slave-priority"] == b"0"
    assert has_diverged(system, replica)
    assert promoted_at(replica) == []


def test_a_cluster_does_not_elect_it(simulate):
    settings = {"cluster-replica-validity-factor": 0}
    system = diverged_system(simulate, Deployment(shards=3, sentinels=0, mode="async", settings=settings))
    (primary, replica), (voter, _), _ = system.shards
    system.expect(lambda: b"nofailover" in system.call(voter, "CLUSTER", "NODES"), "the others to know")
    primary.kill()
    for _ in range(2):
        system.expect(lambda: b"master,fail " in system.call(replica, "CLUSTER", "NODES"), "the primary to fail")
        system.world.run(3 * DOWN_AFTER_MS)
        assert logged_at(replica, "Election scheduled") == []
        for words in (["FORCE"], ["TAKEOVER", 5000]):
            assert "lacks writes" in str(system.call(replica, "CLUSTER", "FAILOVER", *words))
        replica.kill()
        replica.start()
        system.expect(lambda: replica.is_ready, "the replica to start")
    system.world.run(MESSAGES_MS)
    demand(system, replica, "CLUSTER", "FAILOVER", "TAKEOVER")
    system.expect(lambda: b"nofailover" not in system.call(voter, "CLUSTER", "NODES"), "a primary like others")
    assert replica.is_primary
