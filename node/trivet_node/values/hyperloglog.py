"""HyperLogLog: estimates the number of different elements, with a standard error of 0.81 %, in at most 12 KiB.

Each element is hashed to 64 bits. The last 14 bits select one of 16384 registers. The other bits begin with a run of
zeros; its length plus 1 is stored in the register if it is larger. Ertl's formula computes the estimate from the
histogram of the registers.

A sketch is a `bytearray` in Redis' layout:

    HYLL | encoding, 3 unused bytes | the last estimate, 8 bytes, little-endian | registers

The highest bit of the estimate marks it as out of date. Registers have two encodings. Dense: 6 bits each, from the
lowest bit of the first byte on. Sparse: runs of equal registers,

    00xxxxxx            ZERO    1 to 64 registers of 0
    01xxxxxx yyyyyyyy   XZERO   1 to 16384 registers of 0
    1vvvvvxx            VAL     1 to 4 registers of 1 to 32

A new sketch is sparse. It becomes dense if it would be too long, or a register too large.
(Redis: hyperloglog.c; Ertl, "New cardinality estimation algorithms for HyperLogLog sketches", arXiv:1702.01284.)
"""

import math
from typing import Final, final

from librt.strings import BytesWriter, read_i32_le, read_i64_le, write_i64_le
from librt.vecs import vec
from mypy_extensions import i64

from trivet_node.values.progress import PROGRESS

REGISTERS: Final = 16384
# The largest value of a register: the hash has 50 bits besides those that select the register.
LARGEST_REGISTER: Final = 51
_LOW_32: Final = 0xFFFFFFFF

_H: Final = 72
_Y: Final = 89
_L: Final = 76
_DENSE: Final = 0
_SPARSE: Final = 1
_ENCODING_AT: Final = 4
_ESTIMATE_AT: Final = 8
_HEADER_BYTES: Final = 16
_OUT_OF_DATE: Final = 0x80
_DENSE_BYTES: Final = _HEADER_BYTES + REGISTERS * 6 // 8

_LONGEST_ZERO: Final = 64
_LONGEST_VALUE: Final = 4
_LARGEST_SPARSE: Final = 32
# After a change, this many runs are checked for equal neighbors, from the one before the change on.
_MERGED_RUNS_MAX: Final = 5

