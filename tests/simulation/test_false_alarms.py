"""Stories in which the servers keep their promises, and which the checks of the seeds must therefore accept.

Each one needs a special case of a check, which its docstring names. test_excuses.py has the converse.
"""

import errno

import attrs
import pytest

from tests.simulation.checking import check, loaded
from tests.simulation.operating import KEY, demand, logged_at, run_until_logged
from tests.simulation.sync.stage import SLOT, Stage
from trivet_deploy.histories.operations import Kind, Operation
from trivet_deploy.internal.selftest.excuses import Reason
from trivet_deploy.internal.selftest.load import Load
from trivet_deploy.internal.selftest.load.links import Link
from trivet_deploy.internal.selftest.load.workloads import TTL_MS, WORKLOADS
from trivet_deploy.internal.selftest.operator import Operator
from trivet_deploy.internal.selftest.rules import served, watch_rules
from trivet_deploy.internal.selftest.seeds import faults
from trivet_deploy.internal.selftest.seeds.heavy_work import is_calm
from trivet_deploy.internal.selftest.seeds.plan import Fault, SeedPlan
from trivet_deploy.internal.selftest.seeds.run import run_plan
from trivet_deploy.internal.selftest.system import GROUP, Deployment
from trivet_wire.connection import ErrorReply

pytestmark = pytest.mark.long

VOTING = Deployment(shards=3, sentinels=0, mode="async")


def on_step(system, step, action):
    """Call `action` when a server first reaches a named step."""

    def watch(_, reached):
        if reached == step:
            system.world.step_watchers.remove(watch)
            action()

    system.world.step_watchers.append(watch)


