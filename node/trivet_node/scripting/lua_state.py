"""A Lua 5.1 state with a sandbox. Scripts can reach the server only through the Gateway.

A node has up to two states: one for EVAL, which SCRIPT FLUSH replaces, and one for function libraries.

Scripts get no Python objects. They call C closures around Python functions, which take and return bytes, numbers,
booleans and Lua tables. errors.lua replaces Python exceptions by Lua errors.

A Python object for a Lua table must not be kept after the call in which it was created. lupa stores a pointer to the
coroutine of that call, and Lua may free the coroutine. (Redis: script_lua.c, eval.c, function_lua.c.)
"""

import gc
import pkgutil
from collections.abc import Callable
from typing import Any, Final, final

from lupa.lua51 import LuaMemoryError, LuaRuntime
from mypy_extensions import i64

from trivet_node.scripting import bits, structs
from trivet_node.scripting.api import CONSTANTS, LOADING_CONSTANTS, RedisApi
from trivet_node.scripting.errors import INTERNAL, OUT_OF_MEMORY, REPLY, ScriptError
from trivet_node.scripting.gateway import Gateway
from trivet_node.scripting.memory import SPARE_BYTES, VALUE_BYTES, LuaMemory
from trivet_node.scripting.pace import INSTRUCTIONS_MAX, Pace
from trivet_node.scripting.randomness import ScriptRandom
from trivet_node.scripting.replies import ReplyReader
from trivet_node.scripting.serializers import JSON_CONSTANTS, PACK_CONSTANTS, Json, MessagePack, pack_float
from trivet_node.scripting.tables import TableBuilder

# The name of the sandbox's own Lua chunks. A script cannot give this name to a chunk.
_CHUNK_NAME: Final = b"=\1"
# Up to this number, keys and arguments are passed on the Lua stack; more are passed in tables.
_STACK_ARGUMENTS_MAX: Final = 200
# The message of Lua when its allocator fails.
_NO_MEMORY: Final = b"not enough memory"
# The functions that need no memory of Lua for their results.
_NUMERIC: Final[frozenset[str]] = frozenset([*bits.FUNCTIONS, "math.random"]) - {"bit.tohex"}

Function = Callable[..., object]


@final
class Failure:
    """An error that has ended a script.

    `is_counted`: INFO has counted the error already, for the command that failed. `line` and `source` are its position
    in the script, or empty. `is_unhandled`: the sandbox could not handle the error, for example for lack of memory.
    """

    def __init__(self, text: bytes, is_unhandled: bool, is_counted: bool, line: bytes, source: bytes) -> None:
        self.text: bytes = text
        self.is_unhandled: bool = is_unhandled
        self.is_counted: bool = is_counted
        self.line: bytes = line
        self.source: bytes = source


@final
class TableResult:
    """A table that a script has returned. Pass it to LuaState.encode() at once."""

    def __init__(self, table: object) -> None:
        self.table: object = table


