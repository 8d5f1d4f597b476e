"""The scores of a large sorted set by member, in a hash table (buckets.py).

The table packs a short member with the eight bytes of its score. The score of a long member is a float, which makes
the table keep the member as an object. So the order (ranked_blocks.py) can share that object.
"""

from typing import Final, cast

from librt.strings import BytesWriter, read_f64_le, write_f64_le
from librt.vecs import append, vec
from mypy_extensions import i64

from trivet_node.values.bucket_packs import ENTRIES_MAX, HEAD_BYTES, write_head
from trivet_node.values.buckets import Buckets
from trivet_node.values.hashing import stable_hash
from trivet_node.values.progress import PROGRESS
from trivet_node.values.ranked_blocks import PACKED_MAX_BYTES

_SCORE_BYTES: Final = 8


def as_stored(member: bytes, score: float) -> object:
    """Return a score as a value of the table."""
    if len(member) > PACKED_MAX_BYTES:
        return score
    out = BytesWriter()
    write_f64_le(out, score)
    return out.getvalue()


def as_score(stored: object) -> float:
    return read_f64_le(stored, 0) if isinstance(stored, bytes) else cast(float, stored)


def table_of(items: list[tuple[bytes, float]]) -> Buckets:
    """Return a table of members with their scores. A repeated member gets one of its scores.

    Each put() would copy a pack. Here the items are first chained by bucket, and then each pack is written once.
    """
    hashes = vec[i64](capacity=len(items))
    packed_bytes: i64 = 0
    for member, _score in items:
        PROGRESS.step()
        hashes = append(hashes, stable_hash(member))
        if len(member) <= PACKED_MAX_BYTES:
            packed_bytes += HEAD_BYTES + _SCORE_BYTES + len(member)
    table = Buckets()
    table.make_buckets(len(items), packed_bytes)
    # The last item of each bucket, and the one before each item in its bucket. -1 ends a chain.
    last = vec[i64]([-1] * int(table.bucket_count()))
    before = vec[i64](capacity=len(items))
    for hashed in hashes:
        PROGRESS.step()
        index = table.index_of(hashed)
        before = append(before, last[index])
        last[index] = len(before) - 1
    left_out: list[tuple[bytes, float]] = []
    for index in range(table.bucket_count()):
        chain = vec[i64](capacity=ENTRIES_MAX)
        number = last[index]
        while number >= 0:
            PROGRESS.step()
            chain = append(chain, number)
            number = before[number]
        _fill_bucket(table, items, hashes, chain, left_out)
    for member, score in left_out:
        PROGRESS.step()
        table.put(member, as_stored(member, score))
    table.trim()
    return table


def _fill_bucket(
    table: Buckets,
    items: list[tuple[bytes, float]],
    hashes: vec[i64],
    chain: vec[i64],
    left_out: list[tuple[bytes, float]],
) -> None:
    """Store the items with the numbers in `chain`, which belong to one empty bucket.

    A short member goes to `left_out` if the pack is full, or if it may be a repetition because its hash is one.
    """
    if len(chain) == 0:
        return
    pack = BytesWriter()
    spill: dict[bytes, object] = {}
    packed = vec[i64](capacity=ENTRIES_MAX)
    packed_hashes = vec[i64](capacity=ENTRIES_MAX)
    for number in chain:
        PROGRESS.step()
        member, score = items[number]
        hashed = hashes[number]
        if len(member) > PACKED_MAX_BYTES:
            spill[member] = score
        elif len(packed) == ENTRIES_MAX or hashed in packed_hashes:
            left_out.append((member, score))
        else:
            write_head(pack, hashed, len(member), _SCORE_BYTES)
            packed = append(packed, number)
            packed_hashes = append(packed_hashes, hashed)
    # The entries of a pack are in the reverse order of their heads.
    position: i64 = len(packed)
    while position > 0:
        position -= 1
        member, score = items[packed[position]]
        pack.write(member)
        write_f64_le(pack, score)
    table.fill_bucket(table.index_of(hashes[chain[0]]), pack.getvalue(), len(packed), spill)
