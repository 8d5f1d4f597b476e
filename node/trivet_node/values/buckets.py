"""The hash table of large collections: linear hashing over packed buckets.

The last bits of a key's hash select its bucket. When the table is too full, the next bucket is split: one more bit
counts for its keys. When the table is too empty, the last split is undone. So one step changes only two buckets.

A bucket has two parts, and each of its keys is in one of them:

- The pack (bucket_packs.py) has the short keys with short strings as values. They need no Python objects. A change
  replaces the pack, so copies of the table can share it. Buckets have fewer keys if these are longer, which keeps packs
  at some hundred bytes.
- The spill is a dict for all that a pack would make slow: long keys and values, values that are no strings, and keys
  for which the pack has no room. Most buckets have none. Clients cannot predict the hash of a dict, so keys chosen to
  collide make only random keys slower.

Neighboring buckets form a page. Copies of the table share a page until one of them changes it, so neither a copy nor a
deletion has to visit every bucket in one step.

In contrast to one large dict:

- A resize never blocks for long.
- SCAN cursors survive a resize. As in Redis, a cursor counts the buckets with reversed bits, so the two halves of a
  split bucket follow each other. A key that exists during the whole scan is always returned.
- A random key costs constant time: choose a random bucket and a random position, and repeat if the bucket is shorter.
  Every key has the same chance.

(Litwin, "Linear hashing"; Redis: dict.c dictScan.)
"""

from typing import Final, cast, final

from librt.random import Random
from librt.vecs import append, pop, vec
from mypy_extensions import i32, i64, mypyc_attr

from trivet_node.values import bucket_packs
from trivet_node.values.allocation import NUMBER_BYTES, REFERENCE_BYTES, bytes_object_size
from trivet_node.values.bucket_packs import ENTRIES_MAX, ENTRY_MAX_BYTES, HEAD_BYTES
from trivet_node.values.draws import draw_texts
from trivet_node.values.hashing import hash_of_part, stable_hash
from trivet_node.values.progress import PROGRESS, release, with_progress
from trivet_wire.replies import ReplyBuffer

# The weight of a table is the length of its packs, plus this much for each key.
_KEY_WEIGHT: Final = 48
# A bucket is split if the average bucket weighs more than this.
_SPLIT_WEIGHT: Final = 1024
# Two buckets are merged if the average bucket weighs less than this. It exceeds the weight of the longest packed entry,
# so one merge for each removed key keeps up.
_MERGE_WEIGHT: Final = 384
# The lowest bits of a bucket's index are its place in a page. The others select the page.
_PAGE_BITS: Final = 6
_PAGE_BUCKETS: Final = 64
_PLACE_MASK: Final = 63
# Up to this number of pages, part_lists() returns the buckets themselves.
_FEW_PAGES: Final = 16
# A bucket that grows to this size counts as progress.
_REPORTED_KEYS: Final = 3
# reserve() does nothing for fewer new keys, or if the table would not grow that many times.
_RESERVED_MIN: Final = 1000
_RESERVED_GROWTH: Final = 8
# For more than a third of all keys, sampling one key at a time would repeat too many.
_LARGE_FRACTION: Final = 3
# Python never shrinks a dict. A spill is replaced if it needs more than a dict of five keys and this much for each key.
_SMALL_DICT_BYTES: Final = 272
_BYTES_PER_KEY_MAX: Final = 70
# The memory of a table and of a page without buckets, of a bucket's places in arrays, and what a dict does not report.
_TABLE_BYTES: Final = 272
_PAGE_BYTES: Final = 184
_BUCKET_BYTES: Final = 14
_DICT_HEADER_BYTES: Final = 32


@final
@mypyc_attr(acyclic=True)
class Page:
    """The parts of neighboring buckets. Only the table with the same `owner` may change it."""

    def __init__(self, packs: list[bytes], owner: object) -> None:
        self.packs: list[bytes] = packs
        # Empty until one of the buckets needs a spill.
        self.spills: list[dict[bytes, object] | None] = []
        self.owner: object = owner

    def copy(self, owner: object) -> "Page":
        other = Page(self.packs[:], owner)
        other.spills = self.spills[:]
        return other

    def part_lists(self) -> list[list[object]]:
        """Return the lists that contain the parts of the page, for lazy freeing."""
        return [cast("list[object]", self.packs), cast("list[object]", self.spills)]


