"""`trivet drill --on ADDRESS`: its options, its plan, and the question before it breaks the user's own servers."""

import os
import signal
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import groupby
from pathlib import Path
from typing import Any, Final

import attrs
import click
import trio
from click.core import ParameterSource
from rich.console import Console
from rich.table import Table

from trivet_deploy.cli.connecting import PASSWORD_VARIABLES, address_of, client_options
from trivet_deploy.cli.monitor_options import target_at
from trivet_deploy.cli.server_options import ServerChoice
from trivet_deploy.drills.application.runner import Application
from trivet_deploy.drills.drill import DrillOptions
from trivet_deploy.drills.scenarios import Scenario
from trivet_deploy.drills.targets.running import RunningKind, failover_timeout_s
from trivet_deploy.drills.targets.survey import System, survey
from trivet_deploy.errors import LocalServerError
from trivet_deploy.model.info import is_active
from trivet_deploy.tables import echo, print_table, printable_lines

_FILE: Final = click.Path(path_type=Path, exists=True, dir_okay=False)
_ON_ALL_SHARDS: Final = ("kill-all-replicas", "rolling-restart")


def on_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add an option for each field of OnChoice."""
    options = (
        click.option("--on", metavar="HOST:PORT", help="Drill your running servers: name a node, sentinel or proxy."),
        click.option("--yes", is_flag=True, help="With --on: do not ask for confirmation."),
        click.option("--dry-run", is_flag=True, help="With --on: only show the plan."),
        click.option("--user", help="With --on: the user for --password, $REDISCLI_AUTH or $TRIVET_PASSWORD."),
        click.option("--cacert", type=_FILE, help="With --on: trust this authority, not those of the system."),
        click.option("--cert", type=_FILE, help="With --on: the certificate of this client."),
        # The other tools call it --key, which chooses a shard here.
        click.option("--cert-key", type=_FILE, help="With --on: the private key of the certificate."),
    )
    for option in reversed(options):
        command = option(command)
    return command


@attrs.frozen
class OnChoice:
    """What a command line says about the user's own servers. `on` is None if the drill starts temporary ones."""

    on: str | None
    yes: bool
    dry_run: bool
    user: str | None
    cacert: Path | None
    cert: Path | None
    cert_key: Path | None

    @classmethod
    def take(cls, options: dict[str, Any]) -> "OnChoice":
        """Remove the values of on_options() from the arguments of a command. Raises UsageError."""
        values = {name: options.pop(name) for name in attrs.fields_dict(cls)}
        if values["on"] is None and (given := [name for name, value in values.items() if value]):
            raise click.UsageError(f"--{given[0].replace('_', '-')} needs --on")
        return cls(**values)

    def find(self, servers: ServerChoice, application: Application) -> RunningKind:
        """Return the user's servers. Raises ClickException unless they are ready for a drill with these options."""
        self._check(servers, application)
        password = servers.password or next(filter(None, map(os.environ.get, PASSWORD_VARIABLES)), None)
        options = client_options(
            user=self.user, password=password, tls=servers.tls, cacert=self.cacert, cert=self.cert, key=self.cert_key
        )
        target = target_at(address_of(self.on or ""), options)
        try:
            system = trio.run(survey, target.entries[0], target.options)
        except LocalServerError as error:
            raise click.ClickException(printable_lines(str(error))) from error
        if servers.sync and not _is_synchronous(system):
            raise click.ClickException(
                "--sync needs servers that replicate synchronously; the drill changes no setting"
            )
        return RunningKind(system, _say)

    def confirm(self, kind: RunningKind, scenarios: Sequence[Scenario], console: Console) -> None:
        """Show the plan, and return only if it is to be carried out. `scenarios` has an entry for each drill."""
        print_table(console, _servers_table(kind.system))
        console.print(_plan(kind, scenarios), highlight=False, soft_wrap=True)
        if self.dry_run:
            raise SystemExit(0)
        if not self.yes:
            if not sys.stdin.isatty():
                raise click.ClickException("add --yes to do this without a terminal")
            click.confirm("Break these servers?", abort=True)
        # A closed terminal or Ctrl-\ must not leave a server paused. Under nohup, the drill continues.
        for number in (signal.SIGHUP, signal.SIGQUIT):
            if signal.getsignal(number) is signal.SIG_DFL:
                signal.signal(number, lambda *_: signal.raise_signal(signal.SIGTERM))

    def _check(self, servers: ServerChoice, application: Application) -> None:
        context = click.get_current_context()
        wrong = [flag for flag in servers.flags if flag not in ("--password", "--sync", "--tls")]
        if context.get_parameter_source("target") is not ParameterSource.DEFAULT:
            wrong.append("--target")
        if wrong:
            raise click.UsageError(f"--on takes the servers as they are, and cannot take {wrong[0]}")
        if application.run and not (application.urls or application.load or application.check):
            raise click.UsageError(
                "with --on, the drill does not see the application's traffic: add --probe or --check"
            )
        if self.cert_key and not (self.cert and servers.tls):
            raise click.UsageError("--cert-key needs --tls and --cert")
        if self.cert and not self.cert_key and os.path.isfile(context.params["key"] or ""):
            raise click.UsageError("--key chooses the shard to break; give the private key with --cert-key")


