"""`trivet drill --on`, with servers of `trivet up` and with servers that the drill cannot identify."""

import os
import pty
import signal
import subprocess
import sys
import threading
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
import redis
import trio

from tests.support.commands import run_trivet
from tests.support.processes import HOST, TRIVET, call, require_redis_server, wait_until
from tests.support.tools import newer_server
from trivet_client import Options
from trivet_deploy import LocalCluster, LocalSentinels, LocalServer
from trivet_deploy.drills.targets import running
from trivet_deploy.drills.targets.controls import Fingerprint, find_up_server
from trivet_deploy.drills.targets.running import NotRestored, RunningTarget
from trivet_deploy.drills.targets.survey import survey
from trivet_deploy.errors import LocalServerError
from trivet_deploy.servers.control import run_tool
from trivet_deploy.servers.launcher.known import find
from trivet_wire.addresses import Address

pytestmark = pytest.mark.long

PASSWORD = "p@ss word"
PATIENCE_S = 150
# The drills of temporary servers write keys with such names.
DATA = {b"slot:1": b"mine", b"counter:0:0": b"mine", b"never-written:0": b"mine", b"trivet-drill:other": b"mine"}
# These texts run before the command, in its process. Trio sets the wakeup descriptor whenever a run begins or ends.
SIGTERM_AROUND_EACH_RUN = """
import os, signal
from trivet_deploy.servers.launcher.control import UpServer

def set_wakeup_fd(fd, real=signal.set_wakeup_fd, **options):
    former = real(fd, **options)
    signal.raise_signal(signal.SIGTERM)
    return former

def pause(server, real=UpServer.pause):
    real(server)
    signal.set_wakeup_fd = set_wakeup_fd
    os.kill(os.getpid(), signal.SIGTERM)

UpServer.pause = pause
"""
SIGTERM_INSIDE_THE_FIRST_CHECK = """
import signal, trio
from trivet_deploy.drills.targets import running

async def ready_sample(_, real=running.ready_sample):
    running.ready_sample = real
    trio.lowlevel.current_trio_token().run_sync_soon(signal.raise_signal, signal.SIGTERM)
    await trio.sleep_forever()

running.ready_sample = ready_sample
"""


@contextmanager
def up(directory, *options):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(directory / "state"))
        patch.setenv("REDISCLI_AUTH", PASSWORD)
        command = [*TRIVET, "up", "--detach", "--dir", directory / "up", "--port", "0", "--password", PASSWORD]
        try:
            subprocess.run([*command, "--sentinel-port", "0", *options], check=True, timeout=PATIENCE_S)
            yield directory / "up"
        finally:
            run_trivet("down", "--dir", directory / "up")


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    with up(tmp_path_factory.mktemp("on"), "--no-cluster", "--proxy", "--sync", "--down-after-ms", "5000") as started:
        with client_of(find(None, started).state.plan.proxies[0].port) as client:
            client.mset(DATA)
        yield started


@pytest.fixture
def proxy(directory):
    """The port of the proxy. After each test, all servers must run, with exactly the user's keys."""
    port = find(None, directory).state.plan.proxies[0].port
    yield port
    assert len(find(None, directory).running) == 6
    assert not broken(directory)
    with client_of(port) as client:
        assert {key: client.get(key) for key in client.scan_iter()} == DATA


def client_of(port):
    return redis.Redis(HOST, port, password=PASSWORD, socket_timeout=PATIENCE_S)


def broken(directory):
    return [
        each for each in find(None, directory).state.processes.values() if each.is_paused() or not each.is_running()
    ]


def command(port, *arguments, before=""):
    program = [sys.executable, "-c", f"{before}\nfrom trivet_deploy.cli import main\nmain()"] if before else TRIVET
    return [*program, "drill", "--on", f"{HOST}:{port}", *arguments]


