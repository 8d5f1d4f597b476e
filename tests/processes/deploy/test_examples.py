"""The examples of the README and docs/testing.md, the example application, and its workflow do what they say."""

import importlib.metadata
import os
import shlex
import shutil
import sys
from pathlib import Path
from unittest.mock import patch

import pytest
import yaml

from tests.support.manual import ROOT, examples
from tests.support.pytest_project import PytestProject
from tests.support.without_linux import WITHOUT_LINUX

pytestmark = pytest.mark.long


@pytest.fixture
def project(tmp_path: Path) -> PytestProject:
    return PytestProject(tmp_path)


@pytest.mark.parametrize(
    ("server", "variables"),
    [
        pytest.param("trivet", {}, id="this system"),
        pytest.param("trivet", WITHOUT_LINUX, id="without Linux", marks=pytest.mark.release),
        pytest.param("redis-server", {}, id="Redis", marks=[pytest.mark.release, pytest.mark.needs("redis-server")]),
    ],
)
def test_the_first_test_of_the_documentation_passes(tmp_path: Path, server: str, variables: dict[str, str]) -> None:
    with patch.dict(os.environ, variables):
        project = PytestProject(tmp_path)
    (test,) = examples("README.md", "python", "Break a cluster in your own tests")
    assert examples("docs/testing.md", "python", "A first test") == [test]
    test += f"    assert trivet_cluster.backend.name == {server!r}\n"
    (commands,) = examples("docs/testing.md", "sh", "Which form to use")
    shown = {words[-1]: words[1:] for words in map(str.split, commands.splitlines())}
    assert shown.keys() == {"embedded", "redis-server"}
    assert "1 passed" in project.run(test, *shown.get(server, ["--trivet-server", server]))


def test_the_examples_of_faults_pass_after_a_test_that_leaves_no_memory(project: PytestProject) -> None:
    tests = examples("docs/testing.md", "python", "Lose a reply", "Skip an hour")
    careless = "def test_careless(trivet_cluster): RedisCluster.from_url(trivet_cluster.url).config_set('maxmemory', 1)"
    assert "3 passed" in project.run(
        "\n".join([careless, *tests]), "--trivet-down-after-ms", "10000", "--trivet-server", "simulated"
    )


@pytest.mark.release
def test_the_example_of_the_proxy_passes(project: PytestProject) -> None:
    (test,) = examples("docs/testing.md", "python", "Behind the proxy")
    assert "1 passed" in project.run(test, "--trivet-server", "simulated")
    unmarked = "def test_url(trivet_sentinels): assert trivet_sentinels.proxy_url"
    assert "1 passed" in project.run(unmarked, "--trivet-server", "simulated", "--trivet-proxy")


@pytest.mark.release
def test_the_examples_of_markers_pass(project: PytestProject) -> None:
    tests = examples("docs/testing.md", "python", "Fixtures", "Embedded servers")
    assert "2 passed" in project.run("\n".join(tests))


@pytest.mark.release
def test_the_examples_without_pytest_work(project: PytestProject) -> None:
    cluster, store = examples("docs/testing.md", "python", "Without pytest", "A store for a script or a notebook")
    output = project.run_command(sys.executable, "-c", cluster)
    assert output.startswith("redis://127.0.0.1:")
    assert output.count("Node(") == 6
    assert project.run_command(sys.executable, "-c", store + store).split() == ["1", "2"]
    assert (project.folder / "data/dump.rdb").is_file()


@pytest.mark.release
def test_the_commands_of_the_example_workflow_succeed(project: PytestProject) -> None:
    workflow = yaml.safe_load((ROOT / ".github/workflows/example.yml").read_text())
    steps = [step for step in workflow["jobs"]["test"]["steps"] if "run" in step]
    installation, test = (shlex.split(step["run"]) for step in steps)
    assert installation[:3] == ["pip", "install", ".[pytest]"]
    for package in ["trivet", *installation[3:]]:
        assert importlib.metadata.version(package)
    shutil.copytree(ROOT / steps[1]["working-directory"], project.folder, dirs_exist_ok=True)
    assert "3 passed" in project.run_command(*test)
