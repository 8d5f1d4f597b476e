"""Run an admitted command and end it.

    call()             run the handler; count, measure and propagate the command
    call_observed()    the same for clients in a special state, or while MONITOR, HOTKEYS or CLUSTER SLOT-STATS are on
    finish_command()   the one end of a command: collect its effects and hand them to the replicas

The engine uses call() for clients in no special state if Server.checks is 0. EXEC and scripts run their commands here,
too, one level deeper. (Redis: server.c call, afterCommand, propagatePendingCommands.)
"""

from typing import Final

from mypy_extensions import i64

from trivet_node.clients.client import NO_TOUCH, PRIMARY, TRACKING, Client
from trivet_node.command import FAST, READONLY, SKIP_MONITOR, Command, CommandError
from trivet_node.server.checks import end_frozen_view
from trivet_node.server.execution import tracking
from trivet_node.server.monitoring import monitor
from trivet_node.server.monitoring.latency import record_duration
from trivet_node.server.monitoring.metrics import count_key_command, count_slot_command
from trivet_node.server.propagation import collect_expired, propagate
from trivet_node.server.state import CHECK_METRICS, CHECK_MONITORED, Server
from trivet_node.values.progress import PROGRESS, encode_with_progress, with_progress
from trivet_wire.replies import LONG_ARRAY_LENGTH, encoded_size
from trivet_wire.slots import key_slot

# The bytes of MULTI. It arrives before the slot of its transaction is known.
_MULTI_BYTES: Final = 15
# A command that has taken this long reports progress, because many more may follow without a pause.
_REPORTED_US: Final = 1000


def call(server: Server, client: Client, command: Command, arguments: list[bytes]) -> None:
    """Run `command` for `client`."""
    errors = client.reply.errors
    errors_counted = server.stats.error_replies
    stopwatch = server.stopwatch
    # A command begins when the last one ends. Scripts and EXEC start the stopwatch for theirs.
    begin_us = stopwatch.started_us
    server.call_depth += 1
    # The handler may select another database, but its changes are in this one.
    database = client.database
    was_propagating = server.propagation.enabled
    dirty = server.keyspace.dirty
    try:
        command.handler(server, client, arguments)
    except CommandError as error:
        client.reply.error(error.text)
    # A command can also start the propagation, as a transaction with REPLICAOF NO ONE does. If it were left unfinished,
    # its substitute would take the place of the next write.
    if was_propagating or server.propagation.enabled:
        has_changed = was_propagating and server.keyspace.dirty != dirty
        is_noted = has_changed and server.propagation.recent.is_on
        keys = (command.quick_keys(arguments) or command.keys(arguments)) if is_noted else None
        finish_command(server, client, database.index, _effect(server, client, arguments) if has_changed else b"", keys)
    server.call_depth -= 1
    command.calls += 1
    server.stats.commands_processed += 1
    if stopwatch.is_enabled:
        duration_us = stopwatch.finish(begin_us)
        record_duration(server, client, command, arguments, duration_us)
        if duration_us >= _REPORTED_US:
            PROGRESS.report()
    else:
        report_untimed(command)
    # A failed command inside EXEC has counted its own error; EXEC itself has not failed.
    if client.reply.errors != errors and server.stats.error_replies == errors_counted:
        command.failed_calls += 1
        server.stats.count_error(client.reply.last_error)


def report_untimed(command: Command) -> None:
    """Report the end of a command as progress, without knowing how long it has taken."""
    if command.flags & FAST != 0 or command.name == "set":
        PROGRESS.step()
    else:
        PROGRESS.report()


