"""`trivet drill frameworks`. It has its own servers, programs and table, so it shares few options with other drills."""

from collections.abc import Callable, Sequence
from typing import Final

import click
import trio
from click.core import ParameterSource
from rich.console import Console

from trivet_deploy.drills.frameworks.catalog import FRAMEWORKS, Framework
from trivet_deploy.drills.frameworks.drill import REPLIES_PER_FAULT, SETUPS, Outcome, Setup, run_drill
from trivet_deploy.drills.frameworks.report import print_outcome
from trivet_deploy.errors import LocalServerError
from trivet_deploy.signals import until_signal
from trivet_deploy.tables import Terminal
from trivet_wire.failures import unwrap_group

NAME: Final = "frameworks"
EXPLANATION: Final = "Task queues and Django's sessions run through failovers and lost replies, with only a URL."
_OWN_OPTIONS: Final = ("faults", "frameworks")
_SHARED_OPTIONS: Final = ("scenarios", "target", "seed", "sync")


def framework_options(command: Callable[..., None]) -> Callable[..., None]:
    faults = click.option(
        "--faults",
        type=click.IntRange(1),
        default=20,
        show_default=True,
        metavar="N",
        help=f"How often the primary fails in the drill {NAME}. {REPLIES_PER_FAULT} replies are lost after each.",
    )
    frameworks = click.option(
        "--framework",
        "frameworks",
        type=click.Choice(list(FRAMEWORKS)),
        multiple=True,
        help=f"Run this framework in the drill {NAME}. Repeatable.  [default: all but celery-results]",
    )
    return faults(frameworks(command))


def check_options(context: click.Context, scenarios: Sequence[str]) -> None:
    """Raise UsageError for options that are only for this drill, or only for the others."""
    given = {each.name: each.opts[0] for each in context.command.params if each.name and _is_given(context, each.name)}
    if NAME not in scenarios:
        if wrong := [given[name] for name in _OWN_OPTIONS if name in given]:
            raise click.UsageError(f"{wrong[0]} is only for the drill {NAME}")
    elif len(set(scenarios)) > 1:
        raise click.UsageError(f"the drill {NAME} runs alone, without other scenarios")
    elif wrong := [flag for name, flag in given.items() if name not in (*_OWN_OPTIONS, *_SHARED_OPTIONS)]:
        raise click.UsageError(f"the drill {NAME} does not take {wrong[0]}")
    elif "target" in given and context.params["target"] not in SETUPS:
        raise click.UsageError(f"the drill {NAME} runs on the targets {' and '.join(SETUPS)}")
    elif "sync" in given and context.params["target"] == "redis":
        raise click.UsageError("--sync cannot run on redis: only Trivet replicates synchronously")


def run(target: str, names: Sequence[str], faults: int, seed: int) -> bool:
    """Return whether the drill has passed on `target`. For any other than SETUPS, Trivet decides, and Redis follows."""
    console = Terminal()
    frameworks = _installed(names, console)
    verdicts = []
    for name in [target] if target in SETUPS else SETUPS:
        console.rule(f"{NAME} on {name}, seed {seed}")
        try:
            outcome = trio.run(_run_until_signal, SETUPS[name], frameworks, faults, seed, console)
        except LocalServerError as error:
            console.print(f"This drill failed: {error}", style="red")
            verdicts.append(False)
            continue
        if outcome is None:
            raise SystemExit(130)
        print_outcome(console, outcome)
        verdicts.append(outcome.passed)
    return verdicts[0]


def _is_given(context: click.Context, name: str) -> bool:
    return context.get_parameter_source(name) is ParameterSource.COMMANDLINE


def _installed(names: Sequence[str], console: Console) -> list[Framework]:
    """Raises ClickException if a named framework is missing, or all are."""
    wanted = [each for each in FRAMEWORKS.values() if each.name in names or (each.is_default and not names)]
    if missing := [each.name for each in wanted if not each.is_installed]:
        text = f"not installed: {', '.join(missing)}. pip install 'trivet[frameworks]' installs all"
        if names or len(missing) == len(wanted):
            raise click.ClickException(text)
        console.print(text)
    return [each for each in wanted if each.name not in missing]


async def _run_until_signal(
    setup: Setup, frameworks: Sequence[Framework], faults: int, seed: int, console: Console
) -> Outcome | None:
    outcome = None
    with unwrap_group(LocalServerError):
        async with until_signal():
            outcome = await run_drill(
                setup, frameworks, faults, seed, lambda line: console.print(line, highlight=False)
            )
    return outcome
