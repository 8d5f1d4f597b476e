"""`trivet restore` writes large keys in pieces. Faults hit a chosen piece."""

import signal
import subprocess
import sys
from unittest.mock import Mock

import pytest
import redis

from tests.releases.servers import server_of
from tests.releases.versions import RELEASES, install
from tests.support.commands import run_trivet
from tests.support.processes import HOST, call, start_redis_server, start_trivet_node, wait_until
from trivet_deploy import LocalCluster
from trivet_deploy.admin.backup import large_keys
from trivet_deploy.admin.backup.contents import RdbFile
from trivet_deploy.admin.backup.pieces import pieces_of
from trivet_node.persistence.dump import dump_value, restore_value
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.json.text import parse_json
from trivet_wire.reply_parsing import as_dict, info_fields
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

DEBUG = ("--enable-debug-command", "yes")
LATER_MS = 2**42
COUNT = 12_000
KEYS = [b"", b"a}{b", b"hash", b"list", b"stream", b"text", b"{user}:set"]
# Each value is larger than the smallest `client-query-buffer-limit`, so no single request can write it.
FILL = f"""
local pad = string.rep('x', 100)
for i = 1, {COUNT} do
    redis.call('ZADD', '', i / 8, pad .. i)
    redis.call('SADD', '{{user}}:set', pad .. i)
    redis.call('HSET', 'hash', i, pad)
    redis.call('RPUSH', 'list', i % 3 .. pad)
    redis.call('XADD', 'stream', i, 'field', pad)
end
for i = 1, 20 do redis.call('RPUSH', 'a}}{{b', string.rep(i, 60000)) end
redis.call('ZADD', '', 'inf', 'last', '-inf', 'first')
redis.call('SETRANGE', 'text', 9000000, 'end')
redis.call('PEXPIREAT', 'list', '{LATER_MS}')
"""
GROUPS = (
    "XGROUP CREATE stream workers 0",
    "XGROUP CREATE stream idle $",
    "XGROUP CREATECONSUMER stream idle nobody",
    "XREADGROUP GROUP workers few COUNT 20 STREAMS stream >",
    "XREADGROUP GROUP workers many COUNT 10100 STREAMS stream >",
    "XCLAIM stream workers few 0 500 RETRYCOUNT 7",
    "XTRIM stream MINID 30",
    f"XDEL stream 500 600 {COUNT}",
)


def restore(file, port, *options, status=0):
    done = run_trivet("restore", file, f"{HOST}:{port}", *options)
    assert done.returncode == status, done.stderr
    return done.stdout + done.stderr


def save(server):
    server.call("SAVE")
    return (server.directory / "dump.rdb").rename(server.directory / "saved.rdb")


def facts(port, key):
    """Return all that clients can learn about a key. The consumer `many` is too large to keep its idle time."""
    found = [call(port, "DEBUG", "DIGEST-VALUE", key), call(port, "PEXPIRETIME", key)]
    if key == b"stream":
        stream = as_dict(call(port, "XINFO", "STREAM", key, "FULL", "COUNT", 0))
        names = (b"length", b"last-generated-id", b"max-deleted-entry-id", b"entries-added", b"recorded-first-entry-id")
        found += [stream[name] for name in names]
        for group in map(as_dict, stream[b"groups"]):
            found += [group[name] for name in (b"name", b"last-delivered-id", b"entries-read", b"pending")]
            for each in map(as_dict, group[b"consumers"]):
                found += [each[b"name"], each[b"pending"], each[b"name"] == b"many" or each[b"seen-time"]]
    return found


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    with start_redis_server(tmp_path_factory.mktemp("source"), *DEBUG) as server:
        yield server


def filled_and_saved(source, keys, name):
    for command in (("FLUSHALL",), ("EVAL", FILL, 0), *map(str.split, GROUPS)):
        assert not isinstance(source.call(*command), Exception)
    for key in set(KEYS) - set(keys):
        source.call("DEL", key)
    return save(source).rename(source.directory / name), {key: facts(source.port, key) for key in keys}


@pytest.fixture(scope="module")
def all_types(source):
    """A file with a large key of each type that Redis has, and the facts of each key."""
    return filled_and_saved(source, KEYS, "all.rdb")


