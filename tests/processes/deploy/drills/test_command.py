"""`trivet drill` without servers: the list, scenarios that a target cannot run, and drills that fail.

tests/interop runs the drills.
"""

import re
from collections.abc import Mapping
from pathlib import Path

import pytest
from click.testing import CliRunner

from trivet_deploy.cli.drill import drill
from trivet_deploy.drills.scenarios import SCENARIOS
from trivet_deploy.drills.targets.kinds import TARGETS, TargetKind, missing_ability
from trivet_deploy.drills.targets.target import Ability, Target
from trivet_deploy.errors import LocalServerError


def test_the_list_explains_every_scenario() -> None:
    result = CliRunner().invoke(drill, ["--list"], env={"COLUMNS": "80"})
    assert result.exit_code == 0
    blocks = re.split(r"\n(?=\S)", result.output.rstrip())
    assert [block.splitlines()[0].strip() for block in blocks] == [*SCENARIOS, "frameworks"]
    assert {len(block.splitlines()) - 1 for block in blocks} <= {1, 2}


@pytest.mark.parametrize(
    ("target", "scenario", "reason"),
    [
        ("redis", "kill-during-reshard", "it has only one primary"),
        ("redis-cluster", "partition-sentinels", "it has no sentinels"),
        ("docker", "slow-link", "its links cannot be cut one by one"),
        ("docker", "disk-full", "its processes share a disk"),
    ],
)
def test_a_target_says_why_it_cannot_run_a_scenario(target: str, scenario: str, reason: str) -> None:
    result = CliRunner().invoke(drill, [scenario, "--target", target])
    assert result.exit_code == 1
    assert f"{scenario} cannot run on {target}: {reason}" in " ".join(result.output.split())


@pytest.mark.linux("a full disk")
def test_trivet_processes_can_run_every_scenario() -> None:
    needs = {scenario.needs & ~(Ability.CLOCK | Ability.ENDPOINT | Ability.VOLATILE) for scenario in SCENARIOS.values()}
    assert {missing_ability(TARGETS["processes"], each) for each in needs} == {""}


@pytest.mark.long
@pytest.mark.parametrize("error", [LocalServerError("no server starts"), ValueError("a mistake")])
def test_a_drill_that_fails_does_not_stop_the_others(
    error: Exception, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    started = []

    def make(_kind: TargetKind, settings: Mapping[str, str], _needs: Ability) -> Target:
        started.append(settings)
        raise error

    monkeypatch.setattr(TargetKind, "make", make)
    result = CliRunner().invoke(drill, ["kill-primary", "pause-primary", "--report", str(tmp_path)])
    assert result.exit_code == 1
    assert len(started) == 2
    assert result.output.count(str(error)) >= 2
    assert "no result from 2 of 2 drills" in result.output


def test_a_report_that_cannot_be_written_is_an_error_before_the_first_drill(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(TargetKind, "make")
    result = CliRunner().invoke(drill, ["kill-primary", "--report", "/proc/drills"])
    assert result.exit_code == 1
    assert result.output == "Error: cannot write to /proc/drills: No such file or directory\n"


@pytest.fixture
def planned(monkeypatch: pytest.MonkeyPatch):
    """Return the drills of a command line with their servers, without running them."""

    def plan(arguments: str):
        calls = []
        monkeypatch.setattr("trivet_deploy.cli.drill.run_drills", lambda *call: calls.append(call) or [])
        # Without a result, nothing has passed.
        assert CliRunner().invoke(drill, arguments).exit_code == 1
        ((drills, kind, *_),) = calls
        return [each.name for each in drills], drills[0].options, kind.layout.shape.down_after_ms

    return plan


@pytest.mark.parametrize(
    ("layout", "names"),
    [
        ("", "endpoint-resets endpoint-refuses endpoint-silent endpoint-read-only"),
        ("--password p --skip endpoint-read-only", "endpoint-resets endpoint-refuses endpoint-silent"),
        ("--cluster", "kill-seed-node kill-primary pause-primary planned-failover"),
        ("--target no-cluster", "kill-primary-and-sentinel pause-primary planned-failover"),
        ("--no-cluster --sentinels 1", "kill-primary pause-primary planned-failover"),
        ("--no-cluster --replicas 0", "restart-everything pause-everything restart-empty"),
        ("--no-cluster --replicas 0 --set appendonly=yes", "restart-everything pause-everything"),
    ],
)
def test_the_standard_drill_has_the_faults_of_its_layout(planned, layout: str, names: str) -> None:
    chosen, options, down_after_ms = planned(f"--run true {layout}")
    assert (chosen, options.outage_s, down_after_ms) == (names.split(), 15, 15_000)
    assert options.is_standard


@pytest.mark.linux("a full disk")
def test_named_scenarios_keep_their_timing_unless_the_user_sets_the_outage(planned) -> None:
    chosen, options, down_after_ms = planned("all --run true")
    assert len(chosen) in (18, 19)
    assert (options.outage_s, options.application.recovery_limit_s, down_after_ms) == (None, 60, 1000)
    _, options, down_after_ms = planned("kill-primary --run true --outage 2.5")
    assert (options.outage_s, options.is_standard, down_after_ms) == (2.5, False, 2500)


def test_the_help_groups_all_options() -> None:
    sections = re.split(r"\n(\S.*|):\n", CliRunner().invoke(drill, ["--help"]).output)[1:]
    options = {
        name: re.findall(r"(?m)^  (--[\w-]+)", text) for name, text in zip(sections[::2], sections[1::2], strict=True)
    }
    assert sections[0] == "Your application"
    assert options["Help"] == ["--help"]
    assert {"--run", "--probe", "--check"} <= set(options["Your application"])
    assert {"--outage", "--seed"} <= set(options["The faults"])
    assert sum(map(len, options.values())) == len(drill.params)


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        ("all --sync --target redis", "only Trivet replicates synchronously"),
        ("all --duration 5", "only for the scenario random"),
        ("random --duration 0", "not in the range"),
        ("", "give --run the command of your application, or name a scenario"),
        ("--check true", "give --run"),
        ("--run true --outage nan", "expected 1 to 600 seconds"),
        ("--run true --down-after-ms 500", "--outage replaces --down-after-ms"),
        ("kill-primary --outage 5 --down-after-ms 500", "--outage replaces --down-after-ms"),
        ("kill-primary --outage 5 --target docker", "keep their timing"),
        ("kill-primary --outage 5 --on 127.0.0.1:1", "keep their timing"),
        ("--run true --skip flapping", "this drill has only endpoint-resets,"),
    ],
)
def test_options_that_cannot_apply_are_refused(arguments: str, reason: str) -> None:
    result = CliRunner().invoke(drill, arguments)
    assert result.exit_code == 2
    assert reason in result.output