@final
class LuaState:
    """A Lua state for scripts; with `register`, redis.register_function(), for function libraries."""

    def __init__(self, gateway: Gateway, register: Function | None = None) -> None:
        self._gateway: Gateway = gateway
        self._register: Function | None = register
        self._pace: Pace = Pace(gateway)
        self._api: RedisApi = RedisApi(gateway, self._pace)
        # Number of instances that cjson.new() has created.
        self._json_instances: int = 0
        # What has ended the script and must end its caller, too: the end of a simulated process, or Ctrl-C.
        self._ending: BaseException | None = None
        self._runtime: Any = LuaRuntime(
            encoding=None,
            source_encoding="latin-1",
            unpack_returned_tuples=True,
            register_eval=False,
            register_builtins=False,
            attribute_handlers=(_refuse, _refuse),
            max_memory=0,
        )
        self._memory: LuaMemory = LuaMemory(self._runtime)
        interface = self._load_sandbox()
        self._replies: ReplyReader = ReplyReader(self._runtime, interface, self._memory)
        self._api.attach(self._replies)
        self._pace.run_hook = interface[b"run_hook"]
        self._run: Any = interface[b"run"]
        self._run_with: Any = interface[b"run_with"]
        self._run_function: Any = interface[b"run_function"]
        self._compile: Any = interface[b"compile"]
        self._load: Any = interface[b"load"]
        self._encode: Any = interface[b"encode"]
        self._abandon: Any = interface[b"abandon"]

    def compile(self, body: bytes) -> object:
        """Compile a script to a Lua function. Raises ScriptError with the compiler's message."""
        try:
            self._begin([body])
            found = self._compile(body, b"@user_script")
        except LuaMemoryError:
            found = self._recover().text.removeprefix(b"ERR ")
        if isinstance(found, bytes):
            raise ScriptError(found)
        return found

    def run(self, script: object, key_count: int, request: list[bytes], first_key: int = 0) -> object:
        """Run a compiled script. From `first_key` on, `request` has `key_count` keys, and then the other arguments.

        Return bytes, a number, a boolean, None, a TableResult, or a Failure.
        """
        arguments = request[first_key:]
        try:
            self._begin(arguments)
            # A call with a star builds a list and a tuple first.
            if len(arguments) == 1:
                result = self._run(script, key_count, arguments[0])
            elif len(arguments) == 2:
                result = self._run(script, key_count, arguments[0], arguments[1])
            elif len(arguments) <= _STACK_ARGUMENTS_MAX:
                result = self._run(script, key_count, *arguments)
            else:
                keys = self._replies.table(arguments[:key_count])
                result = self._run_with(script, keys, self._replies.table(arguments[key_count:]))
        except LuaMemoryError:
            return self._recover()
        return self._outcome(result) if isinstance(result, tuple) else result

    def run_function(self, body: object, key_count: int, request: list[bytes], first_key: int = 0) -> object:
        """Run a function of a library. See run()."""
        arguments = request[first_key:]
        try:
            self._begin(arguments)
            keys = self._replies.table(arguments[:key_count])
            result = self._run_function(body, keys, self._replies.table(arguments[key_count:]))
        except LuaMemoryError:
            return self._recover()
        return self._outcome(result) if isinstance(result, tuple) else result

    def load(self, code: bytes) -> None:
        """Run the code of a library, which registers its functions. Raises ScriptError."""
        try:
            self._begin([code])
            error = self._load(code, b"@user_function")
        except LuaMemoryError:
            error = _NO_MEMORY
        if error is not None:
            self._raise_ending()
            raise ScriptError(self._recover().text if error.endswith((_NO_MEMORY, OUT_OF_MEMORY)) else b"ERR " + error)

    def encode(self, result: TableResult, protocol: int, script_protocol: int) -> list[bytes]:
        """Return a script's table as an encoded reply, followed by the errors in it that INFO has not counted."""
        try:
            encoded = self._encode(result.table, protocol, script_protocol) if self._memory.reserve(0) else None
        except LuaMemoryError:
            encoded = None
        if encoded is None:
            result.table = None
            text = self._recover().text
            return [b"-%s\r\n" % text, text]
        return [encoded] if isinstance(encoded, bytes) else [encoded[0], *encoded[1].split(b"\n")]

    def memory_bytes(self) -> int:
        return self._memory.used_bytes()

    def close(self) -> None:
        """Free the state, by breaking the reference cycles between it and its Python functions.

        Python's collector may never do that, because garbage.py excludes older objects.
        """
        # Lua must not be closed in the middle of a collection.
        self._memory.lift()
        self._runtime.gccollect()
        for held in gc.get_referents(self._runtime):
            # This dict holds the Python objects that Lua can reach. lupa expects that Python's collector clears it.
            if isinstance(held, dict):
                held.clear()
        self._api.attach(None)
        self._register = self._pace.run_hook = None
        self._run = self._run_with = self._run_function = self._compile = None
        self._load = self._encode = self._abandon = None
        self._runtime = None

    def _begin(self, arguments: list[bytes]) -> None:
        """Prepare a call into Lua. Raises LuaMemoryError if there is no room for the arguments."""
        self._pace.hooked_ms = 0
        memory = self._memory
        memory.limit_bytes = self._gateway.memory_limit_bytes(self._register is not None)
        size: i64 = 0
        for argument in arguments:
            size += len(argument) + VALUE_BYTES
        if not memory.reserve(size):
            raise LuaMemoryError

    def _outcome(self, result: Any) -> object:
        """Return the result for a tuple from outcome() of sandbox.lua."""
        if result[0] is True:
            return TableResult(result[1])
        self._raise_ending()
        if len(result) == 3:
            return self._recover() if result[2] == _NO_MEMORY else Failure(result[2], True, False, b"", b"")
        if result[2] == OUT_OF_MEMORY:
            return self._recover()
        if result[2].endswith(_NO_MEMORY):
            # A coroutine or a library has passed the error on.
            self._memory.collect()
        return Failure(result[2], False, result[1], result[3] or b"", result[4] or b"")

    def _recover(self) -> Failure:
        """Free the memory of a run that has reached the limit, and return its error."""
        self._memory.lift()
        self._abandon()
        self._memory.collect()
        return Failure(OUT_OF_MEMORY, False, False, b"", b"")

    def _load_sandbox(self) -> Any:
        """Load the sandbox and return its interface: a table of functions for Python."""
        host = self._runtime.table_from(
            {
                b"PRELUDE": _CHUNK_NAME,
                b"INSTRUCTIONS_MAX": INSTRUCTIONS_MAX,
                b"is_for_scripts": self._register is None,
                b"is_repeatable": self._gateway.is_repeatable(),
                b"describe": self._describe,
                b"interrupt": self._interrupt,
                b"lift_limit": self._memory.lift,
                b"enforce_limit": self._memory.enforce,
                # _interrupt() can return a text that Lua has already without an allocation.
                b"OUT_OF_MEMORY": OUT_OF_MEMORY,
                b"load": self._load_file,
                b"functions": self._functions,
                b"loading_functions": self._loading_functions,
                b"pack_float": _wrap_function(self._gateway, self._memory, self._pace, pack_float, False),
            }
        )
        return self._load_file(b"sandbox.lua")(host)

    def _load_file(self, name: bytes) -> Any:
        source = pkgutil.get_data("trivet_node.scripting", name.decode())
        return self._runtime.eval(b"loadstring")(source, _CHUNK_NAME)

    def _functions(self, tables: Any, store: Any, new: Any) -> Any:
        """Return the functions and the constants of scripts, by paths such as `redis.call`."""
        builder = TableBuilder(tables, self._memory)
        functions: dict[str, Function] = {
            **bits.FUNCTIONS,
            **structs.functions(self._pace),
            **ScriptRandom().functions(),
            **self._make_json(builder, store, new).functions(),
            **MessagePack(builder).functions(),
            **self._api.functions(),
        }
        if self._register is None:
            functions.update(self._api.eval_functions())
        table = self._table(functions)
        for name, function in self._api.command_functions().items():
            table[name.encode()] = function
        return table, self._table({**CONSTANTS, **JSON_CONSTANTS, **PACK_CONSTANTS})

    def _make_json(self, builder: TableBuilder, store: Any, new: Any) -> Json:
        """Return a new instance of cjson. Two nested functions that call each other would keep the Lua state alive."""

        def new_json() -> object:
            json = self._make_json(builder, store, new)
            return new(self._table(json.functions()), self._table(JSON_CONSTANTS), json.number)

        self._json_instances += 1
        return Json(self._json_instances, builder, store, new_json)

    def _loading_functions(self) -> Any:
        """Return the functions and constants for a library while it is loaded."""
        functions: dict[str, Function] = {"redis.log": self._api.log}
        if self._register is not None:
            functions["redis.register_function"] = self._register
        return self._table(functions), self._table(LOADING_CONSTANTS)

    def _table(self, contents: Any) -> Any:
        return self._runtime.table_from(
            {
                name.encode(): _wrap_function(self._gateway, self._memory, self._pace, value, name in _NUMERIC)
                if callable(value)
                else value
                for name, value in contents.items()
            }
        )

    def _describe(self, error: object) -> tuple[bytes, int, int]:
        """Return text, kind and argument number of the Lua error for a Python exception."""
        self._memory.lift()
        if isinstance(error, ScriptError):
            return error.text, error.kind, error.argument
        return INTERNAL, REPLY, 0

    def _interrupt(self) -> object:
        """Return the error that must end the script, or the number of instructions until the next call."""
        if not self._memory.reserve(0):
            self._memory.stop_growth()
            return OUT_OF_MEMORY
        try:
            return self._gateway.interrupt() or self._pace.next_instructions()
        except Exception:
            self._gateway.log_exception()
            return INTERNAL
        except BaseException as error:
            # As a Lua error, a script could catch it and go on for ever.
            self._ending = error
            return INTERNAL

    def _raise_ending(self) -> None:
        error, self._ending = self._ending, None
        if error is not None:
            raise error


