"""Starts from files: snapshots that become a base, cut-off ends, commands that fail, files of earlier versions."""

import contextlib
import errno

import pytest

from tests.support.scripted_node import ScriptedWorld, StartFailed
from trivet_deploy.internal.selftest.system import Deployment
from trivet_wire.connection import encode_request

BASE = "appendonlydir/appendonly.aof.1.base.rdb"
COMMANDS = encode_request(["DEL", "a"]) * 2


@pytest.fixture
def world():
    with contextlib.closing(ScriptedWorld()) as opened:
        yield opened


def append(node, *lines):
    path, data = node.last_file()
    node.storage.put(path, data + b"".join(encode_request(line.split()) for line in lines))


def cut_off_ends(node):
    return {path.rpartition(".")[2]: data for path, data in node.storage.files().items() if ".cut-" in path}


def test_a_start_deletes_only_unfinished_files_whatever_the_name_of_the_append_only_file(world):
    node = world.start(appendfilename="temp-a.aof")
    node.run("SET a 1")
    leftover = "appendonlydir/temp-7.temp-a.aof.manifest"
    node.storage.put(leftover, b"")
    for _ in range(2):
        assert node.restart(appendfilename="temp-a.aof").run("GET a") == b"1"
    assert leftover not in node.storage.files()


def test_an_expired_key_of_the_snapshot_does_not_come_back_with_the_base(world):
    node = world.start(appendonly="no")
    node.run("SET hits 100 PX 500")
    node.run("SAVE")
    node.restart()
    node.run("INCR hits")
    assert node.restart().run("GET hits") == b"1"


def test_a_key_that_expires_while_the_primary_is_down_is_deleted_on_the_replica(world):
    primary = world.start(appendonly="no")
    replica = world.start(primary, appendonly="no")
    primary.run("SET n 5 PX 1000")
    replica.wait_for(primary)
    replica.advance(2400)
    for _ in range(2):
        # The second stop comes while the primary still waits for its replicas.
        primary.run("SAVE")
        primary.restart(appendonly="no")
        replica.wait_for(primary)
        assert primary.info("stats")["sync_full"] == "0"
    for _ in range(25):
        world.advance(200)
    assert primary.run("INCR n") == 1
    replica.wait_for(primary)
    assert replica.run("GET n") == b"1"


def test_a_reload_records_the_keys_that_it_finds_expired(world):
    node = world.start()
    node.run("SET n 5 PX 10")
    node.advance(20)
    assert node.first.run_all("DEBUG RELOAD\nINCR n") == [b"OK", 1]
    assert node.restart().run("GET n") == b"1"


def test_a_snapshot_that_is_overwritten_in_place_does_not_change_the_base(world):
    node = world.start(appendonly="no")
    node.run("SAVE")
    node.restart()
    node.run("INCRBY balance 100")
    node.run("SAVE")
    assert node.restart().run("GET balance") == b"100"


def test_a_base_of_an_earlier_version_with_a_skipped_key_is_loaded(world):
    node = world.start()
    node.run("SET a text PX 500")
    node.run("SAVE")
    node.storage.put(BASE, node.storage.files()["dump.rdb"])
    path, data = node.last_file()
    node.storage.put(path, data.split(b"#after:")[0])
    append(node, "RPUSH a new")
    assert node.restart().run("LRANGE a 0 -1") == [b"new"]


@pytest.mark.parametrize("command", ["SELECT 99", "LPUSH a x", "SET a", "CLUSTER SYNCSLOTS FINISH name success 1"])
def test_a_command_that_fails_stops_the_start(world, command):
    node = world.start()
    append(node, "SET a 1", command, "SET b 1")
    with pytest.raises(StartFailed, match=r"between the offsets 27 and \d+ of .*1\.incr\.aof fails"):
        node.restart()


