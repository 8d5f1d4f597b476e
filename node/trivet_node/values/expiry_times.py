"""Expiry times by name, with fast access to the earliest ones.

A hash has such a map of its expiring fields, and a database one of its hashes with expiring fields.

Names are spread over buckets by linear hashing, as in buckets.py. A bucket is one `bytes` object with about
_MEAN_NAMES entries, the earliest first. So a name needs about twelve bytes beyond its text, and copies share buckets.

    <time: 48 bits, part of the hash: 7 bits, length of the name: 8 bits> name      one little-endian number
    <the same with the length 255> <length: 4 bytes> name

The buckets also form a binary tree: the children of bucket i are 2i + 1 and 2i + 2. Each knows the earliest time at
and below it. So a change costs one bucket and one path of the tree. The hash is the same in every process, so that
simulations repeat: a client that constructs many colliding names makes their bucket large. (Redis: ebuckets.c.)
"""

from typing import Final, cast, final

from librt.strings import BytesWriter, read_i32_le, read_i64_le, write_i32_le, write_i64_le
from librt.vecs import append, pop, vec
from mypy_extensions import i32, i64, mypyc_attr

from trivet_node.values.allocation import LIST_BYTES, REFERENCE_BYTES, bytes_object_size, instance_bytes
from trivet_node.values.hashing import stable_hash
from trivet_node.values.listpack import has_at
from trivet_node.values.progress import PROGRESS

NO_EXPIRY: Final = -1
# Later than all expiry times.
NEVER_MS: Final = 2**62
_TIME_SHIFT: Final = 15
_TIME_END_MS: Final = 2**48
# The bits below the time. A search compares these before it compares a name.
_MARK_BITS: Final = 0x7FFF
_HASH_BITS: Final = 0x7F00
_LONG_NAME: Final = 255
_NUMBER_BYTES: Final = 8
_LONG_HEAD_BYTES: Final = 12
# The average number of names in a bucket above which one is split, and below which two are merged.
_MEAN_NAMES: Final = 16
_SPARSE_MEAN_NAMES: Final = 4
# A bucket's places in the list and in the tree, and the header of the tree's array.
_BUCKET_BYTES: Final = REFERENCE_BYTES + 2 * _NUMBER_BYTES
_TREE_BYTES: Final = 32


