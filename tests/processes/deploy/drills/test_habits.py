"""Faults of the standard drill against applications/habits.py. Each bug shows, and its twin gets a plain pass."""

import json
import shlex
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.support.manual import run_block

pytestmark = pytest.mark.release

APPLICATIONS = Path(__file__).with_name("applications")
ENDPOINT = ("endpoint-resets", "endpoint-refuses", "endpoint-silent", "endpoint-read-only")
SINGLE = ("restart-everything", "pause-everything", "restart-empty")
FAILED = "application failed"


@pytest.fixture
def drill(tmp_path):
    def one(application, fault):
        """Return the verdict, and the object `application` of the JSON report."""
        directory = tmp_path / application.replace(" ", "-")
        skipped = [f"--skip={each}" for each in (ENDPOINT if fault in ENDPOINT else SINGLE) if each != fault]
        layout = [] if fault in ENDPOINT else ["--no-cluster", "--replicas=0"]
        # An application that never recovers is watched until the limit. A twin has time for a stalled machine.
        limit = "--recovery-timeout=" + ("6" if application.split()[1] == "broken" else "20")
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
        output = run_block(f"trivet drill {shlex.join(words)}; echo $?", APPLICATIONS, check=False)
        sys.stdout.write(output)
        (report,) = directory.glob("*.json")
        verdict = ElementTree.parse(directory / "drills.xml").findtext("*/*/system-out").partition(", seed")[0]
        assert int(output.split()[-1]) == (not verdict.startswith("passed"))
        return verdict, json.loads(report.read_text())["application"]

    def side_by_side(name, variants, fault):
        with ThreadPoolExecutor() as pool:
            return list(pool.map(lambda variant: one(f"{name} {variant}", fault), variants))

    return side_by_side


def test_a_consumer_must_create_its_group_again(drill):
    (verdict, broken), (twin, _) = drill("consumer", ["broken", "sound"], "restart-empty")
    assert (verdict, broken["cause"], twin) == (FAILED, "lost-data", "passed")
    assert [each["name"].startswith("XREADGROUP orders") for each in broken["missing"]] == [True]


@pytest.mark.linux("socket filters")
def test_a_subscriber_must_notice_silence_and_may_leave_that_to_tcp(drill):
    (verdict, broken), (twin, _) = drill("subscriber", ["broken", "keepalive"], "endpoint-silent")
    assert (verdict, broken["cause"], twin) == (FAILED, "no-timeout", "passed")
    assert [each["name"].startswith("subscription to news") for each in broken["missing"]] == [True]
