"""`trivet up` on unusual systems and in unusual folders. A start that fails leaves no process."""

import json
import os
import shutil
import signal
import stat
import subprocess
import sys

import pytest

from tests.support.processes import KEEPS_ENVIRONMENT, call, free_port, processes_with, wait_until
from trivet_deploy.servers.supervisor.processes import identify, kill_all

pytestmark = pytest.mark.long

SMALL = ("--detach", "--port", "0", "--sentinel-port", "0", "--primaries", "1", "--sentinels", "1")
# These texts run before the command, in its process.
PRELUDE = """
import errno, os, signal

def refuse(number):
    raise OSError(number, os.strerror(number))

def before_second_fork(act):
    fork, calls = os.fork, []
    def counted():
        calls.append(None)
        if len(calls) == 2:
            act()
        return fork()
    os.fork = counted

def interrupt_each(module, name):
    real = getattr(module, name)
    def interrupted(servers, *arguments):
        if servers:
            signal.raise_signal(signal.SIGTERM)
        return real(servers, *arguments)
    setattr(module, name, interrupted)

def fill_disk():
    from trivet_wire.host.disk import Disk
    Disk.write_all = lambda *_: refuse(errno.ENOSPC)
"""
PORTABLE = "os.environ['TRIVET_PORTABLE'] = '1'"
SIGNAL_WHILE_FORMING = """
import trio
from trivet_deploy.servers.launcher import lifecycle
async def form(*_):
    signal.raise_signal(signal.SIGINT)
    await trio.sleep_forever()
lifecycle.form = form
"""
# Trio cancels its system tasks after the main task has ended.
SECOND_SIGNAL_WHILE_TRIO_ENDS = """
import trio
from trivet_deploy.servers.launcher import lifecycle
async def signal_twice():
    signal.raise_signal(signal.SIGTERM)
    try:
        await trio.sleep_forever()
    finally:
        signal.raise_signal(signal.SIGTERM)
async def form(*_):
    trio.lowlevel.spawn_system_task(signal_twice)
    await trio.sleep_forever()
lifecycle.form = form
"""
SIGNALS_WHILE_STARTING_AND_KILLING = """
from trivet_deploy.servers.launcher import lifecycle
interrupt_each(lifecycle, "start_all")
interrupt_each(lifecycle, "kill_all")
"""
SIGNAL_BEFORE_THE_SERVERS_GET_CPU = f"""{SIGNAL_WHILE_FORMING}
import time
os.register_at_fork(after_in_child=lambda: time.sleep(1))
"""
SIGNALS_WHEN_READY_AND_WHILE_STOPPING = """
import importlib
from trivet_deploy.servers.launcher import lifecycle
interrupt_each(importlib.import_module("trivet_deploy.cli.up"), "_show_events")
interrupt_each(lifecycle, "stop_all")
"""
FAILED_SAVES = """
def stop_all(servers, *arguments, real=lifecycle.stop_all):
    return real(servers, *arguments) | dict.fromkeys(servers, "has died while it saved")
lifecycle.stop_all = stop_all
"""
FAILURES = {
    "no more processes": ("before_second_fork(lambda: refuse(errno.EAGAIN))", "cannot start the servers"),
    "full disk": ("before_second_fork(fill_disk)", "No space left on device"),
    "SIGTERM between forks": (f"before_second_fork(lambda: signal.raise_signal({signal.SIGTERM:d}))", "Aborted"),
    "Ctrl-C while forming": (SIGNAL_WHILE_FORMING, "Aborted"),
    "two SIGTERMs while forming": (SECOND_SIGNAL_WHILE_TRIO_ENDS, "Aborted"),
    "signals while starting and killing": (SIGNALS_WHILE_STARTING_AND_KILLING, "Aborted"),
    "signals while forming and stopping": (f"{SIGNAL_WHILE_FORMING}interrupt_each(lifecycle, 'stop_all')", "Aborted"),
}


@pytest.fixture
def trivet(tmp_path):
    """Run a command, check its exit status, and return its output."""
    environment = os.environ | KEEPS_ENVIRONMENT | {"XDG_STATE_HOME": str(tmp_path / "state"), "COLUMNS": "300"}

    def run(*arguments, before="", status=0):
        command = [sys.executable, "-c", f"{PRELUDE}\n{before}\nfrom trivet_deploy.cli import main\nmain()", *arguments]
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == status, done.stdout + done.stderr
        assert "Traceback" not in done.stderr
        return done.stdout + done.stderr

    yield run
    kill_all([identify(pid) for pid in servers_of(tmp_path)])


def servers_of(tmp_path):
    return processes_with(str(tmp_path / "state"))


@pytest.mark.release
def test_a_cluster_starts_and_stops_with_the_fallbacks(trivet, tmp_path):
    trivet("up", *SMALL, "--set", "repl-diskless-load=swapdb", before=PORTABLE)
    assert "stopped 3 processes" in trivet("down", before=PORTABLE)
    assert servers_of(tmp_path) == []