@final
@mypyc_attr(acyclic=True)
class ExpiryTimes:
    """Expiry times by name, in milliseconds from 0 to before 2**48."""

    def __init__(self) -> None:
        self._size: i64 = 0
        self._buckets: list[bytes] = [b""]
        # Two times for each bucket: its own earliest, and the earliest of it and all buckets below it.
        self._tree: vec[i64] = vec[i64]([NEVER_MS, NEVER_MS])
        # The largest power of two that is not above the number of buckets.
        self._round: i64 = 1
        self._bytes: i64 = bytes_object_size(b"") + _BUCKET_BYTES

    def __len__(self) -> int:
        return int(self._size)

    def memory_bytes(self) -> i64:
        return _OBJECT_BYTES + self._bytes

    def recount_bytes(self) -> i64:
        """Return what memory_bytes() must be, by visiting every bucket."""
        return _OBJECT_BYTES + sum([int(bytes_object_size(bucket)) + _BUCKET_BYTES for bucket in self._buckets])

    def get(self, name: bytes) -> int:
        """Return the expiry time of `name`, or NO_EXPIRY."""
        if self._size == 0:
            return NO_EXPIRY
        hashed = stable_hash(name)
        bucket = self._buckets[self._index(hashed)]
        at = _find(bucket, _mark(hashed, name), name)
        return NO_EXPIRY if at < 0 else int(_time_ms(bucket, at))

    def put(self, name: bytes, expires_at_ms: i64) -> None:
        """Set or replace the expiry time of `name`."""
        assert 0 <= expires_at_ms < _TIME_END_MS
        hashed = stable_hash(name)
        index, mark = self._index(hashed), _mark(hashed, name)
        bucket = self._buckets[index]
        at = _find(bucket, mark, name)
        if at < 0:
            self._size += 1
        elif _time_ms(bucket, at) == expires_at_ms:
            return
        else:
            bucket = _without(bucket, at)
        at = _first_from(bucket, expires_at_ms + 1)
        out = BytesWriter()
        write_i64_le(out, expires_at_ms << _TIME_SHIFT | mark)
        if len(name) >= _LONG_NAME:
            write_i32_le(out, i32(len(name)))
        self._store(index, b"%b%b%b%b" % (bucket[:at], out.getvalue(), name, bucket[at:]))
        if self._size > _MEAN_NAMES * len(self._buckets):
            self._split()

    def drop(self, name: bytes) -> bool:
        """Remove the expiry time of `name`. Return whether it had one."""
        if self._size == 0:
            return False
        hashed = stable_hash(name)
        index = self._index(hashed)
        bucket = self._buckets[index]
        at = _find(bucket, _mark(hashed, name), name)
        if at < 0:
            return False
        self._size -= 1
        self._store(index, _without(bucket, at))
        self._shrink()
        return True

    def first_ms(self) -> int:
        """Return the earliest expiry time, or NEVER_MS."""
        return int(self._tree[1])

    def has_due(self, now_ms: i64) -> bool:
        """Return whether any expiry time is before `now_ms`."""
        return self._tree[1] < now_ms

    def first_name(self) -> bytes:
        """Return the name with the earliest expiry time. There must be one."""
        return _name(self._buckets[self._earliest_index()], 0)

    def all_due(self, now_ms: i64) -> bool:
        """Return whether all expiry times are before `now_ms`. Of the later ones, this reads only one."""
        return all(_first_from(bucket, now_ms) == len(bucket) for bucket in self._buckets)

    def due(self, now_ms: i64) -> list[bytes]:
        """Return the names with an expiry time before `now_ms`, in any order."""
        found: list[bytes] = []
        indexes = [0]
        while indexes:
            index: i64 = indexes.pop()
            if index < len(self._buckets) and self._tree[2 * index + 1] < now_ms:
                PROGRESS.step()
                _read_due(self._buckets[index], now_ms, self._size, found)
                indexes += [2 * int(index) + 1, 2 * int(index) + 2]
        return found

    def take_due(self, now_ms: i64, limit: i64) -> list[bytes]:
        """Remove and return up to `limit` names with an expiry time before `now_ms`, beginning with the earliest."""
        found: list[bytes] = []
        while len(found) < limit and self.has_due(now_ms):
            index = self._earliest_index()
            bucket = self._buckets[index]
            self._store(index, bucket[_read_due(bucket, now_ms, limit, found) :])
        self._size -= len(found)
        self._shrink()
        return found

    def copy(self) -> "ExpiryTimes":
        other = ExpiryTimes()
        other._size, other._round, other._bytes = self._size, self._round, self._bytes
        other._buckets, other._tree = self._buckets[:], self._tree[:]
        return other

    def part_lists(self) -> list[list[object]]:
        """Return the lists that contain the parts of the map, for lazy freeing."""
        return [cast("list[object]", self._buckets)]

    def _index(self, hashed: i64) -> i64:
        index = hashed & (2 * self._round - 1)
        return index if index < len(self._buckets) else index - self._round

    def _earliest_index(self) -> i64:
        tree = self._tree
        earliest_ms = tree[1]
        index: i64 = 0
        while tree[2 * index] != earliest_ms:
            index = 2 * index + 1
            if tree[2 * index + 1] != earliest_ms:
                index += 1
        return index

    def _store(self, index: i64, bucket: bytes) -> None:
        """Replace a bucket, and update the tree above it."""
        self._bytes += bytes_object_size(bucket) - bytes_object_size(self._buckets[index])
        self._buckets[index] = bucket
        tree = self._tree
        tree[2 * index] = _time_ms(bucket, 0) if bucket else NEVER_MS
        end: i64 = len(tree)
        while index >= 0:
            earliest_ms = tree[2 * index]
            left = 4 * index + 3
            if left < end:
                earliest_ms = min(earliest_ms, tree[left])
            if left + 2 < end:
                earliest_ms = min(earliest_ms, tree[left + 2])
            if tree[2 * index + 1] == earliest_ms:
                return
            tree[2 * index + 1] = earliest_ms
            index = (index - 1) >> 1

    def _split(self) -> None:
        """Add a bucket, and move the names there that belong to it."""
        PROGRESS.step()
        count: i64 = len(self._buckets)
        bucket = self._buckets[count - self._round]
        staying, moving = BytesWriter(), BytesWriter()
        at: i64 = 0
        while at < len(bucket):
            behind = _after(bucket, at)
            (moving if stable_hash(_name(bucket, at)) & self._round != 0 else staying).write(bucket[at:behind])
            at = behind
        self._buckets.append(b"")
        self._tree = append(append(self._tree, NEVER_MS), NEVER_MS)
        self._bytes += bytes_object_size(b"") + _BUCKET_BYTES
        self._store(count, moving.getvalue())
        self._store(count - self._round, staying.getvalue())
        if count + 1 == 2 * self._round:
            self._round *= 2

    def _shrink(self) -> None:
        """Undo the last splits while there are few names."""
        while len(self._buckets) > 1 and self._size < _SPARSE_MEAN_NAMES * len(self._buckets):
            last: i64 = len(self._buckets) - 1
            if last < self._round:
                self._round >>= 1
            self._store(last - self._round, _merged(self._buckets[last - self._round], self._buckets[last]))
            self._store(last, b"")
            self._bytes -= bytes_object_size(self._buckets.pop()) + _BUCKET_BYTES
            self._tree, _ = pop(self._tree)
            self._tree, _ = pop(self._tree)


