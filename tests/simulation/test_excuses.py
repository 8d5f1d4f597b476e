"""An excuse covers only the loss that its event explains, and the manual has each reason under its number."""

import re

import pytest

from tests.simulation.checking import check, loaded
from tests.support.manual import ROOT
from trivet_deploy.internal.selftest.excuses import Reason
from trivet_deploy.internal.selftest.operator import Operator
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.machine import BrokenRule
from trivet_sentinel.machine import sightings

pytestmark = pytest.mark.long

# Only an operator promotes a replica there.
MANUAL = Deployment(sentinels=0, mode="async")
THREE = Deployment(shards=3, sentinels=0, mode="async")
IDLE_SLOT = 16_000


def needless_loss():
    return pytest.raises(BrokenRule, match=r"^needless loss:")


def lag_and_fail(system, primary, replica):
    system.world.cut([primary], [replica])
    system.world.run(600)
    primary.lose_power()


def test_the_manual_has_each_reason_under_its_number():
    page = (ROOT / "docs/durability.md").read_text() + (ROOT / "docs/specification/losses.md").read_text()
    common = re.findall(r"^(\d+)\. \*\*(.+?)\.\*\*", page, re.MULTILINE)
    rare = re.findall(r"^\| (\d+) \| [^|]+ \| \*\*(.+?)\.\*\* [^|]+ \| [^|]+ \|$", page, re.MULTILINE)
    assert len(common) == 3
    assert [(int(number), name) for number, name in common + rare] == [reason.value for reason in Reason]


def test_a_lagging_replica_is_excused_and_counted(simulate):
    system = simulate(THREE)
    load, (primary, replica) = loaded(system), system.shards[0]
    lag_and_fail(system, primary, replica)
    assert check(load, primary) == {Reason.LAG}
    used = [each for each in system.excuses.granted if each.reason is Reason.LAG]
    assert {(each.nodes, each.slots) for each in used} == {(frozenset({"a1", "a2"}), 1 << load.slots[0])}
    assert sum(each.end_ms - each.start_ms for each in used) < 700


@pytest.mark.parametrize("is_witnessed", [False, True])
def test_a_restarted_replica_may_lack_only_the_writes_that_no_sentinel_could_see(simulate, is_witnessed):
    system = simulate(Deployment(mode="async"))
    load, (primary, replica) = loaded(system), system.nodes
    system.world.cut([primary], system.sentinels[1:] if is_witnessed else system.sentinels)
    system.world.run(100)
    replica.kill()
    system.world.run(600)
    primary.kill()
    replica.start()
    system.world.run(100)
    assert system.call(replica, "REPLICAOF", "NO", "ONE") == b"OK"
    load.stop()
    if is_witnessed:
        with needless_loss():
            load.losses.check([replica])
    else:
        load.losses.check([replica])
        assert Reason.REPLACED in system.excuses.counts()


def test_what_sentinels_have_seen_a_paused_replica_miss_is_no_lag(simulate, monkeypatch):
    monkeypatch.setattr(sightings, "lacks_writes", lambda *_: False)
    system = simulate(Deployment(mode="async"))
    load, (primary, replica) = loaded(system), system.nodes
    replica.pause()
    system.world.run(50)
    system.call(primary, "CLIENT", "KILL", "TYPE", "replica")
    system.world.run(6000)
    primary.kill()
    with needless_loss():
        check(load, primary)


@pytest.mark.parametrize("shard", [0, 1])
def test_a_failover_excuses_no_earlier_write_and_no_other_shard(simulate, shard):
    system = simulate(THREE)
    load, (primary, replica) = loaded(system), system.shards[0]
    system.world.run(600)
    lag_and_fail(system, primary, replica)
    system.expect(lambda: replica.is_primary, "the failover")
    load.stop()
    system.wait_until_whole(without={primary})
    assert system.call(replica if shard == 0 else system.shards[1][0], "FLUSHALL") == b"OK"
    with needless_loss():
        check(load, primary)


@pytest.mark.parametrize("is_atomic", [True, False])
def test_a_move_of_another_slot_excuses_no_loss(simulate, is_atomic):
    system = simulate(THREE)
    load, (primary, replica) = loaded(system), system.shards[0]
    replica.kill()
    system.operator.complete(Operator(system).move_slot(IDLE_SLOT, system.shards[0], is_atomic=is_atomic))
    system.world.run(1000)
    primary.kill()
    replica.start()
    system.world.run(100)
    # This is how a sentinel promotes, so the check does not take it for an operator's decision.
    assert system.call(replica, "CLUSTER", "FAILOVER", "TAKEOVER", 100) == b"OK"
    with needless_loss():
        check(load, primary)