@pytest.fixture(scope="module")
def saved(source):
    """The same for fewer keys. A restore reads the whole file, also with `--match`."""
    return filled_and_saved(source, [b"a}{b", b"hash", b"list"], "few.rdb")


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with start_trivet_node(tmp_path_factory.mktemp("node"), *DEBUG, "--client-query-buffer-limit", "1mb") as server:
        yield server


@pytest.fixture
def node(running):
    running.call("CONFIG", "SET", "maxmemory", 0)
    running.call("FLUSHALL")
    return running


@pytest.fixture
def at_piece(monkeypatch):
    """Run a fault once, just before the tool sends the third transaction of a large key, or the one with `word`."""

    def arrange(fault, word=None):
        send, transactions, faults = large_keys._Link.send, [], [fault]

        async def send_after_fault(link, commands):
            transactions.extend([commands] * (commands[0] == [b"MULTI"]))
            if faults and (any(each[0] == word for each in commands) if word else len(transactions) == 3):
                faults.pop()()
            return await send(link, commands)

        monkeypatch.setattr(large_keys._Link, "send", send_after_fault)
        return faults

    return arrange


def draft_of(port):
    return min(call(port, "KEYS", "trivet:restoring:*{*"))


def assert_restored(port, saved, keys):
    assert sorted(call(port, "KEYS", "*")) == keys
    for key in keys:
        assert facts(port, key) == saved[1][key], key


def start_last_release(directory, *options):
    server = server_of(install(RELEASES[-1]), "node", directory)
    server.command += options
    server.start()
    return server


@pytest.mark.parametrize(
    "start",
    [
        start_trivet_node,
        pytest.param(start_redis_server, marks=pytest.mark.release),
        pytest.param(start_last_release, marks=pytest.mark.release),
    ],
)
def test_each_type_arrives_exactly_in_small_requests(all_types, tmp_path, start):
    with start(tmp_path, *DEBUG, "--client-query-buffer-limit", "1mb") as target:
        assert "one request" not in restore(all_types[0], target.port, "--timeout", 0)
        assert_restored(target.port, all_types, KEYS)


@pytest.mark.release
def test_documents_and_expiring_fields(node):
    rows = [{"id": number, "share": number / 7, "note": None, "text": "é" * 100} for number in range(3000)]
    names = {f"name {number}.[*]": "x" * 200 for number in range(3000)}
    with redis.Redis(HOST, node.port) as client:
        client.json().set("document", "$", {"rows": [1, None, 2]})
        client.json().set("document", "$.rows[1]", rows[:1500])
        client.json().arrappend("document", "$.rows[1]", *rows[1500:])
        client.json().set("document", "$.names", names)
        client.json().set("document", "$.odd", dict.fromkeys(('"', "\\", "\n", ""), "x" * 100_000))
    fill = "for i = 1, 6000 do redis.call('HSET', 'hash', i, string.rep('x', 200)) end"
    node.call(
        "EVAL",
        fill + f" for i = 1, 3000 do redis.call('HPEXPIREAT', 'hash', '4' .. {10**11} + i, 'FIELDS', 1, i) end",
        0,
    )
    reads = (("JSON.GET", "document"), ("HPEXPIRETIME", "hash", "FIELDS", 6000, *range(6000)), ("DEBUG", "DIGEST"))
    before = [node.call(*read) for read in reads]
    assert before[1][1] == 4 * 10**12 + 10**11 + 1
    assert "one request" not in restore(save(node), node.port, "--flush", "--timeout", 0)
    assert [node.call(*read) for read in reads] == before


def test_a_document_that_is_too_deep_for_commands_is_written_whole(node):
    deep = "[" * 100 + "]" * 100
    node.call("JSON.SET", "document", "$", f'{{"pad": "{"x" * 600_000}", "deep": {deep}}}')
    payload = node.call("DUMP", "document")
    document = restore_value(payload, EncodingLimits())
    document.store(parse_json(document.text().replace(b"[]", b"[" * 50 + b"]" * 50), 256), 0)
    node.call("RESTORE", "document", 0, dump_value(document, EncodingLimits(), False), "REPLACE")
    before = node.call("JSON.GET", "document")
    assert "one request" in restore(save(node), node.port, "--flush")
    assert node.call("JSON.GET", "document") == before


