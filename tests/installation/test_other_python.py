"""The tests that depend on the inner workings of Python also pass on a newer one."""

import subprocess

import pytest

from tests.support.tools import OTHER_PYTHON, ROOT, conda_program, machine_environment

pytestmark = [pytest.mark.release, pytest.mark.timeout(1800)]

# The simulation of applications replaces parts of Python, and the node steers the garbage collector.
TESTS = (
    "tests/simulation/application",
    "tests/processes/deploy/pytest_plugin/test_verdicts.py",
    "tests/unit/node/shell/test_garbage.py",
)


def test_on_a_newer_python(tmp_path):
    # The environment stays, so that the next run need not install it again.
    environment = ROOT / ".venv-other-python"
    python = environment / "bin/python"
    variables = {name: value for name, value in machine_environment().items() if not name.startswith("PYTEST_")}
    for command in (
        [conda_program(*OTHER_PYTHON), "-m", "venv", environment],
        [python, "-m", "pip", "install", "--quiet", "--no-compile", "--editable", ".[test]"],
        [python, "-m", "pytest", "-q", "-pno:cacheprovider", f"--basetemp={tmp_path}/t", "--up-to=long", *TESTS],
    ):
        done = subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
    assert " passed" in done.stdout
