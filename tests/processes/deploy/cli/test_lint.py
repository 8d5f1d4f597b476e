"""`trivet lint` with a command, with `--on`, and as an option of pytest."""

import json
import re
import subprocess
import sys
import time

import pytest

from tests.support.commands import run_trivet
from tests.support.forked_commands import run_forked
from tests.support.processes import unused_ports
from tests.support.pytest_project import PytestProject
from trivet_client import Options
from trivet_deploy import LocalCluster, LocalServer
from trivet_deploy.lint import watch as watch_module
from trivet_deploy.lint.linter import Linter
from trivet_deploy.lint.report import Report

pytestmark = pytest.mark.long

PROGRAM = """
import os, socket, sys
with socket.create_connection(("127.0.0.1", int(os.environ["REDIS_URL"].split(":")[2].split("/")[0]))) as link:
    link.sendall(sys.argv[1].encode() + b"\\r\\n")
    print("the program has got", link.recv(100))
sys.exit(int(sys.argv[2]))
"""
SUITE = """
import pytest, redis
client = redis.Redis(port=PORT)
client.dbsize()

@pytest.fixture(scope="module")
def seeded():
    client.set("seed", 1)

def test_fine():
    client.mset({"{a}1": 1, "{a}2": 2})

def test_with_fixture(trivet_server, seeded):
    client.eval("return redis.call('get', 'b')", 1, "a")

def test_carts():
    assert client.mget("cart:1", "cart:2") == [None, None]
"""


@pytest.mark.parametrize(
    ("request_text", "own_status", "options", "status", "exit_status"),
    [
        ("MGET a b", 0, [], "findings", 1),
        ("MGET a b", 0, ["--ignore", "cross-slot-command:MGET"], "ok", 0),
        ("PING", 0, [], "unknown", 3),
        ("SHUTDOWN NOSAVE", 0, [], "unknown", 3),
        ("MGET a b", 1, [], "command-failed", 4),
    ],
)
def test_exit_status_and_json(request_text, own_status, options, status, exit_status):
    result = run_forked("lint", "--json", *options, "--", sys.executable, "-c", PROGRAM, request_text, own_status)
    document = json.loads(result.stdout)
    assert (result.returncode, document["status"], document["command_status"]) == (exit_status, status, own_status)
    assert len(document["findings"]) == (exit_status in (1, 4))
    assert bool(document["gaps"]) == request_text.startswith("SHUTDOWN")
    assert "the program has got" in result.stderr


@pytest.mark.parametrize(
    "words", ["", "--on a:1 true", "--for 1 true", "--on a:1 --port 1", "--on a:b", "--ignore nothing true"]
)
def test_wrong_command_lines(words):
    assert run_trivet("lint", *words.split()).returncode == 2


@pytest.fixture(scope="module")
def server():
    with LocalServer(password="secret") as single:
        yield single.servers[0]


@pytest.mark.parametrize("ending", ["signal", "break"])
def test_a_running_server(server, ending):
    # This user cannot change anything.
    server.call("ACL", "SETUSER", "watcher", "on", ">word", "+monitor")
    words = f"-m trivet_deploy.cli lint --on {server.address} --for 600 --user watcher --password word".split()
    with subprocess.Popen([sys.executable, *words], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as lint:
        try:
            assert "can halve its throughput" in lint.stderr.readline()
            server.call("MGET", "{a}1", "a")
            if ending == "signal":
                server.call("MGET", "a", "b")
                lint.terminate()
            else:
                server.call("CLIENT", "KILL", "USER", "watcher")
            output, _ = lint.communicate(timeout=60)
        finally:
            lint.kill()
    expected = (1, "refused cross-slot-command: MGET, 1 time") if ending == "signal" else (3, "commands are missing")
    assert lint.returncode == expected[0] and expected[1] in output


def test_servers_that_cannot_be_watched(server):
    with LocalCluster(1, 0) as cluster:
        reasons = {server.address: "NOAUTH", cluster.servers[0].address: "a node of a cluster already"}
        for address, reason in reasons.items():
            result = run_trivet("lint", "--on", address, "--for", 0.1)
            assert result.returncode == 3 and reason in result.stdout
    result = run_trivet("lint", "--on", server.address, "--for", 0.1, "--password", "secret")
    assert result.returncode == 3 and "nothing was checked" in result.stdout


@pytest.mark.parametrize(("delay_s", "is_open"), [(0, True), (100, False)])
def test_a_watch_that_falls_behind_spares_the_server(server, monkeypatch, delay_s, is_open):
    watch = watch_module.Watch(Linter(report := Report()), server.address, Options(password="secret"))
    server.call_all(*[("GET", "a")] * 5)

    class Clock:
        def monotonic(self):
            return time.monotonic() + delay_s * report.commands

    monkeypatch.setattr(watch_module, "time", Clock())
    watch.follow(lambda: report.commands == 5, lag_max_s=60)
    assert (watch.is_open, not report.gaps) == (is_open, is_open)
    watch.finish()


@pytest.mark.parametrize("options", ["", pytest.param("-n2 --trivet-server=trivet", marks=pytest.mark.release)])
def test_pytest_names_the_tests(tmp_path, options):
    project, (port,) = PytestProject(tmp_path), unused_ports(1)
    words = [f"--trivet-at=localhost:{port}", "--trivet-lint", *options.split()]
    running = project.start(SUITE.replace("PORT", str(port)), *words)
    output, _ = running.communicate(timeout=120)
    assert running.returncode == 1 and "3 passed" in output and "Error" not in output, output
    # The plugin's own KEYS and FLUSHALL around the test with the fixture are not among them.
    assert re.findall(r"(?m)^(?:refused|partial) \S+ (\w+)|^  test +test_shop.py::(.*)", output) == [
        *[("MGET", ""), ("", "test_carts")],
        *[("EVAL", ""), ("", "test_with_fixture")],
        ("DBSIZE", ""),
    ]


def test_pytest_passes_without_findings_and_needs_an_address(tmp_path):
    project, (port,) = PytestProject(tmp_path), unused_ports(1)
    suite = SUITE.replace("PORT", str(port))
    running = project.start(
        suite, f"--trivet-at=localhost:{port}", "--trivet-lint", "--trivet-lint-ignore=one-shard", "-k", "fine"
    )
    output, _ = running.communicate(timeout=120)
    assert running.returncode == 0 and "0 findings and 0 warnings in 2 commands. Ignored: 1 case." in output, output
    assert "--trivet-lint needs --trivet-at" in project.run("", "--trivet-lint")
