"""What the comparisons with newer servers do not cover: permissions, observers, expired keys and large effects."""

import pytest

from tests.support.node import TestNode


@pytest.mark.parametrize(
    ("line", "is_allowed"),
    [
        ("SET w v IFEQ a", True),
        ("SET w v IFEQ a GET", False),
        ("SET w v GET\0more", False),
        ("DELEX w IFEQ a", True),
        ("DELEX r", False),
        ("DELIFEQ r a", False),
        ("DIGEST r", True),
        ("DIGEST w", False),
        ("INCREX w", False),
        ("MSETEX 1 w r EX 5", True),
        ("MSETEX 2 w v r v", False),
    ],
)
def test_permissions_for_keys(line: str, is_allowed: bool) -> None:
    node = TestNode()
    node.run("ACL SETUSER u on nopass +@all %R~r %W~w")
    node.run("AUTH u x")
    assert str(node.call(*line.split())).startswith("NOPERM") != is_allowed


@pytest.mark.parametrize(
    ("line", "changes"),
    [
        ("SET k 2 IFEQ 1", True),
        ("SET k 2 IFNE 1", False),
        ("DELEX k IFEQ 1", True),
        ("DELIFEQ k 2", False),
        ("MSETEX 1 k 2 KEEPTTL", True),
        ("MSETEX 2 new 1 k 2 NX", False),
        ("INCREX k", True),
        ("INCREX k PXAT 1", True),
        ("INCREX k UBOUND 1 EX 5", False),
        ("BITOP ONE k missing", True),
        ("HSETEX h XX FIELDS 1 f w", True),
        ("HSETEX h NX FIELDS 1 f w", False),
        ("XACKDEL s g IDS 1 1", True),
        ("XDELEX s ACKED IDS 1 1", False),
        ("XTRIM s MAXLEN 0 DELREF", True),
        ("XTRIM s MAXLEN 0 ACKED", False),
    ],
)
def test_only_a_change_reaches_watchers_caches_and_replicas(line: str, changes: bool) -> None:
    node = TestNode()
    for setup in ("SET k 1", "HSET h f v", "XADD s 1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >"):
        node.run(setup)
    observer = node.connect()
    for setup in ("HELLO 3", "CLIENT TRACKING ON", "EXISTS k h s", "WATCH k h s", "MULTI"):
        observer.run(setup)
    node.record_stream()
    node.run(line)
    assert bool(node.take_stream()) == changes
    assert bool(observer.read()) == changes
    assert observer.run("EXEC") == (None if changes else [])


def test_an_invalid_digest_with_get_has_one_reply() -> None:
    node = TestNode()
    node.run("SET k a")
    reply = node.send_request("SET", "k", "b", "IFDNE", "x", "GET")
    assert reply == b"-ERR must be exactly 16 hexadecimal characters\r\n"
    assert node.run("GET k") == b"a"


@pytest.mark.parametrize("line", ["SET k 1 IFNE 5 KEEPTTL", "MSETEX 1 k 1 NX KEEPTTL", "INCREX k"])
def test_an_expired_key_is_missing(line: str) -> None:
    node = TestNode()
    node.run("SET k 5 PX 10")
    node.record_stream()
    node.advance(20)
    node.run(line)
    assert node.take_stream()[-3:] == [[b"DEL", b"k"], [b"SET", b"k", b"1"], [b"EXEC"]]


@pytest.mark.long
def test_a_large_counted_union_reaches_replicas_whole() -> None:
    node, replica = TestNode(), TestNode()
    node.call("SADD", "s", *range(2500))
    node.record_stream()
    assert node.run("ZUNIONSTORE z 2 s s WEIGHTS 0.1 0.2 AGGREGATE COUNT") == 2500
    replica.first.send(node.take_stream_bytes())
    assert replica.run("ZRANGE z 0 -1 WITHSCORES") == node.run("ZRANGE z 0 -1 WITHSCORES")


def test_no_touch_keeps_idle_times_only_for_its_client() -> None:
    node = TestNode()
    node.run("SET k v")
    node.run("CLIENT NO-TOUCH ON")
    assert b" flags=T " in node.send_request("CLIENT", "INFO")
    node.advance(5000)
    node.run("GET k")
    assert node.run("OBJECT IDLETIME k") == 5
    node.connect().run("GET k")
    assert node.run("OBJECT IDLETIME k") == 0
