"""The one place that decides when output may leave. The shell calls prepare() after commands, and then take().

file        Writes are in the append-only file before any output leaves; on disk with `appendfsync always`.
            If the disk refuses them, see persistence/full_disk.py.
members     With synchronous replication, output waits for the members, and for this node's sync, which runs meanwhile:
            see synchronous/machine/held_replies.py.
stream      Writes that wait for the next sync go to the replicas when they enter the file. After a kill, a replica
            with more than that file would take the difference for lost writes, and set its data aside.
absence     An asynchronous primary of a cluster that was stopped during a burst withholds the replies, until
            the other nodes confirm that it still owns its slots. Otherwise it closes these clients.
"""

from trivet_node.clients.client import CLOSE_AFTER_REPLY, CLOSE_NOW, CLOSING, GATED, REPLICA, WITHHELD, Client
from trivet_node.server.cluster import holds_writes, owns_slots, send_publication
from trivet_node.server.persistence import aof, aof_history, full_disk
from trivet_node.server.replication import bookmarks, witnesses
from trivet_node.server.state import Server
from trivet_node.server.synchronous.output_commit import close_held, end_burst, sort_output, syncs_beside


def prepare(server: Server) -> None:
    """Store the writes, and add the clients whose output may leave now to Server.pending."""
    if server.bookmarks.clients:
        bookmarks.end_burst(server)
    if server.aof.is_timed:
        aof_history.stamp(server)
    if (server.aof.buffer or server.aof.is_syncing) and syncs_beside(server):
        aof.flush_beside(server)
    elif server.aof.buffer:
        aof.flush(server)
    if server.aof.buffer or server.aof.unsaved.reason or server.aof.unsaved.has_member_failed:
        full_disk.follow(server, close_held)
    if server.replication.stated_write >= 0:
        witnesses.report_write(server)
    held = server.held_replies
    if held.is_on or server.local_member.name:
        end_burst(server)
    if held.released_publications:
        for publication in held.take_publications():
            send_publication(server, publication)
    if server.replication.withheld and not holds_writes(server):
        _end_withholding(server)


def is_free(server: Server, client: Client) -> bool:
    """Return whether `client.reply` is all of the client's output and may leave. Then take() is not needed."""
    return client.flags & (GATED | WITHHELD | CLOSE_NOW) == 0 and not server.held_replies.must_hold


def take(server: Server, client: Client) -> list[bytes]:
    """Return the output that may leave now. The client is in Server.pending again when more may leave."""
    if client.flags & (WITHHELD | CLOSE_NOW) != 0 or _waits_for_file(server, client):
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


def is_throttled(server: Server, client: Client) -> bool:
    """Return whether the shell must read nothing from the client until it is in Server.pending again."""
    return client.held_chunks != 0 and (client.flags & CLOSE_AFTER_REPLY != 0 or server.held_replies.is_full())


def withhold(server: Server, clients: list[Client]) -> None:
    """Keep the output of these clients, because a replica may have replaced this node while they wrote."""
    if not server.held_replies.is_on:
        for client in clients:
            client.flags |= WITHHELD
        server.replication.withheld += clients


def _waits_for_file(server: Server, client: Client) -> bool:
    """Return whether the client is a replica whose stream must wait. The next write to the file makes it pending."""
    is_replica = client.flags & (REPLICA | CLOSING) == REPLICA
    return is_replica and server.held_replies.is_serving and server.aof.is_collecting(server.monotonic_ms)


def _end_withholding(server: Server) -> None:
    is_valid = owns_slots(server)
    for client in server.replication.withheld:
        client.flags &= ~WITHHELD
        if not is_valid:
            client.flags |= CLOSE_NOW
        server.mark_pending(client)
    server.replication.withheld = []