def test_fields_may_expire_while_their_hash_is_built(node, at_piece):
    node.call("EVAL", "for i = 1, 6000 do redis.call('HSET', 'hash', i, string.rep('x', 200)) end", 0)
    node.call("HPEXPIREAT", "hash", LATER_MS, "FIELDS", 3, 1, 2, 3)
    at_piece(lambda: node.call("HPEXPIREAT", draft_of(node.port), 1, "FIELDS", 2, 1, 2), b"RENAME")
    restore(save(node), node.port, "--flush", "--timeout", 0)
    assert (node.call("HLEN", "hash"), node.call("HPEXPIRETIME", "hash", "FIELDS", 1, 3)) == (5998, [LATER_MS])


@pytest.mark.release
def test_no_piece_grows_with_its_value(all_types):
    for batch in RdbFile(all_types[0], Mock()).batches():
        for _, key, value, _ in batch:
            words = [[word for command in piece for word in command] for piece in pieces_of(key, value)]
            assert max(map(len, words)) < 4200 and max(len(b"".join(each)) for each in words) < 400_000, key


def test_clients_see_the_old_value_until_the_new_one_is_whole(saved, node, at_piece):
    seen = []
    node.call("SET", "hash", "old", "EX", 9999)
    at_piece(lambda: seen.append(node.call("GET", "hash")), b"RENAME")
    restore(saved[0], node.port, "--replace", "--match", "hash")
    assert seen == [b"old"]
    assert_restored(node.port, saved, [b"hash"])


@pytest.mark.release
@pytest.mark.parametrize("fault", ["closed", "rolled back", "evicted", "evicted at the end"])
def test_a_list_gets_each_piece_once(saved, node, at_piece, fault):
    def roll_back():
        """As after a failover that a proxy hides."""
        draft = draft_of(node.port)
        node.call("LTRIM", draft, 0, 99)
        node.call("SET", draft + b":stamp", "earlier")

    def evict():
        node.call("DEL", draft_of(node.port))

    faults = {"closed": lambda: node.call("CLIENT", "KILL", "TYPE", "normal"), "rolled back": roll_back}
    at_piece(faults.get(fault, evict), b"RENAME" if fault == "evicted at the end" else None)
    assert "Retrying" in restore(saved[0], node.port, "--match", "list")
    assert_restored(node.port, saved, [b"list"])


@pytest.mark.release
def test_a_killed_restore_leaves_only_keys_that_expire(saved, node):
    program = f"""
import os, sys
from trivet_deploy.admin.backup import large_keys
from trivet_deploy.cli import main

async def send_half(link, commands, send=large_keys._Link.send, pieces=[]):
    pieces += [None] * (commands[0] == [b"MULTI"])
    if len(pieces) == 3:
        await send(link, commands[:9])
        os.kill(os.getpid(), {int(signal.SIGKILL)})
    return await send(link, commands)

large_keys._Link.send = send_half
main(["restore", {str(saved[0])!r}, "{HOST}:{node.port}", "--match", "list"])
"""
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == -signal.SIGKILL
    marker, *temporary = sorted(node.call("KEYS", "*"))
    assert len(temporary) == 2
    assert all(key.startswith(marker) and 0 < node.call("TTL", key) <= 120 for key in temporary)
    restore(saved[0], node.port, "--match", "list")
    assert_restored(node.port, saved, [b"list"])


@pytest.mark.release
def test_a_draft_does_not_stay_in_a_full_server(saved, node, at_piece):
    at_piece(lambda: node.call("CONFIG", "SET", "maxmemory", 1))
    assert "refused the key 'list': OOM" in restore(saved[0], node.port, "--match", "list", status=1)
    assert node.call("KEYS", "*{*") == []


@pytest.mark.release
def test_a_full_cache_that_evicts_the_draft_is_named_as_the_cause(saved, tmp_path):
    """The draft expires before all other keys, so this policy evicts it first, at each attempt."""
    with start_redis_server(tmp_path, "--maxmemory-policy", "volatile-ttl") as cache:
        cache.call("EVAL", "for i = 1, 20000 do redis.call('SET', i, string.rep('x', 1000), 'EX', 9999) end", 0)
        used_bytes = int(info_fields(cache.call("INFO", "memory"))["used_memory"])
        cache.call("CONFIG", "SET", "maxmemory", used_bytes + 500_000)
        output = restore(saved[0], cache.port, "--missing", "--ignore-limits", "--match", "hash", status=1)
        assert "raise its maxmemory" in output
        assert cache.call("KEYS", "*{*") == []


