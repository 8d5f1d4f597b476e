"""Orders of faults in which one rule of synchronous replication is all that keeps the promise.

Each scenario gets a whole system, waits for each step, and ends with the read that would show the damage.
"""

from collections.abc import Callable

from tests.simulation.sync.stage import REACTION_MS, REPLY_MS, SLOT, Stage, leads
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS
from trivet_deploy.servers.simulated_host.servers import NODE_PORT, SimulatedSentinel


def write_that_the_replica_lacks(stage: Stage) -> None:
    stage.isolate(stage.primary)
    stage.append(stage.primary)
    stage.read(stage.primary)
    stage.read_after_failover()


def write_that_the_replica_has_not_stored(stage: Stage) -> None:
    fail = stage.stall_replica_disk()
    stage.append(stage.primary)
    stage.read(stage.primary)
    fail()
    stage.read_after_failover()


def removal_that_is_never_decided(stage: Stage) -> None:
    stage.isolate(stage.primary)
    stage.reach(stage.primary, "sync: the primary proposes a configuration")
    stage.append(stage.primary)
    stage.read_after_failover()


def addition_that_the_primary_does_not_learn(stage: Stage) -> None:
    stage.remove_replica()()
    stage.reach(stage.primary, "sync: a node asks a sentinel to accept its proposal")
    stage.cut(stage.sentinels, [stage.primary], both_ways=False)
    stage.cut([stage.primary], [stage.replica])
    stage.append(stage.primary)
    # The replica refuses, and asks the sentinels whether it has become a member.
    stage.ask(stage.replica, "REPLICAOF", "NO", "ONE")
    stage.run(REPLY_MS)
    assert stage.info(stage.replica)["sync_is_member"] == "1"
    stage.read_after_failover()


