"""HyperLogLog sketches: their hash function, their bytes and the error of their estimates."""

import math
import random

import pytest

from trivet_node.values import hyperloglog

_NO_LIMIT = 1 << 20


def _sketch(elements: list[bytes], sparse_max_bytes: int = 3000) -> bytearray:
    sketch = hyperloglog.new_sketch()
    hyperloglog.add(sketch, elements, 0, sparse_max_bytes)
    return sketch


def _estimate(sketch: bytearray) -> int:
    registers = hyperloglog.read_registers(sketch)
    assert registers is not None
    return hyperloglog.estimate(registers)


def _murmur(data: bytes) -> int:
    """MurmurHash64A, as in its definition, with unlimited integers."""
    factor, mask = 0xC6A4A7935BD1E995, 2**64 - 1
    value = 0xADC83B19 ^ len(data) * factor & mask
    whole = len(data) // 8 * 8
    for at in range(0, whole, 8):
        block = int.from_bytes(data[at : at + 8], "little") * factor & mask
        block = (block ^ block >> 47) * factor & mask
        value = (value ^ block) * factor & mask
    if whole != len(data):
        value = (value ^ int.from_bytes(data[whole:], "little")) * factor & mask
    value = (value ^ value >> 47) * factor & mask
    return value ^ value >> 47


def test_the_hash_is_murmurs() -> None:
    rng = random.Random(1)
    for length in range(70):
        data = rng.randbytes(length)
        high, low = hyperloglog._hash(data)
        assert high << 32 | low == _murmur(data)


def test_a_sketch_has_the_bytes_that_redis_makes() -> None:
    sketch = _sketch([b"a", b"b", b"c", b"d", b"e", b"f", b"g"])
    # GET of redis-server 7.0.15 returns this after PFADD key a b c d e f g.
    assert sketch.hex() == "48594c4c010000000000000000000080466d80560c80443c84388050b184498c80426d80425a"


@pytest.mark.long
def test_encodings_hold_the_same_registers() -> None:
    elements = [b"%d" % number for number in range(2000)]
    sparse = _sketch(elements, _NO_LIMIT)
    dense = _sketch(elements)
    assert (hyperloglog.is_dense(sparse), hyperloglog.is_dense(dense)) == (False, True)
    assert len(_sketch(elements[:500])) <= 3000
    assert hyperloglog.read_registers(sparse) == hyperloglog.read_registers(dense)
    assert hyperloglog.make_dense(sparse)
    assert sparse == dense


def test_registers_are_merged_by_the_larger_one() -> None:
    rng = random.Random(2)
    one, other = (bytes(rng.randrange(64) for _ in range(hyperloglog.REGISTERS)) for _ in range(2))
    sparse = _sketch([rng.randbytes(4) for _ in range(3000)], _NO_LIMIT)
    union = hyperloglog.Union()
    for registers in (one, other):
        dense = hyperloglog.new_sketch()
        hyperloglog.make_dense(dense)
        hyperloglog.raise_registers(dense, registers, 0)
        assert union.add(dense)
    assert union.registers() == bytes(map(max, one, other))
    assert union.estimate() == hyperloglog.estimate(union.registers())
    assert union.add(sparse)
    assert union.registers() == bytes(map(max, one, other, hyperloglog.read_registers(sparse)))


def test_a_merge_gives_the_same_bytes_as_raising_one_register_after_the_other() -> None:
    rng = random.Random(4)
    merged = _sketch([rng.randbytes(4) for _ in range(100)])
    stepwise = bytes(merged)
    registers = bytearray(hyperloglog.read_registers(merged))
    for index in range(9000, 9300):
        value = rng.choice([0, 1, 1, 1, 1, 2])
        registers[index] = max(registers[index], value)
        if value:
            _, stepwise, _ = hyperloglog._raise_sparse(stepwise, index, value, _NO_LIMIT, (16, 0))
    hyperloglog.raise_registers(merged, bytes(registers), _NO_LIMIT)
    assert merged == stepwise
    assert hyperloglog.read_registers(merged) == registers
    assert hyperloglog.estimate_of(merged) == hyperloglog.estimate(bytes(registers))


