"""The training of a tuned build runs on this build, too. tests/installation/ checks that the compiler uses it."""

import re
import sys
import tomllib

import pytest

from tests.support.tools import ROOT
from trivet_deploy.internal.bench.cases import held_out_cases, leading_cases, standard_cases
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.libraries.loads import LIBRARIES
from trivet_deploy.internal.bench.replication import replication_cases
from trivet_deploy.internal.bench.servers import node_command, running
from trivet_deploy.internal.bench.training.lessons import LESSONS, School

pytestmark = pytest.mark.long


@pytest.mark.release
def test_a_lesson_gets_no_error_and_its_servers_exit_normally(tmp_path):
    LESSONS["commands"](School(tmp_path, 0.02))
    assert any("ready to exit" in log.read_text() for log in tmp_path.glob("node*.log"))


@pytest.mark.release
def test_a_server_that_could_not_write_its_profile_fails_the_training(tmp_path):
    with running("node", node_command(sys.executable), tmp_path) as server:
        server.process.kill()
        server.process.wait()
        with pytest.raises(BenchError, match="node has ended with status -9"):
            server.shut_down()


def test_a_tuned_build_installs_the_trained_libraries_and_not_the_three_others():
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    trained = {module for load in LIBRARIES if not load.is_held_out for module in load.needs}
    assert {re.split("[<=>]", line)[0] for line in extras["training"]} == trained
    assert set(extras["training"]) < set(extras["libraries"])
    assert [load.name for load in LIBRARIES if load.is_held_out] == ["rq", "dramatiq", "django-cacheops"]


def test_no_held_out_case_has_the_command_and_the_data_of_a_trained_one():
    trained = {(case.words[0], case.data) for case in (*leading_cases(1), *standard_cases(1), *replication_cases(1))}
    assert trained.isdisjoint((case.words[0], case.data) for case in held_out_cases(1))
