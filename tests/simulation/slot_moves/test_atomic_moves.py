"""CLUSTER MIGRATESLOTS: cancelled, and with a node killed in each phase."""

import pytest

from tests.simulation.operating import (
    MESSAGES_MS,
    TICK_MS,
    configure,
    demand,
    logged_at,
    pipeline,
    run_until_logged,
)
from tests.support.documented_rules import documented_rules
from trivet_deploy.internal.selftest.system import Deployment
from trivet_node.cluster.slot_migration import CLAIM_MS
from trivet_wire.reply_parsing import as_dict
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

LAST_MOVED_SLOT = 2000
KEYS = [key for key in (b"key:%d" % number for number in range(2000)) if key_slot(key) <= LAST_MOVED_SLOT]


class Move:
    """A move of slots from the first shard to the second. `replica` is that of the target."""

    def __init__(self, system):
        self.system = system
        (self.source, _), (self.target, self.replica), *_ = system.shards
        self.request = (
            "CLUSTER",
            "MIGRATESLOTS",
            "SLOTSRANGE",
            0,
            LAST_MOVED_SLOT,
            "NODE",
            self.target.state.myself.id,
        )
        assert pipeline(system, self.source, *(("SET", key, key) for key in KEYS)) == [b"OK"] * len(KEYS)

    def state(self, node):
        moves = self.system.call(node, "CLUSTER", "GETSLOTMIGRATIONS")
        return as_dict(moves[0])[b"state"].decode() if moves else ""

    def run_until(self, state, *nodes):
        self.system.expect(lambda: all(self.state(node) == state for node in nodes), f"the state {state}")

    def advance_to(self, state):
        """Begin the move, and let the source stay in a state."""
        if state == "snapshotting":
            configure(self.system, [self.source], "rdb-key-save-delay", 10_000)
        elif state == "waiting-to-pause":
            demand(self.system, self.source, "DEBUG", "SLOTMIGRATION", "PREVENT-PAUSE", 1)
        elif state == "failover-granted":
            demand(self.system, self.target, "DEBUG", "SLOTMIGRATION", "PREVENT-FAILOVER", 1)
        demand(self.system, self.source, *self.request)
        self.run_until(state, self.source)

    def check_owner(self, owner):
        """Check that one node serves all keys, and that the other nodes redirect to it."""
        system = self.system
        system.wait_until_whole(without={node for node in system.nodes if not node.is_up})
        assert pipeline(system, owner, *(("GET", key) for key in KEYS)) == KEYS
        answers = {str(system.call(node, "GET", KEYS[0])) for node in system.nodes if node.is_up and node is not owner}
        assert answers == {f"MOVED {key_slot(KEYS[0])} {owner.address}:{owner.port}"}

    def check_target_is_empty(self):
        assert [self.system.call(node, "DBSIZE") for node in (self.target, self.replica)] == [0, 0]


@pytest.fixture
def move(simulate):
    return Move(simulate(Deployment(shards=3, sentinels=0, mode="async")))


def test_a_cancelled_move_leaves_the_keys_where_they_were(move):
    move.advance_to("waiting-to-pause")
    move.system.world.run(MESSAGES_MS)
    assert [move.state(move.target), move.state(move.replica)] == ["waiting-for-paused", "occurring-on-primary"]
    move.check_target_is_empty()
    demand(move.system, move.source, "CLUSTER", "CANCELSLOTMIGRATIONS")
    move.system.world.run(TICK_MS + MESSAGES_MS)
    assert [move.state(node) for node in (move.source, move.target, move.replica)] == ["cancelled", "failed", "failed"]
    move.check_owner(move.source)


def test_a_move_is_cancelled_in_the_same_burst(move):
    assert pipeline(move.system, move.source, move.request, ("CLUSTER", "CANCELSLOTMIGRATIONS")) == [b"OK", b"OK"]
    move.advance_to("success")


@pytest.mark.release
@pytest.mark.parametrize("state", ["snapshotting", "waiting-to-pause", "failover-granted", "success"])
def test_a_killed_target_loses_no_key(move, state):
    move.advance_to(state)
    move.target.kill()
    move.check_owner(move.replica if state == "success" else move.source)


@pytest.mark.parametrize("state", ["snapshotting", "waiting-to-pause", "failover-granted"])
def test_a_killed_source_leaves_no_key_on_the_target(move, state):
    move.advance_to(state)
    move.source.kill()
    move.run_until("failed", move.target, move.replica)
    move.check_target_is_empty()


