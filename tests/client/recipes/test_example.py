"""The tests of the application in examples/tickets pass."""

import shutil

import pytest

from tests.support.manual import examples
from tests.support.pytest_project import PytestProject
from tests.support.tools import ROOT

pytestmark = pytest.mark.long


@pytest.mark.release
@pytest.mark.one_form
def test_the_tickets_example(tmp_path):
    project = PytestProject(tmp_path)
    shutil.copytree(ROOT / "examples/tickets", project.folder / "examples/tickets")
    (command,) = examples("docs/recipes.md", "sh")
    output = project.run_command(*command.split())
    assert "4 passed" in output, output
    assert "ERROR" not in output, output
