"""The drills of the README and of docs/drills.md."""

import re
import shutil

import pytest

from tests.support.manual import ROOT, Shell, examples

pytestmark = pytest.mark.long

ACTIVATION, ASYNCHRONOUS, SYNCHRONOUS = examples("README.md", "sh", "Run a failover drill")[0].splitlines()


def test_the_readme_and_the_guide_measure_losses_with_the_same_drill():
    assert ACTIVATION.startswith(". .venv/bin/activate ")
    (block,) = examples("docs/drills.md", "sh", "Measure what the servers lose")
    assert block.strip() == ASYNCHRONOUS.partition("#")[0].strip()


@pytest.mark.release
def test_the_standard_drill_gives_the_verdict_that_the_guide_shows(tmp_path):
    (commands,) = examples("docs/drills.md", "sh", "Your own application")
    (table,) = examples("docs/drills.md", "text", "Your own application")
    shutil.copytree(ROOT / "examples/shop", tmp_path / "examples/shop")
    with Shell(tmp_path) as shell:
        output = shell.run(commands, check=False)
    assert table in output
    assert "Limit timeouts and retries" in (tmp_path / "examples/shop/drills/index.html").read_text()


@pytest.mark.release
def test_the_synchronous_drill_passes(tmp_path):
    with Shell(tmp_path) as shell:
        assert "passed" in shell.run(SYNCHRONOUS)


def test_the_first_drill_writes_a_report(tmp_path):
    with Shell(tmp_path) as shell:
        # Lost writes give the status 1.
        output = shell.run(ASYNCHRONOUS, check=False)
    assert "partition-primary on processes" in output
    assert "cut off from most clients and 8 servers" in output
    assert re.search(r'class="badge fault">\d+<.*cut off', (tmp_path / "drills/index.html").read_text())
