"""The drills of the README, the first of which is also the example of docs/drills.md."""

import re

import pytest

from tests.support.manual import Shell, examples

ACTIVATION, ASYNCHRONOUS, SYNCHRONOUS = examples("README.md", "sh", "Run a failover drill")[0].splitlines()


def test_the_readme_and_the_guide_begin_with_the_same_drill():
    assert ACTIVATION.startswith(". .venv/bin/activate ")
    assert examples("docs/drills.md", "sh") == [ASYNCHRONOUS.partition("#")[0].strip() + "\n"]


@pytest.mark.release
def test_the_synchronous_drill_passes(tmp_path):
    with Shell(tmp_path) as shell:
        assert "passed" in shell.run(SYNCHRONOUS)


@pytest.mark.release
def test_the_first_drill_writes_a_report(tmp_path):
    with Shell(tmp_path) as shell:
        # Lost writes give the status 1.
        output = shell.run(ASYNCHRONOUS, check=False)
    assert "partition-primary on processes" in output
    assert re.search(r'class="badge fault">\d+<.*cut off', (tmp_path / "drills/index.html").read_text())
