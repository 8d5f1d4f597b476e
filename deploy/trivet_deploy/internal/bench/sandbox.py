"""Compares the CPU time of every function that scripts can call.

The node lists its functions, and each needs a row in CALLS. A script repeats the row's statement in a loop, so the time
includes the look-up of the function's name. Before that, the servers' results are compared once. A peer that fails or
has another result than the node is left out for that row, with a note. If all peers have another, the run fails.
"""

import statistics
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

import attrs
from rich.console import Console
from rich.table import Table

from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.servers import Server, running
from trivet_deploy.internal.bench.tables import figures_table
from trivet_wire.reply_reader import ErrorReply

TARGET: Final = 0.6
# The CPU time of one measurement, and the number of calls from which it is estimated.
_SAMPLE_S: Final = 0.01
_TRIAL_CALLS: Final = 2000

# `server` is the same table as `redis`.
LIST_FUNCTIONS: Final = """
local names = {}
for name, value in pairs(_G) do
  if type(value) == 'function' then names[#names + 1] = name end
  if type(value) == 'table' and name ~= '_G' and name ~= 'server' then
    for field, member in pairs(value) do
      if type(member) == 'function' then names[#names + 1] = name .. '.' .. field end
    end
  end
end
return names
"""
# The statements use these values, and the number `i` of the repetition.
_VALUES: Final = """
local key, list, meta = 'bull:mail:1234:lock', {5, 3, 8, 1, 9, 2, 7, 4}, {}
local job = {id = 1234, name = 'send', data = {to = 'ann@example.org', tags = {'a', 'b'}}, delay = 0.5}
local json, packed, binary = cjson.encode(job), cmsgpack.pack(job), struct.pack('>I4d', 7, 0.5)
local large = '[' .. string.rep(json .. ',', 11) .. json .. ']'
local object, source = setmetatable({}, meta), 'local a, b = 1, 2 return a + b'
local function add(a, b) return a end
local function nothing() end
local function forever() while true do coroutine.yield(1) end end
local thread, resume = coroutine.create(forever), coroutine.wrap(forever)
"""
_LOOP: Final = _VALUES + "for i = 1, tonumber(ARGV[1]) do %s end"
# Returns the values of an expression as a text.
_RESULT: Final = f"""{_VALUES}
local function shown(value)
  local kind = type(value)
  if kind == 'string' or kind == 'number' or kind == 'boolean' then return kind .. ' ' .. tostring(value) end
  if kind ~= 'table' then return kind end
  local fields = {{}}
  for name, field in pairs(value) do fields[#fields + 1] = shown(name) .. ' = ' .. shown(field) end
  table.sort(fields)
  return '{{' .. table.concat(fields, ', ') .. '}}'
end
local function all(...)
  local found = {{}}
  for first, second in ... do found[#found + 1] = {{first, second}} end
  return found
end
local i = 10
return shown({{%s}})
"""


def _same_arguments(library: str, names: str, arguments: str) -> dict[str, str]:
    return {f"{library}.{name}": f"{library}.{name}({arguments})" for name in names.split()}


