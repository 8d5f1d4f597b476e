"""`trivet drill --run`, with real applications."""

import json
import os
import shlex
import shutil
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest
import trio
from click.testing import CliRunner

from tests.support.manual import examples
from tests.support.processes import wait_until
from tests.support.pytest_project import PytestProject
from trivet_deploy.cli.drill import drill
from trivet_deploy.drills.application.shell import run_in_shell

pytestmark = pytest.mark.long

ROOT = Path(__file__).parents[4]
# It keeps its connection to the first primary of a key, and so it dies with this primary.
FRAGILE = """
import os, time, redis, socket
node = redis.RedisCluster.from_url(os.environ["REDIS_URL"]).get_node_from_key("k")
print("<b>hello\\x07")
try:
    connection = socket.create_connection((node.host, node.port))
    connection.sendall(b"BLPOP k 0\\r\\n")
    connection.recv(1)
finally:
    raise SystemExit(3)
"""
# It writes, blocks and subscribes, and knows only one address. With an argument, it looks for repeated writes.
THREE_PARTS = """
import itertools, os, sys, threading, time, redis
url = os.environ["REDIS_URL"]
print(url)
client = redis.Redis.from_url(url, socket_timeout=60)
if sys.argv[1:]:
    assert client.keys() == [b"orders"]
    orders = client.lrange("orders", 0, -1)
    sys.exit(len(orders) != len(set(orders)))

def retried(work):
    while True:
        try:
            return work()
        except redis.RedisError:
            time.sleep(0.1)

def listen():
    with client.pubsub() as subscription:
        subscription.subscribe("news")
        while subscription.parse_response(block=False, timeout=60):
            time.sleep(0.2)
            subscription.ping()
    raise redis.TimeoutError

def consume():
    while True:
        client.blpop("jobs", 1)

# The drill does not wait for a part that starts late, so the part that decides the verdict comes first.
writer = client.client()
writer.rpush("orders", "first")
threading.Thread(target=retried, args=[listen], daemon=True).start()
threading.Thread(target=retried, args=[consume], daemon=True).start()
for number in itertools.count():
    retried(lambda: writer.rpush("orders", number))
    time.sleep(0.05)
"""


@pytest.fixture
def project(tmp_path):
    return PytestProject(tmp_path)


def run(project, command):
    """Return the exit status, the output, and the case in drills.xml."""
    output = project.run_command("sh", "-c", f"{command}\necho $?")
    return int(output.split()[-1]), output, ElementTree.parse(project.folder / "drills.xml").find("*/testcase")


def test_the_shop_passes_the_drill_of_the_documentation(project):
    (block,) = examples("docs/drills.md", "sh", "Check responses and data")
    directory, command = block.removeprefix("cd ").split("\n", 1)
    shutil.copytree(ROOT / directory, project.folder, dirs_exist_ok=True)
    status, output, case = run(project, f"{command.strip()} --probe-timeout 60 --down-after-ms 4000")
    assert status == 0, output
    assert [each.tag for each in case] == ["system-out"]
    findings = json.loads(next(project.folder.glob("drills/*.json")).read_text())
    application = findings["recording"]["application"]
    assert application["check"]["status"] == 0
    assert max(each["ended_s"] - each["started_s"] for each in application["probes"]) > 0.3, "no probe met the fault"
    (killed,) = [each for each in findings["recording"]["events"] if each["text"] == "killed"]
    roles = [each for each in findings["recording"]["roles"] if each["process"] == killed["source"]]
    returned_s = next(
        each["time_s"] for each in roles if each["role"] == "replica" and each["time_s"] > killed["time_s"]
    )
    assert application["probes"][-1]["ended_s"] > returned_s > findings["recording"]["ended_s"]
    assert findings["double_primaries"] == []
    assert "GET /carts/ada" in (project.folder / "drills/index.html").read_text()


