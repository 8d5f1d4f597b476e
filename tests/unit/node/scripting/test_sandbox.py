"""Attacks on the sandbox of scripts. They reach no Python object, and do not affect later scripts."""

import gc
from typing import Any

import pytest
from lupa.lua51 import LuaRuntime

from tests.support.node import TestNode
from trivet_node.scripting.gateway import Gateway
from trivet_node.scripting.lua_state import Failure, LuaState

pytestmark = pytest.mark.long

# Collects everything that a script can reach from its globals, and visits each value once.
CRAWL = """
local seen, found = {}, {}
local function visit(value, path)
  local kind = type(value)
  if kind == 'userdata' and value ~= cjson.null then found[#found + 1] = path end
  if kind ~= 'table' or seen[value] then return end
  seen[value] = true
  for key, element in pairs(value) do
    visit(key, path .. '.' .. tostring(key))
    visit(element, path .. '.' .. tostring(key))
  end
  visit(getmetatable(value), path .. '#')
end
visit(_G, '_G')
visit(getmetatable(''), 'string#')
visit(getmetatable(cjson.null), 'null#')
return found
"""

# The results of catching an error that Python has raised, for each way to catch one.
CATCHERS = [
    "select(2, pcall(function() FUNCTION(ARGUMENT) end))",
    "select(3, pcall(pcall, function() FUNCTION(ARGUMENT) end))",
    "select(2, pcall(function() error(select(2, pcall(function() FUNCTION(ARGUMENT) end))) end))",
    "select(2, xpcall(function() FUNCTION(ARGUMENT) end, function(e) return e end))",
    "select(2, xpcall(function() FUNCTION(ARGUMENT) end, function(e) return {e} end))",
    "select(2, coroutine.resume(coroutine.create(function() FUNCTION(ARGUMENT) end)))",
    "select(2, pcall(coroutine.wrap(function() FUNCTION(ARGUMENT) end)))",
    "select(2, load(function() FUNCTION(ARGUMENT) end))",
    "select(2, pcall(string.gsub, 'x', 'x', function() FUNCTION(ARGUMENT) end))",
    "select(2, pcall(table.sort, {1, 2, 3}, function() FUNCTION(ARGUMENT) end))",
    "select(2, pcall(function() return setmetatable({}, {__index = function() FUNCTION(ARGUMENT) end}).x end))",
    "select(2, pcall(tostring, setmetatable({}, {__tostring = function() FUNCTION(ARGUMENT) end})))",
]
CALLS = [
    ("redis.call", "'nosuch'"),
    ("redis.call", "{}"),
    ("cjson.decode", "'bad'"),
    ("cjson.decode", "{}"),
    ("cmsgpack.unpack", "'\\193'"),
    ("struct.pack", "'y'"),
    ("bit.band", "{}"),
    ("math.random", "0"),
    ("redis.log", "{}"),
    ("redis.setresp", "function() end"),
    ("redis.sha1hex", ""),
]

