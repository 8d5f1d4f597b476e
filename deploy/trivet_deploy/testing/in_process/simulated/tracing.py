"""Hides greenlets from coverage.py. It pairs calls with returns, so a switch would make it miss lines of the caller."""

import sys
from collections.abc import Callable
from typing import TypeVar, TypeVarTuple

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")


def unmeasured(function: Callable[[*Arguments], T], *arguments: *Arguments) -> T:
    """Call a function that switches greenlets. Debuggers keep tracing."""
    tracer = sys.gettrace()
    if tracer is None or not type(getattr(tracer, "__self__", tracer)).__module__.startswith("coverage"):
        return function(*arguments)
    sys.settrace(None)
    try:
        return function(*arguments)
    finally:
        sys.settrace(tracer)
