"""Probes and load in real drills of a web service."""

import json
import shlex
from itertools import pairwise
from pathlib import Path

import pytest

from tests.support.manual import run_block

pytestmark = pytest.mark.release

APPLICATIONS = Path(__file__).with_name("applications")
FAULTS = ("endpoint-resets", "endpoint-refuses", "endpoint-silent", "endpoint-read-only")
# It counts its failed requests, and ends with status 1 if there were any.
LOAD = """
import os, signal, sys, time, urllib.request
errors = 0
signal.signal(signal.SIGTERM, lambda *_: sys.exit(errors > 0))
while True:
    try:
        urllib.request.urlopen(f"http://127.0.0.1:{os.environ['PORT']}/account").close()
    except OSError:
        errors += 1
    time.sleep(0.05)
"""


def drill(bug, options, directory):
    """Return the exit status, the JSON report and the output."""
    further = shlex.join(["--run", f"python web_service.py {bug}", "--report", str(directory)])
    output = run_block(f"trivet drill {options} {further}; echo $?", APPLICATIONS, check=False)
    reports = list(directory.glob("*.json"))
    assert len(reports) == 1, output
    return int(output.split()[-1]), json.loads(reports[0].read_text()), output


def standard(fault):
    """Return the options for one fault of the standard drill, with shorter times."""
    return " ".join(["--outage 7 --probe-timeout 5", *(f"--skip {each}" for each in FAULTS if each != fault)])


def test_the_standard_drill_adapts_to_a_rate_limit(tmp_path):
    status, report, output = drill("limited", f"{standard('endpoint-resets')} --probe /account", tmp_path)
    assert (status, report["application"]["cause"]) == (0, None), output
    account = report["application"]["urls"][0]
    assert (account["url"], account["before"]["errors"]) == ("/account", {}), output
    assert account["during"]["errors"], output
    assert ", endpoint-resets: passed (" in output
    assert "begins again with --probe-rate" in " ".join(output.split())


def test_the_status_of_the_load_counts(tmp_path):
    load = shlex.join(["--load", shlex.join(["python", "-c", LOAD])])
    status, report, output = drill("sound", f"{standard('endpoint-resets')} {load}", tmp_path)
    failures = ["the load ended with status 1 when the drill stopped it"]
    assert (status, report["application"]["failures"]) == (1, failures), output


def test_with_a_named_scenario_the_allowed_errors_are_those_of_one_caller(tmp_path):
    options = "endpoint-silent --endpoint --outage 3 --probe /account --allow-errors 100"
    status, report, output = drill("sound", options, tmp_path)
    sent = report["recording"]["application"]["probes"]
    assert status == 0, output
    assert all(first["ended_s"] < second["started_s"] for first, second in pairwise(sent))
    assert any(each["error"] for each in sent)
