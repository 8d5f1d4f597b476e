"""One node of a stream: up to some hundred neighboring entries in one listpack, in Redis' layout.

    <live> <deleted> <n> <field 1> ... <field n> 0                          the master entry
    <flags> <ms> <sequence> <value 1> ... <value n> <lp-count>              an entry with the master's fields
    <flags> <ms> <sequence> <n> <field 1> <value 1> ... <lp-count>          any other entry

The ID of a node is that of its first entry. <ms> and <sequence> are signed differences to that ID. The master entry has
the fields of the first entry. <lp-count> is the number of listpack entries before it in the same entry, for reading
backwards; the master's is 0. Deleted entries remain, with a flag, until the whole node is deleted.

`NodeWriter` is a node that grows; its bytes are built when they are read. `NodeCursor` moves through the entries of a
node. (Redis: t_stream.c streamAppendItem, streamIteratorGetID.)
"""

from typing import Final, final

from librt.strings import BytesWriter
from mypy_extensions import i64

from trivet_node.values import listpack
from trivet_node.values.stream_ids import add_wrapped, milliseconds_of, sequence_of, subtract_wrapped

DELETED: Final = 1
SAME_FIELDS: Final = 2
_END: Final = 0xFF
# Smaller integers are encoded in a listpack as one byte with the same value.
_SMALL: Final = 0x80
_FAR: Final = 2**62
# Listpack entries before the fields: flags and the two halves of the ID.
_FIXED_LP_COUNT: Final = 3


def live_count(pack: bytes) -> int:
    """Return the number of entries in a node without the deleted ones."""
    return listpack.number(pack, listpack.FIRST)


def deleted_count(pack: bytes) -> int:
    """Return the number of deleted entries in a node."""
    return listpack.number(pack, listpack.after(pack, listpack.FIRST))


def with_deleted(pack: bytes, places: list[int]) -> bytes:
    """Return the node with the entries at these positions marked as deleted. They must be live and ascending."""
    number = len(places)
    start = listpack.after(pack, listpack.after(pack, listpack.FIRST))
    parts = [
        listpack.encoded_integer(live_count(pack) - number),
        listpack.encoded_integer(deleted_count(pack) + number),
    ]
    for place in places:
        parts.append(pack[start:place])
        parts.append(listpack.encoded_integer(listpack.number(pack, place) | DELETED))
        start = listpack.after(pack, place)
    parts.append(pack[start : listpack.end(pack)])
    return listpack.with_entries(pack, parts)


@final
class NodeWriter:
    """A node that grows. `live` and `deleted` are its numbers of entries, and `fields` the master's fields."""

    def __init__(self, node_id: int) -> None:
        self.live: i64 = 0
        self.deleted: i64 = 0
        self.fields: list[bytes] = []
        self._milliseconds: int = milliseconds_of(node_id)
        self._sequence: int = sequence_of(node_id)
        # All bytes between the two counters and the end byte, and the number of listpack entries.
        self._body: BytesWriter = BytesWriter()
        self._lp_count: i64 = 2

    def begin(self, arguments: list[bytes], first: i64) -> None:
        """Write the master entry of a new node. For the parameters see append()."""
        body = self._body
        number: i64 = (len(arguments) - first) >> 1
        body.write(listpack.encoded_integer(number))
        for index in range(number):
            field = arguments[first + 2 * index]
            self.fields.append(field)
            body.write(listpack.encoded(field))
        body.write(listpack.encoded_integer(0))
        self._lp_count += number + 2

    def resume(self, pack: bytes) -> None:
        """Continue an existing node."""
        cursor = NodeCursor(0, pack)
        self.live = live_count(pack)
        self.deleted = deleted_count(pack)
        self.fields = cursor.master_fields()
        self._lp_count = listpack.count(pack)
        start = listpack.after(pack, listpack.after(pack, listpack.FIRST))
        self._body.write(pack[start : listpack.end(pack)])

    def size(self) -> int:
        """Return the size of the node in bytes."""
        counters = len(listpack.encoded_integer(self.live)) + len(listpack.encoded_integer(self.deleted))
        return len(listpack.EMPTY) + counters + len(self._body)

    def append(self, milliseconds: int, sequence: int, arguments: list[bytes], first: i64) -> None:
        """Add an entry. `arguments[first:]` is field, value, field, value ..."""
        body = self._body
        number: i64 = (len(arguments) - first) >> 1
        same = self._has_fields(arguments, first, number)
        body.write(_FLAGS_SAME if same else _FLAGS_OTHER)
        body.write(listpack.encoded_integer(subtract_wrapped(milliseconds, self._milliseconds)))
        body.write(listpack.encoded_integer(subtract_wrapped(sequence, self._sequence)))
        lp_count: i64 = _FIXED_LP_COUNT + number
        if same:
            for index in range(number):
                body.write(listpack.encoded(arguments[first + 2 * index + 1]))
        else:
            lp_count += number + 1
            body.write(listpack.encoded_integer(number))
            for index in range(2 * number):
                body.write(listpack.encoded(arguments[first + index]))
        body.write(listpack.encoded_integer(lp_count))
        self._lp_count += lp_count + 1
        self.live += 1

    def pack(self) -> bytes:
        """Return the node as a listpack."""
        counters = listpack.encoded_integer(self.live) + listpack.encoded_integer(self.deleted)
        first = listpack.FIRST
        return listpack.splice(listpack.EMPTY, first, first, counters + self._body.getvalue(), self._lp_count)

    def _has_fields(self, arguments: list[bytes], first: i64, number: i64) -> bool:
        fields = self.fields
        if len(fields) != number:
            return False
        index: i64 = 0
        while index < number and fields[index] == arguments[first + 2 * index]:
            index += 1
        return index == number


