"""Tells whose code is running. Tools keep the real time, also on the threads of the application."""

import functools
import itertools
import sys
from collections.abc import Iterator
from types import FrameType
from typing import Final

_OWN: Final = __name__.rpartition(".")[0]
# These only act for their callers.
_HELPERS: Final = frozenset(
    "threading queue selectors socket random secrets uuid datetime time_machine _weakrefset".split()  # noqa: SIM905
)
_DEBUGGERS: Final = ("pdb", "bdb", "ipdb", "pudb", "pydev", "_pydev", "debugpy")
_TOOLS: Final = frozenset(
    "_pytest pytest_timeout xdist execnet coverage hypothesis subprocess tempfile trivet_deploy".split()  # noqa: SIM905
)
_LIBRARIES: Final = ("site-packages", "dist-packages", "<frozen ")


def module_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__", ""))


def stack(frame: FrameType | None) -> Iterator[FrameType]:
    """Yield a frame and its callers."""
    while frame is not None:
        yield frame
        frame = frame.f_back


@functools.cache
def is_helper(module: str) -> bool:
    return module in _HELPERS or module.startswith((_OWN, "_pytest.raises", "_pytest.python_api", "_pytest.recwarn"))


def is_debugger(module: str) -> bool:
    return module.startswith(_DEBUGGERS)


@functools.cache
def is_tool(module: str) -> bool:
    # The workers of xdist run under that name.
    return module.partition(".")[0] in _TOOLS or module == "__channelexec__" or is_debugger(module)


@functools.cache
def is_client(module: str) -> bool:
    return module.startswith("trivet_client.")


def caller() -> str:
    """Return the name of the module for which a stand-in works; an empty text if there is none."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        module: str = frame.f_globals.get("__name__", "")
        if not is_helper(module):
            return module
        frame = frame.f_back
    return ""


def is_in_queue() -> bool:
    """Return whether a stand-in works for a queue of the standard library."""
    return "queue" in itertools.takewhile(is_helper, map(module_of, stack(sys._getframe(1))))


def place(frame: FrameType | None = None) -> str:
    """Return `file:line` of the innermost code of the user. Without any, return that of a library."""
    frames = [each for each in stack(frame or sys._getframe(1)) if not module_of(each).startswith(_OWN)]
    own = (each for each in frames if not _is_library(module_of(each), each.f_code.co_filename))
    found = next(own, frames[0] if frames else None)
    return "an unknown place" if found is None else f"{found.f_code.co_filename}:{found.f_lineno}"


def _is_library(module: str, file: str) -> bool:
    package = module.partition(".")[0]
    is_known = package in sys.stdlib_module_names or package in ("trivet_client", "trivet_deploy")
    return is_known or any(part in file for part in _LIBRARIES)


def is_started_by_tool() -> bool:
    """Return whether a tool has called `subprocess`."""
    modules = (module_of(frame) for frame in stack(sys._getframe(1)))
    return is_tool(next((module for module in modules if module != "subprocess" and not is_helper(module)), ""))
