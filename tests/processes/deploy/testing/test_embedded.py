"""Embedded servers keep their data in the usual files, leave the process alone, and follow a clock that tests move."""

import contextlib
import gc
import logging
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from functools import partial

import freezegun
import psutil
import pytest
import redis
import time_machine
from redis.backoff import NoBackoff
from redis.cluster import RedisCluster
from redis.retry import Retry

from tests.support.processes import call, start_trivet_node, wait_until
from trivet_deploy import LocalCluster, LocalServer, LocalServerError, embedded
from trivet_deploy.testing.in_process.embedded import time_of_day
from trivet_deploy.testing.in_process.embedded.process.runner import ThreadBackend
from trivet_node.server.state import Server
from trivet_wire.process import linux

pytestmark = pytest.mark.long

DEBUG = {"enable-debug-command": "yes", "enable-protected-configs": "yes"}
ENDLESS = "while true do end"
in_both_forms = pytest.mark.parametrize("form", ["embedded", "simulated"])


def connect(url):
    return redis.Redis.from_url(url, retry=Retry(NoBackoff(), 0), socket_timeout=60)


@contextlib.contextmanager
def opened(*arguments, **options):
    with embedded(*arguments, **options) as store, connect(store.url) as client:
        yield client


def is_busy(client):
    return "BUSY" in str(client.pipeline(transaction=False).get("a").execute(False)[0])


def files_in(folder):
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def run_script(text, *arguments):
    command = [sys.executable, "-W", "error::ResourceWarning", "-c", text, *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)


def test_a_store_in_memory_needs_no_block_and_writes_no_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    store = embedded(settings={"databases": 3}, password="two words")
    with connect(store.url) as client, redis.Redis(store.host, store.port) as stranger:
        assert client.set("k", 1)
        assert client.save()
        assert client.config_get("databases") == {"databases": "3"}
        with pytest.raises(redis.AuthenticationError):
            stranger.get("k")
        assert "words" not in repr(store)
        store.close()
        store.close()
        with pytest.raises(redis.ConnectionError):
            client.get("k")
    assert list(tmp_path.iterdir()) == []


def test_a_store_keeps_its_data_and_no_password_in_its_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with opened("new/data/", password="secret") as client:
        monkeypatch.chdir("/")
        client.set("k", 1, ex=3600)
        client.bgrewriteaof()
        wait_until(lambda: not client.info()["aof_rewrite_in_progress"], 30, "the rewrite has ended")
        assert client.info()["aof_last_bgrewrite_status"] == "ok"
        client.rpush("list", "a")
        assert not any(b"secret" in data for data in files_in(tmp_path).values())
    assert list(files_in(tmp_path)) == ["new/data/dump.rdb"]
    with opened(tmp_path / "new/data") as client:
        assert (client.get("k"), client.ttl("k") > 3000, client.lpop("list")) == (b"1", True, b"a")


@pytest.mark.parametrize("options", [(), ("--appendonly", "yes")])
def test_a_store_and_a_node_take_turns_in_one_directory(tmp_path, options):
    for turn in (0, 2):
        with opened(tmp_path) as client:
            assert client.incr("turns") == turn + 1
        with start_trivet_node(tmp_path, "--dir", str(tmp_path), "--save", "3600", "1", *options) as node:
            assert call(node.port, "INCR", "turns") == turn + 2
            if not linux.IS_PORTABLE:
                with pytest.raises(LocalServerError, match="a node saves its data in"):
                    embedded(tmp_path)
            assert call(node.port, "SAVE")
    with opened(tmp_path) as client:
        assert client.get("turns") == b"4"


def test_other_files_do_not_keep_an_old_append_only_file(tmp_path):
    with opened(tmp_path) as client:
        client.set("k", 1)
        (tmp_path / "appendonlydir/.DS_Store").touch()
    assert [each.name for each in (tmp_path / "appendonlydir").iterdir()] == [".DS_Store"]
    with opened(tmp_path) as client:
        assert client.get("k") == b"1"


def test_a_snapshot_that_is_newer_than_the_append_only_file_is_read(tmp_path):
    with opened(tmp_path / "data") as client:
        client.set("k", "old")
        shutil.copytree(tmp_path / "data/appendonlydir", tmp_path / "old")
        client.set("k", "new")
    for file in (tmp_path / "old").iterdir():
        os.utime(file, (1, 1))
    (tmp_path / "old").rename(tmp_path / "data/appendonlydir")
    with opened(tmp_path / "data") as client:
        assert client.get("k") == b"new"


