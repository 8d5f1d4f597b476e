"""End the running node: SHUTDOWN, a signal, DEBUG RESTART.

    start()            hand over if the options say so; then pause writes and wait for lagging replicas, if any
    check_progress()   end the node when the replicas have caught up, or after shutdown-timeout
    tick()             the same, and continue a handover, which has a shutdown-timeout of its own
    abort()            SHUTDOWN ABORT

The final snapshot is written last: it records the point of the replication history at which the node starts again. One
more byte in the stream would cost each replica a full synchronization. So no command and no tick runs between the
snapshot and the end of the process. (Redis: server.c prepareForShutdown, finishShutdown, abortShutdown.)
"""

from typing import Final, final

from trivet_node.clients.blocking import FOREVER, Wait
from trivet_node.clients.client import Client
from trivet_node.clients.pause import BY_SHUTDOWN, EVERYTHING, NO_END_MS, WRITES
from trivet_node.cluster.effects import SaveConfig
from trivet_node.replication.failover import is_synced
from trivet_node.replication.replicas import ONLINE, Replica
from trivet_node.server.connections import pause
from trivet_node.server.failover import handover
from trivet_node.server.persistence import aof, snapshots
from trivet_node.server.replication.sentinels import report_handover
from trivet_node.server.replication.wait import request_acknowledgements
from trivet_node.server.shutdown_state import (
    FAILOVER,
    FINISHED,
    FORCE,
    HANDS_OVER,
    NOT_REQUESTED,
    NOW,
    REDIRECTS,
    WAITS_FOR_REPLICAS,
    ShutdownState,
)
from trivet_node.server.state import CHECK_BUSY, CHECK_LOADING, Server
from trivet_node.server.synchronous import driver as synchronous
from trivet_node.server.synchronous import own_votes, questions, state_file
from trivet_node.server.users import driver as shared_users
from trivet_wire.units import MS_PER_S

FAILED: Final = b"ERR Errors trying to SHUTDOWN. Check logs."
# A client whose connection closes instead of a redirection cannot know whether its write has run.
_REDIRECT_MS: Final = 500


@final
class ShutdownWait(Wait):
    """A client that sent SHUTDOWN. It gets a reply only if the shutdown fails or is aborted."""

    def __init__(self, client: Client) -> None:
        super().__init__(client, FOREVER)
        self.can_be_unblocked = False


def start(server: Server, options: frozenset[str]) -> bool:
    """Start a shutdown, unless one is under way. Return whether the node ends now.

    `options` are those of SHUTDOWN: see shutdown_state.py.
    """
    shutdown = server.shutdown
    if shutdown.state != NOT_REQUESTED:
        return False
    shutdown.options = options
    server.log.warning("User requested shutdown...")
    server.drivers.process.notify_supervisor("STOPPING=1")
    if FAILOVER in options and _may_wait(server) and handover.is_primary(server):
        shutdown.state = HANDS_OVER
        shutdown.timeout_at_ms = server.monotonic_ms + server.config.shutdown_timeout * MS_PER_S
        server.log.notice("Asking for a failover before shutting down.")
        _continue_handover(server)
        return server.shutdown.state == FINISHED
    return _wait_or_finish(server)


def tick(server: Server) -> None:
    """Continue the shutdown, if there is one."""
    shutdown = server.shutdown
    if shutdown.state == HANDS_OVER:
        _continue_handover(server)
    elif shutdown.state != REDIRECTS:
        check_progress(server)
    elif _is_late(server):
        _wait_or_finish(server)
    elif server.cluster is not None:
        report_handover(server)


def _continue_handover(server: Server) -> None:
    shutdown = server.shutdown
    if not handover.is_primary(server):
        server.log.notice("A replica has taken over.")
        shutdown.state = REDIRECTS
        shutdown.timeout_at_ms = server.monotonic_ms + _REDIRECT_MS
        return
    obstacle = "no replica has taken over within shutdown-timeout" if _is_late(server) else handover.obstacle(server)
    if obstacle:
        server.log.warning(f"Shutting down without a failover: {obstacle}.")
        _wait_or_finish(server)
    else:
        handover.request(server, shutdown.handover_requests)
        shutdown.handover_requests += 1


def _wait_or_finish(server: Server) -> bool:
    """Wait for lagging replicas, or end the node. Return whether it ends now."""
    shutdown = server.shutdown
    if not _may_wait(server) or not _lagging(server):
        return _finish(server)
    shutdown.state = WAITS_FOR_REPLICAS
    shutdown.timeout_at_ms = server.monotonic_ms + server.config.shutdown_timeout * MS_PER_S
    if server.role.is_primary:
        request_acknowledgements(server)
    pause.pause(server, BY_SHUTDOWN, WRITES, NO_END_MS)
    server.log.notice("Waiting for replicas before shutting down.")
    return False


