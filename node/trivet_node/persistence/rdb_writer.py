"""Writes a keyspace as an RDB file, in chunks. The version is 10, or 12 if hashes have expiring fields.

(Redis 7.0: rdb.c rdbSaveRio.)
"""

from collections.abc import Iterator, Sequence
from typing import Final, final

from mypy_extensions import i64

from trivet_node.keyspace.databases import end_snapshot, start_snapshot
from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.keyspace.snapshots import DatabaseSnapshot, KeyspaceSnapshot
from trivet_node.keyspace.usage import FREQUENCY
from trivet_node.persistence.rdb_format import (
    DONE,
    MAGIC,
    OPCODE_AUX,
    OPCODE_END,
    OPCODE_EXPIRY_MS,
    OPCODE_FREQUENCY,
    OPCODE_FUNCTION2,
    OPCODE_IDLE,
    OPCODE_RESIZE_DATABASE,
    OPCODE_SELECT_DATABASE,
    VERSION,
    VERSION_FIELD_EXPIRY,
)
from trivet_node.persistence.rdb_sink import SNAPSHOT_CREDIT_BYTES, RdbSink
from trivet_node.persistence.rdb_types import rdb_type_of, write_part
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_wire.units import MS_PER_S

# Writing so many short strings takes less than a millisecond.
_KEYS_PER_STEP: Final = 1000


@final
class WriterOptions:
    """Settings of RdbWriter. Without `checksum` it is written as 0.

    `keeps_usage` writes the idle time or access frequency of each key. `in_frames`: frames() will be called. If there
    are `slots`, only the keys of slots that are 1 there are written.
    """

    def __init__(
        self,
        checksum: bool = True,
        compress: bool = True,
        keeps_usage: bool = False,
        in_frames: bool = False,
        slots: bytes = b"",
    ) -> None:
        self.checksum: bool = checksum
        self.compress: bool = compress
        self.keeps_usage: bool = keeps_usage
        self.in_frames: bool = in_frames
        self.slots: bytes = slots


@final
class RdbWriter:
    """Writes the keys that `keyspace` has now. They may change at once. `libraries` has the code of function libraries.

    close() must be called, unless chunks() or frames() is read to its end.
    """

    def __init__(
        self,
        keyspace: Keyspace,
        aux_fields: list[tuple[bytes, bytes]],
        limits: EncodingLimits,
        options: WriterOptions,
        libraries: Sequence[bytes] = (),
    ) -> None:
        self._keyspace: Keyspace = keyspace
        self._aux_fields: list[tuple[bytes, bytes]] = aux_fields
        self._limits: EncodingLimits = limits
        self._options: WriterOptions = options
        self._libraries: Sequence[bytes] = libraries
        self.snapshot: KeyspaceSnapshot = start_snapshot(keyspace, options.slots)
        self._is_open: bool = True
        self.sink: RdbSink = RdbSink(options.compress, options.checksum, options.in_frames, SNAPSHOT_CREDIT_BYTES)
        self.keys_written: int = 0
        # The next key of the open segment, and the next part of its value.
        self._position: i64 = 0
        self._part: i64 = 0

    def close(self) -> None:
        """End the snapshot."""
        if self._is_open:
            self._is_open = False
            end_snapshot(self._keyspace, self.snapshot)

    def chunks(self) -> Iterator[bytes]:
        """Yield the file in chunks of about CHUNK_BYTES. A larger string or node makes a chunk larger."""
        for _ in self._steps():
            yield self.sink.take()
        yield self.sink.crc.to_bytes(8, "little")

    def frames(self) -> Iterator[list[bytes]]:
        """Yield the file in frames without its checksum (rdb_sink.py). Each takes less than a millisecond."""
        for _ in self._steps():
            yield self.sink.take_frames()

    def _steps(self) -> Iterator[None]:
        """Write the file in steps. The caller must take the bytes after each."""
        sink = self.sink
        self._write_header()
        for name, field in self._aux_fields:
            sink.byte(OPCODE_AUX)
            sink.string(name)
            sink.string(field)
        for code in self._libraries:
            sink.byte(OPCODE_FUNCTION2)
            sink.string(code)
        for database in self.snapshot.databases:
            self._write_database_head(database)
            while database.next_segment():
                while self._write_some_keys(database):
                    yield
        self.close()
        sink.byte(OPCODE_END)
        yield

    def _write_some_keys(self, database: DatabaseSnapshot) -> bool:
        """Write keys of the open segment. Return whether the bytes must be taken now; False at its end."""
        sink = self.sink
        keys = database.keys
        stop: i64 = min(self._position + _KEYS_PER_STEP, i64(len(keys)))
        while self._position < stop:
            value = database.value(self._position)
            if self._part == 0:
                self.write_head(database, self._position, value)
            self._part = write_part(sink, value, self._part, self._limits)
            if self._part != DONE:
                return True
            self.keys_written += 1
            self._part = 0
            self._position += 1
            if sink.is_full():
                return True
        if self._position < len(keys):
            return True
        self._position = 0
        return False

    def begin_file(self, database: DatabaseSnapshot) -> None:
        """Write the beginning of a file that contains only keys of one database."""
        self._write_header()
        self.sink.byte(OPCODE_SELECT_DATABASE)
        self.sink.length(database.index)

    def end_file(self) -> bytes:
        """Return the end of a file without a checksum."""
        self.sink.byte(OPCODE_END)
        self.sink.raw(bytes(8))
        return self.sink.take()

    def _write_header(self) -> None:
        version = VERSION_FIELD_EXPIRY if self.snapshot.has_field_expiry_times else VERSION
        self.sink.raw(b"%s%04d" % (MAGIC, version))

    def _write_database_head(self, database: DatabaseSnapshot) -> None:
        sink = self.sink
        sink.byte(OPCODE_SELECT_DATABASE)
        sink.length(database.index)
        sink.byte(OPCODE_RESIZE_DATABASE)
        sink.length(database.size)
        sink.length(database.expiring)

    def write_head(self, database: DatabaseSnapshot, position: i64, value: object) -> None:
        """Write what stands before a value."""
        sink = self.sink
        expires_at_ms = database.expires_at_ms(position)
        if expires_at_ms != NO_EXPIRY:
            sink.byte(OPCODE_EXPIRY_MS)
            sink.raw(expires_at_ms.to_bytes(8, "little", signed=True))
        if self._options.keeps_usage:
            self._write_usage(database, position)
        sink.byte(rdb_type_of(value))
        sink.string(database.keys[position])

    def _write_usage(self, database: DatabaseSnapshot, position: i64) -> None:
        sink = self.sink
        access = self._keyspace.usage
        now_ms = int(self._keyspace.now_ms)
        if access.mode == FREQUENCY:
            sink.byte(OPCODE_FREQUENCY)
            sink.byte(access.frequency(database.usage(position), now_ms))
        else:
            sink.byte(OPCODE_IDLE)
            sink.length(access.idle_ms(database.usage(position), now_ms) // MS_PER_S)
