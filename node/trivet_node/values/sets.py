"""Sets of distinct members without an order.

A set of integers is an intset, as in Redis. It changes to "hashtable" if it exceeds set-max-intset-entries or gets
another member, and remains one. A small "hashtable" is in fact a listpack, because Python's containers need much more
memory than Redis'. A larger one is a table (Buckets), and remains one. (Redis: t_set.c.)
"""

from typing import Final, final

from librt.random import Random
from librt.vecs import vec
from mypy_extensions import i64, mypyc_attr

from trivet_node.values import intset, listpack
from trivet_node.values.allocation import bytes_object_size, instance_bytes
from trivet_node.values.buckets import Buckets
from trivet_node.values.digests import SET_TYPE, hash_of, mix_type
from trivet_node.values.draws import ascending, draw_positions, draw_texts
from trivet_node.values.progress import PROGRESS
from trivet_node.values.strings import parse_integer
from trivet_node.values.value import NOT_PACKED, PACKED_INTSET, PACKED_SET, TypeName, Value
from trivet_wire.replies import ReplyBuffer

# The limits of the listpack. Clients cannot see this encoding.
_PACKED_MEMBERS: Final = 64
_PACKED_BYTES: Final = 2048
# This many members of a listpack are found faster one by one than by decoding all.
_SOUGHT_MEMBERS: Final = 10
# After so many members, nearly every set is a table.
_FEW_MEMBERS: Final = 1000
# Redis' limit for intsets, even if the setting is larger.
_LARGEST_INTSET: Final = 1 << 30


