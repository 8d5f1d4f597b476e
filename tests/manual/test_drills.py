"""The example of docs/drills.md."""

import re

import pytest

from tests.support.manual import Shell, examples


@pytest.mark.release
def test_the_first_drill_writes_a_report(tmp_path):
    (commands,) = examples("docs/drills.md", "sh")
    with Shell(tmp_path) as shell:
        # Lost writes give the status 1.
        output = shell.run(commands, check=False)
    assert "partition-primary on processes" in output
    assert re.search(r'class="badge fault">\d+<.*cut off', (tmp_path / "drills/index.html").read_text())
