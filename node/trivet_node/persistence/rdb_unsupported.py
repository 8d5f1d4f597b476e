"""Errors that name the data of an RDB file that Trivet cannot store."""

from typing import Final

from trivet_node.persistence.rdb_format import END_OF_FILE, VALKEY_TYPE, RdbError, is_unknown_version
from trivet_node.persistence.rdb_modules import unsupported_module
from trivet_node.persistence.rdb_source import RdbSource

# In Redis 8.6 it precedes a key that modules have added data to. In Valkey 9 it describes slots that are arriving.
OPCODE_KEY_METADATA: Final = 0xF3
_NAMES: Final = {
    28: "an array",
    33: "a compressed bitmap",
    34: "a set with expiring members",
    35: "a set with expiring members",
    0xF1: "a key that BLESS protects from eviction",
    23 + VALKEY_TYPE: "a path hash",
    OPCODE_KEY_METADATA: "a key with metadata of a module",
    OPCODE_KEY_METADATA + VALKEY_TYPE: "an unfinished import of slots",
}
# Release candidates of Redis 4.0 wrote the values of modules so.
_OLD_MODULE_VALUE: Final = 6
# Types are numbered from 0 upwards, and opcodes from 255 downwards.
LOWEST_OPCODE: Final = 0x80


def unsupported(offset: int, name: str) -> RdbError:
    return RdbError(offset, f"{name} cannot be loaded", is_unsupported=True)


def compressed_file() -> RdbError:
    reason = (
        "Valkey has compressed this whole file, and Trivet cannot read that form. Give Valkey the setting "
        "'rdbcompression yes', and let it write the file again with BGSAVE or BGREWRITEAOF"
    )
    return RdbError(0, reason, is_unsupported=True)


def unknown_opcode(code: int, offset: int) -> RdbError:
    if code in _NAMES:
        return unsupported(offset, _NAMES[code])
    return RdbError(offset, f"unknown opcode {code % VALKEY_TYPE}", is_unsupported=True)


def judged_by_version(error: RdbError, version: int) -> RdbError:
    """Return the error to report for data of this version.

    What looks like damage in an unknown version may be a new encoding, such as that of a string. So nobody should be
    told that the file is damaged, or be allowed to repair it.
    """
    if not error.is_damage or not is_unknown_version(version) or error.reason.endswith(END_OF_FILE):
        return error
    reason = f"{error.reason} (the data is damaged, or uses a new encoding of RDB format version {version})"
    return RdbError(error.offset, reason, is_unsupported=True)


def unsupported_type(code: int, source: RdbSource, offset: int) -> RdbError:
    """Return the error for a type or an opcode whose data follows in `source`."""
    if code == _OLD_MODULE_VALUE:
        return unsupported_module(source.number(), offset)
    if code in _NAMES:
        return unsupported(offset, _NAMES[code])
    return RdbError(offset, f"unknown value type {code % VALKEY_TYPE}", is_unsupported=True)
