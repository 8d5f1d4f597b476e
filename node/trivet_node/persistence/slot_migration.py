"""The keys of some hash slots as many small RDB files, so that the receiver can load them one by one.

Each file is an argument of CLUSTER SYNCSLOTS. It has neither a checksum nor compressed strings: that would take longer
than sending it. A file with a large value travels in parts, and the receiver loads each part as it arrives.
"""

from collections.abc import Iterator
from typing import Final, final

from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.keyspace.snapshots import DatabaseSnapshot
from trivet_node.persistence.rdb_format import DONE, END_OF_FILE, RdbError
from trivet_node.persistence.rdb_reader import KEEP_EXPIRED, RdbReader
from trivet_node.persistence.rdb_source import Incomplete
from trivet_node.persistence.rdb_types import write_part
from trivet_node.persistence.rdb_writer import RdbWriter, WriterOptions
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.preserved_string import PIECE_BYTES, PreservedString
from trivet_node.values.value import Value
from trivet_wire.replies import encode_command

# A file ends after the key with which it reaches one of these limits. Loading it must not block the receiver for long.
_FILE_BYTES: Final = 256 * 1024
_FILE_KEYS: Final = 1000
_KEYS_PER_STEP: Final = 1_000_000


@final
class SlotWriter:
    """Writes the present keys of the slots that are 1 in `slots`, as requests. The keyspace may change at once.

    `migration` is the name of the slot migration. close() must be called, unless chunks() is read to its end.
    """

    def __init__(self, keyspace: Keyspace, slots: bytes, limits: EncodingLimits, migration: str) -> None:
        self.keys_written: int = 0
        self._limits: EncodingLimits = limits
        self._migration: bytes = migration.encode()
        options = WriterOptions(checksum=False, compress=False, keeps_usage=keyspace.usage.mode != 0, slots=slots)
        self._writer: RdbWriter = RdbWriter(keyspace, [], limits, options)

    def close(self) -> None:
        """End the snapshot of the keys."""
        self._writer.close()

    def preserved_bytes(self) -> int:
        """Return the approximate size of the old values that were stored for keys that have changed."""
        return self._writer.snapshot.preserved_bytes()

    def chunks(self) -> Iterator[bytes]:
        """Yield all requests. KEYS ends a file. Only files with a large value also have PARTs before."""
        writer = self._writer
        sink = writer.sink
        for database in writer.snapshot.databases:
            count = 0
            while database.next_segment():
                for position in range(len(database.keys)):
                    value = _value(database, position)
                    if count == 0:
                        writer.begin_file(database)
                    writer.write_head(database, position, value)
                    part = write_part(sink, value, 0, self._limits)
                    while part != DONE:
                        yield from self._requests(b"PART", sink.take())
                        # If a command has changed the value, this is its copy with the same parts.
                        part = write_part(sink, _value(database, position), part, self._limits)
                    self.keys_written += 1
                    count += 1
                    if len(sink) >= _FILE_BYTES or count == _FILE_KEYS:
                        yield from self._requests(b"KEYS", writer.end_file())
                        count = 0
            if count != 0:
                yield from self._requests(b"KEYS", writer.end_file())
        self.close()

    def _requests(self, step: bytes, data: bytes) -> Iterator[bytes]:
        """Yield the request with `data`, or several if long members have made it large."""
        start = 0
        while len(data) - start > 2 * _FILE_BYTES:
            yield self._request(b"PART", data[start : start + _FILE_BYTES])
            start += _FILE_BYTES
        yield self._request(step, data[start:])

    def _request(self, step: bytes, data: bytes) -> bytes:
        return encode_command([b"CLUSTER", b"SYNCSLOTS", step, self._migration, data])


def _value(database: DatabaseSnapshot, position: int) -> object:
    """Return the value of a key. A long string has the form that is written in parts."""
    value = database.value(position)
    return PreservedString(value) if isinstance(value, bytes) and len(value) > PIECE_BYTES else value


@final
class _Input:
    """Returns all bytes at once, so that no checksum of pieces is computed."""

    def __init__(self, data: bytes) -> None:
        self._data: bytes = data

    def read(self, count: int) -> bytes:
        data, self._data = self._data, b""
        return data


def load_file(data: bytes, keyspace: Keyspace, limits: EncodingLimits) -> None:
    """Add the keys of one file to a keyspace. Raises RdbError."""
    reader = RdbReader(_Input(data).read, keyspace, limits, KEEP_EXPIRED, verify_checksum=False)
    while reader.step(_KEYS_PER_STEP):
        pass


@final
class PartLoader:
    """Adds the keys of one file to a keyspace, while its parts arrive. A part may end anywhere.

    A key appears only when its value is complete.
    """

    def __init__(self, keyspace: Keyspace, limits: EncodingLimits) -> None:
        self._reader: RdbReader = RdbReader(_not_arrived, keyspace, limits, KEEP_EXPIRED, verify_checksum=False)
        # The file offsets of the step to repeat, of the key that is not stored yet, and of the end of all parts.
        self._step_offset: int = 0
        self._key_offset: int = 0
        self._end_offset: int = 0
        # The parts in the middle of a long member, and the offset that they must reach.
        self._waiting: list[bytes] = []
        self._wanted_offset: int = 0

    def unstored_bytes(self) -> int:
        """Return the memory of what is not in the keyspace yet. It counts at least as its size in the file."""
        value = self.unfinished_value()
        return max(self._end_offset - self._key_offset, int(value.memory_bytes()) if isinstance(value, Value) else 0)

    def unfinished_value(self) -> object:
        """Return the value that is partly loaded, or None. It is only good for freeing it."""
        loader = self._reader.loader
        return None if loader is None else loader.value

    def add(self, part: bytes, is_last: bool) -> None:
        """Load as much as has arrived. Raises RdbError."""
        self._waiting.append(part)
        self._end_offset += len(part)
        if self._end_offset < self._wanted_offset and not is_last:
            return
        reader = self._reader
        reader.source.refill(self._step_offset, self._waiting)
        self._waiting = []
        try:
            while reader.small_step():
                self._step_offset = reader.source.offset()
                if reader.loader is None:
                    self._key_offset = self._step_offset
        except Incomplete:
            if is_last:
                raise RdbError(self._end_offset, END_OF_FILE) from None
            self._wanted_offset = self._end_offset + reader.source.missing_bytes


def _not_arrived(count: int) -> bytes:
    raise Incomplete
