"""Reads an RDB file into a keyspace, some keys at a time.

    step(keys)     loads some keys; returns False at the end of the file
    small_step()   the same for a file that arrives in parts: it loads at most a small part of a large value
    read_records() the same for tools: it returns the keys, and does not store them
    aux_fields     the aux fields read so far
    libraries      the function libraries read so far; the caller must compile them
    warnings       what the file has and the keyspace lacks; the caller must show them

A file of any version of Redis or Valkey loads if it has only known types and opcodes. Data that cannot be loaded
raises RdbError with its byte offset. The caller must then discard the keyspace.
(Redis 7.0: rdb.c rdbLoadRio.)
"""

from collections.abc import Callable, Iterator
from typing import Final, final

from mypy_extensions import i64

from trivet_node.keyspace.keyspace import Database, Keyspace
from trivet_node.persistence.rdb_format import (
    FIRST_OWN_TYPE_OF_VALKEY,
    HEADER_BYTES,
    MAGIC,
    MAGIC_COMPRESSED,
    MAGIC_VALKEY,
    OPCODE_AUX,
    OPCODE_END,
    OPCODE_ENTERPRISE_SLOT,
    OPCODE_ENTERPRISE_USAGE,
    OPCODE_EXPIRY_MS,
    OPCODE_EXPIRY_S,
    OPCODE_FREQUENCY,
    OPCODE_FUNCTION2,
    OPCODE_FUNCTION_BEFORE_RELEASE,
    OPCODE_HASH_TEMPLATE,
    OPCODE_IDLE,
    OPCODE_MODULE_AUX,
    OPCODE_RESIZE_DATABASE,
    OPCODE_SELECT_DATABASE,
    OPCODE_SLOT_INFO,
    VALKEY_TYPE,
    VERSION_REDIS_8_8,
    VERSION_VALKEY_9,
    RdbError,
)
from trivet_node.persistence.rdb_hash_templates import (
    PACKED_REFERENCE,
    SEPARATE_REFERENCE,
    Templates,
    read_template,
    read_with_reference,
)
from trivet_node.persistence.rdb_modules import skip_auxiliary_data
from trivet_node.persistence.rdb_source import RdbSource
from trivet_node.persistence.rdb_types import is_readable, loader_of, read_value
from trivet_node.persistence.rdb_unsupported import (
    LOWEST_OPCODE,
    OPCODE_KEY_METADATA,
    compressed_file,
    judged_by_version,
    unknown_opcode,
    unsupported_type,
)
from trivet_node.persistence.value_format import Loader, Step
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.progress import PROGRESS
from trivet_wire.units import MS_PER_S

# Load keys even if they have expired.
KEEP_EXPIRED: Final = -1
_CHECKSUM_SINCE_VERSION: Final = 5
# A step begins no further key after this many bytes.
_STEP_BYTES: Final = 1024 * 1024
_QUOTED_KEY_MAX: Final = 128
_NO_EXPIRY: Final = -(2**63)
_UNKNOWN: Final = -1
# Longer idle times are reduced to this one.
_IDLE_MAX_S: Final = 2**32

# Database, key, value, and the expiry time in Unix milliseconds or NO_EXPIRY.
Record = tuple[int, bytes, object, int]


