"""Keep large values out of the records in the stream (rule X13). receipts/references.py has the format."""

from trivet_node.clients.client import Client, QueuedCommand
from trivet_node.command import Command
from trivet_node.receipts.numbering import Numbering
from trivet_node.receipts.records import Record
from trivet_node.receipts.references import SOURCES_MAX, Source, shorten, sources_of
from trivet_node.server.state import Server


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
    if not sources or server.propagation.is_split:
        return record.encoded
    return shorten(record, sources, server.keyspace)
