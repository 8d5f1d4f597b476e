"""`trivet drill --target docker`: a failover, and what a drill leaves behind."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.containers import require_docker
from tests.support.processes import TRIVET, wait_until
from trivet_deploy.drills.targets.kinds import TARGETS
from trivet_deploy.drills.targets.target import Ability
from trivet_deploy.errors import LocalServerError

pytestmark = pytest.mark.release

ROOT = Path(__file__).resolve().parents[2]


def test_no_replicated_write_is_lost_with_a_killed_primary() -> None:
    require_docker()
    command = [*TRIVET, "drill", "kill-primary", "--target", "docker", "--no-sync", "--wait", "--seed", "1"]
    report = ["--report", str(ROOT / "build/drills/docker-kill-primary")]
    done = subprocess.run([*command, *report], cwd=ROOT, capture_output=True, text=True, check=False, timeout=230)
    assert done.returncode == 0, done.stdout + done.stderr


def test_no_container_is_left_after_sigterm_during_the_start() -> None:
    require_docker()
    command = [sys.executable, "-m", "trivet_deploy.cli", "drill", "kill-primary", "--target", "docker"]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.DEVNULL) as drill:
        project = f"trivet-drill-{drill.pid}"
        wait_until(lambda: containers_of(project), 60.0, "a container has been created")
        drill.terminate()
        assert drill.wait(60) == 128 + signal.SIGTERM
    assert not containers_of(project)


def test_no_container_is_left_after_sigkill() -> None:
    require_docker()
    command = [sys.executable, "-m", "trivet_deploy.cli", "drill", "kill-primary", "--target", "docker"]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.DEVNULL) as drill:
        project = f"trivet-drill-{drill.pid}"
        wait_until(lambda: containers_of(project), 100.0, "a container has been created")
        drill.kill()
    wait_until(lambda: not containers_of(project), 120.0, "all containers have been removed")


def test_the_log_of_a_server_that_does_not_start_is_shown() -> None:
    require_docker()
    target = TARGETS["docker"].make({"no-such-setting": "1"}, Ability.NONE)
    try:
        with pytest.raises(LocalServerError, match=r"(?s)node-\d has ended during its start.*no-such-setting"):
            target.start()
    finally:
        target.close()


def containers_of(project: str) -> list[str]:
    command = ["docker", "ps", "--all", "--quiet", "--filter", f"label=com.docker.compose.project={project}"]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()
