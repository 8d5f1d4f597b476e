"""Compare the C forms of the libraries of scripts with their forms in Lua and Python, on random and damaged input.

    python -m tests.fuzz.lua_libraries [--seconds 60] [--seed 0] [LIBRARY ...]

The command compiles the C files with gcc, AddressSanitizer and UBSan, so it needs no compiled installation.
"""

import argparse
import random
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

from tests.fuzz.sanitizers import add_options, run_sanitized, seeds
from tests.support import lua_inputs
from tests.support.node import TestNode
from trivet_node import scripting

# Runs each of ARGV, and describes its results or its error. A table shows its length and the order of pairs().
# The forms in Python lose the sign of a zero, so only a zero in a table shows it.
_SCRIPT: Final = """
local function describe(value, depth)
  if type(value) == 'number' then return value == 0 and depth == 0 and '0' or string.format('%.17g', value) end
  if type(value) == 'string' then return string.format('%q', value) end
  if type(value) ~= 'table' or depth > 40 then return type(value) == 'boolean' and tostring(value) or type(value) end
  local parts = {}
  for key, element in pairs(value) do
    parts[#parts + 1] = describe(key, depth + 1) .. '=' .. describe(element, depth + 1)
    -- The place of such a key depends on its address.
    if type(key) == 'table' then return 'a table with a table as a key' end
  end
  return '{' .. table.concat(parts, ',') .. '}' .. #value
end
local function described(...)
  local parts = {}
  for index = 1, select('#', ...) do parts[index] = describe((select(index, ...)), 0) end
  return table.concat(parts, ' ')
end
local out = {}
for index, code in ipairs(ARGV) do out[index] = described(pcall(assert(loadstring(code, '=case')))) end
return out
"""
_ODD_VALUES: Final = ("nil", "true", "{}", "'x'", "''", "'12'", "' 0x1f '", "'1e2'", "type", "cjson.null", "0/0")
_BATCH: Final = 200


def quoted(data: bytes) -> str:
    """Return a Lua expression for a string."""
    return "'" + "".join([chr(byte) if 40 <= byte < 92 or 92 < byte < 127 else f"\\{byte:03}" for byte in data]) + "'"


def damaged(rng: random.Random, data: bytes) -> bytes:
    """Return the data as it is, or with a few bytes changed, removed or repeated."""
    for _ in range(rng.choice((0, 0, 1, 1, 3))):
        start = rng.randint(0, len(data))
        end = rng.choice((start, start + 1, start + 4, len(data)))
        data = data[:start] + rng.choice((b"", rng.randbytes(1), data[start:end] * 2)) + data[end:]
    return data


def call(rng: random.Random, function: str, *arguments: str) -> str:
    """Return code that calls a function, not in tail position. Sometimes an argument is odd, missing or too many."""
    given = list(arguments)
    if rng.random() < 0.1:
        place = rng.randint(0, len(given))
        given[place : place + rng.choice((0, 1, 9))] = rng.choice(([], [rng.choice(_ODD_VALUES)]))
    return f"return select(1, {function}({', '.join(given)}))"


def text(rng: random.Random) -> str:
    """Return an expression for a string, whose length is often at a limit of a format or a buffer."""
    size = max(0, rng.choice((0, 3, 32, 56, 64, 120, 256, 340, 2048, 65536 if rng.random() < 0.1 else 9)) + small(rng))
    return f"({quoted(rng.randbytes(7))}):rep({size // 7 + 1}):sub(1, {size})"


def small(rng: random.Random) -> int:
    return rng.randint(-2, 4)


def value(rng: random.Random) -> str:
    """Return an expression for any value."""
    count = rng.choice((15, 16, 17, 700, 65535 + rng.randrange(2) if rng.random() < 0.01 else 1))
    growth = rng.choice(("t[i] = i", "t[-i] = true", "t[2 * i] = 0.5", "t['k' .. i] = ''"))
    return rng.choice(
        (
            *[lua_inputs.literal(rng, 2)] * 6,
            lua_inputs.number(rng),
            f"{{{text(rng)}, {text(rng)}, [{text(rng)}] = -tonumber('0')}}",
            f"{{[{rng.choice(('true', '2^31 - 1', '2^31', '1700000000123', '1/0', '0', '1e15'))}] = 1}}",
            f"(function() local t = {{}} for i = 1, {count} do {growth} end return t end)()",
            f"(function() local t = {{}} for i = 1, {rng.randrange(20)} do t = {{t}} end return t end)()",
            rng.choice((*_ODD_VALUES, "{os}", "setmetatable({1, nil, 3}, {__index = function() return 2 end})")),
        )
    )


