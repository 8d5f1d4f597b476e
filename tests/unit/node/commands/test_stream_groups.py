"""Consumer groups: pending entries, blocked readers, and propagation."""

import random

import pytest

from tests.support.amount import scaled
from tests.support.node import START_MS, TestNode
from tests.support.replication import ReplicationNode, synchronized

NEW = "STREAMS s >"


def node_with_group(entries: int = 3) -> TestNode:
    node = TestNode()
    node.run("XGROUP CREATE s g 0 MKSTREAM")
    for number in range(1, entries + 1):
        node.run(f"XADD s {number}-0 f {number}")
    return node


def entry(number: int) -> list[object]:
    return [b"%d-0" % number, [b"f", b"%d" % number]]


def test_each_entry_goes_to_one_consumer_until_it_is_acknowledged() -> None:
    node = node_with_group()
    assert node.run(f"XREADGROUP GROUP g anna COUNT 2 {NEW}") == [[b"s", [entry(1), entry(2)]]]
    assert node.run(f"XREADGROUP GROUP g bert {NEW}") == [[b"s", [entry(3)]]]
    assert node.run(f"XREADGROUP GROUP g bert {NEW}") is None
    assert node.run("XPENDING s g") == [3, b"1-0", b"3-0", [[b"anna", b"2"], [b"bert", b"1"]]]
    assert node.run("XACK s g 1-0 1-0 9-9") == 1
    node.run("XDEL s 2-0")
    node.advance(7)
    assert node.run("XREADGROUP GROUP g anna STREAMS s 0") == [[b"s", [[b"2-0", None]]]]
    assert node.run("XREADGROUP GROUP g bert STREAMS s 0") == [[b"s", [entry(3)]]]
    assert node.run("XPENDING s g - + 9") == [[b"2-0", b"anna", 7, 1], [b"3-0", b"bert", 0, 2]]


def test_xclaim_takes_only_entries_that_are_idle_long_enough() -> None:
    node = node_with_group()
    node.run(f"XREADGROUP GROUP g anna {NEW}")
    node.run("XDEL s 2-0")
    node.advance(100)
    assert node.run("XCLAIM s g bert 101 1-0") == []
    assert node.run("XCLAIM s g bert 100 1-0 JUSTID RETRYCOUNT 9") == [b"1-0"]
    assert node.run("XAUTOCLAIM s g bert 50 0 COUNT 2") == [b"0-0", [entry(3)], [b"2-0"]]
    assert node.run("XPENDING s g - + 9") == [[b"1-0", b"bert", 0, 9], [b"3-0", b"bert", 0, 2]]


def test_ownership_of_entries_is_propagated() -> None:
    node = node_with_group()
    node.record_stream()
    node.run(f"XREADGROUP GROUP g anna COUNT 1 {NEW}")
    node.run(f"XREADGROUP GROUP g bert NOACK COUNT 1 {NEW}")
    claim = [b"XCLAIM", b"s", b"g", b"anna", b"0", b"1-0", b"TIME", b"%d" % START_MS, b"RETRYCOUNT", b"1"]
    assert node.take_stream() == [
        [b"SELECT", b"0"],
        [b"MULTI"],
        [*claim, b"FORCE", b"JUSTID", b"LASTID", b"1-0"],
        [b"XGROUP", b"SETID", b"s", b"g", b"1-0", b"ENTRIESREAD", b"1"],
        [b"EXEC"],
        [b"MULTI"],
        [b"XGROUP", b"CREATECONSUMER", b"s", b"g", b"bert"],
        [b"XGROUP", b"SETID", b"s", b"g", b"2-0", b"ENTRIESREAD", b"2"],
        [b"EXEC"],
    ]
    node.run("XREADGROUP GROUP g anna STREAMS s 0")
    assert node.take_stream() == [[*claim[:-1], b"2", b"FORCE", b"JUSTID", b"LASTID", b"2-0"]]
    node.run("XREADGROUP GROUP g bert STREAMS s 0")
    assert node.take_stream() == []


