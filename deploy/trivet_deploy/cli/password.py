"""The command line of `trivet password`."""

import functools
import os
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import attrs
import click
import trio

from trivet_client import Options
from trivet_deploy.admin.cluster.passwords import Change, Outcome
from trivet_deploy.admin.cluster.view import ClusterProblem
from trivet_deploy.admin.monitoring.servers import find_nodes, find_servers
from trivet_deploy.admin.queries.connection import SERVER_ERRORS, describe
from trivet_deploy.cli.connecting import address_of
from trivet_deploy.cli.directory_options import errors_shown
from trivet_deploy.cli.monitor_options import behind_proxy, choose_target, find_cluster, means_container, target_options
from trivet_deploy.cli.password_files import PasswordFileError, password_in
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.known import KnownCluster, TemporaryCluster, known_clusters
from trivet_deploy.servers.launcher.login import login_of
from trivet_deploy.tables import echo
from trivet_wire.addresses import Address
from trivet_wire.config_text import is_utf8

_NEW_VARIABLE: Final = "TRIVET_NEW_PASSWORD"


def _options(command: Callable[..., None]) -> Callable[..., None]:
    text = f"A file with the new password. Without it, ${_NEW_VARIABLE} has the password, or you are asked."
    return target_options(click.option("--new-password-file", "file", metavar="FILE", help=text)(command))


@click.group()
def password() -> None:
    """Set or change the password of all nodes and sentinels, while clients use them."""


@password.command("set")
@_options
def set_password(**arguments: Any) -> None:
    """Give all nodes and sentinels their first password, or a new one beside the old.

    HOST:PORT is any node or proxy. Without it, change a cluster of `trivet up`, or in a container of Trivet's image the
    cluster to which that belongs. The exit status is 1 if a server still lacks the change: then repeat the command.
    """
    _run(drops_old=False, **arguments)


@password.command("drop-old")
@_options
def drop_old(**arguments: Any) -> None:
    """Make the new password the only one, after `trivet password set`.

    Clients that have logged in stay connected. HOST:PORT and the exit status are as for `trivet password set`.
    """
    _run(drops_old=True, **arguments)


def _run(
    *, drops_old: bool, file: str | None, server: str | None, port: int | None, folder: Path | None, **connection: Any
) -> None:
    if server is not None and (port is not None or folder is not None):
        raise click.UsageError("HOST:PORT excludes --port and --dir")
    local = _local_cluster(server, port, folder)
    if isinstance(local, TemporaryCluster):
        raise click.ClickException("these servers are those of `trivet run`, which could no longer log in at them")
    new = _new_password(file, confirms=not drops_old)
    if local:
        plan = local.state.plan
        logins = _logins(login_of(plan), new)
        nodes, sentinels = ([each.address for each in part] for part in ((*plan.nodes, *plan.added), plan.sentinels))
    else:
        target = choose_target(server=server, port=None, folder=None, **connection)
        target = behind_proxy(target) if server else target
        logins = _logins(target.options, new)
        nodes, sentinels = trio.run(_find_all, target.entries, logins)
    # Many nodes can have the same warning.
    warn = functools.cache(lambda text: echo(f"warning: {text}", err=True))
    try:
        outcome = trio.run(Change(new, drops_old, logins, warn).run, nodes, sentinels)
    except ClusterProblem as error:
        raise click.ClickException(f"no password was changed: {error}") from error
    # While the old password is valid, a server that was down can start with it.
    if local and outcome.changed and (drops_old or not local.state.plan.options.password):
        _store(local.folder, new)
    _report(outcome)


def _new_password(file: str | None, *, confirms: bool) -> str:
    try:
        new = os.environ.get(_NEW_VARIABLE, "") if file is None else password_in(file, "--new-password-file")
    except PasswordFileError as error:
        raise click.UsageError(str(error)) from error
    if not new and not sys.stdin.isatty():
        raise click.UsageError(f"give the new password in {_NEW_VARIABLE} or with --new-password-file")
    if not is_utf8(new):
        raise click.UsageError("the new password is not text in UTF-8")
    return new or str(click.prompt("New password", hide_input=True, confirmation_prompt=confirms))


def _logins(options: Options, new: str) -> list[Options]:
    """An earlier call may have changed some servers. Only the password of `default` changes."""
    is_default = options.username in (None, "default")
    return [options, attrs.evolve(options, password=new)] if is_default and options.password != new else [options]


def _local_cluster(server: str | None, port: int | None, folder: Path | None) -> KnownCluster | None:
    """Return the cluster of `trivet up` that is meant, also by an address, because its folder has the password."""
    if server is None:
        return None if means_container(port, folder) else find_cluster(port, folder, tls=False)
    address = address_of(server)
    with errors_shown():
        for cluster in known_clusters():
            plan = cluster.state.plan
            running = [each for each in plan.servers if each.name in cluster.running_names]
            is_own_host = address.host in (LOOPBACK, "localhost", plan.options.announce, *plan.options.bind.split())
            if is_own_host and address.port in plan.listening_ports(running):
                return cluster
    return None


async def _find_all(entries: Sequence[Address], logins: Sequence[Options]) -> tuple[list[Address], list[Address]]:
    """Return the nodes and the sentinels, through the first entry that is a node. Raises ClickException."""
    problems: dict[Address, str] = {}
    for entry in entries:
        for options in logins:
            try:
                sentinels = (await find_servers(entry, options)).sentinels
                nodes = await find_nodes(entry, options, sentinels)
            except SERVER_ERRORS as error:
                problems.setdefault(entry, describe(error))
                continue
            if nodes is None:
                # It may also watch other systems.
                problems[entry] = "it is a sentinel; give the address of a node"
                break
            # Only a sentinel names the other sentinels, and it can need another password than the node.
            for other in [each for each in logins if each is not options and len(sentinels) == 1]:
                with suppress(*SERVER_ERRORS):
                    sentinels = (await find_servers(sentinels[0], other)).sentinels
            return nodes, list(sentinels)
    reasons = "; ".join(f"{entry}: {problem}" for entry, problem in problems.items())
    raise click.ClickException(f"no password was changed: {reasons}")


def _store(folder: Path, new: str) -> None:
    """Let `trivet up` and the other tools use the new password, whatever the files of stopped nodes have."""
    with errors_shown(), state_file.locked(folder):
        if (state := state_file.load(folder)) is not None:
            options = attrs.evolve(state.plan.options, password=new)
            plan = attrs.evolve(state.plan, options=options, has_saved_password=False)
            state_file.save(folder, attrs.evolve(state, plan=plan))


def _report(outcome: Outcome) -> None:
    subject = "1 server accepts" if len(outcome.changed) == 1 else f"{len(outcome.changed)} servers accept"
    if outcome.changed and outcome.has_old_password:
        echo(f"{subject} the new password, and the old until `trivet password drop-old`")
    elif outcome.changed:
        echo(f"{subject} only the new password")
    for address in outcome.catching_up:
        echo(f"{address} does not answer, and gets the change from the other nodes when it returns")
    if outcome.lacking:
        lines = [f"    {name}: {reason}" for name, reason in sorted(outcome.lacking.items())]
        raise click.ClickException(
            "\n".join(["these still lack the change. Repair them, and repeat this command:", *lines])
        )
