"""The load of the simulation passes on a sound system, and each of its checks can fail."""

import contextlib
from random import Random

import pytest

from trivet_deploy.drills.recording import Kind, Operation
from trivet_deploy.internal.selftest.load import Load
from trivet_deploy.internal.selftest.load.copies import check_copies
from trivet_deploy.internal.selftest.load.history import History, check_expiry, check_log, check_queue, check_register
from trivet_deploy.internal.selftest.load.links import Link
from trivet_deploy.internal.selftest.load.workloads import WORKLOADS
from trivet_deploy.internal.selftest.operator import Operator
from trivet_deploy.internal.selftest.rules import watch_rules
from trivet_deploy.internal.selftest.seeds import faults, stored_files
from trivet_deploy.internal.selftest.seeds.strike import Promise, Scene, Strike
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.machine import BrokenRule
from trivet_node.server.failover.roles import PROMOTED
from trivet_wire.connection import encode_request
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

VOTING = Deployment(shards=3, sentinels=0, mode="async")


def loaded(system, *workloads):
    watch_rules(system)
    load = Load(system, workloads)
    load.start()
    system.world.run(500)
    return load


def finish(load):
    load.system.heal()
    load.system.wait_until_whole()
    load.check()


@pytest.mark.release
@pytest.mark.parametrize("shape", [Deployment(), Deployment(shards=2), VOTING], ids=str)
def test_all_workloads_survive_a_failover(simulate, shape):
    system = simulate(shape)
    names = [name for name, each in WORKLOADS.items() if each.fits_cluster or not shape.shards]
    load = loaded(system, *names, "long watch")
    system.nodes[0].kill()
    system.world.run(4000)
    finish(load)
    assert load.counts.keys() >= {*names}


A, B = "100001", "100002"


@pytest.mark.parametrize(
    ("check", "steps", "kind"),
    [
        (check_log, f"+{A} ?", "lost write"),
        (check_log, f"?{A}, ?{B},", "read of a lost write"),
        (check_log, f"+{A} ? ?{A},", "old data"),
        (check_log, f"+{A} ?{A},{A},", "repeated write"),
        (check_log, f"!{A} ?{A},", "refused write has run"),
        (check_log, f"?{A}{B},", "torn script"),
        (check_register, f"+{A} +{B} ?{A}", "not linearizable"),
        (check_expiry, f"+{A} ? ?{A},", "expired data returns"),
        (check_queue, f"+{A} ?{A}, ?{A},", "popped twice"),
        (check_queue, f"+{A} +{B} ?{B},", "lost write"),
    ],
)
def test_an_impossible_history_is_refused(check, steps, kind):
    """The steps follow each other: + is a write, ! a refused write, and ? a read with its result."""
    history = History("0", has_promise=True)
    write, read = (Kind.REGISTER_WRITE, Kind.REGISTER_READ) if check is check_register else (Kind.APPEND, Kind.READ)
    for time_s, step in enumerate(steps.split()):
        operation = Operation("a1", read, "key", 0, None, time_s, time_s + 0.5, step[1:] or None)
        if step[0] != "?":
            operation = Operation("a1", write, "key", 0, step[1:], time_s, time_s + 0.5, None, "ERR" * (step[0] == "!"))
        history.add(operation, check)
    with pytest.raises(BrokenRule, match=f"^{kind}:"):
        history.check()


@pytest.mark.parametrize(
    ("unsent", "is_noticed"),
    [("HDEL", False), ("PING", False), ("HSET", True), ("HSET HDEL", True)],
)
def test_a_reply_may_precede_only_later_mentions_of_its_value_in_the_stream(simulate, unsent, is_noticed):
    """The field has expired while its reply was held, and large values have pushed the write out of the backlog."""
    system = simulate(Deployment(appendfsync="always", settings={"repl-backlog-size": "16kb"}))
    primary = system.nodes[0]
    (replica,) = primary.server.replication.replicas.connected
    assert system.call(primary, "HSET", "key", f"{A},", "x") == 1
    assert system.call(primary, "SET", "large", "x" * 100_000) == b"OK"
    link = Link(system.operator, primary, system.operator.complete(system.operator.open_stream(primary.address, 6379)))
    link.value = A.encode()
    check_stream = link.socket.other.send_watcher

    def check_with_unsent_commands():
        replica.client.reply.raw(b"".join(encode_request([name, "key", f"{A},"]) for name in unsent.split()))
        check_stream()
        replica.client.reply.take()

    link.socket.other.send_watcher = check_with_unsent_commands
    with pytest.raises(BrokenRule, match="reply before the stream") if is_noticed else contextlib.nullcontext():
        assert system.operator.complete(link.call(["PING"])) == b"PONG"