@pytest.mark.parametrize(
    ("end", "status"),
    [("pass", 0), ("os.kill(os.getpid(), 9)", -9), ("signal.default_int_handler(2, None)", -signal.SIGINT)],
)
@pytest.mark.unix("a store with a directory")
def test_no_write_is_lost_if_the_program_does_not_close_the_store(tmp_path, end, status):
    script = f"""
import os, signal, sys, redis, trivet_deploy
client = redis.Redis.from_url(trivet_deploy.embedded(sys.argv[1]).url)
trivet_deploy.LocalCluster(server="embedded", primaries=1).start()
for _ in range(100):
    client.incr("n")
client.close()
{end}
"""
    result = run_script(script, tmp_path)
    assert result.returncode == status, result.stderr
    assert "trivet" not in result.stderr
    with opened(tmp_path) as client:
        assert client.get("n") == b"100"


@pytest.mark.release
@pytest.mark.unix("a store with a directory")
def test_two_programs_cannot_share_a_directory(tmp_path):
    (tmp_path / "link").symlink_to(tmp_path / "data")
    with opened(tmp_path / "data") as client:
        result = run_script("import sys, trivet_deploy; trivet_deploy.embedded(sys.argv[1])", tmp_path / "link")
        assert "another store uses the directory" in result.stderr
        client.set("k", 1)
    with opened(tmp_path / "link") as client:
        assert client.get("k") == b"1"


@pytest.mark.parametrize("name", ["dump.rdb", "appendonlydir/appendonly.aof.1.incr.aof"])
def test_a_damaged_file_is_named_and_left_alone(tmp_path, name):
    with opened(tmp_path) as client:
        client.mset({"a": "x" * 50, "b": 2})
        client.set("c", 3)
        if name != "dump.rdb":
            client.shutdown(nosave=True)
    whole = (tmp_path / name).read_bytes()
    (tmp_path / name).write_bytes(whole[:20] + b"damage" + whole[26:])
    before = files_in(tmp_path)
    with pytest.raises(LocalServerError, match=(tmp_path / name).name):
        embedded(tmp_path)
    assert files_in(tmp_path) == before
    (tmp_path / name).write_bytes(whole)
    with opened(tmp_path) as client:
        assert client.get("c") == b"3"


def test_the_data_stay_if_the_last_snapshot_fails(tmp_path):
    store = embedded(tmp_path)
    assert call(store.port, "SET", "k", 1)
    (tmp_path / "dump.rdb").mkdir()
    with pytest.raises(LocalServerError, match="cannot write the snapshot"):
        store.close()
    (tmp_path / "dump.rdb").rmdir()
    store.close()
    assert list(files_in(tmp_path)) == ["dump.rdb"]
    with opened(tmp_path) as client:
        assert client.get("k") == b"1"


@pytest.mark.unix("a store with a directory")
def test_what_a_store_cannot_do_says_so(tmp_path):
    (tmp_path / "file").touch()
    for arguments, text in [
        ({"directory": tmp_path / "file"}, "cannot use .* as a directory"),
        ({"directory": ""}, "name a directory"),
        ({"directory": tmp_path, "settings": {"appendonly": "no"}}, "always has an append-only file"),
        ({"directory": tmp_path, "settings": {"maxmemory": "much"}}, "maxmemory"),
        ({"settings": {"unixsocket": "socket"}}, "has no unix sockets; use server='trivet'"),
        ({"settings": {"tls-port": 1}}, "cannot contain tls-port"),
    ]:
        with pytest.raises(LocalServerError, match=text):
            embedded(**arguments)
    with embedded(tmp_path, settings=DEBUG) as store:
        assert "cannot change its directory" in str(call(store.port, "CONFIG", "SET", "dir", "/"))
        call(store.port, "REPLICAOF", "127.0.0.1", 1)
        wait_until(lambda: "reaches only servers of its form" in store.log(), 30, "the log has the reason")


def process_state():
    handlers = [signal.getsignal(number) for number in signal.valid_signals()]
    collector = gc.isenabled(), gc.get_threshold(), gc.get_freeze_count() > 0, list(gc.callbacks)
    log = logging.root.level, list(logging.root.handlers), set(logging.root.manager.loggerDict)
    return handlers, collector, log, os.getcwd(), sys.getswitchinterval()