def addition_of_a_replica_that_is_behind(stage: Stage) -> None:
    repair = stage.remove_replica()
    for each in stage.sentinels:
        each.kill()
    repair()
    stage.run(REACTION_MS)
    stage.cut([stage.primary], [stage.replica])
    stage.write(stage.primary)
    stage.restart(*stage.sentinels)
    stage.run(DOWN_AFTER_MS // 2)
    stage.read_after_failover()


def promotion_of_a_removed_replica(stage: Stage) -> None:
    stage.remove_replica()
    stage.write(stage.primary)
    stage.read_after_failover()


def read_after_a_promotion(stage: Stage) -> None:
    stage.promote(stage.replica)
    stage.write(stage.replica)
    stage.read(stage.primary)


def promotion_beside_a_connected_primary(stage: Stage) -> None:
    def is_written() -> bool:
        # An idle primary would stop asking for leases.
        stage.read(stage.primary)
        return stage.append(stage.replica).succeeded

    stage.cut([stage.primary], stage.sentinels)
    stage.ask(stage.replica, "REPLICAOF", "NO", "ONE")
    stage.expect(is_written, f"a write on {stage.replica}")
    stage.read(stage.primary)


def read_on_a_replaced_primary(stage: Stage) -> None:
    stage.run(DOWN_AFTER_MS)
    # An idle primary lets its lease run out.
    stage.read(stage.primary)
    stage.isolate(stage.primary)
    read_after_a_promotion(stage)


def read_on_a_frozen_primary(stage: Stage) -> None:
    """By its own clocks, the primary has just heard from its member. Clients reach it before the other servers do."""
    stage.read(stage.primary)
    stage.primary.freeze()
    stage.isolate(stage.primary)
    stage.expect(lambda: leads(stage.replica), "the failover")
    stage.write(stage.replica)
    stage.primary.thaw()
    for _ in range(5):
        stage.read(stage.primary)


def read_after_a_restart_of_the_successor(stage: Stage) -> None:
    stage.isolate(stage.primary)
    # Sentinels that start connect at once.
    stage.restart(stage.replica, *stage.sentinels)
    read_after_a_promotion(stage)


def replacement_with_a_held_write(stage: Stage) -> None:
    """The write arrives at the replica, but its acknowledgement does not return."""
    stage.cut([stage.replica], [stage.primary], both_ways=False)
    stage.append(stage.primary)
    stage.promote(stage.replica)
    stage.read(stage.replica)


def power_failure_of_the_replica(stage: Stage) -> None:
    stage.write(stage.primary, 2)
    stage.primary.kill()
    stage.replica.lose_power(loses_all_unsynced=True)
    stage.restart(stage.replica)
    stage.read_after_failover()


def older_files_on_the_replica(stage: Stage) -> None:
    storage = stage.replica.storage
    copy = {path: data for path, data in storage.files().items() if path.startswith("appendonlydir/")}
    stage.write(stage.primary)
    # The primary tells the voters of a write within this time.
    stage.run(200)
    stage.primary.kill()
    stage.replica.kill()
    storage.remove("appendonlydir")
    for path, data in copy.items():
        storage.put(path, data)
    stage.restart(stage.replica)
    stage.read_after_failover()


def power_failure_of_the_only_copy(stage: Stage) -> None:
    stage.remove_replica()
    stage.write(stage.primary, 2)
    stage.primary.lose_power(loses_all_unsynced=True)
    stage.restart(stage.primary)
    stage.expect(lambda: leads(stage.primary), "the primary to serve")
    stage.read(stage.primary)


def read_after_a_restart_of_the_primary(stage: Stage) -> None:
    stage.restart(stage.primary)
    stage.run(REACTION_MS)
    stage.read(stage.primary)


def power_failure_of_all_members(stage: Stage) -> None:
    """Only the replica's disk happens to have the last writes, and it returns later."""
    stage.write(stage.primary, 2)
    stage.replica.storage.sync_all()
    for node in stage.system.nodes:
        node.lose_power(loses_all_unsynced=True)
    read_after_a_restart_of_the_primary(stage)


def return_of_an_empty_primary(stage: Stage) -> None:
    for node in stage.system.nodes:
        node.kill()
    stage.primary.storage.remove("appendonlydir")
    read_after_a_restart_of_the_primary(stage)


def member_that_follows_an_empty_node(stage: Stage) -> None:
    stage.cut([stage.primary], stage.sentinels)
    stage.primary.kill()
    stage.primary.storage.wipe()
    stage.restart(stage.primary)
    stage.run(DOWN_AFTER_MS // 2)
    stage.read_after_failover()


def replaced_primary_that_reaches_the_sentinels(stage: Stage) -> None:
    stage.cut([stage.primary], [stage.replica])
    repair = stage.cut([stage.primary], stage.sentinels)
    stage.write(stage.replica)
    stage.replica.kill()
    repair()
    stage.run(REACTION_MS)
    stage.read(stage.primary)


def removal_with_one_sentinel(stage: Stage) -> None:
    stage.cut([stage.primary, stage.sentinels[0]], [stage.replica, *stage.sentinels[1:]])
    stage.write(stage.replica)
    stage.run(REACTION_MS / 4)
    stage.read(stage.primary)


def two_majorities(stage: Stage, between: Callable[[SimulatedSentinel], None] | None = None) -> None:
    """The replica takes over with two sentinels. One of them then changes to the side of the primary and the third.

    It has accepted the new configuration, but has not heard that this is decided. It restarts after `between`.
    """
    primary, replica = stage.system.nodes
    near, middle, far = stage.sentinels
    stage.cut([primary, near], [replica, far])
    repair = stage.cut([primary, near], [middle])
    stage.ask(replica, "REPLICAOF", "NO", "ONE")
    stage.reach(middle, "shard configuration: a sentinel has saved an acceptance")
    stage.cut([replica, far], [middle], both_ways=False)
    stage.run(REPLY_MS)
    stage.cut([middle], [replica, far])
    if between is not None:
        between(middle)
        stage.restart(middle)
    stage.write(replica)
    repair()
    stage.run(2 * REACTION_MS)
    stage.read(primary)


def two_majorities_with_a_crash(stage: Stage) -> None:
    two_majorities(stage, SimulatedSentinel.kill)


def two_majorities_with_a_lost_disk(stage: Stage) -> None:
    two_majorities(stage, lambda sentinel: sentinel.storage.wipe())


def move_slot(stage: Stage) -> None:
    """Move the key's slot to the second shard, and try a write there."""
    target = stage.system.shards[1][0]
    stage.ask(stage.primary, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    stage.run(5 * REPLY_MS)
    stage.append(target)


def slot_move_that_the_source_replica_misses(stage: Stage) -> None:
    stage.cut([stage.replica], stage.system.nodes)
    move_slot(stage)
    stage.read_after_failover()


def slot_move_that_the_target_replica_misses(stage: Stage) -> None:
    target, replica = stage.system.shards[1]
    replica.kill()
    move_slot(stage)
    target.kill()
    stage.restart(replica)
    stage.read_after_failover(shard=1)


def key_that_the_target_replica_misses(stage: Stage) -> None:
    (source, _), (target, replica) = stage.system.shards
    stage.ask(target, "CLUSTER", "SETSLOT", SLOT, "IMPORTING", source.state.myself.id)
    stage.ask(source, "CLUSTER", "SETSLOT", SLOT, "MIGRATING", target.state.myself.id)
    stage.run(DOWN_AFTER_MS)
    stage.cut([target], [replica])
    stage.ask(source, "MIGRATE", target.address, NODE_PORT, stage.key, 0, 5 * REPLY_MS)
    stage.run(REPLY_MS)
    stage.read_after_failover(shard=1)


def election_among_the_nodes(stage: Stage) -> None:
    """The primary fails while its replica is no member. The other primaries could elect that replica."""
    stage.remove_replica()
    stage.write(stage.primary)
    stage.primary.kill()
    stage.run(4 * REACTION_MS)
    stage.read(stage.replica)
