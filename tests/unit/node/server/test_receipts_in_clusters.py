"""Sessions in a cluster: redirections, slot moves, failovers, and nodes that leave their shard."""

import pytest

from tests.support.receipts import UNKNOWN, loaded, opened, resume
from tests.support.slot_migration import Bus, Transfer
from trivet_node.clients.client import SPECIAL
from trivet_node.cluster import administration
from trivet_node.cluster.slot_export import PAUSED
from trivet_node.cluster.slots import ALL_SLOTS, range_of_slots
from trivet_node.server import cluster
from trivet_wire.slots import key_slot

SLOT = int(key_slot(b"a"))
OWN = range_of_slots(SLOT, SLOT)
MOVED = f"MOVED {SLOT} 10.0.0.2:6379"
ENDED = "READONLY The session of this connection has ended, because the node has left its shard"


@pytest.fixture
def bus():
    """The first primary has the keys `a` and `b`, and the second one `c`."""
    first = OWN | range_of_slots(0, 5000)
    return Bus(first, ALL_SLOTS & ~first)


@pytest.fixture
def draining():
    """The first primary has only the slot of `a`."""
    return Bus(OWN, ALL_SLOTS & ~OWN)


def paused_move(bus):
    source, target = bus.nodes[:2]
    assert source.run(f"CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {target.id}") == b"OK"
    transfer = Transfer(source, target)
    while transfer.export.state != PAUSED:
        assert transfer.step()
    return transfer


def test_a_successor_has_the_receipts_of_a_run_across_slots(bus):
    primary, other = bus.nodes
    replica = bus.add_replica(primary)
    connection, session = opened(primary)
    sent = connection.send("INCR a\r\nINCR b\r\nINCR c\r\nMSET a 1 b 2\r\nINCR a\r\n")
    replica.update()
    connection.run("INCR a")
    assert resume(replica, session, 0, 6).startswith("READONLY")
    replica.take_over()
    last, receipts = resume(replica, session, 0, 6)
    assert (last, b"".join(receipts)) == (5, sent)
    assert [receipt[:6] for receipt in receipts[2:4]] == [b"-MOVED", b"-CROSS"]
    assert replica.first.run_all("GET a\r\nGET b") == [b"2", b"1"]
    assert resume(other, session, 0, 6).startswith("WRONGSHARD")


def test_a_replaced_primary_closes_its_sessions(bus):
    primary = bus.nodes[0]
    replica = bus.add_replica(primary)
    connection, _ = opened(primary)
    replica.take_over()
    bus.deliver()
    assert connection.client.is_closing()


def test_a_primary_that_is_cut_off_does_not_tell_what_has_run():
    bus = Bus(OWN, range_of_slots(0, SLOT - 1), range_of_slots(SLOT + 1, 16383))
    primary = bus.nodes[0]
    _, session = opened(primary)
    for other in bus.nodes[1:]:
        other.is_up = False
    bus.run(2 * primary.state.options.node_timeout_ms)
    assert resume(primary, session, 0, 1) == "CLUSTERDOWN The cluster is down"


def test_receipts_stay_when_their_slot_moves_atomically(bus):
    source, target = bus.nodes
    connection, session = opened(source)
    assert source.run(f"CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {target.id}") == b"OK"
    transfer = Transfer(source, target)
    while transfer.export.state != PAUSED:
        connection.run_all("INCR a\r\nINCR b")
        assert transfer.step()
    count = int(source.run("GET b"))
    assert connection.run_all("INCR b\r\nINCR a\r\nINCR b") == [count + 1]
    transfer.finish()
    receipts = [b":%d\r\n" % (count + 1), f"-{MOVED}\r\n".encode(), b":%d\r\n" % (count + 2)]
    assert resume(source, session, 2 * count, 2 * count + 3) == [2 * count + 3, receipts]
    bus.deliver()
    assert target.run("INCR a") == count + 1
    assert target.first.info("receipts")["receipt_sessions"] == "0"


def test_a_redirected_pop_has_one_number(bus):
    source = bus.nodes[0]
    connection, session = opened(source)
    connection.run_all("BLPOP a 0\r\nINCR b")
    paused_move(bus).finish()
    bus.run(200)
    assert resume(source, session, 0, 2) == [2, [f"-{MOVED}\r\n".encode(), b":1\r\n"]]


