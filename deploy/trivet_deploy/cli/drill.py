"""`trivet drill`: runs scenarios on a target, and reports what an application noticed.

The exit status is 1 if a drill has not passed (see Findings.passed), or cannot run to its end.

Without a scenario, it is the *standard drill*: the few faults that the user's kind of servers meets in production, each
on new servers and with an outage of a real length.

`trivet demo` is the scenario `kill-primary` with a short result. Its exit status is 0 if all slots are served again,
and with --sync only if the drill has passed, no operation has failed, and the counters are exact.
"""

import os
import random
import signal
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import attrs
import click
from click.core import ParameterSource
from rich.console import Console
from rich.padding import Padding
from rich.table import Table

from trivet_deploy.cli import drill_frameworks
from trivet_deploy.cli.application_options import application_options, make_application
from trivet_deploy.cli.directory_options import errors_shown
from trivet_deploy.cli.drill_on import OnChoice, aimed_keys, on_options
from trivet_deploy.cli.server_options import ServerChoice, program_option, server_options
from trivet_deploy.drills.application.runner import Application
from trivet_deploy.drills.checkers.application import Result
from trivet_deploy.drills.checkers.findings import Findings, evaluate
from trivet_deploy.drills.drill import DrillOptions, run_drill
from trivet_deploy.drills.faults import DURATION_S
from trivet_deploy.drills.progress import Progress
from trivet_deploy.drills.recording import Recording
from trivet_deploy.drills.report.files import Report
from trivet_deploy.drills.report.junit import JUnitFile
from trivet_deploy.drills.report.tables import budget_cells, verdict, verdict_color
from trivet_deploy.drills.report.terminal import print_findings, print_outcome, print_summary
from trivet_deploy.drills.scenarios import OUTAGE_S, SCENARIOS, Scenario, standard_scenarios
from trivet_deploy.drills.targets.kinds import MISSING, TARGETS, TargetKind
from trivet_deploy.drills.targets.running import NotRestored, RunningKind
from trivet_deploy.drills.targets.safety import obstacle
from trivet_deploy.drills.targets.target import Ability
from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.table import spelled_as
from trivet_deploy.internal.frameworks.drill import Plan as FrameworksPlan
from trivet_deploy.signals import Interrupted, interrupt_delayed, run_until_signal
from trivet_deploy.tables import Terminal, print_table, styled
from trivet_deploy.testing.layout import DOWN_AFTER_MS
from trivet_wire.failures import unwrap_group
from trivet_wire.units import MS_PER_S

_ALL = "all"
# A drill keeps all operations in memory.
_DURATION_MAX_S = 7200
# docker-compose.yml decides about the rest.
_OPTIONS_OF_DOCKER = ("--cluster", "--sync", "--port", "--set")
# With one of these, the user has chosen the kind of servers. --endpoint-port implies the standard drill's own choice.
_LAYOUT_FLAGS = frozenset(["--cluster", "--no-cluster", "--primaries", "--replicas", "--sentinels", "--proxy"])
_OUTAGE_RANGE_S = (1, 600)
# Clients that double their pauses need up to as long again as the outage.
_RECOVERY_BEYOND_OUTAGE_S = 5
_STANDARD_LIMIT_S = 240
# With this many runnable processes for each processor, an application gets a small part of the time that it needs.
_OVERLOAD = 8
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

_Kind = TargetKind | RunningKind


