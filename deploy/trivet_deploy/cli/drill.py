"""`trivet drill`: runs scenarios on a target, and reports what an application noticed.

The exit status is 1 if a drill has not passed (see Findings.passed), or cannot run to its end.

`trivet demo` is the scenario `kill-primary` with a short result. Its exit status is 0 if all slots are served again,
and with --sync only if the drill has passed, no operation has failed, and the counters are exact.
"""

import os
import random
import signal
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import product
from pathlib import Path
from typing import Any

import click
import trio
from rich.console import Console
from rich.padding import Padding

from trivet_deploy.cli import drill_frameworks
from trivet_deploy.cli.application_options import application_options, make_application
from trivet_deploy.drills.checkers.findings import Findings, evaluate
from trivet_deploy.drills.drill import DrillOptions, run_drill
from trivet_deploy.drills.faults import DURATION_S
from trivet_deploy.drills.frameworks.drill import Plan as FrameworksPlan
from trivet_deploy.drills.progress import Progress
from trivet_deploy.drills.recording import Recording
from trivet_deploy.drills.report.files import Report
from trivet_deploy.drills.report.junit import JUnitFile
from trivet_deploy.drills.report.terminal import print_findings, print_outcome, print_summary
from trivet_deploy.drills.scenarios import SCENARIOS, Scenario
from trivet_deploy.drills.targets.kinds import TARGETS, missing_ability
from trivet_deploy.drills.targets.target import Ability
from trivet_deploy.errors import LocalServerError
from trivet_deploy.signals import until_signal
from trivet_deploy.tables import Terminal
from trivet_wire.failures import unwrap_group

_ALL = "all"
# A drill keeps all operations in memory.
_DURATION_MAX_S = 7200
_sync_option = click.option(
    "--sync", is_flag=True, help="Replicate synchronously. Fail if a write is lost or operations are not linearizable."
)


def _show_list(ctx: click.Context, _parameter: click.Parameter, wanted: bool) -> None:
    if not wanted:
        return
    console = Terminal()
    explanations = {scenario.name: scenario.explanation for scenario in SCENARIOS.values()}
    for name, explanation in {**explanations, drill_frameworks.NAME: drill_frameworks.EXPLANATION}.items():
        console.print(name, style="bold")
        console.print(Padding(explanation, (0, 0, 0, 2)))
    ctx.exit()


@click.command("drill")
@click.argument(
    "scenarios",
    metavar="SCENARIO...",
    nargs=-1,
    type=click.Choice([*SCENARIOS, drill_frameworks.NAME, _ALL]),
    required=True,
)
@click.option(
    "--list", is_flag=True, is_eager=True, expose_value=False, callback=_show_list, help="List the scenarios."
)
@click.option(
    "--target",
    type=click.Choice(list(TARGETS)),
    default="processes",
    show_default=True,
    help="The servers to break: " + "; ".join(f"{name}: {kind.explanation}" for name, kind in TARGETS.items()) + ".",
)
@click.option("--rounds", type=click.IntRange(1), default=1, help="How often each scenario runs.")
@click.option("--seed", type=int, help="Number that repeats the random choices of an earlier run.")
@click.option("--wait", is_flag=True, help="Count a write as acknowledged only when a replica has it, by WAIT.")
@_sync_option
@click.option(
    "--duration",
    "duration_s",
    type=click.IntRange(1, _DURATION_MAX_S),
    metavar="SECONDS",
    help=f"How long the scenario random causes faults.  [default: {DURATION_S:.0f}]",
)
@click.option(
    "--report",
    type=click.Path(file_okay=False, writable=True, path_type=Path),
    help="Folder for the reports.",
)
@click.option("--junit", type=click.Path(dir_okay=False, path_type=Path), help="File for the results as JUnit XML.")
@click.option("--key", metavar="KEY", help="Break the shard of this key, instead of a random one.")
@drill_frameworks.framework_options
@application_options
def drill(
    *,
    scenarios: tuple[str, ...],
    target: str,
    rounds: int,
    seed: int | None,
    wait: bool,
    sync: bool,
    duration_s: int | None,
    report: Path | None,
    junit: Path | None,
    key: str | None,
    faults: int,
    outages: int,
    restarts: int,
    frameworks: tuple[str, ...],
    arq_directory: Path | None,
    **application: Any,
) -> None:
    """Break servers on purpose, and see what an application notices.

    All servers are temporary and use free ports. Name one or more scenarios, or `all`, which leaves out `random` and
    `frameworks`.
    """
    drill_frameworks.check_options(click.get_current_context(), scenarios)
    if drill_frameworks.NAME in scenarios:
        plan = FrameworksPlan(faults, outages, restarts)
        raise SystemExit(0 if drill_frameworks.run(target, frameworks, arq_directory, plan, _first_seed(seed)) else 1)
    named = _named(scenarios)
    _check_options(named, target, sync, duration_s)
    shard_key = None if key is None else os.fsencode(key)
    options = DrillOptions(wait, shard_key, make_application(application), sync, duration_s or DURATION_S)
    console = Terminal()
    with _write_errors_shown(report):
        files = None if report is None else Report(report)
    with _write_errors_shown(junit):
        cases = None if junit is None else JUnitFile(junit, target)
        chosen = _chosen(named, target, console, cases)
    first_seed = _first_seed(seed)
    all_findings = []
    for scenario, number in product(chosen, range(rounds)):
        started_s = time.monotonic()
        console.rule(f"{scenario.name} on {target}, seed {first_seed + number}")
        console.print(scenario.explanation)
        result = _try(scenario, target, first_seed + number, options, console)
        if cases is not None:
            name = scenario.name if rounds == 1 else f"{scenario.name}, round {number + 1}"
            with _write_errors_shown(junit):
                if isinstance(result, Findings):
                    cases.add(name, result, time.monotonic() - started_s)
                else:
                    cases.add_error(name, str(result), time.monotonic() - started_s)
        if isinstance(result, Findings):
            all_findings.append(result)
            print_findings(console, result)
            if files is not None:
                with _write_errors_shown(report):
                    files.add(result)
    failures = len(chosen) * rounds - len(all_findings)
    if len(all_findings) > 1:
        print_summary(console, all_findings)
    if failures:
        console.print(f"no result from {failures} of {failures + len(all_findings)} drills", style="red")
    if files is not None and all_findings:
        console.print(f"The report is {files.page}", soft_wrap=True)
    raise SystemExit(0 if not failures and all(findings.passed for findings in all_findings) else 1)


