"""`trivet drill`: runs the planned drills one by one, each on its own servers, and cleans up also after a signal."""

import signal
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from functools import partial

import attrs
from rich.console import Console

from trivet_deploy.cli.drill_plan import (
    Drill,
    Servers,
)
from trivet_deploy.drills.checkers.findings import Findings, evaluate
from trivet_deploy.drills.drill import DrillOptions, run_drill
from trivet_deploy.drills.progress import Progress
from trivet_deploy.drills.recording import Recording
from trivet_deploy.drills.scenarios import Scenario
from trivet_deploy.drills.targets.kinds import TargetKind
from trivet_deploy.drills.targets.target import Ability
from trivet_deploy.errors import LocalServerError
from trivet_deploy.signals import Interrupted, interrupt_delayed, run_until_signal
from trivet_wire.failures import unwrap_group


def run_drills(
    drills: Sequence[Drill], kind: Servers, console: Console
) -> Iterator[tuple[Drill, Findings | Exception, float]]:
    """Run the drills one by one. Yield each with its result and the seconds that it has taken."""
    options = drills[0].options
    application = options.application
    for each in drills:
        started_s = time.monotonic()
        console.rule(f"{each.scenario.name} on {kind.name}, seed {each.seed}")
        console.print(f"The servers: {kind.explanation}", no_wrap=True, overflow="ellipsis", highlight=False)
        attempt = partial(try_drill, each.scenario, kind, each.seed, console=console, is_brief=True)
        result = attempt(attrs.evolve(each.options, application=application))
        rate = result.application.slower_rate if isinstance(result, Findings) and result.application else None
        # On the user's own servers, only the faults of the confirmed plan may happen.
        if rate and options.is_standard and application.probe_rate is None and isinstance(kind, TargetKind):
            console.print(
                f"The application limits its rate of requests. The drill begins again with --probe-rate {rate:g}."
            )
            application = attrs.evolve(application, probe_rate=rate)
            result = attempt(attrs.evolve(each.options, application=application))
        yield each, result, time.monotonic() - started_s


def try_drill(
    scenario: Scenario, kind: Servers, seed: int, options: DrillOptions, console: Console, *, is_brief: bool = False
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
    scenario: Scenario, kind: Servers, seed: int, options: DrillOptions, console: Console, *, is_brief: bool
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
