"""What a sentinel has told others is still true after its crash."""

import errno

import pytest

from trivet_deploy.internal.selftest.operator import Operator
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long


def _vote(system, sentinel, candidate, epoch=7):
    primary = system.nodes[0]
    request = ("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", primary.address, primary.port, epoch, candidate)
    return system.call(sentinel, *request)[1:]


def test_a_vote_for_a_leader_is_told_only_when_it_is_saved(simulate):
    system = simulate(Deployment(mode="async"))
    sentinel = system.sentinels[0]
    sentinel.storage.write_error = errno.EIO
    assert _vote(system, sentinel, "a" * 40) == [b"*", 0]
    assert _vote(system, sentinel, "a" * 40) == [b"*", 0]
    sentinel.storage.write_error = 0
    assert _vote(system, sentinel, "b" * 40) == [b"a" * 40, 7]
    sentinel.lose_power(loses_all_unsynced=True)
    sentinel.start()
    system.world.run(100)
    assert _vote(system, sentinel, "b" * 40) == [b"*", 7]


def test_a_candidate_that_cannot_save_its_own_vote_asks_for_no_others(simulate):
    system = simulate(Deployment(mode="async"))
    primary, replica = system.nodes
    broken, *others = system.sentinels
    system.expect(lambda: all(len(each.state.groups["group"].peers) == 2 for each in system.sentinels), "hellos")
    broken.storage.write_error = errno.EIO
    system.world.cut([replica], others)
    primary.kill()
    system.expect(lambda: any("+try-failover" in line for line in broken.log()), "a candidacy")
    system.world.run(500)
    assert not any(f"+vote-for-leader {broken.state.my_id}" in line for each in others for line in each.log())
    broken.storage.write_error = 0
    system.expect(lambda: replica.is_primary, "a failover")


def test_one_sentinel_that_cannot_save_prevents_no_failover(simulate):
    system = simulate(Deployment(mode="async"))
    system.world.run(3000)
    system.sentinels[0].storage.write_error = errno.EIO
    system.nodes[0].kill()
    system.wait_until_whole(without=frozenset([system.nodes[0]]))


def test_a_sentinel_that_restarts_between_its_first_report_and_its_first_vote_becomes_a_voter(simulate):
    system = simulate(Deployment(mode="async"))
    sentinel = system.sentinels[0]
    system.world.run(3000)
    sentinel.pause()
    system.operator.complete(Operator(system).switch_mode("sync"))
    system.world.run(300)
    assert system.nodes[0].server.synchronous.voting.proposer.proposal is not None
    sentinel.lose_power()
    sentinel.start()
    system.wait_until_whole()
    assert sorted(system.nodes[0].server.synchronous.in_sync.configuration.voters) == sorted(
        f"{each.state.my_id}-{each.state.vote_token}" for each in system.sentinels
    )


@pytest.mark.parametrize("shards", [0, 3])
def test_slow_disks_of_the_sentinels_cost_a_failover_two_saves_and_cause_no_suspicion(simulate, shards):
    system = simulate(Deployment(shards=shards, appendfsync="always"))
    primary, replica = system.shards[0]
    system.world.run(5000)
    sync_ms, told = 800, len(system.world.timeline)
    for sentinel in system.sentinels:
        sentinel.storage.sync_ms = sync_ms
    primary.kill()
    # A save has two fsyncs: that of the file, and that of its directory.
    system.expect(lambda: replica.is_primary, "the promise and the acceptance", 4.5 * sync_ms)
    system.world.run(20_000)
    events = [line.text.partition(" @")[0] for line in system.world.timeline[told:]]
    suspects = [text for text in events if text.startswith(("+sdown master", "+sdown slave", "+tilt"))]
    assert suspects
    assert [text for text in suspects if f" {primary.address} " not in text] == []
