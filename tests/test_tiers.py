"""No test is dropped: each belongs to a stage, and a make target runs each stage."""

import functools
import itertools
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests import run, tiers, timing

TESTS = Path(__file__).parent
FILES = sorted(path.relative_to(TESTS).as_posix() for path in TESTS.rglob("test_*.py"))
COLLECT = """
import json, sys, pytest
from tests.tiers import traits_of

class Listing:
    def pytest_collection_finish(self, session):
        with open(sys.argv[1], "w") as file:
            json.dump({item.nodeid: list(traits_of(item)) for item in session.items}, file)

sys.exit(pytest.main(["--collect-only", "-qqq"], [Listing()]))
"""


def collect(directory):
    """Return the traits of each test that pytest would run, by the test's ID without "tests/"."""
    command = [sys.executable, "-c", COLLECT, directory / "tests.json"]
    environment = os.environ | {"PYTHONHASHSEED": "0"}
    done = subprocess.run(command, cwd=TESTS.parent, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    listed = json.loads((directory / "tests.json").read_text())
    return {name.removeprefix("tests/"): set(traits) for name, traits in listed.items()}


@pytest.mark.parametrize(
    ("markers", "tier"),
    [
        ({"interpreted"}, "quick"),
        ({"alone"}, "release"),
        ({"long"}, "long"),
        ({"release"}, "release"),
        ({"long", "release"}, "release"),
    ],
)
def test_the_latest_marker_gives_the_tier(markers, tier):
    assert tiers.tier_of(markers) == tier


def test_the_gate_runs_each_of_its_tests_once():
    traits = ("interpreted", "alone", "time_limit")
    choices = [set(each) for count in range(4) for each in itertools.combinations(traits, count)]
    for path, marker, choice in itertools.product(("client/", "docker/", *tiers.COMPILED), tiers.TIERS, choices):
        stages, tier = tiers.stages_of(path, {marker, *choice}), tiers.tier_of({marker, *choice})
        assert stages.intersection(run.TIERS[tier])
        assert len(stages.intersection(run.TIERS["quick"] + run.TIERS["long"])) == (tier in ("quick", "long"))


@pytest.fixture
def start(monkeypatch, tmp_path):
    """A function that returns the status of tests/run.py, and the commands of its steps by name. Nothing runs."""
    monkeypatch.setattr("tests.timing.DIRECTORY", tmp_path)
    monkeypatch.setattr(run, "install_compiled", lambda other: other.step(run.INSTALLATION))
    for name in (
        "install_site_builder",
        "build_image",
        "fetch_programs",
        "find_redis",
        "prepare_for_containers",
        "continue_in_environment",
    ):
        monkeypatch.setattr(run, name, lambda *_: True)

    def start(*arguments, failing=""):
        commands = {}

        def step(self, name, *command, **variables):
            assert name.removeprefix("tests: ") not in commands
            commands[name.removeprefix("tests: ")] = " ".join(map(str, command))
            self.results.append(run.Result(name, name != failing, 0, 0))

        monkeypatch.setattr(run.Run, "step", step)
        monkeypatch.setattr(sys, "argv", ["run.py", *arguments])
        return run.main(), commands

    return start


def test_the_tiers_run_each_stage_once(start):
    status, commands = start(*tiers.TIERS)
    assert status == 0
    assert commands.keys() >= {"ruff format", "ruff check", "mypy --strict", "layers", "site", "fuzzing", "soak"}
    for stage in tiers.STAGES:
        assert f"--stage={stage}" in commands[stage]
        assert ("--numprocesses" in commands[stage]) != stage.endswith(("-alone", "-containers"))
        assert commands[stage].startswith(str(run.COMPILED if stage.endswith("-compiled") else run.BIN))


@pytest.mark.parametrize(("workflow", "names"), [("ci", ["quick", "long"]), ("weekly", ["release"])])
def test_the_workflows_run_all_stages(workflow, names):
    [jobs] = re.findall(r"stages: '(.*)'", (run.ROOT / f".github/workflows/{workflow}.yml").read_text())
    assert sorted(" ".join(json.loads(jobs)).split()) == sorted(stage for name in names for stage in run.TIERS[name])


def test_a_run_resumes_with_what_has_failed_or_not_run(start):
    assert start("long", failing="tests: long-compiled")[0] == 1
    status, commands = start("long", "release", "--resume", failing="tests: release-alone")
    release = {"mypy for darwin", "mypy for win32", *run.TIERS["release"]} - {"other-systems"}
    assert (status, set(commands)) == (1, {run.INSTALLATION, "long-compiled", *release})
    assert set(start("long", "release", "--resume")[1]) == {"release-alone"}
    assert start("long", "release", "--resume") == (0, {})


def test_neither_an_earlier_run_nor_an_area_nor_a_failed_build_counts_as_passed(start):
    everything = set(start("long")[1])
    start("quick", failing="tests: quick")
    start("long", "--area=proxy")
    assert start("long-compiled", failing=run.INSTALLATION)[0] == 1
    assert set(start("long", "--resume")[1]) == everything


def test_without_a_compiler_a_tier_does_what_it_can_but_a_soak_test_fails(start, monkeypatch):
    monkeypatch.setattr(run, "install_compiled", lambda _: None)
    monkeypatch.setattr(run, "IN_CI", False)
    timing.PassedTests.path_of("long-compiled").write_text("passed interpreted\n")
    status, commands = start("long", "--resume")
    assert status == 0 and commands["long-compiled"].startswith(str(run.BIN))
    assert not timing.PassedTests.of("long-compiled")
    assert start("soak") == (1, {})


@pytest.mark.parametrize("arguments", [["quik"], ["area"], ["area", "--area=teapot"]])
def test_an_unknown_stage_or_area_is_refused(start, arguments):
    with pytest.raises(SystemExit, match="2"):
        start(*arguments)


def test_a_skipped_test_has_not_passed(monkeypatch, tmp_path):
    monkeypatch.setattr("tests.timing.DIRECTORY", tmp_path)
    record = timing.PassedTests("quick", resumes=False)
    for name in ("passed", "skipped"):
        for when, outcome in (("setup", name), ("teardown", "passed")):
            record.pytest_runtest_logreport(pytest.TestReport(name, ("", 0, ""), {}, outcome, None, when))
    assert timing.PassedTests.of("quick") == {"passed"}


def test_an_area_is_a_word_in_the_path_or_the_name():
    assert tiers.is_in_area("proxy", "unit/proxy/test_tunnel.py")
    assert tiers.is_in_area("proxy", "support/proxies.py")
    assert tiers.is_in_area("proxy", "client/test_single.py", "test_behind_a_proxy")
    assert not tiers.is_in_area("proxy", "client/test_single.py", "test_proximity")
    assert not tiers.is_in_area("proxy", "unit/wire/test_slots.py")


@pytest.mark.release
def test_a_stage_resumes_with_the_files_that_have_not_passed(tmp_path):
    copy = tmp_path / "tests"
    shutil.copytree(TESTS / "support", copy / "support")
    for name in ("conftest.py", "tiers.py", "timing.py"):
        shutil.copy(TESTS / name, copy)
    (copy / "test_good.py").write_text("def test_it(): pass")
    (copy / "test_bad.py").write_text("def test_first(): pass\ndef test_it(): open('mended').close()")

    def summary(*options):
        command = [sys.executable, *run.PYTEST, "tests", "--stage=quick", *options]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout

    assert "1 failed, 2 passed in" in summary("-n1")
    assert "1 failed, 1 passed, 1 deselected in" in summary("--resume")
    (tmp_path / "mended").touch()
    assert "\n2 passed in" in summary("--resume", "-n1")
    assert "\n3 passed in" in summary()


def test_a_failed_step_fails_the_run_also_in_the_background(monkeypatch, tmp_path, capsys):
    monkeypatch.setattr("tests.timing.DIRECTORY", tmp_path)
    steps = run.Run(dict(os.environ))
    with steps.in_background(lambda other: other.step("bad", "sh", "-c", "echo the reason >&2; exit 3")):
        assert steps.step("good", "true")
    assert steps.conclude("part") == 1
    assert "=== bad\nthe reason\n" in capsys.readouterr().out
    names = [line.split("\t")[2] for line in (tmp_path / "part-steps.tsv").read_text().splitlines()]
    assert names == ["name", "good", "bad (in the background)", "in all"]


@pytest.mark.parametrize(("budget_s", "is_over"), [(3600, False), (-1, True)])
def test_the_summary_warns_of_a_tier_over_its_budget(start, monkeypatch, capsys, budget_s, is_over):
    monkeypatch.setitem(run.BUDGETS_S, "quick", budget_s)
    assert start()[0] == 0
    assert ("OVER BUDGET" in capsys.readouterr().out) == is_over


def test_a_call_that_runs_no_test_keeps_the_times_of_its_stage(monkeypatch, tmp_path):
    monkeypatch.setattr("tests.timing.DIRECTORY", tmp_path)
    times = timing.Times("quick")
    times.pytest_runtest_logreport(SimpleNamespace(nodeid="a.py::test", fspath="a.py", duration=2, cpu_s=1))
    times.pytest_terminal_summary(None)
    timing.Times("quick").pytest_terminal_summary(None)
    assert (tmp_path / "quick-files.tsv").read_text().splitlines()[1:] == ["2.00\t1.00\ta.py"]
    assert (tmp_path / "quick-tests.tsv").read_text().splitlines()[1:] == ["2.00\t1.00\ta.py::test"]


def test_the_compiled_directories_exist():
    assert all((TESTS / each).is_dir() for each in tiers.COMPILED)


def test_a_failed_stage_with_containers_fails_the_run_and_is_repeated(start):
    assert start("long", failing="tests: long-containers")[0] == 1
    assert set(start("long", "--resume")[1]) == {run.INSTALLATION, "long-containers"}


def test_a_step_after_an_interruption_has_not_passed():
    steps = run.Run(dict(os.environ))
    steps.stop()
    steps.step("late", "true")
    assert [each.has_passed for each in steps.results] == [False]


def test_no_quick_test_needs_containers():
    assert [
        path for path in FILES if path.startswith(tiers.CONTAINERS) and "quick" in tiers.possible_stages(path)
    ] == []


@pytest.mark.release
def test_the_stages_together_collect_all_tests(tmp_path):
    """A stage does not import all files, and must not lose a test by that."""
    possible_stages = functools.cache(tiers.possible_stages)
    for name, traits in collect(tmp_path).items():
        path = name.partition("::")[0]
        assert tiers.stages_of(path, traits) <= possible_stages(path), name


def test_a_marker_inside_a_string_is_not_one_of_the_file(tmp_path):
    path = tmp_path / "test_plugin.py"
    path.write_text("pytestmark = pytest.mark.long\nSUITE = '''\npytestmark = pytest.mark.skip\n'''\n")
    assert tiers.file_markers(str(path)) == {"long"}
