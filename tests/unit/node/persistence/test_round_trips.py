"""Keyspaces that Hypothesis generates survive snapshots, append-only files, and DUMP with RESTORE."""

import io
from collections.abc import Callable

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from tests.support.amount import scaled
from tests.support.node import START_MS, TestNode
from tests.support.snapshots import read_snapshot, snapshot_of
from trivet_node.config.settings import Config
from trivet_node.persistence.aof_writer import AofWriter
from trivet_node.persistence.rdb_sink import end_frame
from trivet_node.persistence.rdb_writer import RdbWriter, WriterOptions
from trivet_node.server.persistence.aof_loading import AofLoader
from trivet_node.shell.snapshot_process import CRC64, complete_chunks

Words = list[bytes]
# The name of a command that creates a value, and its words after the key.
Creation = tuple[str, Words]

TEXTS = st.one_of(
    st.binary(max_size=70),
    st.integers(-(2**63), 2**63 - 1).map(lambda number: b"%d" % number),
    st.builds(lambda text, times: text * times, st.binary(min_size=1, max_size=5), st.integers(1, 2000)),
)
SCORES = st.floats(allow_nan=False).map(lambda score: repr(score + 0.0).encode())
# A small range of numbers, so that sets of integers get all encodings.
MEMBERS = st.one_of(
    st.lists(TEXTS, min_size=1), st.lists(st.integers(-40000, 40000).map(lambda n: b"%d" % n), min_size=1)
)


def pairs(first: st.SearchStrategy[bytes], second: st.SearchStrategy[bytes]) -> st.SearchStrategy[Words]:
    """Return lists with words of the two kinds in turn."""
    return st.lists(st.tuples(first, second), min_size=1).map(lambda items: [word for item in items for word in item])


CREATIONS: st.SearchStrategy[Creation] = st.one_of(
    st.tuples(st.just("SET"), st.lists(TEXTS, min_size=1, max_size=1)),
    st.tuples(st.just("APPEND"), st.lists(TEXTS, min_size=1, max_size=1)),
    st.tuples(st.just("RPUSH"), MEMBERS),
    st.tuples(st.just("SADD"), MEMBERS),
    st.tuples(st.just("HSET"), pairs(TEXTS, TEXTS)),
    st.tuples(st.just("ZADD"), pairs(SCORES, TEXTS)),
    st.tuples(st.just("XADD"), pairs(TEXTS, TEXTS).map(lambda words: [b"*", *words])),
)
EXPIRY_TIMES = st.one_of(st.none(), st.integers(START_MS + 1, 2**50))
# Database and key; how the value is made; its expiry time.
KEYSPACES = st.dictionaries(
    st.tuples(st.integers(0, 2), TEXTS), st.tuples(CREATIONS, EXPIRY_TIMES), min_size=1, max_size=8
)


def new_node() -> TestNode:
    return TestNode(Config(enable_debug_command="yes"))


def by_snapshot(node: TestNode) -> TestNode:
    other = new_node()
    read_snapshot(other.server, other.keyspace, snapshot_of(node.server))
    return other


def by_child_process(node: TestNode) -> TestNode:
    """Load what snapshot_process.py makes of the frames of a background save."""
    writer = RdbWriter(node.keyspace, [], node.server.encoding_limits, WriterOptions(in_frames=True))
    frames = b"".join([frame for frames in writer.frames() for frame in frames]) + end_frame()
    other = new_node()
    read_snapshot(other.server, other.keyspace, b"".join(complete_chunks(io.BytesIO(frames), CRC64)))
    return other


def by_commands(node: TestNode) -> TestNode:
    other = new_node()
    loader = AofLoader(other.server, "base.aof", io.BytesIO(b"".join(AofWriter(node.keyspace).chunks())).read)
    while loader.step(100):
        pass
    assert not loader.is_cut_off()
    return other


def by_dump(node: TestNode) -> TestNode:
    other = new_node()
    for database in range(3):
        node.call("SELECT", database)
        other.call("SELECT", database)
        for key in node.call("KEYS", "*"):
            expires_at_ms = max(0, node.call("PEXPIRETIME", key))
            assert other.call("RESTORE", key, expires_at_ms, node.call("DUMP", key), "ABSTTL") == b"OK"
    return other


def expiry_times(node: TestNode) -> dict[tuple[int, bytes], int]:
    found = {}
    for database in range(3):
        node.call("SELECT", database)
        for key in node.call("KEYS", "*"):
            found[database, key] = node.call("PEXPIRETIME", key)
    return found


@pytest.mark.long
@pytest.mark.parametrize("copied", [by_snapshot, by_child_process, by_commands, by_dump])
@settings(max_examples=scaled(15), deadline=None, suppress_health_check=list(HealthCheck))
@given(keyspace=KEYSPACES)
def test_a_copy_is_equal(
    copied: Callable[[TestNode], TestNode], keyspace: dict[tuple[int, bytes], tuple[Creation, int | None]]
) -> None:
    node = new_node()
    for (database, key), ((name, words), expires_at_ms) in keyspace.items():
        node.call("SELECT", database)
        reply = node.call(name, key, *words)
        assert not isinstance(reply, str), reply
        if expires_at_ms is not None:
            node.call("PEXPIREAT", key, expires_at_ms)
    other = copied(node)
    assert other.run("DEBUG DIGEST") == node.run("DEBUG DIGEST")
    assert expiry_times(other) == expiry_times(node)
    assert other.keyspace.size() == len(keyspace)
