"""The launcher waits for servers that save, reports forced ends, and starts a cluster of which files are damaged."""

import contextlib
import signal
import socket
import subprocess
import sys

import pytest
import redis

from tests.support.commands import run_trivet
from tests.support.forked_commands import run_forked
from tests.support.processes import HOST, call, free_ports, wait_until
from trivet_deploy.errors import LocalServerError
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.supervisor import processes
from trivet_deploy.servers.supervisor.processes import identify, kill_all, stop_all
from trivet_deploy.testing.standalone import LocalServer
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

ONLY_SNAPSHOTS = ("--set", "appendonly=no", "--set", "save=3600 1")
# At SIGTERM, it writes a file for some tenths of a second, and then runs a statement.
SAVER = """
import os, signal, sys, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
print(flush=True)
signal.sigwait([signal.SIGTERM])
with open("temp-1.rdb", "wb", buffering=0) as file:
    for _ in range(int(sys.argv[1])):
        file.write(bytes(1000))
        time.sleep(0.1)
    exec(sys.argv[2])
"""


class Launcher:
    def __init__(self, folder):
        self.folder, self.port = folder, free_ports(2)

    def up(self, *options, replicas=0, sentinels=0, status=0):
        shape = ("--no-cluster", "--replicas", replicas, "--sentinels", sentinels, "--port", self.port)
        options += ("--set", "enable-debug-command=yes", "--dir", self.folder)
        return checked(run_forked("up", "--detach", *map(str, shape + options), timeout_s=600), status)

    def down(self, *options, status=0):
        return checked(run_trivet("down", "--dir", self.folder, *options), status)

    def running(self):
        state = state_file.load(self.folder)
        return {} if state is None else state.running()

    def home(self, number=0):
        return self.folder / f"node-{self.port + number}"

    def commands_file(self, number):
        manifest = self.home(number) / "appendonlydir/appendonly.aof.manifest"
        return manifest.with_name(manifest.read_text().splitlines()[-1].split()[1])


def checked(done, status):
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.fixture
def launcher(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    made = Launcher(tmp_path / "cluster")
    yield made
    kill_all(made.running().values())


@pytest.fixture
def _impatient(monkeypatch):
    monkeypatch.setattr(processes, "PATIENCE_S", 2.0)


@contextlib.contextmanager
def saver(folder, tenths, last_statement):
    command = [sys.executable, "-S", "-c", SAVER, str(tenths), last_statement]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE) as process:
        try:
            process.stdout.readline()
            yield process
        finally:
            process.kill()


@pytest.mark.usefixtures("_impatient")
def test_a_save_may_take_longer_than_the_patience(tmp_path):
    lines = []
    with saver(tmp_path, 40, "os.rename('temp-1.rdb', 'dump.rdb')") as process:
        assert stop_all({"node": identify(process.pid)}, lines.append) == {}
        assert process.wait() == 0
    assert any("node saves its data" in line for line in lines)


@pytest.mark.parametrize("statement", ["time.sleep(600)", "while True: pass"])
def test_a_save_that_stands_still_is_ended_with_an_error(tmp_path, monkeypatch, statement):
    monkeypatch.setattr(processes, "PATIENCE_S", 0.2)
    monkeypatch.setattr(processes, "_LOOK_INTERVAL_S", 0.05)
    with saver(tmp_path, 1, statement) as process:
        with pytest.raises(LocalServerError, match="without progress"):
            identify(process.pid).stop()
        assert process.wait() == -signal.SIGKILL


def test_a_refused_signal_is_repeated_although_the_node_was_seen_writing_a_file(tmp_path, monkeypatch):
    """A node replaces its manifest when its first append-only file is complete."""
    monkeypatch.setattr(processes, "PATIENCE_S", 5)
    monkeypatch.setattr(processes.ProcessId, "output_path", lambda _: tmp_path / "log")
    refusal = """print("Writing initial AOF, can't exit.", file=open("log", "w"), flush=True)"""
    with saver(tmp_path, 15, f"os.remove(file.name); file.close(); {refusal}; signal.sigwait([15])") as process:
        assert stop_all({"node": identify(process.pid)}, lambda _: None) == {}
        assert process.wait() == 0


def test_a_pause_has_begun_when_the_call_returns():
    with subprocess.Popen([sys.executable, "-S", "-c", "while True: pass"]) as child:
        process = identify(child.pid)
        try:
            for _ in range(100):
                process.pause()
                assert process.is_paused()
                process.resume()
        finally:
            child.kill()


def test_a_death_during_the_save_is_an_error(tmp_path, monkeypatch):
    monkeypatch.setattr(processes, "_LINE_INTERVAL_S", 0)
    with saver(tmp_path, 600, "") as process:
        problems = stop_all({"node": identify(process.pid)}, lambda line: "saves" in line and process.kill())
    assert "has died while it saved" in problems["node"]


