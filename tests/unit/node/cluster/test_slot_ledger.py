"""With synchronous replication, only a shard itself gives up its slots."""

import random

import pytest

from tests.support.slot_migration import Bus, Transfer
from trivet_node.cluster import slot_ledger
from trivet_node.cluster.config_file import decode_config, encode_config
from trivet_node.cluster.epochs import EpochCause, take_epoch
from trivet_node.cluster.slots import ALL_SLOTS, range_of_slots
from trivet_node.server import cluster, output
from trivet_node.server.slot_migration import exports
from trivet_node.server.synchronous import output_commit

FIRST = range_of_slots(0, 8000)
# It has the key "b".
MOVED = range_of_slots(3000, 4000)


@pytest.fixture
def bus():
    bus = Bus(FIRST, ALL_SLOTS & ~FIRST)
    for node in bus.nodes:
        node.serve_alone()
    assert bus.nodes[0].run("SET b 1") == b"OK"
    return bus


def move_until_claim(source, target):
    """Return the connection of a migration, and its request CLAIM; empty if the source does not send that."""
    assert source.run(f"CLUSTER MIGRATESLOTS SLOTSRANGE 3000 4000 NODE {target.id}") == b"OK"
    transfer = Transfer(source, target)
    for _ in range(20):
        request = transfer.next_request()
        if b"CLAIM" in request:
            return transfer, request
        transfer.handle_reply(transfer.connection.send(request))
    return transfer, b""


def test_a_newer_claim_of_another_shard_takes_no_slots(bus):
    owner, other = bus.nodes
    slot_ledger.forget(other.state)
    other.state.table.assign(MOVED, other.state.myself)
    take_epoch(other.state, EpochCause.OPERATOR, 100)
    cluster.commit(other.server)
    bus.deliver()
    assert owner.run("GET b") == b"1"
    cluster.continue_slot_migrations(owner.server)
    bus.deliver()
    assert other.run("GET b").startswith("MOVED")


def test_the_source_deletes_an_expired_key_before_it_sends_clients_to_the_target(bus):
    source, target = bus.nodes
    source.run("PEXPIRE b 10")
    target.run(f"CLUSTER SETSLOT 3300 IMPORTING {source.id}")
    source.run(f"CLUSTER SETSLOT 3300 MIGRATING {target.id}")
    source.advance(11)
    offset = source.server.replication.history.offset
    assert source.run("GET b").startswith("ASK")
    assert (source.database.size, source.server.replication.history.offset > offset) == (0, True)


def test_the_target_may_not_claim_before_the_members_have_the_offer(bus):
    output_commit.serve(bus.nodes[0].server, ["silent"], 3000)
    assert move_until_claim(*bus.nodes)[1] == b""


@pytest.mark.parametrize("has_claimed", [False, True])
def test_a_source_in_doubt_holds_the_slots_until_the_target_answers(bus, has_claimed):
    source, target = bus.nodes
    transfer, claim = move_until_claim(source, target)
    if has_claimed:
        assert transfer.connection.send(claim) == b"+OK\r\n"
    restarted = decode_config(encode_config(source.state), source.state.options, random.Random(1))
    assert list(restarted.table.offers.values()) == [MOVED]
    exports.resume(source.server, source.state)
    reader = source.connect()
    assert reader.send("GET b\r\n") == b""
    cluster.continue_slot_migrations(source.server)
    Transfer(source, target).finish()
    if has_claimed:
        assert reader.read()[0].startswith("MOVED")
        assert (source.keys_in(MOVED), target.run("GET b")) == (0, b"1")
    else:
        assert reader.read() == [b"1"]
        assert transfer.connection.send(claim).startswith(b"-")


def test_a_restart_drops_a_claim_that_the_ledger_lacks(bus):
    state = bus.nodes[1].state
    state.table.assign(MOVED, state.myself)
    assert decode_config(encode_config(state), state.options, random.Random(1)).myself.slots == ALL_SLOTS & ~FIRST


def test_messages_for_other_nodes_wait_for_the_members(bus):
    publisher, other = bus.nodes
    other.run("SUBSCRIBE c")
    publisher.run("PUBLISH c done")
    for others, messages in ((["silent"], []), ([], [[b"message", b"c", b"done"]])):
        output_commit.serve(publisher.server, others, 3000)
        output.prepare(publisher.server)
        bus.deliver()
        assert other.first.read() == messages