def test_no_command_touches_the_process(capfd):
    before, children = process_state(), set(psutil.Process().children())
    with LocalServer(server="embedded", settings=DEBUG) as server, connect(server.url) as client:
        client.hset("hash", "a", 1)
        client.config_set("dir", "/data")
        client.eval("redis.log(redis.LOG_WARNING, 'from Lua') collectgarbage()", 0)
        client.execute_command("DEBUG", "LISTPACK", "hash")
        client.memory_purge()
        client.bgsave()
        for end in ("DEBUG SEGFAULT", "DEBUG PANIC", "SHUTDOWN"):
            with pytest.raises(redis.ConnectionError):
                client.execute_command(*end.split())
            wait_until(lambda: server.nodes[0].state == "dead", 30, "the node has ended")
            server.restore()
        with pytest.raises(redis.ConnectionError):
            client.execute_command("DEBUG", "RESTART")
        wait_until(server.servers[0].is_ready, 30, "the node has started again")
        assert "from Lua" in server.log()
        assert process_state() == before
        assert set(psutil.Process().children()) <= children
    assert capfd.readouterr() == ("", "")


def test_nothing_is_left_of_closed_servers(tmp_path):
    def use_servers():
        with opened(tmp_path) as client, LocalCluster(primaries=1, server="embedded"):
            client.eval("return redis.call('INCR', 'n')", 0)
            return psutil.Process(client.info()["process_id"])

    def counts():
        gc.collect()
        return [count for each in (psutil.Process(), helper) for count in (each.num_threads(), each.num_fds())]

    def has_no_more_than(earlier):
        # What earlier tests have left can end at any time.
        return all(now <= then for now, then in zip(counts(), earlier, strict=True))

    helper = use_servers()
    before = counts()
    use_servers()
    wait_until(lambda: has_no_more_than(before), 30, "the threads have ended")
    with embedded():
        beside = counts()
        use_servers()
        wait_until(lambda: has_no_more_than(beside), 30, "the world has forgotten the servers")


def test_the_helper_frees_the_memory_of_closed_servers():
    def nodes():
        gc.collect()
        return sum(type(each) is Server for each in gc.get_objects())

    with LocalServer(server=ThreadBackend()):
        before = nodes()
        with LocalCluster(primaries=1, server=ThreadBackend()):
            assert nodes() > before
        wait_until(lambda: nodes() <= before, 30, "the world has forgotten the servers")


def test_stores_serve_threads_side_by_side():
    with opened() as first, opened() as second, ThreadPoolExecutor(4) as threads:
        waiting = threads.submit(second.blpop, "done", 60)
        assert max(threads.map(lambda _: first.incr("n"), range(200))) == 200
        second.rpush("done", 1)
        assert (waiting.result(), second.get("n")) == ((b"done", b"1"), None)


@pytest.mark.release
@pytest.mark.unix("fork()")
def test_the_child_of_a_fork_is_only_a_client(tmp_path):
    script = """
import os, socket, sys, warnings, redis, trivet_deploy
warnings.simplefilter("ignore", DeprecationWarning)
store, cluster = trivet_deploy.embedded(sys.argv[1]), trivet_deploy.LocalCluster(server="embedded").start()
parent, child = socket.socketpair()
if os.fork() == 0:
    with redis.Redis.from_url(store.url) as client:
        client.set("k", "child")
    try:
        cluster.restore()
    except trivet_deploy.LocalServerError as error:
        print(error, flush=True)
    store.close()
    with trivet_deploy.embedded() as own, redis.Redis.from_url(own.url) as client:
        print(client.get("k"), flush=True)
    child.send(b"!")
    child.recv(1)
else:
    parent.recv(1)
    store.close()
    with socket.socket() as probe:
        print(probe.connect_ex((store.host, store.port)) != 0)
    with trivet_deploy.embedded(sys.argv[1]) as again, redis.Redis.from_url(again.url) as client:
        parent.send(b"!")
        print(os.wait()[1], client.get("k"), cluster.clean())
parent.close()
child.close()
"""
    result = run_script(script, tmp_path)
    refusal = "these servers belong to the parent process; a child of fork() can only connect"
    assert (result.stdout.splitlines(), result.stderr) == ([refusal, "None", "True", "0 b'child' True"], "")


