"""nodes.conf on a disk that damages it, or is slow."""

import errno
import re
from random import Random

import pytest

from tests.simulation.checking import check, loaded
from tests.simulation.operating import KEY, TICK_MS, between, demand, logged_at, promoted_at, run_until_logged
from trivet_deploy.internal.selftest.operator import Operator
from trivet_deploy.internal.selftest.rules import served, watch_rules
from trivet_deploy.internal.selftest.seeds.healthy_roles import HealthyRoles
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, Deployment
from trivet_node.cluster.config_file import decode_config
from trivet_node.cluster.options import ClusterOptions
from trivet_node.persistence.aof import HANG_MS
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

SYNC = Deployment(shards=2, appendfsync="always")
VOTING = Deployment(
    shards=3, sentinels=0, mode="async", appendfsync="", settings={"save": "", "cluster-node-timeout": 2000}
)
FSYNC_MS = 800


def stop_with_a_wrong_ledger(system, node):
    """Return the file from before the damage. The ledger gets 100 slots of the other shard."""
    node.terminate()
    system.expect(lambda: not node.is_up, "the shutdown")
    saved = node.storage.files()["nodes.conf"]
    assert saved.count(b"/0-8191/") == 1
    node.storage.put("nodes.conf", saved.replace(b"/0-8191/", b"/0-8291/"))
    return saved


def test_a_node_with_a_damaged_ledger_does_not_start_and_returns_as_a_new_one(simulate):
    system = simulate(SYNC)
    watch_rules(system)
    (primary, replica), (other, _) = system.shards
    demand(system, primary, "SET", KEY, "kept")
    replica.pause()
    primary.kill()
    stop_with_a_wrong_ledger(system, primary)
    primary.start()
    replica.resume()
    system.expect(lambda: primary.exit_status == 1, "the refusal")
    assert logged_at(primary, "the checksum does not match")
    system.wait_until_whole(without=frozenset([primary]))
    assert (served(replica).bit_count(), served(other).bit_count()) == (8192, 8192)
    primary.storage.wipe()
    primary.start()
    system.operator.complete(Operator(system).form())
    system.wait_until_whole()
    assert system.call(replica, "GET", KEY) == b"kept"


def test_the_only_copy_starts_when_an_operator_has_corrected_its_file(simulate):
    system = simulate(Deployment(shards=2, replicas=0, appendfsync="always"))
    primary = system.nodes[0]
    demand(system, primary, "SET", KEY, "kept")
    saved = stop_with_a_wrong_ledger(system, primary)
    primary.start()
    system.expect(lambda: primary.exit_status == 1, "the refusal")
    primary.storage.put("nodes.conf", re.sub(rb"checksum \w+ ", b"", saved))
    primary.start()
    system.wait_until_whole()
    assert system.call(primary, "GET", KEY) == b"kept"


def slow_down(nodes, fsync_ms=FSYNC_MS):
    for node in nodes:
        node.storage.sync_ms = fsync_ms


def watch_stalls(system, nodes):
    """Return a set that gets each of the nodes whose process waits for its disk."""
    stalled = set()

    def sample():
        stalled.update(node for node in nodes if node.is_up and node.host.is_stalled)
        system.world.after(50, sample)

    sample()
    return stalled


def saved_state(node):
    """Let the power fail, and return the state that is left."""
    node.lose_power(loses_all_unsynced=True)
    return decode_config(node.storage.files()["nodes.conf"].decode(), ClusterOptions(), Random(0))


@pytest.mark.parametrize("is_long", [False, True], ids=["one block", "longer file"])
def test_other_shards_do_not_wait_for_their_disks_during_a_failover(simulate, is_long):
    settings = {"cluster-announce-hostname": "h" * 250, "cluster-isolation-timeout": 2000, "save": ""}
    system = simulate(Deployment(shards=5 if is_long else 2, mode="async", appendfsync="", settings=settings))
    (primary, replica), *others = system.shards
    bystanders = [node for shard in others for node in shard]
    for node in bystanders:
        demand(system, node, "CLUSTER", "SAVECONFIG")
    assert (len(bystanders[0].storage.files()["nodes.conf"].strip()) > 4096) == is_long
    slow_down(bystanders)
    stalled = watch_stalls(system, bystanders)
    primary.kill()
    system.world.run(5000)
    primary.start()
    system.wait_until_whole()
    system.world.run(5 * FSYNC_MS)
    assert not stalled
    assert all(first.is_primary and not promoted_at(second) for first, second in others)
    for node in bystanders:
        node.kill()
        saved = decode_config(node.storage.files()["nodes.conf"].decode(), ClusterOptions(), Random(0))
        assert saved.nodes[primary.state.myself.id].primary_id == replica.state.myself.id


def test_an_election_takes_three_fsyncs_and_blocks_no_node(simulate):
    system = simulate(VOTING)
    watch_rules(system)
    (primary, replica), (other, _), _ = system.shards
    slow_down(system.nodes)
    stalled = watch_stalls(system, system.nodes)
    primary.kill()
    failed_ms = run_until_logged(system, replica, "marked FAIL")
    system.expect(lambda: other.state.nodes[replica.state.myself.id].slots, "the claim")
    assert 3 * FSYNC_MS <= system.world.now_ms - failed_ms < 4 * FSYNC_MS
    assert not stalled
    assert not any(node.is_failing() for node in other.state.nodes.values() if node.id != primary.state.myself.id)


