"""`trivet restore` with --match, --missing and --dry-run."""

import os
import shlex
import signal
import threading
import time

import attrs
import pytest
import redis
import trio

from tests.support.commands import run_trivet
from tests.support.manual import examples, run_block, with_ports
from tests.support.processes import HOST, start_redis_server, start_trivet_node, wait_until
from tests.support.servers import paused
from trivet_client import Options
from trivet_deploy.admin.backup.layout import ALL_SLOTS, Primary, Servers
from trivet_deploy.admin.backup.loading import Loader
from trivet_deploy.admin.backup.outcomes import Outcomes
from trivet_deploy.admin.backup.reporting import TemporaryError
from trivet_deploy.admin.backup.restoring import Restore
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_wire.addresses import Address
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long

LIBRARY = "#!lua name={0}\nredis.register_function('{0}', function() return {1} end)"
LATER_MS = 2**42
only_trivet = pytest.mark.parametrize("running", [start_trivet_node], indirect=True)


@pytest.fixture(scope="module", params=[start_trivet_node, start_redis_server])
def running(request, tmp_path_factory):
    with request.param(tmp_path_factory.mktemp("server")) as server:
        yield server


@pytest.fixture
def server(running):
    send(running, "ACL SETUSER default +@all", "CONFIG SET maxmemory 0", "FLUSHALL", "FUNCTION FLUSH")
    return running


def send(server, *commands):
    replies = [server.call(*command.split()) for command in commands]
    assert not any(isinstance(reply, Exception) for reply in replies), replies
    return replies


def save(server, name="saved.rdb"):
    server.call("SAVE")
    return (server.directory / "dump.rdb").rename(server.directory / name)


def restore(server, *arguments, status=0):
    done = run_trivet("restore", *arguments, f"{HOST}:{server.port}")
    assert done.returncode == status, done.stderr
    return done.stderr if status else done.stdout


def save_with_short_life(server, *commands):
    """Return a file with data that have expired in the current second. `{}` in a command stands for that time."""

    def save_in_time():
        end_s = int(time.time()) + 1
        send(server, *(command.format(end_s * 1000 + 1) for command in commands))
        file = save(server)
        return time.time() < end_s and (file, end_s)

    file, end_s = wait_until(save_in_time, 60, "the data are saved before they expire")
    wait_until(lambda: time.time() > end_s + 0.003, 60, "the data have expired")
    return file


def test_a_key_that_has_just_expired_does_not_delete_that_of_the_target(server):
    file = save_with_short_life(server, "SET session old PXAT {}", f"SET lasting old PXAT {LATER_MS}")
    send(server, "MSET session new lasting new")
    preview, output = restore(server, file, "--replace", "--dry-run"), restore(server, file, "--replace")
    assert server.call("MGET", "session", "lasting") == [b"new", b"old"]
    assert "Would leave out 1 expired keys." in preview and "Left out 1 expired keys." in output


@only_trivet
def test_a_hash_has_expired_only_if_all_its_fields_have(server):
    file = save_with_short_life(
        server,
        *(f"HSET {key} a old b old" for key in ("all", "some", "later")),
        "HPEXPIREAT all {} FIELDS 2 a b",
        "HPEXPIREAT some {} FIELDS 1 a",
        "HPEXPIREAT later {} FIELDS 1 a",
        f"HPEXPIREAT later {LATER_MS} FIELDS 1 b",
    )
    send(server, "FLUSHALL", *(f"HSET {key} c new" for key in ("all", "some", "later")))
    preview, output = restore(server, file, "--replace", "--dry-run"), restore(server, file, "--replace")
    assert send(server, "HVALS all", "HVALS some", "HVALS later") == [[b"new"], [b"old"], [b"old"]]
    assert "Would leave out 1 expired keys." in preview and "Left out 1 expired keys." in output