@pytest.mark.long
@pytest.mark.parametrize("seed", range(scaled(2)))
def test_a_replica_has_the_same_groups(seed: int) -> None:
    choose = random.Random(seed)
    primary, replica = ReplicationNode("p"), ReplicationNode("r")
    link = synchronized(replica, primary)
    primary.run("XGROUP CREATE s g 0 MKSTREAM")
    for number in range(1, 150):
        entry_id, consumer = choose.randint(1, number), f"c{choose.randrange(12)}"
        read = f"XREADGROUP GROUP g {consumer} COUNT 2 {choose.choice(['', '', 'NOACK', 'CLAIM 0'])}"
        lines = [
            *(f"XADD s {number} f v", f"{read} {NEW}", f"{read} STREAMS s 0", f"{read} BLOCK 0 {NEW}") * 3,
            f"MULTI\r\nXADD s {number} f v\r\nXDEL s {number}\r\nEXEC",
            *(f"XDEL s {entry_id}", f"XACK s g {entry_id}", f"XGROUP DELCONSUMER s g {consumer}"),
            *(f"XCLAIM s g {consumer} 0 {entry_id}", f"XAUTOCLAIM s g {consumer} 0 0 COUNT 1"),
        ]
        primary.connect().run_all(choose.choice(lines))
        link.pump()
        assert replica.run("XINFO STREAM s FULL COUNT 0") == primary.run("XINFO STREAM s FULL COUNT 0")


def test_readers_that_wait_are_served_in_their_order() -> None:
    node = node_with_group(0)
    anna, bert, reader = node.connect(), node.connect(), node.connect()
    anna.send(f"XREADGROUP GROUP g anna BLOCK 0 COUNT 1 {NEW}\r\n".encode())
    bert.send(f"XREADGROUP GROUP g bert BLOCK 100 {NEW}\r\n".encode())
    reader.send(b"XREAD BLOCK 0 STREAMS other s $ $\r\n")
    node.run("XADD s 1-0 f 1")
    assert anna.read() == reader.read() == [[[b"s", [entry(1)]]]]
    assert bert.read_bytes() == b""
    node.engine.tick(START_MS + 100)
    assert bert.read() == [None]


def test_blocked_readers_receive_an_error_when_the_group_is_deleted() -> None:
    outcomes = {
        "XGROUP DESTROY s g": "NOGROUP the consumer group this client was blocked on no longer exists",
        "DEL s": "UNBLOCKED the stream key no longer exists",
        "SET s x": "UNBLOCKED the stream key no longer exists",
        "FLUSHALL": "UNBLOCKED the stream key no longer exists",
    }
    for request, error in outcomes.items():
        node = node_with_group(0)
        waiting, reader = node.connect(), node.connect()
        waiting.send(f"XREADGROUP GROUP g anna BLOCK 0 {NEW}\r\n".encode())
        reader.send(b"XREAD BLOCK 0 STREAMS s $\r\n")
        node.run(request)
        assert waiting.read() == [error], request
        assert reader.read_bytes() == b""


def test_an_old_stream_does_not_wake_its_readers_when_it_changes_otherwise() -> None:
    node = node_with_group(3)
    node.run("XTRIM s MAXLEN 0")
    reader = node.connect()
    reader.send(b"XREAD BLOCK 0 STREAMS s 0\r\n")
    node.run("PEXPIRE s 100000")
    assert reader.read_bytes() == b""
    node.run("XADD s 9-0 f 9")
    assert reader.read() == [[[b"s", [entry(9)]]]]


def test_maps_are_maps_in_resp3() -> None:
    node = node_with_group(1)
    node.run("HELLO 3")
    assert node.run("XREAD STREAMS s 0") == {b"s": [entry(1)]}
    assert node.run(f"XREADGROUP GROUP g anna {NEW}") == {b"s": [entry(1)]}
    [group] = node.run("XINFO GROUPS s")
    assert group == {
        b"name": b"g",
        b"consumers": 1,
        b"pending": 1,
        b"last-delivered-id": b"1-0",
        b"entries-read": 1,
        b"lag": 0,
    }
    full = node.run("XINFO STREAM s FULL")
    assert full[b"groups"][0][b"consumers"][0][b"pending"] == [[b"1-0", START_MS, 1]]


