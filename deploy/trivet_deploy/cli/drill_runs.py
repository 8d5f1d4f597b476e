"""`trivet drill`: runs the planned drills one by one, each on its own servers, and cleans up also after a signal."""

import signal
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from statistics import fmean

import attrs
from rich.console import Console

from trivet_deploy.cli.drill_plan import (
    Drill,
    Servers,
)
from trivet_deploy.drills.checkers.findings import Findings, evaluate
from trivet_deploy.drills.drill import DrillOptions, run_drill
from trivet_deploy.drills.progress import DrillPosition, Progress
from trivet_deploy.drills.recording import Recording, target_title
from trivet_deploy.drills.report.conclusion import print_result_line
from trivet_deploy.drills.scenarios import Scenario
from trivet_deploy.drills.targets.kinds import TargetKind
from trivet_deploy.drills.targets.target import Ability
from trivet_deploy.errors import LocalServerError
from trivet_deploy.signals import Interrupted, interrupt_delayed, run_until_signal
from trivet_wire.failures import unwrap_group

# What a drill takes besides its outage, until the first one has shown its time.
_OVERHEAD_S = 20.0


def run_drills(
    drills: Sequence[Drill], kind: Servers, console: Console, is_quiet: bool
) -> Iterator[tuple[Drill, Findings | Exception, float]]:
    """Run the drills one by one. Yield each with its result and the seconds that it has taken.

    If it `is_quiet`, a drill prints its position and a line with its result, and neither a heading nor events.
    """
    options, times_s = drills[0].options, list[float]()
    application = options.application
    for number, each in enumerate(drills, 1):
        outage_s = options.duration_s if each.scenario.has_duration else options.outage_s or 0
        position = DrillPosition(each.name, number, len(drills), fmean(times_s or [outage_s + _OVERHEAD_S]))
        if not is_quiet:
            console.rule(f"{each.scenario.name} on {target_title(kind.name)}, seed {each.seed}")
            console.print(f"The servers: {kind.explanation}", no_wrap=True, overflow="ellipsis", highlight=False)
        attempt = partial(try_drill, each.scenario, kind, each.seed, console=console)
        progress = partial(Progress, console, True, position, is_quiet)
        result = attempt(attrs.evolve(each.options, application=application), progress=progress())
        rate = result.application.slower_rate if isinstance(result, Findings) and result.application else None
        # On the user's own servers, only the faults of the confirmed plan may happen.
        if rate and options.is_standard and application.probe_rate is None and isinstance(kind, TargetKind):
            console.print(
                f"The application limits its rate of requests. The drill begins again with --probe-rate {rate:g}."
            )
            application = attrs.evolve(application, probe_rate=rate)
            result = attempt(attrs.evolve(each.options, application=application), progress=progress())
        times_s.append(time.monotonic() - position.started_s)
        if is_quiet and isinstance(result, Findings):
            print_result_line(console, position.label, result)
        yield each, result, times_s[-1]


def try_drill(
    scenario: Scenario, kind: Servers, seed: int, options: DrillOptions, console: Console, *, progress: Progress
) -> Findings | Exception:
    """Run a scenario. Return the error if the drill itself fails, so that the next ones still run."""
    try:
        return evaluate(_run(scenario, kind, seed, options, console, progress=progress))
    except LocalServerError as error:
        console.print(f"This drill failed: {error}", style="red", soft_wrap=True)
        return error
    except Exception as error:
        console.print_exception()
        return error


def _run(
    scenario: Scenario, kind: Servers, seed: int, options: DrillOptions, console: Console, *, progress: Progress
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
            with progress.starting_servers():
                target.start()
            if not progress.is_brief:
                console.print(f"{len(target.processes)} processes ready in {time.monotonic() - started_s:.1f} s")
            # From here on, a signal only cancels the scenario. Otherwise a second one could skip target.close().
            until_closed.enter_context(interrupt_delayed())
            with unwrap_group(LocalServerError):
                run_until_signal(partial(run_drill, scenario, target, recording, progress.show, options))
        except Interrupted:
            raise SystemExit(130) from None
        finally:
            # After an interrupted start, no delay has begun yet.
            with interrupt_delayed():
                target.close()
    return recording
