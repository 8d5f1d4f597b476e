"""The base class of all families of commands, and helpers for their arguments and replies.

A method returns what `_run` returns: a coroutine in an async client, the result in a blocking client, a promise in a
pipeline. So one method serves all three. `V` is bytes, or str with decode_responses.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterable
from enum import Enum
from typing import Any, Generic, Protocol, TypeVar

from trivet_client.arguments import Argument
from trivet_client.porting import accept_keywords_of_redis_py

V = TypeVar("V", bytes, str)
T = TypeVar("T")

Reply = Any
Result = Coroutine[Any, Any, T]

# A key, a channel or another name.
Key = bytes | str | bytearray | memoryview | Enum
# A value, a field or a member.
Value = Argument
# One key, or several in a list or another iterable.
Keys = Key | Iterable[Key]
# One value, or several.
Values = Value | Iterable[Value]


class Pairs(Protocol):
    """A mapping of keys, fields or members. `Mapping` would accept only one exact type of key."""

    def items(self) -> Iterable[tuple[Value, Value]]: ...


class CommandRunner(ABC, Generic[V]):
    """Runs commands: a client or a pipeline."""

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        if cls.__module__.startswith("trivet_client."):
            accept_keywords_of_redis_py(cls)

    @abstractmethod
    def _run(self, convert: Callable[[Reply], T], *arguments: Argument) -> Result[T]:
        """Run or queue one command. Its result is the reply after `convert`."""

    def _run_scan(
        self, convert: Callable[[Reply], T], command: tuple[Argument, ...], cursor: Argument, *options: Argument
    ) -> Result[T]:
        """Like _run(), for a step of a scan. A subclass that talks to servers keeps the cursor valid."""
        return self._run(convert, *command, cursor, *options)


def unchanged(reply: Reply) -> Any:
    """Return the reply as the server sent it."""
    return reply


def is_ok(reply: Reply) -> bool:
    """Return whether the reply is OK. It is null if a condition such as NX did not hold."""
    return reply in (b"OK", "OK")


def flag(name: str, wanted: bool) -> list[Argument]:
    """Return `[name]` if `wanted`, else an empty list."""
    return [name] if wanted else []


def optional(word: Argument | None) -> list[Argument]:
    """Return `[word]`, or an empty list for None."""
    return [] if word is None else [word]


def option(name: str, value: Argument | None) -> list[Argument]:
    """Return `[name, value]`, or an empty list if `value` is None."""
    return [] if value is None else [name, value]


def flatten(pairs: Pairs) -> list[Argument]:
    """Return keys and values in one list."""
    return [each for pair in pairs.items() for each in pair]


def flags(**wanted: bool) -> list[Argument]:
    """Return the names of the arguments that are true."""
    return [name for name, is_wanted in wanted.items() if is_wanted]


def limit_option(offset: int | None, count: int | None) -> list[Argument]:
    """Return the option LIMIT, or an empty list if both numbers are None."""
    if offset is None and count is None:
        return []
    return ["LIMIT", offset or 0, -1 if count is None else count]


def listed(values: Values) -> list[Argument]:
    """Return one value or several as a new list. A string is one value."""
    return [values] if isinstance(values, Argument) else list(values)


def counted(values: Values) -> list[Argument]:
    """Return the number of the values, followed by them."""
    words = listed(values)
    return [len(words), *words]