def test_both_shards_have_their_own_receipts_while_a_slot_moves_key_by_key(bus):
    source, target = bus.nodes
    source.run("SET a 5")
    assert target.run(f"CLUSTER SETSLOT {SLOT} IMPORTING {source.id}") == b"OK"
    assert source.run(f"CLUSTER SETSLOT {SLOT} MIGRATING {target.id}") == b"OK"
    (here, here_session), (there, there_session) = opened(source), opened(target)
    here.run_all("INCR {a}new\r\nINCR a")
    there.run_all("ASKING\r\nRECEIPTS ACK 0\r\nINCR {a}new\r\nINCR {a}new")
    assert resume(source, here_session, 0, 2) == [2, [b"-ASK %d 10.0.0.2:6379\r\n" % SLOT, b":6\r\n"]]
    assert resume(target, there_session, 0, 3) == [2, [b"+OK\r\n", b":1\r\n"]]


def test_a_primary_that_gives_away_its_last_slot_answers_all_requests(draining):
    source = draining.nodes[0]
    connection, _ = opened(source)
    transfer = paused_move(draining)
    assert connection.run_all("INCR a\r\nINCR a") == []
    transfer.finish()
    draining.announce()
    assert source.server.role.is_replica
    assert connection.run_all("RECEIPTS ACK 0\r\nINCR a") == [MOVED] * 3
    assert not connection.client.is_closing()


def test_a_session_never_writes_in_another_shard(draining):
    node = draining.nodes[0]
    connection, session = opened(node)
    paused_move(draining).finish()
    draining.announce()
    administration.take_over_shard(node.state, None)
    cluster.commit(node.server)
    assert connection.run_all("GET a\r\nINCR a\r\nPUBLISH channel text") == [None, ENDED, ENDED]
    assert connection.client.is_closing()
    assert node.run("GET a") is None
    assert resume(node, session, 0, 3).startswith("WRONGSHARD")


@pytest.mark.parametrize(("kind", "error"), [("SOFT", UNKNOWN), ("HARD", "WRONGSHARD")])
def test_a_reset_ends_all_sessions(bus, kind, error):
    node = bus.nodes[0]
    node.record_stream()
    connection, session = opened(node)
    assert node.run(f"CLUSTER RESET {kind}") == b"OK"
    assert node.run("CLUSTER ADDSLOTSRANGE 0 16383") == b"OK"
    bus.nodes[1].is_up = False
    bus.run(6000)
    assert node.run("INCR a") == 1
    assert connection.run("INCR a") == ENDED
    assert resume(node, session, 0, 1).startswith(error)
    assert resume(loaded(node.take_stream_bytes()), session, 0, 1) == UNKNOWN


def refused_once(bus, request):
    """Return a session whose first request has got ASK for `{a}x`, in a move that was then given up."""
    source, target = bus.nodes
    connection, _ = opened(source)
    assert source.run(f"CLUSTER SETSLOT {SLOT} MIGRATING {target.id}") == b"OK"
    assert connection.run(request).startswith("ASK")
    assert source.run(f"CLUSTER SETSLOT {SLOT} STABLE") == b"OK"
    return connection


@pytest.mark.parametrize("refused", ["SET {a}x 5", "GET {a}x"])
@pytest.mark.parametrize("write", ["INCR {a}x", "EVAL \"return redis.call('INCR', KEYS[1])\" 1 {a}x"])
def test_no_write_overtakes_a_refused_request_until_the_client_knows_of_it(bus, refused, write):
    connection = refused_once(bus, refused)
    assert connection.run(write).startswith("TRYAGAIN")
    assert connection.run_all("GET {a}x\r\nINCR {a}y") == [None, 1]
    # The second refusal needs no acknowledgement.
    assert connection.run_all(f"RECEIPTS ACK 1\r\n{write}") == [1]
    assert connection.client.flags & SPECIAL == 0


def test_a_write_that_would_overtake_holds_back_its_other_keys(bus):
    connection = refused_once(bus, "SET {a}x 5")
    replies = connection.run_all("MSET {a}x 1 {a}y 1\r\nINCR {a}y\r\nMULTI\r\nINCR {a}x\r\nEXEC")
    assert [reply[:8] for reply in replies] == ["TRYAGAIN", "TRYAGAIN", b"OK", "TRYAGAIN", "EXECABOR"]
    assert connection.run_all("RECEIPTS CLOSE\r\nINCR {a}x\r\nINCR {a}y") == [b"OK", 1, 1]
    assert connection.client.flags & SPECIAL == 0
