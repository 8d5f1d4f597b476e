"""Faults of the standard drill against applications/habits.py. Each bug shows, and its twin gets a plain pass."""

import json
import shlex
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.support.manual import run_block

APPLICATIONS = Path(__file__).with_name("applications")
ENDPOINT = ("endpoint-resets", "endpoint-refuses", "endpoint-silent", "endpoint-read-only")
SINGLE = ("restart-everything", "pause-everything", "restart-empty")
FAILED = "application failed"


@pytest.fixture
def drill(tmp_path):
    def one(application, fault, options):
        """Return the verdict, and the object `application` of the JSON report."""
        directory = tmp_path / application.replace(" ", "-")
        skipped = [f"--skip={each}" for each in (ENDPOINT if fault in ENDPOINT else SINGLE) if each != fault]
        layout = [] if fault in ENDPOINT else ["--no-cluster", "--replicas=0"]
        # An application that never recovers is watched until the limit. A twin has time for a stalled machine.
        limit = "--recovery-timeout=" + ("6" if application.split()[1] in ("broken", "60") else "20")
        files = [f"--report={directory}", f"--junit={directory}/drills.xml"]
        words = [
            "--run",
            f"python habits.py {application}",
            "--outage=4",
            "--learn=3",
            limit,
            *skipped,
            *layout,
            *files,
        ]
        output = run_block(f"trivet drill {shlex.join(words)} {options}; echo $?", APPLICATIONS, check=False)
        sys.stdout.write(output)
        (report,) = directory.glob("*.json")
        verdict = ElementTree.parse(directory / "drills.xml").findtext("*/*/system-out").partition(", seed")[0]
        assert int(output.split()[-1]) == (not verdict.startswith("passed"))
        return verdict, json.loads(report.read_text())["application"]

    def side_by_side(name, variants, fault, options=""):
        with ThreadPoolExecutor() as pool:
            return list(pool.map(lambda variant: one(f"{name} {variant}", fault, options), variants))

    return side_by_side


@pytest.mark.long
@pytest.mark.release(but_first=1)
@pytest.mark.parametrize(
    ("name", "fault", "options", "cause", "missing"),
    [
        ("consumer", "restart-empty", "", "lost-data", "XREADGROUP orders"),
        ("subscriber", "endpoint-silent", "", "no-timeout", "subscription to news"),
        ("pool", "endpoint-read-only", "--probe /", "old-primary", "INCRBY visits"),
        ("transaction", "endpoint-resets", "", "missing-script", "script "),
    ],
)
def test_a_bug_fails_with_its_cause(drill, *, name, fault, options, cause, missing):
    (verdict, broken), (twin, _) = drill(name, ["broken", "sound"], fault, options)
    assert (verdict, broken["cause"], twin) == (FAILED, cause, "passed")
    assert [each["name"].startswith(missing) for each in broken["missing"]] == [True]


@pytest.mark.release
@pytest.mark.parametrize(
    ("name", "options", "but", "note"),
    [
        ("worker", "", "retries without a pause", "failed attempts in"),
        ("mailer", "--probe /", "writes multiplied", "It sends RPUSH mails"),
    ],
)
def test_traffic_beyond_the_usual_gets_a_but(drill, name, options, but, note):
    (verdict, broken), (twin, _) = drill(name, ["broken", "sound"], "endpoint-resets", options)
    assert (verdict, twin) == (f"passed, but {but}", "passed")
    assert note in broken["notes"][0]


@pytest.mark.release
@pytest.mark.parametrize(
    ("name", "variant", "fault", "options"),
    [
        pytest.param("subscriber", "keepalive", "endpoint-silent", "", marks=pytest.mark.linux("socket filters")),
        ("sessions", "sound", "endpoint-resets", "--probe /"),
    ],
)
def test_the_drill_does_not_cause_a_failure(drill, name, variant, fault, options):
    assert drill(name, [variant], fault, options)[0][0] == "passed"


@pytest.mark.release
def test_what_an_empty_server_explains_is_named_but_no_failure(drill):
    ((verdict, judgement),) = drill("stored", ["sound"], "restart-empty", "--probe / --check false")
    assert verdict == "passed, but only partly tested"
    remarks = " ".join(judgement["remarks"])
    assert all(each in remarks for each in ("The check ended with status 1", "HTTP 302", "INCRBY done did not return"))


@pytest.mark.release
def test_a_circuit_breaker_needs_a_longer_watch(drill):
    (verdict, long), (short, _) = drill("breaker", ["60", "12"], "endpoint-resets", "--probe /")
    assert (verdict, long["cause"], short) == (FAILED, "stays-away", "passed")
    assert "within 6 s" in long["failures"][0]
    assert "--recovery-timeout" in long["remedy"]
    assert "thread" not in long["explanation"] + long["remedy"]


@pytest.mark.release
def test_the_error_that_has_ended_a_thread_is_the_cause(drill):
    (verdict, broken), (twin, _) = drill("fragile", ["broken", "sound"], "endpoint-read-only", "--must-work /")
    assert (verdict, broken["cause"], twin) == (FAILED, "gave-up", "passed")
    assert broken["explanation"].startswith("it stops after this error: ReadOnlyError: You can't write")
