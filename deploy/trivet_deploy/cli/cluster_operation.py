"""What the commands of `trivet cluster` share: options, and the way from a plan to its end."""

import json
import sys
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final, TypeVar

import attrs
import click
import trio

from trivet_client import ConnectionRejected
from trivet_client import Options as ClientOptions
from trivet_deploy.admin.cluster.costs import METRICS, SLOTS
from trivet_deploy.admin.cluster.display import ProgressDisplay, document, show
from trivet_deploy.admin.cluster.operation import Metric, Operation
from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem
from trivet_deploy.admin.queries.connection import UNREACHABLE, describe
from trivet_deploy.cli.connecting import client_options, connection_options
from trivet_deploy.signals import until_signal
from trivet_deploy.tables import Terminal
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.failures import unwrap_group

# The exit status of shells after SIGINT.
_INTERRUPTED: Final = 130
_ERRORS: Final = (ClusterProblem, ErrorReply, ConnectionRejected, *UNREACHABLE)

T = TypeVar("T")


@attrs.frozen
class Options:
    """The options that all commands with a plan have."""

    by: str
    seconds: float
    dry_run: bool
    yes: bool
    as_json: bool
    client_options: ClientOptions

    @property
    def metric(self) -> Metric:
        return Metric(self.by, self.seconds)

    def open_cluster(self, entry: Address, notify: Callable[[str], None]) -> ClusterConnections:
        """Return the cluster of a node. Nothing is connected yet."""
        return ClusterConnections(entry, self.client_options, notify)


def options_of(
    *, by: str = SLOTS, seconds: float = 0, dry_run: bool, yes: bool, as_json: bool, **connection: Any
) -> Options:
    """Return the options of a command line. `connection` are the arguments of client_options()."""
    return Options(by, seconds, dry_run, yes, as_json, client_options(**connection))


def plan_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the arguments of options_of() to a command line that moves no slots."""
    decorators = [
        connection_options,
        click.option("--dry-run", is_flag=True, help="Only show the plan."),
        click.option("--yes", is_flag=True, help="Do not ask for confirmation."),
        click.option("--json", "as_json", is_flag=True, help="Print the plan as JSON. Needs --yes or --dry-run."),
    ]
    for decorate in reversed(decorators):
        command = decorate(command)
    return command


def common_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add all arguments of options_of() to a command line."""
    by = click.option(
        "--by",
        default=SLOTS,
        show_default=True,
        type=click.Choice(METRICS),
        help="Give each node an equal share of this. Load is the processor time of commands.",
    )
    seconds = click.option("--seconds", default=5.0, show_default=True, help="Seconds to measure the load.")
    return by(seconds(plan_options(command)))


def execute(operation: Operation, options: Options) -> None:
    """Show the plan of an operation, ask for confirmation, and carry it out."""
    if options.as_json and not (options.yes or options.dry_run):
        raise click.UsageError("--json needs --yes or --dry-run")
    console = Terminal(stderr=options.as_json)
    display = ProgressDisplay(console)
    cluster = options.open_cluster(operation.entry, display.note)
    cluster.meter = display.meter
    proposal = _run_until_signal(cluster, partial(operation.propose, cluster))
    if proposal is None:
        raise SystemExit(_INTERRUPTED)
    if not options.as_json:
        show(console, proposal)
        if proposal.is_empty:
            display.note("nothing to do: all nodes have their shares")
    is_due = not (proposal.is_empty or options.dry_run)
    if is_due:
        _confirm(options)
        with display.meter:
            done = _run_until_signal(cluster, partial(_return_true, operation.run, cluster, proposal.costs, display))
        if not done:
            display.note(f"interrupted after {display.moved} slots. The same command continues from here")
            raise SystemExit(_INTERRUPTED)
    if options.as_json:
        click.echo(json.dumps(document(proposal, is_done=not options.dry_run), indent=2))
    elif is_due:
        display.note("done")


def _confirm(options: Options) -> None:
    if options.yes:
        return
    if not sys.stdin.isatty():
        raise click.ClickException("add --yes to do this without a terminal")
    click.confirm("Do this?", abort=True)


async def _return_true(run: Callable[..., Awaitable[None]], *arguments: Any) -> bool:
    await run(*arguments)
    return True


def _run_until_signal(cluster: ClusterConnections, operate: Callable[[], Awaitable[T]]) -> T | None:
    """Return the result of an operation, or None after a signal."""

    async def run() -> T | None:
        with unwrap_group(*_ERRORS):
            async with until_signal():
                try:
                    return await operate()
                finally:
                    await cluster.close()
        return None

    try:
        return trio.run(run)
    except _ERRORS as error:
        raise click.ClickException(describe(error)) from error