@pytest.mark.release
def test_the_end_of_a_server_is_noticed_with_the_fallbacks(trivet, tmp_path):
    output = trivet("up", *SMALL, "--set", "aclfile=missing", before=PORTABLE, status=1)
    assert "has ended (exit status 1)" in output
    assert servers_of(tmp_path) == []


@pytest.mark.release
@pytest.mark.parametrize("step", ["stop_all", "start_all"])
def test_a_signal_waits_for_the_end_of_a_restart(trivet, tmp_path, step):
    trivet("up", "--detach", "--port", "0", "--no-cluster", "--replicas", "0", "--sentinels", "0")
    (node,) = json.loads(trivet("status", "--json"))["servers"]
    interrupted = f"from trivet_deploy.servers.launcher import lifecycle\ninterrupt_each(lifecycle, {step!r})"
    output = trivet("restart", node["name"], before=interrupted, status=-signal.SIGTERM)
    assert any(f"started {node['name']} (process {pid})" in output for pid in servers_of(tmp_path))
    assert "was started again" in trivet("restart", node["name"], before=interrupted + FAILED_SAVES, status=1)
    assert "stopped 1 " in trivet("down")


@pytest.mark.release
@pytest.mark.parametrize("failure", FAILURES)
def test_a_failed_start_leaves_no_process(trivet, tmp_path, failure):
    cause, message = FAILURES[failure]
    assert message in trivet("up", *SMALL, before=cause, status=1)
    assert servers_of(tmp_path) == []


@pytest.mark.release
def test_a_server_ends_at_a_signal_that_comes_right_after_its_fork(trivet, tmp_path):
    assert "Aborted" in trivet("up", *SMALL, before=SIGNAL_BEFORE_THE_SERVERS_GET_CPU, status=1)
    assert servers_of(tmp_path) == []


@pytest.mark.release
def test_the_foreground_waits_for_its_servers_in_spite_of_further_signals(trivet, tmp_path):
    trivet("up", *SMALL[1:], before=SIGNALS_WHEN_READY_AND_WHILE_STOPPING)
    assert servers_of(tmp_path) == []


@pytest.mark.release
def test_further_signals_do_not_hide_a_failed_save(trivet):
    before = SIGNALS_WHEN_READY_AND_WHILE_STOPPING + FAILED_SAVES
    assert "has died while it saved" in trivet("up", *SMALL[1:], before=before, status=1)


@pytest.mark.release
def test_a_folder_can_have_any_name(trivet, tmp_path):
    name = 'Zoë\'s "a\\b" #1 [red] :100:'
    assert name in trivet("up", *SMALL, "--dir", name)
    assert len(list((tmp_path / name).glob("node-*/nodes.conf"))) == 2
    assert name in trivet("list")
    assert "stopped 3 processes" in trivet("down", "--dir", name)


@pytest.mark.release
def test_a_folder_can_be_copied_and_moved(trivet, tmp_path):
    # These ports stay reserved while the servers do not run.
    port = free_port()
    ports = ("--port", str(port), "--sentinel-port", str(free_port()))
    trivet("up", *SMALL, *ports, "--no-cluster", "--replicas", "0", "--dir", "original")
    assert call(port, "INCR", "n") == 1
    shutil.copytree(tmp_path / "original", tmp_path / "a copy", ignore=shutil.ignore_patterns("temp-*"))
    assert "is not running" in trivet("down", "--dir", "a copy")
    assert "stopped 2 processes" in trivet("down", "--dir", "original")
    trivet("up", "--detach", "--dir", "a copy")
    assert call(port, "SET", "n", 100) == b"OK"
    trivet("down", "--dir", "a copy")
    (tmp_path / "original").rename(tmp_path / "moved")
    trivet("up", "--detach", "--dir", "moved")
    assert call(port, "GET", "n") == b"1"


def test_a_state_file_of_version_1_is_migrated(trivet, tmp_path):
    port = free_port()
    node, path = tmp_path / f"old/node-{port}", tmp_path / "old/cluster.json"
    shape = {"primaries": 1, "replicas": 0, "sentinels": 0, "down_after_ms": 2000, "persistent": True}
    plan = {"shape": shape, "nodes": [{"name": node.name, "port": port, "primary": ""}], "sentinels": []}
    node.mkdir(parents=True)
    (node / "redis.conf").write_text(f'port {port}\ndir "{node}"\ncluster-enabled yes\nsave 3600 1\n')

    def write_version_1(processes):
        path.write_text(json.dumps({"version": 1, "plan": plan, "formed": bool(processes), "processes": processes}))
        path.chmod(0o644)

    write_version_1({})
    trivet("up", "--detach", "--dir", "old")
    wait_until(lambda: call(port, "SET", "kept", "yes") == b"OK", 10, "a write")
    write_version_1(json.loads(path.read_text())["processes"])
    assert "stopped 1 processes" in trivet("down", "--dir", "old")
    trivet("up", "--detach", "--dir", "old")
    assert call(port, "GET", "kept") == b"yes"
    assert json.loads(path.read_text())["version"] == 2
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
