"""`trivet drill`: runs scenarios on a target, and reports what an application noticed.

The exit status is 1 if a drill has not passed (see Findings.passed), or cannot run to its end.

Without a scenario, it is the *standard drill*: the few faults that the user's kind of servers meets in production, each
on new servers and with an outage of a real length.

drill_plan.py chooses the servers and the drills, and drill_runs.py runs them.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import click
from rich.console import Console
from rich.padding import Padding

from trivet_deploy.cli import drill_frameworks
from trivet_deploy.cli.application_options import application_options, make_application
from trivet_deploy.cli.drill_on import OnChoice, on_options
from trivet_deploy.cli.drill_plan import (
    ALL,
    Drill,
    Servers,
    kind_of,
    named_scenarios,
    on_docker_bridge,
    plan_drills,
    possible_scenarios,
    seed_or_random,
    slow_to_notice,
    with_standard_defaults,
    without_skipped,
)
from trivet_deploy.cli.drill_runs import run_drills
from trivet_deploy.cli.server_options import ServerChoice, program_option, server_options
from trivet_deploy.drills.application.runner import CannotRun
from trivet_deploy.drills.checkers.findings import Findings
from trivet_deploy.drills.drill import DrillOptions
from trivet_deploy.drills.faults import DURATION_S
from trivet_deploy.drills.recording import target_title
from trivet_deploy.drills.report.conclusion import print_conclusion, print_standard_conclusion
from trivet_deploy.drills.report.files import Report
from trivet_deploy.drills.report.junit import JUnitFile
from trivet_deploy.drills.report.terminal import print_findings
from trivet_deploy.drills.scenarios import OUTAGE_S, SCENARIOS, standard_scenarios
from trivet_deploy.drills.targets.kinds import MISSING, TARGETS
from trivet_deploy.drills.targets.running import NotRestored, RunningKind
from trivet_deploy.drills.targets.target import Ability
from trivet_deploy.faults.table import spelled_as
from trivet_deploy.internal.frameworks.drill import FaultCounts as FrameworksPlan
from trivet_deploy.model.info import ASYNC, promise
from trivet_deploy.servers.launcher.plan import sync_obstacle
from trivet_deploy.tables import Terminal
from trivet_deploy.testing.group_spec import DOWN_AFTER_MS

# A drill keeps all operations in memory.
_DURATION_MAX_S = 7200
_OUTAGE_RANGE_S = (1, 600)
# The sections of the help, each by its first option.
_HEADINGS = {
    "--run": "Your application",
    "--outage": "The faults",
    "--target": "The servers",
    "--report": "The results",
    "--on": "Your own servers",
    "--faults": "Only for the drill frameworks",
    "--help": "Help",
}


def _show_list(ctx: click.Context, _parameter: click.Parameter, wanted: bool) -> None:
    if not wanted:
        return
    console = Terminal()
    explanations = {scenario.name: scenario.explanation for scenario in SCENARIOS.values()}
    for name, explanation in {**explanations, drill_frameworks.NAME: drill_frameworks.EXPLANATION}.items():
        console.print(name, style="bold")
        console.print(Padding(explanation, (0, 0, 0, 2)))
    ctx.exit()


class _ScenarioChoice(click.Choice):  # type: ignore[type-arg]  # It is generic only since click 8.2.
    def convert(self, value: str, param: click.Parameter | None, ctx: click.Context | None) -> object:
        return super().convert(spelled_as(value, SCENARIOS), param, ctx)


class _GroupedCommand(click.Command):
    """Its help lists the options under _HEADINGS."""

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        sections: dict[str, list[tuple[str, str]]] = {}
        heading = ""
        for parameter in self.get_params(ctx):
            heading = _HEADINGS.get(parameter.opts[0], heading)
            if isinstance(parameter, click.Option) and (record := parameter.get_help_record(ctx)):
                sections.setdefault(heading, []).append(record)
        for heading, records in sections.items():
            with formatter.section(heading):
                formatter.write_dl(records)


def _seconds_of_outage(_ctx: click.Context, _parameter: click.Parameter, value: float | None) -> float | None:
    # FloatRange would accept nan.
    if value is not None and not _OUTAGE_RANGE_S[0] <= value <= _OUTAGE_RANGE_S[1]:
        raise click.BadParameter("expected {} to {} seconds".format(*_OUTAGE_RANGE_S))
    return value


@click.command("drill", cls=_GroupedCommand)
@click.argument(
    "scenarios", metavar="[SCENARIO]...", nargs=-1, type=_ScenarioChoice([*SCENARIOS, drill_frameworks.NAME, ALL])
)
@application_options
@click.option(
    "--outage",
    "outage_s",
    type=float,
    metavar="SECONDS",
    callback=_seconds_of_outage,
    help="How long an outage lasts. It replaces --down-after-ms.  "
    f"[default: {OUTAGE_S:g}; a named scenario has its own]",
)
@click.option(
    "--skip",
    "skipped",
    metavar="SCENARIO",
    multiple=True,
    type=_ScenarioChoice(list(SCENARIOS)),
    help="Leave out a fault that your production cannot have. Repeatable.",
)
@click.option(
    "--list", is_flag=True, is_eager=True, expose_value=False, callback=_show_list, help="List the scenarios."
)
@click.option("--key", metavar="KEY", help="Break the shard of this key, instead of a random one.")
@click.option("--rounds", type=click.IntRange(1), default=1, help="How often each scenario runs.")
@click.option("--seed", type=int, help="Number that repeats the random choices of an earlier run.")
@click.option("--wait", is_flag=True, help="Count a write as acknowledged only when a replica has it, by WAIT.")
@click.option(
    "--duration",
    "duration_s",
    type=click.IntRange(1, _DURATION_MAX_S),
    metavar="SECONDS",
    help=f"How long the scenario random causes faults.  [default: {DURATION_S:.0f}]",
)
@click.option(
    "--target",
    type=click.Choice(list(TARGETS)),
    default="processes",
    show_default=True,
    help="The servers to break, unless the next options change them. "
    + "; ".join(f"{name}: {kind.explanation}" for name, kind in TARGETS.items())
    + ".",
)
@server_options(
    cluster="--cluster for a named scenario, and otherwise --endpoint",
    sync="--sync for Trivet without an application, where the servers can have it",
    sentinels="3, or none in a cluster of Redis or Valkey",
    port=0,
    down_after_ms=DOWN_AFTER_MS,
)
@program_option
@click.option(
    "--report",
    type=click.Path(file_okay=False, writable=True, path_type=Path),
    help="Folder for the reports.",
)
@click.option("--junit", type=click.Path(dir_okay=False, path_type=Path), help="File for the results as JUnit XML.")
@click.option(
    "--verbose", is_flag=True, help="Print the events and the details of each fault, as for a named scenario."
)
@on_options
@drill_frameworks.framework_options
def drill(
    *,
    scenarios: tuple[str, ...],
    outage_s: float | None,
    skipped: tuple[str, ...],
    target: str,
    rounds: int,
    seed: int | None,
    wait: bool,
    duration_s: int | None,
    report: Path | None,
    junit: Path | None,
    verbose: bool,
    key: str | None,
    faults: int,
    outages: int,
    restarts: int,
    frameworks: tuple[str, ...],
    arq_directory: Path | None,
    **others: Any,
) -> None:
    """Break servers on purpose, and see what an application notices.

    Begin with `trivet drill --run COMMAND`. Your application then meets the few faults that it will meet in production,
    with outages of a real length. By default it reaches the servers at one address, as with --endpoint.

    For other faults, name one or more scenarios, or `all` for most of them. The servers are temporary, unless
    --on names your own. With synchronous replication, a drill also fails if operations are not linearizable.
    """
    drill_frameworks.check_options(click.get_current_context(), scenarios)
    if drill_frameworks.NAME in scenarios:
        plan = FrameworksPlan(faults, outages, restarts)
        raise SystemExit(
            0 if drill_frameworks.run(target, frameworks, arq_directory, plan, seed_or_random(seed)) else 1
        )
    servers, own, is_standard = ServerChoice.take(others), OnChoice.take(others), not scenarios
    application = make_application(others, is_running=own.on is not None)
    is_timed = own.on is None and not TARGETS[target].in_docker
    if is_standard:
        servers, application, outage_s = with_standard_defaults(
            servers, application, outage_s, is_timed, own.on is not None
        )
    servers = servers if outage_s is None else slow_to_notice(servers, outage_s, is_timed)
    if duration_s is not None and not any(scenario.has_duration for scenario in named_scenarios(scenarios)):
        raise click.UsageError("--duration is only for the scenario random; --rounds repeats the others")
    # An application meets servers that behave as its Redis does.
    is_durable = servers.sync is not False and not (application.run or application.check)
    kind = kind_of(target, servers, is_durable=is_durable) if own.on is None else own.find(servers, application)
    is_sync = bool(servers.sync) if isinstance(kind, RunningKind) else kind.layout.sync
    kind = on_docker_bridge(kind) if application.docker_bridge else kind
    named = without_skipped(standard_scenarios(kind.abilities) if is_standard else named_scenarios(scenarios), skipped)
    if wait and Ability.REPLICAS not in kind.abilities:
        raise click.UsageError(f"--wait cannot run on {target_title(kind.name)}: {MISSING[Ability.REPLICAS]}")
    shard_key = None if key is None else os.fsencode(key)
    options = DrillOptions(
        wait,
        shard_key,
        application,
        is_sync,
        duration_s or DURATION_S,
        outage_s=outage_s,
        is_standard=is_standard,
    )
    console = Terminal()
    if is_durable and not is_sync and not isinstance(kind, RunningKind) and kind.layout.is_trivet:
        obstacle = sync_obstacle(kind.layout.shape, kind.layout.settings.items())
        console.print(f"{promise(ASYNC)}; {obstacle}", highlight=False, soft_wrap=True)
    with _write_errors_shown(report):
        files = None if report is None else Report(report, f"Drills on {kind.title}")
    with _write_errors_shown(junit):
        cases = None if junit is None else JUnitFile(junit, kind.name)
        chosen = possible_scenarios(named, kind, console, cases)
    drills = list(plan_drills(chosen, kind, rounds, seed_or_random(seed), options))
    if isinstance(kind, RunningKind):
        own.confirm(kind, [each.scenario for each in drills], console)
    elif is_standard:
        names = ", ".join(each.name for each in chosen)
        console.print(f"The faults on {kind.title}, seed {drills[0].seed}: {names}", highlight=False, soft_wrap=True)
    all_findings = _run_and_report(drills, kind, console, files, cases, is_quiet=is_standard and not verbose)
    page = files.page if files else None
    impossible = [each.name for each in named if each not in chosen]
    conclude = partial(print_standard_conclusion, impossible=impossible, page=page) if is_standard else print_conclusion
    conclude(console, all_findings, len(drills))
    raise SystemExit(0 if sum(findings.passed for findings in all_findings) == len(drills) else 1)


def _run_and_report(
    drills: Sequence[Drill],
    kind: Servers,
    console: Console,
    files: Report | None,
    cases: JUnitFile | None,
    *,
    is_quiet: bool,
) -> list[Findings]:
    """Write each result as soon as it is known. Return those of the drills that have run to their end."""
    all_findings, left_out = [], list(drills)
    for each, result, took_s in run_drills(drills, kind, console, is_quiet):
        left_out.pop(0)
        if cases is not None:
            with _write_errors_shown(cases.path):
                _add_case(cases, each.name, result, took_s)
        if isinstance(result, Findings):
            all_findings.append(result)
            if not is_quiet:
                print_findings(console, result, files.page if files else None)
            if files is not None:
                with _write_errors_shown(files.page.parent):
                    files.add(result)
        elif each.options.is_standard or isinstance(result, NotRestored | CannotRun):
            # An application that cannot start would only keep the user waiting for each further fault.
            break
    if cases is not None:
        with _write_errors_shown(cases.path):
            for each in left_out:
                cases.add_skipped(each.name, "the drill has ended early, because an earlier fault has not passed")
    return all_findings


@contextmanager
def _write_errors_shown(path: Path | None) -> Iterator[None]:
    """Raise ClickException if the block cannot write to `path`."""
    try:
        yield
    except OSError as error:
        raise click.ClickException(f"cannot write to {path}: {error.strerror}") from error


def _add_case(cases: JUnitFile, name: str, result: Findings | Exception, duration_s: float) -> None:
    if isinstance(result, Findings):
        cases.add(name, result, duration_s)
    else:
        cases.add_error(name, str(result), duration_s)
