"""`trivet drill frameworks`. It has its own servers, programs and table, so it shares few options with other drills."""

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

import attrs
import click
from click.core import ParameterSource
from rich.console import Console
from rich.table import Table

from trivet_deploy.errors import LocalServerError
from trivet_deploy.internal.frameworks.drill import (
    FRAMEWORKS,
    OUTAGE_S,
    REPLIES_PER_FAULT,
    SETUPS,
    FaultCounts,
    Framework,
    Outcome,
    run_drill,
)
from trivet_deploy.signals import Interrupted, run_until_signal
from trivet_deploy.tables import Terminal, print_table, styled
from trivet_wire.failures import unwrap_group

NAME: Final = "frameworks"
EXPLANATION: Final = (
    "Task queues and Django's sessions run through failovers, outages and lost replies, with only a URL."
)
_OWN_OPTIONS: Final = ("faults", "outages", "restarts", "frameworks", "arq_directory")
_INSTALLATION: Final = "pip install 'trivet[frameworks]' installs all but arq, for which there is --arq-dir"
_SHARED_OPTIONS: Final = ("scenarios", "target", "seed", "sync")
_HEADINGS: Final = ("jobs", "failed calls", "worker errors", "lost", "ran twice", "longest call")
_ERROR_CHARACTERS_MAX: Final = 160


def framework_options(command: Callable[..., None]) -> Callable[..., None]:
    faults = click.option(
        "--faults",
        type=click.IntRange(1),
        default=20,
        show_default=True,
        metavar="N",
        help=f"How often the primary fails in the drill {NAME}. {REPLIES_PER_FAULT} replies are lost after each.",
    )
    outages = click.option(
        "--outages",
        type=click.IntRange(0),
        default=3,
        show_default=True,
        metavar="N",
        help=f"How many further failovers in the drill {NAME} take {OUTAGE_S} seconds.",
    )
    restarts = click.option(
        "--proxy-restarts",
        "restarts",
        type=click.IntRange(0),
        default=5,
        show_default=True,
        metavar="N",
        help=f"How often the drill {NAME} ends the proxy with SIGTERM, and starts it again.",
    )
    arq = click.option(
        "--arq-dir",
        "arq_directory",
        type=click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path),
        metavar="DIR",
        help="Where `pip install --target DIR arq` has put arq, with the older redis-py that it needs.",
    )
    frameworks = click.option(
        "--framework",
        "frameworks",
        type=click.Choice(list(FRAMEWORKS)),
        multiple=True,
        help=f"Run this framework in the drill {NAME}. Repeatable.  [default: all that are installed]",
    )
    return faults(outages(restarts(frameworks(arq(command)))))


def check_options(context: click.Context, scenarios: Sequence[str]) -> None:
    """Raise UsageError for options that are only for this drill, or only for the others."""
    given = {
        each.name: "/".join(each.opts + each.secondary_opts)
        for each in context.command.params
        if each.name and _is_given(context, each.name)
    }
    if NAME not in scenarios:
        if wrong := [given[name] for name in _OWN_OPTIONS if name in given]:
            raise click.UsageError(f"{wrong[0]} is only for the drill {NAME}")
    elif len(set(scenarios)) > 1:
        raise click.UsageError(f"the drill {NAME} runs alone, without other scenarios")
    elif wrong := [flag for name, flag in given.items() if name not in (*_OWN_OPTIONS, *_SHARED_OPTIONS)]:
        raise click.UsageError(f"the drill {NAME} does not take {wrong[0]}")
    elif context.params["sync"] is False:
        raise click.UsageError(f"the drill {NAME} does not take --no-sync")
    elif "target" in given and context.params["target"] not in SETUPS:
        raise click.UsageError(f"the drill {NAME} runs on the targets {' and '.join(SETUPS)}")
    elif "sync" in given and context.params["target"] == "redis":
        raise click.UsageError("--sync cannot run on redis: only Trivet replicates synchronously")
    elif "restarts" in given and context.params["target"] == "redis":
        raise click.UsageError("--proxy-restarts cannot run on redis, which has no proxy")


