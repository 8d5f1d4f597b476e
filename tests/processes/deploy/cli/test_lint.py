"""`trivet lint` with a command, with `--on`, and as an option of pytest."""

import json
import re
import signal
import subprocess
import sys
import time

import pytest

from tests.support.commands import run_trivet
from tests.support.forked_commands import run_forked
from tests.support.processes import unused_ports
from tests.support.pytest_project import PytestProject
from tests.support.tools import newer_server
from trivet_deploy import LocalCluster, LocalServer
from trivet_wire.reply_parsing import info_fields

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
        ("CONFIG SET notify-keyspace-events KA", 0, [], "findings", 1),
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
    server.call("ACL", "SETUSER", "watcher", "on", ">word", "+monitor", "+info", "+client|id", "+client|list")
    words = f"-m trivet_deploy.cli lint --on {server.address} --for 600 --user watcher --password word".split()
    with subprocess.Popen([sys.executable, *words], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as lint:
        try:
            assert "multiplies its CPU time" in lint.stderr.readline()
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


@pytest.mark.release
def test_a_busy_server_keeps_its_keys():
    with LocalServer(server=newer_server("valkey")) as single:
        node = single.servers[0]
        node.call("MSET", *(word for number in range(1000) for word in (number, "x" * 1000)))
        used_bytes = int(info_fields(node.call("INFO", "memory"))["used_memory"])
        node.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", "maxmemory", used_bytes + 8 * 2**20)
        result = run_trivet("lint", "--on", node.address, "--for", 0.1)
        assert result.returncode == 3 and "Raise its maxmemory" in result.stdout
        node.call("CONFIG", "SET", "maxmemory", used_bytes + 36 * 2**20)
        words = [sys.executable, *f"-m trivet_deploy.cli lint --on {node.address} --for 600".split()]
        with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as lint:
            try:
                lint.stderr.readline()
                lint.send_signal(signal.SIGTSTP)
                deadline_s = time.monotonic() + 60
                while lint.poll() is None and time.monotonic() < deadline_s:
                    node.call_all(*[("MGET", *(f"missing:{'x' * 40}:{number}" for number in range(100)))] * 20)
                output, _ = lint.communicate(timeout=1)
            finally:
                lint.kill()
        assert node.call("DBSIZE") == 1000
        assert "has stopped to spare the server's memory" in output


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


@pytest.mark.release
def test_pytest_passes_without_findings_and_needs_an_address(tmp_path):
    project, (port,) = PytestProject(tmp_path), unused_ports(1)
    suite = SUITE.replace("PORT", str(port))
    running = project.start(
        suite, f"--trivet-at=localhost:{port}", "--trivet-lint", "--trivet-lint-ignore=one-shard", "-k", "fine"
    )
    output, _ = running.communicate(timeout=120)
    assert running.returncode == 0 and "0 findings and 0 warnings in 2 commands. Ignored: 1 case." in output, output
    assert "--trivet-lint needs --trivet-at" in project.run("", "--trivet-lint")