def test_missing_keeps_even_what_is_written_just_before_a_batch(server, monkeypatch):
    send(server, "MSET text old late old", f"SET expiring old PXAT {LATER_MS}", "RPUSH list old", "RPUSH queue old")
    for name in ("kept", "lost"):
        server.call("FUNCTION", "LOAD", LIBRARY.format(name, 1))
    file = save(server)
    send(server, "FLUSHALL", "FUNCTION FLUSH", "SADD text new")
    server.call("FUNCTION", "LOAD", LIBRARY.format("kept", 2))
    send_batch, writes = Loader.send, ["SET late new", "RPUSH queue new"]

    async def write_first(loader, records):
        send(server, *writes)
        writes.clear()
        await send_batch(loader, records)

    monkeypatch.setattr(Loader, "send", write_first)
    assert "Restored 2 keys and 1 function libraries. Kept 3 keys" in restore(server, file, "--missing")
    assert send(server, "SMEMBERS text", "MGET late", "LRANGE queue 0 -1") == [[b"new"]] * 3
    assert send(server, "LPOP list", "PEXPIRETIME expiring", "FCALL kept 0", "FCALL lost 0") == [b"old", LATER_MS, 2, 1]


def test_missing_brings_no_deleted_key_back_with_a_new_connection(server):
    async def load():
        primary = Primary(Address(HOST, server.port), ALL_SLOTS, 0, "", {})
        loader = Loader(primary, Options(protocol=2), Outcomes())
        for key in (b"first", b"second"):
            await loader.send([(0, key, b"job", NO_EXPIRY)])
            await loader.finish(0)
            loader.close()
            assert server.call("GETDEL", key) == b"job"

    trio.run(load)
    assert server.call("KEYS", "*") == []


@only_trivet
def test_the_guide_gets_replaced_data_back(server):
    [commands] = examples("docs/backup.md", "sh", "Get replaced data back")
    send(server, "MSET order:1 old order:2 old session old")
    save(server, "replaced-7000-1.rdb")
    send(server, "FLUSHALL", "SET order:1 new")
    assert "Would add 2 keys" in run_block(with_ports(commands, {7000: server.port}), server.directory)
    assert send(server, "MGET order:1 order:2 session") == [[b"new", b"old", None]]


def test_the_later_file_wins_also_with_missing(server):
    files = []
    for value in ("earlier", "later"):
        server.call("SET", "key", value)
        files.append(save(server, value))
    server.call("DEL", "key")
    restore(server, *files, "--missing")
    assert server.call("GET", "key") == b"later"


@only_trivet
def test_match_chooses_keys_of_a_backup_and_nothing_else(server, tmp_path):
    send(server, "MSET user:1 old user:2 old cart:1 old other old")
    server.call("FUNCTION", "LOAD", LIBRARY.format("version", 1))
    assert run_trivet("backup", f"{HOST}:{server.port}", tmp_path).returncode == 0
    send(server, "FLUSHALL", "MSET user:1 new other new")
    server.call("FUNCTION", "LOAD", "REPLACE", LIBRARY.format("version", 2))
    assert "none of the 4 keys" in restore(server, tmp_path, "--match", "users:*", "--replace", status=1)
    assert "not empty" in restore(server, tmp_path, "--match", "user:*", status=1)
    assert "leaves out" in restore(server, tmp_path, "--match", "user:*", "--flush", status=2)
    assert "only one of" in restore(server, tmp_path, "--missing", "--flush", status=2)
    assert restore(server, tmp_path, "--match", "user:*", "--missing").startswith("Restored 1 keys")
    assert send(server, "MGET user:1 user:2 cart:1") == [[b"new", b"old", None]]
    restore(server, tmp_path, "--match", "user:[01]", "--match", "cart:?", "--replace")
    assert send(server, "MGET user:1 cart:1 other", "FCALL version 0") == [[b"old", b"old", b"new"], 2]


@only_trivet
def test_only_the_keys_that_are_written_must_fit(server):
    server.call("EVAL", "for i = 1, 300 do redis.call('SET', 'large:' .. i, string.rep('a', 10000)) end", 0)
    server.call("SET", "small", 1)
    file = save(server)
    server.call("EVAL", "for i = 1, 300 do redis.call('SET', 'large:' .. i, 'new') end", 0)
    server.call("CONFIG", "SET", "maxmemory", int(info_fields(server.call("INFO"))["used_memory"]) + 10**6)
    assert "does not fit" in restore(server, file, "--replace", status=1)
    assert "Restored 1 keys" in restore(server, file, "--replace", "--match", "small")
    assert "Kept 301 keys" in restore(server, file, "--missing")
    server.call("FLUSHALL")
    assert "does not fit" in restore(server, file, "--missing", status=1)


