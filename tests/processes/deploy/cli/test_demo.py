"""`trivet demo`: a primary dies under load, and the cluster recovers."""

import re
import subprocess
import sys
from xml.etree import ElementTree

import pytest

from tests.support.manual import ROOT
from tests.support.processes import TRIVET

pytestmark = pytest.mark.long


def run_demo(*options):
    command = [*TRIVET, "demo", "--seed", "2", *options]
    # Without setsid(), Linux's autogroup scheduling makes the demo share its CPU time with all workers of pytest.
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=300, start_new_session=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done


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
    increments = 0
    # The load lasts a fixed time, so a busy machine needs more than one run for this many.
    while increments < 100:
        done = run_demo()
        assert "+switch-master" in done.stdout
        assert re.search(r"operations that failed +0\n", done.stdout), done.stdout
        counted = re.search(r"increments that the counters show +([1-9]\d*) of \1\n", done.stdout)
        assert counted is not None, done.stdout
        increments += int(counted[1])


def lines_without_numbers(picture):
    rows = {}
    for text in ElementTree.parse(picture).iterfind(".//{*}text"):
        rows[text.get("y")] = rows.get(text.get("y"), "") + text.text
    return {" ".join(re.sub(r"\d+", "", row).split()) for row in rows.values()}


@pytest.mark.release
def test_the_picture_of_the_readme_shows_the_current_demo(tmp_path):
    drawn, committed = tmp_path / "demo.svg", ROOT / "docs/demo.svg"
    subprocess.run([sys.executable, ROOT / "docs/tools/demo_picture.py", drawn], check=True, timeout=300)
    # Events and errors differ from run to run.
    fixed = {line for line in lines_without_numbers(committed) if not line.startswith((". s ", "x "))}
    assert "HEALED: all slots serve again" in fixed
    assert fixed - lines_without_numbers(drawn) == set(), "run `make picture`"
    for picture in (drawn, committed):
        assert re.findall(r"[\w:]*/[\w/.]{4,}", re.sub(r"</\w+>", "", picture.read_text())) == [
            "http://www.w3.org/2000/svg"
        ]
