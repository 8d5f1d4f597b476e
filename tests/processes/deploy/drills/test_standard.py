"""`trivet drill --run COMMAND` without a scenario. Each bug fails the fault that provokes it, and no other."""

import json
import re
import shlex
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from tests.support.processes import TRIVET
from trivet_deploy.cli import drill as command
from trivet_deploy.cli import drill_runs
from trivet_deploy.drills.checkers.findings import evaluate
from trivet_deploy.drills.recording import ApplicationRecord, CommandRecord, Recording
from trivet_deploy.errors import LocalServerError

APPLICATION = Path(__file__).parent / "applications/visits.py"
ENDPOINT = ["endpoint-resets", "endpoint-refuses", "endpoint-silent", "endpoint-read-only"]
CLUSTER = ["kill-seed-node", "kill-primary", "pause-primary", "planned-failover"]


def drill(bug, options, directory):
    """Return the exit status, the results of the table by fault, and the last line."""
    run = shlex.join([sys.executable, str(APPLICATION), bug])
    words = ["--run", run, "--probe", "/", "--probe-rate", "4", "--learn", "2", "--report", str(directory)]
    done = subprocess.run(
        [*TRIVET, "drill", *words, *options.split()], capture_output=True, text=True, check=False, timeout=400
    )
    results = dict(re.findall(r"(?m)^fault \d of \d, (\S+): (.*) \(", done.stdout))
    assert results, done.stdout + done.stderr
    # Only the faults that have not passed get a row in the table at the end.
    rows = re.findall(r"(?m)^([a-z]+-\S+)  ", done.stdout)
    assert rows == [name for name, result in results.items() if "passed" not in result], done.stdout
    return done.returncode, results, done.stdout.splitlines()[-1]


def only(names, of):
    return " ".join(f"--skip {name}" for name in of if name not in names)


@pytest.mark.long
def test_a_client_that_gives_up_fails_only_when_connections_are_refused(tmp_path):
    assert drill("gives-up", f"--outage 4 --recovery-timeout 8 {only(ENDPOINT[:2], ENDPOINT)}", tmp_path) == (
        1,
        {"endpoint-resets": "passed", "endpoint-refuses": "application failed"},
        "application failed: endpoint-refuses",
    )


@pytest.mark.release
@pytest.mark.parametrize(
    ("bug", "fault", "options"),
    [
        ("keeps-replica", "endpoint-read-only", f"--outage 4 {only(['endpoint-read-only'], ENDPOINT)}"),
        ("one-seed", "kill-seed-node", f"--outage 4 --cluster {only(['kill-seed-node'], CLUSTER)}"),
    ],
)
def test_a_bug_fails_its_fault(bug, fault, options, tmp_path):
    failed = "application failed"
    assert drill(bug, f"{options} --recovery-timeout 8", tmp_path) == (1, {fault: failed}, f"{failed}: {fault}")


@pytest.mark.release
def test_a_sound_service_passes_an_outage_of_a_real_length(tmp_path):
    fault = "endpoint-read-only"
    assert drill("sound", only([fault], ENDPOINT), tmp_path) == (0, {fault: "passed"}, "passed")
    (report,) = tmp_path.glob("*.json")
    recording = Recording.from_json(json.dumps(json.loads(report.read_text())["recording"]))
    assert recording.outage_ended_s - recording.fault_s > 14


@pytest.mark.parametrize(
    ("status", "runs", "last"),
    [
        (0, 4, "passed"),
        (1, 4, f"application failed: {', '.join(ENDPOINT)}"),
        (None, 1, "no verdict: 0 of 4 faults have a result"),
    ],
)
def test_only_a_drill_without_a_result_ends_early(monkeypatch, status, runs, last):
    started = []

    def run(scenario, *_, **__):
        started.append(scenario)
        if status is None:
            return LocalServerError("the application does not start")
        application = ApplicationRecord(check=CommandRecord("check", status))
        return evaluate(Recording(scenario.name, "test", 1, [(0, 16383)], application=application, has_budget=True))

    monkeypatch.setattr(drill_runs, "try_drill", run)
    monkeypatch.setattr(drill_runs, "time", SimpleNamespace(monotonic=lambda: 100 * len(started)))
    result = CliRunner().invoke(command.drill, "--run true")
    assert (len(started), result.output.splitlines()[-1]) == (runs, last)
    assert result.exit_code == (last != "passed")
