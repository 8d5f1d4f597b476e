"""Modules of the standard library that no patch has reached, and none will.

mock, freezegun, gevent and eventlet replace attributes of the modules in `sys.modules`. These are new instances of the
modules in C. time-machine still moves their time of day, because it changes the C functions.
"""

import importlib.machinery
import importlib.util
from types import ModuleType
from typing import TYPE_CHECKING


def _new_instance(name: str) -> ModuleType:
    spec = importlib.machinery.BuiltinImporter.find_spec(name)
    assert spec is not None
    module = importlib.util.module_from_spec(spec)
    importlib.machinery.BuiltinImporter.exec_module(module)
    return module


if TYPE_CHECKING:
    import _thread as thread
    import time
else:
    thread, time = _new_instance("_thread"), _new_instance("time")

__all__ = ["monotonic_us", "thread", "time"]


def monotonic_us() -> int:
    """The clock is the same in all processes."""
    return time.clock_gettime_ns(time.CLOCK_MONOTONIC) // 1000