@pytest.mark.parametrize(
    ("changes", "question"),
    [
        ("BITFIELD a OVERFLOW FAIL SET u2 80 9\nRENAME a b", "GET b"),
        ("SET a 1 PXAT 9223372036854775806\nBGREWRITEAOF", "PEXPIRETIME a"),
        ("XDEL s 3-0\nXSETID s 2-0\nBGREWRITEAOF", "XINFO STREAM s"),
        ("XDEL s 2-0\nXTRIM s MAXLEN 1\nBGREWRITEAOF", "XPENDING s g\nXINFO STREAM s"),
        ("XDEL s 3-0\nXSETID s 2-0\nXADD s 2-1 f v\nBGREWRITEAOF", "XRANGE s - +\nXPENDING s g"),
        ("XSETID s 3 ENTRIESADDED 9223372036854775807\nXADD s 4 f v\nBGREWRITEAOF", "XRANGE s - +"),
        ("XTRIM s MAXLEN 0\nBGREWRITEAOF", "XPENDING s g\nXINFO STREAM s"),
    ],
)
@pytest.mark.parametrize("preamble", ["yes", "no"])
def test_rare_values_survive_a_restart(world, changes, question, preamble):
    node = world.start(aof_use_rdb_preamble=preamble)
    node.first.run_all(
        "XADD s 1 f v\nXADD s 2 f v\nXADD s 3 f v\nXGROUP CREATE s g 0\nXREADGROUP GROUP g c STREAMS s >"
    )
    assert not any(isinstance(reply, str) for reply in node.first.run_all(changes))
    node.finish_rewrite()
    answers = node.first.run_all(question)
    assert node.restart().first.run_all(question) == answers


@pytest.mark.long
def test_a_value_with_commands_can_be_cut_off_at_any_byte(world):
    node = world.start()
    node.run("SET a 1")
    _, complete = node.last_file()
    node.call("SET", "b", COMMANDS)
    path, data = node.last_file()
    for size in range(len(complete), data.rindex(b"#crc:")):
        node.storage.put(path, data[:size])
        assert node.restart().run("MGET a b") == [b"1", None]
        assert not cut_off_ends(node)


def test_an_end_that_may_hide_commands_is_kept(world):
    node = world.start()
    end = encode_request(["SET", "b", COMMANDS])[:-5]
    node.storage.put(node.last_file()[0], end)
    assert cut_off_ends(node.restart()) == {"cut-0": end}


def test_the_file_can_be_switched_on_in_a_transaction_during_a_rewrite(world):
    node = world.start(appendonly="no")
    node.first.run_all("BGREWRITEAOF\nINCR a\nMULTI\nCONFIG SET appendonly yes\nEXEC\nINCR a")
    world.run(1000)
    assert node.restart().run("GET a") == b"2"


def test_a_first_rewrite_that_fails_at_its_end_is_repeated(world):
    node = world.start(appendonly="no")
    node.first.run_all("CONFIG SET appendonly yes\nINCR a")
    node.fails_after_rewrite = True
    node.finish_rewrite()
    assert any("Can't use the new AOF base file" in line for line in node.log())
    node.storage.directory_error = 0
    world.run(1000)
    assert node.restart().run("GET a") == b"1"


def test_loading_again_replaces_the_libraries(world):
    node = world.start(aof_use_rdb_preamble="no")
    node.call("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() return 7 end)")
    assert node.first.run_all("DEBUG LOADAOF\nFCALL f 0") == [b"OK", 7]


def test_a_write_only_for_the_file_survives_a_restart(world):
    node = world.start()
    node.call("EVAL", "redis.set_repl(redis.REPL_AOF) redis.call('RPUSH', 'l', 'a')", 0)
    node.run("LSET l 0 b")
    node.restart()
    assert node.run("LRANGE l 0 -1") == [b"b"]