def drill(port, *arguments, status=0, stdin=subprocess.DEVNULL, before=""):
    words = command(port, *arguments, before=before)
    done = subprocess.run(words, stdin=stdin, capture_output=True, text=True, check=False, timeout=2 * PATIENCE_S)
    assert done.returncode == status, done.stdout + done.stderr
    return " ".join((done.stdout + done.stderr).split())


@contextmanager
def service(port):
    """Run an application that writes to one address. Provide its URL."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            try:
                client.mset(DATA)
                self.send_response(200)
            except redis.RedisError:
                self.send_response(503)
            self.end_headers()

    with client_of(port) as client, HTTPServer((HOST, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://{HOST}:{server.server_port}/"
        finally:
            server.shutdown()


def started_target(system, say=print):
    target = RunningTarget(system, "trivet-drill:test:", say)
    target.start()
    return closing(target)


def test_nothing_happens_without_consent(directory, proxy):
    before = find(None, directory).running
    output = drill(proxy, "all", status=1)
    assert "add --yes" in output
    assert "kill-primary: A primary is killed" in output
    assert "restart-everything cannot run on your-servers: it could destroy the only copy" in output
    assert PASSWORD not in output
    keyboard, terminal = pty.openpty()
    try:
        os.write(keyboard, b"\n")
        assert "Break these servers? [y/N]" in drill(proxy, "kill-primary", status=1, stdin=terminal)
    finally:
        os.close(keyboard)
        os.close(terminal)
    assert find(None, directory).running == before


def test_a_wrong_password(proxy):
    done = run_trivet("drill", "kill-primary", "--on", f"{HOST}:{proxy}", "--yes", "--password", "wrong")
    assert done.returncode == 1
    assert "WRONGPASS" in done.stderr


@pytest.mark.release
def test_a_running_application_that_stays_with_the_old_primary_fails(proxy):
    with client_of(proxy) as client, service(client.info("server")["tcp_port"]) as url:
        output = drill(proxy, "kill-primary", "--yes", "--probe", url, "--recovery-timeout", "2", status=1)
    assert "probes failed" in output


@pytest.mark.release
def test_a_running_application_behind_the_proxy_passes(proxy):
    # Other tests of this file run the other scenarios.
    scenarios = ("kill-all-replicas", "rolling-restart")
    with service(proxy) as url:
        output = drill(proxy, *scenarios, "--yes", "--sync", "--probe", url, "--probe-timeout", "60")
    assert output.count("the drill's keys are removed") == len(scenarios)


@pytest.mark.release
def test_a_check_can_fail(proxy):
    assert "the check ended with status 3" in drill(proxy, "planned-failover", "--yes", "--check", "exit 3", status=1)


@pytest.mark.release
@pytest.mark.parametrize(
    ("scenario", "number"),
    [("kill-primary", signal.SIGINT), ("pause-primary", signal.SIGQUIT), ("kill-primary-and-sentinel", signal.SIGHUP)],
)
def test_faults_are_undone_although_signals_keep_coming(directory, proxy, scenario, number):
    def has_ended():
        os.killpg(process.pid, number)
        return process.poll() is not None

    with subprocess.Popen(
        command(proxy, scenario, "--yes"),
        start_new_session=True,
        # A shell ignores SIGINT in its background jobs, and nohup ignores SIGHUP.
        preexec_fn=lambda: signal.signal(number, signal.SIG_DFL),  # noqa: PLW1509
    ) as process:
        wait_until(lambda: broken(directory) or process.poll() is not None, PATIENCE_S, "the fault has begun")
        assert process.returncode is None
        wait_until(has_ended, PATIENCE_S, "the drill has ended")
    assert process.returncode != 0


def test_a_second_signal_at_the_end_of_the_scenario_waits_for_the_repair(proxy):
    output = drill(proxy, "pause-primary", "--yes", before=SIGTERM_AROUND_EACH_RUN, status=128 + signal.SIGTERM)
    assert output.endswith("the drill's keys are removed")


def test_a_signal_before_the_first_fault_prevents_the_next_drill_too(proxy):
    output = drill(proxy, "kill-primary", "pause-primary", "--yes", before=SIGTERM_INSIDE_THE_FIRST_CHECK, status=130)
    assert ": killed" not in output
    assert ": paused" not in output


def test_an_unexpected_error_of_a_repair_is_told_and_the_keys_are_removed(proxy, monkeypatch):
    def restore():
        raise RuntimeError("can't start new thread")

    system, lines = trio.run(survey, Address(HOST, proxy), Options(password=PASSWORD)), []
    with started_target(system, lines.append) as target, client_of(proxy) as client:
        client.set(f"{target.key_prefix}key", "of the drill")
        monkeypatch.setattr(target, "restore", restore)
        with pytest.raises(NotRestored):
            target.close()
    assert lines[-1].endswith("RuntimeError: can't start new thread")


def test_the_last_copy_is_left_alone(proxy):
    with started_target(trio.run(survey, Address(HOST, proxy), Options(password=PASSWORD))) as target:
        primary, replica, *_ = target.processes
        replica.server.pause()
        with pytest.raises(LocalServerError, match="only copy"):
            primary.server.kill()


def test_a_server_elsewhere_with_the_same_port_and_process_id_is_not_ours(directory):
    cluster = find(None, directory)
    node = cluster.state.plan.nodes[0]
    with client_of(node.port) as client:
        own_port = int(client.client_info()["addr"].rpartition(":")[2])
        same = (node.address, cluster.running[node.name].pid, node.address)
        assert find_up_server(Fingerprint(*same, own_port, None)).name == node.name
        assert find_up_server(Fingerprint(*same, 1, None)) is None


def test_a_plan_for_servers_that_have_been_replaced_is_not_carried_out(proxy):
    system = trio.run(survey, Address(HOST, proxy), Options(password=PASSWORD))
    system.sample.sentinels[0].info["run_id"] = "of an earlier process"
    with pytest.raises(LocalServerError, match="since the plan"):
        started_target(system)


def test_a_plan_for_servers_that_are_no_longer_healthy_is_not_carried_out(proxy, monkeypatch):
    system = trio.run(survey, Address(HOST, proxy), Options(password=PASSWORD))
    system.options = Options(password="changed")
    monkeypatch.setattr("trivet_deploy.drills.targets.survey._SETTLING_S", 0)
    with pytest.raises(LocalServerError, match="not ready for a drill"):
        started_target(system)


def test_a_server_that_names_the_address_of_another_system_is_refused(directory, monkeypatch):
    # A later search must not drop the named server, and leave only the healthy ones of the other system.
    monkeypatch.setattr("trivet_deploy.admin.monitoring.monitor._SEARCH_INTERVAL_S", 0)
    monkeypatch.setattr("trivet_deploy.drills.targets.survey._SETTLING_S", 3)
    with LocalServer(password=PASSWORD) as other, client_of(other.port) as client:
        with client_of(find(None, directory).state.plan.proxies[0].port) as ours:
            primary = ours.info("server")["tcp_port"]
        # It never gets in, and so looks like the replica of another machine's 127.0.0.1.
        client.config_set("masterauth", "wrong")
        client.replicaof(HOST, primary)
        done = run_trivet("drill", "kill-primary", "--on", f"{HOST}:{other.port}", "--yes")
        assert done.returncode == 1
        assert f"replica {HOST}:{other.port} has no link" in done.stderr


def test_a_server_whose_announced_address_leads_to_another_server_is_refused():
    with LocalServer() as primary, LocalServer() as replica, LocalServer() as hidden:
        call(hidden.port, "CONFIG", "SET", "replica-announce-port", replica.port)
        ports = replica.port, hidden.port
        for port in ports:
            call(port, "REPLICAOF", HOST, primary.port)
        wait_until(lambda: all(call(port, "ROLE")[3] == b"connected" for port in ports), PATIENCE_S, "both have links")
        done = run_trivet("drill", "kill-primary", "--on", f"{HOST}:{hidden.port}", "--yes")
    assert done.returncode == 1
    assert "lead to other servers" in done.stderr


def test_a_server_without_a_replica_is_refused(monkeypatch):
    monkeypatch.setattr("trivet_deploy.drills.targets.survey._SETTLING_S", 0)
    with LocalServer() as server:
        done = run_trivet("drill", "all", "--on", f"{HOST}:{server.port}", "--yes")
        assert done.returncode == 1
        assert "has no replica" in done.stderr
        assert call(server.port, "DBSIZE") == 0


class KitControl:
    """Breaks a server of the kit as the drill breaks a container. The tests have no image of Redis."""

    description = "of the kit"

    def __init__(self, group, port):
        self.name = str(port)
        self.kill = lambda: group.kill(port)
        self.is_running = lambda: group._server(port).state != "dead"
        self.restart = lambda: group.restart(port)


@pytest.fixture
def redis_without_files():
    require_redis_server()
    with LocalSentinels(server="redis-server", settings={"appendonly": "no", "save": '""'}) as group:
        with redis.Redis.from_url(group.url) as client:
            client.set("key", "mine")
            wait_until(lambda: client.wait(1, 1000), PATIENCE_S, "the replica has the key")
        system = trio.run(survey, Address(HOST, group.primary.port), Options())
        system.controls = {each.address: KitControl(group, each.address.port) for _, each in system.sample.servers}
        yield system


@pytest.mark.release
def test_an_empty_redis_returns_only_after_its_replica_has_taken_over(redis_without_files):
    with started_target(redis_without_files) as target:
        target.processes[0].server.kill()
    assert [call(node.address.port, "GET", "key") for node in target.processes[:2]] == [b"mine"] * 2


@pytest.mark.release
def test_without_a_successor_the_primary_stays_down_and_the_user_is_told(redis_without_files, monkeypatch):
    monkeypatch.setattr(running, "_PATIENCE_S", 0)
    lines = []
    with started_target(redis_without_files, lines.append) as target:
        primary, replica, *sentinels = target.processes
        for sentinel in sentinels:
            redis_without_files.controls[sentinel.address].kill()
        primary.server.kill()
        with pytest.raises(NotRestored):
            target.close()
    assert "stays down" in lines[-1]
    assert call(replica.address.port, "GET", "key") == b"mine"


@pytest.mark.release
@pytest.mark.parametrize(("program", "is_cluster"), [("redis", True), ("valkey", False)])
def test_other_servers_get_only_a_planned_failover(program, is_cluster):
    require_redis_server()
    arguments = {"server": newer_server(program) if program == "valkey" else "redis-server", "password": PASSWORD}
    with LocalCluster(**arguments) if is_cluster else LocalSentinels(service_name="shop", **arguments) as group:
        before = [node.role for node in group.nodes]
        port = group.servers[-1].address.port
        output = drill(port, "all", "--yes", "--password", PASSWORD, "--check", "true")
        assert "kill-primary cannot run" in output
        assert [node.role for node in group.nodes] != before
        for node in (node for node in group.nodes if node.role == "primary"):
            with client_of(node.port) as client:
                assert client.dbsize() == 0


@pytest.mark.release
def test_a_cluster_with_tls(tmp_path):
    with up(tmp_path, "--tls") as started:
        plan = find(None, started).state.plan
        tls = ("--tls", "--cacert", next(started.rglob("ca.crt")))
        assert "killed" in drill(plan.link_port(plan.nodes[0]), "kill-primary", "--yes", "--wait", *tls)
        assert not broken(started)


def test_a_repair_that_a_signal_has_hit_runs_again(tmp_path):
    script = 'if [ -e "$0" ]; then echo repaired; else : > "$0"; kill -TERM $$; fi'
    assert run_tool(["sh", "-c", script, str(tmp_path / "tried")]) == "repaired\n"