def run(target: str, names: Sequence[str], arq_directory: Path | None, plan: FaultCounts, seed: int) -> bool:
    """Return whether the drill has passed on `target`. For any other than SETUPS, Trivet decides, and Redis follows."""
    console = Terminal()
    frameworks = _installed(names, arq_directory, console)
    show = partial(console.print, highlight=False)
    verdicts = []
    for name in [target] if target in SETUPS else SETUPS:
        console.rule(f"{NAME} on {name}, seed {seed}")
        try:
            with unwrap_group(LocalServerError):
                outcome = run_until_signal(partial(run_drill, SETUPS[name], frameworks, plan, seed, show))
        except LocalServerError as error:
            console.print(f"This drill failed: {error}", style="red")
            verdicts.append(False)
            continue
        except Interrupted:
            raise SystemExit(130) from None
        print_outcome(console, outcome)
        verdicts.append(outcome.passed)
    return verdicts[0]


def _is_given(context: click.Context, name: str) -> bool:
    return context.get_parameter_source(name) is ParameterSource.COMMANDLINE


def _installed(names: Sequence[str], arq_directory: Path | None, console: Console) -> list[Framework]:
    """Raises ClickException if a named framework is missing, or all are."""
    known = FRAMEWORKS | {"arq": attrs.evolve(FRAMEWORKS["arq"], directory=arq_directory)}
    wanted = [each for each in known.values() if each.name in names or not names]
    if missing := [each.name for each in wanted if not each.is_installed]:
        text = f"not installed: {', '.join(missing)}. {_INSTALLATION}"
        if names or len(missing) == len(wanted):
            raise click.ClickException(text)
        console.print(text)
    return [each for each in wanted if each.name not in missing]


# The outcome.


def print_outcome(console: Console, outcome: Outcome) -> None:
    table = Table(title=outcome.setup.title, title_justify="left")
    table.add_column("framework", no_wrap=True)
    struck = outcome.struck
    for heading in (*_HEADINGS, *["errors at restarts"] * bool(struck.restarts_s)):
        table.add_column(heading, justify="right")
    for result in outcome.results:
        tally = result.tally
        counts = (len(tally.errors), len(result.complaints), tally.lost, tally.repeated)
        cells = (styled(str(count), "red" if count else "green") for count in counts)
        expected = [str(len(result.restart_errors))] if struck.restarts_s else []
        table.add_row(result.framework, str(tally.calls), *cells, f"{tally.longest_call_s:.1f} s", *expected)
    print_table(console, table)
    lines = [
        f"failovers: {_counted(struck.failovers)}, {_times(struck.failovers_s)}",
        f"lost replies: {_counted(struck.lost_replies)}",
    ]
    if struck.outages_s:
        lines.append(f"outages: {_counted(struck.outages)}, {_times(struck.outages_s)}")
    if struck.restarts_s:
        lines.append(f"restarts of the proxy: {len(struck.restarts_s)}, {_times(struck.restarts_s)}")
    if info := outcome.proxy_info:
        lines.append(
            f"the proxy counts failovers: {info['total_failovers']}, receipts used: {info['total_receipts_used']}, "
            f"requests sent again: {info['total_repeated_requests']}, "
            f"unknown outcomes: {info['total_unknown_outcomes']}"
        )
    for result in outcome.results:
        for first in (*result.tally.errors[:1], *result.complaints[:1]):
            lines.append(f"{result.framework}: {first[:_ERROR_CHARACTERS_MAX]}")
        for first in result.restart_errors[:1]:
            lines.append(f"{result.framework}, at a restart: {first[:_ERROR_CHARACTERS_MAX]}")
    console.print("\n".join(lines), highlight=False, soft_wrap=True)


def _times(times_s: Sequence[float]) -> str:
    return f"median {median(times_s):.1f} s, longest {max(times_s):.1f} s"


def _counted(counts: Counter[str]) -> str:
    return f"{counts.total()} ({', '.join(f'{name} {count}' for name, count in sorted(counts.items()))})"
