"""cjson, cmsgpack, struct and bit with random values, compared with redis-server."""

import random
from collections.abc import Callable, Iterator
from typing import Final

import pytest

from tests.differential.harness.peers import EnginePeer, SocketPeer, connected_peers
from tests.support.lua_inputs import (
    bit_operation,
    data_and_format,
    json_text,
    literal,
    number,
    packed_bytes,
    packing,
    struct_format,
)
from tests.support.processes import start_redis_server

pytestmark = pytest.mark.long

CASES: Final = 250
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


@pytest.fixture(scope="module")
def sides(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[EnginePeer, SocketPeer]]:
    with start_redis_server(tmp_path_factory.mktemp("libraries")) as server, connected_peers(server) as peers:
        yield peers


def assert_same(sides: tuple[EnginePeer, SocketPeer], body: str, cases: list[bytes]) -> None:
    script = DESCRIBE.replace("BODY", body)
    ours, real = (side.call("EVAL", script, 0, *cases) for side in sides)
    assert len(real.items()) == len(cases), real
    for case, one, other in zip(cases, ours.items(), real.items(), strict=True):
        assert one == other, (body, case)


CALLS: Final[dict[str, Callable[[random.Random], bytes]]] = {
    "local text = cjson.encode(loadstring('return ' .. given)()) return text": lambda rng: literal(rng).encode(),
    "return cjson.decode(given)": json_text,
    "local text = cmsgpack.pack(loadstring('return ' .. given)()) return text": lambda rng: literal(rng).encode(),
    "return cmsgpack.unpack(given)": packed_bytes,
    "return cmsgpack.unpack_one(given, 1)": packed_bytes,
    "return cmsgpack.unpack_limit(given, 2, 1)": packed_bytes,
    "return struct.size(given)": lambda rng: struct_format(rng).encode(),
    "return loadstring('return struct.pack(' .. given .. ')')()": packing,
    "return struct.unpack(given:sub(21), given:sub(1, 20), 2)": data_and_format,
    "return loadstring('return bit.' .. given)()": bit_operation,
    "return tostring(loadstring('return ' .. given)())": lambda rng: number(rng).encode(),
    "return redis.call('ECHO', loadstring('return ' .. given)())": lambda rng: number(rng).encode(),
}


@pytest.mark.parametrize("body", CALLS)
def test_results_and_errors_are_the_same(sides: tuple[EnginePeer, SocketPeer], body: str) -> None:
    rng = random.Random(body)
    assert_same(sides, body, [CALLS[body](rng) for _ in range(CASES)])
