"""What each type of value must provide. (Valkey: ValkeyModuleTypeMethods.)

A key holds a string (strings.py) or a Value. Strings are plain `bytes`, `int` or `bytearray`, which is faster and
smaller, so the functions of types.py and sizes.py test for them first and leave all else to these methods. Files belong
to a higher layer: there, each type has a ValueFormat (persistence/value_format.py).

mypy finds what a new type lacks. It refuses a @final subclass without one of the methods, and a TypeName without a
format.

Value has no attributes, so its subclasses are no larger for it. It does not inherit from ABC, which would make
isinstance() slow. Compiled, it can only have compiled subclasses.
"""

from abc import abstractmethod
from typing import Final, Literal

from mypy_extensions import i64, mypyc_attr

# The replies of TYPE, except for strings.
TypeName = Literal[b"list", b"set", b"zset", b"hash", b"stream", b"ReJSON-RL"]

# The kinds of small values that the table of keys stores without their objects (packed.py).
NOT_PACKED: Final = 0
PACKED_HASH: Final = 1
PACKED_LIST: Final = 2
PACKED_INTSET: Final = 3
PACKED_SET: Final = 4
PACKED_SORTED_SET: Final = 5


@mypyc_attr(acyclic=True)
class Value:
    """A value of any type but string."""

    @abstractmethod
    def __len__(self) -> int:
        """Return the number of elements, in constant time."""
        raise NotImplementedError

    @abstractmethod
    def type_name(self) -> TypeName:
        """Return the name for TYPE."""
        raise NotImplementedError

    @abstractmethod
    def encoding(self) -> bytes:
        """Return the name for OBJECT ENCODING."""
        raise NotImplementedError

    @abstractmethod
    def copy(self) -> "Value":
        """Return an independent copy. It must be fast for a large value: a write waits for it during a snapshot."""
        raise NotImplementedError

    @abstractmethod
    def memory_bytes(self) -> i64:
        """Return the memory of the value with all its parts, in constant time. Only writes may change it."""
        raise NotImplementedError

    @abstractmethod
    def recount_bytes(self) -> i64:
        """Return what memory_bytes() must be, by visiting all parts. For checks of invariants."""
        raise NotImplementedError

    @abstractmethod
    def part_lists(self) -> list[list[object]]:
        """Return the lists that contain the parts of a large value; an empty list for a small one.

        To free a large value at once blocks the event loop. A caller that has these lists can free one part at a time.
        A part may also be a function that frees a piece of the value. This must not visit the parts.
        (Redis: lazyfree.c.)
        """
        raise NotImplementedError

    @abstractmethod
    def packed(self) -> tuple[i64, bytes]:
        """Return a kind and the bytes from which packed.py can build the value again. The kind may be NOT_PACKED."""
        raise NotImplementedError

    @abstractmethod
    def digest(self, start: int) -> int:
        """Return the digest `start` with the type and the contents mixed in (digests.py)."""
        raise NotImplementedError


def as_value(value: object) -> Value:
    """Return the value of a key that is no string. Raises TypeError for an object that no key can hold."""
    if isinstance(value, Value):
        return value
    raise TypeError(f"no value of a key: {value!r}")