@final
@mypyc_attr(acyclic=True)
class Set(Value):
    """A set. `pack` is an intset if `is_intset`, else a listpack. If there are `buckets`, it is empty."""

    def __init__(self) -> None:
        self.pack: bytes = intset.EMPTY
        self.is_intset: bool = True
        self.buckets: Buckets | None = None

    def __len__(self) -> int:
        if self.is_intset:
            return int(intset.length(self.pack))
        return int(self.buckets.size if self.buckets is not None else listpack.count(self.pack))

    def is_empty(self) -> bool:
        return len(self) == 0

    def type_name(self) -> TypeName:
        return b"set"

    def encoding(self) -> bytes:
        return b"intset" if self.is_intset else b"hashtable"

    def copy(self) -> "Set":
        other = Set()
        other.pack = self.pack
        other.is_intset = self.is_intset
        if self.buckets is not None:
            other.buckets = self.buckets.copy()
        return other

    def memory_bytes(self) -> i64:
        buckets = self.buckets
        return _SET_BYTES + (bytes_object_size(self.pack) if buckets is None else buckets.memory_bytes())

    def recount_bytes(self) -> i64:
        return self.memory_bytes() if self.buckets is None else _SET_BYTES + self.buckets.recount_bytes()

    def part_lists(self) -> list[list[object]]:
        return [] if self.buckets is None else self.buckets.part_lists()

    def packed(self) -> tuple[i64, bytes]:
        if self.buckets is not None:
            return NOT_PACKED, b""
        return PACKED_INTSET if self.is_intset else PACKED_SET, self.pack

    def digest(self, start: int) -> int:
        found = mix_type(start, SET_TYPE)
        for member in self.members():
            found ^= hash_of(member)
        return found

    def has(self, member: bytes) -> bool:
        if self.buckets is not None:
            return self.buckets.has(member)
        if self.is_intset:
            value = parse_integer(member)
            return value is not None and intset.has(self.pack, value)
        return listpack.find(self.pack, member) >= 0

    def add(self, member: bytes, max_intset_entries: i64) -> bool:
        """Add a member. Return whether it is new. `max_intset_entries` is the setting set-max-intset-entries."""
        if self.buckets is not None:
            return self.buckets.put(member, b"")
        if self.is_intset:
            value = parse_integer(member)
            if value is not None:
                return self._add_integer(value, max_intset_entries)
            self.leave_intset()
            return self.add(member, max_intset_entries)
        pack = self.pack
        entry = listpack.encoded(member)
        if listpack.find_encoded(pack, entry) >= 0:
            return False
        if listpack.count(pack) == _PACKED_MEMBERS or len(pack) + len(member) > _PACKED_BYTES:
            self._convert_to_table(listpack.texts(pack))
            return self.add(member, max_intset_entries)
        at = listpack.end(pack)
        self.pack = listpack.splice(pack, at, at, entry, 1)
        return True

    def add_all(self, members: list[bytes], start: i64, max_intset_entries: i64) -> i64:
        """Add the members from index `start` on. Return how many are new."""
        added: i64 = 0
        count: i64 = len(members)
        index = start
        while index < count:
            PROGRESS.step()
            if self.add(members[index], max_intset_entries):
                added += 1
            index += 1
            if index - start == _FEW_MEMBERS and self.buckets is not None:
                self.buckets.reserve(count - index)
        if count - start > _FEW_MEMBERS and self.buckets is not None:
            self.buckets.trim()
        return added

    def remove(self, member: bytes) -> bool:
        """Remove `member`. Return whether it existed."""
        if self.buckets is not None:
            return self.buckets.pop(member)
        pack = self.pack
        if self.is_intset:
            value = parse_integer(member)
            if value is not None:
                self.pack = intset.remove(pack, value)
            return self.pack is not pack
        at = listpack.find(pack, member)
        if at < 0:
            return False
        self.pack = listpack.splice(pack, at, listpack.after(pack, at), b"", -1)
        return True

    def members(self) -> list[bytes]:
        """Return all members. Those of an intset are in ascending order."""
        if self.buckets is not None:
            return self.buckets.keys()
        return intset.texts(self.pack) if self.is_intset else listpack.texts(self.pack)

    def write_members(self, reply: ReplyBuffer) -> None:
        """Append members() to a reply as bulk strings."""
        if self.buckets is not None:
            self.buckets.write(reply, True, False)
        elif self.is_intset:
            intset.write_texts(self.pack, reply)
        else:
            listpack.write_texts(self.pack, reply)

    def random_member(self, random: Random) -> bytes:
        """Return a random member. The set must not be empty."""
        if self.buckets is not None:
            return self.buckets.random_key(random)
        return self._packed_member(random.randrange(len(self)))

    def pop_random(self, random: Random) -> bytes:
        """Remove a random member and return it. The set must not be empty."""
        if self.buckets is not None:
            return self.buckets.pop_random(random)
        pack, index = self.pack, random.randrange(len(self))
        if self.is_intset:
            member = self._packed_member(index)
            self.pack = intset.without(pack, vec[i64]([index]))
            return member
        at = listpack.seek(pack, index)
        self.pack = listpack.splice(pack, at, listpack.after(pack, at), b"", -1)
        return listpack.text(pack, at)

    def pop_some(self, count: int, random: Random) -> list[bytes]:
        """Remove `count` random members and return them. The set must have that many."""
        popped: list[bytes] = []
        if self.buckets is not None:
            while len(popped) < count:
                popped.append(self.buckets.pop_random(random))
            return popped
        indexes = draw_positions(random, len(self), count)
        for index in indexes:
            PROGRESS.step()
            popped.append(self._packed_member(index))
        indexes = ascending(indexes)
        self.pack = intset.without(self.pack, indexes) if self.is_intset else listpack.without(self.pack, indexes)
        return popped

    def random_members(self, count: int, random: Random) -> list[bytes]:
        """Return `count` different random members, or all if there are fewer."""
        size = len(self)
        if count >= size:
            return self.members()
        if self.buckets is not None:
            return self.buckets.random_keys(count, random)
        if self.is_intset or count <= _SOUGHT_MEMBERS:
            return [self._packed_member(index) for index in draw_positions(random, size, count)]
        return draw_texts(random, self.members(), count)

    def _packed_member(self, index: i64) -> bytes:
        if self.is_intset:
            return b"%d" % int(intset.at(self.pack, index))
        return listpack.text(self.pack, listpack.seek(self.pack, index))

    def leave_intset(self) -> None:
        """Change from an intset to the other encoding."""
        self.is_intset = False
        if self.pack is intset.EMPTY:
            self.pack = listpack.EMPTY
        elif intset.length(self.pack) <= _PACKED_MEMBERS:
            self.pack = listpack.build(intset.texts(self.pack))
        else:
            self._convert_to_table(intset.texts(self.pack))

    def _add_integer(self, value: i64, max_intset_entries: i64) -> bool:
        pack = intset.add(self.pack, value)
        if pack is self.pack:
            return False
        self.pack = pack
        if intset.length(pack) > min(max_intset_entries, _LARGEST_INTSET):
            self.leave_intset()
        return True

    def _convert_to_table(self, members: list[bytes]) -> None:
        buckets = Buckets()
        empty: list[object] = [b""]
        buckets.fill(members, empty * len(members))
        self.buckets = buckets
        self.pack = listpack.EMPTY


def from_intset(pack: bytes, max_intset_entries: i64) -> Set:
    """Return the set for a valid or empty intset. (Redis: rdbLoadObject, RDB_TYPE_SET_INTSET.)"""
    loaded = Set()
    loaded.pack = pack
    if intset.length(pack) > max_intset_entries:
        loaded.leave_intset()
    return loaded


def from_members(members: list[bytes], max_intset_entries: i64) -> Set:
    """Return a set with these members."""
    created = Set()
    count = len(members)
    if count > min(max_intset_entries, _LARGEST_INTSET) or (count > 0 and parse_integer(members[0]) is None):
        created.leave_intset()
        if count > _PACKED_MEMBERS:
            created._convert_to_table(members)
            return created
    created.add_all(members, 0, max_intset_entries)
    return created


_SET_BYTES: Final = instance_bytes(Set())