@final
@mypyc_attr(acyclic=True)
class Buckets:
    """A table of values by key. No value is None. `size` is the number of keys."""

    def __init__(self) -> None:
        self.size: i64 = 0
        self._owner: object = None
        self._pages: list[Page] = [Page([b""], None)]
        # The number of keys in each bucket.
        self._lengths: vec[i32] = vec[i32]([0])
        # The largest power of two that is not above the number of buckets.
        self._round: i64 = 1
        # After copy(), the indexes of the spills that the other table does not share. None: all of them.
        self._own: set[int] | None = None
        # An upper bound of the length of a bucket. Splits and removals examine the buckets one by one. After the last
        # one, the bound for all examined buckets replaces the old one.
        self._largest: i64 = 0
        self._examined: i64 = 0
        self._examined_largest: i64 = 0
        # The length of all packs, and the memory of all packs, spills and places for spills.
        self._packed_bytes: i64 = 0
        self._bytes: i64 = 0

    def memory_bytes(self) -> i64:
        """Return the memory of the table with its keys and values, in constant time.

        A value that is not bytes counts as a number. What copies share counts in each of them.
        """
        return _TABLE_BYTES + _PAGE_BYTES * len(self._pages) + _BUCKET_BYTES * len(self._lengths) + self._bytes

    def recount_bytes(self) -> i64:
        """Return what memory_bytes() must be, by visiting every bucket."""
        total = self.memory_bytes() - self._bytes
        for page in self._pages:
            for pack in page.packs:
                total += _value_bytes(pack)
            for spill in page.spills:
                total += REFERENCE_BYTES
                if spill is not None:
                    total += _spill_bytes(spill)
        return total

    def bucket_count(self) -> i64:
        return len(self._lengths)

    def bucket_lengths(self) -> list[int]:
        return [int(length) for length in self._lengths]

    def part_lists(self) -> list[list[object]]:
        """Return the lists that contain the parts of the table, for lazy freeing. A part may be a Page."""
        if len(self._pages) > _FEW_PAGES:
            return [cast("list[object]", self._pages)]
        found: list[list[object]] = []
        for page in self._pages:
            found.extend(page.part_lists())
        return found

    def get(self, key: bytes) -> object:
        """Return the value of `key`, or None."""
        hashed = stable_hash(key)
        index = self._index(hashed)
        pack = self._pack(index)
        at, start = bucket_packs.find(pack, hashed, key)
        if at >= 0:
            return bucket_packs.value_at(pack, at, start)
        return self._spilled(index, key)

    def has(self, key: bytes) -> bool:
        hashed = stable_hash(key)
        index = self._index(hashed)
        at, _ = bucket_packs.find(self._pack(index), hashed, key)
        return at >= 0 or self._spilled(index, key) is not None

    def put(self, key: bytes, value: object) -> bool:
        """Store a value. Return whether the key is new."""
        return self._put(key, value, False) is None

    def exchange(self, key: bytes, value: object) -> object:
        """Store a value. Return the old one, or None."""
        return self._put(key, value, True)

    def _put(self, key: bytes, value: object, wants_old: bool) -> object:
        """Store a value, unless it equals the old one. Return None for a new key, else the old value if wanted."""
        hashed = stable_hash(key)
        index = self._index(hashed)
        pack = self._pack(index)
        at, start = bucket_packs.find(pack, hashed, key)
        is_short = isinstance(value, bytes) and _is_short(key, value)
        old: object = value
        if at < 0:
            old = self._spilled(index, key)
        elif wants_old:
            old = bucket_packs.value_at(pack, at, start)
        if at >= 0 and is_short:
            changed = bucket_packs.replaced(pack, at, start, cast(bytes, value))
            if changed is pack:
                return old
            self._store(index, changed)
        elif at >= 0:
            self._store(index, bucket_packs.removed(pack, at, start))
            self._put_spilled(index, key, value)
        elif old is None:
            self.size += 1
            if self._insert(hashed, key, value) == _REPORTED_KEYS:
                PROGRESS.step()
        elif old == value:
            return old
        elif is_short:
            self._pop_spilled(index, key)
            self._lengths[index] -= 1
            self._insert(hashed, key, value)
        else:
            self._put_spilled(index, key, value)
        if self._weight() > _SPLIT_WEIGHT * len(self._lengths):
            self._split_bucket()
        return old

    def fill(self, keys: list[bytes], values: list[object]) -> None:
        """Store keys with their values in an empty table. A repeated key gets one of its values.

        This is faster than put(), because each pack is stored and counted only once.
        """
        weight: i64 = _KEY_WEIGHT * len(keys)
        for key, value in zip(with_progress(keys), values, strict=True):
            if isinstance(value, bytes) and _is_short(key, value):
                weight += HEAD_BYTES + len(key) + len(value)
        self._reset_buckets(weight // _SPLIT_WEIGHT + 1)
        others = self._fill_packs(keys, values)
        for key, value in with_progress(others):
            self.put(key, value)
        release(others)
        self.trim()

    def _fill_packs(self, keys: list[bytes], values: list[object]) -> list[tuple[bytes, object]]:
        """Store the keys that fit into the packs of an empty table, and are surely not repeated. Return the others."""
        packs, lengths = [b""] * len(self._lengths), [0] * len(self._lengths)
        others: list[tuple[bytes, object]] = []
        for key, value in zip(with_progress(keys), values, strict=True):
            if isinstance(value, bytes) and _is_short(key, value):
                hashed = hash_of_part(key, 0, len(key))
                index = self._index(hashed)
                pack = packs[index]
                if lengths[index] < ENTRIES_MAX and pack.find(key) < 0:
                    packs[index] = bucket_packs.added(pack, hashed, key, value)
                    lengths[index] += 1
                    continue
            others.append((key, value))
        for place, pack in enumerate(with_progress(packs)):
            self._store(place, pack)
            self._set_length(place, lengths[place])
        self.size = len(keys) - len(others)
        return others

    def make_buckets(self, keys: i64, packed_bytes: i64) -> None:
        """Give an empty table the buckets for that many keys, with packs of that total length."""
        self._reset_buckets((_KEY_WEIGHT * keys + packed_bytes) // _SPLIT_WEIGHT + 1)

    def index_of(self, hashed: i64) -> i64:
        """Return the index of the bucket for a stable_hash()."""
        return self._index(hashed)

    def fill_bucket(self, index: i64, pack: bytes, packed_keys: i64, spill: dict[bytes, object]) -> None:
        """Store both parts of a bucket that make_buckets() has made. Call trim() when all are stored."""
        self._store(index, pack)
        if spill:
            self._set_spill(index, spill)
            self._bytes += _spill_bytes(spill)
        self._set_length(index, packed_keys + len(spill))
        self.size += packed_keys + len(spill)

    def reserve(self, more: i64) -> None:
        """Make room for `more` keys like the present ones, if those are few. That is faster than splitting buckets.

        Call trim() when the keys are stored, because some may have been equal.
        """
        if more < _RESERVED_MIN or more < _RESERVED_GROWTH * self.size:
            return
        count = more * (self._weight() + _KEY_WEIGHT) // (self.size + 1) // _SPLIT_WEIGHT
        pages = self._pages
        self._reset_buckets(count)
        for page in pages:
            for pack in page.packs:
                PROGRESS.step()
                self._insert_packed(pack)
            for spill in page.spills:
                self._insert_spilled(spill)

    def _reset_buckets(self, count: i64) -> None:
        """Replace all buckets by `count` empty ones."""
        self._pages = []
        left: i64 = count
        while left > 0:
            length: i64 = _PAGE_BUCKETS if left > _PAGE_BUCKETS else left
            self._pages.append(Page([b""] * int(length), self._owner))
            left -= length
        self._lengths = vec[i32]([0] * count)
        self._own = None
        self._largest = self._examined = self._examined_largest = self._packed_bytes = self._bytes = 0
        self._round = 1
        while 2 * self._round <= count:
            self._round *= 2

    def trim(self) -> None:
        """Remove unused buckets after reserve()."""
        while self._is_sparse():
            self._merge_buckets()

    def pop(self, key: bytes) -> bool:
        """Remove `key`. Return whether it existed."""
        hashed = stable_hash(key)
        index = self._index(hashed)
        pack = self._pack(index)
        at, start = bucket_packs.find(pack, hashed, key)
        if at >= 0:
            self._store(index, bucket_packs.removed(pack, at, start))
        elif self._spilled(index, key) is not None:
            self._pop_spilled(index, key)
        else:
            return False
        self._count_removal(index)
        return True

    def pop_random(self, random: Random) -> bytes:
        """Remove a random key and return it. The table must not be empty."""
        index, position = self._random_place(random)
        if self._spill(index) is not None:
            key = self._key_at(index, position)
            self.pop(key)
            return key
        pack = self._pack(index)
        at, start = bucket_packs.seek(pack, position)
        self._store(index, bucket_packs.removed(pack, at, start))
        self._count_removal(index)
        return bucket_packs.key_at(pack, at, start)

    def _count_removal(self, index: i64) -> None:
        self.size -= 1
        self._lengths[index] -= 1
        self._examine_bucket()
        if self._is_sparse():
            self._merge_buckets()

    def collect(self, index: i64, found: list[bytes], with_values: bool) -> None:
        """Append the keys of a bucket to `found`, if wanted each followed by its value, which must be bytes."""
        bucket_packs.collect(self._pack(index), found, with_values)
        spill = self._spill(index)
        if spill is None:
            return
        for key, value in spill.items():
            found.append(key)
            if with_values:
                found.append(cast(bytes, value))

    def write(self, reply: ReplyBuffer, with_keys: bool, with_values: bool) -> None:
        """Append all keys, all values or both to a reply as bulk strings. The values must be bytes."""
        for index in range(self.bucket_count()):
            PROGRESS.step()
            self._write_bucket(index, reply, with_keys, with_values)

    def _write_bucket(self, index: i64, reply: ReplyBuffer, with_keys: bool, with_values: bool) -> None:
        bucket_packs.write(self._pack(index), reply, with_keys, with_values)
        spill = self._spill(index)
        if spill is None:
            return
        for key, value in spill.items():
            if with_keys:
                reply.bulk(key)
            if with_values:
                reply.bulk(cast(bytes, value))

    def scan(self, cursor: int, found: list[bytes], with_values: bool = False) -> int:
        """Do collect() for the buckets at `cursor`. Return the next cursor, 0 at the end."""
        index: i64 = cursor & int(self._round - 1)
        self.collect(index, found, with_values)
        if index + self._round < len(self._lengths):
            self.collect(index + self._round, found, with_values)
        return self._cursor_after(index)

    def write_scan(self, cursor: int, count: int, reply: ReplyBuffer, with_values: bool) -> None:
        """Append the reply of a scan from `cursor` on, with at least `count` keys unless the scan ends.

        Both the cursor and the length of the array come before the keys, so a first pass only counts.
        """
        first: i64 = cursor & int(self._round - 1)
        wanted: i64 = min(count, int(self.size) + 1)
        lengths = self._lengths
        following = first
        found: i64 = 0
        while True:
            PROGRESS.step()
            found += i64(lengths[following])
            if following + self._round < len(lengths):
                found += i64(lengths[following + self._round])
            following = self._cursor_after(following)
            if following == 0 or found >= wanted:
                break
        reply.array(2)
        reply.bulk_integer(following)
        reply.array(2 * found if with_values else found)
        index = first
        while True:
            PROGRESS.step()
            self._write_bucket(index, reply, True, with_values)
            if index + self._round < len(lengths):
                self._write_bucket(index + self._round, reply, True, with_values)
            index = self._cursor_after(index)
            if index == following:
                return

    def _cursor_after(self, index: i64) -> i64:
        """Add one to an index with reversed bits."""
        bit = self._round >> 1
        while index & bit != 0:
            index ^= bit
            bit >>= 1
        return index | bit

    def random_key(self, random: Random) -> bytes:
        """Return a random key. The table must not be empty."""
        index, position = self._random_place(random)
        return self._key_at(index, position)

    def _random_place(self, random: Random) -> tuple[i64, i64]:
        """Return the bucket of a random key, and its position there."""
        PROGRESS.step()
        lengths = self._lengths
        largest = self._largest
        places = float(len(lengths) * largest)
        while True:
            place: i64 = int(random.random() * places)
            index, position = place // largest, place % largest
            if position < i64(lengths[index]):
                return index, position

    def random_keys(self, count: int, random: Random) -> list[bytes]:
        """Return `count` different random keys. There must be at least `count`."""
        if count * _LARGE_FRACTION > self.size:
            return draw_texts(random, self.keys(), count)
        sampled: dict[bytes, None] = {}
        while len(sampled) < count:
            PROGRESS.step()
            sampled[self.random_key(random)] = None
        return list(sampled)

    def keys(self) -> list[bytes]:
        return self._all(False)

    def pairs(self) -> list[bytes]:
        """Return key, value, key, value ... All values must be bytes."""
        return self._all(True)

    def copy(self) -> "Buckets":
        """Return a copy. Each page and each spill is copied when one of the two tables changes it."""
        other = Buckets()
        other.size = self.size
        other._pages = self._pages[:]
        self._owner = object()
        other._owner = object()
        other._lengths = self._lengths[:]
        other._round = self._round
        self._own = set()
        other._own = set()
        other._largest = self._largest
        other._examined = self._examined
        other._examined_largest = self._examined_largest
        other._packed_bytes = self._packed_bytes
        other._bytes = self._bytes
        return other

    def _all(self, with_values: bool) -> list[bytes]:
        found: list[bytes] = []
        for index in range(self.bucket_count()):
            PROGRESS.step()
            self.collect(index, found, with_values)
        return found

    def _key_at(self, index: i64, position: i64) -> bytes:
        spill = self._spill(index)
        if spill is not None:
            for key in spill:
                if position == 0:
                    return key
                position -= 1
        pack = self._pack(index)
        at, start = bucket_packs.seek(pack, position)
        return bucket_packs.key_at(pack, at, start)

    def _index(self, hashed: i64) -> i64:
        """Return the index of the bucket for a hash."""
        index = hashed & (2 * self._round - 1)
        return index if index < len(self._lengths) else index - self._round

    def _weight(self) -> i64:
        return self._packed_bytes + _KEY_WEIGHT * self.size

    def _is_sparse(self) -> bool:
        return self._weight() < _MERGE_WEIGHT * len(self._lengths) and len(self._lengths) > 1

    def _pack(self, index: i64) -> bytes:
        return self._pages[index >> _PAGE_BITS].packs[index & _PLACE_MASK]

    def _own_page(self, index: i64) -> Page:
        """Return the page of a bucket, which no other table shares."""
        page = self._pages[index >> _PAGE_BITS]
        if page.owner is not self._owner:
            page = page.copy(self._owner)
            self._pages[index >> _PAGE_BITS] = page
        return page

    def _store(self, index: i64, pack: bytes) -> None:
        packs = self._own_page(index).packs
        old = packs[index & _PLACE_MASK]
        self._packed_bytes += len(pack) - len(old)
        self._bytes += _value_bytes(pack) - _value_bytes(old)
        packs[index & _PLACE_MASK] = pack

    def _insert(self, hashed: i64, key: bytes, value: object) -> i64:
        """Add a key to its bucket, which lacks it. Return the new length of the bucket."""
        index = self._index(hashed)
        length = i64(self._lengths[index]) + 1
        if isinstance(value, bytes) and _is_short(key, value) and length <= ENTRIES_MAX:
            self._store(index, bucket_packs.added(self._pack(index), hashed, key, value))
        else:
            self._put_spilled(index, key, value)
        self._set_length(index, length)
        return length

    def _insert_packed(self, pack: bytes) -> None:
        """Insert the keys of a pack that was taken out of the table."""
        pairs: list[bytes] = []
        bucket_packs.collect(pack, pairs, True)
        for at in range(0, len(pairs), 2):
            self._insert(stable_hash(pairs[at]), pairs[at], pairs[at + 1])

    def _insert_spilled(self, spill: dict[bytes, object] | None) -> None:
        """Insert the keys of a spill that was taken out of the table."""
        if spill is not None:
            for key, value in spill.items():
                self._insert(stable_hash(key), key, value)

    def _spill(self, index: i64) -> dict[bytes, object] | None:
        spills = self._pages[index >> _PAGE_BITS].spills
        return spills[index & _PLACE_MASK] if spills else None

    def _set_spill(self, index: i64, spill: dict[bytes, object] | None) -> None:
        page = self._own_page(index)
        if not page.spills:
            page.spills = [None] * len(page.packs)
            self._bytes += REFERENCE_BYTES * len(page.packs)
        page.spills[index & _PLACE_MASK] = spill

    def _spilled(self, index: i64, key: bytes) -> object:
        """Return the value of a key in a spill, or None."""
        spill = self._spill(index)
        return None if spill is None else spill.get(key)

    def _own_spill(self, index: i64) -> dict[bytes, object]:
        """Return a spill that no other table shares, perhaps a new one. The caller counts its dict again."""
        spill = self._spill(index)
        own = self._own
        if spill is None:
            spill = {}
        else:
            self._bytes -= _dict_bytes(spill)
            if own is None or index in own:
                return spill
            spill = spill.copy()
        self._set_spill(index, spill)
        if own is not None:
            own.add(index)
        return spill

    def _put_spilled(self, index: i64, key: bytes, value: object) -> None:
        spill = self._own_spill(index)
        old = spill.get(key)
        spill[key] = value
        self._bytes += _dict_bytes(spill) + _value_bytes(value)
        self._bytes += bytes_object_size(key) if old is None else -_value_bytes(old)

    def _pop_spilled(self, index: i64, key: bytes) -> None:
        spill = self._own_spill(index)
        self._bytes -= bytes_object_size(key) + _value_bytes(spill[key])
        del spill[key]
        if not spill:
            self._set_spill(index, None)
            return
        size = _dict_bytes(spill)
        if size > _SMALL_DICT_BYTES + _BYTES_PER_KEY_MAX * len(spill):
            smaller = dict(spill.items())
            self._set_spill(index, smaller)
            size = _dict_bytes(smaller)
        self._bytes += size

    def _take_spill(self, index: i64) -> dict[bytes, object] | None:
        """Take the spill out of a bucket. The caller must not change it."""
        spill = self._spill(index)
        if spill is not None:
            self._set_spill(index, None)
            self._lengths[index] -= i32(len(spill))
            self._bytes -= _spill_bytes(spill)
        return spill

    def _split_bucket(self) -> None:
        """Add a bucket, and move the keys there that belong to it."""
        PROGRESS.step()
        last: i64 = len(self._lengths)
        index = last - self._round
        spill = self._take_spill(index)
        lower, upper, moved = bucket_packs.split(self._pack(index), self._round)
        if last & _PLACE_MASK == 0:
            self._pages.append(Page([], self._owner))
        page = self._own_page(last)
        page.packs.append(b"")
        if page.spills:
            page.spills.append(None)
            self._bytes += REFERENCE_BYTES
        self._lengths = append(self._lengths, 0)
        self._store(index, lower)
        self._store(last, upper)
        self._lengths[index] -= i32(moved)
        self._set_length(last, moved)
        if last + 1 == 2 * self._round:
            self._round *= 2
        self._insert_spilled(spill)
        self._examine_bucket()

    def _merge_buckets(self) -> None:
        """Undo the last split."""
        PROGRESS.step()
        last: i64 = len(self._lengths) - 1
        if last < self._round:
            self._round >>= 1
        index = last - self._round
        spill = self._take_spill(last)
        pack = self._pack(last)
        self._store(last, b"")
        page = self._own_page(last)
        page.packs.pop()
        if page.spills:
            page.spills.pop()
            self._bytes -= REFERENCE_BYTES
        if not page.packs:
            self._pages.pop()
        moved = i64(self._lengths[last])
        self._lengths, _ = pop(self._lengths)
        length = i64(self._lengths[index]) + moved
        if length <= ENTRIES_MAX:
            self._store(index, bucket_packs.joined(self._pack(index), pack, moved))
            self._set_length(index, length)
        else:
            self._insert_packed(pack)
        self._insert_spilled(spill)

    def _set_length(self, index: i64, length: i64) -> None:
        """Record that a bucket has grown, and raise the bounds."""
        self._lengths[index] = i32(length)
        if length > self._examined_largest:
            self._examined_largest = length
            self._largest = max(self._largest, length)

    def _examine_bucket(self) -> None:
        """Examine the next bucket, to lower the bound after all of them."""
        if self._examined >= len(self._lengths):
            self._largest = self._examined_largest
            self._examined = 0
            self._examined_largest = 0
        self._examined_largest = max(self._examined_largest, i64(self._lengths[self._examined]))
        self._examined += 1


def _is_short(key: bytes, value: bytes) -> bool:
    return len(key) + len(value) <= ENTRY_MAX_BYTES


def _dict_bytes(spill: dict[bytes, object]) -> i64:
    # sys.getsizeof() is several times slower.
    return spill.__sizeof__() + _DICT_HEADER_BYTES


def _spill_bytes(spill: dict[bytes, object]) -> i64:
    """Return the memory of a spill with its keys and values."""
    total = _dict_bytes(spill)
    for key, value in spill.items():
        total += bytes_object_size(key) + _value_bytes(value)
    return total


def _value_bytes(value: object) -> i64:
    if not isinstance(value, bytes):
        return NUMBER_BYTES
    # Python has only one empty string.
    return bytes_object_size(value) if len(value) != 0 else 0
