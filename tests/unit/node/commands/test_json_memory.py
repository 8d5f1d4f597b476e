"""The memory of JSON documents: its count, and the refusal of values that need more than maxmemory."""

import gc
import io
import json
import tracemalloc

import pytest

from tests.support.json_payloads import json_payload
from tests.support.node import TestNode
from tests.support.replication import ReplicationNode, synchronized
from trivet_node.server.persistence.aof_loading import AofLoader
from trivet_node.values.json.errors import JsonError
from trivet_node.values.json.pieces import parse_in_pieces
from trivet_node.values.json.sizes import MOST_BYTES_PER_TEXT_BYTE, UNLIMITED, Allowance, tree_bytes
from trivet_node.values.json.text import parse_json
from trivet_wire.connection import encode_request

OOM = "OOM the JSON values would need more memory than 'maxmemory' allows"
START = b'{"l":[],"s":"","n":1,"many":[%b]}' % b",".join([b'[""]'] * 20)
SCRIPT = "return redis.call('JSON.SET', KEYS[1], '$', ARGV[1])"


def nested(size_bytes):
    """Return a short text whose tree needs about this much memory."""
    return b"[%b]" % b",".join([b'{"":{"":{"":{}}}}'] * (size_bytes // tree_bytes([{"": {"": {"": {}}}}])))


def limited_node(maxmemory="1mb"):
    node = TestNode()
    node.call("JSON.SET", "k", "$", START)
    node.call("CONFIG", "SET", "maxmemory", maxmemory)
    return node


def traced(action):
    """Return the bytes that an action leaves allocated, and their peak."""
    gc.collect()
    tracemalloc.start()
    try:
        action()
        gc.collect()
        return tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()


@pytest.mark.release
@pytest.mark.parametrize("length", [2000, 20_000], ids=["text", "tree"])
@pytest.mark.parametrize("last", "xé€😀", ids=["ascii", "latin", "euro", "emoji"])
def test_a_document_is_counted_as_it_is_allocated(last, length):
    node, text = TestNode(), json.dumps({"text": "x" * length + last})
    node.call("JSON.SET", "first", "$", text)

    def fill():
        for key in range(100):
            node.call("JSON.SET", key, "$", text)

    allocated, _ = traced(fill)
    assert node.run("MEMORY USAGE 0") == pytest.approx(allocated / 100, rel=0.12)


@pytest.mark.parametrize("text", [b'{"":' * 100 + b"0" + b"}" * 100, b"[" * 100 + b"]" * 100, '"😀"'.encode(), b"0.1"])
def test_no_tree_exceeds_the_bound_for_its_text(text):
    assert tree_bytes(parse_json(text)) <= len(text) * MOST_BYTES_PER_TEXT_BYTE


@pytest.mark.parametrize(
    ("line", "parts"),
    [
        *[(f"{name} {place} V", 1) for name in ("SET", "MERGE", "MSET") for place in ("new $", "k $", "k $.new")],
        *[(f"{name} k $.many[*] V", 20) for name in ("SET", "MERGE", "MSET", "ARRAPPEND")],
        ("MSET a $ V k $.l V b $ V", 3),
        ("ARRAPPEND k $.l V V V", 3),
        ("ARRINSERT k $.l 0 V V V", 3),
        ("STRAPPEND k $.many[*][0] V", 20),
    ],
)
def test_values_are_refused_only_if_they_need_more_than_maxmemory(line, parts):
    def call(size_bytes):
        # Each character needs five bytes: four in the string, and one in its copy in UTF-8.
        value = json.dumps("😀" + "x" * (size_bytes // parts // 5))
        return node.call(*[value if word == "V" else word for word in f"JSON.{line}".split()])

    node = limited_node()
    node.record_stream(1000)
    assert call(1_200_000) == OOM
    assert (node.run("DBSIZE"), node.run("JSON.GET k"), node.take_stream()) == (1, START, [])
    assert not isinstance(call(900_000), str)


@pytest.mark.release
@pytest.mark.parametrize(
    "line", ["SET k $ V", "MSET k $ V", "MERGE k $ V", "ARRAPPEND k $.l V", "ARRINDEX k $.l V", "NUMINCRBY k $.n V"]
)
def test_a_huge_value_is_refused_before_its_tree_is_built(line):
    node, value = limited_node("5mb"), b"[%b[]]" % (b"[]," * 1_500_000)
    request = [value if word == "V" else word for word in f"JSON.{line}".split()]
    replies = []
    _, peak = traced(lambda: replies.append(node.call(*request)))
    assert replies == [OOM]
    # The whole tree needs over 100 MB. A few copies of the request are among the rest.
    assert peak < 45_000_000


@pytest.mark.release
def test_many_values_are_refused_before_all_are_parsed():
    node, replies = limited_node(), []
    request = ["JSON.ARRAPPEND", "k", "$.l", *[nested(200_000)] * 200]
    _, peak = traced(lambda: replies.append(node.call(*request)))
    assert (replies, peak < 15_000_000) == ([OOM], True)


def payload_of_lists(encoding, count):
    """Return the payload of an array with `count` empty arrays."""
    if encoding == 0:
        return json_payload(0, 64, count, *[64, 0] * count)
    if encoding == 4:
        return json_payload(4, b"\x9a" + count.to_bytes(4, "big") + b"\x80" * count)
    return json_payload(3, b"[%b]" % b",".join([b"[]"] * count))


@pytest.mark.parametrize("encoding", [3, 4, 0], ids=["text", "cbor", "items"])
def test_restore_has_the_same_limit_unless_it_moves_a_slot(encoding):
    node, large = limited_node(), payload_of_lists(encoding, 20_000)
    assert (node.call("RESTORE", "k", 0, large, "REPLACE"), node.run("JSON.GET k")) == (OOM, START)
    assert node.call("RESTORE", "small", 0, payload_of_lists(encoding, 5000)) == b"OK"
    assert node.call("RESTORE-ASKING", "moved", 0, large) == b"OK"


@pytest.mark.release
@pytest.mark.parametrize("encoding", [3, 4], ids=["text", "cbor"])
def test_restore_refuses_a_huge_value_before_its_tree_is_built(encoding):
    node, payload, replies = limited_node("5mb"), payload_of_lists(encoding, 1_500_000), []
    node.run("DEBUG SET-SKIP-CHECKSUM-VALIDATION 1")
    _, peak = traced(lambda: replies.append(node.call("RESTORE", "new", 0, payload)))
    assert (replies, peak < 60_000_000) == ([OOM], True)


def test_the_parser_refuses_only_a_tree_that_is_really_too_large():
    repeating = b"{%b}" % b",".join([b'"a":[[],[],[]]'] * 200)
    assert parse_in_pieces(repeating, parse_json, 50, Allowance(1000, UNLIMITED)) == {"a": [[], [], []]}
    text = nested(20_000)
    size = tree_bytes(parse_json(text))
    assert parse_in_pieces(text, parse_json, 50, Allowance(size, size)) == parse_json(text)
    for allowance, code in ((Allowance(size // 2, UNLIMITED), b"OOM"), (Allowance(UNLIMITED, size // 2), b"ERR")):
        with pytest.raises(JsonError) as caught:
            parse_in_pieces(text, parse_json, 50, allowance)
        assert caught.value.text.startswith(code)


def test_a_script_gets_the_same_limit_but_may_store_small_values_beyond_maxmemory():
    node, script = limited_node(1), "#!lua flags=allow-oom\n" + SCRIPT
    assert node.call("EVAL", script, 1, "k", nested(100_000)) == b"OK"
    assert node.call("EVAL", script, 1, "k", nested(1_200_000)).startswith(OOM)


def large_writes():
    value = json.dumps("😀" + "x" * 250_000)
    return [
        ["JSON.SET", "k", "$", '{"l":[],"s":""}'],
        *(["JSON.SET", "a", "$", value], ["JSON.MSET", "b", "$", value], ["JSON.MERGE", "c", "$", value]),
        *(["JSON.ARRAPPEND", "k", "$.l", value], ["JSON.STRAPPEND", "k", "$.s", value]),
        ["EVAL", SCRIPT, 1, "d", value],
        ["RESTORE", "e", 0, json_payload(3, value.encode())],
    ]


def has_large_writes(node):
    lengths = [node.run(f"JSON.STRLEN {place} ") for place in ("a", "b", "c", "d", "e", "k .l[0]", "k .s")]
    return lengths == [250_004] * 7


@pytest.mark.parametrize("ignores_maxmemory", [False, True])
def test_a_replica_refuses_nothing(ignores_maxmemory):
    primary, replica = ReplicationNode("a"), ReplicationNode("b")
    link = synchronized(replica, primary)
    replica.call("CONFIG", "SET", "maxmemory", "1mb", "replica-ignore-maxmemory", "yes" if ignores_maxmemory else "no")
    for request in large_writes():
        primary.call(*request)
        link.pump()
    assert has_large_writes(replica)


def test_loading_refuses_nothing():
    node, file = limited_node(), io.BytesIO(b"".join(map(encode_request, large_writes())))
    loader = AofLoader(node.server, "test.aof", file.read)
    while loader.step(100):
        pass
    assert has_large_writes(node)