@pytest.mark.release
@pytest.mark.parametrize("victim", ["source", "target", "replica"])
def test_a_kill_in_the_middle_of_a_large_value_leaves_no_part_of_it(simulate, victim):
    settings = {"cluster-replica-no-failover": "yes"}
    move = Move(simulate(Deployment(shards=3, sentinels=0, mode="async", appendfsync="always", settings=settings)))
    system, key = move.system, b"{%b}large" % KEYS[0]
    members = [b"%d:%b" % (number, bytes(2000)) for number in range(1500)]
    assert system.call(move.source, "ZADD", key, *[word for member in members for word in (0, member)]) == len(members)

    def is_in_the_middle(node):
        loaders = [each.loader for each in node.server.slot_imports if each.loader is not None]
        return any(loader.unfinished_value() is not None for loader in loaders)

    def stop_the_parts(machine, step):
        if machine is move.target and is_in_the_middle(machine):
            system.world.step_watchers.remove(stop_the_parts)
            system.world.cut([move.source], [move.target])

    system.world.step_watchers.append(stop_the_parts)
    demand(system, move.source, *move.request)
    system.world.run(TICK_MS)
    assert is_in_the_middle(move.target)
    assert is_in_the_middle(move.replica)
    killed = getattr(move, victim)
    killed.kill()
    if victim == "target":
        # Its append-only file ends with the first parts.
        move.replica.kill()
        move.replica.start()
    killed.start()
    system.heal()
    system.wait_until_whole()
    if victim != "replica":
        system.expect(lambda: not move.target.server.slot_imports + move.replica.server.slot_imports, "the end")
        move.check_target_is_empty()
        assert system.call(move.source, "ZRANGE", key, 0, -1) == sorted(members)
        demand(system, move.source, *move.request)
    move.run_until("success", move.source)
    move.check_owner(move.target)
    move.target.kill()
    move.target.start()
    system.wait_until_whole()
    for node in (move.target, move.replica):
        assert pipeline(system, node, ("READONLY",), ("ZRANGE", key, 0, -1)) == [b"OK", sorted(members)]


def test_a_source_that_has_lost_power_repeats_its_move_although_the_target_still_waits(simulate):
    settings = {"repl-timeout": 60, "cluster-replica-no-failover": "yes"}
    move = Move(simulate(Deployment(shards=3, sentinels=0, mode="async", appendfsync="always", settings=settings)))
    system = move.system
    move.advance_to("waiting-to-pause")
    system.world.run(3000)
    rival = ("CLUSTER", "SYNCSLOTS", "ESTABLISH", "a" * 40, move.source.state.myself.id, 0, 0)
    assert "already being imported" in str(system.call(move.target, *rival))
    move.source.lose_power()
    system.world.run(3000)
    move.source.start()
    system.wait_until_whole()
    assert move.state(move.target) == "waiting-for-paused"
    move.advance_to("success")
    move.check_owner(move.target)


def test_moved_keys_survive_restarts(move):
    move.advance_to("success")
    # The target must find the keys in its own file.
    move.replica.kill()
    for node in (move.target, move.source):
        node.kill()
        node.start()
    move.check_owner(move.target)
    assert move.system.call(move.source, "DBSIZE") == 0


@pytest.mark.release
@pytest.mark.parametrize("has_failed", [False, True])
def test_a_silent_replica_of_the_target_holds_a_move_up_until_the_cluster_marks_it_as_failed(move, has_failed):
    system = move.system
    configure(system, system.nodes, "repl-timeout", 60, "cluster-allow-replica-migration", "no")
    # The failure of another replica must not count.
    other = system.shards[2][1]
    demand(system, other, "CLUSTER", "REPLICATE", move.target.state.myself.id)
    system.world.run(1000)
    other.kill()
    if has_failed:
        move.replica.pause()
    else:
        system.world.cut([move.target], [move.replica])
    system.world.run(10_000)
    demand(system, move.source, *move.request)
    system.world.run(10_000)
    assert move.state(move.source) == ("success" if has_failed else "failed")
    system.heal()
    move.check_owner(move.target if has_failed else move.source)
    assert system.call(move.replica, "DBSIZE") == (len(KEYS) if has_failed else 0)


def test_the_documented_rights_suffice(move):
    rules = documented_rules("`masteruser`")
    rules += documented_rules(
        "`masteruser`, to move slots with `CLUSTER MIGRATESLOTS` or `trivet cluster rebalance`, "
        "or to clean up after a failed `MIGRATE`"
    )
    for node in move.system.nodes:
        demand(move.system, node, "ACL", "SETUSER", "follower", "on", ">secret", *rules)
    configure(move.system, move.system.nodes, "masteruser", "follower", "masterauth", "secret")
    move.advance_to("success")
    move.check_owner(move.target)


