"""The memory of values, for MEMORY USAGE and for `maxmemory`.

Each large structure updates its own count where it changes, so no element is sampled. Only writes change a count: a
read or a snapshot must leave it as it is, because the keyspace does not learn of those. (Redis: objectComputeSize.)
"""

from typing import Final

from mypy_extensions import i64

from trivet_node.values.allocation import NUMBER_BYTES, allocated_bytes, bytes_object_size
from trivet_node.values.value import Value

# Python keeps one object of each integer from -5 to 256.
_FIRST_SHARED: Final = -5
_LAST_SHARED: Final = 256


def memory_bytes(value: object) -> i64:
    """Return the memory of a value of any type, in constant time."""
    if isinstance(value, bytes):
        return bytes_object_size(value)
    if isinstance(value, Value):
        return value.memory_bytes()
    if isinstance(value, int):
        return 0 if _FIRST_SHARED <= value <= _LAST_SHARED else NUMBER_BYTES
    if isinstance(value, bytearray):
        return allocated_bytes(value.__sizeof__())
    raise TypeError(f"no value of a key: {value!r}")


def recount_bytes(value: object) -> i64:
    """Return what memory_bytes() must be, by visiting all parts of the value. For checks of invariants."""
    return value.recount_bytes() if isinstance(value, Value) else memory_bytes(value)