@pytest.mark.long
def test_the_estimation_error_is_as_small_as_in_theory() -> None:
    """The standard error is 1.04/sqrt(16384) = 0.81 %. The mean square error of many sketches shows it."""
    rng = random.Random(3)
    for count in (100, 3_000):
        errors = []
        for _ in range(20):
            salt = rng.randbytes(6)
            # A limit of zero bytes makes every sketch dense.
            errors.append(_estimate(_sketch([salt + b"%d" % number for number in range(count)], 0)) / count - 1)
        assert math.sqrt(sum(error * error for error in errors) / len(errors)) < 0.0081 * 1.5
        assert abs(sum(errors) / len(errors)) < 0.0081


def test_estimates_at_the_ends() -> None:
    assert hyperloglog.estimate(bytes(hyperloglog.REGISTERS)) == 0
    assert hyperloglog.estimate(b"\x33" * hyperloglog.REGISTERS) == 2**63
    assert hyperloglog.estimate(b"\x32\x33" * (hyperloglog.REGISTERS // 2)) == 2**63
    assert hyperloglog.estimate(b"\x01" + bytes(hyperloglog.REGISTERS - 1)) == 1


def test_other_strings_are_recognized() -> None:
    sketch = bytes(_sketch([b"a"]))
    assert hyperloglog.is_sketch(sketch)
    for broken in (b"", sketch[:15], b"HYLX" + sketch[4:], sketch[:4] + b"\x02" + sketch[5:], sketch[:4] + b"\0" * 50):
        assert not hyperloglog.is_sketch(broken)
    for runs in (b"", b"\x7f\xfe", b"\x7f\xff\x80", b"\x7f"):
        broken_sketch = bytearray(sketch[:16] + runs)
        assert hyperloglog.read_registers(broken_sketch) is None
        assert hyperloglog.estimate_of(broken_sketch) == -1
        assert not hyperloglog.make_dense(broken_sketch)
    assert hyperloglog.add(bytearray(sketch[:16]), [b"a"], 0, 3000) == -1


@pytest.mark.parametrize("seed", range(6))
def test_a_register_is_found_among_any_runs(seed: int) -> None:
    """Also among those that Redis never writes, such as two XZEROs in a row."""
    rng = random.Random(seed)
    runs, left = b"", hyperloglog.REGISTERS
    while left > 0:
        length = min(left, rng.choice((1, 2, 4, 30, 64, 70, 128, 129, 256, 400)[: 10 - seed]))
        if length <= 4 and rng.random() < 0.9:
            runs += bytes([0x80 | rng.randrange(3) << 2 | length - 1])
        else:
            runs += bytes([length - 1]) if length <= 64 else (0x4000 | length - 1).to_bytes(2, "big")
        left -= length
    sparse = hyperloglog.new_sketch()[:16] + runs
    dense = sparse.copy()
    assert hyperloglog.make_dense(dense)
    for number in range(60):
        elements = [b"%d:%d" % (seed, number)]
        assert hyperloglog.add(sparse, elements, 0, _NO_LIMIT) == hyperloglog.add(dense, elements, 0, _NO_LIMIT)
    assert not hyperloglog.is_dense(sparse)
    assert hyperloglog.read_registers(sparse) == hyperloglog.read_registers(dense)
    assert hyperloglog.estimate_of(sparse) == hyperloglog.estimate_of(dense) == _estimate(dense)


@pytest.mark.parametrize("largest", [1, 5, 31, 32, 33, hyperloglog.LARGEST_REGISTER])
@pytest.mark.parametrize("place", [0, 5, hyperloglog.REGISTERS - 1])
def test_the_estimate_of_a_sketch_is_that_of_its_registers(largest: int, place: int) -> None:
    for others in (0, min(largest, 31)):
        registers = bytearray([others]) * hyperloglog.REGISTERS
        registers[place] = largest
        sketch = hyperloglog.new_sketch()
        hyperloglog.raise_registers(sketch, bytes(registers), 30)
        assert hyperloglog.estimate_of(sketch) == hyperloglog.estimate(bytes(registers))