def test_a_loss_without_a_fault_is_noticed_without_the_promise(simulate):
    system = simulate(Deployment(mode="async"))
    load = loaded(system, "log")
    system.call(system.nodes[0], "FLUSHALL")
    with pytest.raises(BrokenRule, match=r"^needless loss:"):
        finish(load)


def test_no_primary_stays_away_if_its_only_replica_is_about_to_restart(simulate):
    system = simulate(VOTING)
    primary, replica = system.shards[0]
    load = loaded(system, "log")
    scene = Scene(system, load, Operator(system), Promise(system, load.conditions), {})
    replica.pause()
    assert scene.promise.may_lose(primary)
    faults.terminate(Strike(scene, Random(0), replica, replica, is_permanent=False))
    assert not scene.promise.may_lose(primary)


def with_a_dead_primary_and_uneven_replicas(simulate):
    system = simulate(Deployment(replicas=2, sentinels=0, mode="async"))
    load = loaded(system, "log")
    primary, _, older = system.nodes
    system.world.cut([primary], [older])
    system.world.run(1500)
    primary.kill()
    return system, load


def test_the_promotion_of_the_older_replica_is_noticed(simulate):
    system, load = with_a_dead_primary_and_uneven_replicas(simulate)
    primary, newer, older = system.nodes
    system.call(older, "REPLICAOF", "NO", "ONE")
    system.world.run(100)
    system.call(newer, "REPLICAOF", older.address, older.port)
    with pytest.raises(BrokenRule, match=r"^needless loss:"):
        load.check(frozenset([primary]))


def test_a_promotion_that_was_never_saved_does_not_count_as_the_last(simulate):
    system = simulate(Deployment(replicas=2, sentinels=0, mode="async"))
    load = loaded(system, "log")
    former, promoted, other = system.nodes
    heal = system.world.cut([former], [promoted, other])
    system.world.run(1500)
    system.call(promoted, "REPLICAOF", "NO", "ONE")
    system.call(promoted, "CONFIG", "REWRITE")
    system.world.run(100)
    load.stop()
    promoted.kill()
    system.world.step_watchers.append(lambda node, step: step == PROMOTED and node is other and other.kill())
    system.ask(other, "REPLICAOF", "NO", "ONE")
    system.expect(lambda: not other.is_up, "the second promotion")
    heal()
    system.world.run(3000)
    promoted.start()
    system.world.run(2000)
    system.call(former, "REPLICAOF", promoted.address, promoted.port)
    system.wait_until_whole(without={other})
    load.check(frozenset([other]))


@pytest.mark.parametrize(("stop", "go_on"), [("pause", "resume"), ("kill", "start")])
def test_a_loss_that_could_not_be_avoided_is_not_blamed_on_a_later_stop(simulate, stop, go_on):
    system, load = with_a_dead_primary_and_uneven_replicas(simulate)
    primary, newer, older = system.nodes
    newer.pause()
    system.world.run(100)
    system.call(older, "REPLICAOF", "NO", "ONE")
    system.call(older, "CONFIG", "REWRITE")
    system.world.run(100)
    newer.resume()
    system.world.network.heal()
    getattr(older, stop)()
    system.world.run(3000)
    getattr(older, go_on)()
    system.world.run(2000)
    system.call(newer, "REPLICAOF", older.address, older.port)
    load.stop()
    system.wait_until_whole(without={primary})
    load.check(frozenset([primary]))


