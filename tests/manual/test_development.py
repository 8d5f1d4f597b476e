"""The commands and the scenario of docs/development.md run, with fewer seeds than the page asks for."""

import re

import pytest

from tests.support.manual import ROOT, Shell, examples
from tests.support.processes import require_redis_server

pytestmark = pytest.mark.long


@pytest.fixture
def in_clone(tmp_path):
    """Return a function that runs commands in the project's directory. `only` selects tests, as pytest's -k does."""

    def run(commands, only=""):
        options = f"-p no:cacheprovider --basetemp '{tmp_path}/inner' -k '{only}'"
        return Shell(tmp_path, PYTEST_ADDOPTS=options).run(f"cd '{ROOT}'\n{commands}")

    return run


def replaced(text, old, new):
    assert old in text
    return text.replace(old, new)


def test_one_file_of_tests(in_clone):
    [command] = examples("docs/development.md", "sh", "Set-up")
    assert re.search(r"= \d+ passed", in_clone(command))


@pytest.mark.release
def test_more_random_cases(in_clone):
    require_redis_server()
    [block] = examples("docs/development.md", "sh", "Tests")
    commands, histories, recipes = block.splitlines()
    assert " 0 sequences differ" in in_clone(replaced(commands, "1000-2000", "1000-1001"))
    assert "= 6 passed" in in_clone(replaced(histories, "=200", "=2"), only="test_no_history_changes_the_data")
    assert "= 1 passed" in in_clone(replaced(recipes, "seeds 100", "seeds 1"), only="test_with_one_server")


def test_simulate(tmp_path):
    [block] = examples("docs/development.md", "sh", "Simulation")
    for_a_time, one_seed = block.splitlines()
    shell = Shell(tmp_path)
    # Fresh seeds would make the result depend on chance.
    output = shell.run(replaced(for_a_time, "--seconds 60", "--seconds 60 --seed 0 --seeds 1"))
    assert re.search(r"\b1 seed\b.*, 0 failed", output), output
    assert "Timeline, in seconds" in shell.run(one_seed)


def test_the_scenario(tmp_path, in_clone):
    [scenario] = examples("docs/development.md", "python")
    file = tmp_path / "test_scenario.py"
    file.write_text(scenario)
    assert "= 1 passed" in in_clone(f"python -m pytest -p tests.simulation.conftest '{file}'")