@final
class NodeCursor:
    """Moves through the entries of a node, including deleted ones.

    After first(), next(), last() or previous() has returned True, the cursor is at an entry. `milliseconds` and
    `sequence` are its ID, `at` is its position, and `number` is the number of its fields. They begin at `content`.
    """

    def __init__(self, node_id: int, pack: bytes) -> None:
        self.pack: bytes = pack
        self.at: i64 = 0
        self.flags: i64 = 0
        self.milliseconds: int = 0
        self.sequence: int = 0
        self.number: i64 = 0
        self.content: i64 = 0
        self._base_milliseconds: int = milliseconds_of(node_id)
        self._base_sequence: int = sequence_of(node_id)
        counters_end = listpack.after(pack, listpack.after(pack, listpack.FIRST))
        self._master_number: i64 = listpack.number(pack, counters_end)
        self._master_fields: i64 = listpack.after(pack, counters_end)

    def master_fields(self) -> list[bytes]:
        return listpack.some_texts(self.pack, self._master_fields, self._master_number)

    def contents(self) -> list[bytes]:
        """Return field, value ... of the entry; only values if has_same_fields()."""
        lp_count = self.number if self.has_same_fields() else 2 * self.number
        return listpack.some_texts(self.pack, self.content, lp_count)

    def is_deleted(self) -> bool:
        return self.flags & DELETED != 0

    def has_same_fields(self) -> bool:
        """Return whether the entry has the master's fields, so that only its values are stored."""
        return self.flags & SAME_FIELDS != 0

    def first(self) -> bool:
        """Move to the first entry."""
        return self._enter(self._first_at())

    def seek(self, milliseconds: int, sequence: int) -> bool:
        """Move to the first entry whose ID is at least this one. If that is a later one, continue from the present.

        Most ranges begin inside a node. To skip the entries before, only their milliseconds are compared.
        """
        # Limit the difference, so that it fits into 64 bits. The loop below compares the whole IDs.
        wanted: i64 = max(min(milliseconds - self._base_milliseconds, _FAR), 0)
        continues = self.at != 0 and self.is_before(milliseconds, sequence)
        more = self._enter(self._skip_to(self._next_at() if continues else self._first_at(), wanted))
        while more and self.is_before(milliseconds, sequence):
            more = self.next()
        return more

    def is_before(self, milliseconds: int, sequence: int) -> bool:
        return self.sequence < sequence if self.milliseconds == milliseconds else self.milliseconds < milliseconds

    def _first_at(self) -> i64:
        # The master's terminator is between its fields and the first entry.
        return listpack.skip(self.pack, self._master_fields, self._master_number + 1)

    def _next_at(self) -> i64:
        lp_count = self.number if self.has_same_fields() else 2 * self.number
        return listpack.skip(self.pack, self.content, lp_count + 1)

    def _skip_to(self, at: i64, wanted: i64) -> i64:
        """Return the position of the first entry from `at` on whose difference in milliseconds is at least `wanted`."""
        pack = self.pack
        while pack[at] != _END:
            flags: i64 = listpack.number(pack, at)
            place = listpack.after(pack, at)
            change: i64 = pack[place]
            if change >= _SMALL:
                change = listpack.number(pack, place)
                if change < 0:
                    # A difference of more than 63 bits, larger than any `wanted`.
                    return at
            if change >= wanted:
                return at
            place = listpack.skip(pack, place, 2)
            lp_count = self._master_number
            if flags & SAME_FIELDS == 0:
                lp_count = 2 * listpack.number(pack, place) + 1
            at = listpack.skip(pack, place, lp_count + 1)
        return at

    def next(self) -> bool:
        """Move to the next entry."""
        return self._enter(self._next_at())

    def last(self) -> bool:
        """Move to the last entry."""
        return self._enter_before(listpack.end(self.pack))

    def previous(self) -> bool:
        """Move to the previous entry."""
        return self._enter_before(self.at)

    def _enter_before(self, at: i64) -> bool:
        pack = self.pack
        at = listpack.before(pack, at)
        lp_count: i64 = listpack.number(pack, at)
        if lp_count == 0:
            return False
        while lp_count > 0:
            at = listpack.before(pack, at)
            lp_count -= 1
        return self._enter(at)

    def _enter(self, at: i64) -> bool:
        pack = self.pack
        if pack[at] == _END:
            return False
        self.at = at
        self.flags = listpack.number(pack, at)
        at = listpack.after(pack, at)
        self.milliseconds = add_wrapped(self._base_milliseconds, listpack.number(pack, at))
        at = listpack.after(pack, at)
        self.sequence = add_wrapped(self._base_sequence, listpack.number(pack, at))
        at = listpack.after(pack, at)
        if self.flags & SAME_FIELDS != 0:
            self.number = self._master_number
        else:
            self.number = listpack.number(pack, at)
            at = listpack.after(pack, at)
        self.content = at
        return True