def test_up_waits_until_the_saved_keys_are_loaded(launcher):
    launcher.up(*ONLY_SNAPSHOTS, "--set", "key-load-delay=20000")
    assert call(launcher.port, "DEBUG", "POPULATE", 100) == b"OK"
    launcher.down()
    launcher.up()
    assert call(launcher.port, "DBSIZE") == 100


@pytest.mark.usefixtures("_impatient")
def test_down_kills_a_node_that_hangs_and_fails(launcher):
    launcher.up()
    with socket.create_connection((HOST, launcher.port)) as client:
        client.sendall(b"DEBUG LOG asleep\r\nDEBUG SLEEP 600\r\n")
        wait_until(lambda: "asleep" in (launcher.home() / "log").read_text(), 30, "the node sleeps")
        assert f"node-{launcher.port} was killed after" in launcher.down(status=1)
    assert not launcher.running()


def test_down_leaves_a_node_running_that_cannot_save(launcher):
    launcher.up(*ONLY_SNAPSHOTS)
    assert call(launcher.port, "SET", "only", "here") == b"OK"
    (launcher.home() / "dump.rdb").mkdir()
    assert "still runs, because it cannot save" in launcher.down(status=1)
    assert call(launcher.port, "GET", "only") == b"here"
    (process,) = launcher.running().values()
    launcher.down("--wipe")
    assert not process.is_running()


def test_down_waits_for_the_first_append_only_file(launcher):
    launcher.up("--set", "appendonly=no")
    assert call(launcher.port, "SET", "only", "here") == b"OK"
    assert call(launcher.port, "CONFIG", "SET", "rdb-key-save-delay", 2_000_000, "appendonly", "yes") == b"OK"
    launcher.down()
    assert "1 keys" in checked(run_trivet("aof", launcher.home() / "appendonlydir"), 0)


def test_down_repeats_its_signal_if_that_file_is_complete_before_it_asks(launcher, monkeypatch):
    monkeypatch.setattr(processes, "_LOOK_INTERVAL_S", 3)
    launcher.up("--set", "appendonly=no")
    assert call(launcher.port, "SET", "only", "here") == b"OK"
    assert call(launcher.port, "CONFIG", "SET", "rdb-key-save-delay", 1_000_000, "appendonly", "yes") == b"OK"
    launcher.down()
    assert "1 keys" in checked(run_trivet("aof", launcher.home() / "appendonlydir"), 0)


@pytest.mark.parametrize(
    "kind", ["trivet", "embedded", pytest.param("redis-server", marks=pytest.mark.needs("redis-server"))]
)
def test_the_kit_restarts_a_node_that_writes_its_first_append_only_file(kind):
    with LocalServer(server=kind, settings={"appendonly": "no", "save": "3600 1"}) as server:
        assert call(server.port, "SET", "only", "here") == b"OK"
        assert call(server.port, "CONFIG", "SET", "rdb-key-save-delay", 900_000, "appendonly", "yes") == b"OK"
        server.restart()
        assert call(server.port, "GET", "only") == b"here"


@pytest.mark.release
@pytest.mark.usefixtures("_impatient")
@pytest.mark.needs("redis-server")
@pytest.mark.parametrize("advances", [True, False])
def test_the_kit_waits_for_that_file_only_while_it_grows(advances):
    settings = {"appendonly": "no", "save": "", "rdbcompression": "no"}
    with LocalServer(server="redis-server", settings=settings) as server:
        for key in range(60 if advances else 1):
            assert call(server.port, "SETRANGE", key, 10_000, "x") == 10_001
        delay_us = 100_000 if advances else 15_000_000
        assert call(server.port, "CONFIG", "SET", "rdb-key-save-delay", delay_us, "appendonly", "yes") == b"OK"
        with contextlib.nullcontext() if advances else pytest.raises(LocalServerError, match="without progress"):
            server.restart()


@pytest.mark.release
@pytest.mark.parametrize("advances", [True, False])
def test_the_kit_waits_for_that_file_of_a_simulated_node_only_while_it_grows(advances):
    with LocalServer(server="simulated", settings={"appendonly": "no", "save": "3600 1"}) as server:
        client = redis.Redis.from_url(server.url)
        client.mset(dict.fromkeys(range(10), "x" * 300_000))
        client.config_set("rdb-key-save-delay", 5_000_000 if advances else 100_000_000, "appendonly", "yes")
        with contextlib.nullcontext() if advances else pytest.raises(LocalServerError, match="without progress"):
            server.restart()
            assert client.dbsize() == 10