def call_observed(server: Server, client: Client, command: Command, arguments: list[bytes]) -> None:
    """Run `command` as call() does. Also show it to monitors, measure its cost, and record the keys that it reads."""
    if client.flags & NO_TOUCH != 0 and not server.keyspace.usage.is_suspended:
        _call_without_touch(server, client, command, arguments)
        return
    if server.checks & CHECK_MONITORED != 0 and command.flags & SKIP_MONITOR != 0 and command.is_scripting:
        # Monitors see a script before its commands.
        monitor.show(server, client, monitor.source_of(client), command, arguments)
    dirty = server.keyspace.dirty
    if server.checks & CHECK_METRICS != 0 and client.flags & PRIMARY == 0:
        _call_with_metrics(server, client, command, arguments)
    else:
        call(server, client, command, arguments)
    if server.checks & CHECK_MONITORED != 0:
        monitor.show_call(server, client, monitor.source_of(client), command, arguments)
        monitor.tell_witness(server, client, arguments, server.keyspace.dirty != dirty)
    if client.flags & TRACKING != 0 and command.flags & READONLY != 0 and not command.is_scripting:
        # The keys of a script are recorded when it reads one.
        tracking.record_reads(server, client, command, arguments)


def finish_command(server: Server, client: Client, database: i64, effect: bytes, keys: list[bytes] | None) -> None:
    """End a command of `client`: collect its effects, and propagate them if it is the outermost command.

    `effect` is the encoded request, or empty if the command changed nothing. It is replaced by what the handler gave to
    `propagation.rewrite_as()`. `database` is the index of the database that the command started in.
    `keys` are those that it may have changed, or None for any.
    The effects of a client with a session wait for their receipts: see numbered.py.
    """
    collect_expired(server)
    propagation = server.propagation
    if propagation.has_substitute():
        propagation.add_substitute(database, keys)
    elif len(effect) != 0:
        propagation.add(database, effect, keys)
    if server.call_depth == 1 and client.numbering is None:
        propagate(server, client)


def propagate_expired(server: Server) -> None:
    """Propagate each deletion of an expired key separately, not as a transaction. No other effect may be waiting."""
    for index, key, fields in server.keyspace.expired:
        server.propagation.add_deletion(index, key, fields)
        propagate(server)
    server.keyspace.expired.clear()


def abandon_command(server: Server, depth: i64) -> None:
    """End a command whose handler raised an exception; `depth` is Server.call_depth from before the command.

    Changes that were made before the exception stay in memory. They are propagated, or replicas would differ.
    """
    server.call_depth = depth
    server.propagation.drop_substitute()
    if depth == 0:
        collect_expired(server)
        propagate(server)
        end_frozen_view(server)


def _effect(server: Server, client: Client, arguments: list[bytes]) -> bytes:
    """Return the encoded request, or nothing if the handler has named a substitute."""
    if server.propagation.has_substitute():
        return b""
    is_in_parser = server.call_depth == 1 and len(arguments) <= LONG_ARRAY_LENGTH
    return client.parser.raw() if is_in_parser else encode_with_progress(arguments)


def _call_without_touch(server: Server, client: Client, command: Command, arguments: list[bytes]) -> None:
    usage = server.keyspace.usage
    usage.is_suspended = True
    try:
        call_observed(server, client, command, arguments)
    finally:
        usage.is_suspended = False


def _call_with_metrics(server: Server, client: Client, command: Command, arguments: list[bytes]) -> None:
    """Run `command` and count its cost for its keys. EXEC counts for the slot of its transaction."""
    if command.name == "exec":
        keys = [key for queued in with_progress(client.queued) for key in queued.command.keys(queued.arguments)]
    else:
        keys = command.keys(arguments)
    if not keys:
        call(server, client, command, arguments)
        return
    slot = key_slot(keys[0])
    history = server.replication.history
    size: i64 = len(client.reply)
    begin_offset = history.offset
    stopwatch = server.stopwatch
    begin_us = stopwatch.clock.now_us()
    call(server, client, command, arguments)
    end_us = stopwatch.clock.now_us()
    # The time of day may be set back while the command runs.
    elapsed_us: i64 = end_us - begin_us if end_us > begin_us else 0
    bytes_in = encoded_size(arguments)
    bytes_out: i64 = len(client.reply) - size
    if command.name == "exec":
        bytes_in += _MULTI_BYTES
    else:
        count_key_command(server, keys, slot, elapsed_us, bytes_in + bytes_out)
    if server.call_depth == 0:
        streamed_bytes = (history.offset - begin_offset) * len(server.replication.replicas.connected)
        count_slot_command(server, slot, elapsed_us, bytes_in, bytes_out + streamed_bytes)
        # The next command does not pay for the counting.
        stopwatch.start()
