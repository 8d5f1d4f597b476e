"""A target claims slots, and fails before its replica has heard that. All slots must get a living owner."""

import pytest

from tests.support.slot_migration import Bus, Transfer
from trivet_node.cluster import messages, sending
from trivet_node.cluster.epochs import EpochCause, take_epoch
from trivet_node.cluster.nodes import FAIL
from trivet_node.cluster.slots import ALL_SLOTS, range_of_slots
from trivet_node.cluster.state import ANNOUNCE
from trivet_node.server import cluster, output
from trivet_node.server.slot_migration import exports
from trivet_node.server.synchronous.shard_claim import claim_shard

FIRST = range_of_slots(0, 5000)
SECOND = range_of_slots(5001, 10000)
# The slot of the key "b".
SLOT = 3300


class Shards:
    """Three primaries, and a replica of the target. With `has_ledgers`, as in `replication-mode sync`."""

    def __init__(self, has_ledgers: bool) -> None:
        self.bus = Bus(FIRST, SECOND, ALL_SLOTS & ~FIRST & ~SECOND)
        self.source, self.target, self.third = self.bus.nodes
        self.replica = self.bus.add_replica(self.target)
        self.has_ledgers = has_ledgers
        for node in (self.source, self.target, self.third) if has_ledgers else ():
            node.serve_alone()
        assert self.source.run("SET b 1") == b"OK"

    def cut_replica(self) -> None:
        """From now on, the replica hears nothing."""
        output.prepare(self.target.server)
        self.replica.update()
        self.replica.state.table.ledger = self.target.state.table.ledger
        self.replica.is_up = False

    def prepare_claim(self) -> tuple[Transfer, bytes]:
        """Return the connection of an atomic move and its request CLAIM. The replica has all before that."""
        self.source.run(f"CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {self.target.id}")
        transfer = Transfer(self.source, self.target)
        while b"CLAIM" not in (request := transfer.next_request()):
            transfer.handle_reply(transfer.connection.send(request))
        self.cut_replica()
        return transfer, request

    def claim_atomically(self, is_reported: bool) -> None:
        transfer, request = self.prepare_claim()
        reply = transfer.connection.send(request)
        if is_reported:
            transfer.handle_reply(reply)
        self.bus.deliver()

    def kill_target(self) -> None:
        self.bus.crash(self.target)
        self.replica.is_up = True

    def promote_replica(self) -> None:
        if self.has_ledgers:
            self.replica.state.follows_record = True
            claim_shard(self.replica.state)
            cluster.commit(self.replica.server)
            self.replica.serve_alone()
        else:
            self.replica.take_over()

    def inherit_import(self) -> None:
        """Make the replica the target of a slot that moves key by key."""
        self.target.run(f"CLUSTER SETSLOT {SLOT} IMPORTING {self.source.id}")
        self.bus.deliver()
        self.kill_target()
        self.promote_replica()
        self.settle()
        assert SLOT in self.replica.state.table.importing

    def settle(self) -> None:
        for _ in range(6):
            self.bus.announce()
            for node in self.living():
                node.advance(1)
                output.prepare(node.server)
                cluster.continue_slot_migrations(node.server)
        self.bus.deliver()

    def living(self) -> list:
        return [node for node in self.bus.nodes if node.is_up]

    def owners(self, slot: int) -> set[str]:
        """Return the owners of a slot in the views of the living nodes."""
        return {owner.id if (owner := node.state.table.owners[slot]) else "" for node in self.living()}


@pytest.mark.parametrize("has_ledgers", [False, True])
def test_a_successor_outdates_the_same_epoch_of_its_dead_primary(has_ledgers):
    shards = Shards(has_ledgers)
    shards.cut_replica()
    shards.target.run("CLUSTER BUMPEPOCH")
    shards.bus.deliver()
    shards.kill_target()
    shards.promote_replica()
    assert shards.replica.state.myself.config_epoch == shards.target.state.myself.config_epoch
    shards.settle()
    assert shards.owners(6000) == {shards.replica.id}


def test_the_source_takes_back_a_slot_that_only_the_dead_target_has_claimed():
    shards = Shards(has_ledgers=True)
    shards.claim_atomically(is_reported=False)
    assert shards.third.state.table.owners[SLOT].id == shards.target.id
    shards.kill_target()
    shards.promote_replica()
    shards.settle()
    # The source asks for the outcome at once, as after a restart.
    exports.resume(shards.source.server, shards.source.state)
    exports.tick(shards.source.server, shards.source.state)
    assert shards.source.host.exports[-1].migration.target_id == shards.replica.id
    Transfer(shards.source, shards.replica).finish()
    shards.settle()
    assert shards.owners(SLOT) == {shards.source.id}
    assert shards.source.run("GET b") == b"1"


