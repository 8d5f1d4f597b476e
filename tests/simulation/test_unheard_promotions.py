"""A replica takes over, but no other node hears of it. Then the old primary returns, and later the replica."""

import pytest

from tests.simulation.failover_rules import NODE_TIMEOUT_MS, Witness, voting_cluster
from tests.simulation.operating import KEY, demand
from trivet_deploy.internal.selftest.rules import served
from trivet_deploy.internal.selftest.system import Deployment
from trivet_node.cluster.epochs import greatest_epoch
from trivet_node.cluster.nodes import NEVER

pytestmark = pytest.mark.long


@pytest.mark.release
@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("promotion", ["election", "takeover", "sentinels"])
def test_the_returned_primary_keeps_its_slots_and_writes(simulate, promotion, restarts):
    system = simulate(voting_cluster())
    witness = Witness(system)
    primary, replica = system.shards[0]

    def silence_once_promoted():
        if replica.is_primary:
            system.world.cut([replica], system.others(replica), both_ways=False)
            replica.watchers.remove(silence_once_promoted)

    replica.watchers.append(silence_once_promoted)
    primary.pause()
    if promotion != "election":
        # Sentinels have their own epochs, and may need several elections.
        epoch = [greatest_epoch(replica.state) + 5] if promotion == "sentinels" else []
        assert system.call(replica, "CLUSTER", "FAILOVER", "TAKEOVER", *epoch) == b"OK"
    system.expect(lambda: replica.is_primary, "the promotion", 5 * NODE_TIMEOUT_MS)
    if restarts:
        replica.kill()
    system.world.run(NODE_TIMEOUT_MS)
    before = len(witness.acknowledged)
    primary.resume()
    system.expect(lambda: any(write.node is primary for write in witness.acknowledged[before:]), "a write", 10_000)
    system.world.run(NODE_TIMEOUT_MS)
    system.heal()
    witness.settle(may_lose=lambda write: write.node is replica)
    assert served(primary)


def test_a_returned_primary_that_holds_writes_for_the_replica_does_not_outdate_it(simulate):
    system = simulate(voting_cluster())
    primary, replica = system.shards[0]

    def silence_once_promoted():
        if replica.is_primary:
            system.world.cut([replica], system.nodes)
            replica.watchers.remove(silence_once_promoted)

    replica.watchers.append(silence_once_promoted)
    primary.pause()
    demand(system, replica, "CLUSTER", "FAILOVER")
    system.expect(lambda: replica.is_primary, "the election", 5 * NODE_TIMEOUT_MS)
    demand(system, replica, "SET", KEY, "unheard")
    system.world.run(NODE_TIMEOUT_MS)
    primary.resume()
    system.expect(lambda: primary.state.manual_failover.has_paused, "the late request")
    system.expect(lambda: primary.state.unconfirmed_since_ms == NEVER, "the confirmation")
    system.world.run(100)
    system.heal()
    system.wait_until_whole()
    assert system.call(replica, "GET", KEY) == b"unheard"


@pytest.mark.release
@pytest.mark.parametrize("are_votes_late", [False, True])
def test_a_handover_to_another_replica_outdates_the_unheard_one(simulate, are_votes_late):
    system = simulate(Deployment(shards=3, replicas=2, sentinels=0, mode="async"))
    primary, unheard, heir = system.shards[0]
    system.world.cut([unheard], system.nodes)
    primary.pause()
    demand(system, unheard, "CLUSTER", "FAILOVER", "TAKEOVER", 100)
    system.world.run(600)
    primary.resume()
    system.world.run(50)
    heal = system.world.cut([heir], [*system.shards[1], *system.shards[2]] if are_votes_late else [])
    demand(system, heir, "CLUSTER", "FAILOVER")
    system.expect(lambda: primary.state.unconfirmed_since_ms == NEVER, "the confirmation")
    system.world.run(20)
    heal()
    system.expect(lambda: heir.is_primary, "the handover")
    demand(system, heir, "SET", KEY, "acknowledged")
    system.world.run(1000)
    system.heal()
    system.wait_until_whole()
    assert system.call(heir, "GET", KEY) == b"acknowledged"


def test_a_second_handover_does_not_begin_while_the_target_of_the_first_is_silent(simulate):
    system = simulate(Deployment(shards=3, replicas=2, sentinels=0, mode="async"))
    primary, unheard, heir = system.shards[0]
    system.world.cut([unheard], [*system.shards[1], *system.shards[2], heir])
    demand(system, unheard, "CLUSTER", "FAILOVER")
    system.expect(lambda: primary.state.manual_failover.has_paused, "the request")
    system.world.cut([unheard], system.nodes)
    demand(system, unheard, "CLUSTER", "FAILOVER", "TAKEOVER", 100)
    primary.pause()
    system.world.run(700)
    primary.resume()
    system.world.run(50)
    system.expect(lambda: primary.state.unconfirmed_since_ms == NEVER, "the confirmation")
    system.world.run(200)
    demand(system, heir, "CLUSTER", "FAILOVER")
    system.expect(lambda: heir.is_primary, "the handover")
    assert heir.state.myself.config_epoch > unheard.state.myself.config_epoch