@final
class RdbReader:
    """Loads an RDB file into an empty keyspace. `read(count)` returns its bytes.

    Keys that have expired at `now_ms` (Unix milliseconds) are skipped, unless it is KEEP_EXPIRED. Empty collections,
    which old versions of Redis wrote, are skipped too.

    A snapshot that names a replication history keeps its expired keys, and only counts them. Replicas still have them,
    so the primary must delete them like other expired keys, with a DEL in the stream.
    """

    def __init__(
        self,
        read: Callable[[int], bytes],
        keyspace: Keyspace,
        limits: EncodingLimits,
        now_ms: int = KEEP_EXPIRED,
        verify_checksum: bool = True,
    ) -> None:
        self.source: RdbSource = RdbSource(read)
        self.aux_fields: dict[bytes, bytes] = {}
        # The offset and code of each library.
        self.libraries: list[tuple[int, bytes]] = []
        self.warnings: list[str] = []
        self.keys_loaded: int = 0
        self.keys_expired: int = 0
        self.empty_keys_skipped: int = 0
        self._keyspace: Keyspace = keyspace
        self._limits: EncodingLimits = limits
        self._now_ms: int = now_ms
        self._checks_sum: bool = verify_checksum
        self._database: Database = keyspace.database(0)
        self._expires_at_ms: int = _NO_EXPIRY
        self._frequency: int = _UNKNOWN
        self._idle_s: int = _UNKNOWN
        self._version: int = 0
        self._is_of_valkey: bool = False
        self._templates: Templates = {}
        # Only for read_records().
        self._records: list[Record] | None = None
        self._database_index: int = 0
        # Only for small_step(): what loads the current value, its key and offset, and its remaining steps.
        self.loader: Loader | None = None
        self._uses_loaders: bool = False
        self._loaded_key: bytes = b""
        self._loaded_begin: int = 0
        self._steps: Iterator[Step] = iter(())
        self._step: Step | None = None

    def step(self, keys: int) -> bool:
        """Load `keys` more keys, or fewer if they are large. Return False after the checksum at the end of the file."""
        if self._version == 0:
            self._read_header()
        try:
            if self._read_keys(keys):
                return True
        except RdbError as error:
            raise judged_by_version(error, self._version) from None
        self._check_end()
        return False

    def small_step(self) -> bool:
        """Like step(1), but read only a small part of a large value.

        If the source raises Incomplete, this can be repeated from the offset that the source had before.
        """
        loader = self.loader
        if self._version == 0:
            self._uses_loaders = True
            self._read_header()
            return True
        if loader is None:
            return self.step(1)
        step = self._step
        if step is not None:
            PROGRESS.step()
            step()
        self._step = next(self._steps, None)
        if self._step is None:
            self.loader = None
            self._end_key(self._loaded_key, loader.value, self._loaded_begin)
            self._keyspace.replica_expiries.clear()
        return True

    def _read_keys(self, keys: int) -> bool:
        """Return False after the opcode for the end."""
        end = self.source.offset() + _STEP_BYTES
        while keys > 0:
            PROGRESS.step()
            begin = self.source.offset()
            if begin >= end:
                break
            code = self.source.byte()
            if code == OPCODE_END:
                return False
            if code >= OPCODE_KEY_METADATA:
                self._read_opcode(code, begin)
            elif code < OPCODE_ENTERPRISE_USAGE or not self._read_rare_opcode(code, begin):
                self._read_key(int(code), begin)
                # A replica must not take a loaded key for one of its own clients, and delete it by its own clock.
                self._keyspace.replica_expiries.clear()
                keys -= 1
        return True

    def read_records(self, records: list[Record], size_bytes: int) -> bool:
        """Like step(), but append the keys of about `size_bytes` more bytes to `records`. The keyspace stays empty."""
        self._records = records
        end = self.source.offset() + size_bytes
        while self.step(1):
            if self.source.offset() >= end:
                return True
        return False

    def _read_header(self) -> None:
        header = self.source.take(HEADER_BYTES)
        if header.startswith(MAGIC_COMPRESSED):
            raise compressed_file()
        self._is_of_valkey = header.startswith(MAGIC_VALKEY)
        magic = MAGIC_VALKEY if self._is_of_valkey else MAGIC
        digits = header[len(magic) :]
        if not header.startswith(magic) or not digits.isdigit():
            raise RdbError(0, "not an RDB file: it does not begin with REDIS or VALKEY and a version")
        version = int(digits)
        # A version outside the range of its magic comes from another server, whose types are unknown.
        if version == 0 or self._is_of_valkey != (version >= VERSION_VALKEY_9):
            raise RdbError(len(magic), f"can't handle RDB format version {version}", is_unsupported=True)
        self._version = version

    def _read_opcode(self, code: i64, begin: int) -> None:
        source = self.source
        if code == OPCODE_EXPIRY_MS:
            self._expires_at_ms = source.integer(8, signed=True)
        elif code == OPCODE_EXPIRY_S:
            self._expires_at_ms = source.integer(4, signed=True) * MS_PER_S
        elif code == OPCODE_SELECT_DATABASE:
            self._select(source.length(), begin)
        elif code == OPCODE_RESIZE_DATABASE:
            source.length()
            source.length()
        elif code == OPCODE_SLOT_INFO:
            for _ in range(3):
                source.length()
        elif code == OPCODE_FREQUENCY:
            self._frequency = int(source.byte())
        elif code == OPCODE_IDLE:
            self._idle_s = min(source.length(), _IDLE_MAX_S)
        else:
            self._read_beside_keys(code, begin)

    def _read_rare_opcode(self, code: i64, begin: int) -> bool:
        """Read a record that only some servers write. Return False if `code` must be the type of a key instead."""
        if not self._is_of_valkey and code == OPCODE_HASH_TEMPLATE:
            read_template(self.source, self._templates)
        elif not self._is_of_valkey and int(code) in (OPCODE_ENTERPRISE_USAGE, OPCODE_ENTERPRISE_SLOT):
            self.source.number()
        elif code >= LOWEST_OPCODE and self._is_recent():
            raise unknown_opcode(int(code) + (VALKEY_TYPE if self._is_of_valkey else 0), begin)
        else:
            return False
        return True

    def _is_recent(self) -> bool:
        """Return whether servers may write types or opcodes into this version that are not known here."""
        return self._version > VERSION_REDIS_8_8

    def _read_beside_keys(self, code: i64, begin: int) -> None:
        """Read a record that belongs to no database."""
        source = self.source
        if code == OPCODE_AUX:
            name = source.string()
            self.aux_fields[name] = source.string()
        elif code == OPCODE_FUNCTION2:
            self.libraries.append((begin, source.string()))
        elif code == OPCODE_FUNCTION_BEFORE_RELEASE:
            self.libraries.append((begin, self._old_library()))
        elif code == OPCODE_MODULE_AUX:
            warning = skip_auxiliary_data(source, begin)
            if warning is not None:
                self.warnings.append(warning)
        else:
            raise unsupported_type(int(code) + (VALKEY_TYPE if self._is_of_valkey else 0), source, begin)

    def _old_library(self) -> bytes:
        """Return the code of a library that a release candidate of Redis 7.0 has saved, with today's first line."""
        source = self.source
        name = source.string()
        engine = source.string()
        if source.length() != 0:
            # The description.
            source.string()
        return b"#!%s name=%s\n%s" % (engine, name, source.string())

    def _select(self, index: int, begin: int) -> None:
        if self._records is not None:
            self._database_index = index
            return
        if index >= self._keyspace.database_count():
            raise RdbError(
                begin,
                f"database {index} is out of range: this node has {self._keyspace.database_count()} databases",
                exceeds_settings=True,
            )
        self._database = self._keyspace.database(index)

    def _read_key(self, rdb_type: int, begin: int) -> None:
        if self._is_of_valkey and rdb_type >= FIRST_OWN_TYPE_OF_VALKEY:
            rdb_type += VALKEY_TYPE
        has_reference = rdb_type in (PACKED_REFERENCE, SEPARATE_REFERENCE)
        key = self.source.string() if has_reference or rdb_type < FIRST_OWN_TYPE_OF_VALKEY else self._key(rdb_type)
        loader = loader_of(rdb_type, self.source, self._limits) if self._uses_loaders else None
        if loader is not None:
            self.loader, self._steps = loader, loader.steps()
            self._loaded_key, self._loaded_begin = key, begin
            return
        value: object
        try:
            if has_reference:
                value = read_with_reference(rdb_type, self.source, self._limits, self._templates)
            else:
                value = read_value(rdb_type, self.source, self._limits)
        except RdbError as error:
            reason = f"key {_quoted(key)}: {error.reason}"
            raise RdbError(error.offset, reason, error.is_unsupported) from None
        self._end_key(key, value, begin)

    def _end_key(self, key: bytes, value: object, begin: int) -> None:
        expires_at_ms = self._expires_at_ms
        if value is None:
            self.empty_keys_skipped += 1
        elif expires_at_ms != _NO_EXPIRY and expires_at_ms < self._now_ms and self._now_ms != KEEP_EXPIRED:
            self.keys_expired += 1
            if b"repl-id" in self.aux_fields:
                self._store(key, value, expires_at_ms, begin)
        else:
            self.keys_loaded += 1
            self._store(key, value, expires_at_ms, begin)
        self._expires_at_ms = _NO_EXPIRY
        self._frequency = _UNKNOWN
        self._idle_s = _UNKNOWN

    def _key(self, rdb_type: int) -> bytes:
        """Read the key of a type that may be unknown. If no key follows, the byte may have been a new opcode."""
        begin = self.source.offset()
        try:
            return self.source.string()
        except RdbError:
            if self._is_recent() and not is_readable(rdb_type):
                raise unknown_opcode(rdb_type, begin - 1) from None
            raise

    def _store(self, key: bytes, value: object, expires_at_ms: int, begin: int) -> None:
        expires_at_ms = NO_EXPIRY if expires_at_ms == _NO_EXPIRY else max(expires_at_ms, 0)
        if self._records is not None:
            self._records.append((self._database_index, key, value, expires_at_ms))
            return
        database = self._database
        size = database.size
        database.put(key, value, expires_at_ms)
        if database.size == size:
            raise RdbError(begin, f"key {_quoted(key)} is there twice")
        idle_ms = self._idle_s * MS_PER_S if self._idle_s != _UNKNOWN else _UNKNOWN
        database.restore_usage(key, idle_ms, self._frequency)
        database.keyspace.pack_collections()

    def _check_end(self) -> None:
        if self._version < _CHECKSUM_SINCE_VERSION:
            return
        computed = self.source.crc() if self._checks_sum else 0
        begin = self.source.offset()
        stored = self.source.integer(8)
        if self._checks_sum and stored not in (0, computed):
            raise RdbError(begin, f"wrong checksum: computed {computed:016x}, the file says {stored:016x}")


def _quoted(key: bytes) -> str:
    text = repr(key[:_QUOTED_KEY_MAX])[1:]
    return text if len(key) <= _QUOTED_KEY_MAX else text + "..."