def is_valid_node(pack: bytes) -> bool:
    """Return whether a valid listpack is a node.

    (Redis: streamValidateListpackIntegrity.)
    """
    return _NodeValidator(pack).is_valid()


@final
class _NodeValidator:
    """Checks the entries of a valid listpack."""

    def __init__(self, pack: bytes) -> None:
        self._pack: bytes = pack
        self._at: i64 = listpack.FIRST

    def is_valid(self) -> bool:
        """Return whether the listpack is a node."""
        live = self._integer()
        deleted = self._integer()
        number = self._integer()
        if live < 0 or deleted < 0 or not self._skip(number) or self._integer() != 0:
            return False
        for _ in range(live + deleted):
            if not self._is_entry(number):
                return False
        return self._pack[self._at] == _END

    def _is_entry(self, master_number: int) -> bool:
        if self._pack[self._at] == _END:
            return False
        flags = self._integer()
        if flags < 0 or not self._is_integer() or not self._skip(1) or not self._is_integer() or not self._skip(1):
            return False
        number = master_number
        lp_count = number + _FIXED_LP_COUNT
        if flags & SAME_FIELDS == 0:
            number = self._integer()
            lp_count = 2 * number + _FIXED_LP_COUNT + 1
            if not self._skip(number):
                return False
        return self._skip(number) and self._integer() == lp_count

    def _is_integer(self) -> bool:
        return self._pack[self._at] != _END and listpack.is_integer(self._pack, self._at)

    def _integer(self) -> int:
        """Return the next integer, or -1 if there is none. All integers read by it must not be negative."""
        if not self._is_integer():
            return -1
        value = listpack.number(self._pack, self._at)
        self._at = listpack.after(self._pack, self._at)
        return value

    def _skip(self, number: int) -> bool:
        """Skip entries. Return False if there are not enough."""
        if number < 0:
            return False
        left = number
        while left > 0:
            if self._pack[self._at] == _END:
                return False
            self._at = listpack.after(self._pack, self._at)
            left -= 1
        return True


_FLAGS_SAME: Final = listpack.encoded_integer(SAME_FIELDS)
_FLAGS_OTHER: Final = listpack.encoded_integer(0)