@pytest.mark.release
def test_behind_the_proxy_a_plain_application_repeats_no_write(project):
    (project.folder / "app.py").write_text(THREE_PARTS)
    # On a busy machine, a short failure timeout could cause a failover before the fault.
    servers = "--proxy --sync --down-after-ms 20000 --password s3cr/et"
    commands = "--run 'python app.py' --check 'python app.py check'"
    files = "--junit drills.xml --report drills"
    status, output, case = run(project, f"trivet drill lost-replies {servers} {commands} {files}")
    report = next(project.folder.glob("drills/*.json")).read_text()
    assert status == 0, output
    assert "s3cr" not in output + report + ElementTree.tostring(case, "unicode")
    assert json.loads(report)["application"]["cause"] is None, output


@pytest.mark.release
def test_an_application_that_crashes_fails(project):
    (project.folder / "app.py").write_text(FRAGILE)
    options = "--run 'python app.py' --check 'echo $REDIS_URL; exit 4' --junit drills.xml --report drills"
    status, output, case = run(
        project, f"trivet drill kill-primary --key k --down-after-ms 5000 --until-exit {options}"
    )
    assert status == 1, output
    assert case.find("failure").text.splitlines()[1:5] == [
        "the application ended with status 3",
        "the check ended with status 4",
        "the application's BLPOP k did not work again before it ended",
        "likely cause: it ends when a connection breaks or a command fails",
    ]
    assert "redis://127.0.0.1:" in output
    assert "\x07" not in output
    assert "&lt;b&gt;hello" in (project.folder / "drills/index.html").read_text()


@pytest.mark.release
@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ("--run 'echo oops; exit 0' --probe /", "ended with status 0 before the first fault\noops"),
        pytest.param(
            "--run 'sleep 600' --timeout 0.3 --target redis-cluster",
            "it has not connected to $REDIS_URL",
            marks=pytest.mark.needs("redis-server"),
        ),
    ],
)
def test_an_application_that_does_not_start_is_an_error(project, options, reason):
    status, output, case = run(project, f"trivet drill kill-primary {options} --junit drills.xml")
    assert status == 1, output
    assert reason in case.find("error").text


def test_nothing_is_left_after_kill_9(project):
    application = "trap '' TERM; sleep 600 & kill -9 $PPID; wait"
    command = ["trivet", "drill", "kill-primary", "--run", application]
    with project.start_command(*command) as running:
        running.communicate(timeout=300)
    assert running.returncode == -9
    wait_until(lambda: not project.left_behind(), 60, "all processes have ended")


async def test_a_stopped_program_reports_its_own_status():
    program = "import signal, sys, time; signal.signal(15, lambda *_: sys.exit(5)); print('x' * 10**6); time.sleep(600)"
    send, lines = trio.open_memory_channel(10)
    async with run_in_shell(f"{shlex.join([sys.executable, '-c', program])}; true", {}, send.send_nowait) as command:
        assert await lines.receive() == "x" * 2000
    assert await command.wait() == 5


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--probe /health", "need --run"),
        ("--run ''", "the command is empty"),
        ("--run x --probe localhost:80", "expected a URL"),
        ("--run x --probe http://127.0.0.1:port/", "Port could not"),
        ("--run x --timeout nan", "expected more than 0"),
        ("--run x --allow-errors 1", "needs --probe"),
        ("--run x --probe localhost:80 --probe /", "expected a URL"),
        ("--run x --probe 'POST orders'", "expected a URL"),
        ("--run x --probe-rate 5", "needs --probe"),
        ("--run x --probe / --probe-rate nan", "probes a second"),
        ("--run x --probe / --probe-header secret", "expected one line"),
        ("--run x --probe / --probe-header 'A: b\r\nC: d'", "expected one line"),
        ("--run x --probe / --probe-header 'Content-Length: 1'", "sets this header itself"),
        ("--load x", "need --run"),
        ("--docker-bridge", "need --run"),
        ("--run x --docker-bridge --target docker", "own local servers"),
        (f"--junit {os.devnull}/drills.xml", "cannot write to"),
    ],
)
def test_wrong_options_are_refused(options, message):
    result = CliRunner().invoke(drill, ["kill-primary", *shlex.split(options)])
    assert result.exit_code != 0
    assert message in result.output