@click.command("demo")
@click.option("--seed", type=int, help="Number that chooses the primary to kill, to repeat a run.")
@_sync_option
def demo(seed: int | None, sync: bool) -> None:
    """Kill a primary of a cluster under load and watch the failover.

    The cluster is temporary and uses free ports. `trivet drill` has more ways to break it.
    """
    console = Terminal()
    seed = _first_seed(seed)
    console.print("The cluster has three primaries, a replica for each, and three sentinels.")
    console.print(f"Under load, one primary is killed, and restarted at the end (seed {seed}).", highlight=False)
    options = DrillOptions(use_sync=sync, is_patient=sync)
    findings = _try(SCENARIOS["kill-primary"], "processes", seed, options, console)
    if not isinstance(findings, Findings):
        raise SystemExit(1)
    print_outcome(console, findings)
    raise SystemExit(0 if findings.healed and (not sync or (findings.passed and findings.went_unnoticed)) else 1)


@contextmanager
def _write_errors_shown(path: Path | None) -> Iterator[None]:
    """Raise ClickException if the block cannot write to `path`."""
    try:
        yield
    except OSError as error:
        raise click.ClickException(f"cannot write to {path}: {error.strerror}") from error


def _first_seed(seed: int | None) -> int:
    return random.SystemRandom().randrange(10**6) if seed is None else seed


def _named(names: Sequence[str]) -> list[Scenario]:
    if _ALL in names:
        return [each for each in SCENARIOS.values() if each.name in names or not each.has_duration]
    return [SCENARIOS[name] for name in names]


def _check_options(scenarios: Sequence[Scenario], target: str, sync: bool, duration_s: int | None) -> None:
    if sync and (reason := missing_ability(TARGETS[target], Ability.SYNC)):
        raise click.UsageError(f"--sync cannot run on {target}: {reason}. --wait comes closest")
    if duration_s is not None and not any(scenario.has_duration for scenario in scenarios):
        raise click.UsageError("--duration is only for the scenario random; --rounds repeats the others")


def _chosen(scenarios: Sequence[Scenario], target: str, console: Console, cases: JUnitFile | None) -> list[Scenario]:
    """Return the scenarios that the target can run. Raises ClickException if it can run none."""
    chosen = []
    for scenario in scenarios:
        reason = missing_ability(TARGETS[target], scenario.needs)
        if reason:
            console.print(f"{scenario.name} cannot run on {target}: {reason}")
            if cases is not None:
                cases.add_skipped(scenario.name, reason)
        else:
            chosen.append(scenario)
    if not chosen:
        raise click.ClickException("there is no scenario to run")
    return chosen


def _try(scenario: Scenario, target: str, seed: int, options: DrillOptions, console: Console) -> Findings | Exception:
    """Run a scenario. Return the error if the drill itself fails, so that the next ones still run."""
    try:
        return evaluate(_run(scenario, target, seed, options, console))
    except LocalServerError as error:
        console.print(f"This drill failed: {error}", style="red")
        return error
    except Exception as error:
        console.print_exception()
        return error


def _run(scenario: Scenario, target_name: str, seed: int, options: DrillOptions, console: Console) -> Recording:
    """Run a scenario on a new target, and return its recording. End the command if the user interrupts it.

    Raises LocalServerError.
    """
    settings, needs = scenario.settings, scenario.needs
    if options.use_sync:
        settings, needs = {**settings, "appendonly": "yes"}, needs | Ability.SYNC
    target = TARGETS[target_name].make(settings, needs)
    recording = Recording(scenario.name, target_name, seed, target.shards)
    # By default, SIGTERM would end this process without target.close(), and containers would stay.
    signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))
    try:
        started_s = time.monotonic()
        with console.status("starting the servers"):
            target.start()
        console.print(f"{len(target.processes)} processes ready in {time.monotonic() - started_s:.1f} s")
        show = Progress(console).show
        with unwrap_group(LocalServerError):
            is_complete = trio.run(_run_until_signal, partial(run_drill, scenario, target, recording, show, options))
    finally:
        target.close()
    if not is_complete:
        raise SystemExit(130)
    return recording


async def _run_until_signal(run: Callable[[], Awaitable[None]]) -> bool:
    """Return False if the user interrupts the call."""
    is_complete = False
    async with until_signal():
        await run()
        is_complete = True
    return is_complete  # noqa: RET504 (a late signal would cancel a return inside the block)
