"""The table `redis` of scripts. (Redis: script_lua.c.)"""

import hashlib
from collections.abc import Callable
from typing import Final, final

from lupa.lua51 import LuaMemoryError

from trivet_node.scripting.arguments import NOTHING, command_argument, number_or_none, text_or_none, truncate
from trivet_node.scripting.errors import COUNTED_REPLY, INTERNAL, OUT_OF_MEMORY, REPLY, ScriptError
from trivet_node.scripting.gateway import Gateway
from trivet_node.scripting.pace import Pace
from trivet_node.scripting.replies import ReplyReader
from trivet_wire.version import REDIS_VERSION

_NO_ARGUMENT: Final = b"ERR Please specify at least one argument for this redis lib call"
_BAD_ARGUMENT: Final = b"ERR Lua redis lib command arguments must be strings or integers"
_WRONG_ARGUMENTS: Final = b"ERR wrong number or type of arguments"
_BAD_TARGETS: Final = b"ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE."
_ALL_TARGETS: Final = 3
_WARNING: Final = 3
_MINUS: Final = 45
_EXCLAMATION: Final = 33
_LOG_CONSTANTS: Final[dict[str, object]] = {
    "redis.LOG_DEBUG": 0,
    "redis.LOG_VERBOSE": 1,
    "redis.LOG_NOTICE": 2,
    "redis.LOG_WARNING": _WARNING,
}
_VERSION_NUMBERS: Final = [int(part) for part in REDIS_VERSION.split(".")]

# Constants for a library while it is loaded, and for every script.
LOADING_CONSTANTS: Final[dict[str, object]] = {
    **_LOG_CONSTANTS,
    "redis.REDIS_VERSION": REDIS_VERSION.encode(),
    "redis.REDIS_VERSION_NUM": _VERSION_NUMBERS[0] << 16 | _VERSION_NUMBERS[1] << 8 | _VERSION_NUMBERS[2],
}
CONSTANTS: Final[dict[str, object]] = {
    **LOADING_CONSTANTS,
    "redis.REPL_NONE": 0,
    "redis.REPL_AOF": 1,
    "redis.REPL_SLAVE": 2,
    "redis.REPL_REPLICA": 2,
    "redis.REPL_ALL": _ALL_TARGETS,
}