# Each attack must end in an error or return nothing. None may change anything for other scripts.
ATTACKS = [
    "return python",
    "return io",
    "return os.execute",
    "return os.getenv",
    "os.clock = nil",
    "server.call = nil",
    "return debug",
    "return package",
    "return require",
    "return dofile",
    "return loadfile",
    "return newproxy",
    "return getfenv",
    "return setfenv",
    "return module",
    "return POBJECT",
    "return loadstring('return python')()",
    "return loadstring('return debug')()",
    "return load(function() return nil end)()",
    "return coroutine.wrap(function() return python end)()",
    "return redis.call.__class__",
    "return redis.call.__globals__",
    "return (redis.call)['__init__']",
    "return cjson.null.__class__",
    "return getmetatable(redis.call)",
    "return getmetatable(cjson.null)",
    "return setmetatable(cjson.null, {})",
    "return string.dump(redis.call)",
    "return loadstring(string.dump(function() return 1 end))",
    "local d = string.dump(function() end) return load(function() local piece = d d = nil return piece end)",
    "_G.x = 1",
    "rawset(_G, 'x', 1)",
    "setmetatable(_G, nil)",
    "setmetatable(_G, {__index = {}})",
    "getmetatable(_G).__index = nil",
    "rawset(getmetatable(_G), '__index', nil)",
    "getmetatable('').__index = {}",
    "rawset(getmetatable(''), '__index', {})",
    "getmetatable('').__gc = 1",
    "string.upper = nil",
    "rawset(string, 'upper', nil)",
    "table.insert(string, 1)",
    "table.insert(redis, 1, 1)",
    "table.setn(redis, 1)",
    "redis.call = nil",
    "local _, t = pairs(redis) t.call = nil",
    "local n, t = pairs(string) rawset(t, 'upper', nil)",
    "next(redis, 'nosuchkey')",
    "for k in pairs(redis) do redis[k] = nil end",
    "table.foreach(redis, function(k) redis[k] = nil end)",
    "error(redis)",
    "error(_G)",
    "error(setmetatable({}, {__newindex = function() error('x') end}))",
    "error(setmetatable({}, {__index = function(t, k) return function() end end}))",
    "error(setmetatable({}, {__tostring = function() error('x') end}))",
    "error(cjson.null)",
    "error(function() end)",
    "error(coroutine.create(function() end))",
    "error({err = {}})",
    "error({err = 'x', line = {}, source = {}})",
    "error({err = 'x', line = 'a\\nb', source = 'c\\r\\nd'})",
    "return {err = setmetatable({}, {__tostring = function() return 'x' end})}",
    "return setmetatable({}, {__index = function() return 'x' end})",
    "local t = setmetatable({}, {__index = function(t, k) return 1 end}) return #cjson.encode(t)",
    "__redis__err__handler(nil)",
    "__redis__err__handler(redis)",
    "xpcall(error, __redis__err__handler)",
    "return string.find(string.rep('a', 300000), string.rep('a?', 300000))",
    "return string.match(string.rep('a', 300000), string.rep('a-', 300000))",
    "return ('a'):rep(300000):gsub(('a*'):rep(300000), '')",
    "for _ in string.gmatch(string.rep('a', 300000), string.rep('a+', 300000)) do end",
    "return string.rep('x', 2^40)",
    "return unpack({}, 1, 1e8)",
    "local function f() return f() + 1 end return f()",
    "local function f() return pcall(f) end return f()",
    "local function f(n) return string.gsub('x', 'x', function() return f(n + 1) end) end return f(1)",
    "local function f() return coroutine.wrap(f)() end return f()",
    "local t = {} for i = 1, 1e4 do t = {t} end return cjson.encode(t)",
    "local t = {} for i = 1, 1e4 do t = {t} end return #cmsgpack.pack(t)",
    "return cmsgpack.unpack(string.rep('\\145', 1e5))",
    "return cjson.decode(string.rep('[', 1e5))",
    "cjson.decode_max_depth(1e9) return cjson.decode(string.rep('[', 1e6))",
    "return loadstring('return ' .. string.rep('(', 1e5))",
    "return loadstring(string.rep('a.', 1e5) .. 'b = 1')",
    "return table.concat({}, 'x', 1, 1e8)",
    "return string.format('%99999d', 1)",
    "return string.format('%s', redis.call)",
    "return struct.pack('i' .. string.rep('9', 100), 1)",
    "return struct.unpack('c999999999', 'x')",
    "return struct.pack(string.rep('x', 1e5))",
    "return struct.unpack(string.rep('b', 9000), string.rep('x', 9000))",
    "return redis.call(unpack({}, 1, 7000))",
    "return redis.call(redis.call, redis, cjson.null, coroutine.create(function() end))",
    "return redis.sha1hex(redis)",
    "return redis.log(3, redis, cjson.null)",
    "redis.setresp(1/0)",
    "redis.set_repl(0/0)",
    "return bit.tohex(1, -2^31)",
    "return math.random(-2^31, 2^31 - 1)",
    "return collectgarbage('nosuch')",
    "return tostring(setmetatable({}, {__tostring = redis.call}))",
    "return coroutine.wrap(function() coroutine.yield(redis.call('nosuch')) end)()",
    "local c = coroutine.create(function() error({err = 'x'}) end) coroutine.resume(c) return coroutine.resume(c)",
    "return coroutine.resume(coroutine.running())",
    "return pcall(pcall)",
    "return pcall()",
    "return xpcall()",
    "return xpcall(redis.call, redis.call)",
    "return select(-1)",
    "return next({}, redis.call)",
]
PROBE = """
return {type(redis.call), string.upper('x'), ('x'):upper(), #KEYS, tostring(1), cjson.encode({1}),
  redis.call('PING').ok}
"""