def _refuse(*arguments: object) -> object:
    raise AttributeError("scripts have no access to objects")


def _wrap_function(gateway: Gateway, memory: LuaMemory, pace: Pace, function: Function, is_numeric: bool) -> Function:
    """Wrap a function for Lua, so that it raises only ScriptError, and Lua has room for its result.

    The exception must hold no frame with arguments, because an object for a Lua table would live too long in it.
    """

    def wrapped(*arguments: object) -> object:
        try:
            if is_numeric:
                return function(*arguments)
            pace.give_way()
            return _call_with_room(memory, function, arguments)
        except LuaMemoryError:
            failure = ScriptError(OUT_OF_MEMORY, REPLY)
        except ScriptError as error:
            failure = ScriptError(error.text, error.kind, error.argument)
        except Exception:
            gateway.log_exception()
            failure = ScriptError(INTERNAL, REPLY)
        arguments = ()
        memory.lift()
        raise failure

    return wrapped


def _call_with_room(memory: LuaMemory, function: Function, arguments: tuple[object, ...]) -> object:
    """Return the result of a function. Raises LuaMemoryError if Lua has no room for it."""
    if not memory.reserve(0):
        raise LuaMemoryError
    result = function(*arguments)
    size = len(result) if isinstance(result, bytes) else 0
    if isinstance(result, tuple):
        for value in result:
            size += len(value) if isinstance(value, bytes) else 0
    if size > SPARE_BYTES and not memory.reserve(size):
        raise LuaMemoryError
    return result
