"""Hashes: fields with values.

A small hash is a listpack: field, value, field, value ... in the order of insertion, as in Redis. It becomes a table
(Buckets) if it exceeds hash-max-listpack-entries or hash-max-listpack-value, and remains one. (Redis: t_hash.c.)
"""

from typing import Final, final

from librt.random import Random
from mypy_extensions import i64, mypyc_attr

from trivet_node.values import listpack
from trivet_node.values.allocation import bytes_object_size, instance_bytes
from trivet_node.values.buckets import Buckets
from trivet_node.values.digests import HASH_TYPE, hash_of_digest, mix_pair, mix_type
from trivet_node.values.draws import draw_positions, draw_texts
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.progress import PROGRESS, with_progress
from trivet_node.values.value import NOT_PACKED, PACKED_HASH, TypeName, Value
from trivet_wire.replies import ReplyBuffer

# No listpack exceeds this size, even if the limits allow it.
_LARGEST_PACK: Final = 1 << 30
# So many fields of a listpack are found faster one by one than by decoding all.
_FEW: Final = 10
NO_FIELDS: Final[frozenset[bytes]] = frozenset()


@final
@mypyc_attr(acyclic=True)
class Hash(Value):
    """A hash. `buckets` is None while it is small; then `pack` is its listpack."""

    def __init__(self) -> None:
        self.pack: bytes = listpack.EMPTY
        self.buckets: Buckets | None = None

    def __len__(self) -> int:
        """Return the number of fields."""
        return int(self.buckets.size if self.buckets is not None else listpack.count(self.pack) >> 1)

    def is_empty(self) -> bool:
        return self.buckets.size == 0 if self.buckets is not None else len(self.pack) == listpack.FIRST + 1

    def type_name(self) -> TypeName:
        return b"hash"

    def encoding(self) -> bytes:
        return b"listpack" if self.buckets is None else b"hashtable"

    def copy(self) -> "Hash":
        other = Hash()
        other.pack = self.pack
        if self.buckets is not None:
            other.buckets = self.buckets.copy()
        return other

    def memory_bytes(self) -> i64:
        buckets = self.buckets
        return _HASH_BYTES + (bytes_object_size(self.pack) if buckets is None else buckets.memory_bytes())

    def recount_bytes(self) -> i64:
        return self.memory_bytes() if self.buckets is None else _HASH_BYTES + self.buckets.recount_bytes()

    def part_lists(self) -> list[list[object]]:
        return [] if self.buckets is None else self.buckets.part_lists()

    def packed(self) -> tuple[i64, bytes]:
        return PACKED_HASH if self.buckets is None else NOT_PACKED, self.pack

    def digest(self, start: int) -> int:
        found = mix_type(start, HASH_TYPE)
        pairs = self.pairs()
        for index in range(0, len(pairs), 2):
            found ^= hash_of_digest(mix_pair(pairs[index], pairs[index + 1]))
        return found

    def get(self, field: bytes) -> bytes | None:
        """Return the value of `field`, or None."""
        if self.buckets is not None:
            value = self.buckets.get(field)
            return value if isinstance(value, bytes) else None
        at = listpack.find(self.pack, field, listpack.FIRST, 1)
        return None if at < 0 else listpack.text(self.pack, listpack.after(self.pack, at))

    def has(self, field: bytes) -> bool:
        if self.buckets is not None:
            return self.buckets.has(field)
        return listpack.find(self.pack, field, listpack.FIRST, 1) >= 0

    def convert_if_too_long(self, arguments: list[bytes], start: i64, limits: EncodingLimits) -> None:
        """Become a table if the fields and values in arguments[start:] are too long or too many for a listpack.

        HSET checks all arguments before it stores the first one: each field would search and copy a listpack that is
        then given up. (Redis: hashTypeTryConversion.)
        """
        if self.buckets is not None:
            return
        total: i64 = len(self.pack)
        stop: i64 = len(arguments)
        most: i64 = limits.hash_max_listpack_entries
        if (stop - start) >> 1 > most and len(set(arguments[start : start + 2 * most + 2 : 2])) > most:
            self._convert_to_table()
            return
        while start < stop:
            length: i64 = len(arguments[start])
            if length > limits.hash_max_listpack_value:
                self._convert_to_table()
                return
            total += length
            start += 1
        if total > _LARGEST_PACK:
            self._convert_to_table()

    def put(self, field: bytes, value: bytes, limits: EncodingLimits) -> bool:
        """Set the value of `field`. Return whether the field is new."""
        if self.buckets is None:
            longest = limits.hash_max_listpack_value
            if len(field) <= longest and len(value) <= longest:
                return self._put_packed(field, value, limits)
            self._convert_to_table()
        assert self.buckets is not None
        return self.buckets.put(field, value)

    def remove(self, field: bytes) -> bool:
        """Remove `field`. Return whether it existed."""
        if self.buckets is not None:
            return self.buckets.pop(field)
        pack = self.pack
        at = listpack.find(pack, field, listpack.FIRST, 1)
        if at < 0:
            return False
        self.pack = listpack.splice(pack, at, listpack.after(pack, listpack.after(pack, at)), b"", -2)
        return True

    def pairs(self, excluded: frozenset[bytes] = NO_FIELDS) -> list[bytes]:
        """Return field, value, field, value ... without the fields in `excluded`."""
        if self.buckets is None:
            return _visible_pairs(self.pack, excluded) if excluded else listpack.texts(self.pack)
        pairs = self.buckets.pairs()
        if not excluded:
            return pairs
        found: list[bytes] = []
        for index in range(0, len(pairs), 2):
            PROGRESS.step()
            if pairs[index] not in excluded:
                found.append(pairs[index])
                found.append(pairs[index + 1])
        return found

    def fields(self, excluded: frozenset[bytes] = NO_FIELDS) -> list[bytes]:
        """Return all fields without those in `excluded`."""
        found = self.buckets.keys() if self.buckets is not None else _every_second(self.pack, listpack.FIRST)
        return [field for field in with_progress(found) if field not in excluded] if excluded else found

    def values(self, excluded: frozenset[bytes] = NO_FIELDS) -> list[bytes]:
        """Return the values, in the order of fields(excluded)."""
        if excluded or self.buckets is not None:
            return self.pairs(excluded)[1::2]
        return [] if self.is_empty() else _every_second(self.pack, listpack.after(self.pack, listpack.FIRST))

    def write(self, reply: ReplyBuffer, with_fields: bool, with_values: bool) -> None:
        """Append fields(), values() or pairs() to a reply as bulk strings."""
        if self.buckets is not None:
            self.buckets.write(reply, with_fields, with_values)
        elif with_fields:
            listpack.write_texts(self.pack, reply, listpack.FIRST, not with_values)
        elif not self.is_empty():
            listpack.write_texts(self.pack, reply, listpack.after(self.pack, listpack.FIRST), True)

    def random_field(self, random: Random) -> bytes:
        """Return a random field. The hash must not be empty."""
        if self.buckets is not None:
            return self.buckets.random_key(random)
        return self._packed_field(random.randrange(len(self)))

    def random_fields(self, count: int, random: Random) -> list[bytes]:
        """Return `count` different random fields, or all if there are fewer."""
        if count >= len(self):
            return self.fields()
        if self.buckets is not None:
            return self.buckets.random_keys(count, random)
        if count > _FEW:
            return draw_texts(random, self.fields(), count)
        return [self._packed_field(index) for index in draw_positions(random, len(self), count)]

    def sample_with_repeats(self, count: int, random: Random) -> list[bytes]:
        """Return `count` random fields, possibly with repeats. The hash must not be empty."""
        if self.buckets is not None or count <= _FEW:
            return [self.random_field(random) for _ in range(count)]
        fields = self.fields()
        size = len(fields)
        return [fields[random.randrange(size)] for _ in range(count)]

    def values_of(self, fields: list[bytes]) -> list[bytes]:
        """Return the values of fields that exist."""
        if self.buckets is None and len(fields) > _FEW:
            table = dict(zip(self.fields(), self.values(), strict=True))
            return [table[field] for field in fields]
        found: list[bytes] = []
        for field in fields:
            PROGRESS.step()
            value = self.get(field)
            assert value is not None
            found.append(value)
        return found

    def _packed_field(self, index: i64) -> bytes:
        return listpack.text(self.pack, listpack.seek(self.pack, index * 2))

    def _put_packed(self, field: bytes, value: bytes, limits: EncodingLimits) -> bool:
        pack = self.pack
        entry = listpack.encoded(field)
        at = listpack.find_encoded(pack, entry, listpack.FIRST, 1)
        is_new = at < 0
        if is_new:
            at = listpack.end(pack)
            self.pack = listpack.splice(pack, at, at, entry + listpack.encoded(value), 2)
        else:
            at = listpack.after(pack, at)
            entry = listpack.encoded(value)
            if not listpack.has_at(pack, at, entry):
                self.pack = listpack.splice(pack, at, listpack.after(pack, at), entry, 0)
        if listpack.count(self.pack) >> 1 > limits.hash_max_listpack_entries:
            self._convert_to_table()
        return is_new

    def _convert_to_table(self) -> None:
        buckets = Buckets()
        pairs = listpack.texts(self.pack)
        # A hash from a file may have a field twice. Its first value counts, so it must be stored last.
        index: i64 = len(pairs) - 2
        while index >= 0:
            buckets.put(pairs[index], pairs[index + 1])
            index -= 2
        self.buckets = buckets
        self.pack = listpack.EMPTY


