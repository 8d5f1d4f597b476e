"""How a type of value is written to files and read from them. rdb_types.py lists the formats of all types.

The RDB type is the byte before the key. It gives the type and the encoding of the value.
"""

from abc import abstractmethod
from collections.abc import Callable, Iterator
from itertools import repeat
from typing import Final, Generic, TypeVar

from mypy_extensions import i64

from trivet_node.persistence.rdb_format import DONE
from trivet_node.persistence.rdb_sink import RdbSink
from trivet_node.persistence.rdb_source import RdbSource
from trivet_node.values.buckets import Buckets
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.expiry_times import NO_EXPIRY, ExpiryTimes
from trivet_node.values.progress import PROGRESS
from trivet_node.values.value import Value

# The elements that one command of a rewritten append-only file adds.
ELEMENTS_PER_COMMAND: Final = 64
# A part of a table is the index of a bucket and a position in it: a few long members can fill the sink.
_BUCKET_PARTS: Final = 1 << 30

V = TypeVar("V", bound=Value)

# Reads a small part of a value, such as one member. It changes nothing before it has read all its bytes, so the caller
# can repeat a step whose bytes had not arrived.
Step = Callable[[], None]


class Loader:
    """Reads one value in steps, between which the node can do other work. `value` is what it has built so far."""

    def __init__(self, source: RdbSource, limits: EncodingLimits) -> None:
        self.source: RdbSource = source
        self.limits: EncodingLimits = limits
        self.value: object = None
        self.count: int = 0
        self._has_count: bool = False

    @abstractmethod
    def steps(self) -> Iterator[Step]:
        """Yield the steps. Each must have succeeded before the caller takes the next. They raise RdbError."""
        raise NotImplementedError

    def read_count(self) -> None:
        if not self._has_count:
            self.count = self.source.length()

    def counted(self, step: Step) -> Iterator[Step]:
        """Yield a step that reads a count, and then `step` this many times."""
        yield self.read_count
        yield from repeat(step, self.count)

    def run(self) -> None:
        """Read the whole value."""
        for step in self.steps():
            PROGRESS.step()
            step()

    def run_after_count(self, count: int) -> None:
        """Read the rest of a value that has only one count, which the caller has read."""
        self.count, self._has_count = count, True
        self.run()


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
    def loader(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> Loader | None:
        """Return what reads a value in steps. Return None for an RDB type that only small values or old files have."""
        raise NotImplementedError

    @abstractmethod
    def commands(self, key: bytes, value: V) -> Iterator[list[bytes]]:
        """Yield the commands that create the value, for an append-only file without an RDB preamble."""
        raise NotImplementedError


def write_buckets(sink: RdbSink, buckets: Buckets, part: i64, with_values: bool, times: ExpiryTimes | None) -> i64:
    """Write a table from `part` on, as write_text() does. Return the next part, or DONE."""
    index = part // _BUCKET_PARTS
    position = part % _BUCKET_PARTS
    while index < buckets.bucket_count():
        texts: list[bytes] = []
        buckets.collect(index, texts, with_values)
        while position < len(texts):
            write_text(sink, texts, position, times)
            position += 1
            if sink.is_full():
                return index * _BUCKET_PARTS + position
        index += 1
        position = 0
    return DONE


def write_text(sink: RdbSink, texts: list[bytes], position: i64, times: ExpiryTimes | None) -> None:
    """Write one of the texts. With `times`, these are fields and values, and a field has its offset before it."""
    text = texts[position]
    if times is not None and position & 1 == 0:
        expires_at_ms = times.get(text)
        sink.length(0 if expires_at_ms == NO_EXPIRY else expires_at_ms - times.first_ms() + 1)
    sink.string(text)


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
