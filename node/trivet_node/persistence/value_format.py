"""How a type of value is written to files and read from them. rdb_types.py lists the formats of all types.

The RDB type is the byte before the key. It gives the type and the encoding of the value.
"""

from abc import abstractmethod
from collections.abc import Iterator
from typing import Final, Generic, TypeVar

from mypy_extensions import i64

from trivet_node.persistence.rdb_sink import RdbSink
from trivet_node.persistence.rdb_source import RdbSource
from trivet_node.values.buckets import Buckets
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.value import Value

# The elements that one command of a rewritten append-only file adds.
ELEMENTS_PER_COMMAND: Final = 64

V = TypeVar("V", bound=Value)


class ValueFormat(Generic[V]):
    """A type's form in RDB files and DUMP payloads, and as commands."""

    @abstractmethod
    def readable_types(self) -> list[int]:
        """Return the RDB types that read() accepts."""
        raise NotImplementedError

    @abstractmethod
    def rdb_type(self, value: V) -> i64:
        """Return the RDB type of what write() writes."""
        raise NotImplementedError

    @abstractmethod
    def write(self, sink: RdbSink, value: V, part: i64, limits: EncodingLimits) -> i64:
        """Write the value from `part` on, which is 0 at first, until the sink is full. Return the next part, or DONE.

        The next call may get a copy of the value, so a copy must have the same parts.
        """
        raise NotImplementedError

    @abstractmethod
    def read(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> V | None:
        """Read and check a value. Return None for an empty collection that no key may hold. Raises RdbError."""
        raise NotImplementedError

    @abstractmethod
    def commands(self, key: bytes, value: V) -> Iterator[list[bytes]]:
        """Yield the commands that create the value, for an append-only file without an RDB preamble."""
        raise NotImplementedError


def in_groups(command: list[bytes], parts: Iterator[list[bytes]], count: int) -> Iterator[list[bytes]]:
    """Yield the command with `count` words of the parts at a time."""
    words: list[bytes] = []
    for part in parts:
        words += part
        start = 0
        while len(words) - start >= count:
            yield [*command, *words[start : start + count]]
            start += count
        del words[:start]
    if words:
        yield [*command, *words]


def bucket_texts(buckets: Buckets, with_values: bool) -> Iterator[list[bytes]]:
    """Yield the contents of each bucket."""
    for index in range(int(buckets.bucket_count())):
        found: list[bytes] = []
        buckets.collect(index, found, with_values)
        yield found
