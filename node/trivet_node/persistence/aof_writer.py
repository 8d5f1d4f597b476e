"""Writes a keyspace as commands that create it: the base file of the append-only file without an RDB preamble.

(Redis: aof.c rewriteAppendOnlyFileRio.)
"""

from collections.abc import Iterator, Sequence
from typing import Final, final

from trivet_node.keyspace.databases import end_snapshot, start_snapshot
from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.keyspace.snapshots import KeyspaceSnapshot
from trivet_node.persistence.rdb_sink import plain_frame
from trivet_node.persistence.rdb_types import format_of
from trivet_node.receipts.records import encode_ping
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.preserved_string import PIECE_BYTES, PreservedString
from trivet_node.values.strings import string_bytes
from trivet_node.values.value import as_value
from trivet_wire.replies import encode_command

_CHUNK_BYTES: Final = 32 * 1024


@final
class AofWriter:
    """Writes the keys that `keyspace` has now. They may change at once. `libraries` has the code of function libraries.

    `annotation` comes first: the time, or nothing. `pings` are the records of sessions, and then the shared scripts.
    close() must be called, unless chunks() or frames() is read to its end.
    """

    def __init__(
        self,
        keyspace: Keyspace,
        libraries: Sequence[bytes] = (),
        annotation: bytes = b"",
        pings: Sequence[bytes] = (),
    ) -> None:
        self.keys_written: int = 0
        self.snapshot: KeyspaceSnapshot = start_snapshot(keyspace)
        self._is_open: bool = True
        self._keyspace: Keyspace = keyspace
        self._libraries: Sequence[bytes] = libraries
        self._annotation: bytes = annotation
        self._pings: Sequence[bytes] = pings

    def close(self) -> None:
        """End the snapshot."""
        if self._is_open:
            self._is_open = False
            end_snapshot(self._keyspace, self.snapshot)

    def chunks(self) -> Iterator[bytes]:
        """Yield the file in chunks of about _CHUNK_BYTES. A larger element makes a chunk larger."""
        parts: list[bytes] = [self._annotation]
        size = 0
        for encoded in self._requests():
            parts.append(encoded)
            size += len(encoded)
            if size >= _CHUNK_BYTES:
                yield b"".join(parts)
                parts = []
                size = 0
        self.close()
        yield b"".join(parts)

    def frames(self) -> Iterator[list[bytes]]:
        """Yield the file in frames, which have nothing to compress (rdb_sink.py)."""
        for chunk in self.chunks():
            yield [plain_frame(chunk)]

    def _requests(self) -> Iterator[bytes]:
        """Yield the encoded commands, those with a long string in pieces."""
        for ping in self._pings:
            yield encode_ping(ping)
        for code in self._libraries:
            yield encode_command([b"FUNCTION", b"LOAD", code])
        for database in self.snapshot.databases:
            yield encode_command([b"SELECT", b"%d" % database.index])
            while database.next_segment():
                for position, key in enumerate(database.keys):
                    expires_at_ms = database.expires_at_ms(position)
                    yield from _creation(key, database.value(position))
                    if expires_at_ms != NO_EXPIRY:
                        yield encode_command([b"PEXPIREAT", key, b"%d" % expires_at_ms])
                    self.keys_written += 1


def _long_string(key: bytes, value: PreservedString) -> Iterator[bytes]:
    """Yield the pieces of an encoded SET."""
    yield b"*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$%d\r\n" % (len(key), key, value.size)
    for number in range(value.piece_count()):
        yield value.piece(number)
    yield b"\r\n"


def _creation(key: bytes, value: object) -> Iterator[bytes]:
    """Yield the encoded commands that create a value, the one with a long string in pieces."""
    if isinstance(value, PreservedString):
        yield from _long_string(key, value)
        return
    text = string_bytes(value)
    if text is None:
        # A command may change the value before it is written completely.
        copy = as_value(value).copy()
        yield from map(encode_command, format_of(copy).commands(key, copy))
    elif len(text) > PIECE_BYTES:
        yield from _long_string(key, PreservedString(text))
    else:
        yield encode_command([b"SET", key, text])
