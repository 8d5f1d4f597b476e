"""`trivet run`: servers that last as long as one command."""

import sys
from typing import Any, Final

import click

from trivet_deploy.cli.directory_options import errors_shown
from trivet_deploy.cli.fault import FaultOptions, fault_options
from trivet_deploy.cli.server_options import ServerChoice, program_option, server_options
from trivet_deploy.network import LOOPBACK
from trivet_deploy.testing.group import protect_sentinels
from trivet_deploy.testing.group_spec import DOWN_AFTER_MS, GroupSpec
from trivet_deploy.testing.lending import Lender, inherited_variables
from trivet_wire.addresses import is_loopback

if sys.platform == "win32":
    from trivet_deploy.cli.windows import run_in_foreground
else:
    from trivet_deploy.servers.foreground import run_in_foreground

# The statuses of a shell for a command that it cannot run.
_NOT_EXECUTABLE: Final = 126
_NOT_FOUND: Final = 127


@click.command("run", context_settings={"allow_interspersed_args": False})
@server_options(
    cluster="one node",
    sync="--no-sync",
    sentinels="3, or none in a cluster without --sync",
    port=0,
    down_after_ms=DOWN_AFTER_MS,
)
@program_option
@fault_options
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
@click.pass_context
def run(context: click.Context, /, *, command: tuple[str, ...], faults: FaultOptions, **options: Any) -> None:
    """Start servers, run COMMAND with their address in REDIS_URL, and remove the servers with their data.

    By default there is one node. Without --cluster or --primaries, any of --replicas, --sentinels, --proxy, --endpoint
    and --sync gives a primary with replicas and sentinels, and also sets REDIS_SENTINELS and REDIS_SENTINEL_SERVICE.
    REDIS_URL contains the password, and names the proxy or the endpoint if there is one.
    In a cluster it names one node, and REDIS_CLUSTER_NODES lists all.
    With --tls, REDIS_CA_FILE names the authority that clients must trust.
    Inside COMMAND, `trivet status`, `trivet kill` and the other commands mean these servers.
    COMMAND gets the signals of this process, which ends with the exit status of COMMAND.
    """
    with errors_shown():
        layout = ServerChoice.take(options).applied_to(GroupSpec())
        group = layout.group()
        if group.uses_tls and faults.address is not None and faults.address.host != LOOPBACK:
            raise click.UsageError("--tls cannot go with --faults-bind: its certificate is only for this machine")
        if faults.address is not None and not is_loopback(faults.address.host):
            if not layout.password and layout.settings.get("protected-mode") != "no":
                raise click.UsageError(
                    "with --faults-bind, other machines can reach the servers, so they need --password. "
                    "To let everybody read and delete the data instead, add --set protected-mode=no"
                )
            # Behind the relay, each client looks local, so protected mode keeps nobody out.
            protect_sentinels(group)
        faults.prepare(group)
        with group, Lender(group, "trivet run") as lender, faults.served(group) as variables:
            status = run_command(command, lender.variables() | variables)
    context.exit(status)


def run_command(command: tuple[str, ...], variables: dict[str, str]) -> int:
    try:
        return run_in_foreground(command, inherited_variables() | variables)
    except OSError as error:
        click.echo(f"Error: cannot run {command[0]!r}: {error.strerror}", err=True)
        return _NOT_FOUND if isinstance(error, FileNotFoundError) else _NOT_EXECUTABLE
