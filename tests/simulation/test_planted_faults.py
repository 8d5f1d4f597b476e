"""The rules of failovers find faults: each test runs without a fault, and with one that is planted."""

import contextlib

import pytest

from tests.simulation.checking import loaded
from tests.simulation.failover_rules import Witness, voting_cluster
from trivet_deploy.internal.selftest.load.users import UserChanges
from trivet_deploy.internal.selftest.rules import served
from trivet_deploy.internal.selftest.system import Deployment
from trivet_node.cluster import confirmation
from trivet_node.cluster.slot_export import PAUSED, WAITS_TO_PAUSE
from trivet_node.server import cluster
from trivet_node.server.slot_migration import exports
from trivet_node.server.users import local

pytestmark = [pytest.mark.long, pytest.mark.parametrize("is_broken", [False, True])]


@pytest.fixture
def witness(simulate):
    system = simulate(voting_cluster(3, 2))
    system.world.network.latency_us = 20_000
    witness = Witness(system)
    system.world.run(300)
    return witness


def found(is_broken, message):
    return pytest.raises(AssertionError, match=message) if is_broken else contextlib.nullcontext()


@pytest.mark.interpreted
def test_two_votes_in_one_epoch(witness, monkeypatch, is_broken):
    system, handle_event = witness.system, cluster.handle_event

    def forget_vote(server, *arguments, **options):
        server.cluster.state.last_vote_epoch = 0
        handle_event(server, *arguments, **options)

    if is_broken:
        monkeypatch.setattr(cluster, "handle_event", forget_vote)
    # Neither replica hears that the other has requested votes.
    one, two = system.shards[0][1], system.shards[1][1]
    end_cut = system.world.cut([one], system.others(one))
    with found(is_broken, r"two votes"):
        assert system.call(one, "CLUSTER", "FAILOVER", "FORCE") == b"OK"
        assert system.call(two, "CLUSTER", "FAILOVER", "FORCE") == b"OK"
        system.world.run(100)
        end_cut()
        system.world.run(1000)
        witness.settle(may_lose=lambda write: True)


@pytest.mark.interpreted
def test_a_returned_primary_asks_nobody(witness, monkeypatch, is_broken):
    system = witness.system
    primary, replica = system.shards[1]
    if is_broken:
        monkeypatch.setattr(confirmation, "require_confirmation", lambda *_: None)
    primary.pause()
    system.world.cut([primary], system.others(primary))
    system.expect(lambda: served(replica), "the failover")
    system.world.run(100)
    with found(is_broken, "b1 acknowledges a write after b2 took over"):
        primary.resume()
        system.world.run(100)


def test_the_replica_with_the_oldest_data_takes_over(witness, is_broken):
    system = witness.system
    primary, newest, oldest = system.shards[0]
    system.world.cut([primary], [oldest])
    system.world.run(2000)
    if is_broken:
        assert system.call(newest, "CONFIG", "SET", "cluster-replica-no-failover", "yes") == b"OK"
    primary.lose_power()
    system.expect(lambda: served(newest) or served(oldest), "the failover", 5000)
    system.heal()
    with found(is_broken, "acknowledged writes are lost"):
        witness.settle()


def test_slots_move_before_the_last_writes(witness, monkeypatch, is_broken):
    system, next_request = witness.system, exports.next_request
    source, target = system.shards[0][0], system.shards[1][0]

    def lose_last_writes(server, export):
        if export.state in (WAITS_TO_PAUSE, PAUSED):
            export.stream.take()
        return next_request(server, export)

    if is_broken:
        monkeypatch.setattr(exports, "next_request", lose_last_writes)
    with found(is_broken, "acknowledged writes are lost"):
        for _ in range(6):
            request = ("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 0, 5000, "NODE", target.state.myself.id)
            assert system.call(source, *request) == b"OK"
            system.expect(lambda target=target: target.claims(0) and not system.defect(), "the new owner", 3000)
            source, target = target, source
        witness.settle()


@pytest.mark.interpreted
def test_a_replica_of_a_current_primary_keeps_a_revoked_password(simulate, monkeypatch, is_broken):
    system = simulate(Deployment())
    UserChanges(system, loaded(system).conditions)
    system.expect(lambda: all(node.server.users.find(b"application") for node in system.nodes), "the user")
    put_into_effect = local.put_into_effect

    def only_on_primary(server, wanted):
        return put_into_effect(server, wanted) if server.role.is_primary else set()

    if is_broken:
        monkeypatch.setattr(local, "put_into_effect", only_on_primary)
    with found(is_broken, "revoked password: a2 serves data"):
        system.world.run(6000)
