"""A drill fails an application that has lost a part of its work, and passes one whose work changes for good reasons.

Each part of an application prints when it has done its work. So the tests also know whether a verdict is true.
"""

import json
import re
import shlex
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.manual import run_block
from tests.support.programs import require
from tests.support.tools import install_apart, newer_server

pytestmark = pytest.mark.release

APPLICATIONS = Path(__file__).with_name("applications")
# For broken applications. On a busy machine a timer looks random, and chance could explain a shorter silence.
RECOVERY_TIMEOUT_S = 20
BEHIND_ONE_ADDRESS = "kill-primary --endpoint"


class Case(NamedTuple):
    """An application and its drill.

    dead     the parts that the broken twin loses
    missing  a regular expression for the name that the drill gives their work
    error    a regular expression for the application's own error, which the drill quotes
    """

    command: str
    dead: tuple[str, ...] = ()
    missing: str = ""
    error: str = ""
    options: str = "kill-primary --no-cluster"
    packages: tuple[str, ...] = ()
    broken_packages: tuple[str, ...] = ()


PAIRS = {
    "worker-threads": Case(
        "python worker_threads.py", ("worker 2", "worker 3", "worker 4"), r"BLPOP jobs.*3 of 5", "ConnectionError"
    ),
    "rq": Case(
        "python rq_scheduler.py",
        ("scheduled jobs",),
        "ZRANGEBYSCORE rq:scheduled:",
        r"redis\.exceptions|redis\.sentinel",
        packages=("rq==2.3.2", "redis==5.2.1"),
    ),
    "full-pool": Case(
        "python full_pool.py",
        ("jobs",),
        "RPUSH jobs",
        "TimeoutError|MaxConnectionsError",
        "pause-primary --no-cluster",
        broken_packages=("redis==8.0.0",),
    ),
    "apscheduler": Case(
        "python job_store.py",
        ("scheduled jobs",),
        r"apscheduler\.run_times",
        "Connection",
        "lost-replies --no-cluster",
        packages=("APScheduler==3.11.0",),
    ),
    "poller": Case("python poller.py", ("poller",), "LPOP outbox", "Error"),
    "listeners": Case("python listeners.py", ("listener 3",), r"subscription to news.*1 of 4"),
    "tracking": Case("python tracking.py", ("invalidations",), "CLIENT TRACKING"),
    "rare-job": Case("python rare_job.py", ("job",), "INCRBY invoices", "Error"),
}
SOUND = {
    "filling-cache": Case("python filling_cache.py"),
    "celery": Case("python celery_tasks.py", options=BEHIND_ONE_ADDRESS),
    "shrinking-pool": Case("python shrinking_pool.py"),
    "random-traffic": Case("python random_traffic.py"),
    "batch": Case("python batch.py", options="kill-primary --no-cluster --until-exit"),
    "sidekiq": Case("sidekiq --require ./sidekiq_jobs.rb", options=BEHIND_ONE_ADDRESS),
    "socketio": Case("python socketio_rooms.py", options=BEHIND_ONE_ADDRESS, packages=("python-socketio",)),
}
with_five_seeds = pytest.mark.parametrize("seed", range(1, 6), ids="seed{}".format)


@pytest.mark.nightly(but_first=2)
@pytest.mark.parametrize("name", PAIRS)
@with_five_seeds
def test_the_missing_work_is_named_and_the_twin_passes(name, seed, tmp_path):
    # Drills mostly wait, so both run at once.
    with ThreadPoolExecutor() as pool:
        twin = pool.submit(check_sound, PAIRS[name], seed, tmp_path / "sound")
        check_broken(PAIRS[name], seed, tmp_path / "broken")
        twin.result()


@pytest.mark.nightly(but_first=2)
@pytest.mark.parametrize("name", SOUND)
@with_five_seeds
def test_a_sound_application_passes(name, seed, tmp_path):
    if name == "sidekiq":
        require("sidekiq", "ruby")
    check_sound(SOUND[name], seed, tmp_path)


def check_broken(case, seed, directory):
    options = f"{case.options} --recovery-timeout {RECOVERY_TIMEOUT_S}"
    packages = case.packages + case.broken_packages
    status, report, output = drill(f"{case.command} broken", options, packages, seed, directory)
    assert (status, report["application"]["result"]) == (1, "failed"), output
    recording = report["recording"]
    assert silent_parts(recording, recording["ended_s"] - RECOVERY_TIMEOUT_S / 2) >= set(case.dead), output
    names = [each["name"] for each in report["application"]["missing"]]
    assert any(re.search(case.missing, name) for name in names), output
    assert not any("health" in name for name in names), output
    shown = " ".join(output.split())
    assert any(name.partition(" (")[0] in shown for name in names), output
    assert re.search(case.error, shown), output


def check_sound(case, seed, directory):
    status, report, output = drill(case.command, case.options, case.packages, seed, directory)
    assert (status, report["application"]["result"]) == (0, "passed"), output
    recording = report["recording"]
    fault_s = min(event["time_s"] for event in recording["events"] if event["kind"] == "fault")
    assert not silent_parts(recording, fault_s), output


def drill(command, options, packages, seed, directory):
    """Return the exit status, the JSON report and the output. The last seed breaks Trivet, and the others Valkey."""
    server = "trivet" if seed == 5 else str(newer_server("valkey"))
    if packages:
        command = f"PYTHONPATH={shlex.quote(str(install_apart(*packages)))} {command}"
    further = shlex.join(["--run", command, "--server", server, "--seed", str(seed), "--report", str(directory)])
    output = run_block(f"trivet drill {options} {further}; echo $?", APPLICATIONS, check=False, SEED=seed)
    reports = list(directory.glob("*.json"))
    assert len(reports) == 1, output
    (directory / "drill.log").write_text(output)
    return int(output.split()[-1]), json.loads(reports[0].read_text()), output


def silent_parts(recording, since_s):
    """Return the parts of the application that have worked, but not since this time."""
    lines = recording["application"]["run"]["output"]
    last_s = {found[1]: line["time_s"] for line in lines if (found := re.search("done: (.+)", line["text"]))}
    assert last_s, "the application has done no work"
    return {part for part, time_s in last_s.items() if time_s < since_s}
