"""`trivet demo`: a primary dies under load, and the cluster recovers."""

import re
import subprocess

import pytest

from tests.support.processes import TRIVET

pytestmark = pytest.mark.long


def run_demo(*options):
    command = [*TRIVET, "demo", "--seed", "2", *options]
    # Without setsid(), Linux's autogroup scheduling makes the demo share its CPU time with all workers of pytest.
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=300, start_new_session=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done


@pytest.mark.release
def test_the_demo_heals_and_says_so() -> None:
    done = run_demo("--no-sync")
    assert "HEALED: all 16384 slots serve again" in done.stdout
    healed = re.search(r"first successful write on that shard +(\d+\.\d+) s", done.stdout)
    assert healed is not None
    # A silent node counts as down after one second, so a failover cannot be faster. On an idle machine the cluster
    # recovers within two seconds. On a busy one the test allows more.
    assert 0.9 < float(healed[1]) <= 10.0, done.stdout
    lost = re.search(r"acknowledged writes lost +(\d+) of (\d+)", done.stdout)
    assert lost is not None
    assert int(lost[2]) > 100
    assert "+switch-master" in done.stdout


def test_by_default_no_operation_fails_and_the_count_is_exact() -> None:
    done = run_demo()
    assert "+switch-master" in done.stdout
    assert re.search(r"operations that failed +0\n", done.stdout), done.stdout
    assert re.search(r"increments that the counters show +(\d{3,}) of \1\n", done.stdout), done.stdout
