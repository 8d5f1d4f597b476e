"""The example of a worker in docs/seeds.md."""

import re
import sys

import pytest

from tests.support.manual import examples
from tests.support.pytest_project import PytestProject

pytestmark = pytest.mark.long


def test_the_crash_of_a_worker_is_found_and_told(tmp_path):
    (program,) = examples("docs/seeds.md", "python", "Crash your application")
    (printed,) = examples("docs/seeds.md", "text", "Crash your application")
    project = PytestProject(tmp_path)
    (project.folder / "test_visits.py").write_text(program)
    output = project.run_command(sys.executable, "-m", "pytest", "test_visits.py")
    # Any change of the servers can move a line by a millisecond.
    assert re.sub(r"\d+\.\d{3} s", "", printed) in re.sub(r"\d+\.\d{3} s", "", output)
    assert "cannot be repeated" not in output
