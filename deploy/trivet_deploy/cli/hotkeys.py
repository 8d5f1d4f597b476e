"""`trivet hotkeys`: shows the most used keys of a node or a cluster, as a table or as JSON."""

import json
from collections.abc import Callable
from typing import Any, Final

import click
import trio
from rich.console import JustifyMethod
from rich.table import Table

from trivet_deploy.admin.hotkeys.report import BYTES, COMMANDS, TIME, HotKey
from trivet_deploy.admin.hotkeys.sampling import KEYS_MAX, SamplingError
from trivet_deploy.admin.hotkeys.search import Options, Outcome, find_hot_keys
from trivet_deploy.cli.connecting import address_of, client_options, connection_options
from trivet_deploy.signals import on_signal
from trivet_deploy.tables import Terminal, echo, key_text, print_table, printable
from trivet_wire.addresses import Address
from trivet_wire.failures import unwrap_group

_LONGEST_S: Final = 3600.0


@click.command("hotkeys")
@click.argument("server", metavar="HOST:PORT")
@click.argument("port", required=False, type=click.IntRange(1, 65535), metavar="| HOST PORT")
@click.option(
    "--seconds", default=5.0, show_default=True, type=click.FloatRange(0.1, _LONGEST_S), help="Seconds to count."
)
@click.option(
    "--count", default=10, show_default=True, type=click.IntRange(1, KEYS_MAX), help="Number of keys to show."
)
@click.option(
    "--sample", "ratio", default=1, show_default=True, type=click.IntRange(1), help="Count only one command in N."
)
@click.option(
    "--by",
    default=COMMANDS,
    show_default=True,
    type=click.Choice([COMMANDS, TIME, BYTES]),
    help="Order the keys by this.",
)
@connection_options
@click.option("--json", "as_json", is_flag=True, help="Print JSON instead of a table.")
def hotkeys(
    *,
    server: str,
    port: int | None,
    seconds: float,
    count: int,
    ratio: int,
    by: str,
    as_json: bool,
    **connection: Any,
) -> None:
    """Show the most used keys of a node, or of the whole cluster that it belongs to.

    All primaries count for some seconds. Ctrl-C ends that early. Redis before 8.6 cannot count: there the command reads
    the counters of the LFU eviction policy, if that is on.
    """
    address = address_of(server) if port is None else Address(server, port)
    options = Options(address, client_options(**connection), seconds, count, ratio, by)
    try:
        outcome = trio.run(_run_until_signal, options)
    except SamplingError as error:
        raise click.ClickException(str(error)) from error
    for failure in outcome.failures:
        echo(f"not counted: {failure}", err=True)
    if as_json:
        click.echo(json.dumps(document(outcome), indent=2))
    else:
        print_table(Terminal(), table(outcome))
    if outcome.failures:
        raise SystemExit(1)


async def _run_until_signal(options: Options) -> Outcome:
    """Count until the time is over or a signal arrives."""
    interrupted = trio.Event()
    with unwrap_group(SamplingError):
        async with on_signal(interrupted.set):
            return await find_hot_keys(options, interrupted)


def table(outcome: Outcome) -> Table:
    """Return the hot keys as a table, without empty columns."""
    rows = [{heading: value(hot) for heading, value in _COLUMNS.items()} for hot in outcome.keys]
    headings = [heading for heading in _COLUMNS if not rows or any(row[heading] for row in rows)]
    if len(outcome.reports) == 1:
        # The title contains the node.
        headings.remove(_NODE)
    result = Table(title=_title(outcome), title_justify="left")
    for heading in headings:
        # On a narrow terminal, only keys are folded, so that users can copy addresses and numbers.
        justify: JustifyMethod = "right" if heading in _NUMBERS else "left"
        longest = max([len(heading), *(len(row[heading]) for row in rows)])
        width = min(longest, _KEY_MIN) if heading == _KEY else longest
        result.add_column(heading, justify=justify, overflow="fold", no_wrap=heading != _KEY, min_width=width)
    for row in rows:
        result.add_row(*(row[heading] for heading in headings))
    return result


def _title(outcome: Outcome) -> str:
    if not outcome.reports:
        if outcome.failures:
            return "no counts"
        return f"{len(outcome.keys)} keys by the counters of the LFU policy"
    seconds = max(report.duration_s for report in outcome.reports)
    commands = sum(report.totals[COMMANDS] * report.sample_ratio for report in outcome.reports)
    nodes = outcome.reports[0].node if len(outcome.reports) == 1 else f"{len(outcome.reports)} nodes"
    return f"{nodes}: {commands:,.0f} commands on keys in {seconds:.1f} s"


def _percent(hot: HotKey, metric: str) -> str:
    return f"{100 * hot.shares[metric]:.1f} %" if metric in hot.shares else ""


_KEY: Final = "key"
_KEY_MIN: Final = 16
_NODE: Final = "node"
_COLUMNS: Final[dict[str, Callable[[HotKey], str]]] = {
    _KEY: lambda hot: printable(key_text(hot.key)),
    _NODE: lambda hot: hot.node,
    "slot": lambda hot: "" if hot.slot is None else str(hot.slot),
    "commands": lambda hot: _percent(hot, COMMANDS),
    "ops/s": lambda hot: "" if hot.ops_per_s is None else f"{hot.ops_per_s:,.1f}",
    "time": lambda hot: _percent(hot, TIME),
    "bytes": lambda hot: _percent(hot, BYTES),
    "LFU": lambda hot: "" if hot.frequency is None else str(hot.frequency),
    "type": lambda hot: hot.type,
    "size": lambda hot: hot.size,
}
_NUMBERS: Final = frozenset(["slot", "commands", "ops/s", "time", "bytes", "LFU", "size"])


def document(outcome: Outcome) -> dict[str, Any]:
    """Return the outcome for JSON. Shares are fractions of 1, and unknown fields are null."""
    return {
        "nodes": [
            {
                "node": report.node,
                "seconds": report.duration_s,
                "sample_ratio": report.sample_ratio,
                "commands": report.totals[COMMANDS] * report.sample_ratio,
            }
            for report in outcome.reports
        ],
        "keys": [
            {
                "key": key_text(hot.key),
                "node": hot.node,
                "slot": hot.slot,
                "share": hot.shares.get(COMMANDS),
                "ops_per_s": hot.ops_per_s,
                "time_share": hot.shares.get(TIME),
                "bytes_share": hot.shares.get(BYTES),
                "lfu_counter": hot.frequency,
                "type": hot.type,
                "size": hot.size,
            }
            for hot in outcome.keys
        ],
        "not_counted": outcome.failures,
    }
