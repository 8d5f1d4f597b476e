"""Refuses a user's async function where the client cannot await it. Otherwise it would silently never run."""

from inspect import iscoroutine, iscoroutinefunction
from typing import TypeVar

T = TypeVar("T")


class NotAwaited(TypeError):
    """This is a mistake in the program, and no failure of the function, so a job's handler gets no further attempt."""


def plain_function(name: str, function: T) -> T:
    """Return the function, or raise TypeError."""
    if not callable(function) or iscoroutinefunction(function) or iscoroutinefunction(type(function).__call__):
        raise TypeError(f"{name} must be a function that is not async: this client cannot await {name}")
    return function


def not_async(name: str, result: T) -> T:
    """Return a function's result, or raise TypeError. Only the result shows that `lambda: fetch()` is async."""
    if iscoroutine(result):
        result.close()
        raise NotAwaited(f"this client cannot await {name}, which has returned a coroutine")
    return result
