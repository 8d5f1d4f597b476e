"""Set commands: cases that the comparison with redis-server does not cover."""

import pytest

from tests.support.node import Connection, TestNode


def set_of(node: TestNode, members: int, form: str = "m%d") -> set[bytes]:
    names = [(form % number).encode() for number in range(members)]
    node.run("DEL s")
    node.call("SADD", "s", *names)
    return set(names)


def events_of(listener: Connection) -> list[tuple[bytes, bytes]]:
    return [(message[2].partition(b":")[2], message[3]) for message in listener.read()]


def test_each_change_publishes_its_events() -> None:
    node = TestNode()
    node.run("CONFIG SET notify-keyspace-events KA")
    listener = node.connect()
    listener.run("PSUBSCRIBE *")
    expected: list[tuple[str, list[tuple[bytes, bytes]]]] = [
        ("SADD s a b", [(b"s", b"sadd")]),
        ("SADD s a", []),
        ("SREM s a x", [(b"s", b"srem")]),
        ("SMOVE s t b", [(b"s", b"srem"), (b"s", b"del"), (b"t", b"sadd")]),
        ("SADD s b c", [(b"s", b"sadd")]),
        ("SMOVE s t b", [(b"s", b"srem")]),
        ("SUNIONSTORE u s t", [(b"u", b"sunionstore")]),
        ("SINTERSTORE u s t", [(b"u", b"del")]),
        ("SINTERSTORE u t t", [(b"u", b"sinterstore")]),
        ("SDIFFSTORE u t s", [(b"u", b"sdiffstore")]),
        ("SPOP u", [(b"u", b"spop"), (b"u", b"del")]),
        ("SPOP t 5", [(b"t", b"spop"), (b"t", b"del")]),
    ]
    for request, events in expected:
        node.run(request)
        assert events_of(listener) == events, request


@pytest.mark.parametrize("members", [8, 60, 1000])
@pytest.mark.parametrize("form", ["m%d", "%d"])
def test_popped_members_are_removed_on_replicas(members: int, form: str) -> None:
    node = TestNode()
    node.record_stream()
    for count in (1, members // 2, members - 1):
        everything = set_of(node, members, form)
        node.run("EXPIRE s 100")
        node.take_stream()
        popped = node.call("SPOP", "s", count)
        assert node.take_stream() == [[b"SREM", b"s", *popped]]
        assert len(set(popped)) == count
        assert set(node.run("SMEMBERS s")) == everything - set(popped)
        assert node.run("TTL s") == 100


def test_popping_all_members_deletes_the_set_on_replicas() -> None:
    node = TestNode()
    everything = set_of(node, 5)
    node.record_stream()
    assert set(node.run("SPOP s 5")) == everything
    set_of(node, 1)
    assert node.run("SPOP s") == b"m0"
    assert node.take_stream() == [
        [b"SELECT", b"0"],
        [b"DEL", b"s"],
        [b"SADD", b"s", b"m0"],
        [b"SREM", b"s", b"m0"],
    ]
    assert node.run("EXISTS s") == 0


def test_a_set_can_become_an_intset_after_spop() -> None:
    node = TestNode()
    node.call("SADD", "s", "a", *range(9))
    while node.run("SPOP s 9") and node.run("OBJECT ENCODING s") != b"intset":
        node.call("SADD", "s", "a", *range(9))
        assert node.run("OBJECT ENCODING s") == b"hashtable"
    assert node.run("SCARD s") == 1


def test_a_difference_keeps_the_encoding_that_it_went_through() -> None:
    node = TestNode()
    node.run("SADD small 1 2 a")
    node.run("SADD other a b")
    # The members are looked up one by one, so the result never holds `a`.
    node.run("SDIFFSTORE result small other")
    assert node.run("OBJECT ENCODING result") == b"intset"
    # Here the difference is taken from a copy, which is less work.
    for number in range(8):
        node.call("SADD", f"tiny{number}", "a")
    node.call("SDIFFSTORE", "result", "small", *[f"tiny{number}" for number in range(8)])
    assert node.run("OBJECT ENCODING result") == b"hashtable"
    assert sorted(node.run("SMEMBERS result")) == [b"1", b"2"]


def test_intsets_end_with_the_setting() -> None:
    node = TestNode()
    node.run("CONFIG SET set-max-intset-entries 3")
    set_of(node, 3, "%d")
    assert node.run("OBJECT ENCODING s") == b"intset"
    node.run("SADD s 3")
    assert node.run("OBJECT ENCODING s") == b"hashtable"


@pytest.mark.parametrize("form", ["%d", "m%d"])
@pytest.mark.parametrize("distinct", [1, 512, 513, 700])
def test_a_request_with_many_members_counts_each_once(form: str, distinct: int) -> None:
    node = TestNode()
    members = [(form % (number % distinct)).encode() for number in range(700)]
    assert node.call("SADD", "s", *members) == distinct
    assert sorted(node.run("SMEMBERS s")) == sorted(set(members))
    assert (node.run("OBJECT ENCODING s") == b"intset") == (form == "%d" and distinct <= 512)


@pytest.mark.parametrize("members", [10, 2000])
def test_drawn_members_stay(members: int) -> None:
    node = TestNode()
    everything = set_of(node, members)
    assert node.run("SRANDMEMBER s") in everything
    for count, length in ((3, 3), (-30, 30), (members - 1, members - 1), (members + 1, members)):
        drawn = node.call("SRANDMEMBER", "s", count)
        assert len(drawn) == length
        assert set(drawn) <= everything
        assert count < 0 or len(set(drawn)) == length
    assert node.run("SCARD s") == members


def test_replies_are_sets_in_resp3() -> None:
    node = TestNode()
    node.run("SADD s a")
    node.run("HELLO 3")
    for request in (b"SMEMBERS s", b"SINTER s s", b"SUNION s no", b"SDIFF s no", b"SPOP s 1"):
        assert node.first.send(request + b"\r\n") == b"~1\r\n$1\r\na\r\n"
    assert node.first.send(b"SPOP s 1\r\n") == b"~0\r\n"
    assert node.first.send(b"SRANDMEMBER s 1\r\n") == b"*0\r\n"


def test_a_scan_meets_every_member_that_stays() -> None:
    node = TestNode()
    everything = set_of(node, 1000)
    found: list[bytes] = []
    cursor, calls = b"0", 0
    while calls == 0 or cursor != b"0":
        cursor, members = node.call("SSCAN", "s", cursor, "COUNT", 20)
        found += members
        node.call("SREM", "s", *[f"new{calls}:{number}" for number in range(50)])
        calls += 1
        node.call("SADD", "s", *[f"new{calls}:{number}" for number in range(50)])
    assert everything <= set(found)
    assert calls > 10


@pytest.mark.long
def test_many_members_at_once() -> None:
    node = TestNode()
    members = [b"member:%d" % (number % 12_000) for number in range(20_000)]
    assert node.call("SADD", "k", *members) == 12_000
    assert node.call("SADD", "k", *members) == 0
    assert sorted(node.run("SMEMBERS k")) == sorted(set(members))


def test_smove_without_a_source_deletes_an_expired_destination():
    node = TestNode()
    node.run("SET target x PXAT 1")
    assert node.run("SMOVE missing target m") == 0
    assert node.run("DBSIZE") == 0
