"""What code that was written for redis-py needs: its keyword names, its converted replies, and errors that help.

docs/specification/client.md has the differences that remain.
"""

import functools
import inspect
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, NoReturn

from trivet_client.arguments import Argument, encode_argument

_HASH_FIELD: Final = {"key": "field"}
_TWO_LISTS: Final = {"first_list": "source", "second_list": "destination"}
_TWO_KEYS: Final = {"src": "source", "dst": "destination"}
# For each method: the keywords of redis-py, and ours. In all methods, `name` is our `key`.
_KEYWORDS: Final[dict[str, dict[str, str]]] = {
    **dict.fromkeys(("hexists", "hget", "hincrby", "hincrbyfloat", "hset", "hsetex", "hsetnx", "hstrlen"), _HASH_FIELD),
    **dict.fromkeys(("blmove", "blmovem", "lmove", "lmovem"), _TWO_LISTS),
    **dict.fromkeys(("brpoplpush", "rpoplpush", "smove"), _TWO_KEYS),
    **{name: {"src": "key", "dst": "new_key"} for name in ("rename", "renamenx")},
    **{name: {"mapping": "values"} for name in ("mset", "msetnx", "msetex")},
    **{name: {"time": "seconds"} for name in ("expire", "setex")},
    "echo": {"value": "message"},
    "expireat": {"when": "unix_s"},
    "getrange": {"start": "first", "end": "last"},
    "hexpireat": {"unix_time_seconds": "unix_s"},
    "hmget": {"keys": "fields"},
    "hpexpireat": {"unix_time_milliseconds": "unix_ms"},
    "lcs": {"key1": "one", "key2": "other"},
    "pexpire": {"time": "milliseconds"},
    "pexpireat": {"when": "unix_ms"},
    "psetex": {"time_ms": "milliseconds"},
    "scan_iter": {"_type": "type"},
}


def accept_keywords_of_redis_py(cls: type) -> None:
    """Wrap the methods that the class defines, if redis-py has other names for their arguments."""
    for name, method in list(vars(cls).items()):
        if inspect.isfunction(method) and not name.startswith("_") and not inspect.iscoroutinefunction(method):
            has_key = "key" in method.__code__.co_varnames[: method.__code__.co_argcount]
            keywords = ({"name": "key"} if has_key else {}) | _KEYWORDS.get(name, {})
            if keywords:
                setattr(cls, name, _accepting(method, keywords))


def _accepting(method: Callable[..., Any], keywords: Mapping[str, str]) -> Callable[..., Any]:
    """The keywords are translated only after a call has failed. So `key=` keeps its meaning wherever it had one."""

    @functools.wraps(method)
    def wrapper(*arguments: Any, **options: Any) -> Any:
        try:
            return method(*arguments, **options)
        except TypeError as error:
            if not _is_about_the_call(error):
                raise
        translated = {keywords.get(name, name): value for name, value in options.items()}
        try:
            return method(*arguments, **(translated if len(translated) == len(options) else options))
        except TypeError as error:
            if not _is_about_the_call(error):
                raise
            raise TypeError(f"{error}. Use {_form(method)}") from None

    return wrapper


def _is_about_the_call(error: TypeError) -> bool:
    """Return whether Python has refused the arguments before the method began."""
    return error.__traceback__ is not None and error.__traceback__.tb_next is None


def _form(method: Callable[..., Any]) -> str:
    parameters = list(inspect.signature(method).parameters.values())[1:]
    plain = inspect.Signature([each.replace(annotation=each.empty) for each in parameters])
    return f"{method.__name__}{plain}"


class _Missing:
    """An attribute that does not exist. `__getattr__` would slow down the access to all other attributes."""

    def __init__(self, message: str) -> None:
        self._message = message

    def __get__(self, instance: object, owner: type | None = None) -> NoReturn:
        raise AttributeError(self._message)


def advise(cls: type, names: Iterable[str], advice: str) -> None:
    """Let the AttributeError for each of these names tell what to use."""
    for name in names:
        if not hasattr(cls, name):
            setattr(cls, name, _Missing(f"{cls.__name__} has no {name}: {advice}"))


def _is_ok(reply: Any) -> Any:
    return True if reply in (b"OK", "OK", b"PONG", "PONG") else reply


def _scan_step(reply: Any) -> tuple[int, Any]:
    return int(reply[0]), reply[1]


_CONVERSIONS: Final[dict[bytes, Callable[[Any], Any]]] = {
    **dict.fromkeys(b"FLUSHALL FLUSHDB LSET LTRIM MSET PFMERGE PING PSETEX RENAME SAVE SET SETEX".split(), _is_ok),
    **dict.fromkeys((b"CONFIG SET", b"HMSET", b"SCRIPT FLUSH", b"XGROUP CREATE"), _is_ok),
    **dict.fromkeys(b"COPY EXPIRE EXPIREAT HEXISTS MOVE MSETNX PERSIST PEXPIRE PEXPIREAT".split(), bool),
    **dict.fromkeys((b"RENAMENX", b"SETNX", b"SMOVE"), bool),
    **dict.fromkeys((b"INCRBYFLOAT", b"HINCRBYFLOAT"), float),
    **dict.fromkeys((b"SDIFF", b"SINTER", b"SMEMBERS", b"SUNION"), set),
    **dict.fromkeys((b"SCAN", b"SSCAN"), _scan_step),
}


def as_in_redis_py(name: Argument) -> tuple[list[bytes], Callable[[Any], Any]]:
    """Return the words of a name such as "CONFIG GET", and the conversion that execute_command() gives its reply."""
    encoded = encode_argument(name)
    return encoded.split(), _CONVERSIONS.get(encoded.upper(), lambda reply: reply)
