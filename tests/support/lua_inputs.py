"""Random inputs for the libraries of scripts: cjson, cmsgpack, struct and bit."""

import json
import random
import struct
from collections.abc import Callable
from typing import Any, Final


def literal(rng: random.Random, depth: int = 0) -> str:
    """Return a Lua expression."""
    kind = rng.randrange(5 if depth > 3 else 9)
    if kind == 0:
        return rng.choice(["true", "false", "nil", "cjson.null", "''"])
    if kind in (1, 2):
        return number(rng)
    if kind in (3, 4):
        return (
            '"'
            + "".join(f"\\{rng.choice((0, 10, 34, 47, 92, 127, 200, 97, 98))}" for _ in range(rng.randrange(40)))
            + '"'
        )
    parts = [literal(rng, depth + 1) for _ in range(rng.choice((0, 1, 2, 3, 17)))]
    if kind == 5:
        parts = [f"[{rng.choice((1, 2, 3, 9, 11, -1, 1.5))}]={part}" for part in parts]
    elif kind == 6:
        parts = [f"k{index}={part}" for index, part in enumerate(parts)]
    return "{" + ",".join(parts) + "}"


def number(rng: random.Random) -> str:
    """Return a number, often at a limit of some type."""
    edge = rng.choice((0, 2**5, 2**7, 2**8, 2**15, 2**16, 2**31, 2**32, 2**53, 2**63)) + rng.choice((-1, 0, 1))
    return rng.choice(
        [
            str(edge),
            str(-edge),
            str(edge / 4),
            repr(rng.uniform(-1e6, 1e6)),
            repr(rng.uniform(-1, 1) * 10.0 ** rng.randint(-300, 300)),
            rng.choice(("1/0", "-1/0", "1e308", "2^64", "0.1")),
        ]
    )


def json_text(rng: random.Random) -> bytes:
    """Return JSON, sometimes with one or two errors."""

    def value(depth: int) -> Any:
        kind = rng.randrange(6 if depth > 3 else 8)
        if kind == 6:
            return [value(depth + 1) for _ in range(rng.randrange(5))]
        if kind == 7:
            return {rng.choice("abcde"): value(depth + 1) for _ in range(rng.randrange(5))}
        return [None, True, rng.randint(-(10**18), 10**18), rng.uniform(-1e9, 1e9), 'é\n"/\\\u0001😀', "plain"][kind]

    text = bytearray(json.dumps(value(0), indent=rng.choice((None, 1)), ensure_ascii=rng.random() < 0.5).encode())
    for _ in range(rng.choice((0, 0, 1, 2))):
        place = rng.randrange(len(text))
        text[place : place + rng.randrange(2)] = rng.choice(
            (
                b"",
                b",",
                b"}",
                b"]",
                b'"',
                b"\\",
                b"x",
                b"-",
                b"0x1f",
                b"nan",
                b"1e5",
                b"\0",
                b"\\u12",
                b"\\ud800",
                b":",
                b"e",
                b".",
            )
        )
    return bytes(text)


def packed_bytes(rng: random.Random) -> bytes:
    """Return MessagePack data, valid or not."""
    marks = (0x00, 0x7F, 0x80, 0x81, 0x90, 0x93, 0xA0, 0xA3, *range(0xC0, 0xE0), 0xE0, 0xFF)
    return b"".join(
        bytes([rng.choice(marks)]) + rng.choice((b"", b"\1", b"\0\2", b"\xff\xfe\xfd\xfc", struct.pack(">d", 1.5)))
        for _ in range(rng.randrange(1, 12))
    )


def struct_format(rng: random.Random) -> str:
    """Return a format for struct, often a valid one."""
    options = [rng.choice((*"bBhHlLTfdxs<>! ", *RARE_OPTIONS)) for _ in range(rng.randrange(1, 7))]
    return "".join(options)


def bit_operation(rng: random.Random) -> bytes:
    name = rng.choice(BIT_OPERATIONS)
    operands = ",".join(number(rng).replace("1/0", "7") for _ in range(2))
    return f"{name}({operands})".encode()


def packing(rng: random.Random) -> bytes:
    values = [rng.choice((number(rng), "'abcde'")) for _ in range(6)]
    return ",".join([f"'{struct_format(rng)}'", *values]).encode()


def data_and_format(rng: random.Random) -> bytes:
    return bytes(rng.choice((0, 1, 127, 128, 255)) for _ in range(20)) + struct_format(rng).encode()


BIT_OPERATIONS: Final = (
    *("tobit", "bnot", "band", "bor", "bxor", "lshift", "rshift", "arshift", "rol", "ror", "bswap", "tohex"),
)
RARE_OPTIONS: Final = ("i1", "i3", "I2", "I8", "i16", "I16", "i33", "c0", "c1", "c4", "!2", "!4", "!8", "!3", "y", "i0")


# Describes any Lua value completely. Tables are sorted by their keys.
DESCRIBE: Final = """
local function describe(value, depth)
  if type(value) == 'number' then return string.format('%.17g', value) end
  if type(value) == 'string' then return string.format('%q', value) end
  if type(value) ~= 'table' or depth > 40 then return tostring(value) end
  local parts = {}
  for key, element in pairs(value) do
    parts[#parts + 1] = '[' .. describe(key, depth + 1) .. ']=' .. describe(element, depth + 1)
  end
  table.sort(parts)
  return '{' .. table.concat(parts, ',') .. '}'
end
local function tried(...)
  local parts = {}
  for index = 1, select('#', ...) do parts[index] = describe((select(index, ...)), 0) end
  return table.concat(parts, ' ')
end
local out = {}
for index, given in ipairs(ARGV) do out[index] = tried(pcall(function() BODY end)) end
return out
"""
# Each BODY for that script, with the function that makes its inputs.
CALLS: Final[dict[str, Callable[[random.Random], bytes]]] = {
    "local text = cjson.encode(loadstring('return ' .. given)()) return text": lambda rng: literal(rng).encode(),
    "return cjson.decode(given)": json_text,
    "local text = cmsgpack.pack(loadstring('return ' .. given)()) return text": lambda rng: literal(rng).encode(),
    "return cmsgpack.unpack(given)": packed_bytes,
    "return cmsgpack.unpack_one(given, 1)": packed_bytes,
    "return cmsgpack.unpack_limit(given, 2, 1)": packed_bytes,
    "return struct.size(given)": lambda rng: struct_format(rng).encode(),
    "return loadstring('return (struct.pack(' .. given .. '))')()": packing,
    "return struct.unpack(given:sub(21), given:sub(1, 20), 2)": data_and_format,
    "return loadstring('return bit.' .. given)()": bit_operation,
    "return tostring(loadstring('return ' .. given)())": lambda rng: number(rng).encode(),
    "return redis.call('ECHO', loadstring('return ' .. given)())": lambda rng: number(rng).encode(),
}
