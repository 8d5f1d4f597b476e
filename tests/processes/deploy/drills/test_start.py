"""`trivet drill --setup` and `--ready`, and how much a drill prints."""

import json
import re
import shlex
import subprocess
import sys

import pytest
from click.testing import CliRunner

from tests.support.processes import TRIVET
from trivet_deploy.cli.drill import drill

pytestmark = [pytest.mark.long, pytest.mark.needs("redis-server")]

PYTHON = shlex.quote(sys.executable)
# Only its main loop survives errors. The warm-up lasts longer than a drill needs to take it for steady work.
APPLICATION = """
import os, sys, threading, time, redis
client = redis.Redis.from_url(os.environ["REDIS_URL"], socket_timeout=600)
assert client.get("seed") == b"sown"

def poll():
    connection = client.connection_pool.get_connection()
    try:
        while True:
            connection.send_command("BLPOP", "jobs", 0)
            connection.read_response()
    except redis.RedisError:
        raise OSError("no more jobs from " + os.environ["REDIS_URL"])

if sys.argv[1] == "warm-up":
    for _ in range(120):
        client.eval("return redis.call('incr', KEYS[1])", 1, "warmth")
        time.sleep(0.1)
else:
    threading.Thread(target=poll, daemon=True).start()
print("now [serving]")
while True:
    try:
        client.get("seed")
    except redis.RedisError as error:
        print("health check failed:", error)
    time.sleep(0.1)
"""
SEED = """-c 'import os, redis; redis.from_url(os.environ["REDIS_URL"]).set("seed", "sown")'"""


def run_drill(directory, mode, *options, status):
    (directory / "app.py").write_text(APPLICATION)
    servers = ["--server", "redis", "--no-cluster", "--replicas", "0", "--password", "s3cr/et"]
    start = ["--setup", f"{PYTHON} {SEED}", "--run", f"{PYTHON} app.py {mode}", "--ready", "[serving]"]
    command = [*TRIVET, "drill", "restart-everything", *servers, *start, "--report", "drills", *options]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False, timeout=220)
    output = done.stdout + done.stderr
    sys.stdout.write(output)
    assert done.returncode == status
    # A terminal shows the position in a line that disappears.
    assert len([line for line in output.splitlines() if not line.startswith("fault 1 of 1")]) <= 20
    assert not re.search("s3cr|worker", output)
    return output


@pytest.mark.release
def test_neither_the_setup_nor_the_warm_up_must_go_on(tmp_path):
    assert run_drill(tmp_path, "warm-up", status=0).splitlines()[-1].startswith("passed: restart-everything")
    recording = json.loads(next(tmp_path.glob("drills/*.json")).read_text())["recording"]
    assert recording["application"]["run"]["output"][0]["time_s"] <= 0


@pytest.mark.release
def test_a_dead_thread_is_shown_with_its_error(tmp_path):
    output = run_drill(tmp_path, "poll", "--recovery-timeout", "2", status=1)
    assert re.search(r"jobs.* stopped; printed at [\d.]+ s: OSError: no more jobs from redis://:\*\*\*@", output)
    assert output.splitlines()[-1].startswith("application failed")


@pytest.mark.release
def test_work_may_end_if_the_user_says_so(tmp_path):
    output = run_drill(tmp_path, "poll", "--may-end", "job*", "--may-end", "other", status=0)
    assert output.splitlines()[-1].startswith("passed")


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ("--setup 'echo Error: $REDIS_URL; seq 99; exit 3'", "the setup ended with status 3\nError: redis://:***@"),
        ("--setup 'sleep 600' --timeout 0.3", "the setup did not end in time"),
        ("--setup 'echo [serving]' --run 'sleep 600' --timeout 3", "has not printed a line with the text of --ready"),
    ],
)
def test_a_failed_start_is_no_verdict_on_the_application(tmp_path, options, reason):
    output = run_drill(tmp_path, "poll", *shlex.split(options), status=1)
    assert reason in output
    assert output.endswith("no result from 1 of 1 drills\n")


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--setup ''", "the command is empty"),
        ("--run x --ready ''", "expected some text"),
        ("--may-end x", "need --run"),
        ("--run x --learn 0", "expected more than 0"),
    ],
)
def test_wrong_options_are_refused(options, message):
    result = CliRunner().invoke(drill, ["kill-primary", *shlex.split(options)])
    assert result.exit_code == 2
    assert message in result.output
