"""Probes with a login, a method or a secret, and pages whose probes test nothing."""

import json
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.processes import TRIVET

APPLICATION = Path(__file__).parent / "applications/accounts.py"
ONE_FAULT = "--no-cluster --replicas 0 --skip restart-everything --skip restart-empty --learn 3 --probe-rate 6"
LOGIN = "--probe-header 'Cookie: sid=QuietOtterSession' --probe-header 'Authorization: Bearer PurpleHeronToken'"
ORDER = """--probe 'POST /orders {"password": "GreenFinch"}'"""


def drill(directory, bug, options):
    """Return the exit status, the output, and the judgement in the JSON report."""
    run = shlex.join([sys.executable, str(APPLICATION), bug])
    words = ["--run", run, "--report", ".", "--junit", "drills.xml", *shlex.split(f"{ONE_FAULT} {options}")]
    done = subprocess.run(
        [*TRIVET, "drill", *words], cwd=directory, capture_output=True, text=True, check=False, timeout=220
    )
    output = done.stdout + done.stderr
    sys.stdout.write(output)
    (report,) = directory.glob("*.json")
    return done.returncode, output, json.loads(report.read_text())["application"]


@pytest.mark.long
def test_a_session_lasts_and_no_secret_is_shown(tmp_path):
    options = f"--outage 2 {LOGIN} {ORDER} --probe '/account?access_token=AmberMoth&page=2'"
    status, output, judgement = drill(tmp_path, "sound", options)
    assert (status, output.splitlines()[-1]) == (0, "passed")
    assert [each["url"] for each in judgement["urls"]] == ["POST /orders", "/account?access_token=***&page=2"]
    everything = output + "".join(each.read_text() for each in tmp_path.iterdir())
    assert "GET session:***" in everything
    assert not [word for word in ("Otter", "Heron", "Finch", "Moth", "Badger") if word in everything]


@pytest.mark.release
def test_pages_that_only_redirect_or_never_use_redis_are_named(tmp_path):
    status, output, judgement = drill(tmp_path, "sound", f"--outage 2 {ORDER} --probe /account --probe /about")
    assert (status, output.splitlines()[-1]) == (0, "passed, but only partly tested: pause-everything")
    assert [each.partition(".")[0] for each in judgement["remarks"]] == [
        "/account only redirects (HTTP 302)",
        "/about has answered without asking Redis",
    ]
    assert all(each in output for each in judgement["remarks"])


@pytest.mark.release
def test_only_a_post_without_a_timeout_hangs(tmp_path):
    options = f"--outage 8 --probe-timeout 5 {LOGIN} {ORDER} --probe /account --must-work /about"
    status, _, judgement = drill(tmp_path, "no-timeout", options)
    assert (status, judgement["cause"], judgement["remarks"]) == (1, "hangs", [])
    assert [each["url"] for each in judgement["urls"] if each["hangs"]] == ["POST /orders"]