def test_the_source_of_a_slot_waits_long_for_a_target_with_a_slow_disk(simulate):
    """Both nodes claim the slot meanwhile. `served()` leaves it out for the source, which holds its requests."""
    system = simulate(Deployment(shards=2))
    (source, _), (target, _) = system.shards
    step = "slot move: the target has announced its claim, which its replicas lack"
    on_step(system, step, lambda: setattr(target.storage, "sync_ms", 4000))
    demand(system, source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    system.expect(lambda: source.state.myself.slots & target.state.myself.slots, "the claim")
    system.world.run(7000)
    assert source.state.myself.slots & target.state.myself.slots
    assert not served(source) & served(target)


def test_a_node_ends_before_it_has_read_its_cluster_state(simulate):
    """`SimulatedNode.state` is then that of the process before."""
    system = simulate(VOTING)
    load, (primary, replica) = loaded(system), system.shards[0]
    primary.kill()
    primary.storage.wipe()
    primary.storage.write_error = errno.ENOSPC
    primary.start()
    system.expect(lambda: replica.is_primary, "the failover")
    assert primary.exit_status == 1
    check(load, primary)


def test_a_replica_misses_a_move_by_keys_long_before_its_link_times_out(simulate):
    """`Conditions.reached_ms()` does not count the time in which a link is open and silent."""
    settings = {"repl-timeout": 60, "cluster-node-timeout": 9000}
    system = simulate(Deployment(shards=3, sentinels=0, mode="async", settings=settings))
    load, (primary, replica) = loaded(system), system.shards[0]
    system.world.cut([primary], [replica])
    system.operator.complete(Operator(system).move_slot(load.slots[1], system.shards[0], is_atomic=False))
    load.stop()
    primary.kill()
    system.expect(lambda: replica.is_primary, "the failover")
    assert Reason.KEY_MOVE in check(load, primary)


def test_a_primary_fails_while_its_new_replica_loads_the_snapshot(simulate):
    """The replica has followed, although its link ends before `Conditions` can see it. It lags by the stream."""
    system = simulate(VOTING)
    load, (primary, replica) = loaded(system), system.shards[0]
    replica.kill()
    replica.storage.remove("appendonlydir")
    replica.load_ms = 2000
    replica.start()
    run_until_logged(system, replica, "the replica has received the snapshot")
    system.world.cut([primary], [replica])
    system.world.run(500)
    primary.kill()
    system.world.network.heal()
    for connection in replica.interface.connections():
        connection.reset()
    system.expect(lambda: replica.is_primary, "the failover")
    assert check(load, primary) == {Reason.LAG}


@pytest.mark.release
def test_a_primary_that_waits_for_its_disk_serves_nothing(simulate):
    """`Machine.is_running` is false meanwhile, as in a pause, so its slots are not served twice."""
    system = simulate(attrs.evolve(VOTING, appendfsync="always"))
    load, (primary, replica) = loaded(system), system.shards[0]
    primary.storage.sync_ms = 7000
    system.expect(lambda: replica.is_primary, "the failover")
    load.stop()
    check(load)


@pytest.mark.release
def test_a_shard_need_not_go_on_with_a_replica_whose_data_have_expired_before_its_election(simulate):
    """`Conditions.can_lead()` counts the time since the primary's failure, as the cluster's vote does."""
    system = simulate(VOTING)
    load, (primary, replica) = loaded(system), system.shards[0]
    load.stop()
    heal = system.world.cut([replica], system.shards[1] + system.shards[2])
    primary.kill()
    assert load.conditions.can_lead(replica)
    system.world.run(13_000)
    heal()
    assert not load.conditions.can_lead(replica)
    run_until_logged(system, replica, "To accept the loss")


@pytest.mark.parametrize("is_primary_first", [False, True])
def test_both_nodes_of_a_shard_without_files_lose_their_memory(simulate, is_primary_first):
    """`Losses` does not count on the data of a primary that has stopped, because they were only in its memory."""
    system = simulate(Deployment(mode="async", appendfsync="", settings={"save": ""}))
    load, (primary, replica) = loaded(system, 3000), system.nodes
    replica.lose_power()
    system.world.run(1000)
    for step in (primary.kill, replica.start) if is_primary_first else (replica.start, primary.kill):
        step()
        system.world.run(1)
    system.expect(lambda: replica.is_primary, "the failover")
    assert Reason.UNSAVED in check(load, primary)


def test_a_replica_stops_between_its_saved_claim_and_its_new_role(simulate):
    """Its next start counts as its promotion."""
    system = simulate(VOTING)
    load, (primary, replica) = loaded(system), system.shards[0]
    on_step(system, "election: a new primary has saved its claim, and has not announced it", replica.kill)
    system.world.cut([primary], system.servers)
    system.expect(lambda: not replica.is_up, "the election")
    replica.start()
    system.expect(lambda: served(replica), "the new primary to serve")
    demand(system, replica, "SET", "{b}first", 1)
    assert Reason.LAG in check(load)


def test_a_replica_misses_a_whole_atomic_import_and_is_elected(simulate):
    """The moved writes are old, but count from their arrival in the shard."""
    system = simulate(VOTING)
    load, (primary, replica), (source, _) = loaded(system), *system.shards[:2]
    load.stop()
    system.world.cut([primary], [replica])
    system.world.run(1000)
    system.call(primary, "CLIENT", "KILL", "TYPE", "replica")
    system.operator.complete(Operator(system).move_slot(load.slots[1], system.shards[0], is_atomic=True))
    assert not source.claims(load.slots[1])
    primary.kill()
    system.expect(lambda: replica.is_primary, "the failover")
    assert check(load, primary) == {Reason.LAG}


def test_an_emptied_primary_has_one_replica_without_data_and_one_that_is_away(simulate):
    """Its writes keep their excuse until all replicas follow it, and not only until all run."""
    system = simulate(Deployment(replicas=2, sentinels=0, mode="async", appendfsync="", settings={"save": ""}))
    load, (primary, emptied, away) = loaded(system), system.nodes
    system.world.cut([primary], [away])
    for node in (primary, emptied):
        node.kill()
        node.start()
    system.world.run(1500)
    assert Reason.EMPTY_PRIMARY in check(load)


def test_the_successor_hands_over_while_the_replaced_primary_is_cut_off(simulate):
    """For a moment the replaced node is the only primary. Its writes keep their excuse, because nobody follows it."""
    system = simulate(Deployment(replicas=2, mode="async", has_priorities=True))
    load, (old, successor, third) = loaded(system, 2000), system.nodes
    system.world.cut([old], system.servers)
    system.wait_until_whole(without=frozenset([old]))
    on_step(system, "FAILOVER: the primary is a replica, and has not promoted the target", third.pause)
    demand(system, successor, "FAILOVER")
    system.expect(lambda: not third.is_running, "the handover")
    system.world.run(200)
    third.resume()
    system.world.run(1000)
    assert Reason.REPLACED in check(load)


def test_a_primary_with_older_data_hands_over_before_it_has_served(simulate):
    """Its restart is judged at the handover, because it never serves."""
    system = simulate(Deployment(replicas=2, mode="async", appendfsync="", settings={"save": "3600 1"}))
    load, (primary, older, newer) = loaded(system), system.nodes
    load.stop()
    system.world.run(100)
    for node in (primary, older):
        demand(system, node, "SAVE")
    older.kill()
    load.start()
    system.world.run(1000)
    system.world.cut([newer], system.servers)
    primary.kill()
    for node in (primary, older):
        node.start()
    run_until_logged(system, older, "partial synchronization: the replica continues")
    demand(system, primary, "FAILOVER")
    system.expect(lambda: older.is_primary, "the handover")
    system.wait_until_whole(without=frozenset([newer]))
    assert Reason.OLDER_PRIMARY in check(load)


def test_a_restarted_primary_serves_just_before_the_check(simulate):
    """The check judges its restart, if the periodic look at the nodes has not done so yet."""
    system = simulate(Deployment(sentinels=0, mode="async"))
    load, (primary, replica) = loaded(system, 1500), system.nodes
    load.stop()
    system.world.run(10)
    system.world.cut([primary], [replica])
    primary.lose_power(loses_all_unsynced=True)
    primary.start()
    assert system.world.run_until(lambda: served(primary), 5000, 0.1)
    load.losses.check([primary])
    assert Reason.OLDER_PRIMARY in system.excuses.counts()


def test_both_sides_of_a_dispute_take_the_same_new_epoch(simulate):
    """Such an epoch has had no votes, so two claims may share it for a moment."""
    system = simulate(VOTING)
    watch_rules(system)
    (primary, replica), (source, _), _ = system.shards
    slot = source.state.myself.slots.bit_length() - 1
    system.world.cut([replica], system.nodes)
    demand(system, primary, "CLUSTER", "SETSLOT", slot, "IMPORTING", source.state.myself.id)
    demand(system, primary, "CLUSTER", "SETSLOT", slot, "NODE", primary.state.myself.id)
    demand(system, replica, "CLUSTER", "FAILOVER", "TAKEOVER")
    assert replica.state.myself.config_epoch == primary.state.myself.config_epoch
    system.heal()
    system.wait_until_whole()
    assert set(system.excuses.counts()) == {Reason.SHARED_EPOCH}


def test_a_system_is_not_whole_while_a_replica_has_a_link_to_the_last_process_of_its_primary(simulate):
    """Otherwise the check would come before the emptied primary has got its data back."""
    system = simulate(Deployment(sentinels=0, mode="async"))
    load, (primary, replica) = loaded(system), system.nodes
    load.stop()
    system.world.run(100)
    primary.lose_power()
    primary.storage.wipe()
    load.losses.note_lost_files(primary)
    system.world.cut([primary], [replica])
    primary.start()
    system.world.run(100)
    assert system.defect() == "a2 has not noticed that its primary has restarted"
    assert check(load) == set()


def test_a_system_is_not_calm_while_the_bytes_of_an_ended_cut_are_under_way(simulate):
    """They could report a node as failed, which the check of heavy work would blame on the work."""
    system = simulate(Deployment(sentinels=0, mode="async"))
    system.expect(lambda: is_calm(system), "calm")
    heal = system.world.cut([system.operator], system.nodes)
    system.ask(system.nodes[0], "PING", limit_ms=10_000)
    system.world.run(3000)
    heal()
    assert not is_calm(system)
    system.expect(lambda: is_calm(system), "calm")


def test_a_disk_fails_between_a_write_without_a_reply_and_the_ping_after_it(simulate):
    """The write has run, so the PING's error must not count as its refusal."""
    system = simulate(Deployment(replicas=0, sentinels=0, mode="async"))
    (node,), workload = system.nodes, WORKLOADS["silent"]
    write = Operation(node.name, Kind.APPEND, KEY, 0, "100000", 0)

    class SlowLink(Link):
        async def exchange(self, requests, replies):
            await super().exchange(requests[:-1], 0)
            await self.machine.sleep(50)
            return await super().exchange(requests[-1:], replies)

    async def send_write():
        link = SlowLink(system.operator, node, await system.operator.open_stream(node.address, node.port))
        try:
            await workload.run(link, write, "CLIENT REPLY SKIP; APPEND K V,; PING")
        except (ErrorReply, ConnectionError) as error:
            return error

    node.storage.write_error = errno.EIO
    error = system.operator.complete(send_write())
    assert isinstance(error, ConnectionError)
    assert "MISCONF" in str(error)


def test_a_partition_is_declined_if_there_is_only_one_other_machine():
    shape = Deployment(replicas=0, sentinels=0, mode="async")
    outcome = run_plan(SeedPlan(0, shape, ["log"], (Fault(faults.partition, 0),), 500, 0, duration_ms=100))
    assert (outcome.failure, outcome.declined) == ("", {"partition": 1})


def test_a_replica_that_is_cut_off_together_with_its_primary_need_not_lead(simulate):
    """`Conditions.can_lead()` counts from when the stream could last reach it, although the primary still runs."""
    system = simulate(attrs.evolve(VOTING, settings={"repl-timeout": 60}))
    load, (primary, replica) = loaded(system), system.shards[0]
    system.world.cut([primary], system.servers)
    system.world.cut([replica], system.servers)
    system.world.run(1000)
    load.stop()
    assert load.conditions.can_lead(replica)
    system.world.run(12_000)
    assert not load.conditions.can_lead(replica)


@pytest.mark.release
@pytest.mark.parametrize("awaited", ["To accept the loss", "+sdown master", ""])
def test_any_sentinel_failover_accepts_the_loss_once_the_primary_is_down(simulate, awaited):
    """`System.note_request()` takes the command for a forced failover only then."""
    system = simulate(Deployment(mode="async"))
    load, (primary, replica), sentinel = loaded(system), system.nodes, system.sentinels[0]
    if awaited:
        replica.kill()
        system.world.run(500)
        primary.kill()
        replica.start()
        assert system.world.run_until(lambda: logged_at(sentinel, awaited), 10_000, 0.1)
    demand(system, sentinel, "SENTINEL", "FAILOVER", GROUP)
    system.expect(lambda: replica.is_primary, "the failover")
    assert check(load) == ({Reason.FORCED} if awaited else set())
    assert (replica in system.forced_ms) == bool(awaited)


@pytest.mark.release
def test_a_primary_restarts_after_a_handover_while_the_sentinels_are_in_tilt_mode(simulate):
    """They still name it and decide nothing, so `Conditions` does not let it settle."""
    system = simulate(Deployment(mode="async"))
    load, (primary, replica) = loaded(system), system.nodes
    for sentinel in system.sentinels:
        sentinel.pause()
    demand(system, primary, "FAILOVER")
    system.world.run(2500)
    for sentinel in system.sentinels:
        sentinel.resume()
    primary.kill()
    system.world.run(100)
    primary.start()
    system.world.run(4500)
    assert primary.is_primary
    assert replica.is_primary
    assert Reason.RETURNED in check(load)


def test_a_target_ends_just_after_it_has_taken_an_epoch_without_votes(simulate):
    """The rules find that epoch in the log of a process that has ended, so its successor may share it."""
    system = simulate(VOTING)
    watch_rules(system)
    (primary, replica), (source, _), _ = system.shards
    slot = source.state.myself.slots.bit_length() - 1
    demand(system, primary, "CLUSTER", "SETSLOT", slot, "IMPORTING", source.state.myself.id)
    on_step(system, "key move: the target has run SETSLOT NODE", primary.lose_power)
    system.ask(primary, "CLUSTER", "SETSLOT", slot, "NODE", primary.state.myself.id)
    system.expect(lambda: replica.is_primary, "the failover")
    system.heal()
    system.wait_until_whole()
    assert set(system.excuses.counts()) == {Reason.SHARED_EPOCH}


def test_a_target_restarts_without_moved_keys_that_a_paused_replica_of_the_source_still_has(simulate):
    """`ReplacedData` blames the restart, and not the replica that later applies its primary's deletion."""
    system = simulate(attrs.evolve(VOTING, appendfsync="", settings={"save": "3600 1"}))
    load, (target, heir), (source, paused) = loaded(system), *system.shards[:2]
    load.stop()
    system.world.run(100)
    paused.pause()
    system.world.cut([target], [heir])
    system.operator.complete(Operator(system).move_slot(load.slots[1], system.shards[0], is_atomic=False))
    assert not source.claims(load.slots[1])
    target.kill()
    system.expect(lambda: heir.is_primary, "the failover")
    target.start()
    system.world.run(500)
    assert Reason.KEY_MOVE in check(load)


def test_a_cache_restarts_empty_before_the_first_write_to_a_log(simulate):
    """Its replica has other keys, so the primary gives up its first writes for them."""
    system = simulate(Deployment(sentinels=0, mode="async", appendfsync="", settings={"save": ""}))
    primary, replica = system.nodes
    load = Load(system, ["log"])
    demand(system, primary, "SET", "other", "kept")
    system.world.run(100)
    system.world.cut([primary], [replica])
    primary.kill()
    primary.start()
    system.world.run(100)
    load.start()
    system.world.run(500)
    assert check(load) == {Reason.EMPTY_PRIMARY}


def test_a_successor_restarts_with_some_keys_but_without_a_log_or_a_history(simulate):
    """That is no empty start, so it need not take the data of the former primary that returns later."""
    system = simulate(Deployment(mode="async", appendfsync="", settings={"save": "3600 1"}))
    former, successor = system.nodes
    # A node without replicas writes a snapshot that names no history.
    snapshot = system.add_node(system.shards[0])
    system.shards[0].remove(snapshot)
    snapshot.lines.clear()
    snapshot.start()
    system.expect(lambda: snapshot.is_ready, "the start")
    for request in (("SET", "other", "old"), ("SAVE",)):
        demand(system, snapshot, *request)
    snapshot.kill()
    load = loaded(system)
    load.stop()
    system.world.run(100)
    demand(system, former, "SAVE")
    former.kill()
    system.wait_until_whole(without=frozenset([former]))
    successor.kill()
    successor.storage.put("dump.rdb", snapshot.storage.files()["dump.rdb"])
    successor.start()
    system.world.run(2000)
    assert check(load) == {Reason.OLDER_PRIMARY}


def test_a_successor_restarts_without_keys_from_a_file_that_ends_after_its_last_point(simulate):
    """Such a node has older data, and has not lost its files."""
    system = simulate(Deployment(mode="async", appendfsync="no"))
    former, successor = system.nodes
    for request in (("SET", "other", "1"), ("DEL", "other")):
        system.call(former, *request)
    system.world.run(10)
    # The disk has kept both commands, but not the line that names their point.
    ((name, data),) = [each for each in successor.storage.files().items() if "incr" in each[0]]
    kept = data[: data.rindex(b"other\r\n") + len(b"other\r\n")]
    load = loaded(system)
    load.stop()
    system.world.run(100)
    former.kill()
    system.wait_until_whole(without=frozenset([former]))
    successor.lose_power()
    successor.storage.put(name, kept)
    successor.start()
    system.world.run(100)
    assert successor.server.replication.recovery.torn_id
    system.world.run(2000)
    assert check(load) == {Reason.OLDER_PRIMARY}


def test_a_shard_need_not_go_on_with_a_successor_whose_promotion_was_outdated(simulate):
    """`Conditions.can_lead()` sees the former primary's new epoch. The successor lacks the writes since then."""
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    load, (primary, replica) = loaded(system), system.shards[0]
    system.world.cut([replica], [*system.nodes, load.machine])
    demand(system, replica, "CLUSTER", "FAILOVER", "TAKEOVER")
    assert load.conditions.can_lead(replica)
    primary.kill()
    primary.start()
    system.expect(lambda: primary.is_ready and primary.state.myself.config_epoch > 1000, "the renewed claim")
    assert not load.conditions.can_lead(replica)


def test_a_primary_that_has_lost_all_writes_and_has_handed_over_is_no_copy(simulate):
    """`Conditions.has_copy()` counts it only after its synchronization. Until then, its shard needs the successor."""
    system = simulate(Deployment(shards=2, mode="async", appendfsync="no"))
    load, (primary, replica) = loaded(system), system.shards[0]
    replica.job_s = (2, 2)
    primary.lose_power(loses_all_unsynced=True)
    primary.start()
    system.expect(lambda: primary.is_ready and primary.server.role.is_replica, "the handover")
    assert not load.conditions.has_copy(primary)
    system.wait_until_whole()
    system.world.run(100)
    assert load.conditions.has_copy(primary)


@pytest.mark.release
@pytest.mark.parametrize("is_stalled", [False, True])
def test_a_forced_failover_counts_from_when_a_stalled_node_can_read_the_command(simulate, is_stalled):
    """`Losses` moves the time of the command along with the stall, and no further."""
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    load, (primary, replica) = loaded(system), system.shards[0]
    if is_stalled:
        replica.pause()
    system.world.cut([replica], [primary])
    sent_ms = system.world.now_ms
    system.ask(replica, "CLUSTER", "FAILOVER", "TAKEOVER", limit_ms=20_000)
    system.world.run(10_000)
    assert (system.forced_ms[replica] > sent_ms + 9000) == is_stalled
    replica.resume()
    system.expect(lambda: replica.is_primary, "the takeover")
    assert check(load) == {Reason.FORCED}


def test_a_successor_that_is_cut_off_during_a_move_may_lose_its_writes_to_that_slot(simulate):
    """The successor and the move's target both serve the slot, so one of them must lose (number 7 of the losses)."""
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    load, ((source, successor), (target, _), _) = loaded(system), system.shards
    slot = load.slots[0]
    system.world.cut([successor], system.nodes)
    demand(system, successor, "CLUSTER", "FAILOVER", "TAKEOVER")
    demand(system, source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", target.state.myself.id)
    system.expect(lambda: not source.claims(slot), "the move")
    source.kill()
    system.world.run(500)
    assert check(load, source) <= {Reason.FORCED, Reason.UNHEARD, Reason.SHARED_EPOCH}


def test_the_deletion_of_an_expired_value_waits_for_the_disk_when_its_write_gets_the_reply(simulate):
    """`Link._check_stream()` looks for the write, and not for a later deletion that names the same value."""
    stage = Stage(simulate(Deployment(appendfsync="always")))
    primary, workload = stage.primary, WORKLOADS["field-ttl"]
    primary.storage.sync_ms, stage.replica.storage.sync_ms = 90, TTL_MS + 60
    write = stage.load.send(primary, workload, SLOT, is_write=True)
    stage.run(TTL_MS - 10)
    stage.append(primary)
    stage.load.send(primary, workload, SLOT, is_write=False)
    stage.expect(lambda: write.succeeded, "the reply")
    stage.check()


def test_a_receipt_that_shows_a_value_waits_for_the_disk_when_its_write_gets_the_reply(simulate):
    stage = Stage(simulate(Deployment(appendfsync="always")))
    primary, operator = stage.primary, stage.system.operator
    primary.storage.sync_ms, stage.replica.storage.sync_ms = 60, 90

    async def show_the_value():
        async with operator.connection(primary) as connection:
            await connection.call("RECEIPTS", "OPEN")
            await operator.sleep(begin_ms + 70 - stage.system.world.now_ms)
            await connection.call("EVAL", "redis.call('INCR', 'n'); return redis.call('GET', KEYS[1])", 1, stage.key)

    begin_ms = stage.system.world.now_ms + 300
    operator.begin(show_the_value())
    stage.run(300)
    write = stage.append(primary)
    # The sync of this write is under way when the first one gets its reply.
    stage.ask(primary, "SET", "other", 1)
    stage.expect(lambda: write.succeeded, "the reply")
    stage.check()


@pytest.mark.release
def test_the_stream_to_a_returned_replica_waits_for_the_disk_when_an_earlier_write_gets_the_reply(simulate):
    """`Link._check_stream()` passes over a replica that has connected since the write: it cannot take over."""
    stage = Stage(simulate(Deployment(replicas=2, appendfsync="always")))
    primary, away = stage.primary, stage.system.nodes[2]
    away.kill()
    stage.reach(primary, "sync: the primary has removed a member")
    stage.run(100)

    def delay_psync():
        """The replica first saves its state. The replies of a later handshake would wait for the writes."""
        away.storage.sync_ms = 20
        stage.system.world.scheduler.stop()

    on_step(stage.system, "sync: a node knows a new configuration, and has not saved it", delay_psync)
    away.start()
    stage.run(100)
    primary.storage.sync_ms, stage.replica.storage.sync_ms = 50, 90
    write = stage.append(primary)
    stage.run(35)
    # The second of these writes waits for the sync of the first, and holds the stream back meanwhile.
    for key in ("first", "second"):
        stage.ask(primary, "SET", key, 1)
        stage.run(10)
    stage.reach(primary, "partial synchronization: the primary has accepted it")
    assert not write.succeeded
    stage.expect(lambda: write.succeeded, "the reply")
    stage.check()


@pytest.mark.release
def test_the_stream_after_a_snapshot_waits_for_the_disk_when_an_earlier_write_gets_the_reply(simulate):
    """The replica has acknowledged its snapshot, but its stream has begun only while the reply waited."""
    stage = Stage(simulate(Deployment(replicas=2, appendfsync="always")))
    primary, away = stage.primary, stage.system.nodes[2]
    away.kill()
    stage.reach(primary, "sync: the primary has removed a member")
    # These exceed the backlog, so that the replica needs a snapshot.
    stage.system.call(primary, "CONFIG", "SET", "repl-backlog-size", "16kb")
    for _ in range(3):
        stage.system.call(primary, "SET", "large", "x" * 70_000)
    away.start()
    stage.reach(primary, "full synchronization: the primary has taken the snapshot")
    away.pause()
    stage.run(300)
    primary.storage.sync_ms, stage.replica.storage.sync_ms = 50, 90
    write = stage.append(primary)
    stage.run(35)
    for key in ("first", "second"):
        stage.ask(primary, "SET", key, 1)
        stage.run(10)
    away.resume()
    stage.reach(primary, "full synchronization: the primary has sent the snapshot, but not the stream")
    assert not write.succeeded
    stage.expect(lambda: write.succeeded, "the reply")
    stage.check()