def test_a_promoted_node_that_restarts_without_what_it_had_is_noticed(simulate):
    system = simulate(Deployment(sentinels=0, mode="async", appendfsync="no", settings={"replica-recovery-wait": 0}))
    load = loaded(system, "log")
    former, promoted = system.nodes
    load.stop()
    system.world.run(1000)
    system.call(former, "FAILOVER")
    system.expect(lambda: promoted.is_primary, "the failover")
    system.call(promoted, "CONFIG", "REWRITE")
    system.world.run(3000)
    promoted.lose_power(loses_all_unsynced=True)
    system.world.run(100)
    promoted.start()
    with pytest.raises(BrokenRule, match=r"^needless loss:"):
        finish(load)


@pytest.mark.release
@pytest.mark.parametrize("mode", ["sync", "async"])
def test_a_key_outside_its_shard_is_noticed(simulate, mode):
    system = simulate(Deployment(shards=2, mode=mode))
    load = loaded(system, "log")
    source, target = (shard[0] for shard in system.shards)
    system.call(target, "CLUSTER", "SETSLOT", load.slots[0], "IMPORTING", source.state.myself.id)
    system.call(source, "MIGRATE", target.address, target.port, "{b}log:0", 0, 1000, "COPY")
    with pytest.raises(BrokenRule, match=r"^second copy:"):
        load.check()


def test_a_successor_keeps_the_keys_of_an_import_that_has_ended_without_it(simulate):
    system = simulate(Deployment(shards=2, mode="async"))
    (source, _), (target, successor) = system.shards
    slot = key_slot(b"b")
    Load(system)
    system.call(source, "SET", "b", "only copy")
    system.call(target, "CLUSTER", "SETSLOT", slot, "IMPORTING", source.state.myself.id)
    system.call(source, "MIGRATE", target.address, target.port, "b", 0, 1000)
    system.world.run(200)
    target.kill()
    system.wait_until_whole(without={target})
    assert system.call(successor, "CLUSTER", "GETKEYSINSLOT", slot, 2) == [b"b"]
    check_copies(system, [source, successor])


def test_a_script_is_refused_the_key_of_another_node_on_this_machine(simulate):
    system = simulate(Deployment(shards=2))
    assert "non local key" in str(system.call(system.nodes[0], "EVAL", "return redis.call('GET', 'ac')", 0))


def test_two_claims_in_one_epoch_are_noticed(simulate):
    system = simulate(VOTING)
    loaded(system, "log")
    one, other = (shard[0].state.myself for shard in system.shards[:2])
    one.config_epoch, one.slots = other.config_epoch, one.slots | other.slots
    system.shards[0][0].check_invariants = lambda: None
    with pytest.raises(BrokenRule, match=r"^two claims:"):
        system.shards[0][0].rested()
        system.world.run(1)


def test_two_votes_in_one_epoch_are_noticed(simulate):
    system = simulate(VOTING)
    loaded(system, "log")
    for candidate in ("one", "other"):
        system.nodes[0].logged("notice", f"Voted for {candidate} in epoch 9")
    with pytest.raises(BrokenRule, match=r"^two votes:"):
        system.world.run(200)


@pytest.mark.release
@pytest.mark.parametrize("are_sentinels_paused", [True, False])
def test_writes_on_a_replaced_primary_may_be_lost_only_if_sentinels_fail(simulate, monkeypatch, are_sentinels_paused):
    monkeypatch.setattr("trivet_sentinel.machine.nodes._must_be_fenced", lambda *_: False)
    system = simulate(Deployment(mode="async"))
    load = loaded(system, "log")
    old, new = system.nodes
    old.kill()
    system.wait_until_whole(without={old})
    for server in (new, *system.sentinels) if are_sentinels_paused else (new,):
        server.pause()
    old.start()
    system.world.run(4000)
    with contextlib.nullcontext() if are_sentinels_paused else pytest.raises(BrokenRule, match=r"^needless loss:"):
        finish(load)


def test_the_operator_follows_the_advice_if_a_later_snapshot_lies_beside_an_older_copy(simulate):
    system = simulate(Deployment(appendfsync="always"))
    load, (primary, _) = loaded(system), system.nodes
    backups = {primary: primary.storage.files()}
    scene = Scene(system, load, Operator(system), Promise(system, load.conditions), backups)
    assert system.call(primary, "SAVE") == b"OK"
    assert stored_files.older_copy(Strike(scene, Random(0), primary, primary, is_permanent=False))
    system.expect(lambda: primary.is_ready, "the start")
    assert "dump.rdb" not in primary.storage.files()