def test_a_move_by_keys_that_the_replica_has_seen_end_excuses_no_loss(simulate):
    system = simulate(THREE)
    load, (primary, replica) = loaded(system), system.shards[0]
    system.operator.complete(Operator(system).move_slot(load.slots[1], system.shards[0], is_atomic=False))
    system.world.run(2000)
    load.stop()
    primary.kill()
    system.expect(lambda: replica.is_primary, "the failover")
    assert system.call(replica, "DEL", "{ac}log:0") == 1
    with needless_loss():
        check(load, primary)


def test_a_forced_failover_excuses_only_its_own_node(simulate):
    system = simulate(THREE)
    load = loaded(system)
    for primary, replica in system.shards[:2]:
        replica.kill()
        system.world.run(1000)
        primary.kill()
        replica.start()
    system.world.run(100)
    (one, forced), (other, unforced), _ = system.shards
    system.call(forced, "CLUSTER", "FAILOVER", "TAKEOVER")
    system.call(unforced, "CLUSTER", "FAILOVER", "TAKEOVER", 100)
    with pytest.raises(BrokenRule, match=r"^needless loss: .* on b1"):
        check(load, one, other)
    assert set(system.excuses.counts()) == {Reason.FORCED}


@pytest.mark.parametrize(("appendfsync", "excused"), [("everysec", {Reason.UNSAVED}), ("always", set())])
def test_a_power_failure_loses_only_what_the_setting_allows(simulate, appendfsync, excused):
    system = simulate(Deployment(replicas=0, sentinels=0, mode="async", appendfsync=appendfsync))
    load, (node,) = loaded(system), system.nodes
    system.world.run(600)
    node.lose_power(loses_all_unsynced=True)
    assert check(load) == excused


def test_a_crash_excuses_no_loss_from_the_files(simulate):
    system = simulate(Deployment(replicas=0, sentinels=0, mode="async"))
    load, (node,) = loaded(system), system.nodes
    node.kill()
    node.storage.lose_unsynced(None)
    node.storage.remove("appendonlydir")
    with needless_loss():
        check(load)


def test_a_promotion_without_a_fault_excuses_nothing(simulate):
    system = simulate(MANUAL)
    load, (primary, replica) = loaded(system), system.nodes
    system.call(replica, "REPLICAOF", "NO", "ONE")
    system.world.run(500)
    system.call(primary, "REPLICAOF", replica.address, replica.port)
    with needless_loss():
        check(load)


def test_a_move_of_another_slot_excuses_no_second_claim(simulate):
    system = simulate(THREE)
    loaded(system)
    system.operator.complete(Operator(system).move_slot(IDLE_SLOT, system.shards[0], is_atomic=False))
    node, other = system.shards[0][0], system.shards[2][0].state.myself
    node.state.myself.config_epoch, node.state.myself.slots = other.config_epoch, other.slots
    node.check_invariants = lambda: None
    with pytest.raises(BrokenRule, match=r"^two claims:"):
        node.rested()
        system.world.run(1)


def test_a_snapshot_from_before_the_first_write_is_older_data(simulate):
    system = simulate(Deployment(sentinels=0, mode="async", appendfsync="", settings={"save": "3600 1"}))
    load, (primary, replica) = loaded(system), system.nodes
    primary.kill()
    system.world.cut([primary], [replica])
    primary.start()
    system.world.run(3000)
    assert Reason.OLDER_PRIMARY in check(load)


@pytest.mark.parametrize("is_paused", [False, True])
def test_a_replica_lags_while_an_operator_pauses_its_writes(simulate, is_paused):
    """Valkey's replica, too, drops the part of the stream that it has postponed."""
    system = simulate(Deployment(mode="async"))
    load, (primary, replica) = loaded(system), system.nodes
    if is_paused:
        assert system.call(replica, "CLIENT", "PAUSE", 2200, "WRITE") == b"OK"
    system.world.run(2000)
    load.stop()
    primary.kill()
    system.expect(lambda: replica.is_primary, "the failover")
    system.world.run(1000)
    if is_paused:
        load.losses.check([replica])
        assert set(system.excuses.counts()) == {Reason.LAG}
    else:
        assert system.call(replica, "FLUSHALL") == b"OK"
        with needless_loss():
            load.losses.check([replica])


@pytest.mark.parametrize("cause", ["another replica is passed over", "it has dropped its data"])
def test_an_empty_successor_without_files_is_excused_only_if_all_copies_have_stopped(simulate, cause):
    system = simulate(Deployment(replicas=2, sentinels=0, mode="async", appendfsync="", settings={"save": ""}))
    load, (primary, replica, other) = loaded(system, 3000), system.nodes
    load.stop()
    system.world.run(1000)
    primary.kill()
    if cause == "it has dropped its data":
        other.kill()
        assert system.call(replica, "CONFIG", "SET", "replica-read-only", "no") == b"OK"
        assert system.call(replica, "FLUSHALL") == b"OK"
    else:
        replica.kill()
        replica.start()
    system.world.run(100)
    assert system.call(replica, "REPLICAOF", "NO", "ONE") == b"OK"
    with needless_loss():
        load.losses.check([replica])