@pytest.mark.unix("signals")
def test_servers_go_on_after_an_interrupted_call():
    def interrupt(*_):
        if errors:
            raise errors.pop()

    def send_signals():
        # A signal that arrives just before a thread begins to wait for a lock does not end that wait.
        while not done.wait(0.05):
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    errors, done, sender = [], threading.Event(), threading.Thread(target=send_signals)
    previous = signal.signal(signal.SIGUSR1, interrupt)
    sender.start()
    try:
        with LocalServer(server="embedded") as server:
            with pytest.raises(KeyboardInterrupt):
                errors.append(KeyboardInterrupt)
                server.environment.sleep(600)
            assert call(server.port, "SET", "k", 1)
            assert server.clean()
    finally:
        done.set()
        sender.join()
        signal.signal(signal.SIGUSR1, previous)


@in_both_forms
def test_the_clean_start_drops_an_index_without_keys(form):
    with LocalServer(server=form) as server, connect(server.url) as client:
        for _ in range(2):
            assert server.clean()
            assert not client.execute_command("FT._LIST")
            client.execute_command("FT.CREATE", "notes", "SCHEMA", "text", "TEXT")


def test_a_client_that_reads_late_gets_all_replies_in_order():
    values = [bytes([65 + number % 26]) * (3 if number % 2 else 300_000) for number in range(100)]
    with embedded() as store, redis.Redis.from_url(store.url, socket_timeout=60) as client:
        pipeline = client.pipeline(transaction=False)
        for value in values:
            pipeline.echo(value)
        assert pipeline.execute() == values


def test_secrets_differ_between_nodes():
    with opened() as first, opened() as second:
        assert first.acl_genpass() != second.acl_genpass()


@pytest.fixture(scope="module")
def started():
    with LocalCluster(server="embedded", primaries=2, down_after_ms=10_000, settings={"repl-timeout": 30}) as cluster:
        yield cluster


@contextlib.contextmanager
def by_freezegun(start):
    with freezegun.freeze_time(start) as clock:
        yield clock.tick


@contextlib.contextmanager
def by_time_machine(start, tick=False):
    with time_machine.travel(start, tick=tick) as clock:
        yield clock.shift


@pytest.mark.parametrize("travel", [by_freezegun, by_time_machine])
@pytest.mark.parametrize("year", [2001, 2071])
def test_keys_follow_a_clock_that_stands_and_jumps_and_links_do_not(started, travel, year):
    assert started.clean()
    start = datetime(year, 1, 1, tzinfo=UTC)
    with connect(f"redis://{started.primary_of('k')}") as client:
        before = started.nodes, [each["id"] for each in client.client_list("replica")]
        with travel(start) as shift:
            client.set("k", 1, ex=3600)
            assert client.blpop("{k}none", 0.05) is None
            client.client_pause(50)
            assert (client.pttl("k"), client.time()) == (3_600_000, (start.timestamp(), 0))
            shift(timedelta(minutes=59))
            assert client.pttl("k") == 60_000
            shift(timedelta(hours=-1))
            assert client.pttl("k") == 3_660_000
            shift(timedelta(days=1))
            assert client.get("k") is None
            assert client.pipeline(transaction=False).set("k", 2).wait(1, 30_000).execute() == [True, 1]
        assert abs(client.time()[0] - time.time()) < 600
        assert client.blpop("{k}none", 0.01) is None
        assert (started.nodes, [each["id"] for each in client.client_list("replica")]) == before


def test_a_clock_stands_still_while_the_machine_stalls():
    start = datetime(2001, 1, 1, tzinfo=UTC)
    with opened() as client, by_time_machine(start):
        client.set("k", 1, ex=1)
        helper = psutil.Process(client.info()["process_id"])
        helper.suspend()
        resuming = threading.Timer(0.3, helper.resume)
        resuming.start()
        assert (client.pttl("k"), client.time()) == (1000, (start.timestamp(), 0))
        resuming.join()


@pytest.mark.parametrize(
    ("travel", "function"),
    [(by_freezegun, "get_current_time"), (partial(by_time_machine, tick=True), "time_ns")],
    ids=["freezegun", "time-machine"],
)
def test_a_travel_ends_while_the_clock_is_read(travel, function):
    reading, has_ended = threading.Event(), threading.Event()

    def hold_the_reader(frame, event, _):
        if event == "call" and frame.f_code.co_name == function:
            sys.setprofile(None)
            reading.set()
            has_ended.wait(60)

    with ThreadPoolExecutor(1) as threads:
        threads.submit(sys.setprofile, hold_the_reader).result()
        try:
            with travel(datetime(2001, 1, 1, tzinfo=UTC)):
                # freezegun gives the real time to callers that are near the start of a thread.
                result = threads.submit(lambda: (lambda: time_of_day.read())())  # noqa: PLC3002, PLW0108
                assert reading.wait(60)
        finally:
            has_ended.set()
    assert abs(result.result()[1] / 1e6 - time.time()) < 600