@pytest.mark.parametrize("commands", ["DEBUG POPULATE 300 key 10000", "MULTI\nDEBUG POPULATE 300 key 10000\nEXEC"])
def test_populated_keys_survive_a_restart_and_reach_no_replica(world, commands):
    node = world.start()
    replica = world.start(node)
    replica.wait_for(node)
    node.first.run_all(f"SELECT 2\n{commands}\nSET both 1")
    replica.wait_for(node)
    assert replica.first.run_all("SELECT 2\nKEYS *") == [b"OK", [b"both"]]
    world.cut([replica], [node])
    node.run("RENAME key:7 seven")
    node.restart(replica_recovery_wait=0)
    assert node.first.run_all("SELECT 2\nDBSIZE\nSTRLEN seven") == [b"OK", 301, 10000]


@pytest.mark.parametrize("target", ["REPL_REPLICA", "REPL_NONE"])
@pytest.mark.parametrize("has_failed_rewrite", [False, True])
def test_commands_that_need_an_omitted_write_are_skipped(world, target, has_failed_rewrite):
    node = world.start()
    node.call("EVAL", f"redis.set_repl(redis.{target}) redis.call('RPUSH', 'l', 'a')", 0)
    if has_failed_rewrite:
        node.run("BGREWRITEAOF")
        node.storage.write_error = errno.EIO
        node.finish_rewrite()
        node.storage.write_error = 0
        assert node.info("persistence")["aof_last_bgrewrite_status"] == "err"
    node.run("LSET l 0 b")
    node.run("SET later 1")
    node.restart()
    assert node.run("KEYS *") == [b"later"]
    assert any("'lset'" in line and "redis.set_repl()" in line for line in node.log())


@pytest.mark.parametrize("target", ["REPL_AOF", "REPL_REPLICA"])
def test_file_and_stream_keep_their_databases_and_their_offset_after_set_repl(world, target):
    node = world.start()
    replica = world.start(node)
    replica.wait_for(node)
    node.run("SET first 1")
    node.call("EVAL", f"redis.set_repl(redis.{target}) redis.call('SELECT', 2) redis.call('SET', 'one', 1)", 0)
    node.run("SELECT 2")
    node.run("SET both 1")
    replica.wait_for(node)
    world.cut([replica], [node])
    offset = node.info("replication")["master_repl_offset"]
    node.restart(replica_recovery_wait=0)
    # A node that lacks a write of its stream starts a new history.
    assert (node.info("replication")["master_repl_offset"] == offset) == (target == "REPL_AOF")
    has_it, lacks_it = (node, replica) if target == "REPL_AOF" else (replica, node)
    for each, second in ((has_it, [b"both", b"one"]), (lacks_it, [b"both"])):
        assert each.run("KEYS *") == [b"first"]
        assert sorted(each.first.run_all("SELECT 2\nKEYS *")[1]) == second


def test_a_snapshot_that_only_records_the_history_gives_way_to_save(simulate):
    system = simulate(
        Deployment(sentinels=0, mode="async", appendfsync="", settings={"save": "3600 1"}), is_formed=False
    )
    primary = system.nodes[0]
    primary.job_s = (1, 1)
    for node in system.nodes:
        node.start()
    system.expect(lambda: primary.is_ready and primary.server.snapshots.in_progress, "the snapshot")
    assert system.call(primary, "SAVE") == b"OK"
    system.expect(lambda: not primary.server.snapshots.in_progress, "its end")
    assert not primary.server.snapshots.lacks_history


def test_a_new_directory_survives_a_power_failure(world):
    node = world.start(appendfsync="always")
    node.run("SET a 1")
    node.lose_power(loses_all_unsynced=True)
    assert node.restart().call("DBSIZE") == 1


def test_the_next_successful_rewrite_removes_the_files_that_failed_ones_have_added(world):
    """As in Redis, each attempt needs a file for the commands that its base lacks."""
    node = world.start(aof_history_seconds=0)
    for error in (errno.EIO, errno.EIO, 0):
        node.run("INCR a")
        node.run("BGREWRITEAOF")
        node.storage.write_error = error
        node.finish_rewrite()
        node.storage.write_error = 0
    assert [path for path in node.storage.files() if ".incr." in path] == ["appendonlydir/appendonly.aof.4.incr.aof"]
    assert node.restart().run("GET a") == b"3"