@pytest.mark.release
def test_with_sync_the_successor_of_a_source_asks_the_target_who_has_the_slots(simulate):
    move = Move(simulate(Deployment(shards=2)))
    system, successor = move.system, move.system.nodes[1]
    move.advance_to("failover-granted")
    move.source.kill()
    move.check_owner(successor)
    demand(system, move.target, "DEBUG", "SLOTMIGRATION", "PREVENT-FAILOVER", 0)
    demand(system, successor, *move.request)
    move.run_until("success", successor)
    move.check_owner(move.target)


@pytest.mark.release
@pytest.mark.parametrize(
    ("mode", "slow_step", "first_reason"),
    [
        (
            "async",
            "slot move: the target has reserved an epoch",
            "The target and its replicas did not answer within 50 ms",
        ),
        ("sync", "slot move: the source permits the claim", "came too late"),
    ],
)
def test_a_move_says_why_it_tries_again(simulate, mode, slow_step, first_reason):
    move = Move(simulate(Deployment(shards=2, mode=mode)))
    system, world, stalls = move.system, move.system.world, []

    def stall(machine, step):
        if step == slow_step:
            # The source notices the end of its first, short pause only at its next tick.
            is_first = mode == "async" and not stalls
            stalls.append(world.after(CLAIM_MS + 50 + TICK_MS * is_first, machine.resume))
            machine.pause()

    def message():
        return as_dict(system.call(move.source, "CLUSTER", "GETSLOTMIGRATIONS")[0])[b"message"].decode()

    world.step_watchers.append(stall)
    demand(system, move.source, *move.request)
    system.expect(lambda: message().startswith("Trying again"), "a second attempt")
    assert first_reason in message()
    run_until_logged(system, move.source, "Trying again after attempt 4. The target")
    world.step_watchers.remove(stall)
    move.run_until("success", move.source)
    assert message() == ""
    assert len(logged_at(move.source, "Trying again")) == 1
    move.check_owner(move.target)


@pytest.mark.release
def test_a_move_that_cannot_end_fails_with_the_reason(simulate):
    move = Move(simulate(Deployment(shards=2)))
    system, world = move.system, move.system.world

    def stall(machine, step):
        if step == "slot move: the source permits the claim":
            world.after(CLAIM_MS + 50, machine.resume)
            machine.pause()

    world.step_watchers.append(stall)
    demand(system, move.source, *move.request)
    world.run(60_000)
    assert move.state(move.source) != "failed"
    run_until_logged(system, move.source, "failed: Gave up after 20 attempts. The target replied: TRYAGAIN")
    move.check_owner(move.source)
    move.check_target_is_empty()


@pytest.mark.release
def test_a_synchronous_move_ends_although_the_replica_of_the_target_is_far_away(simulate):
    move = Move(simulate(Deployment(shards=2)))
    move.system.world.network.delay(move.replica.address, 220)
    demand(move.system, move.source, *move.request)
    move.run_until("success", move.source)
    assert move.system.info(move.target)["sync_members"] == "2"
    move.system.heal()
    move.check_owner(move.target)


@pytest.mark.release
@pytest.mark.parametrize("state", ["snapshotting", "waiting-to-pause"])
def test_the_source_soon_notices_that_the_targets_machine_has_restarted(simulate, state):
    """The machine has acknowledged the source's last bytes, so TCP has nothing to repeat."""
    system = simulate(Deployment(shards=2, settings={"repl-timeout": 60}))
    move = Move(system)
    move.advance_to(state)
    move.target.pause()
    configure(system, [move.source], "rdb-key-save-delay", 0)
    demand(system, move.source, "SET", KEYS[0], "later")
    system.world.run(400)
    move.target.lose_power()
    move.target.start()
    system.world.run(3000)
    assert move.state(move.source) == "failed"


@pytest.mark.release
def test_the_empty_lines_of_a_waiting_source_do_not_disturb_a_slow_target(simulate):
    system = simulate(Deployment(shards=2, settings={"repl-timeout": 60}))
    move = Move(system)
    move.advance_to("snapshotting")
    heal = system.world.cut([move.target], [move.source], both_ways=False)
    configure(system, [move.source], "rdb-key-save-delay", 0)
    system.world.run(2500)
    heal()
    move.run_until("success", move.source)
    move.check_owner(move.target)
