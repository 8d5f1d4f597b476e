"""WAIT and WAITAOF: clients that are blocked until enough replicas have acknowledged their writes."""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.clients.blocking import Wait
from trivet_node.clients.client import Client
from trivet_node.replication.replicas import Replicas
from trivet_node.server.persistence import aof
from trivet_node.server.propagation import feed_stream
from trivet_node.server.state import Server
from trivet_wire.replies import encode_command

_NO_AOF: Final = b"ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled."


@final
class ReplicaWait(Wait):
    """A client that is blocked until `wanted` replicas have acknowledged `offset`."""

    def __init__(self, client: Client, timeout_at_ms: int, replicas: Replicas, offset: int, wanted: int) -> None:
        super().__init__(client, timeout_at_ms)
        self.replicas: Replicas = replicas
        self.offset: int = offset
        self.wanted: int = wanted

    def count(self) -> int:
        """Return how many replicas have acknowledged the offset."""
        return self.replicas.count_acknowledged(self.offset)

    def is_over(self) -> bool:
        return self.count() >= self.wanted

    def time_out(self) -> None:
        self.client.reply.integer(self.count())


@final
class AofWait(Wait):
    """A client that is blocked until its writes are on disk: here if `is_local`, and on `wanted` replicas."""

    def __init__(self, client: Client, timeout_at_ms: int, server: Server, is_local: bool, wanted: int) -> None:
        super().__init__(client, timeout_at_ms)
        self._server: Server = server
        self._is_local: bool = is_local
        self._wanted: int = wanted

    def is_over(self) -> bool:
        server = self._server
        if self._is_local and not server.aof.has_synced(self.client.aof_write):
            return not server.config.appendonly
        return server.replication.replicas.count_synced(self.client.write_offset) >= self._wanted

    def time_out(self) -> None:
        server = self._server
        reply = self.client.reply
        if self._is_local and not server.config.appendonly:
            reply.error(_NO_AOF)
            return
        reply.array(2)
        reply.integer(1 if server.aof.has_synced(self.client.aof_write) else 0)
        reply.integer(server.replication.replicas.count_synced(self.client.write_offset))


def request_acknowledgements(server: Server) -> None:
    """Send `REPLCONF GETACK` to all replicas, unless nothing was written since the last one.

    While the stream must not grow, send nothing: the replicas acknowledge by themselves once a second.
    """
    replication = server.replication
    replication.may_have_waits = True
    if replication.getack_offset < replication.history.offset and not server.is_stream_stopped():
        feed_stream(server, encode_command([b"REPLCONF", b"GETACK", b"*"]), has_write=False)
        aof.record_point(server)
        replication.getack_offset = replication.history.offset


def unblock_satisfied_waits(server: Server) -> None:
    """Unblock the clients whose writes enough replicas have acknowledged."""
    if not server.replication.may_have_waits:
        return
    server.replication.may_have_waits = False
    for wait in server.blocking.keyless_waits():
        if isinstance(wait, (ReplicaWait, AofWait)):
            if wait.is_over():
                size: i64 = len(wait.client.reply)
                wait.time_out()
                server.blocking.release(wait, size)
            else:
                server.replication.may_have_waits = True
