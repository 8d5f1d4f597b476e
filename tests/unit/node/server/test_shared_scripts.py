"""The scripts of sessions reach replicas and files: rule X11 of docs/specification/receipts.md."""

import hashlib

import pytest

from tests.support.node import TestNode
from tests.support.receipts import loaded, opened
from tests.support.replication import ReplicationNode, synchronized
from trivet_node.scripting.shared import EVICTABLE_MAX, SharedScripts, addition
from trivet_node.server.connections.admission import is_dataless


def sha_of(text):
    return hashlib.sha1(text.encode()).hexdigest()


def known(node, *texts):
    return node.call("SCRIPT", "EXISTS", *map(sha_of, texts))


@pytest.fixture
def link():
    return synchronized(ReplicationNode("b"), ReplicationNode("a"))


@pytest.mark.parametrize(
    "lines",
    [
        "SCRIPT LOAD 'return 1'",
        "EVAL 'return 1' 0",
        "EVAL_RO 'return 1' 0",
        f"EVALSHA {sha_of('return 1')} 0",
        "MULTI\r\nSCRIPT LOAD 'return 1'\r\nEXEC",
    ],
)
def test_a_script_of_a_session_is_propagated_once(link, lines):
    primary, replica = link.primary, link.replica
    connection, _ = opened(primary)
    primary.record_stream()
    primary.take_stream()
    primary.call("EVAL", "return 1", 0)
    assert primary.take_stream_bytes() == b""
    connection.run_all(lines)
    assert loaded(primary.take_stream_bytes()).call("EVALSHA", sha_of("return 1"), 0) == 1
    connection.run_all(lines)
    assert primary.take_stream_bytes() == b""
    link.pump()
    replica.run("REPLICAOF NO ONE")
    assert replica.call("EVALSHA", sha_of("return 1").upper(), 0) == 1


def test_a_flush_follows_and_leaves_the_replica_its_own_scripts(link):
    primary, replica = link.primary, link.replica
    opened(primary)[0].call("SCRIPT", "LOAD", "return 1")
    link.pump()
    replica.call("SCRIPT", "LOAD", "return 2")
    assert replica.call("EVALSHA", sha_of("return 1"), 0) == 1
    primary.run("SCRIPT FLUSH")
    link.pump()
    assert known(primary, "return 1") + known(replica, "return 1", "return 2") == [0, 0, 1]


def test_without_sessions_scripts_add_nothing_to_the_stream(link):
    link.primary.record_stream()
    link.primary.first.run_all("SCRIPT LOAD 'return 1'\r\nEVAL 'return 2' 0\r\nSCRIPT FLUSH")
    assert link.primary.take_stream() == []


def test_a_client_cannot_send_a_change():
    node = TestNode()
    assert node.call("PING", addition(b"return 1", False)) == addition(b"return 1", False)
    assert known(node, "return 1") == [0]


def test_the_replica_keeps_the_texts_that_are_in_use_on_the_primary(link):
    connection, _ = opened(link.primary)
    texts = [f"return {number}" for number in range(EVICTABLE_MAX + 50)]
    connection.call("EVAL", "return 'loaded'", 0)
    connection.call("SCRIPT", "LOAD", "return 'loaded'")
    for text in texts:
        connection.call("EVAL", text, 0)
        connection.call("EVALSHA", sha_of(texts[0]), 0)
    link.pump()
    assert known(link.replica, "return 'loaded'", *texts) == [1, 1] + [0] * 50 + [1] * (EVICTABLE_MAX - 1)


def test_large_texts_of_eval_are_limited_on_the_replica(link):
    link.primary.run("CONFIG SET lua-memory-limit 8mb")
    connection, _ = opened(link.primary)
    for number in range(10):
        connection.call("EVAL", f"return #'{number:0100000}'", 0)
    link.pump()
    assert 100_000 < link.replica.server.scripts.script_bytes() < 2**23 / 32


def test_the_stream_does_not_grow_during_a_pause(link):
    primary = link.primary
    connection, _ = opened(primary)
    connection.call("SCRIPT", "LOAD", "return 1")
    primary.run("CLIENT PAUSE 5000 WRITE")
    primary.record_stream()
    primary.take_stream()
    primary.run("SCRIPT FLUSH")
    assert len(connection.run_all("SCRIPT LOAD 'return 2'\r\nEVAL_RO 'return 3' 0")) == 2
    primary.tick(100)
    assert b"trivet" not in primary.take_stream_bytes()
    primary.tick(5000)
    link.pump()
    assert known(link.replica, "return 1", "return 2") == [0, 1]


def test_the_flags_of_a_script_count_before_it_is_compiled(link):
    sha = opened(link.primary)[0].call("SCRIPT", "LOAD", "#!lua flags=no-writes\nreturn 1")
    link.pump()
    link.replica.first.run_all("REPLICAOF NO ONE\r\nCLIENT PAUSE 5000 WRITE")
    assert link.replica.call("EVALSHA", sha, 0) == 1


def test_only_a_session_waits_for_the_members_after_script_load():
    node = TestNode()
    command = node.server.find_command(b"script|load")
    assert is_dataless(node.first.client, command, [])
    assert not is_dataless(opened(node)[0].client, command, [])


def test_a_damaged_aux_field_gives_no_other_script():
    scripts = SharedScripts()
    scripts.apply(addition(b"return 12", False))
    field = scripts.encode()
    for size in range(len(field) + 1):
        scripts.load(field[:size])
        assert len(scripts) == (size == len(field))