@final
class RedisApi:
    """The functions of `redis` for one Lua state."""

    def __init__(self, gateway: Gateway, pace: Pace) -> None:
        self._pace: Pace = pace
        self._gateway: Gateway = gateway
        # None before attach() and after the Lua state is closed.
        self._replies: ReplyReader | None = None

    def attach(self, replies: ReplyReader | None) -> None:
        """Set the converter of replies; None when the Lua state is closed."""
        self._replies = replies

    def functions(self) -> dict[str, Callable[..., object]]:
        """Return the functions of every script, by name."""
        return {
            "redis.log": self.log,
            "redis.sha1hex": self._sha1hex,
            "redis.error_reply": self._error_reply,
            "redis.status_reply": self._status_reply,
            "redis.setresp": self._setresp,
            "redis.set_repl": self._set_repl,
            "redis.acl_check_cmd": self._acl_check_cmd,
        }

    def command_functions(self) -> dict[str, Callable[..., object]]:
        """Return the functions that run commands. They raise only ScriptError, and keep no argument in its frames."""
        return {"redis.call": self.call, "redis.pcall": self.pcall}

    def eval_functions(self) -> dict[str, Callable[..., object]]:
        """Return the functions of EVAL scripts that libraries do not have."""
        return {
            "redis.replicate_commands": self._replicate_commands,
            "redis.breakpoint": self._breakpoint,
            "redis.debug": self._debug,
        }

    def call(self, *arguments: object) -> object:
        """redis.call(command, ...): raises errors."""
        outcome = self._perform(arguments, False)
        if isinstance(outcome, ScriptError):
            arguments = ()
            raise outcome
        return outcome

    def pcall(self, *arguments: object) -> object:
        """redis.pcall(command, ...): returns the errors of commands."""
        outcome = self._perform(arguments, True)
        if isinstance(outcome, ScriptError):
            arguments = ()
            raise outcome
        return outcome

    def log(self, *arguments: object) -> tuple[object, ...]:
        """redis.log(level, message, ...)."""
        if len(arguments) < 2:
            raise ScriptError(b"ERR redis.log() requires two arguments or more.", REPLY)
        level = number_or_none(arguments[0])
        if level is None:
            raise ScriptError(b"ERR First argument must be a number (log level).", REPLY)
        if not 0 <= truncate(level) <= _WARNING:
            raise ScriptError(b"ERR Invalid debug level.", REPLY)
        if self._gateway.is_logged(truncate(level)):
            texts = [text_or_none(argument) for argument in arguments[1:]]
            self._gateway.log(truncate(level), b" ".join([text for text in texts if text is not None]))
        return NOTHING

    def _run(self, words: list[bytes] | None) -> bytes:
        """Run a command and return its encoded reply. None: an argument is neither a string nor a number.

        An error that INFO has not counted begins with `!` instead of `-`.
        """
        if not words:
            return b"!%s\r\n" % (_BAD_ARGUMENT if words is None else _NO_ARGUMENT)
        try:
            return self._gateway.call(words)
        except ScriptError as error:
            return b"-%s\r\n" % error.text
        except Exception:
            self._gateway.log_exception()
            return b"!%s\r\n" % INTERNAL

    def _perform(self, arguments: tuple[object, ...], returns_errors: bool) -> object:
        """Run a command. Return its reply as a Lua value, or a ScriptError to raise."""
        words: list[bytes] = []
        for argument in arguments:
            word = argument if isinstance(argument, bytes) else command_argument(argument)
            if word is not None:
                words.append(word)
        replies = self._replies
        assert replies is not None
        error = None
        try:
            self._pace.give_way()
            reply = self._run(words if len(words) == len(arguments) else None)
            kind = reply[0]
            if kind not in (_MINUS, _EXCLAMATION):
                return replies.read(reply)
            if returns_errors:
                return replies.error(reply[1:-2], kind == _MINUS)
            error = ScriptError(reply[1:-2], COUNTED_REPLY if kind == _MINUS else REPLY)
        except ScriptError as killed:
            error = ScriptError(killed.text, REPLY)
        except LuaMemoryError:
            pass
        replies.memory.lift()
        return error or ScriptError(OUT_OF_MEMORY, REPLY)

    def _sha1hex(self, *arguments: object) -> bytes:
        if len(arguments) != 1:
            raise ScriptError(b"ERR wrong number of arguments", REPLY)
        return hashlib.sha1(text_or_none(arguments[0]) or b"").hexdigest().encode()

    def _error_reply(self, *arguments: object) -> object:
        replies = self._replies
        assert replies is not None
        if len(arguments) != 1 or not isinstance(arguments[0], bytes):
            return replies.error(_WRONG_ARGUMENTS, False)
        text = arguments[0].split(b"\0", 1)[0].removeprefix(b"-")
        code, space, message = text.partition(b" ")
        if not space:
            code, message = b"ERR", code
        return replies.error(code + b" " + message.strip(b"\r\n"), False)

    def _status_reply(self, *arguments: object) -> object:
        replies = self._replies
        assert replies is not None
        if len(arguments) != 1 or not isinstance(arguments[0], bytes):
            return replies.error(_WRONG_ARGUMENTS, False)
        return replies.status(arguments[0])

    def _setresp(self, *arguments: object) -> tuple[object, ...]:
        if len(arguments) != 1:
            raise ScriptError(b"ERR redis.setresp() requires one argument.", REPLY)
        protocol = truncate(number_or_none(arguments[0]) or 0)
        if protocol not in (2, 3):
            raise ScriptError(b"ERR RESP version must be 2 or 3.", REPLY)
        self._gateway.set_protocol(protocol)
        return NOTHING

    def _set_repl(self, *arguments: object) -> tuple[object, ...]:
        if len(arguments) != 1:
            raise ScriptError(b"ERR redis.set_repl() requires two arguments.", REPLY)
        targets = truncate(number_or_none(arguments[0]) or 0)
        if targets & ~_ALL_TARGETS:
            raise ScriptError(_BAD_TARGETS, REPLY)
        self._gateway.set_propagation(targets)
        return NOTHING

    def _acl_check_cmd(self, *arguments: object) -> bool:
        if not arguments:
            raise ScriptError(_NO_ARGUMENT, REPLY)
        words = [command_argument(argument) for argument in arguments]
        given = [word for word in words if word is not None]
        if len(given) != len(words):
            raise ScriptError(_BAD_ARGUMENT, REPLY)
        return self._gateway.may_run(given)

    def _replicate_commands(self, *arguments: object) -> bool:
        return True

    def _breakpoint(self, *arguments: object) -> bool:
        return False

    def _debug(self, *arguments: object) -> tuple[object, ...]:
        return NOTHING