# A statement for each function. A word after the function's name marks a second way to use it.
CALLS: Final[dict[str, str]] = {
    "__redis__err__handler": "__redis__err__handler('failed')",
    "assert": "assert(i, 'failed')",
    "collectgarbage": "collectgarbage('count')",
    "error": "pcall(error, 'failed')",
    "gcinfo": "gcinfo()",
    "getmetatable": "getmetatable(object)",
    "ipairs": "for _ in ipairs(list) do end",
    "load": "local rest = source load(function() local piece = rest rest = nil return piece end)",
    "loadstring": "loadstring(source)",
    "next": "next(job)",
    "pairs": "for _ in pairs(job) do end",
    "pcall": "pcall(add, i, 2)",
    "rawequal": "rawequal(job, list)",
    "rawget": "rawget(job, 'id')",
    "rawset": "rawset(job, 'id', i)",
    "select": "select(2, i, key)",
    "setmetatable": "setmetatable(object, meta)",
    "tonumber": "tonumber('1700000000')",
    "tostring": "tostring(i)",
    "tostring fraction": "tostring(i / 7)",
    "type": "type(key)",
    "unpack": "unpack(list, 2, 7)",
    "xpcall": "xpcall(nothing, add)",
    **_same_arguments("bit", "tobit bnot bswap tohex", "i"),
    **_same_arguments("bit", "band bor bxor lshift rshift arshift rol ror", "i, 5"),
    "cjson.decode": "cjson.decode(json)",
    "cjson.decode 1 KB": "cjson.decode(large)",
    "cjson.encode": "cjson.encode(job)",
    **_same_arguments("cjson", "new encode_sparse_array encode_max_depth decode_max_depth encode_keep_buffer", ""),
    **_same_arguments("cjson", "encode_number_precision encode_invalid_numbers decode_invalid_numbers", ""),
    "cmsgpack.pack": "cmsgpack.pack(job)",
    **_same_arguments("cmsgpack", "unpack unpack_one", "packed"),
    "cmsgpack.unpack_limit": "cmsgpack.unpack_limit(packed, 1)",
    **_same_arguments("coroutine", "create wrap", "nothing"),
    **_same_arguments("coroutine", "resume status", "thread"),
    "coroutine.running": "coroutine.running()",
    "coroutine.yield": "resume()",
    **_same_arguments("math", "abs ceil floor deg rad exp frexp modf log log10 sqrt random randomseed", "i"),
    **_same_arguments("math", "acos asin atan cos cosh sin sinh tan tanh", "0.5"),
    **_same_arguments("math", "atan2 fmod mod ldexp max min pow", "i, 3"),
    "os.clock": "os.clock()",
    "redis.acl_check_cmd": "redis.acl_check_cmd('GET', key)",
    **_same_arguments("redis", "breakpoint replicate_commands", ""),
    **_same_arguments("redis", "call pcall", "'SET', key, 'value'"),
    "redis.call integers": "redis.call('HSET', 'hash', 'at', 1700000000000 + i, 'count', i)",
    "redis.call fractions": "redis.call('HSET', 'hash', 'at', 1700000000 + i / 1000, 'tokens', i / 7)",
    "redis.call array": "redis.call('HMGET', 'hash', 'at', 'count', 'tokens')",
    "redis.pcall error": "redis.pcall('INCR', 'hash')",
    **_same_arguments("redis", "debug sha1hex status_reply", "key"),
    "redis.error_reply": "redis.error_reply('ERR failed')",
    "redis.log": "redis.log(redis.LOG_DEBUG, key)",
    "redis.set_repl": "redis.set_repl(2 + i % 2)",
    "redis.setresp": "redis.setresp(2 + i % 2)",
    **_same_arguments("string", "byte len lower upper reverse", "key"),
    "string.char": "string.char(65, 66)",
    "string.dump": "string.dump(add)",
    "string.find": "string.find(key, ':%d+:')",
    "string.find plain": "string.find(key, 'lock', 1, true)",
    "string.format": "string.format('%s:%d', key, i)",
    "string.gfind": "for _ in string.gfind(key, '[^:]+') do end",
    "string.gmatch": "for _ in string.gmatch(key, '[^:]+') do end",
    "string.gsub": "string.gsub(key, ':', '/')",
    "string.match": "string.match(key, '^(.-):(.*)$')",
    "string.rep": "string.rep(key, 3)",
    "string.sub": "string.sub(key, 6, 9)",
    "struct.pack": "struct.pack('>I4d', i, 0.5)",
    "struct.size": "struct.size('>I4d')",
    "struct.unpack": "struct.unpack('>I4d', binary)",
    "table.concat": "table.concat(job.data.tags, ',')",
    "table.foreach": "table.foreach(job, nothing)",
    "table.foreachi": "table.foreachi(list, nothing)",
    **_same_arguments("table", "getn maxn sort", "list"),
    "table.insert": "table.insert(list, i) list[9] = nil",
    "table.remove": "list[9] = i table.remove(list)",
    # This function only raises an error.
    "table.setn": "pcall(table.setn, list, 1)",
}
# The expression to compare, for rows whose statement is no expression, or whose result may differ between servers.
_COMPARED: Final[dict[str, str]] = {
    **{name: f"type({CALLS[name]})" for name in ("collectgarbage", "gcinfo", "math.random", "os.clock", "string.dump")},
    **{name: f"all({name}(key, '[^:]+'))" for name in ("string.gfind", "string.gmatch")},
    # The servers differ in the order of keys, and in the functions of cjson.
    "cjson.encode": "cjson.decode(cjson.encode(job))",
    "cmsgpack.pack": "cmsgpack.unpack(cmsgpack.pack(job))",
    "cjson.new": "cjson.new().encode(list)",
    "ipairs": "all(ipairs(list))",
    "pairs": "#all(pairs(job))",
    "load": "load(function() local piece = source source = nil return piece end)()",
    "loadstring": "loadstring(source)()",
    "table.insert": "table.insert(list, i), list",
    "table.remove": "table.remove(list), list",
    "table.sort": "table.sort(list), list",
}


@attrs.frozen
class Cost:
    """The median CPU time of one statement. `ratio` is the median of the rounds, against the fastest peer."""

    function: str
    node_ns: float
    peer: str
    peer_ns: float
    ratio: float