@pytest.mark.release
def test_missing_keeps_a_key_that_is_written_meanwhile(saved, node, at_piece):
    options = ("--missing", "--match", "list", "--match", "hash")
    at_piece(lambda: node.call("RPUSH", "list", "new"))
    output = restore(saved[0], node.port, "--missing", "--match", "list")
    assert "Kept 1 keys" in output and "old values: 'list'" in output
    assert "Restored 1 keys and 0 function libraries. Kept 1 keys" in restore(saved[0], node.port, *options)
    assert (node.call("LRANGE", "list", 0, -1), node.call("TTL", "list")) == ([b"new"], -1)
    node.call("DEL", "list")
    assert_restored(node.port, saved, [b"hash"])


def test_a_key_that_expires_on_its_way_is_no_error(node, monkeypatch):
    node.call("SETRANGE", "text", 9_000_000, "end")
    file, write = save(node), large_keys.LargeKeys.write
    monkeypatch.setattr(
        large_keys.LargeKeys, "write", lambda keys, at, record, call: write(keys, at, (*record[:3], 1), call)
    )
    restore(file, node.port, "--flush", "--timeout", 0)
    assert node.call("KEYS", "*") == []


@pytest.mark.release
def test_what_commands_cannot_build_is_written_whole(saved, tmp_path):
    def restore_as(rules, *options):
        server.call("ACL", "SETUSER", "user", "reset", "on", ">secret", "+@all", "~trivet:restoring:*", *rules.split())
        login = ("--user", "user", "--password", "secret")
        return restore(saved[0], server.port, "--replace", "--match", "list", *login, *options)

    with start_redis_server(tmp_path, *DEBUG) as server:
        for command in ("multi", "exec", "discard", "watch", "rpush", "rename", "unlink"):
            assert f"'{command}' command" in restore_as(f"~list -{command}", "--dry-run")
            assert server.call("DBSIZE") == 0
        for rules, is_whole in (("~list -rpush", True), ("%W~list", False)):
            assert ("one request" in restore_as(rules)) == is_whole
            assert_restored(server.port, saved, [b"list"])
        # XSETID can set the last ID behind a deleted entry, but refuses to do both at once.
        server.call("EVAL", "for i = 1, 9000 do redis.call('XADD', 'stream', i, 'a', string.rep('x', 100)) end", 0)
        server.call("XDEL", "stream", 9000)
        server.call("DEL", "list")
        dump = server.call("DUMP", "stream")
    with start_trivet_node(tmp_path / "node", *DEBUG) as node:
        node.call("RESTORE", "stream", 0, dump)
        assert node.call("XSETID", "stream", 8999) == b"OK"
        before = facts(node.port, b"stream")
        assert "gets the large key 'stream' in one request" in restore(save(node), node.port, "--flush")
        assert (facts(node.port, b"stream"), node.call("DBSIZE")) == (before, 1)


@pytest.mark.release
@pytest.mark.parametrize(("mode", "fault"), [("async", "failover"), ("sync", "move")])
def test_a_change_of_the_cluster_between_two_pieces(saved, at_piece, mode, fault):
    def move():
        source, slot = cluster.primary_of("list").port, key_slot(b"list")
        target = cluster.primary_of("b").port
        call(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", call(target, "CLUSTER", "MYID"))
        wait_until(lambda: cluster.primary_of("list").port == target, 60, "the slot has moved")

    with LocalCluster(down_after_ms=3000, sync=mode == "sync", settings={"enable-debug-command": "yes"}) as cluster:
        at_piece(move if fault == "move" else lambda: cluster.kill(cluster.primary_of("list").port))
        keys = ("--match", "list", "--match", "a}{b")
        assert "Retrying" in restore(saved[0], cluster.primary_of("b").port, *keys[:2])
        restore(saved[0], cluster.primary_of("b").port, "--replace", *keys[2:])
        for key in (b"list", b"a}{b"):
            assert facts(cluster.primary_of(key).port, key) == saved[1][key]
        primaries = [each.port for each in cluster.nodes if each.role == "primary" and each.state == "running"]
        assert sum(call(port, "DBSIZE") for port in primaries) == 2