def json_tokens(rng: random.Random) -> bytes:
    """Return a number, a word or a string in an array. It is often nearly right."""
    digits = [str(rng.randrange(10 ** rng.randint(1, 18))) for _ in range(2)]
    numbers = (
        *digits,
        *digits,
        *"-+..eExp0",
        "0x",
        "0x1p",
        "inf",
        "Infinity",
        "NaN",
        "nan(a)",
        "(",
        "true",
        "false",
        "null",
        " ",
    )
    letters = (*'ab"\\/', "\\n", "\\\\", "\\u00e9", "\\u0000", "\\u20AC", "\\ud83d", "\\ude00", "\\u", "x" * 1000)
    parts, form = rng.choice(((numbers, "[%s]"), (numbers, "[-%s]"), (letters, '["%s"]')))
    return (form % "".join(rng.choices(parts, k=rng.randint(1, 5)))).encode()


def json_setting(rng: random.Random) -> str:
    """Return a call that reads or changes a setting of the instance `json`."""
    choice = rng.choice(("true", "false", "'on'", "'off'", "'null'"))
    name, *arguments = rng.choice(
        (
            ("encode_sparse_array", choice, str(rng.choice((-1, 1, 3, 50))), str(small(rng))),
            ("encode_number_precision", str(rng.randrange(16))),
            (rng.choice(("encode_max_depth", "decode_max_depth")), str(small(rng))),
            (rng.choice(("encode_keep_buffer", "encode_invalid_numbers", "decode_invalid_numbers")), choice),
        )
    )
    return call(rng, f"json.{name}", *arguments)


def cjson_case(rng: random.Random) -> str:
    settings = "".join(f"pcall(function() {json_setting(rng)} end) " for _ in range(rng.randrange(4)))
    kind = rng.randrange(8)
    if kind == 0:
        last = json_setting(rng)
    elif kind < 4:
        last = call(rng, "json.encode", value(rng))
    else:
        last = call(rng, "json.decode", quoted(damaged(rng, rng.choice((lua_inputs.json_text, json_tokens))(rng))))
    return f"local json = cjson.new() {settings}{last}"


def bit_case(rng: random.Random) -> str:
    operands = [rng.choice((lua_inputs.number(rng), str(rng.randint(-40, 40)))) for _ in range(rng.randint(2, 4))]
    return call(rng, f"bit.{rng.choice(lua_inputs.BIT_OPERATIONS)}", *operands)


def cmsgpack_case(rng: random.Random) -> str:
    kind = rng.randrange(4)
    if kind == 0:
        return call(rng, "cmsgpack.pack", *[value(rng) for _ in range(rng.randint(1, 3))])
    data = quoted(damaged(rng, lua_inputs.packed_bytes(rng)))
    if kind > 1:
        place, change = rng.randrange(30), quoted(rng.randbytes(rng.randrange(2)))
        damage = f"s = s:sub(1, {place}) .. {change} .. s:sub({place + 2})" if kind == 2 else ""
        data = f"(function(s) {damage} return s end)(cmsgpack.pack({value(rng)}, 1))"
    name, count = rng.choice((("unpack", 0), ("unpack", 0), ("unpack_one", 1), ("unpack_limit", 2)))
    numbers = [str(small(rng)) if rng.random() < 0.9 else lua_inputs.number(rng) for _ in range(count)]
    return call(rng, f"cmsgpack.{name}", data, *numbers)


def struct_case(rng: random.Random) -> str:
    options = quoted(damaged(rng, lua_inputs.struct_format(rng).encode()))
    values = [lua_inputs.number(rng) if rng.random() < 0.9 else text(rng) for _ in range(6)]
    data = bytes(rng.choice((0, 1, 3, 50, 127, 128, 255, rng.randrange(256))) for _ in range(rng.randrange(70)))
    return rng.choice(
        (
            call(rng, "struct.size", options),
            call(rng, "struct.pack", options, *values),
            call(rng, "struct.unpack", options, quoted(data), str(rng.choice((1, 1, small(rng), len(data) + 1)))),
        )
    )


