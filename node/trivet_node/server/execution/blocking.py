"""Serve the clients that are blocked on keys, as in BLPOP.

A change to a key with waiting clients puts the key on `keyspace.ready`. After the outermost command is propagated,
serve_ready_keys() offers each ready key to its waiting clients, oldest first. Each served client is a separate unit of
the replication stream, and its pop can make further keys ready.

In a cluster, redirect_blocked_clients() ends the waits for keys that this node no longer serves.
(Redis: blocked.c handleClientsBlockedOnKeys; cluster.c clusterRedirectBlockedClientIfNeeded.)
"""

from typing import Final

from mypy_extensions import i64

from trivet_node.clients.blocking import KeyWait
from trivet_node.clients.client import CLOSE_AFTER_REPLY
from trivet_node.cluster.redirect import blocked_redirection, redirection
from trivet_node.cluster.state import ClusterState
from trivet_node.command import WRITE
from trivet_node.server.checks import end_frozen_view
from trivet_node.server.execution import receipts, tracking
from trivet_node.server.execution.execute import finish_command
from trivet_node.server.monitoring.latency import record_unblocked
from trivet_node.server.monitoring.metrics import count_unblocked_reply
from trivet_node.server.monitoring.monitor import tell_witness
from trivet_node.server.propagation import collect_expired, propagate
from trivet_node.server.state import CHECK_CLUSTER, CHECK_MEMORY, CHECK_METRICS, CHECK_MONITORED, Server

# All other checks refuse or postpone writes.
_HARMLESS_CHECKS: Final = CHECK_CLUSTER | CHECK_MEMORY | CHECK_METRICS | CHECK_MONITORED


def may_block(server: Server) -> bool:
    """Return whether the present command may block its client. It must not inside EXEC or a script."""
    return server.call_depth == 1


def serve_ready_keys(server: Server) -> None:
    """Offer every ready key to the clients that wait for it."""
    keyspace = server.keyspace
    server.update_time()
    while keyspace.ready:
        ready = keyspace.ready
        keyspace.ready = []
        for database, key in ready:
            for wait in server.blocking.turns(database, key):
                if wait.client.is_closing():
                    server.blocking.forget(wait.client)
                else:
                    _try_to_serve(server, wait, key)
            collect_expired(server)
            propagate(server)
    if server.frozen_view is not None:
        end_frozen_view(server)


def serve_due_keys(server: Server) -> None:
    """Serve the clients that only had to wait for some time, as in XREADGROUP CLAIM. That is a write."""
    if server.checks & ~_HARMLESS_CHECKS != 0:
        return
    server.blocking.mark_due_keys()
    if server.keyspace.ready:
        serve_ready_keys(server)


def _try_to_serve(server: Server, wait: KeyWait, key: bytes) -> None:
    client = wait.client
    size: i64 = len(client.reply)
    dirty = server.keyspace.dirty
    errors_before = client.reply.errors
    stopwatch = server.stopwatch
    stopwatch.start()
    begin_us = stopwatch.started_us
    outer_caller = server.caller
    server.caller = client
    server.call_depth += 1
    served = _serve(server, wait, key, size)
    if served:
        failed = client.reply.errors != errors_before
        if failed:
            server.stats.count_error(client.reply.last_error)
        record_unblocked(server, wait, stopwatch.finish(begin_us), failed)
    command = client.last_command
    keys = command.quick_keys(wait.arguments) if served and command is not None and wait.arguments else None
    finish_command(server, client, wait.database.index, b"", keys)
    server.call_depth -= 1
    if served:
        server.blocking.release(wait, size)
        count_unblocked_reply(server, key, len(client.reply) - size)
        if server.checks & CHECK_MONITORED != 0:
            tell_witness(server, client, [], server.keyspace.dirty != dirty)
    numbering = client.numbering
    if numbering is not None:
        # XREADGROUP changes its group, and counts no change.
        is_write = client.last_command is not None and client.last_command.flags & WRITE != 0
        if served and (is_write or server.propagation.has_effects()):
            numbering.written = numbering.number
        receipts.store(server, client, numbering)
    server.caller = outer_caller
    if outer_caller is None and server.tracking.deferred:
        tracking.send_deferred(server)


def _serve(server: Server, wait: KeyWait, key: bytes, size: i64) -> bool:
    """Call the wait's serve(). Return whether the wait is over; if serve() fails, close the client.

    `size` is the length of the client's reply buffer before the reply.
    """
    value = wait.database.find_raw(key)
    # No command waits for a string. Leave it alone, even if it has expired.
    if wait.unblocks_on_deletion or not isinstance(value, (bytes, int, bytearray)):
        value = None if wait.database.find_without_touch(key) is None else wait.database.unpack(key)
    if value is None and wait.unblocks_on_deletion and server.cluster is not None:
        # The key may have moved to another node.
        refused = redirection(server.cluster.state, wait.client, wait.keys, WRITE)
        if refused is not None:
            wait.client.reply.error(refused)
            return True
    try:
        return wait.serve(server, key, value)
    except Exception:
        server.log.exception(f"Failed to serve client {wait.client.id}, which waits for a key; closing it")
        # Remove an incomplete reply.
        wait.client.reply.truncate(size)
        wait.client.reply.error(b"ERR internal error, see the log of the server")
        server.close_client(wait.client, CLOSE_AFTER_REPLY)
        return True


def redirect_blocked_clients(server: Server) -> None:
    """Unblock the clients whose keys this node no longer serves, with a redirection or an error."""
    machine = server.cluster
    if machine is None:
        return
    for wait in server.blocking.waits_outside(machine.state.served_slots):
        redirect_if_needed(server, machine.state, wait)


def redirect_if_needed(server: Server, state: ClusterState, wait: KeyWait) -> None:
    command = wait.client.last_command
    refused = blocked_redirection(state, wait.client, wait.keys, WRITE if command is None else command.flags)
    if refused is not None:
        server.fail_wait(wait, refused)
