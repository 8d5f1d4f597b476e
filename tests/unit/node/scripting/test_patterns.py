"""patterns.lua matches patterns exactly like Lua's own functions, which are in C."""

import pkgutil
import random
from typing import Any, Final

import pytest
from lupa.lua51 import LuaRuntime

from tests.support.amount import scaled

# Returns a function that calls a function of `string` and its replacement. It returns both results as text, or both
# error messages without the position and the function's name.
COMPARE: Final = rb"""
function(patterns)
  local function shown(...)
    local texts = {}
    for index = 1, select('#', ...) do
      local value = select(index, ...)
      texts[index] = type(value) .. ' ' .. tostring(value)
    end
    return table.concat(texts, ', ')
  end
  local function outcome(ok, ...)
    if ok then return shown(...) end
    return 'error: ' .. tostring(...):gsub('^.-%d+: ', ''):gsub("^bad argument #(%d+) to '.-'", 'bad argument')
  end
  local function run(name, call, ...)
    if name ~= 'gmatch' then return outcome(pcall(call, ...)) end
    local found, iterator = {}, call(...)
    for _ = 1, 20 do
      found[#found + 1] = outcome(pcall(iterator))
    end
    return table.concat(found, '; ')
  end
  return function(name, ...)
    return run(name, string[name], ...), run(name, patterns[name], ...)
  end
end
"""
# What patterns.lua needs of the sandbox.
HOST: Final = rb"""{
  stop_if_killed = function() end,
  interrupt = function() return false end,
  identity = function(...) return ... end,
}"""
CLASSES: Final = (
    rb"a a b . %a %d %W [ab] [^a] []a] [^]] [%]b-c] [%w-] $ ^ * - ] %% %. %z %b() %bab %f[a] %f[%W]".split()
)
MARKS: Final = [b"(", b"(", b")", b")", b"()", b"%1", b"%2", b"%0"]
MALFORMED: Final = [b"%", b"[", b"[^", b"%f", b"%b", b"%ba", b"\0"]
CHARACTERS: Final = [b"ab", b"abc()", b"aabbc1()].%$^*-\0 "]
REPLACEMENTS: Final[list[object]] = [b"x", b"<%0>", b"%1", b"%2%1", b"%", b"%%", b"%a", 5, True, None]
LUA_REPLACEMENTS: Final = [
    b"{a = 'A', b = 2, [1] = 'one', [2] = true}",
    b"function(...) return select('#', ...) .. tostring(...) end",
    b"function(text) if text == 'a' then return {} end end",
]


@pytest.fixture(scope="module")
def lua() -> Any:
    return LuaRuntime(encoding=None)


@pytest.fixture(scope="module")
def compare(lua: Any) -> Any:
    source = pkgutil.get_data("trivet_node.scripting", "patterns.lua")
    host = lua.eval(HOST)
    return lua.eval(COMPARE)(lua.eval(b"loadstring")(source)(host))


def random_pattern(source: random.Random) -> bytes:
    parts = [b"^"] if source.random() < 0.2 else []
    for _ in range(source.randrange(1, 8)):
        kind = source.random()
        if kind < 0.3:
            parts.append(source.choice(MARKS))
        elif kind < 0.33:
            parts.append(source.choice(MALFORMED))
        else:
            parts.append(source.choice(CLASSES) + source.choice([b"", b"", b"", b"*", b"+", b"-", b"?"]))
    return b"".join(parts) + source.choice([b"", b"", b"", b"$"])


@pytest.mark.long
@pytest.mark.parametrize("seed", range(scaled(1)))
def test_random_patterns_match_as_in_c(lua: Any, compare: Any, seed: int) -> None:
    source = random.Random(seed)
    replacements = REPLACEMENTS + [lua.eval(text) for text in LUA_REPLACEMENTS]
    matches = 0
    for _ in range(3_000):
        characters = source.choice(CHARACTERS)
        subject = bytes(source.choice(characters) for _ in range(source.randrange(12)))
        pattern, init = random_pattern(source), source.randrange(-8, 14)
        for call in (
            (b"find", subject, pattern),
            (b"find", subject, pattern, init),
            (b"find", subject, subject[2:4], init, True),
            (b"match", subject, pattern, init),
            (b"gmatch", subject, pattern),
            (b"gsub", subject, pattern, source.choice(replacements)),
            (b"gsub", subject, pattern, source.choice(replacements), source.randrange(-1, 4)),
        ):
            expected, found = compare(*call)
            assert found == expected, call
            matches += expected != b"nil nil"
    assert matches > 5_000


@pytest.mark.parametrize(
    "call",
    [
        (b"match", 12345, b"(%d*)5"),
        (b"match", b"a", b"a", b"x"),
        (b"find", b"a", b"(" * 33),
        (b"find", b"a", b"()" * 32),
        (b"gsub", b"aaa", b"a", b"b", float("inf")),
        (b"gsub", b"aaa", b"a", b"b", b"2"),
        (b"gsub", b"aaa", b"a", b"b", 1.9),
        (b"gsub", b"aaa", b"a"),
        (b"find", b"a" * 300 + b"b" * 300, b"a" * 300 + b"b" * 300),
        (b"gsub", bytes(range(256)), b"[" + b"%d%z%]^x-z\xf0%%-" * 50 + b"]+", b"<%0>"),
        (b"gsub", bytes(range(256)), b"[^" + b"%l" * 300 + b"]", b""),
        (b"gsub", bytes(range(256)), b"[^" + b"%a%A" * 300 + b"]", b""),
        (b"find", b"x\0y.*", b"\0y.*", 1, True),
    ],
)
def test_arguments_are_taken_as_in_c(compare: Any, call: tuple[object, ...]) -> None:
    expected, found = compare(*call)
    assert found == expected
