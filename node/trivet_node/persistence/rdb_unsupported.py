"""Errors that name the data of an RDB file that Trivet cannot store."""

from typing import Final

from trivet_node.persistence.rdb_format import VALKEY_TYPE, RdbError
from trivet_node.persistence.rdb_modules import unsupported_module
from trivet_node.persistence.rdb_source import RdbSource

# In Redis 8.6 it precedes a key that modules have added data to. In Valkey 9 it describes slots that are arriving.
OPCODE_KEY_METADATA: Final = 0xF3
_NAMES: Final = {
    28: "an array",
    OPCODE_KEY_METADATA: "a key with metadata of a module",
    OPCODE_KEY_METADATA + VALKEY_TYPE: "an unfinished import of slots",
}
# Release candidates of Redis 4.0 wrote the values of modules so.
_OLD_MODULE_VALUE: Final = 6


def unsupported(offset: int, name: str) -> RdbError:
    return RdbError(offset, f"{name} cannot be loaded", is_unsupported=True)


def unsupported_type(code: int, source: RdbSource, offset: int) -> RdbError:
    """Return the error for a type or an opcode whose data follows in `source`."""
    if code == _OLD_MODULE_VALUE:
        return unsupported_module(source.number(), offset)
    if code in _NAMES:
        return unsupported(offset, _NAMES[code])
    return RdbError(offset, f"unknown value type {code % VALKEY_TYPE}", is_unsupported=True)
