"""Keep large values out of the records in the stream (rule X13). receipts/references.py has the format."""

from typing import Final

from trivet_node.clients.client import Client, QueuedCommand
from trivet_node.command import Command
from trivet_node.receipts.numbering import Numbering
from trivet_node.receipts.records import Record
from trivet_node.receipts.references import SOURCES_MAX, Source, shorten, sources_of
from trivet_node.server.state import Server

# A replica whose link has broken can return, and continue the stream.
_OLD_REPLICA_RETURNS_MS: Final = 60_000


def note(
    client: Client, numbering: Numbering, command: Command, arguments: list[bytes], queued: list[QueuedCommand]
) -> None:
    """Remember the keys of a request that has a large reply, and is not counted yet. `queued` is that of an EXEC."""
    sources = numbering.sources
    number, database = int(numbering.number) + 1, client.database.index
    if command.name == "exec":
        for item in queued[:SOURCES_MAX]:
            sources.extend(sources_of(number, database, item.command, item.arguments))
    else:
        sources.extend(sources_of(number, database, command, arguments))


def propagated_form(server: Server, numbering: Numbering, record: Record) -> bytes:
    """Return the bytes for the stream of a record that follows all effects so far."""
    if not numbering.sources:
        return record.encoded
    sources: list[Source] = []
    while numbering.sources and numbering.sources[0].number <= int(record.last):
        sources.append(numbering.sources.popleft())
    if not sources or server.propagation.is_split or _has_old_replica(server):
        return record.encoded
    return shorten(record, sources, server.keyspace)


def _has_old_replica(server: Server) -> bool:
    """Return whether a replica that can be promoted would lose the receipts of a shortened record."""
    lost_ms = server.replication.old_replica_lost_ms
    if lost_ms is not None and server.stopwatch.clock.monotonic_ms() - lost_ms < _OLD_REPLICA_RETURNS_MS:
        return True
    return any(replica.needs_full_records() for replica in server.replication.replicas.connected)
