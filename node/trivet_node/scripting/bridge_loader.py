"""Loads the C forms, if both Python and Lua can use them.

Their library calls the functions of Lua in lupa's module, and the sandbox opens it with package.loadlib(). lupa's
wheels allow both. A lupa that pip has built from source has no package.loadlib() by default.
"""

import ctypes
import functools
import importlib
import os
from typing import Any, Final

import lupa.lua51

from trivet_wire.build import IS_COMPILED

_LOAD_ERROR: Final = b"local _, problem = package.loadlib(..., 'open_bridge') return problem"


def load_bridge() -> Any:
    """Return the module of bridge.c, or None if scripts must use the forms in Lua and Python."""
    return _load()[0]


def slow_scripts_notice() -> str | None:
    """Return a line for the user if this build has the C forms, but cannot use them."""
    problem = _load()[1]
    return problem and (
        f"scripts run more slowly, because their C library does not load ({problem}). "
        "If pip has built lupa from source, run: "
        f"LUPA_WITH_LUA_DLOPEN=true pip install --force-reinstall --no-cache-dir lupa=={lupa.__version__}"
    )


@functools.cache
def _load() -> tuple[Any, str | None]:
    """Return the module, or None and the problem."""
    try:
        ctypes.CDLL(lupa.lua51.__file__, mode=ctypes.RTLD_GLOBAL)
        bridge: Any = importlib.import_module("trivet_node.scripting.bridge")
    except (ImportError, OSError) as error:
        return None, None if isinstance(error, ModuleNotFoundError) and not IS_COMPILED else str(error)
    problem = lupa.lua51.LuaRuntime(encoding=None).execute(_LOAD_ERROR, os.fsencode(bridge.__file__))
    return (bridge, None) if problem is None else (None, os.fsdecode(problem))