# 0.5 / ln 2.
_ALPHA: Final = 0.721347520444481703680
# The result if the estimate exceeds 64 bits, as in Redis.
_BEYOND: Final = 2**63
# Eight registers are handled at once: as the bytes of a word, or as the six bytes that they have in a dense sketch.
_WORD_BYTES: Final = 8
_PACKED_WORD_BYTES: Final = 6
_TOP_BITS: Final = 0x820820820820
_BYTES: Final[list[bytes]] = [bytes([byte]) for byte in range(256)]
_ALL_ZERO: Final = bytes(REGISTERS)
_ZERO_WORDS: Final[vec[i64]] = vec[i64]([0] * (REGISTERS // _WORD_BYTES))
_NO_COUNTS: Final[vec[i64]] = vec[i64]([0] * 64)
_EMPTY_SKETCH: Final = b"HYLL" + bytes([_SPARSE]) + bytes(_HEADER_BYTES - _ENCODING_AT - 1) + b"\x7f\xff"
# The weight of a register is 2**-value in units of 2**-32, shifted by this many bits; or 1 if the register is zero.
# So one sum has both numbers that the estimate needs.
_WEIGHT_SHIFT: Final = 16
_ZEROS_MASK: Final = 0xFFFF
_WEIGHT_UNIT: Final = 2.0**-32

# What an attempt to raise a register of a sparse sketch has found.
_INVALID: Final = -1
_UNCHANGED: Final = 0
_CHANGED: Final = 1
_NEEDS_DENSE: Final = 2

# A run of a sparse sketch: its position, and its first register.
_Run = tuple[i64, i64]


def new_sketch() -> bytearray:
    """Return an empty sketch: sparse, with one XZERO."""
    return bytearray(_EMPTY_SKETCH)


def is_sketch(text: bytes | bytearray) -> bool:
    """Return whether a string has the header and length of a sketch. (Redis: isHLLObjectOrReply.)"""
    length = len(text)
    if length < _HEADER_BYTES or not _has_magic(text):
        return False
    encoding: i64 = text[_ENCODING_AT]
    return encoding == _SPARSE or (encoding == _DENSE and length == _DENSE_BYTES)


def _has_magic(text: bytes | bytearray) -> bool:
    """Return whether a string begins with HYLL. bytearray.startswith() would take longer than the rest of PFADD."""
    return text[0] == _H and text[1] == _Y and text[2] == _L and text[3] == _L


def is_dense(sketch: bytes | bytearray) -> bool:
    return sketch[_ENCODING_AT] == _DENSE


def add(sketch: bytearray, elements: list[bytes], first: i64, sparse_max_bytes: int) -> i64:
    """Add the elements from index `first` on. Return how many have changed a register, or -1 if the sketch is invalid.

    A sparse sketch that would exceed `sparse_max_bytes` becomes dense. An invalid one keeps the earlier changes.
    """
    changes: i64 = 0
    outcome: i64 = _UNCHANGED
    if not is_dense(sketch):
        # Compiled code reads and joins bytes much faster than a bytearray.
        text = bytes(sketch)
        while first < len(elements):
            PROGRESS.step()
            index, value = _register_of(elements[first])
            outcome, text, _ = _raise_sparse(text, index, value, sparse_max_bytes, (_HEADER_BYTES, 0))
            if outcome in (_INVALID, _NEEDS_DENSE):
                break
            changes += outcome
            first += 1
        if changes != 0:
            # Compiled code makes a bytearray from a slice directly. Python would convert the bytes by a slow call.
            sketch[:] = bytearray(text[:])
        if outcome == _NEEDS_DENSE and not make_dense(sketch):
            outcome = _INVALID
    while first < len(elements) and outcome != _INVALID:
        PROGRESS.step()
        index, value = _register_of(elements[first])
        changes += i64(_raise_dense(sketch, index, value))
        first += 1
    if changes != 0:
        invalidate_estimate(sketch)
    return -1 if outcome == _INVALID else changes


def _register_of(element: bytes) -> tuple[i64, i64]:
    """Return the index of an element's register, and the value that the register must at least have."""
    high, low = _hash(element)
    # The hash without the bits that select the register, and a one that ends the run.
    rest: i64 = (high << 18) | (low >> 14) | (1 << 50)
    length: i64 = 1
    while rest & 1 == 0:
        rest >>= 1
        length += 1
    return low & (REGISTERS - 1), length


def raise_registers(sketch: bytearray, registers: bytes, sparse_max_bytes: int) -> None:
    """Raise the registers of a sketch to `registers`, none of which is smaller than the old one.

    A sparse sketch is changed register by register, because its bytes depend on the order. (Redis: pfmergeCommand.)
    """
    if not is_dense(sketch):
        _raise_each(sketch, registers, sparse_max_bytes)
    if sketch[_ENCODING_AT] == _DENSE:
        sketch[_HEADER_BYTES:] = _packed(registers)


def invalidate_estimate(sketch: bytearray) -> None:
    """Mark the last estimate as out of date."""
    sketch[_HEADER_BYTES - 1] |= _OUT_OF_DATE


def last_estimate(sketch: bytearray) -> int:
    """Return the last estimate, or -1 if it is out of date."""
    if sketch[_HEADER_BYTES - 1] & _OUT_OF_DATE != 0:
        return -1
    return int.from_bytes(sketch[_ESTIMATE_AT:_HEADER_BYTES], "little")


def store_estimate(sketch: bytearray, estimate: int) -> None:
    sketch[_ESTIMATE_AT:_HEADER_BYTES] = estimate.to_bytes(8, "little")


def make_dense(sketch: bytearray) -> bool:
    """Convert a sketch to the dense encoding. Return False if it is invalid."""
    if sketch[_ENCODING_AT] == _DENSE:
        return True
    registers = read_registers(sketch)
    if registers is None:
        return False
    sketch[_HEADER_BYTES:] = _packed(registers)
    sketch[_ENCODING_AT] = _DENSE
    return True


def read_registers(sketch: bytes | bytearray) -> bytes | None:
    """Return the registers, one byte each; None if the sketch is invalid."""
    union = Union()
    return union.registers() if union.add(sketch) else None


@final
class Union:
    """The largest value of each register in some sketches. A word has eight registers, packed as in a dense sketch."""

    def __init__(self) -> None:
        self.has_dense: bool = False
        self._words: vec[i64] = _ZERO_WORDS[:]

    def add(self, sketch: bytes | bytearray) -> bool:
        """Return False if the sketch is invalid."""
        text = bytes(sketch)
        if not is_dense(text):
            return self._add_sparse(text)
        self.has_dense = True
        words = self._words
        tops: i64 = _TOP_BITS
        lows: i64 = 0x7DF7DF7DF7DF
        at: i64 = _HEADER_BYTES + _PACKED_WORD_BYTES - _WORD_BYTES
        for place in range(len(words)):
            old = words[place]
            new = read_i64_le(text, at) >> 16
            differing = old ^ new
            # Each register has its top bit set here if the old one is not smaller: first by the five lower bits alone.
            kept = (old | tops) - (new & lows)
            kept = (kept ^ (kept ^ old) & differing) & tops
            # The last term has all bits of the registers that are not kept.
            words[place] = old ^ differing & ((tops | lows) - (kept << 1) + (kept >> 5))
            at += _PACKED_WORD_BYTES
        return True

    def _add_sparse(self, text: bytes) -> bool:
        words = self._words
        index: i64 = 0
        at: i64 = _HEADER_BYTES
        end: i64 = len(text)
        while at < end:
            first: i64 = text[at]
            stop = index + _run_length(text, at)
            if stop > REGISTERS:
                return False
            while first >= 0x80 and index < stop:
                shift = (index & 7) * 6
                growth = _value_of(first) - (words[index >> 3] >> shift & 63)
                words[index >> 3] += max(growth, i64(0)) << shift
                index += 1
            index = stop
            at += _run_bytes(first)
        return index == REGISTERS

    def estimate(self) -> int:
        """Return the estimated number of elements, in the way of estimate_of()."""
        weight: i64 = 0
        seen: i64 = 0
        for word in self._words:
            seen |= word
            weight += _word_weight(word)
        return _estimate_by_weight(weight) if seen & _TOP_BITS == 0 else estimate(self.registers())

    def registers(self) -> bytes:
        """Return the registers, one byte each."""
        writer = BytesWriter()
        for packed in self._words:
            word = (packed & 0xFFFFFF) | (packed << 8 & 0x00FFFFFF00000000)
            word = (word & 0x00000FFF00000FFF) | (word << 4 & 0x0FFF00000FFF0000)
            write_i64_le(writer, (word & 0x003F003F003F003F) | (word << 2 & 0x3F003F003F003F00))
        return writer.getvalue()


def estimate(registers: bytes) -> int:
    """Return the estimated number of elements."""
    histogram = _histogram(registers)
    total = float(REGISTERS)
    harmonic = total * _tau((total - float(histogram[LARGEST_REGISTER])) / total)
    for value in range(LARGEST_REGISTER - 1, 0, -1):
        harmonic += float(histogram[value])
        harmonic *= 0.5
    return _estimate(harmonic, histogram[0])


def estimate_of(sketch: bytearray) -> int:
    """Return the estimated number of elements in a sketch, or -1 if it is invalid.

    Up to a value of 32, which needs billions of elements, the sum in estimate() has no rounding errors. So a sum of
    weights gives the same result, and is several times faster than a histogram.
    """
    text = bytes(sketch)
    weight = _dense_weight(text) if is_dense(text) else _sparse_weight(text)
    if weight < 0:
        registers = read_registers(text)
        return -1 if registers is None else estimate(registers)
    return _estimate_by_weight(weight)


def _estimate_by_weight(weight: i64) -> int:
    return _estimate(float(weight >> _WEIGHT_SHIFT) * _WEIGHT_UNIT, weight & _ZEROS_MASK)


def _dense_weight(text: bytes) -> i64:
    """Return the weight of all registers; -1 if one is 32 or more."""
    weight: i64 = 0
    seen: i64 = 0
    at: i64 = _HEADER_BYTES + _PACKED_WORD_BYTES - _WORD_BYTES
    while at <= _DENSE_BYTES - _WORD_BYTES:
        word = read_i64_le(text, at) >> 16
        seen |= word
        weight += _word_weight(word)
        at += _PACKED_WORD_BYTES
    return weight if seen & _TOP_BITS == 0 else -1


def _word_weight(word: i64) -> i64:
    """Return the weight of eight packed registers, if they are below 32."""
    pairs = _PAIR_WEIGHTS
    return pairs[word & 0x7DF] + pairs[word >> 12 & 0x7DF] + pairs[word >> 24 & 0x7DF] + pairs[word >> 36 & 0x7DF]


def _sparse_weight(text: bytes) -> i64:
    """Return the weight of all registers; -1 if the sketch is invalid."""
    lengths, weights = _RUN_LENGTHS, _RUN_WEIGHTS
    weight: i64 = 0
    registers: i64 = 0
    at: i64 = _HEADER_BYTES
    end: i64 = len(text)
    while 0 <= at < end and registers <= REGISTERS:
        first: i64 = text[at]
        if first & 0xC0 == 0x40:
            run = _run_length(text, at)
            registers += run
            weight += run
            at += 2
        else:
            registers += lengths[first]
            weight += weights[first]
            at += 1
    return weight if registers == REGISTERS else -1


def _weight(value: int) -> int:
    return 1 if value == 0 else 1 << (_WEIGHT_SHIFT + _LARGEST_SPARSE - value)


def _estimate(harmonic: float, zeros: i64) -> int:
    """Return the estimate. `harmonic` is the sum for the registers that are not zero. (Redis: hllCount.)"""
    total = float(REGISTERS)
    harmonic += total * _sigma(float(zeros) / total)
    if harmonic == 0.0:
        return _BEYOND
    if math.isinf(harmonic):
        return 0
    elements = _ALPHA * total * total / harmonic
    return _rounded(elements) if elements < _BEYOND else _BEYOND


def describe_runs(sketch: bytearray) -> bytes:
    """Return the runs of a sparse sketch for PFDEBUG DECODE: z:length Z:length v:value,length."""
    text = bytes(sketch)
    parts: list[bytes] = []
    at: i64 = _HEADER_BYTES
    end: i64 = len(text)
    while at < end:
        first: i64 = text[at]
        run = _run_length(text, at)
        if first >= 0x80:
            parts.append(b"v:%d,%d" % (_value_of(first), run))
        else:
            parts.append((b"Z:%d" if first >= 0x40 else b"z:%d") % run)
        at += _run_bytes(first)
    return b" ".join(parts)


def _raise_each(sketch: bytearray, registers: bytes, sparse_max_bytes: int) -> None:
    """Raise the registers of a sparse sketch in ascending order, until it becomes dense."""
    text = bytes(sketch)
    old = read_registers(text) or _ALL_ZERO
    known: _Run = (_HEADER_BYTES, 0)
    outcome: i64 = _UNCHANGED
    index: i64 = 0
    while index < REGISTERS and outcome != _NEEDS_DENSE:
        if index & (_WORD_BYTES - 1) == 0 and read_i64_le(registers, index) == read_i64_le(old, index):
            index += _WORD_BYTES
            continue
        if registers[index] > old[index]:
            outcome, text, known = _raise_sparse(text, index, registers[index], sparse_max_bytes, known)
        index += 1
    sketch[:] = text
    if outcome == _NEEDS_DENSE:
        make_dense(sketch)


def _raise_sparse(text: bytes, index: i64, value: i64, sparse_max_bytes: int, known: _Run) -> tuple[i64, bytes, _Run]:
    """Raise a register of a sparse sketch to `value`. (Redis: hllSparseSet.)

    The search for the register begins at the run `known`. Return the outcome, the new sketch, and the run at which the
    search for a later register may begin.
    """
    if value > _LARGEST_SPARSE:
        return i64(_NEEDS_DENSE), text, known
    (at, start), before = _find_run(text, index, known)
    if at < 0:
        return i64(_INVALID), text, known
    first: i64 = text[at]
    if _value_of(first) >= value:
        return i64(_UNCHANGED), text, before
    # The run becomes up to three: before the register, the register itself, and behind it.
    left = _encoded_run(_value_of(first), index - start)
    right = _encoded_run(_value_of(first), start + _run_length(text, at) - index - 1)
    growth = len(left) + 1 + len(right) - _run_bytes(first)
    if growth > 0 and len(text) + growth > sparse_max_bytes:
        return i64(_NEEDS_DENSE), text, known
    text = b"%b%b%b%b%b" % (text[:at], left, _encoded_run(value, 1), right, text[at + _run_bytes(first) :])
    return i64(_CHANGED), _merge_runs(text, before[0]), before


def _raise_dense(sketch: bytearray, index: i64, value: i64) -> bool:
    bit = index * 6
    at = _HEADER_BYTES + (bit >> 3)
    shift = bit & 7
    pair: i64 = sketch[at]
    # The last register ends with the last byte.
    if shift > 2:
        pair |= i64(sketch[at + 1]) << 8
    if (pair >> shift) & 63 >= value:
        return False
    pair = (pair & ~(63 << shift)) | (value << shift)
    sketch[at] = pair & 0xFF
    if shift > 2:
        sketch[at + 1] = pair >> 8
    return True


def _find_run(text: bytes, index: i64, known: _Run) -> tuple[_Run, _Run]:
    """Return the run of a register, and the run before it. The first run counts as the one before itself.

    The position of the register's run is -1 if there is none.
    """
    at, start = known
    if at != _HEADER_BYTES and index < start + _run_length(text, at):
        # The run before the known one is unknown.
        at, start = _HEADER_BYTES, 0
    at, start = _skip_words(text, index, at, start)
    end: i64 = len(text)
    before = (at, start)
    while at < end:
        run = _run_length(text, at)
        if index < start + run:
            return (at, start), before
        before = (at, start)
        start += run
        at += _run_bytes(text[at])
    return (-1, start), before


def _skip_words(text: bytes, index: i64, at: i64, start: i64) -> _Run:
    """Return a run shortly before that of the register `index`, or else the run `(at, start)`, where the search begins.

    The processor cannot predict the kind of the next run, so this adds the lengths of seven bytes of runs at once.
    Each of the masks has the lowest bit of a byte set if that byte is of its kind.
    """
    ones: i64 = 0x01010101010101
    last: i64 = len(text) - _WORD_BYTES
    earlier_at, earlier_start = at, start
    while at <= last:
        word = read_i64_le(text, at)
        values = word >> 7 & ones
        like_xzeros = word >> 6 & (ones ^ values)
        # The second byte of an XZERO can look like a first byte. Only a foreign sketch has another XZERO behind it.
        if like_xzeros & like_xzeros >> 8 & like_xzeros >> 16 != 0:
            break
        xzeros = like_xzeros & ~(like_xzeros << 8)
        seconds = xzeros << 8
        singles = ones & ~(xzeros | seconds)
        # A byte for each length less one, which for an XZERO is its lower byte, and then the ones.
        lows = word & (singles * 0x3F ^ (singles & values) * 0x3C) | word >> 8 & xzeros * 0xFF
        lows += singles + seconds
        highs = word & xzeros * 0x3F
        # Add neighbors: bytes to four sums, these to two, and these to one.
        sums = (lows & 0x00FF00FF00FF00FF) + (lows >> 8 & 0x00FF00FF00FF00FF)
        sums += (highs | highs << 8) & 0x3F003F003F003F00
        sums = (sums & 0x0000FFFF0000FFFF) + (sums >> 16 & 0x0000FFFF0000FFFF)
        behind = start + ((sums + (sums >> 32)) & 0xFFFFF)
        if behind > index:
            break
        earlier_at, earlier_start = at, start
        at += _WORD_BYTES - 1 + (seconds >> 56)
        start = behind
    if at < len(text) and start + _run_length(text, at) <= index:
        return at, start
    return earlier_at, earlier_start


def _run_length(text: bytes, at: i64) -> i64:
    """Return the number of registers in the run at `at`. A missing second byte counts as 0."""
    first: i64 = text[at]
    if first >= 0x80:
        return (first & 3) + 1
    if first < 0x40:
        return first + 1
    second: i64 = text[at + 1] if at + 1 < len(text) else 0
    return ((first & 0x3F) << 8 | second) + 1


def _run_bytes(first: i64) -> i64:
    return 2 if 0x40 <= first < 0x80 else 1


def _value_of(first: i64) -> i64:
    """Return the register value of a run with this first byte."""
    return ((first >> 2) & 0x1F) + 1 if first >= 0x80 else 0


def _value_run(value: i64, length: i64) -> i64:
    return 0x80 | (value - 1) << 2 | (length - 1)


def _encoded_run(value: i64, length: i64) -> bytes:
    """Return the bytes of a run; none if it is empty."""
    if length > _LONGEST_ZERO:
        return _BYTES[0x40 | (length - 1) >> 8] + _BYTES[(length - 1) & 0xFF]
    if length == 0:
        return b""
    return _BYTES[length - 1 if value == 0 else _value_run(value, length)]


def _merge_runs(text: bytes, at: i64) -> bytes:
    """Merge equal runs of values that follow each other, among the next few from `at` on."""
    left: i64 = _MERGED_RUNS_MAX
    while left > 0 and at + 1 < len(text):
        left -= 1
        first: i64 = text[at]
        second: i64 = text[at + 1]
        length = (first & 3) + (second & 3) + 2
        if first >= 0x80 and first >> 2 == second >> 2 and length <= _LONGEST_VALUE:
            text = b"%b%b%b" % (text[:at], _encoded_run(_value_of(first), length), text[at + 2 :])
        else:
            at += _run_bytes(first)
    return text


def _packed(registers: bytes) -> bytes:
    writer = BytesWriter()
    size: i64 = 0
    at: i64 = 0
    while at < REGISTERS:
        word = read_i64_le(registers, at)
        word = (word & 0x003F003F003F003F) | (word >> 2 & 0x0FC00FC00FC00FC0)
        word = (word & 0x00000FFF00000FFF) | (word >> 4 & 0x00FFF00000FFF000)
        write_i64_le(writer, (word & 0xFFFFFF) | (word >> 8 & 0xFFFFFF000000))
        size += _PACKED_WORD_BYTES
        writer.truncate(size)
        at += _WORD_BYTES
    return writer.getvalue()


def _histogram(registers: bytes) -> vec[i64]:
    """Return the number of registers for each value up to 63."""
    counts = _NO_COUNTS[:]
    zeros: i64 = REGISTERS
    at: i64 = 0
    while at < REGISTERS:
        word = read_i64_le(registers, at)
        if word != 0:
            zeros -= _WORD_BYTES
            for shift in range(i64(0), 64, 8):
                counts[word >> shift & 63] += 1
        at += _WORD_BYTES
    counts[0] += zeros
    return counts


def _sigma(x: float) -> float:
    if x == 1.0:
        return math.inf
    weight = 1.0
    total = x
    before = -1.0
    while before != total:
        x *= x
        before = total
        total += x * weight
        weight += weight
    return total


def _tau(x: float) -> float:
    if x in (0.0, 1.0):
        return 0.0
    weight = 1.0
    total = 1.0 - x
    before = -1.0
    while before != total:
        x = math.sqrt(x)
        before = total
        weight *= 0.5
        total -= (1.0 - x) * (1.0 - x) * weight
    return total / 3.0


def _rounded(value: float) -> int:
    """Return the nearest integer. Halves are rounded away from zero."""
    whole = int(value)
    return whole + 1 if value - whole >= 0.5 else whole


def _hash(data: bytes) -> tuple[i64, i64]:
    """Return the MurmurHash64A of `data` with Redis' seed, as its upper and lower 32 bits."""
    length: i64 = len(data)
    high, low = _times(0, length & _LOW_32)
    low ^= 0xADC83B19
    at: i64 = 0
    while at + 8 <= length:
        block_low: i64 = i64(read_i32_le(data, at)) & _LOW_32
        block_high: i64 = i64(read_i32_le(data, at + 4)) & _LOW_32
        block_high, block_low = _times(block_high, block_low)
        # The shift by 47 bits leaves 17 bits, all in the lower half.
        block_low ^= block_high >> 15
        block_high, block_low = _times(block_high, block_low)
        high, low = _times(high ^ block_high, low ^ block_low)
        at += 8
    if at < length:
        for place in range(length - at):
            byte: i64 = i64(data[at + place])
            if place < 4:
                low ^= byte << (8 * place)
            else:
                high ^= byte << (8 * place - 32)
        high, low = _times(high, low)
    low ^= high >> 15
    high, low = _times(high, low)
    return high, low ^ (high >> 15)


def _times(high: i64, low: i64) -> tuple[i64, i64]:
    """Multiply a 64-bit number by MurmurHash64A's 0xC6A4A7935BD1E995, modulo 2**64.

    Both are split into halves, and the lower half again, so that all products fit into a signed 64-bit integer.
    """
    near: i64 = low & 0xFFFF
    far: i64 = low >> 16
    crossed: i64 = far * 0x5BD1E995
    bottom: i64 = near * 0x5BD1E995 + ((crossed & 0xFFFF) << 16)
    top: i64 = (bottom >> 32) + (crossed >> 16)
    top += near * 0xC6A4A793 + ((far * 0xC6A4A793 & 0xFFFF) << 16)
    top += (high & 0xFFFF) * 0x5BD1E995 + (((high >> 16) * 0x5BD1E995 & 0xFFFF) << 16)
    return top & _LOW_32, bottom & _LOW_32


# The weight of two registers below 32 by their twelve bits. The length and the weight of a run of one byte.
_WEIGHTS: Final[list[int]] = [_weight(value) for value in range(32)]
_PAIR_WEIGHTS: Final[vec[i64]] = vec[i64]([second + first for second in _WEIGHTS for first in _WEIGHTS * 2])
_RUN_LENGTHS: Final[vec[i64]] = vec[i64]([_run_length(bytes([first]), 0) for first in range(256)])
_RUN_WEIGHTS: Final[vec[i64]] = vec[i64]([_RUN_LENGTHS[first] * _weight(_value_of(first)) for first in range(256)])
