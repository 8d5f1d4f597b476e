"""Hashes with expiring fields.

An ExpiringHash contains a plain Hash with all fields, and the expiry times of the fields that expire. It replaces the
Hash of a key when the first field gets an expiry time. When no field has one any more, the plain Hash replaces it
again. So other hashes need no extra memory, and most commands work on the plain Hash.

An expired field is invisible to clients, even before it is deleted:

- A command that reads named fields gets the plain Hash, or a copy without the expired ones.
- A command that reads all fields gets the plain Hash and the set of expired fields to skip.
- A command that writes first deletes the expired ones among its fields (expire_fields()). A primary propagates
  that as HDEL, so the command has the same effect on its replicas.
- Active expiry deletes the others, on a primary only. Until then HLEN counts them, and the key exists.

For commands from the primary, no field is expired, because the primary decides. (Redis: t_hash.c "Hash Field
Expiration".)
"""

from typing import Final, final

from librt.random import Random
from mypy_extensions import i64, mypyc_attr

from trivet_node.values.allocation import instance_bytes
from trivet_node.values.buckets import Buckets
from trivet_node.values.digests import HASH_TYPE, hash_of, hash_of_digest, mix_pair, mix_type
from trivet_node.values.draws import draw_texts
from trivet_node.values.expiry_times import NO_EXPIRY, ExpiryTimes
from trivet_node.values.hashes import NO_FIELDS, Hash
from trivet_node.values.progress import with_progress
from trivet_node.values.value import NOT_PACKED, TypeName, Value

# Commands refuse later expiry times. (Redis: HFE_MAX_ABS_TIME_MSEC.)
FIELD_EXPIRY_MAX_MS: Final = 2**46 - 1
# After this many failed samples, plus one for each good one, sample from a list of the valid fields.
_FAILED_SAMPLES_MAX: Final = 50
# For more than a third of all fields, sample from a list at once.
_LARGE_FRACTION: Final = 3
# A database also lists each expiring hash by its earliest time.
_INDEX_ENTRY_BYTES: Final = 128
_FIELD_EXPIRES_HASH: Final = hash_of(b"!!hexpire!!")


@final
@mypyc_attr(acyclic=True)
class ExpiringHash(Value):
    """A hash and the expiry times of its fields, in Unix milliseconds. Only existing fields have one."""

    def __init__(self, hashed: Hash) -> None:
        self.hash: Hash = hashed
        self.expiry_times: ExpiryTimes = ExpiryTimes()

    def __len__(self) -> int:
        """Return the number of fields, including expired ones."""
        return len(self.hash)

    def type_name(self) -> TypeName:
        return b"hash"

    def encoding(self) -> bytes:
        return b"listpackex" if self.hash.buckets is None else b"hashtable"

    def copy(self) -> "ExpiringHash":
        other = ExpiringHash(self.hash.copy())
        other.expiry_times = self.expiry_times.copy()
        return other

    def memory_bytes(self) -> i64:
        return _EXPIRING_HASH_BYTES + self.hash.memory_bytes() + self.expiry_times.memory_bytes()

    def recount_bytes(self) -> i64:
        return _EXPIRING_HASH_BYTES + self.hash.recount_bytes() + self.expiry_times.recount_bytes()

    def part_lists(self) -> list[list[object]]:
        return self.expiry_times.part_lists() + self.hash.part_lists()

    def packed(self) -> tuple[i64, bytes]:
        return NOT_PACKED, b""

    def digest(self, start: int) -> int:
        found = mix_type(start, HASH_TYPE)
        pairs = self.hash.pairs()
        for index in range(0, len(pairs), 2):
            mark = 0 if self.expiry_times.get(pairs[index]) == NO_EXPIRY else _FIELD_EXPIRES_HASH
            found ^= hash_of_digest(mix_pair(pairs[index], pairs[index + 1]) ^ mark)
        return found

    def is_expired(self, field: bytes, now_ms: int) -> bool:
        return 0 <= self.expiry_times.get(field) < now_ms

    def expired_among(self, fields: list[bytes], now_ms: int) -> list[bytes]:
        """Return the expired fields among `fields`, without repeats."""
        if not self.expiry_times.has_due(now_ms):
            return []
        return list(dict.fromkeys([field for field in with_progress(fields) if self.is_expired(field, now_ms)]))

    def expired_fields(self, now_ms: int) -> frozenset[bytes]:
        """Return all expired fields."""
        if not self.expiry_times.has_due(now_ms):
            return NO_FIELDS
        return frozenset(self.expiry_times.due(now_ms))

    def all_expired(self, now_ms: int) -> bool:
        """Return whether all fields have expired."""
        return len(self.expiry_times) == len(self.hash) and self.expiry_times.all_due(now_ms)

    def sample_with_repeats(self, count: int, now_ms: int, random: Random) -> list[bytes]:
        """Return `count` random fields that have not expired, possibly with repeats. There must be one."""
        if self.expiry_times.first_ms() >= now_ms:
            return self.hash.sample_with_repeats(count, random)
        sampled = self._sample_individually(count, now_ms, random, None)
        if len(sampled) < count:
            fields = self.hash.fields(self.expired_fields(now_ms))
            sampled += [fields[random.randrange(len(fields))] for _ in with_progress(range(count - len(sampled)))]
        return sampled

    def random_fields(self, count: int, now_ms: int, random: Random) -> list[bytes]:
        """Return `count` different random fields that have not expired, or all if there are fewer."""
        if self.expiry_times.first_ms() >= now_ms:
            return self.hash.random_fields(count, random)
        if count * _LARGE_FRACTION <= len(self.hash):
            sampled = self._sample_individually(count, now_ms, random, set())
            if len(sampled) == count:
                return sampled
        fields = self.hash.fields(self.expired_fields(now_ms))
        return fields if count >= len(fields) else draw_texts(random, fields, count)

    def _sample_individually(
        self, count: int, now_ms: int, random: Random, sampled_before: set[bytes] | None
    ) -> list[bytes]:
        """Sample one field at a time. Try again if it has expired, or is in `sampled_before`, which is updated.

        Return fewer than `count` fields after too many failures. Return none for a listpack, because each sample would
        read all of it. The failures do not depend on which fields were sampled, so the result is still random.
        """
        sampled: list[bytes] = []
        if self.hash.buckets is None:
            return sampled
        failed = 0
        while len(sampled) < count and failed <= _FAILED_SAMPLES_MAX + len(sampled):
            field = self.hash.random_field(random)
            if self.is_expired(field, now_ms) or (sampled_before is not None and field in sampled_before):
                failed += 1
                continue
            sampled.append(field)
            if sampled_before is not None:
                sampled_before.add(field)
        return sampled

    def without_expired(self, fields: list[bytes], now_ms: int) -> Hash:
        """Return a hash for reading `fields`, without the expired ones."""
        past = self.expired_among(fields, now_ms)
        if not past:
            return self.hash
        found = Hash()
        found.buckets = Buckets()
        for field in set(fields).difference(past):
            value = self.hash.get(field)
            if value is not None:
                found.buckets.put(field, value)
        return found

    def remove(self, field: bytes) -> bool:
        """Remove `field` and its expiry time. Return whether it existed."""
        self.expiry_times.drop(field)
        return self.hash.remove(field)


_EXPIRING_HASH_BYTES: Final = instance_bytes(ExpiringHash(Hash())) + _INDEX_ENTRY_BYTES
