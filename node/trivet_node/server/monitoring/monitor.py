r"""MONITOR: send every request to some clients, after the request has run; a script before it runs.

    +1700000000.123456 [0 127.0.0.1:50000] "SET" "key" "a \"quoted\" value\n"

Administrative commands and refused requests are not shown. Passwords are redacted. While any client monitors,
CHECK_MONITORED is set: commands take the slow path, to call_observed(). (Redis: replicationFeedMonitors.)
"""

from trivet_node.clients.client import REPLY_OFF, Client
from trivet_node.command import ADMIN, SKIP_MONITOR, Command
from trivet_node.server.monitoring.redaction import redacted
from trivet_node.server.state import Server
from trivet_wire.quoting import quoted
from trivet_wire.units import US_PER_S


def show_call(server: Server, client: Client, source: bytes, command: Command, arguments: list[bytes]) -> None:
    """Show a request that has run, unless its command is never shown; see show()."""
    if command.flags & (ADMIN | SKIP_MONITOR) == 0:
        show(server, client, source, command, arguments)


def show(server: Server, client: Client, source: bytes, command: Command, arguments: list[bytes]) -> None:
    """Send a request to all monitors, with `source` as its origin and the database that `client` has selected."""
    if not server.monitoring.monitors:
        return
    now_us = int(server.stopwatch.clock.now_us())
    words = b" ".join([quoted(argument) for argument in redacted(command, arguments)])
    line = b"%d.%06d [%d %s] %s" % (now_us // US_PER_S, now_us % US_PER_S, client.database.index, source, words)
    for monitor in server.monitoring.monitors.values():
        if monitor.flags & REPLY_OFF == 0 and not monitor.is_closing():
            monitor.reply.simple(line)
            server.mark_pending(monitor)


def tell_witness(server: Server, client: Client, arguments: list[bytes], is_write: bool) -> None:
    """Report a command that has ended, unless it is a part of a transaction or a script."""
    witness = server.monitoring.witness
    if witness is not None and server.call_depth == 0:
        witness(client, arguments, is_write)


def source_of(client: Client) -> bytes:
    """Return the client's address, or the path of its unix socket, as MONITOR shows it."""
    if client.is_on_unix_socket():
        return b"unix:" + client.local_address.removesuffix(":0").encode()
    return client.address.encode()