def test_a_handover_waits_for_the_epoch_that_a_slot_migration_delays(simulate):
    system = simulate(Deployment(shards=3, replicas=2, sentinels=0, mode="async"))
    primary, unheard, heir = system.shards[0]
    targets = system.shards[1]
    system.world.cut([unheard], system.nodes)
    demand(system, unheard, "CLUSTER", "FAILOVER", "TAKEOVER", 100)
    system.world.network.latency_us = 5000
    demand(system, primary, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 0, 0, "NODE", targets[0].state.myself.id)
    assert system.world.run_until(lambda: primary.state.is_handing_over, 10_000, 1)
    heal = system.world.cut([primary], targets)
    primary.pause()
    system.world.run(700)
    primary.resume()
    system.expect(lambda: primary.state.renews_claim, "the confirmation")
    assert primary.state.is_handing_over
    demand(system, heir, "CLUSTER", "FAILOVER")
    system.world.run(200)
    heal()
    system.expect(lambda: heir.is_primary, "the handover")
    assert heir.state.myself.config_epoch > unheard.state.myself.config_epoch


def run_until_renewed_unheard(system, primary):
    epoch = primary.state.myself.config_epoch

    def silence_once_renewed():
        if primary.state.myself.config_epoch != epoch:
            system.world.cut([primary], system.servers)
            primary.watchers.remove(silence_once_renewed)

    primary.watchers.append(silence_once_renewed)
    system.expect(lambda: primary.state.myself.config_epoch != epoch, "the renewal")


def check_that_the_heir_keeps_the_slots(system, primary, heir):
    system.expect(lambda: served(heir), "the failover")
    # The first of up to five shards has the slot of this key.
    demand(system, heir, "SET", "f", "acknowledged")
    for connection in primary.interface.connections():
        connection.reset()
    system.heal()
    system.wait_until_whole()
    assert system.call(heir, "GET", "f") == b"acknowledged"


@pytest.mark.release
@pytest.mark.parametrize("sentinels", [0, 3])
@pytest.mark.parametrize("stop", ["pause", "kill"])
def test_a_renewed_claim_that_nobody_has_heard_loses_against_a_later_promotion(simulate, sentinels, stop):
    system = simulate(Deployment(shards=3, replicas=2, sentinels=sentinels, mode="async"))
    primary, away, heir = system.shards[0]
    away.kill()
    primary.pause()
    system.world.run(600)
    primary.resume()
    run_until_renewed_unheard(system, primary)
    getattr(primary, stop)()
    check_that_the_heir_keeps_the_slots(system, primary, heir)


@pytest.mark.release
def test_a_primary_keeps_its_announced_epoch_although_another_one_announces_a_greater_one(simulate):
    system = simulate(Deployment(shards=5, replicas=2, sentinels=0, mode="async"))
    (primary, away, heir), (other, other_away), *_ = system.shards
    for replica, node in ((away, primary), (other_away, other)):
        replica.kill()
        node.pause()
    # So the other one announces its epoch after it has heard this one's, and before a majority has answered.
    for voter, _ in system.shards[2:]:
        system.world.network.delay(voter.address, 20)
    system.world.run(600)
    primary.resume()
    system.world.run(10)
    other.resume()
    run_until_renewed_unheard(system, primary)
    assert primary.state.renewal_epoch < primary.state.current_epoch
    primary.pause()
    check_that_the_heir_keeps_the_slots(system, primary, heir)


def test_the_primary_keeps_its_writes_if_the_winner_of_a_forced_election_dies_before_it_announces_that(simulate):
    system = simulate(Deployment(shards=3, sentinels=0, mode="async", appendfsync="always"))
    primary, replica = system.shards[0]

    def kill(node, reached):
        if reached == "election: a new primary has saved its claim, and has not announced it":
            node.kill()

    system.world.step_watchers.append(kill)
    system.ask(replica, "CLUSTER", "FAILOVER", "FORCE")
    system.expect(lambda: not replica.is_up, "the election")
    system.world.run(10_000)
    assert system.call(primary, "SET", "b", "kept") == b"OK"
    system.heal()
    system.wait_until_whole()
    (owner,) = [node for node in system.shards[0] if node.is_primary]
    assert system.call(owner, "GET", "b") == b"kept"
