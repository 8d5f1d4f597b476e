"""`trivet restore --until ENTRY --missing` while applications work."""

import re

import pytest
import redis

from tests.support.commands import run_trivet
from tests.support.manual import run_block
from tests.support.processes import HOST, call, start_trivet_node, wait_until
from tests.support.undo import covered_now, entry_names
from trivet_client.sync import ClusterClient
from trivet_deploy import LocalCluster
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long

PASSWORD = "a secret"


@pytest.fixture
def node(tmp_path):
    with start_trivet_node(tmp_path / "a node", "--appendonly", "yes", "--aof-history-seconds", "3600") as running:
        yield running


def last_entry(node, *options):
    covered_now(node.directory)
    return entry_names(run_trivet("aof", "--history", node.directory, *options).stdout)[-1]


def undo(node, entry, *options):
    done = run_trivet("restore", "--until", entry, "--missing", node.directory, f"{HOST}:{node.port}", *options)
    assert done.returncode == 0, done.stderr
    return done.stderr + done.stdout


@pytest.mark.parametrize("mistake", ["FLUSHDB", "DEL {}", "GETDEL 7", "SWAPDB 1 2", "FUNCTION FLUSH"])
def test_only_what_the_entry_has_deleted_comes_back(node, mistake):
    keys = [str(number) for number in range(150)]
    with redis.Redis(HOST, node.port, 1) as cache:
        cache.mset(dict.fromkeys(keys, 1))
        node.call("RPUSH", "celery", *range(20))
        node.call("FT.CREATE", "retired", "SCHEMA", "tag", "TAG")
        node.call("FUNCTION", "LOAD", "#!lua name=one\nredis.register_function('one', function() return 1 end)")
        cache.execute_command(*mistake.format(" ".join(keys)).split())
        node.call("RPOP", "celery", 20)
        node.call("FT.DROPINDEX", "retired")
        node.call("FUNCTION", "DELETE", "one")
        undo(node, last_entry(node, *(["--key", "7"] if mistake.startswith(("GETDEL", "SWAPDB")) else [])))
        assert (cache.dbsize(), node.call("KEYS", "*"), node.call("FT._LIST")) == (150, [], [])
        assert len(node.call("FUNCTION", "LIST")) == (mistake == "FUNCTION FLUSH")


def test_a_burst_is_undone_with_the_writes_during_it_and_without_other_databases(node):
    keys = [str(number) for number in range(150)]
    with redis.Redis(HOST, node.port, 1) as client, client.pipeline(transaction=False) as burst:
        client.mset(dict.fromkeys(keys, 1))
        client.rpush("list", *range(1000))
        client.hset("hash", "a", 1)
        node.call("SET", "job", 1)
        burst.delete(*keys[1:]).incr("0").rpush("list", "last").hset("hash", "b", 2).pexpireat("hash", 2**42)
        burst.set("lock", 1).select(0).delete("job").select(1).unlink("0", "list", "hash", "lock")
        burst.incr("0").delete("0").execute()
        entry = last_entry(node)
        output = undo(node, entry)
        assert (client.mget("0", "1", "lock"), client.llen("list")) == ([b"2", b"1", None], 1001)
        assert (client.hlen("hash"), client.pexpiretime("hash"), node.call("EXISTS", "job")) == (2, 2**42, 0)
        assert "burst: 'lock' (database 1)." in output and "need --db 0" in output and "has stopped" not in output
        assert "Restored 1 keys" in undo(node, entry, "--db", 0)


@pytest.mark.parametrize("script", [None, "redis.call('DEL', unpack(KEYS))"])
def test_a_session_that_another_client_has_ended_stays_ended(node, script):
    keys = [f"session:{number}" for number in range(200)]
    with redis.Redis(HOST, node.port) as cleaner, redis.Redis(HOST, node.port) as shop:
        shop.mset(dict.fromkeys([*keys, "session:ada"], 1))
        for batch, logout in ((keys[:100], "session:ada"), (keys[100:150], "session:160"), (keys[150:], "none")):
            cleaner.eval(script, len(batch), *batch) if script else cleaner.delete(*batch)
            shop.delete(logout)
        assert cleaner.delete("session:9") == 0
        entry = last_entry(node)
        shop.pipeline().set("session:7", 2).unlink("session:7").execute()
        assert shop.delete("session:8") == 0
        assert "4 keys do not come back" in undo(node, entry)
        assert (shop.dbsize(), shop.exists("session:ada", "session:160", "session:7", "session:8")) == (197, 0)
        assert "Restored 1 keys" in undo(node, entry, "--all-deletes", "--match", "session:ada")