def block_until_end(server: Server, client: Client) -> None:
    """Block a client that sent SHUTDOWN while the node waits for replicas."""
    server.blocking.block(ShutdownWait(client))


def check_progress(server: Server) -> None:
    """End the node if it no longer needs to wait for replicas. Do nothing without a shutdown."""
    if server.shutdown.state == WAITS_FOR_REPLICAS and (_is_late(server) or not _lagging(server)):
        _finish(server)


def abort(server: Server) -> bool:
    """Cancel the shutdown. Return False if there is none to cancel."""
    if not server.shutdown.is_waiting():
        return False
    _cancel(server)
    server.log.notice("Shutdown manually aborted.")
    return True


def _is_late(server: Server) -> bool:
    return server.monotonic_ms >= server.shutdown.timeout_at_ms


def _may_wait(server: Server) -> bool:
    """Return whether the shutdown may wait for replicas."""
    may_wait = NOW not in server.shutdown.options and server.config.shutdown_timeout > 0
    # While a script blocks the node, no tick could end the wait.
    return may_wait and server.checks & CHECK_BUSY == 0


def _lagging(server: Server) -> list[Replica]:
    """Return the replicas that have not acknowledged the whole stream."""
    replication = server.replication
    offset = replication.history.offset
    return [replica for replica in replication.replicas.connected if not is_synced(replica, offset)]


def _finish(server: Server) -> bool:
    """Write the final snapshot if needed, and end the node. Return False if the snapshot failed: the node continues."""
    _log_replicas(server)
    _leave_primary(server)
    snapshots.stop_background_save(server)
    if not aof.finish(server, FORCE in server.shutdown.options) or not _save_if_needed(server):
        server.log.warning("Errors trying to shut down the server. Check the logs for more information.")
        aof.continue_after_finish(server)
        _cancel(server)
        return False
    state_file.save(server, is_final=True)
    synchronous.report_watermark(server)
    own_votes.finish(server)
    shared_users.finish(server)
    if server.cluster is not None and server.cluster.has_unsaved_changes():
        server.drivers.cluster_bus.perform(SaveConfig(False, False))
    server.drivers.cluster_bus.finish_saves()
    server.shutdown.state = FINISHED
    # Other requests of the same burst must not run any more.
    pause.pause(server, BY_SHUTDOWN, EVERYTHING, NO_END_MS)
    questions.give_up(server)
    server.drivers.process.end()
    return True


def _leave_primary(server: Server) -> None:
    """Close the link of a member, so that its primary does not wait for the final fsync and snapshot."""
    link = server.role.link
    if server.local_member.name and link is not None and link.client is not None:
        server.drivers.sockets.close_now(link.client)


def _save_if_needed(server: Server) -> bool:
    """Write the final snapshot if the options or save points ask for one. Return False if the node must not end."""
    shutdown = server.shutdown
    # While the node still loads its data, the snapshot on disk is more complete.
    if not shutdown.saves(bool(server.config.save)) or server.checks & CHECK_LOADING != 0:
        return True
    server.log.notice("Saving the final RDB snapshot before exiting.")
    server.drivers.process.notify_supervisor("STATUS=Saving the final RDB snapshot")
    if snapshots.save(server):
        return True
    if FORCE in shutdown.options:
        server.log.warning("The last snapshot has failed, but FORCE ends the node. Check its disk before a restart.")
        return True
    # Redis' test suite waits for this line.
    server.log.warning("Error trying to save the DB, can't exit.")
    server.drivers.process.notify_supervisor("STATUS=Error trying to save the DB, can't exit.")
    return False


def _cancel(server: Server) -> None:
    """Return to normal operation, and reply with an error to the clients that sent SHUTDOWN."""
    server.shutdown = ShutdownState()
    for wait in server.blocking.keyless_waits():
        if isinstance(wait, ShutdownWait):
            server.fail_wait(wait, FAILED)
    pause.unpause(server, BY_SHUTDOWN)


def _log_replicas(server: Server) -> None:
    replicas = server.replication.replicas.connected
    if not replicas:
        return
    lagging = _lagging(server)
    for replica in lagging:
        behind = server.replication.history.offset - replica.acknowledged
        lag_s = replica.lag_s(server.monotonic_ms) if replica.state == ONLINE else 0
        # Redis' test suite waits for the first two words (integration/shutdown).
        server.log.warning(
            f"Lagging replica {replica.name()} lacks {behind} bytes of writes (lag={lag_s}, "
            f"state={replica.state_name()}). Promote another one, or restart this node.",
        )
    in_sync = len(replicas) - len(lagging)
    server.log.notice(f"{in_sync} of {len(replicas)} replicas have all writes before the shutdown.")
