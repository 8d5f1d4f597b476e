"""DUMP and RESTORE: options, errors, events, and the commands that replicas receive."""

import pytest

from tests.support.node import START_MS, TestNode
from trivet_node.config.settings import Config
from trivet_node.persistence.crc64 import crc64
from trivet_node.server.connections.notifications import update_event_classes

VALUE = b"a value of some length, " * 4


@pytest.fixture
def node() -> TestNode:
    made = TestNode()
    made.call("SET", "source", VALUE)
    return made


@pytest.fixture
def payload(node: TestNode) -> bytes:
    dumped: bytes = node.call("DUMP", "source")
    return dumped


def test_dump(node: TestNode, payload: bytes) -> None:
    assert node.call("DUMP", "missing") is None
    assert len(payload) < len(VALUE)
    node.server.config.rdbcompression = False
    assert VALUE in node.call("DUMP", "source")


def test_restore(node: TestNode, payload: bytes) -> None:
    assert node.call("RESTORE", "k", 0, payload) == b"OK"
    assert node.call("GET", "k") == VALUE
    assert node.call("PTTL", "k") == -1
    assert node.call("RESTORE", "k", 0, payload) == "BUSYKEY Target key name already exists."
    assert node.call("RESTORE", "k", 5000, payload, "replace") == b"OK"
    assert node.call("PTTL", "k") == 5000
    assert node.call("RESTORE-ASKING", "k", START_MS + 7000, payload, "REPLACE", "ABSTTL") == b"OK"
    assert node.call("PTTL", "k") == 7000


def test_the_order_of_refusals(node: TestNode, payload: bytes) -> None:
    broken = payload[:-1] + b"\0"
    nonsense = node.call("DUMP", "source")[:1]
    assert node.call("RESTORE", "source", "x", broken, "REPLACE", "IDLETIME") == "ERR syntax error"
    assert node.call("RESTORE", "source", "x", broken) == "BUSYKEY Target key name already exists."
    assert node.call("RESTORE", "k", "x", broken) == "ERR value is not an integer or out of range"
    assert node.call("RESTORE", "k", -1, broken) == "ERR Invalid TTL value, must be >= 0"
    assert node.call("RESTORE", "k", 1, broken) == "ERR DUMP payload version or checksum are wrong"
    assert node.call("RESTORE", "k", 1, nonsense) == "ERR DUMP payload version or checksum are wrong"
    for body in (b"", b"\xff", b"\x00\x05x", b"\x02\x00"):
        data = body + b"\x0a\x00"
        wrong = data + crc64(data).to_bytes(8, "little")
        assert node.call("RESTORE", "k", 0, wrong) == "ERR Bad data format"
    for options, error in (
        (["IDLETIME", -1], "ERR Invalid IDLETIME value, must be >= 0"),
        (["IDLETIME", "x"], "ERR value is not an integer or out of range"),
        (["FREQ", 256], "ERR Invalid FREQ value, must be >= 0 and <= 255"),
        (["FREQ", 1, "IDLETIME", 1], "ERR syntax error"),
        (["IDLETIME", 1, "FREQ", 1], "ERR syntax error"),
        (["OTHER"], "ERR syntax error"),
    ):
        assert node.call("RESTORE", "k", 0, payload, *options) == error


def test_expired_values_are_not_restored(node: TestNode, payload: bytes) -> None:
    node.record_stream()
    assert node.call("RESTORE", "k", 1, payload, "ABSTTL") == b"OK"
    assert node.call("EXISTS", "k") == 0
    assert node.take_stream() == []
    node.call("SET", "k", "v")
    node.take_stream()
    assert node.call("RESTORE", "k", 1, payload, "ABSTTL", "REPLACE") == b"OK"
    assert node.call("EXISTS", "k") == 0
    assert node.take_stream() == [[b"DEL", b"k"]]


@pytest.mark.parametrize("command", ["RESTORE", "RESTORE-ASKING"])
def test_a_time_to_live_beyond_the_latest_time_keeps_the_key(node: TestNode, payload: bytes, command: str) -> None:
    assert node.call(command, "k", 2**63 - 1, payload) == b"OK"
    assert (node.call("GET", "k"), node.call("PEXPIRETIME", "k")) == (VALUE, 2**63 - 1)


def test_a_time_to_live_is_propagated_as_an_expiry_time(node: TestNode, payload: bytes) -> None:
    node.record_stream()
    node.call("RESTORE", "k", 0, payload)
    node.call("RESTORE", "k", 5000, payload, "REPLACE", "IDLETIME", 3)
    node.call("RESTORE", "k", START_MS + 5000, payload, "REPLACE", "ABSTTL")
    expires_at_ms = b"%d" % (START_MS + 5000)
    assert node.take_stream() == [
        [b"SELECT", b"0"],
        [b"RESTORE", b"k", b"0", payload],
        [b"RESTORE", b"k", expires_at_ms, payload, b"REPLACE", b"IDLETIME", b"3", b"ABSTTL"],
        [b"RESTORE", b"k", expires_at_ms, payload, b"REPLACE", b"ABSTTL"],
    ]


def test_when_and_how_often_a_key_was_used_is_kept(payload: bytes) -> None:
    node = TestNode()
    assert node.call("RESTORE", "k", 0, payload, "IDLETIME", 1000) == b"OK"
    assert node.call("OBJECT", "IDLETIME", "k") == 1000
    counting = TestNode(Config(maxmemory_policy="allkeys-lfu"))
    assert counting.call("RESTORE", "k", 0, payload, "FREQ", 77) == b"OK"
    assert counting.call("OBJECT", "FREQ", "k") == 77


def test_events(node: TestNode, payload: bytes) -> None:
    node.server.config.notify_keyspace_events = "KEAn"
    update_event_classes(node.server)
    listener = node.connect()
    listener.run("PSUBSCRIBE __keyevent@0__:*")
    node.call("RESTORE", "k", 0, payload)
    node.call("RESTORE", "k", 1, payload, "REPLACE", "ABSTTL")
    pushes = listener.read()
    assert [push[2].partition(b":")[2] for push in pushes] == [b"new", b"restore", b"del"]


@pytest.mark.parametrize(("setting", "checked"), [("no", 0), ("yes", 1), ("clients", 1)])
def test_only_payloads_that_redis_would_check_are_counted(setting: str, checked: int) -> None:
    client = TestNode().connect()
    client.run(f"CONFIG SET sanitize-dump-payload {setting}")
    client.run_all("RPUSH l a\r\nSET s a")
    for key in ("l", "s"):
        payload = client.run(f"DUMP {key}")
        client.send_request(b"RESTORE", b"new" + key.encode(), b"0", payload)
    assert f"dump_payload_sanitizations:{checked}\r\n" in client.run("INFO stats").decode()