def test_a_vote_leaves_only_when_it_is_on_disk(simulate):
    system = simulate(VOTING)
    (primary, replica), (voter, _), _ = system.shards
    slow_down([voter])
    primary.kill()
    run_until_logged(system, voter, "Voted for")
    system.world.run(FSYNC_MS - 100)
    assert not replica.is_primary
    system.expect(lambda: replica.is_primary, "the election", 200)
    assert saved_state(voter).last_vote_epoch == replica.state.myself.config_epoch


@pytest.mark.parametrize("shape", [VOTING, SYNC], ids=["elected", "synchronous"])
def test_a_new_primary_neither_announces_its_epoch_nor_acknowledges_a_write_before_one_fsync(simulate, shape):
    system = simulate(shape)
    (primary, replica), (other, _), *_ = system.shards
    replies = []

    def at_the_claim(_, step):
        if step == "election: a new primary has saved its claim, and has not announced it":
            replies.append(system.ask(replica, "SET", KEY, "new"))

    demand(system, replica, "CLUSTER", "SAVECONFIG")
    thread = replica.server.drivers.cluster_bus._worker._thread
    start, pieces = thread.start, []

    def start_late(work):
        pieces.append(work)
        # Only the save with the claim is slow, and no other file.
        system.world.after(FSYNC_MS * replica.state.myself.is_primary(), lambda: start(work))

    thread.start = start_late
    system.world.step_watchers.append(at_the_claim)
    primary.kill()
    system.expect(lambda: replies, "the claim")
    count = len(pieces)
    system.world.run(FSYNC_MS - 100)
    assert system.call(replica, "PING", limit_ms=20) == b"PONG"
    assert not replies[0].is_done
    assert other.state.nodes[replica.state.myself.id].is_replica()
    system.world.run(200)
    assert (replies[0].value, len(pieces)) == (b"OK", count)
    assert other.state.nodes[replica.state.myself.id].is_primary()
    assert saved_state(replica).myself.config_epoch == replica.state.myself.config_epoch


def test_a_command_waits_for_its_fsync_and_no_sentinel_suspects_the_node(simulate):
    system = simulate(Deployment(shards=2, mode="async", settings={"cluster-isolation-timeout": 3000}))
    primary = min((shard[0] for shard in system.shards), key=lambda node: node.state.myself.config_epoch)
    slow_down([primary], 1500)
    began_ms = system.world.now_ms
    reply = system.call(primary, "CLUSTER", "BUMPEPOCH")
    assert system.world.now_ms - began_ms == between(1500, 1500)
    assert not any(logged_at(each, "+sdown") for each in system.sentinels)
    assert reply == b"BUMPED %d" % saved_state(primary).myself.config_epoch


@pytest.mark.parametrize("member", [0, 1], ids=["primary", "replica"])
@pytest.mark.parametrize("fails", [False, True])
def test_no_output_follows_a_ledger_until_all_members_have_it_on_disk(simulate, member, fails):
    system = simulate(SYNC)
    (primary, _), (target, _) = system.shards
    node = system.shards[0][member]
    demand(system, node, "CLUSTER", "SAVECONFIG")
    thread = node.server.drivers.cluster_bus._worker._thread
    start = thread.start

    def fail():
        raise OSError(errno.EIO, "Input/output error")

    thread.start = lambda work: system.world.after(FSYNC_MS, lambda: start(fail if fails else work))
    reply = system.ask(primary, "CLUSTER", "SETSLOT", 0, "MIGRATING", target.state.myself.id)
    system.world.run(FSYNC_MS - 100)
    assert not reply.is_done
    assert system.call(node, "PING", limit_ms=20) == b"PONG"
    system.world.run(100 + TICK_MS)
    if fails:
        assert node.exit_status == 1
        # The primary goes on alone when it has removed the replica.
        assert (reply.value == b"OK") == (len(primary.server.synchronous.in_sync.members()) == 1)
    else:
        assert reply.value == b"OK"
        assert f"{target.state.myself.id}=0" in saved_state(node).table.ledger


@pytest.mark.parametrize("is_atomic", [False, True], ids=["key by key", "atomic"])
def test_a_slot_move_on_slow_disks_blocks_no_node_and_changes_no_role(simulate, is_atomic):
    """Each new ledger waits for the append-only file, which other writes keep busy, and then for nodes.conf."""
    system = simulate(SYNC)
    (source, _), (target, _) = system.shards
    load = loaded(system)
    HealthyRoles(system)
    slow_down(system.nodes)
    stalled = watch_stalls(system, system.nodes)
    operator = Operator(system)
    operator.start(operator.move_slot(key_slot(KEY.encode()), system.shards[1], is_atomic=is_atomic))
    system.world.run(12_000)
    assert not stalled
    assert source.is_primary
    assert target.is_primary
    slow_down(system.nodes, 0)
    system.expect(lambda: not operator.running, "the end of the move")
    load.stop()
    assert not check(load)
    assert target.claims(key_slot(KEY.encode()))


def test_a_member_is_removed_if_its_ledger_never_reaches_the_disk(simulate):
    system = simulate(SYNC)
    (primary, replica), (target, _) = system.shards
    replica.storage.sync_ms = 60_000
    began_ms = system.world.now_ms
    system.ask(primary, "CLUSTER", "SETSLOT", 0, "MIGRATING", target.state.myself.id)
    system.expect(lambda: len(primary.server.synchronous.in_sync.members()) == 1, "the removal")
    assert HANG_MS < system.world.now_ms - began_ms < HANG_MS + 2 * DOWN_AFTER_MS