def test_a_replica_learns_the_last_claim_of_its_dead_primary():
    """Voters refuse a replica that names an older epoch for its primary."""
    shards = Shards(has_ledgers=False)
    shards.claim_atomically(is_reported=True)
    shards.kill_target()
    shards.settle()
    primary = shards.replica.state.nodes[shards.target.id]
    assert primary.config_epoch == shards.target.state.myself.config_epoch
    shards.promote_replica()
    assert shards.replica.run("GET b") == b"1"


def claim_key_by_key(shards: Shards, has_greatest_epoch: bool = False) -> None:
    """The source follows the claim of the target, which its replica misses."""
    source, target = shards.source, shards.target
    if has_greatest_epoch:
        target.run("CLUSTER BUMPEPOCH")
    target.run(f"CLUSTER SETSLOT {SLOT} IMPORTING {source.id}")
    source.run("DEL b")
    source.run(f"CLUSTER SETSLOT {SLOT} MIGRATING {target.id}")
    target.run("ASKING")
    target.run("SET b 1")
    shards.bus.deliver()
    shards.cut_replica()
    target.run(f"CLUSTER SETSLOT {SLOT} NODE {target.id}")
    shards.settle()
    assert shards.owners(SLOT) == {target.id}


@pytest.mark.parametrize("has_greatest_epoch", [False, True])
@pytest.mark.parametrize("has_ledgers", [False, True])
def test_the_successor_takes_a_slot_that_has_moved_key_by_key(has_ledgers, has_greatest_epoch):
    shards = Shards(has_ledgers)
    claim_key_by_key(shards, has_greatest_epoch)
    shards.kill_target()
    shards.replica.state.current_epoch = 10
    shards.promote_replica()
    shards.settle()
    assert shards.owners(SLOT) == {shards.replica.id}
    assert shards.replica.run("GET b") == b"1"
    assert not shards.replica.state.table.importing


def test_the_successor_takes_the_slots_of_an_atomic_import_with_their_keys():
    shards = Shards(has_ledgers=False)
    shards.claim_atomically(is_reported=True)
    shards.kill_target()
    shards.replica.state.current_epoch = 10
    shards.promote_replica()
    shards.settle()
    assert shards.owners(SLOT) == {shards.replica.id}
    assert shards.replica.run("GET b") == b"1"


def test_the_successor_drops_an_import_that_the_target_has_not_claimed():
    shards = Shards(has_ledgers=False)
    shards.prepare_claim()
    shards.kill_target()
    shards.promote_replica()
    shards.settle()
    assert shards.replica.server.slot_imports == []
    assert (shards.owners(SLOT), shards.replica.keys_in(FIRST)) == ({shards.source.id}, 0)


def test_the_successor_takes_the_slots_of_a_move_that_it_has_missed_completely():
    shards = Shards(has_ledgers=False)
    shards.cut_replica()
    for node in (shards.target, shards.source):
        node.run("DEL b")
        node.run(f"CLUSTER SETSLOT {SLOT} NODE {shards.target.id}")
    shards.settle()
    assert shards.owners(SLOT) == {shards.target.id}
    shards.kill_target()
    shards.promote_replica()
    shards.settle()
    assert shards.owners(SLOT) == {shards.replica.id}


@pytest.mark.parametrize("is_unassigned", [False, True])
@pytest.mark.parametrize("is_successor", [False, True])
def test_a_slot_that_an_operator_has_left_without_an_owner_is_not_abandoned(is_successor, is_unassigned):
    shards = Shards(has_ledgers=False)
    source, target = shards.source, shards.replica if is_successor else shards.target
    if is_successor:
        shards.inherit_import()
        target.run(f"CLUSTER SETSLOT {SLOT} STABLE")
    if is_unassigned:
        assert target.run(f"CLUSTER DELSLOTS {SLOT}") == b"OK"
    assert target.run(f"CLUSTER SETSLOT {SLOT} IMPORTING {source.id}") == b"OK"
    assert source.run(f"CLUSTER DELSLOTS {SLOT}") == b"OK"
    shards.settle()
    assert not target.state.myself.slots >> SLOT & 1
    assert source.run(f"CLUSTER ADDSLOTS {SLOT}") == b"OK"
    shards.settle()
    assert shards.owners(SLOT) == {source.id}


def test_the_successor_takes_a_slot_although_the_operator_has_repeated_the_import():
    shards = Shards(has_ledgers=False)
    shards.inherit_import()
    shards.replica.run(f"CLUSTER SETSLOT {SLOT} IMPORTING {shards.source.id}")
    shards.source.run("DEL b")
    shards.source.run(f"CLUSTER SETSLOT {SLOT} NODE {shards.replica.id}")
    shards.settle()
    assert shards.owners(SLOT) == {shards.replica.id}