def test_a_session_that_was_ended_after_a_flush_stays_ended(node):
    with redis.Redis(HOST, node.port) as shop, shop.pipeline(transaction=False) as steps:
        steps.set("kept", 0).delete("kept").mset({"kept": 1, "session": 1, "": 1}).flushall()
        steps.set("session", 2).delete("session").delete("").execute()
        assert "2 keys do not come back" in undo(node, last_entry(node))
        assert shop.keys() == [b"kept"]


def test_a_burst_of_many_connections_is_undone_only_on_request(node):
    node.call("MSET", *(word for key in range(100) for word in (key, 1)))
    for key in range(100):
        call(node.port, "DEL", key)
    entry = last_entry(node)
    done = run_trivet("restore", "--until", entry, "--missing", node.directory, f"{HOST}:{node.port}")
    assert (done.returncode, node.call("DBSIZE")) == (1, 0) and "Add --all-deletes" in done.stderr
    assert "Restored 100 keys" in undo(node, entry, "--all-deletes")


@pytest.mark.release
def test_the_printed_command_restores_the_old_values_of_kept_keys(node, tmp_path):
    odd = [b"", b"-'$(false) [a]*\\", b"\xff\0\n\x1b", "größe".encode(), b"long" * 100]
    with redis.Redis(HOST, node.port, 2) as client:
        client.mset({"orders": 5000, "same": 1, "session": 1} | dict.fromkeys(odd, "old"))
        client.rpush("jobs", *range(1000))
        client.flushall()
        client.mset({"orders": 1, "same": 1} | dict.fromkeys(odd, "new"))
        client.rpush("jobs", "new")
        client.execute_command("ACL", "SETUSER", "ann", "on", f">{PASSWORD}", "+@all", "~*")
        output = undo(node, last_entry(node), "--user", "ann", "--password", PASSWORD)
        assert "Kept 8 keys" in output and "Warning: 7 keys" in output and "'orders' (database 2)" in output
        assert "'same'" not in output and PASSWORD not in output
        client.delete("jobs", "session")
        assert "Restored 7 keys" in run_block(output.splitlines()[-1], tmp_path, PASSWORD=PASSWORD)
        assert client.mget("orders", "old:orders", "session", "jobs") == [b"1", b"5000", None, None]
        assert (client.llen("old:jobs"), client.mget([b"old:" + key for key in odd])) == (1000, [b"old"] * 5)


@pytest.mark.release
def test_the_flush_of_one_shard_brings_nothing_back_on_another(tmp_path):
    settings = {"appendonly": "yes", "aof-history-seconds": 3600}
    with LocalCluster(2, 0, down_after_ms=60_000, settings=settings) as cluster:
        port = cluster.primary_of("a").port
        assert cluster.primary_of("b").port != port
        directories = [call(each.port, "CONFIG", "GET", "dir")[1].decode() for each in cluster.nodes]
        keys = [key for key in map(str, range(0, 900, 37)) if cluster.primary_of(key).port == port]
        with ClusterClient([(HOST, port)], retry_timeout_s=60) as client:
            client.mset_nonatomic(dict.fromkeys(["a", "b", *keys], "old"))
            call(port, "FLUSHALL")
            covered_now(*directories)
            client.delete("b")
            client.mset_nonatomic(dict.fromkeys(keys, "new"))
            [entry] = entry_names(run_trivet("aof", "--history", *directories).stdout)
            output = run_trivet("restore", "--until", entry, "--missing", *directories, f"{HOST}:{port}").stdout
            assert client.mget("a", "b") == [b"old", None]
            run_block(output.splitlines()[-1], tmp_path)
            assert {client.get(f"old:{key}") for key in keys} == {b"old"}


def test_the_check_tells_how_far_the_history_reaches(node):
    def reach_s():
        return int(info_fields(node.call("INFO", "persistence"))["aof_history_reach_seconds"])

    wait_until(reach_s, 30, "a second of history")
    before_s = reach_s()
    report = run_trivet("cluster", "check", f"{HOST}:{node.port}").stdout
    assert before_s <= int(re.search(r"history \(the shortest of a primary: (\d+) s\)", report)[1]) <= reach_s()
    assert "short-history" not in report
