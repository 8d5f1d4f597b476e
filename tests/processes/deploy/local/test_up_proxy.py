"""`trivet up --no-cluster --proxy`, with `status`, `metrics` and `down`."""

import json
import re
import subprocess

import pytest
import redis
import trio
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.support.commands import run_trivet
from tests.support.processes import TRIVET, wait_until
from trivet_deploy.admin.monitoring.families import families
from trivet_deploy.admin.monitoring.monitor import open_monitor
from trivet_deploy.cli.monitor_options import choose_target
from trivet_deploy.model.settings import Shape
from trivet_deploy.network import free_port
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.plan import make_plan
from trivet_deploy.servers.launcher.state import ClusterState

pytestmark = pytest.mark.long

PASSWORD = "secret"
PATIENCE_S = 60


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    yield tmp_path / "servers"
    run_trivet("down", "--dir", str(tmp_path / "servers"))


def up(folder, options=""):
    command = [*TRIVET, "up", "--dir", str(folder), "--detach", *options.split()]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=2 * PATIENCE_S)


def url_in(done):
    assert done.returncode == 0, done.stderr
    return re.findall(r"URL for applications: (\S+)", done.stdout)[0]


def client_of(url):
    return redis.Redis.from_url(
        url.replace("PASSWORD", PASSWORD), socket_timeout=PATIENCE_S, retry=Retry(NoBackoff(), 0)
    )


def status(folder):
    servers = json.loads(run_trivet("status", "--json", "--dir", str(folder)).stdout)["servers"]
    return {server["role"]: server for server in servers}


async def metrics(folder):
    target = choose_target(server=None, port=None, folder=folder, tls=False)
    async with open_monitor(target.entries, target.options, target.proxies) as monitor:
        return {each.name: each.value for family in families(await monitor.sample()) for each in family.samples}


@pytest.mark.release
def test_the_url_outlasts_a_failover_and_a_restart(folder):
    first = up(folder, f"--no-cluster --proxy --sync --tls --password {PASSWORD} --port 0 --sentinel-port 0")
    url = url_in(first)
    assert url.startswith("rediss://:PASSWORD@127.0.0.1:")
    assert PASSWORD not in first.stdout
    before = status(folder)
    assert before["proxy"]["state"] == "ok"
    with client_of(url) as client:
        assert client.incr("count") == 1
        assert run_trivet("kill", "--primary-of", "count", "--dir", str(folder)).returncode == 0
        assert client.incr("count") == 2
    wait_until(lambda: status(folder)["proxy"]["serves"] != before["proxy"]["serves"], PATIENCE_S, "status follows")
    found = trio.run(metrics, folder)
    assert found["trivet_proxy_up"] == 1
    assert found["trivet_proxy_failovers_total"] >= 1

    assert url_in(up(folder)) == url
    assert status(folder)["proxy"]["pid"] == before["proxy"]["pid"]
    assert "cannot change while" in up(folder, f"--proxy-port {free_port()}").stderr
    assert "stopped 6 processes" in run_trivet("down", "--dir", str(folder)).stdout
    assert url_in(up(folder)) == url
    with client_of(url) as client:
        assert client.get("count") == b"2"


@pytest.mark.release
def test_a_proxy_joins_running_servers_and_moves(folder):
    plain = up(folder, "--no-cluster --sentinels 1 --port 0 --sentinel-port 0")
    assert "trivet up --no-cluster --proxy" in plain.stdout
    with client_of(url_in(up(folder, "--proxy --proxy-port 0"))) as client:
        assert client.set("key", "value")
    run_trivet("down", "--dir", str(folder))
    port = free_port()
    assert url_in(up(folder, f"--proxy-port {port} --sentinel-port {free_port()}")) == f"redis://127.0.0.1:{port}"
    with client_of(f"redis://127.0.0.1:{port}") as client:
        assert client.get("key") == b"value"


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--proxy", "--proxy needs --no-cluster"),
        ("--proxy --no-cluster --sentinels 0", "needs at least one sentinel"),
        ("--no-cluster --proxy-port 0", "--proxy-port needs --proxy"),
    ],
)
def test_servers_that_cannot_have_a_proxy(folder, options, message):
    done = run_trivet("up", "--dir", str(folder), "--port", "0", *options.split())
    assert (done.returncode, message in done.stderr) == (1, True), done.stderr
    assert not folder.exists()


def test_a_state_file_from_before_the_proxy_opens(tmp_path):
    state = ClusterState(make_plan(Shape(1, is_cluster=False), [1, 2], [3, 4, 5]), formed=True, processes={})
    document = json.loads(state_file.encode(state))
    del document["plan"]["proxies"]
    state_file.path_in(tmp_path).write_text(json.dumps(document))
    assert state_file.load(tmp_path) == state