@pytest.fixture(scope="module")
def node() -> TestNode:
    """One Lua state for all attacks, so that later attacks meet the effects of earlier ones."""
    return TestNode()


def probe(node: TestNode) -> Any:
    return node.call("EVAL", PROBE, 0)


def test_no_userdata_is_in_reach(node: TestNode) -> None:
    assert node.call("EVAL", CRAWL, 0) == []


@pytest.mark.parametrize("attack", ATTACKS)
def test_an_attack_changes_nothing(node: TestNode, attack: str) -> None:
    before = probe(node)
    reply = node.call("EVAL", attack, 0)
    assert "<" not in str(reply), "this may be an object of Python"
    assert "Traceback" not in str(reply)
    assert "PRELUDE" not in str(reply)
    assert "\x01" not in str(reply)
    assert node.call("EVAL", CRAWL, 0) == []
    assert probe(node) == before


@pytest.mark.parametrize("catcher", CATCHERS)
@pytest.mark.parametrize(("function", "argument"), CALLS)
def test_errors_of_python_are_never_caught_as_such(node: TestNode, catcher: str, function: str, argument: str) -> None:
    expression = catcher.replace("FUNCTION", function).replace("ARGUMENT", argument)
    script = f"local e = {expression} while type(e) == 'table' do e = e[1] or e.err end return type(e)"
    assert node.call("EVAL", script, 0) == b"string"


def test_tables_of_dead_coroutines_are_not_held(node: TestNode) -> None:
    # The wrapper of a Lua table that outlives its coroutine crashes the process when it is freed.
    script = """
        for i = 1, 1000 do
          local body = coroutine.wrap(function(t)
            coroutine.yield(redis.call('ECHO', i))
            pcall(redis.call, t, {}, function() end)
            pcall(bit.band, t)
            pcall(cjson.decode, t)
            pcall(cmsgpack.unpack, cmsgpack.pack({t}))
            redis.call('SET', 'k', i)
            redis.call('MGET', 'k', 'l')
            cjson.new().encode_max_depth(5)
            cjson.decode('{"a":[1,{"b":2}]}')
          end)
          body({})
          body()
        end
        collectgarbage() collectgarbage()
        return redis.call('GET', 'k')
    """
    assert node.call("EVAL", script, 0) == b"1000"
    gc.collect()
    assert node.call("EVAL", "return redis.call('SET', 'k', 1)", 0) == b"OK"


def test_strings_are_any_bytes(node: TestNode) -> None:
    data = bytes(range(256)) * 3
    assert node.call("EVAL", "return redis.call('ECHO', ARGV[1]) .. KEYS[1]", 1, data, data) == data + data
    assert node.call("EVAL", "return cjson.decode(cjson.encode(ARGV[1])) == ARGV[1]", 0, data) == 1
    assert node.call("EVAL", "return cmsgpack.unpack(cmsgpack.pack(ARGV[1])) == ARGV[1]", 0, data) == 1


@pytest.mark.release
def test_scripts_leave_no_garbage_behind(node: TestNode) -> None:
    script = "local t = {} for i = 1, 1000 do t[i] = {i, tostring(i)} end redis.call('SET', 'k', 'v') return #t"
    used = []
    for _ in range(6):
        for _ in range(100):
            node.call("EVAL", script, 0)
        machine = node.server.scripts.script_state(Gateway())
        used.append(machine.memory_bytes())
    assert used[-1] < 4_000_000
    assert used[-1] < 2 * max(used[:3])


