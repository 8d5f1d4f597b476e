"""Nodes that replicate from each other without I/O: the test moves every byte between them, in fragments of any size.

The links do the same as the shell (primary_link.py, snapshots.py), with the same code below it.
"""

from tests.support.node import TestNode
from tests.support.snapshots import read_snapshot
from trivet_node.clients.client import CLOSE_NOW, PENDING, Client
from trivet_node.config.settings import Config
from trivet_node.keyspace.databases import new_staging_keyspace
from trivet_node.replication.handshake import FULL_RESYNC, NOT_ANSWERED, Handshake, ReplicaIdentity
from trivet_node.replication.snapshot_parser import SnapshotParser
from trivet_node.server.connections.lifecycle import add_client, remove_client
from trivet_node.server.info.replication import replication_info
from trivet_node.server.replication import sync
from trivet_node.server.replication.replica import (
    continue_stream,
    link_connected,
    replace_dataset,
    send_acknowledgement,
)


class ReplicationNode(TestNode):
    """A node with a name of one letter, which stands for its address, and with some settings."""

    __test__ = False

    def __init__(self, name: str, **settings: int) -> None:
        config = Config()
        for setting, value in settings.items():
            setattr(config, setting, value)
        super().__init__(config, seed=name, run_id=name * 40)
        # A primary writes a snapshot of its own before it sends the first one.
        self.host.saves_at_once = True
        self.name = name

    def finish_snapshot(self) -> None:
        """End the child process, and send its snapshot to the replicas that wait for one."""
        data, self.host.replica_snapshot = self.host.replica_snapshot, b""
        for replica in sync.snapshot_ready(self.server):
            replica.client.reply.raw(b"$%d\r\n%s" % (len(data), data))
            sync.snapshot_sent(self.server, replica)

    def remove_closed_clients(self) -> None:
        """Remove the clients that are to be closed, as the reactor does after a burst."""
        pending, self.server.pending = self.server.pending, []
        for client in pending:
            client.flags &= ~PENDING
            if client.flags & CLOSE_NOW:
                remove_client(self.server, client)

    def replication_info(self, field: str) -> str:
        """Return a field of INFO replication."""
        return dict(replication_info(self.server))[field]

    def contents(self) -> dict[tuple[int, bytes], tuple[object, int]]:
        """Return the value and the expiry time of every key, by database and key."""
        return {
            (database.index, key): (
                bytes(value) if isinstance(value, bytearray) else value,
                database.expires_at_ms(key),
            )
            for database in self.keyspace.used_databases()
            for key, value in database.table.items()
        }


class ReplicationLink:
    """The connection of `replica` to `primary`. pump() moves the stream in fragments of `step` bytes."""

    def __init__(
        self, replica: ReplicationNode, primary: ReplicationNode, step: int = 1 << 30, purpose: bytes = b""
    ) -> None:
        self.replica = replica
        self.primary = primary
        self.step = step
        # The clients that stand for this link on either node; the replica's exists as soon as the stream begins.
        self.on_primary: Client = primary.connect(f"10.0.0.{ord(replica.name)}:1").client
        self.on_replica: Client | None = None
        self.outcome = NOT_ANSWERED
        self._rest = b""
        self._in_flight = b""
        primary_link = replica.server.replication.primary_link
        if primary_link is None or primary_link.host != primary.name:
            replica.send_request("REPLICAOF", primary.name, "6379")
        self._run_handshake(purpose)

    def _run_handshake(self, purpose: bytes) -> None:
        replication_id, next_offset = self.replica.server.replication.resume_point()
        handshake = Handshake(ReplicaIdentity([], 7000, self.replica.name), replication_id, next_offset, purpose)
        while handshake.outcome == NOT_ANSWERED:
            self.primary.engine.feed(self.on_primary, handshake.next_request())
            line, _, self._rest = self.on_primary.reply.take().lstrip(b"\n").partition(b"\r\n")
            handshake.handle_reply(line)
        self.outcome = handshake.outcome
        self._handshake = handshake
        if handshake.outcome != FULL_RESYNC:
            continue_stream(self.replica.server, handshake.replication_id)
            self._begin_stream(self._rest)

    def receive_snapshot(self) -> None:
        """Load the primary's snapshot into the replica, and begin the stream."""
        payload = SnapshotParser()
        data = payload.feed(self._rest + self.on_primary.reply.take())
        assert payload.is_complete
        server = self.replica.server
        keyspace = new_staging_keyspace(server.keyspace)
        reader = read_snapshot(server, keyspace, data)
        handshake = self._handshake
        replace_dataset(server, keyspace, reader, handshake.replication_id, handshake.offset)
        self._begin_stream(payload.rest)

    def _begin_stream(self, rest: bytes) -> None:
        server = self.replica.server
        self.on_replica = add_client(server, "10.0.0.1:1", "10.0.0.2:1")
        link_connected(server, self.on_replica)
        primary_link = server.replication.primary_link
        assert primary_link is not None
        send_acknowledgement(server, primary_link)
        self._feed_replica(rest)

    def _feed_replica(self, data: bytes) -> None:
        assert self.on_replica is not None
        for position in range(0, len(data), self.step):
            self.replica.engine.feed(self.on_replica, data[position : position + self.step])

    def pump(self, limit: int | None = None) -> None:
        """Deliver what both nodes have sent; of the primary's stream at most `limit` bytes."""
        assert self.on_replica is not None
        data = self._in_flight + self.on_primary.reply.take()
        self._in_flight = b"" if limit is None else data[limit:]
        self._feed_replica(data if limit is None else data[:limit])
        self.primary.engine.feed(self.on_primary, self.on_replica.reply.take())
        if limit is None and len(self.on_primary.reply):
            self.pump()

    def cut(self) -> None:
        """Break the connection. Bytes that were not delivered are lost."""
        for node, client in ((self.primary, self.on_primary), (self.replica, self.on_replica)):
            if client is not None and client.id in node.server.clients:
                node.server.close_client(client, CLOSE_NOW)
                node.remove_closed_clients()


def synchronized(
    replica: ReplicationNode, primary: ReplicationNode, step: int = 1 << 30, purpose: bytes = b""
) -> ReplicationLink:
    """Connect a replica and return the link as soon as both nodes hold the same data."""
    link = ReplicationLink(replica, primary, step, purpose)
    if link.outcome == FULL_RESYNC:
        if primary.host.replica_snapshot:
            primary.finish_snapshot()
        link.receive_snapshot()
    link.pump()
    return link
