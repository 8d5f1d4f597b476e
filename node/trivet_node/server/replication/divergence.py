"""A replica that cannot apply what its primary sends, for example an option of a newer server.

    command_failed()    a command of the primary has failed here: act as `propagation-error-behavior` says
    stream_failed()     the same for a stream that cannot be parsed, or an exception of a handler
    begin()             the data differs from the primary's
    refuse_promotion()  raise the error for a failover that would lose the writes
    end()               a snapshot has replaced the data, or an operator has made this node a primary

While Replication.divergence is set, the replica acknowledges nothing and accepts only a full synchronization: it may
have applied a part of a transaction. It reports priority 0 to sentinels and `nofailover` to a cluster. The host keeps
the reason across restarts. (Redis: afterErrorReply. Its default is `ignore`.)
"""

from signal import SIGABRT
from typing import Final

from trivet_node.clients.client import CLOSE_NOW, Client
from trivet_node.command import CommandError, look_up
from trivet_node.server.monitoring.redaction import without_data
from trivet_node.server.state import Server

_REASON_MAX: Final = 256


def command_failed(server: Server, client: Client, arguments: list[bytes], error_count: int) -> None:
    """Handle the errors of a command of the primary, `client`. EXEC can cause several: the log shows the last one."""
    server.stats.unexpected_errors += error_count
    command = look_up(server.propagated_commands, arguments)
    name = "<unknown>" if command is None else command.name
    error = without_data(client.reply.last_error, arguments)
    logged = error[4:] if error.startswith("ERR ") else f"-{error}"
    # Redis' test suite waits for the mark at the start (integration/replication-4).
    server.log.warning(
        f"== CRITICAL == A write of the primary has failed here, so compare their data. The error was '{logged}' "
        f"after processing the command '{name}'",
    )
    if name == "exec" and client.last_command is not None:
        name = client.last_command.name
    stream_failed(server, error if command is None else f"'{name}' failed with {error}")


def stream_failed(server: Server, reason: str) -> None:
    behavior = server.config.propagation_error_behavior
    if behavior == "ignore":
        return
    begin(server, reason)
    # On a writable replica, any client can cause such an error.
    if behavior != "resync" and server.config.replica_read_only:
        server.drivers.process.crash(SIGABRT, f"A write failed, so propagation-error-behavior ends the node: {reason}")


def begin(server: Server, reason: str) -> None:
    """Mark the data as different from the primary's, and close the links to the primary and to all replicas."""
    replication = server.replication
    replication.divergence = info_text(reason)
    server.drivers.primary_link.store_divergence(replication.divergence)
    server.log.warning("This replica lacks writes. No failover promotes it before a full synchronization.")
    link = replication.primary_link
    if link is not None and link.client is not None:
        link.acknowledgement_due = False
        server.close_client(link.client, CLOSE_NOW)
    for replica in replication.replicas.connected:
        server.close_client(replica.client, CLOSE_NOW)


def refuse_promotion(server: Server) -> None:
    """Raise CommandError if this replica has diverged. Only an operator's own command may accept the loss.

    A sentinel may have chosen the replica before it diverged, and sends the commands that an operator would.
    """
    if reason := server.replication.divergence:
        raise CommandError(f"ERR This replica lacks writes of its master: {reason}".encode())


def end(server: Server) -> None:
    if server.replication.divergence:
        server.replication.divergence = ""
        server.drivers.primary_link.store_divergence("")


def info_text(reason: str) -> str:
    """Return a reason as one short value for INFO, never empty. Clients split values at `,` and `=`."""
    shown = [each if " " <= each <= "~" and each not in ",=" else " " for each in reason[:_REASON_MAX]]
    return "".join(shown).strip() or "unknown"