def test_a_fault_of_ours_is_an_error_in_the_script() -> None:
    faults: list[str] = []

    class FaultyGateway(Gateway):
        def call(self, arguments: list[bytes]) -> bytes:
            raise ZeroDivisionError

        def log(self, level: int, text: bytes) -> None:
            raise ZeroDivisionError

        def interrupt(self) -> bytes:
            # On a busy machine, a short script is interrupted, too.
            if is_endless:
                raise ZeroDivisionError
            return b""

        def log_exception(self) -> None:
            faults.append("fault")

    is_endless = False
    machine = LuaState(FaultyGateway())
    for body in (b"return redis.call('GET', 'k')", b"return redis.log(1, 'x')", b"while true do end"):
        is_endless = body.startswith(b"while")
        result = machine.run(machine.compile(body), 0, [])
        assert isinstance(result, Failure)
        assert result.text == b"ERR internal error, see the log of the server"
    is_endless = False
    assert machine.run(machine.compile(b"return redis.pcall('GET', 'k').err"), 0, [])
    assert faults == ["fault"] * 4


def test_each_script_logs_the_levels_that_the_log_takes_then() -> None:
    class LoggingGateway(Gateway):
        def is_logged(self, level: int) -> bool:
            return level >= lowest

        def log(self, level: int, text: bytes) -> None:
            lines.append((level, text))

        def interrupt(self) -> bytes:
            return b""

    machine = LuaState(LoggingGateway())
    script = machine.compile(b"for i = 0, 7 do redis.log(i % 4, 'a', {}, 0.1) end")
    for lowest in (2, 0, 3):
        lines: list[tuple[int, bytes]] = []
        machine.run(script, 0, [])
        assert lines == [(level, b"a 0.1") for level in range(lowest, 4)] * 2


@pytest.mark.parametrize(
    "change",
    [
        "T.x = 1",
        "T[2] = 'more'",
        "T[0] = 'before'",
        "T[1] = nil",
        "T[1] = {}",
        "T[1], T.x = nil, 1",
        "setmetatable(T, {__index = function() return 'hidden' end})",
        "error(T)",
    ],
)
def test_a_change_of_keys_or_argv_does_not_reach_the_next_script(change: str) -> None:
    show = "for k, v in pairs(T) do found[#found + 1] = k .. '=' .. v end found[#found + 1] = tostring(T.missing) "
    script = "local found = {} " + show.replace("T", "KEYS") + show.replace("T", "ARGV") + "return found"
    node = TestNode()
    for name in ("KEYS", "ARGV"):
        node.call("EVAL", change.replace("T", name), 1, "old key", "old argument")
        assert node.call("EVAL", script, 1, "k", "a") == [b"1=k", b"nil", b"1=a", b"nil"]
        assert node.call("EVAL", script, 0, "a", "b") == [b"nil", b"1=a", b"2=b", b"nil"]


def test_a_function_can_keep_its_arguments() -> None:
    node = TestNode()
    body = "function(keys) first = first or keys return first end"
    node.call("FUNCTION", "LOAD", f"#!lua name=a\nlocal first redis.register_function('f', {body})")
    assert [node.call("FCALL", "f", 1, key) for key in "abc"] == [[b"a"]] * 3


def test_scripts_with_slow_instructions_are_interrupted_often() -> None:
    """Lua hashes only a part of long strings. So it compares each of these with hundreds of others."""

    class CountingGateway(Gateway):
        interrupts = 0

        def interrupt(self) -> bytes:
            self.interrupts += 1
            return b""

    gateway = CountingGateway()
    machine = LuaState(gateway)
    machine.run(machine.compile(b"local t = {} for i = 1, 1e5 do t[i] = ('a'):rep(50) .. i end"), 0, [])
    assert gateway.interrupts > 30


@pytest.mark.parametrize(("step_ms", "counts"), [(0, range(5, 20)), (100, range(500, 20_000))])
def test_the_hook_runs_more_often_while_instructions_take_long(step_ms: int, counts: range) -> None:
    class SlowGateway(Gateway):
        interrupts = 0

        def interrupt(self) -> bytes:
            self.interrupts += 1
            return b""

        def running_ms(self) -> int:
            return self.interrupts * step_ms

    gateway = SlowGateway()
    machine = LuaState(gateway)
    machine.run(machine.compile(b"for i = 1, 1e4 do end"), 0, [])
    assert gateway.interrupts in counts