def redis_case(rng: random.Random) -> str:
    message = quoted(bytes(rng.choices(b"-- \r\n\0ab", k=rng.randrange(8))))
    name = rng.choice(("sha1hex", "status_reply", "error_reply"))
    return call(rng, f"redis.{name}", rng.choice((message, message, text(rng), lua_inputs.number(rng))))


def math_case(rng: random.Random) -> str:
    name, count = rng.choice((("random", 0), ("random", 1), ("random", 2), ("random", 2), ("randomseed", 1)))
    return call(rng, f"math.{name}", *[rng.choice((lua_inputs.number(rng), str(small(rng)))) for _ in range(count)])


def table_case(rng: random.Random) -> str:
    """Return a call of a function that treats readonly tables in its own way."""
    tables = (
        "{1, 2, a = 3}",
        "os",
        "getmetatable('')",
        "setmetatable({}, {})",
        "setmetatable({}, {__metatable = false})",
    )
    others = ("'clock'", "'a'", "1", "'2'", "nil", "{}", "type", "function(key) return key end")
    name = rng.choice(("getmetatable", "setmetatable", "rawget", "rawset", "next", "table.insert", "table.foreach"))
    last = call(rng, name, "t", *rng.choices(others, k=rng.randrange(3)))
    # The order of a table with several fields depends on how it was filled. `os` has one.
    return f"local t = {rng.choice((*tables, *tables, 'cjson.null', quoted(b'x')))} " + rng.choice(
        (last, last, f"pcall(function() {last} end) return t", "for k in pairs(t) do return k, (next(t, k)) end")
    )


def catching_case(rng: random.Random, depth: int = 0) -> str:
    """Return code in which pcall(), xpcall() and coroutines nest around results and errors."""
    if depth > rng.randrange(5):
        errors = ("'x'", "'x', 0", "{err = 'E x'}", "{err = 7}", "{err = {}}", "{}", "nil", "7", "cjson.null", "'\\1'")
        return rng.choice(
            (
                f"error({rng.choice(errors)})",
                f"error({rng.choice(errors)})",
                f"return unpack({{1, 2}}, 1, {rng.choice((0, 1, 2, 19, 20, 21, 45, 300))})",
                "return select(1, coroutine.yield(1, ...))",
                "redis.call('nosuch')",
                "local x = nil + 1",
            )
        )
    body = f"function(...) {catching_case(rng, depth + 1)} end"
    handler = rng.choice(
        (
            "function(err) return err end",
            f"function(err) return {{{depth}, err}} end",
            f"function(err) return {{err, xpcall(error, function() return {depth} end)}} end",
        )
    )
    catcher = rng.choice(
        (
            call(rng, "pcall", body, *["1"] * rng.randrange(3)),
            call(rng, "xpcall", body, handler),
            f"local thread = coroutine.create({body}) {call(rng, 'coroutine.resume', 'thread', '5')}",
            f"local resume = coroutine.wrap({body}) return select(1, pcall(resume, 5))",
        )
    )
    # An error after the inner call has ended must reach the outer handler.
    return rng.choice((catcher, catcher, f"local found = {{(function() {catcher} end)()}} error({{found}})"))


def pattern_case(rng: random.Random) -> str:
    """Return a search. With many repetitions, patterns.lua does it, although the subject is short."""
    parts = (*"ab.^$()%[\0", "a*", "b-", ".?", "%d+", "[^:]+", "(a)", "()", "%1", "%bab", "%f[a]")
    pattern = "x?" * rng.choice((0, 0, 0, 8, 60)) + "".join(rng.choices(parts, k=rng.randrange(5)))
    subject = quoted(bytes(rng.choices(b"aab:1^\0", k=rng.choice((0, 3, 9, 70)))))
    given = (rng.choice((subject, subject, subject, "1211")), quoted(pattern.encode()))
    replacement = rng.choice(("'<%0>'", "'%2'", "{a = 1, b = {}}", "function(...) return select('#', ...) end"))
    return rng.choice(
        (
            call(rng, "string.find", *given, str(small(rng)), rng.choice(("nil", "nil", "true"))),
            call(rng, "string.match", *given, str(small(rng))),
            call(rng, "string.gsub", *given, replacement),
            call(rng, f"({subject}):match", given[1]),
            f"local t = {{}} for a, b in string.gmatch({', '.join(given)}) do t[#t + 1] = {{a, b}} end return t",
        )
    )


