"""No test is dropped: each belongs to a stage, and a make target runs each stage."""

import itertools
import json
import os
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests import run, tiers, timing
from tests.tiers import Stage

TESTS = Path(__file__).parent
FILES = sorted(path.relative_to(TESTS).as_posix() for path in TESTS.rglob("test_*.py"))
GATE = {Stage.QUICK, Stage.LONG, Stage.COMPILED, Stage.CONTAINERS}
COLLECT = """
import json, sys, pytest

class Listing:
    def pytest_collection_finish(self, session):
        with open(sys.argv[1], "w") as file:
            json.dump({item.nodeid: [marker.name for marker in item.iter_markers()] for item in session.items}, file)

sys.exit(pytest.main(["--collect-only", "-qqq", *sys.argv[2:]], [Listing()]))
"""


def collect(directory, *options):
    """Return the markers of each test that pytest would run, by the test's ID without "tests/"."""
    command = [sys.executable, "-c", COLLECT, directory / "tests.json", *options]
    environment = os.environ | {"TRIVET_PART": "4", "PYTHONHASHSEED": "0"}
    done = subprocess.run(command, cwd=TESTS.parent, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    listed = json.loads((directory / "tests.json").read_text())
    return {name.removeprefix("tests/"): set(markers) for name, markers in listed.items()}


def test_each_test_has_a_stage_of_its_tier_whatever_its_markers():
    choices = [set(each) for count in range(5) for each in itertools.combinations(tiers.MARKERS, count)]
    for path, choice in itertools.product(FILES, choices):
        markers = choice | tiers.file_markers(path)
        stages = tiers.stages_of(path, markers)
        assert stages - {Stage.BENCHMARKS, Stage.OTHER_PYTHON}, (path, markers)
        assert bool(stages & GATE) == ("release" not in markers), (path, markers)


@pytest.fixture
def started(monkeypatch):
    """The stages that all tiers have started so far, each with its command. Nothing runs."""
    commands = []

    def step(self, name, *command, **variables):
        text = " ".join(map(str, command))
        commands.extend((stage, text) for stage in re.findall(r"--stage=(\S+)", text))
        self.results.append(run.Result(name, True, 0, 0))
        return True

    monkeypatch.setattr(run.Run, "step", step)
    monkeypatch.setattr(run, "install_compiled_if_possible", lambda other: other.step(run.INSTALLATION))
    for name in ("install_site_builder", "build_image", "promtool.find_promtool", "tools.install_from_conda"):
        monkeypatch.setattr(f"tests.run.{name}", lambda *_: True)
    monkeypatch.setattr("tests.support.kubernetes.kubernetes_problem", lambda: None)
    return commands


def test_the_tiers_run_each_stage_once(started):
    for tier, expected in ((run.quick_tier, [Stage.QUICK]), (run.long_tier, GATE), (run.release_tier, Stage)):
        tier(run.Run({}))
        assert sorted(stage for stage, _ in started) == sorted(expected)


@pytest.mark.parametrize(("second", "ran", "status"), [("heavy", ["machines", "heavy"], 0), ("quick", ["machines"], 1)])
def test_chosen_stages_run_alone_and_must_be_in_the_tier(started, monkeypatch, tmp_path, *, second, ran, status):
    monkeypatch.setattr("tests.timing.DIRECTORY", tmp_path)
    for name in ("find_redis", "continue_in_environment"):
        monkeypatch.setattr(run, name, lambda _: None)
    monkeypatch.setattr(sys, "argv", ["run.py", "--only=release", "--stage=machines", f"--stage={second}"])
    assert run.main() == status
    assert [stage for stage, _ in started] == ran


def test_the_stage_of_the_heavy_work_has_no_parallel_workers(started):
    path = "operation/test_heavy_work.py"
    [stage] = tiers.stages_of(path, tiers.file_markers(path))
    run.release_tier(run.Run({}))
    assert "--numprocesses" not in dict(started)[stage]


def test_a_failed_step_fails_the_run_also_in_the_background(monkeypatch, tmp_path, capsys):
    monkeypatch.setattr("tests.timing.DIRECTORY", tmp_path)
    steps = run.Run(dict(os.environ))
    with steps.in_background(lambda other: other.step("bad", "sh", "-c", "echo the reason >&2; exit 3")):
        assert steps.step("good", "true")
    assert steps.conclude("part") == 1
    assert "=== bad\nthe reason\n" in capsys.readouterr().out
    names = [line.split("\t")[2] for line in (tmp_path / "part-steps.tsv").read_text().splitlines()]
    assert names == ["name", "good", "bad (in the background)", "in all"]


@pytest.mark.parametrize(("share", "is_over"), [(0.5, False), (1.5, True)])
def test_the_summary_shows_a_tier_against_its_budget(monkeypatch, tmp_path, capsys, share, is_over):
    cpu_s = 1000
    monkeypatch.setattr("tests.timing.DIRECTORY", tmp_path)
    monkeypatch.setattr("tests.timing.machine_cpu_s", lambda: cpu_s)
    steps = run.Run({})
    with steps.tier("quick"):
        cpu_s += share * tiers.BUDGETS_CPU_S["quick"]
    assert steps.conclude("quick") == 0
    output = capsys.readouterr().out
    assert f" {share:.0%} of its budget" in output
    assert ("OVER BUDGET" in output) == is_over


def test_the_long_tier_checks_lint_and_types(started):
    steps = run.Run({})
    run.long_tier(steps)
    assert all(map(steps.has_passed, ("ruff format", "ruff check", "mypy --strict", "layers")))


def test_a_call_that_runs_no_test_keeps_the_times_of_its_stage(monkeypatch, tmp_path):
    monkeypatch.setattr("tests.timing.DIRECTORY", tmp_path)
    times = timing.Times(Stage.QUICK)
    times.pytest_runtest_logreport(SimpleNamespace(nodeid="a.py::test", fspath="a.py", duration=2, cpu_s=1))
    times.pytest_terminal_summary(None)
    timing.Times(Stage.QUICK).pytest_terminal_summary(None)
    assert (tmp_path / "quick-files.tsv").read_text().splitlines()[1:] == ["2.00\t1.00\ta.py"]
    assert (tmp_path / "quick-tests.tsv").read_text().splitlines()[1:] == ["2.00\t1.00\ta.py::test"]


def test_a_file_has_its_own_markers_and_those_of_its_directory():
    assert "long" in tiers.file_markers("client/test_scans.py")
    assert "long" in tiers.file_markers("interop/test_snapshots.py")
    assert "long" not in tiers.file_markers("interop/test_clients.py")
    assert tiers.file_markers("test_tiers.py") == set()
    assert all((TESTS / each).is_dir() for each in itertools.chain(tiers.COMPILED, *tiers.DIRECTORIES.values()))


def test_outside_the_unit_tests_only_the_listed_files_are_quick():
    quick = {path for path in FILES if Stage.QUICK in tiers.stages_of(path, tiers.file_markers(path))}
    assert {path for path in quick if not path.startswith(("unit/", "test_"))} == tiers.QUICK_FILES


@pytest.mark.release
def test_the_stages_together_collect_all_tests(tmp_path):
    """A stage does not import all files, and that must not change the markers or cases of the others."""
    expected = defaultdict(set)
    for name, markers in collect(tmp_path).items():
        for stage in tiers.stages_of(name.partition("::")[0], markers):
            expected[stage].add(name)
    for stage in Stage:
        assert set(collect(tmp_path, f"--stage={stage}")) == expected[stage], stage


def test_a_marker_inside_a_string_is_not_one_of_the_file(tmp_path):
    path = tmp_path / "test_plugin.py"
    path.write_text("pytestmark = pytest.mark.long\nSUITE = '''\npytestmark = pytest.mark.skip\n'''\n")
    assert tiers.file_markers(str(path)) == {"long"}