def test_a_slot_that_has_gone_to_a_third_shard_is_not_abandoned():
    shards = Shards(has_ledgers=False)
    source, target, third = shards.source, shards.replica, shards.third
    shards.inherit_import()
    source.run("DEL b")
    third.is_up = False
    for node in (third, source):
        node.run(f"CLUSTER SETSLOT {SLOT} NODE {third.id}")
    shards.settle()
    assert not target.state.myself.slots >> SLOT & 1
    third.is_up = True
    shards.settle()
    assert shards.owners(SLOT) == {third.id}


def test_a_slot_of_a_failed_source_is_not_abandoned():
    """The slots of a new primary count as unclaimed until its own claim arrives."""
    shards = Shards(has_ledgers=False)
    source, target = shards.source, shards.replica
    shards.inherit_import()
    shards.bus.crash(source)
    target.state.nodes[source.id].flags |= FAIL
    target.state.table.unclaimed |= FIRST
    shards.settle()
    assert shards.owners(SLOT) == {source.id}


def test_a_heartbeat_that_was_written_before_the_question_is_no_answer():
    """The slots of the source's successor count as unclaimed, and a PONG from its time as a replica is on its way."""
    shards = Shards(has_ledgers=False)
    source, target = shards.source, shards.replica
    heir = shards.bus.add_replica(source)
    shards.inherit_import()
    known = target.state.nodes[heir.id]
    sending.ping(target.state, known)
    target.state.effects.clear()
    late = sending.encode_heartbeat(heir.state, messages.PONG, [])
    target.is_up = False
    heir.take_over()
    shards.bus.deliver()
    heir.is_up, target.is_up = False, True
    shards.settle()
    assert target.state.table.owners[SLOT] is known
    assert target.state.table.inquired >> SLOT & 1
    target.receive(heir, known.link, late)
    shards.settle()
    assert not target.state.myself.slots >> SLOT & 1
    heir.is_up = True
    shards.settle()
    assert shards.owners(SLOT) == {heir.id}


def test_the_successor_does_not_wait_for_a_paused_target():
    shards = Shards(has_ledgers=True)
    claim_key_by_key(shards)
    shards.target.is_up, shards.replica.is_up = False, True
    shards.replica.state.current_epoch = 10
    shards.promote_replica()
    shards.settle()
    assert shards.owners(SLOT) == {shards.replica.id}


@pytest.mark.parametrize("has_gained", [False, True])
def test_a_primary_returns_as_a_replica_although_slots_have_moved_meanwhile(has_gained):
    shards = Shards(has_ledgers=False)
    former, successor, other = shards.target, shards.replica, shards.source
    former.run("CONFIG SET cluster-allow-replica-migration no")
    former.is_up = False
    shards.promote_replica()
    slot, source, target = (0, other, successor) if has_gained else (6000, successor, other)
    shards.settle()
    source.run(f"CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {target.id}")
    Transfer(source, target).finish()
    shards.settle()
    former.is_up = True
    successor.state.todo |= ANNOUNCE
    cluster.commit(successor.server)
    shards.bus.deliver()
    shards.settle()
    assert former.state.myself.primary_id == successor.id


def test_a_primary_returns_as_a_replica_although_its_successor_has_missed_its_last_slot():
    shards = Shards(has_ledgers=False)
    former, successor = shards.target, shards.replica
    shards.cut_replica()
    for node in (former, shards.source):
        node.run("DEL b")
        node.run(f"CLUSTER SETSLOT {SLOT} NODE {former.id}")
    shards.settle()
    successor.state.current_epoch = 10
    shards.promote_replica()
    successor.is_up = True
    shards.settle()
    assert shards.owners(SLOT) == {successor.id}
    assert former.state.myself.primary_id == successor.id


def test_a_primary_takes_no_slots_from_a_predecessor_that_has_replaced_it_again():
    shards = Shards(has_ledgers=False)
    former, successor = shards.target, shards.replica
    former.is_up = False
    shards.promote_replica()
    shards.settle()
    shards.source.run(f"CLUSTER MIGRATESLOTS SLOTSRANGE 0 0 NODE {successor.id}")
    Transfer(shards.source, successor).finish()
    shards.settle()
    take_epoch(former.state, EpochCause.OPERATOR, 100)
    former.is_up = True
    cluster.commit(former.server)
    shards.bus.deliver()
    shards.settle()
    assert shards.owners(6000) == {former.id}


def test_the_source_keeps_a_slot_that_it_has_won_back_from_a_target_without_a_ledger():
    """Synchronous replication has ended in the target's shard, and a new primary of the source has a newer epoch."""
    shards = Shards(has_ledgers=False)
    source = shards.source
    source.serve_alone()
    shards.claim_atomically(is_reported=False)
    take_epoch(source.state, EpochCause.FAILED_EXPORT, 100)
    exports.resume(source.server, source.state)
    shards.settle()
    assert shards.target.keys_in(FIRST) == 0
    exports.tick(source.server, source.state)
    Transfer(source, shards.target).finish()
    shards.settle()
    assert shards.owners(SLOT) == {source.id}
    assert source.run("GET b") == b"1"