@pytest.mark.parametrize(
    "script",
    [
        b"for i = 1, 100 do redis.call('KEYS', '*') end",
        b"coroutine.wrap(function() for i = 1, 100 do pcall(redis.call, 'KEYS', '*') end end)() error('x')",
        b"string.gsub(('x'):rep(100), '.', redis.call)",
        b"redis.call('KEYS', '*') redis.sha1hex('')",
    ],
)
def test_a_kill_arrives_after_one_slow_command(script: bytes) -> None:
    class SlowGateway(Gateway):
        calls = 0

        def call(self, arguments: list[bytes]) -> bytes:
            self.calls += 1
            return b":1\r\n"

        def running_ms(self) -> int:
            return self.calls * 100

        def interrupt(self) -> bytes:
            return b"ERR killed" if self.calls else b""

    gateway = SlowGateway()
    machine = LuaState(gateway)
    assert (machine.run(machine.compile(script), 0, []).text, gateway.calls) == (b"ERR killed", 1)


@pytest.mark.parametrize("function", [b"size", b"pack", b"unpack"])
def test_a_kill_ends_a_long_format_of_struct(function: bytes) -> None:
    class SlowGateway(Gateway):
        looks = 0

        def running_ms(self) -> int:
            self.looks += 1
            return self.looks * 10

        def interrupt(self) -> bytes:
            return b"ERR killed"

    machine = LuaState(SlowGateway())
    script = machine.compile(b"return struct.%s(ARGV[1], '')" % function)
    assert machine.run(script, 0, [b" " * 100_000]).text == b"ERR killed"


def test_a_kill_ends_the_encoding_of_an_array_with_a_long_gap() -> None:
    class KillingGateway(Gateway):
        def interrupt(self) -> bytes:
            return b"ERR killed"

    machine = LuaState(KillingGateway())
    script = machine.compile(b"cjson.encode_sparse_array(false, 0) return #cjson.encode({[300000] = 1})")
    before = machine.memory_bytes()
    assert machine.run(script, 0, []).text == b"ERR killed"
    assert machine.memory_bytes() - before < 1_000_000


@pytest.mark.parametrize(
    ("decode", "data"),
    [
        (b"cjson.decode", b"[" + b"1," * 50_000 + b"1]"),
        (b"cjson.decode", b'"' + b"\\n" * 500_000 + b'"'),
        (b"cmsgpack.unpack", b"\xdc\xc3\x50" + b"\1" * 50_000),
    ],
    ids=["array", "string", "MessagePack"],
)
def test_a_kill_ends_a_decoder_and_leaves_nothing_for_the_next(decode: bytes, data: bytes) -> None:
    class KillingGateway(Gateway):
        answers = [b"", b"", b"ERR killed"]  # noqa: RUF012

        def interrupt(self) -> bytes:
            return self.answers.pop(0) if self.answers else b""

    machine = LuaState(KillingGateway())
    result = machine.run(machine.compile(b"return %s(ARGV[1])" % decode), 0, [data])
    assert result.text == b"ERR killed"
    assert machine.run(machine.compile(b"return cjson.encode(cjson.decode('[[2]]'))"), 0, []) == b"[[2]]"


@pytest.mark.parametrize(
    ("use", "flush"),
    [
        (["EVAL", "return cjson.new().decode(cjson.encode({redis.call('PING')}))", 0], "SCRIPT FLUSH"),
        (["FUNCTION", "LOAD", "#!lua name=a\nredis.register_function('f', function() return 1 end)"], "FUNCTION FLUSH"),
    ],
)
def test_a_flush_frees_the_lua_state_without_the_garbage_collector(use: list[object], flush: str) -> None:
    """In a node, the collector excludes older objects (garbage.py)."""

    def count_states() -> int:
        return sum([type(held) is LuaRuntime for held in gc.get_objects()])

    node = TestNode()
    gc.collect()
    gc.disable()
    try:
        before = count_states()
        node.call(*use)
        assert count_states() == before + 1
        node.run(flush)
        assert count_states() == before
    finally:
        gc.enable()
