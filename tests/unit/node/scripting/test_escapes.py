"""A script escapes neither from the hook that ends it nor from the limit on its memory."""

import pytest

from trivet_node.scripting.gateway import Gateway
from trivet_node.scripting.lua_state import Failure, LuaState

# down(n, f) calls f inside of n calls of pcall(). `deepest` is the number at which C's stack is full.
DEPTH = """
local deepest = 0
local function probe(n) deepest = n pcall(probe, n + 1) end
local function down(n, f) if n > 0 then pcall(down, n - 1, f) else f() end end
local function spin() for i = 1, 1e7 do end end
probe(0)
"""
LARGE = "#(a" + " .. a" * 40 + ")"


class Server(Gateway):
    """Ends a script once it has called a command, and notes the commands."""

    def __init__(self):
        self.commands = []
        self.interruptions = 0

    def call(self, arguments):
        self.commands.append(arguments[0])
        return b":1\r\n"

    def memory_limit_bytes(self, for_libraries):
        return 8 * 2**20

    def interrupt(self):
        self.interruptions += bool(self.commands)
        return b"ERR killed" if self.interruptions > 2 else b""


def run(script):
    """Return the result of a script, and the commands that it has called."""
    server = Server()
    state = LuaState(server)
    return state.run(state.compile(script.encode()), 0, []), server.commands


@pytest.mark.parametrize(
    "catch",
    [
        "xpcall(fail, nil)",
        "xpcall(fail, {})",
        "xpcall(function() load(fail) grow() end, nil)",
        *[f"down(deepest - {n}, function() pcall(fail) grow() end)" for n in range(4)],
        *[f"down(deepest - {n}, function() xpcall(fail, grow) end)" for n in range(4)],
    ],
)
def test_the_limit_on_memory_holds_after_an_exception_that_no_handler_saw(catch):
    # In every build, the functions that a library has while it is loaded are those of Python.
    library = f"""
    local log = redis.log
    redis.register_function(function() {DEPTH}
      local a, size = string.rep('x', 2^20), 0
      local function fail() log() end
      local function grow() size = {LARGE} end
      {catch}
      if size == 0 then grow() end
    end)"""
    bodies = []
    state = LuaState(Server(), bodies.append)
    state.load(library.encode())
    result = state.run_function(bodies[0], 0, [])
    assert isinstance(result, Failure)
    assert b"not enough memory" in result.text


@pytest.mark.parametrize("margin", range(4))
@pytest.mark.parametrize(
    "work",
    [
        "xpcall(spin, function() redis.call('start') for i = 1, 10 do spin() end redis.call('end') end)",
        "redis.call('start') for i = 1, 100 do pcall(spin) end redis.call('end')",
        "redis.call('start') for i = 1, 100 do xpcall(spin, type) end redis.call('end')",
        "redis.call('start') for i = 1, 100 do coroutine.resume(coroutine.create(spin)) end redis.call('end')",
    ],
)
def test_a_full_stack_does_not_keep_the_hook_away(work, margin):
    # One statement for each line, because the hook ends a script at the start of a line.
    lines = work.replace(" redis.call('end')", "\nredis.call('end')")
    result, commands = run(
        f"{DEPTH} down(deepest - {margin}, function() {lines} end)\nredis.call('start') while 1 do end"
    )
    assert b"end" not in commands
    assert result.text == b"ERR killed"


@pytest.mark.parametrize(
    ("call", "expected"),
    [
        ("xpcall(error, nil)", "error in error handling"),
        ("xpcall(error, function() error('again') end)", "error in error handling"),
        (
            "xpcall(function() local function f() f() end f() end, function(err) return err:sub(-14) end)",
            "stack overflow",
        ),
    ],
)
def test_handlers_give_the_results_of_lua(call, expected):
    assert run(f"redis.call((select(2, {call})))")[1] == [expected.encode()]


@pytest.mark.long
@pytest.mark.parametrize(
    "call",
    [
        "string.find(a:sub(1, 140000), '.-' .. a:sub(1, 70000) .. 'b')",
        "string.gsub(a:sub(1, 20000), 'a*' .. a:sub(1, 10000) .. 'b', '')",
        "string.match(a, '[' .. ('b'):rep(1e5) .. 'a]*b')",
    ],
)
def test_a_slow_match_with_a_long_pattern_can_be_ended(call):
    result, _ = run(f"local a = ('a'):rep(1e6) redis.call('start')\n{call}\nwhile 1 do end")
    assert result.text == b"ERR killed"