def script_for(name: str) -> str:
    """Return a script that runs the statement of a row ARGV[1] times."""
    return _LOOP % CALLS[name]


def result_script_for(name: str) -> str:
    """Return a script that returns the result of a row as a text."""
    return _RESULT % _COMPARED.get(name, CALLS[name])


def bench_sandbox(commands: Mapping[str, list[str]], rounds: int, only: str, console: Console) -> dict[str, Any]:
    """Measure the rows with `only` in their name, and print them. The first command is the node. Raises BenchError."""
    names = [name for name in CALLS if only in name]
    if not names:
        raise BenchError(f"no function has {only!r} in its name")
    with tempfile.TemporaryDirectory(prefix="trivet-bench-") as folder, ExitStack() as stack:
        servers = [stack.enter_context(running(name, command, Path(folder))) for name, command in commands.items()]
        listed = servers[0].call("EVAL", LIST_FUNCTIONS, 0)
        assert isinstance(listed, list)
        if missing := {name.decode() for name in listed if isinstance(name, bytes)} - set(CALLS):
            raise BenchError(f"the benchmark has no call of {', '.join(sorted(missing))}")
        measured = {name: _measure(name, _agreeing(name, servers, console), rounds) for name in names}
    costs = sorted((cost for cost in measured.values() if cost is not None), key=lambda cost: cost.ratio)
    console.print(_table(costs, rounds))
    if alone := [name for name, cost in measured.items() if cost is None]:
        console.print(f"no peer has {', '.join(alone)}")
    return {"sandbox": [attrs.asdict(cost) for cost in costs]}


def _agreeing(name: str, servers: Sequence[Server], console: Console) -> list[Server]:
    """Return the node and the peers that have its result for a row. Print why the others are left out."""
    node, results = servers[0], {}
    for server in servers:
        server.call("HSET", "hash", "at", 1, "count", 2, "tokens", 3)
        try:
            results[server] = server.call("EVAL", result_script_for(name), 0)
        except ErrorReply as error:
            if server is node:
                raise BenchError(f"{name} fails on the node: {error}") from error
            console.print(f"{server.name} is left out for {name}: {error}", markup=False)
    for server, result in results.items():
        if result != results[node]:
            console.print(f"{server.name} is left out for {name}: its result is {result!r}", markup=False)
    able = [server for server, result in results.items() if result == results[node]]
    if len(able) == 1 < len(results):
        raise BenchError(f"no peer has the node's result for {name}: {results[node]!r}")
    return able


def _measure(name: str, able: list[Server], rounds: int) -> Cost | None:
    """Return the cost of a row, or None if the node is the only server."""
    if len(able) == 1:
        return None
    script, node = script_for(name), able[0]
    # All servers get the same numbers as arguments.
    slowest_s = max(_cpu_s(server, script, _TRIAL_CALLS) for server in able)
    count = 2 * max(_TRIAL_CALLS, int(_SAMPLE_S * _TRIAL_CALLS / slowest_s))
    times_ns: dict[Server, list[float]] = {server: [] for server in able}
    for round_number in range(rounds):
        first = round_number % len(able)
        for server in able[first:] + able[:first]:
            spent_s = _cpu_s(server, script, count) - _cpu_s(server, script, 0)
            times_ns[server].append(max(spent_s * 1e9, 1) / count)
    peer = min(able[1:], key=lambda server: statistics.median(times_ns[server]))
    ratio = statistics.median(theirs / ours for ours, theirs in zip(times_ns[node], times_ns[peer], strict=True))
    return Cost(name, statistics.median(times_ns[node]), peer.name, statistics.median(times_ns[peer]), ratio)


def _cpu_s(server: Server, script: str, count: int) -> float:
    before_s = server.cpu_s()
    server.call("EVAL", script, 0, count)
    return max(server.cpu_s() - before_s, 1e-6)


def _table(costs: Sequence[Cost], rounds: int) -> Table:
    slow = sum(cost.ratio < TARGET for cost in costs)
    caption = f"{slow} of {len(costs)} below {TARGET}"
    headings = ("function", "node ns", "peer ns", "ratio", "fastest peer")
    table = figures_table(headings, (), f"CPU time of the functions of scripts, {rounds} rounds", caption)
    for cost in costs:
        table.add_row(cost.function, f"{cost.node_ns:.0f}", f"{cost.peer_ns:.0f}", f"{cost.ratio:.2f}", cost.peer)
    if costs:
        table.add_row("geometric mean", "", "", f"{statistics.geometric_mean(cost.ratio for cost in costs):.2f}")
    return table
