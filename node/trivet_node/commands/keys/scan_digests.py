"""SCANDIGESTS: a digest of each key in a range of SCAN's cursors, so that a tool can compare two copies cheaply.

A digest covers the value as a snapshot stores it, and the expiry time. So keys with the same digest are equal. Equal
keys can have different digests, as with other encodings, so the caller must read those keys to decide.
"""

from typing import Final

from mypy_extensions import i64
from xxhash import xxh3_64_intdigest

from trivet_node.clients.client import Client
from trivet_node.command import FINDS_KEYS, READONLY, Command, CommandError
from trivet_node.commands.arguments import integer
from trivet_node.commands.keys.scan import parse_cursor
from trivet_node.keyspace.entries import entry_bytes, value_of, write_key
from trivet_node.keyspace.scan import CodeRange
from trivet_node.persistence.dump import write_value
from trivet_node.persistence.rdb_hashes import HASH
from trivet_node.persistence.rdb_sets import SET
from trivet_node.persistence.rdb_sink import RdbSink
from trivet_node.server.connections.acl import may_read_any_key
from trivet_node.server.state import Server
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.hashes import Hash
from trivet_node.values.progress import PROGRESS
from trivet_node.values.sets import Set

# A larger key gets no digest, because other clients would wait for it.
_ENTRY_MAX_BYTES: Final = 256 * 1024
# A key takes about as long as this many bytes of its value.
_KEY_COST_BYTES: Final = 256
_DIGEST_BITS: Final = (1 << 62) - 1


def scan_digests(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SCANDIGESTS cursor end-cursor bytes.

    It stops at `end-cursor`, or after about `bytes` of memory. It changes nothing, and leaves out expired keys.
    """
    keys = CodeRange(client.database.table, parse_cursor(arguments[1]), parse_cursor(arguments[2]))
    left_bytes: i64 = integer(arguments[3])
    if left_bytes < 1:
        raise CommandError(b"ERR value is out of range, must be positive")
    # From a digest, a short value can be guessed.
    if client.last_command is not None and not may_read_any_key(client, client.last_command, arguments):
        raise CommandError(b"NOPERM SCANDIGESTS needs the permission to read all keys")
    sink = RdbSink(False, False)
    entries: list[object] = []
    digests: list[int | None] = []
    now_ms = server.keyspace.expired_before_ms()
    while keys.advance(left_bytes <= 0):
        PROGRESS.step()
        left_bytes -= _KEY_COST_BYTES
        if keys.has_expired(now_ms):
            continue
        entries.append(keys.entry)
        size_bytes = entry_bytes(keys.entry)
        left_bytes -= min(size_bytes, _ENTRY_MAX_BYTES)
        if size_bytes > _ENTRY_MAX_BYTES:
            digests.append(None)
        else:
            _write(sink, value_of(keys.entry), server.encoding_limits)
            digests.append(xxh3_64_intdigest(sink.take()) & _DIGEST_BITS ^ int(keys.expires_at_ms) & _DIGEST_BITS)
    reply = client.reply
    reply.array(3)
    reply.bulk_integer(keys.cursor())
    reply.array(len(entries))
    for entry in entries:
        write_key(entry, reply)
    reply.array(len(digests))
    for digest in digests:
        if digest is None:
            reply.null()
        else:
            reply.integer(digest)


def _write(sink: RdbSink, value: object, limits: EncodingLimits) -> None:
    """The order of a table's members changes with a restart, so they are sorted."""
    if isinstance(value, Set) and value.buckets is not None:
        sink.byte(SET)
        for member in sorted(value.members()):
            sink.string(member)
    elif isinstance(value, Hash) and value.buckets is not None:
        sink.byte(HASH)
        texts = value.pairs()
        for field, text in sorted(zip(texts[::2], texts[1::2], strict=True)):
            sink.string(field)
            sink.string(text)
    else:
        write_value(sink, value, limits)


COMMANDS: Final[tuple[Command, ...]] = (Command("scandigests", 4, scan_digests, READONLY | FINDS_KEYS, "keyspace"),)
