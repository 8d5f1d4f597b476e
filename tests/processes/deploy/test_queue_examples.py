"""The examples with workers of rq and Celery do what they say."""

import shutil
import sys

import pytest

from tests.support.amount import scaled
from tests.support.manual import ROOT
from tests.support.pytest_project import PytestProject

pytestmark = pytest.mark.long


@pytest.mark.release
@pytest.mark.parametrize("library", ["rq", "celery"])
def test_a_crash_loses_an_order_unless_it_is_sent_again(tmp_path, library):
    project = PytestProject(tmp_path)
    shutil.copytree(ROOT / "examples/queues", project.folder, dirs_exist_ok=True)
    options = f"--trivet-seeds={scaled(9)}", "--show-capture=no"
    output = project.run_command(sys.executable, "-m", "pytest", f"test_{library}.py", *options)
    assert "1 failed, 1 passed" in output
    assert "work crashed" in output
    assert f"Replay: python -m pytest test_{library}.py::test_each_order_is_shipped --trivet-seed " in output
    assert "cannot be repeated" not in output
    assert "Traceback" not in output
