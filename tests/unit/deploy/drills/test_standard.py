"""What the standard drill says about the faults that it has not run."""

from xml.etree import ElementTree

import pytest
from click.testing import CliRunner

from trivet_deploy.cli import drill as command
from trivet_deploy.cli import drill_runs
from trivet_deploy.drills.checkers.findings import evaluate
from trivet_deploy.drills.recording import ApplicationRecord, Recording
from trivet_deploy.drills.report import conclusion
from trivet_deploy.errors import LocalServerError


def passing(scenario, *_, **__):
    return evaluate(Recording(scenario.name, "test", 1, [(0, 16383)], application=ApplicationRecord()))


def test_a_pass_names_the_faults_that_the_servers_cannot_have(monkeypatch):
    monkeypatch.setattr(drill_runs, "try_drill", passing)
    monkeypatch.setattr(command, "possible_scenarios", lambda scenarios, *_: scenarios[2:])
    result = CliRunner().invoke(command.drill, "--run true --skip endpoint-resets")
    assert result.exit_code == 0
    assert result.output.endswith("passed, but only partly tested: endpoint-refuses, endpoint-silent could not run\n")


def test_junit_has_the_faults_that_were_left_out(monkeypatch, tmp_path):
    monkeypatch.setattr(drill_runs, "try_drill", lambda *_, **__: LocalServerError("the application does not start"))
    assert CliRunner().invoke(command.drill, ["--run", "true", "--junit", tmp_path / "drills.xml"]).exit_code == 1
    cases = ElementTree.parse(tmp_path / "drills.xml").iter("testcase")
    assert [case[0].tag for case in cases] == ["error", "skipped", "skipped", "skipped"]


@pytest.mark.parametrize(("load_per_processor", "is_named"), [(9, True), (7, False)])
def test_a_drill_names_an_overloaded_machine(monkeypatch, load_per_processor, is_named):
    monkeypatch.setattr(drill_runs, "try_drill", passing)
    monkeypatch.setattr(conclusion.os, "getloadavg", lambda: [load_per_processor * conclusion.os.cpu_count()])
    assert ("can change any verdict" in CliRunner().invoke(command.drill, ["--run", "true"]).output) == is_named


def test_the_last_line_repeats_the_doubt_of_a_fault(monkeypatch):
    monkeypatch.setattr(drill_runs, "try_drill", passing)
    monkeypatch.setattr(conclusion, "verdict", lambda _: "passed, but only partly tested")
    output = CliRunner().invoke(command.drill, ["--run", "true"]).output
    assert output.splitlines()[-1].startswith("passed, but only partly tested: ")
