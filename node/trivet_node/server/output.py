"""The one place that decides when output may leave. The shell calls prepare() after commands, and then take().

stored      With `appendfsync always` or synchronous replication, output waits until the writes before it are stored:
            see synchronous/machine/held_replies.py. The node works on meanwhile. The end of an fsync and the
            acknowledgement of a member are events. If a disk refuses writes, see persistence/full_disk.py.
absence     An asynchronous primary of a cluster that was stopped during a burst withholds the replies, until
            the other nodes confirm that it still owns its slots. Otherwise it closes these clients.
"""

from trivet_node.clients.client import CLOSE_AFTER_REPLY, CLOSE_NOW, GATED, PRIMARY, WITHHELD, Client
from trivet_node.server.cluster import holds_writes, is_claim_in_doubt, owns_slots, send_publication
from trivet_node.server.persistence import aof, aof_history, full_disk
from trivet_node.server.propagation import release_stream
from trivet_node.server.replication import bookmarks, witnesses
from trivet_node.server.replication.replica import complete_acknowledgement
from trivet_node.server.state import Server
from trivet_node.server.synchronous.output_commit import close_held, end_burst, sort_output


def prepare(server: Server) -> None:
    """Begin to store the writes, and add the clients whose output may leave now to Server.pending."""
    file, held = server.aof, server.held_replies
    if server.bookmarks.clients:
        bookmarks.end_burst(server)
    if file.is_timed:
        aof_history.stamp(server)
    if file.buffer or held.is_active:
        aof.flush(server)
    if file.refusal() or file.unsaved.has_member_failed:
        full_disk.follow(server, close_held)
    _feed_replication(server)
    if not held.is_drained() and is_claim_in_doubt(server):
        withhold(server, [each for each in held.held_clients() if each.flags & WITHHELD == 0])
    if held.is_active or server.local_member.name:
        end_burst(server)
    if held.released_publications:
        for publication in held.take_publications():
            send_publication(server, publication)
    if held.throttled and not _is_full(server):
        for client in held.take_throttled():
            server.mark_pending(client)
    if server.replication.withheld and not holds_writes(server):
        _end_withholding(server)


def is_free(server: Server, client: Client) -> bool:
    """Return whether `client.reply` is all of the client's output and may leave. Then take() is not needed."""
    return client.flags & (GATED | WITHHELD | CLOSE_NOW) == 0 and not server.held_replies.must_hold


def take(server: Server, client: Client) -> list[bytes]:
    """Return the output that may leave now. The client is in Server.pending again when more may leave."""
    if client.flags & (WITHHELD | CLOSE_NOW) != 0:
        return []
    sort_output(server, client)
    chunks = client.released
    client.released = []
    if client.held_chunks == 0:
        client.flags &= ~GATED
    return chunks


def must_close(client: Client) -> bool:
    """Return whether to close the connection after the output from take()."""
    return client.flags & CLOSE_NOW != 0 or client.flags & (CLOSE_AFTER_REPLY | GATED | WITHHELD) == CLOSE_AFTER_REPLY


def throttle(server: Server, client: Client) -> bool:
    """Return whether the shell must read nothing from the client until it is in Server.pending again.

    While too much waits to be stored, that is so for each client that waits already or is sending a long value. The
    others can add only one short read each. Sentinels must get their answers, and so must the primary of a member.
    """
    if client.held_chunks != 0 and client.flags & CLOSE_AFTER_REPLY != 0:
        return True
    if client.flags & PRIMARY != 0:
        may_add_much = not server.local_member.name or server.aof.write_error() != ""
    else:
        may_add_much = client.held_chunks != 0 or (client.parser.has_long_bulk and not client.is_sentinel())
    if not may_add_much or not _is_full(server):
        return False
    server.held_replies.throttle(client)
    return True


def withhold(server: Server, clients: list[Client]) -> None:
    """Keep the output of these clients, because a replica may have replaced this node while they wrote."""
    if not server.held_replies.is_on:
        for client in clients:
            client.flags |= WITHHELD
        server.replication.withheld += clients


def _feed_replication(server: Server) -> None:
    file = server.aof
    # If the disk has failed, a replica needs all writes to take over.
    is_stream_held = file.is_collecting(server.monotonic_ms) and not file.data_at_risk()
    server.flushed_offset = file.written_offset if is_stream_held else server.replication.history.offset
    if not is_stream_held:
        release_stream(server)
    if server.replication.stated_write >= 0:
        witnesses.report_write(server)
    if server.role.link is not None:
        complete_acknowledgement(server, server.role.link)


def _is_full(server: Server) -> bool:
    """A node that refuses writes reads on, so that its clients get the error."""
    held, file = server.held_replies, server.aof
    buffer_bytes = file.buffer.size_bytes if file.is_syncing and file.must_sync else 0
    is_full = held.is_full(buffer_bytes, server.replication.history.offset)
    return is_full and not held.is_stalled and not file.unsaved.reason


def _end_withholding(server: Server) -> None:
    is_valid = owns_slots(server)
    for client in server.replication.withheld:
        client.flags &= ~WITHHELD
        if not is_valid:
            client.flags |= CLOSE_NOW
        server.mark_pending(client)
    server.replication.withheld = []