def test_a_slow_script_does_not_move_a_clock_that_stands_still():
    with opened() as client, by_time_machine(datetime(2001, 1, 1, tzinfo=UTC)):
        # Inside a long script, TIME goes on.
        script = "local start = redis.call('TIME')[1] repeat until redis.call('TIME')[1] ~= start"
        assert client.pipeline(transaction=False).set("k", 1, px=200).eval(script, 0).pttl("k").execute()[2] == 200


def test_a_timeout_ends_after_the_clock_has_gone_back():
    with opened() as client, ThreadPoolExecutor(1) as threads:
        waiting = threads.submit(client.blpop, "none", 0.5)
        wait_until(lambda: waiting.done() or client.info("clients")["blocked_clients"], 30, "the client waits")
        with by_time_machine(datetime(2001, 1, 1, tzinfo=UTC), tick=True):
            assert waiting.result() is None


@pytest.mark.parametrize("sync", [False, True])
def test_a_cluster_starts_and_fails_over_while_the_clock_stands_still(sync):
    with freezegun.freeze_time("2001-01-01"), LocalCluster(server="embedded", sync=sync) as cluster:
        with cluster.primary_killed("k") as old:
            cluster._wait_until(lambda: "no failover" if cluster.primary_of("k").port == old.port else "", [])
        cluster.failover("k")
        cluster.move_slot("k")
        with RedisCluster.from_url(cluster.url) as client:
            assert client.set("k", 1, ex=10)
            assert client.pttl("k") == 10_000


@in_both_forms
def test_an_endless_script_leaves_the_others_alive_and_can_be_killed(form):
    with (
        LocalCluster(server=form, primaries=2, down_after_ms=10_000, settings={"busy-reply-threshold": 50}) as cluster,
        connect(f"redis://{cluster.primary_of('a')}") as busy,
        connect(f"redis://{cluster.primary_of('b')}") as other,
        busy.client() as caller,
    ):
        caller.connection.send_command("EVAL", ENDLESS, 0)
        wait_until(lambda: is_busy(busy), 60, "the node is busy")
        assert other.pipeline(transaction=False).set("b", 1).wait(1, 30_000).execute() == [True, 1]
        assert busy.script_kill()
        with pytest.raises(redis.ResponseError, match="killed by user"):
            caller.connection.read_response()
        caller.connection.send_command("EVAL", "while true do pcall(function() while true do end end) end", 0)
        wait_until(lambda: is_busy(busy), 60, "the node is busy")
        cluster.kill(cluster.primary_of("a"))
        assert other.get("b") == b"1"


def test_long_work_of_one_store_does_not_stop_another(tmp_path):
    with (
        opened() as other,
        LocalServer(server="embedded", settings=DEBUG) as server,
        embedded(tmp_path) as store,
        connect(server.url) as sleeper,
        connect(store.url) as looper,
        freezegun.freeze_time("2001-01-01"),
    ):
        looper.set("k", 1)
        looper.config_set("busy-reply-threshold", 10)
        sleeper.connection_pool.get_connection().send_command("DEBUG", "SLEEP", 600)
        looper.connection_pool.get_connection().send_command("EVAL", ENDLESS, 0)
        wait_until(lambda: other.ping() and is_busy(looper), 60, "the script runs")
        assert other.incr("n") == 1
    with opened(tmp_path) as client:
        assert client.get("k") == b"1"


@in_both_forms
def test_memory_is_that_of_the_node(form):
    settings = {"maxmemory": "1mb", "maxmemory-policy": "allkeys-lru"}
    with LocalServer(server=form, settings=settings) as server, connect(server.url) as client:
        for number in range(30):
            client.set(number, bytes(100_000))
        info = client.info()
    assert info["evicted_keys"] >= 15
    assert 500_000 < info["used_memory_rss"] <= info["used_memory"] < 1_500_000 < info["total_system_memory"]
    assert 0.9 < info["mem_fragmentation_ratio"] <= 1
