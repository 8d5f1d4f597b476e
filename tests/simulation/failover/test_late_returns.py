"""A primary returns, or a replaced one is heard again, and others must not choose the worse data because of that."""

import attrs
import pytest

from tests.simulation.failover.copies import ALONE, VOTING, fill
from tests.simulation.operating import KEY, demand, pipeline, promoted_at, run_until_logged
from trivet_deploy.internal.selftest.rules import served

pytestmark = pytest.mark.long


def test_a_replica_that_has_reached_the_returned_primary_vouches_for_no_stale_one(simulate):
    """What a replica has is final only while its primary is silent for the replica, too."""
    system = simulate(attrs.evolve(ALONE, replicas=2, has_priorities=True, settings={"replica-recovery-wait": 0}))
    primary, preferred, other = system.nodes
    fill(system, primary)
    system.world.run(2000)
    for server in system.servers:
        server.kill()
    for server in (preferred, other, *system.sentinels):
        server.start()
    run_until_logged(system, system.sentinels[0], "Waiting for")

    def hold_election(sentinel, step):
        if step == "sentinel election: a candidate has saved its new epoch" and not held:
            held.extend(system.sentinels)
            for each in held:
                each.pause()

    held = []
    system.world.step_watchers.append(hold_election)
    system.world.cut([primary], [preferred, *system.sentinels])
    primary.start()
    system.expect(lambda: held, "an election")
    assert pipeline(system, primary, ("SET", KEY, "after the return"), ("WAIT", 1, 0)) == [b"OK", 1]
    for sentinel in held:
        sentinel.resume()
    system.expect(lambda: preferred.is_primary or other.is_primary, "a promotion")
    system.heal()
    system.wait_until_whole()
    assert promoted_at(preferred) == []
    assert system.call(other, "GET", KEY) == b"after the return"


def test_a_promoted_node_does_not_hand_over_to_the_replaced_primary_with_its_greater_offset(simulate):
    """The node has loaded files once, but since its promotion a greater offset means other writes, not newer ones."""
    system = simulate(attrs.evolve(VOTING, replicas=2))
    old, new, _ = system.shards[0]
    new.kill()
    new.start()
    system.wait_until_whole()
    fill(system, old)
    system.world.cut([new], system.nodes)
    fill(system, old, "unsent")
    demand(system, new, "CLUSTER", "FAILOVER", "TAKEOVER")
    demand(system, new, "SET", KEY, "kept")
    system.expect(lambda: not served(new), "the new primary to miss the majority")
    system.heal()
    system.wait_until_whole()
    system.world.run(1000)
    assert system.call(new, "GET", KEY) == b"kept"