def test_a_dry_run_names_the_changes_and_makes_none(server):
    members = [f"member:{number}" for number in range(600)]
    send(server, "MSET same 1 expiring 1", "XADD stream 1 a b", f"SADD set {' '.join(members)}")
    with redis.Redis(HOST, server.port, 3) as client:
        client.set("gone\n\x1b", 1)
        file = save(server)
        client.flushdb()
    send(server, "DEL set", f"SADD set {' '.join(reversed(members))}", "SET new 1")
    send(server, f"PEXPIREAT expiring {LATER_MS}", "XGROUP CREATE stream group 0")
    server.call("FUNCTION", "LOAD", LIBRARY.format("today", 1))
    server.call("SAVE")

    def changes(option):
        output = restore(server, file, option, "--dry-run")
        added, *lines, same, _ = output.replace("'stream', 'expiring'", "'expiring', 'stream'").splitlines()
        assert added == r"Would add 1 keys: 'gone\n\x1b' (database 3)."
        assert same == "The target has the same version of 2 keys."
        return lines

    assert changes("--missing") == ["Would keep the target's different version of 2 keys: 'expiring', 'stream'."]
    assert changes("--replace") == ["Would overwrite 2 keys: 'expiring', 'stream'."]
    assert changes("--flush")[1:] == ["Would delete 1 keys: 'new'.", "Would delete 1 function libraries: 'today'."]
    send(server, "ACL SETUSER default -dump")
    assert "does not let you read 4 keys" in restore(server, file, "--replace", "--dry-run")
    assert info_fields(server.call("INFO", "persistence"))["rdb_changes_since_last_save"] == "0"


@only_trivet
def test_missing_keeps_newer_indexes_and_aliases(server):
    send(server, "FT.CREATE kept SCHEMA old TAG", "FT.CREATE lost SCHEMA old TAG", "FT.ALIASADD alias lost")
    file = save(server)
    send(server, "FLUSHALL", "FT.CREATE kept SCHEMA new TAG", "FT.ALIASADD alias kept")
    newer = server.call("FT._DUMP")
    assert "Would add 1 search indexes: 'lost'." in restore(server, file, "--missing", "--dry-run")
    assert "Created 1 search indexes." in restore(server, file, "--missing")
    kept, lost, alias = server.call("FT._DUMP")
    assert ([kept, alias], lost[1]) == (newer, b"lost")


@only_trivet
def test_a_missing_right_for_indexes_changes_nothing(server):
    send(server, "FT.CREATE docs SCHEMA tag TAG", "FT.ALIASADD alias docs", "SET key old")
    file, indexes = save(server), server.call("FT._DUMP")
    server.call("SET", "key", "today")
    for command in ("FT.CREATE", "FT._LIST", "FT.ALIASUPDATE", "FT.DROPINDEX"):
        send(server, f"ACL SETUSER default +@all -{command}")
        option = "--replace" if command == "FT.DROPINDEX" else "--flush"
        assert f"a restore needs {command}" in restore(server, file, option, status=1)
        assert send(server, "GET key", "FT._DUMP") == [b"today", indexes]
    assert "Created 1 search indexes." in restore(server, file, "--flush")


def test_db_chooses_databases(server):
    with redis.Redis(HOST, server.port, 3) as client:
        client.set("three", 3)
        server.call("SET", "zero", 0)
        file = save(server)
        server.call("FLUSHALL")
        assert "--db chooses none of the 2 keys" in restore(server, file, "--db", 1, status=1)
        assert "leaves out" in restore(server, file, "--db", 3, "--flush", status=2)
        restore(server, file, "--db", 3)
        assert (client.keys(), server.call("KEYS", "*")) == ([b"three"], [])


def test_the_warning_also_has_a_command_for_many_keys_and_for_taken_names(server):
    def follow(output):
        return run_trivet(*shlex.split(output.splitlines()[-1])[1:]).stdout

    send(server, "MSET" + "".join(f" {number} old" for number in range(150)))
    file = save(server)
    assert "Warning" not in restore(server, file, "--missing")
    send(server, "MSET old:7 taken" + "".join(f" {number} new" for number in range(150)))
    output = restore(server, file, "--missing")
    assert "and 140 more" in output
    follow(follow(output))
    assert send(server, "MGET 7 old:7 old:old:7 old:149", "DBSIZE") == [[b"new", b"taken", b"old", b"old"], 301]


