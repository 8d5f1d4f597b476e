"""`trivet drill` on processes: with WAIT, no write is lost. The reports stay under build/drills.

`trivet drill all --no-sync --wait` checks the same for the other scenarios.
"""

import json
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.long

REPORTS = Path(__file__).resolve().parents[2] / "build/drills"


@pytest.mark.parametrize("scenario", ["kill-primary", pytest.param("rolling-restart", marks=pytest.mark.release)])
def test_no_replicated_write_is_lost(scenario: str) -> None:
    command = [sys.executable, "-m", "trivet_deploy.cli", "drill", scenario, "--no-sync", "--wait", "--seed", "1"]
    done = subprocess.run(
        [*command, "--report", str(REPORTS / f"processes-{scenario}")],
        capture_output=True,
        text=True,
        check=False,
        timeout=300,
    )
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.release
def test_a_primary_behind_redis_sentinel_takes_writes_beside_its_successor(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "trivet_deploy.cli", "drill", "partition-primary", "--target", "redis"]
    check = 'redis-cli -u "redis://${REDIS_SENTINELS%%,*}" sentinel master "$REDIS_SENTINEL_SERVICE" | grep quorum'
    done = subprocess.run(
        [*command, "--check", check, "--report", str(tmp_path)],
        capture_output=True,
        text=True,
        check=False,
        timeout=300,
    )
    assert "passed, but lost writes" in done.stdout, done.stdout + done.stderr
    assert json.loads(next(tmp_path.glob("*.json")).read_text())["double_primaries"]