def test_a_refusal_in_the_log_of_an_earlier_process_is_no_progress(tmp_path, monkeypatch):
    monkeypatch.setattr(processes, "PATIENCE_S", 0.2)
    monkeypatch.setattr(processes, "_LINE_INTERVAL_S", 0)
    monkeypatch.setattr(processes, "_LOOK_INTERVAL_S", 0.05)
    (tmp_path / "log").write_text("Writing initial AOF, can't exit.\n")
    hanging = "import signal, sys; signal.signal(signal.SIGTERM, signal.SIG_IGN); print(file=sys.stderr); input()"
    pipes, lines = {"stdin": subprocess.PIPE, "stderr": subprocess.PIPE}, []
    command = [sys.executable, "-S", "-c", hanging]
    with (tmp_path / "log").open("a") as log, subprocess.Popen(command, stdout=log, **pipes) as child:
        child.stderr.readline()
        assert "without progress" in stop_all({"node": identify(child.pid)}, lines.append)["node"]
    assert not [line for line in lines if "append-only file" in line]


@pytest.mark.linux("a full disk")
def test_the_kit_restarts_a_node_on_a_full_disk_with_its_data():
    with LocalServer(settings={"appendonly": "no", "save": "3600 1"}) as server:
        assert call(server.port, "SET", "only", "here") == b"OK"
        server.fill_disk()
        server.restart()
        assert call(server.port, "GET", "only") == b"here"


@pytest.mark.needs("redis-check-aof")
def test_an_edit_reaches_the_replica_and_redis_reads_the_files(launcher):
    launcher.up(replicas=1)
    for request in (("SET", "old", 1), ("FLUSHALL",), ("SET", "new", 2)):
        assert call(launcher.port, *request) == b"OK"
    launcher.down()
    path = launcher.commands_file(0)
    subprocess.run(["redis-check-aof", path.with_name("appendonly.aof.manifest")], capture_output=True, check=True)
    path.write_bytes(path.read_bytes().replace(encode_request(["FLUSHALL"]), b""))
    assert "the edit is accepted" in checked(run_forked("aof", "--accept-edit", str(path.parent)), 0)
    launcher.up(replicas=1)
    assert [call(launcher.port + number, "DBSIZE") for number in (0, 1)] == [2, 2]


@pytest.mark.release
def test_an_edit_holds_if_a_synchronous_primary_loads_for_longer_than_its_replica(launcher):
    launcher.up("--sync", "--sentinel-port", 0, "--down-after-ms", 2000, replicas=1, sentinels=3)
    assert call(launcher.port, "MSET", *range(20)) == b"OK"
    call(launcher.port, "BGREWRITEAOF")
    done = (b"aof_rewrite_in_progress:0", b"aof_rewrite_scheduled:0")
    wait_until(lambda: all(map(call(launcher.port, "INFO").__contains__, done)), 30, "the rewrite ends")
    assert call(launcher.port, "FLUSHALL") == b"OK"
    launcher.down()
    path = launcher.commands_file(0)
    path.write_bytes(path.read_bytes().replace(encode_request(["FLUSHALL"]), b""))
    checked(run_forked("aof", "--accept-edit", str(path.parent)), 0)
    with (launcher.home() / "redis.conf").open("a") as file:
        file.write("key-load-delay 400000\n")
    launcher.up(replicas=1, sentinels=3)
    assert [call(launcher.port + number, "DBSIZE") for number in (0, 1)] == [10, 10]


def test_the_replica_wins_against_a_flipped_bit(launcher):
    launcher.up("--sync", "--sentinel-port", 0, replicas=1, sentinels=3)
    assert call(launcher.port, "SET", "balance", 1000) == b"OK"
    launcher.down()
    path = launcher.commands_file(0)
    path.write_bytes(path.read_bytes().replace(b"\n1000\r", b"\n9000\r"))
    launcher.up(replicas=1, sentinels=3)
    assert [call(launcher.port + number, "GET", "balance") for number in (0, 1)] == [b"1000", b"1000"]


@pytest.mark.release
def test_the_others_keep_running_until_a_damaged_primary_is_repaired(launcher):
    # The replica tries to connect once a second, so the default wait leaves only half a second for a stall.
    patient = "--set", "replica-recovery-wait=4000", "--set", "aof-load-truncated=no"
    launcher.up(*patient, replicas=1)
    assert call(launcher.port, "SET", "kept", "yes") == b"OK"
    folder = launcher.home() / "appendonlydir"
    assert "stop it first" in checked(run_forked("aof", "--repair", str(folder)), 1)
    launcher.down()
    path = launcher.commands_file(0)
    damaged = path.read_bytes().split(b"es\r\n#")[0] + bytes(4096)
    path.write_bytes(damaged)
    assert f"trivet aof --repair {folder}" in launcher.up(*patient, replicas=1, status=1)
    assert list(launcher.running()) == [launcher.home(1).name]
    assert "The original files are in" in checked(run_forked("aof", "--repair", str(folder)), 0)
    assert (launcher.home() / "appendonlydir.damaged-1" / path.name).read_bytes() == damaged
    assert "need no repair" in checked(run_forked("aof", "--repair", str(folder)), 0)
    launcher.up(*patient, replicas=1)
    assert [call(launcher.port + number, "GET", "kept") for number in (0, 1)] == [b"yes", b"yes"]
