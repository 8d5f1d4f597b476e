"""`trivet status` and `trivet cluster call` with nothing but the address of a server."""

import json
import os
import signal
import subprocess
import sys
from contextlib import closing, suppress
from pathlib import Path

import pytest

from tests.operation.site import TIMEOUT_S, Site
from tests.support.commands import run_trivet
from tests.support.processes import HOST, TRIVET, free_port, wait_until
from trivet_deploy.cli import own_servers
from trivet_deploy.model.container import FAULTS_SCRIPT

pytestmark = pytest.mark.long

PASSWORD = "secret"


@pytest.fixture
def site(tmp_path):
    with closing(Site(tmp_path, PASSWORD)) as site:
        yield site


def trivet(site, *arguments, **variables):
    """Run a command that knows no cluster of `trivet up`."""
    outside = {"XDG_STATE_HOME": str(site.directory / "outside"), "REDISCLI_AUTH": PASSWORD}
    return run_trivet(*arguments, variables=outside | variables)


def states(site, *arguments, **variables):
    done = trivet(site, "status", "--json", *arguments, **variables)
    assert done.stdout, done.stderr
    found = {each["port"]: each["state"] for each in json.loads(done.stdout)["servers"]}
    assert done.returncode == (set(found.values()) != {"ok"})
    return found


def all_ok(servers):
    return {server.port: "ok" for server in servers}


def test_a_cluster(site):
    site.create("--down-after-ms", 60_000)
    nodes, entry = site.plan.nodes, site.plan.nodes[0].address
    assert states(site, entry) == states(site, site.plan.sentinels[0].address) == all_ok(site.plan.servers)
    assert "slots 0-" in trivet(site, "status", entry, COLUMNS="200").stdout

    done = trivet(site, "cluster", "call", entry, "ACL", "SETUSER", "shop", "+@all", "-@dangerous", ">--help")
    assert (done.returncode, done.stdout.splitlines()) == (0, sorted(f"{node.address}: OK" for node in nodes))
    assert all(b"-@dangerous" in site.call(node.address, "ACL", "GETUSER", "shop")[5] for node in nodes)
    assert trivet(site, "cluster", "call", entry, "ECHO", "--help").stdout.count(": --help\n") == len(nodes)
    assert "\n  maxmemory\n  0\n" in trivet(site, "cluster", "call", entry, "CONFIG", "GET", "maxmemory").stdout
    assert "\x1b" not in trivet(site, "cluster", "call", entry, "ECHO", "\x1b]0;\udcff").stdout

    done = trivet(site, "cluster", "call", entry, "FLUSHALL")
    assert (done.returncode, done.stdout.count("READONLY"), "3 of 6 nodes" in done.stderr) == (1, 3, True)
    for command in (["status", entry], ["cluster", "call", entry, "PING"]):
        done = trivet(site, *command, REDISCLI_AUTH="wrong")
        assert (done.returncode, "WRONGPASS" in done.stderr) == (1, True)
    assert trivet(site, "cluster", "call", "--password", PASSWORD, entry, "PING", REDISCLI_AUTH="").returncode == 0
    assert "is a sentinel" in trivet(site, "cluster", "call", site.plan.sentinels[0].address, "PING").stderr

    site.trivet("kill", nodes[-1].name)
    done = trivet(site, "cluster", "call", entry, "PING")
    assert (done.returncode, done.stdout.count("PONG")) == (1, 5)
    assert f"{nodes[-1].address}: not reached" in done.stdout
    assert states(site, entry)[nodes[-1].port] != "ok"


def test_a_primary_behind_a_proxy(site, tmp_path, monkeypatch):
    # The forked servers of site.create() have no titles.
    options = "--no-cluster --proxy --port 0 --sentinel-port 0 --down-after-ms 60000"
    site.follow(f'trivet up --detach --dir "$FOLDER" --password {PASSWORD} {options}', {}, FOLDER=site.folder)
    (primary, replica), proxy = site.plan.nodes, site.plan.proxies[0]
    assert states(site, proxy.address) == all_ok(site.plan.servers)
    both = sorted(f"{node.address}: PONG" for node in (primary, replica))
    for entry in (replica, proxy):
        assert trivet(site, "cluster", "call", entry.address, "PING").stdout.splitlines() == both

    # A container sees only its own processes.
    monkeypatch.setattr(own_servers, "PROCESSES", processes := tmp_path / "proc")
    processes.mkdir()
    assert "there is no cluster" in trivet(site, "status").stderr
    assert "no server was found in this container" in trivet(site, "status", TRIVET_SERVERS="").stderr
    named = f"{HOST}:{free_port()} {replica.address}"
    assert states(site, TRIVET_SERVERS=named) == all_ok((primary, replica, *site.plan.sentinels))
    running = {each["name"]: each["pid"] for each in json.loads(site.trivet("status", "--json"))["servers"]}
    for server in (primary, site.plan.sentinels[0], proxy):
        (processes / "1").unlink(missing_ok=True)
        (processes / "1").symlink_to(f"/proc/{running[server.name]}")
        assert states(site, TRIVET_SERVERS="").items() >= all_ok((server, primary, replica)).items()
    assert trivet(site, "cluster", "check", "--ignore", "one-host", TRIVET_SERVERS="").returncode == 0

    compose = {"TRIVET_SERVERS": f"{proxy.address} {primary.address}", "TRIVET_PROXIES": str(proxy.address)}
    assert states(site, **compose) == all_ok(site.plan.servers)
    site.trivet("kill", proxy.name)
    assert states(site, **compose) == all_ok(site.plan.servers) | {proxy.port: "no answer"}

    for sentinel in site.plan.sentinels:
        site.trivet("kill", sentinel.name)
    assert states(site, primary.address)[0] == "none was found"
    site.trivet("kill", replica.name)
    wait_until(lambda: site.call(primary.address, "ROLE")[2] == [], TIMEOUT_S, "the primary has lost its replica")
    done = trivet(site, "cluster", "call", primary.address, "CONFIG", "GET", "port")
    assert (done.returncode, f"{replica.address}: not reached" in done.stdout) == (1, True)


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux, for /proc")
def test_the_container_for_faults(site, tmp_path, monkeypatch):
    monkeypatch.setattr(own_servers, "PROCESSES", processes := tmp_path / "proc")
    processes.mkdir()
    command = [*TRIVET, "run", "--faults", "--password", "other", "--", "sh", "-c", FAULTS_SCRIPT]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, start_new_session=True) as owner:
        try:
            assert any("Ready to accept connections" in line for line in owner.stdout)
            pids = [path.name for path in Path("/proc").glob("[0-9]*") if session_of(path.name) == owner.pid]
            for pid in pids:
                (processes / pid).symlink_to(f"/proc/{pid}")
            assert list(states(site, TRIVET_SERVERS="").values()) == ["ok"]
        finally:
            # The script leaves its `sleep` to the end of the container.
            os.killpg(owner.pid, signal.SIGTERM)


def session_of(pid):
    with suppress(OSError):
        return os.getsid(int(pid))
    return None


def test_wrong_command_lines():
    nobody = f"{HOST}:{free_port()}"
    assert [run_trivet(*words).returncode for words in (["status", nobody], ["cluster", "call", nobody, "PING"])] == [
        1,
        1,
    ]
    assert "before HOST:PORT" in run_trivet("cluster", "call", nobody, "--tls", "PING").stderr
    assert run_trivet("cluster", "call", nobody).returncode == 2
    assert run_trivet("status", nobody, "--port", 1).returncode == 2