def from_listpack(pack: bytes, limits: EncodingLimits) -> Hash:
    """Return the hash for a valid listpack from a file. (Redis: rdbLoadObject, RDB_TYPE_HASH_LISTPACK.)"""
    hashed = Hash()
    hashed.pack = pack
    if len(hashed) > limits.hash_max_listpack_entries:
        hashed._convert_to_table()
    return hashed


def from_pairs(pairs: list[bytes], limits: EncodingLimits) -> Hash:
    """Return a hash for field, value, field, value ..."""
    hashed = Hash()
    count: i64 = len(pairs) >> 1
    if count > limits.hash_max_listpack_entries:
        hashed._convert_to_table()
    hashed.convert_if_too_long(pairs, 0, limits)
    if hashed.buckets is None and len(set(pairs[::2])) == count:
        hashed.pack = listpack.build(pairs)
        return hashed
    index: i64 = 0
    while index < len(pairs):
        PROGRESS.step()
        hashed.put(pairs[index], pairs[index + 1], limits)
        index += 2
    return hashed


def _visible_pairs(pack: bytes, excluded: frozenset[bytes]) -> list[bytes]:
    """Return field, value ... of a listpack without the fields in `excluded`."""
    found: list[bytes] = []
    at: i64 = listpack.FIRST
    stop = listpack.end(pack)
    while at < stop:
        field = listpack.text(pack, at)
        at = listpack.after(pack, at)
        if field not in excluded:
            found.append(field)
            found.append(listpack.text(pack, at))
        at = listpack.after(pack, at)
    return found


def _every_second(pack: bytes, at: i64) -> list[bytes]:
    """Return every second entry, starting at `at`."""
    found: list[bytes] = []
    stop = listpack.end(pack)
    while at < stop:
        found.append(listpack.text(pack, at))
        at = listpack.after(pack, at)
        if at < stop:
            at = listpack.after(pack, at)
    return found


_HASH_BYTES: Final = instance_bytes(Hash())
