"""What the standard drill says about the faults that it has not run."""

import re
from xml.etree import ElementTree

import pytest
from click.testing import CliRunner

from trivet_deploy.cli import drill as command
from trivet_deploy.cli import drill_runs
from trivet_deploy.drills.checkers.findings import evaluate
from trivet_deploy.drills.recording import FAULT, ApplicationRecord, CommandRecord, Event, Line, Probe, Recording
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


def mixed(scenario, kind, *_, **__):
    """The first fault passes, the second has a hang, the third a failed check, and the fourth ends the application."""
    hang = [Probe(1, 11, "no response within 10 s", "/"), Probe(12, 12.1, "", "/")]
    crash = CommandRecord("app", 1, 5, output=[Line(4, "OSError: <b>[red]gone\x1b[2J")])
    application = {
        "endpoint-resets": ApplicationRecord(),
        "endpoint-refuses": ApplicationRecord(probes=hang, allowed_errors=None),
        "endpoint-silent": ApplicationRecord(check=CommandRecord("check", 1)),
        "endpoint-read-only": ApplicationRecord(run=crash),
    }[scenario.name]
    events = [Event(0.5, "node-1", FAULT, "killed")]
    recording = Recording(scenario.name, kind.name, 1, [(0, 16383)], ended_s=20, events=events, has_budget=True)
    recording.application, recording.outage_ended_s = application, 11
    return evaluate(recording)


WORST_FIRST = ["endpoint-read-only", "endpoint-silent", "endpoint-refuses"]


@pytest.mark.parametrize("verbose", [[], ["--verbose"]])
def test_the_last_screen_has_a_row_for_each_failure_with_the_worst_first(monkeypatch, verbose):
    monkeypatch.setattr(drill_runs, "try_drill", mixed)
    result = CliRunner().invoke(command.drill, ["--run", "true", *verbose])
    heading, *rows = (re.split("  +", line) for line in result.output.split("\n\n")[-2].splitlines())
    assert heading == ["fault", "how bad", "cause", "remedy"]
    assert [row[:2] for row in rows] == [
        [*pair] for pair in zip(WORST_FIRST, ["exited", "check failed", "hung for 10+ s"], strict=True)
    ]
    assert rows[2][2:] == ["requests wait for Redis", "Limit timeouts and retries (retry_timeout_s)."]
    assert ("likely cause: " in result.output) == bool(verbose)
    assert verbose or len(result.output.splitlines()) <= 14
    assert "one address" in result.output
    assert not re.search("with-endpoint|\x1b", result.output)
    assert result.exit_code == 1


def test_the_page_begins_with_the_worst_failure_and_files_keep_their_names(monkeypatch, tmp_path):
    monkeypatch.setattr(drill_runs, "try_drill", mixed)
    CliRunner().invoke(command.drill, ["--run", "true", "--report", tmp_path, "--junit", tmp_path / "drills.xml"])
    page = (tmp_path / "index.html").read_text()
    links = re.findall(r'<a href="#(.*?)">(.*?)</a>', page)
    assert links == re.findall(r'<section id="(.*?)">\n<h2>(.*?):', page)
    assert [name for _, name in links] == [*WORST_FIRST, "endpoint-resets"]
    assert not re.search("with-endpoint|worker|<b>\\[red", page)
    assert (tmp_path / "04-endpoint-read-only-no-cluster-with-endpoint.json").exists()
    assert 'classname="drill.no-cluster-with-endpoint"' in (tmp_path / "drills.xml").read_text()
