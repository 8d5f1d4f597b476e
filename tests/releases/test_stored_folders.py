"""This checkout opens the folders that a release has written, with all their data."""

import shlex

import pytest

from tests.releases.servers import TIMEOUT_S, running, server_of, upgrade
from tests.releases.versions import CHECKOUT, RELEASES, cases, install
from tests.support.manual import Shell, examples
from tests.support.processes import call, wait_until
from tests.support.servers import info
from trivet_node.version import TRIVET_VERSION
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long

LATER_MS = 4_000_000_000_000
LIBRARY = "#!lua name=shop\nredis.register_function('answer', function() return 42 end)"


def fill(port, tag):
    """Write small and large values of all types. Return the commands that read them."""
    writes = [("FUNCTION", "LOAD", "REPLACE", LIBRARY)]
    reads = [("FCALL", "answer", 0), ("DBSIZE",)]
    for size in (4, 1200):
        words = [b"\xff%d" % number for number in range(size)]
        text, items, members, numbers, fields, scores, events = (f"{tag}:{size}:{number}" for number in range(7))
        writes += [
            ("SET", text, b"".join(words), "PXAT", LATER_MS),
            ("RPUSH", items, *words),
            ("SADD", members, *words),
            ("SADD", numbers, *range(size)),
            ("HSET", fields, *words),
            ("HPEXPIREAT", fields, LATER_MS, "FIELDS", 1, words[0]),
            ("ZADD", scores, *[number / 8 for number in range(size)]),
            ("XADD", events, "*", *words),
            ("XGROUP", "CREATE", events, "group", 0),
            ("XREADGROUP", "GROUP", "group", "reader", "STREAMS", events, ">"),
        ]
        reads += [
            ("GET", text),
            ("PEXPIRETIME", text),
            ("LRANGE", items, 0, -1),
            ("SMISMEMBER", members, *words),
            ("SMISMEMBER", numbers, *range(size)),
            ("HMGET", fields, *words),
            ("HPEXPIRETIME", fields, "FIELDS", 2, words[0], words[2]),
            ("ZRANGE", scores, 0, -1, "WITHSCORES"),
            ("XRANGE", events, "-", "+"),
            ("XPENDING", events, "group"),
        ]
    replies(port, writes)
    return reads


def replies(port, commands):
    found = [call(port, *command) for command in commands]
    assert not [reply for reply in found if isinstance(reply, ErrorReply)]
    return found


def test_a_snapshot_and_a_rewritten_configuration(release, tmp_path):
    with running(server_of(release, "node", tmp_path)) as (node,):
        reads = [*fill(node.port, "saved"), ("CONFIG", "GET", "masterauth")]
        replies(node.port, [("CONFIG", "SET", "masterauth", 'a "b" é'), ("CONFIG", "REWRITE")])
        before = replies(node.port, reads)
        upgrade(node)
        assert replies(node.port, reads) == before


# Release 0.1 has neither.
@pytest.mark.parametrize("name", cases(RELEASES[1:]))
def test_an_append_only_file_and_users(name, tmp_path):
    node = server_of(install(name), "node", tmp_path, "appendonly yes", "appendfsync always", "aclfile users.acl")
    (node.directory / "users.acl").touch()
    with running(node):
        reads = fill(node.port, "base")
        replies(node.port, [("BGREWRITEAOF",), ("ACL", "SETUSER", "ada", "on", ">x", "~a:*", "+get"), ("ACL", "SAVE")])
        wait_until(lambda: info(node, "persistence")["aof_rewrite_in_progress"] == "0", TIMEOUT_S, "the rewrite ends")
        reads += [*fill(node.port, "appended"), ("ACL", "LIST")]
        before = replies(node.port, reads)
        node.kill()
        upgrade(node)
        assert replies(node.port, reads) == before


@pytest.mark.release
@pytest.mark.parametrize(("name", "generations"), [("0.6", "1"), (RELEASES[-1], "2")])
def test_a_release_starts_with_a_history(tmp_path, name, generations):
    """Release 0.6 lacks the setting, and leaves the history alone. Later ones continue it."""
    node = server_of(CHECKOUT, "node", tmp_path, "appendonly yes")
    new = node.command = [*node.command, "--aof-history-seconds", "3600"]
    old = [*install(name).trivet, *(new[-4:-2] if name == "0.6" else new[-4:])]
    reads = []
    with running(node):
        for tag, command in (("new", old), ("old", new)):
            node.call("BGREWRITEAOF")
            wait_until(lambda: info(node, "persistence")["aof_rewrite_in_progress"] == "0", TIMEOUT_S, "the rewrite")
            node.call("FUNCTION", "FLUSH")
            reads += fill(node.port, tag)
            before = replies(node.port, reads)
            node.stop()
            node.command = command
            node.start()
            assert replies(node.port, reads) == before
        assert info(node, "persistence")["aof_history_generations"] == generations


def test_the_folder_of_trivet_up(release, tmp_path):
    [upgrade_commands] = examples("docs/operation.md", "sh", "Upgrade")
    with Shell(tmp_path) as shell:
        old = shlex.join(release.trivet)
        port, sentinel_port = shell.first_port, shell.first_port + 15
        shell.run(f"{old} up --detach --primaries 3 --replicas 0 --sentinels 1 --port 7000 --sentinel-port 7015")
        reads = {port + index: fill(port + index, tag) for index, tag in enumerate(("{b}", "{c}", "{a}"))}
        before = {each: replies(each, [*reads[each], ("CLUSTER", "MYID")]) for each in reads}
        # People install the new version while the old one runs.
        assert "7000" in shell.run("trivet status")
        shell.run(upgrade_commands)
        assert {each: replies(each, [*reads[each], ("CLUSTER", "MYID")]) for each in reads} == before
        assert len(call(sentinel_port, "SENTINEL", "MASTERS")) == 3
        for each in (*reads, sentinel_port):
            assert info_fields(call(each, "INFO", "server"))["trivet_version"] == TRIVET_VERSION