def test_a_blocked_reader_claims_an_entry_when_it_becomes_idle() -> None:
    node = node_with_group(2)
    node.run(f"XREADGROUP GROUP g anna {NEW}")
    node.run("XDEL s 1-0")
    first, second = node.connect(), node.connect()
    for reader in (first, second):
        assert reader.send(f"XREADGROUP GROUP g bert BLOCK 0 CLAIM 500 {NEW}\r\n") == b""
    node.record_stream()
    node.tick(499)
    assert first.read() == []
    node.tick(1)
    assert (first.read(), second.read()) == ([[[b"s", [[*entry(2), 500, 1]]]]], [])
    claim = b"XCLAIM s g bert 0 2-0 TIME %d RETRYCOUNT 2 FORCE JUSTID LASTID 2-0" % (START_MS + 500)
    assert claim.split() in node.take_stream()
    node.run("XADD s 3-0 f 3")
    assert second.read() == [[[b"s", [[*entry(3), 0, 0]]]]]


@pytest.mark.parametrize(
    ("stop", "resume"),
    [
        ("CLIENT PAUSE 100000 WRITE", "CLIENT UNPAUSE"),
        ("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"),
    ],
)
def test_a_blocked_reader_claims_nothing_while_writes_are_stopped(stop: str, resume: str) -> None:
    node = node_with_group(1)
    node.run(f"XREADGROUP GROUP g anna {NEW}")
    reader = node.connect()
    reader.send(f"XREADGROUP GROUP g bert BLOCK 0 CLAIM 500 {NEW}\r\n")
    node.run(stop)
    node.tick(600)
    assert reader.read() == []
    node.run(resume)
    node.tick()
    assert reader.read() == [[[b"s", [[*entry(1), 600, 1]]]]]


@pytest.mark.long
@pytest.mark.parametrize("seed", range(scaled(1)))
def test_claims_follow_the_order_of_deliveries(seed: int) -> None:
    rng = random.Random(seed)
    node = node_with_group(80)
    node.run(f"XREADGROUP GROUP g anna {NEW}")
    for _ in range(150):
        node.advance(rng.randrange(3))
        change = rng.choice(("XACK s g {}", "XDEL s {}", "XCLAIM s g anna 0 {} IDLE {} FORCE", "PING"))
        node.run(change.format(rng.randint(1, 80), rng.randrange(30)))
        idle_ms, count = rng.choice((0, 5, 20)), rng.choice((1, 1, 3, 40))
        existing = dict(node.run("XRANGE s - +"))
        pending = sorted(node.run(f"XPENDING s g IDLE {idle_ms} - + 100"), key=lambda each: -each[2])
        wanted = [[each[0], existing[each[0]], *each[2:]] for each in pending if each[0] in existing][:count]
        reply = node.run(f"XREADGROUP GROUP g bert COUNT {count} CLAIM {idle_ms} {NEW}")
        assert reply == ([[b"s", wanted]] if wanted else None)
        node.run("COPY s copy REPLACE")
        node.keyspace.check_invariants()


def test_trimming_around_a_pending_entry_is_propagated_as_commands_of_7_0() -> None:
    node = node_with_group()
    node.run(f"XREADGROUP GROUP g anna {NEW}")
    node.run("XACK s g 1 3")
    node.record_stream()
    node.run("XADD s ACKED MAXLEN 0 4-* f 4")
    commands = [b" ".join(words) for words in node.take_stream() if words[0] != b"SELECT"]
    assert commands == [b"MULTI", b"XADD s 4-0 f 4", b"XTRIM s MAXLEN 3", b"XDEL s 3-0", b"EXEC"]


@pytest.mark.parametrize("waits", [False, True])
def test_the_index_of_idle_entries_counts_as_memory(waits: bool) -> None:
    node = node_with_group(800)
    node.run(f"XREADGROUP GROUP g anna {NEW}")
    memory = node.keyspace.memory
    before = memory.data_bytes
    # An earlier time of delivery drops the index.
    backdate = "XCLAIM s g anna 0 1-0 IDLE {}"
    node.connect().send(f"XREADGROUP GROUP g anna {'BLOCK 0' if waits else ''} CLAIM 500 {NEW}\r\n")
    if waits:
        node.run(backdate.format(1))
        assert memory.data_bytes == before
        node.tick()
    assert 100 * 64 < memory.data_bytes - before < 100 * 160
    node.run(backdate.format(2))
    assert memory.data_bytes == before
