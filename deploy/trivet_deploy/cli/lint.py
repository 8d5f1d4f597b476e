"""`trivet lint`: what a cluster would refuse or answer only in part."""

import contextlib
import json
import os
import signal
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any, Final

import click
from click.core import ParameterSource

from trivet_client import Options
from trivet_deploy.cli.connecting import address_of, client_options, connection_options
from trivet_deploy.cli.directory_options import errors_shown
from trivet_deploy.cli.run import run_command
from trivet_deploy.cli.server_options import ServerChoice, server_option
from trivet_deploy.lint.linter import Linter
from trivet_deploy.lint.report import EXIT_STATUS, Report
from trivet_deploy.lint.rules import Client
from trivet_deploy.lint.watch import Watch
from trivet_deploy.signals import interrupt_delayed, start_without_signals
from trivet_deploy.tables import echo
from trivet_deploy.testing.group_spec import GroupSpec
from trivet_deploy.testing.lending import Lender
from trivet_wire.reply_reader import ErrorReply

_ONLY_WITH_ON: Final = ("seconds", "user", "password", "tls", "cacert", "cert", "key")
_ONLY_WITH_COMMAND: Final = ("server", "port", "settings")
_SECONDS: Final = click.FloatRange(0, min_open=True)
_COST: Final = (
    "MONITOR makes the server quote each command with its values, which multiplies its CPU time: for a SET of 1 KB in "
    "Valkey by 13 to 35. Lint stops before it takes the server's spare memory."
)


@click.command("lint", context_settings={"allow_interspersed_args": False})
@click.option(
    "--ignore",
    "ignored",
    multiple=True,
    metavar="RULE[:WHAT]",
    help="Accept the findings of a rule: all, those of a command, as in one-shard:SCAN, or those whose keys all match "
    "such patterns, as in cross-slot-command:cache:*. Repeatable.",
)
@click.option("--classes", is_flag=True, help="All clients use trivet_client.redis_py. Accept what it handles.")
@click.option("--split-transactions", is_flag=True, help="As --classes, for clients with split_transactions=True.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON. The output of COMMAND then goes to standard error.")
@server_option
@click.option("--port", type=click.IntRange(0, 65535), help="Port of the temporary node.  [default: a free one]")
@click.option("--set", "settings", multiple=True, metavar="NAME=VALUE", help="A setting of redis.conf. Repeatable.")
@click.option("--on", "address", metavar="HOST:PORT", help=f"Watch a running Redis, Valkey or Trivet. {_COST}")
@click.option("--for", "seconds", type=_SECONDS, default=10, metavar="SECONDS", help="Time for --on.  [default: 10]")
@connection_options
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
@click.pass_context
def lint(context: click.Context, /, *, command: tuple[str, ...], address: str | None, **options: Any) -> None:
    """List what a cluster would refuse or answer only in part, with a remedy for each finding.

    COMMAND runs with a temporary single node in REDIS_URL, as in `trivet run`. With --on instead, lint watches the
    clients of a running server until the time is over or Ctrl-C, and changes nothing. Connection options are for --on.
    The exit status is 0 without findings or with only warnings, 1 with findings, 3 if lint has seen no traffic or has
    missed some, and 4 if COMMAND has failed.
    """
    seconds, ignored, as_json = map(options.pop, ("seconds", "ignored", "as_json"))
    client = Client.chosen(options.pop("classes"), options.pop("split_transactions"))
    _check_options(context, bool(command), address is not None)
    try:
        linter = Linter(report := Report(), ignored, client)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--ignore") from error
    choice = ServerChoice(**{name: options.pop(name) for name in _ONLY_WITH_COMMAND})
    try:
        if address is None:
            with errors_shown(), _output_to_stderr() if as_json else contextlib.nullcontext():
                report.command_status = _watch_command(linter, command, choice)
        else:
            _watch_server(linter, address, seconds, options)
    except click.UsageError:
        raise
    except click.ClickException as error:
        # Its usual status would mean findings.
        report.gaps.add(f"lint could not watch: {error.message}")
    linter.finish()
    echo(json.dumps(report.document(), indent=2) if as_json else "\n".join(report.lines()))
    context.exit(EXIT_STATUS[report.status])


def _check_options(context: click.Context, has_command: bool, has_address: bool) -> None:
    if has_command == has_address:
        raise click.UsageError("give either a COMMAND or --on HOST:PORT")
    for option in context.command.params:
        is_given = context.get_parameter_source(option.name or "") is ParameterSource.COMMANDLINE
        if is_given and option.name in (_ONLY_WITH_ON if has_command else _ONLY_WITH_COMMAND):
            raise click.UsageError(f"{option.opts[0]} {'needs' if has_command else 'cannot go with'} --on")


def _watch_command(linter: Linter, command: tuple[str, ...], choice: ServerChoice) -> int:
    group = choice.applied_to(GroupSpec()).group()
    with group, Lender(group, "trivet lint") as lender:
        watch, has_ended = Watch(linter, group.servers[0].direct_address, Options()), threading.Event()
        start_without_signals(thread := threading.Thread(target=watch.follow, args=[has_ended.is_set]))
        try:
            return run_command(command, lender.variables())
        finally:
            has_ended.set()
            thread.join()
            watch.finish()


def _watch_server(linter: Linter, address: str, seconds: float, connection: dict[str, Any]) -> None:
    try:
        watch = Watch(linter, address_of(address), client_options(**connection), is_guarded=True)
    except (OSError, ErrorReply) as error:
        raise click.ClickException(f"{address}: {error}") from error
    with interrupt_delayed() as signals, _without_suspension():
        echo(f"Watching {address} for {seconds:g} s. {_COST}", err=True)
        end_s = time.monotonic() + seconds
        watch.follow(lambda: bool(signals) or time.monotonic() >= end_s)
        watch.finish()
        signals.clear()


@contextlib.contextmanager
def _without_suspension() -> Iterator[None]:
    """After Ctrl-Z, the server would keep all lines, and nothing would guard its memory."""
    with contextlib.ExitStack() as stack:
        if sys.platform != "win32" and threading.current_thread() is threading.main_thread():
            stack.callback(signal.signal, signal.SIGTSTP, signal.signal(signal.SIGTSTP, signal.SIG_IGN))
        yield


@contextlib.contextmanager
def _output_to_stderr() -> Iterator[None]:
    saved = os.dup(1)
    os.dup2(2, 1)
    try:
        yield
    finally:
        os.dup2(saved, 1)
        os.close(saved)