def aimed_keys(kind: RunningKind, scenario: Scenario, options: DrillOptions) -> Sequence[bytes | None]:
    """Return a value of --key for each drill of one round.

    Without the relay, nobody knows which shards the application uses. If the fault hit only a random one, a broken
    application could pass. So without --key, each shard gets the fault in turn.
    """
    has_application = options.application.urls or options.application.load or options.application.check
    if has_application and options.key is None and scenario.name not in _ON_ALL_SHARDS:
        return kind.key_of_each_shard()
    return [options.key]


def _say(text: str) -> None:
    # The repairs must go on if the terminal or the reader of a pipe is gone.
    with suppress(OSError):
        echo(text)


def _is_synchronous(system: System) -> bool:
    return all(is_active(primary.info) for primary in system.sample.owners)


def _servers_table(system: System) -> Table:
    table = Table("server", "role", "name", "identified as", box=None, pad_edge=False)
    roles = {node.address: "primary" if node.is_primary else "replica" for node in system.sample.nodes}
    for kind, server in system.sample.servers:
        control = system.controls.get(server.address)
        identity = (control.name, control.description) if control else ("", "not identified")
        table.add_row(str(server.address), roles.get(server.address, kind), *identity)
    return table


def _plan(kind: RunningKind, scenarios: Sequence[Scenario]) -> str:
    lines = ["The plan:"]
    for scenario, repeats in groupby(scenarios):
        count = len(list(repeats))
        lines.append(f"  {scenario.name}{f', {count} times' if count > 1 else ''}: {scenario.explanation}")
    lines += [
        f"The drill writes only keys that begin with {kind.key_prefix} and removes them.",
        "It brings back each server that it breaks, also after Ctrl-C. A promoted replica stays the primary.",
        "A server that restarts loses the settings and users that are not saved in its files.",
        f"If a primary fails, no client can use its shard for about {failover_timeout_s(kind.system.sample):g} s.",
    ]
    if not _is_synchronous(kind.system):
        lines.append("Replication is asynchronous, so a failover can lose the last writes of your applications.")
    if kind.system.has_other_sentinels and any(each.name == "planned-failover" for each in scenarios):
        # A sentinel demotes a node at the first INFO, of one every 10 s, after it has seen the wrong role for 8 s.
        lines.append(
            f"planned-failover can lose 10 to 20 s of acknowledged writes, because {obstacle}. "
            "The old primary stays writable until the sentinels demote it."
            if (obstacle := kind.system.handover_obstacle)
            else "planned-failover pauses all writes for about a second, so that it loses none."
        )
    return "\n".join(lines)