_OBJECT_BYTES: Final = instance_bytes(ExpiryTimes()) + LIST_BYTES + _TREE_BYTES


def _mark(hashed: i64, name: bytes) -> i64:
    length: i64 = len(name)
    return hashed >> 40 & _HASH_BITS | min(length, i64(_LONG_NAME))


def _time_ms(bucket: bytes, at: i64) -> i64:
    return read_i64_le(bucket, at) >> _TIME_SHIFT


def _name_at(bucket: bytes, at: i64) -> i64:
    return at + (_LONG_HEAD_BYTES if bucket[at] == _LONG_NAME else _NUMBER_BYTES)


def _after(bucket: bytes, at: i64) -> i64:
    length: i64 = bucket[at]
    if length == _LONG_NAME:
        return at + _LONG_HEAD_BYTES + i64(read_i32_le(bucket, at + _NUMBER_BYTES))
    return at + _NUMBER_BYTES + length


def _name(bucket: bytes, at: i64) -> bytes:
    return bucket[_name_at(bucket, at) : _after(bucket, at)]


def _find(bucket: bytes, mark: i64, name: bytes) -> i64:
    """Return the position of the entry for `name`, or -1."""
    at: i64 = 0
    while at < len(bucket):
        behind = _after(bucket, at)
        if read_i64_le(bucket, at) & _MARK_BITS == mark:
            start = _name_at(bucket, at)
            if behind - start == len(name) and has_at(bucket, start, name):
                return at
        at = behind
    return -1


def _first_from(bucket: bytes, time_ms: i64) -> i64:
    """Return the position of the first entry that is not before `time_ms`, or the length of the bucket."""
    at: i64 = 0
    while at < len(bucket) and _time_ms(bucket, at) < time_ms:
        at = _after(bucket, at)
    return at


def _read_due(bucket: bytes, now_ms: i64, limit: i64, found: list[bytes]) -> i64:
    """Append the names before `now_ms`, until `found` has `limit`. Return the position behind them."""
    at: i64 = 0
    while at < len(bucket) and len(found) < limit and _time_ms(bucket, at) < now_ms:
        found.append(_name(bucket, at))
        at = _after(bucket, at)
    return at


def _without(bucket: bytes, at: i64) -> bytes:
    return bucket[:at] + bucket[_after(bucket, at) :]


def _merged(one: bytes, other: bytes) -> bytes:
    out = BytesWriter()
    while other:
        at = _first_from(one, _time_ms(other, 0) + 1)
        out.write(one[:at])
        one, other = other, one[at:]
    out.write(one)
    return out.getvalue()