def server_case(rng: random.Random) -> str:
    """Return a call of a function of `redis` that needs the server."""
    # A tie between two texts has few binary digits after the point.
    tie = f"{rng.randrange(2**53)} / 2^{rng.randrange(1, 64)}"
    near_power = f"10^{rng.randint(-5, 17)} * (1 + {small(rng)} * 2^-53)"
    number = rng.choice((lua_inputs.number(rng), tie, f"-{tie}", near_power, f"{rng.randrange(10**6)} / 1000"))
    return rng.choice(
        (
            *[call(rng, "redis.call", "'ECHO'", number)] * 4,
            call(rng, "redis.log", str(small(rng)), *rng.choices((*_ODD_VALUES, number), k=rng.randrange(4))),
            f"pcall(redis.setresp, {small(rng)}) return redis.call('HGETALL', 'none')",
            call(rng, f"redis.{rng.choice(('setresp', 'set_repl', 'debug', 'breakpoint'))}", str(small(rng))),
            call(rng, "redis.acl_check_cmd", rng.choice(("'get'", "'nosuch'", number)), "'key'"),
        )
    )


def number_case(rng: random.Random) -> str:
    """Return a conversion. The text is often close to the middle between two doubles."""
    digits = str(rng.randrange(10 ** rng.randint(1, 21))).zfill(rng.choice((0, 0, 19)))
    point = rng.randint(0, len(digits))
    middle = f"{rng.randrange(2**52, 2**53)}.{rng.choice(('5', '500', '499', '501'))}"
    decimal = rng.choice(("", "-")) + rng.choice((digits, f"{digits[:point]}.{digits[point:]}", middle, "0", "0.0"))
    return rng.choice(
        (
            *[f"return {{tonumber({quoted(damaged(rng, decimal.encode()))})}}"] * 3,
            call(rng, "tonumber", f"'{decimal}'"),
            f"return tostring(tonumber('{decimal}')), tostring({lua_inputs.number(rng)})",
            f"return tostring(1e14 + {small(rng)}), tostring({small(rng)} - 1e14), tostring('{decimal}', 1)",
        )
    )


CASES: Final[dict[str, Callable[[random.Random], str]]] = {
    "cjson": cjson_case,
    "bit": bit_case,
    "cmsgpack": cmsgpack_case,
    "struct": struct_case,
    "redis": redis_case,
    "math": math_case,
    "tables": table_case,
    "catching": catching_case,
    "patterns": pattern_case,
    "server": server_case,
    "numbers": number_case,
}


class Forms:
    """A node that runs the C forms, and one that runs the others."""

    def __init__(self) -> None:
        self._nodes = (TestNode(), TestNode())
        self._nodes[1].server.scripts.uses_bridge = False
        # Only the C form has a limit on its results, which is that of Redis.
        probe = "return #{cmsgpack.unpack(('1'):rep(7999))}"
        assert [node.call("EVAL", probe, 0) == 7999 for node in self._nodes] == [True, False], "the forms are the same"

    def differences(self, library: str, seed: int) -> list[tuple[str, bytes, bytes]]:
        """Run some cases. Return those whose results differ, each with the result in C and the other one."""
        rng = random.Random(f"{library} {seed}")
        cases = [CASES[library](rng) for _ in range(_BATCH)]
        results = [node.call("EVAL", _SCRIPT, 0, *cases) for node in self._nodes]
        assert all(isinstance(result, list) for result in results), results
        return [(case, one, other) for case, one, other in zip(cases, *results, strict=True) if one != other]


def main() -> int:
    """Run the command line. The exit status is 0 if neither the comparison nor a sanitizer has found a fault."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("libraries", nargs="*", metavar="LIBRARY", help=f"{', '.join(CASES)} (default: all)")
    add_options(parser, seconds=60)
    options = parser.parse_args()
    libraries = options.libraries or list(CASES)
    if unknown := set(libraries) - set(CASES):
        parser.error(f"there is no library {', '.join(unknown)}")
    if options.built is None:
        sources = sorted((Path(__file__).parents[2] / "node/trivet_node/scripting").glob("*.c"))
        return run_sanitized("tests.fuzz.lua_libraries", sources, "bridge")
    scripting.__path__.insert(0, options.built)
    forms, count = Forms(), 0
    for seed in seeds(options):
        for library in libraries:
            for case, one, other in forms.differences(library, seed):
                sys.stdout.write(f"seed {seed}: {case}\nin C:      {one!r}\notherwise: {other!r}\n")
                return 1
        count += 1
    sys.stdout.write(f"no difference in {count * _BATCH} cases of each library\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