@attrs.frozen
class _Drill:
    """One run of a scenario. `name` is that of its test case in JUnit."""

    name: str
    scenario: Scenario
    seed: int
    options: DrillOptions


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
    "scenarios", metavar="[SCENARIO]...", nargs=-1, type=_ScenarioChoice([*SCENARIOS, drill_frameworks.NAME, _ALL])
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
    --on names your own. With --sync, a drill also fails if operations are not linearizable.
    """
    drill_frameworks.check_options(click.get_current_context(), scenarios)
    if drill_frameworks.NAME in scenarios:
        plan = FrameworksPlan(faults, outages, restarts)
        raise SystemExit(0 if drill_frameworks.run(target, frameworks, arq_directory, plan, _first_seed(seed)) else 1)
    servers, own, is_standard = ServerChoice.take(others), OnChoice.take(others), not scenarios
    application = make_application(others, is_running=own.on is not None)
    is_timed = own.on is None and not TARGETS[target].in_docker
    if is_standard:
        servers, application, outage_s = _standard(servers, application, outage_s, is_timed, own.on is not None)
    servers = servers if outage_s is None else _slow_to_notice(servers, outage_s, is_timed)
    if duration_s is not None and not any(scenario.has_duration for scenario in _named(scenarios)):
        raise click.UsageError("--duration is only for the scenario random; --rounds repeats the others")
    kind = _kind_of(target, servers) if own.on is None else own.find(servers, application)
    named = _without(standard_scenarios(kind.abilities) if is_standard else _named(scenarios), skipped)
    if wait and Ability.REPLICAS not in kind.abilities:
        raise click.UsageError(f"--wait cannot run on {kind.name}: {MISSING[Ability.REPLICAS]}")
    shard_key = None if key is None else os.fsencode(key)
    options = DrillOptions(
        wait,
        shard_key,
        application,
        bool(servers.sync),
        duration_s or DURATION_S,
        outage_s=outage_s,
        is_standard=is_standard,
    )
    console = Terminal()
    with _write_errors_shown(report):
        files = None if report is None else Report(report)
    with _write_errors_shown(junit):
        cases = None if junit is None else JUnitFile(junit, kind.name)
        chosen = _chosen(named, kind, console, cases)
    drills = list(_drills(chosen, kind, rounds, _first_seed(seed), options))
    if isinstance(kind, RunningKind):
        own.confirm(kind, [each.scenario for each in drills], console)
    elif is_standard:
        console.print(f"The faults: {', '.join(each.name for each in chosen)}", highlight=False, soft_wrap=True)
    all_findings, left_out = [], list(drills)
    for each, result, took_s in _results(drills, kind, console):
        left_out.pop(0)
        if cases is not None:
            with _write_errors_shown(junit):
                _add_case(cases, each.name, result, took_s)
        if isinstance(result, Findings):
            all_findings.append(result)
            print_findings(console, result, files.page if files else None)
            if files is not None:
                with _write_errors_shown(report):
                    files.add(result)
        elif is_standard or isinstance(result, NotRestored):
            # An application that cannot start would only keep the user waiting for each further fault.
            break
    with _write_errors_shown(junit):
        _add_left_out(cases, left_out if is_standard else [])
    impossible = [each.name for each in named if each not in chosen]
    conclude = partial(_conclude_standard, impossible=impossible) if is_standard else _conclude
    conclude(console, all_findings, len(drills))
    raise SystemExit(0 if sum(findings.passed for findings in all_findings) == len(drills) else 1)


@click.command("demo")
@click.option("--seed", type=int, help="Number that chooses the primary to kill, to repeat a run.")
@click.option(
    "--sync", is_flag=True, help="Replicate synchronously. Fail if a write is lost or operations are not linearizable."
)
def demo(seed: int | None, sync: bool) -> None:
    """Kill a primary of a cluster under load and watch the failover.

    The cluster is temporary and uses free ports. `trivet drill` has more ways to break it.
    """
    console = Terminal()
    seed = _first_seed(seed)
    console.print("The cluster has three primaries, a replica for each, and three sentinels.")
    console.print(f"Under load, one primary is killed, and restarted at the end (seed {seed}).", highlight=False)
    options = DrillOptions(use_sync=sync, is_patient=sync)
    findings = _try(SCENARIOS["kill-primary"], _kind_of("processes", ServerChoice(sync=sync)), seed, options, console)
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
        return [each for each in SCENARIOS.values() if each.name in names or each.is_in_all]
    return [SCENARIOS[name] for name in names]


def _without(scenarios: list[Scenario], skipped: Sequence[str]) -> list[Scenario]:
    names = [each.name for each in scenarios]
    if unknown := [name for name in skipped if name not in names]:
        raise click.UsageError(f"--skip {unknown[0]}: this drill has only {', '.join(names)}")
    return [each for each in scenarios if each.name not in skipped]


def _standard(
    servers: ServerChoice, application: Application, outage_s: float | None, is_timed: bool, is_running: bool
) -> tuple[ServerChoice, Application, float | None]:
    """Fill in the defaults of the standard drill. Unless it `is_timed`, the servers stay as they are."""
    if not (application.run or (is_running and (application.urls or application.load or application.check))):
        raise click.UsageError("give --run the command of your application, or name a scenario of --list")
    limit_s = application.recovery_timeout_s or max(outage_s or 0, OUTAGE_S) + _RECOVERY_BEYOND_OUTAGE_S
    application = attrs.evolve(application, recovery_timeout_s=limit_s)
    if not is_timed:
        return servers, application, outage_s
    has_target = click.get_current_context().get_parameter_source("target") is not ParameterSource.DEFAULT
    if not has_target and _LAYOUT_FLAGS.isdisjoint(servers.flags):
        # Every client works with one address, and most applications have one.
        servers = attrs.evolve(servers, endpoint=True)
    return servers, application, outage_s or OUTAGE_S


def _slow_to_notice(servers: ServerChoice, outage_s: float, is_timed: bool) -> ServerChoice:
    """Return servers whose failovers take as long as the outage. Raises UsageError."""
    if not is_timed:
        raise click.UsageError("--outage cannot change the servers of --on or --target docker, which keep their timing")
    if servers.down_after_ms is not None:
        raise click.UsageError(f"--outage replaces --down-after-ms, and is {outage_s:g} s in this drill")
    return attrs.evolve(servers, down_after_ms=round(outage_s * MS_PER_S))


def _kind_of(target: str, choice: ServerChoice) -> TargetKind:
    """Return the servers of --target, changed by the other options. Raises ClickException if there can be none."""
    kind = TARGETS[target]
    if kind.in_docker and (fixed := [flag for flag in choice.flags if flag not in _OPTIONS_OF_DOCKER]):
        raise click.UsageError(f"--target docker starts the servers of docker-compose.yml, and cannot take {fixed[0]}")
    with errors_shown():
        layout = choice.applied_to(kind.layout)
        if choice.flags:
            # This starts nothing. It finds a wrong option once, and not again in each scenario.
            layout.group().close()
    return attrs.evolve(kind, layout=layout)


def _drills(
    scenarios: Sequence[Scenario], kind: _Kind, rounds: int, first_seed: int, options: DrillOptions
) -> Iterator[_Drill]:
    for scenario in scenarios:
        keys = [*(aimed_keys(kind, scenario, options) if isinstance(kind, RunningKind) else [options.key])] * rounds
        for number, key in enumerate(keys):
            name = scenario.name if len(keys) == 1 else f"{scenario.name}, round {number + 1}"
            yield _Drill(name, scenario, first_seed + number, attrs.evolve(options, key=key))


def _results(
    drills: Sequence[_Drill], kind: _Kind, console: Console
) -> Iterator[tuple[_Drill, Findings | Exception, float]]:
    """Run the drills one by one. Yield each with its result and the seconds that it has taken."""
    options, times_s, has_failed = drills[0].options, list[float](), False
    application = options.application
    # Whoever asks for longer outages or further rounds expects a longer drill.
    is_limited = options.is_standard and options.outage_s == OUTAGE_S and drills[0].name == drills[0].scenario.name
    for number, each in enumerate(drills):
        if is_limited and has_failed and sum(times_s) + max(times_s) > _STANDARD_LIMIT_S:
            names = ", ".join(later.name for later in drills[number:])
            console.print(f"Not run: {names}. The drill has failed, and would take over four minutes.", soft_wrap=True)
            return
        started_s = time.monotonic()
        console.rule(f"{each.scenario.name} on {kind.name}, seed {each.seed}")
        console.print(f"The servers: {kind.explanation}", no_wrap=True, overflow="ellipsis", highlight=False)
        attempt = partial(_try, each.scenario, kind, each.seed, console=console, is_brief=True)
        result = attempt(attrs.evolve(each.options, application=application))
        rate = result.application.slower_rate if isinstance(result, Findings) and result.application else None
        # On the user's own servers, only the faults of the confirmed plan may happen.
        if rate and options.is_standard and application.probe_rate is None and isinstance(kind, TargetKind):
            console.print(
                f"The application limits its rate of requests. The drill begins again with --probe-rate {rate:g}."
            )
            application = attrs.evolve(application, probe_rate=rate)
            result = attempt(attrs.evolve(each.options, application=application))
        times_s.append(time.monotonic() - started_s)
        has_failed |= not (isinstance(result, Findings) and result.passed)
        yield each, result, times_s[-1]


def _add_case(cases: JUnitFile, name: str, result: Findings | Exception, duration_s: float) -> None:
    if isinstance(result, Findings):
        cases.add(name, result, duration_s)
    else:
        cases.add_error(name, str(result), duration_s)


def _add_left_out(cases: JUnitFile | None, drills: Sequence[_Drill]) -> None:
    if cases is not None:
        for each in drills:
            cases.add_skipped(each.name, "the drill has ended early, because an earlier fault has not passed")


def _conclude(console: Console, all_findings: list[Findings], planned: int) -> None:
    failures = planned - len(all_findings)
    if len(all_findings) > 1:
        print_summary(console, all_findings)
    if failures:
        console.print(f"no result from {failures} of {planned} drills", style="red")
    passed = sum(findings.passed for findings in all_findings)
    if planned > 1:
        console.print(
            f"{passed} of {planned} drills passed",
            style="bold green" if passed == planned else "bold red",
            highlight=False,
        )


def _conclude_standard(console: Console, all_findings: list[Findings], planned: int, impossible: Sequence[str]) -> None:
    """Show one table and one verdict. `impossible` names the faults that these servers cannot have."""
    load, processors = os.getloadavg()[0], os.cpu_count() or 1
    # Timeouts can also hide a fault, because they make a client replace its connections.
    if load > _OVERLOAD * processors:
        warning = f"This machine has a load of {load:.0f} on {processors} processors, which can change any verdict."
        console.print(f"\n{warning}", style="yellow", highlight=False, soft_wrap=True)
    if all_findings:
        console.print()
        print_table(console, _standard_table(all_findings))
    bad, color = [each for each in all_findings if not each.passed], "red"
    # A failure says more than a fault that has proved nothing.
    bad = [each for each in bad if each.application and each.application.result is Result.FAILED] or bad
    if bad:
        names = dict.fromkeys(each.recording.scenario for each in bad)
        text = f"{verdict(bad[0])}: {', '.join(names)}"
    elif len(all_findings) < planned:
        text = f"no verdict: {len(all_findings)} of {planned} faults have a result"
    elif impossible:
        text, color = f"passed, but only partly tested: {', '.join(impossible)} could not run", "yellow"
    else:
        doubtful = [each for each in all_findings if verdict(each) != "passed"]
        names = dict.fromkeys(each.recording.scenario for each in doubtful)
        text, color = (f"{verdict(doubtful[0])}: {', '.join(names)}", "yellow") if doubtful else ("passed", "green")
    console.print(f"\n{text}", style=f"bold {color}", highlight=False, soft_wrap=True)


def _standard_table(all_findings: Sequence[Findings]) -> Table:
    rows = [{"fault": each.recording.scenario, **budget_cells(each)} for each in all_findings]
    headings = [heading for heading in rows[0] if any(row[heading] for row in rows)]
    table = Table(box=None, pad_edge=False)
    for heading in headings:
        table.add_column(heading, min_width=max(len(heading), *(len(row[heading]) for row in rows)))
    table.add_column("result")
    for row, findings in zip(rows, all_findings, strict=True):
        table.add_row(*(row[heading] for heading in headings), styled(verdict(findings), verdict_color(findings)))
    return table


def _chosen(scenarios: Sequence[Scenario], kind: _Kind, console: Console, cases: JUnitFile | None) -> list[Scenario]:
    """Return the scenarios that the target can run. Raises ClickException if it can run none."""
    chosen = []
    for scenario in scenarios:
        if isinstance(kind, RunningKind):
            reason = obstacle(scenario.name, kind.system.sample, kind.system.controls)
        else:
            reason = kind.obstacle(scenario.settings, scenario.needs)
        if reason:
            console.print(f"{scenario.name} cannot run on {kind.name}: {reason}")
            if cases is not None:
                cases.add_skipped(scenario.name, reason)
        else:
            chosen.append(scenario)
    if not chosen:
        raise click.ClickException("there is no scenario to run")
    return chosen


def _try(
    scenario: Scenario, kind: _Kind, seed: int, options: DrillOptions, console: Console, *, is_brief: bool = False
) -> Findings | Exception:
    """Run a scenario. Return the error if the drill itself fails, so that the next ones still run."""
    try:
        return evaluate(_run(scenario, kind, seed, options, console, is_brief=is_brief))
    except LocalServerError as error:
        console.print(f"This drill failed: {error}", style="red", soft_wrap=True)
        return error
    except Exception as error:
        console.print_exception()
        return error


def _run(
    scenario: Scenario, kind: _Kind, seed: int, options: DrillOptions, console: Console, *, is_brief: bool
) -> Recording:
    """Run a scenario on a new target, and return its recording. End the command if the user interrupts it.

    Raises LocalServerError.
    """
    # The relay shows what the application does.
    relay = kind.abilities & Ability.LINKS if options.application.run else Ability.NONE
    target = kind.make(scenario.settings, scenario.needs | relay)
    # Beside an application, the workers measure how long the shard is out. Alone, they stand for the application.
    target.workers_use_proxy = not (options.application.run or options.application.urls or options.application.load)
    recording = Recording(scenario.name, kind.name, seed, target.shards)
    # By default, SIGTERM would end this process without target.close(), and containers or faults would stay.
    signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))
    with ExitStack() as until_closed:
        try:
            started_s = time.monotonic()
            with console.status("waiting for the servers"):
                target.start()
            if not is_brief:
                console.print(f"{len(target.processes)} processes ready in {time.monotonic() - started_s:.1f} s")
            # From here on, a signal only cancels the scenario. Otherwise a second one could skip target.close().
            until_closed.enter_context(interrupt_delayed())
            with unwrap_group(LocalServerError):
                run_until_signal(
                    partial(run_drill, scenario, target, recording, Progress(console, is_brief).show, options)
                )
        except Interrupted:
            raise SystemExit(130) from None
        finally:
            # After an interrupted start, no delay has begun yet.
            with interrupt_delayed():
                target.close()
    return recording
