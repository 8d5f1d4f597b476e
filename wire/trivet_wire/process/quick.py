"""The types of quick_io.c, or Python's own ones if this build or this system does not have that module."""

import importlib
import socket
from collections.abc import Callable
from typing import Any, Final

from trivet_wire.build import IS_COMPILED
from trivet_wire.process import linux


def _load() -> tuple[Any, str | None]:
    """Return the module, or None and the problem."""
    try:
        return None if linux.IS_PORTABLE else importlib.import_module("trivet_wire.process.quick_io"), None
    except ImportError as error:
        return None, None if isinstance(error, ModuleNotFoundError) and not IS_COMPILED else str(error)


def slow_sockets_notice() -> str | None:
    """Return a line for the user if this build has the module, but cannot use it."""
    return _PROBLEM and f"requests take longer, because quick_io does not load ({_PROBLEM}). Compile Trivet again."


_MODULE, _PROBLEM = _load()
# Takes the family, the type, the protocol and the descriptor. The socket lacks what socket.socket adds in Python.
make_socket: Final[Callable[[int, int, int, int], Any]] = socket.SocketType if _MODULE is None else _MODULE.Socket
# Returns None if the system has no epoll.
open_epoll: Final[Callable[[], Any]] = linux.open_epoll if _MODULE is None else _MODULE.Poller