def test_the_counts_are_true_after_a_failover(tmp_path, monkeypatch):
    confirm = Servers.confirm

    async def fail_over(servers, _layout):
        monkeypatch.setattr(Servers, "confirm", confirm)
        send(replica, "REPLICAOF NO ONE", "DEL key:3 key:4", "SET key:5 new")
        # As a proxy would.
        monkeypatch.setattr(servers, "_entries", [Address(HOST, replica.port)])
        raise TemporaryError("a primary has been replaced")

    with start_redis_server(tmp_path / "one") as primary, start_redis_server(tmp_path / "two") as replica:
        primary.call("EVAL", "for i = 1, 9000 do redis.call('SET', 'key:' .. i, 'old') end", 0)
        file = save(primary)
        send(primary, "FLUSHALL", "MSET key:1 old key:2 new key:3 new", "CONFIG SET repl-diskless-sync no")
        replica.call("REPLICAOF", HOST, primary.port)
        wait_until(lambda: b"state=online" in primary.call("INFO"), 60, "the replica follows")
        monkeypatch.setattr(Servers, "confirm", fail_over)
        output = restore(primary, file, "--missing")
        assert output.startswith("Restored 8,998 keys and 0 function libraries. Kept 2 keys")
        assert "old values: 'key:2', 'key:5'.\n1 of them were restored before a retry" in output
        assert replica.call("DBSIZE") == 9000


@pytest.mark.parametrize("change", ["slots", "synchronous failover"])
def test_a_further_attempt_leaves_out_what_was_deleted_meanwhile(server, monkeypatch, change):
    read, attempt = Servers.confirm, Restore.attempt

    async def begin_with_another_layout(job, layout):
        if job.has_begun:
            return await attempt(job, layout)
        info = layout[0].info | {"replication_mode": "sync"}
        differences = {"epoch": 9} if change == "slots" else {"run_id": "former", "info": info}
        return await attempt(job, [attrs.evolve(layout[0], **differences)])

    async def delete_and_fail(_servers, _layout):
        monkeypatch.setattr(Servers, "confirm", read)
        assert send(server, "DEL restored kept") == [2]
        raise TemporaryError("the layout has changed")

    send(server, "MSET restored old kept old stays old")
    file = save(server)
    send(server, "FLUSHALL", "SET kept new")
    monkeypatch.setattr(Restore, "attempt", begin_with_another_layout)
    monkeypatch.setattr(Servers, "confirm", delete_and_fail)
    assert restore(server, file, "--missing").startswith("Restored 2 keys and 0 function libraries. Kept 1 keys")
    assert server.call("KEYS", "*") == [b"stays"]


@pytest.mark.parametrize(
    "is_reply_lost",
    [False, pytest.param(True, marks=pytest.mark.xfail(strict=True, reason="a restore asks for no receipts"))],
)
def test_a_key_of_the_last_batch_stays_deleted(server, monkeypatch, is_reply_lost):
    finish = Loader.finish

    async def delete_and_fail(loader, _replicas):
        monkeypatch.setattr(Loader, "finish", finish)
        wait_until(lambda: server.call("DEL", "a"), 60, "the batch has run")
        if is_reply_lost:
            loader.close()
        raise TemporaryError("another primary has failed")

    send(server, "MSET a old b old")
    file = save(server)
    send(server, "FLUSHALL")
    monkeypatch.setattr(Loader, "finish", delete_and_fail)
    restore(server, file, "--missing")
    assert server.call("KEYS", "*") == [b"b"]


def test_keys_whose_replies_were_lost_do_not_count_as_kept(server, monkeypatch):
    finish = Loader.finish

    async def lose_replies(loader, replicas):
        wait_until(lambda: server.call("EXISTS", "a", "b") == 2, 60, "the batch has run")
        loader.close()
        return await finish(loader, replicas)

    send(server, "MSET a old b old c old")
    file = save(server)
    send(server, "FLUSHALL", "SET c new")
    monkeypatch.setattr(Loader, "finish", lose_replies)
    output = restore(server, file, "--missing")
    assert output.startswith("Restored 2 keys and 0 function libraries. Kept 1 keys") and "up to 2 of" in output


@only_trivet
def test_a_restore_waits_for_a_server_that_stalls_at_the_first_contact(server, request):
    send(server, "SET key old")
    file = save(server)
    send(server, "FLUSHALL")
    resumption = threading.Timer(3, os.kill, (server.pid, signal.SIGCONT))
    request.addfinalizer(resumption.cancel)
    with paused(server):
        resumption.start()
        assert "Restored 1 keys" in restore(server, file)
    assert server.call("GET", "key") == b"old"
